//! Tests of the outcomes that a coordinator reports for open transactions.

use super::*;
use crate::machine::Machine;
use crate::transaction::records::Record;
use crate::transaction::testing::{Driver, with_transaction_version};
use crate::transaction::{Command, Reply, SHARED_EPOCH};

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
    let unended = open_in(0, begun.producer);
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
    let unended = open_in(0, Producer { id: 7, epoch: 1 });
    let last = second.completed(5);
    assert_eq!(
        loaded_with_gap([first, second, last]).expected_outcome(&unended),
        ExpectedOutcome::Unclear
    );
}

/// The coordinator's answers for two partitions.
fn expected_outcomes(driver: &mut Driver, producer: Producer) -> [ExpectedOutcome; 2] {
    [0, 1].map(|partition| expected_outcome(driver, producer, partition))
}

fn open_in(partition: PartitionId, producer: Producer) -> OpenTransaction {
    OpenTransaction {
        producer,
        topic: "t".into(),
        partition,
    }
}

fn expected_outcome(driver: &mut Driver, producer: Producer, partition: PartitionId) -> ExpectedOutcome {
    match driver.run(Command::Fate(open_in(partition, producer))) {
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
    assert_eq!(expected_outcome(&mut driver, producer, 0), ExpectedOutcome::Unclear);
}

#[test]
fn each_transaction_with_its_own_epoch_gets_its_own_outcome() {
    let mut driver = Driver::new();
    let mut producer = driver.begin("x", None).unwrap();
    let mut decided = Vec::new();
    for commit in [false, true, true, false] {
        driver.add("x", producer, &[0], OWN_EPOCHS);
        decided.push((producer, commit));
        producer = driver.end("x", producer, commit, OWN_EPOCHS).unwrap();
        driver.settle();
    }
    // Another transaction is open in the same partition.
    driver.add("x", producer, &[0], OWN_EPOCHS);
    driver.reload();
    for (producer, commit) in decided {
        let epoch = producer.epoch + 1;
        assert_eq!(
            expected_outcome(&mut driver, producer, 0),
            ExpectedOutcome::Ended { commit, epoch }
        );
    }
    assert_eq!(expected_outcome(&mut driver, producer, 0), ExpectedOutcome::Pending);
}

#[test]
fn an_epoch_stays_shared_if_its_last_transaction_uses_the_newer_protocol() {
    let (mut driver, producer) = reloaded_after_a_commit();
    driver.add("x", producer, &[0], OWN_EPOCHS);
    driver.end("x", producer, false, OWN_EPOCHS).unwrap();
    driver.settle();
    driver.reload();
    assert_eq!(expected_outcome(&mut driver, producer, 0), ExpectedOutcome::Unclear);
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
    assert_eq!(expected_outcome(&mut driver, producer, 0), ExpectedOutcome::Unclear);
    driver.add("x", producer, &[1], SHARED_EPOCH);
    assert_eq!(expected_outcome(&mut driver, producer, 0), ExpectedOutcome::Unclear);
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
    assert_eq!(expected_outcome(&mut driver, first, 0), ABORTED);
    assert_eq!(expected_outcome(&mut driver, second, 1), ExpectedOutcome::Unclear);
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
    assert_eq!(expected_outcome(&mut driver, producer, 0), ExpectedOutcome::Unclear);
}

#[test]
fn a_transaction_that_times_out_after_a_start_does_not_hide_how_the_previous_one_ended() {
    let mut driver = Driver::new();
    driver.world.image = with_transaction_version(OWN_EPOCHS);
    let first = driver.begin("x", None).unwrap();
    driver.add("x", first, &[0], OWN_EPOCHS);
    let second = driver.end("x", first, true, OWN_EPOCHS).unwrap();
    driver.settle();
    driver.add("x", second, &[0], OWN_EPOCHS);
    driver.world.now += 3_600_000;
    driver.reload();
    driver.sleep(5_000);
    assert_eq!(driver.state("x"), "PrepareAbort");
    let committed = ExpectedOutcome::Ended { commit: true, epoch: 1 };
    assert_eq!(expected_outcome(&mut driver, first, 0), committed);
    assert_eq!(expected_outcome(&mut driver, second, 0), ExpectedOutcome::Pending);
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
        assert_eq!(
            expected_outcome(&mut driver, lost, 0),
            ExpectedOutcome::Unclear,
            "{version}"
        );
    }
}

#[test]
fn a_timeout_in_a_shared_epoch_proves_no_outcome() {
    for version in [SHARED_EPOCH, OWN_EPOCHS] {
        let mut driver = Driver::new();
        driver.world.image = with_transaction_version(version);
        let producer = driver.begin("x", None).unwrap();
        driver.add("x", producer, &[0], SHARED_EPOCH);
        driver.sleep(3_600_000);
        driver.settle();
        driver.reload();
        assert_eq!(
            expected_outcomes(&mut driver, producer),
            [ExpectedOutcome::Unclear; 2],
            "{version}"
        );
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
                expected_outcome(&mut driver, Producer { epoch, ..producer }, 0),
                ExpectedOutcome::Unclear
            );
        }
        let next = driver.begin("x", None).unwrap();
        assert_eq!((next.id, next.epoch), (producer.id, lost_epoch.unwrap_or(0) + 1_001));
    }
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
    assert_eq!(expected_outcomes(&mut driver, producer), [ExpectedOutcome::Unclear; 2]);
    driver.begin("x", None).unwrap();
    assert_eq!(expected_outcomes(&mut driver, producer), [ExpectedOutcome::Unclear; 2]);
}
