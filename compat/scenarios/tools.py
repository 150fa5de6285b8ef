"""Runs the same commands of Kafka's tools against Kafka and Ottla, with the same groups on both. The output must be equal."""
import concurrent.futures, re, time

from node import Node, Toolbox, check, wait
from scenarios.program import Program

SECONDS = int(time.time())
HOUR = 3600
DATETIME = time.strftime("%Y-%m-%dT%H:%M:%S.000Z", time.gmtime(SECONDS - HOUR))
TOPICS = {"t": 3, "u": 2, "v": 1}
# Members: (name, group, topics, settings that differ from a Java consumer's defaults).
NEW = ["group.protocol=consumer"]
LEFT = [("l1", "classic-empty", "t,u", []), ("l2", "consumer-empty", "t,u", NEW), ("l3", "doomed-classic", "v", []), ("l4", "doomed-consumer", "v", NEW)]
STAYING = [("a1", "classic-active", "t,u", ["pause", "group.instance.id=fixed", "partition.assignment.strategy=org.apache.kafka.clients.consumer.RoundRobinAssignor"]),
           ("a2", "classic-active", "t,u", ["pause", "partition.assignment.strategy=org.apache.kafka.clients.consumer.RoundRobinAssignor"]),
           ("a3", "classic-sticky", "t", ["partition.assignment.strategy=org.apache.kafka.clients.consumer.CooperativeStickyAssignor"]),
           ("b1", "consumer-active", "t", ["pause", "group.instance.id=fixed", *NEW]), ("b2", "consumer-active", "t", ["pause", *NEW]),
           ("b3", "consumer-range", "t", ["group.remote.assignor=range", "client.rack=here", *NEW]), ("b4", "consumer-pattern", "^[uv]", NEW)]
EMPTY = ["classic-empty", "consumer-empty"]
ACTIVE = ["classic-active", "consumer-active"]
ALL = [*EMPTY, *ACTIVE, "classic-sticky", "consumer-range", "consumer-pattern", "simple", "dead"]

LISTS = ["--list", "--list --state", "--list --type", "--list --state --type", *(f"--list --state {state}" for state in (
            "Stable", "empty", "Empty,Dead", "PreparingRebalance", "assigning,reconciling", "NotReady", "nonsense")),
         *(f"--list --type {kind}" for kind in ("classic", "Consumer", "classic,consumer", "share", "nonsense")),
         "--list --state stable --type consumer", "--list --state empty --type classic"]
VIEWS = ["", " --offsets", " --members", " --members --verbose", " --state", " --state --verbose", " --verbose"]
FILTERS = ["", " --consumer", " --share", " --streams", *(f" --group-type {kind}" for kind in ("classic", "consumer", "share", "streams", "nonsense")),
           " --protocol consumer", " --protocol connect", " --group-type classic --protocol consumer"]
SCOPES = ["--all-topics", "--topic t", "--topic t:0,1", "--topic t:0,1 --topic u:1"]
WAYS = ["--to-earliest", "--to-latest", "--to-current", "--to-offset 7", "--to-offset 1000", "--shift-by -4", "--shift-by -1000",
        "--shift-by 1000", "--by-duration PT1H", "--by-duration PT5H", "--by-duration PT1S", f"--to-datetime {DATETIME}"]
TIMES = ["-1", "-2", "-3", "-4", "-5", str((SECONDS - HOUR) * 1000), "latest", "earliest", "max-timestamp", "nonsense"]


def groups(words):
    return f"consumer-groups --bootstrap-server BROKER {words}"


def lists():
    yield from map(groups, LISTS)
    yield from (f"groups --bootstrap-server BROKER --list{one}" for one in FILTERS)


def descriptions():
    yield from (groups(f"--describe --group {group}{view}") for group in ALL for view in VIEWS)
    yield from (groups(f"--describe --all-groups{view}") for view in VIEWS)
    yield groups("--describe --group classic-empty --group consumer-active --group dead")
    yield groups("--describe --group classic-empty --group consumer-active --state")


