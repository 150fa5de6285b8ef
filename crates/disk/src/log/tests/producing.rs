//! Idempotent and transactional producers.

use crate::log::producers::{Producers, ValidationRules, Verdict};
use crate::log::tests::world::{NOW, World, batch, batch_of, marker, produced, transactional};
use crate::log::{AppendOptions, Proof, TxnProducer};
use crate::storage::producer_snapshot::{self, ProducerEntry};
use ottla_records::batch::Batch;
use ottla_records::build::BatchSpec;
use ottla_records::retain;
use ottla_types::ErrorCode;
use std::ops::Range;
use std::time::{Duration, UNIX_EPOCH};

#[test]
fn the_sequence_number_decides_whether_a_batch_is_new_duplicate_or_invalid() {
    for (case, epoch, sequence, expected) in [
        ("next", 0, 7, Ok((false, 7))),
        ("last again", 0, 6, Ok((true, 6))),
        ("fifth last again", 0, 2, Ok((true, 2))),
        ("forgotten", 0, 1, Err(ErrorCode::OutOfOrderSequenceNumber)),
        ("gap", 0, 8, Err(ErrorCode::OutOfOrderSequenceNumber)),
        ("new epoch", 1, 0, Ok((false, 7))),
        ("new epoch, wrong start", 1, 7, Err(ErrorCode::OutOfOrderSequenceNumber)),
        ("old epoch", -1, 0, Err(ErrorCode::InvalidProducerEpoch)),
    ] {
        let world = World::new();
        for sequence in 0..7 {
            world.append(&produced(5, 0, sequence)).unwrap();
        }
        let answer = world.append(&produced(5, epoch, sequence));
        let answer = answer
            .map(|done| (done.duplicate, done.first_offset))
            .map_err(|refusal| refusal.code);
        assert_eq!(answer, expected, "{case}");
    }
    let world = World::new();
    assert_eq!(
        world.append(&produced(9, 3, 42)).unwrap().first_offset,
        0,
        "an unknown producer may begin anywhere"
    );
}

/// Kafka takes such records for duplicates of the previous transaction, and acknowledges them without writing them.
#[test]
fn a_batch_is_not_a_duplicate_of_a_batch_in_an_earlier_transaction() {
    let mut world = World::new();
    for sequence in 0..2 {
        world.append(&transactional(5, 0, sequence)).unwrap();
    }
    assert!(world.append(&transactional(5, 0, 1)).unwrap().duplicate);
    let ended = world
        .log
        .append(&marker(5, 0, false), &AppendOptions::coordinator(0), NOW);
    ended.unwrap();
    for crashed in [false, true] {
        let again = world.append(&transactional(5, 0, 1));
        assert_eq!(
            again.unwrap_err().code,
            ErrorCode::OutOfOrderSequenceNumber,
            "{crashed}"
        );
        world.crash();
    }
    world.append(&transactional(5, 0, 2)).unwrap();
    let again = world.append(&transactional(5, 0, 1));
    assert_eq!(again.unwrap_err().code, ErrorCode::OutOfOrderSequenceNumber);
    assert!(world.append(&transactional(5, 0, 2)).unwrap().duplicate);
}

#[test]
fn duplicates_of_the_last_five_batches_are_detected_after_a_restart_or_crash() {
    for (clean, segment_bytes) in [(true, 1_000), (false, 1_000), (true, 100), (false, 100)] {
        let mut world = World::with(|settings| settings.segment_bytes = segment_bytes);
        for sequence in 0..12 {
            world.append(&produced(5, 0, sequence)).unwrap();
        }
        if clean {
            world.restart();
        } else {
            world.crash();
        }
        for sequence in 7..12 {
            let again = world.append(&produced(5, 0, sequence)).unwrap();
            assert_eq!(
                (again.duplicate, again.first_offset),
                (true, i64::from(sequence)),
                "clean: {clean}"
            );
        }
        assert!(world.append(&produced(5, 0, 6)).is_err(), "clean: {clean}");
        assert_eq!(world.append(&produced(5, 0, 12)).unwrap().first_offset, 12);
    }
}

