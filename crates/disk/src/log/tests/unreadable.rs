//! Damage that shows only while a log is open: to a reader, to retention or to a truncation.

use crate::log::AppendOptions;
use crate::log::tests::compacting::compacted;
use crate::log::tests::losses::{COUNT, PAGE, lose_page, stopped};
use crate::log::tests::world::{NOW, World, batch_of, marker, transactional, unverified};
use bytes::Bytes;
use ottla_records::build::BatchSpec;
use ottla_types::Offset;
use std::fs::{File, OpenOptions};
use std::os::unix::fs::FileExt;

#[test]
fn a_log_is_repaired_even_if_its_first_batch_header_is_damaged() {
    let mut stopped = stopped(true, true);
    lose_page(&stopped.logs()[0], 0);
    stopped.world.reopen(true, stopped.known);
    assert!(stopped.world.log.verify(0..COUNT, 1, true).unwrap().is_damaged);
    stopped
        .world
        .expect_damage(0..PAGE.div_ceil(stopped.whole[0].len() as u64) as Offset);
    let intact = stopped.world.replica_with(&stopped.whole);
    stopped.world.expect_repair(&intact);
}

#[test]
fn a_truncation_that_replays_a_damaged_marker_marks_the_damage() {
    let mut world = World::new();
    world.log.append(&transactional(5, 0, 0), &unverified(), NOW).unwrap();
    let marker_at = world.log.size();
    world
        .log
        .append(&marker(5, 0, true), &AppendOptions::coordinator(0), NOW)
        .unwrap();
    world.fill(2);
    let intact = world.replica_with(&world.all_batches()[..3]);
    let file = File::options().write(true).open(world.path("00000000000000000000.log"));
    // The last byte of the producer id.
    file.unwrap().write_all_at(&[6], marker_at + 50).unwrap();
    world.log.truncate_to(3, NOW).unwrap();
    world.expect_damage(0..3);
    world.expect_repair(&intact);
}

#[test]
fn records_in_or_behind_a_damaged_header_do_not_expire_with_older_ones() {
    // The magic byte, or a high byte of the largest timestamp.
    for field in [16, 37] {
        let mut world = World::with(|settings| settings.retention_ms = 1_000);
        for timestamp in [NOW - 5_000, NOW, NOW - 5_000] {
            world.append(&batch_of(BatchSpec::default(), &[timestamp], 10)).unwrap();
        }
        let second = world.all_batches()[0].len() as u64;
        let known = world.stop();
        let file = OpenOptions::new()
            .write(true)
            .open(world.path("00000000000000000000.log"))
            .unwrap();
        world.reopen(true, known);
        file.write_all_at(&[0], second + field).unwrap();
        file.set_modified(std::time::UNIX_EPOCH + std::time::Duration::from_millis(NOW as u64))
            .unwrap();
        assert_eq!(world.log.apply_retention(NOW).unwrap(), 0);
        if field == 16 {
            assert!(
                world
                    .log
                    .offset_for_timestamp(NOW)
                    .is_err_and(|error| error.is_damage())
            );
        }
        assert_eq!(world.log.apply_retention(NOW + 2_000).unwrap(), 1);
    }
}

#[test]
fn a_segment_file_that_is_deleted_while_the_log_is_open_counts_as_damage() {
    for is_retention_first in [false, true] {
        let mut stopped = stopped(true, true);
        stopped.world.reopen(true, stopped.known);
        std::fs::remove_file(&stopped.logs()[0]).unwrap();
        let log = &stopped.world.log;
        if is_retention_first {
            assert_eq!(log.apply_retention(NOW).unwrap(), 0);
        }
        assert!(log.read(1, 1, true, COUNT).is_err_and(|error| error.is_damage()));
        assert!(log.verify(1..COUNT, 1, true).unwrap().is_damaged);
        stopped.world.expect_damage(1..log.segment_end(0));
        let intact = stopped.world.replica_with(&stopped.whole);
        stopped.world.expect_repair(&intact);
    }
}

#[test]
fn a_deleted_segment_file_expires_with_the_next_segment() {
    let mut world = World::small_segments();
    world.fill(COUNT);
    world.restart();
    std::fs::remove_file(world.path("00000000000000000000.log")).unwrap();
    let next = File::open(world.log.segments()[1].log_path()).unwrap();
    next.set_modified(std::time::UNIX_EPOCH).unwrap();
    world.set(|settings| settings.retention_ms = 1_000);
    assert_eq!(world.log.apply_retention(NOW).unwrap(), 1);
}

