//! Records what happened in a run, and checks it for violations.

use crate::topics::{Keeping, Partition};
use ottla_records::header::BatchHeader;
use ottla_system::Instant;
use ottla_system::simulated::hosts::HostId;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::hash::Hasher;
use std::sync::Mutex;

type RecordPosition = (Partition, i64);

/// The history of a run, shared by all of its clients.
pub struct History {
    began: Instant,
    /// Whether to print every event.
    loud: bool,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// Acknowledged records and their offsets.
    acknowledged: BTreeMap<RecordPosition, String>,
    /// All records that readers have seen.
    read: BTreeMap<RecordPosition, String>,
    /// When each record was produced, for topics with time-based retention.
    made: BTreeMap<String, Instant>,
    /// Records below this offset may have been deleted by DeleteRecords.
    deleted: BTreeMap<Partition, i64>,
    /// A deletion of the records below this offset was acknowledged.
    certainly_deleted: BTreeMap<Partition, i64>,
    /// Partitions of a single node whose first segment was not flushed yet when the power failed.
    may_begin_later: BTreeSet<Partition>,
    expects_wrong_checksums: bool,
    /// The broker in whose files any bit may flip.
    flips_in: Option<HostId>,
    /// The partition, the checksum and the wrong base offset of each batch whose base offset was changed. The markers
    /// of a transaction have the same checksum in all partitions.
    flipped_offsets: BTreeSet<(String, u32, i64)>,
    wrong: Vec<String>,
    /// Faults of this run, printed if it fails.
    faults: Vec<String>,
    events: u64,
    writers: u64,
    /// The last event, without its timestamp.
    last: String,
    /// Hash of all events, to compare two runs.
    trace: std::hash::DefaultHasher,
}