def resets(folder):
    """Tries all kinds of offset resets: first dry runs, which must change nothing, then each on a group of each protocol and on one without members."""
    reset = "--reset-offsets --group"
    for group in EMPTY:
        yield from (groups(f"{reset} {group} {scope} {way} --dry-run") for scope, way in zip(SCOPES * 3, WAYS))
        yield groups(f"{reset} {group} --topic t:0,1 --to-offset 3 --export --dry-run")
        yield groups(f"{reset} {group} --topic t --to-offset 3")
    for group in [*EMPTY, "simple", "made-by-reset"]:
        for scope, way in zip(SCOPES[::-1] * 3, WAYS):
            yield groups(f"{reset} {group} {scope} {way} --execute")
            yield groups(f"--describe --group {group}")
        for name in ("one", "many", "wrong"):
            yield groups(f"{reset} {group} --from-file {folder / name} --dry-run")
        yield groups(f"{reset} {group} --from-file {folder / 'one'} --execute")
        yield groups(f"{reset} {group} --group simple --from-file {folder / 'many'} --execute --export")
        yield groups(f"--describe --group {group}")
    for group in [*ACTIVE, "dead"]:
        yield groups(f"{reset} {group} --topic t --to-earliest --execute")
        yield groups(f"{reset} {group} --topic t --to-earliest --dry-run")
    yield groups("--reset-offsets --all-groups --topic v --to-latest --dry-run")
    yield groups(f"{reset} simple --topic nowhere --to-earliest --execute")
    yield groups(f"{reset} simple --topic t:99 --to-earliest --execute")
    yield groups(f"{reset} simple --topic t:1,2 --to-offset 5 --execute")


def offset_deletions():
    for group in [*EMPTY, *ACTIVE, "classic-sticky", "simple", "dead"]:
        for topics in ("--topic t:0", "--topic t --topic u", "--topic v", "--topic nowhere", "--topic t:99"):
            yield groups(f"--delete-offsets --group {group} {topics}")
        yield groups(f"--describe --group {group}")


def group_configs():
    configs = "configs --bootstrap-server BROKER"
    for group in ("consumer-active", "classic-empty", "never-seen"):
        entity = f"--entity-type groups --entity-name {group}"
        yield f"{configs} --describe {entity}"
        yield f"{configs} --describe {entity} --all"
        for change in ("consumer.session.timeout.ms=50000", "consumer.heartbeat.interval.ms=6000,consumer.session.timeout.ms=48000",
                       "consumer.session.timeout.ms=1", "consumer.heartbeat.interval.ms=1000000", "share.isolation.level=read_committed",
                       "streams.num.standby.replicas=1", "consumer.nonsense=1", "consumer.session.timeout.ms=x"):
            yield f"{configs} --alter {entity} --add-config {change}"
            yield f"{configs} --describe --group {group}"
        yield f"{configs} --alter {entity} --delete-config consumer.session.timeout.ms"
        yield f"{configs} --alter {entity} --delete-config share.auto.offset.reset"
        yield f"{configs} --describe {entity}"
    yield f"{configs} --describe --entity-type groups"
    yield f"{configs} --alter --entity-type groups --add-config consumer.session.timeout.ms=50000"


def other_tools():
    yield from (f"get-offsets --bootstrap-server BROKER --topic t --time {when}" for when in TIMES)
    yield from (f"get-offsets --bootstrap-server BROKER {words}" for words in (
        "--topic-partitions t:0-2,u:1", "--topic t --partitions 1", "--topic nowhere", "--topic-partitions t:99", "--exclude-internal-topics"))
    for protocol in ("classic", "consumer"):
        consume = f"console-consumer --bootstrap-server BROKER --topic v --group console-{protocol} --command-property group.protocol={protocol}"
        yield f"{consume} --from-beginning --max-messages 5"
        yield groups(f"--describe --group console-{protocol}")
        yield f"{consume} --max-messages 15 --formatter-property print.partition=true --formatter-property print.offset=true"
        yield groups(f"--describe --group console-{protocol} --offsets")
        yield f"{consume} --timeout-ms 1500"
        yield groups(f"--list --state --type")


def deletions():
    for names in ("doomed-classic", "doomed-classic", "doomed-consumer --group dead", *ACTIVE, "simple --group classic-active --group made-by-reset"):
        yield groups(f"--delete --group {names}")
    yield groups("--list --state --type")
    yield groups("--delete --group classic-empty --group consumer-empty --group console-classic --group console-consumer")
    yield groups("--describe --all-groups --state")


