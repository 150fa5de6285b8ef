//! A start finds the records that a replica has lost. It claims none of them until it has got them from another one.

use crate::log::tests::compacting::{LIMITS, compacted, record, spec};
use crate::log::tests::replicas::IN_SYNC;
use crate::log::tests::world::{Known, NOW, TOPIC_ID, World, batch_of, marker, transactional};
use crate::log::{AppendOptions, Log, LogLocation};
use bytes::Bytes;
use ottla_records::batch::batches;
use ottla_records::build::BatchSpec;
use ottla_types::Offset;
use std::fs::{File, OpenOptions};
use std::os::unix::fs::FileExt;
use std::path::PathBuf;

pub const COUNT: i64 = 40;
pub const PAGE: u64 = 4096;

/// Whether the shutdown was clean, and whether the extent of the log is known.
pub const WAYS_TO_STOP: [(bool, bool); 3] = [(true, true), (false, true), (false, false)];

/// A closed or killed log with segments of three pages, and the content that it had.
pub struct Stopped {
    pub world: World,
    pub known: Known,
    pub whole: Vec<Bytes>,
}

pub fn stopped(clean: bool, knows_extent: bool) -> Stopped {
    let mut world = World::with(|settings| settings.segment_bytes = 3 * PAGE as u32);
    for _ in 0..COUNT {
        world.append(&batch_of(BatchSpec::default(), &[NOW], 700)).unwrap();
    }
    let whole = world.all_batches();
    let known = if clean { world.stop() } else { world.known() };
    let known = Known {
        replicated: true,
        extent_at_stop: knows_extent.then(|| world.log.current_extent()),
        ..known
    };
    Stopped { world, known, whole }
}

impl Stopped {
    pub fn logs(&self) -> Vec<PathBuf> {
        let names = self.world.names().into_iter().filter(|name| name.ends_with(".log"));
        names.map(|name| self.world.path(&name)).collect()
    }

    /// Opens the log twice, as if the first process had ended before it could copy anything. Then follows a leader that
    /// has all records, and repairs the damage from it.
    pub fn follow_a_whole_leader(mut self, clean: bool, case: &str) {
        self.world.reopen(clean, self.known);
        let known = Known {
            replicated: true,
            ..self.world.stop()
        };
        self.world.reopen(true, known);
        let world = &self.world;
        let intact = self.world.replica_with(&self.whole);
        let claimed = world.log.integrity.doubtful_from().unwrap_or(world.log.end_offset());
        assert!(
            claimed < COUNT || world.log.integrity.is_damaged(),
            "{case}: it claims what it does not have"
        );
        for offset in world.log.log_start()..claimed {
            let read = world.log.read(offset, 1, true, claimed);
            if world.log.integrity.damage_in(offset..offset + 1).is_some() {
                assert!(read.is_err_and(|error| error.is_damage()), "{case}: {offset}");
            } else {
                assert!(
                    read.unwrap().bytes().unwrap() == self.whole[offset as usize],
                    "{case}: {offset}"
                );
            }
        }
        world.log.follow(NOW).unwrap();
        assert_eq!(
            (world.log.integrity.doubtful_from(), world.log.end_offset()),
            (None, claimed),
            "{case}"
        );
        world.repair_from(&intact, IN_SYNC).expect(case);
        for batch in &self.whole[claimed as usize..] {
            world.log.append_as_follower(batch, 0, NOW).unwrap();
        }
        self.world.expect_same_as(&intact, case);
    }
}

pub fn lose_page(path: &PathBuf, index: u64) {
    let file = OpenOptions::new().write(true).open(path).unwrap();
    file.write_all_at(&[0; PAGE as usize], index * PAGE).unwrap();
}

pub fn halve(path: &PathBuf) {
    let file = OpenOptions::new().write(true).open(path).unwrap();
    file.set_len(file.metadata().unwrap().len() / 2).unwrap();
}

