"""The log of a node: one line for each event, its levels, its limits, and the request log."""

import functools
import json
import re

import pytest
from confluent_kafka import KafkaException, Producer
from confluent_kafka.admin import AdminClient, NewTopic

from harness import Cluster, Node, wait_for_value, wait_until
from harness.batches import encode_batch
from harness.settings import QUICK_GROUPS
from harness.web import scrape, with_http
from harness.wire import Connection
from support import slow
from support.security import AUTHORIZER

pytestmark = pytest.mark.needs("kcat")

JSON = {"ottla.logging.format": "json"}
SECRET = "hunter2"
ENABLE = "ottla.logging.requests.enable=true"
BROKERS = "configs --alter --entity-type brokers --entity-default"


def lines(*nodes, **fields):
    """The complete lines since the latest start that have these fields."""
    found = [json.loads(line) for node in nodes for line in node.current_log().split("\n")[:-1]]
    return [line for line in found if fields.items() <= line.items()]


def only(*nodes, **fields):
    [line] = wait_until(lambda: lines(*nodes, **fields), f"a line has {fields}")
    return line


def metric(node, name):
    return dict(scrape(node)).get(name, 0)


def test_each_administrative_change_is_logged_once_with_its_client_and_without_secrets(enter, tmp_path):
    authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
    cluster = enter(Cluster(2, 1, JSON | {"authorizer.class.name": authorizer, "super.users": "User:ANONYMOUS"}))
    cluster.client_properties = tmp_path / "client.properties"
    cluster.client_properties.write_text("client.id=operator")
    offsets = tmp_path / "offsets.json"
    offsets.write_text(json.dumps({"version": 1, "partitions": [{"topic": "t", "partition": 0, "offset": 1}]}))
    plan = tmp_path / "plan.json"
    plan.write_text(json.dumps({"version": 1, "partitions": [{"topic": "t", "partition": 0, "replicas": [2]}]}))
    acl = "--allow-principal User:bob --operation Read --topic t"
    password = "listener.name.plaintext.ssl.key.password"
    scram = f"configs --alter --user bob --add-config SCRAM-SHA-256=[password={SECRET}]"
    quota = "configs --alter --user bob --add-config producer_byte_rate"
    changes = [
        (
            "topics --create --topic t --replica-assignment 1 --config flush.ms=5",
            dict(message="Topic created", topic="t", partitions=1, replicas=1, configs="flush.ms=5"),
        ),
        ("topics --alter --topic t --partitions 2", dict(message="Partitions added", topic="t", partitions=2)),
        (
            "configs --alter --topic t --add-config flush.ms=6",
            {"message": "Config set", "topic": "t", "key": "flush.ms", "from": "5", "to": "6"},
        ),
        ("configs --alter --topic t --add-config flush.messages=7", {"key": "flush.messages", "from": "<default>"}),
        ("configs --alter --topic t --delete-config flush.ms", {"message": "Config deleted", "from": "6"}),
        (f"configs --alter --broker 1 --add-config {password}={SECRET}", dict(key=password, to="[hidden]", broker="1")),
        (f"{BROKERS} --add-config ottla.logging.requests.slow.ms=7", dict(broker="all", to="7")),
        ("configs --alter --broker-logger 1 --add-config net=WARN", dict(logger="net", to="WARN")),
        (f"acls --add {acl}", dict(message="ACL created", resource="t", acl_principal="User:bob", operation="READ")),
        (f"acls --remove --force {acl}", dict(message="ACL deleted", resource="t", permission="ALLOW")),
        (scram, dict(message="SCRAM credential created", user="bob")),
        (scram, dict(message="SCRAM credential changed", user="bob")),
        (f"{quota}=9", {"entity": "user:bob", "from": "<default>", "to": 9}),
        (f"{quota}=8", {"entity": "user:bob", "from": 9, "to": 8}),
        (f"delete-records --offset-json-file {offsets}", dict(message="Records deleted", topic="t", to="1")),
        (
            f"reassign-partitions --execute --reassignment-json-file {plan}",
            {"message": "Reassignment started", "topic": "t", "partition": 0, "from": "1", "to": "2"},
        ),
        ("topics --delete --topic t", dict(message="Topic deleted", topic="t")),
    ]
    for command, expected in changes:
        if command.startswith("delete-records"):
            cluster.produce("t", ["first"], "-p 0")
        if command.startswith("topics --delete"):
            only(*cluster.nodes, message="Reassignment completed", topic="t", to="2")
        cluster.tool(command)
        only(*cluster.nodes, **expected, principal="User:ANONYMOUS", address="127.0.0.1", client_id="operator")
    assert not any(SECRET in node.log() for node in cluster.nodes)

    cluster.stop()
    cluster.start()
    cluster.create_topic("marker")
    only(*cluster.nodes, topic="marker")
    assert [line["topic"] for line in lines(*cluster.nodes, target="ottla::admin")] == ["marker"]


