"""What a client sees of tiered storage, with the same expectations for Ottla and Apache Kafka.

A docstring names the classes in Kafka's `org.apache.kafka.tiered.storage.integration` that test the same behaviour.
"""
import contextlib, time

from confluent_kafka import KafkaError, KafkaException, ShareConsumer

from tiered.harness import (BROKER, EARLIEST, EARLIEST_LOCAL, EARLIEST_PENDING, LATEST, LATEST_TIERED, MAX_TIMESTAMP, TIERED, TIMEOUT, TOPIC,
                            FolderCluster, Partition, eventually, expect, run_scenarios)

GROUP = 32
UNLIMITED = 2**63 - 1
COPY_DISABLED = {"remote.log.copy.disable": "true", "local.retention.bytes": -2, "local.retention.ms": -2}
# Scenarios that stop or configure a broker run alone.
TOGETHER, ALONE = [], []
together, alone = TOGETHER.append, ALONE.append


def run(options):
    with FolderCluster("scenarios", options, [options.kind] * 2) as cluster:
        run_scenarios(options, TOGETHER, cluster, at_once=6)
        run_scenarios(options, ALONE, cluster)


@together
def sealed_segments_move_to_the_tier(cluster):
    """OffloadAndConsumeFromLeaderTest, OffloadAndTxnConsumeFromLeaderTest"""
    log = cluster.partition(1, 2)
    log.write_and_tier(5)
    log.has_remote_segments(0, 2)
    expect("files in the tier", [name.split(".")[1] for name in cluster.objects(log)], ["index", "leader_epoch_checkpoint", "log", "snapshot", "timeindex"] * 2)
    eventually("segments of the follower", lambda: log.local_segments(2), [4])
    for start in range(5):
        log.is_readable(start)
    log.is_readable(committed=True)


@together
def an_expired_active_segment_is_rolled_and_copied(cluster):
    """RollAndOffloadActiveSegmentTest"""
    log = cluster.partition(1)
    log.set_clock(minutes=-1)
    log.write(3)
    log.configure({"local.retention.ms": 1})
    log.has_offset(EARLIEST_LOCAL, 3)
    log.has_remote_segments(0, 2)
    log.is_readable()


@together
def retention_by_size_counts_both_tiers(cluster):
    """DeleteSegmentsByRetentionSizeTest"""
    log = cluster.partition(1)
    log.write_and_tier(7)
    # The first limit is between the sizes of four and five records.
    for limit, start in (1600, 2), (1, 6):
        log.configure({"retention.bytes": limit})
        log.has_remote_segments(*range(start, 6, 2))
        expect("log start and its epoch", log.list_offset(EARLIEST), (start, 0))
        expect("fetch before the start", log.fetch(start - 1), (KafkaError.OFFSET_OUT_OF_RANGE, False))
        log.is_readable(start)


@together
def retention_by_time_deletes_only_expired_segments(cluster):
    """DeleteSegmentsByRetentionTimeTest"""
    log = cluster.partition(1)
    log.set_clock(minutes=-120)
    log.write(4)
    log.set_clock(minutes=0)
    log.write_and_tier(3)
    log.configure({"retention.ms": 3_600_000})
    log.has_remote_segments(4)
    expect("log start and its epoch", log.list_offset(EARLIEST), (4, 0))
    log.is_readable(4)


@together
def delete_records_removes_whole_remote_segments(cluster):
    """DeleteSegmentsDueToLogStartOffsetBreachTest"""
    log = cluster.partition(1, 2)
    log.write_and_tier(5)
    log.delete_before(3)
    log.has_remote_segments(2)
    expect("fetch before the start", log.fetch(2), (KafkaError.OFFSET_OUT_OF_RANGE, False))
    log.is_readable(3)
    log.move(2, 1)
    log.write_and_tier(5)
    log.delete_before(7)
    log.has_remote_segments(6)
    log.is_readable(7)


@together
def a_deleted_topic_leaves_nothing_in_the_tier(cluster):
    """DeleteTopicTest"""
    logs = cluster.topic([1, 2], [2, 1])
    for log in logs:
        log.write_and_tier(5)
    cluster.delete_topic(logs[0].topic)
    for log in logs:
        log.has_remote_segments()
    namesake = cluster.partition(1, 2, name=logs[0].topic)
    namesake.write_and_tier(3)
    namesake.is_readable()


