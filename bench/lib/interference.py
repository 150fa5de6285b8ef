"""How much other work delays a topic: the creation of many partitions, and reads from the disk."""
import os, time
from concurrent.futures import ThreadPoolExecutor

from .admin import create_topic, create_topics, topics_option
from .peers import kbench
from .traffic import busy_topic, latency

# Each round needs a new cluster, and thousands of folders.
MAX_CREATION_ROUNDS = 3


def creation(run):
    measured, reference = [], []
    for _ in range(min(run.options.rounds, MAX_CREATION_ROUNDS)):
        os.sync()
        cluster = busy_topic(run.start("ottla-3"))
        reference.append(small_topic_after(run, cluster, 0))
        with run.profile(cluster, "new-topic"):
            measured.append(small_topic_after(run, cluster, run.options.new_partitions))
        cluster.stop(timeout=0)
    run.record_rounds({"new-topic": "delivered_ms", "new-topic-others": "p99_ms"}, measured, reference)


def small_topic_after(run, cluster, partitions):
    """Times a new topic until each partition has delivered a record, and measures an existing topic meanwhile."""
    with ThreadPoolExecutor() as threads:
        existing = threads.submit(latency, cluster, 5 * run.options.seconds)
        time.sleep(1.1)  # Its warm-up.
        create_topics(cluster, partitions)
        began = time.monotonic()
        kbench(cluster, "verify", topics=topics_option(create_topic(cluster, f"after{partitions}", 6)))
        return {"delivered_ms": 1e3 * (time.monotonic() - began)} | existing.result()


def cold_reads(run):
    def measure(with_reader):
        with ThreadPoolExecutor() as threads:
            tail = threads.submit(latency, peer, run.options.seconds, rate=1000)
            while with_reader and not tail.done():
                evict(peer.dir.glob("data/cold-*/*.log"))
                kbench(peer, "rawfetch", topic="cold", secs=1 + run.options.seconds)
            return tail.result()

    peer = busy_topic(run.start("ottla"))
    create_topic(peer, "cold", 6)
    kbench(peer, "rawproduce", topic="cold", secs=60, bytes=run.options.megabytes * 1e6)
    os.sync()
    run.compare({"cold": "p99_ms"}, measure, True, False)


def evict(paths):
    """Removes flushed files from the page cache."""
    for path in paths:
        with open(path, "rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
