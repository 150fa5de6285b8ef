"""A controller and brokers of Ottla and Apache Kafka in one cluster, with several releases of Kafka."""

import itertools
import json
import re
import time
from signal import SIGKILL, SIGTERM

import pytest

from harness import KAFKA, Cluster, Kafka, kafka_tool, wait_for_value, wait_until
from harness.node import fetch_kafka
from harness.settings import QUICK_GROUPS, read_properties
from support import slow
from support.outputs import rows, without_latest_level
from support.replication import log_digests

pytestmark = pytest.mark.needs("kafka", "kcat")

MIXES = {
    "static_under_ottla": ("ottla kafka", "ottla"),
    "static_under_kafka": ("kafka ottla", "kafka"),
    "under_ottla": ("kafka ottla", "ottla"),
    "under_kafka": ("kafka kafka ottla", "kafka"),
    "ottla": ("ottla ottla ottla", "ottla"),
    "reference": ("kafka kafka", "kafka"),
}
DEFAULT, *OTHERS = [
    *(f"{mix}-{KAFKA}" for mix in MIXES),
    *(f"{mix}-4.4.0" for mix in MIXES if mix != "reference"),
    *(f"under_{kind}-{version}" for kind in ("ottla", "kafka") for version in ("3.9.1", "4.0.0", "4.1.1", "4.2.1")),
]
SESSION_SECONDS = 3
SETTINGS = QUICK_GROUPS | {
    "offsets.topic.replication.factor": 1,
    "broker.session.timeout.ms": SESSION_SECONDS * 1000,
    "broker.heartbeat.interval.ms": 500,
    "metadata.log.max.record.bytes.between.snapshots": 4000,
}
NUMBERS = itertools.count()
with_both_signals = pytest.mark.parametrize("sig", [SIGTERM, SIGKILL], ids=["stopped", "killed"])


@pytest.fixture(scope="module", params=[DEFAULT, *map(slow, OTHERS)])
def shared_cluster(request):
    mix, version = request.param.split("-")
    kafka = fetch_kafka(Kafka(version))
    cluster = Cluster(*MIXES[mix], SETTINGS, kafka=kafka, static_quorum=mix.startswith("static"), proxied=True)
    cluster.controller.settings["num.partitions"] = 3
    with cluster:
        yield cluster
        cluster.stop()


@pytest.fixture
def cluster(shared_cluster):
    shared_cluster.start()  # A failed test may have left a node down.
    return shared_cluster


@pytest.fixture
def topic(cluster):
    return create_topic(cluster)


def create_topic(cluster):
    """Creates a topic with one partition on each broker. Retries while brokers are fenced."""
    name = f"topic{next(NUMBERS)}"
    ids = [broker.id for broker in cluster.brokers]
    create = f"topics --create --if-not-exists --topic {name} --replica-assignment {','.join(map(str, ids))}"
    wait_until(lambda: kafka_tool(cluster.with_bootstrap(create), check=False).returncode == 0, f"{name} is created")
    for broker in cluster.brokers:
        wait_for_value(lambda: broker.leaders(name), ids)
    return name


def assert_writes_and_reads(cluster, topic):
    """Writes to every partition through each broker, and reads that through each broker."""
    for writer in cluster.brokers:
        written = [[str(next(NUMBERS)) for _ in range(20)] for _ in cluster.brokers]
        for partition, values in enumerate(written):
            writer.produce(topic, values, f"-p {partition}")
        for reader in cluster.brokers:
            read = [line.split() for line in reader.consume(topic, r"-o -20 -f '%p %s\n'")]
            for partition, values in enumerate(written):
                assert [value for index, value in read if int(index) == partition] == values, (writer, reader)


def assert_groups_read_everything(cluster, topic):
    """Two groups for each broker, so that they use different coordinators."""
    for broker in cluster.brokers * 2:
        ends = broker.kcat("-Q", *(f"-t {topic}:{partition}:-1" for partition in range(len(cluster.brokers))))
        read = broker.kcat(f"-G group{next(NUMBERS)} -e -q -X auto.offset.reset=earliest -X fetch.wait.max.ms=5", topic)
        assert len(read.splitlines()) == sum(int(row[-1]) for row in rows(ends))


def assert_recovers(cluster):
    topic = create_topic(cluster)
    cluster.wait_until_serving()
    assert_writes_and_reads(cluster, topic)


