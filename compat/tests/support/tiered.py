"""A cluster with tiered storage, and partitions that remember what was written to them.

Records are written and read with librdkafka. Other requests are sent directly, to see leader epochs and error codes.
"""

import contextlib
import dataclasses
import functools
import itertools
import os
import signal
import time

from confluent_kafka import OFFSET_BEGINNING, KafkaError, Producer

from harness import KAFKA, Cluster, wait_for_value, wait_until
from harness.load.records import read_to_the_end
from harness.settings import TWO_DISKS, with_minimum
from harness.waiting import TIMEOUT

LATEST, EARLIEST, MAX_TIMESTAMP, EARLIEST_LOCAL, LATEST_TIERED, EARLIEST_PENDING = range(-1, -7, -1)
TOPIC, BROKER, GROUP = 2, 4, 32
LEADER_NOT_READY = [
    KafkaError.UNKNOWN_TOPIC_OR_PART,
    KafkaError.NOT_LEADER_FOR_PARTITION,
    KafkaError.REPLICA_NOT_AVAILABLE,
    KafkaError.OFFSET_NOT_AVAILABLE,
]
METADATA_TOPIC = "rlmm.config.remote.log.metadata.topic"
SETTINGS = {
    "remote.log.manager.task.interval.ms": 200,
    "log.retention.check.interval.ms": 200,
    "log.initial.task.delay.ms": 100,
    f"{METADATA_TOPIC}.num.partitions": 3,
    "auto.leader.rebalance.enable": "false",
    "auto.create.topics.enable": "false",
    "broker.session.timeout.ms": 6000,
    "broker.heartbeat.interval.ms": 300,
    "replica.fetch.backoff.ms": 100,
    "replica.fetch.wait.max.ms": 100,
}
CLIENT = {"log_level": 0, "reconnect.backoff.max.ms": 200, "topic.metadata.refresh.interval.ms": 1000}
CONSUMER = CLIENT | {
    "group.id": "unused",
    "enable.auto.commit": False,
    "auto.offset.reset": "error",
    "check.crcs": True,
    "fetch.wait.max.ms": 20,
    "fetch.error.backoff.ms": 50,
}
# A segment holds two records of this size, and their transaction markers. Only the active segment stays on the brokers.
RECORD_BYTES = 300
TIERED = {
    "remote.storage.enable": "true",
    "internal.segment.bytes": 1024,
    "index.interval.bytes": 1,
    "local.retention.bytes": 1,
}
TOPIC_NUMBERS = itertools.count()


def plugin_settings(class_name, class_path, options):
    return {
        "remote.log.storage.system.enable": "true",
        "remote.log.metadata.manager.listener.name": "PLAINTEXT",
        "remote.log.storage.manager.class.name": class_name,
        "remote.log.storage.manager.class.path": class_path,
        **{f"rsm.config.{key}": value for key, value in options.items()},
    }


class TieredCluster(Cluster):
    """Adds what the tests do with topics and configs. A subclass lists the `objects` of a partition in its tier."""

    @contextlib.contextmanager
    def stopped(self, *ids, sig=signal.SIGTERM):
        for id in ids:
            self.node(id).stop(sig)
        try:
            yield
        finally:
            self.start()
        self.wait_until_in_sync()

    def producer(self, transactional_id=None):
        config = {"enable.idempotence": True, "transactional.id": transactional_id, "transaction.timeout.ms": 600_000}
        producer = Producer(self.client_config(CLIENT | config))
        if transactional_id:
            producer.init_transactions(TIMEOUT)
        return producer

    def try_create(self, name, assignments, configs):
        topic = dict(name=name, num_partitions=-1, replication_factor=-1, configs=entries(configs))
        topic["assignments"] = [dict(partition_index=index, broker_ids=ids) for index, ids in enumerate(assignments)]
        return self.call("CreateTopics", 7, topics=[topic]).topics[0].error_code

    def topic(self, *assignments, configs=None, name=None):
        """Creates a tiered topic with a partition for each list of replicas. Returns the partitions."""
        name = name or f"topic{next(TOPIC_NUMBERS)}"
        assert self.try_create(name, assignments, TIERED | (configs or {})) == 0
        return [Partition(self, name, index, replicas[0]) for index, replicas in enumerate(assignments)]

    def partition(self, *replicas, **more):
        return self.topic(replicas, **more)[0]

    def delete_topic(self, name):
        assert self.call("DeleteTopics", 5, topic_names=[name], timeout_ms=60_000).responses[0].error_code == 0

    def try_configure(self, kind, name, configs):
        resource = dict(resource_type=kind, resource_name=str(name), configs=entries(configs))
        target = self.node(name) if kind == BROKER else self
        return target.call("IncrementalAlterConfigs", 1, resources=[resource]).responses[0].error_code

    def configure(self, kind, name, configs):
        """Sets configs, and waits until the brokers show them."""
        assert self.try_configure(kind, name, configs) == 0
        expected = {(key, str(value)) for key, value in configs.items()}
        for broker in [self.node(name)] if kind == BROKER else self.running_brokers():
            wait_for_value(lambda: expected - {(c.name, c.value) for c in self.configs(kind, name, broker)}, set())

    def configs(self, kind, name, broker):
        resource = dict(resource_type=kind, resource_name=str(name), configuration_keys=None)
        return broker.call("DescribeConfigs", 4, resources=[resource], include_synonyms=True).results[0].configs

    def messages(self, topic, index, offset=OFFSET_BEGINNING, isolation="read_uncommitted"):
        """Yields the messages from this offset to the end of the partition."""
        return read_to_the_end(self.client_config(CONSUMER | {"isolation.level": isolation}), topic, [index], offset)


