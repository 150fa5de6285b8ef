"""`ottla balance` and `ottla decommission` on real clusters. crates/balance tests the planner on random ones."""

import collections
import json
import re
import subprocess
from signal import SIGINT

import pytest

from harness import KAFKA, Cluster, Kafka, ottla, run, wait_for_value, wait_until
from harness.batches import encode_batch
from harness.disks import SmallDisk
from harness.node import fetch_kafka
from harness.settings import broker_sessions
from support.replication import SETTINGS, assert_identical_replicas
from support.transactions import TOPICS, TRANSACTIONS, assert_exactly_once, start_clients

# A throttle lets one fetch through before it holds back.
SMALL_FETCHES = {"replica.fetch.max.bytes": 20_000}
SLOWLY = "--execute --throttle 1KB"
NOT_ENOUGH_REPLICAS = 19


def fill(cluster, topic, replicas, partitions=1, batches=20, options=""):
    """Creates a topic whose partitions have batches of 20 kB."""
    leader = cluster.node(int(replicas[0]))
    leader.create_topic_on(topic, replicas, partitions, options)
    for _ in range(batches):
        leader.write(topic, encode_batch([(None, bytes(20_000))]), partitions)


def write_error(cluster, topic):
    """The error code of a write to partition 0 with acks=all."""
    data = [dict(name=topic, partition_data=[dict(records=encode_batch([(None, b"record")]))])]
    [response] = cluster.leader(topic).call("Produce", 3, acks=-1, timeout_ms=50_000, topic_data=data).responses
    return response.partition_responses[0].error_code


def replica_counts(cluster, topic=None):
    return collections.Counter(id for partition in cluster.partitions(topic) for id in partition.replica_nodes)


def moves(cluster):
    return [
        move for topic in cluster.call("ListPartitionReassignments", 0, topics=None).topics for move in topic.partitions
    ]


def throttles(cluster):
    configs = cluster.tool("configs --describe --entity-type topics") + cluster.tool(
        "configs --describe --entity-type brokers"
    )
    return set(re.findall(r" (\w+\.replication\.throttled\.\w+=\S+) sensitive", configs))


def registered(cluster):
    return {broker.broker_id for broker in cluster.call("DescribeCluster", 2, include_fenced_brokers=True).brokers}


def advice(cluster):
    """The commands that the doctor names, without the address."""
    findings = json.loads(cluster.tool("doctor --output json", check=False))
    return {found["problem"]: re.sub(r" --bootstrap-server \S+", "", found["command"] or "") for found in findings}


def assert_refused(cluster, command, reason):
    with pytest.raises(RuntimeError, match=f"(?s)status 1:.*{reason}"):
        cluster.tool(command, "--execute")


def output_and_errors(cluster, command, **options):
    return cluster.tool(command, stderr=subprocess.STDOUT, **options)


def kill(cluster, id):
    cluster.node(id).kill()
    for broker in cluster.running_brokers():
        wait_until(lambda: id not in [found.node_id for found in broker.metadata().brokers], "it is fenced")


def test_a_fourth_broker_gets_a_quarter_although_the_command_is_interrupted(enter):
    cluster = enter(Cluster(4, settings=SMALL_FETCHES))
    fill(cluster, "t", "1:2:3", 8)
    assert advice(cluster)["empty brokers"] == "ottla balance"
    plan = cluster.tool("balance")
    assert re.search(r"\n4 +- +0 -> 6 +0 -> 2 +0 B -> 2.4 MB\n", plan)
    assert "To even out bytes: 6 partitions, 2.4 MB to copy" in plan

    command = enter(cluster.spawn_tool("balance", SLOWLY))
    command.wait_for_log(r"Copied 0% of 2.4 MB, \d partitions and 40 min left")
    assert command.stop(SIGINT) == 130
    wait_until(lambda: "follower.replication.throttled.rate=1000" in throttles(cluster))
    assert len(moves(cluster)) == 6
    assert "leftover throttles" not in advice(cluster)

    with cluster.spawn_tool("balance --execute") as command:
        command.wait_for_log(r"Already moving: 6 partitions\nCopied .* min left")
    with cluster.spawn_tool("balance --watch --throttle 50MB") as command:
        command.wait_for_log("Watching")
    assert replica_counts(cluster) == {1: 6, 2: 6, 3: 6, 4: 6}
    assert sorted(cluster.leaders("t")) == [1, 1, 2, 2, 3, 3, 4, 4]
    assert not throttles(cluster)
    assert "Nothing to move." in cluster.tool("balance")


