"""The brokers under measurement: their CPU time and memory, their topics, and the load generator."""

import contextlib
import functools
import json
import os
import re
import shutil
import time
import uuid
from pathlib import Path

from harness import CACHE, KAFKA, ROOT, Cluster, Node, ottla, run, wait_until
from harness.client import Client
from harness.node import fetch_kafka
from harness.paths import cached
from harness.wire import Connection

TIMEOUT = 900
# Well below Kafka's limit of 10,000 metadata records for one request.
PARTITIONS_PER_REQUEST = 1000


class Peer(Client):
    """A single node or a cluster. `name` is ottla, kafka, kfake, or the path of another build of Ottla."""

    env = None

    def __init__(self, name, directory, settings, brokers, controllers):
        self.name = name
        self.replicas = brokers
        kind = "kafka" if name == "kafka" else "ottla"
        settings = {"log.segment.delete.delay.ms": 1000} | settings
        if name == "kfake":
            self.nodes = [Node(flags="$port", dir=directory)]
        elif brokers > 1 or not controllers:
            settings = {"min.insync.replicas": 2} | settings
            self.cluster = Cluster(
                [kind] * brokers, [kind] * controllers, settings, static_quorum=not controllers, dir=directory
            )
            self.nodes = self.cluster.nodes
        elif name == "kafka":
            self.nodes = [Node(settings, kind, dir=directory)]
        else:
            defaults = {"listeners": "PLAINTEXT://127.0.0.1:$port", "log.dirs": "$dir/data"}
            self.nodes = [Node(defaults | settings, flags="", dir=directory)]
        self.brokers = self.nodes[-brokers:]
        self.address = self.brokers[0].address
        self.bootstrap = ",".join(broker.address for broker in self.brokers)
        self.version, self.files = installation(name)
        for node in self.nodes:
            node.binary = None if name == "kafka" else self.files[0]

    def start(self):
        for node in self.nodes:
            node.launch()
        for broker in self.brokers:
            wait_for_brokers(broker, len(self.brokers))

    def stop(self):
        for node in reversed(self.nodes):
            node.stop(timeout=TIMEOUT)

    def close(self):
        for node in self.nodes:
            if node.is_running():
                node.kill()

    def pids(self):
        return [node.popen.pid for node in self.nodes if node.is_running()]

    def cpu(self, nodes=()):
        """CPU seconds with nanosecond resolution, from the clocks that clock_getcpuclockid(3) would return."""
        return sum(time.clock_gettime(~pid << 3 | 2) for pid in [node.popen.pid for node in nodes] or self.pids())

    def cpu_during(self, work, *args):
        before = self.cpu()
        work(*args)
        return self.cpu() - before

    def memory(self, field="Pss", file="smaps_rollup"):
        """Memory in MB. With "Pss", shared pages count once. "Anonymous" is the heap and the stacks."""
        texts = (Path(f"/proc/{pid}/{file}").read_text() for pid in self.pids())
        return sum(int(re.search(rf"\n{field}:\s*(\d+)", text)[1]) for text in texts) * 1024 / 1e6

    def kbench(self, command, **options):
        """Runs the load generator. Returns its figures, the broker's CPU time, and figures derived from both."""
        line = kbench_command(command, self.address, pids=",".join(map(str, self.pids())), **options)
        before = self.cpu()
        result = json.loads(run(line, timeout=300).stdout.splitlines()[-1]) | {"cpu": self.cpu() - before}
        if result.get("lost") or result.get("msgs") == 0:
            raise RuntimeError(f"kbench {command}: records did not arrive: {result}")
        if "bytes" in result:
            result["MB/s"] = result["bytes"] / 1e6 / result["secs"]
            result["cpu/GB"] = result["cpu"] / result["bytes"] * 1e9
        return result

    def latency(self, seconds, rate=100):
        """Sends single records with acks=all through the topic `busy`. They begin to count after about a second."""
        return self.kbench("latency", topic="busy", rate=rate, secs=seconds, warm=0.5)

    def request_topics(self, topics, configs=None):
        """Creates topics with a replica on each broker, and does not wait. `topics` maps names to partition counts."""
        configs = [dict(name=name, value=str(value)) for name, value in (configs or {}).items()]
        with Connection(self.address, timeout=TIMEOUT) as connection:
            call = functools.partial(connection.call, timeout_ms=TIMEOUT * 1000)
            for name, partitions in topics.items():
                first, *later = *range(PARTITIONS_PER_REQUEST, partitions, PARTITIONS_PER_REQUEST), partitions
                topic = dict(name=name, num_partitions=first, replication_factor=self.replicas, configs=configs)
                results = call("CreateTopics", 4, topics=[topic]).topics
                for count in later:
                    results += call(
                        "CreatePartitions", 1, topics=[dict(name=name, count=count, assignments=None)]
                    ).results
                assert not any(result.error_code for result in results), results

    def with_topics(self, configs=None, **topics):
        """Creates topics, waits until the work that follows is done, and returns the peer."""
        self.request_topics(topics, configs)
        self.wait_for_replicas(topics)
        return self

    @contextlib.contextmanager
    def temporary_topic(self):
        topic = uuid.uuid4().hex
        self.with_topics(**{topic: 6})
        yield topic
        self.kbench("delete", topic=topic)
        time.sleep(1.5)  # Deleting the files must not count for the next round.

    def wait_for_replicas(self, topics):
        """Waits until every broker has a directory for every partition, and reports a leader and a full ISR for it."""
        total = sum(topics.values())

        def is_ready(broker):
            broker.assert_running()
            if (
                self.name != "kfake"
                and sum(log.rpartition("-")[0] in topics for log in os.listdir(broker.data)) < total
            ):
                return False
            result = run(kbench_command("insync", broker.address, topics=topics), check=False)
            return result.returncode == 0 and json.loads(result.stdout)["partitions"] == total

        for broker in self.brokers:
            wait_until(lambda: is_ready(broker), f"{broker} has all replicas", TIMEOUT, interval=0.05 + total / 30_000)

    def wait_until_calm(self):
        """Waits for two seconds in a row below 5 % of a core. If they do not come, that is the cost at rest."""
        os.sync()
        with contextlib.suppress(TimeoutError):
            wait_until(lambda: all(self.cpu_during(time.sleep, 1) < 0.05 for _ in range(2)), timeout=30)


