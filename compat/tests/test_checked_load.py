"""The readers of numbered records notice what they should."""

import time

import pytest

from harness.batches import encode_batch
from harness.load import copies
from harness.load.readers import Group, Member, read_numbered
from harness.load.records import ABORTED, value_of
from harness.waiting import TIMEOUT

# In this topic, offsets need not equal numbers. So only the sequence shows a fault.
TOPIC = "transactions"


def numbered(*numbers):
    return [(str(number).encode(), value_of(TOPIC, 0, number)) for number in numbers]


FAULTS = {
    "lost": (numbered(0, 2), "is record 2, but 1 is next"),
    "doubled": (numbered(0, 0), "is record 0, but 1 is next"),
    "reordered": (numbered(0, 2, 1), "is record 2, but 1 is next"),
    "lost at the start": (numbered(1, 2), "none of the records 0 to 0|is record 1, but 0 is next"),
    "changed": ([(b"0", b"other")], "wrong value"),
    "cut short": ([(b"0", value_of(TOPIC, 0, 0)[:-1])], "wrong value"),
    "aborted": ([(b"0", ABORTED)], "aborted transaction"),
}


@pytest.mark.parametrize("fault", FAULTS)
def test_readers_notice_a_wrong_record(broker, fault):
    records, message = FAULTS[fault]
    broker.create_topic(TOPIC)
    broker.write(TOPIC, encode_batch(records))
    with pytest.raises(AssertionError, match=message):
        read_numbered(broker.client_config(), TOPIC, 0, len(records))
    with pytest.raises(AssertionError, match=message):
        read_as_member(broker, Group("classic", [TOPIC]))


def test_a_member_notices_a_lost_commit(broker):
    broker.create_topic(TOPIC)
    broker.write(TOPIC, encode_batch(numbered(0, 1)))
    group = Group("classic", [TOPIC])
    read_as_member(broker, group, until=lambda: group.committed[TOPIC, 0] == 2)
    broker.tool("consumer-groups --reset-offsets --execute --group classic --all-topics --to-offset 1")
    with pytest.raises(AssertionError, match="none of the records 2 to 2"):
        read_as_member(broker, group)


@pytest.mark.parametrize("topic", ["orders", "copies"])
@pytest.mark.parametrize("numbers", [(0, 2), (0, 1, 1), (0, 2, 1)], ids=["lost", "doubled", "reordered"])
def test_the_load_that_copies_notices_a_wrong_record(broker, topic, numbers):
    load = copy_load(broker)
    broker.write(topic, encode_batch([(str(number).encode(), b"") for number in numbers]))
    with pytest.raises(AssertionError, match=f"{topic}-0 at offset . is record"):
        load.verify()


def test_the_load_that_copies_notices_a_record_that_it_has_not_sent(broker):
    with copy_load(broker) as load:
        load.fill(1)
        load.start()
        load.stop()
    load.verify()
    broker.write("orders", encode_batch([(str(load.sent[0]).encode(), b"")]))
    with pytest.raises(AssertionError, match="orders has"):
        load.verify()


def copy_load(broker):
    for topic in "orders", "copies":
        broker.create_topic(topic, f"--partitions {len(copies.PARTITIONS)}")
    return copies.CopyLoad(broker.client_config())


def read_as_member(broker, group, until=lambda: False):
    deadline = time.monotonic() + TIMEOUT
    Member(broker.client_config(), group).run(lambda: not until() and time.monotonic() < deadline)