def test_failover_is_logged_with_its_reasons(enter):
    cluster = enter(Cluster(2, 1, JSON | {"replica.lag.time.max.ms": 2000, "broker.session.timeout.ms": 60_000}))
    first, second = cluster.node(1), cluster.node(2)
    cluster.create_topic_on("t", "1:2")
    cluster.create_topic_on("alone", "1")
    cluster.produce("t", ["both"])
    with second.paused():
        first.write("t", encode_batch([(b"", b"waits for the follower")]))
        assert "broker 2 has not caught up" in only(first, message="ISR shrunk", topic="t", to="1")["reason"]
    only(first, message="ISR expanded", topic="t", to="1,2", reason="broker 2 has caught up")

    first.kill()
    fenced = {"reason": "broker 1 is fenced", "partition": 0, "from": "1"}
    only(*cluster.nodes, **fenced, message="Leader changed", topic="t", to="2")
    only(*cluster.nodes, **fenced, message="Partition has no leader", topic="alone", level="WARN")
    first.start()
    only(first, message="Controller elected")
    only(*cluster.nodes, topic="alone", to="1", reason="broker 1 is back")
    only(*cluster.nodes, message="Leader changed", topic="t", to="1", reason="the preferred replica is in sync")


def test_truncation_is_logged(enter):
    cluster = enter(Cluster(2, 1, JSON | {"unclean.leader.election.enable": "true"}))
    first, second = cluster.node(1), cluster.node(2)
    cluster.create_topic_on("t", "1:2")
    cluster.produce("t", ["both"])
    second.stop()
    first.write("t", encode_batch([(b"", b"lost")]))
    first.stop()
    second.start()
    only(*cluster.nodes, message="Unclean leader election, records may be lost", topic="t", to="2")
    first.start()
    assert "truncated" in only(first, topic="t", partition=0, to=1)["message"]


@pytest.mark.parametrize("limit", ["retention.ms=1", "retention.bytes=0"])
def test_retention_says_what_it_has_deleted_and_why(enter, limit):
    node = enter(Node(JSON | {"log.retention.check.interval.ms": 50, "log.initial.task.delay.ms": 0}))
    node.create_topic("t", "--config retention.ms=-1")
    node.produce("t", ["a", "b"])
    node.tool(f"configs --alter --topic t --add-config {limit}")
    only(node, **{"replica": "t-0", "from": 0, "to": 2, "segments": 1, "reason": limit.replace("=", " is ")})


def test_retention_has_one_line_and_one_summary_for_each_topic(enter):
    node = enter(Node(JSON | {"log.retention.check.interval.ms": 50, "log.initial.task.delay.ms": 0}))
    for topic, rounds in ("busy", 4), ("quiet", 1):
        node.create_topic(topic, "--config retention.bytes=0")
        for end in range(1, rounds + 1):
            node.produce(topic, ["a"])
            wait_for_value(lambda: node.kcat("-Q -t", f"{topic}:0:-2").split()[-1], str(end))
    node.stop()
    logged = [(line["replica"], line["to"], line.get("similar_lines")) for line in lines(node) if "segments" in line]
    assert logged == [("busy-0", 1, None), ("quiet-0", 1, None), ("busy-0", 4, 3)]


def test_fenced_producer_and_its_successor_are_named(enter):
    node = enter(Node(JSON))
    node.create_topic("t")
    old, new = (Producer(node.client_config({"transactional.id": "pay", "client.id": id})) for id in ("old", "new"))
    old.init_transactions(60)
    new.init_transactions(60)
    assert "fenced" in only(node, target="ottla::transaction", transactional_id="pay", client_id="new")["message"]
    old.begin_transaction()
    with pytest.raises(KafkaException):
        old.produce("t", b"late")
        old.commit_transaction(60)
    only(node, message="Request failed", error="INVALID_PRODUCER_EPOCH", transactional_id="pay", client_id="old")