def wait_until_fenced(cluster, broker, topic):
    witness = next(other for other in cluster.brokers if other is not broker)
    wait_for_value(lambda: witness.leaders(topic)[broker.id - 1], -1)


def stable_lines(text):
    """Removes values that change between two calls of a tool."""
    lines = []
    changing = r"\tLag\t|^Feature: transaction\.version|^(HighWatermark|MaxFollower\w+|CurrentObservers): "
    for line in without_latest_level(text).splitlines():
        if line.startswith("{"):
            lines += [json.dumps(broker, sort_keys=True) for broker in json.loads(line)["brokers"]]
        elif not re.search(changing, line):
            lines.append(re.sub(r"^(\d+)\s*\t.*\t(\w+)\s*$", r"\1 \2", re.sub(r"Epoch: \d+$", "", line)))
    return sorted(lines)


def metadata_records(node):
    files = sorted(node.data.glob("__cluster_metadata-0/*.log"))
    text = kafka_tool("dump-log --cluster-metadata-decoder --files", ",".join(map(str, files))).stdout
    assert not re.findall(".*(?:isvalid: false|xception).*", text)
    return dict(re.findall(r"\| offset: (\d+) .*?payload: (.*)", text))


def assert_same_metadata_logs(cluster):
    original = metadata_records(cluster.controller)
    for broker in cluster.brokers:
        copy = metadata_records(broker)
        assert copy
        for offset in copy.keys() & original.keys():
            assert copy[offset] == original[offset], broker


def test_every_broker_serves_producers_consumers_and_groups(cluster, topic):
    assert_writes_and_reads(cluster, topic)
    assert_groups_read_everything(cluster, topic)
    assert_same_metadata_logs(cluster)


def test_the_controller_chooses_the_partition_count_of_automatic_topics(cluster):
    for broker in cluster.brokers:
        broker.produce(f"automatic{broker.id}", ["first"])
        uses_own_default = broker.kind == "kafka" and cluster.kafka.release < "4.3"
        assert len(broker.partitions(f"automatic{broker.id}")) == (1 if uses_own_default else 3)


def test_all_brokers_describe_the_cluster_alike(cluster, topic):
    commands = ["topics --describe", "cluster cluster-id", "cluster list-endpoints", "log-dirs --describe"]
    commands += ["metadata-quorum describe --status", "metadata-quorum describe --replication"]
    commands += [f"configs --describe --broker {broker.id}" for broker in cluster.brokers]
    if cluster.kafka.release == KAFKA.release:  # Releases know different features and configs.
        commands += ["features describe", f"configs --describe --all --topic {topic}"]
    for command in commands:
        first, *others = (stable_lines(broker.kafka_tool(command)) for broker in cluster.brokers)
        assert others == [first] * len(others), command


def test_tools_show_all_nodes(cluster):
    assert cluster.id in cluster.kafka_tool("cluster cluster-id")
    replicas = stable_lines(cluster.kafka_tool("metadata-quorum describe --replication"))
    assert set(replicas) == {"100 Leader", *(f"{broker.id} Observer" for broker in cluster.brokers)}
    versions = cluster.kafka_tool("broker-api-versions")
    assert all(f"(id: {broker.id} " in versions for broker in cluster.brokers)
    for command in "cluster list-endpoints", "metadata-quorum describe --status", "features describe":
        assert cluster.controller.kafka_tool(command)


@pytest.mark.slow
def test_a_topic_with_a_config_that_ottla_does_not_know_is_served(cluster, topic):
    if cluster.controller.kind != "kafka" or cluster.kafka.release < "4.4":
        pytest.skip("only a controller of Kafka 4.4 accepts the config")
    cluster.node(1).kafka_tool(f"configs --alter --topic {topic} --add-config max.decompressed.message.bytes=10000000")
    assert_writes_and_reads(cluster, topic)


