"""Tiered storage: reads from a folder and from S3, latency at the tail, and memory."""

import contextlib
import multiprocessing
import os
import re
import socket
import threading
import time
import uuid
from concurrent.futures import ThreadPoolExecutor

from bare_client import BareClient
from harness import KAFKA, prerequisites, wait_until
from harness.seaweed import BUCKET, SeaweedFS, aws_environment
from measurement import milliseconds, p99

RECORD_BYTES = 1000
BATCH_RECORDS = 64
EARLIEST_LOCAL = -4
SETTINGS = {
    "remote.log.manager.task.interval.ms": 100,
    "log.retention.check.interval.ms": 100,
    "log.initial.task.delay.ms": 100,
    "rlmm.config.remote.log.metadata.topic.replication.factor": 1,
    "rlmm.config.remote.log.metadata.topic.min.isr": 1,
    "rlmm.config.remote.log.metadata.topic.num.partitions": 1,
}
FOLDER = {
    "remote.log.storage.system.enable": "true",
    "remote.log.metadata.manager.listener.name": "PLAINTEXT",
    "remote.log.storage.manager.class.name": "org.apache.kafka.server.log.remote.storage.LocalTieredStorage",
    "rsm.config.dir": "$dir",
}
FORK = multiprocessing.get_context("fork")


def bench_folder(bench):
    """One consumer reads a partition from a LocalTieredStorage folder, on each of --peers."""
    topics = {name: Topic(bench, start_with_folder(bench, name)).tier() for name in bench.peer_names}
    if "kafka" in topics:
        topics["kafka"].read_for(15 * bench.options.seconds)  # Warms up the JVM.
    bench.compare(throughput, topics)


def bench_s3(bench):
    """The same from SeaweedFS, through a proxy that adds 0 or 50 ms to each call."""
    delay = FORK.RawValue("d", 0)
    topic = Topic(bench, start_with_s3(bench, delay)).tier()

    def measure(seconds):
        delay.value = seconds
        return throughput(topic)

    bench.compare(measure, {"+0 ms": 0, "+50 ms": 0.05})


def bench_tail(bench):
    """The p99 from producing a record to fetching it, during uploads and reads of the tier."""
    seconds = 2 * bench.options.seconds
    for store, start in ("folder", start_with_folder), ("S3", start_with_s3):
        peer = start(bench)
        for _ in range(bench.options.rounds):
            topic = Topic(bench, peer)
            # The reads are local until the uploads have moved the topic to the tier.
            cases = {
                "quiet": lambda: time.sleep(seconds),
                "local reads": lambda: topic.read_for(seconds),
                "uploads": topic.upload,
                "cold reads at 50 MB/s": lambda: topic.read_for(seconds, rate=50e6),
                "cold reads": lambda: topic.read_for(seconds),
            }
            for case, work in cases.items():
                os.sync()
                bench.record(case, {f"{store}: p99 at the tail, ms": p99_during(work, peer)})
        peer.close()


