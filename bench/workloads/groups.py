"""The cost of consumer groups on the brokers of --peers."""

import itertools
import uuid

from measurement import milliseconds

NO_DELAYS = {"group.initial.rebalance.delay.ms": 0, "group.consumer.assignment.interval.ms": 0}
IDLE_GROUPS = {"offset": "an offset and no member", "classic": "a classic member", "consumer": "a member of KIP-848"}


def bench_rebalance(bench):
    """A large group rebalances, with both protocols."""
    members = bench.options.consumers
    sizes = dict(members=members, partitions=bench.options.busy_partitions)

    def measure(peer):
        figures = {}
        for protocol, present in itertools.product(("classic", "consumer"), (members - 1, 0)):
            result = peer.kbench("rebalance", group=uuid.uuid4().hex, protocol=protocol, already=present, **sizes)
            figures[f"{protocol}, {members - present} join {present}: ms"] = result["ms"]
        return figures

    bench.compare(measure, start_peers(bench), warm_ups=2)


def bench_commits(bench):
    """50 groups commit offsets."""
    count = int(100_000 * bench.options.seconds)

    def measure(peer):
        result = peer.kbench("commits", n=count, partitions=min(100, bench.options.busy_partitions))
        return {f"{count:,} commits: broker CPU s": result["cpu"]}

    bench.compare(measure, start_peers(bench), warm_ups=2)


def bench_memory(bench):
    """Resident memory per idle group."""
    count = bench.options.groups // 10

    def memory_after(peer, **groups):
        peer.kbench("idle", **groups)
        peer.wait_until_calm()
        return peer.memory("Rss")

    def measure(name):
        peer = bench.start(name, NO_DELAYS).with_topics(bench=1)
        figures = {}
        for kind, title in IDLE_GROUPS.items():
            before = memory_after(peer, kind=kind, n=100, group=f"warm-{kind}")
            figures[f"{title}: KiB"] = 1e3 * (memory_after(peer, kind=kind, n=count) - before) / count
        peer.close()
        return figures

    bench.compare(measure, {name: name for name in bench.peer_names}, warm_ups=0, max_rounds=3)


def bench_loading(bench):
    """A start with a million committed offsets, until each group has got its own."""
    sizes = dict(groups=bench.options.groups // 100, partitions=bench.options.busy_partitions)

    def load(peer):
        peer.start()
        peer.kbench("loaded", **sizes)

    def measure(peer):
        peer.stop()
        return {"start until all offsets are served: ms": milliseconds(load, peer)}

    peers = start_peers(bench)
    for peer in peers.values():
        peer.kbench("offsets", **sizes)
    bench.compare(measure, peers, warm_ups=0)


def start_peers(bench):
    """They get the topic `bench`, which is kbench's default."""
    peers = bench.start_peers(NO_DELAYS)
    return {name: peer.with_topics(bench=bench.options.busy_partitions) for name, peer in peers.items()}
