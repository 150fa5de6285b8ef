"""`ottla search` and the page's search find exactly what a Java consumer finds."""

import datetime
import json
import struct
import subprocess
import time
from base64 import b64encode

import pytest
import requests
from confluent_kafka import Producer

from harness import KAFKA, Cluster, Node, Process, ottla, run, wait_for_value, wait_until
from harness.settings import REPLICATED
from harness.wire import signed_varint
from support import slow
from support.page_api import post_to_page, search_answers
from support.tiered import LocalTierCluster

pytestmark = pytest.mark.needs("kafka", "kcat")

CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]
PAGE = {"ottla.http.listener": "127.0.0.1:0"}
SETTINGS = {"num.partitions": 3, "transaction.state.log.num.partitions": 1, "log.cleaner.backoff.ms": 100}
# The orders are a day old.
START = (int(time.time()) - 86_400) * 1000
# Each query, and what it means for a record.
CONDITIONS = {
    "none": ({}, lambda r: True),
    "partition": ({"partition": 1}, lambda r: r["partition"] == 1),
    "whole key": ({"key": "order-1"}, lambda r: r.get("key") == "order-1"),
    "empty key": ({"key": ""}, lambda r: r.get("key") == ""),
    "text in a key": ({"text": "order-1"}, lambda r: "order-1" in (r.get("key") or "")),
    "text in a value": ({"text": "Zürich"}, lambda r: "Zürich" in value(r)),
    "text in a header": ({"text": "span-2"}, lambda r: "span-2" in str(r["headers"])),
    "text among bytes": ({"text": "binary"}, lambda r: "value_base64" in r),
    "text beyond 16 KiB": ({"text": "far away"}, lambda r: "far away" in value(r)),
    "header": ({"header": "retry"}, lambda r: any(header["key"] == "retry" for header in r["headers"])),
    "header value": ({"header": "trace=span-2"}, lambda r: {"key": "trace", "value": "span-2"} in r["headers"]),
    "field with a number": ({"field": "id=1"}, lambda r: value(r).startswith('{"id": 1,')),
    "field with 64 bits": ({"field": f"serial={2**60 + 1}"}, lambda r: str(2**60 + 1) in value(r)),
    "nested field": ({"field": "to.city=Zürich"}, lambda r: '"to": {"city": "Zürich"}' in value(r)),
    "field beyond 16 KiB": ({"field": "to.city=far away"}, lambda r: "far away" in value(r)),
    "field by JSONPath": ({"field": "$['to'].city=Oslo"}, lambda r: "Oslo" in value(r)),
    "field of one item": ({"field": "items[1].sku=B"}, lambda r: r.get("key") == "cart"),
    "several fields": ({"field": ["to.city=Oslo", "$.id=3"]}, lambda r: r.get("key") == "order-3"),
    "several texts": ({"text": ["Oslo", "span-12"]}, lambda r: r.get("key") == "order-12"),
    "field in any case": (
        {"field": "TO.city=ZÜRICH", "ignore_case": True},
        lambda r: 'to": {"city": "z' in value(r).lower(),
    ),
    "others in any case": (
        {"key": "ORDER-1", "text": "zÜrich", "header": "Trace=SPAN-1", "ignore_case": True},
        lambda r: r.get("key") == "order-1",
    ),
    "int and long as the key": ({"key": "102999"}, lambda r: value(r) == "number"),
    "long that begins like a schema id": ({"key": str(START)}, lambda r: value(r) == "large number"),
    "header of Spring": ({"header": "kafka_dlt-original-offset=17"}, lambda r: r.get("key") == "cart"),
    "since": ({"since": START + 20}, lambda r: r["timestamp"] >= START + 20),
    "until": ({"until": START + 20}, lambda r: r["timestamp"] < START + 20),
    "all must hold": (
        {"text": "Oslo", "header": "trace", "since": START + 5, "until": START + 25},
        lambda r: "Oslo" in value(r) and START + 5 <= r["timestamp"] < START + 25,
    ),
}
# Each schema, and the payload of an order with a small quantity for Oslo.
SCHEMAS = {
    "AVRO": (
        '{"type":"record","name":"Order","fields":[{"name":"qty","type":"int"},{"name":"city","type":"string"}]}',
        lambda qty: signed_varint(qty) + b"\x08Oslo",
    ),
    "PROTOBUF": (
        'syntax = "proto3"; message Order { int32 qty = 1; string city = 2; }',
        lambda qty: bytes([0, 8, qty]) + b"\x12\x04Oslo",
    ),
}
# Schemas for {"a":{"int":7}}.
WRAPPED = {
    "AVRO": '{"type":"record","name":"R","fields":[{"name":"a","type":["null","int"]}]}',
    "PROTOBUF": 'syntax = "proto3"; message M { M a = 1; int32 int = 2; }',
}


