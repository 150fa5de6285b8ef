"""Samples of what a cluster uses during a long run, their chart, and the rule that says what keeps growing."""

import collections
import contextlib
import json
import os
import re
import threading
import time
from statistics import median

import psutil
import requests

import svg
from figures import short
from harness.web import get
from measurement import p99

HEAP, MEMORY = "Heap in use, MB", "Memory, MB"
DESCRIPTORS, THREADS, DISK, FILES = "File descriptors", "Threads", "Disk, MB", "Files"
LATENCY = "Latency of acks=all, ms"
# Growth counts if it exceeds both a share of the earlier value, and the noise of that kind of figure.
TOLERANCE = 0.1
NOISE = {HEAP: 2, MEMORY: 2, DESCRIPTORS: 10, THREADS: 3, DISK: 10, FILES: 20}
# A node lets the allocator keep 64 MiB of freed memory (crates/node/src/background/memory.rs). So its memory can rise
# to about this many MB without a leak. The heap in use has no such allowance.
MEMORY_WITHOUT_LEAK = 75


class Samples:
    """Takes a sample at each interval during its block. Writes `samples.jsonl` meanwhile, and `chart.svg` in the end.

    `latencies` is a deque to which a producer appends.
    """

    def __init__(self, nodes, tier, latencies, output, interval):
        self.nodes = nodes
        self.tier = tier
        self.latencies = latencies
        self.output = output
        self.interval = interval
        # By title and label: pairs of minute and value.
        self.lines = {title: collections.defaultdict(list) for title in (*NOISE, LATENCY)}
        self.kills = []
        self.footer = []
        self._began = time.monotonic()
        self._is_over = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)

    def __enter__(self):
        self.output.mkdir(parents=True)
        self._thread.start()
        return self

    def __exit__(self, *_):
        self._is_over.set()
        self._thread.join()
        plots = [svg.Plot(title, lines, title == LATENCY) for title, lines in self.lines.items() if lines]
        if plots:
            (self.output / "chart.svg").write_text("\n".join(svg.time_chart("Soak", plots, self.footer, self.kills)))

    def minute(self):
        return (time.monotonic() - self._began) / 60

    def note_kill(self, node):
        self.kills.append(self.minute())
        self._store({"minute": round(self.minute(), 3), "killed": label_of(node)})

    def thirds(self, title, label, since):
        """The median of each third of the time since this minute."""
        values = [value for minute, value in self.lines[title][label] if minute >= since]
        return [median(values[len(values) * part // 3 : len(values) * (part + 1) // 3]) for part in range(3)]

    def _run(self):
        while not self._is_over.wait(self.interval):
            minute, sample = round(self.minute(), 3), self._sample()
            self._store({"minute": minute} | sample)
            for title, values in sample.items():
                for label, value in values.items():
                    self.lines[title][label].append((minute, value))

    def _sample(self):
        sample = collections.defaultdict(dict)
        for node in self.nodes:
            # A node may be killed at any moment.
            with contextlib.suppress(psutil.Error):
                for title, value in process_figures(node.popen.pid).items():
                    sample[title][label_of(node)] = value
            with contextlib.suppress(requests.RequestException):
                sample[HEAP][label_of(node)] = heap_in_use(node)
        sample[MEMORY]["clients"] = process_figures(os.getpid())[MEMORY]
        for label, directory in [*((label_of(node), node.data) for node in self.nodes), ("tier", self.tier)]:
            sizes = list(file_sizes(directory))
            sample[DISK][label], sample[FILES][label] = sum(sizes) / 1e6, len(sizes)
        if waits := [1e3 * self.latencies.popleft() for _ in range(len(self.latencies))]:
            sample[LATENCY] = {"median": median(waits), "p99": p99(waits), "max": max(waits)}
        return sample

    def _store(self, entry):
        with open(self.output / "samples.jsonl", "a") as file:
            file.write(json.dumps(entry) + "\n")


def label_of(node):
    return f"node {node.id}"


def process_figures(pid):
    """The memory is the heap and the stacks, without mapped files."""
    process = psutil.Process(pid)
    memory = process.memory_info()
    return {MEMORY: (memory.rss - memory.shared) / 1e6, DESCRIPTORS: process.num_fds(), THREADS: process.num_threads()}


def heap_in_use(node):
    response = get(node, "/metrics", timeout=5)
    response.raise_for_status()
    return int(re.search(r"(?m)^ottla_heap_used_bytes (\d+)", response.text)[1]) / 1e6


def file_sizes(directory):
    """Yields the allocated bytes of each file. Brokers delete files and directories meanwhile."""
    for parent, _, names in os.walk(directory):
        for name in names:
            with contextlib.suppress(FileNotFoundError):
                yield os.stat(os.path.join(parent, name)).st_blocks * 512


def keeps_growing(title, thirds):
    """A single step, as when a buffer grows, is no leak. A leak adds a good part of its total in each third."""
    first, second, third = thirds
    if title == MEMORY and third < MEMORY_WITHOUT_LEAK:
        return False
    growth = third - first
    return growth > max(TOLERANCE * first, NOISE[title]) and min(second - first, third - second) > growth / 5


def trend(thirds):
    return " → ".join(map(short, thirds))
