//! A replica claims only records that it has. Missing or damaged ones are copied again from another replica.

use crate::log::tests::compacting::{compacted, record, spec};
use crate::log::tests::world::{Known, NOW, TOPIC_ID, World, batch_of, marker, transactional, unverified};
use crate::log::{AppendOptions, Log, LogLocation};
use bytes::Bytes;
use ottla_base::record::batch::batches;
use ottla_base::record::build::BatchSpec;
use ottla_base::types::Offset;
use std::fs::{File, OpenOptions};
use std::os::unix::fs::FileExt;
use std::path::PathBuf;

const COUNT: i64 = 40;
const PAGE: u64 = 4096;

/// Whether the shutdown was clean, and whether the extent of the log is known.
const WAYS_TO_STOP: [(bool, bool); 3] = [(true, true), (false, true), (false, false)];

/// A closed or killed log with segments of three pages, and the content that it had.
struct Stopped {
    world: World,
    known: Known,
    whole: Vec<Bytes>,
}

fn stopped(clean: bool, knows_extent: bool) -> Stopped {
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
    fn logs(&self) -> Vec<PathBuf> {
        let names = self.world.names().into_iter().filter(|name| name.ends_with(".log"));
        names.map(|name| self.world.path(&name)).collect()
    }

    /// Opens the log twice, as if the first process had ended before it could copy anything. Then follows a leader that
    /// has all records.
    fn follow_a_whole_leader(mut self, clean: bool, case: &str) {
        self.world.reopen(clean, self.known);
        let known = Known {
            replicated: true,
            ..self.world.stop()
        };
        self.world.reopen(true, known);
        let claimed = self.world.log.doubtful_from().unwrap_or(self.world.log.end_offset());
        assert!(claimed < COUNT, "{case}: it claims what it does not have");
        self.world.log.copy_again(NOW).unwrap();
        assert_eq!(self.world.log.doubtful_from(), None, "{case}");
        assert_eq!(self.world.log.end_offset(), claimed, "{case}");
        for batch in &self.whole[claimed as usize..] {
            self.world.log.append_as_follower(batch, 0, NOW).unwrap();
        }
        assert_eq!(self.world.all_batches(), self.whole, "{case}");
        assert_eq!(self.world.log.log_start(), 0, "{case}");
        let known = Known {
            replicated: true,
            ..self.world.stop()
        };
        self.world.reopen(true, known);
        assert_eq!(self.world.log.doubtful_from(), None, "{case}: it was copied");
    }
}

fn lose_page(path: &PathBuf, index: u64) {
    let file = OpenOptions::new().write(true).open(path).unwrap();
    file.write_all_at(&[0; PAGE as usize], index * PAGE).unwrap();
}

fn halve(path: &PathBuf) {
    let file = OpenOptions::new().write(true).open(path).unwrap();
    file.set_len(file.metadata().unwrap().len() / 2).unwrap();
}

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
fn a_log_is_copied_again_even_if_its_first_batch_header_is_damaged() {
    let mut stopped = stopped(true, true);
    lose_page(&stopped.logs()[0], 0);
    stopped.world.reopen(true, stopped.known);
    stopped.world.log.doubt(0).unwrap();
    stopped.world.log.copy_again(NOW).unwrap();
    assert_eq!(stopped.world.log.end_offset(), 0);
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
        assert_eq!(world.log.doubtful_from(), None, "{case}");
        assert_eq!(world.all_batches(), whole);
    }
}

#[test]
fn an_unreplicated_log_ends_before_a_page_that_was_never_flushed() {
    for flushed in [false, true] {
        let stopped = stopped(false, false);
        let logs = stopped.logs();
        lose_page(&logs[1], 1);
        // Recovery begins with the segment that holds the recovery point.
        let next_base: Offset = logs[2].file_stem().unwrap().to_str().unwrap().parse().unwrap();
        let recovery_point = if flushed { next_base - 1 } else { 0 };
        let Stopped { mut world, whole, .. } = stopped;
        let report = world.reopen(false, Known::flushed_to(recovery_point, COUNT));
        let end = world.log.end_offset();
        assert_eq!((report.damaged.is_empty(), end == COUNT), (!flushed, flushed));
        if !flushed {
            let good = whole.iter().take_while(|batch| first(batch) < end);
            assert!(end > 1 && world.all_batches().iter().eq(good), "{end}");
        }
    }
}

