//! Races a consumer against compaction, retention and truncation. With `read_committed` at a follower (KIP-392) it must
//! never see a record of an aborted transaction, and must get the latest committed record of each key, whatever happens
//! to the segments meanwhile.

use crate::scene::{NOW, Scene, TOPIC_ID, led_by, partition_with, take_step};
use bytes::Bytes;
use ottla_disk::log::{AppendOptions, Choice, CleanerLimits, CleanerThrottle, LogDirs, LogSettings};
use ottla_disk::storage::file_pool::FilePool;
use ottla_messages::fetch_response::PartitionData;
use ottla_messages::writer::Records;
use ottla_node::replication::follower::{Fetched, Range, Step};
use ottla_node::replication::partition::{FetchIsolation, Partition, Quirks, ReadRequest};
use ottla_node::replication::session::FetchPartition;
use ottla_records::compress::Compression;
use ottla_records::control::{ControlType, EndMarker};
use ottla_records::{BatchBuilder, BatchSpec, batches};
use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

const TRANSACTIONS: i64 = 8;
const KEYS: i64 = 3;
/// Offsets per transaction: two records and a marker.
const STEP: i64 = 3;
pub const LIMITS: CleanerLimits = CleanerLimits {
    map_bytes: 1 << 12,
    load_factor: 0.9,
    buffer_bytes: 4096,
};

pub struct Free;

impl CleanerThrottle for Free {
    fn moved(&self, _: u64) -> bool {
        true
    }
}

/// Every second transaction is aborted.
fn is_committed(transaction: i64) -> bool {
    transaction % 2 == 1
}

fn key(transaction: i64) -> i64 {
    transaction % KEYS
}

/// Batches of one transaction with this leader epoch, as they are in the leader's log.
fn transaction(number: i64, leader_epoch: i32) -> Bytes {
    let spec = |offset| BatchSpec {
        base_offset: STEP * number + offset,
        leader_epoch,
        producer_id: 100 + number,
        producer_epoch: 0,
        base_sequence: offset as i32,
        transactional: true,
        ..BatchSpec::default()
    };
    let value: &[u8] = if is_committed(number) { b"committed" } else { b"aborted" };
    let mut bytes = Vec::new();
    for offset in 0..STEP - 1 {
        let mut batch = BatchBuilder::new(spec(offset));
        batch.push(NOW, Some(&key(number).to_be_bytes()), Some(value), &[]);
        bytes.extend_from_slice(&batch.finish(Compression::NONE));
    }
    let marker = EndMarker {
        commit: is_committed(number),
        coordinator_epoch: 0,
        timestamp: NOW,
    };
    bytes.extend_from_slice(&marker.batch(BatchSpec {
        base_sequence: -1,
        ..spec(STEP - 1)
    }));
    bytes.into()
}

/// A follower with an empty compacted log.
fn follower(scene: &Scene) -> (Arc<LogDirs>, Arc<Partition>) {
    let mut settings = LogSettings {
        segment_bytes: 1_000,
        index_interval_bytes: 1,
        index_bytes: 1_200,
        min_cleanable_dirty_ratio: 0.0,
        delete_retention_ms: 0,
        ..LogSettings::default()
    };
    settings.batches.compacted = true;
    let dirs = LogDirs::lock(&[scene.folder.join("dir")], FilePool::new(100), Box::new(|| [1; 16]));
    let dirs = Arc::new(dirs.expect("a log dir"));
    let log = dirs.get_or_create(("t", 0), TOPIC_ID, Choice::FewestLogs, Arc::new(settings), NOW);
    let partition = partition_with(1, log.expect("a new log"));
    partition.follow_metadata(&led_by(2, 1));
    (dirs, partition)
}

pub fn run(scene: &Scene) {
    let (dirs, partition) = follower(scene);
    let ended = Arc::new(AtomicBool::new(false));
    for number in 0..TRANSACTIONS / 2 {
        append(&partition, 1, number, STEP * (number + 1));
    }
    let reader = {
        let partition = partition.clone();
        let ended = ended.clone();
        shuttle::thread::spawn(move || read(&partition, &ended))
    };
    let cleaner = {
        let dirs = dirs.clone();
        let partition = partition.clone();
        let ended = ended.clone();
        shuttle::thread::spawn(move || clean(&dirs, &partition, &ended))
    };
    follow(&partition);
    ended.store(true, Ordering::Relaxed);
    cleaner.join().expect("the cleaner ends");
    reader.join().expect("the reader ends");
}

