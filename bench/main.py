"""Runs benchmarks and prints Markdown tables. Use a quiet machine. README.md explains the figures.

  bench/run throughput                                    all workloads of a module, on Apache Kafka and Ottla
  bench/run throughput.bare --peers old/ottla,new/ottla   one workload, on two builds
  bench/run --report                                      draws the stored results into the documents

The exit status is 1 if a workload fails, or if a row exceeds its limit in rows.toml.
"""

import argparse
import fnmatch
import os
import resource
import shutil
import signal
import sys
import tempfile
import traceback
from pathlib import Path

import figures
import report
import workloads
from harness import ROOT, run
from harness.paths import TARGET
from measurement import Measurement, progress

# The default, the value with --tiny, and the meaning.
SIZES = {
    "rounds": (5, 1, "rounds of each side, after the warm-up"),
    "seconds": (1.0, 0.2, "length of a short round; the other durations are multiples of it"),
    "megabytes": (500, 10, "data of a round; some workloads write a multiple of it"),
    "partitions": (10_000, 20, "idle partitions"),
    "busy_partitions": (1_000, 20, "partitions of a large topic in use"),
    "new_partitions": (5_000, 20, "partitions that are created before a small topic"),
    "restart_partitions": (100_000, 20, "partitions during the rolling restart"),
    "planned_partitions": (1_000_000, 20_000, "partitions in a plan of `ottla balance`"),
    "connections": (50_000, 20, "idle connections, as far as the limit of open files allows"),
    "groups": (100_000, 200, "idle groups"),
    "consumers": (200, 4, "members of a large group, and readers of the tier"),
    "readers": (1_000, 8, "consumers of records that are not in the page cache"),
    "producers": (64, 4, "producers that wait for flushes"),
    "schemas": (100_000, 20, "schemas in a large registry"),
    "records": (1_000_000, 200, "records that a search reads"),
    "requests": (2_000, 8, "requests to the registry, or TLS handshakes, for one figure"),
    "minutes": (60.0, 0.2, "length of the soak test"),
    "kill_seconds": (180, 5, "time between two kills in the soak test; with 0, `ottla doctor` must stay quiet instead"),
}


def parse_options(known):
    listing = "\n".join(f"  {name:27} {workload.__doc__.splitlines()[0]}" for name, workload in known.items())
    parser = argparse.ArgumentParser("bench/run", description=__doc__, epilog=f"workloads:\n{listing}")
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    add = parser.add_argument
    add("workloads", nargs="*", metavar="WORKLOAD", help="a name, a module or a pattern")
    add("--ottla", default=os.environ.get("OTTLA"), metavar="PROGRAM", help="default: a build with the profile `dist`")
    add("--peers", default="kafka,ottla", help="ottla, kafka, kfake, a build of Ottla, or HOST:PORT[:PID], with commas")
    add("--brokers", type=int, default=1, metavar="N", help="brokers of each peer, and replicas of each partition")
    add("--override", action="append", default=[], metavar="KEY=VALUE", help="a setting for all brokers")
    add("--written", action="store_true", help="write a record to each partition of idle.partitions first")
    add("--save", type=Path, metavar="FILE", help="store the figures in this JSON file, and keep its others")
    add("--report", action="store_true", help="draw results/*.json into the documents")
    add("--perf", type=Path, metavar="DIR", help="run `perf record` on the brokers of the last column")
    add("--data", metavar="DIR", help="where brokers keep their data (default: the temporary directory)")
    add("--keep", action="store_true", help="keep logs and data even if nothing fails")
    add("--tiny", action="store_true", help="only show that the workloads run, with the smallest sizes")
    for name, (default, _, meaning) in SIZES.items():
        add(
            f"--{name.replace('_', '-')}",
            type=type(default),
            default=default,
            metavar="N",
            help=f"{meaning} ({default})",
        )
    if parser.parse_args().tiny:
        parser.set_defaults(**{name: tiny for name, (_, tiny, _) in SIZES.items()})
    options = parser.parse_args()
    matches = [fnmatch.filter(known, name if "." in name else f"{name}.*") for name in options.workloads]
    if not all(matches) or not (matches or options.report):
        parser.error(f"choose from these workloads:\n{listing}")
    options.workloads = {name: known[name] for names in matches for name in names}
    return options


def prepare(options):
    if not options.ottla:
        run("cargo build --profile dist --features aws-lc,s3", cwd=ROOT, stderr=None)
    os.environ["OTTLA"] = str(Path(options.ottla or TARGET / "dist/ottla").resolve(strict=True))
    os.environ.setdefault("KBENCH_PROFILE", "dev" if options.tiny else "release")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    _, open_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (open_files, open_files))
    # A node keeps the other files for its logs and its controller.
    options.connections = min(options.connections, open_files // 2)


def measure(name, workload, options, directory):
    """Runs a workload, and prints and stores its figures. Returns what has failed."""
    progress(f"{name} in {directory}")
    bench = Measurement(options, directory)
    try:
        with bench:
            workload(bench)
    except Exception:
        traceback.print_exc()
        bench.failures.append(name)
    print(f"\n## {name}\n\n{figures.comparison(bench.figures)}", flush=True)
    if options.save and not bench.failures:
        figures.save(options.save, bench.figures)
    return bench.failures + ([] if options.tiny else figures.exceeded_limits(bench.figures))


def main():
    options = parse_options(workloads.discover())
    if options.workloads:
        prepare(options)
        print(f"{figures.machine()}, Linux {os.uname().release}, load {os.getloadavg()[0]:.1f}")
        root = Path(tempfile.mkdtemp(prefix="bench-", dir=options.data)).absolute()
        failures = []
        for name, workload in options.workloads.items():
            failures += measure(name, workload, options, root / name)
        if failures:
            sys.exit(f"Failed: {', '.join(failures)}. Logs and data are in {root}")
        # Not earlier, because deleting many directories slows down the disk for the next workload.
        if not options.keep:
            shutil.rmtree(root)
    if options.report:
        report.write()


if __name__ == "__main__":
    main()
