"""A cluster with tiered storage, and partitions that remember what was written to them.

Records are written and read with librdkafka. Other requests use `wire.py`, which shows leader epochs and error codes.
"""
import concurrent.futures, contextlib, dataclasses, functools, itertools, logging, os, subprocess, time, traceback

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Producer, TopicPartition

from cluster import Cluster, Process
from node import KAFKA, check
from wire import Connection

TIMEOUT = 90
LATEST, EARLIEST, MAX_TIMESTAMP, EARLIEST_LOCAL, LATEST_TIERED, EARLIEST_PENDING = range(-1, -7, -1)
TOPIC, BROKER = 2, 4
SILENT = logging.Logger("librdkafka", logging.CRITICAL + 1)
PROPERTIES = ["remote.log.manager.task.interval.ms=200", "log.retention.check.interval.ms=200", "log.initial.task.delay.ms=100",
              "rlmm.config.remote.log.metadata.topic.num.partitions=3", "auto.leader.rebalance.enable=false", "auto.create.topics.enable=false",
              "broker.session.timeout.ms=6000", "broker.heartbeat.interval.ms=300", "replica.fetch.backoff.ms=100", "replica.fetch.wait.max.ms=100"]
# A segment holds two records of this size, and their transaction markers. Only the active segment stays on the brokers.
RECORD_BYTES = 300
TIERED = {"remote.storage.enable": "true", "internal.segment.bytes": 1024, "index.interval.bytes": 1, "local.retention.bytes": 1}


def expect(what, found, expected):
    assert found == expected, f"{what}: expected {expected!r:.500}, found {found!r:.500}"


def eventually(what, look, expected=True):
    deadline = time.monotonic() + TIMEOUT
    while (found := look()) != expected and time.monotonic() < deadline:
        time.sleep(0.1)
    expect(what, found, expected)


def run_scenarios(options, scenarios, *arguments, at_once=1):
    """Calls the selected functions with these arguments. Each counts as one test, and ends at its first failure."""
    def run(scenario):
        name = ", ".join([scenario.__name__, *(argument.name for argument in arguments if isinstance(argument, Process))])
        began = time.monotonic()
        try:
            scenario(*arguments)
        except Exception as error:
            lines = [f"{os.path.basename(frame.filename)}:{frame.lineno}" for frame in traceback.extract_tb(error.__traceback__)[1:]]
            return check(False, f"{name} at {' '.join(lines)}:", f"{type(error).__name__}: {error}")
        check(True, name)
        print(f"PASS {name} {time.monotonic() - began:.0f} s", flush=True)

    pool = concurrent.futures.ThreadPoolExecutor(at_once)
    try:
        list(pool.map(run, [scenario for scenario in scenarios if any(word in scenario.__name__ for word in options.scenario or [""])]))
    finally:
        pool.shutdown(wait=False, cancel_futures=True)


