"""Daily tasks on the web page, in a headless Chromium.

Each test runs without a login, and with one over HTTPS. There it also shows which rights its task needs.
"""

import itertools
import json
import re
import time

import pytest
import requests
from confluent_kafka import Producer

from harness import run, wait_for_value, wait_until
from harness.keystores import KeyStores
from support.page import HOSTILE, assert_renders_well, commit, node_with_page, quick_tier, register

pytestmark = pytest.mark.needs("chromium", "kcat")

# The tests prepare and check the cluster as super users. The page logs in as alice.
ADMIN = ("admin", "secret")
LOGIN = {
    "listeners": "PLAINTEXT://127.0.0.1:$port,SASL_PLAINTEXT://127.0.0.1:0",
    "sasl.enabled.mechanisms": "PLAIN",
    "listener.name.sasl_plaintext.plain.sasl.jaas.config": (
        'org.apache.kafka.common.security.plain.PlainLoginModule required user_admin="secret" user_alice="secret";'
    ),
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS;User:admin",
}
NUMBERS = itertools.count(10)


@pytest.fixture(scope="module", params=[pytest.param("open", marks=pytest.mark.slow), "login"])
def broker(request, tmp_path_factory):
    settings = {"ottla.schema.registry.listeners": "127.0.0.1:$second_port", "auto.create.topics.enable": "false"}
    if request.param == "open":
        with node_with_page(settings) as broker:
            yield broker
    else:
        stores = KeyStores(tmp_path_factory.mktemp("keys"))
        with node_with_page(settings | LOGIN | stores.java("broker"), "https://") as broker:
            url = broker.wait_for_log(r"^The web UI is at (https://\S+)")[1]
            assert requests.get(url, verify=stores.dir / "ca.pem").ok
            yield broker


@pytest.fixture
def user(page, broker):
    return User(page, broker)


class User:
    """The user of the page in one test, with a topic of ten records and a group that has read four of them."""

    def __init__(self, page, broker):
        self.page, self.broker = page, broker
        number = next(NUMBERS)
        self.topic, self.group = f"orders-{number}", f"billing-{number}{HOSTILE}"
        self.has_login = "super.users" in broker.settings
        broker.create_topic(self.topic)
        # Record N is 10 - N hours old.
        now = int(time.time() * 1000)
        self.write(*(dict(key=f"k{n}", value=f"v{n}", timestamp=now - (10 - n) * 3_600_000) for n in range(10)))
        commit(broker, self.group, self.topic, 4)
        if self.has_login:
            page.open(broker)
            page.submit("form", user="alice", password="secret")
            page.shows("header", "alice")

    def does(self, steps, at, needs, has=()):
        """Does the steps in a view. With a login, they first fail and change nothing without each needed right."""
        for missing in needs if self.has_login else []:
            before = self.state()
            self.opens(at, rights={*needs, *has} - {missing})
            steps()
            self.page.expect("dialog .bad" if self.page.texts("dialog") else "main .bad", is_refusal)
            assert self.state() == before, missing
        self.opens(at, rights={*needs, *has})
        steps()

    def opens(self, view, rights=()):
        """Opens "group", "topic/TAB" or a list. With a login, alice has only Describe and these rights."""
        if self.has_login:
            self.grant({"Describe topic", "Describe group", *rights})
        kind, _, tab = view.partition("/")
        self.page.tab.goto("about:blank")
        self.page.open(
            self.broker, f"#{kind}/{getattr(self, kind)}/{tab}" if kind in ("topic", "group") else f"#{kind}"
        )

    def grant(self, rights):
        anything = dict(resource_type_filter=1, pattern_type_filter=1, operation=1, permission_type=1)
        names = dict(resource_name_filter=None, principal_filter=None, host_filter=None)
        self.broker.call("DeleteAcls", 1, filters=[anything | names])
        for operation, kind in map(str.split, rights):
            name = [] if kind == "cluster" else [getattr(self, kind), "--resource-pattern-type=prefixed"]
            self.broker.tool(f"acls --add --allow-principal User:alice --operation {operation} --{kind}", name)
        wait_for_value(lambda: self.broker.tool("acls --list").count("User:alice"), len(rights))

    def state(self):
        return self.broker.tool("topics --describe --exclude-internal"), self.records(), self.offsets()

    def offsets(self):
        tool = "share-groups" if self.group.startswith("workers") else "consumer-groups"
        # Under Kafka's name, the tool also succeeds if the group does not exist.
        return self.broker.tool(f"kafka-{tool} --describe --group", [self.group])

    def write(self, *records):
        producer = Producer(self.broker.client_config())
        for record in records:
            producer.produce(self.topic, **record)
        assert producer.flush(60) == 0

    def records(self, topic=None):
        """The bytes of each record: the key and the value, each after its length, and the headers."""
        kcat = f"kcat -C -e -q -X fetch.wait.max.ms=5 -b {self.broker.bootstrap} -t {topic or self.topic}"
        return run(kcat, ["-f", "%K:%k %S:%s %h<end>"], text=False).stdout.split(b"<end>")[:-1]

    def configs(self):
        """The values that are set on the topic itself."""
        return ",".join(re.findall(r"(\S+) sensitive=", self.broker.tool("configs --describe --topic", self.topic)))

    def submits(self, button, **fields):
        self.page.click("main button", button)
        self.page.submit(**fields)


