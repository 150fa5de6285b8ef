"""Runs a controller and brokers as separate processes, Ottla's and Apache Kafka's mixed, and inspects them from outside."""
import base64, json, os, pathlib, shutil, signal, subprocess, tempfile

from node import KAFKA, TOOLBOX, Link, check, free_ports, wait

CONTROLLER = 100


class Process:
    """A controller or a broker: its folder, and its current process."""

    def __init__(self, cluster, number, kind):
        self.cluster, self.number, self.kind, self.port = cluster, number, kind, free_ports()
        self.role = "controller" if number >= CONTROLLER else "broker"
        self.name, self.address = f"{kind} {self.role} {number}", f"127.0.0.1:{self.port}"
        self.home = cluster.folder / f"node-{number}"
        self.data, self.file, self.process = self.home / "data", self.home / "server.properties", None
        self.home.mkdir()

    def format(self):
        listener = "CONTROLLER" if self.role == "controller" else "PLAINTEXT"
        self.file.write_text("\n".join([
            f"process.roles={self.role}", f"node.id={self.number}", "controller.listener.names=CONTROLLER", f"log.dirs={self.data}",
            f"listeners={listener}://{self.address}", *self.advertised(), "listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT",
            self.cluster.quorum(), *self.cluster.properties(self)]) + "\n")
        options = [] if self.cluster.fixed else self.voter_options()
        release = self.cluster.release[:3] if self.cluster.release else "4.3"
        options += ["--release-version", release]
        if self.role == "controller":
            options += [word for feature in self.cluster.features for word in ("--feature", feature)]
        done = subprocess.run([self.cluster.ottla, "storage", "format", "-t", self.cluster.id, "-c", self.file, *options],
                              capture_output=True, text=True)
        assert done.returncode == 0, done.stdout + done.stderr

    def voter_options(self):
        return ["--standalone"] if self.role == "controller" else ["--no-initial-controllers"]

    def advertised(self):
        """Brokers reach the controller through a link that can be cut."""
        return [f"advertised.listeners=CONTROLLER://{self.cluster.link_address}"] if self.role == "controller" else []

    def start(self, *wrapper):
        """Starts the process without waiting until it serves. `wrapper` is a command that runs it."""
        words = [self.cluster.ottla, "--config", self.file] if self.kind == "ottla" else [KAFKA, "run", "kafka.Kafka", self.file]
        environment = os.environ | {"KAFKA_HEAP_OPTS": "-Xmx400M", "LOG_LEVEL": "INFO"} | self.cluster.environment
        if self.cluster.release:
            environment["KAFKA_VERSION"] = self.cluster.release
        with open(self.home / "log", "a") as log:
            self.process = subprocess.Popen([*wrapper, *words], stdout=log, stderr=log, env=environment)

    def stop(self, how=signal.SIGTERM, seconds=30):
        self.process.send_signal(how)
        status = self.process.wait(seconds)
        # A JVM that is stopped by SIGTERM exits with this status.
        fine = {0, 128 + signal.SIGTERM} if how == signal.SIGTERM else {-how}
        self.cluster.check(status in fine, f"{self.name} ends", f"status {status}: {self.errors()}")
        panics = self.kind == "ottla" and self.log().count("panicked at")
        self.cluster.check(not panics, f"{self.name} has not panicked", self.home / "log")

    def log(self):
        return (self.home / "log").read_text()

    def errors(self):
        """The end of the lines in its log that report errors."""
        return "\n".join(line[:300] for line in self.log().splitlines() if "ERROR" in line or "Exception" in line)[-1400:]


