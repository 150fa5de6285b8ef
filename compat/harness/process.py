"""Runs commands, in the foreground or in the background.

A command is given in parts. A string is split as a shell would split it; a path, a number and each item of a list are
one argument: `run(ottla(), "topics --create --topic", [name])`.
"""

import contextlib
import os
import re
import shlex
import shutil
import signal
import subprocess
import tempfile
import threading
from pathlib import Path

from .waiting import TIMEOUT, wait_until


def arguments(*parts):
    result = []
    for part in parts:
        if isinstance(part, str):
            result += shlex.split(part)
        else:
            result += map(str, part if isinstance(part, list | tuple) else [part])
    return result


def environment(variables):
    return os.environ | {name: str(value) for name, value in (variables or {}).items()}


def run(*command, check=True, env=None, **options):
    """Like `subprocess.run`, but captures text, adds `env` to the environment, and shows the output of a failure."""
    defaults = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE, "text": True}
    result = subprocess.run(arguments(*command), env=environment(env), **defaults | options)
    return checked(result) if check else result


def checked(result):
    if result.returncode != 0:
        output = "\n".join(str(text)[-6000:] for text in (result.stdout, result.stderr) if text)
        raise RuntimeError(f"{shlex.join(result.args)} ended with status {result.returncode}:\n{output}")
    return result


class Process:
    """A background process with a directory and a log, both of which outlast restarts.

    `with Process("name").spawn(command) as process:` kills it in the end, and removes a temporary directory.
    """

    # All that have been spawned, for the report of a failed test.
    history = []

    def __init__(self, name, dir=None, env=None):
        self.name = name
        self.env = dict(env or {})
        self.is_temporary = dir is None
        self.dir = Path(dir or tempfile.mkdtemp(prefix="compat-"))
        self.dir.mkdir(parents=True, exist_ok=True)
        self.log_file = self.dir / "server.log"
        self.popen = None
        self.is_closed = False
        self._final_log = ""
        self._log_start = 0

    def __repr__(self):
        return self.name

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def spawn(self, *command, **options):
        """Starts the command without waiting for it. The options are those of `subprocess.Popen`."""
        assert not self.is_running(), f"{self} is running already"
        with open(self.log_file, "a") as log:
            self._log_start = log.tell()
            defaults = {"stdin": subprocess.PIPE, "stdout": log, "stderr": log, "text": True}
            self.popen = subprocess.Popen(arguments(*command), env=environment(self.env), **defaults | options)
        if self not in self.history:
            self.history.append(self)
        return self

    def is_running(self):
        return self.popen is not None and self.popen.poll() is None

    def assert_running(self):
        assert self.is_running(), f"{self} has ended with status {self.popen.returncode}:\n{self.log_excerpt(10)}"

    def counter(self, name, file="io"):
        """A number of the kernel about the process: `rchar`, `syscr`, `syscw`, or `VmHWM` in the file `status`."""
        return int(re.search(rf"(?m)^{name}:\s*(\d+)", Path(f"/proc/{self.popen.pid}/{file}").read_text())[1])

    def send(self, line):
        print(line, file=self.popen.stdin, flush=True)

    def stop(self, sig=signal.SIGTERM, timeout=TIMEOUT):
        """Sends the signal, and returns the exit status."""
        self.popen.send_signal(sig)
        return self.popen.wait(timeout)

    def kill(self):
        self.stop(signal.SIGKILL)

    def kill_group(self):
        """Kills a process that was spawned with `start_new_session`, and its descendants."""
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.popen.pid, signal.SIGKILL)
        self.popen.wait()

    def finish(self):
        """Closes the standard input, and returns the exit status."""
        self.popen.stdin.close()
        return self.popen.wait(TIMEOUT)

    @contextlib.contextmanager
    def paused(self):
        self.popen.send_signal(signal.SIGSTOP)
        # Its other threads run on until one of them has taken the signal.
        os.waitid(os.P_PID, self.popen.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
        try:
            yield
        finally:
            self.popen.send_signal(signal.SIGCONT)

    def log(self):
        return self.log_file.read_text(errors="replace") if self.log_file.exists() else self._final_log

    def current_log(self):
        """The log since the latest start."""
        with open(self.log_file, errors="replace") as log:
            log.seek(self._log_start)
            return log.read()

    def log_excerpt(self, count):
        """The last lines of the log, after the last errors before them."""
        lines = self.log().splitlines()
        errors = [line for line in lines[:-count] if re.search("ERROR|panicked at", line)]
        return "\n".join(line[:400] for line in errors[-10:] + lines[-count:])

    def wait_for_log(self, pattern, timeout=TIMEOUT):
        """Returns the first match of a regular expression in the log since the latest start."""

        def search():
            return re.search(pattern, self.current_log(), re.MULTILINE)

        wait_until(lambda: search() or not self.is_running(), f"{self} logs {pattern!r}", timeout)
        assert search(), f"{self} has ended without logging {pattern!r}:\n{self.log_excerpt(10)}"
        return search()

    def close(self):
        if self.is_running():
            self.popen.kill()
            self.popen.wait()
        self._final_log = self.log()
        self.is_closed = True
        if self.is_temporary and not os.environ.get("COMPAT_KEEP"):
            shutil.rmtree(self.dir, ignore_errors=True)


class Server(Process):
    """A process with a method `start`, which a `with` block calls."""

    def __enter__(self):
        with contextlib.ExitStack() as on_failure:
            on_failure.callback(self.close)
            self.start()
            on_failure.pop_all()
        return self


class Program(Process):
    """A process that reads a request per line, with tabs between its fields, and ends each answer with `== RESULT`."""

    def spawn(self, *command, **options):
        return super().spawn(*command, stdout=subprocess.PIPE, **options)

    def ask(self, *fields, timeout=200):
        """Sends a request, and returns its result."""
        self.send("\t".join(map(str, fields)))
        return self.next_result(timeout)

    def do(self, *fields):
        """Sends a request that must succeed."""
        result = self.ask(*fields)
        assert result == "ok", f"{self} answers {fields} with: {result}"

    def next_result(self, timeout=200):
        output, result = self.read_until(r"^== (.*)", timeout)
        assert result is not None, f"{self} has ended, or was silent for {timeout} s: {output}"
        return result.strip()

    def read_until(self, pattern, timeout):
        """Returns the output before the pattern, and its first group. That is None if the process has ended."""
        watchdog = threading.Timer(timeout, self.popen.kill)
        watchdog.start()
        output = ""
        try:
            for line in self.popen.stdout:
                if match := re.search(pattern, line):
                    return output + line[: match.start()], match[1]
                output += line
            return output, None
        finally:
            watchdog.cancel()
