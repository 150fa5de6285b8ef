"""Workers of Kafka Connect copy a file through a topic into other files, while they and the broker are killed."""

import contextlib
import re

import pytest
import requests

from harness import KAFKA, Node, Process, free_address, wait_for_value, wait_until
from harness.settings import SHORT_GROUP_SESSIONS, write_properties
from support.groups import group_states
from support.handover import SETTINGS
from support.outputs import rows

STORAGE_PARTITIONS = {"config": 1, "offset": 3, "status": 2}
WORKER = {
    "group.id": "workers",
    **{f"{part}.converter": "org.apache.kafka.connect.storage.StringConverter" for part in ("key", "value")},
    **{f"{kind}.storage.topic": f"connect-{kind}" for kind in STORAGE_PARTITIONS},
    **{f"{kind}.storage.replication.factor": 1 for kind in STORAGE_PARTITIONS},
    **{f"{kind}.storage.partitions": count for kind, count in STORAGE_PARTITIONS.items()},
    "offset.flush.interval.ms": 300,
    "plugin.discovery": "service_load",
    "scheduled.rebalance.max.delay.ms": 500,
    "session.timeout.ms": 6000,
    "heartbeat.interval.ms": 500,
    "rest.advertised.host.name": "127.0.0.1",
    "exactly.once.source.support": "enabled",
    "consumer.isolation.level": "read_committed",
}
# There is a sink for each group protocol.
SINKS = ["classic", "consumer"]


@pytest.mark.slow
@pytest.mark.needs("kafka", "kcat")
def test_connect_copies_every_line_although_a_worker_and_the_broker_are_killed(enter, tmp_path):
    node = enter(Node(SETTINGS | SHORT_GROUP_SESSIONS))
    first, second = enter(Worker(node)), enter(Worker(node))
    first.start()
    for kind, partitions in STORAGE_PARTITIONS.items():
        topic = node.kafka_tool(f"topics --describe --topic connect-{kind}")
        assert f"PartitionCount: {partitions}\t" in topic and "cleanup.policy=compact" in topic
    files = Files(tmp_path, first)
    first.wait_for_tasks_on(first)
    files.append(500)
    assert files.wait_for_copies() == [files.lines] * 2

    second.start()
    second.wait_for_tasks_on(first, second)
    files.append(500)
    assert files.wait_for_copies() == [files.lines] * 2
    assert ["workers", "Classic", "connect"] in rows(node.kafka_tool("groups --list --protocol connect"))
    assert set(re.findall(r"Joined group at generation \d+ with protocol version (\d)", second.log())) == {"2"}

    victim, survivor = (first, second) if first.worker_of("source") == first.address else (second, first)
    victim.kill()
    files.append(500)
    survivor.wait_for_tasks_on(survivor)
    files.wait_for_copies()

    victim.start()
    files.append(300)  # The broker is killed while these lines are in flight and a worker joins.
    node.kill()
    files.append(300)
    node.start()
    files.wait_for_copies()
    victim.wait_for_tasks_on(first, second)
    files.append(300)
    files.wait_for_copies()
    # The source writes lines and its position in the same transactions.
    assert node.consume("lines") == files.lines

    for sink in SINKS:
        # The marker of the last transaction counts as lag, but cannot be committed.
        describe = f"consumer-groups --describe --group connect-{sink}"
        wait_until(lambda: any(row[5] in "01" for row in rows(node.kafka_tool(describe), "connect")), "there is no lag")
    first.stop()
    second.stop()
    assert [group_states(node)[f"connect-{sink}"] for sink in SINKS] == ["Empty", "Empty"]


class Worker(Process):
    def __init__(self, node):
        super().__init__("a worker", env={"LOG_LEVEL": "INFO"})
        self.address = free_address()
        self.url = f"http://{self.address}/connectors"
        self.settings = node.client_config(WORKER) | {"listeners": f"http://{self.address}"}

    def start(self):
        file = write_properties(self.dir / "worker.properties", self.settings)
        self.spawn(KAFKA.java("org.apache.kafka.connect.cli.ConnectDistributed", apps=True), file)
        wait_until(lambda: self.get(""), "the worker serves", 180)

    def get(self, path):
        """The response, which is false while the worker cannot answer, as during a rebalance."""
        self.assert_running()
        with contextlib.suppress(requests.RequestException):
            return requests.get(self.url + path, timeout=20)

    def worker_of(self, connector):
        status = self.get(f"/{connector}/status")
        tasks = status.json()["tasks"] if status else []
        return next((task["worker_id"] for task in tasks if task["state"] == "RUNNING"), None)

    def wait_for_tasks_on(self, *workers):
        wait_for_value(lambda: set(map(self.worker_of, ["source", *SINKS])), {worker.address for worker in workers})


class Files:
    """A source file and its copies, each with a connector."""

    def __init__(self, directory, worker):
        self.directory = directory
        self.lines = []
        creation = {"topic.creation.default.replication.factor": "1", "topic.creation.default.partitions": "1"}
        sink = {"connector.class": "FileStreamSink", "topics": "lines"}
        connectors = {"source": {"connector.class": "FileStreamSource", "topic": "lines"} | creation}
        connectors |= {protocol: sink | {"consumer.override.group.protocol": protocol} for protocol in SINKS}
        for name, config in connectors.items():
            (directory / name).touch()
            config["file"] = str(directory / name)
            requests.post(worker.url, json={"name": name, "config": config}).raise_for_status()

    def append(self, count):
        with open(self.directory / "source", "a") as file:
            for _ in range(count):
                self.lines.append(f"line {len(self.lines)}")
                print(self.lines[-1], file=file)

    def copies(self):
        return [(self.directory / sink).read_text().splitlines() for sink in SINKS]

    def wait_for_copies(self):
        """After a kill, they may have a line twice."""
        wait_for_value(lambda: [set(copy) ^ set(self.lines) for copy in self.copies()], [set(), set()])
        return self.copies()
