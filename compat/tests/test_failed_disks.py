"""Ottla's brokers with failed disks and lost records, under Apache Kafka's controller.

Ottla's own controller guards against these cases, so no test without Kafka sees them.
"""

import shutil

import pytest

from harness import Cluster, wait_for_value, wait_until
from harness.settings import TWO_DISKS

pytestmark = pytest.mark.needs("kafka", "kcat")


@pytest.fixture
def cluster(enter):
    settings = {"auto.leader.rebalance.enable": "false", "broker.heartbeat.interval.ms": 500}
    return enter(Cluster(2, "kafka", settings, broker_settings=TWO_DISKS))


def fill_topic(cluster, assignment, options="", min_isr=2):
    """Creates and fills the topic `t`. Returns its partitions on the second disk of broker 1."""
    cluster.create_topic("t", f"--replica-assignment {assignment} --config min.insync.replicas={min_isr} {options}")
    for partition in range(assignment.count(",") + 1):
        cluster.produce("t", ["record"] * 100, f"-p {partition} -X batch.num.messages=1")
    return [int(directory.name[2:]) for directory in cluster.node(1).dir.glob("data2/t-*")]


def test_a_last_leader_whose_disk_fails_at_its_start_gives_way(cluster):
    one, two = cluster.brokers
    [lost] = fill_topic(cluster, "1:2,1:2")
    two.stop()
    one.stop()
    checkpoint = one.dir / "data2/recovery-point-offset-checkpoint"
    checkpoint.unlink()
    checkpoint.symlink_to(checkpoint)  # It cannot be opened.
    one.start()
    two.start()
    wait_for_value(lambda: two.leaders("t")[lost], 2)


@pytest.mark.slow
def test_a_replica_on_a_failed_disk_is_not_elected_after_a_new_registration(cluster):
    one, two = cluster.brokers
    [lost] = fill_topic(cluster, "1:2,1:2", min_isr=1)
    two.stop()
    (one.dir / "data2").rename(one.dir / "gone")
    wait_for_value(lambda: one.leaders("t")[lost], -1)
    cluster.controller.kafka_tool("cluster unregister --id 1")
    one.wait_for_log("has registered again")
    wait_for_value(lambda: one.leaders("t")[1 - lost], 1)
    assert one.leaders("t")[lost] == -1


@pytest.mark.slow
def test_the_only_replica_begins_anew_when_its_disk_is_taken_out(cluster):
    one = cluster.node(1)
    [lost] = fill_topic(cluster, "1,1")
    one.stop()
    shutil.rmtree(one.dir / "data2")
    one.settings["log.dirs"] = one.data
    one.start()
    wait_for_value(lambda: one.leaders("t")[lost], 1)


@pytest.mark.slow
def test_a_half_restored_log_is_not_elected_after_going_back_to_kafka(cluster):
    one, two = cluster.brokers
    fill_topic(
        cluster, "2:1", "--config internal.segment.bytes=1000 --config follower.replication.throttled.replicas=*"
    )
    cluster.kafka_tool("configs --alter --broker 1 --add-config follower.replication.throttled.rate=1")
    one.stop()
    lost = sorted(one.dir.glob("*/t-0/*.log"))[1:]
    for segment in lost:
        segment.unlink()
    one.start()
    wait_until(lost[0].exists, "broker 1 copies the log again")
    one.stop()
    two.stop()
    one.start("kafka")
    cluster.start()
    assert two.leaders("t") == [2]
    assert len(two.consume("t")) == 100
