"""The views of the web page, in a headless Chromium."""

import datetime
import json
import re
import struct

import pytest
import requests
from confluent_kafka import Producer

from harness import Cluster, Node, Process, run
from support.page import HOSTILE, assert_renders_well, commit, node_with_page, quick_tier, register
from support.page_api import post_to_page, search_answers

pytestmark = pytest.mark.needs("chromium", "kcat")


@pytest.fixture
def broker(page):
    """A broker with 60 records in the topic `orders`, which the page has created and now shows."""
    with node_with_page() as broker:
        page.open(broker)
        create_topic(page, "orders", "2")
        records = [(b"k%d" % number, b'{"order":%d,"id":12345678901234567890}' % number) for number in range(60)]
        produce(broker, records, "-H", f"trace={HOSTILE}")
        page.click("button", "Reload")
        yield broker


@pytest.fixture
def registry(page):
    """A broker with schemas of all formats, and records that use them."""
    with node_with_page({"ottla.schema.registry.listeners": "127.0.0.1:$second_port"}) as broker:
        produce(broker, records_with_schemas(broker.second_port))
        page.open(broker)
        yield


def test_messages_are_listed_newest_first_and_can_be_searched(page, broker):
    page.expect("summary", lambda lines: len(lines) == 50 and "k59" in lines[0])
    page.click("button", "Older")
    page.expect("summary", lambda lines: len(lines) == 60 and "k0" in lines[-1])
    assert not page.texts("dl"), "messages are folded"
    page.click("summary", "k59")
    page.shows("dl", '"id": 12345678901234567890', f"trace: {HOSTILE}")
    assert_renders_well(page)
    page.fill("[type=search]", "K42")
    page.expect("summary", lambda lines: len(lines) == 1 and "k42" in lines[0])
    page.fill("[type=search]", "")
    page.shows("summary", "k59")
    page.fill("[type=search]", "k42")
    page.click("a", "Search the whole topic")
    page.shows("[role=status]", "Done: 1 found in 60 messages")


def test_json_has_colours_and_can_be_copied(page, broker):
    page.tab.context.grant_permissions(["clipboard-read", "clipboard-write"])
    page.click("summary", "k59")
    page.shows("dl", '"order": 59')
    colours = page.tab.locator("dl pre span").evaluate_all("all => all.map(one => getComputedStyle(one).color)")
    assert len(set(colours[:2])) == 2
    page.tab.locator("dd", has_text='"order"').get_by_role("button", name="Copy").click()
    page.shows(".copied")
    assert page.tab.evaluate("navigator.clipboard.readText()") == '{"order":59,"id":12345678901234567890}'


def test_dead_letter_of_spring_shows_its_numbers_and_can_be_edited_and_sent_again(page, broker):
    numbers = {"kafka_dlt-original-partition": (0).to_bytes(4), "kafka_dlt-original-offset": (17).to_bytes(8)}
    headers = {"kafka_dlt-original-topic": "orders", **numbers, "kafka_dlt-exception-message": "two\nlines"}
    producer = Producer(broker.client_config())
    producer.produce("orders", '{"qty": "x"}', (2**60 + 1).to_bytes(8), 1, headers=headers)
    assert producer.flush(60) == 0
    page.click("button", "Reload")
    page.click("summary", f"long {2**60 + 1}")
    page.shows("dl", "kafka_dlt-original-partition: 0", "kafka_dlt-original-offset: 17", "Send the original again")
    page.click("button", "Send again")
    page.click("dialog summary", "Headers")
    page.submit(key="seven")
    page.shows("dialog .bad", "must be an integer")
    page.submit(key="7", value='{"qty": 1}', header_3=False, headers="fixed=yes")
    page.shows("dialog", "Written")
    assert_renders_well(page)
    [copy] = map(json.loads, broker.tool("search --topic orders --header fixed=yes").splitlines())
    assert (copy["key"].encode(), copy["value"]) == ((7).to_bytes(8), '{"qty": 1}')
    kept = {"kafka_dlt-original-topic": b"orders", **numbers, "fixed": b"yes"}
    assert {header["key"]: header["value"].encode() for header in copy["headers"]} == kept