#[test]
fn an_unreplicated_log_ends_before_a_sector_or_a_write_that_was_never_flushed() {
    for lost in [
        "sector",
        "rest of a sector",
        "end of a sector",
        "last byte of a sector",
        "end of a closed segment",
    ] {
        let mut stopped = stopped(false, false);
        let file = File::options().write(true).open(&stopped.logs()[0]).unwrap();
        let second = stopped.whole[0].len() as u64;
        match lost {
            "sector" => file.write_all_at(&[0; 512], PAGE + 1024),
            "rest of a sector" => file.write_all_at(&vec![0; 1024 - second as usize], second),
            "end of a sector" => file.write_all_at(&[0; 100], 1024 - 100),
            "last byte of a sector" => file.write_all_at(&[0], 1023),
            _ => file.set_len(second),
        }
        .unwrap();
        stopped.world.reopen(false, Known::flushed_to(0, 0));
        let end = stopped.world.log.end_offset();
        assert!(end < COUNT, "{lost}");
        assert_eq!(stopped.world.read_from(0).unwrap(), Vec::from_iter(0..end));
    }
}

#[test]
fn a_lost_page_among_deleted_records_does_not_end_a_log_whose_recovery_point_is_lost() {
    let mut stopped = stopped(true, false);
    lose_page(&stopped.logs()[0], 1);
    stopped.world.log.advance_log_start(COUNT - 5).unwrap();
    let known = Known {
        log_start: COUNT - 5,
        ..Known::flushed_to(0, COUNT)
    };
    stopped.world.reopen(false, known);
    assert_eq!(stopped.world.log.end_offset(), COUNT);
}

#[test]
fn the_batch_after_a_lost_page_of_deleted_records_can_be_read_after_a_clean_restart() {
    let mut world = World::new();
    for _ in 0..10 {
        world.append(&batch_of(BatchSpec::default(), &[NOW; 4], 500)).unwrap();
    }
    let second = world.all_batches()[0].len() as u64;
    world.log.advance_log_start(8).unwrap();
    let file = File::options().write(true).open(world.path("00000000000000000000.log"));
    file.unwrap().write_all_at(&[0; 1_024], second).unwrap();
    let known = Known {
        log_start: 8,
        ..Known::flushed_to(0, 40)
    };
    world.reopen(false, known);
    world.restart();
    assert_eq!(world.read_from(8).unwrap(), Vec::from_iter((8..40).step_by(4)));
}

#[test]
fn consumers_of_an_only_replica_get_past_flushed_records_of_which_nothing_is_left() {
    let mut world = World::new();
    world.fill(3);
    world.reopen(false, Known::flushed_to(6, 6));
    world.fill(1);
    assert_eq!(world.read_from(0).unwrap(), [0, 1, 2, 6]);
    assert!(world.log.has_lost_records());
}

#[test]
fn a_consumer_is_not_told_of_an_aborted_transaction_whose_marker_lies_in_the_gap_that_it_skips() {
    let mut world = World::new();
    world.fill(1);
    let size = world.log.size();
    world.append(&transactional(7, 0, 0)).unwrap();
    world
        .log
        .append(&marker(7, 0, false), &AppendOptions::coordinator(0), NOW)
        .unwrap();
    let end = world.log.end_offset();
    let file = File::options().write(true).open(world.path("00000000000000000000.log"));
    file.unwrap().set_len(size).unwrap();
    world.reopen(false, Known::flushed_to(end, end));
    world.append(&transactional(8, 0, 0)).unwrap();
    world
        .log
        .append(&marker(8, 0, false), &AppendOptions::coordinator(0), NOW)
        .unwrap();
    let slice = world.log.read(1, 1_000, true, world.log.end_offset()).unwrap();
    let aborted = world.log.aborted_in(&slice, 1).unwrap();
    assert_eq!(Vec::from_iter(aborted.iter().map(|txn| txn.producer_id)), [8]);
}

