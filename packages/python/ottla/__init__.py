"""A Kafka broker for tests: starts in milliseconds on a free port, keeps its data in memory, and stops with the test.

    from ottla import Broker

    with Broker(topics=["orders:6"]) as broker:
        producer = Producer({"bootstrap.servers": broker.bootstrap_servers})
        with broker.disconnect("after", api="Produce"):
            ...

The pytest fixture `ottla` is such a broker, shared by the whole test run. `empty_ottla` also clears it first.
"""

from __future__ import annotations

import atexit
import os
import re
import subprocess
from collections.abc import Iterable
from typing import IO, cast

from ottla import _chaos, _log, _program
from ottla.controls import Controls, OttlaError, Rule, WaitTimeout

__all__ = ["Broker", "Controls", "OttlaError", "Rule", "WaitTimeout"]

_CONTROLS = re.compile(r"The test controls are at (\S+)")
_REGISTRY = re.compile(r"The schema registry is at (\S+)")
_WEB_UI = re.compile(r"The web UI is at (\w+://[^/]+/)")
_READY = re.compile(r"(?:Ottla node \d+ listens on|The cluster is ready:) (\S+?),?\s")
_UNKNOWN_KEYS = re.compile(r"unknown configuration keys are ignored: (.*)")


class Broker(Controls):
    """A running broker or cluster, with the methods of `Controls`.

    topics: created at startup and after each reset, each as "NAME[:PARTITIONS[:KEY=VALUE]...]".
    brokers: more than one starts a cluster.
    fixture: a directory that `save` has written, to start from.
    fixtures_dir: `save` writes only inside this directory. The default is the working directory.
    chaos: True, False or a seed. By default the environment variable OTTLA_CHAOS decides.
    schema_registry: True also starts a schema registry, at `schema_registry_url`. Without one, that is None.
    settings: settings from Kafka's server.properties, with underscores instead of dots: Broker(num_partitions=3).
        A name that contains a dot is used unchanged, including its underscores.

    Clients connect to `bootstrap_servers`, and `web_ui_url` is the address of the web UI.
    """

    bootstrap_servers: str
    web_ui_url: str

    def __init__(
        self,
        *,
        topics: Iterable[str] = (),
        brokers: int = 1,
        fixture: str | os.PathLike[str] | None = None,
        fixtures_dir: str | os.PathLike[str] = ".",
        chaos: bool | int | str | None = None,
        schema_registry: bool = False,
        **settings: object,
    ) -> None:
        self.chaos_seed = _chaos.seed(chaos)
        command = [_program.find(), *_arguments(topics, brokers, fixture, self.chaos_seed, settings)]
        command.append(f"--fixtures-dir={os.path.abspath(fixtures_dir)}")
        if schema_registry:
            command.append("--schema-registry=127.0.0.1:0")
        self.schema_registry_url: str | None = None
        self._log = _log.Log()
        env = {**os.environ, "RUST_LOG": f"{_log.LEVELS},{os.environ.get('RUST_LOG', '')}"}
        self._process = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=self._log.file, env=env, text=True
        )
        # A forked child process would keep the broker's input open for as long as it lives.
        os.register_at_fork(after_in_child=cast(IO[str], self._process.stdin).close)
        self._owner = os.getpid()
        try:
            self._await_start()
        except BaseException:
            self._end()
            raise
        if self.chaos_seed is not None:
            _chaos.announce(self.chaos_seed)
            atexit.register(self.stop)

    def _await_start(self):
        ready = None
        for line in self._process.stdout:
            if found := _CONTROLS.match(line):
                super().__init__(found[1])
            elif found := _REGISTRY.match(line):
                self.schema_registry_url = found[1]
            elif found := _WEB_UI.match(line):
                self.web_ui_url = found[1]
            elif ready := _READY.match(line):
                break
        log = self._log.warnings()
        if not ready:
            raise RuntimeError(log or "ottla did not start")
        # The broker only warns, as Kafka does. But a test with a mistyped option would prove nothing.
        if unknown := _UNKNOWN_KEYS.search(log):
            raise TypeError(f"Unknown options or broker settings: {unknown[1]}")
        self.bootstrap_servers = ready[1]
        self._log.watch(self.bootstrap_servers, self.controls_url)

    def warnings(self) -> str:
        """Returns the last warnings and errors that the running broker has logged."""
        return self._log.warnings()

    def stop(self) -> None:
        """Stops the broker, and returns when its process has exited. All its data is discarded."""
        atexit.unregister(self.stop)
        if self._owner == os.getpid() and not self._log.file.closed:
            _chaos.report(self._end())

    def _end(self):
        with self._log.file, self._process:
            self._log.unwatch()
            self._process.stdin.close()
            return self._process.stdout.read()

    def __enter__(self) -> Broker:
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()


def _arguments(topics, brokers, fixture, seed, settings):
    if isinstance(topics, (str, dict)):
        raise TypeError('topics must be a list, such as ["orders:6"]')
    settings = {name if "." in name else name.replace("_", "."): value for name, value in settings.items()}
    if brokers == 1:
        arguments = []
        settings.setdefault("listeners", "PLAINTEXT://127.0.0.1:0")
    else:
        arguments = ["cluster", f"--brokers={brokers}", "--port=0"]
    # The broker ends when its standard input closes, so it also ends if this process is killed.
    arguments += ["--memory", "--until-input-ends", "--test-controls=127.0.0.1:0"]
    arguments += [f"--topic={topic}" for topic in topics]
    arguments += [f"--override={name}={value}" for name, value in settings.items()]
    if fixture is not None:
        arguments.append(f"--fixture={os.fspath(fixture)}")
    if seed is not None:
        arguments.append(f"--chaos={seed}")
    return arguments
