"""For how long everyday faults stop the writes to a cluster of each of --peers. Needs root and kcat.

Each situation gets three new combined nodes with default timeouts, and a topic with three replicas and
min.insync.replicas=2. librdkafka writes to each partition 20 times per second, with acks=all. An outage is the longest
time in which one partition acknowledges nothing. Each disk is an ext4 file system on a loop device.
"""

import contextlib
import fcntl
import functools
import itertools
import os
import re
import socket
import struct
import subprocess
import threading
import time
from time import monotonic as now

from confluent_kafka import KafkaException, Producer

from harness import load, run, wait_until
from harness.disks import LoopDisk, keep_mounts_private
from harness.load import coordinators

PARTITIONS = frozenset(range(24))
CLIENT = load.IMPATIENT | {"acks": "all"}
EXT4_IOC_SHUTDOWN = 0x8004587D
EXT4_GOING_FLAGS_NOLOGFLUSH = struct.pack("I", 2)


def situation(play):
    """Makes a workload of a function that harms a `Site`, and returns its outages by name."""

    @functools.wraps(play)
    def workload(bench):
        keep_mounts_private()
        for name in bench.peer_names:
            with Site(bench, name) as site:
                bench.record(name, play(site) | {"nodes down at the end": str(len(site.ended()))})
                if site.writers:
                    bench.record(name, {"acknowledged records lost": site.lost_records()})

    return workload


@situation
def bench_kill(site):
    """kill -9 of a node."""
    return outage_after_kill(site, site.start()[1])


@situation
def bench_kill_controller(site):
    """kill -9 of the active controller."""
    return outage_after_kill(site, site.start()[0])


@situation
def bench_freeze(site):
    """SIGSTOP of a node."""
    victim = site.start()[1]
    writer = Writer(site)
    with victim.paused():
        outage = writer.outage()
        victim.kill()
    return {"outage": outage}


@situation
def bench_connections(site):
    """Idle clients fill max.connections, and a topic is created."""
    return outage_by_idle_clients(site, *site.start(settings={"max.connections": 100}))


@situation
def bench_files(site):
    """Idle clients fill the limit of open files, and a topic is created."""
    return outage_by_idle_clients(site, *site.start(wrapper="prlimit --nofile=1024"))


@situation
def bench_stalled_disk(site):
    """One of two disks of the active controller stalls for 15 s."""
    victim = site.start(disks="ab")[0]
    led = {index for index, leader in enumerate(site.cluster.leaders("t")) if leader == victim.id}
    wait_until(lambda: len(list(victim.dir.glob("?/data/t-*"))) == len(PARTITIONS), "the logs exist")
    stalled = {index for index in led if (victim.dir / f"b/data/t-{index}").exists()}
    assert stalled and led - stalled, "all leaders are on one disk: run this again"
    clients = {
        "leaders on the other disk": Writer(site, led - stalled),
        "leaders on it": Writer(site, stalled),
        "leaders on other nodes": Writer(site, PARTITIONS - led),
        "Metadata": MetadataReader(site, victim),
    }
    since = now()
    # In a session of its own, this thaws the disk even if the benchmark is interrupted.
    script = 'fsfreeze -f "$0" && sleep 15 && fsfreeze -u "$0"'
    assert subprocess.Popen(["sh", "-c", script, disk(victim, "b")], start_new_session=True).wait() == 0
    return {name: client.outage(since, at_least=20, at_most=45) for name, client in clients.items()}


@situation
def bench_chown(site):
    """One node is away; two are killed and get chown -R."""
    *victims, away = site.start()
    writer = Writer(site)
    away.stop()
    writer.outage(at_least=2)
    kill_at_once(victims)
    for node in victims:
        run("chown -R 1000:1000", disk(node))
        node.launch()
    return {"outage from their start": writer.outage(at_most=60)}


@situation
def bench_power_loss(site):
    """All nodes lose power a second after a flush, and two return. That second is expected to be lost."""
    nodes = site.start()
    writer = Writer(site)
    run("sync --file-system", *map(disk, nodes))
    time.sleep(1)
    kill_at_once(nodes)
    for path in map(disk, nodes):
        descriptor = os.open(path, os.O_RDONLY)
        fcntl.ioctl(descriptor, EXT4_IOC_SHUTDOWN, EXT4_GOING_FLAGS_NOLOGFLUSH)
        os.close(descriptor)
        run("umount", path)
        run("mount -o loop", path.with_suffix(".img"), path)
    for node in nodes[:2]:
        node.launch()
    return {"outage from their start": writer.outage(at_most=60)}


@situation
def bench_unmounted(site):
    """A single node starts without its disk."""
    [node] = site.start(count=1)
    node.stop()
    run("umount", disk(node))
    node.launch()
    wait_until(lambda: site.ended() or node.metadata(), "the node ends or serves")
    return {"the node": "refuses" if site.ended() else "serves as a new cluster"}


@situation
def bench_full_disk(site):
    """Another program fills the disk of one node for 15 s."""
    return outage_by_full_disks(site, site.start()[-1:])


@situation
def bench_full_disks(site):
    """The same on all nodes."""
    return outage_by_full_disks(site, site.start())


def outage_after_kill(site, victim):
    writer = Writer(site)
    with site.coordinator_outages() as outages:
        victim.popen.kill()
        outages["outage"] = writer.outage()
    return outages


