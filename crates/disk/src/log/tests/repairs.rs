//! A repair replaces damaged records with those of another replica, or changes nothing.

use crate::log::tests::compacting::{compacted, record, spec, table};
use crate::log::tests::replicas::IN_SYNC;
use crate::log::tests::world::{Known, NOW, World, batch, marker, produced, transactional};
use crate::log::{AppendOptions, RepairSource};
use ottla_records::batch::batches;
use ottla_types::{LeaderEpoch, Offset};
use std::fs;

const OUT_OF_SYNC: RepairSource = RepairSource {
    is_in_sync: false,
    ..IN_SYNC
};
const KAFKA: RepairSource = RepairSource {
    detects_holes: false,
    ..IN_SYNC
};

/// A segment of three batches for each of these leader epochs. Each segment has its own producer.
fn with_epochs(epochs: &[LeaderEpoch]) -> World {
    let world = World::new();
    for (producer, epoch) in (0..).zip(epochs) {
        world.log.roll(NOW).unwrap();
        for sequence in 0..3 {
            world
                .log
                .append(&produced(producer, 0, sequence), &AppendOptions::client(*epoch), NOW)
                .unwrap();
        }
    }
    world.log.advance_high_watermark(world.log.end_offset());
    world
}

/// Segments begin at 0, 2 and 5. A producer aborts offset 1 at 3, and commits offset 5 at 6.
fn with_transactions() -> World {
    let world = World::new();
    world.fill(1);
    world.append(&transactional(7, 0, 0)).unwrap();
    world.log.roll(NOW).unwrap();
    world.fill(1);
    end_transaction(&world, false);
    world.fill(1);
    world.log.roll(NOW).unwrap();
    world.append(&transactional(7, 0, 1)).unwrap();
    end_transaction(&world, true);
    world.fill(1);
    world
}

fn end_transaction(world: &World, commit: bool) {
    world
        .log
        .append(&marker(7, 0, commit), &AppendOptions::coordinator(0), NOW)
        .unwrap();
}

/// Restarts the log without the files whose names contain one of these parts.
fn lose_files(world: &mut World, parts: &[&str]) {
    let known = world.stop_replica();
    for name in world
        .names()
        .iter()
        .filter(|name| parts.iter().any(|part| name.contains(part)))
    {
        fs::remove_file(world.path(name)).unwrap();
    }
    world.reopen(true, known);
}

/// Flips a bit in the records of a batch, and lets the open log find that.
fn damage_batch(world: &World, offset: Offset) {
    let path = world.path(&format!("{:020}.log", world.log.segment_start(offset)));
    let mut bytes = fs::read(&path).unwrap();
    let end: usize = batches(&bytes)
        .take_while(|batch| batch.header.base_offset <= offset)
        .map(|batch| batch.size())
        .sum();
    bytes[end - 2] ^= 1;
    fs::write(path, bytes).unwrap();
    assert!(
        world
            .log
            .verify(0..world.log.end_offset(), usize::MAX, true)
            .unwrap()
            .is_damaged
    );
}

fn files(world: &World) -> Vec<(Vec<u8>, String)> {
    Vec::from_iter(
        world
            .names()
            .into_iter()
            .map(|name| (fs::read(world.path(&name)).unwrap(), name)),
    )
}

#[track_caller]
fn expect_refusal(world: &World, other: &World, source: RepairSource, offset: Offset) {
    assert_eq!(
        world.repair_from(other, source).unwrap_err().to_string(),
        format!("no source for {offset}")
    );
}

#[test]
fn any_damaged_batch_is_repaired() {
    for offset in 0..8 {
        let mut world = with_transactions();
        damage_batch(&world, offset);
        world.expect_damage(offset..offset + 1);
        world.expect_repair(&with_transactions());
    }
}

#[test]
fn a_failed_repair_leaves_all_files_as_they_were() {
    for is_compacted in [false, true] {
        let [mut world, other, intact] = [(); 3].map(|()| with_transactions());
        world.set(|settings| settings.batches.compacted = is_compacted);
        // A repair begins with these two steps, and does not undo them.
        world.log.roll(NOW).unwrap();
        world.log.flush(8, NOW).unwrap();
        damage_batch(&world, 4);
        damage_batch(&other, 4);
        let before = files(&world);
        expect_refusal(&world, &other, IN_SYNC, 4);
        assert_eq!(files(&world), before);
        world.expect_damage(4..5);
        world.expect_repair(&intact);
    }
}