/// A reader that keeps up gets its position in the file from the log's tail. That segment is closed and compacted
/// meanwhile.
pub fn at_the_tail(scene: &Scene) {
    let (dirs, partition) = follower(scene);
    for number in 0..2 {
        append_to_active(&partition, 1, number, STEP * (number + 1));
    }
    // Compaction keeps this record, and removes those before it.
    let latest = 2 * STEP - 2;
    let readers = [(); 4].map(|()| {
        let partition = partition.clone();
        shuttle::thread::spawn(move || {
            let answer = partition.read(&at(latest)).expect("the offset is in the log");
            let mut seen = BTreeSet::new();
            take(&answer, latest, &mut seen);
            assert_eq!(seen, [latest].into());
        })
    });
    partition.log().roll(NOW).expect("a log that works");
    let dirty = dirs.grab_dirtiest(&dirs.cleanable(NOW), NOW).expect("a dirty log");
    dirty.clean(&LIMITS, &Free, NOW).expect("a log that works");
    for reader in readers {
        reader.join().expect("the reader ends");
    }
}

/// Retention deletes the segment that is being read. The reader must get an error, and not the records of the next
/// segment.
pub fn at_the_start(scene: &Scene) {
    let (_dirs, partition) = follower(scene);
    for number in 0..2 {
        append(&partition, 1, number, STEP * (number + 1));
    }
    let readers = [(); 4].map(|()| {
        let log = partition.log();
        shuttle::thread::spawn(move || {
            if let Ok(slice) = log.read(0, 100, true, 2 * STEP) {
                assert_eq!(slice.first_offset, 0);
            }
        })
    });
    partition.log().advance_log_start(STEP).expect("a log that works");
    assert_eq!(partition.log().apply_retention(NOW).expect("a log that works"), 1);
    for reader in readers {
        reader.join().expect("the reader ends");
    }
}

/// A leader steps aside, and cuts off an ABORT marker in order to copy it again. Its readers must not take that
/// transaction for committed.
pub fn at_a_deposed_leader(scene: &Scene) {
    let (_dirs, partition) = follower(scene);
    append_to_active(&partition, 1, 0, STEP);
    partition.follow_metadata(&led_by(1, 2));
    let readers = [(); 4].map(|()| {
        let partition = partition.clone();
        shuttle::thread::spawn(move || {
            if let Ok(answer) = partition.read(&ReadRequest {
                any_replica: false,
                ..at(0)
            }) {
                take(&answer, 0, &mut BTreeSet::new());
            }
        })
    });
    partition.follow_metadata(&led_by(2, 3));
    partition.log().truncate_to(STEP - 1, NOW).expect("a log that works");
    for reader in readers {
        reader.join().expect("the reader ends");
    }
}

/// A search for the largest timestamp finds a record, although larger ones are appended meanwhile.
pub fn largest_timestamp(scene: &Scene) {
    let log = scene.partition(1, LogSettings::default()).log();
    let append = |timestamp| {
        let mut batch = BatchBuilder::new(BatchSpec::default());
        batch.push(timestamp, None, None, &[]);
        let appended = log.append(&batch.finish(Compression::NONE), &AppendOptions::client(0), NOW);
        appended.expect("a log that works");
    };
    append(NOW);
    let searched = log.clone();
    let searching = shuttle::thread::spawn(move || searched.max_timestamp_offset());
    (NOW + 1..NOW + 4).for_each(append);
    assert!(matches!(searching.join(), Ok(Ok(Some(_)))));
}

fn append(partition: &Partition, epoch: i32, number: i64, high_watermark: i64) {
    append_to_active(partition, epoch, number, high_watermark);
    // Rolls the log, because compaction merges several small segments into one.
    partition.log().roll(NOW).expect("a log that works");
}

fn append_to_active(partition: &Partition, epoch: i32, number: i64, high_watermark: i64) {
    let fetched = Fetched {
        records: transaction(number, epoch),
        high_watermark,
        log_start: 0,
        ..Fetched::default()
    };
    take_step(partition, epoch, &Step::Append(fetched)).expect("it follows in this epoch");
}

/// Simulates a leader that dies before all of its records are committed. The next leader writes other records at the
/// same offsets.
fn follow(partition: &Partition) {
    let kept = TRANSACTIONS / 2;
    append(partition, 1, kept, STEP * kept);
    partition.follow_metadata(&led_by(2, 2));
    let (range, skips_tier) = (
        Range {
            start: 0,
            end: STEP * kept,
        },
        false,
    );
    take_step(partition, 2, &Step::Adjust { range, skips_tier }).expect("it follows in this epoch");
    for number in kept..TRANSACTIONS {
        append(partition, 2, number, STEP * (number + 1));
    }
    let log = partition.log();
    // Deletes the records of the first transaction.
    log.advance_log_start(STEP).expect("a log that works");
    log.apply_retention(NOW).expect("a log that works");
}

