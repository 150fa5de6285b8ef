"""Real clients observe what the test controls do."""

import contextlib
import sys
import time

import pytest

from harness import ROOT, ottla, run
from harness.settings import QUICK_GROUPS, broker_sessions
from support.drivers import LIBRARIES, Application, Driver, controlled_node

SETTINGS = {
    **QUICK_GROUPS,
    **broker_sessions(4000),
    "transaction.state.log.num.partitions": 3,
    "share.coordinator.state.topic.num.partitions": 3,
    "group.share.min.record.lock.duration.ms": 3000,
    "group.share.record.lock.duration.ms": 3000,
    **{f"group.{kind}.heartbeat.interval.ms": 300 for kind in ("consumer", "consumer.min", "share", "share.min")},
}
JOIN_APIS = dict(classic=["JoinGroup", "SyncGroup"], consumer=["ConsumerGroupHeartbeat"], share=["ShareGroupHeartbeat"])


@pytest.fixture(scope="module", params=LIBRARIES)
def driver(request):
    with Driver(request.param) as driver:
        yield driver


@pytest.fixture(scope="module")
def broker():
    with controlled_node(settings=SETTINGS) as node:
        yield node


@pytest.fixture
def app(request, broker, driver):
    """Runs on the shared broker, or with the parameter "cluster" on a cluster of its own."""
    server = controlled_node(request.param, SETTINGS) if hasattr(request, "param") else contextlib.nullcontext(broker)
    with server as node, Application(node, driver) as app:
        yield app


def test_producer_retries_only_retriable_errors(app):
    producer = app.producer()
    app.rule("Produce", error="NOT_ENOUGH_REPLICAS")
    producer.do("send", app.name, "0:a", gives="0")
    app.retried("Produce", "NOT_ENOUGH_REPLICAS")
    app.rule("Produce", match={"topic": app.name, "partition": 0}, error="TOPIC_AUTHORIZATION_FAILED")
    producer.do("send", app.name, "0:refused", "1:b", gives="TOPIC_AUTHORIZATION_FAILED 0")
    app.consumer().reads("a", "b")


@pytest.mark.parametrize("kind", ["plain", "idempotent"])
def test_lost_response_duplicates_records_unless_producer_is_idempotent(app, kind):
    producer, copies = app.producer(kind), 2 if kind == "plain" else 1
    before = app.rule("Produce", disconnect="before")
    producer.do("send", app.name, "0:a", gives="0")
    after = app.rule("Produce", disconnect="after")
    producer.do("send", app.name, "0:b", gives=str(copies))
    timed_out = app.rule("Produce", error="REQUEST_TIMED_OUT")
    producer.do("send", app.name, "0:c", gives=str(2 * copies))
    for rule in before, after, timed_out:
        app.hit(rule)
    app.consumer().reads("a", *"bc" * copies)


def test_delay_holds_back_the_response(app):
    producer, consumer = app.pair()
    for api, client, command, answer in (
        ("Produce", producer, ["send", app.name, "0:c"], "1"),
        ("OffsetCommit", consumer, ["commit"], "ok"),
    ):
        app.rule(api, delay_ms=1500)
        began = time.monotonic()
        client.do(*command, gives=answer)
        assert time.monotonic() - began >= 1.5, f"{api} was not delayed"


@pytest.mark.parametrize("when", ["before", "after"])
def test_held_request_is_answered_when_its_rule_is_removed(app, when):
    producer, consumer = app.pair()
    rule = app.rule("Produce", hold=True, when=when)
    producer.start("send", app.name, "0:held")
    app.hit(rule)
    # Another producer overtakes the record only if it is held before it is written.
    app.producer().do("send", app.name, "0:c", gives="1" if when == "before" else "2")
    consumer.reads("a", "b", "c", *["held"] * (when == "after"))
    assert producer.answers.empty(), "the producer has an answer to a held request"
    app.remove(rule)
    assert producer.answer() == ("2" if when == "before" else "1")
    consumer.reads("a", "b", "c", "held")


@pytest.mark.parametrize("error", ["NOT_LEADER_OR_FOLLOWER", "TOPIC_AUTHORIZATION_FAILED"])
def test_fetch_error_affects_only_its_partition(app, error):
    producer, consumer = app.pair()
    # After some fetches without records, the requests of a fetch session name no partitions.
    app.hit(app.rule("Fetch", times="always"), 3)
    rule = app.rule("Fetch", times="always", match={"topic": app.name, "partition": 0}, error=error)
    app.hit(rule)
    if app.driver.name != "confluent-kafka-python":  # librdkafka has no fetch sessions.
        assert next(request for request in app.requests("Fetch") if request["rule"] == rule)["partitions"] == []
    producer.do("send", app.name, "0:late", "1:c", gives="1 1")
    consumer.reads("a", "b", "c")
    if error == "TOPIC_AUTHORIZATION_FAILED":
        consumer.sees("error", error)
    else:
        assert consumer.events["error"] == []
    app.remove(rule)
    consumer.reads("a", "b", "c", "late")


