"""Producers with acks=all. Their `progress` is the number of acknowledged or committed records in each partition."""

import collections
import itertools
import time

from confluent_kafka import OFFSET_BEGINNING, KafkaException, Producer

from ..waiting import TIMEOUT, wait_until
from .records import ABORTED, PARTITIONS, counters, describe, place_of, scan, value_of

ROUND_SECONDS = 0.05
MAX_CATCH_UP_SECONDS = 3
MAX_LAG_SECONDS = 30
# A producer never gives up a record, so each one must arrive.
PRODUCER = {"enable.idempotence": True, "message.timeout.ms": 0, "queue.buffering.max.messages": 0}


class Writer:
    """Writes numbered records at a steady rate, without waiting for their acknowledgements."""

    def __init__(self, config, topic, rate):
        self.config = config
        self.topic = topic
        self.rate = rate / len(PARTITIONS)
        self.written_until = 0
        self.readers = []
        self.progress = counters(topic)
        # Seconds from sending to the acknowledgement, for the latest records.
        self.latencies = collections.deque(maxlen=100_000)

    def __str__(self):
        return f"the writer of {self.topic}"

    def run(self, goes_on):
        producer = Producer(self.config | PRODUCER | {"on_delivery": self._acknowledged})
        numbers = itertools.count()
        while goes_on():
            self.write_round(producer, numbers)
        flush(producer)

    def write_round(self, producer, numbers):
        # A late round writes more. Otherwise the use of disks would depend on how busy the machine is.
        start = max(self.written_until, time.monotonic() - MAX_CATCH_UP_SECONDS)
        self.written_until = end = time.monotonic() + ROUND_SECONDS
        count = 0 if self._is_too_far_ahead() else int(end * self.rate) - int(start * self.rate)
        for number in itertools.islice(numbers, count):
            for partition in PARTITIONS:
                self.send(producer, partition, number)
        producer.poll(0)
        while (left := end - time.monotonic()) > 0:
            producer.poll(max(left, 0.001))

    def send(self, producer, partition, number):
        producer.produce(self.topic, value_of(self.topic, partition, number), str(number), partition)

    def _is_too_far_ahead(self):
        """On a busy machine, retention would otherwise delete records before slow readers get to them."""
        lags = (count - reader.progress[place] for place, count in self.progress.items() for reader in self.readers)
        return max(lags, default=0) > MAX_LAG_SECONDS * self.rate

    def _acknowledged(self, error, record):
        assert not error, f"a write to {self.topic} has failed: {error}"
        expected = self.progress[place_of(record)]
        assert record.offset() == expected, f"record {expected} was written to {describe(record)}"
        self.progress[place_of(record)] += 1
        self.latencies.append(record.latency())


class TableWriter(Writer):
    """Writes to a compacted topic. Now and then it pauses, and checks that each key has its last value."""

    ROUNDS_BETWEEN_CHECKS = 100

    def __init__(self, config, topic, rate):
        super().__init__(config, topic, rate)
        self.values = {partition: {} for partition in PARTITIONS}
        self.is_compacted = False

    def write_round(self, producer, numbers):
        for _ in range(self.ROUNDS_BETWEEN_CHECKS):
            super().write_round(producer, numbers)
        flush(producer)
        for partition in PARTITIONS:
            self._check(partition)

    def send(self, producer, partition, number):
        # Each level is written half as often as the one before, so some values must outlast many compactions.
        turn, column = divmod(number, 16)
        level = ((turn + 1) & -(turn + 1)).bit_length()
        key = f"{level}/{column}".encode()
        value = None if number % 7 == 0 else value_of(self.topic, partition, number)
        producer.produce(self.topic, value, key, partition)
        self.values[partition][key] = value

    def _check(self, partition):
        written = self.progress[self.topic, partition]

        def read_all():
            # The high watermark of a new leader can be behind for a moment.
            records = list(scan(self.config, self.topic, partition, OFFSET_BEGINNING))
            return records if records and records[-1].offset() == written - 1 else None

        records = wait_until(read_all, f"{self.topic}-{partition} ends at offset {written}")
        found, expected = {record.key(): record.value() for record in records}, self.values[partition]
        wrong = [key for key in found | expected if found.get(key) != expected.get(key)]
        assert not wrong, f"{self.topic}-{partition} lacks the last values of {wrong}"
        self.is_compacted |= len(records) < written


class TransactionalWriter(Writer):
    """Each transaction writes to all partitions. Every fourth is aborted, and the next one uses its numbers again."""

    ROUNDS_PER_TRANSACTION = 4
    is_doomed = False

    def run(self, goes_on):
        own = {"transactional.id": self.topic, "transaction.timeout.ms": 600_000, "message.timeout.ms": 600_000}
        producer = Producer(self.config | PRODUCER | own)
        retry(producer.init_transactions)
        fates = itertools.cycle([False, False, False, True])
        while goes_on():
            self.is_doomed = next(fates)
            numbers = itertools.count(self.progress[self.topic, 0])
            if self._transact(producer, numbers):
                self.progress = dict.fromkeys(self.progress, next(numbers))

    def send(self, producer, partition, number):
        value = ABORTED if self.is_doomed else value_of(self.topic, partition, number)
        producer.produce(self.topic, value, str(number), partition)

    def _transact(self, producer, numbers):
        """Returns whether the transaction is committed."""
        producer.begin_transaction()
        try:
            for _ in range(self.ROUNDS_PER_TRANSACTION):
                self.write_round(producer, numbers)
            # An abort would drop records that are not sent yet, and is refused if the transaction has no partition.
            flush(producer)
            if not self.is_doomed:
                retry(producer.commit_transaction)
                return True
        except KafkaException as error:
            # After an error that requires an abort, `produce` only says that the state is wrong.
            if not error.args[0].txn_requires_abort() and error.args[0].name() != "_STATE":
                raise
        retry(producer.abort_transaction)
        return False


def flush(producer):
    assert producer.flush(TIMEOUT) == 0, "records are not acknowledged"


def retry(call):
    """Repeats a call of a transactional producer until its outcome is known."""
    while True:
        try:
            return call(TIMEOUT)
        except KafkaException as error:
            if not error.args[0].retriable():
                raise
