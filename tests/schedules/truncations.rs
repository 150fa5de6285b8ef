//! Races the flush of closed segments, and retention, with a follower that truncates its log and appends other records.
//!
//! The recovery point must never cover records that were appended after the last flush began. A start after a power
//! failure does not check anything below it, so a lost page there would go unnoticed.

use crate::scene::{NOW, Scene, TOPIC_ID};
use ottla_disk::log::{DirHistory, Log, LogLocation, LogOpenOptions, LogSettings, Replication, Stop};
use ottla_records::compress::Compression;
use ottla_records::{BatchBuilder, BatchSpec};
use ottla_types::{LeaderEpoch, Offset};
use shuttle::rand::{Rng, thread_rng};
use std::sync::Arc;

/// The log end offset before the truncation, and again after it.
const END: Offset = 8;
/// The offset from which the new leader has other records.
const DIVERGES: Offset = 3;

pub fn run(scene: &Scene) {
    let settings = LogSettings {
        segment_bytes: 200,
        index_bytes: 1_200,
        ..LogSettings::default()
    };
    append(&scene.partition(1, settings.clone()).log(), 0);
    let log = reopen(scene, settings);
    let retained = log.clone();
    let retention = shuttle::thread::spawn(move || retained.apply_retention(NOW).expect("a log that works"));
    let flushed = log.clone();
    let flusher = shuttle::thread::spawn(move || flushed.flush(END, NOW).expect("a log that works"));
    if thread_rng().r#gen() {
        log.truncate_to(DIVERGES, NOW).expect("a log that works");
    } else {
        log.truncate_fully_and_start_at(DIVERGES, NOW)
            .expect("a log that works");
    }
    flusher.join().expect("the flush ends");
    retention.join().expect("retention ends");
    // The flush has ended, so it cannot have covered these records.
    append(&log, 1);
    let flushed = log.recovery_point();
    assert!(flushed <= DIVERGES, "records up to {flushed} count as flushed");
}

/// An administrator has purged a topic, and lifts the limit while retention runs. The records that are written after
/// that must stay.
pub fn end_a_purge(scene: &Scene) {
    let purging = LogSettings {
        retention_bytes: 0,
        ..LogSettings::default()
    };
    let log = scene.partition(1, purging).log();
    append(&log, 0);
    log.advance_high_watermark(END);
    let retained = log.clone();
    let retention = shuttle::thread::spawn(move || retained.apply_retention(NOW).expect("a log that works"));
    log.set_settings(Arc::default());
    append_one(&log, END, 0);
    log.advance_high_watermark(END + 1);
    retention.join().expect("retention ends");
    assert!(log.log_start() <= END, "the new record was deleted");
}

/// A leader gets DeleteRecords, but becomes a follower and has to copy records again before the deletion runs.
pub fn delete_late(scene: &Scene) {
    let log = scene.partition(1, LogSettings::default()).log();
    append(&log, 0);
    log.advance_high_watermark(END);
    let deleting = log.clone();
    let deletion = shuttle::thread::spawn(move || deleting.delete_records(END).is_ok());
    log.truncate_to(DIVERGES, NOW).expect("a log that works");
    deletion.join().expect("the deletion ends");
    let (start, end) = (log.log_start(), log.end_offset());
    assert!(start <= end, "the log begins at {start} and ends at {end}");
}

/// After a start, retention has to read the timestamps of the segments from their files.
fn reopen(scene: &Scene, settings: LogSettings) -> Arc<Log> {
    let options = LogOpenOptions {
        stop: Stop::Clean(None),
        recovery_point: 0,
        log_start: 0,
        high_watermark: END,
        replication: Replication::OnlyReplica,
        dir_history: DirHistory::OttlaLast,
        now: NOW,
        ..LogOpenOptions::default()
    };
    let place = LogLocation::alone(scene.folder.join("1-t-0"), "t", 0, TOPIC_ID);
    Arc::new(
        Log::open(place, Arc::new(settings), &options)
            .expect("a log that works")
            .0,
    )
}

/// Appends records of one leader epoch until the log ends at `END`.
fn append(log: &Log, leader_epoch: LeaderEpoch) {
    (log.end_offset()..END).for_each(|offset| append_one(log, offset, leader_epoch));
}

fn append_one(log: &Log, base_offset: Offset, leader_epoch: LeaderEpoch) {
    let mut batch = BatchBuilder::new(BatchSpec {
        base_offset,
        leader_epoch,
        ..BatchSpec::default()
    });
    batch.push(NOW, Some(b"k"), Some(b"v"), &[]);
    let appended = log.append_as_follower(&batch.finish(Compression::NONE), leader_epoch, NOW);
    appended.expect("a log that works");
}