#[test]
fn records_that_a_replica_has_lost_are_copied_again_from_the_leader() {
    type Harm = fn(&Stopped);
    let harms: [(&str, Harm); 8] = [
        ("a bit of the last batch's offset", |stopped| {
            let path = stopped.logs().pop().unwrap();
            let mut bytes = std::fs::read(&path).unwrap();
            let last = bytes.len() - batches(&bytes).last().unwrap().size();
            bytes[last + 6] ^= 1;
            std::fs::write(path, bytes).unwrap();
        }),
        ("all .log files", |stopped| {
            stopped
                .logs()
                .iter()
                .for_each(|path| std::fs::remove_file(path).unwrap());
        }),
        ("the first .log file", |stopped| {
            std::fs::remove_file(&stopped.logs()[0]).unwrap()
        }),
        ("a .log file in the middle", |stopped| {
            std::fs::remove_file(&stopped.logs()[1]).unwrap();
        }),
        ("half of the last .log file", |stopped| {
            halve(stopped.logs().last().unwrap())
        }),
        ("half of a .log file in the middle", |stopped| halve(&stopped.logs()[1])),
        ("the contents of a .log file", |stopped| {
            std::fs::write(&stopped.logs()[1], b"").unwrap();
        }),
        ("the id of the topic", |stopped| {
            std::fs::remove_file(stopped.world.path("partition.metadata")).unwrap();
        }),
    ];
    for (clean, knows_extent) in WAYS_TO_STOP {
        for (case, harm) in harms {
            let stopped = stopped(clean, knows_extent);
            harm(&stopped);
            let case = format!("{case}, clean: {clean}, extent known: {knows_extent}");
            stopped.follow_a_whole_leader(clean, &case);
        }
    }
    let stopped = stopped(false, false);
    lose_page(&stopped.logs()[1], 1);
    stopped.follow_a_whole_leader(false, "a page in the middle");
}

#[test]
fn a_complete_log_is_not_suspected_of_missing_records() {
    for (clean, knows_extent) in WAYS_TO_STOP {
        let Stopped {
            mut world,
            known,
            whole,
        } = stopped(clean, knows_extent);
        world.reopen(clean, known);
        let case = format!("clean: {clean}, extent known: {knows_extent}");
        assert_eq!(world.first_loss(), None, "{case}");
        assert_eq!(world.all_batches(), whole);
    }
}

#[test]
fn the_log_start_offset_of_the_checkpoint_counts_unless_the_first_leader_epoch_begins_earlier() {
    for (first_epoch, start) in [(3, 0), (5, 5), (8, 5)] {
        let mut stopped = stopped(true, false);
        let epochs = format!("0\n1\n0 {first_epoch}\n");
        std::fs::write(stopped.world.path("leader-epoch-checkpoint"), epochs).unwrap();
        let known = Known {
            log_start: 5,
            replicated: true,
            ..Known::flushed_to(COUNT, COUNT)
        };
        stopped.world.reopen(false, known);
        assert_eq!(stopped.world.log.log_start(), start, "{first_epoch}");
    }
}

#[test]
fn compaction_of_the_first_records_does_not_change_the_log_start_offset() {
    let mut world = World::new();
    let spec = BatchSpec {
        base_offset: 900,
        ..BatchSpec::default()
    };
    world
        .log
        .append_as_follower(&batch_of(spec, &[NOW], 10), 0, NOW)
        .unwrap();
    assert_eq!(world.log.log_start(), 0);
    for clean in [true, false] {
        let known = world.stop();
        world.reopen(clean, known);
        assert_eq!(world.log.log_start(), 0, "clean: {clean}");
        assert_eq!(world.read_from(100).unwrap(), [900], "clean: {clean}");
    }
}

/// A compacted log with gaps. Nothing of it was flushed before its broker was killed.
fn killed_after_compaction() -> (World, Known) {
    let world = compacted();
    for round in 0..60 {
        // Keeps at least one record in each segment.
        let key = if round % 4 == 0 { round } else { 1 };
        world.put(&format!("key-{key}"), Some("a value of some length"));
    }
    world.roll_and_clean();
    for _ in 0..3 {
        world.put("last", Some("one"));
    }
    let known = Known {
        replicated: true,
        extent_at_stop: Some(world.log.current_extent()),
        ..world.known()
    };
    (world, known)
}

#[test]
fn offset_gaps_left_by_compaction_do_not_count_as_lost_records() {
    for knows_extent in [true, false] {
        let (mut world, known) = killed_after_compaction();
        let known = Known {
            extent_at_stop: known.extent_at_stop.filter(|_| knows_extent),
            ..known
        };
        world.reopen(false, known);
        assert_eq!(world.first_loss(), None, "extent known: {knows_extent}");
    }
}

