"""Instruction counts of fixed steps of producing and fetching. Unlike times, they need no quiet machine.

bench/hot-path/expected has the compiler and the counts. `--record` stores the current ones.
"""

import re
import tempfile

import pytest

from harness import ROOT, run
from harness.paths import TARGET

pytestmark = [pytest.mark.background, pytest.mark.needs("valgrind")]

EXPECTED = ROOT / "bench/hot-path/expected"
# Only the measured crates are optimized, so that the dependencies of debug builds are reused. The checks of lock order
# and of lists are left out, as in a release. They would take most instructions, and vary with unrelated changes.
OPTIMIZED = ["bytes", "compact_str", "hot-path"]
OPTIMIZED += [f"ottla-{crate}" for crate in ("disk", "messages", "records", "system", "types")]
PROFILE = [f"{crate}.opt-level=3" for crate in OPTIMIZED]
PROFILE += ["tracing-mutex.debug-assertions=false", "ottla-disk.debug-assertions=false"]
STEPS = ["append", "append-lz4", "replicate", "fetch", "request"]


@pytest.fixture(scope="module")
def counts(pytestconfig):
    profile = [f"--config=profile.dev.package.{setting}" for setting in PROFILE]
    # An incremental build inlines less, and takes a tenth more instructions for an append.
    environment = {"CARGO_INCREMENTAL": 0}
    run("cargo build -q --workspace --features ottla/s3 --bin hot-path", profile, cwd=ROOT, env=environment)
    counts = {step: count_instructions("hot-path", step) for step in STEPS}
    if pytestconfig.option.record:
        EXPECTED.write_text(compiler() + "".join(f"{step} {count}\n" for step, count in counts.items()))
    return counts


@pytest.mark.parametrize("step", STEPS)
def test_step_takes_at_most_3_percent_more_instructions_than_recorded(counts, step):
    recorded_compiler, *lines = EXPECTED.read_text().splitlines(keepends=True)
    expected = int(dict(map(str.split, lines))[step])
    print(f"{counts[step]} instructions, {counts[step] / expected - 1:+.1%}")
    # Another compiler gives other counts, so then only a gross change fails.
    limit = 1.03 if recorded_compiler == compiler() else 11
    assert 0 < counts[step] <= limit * expected, "If that is worth it, use --record and say why in the commit."


@pytest.mark.slow
def test_idle_partitions_add_at_most_3_percent_to_a_fetch_session():
    # This program is not optimized, so only the ratio means anything.
    run("cargo build -q --example hot-path-session", cwd=ROOT)
    alone, beside_idle = (count_instructions("examples/hot-path-session", idle) for idle in (0, 10_000))
    assert 0 < beside_idle <= 1.03 * alone


def compiler():
    return run("rustc --version", cwd=ROOT).stdout


def count_instructions(program, argument):
    """Counts those inside the function `measured`, without the preparation."""
    options = "--callgrind-out-file=/dev/null --collect-atstart=no --toggle-collect=*hot_path*measured*"
    # A fetch takes another path on other file systems.
    with tempfile.TemporaryDirectory(dir="/dev/shm") as directory:
        report = run("valgrind --tool=callgrind", options, TARGET / "debug" / program, argument, directory).stderr
    return int(re.search(r"Collected : (\d+)", report)[1])