#[test]
#[cfg(target_os = "linux")]
fn a_bad_sector_does_not_stop_retention() {
    let mut stopped = stopped(true, true);
    stopped.world.reopen(true, stopped.known);
    let first = stopped.logs().remove(0);
    std::fs::remove_file(&first).unwrap();
    // The first pages of this file cannot be read, with the same error as a bad sector.
    std::os::unix::fs::symlink("/proc/self/mem", &first).unwrap();
    let log = &stopped.world.log;
    assert!(log.read(0, 1, true, COUNT).is_err_and(|error| error.is_damage()));
    assert_eq!(log.apply_retention(NOW).unwrap(), 0);
    assert!(log.apply_retention(i64::MAX).unwrap() > 0);
}

#[test]
fn a_flipped_bit_in_a_base_offset_is_neither_copied_nor_skipped() {
    let mut stopped = stopped(true, true);
    let path = stopped.logs().remove(0);
    let mut bytes = std::fs::read(&path).unwrap();
    let third = 2 * stopped.whole[0].len();
    bytes[third + 5] ^= 1;
    std::fs::write(path, &bytes).unwrap();
    for length in [bytes.len(), third / 2 * 3] {
        let follower = World::new();
        follower
            .log
            .append_as_follower(&Bytes::copy_from_slice(&bytes[..length]), 0, NOW)
            .unwrap();
        assert_eq!(follower.log.end_offset(), 2);
    }
    stopped.world.reopen(true, stopped.known);
    let log = &stopped.world.log;
    assert!(log.read(2, 1, true, COUNT).is_err_and(|error| error.is_damage()));
    assert_eq!(log.skip_damage(2).unwrap(), 3);
    assert_eq!(log.read(3, 1, true, COUNT).unwrap().first_offset, 3);
}

#[test]
fn damage_that_is_found_from_a_later_gap_is_fenced_off_at_its_own_offsets() {
    let mut world = compacted();
    for key in ["a", "b", "c", "d"] {
        world.put(key, Some("value"));
    }
    world.log.roll(NOW).unwrap();
    world.put("d", Some("value"));
    world.set(|settings| settings.segment_bytes = 300);
    world.roll_and_clean();
    let second = world.all_batches()[0].len() as u64;
    let file = File::options().write(true).open(world.path("00000000000000000000.log"));
    // The base offset 1 becomes 0.
    file.unwrap().write_all_at(&[0], second + 7).unwrap();
    assert_eq!(world.log.skip_damage(3).unwrap(), 4);
    assert!(world.read_from(1).is_err_and(|error| error.is_damage()));
    assert_eq!(world.read_from(2).unwrap(), [2, 4]);
}

#[test]
fn a_base_offset_that_is_too_low_does_not_fence_off_the_batches_before_it() {
    let mut world = World::small_segments();
    world.fill(5);
    let size = world.all_batches()[0].len() as u64;
    world.restart();
    let file = File::options().write(true).open(world.path("00000000000000000000.log"));
    // The base offset 3 becomes 2.
    file.unwrap().write_all_at(&[2], 3 * size + 7).unwrap();
    assert_eq!(world.log.skip_damage(3).unwrap(), 4);
    assert_eq!(world.log.read(0, 1, true, 5).unwrap().first_offset, 0);
}

#[test]
fn a_truncation_that_meets_damage_marks_it() {
    // The magic byte or the base offset, near the cut or only among the batches that tell the state of producers.
    for (field, distance) in [(16, 2), (5, 2), (16, 8)] {
        let mut stopped = stopped(false, true);
        let log = &stopped.world.log;
        let first = log.segment_start(COUNT - 1);
        let file = OpenOptions::new()
            .write(true)
            .open(stopped.logs().pop().unwrap())
            .unwrap();
        let batch = (COUNT - 1 - distance - first) as u64 * stopped.whole[0].len() as u64;
        file.write_all_at(&[6], batch + field).unwrap();
        log.truncate_to(COUNT - 1, NOW).unwrap();
        stopped.world.expect_damage(first..COUNT - 1);
        stopped.whole.pop();
        let intact = stopped.world.replica_with(&stopped.whole);
        stopped.world.expect_repair(&intact);
    }
}

#[test]
fn a_flipped_bit_in_the_base_offset_of_one_of_the_latest_batches_is_found() {
    let stopped = stopped(false, true);
    let file = OpenOptions::new()
        .write(true)
        .open(stopped.logs().pop().unwrap())
        .unwrap();
    let log = &stopped.world.log;
    let first = log.segment_start(COUNT - 1);
    let slice = log.read(first, 1, true, COUNT).unwrap();
    assert!(!slice.has_wrong_offset());
    file.write_all_at(&[1], 5).unwrap();
    assert!(slice.has_wrong_offset());
}
