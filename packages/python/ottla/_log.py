"""Collects the warnings and events of brokers, and the errors of their clients, for the report of a failed test.

One warning is also reported for tests that pass: that of a slow rebalance, because nothing else explains the delay.
"""

import collections
import contextlib
import json
import os
import re
import socket
import sys
import tempfile
import threading
import urllib.parse
from collections.abc import Iterator
from typing import Any

# At DEBUG, the broker sums up no similar lines. Otherwise a test could lose its events because of earlier tests.
LEVELS = "admin=debug,group=debug,state=debug,transaction=debug"
_DETAIL = re.compile(r"\S+ DEBUG ottla::(admin|group|state|transaction): ")
_EVENT = re.compile(r"\S+ +(INFO|DEBUG|TRACE) ")
_FAILED_REQUEST = re.compile(r"Request failed error=(\w+) api=(\w+)")
_SLOW_REBALANCE = re.compile(
    "Rebalance is still waiting for a member|Group was waiting for a member that has timed out"
)
SLOW_REBALANCE_FIX = """\
If that member has gone without leaving its group, the group waits until the member's session times out.
To fix this, close every consumer, give each test its own group id, or lower the session timeout.
See "If a test is now slower" in the guide "Switch your tests to Ottla"."""
_MAX_WARNINGS = 20
_MAX_EVENTS = 50
_MAX_ERRORS = 50
_CHUNK_BYTES = 1 << 20
_TIMEOUT_SECONDS = 2
# No request has a higher number, so the journal only tells its last one.
_END_OF_JOURNAL = 10**15
# As in the broker's request_log.rs: errors that are part of the protocol, or only tell a client to ask again.
_ROUTINE_ERRORS = """
    CONCURRENT_TRANSACTIONS COORDINATOR_LOAD_IN_PROGRESS COORDINATOR_NOT_AVAILABLE ELECTION_NOT_NEEDED
    FENCED_LEADER_EPOCH FETCH_SESSION_ID_NOT_FOUND GROUP_ID_NOT_FOUND ILLEGAL_GENERATION INVALID_FETCH_SESSION_EPOCH
    INVALID_SHARE_SESSION_EPOCH LEADER_NOT_AVAILABLE MEMBER_ID_REQUIRED NOT_CONTROLLER NOT_COORDINATOR
    NOT_LEADER_OR_FOLLOWER OFFSET_NOT_AVAILABLE OPERATION_NOT_ATTEMPTED REBALANCE_IN_PROGRESS SHARE_SESSION_NOT_FOUND
    STALE_MEMBER_EPOCH TOPIC_ALREADY_EXISTS UNKNOWN_LEADER_EPOCH UNSTABLE_OFFSET_COMMIT
""".split()  # noqa: SIM905 - a list would take a line for each


class _Tail:
    """The last lines of one kind."""

    def __init__(self, limit: int) -> None:
        self._lines: collections.deque[str] = collections.deque(maxlen=limit)
        self._is_cut = False

    def add(self, line: str) -> None:
        self._is_cut = len(self._lines) == self._lines.maxlen
        self._lines.append(line)

    def text(self) -> str:
        return ("(earlier lines are omitted)\n" if self._is_cut else "") + "\n".join(self._lines)


class _Excerpt:
    """What has happened since a position in the log and a request in the journal."""

    def __init__(self, position: int = 0, last_request: int = 0) -> None:
        self.position, self.last_request = position, last_request
        self.warnings, self.events = _Tail(_MAX_WARNINGS), _Tail(_MAX_EVENTS)
        self.slow_rebalances: list[str] = []
        self._errors: collections.Counter[str] = collections.Counter()
        self._dropped = 0

    def add_requests(self, journal: dict[str, Any]) -> None:
        for error in filter(None, map(_error_of, journal["requests"])):
            self._errors[error if error in self._errors or len(self._errors) < _MAX_ERRORS else "other errors"] += 1
        self._dropped += journal["dropped"]
        self.last_request = journal["last"]

    def add_line(self, line: str) -> None:
        failed = _FAILED_REQUEST.search(line)
        is_counted = failed and any(error.startswith(f"{failed[2]}: {failed[1]} ") for error in self._errors)
        if _SLOW_REBALANCE.search(line):
            self.slow_rebalances.append(line)
        if not _EVENT.match(line):
            self.warnings.add(line)
        elif not is_counted and not _DETAIL.match(line):
            self.events.add(line)

    def errors(self) -> str:
        note = [f"({self._dropped} earlier requests are omitted)"] if self._dropped else []
        return "\n".join(note + [f"{count} x {error}" for error, count in self._errors.items()])


def _error_of(request: dict[str, Any]) -> str | None:
    error, fault = request["error"], (request["fault"] or "").split(" ")[0]
    is_injected = fault in (error, "disconnect")
    if not is_injected and (error is None or error in _ROUTINE_ERRORS):
        return None
    request = {**request, "topics": ",".join(request["topics"])}
    fields = [f"{name}={request[name]}" for name in ("topics", "group", "transactional_id") if request[name]]
    what = f"{fault} (injected)" if is_injected else error
    return " ".join([f"{request['api']}: {what}", *fields, f"client_id={request['client_id']}"])


