//! How a share partition hands out records.

use super::*;
use crate::share::AcknowledgeType::{Accept, Reject, Release, Renew};
use crate::share::ShareState;

fn fresh() -> SharePartition {
    SharePartition::new(&ShareState::default(), 0, 0)
}

#[test]
fn consumers_get_whole_batches_unless_their_limit_is_strict() {
    let mut partition = fresh();
    let log = log(100);
    let settings = settings();
    assert_eq!(fetch(&mut partition, &log, limits("a", 15), &settings), [(0..20, 1)]);
    let strict = AcquireLimits {
        is_strict: true,
        ..limits("b", 15)
    };
    assert_eq!(fetch(&mut partition, &log, strict, &settings), [(20..35, 1)]);
    let in_twenties = AcquireLimits {
        batch_size: 20,
        ..limits("c", 40)
    };
    assert_eq!(
        fetch(&mut partition, &log, in_twenties, &settings),
        [(35..40, 1), (40..60, 1), (60..80, 1)]
    );
}

#[test]
fn only_released_and_expired_records_are_delivered_again() {
    let mut partition = fresh();
    let log = log(10);
    let settings = settings();
    fetch(&mut partition, &log, limits("a", 10), &settings);
    for (offsets, kind) in [(0..2, Accept), (2..4, Release), (4..6, Reject), (6..8, Renew)] {
        assert_eq!(report(&mut partition, "a", offsets, kind), Ok(()));
    }
    partition.expire(Uptime(30_000), &settings);
    assert_eq!(
        fetch(&mut partition, &log, limits("b", 10), &settings),
        [(2..4, 2), (8..10, 2)]
    );
    partition.release_member("a", &settings);
    assert_eq!(fetch(&mut partition, &log, limits("b", 10), &settings), [(6..8, 2)]);
}

#[test]
fn a_wrong_acknowledgement_changes_nothing() {
    let mut partition = fresh();
    let log = log(20);
    let settings = settings();
    fetch(&mut partition, &log, limits("a", 10), &settings);
    fetch(&mut partition, &log, limits("b", 10), &settings);
    partition.take_changes();
    assert_eq!(
        report(&mut partition, "a", 0..11, Accept),
        Err(ErrorCode::InvalidRecordState)
    );
    assert_eq!(
        report(&mut partition, "b", 10..21, Accept),
        Err(ErrorCode::InvalidRequest)
    );
    assert_eq!(partition.take_changes(), None);
}

#[test]
fn malformed_acknowledgements_are_refused() {
    let parse = |batches: &[(Offset, Offset, &[i8])]| {
        Acknowledgement::parse(batches.iter().copied(), false).map(|all| all.len())
    };
    assert_eq!(parse(&[(0, 9, &[1]), (10, 12, &[1, 1, 2])]), Ok(3));
    for wrong in [
        (5, 4, &[1][..]),
        (0, 2, &[1, 1]),
        (0, 0, &[]),
        (0, 0, &[4]),
        (0, 0, &[-1]),
        (0, i64::MAX, &[1]),
        (i64::MIN, 0, &[1]),
    ] {
        assert_eq!(parse(&[wrong]), Err(ErrorCode::InvalidRequest), "{wrong:?}");
    }
    assert_eq!(parse(&[(5, 9, &[1]), (0, 4, &[1])]), Err(ErrorCode::InvalidRequest));
}

#[test]
fn one_unfinished_record_limits_how_far_the_group_reads_ahead() {
    let mut partition = fresh();
    let log = log(5_000);
    let settings = settings();
    assert_eq!(
        fetch(&mut partition, &log, limits("a", 9_000), &settings).last(),
        Some(&(1_500..2_000, 1))
    );
    assert_eq!(report(&mut partition, "a", 1..2_000, Accept), Ok(()));
    assert_eq!(fetch(&mut partition, &log, limits("a", 10), &settings), []);
    assert_eq!(report(&mut partition, "a", 0..1, Accept), Ok(()));
    assert_eq!(
        fetch(&mut partition, &log, limits("a", 10), &settings),
        [(2_000..2_010, 1)]
    );
}

#[test]
fn records_that_keep_failing_come_in_smaller_portions_and_are_given_up_at_the_limit() {
    let mut partition = fresh();
    let log = log(10);
    let settings = settings();
    let mut deliveries = Vec::new();
    for _ in 0..6 {
        deliveries.extend(fetch(&mut partition, &log, limits("a", 10), &settings));
        partition.release_member("a", &settings);
    }
    assert_eq!(
        deliveries,
        [(0..10, 1), (0..10, 2), (0..10, 3), (0..5, 4), (0..1, 5), (1..2, 5)]
    );
}

#[test]
fn aborted_compacted_and_deleted_records_are_passed_over() {
    let mut partition = fresh();
    let mut log = log(9_000);
    let settings = settings();
    log.drain(..800);
    log[1].is_hidden = true;
    assert_eq!(
        fetch(&mut partition, &log, limits("a", 10), &settings),
        [(8_000..8_010, 1)]
    );
    assert_eq!(
        fetch(&mut partition, &log, limits("a", 20), &settings),
        [(8_020..8_030, 1)]
    );
    partition.skip_to(8_500);
    assert_eq!(report(&mut partition, "a", 8_000..8_010, Release), Ok(()));
    assert_eq!(report(&mut partition, "a", 8_020..8_030, Accept), Ok(()));
    partition.skip_to(8_500);
    assert_eq!(
        fetch(&mut partition, &log, limits("a", 10), &settings),
        [(8_500..8_510, 1)]
    );
}

#[test]
fn given_up_records_hold_the_start_offset_until_their_dead_letters_are_written() {
    let settings = ShareSettings {
        has_dead_letter_topic: true,
        delivery_count_limit: 2,
        ..settings()
    };
    let mut partition = fresh();
    let log = log(10);
    let mut deliver = |reports: &[(Range<Offset>, AcknowledgeType)]| {
        fetch(&mut partition, &log, limits("a", 10), &settings);
        let reports = reports.iter().cloned();
        let reports = Vec::from_iter(reports.map(|(offsets, kind)| Acknowledgement { offsets, kind }));
        assert_eq!(partition.acknowledge("a", &reports, Uptime(0), &settings), Ok(()));
    };
    deliver(&[(0..1, Reject), (1..2, Release), (2..10, Accept)]);
    deliver(&[(1..2, Release)]);
    let stored = partition.take_changes().unwrap();
    assert_eq!((stored.start_offset, stored.delivery_complete_count), (0, 8));
    for mut partition in [partition, SharePartition::new(&stored, 1, 0)] {
        assert_eq!(fetch(&mut partition, &log, limits("a", 10), &settings), []);
        // Retention deletes the records meanwhile.
        partition.skip_to(15);
        let letters = partition.dead_letters(9, &settings);
        let told = letters
            .iter()
            .map(|one| (one.offset, one.delivery_count, one.is_rejected));
        assert_eq!(Vec::from_iter(told), [(0, 1, true), (1, 2, false)]);
        partition.archive(letters.iter());
        assert_eq!(partition.take_changes().unwrap().start_offset, 15);
    }
}
