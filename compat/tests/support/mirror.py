"""The command `ottla mirror`, a load for its source, and the comparison of both sides."""

import collections
import itertools
import json
import random
import subprocess
import time

from confluent_kafka import KafkaException, Producer

from harness import Process, ottla, run, wait_for_value, wait_until
from harness.load import IMPATIENT, Load
from harness.load.records import read_to_the_end
from harness.offsets import all_offsets, offsets

CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]
ISOLATION_LEVELS = ["read_committed", "read_uncommitted"]

Record = collections.namedtuple("Record", "partition offset timestamp key value headers")


class Mirror(Process):
    """The process is `ottla mirror run`. `options` are for all subcommands."""

    def __init__(self, source, target, options="", source_address=None):
        super().__init__("the mirror")
        self.source = source
        self.target = target
        self.options = ["--bootstrap-server", target.bootstrap, "--from", source_address or source.bootstrap, options]

    def start(self, options=""):
        return self.spawn(ottla(), "mirror run", *self.options, options)

    def kill(self):
        self.assert_running()
        super().kill()

    def do(self, *command):
        """Runs another subcommand, which must succeed. Returns its output."""
        return run(ottla(), "mirror", *command, *self.options, stderr=subprocess.STDOUT, timeout=180).stdout

    def wait_for_copy(self, *topics):
        """Waits until the target has all that the source has now."""

        def has_arrived():
            self.assert_running()
            assert f"{topic}-{partition} has stopped" not in self.current_log(), self.current_log()
            return offsets(self.target, topic).get(partition, -1) >= end

        for topic in topics:
            for partition, end in all_offsets(self.source, topic).items():
                wait_until(has_arrived, f"{topic}-{partition} is copied up to offset {end}", interval=0.2)

    def wait_until_stopped(self, partition):
        """Returns the reason."""
        return self.wait_for_log(rf"{partition} has stopped: (.*)\n")[1]


def read_with_librdkafka(cluster, topic, isolation="read_committed"):
    own = {"group.id": "unused", "enable.auto.commit": False, "check.crcs": True, "fetch.wait.max.ms": 20}
    config = cluster.client_config(own | {"isolation.level": isolation})
    partitions = [partition.partition_index for partition in cluster.partitions(topic)]
    return [
        Record(record.partition(), record.offset(), record.timestamp(), record.key(), record.value(), record.headers())
        for record in read_to_the_end(config, topic, partitions, timeout=60)
    ]


def read_everything(cluster, topics, java):
    """The records for each topic, library and isolation level. `java` runs Records.java."""

    def read_with_java(cluster, topic, isolation):
        return [Record(**entry) for entry in json.loads(java.ask("read", cluster.bootstrap, topic, isolation, ""))]

    readers = {"Java": read_with_java, "librdkafka": read_with_librdkafka}
    return {
        # The sort is stable, so each partition keeps the order in which it was read.
        (topic, library, isolation): sorted(readers[library](cluster, topic, isolation), key=lambda r: r.partition)
        for topic, library, isolation in itertools.product(topics, readers, ISOLATION_LEVELS)
    }


def assert_same_records(originals, copies, compacted=()):
    """Compares two results of `read_everything`. Each side compacts on its own, so either may lack an old record."""
    for view, original in originals.items():
        topic, _, isolation = view
        copy = copies[view]
        assert original, view
        if topic in compacted:
            if isolation == "read_committed":
                assert final_state(copy) == final_state(original), view
            shared = {record[:2] for record in original} & {record[:2] for record in copy}
            original, copy = ([record for record in side if record[:2] in shared] for side in (original, copy))
            assert shared, view
        for expected, actual in itertools.zip_longest(original, copy):
            assert actual == expected, view


def final_state(records):
    latest = {(record.partition, record.key): record for record in records}
    return {key: record for key, record in latest.items() if record.value is not None}


class MirrorLoad(Load):
    """Writes to all partitions of some topics: with a producer for each codec, and with two that use transactions."""

    PARTITIONS = 2
    KEYS = 40
    timeout = 180

    def __init__(self, cluster, plain_topics, transactional_topics, rng):
        super().__init__()
        self.config = cluster.client_config(IMPATIENT | {"enable.idempotence": True, "socket.timeout.ms": 30_000})
        self.rounds = collections.Counter()
        for codec in CODECS:
            self._start(("plain", codec), self._write, codec, plain_topics, random.Random(rng.random()))
        for codec in "none", "lz4":
            self._start(("atomic", codec), self._transact, codec, transactional_topics, random.Random(rng.random()))

    def stop(self):
        """Ends all transactions, too."""
        self._stop(*self._threads)

    def wait_for_progress(self, rounds=3):
        before = self.rounds.copy()
        for writer in self._threads:
            self._wait(lambda: self.rounds[writer] >= before[writer] + rounds, f"the writer {writer} goes on")

    def _write(self, goes_on, codec, topics, rng):
        producer = Producer(self.config | {"compression.type": codec})
        while goes_on():
            time.sleep(0.3)  # Sets the rate.
            self._send(producer, topics, rng)
            self.rounds["plain", codec] += 1

    def _transact(self, goes_on, codec, topics, rng):
        # A new producer takes over after an error, which aborts the open transaction.
        for _ in range(20):
            try:
                producer = Producer(self.config | {"compression.type": codec, "transactional.id": f"load-{codec}"})
                producer.init_transactions(60)
                while goes_on():
                    producer.begin_transaction()
                    self._send(producer, topics, rng)
                    time.sleep(0.3)  # Sets the rate, and lets the mirror see open transactions.
                    is_aborted = self.rounds["atomic", codec] % 3 == 1
                    (producer.abort_transaction if is_aborted else producer.commit_transaction)(60)
                    self.rounds["atomic", codec] += 1
                return
            except KafkaException as error:
                print(f"A new producer takes over after {error}")
        raise RuntimeError("transactions keep failing")

    def _send(self, producer, topics, rng):
        for topic, partition, _ in itertools.product(topics, range(self.PARTITIONS), range(3)):
            # Rare keys keep single records of old batches alive in a compacted topic.
            key = f"key{rng.randrange(self.KEYS if rng.random() < 0.9 else 1_000_000)}"
            value = None if rng.random() < 0.15 else rng.randbytes(8) * rng.randrange(30)
            headers = [("trace", rng.randbytes(4)), ("trace", b""), ("null", None)][: rng.randrange(4)]
            timestamp = int(time.time() * 1000) - rng.randrange(100)
            producer.produce(topic, value, key, partition, timestamp=timestamp, headers=headers)
        assert producer.flush(180) == 0


def raise_leader_epochs(cluster, topic, epoch):
    """Lets the brokers take turns as the leader of all partitions, until each has reached this epoch."""
    replicas = [broker.id for broker in cluster.brokers]
    # With ZooKeeper, only the broker that is the controller takes these requests.
    controller = cluster.node(cluster.metadata().controller_id)

    def elect():
        partitions = cluster.partitions(topic)
        wanted = [dict(topic=topic, partitions=[partition.partition_index for partition in partitions])]
        controller.call("ElectLeaders", 1, topic_partitions=wanted)
        return {partition.leader_id for partition in partitions}

    while min(partition.leader_epoch for partition in cluster.partitions(topic)) < epoch:
        replicas = replicas[1:] + replicas[:1]
        controller.reassign(topic, replicas)
        wait_for_value(elect, {replicas[0]})
