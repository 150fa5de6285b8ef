"""Clusters with three replicas of everything, and clients that keep them busy."""

import hashlib
import json

from harness import KAFKA
from harness.settings import QUICK_GROUPS, REPLICATED, SHORT_GROUP_SESSIONS, broker_sessions

# The kinds of the brokers, and the kind of the controller.
MIXES = {
    "ottla": ("ottla ottla ottla", "ottla"),
    "under_kafka": ("ottla kafka ottla", "kafka"),
    "under_ottla": ("kafka ottla kafka", "ottla"),
    # This one checks the test itself.
    "reference": ("kafka kafka kafka", "kafka"),
}
SETTINGS = QUICK_GROUPS | REPLICATED | SHORT_GROUP_SESSIONS
QUICK_FAILOVER = broker_sessions(2000) | {"replica.lag.time.max.ms": 4000, "leader.imbalance.check.interval.seconds": 5}


class Traffic:
    """Java's idempotent producers write with acks=all, and groups of both protocols read and commit."""

    def __init__(self, cluster, enter, bootstrap, seed=1):
        self.cluster = cluster
        for topic in "load", "numbers":
            cluster.kafka_tool(f"topics --create --topic {topic} --partitions 4")
        self.producers = enter(KAFKA.program("Load", bootstrap, "load", 4, 2))
        self.groups = enter(KAFKA.program("Hammer", bootstrap, "numbers", seed))

    def wait_for_writes(self):
        """Returns the longest time in ms that a partition has gone without an acknowledgement since the last call."""
        result = self.producers.ask("acknowledged", 50, timeout=100)
        assert result.startswith("ok"), result
        return int(result.split()[1])

    def wait_for_progress(self):
        self.wait_for_writes()
        self.cluster.wait_until_in_sync()
        self.groups.do("acknowledged", 3)

    def stop_and_verify(self):
        """Each acknowledged record is there once and in order, no commit went back, and the replicas are identical."""
        result = self.producers.ask("finish")
        assert result.startswith("ok"), result
        self.groups.do("finish")
        self.producers.finish()
        self.groups.finish()
        self.cluster.wait_until_in_sync()
        self.cluster.stop()
        assert_identical_replicas(self.cluster, "load", "numbers", "__consumer_offsets")


def log_digests(broker, topic):
    """The size and the hash of each partition of a topic on a broker's disk."""
    digests = {}
    for directory in broker.data.glob(f"{topic}-[0-9]"):
        log = b"".join(file.read_bytes() for file in sorted(directory.glob("*.log")))
        digests[directory.name] = len(log), hashlib.sha256(log).hexdigest()
    return digests


def assert_identical_replicas(cluster, *topics):
    for topic in topics:
        first, *others = (log_digests(broker, topic) for broker in cluster.brokers)
        assert any(size for size, _ in first.values()), f"{topic} has no records"
        assert others == [first] * len(others)


def reassignment(file, *moves):
    """Writes a plan. Each move is a topic, a partition, brokers, and optionally log dirs. Returns the tool's call."""
    partitions = [dict(zip(("topic", "partition", "replicas", "log_dirs"), move)) for move in moves]
    file.write_text(json.dumps({"version": 1, "partitions": partitions}))
    return f"reassign-partitions --reassignment-json-file {file}"
