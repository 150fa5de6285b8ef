"""Runs tests that fail on purpose, and reads their reports."""

import re

pytest_plugins = ["pytester"]

TESTS = '''
import socket
import pytest
from ottla import Broker

@pytest.fixture(scope="session")
def ottla_options():
    return {"broker.heartbeat.interval.ms": 5000}

def cause_warning(broker, size):
    """The broker refuses a request that is too large, and logs its size."""
    with socket.create_connection(tuple(broker.bootstrap_servers.split(":"))) as connection:
        connection.sendall(size.to_bytes(4, "big"))
        connection.recv(1)
    while str(size) not in broker.warnings():
        pass

def test_passes(ottla):
    cause_warning(ottla, 700_000_000)

def test_shared(ottla):
    cause_warning(ottla, 800_000_000)
    assert False

def test_own():
    with Broker() as broker:
        for number in range(30):
            cause_warning(broker, 900_000_000 + number)
        assert False

@pytest.mark.timeout(2)
def test_wait(ottla):
    ottla.wait_for_group("biling", lag=0)
'''


def test_a_failure_shows_its_own_warnings_and_the_state_of_its_wait(pytester):
    pytester.makepyfile(TESTS)
    result = pytester.runpytest_subprocess("--tb=short", timeout=120)
    result.assert_outcomes(passed=1, failed=3)
    _, shared, own, wait = re.split(r"_+ test_\w+ _+", result.stdout.str())
    assert re.search("(?s)from its start.*broker.heartbeat.interval.ms.*during this test.*800000000", shared)
    assert "700000000" not in shared
    assert re.findall(r"request of (\d+)", own) == [str(900_000_000 + number) for number in range(10, 30)]
    assert re.search("WaitTimeout: .*biling", wait)
    assert "during this test" not in wait
