"""`ottla doctor`, `ottla clients` and their views in the web UI name the client at fault, and raise no false alarm."""

import contextlib
import itertools
import json
import re
import shlex
import struct
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

from harness import Cluster, Node, run, wait_for_value, wait_until
from harness.paths import ottla
from harness.settings import QUICK_GROUPS, REPLICATED, broker_sessions, write_properties
from harness.web import get, with_http
from harness.wire import Connection, encode_request
from support.page import HOSTILE, assert_renders_well, commit, node_with_page

pytestmark = pytest.mark.needs("kcat")

# With these options, the speed and the free space of this machine do not matter.
PATIENT = "--timeout-ms 60000 --min-free-percent 0"
QUICK = "--grace-ms 1500"
SETTINGS = QUICK_GROUPS | {"transaction.state.log.num.partitions": 1}
PLAIN = "org.apache.kafka.common.security.plain.PlainLoginModule required"


@pytest.fixture
def broker():
    with Node(SETTINGS) as node:
        yield node


@pytest.fixture
def secured(tmp_path):
    """A broker with ACLs. The tools connect as `admin`, and the password of each user is its name."""
    settings = {
        "listeners": "SASL_PLAINTEXT://127.0.0.1:$port",
        "security.inter.broker.protocol": "SASL_PLAINTEXT",
        "sasl.enabled.mechanisms": "PLAIN",
        "sasl.mechanism.inter.broker.protocol": "PLAIN",
        "listener.name.sasl_plaintext.plain.sasl.jaas.config": f'{PLAIN} user_admin="admin" user_erin="erin";',
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:admin",
    }
    with Node(SETTINGS | settings, flags="") as node:
        node.client_properties = properties_of("admin", tmp_path)
        node.tool("topics create stock")
        yield node


