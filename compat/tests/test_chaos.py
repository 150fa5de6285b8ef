"""Correct programs survive --chaos. Brokers and clients have their default settings, as in the tests of a user."""

import re

import pytest

from support import slow
from support.drivers import LIBRARIES, Application, Driver, controlled_node


@pytest.fixture(scope="module", params=LIBRARIES)
def driver(request):
    with Driver(request.param) as driver:
        yield driver


@pytest.fixture(params=[1, *map(slow, range(2, 11))], ids="seed{}".format)
def app(request, driver, first_seed):
    seed = first_seed + request.param - 1
    with controlled_node(f"--chaos={seed}") as node, Application(node, driver, intervals="default") as app:
        yield app


def send_in_steps(app, consumer):
    """Sends records one by one, so that there are many requests. Returns their values."""
    producer, values = app.producer(), [f"v{number:02}" for number in range(12)]
    for number, value in enumerate(values):
        producer.do("send", app.name, f"{number % 2}:{value}", gives=str(number // 2))
        consumer.wait(lambda: value in consumer.values())
    app.wait_for_group(lag=0)
    assert app.get("chaos")["faults"], "chaos has done nothing"
    return values


@pytest.mark.parametrize("protocol", ["classic", "consumer", "share"])
def test_consumer_gets_every_record(app, protocol):
    consumer = app.consumer(protocol, "commit")
    assert send_in_steps(app, consumer) == sorted(set(consumer.values()))


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_transactions_copy_every_record_exactly_once(app, protocol):
    """librdkafka hangs in send_offsets_to_transaction if it has lost its only broker at a Produce request."""
    output, copier = f"{app.name}-copy", app.producer("transactional")
    app.admin.do("create", output)
    copier.do("consumer", protocol, app.name, app.name, "copy")
    values = send_in_steps(app, copier)
    last = app.producer()
    last.start("send", output, "0:end0", "1:end1")
    assert re.fullmatch(r"\d+ \d+", last.answer())
    reader = app.client("consumer", "classic", output, output, "read")
    reader.wait(lambda: {"end0", "end1"} <= set(reader.values()))
    # The reader may be evicted and get the same offsets again.
    assert sorted(record.split()[2] for record in set(reader.events["record"])) == ["end0", "end1", *values]
