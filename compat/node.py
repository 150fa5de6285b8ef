"""A data folder with its current broker process, and functions to inspect it from outside."""
import json, os, pathlib, random, re, shutil, signal, socket, subprocess, tempfile, threading, time

# For a JVM that lives only seconds, an optimizing compiler and garbage collector threads are not worth their cost.
os.environ.setdefault("KAFKA_OPTS", "-XX:TieredStopAtLevel=1 -XX:-UseG1GC -XX:+UseSerialGC")
HERE = pathlib.Path(__file__).resolve().parent
KAFKA = HERE / "kafka"
CLASSES = dict(line.split() for line in subprocess.run([KAFKA, "cmd"], capture_output=True, text=True).stdout.splitlines())
PROPERTIES = ["offsets.topic.num.partitions=2", "transaction.state.log.num.partitions=2", "log.cleaner.backoff.ms=100", "metadata.log.max.record.bytes.between.snapshots=4000", "log.flush.start.offset.checkpoint.interval.ms=200", "log.initial.task.delay.ms=100",
              "group.initial.rebalance.delay.ms=0", "offsets.topic.replication.factor=1",
              "transaction.state.log.replication.factor=1", "transaction.state.log.min.isr=1"]
# Short timeouts, so that killed members are removed soon.
SHORT_SESSIONS = ["group.min.session.timeout.ms=2000", "group.consumer.min.session.timeout.ms=2000", "group.consumer.session.timeout.ms=4000",
                  "group.consumer.min.heartbeat.interval.ms=200", "group.consumer.heartbeat.interval.ms=500"]
PORTS = [int(port) for port in os.environ.get("COMPAT_PORTS", "15000-30000").split("-")]
RESERVED = []
QUICK = ["-X", "fetch.wait.max.ms=5"]
count, told = {True: 0, False: 0}, threading.Lock()


def check(ok, what, detail=""):
    with told:
        count[bool(ok)] += 1
        if not ok:
            print("FAIL", what, str(detail)[:1500], flush=True)


def free_ports():
    """Returns a free port whose successor is also free, for the controller. It is from COMPAT_PORTS, or below the range for outgoing connections.
    Both stay reserved as long as this process lives, because some brokers listen later or restart."""
    return next(port for port in iter(lambda: random.randrange(*PORTS, 2), None) if reserve(port) and free(port) and free(port + 1))


def reserve(port):
    """Reserves a port by binding it at an address that no server uses. A server on all addresses can still bind it, because this socket does not listen."""
    claim = socket.socket()
    try:
        claim.bind(("127.0.0.2", port))
    except OSError:
        claim.close()
        return False
    claim.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    RESERVED.append(claim)
    return True


def free(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) != 0


def wait(what, done, seconds=30):
    end = time.monotonic() + seconds
    while not done():
        if time.monotonic() > end:
            raise TimeoutError(what)
        time.sleep(0.02)


class Link:
    """A proxy for a port that can be cut: then it closes all connections and refuses new ones."""

    def __init__(self, port, to):
        self.to, self.whole, self.ends, self.lock = to, True, set(), threading.Lock()
        self.listener = socket.create_server(("127.0.0.1", port))
        self.port = self.listener.getsockname()[1]
        self.accepting = threading.Thread(target=self.accept, daemon=True)
        self.accepting.start()

    def accept(self):
        while True:
            try:
                near, _ = self.listener.accept()
            except OSError:
                return
            threading.Thread(target=self.carry, args=(near,), daemon=True).start()

    def carry(self, near):
        try:
            far = socket.create_connection(("127.0.0.1", self.to))
        except OSError:
            return near.close()
        with self.lock:
            self.ends |= {near, far}
            cut = not self.whole
        if cut:
            return self.end(near, far)
        threading.Thread(target=self.pump, args=(far, near), daemon=True).start()
        self.pump(near, far)

    def pump(self, one, other):
        try:
            while data := one.recv(65536):
                other.sendall(data)
        except OSError:
            pass
        self.end(one, other)

    def end(self, *ends):
        with self.lock:
            self.ends -= set(ends)
        for end in ends:
            try:
                end.shutdown(socket.SHUT_RDWR)
            except OSError:
                pass

    def cut(self):
        with self.lock:
            self.whole, ends = False, set(self.ends)
        self.end(*ends)

    def repair(self):
        with self.lock:
            self.whole = True

    def close(self):
        # A thread that is still blocked in accept() when the listener is closed could continue with the next socket that gets the same file
        # descriptor, and take connections of another link.
        self.listener.shutdown(socket.SHUT_RDWR)
        self.accepting.join()
        self.listener.close()
        self.cut()