@pytest.mark.needs("kafka")
def test_kafkas_tool_carries_out_a_plan_that_repairs_racks(enter, tmp_path):
    cluster = Cluster(3)
    for broker, rack in zip(cluster.brokers, "aab"):
        broker.settings["broker.rack"] = rack
    fill(enter(cluster), "t", "1:2", 4)
    assert advice(cluster)["partitions in too few racks"] == "ottla balance"
    (tmp_path / "plan").write_text(cluster.tool("balance --output json"))
    cluster.kafka_tool("reassign-partitions --execute --throttle 99000000 --reassignment-json-file", tmp_path / "plan")
    wait_for_value(lambda: replica_counts(cluster), {1: 2, 2: 2, 3: 4})
    assert advice(cluster)["leftover throttles"] == "ottla reassign-partitions remove-throttles"
    cluster.tool("balance --execute")
    assert not throttles(cluster)
    assert_refused(cluster, "decommission --broker 3", "t-0: its replicas would be in fewer racks")


def test_the_replication_factor_changes_and_a_permanent_throttle_stays(enter):
    cluster = enter(Cluster(3))
    options = "--config min.insync.replicas=2 --config leader.replication.throttled.replicas=*"
    fill(cluster, "t", "1:2", 3, options=options)
    cluster.tool("configs --alter --broker 1 --add-config leader.replication.throttled.rate=77000000")
    assert_refused(cluster, "balance --topic t --replication-factor 1", "min.insync.replicas, which is 2")
    assert_refused(cluster, "balance --topic t --replication-factor 4", "needs more brokers")
    assert_refused(cluster, "balance --topic x --replication-factor 2", "does not exist")
    cluster.tool("balance --topic t --replication-factor 3 --execute")
    assert replica_counts(cluster) == {1: 3, 2: 3, 3: 3}
    assert throttles(cluster) == {
        "leader.replication.throttled.replicas=*",
        "leader.replication.throttled.rate=77000000",
    }
    kill(cluster, 2)
    assert_refused(cluster, "balance", "Broker 2 is down")
    cluster.tool("balance --topic t --replication-factor 2 --execute")
    assert replica_counts(cluster) == {1: 3, 3: 3}


def test_a_new_broker_gets_its_part_of_a_small_topic(enter):
    cluster = enter(Cluster(2))
    fill(cluster, "large", "1:2", 6, batches=50)
    fill(cluster, "small", "1:2", 6, batches=1)
    cluster.create_topic_on("empty", "1:2", 30)
    cluster.add_broker()
    cluster.start()
    plan = json.loads(cluster.tool("balance --output json"))["partitions"]
    arriving = collections.Counter(move["topic"] for move in plan if 3 in move["replicas"])
    assert arriving == {"large": 4, "small": 4, "empty": 20}


def test_a_lost_rack_is_given_up_if_the_user_asks_for_it(enter):
    cluster = Cluster(3)
    for broker, rack in zip(cluster.brokers, "aab"):
        broker.settings["broker.rack"] = rack
    fill(enter(cluster), "t", "1:3", batches=1)
    kill(cluster, 3)
    assert_refused(cluster, "decommission --broker 3", "fewer racks.*--allow-fewer-racks")
    cluster.tool("decommission --broker 3 --execute --allow-fewer-racks")
    assert replica_counts(cluster) == {1: 1, 2: 1}