class TieredCluster(Cluster):
    """A cluster that runs during a `with` block. Brokers are named by their ids."""

    def __init__(self, name, options, kinds, properties):
        self.name, self.keep, self.topic_numbers = name, options.keep, itertools.count()
        super().__init__(name, options.ottla, options.kind, kinds, [*PROPERTIES, *properties])

    def __enter__(self):
        try:
            self.start()
        except BaseException:
            self.close(self.keep)
            raise
        return self

    def __exit__(self, *_):
        panics = [line for process in self.processes for line in process.log().splitlines() if "panicked at" in line]
        if panics:
            self.check(False, "a node has panicked", panics)
        self.close(self.keep)

    def broker(self, number):
        return self.brokers[number - 1]

    def running(self):
        return [broker.number for broker in self.brokers if broker.process.poll() is None]

    @contextlib.contextmanager
    def stopped(self, *numbers, **how):
        for number in numbers:
            self.broker(number).stop(**how)
        try:
            yield
        finally:
            for number in numbers:
                self.broker(number).start()
            self.serves(TIMEOUT)
        self.all_in_sync()

    def call(self, api, version, at=None, **values):
        with contextlib.closing(Connection(self.broker(at or self.running()[0]).port)) as connection:
            return connection.call(api, version, **values)

    def client_config(self):
        return {"bootstrap.servers": self.bootstrap(), "log_level": 0, "logger": SILENT, "reconnect.backoff.max.ms": 200,
                "topic.metadata.refresh.interval.ms": 1000}

    def producer(self, transactional_id=None):
        producer = Producer(self.client_config() | {"enable.idempotence": True, "transactional.id": transactional_id, "transaction.timeout.ms": 600_000})
        if transactional_id:
            producer.init_transactions(TIMEOUT)
        return producer

    def try_create(self, name, assignments, configs):
        topic = dict(name=name, num_partitions=-1, replication_factor=-1, configs=entries(configs),
                     assignments=[dict(partition_index=index, broker_ids=replicas) for index, replicas in enumerate(assignments)])
        return self.call("CreateTopics", 7, topics=[topic]).topics[0].error_code

    def topic(self, *assignments, configs={}, name=None):
        """Creates a tiered topic with a partition for each list of replicas. Returns the partitions."""
        name = name or f"topic{next(self.topic_numbers)}"
        expect(f"creation of {name}", self.try_create(name, assignments, TIERED | configs), 0)
        return [Partition(self, name, index, replicas[0]) for index, replicas in enumerate(assignments)]

    def partition(self, *replicas, **more):
        return self.topic(replicas, **more)[0]

    def delete_topic(self, name):
        expect(f"deletion of {name}", self.call("DeleteTopics", 5, topic_names=[name], timeout_ms=60_000).responses[0].error_code, 0)

    def try_configure(self, kind, name, configs):
        resource = dict(resource_type=kind, resource_name=str(name), configs=entries(configs))
        return self.call("IncrementalAlterConfigs", 1, at=name if kind == BROKER else None, resources=[resource]).responses[0].error_code

    def configure(self, kind, name, configs):
        """Sets configs, and waits until the brokers show them."""
        expect(f"setting {configs} for {name}", self.try_configure(kind, name, configs), 0)
        for at in [name] if kind == BROKER else self.running():
            eventually(f"configs of {name}", lambda: {found.name: found.value for found in self.configs(kind, name, at) if found.name in configs},
                       {key: str(value) for key, value in configs.items()})

    def configs(self, kind, name, at):
        resource = dict(resource_type=kind, resource_name=str(name), configuration_keys=None)
        return self.call("DescribeConfigs", 4, at=at, resources=[resource], include_synonyms=True).results[0].configs

    def consume(self, topic, index, offset=OFFSET_BEGINNING, isolation="read_uncommitted"):
        """Yields the messages from this offset to the end of the partition."""
        config = {"group.id": "unused", "enable.auto.commit": False, "enable.partition.eof": True, "auto.offset.reset": "error", "check.crcs": True,
                  "isolation.level": isolation, "fetch.wait.max.ms": 20, "fetch.error.backoff.ms": 50}
        with contextlib.closing(Consumer(self.client_config() | config)) as consumer:
            consumer.assign([TopicPartition(topic, index, offset)])
            while (message := consumer.poll(TIMEOUT)) is not None and not message.error():
                offset = message.offset() + 1
                yield message
            error = "no answer" if message is None else message.error()
            assert message is not None and error.code() == KafkaError._PARTITION_EOF, f"reading {topic}-{index} at {offset}: {error}"


def entries(configs):
    return [dict(name=name, value=str(value)) for name, value in configs.items()]


class FolderCluster(TieredCluster):
    """Two brokers with two log directories each, and Kafka's configuration for LocalTieredStorage."""

    def __init__(self, name, options, kinds):
        self.plugin = subprocess.check_output([KAFKA, "tier-plugin"], text=True).strip() if "kafka" in kinds else "/unused/*"
        internal = ["offsets.topic", "transaction.state.log", "share.coordinator.state.topic", "rlmm.config.remote.log.metadata.topic"]
        super().__init__(name, options, kinds, [
            *(f"{topic}.{setting}" for topic in internal for setting in ("replication.factor=2", "num.partitions=2")),
            *(f"{topic}.min.isr=1" for topic in internal[1:]), "group.share.min.heartbeat.interval.ms=500", "group.share.heartbeat.interval.ms=500"])

    def properties(self, process):
        log_dirs = [f"log.dirs={process.data},{process.data}2"] if process.role == "broker" else []
        return [*self.given, *log_dirs, "remote.log.storage.system.enable=true", "remote.log.metadata.manager.listener.name=PLAINTEXT",
                "remote.log.storage.manager.class.name=org.apache.kafka.server.log.remote.storage.LocalTieredStorage",
                f"remote.log.storage.manager.class.path={self.plugin}", f"rsm.config.dir={self.folder}"]

    def objects(self, partition):
        return names_in(self.folder / "kafka-tiered-storage", f"{partition}-*")


