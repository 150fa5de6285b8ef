"""Copying a filled topic from Apache Kafka into Ottla, with `ottla mirror` and with MirrorMaker 2."""

import os
import random
import shutil
import time

from confluent_kafka import Producer

from harness import KAFKA, Process, ottla, wait_until
from harness.process import arguments
from harness.settings import write_properties
from peers import TIMEOUT

CODECS = ["none", "lz4"]
PARTITIONS = 6
RECORD_BYTES = 1024
# By default, one task copies all partitions in batches of 16 KiB.
TUNING = {
    "tasks.max": min(os.cpu_count(), PARTITIONS),
    "new.producer.batch.size": 512 << 10,
    "new.producer.linger.ms": 20,
    "new.producer.send.buffer.bytes": -1,
    "old.consumer.receive.buffer.bytes": -1,
    "old.consumer.max.poll.records": 5000,
}


def bench_copy(bench):
    """Throughput, CPU and peak memory of the process that copies records of 1 KiB."""
    count = int(2e6 * bench.options.megabytes / RECORD_BYTES)
    source = bench.start("kafka")
    for codec in CODECS:
        fill(source, codec, count)
    source.wait_until_calm()

    def copy(command, topic):
        target = bench.start(brokers=bench.options.brokers)
        with Process("the copier", bench.new_dir()) as copier:
            copier.spawn(command(source, target, topic, copier.dir))
            figures = watch(copier, target, topic, count)
        target.close()
        for node in target.nodes:
            shutil.rmtree(node.data)
        os.sync()
        return {f"compression {topic}: {name}": value for name, value in figures.items()}

    sides = {
        "tuned MirrorMaker 2": lambda *args: mirror_maker(*args, TUNING),
        "default MirrorMaker 2": lambda *args: mirror_maker(*args, {}),
        "ottla mirror": ottla_mirror,
    }
    bench.compare(lambda command: {k: v for codec in CODECS for k, v in copy(command, codec).items()}, sides)


def fill(source, codec, count):
    """Creates a topic with the name of the codec. Half of each value can be compressed."""
    source.create_topic(codec, f"--partitions {PARTITIONS}")
    producer = Producer(source.client_config({"compression.type": codec, "batch.size": 64 << 10, "linger.ms": 100}))
    for number in range(count):
        value = random.randbytes(RECORD_BYTES // 2).ljust(RECORD_BYTES)
        producer.produce(codec, value, partition=number % PARTITIONS)
        if number % 50_000 == 0:
            producer.flush()
    producer.flush()
    assert stored_records(source, codec) == count


def ottla_mirror(source, target, topic, _directory):
    clusters = f"--bootstrap-server {target.bootstrap} --from {source.bootstrap}"
    return arguments(ottla(), "mirror run", clusters, "--topics", topic)


def mirror_maker(source, target, topic, directory, tuning):
    """It copies only records, in one direction."""
    internal_topics = ["config.storage", "offset.storage", "status.storage", "offset-syncs.topic", "heartbeats.topic"]
    settings = {
        "clusters": "old,new",
        "old.bootstrap.servers": source.bootstrap,
        "new.bootstrap.servers": target.bootstrap,
        "old->new.enabled": "true",
        "old->new.topics": topic,
        "replication.policy.class": "org.apache.kafka.connect.mirror.IdentityReplicationPolicy",
        "replication.factor": target.replicas,
        # Otherwise the copy would not be compressed.
        "new.producer.compression.type": topic,
        # Scanning all jars for plugins would take longer than the copy, and raise the peak memory.
        "plugin.discovery": "service_load",
        "new.plugin.discovery": "service_load",
        "offset-syncs.topic.location": "target",
        "emit.heartbeats.enabled": "false",
        "emit.checkpoints.enabled": "false",
        "sync.topic.acls.enabled": "false",
    } | {f"{name}.replication.factor": 1 for name in internal_topics}
    return KAFKA.mirror_maker(write_properties(directory / "mirror-maker.properties", settings | tuning))


def watch(copier, target, topic, count):
    """The start of the process counts apart from the copy, which begins when the target was last seen empty."""

    def clocks():
        return time.perf_counter(), time.clock_gettime(~copier.popen.pid << 3 | 2), target.cpu()

    def is_complete():
        nonlocal began
        copier.assert_running()
        now = clocks()
        stored = stored_records(target, topic)
        if not stored:
            began = now
        return stored >= count

    spawned = began = clocks()
    wait_until(is_complete, f"{topic} is copied", TIMEOUT, interval=0.02)
    seconds, cpu, target_cpu = (after - before for before, after in zip(began, clocks(), strict=True))
    gigabytes = count * RECORD_BYTES / 1e9
    return {
        "MB/s": 1e3 * gigabytes / seconds,
        "CPU s/GB": cpu / gigabytes,
        "peak memory: MB": copier.counter("VmHWM", "status") * 1024 / 1e6,
        "target's CPU s/GB": target_cpu / gigabytes,
        "start: s": began[0] - spawned[0],
    }


def stored_records(peer, topic):
    """The sum of the end offsets. A broker answers with an error for the partitions that it does not lead."""
    wanted = [dict(name=topic, partitions=[dict(partition_index=index, timestamp=-1) for index in range(PARTITIONS)])]
    responses = (broker.call("ListOffsets", 2, replica_id=-1, topics=wanted) for broker in peer.brokers)
    return sum(
        found.offset for response in responses for found in response.topics[0].partitions if not found.error_code
    )
