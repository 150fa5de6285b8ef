"""Hands a folder with consumer groups from one broker to the other: offsets, members and expired groups must be treated the same."""
import concurrent.futures, re, shutil, signal, socket, struct, time

from node import Node, SHORT_SESSIONS, TOOLBOX, check, wait
from scenarios.program import Program

NEW = ["group.protocol=consumer"]
# Without this setting, a Java client that has lost its broker forgets its metadata. A group leader would then assume that the topics are gone.
OLD = ["session.timeout.ms=15000", "heartbeat.interval.ms=500", "metadata.recovery.strategy=none"]
TOPICS = {"t": 3, "u": 2}
# Groups whose members leave before the hand-over, and members that stay and must not notice it.
LEFT = [("l1", "classic-empty", "t,u", OLD), ("l2", "consumer-empty", "t,u", NEW), ("l3", "doomed", "t", OLD), ("l4", "doomed-consumer", "t", NEW)]
STAYING = [("a1", "classic-active", "t,u", ["group.instance.id=fixed", *OLD]), ("a2", "classic-active", "t,u", OLD),
           ("b1", "consumer-active", "t,u", ["group.instance.id=fixed", *NEW]), ("b2", "consumer-active", "t,u", NEW),
           ("b3", "consumer-range", "t", ["group.remote.assignor=range", *NEW]), ("b4", "consumer-pattern", "^[tu]", NEW)]
VIEWS = ["--list --state --type", "--describe --all-groups", "--describe --all-groups --verbose", "--describe --all-groups --members --verbose",
         "--describe --all-groups --state --verbose"]
OVER = ["offsets.retention.minutes=1", "offsets.retention.check.interval.ms=200"]


def groups(words):
    return f"consumer-groups --bootstrap-server BROKER {words}"


def commit_for(node, group, milliseconds):
    """Commits an offset with a retention time (OffsetCommit v2), as old clients do."""
    def text(word):
        return struct.pack(">h", len(word)) + word.encode()
    body = text(group) + struct.pack(">i", -1) + text("") + struct.pack(">qi", milliseconds, 1) + text("t") + struct.pack(">iiq", 1, 0, 7) + text("")
    request = struct.pack(">hhi", 8, 2, 1) + text("old") + body
    with socket.create_connection(("127.0.0.1", node.port), 10) as link, link.makefile("rb") as answers:
        link.sendall(struct.pack(">i", len(request)) + request)
        answer = answers.read(struct.unpack(">i", answers.read(4))[0])
    node.check(answer[-2:] == b"\0\0", f"{group} commits", answer)


def picture(node):
    return {view: sorted(line.rstrip() for line in text.splitlines()) for view, text in zip(VIEWS, node.tools(*map(groups, VIEWS)))}


def compare(node, step, before, after):
    for view in VIEWS:
        old, new = before[view], after[view]
        lost, more = [[line for line in a if line not in b][:5] for a, b in ((old, new), (new, old))]
        node.check(old == new, f"{step}: {view}", f"\n  one:   {lost}\n  other: {more}")


class Hands:
    """Starts and stops the two brokers in turn on one folder."""

    def __init__(self, node):
        self.node, self.start = node, {"kafka": node.start_kafka, "ottla": node.start_ottla}

    def stop(self, kind, kill=False):
        if kind == "kafka":
            self.node.stop_kafka(kill)
        else:
            self.node.stop_ottla(signal.SIGKILL if kill else signal.SIGTERM)

    def alike(self, step, ready):
        """Opens copies of the same folder with both brokers and compares them. Keeps the folder of the second one."""
        pictures, saved = {}, self.node.home / "saved"
        for kind in ("kafka", "ottla"):
            shutil.copytree(self.node.data, saved)
            self.start[kind]()
            wait(f"{step}: {kind} comes to rest", lambda: ready(self.node), 60)
            pictures[kind] = picture(self.node)
            self.stop(kind)
            if kind == "kafka":
                shutil.rmtree(self.node.data)
                saved.rename(self.node.data)
        shutil.rmtree(saved)
        compare(self.node, step, pictures["kafka"], pictures["ottla"])
        return pictures["ottla"]


def listed(node):
    """All groups with their states."""
    rows = TOOLBOX.run(groups("--list --state").replace("BROKER", node.bootstrap))[1].splitlines()[1:]
    return dict(row.split() for row in rows)


