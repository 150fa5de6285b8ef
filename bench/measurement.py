"""What a workload works with: brokers, alternating rounds, a profiler, and a place for its figures."""

import contextlib
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import figures
from peers import Peer, RunningBroker


class Measurement(contextlib.ExitStack):
    """One run of a workload. Its brokers end with it."""

    def __init__(self, options, directory):
        super().__init__()
        self.options = options
        self.dir = directory
        self.dir.mkdir()
        self.peer_names = options.peers.split(",")
        self.figures = {}
        self.failures = []
        self.peers = []

    def new_dir(self):
        return Path(tempfile.mkdtemp(dir=self.dir))

    def peer(self, name="ottla", settings=None, brokers=1, controllers=1):
        """A broker or a cluster that has not been started."""
        settings = (settings or {}) | dict(pair.split("=", 1) for pair in self.options.override)
        peer = (
            RunningBroker(name, brokers) if ":" in name else Peer(name, self.new_dir(), settings, brokers, controllers)
        )
        self.callback(peer.close)
        self.peers.append(peer)
        return peer

    def start(self, name="ottla", settings=None, brokers=1):
        peer = self.peer(name, settings, brokers)
        peer.start()
        return peer

    def start_peers(self, settings=None):
        """Starts those of --peers, and returns them by name."""
        return {name: self.start(name, settings, self.options.brokers) for name in self.peer_names}

    def compare(self, measure, sides, warm_ups=1, max_rounds=sys.maxsize):
        """Records the figures that `measure(side)` returns. `sides` maps labels to sides; the first is the reference.

        The order rotates, so that changes of the machine's speed affect all alike. A side that fails drops out.
        """
        labels = list(sides)
        for _ in range(0 if self.options.tiny else warm_ups):
            self._round(measure, sides, labels)
        with self.profile():
            for _ in range(min(self.options.rounds, max_rounds)):
                for label, values in self._round(measure, sides, labels).items():
                    self.record(label, values)
                labels = labels[1:] + labels[:1]

    def _round(self, measure, sides, labels):
        results = {}
        for label in list(labels):
            try:
                results[label] = measure(sides[label])
            except (RuntimeError, subprocess.TimeoutExpired) as error:
                progress(f"{label}: {error}")
                self.failures.append(f"{self.dir.name} on {label}")
                labels.remove(label)
        return results

    def record(self, label, values):
        """Adds a round of one side. `values` maps the names of figures to numbers or texts."""
        for name, value in values.items():
            figure = self.figures.setdefault(name, figures.new(name, self.options))
            figure["sides"].setdefault(label, []).append(value)
            figure["versions"] = {peer.name: peer.version for peer in self.peers}

    @contextlib.contextmanager
    def profile(self):
        """With --perf, profiles the peer that was created last during the block."""
        with contextlib.ExitStack() as stack:
            if self.options.perf and self.peers and (pids := ",".join(map(str, self.peers[-1].pids()))):
                self.options.perf.mkdir(parents=True, exist_ok=True)
                file = self.options.perf / f"{self.dir.name}-{len(self.figures)}.data"
                # perf runs the command once it records, and ends with it.
                command = ["perf", "record", "-q", "-g", "-o", file, "-p", pids, "--", "sh", "-c", "echo; cat"]
                perf = stack.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
                perf.stdout.readline()
            yield


def progress(message):
    print(time.strftime("%H:%M:%S"), message, file=sys.stderr, flush=True)


def milliseconds(work, *args):
    began = time.perf_counter()
    work(*args)
    return 1e3 * (time.perf_counter() - began)


def p99(values):
    return sorted(values)[len(values) * 99 // 100]