@pytest.mark.parametrize(
    "controller", ["ottla", pytest.param("kafka", marks=[pytest.mark.slow, pytest.mark.needs("kafka")])]
)
def test_topics_with_fewer_replicas_than_the_minimum_accept_writes_while_they_move(controller, enter):
    settings = {"min.insync.replicas": 3, "offsets.topic.replication.factor": 1, "offsets.topic.num.partitions": 1}
    cluster = enter(Cluster(3, controller, settings))
    targets = {"moved": [3], "grown": [1, 2, 3], "pair": [1, 2, 3], "cancelled": [3]}
    for topic in targets:
        fill(cluster, topic, "1:2" if topic == "pair" else "1", batches=1)
    cluster.create_topic_on("__consumer_offsets", "1")
    offsets = [dict(name="moved", partitions=[dict(partition_index=0, committed_offset=1)])]

    def commit():
        response = cluster.node(1).call("OffsetCommit", 2, group_id="g", topics=offsets)
        return response.topics[0].partitions[0].error_code

    wait_for_value(commit, 0)
    assert "Warning" not in output_and_errors(cluster, "decommission --broker 1")
    # The copies to a stopped broker last for as long as the test needs.
    cluster.node(3).stop()
    for topic, replicas in (targets | {"__consumer_offsets": [3]}).items():
        cluster.reassign(topic, replicas)
    wait_for_value(lambda: replica_counts(cluster)[3], 5)
    cluster.wait_for_isr("grown", [1, 2])
    assert {topic: write_error(cluster, topic) for topic in targets} == dict.fromkeys(targets, 0)
    assert commit() == 0
    assert "partitions under min.insync.replicas" not in advice(cluster)

    cluster.reassign("cancelled", None)
    cluster.start()
    wait_for_value(lambda: moves(cluster), [])
    cluster.wait_until_in_sync()
    for topic in targets:
        wait_for_value(lambda: cluster.tool("get-offsets --topic", topic).strip(), f"{topic}:0:2")
    # The higher minimum applies from now on.
    cluster.node(3).stop()
    cluster.wait_for_isr("grown", [1, 2])
    wait_for_value(lambda: write_error(cluster, "grown"), NOT_ENOUGH_REPLICAS)


@pytest.mark.slow
@pytest.mark.needs("kafka")
def test_a_move_that_blocks_writes_on_kafka_gets_a_warning_and_no_watcher(enter):
    cluster = enter(Cluster("kafka ottla", settings={"min.insync.replicas": 2}))
    cluster.create_topic_on("strict", "1", 4)
    cluster.create_topic_on("lenient", "1", 4, "--config min.insync.replicas=1")
    wait_for_value(lambda: write_error(cluster, "strict"), 0)
    for command in "balance", "balance --topic strict --replication-factor 2", "decommission --broker 1":
        assert "Warning: this plan blocks writes to strict. " in output_and_errors(cluster, command)
    with cluster.spawn_tool("balance --watch") as watcher:
        watcher.wait_for_log("(?s)Not moving strict.*Watching again")
    assert (replica_counts(cluster, "strict"), replica_counts(cluster, "lenient")) == ({1: 4}, {2: 4})
    cluster.node(2).stop()
    cluster.reassign("strict", [2])
    wait_until(lambda: "partitions under min.insync.replicas" in advice(cluster))
    wait_for_value(lambda: write_error(cluster, "strict"), NOT_ENOUGH_REPLICAS)


@pytest.mark.needs("user-namespaces")
def test_a_small_disk_is_not_filled(enter):
    cluster = Cluster(2)
    cluster.node(2).settings |= {"log.dirs": enter(SmallDisk(4)).path / "data", "metadata.log.dir": "$dir/quorum"}
    fill(enter(cluster), "t", "1", 10, batches=50)
    assert_refused(cluster, "decommission --broker 1", "free disk space")
    cluster.tool("balance --execute")
    assert replica_counts(cluster) == {1: 7, 2: 3}