class Toolbox:
    """Runs all calls of Kafka's tools in one JVM, because starting one for each call would take most of the time."""

    def __init__(self):
        self.lock, self.process = threading.Lock(), None

    def run(self, call, seconds=60):
        words = call.split(" ")
        with self.lock:
            if self.process is None:
                self.process = subprocess.Popen([KAFKA, "run", HERE / "Tools.java"], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                                stderr=subprocess.STDOUT, text=True)
            watchdog = threading.Timer(seconds, self.process.kill)
            watchdog.start()
            print("\t".join([CLASSES[words[0]], *words[1:]]), file=self.process.stdin, flush=True)
            text = ""
            for line in self.process.stdout:
                if line.startswith("== "):
                    watchdog.cancel()
                    # Some tools leave a client running, whose warnings can appear in the middle of later output.
                    return int(line[3:]), re.sub(r"\[[^][]*\] WARN \[AdminClient .*Node may not be available.*\n", "", text)
                text += line
            self.process.wait()
            self.process = None
            return -1, f"no end after {seconds} s: {text}"

    def close(self):
        if self.process:
            self.process.stdin.close()
            self.process.wait()


TOOLBOX = Toolbox()


class Node:
    """A folder in the layout of `kafka broker start`, and its current broker process."""

    def __init__(self, name, ottla, *properties, release=None):
        # Kafka's broker is of this release. The tools stay those of the usual one.
        self.release, self.of_release = release, {"KAFKA_VERSION": release} if release else {}
        self.name, self.ottla, self.port, self.own = name, ottla, free_ports(), [*PROPERTIES, *properties]
        self.folder = pathlib.Path(tempfile.mkdtemp(prefix=f"folders-{name}-"))
        self.home, self.bootstrap = self.folder / "node-1", f"127.0.0.1:{self.port}"
        self.data, self.file, self.process = self.home / "data", self.home / "server.properties", None

    def check(self, ok, what, detail=""):
        check(ok, f"{self.name}: {what}:", detail)

    def is_before(self, release):
        """Whether an older release than this one was chosen for Kafka's broker."""
        return self.release is not None and self.release < release

    def properties(self):
        """Writes a server.properties that works for both brokers, if `kafka broker start` has not written one."""
        self.home.mkdir(exist_ok=True)
        self.file.write_text("\n".join([
            "process.roles=broker,controller", "node.id=1", "controller.listener.names=CONTROLLER", f"log.dirs={self.data}",
            f"listeners=PLAINTEXT://127.0.0.1:{self.port},CONTROLLER://127.0.0.1:{self.port + 1}",
            f"controller.quorum.bootstrap.servers=127.0.0.1:{self.port + 1}", *self.own]) + "\n")

    def start_kafka(self):
        done = subprocess.run([KAFKA, "broker", "start", self.folder, "--port", str(self.port), *self.own],
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, env=os.environ | self.of_release)
        assert done.returncode == 0, f"Kafka does not start: {done.stdout[-1500:]}"

    def stop_kafka(self, kill=False):
        if kill:
            os.kill(int((self.home / "pid").read_text()), signal.SIGKILL)
            wait("Kafka is dead", lambda: free(self.port))
        subprocess.run([KAFKA, "broker", "stop", self.folder], check=True)
        left = list(self.data.glob("*[0-9]/.ottla_*.deleted"))
        assert not left, f"Kafka has kept notes that are outdated now: {left}"

    def start_ottla(self, *options):
        with open(self.folder / "ottla.log", "w") as log:
            self.process = subprocess.Popen([self.ottla, *(options or ["--format", "--config", self.file])], stdout=log, stderr=log)
        wait("Ottla starts", lambda: self.process.poll() is not None or not free(self.port))
        assert self.process.poll() is None, f"Ottla does not start: {(self.folder / 'ottla.log').read_text()[-1500:]}"

    def stop_ottla(self, how=signal.SIGTERM):
        self.process.send_signal(how)
        status = self.process.wait(30)
        self.check(status == (0 if how == signal.SIGTERM else -how), "Ottla ends", f"status {status}")

    def close(self, keep):
        if self.process and self.process.poll() is None:
            self.process.kill()
        if self.home.exists():
            subprocess.run([KAFKA, "broker", "stop", self.folder])
        if keep:
            print(self.name, "is kept in", self.folder)
        else:
            shutil.rmtree(self.folder)

    def tools(self, *calls):
        """Runs several of Kafka's tools one after the other. Returns the output of each."""
        out = []
        for call in calls:
            status, text = TOOLBOX.run(call.replace("BROKER", self.bootstrap))
            out.append(text)
            self.check(status == 0, f"kafka cmd {call}", text[-1500:])
        return out

    def kcat(self, *words, send=None):
        done = subprocess.run(["kcat", "-b", self.bootstrap, "-m", "20", *words], input=send, capture_output=True, text=True, timeout=60)
        self.check(done.returncode == 0, f"kcat {' '.join(words)}", done.stderr)
        return done.stdout

    def produce(self, topic, label, number=60, *options):
        """Produces batches of ten records with keys, headers and timestamps."""
        lines = "".join(f"{label}-{n % 7}:{label} {n} {'x' * (n % 50)}\n" for n in range(number))
        self.kcat("-P", "-t", topic, "-K:", "-H", "h=1", "-H", f"label={label}", "-X", "batch.num.messages=10", *options, send=lines)

    def produce_all(self, label):
        for codec in ("none", "gzip", "snappy", "lz4", "zstd"):
            self.produce("codecs", f"{label}-{codec}", 60, "-z", codec)
        self.produce("idempotent", label, 60, "-X", "enable.idempotence=true", "-p", "0")
        self.produce("compacted", label, 60)

    def records(self):
        """All records of each topic, with everything that a consumer sees."""
        topics = [topic["topic"] for topic in json.loads(self.kcat("-L", "-J"))["topics"]]
        shape = "%p %o %T %K %k %h %S %s\n"
        return {topic: sorted(self.kcat("-C", "-e", "-q", "-t", topic, "-o", "beginning", "-f", shape, *QUICK).splitlines())
                for topic in sorted(topics) if not topic.startswith("__")}

    def picture(self):
        """The records and the output of Kafka's tools, without what may differ: epochs and lags."""
        tools = ["topics --bootstrap-server BROKER --describe", "get-offsets --bootstrap-server BROKER --time -1",
                 "get-offsets --bootstrap-server BROKER --time -2", "get-offsets --bootstrap-server BROKER --time -3",
                 "features --bootstrap-server BROKER describe", "metadata-quorum --bootstrap-server BROKER describe --status",
                 "metadata-quorum --bootstrap-server BROKER describe --replication", "cluster cluster-id --bootstrap-server BROKER",
                 "consumer-groups --bootstrap-server BROKER --list", "consumer-groups --bootstrap-server BROKER --describe --all-groups",
                 "consumer-groups --bootstrap-server BROKER --describe --all-groups --state",
                 "cluster list-endpoints --bootstrap-server BROKER", "log-dirs --bootstrap-server BROKER --describe"]
        tools += [f"configs --bootstrap-server BROKER --describe --entity-type {entity}" for entity in
                  ("topics", "topics --entity-name codecs --all", "brokers", "brokers --entity-name 1 --all", "users", "clients")]
        if self.release:  # Releases know different configs.
            tools = [call for call in tools if not call.endswith("--all")]
        return dict(zip(tools, self.shown(*tools))) | {f"records of {t}": r for t, r in self.records().items()}

    def shown(self, *calls):
        """Runs Kafka's tools. Returns the normalized output of each."""
        return [normal(of_any_release(text) if self.is_before("4.3") else text) for text in self.tools(*calls)]

    def same(self, before, step, but=()):
        """Compares everything with the state before a hand-over, with a separate check for each part."""
        after = self.picture()
        for part in sorted(before.keys() | after.keys()):
            if part.endswith(but or "\n"):
                continue
            old, new = before.get(part), after.get(part)
            lost, more = [[x for x in a or [] if x not in (b or [])][:5] for a, b in ((old, new), (new, old))]
            self.check(old == new, f"{step}: {part}", f"\n  before: {lost}\n  after:  {more}")
        return after

    def obeys_rules(self, step):
        done = subprocess.run([HERE / "check-data-dir", self.data], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        self.check(done.returncode == 0 and "BROKEN" not in done.stdout, f"{step}: check-data-dir", done.stdout[-1500:])

    def inspect(self, step):
        """Checks every file of a cleanly stopped broker with our own rules and with Kafka's tools."""
        self.obeys_rules(step)
        files = [str(p) for p in sorted(self.data.glob("*/*")) if not p.parent.name.endswith("-delete") and p.suffix in (".log", ".index", ".timeindex", ".txnindex", ".snapshot", ".checkpoint")]
        metadata, rest = [f for f in files if "__cluster_metadata" in f and "index" not in f], [f for f in files if "__cluster_metadata" not in f]
        snapshots = [f for f in metadata if f.endswith(".checkpoint") and "/00000000000000000000-" not in f]
        out = self.tools("dump-log --deep-iteration --files " + ",".join(f for f in rest if f.endswith("log")),
                         "dump-log --files " + ",".join(f for f in rest if not f.endswith("log")),
                         "dump-log --index-sanity-check --files " + ",".join(f for f in rest if "index" in f and os.path.getsize(f)),
                         "dump-log --cluster-metadata-decoder --deep-iteration --files " + ",".join(metadata))
        # The tool assumes offset -1 before each file, so its warnings about the first offset and about gaps in compacted logs are ignored.
        text = re.sub(r"Non-consecutive offsets in \S+/(?:compacted|plain|packed)-\S+\n(  .*\n)+|Non-consecutive offsets in \S+\n  -1 is followed by .*\n(?!  )", "", "\n".join(out))
        # Kafka's own indexes also have entries for batches that compaction has emptied.
        text = re.sub(r"Found timestamp mismatch in \S+\n(  Index timestamp: \d+, log timestamp: -1\n)+", "", text)
        wrong = re.findall(r".*(?:isvalid: false|ismatch|onsecutive|xception|nvalid|orrupt|Could not|not found).*", text)
        self.check(not wrong and "isvalid: true" in out[0], f"{step}: dump-log", "\n".join(wrong[:5]) or out[0][:300])
        for snapshot in snapshots[-1:]:  # This tool leaves threads behind, so it gets its own JVM.
            for _ in range(5):  # It answers before it has read the whole snapshot.
                shown = subprocess.run([KAFKA, "cmd", "metadata-shell", "--snapshot", snapshot, "ls", "/image/topics/byName"],
                                       stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=60, env=os.environ | self.of_release).stdout
                if "codecs" in shown.split():
                    break
            self.check("codecs" in shown.split(), f"{step}: metadata-shell", shown)


def without_latest_level(text):
    """Removes the highest supported metadata.version and share.version from the output of `features describe`, because Ottla's are those of Kafka 4.4."""
    return re.sub(r"(Feature: (?:metadata|share)\.version\s.*SupportedMaxVersion: ).*?(?=FinalizedVersionLevel)", r"\1", text)


def of_any_release(text):
    """Removes what older releases show differently: unused features, supported levels, and the order of configs."""
    text = re.sub(r"Feature: .*FinalizedVersionLevel: 0\s.*\n|SupportedMinVersion: .*(?=FinalizedVersion)", "", text)
    return re.sub(r"(?<=\tConfigs: ).*", lambda configs: ",".join(sorted(configs[0].split(","))), text)


def normal(text):
    """Normalizes a tool's output to a list of lines that are equal for two brokers."""
    lines = []
    for line in text.splitlines():
        if line.startswith("{"):
            for at in json.loads(line)["brokers"]:
                lines += sorted(json.dumps(part, sort_keys=True) for folder in at["logDirs"] for part in folder["partitions"])
        elif not re.match(r"\[[-\d]+ [:,\d]+\] WARN \[AdminClient|\d+ .*(Leader|Observer)|(LeaderEpoch|HighWatermark|MaxFollower\w+): ", line):
            lines.append(re.sub(r"\s+Epoch: \d+", "", without_latest_level(line)))
    return sorted(lines)