def bench_memory(bench):
    """The peak memory of a restarted broker, with one reader and with many at different offsets."""

    def measure(readers):
        topic.peer.stop()
        topic.peer.start()
        wait_until(lambda: topic.offset(0) == 0, "the tier is readable")
        starts = [topic.sealed * reader // readers for reader in range(readers)]
        began = time.monotonic()
        with ThreadPoolExecutor(readers) as pool:
            counts = list(pool.map(lambda start: topic.read_for(6 * bench.options.seconds, start), starts))
        return {
            "peak memory, MiB": topic.peer.memory("VmHWM", "status") * 1e6 / 2**20,
            "MB/s of all readers": sum(counts) * RECORD_BYTES / 1e6 / (time.monotonic() - began),
            "readers that got nothing": counts.count(0),
        }

    for store, start in ("folder", start_with_folder), ("S3", start_with_s3):
        topic = Topic(bench, start(bench)).tier()
        for readers in 1, bench.options.consumers:
            bench.record(f"{readers} reading", {f"{store}: {name}": value for name, value in measure(readers).items()})
        topic.peer.close()


def throughput(topic):
    figures = {}
    megabytes = topic.sealed * RECORD_BYTES / 1e6
    for consumer, read in ("bare", topic.read), ("kcat", topic.read_with_kcat):
        cpu = topic.peer.cpu()
        figures[f"{consumer} consumer: MB/s"] = 1e3 * megabytes / milliseconds(read)
        figures[f"{consumer} consumer: broker CPU s/GB"] = 1e3 * (topic.peer.cpu() - cpu) / megabytes
    return figures


def p99_during(work, peer):
    def deliver(offset):
        producer.send_produce()
        while consumer.receive_fetch(offset) == offset:
            consumer.send_fetch(offset)

    times = []
    topic = uuid.uuid4().hex
    peer.with_topics(**{topic: 1})
    with BareClient(peer, topic) as producer, BareClient(peer, topic) as consumer, background(work) as worker:
        while worker.is_alive():
            consumer.send_fetch(len(times))
            time.sleep(0.001)
            times.append(milliseconds(deliver, len(times)))
            producer.receive_produce()
        assert worker.exitcode == 0, "the background work has failed"
    return p99(times)


class Topic:
    """A new partition with eight sealed segments, which end at the offset `sealed`. It is not tiered at first."""

    def __init__(self, bench, peer):
        self.peer = peer
        self.name = uuid.uuid4().hex
        with BareClient(peer, self.name, [os.urandom(RECORD_BYTES) for _ in range(BATCH_RECORDS)]) as client:
            batches = bench.options.megabytes * 10**6 // 8 // len(client.batch)
            configs = {"segment.bytes": batches * len(client.batch), "local.retention.bytes": 1}
            peer.with_topics(configs, **{self.name: 1})
            wait_until(lambda: self.offset(EARLIEST_LOCAL) == 0, "the topic has a leader")
            for _ in range(8 * batches + 1):
                client.produce()
        self.sealed = 8 * batches * BATCH_RECORDS

    def upload(self):
        topic = dict(
            resource_type=2, resource_name=self.name, configs=[dict(name="remote.storage.enable", value="true")]
        )
        self.peer.call("IncrementalAlterConfigs", 1, resources=[topic])
        wait_until(lambda: self.offset(EARLIEST_LOCAL) == self.sealed, "the sealed segments are only in the tier", 180)

    def tier(self):
        self.upload()
        os.sync()
        return self

    def offset(self, timestamp):
        topics = [dict(name=self.name, partitions=[dict(timestamp=timestamp)])]
        return self.peer.call("ListOffsets", 9, replica_id=-1, topics=topics).topics[0].partitions[0].offset

    def read(self):
        offset = 0
        deadline = time.monotonic() + 120
        with BareClient(self.peer, self.name) as client:
            while (offset := client.fetch(offset)) < self.sealed:
                assert time.monotonic() < deadline, f"the consumer got only to offset {offset}"

    def read_for(self, seconds, start=0, rate=None):
        """Reads the sealed segments in a circle, at most `rate` bytes a second. Returns the number of records."""
        count = 0
        began = time.monotonic()
        with BareClient(self.peer, self.name) as client:
            while (elapsed := time.monotonic() - began) < seconds:
                if rate:
                    time.sleep(max(0, count * RECORD_BYTES / rate - elapsed))
                offset = (start + count) % self.sealed
                count += client.fetch(offset) - offset
        return count

    def read_with_kcat(self):
        # librdkafka pauses for a second when its queue is full.
        large_queue = "-X queued.min.messages=10000000 -X queued.max.messages.kbytes=2000000"
        self.peer.kcat(f"-C -q -t {self.name} -p 0 -o 0 -c {self.sealed} -f ''", large_queue)


def start_with_folder(bench, name="ottla"):
    plugin = {"remote.log.storage.manager.class.path": KAFKA.tier_plugin()} if name == "kafka" else {}
    return bench.start(name, SETTINGS | FOLDER | plugin)


def start_with_s3(bench, delay=None):
    """With `delay`, the broker's calls go through the proxy."""
    assert not prerequisites.missing("weed"), "this needs SeaweedFS, or micromamba to install it"
    store = bench.enter_context(SeaweedFS())
    port = store.port
    if delay is not None:
        listener = bench.enter_context(socket.create_server(("127.0.0.1", 0)))
        bench.enter_context(background(proxy, listener, store.port, delay))
        port = listener.getsockname()[1]
    peer = bench.peer(settings=SETTINGS | {"ottla.remote.storage.url": f"s3://{BUCKET}/bench"})
    peer.nodes[0].env |= aws_environment(port)
    peer.start()
    return peer


@contextlib.contextmanager
def background(work, *arguments):
    process = FORK.Process(target=work, args=arguments)
    process.start()
    try:
        yield process
    finally:
        process.kill()
        process.join()


def proxy(listener, port, delay):
    """Holds each HTTP request back for `delay` seconds. Responses are passed on without a copy."""

    def requests(client, server):
        with contextlib.suppress(OSError):
            while data := client.recv(1 << 18):
                if re.match(rb"(GET|HEAD|PUT|POST|DELETE) /", data):
                    time.sleep(delay.value)
                server.sendall(data)
            server.shutdown(socket.SHUT_RDWR)

    def responses(client, server):
        source, sink = os.pipe()
        with open(source), open(sink, "w"), contextlib.suppress(OSError):
            while size := os.splice(server.fileno(), sink, 1 << 20):
                while size:
                    size -= os.splice(source, client.fileno(), size)
            client.shutdown(socket.SHUT_RDWR)

    while True:
        ends = listener.accept()[0], socket.create_connection(("127.0.0.1", port))
        for end in ends:
            end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        for direction in requests, responses:
            threading.Thread(target=direction, args=ends, daemon=True).start()
