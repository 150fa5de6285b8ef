"""Controllers of Ottla and Apache Kafka that die, pause and are replaced while the cluster is in use."""

import contextlib
import itertools
import re
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from signal import SIGKILL, SIGSTOP, SIGTERM

import pytest

from harness import KAFKA, Cluster, Kafka, kafka_tool, wait_until
from harness.batches import decode_batches
from harness.settings import QUICK_GROUPS, TWO_DISKS
from support import slow
from support.outputs import rows

pytestmark = pytest.mark.needs("kafka", "kcat")

SETTINGS = {
    "controller.quorum.fetch.timeout.ms": 1500,
    "controller.quorum.election.timeout.ms": 750,
    "default.replication.factor": 2,
    "metadata.log.max.record.bytes.between.snapshots": 20000,
}
may_fail = contextlib.suppress(RuntimeError, subprocess.TimeoutExpired)


def test_empty_node_joins_although_its_configuration_does_not_name_the_leader(enter):
    cluster = enter(Cluster(3, 0))
    leader, _ = wait_until_caught_up(cluster)
    followers = ",".join(node.controller_address for node in cluster.controllers if node is not leader)
    new = cluster.add_broker()
    new.settings |= {"ottla.auto.format.enable": "true", "controller.quorum.bootstrap.servers": followers}
    new.is_formatted = True
    new.launch()
    cluster.wait_until_serving(timeout=60)


@pytest.mark.parametrize(
    ("controllers", "version", "faults"),
    [("ottla kafka ottla", KAFKA.version, 200), slow("ottla kafka ottla", "3.9.1", 20), slow(3, KAFKA.version, 6)],
    ids=["mixed", "static_with_3.9.1", "ottla"],
)
def test_faults_of_controllers_lose_nothing(controllers, version, faults, enter, rng, scale):
    cluster = enter(Cluster(2, controllers, SETTINGS, kafka=Kafka(version), static_quorum=version == "3.9.1"))
    with verified_load(cluster):
        for _ in range(scale(4, faults)):
            leader, _ = wait_until_caught_up(cluster)
            majority = rng.sample(cluster.controllers, 2)
            victims = rng.choice([[leader], [leader], [rng.choice(cluster.controllers)], majority])
            sig = rng.choice([SIGKILL, SIGSTOP, SIGSTOP, SIGTERM if len(victims) == 1 else SIGKILL])
            with contextlib.ExitStack() as outage:
                for node in victims:
                    if sig == SIGTERM and node.kind == "kafka":
                        # Kafka closes its log under its own reader otherwise, and exits with an error.
                        node.wait_for_log("The loader finished catching up")
                    if sig == SIGSTOP:
                        outage.enter_context(node.paused())
                    else:
                        node.stop(sig)
                        outage.callback(node.launch)
                time.sleep(rng.uniform(0, 3.5))


@pytest.mark.slow
def test_kafkas_controllers_can_be_replaced_in_place_and_put_back():
    with Cluster(2, "kafka kafka kafka", SETTINGS) as cluster, verified_load(cluster):
        for kind, node in itertools.product(["ottla", "kafka"], cluster.controllers):
            wait_until_caught_up(cluster)
            node.stop()
            node.start(kind)


