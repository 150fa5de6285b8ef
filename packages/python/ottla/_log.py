"""Keeps the warnings of brokers for the report of a failed test."""

import collections
import os
import tempfile

_MAX_LINES = 20
_MAX_BYTES = 16_384


class Log:
    """A broker's standard error. It goes to a file, because a pipe that is not read would fill up."""

    def __init__(self) -> None:
        self.file = tempfile.TemporaryFile("a+b")  # noqa: SIM115 - it lives as long as the broker
        self._title = self._at_start = ""
        self._mark = 0

    def watch(self, address: str) -> None:
        """Ends the broker's start, and includes this log in reports from now on."""
        self._title = f"Warnings of Ottla at {address}"
        self.mark()
        self._at_start = self.tail(0, self._mark)
        _watched.append(self)

    def size(self) -> int:
        return os.fstat(self.file.fileno()).st_size

    def mark(self) -> None:
        self._mark = self.size()

    def read(self, start: int, end: int) -> str:
        return os.pread(self.file.fileno(), end - start, start).decode(errors="replace").strip()

    def tail(self, start: int, end: int) -> str:
        lines = self.read(max(start, end - _MAX_BYTES), end).splitlines()
        if len(lines) > _MAX_LINES or end - start > _MAX_BYTES:
            lines = ["(earlier lines are left out)", *lines[-_MAX_LINES:]]
        return "\n".join(lines)

    def sections(self) -> list[tuple[str, str]]:
        parts = {"from its start": self._at_start, "during this test": self.tail(self._mark, self.size())}
        return [(f"{self._title} {when}", text) for when, text in parts.items() if text]

    def close(self) -> None:
        if self in _watched:
            _watched.remove(self)
            _of_stopped_brokers.extend(self.sections())
        self.file.close()


_watched: list[Log] = []
# A `with` block stops its broker before pytest sees the failure.
_of_stopped_brokers: collections.deque[tuple[str, str]] = collections.deque(maxlen=10)


def begin_test() -> None:
    _of_stopped_brokers.clear()
    for log in _watched:
        log.mark()


def sections() -> list[tuple[str, str]]:
    """Returns titles and texts, for all brokers that have run since `begin_test`."""
    return [section for log in _watched for section in log.sections()] + list(_of_stopped_brokers)