#[test]
fn two_replicas_with_different_damage_in_one_segment_repair_each_other() {
    let [mut world, mut other] = [(); 2].map(|()| with_transactions());
    damage_batch(&world, 2);
    damage_batch(&other, 3);
    world.repair_from(&other, IN_SYNC).unwrap();
    world.expect_same_as(&with_transactions(), "the first one");
    other.expect_repair(&world);
}

#[test]
fn a_hole_of_several_segments_is_filled_with_segments_of_the_usual_size() {
    let mut world = with_epochs(&[0, 1, 2, 2, 3]);
    let intact = world.replica();
    let size = world.log.segments()[0].size();
    world.settings.segment_bytes = size as u32;
    lose_files(&mut world, &["03.", "06.", "09."]);
    world.expect_damage(3..12);
    assert_eq!(world.read_from(12).unwrap(), [12, 13, 14]);
    world.expect_repair(&intact);
    assert!(world.log.segments().iter().all(|segment| segment.size() <= size));
}

#[test]
fn a_missing_beginning_is_repaired_even_if_the_log_starts_inside_a_batch() {
    let [mut world, intact] = [(); 2].map(|()| {
        let world = World::new();
        for _ in 0..3 {
            world.append(&batch(&[NOW; 4], 10)).unwrap();
        }
        world.log.roll(NOW).unwrap();
        world.fill(1);
        world.log.delete_records(6).unwrap();
        world
    });
    lose_files(&mut world, &["00."]);
    assert_eq!(world.log.log_start(), 6);
    world.expect_damage(6..12);
    world.expect_repair(&intact);
}

#[test]
fn batches_of_another_leader_epoch_are_refused_unless_they_are_committed_and_from_the_isr() {
    for (epoch, source, high_watermark) in [(1, OUT_OF_SYNC, 9), (1, IN_SYNC, 3), (5, IN_SYNC, 9)] {
        let mut world = with_epochs(&[0, 2, 4]);
        let intact = world.replica();
        let mut known = world.stop_replica();
        known.high_watermark = high_watermark;
        world.log.segments()[1].remove().unwrap();
        world.reopen(true, known);
        expect_refusal(&world, &with_epochs(&[0, epoch, epoch]), source, 3);
        world.expect_damage(3..6);
        world.repair_from(&intact, OUT_OF_SYNC).unwrap();
        world.expect_same_as(&intact, "the same epochs");
    }
}

#[test]
fn a_hole_in_a_replica_of_kafka_is_not_copied() {
    for hole in [3..6, 4..5, 5..7] {
        let mut world = with_epochs(&[0, 0, 0]);
        let intact = world.replica();
        let mut batches = world.all_batches();
        batches.drain(hole.clone());
        lose_files(&mut world, &["03."]);
        expect_refusal(&world, &world.replica_with(&batches), KAFKA, hole.start as Offset);
        world.expect_damage(3..6);
        world.repair_from(&intact, KAFKA).unwrap();
        world.expect_same_as(&intact, "without a hole");
    }
}

#[test]
fn leader_epochs_that_were_lost_with_their_segments_are_corrected() {
    for (lost, damaged) in [
        (["03.", "06.", "leader-epoch"], 3..9),
        (["00.", "03.", "leader-epoch"], 0..6),
    ] {
        let mut world = with_epochs(&[0, 1, 3, 3]);
        let intact = world.replica();
        lose_files(&mut world, &lost);
        expect_refusal(&world, &intact, OUT_OF_SYNC, damaged.start);
        world.expect_damage(damaged);
        world.expect_repair(&intact);
    }
}

#[test]
fn an_abort_marker_that_damage_has_hidden_counts_after_the_repair() {
    for lost in [
        &["02."][..],
        &["02.", ".snapshot"],
        &["02.log"],
        &["00.", ".snapshot", ".txnindex"],
    ] {
        let mut world = with_transactions();
        lose_files(&mut world, lost);
        assert!(world.log.integrity.needs_replay(), "{lost:?}");
        assert!(world.log.replay_producers(NOW).is_err(), "{lost:?}");
        world.expect_repair(&with_transactions());
        assert_eq!(
            (world.log.segments().listed_aborted(), world.log.last_stable_offset()),
            (1, 8),
            "{lost:?}"
        );
    }
}