def test_four_nodes_become_three_that_survive_a_failure(enter):
    cluster = enter(Cluster(4, 0, {"controller.quorum.auto.join.enable": "true"}))
    fill(cluster, "t", "4:1:2")
    assert_refused(cluster, "decommission --broker 3,4", "quorum would lose its majority")
    assert_refused(cluster, "decommission --broker 9", "no broker 9")
    command = enter(cluster.spawn_tool("decommission --broker 4 --execute"))
    command.wait_for_log("Broker 4 is empty and can be stopped")
    assert_refused(cluster, "decommission --broker 3", "quorum would lose its majority")
    cluster.create_topic("new", "--partitions 8 --replication-factor 2")
    assert 4 not in replica_counts(cluster)
    cluster.remove_broker(cluster.node(4))
    assert command.finish() == 0
    wait_for_value(lambda: registered(cluster), {1, 2, 3})
    kill(cluster, 3)
    fill(cluster, "later", "1:2")
    wait_for_value(lambda: advice(cluster).get("lagging quorum voters"), "ottla decommission --broker 3")


def test_a_quorum_is_weakened_only_if_the_user_asks_for_it(enter):
    cluster = enter(Cluster(3, 0))
    fill(cluster, "t", "3:1", batches=1)
    with pytest.raises(RuntimeError, match="(?s)status 1:.*from 3 to 2 voters") as refusal:
        cluster.tool("decommission --broker 3")
    [add_voter] = re.findall(r"ottla (metadata-quorum .*)", str(refusal.value))
    assert_refused(cluster, "decommission --broker 3", "--allow-weaker-quorum")
    assert replica_counts(cluster) == {1: 1, 3: 1}
    assert "cordoned" not in cluster.tool("balance")

    cluster.remove_broker(cluster.node(3))
    wait_until(lambda: "lagging quorum voters" in advice(cluster))
    assert_refused(cluster, "decommission --broker 3", "from 3 to 2 voters")
    cluster.tool("decommission --broker 3 --execute --allow-weaker-quorum")
    assert "metadata-quorum add-controller" in advice(cluster)["only two quorum voters"]

    successor = cluster.add_broker(roles="broker,controller")
    cluster.start()
    run(ottla(), add_voter.replace("/etc/ottla/server.properties", str(successor.config_file)))
    assert "only two quorum voters" not in advice(cluster)


def test_a_dead_broker_is_removed_unless_it_has_the_only_copy(enter):
    cluster = enter(Cluster(3, settings=SMALL_FETCHES))
    fill(cluster, "t", "3:1")
    fill(cluster, "only", "3")
    kill(cluster, 3)
    assert_refused(cluster, "decommission --broker 3", "only-0: .* would lose data")
    cluster.tool("topics --delete --topic only")
    fill(cluster, "arriving", "1")
    cluster.reassign("arriving", [3])
    cluster.tool("decommission --broker 3 --execute")
    assert replica_counts(cluster) == {1: 2, 2: 1}
    wait_for_value(lambda: registered(cluster), {1, 2})


def test_a_voter_of_a_static_quorum_is_emptied_only_if_it_is_dead(enter):
    cluster = enter(Cluster(3, 0, static_quorum=True))
    fill(cluster, "t", "3:1")
    assert_refused(cluster, "decommission --broker 3", "quorum is static")
    kill(cluster, 3)
    wait_until(lambda: "lagging quorum voters" in advice(cluster))
    cluster.tool("decommission --broker 3 --execute")
    assert replica_counts(cluster) == {1: 1, 2: 1}


def test_a_dead_broker_that_returns_is_cordoned(enter):
    cluster = enter(Cluster(3, settings=SMALL_FETCHES))
    fill(cluster, "t", "3:1")
    kill(cluster, 3)
    command = enter(cluster.spawn_tool("decommission --broker 3", SLOWLY))
    wait_until(lambda: moves(cluster))
    cluster.start()
    cluster.tool("topics --delete --topic t")
    command.wait_for_log("can be stopped")
    wait_until(lambda: "cordoned" in cluster.tool("balance"), timeout=30)


