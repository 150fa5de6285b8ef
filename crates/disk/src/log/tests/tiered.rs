//! Logs whose first records are only in remote storage.

use crate::log::tests::producing::recognized;
use crate::log::tests::world::{NOW, World, marker, produced, transactional};
use crate::log::{AppendOptions, ReadError, Tiering};

fn tiered() -> World {
    let mut world = World::small_segments();
    world.set(|settings| (settings.tiering, settings.local_retention_bytes) = (Tiering::Copying, 0));
    world
}

/// Acts as if the first local segment was copied, and returns its end.
fn offload(world: &World) -> i64 {
    let end = world.log.next_to_copy().unwrap().0.end;
    world.log.set_copied_end(end, Some(0));
    assert_eq!(world.log.apply_retention(NOW).unwrap(), 1);
    end
}

#[test]
fn local_retention_removes_only_what_is_copied_and_keeps_the_log_start() {
    let mut world = tiered();
    let end = world.fill(30);
    world.log.set_copied_end(end, Some(1));
    assert_eq!(world.log.apply_retention(NOW).unwrap(), 0, "a copy of another epoch");
    let local_start = offload(&world);
    world.log.delete_records(1).unwrap();
    for reopen in [World::crash, World::restart] {
        assert_eq!(reopen(&mut world).warnings, [""; 0]);
        assert_eq!((world.log.log_start(), world.log.local_start()), (1, local_start));
        assert!(matches!(world.read_from(0), Err(ReadError::OutOfRange { .. })));
        assert!(matches!(world.read_from(1), Err(ReadError::Tiered)));
        assert_eq!(world.log.epochs.at(1), Some(0));
    }
}

#[test]
fn a_truncation_into_the_tier_does_not_move_the_log_start() {
    let world = tiered();
    world.fill(30);
    world.log.truncate_to(offload(&world) - 1, NOW).unwrap();
    assert_eq!(
        [
            world.log.log_start(),
            world.log.offsets.copied_end(),
            world.log.end_offset()
        ],
        [0; 3]
    );
}

#[test]
fn a_damaged_segment_is_not_copied() {
    let world = tiered();
    world.fill(30);
    let (offsets, size) = world.log.next_to_copy().unwrap();
    assert_eq!(world.log.prepare_copy(offsets.clone(), NOW).unwrap().size, size);
    let path = world.log.segments()[0].log_path();
    let mut bytes = std::fs::read(&path).unwrap();
    bytes[size as usize - 1] ^= 1;
    std::fs::write(path, bytes).unwrap();
    assert!(matches!(world.log.prepare_copy(offsets, NOW), Err(ReadError::Corrupt)));
}

#[test]
fn a_replica_that_begins_after_the_tier_knows_the_transactions_that_are_open_there() {
    let (leader, mut follower) = (tiered(), tiered());
    leader.append(&transactional(7, 0, 0)).unwrap();
    leader.fill(30);
    let start = leader.log.segments()[1].base_offset;
    follower
        .log
        .start_after_tier(&leader.log.boundary_at(start, NOW).unwrap(), NOW)
        .unwrap();
    follower.crash();
    assert_eq!((follower.log.log_start(), follower.log.end_offset()), (0, start));
    follower
        .log
        .append(&marker(7, 0, false), &AppendOptions::coordinator(0), NOW)
        .unwrap();
    assert_eq!(
        follower.log.segments().aborted_transactions(0, 1).unwrap()[0].first_offset,
        0
    );
}

#[test]
fn retries_of_batches_in_the_tier_are_recognized_even_if_their_timestamps_are_old() {
    let (mut leader, follower) = (tiered(), tiered());
    leader.now += 2 * leader.settings.producer_id_expiration_ms;
    for sequence in 0..7 {
        leader.append(&produced(5, 0, sequence)).unwrap();
    }
    leader.fill(30);
    let boundary = leader.log.boundary_at(offload(&leader), leader.now).unwrap();
    follower.log.start_after_tier(&boundary, leader.now).unwrap();
    let now = leader.now;
    for mut world in [leader, follower] {
        world.now = now;
        world.restart();
        world.log.expire_producers(now);
        assert_eq!(recognized(&world, 0..7), [2, 3, 4, 5, 6]);
    }
}

#[test]
fn a_timestamp_in_the_future_does_not_keep_a_copied_segment_on_the_local_disk() {
    const HOUR: i64 = 3_600_000;
    let mut world = World::small_segments();
    world.set(|settings| (settings.tiering, settings.local_retention_ms) = (Tiering::Copying, HOUR));
    // The file has the real time, so the record needs a timestamp that is later than that.
    world.now = 10 * NOW;
    world.fill(30);
    let written = world.log.segments()[0].modified().unwrap();
    assert_eq!(world.log.apply_retention(written + 2 * HOUR).unwrap(), 0, "not copied");
    let end = world.log.next_to_copy().unwrap().0.end;
    world.log.set_copied_end(end, Some(0));
    assert_eq!(world.log.apply_retention(written + HOUR).unwrap(), 0);
    assert_eq!(world.log.apply_retention(written + HOUR + 1).unwrap(), 1);
}
