"""Counts words with Kafka Streams on Ottla: with our own application in two instances, and with Kafka's WordCountDemo."""
import re, signal, subprocess

from node import KAFKA, Node, QUICK, SHORT_SESSIONS, TOOLBOX, check, wait
from scenarios.program import Program

WORDS = "to be or not that is the question whether nobler in mind suffer slings arrows of outrageous fortune take arms against a sea".split()
EXACTLY_ONCE = "exactly_once_v2"
# The guarantee and the group protocol of each run.
RUNS = [("at_least_once", "classic"), (EXACTLY_ONCE, "classic"), (EXACTLY_ONCE, "streams")]
STREAMS_GROUPS = ["group.streams.min.session.timeout.ms=6000", "group.streams.session.timeout.ms=6000", "group.streams.min.heartbeat.interval.ms=500",
                  "group.streams.heartbeat.interval.ms=500", "group.streams.num.standby.replicas=1"]
DEMO = "org.apache.kafka.streams.examples.wordcount.WordCountDemo"


class Text:
    """The text that was written, and the expected count of each word."""

    def __init__(self, node, topic, counted, *shape):
        self.node, self.topic, self.counted_in, self.shape, self.lines, self.counts = node, topic, counted, shape, 0, {}

    def write(self, lines):
        text = ""
        for _ in range(lines):
            words = [WORDS[(self.lines * 7 + n * n) % len(WORDS)] for n in range(5)]
            self.lines += 1
            text += f"{self.lines}:{' '.join(words)}\n"
            for word in words:
                self.counts[word] = self.counts.get(word, 0) + 1
        self.node.kcat("-P", "-t", self.topic, "-K:", "-X", "partitioner=murmur2", send=text)

    def counted(self):
        """All counts in the output topic, in order."""
        words = ["kcat", "-b", self.node.bootstrap, "-C", "-e", "-q", "-t", self.counted_in, "-o", "beginning", *self.shape, "-f", "%k %s\n", *QUICK]
        read = subprocess.run(words, stdout=subprocess.PIPE, check=True, text=True, timeout=60).stdout
        return [(word, int(number)) for word, number in (line.split() for line in read.splitlines())]

    def arrives(self, when, enough):
        try:
            wait("the counts", lambda: enough(dict(self.counted())), 90)
        except TimeoutError:
            pass  # The next check reports what is missing.
        last = dict(self.counted())
        self.node.check(enough(last), when, f"{last} but {self.counts}")

    def exactly(self, when):
        self.arrives(f"{when}: each word is counted", lambda last: last == self.counts)

    def at_least(self, when):
        """Checks the counts after a crash: lines may be counted twice, but none may be lost."""
        self.arrives(f"{when}: no word is lost", lambda last: all(last.get(word, 0) >= count for word, count in self.counts.items()))


def grows(every):
    """Checks that no count ever decreased, which would mean that an instance started with an incomplete changelog."""
    seen = {}
    return all(number > seen.get(word, 0) and not seen.update({word: number}) for word, number in every)


class Instance:
    def __init__(self, node, name, *settings):
        self.node, self.name, self.folder, self.settings = node, name, node.folder / name, settings

    def start(self):
        self.program = Program("WordCount", self.node.bootstrap, self.name, self.folder, *self.settings, run="app")
        answer = ""
        while answer != "RUNNING":
            answer = self.program.next()
            assert answer in ("REBALANCING", "RUNNING"), answer


def members(node):
    """Number of partitions of each thread of the application, once its group is stable."""
    state = TOOLBOX.run(f"consumer-groups --bootstrap-server {node.bootstrap} --describe --group words --state")[1]
    rows = TOOLBOX.run(f"consumer-groups --bootstrap-server {node.bootstrap} --describe --group words --members")[1]
    return [int(row.split()[-1]) for row in rows.splitlines() if row.startswith("words")] if "Stable" in state else []


def tasks(node):
    """Number of active tasks of each thread in a streams group, once the group is stable and all four stores have a standby."""
    state = TOOLBOX.run(f"streams-groups --bootstrap-server {node.bootstrap} --describe --group words --state")[1]
    rows = TOOLBOX.run(f"streams-groups --bootstrap-server {node.bootstrap} --describe --group words --members")[1]
    active, standby = ([len(re.findall(r"\d+[,\]]", listed)) for listed in re.findall(rf"{role}: ([^A-Z\n]*)", rows)] for role in ("ACTIVE", "STANDBY"))
    return active if "Stable" in state and sum(standby) == 4 else []


