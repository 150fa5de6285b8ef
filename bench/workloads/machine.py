"""What the machine can do without a broker."""

from harness import run
from peers import build_kbench


def bench_limits(bench):
    """Loopback TCP, sendfile, writes to the page cache, CRC-32C, AES-GCM, memcpy and fdatasync."""
    run(build_kbench() / "limits", bench.dir, stdout=None)