@pytest.mark.slow
@pytest.mark.needs("kafka")
def test_a_move_that_kafka_refuses_leaves_advice_and_no_throttle(enter):
    cluster = enter(Cluster(3, "kafka", kafka=fetch_kafka(Kafka("4.4.0"))))
    fill(cluster, "t", "1:2")
    cluster.tool("configs --alter --broker 1 --add-config cordoned.log.dirs=*")
    probe = dict(name="probe", num_partitions=1, replication_factor=3)
    wait_until(lambda: cluster.call("CreateTopics", 5, topics=[probe], validate_only=True).topics[0].error_code)
    assert_refused(cluster, "decommission --broker 2", "Decommission all cordoned brokers together")
    wait_for_value(lambda: throttles(cluster), set())


def test_a_broker_is_not_called_empty_while_acls_hide_a_topic(enter):
    authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
    cluster = enter(
        Cluster(2, settings={"authorizer.class.name": authorizer, "allow.everyone.if.no.acl.found": "true"})
    )
    fill(cluster, "hidden", "2")
    cluster.tool("acls --add --topic hidden --allow-principal User:other")
    wait_for_value(cluster.partitions, [])
    assert_refused(cluster, "decommission --broker 2", "Not authorized to describe all topics")


def test_no_cordon_outlives_a_cancellation_or_a_removal(enter):
    cluster = enter(Cluster(2, settings=SMALL_FETCHES))
    fill(cluster, "t", "2", 2)
    with cluster.spawn_tool("decommission --broker 2", SLOWLY):
        wait_until(lambda: moves(cluster) and "cordoned" in cluster.tool("balance"))
    cluster.tool("decommission --broker 2 --cancel")
    assert (replica_counts(cluster), throttles(cluster)) == ({2: 2}, set())
    assert "cordoned" not in cluster.tool("balance")
    assert "can be stopped" in cluster.tool("decommission --broker 2 --execute --no-wait")
    cluster.remove_broker(cluster.node(2))
    assert "is unregistered" in cluster.tool("decommission --broker 2 --execute")
    cluster.tool("decommission --broker 2 --execute --no-wait")
    assert cluster.add_broker().id == 2
    cluster.start()
    assert "cordoned" not in cluster.tool("balance")


def test_the_watcher_moves_replicas_for_new_and_cordoned_brokers_but_not_for_restarts(enter, scale):
    cluster = enter(Cluster(2))
    fill(cluster, "t", "1:2", 6)
    watcher = enter(cluster.spawn_tool("balance --watch"))
    cluster.add_broker()
    cluster.start()
    watcher.wait_for_log("Watching again")
    assert replica_counts(cluster) == {1: 4, 2: 4, 3: 4}
    before = [(partition.replica_nodes, partition.leader_id) for partition in cluster.partitions()]
    for broker in cluster.brokers[: scale(1, 3)]:
        broker.stop()
        watcher.wait_for_log(f"Broker {broker.id} is down")
        cluster.start()
        cluster.wait_until_in_sync()
    # The controller gives the leaders back, long before its periodic election.
    wait_for_value(
        lambda: [(partition.replica_nodes, partition.leader_id) for partition in cluster.partitions()], before
    )
    assert watcher.log().count("BROKER") == 1
    cluster.tool("configs --alter --broker 1 --add-config cordoned.log.dirs=*")
    wait_for_value(lambda: (replica_counts(cluster), throttles(cluster)), ({2: 6, 3: 6}, set()))


