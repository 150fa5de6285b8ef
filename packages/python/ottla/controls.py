"""The client of the broker's test controls. Results are the JSON objects of the HTTP API, as dicts."""

from __future__ import annotations

import datetime
import http.client
import json
import os
import time
import urllib.parse
from typing import Any

from ottla import _log, _parallel

Json = dict[str, Any]

DEFAULT_TIMEOUT = datetime.timedelta(seconds=30)
# Longer than the broker's own limit for a call, so that its explanation arrives first.
_SOCKET_TIMEOUT_SECONDS = 660
# The rules of this process that were not removed yet. The pytest plugin removes those that a test leaves behind.
_live_rules: list[Rule] = []
# When pytest-timeout will end the running test, by `time.monotonic`.
_test_deadline: float | None = None
_SECONDS_TO_REPORT = 0.5


class OttlaError(RuntimeError):
    """The broker rejected a call. `field` names the invalid field, if any, and `details` is the whole response."""

    def __init__(self, status: int, details: Json) -> None:
        self.status, self.details, self.field = status, details, details.get("field")
        shown = details.get("closest") or ([details["group"]] if details.get("group") else [])
        super().__init__("\n  ".join([details["error"], *map(json.dumps, shown)]))

    def __reduce__(self):
        return type(self), (self.status, self.details)


class WaitTimeout(OttlaError):
    """A wait has timed out. The message shows the closest requests, or the state of the group."""


class Rule:
    """A rule that is in effect until `remove` is called or its `with` block ends."""

    def __init__(self, controls: Controls, added: Json) -> None:
        self._controls, self._path, self._latest = controls, f"/faults/{added['id']}", added
        self.id: int = added["id"]
        self.seed: int | None = added.get("seed")
        _live_rules.append(self)

    @property
    def hits(self) -> int:
        """How many requests the rule has applied to. After `remove`, this is the final number."""
        if self in _live_rules:
            self._latest = self._controls.call("GET", self._path)
        return self._latest["hits"]

    def wait(self, hits: int = 1, timeout: float | datetime.timedelta = DEFAULT_TIMEOUT) -> int:
        """Waits until the rule has at least this many hits, and returns their number. Raises WaitTimeout."""
        if self in _live_rules or self._latest["hits"] < hits:
            self._latest = self._controls.call("GET", self._path, hits=hits, wait_ms=_wait_ms(timeout))
        return self._latest["hits"]

    def remove(self) -> None:
        """Removes the rule, and releases the requests that it holds."""
        if self not in _live_rules:
            return
        _live_rules.remove(self)
        try:
            self._latest = self._controls.call("DELETE", self._path)
        except ConnectionRefusedError:
            pass  # The broker has stopped.
        except OttlaError as error:
            if error.status != 404:  # A clear or a reset has removed it already.
                raise

    def __enter__(self) -> Rule:
        return self

    def __exit__(self, *_: object) -> None:
        self.remove()


