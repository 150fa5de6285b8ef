//! A power failure may take any unflushed write. The log ends before the first one that matters.

use crate::log::AppendOptions;
use crate::log::tests::compacting::{compacted, record, spec};
use crate::log::tests::losses::{COUNT, PAGE, Stopped, halve, lose_page, stopped};
use crate::log::tests::world::{Known, NOW, World, batch_of, marker, transactional};
use bytes::Bytes;
use ottla_records::batch::batches;
use ottla_records::build::BatchSpec;
use ottla_types::Offset;
use std::fs::{File, OpenOptions};
use std::os::unix::fs::FileExt;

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
    assert!(world.log.integrity.has_lost_records());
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
    assert_eq!(stopped.world.first_loss(), None);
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
        let offset = last.header.base_offset;
        let size = last.size();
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
