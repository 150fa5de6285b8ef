"""Metrics that need several brokers or real clients: lag, replication, transactions, and the cleaner."""

import re
import time

import pytest

from harness import Cluster, Node, wait_for_value, wait_until
from harness.batches import encode_batch
from harness.settings import broker_sessions
from harness.web import scrape, with_http
from support.prometheus import name_of, value, values

TEN_RECORDS = encode_batch([(b"key", b"x")] * 10)
EXPORTER_NAMES = "kafka_(brokers|broker_info|topic_partitions|topic_partition_.*|consumergroup_.*)"


def commit(coordinator, group, topic, offsets):
    partitions = [dict(partition_index=index, committed_offset=offset) for index, offset in offsets.items()]

    def errors():
        response = coordinator.call("OffsetCommit", 7, group_id=group, topics=[dict(name=topic, partitions=partitions)])
        return {partition.error_code for partition in response.topics[0].partitions}

    wait_for_value(errors, {0})


def by_partition(name, nodes):
    return {int(re.search(r'partition="(\d+)"', labels)[1]): found for labels, found in values(name, *nodes).items()}


@pytest.mark.needs("kcat")
def test_lag_covers_partitions_on_other_brokers_and_says_what_it_lacks(enter):
    # A paused broker stays the leader.
    settings = {"broker.session.timeout.ms": 300_000, "ottla.fast.failover.enable": "false"}
    cluster = enter(with_http(Cluster(4, settings=settings)))
    one, two, _, _ = cluster.brokers
    cluster.create_topic_on("__consumer_offsets", "1:3:4")
    cluster.create_topic("t", "--replica-assignment 1:2:3,2:3:4,3:4:1,4:3:2,4:1:2")
    cluster.create_topic("unread")
    for partition in range(5):
        cluster.produce("t", ["x"] * 100, f"-p {partition}")
    commit(one, "g", "t", {0: 10, 1: 20, 2: 30, 3: 100})
    group = 'consumergroup="g",topic="t"'

    # Like kafka_exporter: -1 for the other partitions of a topic that the group reads, and nothing for other topics.
    lags = {0: 90, 1: 80, 2: 70, 3: 0, 4: -1}
    wait_for_value(lambda: by_partition("kafka_consumergroup_lag", cluster.nodes), lags)
    assert by_partition("kafka_consumergroup_current_offset", cluster.nodes) == {0: 10, 1: 20, 2: 30, 3: 100, 4: -1}
    assert values("kafka_consumergroup_lag_sum", *cluster.nodes) == {group: 240}
    assert values("kafka_consumergroup_current_offset_sum", *cluster.nodes) == {group: 159}
    assert values("ottla_consumergroup_lag_unknown_partitions", *cluster.nodes) == {}

    with two.paused():
        began = time.monotonic()
        assert by_partition("kafka_consumergroup_lag", [one]) == {0: 90, 2: 70, 3: 0, 4: -1}
        assert time.monotonic() - began < 10, "Prometheus would have given up"
        assert values("ottla_consumergroup_lag_unknown_partitions", one) == {group: 1}
        assert values("kafka_consumergroup_lag_sum", one) == {}
    wait_for_value(lambda: by_partition("kafka_consumergroup_lag", [one]), lags)


def test_one_setting_turns_off_the_series_of_kafka_exporter_and_no_others(enter):
    node = enter(with_http(Node()))
    node.create_topic_on("__consumer_offsets", "1")
    node.create_topic("t")
    commit(node, "g", "t", {0: 0})

    def names():
        return {name_of(series) for series, _ in scrape(node)}

    before = names()
    of_exporter = {name for name in before if re.fullmatch(EXPORTER_NAMES, name)}
    assert {"kafka_brokers", "kafka_consumergroup_lag", "kafka_topic_partition_leader"} < of_exporter
    node.tool("configs --alter --broker-defaults --add-config ottla.metrics.kafka.exporter.enable=false")
    wait_for_value(lambda: before - names(), of_exporter)


def test_broker_info_has_the_address_for_clients(enter):
    settings = {
        "listeners": "PLAINTEXT://127.0.0.1:$port,CLIENTS://127.0.0.1:$second_port",
        "advertised.listeners": "PLAINTEXT://127.0.0.1:$port,CLIENTS://wrong.example:9092",
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CLIENTS:PLAINTEXT,CONTROLLER:PLAINTEXT",
    }
    [broker] = enter(with_http(Cluster(1, broker_settings=settings))).brokers
    assert values("kafka_broker_info", broker) == {'address="wrong.example:9092",id="1"': 1}
    assert values("ottla_advertised_listener_info", broker) == {
        f'address="{broker.address}",id="1",listener="PLAINTEXT"': 1,
        'address="wrong.example:9092",id="1",listener="CLIENTS"': 1,
    }


@pytest.mark.needs("kcat")
def test_followers_cause_no_errors_when_topics_come_and_go(enter):
    cluster = enter(with_http(Cluster(3, settings={"default.replication.factor": 3})))
    for topic in "abcde":
        cluster.create_topic(topic, "--partitions 6")
        cluster.tool("topics --alter --partitions 9 --topic", topic)
        cluster.produce(topic, ["x"])
        cluster.tool("topics --delete --topic", topic)
    assert [series for series, _ in scrape(*cluster.brokers) if re.search('"Fetch".*UNKNOWN_TOPIC', series)] == []