@pytest.mark.slow
@pytest.mark.parametrize("formatter", ["ottla", "kafka"])
def test_kafkas_broker_works_under_ottlas_controller(formatter, enter):
    settings = SETTINGS | QUICK_GROUPS | {"default.replication.factor": 1, "transaction.state.log.num.partitions": 5}
    cluster = Cluster("kafka", "ottla", settings, broker_settings=TWO_DISKS)
    controller, broker = cluster.nodes
    controller.format(kind=formatter)
    broker.format()
    enter(cluster)
    assert "Created topic" in broker.kafka_tool("topics --create --topic t --partitions 3")
    assert "Leader: 1" in broker.kafka_tool("topics --describe --topic t")
    produce = "producer-perf-test --topic t --num-records 300 --record-size 100 --throughput -1"
    assert "records sent" in broker.kafka_tool(produce, "--transactional-id x --transaction-duration-ms 50")
    consume = "console-consumer --topic t --group g --from-beginning --max-messages 300 --timeout-ms 60000"
    assert "Processed a total of 300" in broker.kafka_tool(consume)
    assert "__consumer_offsets" in broker.kafka_tool("topics --list")
    assert "Completed updating" in broker.kafka_tool("configs --alter --topic t --add-config retention.ms=86400000")
    assert "LeaderId:               100" in broker.kafka_tool("metadata-quorum describe --status")
    assert "Observer" in controller.kafka_tool("metadata-quorum describe --replication")
    assert "4.3-IV0" in controller.kafka_tool("features describe")
    assert "controller" in controller.kafka_tool("cluster list-endpoints")

    controller.kill()
    controller.start()
    assert "Created topic" in broker.kafka_tool("topics --create --topic after --partitions 2")
    broker.kill()
    cluster.start()
    assert "Leader: 1" in broker.kafka_tool("topics --describe --topic after")
    broker.stop(timeout=10)
    controller.stop()
    [log] = controller.data.glob("__cluster_metadata-0/*.log")
    assert "REGISTER_BROKER_RECORD" in kafka_tool("dump-log --cluster-metadata-decoder --files", log).stdout


@contextlib.contextmanager
def verified_load(cluster):
    """Creates topics and writes records during the block. Then all that was acknowledged must be there."""
    cluster.create_topic("records")
    stopping = threading.Event()
    with ThreadPoolExecutor() as pool:
        load = pool.submit(create_and_write, cluster, stopping)
        try:
            yield
            wait_until_caught_up(cluster)
        finally:
            stopping.set()
    topics, records = load.result()
    _, committed = wait_until_caught_up(cluster)
    assert topics and records
    for broker in cluster.brokers:
        assert topics <= {topic.name for topic in broker.metadata().topics}
    read = cluster.consume("records")
    assert records <= set(read)
    assert len(set(read)) == len(read)
    for one, other in itertools.combinations(map(metadata_batches, cluster.nodes), 2):
        shared = [offset for offset in one.keys() & other.keys() if offset < committed]
        assert shared
        assert [offset for offset in shared if one[offset] != other[offset]] == []


def create_and_write(cluster, stopping):
    topics, records = set(), set()
    for number in itertools.count():
        if stopping.wait(0.5):
            return topics, records
        with may_fail:
            cluster.tool(f"topics --create --topic topic-{number}", timeout=10)
            topics.add(f"topic-{number}")
        with may_fail:
            # The broker has to ask the controller for producer ids.
            cluster.produce("records", [number], "-X enable.idempotence=true -X message.timeout.ms=10000")
            records.add(str(number))


def wait_until_caught_up(cluster):
    """Waits until every node has fetched all that is committed now. Returns the leader and that offset."""

    def describe(view):
        for node in cluster.nodes:
            node.assert_running()
        with may_fail:
            return cluster.tool("metadata-quorum describe", view, timeout=10)
        return ""

    def leader_of_all():
        # The log must also grow, because a leader remembers how far a dead node had come.
        replicas = [row for row in rows(describe("--replication"))[1:] if int(row[2]) > committed]
        return len(replicas) == len(cluster.nodes) and next(int(row[0]) for row in replicas if row[-1] == "Leader")

    status = wait_until(lambda: re.search(r"HighWatermark:\s+(\d+)", describe("--status")), "there is a leader")
    committed = int(status[1])
    return cluster.node(wait_until(leader_of_all, "all nodes have caught up", 120, interval=0.2)), committed


def metadata_batches(node):
    files = node.data.glob("__cluster_metadata-0/*.log")
    return {batch.base_offset: batch.bytes for file in files for batch in decode_batches(file.read_bytes())}