def entries(configs):
    return [dict(name=name, value=str(value)) for name, value in configs.items()]


class LocalTierCluster(TieredCluster):
    """Two brokers with two log dirs each, and Kafka's configuration for LocalTieredStorage."""

    def __init__(self, brokers, controller, directory, kafka=KAFKA):
        self.tier = directory / "kafka-tiered-storage"
        plugin = "org.apache.kafka.server.log.remote.storage.LocalTieredStorage"
        class_path = kafka.tier_plugin() if "kafka" in brokers else None
        settings = SETTINGS | plugin_settings(plugin, class_path, {"dir": directory})
        settings |= {f"{METADATA_TOPIC}.replication.factor": 2, f"{METADATA_TOPIC}.min.isr": 1}
        settings |= with_minimum("group.share", {"heartbeat.interval.ms": 500})
        for topic in "offsets.topic", "transaction.state.log", "share.coordinator.state.topic", METADATA_TOPIC:
            settings[f"{topic}.num.partitions"] = 2
        super().__init__(brokers, controller, settings, broker_settings=TWO_DISKS, kafka=kafka)

    def objects(self, partition):
        return names_in(self.tier, f"{partition}-*")


def names_in(parent, pattern):
    """The files in the matching directories, which a broker may remove at any time."""
    names = []
    for directory in parent.glob(pattern):
        with contextlib.suppress(FileNotFoundError):
            names += os.listdir(directory)
    return sorted(names)


@dataclasses.dataclass
class Record:
    offset: int
    timestamp: int
    value: bytes
    is_aborted: bool = dataclasses.field(default=False, compare=False)


