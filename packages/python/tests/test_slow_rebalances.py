"""Runs tests that pass after a slow rebalance, and reads what pytest prints about them."""

import re

import pytest

pytest_plugins = ["pytester"]

TESTS = """
import time
from contextlib import closing
from confluent_kafka import Consumer
from ottla import Broker

def wait_for_a_member_that_has_gone(broker, group):
    settings = {"bootstrap.servers": broker.bootstrap_servers, "group.id": group, "session.timeout.ms": 120_000}
    # A static member does not leave when it is closed.
    with closing(Consumer(settings | {"group.instance.id": "gone", "client.id": "gone"})) as first:
        first.subscribe(["orders"])
        while not first.assignment():
            first.poll(0.05)
    with closing(Consumer(settings)) as second:
        second.subscribe(["orders"])
        while "still waiting" not in broker.warnings():
            time.sleep(0.05)
        broker.evict_member(group, client_id="gone")

def test_shared(empty_ottla):
    wait_for_a_member_that_has_gone(empty_ottla, "billing")

def test_own():
    with Broker(topics=["orders"]) as broker:
        wait_for_a_member_that_has_gone(broker, "shipping")

def test_quick(ottla):
    assert "heartbeat.interval" in ottla.warnings()
"""
CONFTEST = """
import pytest

@pytest.fixture(scope="session")
def ottla_options():
    return {"broker.heartbeat.interval.ms": 5000, "topics": ["orders"]}
"""
WARNING = r".* WARN .*Rebalance is still waiting for a member group=(\w+) .*client_id=gone.*"


@pytest.mark.parametrize("workers", [0, 2])
def test_the_warning_is_printed_once_with_its_test_and_its_fix(pytester, workers):
    pytester.makepyfile(test_shop=TESTS, conftest=CONFTEST)
    result = pytester.runpytest_subprocess("-q", "-Werror", f"-n{workers}", timeout=120)
    result.assert_outcomes(passed=3)
    output = result.stdout.str() + result.stderr.str()
    printed = re.findall(rf"during test_shop.py::(\w+):\n{WARNING}", output)
    assert sorted(printed) == [("test_own", "shipping"), ("test_shared", "billing")]
    assert output.count("WARN") == 2 and "close every consumer" in output


TAKEOVER = """
from contextlib import closing
import pytest
from confluent_kafka import Consumer

@pytest.fixture(scope="session")
def ottla_options():
    keys = ["group.min", "group.consumer.min", "group.consumer"]
    return {"topics": ["orders:2"]} | {f"{key}.session.timeout.ms": 3000 for key in keys}

@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_takeover(ottla, protocol):
    settings = {"bootstrap.servers": ottla.bootstrap_servers, "group.id": protocol, "group.protocol": protocol}
    if protocol == "classic":
        settings |= {"session.timeout.ms": 3000, "heartbeat.interval.ms": 100}
    with closing(Consumer(settings)) as survivor:
        with closing(Consumer(settings | {"group.instance.id": "gone", "client.id": "gone"})) as gone:
            for consumer in survivor, gone:
                consumer.subscribe(["orders"])
            while not (survivor.assignment() and gone.assignment()):
                survivor.poll(0.05), gone.poll(0.05)
        while len(survivor.assignment()) < 2:
            survivor.poll(0.05)
"""


def test_a_wait_for_the_partitions_of_a_member_that_has_gone_is_printed(pytester):
    pytester.makepyfile(test_shop=TAKEOVER)
    result = pytester.runpytest_subprocess("-q", timeout=120)
    result.assert_outcomes(passed=2)
    waits = re.findall(r"waiting for a member that has timed out group=(\w+) .*client_id=gone", result.stdout.str())
    assert set(waits) == {"classic", "consumer"}


def test_without_pytest_the_warning_is_printed_when_the_broker_stops(pytester):
    errors = pytester.runpython(pytester.makepyfile(f"{TESTS}\ntest_own()")).stderr.str()
    assert re.findall(WARNING, errors) == ["shipping"] and "close every consumer" in errors
