"""Behaviour that Kafka 4.4 has added, on Ottla and on that release. protocol-tests/ compares single responses."""

import subprocess

import pytest
from confluent_kafka import KafkaError, Producer

from harness import Cluster, Kafka, ottla, run, wait_for_value, wait_until
from harness.settings import QUICK_GROUPS, with_minimum
from support import slow
from support.tiered import TOPIC, LocalTierCluster
from support.word_count import Text

KAFKA_4_4 = Kafka("4.4.0")
SETTINGS = {
    "share.coordinator.state.topic.num.partitions": 1,
    "log.cleaner.backoff.ms": 100,
    **QUICK_GROUPS,
    **with_minimum("group.share", {"heartbeat.interval.ms": 100}),
    **with_minimum("group.streams", {"heartbeat.interval.ms": 500}),
}


@pytest.fixture(scope="module", params=["ottla", slow("kafka", id="reference")])
def kind(request):
    return request.param


@pytest.fixture(scope="module")
def cluster(kind):
    with Cluster([kind] * 2, kind, SETTINGS, kafka=KAFKA_4_4) as cluster:
        yield cluster


@pytest.mark.needs("kcat")
def test_a_share_group_reads_an_added_partition_from_its_first_record(cluster):
    consume = "console-share-consumer --topic jobs --group workers"
    cluster.create_topic("jobs")
    cluster.produce("jobs", ["before the group"])
    with cluster.spawn_tool(consume) as consumer:
        wait_until(lambda: cluster.produce("jobs", ["probe"]) or "probe" in consumer.log(), "the group has begun")
        consumer.stop()
        assert "before the group" not in consumer.log()
    cluster.tool("topics --alter --topic jobs --partitions 2")
    wait_until(lambda: len(cluster.leaders("jobs")) == 2)
    cluster.produce("jobs", ["first"], "-p 1")
    with cluster.spawn_tool(consume) as consumer:
        consumer.wait_for_log("first")


def test_no_replica_is_assigned_to_a_cordoned_broker(cluster, request):
    def refusal(*command):
        errors = cluster.tool(*command, check=False, stderr=subprocess.STDOUT)
        return errors.partition("includes broker 2, but ")[2].split("\n")[0]

    cluster.create_topic_on("manual", "1")
    cluster.tool("configs --alter --broker 2 --add-config cordoned.log.dirs=*")
    request.addfinalizer(lambda: cluster.tool("configs --alter --broker 2 --delete-config cordoned.log.dirs"))
    probe = dict(name="probe", num_partitions=1, replication_factor=2)
    wait_until(lambda: cluster.call("CreateTopics", 5, topics=[probe], validate_only=True).topics[0].error_code)
    reason = "all its log directories are cordoned."
    assert refusal("topics --create --topic other --replica-assignment 1:2") == reason
    assert refusal("topics --alter --topic manual --partitions 2 --replica-assignment 1,2") == reason
    move = dict(name="manual", partitions=[dict(partition_index=0, replicas=[1, 2])])
    moved = cluster.call("AlterPartitionReassignments", 0, topics=[move]).responses[0].partitions[0]
    assert moved.error_message.endswith(reason)


@pytest.mark.needs("kcat")
def test_compaction_leaves_no_empty_batch_before_later_records(cluster):
    def stored_batches():
        files = sorted(cluster.node(1).data.glob("table-0/*.log"))
        output = run(ottla(), "dump-log --files", ",".join(map(str, files)), check=False).stdout
        return [line.split()[1] for line in output.splitlines() if line.startswith("baseOffset")]

    def transactional_producer():
        producer = Producer(cluster.client_config({"transactional.id": "writer", "log_level": 0}))
        producer.init_transactions(60)
        return producer

    configs = "--config cleanup.policy=compact --config segment.ms=1 --config min.cleanable.dirty.ratio=0"
    cluster.create_topic_on("table", "1", options=configs)
    cluster.produce("table", ["kept:value"], "-K :")
    producer = transactional_producer()
    producer.begin_transaction()
    producer.produce("table", key="aborted", value="value")
    assert producer.flush(60) == 0
    # This aborts the transaction, with a marker in a new segment.
    transactional_producer()
    wait_for_value(stored_batches, ["0", "2"])


@pytest.fixture(scope="module")
def tiered(kind, tmp_path_factory):
    with LocalTierCluster([kind] * 2, kind, tmp_path_factory.mktemp("tier"), KAFKA_4_4) as cluster:
        yield cluster


def test_a_segment_is_copied_once_enough_bytes_follow_it(tiered):
    # Two records fill a segment, with about 750 bytes.
    lags = {"remote.copy.lag.bytes": 1400, "remote.copy.lag.ms": -1, "local.retention.bytes": 10_000}
    log = tiered.partition(1, configs=lags)
    log.set_clock(minutes=-1)
    log.write(7)
    log.wait_for_remote_segments(0)
    log.write(1)
    log.wait_for_remote_segments(0, 2)


def test_a_segment_is_copied_once_it_is_old_enough(tiered):
    log = tiered.partition(1, configs={"remote.copy.lag.ms": 600_000, "local.retention.bytes": -2})
    log.set_clock(minutes=-20)
    log.write(2)
    log.set_clock(minutes=-9.9)
    log.write(2)
    log.set_clock(minutes=-1)
    log.write(3)
    # No write follows, so the second copy needs a timer.
    log.wait_for_remote_segments(0, 2)
    too_late = {"remote.copy.lag.ms": 600_001, "local.retention.ms": 600_000}
    assert tiered.try_configure(TOPIC, log.topic, too_late) == KafkaError.INVALID_CONFIG
    assert log.remote_segments() == [0, 2]


@pytest.mark.slow
@pytest.mark.needs("kafka", "kcat")
def test_a_static_streams_instance_restarts_without_a_rebalance(cluster, enter, tmp_path):
    def start_instance():
        args = cluster.bootstrap, "one", tmp_path, "exactly_once_v2", "streams", "static"
        return enter(KAFKA_4_4.program("WordCount", *args, apps=True))

    def describe():
        [group] = [
            group
            for broker in cluster.brokers
            for group in broker.call("StreamsGroupDescribe", 1, group_ids=["words"]).groups
            if not group.error_code
        ]
        return group

    for topic in "text", "counts":
        cluster.create_topic(topic, "--partitions 4")
    text = Text(cluster, "text", "counts")
    instance = start_instance()
    text.write_and_verify()
    before = wait_until(lambda: (group := describe()).group_state == "Stable" and len(group.members) == 2 and group)
    assert instance.finish() == 0
    assert [member.member_epoch for member in describe().members] == [-2, -2]
    start_instance()
    text.write_and_verify()
    after = describe()
    assert {member.member_id for member in after.members}.isdisjoint(member.member_id for member in before.members)
    assert (after.group_epoch, after.assignor_name) == (before.group_epoch, "sticky")