class Partition:
    """A partition, and the records that were acknowledged for it."""

    def __init__(self, cluster, topic, index, leader):
        self.cluster = cluster
        self.topic = topic
        self.index = index
        self.records = []
        # Records are ahead of the transaction markers, which a search by time would find first otherwise.
        self.set_clock(minutes=30)
        self.wait_for_leader(leader)

    def __str__(self):
        return f"{self.topic}-{self.index}"

    @functools.cached_property
    def producer(self):
        return self.cluster.producer()

    def set_clock(self, minutes):
        """Sets the next timestamp, relative to now. The gaps let a search ask for a time between two records."""
        self.clock = itertools.count(int(time.time() + 60 * minutes) * 1000, 10)

    def write(self, number, producer=None):
        """Writes each record in a batch of its own. Returns the new records."""
        producer = self.producer if producer is None else producer
        for _ in range(number):
            value = f"{self} {len(self.records)}".encode()
            timestamp = next(self.clock)
            reports = []
            options = dict(partition=self.index, timestamp=timestamp, on_delivery=lambda *args: reports.append(args))
            producer.produce(self.topic, value.ljust(RECORD_BYTES), **options)
            assert producer.flush(TIMEOUT) == 0
            [(error, message)] = reports
            assert error is None
            self.records.append(Record(message.offset(), timestamp, value))
        return self.records[-number:]

    def transact(self, producer, number, commit):
        producer.begin_transaction()
        self.end_transaction(producer, self.write(number, producer), commit)

    def end_transaction(self, producer, records, commit):
        end = self.offset(LATEST)
        (producer.commit_transaction if commit else producer.abort_transaction)(TIMEOUT)
        wait_until(lambda: self.offset(LATEST) > end, f"{self} has the marker")
        for record in records:
            record.is_aborted = not commit

    def write_and_tier(self, number):
        """Writes records, and waits until the leader has only the active segment."""
        self.write(number)
        leader = self.state().leader_id
        wait_for_value(lambda: len(self.local_segments(leader)), 1)
        self.wait_for_offset(EARLIEST_LOCAL, self.local_segments(leader)[0])
        assert self.offset(EARLIEST_LOCAL) > 0, f"{self} has not rolled"

    def assert_readable(self, start=0, committed=False):
        isolation = "read_committed" if committed else "read_uncommitted"
        messages = self.cluster.messages(self.topic, self.index, start, isolation)
        found = [Record(message.offset(), message.timestamp()[1], message.value().rstrip()) for message in messages]
        assert found == [r for r in self.records if r.offset >= start and not (committed and r.is_aborted)]

    def assert_searchable(self):
        for record in self.records:
            assert self.offset(record.timestamp - 1) == record.offset

    def list_offset(self, timestamp, isolation_level=0):
        """Returns the offset and its leader epoch. Repeats the request while a new leader is not ready."""
        topics = [dict(name=self.topic, partitions=[dict(partition_index=self.index, timestamp=timestamp)])]
        request = dict(replica_id=-1, isolation_level=isolation_level, topics=topics, timeout_ms=30_000)

        def attempt():
            response = self.call("ListOffsets", 11, **request).topics[0].partitions[0]
            # Kafka 4.3.1 reports a timeout at once if a search of the tier ends just while the broker checks on it.
            is_kafkas_race = response.error_code == KafkaError.REQUEST_TIMED_OUT and self.is_on_kafka()
            return None if is_kafkas_race or response.error_code in LEADER_NOT_READY else response

        response = wait_until(attempt, f"the leader of {self} answers ListOffsets")
        assert response.error_code == 0
        return response.offset, response.leader_epoch

    def offset(self, timestamp):
        return self.list_offset(timestamp)[0]

    def wait_for_offset(self, timestamp, expected):
        wait_for_value(lambda: self.offset(timestamp), expected)

    def fetch(self, offset):
        """Sends one Fetch. Returns its error code and whether it brought records."""
        partition = dict(partition=self.index, fetch_offset=offset, partition_max_bytes=1 << 20)
        topics = [dict(topic=self.topic, partitions=[partition])]
        response = self.call("Fetch", 12, max_wait_ms=100, min_bytes=1, topics=topics).responses[0].partitions[0]
        return response.error_code, bool(response.records)

    def producers(self):
        topics = [dict(name=self.topic, partition_indexes=[self.index])]
        active = self.call("DescribeProducers", 0, topics=topics).topics[0].partitions[0].active_producers
        return sorted((p.producer_id, p.producer_epoch, p.last_sequence, p.current_txn_start_offset) for p in active)

    def assert_producers(self, expected):
        # A follower of Kafka 4.3.1 deletes the producer snapshot that it has just taken from the tier.
        if not self.is_on_kafka():
            assert self.producers() == expected

    def epoch_ends(self):
        """The end offset of each earlier leader epoch, as the leader knows it."""

        def end(epoch):
            topics = [dict(topic=self.topic, partitions=[dict(partition=self.index, leader_epoch=epoch)])]
            return self.call("OffsetForLeaderEpoch", 4, replica_id=-1, topics=topics).topics[0].partitions[0].end_offset

        return [end(epoch) for epoch in range(self.state().leader_epoch)]

    def local_segments(self, broker):
        names = names_in(self.cluster.node(broker).dir, f"data*/{self}")
        return [int(name[:20]) for name in names if name.endswith(".log")]

    def remote_segments(self):
        return sorted({int(name[:20]) for name in self.cluster.objects(self) if name[:20].isdigit()})

    def wait_for_remote_segments(self, *base_offsets):
        wait_for_value(self.remote_segments, list(base_offsets))

    def configure(self, configs):
        self.cluster.configure(TOPIC, self.topic, configs)

    def delete_before(self, offset):
        topics = [dict(name=self.topic, partitions=[dict(partition_index=self.index, offset=offset)])]
        response = self.call("DeleteRecords", 2, topics=topics, timeout_ms=50_000).topics[0].partitions[0]
        assert (response.error_code, response.low_watermark) == (0, offset)

    def move(self, *replicas):
        """Reassigns the partition, and makes the first replica its leader."""
        topics = [dict(name=self.topic, partitions=[dict(partition_index=self.index, replicas=replicas)])]
        self.cluster.call("AlterPartitionReassignments", 0, topics=topics)
        wait_for_value(lambda: self.state().replica_nodes, list(replicas))
        wait_for_value(lambda: set(self.state().isr_nodes), set(replicas))
        self.cluster.call("ElectLeaders", 2, topic_partitions=[dict(topic=self.topic, partitions=[self.index])])
        self.wait_for_leader(replicas[0])

    def wait_for_leader(self, leader):
        for broker in self.cluster.running_brokers():
            wait_for_value(lambda: (state := self.state(broker)) and state.leader_id, leader)
        self.offset(LATEST)

    def is_on_kafka(self):
        return self.cluster.node(self.state().leader_id).kind == "kafka"

    def state(self, broker=None):
        partitions = (broker or self.cluster).call("Metadata", 9, topics=[dict(name=self.topic)]).topics[0].partitions
        return next((partition for partition in partitions if partition.partition_index == self.index), None)

    def call(self, api, version, **values):
        return self.cluster.node(self.state().leader_id).call(api, version, **values)