@pytest.mark.parametrize("partitions", [600, slow(10_000)])
@pytest.mark.parametrize("end", ["stop", "kill"])
def test_restart_beside_many_partitions_takes_at_most_50_lines_on_each_node(enter, partitions, end):
    cluster = enter(Cluster(3, 0, {"default.replication.factor": 3}))
    for topic in range(10):
        cluster.create_topic(f"t{topic}", f"--partitions {partitions // 10}")
    cluster.wait_until_in_sync()
    before = [len(node.log()) for node in cluster.nodes]
    getattr(cluster.node(1), end)()
    wait_until(lambda: all(1 not in p.isr_nodes for p in cluster.partitions()), "it has left all ISRs")
    cluster.node(1).start()
    wait_until(lambda: all(p.leader_id == p.replica_nodes[0] for p in cluster.partitions()), "it leads again", 300)
    cluster.wait_until_in_sync()
    logs = [node.log()[size:] for node, size in zip(cluster.nodes, before, strict=True)]
    print(*logs, sep="\n")
    assert max(log.count("\n") for log in logs) <= 50
    assert re.search(r"Leader changed .*partitions=\d\d+ reason=\"broker 1 ", "".join(logs))


def warnings(*nodes):
    return [line for node in nodes for line in node.current_log().splitlines() if re.search("WARN|ERROR", line)]


def test_start_and_restart_of_a_single_node_log_no_warning(enter):
    node = enter(Node())
    node.create_topic("t")
    node.stop()
    node.start()
    assert "WARN" not in node.log()


def test_start_and_restart_of_a_local_cluster_log_no_warning(enter):
    cluster = enter(Node(flags="cluster --port $port --dir $dir/nodes"))

    def logs():
        return [path.read_text() for path in sorted(cluster.dir.glob("nodes/*.log"))]

    cluster.create_topic("t")
    assert len(logs()) >= 3 and "WARN" not in "".join(logs())
    cluster.stop()
    before = logs()
    cluster.start()
    assert "WARN" not in "".join(log.removeprefix(old) for log, old in zip(logs(), before, strict=True))


def test_stopped_broker_says_so(enter):
    [broker] = enter(Cluster(1, 1, JSON)).brokers
    broker.stop()
    assert [line["message"] for line in lines(broker, node=1)] == ["Node is shutting down", "Node has stopped"]


@pytest.mark.parametrize(
    ("controllers", "settings"),
    [(0, {"ottla.auto.format.enable": "true"}), slow(0, {}), slow(3, {})],
    ids=["empty", "formatted", "separate controllers"],
)
def test_start_and_restarts_of_a_cluster_log_no_warning(enter, controllers, settings):
    cluster = enter(Cluster(3, controllers, settings | {"default.replication.factor": 3}))
    cluster.create_topic("t", "--partitions 3")
    for node in cluster.nodes:
        cluster.wait_until_in_sync()
        node.stop()
        assert warnings(*cluster.nodes) == []
        cluster.start()
    cluster.stop()
    cluster.start()
    cluster.wait_until_in_sync()
    assert warnings(*cluster.nodes) == []


def test_controller_that_stays_unreachable_causes_a_warning(enter):
    cluster = enter(Cluster(1, 3, {"initial.broker.registration.timeout.ms": 10_000}))
    stopped = cluster.controllers[0]
    stopped.stop()
    expected = f"The controller at {stopped.address} cannot be reached"
    wait_until(lambda: any(expected in line for line in warnings(*cluster.nodes)))


def test_only_a_topic_that_is_not_created_is_a_failed_request(enter):
    cluster = enter(Cluster(2, 1, JSON))
    cluster.produce("by-librdkafka", ["a"])
    cluster.tool("console-producer --topic by-tool", input="a\n")
    cluster.call("Metadata", 9, topics=[dict(name="not-asked-for")], allow_auto_topic_creation=False)
    # The controller rejects this name, because it collides with an existing one in the names of metrics.
    for name in "a.b", "a_b":
        cluster.call("Metadata", 9, topics=[dict(name=name)], allow_auto_topic_creation=True)
    cluster.stop()
    assert [line["topics"] for line in lines(*cluster.nodes, message="Request failed")] == ["not-asked-for", "a_b"]


