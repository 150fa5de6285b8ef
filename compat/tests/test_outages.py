"""Commits, transactions and share groups go on without a broker that has failed. `bench/run outages` has the times."""

import time

import pytest

from harness import Cluster
from harness.disks import SlowDisk, SmallDisk
from harness.load import coordinators
from harness.settings import REPLICATED


@pytest.mark.parametrize("fault", ["kill", "stall", pytest.param("full", marks=pytest.mark.needs("user-namespaces"))])
def test_all_coordinators_go_on_without_one_broker(fault, enter):
    # No timeout of the cluster may come to the rescue.
    timeouts = {"replica.lag.time.max.ms": 600_000, "broker.session.timeout.ms": 600_000}
    cluster = Cluster(3, settings=REPLICATED | coordinators.SETTINGS | timeouts)
    victim = cluster.node(3)
    if fault == "full":
        disk = enter(SmallDisk(64))
        victim.settings["log.dirs"] = disk.path / "data"
    elif fault == "stall":
        disk = SlowDisk.of(victim)
        disk.path = bytes(victim.data)
    clients = enter(coordinators.CoordinatorLoad(enter(cluster)))
    clients.wait_for_successes(3)
    since = time.monotonic()
    if fault == "full":
        disk.fill()
    elif fault == "stall":
        disk.writes_stall = 1
    else:
        victim.kill()
    # The first few dozen may still fit into the last page of a log.
    clients.wait_for_successes(60)
    print(clients.outages(since))