#[test]
fn only_the_damaged_batch_is_given_up_and_readers_reach_the_end() {
    for lost in 0..6 {
        let [mut world, mut follower] = [(); 2].map(|()| with_epochs(&[0, 1]));
        let mut expected = world.records();
        expected.remove(lost as usize);
        damage_batch(&world, lost);
        world.accept_loss();
        assert!(world.log.integrity.has_lost_records());
        world.expect_over_restarts(&format!("offset {lost}"), |world| {
            assert_eq!((&world.records(), world.log.end_offset()), (&expected, 6));
        });
        damage_batch(&follower, lost);
        follower.repair_from(&world, IN_SYNC).unwrap();
        follower.expect_over_restarts(&format!("a copy of the gap at {lost}"), |follower| {
            assert_eq!(follower.records(), expected)
        });
    }
}

#[test]
fn a_missing_segment_can_be_given_up() {
    for (name, lost) in [("00.", 0..3), ("03.", 3..6)] {
        let mut world = with_epochs(&[0, 1, 2]);
        let mut expected = world.records();
        expected.drain(lost);
        lose_files(&mut world, &[name]);
        world.accept_loss();
        world.expect_over_restarts(name, |world| assert_eq!(world.records(), expected));
    }
}

#[test]
fn an_abort_marker_that_is_given_up_is_written_anew() {
    for is_replayed in [false, true] {
        let mut world = with_transactions();
        damage_batch(&world, 3);
        if is_replayed {
            lose_files(&mut world, &[".snapshot"]);
        }
        world.accept_loss();
        world.expect_same_as(&with_transactions(), &format!("replayed: {is_replayed}"));
    }
}

#[test]
fn a_transaction_that_reaches_into_a_missing_segment_is_not_committed_with_the_next_one() {
    let mut world = with_transactions();
    lose_files(&mut world, &["00000000000000000002."]);
    world.accept_loss();
    world.expect_over_restarts("given up", |world| {
        let aborted = world.log.segments().aborted_transactions(0, 8).unwrap();
        assert_eq!(
            Vec::from_iter(aborted.iter().map(|txn| (txn.first_offset, txn.last_offset))),
            [(1, 2)]
        );
    });
}

#[test]
fn an_aborted_transaction_that_is_lost_as_a_whole_does_not_abort_the_one_before_it() {
    let world = World::new();
    for (sequence, commit) in [(0, true), (1, false)] {
        world.append(&transactional(7, 0, sequence)).unwrap();
        end_transaction(&world, commit);
    }
    world.fill(1);
    let [first, .., last] = &world.all_batches()[..] else {
        panic!()
    };
    let path = world.path("00000000000000000000.log");
    let zeros = vec![0; world.log.size() as usize - first.len() - last.len()];
    fs::write(path, [&first[..], &zeros, last].concat()).unwrap();
    world.log.verify(0..5, usize::MAX, false).unwrap();
    world.accept_loss();
    for log in [&world.log, &world.replica().log] {
        assert_eq!(
            (log.segments().listed_aborted(), log.ongoing_transactions()),
            (0, vec![])
        );
    }
}

#[test]
fn transactions_that_begin_in_a_missing_segment_are_aborted_where_the_other_replica_is_damaged() {
    let mut world = World::new();
    world.fill(1);
    world.log.roll(NOW).unwrap();
    for producer in [6, 7] {
        world.append(&transactional(producer, 0, 0)).unwrap();
    }
    // Only this marker, at offset 3, has no copy.
    end_transaction(&world, false);
    world.fill(2);
    world.log.roll(NOW).unwrap();
    world.append(&transactional(7, 0, 1)).unwrap();
    end_transaction(&world, true);
    let other = world.replica();
    lose_files(&mut world, &["00000000000000000001."]);
    let mut repair = world.log.begin_repair(1..2, NOW).unwrap();
    assert!(repair.take_own(true).unwrap());
    assert!(repair.take(&other.log.read_intact(1..3).unwrap(), IN_SYNC).unwrap());
    repair.give_up(6, 4).unwrap();
    assert!(repair.take(&other.serve(5), IN_SYNC).unwrap());
    repair.finish().unwrap();
    world.log.replay_producers(NOW).unwrap();
    for log in [&world.log, &world.replica().log] {
        let aborted = log.segments().aborted_transactions(0, Offset::MAX).unwrap();
        let aborted = Vec::from_iter(aborted.iter().map(|txn| (txn.producer_id, txn.first_offset)));
        assert_eq!(aborted, [(6, 1), (7, 2)]);
    }
}

