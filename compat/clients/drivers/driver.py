"""librdkafka's driver for tests/support/drivers.py, which describes the commands."""

import os
import queue
import sys
import threading

from confluent_kafka import (
    AcknowledgeType,
    Consumer,
    KafkaError,
    KafkaException,
    Producer,
    ShareConsumer,
    TopicPartition,
)
from confluent_kafka.admin import AdminClient, NewTopic


def name(error):
    error = error.args[0] if isinstance(error, KafkaException) else error
    print(error, file=sys.stderr)
    if not isinstance(error, KafkaError):
        return repr(error)
    # A consumer's fatal error has its cause only in the text.
    return "GROUP_AUTHORIZATION_FAILED" if "Group authorization failed" in error.str() else error.name()


def retry(call, *arguments):
    """librdkafka asks the application to repeat some calls of a transaction."""
    while True:
        try:
            return call(*arguments)
        except KafkaException as error:
            if not error.args[0].retriable():
                raise


class Client:
    def __init__(self, client_id):
        self.id, self.commands, self.writer, self.reader = client_id, queue.Queue(), None, None
        threading.Thread(target=self.run, daemon=True).start()

    def run(self):
        while True:
            words = self.commands.get() if self.reader is None or not self.commands.empty() else None
            try:
                if words:
                    self.say("answer", getattr(self, words[0])(*words[1:]) or "ok")
                else:
                    self.poll()
            except Exception as error:
                self.say("answer" if words else "error", name(error))

    def say(self, *words):
        os.write(1, f"{self.id} {' '.join(map(str, words))}\n".encode())

    def connect(self, bootstrap, settings):
        self.config, self.quick = {"bootstrap.servers": bootstrap, "client.id": self.id}, settings == "quick"

    def set(self, key, value):
        self.config[key] = value

    def create(self, topic):
        admin = AdminClient(self.config)
        admin.create_topics([NewTopic(topic, 2)])[topic].result()

    def producer(self, kind):
        transactional = {"transactional.id": self.id} if kind == "transactional" else {}
        self.writer = Producer(self.config | {"enable.idempotence": kind != "plain"} | transactional)
        if transactional:
            retry(self.writer.init_transactions)

    def send(self, topic, *records):
        results = {}
        for record in records:

            def note(error, message, record=record):
                results[record] = name(error) if error else str(message.offset())

            partition, value, *key = record.split(":")
            self.writer.produce(topic, value, *key, partition=int(partition), on_delivery=note)
        self.writer.flush()
        return " ".join(results[record] for record in records)

    def begin(self):
        self.writer.begin_transaction()

    def end(self):
        retry(self.writer.commit_transaction)

    def abort(self):
        retry(self.writer.abort_transaction)

    def consumer(self, protocol, group, topic, mode):
        self.protocol, self.mode, config = protocol, mode, self.config | {"group.id": group}
        if protocol == "share":
            self.reader = ShareConsumer(config | {"share.acknowledgement.mode": "explicit"})
            return self.reader.subscribe([topic])
        if self.quick:
            # If FindCoordinator waits behind a fetch for longer than retry.backoff.ms, librdkafka fails its own retry
            # of a commit when it learns the new address, takes the new coordinator for dead, and asks again.
            config["fetch.wait.max.ms"] = 50
        if self.quick and protocol == "classic":
            config["heartbeat.interval.ms"] = 300
        self.reader = Consumer(
            {"group.protocol": protocol, "auto.offset.reset": "earliest", "enable.auto.commit": False} | config
        )
        self.reader.subscribe(
            [topic],
            on_assign=lambda _, partitions: partitions and self.say("assigned", len(partitions)),
            on_lost=lambda _, partitions: self.say("lost", len(partitions)),
        )

    def commit(self):
        for partition in self.reader.commit(asynchronous=False):
            if partition.error:
                raise KafkaException(partition.error)

    def close(self):
        reader, self.reader, self.writer = self.reader, None, None
        if reader is not None:
            reader.close()

    def poll(self):
        polled = self.reader.poll(0.1)
        for message in (polled or []) if self.protocol == "share" else [] if polled is None else [polled]:
            if message.error():
                raise KafkaException(message.error())
            self.say("record", message.partition(), message.offset(), message.value().decode())
            if self.protocol == "share":
                self.reader.acknowledge(message, AcknowledgeType.ACCEPT)
            elif self.mode == "commit":
                self.commit()
            elif self.mode == "copy":
                self.copy(message)
        if self.protocol == "share" and polled:
            for error in filter(None, self.reader.commit_sync(30).values()):
                self.say("error", name(error))

    def copy(self, message):
        topic, partition, offset = message.topic(), message.partition(), message.offset()
        self.begin()
        try:
            self.writer.produce(f"{topic}-copy", message.value(), partition=partition)
            retry(
                self.writer.send_offsets_to_transaction,
                [TopicPartition(topic, partition, offset + 1)],
                self.reader.consumer_group_metadata(),
            )
            self.end()
        except KafkaException as error:
            if not error.args[0].txn_requires_abort():
                raise
            self.say("aborted", name(error))
            retry(self.writer.abort_transaction)
            if TopicPartition(topic, partition) in self.reader.assignment():
                self.reader.seek(TopicPartition(topic, partition, offset))


clients = {}
for line in sys.stdin:
    client_id, *command = line.split()
    if client_id not in clients:
        clients[client_id] = Client(client_id)
    clients[client_id].commands.put(command)
os._exit(0)