@together
def tiering_can_be_enabled_later(cluster):
    """EnableRemoteLogOnTopicTest"""
    logs = cluster.topic([1, 2], [2, 1], configs={"remote.storage.enable": "false"})
    for log in logs:
        log.write(5)
        expect("offsets without a tier", [log.list_offset(which) for which in (EARLIEST_LOCAL, LATEST_TIERED, EARLIEST_PENDING)], [(0, 0), (-1, -1), (-1, -1)])
    logs[0].configure({"remote.storage.enable": "true"})
    for log in logs:
        log.write_and_tier(2)
        log.has_remote_segments(0, 2, 4)
        log.is_readable()


@together
def copying_can_be_paused_and_the_tier_dropped(cluster):
    """DisableRemoteLogOnTopicTest"""
    log = cluster.partition(1, 2)
    log.write_and_tier(5)
    log.configure(COPY_DISABLED)
    # Another topic shows that the broker has had time to stop copying, and then that it would have copied by now.
    witness = cluster.partition(1)
    witness.write_and_tier(3)
    log.write(2)
    witness.write_and_tier(2)
    expect("remote and local segments", (log.remote_segments(), log.local_segments(1)), ([0, 2], [4, 6]))
    log.is_readable()
    log.configure({"remote.log.copy.disable": "false", "local.retention.bytes": 1})
    log.has_offset(EARLIEST_LOCAL, 6)
    log.configure(COPY_DISABLED)
    log.delete_before(2)
    log.has_remote_segments(2, 4)
    log.is_readable(2)
    log.configure({"remote.storage.enable": "false", "remote.log.delete.on.disable": "true"})
    log.has_remote_segments()
    log.has_offset(EARLIEST, 6)
    log.is_readable(6)


@together
def contradictory_configs_are_refused(cluster):
    log = cluster.partition(1)
    for configs in [{"cleanup.policy": "compact"}, {"cleanup.policy": "compact,delete"},
                    {"retention.ms": 1000, "local.retention.ms": 1001}, {"retention.ms": 1000, "local.retention.ms": -1},
                    {"retention.bytes": 1000, "local.retention.bytes": 1001}, {"retention.bytes": 1000, "local.retention.bytes": -1},
                    COPY_DISABLED | {"retention.bytes": 1000, "local.retention.bytes": 999}, COPY_DISABLED | {"local.retention.ms": 1}]:
        expect(f"creating with {configs}", cluster.try_create("refused", [[1]], TIERED | configs), KafkaError.INVALID_CONFIG)
        expect(f"setting {configs}", cluster.try_configure(TOPIC, log.topic, configs), KafkaError.INVALID_CONFIG)
    expect("disabling without deleting", cluster.try_configure(TOPIC, log.topic, {"remote.storage.enable": "false"}), KafkaError.INVALID_CONFIG)
    log.configure(COPY_DISABLED | {"retention.bytes": 1000, "local.retention.bytes": 1000})


@together
def list_offsets_gives_offsets_and_epochs_of_both_tiers(cluster):
    """ListOffsetsTest"""
    def answers(expected):
        eventually(f"offsets and epochs of {log}", lambda: {timestamp: log.list_offset(timestamp) for timestamp in expected}, expected)

    log = cluster.partition(1, 2)
    log.write(1)
    answers({EARLIEST: (0, 0), EARLIEST_LOCAL: (0, 0), LATEST_TIERED: (-1, -1), EARLIEST_PENDING: (0, 0)})
    log.write_and_tier(2)
    log.move(2, 1)
    log.write_and_tier(3)
    answers({LATEST: (6, 1), EARLIEST: (0, 0), MAX_TIMESTAMP: (5, 1), EARLIEST_LOCAL: (4, 1), LATEST_TIERED: (3, 1), EARLIEST_PENDING: (4, 1)})
    answers({record.timestamp - earlier: (record.offset, int(record.offset >= 3)) for record in log.records for earlier in (0, 1)})
    answers({log.records[-1].timestamp + 1: (-1, -1)})
    log.delete_before(3)
    log.has_remote_segments(2)
    answers({EARLIEST: (3, 1), EARLIEST_LOCAL: (4, 1), log.records[0].timestamp: (3, 1)})
    log.delete_before(4)
    log.has_remote_segments()
    answers({LATEST: (6, 1), EARLIEST: (4, 1), EARLIEST_LOCAL: (4, 1), LATEST_TIERED: (3, -1), EARLIEST_PENDING: (4, 1)})