def handed_over(node, text):
    """The running application keeps its streams group when Kafka takes over the folder, and when Ottla gets it back."""
    for name, stop, start in ("Kafka", node.stop_ottla, node.start_kafka), ("Ottla", node.stop_kafka, node.start_ottla):
        stop()
        start()
        text.write(300)
        text.exactly(f"{name} has the folder")
        wait(f"both instances work with {name}", lambda: tasks(node) == [2] * 4, 60)


def application(node, guarantee, protocol):
    node.tools(*(f"topics --bootstrap-server BROKER --create --topic {topic} --partitions 4" for topic in ("text", "counts")))
    text, first, second = Text(node, "text", "counts"), Instance(node, "first", guarantee, protocol), Instance(node, "second", guarantee, protocol)
    shares = tasks if protocol == "streams" else members
    is_exact = guarantee == EXACTLY_ONCE
    holds = text.exactly if is_exact else text.at_least
    try:
        text.write(300)
        first.start()
        text.exactly("one instance")
        topics = node.tools("topics --bootstrap-server BROKER --describe")[0]
        for topic, policy in (("words-word-repartition", "delete"), ("words-store-changelog", "compact")):
            found = re.search(rf"Topic: {topic}\t.*PartitionCount: (\d+).*Configs: (.*)", topics)
            node.check(found and found[1] == "4" and f"cleanup.policy={policy}" in found[2], f"topic {topic}", found and found[0])

        second.start()
        wait("both instances have work", lambda: (lambda owned: len(owned) == 4 and all(owned))(shares(node)), 60)
        text.write(300)
        text.exactly("two instances")
        node.check(grows(text.counted()), "nothing is counted twice while nobody is killed")
        wait("all is committed", lambda: is_exact or committed(node), 30)

        second.program.end(signal.SIGKILL)
        text.write(300)
        holds("kill -9 of an instance")
        second.start()
        text.write(300)
        node.stop_ottla(signal.SIGKILL)
        node.start_ottla()
        text.write(300)
        holds("kill -9 of the broker")
        wait("both instances work again", lambda: (lambda owned: len(owned) == 4 and all(owned))(shares(node)), 60)
        wait("all is committed again", lambda: is_exact or committed(node), 60)
        if protocol == "streams":
            handed_over(node, text)
        holds("at the end")
        node.check(not is_exact or grows(text.counted()), "nothing is counted twice, whoever was killed")
        for instance in (first, second):
            status = instance.program.close()
            node.check(status == 0, f"{instance.name} ends", f"status {status}")
    finally:
        for instance in (first, second):
            if getattr(instance, "program", None) and instance.program.process.poll() is None:
                instance.program.end(signal.SIGKILL)


def committed(node):
    """Whether everything is committed. Transaction markers count as lag, so with transactions there is always some."""
    rows = TOOLBOX.run(f"consumer-groups --bootstrap-server {node.bootstrap} --describe --group words")[1].splitlines()
    lags = [row.split()[5] for row in rows if row.startswith("words")]
    return len(lags) == 8 and set(lags) == {"0"}


def demo(node):
    """Runs the demo as in Kafka's documentation: with its state in RocksDB, and with counts of eight bytes."""
    topics = ("streams-plaintext-input", "streams-wordcount-output --config cleanup.policy=compact")
    node.tools(*(f"topics --bootstrap-server BROKER --create --partitions 1 --topic {topic}" for topic in topics))
    text, settings = Text(node, "streams-plaintext-input", "streams-wordcount-output", "-s", "value=>q"), node.folder / "demo.properties"
    settings.write_text(f"bootstrap.servers={node.bootstrap}\nstate.dir={node.folder / 'demo'}\ncommit.interval.ms=200\nstatestore.cache.max.bytes=0\n")
    text.write(100)
    with open(node.folder / "demo.log", "w") as log:
        process = subprocess.Popen([KAFKA, "app", DEMO, settings], stdout=log, stderr=log)
    try:
        text.exactly("Kafka's demonstration")
    finally:
        process.send_signal(signal.SIGTERM)
        node.check(process.wait(60) in (0, 143), "Kafka's demonstration ends", (node.folder / "demo.log").read_text()[-800:])


def play(options):
    for guarantee, protocol in RUNS:
        node = Node(f"streams-{guarantee}-{protocol}", options.ottla, *SHORT_SESSIONS, *STREAMS_GROUPS)
        try:
            node.properties()
            node.start_ottla()
            application(node, guarantee, protocol)
            if guarantee != EXACTLY_ONCE:
                demo(node)
            node.stop_ottla()
        except Exception as error:
            check(False, f"{node.name} was cut off:", f"{type(error).__name__}: {error}")
        finally:
            node.close(options.keep)
