"""Creates topics and ACLs, and waits until a cluster has finished the work that follows."""
import json, os, struct, subprocess, sys, time

from .peers import ask, kbench_line

# Well below Kafka's limit of 10,000 metadata records for one request.
PARTITIONS_PER_REQUEST = 1000
TIMEOUT = 900
# The client is no super user. It has access without ACLs only until `add_acls` has run.
AUTHORIZER = ("authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
              "allow.everyone.if.no.acl.found=true")


def progress(message):
    print(time.strftime("%H:%M:%S"), message, file=sys.stderr, flush=True)


def string(text):
    return struct.pack(">h", len(text)) + text.encode()


def change_topic(peer, key, version, name, fields):
    """Sends CreateTopics or CreatePartitions, which differ only in the fields of the topic."""
    body = struct.pack(">i", 1) + string(name) + fields + struct.pack(">ib", TIMEOUT * 1000, 0)
    response = ask(peer.addr, key, version, body, TIMEOUT)
    if error := struct.unpack_from(">h", response, 10 + len(name))[0]:
        raise RuntimeError(f"creating {name}: error {error} {response[14 + len(name):].decode()}")


def create_topic(peer, name, partitions, configs=()):
    """Creates a topic with a replica on each broker. Returns it as a map from names to numbers of partitions."""
    first, *later = *range(PARTITIONS_PER_REQUEST, partitions, PARTITIONS_PER_REQUEST), partitions
    pairs = b"".join(string(word) for config in configs for word in config.split("="))
    change_topic(peer, 19, 4, name, struct.pack(">ihii", first, peer.brokers, 0, len(configs)) + pairs)
    for count in later:
        change_topic(peer, 37, 1, name, struct.pack(">ii", count, -1))
    return {name: partitions}


def create_topics(peer, partitions):
    """Creates this number of partitions, in topics of 1,000."""
    topics = {}
    for number, left in enumerate(range(partitions, 0, -PARTITIONS_PER_REQUEST), 1):
        topics |= create_topic(peer, f"many{number}", min(left, PARTITIONS_PER_REQUEST))
        if number % 20 == 0:
            progress(f"  {sum(topics.values()):,} partitions created")
    return topics


def add_acls(peer):
    """Allows the anonymous user everything on topics, groups and the cluster."""
    literal, all_operations, allow = b"\3", b"\2", b"\3"
    for resource in b"\2" + string("*"), b"\3" + string("*"), b"\4" + string("kafka-cluster"):
        acl = resource + literal + string("User:ANONYMOUS") + string("*") + all_operations + allow
        if error := struct.unpack_from(">h", ask(peer.addr, 30, 1, struct.pack(">i", 1) + acl, TIMEOUT), 8)[0]:
            raise RuntimeError(f"CreateAcls: error {error}")


def topics_option(topics):
    return ",".join(f"{name}:{partitions}" for name, partitions in topics.items())


def wait_for(peer, what, count, wanted=1):
    """Polls until `count()` is `wanted`, and reports the progress. Fails if a node fails."""
    began = reported = time.monotonic()
    while (found := int(count())) != wanted:
        now = time.monotonic()
        if peer.proc.poll() is not None:
            raise RuntimeError(f"{what}: a node has failed")
        if now - began > TIMEOUT:
            raise RuntimeError(f"{what}: {found:,} of {wanted:,} after {TIMEOUT} s")
        if now - reported > 15:
            reported = now
            progress(f"  {what}: {found:,} of {wanted:,}, memory {peer.memory():,.0f} MB")
        time.sleep(min(5, 0.05 + (now - began) / 10))


def wait_for_isrs(peer, topics):
    """Waits until every broker reports a leader and a full ISR for every partition."""
    def in_sync(address):
        ran = subprocess.run(kbench_line("insync", address, topics=topics_option(topics)), capture_output=True)
        return 0 if ran.returncode else json.loads(ran.stdout)["partitions"]
    for address in peer.addresses():
        wait_for(peer, f"full ISRs at {address}", lambda: in_sync(address), sum(topics.values()))


def count_folders(peer, topics):
    log_dirs = [*peer.dir.glob("data"), *peer.dir.glob("*/data")]
    return sum(name.rpartition("-")[0] in topics for log_dir in log_dirs for name in os.listdir(log_dir))


def wait_for_replicas(peer, topics):
    wait_for(peer, "folders", lambda: count_folders(peer, topics), sum(topics.values()) * peer.brokers)
    wait_for_isrs(peer, topics)


def cpu_percent(peers, seconds):
    """The share of a core that each peer uses in the same interval."""
    before = [(peer.cpu(), time.monotonic()) for peer in peers]
    time.sleep(seconds)
    return [100 * (peer.cpu() - cpu) / (time.monotonic() - began) for peer, (cpu, began) in zip(peers, before)]


def wait_until_calm(peer):
    """Waits for two seconds in a row below 5 % of a core. If they do not come, that is the broker's cost at rest."""
    os.sync()
    used = []
    while len(used) < 30:
        used += cpu_percent([peer], 1)
        if len(used) >= 2 and max(used[-2:]) < 5:
            return
    progress(f"  {peer.name} still uses {used[-1]:.0f} % of a core")
