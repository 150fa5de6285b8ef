"""A transactional load of unmodified clients.

Two writers commit and abort transactions. Two copiers copy those records, and commit their offsets in the same
transactions. A reader reads all committed records. All keep journals, which anomalies.py checks in the end.
"""

import contextlib
import math
import sys
from signal import SIGKILL

import pytest

from harness import KAFKA, PROGRAMS, Program
from support.anomalies import History, find_anomalies
from support.outputs import rows

TOPICS = {"in": 3, "side": 2, "out": 3}
TRANSACTIONS = {
    "transaction.state.log.num.partitions": 3,
    "transaction.abort.timed.out.transaction.cleanup.interval.ms": 500,
}


def start_clients(cluster, enter, rng):
    """The reader is the last one."""
    for topic, partitions in TOPICS.items():
        cluster.create_topic(topic, f"--partitions {partitions}")
    java = KAFKA.java(PROGRAMS / "Transactor.java")
    protocol = rng.choice(["classic", "consumer"]) if cluster.kafka.release >= "4" else "classic"
    programs = {
        "writer-1": [*java, "writer"],
        "writer-2": [sys.executable, PROGRAMS / "transactor.py"],
        "mover-1": [*java, protocol],
        "mover-2": [*java, protocol],
        "reader": [*java, "reader"],
    }
    return [enter(Client(name, [*program, cluster.bootstrap], rng)) for name, program in programs.items()]


def assert_exactly_once(cluster, clients):
    """Ends the clients, and compares their journals with the topics."""
    cluster.wait_until_serving()
    cluster.wait_until_in_sync()
    for client in clients:
        client.kill_zombies()
    for client in clients:
        client.end("finish" if client.name in ("mover-2", "reader") else "leave")

    for broker in cluster.brokers:
        hanging = cluster.kafka_tool(f"transactions find-hanging --broker-id {broker.id} --max-transaction-timeout 0")
        assert len(hanging.splitlines()) == 1, hanging
    groups = rows(cluster.kafka_tool("consumer-groups --describe --all-groups"), "writer-")
    assert list(find_anomalies(read_history(cluster, clients), {row[0]: int(row[3]) for row in groups})) == []


def read_history(cluster, clients):
    history = History()
    for client in clients:
        for line in "".join(journal.read_text() for journal in client.journals).splitlines():
            history.add(line)
    for reader, isolation in ("committed", "read_committed"), ("any", "read_uncommitted"):
        for topic in TOPICS:
            for line in cluster.consume(topic, rf"-f '%t-%p\t%o\t%s\n' -X isolation.level={isolation}"):
                partition, offset, value = line.split("\t")
                history.reads[reader, partition].append((math.inf, int(offset), value))
    return history


class Client(Program):
    """The owner of a transactional id. Each of its processes has a journal."""

    def __init__(self, name, command, rng):
        super().__init__(name)
        self.command = command
        self.rng = rng
        self.journals = []
        self.zombies = []
        self.launch()

    def launch(self):
        """Starts a successor. If the previous process still runs, it is a zombie from now on."""
        if self.is_running():
            self.zombies.append(self.popen)
            self.popen = None
        journal = self.dir / f"{len(self.journals)}.journal"
        journal.touch()
        self.journals.append(journal)
        self.spawn(self.command, self.name, len(self.journals), self.rng.randrange(1 << 30), journal)

    def commits(self):
        return [journal.read_text().count("\ncommitted\t") for journal in self.journals]

    def is_working(self):
        return self.is_running() and self.commits()[-1] > 0

    def end(self, request):
        """Lets the client end cleanly. If it fails, its successor has to do that."""
        for _ in range(5):
            with contextlib.suppress(BrokenPipeError):
                self.send(request)
            _, result = self.read_until("^== (.*)", timeout=60)
            if result == "over":
                return
            assert self.popen.wait() != -SIGKILL, f"{self} hangs, although the cluster is healthy"
            self.launch()
        pytest.fail(f"{self} does not come to an end: {result}")

    def kill_zombies(self):
        for zombie in self.zombies:
            zombie.kill()
            zombie.wait()

    def close(self):
        self.kill_zombies()
        super().close()