impl History {
    pub fn begin(loud: bool) -> History {
        History {
            began: Instant::now(),
            loud,
            state: Mutex::default(),
        }
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, State> {
        self.state.lock().expect("nobody panics with it")
    }

    /// Returns a new number for each caller, to give each writer a unique name.
    pub fn writers(&self) -> u64 {
        let mut state = self.lock();
        state.writers += 1;
        state.writers
    }

    pub fn note(&self, event: impl Display) {
        let line = format!("{:>9.3} {event}", self.began.elapsed().as_secs_f64());
        let mut state = self.lock();
        state.events += 1;
        state.trace.write(line.as_bytes());
        state.last = event.to_string();
        if self.loud {
            println!("{line}");
        }
    }

    /// Notes a fault of a host, link or disk.
    pub fn fault(&self, what: impl Display) {
        self.note(&what);
        self.lock().faults.push(what.to_string());
    }

    pub fn faults(&self) -> Vec<String> {
        self.lock().faults.clone()
    }

    /// Reports something that did not happen in time. The last event usually explains why.
    pub fn waited_for(&self, what: impl Display) {
        let last = self.lock().last.clone();
        self.wrong(format_args!("{what}; the last event is: {last}"));
    }

    pub fn wrong(&self, what: impl Display) {
        self.note(format_args!("WRONG: {what}"));
        self.lock().wrong.push(what.to_string());
    }

    pub fn acknowledged(&self, partition: Partition, offset: i64, value: &str) {
        self.note(format_args!("{partition}@{offset} written: {value}"));
        let before = self.lock().acknowledged.insert((partition, offset), value.into());
        if let Some(before) = before {
            self.wrong(format_args!(
                "{partition}@{offset} was given to {before} and to {value}"
            ));
        }
    }

    /// The highest acknowledged offset of a partition.
    pub fn last_acknowledged(&self, partition: Partition) -> Option<i64> {
        let state = self.lock();
        let own = state.acknowledged.range((partition, i64::MIN)..=(partition, i64::MAX));
        own.map(|((_, offset), _)| *offset).next_back()
    }

    pub fn read(&self, partition: Partition, offset: i64, value: &str) {
        let before = self.lock().read.insert((partition, offset), value.into());
        if let Some(before) = before.filter(|before| before != value) {
            self.wrong(format_args!(
                "{partition}@{offset} was read as {before}, then as {value}"
            ));
        }
    }

    /// Notes when a record was produced. Writing it may take much longer.
    pub fn made(&self, value: &str) {
        self.lock().made.insert(value.into(), Instant::now());
    }

    /// Called before the records below an offset are deleted.
    pub fn delete_below(&self, partition: Partition, offset: i64) {
        let mut state = self.lock();
        let deleted = state.deleted.entry(partition).or_insert(0);
        *deleted = (*deleted).max(offset);
    }

    /// Whether a deletion of this record was requested. If that was not acknowledged, the record may be gone for a
    /// while only.
    pub fn may_be_deleted(&self, partition: Partition, offset: i64) -> bool {
        self.lock().deleted.get(&partition).is_some_and(|below| offset < *below)
    }

    /// Called when the deletion is acknowledged. These records must not return, and their offsets must not be used
    /// again.
    pub fn deleted_below(&self, partition: Partition, offset: i64) {
        let mut state = self.lock();
        let deleted = state.certainly_deleted.entry(partition).or_insert(0);
        *deleted = (*deleted).max(offset);
    }

    /// A replica has lost the deletions above this offset, and may be elected before it has heard of them again.
    pub fn forgive_deletions_above(&self, partition: Partition, offset: i64) {
        if let Some(deleted) = self.lock().certainly_deleted.get_mut(&partition) {
            *deleted = offset.min(*deleted);
        }
    }

    /// Records from this offset on were not flushed and had no other copy, so they may be lost.
    pub fn forgive_from(&self, partition: Partition, offset: i64) {
        let mut state = self.lock();
        let is_kept = |place: &RecordPosition| place.0 != partition || place.1 < offset;
        state.acknowledged.retain(|place, _| is_kept(place));
        state.read.retain(|place, _| is_kept(place));
    }

    /// The first segment was not flushed and had no other copy, so the log may begin with a later one.
    pub fn forgive_first_segment(&self, partition: Partition) {
        self.lock().may_begin_later.insert(partition);
    }

    /// Call this after damage that no start notices. A broker finds it only when a reader asks for the same batch
    /// again.
    pub fn expect_wrong_checksums(&self) {
        self.lock().expects_wrong_checksums = true;
    }

    pub fn expect_flips_in(&self, node: HostId) {
        self.expect_wrong_checksums();
        self.lock().flips_in = Some(node);
    }

    pub fn flips_in(&self) -> Option<HostId> {
        self.lock().flips_in
    }

    /// No checksum covers the base offset, and brokers send files without reading them. So a real consumer can get such
    /// a batch at the wrong offset. The simulated ones fetch it again, and so they hang if the damage spreads or is
    /// never repaired.
    pub fn note_flipped_offset(&self, partition: &str, checksum: u32, wrong: i64) {
        self.lock().flipped_offsets.insert((partition.into(), checksum, wrong));
    }

    pub fn has_flipped_offset(&self, partition: &str, header: &BatchHeader) -> bool {
        self.lock()
            .flipped_offsets
            .contains(&(partition.into(), header.crc, header.base_offset))
    }

    pub fn wrong_checksum(&self, offset: i64) {
        if !self.lock().expects_wrong_checksums {
            self.wrong(format_args!("a reader got a batch with a wrong checksum at {offset}"));
        }
    }

    /// Whether the log start offset must still be 0.
    pub fn must_begin_at_zero(&self, partition: Partition) -> bool {
        partition.topic.loses_nothing() && !self.lock().may_begin_later.contains(&partition)
    }

    /// Checks that the log start offset has not passed a record that must still be kept.
    pub fn judge_start(&self, partition: Partition, start: i64) {
        let state = self.lock();
        let deleted = state.deleted.get(&partition).map_or(0, |below| *below).min(start);
        let mut passed = state.acknowledged.range((partition, deleted)..(partition, start));
        let is_wrong = passed.any(|(_, value)| match partition.topic.keeping {
            Keeping::Everything => true,
            Keeping::For(time) => state.made.get(value).is_some_and(|made| made.elapsed() <= time),
            Keeping::LatestOfKey => false,
        });
        drop(state);
        if is_wrong {
            self.wrong(format_args!(
                "{partition} begins at {start}, after records that it must keep"
            ));
        }
    }

    /// Final check of one partition. `all` has all its records by offset.
    pub fn judge(&self, partition: Partition, all: &BTreeMap<i64, String>) {
        let (acknowledged, read, deleted, made) = {
            let state = self.lock();
            let of = |places: &BTreeMap<RecordPosition, String>| -> BTreeMap<i64, String> {
                let own = places.range((partition, i64::MIN)..=(partition, i64::MAX));
                own.map(|((_, offset), value)| (*offset, value.clone())).collect()
            };
            let deleted = state.deleted.get(&partition).copied().unwrap_or(0);
            (of(&state.acknowledged), of(&state.read), deleted, state.made.clone())
        };
        let latest: BTreeMap<&str, i64> = all.iter().map(|(offset, value)| (key_of(value), *offset)).collect();
        let is_gone = |offset: i64, told: &str| match partition.topic.keeping {
            _ if offset < deleted => true,
            Keeping::Everything => false,
            Keeping::For(time) => made.get(told).is_none_or(|made| made.elapsed() > time),
            Keeping::LatestOfKey => latest.get(key_of(told)).is_some_and(|latest| *latest > offset),
        };
        for (what, expected) in [("acknowledged", acknowledged), ("read", read)] {
            for (offset, value) in expected {
                match all.get(&offset) {
                    Some(held) if *held == value => {}
                    None if is_gone(offset, &value) => {}
                    held => self.wrong(format_args!(
                        "{partition}@{offset} was {what} as {value}, and is {held:?}"
                    )),
                }
            }
        }
        let start = self.lock().certainly_deleted.get(&partition).copied().unwrap_or(0);
        if let Some((offset, value)) = all.range(..start).next() {
            self.wrong(format_args!(
                "{partition}@{offset} is {value}, but all below {start} was deleted"
            ));
        }
        self.judge_order(partition, all);
        self.note(format_args!("{partition} holds {} records", all.len()));
    }

    /// Checks that the records of each writer, numbered as `writer/number`, are in order.
    fn judge_order(&self, partition: Partition, all: &BTreeMap<i64, String>) {
        let mut last: BTreeMap<&str, u64> = BTreeMap::new();
        for (offset, value) in all {
            let Some((writer, number)) = value.split_once('/') else {
                continue;
            };
            let number: u64 = number.parse().unwrap_or(0);
            if let Some(before) = last.insert(writer, number).filter(|before| *before >= number) {
                self.wrong(format_args!(
                    "{partition}@{offset} has {writer}/{number} after {writer}/{before}"
                ));
            }
        }
    }

    /// Returns a summary line that identifies the run, and all violations.
    pub fn end(&self) -> (String, Vec<String>) {
        let state = self.lock();
        let line = format!(
            "{} events, {} acknowledged, {} read, trace {:016x}",
            state.events,
            state.acknowledged.len(),
            state.read.len(),
            state.trace.finish()
        );
        (line, state.wrong.clone())
    }
}

/// Key of a record. In compacted topics the value is `key=writer/number`; elsewhere each record has a unique key.
pub fn key_of(value: &str) -> &str {
    value.split_once('=').map_or(value, |(key, _)| key)
}
