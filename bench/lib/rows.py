"""The rows of docs/performance.md, with their limits, by the workload that measures them."""
from dataclasses import asdict, dataclass

from . import restarts


@dataclass
class Row:
    title: str  # May name options in braces.
    unit: str = ""
    against: str = ""
    limit: float | None = None
    required: bool = False
    more_is_better: bool = False

    def describe(self, options):
        return asdict(self) | {"title": self.title.format(**vars(options))}


WORKLOADS = {
    restarts.rolling_restart: {
        "restarts": Row("Rolling restart with {restart_partitions:,} partitions of three replicas", required=True),
    },
}
ROWS = {name: row for rows in WORKLOADS.values() for name, row in rows.items()}
