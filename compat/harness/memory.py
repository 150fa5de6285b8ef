"""Runs a process under a real memory limit."""

import contextlib
import re
import tempfile
from pathlib import Path

CGROUPS = Path("/sys/fs/cgroup")


@contextlib.contextmanager
def memory_limit(limit):
    """Yields a wrapper that runs its command in a new control group. The process must end before this block does."""
    own = re.search(r"(?m)^\d+:memory:/(.*)", Path("/proc/self/cgroup").read_text())
    # In cgroup v2, a group with processes cannot have limited children, so the new group goes below the root.
    parent, file = (CGROUPS / "memory" / own[1], "memory.limit_in_bytes") if own else (CGROUPS, "memory.max")
    group = Path(tempfile.mkdtemp(prefix="ottla-test-", dir=parent))
    try:
        (group / file).write_text(str(limit))
        yield ["sh", "-ec", f'echo $$ >{group}/cgroup.procs; exec "$@"', "sh"]
    finally:
        group.rmdir()
