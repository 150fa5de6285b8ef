"""Java's producer, with its defaults, retries five unanswered batches. Each must be recognized and not written again.

If the leader refuses the first retry, the producer raises its epoch and sends all five again, without an error.
"""

from signal import SIGKILL, SIGTERM

import pytest

from harness import KAFKA, Node, wait_for_value, wait_until
from harness.batches import decode_batches, encode_batch
from harness.node import fetch_kafka
from support import slow
from support.drivers import Client, Driver
from support.handover import hand_over
from support.tiered import EARLIEST_LOCAL, LocalTierCluster

pytestmark = pytest.mark.needs("kafka")

# Each record is larger than `batch.size`, so it gets a batch and a request of its own.
RECORDS = [f"0:{'x' * 20_000}:{number}" for number in range(6)]
TOPIC = {"min.insync.replicas": 2, "internal.segment.bytes": 2 << 20}
NOT_TIERED = {"remote.storage.enable": "false"}


class Unanswered:
    """A partition on brokers 1 and 2. Broker 1 has appended batches that it has not answered, and has stopped."""

    def __init__(self, cluster, driver, configs):
        self.cluster = cluster
        self.partition = cluster.partition(1, 2, configs=TOPIC | configs)
        self.producer = Client(driver, "producer")
        self.producer.do("connect", cluster.bootstrap, "default")
        self.producer.do("producer", "idempotent")
        self.producer.do("send", self.partition.topic, RECORDS[0], gives="0")

        leader, follower = cluster.brokers
        with follower.paused():
            self.producer.start("send", self.partition.topic, *RECORDS[1:])
            # Kafka reads a connection's next request only after it has answered the last one. For a compacted topic, so
            # does Ottla.
            is_pipelined = leader.kind == "ottla" and "cleanup.policy" not in configs
            wait_until(lambda: self.batches_on_leader() >= (6 if is_pipelined else 2), "the batches are appended")
            follower.kill()
        # A search of the log's end for earlier batches would have to pass all these.
        self.write_filler()
        leader.wait_for_isr(self.partition.topic, [1])
        leader.stop()

    def write_filler(self):
        for _ in range(12):
            self.cluster.node(1).write(self.partition.topic, encode_batch([(b"", bytes(1_000_000))]), acks=1)

    def start_brokers(self):
        """The follower is eligible, too. If it were elected, the unanswered batches would be cut off."""
        leader = self.cluster.node(1)
        leader.start()
        wait_for_value(lambda: leader.leaders(self.partition.topic), [1])
        self.cluster.start()

    def let_new_replica_lead(self):
        self.cluster.add_broker(self.cluster.node(1).kind)
        self.cluster.start()
        self.partition.move(3, 1)

    def batches_on_leader(self):
        [segment] = self.cluster.node(1).dir.glob(f"data*/{self.partition}/*.log")
        return len(list(decode_batches(segment.read_bytes())))

    def assert_written_once(self):
        offsets = [0, *map(int, self.producer.answer().split())]
        messages = self.cluster.messages(self.partition.topic, 0)
        found = [(message.offset(), int(message.key())) for message in messages if message.key()]
        assert found == list(zip(offsets, range(6)))
        assert offsets[1] == 1, "the first attempt was cut off, so this was no retry"


@pytest.fixture
def driver():
    with Driver("java") as driver:
        yield driver


@pytest.mark.parametrize("brokers", ["ottla ottla", slow("kafka kafka", id="reference")])
def test_retries_are_recognized_after_the_leader_has_restarted_without_its_follower(brokers, driver, enter, tmp_path):
    cluster = enter(LocalTierCluster(brokers, "ottla", tmp_path))
    unanswered = Unanswered(cluster, driver, NOT_TIERED)
    unanswered.start_brokers()
    unanswered.assert_written_once()


@pytest.mark.parametrize("leader", ["stopped", slow("killed"), "new"])
def test_retries_are_recognized_if_their_batches_are_only_in_the_tier(leader, driver, enter, tmp_path):
    cluster = enter(LocalTierCluster("ottla ottla", "ottla", tmp_path))
    unanswered = Unanswered(cluster, driver, {})
    partition = unanswered.partition
    with driver.paused():
        unanswered.start_brokers()
        wait_until(lambda: partition.offset(EARLIEST_LOCAL) >= 6, "the batches are only in the tier")
        if leader == "new":
            unanswered.let_new_replica_lead()
        else:
            with cluster.stopped(2, 1, sig=SIGKILL if leader == "killed" else SIGTERM):
                pass
            partition.move(1, 2)
    unanswered.assert_written_once()


@pytest.mark.parametrize("brokers", ["ottla ottla", slow("kafka kafka", id="reference")])
def test_a_new_replica_recognizes_retries_whose_records_were_compacted_away(brokers, driver, enter, tmp_path):
    cluster = LocalTierCluster(brokers, "ottla", tmp_path)
    for broker in cluster.brokers:
        broker.settings["log.cleaner.backoff.ms"] = 100
    compacted = {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": 0}
    unanswered = Unanswered(enter(cluster), driver, NOT_TIERED | compacted)
    topic = unanswered.partition.topic

    def offsets():
        return [message.offset() for message in cluster.messages(topic, 0) if message.key()]

    with driver.paused():
        unanswered.start_brokers()
        cluster.wait_until_in_sync()
        cluster.node(1).write(topic, encode_batch([(b"%d" % number, b"newer") for number in range(6)]))
        unanswered.write_filler()
        wait_until(lambda: len(offsets()) == 6, "only the newer values are left")
        unanswered.let_new_replica_lead()
    assert unanswered.producer.answer().split()[0] == "1"


def test_kafka_continues_from_a_snapshot_with_several_batches_of_a_producer(enter):
    fetch_kafka(KAFKA)
    node = enter(Node())
    node.create_topic("t")

    def write(sequence):
        data = [dict(name="t", partition_data=[dict(index=0, records=encode_batch([(None, b"v")], 7, 0, sequence))])]
        [topic] = node.call("Produce", 3, acks=-1, timeout_ms=50_000, topic_data=data).responses
        return topic.partition_responses[0].error_code, topic.partition_responses[0].base_offset

    def producers():
        [topic] = node.call("DescribeProducers", 0, topics=[dict(name="t", partition_indexes=[0])]).topics
        return topic.partitions[0].active_producers

    assert [write(sequence) for sequence in range(7)] == [(0, offset) for offset in range(7)]
    before = producers()
    hand_over(node)
    wait_for_value(producers, before)
    assert "Failed to load producer snapshot" not in node.current_log()
    assert [write(6), write(7), write(8)] == [(0, 6), (0, 7), (0, 8)]
    # Kafka's own snapshot has only the last batch, so Ottla looks for the others in the log.
    hand_over(node)
    assert [write(sequence) for sequence in range(4, 10)] == [(0, offset) for offset in range(4, 10)]
