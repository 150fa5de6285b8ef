"""With --memory, tests do not wait for the disk, and learn soon which member a rebalance is waiting for."""

import re
import sys
from contextlib import closing

import psutil
import pytest
from confluent_kafka import Consumer

from harness import Node, Process

pytestmark = pytest.mark.needs("kcat")

FLUSHES = "fsync,fdatasync,sync_file_range,syncfs,sync"


@pytest.mark.needs("deb:strace")
@pytest.mark.parametrize(
    ("flags", "flushes"),
    [
        ("--port=$port", True),
        ("--port=$port --memory --schema-registry=127.0.0.1:0", False),
        ("cluster --port=0 --brokers=2 --memory", False),
        ("cluster --port=0 --brokers=2 --memory --test-controls=0", False),
    ],
)
def test_only_data_on_disk_is_flushed(flags, flushes, tmp_path):
    node = Node({"offsets.topic.num.partitions": 1, "log.flush.interval.messages": 1}, flags=f"{flags} --topic=orders")
    trace = tmp_path / "trace"
    node.wrapper = ["strace", "--follow-forks", "--seccomp-bpf", f"--trace={FLUSHES}", f"--output={trace}"]
    with node:
        node.produce("orders", ["one"])
        assert node.kcat("-G readers -o beginning -c 1 -q orders").split() == ["one"]
        # strace ignores SIGTERM, and exits with the broker.
        [broker] = psutil.Process(node.popen.pid).children()
        broker.terminate()
        assert node.popen.wait(60) == 0
    assert bool(re.search(r"sync\w*\(", trace.read_text())) == flushes


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_warning_names_a_member_that_has_gone_long_before_its_session_ends(protocol, enter):
    node = enter(Node(flags="--port=$port --memory --topic=orders:1"))
    settings = node.client_config({"group.id": "billing", "group.protocol": protocol})
    script = f"""
from confluent_kafka import Consumer
consumer = Consumer({settings | {"client.id": "gone"}})
consumer.subscribe(["orders"], on_assign=lambda *_: print("assigned", flush=True))
while True: consumer.poll(1)
"""
    gone = enter(Process("consumer"))
    gone.spawn([sys.executable, "-c", script])
    gone.wait_for_log("assigned")
    gone.kill()
    with closing(Consumer(settings)) as consumer:
        consumer.subscribe(["orders"])
        warning = node.wait_for_log(r"Rebalance is still waiting for a member (.*)\n")[1]
    assert "client_id=gone" in warning and int(re.search(r"duration_ms=(\d+)", warning)[1]) < 30_000
