"""What the options that Kafka 4.4 has added to its tools do to a cluster. test_tools.py compares their output."""

import signal

import pytest

from harness import Cluster, Kafka, ottla, run, wait_for_value, wait_until
from harness.kafka import Toolbox
from harness.node import fetch_kafka
from harness.settings import internal_topics
from support.outputs import rows

KAFKA_4_4 = Kafka("4.4.0")
REFERENCE = pytest.param("kafka", id="reference", marks=[pytest.mark.slow, pytest.mark.needs("kafka")])


@pytest.mark.parametrize("kind", ["ottla", REFERENCE])
def test_removed_controllers_can_be_unregistered(kind, enter):
    kafka = fetch_kafka(KAFKA_4_4) if kind == "kafka" else KAFKA_4_4
    # The leader must stay the same, even on a busy machine.
    settings = internal_topics(1) | {"controller.quorum.fetch.timeout.ms": 10_000}
    cluster = enter(Cluster(brokers=0, controllers=[kind] * 3, settings=settings, kafka=kafka))
    toolbox = enter(Toolbox(separate_streams=True, kafka=kafka))

    def tool(*command):
        command = leader.with_bootstrap(*command)
        result = (
            toolbox.run(command) if kind == "kafka" else run(ottla(), f"kafka-{command[0]}", command[1:], check=False)
        )
        return result.returncode, (result.stdout + result.stderr).splitlines()

    def registered():
        return {int(row[0]) for row in rows(leader.tool("cluster list-endpoints"))[1:]}

    def voters():
        return rows(cluster.controller.tool("metadata-quorum describe --replication", check=False))[1:]

    replicas = wait_until(voters, "the quorum has a leader", timeout=180)
    leader, first, second = (cluster.node(int(row[0])) for row in replicas)
    _, first_directory, second_directory = (row[1] for row in replicas)
    wait_for_value(registered, {leader.id, first.id, second.id})

    # A controller that still runs would register again.
    first.kill()
    remove = f"metadata-quorum remove-controller -i {first.id} -d={first_directory} --unregister"
    assert tool(remove, "--dry-run")[0] == 0
    assert first.id in registered()
    removed = f"Removed KRaft controller {first.id} with directory id {first_directory}"
    assert tool(remove) == (0, [removed, f"Unregistered KRaft controller {first.id}"])
    wait_for_value(registered, {leader.id, second.id})
    status, [error] = tool(remove)
    assert status == 1 and error.startswith(f"Failed to remove KRaft voter {first.id}: "), error

    assert tool(f"metadata-quorum remove-controller -i {second.id} -d={second_directory}")[0] == 0
    second.kill()
    assert second.id in registered()
    unregistered = f"Controller {second.id} is no longer registered."
    assert tool(f"cluster unregister-controller --id {second.id}") == (0, [unregistered])
    wait_for_value(registered, {leader.id})


def test_share_group_returns_to_exported_offsets(broker, tmp_path):
    broker.create_topic("jobs", "--partitions 1")
    broker.tool("console-producer --topic jobs", input="a\nb\nc\n")
    reset = "share-groups --reset-offsets --group workers"
    export = f"{reset} --dry-run --all-topics --to-current --export"
    plan = tmp_path / "plan.csv"

    broker.tool(reset, "--execute --topic jobs --to-offset 1")
    plan.write_text(broker.tool(export))
    assert plan.read_text().split() == ["jobs,0,1"]
    broker.tool(reset, "--execute --topic jobs --to-latest")
    assert broker.tool(export).split() == ["jobs,0,3"]
    broker.tool(reset, "--execute --from-file", plan)
    assert broker.tool(export).split() == ["jobs,0,1"]


def test_close_timeout_ends_a_consumer_whose_broker_hangs(broker):
    broker.create_topic("orders")
    options = "--topic orders --group-id shop --close-timeout 100"
    with broker.spawn_tool("verifiable-consumer", options) as consumer:
        consumer.wait_for_log("partitions_assigned")
        with broker.paused():
            # By default, it would wait for 30 seconds.
            assert consumer.stop(timeout=15) == 128 + signal.SIGTERM
        assert "shutdown_complete" in consumer.log()
