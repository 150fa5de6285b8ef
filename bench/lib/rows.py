"""The rows of docs/performance.md, with their limits, by the workload that measures them."""
from dataclasses import asdict, dataclass, replace
from functools import partial

from . import idle, interference, restarts, traffic


@dataclass
class Row:
    title: str  # May name options, as in {partitions:,}.
    unit: str = ""
    against: str = ""
    limit: float | None = None
    required: bool = False
    more_is_better: bool = False

    def describe(self, options):
        sizes = {name: value for name, value in vars(options).items() if f"{{{name}:" in self.title}
        return asdict(self) | {"title": self.title.format(**sizes), "sizes": sizes}


def with_acls(rows):
    return {f"{name}-acls": replace(row, title=f"{row.title}, with ACLs") for name, row in rows.items()}


BESIDE_IDLE = {
    "idle-cpu": Row("CPU per record beside {partitions:,} idle partitions", "ms", "none", 1.3, required=True),
    "idle-p50": Row("End-to-end p50 beside {partitions:,} idle partitions", "ms", "none", 1.3, required=True),
}
ONE_BUSY = "CPU per record, one busy partition of {partitions:,}"
CONSUMERS = {
    "consumer": Row(f"{ONE_BUSY}, consumer", "ms", "one", 1.3, required=True),
    "share": Row(f"{ONE_BUSY}, share consumer", "ms", "one", 1.3),
}
FLUSHES = "`flush.messages=1`, {producers:,} producers on one partition"
WORKLOADS = {
    idle.partitions: BESIDE_IDLE | {
        "idle-rest": Row("CPU at rest with {partitions:,} partitions", "% of a core", "none", 2, required=True),
        "idle-heap": Row("Heap per idle replica, with {partitions:,} partitions", "KB", limit=2),
    },
    partial(idle.partitions, acls=True): with_acls(BESIDE_IDLE),
    idle.consumers: CONSUMERS | {"consumer-sessionless": Row(f"{ONE_BUSY}, no fetch session", "ms", "one")},
    partial(idle.consumers, acls=True): with_acls(CONSUMERS),
    idle.connections: {"connections": Row("CPU per record beside {connections:,} idle connections", "ms", "none", 1.3)},
    idle.groups: {"groups": Row("CPU per offset commit beside {groups:,} idle groups", "µs", "none", 1.3)},
    traffic.bare: {
        "bare-produce": Row("CPU of bare produce, against receive + CRC + write", "s/GB", "machine", 1.25),
        "bare-fetch": Row("CPU of bare fetch, against `sendfile`", "s/GB", "machine", 1.25),
    },
    traffic.replicated: {
        "replicated-record": Row("CPU per small record, three replicas", "ms", "baseline", 0.5),
        "replicated-txn": Row("CPU per transaction of 10 records, three replicas", "ms", "baseline", 0.5),
    },
    traffic.spread: {
        "spread": Row("CPU of produce over {busy_partitions:,} partitions", "s/GB", "kfake", 1.2),
        "spread-new": Row("CPU of produce over {busy_partitions:,} new partitions", "s/GB", "kfake", 1.2),
    },
    traffic.startup: {
        "start": Row("Start in an empty folder", "ms", "kfake", 1),
        "memory": Row("Memory when idle", "MB", "kfake", 1.25),
    },
    traffic.flushes: {
        "flush-shared": Row(FLUSHES, "records/s", "one producer", more_is_better=True),
        "flush-kafka": Row(FLUSHES, "records/s", "Kafka", 3, more_is_better=True),
    },
    interference.cold_reads: {"cold": Row("p99 at the tail beside a consumer of cold data", "ms", "none", 1.2)},
    interference.creation: {
        "new-topic": Row("First delivery of a topic created after {new_partitions:,} partitions", "ms", "none"),
        "new-topic-others": Row("p99 of a topic while {new_partitions:,} partitions are created", "ms", "none"),
    },
    restarts.rolling_restart: {
        "restarts": Row("Rolling restart with {restart_partitions:,} partitions of three replicas", required=True),
    },
}
ROWS = {name: row for rows in WORKLOADS.values() for name, row in rows.items()}