#[test]
fn retries_are_recognized_after_a_restart_however_much_was_written_behind_them() {
    for reopen in [World::restart, World::crash] {
        let mut world = World::with(|settings| settings.segment_bytes = 2 << 20);
        for sequence in 0..7 {
            world.append(&produced(5, 0, sequence)).unwrap();
        }
        for _ in 0..10 {
            world.append(&batch(&[NOW], 1_000_000)).unwrap();
        }
        world.log.flush(world.log.end_offset(), NOW).unwrap();
        reopen(&mut world);
        assert_eq!(recognized(&world, 0..7), [2, 3, 4, 5, 6]);
    }
}

/// Java's producer goes on with a new leader before it retries what the old one has not answered.
#[test]
fn batches_of_an_earlier_leader_are_recognized_after_a_restart_and_further_batches() {
    let mut world = World::new();
    for (leader_epoch, sequences) in [(0, 0..5), (1, 5..15), (2, 15..25)] {
        for sequence in sequences {
            let options = AppendOptions::client(leader_epoch);
            world.log.append(&produced(5, 0, sequence), &options, NOW).unwrap();
        }
        world.restart();
    }
    let expected = Vec::from_iter([0..5, 10..15, 20..25].into_iter().flatten());
    assert_eq!(recognized(&world, 0..25), expected);
}

#[test]
fn kafka_cannot_find_an_earlier_entry_of_a_snapshot_more_recent_than_the_last_one() {
    let world = World::new();
    for (base_sequence, timestamp) in [(0, NOW - 9), (1, NOW), (2, NOW - 5)] {
        let spec = BatchSpec {
            producer_id: 5,
            producer_epoch: 0,
            base_sequence,
            ..BatchSpec::default()
        };
        world.append(&batch_of(spec, &[timestamp], 10)).unwrap();
    }
    let entries = world.log.writer().producers.to_snapshot();
    let times = Vec::from_iter(entries.iter().map(|entry| (entry.last_sequence, entry.timestamp)));
    assert_eq!(times, [(0, NOW - 9), (1, NOW - 5), (2, NOW - 5)]);
}

#[test]
fn earlier_batches_are_found_in_the_log_after_a_snapshot_of_kafka() {
    let mut world = World::new();
    for sequence in 0..7 {
        world.append(&produced(5, 0, sequence)).unwrap();
    }
    let last = world.log.writer().producers.to_snapshot().pop();
    let known = world.stop();
    producer_snapshot::write(&world.path("00000000000000000007.snapshot"), last.as_slice()).unwrap();
    world.reopen(true, known);
    assert_eq!(recognized(&world, 0..7), [2, 3, 4, 5, 6]);
}

/// Which of these retries of producer 5 are answered with the offset of their first attempt, which is their number.
pub fn recognized(world: &World, sequences: Range<i32>) -> Vec<i32> {
    let is_recognized = |sequence: &i32| {
        let again = world.append(&produced(5, 0, *sequence));
        again.is_ok_and(|again| again.duplicate && again.first_offset == i64::from(*sequence))
    };
    sequences.filter(is_recognized).collect()
}

#[test]
fn a_producer_expires_by_the_time_of_its_last_append() {
    let mut world = World::with(|settings| settings.producer_id_expiration_ms = 1_000);
    world.append(&produced(5, 0, 0)).unwrap();
    world.now += 5_000_000;
    world.append(&produced(5, 0, 1)).unwrap();
    world.restart();
    world.now += 999;
    world.log.expire_producers(world.now);
    assert!(
        world.append(&produced(5, 0, 1)).unwrap().duplicate,
        "records are old, but the append is not"
    );
    world.now += 1;
    world.log.expire_producers(world.now);
    assert!(world.log.producers().is_empty());
}