@pytest.mark.parametrize("condition", CONDITIONS)
def test_condition_finds_its_records_in_all_codecs(broker, orders, condition):
    query, holds = CONDITIONS[condition]
    expected = list(filter(holds, orders))
    assert len(expected) >= len(CODECS)
    assert_finds(broker, expected, topic="orders", **query)


def test_no_match_differs_from_an_error(broker, orders):
    assert_finds(broker, [], topic="orders", text="OSLO")
    assert_finds(broker, [], topic="orders", since=START + 1000)
    for query in {"topic": "unknown"}, {"topic": "orders", "partition": 3}, {"topic": "orders", "since": "soon"}:
        assert run(command(broker, query), check=False).returncode == 2, query
    assert not broker.partitions("unknown")


@pytest.mark.parametrize(
    "query",
    [{"field": field} for field in ("id>=1", "$..id=1", "items[-1].sku=B", "id=1 AND id>0", "to.city=O*", "id")]
    + [{"header": header} for header in ("trace!=other", "trace==other", "trace = other")],
    ids=str,
)
def test_condition_that_is_not_understood_is_refused(broker, orders, query):
    result = run(command(broker, {"topic": "orders", **query}), check=False)
    assert result.returncode == 2 and "not a valid condition" in result.stderr
    if broker.kind == "ottla":
        assert post_to_page(broker, "search", topic="orders", **query).status_code == 400


def test_newest_come_first_across_partitions_and_sizes_of_records(enter):
    broker = enter(Node(PAGE | {"log.segment.bytes": 1 << 20}))
    broker.create_topic("t", "--partitions 3")
    producer = Producer(broker.client_config())
    for number in range(6000):
        # Windows that suit the small records at the end are too large for those before them.
        size = 100_000 if 1000 < number < 1200 else 10
        producer.produce("t", bytes(size), str(number), number % 3 if number > 1200 else 0, timestamp=START + number)
    assert producer.flush(60) == 0
    times, horizon = [], START + 6000
    for answer in search_answers(broker, topic="t", newestFirst=True, count=150):
        found = [message["time"] for message in answer["messages"]]
        assert max(found, default=0) <= horizon
        times, horizon = times + found, answer["horizon"]
    assert sorted(times) == list(range(START, START + 6000))


def test_time_may_be_a_date_or_an_age(broker, orders):
    date = datetime.datetime.fromtimestamp((START + 20) / 1000, datetime.timezone(datetime.timedelta(hours=2)))
    expected = [record for record in orders if record["timestamp"] >= START + 20]
    assert search(broker, topic="orders", since=date.isoformat()) == expected
    assert search(broker, topic="orders", since="48h", until="15m") == orders
    assert search(broker, topic="orders", since="15m") == []


def test_max_messages_ends_the_search(broker, orders):
    found = search(broker, topic="orders", max_messages=7)
    assert len(found) == 7 and all(record in orders for record in found)


def test_transactions_are_marked_or_hidden(broker, java):
    broker.create_topic("payments", "--partitions 1")
    end = 0
    for ending in "commit", "abort", "plain", "commit", "open", "plain", "commit", "abort":
        write(java, broker, "payments", [record(None, ending)] * 10, "lz4", ending)
        # The marker is written after the producer has its answer.
        end += 10 + (ending in ("commit", "abort"))
        wait_for_value(lambda: broker.tool("get-offsets --topic payments"), f"payments:0:{end}\n")
    committed = consume(java, broker, "payments", "read_committed")
    everything = consume(java, broker, "payments")
    assert (len(committed), len(everything)) == (30, 80)
    for found in everything[10:20]:
        found["aborted"] = True
    for found in everything[40:50] + everything[60:]:
        found["undecided"] = True
    assert_finds(broker, everything, topic="payments")
    assert_finds(broker, committed, topic="payments", committed=True)