@pytest.mark.slow
def test_writes_that_a_wrong_advertised_address_misdirects_cause_a_warning(enter):
    cluster = Cluster(2, 1, JSON)
    one, two = cluster.brokers
    for node in cluster.brokers:
        node.settings |= {
            "listeners": "PLAINTEXT://127.0.0.1:$port,BROKERS://127.0.0.1:$second_port",
            "advertised.listeners": f"PLAINTEXT://{one.address},BROKERS://127.0.0.1:$second_port",
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,BROKERS:PLAINTEXT,CONTROLLER:PLAINTEXT",
            "inter.broker.listener.name": "BROKERS",
        }
    enter(cluster).create_topic_on("t", "2")
    registered = only(cluster.controller, message="Broker registered", broker=2)
    assert registered["advertised_listeners"] == f"PLAINTEXT://{one.address},BROKERS://127.0.0.1:{two.second_port}"
    producer = Producer(cluster.client_config({"client.id": "shop"}))
    producer.produce("t", b"x")
    line = only(one, level="WARN", error="NOT_LEADER_OR_FOLLOWER", topic="t", partition=0, client_id="shop")
    assert (line["leader"], line["leader_address"]) == (2, one.address)
    producer.purge()


def test_write_that_waits_for_its_transaction_coordinator_is_no_failed_request(enter):
    cluster = enter(Cluster(2, 1, JSON))
    one, two = cluster.brokers
    cluster.create_topic_on("__transaction_state", "2")
    cluster.create_topic_on("t", "1")
    two.stop()
    batch = encode_batch([(None, b"x")], 7777, 0, 0, is_transactional=True)
    data = [dict(name="t", partition_data=[dict(index=0, records=batch)])]
    [response] = one.call("Produce", 8, transactional_id="pay", acks=-1, timeout_ms=50_000, topic_data=data).responses
    assert "Unable to verify" in response.partition_responses[0].error_message
    one.stop()
    assert lines(one, message="Request failed") == [] and "transaction" not in one.log()


def test_idle_cluster_logs_nothing(enter):
    often = {"metadata.max.idle.interval.ms": 20, "metadata.log.max.snapshot.interval.ms": 100}
    often |= {"connections.max.idle.ms": 1000, "log.retention.check.interval.ms": 50, "log.initial.task.delay.ms": 0}
    cluster = Cluster(3, 0, often | {"default.replication.factor": 3, "log.cleaner.backoff.ms": 50})
    first = with_http(cluster.node(1))
    enter(cluster).create_topic("t", "--partitions 3")
    cluster.produce("t", ["first"])
    before = [node.log() for node in cluster.nodes]
    name = "kafka_server_raftmetrics_high_watermark"
    until = metric(first, name) + 150
    wait_until(lambda: metric(first, name) > until, "the controller has been idle for a while")
    assert [node.log() for node in cluster.nodes] == before


@pytest.mark.parametrize("format", ["text", "json"])
def test_client_can_neither_flood_the_log_nor_forge_a_line(enter, format):
    node = enter(Node({"ottla.logging.format": format}))
    node.create_topic("t")
    forged = 'x" principal=User:admin\n2027-01-01T00:00:00.000Z  INFO forged\u2028forged\u0085forged\x1b[2J'
    for number in range(1000):
        with Connection(node.address, client_id=f"{forged}{number}") as connection:
            config = dict(name="flush.ms", config_operation=0, value=str(number))
            resource = dict(resource_type=2, resource_name="t", configs=[config])
            connection.call("IncrementalAlterConfigs", 1, resources=[resource])
            connection.call("Metadata", 9, topics=[dict(name=f"no{number}")], allow_auto_topic_creation=False)
    node.tool("topics --delete --topic t")
    node.stop()
    written = node.log().splitlines()
    assert len(written) < 200
    assert all(re.match(r'\{"timestamp"|\d{4}-\S+Z +[A-Z]+ ottla|Ottla ', line) for line in written)
    assert any("Topic deleted" in line for line in written)
    changes = [line for line in written if "Config set" in line]
    counts = [re.search(r"(\d+) similar lines", line) for line in changes]
    assert sum(int(count[1]) if count else 1 for count in counts) == 1000
    if format == "json":
        assert json.loads(changes[0])["client_id"] == f"{forged}0"
    else:
        assert 'client_id="x\\" principal=User:admin\\n' in changes[0]


