"""Starts the brokers in peers/, reads their CPU time and memory, and runs the load generator against them."""
import ctypes, json, os, re, signal, socket, struct, subprocess, sys, time
from pathlib import Path

HERE = Path(__file__).resolve().parent.parent
HOME = Path(os.environ.get("PEERS_HOME") or Path.home() / ".cache/kafka-peers")
KBENCH = HOME / "target/release/kbench"
LIBC = ctypes.CDLL(None)


def ask(addr, key, version, body=b"", timeout=5):
    """Sends one request. Returns the response without its length and correlation id."""
    host, port = addr.rsplit(":", 1)
    with socket.create_connection((host, int(port)), timeout=timeout) as s:
        msg = struct.pack(">hhih", key, version, 1, 7) + b"compare" + body
        s.sendall(struct.pack(">i", len(msg)) + msg)
        f = s.makefile("rb")
        size = struct.unpack(">i", f.read(4))[0]
        return f.read(size)[4:]


def apis(addr):
    r = ask(addr, 18, 0)
    error, n = struct.unpack(">hi", r[:6])
    return {k: (lo, hi) for k, lo, hi in struct.iter_unpack(">hhh", r[6:6 + 6 * n])}


def ready(addr, brokers):
    try:  # Metadata v1 without topics: the response begins with the number of brokers
        return struct.unpack(">i", ask(addr, 3, 1, struct.pack(">i", 0))[:4])[0] >= brokers
    except (OSError, struct.error):
        return False


def build_kbench():
    subprocess.run(["cargo", "build", "-q", "--release", "--manifest-path", HERE / "kbench/Cargo.toml"],
                   check=True, env=os.environ | {"CARGO_TARGET_DIR": str(HOME / "target")})


def machine():
    cpu = next((x.split(":")[1].strip() for x in open("/proc/cpuinfo") if x.startswith("model name")), "?")
    return f"{os.cpu_count()} cores ({cpu})"


class Peer:
    def __init__(self, spec, port, data, settings=(), ottla=None):
        self.settings, self.env = settings, os.environ | ({"OTTLA": str(ottla)} if ottla else {})
        self.name, _, addr = spec.partition("=")
        self.proc, self.port, self.dir, self.failed = None, port, data / self.name, {}
        self.run = HERE / "peers" / self.name / "run"
        self.managed = not addr
        self.brokers = 3 if self.name.endswith("-3") else 1  # also the number of replicas of each partition
        if addr:
            parts = addr.split(":")
            self.addr, self.pid = ":".join(parts[:2]), int(parts[2]) if parts[2:] else None
        elif not self.run.exists():
            sys.exit(f"bench: no {self.run}")

    def install(self):
        """Downloads or builds the broker if necessary, so that this is not a part of its first start."""
        if self.managed:
            subprocess.run([self.run, "size"], check=True, stdout=subprocess.DEVNULL, env=self.env)

    def start(self):
        """Starts the broker. Returns the milliseconds until its metadata lists a broker."""
        self.dir.mkdir(parents=True, exist_ok=True)
        t = time.monotonic()
        log = open(self.dir / "log", "ab")
        self.proc = subprocess.Popen([self.run, str(self.port), str(self.dir), *self.settings], stdout=log, stderr=log,
                                     stdin=subprocess.DEVNULL, start_new_session=True, env=self.env,
                                     preexec_fn=lambda: LIBC.prctl(1, signal.SIGTERM))  # the broker ends if this process is killed
        self.pid, self.addr, there = self.proc.pid, f"127.0.0.1:{self.port}", self.dir / "bootstrap"
        while True:
            if there.exists():
                self.addr = there.read_text().strip() or self.addr
            if ready(self.addr, self.brokers):
                return (time.monotonic() - t) * 1e3
            if self.proc.poll() is not None or time.monotonic() - t > 90:
                tail = "".join(file.read_text(errors="replace")[-800:] for file in self.logs())
                self.stop()
                sys.exit(f"bench: {self.name} did not start:\n{tail}")
            time.sleep(0.002)

    def stop(self, timeout=20):
        if not self.managed or not self.proc:
            return
        tree = self.tree()
        self.proc.terminate()
        try:
            self.proc.wait(timeout)
        except subprocess.TimeoutExpired:
            pass
        for pid in tree:  # kill the remaining processes by pid
            try:
                os.kill(pid, signal.SIGKILL)
            except ProcessLookupError:
                pass
        self.proc.wait()
        self.proc = None
        (self.dir / "bootstrap").unlink(missing_ok=True)

    def logs(self):
        return [self.dir / "log", *self.dir.glob("*/log")]

    def addresses(self):
        return [f"127.0.0.1:{self.port + number}" for number in range(self.brokers)]

    def pids(self):
        return ",".join(map(str, self.tree()))

    def tree(self):
        if not self.pid:
            return []
        parent = {}
        for p in Path("/proc").glob("[0-9]*"):
            try:
                parent[int(p.name)] = int((p / "stat").read_text().rpartition(")")[2].split()[1])
            except OSError:
                pass
        found = [self.pid] if self.pid in parent else []
        for pid in found:
            found += [c for c, p in parent.items() if p == pid]
        return found

    def cpu(self):
        """CPU seconds of the broker's processes, with nanosecond resolution."""
        total = 0
        for pid in self.tree():
            try:
                total += time.clock_gettime(~pid << 3 | 2)  # The id that clock_getcpuclockid(3) returns.
            except OSError:
                pass
        return total

    def memory(self, field="Pss"):
        """Memory in MB. Pages that are shared between processes count once. "Anonymous" is the heap and stacks."""
        kb = 0
        for pid in self.tree():
            try:
                lines = Path(f"/proc/{pid}/smaps_rollup").read_text().splitlines()
                kb += next(int(x.split()[1]) for x in lines if x.startswith(f"{field}:"))
            except (OSError, StopIteration):
                pass
        return kb / 1e3

    def tell(self, what):
        if not self.managed:
            return ""
        return subprocess.run([self.run, what], env=self.env, capture_output=True, text=True).stdout.strip()


def kbench_line(command, address, **opts):
    return [KBENCH, command, address, *(f"{k}={v}" for k, v in opts.items())]


def kbench(peer, command, **opts):
    """Runs the load generator. Returns its figures, the broker's CPU time, and figures derived from both."""
    cpu0 = peer.cpu()
    p = subprocess.run(kbench_line(command, peer.addr, pids=peer.pids(), **opts),
                       capture_output=True, text=True, timeout=150)
    if p.returncode:
        why = " ".join(re.split("note: run with|stack backtrace", p.stderr)[0].split())[-250:]
        raise RuntimeError(f"kbench {command}: {why or p.returncode}")
    m = json.loads(p.stdout.splitlines()[-1]) | {"cpu": peer.cpu() - cpu0}
    if "bytes" in m:
        if not m["msgs"]:
            raise RuntimeError("nothing went through: " + p.stderr.strip()[-200:])
        m["MB/s"], m["cpu/GB"] = m["bytes"] / 1e6 / m["secs"], m["cpu"] / m["bytes"] * 1e9
        m["cores"] = (m["cpu"] + m["client_cpu"]) / m["secs"]
    return m


def short(x):
    return f"{x:,.0f}" if x >= 100 else f"{x:.1f}" if x >= 10 else f"{x:.2f}" if x >= 0.1 else f"{x:.3f}"