def test_key_is_found_whichever_partitioner_placed_it(broker, java):
    keys = [f"customer-{number}" for number in range(4)]
    broker.create_topic("customers", "--partitions 7")
    broker.produce("customers", [f"{key}:kcat" for key in keys], "-K:")
    write(java, broker, "customers", [record(key, "java") for key in keys])
    everything = consume(java, broker, "customers")
    assert len({(found["key"], found["partition"]) for found in everything}) > len(keys)
    for key in keys:
        assert_finds(broker, [found for found in everything if found["key"] == key], topic="customers", key=key)


def test_gaps_of_compaction_and_deleted_records_are_passed(broker, java):
    configs = "--config cleanup.policy=compact,delete --config segment.ms=1000 --config min.cleanable.dirty.ratio=0"
    broker.create_topic("prices", f"--partitions 1 {configs}")
    # The later timestamp of each batch begins a new segment. The last records of a batch do not survive.
    for number, codec in enumerate(CODECS):
        keys = [f"{codec}-1", "tea", f"{codec}-2", "rice"]
        write(java, broker, "prices", [record(key, codec, START + 2000 * number) for key in keys], codec)
    wait_for_value(lambda: len(broker.consume("prices")), 3 * 2 + 2 * 4)
    broker.delete_records("prices", before=1)
    expected = consume(java, broker, "prices")
    assert [found["offset"] for found in expected[:3]] == [2, 4, 6]
    assert_finds(broker, expected, topic="prices")


@pytest.mark.parametrize("kind", SCHEMAS)
def test_conditions_apply_to_decoded_values(java, kind, enter):
    schema, payload = SCHEMAS[kind]
    broker, url, prefix = start_with_schema(enter, kind, schema)
    write(java, broker, "t", [record("x" * qty, prefix + payload(qty)) for qty in range(1, 30)], "zstd")
    decoded = [found | {"value": {"qty": len(found["key"]), "city": "Oslo"}} for found in consume(java, broker, "t")]
    assert len(decoded) == 29
    for query, quantities in ({"field": "qty=2"}, [2]), ({"text": "17"}, [17]), ({"field": "city=Oslo"}, range(30)):
        expected = [found for found in decoded if found["value"]["qty"] in quantities]
        assert search(broker, topic="t", schema_registry=url, **query) == expected
        assert_page_finds(broker, expected, topic="t", **query)


@pytest.mark.parametrize("kind", WRAPPED)
def test_path_may_leave_out_only_the_wrappers_of_avro(kind, enter):
    broker, url, _ = start_with_schema(enter, kind, WRAPPED[kind])
    run(
        [ottla(), *broker.with_bootstrap("console-producer", ["--topic=t", f"--schema-registry={url}"])],
        input='{"a":{"int":7}}',
    )
    for field, count in ("a.int=7", 1), ("a=7", int(kind == "AVRO")):
        assert len(search(broker, topic="t", schema_registry=url, field=field)) == count, field


def test_long_key_is_not_read_with_a_schema_whose_id_it_happens_to_begin_with(java, enter):
    broker, _, prefix = start_with_schema(enter, "AVRO", '"int"')
    key = prefix + b"\x31\x2d\x00"
    write(java, broker, "t", [record(key, "x")])
    [[message]] = [answer["messages"] for answer in search_answers(broker, topic="t")]
    assert message["keyNumber"] == str(int.from_bytes(key))


def test_what_was_produced_is_found_as_it_was_typed(enter):
    schema = 'syntax = "proto3"; message Order { int32 order_id = 1; bool is_paid = 2; }'
    broker, url, _ = start_with_schema(enter, "PROTOBUF", schema)
    chosen = {"subject": "t-value"}
    order = {"key": '{"orderId": 7}', "value": '{"order_id": 7, "is_paid": false}'}
    assert post_to_page(broker, "produce", topic="t", keySchema=chosen, valueSchema=chosen, **order).ok
    broker.produce("t", [json.dumps("Müller")])
    fields = [{"field": field} for field in ("order_id=7", "orderId=7", "is_paid=false", "isPaid=false")]
    for query in *fields, {"key": order["key"]}, {"text": "Müller"}:
        assert len(search(broker, topic="t", schema_registry=url, **query)) == 1, query
    assert not search(broker, topic="t", schema_registry=url, field="order_id=0")
    without_registry = run(command(broker, {"topic": "t", "key": order["key"]}), check=False)
    assert without_registry.returncode == 2 and "--schema-registry" in without_registry.stderr


