//! A log that is copied again falls back on its old segments where the leader's log is damaged.

use crate::log::spares::FreeSpace;
use crate::log::tests::compacting::{compacted, record, spec};
use crate::log::tests::world::{Known, NOW, World, batch_of, marker, transactional};
use crate::log::{AppendOptions, Missed, Undelivered};
use bytes::Bytes;
use ottla_base::record::batch::Batch;
use ottla_base::record::build::BatchSpec;
use ottla_base::record::retain;
use ottla_base::record::validate::Rejection;
use ottla_base::types::Offset;

const COUNT: Offset = 20;
/// Each segment holds this many batches.
const PER_SEGMENT: Offset = 5;

/// A log that was cut at offset 1 and restarted, and the batches that it had. The one at offset 7 is damaged.
fn cut_log() -> (World, Vec<Bytes>) {
    cut_log_with_flipped_byte(100)
}

/// `at` is the position in the damaged batch.
fn cut_log_with_flipped_byte(at: usize) -> (World, Vec<Bytes>) {
    let batch = batch_of(BatchSpec::default(), &[NOW], 700);
    let mut world = World::with(|settings| settings.segment_bytes = batch.len() as u32 * PER_SEGMENT as u32);
    for _ in 0..COUNT {
        world.log.append(&batch, &AppendOptions::client(0), NOW).unwrap();
    }
    let whole = world.all_batches();
    let segment = world.path("00000000000000000005.log");
    let mut bytes = std::fs::read(&segment).unwrap();
    bytes[2 * batch.len() + at] ^= 8;
    std::fs::write(segment, bytes).unwrap();
    world.log.doubt(1).unwrap();
    world.log.copy_again(NOW).unwrap();
    let known = Known {
        replicated: true,
        ..world.stop()
    };
    world.reopen(true, known);
    (world, whole)
}

#[test]
fn only_intact_records_come_from_spares() {
    let (world, whole) = cut_log();
    let mut from_leader = Vec::new();
    while world.log.end_offset() < COUNT {
        let end = world.log.end_offset();
        if !world.log.append_spare(Undelivered::Unknown, 0, NOW) {
            world.log.append_as_follower(&whole[end as usize], 0, NOW).unwrap();
            from_leader.push(end);
        }
    }
    assert_eq!(from_leader, [7]);
    assert_eq!(world.all_batches(), whole);
}

#[test]
fn spares_that_cannot_add_a_batch_are_not_claimed() {
    let (world, _) = cut_log();
    std::fs::write(world.path("00000000000000000015.20.spare"), [0; 1_000]).unwrap();
    assert_eq!(world.log.end_with_spares(0), COUNT);
    world.log.take_back_spares(0, NOW).unwrap();
    assert_eq!(world.log.end_offset(), 15);
    assert_eq!(world.log.end_with_spares(0), 15);
}

fn make_room(world: &World, room: FreeSpace) -> Result<(), Rejection> {
    world.log.make_room(|| room, &mut world.log.writer())
}

#[test]
fn on_a_nearly_full_disk_each_spare_is_deleted_when_the_copy_reaches_it() {
    let (world, whole) = cut_log();
    let mut left = Vec::new();
    for batch in &whole[1..] {
        make_room(&world, FreeSpace::Scarce).unwrap();
        left.push(world.names().iter().filter(|name| name.ends_with(".spare")).count());
        world.log.append_as_follower(batch, 0, NOW).unwrap();
    }
    left.dedup();
    assert_eq!(left, [3, 2, 1, 0]);
}

#[test]
fn on_a_full_disk_no_spare_is_given_up_for_records_that_are_missing_before_it() {
    let (mut world, _) = cut_log();
    let first = world.names().into_iter().filter(|name| name.ends_with(".spare")).min();
    std::fs::remove_file(world.path(&first.unwrap())).unwrap();
    world.restart();
    assert!(make_room(&world, FreeSpace::Scarce).is_ok());
    assert!(make_room(&world, FreeSpace::None).is_err());
    assert_eq!(world.names().iter().filter(|name| name.ends_with(".spare")).count(), 3);
}

#[test]
fn spares_are_deleted_as_the_copy_passes_them() {
    let (world, whole) = cut_log();
    let mut left = Vec::new();
    for batch in &whole[1..] {
        world.log.append_as_follower(batch, 0, NOW).unwrap();
        world.log.delete_expired_files(NOW).unwrap();
        left.push(world.names().iter().filter(|name| name.ends_with(".spare")).count());
    }
    assert_eq!(left, [4, 4, 4, 3, 3, 3, 3, 3, 2, 2, 2, 2, 2, 1, 1, 1, 1, 1, 0]);
}

#[test]
fn a_spare_is_deleted_only_after_its_copy_is_flushed() {
    let (world, _) = cut_log();
    assert!(world.log.append_spare(Undelivered::Below(PER_SEGMENT), 0, NOW));
    world.log.append_as_follower(&Bytes::new(), 0, NOW).unwrap();
    world.log.delete_expired_files(NOW).unwrap();
    assert!(!world.path("00000000000000000001.5.spare").exists());
    assert_eq!(world.log.recovery_point(), PER_SEGMENT);
}

