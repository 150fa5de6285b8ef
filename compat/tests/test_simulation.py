"""Simulated clusters and random thread schedules. docs/internals/testing.md explains both."""

import pytest

from harness import ROOT, run
from support.cargo import cargo

pytestmark = [pytest.mark.background, pytest.mark.timeout(0)]

SIMULATIONS = [
    pytest.param("--scenarios", "--scenarios --seeds 10", id="scenarios"),
    pytest.param("--seeds 4", "", id="seeds"),
    pytest.param("--quorum --from 3 --seeds 1", "--quorum", id="quorum"),
    pytest.param("--scenario forming --seeds 5", "--scenario forming --seeds 300", id="forming"),
    pytest.param("--scenario mirrored-gaps --seeds 3", "--scenario mirrored-gaps --seeds 300", id="mirrored-gaps"),
    pytest.param("--flips --seeds 4", "--flips", id="flips"),
    pytest.param("--tiered --seeds 3", "--tiered --seeds 500", id="tiered"),
]
# Each rule, and the model that guards it.
SCHEDULE_RULES = {
    "CommitUnflushed": "reassignments",
    "FailBeforeNextFlush": "failed-flushes",
    "KeepFolderName": "namesakes",
    "CheckMoveTarget": "failed-targets",
    "NoticeClosedReplicas": "wake-ups",
    **{f"WakeAfter{event}": "wake-ups" for event in ("Creation", "Append", "Commit", "Deletion", "Metadata")},
}


@pytest.mark.parametrize(("short", "long"), SIMULATIONS)
def test_simulated_clusters_survive_their_faults(short, long, scale, first_seed):
    cargo("simulation " + scale(short, f"{long} --from {first_seed}"))


@pytest.mark.slow
@pytest.mark.parametrize("focus", ["", "--quorum", "--tiered"])
def test_the_simulation_notices_each_rule_that_is_switched_off(focus):
    cargo(f"simulation {focus} --break-rules")


@pytest.mark.slow
def test_random_schedules_find_no_race(scale, first_seed):
    cargo(f"schedules --from {first_seed} {scale('--seeds 300', '')}")


@pytest.mark.slow
@pytest.mark.parametrize(("rule", "model"), SCHEDULE_RULES.items())
def test_random_schedules_notice_a_rule_that_is_switched_off(rule, model):
    result = run(f"cargo schedules --model {model}", cwd=ROOT, env={"OTTLA_WITHOUT": rule}, check=False)
    assert "test failed" in result.stderr