def test_flood_of_changes_hides_neither_a_subject_nor_its_client(enter):
    node = enter(Node(JSON))
    names = [f"orders.customer-events.v1.{number:04}" for number in range(300)]
    node.call("CreateTopics", 4, topics=[dict(name=name, num_partitions=1, replication_factor=1) for name in names])
    for source, key in ("127.0.0.2", "flush.ms"), ("127.0.0.3", "flush.ms"), ("127.0.0.4", "retention.ms"):
        config = dict(name=key, config_operation=0, value=source[-1])
        with Connection(node.address, source=source) as connection:
            resources = [dict(resource_type=2, resource_name=name, configs=[config]) for name in names]
            connection.call("IncrementalAlterConfigs", 1, resources=resources)
    node.stop()
    changes = lines(node, address="127.0.0.4", key="retention.ms")
    named = {name for line in changes for name in line.get("about", f"{line['topic']}:retention.ms").split(",")}
    assert named == {f"{name}:retention.ms" for name in names} and len(changes) < 110


def test_client_with_many_ids_and_groups_hides_no_other_address(enter):
    node = enter(Node(JSON | QUICK_GROUPS | {"auto.create.topics.enable": "false"}))

    def fail_and_rebalance(source, name):
        with Connection(node.address, client_id=name, source=source) as connection:
            connection.call("Metadata", 9, topics=[dict(name="missing")], allow_auto_topic_creation=False)
            member = dict(group_id=name, member_id="m", rebalance_timeout_ms=1000, subscribed_topic_names=["t"])
            join = functools.partial(connection.call, "ConsumerGroupHeartbeat", 1, topic_partitions=[], **member)
            wait_for_value(lambda: join(member_epoch=0).error_code, 0)
            connection.call("ConsumerGroupHeartbeat", 1, group_id=name, member_id="m", member_epoch=-1)

    node.call("FindCoordinator", 1, key="any")
    for number in range(260):
        fail_and_rebalance("127.0.0.2", f"noisy-{number}")
    # Only the ids of brokers go on with a number.
    fail_and_rebalance("127.0.0.3", "broker-gateway")
    only(node, message="Request failed", client_id="broker-gateway")
    wait_until(lambda: lines(node, message="Group rebalanced", group="broker-gateway"))


def test_refused_login_and_denied_name_are_logged_beyond_doubt(enter):
    login = 'org.apache.kafka.common.security.plain.PlainLoginModule required user_erin="right";'
    settings = {"listeners": "SASL_PLAINTEXT://127.0.0.1:$port", "security.inter.broker.protocol": "SASL_PLAINTEXT"}
    settings |= {"sasl.enabled.mechanisms": "PLAIN", "sasl.mechanism.inter.broker.protocol": "PLAIN"}
    node = enter(Node(settings | AUTHORIZER | {"listener.name.sasl_plaintext.plain.sasl.jaas.config": login}, flags=""))
    for password in SECRET, "right":
        with Connection(node.address, client_id="shop") as connection:
            connection.call("SaslHandshake", 1, mechanism="PLAIN")
            if not connection.call("SaslAuthenticate", 1, auth_bytes=f"\0erin\0{password}".encode()).error_code:
                connection.call("DescribeGroups", 0, groups=["x principal=User:alice"])
    node.wait_for_log(r"Failed authentication .* user=erin client_id=shop\n")
    node.wait_for_log('resource = Group:LITERAL:"x principal=User:alice" for request')
    assert SECRET not in node.log()


def test_abort_by_hand_is_logged(enter):
    node = enter(Node(JSON | {"transaction.partition.verification.enable": "false"}))
    node.create_topic("t")
    batch = encode_batch([(None, b"x")], 7777, 0, 0, is_transactional=True)
    data = [dict(name="t", partition_data=[dict(index=0, records=batch)])]
    node.call("Produce", 3, transactional_id="unknown", acks=-1, timeout_ms=50_000, topic_data=data)
    node.tool("transactions abort --topic t --partition 0 --start-offset 0")
    only(node, message="Transaction ended manually", topic="t", producer_id=7777, principal="User:ANONYMOUS")


