"""Where the program under test and the caches are."""

import contextlib
import fcntl
import functools
import os
import shutil
import subprocess
from pathlib import Path

COMPAT = Path(__file__).resolve().parent.parent
ROOT = COMPAT.parent
PROGRAMS = COMPAT / "clients/programs"
TARGET = ROOT / os.environ.get("CARGO_TARGET_DIR", "target")
USER_CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
CACHE = Path(os.environ.get("COMPAT_CACHE") or USER_CACHE / "kafka-compat")


def ottla():
    """The program that the variable OTTLA names, or else an up-to-date debug build."""
    return Path(os.environ.get("OTTLA") or debug_build()).absolute()


@functools.cache
def debug_build():
    subprocess.run(["cargo", "build", "--quiet", "--features", "ottla/s3", "--bin", "ottla"], cwd=ROOT, check=True)
    return TARGET / "debug/ottla"


@contextlib.contextmanager
def locked(path):
    """Keeps other threads and processes away from a path in a cache."""
    path.parent.mkdir(parents=True, exist_ok=True)
    with open(f"{path}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def cached(directory, fill):
    """Returns the directory. If it is missing, `fill(path)` fills another one first, which then gets its name."""
    with locked(directory):
        if not directory.exists():
            partial = Path(f"{directory}.partial")
            shutil.rmtree(partial, ignore_errors=True)
            partial.mkdir()
            fill(partial)
            partial.rename(directory)
    return directory