def test_replication_has_bytes_isr_changes_and_the_lag_of_a_follower(enter):
    cluster = enter(with_http(Cluster(2, settings=broker_sessions(6000) | {"replica.fetch.max.bytes": 1})))
    one, two = cluster.brokers
    cluster.create_topic_on("t", "1:2", options="--config follower.replication.throttled.replicas=*")

    def isr_changes(node):
        return [value(f"kafka_server_replicamanager_isr{change}_total", node) for change in ("shrinks", "expands")]

    def copied_bytes(node):
        return [value(f"kafka_server_brokertopicmetrics_replicationbytes{way}_total", node) for way in ("in", "out")]

    one.write("t", TEN_RECORDS)
    assert (copied_bytes(one), copied_bytes(two)) == ([0, len(TEN_RECORDS)], [len(TEN_RECORDS), 0])
    assert isr_changes(one) == [0, 0]
    one.tool("configs --alter --broker 2 --add-config follower.replication.throttled.rate=1")
    two.stop()
    wait_for_value(lambda: isr_changes(one), [1, 0])
    for _ in range(20):
        one.write("t", TEN_RECORDS)
    two.start()

    def lags():
        end = value("kafka_log_log_logendoffset", two)
        each = by_partition("kafka_server_fetcherlagmetrics_consumerlag", [two])
        return end + each.get(0, 0), end + value("kafka_server_replicafetchermanager_maxlag", two), end < 210

    wait_until(lambda: values("kafka_log_log_logendoffset", two))
    wait_for_value(lags, (210, 210, True))
    one.tool("configs --alter --broker 2 --delete-config follower.replication.throttled.rate")
    wait_for_value(lambda: isr_changes(one), [1, 1])
    assert isr_changes(two) == [0, 0]
    assert value("kafka_server_replicafetchermanager_maxlag", two) == 0


def test_a_transaction_without_an_end_is_late_and_names_its_producer(enter):
    settings = {"transaction.partition.verification.enable": "false", "transaction.max.timeout.ms": 1000}
    node = enter(with_http(Node(settings)))
    node.create_topic("t")
    batch = encode_batch([(None, b"x")] * 3, 7777, 0, 0, is_transactional=True)
    data = [dict(name="t", partition_data=[dict(index=0, records=batch)])]
    late = "kafka_server_replicamanager_partitionswithlatetransactionscount"
    assert value(late, node) == 0
    node.call("Produce", 3, transactional_id="unknown", acks=-1, timeout_ms=50_000, topic_data=data)
    node.write("t", TEN_RECORDS)
    assert value("kafka_cluster_partition_laststableoffsetlag", node) == 13
    wait_for_value(lambda: value(late, node), 1)
    assert values("ottla_partition_transaction_idle_seconds", node)['topic="t",partition="0",producer_id="7777"'] >= 10
    node.tool("transactions abort --topic t --partition 0 --start-offset 0")
    wait_for_value(lambda: value("kafka_cluster_partition_laststableoffsetlag", node), 0)
    assert (value(late, node), values("ottla_partition_transaction_idle_seconds", node)) == (0, {})


def test_the_cleaner_flushes_and_the_process_are_measured(enter):
    began = time.time()
    node = enter(with_http(Node({"log.cleaner.backoff.ms": 100})))
    started = value("process_start_time_seconds", node)
    assert began <= started <= time.time()
    settings = "--config cleanup.policy=compact --config internal.segment.bytes=200 --config flush.messages=1"
    node.create_topic("t", settings)
    assert value("kafka_log_logcleaner_max_clean_time_secs", node) == 0
    for _ in range(3):
        node.write("t", TEN_RECORDS)
    assert value("kafka_log_logflushstats_logflushrateandtimems_count", node) >= 3
    assert values("kafka_log_logflushstats_logflushrateandtimems", node)['quantile="0.99"'] > 0
    wait_until(lambda: value("kafka_log_logcleaner_max_clean_time_secs", node) > 0)
    wait_until(lambda: value("kafka_log_logcleanermanager_time_since_last_run_ms", node) < 200)

    uncleanable = "kafka_log_logcleanermanager_uncleanable_partitions_count"
    assert value(uncleanable, node) == 0
    node.create_topic("damaged", settings.replace("compact", "delete"))
    for _ in range(3):
        node.write("damaged", TEN_RECORDS)
    with open(node.data / f"damaged-0/{0:020}.log", "r+b") as segment:
        segment.seek(100)
        segment.write(b"noise")
    node.tool("configs --alter --topic damaged --add-config cleanup.policy=compact")
    wait_for_value(lambda: value(uncleanable, node), 1)

    def kernel_cpu_seconds():
        with open(f"/proc/{node.popen.pid}/stat") as stat:
            return sum(map(int, stat.read().split()[13:15])) / 100

    assert 0 < kernel_cpu_seconds() <= value("process_cpu_seconds_total", node) <= kernel_cpu_seconds()
    assert value("process_start_time_seconds", node) == started
    assert value("kafka_server_brokermetadatametrics_last_applied_record_offset", node) > 0
    wait_until(lambda: value("kafka_server_brokermetadatametrics_last_applied_record_lag_ms", node) < 1000)
