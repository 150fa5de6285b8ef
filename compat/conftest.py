"""Options, markers and fixtures of all tests, and the logs in the report of a failure."""

import contextlib
import os
import random
import re
from pathlib import Path

import pytest

from harness import Cluster, Node, Process
from harness.settings import QUICK_GROUPS, REPLICATED
from support import require

pytest_plugins = ["support.isolation", "support.page"]

LOG_LINES = 60
# These files take longest. They start first, so that parallel workers end at about the same time.
LONGEST = r"test_(clients|tools|mixed_clusters|data_directories|tiered_storage|fault_injection|security|kafka_suite)"

# For a JVM that lives only seconds, an optimizing compiler and garbage collector threads are not worth their cost.
os.environ.setdefault("KAFKA_OPTS", "-XX:TieredStopAtLevel=1 -XX:-UseG1GC -XX:+UseSerialGC")
os.environ.setdefault("KAFKA_HEAP_OPTS", "-Xmx512M")


@pytest.fixture
def broker():
    """A single node that is ready for clients."""
    with Node(QUICK_GROUPS) as node:
        yield node


@pytest.fixture
def cluster():
    """A controller and three brokers, with three replicas of every partition."""
    with Cluster(brokers=3, settings=QUICK_GROUPS | REPLICATED) as cluster:
        yield cluster


@pytest.fixture
def enter():
    """`enter(Node())` is like a `with` block that lasts to the end of the test."""
    with contextlib.ExitStack() as stack:
        yield stack.enter_context


@pytest.fixture(scope="session")
def scale(pytestconfig):
    """`scale(short, long)` is the first value, or the second one with --all."""
    return lambda short, long: long if pytestconfig.option.all else short


@pytest.fixture(scope="session")
def first_seed(pytestconfig):
    """For tests that try a series of seeds. `scripts/test --all` chooses a new one for each run."""
    return pytestconfig.option.seed or 1


@pytest.fixture
def rng(pytestconfig):
    """Random numbers. The report of a failure shows their seed."""
    seed = pytestconfig.option.seed or random.randrange(1, 1_000_000)
    print(f"Repeat with --seed={seed}")
    return random.Random(seed)


def pytest_addoption(parser):
    group = parser.getgroup("ottla")
    group.addoption("--all", action="store_true", help="also run the slow tests, and the others at full length")
    group.addoption("--ottla", default=os.environ.get("OTTLA"), help="the program to test (default: a debug build)")
    group.addoption("--keep", action="store_true", help="keep the directories and logs of all nodes")
    group.addoption("--bootstrap", metavar="HOST:PORT", help="a running broker for test_clients.py")
    group.addoption("--packages", type=Path, help="the output of scripts/release, for test_packages.py")
    group.addoption(
        "--previous", default="64993031", metavar="COMMIT_OR_PROGRAM", help="the earlier build for test_upgrade.py"
    )
    group.addoption("--record", action="store_true", help="store the instruction counts of test_hot_path.py")
    group.addoption(
        "--seed",
        type=int,
        default=os.environ.get("OTTLA_SEED") or None,
        help="the seed of tests with random faults, and the first one of simulations",
    )


def pytest_configure(config):
    if config.option.ottla:
        os.environ["OTTLA"] = str(Path(config.option.ottla).resolve())
    if config.option.keep:
        os.environ["COMPAT_KEEP"] = "1"


def includes_slow_tests(config):
    return config.option.all or "slow" in config.option.markexpr


def pytest_report_header(config):
    lines = [f"seed {config.option.seed}; repeat with --seed={config.option.seed}"] if config.option.seed else []
    return lines if includes_slow_tests(config) else [*lines, "slow tests are deselected; --all includes them"]


def pytest_collection_modifyitems(config, items):
    for item in items:
        if any(not marker.kwargs.get("reason") for marker in item.iter_markers("flaky")):
            raise pytest.UsageError(f"{item.nodeid} is marked as flaky without a reason")
    items.sort(key=lambda item: not re.match(LONGEST, item.path.name))
    if not includes_slow_tests(config):
        config.hook.pytest_deselected(items=[item for item in items if item.get_closest_marker("slow")])
        items[:] = [item for item in items if not item.get_closest_marker("slow")]


def pytest_runtest_setup(item):
    # The processes that are still open belong to fixtures with a wider scope.
    Process.history[:] = [process for process in Process.history if not process.is_closed]
    for marker in item.iter_markers("needs"):
        require(*marker.args)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport():
    report = yield
    if report.failed:
        for process in Process.history:
            if excerpt := process.log_excerpt(LOG_LINES):
                report.sections.append((f"Log of {process} in {process.dir}", excerpt))
    return report
