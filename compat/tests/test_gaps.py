"""Every client reads a topic to its end, although `ottla mirror` and `ottla restore` fill gaps with empty batches."""

from concurrent.futures import ThreadPoolExecutor

import pytest
import requests

from harness import COMPAT, Cluster, matrix, wait_for_value, wait_until
from harness.batches import decode_batches, encode_batch
from harness.install import build_tools
from harness.offsets import offsets
from support import require, slow
from support.drivers import controlled_node
from support.mirror import Mirror
from support.tiered import EARLIEST_LOCAL, LATEST_TIERED, METADATA_TOPIC

pytestmark = pytest.mark.needs("kcat")

QUICK_CLIENTS = ["kafka-go", "kafkajs", "confluent-kafka-python"]
each_client = pytest.mark.parametrize("client", [c if c in QUICK_CLIENTS else slow(c) for c in matrix.CLIENTS])
STUCK_ON_KAFKA = ["kafka-go", "kafkajs", "rskafka"]
COUNT = 100
VALUES = [str(number) for number in range(COUNT)]
SETTINGS = {"log.cleaner.backoff.ms": 100, "log.retention.check.interval.ms": 100, "log.initial.task.delay.ms": 100}
COMPACT = "cleanup.policy=compact,min.cleanable.dirty.ratio=0"


@each_client
@pytest.mark.parametrize("topic", ["mirrored", "cleaned", "tiered", "restored"])
def test_client_reads_past_all_gaps(target, client, topic):
    assert read(client, target, topic) == ("PASS", "")


@each_client
def test_client_that_is_behind_gets_only_the_records_after_a_clear(source, client, enter):
    node = enter(controlled_node())
    url = node.wait_for_log(r"The test controls are at (\S+)")[1]
    Mirror(source, node).do("promote --topics mirrored")
    rule = {"match": {"api": "Fetch"}, "do": {"hold": True}, "times": "always"}
    rule = requests.post(f"{url}/faults", json=rule).json()["id"]
    reading = enter(ThreadPoolExecutor()).submit(read, client, node, "mirrored")

    def fetches():
        assert not reading.done(), reading.result()
        return requests.get(f"{url}/requests", params={"api": "Fetch"}).json()["requests"]

    wait_until(lambda: requests.get(f"{url}/faults/{rule}").json()["hits"] or reading.done(), "it fetches", 1800)
    requests.post(f"{url}/clear", json={}).raise_for_status()
    wait_until(lambda: len(fetches()) > 1, "the client has seen the empty topic")
    node.produce("mirrored", VALUES)
    assert reading.result() == ("PASS", "")


@pytest.mark.slow
@pytest.mark.needs("kafka")
@each_client
def test_only_some_clients_read_past_the_gaps_once_kafka_serves_them(on_kafka, client):
    """The guide says so. Kafka sends the empty batches as they are."""
    assert (read(client, on_kafka, "mirrored").status == "PASS") == (client not in STUCK_ON_KAFKA)


def read(client, cluster, topic):
    require(*build_tools(COMPAT / "clients" / client), *matrix.NEEDS.get(client, []))
    env = {"TOPIC": topic, "RECORDS": COUNT}
    return matrix.run(client, cluster.bootstrap, ["read-topic"], env=env)["read-topic"]


@pytest.fixture(scope="module")
def source():
    """Its topics are compacted, and stay as they are. The second half of `cleaned` is left for the target's cleaner."""
    with Cluster(1, 0, SETTINGS) as cluster:
        for topic, count in ("mirrored", COUNT), ("cleaned", COUNT // 2), ("tiered", COUNT):
            configs = "internal.segment.bytes=1000", "retention.ms=-1", "compression.type=gzip"
            cluster.create_topic(topic, " ".join(f"--config {config}" for config in configs))
            write_twice(cluster.node(1), topic, range(count))
            compact(cluster, topic, VALUES[:count])
            cluster.tool(f"configs --alter --topic {topic} --add-config cleanup.policy=delete")
        write_twice(cluster.node(1), "cleaned", range(COUNT // 2, COUNT))
        yield cluster


def write_twice(node, topic, numbers):
    """Each value replaces some old ones. Compaction keeps the last batch of an idempotent producer as an empty one."""
    for number in numbers:
        key = str(number).encode()
        # The cleaner leaves the last segment alone.
        is_compacted = number + 15 < numbers.stop
        for old in range(number % 7 if is_compacted else 0):
            producer = (1000 + 10 * number + old, 0, 0) if old % 3 == 1 else ()
            node.write(topic, encode_batch([(key, b"old")], *producer))
        # This batch loses its last record.
        node.write(topic, encode_batch([(key, key)] + [(str(number + 1).encode(), b"old")] * is_compacted))


def compact(cluster, topic, values):
    cluster.tool(f"configs --alter --topic {topic} --add-config {COMPACT}")
    wait_for_value(lambda: cluster.consume(topic), values)


@pytest.fixture(scope="module")
def target(source, tmp_path_factory):
    url = f"file://{tmp_path_factory.mktemp('tier')}"
    tier = {"ottla.remote.storage.url": url, "remote.log.manager.task.interval.ms": 100}
    with Cluster(1, 0, SETTINGS | tier | {f"{METADATA_TOPIC}.num.partitions": 1}) as cluster:
        Mirror(source, cluster).do("promote")
        assert_has_awkward_gaps(cluster.node(1), "mirrored")
        compact(cluster, "cleaned", VALUES)

        # Retention closes the last segment, so that all records are in the store.
        local = "remote.storage.enable=true,local.retention.ms=1"
        cluster.tool(f"configs --alter --topic tiered --add-config {local}")
        end = offsets(cluster, "tiered")[0]
        for which, expected in (LATEST_TIERED, end - 1), (EARLIEST_LOCAL, end):
            wait_for_value(
                lambda: cluster.tool(f"get-offsets --topic tiered --time {which}").strip(), f"tiered:0:{expected}"
            )
        configs = "--config remote.storage.enable=false --config internal.segment.bytes=700"
        cluster.tool(f"restore --from {url} --topic tiered --new-name restored {configs}")
        assert_has_awkward_gaps(cluster.node(1), "restored")
        yield cluster


def assert_has_awkward_gaps(node, topic):
    files = sorted(node.data.glob(f"{topic}-0/*.log"))
    segments = ["".join("r" if batch.count else "-" for batch in decode_batches(file.read_bytes())) for file in files]
    assert any(segment.endswith("-") for segment in segments), segments
    assert any("r---r" in segment for segment in segments), segments


@pytest.fixture(scope="module")
def on_kafka(source):
    with Cluster(1, 0) as cluster:
        Mirror(source, cluster).do("promote --topics mirrored")
        cluster.stop()
        cluster.node(1).kind = "kafka"
        cluster.start()
        # The config that records the promotion is unknown to Kafka, and must not block changes of others.
        cluster.kafka_tool("configs --alter --topic mirrored --add-config retention.ms=-1,flush.ms=1000")
        yield cluster
