"""The usual load of the OpenMessaging Benchmark: Java's clients, 100 partitions, and few records in each request."""

from harness import KAFKA, ROOT
from harness.process import Program

RATE = 5000
PARTITIONS = 100


def bench_java(bench):
    """The rows `small-*`, on three combined nodes of each of --peers."""

    def start(name):
        peer = bench.peer(name, brokers=3, controllers=0)
        peer.start()
        peer.with_topics(small=PARTITIONS)
        command = KAFKA.java(ROOT / "bench/SmallRequests.java")
        return peer, bench.enter_context(Program("clients").spawn(command, [peer.bootstrap, "small", PARTITIONS]))

    def measure(side):
        peer, clients = side
        before = peer.cpu()
        records, p50, p99 = map(float, clients.ask(RATE, 10 * bench.options.seconds).split())
        return {"small-cpu": 1e6 * (peer.cpu() - before) / records, "small-p50": p50, "small-p99": p99}

    labels = {"kafka": "Kafka", "ottla": "Ottla"}
    # The JVMs of clients and of Kafka compile their code while they run.
    bench.compare(measure, {labels.get(name, name): start(name) for name in bench.peer_names}, warm_ups=4)
