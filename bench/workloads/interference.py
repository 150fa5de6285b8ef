"""How much other work delays a topic: the creation of many partitions, and reads from the disk."""

import os
import time
from concurrent.futures import ThreadPoolExecutor

from measurement import milliseconds
from peers import many_topics


def bench_creation(bench):
    """The rows `new-topic` and `new-topic-others`."""
    # Each round needs a new cluster, and thousands of directories.
    for _ in range(min(bench.options.rounds, 3)):
        os.sync()
        cluster = bench.start(brokers=3).with_topics(busy=6)
        bench.record("none", small_topic_after(bench, cluster, 0))
        with bench.profile():
            partitions = bench.options.new_partitions
            bench.record(f"{partitions:,}", small_topic_after(bench, cluster, partitions))
        cluster.close()


def small_topic_after(bench, cluster, partitions):
    """Times a new topic until each partition has delivered a record, and measures an existing topic meanwhile."""

    def deliver(topics):
        cluster.request_topics(topics)
        cluster.kbench("verify", topics=topics)

    with ThreadPoolExecutor() as pool:
        existing = pool.submit(cluster.latency, 5 * bench.options.seconds)
        time.sleep(1.1)  # Its warm-up.
        cluster.request_topics(many_topics(partitions))
        delivery = milliseconds(deliver, {f"after{partitions}": 6})
        return {"new-topic": delivery, "new-topic-others": existing.result()["p99_ms"]}


def bench_cold_reads(bench):
    """The row `cold`."""

    def measure(has_reader):
        with ThreadPoolExecutor() as pool:
            tail = pool.submit(peer.latency, bench.options.seconds, rate=1000)
            while has_reader and not tail.done():
                for segment in peer.nodes[0].data.glob("cold-*/*.log"):
                    with segment.open("rb") as file:
                        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
                peer.kbench("rawfetch", topic="cold", secs=1 + bench.options.seconds)
            return {"cold": tail.result()["p99_ms"]}

    peer = bench.start().with_topics(busy=6, cold=6)
    peer.kbench("rawproduce", topic="cold", secs=60, bytes=bench.options.megabytes * 1e6)
    # Only flushed pages can be removed from the page cache.
    os.sync()
    bench.compare(measure, {"none": False, "Ottla": True})