class Log:
    """A broker's standard error. It goes to a file, because a pipe that is not read would fill up."""

    def __init__(self) -> None:
        self.file = tempfile.TemporaryFile("a+b")  # noqa: SIM115 - it lives as long as the broker
        self.controls_url = self._address = self._at_start = ""
        self.of_test = _Excerpt()
        self._searched_bytes = 0

    def watch(self, address: str, controls_url: str) -> None:
        """Ends the broker's start, and includes this log in reports from now on."""
        self._address, self.controls_url = address, controls_url
        self.of_test = _Excerpt(self.size())
        self._at_start = self.warnings()
        _watched.append(self)

    def size(self) -> int:
        return os.fstat(self.file.fileno()).st_size

    def warnings(self) -> str:
        return self._read_into(_Excerpt()).warnings.text()

    def begin_test(self) -> None:
        journal = self._journal(_END_OF_JOURNAL)
        self.of_test = _Excerpt(self.size(), journal["last"] if journal else self.of_test.last_request)

    def collect(self) -> None:
        if journal := self._journal(self.of_test.last_request):
            self.of_test.add_requests(journal)
        self._read_into(self.of_test)

    def sections(self) -> list[tuple[str, str]]:
        self.collect()
        broker = f"Ottla at {self._address}"
        parts = {
            f"Warnings of {broker} during startup": self._at_start,
            f"Warnings of {broker} during this test": self.of_test.warnings.text(),
            f"Events of {broker} during this test": self.of_test.events.text(),
            f"Errors that clients got from {broker} during this test": self.of_test.errors(),
        }
        return [(title, text) for title, text in parts.items() if text]

    def take_slow_rebalances(self) -> list[str]:
        """Returns the warnings about slow rebalances since the previous call."""
        excerpt = self._read_into(_Excerpt(self._searched_bytes))
        self._searched_bytes = excerpt.position
        return excerpt.slow_rebalances

    def unwatch(self) -> None:
        """Call this before the broker stops, since its journal ends with it, and its shutdown is no news."""
        with _lock:
            if self not in _watched:
                return
            _watched.remove(self)
            _slow_rebalances.extend(self.take_slow_rebalances())
        if _has_reports:
            _of_stopped_brokers.extend(self.sections())
        elif warnings := take_slow_rebalances():
            print("Ottla: a consumer group had to wait:", *warnings, SLOW_REBALANCE_FIX, sep="\n", file=sys.stderr)

    def _read_into(self, excerpt: _Excerpt) -> _Excerpt:
        end = self.size()
        while excerpt.position < end:
            *lines, _ = os.pread(self.file.fileno(), _CHUNK_BYTES, excerpt.position).split(b"\n")
            if not lines:
                break
            for line in lines:
                excerpt.position += len(line) + 1
                excerpt.add_line(line.decode(errors="replace"))
        return excerpt

    def _journal(self, after: int) -> dict[str, Any] | None:
        """Returns None if the broker does not answer. A plain socket is not seen by the HTTP mocks of a test."""
        url = urllib.parse.urlsplit(self.controls_url)
        with contextlib.suppress(Exception), socket.socket() as connection:
            connection.settimeout(_TIMEOUT_SECONDS)
            connection.connect((url.hostname, url.port))
            connection.sendall(f"GET {url.path}/requests?after={after} HTTP/1.0\r\nHost: {url.netloc}\r\n\r\n".encode())
            journal = json.loads(b"".join(iter(lambda: connection.recv(_CHUNK_BYTES), b"")).split(b"\r\n\r\n", 1)[1])
            return journal if "last" in journal else None
        return None


_watched: list[Log] = []
# A `with` block stops its broker before pytest sees the failure.
_of_stopped_brokers: collections.deque[tuple[str, str]] = collections.deque(maxlen=20)
_slow_rebalances: list[str] = []
# Keeps another thread from closing a log while it is searched for slow rebalances.
_lock = threading.Lock()
# Outside of pytest, nothing needs to be collected.
_has_reports = False


def begin_test() -> None:
    global _has_reports
    _has_reports = True
    _of_stopped_brokers.clear()
    for log in list(_watched):
        log.begin_test()


@contextlib.contextmanager
def around_call(controls_url: str, method: str, path: str) -> Iterator[None]:
    """Saves the journal before a call that may empty it, and leaves the lines of its restarts out of the report."""
    is_reset = _has_reports and method != "GET" and re.match("/(clear|reset|snapshots)", path)
    logs = [log for log in _watched if is_reset and log.controls_url == controls_url]
    for log in logs:
        log.collect()
    yield
    for log in logs:
        if log in _watched:
            log.of_test.position = log.size()


def take_slow_rebalances() -> list[str]:
    """Returns the warnings about slow rebalances since the previous call, also of brokers that have stopped."""
    with _lock:
        warnings = _slow_rebalances + [line for log in _watched for line in log.take_slow_rebalances()]
        _slow_rebalances.clear()
    return warnings


def sections() -> list[tuple[str, str]]:
    """Returns titles and texts, for all brokers that have run since `begin_test`."""
    return [section for log in list(_watched) for section in log.sections()] + list(_of_stopped_brokers)