@together
def added_partitions_are_tiered(cluster):
    """PartitionsExpandTest"""
    first = cluster.partition(1, 2)
    first.write_and_tier(3)
    assignments = [dict(broker_ids=[1, 2]), dict(broker_ids=[2, 1])]
    cluster.call("CreatePartitions", 3, topics=[dict(name=first.topic, count=3, assignments=assignments)], timeout_ms=60_000)
    for log in first, Partition(cluster, first.topic, 1, leader=1), Partition(cluster, first.topic, 2, leader=2):
        log.write_and_tier(3)
        log.is_readable()


@together
def a_reassigned_partition_keeps_its_tier_and_producers(cluster):
    """ReassignReplicaExpandTest, ReassignReplicaMoveTest, ReassignReplicaShrinkTest"""
    for before, after in ([1], [2, 1]), ([1], [2]), ([1, 2], [2]):
        log = cluster.partition(*before)
        log.write(2, cluster.producer())  # A new replica can learn of this producer only from the tier.
        log.write_and_tier(3)
        producers = log.producers()
        log.move(*after)
        log.has_producers(producers)
        log.write_and_tier(2)
        log.has_remote_segments(0, 2, 4)
        log.is_readable()


@together
def replicas_move_between_log_directories(cluster):
    """AlterLogDirTest"""
    log = cluster.partition(1, 2)
    log.write_and_tier(5)
    for broker in cluster.brokers:
        eventually("local segments", lambda: log.local_segments(broker.number), [4])
        target = next(folder for folder in broker.home.glob("data*") if not (folder / str(log)).exists())
        cluster.call("AlterReplicaLogDirs", 2, at=broker.number, dirs=[dict(path=str(target), topics=[dict(name=log.topic, partitions=[0])])])
        eventually(f"{log} has moved on {broker.name}", (target / str(log)).exists)
    for replicas in (1, 2), (2, 1):
        log.move(*replicas)
        log.write_and_tier(2)
        log.is_readable()


@together
def read_committed_skips_aborted_records_in_the_tier(cluster):
    """TransactionsWithTieredStoreTest"""
    log = cluster.partition(1, 2)
    long, short = cluster.producer("long"), cluster.producer("short")
    log.write_and_tier(3)
    long.begin_transaction()
    pending = log.write(2, long)
    for commit in True, False, True:
        log.transact(short, 3, commit)
    cluster.partition(1).write_and_tier(3)
    expect("last stable offset", log.list_offset(LATEST, isolation_level=1)[0], 3)
    expect("remote segments during an open transaction", log.remote_segments(), [0])
    # The marker is several segments after the records: at first in a local segment, then in the tier.
    log.end_transaction(long, pending, commit=False)
    eventually("the aborted records are only in the tier", lambda: log.offset(EARLIEST_LOCAL) > pending[-1].offset)
    log.is_readable(committed=True)
    log.write_and_tier(3)
    for start in 0, 4, 10:
        log.is_readable(start, committed=True)
    log.is_readable()


@together
def records_of_a_fenced_producer_stay_aborted(cluster):
    """TransactionsWithTieredStoreTest"""
    log, zombie = cluster.partition(1), cluster.producer("fenced")
    zombie.begin_transaction()
    for record in log.write(3, zombie):
        record.is_aborted = True
    log.transact(cluster.producer("fenced"), 3, commit=True)
    log.write_and_tier(3)
    log.move(2)
    with contextlib.suppress(KafkaException):
        zombie.commit_transaction(TIMEOUT)
        raise AssertionError("the fenced producer has committed")
    log.is_readable(committed=True)