@pytest.mark.slow
def test_browse(page, user):
    user.does(lambda: None, at="topic", needs=["Read topic"])
    page.expect("summary", lambda lines: len(lines) == 10 and "k9 v9" in lines[0])


def test_find_a_key(page, user):
    user.does(lambda: page.submit("form", key="k3"), at="topic/search", needs=["Read topic"])
    page.expect("summary", lambda lines: len(lines) == 1 and "k3 v3" in lines[0])


@pytest.mark.slow
def test_search_asks_a_reader_before_it_reads_the_remote_tier(page, tmp_path):
    with node_with_page(LOGIN | quick_tier(tmp_path)) as broker:
        user = User(page, broker)
        tiered = "remote.storage.enable=true,local.retention.ms=1"
        broker.tool("configs --alter --topic", user.topic, "--add-config", tiered)
        wait_until(lambda: ":0:10" in broker.tool("get-offsets --time earliest-local --topic", user.topic))
        user.opens("topic/search?key=k3", ["Read topic"])
        page.shows("dialog", "old messages from the remote tier")
        page.submit()
        page.shows("summary", "k3 v3")


@pytest.mark.slow
def test_create_a_topic(page, broker, user):
    name = f"{user.topic}-new"
    user.does(lambda: user.submits("Create topic", topic=name, partitions=2), at="topics", needs=["Create topic"])
    page.shows("main h2", name)
    wait_for_value(lambda: len(broker.partitions(name)), 2)


@pytest.mark.slow
def test_add_partitions(page, broker, user):
    user.does(lambda: user.submits("Add partitions", partitions=3), at="topic", needs=["Alter topic"])
    page.shows(".card", "Partitions 3")
    assert len(broker.partitions(user.topic)) == 3


@pytest.mark.slow
def test_configure_a_topic(page, user):
    def steps():
        edit(page, "retention.ms", value=-1)

    if user.has_login:
        user.opens("topic/configuration")
        page.shows(".rows", "not authorized to see")
    user.does(steps, at="topic/configuration", needs=["AlterConfigs topic"], has=["DescribeConfigs topic"])
    page.shows("tr", "retention.ms -1 topic")
    assert user.configs() == "retention.ms=-1"
    edit(page, "cleanup.policy", value=HOSTILE)
    page.shows("dialog .bad", HOSTILE)
    assert_renders_well(page)


@pytest.mark.slow
def test_configuration_that_deletes_records_asks_first(page, user):
    user.opens("topic/configuration", ["AlterConfigs topic", "Read topic", "Describe cluster"])
    for name, fields, effect in [
        ("retention.bytes", dict(value=100), "The oldest messages can be deleted"),
        ("retention.ms", dict(default=True), "to the default"),
        ("cleanup.policy", dict(value="compact"), "only the last message of each key"),
        ("retention.ms", dict(value=450 * 60_000), "Older messages can be deleted: about 3 now"),
    ]:
        page.tab.keyboard.press("Escape")
        edit(page, name, **fields)
        page.shows("dialog", effect, "Messages 10", f"{user.group} 0 6")
        assert user.configs() == ""
    assert_renders_well(page)
    page.submit(confirmation=user.topic)
    wait_for_value(user.configs, "retention.ms=27000000")


@pytest.mark.slow
def test_empty_a_topic(page, user):
    user.does(lambda: user.submits("Empty", confirmation=user.topic), at="topic", needs=["Delete topic"])
    page.shows("main .card", "Messages 0")
    assert user.records() == []
    user.opens("group", ["Read topic"])
    page.shows("tr", "Unread messages were deleted")
    assert_renders_well(page)


@pytest.mark.slow
def test_emptying_needs_the_name_and_deletes_only_what_was_shown(page, user):
    user.opens("topic", ["Delete topic", "Describe cluster"])
    user.submits("Empty", confirmation="orders")
    page.shows("dialog", "Messages 10", " B ", f"{user.group} 0 6", f"Type {user.topic} to confirm")
    assert_renders_well(page)
    user.write(dict(value="late"))
    assert len(user.records()) == 11
    page.submit(confirmation=user.topic)
    wait_for_value(user.records, [b"-1: 4:late "])


