"""Disks that are slow or small."""

import ctypes
import hashlib
import mmap
from pathlib import Path

from .paths import CACHE, ROOT, cached
from .process import Process, run


class SlowDisk(ctypes.Structure):
    """The faults of a node's disk, which can change while it runs. `tests/attack/faults.c` explains the fields."""

    _fields_ = tuple(
        (name, ctypes.c_char * 208 if name == "path" else ctypes.c_int64)
        for name in (
            *("clock_ms", "sync_errno", "sync_delay_ms", "read_delay_ms", "syncs", "reads", "rename_errno"),
            *("path", "writes_stall", "stalled", "sync_bytes_per_ms"),
        )
    )

    @classmethod
    def of(cls, node):
        """Call this before the node starts. Its disk is not slow at first."""
        source = ROOT / "tests/attack/faults.c"
        name = f"faults-{hashlib.sha256(source.read_bytes()).hexdigest()[:16]}"
        home = cached(CACHE / name, lambda path: run("cc -shared -fPIC -O1 -o faults.so", source, "-ldl", cwd=path))
        node.env |= {"LD_PRELOAD": home / "faults.so", "OTTLA_FAULTS": node.dir / "faults"}
        with open(node.dir / "faults", "w+b") as file:
            file.truncate(ctypes.sizeof(cls))
            return cls.from_buffer(mmap.mmap(file.fileno(), 0))

    def like_a_cloud_disk(self):
        """A flush takes 2 ms, and the time for its new bytes at 250 MB/s."""
        self.sync_delay_ms, self.sync_bytes_per_ms = 2, 250_000
        return self


class SmallDisk(Process):
    """A tmpfs at `self.path`. It is the working directory of a process with its own namespaces, so it needs no root."""

    def __init__(self, megabytes):
        super().__init__("disk")
        script = f"mount -t tmpfs -o size={megabytes}m none /tmp && cd /tmp && echo mounted && exec cat"
        self.spawn("unshare -Urm sh -c", [script]).wait_for_log("mounted")
        self.path = Path(f"/proc/{self.popen.pid}/cwd")

    def fill(self):
        """Takes the last free byte."""
        run("dd if=/dev/zero bs=4096 oflag=append conv=notrunc", [f"of={self.path}/filler"], check=False)
