"""The planner of `ottla balance`, without a cluster."""

import os

from harness import ROOT, run


def bench_plan(bench):
    """The rows `plan-time` and `plan-memory`."""
    command = "cargo run -p ottla-balance --example large_cluster --profile"
    for _ in range(bench.options.rounds):
        result = run(command, os.environ["KBENCH_PROFILE"], bench.options.planned_partitions, cwd=ROOT)
        seconds, kilobytes, _ = result.stdout.split()
        bench.record("Ottla", {"plan-time": float(seconds), "plan-memory": int(kilobytes) * 1024 / 1e6})
