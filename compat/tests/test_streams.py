"""Kafka Streams counts words, while its instances and the broker are killed."""

import re

import pytest
import requests

from harness import KAFKA, Node, Process, wait_for_value, wait_until
from harness.settings import SHORT_GROUP_SESSIONS, with_minimum, write_properties
from support.drivers import controlled_node
from support.groups import wait_until_settled
from support.handover import SETTINGS, hand_over
from support.outputs import rows
from support.word_count import Text

pytestmark = [pytest.mark.slow, pytest.mark.needs("kafka", "kcat")]


@pytest.fixture
def node():
    sessions = with_minimum("group.streams", {"session.timeout.ms": 6000, "heartbeat.interval.ms": 500})
    with Node(SETTINGS | SHORT_GROUP_SESSIONS | sessions | {"group.streams.num.standby.replicas": 1}) as node:
        yield node
        node.stop()


@pytest.mark.parametrize(
    ("guarantee", "protocol"),
    [("at_least_once", "classic"), ("exactly_once_v2", "classic"), ("exactly_once_v2", "streams")],
)
def test_word_counts_keep_their_guarantee_through_kills(node, guarantee, protocol, enter, tmp_path):
    def start_instance(name):
        program = KAFKA.program("WordCount", node.bootstrap, name, tmp_path / name, guarantee, protocol, apps=True)
        enter(program)
        while (state := program.next_result()) != "RUNNING":
            assert state == "REBALANCING"
        return program

    def write_with_both_instances():
        if protocol == "streams":
            wait_until(lambda: len(tasks := active_tasks(node)) == 4 and all(tasks), "all threads have tasks")
        else:
            wait_until_settled(node, member_count=4)
        text.write_and_verify()
        if guarantee == "at_least_once":  # Transaction markers would count as lag.
            describe = "consumer-groups --describe --group words"
            wait_for_value(lambda: [row[5] for row in rows(node.kafka_tool(describe), "words")], ["0"] * 8)

    for topic in "text", "counts":
        node.create_topic(topic, "--partitions 4")
    text = Text(node, "text", "counts")
    first = start_instance("first")
    text.write_and_verify()
    for topic, policy in ("words-word-repartition", "delete"), ("words-store-changelog", "compact"):
        description = node.kafka_tool("topics --describe --topic", topic)
        assert "PartitionCount: 4\t" in description and f"cleanup.policy={policy}" in description
    second = start_instance("second")
    write_with_both_instances()

    text.may_count_twice = guarantee == "at_least_once"
    second.kill()
    text.write_and_verify()
    second = start_instance("second")
    text.write()
    node.kill()
    node.start()
    text.write_and_verify()
    write_with_both_instances()
    if protocol == "streams":
        for _ in "to Kafka", "and back":
            hand_over(node)
            text.write_and_verify()
            wait_for_value(lambda: active_tasks(node), [2] * 4)
    assert (first.finish(), second.finish()) == (0, 0)


def test_a_commit_after_the_transaction_timeout_does_not_kill_the_application(enter, tmp_path):
    def transaction_states():
        return {row.transaction_state for row in node.call("ListTransactions", 1).transaction_states}

    def wait_until_running():
        while (state := program.next_result()) != "RUNNING":
            assert state == "REBALANCING"

    node = enter(controlled_node(settings=SHORT_GROUP_SESSIONS))
    faults = node.wait_for_log(r"The test controls are at (\S+)")[1] + "/faults"
    for topic in "text", "counts":
        node.create_topic(topic)
    arguments = node.bootstrap, "only", tmp_path, "exactly_once_v2", "classic"
    program = enter(KAFKA.program("WordCount", *arguments, apps=True))
    wait_until_running()

    # The commit arrives only when the coordinator has aborted its transaction.
    rule = {"match": {"api": "EndTxn"}, "do": {"hold": True}, "times": 1}
    rule_id = requests.post(faults, json=rule).json()["id"]
    text = Text(node, "text", "counts")
    text.write()
    wait_until(lambda: "CompleteAbort" in transaction_states(), "the transaction has timed out")
    requests.delete(f"{faults}/{rule_id}", headers={"Content-Type": "application/json"}).raise_for_status()

    wait_until_running()
    text.write_and_verify()
    assert program.finish() == 0


def test_the_demo_of_kafkas_documentation_counts_with_rocksdb(node, tmp_path):
    node.create_topic("streams-plaintext-input")
    node.create_topic("streams-wordcount-output", "--config cleanup.policy=compact")
    settings = node.client_config({"state.dir": tmp_path, "commit.interval.ms": 200, "statestore.cache.max.bytes": 0})
    command = KAFKA.java("org.apache.kafka.streams.examples.wordcount.WordCountDemo", apps=True)
    with Process("the demo").spawn(command, write_properties(tmp_path / "demo.properties", settings)) as demo:
        Text(node, "streams-plaintext-input", "streams-wordcount-output -s value=>q").write_and_verify()
        assert demo.stop() in (0, 143)


def active_tasks(node):
    """Their number for each thread, once the streams group is stable and all four stores have a standby."""
    state = node.kafka_tool("streams-groups --describe --group words --state", check=False)
    members = node.kafka_tool("streams-groups --describe --group words --members", check=False)

    def count(role):
        return [len(re.findall(r"\d+[,\]]", tasks)) for tasks in re.findall(rf"{role}: ([^A-Z\n]*)", members)]

    return count("ACTIVE") if "Stable" in state and sum(count("STANDBY")) == 4 else []
