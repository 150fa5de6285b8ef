"""Real clients outlive clears, resets and restores, as those of a Spring context or a test module do."""

import os
from contextlib import closing
from pathlib import Path

import pytest
from confluent_kafka import Consumer, TopicPartition

from harness import COMPAT, Program, wait_until
from harness.batches import encode_batch
from harness.install import install
from harness.settings import QUICK_GROUPS
from support import slow
from support.drivers import Application, Driver, controlled_node

SETTINGS = QUICK_GROUPS | {
    "transaction.state.log.num.partitions": 3,
    "group.consumer.heartbeat.interval.ms": 300,
    "group.consumer.min.heartbeat.interval.ms": 300,
}
LIBRARIES = ["confluent-kafka-python", slow("java"), slow("kafkajs")]
PROTOCOLS = {"java": ["classic", "consumer"], "confluent-kafka-python": ["classic", "consumer"], "kafkajs": ["classic"]}
LEFTOVERS = ["nothing", "unread records", "transaction to commit", "held produce", "transaction to abort"]

pytestmark = pytest.mark.needs("kcat")


@pytest.fixture
def start(enter):
    """`start(library, flags)` returns a new node, and an application on it."""

    def start(library="confluent-kafka-python", flags=""):
        node = enter(controlled_node(flags, SETTINGS))
        app = enter(Application(node, enter(Driver(library))))
        wait_until(lambda: min(node.leaders(app.name), default=-1) >= 0, "the topic has leaders")
        return node, app

    return start


@pytest.mark.parametrize("flags", [pytest.param("", id="broker"), slow("cluster", id="cluster")])
@pytest.mark.parametrize("library", LIBRARIES)
def test_each_round_sees_exactly_its_own_records(start, scale, library, flags):
    node, app = start(library, flags)
    suite = Suite(node, app)
    members = suite.members()
    rounds = scale(10, 200)
    for number in range(rounds):
        if number == rounds // 2:
            node.tool("configs --alter --add-config cleanup.policy=compact --topic", app.name)
        leftover = LEFTOVERS[number % len(LEFTOVERS)]
        print(f"Round {number} follows a test that has left: {leftover}")
        if number % 2:
            # A Fetch that waits through one clear must still obey the next rule, and the next clear.
            app.clear()
        suite.leave_behind(leftover)
        app.clear()
        suite.run_test(number, leftover)
        assert app.requests("JoinGroup") == []
    assert suite.members() == members
    for consumer in suite.consumers.values():
        assert [consumer.events[kind] for kind in ("assigned", "lost", "error")] == [["2"], [], []]


class Suite:
    """The clients that all tests of a user's suite share."""

    def __init__(self, node, app):
        self.node = node
        self.app = app
        self.idempotent = app.producer("idempotent")
        self.transactional = app.producer("transactional")
        self.consumers = {protocol: self.subscribe(protocol) for protocol in PROTOCOLS[app.driver.name]}
        self.expected = []
        self.run_test("first", "nothing")

    def subscribe(self, protocol):
        """The group has the name of its protocol. It would skip records if it ever had to reset its position."""
        self.node.tool(
            f"consumer-groups --reset-offsets --to-offset 0 --execute --group {protocol} --topic", self.app.name
        )
        settings = {"auto.offset.reset": "latest"}
        if self.app.driver.name == "java":
            settings["fetch.max.wait.ms"] = "50"
        return self.app.client("consumer", protocol, protocol, self.app.name, "commit", settings=settings)

    def members(self):
        return [self.app.get(f"groups/{group}")["members"] for group in self.consumers]

    def send(self, producer, name):
        """Writes a record with a key of its own to each partition, and returns their values."""
        values = [f"{name}-{partition}" for partition in (0, 1)]
        producer.start("send", self.app.name, *(f"{index}:{value}:{value}" for index, value in enumerate(values)))
        offsets = producer.answer()
        assert offsets.replace(" ", "").isdigit(), offsets
        return values

    def leave_behind(self, leftover):
        if leftover == "unread records":
            for leader in set(self.node.leaders(self.app.name)):
                for consumer in self.consumers.values():
                    match = {"client_id": consumer.name, "node": leader}
                    self.app.hit(self.app.rule("Fetch", times="always", match=match, hold=True))
            self.send(self.idempotent, "unread")
        elif leftover == "held produce":
            rule = self.app.rule("Produce", hold=True)
            self.idempotent.start("send", self.app.name, "0:held:held")
            self.app.hit(rule)
        elif leftover.startswith("transaction"):
            self.transactional.do("begin")
            self.send(self.transactional, "uncommitted")

    def run_test(self, name, leftover):
        if leftover == "held produce":
            assert self.idempotent.answer().isdigit()
        # A transaction that is still open must not block these records.
        plain = self.send(self.idempotent, f"{name}-plain")
        self.all_read(plain)
        if leftover == "transaction to abort":
            self.transactional.do("abort")
        if leftover != "transaction to commit":
            self.transactional.do("begin")
        committed = self.send(self.transactional, f"{name}-committed")
        self.transactional.do("end")
        self.all_read(committed)
        stored = self.node.consume(self.app.name, "-X isolation.level=read_uncommitted")
        assert sorted(stored) == sorted(plain + committed)

    def all_read(self, values):
        self.expected += values
        for consumer in self.consumers.values():
            consumer.reads(*self.expected)