#[test]
fn a_first_segment_that_was_given_up_does_not_delay_retention() {
    let mut world = with_epochs(&[0, 0, 0]);
    let second = fs::File::open(world.path("00000000000000000003.log")).unwrap();
    second.set_modified(std::time::UNIX_EPOCH).unwrap();
    lose_files(&mut world, &["00000000000000000000."]);
    assert_eq!(world.log.integrity.damage_in(0..9), Some(0..3));
    world.accept_loss();
    world.set(|settings| settings.retention_ms = 1);
    world.log.apply_retention(NOW + 10).unwrap();
    assert_eq!(world.log.log_start(), 9);
}

#[test]
fn a_segment_that_is_put_back_needs_no_other_replica() {
    for name in ["00000000000000000000.", "00000000000000000002."] {
        let mut world = with_transactions();
        let path = world.path(&format!("{name}log"));
        let backup = fs::read(&path).unwrap();
        lose_files(&mut world, &[name]);
        assert!(world.log.integrity.is_damaged());
        let known = world.stop_replica();
        fs::write(path, backup).unwrap();
        world.reopen(true, known);
        world.repair_from(&World::new(), IN_SYNC).unwrap();
        world.expect_same_as(&with_transactions(), name);
    }
}

#[test]
fn a_truncation_voids_a_repair_that_is_under_way() {
    for (end, is_written) in [(5, false), (5, true), (7, true)] {
        let [mut world, intact] = [(); 2].map(|()| with_epochs(&[0, 0, 0]));
        damage_batch(&world, 3);
        let mut repair = world.log.begin_repair(3..4, NOW).unwrap();
        let records = intact.serve(3);
        assert!(!is_written || repair.take(&records, IN_SYNC).unwrap());
        for replica in [&world, &intact] {
            replica.log.truncate_to(end, NOW).unwrap();
            replica.fill(2);
        }
        if is_written {
            assert!(repair.rest().is_empty() && repair.finish().is_err());
        } else {
            assert!(repair.take(&records, IN_SYNC).is_err());
            drop(repair);
        }
        assert!(!world.names().iter().any(|name| name.ends_with(".cleaned")));
        world.expect_repair(&intact);
    }
}

/// Segments of two offsets each. The third has a tombstone for offset 0, and the fourth the ABORT marker for offset 2.
fn with_deleted_key() -> World {
    let world = compacted();
    for segment in 0..5 {
        match segment {
            0 => _ = world.put("deleted", Some("value")),
            1 => {
                _ = world
                    .append(&record(spec(7, 0, true), "aborted", Some("value")))
                    .unwrap()
            }
            2 => _ = world.put("deleted", None),
            3 => end_transaction(&world, false),
            // Compaction keeps the last batch of a producer, and the marker for it.
            _ => _ = world.append(&record(spec(7, 1, false), "last", Some("value"))).unwrap(),
        }
        world.put(&format!("kept-{segment}"), Some("value"));
        world.log.roll(NOW).unwrap();
    }
    world
}

/// Compacts until the tombstone is gone.
fn purge(world: &mut World) {
    for _ in 0..3 {
        world.clean();
        world.now += 2 * world.settings.delete_retention_ms;
    }
    assert!(world.records().iter().all(|(_, _, value)| value.is_some()));
}

#[test]
fn no_deleted_key_returns_from_a_source_that_is_more_or_less_compacted() {
    for (is_source_purged, damaged, restarts) in [
        (true, 4, false),
        (true, 6, true),
        (true, 1, true),
        (false, 1, false),
        (false, 1, true),
        (false, 9, false),
    ] {
        let case = format!("source purged: {is_source_purged}, offset {damaged}");
        let [mut world, mut other] = [(); 2].map(|()| with_deleted_key());
        let purged = if is_source_purged { &mut other } else { &mut world };
        purge(purged);
        let expected = purged.records();
        assert_eq!(
            Vec::from_iter(expected.iter().map(|record| record.0)),
            [1, 3, 5, 7, 8, 9]
        );
        if restarts {
            // The copy then has to reach the end of the log.
            lose_files(&mut world, &[]);
        }
        damage_batch(&world, damaged);
        world.repair_from(&other, IN_SYNC).unwrap();
        let check = |world: &World| {
            assert_eq!(world.records(), other.records(), "{case}");
            assert!(!table(&world.records()).contains_key("deleted"), "{case}");
            assert_eq!(
                (world.log.segments().listed_aborted(), world.log.last_stable_offset()),
                (u64::from(!is_source_purged), 10),
                "{case}"
            );
        };
        check(&world);
        if restarts {
            world.expect_over_restarts(&case, check);
        }
        purge(&mut world);
        world.expect_over_restarts(&case, |world| assert_eq!(world.records(), expected, "{case}"));
    }
}