def test_value_with_carriage_returns_is_not_offered_for_editing(page, broker):
    produce(broker, [(b"hl7", b"MSH\rPID")])
    page.click("button", "Reload")
    page.click("summary", "hl7")
    page.click("button", "Send again")
    page.shows("dialog", "value cannot be edited")


def test_edited_record_keeps_its_schema_and_its_message_type():
    with node_with_page({"ottla.schema.registry.listeners": "127.0.0.1:$second_port"}) as broker:
        schema = 'syntax = "proto3"; message A { string a = 1; } message B { int32 b = 1; }'
        prefix = register(broker.second_port, "t-value", "PROTOBUF", schema) + b"\x02\x02"
        producer = Producer(broker.client_config())
        producer.produce("t", b"\x08\x01", headers={"__value_schema_id": prefix})
        assert producer.flush(60) == 0
        original = dict(topic="t", partition=0, offset=0)
        assert "b: " in post_to_page(broker, "resend", **original, value='{"b": "x"}').text
        assert post_to_page(broker, "resend", **original, value='{"b": 2}').ok
        assert broker.kcat("-C -e -q -t t -o 1", ["-f", "%h%s"]).encode() == prefix + b"\x08\x02"


def test_nullable_avro_field_shows_its_plain_value_and_can_be_sent_again():
    with node_with_page({"ottla.schema.registry.listeners": "127.0.0.1:$second_port"}) as broker:
        fee = ["null", {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}]
        schema = {"type": "record", "name": "Payment", "fields": [{"name": "fee", "type": fee}]}
        record = register(broker.second_port, "t-value", "AVRO", schema) + b"\x02\x02\x1e"
        producer = Producer(broker.client_config())
        producer.produce("t", record)
        assert producer.flush(60) == 0
        [listed] = requests.get(f"{broker.web_ui_url()}api/messages?topic=t").json()["messages"]
        [[found]] = [answer["messages"] for answer in search_answers(broker, topic="t", field="fee=0.3")]
        assert listed["value"] == found["value"] == '{"fee":0.30}'
        assert post_to_page(broker, "resend", topic="t", partition=0, offset=0, value=listed["value"]).ok
        assert broker.kcat("-C -e -q -t t -o 1", ["-f", "%s"]).encode() == record


def test_cards_show_the_traffic_of_the_whole_cluster(page, enter):
    cluster = enter(Cluster(2, broker_settings={"ottla.http.listener": "127.0.0.1:0"}))
    cluster.create_topic_on("elsewhere", "2")
    page.open(cluster.node(1))

    def has_traffic(cards):
        cluster.produce("elsewhere", ["x"] * 100)
        cluster.consume("elsewhere")
        return len(cards) == 3 and all(re.fullmatch(r"\w+ rate [1-9].*/s", card) for card in cards)

    page.expect(".cards .card", has_traffic)


def test_messages_can_be_followed_live_or_from_a_time_or_offset(page, broker):
    page.click("button", "Live")
    page.shows("summary", "k59")
    # The field accepts only the shortest form of a time.
    between = datetime.datetime.now().isoformat(timespec="milliseconds").rstrip("0").rstrip(".")
    produce(broker, [(HOSTILE.encode(), b"\0\0\x01\x0e")])
    page.expect("summary", lambda lines: len(lines) == 51 and f"{HOSTILE} 0x0000010e" in lines[0])
    page.fill("[aria-label=Start]", "time")
    page.fill("[aria-label=Time]", between)
    page.expect("summary", lambda lines: len(lines) == 1 and "0x0000010e" in lines[0])
    page.fill("[aria-label=Start]", "offset")
    page.fill("[aria-label=Offset]", "58")
    page.expect("summary", lambda lines: len(lines) == 3 and "k58" in lines[0])


