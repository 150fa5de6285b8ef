"""The same writer as in Transactor.java, but with librdkafka: transactor.py BROKERS ID LIFE SEED JOURNAL."""

import io
import os
import random
import sys
import threading
import time

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

PARTITIONS = [("in", 0), ("in", 1), ("in", 2), ("side", 0), ("side", 1)]


class Writer:
    def __init__(self, brokers, name, life, seed, journal):
        self.name = name
        self.life = int(life)
        self.rng = random.Random(int(seed))
        self.number = 0
        self.leaving = False
        self.journal = io.FileIO(journal, "a")
        self.call_start = float("inf")
        common = {
            "bootstrap.servers": brokers,
            "client.id": f"{name}-{life}",
            "reconnect.backoff.max.ms": 200,
            "log_level": 0,
        }
        timeouts = {"transaction.timeout.ms": 8000, "message.timeout.ms": 8000, "socket.timeout.ms": 6000}
        self.producer = Producer(common | timeouts | {"transactional.id": name, "linger.ms": 2})
        # This consumer never joins the group. It is only needed for the group metadata of a transaction.
        self.group = Consumer(common | {"group.id": name}).consumer_group_metadata()

    def note(self, *fields):
        """Writes a line with a single call, so that it is never incomplete, even if this process is killed."""
        self.journal.write(("\t".join(map(str, fields)) + "\n").encode())

    def retry(self, call):
        """Repeats a call that failed with a temporary error."""
        while True:
            self.call_start = time.monotonic()
            try:
                return call()
            except KafkaException as error:
                if not error.args[0].retriable():
                    raise
            finally:
                self.call_start = float("inf")

    def watch(self):
        """Ends this process if a call hangs: librdkafka can ignore its timeouts when a broker leaves the cluster."""
        while time.monotonic() - self.call_start < 30:
            time.sleep(1)
        self.note("ended", "hung")
        os._exit(1)

    def transact(self, partitions, commit):
        self.number += 1
        name, offsets = f"{self.name}/{self.life}/{self.number}", {}
        values = {f"{name}/{n}": place for n, place in enumerate(partitions)}
        self.note("begin", name, *(f"{topic}-{partition}={value}" for value, (topic, partition) in values.items()))
        try:
            self.producer.begin_transaction()
            for value, (topic, partition) in values.items():
                self.producer.produce(
                    topic,
                    value,
                    partition=partition,
                    on_delivery=lambda _, written: offsets.update({written.value().decode(): written.offset()}),
                )
            mark = [TopicPartition("side", 0, self.life * 1_000_000 + self.number)]
            self.retry(lambda: self.producer.send_offsets_to_transaction(mark, self.group, 6))
            if commit:
                self.note("ask", name, time.monotonic_ns())
                self.retry(lambda: self.producer.commit_transaction(10))
                positions = [f"{topic}-{partition}@{offsets[value]}" for value, (topic, partition) in values.items()]
                return self.note("committed", name, *positions)
        except KafkaException as error:
            self.note("failed", name, error)
            if not error.args[0].txn_requires_abort():
                raise
        self.retry(lambda: self.producer.abort_transaction(10))
        self.note("aborted", name)

    def listen(self):
        sys.stdin.readline()
        self.leaving = True

    def run(self):
        for target in (self.listen, self.watch):
            threading.Thread(target=target, daemon=True).start()
        self.retry(lambda: self.producer.init_transactions(10))
        while not self.leaving:
            self.transact(self.rng.choices(PARTITIONS, k=self.rng.randint(1, 8)), self.rng.random() < 0.75)
            time.sleep(self.rng.uniform(0, 0.04))


def main():
    writer = Writer(*sys.argv[1:])
    try:
        writer.run()
        print("== over", flush=True)
    except KafkaException as error:
        writer.note("ended", error.args[0].name())
        print("==", error, flush=True)


if __name__ == "__main__":
    main()