def test_consumer_recovers_from_lost_fetches(app):
    producer, consumer = app.pair()
    values = ["a", "b"]
    # Java's consumer bootstraps again when it loses its only broker. It may then rejoin, and read records twice.
    for fault in {"disconnect": "before"}, {"disconnect": "after"}, {"error": "FETCH_SESSION_ID_NOT_FOUND"}:
        rule = app.rule("Fetch", **fault)
        values.append(f"c{len(values)}")
        producer.do("send", app.name, f"0:{values[-1]}", gives=str(len(values) - 2))
        app.hit(rule)
        consumer.wait(lambda: set(consumer.values()) == set(values))


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_commit_is_retried_only_after_retriable_errors(app, protocol):
    producer, consumer = app.pair(protocol)
    app.rule("OffsetCommit", match={"partition": 0}, error="OFFSET_METADATA_TOO_LARGE")
    consumer.do("commit", gives="OFFSET_METADATA_TOO_LARGE")
    assert app.get(f"groups/{app.name}")["lag_by_partition"] == {f"{app.name}-0": 1}
    app.rule("OffsetCommit", error="COORDINATOR_LOAD_IN_PROGRESS")
    consumer.do("commit")
    app.retried("OffsetCommit", "COORDINATOR_LOAD_IN_PROGRESS")
    assert app.lag() == 0


@pytest.mark.parametrize("protocol", ["classic", "consumer", "share"])
def test_member_joins_despite_coordinator_errors(app, protocol):
    apis = JOIN_APIS[protocol]
    errors = {"FindCoordinator": "COORDINATOR_NOT_AVAILABLE"} | dict.fromkeys(apis, "NOT_COORDINATOR")
    if protocol != "share":  # After NOT_COORDINATOR, librdkafka would not ask for the offsets again, and never read.
        errors["OffsetFetch"] = "COORDINATOR_LOAD_IN_PROGRESS"
    for api, error in errors.items():
        app.rule(api, match={"group": app.name}, error=error)
    app.pair(protocol)
    for api, error in errors.items():
        app.retried(api, error)


@pytest.mark.parametrize("protocol", ["classic", "consumer", "share"])
def test_refused_member_reports_the_error(app, protocol):
    app.rule(JOIN_APIS[protocol][0], times="always", error="GROUP_AUTHORIZATION_FAILED")
    app.consumer(protocol).sees("error", "GROUP_AUTHORIZATION_FAILED")


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_fenced_member_loses_its_partitions_and_reads_again(app, protocol):
    _, consumer = app.pair(protocol)
    if protocol == "classic":
        app.rule("Heartbeat", error="ILLEGAL_GENERATION")
    else:
        app.rule("ConsumerGroupHeartbeat", error="FENCED_MEMBER_EPOCH")
    consumer.sees("lost", "2")
    consumer.reads(*"abab")


def test_static_member_survives_a_lost_join_response(app):
    if app.driver.name != "java":
        pytest.skip("only Java's consumer is known to repeat the join with its member id")
    app.producer().do("send", app.name, "0:a", "1:b", gives="0 0")
    # The first join creates the coordinator's topic, so that the lost response is that of a successful one.
    first = app.consumer("consumer")
    first.reads("a", "b")
    first.do("close")
    rule = app.rule("ConsumerGroupHeartbeat", disconnect="after")
    consumer = app.client("consumer", "consumer", app.name, app.name, "read", settings={"group.instance.id": "one"})
    app.hit(rule)
    consumer.wait(lambda: consumer.events["record"] or consumer.events["error"])
    assert consumer.events["error"] == []
    consumer.reads("a", "b")


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_evicted_member_resumes_at_its_committed_offsets(app, protocol):
    producer, consumer = app.pair(protocol)
    consumer.do("commit")
    producer.do("send", app.name, "0:c", gives="1")
    consumer.reads(*"abc")
    assert len(app.act("evict-member", group=app.name, client_id=consumer.name)["evicted"]) == 1
    consumer.sees("lost", "2")
    consumer.reads(*"abcc")


def test_share_consumer_sees_errors_and_gets_unacknowledged_records_again(app):
    producer, consumer = app.pair("share")
    app.wait_for_group(lag=0)
    app.hit(app.rule("ShareFetch", error="NOT_LEADER_OR_FOLLOWER"))
    rule = app.rule("ShareAcknowledge", error="INVALID_RECORD_STATE")
    producer.do("send", app.name, "0:c", gives="1")
    app.hit(rule)
    consumer.sees("error", "INVALID_RECORD_STATE")
    # The record comes again when its lock has expired.
    consumer.reads(*"abcc")
    app.wait_for_group(lag=0)
    app.rule("ShareFetch", times="always", match={"partition": 0}, error="TOPIC_AUTHORIZATION_FAILED")
    consumer.sees("error", "TOPIC_AUTHORIZATION_FAILED")