#[test]
fn segments_that_compaction_has_emptied_do_not_count_as_lost_after_a_power_failure() {
    for is_still_compacted in [true, false] {
        let mut world = compacted();
        for _ in 0..60 {
            world.put("same", Some("a value of some length"));
        }
        world.roll_and_clean();
        assert_eq!(std::fs::read(world.path("00000000000000000000.log")).unwrap(), b"");
        world.set(|settings| settings.batches.compacted = is_still_compacted);
        let known = Known {
            replicated: true,
            ..world.known()
        };
        world.reopen(false, known);
        assert_eq!(world.first_loss(), None, "{is_still_compacted}");
    }
}

#[test]
fn a_missing_segment_of_a_compacted_log_is_detected() {
    let (mut world, known) = killed_after_compaction();
    for _ in 0..60 {
        world.put("last", Some("a value of some length"));
    }
    let intact = world.replica();
    let names = world.names();
    let mut logs = names.iter().filter_map(|name| name.strip_suffix(".log"));
    let lost = logs.nth_back(1).unwrap();
    for name in names.iter().filter(|name| name.starts_with(lost)) {
        std::fs::remove_file(world.path(name)).unwrap();
    }
    world.reopen(
        false,
        Known {
            extent_at_stop: None,
            ..known
        },
    );
    let base: Offset = lost.parse().unwrap();
    // The segment was not flushed, so the log ends before it.
    assert!(world.log.integrity.is_end_unproven());
    world.log.follow(NOW).unwrap();
    assert_eq!(world.log.end_offset(), base);
    assert!(intact.all_batches().starts_with(&world.all_batches()));
}

#[test]
fn a_flushed_segment_of_a_compacted_log_is_missed_after_a_power_failure() {
    for (loses_segment, loses_list) in [(false, false), (true, false), (true, true)] {
        let (mut world, mut known) = killed_after_compaction();
        for _ in 0..60 {
            world.put("last", Some("a value of some length"));
        }
        world.log.flush(world.log.end_offset(), NOW).unwrap();
        (known.recovery_point, known.extent_at_stop) = (world.log.recovery_point(), None);
        let intact = world.replica();
        let names = world.names();
        let mut logs = names.iter().filter_map(|name| name.strip_suffix(".log"));
        let lost = logs.nth_back(1).unwrap();
        let base: Offset = lost.parse().unwrap();
        let offsets = base..world.log.segment_end(base);
        for name in names.iter().filter(|name| loses_segment && name.starts_with(lost)) {
            std::fs::remove_file(world.path(name)).unwrap();
        }
        if loses_list {
            std::fs::remove_file(world.path(".ottla_manifest.deleted")).unwrap();
        }
        world.reopen(false, known);
        if loses_segment {
            assert!(
                world.log.integrity.damaged_ranges().contains(&offsets),
                "list lost: {loses_list}"
            );
            assert!(world.read_from(base).is_err_and(|error| error.is_damage()));
            world.expect_repair(&intact);
        }
        assert_eq!(world.first_loss(), None);
    }
}

#[test]
fn a_compacted_leader_remembers_which_segment_it_has_lost_until_it_is_repaired() {
    let mut world = compacted();
    for key in 0..60 {
        world.put(&format!("key-{key}"), Some("a value of some length"));
    }
    world.log.flush(world.log.end_offset(), NOW).unwrap();
    let intact = world.replica();
    let [lost, next] = [1, 2].map(|index| world.log.segments()[index].base_offset);
    std::fs::remove_file(world.path(&format!("{lost:020}.log"))).unwrap();
    for _ in 0..2 {
        let known = Known {
            replicated: true,
            ..Known::flushed_to(60, 60)
        };
        world.reopen(false, known);
        world.expect_damage(lost..next);
        world.log.lead(NOW);
        world.expect_damage(lost..next);
        assert_eq!(world.read_from(next).unwrap(), Vec::from_iter(next..60));
    }
    world.expect_repair(&intact);
}