def test_page_produces_a_message(page, broker):
    page.click("button", "Produce message")
    for name, value in ("key", "from-page"), ("value", HOSTILE), ("headers", "origin=page"), ("partition", "0"):
        page.fill(f"[name={name}]", value)
    page.click("dialog button", "Produce")
    page.shows("dialog", "partition 0 at offset 60")
    assert_renders_well(page)
    page.click("dialog button", "Close")
    page.click("summary", "from-page")
    page.shows("dl", HOSTILE, "origin: page")


def test_topic_shows_its_own_settings_first_and_its_sizes(page, broker):
    page.click("nav a", "Configuration")
    page.expect("tbody tr", lambda rows: rows[:1] == ["retention.ms 86400000 (1 day) topic Edit"])
    assert_renders_well(page)
    page.click("nav a", "Partitions")
    page.shows("tr", "0 60", "kB")
    assert_renders_well(page)
    page.click("nav a", "Topics")
    page.shows("tr", "orders 2 1 60", "kB")
    assert_renders_well(page)


def test_groups_are_sorted_by_lag_and_only_idle_ones_can_be_reset(page, broker):
    with Process("consumer").spawn("kcat -q -G billing -X client.id=cashier -b", broker.bootstrap, "orders"):
        page.click("nav a", "Consumers")
        page.shows("tr", "billing", "Stable")
        commit(broker, f"z/{HOSTILE}", "orders", 20)
        page.click("nav a", "Groups")
        page.shows("main h2", "Groups")
        page.expect("tbody tr", lambda rows: len(rows) == 2 and HOSTILE in rows[0] and rows[0].endswith(" 40"))
        assert_renders_well(page)
        page.click("td a", "billing")
        page.shows("tr", "cashier", "127.0.0.1", "orders 0, 1")
        assert_renders_well(page)
        page.click("button", "Reset offsets")
        page.fill("[name=topic]", "orders")
        page.click("dialog .primary")
        page.shows("dialog .bad", "Stop its consumers")
    page.tab.keyboard.press("Escape")
    page.click("nav a", "Groups")
    page.click("td a", HOSTILE)
    page.shows(".card", "Lag 40")
    page.click("button", "Reset offsets")
    page.fill("[name=to]", "offset")
    page.fill("[name=offset]", "55")
    page.shows("dialog tr", "orders-0 20 55")
    assert_renders_well(page)
    page.click("dialog .primary")
    page.shows(".card", "Lag 5")


def test_share_group_shows_redeliveries_and_lag(page, broker):
    broker.tool("share-groups --group workers --topic orders --reset-offsets --to-earliest --execute")
    one_at_a_time = "--command-property max.poll.records=1 --command-property share.acquire.mode=record_limit"
    broker.tool("console-share-consumer --group workers --topic orders --release --max-messages 1", one_at_a_time)
    page.click("nav a", "Groups")
    page.click("td a", "workers")
    page.shows("thead", "Start offset End offset Redeliveries Lag")
    page.shows("tr", "orders 0 0 60 1 60")
    assert_renders_well(page)


def test_long_lists_are_shortened_and_can_be_searched(page, broker):
    names = [f"many-{number:04}" for number in range(1000)]
    broker.call("CreateTopics", 2, topics=[dict(name=name, num_partitions=1, replication_factor=1) for name in names])
    for name in names:
        commit(broker, f"group-of-{name}", name, 0)
    for view in "Topics", "Groups":
        page.click("nav a", view)
        page.shows("main h2", view)
        page.shows("button", "Show more", "of 1,00")
        page.fill("[type=search]", names[-1])
        page.expect("tbody tr", lambda rows: len(rows) == 1 and names[-1] in rows[0])


def test_page_reports_that_its_broker_is_gone(page, broker):
    page.click("nav a", "Groups")
    broker.kill()
    page.shows("#gone", "is not responding")