@pytest.mark.slow
def test_few_matches_are_found_among_a_million_records(broker, java):
    broker.create_topic("million")
    broker.produce("million", (f'{number}|{{"id":{number}}}' for number in range(1_000_000)), "-K| -z lz4")
    expected = consume(java, broker, "million", text="99999")
    assert len(expected) == 19
    assert_finds(broker, expected, topic="million", text="99999")


@pytest.mark.slow
@pytest.mark.parametrize("fault", ["reassign", "stop"])
def test_search_follows_leaders_and_keeps_its_ends(java, enter, fault):
    cluster = enter(Cluster(3, settings=REPLICATED, broker_settings=PAGE))
    cluster.create_topic_on("moving", "1:2:3", partitions=3)
    # The topic takes many fetches, and the matches do not fit into a pipe. So the tool waits until they are read.
    values = (f"{number}|{'skip' if number % 20 else 'match'} {'x' * 2000}" for number in range(50_000))
    cluster.produce("moving", values, "-K|")
    expected = consume(java, cluster, "moving", text="match")
    query = {"topic": "moving", "text": "match"}
    tool = enter(Process("search").spawn(command(cluster, query), stdout=subprocess.PIPE))
    page = (line for answer in search_answers(cluster.node(3), lines=True, **query) for line in answer["lines"])
    searches = [(next(lines), lines) for lines in (tool.popen.stdout, page)]

    cluster.produce("moving", [f"{number}|late match" for number in range(30)], "-K|")
    if fault == "stop":
        cluster.node(1).stop()
    else:
        cluster.reassign("moving", [2, 3])
    wait_until(lambda: 1 not in cluster.leaders("moving"), "the leaders have moved")

    for first, rest in searches:
        assert parse([first, *rest]) == expected
    assert tool.finish() == 0


@pytest.mark.slow
def test_records_in_the_remote_tier_are_found(java, tmp_path):
    cluster = LocalTierCluster(["ottla"] * 2, "ottla", tmp_path)
    cluster.node(2).settings |= PAGE
    with cluster:
        log = cluster.partition(1, 2)
        producer = cluster.producer("payments")
        for commit in True, False, True:
            log.transact(producer, 5, commit)
        log.write_and_tier(5)
        committed = consume(java, cluster, log.topic, "read_committed")
        everything = [found | {"aborted": found not in committed} for found in consume(java, cluster, log.topic)]
        assert (len(committed), len(everything)) == (15, 20)
        assert_finds(cluster.node(2), everything, topic=log.topic)
        assert_finds(cluster.node(2), committed, topic=log.topic, committed=True)
        assert_finds(cluster.node(2), everything[8:], topic=log.topic, since=everything[8]["timestamp"])


@pytest.fixture(scope="module", params=["ottla", slow("kafka")])
def broker(request):
    with Node(SETTINGS | PAGE | {"ottla.http.writes": "false"}, request.param) as node:
        yield node


@pytest.fixture(scope="module")
def java():
    with KAFKA.program("Records") as program:
        yield program