#[test]
fn compaction_does_not_merge_the_segments_on_both_sides_of_a_hole() {
    let mut world = compacted();
    for key in 0..60 {
        world.put(&format!("key-{key}"), Some("a value of some length"));
    }
    world.log.flush(world.log.end_offset(), NOW).unwrap();
    let [lost, next] = [1, 2].map(|index| world.log.segments()[index].base_offset);
    std::fs::remove_file(world.path(&format!("{lost:020}.log"))).unwrap();
    world.settings.segment_bytes = 100_000;
    let known = Known {
        replicated: true,
        ..Known::flushed_to(60, 60)
    };
    world.reopen(false, known);
    world.log.roll(NOW).unwrap();
    let before = world.names();
    assert!(world.clean_with(&LIMITS).is_err());
    assert_eq!(world.names(), before);
    world.expect_damage(lost..next);
}

#[test]
fn a_flushed_segment_of_a_compacted_log_that_ends_with_an_earlier_batch_is_missed_after_a_power_failure() {
    let mut world = compacted();
    for key in 0..60 {
        world.put(&format!("key-{key}"), Some("a value of some length"));
    }
    world.log.flush(world.log.end_offset(), NOW).unwrap();
    let known = Known {
        replicated: true,
        ..Known::flushed_to(60, 60)
    };
    let intact = world.replica();
    let first_batch = world.all_batches()[0].len() as u64;
    let file = File::options().write(true).open(world.path("00000000000000000000.log"));
    file.unwrap().set_len(first_batch).unwrap();
    world.reopen(false, known);
    let next = world.log.segments()[1].base_offset;
    world.expect_damage(1..next);
    world.expect_repair(&intact);
}

#[test]
fn a_compacted_log_that_loses_its_empty_first_segment_is_repaired() {
    for loses_list in [false, true] {
        let mut world = compacted();
        for _ in 0..60 {
            world.put("same", Some("a value of some length"));
        }
        world.roll_and_clean();
        let intact = world.replica();
        let next = world.log.segment_end(0);
        let first = "00000000000000000000";
        assert_eq!(std::fs::read(world.path(&format!("{first}.log"))).unwrap(), b"");
        let known = Known {
            replicated: true,
            extent_at_stop: Some(world.log.current_extent()),
            ..world.stop()
        };
        for name in world.names().iter().filter(|name| name.starts_with(first)) {
            std::fs::remove_file(world.path(name)).unwrap();
        }
        if loses_list {
            std::fs::remove_file(world.path(".ottla_manifest.deleted")).unwrap();
        }
        world.reopen(true, known);
        assert!(
            world
                .log
                .integrity
                .damage_in(0..1)
                .is_some_and(|range| range.end >= next),
            "list lost: {loses_list}"
        );
        assert!(world.read_from(0).is_err_and(|error| error.is_damage()));
        world.expect_repair(&intact);
    }
}

#[test]
fn a_lost_end_of_a_compacted_log_is_detected_if_its_former_size_is_known() {
    let (mut world, known) = killed_after_compaction();
    let last = world.names().into_iter().rfind(|name| name.ends_with(".log")).unwrap();
    let base: Offset = last.trim_end_matches(".log").parse().unwrap();
    std::fs::write(world.path(&last), b"").unwrap();
    world.reopen(false, known);
    // The lost records may have been in any gap, so the log may be doubtful from an earlier one on.
    assert!(world.log.integrity.doubtful_from().is_some_and(|from| from <= base));
}

#[test]
fn a_log_that_lacks_its_last_segments_has_no_gap_after_it_is_copied_again() {
    let Stopped { mut world, known, .. } = stopped(false, false);
    let logs: Vec<PathBuf> = world
        .names()
        .into_iter()
        .filter(|name| name.ends_with(".log"))
        .map(|name| world.path(&name))
        .collect();
    let [.., before, last] = logs.as_slice() else {
        panic!("there are several segments")
    };
    std::fs::write(before, b"").unwrap();
    std::fs::remove_file(last).unwrap();
    world.reopen(false, known);
    let end = world.log.end_offset();
    assert!(world.log.integrity.is_end_unproven());
    assert_eq!(world.read_from(0).unwrap(), Vec::from_iter(0..end));
}

#[test]
fn a_compacted_log_whose_first_segment_is_gone_is_repaired_from_its_start() {
    let (mut world, mut known) = killed_after_compaction();
    world.log.flush(world.log.end_offset(), NOW).unwrap();
    known.recovery_point = world.log.recovery_point();
    let intact = world.replica();
    let next = world.log.segment_end(0);
    std::fs::remove_file(world.path("00000000000000000000.log")).unwrap();
    world.reopen(false, known);
    world.expect_damage(0..next);
    world.expect_repair(&intact);
}

