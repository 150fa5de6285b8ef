"""Real clients that keep the coordinators busy during a fault, and note when they succeed."""

import contextlib
import time

from confluent_kafka import Consumer, KafkaException, Producer, ShareConsumer, TopicPartition

from . import IMPATIENT, Load, longest_gap

TOPIC = "load"
# Without transactions, because librdkafka's share consumer does not acknowledge a response that has only markers.
QUEUE = "queue"
# With as many partitions of each internal topic and clients of each kind, each broker coordinates one of each kind.
CLIENTS = 3
SETTINGS = {
    "offsets.topic.num.partitions": CLIENTS,
    "transaction.state.log.num.partitions": CLIENTS,
    "share.coordinator.state.topic.num.partitions": CLIENTS,
    "group.share.min.heartbeat.interval.ms": 500,
    "group.share.heartbeat.interval.ms": 500,
}
DESCRIPTIONS = [
    "topics --describe",
    "get-offsets",
    "share-groups --describe --all-groups",
    "share-groups --describe --all-groups --members --verbose",
]


class CoordinatorLoad(Load):
    """Commits offsets, runs transactions, and acknowledges records in share groups, until its block ends."""

    def __init__(self, cluster):
        super().__init__()
        for topic in TOPIC, QUEUE:
            cluster.create_topic(topic, f"--partitions {CLIENTS} --replication-factor 3")
        self.cluster = cluster
        self.config = cluster.client_config(IMPATIENT)
        self.last_errors = {}
        self.times = {(kind, number): [] for kind in KINDS for number in range(CLIENTS)}

    def __enter__(self):
        for client in self.times:
            self._start(client, self._run, *client)
        return self

    def wait_for_successes(self, count):
        """Waits until each client has succeeded this often from now on."""
        for client, before in {client: len(times) for client, times in self.times.items()}.items():
            try:
                self._wait(lambda: len(self.times[client]) >= before + count, f"{client} goes on")
            except TimeoutError as timeout:
                timeout.add_note(self._describe())
                raise

    def outages(self, since):
        """For each kind, the longest time in seconds in which one of its clients had no success."""
        return {kind: max(longest_gap(self.times[kind, n], since) for n in range(CLIENTS)) for kind in KINDS}

    def _describe(self):
        """Shows whether a partition, a group or a client has stopped."""
        lines = [
            f"{client}: {len(times)} successes, last error {self.last_errors.get(client)}"
            for client, times in self.times.items()
        ]
        return "\n".join(lines + [self.cluster.tool(command, check=False) for command in DESCRIPTIONS])

    def _run(self, goes_on, kind, number):
        while goes_on():
            try:
                with KINDS[kind](self.config, number) as attempt:
                    while goes_on():
                        if attempt():
                            self.times[kind, number].append(time.monotonic())
                        time.sleep(0.02)
            except KafkaException as error:
                # A new client takes over. The exception itself would keep the old one alive.
                self.last_errors[kind, number] = str(error)


@contextlib.contextmanager
def commits(config, number):
    own = {"group.id": f"g{number}", "enable.auto.commit": False, "session.timeout.ms": 6000}
    with Consumer(config | own) as consumer:
        yield lambda: not consumer.commit(offsets=[TopicPartition(TOPIC, 0, 1)], asynchronous=False)[0].error


@contextlib.contextmanager
def transactions(config, number):
    def attempt():
        producer.begin_transaction()
        for partition in range(CLIENTS):
            producer.produce(TOPIC, bytes(100), partition=partition)
        producer.commit_transaction(15)
        return True

    producer = Producer(config | {"transactional.id": f"t{number}"})
    producer.init_transactions(15)
    yield attempt


@contextlib.contextmanager
def share_groups(config, number):
    def attempt():
        producer.produce(QUEUE, bytes(100), partition=number)
        producer.poll(0)
        results = consumer.commit_sync(15) if len(consumer.poll(0.2)) else {}
        return any(at.partition == number and not error for at, error in results.items())

    producer = Producer(config)
    with ShareConsumer(config | {"group.id": f"s{number}", "fetch.wait.max.ms": 20}) as consumer:
        consumer.subscribe([QUEUE])
        yield attempt


KINDS = {"commits": commits, "transactions": transactions, "share groups": share_groups}
