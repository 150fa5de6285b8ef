"""Throttled moves of partitions between brokers and log dirs, with Kafka's tool."""

import re

import pytest

from harness import Cluster, kafka_tool, wait_until
from harness.settings import TWO_DISKS
from support.replication import reassignment


@pytest.mark.slow
@pytest.mark.needs("kafka", "kcat")
def test_throttled_reassignments_give_the_same_output_and_configs_as_on_kafka(tmp_path):
    transcripts = []
    for kind in "kafka", "ottla":
        with Cluster([kind] * 3, kind, TWO_DISKS | {"replica.fetch.max.bytes": 100000}) as cluster:
            for topic in "big", "other":
                cluster.create_topic(topic, "--replica-assignment 1,1")
                for partition in 0, 1:
                    cluster.produce(topic, ["x" * 10_000] * 200, f"-p {partition} -X batch.size=50000")
            transcripts.append(list(reassign(cluster, tmp_path)))
    for expected, actual in zip(*transcripts, strict=True):
        assert actual == expected


def reassign(cluster, directory):
    """Yields each command with its output."""

    def call(*command, fails=False):
        result = kafka_tool(cluster.with_bootstrap(*command), check=not fails)
        assert bool(result.returncode) == fails
        # Two clusters choose different log dirs.
        text = re.sub(r'"log_dirs":\[[^]]*\]', "", result.stdout.replace(str(cluster.node(3).dir), "DIR"))
        return command, sorted(text.splitlines())

    def configs():
        return [call("configs --describe --entity-type", entity) for entity in ("brokers", "topics")]

    def wait_for(text, *command):
        wait_until(lambda: text in cluster.kafka_tool(*command, check=False), f"the tool prints {text!r}")

    first = reassignment(directory / "first.json", ("big", 0, [2]), ("big", 1, [1, 3]))
    yield call(first, "--execute --throttle 1000 --replica-alter-log-dirs-throttle 100000"), configs()
    yield call(first, "--verify")
    yield call("reassign-partitions --list")
    second = reassignment(directory / "second.json", ("other", 0, [3]))
    yield call(second, "--execute --throttle 2000", fails=True)
    yield call(second, "--execute --throttle 2000 --additional"), configs()
    yield call(second, "--verify --preserve-throttles")
    yield call(first, "--execute --throttle 100000000 --additional")
    for plan in first, second:
        wait_for("is completed", plan, "--verify --preserve-throttles")
    wait_for("No partition reassignments found", "reassign-partitions --list")
    yield configs()
    yield call(first, "--verify"), configs()
    yield call(second, "--verify"), configs()

    target = next(disk for disk in cluster.node(3).dir.glob("data*") if not (disk / "other-0").exists())
    local = reassignment(directory / "local.json", ("other", 0, [3], [str(target)]))
    yield call(local, "--execute --replica-alter-log-dirs-throttle 100"), configs()
    yield call(local, "--execute --replica-alter-log-dirs-throttle 1000000000")
    wait_for("completed successfully", local, "--verify --preserve-throttles")
    yield call(local, "--verify"), configs()