#[test]
fn lost_transaction_indexes_are_rebuilt_even_without_producer_snapshots() {
    for (clean, knows_extent) in WAYS_TO_STOP {
        for is_compacted in [true, false] {
            let mut world = World::with(|settings| settings.batches.compacted = is_compacted);
            world.append(&record(spec(5, 0, true), "a", Some("aborted"))).unwrap();
            let options = AppendOptions::coordinator(0);
            world.log.append(&marker(5, 0, false), &options, NOW).unwrap();
            world.log.roll(NOW).unwrap();
            world.put("b", Some("behind it"));
            world.log.flush(world.log.end_offset(), NOW).unwrap();
            let known = if clean { world.stop() } else { world.known() };
            let known = Known {
                extent_at_stop: knows_extent.then(|| world.log.current_extent()),
                ..known
            };
            for name in world.names() {
                if name.ends_with(".txnindex") || name.ends_with(".snapshot") {
                    std::fs::remove_file(world.path(&name)).unwrap();
                }
            }
            world.reopen(clean, known);
            let case = format!("clean: {clean}, extent known: {knows_extent}, compacted: {is_compacted}");
            assert_eq!(world.log.segments().listed_aborted(), 1, "{case}");
        }
    }
}

#[test]
fn a_leader_that_lacks_records_appends_after_the_last_one_it_has() {
    let mut stopped = stopped(true, true);
    let last = stopped.logs().pop().unwrap();
    let length = std::fs::metadata(&last).unwrap().len();
    OpenOptions::new()
        .write(true)
        .open(last)
        .unwrap()
        .set_len(length - 100)
        .unwrap();
    stopped.world.reopen(true, stopped.known);
    let from = stopped.world.log.integrity.doubtful_from().unwrap();
    stopped.world.log.lead(NOW);
    assert_eq!(stopped.world.first_loss(), None);
    assert_eq!(stopped.world.log.end_offset(), from);
    stopped.world.fill(1);
    assert_eq!(stopped.world.read_from(from).unwrap(), [from]);
}

#[test]
fn a_compacted_log_that_has_lost_only_its_end_continues_from_there_as_a_leader() {
    let mut stopped = stopped(true, true);
    stopped.world.set(|settings| settings.batches.compacted = true);
    halve(stopped.logs().last().unwrap());
    stopped.world.reopen(true, stopped.known);
    let log = &stopped.world.log;
    let from = log.integrity.doubtful_from();
    log.lead(NOW);
    let end = log.end_offset();
    assert_eq!(from, Some(end));
    assert!(0 < end && end < COUNT && log.integrity.doubtful_from().is_none());
    assert_eq!(stopped.world.all_batches(), stopped.whole[..end as usize]);
}

#[test]
fn retention_passes_a_hole_only_if_later_records_have_expired() {
    let mut stopped = stopped(true, true);
    std::fs::remove_file(&stopped.logs()[1]).unwrap();
    let last_size = stopped.logs().last().unwrap().metadata().unwrap().len() as i64;
    let world = &mut stopped.world;
    world.reopen(true, stopped.known);
    let hole = world.log.integrity.damaged_ranges().remove(0);
    world.log.set_replicated(true);
    world.set(|settings| settings.retention_bytes = last_size);
    world.log.lead(NOW);
    world.log.apply_retention(NOW).unwrap();
    // After a restart, followers would delete everything below the log start offset.
    assert!(world.log.log_start() <= hole.start);
    world.expect_damage(hole);
    world.set(|settings| settings.retention_ms = 1);
    world.log.apply_retention(NOW + 10).unwrap();
    world.log.lead(NOW);
    world.log.replay_producers(NOW).unwrap();
    assert_eq!((world.log.end_offset(), world.first_loss()), (COUNT, None));
}

#[test]
fn the_unused_part_of_a_preallocated_file_does_not_hide_a_lost_segment() {
    for lost in [0, 1] {
        let stopped = stopped(false, true);
        let logs = stopped.logs();
        let active = OpenOptions::new().write(true).open(logs.last().unwrap()).unwrap();
        active.set_len(100 * PAGE).unwrap();
        std::fs::remove_file(&logs[lost]).unwrap();
        stopped.follow_a_whole_leader(false, "preallocated");
    }
}

