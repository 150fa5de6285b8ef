"""Real clients of all kinds that check each record as they read it. They keep no history, so they can run for days.

Each client has a thread for its method `run(goes_on)`, and a dict `progress` of counters that only rise.
"""

import contextlib

from ..offsets import all_offsets
from ..settings import QUICK_GROUPS, REPLICATED, with_minimum
from . import IMPATIENT, Load
from .readers import Group, Member, ShareReader, TierReader, read_numbered
from .records import PARTITIONS
from .word_count import WordCount
from .writers import TableWriter, TransactionalWriter, Writer

CLIENT = IMPATIENT | {
    "topic.metadata.refresh.interval.ms": 2000,
    "socket.connection.setup.timeout.ms": 10_000,
    "socket.timeout.ms": 30_000,
}
TIERED = "--config remote.storage.enable=true --config local.retention.ms=5000"
# The options with which each topic is created.
TOPICS = {
    "plain": "",
    "tiered": TIERED,
    "transactions": TIERED,
    "table": "--config cleanup.policy=compact",
    "text": "",
    "counts": "",
}


def broker_settings(tier):
    """Segments roll, and are compacted or copied to the directory `tier`, within seconds."""
    settings = {
        "ottla.remote.storage.url": f"file://{tier}",
        "remote.log.manager.task.interval.ms": 1000,
        "rlmm.config.remote.log.metadata.topic.num.partitions": 3,
        "transaction.state.log.num.partitions": 3,
        "share.coordinator.state.topic.num.partitions": 3,
        "log.roll.ms": 10_000,
        "log.retention.check.interval.ms": 1000,
        "log.initial.task.delay.ms": 0,
        "log.cleaner.backoff.ms": 1000,
    }
    for kind in "consumer", "share", "streams":
        settings |= with_minimum(f"group.{kind}", {"session.timeout.ms": 15_000, "heartbeat.interval.ms": 1000})
    return QUICK_GROUPS | REPLICATED | settings


class CheckedLoad(Load):
    """`rate` is the number of records per second for each of the topics `plain`, `tiered` and `transactions`."""

    # The longest time that a client may make no progress.
    timeout = 150
    # After a failure, a client may wait for a cluster that does not answer.
    exit_timeout = 5

    def __init__(self, cluster, directory, rate):
        super().__init__()
        self.cluster = cluster
        for topic, options in TOPICS.items():
            cluster.create_topic(topic, f"--partitions {len(PARTITIONS)} {options}")
            all_offsets(cluster, topic)
        cluster.tool("configs --alter --group share --add-config share.auto.offset.reset=earliest")
        self.config = config = cluster.client_config(CLIENT)
        self.plain, tiered = Writer(config, "plain", rate), Writer(config, "tiered", rate)
        self.numbered = [self.plain, tiered, TransactionalWriter(config, "transactions", rate)]
        self.table = TableWriter(config, "table", rate / 4)
        self.word_count = WordCount(cluster, config, directory)
        self.readers = [ShareReader(config, "plain"), TierReader(cluster, config, ["tiered", "transactions"])]
        for protocol in "classic", "consumer":
            group = Group(protocol, [writer.topic for writer in self.numbered])
            self.readers += [Member(config, group), Member(config, group)]
        for writer in self.numbered:
            writer.readers = [reader for reader in self.readers if (writer.topic, 0) in reader.progress]

    def __enter__(self):
        with contextlib.ExitStack() as on_failure:
            on_failure.push(self)
            # On a busy machine, the start of Kafka Streams takes longer than a stall may.
            self._start(self.word_count, self.word_count.run)
            self._wait(lambda: self.word_count.progress["rounds"], "Kafka Streams has started", 4 * self.timeout)
            for client in *self.readers, *self.numbered, self.table:
                self._start(client, client.run)
            on_failure.pop_all()
        return self

    def __exit__(self, *failure):
        with self.word_count.application:
            super().__exit__(*failure)

    def wait_for_progress(self):
        """Waits until each client has got further in each of its partitions."""
        for client, before in {client: dict(client.progress) for client in self._threads}.items():
            for key, count in before.items():
                self._wait(lambda: client.progress[key] > count, f"{client} gets beyond {count} in {key}")

    def read_from_the_start(self):
        """Checks all numbered records that are acknowledged by now. Retention must not have deleted any."""
        for writer in self.numbered:
            for (topic, partition), count in dict(writer.progress).items():
                read_numbered(self.config, topic, partition, count)

    def finish(self):
        """Stops the writers, and waits until each reader has all acknowledged records. Returns their number."""
        self._stop(*self.numbered, self.table, self.word_count)
        written = {key: count for writer in self.numbered for key, count in writer.progress.items()}
        for reader in self.readers:
            for key in reader.progress:
                self._wait(lambda: reader.progress[key] == written[key], f"{reader} has {written[key]} of {key}")
        self._stop(*self.readers)
        assert self.table.is_compacted, "the topic `table` was never compacted"
        return sum(written.values())
