"""The same writer as in Transactor.java, but with librdkafka: confluent.py BROKERS ID LIFE SEED JOURNAL. Needs confluent-kafka-python."""
import os, random, sys, threading, time

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

PLACES = [("in", 0), ("in", 1), ("in", 2), ("side", 0), ("side", 1)]


class Writer:
    def __init__(self, brokers, name, life, seed, journal):
        self.name, self.life, self.rng, self.number, self.leaving = name, int(life), random.Random(int(seed)), 0, False
        self.journal, self.asked = open(journal, "ab", buffering=0), float("inf")
        common = {"bootstrap.servers": brokers, "client.id": f"{name}-{life}", "reconnect.backoff.max.ms": 200, "log_level": 0}
        self.producer = Producer(common | {"transactional.id": name, "transaction.timeout.ms": 8000, "message.timeout.ms": 8000, "socket.timeout.ms": 6000, "linger.ms": 2})
        # This consumer never joins the group. It is only needed for the group metadata of a transaction.
        self.group = Consumer(common | {"group.id": name}).consumer_group_metadata()

    def note(self, *words):
        """Writes a line with a single call, so that it is never incomplete, even if this process is killed."""
        self.journal.write(("\t".join(map(str, words)) + "\n").encode())

    def until(self, call):
        """Repeats a call that failed with a temporary error."""
        while True:
            self.asked = time.monotonic()
            try:
                return call()
            except KafkaException as error:
                if not error.args[0].retriable():
                    raise
            finally:
                self.asked = float("inf")

    def watch(self):
        """Ends this process if a call hangs, so that a successor can take over. When a broker leaves the cluster, librdkafka sometimes ignores its own
        timeouts."""
        while time.monotonic() - self.asked < 30:
            time.sleep(1)
        self.note("ended", "hung")
        os._exit(1)

    def transact(self, places, commit):
        self.number += 1
        name, offsets = f"{self.name}/{self.life}/{self.number}", {}
        values = {f"{name}/{n}": place for n, place in enumerate(places)}
        self.note("begin", name, *(f"{topic}-{partition}={value}" for value, (topic, partition) in values.items()))
        try:
            self.producer.begin_transaction()
            for value, (topic, partition) in values.items():
                self.producer.produce(topic, value, partition=partition, on_delivery=lambda _, written: offsets.update({written.value().decode(): written.offset()}))
            mark = [TopicPartition("side", 0, self.life * 1_000_000 + self.number)]
            self.until(lambda: self.producer.send_offsets_to_transaction(mark, self.group, 6))
            if commit:
                self.note("ask", name, time.monotonic_ns())
                self.until(lambda: self.producer.commit_transaction(10))
                return self.note("committed", name, *(f"{topic}-{partition}@{offsets[value]}" for value, (topic, partition) in values.items()))
        except KafkaException as error:
            self.note("failed", name, error)
            if not error.args[0].txn_requires_abort():
                raise
        self.until(lambda: self.producer.abort_transaction(10))
        self.note("aborted", name)

    def listen(self):
        sys.stdin.readline()
        self.leaving = True

    def live(self):
        for beside in (self.listen, self.watch):
            threading.Thread(target=beside, daemon=True).start()
        self.until(lambda: self.producer.init_transactions(10))
        while not self.leaving:
            self.transact(self.rng.choices(PLACES, k=self.rng.randint(1, 8)), self.rng.random() < 0.75)
            time.sleep(self.rng.uniform(0, 0.04))


def main():
    writer = Writer(*sys.argv[1:])
    try:
        writer.live()
        print("== over", flush=True)
    except KafkaException as error:
        writer.note("ended", error.args[0].name())
        print("==", error, flush=True)


if __name__ == "__main__":
    main()
