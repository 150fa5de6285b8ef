//! Tests of the outcomes that a coordinator reports for open transactions.

use super::*;
use crate::transaction::records::Record;
use crate::transaction::testing::{Driver, with_transaction_version};
use crate::transaction::{Command, Reply, SHARED_EPOCH};
use ottla_base::machine::Machine;
use ottla_base::types::NO_TIMESTAMP;

const ABORTED: ExpectedOutcome = ExpectedOutcome::Ended {
    commit: false,
    epoch: 1,
};

/// A coordinator whose log has these records, with a gap after the first one.
fn loaded_with_gap(records: impl IntoIterator<Item = Transaction>) -> Transactions {
    let mut machine = Transactions::new();
    for (place, transaction) in records.into_iter().enumerate() {
        if place == 1 {
            machine.note_gap();
        }
        machine.apply(&Record {
            transactional_id: "x".into(),
            transaction: Some(transaction),
            version: 1,
            is_taken: false,
        });
    }
    machine
}

#[test]
fn a_transaction_whose_records_were_compacted_away_is_not_taken_for_an_aborted_one() {
    let begun = Transaction::new(7, 1_000).with_next_epoch(None, 1_000, 0).unwrap();
    let unended = without_marker(begun.producer, NO_TIMESTAMP);
    let ended = |commit| begun.prepared(commit, OWN_EPOCHS, None, 5).completed(5);
    for (mut last, epoch) in [
        (ended(true), 1),
        (ended(true), 2),
        (ended(false), 2),
        (begun.with_next_epoch(None, 1_000, 5).unwrap(), 2),
    ] {
        last.producer.epoch = epoch;
        assert_eq!(
            loaded_with_gap([begun.clone(), last]).expected_outcome(&unended),
            ExpectedOutcome::Unclear
        );
    }
}

#[test]
fn a_transaction_in_a_gap_does_not_get_the_outcome_of_those_around_it() {
    let begun = Transaction::new(7, 1_000).with_next_epoch(None, 1_000, 0).unwrap();
    let [first, second] = [1, 4].map(|epoch| {
        let mut commit = begun.prepared(true, OWN_EPOCHS, None, 0);
        commit.partitions.entry("t".into()).or_default().insert(0);
        (commit.producer.epoch, commit.started) = (epoch, epoch.into());
        commit
    });
    let unended = without_marker(Producer { id: 7, epoch: 1 }, NO_TIMESTAMP);
    let last = second.completed(5);
    assert_eq!(
        loaded_with_gap([first, second, last]).expected_outcome(&unended),
        ExpectedOutcome::Unclear
    );
}

/// The coordinator's answers for two partitions.
fn expected_outcomes(driver: &mut Driver, producer: Producer) -> [ExpectedOutcome; 2] {
    let unended = without_marker(producer, driver.world.now);
    [0, 1].map(|partition| {
        ask(
            driver,
            OpenTransaction {
                partition,
                ..unended.clone()
            },
        )
    })
}

fn expected_outcome(
    driver: &mut Driver,
    producer: Producer,
    partition: PartitionId,
    last_marker: Option<Timestamp>,
) -> ExpectedOutcome {
    let unended = OpenTransaction {
        partition,
        last_marker,
        ..without_marker(producer, NO_TIMESTAMP)
    };
    ask(driver, unended)
}

fn ask(driver: &mut Driver, unended: OpenTransaction) -> ExpectedOutcome {
    match driver.run(Command::Fate(unended)) {
        Reply::Fate(expected_outcome) => expected_outcome,
        _ => panic!("no fate"),
    }
}

