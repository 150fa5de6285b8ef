//! Retention, DeleteRecords, and the deletion of files.

use crate::log::read::ReadError;
use crate::log::tests::world::{Known, NOW, World, batch, transactional};
use crate::log::{AppendOptions, start};
use crate::storage::checksummed;

#[test]
fn retention_removes_old_segments_at_once_and_their_files_later() {
    let mut world = World::small_segments();
    world.fill(20);
    world.now += 10_000;
    world.fill(1);
    world.set(|settings| {
        settings.retention_ms = 5_000;
        settings.file_delete_delay_ms = 60_000;
    });
    let removed = world.log.apply_retention(world.now).unwrap();
    assert!(removed > 1);
    let start = world.log.log_start();
    assert!(start > 0 && start < 21);
    assert!(matches!(world.read_from(0), Err(ReadError::OutOfRange { .. })));
    assert_eq!(world.read_from(start).unwrap(), (start..21).collect::<Vec<_>>());
    let set_aside = |world: &World| {
        world
            .kafkas_names()
            .iter()
            .filter(|name| name.ends_with(".deleted"))
            .count()
    };
    assert!(set_aside(&world) >= removed);
    world.log.delete_expired_files(world.now + 59_999).unwrap();
    assert!(set_aside(&world) >= removed, "not yet");
    world.log.delete_expired_files(world.now + 60_000).unwrap();
    assert_eq!(set_aside(&world), 0);
    world.restart();
    assert_eq!((world.log.log_start(), world.log.end_offset()), (start, 21));
}

#[test]
fn the_last_stable_offset_is_never_below_the_log_start_offset() {
    let mut world = World::new();
    world.append(&transactional(7, 0, 0)).unwrap();
    world.fill(4);
    world.log.delete_records(3).unwrap();
    for _ in 0..2 {
        assert_eq!((world.log.log_start(), world.log.last_stable_offset()), (3, 3));
        world.restart();
    }
}

#[test]
fn retention_can_remove_the_last_segment_without_resetting_offsets() {
    let mut world = World::small_segments();
    world.fill(8);
    world.set(|settings| settings.retention_ms = 5_000);
    world.now += 5_001;
    world.log.apply_retention(world.now).unwrap();
    assert_eq!(
        (world.log.log_start(), world.log.end_offset(), world.log.size()),
        (8, 8, 0)
    );
    world.restart();
    assert_eq!((world.log.log_start(), world.log.end_offset()), (8, 8));
    assert_eq!(world.fill(1), 9);
}

#[test]
fn retention_by_size_keeps_at_least_retention_bytes() {
    let mut world = World::small_segments();
    world.fill(20);
    let segment = std::fs::metadata(world.path("00000000000000000000.log")).unwrap().len();
    let size = world.log.size();
    for (keep, removed) in [(size + 1, 0), (size - segment + 1, 0), (size - segment, 1)] {
        world.set(|settings| settings.retention_bytes = keep as i64);
        assert_eq!(world.log.apply_retention(world.now).unwrap(), removed, "{keep}");
    }
    assert_eq!(world.log.size(), size - segment);
}

#[test]
fn retention_removes_nothing_above_the_high_watermark() {
    let mut world = World::small_segments();
    world.fill(3);
    let options = crate::log::AppendOptions::client(0);
    for _ in 0..10 {
        let records = crate::log::tests::world::batch(&[world.now], 100);
        world.log.append(&records, &options, world.now).unwrap();
    }
    world.set(|settings| settings.retention_ms = 1);
    assert_eq!(world.log.apply_retention(world.now + 1_000).unwrap(), 0);
}

#[test]
fn deleted_records_stay_deleted_after_a_crash() {
    let mut world = World::small_segments();
    world.fill(20);
    assert!(matches!(
        world.log.delete_records(21),
        Err(ReadError::OutOfRange { .. })
    ));
    assert_eq!(world.log.delete_records(11).unwrap(), 11);
    assert_eq!(world.log.delete_records(4).unwrap(), 11, "never back");
    // No checkpoint was written since, so the new start must be in the partition's own files.
    world.crash();
    assert_eq!(world.log.log_start(), 11);
    assert_eq!(world.read_from(11).unwrap(), (11..20).collect::<Vec<_>>());
    assert!(
        world.log.apply_retention(world.now).unwrap() > 0,
        "segments below the start go"
    );
    assert_eq!(world.log.delete_records(-1).unwrap(), 20);
    world.crash();
    assert_eq!((world.log.log_start(), world.log.end_offset()), (20, 20));
    assert_eq!(world.fill(1), 21);
}

#[test]
fn a_flush_is_not_disturbed_by_files_that_are_removed_meanwhile() {
    let mut world = World::small_segments();
    world.fill(20);
    let before = world.log.segments();
    world.log.segments().close_files();
    world.set(|settings| settings.retention_ms = 0);
    world.log.apply_retention(world.now + 1).unwrap();
    world.log.delete_expired_files(world.now + 100_000).unwrap();
    world.log.flush_segments(&before, (0, 20), false).unwrap();
    // A missing file of a current segment is an error.
    let segments = world.log.segments();
    world.fill(1);
    world.log.segments().close_files();
    std::fs::remove_file(world.path("00000000000000000020.log")).unwrap();
    assert!(world.log.flush_segments(&segments, (20, 21), false).is_err());
}

