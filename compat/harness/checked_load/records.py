"""Numbered records. The committed records of a partition have the numbers 0, 1, 2 and so on, which give their values.

So a reader needs only a counter to notice a record that is lost, doubled, out of order, changed or aborted.
"""

from confluent_kafka import Consumer, KafkaError, TopicPartition

from ..waiting import TIMEOUT

PARTITIONS = range(3)
RECORD_BYTES = 1000
ABORTED = b"aborted"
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


def value_of(topic, partition, number):
    label = f"{topic}-{partition} {number} ".encode()
    return label * (RECORD_BYTES // len(label))


def place_of(record):
    return record.topic(), record.partition()


def describe(record):
    return f"{record.topic()}-{record.partition()} at offset {record.offset()}"


def number_of(record):
    """Checks a numbered record by itself, and returns its number."""
    assert record.value() != ABORTED, f"{describe(record)} is from an aborted transaction"
    number = int(record.key())
    assert record.value() == value_of(*place_of(record), number), f"{describe(record)} has a wrong value"
    # Only markers and aborted records take offsets without having a number.
    assert record.topic() == "transactions" or record.offset() == number, f"{describe(record)} is record {number}"
    return number


def assert_number(record, expected):
    number = number_of(record)
    assert number == expected, f"{describe(record)} is record {number}, but {expected} is next"


def scan(config, topic, partition, offset):
    """Yields the committed records from this offset to the end of the partition."""
    own = {"enable.partition.eof": True, "auto.offset.reset": "error", "fetch.min.bytes": 1}
    with Consumer(config | READER | own) as consumer:
        consumer.assign([TopicPartition(topic, partition, offset)])
        while True:
            record = consumer.poll(TIMEOUT)
            assert record is not None, f"{topic}-{partition} does not answer"
            if record.error() and record.error().code() == KafkaError._PARTITION_EOF:
                return
            assert not record.error(), f"cannot read {topic}-{partition}: {record.error()}"
            yield record