#[test]
fn the_last_stable_offset_waits_until_the_transaction_marker_is_replicated() {
    let mut world = World::new();
    world.append(&batch(&[NOW], 10)).unwrap();
    world.append(&transactional(5, 0, 0)).unwrap();
    world.append(&batch(&[NOW], 10)).unwrap();
    assert_eq!((world.log.high_watermark(), world.log.last_stable_offset()), (3, 1));
    assert!(world.log.writer().producers.has_ongoing_transaction(5, 0));
    let refused = world.append(&produced(5, 0, 1)).unwrap_err();
    assert_eq!(refused.code, ErrorCode::InvalidTxnState);
    let options = AppendOptions {
        transaction_version: 2,
        ..AppendOptions::coordinator(0)
    };
    world.log.append(&marker(5, 1, false), &options, NOW).unwrap();
    assert_eq!(world.log.last_stable_offset(), 1, "the marker is not replicated yet");
    world.log.advance_high_watermark(4);
    assert_eq!(world.log.last_stable_offset(), 4);
    for round in ["running", "restarted", "crashed"] {
        let aborted = world.log.segments().aborted_transactions(0, 4).unwrap();
        let aborted: Vec<_> = aborted
            .iter()
            .map(|txn| (txn.producer_id, txn.first_offset, txn.last_offset))
            .collect();
        assert_eq!(aborted, [(5, 1, 3)], "{round}");
        assert_eq!(world.log.last_stable_offset(), 4, "{round}");
        if round == "running" {
            world.restart();
        } else {
            world.crash();
        }
    }
    assert_eq!(
        world.append(&transactional(5, 1, 0)).unwrap().first_offset,
        4,
        "the bumped epoch begins at 0"
    );
}

#[test]
fn the_transaction_version_decides_which_producer_epochs_a_marker_may_have() {
    for (version, epoch, open, expected) in [
        (0, 3, true, Ok(())),
        (1, 4, true, Ok(())),
        (1, 2, true, Err(ErrorCode::InvalidProducerEpoch)),
        (2, 3, true, Err(ErrorCode::InvalidProducerEpoch)),
        (2, 4, true, Ok(())),
        (2, 3, false, Ok(())),
    ] {
        let world = World::new();
        world.append(&transactional(5, 2, 0)).unwrap();
        world
            .log
            .append(&marker(5, 3, true), &AppendOptions::coordinator(0), NOW)
            .unwrap();
        if open {
            world.append(&transactional(5, 3, 0)).unwrap();
        }
        let options = AppendOptions {
            transaction_version: version,
            ..AppendOptions::coordinator(0)
        };
        let answer = world.log.append(&marker(5, epoch, true), &options, NOW);
        assert_eq!(
            answer.map(|_| ()).map_err(|refusal| refusal.code),
            expected,
            "{version} {epoch} {open}"
        );
    }
}

#[test]
fn a_hanging_transaction_is_aborted_only_if_its_producer_has_not_continued() {
    let world = World::new();
    let end = |last_offset| {
        let options = AppendOptions {
            proof: Proof::Unchanged(last_offset),
            ..AppendOptions::coordinator(0)
        };
        let ended = world.log.append(&marker(5, 3, false), &options, NOW);
        ended.map(drop).map_err(|refusal| refusal.code)
    };
    world.append(&transactional(5, 3, 0)).unwrap();
    let hanging = world.log.producer(5).unwrap().last_offset;
    world.append(&transactional(5, 3, 1)).unwrap();
    assert_eq!(
        end(hanging),
        Err(ErrorCode::InvalidTxnState),
        "its producer has gone on"
    );
    let hanging = world.log.producer(5).unwrap().last_offset;
    assert_eq!(end(hanging), Ok(()));
    assert!(!world.log.writer().producers.has_ongoing_transaction(5, 3));
    assert_eq!(end(hanging), Err(ErrorCode::InvalidTxnState), "it is over");
}

#[test]
fn offsets_whose_verification_is_late_do_not_join_the_next_transaction() {
    let world = World::new();
    let beginner = TxnProducer {
        id: 5,
        epoch: 0,
        first_sequence: -1,
        own_epochs: false,
    };
    let begin = || {
        world
            .log
            .begin_verification(&beginner, NOW)
            .unwrap()
            .unwrap_or_default()
    };
    let write = |batch, proof| {
        let options = AppendOptions {
            proof,
            ..AppendOptions::coordinator(0)
        };
        world
            .log
            .append(&batch, &options, NOW)
            .err()
            .map(|refusal| refusal.code)
    };
    let late = begin();
    assert_eq!(write(transactional(5, 0, 0), begin()), None);
    assert_eq!(write(marker(5, 0, false), Proof::Missing), None);
    assert_eq!(write(transactional(5, 0, 0), begin()), None);
    assert_eq!(write(transactional(5, 0, 0), late), Some(ErrorCode::NotEnoughReplicas));
    assert_eq!(write(transactional(5, 0, 0), begin()), None);
}