def properties_of(user, directory):
    login = {"sasl.jaas.config": f'{PLAIN} username="{user}" password="{user}";'}
    return write_properties(
        directory / user, {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN"} | login
    )


def login(password):
    settings = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN"}
    return settings | {"sasl.username": "erin", "sasl.password": password}


def findings(target, options=""):
    return json.loads(target.tool("doctor --output json", PATIENT, options, check=False))


def problems(target, options=""):
    return [finding for finding in findings(target, options) if finding["severity"] != "info"]


def only_problem(target, problem, *parts, options=""):
    """Waits for a finding that contains all these texts. It must be the only one."""

    def find():
        found = problems(target, options)
        is_complete = [one for one in found if one["problem"] == problem and all(p in json.dumps(one) for p in parts)]
        return found if is_complete else print(found)

    [finding] = wait_until(find, f"doctor reports {problem} with {parts}", interval=0.5)
    print(target.tool("doctor", PATIENT, options, check=False))
    return finding


def follow(finding):
    """Runs the command of a finding."""
    program, *words = shlex.split(finding["command"])
    assert program == "ottla"
    return run(ottla(), words).stdout


def clients(target, options=""):
    return {client["clientId"]: client for client in json.loads(target.tool("clients --output json", options))}


def producer_of(target, client_id, settings=None):
    return Producer(target.client_config({"client.id": client_id, "log_level": 0} | (settings or {})))


def send(producer, topic, value=b"x", **options):
    """Returns the error of the record."""
    errors = []
    producer.produce(topic, value, on_delivery=lambda error, _: errors.append(error), **options)
    assert producer.flush(60) == 0
    return errors[0]


@contextlib.contextmanager
def repeating(step, interval=0.05):
    stopping = threading.Event()

    def repeat():
        while not stopping.wait(interval):
            step()

    thread = threading.Thread(target=repeat)
    thread.start()
    try:
        yield
    finally:
        stopping.set()
        thread.join()


@contextlib.contextmanager
def consuming(target, group, client_id, topic, settings=None, is_poison=lambda _: False):
    """A consumer that commits each record, but pauses its partition at a poison record."""
    config = {"group.id": group, "client.id": client_id, "auto.offset.reset": "earliest", "enable.auto.commit": False}
    with contextlib.closing(Consumer(target.client_config(config | {"log_level": 0} | (settings or {})))) as consumer:

        def poll():
            for message in filter(lambda message: not message.error(), consumer.consume(1, 0.1)):
                if is_poison(message):
                    consumer.pause([TopicPartition(topic, message.partition())])
                else:
                    consumer.commit(message)

        consumer.subscribe([topic])
        with repeating(poll, interval=0):
            yield


def join_request(group, subscription):
    timeouts = dict(session_timeout_ms=600_000, rebalance_timeout_ms=600_000)
    protocols = [dict(name="range", metadata=subscription)]
    return dict(group_id=group, member_id="", protocol_type="consumer", protocols=protocols, **timeouts)


def join(connection, group, subscription):
    """Joins a classic group as a member that never sends a heartbeat."""

    def attempt():
        connection.call("FindCoordinator", 0, key=group)
        joined = connection.call("JoinGroup", 1, **join_request(group, subscription))
        return joined.error_code == 0 and joined

    return wait_until(attempt)


def committed(target, group):
    described = json.loads(target.tool("consumer-groups describe --output json", group, check=False) or "[]")
    return sum(row["currentOffset"] or 0 for found in described for row in found["offsets"])


def test_clients_are_summed_over_all_brokers(cluster, enter):
    cluster.create_topic("orders", "--partitions 3")
    producer = producer_of(cluster, "checkout")
    for partition in range(3):
        assert not send(producer, "orders", bytes(10_000), partition=partition)
    enter(consuming(cluster, "billing", "billing-1", "orders"))
    wait_for_value(lambda: committed(cluster, "billing"), 3)

    listed = clients(cluster)
    writer, reader = listed["checkout"], listed["billing-1"]
    assert (writer["user"], writer["address"], writer["library"]) == (
        "ANONYMOUS",
        "127.0.0.1",
        "confluent-kafka-python",
    )
    assert writer["version"] and writer["brokers"] == [1, 2, 3] and writer["writtenTopics"] == ["orders"]
    assert 30_000 < writer["bytesIn"] < 35_000 and reader["bytesOut"] > 30_000 and reader["groups"] == ["billing"]
    assert not any(client["errors"] or client["isBroker"] for client in listed.values())
    assert any(client["isBroker"] for client in clients(cluster, "--all").values())
    [titles, row] = cluster.tool("clients --client-id billing").splitlines()
    assert titles.startswith("CLIENT-ID") and re.fullmatch(r"billing-1 +ANONYMOUS +127.0.0.1 .* group billing", row)
    assert problems(cluster) == []


def test_throttled_client_is_named_with_its_quota_and_the_fix_spares_other_clients(broker, enter):
    broker.create_topic("clicks")
    broker.tool("configs alter --client-defaults --add-config producer_byte_rate=4096")
    assert not send(producer_of(broker, "web-edge"), "clicks", bytes(100_000))
    finding = only_problem(broker, "throttled clients", "web-edge", "producer_byte_rate=4096 of the default client-id")
    assert clients(broker)["web-edge"]["throttleMs"] > 10_000
    follow(finding)
    assert problems(broker) == []
    assert "producer_byte_rate=4096" in broker.tool("configs describe --client-defaults")


def test_wrong_password_is_reported_until_the_client_gets_in(secured):
    failing = producer_of(secured, "edi-bridge", login("old"))
    failing.produce("stock", b"x")
    only_problem(secured, "failed authentication", "edi-bridge (user erin)", "Invalid username or password")
    failing.purge()
    del failing
    # The connection does not have to stay open.
    producer_of(secured, "edi-bridge", login("erin")).list_topics(timeout=60)
    assert problems(secured) == []
    assert clients(secured)["edi-bridge"]["errors"][0]["error"] == "AUTHENTICATION_FAILED"


def test_denied_client_gets_exactly_the_missing_acl(secured):
    secured.tool("acls add --allow-principal User:erin --operation Describe --topic stock")
    producer = producer_of(secured, "edi-bridge", login("erin"))
    assert send(producer, "stock")
    follow(only_problem(secured, "denied clients", "edi-bridge (user erin)", "WRITE on topic stock"))
    assert problems(secured) == []
    assert not send(producer, "stock")


def test_commands_let_a_denied_consumer_read(secured, enter):
    secured.tool("produce stock", input="one\n")
    config = secured.client_config(
        login("erin") | {"group.id": "shop", "auto.offset.reset": "earliest", "log_level": 0}
    )

    def has_read():
        with contextlib.closing(Consumer(config)) as consumer:
            consumer.subscribe(["stock"])
            message = consumer.poll(60)
        if message.error():
            for finding in problems(secured):
                follow(finding)
        return not message.error()

    wait_until(has_read, "the commands have granted all that the consumer needs")


def test_client_cannot_make_the_doctor_suggest_access_to_everything(secured):
    with Connection(secured.address, client_id="sly\x1b[2J") as connection:
        connection.call("SaslHandshake", 1, mechanism="PLAIN")
        connection.call("SaslAuthenticate", 1, auth_bytes=b"\0erin\0erin")
        for group in "*", "--cluster", "a'; reboot; '":
            connection.call("DescribeGroups", 0, groups=[group])
    assert "\x1b" not in secured.tool("doctor", PATIENT, check=False) + secured.tool("clients")
    for finding in problems(secured):
        follow(finding)
    granted = re.findall(r"resourceType=(\w+), name=(.*), patternType", secured.tool("acls list"))
    assert sorted(granted) == [("GROUP", "--cluster"), ("GROUP", "a'; reboot; '")]


def test_clients_need_describe_on_the_cluster_and_hide_forbidden_topics(secured, tmp_path):
    admin = secured.client_properties
    secured.tool("produce stock --command-property client.id=loader", input="one\n")
    assert clients(secured)["loader"]["writtenTopics"] == ["stock"]
    secured.client_properties = erin = properties_of("erin", tmp_path)
    with pytest.raises(RuntimeError, match="Describe permission on the cluster"):
        clients(secured)
    secured.client_properties = admin
    secured.tool("acls add --allow-principal User:erin --operation Describe --cluster")
    secured.client_properties = erin
    assert clients(secured)["loader"]["writtenTopics"] == []


def test_rejected_records_are_reported_and_logged_with_the_limit(broker):
    broker.create_topic("invoices")
    producer = producer_of(broker, "doc-render", {"message.max.bytes": 5_000_000})
    assert send(producer, "invoices", bytes(1_300_000))
    finding = only_problem(broker, "rejected records", "doc-render", "MESSAGE_TOO_LARGE", "max.message.bytes=1048588")
    broker.wait_for_log(r"WARN .* error=MESSAGE_TOO_LARGE .*max.message.bytes=1048588.* client_id=doc-render")
    follow(finding)
    assert not send(producer, "invoices", bytes(1_300_000))


def test_open_transaction_is_named_with_the_group_that_it_blocks(broker, enter):
    broker.create_topic("ledger")
    broker.produce("ledger", ["first"])
    enter(consuming(broker, "reporting", "reporting-1", "ledger"))
    wait_for_value(lambda: committed(broker, "reporting"), 1)
    refunds = producer_of(broker, "refunds", {"transactional.id": "refund-0", "transaction.timeout.ms": 600_000})
    refunds.init_transactions(60)
    refunds.begin_transaction()
    assert not send(refunds, "ledger")
    broker.produce("ledger", ["held back"])
    assert problems(broker, "--grace-ms 600000") == []
    parts = "refund-0 of client refunds", "offset 1 of ledger-0", "blocks group reporting"
    follow(only_problem(broker, "long-running transactions", *parts, options=QUICK))
    wait_for_value(lambda: committed(broker, "reporting"), 3)


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_consumer_that_is_stuck_on_one_partition_is_named(broker, enter, protocol):
    broker.create_topic("orders", "--partitions 2")
    broker.produce("orders", ["a", "b", "c", "poison", "d"], "-p 1")
    settings = {"group.protocol": protocol}
    enter(consuming(broker, "billing", "billing-1", "orders", settings, lambda message: message.value() == b"poison"))
    producer = producer_of(broker, "checkout")
    enter(repeating(lambda: send(producer, "orders", partition=0), interval=0.3))
    parts = "billing-1 at 127.0.0.1 in group billing", "offset 3 of orders-1", "Other partitions"
    assert follow(only_problem(broker, "stuck consumers", *parts, options=QUICK)) == "poison\n"


def test_markers_and_aborted_records_do_not_make_a_consumer_look_stuck(broker, enter):
    broker.create_topic("orders")
    producer = producer_of(broker, "checkout", {"transactional.id": "checkout"})
    producer.init_transactions(60)
    for end in producer.commit_transaction, producer.abort_transaction:
        producer.begin_transaction()
        assert not send(producer, "orders")
        end(60)
    enter(consuming(broker, "billing", "billing-1", "orders"))
    wait_for_value(lambda: committed(broker, "billing"), 1)
    assert findings(broker, "--grace-ms 0") == []


def test_consumer_that_is_stuck_on_the_first_record_of_a_partition_is_named(broker, enter):
    broker.create_topic("orders", "--partitions 2")
    broker.produce("orders", ["first"], "-p 0")
    enter(consuming(broker, "billing", "billing-1", "orders", is_poison=lambda message: message.partition() == 1))
    wait_for_value(lambda: committed(broker, "billing"), 1)
    broker.produce("orders", ["poison"], "-p 1")
    only_problem(broker, "stuck consumers", "billing-1", "offset 0 of orders-1 (nothing committed)", options=QUICK)


def test_consumer_that_commits_only_between_batches_is_lagging_and_not_stuck(broker, enter):
    broker.create_topic("orders")
    broker.produce("orders", range(10))
    commit(broker, "billing", "orders", 1)
    subscription = struct.pack(">hih6si", 0, 1, 6, b"orders", -1)
    assignment = struct.pack(">hih6siii", 0, 1, 6, b"orders", 1, 0, -1)
    connection = enter(Connection(broker.address, client_id="billing-1"))
    joined = join(connection, "billing", subscription)
    assignments = [dict(member_id=joined.member_id, assignment=assignment)]
    member = dict(group_id="billing", generation_id=joined.generation_id, member_id=joined.member_id)
    assert connection.call("SyncGroup", 0, **member, assignments=assignments).error_code == 0

    def stalled():
        return [one for one in findings(broker, "--grace-ms 4000") if "catching up" not in one["evidence"]]

    [first] = wait_until(stalled)
    assert first["problem"] == "lagging groups" and "committed nothing" in first["evidence"]
    only_problem(broker, "stuck consumers", "billing-1", options="--grace-ms 100")


def test_member_that_holds_up_a_rebalance_is_named(broker, enter):
    join(enter(Connection(broker.address, client_id="sleeper")), "billing", b"")
    newcomer = enter(Connection(broker.address, client_id="newcomer"))
    newcomer.socket.sendall(encode_request("JoinGroup", 1, newcomer.client_id, **join_request("billing", b"")))
    only_problem(broker, "slow rebalances", "client sleeper at 127.0.0.1 in group billing", options=QUICK)


def test_offsets_of_a_topic_that_a_group_no_longer_reads_are_ignored(broker, enter):
    for topic in "orders-v1", "orders-v2":
        broker.produce(topic, ["a", "b"])
    commit(broker, "billing", "orders-v1", 1)
    enter(consuming(broker, "billing", "billing-1", "orders-v2"))
    wait_for_value(lambda: committed(broker, "billing"), 3)
    assert findings(broker, "--grace-ms 0") == []


def test_old_timestamps_do_not_make_a_consumer_look_stuck(broker, enter):
    broker.create_topic("orders")
    producer, yesterday = producer_of(broker, "backfill"), int(time.time() - 86_400) * 1000
    enter(consuming(broker, "billing", "billing-1", "orders"))
    enter(repeating(lambda: send(producer, "orders", timestamp=yesterday), interval=0.01))
    wait_until(lambda: committed(broker, "billing"))
    for _ in range(3):
        assert problems(broker) == []


def test_doctor_does_not_say_ok_if_a_quota_keeps_it_from_reading(broker):
    broker.produce("orders", ["x" * 200_000] * 4)
    for offset in range(4):
        commit(broker, f"group-{offset}", "orders", offset)
    broker.tool("configs alter --client-defaults --add-config consumer_byte_rate=100")
    assert "consumer lag" in broker.tool("doctor --min-free-percent 0", check=False)


def test_misspelled_topic_is_named_with_its_writer(broker, enter):
    broker.create_topic("returns")
    enter(consuming(broker, "refunds", "refunds-1", "returns"))
    producer = producer_of(broker, "shop")
    assert not send(producer, "retruns")
    [finding] = wait_until(lambda: findings(broker))
    assert finding["affected"] == ["retruns", "returns"] and "client shop" in finding["evidence"]


def test_deleted_records_are_reported_before_and_after_their_consumer_returns(cluster, enter):
    # The leader of the partition is not the coordinator, so it has to ask for the consumer's group.
    coordinator = wait_until(lambda: max(cluster.call("FindCoordinator", 0, key="archiver").node_id, 0))
    leader = cluster.node(coordinator % 3 + 1)
    cluster.create_topic_on("audit", str(leader.id), options="--config min.insync.replicas=1")
    cluster.produce("audit", range(50))
    commit(cluster.node(coordinator), "archiver", "audit", 10)
    leader.delete_records("audit", 42)
    only_problem(cluster, "unread records deleted", "group archiver", "32 records", "10 to 41 of audit-0")

    enter(consuming(cluster, "archiver", "archiver-0", "audit"))
    wait_for_value(lambda: committed(cluster, "archiver"), 50)
    only_problem(cluster, "unread records deleted", "group archiver", "10 to 41 of audit-0", "archiver-0")
    leader.wait_for_log(r"WARN .* group=archiver .*offsets 10 to 41 of audit-0 were deleted.* client_id=archiver-0")


def test_group_is_warned_before_its_unread_records_expire(broker):
    broker.create_topic("audit", "--config retention.ms=36000000")
    producer = producer_of(broker, "app")
    for age_hours in 9, 1:
        assert not send(producer, "audit", timestamp=int((time.time() - age_hours * 3600) * 1000))
    commit(broker, "prompt", "audit", 1)
    commit(broker, "archiver", "audit", 0)
    follow(only_problem(broker, "unread records about to expire", "group archiver", "retention.ms=36000000"))
    assert problems(broker) == []


def test_application_that_never_closes_its_producers_is_named(broker, enter):
    for number in range(100):
        connection = enter(Connection(broker.address, client_id=f"coupon-api-{number}"))
        connection.call("InitProducerId", 0, transactional_id=None)
    finding = only_problem(broker, "connection leaks", "coupon-api-* at", "100 producer ids", options="--grace-ms 0")
    assert "coupon-api-99" in follow(finding)


def test_application_that_creates_a_producer_for_each_record_is_named(broker):
    for _ in range(40):
        with Connection(broker.address, client_id="coupon-api") as connection:
            connection.call("InitProducerId", 0, transactional_id=None)
    only_problem(broker, "producer id leaks", "client coupon-api at", "40 producer ids")


def test_producers_that_fence_each_other_are_named_but_restarts_are_not(broker):
    def start(client_id):
        producer = producer_of(broker, client_id, {"transactional.id": "payouts"})
        producer.init_transactions(60)
        producer.begin_transaction()
        return producer

    broker.create_topic("payouts")
    for _ in range(4):
        running = start("payout-blue")
    assert problems(broker) == []
    for client_id in "payout-green", "payout-blue":
        fenced, running = running, start(client_id)
        fenced.produce("payouts", b"x")
        with pytest.raises(KafkaException):
            fenced.commit_transaction(60)
    finding = only_problem(broker, "producers that fence each other", "payout-blue", "payout-green", "id payouts")
    assert "payouts" in follow(finding)


def test_producer_whose_transactions_time_out_is_not_taken_for_two(enter):
    broker = enter(Node(SETTINGS | {"transaction.abort.timed.out.transaction.cleanup.interval.ms": 100}))
    broker.create_topic("payouts")
    for _ in range(4):
        producer = producer_of(broker, "payouts", {"transactional.id": "payouts", "transaction.timeout.ms": 1000})
        producer.init_transactions(60)
        producer.begin_transaction()
        assert not send(producer, "payouts")
        wait_until(lambda: "CompleteAbort" in broker.tool("transactions describe payouts"))
        with pytest.raises(KafkaException):
            producer.commit_transaction(60)
    only_problem(broker, "transactions that time out", "client payouts", "transaction.timeout.ms=1000")


def test_hot_partition_is_named_with_its_key_but_a_burst_is_not(broker):
    broker.create_topic("events", "--partitions 4")
    broker.create_topic("burst", "--partitions 4")
    producer, now = producer_of(broker, "tracker"), int(time.time() * 1000)
    # The timestamps cover the last ten minutes, and more than this test can take.
    for second in range(-600, 300):
        for number in range(15):
            key = "tenant-7" if number else str(second)
            producer.produce("events", b"x", key, timestamp=now + second * 1000)
    assert producer.flush(60) == 0
    broker.produce("burst", range(20_000), "-p 0")
    follow(only_problem(broker, "hot partitions", "events-", "tenant-7", "client tracker", options="--grace-ms 300000"))


def test_client_that_keeps_asking_for_a_missing_topic_is_named(enter):
    broker = enter(Node({"auto.create.topics.enable": "false"}))
    connection = enter(Connection(broker.address, client_id="checkout"))
    for _ in range(5):
        connection.call("Metadata", 1, topics=[dict(name="odrers")])
    only_problem(broker, "failing requests", "checkout", "topic odrers", options="--grace-ms 0")
    broker.create_topic("odrers")
    assert problems(broker, "--grace-ms 0") == []


def test_doctor_logs_no_failed_request(broker):
    broker.produce("created-on-demand", ["first"])
    assert "No problems found in brokers, quorum, partitions" in broker.tool("doctor", PATIENT)
    broker.tool("clients")
    assert not re.search("Request failed|WARN", broker.log())


def test_leftover_throttle_is_connected_to_the_replica_that_it_holds_back(cluster):
    cluster.create_topic_on("catalog", "1:2:3")
    lists = "leader.replication.throttled.replicas=[0:1,0:2],follower.replication.throttled.replicas=[0:3]"
    cluster.tool("configs alter --topic catalog --add-config", lists)
    for id in "123":
        rates = "leader.replication.throttled.rate=1000,follower.replication.throttled.rate=1000"
        cluster.tool("configs alter --broker", id, "--add-config", rates)
    cluster.node(3).stop()
    cluster.produce("catalog", ["x" * 200_000] * 40)
    cluster.start()
    cause, effect = problems(cluster)
    assert (cause["problem"], effect["cause"], effect["affected"]) == ("leftover throttles",) * 2 + (["catalog-0"],)
    assert "1000 bytes/s" in cause["evidence"] and "broker 3" in effect["evidence"]
    follow(effect)
    cluster.wait_until_in_sync()
    assert findings(cluster) == []


def test_stopped_broker_is_a_problem_if_clients_fail_or_it_stays_away_or_crashes(enter):
    cluster = enter(Cluster(3, settings=QUICK_GROUPS | REPLICATED | broker_sessions(3000)))
    cluster.create_topic("orders", "--partitions 3")
    cluster.node(3).stop()
    assert problems(cluster, "--restart-ms 600000") == []
    assert [one["problem"] for one in problems(cluster, "--restart-ms 0")] == [
        "fenced brokers",
        "under-replicated partitions",
    ]

    cluster.tool("configs alter --topic orders --add-config min.insync.replicas=3")
    assert send(producer_of(cluster, "checkout", {"retries": 0}), "orders")
    down, rejecting, _ = problems(cluster, "--restart-ms 600000")
    assert down["affected"] == ["broker 3"] and rejecting["cause"] == down["problem"]
    assert "equals the replication factor in orders" in rejecting["evidence"] and "checkout" in rejecting["evidence"]
    follow(rejecting)
    wait_until(lambda: not send(producer_of(cluster, "checkout", {"retries": 0}), "orders"))

    cluster.start()
    cluster.wait_until_in_sync()
    cluster.node(3).kill()
    wait_until(lambda: "crashed" in json.dumps(problems(cluster, "--restart-ms 600000")))


@pytest.mark.parametrize("controllers", [0, pytest.param(3, marks=pytest.mark.slow)])
def test_doctor_stays_quiet_during_a_rolling_restart_under_load(controllers, enter):
    cluster = enter(Cluster(3, controllers, settings=SETTINGS | REPLICATED))
    cluster.create_topic("orders", "--partitions 6")
    producer, numbers = producer_of(cluster, "checkout", {"enable.idempotence": True}), itertools.count()
    enter(repeating(lambda: send(producer, "orders", key=str(next(numbers)))))
    enter(consuming(cluster, "billing", "billing-1", "orders"))
    wait_until(lambda: committed(cluster, "billing"))
    reports = []
    with repeating(lambda: reports.append(problems(cluster, "--restart-ms 600000 --grace-ms 600000"))):
        for node in cluster.nodes:
            node.stop()
            seen = len(reports)
            wait_until(lambda: len(reports) > seen + 1, "doctor has run while the node was down")
            cluster.start()
            cluster.wait_until_in_sync()
    assert [report for report in reports if report] == []


def test_many_viewers_get_the_findings_while_the_checks_are_slow(enter):
    broker = enter(with_http(Node(SETTINGS)))
    # Doctor waits six seconds to see whether the group commits this old record.
    broker.create_topic("orders")
    producer = producer_of(broker, "checkout")
    for _ in range(2):
        assert not send(producer, "orders", timestamp=int(time.time() - 3600) * 1000)
    commit(broker, "billing", "orders", 0)
    with ThreadPoolExecutor(10) as pool:
        responses = pool.map(lambda _: get(broker, "/api/doctor"), range(10))
        assert [response.status_code for response in responses] == [200] * 10


@pytest.mark.needs("chromium")
def test_web_ui_shows_the_findings_and_the_clients(page, enter):
    broker = enter(node_with_page())
    page.open(broker)
    page.shows(".health", "No problems found in brokers")
    broker.create_topic("invoices", "--config max.message.bytes=1000")
    producer = producer_of(broker, HOSTILE)
    assert send(producer, "invoices", bytes(2000))
    page.click("nav a", "Clients")
    page.shows("tr", HOSTILE, "writes to invoices", "127.0.0.1", "confluent-kafka-python")
    page.shows("tr", "MESSAGE_TOO_LARGE", "max.message.bytes=1000")
    assert_renders_well(page)
    page.click("nav a", "Topics")
    page.click("summary", "Rejected records")
    page.shows("details", HOSTILE, "ottla configs alter --topic invoices --add-config max.message.bytes=")
    assert_renders_well(page)
