"""What happens while a producer outruns the disks, on each of --peers. Needs root, and `blkio` of cgroup v1.

Three combined nodes have a loop device each, which is limited to a quarter of a small cloud volume. An idempotent
producer floods 100 partitions with three replicas. Beside it, other clients write to a quiet topic and commit offsets.
"""

import contextlib
import itertools
import json
import os
import threading
import time
from operator import itemgetter
from time import monotonic as now

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

from harness import Process, load, wait_until
from harness.disks import LoopDisk, keep_mounts_private
from harness.load import coordinators
from measurement import p99, progress
from peers import kbench_command

RATE = 30_000_000
OPERATIONS = 750
DIRTY_BYTES = 256 << 20
PARTITIONS = 100
RECORD_BYTES = 1000
PHASE = 40
# A replica that has not caught up after this many phases is given up.
MAX_PHASES = 8


def bench_disks(bench):
    """The rows `saturated-*`."""
    keep_mounts_private()
    for name in bench.peer_names:
        with Site(bench, name) as site:
            for step in site.burst, site.flood, site.move, site.kill, site.catch_up:
                progress(f"{name}: {step.__name__}")
                figures = {f"saturated-{key}": value for key, value in step().items()}
                bench.record({"kafka": "Kafka", "ottla": "Ottla"}.get(name, name), figures)


class Site(contextlib.ExitStack):
    """The nodes with their disks. Each step goes on from the one before, and returns its figures."""

    def __init__(self, bench, name):
        super().__init__()
        self.phase = PHASE * bench.options.seconds
        self.patience = max(MAX_PHASES * self.phase, 60)
        self.megabytes = bench.options.megabytes
        self.peer = bench.peer(name, coordinators.SETTINGS | {"log.dirs": "$dir/disk/data"}, brokers=3, controllers=0)
        self.cluster = self.peer.cluster

    def __enter__(self):
        with contextlib.ExitStack() as on_failure:
            on_failure.push(self)
            disks = [self.enter_context(LoopDisk(node.dir / "disk", "16G")) for node in self.peer.nodes]
            self.callback(self.peer.close)
            self.peer.start()
            self.peer.request_topics({"flood": PARTITIONS, "quiet": 3})
            self.peer.create_topic_on("moved", "1:2", partitions=10)
            self.produce("moved", 10, 0.4 * self.megabytes)
            self.produce("flood", PARTITIONS, 0.4 * self.megabytes)
            self.probes = self.enter_context(Probes(self.cluster))
            self.peer.wait_until_in_sync()
            os.sync()
            for disk in disks:
                disk.limit(RATE, OPERATIONS, DIRTY_BYTES)
            self.callback(self.peer.close)
            self.callback(self.probes.stop)
            # The burst finds brokers that have been idle.
            time.sleep(self.phase / 4)
            on_failure.pop_all()
        return self

    def burst(self):
        return {"burst": self.produce("flood", PARTITIONS, 0.1 * self.megabytes)["MB/s"]}

    def flood(self):
        command = kbench_command("produce", self.cluster.bootstrap, **self.load("flood", PARTITIONS), secs=3600)
        with self.watch() as figures:
            self.enter_context(Process("flood").spawn(command))
            # The page cache fills first.
            time.sleep(self.phase / 4)
            began, before = now(), self.flooded_bytes()
            time.sleep(self.phase * 3 / 4)
            figures["share"] = 100 * (self.flooded_bytes() - before) / (now() - began) / RATE
        return figures

    def move(self):
        with self.watch("move-") as figures:
            figures["move-time"] = self.until_in_sync(lambda: self.peer.reassign("moved", [1, 2, 3]))
        return figures

    def kill(self):
        self.victim = self.cluster.node(max(self.quorum()["leaderId"], 1))
        since = now()
        self.victim.kill()
        time.sleep(self.phase / 2)
        return {"kill": max(self.probes.latencies("write", since))}

    def catch_up(self):
        with self.watch("return-") as figures:
            figures["return-time"] = self.until_in_sync(self.victim.launch)
        return figures

    def load(self, topic, partitions):
        return dict(topic=topic, partitions=partitions, size=RECORD_BYTES, acks="all", idempotent="true")

    def produce(self, topic, partitions, megabytes):
        return self.peer.kbench("produce", **self.load(topic, partitions), bytes=megabytes * 1e6, secs=60)

    def flooded_bytes(self):
        """Those of the node that has least."""
        logs = ((node.dir / "disk/data").glob("flood-*/*.log") for node in self.peer.nodes)
        return min(sum(log.stat().st_size for log in of_node) for of_node in logs)

    def until_in_sync(self, begin):
        """The seconds from `begin` until every partition has three replicas in sync, or a text."""
        began = now()
        try:
            begin()
            wait_until(lambda: self.probes.is_in_sync, timeout=self.patience)
        except TimeoutError, AssertionError, ValueError:
            return f"not done after {now() - began:.0f}"
        return now() - began

    def quorum(self):
        """The latest state of the quorum. It is read from the files, because there may be no leader to ask."""
        files = (node.dir / "disk/data/__cluster_metadata-0/quorum-state" for node in self.peer.nodes)
        return max((json.loads(file.read_text()) for file in files), key=itemgetter("leaderEpoch", "leaderId"))

    @contextlib.contextmanager
    def watch(self, prefix=""):
        """Yields a dictionary, which gets what the probes and the cluster have suffered during the block."""
        figures, epoch, since = {}, self.quorum()["leaderEpoch"], now()
        yield figures
        figures[prefix + "write"] = 1000 * p99(self.probes.latencies("write", since))
        figures[prefix + "commit"] = 1000 * p99(self.probes.latencies("commit", since))
        figures[prefix + "shrinks"] = sum(at > since for at in self.probes.shrinks)
        figures[prefix + "epochs"] = self.quorum()["leaderEpoch"] - epoch


