"""Builds the program of an earlier commit, once."""

import shutil
from pathlib import Path

from harness import CACHE, ROOT, run
from harness.paths import cached
from support import require


def earlier_build(commit_or_program):
    """Returns the program. A commit must be in the clone, even if its build is in the cache."""
    if Path(commit_or_program).is_file():
        return Path(commit_or_program).resolve()
    require(f"commit:{commit_or_program}")
    commit = run("git rev-parse", [f"{commit_or_program}^{{commit}}"], cwd=ROOT).stdout.strip()
    return cached(CACHE / f"ottla-{commit}", lambda home: build(commit, home)) / "ottla"


def build(commit, home):
    """Leaves only the program in `home`. A debug build is ready soonest."""
    source = home / "source"
    source.mkdir()
    run("git archive --output", source / "source.tar", commit, cwd=ROOT)
    run("tar -xf source.tar", cwd=source)
    env = {"CARGO_TARGET_DIR": source / "target", "CARGO_INCREMENTAL": 0, "CARGO_PROFILE_DEV_DEBUG": "false"}
    run("nice cargo build --quiet --locked --bin ottla", cwd=source, env=env)
    (source / "target/debug/ottla").rename(home / "ottla")
    shutil.rmtree(source)
