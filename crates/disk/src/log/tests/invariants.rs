//! The invariant checks notice a change that leaves a log inconsistent, and bad input cannot cause one.

use crate::log::Log;
use crate::log::producers::Producers;
use crate::log::replica::Writer;
use crate::log::tests::world::{World, batch, transactional};
use ottla_records::batch::Batch;
use ottla_types::ErrorCode;

/// Changes a log under its writer lock. It has several segments and an open transaction.
fn change_log(change: impl FnOnce(&Log, &mut Writer)) {
    let world = World::small_segments();
    world.fill(20);
    world.append(&transactional(1, 0, 0)).unwrap();
    change(&world.log, &mut world.log.writer());
}

#[test]
#[should_panic = "high watermark and log end are out of order"]
fn the_high_watermark_must_not_pass_the_log_end() {
    change_log(|log, _| log.tail().end_offset -= 1);
}

#[test]
#[should_panic = "the recovery point 99 is beyond the log end"]
fn the_recovery_point_must_not_pass_the_log_end() {
    change_log(|log, _| log.offsets.raise_recovery_point(99));
}

#[test]
#[should_panic = "the first segment begins after the local start"]
fn a_segment_must_not_go_before_the_start_has_passed_it() {
    change_log(|log, _| log.set_segments(log.segments()[1..].to_vec()));
}

#[test]
#[should_panic = "the tail is not in the active segment"]
fn the_tail_must_follow_a_change_of_the_active_segment() {
    change_log(|log, _| log.set_segments(log.segments()[..1].to_vec()));
}

#[test]
#[should_panic = "the tail is not at the end"]
fn readers_must_see_whole_batches() {
    change_log(|log, _| log.tail().size -= 1);
}

#[test]
#[cfg(debug_assertions)]
#[should_panic = "the segments are out of order"]
fn segments_must_ascend() {
    change_log(|log, _| log.set_segments(log.segments().iter().rev().cloned().collect()));
}

#[test]
#[cfg(debug_assertions)]
#[should_panic = "the leader epochs are out of order"]
fn leader_epochs_must_ascend() {
    use crate::log::epochs::Epochs;
    use crate::storage::epoch_checkpoint::EpochEntry;
    change_log(|log, _| {
        let entries = [2, 1].map(|epoch| EpochEntry { epoch, start: 0 });
        log.epochs.replace(&log.folder, Epochs::new(entries.to_vec())).unwrap();
    });
}

#[test]
#[should_panic = "the last stable offset does not fit"]
fn the_end_of_a_transaction_must_be_published() {
    change_log(|_, writer| writer.producers.end_without_marker(1));
}

#[test]
fn a_snapshot_that_lists_a_producer_twice_leaves_no_transaction_without_a_producer() {
    change_log(|log, writer| {
        let mut entries = [writer.producers.to_snapshot(), writer.producers.to_snapshot()].concat();
        entries[0].txn_first_offset = 3;
        writer.producers = Producers::from_snapshot(&entries, 0);
        log.publish_unstable(writer);
        assert_eq!(log.last_stable_offset(), 20);
    });
}

#[test]
fn a_fetched_batch_cannot_move_the_log_end_back() {
    let world = World::new();
    let valid = batch(&[world.now], 10);
    let Batch { mut header, body } = Batch::parse(&valid).unwrap();
    header.base_offset = world.fill(5);
    header.last_offset_delta = -3;
    header.crc = crc32c::crc32c_append(header.crc_of_fields(), body);
    let fetched = [&header.to_bytes(), body].concat().into();
    let rejection = world.log.append_as_follower(&fetched, 0, world.now).unwrap_err();
    assert_eq!(rejection.code, ErrorCode::CorruptMessage);
    assert_eq!(world.log.end_offset(), 5);
}