class Controls:
    """The test controls at a URL such as http://127.0.0.1:9099/v1. Durations are timedeltas, or seconds.

    The methods that add a rule take the conditions api, topic, partition, group, transactional_id, client_id and node,
    and the options skip, times, probability, seed and when. The broker rejects all other names.
    """

    def __init__(self, url: str) -> None:
        self.controls_url = url.rstrip("/")

    def error(self, error: str | int, **options: Any) -> Rule:
        """Responds with this error, such as "NOT_LEADER_OR_FOLLOWER". It needs `api`."""
        return self._add_rule({"error": error}, options)

    def delay(self, duration: float | datetime.timedelta, **options: Any) -> Rule:
        return self._add_rule({"delay_ms": _milliseconds(duration)}, options)

    def hold(self, **options: Any) -> Rule:
        """Holds a request until the rule is removed."""
        return self._add_rule({"hold": True}, options)

    def disconnect(self, when: str, **options: Any) -> Rule:
        """Closes the connection "before" or "after" the request takes effect."""
        return self._add_rule({"disconnect": when}, options)

    def count(self, **options: Any) -> Rule:
        """Only counts the matching requests."""
        return self._add_rule({}, options)

    def _add_rule(self, effect, options):
        if "when" in options:
            effect["when"] = options.pop("when")
        triggers = {name: options.pop(name) for name in ("skip", "times", "probability", "seed") if name in options}
        return Rule(self, self.call("POST", "/faults", match=options, do=effect, **triggers))

    def rules(self) -> list[Json]:
        return self.call("GET", "/faults")["faults"]

    def remove_rules(self) -> None:
        self.call("DELETE", "/faults")

    def journal(self, **filters: Any) -> Json:
        """Returns `requests`, `last` and `dropped`. Filters: after, api, client_id, topic, group, transactional_id."""
        return self.call("GET", "/requests", **filters)

    def group(self, group: str) -> Json:
        return self.call("GET", f"/groups/{_quote(group)}")

    def wait_for_group(
        self, group: str, *, timeout: float | datetime.timedelta = DEFAULT_TIMEOUT, **conditions: Any
    ) -> Json:
        """Waits until the group meets all conditions: state, members, lag, topic. Raises WaitTimeout."""
        return self.call("GET", f"/groups/{_quote(group)}", wait_ms=_wait_ms(timeout), **conditions)

    def topic(self, topic: str) -> Json:
        return self.call("GET", f"/topics/{_quote(topic)}")

    def leader(self, topic: str, partition: int = 0) -> int | None:
        """Returns the id of the partition's leader, or None."""
        return self.topic(topic)["partitions"][partition]["leader"]

    def cluster(self) -> Json:
        return self.call("GET", "/cluster")

    def move_leader(self, topic: str, partition: int | None = None, *, to: int | None = None) -> Json:
        return self.call("POST", "/actions/move-leader", topic=topic, partition=partition, to=to)

    def move_coordinator(
        self, *, group: str | None = None, transactional_id: str | None = None, to: int | None = None
    ) -> Json:
        return self.call("POST", "/actions/move-coordinator", group=group, transactional_id=transactional_id, to=to)

    def evict_member(self, group: str, *, member_id: str | None = None, client_id: str | None = None) -> list[str]:
        """Removes members from the group, by default all of them, and returns their ids."""
        return self.call("POST", "/actions/evict-member", group=group, member_id=member_id, client_id=client_id)[
            "evicted"
        ]

    def fence_producer(self, transactional_id: str) -> Json:
        return self.call("POST", "/actions/fence-producer", transactional_id=transactional_id)

    def compact(self, topic: str, partition: int | None = None) -> Json:
        return self.call("POST", "/actions/compact", topic=topic, partition=partition)

    def kill(self, node: int) -> Json:
        return self.call("POST", "/actions/kill", node=node)

    def restart(self, node: int) -> Json:
        return self.call("POST", "/actions/restart", node=node)

    def pause(self, node: int) -> Json:
        return self.call("POST", "/actions/pause", node=node)

    def resume(self, node: int) -> Json:
        return self.call("POST", "/actions/resume", node=node)

    def isolate(self, node: int) -> Json:
        return self.call("POST", "/actions/isolate", node=node)

    def heal(self, node: int) -> Json:
        return self.call("POST", "/actions/heal", node=node)

    def advance_clock(
        self, duration: float | datetime.timedelta, *, expire_sessions: bool = False
    ) -> datetime.timedelta:
        """Advances the clock, and returns the sum of all advances since the last reset."""
        clock = self.call("POST", "/clock", advance_ms=_milliseconds(duration), expire_sessions=expire_sessions)
        return datetime.timedelta(milliseconds=clock["advanced_ms"])

    def clear(self) -> None:
        """Empties all topics and removes all faults. Keeps topics, schemas, groups and running clients."""
        self.call("POST", "/clear")

    def reset(self) -> None:
        """Resets the broker to its initial state, on the same ports. Create new clients afterwards."""
        self.call("POST", "/reset")

    def snapshot(self, name: str) -> None:
        self.call("PUT", f"/snapshots/{_quote(name)}")

    def restore(self, name: str) -> None:
        self.call("POST", f"/snapshots/{_quote(name)}/restore")

    def save(self, name: str, directory: str | os.PathLike[str]) -> None:
        """Saves a snapshot into a new or empty directory inside `fixtures_dir`, for the option `fixture`."""
        self.call("POST", f"/snapshots/{_quote(name)}/save", directory=os.path.abspath(directory))

    def snapshots(self) -> list[str]:
        return self.call("GET", "/snapshots")["snapshots"]

    def delete_snapshot(self, name: str) -> None:
        self.call("DELETE", f"/snapshots/{_quote(name)}")

    def chaos(self) -> Json:
        """Returns the chaos seed, and the faults that it has injected."""
        return self.call("GET", "/chaos")

    def call(self, method: str, path: str, /, **fields: Any) -> Json:
        """Calls any API endpoint. The fields are sent as the body of a POST, and otherwise as the query."""
        with _parallel.protect(self.controls_url, path), _log.around_call(self.controls_url, method, path):
            return self._send(method, path, fields)

    def _send(self, method, path, fields):
        fields = {name: value for name, value in fields.items() if value is not None}
        url = urllib.parse.urlsplit(self.controls_url + path)
        target, body = url.path, None
        if method == "POST":
            body = json.dumps(fields)
        elif fields:
            target += "?" + urllib.parse.urlencode(fields, quote_via=urllib.parse.quote)
        # Unlike urllib.request, http.client ignores the proxies of the environment.
        connection = http.client.HTTPConnection(url.netloc, timeout=_SOCKET_TIMEOUT_SECONDS)
        try:
            connection.request(method, target, body, {"Content-Type": "application/json"})
            response = connection.getresponse()
            text = response.read().decode(errors="replace")
        finally:
            connection.close()
        if response.status < 400:
            return json.loads(text)
        details = json.loads(text) if text.startswith("{") else {"error": text.strip() or response.reason}
        raise (WaitTimeout if response.status == 408 else OttlaError)(response.status, details)


def _wait_ms(timeout):
    """Shortens a wait, so that it fails with its state before the test's timeout."""
    left = -1 if _test_deadline is None else _test_deadline - time.monotonic()
    # A test can outlive its deadline in a debugger.
    if left < 0:
        return _milliseconds(timeout)
    return min(_milliseconds(timeout), _milliseconds(max(0, left - _SECONDS_TO_REPORT)))


def _milliseconds(duration):
    seconds = duration.total_seconds() if isinstance(duration, datetime.timedelta) else duration
    return round(seconds * 1000)


def _quote(name):
    return urllib.parse.quote(name, safe="")
