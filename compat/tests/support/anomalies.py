"""Finds anomalies in a history of transactions: those that Jepsen's Kafka workload knows, and inexact copies.

A history has the lines of the clients' journals (see Transactor.java), and the records read after all faults.
"""

import collections


class Transaction:
    def __init__(self, records):
        self.records = records  # The partition of each value.
        self.commit_time = None  # The time of the first commit request.
        self.positions = []  # The partition and offset of each value, if the commit was acknowledged.
        self.is_aborted = False


class History:
    def __init__(self):
        self.transactions = {}
        # By reader and partition: time, offset and value.
        # The reader 'last' ran after everything had ended, and 'any' also read uncommitted records.
        self.reads = collections.defaultdict(list)
        # Last stable offset and end offset of each partition.
        self.ends = {}

    def add(self, line):
        event, *fields = line.rstrip("\n").split("\t")
        match event:
            case "begin":
                self.transactions[fields[0]] = Transaction(
                    {value: partition for partition, value in (field.split("=", 1) for field in fields[1:])}
                )
            case "ask":
                self.transactions[fields[0]].commit_time = int(fields[1])
            case "committed":
                self.transactions[fields[0]].positions = [
                    (place.split("@")[0], int(place.split("@")[1])) for place in fields[1:]
                ]
            case "aborted":
                self.transactions[fields[0]].is_aborted = True
            case "read" | "last":
                self.reads[event, fields[1]].append((int(fields[0]), int(fields[2]), fields[3]))
            case "end":
                self.ends[fields[0]] = int(fields[1]), int(fields[2])

    def last(self, partition):
        """Offsets and values of all committed records."""
        return [(offset, value) for _, offset, value in self.reads["last", partition]]


def name_of(value):
    """The transaction that a value belongs to, and its number in the transaction."""
    name, number = value.split(" ")[0].rsplit("/", 1)
    return name, int(number)


def positions(history):
    """Checks that no offset has two values, and no value two offsets."""
    at = {}
    claimed = [
        (partition, offset, value) for (_, partition), seen in history.reads.items() for _, offset, value in seen
    ]
    for one in history.transactions.values():
        claimed += [(*place, value) for place, value in zip(one.positions, one.records)]
    for partition, offset, value in claimed:
        before = at.setdefault((partition, offset), value)
        if before != value:
            yield "inconsistent-offsets", f"{partition}@{offset} is {before} and {value}"
    of = {}
    for place, value in at.items():
        before = of.setdefault(value, place)
        if before != place:
            yield "duplicate", f"{value} is at {before} and {place}"


def atomicity(history):
    """Checks that each transaction is there completely or not at all, and as its producer was told."""
    held = {partition: {value: offset for offset, value in history.last(partition)} for partition in history.ends}
    for name, one in history.transactions.items():
        there = [value for value, partition in one.records.items() if value in held.get(partition, ())]
        missing = [(value, place) for value, place in zip(one.records, one.positions) if value not in there]
        if there and (one.commit_time is None or one.is_aborted):
            yield "aborted-read", f"{there} of {name}, which was not committed"
        elif there and len(there) < len(one.records):
            yield "torn-transaction", f"{len(there)} of {len(one.records)} records of {name}"
        for value, (partition, offset) in missing:
            is_passed = max(held[partition].values(), default=-1) > offset
            yield "lost-write" if is_passed else "unseen", f"{value}, acknowledged at {partition}@{offset}"


def reading(history):
    """Checks that concurrent readers got each committed record once, in order, and not before its commit request."""
    for (reader, partition), seen in history.reads.items():
        if reader in ("last", "any"):
            continue
        last, next_offset = dict(history.last(partition)), 0
        for time, offset, value in seen:
            commit_time = history.transactions[name_of(value)[0]].commit_time
            if offset not in last:
                yield "aborted-read", f"{value} at {partition}@{offset}, which is not committed in the end"
            elif commit_time and time < commit_time:
                yield "precommitted-read", f"{value} at {partition}@{offset}, {(commit_time - time) / 1e6} ms early"
            if offset < next_offset:
                yield "nonmonotonic-poll", f"{partition}@{offset} after {next_offset - 1}"
            skipped = [offset for offset in range(next_offset, offset) if offset in last]
            if skipped:
                yield "poll-skip", f"{partition}@{skipped[0]} and {len(skipped) - 1} more before {offset}"
            next_offset = offset + 1


def order(history):
    """Checks that the records of a producer are in order, and that none appears after its successor has written."""
    for partition in history.ends:
        latest, over = {}, set()
        for offset, value in history.last(partition):
            name, place = name_of(value)
            producer, life, number = name.split("/")
            before = latest.get(producer)
            latest[producer] = (life, int(number), place)
            if before and before[0] != life:
                over.add((producer, before[0]))
                if (producer, life) in over:
                    yield ("zombie-write", f"{value} at {partition}@{offset}, after {producer}/{before[0]}")
            elif before and before > latest[producer]:
                yield "order", f"{value} at {partition}@{offset}, after {before}"


def copies(history):
    """Checks that 'out' is an exact copy of 'in', since the copiers commit their offsets in the same transactions."""
    for partition in history.ends:
        topic, number = partition.rsplit("-", 1)
        if topic != "in":
            continue
        given = [value for _, value in history.last(partition)]
        moved = [value.split(" ", 1)[1] for _, value in history.last(f"out-{number}")]
        if moved == given:
            continue
        count = collections.Counter(moved)
        lost = [value for value in given if not count[value]]
        twice = [value for value, times in count.items() if times > 1]
        yield "inexact-copy", f"of {partition}: lost {lost[:3]}, twice {twice[:3]}"


def groups(history, committed):
    """Checks that the number committed by a writer belongs to its last committed transaction."""
    there = {name_of(value)[0] for partition in history.ends for _, value in history.last(partition)}
    numbers = collections.defaultdict(int)
    for name in there:
        producer, life, number = name.split("/")
        numbers[producer] = max(numbers[producer], int(life) * 1_000_000 + int(number))
    for group, offset in committed.items():
        if numbers[group] != offset:
            yield "torn-transaction", f"the offset of {group} is {offset}, but it committed {numbers[group]}"


def hanging(history):
    for partition, (stable, end) in history.ends.items():
        if stable != end:
            yield "hanging-transaction", f"{partition} is stable up to {stable} of {end}"


def find_anomalies(history, committed):
    """Returns all anomalies. 'committed' is the final offset of each writer's group."""
    for rule in (positions, atomicity, reading, order, copies, hanging):
        yield from rule(history)
    yield from groups(history, committed)