def outage_by_idle_clients(site, controller, victim, third):
    # The writer must keep its connection, because it would not get a new one.
    writer = Writer(site, reconnects=False)
    with contextlib.ExitStack() as idle:
        with contextlib.suppress(OSError):
            for _ in range(1200):
                idle.enter_context(socket.create_connection(("127.0.0.1", victim.port), 2))
                time.sleep(0.002)
        since = now()
        controller.tool(f"topics --create --topic new --partitions {len(PARTITIONS)} --replication-factor 3")
        outages = {"outage": writer.outage(since)}
        if writer.is_served() and not site.ended():
            for line in run("ss -Htnp dst", victim.address).stdout.splitlines():
                if any(f"pid={node.popen.pid}," in line for node in (controller, third)):
                    reset = run("ss -HtnK src", line.split()[3], "dst", victim.address).stdout
                    assert reset, "this kernel cannot reset connections"
            outages["then the connections of its followers are reset"] = writer.outage()
    return outages


def outage_by_full_disks(site, victims):
    writer = Writer(site)
    with site.coordinator_outages() as outages:
        since = now()
        for node in victims:
            run("fallocate --length 1G", disk(node) / "filler", check=False)
        time.sleep(15)
        for node in victims:
            (disk(node) / "filler").unlink()
        outages["outage"] = writer.outage(since, at_least=20)
    return outages


def kill_at_once(nodes):
    for node in nodes:
        node.popen.kill()
    for node in nodes:
        node.popen.wait()


def disk(node, name="a"):
    """The mount point of a disk. The check keeps faults away from the machine's own file system."""
    if not (node.dir / name).is_mount():
        raise RuntimeError(f"disk {name} of {node} is not mounted")
    return node.dir / name


class Site(contextlib.ExitStack):
    """Combined nodes with their disks and their clients."""

    def __init__(self, bench, peer_name):
        super().__init__()
        self.new_peer = functools.partial(bench.peer, peer_name, controllers=0)
        self.writers = []

    def start(self, count=3, disks="a", settings=None, wrapper=""):
        """Returns the nodes, with the active controller first."""
        log_dirs = ",".join(f"$dir/{name}/data" for name in disks)
        peer = self.new_peer(coordinators.SETTINGS | {"log.dirs": log_dirs} | (settings or {}), count)
        self.cluster = peer.cluster
        for node in peer.nodes:
            node.wrapper = wrapper
            for name in disks:
                self.enter_context(LoopDisk(node.dir / name, "512M"))
        self.callback(peer.close)
        peer.start()
        peer.request_topics({"t": len(PARTITIONS)})
        peer.wait_until_in_sync()
        leader = int(re.search(r"LeaderId:\s*(\d+)", peer.tool("metadata-quorum describe --status"))[1])
        return sorted(peer.nodes, key=lambda node: node.id != leader)

    @contextlib.contextmanager
    def coordinator_outages(self):
        """Yields a dictionary, which gets the outages of commits, transactions and share groups during the block."""
        with coordinators.CoordinatorLoad(self.cluster) as clients:
            clients.wait_for_successes(3)
            outages, since = {}, now()
            yield outages
            with contextlib.suppress(TimeoutError):
                clients.wait_for_successes(1)
            outages |= {kind: f"{seconds:.1f} s" for kind, seconds in clients.outages(since).items()}

    def ended(self):
        return [node for node in self.cluster.nodes if not node.is_running()]

    def lost_records(self):
        """Counts the acknowledged records that cannot be read. Nodes are started again if writes have not resumed."""
        if not all(writer.is_served() for writer in self.writers):
            for node in self.ended():
                node.launch()
            with contextlib.suppress(TimeoutError):
                wait_until(lambda: all(writer.is_served() for writer in self.writers), timeout=60)
        for writer in self.writers:
            writer.stop()
        acknowledged = set().union(*(writer.acknowledged for writer in self.writers))
        try:
            return f"{len(acknowledged - set(self.cluster.consume('t')))} of {len(acknowledged)}"
        except RuntimeError, subprocess.TimeoutExpired:
            return "cannot be read"


class Writer(threading.Thread):
    """A client that notes when each of its partitions acknowledges a record. It is warmed up once it is created."""

    numbers = itertools.count()

    def __init__(self, site, partitions=PARTITIONS, reconnects=True):
        super().__init__(daemon=True)
        self.producer = Producer(site.cluster.client_config(CLIENT | {"socket.max.fails": int(reconnects)}))
        self.times = {partition: [] for partition in partitions}
        self.acknowledged = set()
        self.is_stopped = False
        self.start()
        site.writers.append(self)
        site.callback(self.stop)
        wait_until(lambda: all(len(times) > 40 for times in self.times.values()), "the first writes are acknowledged")

    def run(self):
        while not self.is_stopped:
            next_send = now() + 0.05
            self.send()
            while now() < next_send:
                self.producer.poll(0.01)

    def send(self):
        for partition in self.times:
            with contextlib.suppress(BufferError, KafkaException):
                self.producer.produce("t", f"{next(self.numbers):0100}", partition=partition, callback=self.on_delivery)

    def on_delivery(self, error, record):
        if not error:
            self.times[record.partition()].append(now())
            self.acknowledged.add(record.value().decode())

    def stop(self):
        self.is_stopped = True
        self.join()
        self.producer = None

    def is_served(self):
        return all(now() - times[-1] < 0.5 for times in self.times.values())

    def outage(self, since=None, at_least=5, at_most=30):
        """Watches until all partitions acknowledge again, within these bounds in seconds."""
        since = since or now()
        while now() < since + at_most and (now() < since + at_least or not self.is_served()):
            time.sleep(0.05)
        longest = max(load.longest_gap(times, since) for times in self.times.values())
        return f"{longest:.1f} s" if now() < since + at_most or self.is_served() else f"> {longest:.0f} s"


class MetadataReader(Writer):
    """Asks one node for the metadata instead. librdkafka would turn to another node."""

    def __init__(self, site, node):
        self.node = node
        super().__init__(site, ["metadata"])

    def send(self):
        if self.node.metadata():
            self.times["metadata"].append(now())