class RunningBroker(Peer):
    """A broker at HOST:PORT[:PID] that was started elsewhere. The pid is for its CPU time and memory."""

    nodes = brokers = ()

    def __init__(self, name, replicas):
        host, port, *self._pids = name.split(":")
        self.name = self.version = name
        self.address = self.bootstrap = f"{host}:{port}"
        self.replicas = replicas

    def pids(self):
        return [int(pid) for pid in self._pids]

    def wait_for_replicas(self, topics):
        wait_until(lambda: self.kbench("insync", topics=topics)["partitions"] == sum(topics.values()))


@functools.cache
def installation(name):
    """Installs a peer, so that this is no part of its first start. Returns its version and its files."""
    if name == "kafka":
        files = [Path(fetch_kafka().jars()).parent, Path(shutil.which("java")).resolve().parents[1]]
        return f"Apache Kafka {KAFKA.version}, 1 GiB heap", files
    if name == "kfake":
        version = re.search(r"kfake (\S+)", (ROOT / "bench/kfake/go.mod").read_text())[1]
        home = cached(CACHE / f"kfake-{version}", lambda directory: run(ROOT / "bench/kfake/install", directory))
        return f"kfake {version}, in memory", [home / "kfakebroker"]
    program = ottla() if name == "ottla" else Path(name).resolve(strict=True)
    return run(program, "--version").stdout.strip(), [program]


def wait_for_brokers(node, count):
    """Waits until the node's metadata lists this number of brokers. It asks often, because starts are timed."""

    def lists_them():
        node.assert_running()
        with contextlib.suppress(OSError):
            return len(node.call("Metadata", 1, topics=[]).brokers) == count

    wait_until(lists_them, f"{node} lists {count} brokers", TIMEOUT, interval=0.001)


def many_topics(partitions):
    """Names and sizes of topics that have this number of partitions together."""
    remaining = range(partitions, 0, -PARTITIONS_PER_REQUEST)
    return {f"many{number}": min(count, PARTITIONS_PER_REQUEST) for number, count in enumerate(remaining)}


@functools.cache
def build_kbench():
    """Returns the directory with its programs."""
    profile = os.environ["KBENCH_PROFILE"]
    run("cargo build --locked --profile", profile, "--target-dir", CACHE / "kbench", cwd=ROOT / "bench/kbench")
    return CACHE / "kbench" / ("debug" if profile == "dev" else profile)


def kbench_command(command, address, topics=None, **options):
    if topics:
        options["topics"] = ",".join(f"{name}:{partitions}" for name, partitions in topics.items())
    return [build_kbench() / "kbench", command, address, *(f"{key}={value}" for key, value in options.items())]
