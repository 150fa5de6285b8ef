"""Consumers of numbered records. Their `progress` is the first number that they lack in each partition."""

import contextlib
import itertools
import random
import time

from confluent_kafka import Consumer, KafkaException, ShareConsumer, TopicPartition

from ..offsets import EARLIEST_LOCAL, offsets
from ..waiting import wait_until
from .records import READER, assert_number, count_numbered, counters, describe, number_of, place_of, scan

COMMIT_SECONDS = 0.5


def lifetime(goes_on):
    """Like `goes_on`, but ends after a random time. Members come and go, so that their groups rebalance."""
    end = time.monotonic() + random.uniform(10, 60)
    return lambda: goes_on() and time.monotonic() < end


class Group:
    """What the members of a consumer group have read and committed, in numbers of records."""

    def __init__(self, protocol, topics):
        self.protocol = protocol
        self.topics = topics
        self.read = counters(*topics)
        self.committed = counters(*topics)


class Member:
    """Skips no record. After a rebalance, it may repeat only those whose commit was not acknowledged."""

    def __init__(self, config, group):
        session = {"session.timeout.ms": 15_000, "heartbeat.interval.ms": 1000} if group.protocol == "classic" else {}
        own = {"group.id": group.protocol, "group.protocol": group.protocol, "auto.offset.reset": "earliest"}
        self.config = config | READER | own | session
        self.group = group
        self.progress = group.read
        # For each partition of this member: the group's commit when it was assigned, and the latest record since.
        self.committed_before = {}
        self.latest = {}
        # The record that the latest poll has returned, and the places and offsets of records that may come once more.
        self.newest = None
        self.may_repeat = set()

    def __str__(self):
        return f"the group {self.group.protocol}"

    def run(self, goes_on):
        while goes_on():
            is_alive = lifetime(goes_on)
            with Consumer(self.config) as consumer:
                consumer.subscribe(self.group.topics, on_assign=self._assigned, on_revoke=self._revoked)
                while is_alive():
                    self._read(consumer)
                    self._commit(consumer)

    def _assigned(self, _, partitions):
        self._note_rebalance()
        for place in ((at.topic, at.partition) for at in partitions):
            self.committed_before[place] = self.group.committed[place]
            self.latest.pop(place, None)

    def _revoked(self, _, partitions):
        self._note_rebalance()
        for at in partitions:
            self.latest.pop((at.topic, at.partition), None)

    def _note_rebalance(self):
        # librdkafka pauses even the partitions that a member keeps. If a poll is returning a record at that moment, the
        # position does not include it yet, and it is fetched again. That happens on Kafka, too.
        if self.newest is not None and self.group.protocol == "consumer":
            self.may_repeat.add((place_of(self.newest), self.newest.offset()))

    def _read(self, consumer):
        end = time.monotonic() + COMMIT_SECONDS
        while time.monotonic() < end:
            record = consumer.poll(0.1)
            if record is not None and record.error():
                assert not record.error().fatal(), record.error()
            elif record is not None:
                self._check(record)

    def _check(self, record):
        place = place_of(record)
        if place in self.latest:
            latest = self.latest[place]
            is_repeated = record.offset() == latest.offset() and (place, latest.offset()) in self.may_repeat
            assert_number(record, int(latest.key()) + (0 if is_repeated else 1))
        else:
            first, last = self.committed_before[place], self.group.read[place]
            assert first <= number_of(record) <= last, f"{describe(record)} is none of the records {first} to {last}"
        self.may_repeat = {(other, offset) for other, offset in self.may_repeat if other != place}
        self.latest[place] = self.newest = record
        if int(record.key()) == self.group.read[place]:
            self.group.read[place] += 1

    def _commit(self, consumer):
        positions = [TopicPartition(*place, record.offset() + 1) for place, record in self.latest.items()]
        with contextlib.suppress(KafkaException):
            for at in consumer.commit(offsets=positions, asynchronous=False) if positions else []:
                if not at.error:
                    self.group.committed[at.topic, at.partition] = int(self.latest[at.topic, at.partition].key()) + 1


class ShareReader:
    """A member of a share group. It gets each record, and none again once its acceptance is confirmed."""

    def __init__(self, config, topic):
        self.config = config | {"group.id": "share"}
        self.topic = topic
        self.progress = counters(topic)
        # The numbers that have arrived ahead of a missing one, and those that may come again.
        self.ahead = {place: set() for place in self.progress}
        self.unconfirmed = {place: set() for place in self.progress}

    def __str__(self):
        return "the share group"

    def run(self, goes_on):
        while goes_on():
            is_alive = lifetime(goes_on)
            with ShareConsumer(self.config) as consumer:
                consumer.subscribe([self.topic])
                while is_alive():
                    with contextlib.suppress(KafkaException):
                        self._read_and_accept(consumer)
                    time.sleep(0.05)  # Sets the rate of requests.

    def _read_and_accept(self, consumer):
        records = [record for record in consumer.poll(0.2) if not record.error()]
        for record in records:
            self._check(record)
        results = consumer.commit_sync(30) if records else {}
        confirmed = {at.partition for at, error in results.items() if not error}
        for record in records:
            if record.partition() in confirmed:
                self.unconfirmed[place_of(record)].discard(record.offset())

    def _check(self, record):
        place, number = place_of(record), number_of(record)
        if number < self.progress[place] or number in self.ahead[place]:
            assert number in self.unconfirmed[place], f"{describe(record)} comes again after it was accepted"
            return
        self.unconfirmed[place].add(number)
        self.ahead[place].add(number)
        while self.progress[place] in self.ahead[place]:
            self.ahead[place].remove(self.progress[place])
            self.progress[place] += 1


class TierReader:
    """Reads each record only after the leader has deleted its local copy."""

    def __init__(self, cluster, config, topics):
        self.cluster = cluster
        self.config = config
        self.topics = topics
        self.progress = counters(*topics)
        self.next_offsets = counters(*topics)

    def __str__(self):
        return "the reader of the tier"

    def run(self, goes_on):
        while goes_on():
            for topic in self.topics:
                for partition, local_start in self._local_starts(topic).items():
                    self._read((topic, partition), local_start)
            time.sleep(1)  # Sets the rate of requests.

    def _local_starts(self, topic):
        try:
            return offsets(self.cluster, topic, EARLIEST_LOCAL)
        except OSError:
            return {}

    def _read(self, place, end):
        if self.next_offsets[place] >= end:
            return
        for record in scan(self.config, *place, self.next_offsets[place]):
            if record.offset() >= end:
                self.next_offsets[place] = end
                return
            assert_number(record, self.progress[place])
            self.progress[place] += 1
            self.next_offsets[place] = record.offset() + 1


def read_numbered(config, topic, partition, count):
    """Checks the first `count` records of a partition, from offset 0."""

    def has_all():
        return count_numbered(itertools.islice(scan(config, topic, partition, 0), count)).total() == count

    # The markers of a transaction are written after its commit has returned.
    wait_until(has_all, f"{topic}-{partition} has {count} records")