#[test]
fn the_coordinator_reports_whether_an_open_transaction_is_hanging() {
    for commit in [true, false] {
        let mut driver = Driver::new();
        let producer = driver.begin("x", None).unwrap();
        driver.add("x", producer, &[0], OWN_EPOCHS);
        assert_eq!(
            expected_outcomes(&mut driver, producer),
            [ExpectedOutcome::Pending, ExpectedOutcome::Unclear]
        );
        let next = driver.end("x", producer, commit, OWN_EPOCHS).unwrap();
        let ended = ExpectedOutcome::Ended { commit, epoch: 1 };
        driver.reload();
        assert_eq!(
            expected_outcomes(&mut driver, producer),
            [ExpectedOutcome::Pending, ExpectedOutcome::Unclear]
        );
        driver.settle();
        assert_eq!(
            expected_outcomes(&mut driver, producer),
            [ended, ExpectedOutcome::Unclear]
        );
        driver.add("x", next, &[0], OWN_EPOCHS);
        assert_eq!(
            expected_outcomes(&mut driver, producer),
            [ended, ExpectedOutcome::Unclear],
            "before the next marker"
        );
        driver.end("x", next, true, OWN_EPOCHS).unwrap();
        driver.settle();
        driver.reload();
        assert_eq!(
            expected_outcomes(&mut driver, producer),
            [ended, ExpectedOutcome::Unclear],
            "the log tells"
        );
        driver.compact();
        driver.reload();
        assert_eq!(
            expected_outcomes(&mut driver, producer),
            [ExpectedOutcome::Unclear; 2],
            "it does not any more"
        );
    }
}

#[test]
fn the_last_abort_in_a_compacted_log_does_not_hide_an_earlier_commit_of_its_epoch() {
    let (mut driver, producer) = reloaded_after_a_commit();
    driver.world.image = with_transaction_version(OWN_EPOCHS);
    driver.add("x", producer, &[1], SHARED_EPOCH);
    driver.sleep(3_600_000);
    driver.settle();
    driver.compact();
    driver.reload();
    assert_eq!(
        expected_outcome(&mut driver, producer, 0, None),
        ExpectedOutcome::Unclear
    );
}

#[test]
fn the_hanging_transaction_is_the_first_one_without_a_marker() {
    for version in [SHARED_EPOCH, OWN_EPOCHS] {
        let mut driver = Driver::new();
        let mut producer = driver.begin("x", None).unwrap();
        let mut decided = Vec::new();
        for commit in [false, true, true, false] {
            driver.add("x", producer, &[0], version);
            driver.world.now += 10;
            decided.push((producer, commit, driver.world.now));
            producer = driver.end("x", producer, commit, version).unwrap();
            driver.settle();
        }
        driver.reload();
        // Another transaction is open in the same partition.
        driver.add("x", producer, &[0], version);
        driver.reload();
        let now = driver.world.now;
        for (producer, commit, at) in decided {
            let found = expected_outcome(&mut driver, producer, 0, Some(at - 10));
            let is_right = matches!(found, ExpectedOutcome::Ended { commit: found, .. } if found == commit);
            assert!(is_right, "version {version}, {producer:?}: {found:?}");
        }
        assert_eq!(
            expected_outcome(&mut driver, producer, 0, Some(now)),
            ExpectedOutcome::Pending,
            "{version}"
        );
    }
}

#[test]
fn open_transactions_are_not_confused_with_transactions_that_ended_earlier() {
    let mut driver = Driver::new();
    let producer = driver.begin("x", None).unwrap();
    driver.add("x", producer, &[0], SHARED_EPOCH);
    let decided = driver.world.now;
    driver.end("x", producer, true, SHARED_EPOCH).unwrap();
    driver.settle();
    driver.world.now += 2 * 60_000;
    driver.reload();
    let committed = ExpectedOutcome::Ended { commit: true, epoch: 0 };
    let mut found = Vec::new();
    for is_current in [false, true] {
        if is_current {
            driver.add("x", producer, &[0], SHARED_EPOCH);
            driver.reload();
        }
        // The partition has dropped the producer's state, or its topic was created again.
        found.extend(
            [decided, decided + 1_000, decided + 1_001].map(|began| ask(&mut driver, without_marker(producer, began))),
        );
    }
    assert_eq!(found[..3], [committed, committed, ExpectedOutcome::Unclear]);
    assert_eq!(found[3..], [committed, committed, ExpectedOutcome::Pending]);
}

