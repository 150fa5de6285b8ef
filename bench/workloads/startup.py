"""How long brokers take to start and stop, and what they cost at rest."""

import shutil
import time
from urllib.request import Request, urlopen

from confluent_kafka import Consumer, Producer

from harness import run, wait_until
from measurement import milliseconds
from peers import many_topics, wait_for_brokers

FIRST_RECORDS = 100


def bench_empty(bench):
    """Start, restart, idle CPU, memory and size of each of --peers."""
    seconds = bench.options.seconds

    def measure(name):
        peer = bench.peer(name, brokers=bench.options.brokers)
        figures = {"start in an empty folder: ms": milliseconds(peer.start)}
        time.sleep(2 * seconds)
        figures["CPU when idle: % of a core"] = idle_percent(peer, 3 * seconds)
        figures["memory after a first producer and group: MB"] = memory_after_first_clients(peer)
        peer.stop()
        figures["start again: ms"] = milliseconds(peer.start)
        peer.stop()
        size = int(run("du --total -sbL", peer.files, check=False).stdout.split()[-2])
        return figures | {"size of what is installed: MB": size / 1e6}

    bench.compare(measure, {name: name for name in bench.peer_names}, warm_ups=0)


def bench_against_kfake(bench):
    """The rows `start` and `memory`."""

    def measure(name):
        peer = bench.peer(name)
        start = milliseconds(peer.start)
        memory = memory_after_first_clients(peer)
        peer.stop()
        return {"start": start, "memory": memory}

    bench.compare(measure, {"kfake": "kfake", "Ottla": "ottla"})


def bench_test_mode(bench):
    """The rows `start-memory`, `reset` and `second-member`."""

    def measure_start(name):
        peer = bench.peer(name)
        if name != "kfake":
            peer.nodes[0].flags = "--memory"
        start = milliseconds(peer.start)
        peer.stop()
        return {"start-memory": start}

    bench.compare(measure_start, {"kfake": "kfake", "Ottla": "ottla"})
    peer = bench.peer()
    node = peer.nodes[0]
    node.flags = "--memory --test-controls=127.0.0.1:$second_port"
    peer.start()
    reset = Request(f"http://127.0.0.1:{node.second_port}/v1/reset", b"{}", {"Content-Type": "application/json"})
    for _ in range(bench.options.rounds):
        memory_after_first_clients(peer)
        figures = {"second-member": wait_of_second_member(peer)}
        bench.record("Ottla", figures | {"reset": milliseconds(lambda: urlopen(reset).close())})


def bench_partitions(bench):
    """Stop and restart of a node with many partitions."""
    for _ in range(bench.options.rounds):
        peer = bench.start()
        large = {"large": bench.options.busy_partitions}
        figures = {"create a large topic: ms": milliseconds(peer.request_topics, large)}
        peer.wait_for_replicas(large)
        peer.with_topics(**many_topics(max(1, bench.options.partitions - large["large"])))
        figures["SIGTERM until exit: ms"] = milliseconds(peer.stop)
        bench.record("Ottla", figures | {"restart: ms": milliseconds(peer.start)})
        peer.close()
        shutil.rmtree(peer.nodes[0].data)


def bench_crash(bench):
    """Restart after kill -9, with a gigabyte of log."""
    peer = bench.start().with_topics(large=1)
    peer.kbench("rawproduce", topic="large", partitions=1, secs=120, bytes=2e6 * bench.options.megabytes)
    peer.nodes[0].kill()
    bench.record("Ottla", {"restart: ms": milliseconds(peer.start)})


def bench_cluster(bench):
    """A controller and three brokers: start, idle CPU, a broker that returns, and one that joins."""

    def join(broker, count):
        broker.launch()
        wait_for_brokers(broker, count)

    for _ in range(bench.options.rounds):
        peer = bench.peer(settings={"broker.session.timeout.ms": 4000}, brokers=3)
        for node in peer.nodes:
            node.format()
        figures = {"start until all are unfenced: ms": milliseconds(peer.start)}
        time.sleep(1)
        figures["CPU when idle: % of a core"] = idle_percent(peer, 20 * bench.options.seconds)
        peer.brokers[0].kill()
        wait_for_brokers(peer.brokers[1], 2)
        figures["a killed and fenced broker returns: ms"] = milliseconds(join, peer.brokers[0], 3)
        topics = [dict(name=f"t{n}", num_partitions=1, replication_factor=1) for n in range(bench.options.partitions)]
        for first in range(0, len(topics), 100):
            peer.call("CreateTopics", 4, topics=topics[first : first + 100])
        late = peer.cluster.add_broker()
        late.format()
        bench.record("Ottla", figures | {"a broker joins many topics: ms": milliseconds(join, late, 4)})
        peer.close()


def memory_after_first_clients(peer):
    """Right after a start, a broker has not yet loaded the code for records and groups, or created their state."""
    peer.request_topics({"first": 6})
    producer = Producer(peer.client_config({"enable.idempotence": True}))
    for number in range(FIRST_RECORDS):
        producer.produce("first", bytes(1024), partition=number % 6)
    assert producer.flush(60) == 0
    with Consumer(peer.client_config({"group.id": "first", "auto.offset.reset": "earliest"})) as consumer:
        consumer.subscribe(["first"])
        records = []

        def has_all():
            records.extend(record for record in consumer.consume(FIRST_RECORDS, 0.1) if not record.error())
            return len(records) == FIRST_RECORDS

        wait_until(has_all, "the group has read all records")
        consumer.commit(asynchronous=False)
        return peer.memory()


def wait_of_second_member(peer):
    config = peer.client_config({"group.id": "pair", "group.protocol": "consumer"})
    with Consumer(config) as first, Consumer(config) as second:

        def join(consumer):
            consumer.subscribe(["first"])
            while not consumer.assignment():
                first.poll(0.001)
                second.poll(0.001)

        join(first)
        return milliseconds(join, second)


def idle_percent(peer, seconds):
    return 100 * peer.cpu_during(time.sleep, seconds) / seconds