#[test]
fn an_only_replica_of_a_compacted_log_ends_where_an_unflushed_segment_may_have_lost_a_marker() {
    for (flushed_segments, has_transaction, end) in [(0, true, 3), (1, true, 3), (2, true, 5), (1, false, 5)] {
        let mut world = compacted();
        let mut size = 0;
        for segment in 0..2 {
            let first = record(spec(7 + segment as i64, 0, has_transaction), "a", Some("value"));
            world.append(&first).unwrap();
            size = world.log.segments()[segment].size();
            world.put("b", Some("value"));
            world.log.roll(NOW).unwrap();
            if segment < flushed_segments {
                world.log.flush(world.log.end_offset(), NOW).unwrap();
            }
        }
        world.put("c", Some("value"));
        let file = File::options().write(true).open(world.path("00000000000000000002.log"));
        file.unwrap().set_len(size).unwrap();
        // Without the checkpoint, only the list of segments tells that a gap may come from compaction.
        world.reopen(false, Known::flushed_to(0, 0));
        assert_eq!(world.log.end_offset(), end, "{flushed_segments} {has_transaction}");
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
fn losses_in_segments_of_deleted_records_do_not_make_a_log_doubtful() {
    let mut stopped = stopped(false, false);
    let logs = stopped.logs();
    halve(&logs[0]);
    stopped.world.log.advance_log_start(20).unwrap();
    let known = Known {
        log_start: 20,
        replicated: true,
        ..Known::flushed_to(COUNT, COUNT)
    };
    stopped.world.reopen(false, known);
    assert_eq!(stopped.world.log.doubtful_from(), None);
    assert_eq!(stopped.world.read_from(20).unwrap(), Vec::from_iter(20..COUNT));
}

#[test]
fn a_lost_page_in_which_the_log_starts_leaves_no_hole() {
    let mut stopped = stopped(false, false);
    lose_page(&stopped.logs()[0], 1);
    let log_start = (PAGE as usize * 3 / 2 / stopped.whole[0].len()) as Offset;
    stopped.world.log.advance_log_start(log_start).unwrap();
    let known = Known {
        log_start,
        ..Known::flushed_to(0, COUNT)
    };
    let report = stopped.world.reopen(false, known);
    assert_eq!((report.damaged, stopped.world.log.end_offset()), (vec![], log_start));
}

#[test]
fn a_lost_page_is_noticed_even_if_only_a_few_of_its_bytes_were_unflushed() {
    for unflushed in [8, 12, 16] {
        let mut world = World::with(|_| {});
        let of_size = |padding| batch_of(BatchSpec::default(), &[NOW], padding);
        let flushed = PAGE as usize - unflushed;
        let first = (3_900..4_096)
            .map(of_size)
            .find(|batch| batch.len() == flushed)
            .unwrap();
        for batch in [first, of_size(10), of_size(10)] {
            world.append(&batch).unwrap();
        }
        let file = OpenOptions::new()
            .write(true)
            .open(world.path("00000000000000000000.log"));
        file.unwrap().write_all_at(&vec![0; unflushed], flushed as u64).unwrap();
        let report = world.reopen(false, Known::flushed_to(1, 3));
        assert_eq!((report.damaged, world.log.end_offset()), (vec![], 1), "{unflushed}");
    }
}

#[test]
fn an_unreplicated_log_ends_at_the_unflushed_end_of_a_closed_segment() {
    for (case, halves_left, is_shorter) in [
        ("its last batch is empty", 0, false),
        ("the second half of its last batch is empty", 1, false),
        ("its file is shorter", 1, true),
    ] {
        let Stopped { mut world, .. } = stopped(false, false);
        let path = world.path("00000000000000000000.log");
        let mut bytes = std::fs::read(&path).unwrap();
        let last = batches(&bytes).last().unwrap();
        let (offset, size) = (last.header.base_offset, last.size());
        let kept = bytes.len() - size + halves_left * size / 2;
        if is_shorter {
            bytes.truncate(kept);
        } else {
            bytes[kept..].fill(0);
        }
        std::fs::write(&path, bytes).unwrap();
        let report = world.reopen(false, Known::flushed_to(0, COUNT));
        assert_eq!((report.damaged, world.log.end_offset()), (vec![], offset), "{case}");
    }
}

fn first(batch: &Bytes) -> Offset {
    batches(batch).next().unwrap().header.base_offset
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
        assert_eq!(world.log.doubtful_from(), None, "extent known: {knows_extent}");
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
        assert_eq!(world.log.doubtful_from(), None, "{is_still_compacted}");
    }
}

#[test]
fn a_missing_segment_of_a_compacted_log_is_detected() {
    let (mut world, known) = killed_after_compaction();
    for _ in 0..60 {
        world.put("last", Some("a value of some length"));
    }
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
    assert!(world.log.doubtful_from().is_some_and(|from| from <= base));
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
        let names = world.names();
        let mut logs = names.iter().filter_map(|name| name.strip_suffix(".log"));
        let lost = logs.nth_back(1).unwrap();
        for name in names.iter().filter(|name| loses_segment && name.starts_with(lost)) {
            std::fs::remove_file(world.path(name)).unwrap();
        }
        if loses_list {
            std::fs::remove_file(world.path(".ottla_manifest.deleted")).unwrap();
        }
        world.reopen(false, known);
        let expected = loses_segment.then_some(0);
        assert_eq!(world.log.doubtful_from(), expected, "list lost: {loses_list}");
    }
}