def test_a_static_quorum_can_be_upgraded_to_a_dynamic_one(cluster):
    if not cluster.static_quorum or cluster.kafka.release != KAFKA.release:
        pytest.skip("needs a static quorum of the usual release")
    upgrade = "features upgrade --feature kraft.version=1"
    assert "can be upgraded to 1" in cluster.controller.kafka_tool(upgrade, "--dry-run")
    assert '[{"id": 100, "endpoints": [' in cluster.kafka_tool("metadata-quorum describe --status")
    assert "was upgraded to 1" in cluster.controller.kafka_tool(upgrade)

    directory = read_properties(cluster.controller.data / "meta.properties")["directory.id"]
    voter = f'"directoryId": "{directory}", "endpoints": ["CONTROLLER://{cluster.proxy.address}"]'
    finalized = re.compile(r"Feature: kraft\.version\s.*FinalizedVersionLevel: 1\s")
    for broker in cluster.brokers:
        assert voter in broker.kafka_tool("metadata-quorum describe --status")
        wait_until(lambda: finalized.search(broker.kafka_tool("features describe")), f"{broker} follows the upgrade")
    assert "was upgraded to 1" in cluster.kafka_tool(upgrade)


@with_both_signals
def test_a_broker_is_fenced_when_it_ends_and_serves_after_its_restart(cluster, topic, sig):
    assert_writes_and_reads(cluster, topic)
    for broker in cluster.brokers:
        broker.stop(sig)
        wait_until_fenced(cluster, broker, topic)
        start = time.monotonic()
        cluster.start()
        assert broker.kind == "kafka" or time.monotonic() - start < 10
        assert_writes_and_reads(cluster, topic)


def test_a_paused_broker_is_fenced_and_returns(cluster, topic):
    for broker in (broker for broker in cluster.brokers if broker.kind == "ottla"):
        with broker.paused():
            wait_until_fenced(cluster, broker, topic)
        assert_recovers(cluster)
        assert_writes_and_reads(cluster, topic)


@with_both_signals
def test_brokers_serve_while_the_controller_is_down(cluster, topic, sig):
    cluster.controller.stop(sig)
    assert_writes_and_reads(cluster, topic)
    cluster.controller.start()
    assert_recovers(cluster)
    assert_same_metadata_logs(cluster)


@pytest.mark.parametrize("fault", ["paused", "cut_off"])
def test_brokers_serve_while_the_controller_is_silent_for_longer_than_their_sessions(cluster, topic, fault, scale):
    is_long = fault == "cut_off" and len(cluster.brokers) == 3 and cluster.kafka.release == KAFKA.release
    with cluster.controller.paused() if fault == "paused" else cluster.proxy.cut():
        assert_writes_and_reads(cluster, topic)
        time.sleep(SESSION_SECONDS + (scale(1, 60) if is_long else 1))
        assert_writes_and_reads(cluster, topic)
    assert_recovers(cluster)


@pytest.mark.slow
def test_replicas_stay_identical_through_leader_changes(cluster):
    if cluster.kafka.release != KAFKA.release:
        pytest.skip("runs only with the usual release")

    def write(codec):
        lines = [f"{next(NUMBERS)} {'.' * 100}" for _ in range(200)]
        cluster.produce(topic, lines, f"-X acks=all -X batch.num.messages=20 -z {codec}")
        return lines

    def assert_replicas_have(lines):
        cluster.wait_until_in_sync()
        for broker in cluster.brokers:
            wait_until(lambda: log_digests(broker, topic) == log_digests(leader, topic), f"{broker} has the same log")
        assert cluster.consume(topic) == lines

    for leader in cluster.brokers:
        topic = f"copied{leader.id}"
        followers = [str(broker.id) for broker in cluster.brokers if broker is not leader]
        cluster.create_topic(topic, f"--replica-assignment {leader.id}:{':'.join(followers)}")
        written = write("gzip")
        assert_replicas_have(written)
        for sig in SIGTERM, SIGKILL:
            leader.stop(sig)
            wait_until(lambda: str(cluster.leaders(topic)[0]) in followers, "a follower leads")
            written += write("lz4")
            cluster.start()
            assert_replicas_have(written)
            cluster.kafka_tool(f"leader-election --election-type PREFERRED --topic {topic} --partition 0")
            wait_for_value(lambda: cluster.leaders(topic), [leader.id])
            written += write("none")
            assert_replicas_have(written)


def test_a_new_broker_joins_after_a_snapshot(cluster):
    log = cluster.controller.data / "__cluster_metadata-0"
    wait_until(lambda: any(int(file.name[:20]) for file in log.glob("*-*.checkpoint")), "there is a snapshot")
    cluster.add_broker("ottla")
    cluster.start()
    topic = create_topic(cluster)
    assert_writes_and_reads(cluster, topic)
    assert_groups_read_everything(cluster, topic)
