"""The same traffic on two brokers or clusters, of which one also has idle partitions, connections or groups."""
import socket, struct

from .admin import create_topic, create_topics, cpu_percent, topics_option, wait_for_replicas, wait_until_calm
from .peers import kbench
from .traffic import busy_topic, latency

CONNECTIONS_PER_ADDRESS = 5000


def partitions(run, acls=False):
    large, small = both = [busy_topic(run.start("ottla-3", acls)) for _ in range(2)]
    topics = create_topics(large, run.options.partitions)
    wait_for_replicas(large, topics)
    if run.options.written:
        kbench(large, "verify", topics=topics_option(topics))
    wait_until_calm(large)
    suffix = "-acls" if acls else ""
    figures = {f"idle-cpu{suffix}": "cpu_ms_each", f"idle-p50{suffix}": "p50_ms"}
    run.compare(figures, lambda peer: latency(peer, run.options.seconds), large, small)
    if "idle-rest" in run.pending:
        # One long interval, because a median of short ones would hide the work of timers.
        with run.profile(large, "idle-rest"):
            measured, reference = cpu_percent(both, run.options.rest_seconds)
        run.record("idle-rest", measured=[measured], reference=[reference])
    kilobytes = 1e3 * (large.memory("Anonymous") - small.memory("Anonymous"))
    run.record("idle-heap", measured=[kilobytes / (large.brokers * run.options.partitions)])


def consumers(run, acls=False):
    sizes = {run.start("ottla", acls): size for size in (run.options.partitions, 1)}
    for peer, size in sizes.items():
        wait_for_replicas(peer, create_topic(peer, "busy", size))
        wait_until_calm(peer)
    for row, kind in ("consumer", "session"), ("consumer-sessionless", "sessionless"), ("share", "share"):
        figures = {row + ("-acls" if acls else ""): "cpu_ms_each"}
        run.compare(figures, lambda peer: tail(run, peer, consumer=kind, partitions=sizes[peer]), *sizes)


def tail(run, peer, **options):
    return kbench(peer, "tail", topic="busy", secs=run.options.seconds, **options)


def connections(run):
    large, small = [busy_topic(run.start("ottla")) for _ in range(2)]
    for number in range(run.options.connections):
        source = f"127.0.1.{1 + number // CONNECTIONS_PER_ADDRESS}"  # One address has too few ports.
        connection = run.cleanup.enter_context(socket.create_connection(("127.0.0.1", large.port), 30, (source, 0)))
        connection.sendall(struct.pack(">ihhih", 10, 18, 0, 1, -1))  # ApiVersions, as every client begins.
        if not connection.recv(4096):
            raise RuntimeError(f"the broker has closed connection {number}")
    wait_until_calm(large)
    run.compare({"connections": "cpu_ms_each"}, lambda peer: tail(run, peer), large, small)


def groups(run):
    def commits(peer):
        done = kbench(peer, "commits", topic="busy", partitions=6, n=50_000 * run.options.seconds)
        return {"µs": 1e6 * done["cpu"] / done["commits"]}

    large, small = [busy_topic(run.start("ottla")) for _ in range(2)]
    kbench(large, "idle", topic="busy", n=run.options.groups)
    wait_until_calm(large)
    run.compare({"groups": "µs"}, commits, large, small)