#[test]
fn a_copy_still_needs_its_flush_after_a_restart() {
    let (world, _) = cut_log();
    assert!(world.log.has_unflushed_copy());
}

#[test]
fn a_replica_that_must_lead_before_its_copy_is_done_takes_its_records_back() {
    // The damage lies in the records, in the base offset or in the leader epoch.
    for (at, was_interrupted) in [(100, false), (100, true), (5, false), (7, false), (15, false)] {
        let (world, mut whole) = cut_log_with_flipped_byte(at);
        if was_interrupted {
            world.log.doubt_end();
            world.log.append_as_follower(&whole[1], 0, NOW).unwrap();
        }
        world.log.take_back_spares(1, NOW).unwrap();
        whole.remove(7);
        assert_eq!(world.all_batches(), whole, "{at}");
        assert_eq!(world.log.doubtful_from(), Some(1));
    }
}

#[test]
fn a_transaction_stays_aborted_if_its_marker_is_damaged_in_the_spare() {
    for count in [2, 4] {
        let world = World::new();
        let batches = [
            transactional(7, 0, 0),
            marker(7, 0, false),
            transactional(7, 0, 1),
            marker(7, 0, true),
        ];
        for (offset, batch) in (0_i64..).zip(&batches[..count]) {
            let placed = [&offset.to_be_bytes(), &batch[8..12], &[0; 4], &batch[16..]].concat();
            world.log.append_as_follower(&placed.into(), 0, NOW).unwrap();
        }
        let segment = world.path("00000000000000000000.log");
        let mut bytes = std::fs::read(&segment).unwrap();
        bytes[batches[0].len()..][..batches[1].len()].fill(0);
        std::fs::write(segment, bytes).unwrap();
        world.log.truncate_fully_to_copy(0, NOW).unwrap();
        world.log.take_back_spares(1, NOW).unwrap();
        let end = world.log.end_offset();
        let aborted = world
            .log
            .aborted_in(&world.log.read(0, 1_000, true, end).unwrap(), 0)
            .unwrap();
        let aborted = Vec::from_iter(aborted.iter().map(|txn| (txn.first_offset, txn.last_offset)));
        assert_eq!((aborted, end), (vec![(0, 1)], count as Offset));
        assert!(!world.names().iter().any(|name| name.ends_with(".spare")));
    }
}

#[test]
fn records_that_the_copy_has_repaired_survive_when_spares_are_taken_back() {
    for is_compacted in [false, true] {
        let (mut world, whole) = cut_log();
        world.set(|settings| settings.batches.compacted = is_compacted);
        for batch in &whole[1..=8] {
            world.log.append_as_follower(batch, 0, NOW).unwrap();
        }
        world.log.take_back_spares(1, NOW).unwrap();
        assert_eq!(world.all_batches(), whole);
    }
}

#[test]
fn a_complete_copy_takes_nothing_from_spares_whose_last_records_were_never_committed() {
    let world = compacted();
    for _ in 0..4 {
        world.put("old", Some("value"));
    }
    let first = world.all_batches().remove(0);
    world.log.truncate_fully_to_copy(0, NOW).unwrap();
    world.log.append_as_follower(&first, 0, NOW).unwrap();
    let newer = BatchSpec {
        base_offset: 1,
        leader_epoch: 1,
        ..BatchSpec::default()
    };
    world
        .log
        .append_as_follower(&record(newer, "new", Some("value")), 1, NOW)
        .unwrap();
    let copied = world.all_batches();
    world.log.take_back_spares(2, NOW).unwrap();
    assert_eq!((world.all_batches(), world.log.doubtful_from()), (copied, None));
}

#[test]
fn a_spare_provides_the_batch_in_which_the_log_starts() {
    let world = World::new();
    world.append(&batch_of(BatchSpec::default(), &[NOW; 3], 10)).unwrap();
    world.log.truncate_fully_to_copy(1, NOW).unwrap();
    assert!(world.log.append_spare(Undelivered::Unknown, 0, NOW));
    assert_eq!((world.log.log_start(), world.log.end_offset()), (1, 3));
}

#[test]
fn a_log_that_starts_within_a_batch_is_doubtful_after_it_has_taken_its_spares_back() {
    let world = World::new();
    world.append(&batch_of(BatchSpec::default(), &[NOW; 3], 10)).unwrap();
    world.log.truncate_fully_to_copy(1, NOW).unwrap();
    world.log.take_back_spares(0, NOW).unwrap();
    assert_eq!((world.log.doubtful_from(), world.log.end_offset()), (Some(1), 3));
}

#[test]
fn a_compacted_log_takes_no_transaction_from_a_spare_that_the_leader_may_have_removed() {
    for (undelivered, expected) in [
        (Undelivered::Batch(1), vec![1]),
        (Undelivered::Unknown, vec![]),
        (Undelivered::Below(2), vec![]),
        (Undelivered::Segments(0, 2), vec![1]),
        (Undelivered::Segments(2, 3), vec![2]),
    ] {
        let world = compacted();
        world
            .append(&record(spec(7, 0, true), "aborted", Some("value")))
            .unwrap();
        world.put("damaged on the leader", Some("value"));
        world.put("later", Some("value"));
        world.log.truncate_fully_to_copy(0, NOW).unwrap();
        world.log.append_spare(undelivered, 0, NOW);
        let offsets = Vec::from_iter(world.records().into_iter().map(|(offset, ..)| offset));
        assert_eq!(offsets, expected, "{undelivered:?}");
    }
}

