"""Numbered records. The committed records of a partition have the numbers 0, 1, 2 and so on, which give their values.

So a reader needs only a counter to notice a record that is lost, doubled, out of order, changed or aborted.
"""

import collections
import hashlib

from confluent_kafka import OFFSET_BEGINNING, Consumer, TopicPartition

from ..waiting import TIMEOUT

PARTITIONS = range(3)
RECORD_BYTES = 1000
ABORTED = b"aborted"
# Only in these topics, markers and aborted records take offsets without having a number.
TRANSACTIONAL_TOPICS = ["transactions", "copies"]
READER = {
    "group.id": "unused",
    "enable.auto.commit": False,
    "isolation.level": "read_committed",
    "check.crcs": True,
    "fetch.wait.max.ms": 100,
    "fetch.min.bytes": 100_000,
}


def counters(*topics):
    return {(topic, partition): 0 for topic in topics for partition in PARTITIONS}


def value_of(topic, partition, number, size=RECORD_BYTES):
    return hashlib.shake_128(f"{topic}-{partition} {number}".encode()).digest(size)


def place_of(record):
    return record.topic(), record.partition()


def describe(record):
    return f"{record.topic()}-{record.partition()} at offset {record.offset()}"


def number_of(record, size=RECORD_BYTES):
    """Checks a numbered record by itself, and returns its number. A size of None allows a value of any length."""
    assert record.value() != ABORTED, f"{describe(record)} is from an aborted transaction"
    number = int(record.key())
    expected = value_of(*place_of(record), number, len(record) if size is None else size)
    assert record.value() == expected, f"{describe(record)} has a wrong value"
    assert record.topic() in TRANSACTIONAL_TOPICS or record.offset() == number, f"{describe(record)} is record {number}"
    return number


def assert_number(record, expected, size=RECORD_BYTES):
    number = number_of(record, size)
    assert number == expected, f"{describe(record)} is record {number}, but {expected} is next"


def count_numbered(records, size=RECORD_BYTES):
    """Checks the records of a topic from its start, and returns how many each partition has."""
    counts = collections.Counter()
    for record in records:
        assert_number(record, counts[record.partition()], size)
        counts[record.partition()] += 1
    return counts


def scan(config, topic, partition, offset):
    """Yields the committed records from this offset to the end of the partition."""
    own = {"auto.offset.reset": "error", "fetch.min.bytes": 1}
    return read_to_the_end(config | READER | own, topic, [partition], offset)


def read_to_the_end(config, topic, partitions, offset=OFFSET_BEGINNING, timeout=TIMEOUT):
    """Yields the records of these partitions, numbered or not. Any error of the consumer is a failure."""
    unfinished = set(partitions)
    with Consumer(config | {"enable.partition.eof": True}) as consumer:
        consumer.assign([TopicPartition(topic, partition, offset) for partition in partitions])
        while unfinished:
            record = consumer.poll(timeout)
            assert record is not None, f"the partitions {unfinished} of {topic} do not answer"
            if record.error():
                assert record.error().name() == "_PARTITION_EOF", f"cannot read {describe(record)}: {record.error()}"
                unfinished.discard(record.partition())
            else:
                yield record
