"""The same traffic on two brokers or clusters, of which one also has idle partitions, connections or groups."""

import socket
import time

from harness.wire import encode_request
from peers import many_topics

CONNECTIONS_PER_ADDRESS = 5000
AUTHORIZER = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    # The client is no super user. It needs this only until it has added its ACLs.
    "allow.everyone.if.no.acl.found": "true",
}


def bench_partitions(bench):
    """The rows `idle-cpu`, `idle-p50`, `idle-rest` and `idle-heap`."""
    sides = compare_beside_partitions(bench, start_plain, "")
    # One long interval, because a median of short ones would hide the work of timers.
    seconds = 30 * bench.options.seconds
    with bench.profile():
        before = {label: peer.cpu() for label, peer in sides.items()}
        time.sleep(seconds)
        for label, peer in sides.items():
            bench.record(label, {"idle-rest": 100 * (peer.cpu() - before[label]) / seconds})
    small, large = (peer.memory("Anonymous") for peer in sides.values())
    bench.record(f"{bench.options.partitions:,}", {"idle-heap": 1e3 * (large - small) / (3 * bench.options.partitions)})


def bench_consumers(bench):
    """The rows `consumer`, `consumer-sessionless` and `share`."""
    rows = {"consumer": "session", "consumer-sessionless": "sessionless", "share": "share"}
    compare_consumers(bench, start_plain, rows)


def bench_partitions_with_acls(bench):
    """The rows `idle-cpu-acls` and `idle-p50-acls`."""
    compare_beside_partitions(bench, start_with_acls, "-acls")


def bench_consumers_with_acls(bench):
    """The rows `consumer-acls` and `share-acls`."""
    compare_consumers(bench, start_with_acls, {"consumer-acls": "session", "share-acls": "share"})


def bench_connections(bench):
    """The row `connections`."""
    small, large = (bench.start().with_topics(busy=6) for _ in range(2))
    for number in range(bench.options.connections):
        source = (f"127.0.1.{1 + number // CONNECTIONS_PER_ADDRESS}", 0)  # One address has too few ports.
        connection = bench.enter_context(socket.create_connection(large.address.split(":"), 30, source))
        connection.sendall(encode_request("ApiVersions", 0))
        assert connection.recv(4096), f"the broker has closed connection {number}"
    large.wait_until_calm()
    sides = {"none": small, f"{bench.options.connections:,}": large}
    bench.compare(lambda peer: {"connections": cpu_per_record(bench, peer)}, sides)


def bench_groups(bench):
    """The row `groups`."""

    def measure(peer):
        result = peer.kbench("commits", topic="busy", partitions=6, n=50_000 * bench.options.seconds)
        return {"groups": 1e6 * result["cpu"] / result["commits"]}

    small, large = (bench.start().with_topics(busy=6) for _ in range(2))
    large.kbench("idle", topic="busy", n=bench.options.groups)
    large.wait_until_calm()
    bench.compare(measure, {"none": small, f"{bench.options.groups:,}": large})


def compare_beside_partitions(bench, start, suffix):
    def measure(peer):
        result = peer.latency(bench.options.seconds)
        return {f"idle-cpu{suffix}": result["cpu_ms_each"], f"idle-p50{suffix}": result["p50_ms"]}

    idle = many_topics(bench.options.partitions)
    small = start(bench, brokers=3).with_topics(busy=6)
    large = start(bench, brokers=3).with_topics(busy=6, **idle)
    if bench.options.written:
        large.kbench("verify", topics=idle)
    large.wait_until_calm()
    sides = {"none": small, f"{bench.options.partitions:,}": large}
    bench.compare(measure, sides)
    return sides


def compare_consumers(bench, start, rows):
    sizes = {"one": 1, f"{bench.options.partitions:,}": bench.options.partitions}
    peers = {size: start(bench, brokers=1).with_topics(busy=size) for size in sizes.values()}
    peers[bench.options.partitions].wait_until_calm()
    for row, kind in rows.items():
        bench.compare(lambda size: {row: cpu_per_record(bench, peers[size], consumer=kind, partitions=size)}, sizes)


def cpu_per_record(bench, peer, **options):
    return peer.kbench("tail", topic="busy", secs=bench.options.seconds, **options)["cpu_ms_each"]


def start_plain(bench, brokers):
    return bench.start(brokers=brokers)


def start_with_acls(bench, brokers):
    peer = bench.start(settings=AUTHORIZER, brokers=brokers)
    peer.tool("acls --add --allow-principal User:ANONYMOUS --operation All --topic * --group * --cluster")
    return peer
