"""Checks the files of a stopped broker's log dir, without any code of the broker."""

import itertools
import re
import struct

import google_crc32c

from harness.batches import COMPRESSION, CONTROL, HEADER, decode_batches

CONTROL_RECORD_TYPES = range(7)


def assert_valid_files(log_dir):
    for file in [*log_dir.glob("*"), *log_dir.glob("*/*")]:
        if re.fullmatch(r"\d{20}\.log", file.name):
            assert_valid_segment(file)
        elif file.suffix == ".checkpoint":
            valid_batches(file)
        elif file.suffix == ".snapshot":
            data = file.read_bytes()
            version, crc, producers = struct.unpack_from(">hIi", data)
            assert (version, crc, len(data)) == (1, google_crc32c.value(data[6:]), 10 + 46 * producers), file
        elif file.name == "partition.metadata":
            assert re.fullmatch(r"version: 0\ntopic_id: [\w-]{22}", file.read_text()), file
        elif file.name.endswith("-checkpoint") and file.stat().st_size:
            version, count, *entries, end = file.read_text().split("\n")
            assert (version, int(count), end) == ("0", len(entries), ""), file
            columns = 2 if file.name == "leader-epoch-checkpoint" else 3
            assert all(len(entry.split(" ")) == columns for entry in entries), file


def assert_valid_segment(file):
    base = int(file.stem)
    batches = valid_batches(file)
    assert all(one.last_offset < other.base_offset for one, other in itertools.pairwise(batches)), file
    positions = {(batch.last_offset - base, batch.position) for batch in batches}
    assert set(index_entries(file.with_suffix(".index"), ">II")) <= positions, file
    times = index_entries(file.with_suffix(".timeindex"), ">qI")
    assert all(one[0] < other[0] for one, other in itertools.pairwise(times)), file
    for timestamp, offset in times:
        assert all(batch.max_timestamp <= timestamp for batch in batches if batch.last_offset <= base + offset), file
    index_entries(file.with_suffix(".txnindex"), ">hqqqq")


def valid_batches(file):
    data = file.read_bytes()
    batches = list(decode_batches(data))
    rest = data[sum(len(batch.bytes) for batch in batches) :]
    assert not any(rest), f"{file} ends with more than preallocated zeros"
    assert not 0 < len(rest) < HEADER.size, f"{file} ends within a batch header"
    for batch in batches:
        assert batch.is_intact(), file
        for _, key, value in [] if batch.attributes & COMPRESSION else batch.records():
            if batch.attributes & CONTROL:
                assert struct.unpack(">hh", key)[1] in CONTROL_RECORD_TYPES, file
            elif file.parent.name == "__cluster_metadata-0":
                assert (key, value[0]) == (None, 1), file
            elif file.parent.name.startswith("__"):
                assert len(key) >= 2 and (value is None or len(value) >= 2), f"a record in {file} has no version"
    return batches


def index_entries(file, format):
    """Fails if the file ends within an entry. Leaves out preallocated zeros."""
    entries = list(struct.iter_unpack(format, file.read_bytes())) if file.exists() else []
    while entries and not any(entries[-1]):
        entries.pop()
    return entries