fn clean(dirs: &LogDirs, partition: &Partition, ended: &AtomicBool) {
    for now in NOW + 1.. {
        let is_last = ended.load(Ordering::Relaxed);
        if let Some(dirty) = dirs.grab_dirtiest(&dirs.cleanable(now), now) {
            // Fails if the log was truncated during the compaction.
            let _ = dirty.clean(&LIMITS, &Free, now);
        }
        if is_last {
            return;
        }
        let _ = partition.log().delete_expired_files(i64::MAX);
        shuttle::thread::yield_now();
    }
}

/// Reads the whole partition again and again. The last time is after all writes, so it must not miss any record.
fn read(partition: &Partition, ended: &AtomicBool) {
    loop {
        let is_last = ended.load(Ordering::Relaxed);
        let seen = read_all(partition);
        if is_last {
            return check(&seen);
        }
    }
}

fn read_all(partition: &Partition) -> BTreeSet<i64> {
    let mut offset = 0;
    let mut seen = BTreeSet::new();
    loop {
        match partition.read(&at(offset)) {
            Ok(answer) if answer.records.as_ref().is_none_or(Records::is_empty) => return seen,
            Ok(answer) => offset = take(&answer, offset, &mut seen),
            // Retention has deleted the offset, or compaction has removed a file that was about to be read.
            Err(_) => offset = offset.max(partition.log_start()),
        }
        shuttle::thread::yield_now();
    }
}

fn check(seen: &BTreeSet<i64>) {
    let latest: BTreeMap<i64, i64> = (0..TRANSACTIONS)
        .filter(|number| is_committed(*number))
        .map(|number| (key(number), STEP * number + STEP - 2))
        .collect();
    for (key, offset) in latest {
        assert!(
            seen.contains(&offset),
            "the latest record of key {key}, at offset {offset}, was not read: {seen:?}"
        );
    }
}

/// Handles a response as a consumer does: notes the offsets of the records that it would return, and returns the next
/// offset to fetch.
fn take(answer: &PartitionData, from: i64, seen: &mut BTreeSet<i64>) -> i64 {
    let Some(Records::Files(ranges)) = &answer.records else {
        return from;
    };
    let mut aborted: Vec<_> = answer.aborted_transactions.iter().flatten().collect();
    aborted.sort_by_key(|transaction| std::cmp::Reverse(transaction.first_offset));
    let mut open = BTreeSet::new();
    let mut next = from;
    for range in ranges {
        let mut bytes = vec![0; range.length as usize];
        let read = range
            .open()
            .and_then(|file| file.read_exact_at(&mut bytes, range.position));
        if read.is_err() {
            // The connection would be closed, and the client would fetch again.
            return next;
        }
        for batch in batches(&bytes) {
            let header = &batch.header;
            assert!(batch.is_intact());
            while aborted
                .last()
                .is_some_and(|transaction| transaction.first_offset <= header.last_offset())
            {
                open.extend(aborted.pop().map(|transaction| transaction.producer_id));
            }
            if header.is_control() {
                if ControlType::read(&batch) == Some(ControlType::Abort) {
                    open.remove(&header.producer_id);
                }
            } else if !open.contains(&header.producer_id) {
                let walked = batch.for_each_record(1 << 20, |record| {
                    if record.offset >= from {
                        let value = record.value.unwrap_or_default();
                        assert_eq!(
                            value, b"committed",
                            "offset {} is handed on, of {:?}",
                            record.offset, answer.aborted_transactions
                        );
                        seen.insert(record.offset);
                    }
                    true
                });
                walked.expect("whole records");
            }
            next = header.next_offset();
        }
    }
    next
}

fn at(offset: i64) -> ReadRequest {
    ReadRequest {
        wanted: FetchPartition {
            offset,
            log_start_offset: -1,
            max_bytes: 100,
            current_leader_epoch: -1,
            last_fetched_epoch: -1,
            report: None,
        },
        max_bytes: 100,
        at_least_one: true,
        upto: FetchIsolation::LastStableOffset,
        any_replica: true,
        quirks: Quirks::None,
        follower: None,
        reports: true,
    }
}