#[test]
fn a_verification_from_before_a_truncation_does_not_count_for_the_next_transaction() {
    let world = World::new();
    world.fill(2);
    let beginner = TxnProducer {
        id: 5,
        epoch: 0,
        first_sequence: 0,
        own_epochs: false,
    };
    let begin = || world.log.begin_verification(&beginner, NOW).unwrap().unwrap();
    let late = begin();
    world.log.truncate_to(1, NOW).unwrap();
    for (proof, is_accepted) in [(late, false), (begin(), true)] {
        let options = AppendOptions {
            proof,
            ..AppendOptions::client(0)
        };
        assert_eq!(
            world.log.append(&transactional(5, 0, 0), &options, NOW).is_ok(),
            is_accepted
        );
    }
}

#[test]
fn a_transaction_can_only_begin_with_a_valid_verification() {
    let world = World::new();
    let begin = |epoch, first_sequence, own_epochs| {
        let beginner = TxnProducer {
            id: 5,
            epoch,
            first_sequence,
            own_epochs,
        };
        let proof = world.log.begin_verification(&beginner, NOW);
        proof.map_err(|refusal| refusal.code)
    };
    let write = |epoch, sequence, proof| {
        let options = AppendOptions {
            proof,
            ..AppendOptions::client(0)
        };
        let appended = world.log.append(&transactional(5, epoch, sequence), &options, NOW);
        appended
            .map(|appended| appended.first_offset)
            .map_err(|refusal| refusal.code)
    };
    let end = |epoch, transaction_version| {
        let options = AppendOptions {
            transaction_version,
            ..AppendOptions::coordinator(0)
        };
        world.log.append(&marker(5, epoch, true), &options, NOW).unwrap();
    };
    assert_eq!(write(1, 0, Proof::Missing), Err(ErrorCode::InvalidTxnState));
    let late = begin(1, 0, false).unwrap().unwrap();
    assert_eq!(begin(1, 1, false), Ok(Some(late)), "the same transaction");
    assert_eq!(write(1, 1, late), Err(ErrorCode::OutOfOrderSequenceNumber));
    assert_eq!(write(1, 0, late), Ok(0));
    assert_eq!(begin(1, 1, false), Ok(None), "it has begun");
    assert_eq!(write(1, 1, Proof::Missing), Ok(1));

    end(1, 0);
    assert_eq!(write(1, 2, late), Err(ErrorCode::InvalidTxnState), "it is over");
    let next = begin(1, 2, false).unwrap().unwrap();
    assert_ne!(next, late);
    end(1, 0);
    assert_eq!(
        write(1, 2, next),
        Err(ErrorCode::InvalidTxnState),
        "it has ended meanwhile"
    );
    assert_eq!(begin(0, 0, false), Err(ErrorCode::InvalidProducerEpoch));

    // With transaction version 2, the marker of the previous transaction does not end the verification of the next one.
    let first = begin(1, 2, true).unwrap().unwrap();
    assert_eq!(write(1, 2, first), Ok(4));
    let second = begin(2, 0, true).unwrap().unwrap();
    end(2, 2);
    assert_eq!(write(2, 0, second), Ok(6));

    // A marker of an older version may have ended this very transaction, so the coordinator is asked again.
    let third = begin(3, 0, true).unwrap().unwrap();
    end(3, 0);
    assert_eq!(write(3, 0, third), Err(ErrorCode::NotEnoughReplicas));
    assert_eq!(write(3, 0, begin(3, 0, true).unwrap().unwrap()), Ok(8));
}

