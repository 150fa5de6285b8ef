"""What a client sees of tiered storage, with the same expectations for Ottla and Apache Kafka.

A docstring names the classes in Kafka's `org.apache.kafka.tiered.storage.integration` that test the same behaviour.
"""

import contextlib
import time

import pytest
from confluent_kafka import KafkaError, KafkaException, ShareConsumer

from harness import wait_for_value, wait_until
from support import slow
from support.tiered import (
    BROKER,
    CLIENT,
    EARLIEST,
    EARLIEST_LOCAL,
    EARLIEST_PENDING,
    GROUP,
    LATEST,
    LATEST_TIERED,
    MAX_TIMESTAMP,
    TIERED,
    TIMEOUT,
    TOPIC,
    LocalTierCluster,
    Partition,
)

pytestmark = pytest.mark.needs("kafka")

UNLIMITED = 2**63 - 1
COPY_DISABLED = {"remote.log.copy.disable": "true", "local.retention.bytes": -2, "local.retention.ms": -2}


@pytest.fixture(scope="module", params=["ottla", slow("kafka", id="reference")])
def cluster(request, tmp_path_factory):
    with LocalTierCluster([request.param] * 2, request.param, tmp_path_factory.mktemp("tier")) as cluster:
        yield cluster


def test_sealed_segments_move_to_the_tier(cluster):
    """OffloadAndConsumeFromLeaderTest, OffloadAndTxnConsumeFromLeaderTest"""
    log = cluster.partition(1, 2)
    log.write_and_tier(5)
    log.wait_for_remote_segments(0, 2)
    suffixes = [name.split(".")[1] for name in cluster.objects(log)]
    assert suffixes == ["index", "leader_epoch_checkpoint", "log", "snapshot", "timeindex"] * 2
    wait_for_value(lambda: log.local_segments(2), [4])
    for start in range(5):
        log.assert_readable(start)
    log.assert_readable(committed=True)


def test_an_expired_active_segment_is_rolled_and_copied(cluster):
    """RollAndOffloadActiveSegmentTest"""
    log = cluster.partition(1)
    log.set_clock(minutes=-1)
    log.write(3)
    log.configure({"local.retention.ms": 1})
    log.wait_for_offset(EARLIEST_LOCAL, 3)
    log.wait_for_remote_segments(0, 2)
    log.assert_readable()


def test_retention_by_size_counts_both_tiers(cluster):
    """DeleteSegmentsByRetentionSizeTest"""
    log = cluster.partition(1)
    log.write_and_tier(7)
    # The first limit is between the sizes of four and five records.
    for limit, start in (1600, 2), (1, 6):
        log.configure({"retention.bytes": limit})
        log.wait_for_remote_segments(*range(start, 6, 2))
        assert log.list_offset(EARLIEST) == (start, 0)
        assert log.fetch(start - 1) == (KafkaError.OFFSET_OUT_OF_RANGE, False)
        log.assert_readable(start)


def test_retention_by_time_deletes_only_expired_segments(cluster):
    """DeleteSegmentsByRetentionTimeTest"""
    log = cluster.partition(1)
    log.set_clock(minutes=-120)
    log.write(4)
    log.set_clock(minutes=0)
    log.write_and_tier(3)
    log.configure({"retention.ms": 3_600_000})
    log.wait_for_remote_segments(4)
    assert log.list_offset(EARLIEST) == (4, 0)
    log.assert_readable(4)


def test_delete_records_removes_whole_remote_segments(cluster):
    """DeleteSegmentsDueToLogStartOffsetBreachTest"""
    log = cluster.partition(1, 2)
    log.write_and_tier(5)
    log.delete_before(3)
    log.wait_for_remote_segments(2)
    assert log.fetch(2) == (KafkaError.OFFSET_OUT_OF_RANGE, False)
    log.assert_readable(3)
    log.move(2, 1)
    log.write_and_tier(5)
    log.delete_before(7)
    log.wait_for_remote_segments(6)
    log.assert_readable(7)