@pytest.mark.slow
def test_leaders_do_not_return_early_if_the_operator_has_decided(enter):
    cases = [{"leader.imbalance.check.interval.seconds": 300}, {"auto.leader.rebalance.enable": "false"}, {}]
    clusters = [enter(Cluster(2, settings=settings)) for settings in cases]
    # The second restart of the last cluster gives the others ample time.
    for cluster in [*clusters, clusters[-1]]:
        cluster.create_topic_on("t", "1:2", options="--if-not-exists")
        cluster.node(1).stop()
        cluster.start()
        wait_for_value(lambda: cluster.leaders("t"), [1 if cluster is clusters[-1] else 2])
    assert [cluster.leaders("t") for cluster in clusters] == [[2], [2], [1]]


@pytest.mark.slow
@pytest.mark.needs("kafka", "kcat")
@pytest.mark.parametrize(
    ("kinds", "version"),
    [
        ("ottla", KAFKA.version),
        ("kafka", KAFKA.version),
        ("ottla-kafka", KAFKA.version),
        ("kafka-ottla", "3.9.1"),
        ("kafka-ottla", "4.4.0"),
    ],
)
def test_three_brokers_become_five_and_three_again_under_transactions_and_kills(kinds, version, enter, rng):
    controller, *brokers = (kinds.split("-") * 6)[:6]
    settings = SETTINGS | TRANSACTIONS | SMALL_FETCHES | broker_sessions(6000)
    cluster = enter(Cluster(brokers[:3], controller, settings, kafka=fetch_kafka(Kafka(version))))
    cluster.create_topic("bulk", "--partitions 10")
    # This waits for the leaders. If Kafka refuses a producer's first batch and accepts the second, the first is lost.
    assert cluster.consume("bulk") == []
    records = [f"{number:010000}" for number in range(2000)]
    cluster.produce(
        "bulk", records, "-X batch.size=30000 -X sticky.partitioning.linger.ms=0 -X enable.idempotence=true"
    )
    clients = start_clients(cluster, enter, rng)

    def wait_for_commits():
        def commits(client):
            if not client.is_running():
                client.launch()
            return sum(client.commits())

        for client in clients[:2]:
            before = commits(client)
            wait_until(lambda: min(map(commits, clients[:-1])) and commits(client) > before, f"{client} commits", 180)

    def run_through_kills(arguments):
        """Each victim dies while replicas are being copied."""
        with cluster.spawn_tool(arguments, SLOWLY):
            wait_until(lambda: moves(cluster))
        command = enter(cluster.spawn_tool(arguments, SLOWLY))
        command.wait_for_log("Copied")
        for role in "removing_replicas", "adding_replicas", "controller":
            move = rng.choice(wait_until(lambda: moves(cluster)))
            victim = cluster.controller if role == "controller" else cluster.node(getattr(move, role)[0])
            victim.kill()
            cluster.start()
            wait_for_commits()
        cluster.tool("topics --delete --if-exists --topic passing")
        cluster.create_topic("passing", "--partitions 5")
        command.assert_running()
        command.kill()
        return enter(cluster.spawn_tool(arguments, "--execute --throttle 50MB"))

    wait_for_commits()
    for kind in brokers[3:]:
        cluster.add_broker(kind)
    cluster.start()
    assert run_through_kills("balance").finish() == 0
    assert all(5 <= replica_counts(cluster, "bulk")[id] <= 7 for id in range(1, 6))
    assert not throttles(cluster)

    command = run_through_kills("decommission --broker 1,4")
    for id in 1, 4:
        command.wait_for_log(f"Broker {id} is empty and can be stopped")
        assert id not in replica_counts(cluster)
        cluster.remove_broker(cluster.node(id))
    assert command.finish() == 0
    assert {frozenset(partition.replica_nodes) for partition in cluster.partitions()} == {frozenset([2, 3, 5])}
    assert not throttles(cluster)
    wait_for_commits()
    assert_exactly_once(cluster, clients)
    assert sorted(cluster.consume("bulk")) == records
    cluster.stop()
    assert_identical_replicas(cluster, "bulk", *TOPICS, "__transaction_state", "__consumer_offsets")