def test_delete_a_topic(page, broker, user):
    user.does(lambda: user.submits("Delete", confirmation=user.topic), at="topic", needs=["Delete topic"])
    page.shows("main h2", "Topics")
    wait_for_value(lambda: broker.partitions(user.topic), [])
    broker.wait_for_log(rf"delete-topic.*{user.topic}.*{'alice' if user.has_login else 'peer'}")


@pytest.mark.slow
def test_deleting_spares_a_new_topic_with_the_same_name(page, broker, user):
    user.opens("topic", ["Delete topic"])
    page.click("button", "Delete")
    page.shows("dialog", "Messages 10", user.group)
    broker.tool("topics --delete --topic", user.topic)
    broker.create_topic(user.topic)
    page.submit(confirmation=user.topic)
    page.shows("dialog .bad")
    assert broker.partitions(user.topic)


@pytest.mark.slow
def test_produce_text(page, user):
    user.does(lambda: user.submits("Produce", key="k", value="text"), at="topic", needs=["Write topic"])
    page.shows("dialog", "offset 10")
    assert user.records()[10:] == [b"1:k 4:text "]


def test_produce_avro(page, broker, user):
    schema = {"type": "record", "name": "Order", "doc": HOSTILE, "fields": [{"name": "quantity", "type": "int"}]}
    prefix = register(broker.second_port, f"{user.topic}-value", "AVRO", schema, auth=ADMIN)
    order = '{"quantity":7}'
    user.does(lambda: user.submits("Produce", value=order), at="topic", needs=["Write topic"], has=["Read topic"])
    page.shows("dialog", "offset 10")
    page.submit(value=json.dumps({"quantity": HOSTILE}))
    page.shows("dialog .bad", "quantity")
    page.click("dialog summary")
    page.shows("dialog pre", HOSTILE)
    assert_renders_well(page)
    page.submit(value=order, value_subject="")
    page.shows("dialog", "will fail on plain text", "Write plain text anyway")
    assert user.records()[10:] == [b"-1: 6:%s\x0e " % prefix]
    page.submit(plain=True)
    page.shows("summary", f"0:11 null {order}")
    page.shows("summary", f"0:10 null schema {order}")


@pytest.mark.slow
def test_produce_with_a_chosen_subject_version_and_message_type(page, broker, user):
    subject = f"{user.topic}{HOSTILE}"
    schema = 'syntax = "proto3"; message A {} message B { int32 cents = 1; }'
    value = register(broker.second_port, subject, "PROTOBUF", schema, auth=ADMIN)
    register(broker.second_port, subject, "PROTOBUF", schema + " message C {}", auth=ADMIN)
    key = register(broker.second_port, f"{user.topic}-key", "AVRO", "string", auth=ADMIN)
    user.opens("topic", ["Write topic"])
    user.submits("Produce", key='"a"', value='{"cents":42}', value_subject=subject, value_version=1, value_message="B")
    page.shows("dialog", "offset 10")
    assert_renders_well(page)
    page.submit(tombstone=True)
    page.shows("dialog", "offset 11")
    assert user.records()[10:] == [b"7:%s\x02a 9:%s\x02\x02\x08\x2a " % (key, value), b"7:%s\x02a -1: " % key]


@pytest.mark.slow
def test_send_a_record_again_byte_for_byte(page, broker, user):
    def steps():
        page.click("summary", "0:10")
        user.submits("Send again")

    # The page shows this value neither as text nor in full.
    headers = [("twice", b"\xfe"), ("twice", b""), (HOSTILE, None)]
    user.write(dict(key=b"\xff\x00", value=bytes(range(256)) * 200, headers=headers))
    user.does(steps, at="topic", needs=["Write topic"], has=["Read topic"])
    page.shows("dialog", "Written to partition 0 at offset 11")
    assert_renders_well(page)
    other = f"{user.topic}-retry"
    broker.create_topic(other)
    page.fill("[name=to]", other)
    page.tab.dblclick("dialog .primary", delay=200)
    page.shows("dialog", "Written to partition 0 at offset 0")
    if user.has_login:
        user.grant(["Write topic"])
        page.submit()
        page.expect("dialog .bad", is_refusal)
    original, copy = user.records()[10:]
    assert [original] == [copy] == user.records(other)


