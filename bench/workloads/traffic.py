"""The cost of traffic, against the machine's limits or other brokers."""

import json
import tempfile
import uuid

from harness import run
from peers import build_kbench


def bench_bare(bench):
    """The rows `bare-produce` and `bare-fetch`."""
    megabytes = bench.options.megabytes

    def broker():
        with peer.temporary_topic() as topic:
            warm_pages(bench, 2 * megabytes)
            produced = peer.kbench("rawproduce", topic=topic, bytes=megabytes * 1e6)
            return {"bare-produce": produced["cpu/GB"], "bare-fetch": peer.kbench("rawfetch", topic=topic)["cpu/GB"]}

    def machine():
        warm_pages(bench, 2.4 * megabytes)
        cost = json.loads(run(build_kbench() / "limits", bench.dir, "--json").stdout)
        return {"bare-produce": cost["receive"] + cost["crc"] + cost["write"], "bare-fetch": cost["sendfile"]}

    peer = bench.start()
    bench.compare(lambda side: side(), {"machine": machine, "Ottla": broker})


def bench_replicated(bench):
    """The rows `replicated-*`."""
    seconds = bench.options.seconds

    def measure(peer):
        with peer.temporary_topic() as topic:
            load = dict(size=1024, acks="all", secs=3 * seconds, bytes=bench.options.megabytes * 1e6)
            produced = peer.kbench("produce", topic=topic, **load)
        single = peer.latency(4 * seconds)
        transactions = peer.kbench("transactions", topic="busy", records=10, secs=2 * seconds)
        return {
            "replicated-produce": produced["MB/s"],
            "replicated-cpu": produced["cpu/GB"],
            "replicated-p50": single["p50_ms"],
            "replicated-p99": single["p99_ms"],
            "replicated-record": single["cpu_ms_each"],
            "replicated-txn": transactions["cpu_ms_each"],
            "replicated-memory": peer.memory(),
        }

    sides = {label: bench.start(label.lower(), brokers=3).with_topics(busy=6) for label in ("Kafka", "Ottla")}
    # The JVM compiles Kafka's code while it runs.
    bench.compare(measure, sides, warm_ups=4)


def bench_spread(bench):
    """The rows `spread` and `spread-new`."""
    partitions = bench.options.busy_partitions

    def produce(peer, topic):
        warm_pages(bench, 0.4 * bench.options.megabytes)
        load = dict(partitions=partitions, spread="rr", size=100, secs=bench.options.seconds, bytes=100e6)
        return peer.kbench("produce", topic=topic, **load)["cpu/GB"]

    def create_and_produce(peer):
        topic = uuid.uuid4().hex
        peer.request_topics({topic: partitions})
        return {"spread-new": produce(peer, topic)}

    sides = {label: bench.start(label.lower()).with_topics(busy=partitions) for label in ("kfake", "Ottla")}
    bench.compare(lambda peer: {"spread": produce(peer, "busy")}, sides)
    bench.compare(create_and_produce, sides)


def bench_flushes(bench):
    """The rows `flush-*`."""

    def rate(peer, producers=bench.options.producers, seconds=bench.options.seconds):
        single_records = dict(topic="busy", partitions=1, depth=1, size=100, batch=100, acks="all")
        result = peer.kbench("rawproduce", producers=producers, secs=seconds, **single_records)
        return result["msgs"] / result["secs"]

    kafka, ottla = (bench.start(name).with_topics({"flush.messages": 1}, busy=1) for name in ("kafka", "ottla"))
    rate(kafka, seconds=15 * bench.options.seconds)  # The JVM compiles Kafka's code while it runs.
    bench.compare(lambda peer: {"flush-kafka": rate(peer)}, {"Kafka": kafka, "Ottla": ottla})
    kafka.close()
    sides = {"one producer": 1, "Ottla": bench.options.producers}
    bench.compare(lambda producers: {"flush-shared": rate(ottla, producers)}, sides)


def warm_pages(bench, megabytes):
    """Uses and frees page cache. In a virtual machine, pages that were free for seconds can cost four times as much."""
    with tempfile.TemporaryFile(dir=bench.dir) as file:
        file.writelines([bytes(1 << 20)] * int(megabytes))