#[test]
fn a_read_returns_only_aborted_transactions_near_its_range() {
    let world = World::small_segments();
    for round in 0..40 {
        world.append(&transactional(5, 0, round)).unwrap();
        let ended = world
            .log
            .append(&marker(5, 0, false), &AppendOptions::coordinator(0), NOW);
        ended.unwrap();
    }
    let end = world.log.end_offset();
    let (mut at, mut max) = (0, 0);
    while at < end {
        let slice = world.log.read(at, 1, true, end).unwrap();
        let aborted = world.log.aborted_in(&slice, at).unwrap();
        let begun = at - at % 2;
        assert!(aborted.iter().any(|txn| txn.first_offset == begun), "{at}: {aborted:?}");
        max = max.max(aborted.len());
        at += 1;
    }
    assert!(max < 5, "{max} at once");
}

#[test]
fn a_marker_that_compaction_has_emptied_still_ends_its_transaction() {
    // The state of a snapshot that is older than the marker.
    let entry = ProducerEntry {
        producer_id: 7,
        epoch: 0,
        last_sequence: 0,
        last_offset: 3,
        offset_delta: 0,
        timestamp: NOW,
        coordinator_epoch: -1,
        txn_first_offset: 3,
    };
    let mut producers = Producers::from_snapshot(&[entry], NOW);
    let marker = marker(7, 0, false);
    let emptied = Batch {
        header: retain::emptied(&Batch::parse(&marker).unwrap().header),
        body: &[],
    };
    let rules = ValidationRules {
        origin: None,
        transaction_version: 0,
        proof: Proof::Missing,
        partition: "",
        now: NOW,
    };
    let Ok(Verdict::Fresh(change)) = producers.check(&emptied, &rules) else {
        panic!("it is refused");
    };
    assert_eq!(producers.apply(change), None, "it lists no aborted transaction");
    assert_eq!(producers.ongoing().count(), 0);
}

#[test]
fn restarts_do_not_keep_a_silent_producer_from_expiring() {
    let mut world = World::new();
    world.append(&produced(7, 0, 0)).unwrap();
    let segment = std::fs::File::open(world.path("00000000000000000000.log")).unwrap();
    segment
        .set_modified(UNIX_EPOCH + Duration::from_millis(NOW as u64))
        .unwrap();
    for is_known in [true, false] {
        world.now += world.settings.producer_id_expiration_ms * 2 / 3;
        world.restart();
        world.log.expire_producers(world.now);
        assert_eq!(world.log.producer(7).is_some(), is_known);
    }
}

#[test]
fn open_transactions_remain_suspect_after_a_power_failure_until_a_start_has_checked_them() {
    let mut world = World::new();
    world.append(&transactional(7, 0, 0)).unwrap();
    world.restart();
    assert!(!world.log.integrity.may_lack_markers());
    world.crash();
    world.restart();
    assert!(
        world.log.integrity.may_lack_markers(),
        "the first start did not get to the check"
    );
    world.log.markers_are_complete();
    world.restart();
    assert!(!world.log.integrity.may_lack_markers());
}

#[test]
fn an_expired_producer_may_skip_the_sequence_numbers_that_a_copy_of_a_compacted_log_lacks() {
    let mut world = World::new();
    world.now += world.settings.producer_id_expiration_ms;
    // Compaction has removed the second batch of producer 5.
    for (producer, offset) in [(5, 0), (6, 2)] {
        let mut bytes = produced(producer, 0, 0).to_vec();
        bytes[..8].copy_from_slice(&i64::to_be_bytes(offset));
        bytes[12..16].fill(0);
        world.log.append_as_follower(&bytes.into(), 0, world.now).unwrap();
    }
    world.log.expire_producers(world.now);
    assert!(world.append(&produced(5, 0, 0)).unwrap().duplicate);
    assert_eq!(world.append(&produced(5, 0, 2)).unwrap().first_offset, 3);
    assert!(
        world.append(&produced(6, 0, 2)).is_err(),
        "no gap follows its last batch"
    );
}

#[test]
fn old_timestamps_do_not_let_a_live_producer_skip_sequence_numbers_after_compaction() {
    let mut world = World::new();
    world.now += world.settings.producer_id_expiration_ms;
    world.append(&produced(5, 0, 0)).unwrap();
    world.log.cleaning.set_cleaned_to(Some(1));
    assert!(world.append(&produced(5, 0, 2)).is_err());
}
