"""Creates and writes many replicated partitions, restarts each broker under load, and reads everything back."""

import contextlib
import json
import time

from figures import short
from harness import Process
from measurement import progress
from peers import TIMEOUT, kbench_command, many_topics, wait_for_brokers


def bench_rolling(bench):
    """The row `restarts`, with its phases."""
    cluster = bench.start(brokers=3)
    topics = many_topics(bench.options.restart_partitions)
    verify = kbench_command("verify", cluster.bootstrap, topics, rate=1000, timeout=TIMEOUT / 2)

    @contextlib.contextmanager
    def phase(name):
        progress(name)
        began = time.monotonic()
        with bench.profile():
            yield
        bench.record(
            "Ottla", {f"{name}: seconds": time.monotonic() - began, f"{name}: MB afterwards": cluster.memory()}
        )

    with phase("create the topics"):
        cluster.request_topics(topics)
    with phase("all folders exist"):
        cluster.wait_for_replicas(topics)
    with phase("write every partition"):
        client = bench.enter_context(Process("kbench", bench.new_dir()).spawn(verify))
        client.wait_for_log("^{", TIMEOUT)
    for broker in cluster.brokers:
        with phase(f"broker {broker.id} stops"):
            broker.stop(timeout=TIMEOUT)
        with phase(f"broker {broker.id} starts"):
            broker.launch()
            wait_for_brokers(broker, 3)
        with phase(f"broker {broker.id} is in all ISRs"):
            cluster.wait_for_replicas(topics)
        time.sleep(bench.options.seconds)  # The load also runs while all brokers are in sync.
    with phase("read everything back"):
        client.popen.stdin.close()
        assert client.popen.wait(TIMEOUT) == 0, client.log_excerpt(10)
    result = json.loads([line for line in client.log().splitlines() if line.startswith("{")][-1])
    slowest = short(result["longest_write_secs"])
    bench.record("Ottla", {"restarts": f"{result['records']:,.0f} records, slowest write {slowest} s"})