#[test]
fn a_truncation_leaves_the_files_of_deletions_and_compactions_alone() {
    let world = World::new();
    world.fill(5);
    let paths = ["deleted", "cleaned", "swap"].map(|suffix| world.path(&format!("{:020}.log.{suffix}", 0)));
    for path in &paths {
        std::fs::write(path, b"").unwrap();
    }
    world.log.truncate_to(3, world.now).unwrap();
    assert_eq!(world.log.end_offset(), 3);
    assert!(paths.iter().all(|path| path.exists()), "{:?}", world.names());
}

#[test]
fn a_flipped_bit_in_the_stored_log_start_offset_deletes_nothing() {
    let mut world = World::new();
    world.fill(9);
    world.log.delete_records(2).unwrap();
    let path = world.path(".ottla_start.deleted");
    let mut bytes = std::fs::read(&path).unwrap();
    let digit = String::from_utf8_lossy(&bytes).find("02 ").unwrap() + 1;
    bytes[digit] ^= 4;
    std::fs::write(path, bytes).unwrap();
    world.crash();
    assert!(world.log.log_start() <= 2);
}

#[test]
fn the_stored_log_start_offset_of_another_partition_deletes_nothing() {
    for (case, has_checksum, expected) in [
        ("another partition", true, (0, Some(0))),
        ("a flipped bit", false, (0, None)),
    ] {
        let mut world = World::new();
        world.fill(9);
        world.log.delete_records(2).unwrap();
        let path = world.path(".ottla_start.deleted");
        let change = |text: String| text.replacen(" 0\n", " 1\n", 1);
        let bytes = if has_checksum {
            checksummed::encode(&change(checksummed::read(&path).unwrap().unwrap()))
        } else {
            change(std::fs::read_to_string(&path).unwrap()).into()
        };
        std::fs::write(path, bytes).unwrap();
        let known = Known {
            replicated: true,
            ..Known::flushed_to(9, 9)
        };
        world.reopen(false, known);
        assert_eq!(
            (world.log.log_start(), world.log.integrity.doubtful_from()),
            expected,
            "{case}"
        );
        assert!(!world.log.integrity.needs_repair(), "{case}");
    }
}

#[test]
fn deleted_records_do_not_count_as_flushed() {
    let world = World::new();
    world.fill(9);
    world.log.delete_records(5).unwrap();
    assert_eq!(world.log.recovery_point(), 0);
}

#[test]
fn a_stored_log_start_offset_that_the_leader_epochs_contradict_deletes_nothing() {
    let mut world = World::new();
    world.fill(9);
    world
        .log
        .folder
        .note_start(start::StoredStart::new(5, None, 5))
        .unwrap();
    world.crash();
    assert_eq!(world.log.log_start(), 0);
}

#[test]
fn a_follower_deletes_only_what_its_leader_has_deleted() {
    let mut world = World::small_segments();
    world.fill(20);
    world.set(|settings| (settings.retention_ms, settings.retention_bytes) = (5_000, 1));
    world.now += 10_000;
    world.log.set_follower(true);
    world.fill(1);
    assert_eq!(world.log.apply_retention(world.now).unwrap(), 0);
    world.now += 10_000;
    world.log.advance_log_start(21).unwrap();
    world.log.apply_retention(world.now).unwrap();
    assert_eq!(world.log.size(), 0);
}

#[test]
fn uncommitted_records_do_not_count_towards_the_size_limit() {
    let mut world = World::small_segments();
    world.set(|settings| settings.retention_bytes = 2_000);
    world.fill(11);
    for _ in 0..20 {
        world
            .log
            .append(&batch(&[NOW], 100), &AppendOptions::client(0), NOW)
            .unwrap();
    }
    assert_eq!(world.log.apply_retention(NOW).unwrap(), 0);
    world.log.advance_high_watermark(18);
    assert_eq!(world.log.apply_retention(NOW).unwrap(), 1);
}

#[test]
fn a_shortened_time_index_does_not_let_fresh_records_expire() {
    for is_active in [false, true] {
        let mut world = World::with(|settings| (settings.index_interval_bytes, settings.retention_ms) = (1, 5_000));
        for age in [9_000, 8_000, 0, 9_000, 7_000] {
            world.append(&batch(&[NOW - age], 100)).unwrap();
        }
        if !is_active {
            world.log.roll(NOW).unwrap();
        }
        let known = world.stop();
        let path = world.path("00000000000000000000.timeindex");
        std::fs::write(&path, &std::fs::read(&path).unwrap()[..12]).unwrap();
        world.reopen(true, known);
        if is_active {
            world.append(&batch(&[NOW - 6_000], 100)).unwrap();
            world.log.roll(NOW).unwrap();
        }
        assert_eq!(world.log.apply_retention(NOW).unwrap(), 0);
        let modified = world.log.segments()[0].modified().unwrap();
        assert_eq!(world.log.apply_retention(modified + 5_001).unwrap(), 1);
    }
}