#[test]
fn a_compacted_leader_remembers_which_segment_it_has_lost_until_it_is_repaired() {
    let mut world = compacted();
    for key in 0..60 {
        world.put(&format!("key-{key}"), Some("a value of some length"));
    }
    world.log.flush(world.log.end_offset(), NOW).unwrap();
    let [_, lost, next, later] = [0, 1, 2, 3].map(|index| world.log.segments()[index].base_offset);
    std::fs::remove_file(world.path(&format!("{lost:020}.log"))).unwrap();
    for _ in 0..2 {
        let known = Known {
            replicated: true,
            ..Known::flushed_to(60, 60)
        };
        world.reopen(false, known);
        assert_eq!(world.log.missing_until(), Some(next));
        assert_eq!(world.log.missing_between(lost - 1, next + 1), Some(lost..next));
        assert_eq!(world.log.missing_between(later - 1, later + 1), None);
        world.log.lead(NOW);
        assert_eq!(world.log.missing_until(), Some(next));
    }
    world.log.copy_again(NOW).unwrap();
    assert_eq!(world.log.missing_between(0, next), None);
    assert_eq!(world.log.missing_until(), None);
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
    world.roll_and_clean();
    let bases = Vec::from_iter(world.log.segments().iter().map(|segment| segment.base_offset));
    assert_eq!(bases, [0, next, 60]);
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
    let first_batch = world.all_batches()[0].len() as u64;
    let file = File::options().write(true).open(world.path("00000000000000000000.log"));
    file.unwrap().set_len(first_batch).unwrap();
    world.reopen(false, known);
    assert_eq!(world.log.doubtful_from(), Some(0));
    let next = world.log.segments()[1].base_offset;
    assert_eq!(world.log.missing_between(1, next), Some(1..next));
}

#[test]
fn a_truncation_that_replays_a_damaged_marker_makes_the_log_doubtful() {
    let world = World::new();
    world.log.append(&transactional(5, 0, 0), &unverified(), NOW).unwrap();
    let marker_at = world.log.size();
    world
        .log
        .append(&marker(5, 0, true), &AppendOptions::coordinator(0), NOW)
        .unwrap();
    world.fill(2);
    let file = File::options().write(true).open(world.path("00000000000000000000.log"));
    // The last byte of the producer id.
    file.unwrap().write_all_at(&[6], marker_at + 50).unwrap();
    world.log.truncate_to(3, NOW).unwrap();
    assert_eq!(world.log.doubtful_from(), Some(0));
}