def test_transaction_commits_despite_retriable_faults(app):
    producer, consumer = app.producer("transactional"), app.consumer()
    for value, fault in (
        ("a", {"error": "COORDINATOR_NOT_AVAILABLE"}),
        ("b", {"disconnect": "before"}),
        ("c", {"disconnect": "after"}),
    ):
        rule = app.rule("EndTxn", match={"transactional_id": producer.name}, **fault)
        producer.do("begin")
        producer.do("send", app.name, f"0:{value}", gives=str(2 * "abc".index(value)))
        producer.do("end")
        app.hit(rule)
    app.retried("EndTxn", "COORDINATOR_NOT_AVAILABLE")
    app.rule("EndTxn", error="TRANSACTIONAL_ID_AUTHORIZATION_FAILED")
    producer.do("begin")
    producer.do("send", app.name, "0:refused", gives="6")
    producer.do("end", gives="TRANSACTIONAL_ID_AUTHORIZATION_FAILED")
    consumer.reads(*"abc")


def test_transaction_of_a_fenced_producer_is_aborted(app):
    producer = app.producer("transactional")
    producer.do("begin")
    producer.do("send", app.name, "0:aborted", gives="0")
    app.act("fence-producer", transactional_id=producer.name)
    producer.do("end", gives="_FENCED" if app.driver.name == "confluent-kafka-python" else "PRODUCER_FENCED")
    app.producer().do("send", app.name, "0:a", gives="2")
    app.consumer().reads("a")


def test_topic_exists_only_if_the_fault_comes_after_its_creation(app):
    topic = f"{app.name}-new"
    app.rule("CreateTopics", match={"topic": topic}, error="POLICY_VIOLATION")
    app.admin.do("create", topic, gives="POLICY_VIOLATION")
    app.rule("CreateTopics", error="REQUEST_TIMED_OUT", when="after")
    app.admin.start("create", topic)
    # The topic exists, so a client that retries gets another error.
    answer = app.admin.answer()
    assert answer in ("REQUEST_TIMED_OUT", "TOPIC_ALREADY_EXISTS"), answer
    errors = [request["error"] for request in app.requests("CreateTopics")]
    assert errors[:3] == [None, "POLICY_VIOLATION", "REQUEST_TIMED_OUT"]
    app.admin.do("create", topic, gives="TOPIC_ALREADY_EXISTS")


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_lag_reaches_zero_despite_transaction_markers(app, protocol):
    """The last offset of each partition is a transaction marker, which no consumer gets."""
    producer = app.producer("transactional")
    producer.do("begin")
    producer.do("send", app.name, "0:a", "1:b", gives="0 0")
    producer.do("end")
    rule, consumer = app.rule("OffsetCommit", hold=True), app.consumer(protocol, "commit")
    app.hit(rule)
    assert app.lag() >= 2, "a held commit has reduced the lag"
    app.remove(rule)
    assert [member["client_id"] for member in app.wait_for_group(lag=0, members=1)["members"]] == [consumer.name]
    consumer.reads("a", "b")


@pytest.mark.parametrize("app", ["cluster"], indirect=True)
def test_clients_follow_moved_and_killed_leaders_and_coordinators(app):
    producer, consumer = app.pair("consumer")
    app.wait_for_group(state="Stable")
    leader = app.act("move-leader", topic=app.name, partition=0)["partitions"][0]["leader"]
    producer.do("send", app.name, "0:c", gives="1")
    consumer.reads(*"abc")
    assert app.requests("Produce")[-1]["node"] == leader

    consumer.do("commit")
    moved = app.act("move-coordinator", group=app.name)
    producer.do("send", app.name, "0:d", gives="2")
    consumer.reads(*"abcd")
    consumer.do("commit")
    nodes = [request["node"] for request in app.requests("OffsetCommit")]
    assert moved["from"] != moved["to"] and [nodes[0], nodes[-1]] == [moved["from"], moved["to"]], (moved, nodes)

    writer = app.producer("transactional")
    writer.do("begin")
    writer.do("send", app.name, "1:e", gives="1")
    moved = app.act("move-coordinator", transactional_id=writer.name)
    writer.do("end")
    assert app.requests("EndTxn")[-1]["node"] == moved["to"]

    app.act("kill", node=leader)
    producer.do("send", app.name, "0:f", gives="3")
    assert app.requests("Produce")[-1]["node"] != leader
    consumer.reads(*"abcdef")
    consumer.do("commit")
    app.wait_for_group(lag=0)


def test_billing_example_passes_its_tests():
    run([sys.executable], "-m unittest", cwd=ROOT / "examples/billing", env={"OTTLA": ottla()})