#[test]
fn old_record_timestamps_do_not_make_the_current_transaction_look_like_an_earlier_one() {
    let mut driver = Driver::new();
    let producer = driver.begin("x", None).unwrap();
    driver.add("x", producer, &[0], SHARED_EPOCH);
    driver.end("x", producer, false, SHARED_EPOCH).unwrap();
    driver.settle();
    driver.add("x", producer, &[0], SHARED_EPOCH);
    driver.reload();
    let now = driver.world.now;
    for (began, is_first_of_epoch) in [(now, false), (now - 3_600_000, true)] {
        let unended = OpenTransaction {
            is_first_of_epoch,
            ..without_marker(producer, began)
        };
        assert_eq!(ask(&mut driver, unended), ExpectedOutcome::Pending, "{began}");
    }
}

#[test]
fn a_commit_is_not_given_up_because_of_timestamps_that_prove_nothing() {
    let (mut driver, producer) = reloaded_after_a_commit();
    driver.add("x", producer, &[0], SHARED_EPOCH);
    driver.end("x", producer, true, SHARED_EPOCH).unwrap();
    driver.settle();
    driver.reload();
    let now = driver.world.now;
    assert_eq!(
        expected_outcome(&mut driver, producer, 0, Some(now)),
        ExpectedOutcome::Unclear,
        "all in one millisecond"
    );
    assert_eq!(
        expected_outcome(&mut driver, producer, 0, Some(now + 1)),
        ExpectedOutcome::Unclear,
        "a later marker"
    );
    assert_eq!(
        ask(&mut driver, without_marker(producer, now + 600_000)),
        ExpectedOutcome::Unclear,
        "the producer's clock is ahead"
    );
}

/// A coordinator whose log has one transaction of a producer with a shared epoch, committed in partition 0.
fn reloaded_after_a_commit() -> (Driver, Producer) {
    let mut driver = Driver::new();
    let producer = driver.begin("x", None).unwrap();
    driver.add("x", producer, &[0], SHARED_EPOCH);
    driver.end("x", producer, true, SHARED_EPOCH).unwrap();
    driver.settle();
    driver.reload();
    (driver, producer)
}

#[test]
fn a_committed_transaction_is_not_aborted_because_its_producer_goes_on_elsewhere() {
    let (mut driver, producer) = reloaded_after_a_commit();
    assert_eq!(
        expected_outcome(&mut driver, producer, 0, None),
        ExpectedOutcome::Unclear
    );
    driver.add("x", producer, &[1], SHARED_EPOCH);
    assert_eq!(
        expected_outcome(&mut driver, producer, 0, None),
        ExpectedOutcome::Unclear
    );
}

#[test]
fn the_ending_of_a_transaction_with_its_own_epoch_is_still_known_after_its_producer_has_gone_on() {
    let mut driver = Driver::new();
    let first = driver.begin("x", None).unwrap();
    driver.add("x", first, &[0], OWN_EPOCHS);
    let mut producer = driver.end("x", first, false, OWN_EPOCHS).unwrap();
    driver.settle();
    driver.reload();
    let second = producer;
    for _ in 0..2 {
        driver.add("x", producer, &[1], OWN_EPOCHS);
        producer = driver.end("x", producer, true, OWN_EPOCHS).unwrap();
        driver.settle();
    }
    assert_eq!(expected_outcome(&mut driver, first, 0, None), ABORTED);
    assert_eq!(expected_outcome(&mut driver, second, 1, None), ExpectedOutcome::Unclear);
}

#[test]
fn an_abort_in_the_millisecond_of_the_previous_marker_does_not_get_the_next_outcome() {
    let (mut driver, producer) = reloaded_after_a_commit();
    let last_marker = driver.world.now;
    for commit in [false, true] {
        driver.add("x", producer, &[0], SHARED_EPOCH);
        driver.end("x", producer, commit, SHARED_EPOCH).unwrap();
        driver.settle();
        driver.world.now += 10;
    }
    driver.reload();
    assert_eq!(
        expected_outcome(&mut driver, producer, 0, Some(last_marker)),
        ExpectedOutcome::Unclear
    );
}

