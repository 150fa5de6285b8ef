"""Writes numbered records to `orders`, while a group copies them to `copies` in transactions.

The argument is the clients' configuration as JSON. Each line of the input names a method of `Load`. The key of a record
is the offset that it must get, so `verify` also covers the records of earlier runs.
"""

import json
import sys
import threading
import time

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaException, Producer, TopicPartition

from harness import wait_until
from harness.load import IMPATIENT, longest_gap

CONFIG = IMPATIENT | json.loads(sys.argv[1])
READER = CONFIG | {"enable.auto.commit": False, "auto.offset.reset": "earliest", "fetch.wait.max.ms": 100}
PARTITIONS = range(12)


class Load:
    def __init__(self):
        self.sent = [len(keys) for keys in read("orders")]
        self.copied = [0 for _ in PARTITIONS]
        self.acknowledgements = [[] for _ in PARTITIONS]
        self.commits = []
        self.errors = []
        self.producer = Producer(CONFIG | {"enable.idempotence": True, "on_delivery": self._delivered})

    def fill(self, megabytes):
        for _ in range(int(megabytes) * 10):
            self._send_round(100_000 // len(PARTITIONS))
            assert self.producer.flush(90) == 0

    def start(self):
        self.is_writing = self.is_copying = True
        self.writer, self.copier = (threading.Thread(target=work, daemon=True) for work in (self._write, self._copy))
        self.writer.start()
        self.copier.start()
        self._wait_for_copies(ahead=5)
        self.began = time.monotonic()

    def stop(self):
        """Returns the longest times without an acknowledgement in one partition, and without a commit."""
        self._wait_for_copies(ahead=20)
        writes = max(longest_gap(times, self.began) for times in self.acknowledgements)
        outages = {"writes": round(writes, 1), "transactions": round(longest_gap(self.commits, self.began), 1)}
        self.is_writing = False
        self.writer.join()
        assert self.producer.flush(90) == 0 and not self.errors, self.errors
        self._wait_for_copies(ahead=0)
        self.is_copying = False
        self.copier.join()
        return json.dumps(outages | {"records": sum(map(len, self.acknowledgements))})

    def verify(self):
        """Both topics have each record once, and in order."""
        # The markers of the last transaction are written after its commit has returned.
        wait_until(lambda: sum(map(len, read("copies"))) >= sum(self.sent), "all copies are visible")
        for topic in "orders", "copies":
            for partition, keys in enumerate(read(topic)):
                assert keys == list(range(self.sent[partition])), (topic, partition, len(keys), self.sent[partition])

    def _wait_for_copies(self, ahead):
        goals = [count + ahead for count in self.sent]
        wait_until(lambda: all(count >= goal for count, goal in zip(self.copied, goals)), "the records are copied")

    def _write(self):
        while self.is_writing:
            self._send_round(100)
            time.sleep(0.1)  # Sets the rate.
            self.producer.poll(0)

    def _send_round(self, size):
        for partition in PARTITIONS:
            self.producer.produce("orders", bytes(size), str(self.sent[partition]), partition)
            self.sent[partition] += 1

    def _delivered(self, error, record):
        if error:
            self.errors.append(error)
        else:
            self.acknowledgements[record.partition()].append(time.monotonic())

    def _copy(self):
        while self.is_copying:
            try:
                producer = Producer(CONFIG | {"transactional.id": "shop"})
                producer.init_transactions(30)
                with Consumer(READER | {"group.id": "shop-copier", "group.protocol": "consumer"}) as consumer:
                    consumer.subscribe(["orders"])
                    while self.is_copying:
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


def read(topic):
    """The keys of the committed records of each partition."""
    keys, unfinished = [[] for _ in PARTITIONS], set(PARTITIONS)
    with Consumer(READER | {"group.id": "shop-reader", "enable.partition.eof": True}) as consumer:
        consumer.assign([TopicPartition(topic, partition, OFFSET_BEGINNING) for partition in PARTITIONS])
        while unfinished:
            record = consumer.poll(60)
            assert record is not None, f"cannot read the partitions {unfinished} of {topic}"
            if record.error():
                assert record.error().name() == "_PARTITION_EOF", record.error()
                unfinished.discard(record.partition())
            else:
                keys[record.partition()].append(int(record.key()))
    return keys


load = Load()
for line in sys.stdin:
    method, *arguments = line.split()
    print("==", getattr(load, method)(*arguments) or "ok", flush=True)
