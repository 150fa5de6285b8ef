"""Runs distributed workers of Kafka Connect on Ottla: they copy the lines of a file through a topic into other files, while processes are killed."""
import json, os, re, signal, subprocess, urllib.error, urllib.request

from node import KAFKA, Node, SHORT_SESSIONS, TOOLBOX, check, free_ports, wait

SETTINGS = ["group.id=workers", "key.converter=org.apache.kafka.connect.storage.StringConverter", "value.converter=org.apache.kafka.connect.storage.StringConverter",
            *(f"{kind}.storage.topic=connect-{kind}s" for kind in ("config", "offset", "status")),
            *(f"{kind}.storage.replication.factor=1" for kind in ("config", "offset", "status")),
            "offset.storage.partitions=3", "status.storage.partitions=2", "offset.flush.interval.ms=300", "plugin.discovery=service_load",
            "scheduled.rebalance.max.delay.ms=500", "session.timeout.ms=6000", "heartbeat.interval.ms=500", "rest.advertised.host.name=127.0.0.1",
            "exactly.once.source.support=enabled", "consumer.isolation.level=read_committed"]
SINKS = {"sink-classic": "classic", "sink-consumer": "consumer"}
CONNECTORS = ["source", *SINKS]


class Worker:
    def __init__(self, node, name):
        self.port, self.log = free_ports(), node.folder / f"{name}.log"
        self.file = node.folder / f"{name}.properties"
        self.file.write_text("\n".join([f"bootstrap.servers={node.bootstrap}", f"listeners=http://127.0.0.1:{self.port}", *SETTINGS]) + "\n")

    def start(self):
        environment = os.environ | {"LOG_LEVEL": "INFO"}
        with open(self.log, "a") as log:
            self.process = subprocess.Popen([KAFKA, "app", "org.apache.kafka.connect.cli.ConnectDistributed", self.file], stdout=log, stderr=log, env=environment)
        wait("a worker serves", lambda: self.ask("connectors") is not None, 90)

    def ask(self, path, body=None):
        """Sends a request to the worker. Returns None while it cannot answer, as during a rebalance."""
        assert self.process.poll() is None, f"a worker has ended: {self.log.read_text()[-1500:]}"
        request = urllib.request.Request(f"http://127.0.0.1:{self.port}/{path}", json.dumps(body).encode() if body else None, {"Content-Type": "application/json"})
        try:
            with urllib.request.urlopen(request, timeout=20) as answer:
                return json.loads(answer.read())
        except (urllib.error.URLError, OSError):
            return None

    def address(self):
        return f"127.0.0.1:{self.port}"

    def end(self, how):
        self.process.send_signal(how)
        self.process.wait(60)


def busy(worker):
    """Returns which workers run the tasks of each connector, once all tasks run."""
    seen = [(name, worker.ask(f"connectors/{name}/status")) for name in CONNECTORS]
    tasks = {name: task["worker_id"] for name, status in seen for task in (status or {}).get("tasks", []) if task["state"] == "RUNNING"}
    return tasks if len(tasks) == len(CONNECTORS) else None


class Lines:
    """The source file and the files that the connectors write."""

    def __init__(self, node):
        self.node, self.source, self.sinks = node, node.folder / "source", {name: node.folder / name for name in SINKS}
        self.all = []
        for file in (self.source, *self.sinks.values()):
            file.touch()

    def write(self, count):
        more = [f"line {len(self.all) + n}" for n in range(count)]
        self.all += more
        with open(self.source, "a") as file:
            file.write("\n".join(more) + "\n")

    def arrive(self, when, seconds=60):
        wanted = set(self.all)
        for name, file in self.sinks.items():
            try:
                wait(f"{name} has all lines", lambda: wanted <= set(file.read_text().splitlines()), seconds)
            except TimeoutError:
                pass
            read = file.read_text().splitlines()
            self.node.check(wanted == set(read), f"{when}: {name} has all lines", f"lost {sorted(wanted - set(read))[:5]}")

    def once(self):
        """Checks that the topic has each line once. The source connector writes lines and its position in the file in the same transactions."""
        topic = self.node.kcat("-C", "-e", "-q", "-t", "lines", "-o", "beginning").splitlines()
        self.node.check(topic == self.all, "whoever was killed, the topic has each line once, in order", f"{len(topic)} of {len(self.all)} lines")

    def in_order(self, when):
        """Checks that each line was copied once and in order. Only valid before anything is killed."""
        for name, file in self.sinks.items():
            self.node.check(file.read_text().splitlines() == self.all, f"{when}: {name} has each line once, in order")