def names_in(parent, pattern):
    """The files in the matching folders, which a broker may remove at any time."""
    names = []
    for folder in parent.glob(pattern):
        with contextlib.suppress(FileNotFoundError):
            names += os.listdir(folder)
    return sorted(names)


@dataclasses.dataclass
class Record:
    offset: int
    timestamp: int
    value: bytes
    is_aborted: bool = False


class Partition:
    """A partition, and the records that were acknowledged for it."""

    def __init__(self, cluster, topic, index, leader):
        self.cluster, self.topic, self.index, self.records = cluster, topic, index, []
        # Records are ahead of the transaction markers, which a search by time would find first otherwise.
        self.set_clock(minutes=30)
        self.is_led_by(leader)

    def __str__(self):
        return f"{self.topic}-{self.index}"

    @functools.cached_property
    def producer(self):
        return self.cluster.producer()

    def set_clock(self, minutes):
        """Sets the next timestamp, relative to now. Timestamps have gaps, so that a search can ask for a time between two records."""
        self.clock = itertools.count(int(time.time() + 60 * minutes) * 1000, 10)

    def write(self, number, producer=None):
        """Writes each record in a batch of its own. Returns the new records."""
        producer = self.producer if producer is None else producer
        for _ in range(number):
            value, when, results = f"{self} {len(self.records)}".encode(), next(self.clock), []
            producer.produce(self.topic, value.ljust(RECORD_BYTES), partition=self.index, timestamp=when,
                             on_delivery=lambda error, message: results.extend([error, message.offset()]))
            producer.flush(TIMEOUT)
            expect(f"errors of a write to {self}", results[:1], [None])
            self.records.append(Record(results[1], when, value))
        return self.records[-number:]

    def transact(self, producer, number, commit):
        producer.begin_transaction()
        self.end_transaction(producer, self.write(number, producer), commit)

    def end_transaction(self, producer, records, commit):
        end = self.offset(LATEST)
        (producer.commit_transaction if commit else producer.abort_transaction)(TIMEOUT)
        eventually(f"{self} has the marker", lambda: self.offset(LATEST) > end)
        for record in records:
            record.is_aborted = not commit

    def write_and_tier(self, number):
        """Writes records, and waits until the leader has only the active segment."""
        self.write(number)
        leader = self.state().leader_id
        eventually(f"number of local segments of {self}", lambda: len(self.local_segments(leader)), 1)
        self.has_offset(EARLIEST_LOCAL, self.local_segments(leader)[0])
        assert self.offset(EARLIEST_LOCAL) > 0, f"{self} has not rolled"

    def is_readable(self, start=0, committed=False):
        messages = self.cluster.consume(self.topic, self.index, start, "read_committed" if committed else "read_uncommitted")
        found = [(message.offset(), message.timestamp()[1], message.value().rstrip()) for message in messages]
        expected = [(r.offset, r.timestamp, r.value) for r in self.records if r.offset >= start and not (committed and r.is_aborted)]
        expect(f"offsets in {self} from {start}", [record[0] for record in found], [record[0] for record in expected])
        expect(f"records in {self} from {start}", found, expected)

    def is_searchable(self):
        for record in self.records:
            expect(f"search by time in {self}", self.offset(record.timestamp - 1), record.offset)

    def list_offset(self, timestamp, isolation_level=0):
        """Returns the offset and its leader epoch. Repeats the request while a new leader is not ready."""
        topics, answers = [dict(name=self.topic, partitions=[dict(partition_index=self.index, timestamp=timestamp)])], []

        def is_answered():
            answers[:] = self.call("ListOffsets", 11, replica_id=-1, isolation_level=isolation_level, topics=topics, timeout_ms=30_000).topics[0].partitions
            # Kafka 4.3.1 reports a timeout at once if a search of the tier ends just while the broker checks on it.
            if answers[0].error_code == KafkaError.REQUEST_TIMED_OUT and self.is_on_kafka():
                return False
            return answers[0].error_code not in (KafkaError.UNKNOWN_TOPIC_OR_PART, KafkaError.NOT_LEADER_FOR_PARTITION,
                                                 KafkaError.REPLICA_NOT_AVAILABLE, KafkaError.OFFSET_NOT_AVAILABLE)
        eventually(f"the leader of {self} answers ListOffsets {timestamp}", is_answered)
        expect(f"error of ListOffsets {timestamp} for {self}", answers[0].error_code, 0)
        return answers[0].offset, answers[0].leader_epoch

    def offset(self, timestamp):
        return self.list_offset(timestamp)[0]

    def has_offset(self, timestamp, expected):
        eventually(f"ListOffsets {timestamp} for {self}", lambda: self.offset(timestamp), expected)

    def fetch(self, offset):
        """Sends one Fetch. Returns its error code and whether it brought records."""
        topics = [dict(topic=self.topic, partitions=[dict(partition=self.index, fetch_offset=offset, partition_max_bytes=1 << 20)])]
        answer = self.call("Fetch", 12, max_wait_ms=100, min_bytes=1, topics=topics).responses[0].partitions[0]
        return answer.error_code, bool(answer.records)

    def producers(self):
        answer = self.call("DescribeProducers", 0, topics=[dict(name=self.topic, partition_indexes=[self.index])]).topics[0].partitions[0]
        return sorted((p.producer_id, p.producer_epoch, p.last_sequence, p.current_txn_start_offset) for p in answer.active_producers)

    def has_producers(self, expected):
        # A follower of Kafka 4.3.1 deletes the producer snapshot that it has just taken from the tier.
        if not self.is_on_kafka():
            expect(f"producers of {self}", self.producers(), expected)

    def epoch_ends(self):
        """The end offset of each earlier leader epoch, as the leader knows it."""
        def end(epoch):
            topics = [dict(topic=self.topic, partitions=[dict(partition=self.index, leader_epoch=epoch)])]
            return self.call("OffsetForLeaderEpoch", 4, replica_id=-1, topics=topics).topics[0].partitions[0].end_offset
        return [end(epoch) for epoch in range(self.state().leader_epoch)]

    def local_segments(self, broker):
        return [int(name[:20]) for name in names_in(self.cluster.broker(broker).home, f"data*/{self}") if name.endswith(".log")]

    def remote_segments(self):
        return sorted({int(name[:20]) for name in self.cluster.objects(self) if name[:20].isdigit()})

    def has_remote_segments(self, *base_offsets):
        eventually(f"remote segments of {self}", self.remote_segments, list(base_offsets))

    def configure(self, configs):
        self.cluster.configure(TOPIC, self.topic, configs)

    def delete_before(self, offset):
        topics = [dict(name=self.topic, partitions=[dict(partition_index=self.index, offset=offset)])]
        answer = self.call("DeleteRecords", 2, topics=topics, timeout_ms=50_000).topics[0].partitions[0]
        expect(f"DeleteRecords for {self}", (answer.error_code, answer.low_watermark), (0, offset))

    def move(self, *replicas):
        """Reassigns the partition, and makes the first replica its leader."""
        self.cluster.call("AlterPartitionReassignments", 0, topics=[dict(name=self.topic, partitions=[dict(partition_index=self.index, replicas=replicas)])])
        eventually(f"replicas and ISR of {self}", lambda: ((state := self.state()).replica_nodes, set(state.isr_nodes)), (list(replicas), set(replicas)))
        self.cluster.call("ElectLeaders", 2, topic_partitions=[dict(topic=self.topic, partitions=[self.index])])
        self.is_led_by(replicas[0])

    def is_led_by(self, leader):
        for at in self.cluster.running():
            eventually(f"leader of {self}", lambda: (state := self.state(at)) and state.leader_id, leader)
        self.offset(LATEST)

    def is_on_kafka(self):
        return self.cluster.broker(self.state().leader_id).kind == "kafka"

    def state(self, at=None):
        partitions = self.cluster.call("Metadata", 9, at=at, topics=[dict(name=self.topic)]).topics[0].partitions
        return next((partition for partition in partitions if partition.partition_index == self.index), None)

    def call(self, api, version, **values):
        return self.cluster.call(api, version, at=self.state().leader_id, **values)
