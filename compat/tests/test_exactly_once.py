"""Transactions of unmodified clients, while brokers, the controller and the clients are killed and paused.

Two writers commit and abort transactions. Two copiers copy those records, and commit their offsets in the same
transactions. A reader reads all committed records. All keep journals, which support/anomalies.py checks in the end.
"""

import contextlib
import math
import sys
import time
from signal import SIGCONT, SIGKILL, SIGSTOP

import pytest

from harness import KAFKA, PROGRAMS, Cluster, Program, wait_until
from support import slow
from support.anomalies import History, find_anomalies
from support.outputs import rows
from support.replication import MIXES, QUICK_FAILOVER, SETTINGS, assert_identical_replicas

TOPICS = {"in": 3, "side": 2, "out": 3}
TRANSACTIONS = {
    "transaction.state.log.num.partitions": 3,
    "transaction.abort.timed.out.transaction.cleanup.interval.ms": 500,
}


@pytest.mark.needs("kafka", "kcat")
@pytest.mark.parametrize(
    ("mix", "transaction_version"),
    [("ottla", 2), slow("ottla", 1), slow("under_kafka", 2), slow("under_ottla", 2), slow("reference", 2)],
)
def test_faults_cause_no_anomaly_in_transactions(mix, transaction_version, enter, rng, scale):
    cluster = Cluster(*MIXES[mix], SETTINGS | QUICK_FAILOVER | TRANSACTIONS)
    cluster.controller.format_options += f" --feature transaction.version={transaction_version}"
    enter(cluster)
    for topic, partitions in TOPICS.items():
        cluster.create_topic(topic, f"--partitions {partitions}")
    java = KAFKA.java(PROGRAMS / "Transactor.java")
    protocol = rng.choice(["classic", "consumer"])
    programs = {
        "writer-1": [*java, "writer"],
        "writer-2": [sys.executable, PROGRAMS / "transactor.py"],
        "mover-1": [*java, protocol],
        "mover-2": [*java, protocol],
        "reader": [*java, "reader"],
    }
    clients = [enter(Client(name, [*program, cluster.bootstrap], rng)) for name, program in programs.items()]

    Faults(cluster, clients[:-1], rng).run(seconds=scale(20, 60))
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
    cluster.stop()
    assert_identical_replicas(cluster, *TOPICS, "__transaction_state", "__consumer_offsets")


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


class Faults:
    """Causes a fault every second or two, as long as transactions get committed. Each lasts up to six seconds."""

    def __init__(self, cluster, clients, rng):
        self.clients = clients
        self.rng = rng
        self.repairs = {}  # For each victim, when and how its fault ends.
        self.choices = [
            *((fault, cluster.brokers) for fault in [kill, kill, kill, stop, pause, pause]),
            *((fault, cluster.controllers) for fault in [kill, pause]),
            *((fault, clients) for fault in [kill, kill, pause, pause, make_zombie, make_zombie, make_zombie]),
        ]

    def run(self, seconds):
        wait_until(lambda: all(client.is_working() for client in self.clients), "all clients work", 180)
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            fault, victims = self.rng.choice(self.choices)
            victim = self.rng.choice(victims)
            # Clients that are still starting are spared, or a slow machine would never get any further.
            if victim not in self.repairs and (victim not in self.clients or victim.is_working()):
                print(fault.__name__, victim)
                self.repairs[victim] = time.monotonic() + self.rng.uniform(0, 6), fault(victim)
            before = self.commits()
            earliest = time.monotonic() + self.rng.uniform(0, 2)
            self.repair_until(lambda: time.monotonic() > earliest and self.commits() > before)
        self.repair_until(lambda: not self.repairs)

    def commits(self):
        return sum(sum(client.commits()) for client in self.clients)

    def repair_until(self, condition):
        def repair_and_check():
            for victim, (due, repair) in list(self.repairs.items()):
                if due <= time.monotonic():
                    repair()
                    del self.repairs[victim]
            for client in self.clients:
                if client not in self.repairs and not client.is_running():
                    client.launch()
            return condition()

        wait_until(repair_and_check, "transactions go on", 120)


# Each fault returns the function that ends it.


def kill(victim):
    victim.popen.kill()
    victim.popen.wait()
    return victim.launch


def stop(victim):
    """A broker that has not ended when it should start again is killed."""
    victim.popen.terminate()
    return lambda: kill(victim)()


def pause(victim):
    process = victim.popen
    process.send_signal(SIGSTOP)
    return lambda: process.send_signal(SIGCONT)


def make_zombie(client):
    """The paused process continues after its successor has taken over the transactional id."""
    resume = pause(client)
    client.launch()
    return resume
