"""Real clients that a test steers step by step, on a broker with test controls.

Each library has a program in clients/drivers/ for any number of clients. It reads lines 'CLIENT COMMAND', and prints
'CLIENT answer ok' or the name of an error for each. CLIENT is the client id and the transactional id. The commands:

  connect BOOTSTRAP quick|default           quick shortens the intervals of heartbeats, fetches and metadata requests
  create TOPIC                              with two partitions
  producer plain|idempotent|transactional
  send TOPIC PARTITION:VALUE...             answers with an offset or an error for each record
  begin, end                                begin and commit a transaction
  consumer classic|consumer|share GROUP TOPIC read|commit|copy
  commit, close

All drivers but that of franz-go also have `abort`, `set KEY VALUE` for a setting, and records PARTITION:VALUE:KEY.
That of KafkaJS has only what test_resets.py needs.

A consumer polls between commands. It only reads, or commits after each poll, or copies to TOPIC-copy in transactions.
A share consumer accepts all records. Consumers print events: 'record PARTITION OFFSET VALUE', 'assigned N', 'lost N',
"""

import collections
import contextlib
import itertools
import queue
import re
import shutil
import sys
import threading

import requests

from harness import COMPAT, Node, Program, ottla, run, wait_until
from harness.install import build_tools, install
from harness.kafka import compile_java, jdk
from support import require

LIBRARIES = ["java", "confluent-kafka-python", "franz-go"]
TIMEOUT = 60


def controlled_node(flags="", settings=None):
    # `Node` learns the addresses of a cluster from its output.
    port = 0 if flags.startswith("cluster") else "$port"
    return Node(settings, flags=f"{flags} --memory --port={port} --until-input-ends --test-controls=0")


class Driver(Program):
    """The process of one library."""

    def __init__(self, library):
        require(*build_tools(COMPAT / "clients" / library))
        super().__init__(library)
        self.clients = {}
        self.spawn(self.build())
        threading.Thread(target=self.dispatch, daemon=True).start()

    def build(self):
        """Builds the driver with the versions that the client matrix pins. Returns its command."""
        pinned = COMPAT / "clients" / self.name
        sources = COMPAT / "clients/drivers"
        if self.name == "java":
            class_path = compile_java(f"{install(pinned)[0]}/target/libs/*", sources / "Driver.java")
            return [jdk("java"), "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", class_path, "Driver"]
        if self.name == "franz-go":
            for file in pinned / "go.mod", pinned / "go.sum", sources / "driver.go":
                shutil.copy(file, self.dir)
            return install(self.dir, "driver-franz-go")[0] / "client"
        if self.name == "kafkajs":
            self.env["NODE_PATH"] = install(pinned)[0] / "node_modules"
            return ["node", sources / "driver.js"]
        return [sys.executable, sources / "driver.py"]

    def dispatch(self):
        for line in self.popen.stdout:
            name, kind, text = line.rstrip("\n").split(" ", 2)
            if kind == "answer":
                self.clients[name].answers.put(text)
            else:
                self.clients[name].events[kind].append(text)


class Client:
    """One client in a driver, and the events that it has reported."""

    def __init__(self, driver, name):
        self.driver = driver
        self.name = name
        self.answers = queue.Queue()
        self.events = collections.defaultdict(list)
        driver.clients[name] = self

    def start(self, *command):
        self.driver.send(" ".join([self.name, *command]))

    def answer(self):
        return self.answers.get(timeout=TIMEOUT)

    def do(self, *command, gives="ok"):
        self.start(*command)
        assert self.answer() == gives

    def wait(self, condition):
        with contextlib.suppress(TimeoutError):
            wait_until(condition, timeout=TIMEOUT, interval=0.01)
        assert condition(), f"{self.name} has only seen {dict(self.events)}"

    def sees(self, kind, text):
        self.wait(lambda: text in self.events[kind])

    def values(self):
        return sorted(record.split()[2] for record in self.events["record"])

    def reads(self, *values):
        """Waits until the consumer has got these values since its start, and no others."""
        self.wait(lambda: collections.Counter(self.values()) >= collections.Counter(values))
        assert self.values() == sorted(values)


