//! The decisions: which segments exist, which belong to a log, and which are deleted.

use crate::catalog::{Catalog, Listed};
use crate::records::State::{Copied, CopyStarted, DeleteStarted, Deleted};
use crate::records::{self, Event, State};
use crate::remote_log::{LogState, RemoteLog};
use crate::retention::{NEVER, Retention};
use crate::segment::RemoteSegment;
use ottla_disk::storage::epoch_checkpoint::EpochEntry;
use ottla_types::Uuid;
use std::ops::Range;
use std::sync::Arc;

const TOPIC_ID: Uuid = Uuid(0xf123_4567_89ab_cdef_8899_aabb_0011_2233_u128.to_be_bytes());

fn epochs(entries: &[(i32, i64)]) -> Vec<EpochEntry> {
    entries
        .iter()
        .map(|&(epoch, start)| EpochEntry { epoch, start })
        .collect()
}

/// Each record has ten bytes, and the segment's time is its end offset.
fn segment(Range { start, end }: Range<i64>, entries: &[(i32, i64)]) -> RemoteSegment {
    RemoteSegment {
        topic: "t".into(),
        topic_id: TOPIC_ID,
        partition: 0,
        id: Uuid::ONE,
        start,
        end,
        max_timestamp: end,
        epochs: epochs(entries),
        size: 10 * (end - start) as u64,
        may_have_aborted: false,
        broker: 1,
        copied_at: 0,
    }
}

fn copy(offsets: Range<i64>, entries: &[(i32, i64)]) -> Listed {
    Listed {
        segment: Arc::new(segment(offsets, entries)),
        state: Copied,
    }
}

fn in_epoch_0(segments: &[(i64, i64, State)]) -> Vec<Listed> {
    segments
        .iter()
        .map(|&(start, end, state)| Listed {
            state,
            ..copy(start..end, &[(0, start)])
        })
        .collect()
}

fn log(local_start: i64, entries: &[(i32, i64)]) -> LogState {
    LogState {
        log_start: 0,
        local_start,
        end: 100,
        epochs: epochs(entries),
    }
}

/// The new log start, the end offsets of the deleted segments, and the next time. 100 bytes are only local.
fn expire(retention: &Retention, listed: &[Listed], log: &LogState, now: i64) -> (i64, Vec<i64>, i64) {
    let expiry = retention.expire(listed, log, &RemoteLog::new(listed, log), 100, now);
    (
        expiry.log_start,
        expiry.deletions.iter().map(|one| one.segment.end).collect(),
        expiry.next,
    )
}

/// The expected values come from Kafka 4.3.1.
#[test]
fn records_are_kafkas() {
    let segment = segment(10..20, &[(0, 10), (2, 15)]);
    let [added, changed] = [CopyStarted, Copied].map(|state| records::encode(&segment, state, 2, 5));
    let hex = |bytes: &[u8]| String::from_iter(bytes.iter().map(|byte| format!("{byte:02x}")));
    assert_eq!(
        hex(&added),
        "0100000274f123456789abcdef8899aabb001122330000000000000000000000000000000000000000010000000000000000\
         0a000000000000001300000001000000000000001400000000000000000300000000000000000000000a0000000002000000\
         000000000f0000000064000001000101"
    );
    assert_eq!(
        hex(&changed),
        "0101000274f123456789abcdef8899aabb001122330000000000000000000000000000000000000000010000000002000000\
         0000000005000100"
    );
    assert_eq!(i32::from_be_bytes(records::partitioning_key((TOPIC_ID, 7))), 554795878);
    assert_eq!(records::decode(&added), Some(Event::Added(segment)));
    assert!((0..added.len()).all(|length| records::decode(&added[..length]).is_none()));
}

#[test]
fn records_that_make_no_sense_are_ignored() {
    let escaping = RemoteSegment {
        topic: "../t".into(),
        ..segment(0..1, &[(0, 0)])
    };
    for segment in [
        escaping,
        segment(5..5, &[(0, 5)]),
        segment(-1..5, &[]),
        segment(0..9, &[(2, 0), (1, 5)]),
    ] {
        assert_eq!(records::decode(&records::encode(&segment, CopyStarted, 1, 0)), None);
    }
}

#[test]
fn late_and_repeated_records_change_nothing_and_a_snapshot_has_the_result() {
    let segment = segment(0..10, &[(0, 0)]);
    for (states, expected) in [
        (&[Copied][..], Deleted),
        (&[CopyStarted, Deleted], CopyStarted),
        (&[CopyStarted, Copied, CopyStarted], Copied),
        (&[CopyStarted, DeleteStarted, Copied], DeleteStarted),
        (&[CopyStarted, Copied, DeleteStarted, Deleted], Deleted),
    ] {
        let mut catalog = Catalog::default();
        catalog.positions.insert((TOPIC_ID, 3), 7);
        for state in states {
            catalog.apply(records::decode(&records::encode(&segment, *state, 1, 0)).unwrap());
        }
        assert_eq!(catalog.state_of(&segment), expected, "{states:?}");
        assert_eq!(catalog.keys().count(), usize::from(expected != Deleted));
        let mut snapshot = catalog.to_snapshot();
        assert_eq!(Catalog::from_snapshot(&snapshot), Some(catalog));
        snapshot[10] ^= 1;
        assert_eq!(Catalog::from_snapshot(&snapshot), None);
    }
}

