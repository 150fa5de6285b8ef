"""What a developer waits for: a search through a topic, and the light reset between two tests."""

import contextlib
import http.client
import json
import shlex
import statistics

from harness import ottla, run, wait_until
from harness.batches import encode_batch
from measurement import milliseconds
from peers import many_topics

# With its defaults, kcat would mostly wait: a second whenever its queue is full, and half a second at the end.
KCAT_TUNING = "-X fetch.wait.max.ms=5 -X queued.min.messages=10000000 -X queued.max.messages.kbytes=2000000"
CODECS = ["none", "lz4"]
TOPICS = {f"topic{number}": 1 for number in range(10)}
CLEARS_PER_ROUND = 20


def bench_search(bench):
    """Finding one of many JSON records, with `kcat | grep` and with `ottla search`."""
    count = bench.options.records
    wanted = f"{count // 2:09}"
    peer = bench.start()
    for codec in CODECS:
        peer.with_topics(**{codec: 6}).produce(codec, map(order, range(count)), f"-K| -z {codec}")
    peer.wait_until_calm()

    def find(command):
        [line] = run("sh -c", [command]).stdout.splitlines()
        assert wanted in line

    def measure(command):
        times = {codec: milliseconds(find, f"topic={codec}; {command}") for codec in CODECS}
        return {f"{count:,} records, compression {codec}: ms": ms for codec, ms in times.items()}

    kcat = f"kcat -C -e -q -b {peer.bootstrap} -t $topic"
    search = f"{shlex.quote(str(ottla()))} search --bootstrap-server {peer.bootstrap} --topic $topic"
    sides = {
        "tuned kcat and grep": f"{kcat} {KCAT_TUNING} | grep -F customer-{wanted}",
        "default kcat and grep": f"{kcat} | grep -F customer-{wanted}",
        "--text": f"{search} --text customer-{wanted}",
        "--key": f"{search} --key order-{wanted}",
        "--field": f"{search} --field customer.id=customer-{wanted}",
    }
    bench.compare(measure, sides)


def bench_clear(bench):
    """The light reset of ten topics with records in memory, alone and beside idle partitions."""
    batch = encode_batch([(None, order(number).encode()) for number in range(100)])

    def start(idle):
        peer = bench.peer()
        [node] = peer.nodes
        del node.settings["log.dirs"]
        node.flags = "--memory --test-controls 127.0.0.1:$second_port"
        # A node that is killed would leave its data in memory.
        bench.enter_context(node)
        topics = TOPICS | many_topics(idle)
        peer.request_topics(topics)
        wait_until(lambda: peer.kbench("insync", topics=topics)["partitions"] == sum(topics.values()))
        peer.wait_until_calm()
        return node

    def measure(node):
        times = []
        for _ in range(CLEARS_PER_ROUND):
            for topic in TOPICS:
                node.write(topic, batch)
            times.append(milliseconds(clear, node))
        assert not any(map(node.consume, TOPICS))
        return {"clear: ms": statistics.median(times), f"slowest of {len(times)}: ms": max(times)}

    idle = bench.options.partitions
    bench.compare(measure, {"ten topics": start(0), f"beside {idle:,} idle partitions": start(idle)})


def clear(node):
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", node.second_port)) as connection:
        connection.request("POST", "/v1/clear", headers={"Content-Type": "application/json"})
        response = connection.getresponse()
        answer = response.read()
        assert response.status == 200, answer


def order(number):
    """A key, and a value of about 160 bytes."""
    items = [{"sku": f"item-{number * factor % 9973}", "qty": number % factor + 1} for factor in (3, 7)]
    value = {"number": number, "state": "paid", "items": items, "customer": {"id": f"customer-{number:09}"}}
    return f"order-{number:09}|{json.dumps(value)}"
