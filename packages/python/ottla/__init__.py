"""A Kafka broker for tests: starts in milliseconds on a free port, keeps its data in memory, and ends with the test.

    from ottla import Broker

    with Broker() as broker:
        producer = Producer({"bootstrap.servers": broker.bootstrap_servers})

The pytest fixture `ottla` is such a broker, shared by the whole test run.
"""

import os
import pathlib
import re
import subprocess
import tempfile

PROGRAM = pathlib.Path(__file__).with_name("ottla")


class Broker:
    """`settings` are keys of Kafka's server.properties, with underscores instead of dots: Broker(num_partitions=3)."""

    def __init__(self, **settings):
        wanted = {"listeners": "PLAINTEXT://127.0.0.1:0"}
        wanted |= {name.replace("_", "."): value for name, value in settings.items()}
        overrides = [f"--override={name}={value}" for name, value in wanted.items()]
        # The log is only needed if the start fails. It goes to a file, because a pipe that nobody reads would fill up.
        self._errors = tempfile.TemporaryFile()
        # The broker ends when its standard input closes, so it also ends if this process is killed.
        command = [PROGRAM, "--memory", "--until-input-ends", *overrides]
        self._process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=self._errors, text=True)
        # A forked child process would keep the broker's input open for as long as it lives.
        os.register_at_fork(after_in_child=self._process.stdin.close)
        for line in self._process.stdout:
            if found := re.search(r" listens on (\S+?),?(?:\s|$)", line):
                self.bootstrap_servers = found[1]
                return
        self._process.wait()
        self._errors.seek(0)
        raise RuntimeError(self._errors.read().decode(errors="replace").strip() or "ottla did not start")

    def stop(self):
        self._process.stdin.close()
        self._process.wait()
        self._process.stdout.close()
        self._errors.close()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.stop()