class Application:
    """The clients and fault rules of one test. Its name is also that of its topic and its group."""

    numbers = itertools.count()

    def __init__(self, node, driver, intervals="quick"):
        self.url = node.wait_for_log(r"The test controls are at (\S+)")[1]
        self.bootstrap = self.get("cluster")["bootstrap_servers"]
        self.driver = driver
        self.intervals = intervals
        self.name = f"test{next(self.numbers)}"
        self.clients = []
        self.rules = []
        self.admin = self.client("create", self.name)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        # pytest shows this output if the test has failed.
        for request in self.get("requests", client_id=f"{self.name}-*")["requests"]:
            if not re.search("^(Share)?Fetch|Heartbeat|Metadata|ApiVersions", request["api"]):
                print("{time_ms} {client_id} {api}: fault {fault}, error {error}".format(**request))
        for rule in list(self.rules):
            self.remove(rule)
        for client in self.clients:
            client.start("close")
        for client in self.clients:
            client.answer()

    def call(self, method, path, body=None, **query):
        headers = {"Content-Type": "application/json"}
        response = requests.request(method, f"{self.url}/{path}", json=body, params=query, headers=headers)
        assert response.ok, f"{method} {path}: {response.text}"
        return response.json()

    def get(self, path, **query):
        return self.call("GET", path, **query)

    def client(self, *command, settings=None):
        client = Client(self.driver, f"{self.name}-{len(self.clients)}")
        self.clients.append(client)
        client.do("connect", self.bootstrap, self.intervals)
        for setting in (settings or {}).items():
            client.do("set", *setting)
        client.do(*command)
        return client

    def producer(self, kind="idempotent"):
        return self.client("producer", kind)

    def consumer(self, protocol="classic", mode="read"):
        if protocol == "share":
            change = f"--entity-type groups --entity-name {self.name} --add-config share.auto.offset.reset=earliest"
            run(ottla(), "configs --alter --bootstrap-server", self.bootstrap, change)
        return self.client("consumer", protocol, self.name, self.name, mode)

    def pair(self, protocol="classic", mode="read"):
        """Returns a producer, and a consumer that has read its records a and b, one from each partition."""
        producer, consumer = self.producer(), self.consumer(protocol, mode)
        producer.do("send", self.name, "0:a", "1:b", gives="0 0")
        consumer.reads("a", "b")
        return producer, consumer

    def rule(self, api, times=1, match=None, **do):
        """Adds a rule for the clients of this test. Returns its id."""
        rule = {"match": {"api": api, "client_id": f"{self.name}-*", **(match or {})}, "do": do, "times": times}
        self.rules.append(self.call("POST", "faults", rule)["id"])
        return self.rules[-1]

    def hit(self, rule, hits=1):
        self.get(f"faults/{rule}", hits=hits, wait_ms=TIMEOUT * 1000)

    def remove(self, rule):
        self.rules.remove(rule)
        self.call("DELETE", f"faults/{rule}")

    def clear(self):
        self.rules.clear()
        self.call("POST", "clear", {})

    def requests(self, api):
        return self.get("requests", api=api, client_id=f"{self.name}-*")["requests"]

    def retried(self, api, error):
        """Checks that a request has got this error, and that the client has sent another one afterwards."""
        errors = [request["error"] for request in self.requests(api)]
        assert error in errors[:-1], f"{api}: {errors}"

    def act(self, action, **body):
        return self.call("POST", f"actions/{action}", body)

    def lag(self):
        return self.get(f"groups/{self.name}")["lag"]

    def wait_for_group(self, **conditions):
        return self.get(f"groups/{self.name}", wait_ms=TIMEOUT * 1000, **conditions)
