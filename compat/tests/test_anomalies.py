"""The checker of transaction histories must notice each anomaly."""

import pytest

from support.anomalies import History, find_anomalies

# Two writers of 'in', and a mover that copies it to 'out'. The second transaction is aborted.
SOUND = """
begin w/1/1 in-0=w/1/1/0 in-1=w/1/1/1
ask w/1/1 100
committed w/1/1 in-0@0 in-1@0
begin w/1/2 in-0=w/1/2/0
aborted w/1/2
begin w/2/1 in-0=w/2/1/0
ask w/2/1 300
committed w/2/1 in-0@4
begin m/1/1 out-0=m/1/1/0_w/1/1/0 out-1=m/1/1/1_w/1/1/1
ask m/1/1 400
committed m/1/1 out-0@0 out-1@0
begin m/1/2 out-0=m/1/2/0_w/2/1/0
ask m/1/2 500
read 200 in-0 0 w/1/1/0
read 400 in-0 4 w/2/1/0
last 900 in-0 0 w/1/1/0
last 900 in-0 4 w/2/1/0
last 900 in-1 0 w/1/1/1
last 900 out-0 0 m/1/1/0_w/1/1/0
last 900 out-0 2 m/1/2/0_w/2/1/0
last 900 out-1 0 m/1/1/1_w/1/1/1
end in-0 6 6
end in-1 2 2
end out-0 4 4
end out-1 2 2
"""
CORRUPTIONS = [
    ("inconsistent-offsets", "last 900 in-0 0 w/1/1/0", "last 900 in-0 0 w/2/1/0"),
    ("duplicate", "last 900 in-1 0 w/1/1/1", "last 900 in-1 0 w/1/1/1\nlast 900 in-1 1 w/1/1/1"),
    ("lost-write", "last 900 in-0 0 w/1/1/0\n", ""),
    ("unseen", "last 900 in-0 4 w/2/1/0\n", ""),
    ("aborted-read", "last 900 in-0 4", "last 900 in-0 2 w/1/2/0\nlast 900 in-0 4"),
    ("aborted-read", "read 400 in-0 4", "read 300 in-0 2 w/1/2/0\nread 400 in-0 4"),
    ("precommitted-read", "read 200", "read 99"),
    ("poll-skip", "read 200 in-0 0 w/1/1/0\n", ""),
    ("nonmonotonic-poll", "read 400 in-0 4 w/2/1/0", "read 400 in-0 4 w/2/1/0\nread 400 in-0 0 w/1/1/0"),
    ("order", "in-1 0 w/1/1/1", "in-1 0 w/1/1/1\nlast 900 in-1 1 w/1/1/0"),
    ("zombie-write", "in-0 4 w/2/1/0", "in-0 4 w/2/1/0\nlast 900 in-0 5 w/1/1/1"),
    ("inexact-copy", "last 900 out-0 2 m/1/2/0_w/2/1/0\n", ""),
    ("hanging-transaction", "end in-0 6 6", "end in-0 5 6"),
]


def anomalies(text, committed=2_000_001):
    history = History()
    for line in text.split("\n")[1:-1]:
        history.add(line.replace(" ", "\t").replace("_", " "))
    return {anomaly for anomaly, _ in find_anomalies(history, {"w": committed})}


def test_a_sound_history_has_no_anomaly():
    assert anomalies(SOUND) == set()


@pytest.mark.parametrize(("anomaly", "old", "new"), CORRUPTIONS, ids=[row[0] for row in CORRUPTIONS])
def test_anomaly_is_noticed(anomaly, old, new):
    assert old in SOUND
    assert anomaly in anomalies(SOUND.replace(old, new))


def test_a_partial_transaction_is_torn_even_if_its_outcome_is_unknown():
    history = SOUND.replace("committed m/1/1 out-0@0 out-1@0\n", "").replace("last 900 out-1 0 m/1/1/1_w/1/1/1\n", "")
    assert "torn-transaction" in anomalies(history)


def test_offsets_are_a_part_of_their_transaction():
    assert anomalies(SOUND, committed=1_000_001) == {"torn-transaction"}