@pytest.fixture(scope="module")
def orders(broker, java):
    """Writes the same records in each codec, with timestamps out of order. Returns what a consumer reads."""
    records = [
        record("large", json.dumps({"padding": "x" * 20_000, "to": {"city": "far away"}})),
        record("deleted", None, headers=[("retry", None)]),
        record("", ""),
        record(None, 'not JSON: "Zürich"\n', headers=[("trace", "other"), ("trace", "span-2"), ("retry-at", "1")]),
        record(b"\xfe", b"\xff binary"),
        record(
            "cart", '{"items": [{"sku": "A"}, {"sku": "B"}]}', headers=[("kafka_dlt-original-offset", (17).to_bytes(8))]
        ),
        record("other cart", '{"items": [{"sku": "B"}, {"sku": "A"}]}'),
        *(record((102_999).to_bytes(size), "number") for size in (4, 8)),
        record(START.to_bytes(8), "large number"),
        record("return", '{"from": {"city": "Zürich", "id": 1}}'),
    ]
    for number in range(30):
        order = {"id": number, "serial": 2**60 + number, "to": {"city": ["Oslo", "Zürich", "zürich"][number % 3]}}
        text = json.dumps(order, ensure_ascii=False)
        records.append(record(f"order-{number}", text, START + number * 7 % 30, [("trace", f"span-{number}")]))
    broker.create_topic("orders")
    for codec in CODECS:
        write(java, broker, "orders", records, codec)
    everything = consume(java, broker, "orders")
    assert len(everything) == len(CODECS) * len(records)
    return everything


def start_with_schema(enter, kind, schema):
    """A broker with the topic `t`, the URL of its registry, and the bytes that name the schema."""
    broker = enter(Node(PAGE, flags="--memory --port $port --schema-registry 127.0.0.1:$second_port"))
    url = broker.wait_for_log(r"The schema registry is at (\S+)\s")[1]
    response = requests.post(
        f"{url}/subjects/t-value/versions", json={"schemaType": kind, "schema": schema}, timeout=60
    )
    prefix = struct.pack(">bi", 0, response.json()["id"])
    broker.create_topic("t", "--partitions 3")
    return broker, url, prefix


def assert_finds(broker, expected, **query):
    assert search(broker, **query) == expected
    if broker.kind == "ottla":
        assert_page_finds(broker, expected, **query)


def assert_page_finds(broker, expected, **query):
    def marks(found):
        return found["partition"], found["offset"], found["aborted"], found.get("undecided", False)

    query["ignoreCase"] = query.pop("ignore_case", False)
    answers = search_answers(broker, lines=True, **query)
    assert parse(line for answer in answers for line in answer["lines"]) == expected
    # With this count, calls end in the middle of batches and transactions.
    answers = search_answers(broker, count=7, **query)
    messages = by_partition(message for answer in answers for message in answer["messages"])
    assert list(map(marks, messages)) == list(map(marks, expected))
    answers = search_answers(broker, count=7, newestFirst=True, **query)
    messages = by_partition(reversed([message for answer in answers for message in answer["messages"]]))
    assert list(map(marks, messages)) == list(map(marks, expected))


def search(broker, **query):
    result = run(command(broker, query), check=False, timeout=120)
    assert result.returncode == (0 if result.stdout else 1), result.stderr
    return parse(result.stdout.splitlines())


def command(broker, query):
    pairs = [(name, one) for name, given in query.items() for one in (given if isinstance(given, list) else [given])]
    options = [f"--{name.replace('_', '-')}" + ("" if given is True else f"={given}") for name, given in pairs]
    return [ottla(), *broker.with_bootstrap("search", options)]


def parse(lines):
    return by_partition(map(json.loads, lines))


def by_partition(records):
    """A search may take the partitions in any order. The order within each partition stays."""
    return sorted(records, key=lambda found: found["partition"])


def record(key, value, timestamp=START, headers=()):
    def pair(key, value):
        parts = {"key": key, "value": value}
        return {name: part.encode() if isinstance(part, str) else part for name, part in parts.items()}

    return pair(key, value) | {"timestamp": timestamp, "headers": [pair(*header) for header in headers]}


def write(java, broker, topic, records, codec="none", ending="plain"):
    text = json.dumps(records, default=lambda data: data.decode("latin-1"))
    java.do("write", broker.bootstrap, topic, codec, ending, text)


def consume(java, broker, topic, isolation="read_uncommitted", text=""):
    """What the Java consumer reads, in the form of the lines of a search."""
    records = json.loads(java.ask("read", broker.bootstrap, topic, isolation, text))
    for found in records:
        found.update(topic=topic, aborted=False)
        for part in filter(found.get, ["key", "value"]):
            data = found.pop(part).encode("latin-1")
            try:
                found[part] = data.decode()
            except UnicodeDecodeError:
                found[f"{part}_base64"] = b64encode(data).decode()
    return by_partition(records)


def value(found):
    return found.get("value") or ""