#[test]
fn only_finished_copies_without_a_hole_let_local_records_go() {
    for state in [CopyStarted, DeleteStarted] {
        let listed = in_epoch_0(&[(0, 10, Copied), (10, 20, state), (20, 30, Copied)]);
        assert_eq!(RemoteLog::new(&listed, &log(0, &[(0, 0)])).copied_end, 10);
    }
}

#[test]
fn records_of_another_history_are_not_read_and_are_kept_until_they_expire() {
    let listed = [
        copy(0..20, &[(0, 0)]),
        copy(20..40, &[(0, 20), (1, 25)]),
        copy(10..30, &[(0, 10), (2, 15)]),
    ];
    let log = log(30, &[(0, 0), (2, 15)]);
    let spans = RemoteLog::new(&listed, &log).spans.into_iter();
    assert_eq!(
        Vec::from_iter(spans.map(|span| (span.offsets, span.segment.end))),
        [(0..15, 20), (15..30, 30)]
    );
    assert_eq!(expire(&Retention::default(), &listed, &log, 1_000), (0, vec![], NEVER));
    let by_age = Retention {
        max_age_ms: Some(5),
        ..Retention::default()
    };
    assert_eq!(expire(&by_age, &listed, &log, 46), (30, vec![20, 30, 40], NEVER));
}

#[test]
fn lost_or_wrong_leader_epochs_are_taken_from_the_segments() {
    let listed = [
        copy(0..20, &[(0, 0)]),
        copy(10..30, &[(0, 10), (2, 15)]),
        copy(30..50, &[(2, 30), (3, 45)]),
    ];
    let right = [(0, 0), (2, 15), (3, 45), (4, 70)];
    for known in [&[(3, 50), (4, 70)][..], &[(0, 0), (1, 15), (3, 45), (4, 70)], &right] {
        let log = log(50, known);
        assert_eq!(log.lacks_epochs(&RemoteLog::new(&listed, &log)), known != right);
        assert_eq!(log.epochs_from(&listed), epochs(&right));
    }
}

/// KAFKA-20732 and KAFKA-17062.
#[test]
fn each_record_counts_once_towards_the_size() {
    let listed = in_epoch_0(&[
        (0, 10, Copied),
        (10, 20, Copied),
        (10, 20, Copied),
        (15, 30, Copied),
        (30, 40, CopyStarted),
    ]);
    for (max_bytes, log_start) in [(301, 0), (300, 10), (201, 10), (200, 20), (0, 30)] {
        let retention = Retention {
            max_bytes: Some(max_bytes),
            ..Retention::default()
        };
        assert_eq!(
            expire(&retention, &listed, &log(0, &[(0, 0)]), 0).0,
            log_start,
            "{max_bytes}"
        );
    }
}

/// KAFKA-16511.
#[test]
fn overlapping_segments_expire_one_after_the_other() {
    let listed = [
        copy(0..20, &[(0, 0), (1, 12)]),
        copy(5..30, &[(0, 5), (1, 12)]),
        copy(8..25, &[(0, 8), (1, 12)]),
    ];
    let retention = Retention {
        max_age_ms: Some(100),
        ..Retention::default()
    };
    let before = log(30, &[(0, 0), (1, 12)]);
    assert_eq!(expire(&retention, &listed, &before, 120), (0, vec![], 121));
    assert_eq!(expire(&retention, &listed, &before, 121), (20, vec![20], 131));
    let after = LogState {
        log_start: 20,
        ..log(30, &[(1, 20)])
    };
    assert_eq!(expire(&retention, &listed[1..], &after, 131), (30, vec![30, 25], NEVER));
}

#[test]
fn a_new_leader_finishes_the_deletions_and_removes_the_failed_copies_of_the_old_one() {
    let listed = in_epoch_0(&[
        (0, 10, DeleteStarted),
        (10, 20, CopyStarted),
        (10, 25, Copied),
        (20, 30, CopyStarted),
    ]);
    let retention = Retention {
        grace_ms: 50,
        ..Retention::default()
    };
    let log = log(25, &[(0, 0)]);
    assert_eq!(expire(&retention, &listed, &log, 49), (10, vec![10], 50));
    assert_eq!(expire(&retention, &listed, &log, 50), (10, vec![10, 20], NEVER));
}