#[test]
fn a_compacted_log_that_loses_its_empty_first_segment_is_copied_again() {
    for loses_list in [false, true] {
        let mut world = compacted();
        for _ in 0..60 {
            world.put("same", Some("a value of some length"));
        }
        world.roll_and_clean();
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
        assert_eq!(world.log.doubtful_from(), Some(0), "list lost: {loses_list}");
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
    assert!(world.log.doubtful_from().is_some_and(|from| from <= base));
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
    assert!(world.log.is_end_unproven());
    assert_eq!(world.read_from(0).unwrap(), Vec::from_iter(0..end));
}

#[test]
fn a_compacted_log_whose_first_segment_is_gone_is_copied_from_its_start() {
    let (mut world, mut known) = killed_after_compaction();
    world.log.flush(world.log.end_offset(), NOW).unwrap();
    known.recovery_point = world.log.recovery_point();
    std::fs::remove_file(world.path("00000000000000000000.log")).unwrap();
    world.reopen(false, known);
    assert_eq!(world.log.doubtful_from(), Some(0));
}

#[test]
fn lost_transaction_indexes_are_rebuilt_even_without_producer_snapshots() {
    for (clean, knows_extent) in WAYS_TO_STOP {
        for is_compacted in [true, false] {
            let mut world = World::with(|settings| settings.batches.compacted = is_compacted);
            world.append(&record(spec(5, 0, true), "a", Some("aborted"))).unwrap();
            let how = AppendOptions::coordinator(0);
            world.log.append(&marker(5, 0, false), &how, NOW).unwrap();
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
            assert_eq!(world.log.listed_aborted(), 1, "{case}");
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
    let from = stopped.world.log.doubtful_from().unwrap();
    stopped.world.log.lead(NOW);
    assert_eq!(stopped.world.log.doubtful_from(), None);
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
    assert_eq!(log.doubtful_from(), Some(0), "a follower copies all of it again");
    log.lead(NOW);
    let end = log.end_offset();
    assert!(0 < end && end < COUNT && log.doubtful_from().is_none());
    assert_eq!(stopped.world.all_batches(), stopped.whole[..end as usize]);
}

#[test]
fn retention_ends_the_doubt_about_a_hole_only_if_later_records_have_expired() {
    let mut stopped = stopped(true, true);
    std::fs::remove_file(&stopped.logs()[1]).unwrap();
    let last_size = stopped.logs().last().unwrap().metadata().unwrap().len() as i64;
    let world = &mut stopped.world;
    world.reopen(true, stopped.known);
    let hole = world.log.doubtful_from().unwrap();
    world.set(|settings| settings.retention_bytes = last_size);
    world.log.lead(NOW);
    world.log.apply_retention(NOW).unwrap();
    // After a restart, followers would delete everything below the log start offset.
    assert!(world.log.log_start() <= hole);
    assert_eq!(world.log.doubtful_from(), Some(hole));
    world.set(|settings| settings.retention_ms = 1);
    world.log.apply_retention(NOW + 10).unwrap();
    world.log.lead(NOW);
    assert_eq!((world.log.end_offset(), world.log.doubtful_from()), (COUNT, None));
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
        log.doubt_around(1).unwrap();
        log.copy_again(NOW).unwrap();
        assert_eq!((log.end_offset(), log.doubtful_from()), (0, None));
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
            (world.log.epoch_at(2), world.log.epoch_at(3)),
            (Some(0), Some(2)),
            "{clean}"
        );
    }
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
    assert_eq!(log.fence(2).unwrap(), 3);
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
    assert_eq!(world.log.fence(3).unwrap(), 4);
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
    assert_eq!(world.log.fence(3).unwrap(), 4);
    assert_eq!(world.log.read(0, 1, true, 5).unwrap().first_offset, 0);
}

#[test]
fn a_truncation_that_meets_damage_makes_the_log_doubtful() {
    // The magic byte or the base offset, near the cut or only among the batches that tell the state of producers.
    for (field, distance) in [(16, 2), (5, 2), (16, 8)] {
        let stopped = stopped(false, true);
        let log = &stopped.world.log;
        let first = log.segment_start(COUNT - 1);
        let file = OpenOptions::new()
            .write(true)
            .open(stopped.logs().pop().unwrap())
            .unwrap();
        let batch = (COUNT - 1 - distance - first) as u64 * stopped.whole[0].len() as u64;
        file.write_all_at(&[6], batch + field).unwrap();
        log.truncate_to(COUNT - 1, NOW).unwrap();
        assert_eq!(log.doubtful_from(), Some(first), "{field} {distance}");
    }
}

#[test]
fn a_log_that_is_empty_on_purpose_keeps_its_start_after_power_failures() {
    for way in ["truncated", "moved", "from Kafka"] {
        let mut world = World::new();
        if way == "moved" {
            let place = LogLocation::alone(world.log.path().to_path_buf(), "t", 0, TOPIC_ID);
            std::fs::remove_dir_all(&place.folder).unwrap();
            world.log = Log::create_at(place, world.log.settings(), 200, NOW).unwrap();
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
        world.log.copy_again(NOW).unwrap();
        assert_eq!(world.log.ongoing_transactions(), [], "replicated: {replicated}");
    }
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
fn an_old_segment_that_overlaps_another_one_is_copied_again() {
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
    assert_eq!((offsets, world.log.doubtful_from()), (vec![2, 3], None));
    assert!(!old.exists() && old.with_extension("stray").exists());
}

#[test]
fn restored_segments_that_compaction_has_merged_are_set_aside() {
    for replicated in [false, true] {
        for (clean, knows_extent) in WAYS_TO_STOP {
            expect_merged_segment_aside(clean, |world| Known {
                replicated,
                is_backup: !knows_extent,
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
    assert_eq!((world.log.doubtful_from(), world.log.log_start()), (None, COUNT - 1));
}

#[test]
fn an_old_copy_of_a_segment_does_not_make_the_start_remove_the_later_ones() {
    let mut stopped = stopped(false, false);
    let first = &stopped.logs()[0];
    std::fs::write(first, stopped.whole[..3].concat()).unwrap();
    let known = Known {
        is_backup: true,
        ..Known::flushed_to(0, 0)
    };
    assert_eq!(stopped.world.reopen(false, known).lost_from, Some(3));
    assert_eq!(stopped.world.log.end_offset(), COUNT);
}

#[test]
fn retention_waits_until_a_log_with_missing_records_leads_or_follows() {
    let mut stopped = stopped(true, true);
    std::fs::remove_file(&stopped.logs()[1]).unwrap();
    let world = &mut stopped.world;
    world.set(|settings| settings.retention_ms = 1);
    world.reopen(true, stopped.known);
    assert_eq!(world.log.apply_retention(NOW + 2).unwrap(), 0);
    world.log.copy_again(NOW).unwrap();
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
