"""A streams group: Kafka Streams counts words exactly once."""

import collections
import random

from confluent_kafka import Consumer, Producer, TopicPartition

from ..kafka import KAFKA
from ..paths import PROGRAMS
from ..process import Process
from .records import PARTITIONS, READER
from .writers import PRODUCER, flush

WORDS = [f"word{number}" for number in range(200)]


class WordCount:
    """Writes some lines, waits until their words are counted, and repeats that. No count may be too high."""

    def __init__(self, cluster, config, directory):
        self.config = config
        java = KAFKA.java(PROGRAMS / "WordCount.java", apps=True, heap="-Xmx256M", options=["-XX:TieredStopAtLevel=1"])
        self.command = [*java, cluster.bootstrap, "words", directory / "state", "exactly_once_v2", "streams"]
        env = {"CLIENT_PROPERTIES": cluster.client_properties} if cluster.client_properties else {}
        self.application = Process("Kafka Streams", directory, env)
        self.progress = {"rounds": 0}
        self.written = collections.Counter()
        self.counted = collections.Counter()

    def __str__(self):
        return "the streams group"

    def run(self, goes_on):
        producer = Producer(self.config | PRODUCER)
        with self.application.spawn(self.command), Consumer(self.config | READER) as consumer:
            consumer.assign([TopicPartition("counts", partition, 0) for partition in PARTITIONS])
            while goes_on():
                self._write(producer)
                while self.counted != self.written:
                    self._read(consumer)
                self.progress["rounds"] += 1

    def _write(self, producer):
        for partition in PARTITIONS:
            words = random.choices(WORDS, k=20)
            self.written.update(words)
            producer.produce("text", " ".join(words), partition=partition)
        flush(producer)

    def _read(self, consumer):
        self.application.assert_running()
        record = consumer.poll(0.2)
        if record is not None and not record.error():
            word, count = record.key().decode(), int(record.value())
            before, written = self.counted[word], self.written[word]
            assert before < count <= written, f"{word} was written {written} times, and counted {before}, then {count}"
            self.counted[word] = count