@pytest.mark.parametrize("flags", ["", "cluster"])
def test_clear_frees_the_memory_of_the_records(start, flags):
    node, app = start(flags=flags)
    files = Path(f"/proc/{node.popen.pid}/fd")

    def used():
        # Files that are deleted but still open count, too.
        logs = [file for file in files.iterdir() if app.name in os.path.realpath(file)]
        return sum(file.stat().st_size for file in logs if ".log" in os.path.realpath(file))

    for _ in range(3):
        node.produce(app.name, ["x" * 100_000] * 20)
        assert used() > 2_000_000
        app.clear()
        wait_until(lambda: used() < 100_000, "the files are gone", timeout=20)
    node.produce(app.name, ["new"])
    assert node.consume(app.name) == ["new"]


def test_consumer_that_was_behind_reaches_the_end_after_each_clear(start, enter):
    node, app = start()
    settings = {"group.id": "g", "enable.partition.eof": True, "fetch.wait.max.ms": 10}
    consumer = enter(closing(Consumer(node.client_config(settings))))
    # librdkafka doubles its fetch size after each response that seems cut, and reports an error after ten.
    for end in range(1, 14):
        node.write(app.name, encode_batch([(None, b"old")]))
        app.clear()
        consumer.assign([TopicPartition(app.name, 0, end - 1)])
        event = consumer.poll(60)
        assert (event.error().name(), event.offset()) == ("_PARTITION_EOF", end)
        consumer.unassign()


@pytest.mark.slow
@pytest.mark.parametrize("action", ["kill", "pause", "isolate"])
def test_clear_brings_back_a_leader(start, action):
    node, app = start(flags="cluster")
    producer, consumer = app.pair()
    healthy = app.get("cluster")["nodes"]
    app.act(action, node=node.leaders(app.name)[0])
    app.clear()
    assert app.get("cluster")["nodes"] == healthy
    producer.do("send", app.name, "0:c", gives="1")
    consumer.reads("a", "b", "c")
    assert node.consume(app.name) == ["c"]


@pytest.mark.parametrize("call", ["reset", "snapshots/empty/restore"])
@pytest.mark.parametrize("library", LIBRARIES)
def test_record_of_an_old_producer_is_not_taken_for_a_duplicate(start, library, call):
    node, app = start(library, "--topic=orders")
    app.call("PUT", "snapshots/empty")
    old = app.producer()
    old.do("send", "orders", "0:a", gives="0")
    app.call("POST", call, {})
    new = app.producer()
    new.do("send", "orders", "0:b", gives="0")
    new.do("send", "orders", "0:c", gives="1")
    # This has the same sequence number as c.
    old.do("send", "orders", "0:d", gives="2")
    assert node.consume("orders") == ["b", "c", "d"]


@pytest.mark.parametrize("call", ["reset", "snapshots/empty/restore"])
def test_record_of_an_old_serializer_is_not_read_with_another_schema(start, enter, call):
    node, app = start(flags="--schema-registry=127.0.0.1:0")
    registry = node.wait_for_log(r"The schema registry is at (\S+)")[1]
    home, _ = install(COMPAT / "clients/registry/python", "registry-python")
    serializers = enter(Program("serializers"))
    serializers.spawn(home / ".venv/bin/python", COMPAT / "clients/registry/serializers.py", registry)

    def round_trip(name, field):
        return serializers.ask("read", serializers.ask("write", name, field))

    app.call("PUT", "snapshots/empty")
    serializers.ask("write", "old", "qty")
    app.clear()
    assert round_trip("old", "qty") == '{"qty": 7}'
    app.call("POST", call, {})
    assert round_trip("new", "cents") == '{"cents": 7}'
    assert round_trip("old", "qty") == "404"
    # A schema that is registered again gets its former id.
    serializers.ask("write", "new", "qty")
    assert round_trip("old", "qty") == '{"qty": 7}'


@pytest.mark.parametrize("way", ["restore", "fixture"])
@pytest.mark.parametrize("settings", [{}, {"group.instance.id": "one"}], ids=["dynamic", "static"])
@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_snapshot_has_offsets_but_no_members(start, tmp_path, protocol, settings, way):
    node, app = start(flags=f"--topic=orders --fixtures-dir={tmp_path}")
    subscription = ["consumer", protocol, "billing", "orders", "read"]
    node.produce("orders", ["old"])
    member = app.client(*subscription, settings=settings)
    member.reads("old")
    member.do("commit")
    app.call("PUT", "snapshots/running")
    member.do("close")
    if way == "restore":
        app.call("POST", "snapshots/running/restore", {})
    else:
        app.call("POST", "snapshots/running/save", {"directory": str(tmp_path / "saved")})
        node, app = start(flags=f"--fixture={tmp_path}/saved")

    assert app.get("groups/billing", wait_ms=10_000)["members"] == []
    node.produce("orders", ["new"])
    app.client(*subscription).reads("new")