class Cluster:
    """A cluster in which the controller and each of the brokers 1, 2, ... is either "ottla" or "kafka"."""
    # Extra environment variables for the processes and clients.
    environment = {}

    def __init__(self, scenario, ottla, controller, brokers, properties, fixed=False, release=None, features=()):
        self.scenario, self.ottla, self.release, self.fixed, self.given, self.features = scenario, ottla, release, fixed, properties, features
        self.folder = pathlib.Path(tempfile.mkdtemp(prefix=f"clusters-{scenario}-"))
        self.id = base64.urlsafe_b64encode(b"\x01" + os.urandom(15)).decode().rstrip("=")
        self.processes = []
        self.controller = Process(self, CONTROLLER, controller)
        port = free_ports()
        self.link, self.link_address = Link(port, self.controller.port), f"127.0.0.1:{port}"
        self.controller.format()
        self.processes.append(self.controller)
        self.brokers = [self.process(number, kind) for number, kind in enumerate(brokers, 1)]

    def process(self, number, kind):
        """Adds a broker with an empty folder."""
        broker = Process(self, number, kind)
        broker.format()
        self.processes.append(broker)
        return broker

    def properties(self, process):
        return self.given

    def quorum(self):
        address = self.link_address
        return f"controller.quorum.voters={CONTROLLER}@{address}" if self.fixed else f"controller.quorum.bootstrap.servers={address}"

    def check(self, ok, what, detail=""):
        check(ok, f"{self.scenario}: {what}:", detail)

    def start(self):
        for process in self.processes:
            process.start()
        self.serves()

    def serves(self, within=60):
        """Waits until every broker lists all brokers and reports a leader for every partition on them."""
        numbers = {broker.number for broker in self.brokers}
        for broker in self.brokers:
            def ready():
                dead = [process for process in self.processes if process.process.poll() is not None]
                assert not dead, f"{dead[0].name} has ended: {dead[0].log()[-1500:]}"
                seen = self.metadata(broker)
                return seen and {b["id"] for b in seen["brokers"]} == numbers and all(
                    p["leader"] > 0 for t in seen["topics"] for p in t["partitions"])
            wait(f"{self.scenario}: {broker.name} serves", ready, within)

    def metadata(self, broker):
        done = subprocess.run(["kcat", "-b", broker.address, "-m", "5", "-L", "-J"], capture_output=True, text=True, env=os.environ | self.environment)
        return json.loads(done.stdout) if done.returncode == 0 else None

    def tool(self, words, broker=None):
        """Runs one of Kafka's tools, with a broker as its bootstrap server."""
        call = words.replace("BROKER", (broker or self.brokers[0]).address).replace("QUORUM", self.controller.address)
        status, text = TOOLBOX.run(call)
        self.check(status == 0, f"kafka cmd {call}", text[-1500:])
        return text

    def kcat(self, broker, *words, send=None):
        done = subprocess.run(["kcat", "-b", broker.address, "-m", "20", *words], input=send, capture_output=True, text=True, timeout=60,
                              env=os.environ | self.environment)
        self.check(done.returncode == 0, f"kcat -b {broker.name} {' '.join(words)}", done.stderr)
        return done.stdout

    def leader_of(self, topic, partition, broker):
        seen = self.metadata(broker)
        led = [p["leader"] for t in (seen or {"topics": []})["topics"] if t["topic"] == topic for p in t["partitions"] if p["partition"] == partition]
        return led[0] if led else None

    def bootstrap(self):
        return ",".join(broker.address for broker in self.brokers)

    def partitions(self, *brokers):
        """Returns all partitions, as reported by the first that answers of these brokers, or of all."""
        for broker in brokers or self.brokers:
            seen = broker.process.poll() is None and self.metadata(broker)
            if seen:
                return [p for t in seen["topics"] for p in t["partitions"]]
        return []

    def all_in_sync(self, *brokers):
        def in_sync():
            seen = self.partitions(*brokers)
            return seen and all(len(p["isrs"]) == len(p["replicas"]) for p in seen)
        wait("all replicas are in sync", in_sync, 60)

    def same_bytes(self, *topics):
        """Checks that the replicas of these topics are identical on all brokers, which must be stopped."""
        for topic in topics:
            folders = [{folder.name: folder for folder in broker.data.glob(f"{topic}-*") if folder.name[len(topic) + 1:].isdigit()} for broker in self.brokers]
            for name in sorted(folders[0]):
                logs = [b"".join(file.read_bytes() for file in sorted(found[name].glob("*.log"))) if name in found else None for found in folders]
                self.check(logs.count(logs[0]) == len(logs), f"{name} is the same everywhere", [log and len(log) for log in logs])
            self.check(any(file.stat().st_size for folder in folders[0].values() for file in folder.glob("*.log")), f"{topic} has records")

    def close(self, keep):
        if self.link:
            self.link.close()
        for process in self.processes:
            if process.process and process.process.poll() is None:
                process.process.kill()
                process.process.wait()
        if keep:
            print(self.scenario, "is kept in", self.folder)
        else:
            shutil.rmtree(self.folder)


class LoggedIn(Cluster):
    """A cluster whose nodes require a login with one mechanism, except on the listener for the test itself."""

    def __init__(self, mechanism, *more):
        self.mechanism = mechanism
        super().__init__(*more)

    def logins(self, process):
        """The login settings of each listener, for its server and its client side."""
        raise NotImplementedError

    def properties(self, process):
        lines = [*self.given, "listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT,PLAINTEXT:SASL_PLAINTEXT,WATCH:PLAINTEXT",
                 f"sasl.enabled.mechanisms={self.mechanism}", f"sasl.mechanism.controller.protocol={self.mechanism}"]
        for listener in "controller", "plaintext":
            lines += [f"listener.name.{listener}.{self.mechanism.lower()}.{key}={value}" for key, value in self.logins(process).items()]
        if process.role == "broker":
            lines += ["inter.broker.listener.name=PLAINTEXT", f"sasl.mechanism.inter.broker.protocol={self.mechanism}",
                      f"listeners=WATCH://{process.address},PLAINTEXT://localhost:{process.port + 1}"]
        return lines

    def secured(self):
        return [f"localhost:{broker.port + 1}" for broker in self.brokers]

    def topics(self, config, name="topic"):
        """On each broker, creates a topic with Ottla's tool and one with Kafka's, which log in as `config` says."""
        for tool in [self.ottla], [KAFKA, "cmd"]:
            for broker, server in zip(self.brokers, self.secured()):
                topic = f"{name}-{len(tool)}-{broker.number}"
                words = [*tool, "topics", "--bootstrap-server", server, "--command-config", config, "--create", "--topic", topic]
                done = subprocess.run(words, capture_output=True, text=True, env=os.environ | self.environment)
                self.check(done.returncode == 0, " ".join(map(str, words)), done.stdout + done.stderr)
