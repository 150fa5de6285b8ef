"""The usual load of the OpenMessaging Benchmark: Java's clients, 100 partitions, and few records in each request."""

import contextlib

from harness import KAFKA, ROOT
from harness.process import Program

RATE = 5000
PARTITIONS = 100


def bench_java(bench):
    """The rows `small-*`, on three combined nodes of each of --peers."""

    def measure(side):
        peer, clients = side
        before = peer.cpu()
        records, p50, p99 = map(float, clients.ask(RATE, 10 * bench.options.seconds).split())
        return {"small-cpu": 1e6 * (peer.cpu() - before) / records, "small-p50": p50, "small-p99": p99}

    # One after the other, because the clients alone need a core, and even idle JVMs would delay them.
    for name in bench.peer_names:
        with contextlib.closing(bench.peer(name, brokers=3, controllers=0)) as peer:
            peer.start()
            peer.with_topics(small=PARTITIONS)
            command = KAFKA.java(ROOT / "bench/SmallRequests.java")
            with Program("clients").spawn(command, [peer.bootstrap, "small", PARTITIONS]) as clients:
                label = {"kafka": "Kafka", "ottla": "Ottla"}.get(name, name)
                # The JVMs of clients and of Kafka compile their code while they run.
                bench.compare(measure, {label: (peer, clients)}, warm_ups=6)