@pytest.mark.slow
def test_send_the_original_of_a_dead_letter_again(page, broker, user):
    def steps():
        page.click("summary", "0:10")
        user.submits("Send the original again")

    for topic in user.topic, HOSTILE:
        position = dict(topic=topic, partition="0", offset="3")
        user.write(dict(headers={f"__dlq.errors.{name}": value for name, value in position.items()}))
    user.does(steps, at="topic", needs=["Write topic"], has=["Read topic"])
    page.shows("dialog", "at offset 12")
    assert user.records()[12:] == [b"2:k3 2:v3 "]
    page.click("dialog button", "Close")
    page.click("summary", "0:11")
    page.click("details:has-text('onerror') button", "Send the original again")
    page.shows("dialog", f"{HOSTILE}, partition 0, offset 3")
    assert_renders_well(page)


@pytest.mark.slow
def test_see_lag_over_time(page, broker, user):
    if user.has_login:
        user.opens("group")
        page.shows(".charts", "Lag 6", "Time behind –")
        user.grant([])
        page.expect("#problem", is_refusal)
    user.opens("group", ["Read topic"])
    page.shows(".charts", "Lag 6", "Time behind 6 h 0 min")
    commit(broker, user.group, user.topic, 7)
    page.shows(".charts", "Lag 3", "Time behind 3 h 0 min")
    commit(broker, user.group, user.topic, 10)
    page.shows(".charts", "Lag 0", "Time behind 0 s")
    lines = page.tab.locator(".chart polyline").evaluate_all("lines => lines.map(l => [...l.points].map(p => p.y))")
    heights = [list(dict.fromkeys(round(1 - y, 1) for y in line)) for line in lines]
    assert heights == [[1, 0.5, 0]] * 2
    assert_renders_well(page)


@pytest.mark.slow
@pytest.mark.needs("kafka")
def test_lag_agrees_with_kafka_consumer_groups(page, broker, user):
    described = broker.kafka_tool("consumer-groups --describe --group", [user.group])
    row = re.search(rf"{user.topic}( +\d+){{4}}", described)[0].split()
    user.opens("group")
    page.expect("tbody tr", lambda rows: [shown.split()[:5] for shown in rows] == [row])


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["consumer", "share"])
def test_reset_offsets(page, user, kind):
    if kind == "share":
        use_share_group(user)
    user.does(lambda: user.submits("Reset", to="offset", offset=8), at="group", needs=["Read group", "Read topic"])
    page.shows(".charts", "Lag 2", "Time behind 2 h")
    assert re.search(rf"{user.topic} +0 +8 ", user.offsets())


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["consumer", "share"])
def test_delete_a_group(page, broker, user, kind):
    def steps():
        page.click("button", "Delete")
        page.shows("dialog", user.group, f"{user.topic}-0")
        assert_renders_well(page)
        assert user.group in broker.tool("groups --list")
        page.submit()

    if kind == "share":
        use_share_group(user)
    user.does(steps, at="group", needs=["Delete group"])
    page.shows("main h2", "Groups")
    wait_until(lambda: user.group not in broker.tool("groups --list"))


@pytest.mark.slow
def test_see_acls(page, broker, user):
    user.opens("acls")
    page.shows(".rows", "You need the Describe permission" if user.has_login else "no authorizer")
    if user.has_login:
        user.opens("acls", ["Describe cluster"])
        broker.tool(
            "acls --add --operation Write --topic pay --deny-host 10.0.0.1", [f"--deny-principal=User:{HOSTILE}"]
        )
        denied = f"User:{HOSTILE} from 10.0.0.1 Deny Write Topic pay"
        allowed = f"User:alice Allow Describe Group with the prefix {user.group}"
        page.expect("tbody tr", lambda rows: len(rows) == 4 and {denied, allowed} < set(rows))
        assert_renders_well(page)
        page.fill("[type=search]", "deny")
        page.expect("tbody tr", lambda rows: len(rows) == 1)


@pytest.mark.slow
def test_https_listener_can_have_its_own_certificate(page, tmp_path):
    stores = KeyStores(tmp_path)
    settings = {f"listener.name.http.{name}": value for name, value in stores.java("broker").items()}
    with node_with_page(settings, "https://") as broker:
        url = broker.wait_for_log(r"^The web UI is at (https://[^/\s]+)")[1]
        for path in "health", "metrics":
            assert requests.get(f"{url}/{path}", verify=stores.dir / "ca.pem").ok
        page.open(broker)
        page.shows(".rows", "No topic")


def is_refusal(texts):
    return any(re.search("authoriz|may not", text, re.IGNORECASE) for text in texts)


def edit(page, name, **fields):
    page.click(f"[aria-label='Edit {name}']")
    page.submit(**fields)


def use_share_group(user):
    user.group = f"workers-{user.topic}"
    user.broker.tool(f"share-groups --group {user.group} --topic {user.topic} --reset-offsets --to-earliest --execute")
