"""What a workload needs: brokers, alternating rounds, a profiler, and a place for its results."""
import contextlib, os, subprocess, tempfile, time
from pathlib import Path

from . import results
from .admin import AUTHORIZER, add_acls, progress
from .peers import Peer, machine


class Run:
    """One run of a workload. Its rows share the brokers, which end with `cleanup`.

    The first peer is the measured one, to which `compare` attaches the profiler.
    """

    def __init__(self, options, rows):
        self.options, self.pending = options, dict(rows)
        self.peers, self.cleanup = [], contextlib.ExitStack()
        self.folder = Path(tempfile.mkdtemp(prefix="performance-", dir=options.data))

    def peer(self, name, settings=(), ottla=None):
        number = len(self.peers)
        port, folder = self.options.port + 10 * number, self.folder / str(number)
        peer = Peer(name, port, folder, settings, ottla or self.options.ottla)
        peer.install()
        self.peers.append(peer)
        self.cleanup.callback(peer.stop, timeout=0)
        return peer

    def start(self, name, acls=False, ottla=None):
        peer = self.peer(name, AUTHORIZER if acls else (), ottla)
        peer.start()
        if acls:
            add_acls(peer)
        return peer

    def compare(self, figures, measure, measured, reference):
        """Calls `measure` with both sides in turn. `figures` says for each row which of the results is its figure."""
        if not self.pending.keys() & figures:
            return
        sides = [(measured, []), (reference, [])]
        for side, _ in sides:
            measure(side)  # A warm-up.
        with self.profile(self.peers[0], next(iter(figures))):
            for number in range(self.options.rounds):
                for side, rounds in sides[::-1 if number % 2 else 1]:
                    rounds.append(measure(side))
        self.record_rounds(figures, *(rounds for _, rounds in sides))

    def record_rounds(self, figures, measured, reference):
        for row, key in figures.items():
            self.record(row, measured=[one[key] for one in measured], reference=[one[key] for one in reference])

    def record(self, name, **figures):
        """Stores and prints the result of a row, if it was selected."""
        if row := self.pending.pop(name, None):
            result = row.describe(self.options) | figures
            result |= {"date": time.strftime("%Y-%m-%d"), "machine": machine(), "load": os.getloadavg()[0]}
            results.store(self.options.json, name, result)
            progress(results.line(name, result))

    @contextlib.contextmanager
    def profile(self, peer, name):
        """With --perf, profiles the peer's processes during the block."""
        with contextlib.ExitStack() as stack:
            if self.options.perf and peer.proc:
                self.options.perf.mkdir(parents=True, exist_ok=True)
                file = self.options.perf / f"{name.replace(' ', '-')}.data"
                # perf runs the command once it records, and ends with it.
                line = ["perf", "record", "-q", "-g", "-o", file, "-p", peer.pids(), "--", "sh", "-c", "echo; cat"]
                perf = stack.enter_context(subprocess.Popen(line, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
                perf.stdout.readline()
            yield
