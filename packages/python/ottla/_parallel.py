"""Keeps tests that run at the same time in one process from deleting each other's records."""

import contextlib
import inspect
import re
import threading
from collections.abc import Iterator
from typing import Any

# pytest's running tests, the latest last, each with the thread that has set it up.
_running: dict[Any, threading.Thread] = {}


def begin_test(item: Any) -> None:
    _running[item] = threading.current_thread()


def end_test(item: Any) -> None:
    _running.pop(item, None)


@contextlib.contextmanager
def protect(controls_url: str, path: str) -> Iterator[None]:
    """Refuses a call of the controls that would delete the records of another test."""
    deletion = re.fullmatch("/(clear|reset|snapshots/.*/restore)", path)
    if deletion:
        _refuse_if_shared(controls_url, path)
    yield
    # Another test may have begun in the meantime.
    if deletion:
        _refuse_if_shared(controls_url, path)


def _refuse_if_shared(controls_url: str, path: str) -> None:
    running = _running.copy()
    users = [item for item in running if _uses(item, controls_url)]
    on_this_thread = [item for item, thread in running.items() if thread is threading.current_thread()]
    if on_this_thread:
        others = [item for item in users if item is not on_this_thread[-1]]
    else:
        # The call comes from a thread that a test has started, or on which a plugin runs a copy of it.
        others = users[:-1] or [item for item in users if _has_copies(item)]
    if others:
        raise RuntimeError(
            f"A {path.rpartition('/')[2]} would delete the records of {others[0].nodeid}, which runs in parallel on "
            "the same broker. Use pytest-xdist, whose workers each have a broker, or start a Broker() in this test."
        )


def _uses(item: Any, controls_url: str) -> bool:
    fixtures = list((getattr(item, "funcargs", None) or {}).values())
    return any(inspect.getattr_static(fixture, "controls_url", None) == controls_url for fixture in fixtures)


def _has_copies(item: Any) -> bool:
    """pytest-run-parallel calls one test on several threads, with the same fixtures."""
    plugins = item.config.pluginmanager.get_plugins()
    return any(item.nodeid in getattr(plugin, "run_in_parallel", ()) for plugin in plugins)