#[test]
fn a_leader_epoch_that_seems_to_begin_after_the_log_end_is_found_again() {
    for clean in [true, false] {
        let mut world = World::new();
        world.fill(3);
        world
            .log
            .append(
                &batch_of(BatchSpec::default(), &[NOW], 10),
                &AppendOptions::client(2),
                NOW,
            )
            .unwrap();
        let known = world.stop();
        std::fs::write(world.path("leader-epoch-checkpoint"), "0\n2\n0 0\n2 9\n").unwrap();
        world.reopen(clean, known);
        assert_eq!(
            (world.log.epochs.at(2), world.log.epochs.at(3)),
            (Some(0), Some(2)),
            "{clean}"
        );
    }
}

#[test]
fn a_log_that_is_empty_on_purpose_keeps_its_start_after_power_failures() {
    for way in ["truncated", "moved", "from Kafka"] {
        let mut world = World::new();
        if way == "moved" {
            let place = LogLocation::alone(world.log.path().to_path_buf(), "t", 0, TOPIC_ID);
            std::fs::remove_dir_all(&place.folder).unwrap();
            world.log = Log::create_at(place, world.log.settings(), 200, NOW).unwrap().into();
        } else {
            world.log.truncate_fully_and_start_at(200, NOW).unwrap();
        }
        if way == "from Kafka" {
            std::fs::remove_file(world.path(".ottla_start.deleted")).unwrap();
            world.restart();
        }
        let known = Known {
            replicated: true,
            ..world.known()
        };
        world.reopen(false, known);
        world.log.lead(NOW);
        assert_eq!((world.log.log_start(), world.log.end_offset()), (200, 200), "{way}");
    }
}

#[test]
fn a_missing_segment_is_noticed_after_a_clean_stop_even_if_the_sizes_were_lost() {
    for number in [0, 1] {
        let stopped = stopped(true, false);
        std::fs::remove_file(&stopped.logs()[number]).unwrap();
        stopped.follow_a_whole_leader(true, &format!("segment {number}"));
    }
}

#[test]
fn losing_the_segment_with_a_deleted_marker_does_not_reopen_its_transaction() {
    for replicated in [false, true] {
        let mut world = World::new();
        world.append(&transactional(5, 0, 0)).unwrap();
        world.log.roll(NOW).unwrap();
        world
            .log
            .append(&marker(5, 0, true), &AppendOptions::coordinator(0), NOW)
            .unwrap();
        world.fill(2);
        let log_start = world.log.delete_records(3).unwrap();
        world.log.apply_retention(NOW).unwrap();
        let segment = world.path("00000000000000000001.log");
        // An emptied file keeps its snapshot valid, so only a new copy can repair that case.
        if replicated {
            std::fs::write(segment, "").unwrap();
        } else {
            std::fs::remove_file(segment).unwrap();
        }
        world.reopen(
            false,
            Known {
                log_start,
                replicated,
                ..world.known()
            },
        );
        world.log.follow(NOW).unwrap();
        assert_eq!(world.log.ongoing_transactions(), [], "replicated: {replicated}");
    }
}

#[test]
fn retention_waits_until_a_log_without_its_end_leads_or_follows() {
    let mut stopped = stopped(true, true);
    std::fs::remove_file(stopped.logs().last().unwrap()).unwrap();
    let world = &mut stopped.world;
    world.set(|settings| settings.retention_ms = 1);
    world.reopen(true, stopped.known);
    assert_eq!(world.log.apply_retention(NOW + 2).unwrap(), 0);
    world.log.follow(NOW).unwrap();
    assert!(world.log.apply_retention(NOW + 2).unwrap() > 0);
}

#[test]
fn a_page_that_is_lost_in_a_recently_flushed_segment_is_copied_again_after_a_crash() {
    for knows_extent in [true, false] {
        let mut stopped = stopped(false, knows_extent);
        stopped.known.recovery_point = COUNT;
        lose_page(&stopped.logs()[1], 1);
        stopped.follow_a_whole_leader(false, &format!("knows its extent: {knows_extent}"));
    }
}
