"""The brokers of --peers side by side, under one load generator."""

import functools
import uuid

from harness.wire import MESSAGES


def on_peers(work):
    """Makes a workload of a function that measures one round on one peer, with a new topic of six partitions."""

    @functools.wraps(work)
    def workload(bench):
        def measure(peer):
            with peer.temporary_topic() as topic:
                kbench = functools.partial(peer.kbench, topic=topic)
                return work(kbench, bench.options.seconds, bench.options.megabytes * 1e6)

        peers = bench.start_peers()
        # Warms up JIT compilers, pools and the page cache.
        bench.compare(measure, peers, warm_ups=2)
        for name, peer in peers.items():
            bench.record(name, {"memory afterwards: MB": peer.memory()})

    return workload


def rates(title, result):
    return {
        f"{title}: MB/s": result["MB/s"],
        f"{title}: broker CPU s/GB": result["cpu/GB"],
        f"{title}: cores in use, broker and client": (result["cpu"] + result["client_cpu"]) / result["secs"],
    }


@on_peers
def bench_bare(kbench, seconds, volume):
    """Produce and fetch with ready-made requests, so that the broker is the bottleneck."""
    produced = rates("bare produce 1 KiB in 256 KiB batches", kbench("rawproduce", secs=2 * seconds, bytes=2 * volume))
    return produced | rates("bare fetch 1 KiB", kbench("rawfetch", secs=4 * seconds))


@on_peers
def bench_records(kbench, seconds, volume):
    """librdkafka writes records of 1 KiB, and reads them with one consumer and with ten."""
    produced = kbench("produce", size=1024, secs=3 * seconds, bytes=1.2 * volume)
    one = rates("consume 1 KiB", kbench("consume", msgs=produced["msgs"], secs=6))
    ten = rates("consume 1 KiB, 10 readers (sum)", kbench("consume", msgs=produced["msgs"], secs=4, consumers=10))
    return rates("produce 1 KiB acks=1", produced) | one | ten


@on_peers
def bench_small_records(kbench, seconds, volume):
    """librdkafka writes records of 100 bytes."""
    figures = {}
    for acks, codec in (1, "none"), (1, "lz4"), ("all", "none"):
        result = kbench("produce", size=100, secs=3 * seconds, bytes=0.8 * volume, acks=acks, codec=codec)
        figures |= rates(f"produce 100 B acks={acks} codec={codec}", result)
    return figures


@on_peers
def bench_latency(kbench, seconds, _volume):
    """1,000 single records a second with acks=all."""
    result = kbench("latency", rate=1000, secs=4 * seconds, acks="all")
    figures = {f"end to end: {name} ms": result[f"{name.replace('.', '')}_ms"] for name in ("p50", "p99", "p99.9")}
    return figures | {"acknowledged: p99 ms": result["ack_p99_ms"]}


@on_peers
def bench_transactions(kbench, seconds, _volume):
    """Transactions of 10 and of 1,000 records."""
    figures = {}
    for records in 10, 1000:
        result = kbench("transactions", records=records, secs=3 * seconds)
        figures[f"{records:,} records: commits/s"] = result["commits"] / result["secs"]
        figures[f"{records:,} records: p99 ms"] = result["p99_ms"]
        figures[f"{records:,} records: broker CPU ms each"] = 1e3 * result["cpu"] / result["commits"]
    return figures


@on_peers
def bench_share_group(kbench, seconds, volume):
    """Four share consumers accept records of 1 KiB from batches of 16 KiB."""
    produced = kbench("rawproduce", batch=16384, secs=4 * seconds, bytes=4 * volume)
    result = kbench("share", msgs=produced["msgs"], secs=6)
    records = result["msgs"]
    return {"records/s": records / result["secs"], "broker CPU µs per record": 1e6 * result["cpu"] / records}


@on_peers
def bench_connections(kbench, seconds, _volume):
    """Small requests on 1,000 connections."""
    result = kbench("conns", n=1000, secs=2 * seconds)
    return {"open ms": result["open_ms"], "requests/s": result["requests"] / result["secs"], "p99 ms": result["p99_ms"]}


def bench_partitions(bench):
    """Creates a large topic, and writes to all its partitions."""

    def measure(peer):
        kbench = functools.partial(peer.kbench, topic=uuid.uuid4().hex, partitions=bench.options.busy_partitions)
        created = kbench("create")
        produced = rates("produce 100 B", kbench("produce", spread="rr", secs=3 * bench.options.seconds, bytes=300e6))
        kbench("delete")
        # The time alone would favour brokers that create directories in the background.
        return {"create: ms": created["settled_ms"], "create: broker CPU s": created["cpu"]} | produced

    bench.compare(measure, bench.start_peers())


def bench_apis(bench):
    """Lists the versions of the requests that each peer advertises."""
    names = {message.key: name.removesuffix("Request") for name, message in MESSAGES.items() if "Request" in name}
    for label, peer in bench.start_peers().items():
        for api in peer.call("ApiVersions", 0).api_keys:
            bench.record(label, {f"{api.api_key} {names.get(api.api_key, '')}": f"{api.min_version}–{api.max_version}"})
