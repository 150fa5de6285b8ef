//! Old files that are put back into a log neither hide its records nor bring removed ones back.

use crate::log::FolderOrigin;
use crate::log::tests::compacting::compacted;
use crate::log::tests::losses::{COUNT, WAYS_TO_STOP, stopped};
use crate::log::tests::world::{Known, NOW, World};
use ottla_records::batch::batches;
use std::fs::File;

#[test]
fn an_old_copy_of_a_closed_segment_is_noticed_even_if_the_sizes_of_the_clean_shutdown_are_lost() {
    let stopped = stopped(true, false);
    let path = &stopped.logs()[1];
    let bytes = std::fs::read(path).unwrap();
    let last = batches(&bytes).last().unwrap();
    std::fs::write(path, &bytes[..bytes.len() - last.size()]).unwrap();
    stopped.follow_a_whole_leader(true, "a closed segment without its last batch");
}

#[test]
fn old_files_on_top_of_a_compacted_log_are_noticed_after_a_power_failure() {
    let mut world = compacted();
    let write_and_roll = |world: &World| {
        world.put("a", Some("value"));
        world.log.roll(NOW).unwrap();
        world.put("b", Some("value"));
        world.log.flush(world.log.end_offset(), NOW).unwrap();
    };
    write_and_roll(&world);
    let read = |name: &String| (world.path(name), std::fs::read(world.path(name)).unwrap());
    let backup = Vec::from_iter(world.names().iter().map(read));
    write_and_roll(&world);
    std::fs::write(world.path("00000000000000000001.timeindex"), "").unwrap();
    backup
        .iter()
        .for_each(|(path, bytes)| std::fs::write(path, bytes).unwrap());
    let report = world.reopen(
        false,
        Known {
            replicated: true,
            ..world.known()
        },
    );
    assert_eq!(report.lost_from, Some(2));
}

#[test]
fn an_old_segment_that_overlaps_another_one_is_repaired() {
    for recovery_point in [0, COUNT] {
        let mut stopped = stopped(false, false);
        stopped.known.recovery_point = recovery_point;
        // An earlier copy of this log was rolled at other offsets.
        let old = stopped.world.path("00000000000000000005.log");
        std::fs::write(&old, stopped.whole[5..20].concat()).unwrap();
        let first = stopped.logs()[0].clone();
        for path in [first, old] {
            // The start verifies recent segments anyway.
            File::open(path).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
        }
        stopped.follow_a_whole_leader(false, &format!("flushed to {recovery_point}"));
    }
}

/// Puts a segment back after compaction has merged it, and opens the log with what `stop` returns.
fn expect_merged_segment_aside(clean: bool, stop: impl FnOnce(&mut World) -> Known) {
    let mut world = compacted();
    for key in ["a", "a", "b"] {
        world.put(key, Some("value"));
        world.log.roll(NOW).unwrap();
    }
    let old = world.path("00000000000000000001.log");
    let backup = std::fs::read(&old).unwrap();
    world.put("a", Some("newer"));
    world.roll_and_clean();
    let known = stop(&mut world);
    assert!(!old.exists());
    std::fs::write(&old, backup).unwrap();
    world.reopen(clean, known);
    let offsets = Vec::from_iter(world.records().iter().map(|record| record.0));
    assert_eq!((offsets, world.first_loss()), (vec![2, 3], None));
    assert!(!old.exists() && old.with_extension("stray").exists());
}

#[test]
fn restored_segments_that_compaction_has_merged_are_set_aside() {
    for replicated in [false, true] {
        for (clean, knows_extent) in WAYS_TO_STOP {
            expect_merged_segment_aside(clean, |world| Known {
                replicated,
                origin: if knows_extent {
                    FolderOrigin::LastProcess
                } else {
                    FolderOrigin::Backup
                },
                extent_at_stop: knows_extent.then(|| world.log.current_extent()),
                ..world.stop()
            });
        }
    }
}

#[test]
fn a_restored_segment_in_a_gap_is_set_aside_after_a_clean_stop() {
    let mut world = compacted();
    for key in ["a", "b"] {
        world.put(key, Some("value"));
        world.log.roll(NOW).unwrap();
    }
    let old = world.path("00000000000000000001.log");
    let backup = std::fs::read(&old).unwrap();
    // This batch fills a segment, which is therefore not merged with the others.
    world.put("b", Some(&"v".repeat(900)));
    world.roll_and_clean();
    let known = Known {
        extent_at_stop: Some(world.log.current_extent()),
        ..world.stop()
    };
    assert!(!old.exists());
    std::fs::write(&old, backup).unwrap();
    world.reopen(true, known);
    assert_eq!(Vec::from_iter(world.records().iter().map(|record| record.0)), [0, 2]);
}

#[test]
fn a_restored_segment_of_deleted_records_does_not_make_a_log_doubtful() {
    let mut stopped = stopped(false, false);
    let first = stopped.logs().swap_remove(0);
    let backup = std::fs::read(&first).unwrap();
    let world = &mut stopped.world;
    world.log.delete_records(COUNT - 1).unwrap();
    assert_eq!(world.log.apply_retention(NOW).unwrap(), 2);
    let known = Known {
        replicated: true,
        log_start: COUNT - 1,
        extent_at_stop: Some(world.log.current_extent()),
        ..world.stop()
    };
    std::fs::write(first, backup).unwrap();
    world.reopen(true, known);
    assert_eq!((world.first_loss(), world.log.log_start()), (None, COUNT - 1));
}

#[test]
fn an_old_copy_of_a_segment_does_not_make_the_start_remove_the_later_ones() {
    let mut stopped = stopped(false, false);
    let first = &stopped.logs()[0];
    std::fs::write(first, stopped.whole[..3].concat()).unwrap();
    let known = Known {
        origin: FolderOrigin::Backup,
        ..Known::flushed_to(0, 0)
    };
    assert_eq!(stopped.world.reopen(false, known).lost_from, Some(3));
    assert_eq!(stopped.world.log.end_offset(), COUNT);
}
