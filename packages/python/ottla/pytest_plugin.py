"""The pytest plugin: fixtures, the broker's part in the reports of failed and slow tests, and --ottla-chaos."""

import os
import time

import pytest

from ottla import Broker, _chaos, _log, _parallel, controls

_FLAG = "--ottla-chaos"


@pytest.fixture(scope="session")
def ottla_options():
    """The arguments of `Broker` for the fixture `ottla`. Override this fixture in conftest.py."""
    return {}


@pytest.fixture(scope="session")
def ottla(ottla_options):
    """One broker for the whole test run."""
    with Broker(**ottla_options) as broker:
        yield broker


@pytest.fixture
def empty_ottla(ottla, _remove_ottla_rules):
    """The broker of the fixture `ottla`, without records and faults. Clients of a wider scope keep working."""
    ottla.clear()
    yield ottla
    # This precedes the removal of rules, which would let a held request carry records into the next test.
    ottla.clear()


@pytest.fixture
def clean_ottla(ottla):
    """The broker of the fixture `ottla`, after a reset. It needs new clients."""
    ottla.reset()
    return ottla


@pytest.fixture(autouse=True)
def _remove_ottla_rules():
    """Removes the rules that a test leaves behind. Fixtures of a wider scope are set up earlier, so theirs stay."""
    before = list(controls._live_rules)
    yield
    for rule in [rule for rule in controls._live_rules if rule not in before]:
        rule.remove()


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item):
    _parallel.begin_test(item)
    _log.begin_test()


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_teardown(item):
    yield
    _parallel.end_test(item)


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item):
    report = (yield).get_result()
    # pytest-xdist passes a report's attributes on, whereas a Python warning would fail the test under `-W error`.
    # The log is read after the teardown, because until then a fixture may have replaced the file system.
    if report.when == "teardown" and (warnings := _log.take_slow_rebalances()):
        report.ottla_slow_rebalances = warnings
    if report.failed:
        # pytest-timeout does this a moment later. A timeout in this hook would end the whole run.
        if controls._test_deadline is not None:
            item.config.hook.pytest_timeout_cancel_timer(item=item)
        report.sections.extend(_log.sections())


@pytest.hookimpl(optionalhook=True, tryfirst=True)
def pytest_timeout_set_timer(settings):
    """Returns None, so that pytest-timeout still sets its timer."""
    controls._test_deadline = time.monotonic() + settings.timeout


@pytest.hookimpl(optionalhook=True, tryfirst=True)
def pytest_timeout_cancel_timer():
    controls._test_deadline = None


def pytest_addoption(parser):
    about = f"inject faults that a correct application survives; {_FLAG}=SEED repeats a run"
    parser.getgroup("ottla").addoption(_FLAG, nargs="?", const="random", metavar="SEED", help=about)


@pytest.hookimpl(tryfirst=True)
def pytest_load_initial_conftests(early_config, args):
    """Keeps argparse from taking the path in `--ottla-chaos tests/` for the seed."""
    if _FLAG in args:
        index, parsed = args.index(_FLAG), early_config.known_args_namespace
        if args[index + 1 : index + 2] == [parsed.ottla_chaos]:
            parsed.file_or_dir.append(parsed.ottla_chaos)
        args[index] = f"{_FLAG}=random"


def pytest_configure(config):
    # The workers of pytest-xdist inherit the seed in the environment.
    option = None if hasattr(config, "workerinput") else config.getoption(_FLAG)
    try:
        seed = _chaos.seed(option)
    except ValueError as error:
        raise pytest.UsageError(str(error)) from None
    patch = pytest.MonkeyPatch()
    config.add_cleanup(patch.undo)
    patch.setattr(_chaos, "reports", [])
    if seed is not None:
        patch.setenv(_chaos.VARIABLE, str(seed))
    if hasattr(config, "workeroutput"):
        config.workeroutput["ottla_chaos"] = _chaos.reports


def pytest_report_header():
    if seed := os.environ.get(_chaos.VARIABLE):
        return f"ottla: chaos is on, with seed {seed}"


@pytest.hookimpl(optionalhook=True)
def pytest_testnodedown(node):
    """Collects the reports of a worker of pytest-xdist."""
    _chaos.reports += getattr(node, "workeroutput", {}).get("ottla_chaos", [])


def pytest_terminal_summary(terminalreporter):
    reports = [report for of_outcome in terminalreporter.stats.values() for report in of_outcome]
    if delayed := [report for report in reports if hasattr(report, "ottla_slow_rebalances")]:
        terminalreporter.section("ottla: slow rebalances", yellow=True)
        for report in delayed:
            terminalreporter.write_line(f"A consumer group had to wait during {report.nodeid}:")
            terminalreporter.write_line("\n".join(report.ottla_slow_rebalances))
        terminalreporter.write_line(_log.SLOW_REBALANCE_FIX)
    if _chaos.reports:
        terminalreporter.section("ottla chaos")
        for report in _chaos.reports:
            terminalreporter.write_line(report)
