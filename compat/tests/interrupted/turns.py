"""A broker that is killed between two changes of its files, and is then started as the next program."""

import collections
import contextlib
import itertools
import os
import re
import socket
import threading
import time
from pathlib import Path

from harness import Cluster, run
from harness.settings import TWO_DISKS, broker_sessions, internal_topics
from harness.wire import Connection

SETTINGS = {
    "offsets.topic.num.partitions": 1,
    "transaction.state.log.num.partitions": 1,
    "auto.create.topics.enable": "false",
    "log.cleaner.backoff.ms": 50,
    "log.cleaner.dedupe.buffer.size": 8000000,
    "log.initial.task.delay.ms": 100,
    "log.retention.check.interval.ms": 300,
    "log.segment.delete.delay.ms": 200,
    "log.flush.offset.checkpoint.interval.ms": 1500,
    "log.flush.start.offset.checkpoint.interval.ms": 1500,
    "replica.high.watermark.checkpoint.interval.ms": 1500,
    "replica.fetch.backoff.ms": 50,
    "replica.fetch.wait.max.ms": 50,
    "metadata.log.max.record.bytes.between.snapshots": 3000,
    "metadata.log.segment.ms": 3000,
    "metadata.max.retention.bytes": 1,
    **broker_sessions(3000),
    **TWO_DISKS,
}
# A client retries after these errors. Kafka can also answer INVALID_TXN_STATE (48) at the end of a move.
RETRIABLE = {3, 5, 6, 7, 9, 13, 14, 15, 16, 19, 20, 38, 41, 48, 51, 56, 78, 100}
# Log lines that fail the test. With the last one, Kafka gives up compacting a partition.
ALARMS = "ERROR ottla|panicked|uncleanable"
PROMOTED_COPY = r"abandoned future log .*?/([^/]+-future),.*?logEndOffset=(\d+)\) and removing .*logEndOffset=(\d+)"
VARIABLE_PARTS = r"[0-9a-f]{27,32}|\d+|plain|brief|table|both|__consumer_offsets|__transaction_state"


class KafkaBug(Exception):
    """Kafka has damaged the data by itself."""


def attempts(describe, seconds=90):
    """Yields until the time is over. Then fails with what `describe` says about the last attempt."""
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        yield
        time.sleep(0.02)
    raise TimeoutError(describe())


class Killer:
    """Gets the reports of file-changes.c. Holds the threads that make a chosen kind of change, and kills their process.

    A kind is a call with its path, without offsets and ids. The kinds that were chosen least often come first, so rare
    steps are interrupted too. The variable COMPAT_CHANGES may limit them to a pattern, such as `rename.*swap`.
    """

    def __init__(self, directory, rng):
        self.env = {"LD_PRELOAD": directory / "file-changes.so", "CHANGES_SOCKET": str(directory / "socket")}
        run("cc -shared -fPIC -o", self.env["LD_PRELOAD"], Path(__file__).with_name("file-changes.c"), "-ldl")
        self.listener = socket.create_server(self.env["CHANGES_SOCKET"], family=socket.AF_UNIX)
        self.rng = rng
        self.lock = threading.Lock()
        self.times_chosen = collections.defaultdict(dict)  # By program and phase, and then by kind.
        self.phase = None
        self.chosen = []
        self.held = {}
        self.process = None
        threading.Thread(target=self.listen, daemon=True).start()

    def release(self):
        """Returns the changes at which the process was killed."""
        with self.lock:
            held, self.held = self.held, {}
        for connection in held:
            connection.close()
        return list(held.values())

    def enter(self, node, phase, count):
        """Begins a phase of the node's process, and chooses this many of the kinds that were seen in it before."""
        with self.lock:
            self.process = node.popen
            self.phase = node.kind, phase
            times = self.times_chosen[self.phase]
            kinds = [kind for kind in times if re.search(os.environ.get("COMPAT_CHANGES", ""), kind)]
            self.chosen = sorted(kinds, key=lambda kind: (times[kind], self.rng.random()))[:count]
            for kind in self.chosen:
                times[kind] += 1

    def listen(self):
        while True:
            connection, _ = self.listener.accept()
            change = ""
            with contextlib.suppress(OSError), connection.makefile() as lines:
                change = lines.readline().strip()
            kind = re.sub(VARIABLE_PARTS, "", change)
            with self.lock:
                self.times_chosen[self.phase].setdefault(kind, 0)
                if kind not in self.chosen or self.rng.random() < 0.5:
                    connection.close()
                    continue
                self.held[connection] = change
                self.times_chosen[self.phase][kind] += 1
                # The other threads go on for a moment, as they do beside a slow disk access.
                threading.Timer(self.rng.choice([0, 0.3]), self.process.kill).start()


