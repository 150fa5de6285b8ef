"""Creates and writes many replicated partitions, restarts each broker under load, and reads everything back."""
import contextlib, json, os, select, signal, subprocess, time

from .admin import TIMEOUT, create_topics, progress, topics_option, wait_for, wait_for_isrs, wait_for_replicas
from .peers import kbench_line, ready

RECORDS_PER_SECOND = 1000


def rolling_restart(run):
    cluster, phases = run.start("ottla-3"), {}

    @contextlib.contextmanager
    def phase(name):
        began = time.monotonic()
        with run.profile(cluster, name):
            yield
        seconds, memory = time.monotonic() - began, cluster.memory()
        phases[name] = {"seconds": seconds, "MB": memory}
        progress(f"{name}: {seconds:.1f} s, memory of all nodes {memory:,.0f} MB")

    with phase("create the topics"):
        topics = create_topics(cluster, run.options.restart_partitions)
    with phase("all folders exist"):
        wait_for_replicas(cluster, topics)
    with phase("write every partition"):
        client = start_client(run, cluster, topics)
        next_report(cluster, client, "written")
    for broker in 1, 2, 3:
        restart(cluster, broker, topics, phase)
        time.sleep(run.options.seconds)  # The load also runs while all brokers are in sync.
    with phase("read everything back"):
        client.stdin.close()
        report = next_report(cluster, client, "read")
    run.record("restarts", phases=phases, **report)


def restart(cluster, broker, topics, phase):
    pid = int((cluster.dir / f"{broker}/pid").read_text())
    with phase(f"broker {broker} stops"):
        os.kill(pid, signal.SIGTERM)
        wait_for(cluster, "stopped", lambda: pid not in cluster.tree())
    with phase(f"broker {broker} starts"):  # peers/three starts it again.
        wait_for(cluster, "started", lambda: ready(cluster.addresses()[broker - 1], cluster.brokers))
    with phase(f"broker {broker} is in all ISRs"):
        wait_for_isrs(cluster, topics)


def start_client(run, cluster, topics):
    line = kbench_line("verify", ",".join(cluster.addresses()), topics=topics_option(topics),
                       rate=RECORDS_PER_SECOND, timeout=TIMEOUT / 2)
    client = subprocess.Popen(line, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    run.cleanup.callback(client.kill)
    return client


def next_report(cluster, client, what):
    wait_for(cluster, what, lambda: bool(select.select([client.stdout], [], [], 1)[0]))
    if line := client.stdout.readline():
        return json.loads(line)
    raise RuntimeError(f"not all records were {what}: see the message of kbench")