class Stage:
    """A broker with the test groups, and the output of each tool call."""

    def __init__(self, kind, options):
        # With an interval between assignments, the epochs would depend on the speed of the broker.
        self.kind, self.node = kind, Node(kind, options.ottla, "group.consumer.assignment.interval.ms=0")
        self.tools, self.members = Toolbox(), Program("Members")
        self.told, self.keep = [], options.keep

    def run(self, call):
        return self.tools.run(call.replace("BROKER", self.node.bootstrap))

    def must(self, call):
        status, text = self.run(call)
        assert status == 0, f"{call}: {text}"
        return text

    def compare(self, calls):
        for call in calls:
            status, text = self.run(call)
            self.told.append((call, [f"status {status}", *self.normal(text)]))

    def normal(self, text):
        """Removes everything that differs between two runs, and sorts rows, members and state names, which have no fixed order."""
        text = re.sub(r"(?<= are: ).*", lambda found: ", ".join(sorted(found[0].split(", "))), text)
        # After many calls, the JVM uses another reflection mechanism, which changes its stack traces.
        text = re.sub(r"^\tat (java\.base/)?jdk\.internal\.reflect\..*\n", "", text, flags=re.M)
        # The order depends on a hash that differs between runs.
        text = re.sub(r"(?<=requested consumer groups \().*?(?=\))", lambda found: ", ".join(sorted(found[0].split(", "))), text)
        text = re.sub(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}|(?<![\w.-])[\w-]{22}(?![\w.-])", lambda found: "I" * len(found[0]), text)
        text = re.sub(rf"\b{self.node.port}\b", "PORT", text).replace(str(self.node.folder), "FOLDER")
        return sorted(re.sub(r"^\[\d[-\d]+ [:,\d]+\] ", "", line).rstrip() for line in text.splitlines())

    def settled(self, group, members):
        """Whether the group is stable and every member has partitions."""
        def done():
            state = self.must(groups(f"--describe --group {group} --state"))
            rows = self.must(groups(f"--describe --group {group} --members")).splitlines()
            owned = [int(row.split()[-1]) for row in rows if row.startswith(group)]
            return "Stable" in state and len(owned) == members and all(owned)
        wait(f"{group} is settled", done)

    def prepare(self):
        self.node.start_kafka() if self.kind == "kafka" else (self.node.properties(), self.node.start_ottla())
        for topic, partitions in TOPICS.items():
            self.must(f"topics --bootstrap-server BROKER --create --topic {topic} --partitions {partitions}")
            for partition in range(partitions):
                for age in (2 * HOUR, HOUR // 2):
                    self.members.must("fill", self.node.bootstrap, topic, partition, 10, (SECONDS - age) * 1000)
        for name, group, topics, how in LEFT:
            self.members.must("join", name, self.node.bootstrap, group, topics, *how)
            self.members.must("read", name, 20 * sum(TOPICS[topic] for topic in topics.split(",")))
            self.members.must("leave", name)
        # Sets the offsets of consumers without a group membership.
        for group in ACTIVE:
            self.must(groups(f"--reset-offsets --group {group} --topic t --topic v --to-offset 4 --execute"))
        self.must(groups("--reset-offsets --group simple --topic t:0,2 --to-offset 6 --execute"))
        for name, group, topics, how in STAYING:
            self.members.must("join", name, self.node.bootstrap, group, topics, *how)
        self.members.must("read", "a3", 60)
        self.members.must("read", "b3", 60)
        self.members.must("read", "b4", 60)
        for group in dict.fromkeys(group for _, group, _, _ in STAYING):
            self.settled(group, sum(group == other for _, other, _, _ in STAYING))
        for name, lines in (("one", ["t,0,2", "t,1,3"]), ("many", ["classic-empty,t,0,8", "simple,u,1,9"]), ("wrong", ["t,0,many"])):
            (self.node.folder / name).write_text("\n".join(lines) + "\n")

    def play(self):
        try:
            self.prepare()
            for part in (lists(), descriptions(), resets(self.node.folder), offset_deletions(), group_configs(), other_tools(), descriptions(), deletions(), lists()):
                self.compare(part)
        except Exception as error:
            check(False, f"tools: {self.kind} was cut off:", f"{type(error).__name__}: {error}")
        finally:
            self.members.close()
            self.tools.close()
            self.node.close(self.keep)
        return self.told


def play(options):
    with concurrent.futures.ThreadPoolExecutor(2) as pool:
        kafka, ottla = pool.map(lambda kind: Stage(kind, options).play(), ("kafka", "ottla"))
    check(len(kafka) == len(ottla), "tools: both get through all calls", f"{len(kafka)} and {len(ottla)}")
    for (call, old), (_, new) in zip(kafka, ottla):
        lost, more = [[line for line in a if line not in b][:5] for a, b in ((old, new), (new, old))]
        check(old == new, f"tools: {call}:", f"\n  Kafka: {lost}\n  Ottla: {more}")
