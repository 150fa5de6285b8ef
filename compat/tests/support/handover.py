"""Ottla and Apache Kafka take turns on the data of one node."""

import re
import shutil
from signal import SIGTERM

from harness import wait_until
from support.file_formats import assert_valid_files

# Compaction, snapshots and checkpoints happen within a test's time.
SETTINGS = {
    "offsets.topic.num.partitions": 2,
    "transaction.state.log.num.partitions": 2,
    "group.initial.rebalance.delay.ms": 0,
    "log.cleaner.backoff.ms": 100,
    "log.initial.task.delay.ms": 100,
    "log.flush.start.offset.checkpoint.interval.ms": 200,
    "metadata.log.max.record.bytes.between.snapshots": 4000,
}


def stop(node, sig=SIGTERM):
    node.stop(sig)
    if node.kind == "kafka":
        assert list(node.data.glob("*[0-9]/.ottla_*.deleted")) == [], "Kafka has kept files that are outdated now"


def hand_over(node, sig=SIGTERM):
    """Ends the node, checks its files, and starts the other program on them."""
    stop(node, sig)
    assert_valid_files(node.data)
    node.start("ottla" if node.kind == "kafka" else "kafka")


def on_copies(node, action):
    """Starts Kafka and Ottla on the same data, and returns both results of an action that stops the node.

    Ottla's data is kept.
    """
    saved = shutil.copytree(node.data, node.dir / "saved")
    node.start("kafka")
    on_kafka = action()
    shutil.rmtree(node.data)
    saved.rename(node.data)
    node.start("ottla")
    return on_kafka, action()


def wait_until_compacted(node, topic, offset=r"[1-9]\d*"):
    file = node.data / "cleaner-offset-checkpoint"
    entry = re.compile(rf"^{topic} \d+ {offset}$", re.MULTILINE)
    wait_until(lambda: file.exists() and entry.search(file.read_text()), f"{topic} is compacted")