def test_a_deleted_topic_leaves_nothing_in_the_tier(cluster):
    """DeleteTopicTest"""
    logs = cluster.topic([1, 2], [2, 1])
    for log in logs:
        log.write_and_tier(5)
    cluster.delete_topic(logs[0].topic)
    for log in logs:
        log.wait_for_remote_segments()
    namesake = cluster.partition(1, 2, name=logs[0].topic)
    namesake.write_and_tier(3)
    namesake.assert_readable()


def test_tiering_can_be_enabled_later(cluster):
    """EnableRemoteLogOnTopicTest"""
    logs = cluster.topic([1, 2], [2, 1], configs={"remote.storage.enable": "false"})
    for log in logs:
        log.write(5)
        assert log.list_offset(EARLIEST_LOCAL) == (0, 0)
        assert log.list_offset(LATEST_TIERED) == log.list_offset(EARLIEST_PENDING) == (-1, -1)
    logs[0].configure({"remote.storage.enable": "true"})
    for log in logs:
        log.write_and_tier(2)
        log.wait_for_remote_segments(0, 2, 4)
        log.assert_readable()


def test_copying_can_be_paused_and_the_tier_dropped(cluster):
    """DisableRemoteLogOnTopicTest"""
    log = cluster.partition(1, 2)
    log.write_and_tier(5)
    log.configure(COPY_DISABLED)
    # Another topic shows that the broker has had time to stop copying, and then that it would have copied by now.
    witness = cluster.partition(1)
    witness.write_and_tier(3)
    log.write(2)
    witness.write_and_tier(2)
    assert (log.remote_segments(), log.local_segments(1)) == ([0, 2], [4, 6])
    log.assert_readable()
    log.configure({"remote.log.copy.disable": "false", "local.retention.bytes": 1})
    log.wait_for_offset(EARLIEST_LOCAL, 6)
    log.configure(COPY_DISABLED)
    log.delete_before(2)
    log.wait_for_remote_segments(2, 4)
    log.assert_readable(2)
    log.configure({"remote.storage.enable": "false", "remote.log.delete.on.disable": "true"})
    log.wait_for_remote_segments()
    log.wait_for_offset(EARLIEST, 6)
    log.assert_readable(6)


def test_contradictory_configs_are_refused(cluster):
    log = cluster.partition(1)
    for configs in [
        {"cleanup.policy": "compact"},
        {"cleanup.policy": "compact,delete"},
        {"retention.ms": 1000, "local.retention.ms": 1001},
        {"retention.ms": 1000, "local.retention.ms": -1},
        {"retention.bytes": 1000, "local.retention.bytes": 1001},
        {"retention.bytes": 1000, "local.retention.bytes": -1},
        COPY_DISABLED | {"retention.bytes": 1000, "local.retention.bytes": 999},
        COPY_DISABLED | {"local.retention.ms": 1},
    ]:
        assert cluster.try_create("refused", [[1]], TIERED | configs) == KafkaError.INVALID_CONFIG
        assert cluster.try_configure(TOPIC, log.topic, configs) == KafkaError.INVALID_CONFIG
    assert cluster.try_configure(TOPIC, log.topic, {"remote.storage.enable": "false"}) == KafkaError.INVALID_CONFIG
    log.configure(COPY_DISABLED | {"retention.bytes": 1000, "local.retention.bytes": 1000})


def test_list_offsets_gives_offsets_and_epochs_of_both_tiers(cluster):
    """ListOffsetsTest"""

    def expect(expected):
        wait_for_value(lambda: {timestamp: log.list_offset(timestamp) for timestamp in expected}, expected)

    log = cluster.partition(1, 2)
    log.write(1)
    expect({EARLIEST: (0, 0), EARLIEST_LOCAL: (0, 0), LATEST_TIERED: (-1, -1), EARLIEST_PENDING: (0, 0)})
    log.write_and_tier(2)
    log.move(2, 1)
    log.write_and_tier(3)
    expect({LATEST: (6, 1), EARLIEST: (0, 0), MAX_TIMESTAMP: (5, 1)})
    expect({EARLIEST_LOCAL: (4, 1), LATEST_TIERED: (3, 1), EARLIEST_PENDING: (4, 1)})
    for record in log.records:
        expect({record.timestamp - earlier: (record.offset, int(record.offset >= 3)) for earlier in (0, 1)})
    expect({log.records[-1].timestamp + 1: (-1, -1)})
    log.delete_before(3)
    log.wait_for_remote_segments(2)
    expect({EARLIEST: (3, 1), EARLIEST_LOCAL: (4, 1), log.records[0].timestamp: (3, 1)})
    log.delete_before(4)
    log.wait_for_remote_segments()
    expect({LATEST: (6, 1), EARLIEST: (4, 1)})
    expect({EARLIEST_LOCAL: (4, 1), LATEST_TIERED: (3, -1), EARLIEST_PENDING: (4, 1)})