/// Ends one transaction for each outcome in partition 0, ten milliseconds apart. Returns their times.
fn end_in_turn<const N: usize>(driver: &mut Driver, producer: Producer, commits: [bool; N]) -> [Timestamp; N] {
    let times = commits.map(|commit| {
        driver.world.now += 10;
        driver.add("x", producer, &[0], SHARED_EPOCH);
        driver.end("x", producer, commit, SHARED_EPOCH).unwrap();
        driver.settle();
        driver.world.now
    });
    driver.reload();
    times
}

#[test]
fn a_quick_transaction_after_a_pause_has_written_the_marker_of_its_millisecond() {
    let (mut driver, producer) = reloaded_after_a_commit();
    let [aborted, _] = end_in_turn(&mut driver, producer, [false, true]);
    let committed = ExpectedOutcome::Ended { commit: true, epoch: 0 };
    assert_eq!(expected_outcome(&mut driver, producer, 0, Some(aborted)), committed);
}

#[test]
fn offsets_do_not_get_the_outcome_of_an_older_transaction_that_their_partition_has_lost() {
    let (mut driver, producer) = reloaded_after_a_commit();
    let [aborted, committed] = end_in_turn(&mut driver, producer, [false, true]);
    let unended = OpenTransaction {
        last_marker: Some(aborted - 1),
        has_broker_time: true,
        ..without_marker(producer, committed)
    };
    assert_eq!(ask(&mut driver, unended), ExpectedOutcome::Unclear);
}

#[test]
fn a_commit_is_not_taken_for_a_later_abort_by_the_coordinator() {
    let (mut driver, producer) = reloaded_after_a_commit();
    driver.world.image = with_transaction_version(OWN_EPOCHS);
    driver.add("x", producer, &[0], SHARED_EPOCH);
    driver.sleep(3_600_000);
    driver.settle();
    driver.reload();
    driver.begin("x", None).unwrap();
    assert_eq!(
        expected_outcome(&mut driver, producer, 0, None),
        ExpectedOutcome::Unclear
    );
}

#[test]
fn offsets_that_are_newer_than_the_last_known_commit_are_not_committed_by_it() {
    let (mut driver, producer) = reloaded_after_a_commit();
    let decided = driver.world.now;
    let committed = ExpectedOutcome::Ended { commit: true, epoch: 0 };
    for last_marker in [NO_TIMESTAMP, decided - 1] {
        for (began, expected) in [(decided, committed), (decided + 1, ExpectedOutcome::Unclear)] {
            let unended = OpenTransaction {
                last_marker: Some(last_marker),
                has_broker_time: true,
                ..without_marker(producer, began)
            };
            assert_eq!(ask(&mut driver, unended), expected);
        }
    }
}

fn without_marker(producer: Producer, last_batch: Timestamp) -> OpenTransaction {
    OpenTransaction {
        producer,
        topic: "t".into(),
        partition: 0,
        last_marker: Some(NO_TIMESTAMP),
        last_batch,
        has_broker_time: false,
        is_first_of_epoch: true,
    }
}

#[test]
fn the_outcome_is_unclear_if_it_depends_on_the_producers_clock() {
    let mut driver = Driver::new();
    let producer = driver.begin("x", None).unwrap();
    for commit in [true, false] {
        driver.world.now += 2_000;
        driver.add("x", producer, &[0], SHARED_EPOCH);
        driver.end("x", producer, commit, SHARED_EPOCH).unwrap();
        driver.settle();
    }
    driver.reload();
    let unended = without_marker(producer, driver.world.now);
    assert_eq!(ask(&mut driver, unended), ExpectedOutcome::Unclear);
}

#[test]
fn records_that_are_newer_than_the_last_known_commit_are_not_committed_by_it() {
    let (mut driver, producer) = reloaded_after_a_commit();
    // The topic was created again, and the coordinator has lost the next transaction.
    let unended = OpenTransaction {
        is_first_of_epoch: false,
        ..without_marker(producer, driver.world.now + 1_000)
    };
    assert_eq!(ask(&mut driver, unended), ExpectedOutcome::Unclear);
}

