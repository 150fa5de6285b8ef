"""Transactions of unmodified clients, while brokers, the controller and the clients are killed and paused."""

import time
from signal import SIGCONT, SIGSTOP

import pytest

from harness import Cluster, wait_until
from support import slow
from support.replication import MIXES, QUICK_FAILOVER, SETTINGS, assert_identical_replicas
from support.transactions import TOPICS, TRANSACTIONS, assert_exactly_once, start_clients


@pytest.mark.needs("kafka", "kcat")
@pytest.mark.parametrize(
    ("mix", "transaction_version"),
    [("ottla", 2), slow("ottla", 1), slow("under_kafka", 2), slow("under_ottla", 2), slow("reference", 2)],
)
def test_faults_cause_no_anomaly_in_transactions(mix, transaction_version, enter, rng, scale):
    cluster = Cluster(*MIXES[mix], SETTINGS | QUICK_FAILOVER | TRANSACTIONS)
    cluster.controller.format_options += f" --feature transaction.version={transaction_version}"
    enter(cluster)
    clients = start_clients(cluster, enter, rng)
    Faults(cluster, clients[:-1], rng).run(seconds=scale(20, 60))
    assert_exactly_once(cluster, clients)
    cluster.stop()
    assert_identical_replicas(cluster, *TOPICS, "__transaction_state", "__consumer_offsets")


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