@together
def share_groups_read_the_tier(cluster):
    log, producer = cluster.partition(1, 2), cluster.producer("shared")
    for commit in True, False, True:
        log.transact(producer, 3, commit)
    log.write_and_tier(3)
    for isolation in "read_uncommitted", "read_committed":
        cluster.configure(GROUP, isolation, {"share.auto.offset.reset": "earliest", "share.isolation.level": isolation})
        with contextlib.closing(ShareConsumer(cluster.client_config() | {"group.id": isolation})) as consumer:
            consumer.subscribe([log.topic])
            received = {}

            def poll():
                received.update((message.offset(), message.value().rstrip()) for message in consumer.poll(0.2) or [])
                return received
            eventually(isolation, poll, {r.offset: r.value for r in log.records if not (r.is_aborted and isolation == "read_committed")})


@together
def a_missing_object_is_an_error_and_not_a_gap(cluster):
    log = cluster.partition(1)
    log.write_and_tier(5)
    folder, = cluster.folder.glob(f"kafka-tiered-storage/{log}-*")
    min(folder.glob("*.log")).unlink()
    eventually("fetch of the missing segment", lambda: log.fetch(0), (KafkaError.UNKNOWN, False))
    log.is_readable(2)


@alone
def the_copy_quota_holds_back_one_broker(cluster):
    limited, free = cluster.topic([1], [2])
    with broker_config(cluster, 1, "remote.log.manager.copy.max.bytes.per.second", 1, UNLIMITED):
        free.write_and_tier(3)
        began = time.monotonic()
        limited.write(21)
        free.write_and_tier(20)
        # A copy counts against the quota for at least ten seconds.
        copied = limited.remote_segments()
        assert len(copied) <= 1 + (time.monotonic() - began) / 10, f"copied in spite of the quota: {copied}"
    limited.has_offset(EARLIEST_LOCAL, 20)
    limited.is_readable()


@alone
def the_fetch_quota_holds_back_only_remote_reads(cluster):
    log = cluster.partition(1)
    log.write_and_tier(5)
    with broker_config(cluster, 1, "remote.log.manager.fetch.max.bytes.per.second", 1, UNLIMITED):
        eventually("throttled fetches", lambda: [log.fetch(0) for _ in range(5)], [(0, False)] * 5)
        log.is_readable(4)
    log.is_readable()


@alone
def an_empty_follower_can_skip_what_is_tiered(cluster):
    for enabled, local_segments in ("false", [2, 4, 6]), ("true", [6]):
        log = cluster.partition(1)
        log.write_and_tier(3)
        log.configure({"local.retention.bytes": -2})
        with broker_config(cluster, 2, "follower.fetch.last.tiered.offset.enable", enabled, "false"):
            log.write(4)
            log.has_offset(LATEST_TIERED, 5)
            log.move(2, 1)
        expect(f"segments of the new replica with {enabled}", log.local_segments(2), local_segments)
        log.is_readable()


@alone
def a_follower_that_fell_behind_continues_at_the_local_start(cluster):
    log = cluster.partition(1, 2)
    log.write(1)
    with cluster.stopped(2):
        log.write_and_tier(6)
    log.move(2, 1)
    log.write_and_tier(2)
    log.is_readable()
    log.is_searchable()


@alone
def the_tier_survives_a_restart_with_or_without_checkpoints(cluster):
    """FetchFromLeaderWithCorruptedCheckpointTest, OffloadAndConsumeFromLeaderTest"""
    logs = cluster.topic([1, 2]) + cluster.topic([1], [2])
    for log in logs:
        log.write_and_tier(5)
    with cluster.stopped(2, 1):
        for name in "replication-offset-checkpoint", "recovery-point-offset-checkpoint", ".kafka_cleanshutdown":
            for file in cluster.broker(1).home.glob(f"data*/{name}"):
                file.unlink()
    for log in logs:
        log.write_and_tier(2)
        log.has_remote_segments(0, 2, 4)
        log.is_readable()


@contextlib.contextmanager
def broker_config(cluster, broker, name, value, default):
    cluster.configure(BROKER, broker, {name: value})
    try:
        yield
    finally:
        cluster.configure(BROKER, broker, {name: default})