#[test]
fn a_prepared_commit_is_finished_after_the_clock_was_set_back() {
    let mut driver = Driver::new();
    let producer = driver.begin("x", None).unwrap();
    driver.add("x", producer, &[0], SHARED_EPOCH);
    driver.end("x", producer, true, SHARED_EPOCH).unwrap();
    driver.settle();
    let last_marker = driver.world.now;
    driver.world.now -= 2_000;
    for _ in 0..2 {
        driver.add("x", producer, &[0], SHARED_EPOCH);
        driver.end("x", producer, true, SHARED_EPOCH).unwrap();
        driver.reload();
        assert_eq!(
            expected_outcome(&mut driver, producer, 0, Some(last_marker)),
            ExpectedOutcome::Pending
        );
        driver.settle();
        assert_eq!(
            expected_outcome(&mut driver, producer, 0, Some(last_marker)),
            ExpectedOutcome::Unclear
        );
    }
    let much_later = Some(last_marker + 2_000);
    assert_eq!(
        expected_outcome(&mut driver, producer, 0, much_later),
        ExpectedOutcome::Unclear
    );
}

#[test]
fn a_transaction_that_times_out_after_a_start_does_not_hide_how_the_previous_one_ended() {
    for (version, epoch) in [(OWN_EPOCHS, 1), (SHARED_EPOCH, 0)] {
        let mut driver = Driver::new();
        driver.world.image = with_transaction_version(OWN_EPOCHS);
        let first = driver.begin("x", None).unwrap();
        driver.add("x", first, &[0], version);
        let decided = driver.world.now;
        let second = driver.end("x", first, true, version).unwrap();
        driver.settle();
        driver.add("x", second, &[0], version);
        driver.world.now += 3_600_000;
        driver.reload();
        driver.sleep(5_000);
        assert_eq!(driver.state("x"), "PrepareAbort");
        let committed = ExpectedOutcome::Ended { commit: true, epoch };
        assert_eq!(
            expected_outcome(&mut driver, first, 0, Some(decided - 1)),
            committed,
            "{version}"
        );
        assert_eq!(
            expected_outcome(&mut driver, second, 0, Some(decided)),
            ExpectedOutcome::Pending,
            "{version}"
        );
    }
}

#[test]
fn endings_are_kept_only_while_they_are_needed() {
    let (mut driver, _) = reloaded_after_a_commit();
    assert_eq!(driver.machine.endings.len(), 1);
    driver.run(Command::ForgetEndings);
    assert!(driver.machine.endings.is_empty());
}

#[test]
fn a_lost_transaction_is_not_taken_for_an_aborted_one_when_its_epoch_ends() {
    for version in [SHARED_EPOCH, OWN_EPOCHS] {
        let mut driver = Driver::new();
        driver.world.image = with_transaction_version(OWN_EPOCHS);
        let first = driver.begin("x", None).unwrap();
        driver.add("x", first, &[0], version);
        let lost = driver.end("x", first, true, version).unwrap();
        driver.settle();
        // The coordinator has no record of the next transaction, which may have been committed.
        driver.begin("x", None).unwrap();
        driver.reload();
        let later = Some(driver.world.now + 1);
        assert_eq!(
            expected_outcome(&mut driver, lost, 0, later),
            ExpectedOutcome::Unclear,
            "{version}"
        );
    }
}

#[test]
fn a_timeout_in_a_shared_epoch_aborts_only_the_partitions_of_its_transaction() {
    for version in [SHARED_EPOCH, OWN_EPOCHS] {
        let mut driver = Driver::new();
        driver.world.image = with_transaction_version(version);
        let producer = driver.begin("x", None).unwrap();
        driver.add("x", producer, &[0], SHARED_EPOCH);
        let written = without_marker(producer, driver.world.now);
        driver.sleep(3_600_000);
        driver.settle();
        driver.reload();
        let elsewhere = OpenTransaction {
            partition: 1,
            ..written.clone()
        };
        assert_eq!(ask(&mut driver, written), ABORTED, "{version}");
        assert_eq!(ask(&mut driver, elsewhere), ExpectedOutcome::Unclear, "{version}");
    }
}

