"""Runs tests side by side, which must not delete each other's records unnoticed."""

import pytest

pytest_plugins = ["pytester"]

# The files tell each test how far the other one is, also in another process.
TESTS = """
import pathlib
import time
import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

def wait_for(file):
    while not pathlib.Path(file).exists():
        time.sleep(0.01)

def test_keeps_its_record(ottla):
    servers = {"bootstrap.servers": ottla.bootstrap_servers}
    producer = Producer(servers)
    producer.produce("orders", b"one")
    producer.flush(30)
    pathlib.Path("written").touch()
    wait_for("tried")
    assert Consumer({**servers, "group.id": "g"}).get_watermark_offsets(TopicPartition("orders", 0), 30) == (0, 1)

def test_wants_empty_topics(request):
    wait_for("written")
    try:
        request.getfixturevalue("FIXTURE")
    finally:
        pathlib.Path("tried").touch()
"""
# This runs the second test while the first one is in the middle, as plugins with threads or an event loop do.
THREADS = """
import threading
import pytest

def call(item):
    outcome = pytest.CallInfo.from_call(item.runtest, "call")
    item.ihook.pytest_runtest_logreport(report=item.ihook.pytest_runtest_makereport(item=item, call=outcome))

def pytest_runtestloop(session):
    first, second = session.items
    first.ihook.pytest_runtest_setup(item=first)
    thread = threading.Thread(target=call, args=[first])
    thread.start()
    session._setupstate.stack.pop(first)
    second.ihook.pytest_runtest_setup(item=second)
    call(second)
    thread.join()
    return True
"""


@pytest.mark.parametrize("fixture", ["empty_ottla", "clean_ottla"])
def test_each_worker_of_xdist_has_its_own_broker(pytester, fixture):
    pytester.makepyfile(TESTS.replace("FIXTURE", fixture))
    pytester.runpytest_subprocess("-n2", timeout=120).assert_outcomes(passed=2)


@pytest.mark.parametrize("fixture", ["empty_ottla", "clean_ottla"])
def test_a_clear_is_refused_while_another_test_runs_in_the_process(pytester, fixture):
    pytester.makepyfile(TESTS.replace("FIXTURE", fixture))
    pytester.makeconftest(THREADS)
    result = pytester.runpytest_subprocess("--tb=line", timeout=120)
    result.assert_outcomes(passed=1, failed=1)
    result.stdout.fnmatch_lines(["*would delete the records of*test_keeps_its_record*xdist*"])


def test_a_clear_is_refused_in_a_test_that_runs_on_several_threads(pytester):
    pytester.makepyfile("""
        import concurrent.futures
        import pytest
        from ottla import Broker

        def test_shared(ottla):
            ottla.clear()

        def test_cleared_before_the_threads_start(empty_ottla):
            pass

        def test_own():
            with Broker() as broker:
                broker.clear()

        @pytest.mark.thread_unsafe
        def test_alone(ottla):
            concurrent.futures.ThreadPoolExecutor().submit(ottla.clear).result()
    """)
    result = pytester.runpytest_subprocess("--parallel-threads=2", "--tb=line", timeout=120)
    assert result.parseoutcomes()["passed"] == 3
    result.stdout.fnmatch_lines(["*would delete the records of*test_shared*"])