def test_page_offers_only_what_is_enabled(page):
    with node_with_page({"ottla.http.writes": "false"}) as broker:
        page.open(broker)
        page.shows(".rows", "No topic")
        assert "Create topic" not in page.texts("button")
        assert "Schemas" not in page.texts("nav a")
        broker.produce("orders", ["first"])
        page.open(broker, "#topic/orders/search?text=first")
        page.click("summary", "first")
        page.shows("dl", "first")
        assert page.texts("button") == ["Search", "Download", "Copy"]


def test_subjects_show_their_versions_and_references(page, registry):
    page.click("nav a", "Schemas")
    expected = [
        "common/money.proto PROTOBUF 1 4",
        "orders-key AVRO 1 3",
        "orders-value AVRO 2 2",
        "payments-value PROTOBUF 1 5",
        f"z/{HOSTILE} JSON 1 6",
    ]
    page.expect("tbody tr", lambda rows: rows == expected)
    assert_renders_well(page)
    page.click("td a", "orders-value")
    page.shows("pre", '"name": "quantity"', HOSTILE)
    page.shows("[aria-label=Version]", "Version 2 Version 1")
    assert_renders_well(page)
    page.fill("[aria-label=Version]", "1")
    page.expect("pre", lambda texts: texts and "quantity" not in texts[0])
    page.click("nav a", "Schemas")
    page.fill("[type=search]", "payments")
    page.expect("tbody tr", lambda rows: rows == [expected[3]])
    page.click("td a", "payments-value")
    page.shows("pre", "Money total = 2;")
    assert_renders_well(page)
    page.click("main a", "common/money.proto, version 1")
    page.shows("pre", "int32 cents = 1;")


def test_records_are_decoded_and_link_to_their_schemas(page, registry):
    page.click("nav a", "Topics")
    page.click("td a", "orders")
    for key, *parts in [
        ('"avro"', f'"item": "{HOSTILE}"', "Key schema orders-key, version 1", "Value schema orders-value, version 1"),
        ("protobuf", '"total": { "cents": 42 }', "payments-value, version 1"),
        ("json", f'"note": "{HOSTILE}"', f"z/{HOSTILE}, version 1"),
        ("unknown", "0x00000003e7ff", "999 not found"),
    ]:
        page.click("summary", key)
        page.shows("dl", *parts)
    assert page.texts("summary .tag") == ["schema"] * 4, "only decoded keys and values are marked"
    assert len(page.texts("dl a")) == 4, "only known schemas have a link"
    assert_renders_well(page)
    page.click("dl a", HOSTILE)
    page.shows("main h2", f"z/{HOSTILE}")
    page.shows("pre", f'"title": "{HOSTILE}"')
    assert_renders_well(page)


def test_tiered_topic_shows_local_and_remote_sizes_and_asks_before_a_search(page, tmp_path):
    with node_with_page(quick_tier(tmp_path)) as broker:
        broker.create_topic("archive", "--config=remote.storage.enable=true --config=local.retention.ms=1")
        broker.tool("console-producer --topic archive", input="long ago\n")
        page.open(broker)
        page.shows("tr", "archive", "0 B local, 76 B remote")
        assert_renders_well(page)
        page.click("td a", "archive")
        page.shows("summary", "long ago")
        page.shows(".cards", "Local size", "Remote size", "76 B", "Copy lag")
        page.click("nav a", "Partitions")
        page.shows("tr", "0 1 0 B 1 76 B 0 B")
        assert_renders_well(page)
        urls = []
        page.tab.on("request", lambda request: urls.append(request.url))
        page.open(broker, "#topic/archive/search?text=ago")
        page.shows("dialog", "up to 76 B from the remote tier")
        assert_renders_well(page)
        assert not any(url.endswith("/api/search") for url in urls)
        page.click("dialog .primary")
        page.shows("summary", "long ago")