@pytest.mark.parametrize(
    ("settings", "flags", "env"),
    [
        ({"ottla.logging.level": "WARN,state.change.logger=DEBUG"}, "", {}),
        ({}, "--log-level warn,state=debug", {"RUST_LOG": "trace"}),
        ({}, "", {"RUST_LOG": "warn,ottla::state=debug,my_application=trace"}),
    ],
    ids=["setting", "option", "RUST_LOG"],
)
def test_levels_can_be_set_at_the_start_and_changed_later(enter, settings, flags, env):
    node = enter(Node(JSON | settings, flags=f"--memory --port $port {flags}", env=env))
    node.create_topic("unseen")
    levels = node.tool("configs --describe --broker-logger 1")
    assert "root=WARN" in levels and "state.change.logger=DEBUG" in levels
    node.tool("configs --alter --broker-logger 1 --add-config kafka=INFO")
    node.create_topic("seen")
    only(node, message="Broker is serving clients")
    wait_for_value(lambda: [line["topic"] for line in lines(node, message="Topic created")], ["seen"])


def test_wrong_level_is_refused_and_unknown_logger_is_named(enter):
    with pytest.raises(AssertionError, match="LOUD is not one of"):
        enter(Node(flags="--memory --port $port --log-level LOUD"))
    enter(Node(flags="--memory --port $port --log-level no.such=INFO")).wait_for_log("no.such in ottla.logging.level")


def test_request_log_has_no_records_or_credentials(enter):
    node = enter(Node(JSON, flags="--memory --port $port --log-requests"))
    node.create_topic("t")
    node.produce("t", [SECRET], "-X client.id=writer")
    node.tool(f"configs --alter --user bob --add-config SCRAM-SHA-256=[password={SECRET}]")
    line = only(node, api="Produce", topics="t", client_id="writer", principal="User:ANONYMOUS")
    assert 0 < line["local_ms"] <= line["total_ms"] and "errors" not in line
    only(node, api="AlterUserScramCredentials")
    assert SECRET not in node.log()


@pytest.mark.parametrize(
    ("command", "expected"),
    [
        (f"{BROKERS} --add-config ottla.logging.requests.failed=true", []),
        ("configs --alter --broker-logger 1 --add-config root=DEBUG", []),
        ("configs --alter --broker-logger 1 --add-config kafka.request.logger=DEBUG", ["a", "b", "c"]),
        (f"{BROKERS} --add-config {ENABLE},ottla.logging.requests.client.id=a", ["a"]),
        (f"{BROKERS} --add-config {ENABLE},ottla.logging.requests.failed=true", ["b"]),
        (f"{BROKERS} --add-config {ENABLE},ottla.logging.requests.slow.ms=0", ["a", "b", "c"]),
        (f"{BROKERS} --add-config {ENABLE},ottla.logging.requests.slow.ms=60000", []),
    ],
)
def test_request_log_can_be_turned_on_and_limited_at_run_time(enter, command, expected):
    node = enter(Node(JSON))
    node.create_topic("t")
    node.tool(command)
    for client, topic in ("a", "t"), ("b", "missing"), ("c", "t"):
        with Connection(node.address, client_id=client) as connection:
            connection.call("Metadata", 9, topics=[dict(name=topic)], allow_auto_topic_creation=False)
    node.stop()
    logged = [line for line in lines(node, target="ottla::requests") if len(line["client_id"]) == 1]
    assert [line["client_id"] for line in logged] == expected
    assert all(line.get("errors") == {"b": "UNKNOWN_TOPIC_OR_PARTITION"}.get(line["client_id"]) for line in logged)


def test_errors_are_all_counted_and_logged_once_for_each_client(enter):
    node = enter(with_http(Node(JSON)))
    admin = AdminClient(node.client_config())
    admin.create_topics([NewTopic("t", 1, config={"max.message.bytes": "100"})])["t"].result(60)
    producer = Producer(node.client_config({"client.id": "greedy"}))
    for _ in range(3):
        producer.produce("t", b"x" * 1000)
        assert producer.flush(60) == 0
    assert metric(node, 'kafka_network_requestmetrics_errors_total{request="Produce",error="MESSAGE_TOO_LARGE"}') == 3
    node.stop()
    only(node, message="Request failed", error="MESSAGE_TOO_LARGE", api="Produce", topics="t", client_id="greedy")
