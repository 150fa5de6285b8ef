"""The cost of traffic, against the machine's limits, other brokers, or an earlier build."""
import contextlib, json, shutil, subprocess, tempfile, time, uuid

from .admin import create_topic, progress, wait_for_replicas
from .peers import KBENCH, kbench


def busy_topic(peer, partitions=6, configs=()):
    """Gives the peer the topic `busy`, and returns the peer."""
    wait_for_replicas(peer, create_topic(peer, "busy", partitions, configs))
    return peer


def latency(peer, seconds, rate=100):
    """Sends single records with acks=all through the topic `busy`. They begin to count after about a second."""
    done = kbench(peer, "latency", topic="busy", rate=rate, secs=seconds, warm=0.5)
    if done["lost"]:
        raise RuntimeError(f"{done['lost']} records did not arrive in time")
    return done


def replicated(run):
    if not run.options.baseline:
        return progress("skipped: there is no --baseline")
    both = [busy_topic(run.start("ottla-3", ottla=program)) for program in (run.options.ottla, run.options.baseline)]
    seconds = run.options.seconds
    run.compare({"replicated-record": "cpu_ms_each"}, lambda peer: latency(peer, seconds), *both)
    run.compare({"replicated-txn": "cpu_ms_each"},
                lambda peer: kbench(peer, "transactions", topic="busy", records=10, secs=seconds), *both)


@contextlib.contextmanager
def temporary_topic(peer):
    topic = uuid.uuid4().hex
    wait_for_replicas(peer, create_topic(peer, topic, 6))
    yield topic
    kbench(peer, "delete", topic=topic)
    time.sleep(1.5)  # Deleting the files must not count for the next round.


def warm_pages(run, megabytes):
    """Uses and frees page cache. In a virtual machine, pages that were free for seconds can cost four times as much."""
    with tempfile.TemporaryFile(dir=run.folder) as file:
        file.writelines([bytes(1 << 20)] * megabytes)


def bare(run):
    def broker():
        with temporary_topic(peer) as topic:
            warm_pages(run, 2 * run.options.megabytes)
            produced = kbench(peer, "rawproduce", topic=topic, bytes=run.options.megabytes * 1e6)
            return {"produce": produced["cpu/GB"], "fetch": kbench(peer, "rawfetch", topic=topic)["cpu/GB"]}

    def limits():
        warm_pages(run, 1200)
        cost = json.loads(subprocess.check_output([KBENCH.with_name("limits"), run.folder, "--json"]))
        return {"produce": cost["receive"] + cost["crc"] + cost["write"], "fetch": cost["sendfile"]}

    peer = run.start("ottla")
    run.compare({"bare-produce": "produce", "bare-fetch": "fetch"}, lambda side: side(), broker, limits)


def spread(run):
    def produce(peer, topic="busy"):
        warm_pages(run, 200)
        return kbench(peer, "produce", topic=topic, partitions=partitions, spread="rr", size=100,
                      secs=run.options.seconds, bytes=100e6)

    def create_and_produce(peer):
        [topic] = create_topic(peer, uuid.uuid4().hex, partitions)
        return produce(peer, topic)

    partitions = run.options.busy_partitions
    ottla, kfake = busy_topic(run.start("ottla"), partitions), run.start("kfake")
    create_topic(kfake, "busy", partitions)
    run.compare({"spread": "cpu/GB"}, produce, ottla, kfake)
    run.compare({"spread-new": "cpu/GB"}, create_and_produce, ottla, kfake)


def startup(run):
    def start(peer):
        milliseconds = peer.start()
        time.sleep(run.options.seconds)
        memory = peer.memory()
        peer.stop()
        shutil.rmtree(peer.dir)
        return {"ms": milliseconds, "MB": memory}

    run.compare({"start": "ms", "memory": "MB"}, start, run.peer("ottla"), run.peer("kfake"))


def flushes(run):
    def start(name):
        return busy_topic(run.start(name), 1, ["flush.messages=1"])

    def produce(peer, producers=run.options.producers, seconds=run.options.seconds):
        done = kbench(peer, "rawproduce", topic="busy", partitions=1, producers=producers, depth=1, size=100,
                      batch=100, acks="all", secs=seconds)
        return {"rate": done["msgs"] / done["secs"]}

    ottla = start("ottla")
    run.compare({"flush-shared": "rate"}, lambda producers: produce(ottla, producers), run.options.producers, 1)
    if "flush-kafka" in run.pending:
        kafka = start("kafka")
        produce(kafka, seconds=15 * run.options.seconds)  # The JVM compiles Kafka's code while it runs.
        run.compare({"flush-kafka": "rate"}, produce, ottla, kafka)
