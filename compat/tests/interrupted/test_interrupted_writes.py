"""Apache Kafka and Ottla take turns on the same log dirs, and each is killed between two changes of its files.

A client writes, compacts, deletes and moves logs all the time. The seed chooses its steps, but not their timing.
"""

import contextlib
import time

import pytest

from .turns import KafkaBug, Killer, TurnTakingCluster
from .workload import ALL_TOPICS, Workload


@pytest.mark.slow
@pytest.mark.timeout(3 * 3600)
@pytest.mark.needs("kafka", "cc")
@pytest.mark.parametrize(
    ("replicas", "programs", "turns"),
    [(1, ["kafka", "ottla"], 200), (2, ["kafka", "ottla"], 100), (1, ["ottla"], 20)],
    ids=["alone", "with_replica", "only_ottla"],
)
def test_all_that_was_acknowledged_is_there_once_after_each_start(replicas, programs, turns, rng, scale, tmp_path):
    killer = Killer(tmp_path, rng)
    remaining = scale(6, turns)
    # After a bug of Kafka, the test goes on with empty directories.
    while remaining > 0:
        with TurnTakingCluster(replicas, programs, killer) as cluster, contextlib.suppress(KafkaBug):
            workload = Workload(cluster, rng)
            while cluster.turn <= remaining:
                work_until_next_turn(cluster, workload, rng)
                verified = None
                while verified != cluster.turn:
                    verified = cluster.turn
                    workload.verify()
        remaining -= cluster.turn


def work_until_next_turn(cluster, workload, rng):
    turn = cluster.turn
    for topic in rng.sample(ALL_TOPICS, 3):
        cluster.make_leader(topic, 1)
    # Each choice of changes gets a second. If none of them occurs, the broker is stopped.
    for _ in range(4):
        cluster.killer.enter(cluster.victim, "running", 4 if cluster.turn == turn else 0)
        end = time.monotonic() + 1
        while cluster.turn == turn and time.monotonic() < end:
            workload.step()
            time.sleep(0.003)
    if cluster.turn == turn:
        cluster.stop_victim()
        if len(cluster.nodes) > 1:
            cluster.is_victim_away = True
            for _ in range(100):
                workload.step()
            cluster.is_victim_away = False
        cluster.next_turn()