class Probes(contextlib.ExitStack):
    """Writes 50 records a second, commits one offset after the other, and watches the ISRs."""

    def __init__(self, cluster):
        super().__init__()
        self.cluster = cluster
        self.config = cluster.client_config(load.IMPATIENT | {"socket.timeout.ms": 60_000})
        # When each began and ended. The end is None until then.
        self.calls = {"write": [], "commit": []}
        self.shrinks = []
        self.is_in_sync = self.is_stopped = False
        self.threads = [threading.Thread(target=work, daemon=True) for work in (self.write, self.commit, self.watch)]
        for thread in self.threads:
            thread.start()
        self.callback(self.stop)
        wait_until(lambda: all(calls and calls[0][1] for calls in self.calls.values()), "the probes succeed")

    def stop(self):
        self.is_stopped = True
        for thread in self.threads:
            # A commit never returns if the cluster has failed.
            thread.join(timeout=10)

    def latencies(self, kind, since):
        ends = ((began, ended or now()) for began, ended in list(self.calls[kind]))
        return [ended - began for began, ended in ends if ended > since]

    def begin(self, kind):
        """Returns a function that notes the end of this call."""
        call = [now(), None]
        self.calls[kind].append(call)
        return lambda error=None, _=None: error or call.__setitem__(1, now())

    def write(self):
        producer = Producer(self.config | {"acks": "all", "linger.ms": 0})
        for partition in itertools.cycle(range(3)):
            next_send = now() + 0.02
            producer.produce("quiet", bytes(100), partition=partition, callback=self.begin("write"))
            while (left := next_send - now()) > 0:
                producer.poll(left)
            if self.is_stopped:
                return producer.purge()

    def commit(self):
        consumer = Consumer(self.config | {"group.id": "probe", "enable.auto.commit": False})
        while not self.is_stopped:
            end = self.begin("commit")
            while not self.is_stopped:
                with contextlib.suppress(KafkaException):
                    if not consumer.commit(offsets=[TopicPartition("quiet", 0, 1)], asynchronous=False)[0].error:
                        break
            end()
            time.sleep(0.02)

    def watch(self):
        """A fenced broker shows as shrinks, too."""
        sizes = {}
        while not self.is_stopped:
            answers = (node.metadata() for node in self.cluster.running_brokers())
            topics = next((answer.topics for answer in answers if answer), [])
            new = {(topic.name, p.partition_index): len(p.isr_nodes) for topic in topics for p in topic.partitions}
            self.shrinks += [now() for key, size in new.items() if size < sizes.get(key, 0)]
            self.is_in_sync = set(new.values()) == {3}
            sizes |= new
            time.sleep(0.5)
