"""Writes numbered records to `orders`, while a group copies them to `copies` in transactions.

It is a program, so that it can run in another network: `python -m harness.load.copies CONFIG`, with the clients'
configuration as JSON. Each line of the input names a method of `CopyLoad`. The numbers go on from those in `orders`, so
`verify` also covers the records of earlier runs.
"""

import json
import sys
import time

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

from . import IMPATIENT, Load, longest_gap
from .records import count_numbered, read_to_the_end, value_of

READER = {"enable.auto.commit": False, "auto.offset.reset": "earliest", "fetch.wait.max.ms": 100}
PARTITIONS = range(12)


class CopyLoad(Load):
    def __init__(self, config):
        super().__init__()
        self.config = IMPATIENT | config
        self.sent = self._count("orders")
        self.copied = [0 for _ in PARTITIONS]
        self.acknowledgements = [[] for _ in PARTITIONS]
        self.commits = []
        self.errors = []
        self.producer = Producer(self.config | {"enable.idempotence": True, "on_delivery": self._delivered})

    def fill(self, megabytes):
        for _ in range(int(megabytes) * 10):
            self._send_round(100_000 // len(PARTITIONS))
            assert self.producer.flush(90) == 0

    def start(self):
        self._start("the writer", self._write)
        self._start("the copier", self._copy)
        self._wait_for_copies(ahead=5)
        self.began = time.monotonic()

    def stop(self):
        """Returns the longest times without an acknowledgement in one partition, and without a commit."""
        self._wait_for_copies(ahead=20)
        writes = max(longest_gap(times, self.began) for times in self.acknowledgements)
        outages = {"writes": round(writes, 1), "transactions": round(longest_gap(self.commits, self.began), 1)}
        self._stop("the writer")
        assert self.producer.flush(90) == 0 and not self.errors, self.errors
        self._wait_for_copies(ahead=0)
        self._stop("the copier")
        return json.dumps(outages | {"records": sum(map(len, self.acknowledgements))})

    def verify(self):
        """Both topics have each record once, and in order."""
        # The markers of the last transaction are written after its commit has returned.
        self._wait(lambda: sum(self._count("copies")) >= sum(self.sent), "all copies are visible")
        for topic in "orders", "copies":
            counts = self._count(topic)
            assert counts == self.sent, f"{topic} has {counts} records, not {self.sent}"

    def _count(self, topic):
        records = read_to_the_end(self.config | READER | {"group.id": "shop-reader"}, topic, PARTITIONS, timeout=60)
        counts = count_numbered(records, size=None)
        return [counts[partition] for partition in PARTITIONS]

    def _wait_for_copies(self, ahead):
        goals = [count + ahead for count in self.sent]
        self._wait(lambda: all(count >= goal for count, goal in zip(self.copied, goals)), "the records are copied")

    def _write(self, goes_on):
        while goes_on():
            self._send_round(100)
            time.sleep(0.1)  # Sets the rate.
            self.producer.poll(0)

    def _send_round(self, size):
        for partition in PARTITIONS:
            number = self.sent[partition]
            self.producer.produce("orders", value_of("orders", partition, number, size), str(number), partition)
            self.sent[partition] += 1

    def _delivered(self, error, record):
        if error:
            self.errors.append(error)
        else:
            self.acknowledgements[record.partition()].append(time.monotonic())

    def _copy(self, goes_on):
        member = {"group.id": "shop-copier", "group.protocol": "consumer"}
        while goes_on():
            try:
                producer = Producer(self.config | {"transactional.id": "shop"})
                producer.init_transactions(30)
                with Consumer(self.config | READER | member) as consumer:
                    consumer.subscribe(["orders"])
                    while goes_on():
                        self._copy_batch(consumer, producer)
            except KafkaException as error:
                print(f"New clients take over after {error}", file=sys.stderr)

    def _copy_batch(self, consumer, producer):
        records = [record for record in consumer.consume(1000, 0.2) if not record.error()]
        if not records:
            return
        producer.begin_transaction()
        for record in records:
            producer.produce("copies", b"", record.key(), record.partition())
        ends = {record.partition(): record.offset() + 1 for record in records}
        offsets = [TopicPartition("orders", *end) for end in ends.items()]
        producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata(), 30)
        producer.commit_transaction(30)
        self.commits.append(time.monotonic())
        for partition, end in ends.items():
            self.copied[partition] = end


if __name__ == "__main__":
    load = CopyLoad(json.loads(sys.argv[1]))
    for line in sys.stdin:
        method, *arguments = line.split()
        print("==", getattr(load, method)(*arguments) or "ok", flush=True)
