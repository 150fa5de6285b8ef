"""Broker settings that many tests use, and files of properties."""

QUICK_GROUPS = {"group.initial.rebalance.delay.ms": 0, "offsets.topic.num.partitions": 3}
REPLICATED = {"default.replication.factor": 3, "min.insync.replicas": 2}
TWO_DISKS = {"log.dirs": "$dir/data,$dir/data2"}
# Killed members are removed from their groups soon.
SHORT_GROUP_SESSIONS = {
    "group.min.session.timeout.ms": 2000,
    "group.consumer.min.session.timeout.ms": 2000,
    "group.consumer.session.timeout.ms": 4000,
    "group.consumer.min.heartbeat.interval.ms": 200,
    "group.consumer.heartbeat.interval.ms": 500,
}


def broker_sessions(timeout_ms):
    """Killed brokers are fenced after this time."""
    return {"broker.session.timeout.ms": timeout_ms, "broker.heartbeat.interval.ms": timeout_ms // 10}


def with_minimum(prefix, settings):
    """Settings of groups, each with the lower bound that Kafka keeps for it under `PREFIX.min`."""
    return {f"{prefix}.{bound}{key}": value for key, value in settings.items() for bound in ("", "min.")}


def internal_topics(brokers):
    """The replication of the internal topics in a cluster of this size."""
    if brokers >= 3:
        return {}
    return {
        "offsets.topic.replication.factor": brokers,
        "transaction.state.log.replication.factor": brokers,
        "transaction.state.log.min.isr": 1,
        "share.coordinator.state.topic.replication.factor": brokers,
        "share.coordinator.state.topic.min.isr": 1,
    }


def write_properties(file, settings):
    file.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
    return file


def read_properties(file):
    return dict(line.split("=", 1) for line in file.read_text().splitlines() if "=" in line and line[0] != "#")