def described(node, words):
    status, text = TOOLBOX.run(words.replace("BROKER", node.bootstrap))
    node.check(status == 0, words, text[-800:])
    return text


def tell(node, workers):
    first, second = workers
    first.start()
    for kind, partitions in (("config", 1), ("offset", 3), ("status", 2)):
        text = described(node, f"topics --bootstrap-server BROKER --describe --topic connect-{kind}s")
        node.check(f"PartitionCount: {partitions}\t" in text and "cleanup.policy=compact" in text, f"the topic of {kind}s", text)

    lines = Lines(node)
    lines.write(500)
    topics = {"topic.creation.default.replication.factor": "1", "topic.creation.default.partitions": "1"}
    made = [first.ask("connectors", {"name": "source", "config": topics | {"connector.class": "FileStreamSource", "tasks.max": "1", "file": str(lines.source), "topic": "lines"}})]
    made += [first.ask("connectors", {"name": name, "config": {"connector.class": "FileStreamSink", "tasks.max": "1", "file": str(lines.sinks[name]),
             "topics": "lines", "consumer.override.group.protocol": protocol}}) for name, protocol in SINKS.items()]
    node.check(all(made), "connectors are made", made)
    wait("all tasks run", lambda: busy(first))
    lines.arrive("one worker")
    lines.in_order("one worker")

    second.start()
    wait("both workers have tasks", lambda: len(set((busy(second) or {}).values())) == 2, 60)
    lines.write(500)
    lines.arrive("two workers")
    lines.in_order("two workers")
    text = described(node, "groups --bootstrap-server BROKER --list --protocol connect")
    node.check(re.search(r"^workers +Classic +connect", text, re.M), "the workers' group", text)
    joined = re.findall(r"Joined group at generation \d+ with protocol version (\d)", second.log.read_text())
    node.check(joined and set(joined) == {"2"}, "workers talk by the protocol `sessioned`", joined)

    gone = next(w for w in workers if w.address() == busy(first)["source"])
    stays = first if gone is second else second
    gone.end(signal.SIGKILL)
    lines.write(500)
    wait("the other has all tasks", lambda: set((busy(stays) or {}).values()) == {stays.address()}, 90)
    lines.arrive("kill -9 of a worker")

    gone.start()
    lines.write(300)  # The broker is killed while these lines are in flight and a worker joins.
    node.stop_ottla(signal.SIGKILL)
    lines.write(300)
    node.start_ottla()
    lines.arrive("kill -9 of the broker", 90)
    wait("both workers have tasks again", lambda: len(set((busy(gone) or {}).values())) == 2, 90)
    lines.write(300)
    lines.arrive("both are back")
    lines.once()
    for name in SINKS:
        def through():
            rows = TOOLBOX.run(f"consumer-groups --bootstrap-server {node.bootstrap} --describe --group connect-{name}")[1].split()
            # The end marker of the last transaction counts as lag, but cannot be committed.
            return "lines" in rows and int(rows[rows.index("lines") + 4]) <= 1
        wait(f"connect-{name} has committed all", through)
    for worker in workers:
        worker.end(signal.SIGTERM)
    text = described(node, "consumer-groups --bootstrap-server BROKER --list --state Empty")
    node.check(all(f"connect-{name}" in text for name in SINKS), "groups are empty once the workers are gone", text)


def play(options):
    node = Node("connect", options.ottla, *SHORT_SESSIONS)
    workers = [Worker(node, f"worker-{n}") for n in (1, 2)]
    try:
        node.properties()
        node.start_ottla()
        tell(node, workers)
    except Exception as error:
        check(False, "connect was cut off:", f"{type(error).__name__}: {error}")
    finally:
        for worker in workers:
            if getattr(worker, "process", None) and worker.process.poll() is None:
                worker.end(signal.SIGKILL)
        node.close(options.keep)