def test_added_partitions_are_tiered(cluster):
    """PartitionsExpandTest"""
    first = cluster.partition(1, 2)
    first.write_and_tier(3)
    assignments = [dict(broker_ids=[1, 2]), dict(broker_ids=[2, 1])]
    cluster.call(
        "CreatePartitions", 3, topics=[dict(name=first.topic, count=3, assignments=assignments)], timeout_ms=60_000
    )
    for log in first, Partition(cluster, first.topic, 1, leader=1), Partition(cluster, first.topic, 2, leader=2):
        log.write_and_tier(3)
        log.assert_readable()


def test_a_reassigned_partition_keeps_its_tier_and_producers(cluster):
    """ReassignReplicaExpandTest, ReassignReplicaMoveTest, ReassignReplicaShrinkTest"""
    for before, after in ([1], [2, 1]), ([1], [2]), ([1, 2], [2]):
        log = cluster.partition(*before)
        log.write(2, cluster.producer())  # A new replica can learn of this producer only from the tier.
        log.write_and_tier(3)
        producers = log.producers()
        log.move(*after)
        log.assert_producers(producers)
        log.write_and_tier(2)
        log.wait_for_remote_segments(0, 2, 4)
        log.assert_readable()


def test_replicas_move_between_log_directories(cluster):
    """AlterLogDirTest"""
    log = cluster.partition(1, 2)
    log.write_and_tier(5)
    for broker in cluster.brokers:
        wait_for_value(lambda: log.local_segments(broker.id), [4])
        target = next(directory for directory in broker.dir.glob("data*") if not (directory / str(log)).exists())
        topics = [dict(name=log.topic, partitions=[0])]
        broker.call("AlterReplicaLogDirs", 2, dirs=[dict(path=str(target), topics=topics)])
        wait_until((target / str(log)).exists, f"{log} has moved on {broker}")
    for replicas in (1, 2), (2, 1):
        log.move(*replicas)
        log.write_and_tier(2)
        log.assert_readable()


def test_read_committed_skips_aborted_records_in_the_tier(cluster):
    """TransactionsWithTieredStoreTest"""
    log = cluster.partition(1, 2)
    long, short = cluster.producer("long"), cluster.producer("short")
    log.write_and_tier(3)
    long.begin_transaction()
    pending = log.write(2, long)
    for commit in True, False, True:
        log.transact(short, 3, commit)
    cluster.partition(1).write_and_tier(3)
    assert log.list_offset(LATEST, isolation_level=1)[0] == 3
    assert log.remote_segments() == [0]
    # The marker is several segments after the records: at first in a local segment, then in the tier.
    log.end_transaction(long, pending, commit=False)
    wait_until(lambda: log.offset(EARLIEST_LOCAL) > pending[-1].offset, "the aborted records are only in the tier")
    log.assert_readable(committed=True)
    log.write_and_tier(3)
    for start in 0, 4, 10:
        log.assert_readable(start, committed=True)
    log.assert_readable()


def test_records_of_a_fenced_producer_stay_aborted(cluster):
    """TransactionsWithTieredStoreTest"""
    log, zombie = cluster.partition(1), cluster.producer("fenced")
    zombie.begin_transaction()
    for record in log.write(3, zombie):
        record.is_aborted = True
    log.transact(cluster.producer("fenced"), 3, commit=True)
    log.write_and_tier(3)
    log.move(2)
    with pytest.raises(KafkaException):
        zombie.commit_transaction(TIMEOUT)
    log.assert_readable(committed=True)