#[test]
fn a_producer_keeps_its_id_if_its_next_marker_may_have_to_end_a_lost_transaction() {
    for (lost_epoch, has_power_failure) in [(Some(5_000), false), (Some(5_000), true), (None, true)] {
        let (mut driver, producer) = reloaded_after_a_commit();
        driver.world.has_lost_records = true;
        driver.world.power_failed_at = has_power_failure.then_some(driver.world.now);
        driver.reload();
        if let Some(epoch) = lost_epoch {
            assert_eq!(
                expected_outcome(&mut driver, Producer { epoch, ..producer }, 0, None),
                ExpectedOutcome::Unclear
            );
        }
        let next = driver.begin("x", None).unwrap();
        assert_eq!((next.id, next.epoch), (producer.id, lost_epoch.unwrap_or(0) + 1_001));
    }
}

#[test]
fn setting_the_clock_back_does_not_confuse_transactions_with_earlier_ones() {
    let mut driver = Driver::new();
    let producer = driver.begin("x", None).unwrap();
    let mut last = 0;
    for commit in [true, false] {
        driver.add("x", producer, &[0], SHARED_EPOCH);
        driver.end("x", producer, commit, SHARED_EPOCH).unwrap();
        driver.settle();
        last = driver.world.now;
        driver.world.now -= 100;
    }
    driver.add("x", producer, &[0], SHARED_EPOCH);
    driver.reload();
    assert_eq!(
        expected_outcome(&mut driver, producer, 0, Some(last)),
        ExpectedOutcome::Pending
    );
}

#[test]
fn the_outcome_of_transactions_with_later_epochs_is_unknown() {
    let mut driver = Driver::new();
    let producer = driver.begin("x", None).unwrap();
    driver.add("x", producer, &[0], OWN_EPOCHS);
    let later = Producer { epoch: 1, ..producer };
    assert_eq!(expected_outcomes(&mut driver, later), [ExpectedOutcome::Unclear; 2]);
    driver.end("x", producer, false, OWN_EPOCHS).unwrap();
    assert_eq!(
        expected_outcomes(&mut driver, later),
        [ExpectedOutcome::Unclear; 2],
        "its marker is refused"
    );
    let stranger = Producer { id: 7, epoch: 0 };
    assert_eq!(expected_outcomes(&mut driver, stranger), [ExpectedOutcome::Unknown; 2]);
}

#[test]
fn the_epoch_does_not_identify_transactions_before_transaction_version_2() {
    let mut driver = Driver::new();
    let producer = driver.begin("x", None).unwrap();
    driver.add("x", producer, &[0], SHARED_EPOCH);
    driver.end("x", producer, true, SHARED_EPOCH).unwrap();
    assert_eq!(
        expected_outcomes(&mut driver, producer),
        [ExpectedOutcome::Pending, ExpectedOutcome::Unclear]
    );
    driver.settle();
    assert_eq!(expected_outcomes(&mut driver, producer), [ExpectedOutcome::Unclear; 2]);
    driver.reload();
    let committed = ExpectedOutcome::Ended { commit: true, epoch: 0 };
    assert_eq!(
        expected_outcomes(&mut driver, producer),
        [committed, ExpectedOutcome::Unclear],
        "the log tells"
    );
    let now = driver.world.now;
    for (last_marker, expected) in [
        (Some(now - 1), committed),
        (Some(now + 1), ExpectedOutcome::Unclear),
        (None, ExpectedOutcome::Unclear),
    ] {
        let found = expected_outcome(&mut driver, producer, 0, last_marker);
        assert_eq!(found, expected, "last marker: {last_marker:?}, now: {now}");
    }
    driver.compact();
    driver.reload();
    assert_eq!(
        expected_outcomes(&mut driver, producer),
        [ExpectedOutcome::Unclear; 2],
        "it does not any more"
    );
    driver.begin("x", None).unwrap();
    assert_eq!(expected_outcomes(&mut driver, producer), [ExpectedOutcome::Unclear; 2]);
}