#[test]
fn the_source_of_a_compacted_log_must_reach_the_last_tombstone_or_marker_that_was_removed_here() {
    let mut world = with_deleted_key();
    let batches = world.all_batches();
    purge(&mut world);
    let expected = world.records();
    damage_batch(&world, 1);
    for end in [4, 6] {
        expect_refusal(&world, &world.replica_with(&batches[..end]), OUT_OF_SYNC, end as Offset);
    }
    world
        .repair_from(&world.replica_with(&batches[..7]), OUT_OF_SYNC)
        .unwrap();
    purge(&mut world);
    assert_eq!(world.records(), expected);
}

#[test]
fn a_swap_that_is_interrupted_leaves_all_old_segments_or_all_new_ones() {
    let mut other = with_deleted_key();
    purge(&mut other);
    for (suffix, base) in [
        ("log.swap", 0),
        ("log.swap", 4),
        ("snapshot.deleted", 2),
        ("snapshot.deleted", 6),
    ] {
        let mut world = with_deleted_key();
        // After a restart, the repair replaces all segments.
        lose_files(&mut world, &[]);
        damage_batch(&world, 1);
        let expected = if suffix == "log.swap" { &world } else { &other }.read_from(2).unwrap();
        // No file can be renamed to the name of a directory.
        let obstacle = world.path(&format!("{base:020}.{suffix}"));
        fs::create_dir(&obstacle).unwrap();
        assert!(world.repair_from(&other, IN_SYNC).is_err(), "{base}.{suffix}");
        fs::remove_dir(obstacle).unwrap();
        world.reopen(
            false,
            Known {
                replicated: true,
                ..world.known()
            },
        );
        let left = (2..10).filter(|offset| {
            world
                .log
                .segments()
                .header_at(*offset)
                .is_some_and(|header| header.base_offset == *offset)
        });
        assert_eq!(Vec::from_iter(left), expected, "{base}.{suffix}");
        world.repair_from(&other, IN_SYNC).unwrap();
        world.expect_over_restarts(suffix, |world| assert_eq!(world.records(), other.records()));
    }
}

#[test]
fn a_compacted_log_is_repaired_even_if_its_source_has_removed_its_last_records() {
    for end in [1, 3, 5] {
        let mut other = with_deleted_key();
        let mut world = other.replica_with(&other.all_batches()[..end as usize]);
        purge(&mut other);
        damage_batch(&world, 0);
        world.repair_from(&other, IN_SYNC).unwrap();
        let expected = Vec::from_iter((1..end).step_by(2));
        world.expect_over_restarts(&format!("end {end}"), |world| {
            assert_eq!(
                (&world.read_from(0).unwrap(), world.log.last_stable_offset()),
                (&expected, end)
            );
        });
    }
}

#[test]
fn a_log_knows_below_which_offset_tombstones_may_have_been_removed() {
    let mut world = compacted();
    for (key, value) in [
        ("a", Some("value")),
        ("a", None),
        ("b", Some("value")),
        ("c", Some("value")),
    ] {
        world.put(key, value);
    }
    let repaired = world.replica();
    world.roll_and_clean();
    assert_eq!(
        [&world, &repaired].map(|world| world.log.cleaning.purged_below()),
        [0, 0],
        "only a value is gone"
    );
    purge(&mut world);
    assert_eq!(world.log.cleaning.purged_below(), 2);
    damage_batch(&repaired, 0);
    repaired.repair_from(&world, IN_SYNC).unwrap();
    assert_eq!(
        [world.replica(), repaired].map(|copy| copy.log.cleaning.purged_below()),
        [3, 3],
        "a copied gap may have had one"
    );
    world.restart();
    assert_eq!(world.log.cleaning.purged_below(), 4, "a start assumes the worst");
}