def test_share_groups_read_the_tier(cluster):
    log, producer = cluster.partition(1, 2), cluster.producer("shared")
    for commit in True, False, True:
        log.transact(producer, 3, commit)
    log.write_and_tier(3)
    for isolation in "read_uncommitted", "read_committed":
        cluster.configure(GROUP, isolation, {"share.auto.offset.reset": "earliest", "share.isolation.level": isolation})
        with contextlib.closing(ShareConsumer(cluster.client_config(CLIENT) | {"group.id": isolation})) as consumer:
            consumer.subscribe([log.topic])
            received = {}

            def poll():
                received.update((message.offset(), message.value().rstrip()) for message in consumer.poll(0.2) or [])
                return received

            visible = [record for record in log.records if isolation == "read_uncommitted" or not record.is_aborted]
            wait_for_value(poll, {record.offset: record.value for record in visible})


def test_a_missing_object_is_an_error_and_not_a_gap(cluster):
    log = cluster.partition(1)
    log.write_and_tier(5)
    min(cluster.tier.glob(f"{log}-*/*.log")).unlink()
    wait_for_value(lambda: log.fetch(0), (KafkaError.UNKNOWN, False))
    log.assert_readable(2)


def test_the_copy_quota_holds_back_one_broker(cluster):
    limited, free = cluster.topic([1], [2])
    with broker_config(cluster, 1, "remote.log.manager.copy.max.bytes.per.second", 1, UNLIMITED):
        free.write_and_tier(3)
        began = time.monotonic()
        limited.write(21)
        free.write_and_tier(20)
        # A copy counts against the quota for at least ten seconds.
        copied = limited.remote_segments()
        assert len(copied) <= 1 + (time.monotonic() - began) / 10, f"copied in spite of the quota: {copied}"
    limited.wait_for_offset(EARLIEST_LOCAL, 20)
    limited.assert_readable()


def test_the_fetch_quota_holds_back_only_remote_reads(cluster):
    log = cluster.partition(1)
    log.write_and_tier(5)
    with broker_config(cluster, 1, "remote.log.manager.fetch.max.bytes.per.second", 1, UNLIMITED):
        wait_for_value(lambda: [log.fetch(0) for _ in range(5)], [(0, False)] * 5)
        log.assert_readable(4)
    log.assert_readable()


def test_an_empty_follower_can_skip_what_is_tiered(cluster):
    for enabled, local_segments in ("false", [2, 4, 6]), ("true", [6]):
        log = cluster.partition(1)
        log.write_and_tier(3)
        log.configure({"local.retention.bytes": -2})
        with broker_config(cluster, 2, "follower.fetch.last.tiered.offset.enable", enabled, "false"):
            log.write(4)
            log.wait_for_offset(LATEST_TIERED, 5)
            log.move(2, 1)
        assert log.local_segments(2) == local_segments
        log.assert_readable()


def test_a_follower_that_fell_behind_continues_at_the_local_start(cluster):
    log = cluster.partition(1, 2)
    log.write(1)
    with cluster.stopped(2):
        log.write_and_tier(6)
    log.move(2, 1)
    log.write_and_tier(2)
    log.assert_readable()
    log.assert_searchable()


def test_the_tier_survives_a_restart_with_or_without_checkpoints(cluster):
    """FetchFromLeaderWithCorruptedCheckpointTest, OffloadAndConsumeFromLeaderTest"""
    logs = cluster.topic([1, 2]) + cluster.topic([1], [2])
    for log in logs:
        log.write_and_tier(5)
    with cluster.stopped(2, 1):
        for name in "replication-offset-checkpoint", "recovery-point-offset-checkpoint", ".kafka_cleanshutdown":
            for file in cluster.node(1).dir.glob(f"data*/{name}"):
                file.unlink()
    for log in logs:
        log.write_and_tier(2)
        log.wait_for_remote_segments(0, 2, 4)
        log.assert_readable()


@contextlib.contextmanager
def broker_config(cluster, broker, name, value, default):
    cluster.configure(BROKER, broker, {name: value})
    try:
        yield
    finally:
        cluster.configure(BROKER, broker, {name: default})
