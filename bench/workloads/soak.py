"""Three nodes run for a long time under a load that checks every record, while nodes are killed and replicas move."""

import collections
import itertools
import json
import time
from statistics import median

from harness import wait_for_value
from harness.keystores import TLS_LISTENERS, KeyStores
from harness.load.checked import CheckedLoad, broker_settings
from harness.paths import TARGET
from harness.web import with_http
from measurement import progress
from samples import DESCRIPTORS, DISK, FILES, HEAP, LATENCY, MEMORY, THREADS, Samples, keeps_growing, label_of, trend

RATE = 600
# Longer than a reader may stall, so that retention deletes no record that is still to be read.
RETENTION_MS = 180_000
# By then, retention and compaction remove as much as is written.
WARM_UP_MINUTES = 5
MIN_JUDGED_MINUTES = 3
SAMPLES = 720
# With two replicas on three nodes, these can be spread unevenly.
MOVED_TOPICS = ["tiered", "table"]
# With the defaults, these logs would grow for days, or for good.
BOUNDED = {
    "log.retention.ms": RETENTION_MS,
    "log.cleaner.delete.retention.ms": RETENTION_MS,
    "rlmm.config.remote.log.metadata.topic.retention.ms": RETENTION_MS + 60_000,
    "share.coordinator.state.topic.prune.interval.ms": 30_000,
    "metadata.log.segment.ms": 30_000,
    "metadata.log.max.snapshot.interval.ms": 30_000,
    "metadata.max.retention.ms": RETENTION_MS,
}


def bench_cluster(bench):
    """Fails if a record is lost, or if the heap, memory, descriptors, threads or disk use keep growing."""
    options, tier = bench.options, bench.dir / "tier"
    peer = start_cluster(bench, tier)
    cluster = peer.cluster
    # Restarts would hide leaks, so one node is never killed. It begins as a follower, so that the controller moves.
    leader = cluster.call("DescribeQuorum", 0, topics=[dict(topic_name="__cluster_metadata", partitions=[{}])])
    survivor = next(node for node in cluster.nodes if node.id != leader.topics[0].partitions[0].leader_id)
    load = bench.enter_context(CheckedLoad(cluster, bench.dir / "streams", 60 if options.tiny else RATE))
    output = bench.dir / "results" if options.tiny else TARGET / time.strftime("soak/%F-%H%M%S")
    progress(f"The samples and the chart go to {output}")
    with Samples(cluster.nodes, tier, load.plain.latencies, output, max(1, options.minutes * 60 / SAMPLES)) as samples:
        samples.footer = [f"{peer.version}. Dashed lines are kills; {label_of(survivor)} was never killed."]
        if options.kill_seconds:
            moves = disturb(cluster, load, samples, survivor, options)
            # Not in each round, because the topics are nearly empty after the writers have paused.
            assert moves, "`ottla balance` has moved nothing"
            counts = {"kills": len(samples.kills), "replicas moved by `ottla balance`": moves}
        else:
            counts = watch_doctor(bench, cluster, load, samples)
    counts = {"records checked": load.finish()} | counts
    bench.record("Ottla", {name: f"{count:,}" for name, count in counts.items()} | latency_figures(samples))
    judge_growth(bench, samples, survivor)
    cluster.stop()


def start_cluster(bench, tier):
    stores = KeyStores(bench.new_dir())
    settings = broker_settings(tier) | BOUNDED | TLS_LISTENERS | stores.java("broker")
    peer = bench.peer(settings=settings, brokers=3, controllers=0)
    stores.give_to_clients(peer.cluster, *peer.nodes)
    bench.enter_context(with_http(peer.cluster))
    return peer


def disturb(cluster, load, samples, survivor, options):
    """Kills the other nodes in turn, and balances after each kill. Returns the number of replicas that were moved."""
    victims = itertools.cycle(node for node in cluster.nodes if node is not survivor)
    pairs = itertools.cycle(itertools.permutations(node.id for node in cluster.nodes))
    moves = 0
    while True:
        next_kill = max(samples.kills, default=0) + options.kill_seconds / 60
        load.wait_for_progress()
        while samples.minute() < min(next_kill, options.minutes):
            load.wait_for_progress()
        if samples.kills and samples.minute() >= options.minutes:
            return moves
        kill_and_restart(cluster, next(victims), samples)
        moves += unbalance_and_balance(cluster, list(next(pairs)[:2]))


def watch_doctor(bench, cluster, load, samples):
    """Runs `ottla doctor` again and again. Nothing disturbs the cluster, so each problem is a false alarm."""
    runs, alarms = 0, 0
    while not runs or samples.minute() < bench.options.minutes:
        load.wait_for_progress()
        findings = json.loads(cluster.tool("doctor --output json --min-free-percent 0", check=False))
        problems = [finding for finding in findings if finding["severity"] != "info"]
        bench.failures += [f"false alarm in minute {samples.minute():.1f}: {problem}" for problem in problems]
        runs, alarms = runs + 1, alarms + len(problems)
    return {"runs of `ottla doctor`": runs, "false alarms": alarms}


def kill_and_restart(cluster, victim, samples):
    progress(f"Killing {label_of(victim)}")
    samples.note_kill(victim)
    victim.kill()
    wait_for_value(lambda: [p for p in cluster.partitions() if p.leader_id == victim.id], [])
    cluster.start()
    cluster.wait_until_in_sync()


def unbalance_and_balance(cluster, ids):
    """Puts some topics on these nodes only. Returns the number of replicas that `ottla balance` gives the third."""

    def replicas():
        partitions = [partition for topic in MOVED_TOPICS for partition in cluster.partitions(topic)]
        return collections.Counter(id for partition in partitions for id in partition.replica_nodes)

    for topic in MOVED_TOPICS:
        cluster.reassign(topic, ids)
    wait_for_value(lambda: set(replicas()), set(ids))
    cluster.wait_until_in_sync()
    cluster.tool("balance --execute", timeout=300)
    cluster.wait_until_in_sync()
    return sum(count for id, count in replicas().items() if id not in ids)


def latency_figures(samples):
    lines = {label: [value for _, value in points] for label, points in samples.lines[LATENCY].items()}
    return {"acks=all, median p99 of the samples: ms": median(lines["p99"]), "slowest write: ms": max(lines["max"])}


def judge_growth(bench, samples, survivor):
    bench.record(
        "Ottla", {"largest heap in use: MB": max(value for _, value in samples.lines[HEAP][label_of(survivor)])}
    )
    if bench.options.minutes < WARM_UP_MINUTES + MIN_JUDGED_MINUTES:
        return bench.record("Ottla", {"growth": "not judged, because the run is too short"})
    judged = [(title, label_of(survivor)) for title in (HEAP, MEMORY, DESCRIPTORS, THREADS)]
    judged += [(title, label) for title in (DISK, FILES) for label in samples.lines[title]]
    for title, label in judged:
        thirds = samples.thirds(title, label, since=WARM_UP_MINUTES)
        bench.record("Ottla", {f"{title} ({label})": trend(thirds)})
        if keeps_growing(title, thirds):
            bench.failures.append(f"{title} ({label}) keeps growing")