def settled(node, members):
    """Whether every member has partitions."""
    rows = TOOLBOX.run(groups("--describe --all-groups --members").replace("BROKER", node.bootstrap))[1].splitlines()
    owned = [int(row.split()[-1]) for row in rows if row.split()[:1] and row.split()[-1].isdigit()]
    return len(owned) == members and all(owned) and not {"PreparingRebalance", "CompletingRebalance", "Assigning", "Reconciling"} & set(listed(node).values())


def fill(node, members):
    """Creates groups of all kinds, with enough old records for a compaction."""
    for topic, partitions in TOPICS.items():
        node.tools(f"topics --bootstrap-server BROKER --create --topic {topic} --partitions {partitions}")
        for partition in range(partitions):
            members.must("fill", node.bootstrap, topic, partition, 20, int(time.time() * 1000))
    node.tools(groups("--reset-offsets --group simple --topic t:0,2 --to-offset 6 --execute"),
               "configs --bootstrap-server BROKER --alter --entity-type topics --entity-name __consumer_offsets "
               "--add-config internal.segment.bytes=3000,min.cleanable.dirty.ratio=0.01")
    for name, group, topics, how in LEFT * 3:
        members.must("join", name, node.bootstrap, group, topics, *how)
        members.must("leave", name)
    for name, group, topics, how in LEFT:
        members.must("join", name, node.bootstrap, group, topics, *how)
        members.must("leave", name)
    node.tools(groups("--delete --group doomed --group doomed-consumer"), groups("--delete-offsets --group classic-empty --topic t:1"),
               groups("--delete-offsets --group consumer-empty --topic u"))
    for name, group, topics, how in STAYING:
        members.must("join", name, node.bootstrap, group, topics, *how)
    for name, number in (("b3", 60), ("b4", 100)):
        members.must("read", name, number)
    commit_for(node, "brief", 1)
    commit_for(node, "lasting", 3_600_000)
    wait("members are settled", lambda: settled(node, len(STAYING)))
    checkpoint = node.data / "cleaner-offset-checkpoint"
    wait("offsets are compacted", lambda: checkpoint.exists() and re.search(r"^__consumer_offsets \d+ [1-9]", checkpoint.read_text(), re.M))


def tell(node, first, second):
    hands, members = Hands(node), Program("Members")
    try:
        hands.start[first]()
        fill(node, members)
        before = picture(node)
        hands.stop(first, kill=True)

        # The members must continue with the same ids and epochs.
        hands.start[second]()
        wait("members are settled again", lambda: settled(node, len(STAYING)))
        compare(node, f"{second} after kill -9 of {first}", before, picture(node))
        for topic, partitions in TOPICS.items():
            for partition in range(partitions):
                members.must("fill", node.bootstrap, topic, partition, 5, int(time.time() * 1000))
        for name, number in (("b3", 15), ("b4", 25)):
            members.must("read", name, number)
        wait("members are settled", lambda: settled(node, len(STAYING)))
        before = picture(node)
        hands.stop(second)
        hands.start[first]()
        wait("members are settled once more", lambda: settled(node, len(STAYING)))
        compare(node, f"{first} after {second}'s stop", before, picture(node))
    finally:
        members.end(signal.SIGKILL)
    hands.stop(first, kill=True)

    last = hands.alike("members that are gone", lambda node: set(listed(node).values()) == {"Empty"})
    node.check(len(last[VIEWS[0]]) == 10, "all groups are there", last[VIEWS[0]])
    with open(node.file, "a") as file:
        file.write("\n".join(OVER) + "\n")
    time.sleep(61)  # The shortest possible retention is one minute. It began when the groups became empty.
    hands.alike("groups whose time is over", lambda node: set(listed(node)) == {"lasting"})


def play(options):
    with concurrent.futures.ThreadPoolExecutor(2) as pool:
        list(pool.map(lambda turns: play_one(options, *turns), (("kafka", "ottla"), ("ottla", "kafka"))))


def play_one(options, first, second):
    node = Node(f"{first}-first", options.ottla, *SHORT_SESSIONS, "group.consumer.session.timeout.ms=15000")
    try:
        if first == "ottla":
            node.properties()
        tell(node, first, second)
    except Exception as error:
        check(False, f"folder of {first} was cut off:", f"{type(error).__name__}: {error}")
    finally:
        node.close(options.keep)