class TurnTakingCluster(Cluster):
    """Sends requests until they succeed. Whenever the victim has ended meanwhile, it is started as the next program.

    Node 1 has the controller. The victim is node 2 if there are two replicas, and otherwise node 1.
    """

    def __init__(self, replicas, programs, killer):
        super().__init__(1, controllers=0, settings=SETTINGS | internal_topics(replicas))
        self.victim = self.add_broker() if replicas == 2 else self.node(1)
        self.programs = itertools.cycle(programs)
        self.killer = killer
        self.connections = {}
        self.turn = 0
        self.may_end = False
        self.is_victim_away = False
        self.kafkas_copies = set()

    def start(self):
        self.victim.format()
        self.victim.env |= self.killer.env | {"CHANGES_FOLDER": self.victim.dir}
        if self.victim is not self.controller:
            self.controller.start()
        self.next_turn()
        self.wait_until_serving()

    def next_turn(self):
        changes = self.killer.release()
        if self.turn:
            print(f"turn {self.turn} has ended in {self.killer.phase}, at {changes[:4]}")
            self.check_log()
            assert changes or self.may_end, f"{self.victim} has ended by itself"
            copies = {copy.name for copy in self.victim.dir.glob("data*/*-future")}
            if self.victim.kind == "kafka":
                self.kafkas_copies = copies
            # Ottla may have been killed at its start, before it got to the copies that Kafka had left.
            remaining = self.kafkas_copies if self.killer.phase[1] == "starting" else set()
            assert self.victim.kind == "kafka" or copies <= remaining, f"Ottla has left {copies}"
        self.victim.kind = next(self.programs)
        self.killer.enter(self.victim, "starting", 0)
        self.victim.launch()
        self.killer.enter(self.victim, "starting", self.killer.rng.choice([0, 0, 3]) if self.turn else 0)
        self.turn += 1
        self.may_end = False

    def check_log(self):
        log = self.victim.current_log()
        # Kafka takes a partition without a leader for a deleted one, and its transaction there never ends.
        if "Couldn't find leader endpoint for partitions" in log:
            raise KafkaBug
        # At its start, Kafka completes a move that the controller has on record, even if the copy lacks records.
        for copy, end, log_end in re.findall(PROMOTED_COPY, log):
            assert copy in self.kafkas_copies, f"Kafka has replaced a log by {copy}, which Ottla has left"
            if end != log_end:
                raise KafkaBug
        # Kafka does not start if a log is in both log dirs, whichever program was killed at the end of the move.
        self.may_end |= "Duplicate log directories for" in log
        alarm = re.search(f"({ALARMS}).*", log)
        assert not alarm, f"{self.victim} has logged: {alarm[0]}"

    def stop_victim(self):
        self.killer.enter(self.victim, "stopping", self.killer.rng.choice([0, 3]))
        self.may_end = True
        self.victim.popen.terminate()
        self.victim.popen.wait(90)

    def send(self, id, api, version, **fields):
        """Returns the response, or None if that broker is not there."""
        if not self.victim.is_running() and not self.is_victim_away:
            self.next_turn()
        try:
            if id not in self.connections:
                self.connections[id] = Connection(self.node(id).address)
            return self.connections[id].call(api, version, **fields)
        except OSError:
            self.connections.pop(id, None)
            return None

    def describe(self, topic):
        """The only partition of this topic, or None."""
        response = self.send(1, "Metadata", 12, topics=[{"name": topic}], allow_auto_topic_creation=False)
        return response and next(iter(response.topics[0].partitions), None)

    def ask(self, topic, api, version, path="", accepted=None, **fields):
        """Sends a request to the leader of a topic, or to node 1. Returns the part of the response with the error code.

        The path names the nested arrays whose first items lead to that part.
        """
        part = None
        for _ in attempts(lambda: f"{api} for {topic} does not succeed: {part}"):
            leader = getattr(self.describe(topic), "leader_id", -1) if topic and len(self.nodes) > 1 else 1
            if part := leader > 0 and self.send(leader, api, version, **fields):
                for array in path.split():
                    part = getattr(part, array)[0]
                error = part.partition_error_code if api == "AddPartitionsToTxn" else part.error_code
                if error in (0, accepted):
                    return part
                assert error in RETRIABLE, f"{api} for {topic} is refused: {part}"

    def make_leader(self, topic, id):
        """Also waits until all replicas are in sync."""
        replicas = [id, *(node.id for node in self.nodes if node.id != id)]
        assignment = {"name": topic, "partitions": [{"replicas": replicas}]}
        partition = None
        for _ in attempts(lambda: f"broker {id} does not lead {topic} with a full ISR: {partition}"):
            partition = self.describe(topic)
            if partition and len(partition.isr_nodes) == len(replicas):
                if partition.leader_id == id:
                    return
                self.send(1, "AlterPartitionReassignments", 0, topics=[assignment])
                self.send(1, "ElectLeaders", 2, topic_partitions=[{"topic": topic, "partitions": [0]}], timeout_ms=5000)
