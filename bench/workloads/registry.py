"""What the schema registry costs, and how fast it answers. Latencies include the client's time in Python."""

import collections
import http.client
import itertools
import json
import random
import statistics
import time
from concurrent.futures import ProcessPoolExecutor

from bare_client import BareClient
from harness import wait_until
from measurement import milliseconds, p99
from peers import many_topics

REGISTRY = {"ottla.schema.registry.listeners": "127.0.0.1:$second_port"}
FEW = 10
HOSTILE_CLIENTS = 4


def bench_start(bench):
    """Start and memory without the registry, with it, and with a schema of each format."""

    def measure(settings):
        peer = bench.peer(settings=settings)
        start = milliseconds(start_until_ready_line, peer)
        figures = {"start until the ready line: ms": start}
        figures["then the first Metadata response: ms"] = milliseconds(peer.metadata)
        if settings:
            figures["then the registry's first answer: ms"] = connect(peer).time("/subjects")
        figures["RSS: MB"] = peer.memory("Rss")
        if settings:
            protobuf = 'syntax = "proto3"; message Order { string item = 1; }'
            for kind, schema in ("AVRO", avro(1)), ("PROTOBUF", protobuf), ("JSON", '{"type":"object"}'):
                connect(peer).time(f"/subjects/{kind}/versions", body(schema, kind))
            figures["RSS with a schema of each format: MB"] = peer.memory("Rss")
        peer.stop()
        return figures

    bench.compare(measure, {"off": {}, "on": REGISTRY})


def bench_requests(bench):
    """Reads and registrations among few schemas, among many, and beside idle partitions."""
    for count in FEW, bench.options.schemas:
        peer = fill(bench.start(), count)
        peer.stop()
        peer.nodes[0].settings |= REGISTRY
        client = connect(peer)
        start = milliseconds(start_until_ready_line, peer) + client.time(f"/schemas/ids/{count}")
        figures = {"start until all are served: ms": start, "RSS: MB": peer.memory("Rss")} | reads(bench, client, count)
        new = range(count + 1, count + 1 + bench.options.requests)
        mean = statistics.mean(client.time(f"/subjects/s{n}/versions", body(avro(n))) for n in new)
        bench.record(f"{count:,} schemas", figures | {"new subjects per second": 1000 / mean})
        peer.stop()
    peer = fill(bench.start(settings=REGISTRY), FEW).with_topics(**many_topics(bench.options.partitions))
    peer.wait_until_calm()
    bench.record(f"{FEW} schemas, {bench.options.partitions:,} idle partitions", reads(bench, connect(peer), FEW))


def bench_attack(bench):
    """The latency of Produce while clients post hostile schemas of 1 MB."""
    seconds = 5 * bench.options.seconds
    peer = bench.start(settings=REGISTRY).with_topics(t=1)
    requests = []
    for kind, first, hostile in hostile_schemas():
        connect(peer).time(f"/subjects/{kind}/versions", body(first, kind))
        requests.append((f"/subjects/{kind}/versions", body(hostile, kind)))
    bench.record("quiet", produce(peer, seconds))
    # The clients are processes, so that they do not delay the producer's interpreter.
    with ProcessPoolExecutor(HOSTILE_CLIENTS) as pool:
        orders = [requests[n:] + requests[:n] for n in range(HOSTILE_CLIENTS)]
        clients = [pool.submit(post_for, seconds, peer.nodes[0].second_port, order) for order in orders]
        figures = produce(peer, seconds)
        answers = collections.Counter(f"answers with status {s}" for client in clients for s in client.result())
    bench.record("attacked", figures | answers | {"RSS afterwards: MB": peer.memory("Rss")})


class Client(http.client.HTTPConnection):
    """`requests` would take longer than the registry."""

    def call(self, path, body):
        self.request("POST" if body else "GET", path, body, {"Content-Type": "application/json"})
        response = self.getresponse()
        return response.status, response.read()

    def time(self, path, body=None):
        """The milliseconds of a request that must succeed."""
        began = time.perf_counter()
        status, answer = self.call(path, body)
        assert status == 200, f"{path}: {answer[:300]}"
        return 1e3 * (time.perf_counter() - began)


def connect(peer):
    return Client("127.0.0.1", peer.nodes[0].second_port)


def start_until_ready_line(peer):
    [node] = peer.nodes
    node.launch()
    wait_until(lambda: " listens on " in node.current_log(), "the node is ready", interval=0.0005)


def compact(value):
    return json.dumps(value, separators=(",", ":"))


def body(schema, kind="AVRO"):
    return compact({"schemaType": kind, "schema": schema}).encode()


def avro(number, fields=10):
    """A record in the form in which the registry stores it."""
    fields = [{"name": f"field{index}", "type": "string"} for index in range(fields)]
    return compact({"type": "record", "name": f"Record{number}", "fields": fields})


def fill(peer, count):
    """Writes subjects with one schema each straight into the topic, and returns the peer."""
    lines = []
    for number in range(1, count + 1):
        version = {"subject": f"s{number}", "version": 1}
        value = version | {"id": number, "schema": avro(number), "deleted": False}
        lines.append(f"{compact({'keytype': 'SCHEMA', **version, 'magic': 1})}|{compact(value)}")
    peer.with_topics({"cleanup.policy": "compact"}, _schemas=1).produce("_schemas", lines, "-K|")
    return peer


def latencies(title, times):
    return {f"{title}: median ms": statistics.median(times), f"{title}: p99 ms": p99(times)}


def reads(bench, client, count):
    numbers = random.Random(1).choices(range(1, count + 1), k=bench.options.requests)
    figures = latencies("GET by id", [client.time(f"/schemas/ids/{n}") for n in numbers])
    figures |= latencies("look-up by text", [client.time(f"/subjects/s{n}", body(avro(n))) for n in numbers])
    return figures | latencies("GET latest", [client.time(f"/subjects/s{n}/versions/latest") for n in numbers])


def produce(peer, seconds):
    """Sends single records, a millisecond apart."""
    times = []
    deadline = time.monotonic() + seconds
    with BareClient(peer, "t") as client:
        while time.monotonic() < deadline:
            times.append(milliseconds(client.produce))
            time.sleep(0.001)
    return latencies("Produce", times) | {"Produce: max ms": max(times)}


def hostile_schemas():
    """Yields a format, a first version, and one of about 1 MB that takes much work to refuse."""
    yield "AVRO", avro(1), avro(1, 26_000)
    messages = "".join(f"message M{n} {{ M{n // 2} parent = 1; }}" for n in range(27_000))
    yield "PROTOBUF", 'syntax = "proto3"; message Removed {}', f'syntax = "proto3"; {messages}'
    choices = [{"type": "object", "required": [f"p{n}"]} for n in range(26_000)]
    yield "JSON", compact({"oneOf": choices[:1000]}), compact({"oneOf": choices[1000:]})


def post_for(seconds, port, requests):
    """Returns the statuses."""
    client = Client("127.0.0.1", port)
    deadline = time.monotonic() + seconds
    in_time = itertools.takewhile(lambda _: time.monotonic() < deadline, itertools.cycle(requests))
    return [client.call(path, text)[0] for path, text in in_time]