#[test]
fn a_segment_that_the_leader_lacks_is_taken_from_a_spare_even_after_a_gap() {
    let world = compacted();
    // Compaction does not join segments with such values.
    let large = "x".repeat(600);
    world.put("kept", Some(&large));
    world.put("replaced", Some("old"));
    world.log.roll(NOW).unwrap();
    world.put("replaced", Some("new"));
    world.put("missing on the leader", Some(&large));
    world.roll_and_clean();
    world.put("later", Some("value"));
    let whole = world.all_batches();
    world.log.truncate_fully_to_copy(0, NOW).unwrap();
    world.log.append_as_follower(&whole[0], 0, NOW).unwrap();
    while world.log.append_spare(Undelivered::Segments(2, 4), 0, NOW) {}
    assert_eq!(world.all_batches(), whole[..whole.len() - 1]);
}

#[test]
fn a_compacted_log_takes_a_transaction_from_its_spares_together_with_the_marker() {
    take_transactions_from_spares(|_| {});
}

#[test]
fn the_markers_of_transactions_from_spares_are_found_again_after_a_restart() {
    take_transactions_from_spares(|world| drop(world.restart()));
}

/// `meanwhile` runs after the records were taken from the spares, and before the copy reaches their markers.
fn take_transactions_from_spares(meanwhile: impl Fn(&mut World)) {
    let mut world = compacted();
    for producer in [7, 8] {
        world
            .append(&record(spec(producer, 0, true), "key", Some("value")))
            .unwrap();
    }
    world.log.roll(NOW).unwrap();
    for (producer, commit) in [(7, true), (8, false)] {
        world
            .log
            .append(&marker(producer, 0, commit), &AppendOptions::coordinator(0), NOW)
            .unwrap();
    }
    world.put("later", Some("value"));
    let whole = world.all_batches();
    world.log.truncate_fully_to_copy(0, NOW).unwrap();
    for end in [1, 2] {
        world.log.append_spare(Undelivered::Unknown, 0, NOW);
        assert_eq!(world.log.end_offset(), end);
    }
    meanwhile(&mut world);
    // The leader has removed the first marker, and emptied the second one.
    let emptied = retain::emptied(&Batch::parse(&whole[3]).unwrap().header).to_bytes();
    let fetched = Bytes::from([&emptied[..], &whole[4]].concat());
    assert_ne!(world.log.missed_in(&fetched, NOW), Missed::Outcome);
    world.log.append_as_follower(&fetched, 0, NOW).unwrap();
    assert_eq!(world.all_batches(), whole);
}

#[test]
fn a_log_that_was_once_compacted_takes_only_the_damaged_batch_from_a_spare() {
    let mut world = compacted();
    world.put("damaged on the leader", Some("value"));
    world.put("deleted on the leader", Some("value"));
    world.roll_and_clean();
    world.set(|settings| settings.batches.compacted = false);
    world.log.truncate_fully_to_copy(0, NOW).unwrap();
    world.restart();
    world.log.append_spare(Undelivered::Batch(0), 0, NOW);
    assert_eq!(world.log.end_offset(), 1);
}

#[test]
fn a_compacted_log_gets_past_a_damaged_batch_that_claims_too_many_offsets() {
    let world = compacted();
    world.put("damaged on the leader", Some("value"));
    world.put("hidden behind it", Some("value"));
    world.log.truncate_fully_to_copy(0, NOW).unwrap();
    for end in [1, 2] {
        world.log.append_spare(Undelivered::Batch(0), 0, NOW);
        assert_eq!(world.log.end_offset(), end);
    }
}

#[test]
fn spares_are_kept_while_there_is_room_for_a_few_segments() {
    const MIB: u64 = 1 << 20;
    for (total, free, segment, expected) in [
        (10_000_000, 10_000, 1_024, FreeSpace::Enough),
        (10_000_000, 5_000, 1_024, FreeSpace::Scarce),
        (10_000, 160, 1, FreeSpace::Enough),
        (10_000, 60, 1, FreeSpace::None),
        (100, 5, 1_024, FreeSpace::Enough),
    ] {
        let room = FreeSpace::of(total * MIB, free * MIB, segment << 20);
        assert_eq!(room, expected, "{free} of {total} MiB");
    }
}

#[test]
fn a_hole_is_filled_with_all_intact_batches_of_a_spare() {
    for is_compacted in [false, true] {
        let (mut world, _) = cut_log();
        world.set(|settings| settings.batches.compacted = is_compacted);
        while world.log.append_spare(Undelivered::Unknown, 0, NOW) {}
        world.log.append_spare(Undelivered::Below(9), 0, NOW);
        assert_eq!(world.read_from(5).unwrap(), [5, 6, 8]);
    }
}
