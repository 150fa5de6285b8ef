"""Consumers in Java and Python accept, reject and release records, while they and the brokers are killed and paused."""

import collections
import sys
import time
from signal import SIGCONT, SIGKILL, SIGSTOP, SIGTERM

import pytest

from harness import KAFKA, PROGRAMS, Cluster, Process, ottla, wait_for_value, wait_until
from harness.settings import QUICK_GROUPS, REPLICATED, broker_sessions, with_minimum
from support import slow
from support.outputs import rows
from support.replication import MIXES

DELIVERY_LIMIT = 10
# The consumers always release the records whose offset is a multiple of this.
POISON = 97
SETTINGS = {
    "replica.lag.time.max.ms": 4000,
    "leader.imbalance.check.interval.seconds": 3,
    "share.coordinator.state.topic.num.partitions": 6,
    "share.coordinator.state.topic.prune.interval.ms": 3000,
    "share.coordinator.snapshot.update.records.per.snapshot": 50,
    "group.share.delivery.count.limit": DELIVERY_LIMIT,
    **with_minimum("group.share", {"record.lock.duration.ms": 3000}),
    **with_minimum("group.share", {"heartbeat.interval.ms": 500, "session.timeout.ms": 6000}),
}


class Worker(Process):
    """A consumer. Each line of its journal has an event, a partition, an offset, a delivery count and an outcome."""

    def __init__(self, name, program, bootstrap):
        super().__init__(name)
        self.journal = self.dir / "journal"
        self.journal.touch()
        self.command = [*program, bootstrap, POISON, self.journal]
        self.launch()

    def launch(self):
        self.spawn(self.command)

    def events(self, kind):
        return rows(self.journal.read_text(), kind)


@pytest.mark.needs("kafka", "kcat")
@pytest.mark.parametrize("mix", ["ottla", slow("under_kafka"), slow("under_ottla"), slow("reference")])
def test_faults_neither_lose_records_nor_bring_finished_ones_back(mix, enter, rng, scale):
    cluster = enter(Cluster(*MIXES[mix], QUICK_GROUPS | REPLICATED | broker_sessions(3000) | SETTINGS))
    cluster.create_topic("jobs", "--partitions 6")
    cluster.tool("configs --alter --group workers --add-config share.auto.offset.reset=earliest")
    produce = cluster.with_bootstrap("verifiable-producer --topic jobs --throughput 100 --repeating-keys 100")
    producer = enter(Process("producer").spawn(ottla(), produce))
    workers = [
        enter(Worker("Java's consumer", KAFKA.java(PROGRAMS / "QueueWorker.java"), cluster.bootstrap)),
        enter(Worker("Python's consumer", [sys.executable, PROGRAMS / "queue_worker.py"], cluster.bootstrap)),
    ]
    wait_for_progress(workers)

    for _ in range(scale(3, 20)):
        disturb(rng.choice(cluster.brokers * 2 + workers), rng)
        cluster.wait_until_serving()
        cluster.wait_until_in_sync()
        wait_for_progress(workers)
    producer.stop()
    describe = "share-groups --describe --group workers"
    wait_for_value(lambda: [lag for *_, lag in rows(cluster.tool(describe), "workers")], ["0"] * 6, timeout=180)

    all_confirmed = deliveries(workers, "confirmed")
    all_sent = deliveries(workers, "sent")
    for partition, offset in map(str.split, cluster.consume("jobs", r"-f '%p %o\n'")):
        sent, confirmed = all_sent[partition, offset], all_confirmed[partition, offset]
        record = f"{partition}@{offset} with {sent=} and {confirmed=}"
        if int(offset) % POISON == 0:
            assert len(sent) > 1, f"not delivered again: {record}"
        else:
            assert any(outcome != "release" for _, outcome in sent), f"forgotten: {record}"
        assert all(count <= DELIVERY_LIMIT for count, _ in sent), f"delivered too often: {record}"
        assert len(dict(confirmed)) == len(confirmed), f"a delivery was not counted: {record}"
        assert all(outcome == "release" for _, outcome in sorted(confirmed)[:-1]), f"came back: {record}"


def disturb(victim, rng):
    sig = rng.choice([SIGKILL, SIGKILL, SIGTERM, SIGSTOP])
    print(sig.name, "for", victim)
    victim.popen.send_signal(sig)
    time.sleep(rng.uniform(0, 6))
    if sig == SIGSTOP:
        victim.popen.send_signal(SIGCONT)
    else:
        victim.popen.wait(120)
        victim.launch()


def wait_for_progress(workers):
    for worker in workers:
        before = len(worker.events("confirmed"))
        wait_until(lambda: len(worker.events("confirmed")) > before, f"{worker} confirms more records", 120)


def deliveries(workers, event):
    """The delivery counts and outcomes of each record."""
    result = collections.defaultdict(list)
    for worker in workers:
        for _, partition, offset, count, outcome in worker.events(event):
            result[partition, offset].append((int(count), outcome))
    return result