def test_data_is_shown_only_between_login_and_logout(page):
    module = "org.apache.kafka.common.security.plain.PlainLoginModule"
    users = 'username="a" password="b" user_a="b" user_alice="secret"'
    settings = {
        "listeners": "SASL_PLAINTEXT://127.0.0.1:0",
        "security.inter.broker.protocol": "SASL_PLAINTEXT",
        "sasl.enabled.mechanisms": "PLAIN",
        "sasl.mechanism.inter.broker.protocol": "PLAIN",
        "listener.name.sasl_plaintext.plain.sasl.jaas.config": f"{module} required {users};",
    }
    with node_with_page(settings) as broker:
        page.open(broker, "#brokers")
        page.fill("[name=user]", "alice")
        page.fill("[name=password]", "wrong")
        page.click("button", "Log in")
        page.shows("form", "Incorrect user name or password")
        assert_renders_well(page)
        page.fill("[name=password]", "secret")
        page.click("button", "Log in")
        page.shows(".broker", "running")
        page.shows("header", "alice")
        assert_renders_well(page)
        page.click("button", "Log out")
        page.expect("main", lambda texts: "Password" in texts[0] and "Broker" not in texts[0])


def test_page_of_a_cluster_shows_leaders_moving_from_a_killed_broker(page):
    with Node(flags="cluster --port 0 --http 127.0.0.1:0 --dir $dir/cluster") as cluster:
        page.open(cluster)
        page.click("nav a", "Topics")
        create_topic(page, "payments", "6")
        page.click("nav a", "Brokers")
        page.shows(".card", "Controller Node 100")
        page.shows(".broker", "Broker 1 running", "Leads 2 of its 6", "free")
        # Broker 1 has served the page so far.
        cluster.send("kill 1")
        page.shows(".broker", "Broker 1 fenced", "Leads 0")
        page.expect("tr", lambda rows: sum("1 →" in row for row in rows) == 2)
        assert len(page.texts(".chip.moved")) == 2, "moved leaders are marked"
        assert_renders_well(page)
        cluster.send("restart 1")
        page.shows(".broker", "Broker 1 running")
    page.shows("#gone", "Trying again")


def create_topic(page, name, partitions):
    page.click("button", "Create topic")
    page.fill("[name=topic]", name)
    page.fill("[name=partitions]", partitions)
    page.fill("[name=configs]", "retention.ms=86400000")
    page.click("dialog button", "Create")
    page.shows("main h2", name)


def produce(broker, records, *options):
    lines = b"".join(b"%s|%s\n" % record for record in records)
    run("kcat -P -t orders -p0 -K| -b", broker.bootstrap, options, input=lines, text=False)


def records_with_schemas(port):
    """Registers schemas of all formats, and returns pairs of key and value."""
    order = {"type": "record", "name": "Order", "doc": HOSTILE, "fields": [{"name": "item", "type": "string"}]}
    avro = register(port, "orders-value", "AVRO", order)
    order["fields"].append({"name": "quantity", "type": "int", "default": 1})
    register(port, "orders-value", "AVRO", order)
    key = register(port, "orders-key", "AVRO", "string")
    register(port, "common/money.proto", "PROTOBUF", 'syntax = "proto3"; message Money { int32 cents = 1; }')
    payment = 'syntax = "proto3"; import "money.proto"; message Payment { Money total = 2; }'
    references = [{"name": "money.proto", "subject": "common/money.proto", "version": 1}]
    protobuf = register(port, "payments-value", "PROTOBUF", payment, references)
    note = register(port, f"z/{HOSTILE}", "JSON", {"type": "object", "title": HOSTILE})
    return [
        # Avro writes twice the length before a string.
        (key + b"\x08avro", avro + bytes([2 * len(HOSTILE)]) + HOSTILE.encode()),
        # The index of the message, and then field 2 with two bytes: field 1 is 42.
        (b"protobuf", protobuf + b"\x00\x12\x02\x08\x2a"),
        (b"json", note + json.dumps({"note": HOSTILE}).encode()),
        (b"unknown", struct.pack(">bi", 0, 999) + b"\xff"),
    ]
