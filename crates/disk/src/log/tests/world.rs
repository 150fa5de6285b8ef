//! A test log in its own folder, with a clock that the tests set.

use crate::log::append::Appended;
use crate::log::integrity::extents::Extent;
use crate::log::read::ReadError;
use crate::log::{
    AppendOptions, DirHistory, FolderOrigin, Log, LogLocation, LogOpenOptions, LogSettings, OpenReport, Proof,
    Replication, Stop,
};
use crate::storage::file_pool::FilePool;
use bytes::Bytes;
use ottla_records::batch::batches;
use ottla_records::build::{BatchBuilder, BatchSpec};
use ottla_records::compress::{Codec, Compression};
use ottla_records::control::EndMarker;
use ottla_records::validate::Rejection;
use ottla_types::{Offset, Timestamp, Uuid};
use std::path::PathBuf;
use std::sync::Arc;
use tempfile::TempDir;

pub const NOW: Timestamp = 1_700_000_000_000;
pub const TOPIC_ID: Uuid = Uuid([7; 16]);

/// A log in a temporary folder.
pub struct World {
    folder: TempDir,
    pub settings: LogSettings,
    pub now: Timestamp,
    pub log: Arc<Log>,
}

/// A client's batch. Its transaction needs no verification with the coordinator.
pub fn unverified() -> AppendOptions {
    AppendOptions {
        proof: Proof::Waived,
        ..AppendOptions::client(0)
    }
}

/// What the checkpoints say about a log that is opened again.
#[derive(Clone, Copy)]
pub struct Known {
    pub recovery_point: Offset,
    pub high_watermark: Offset,
    pub log_start: Offset,
    pub replicated: bool,
    pub extent_at_stop: Option<Extent>,
    pub dir_history: DirHistory,
    pub origin: FolderOrigin,
}

impl Known {
    /// For a log without followers that was flushed up to `recovery_point`.
    pub fn flushed_to(recovery_point: Offset, high_watermark: Offset) -> Known {
        Known {
            recovery_point,
            high_watermark,
            log_start: 0,
            replicated: false,
            extent_at_stop: None,
            dir_history: DirHistory::OttlaLast,
            origin: FolderOrigin::LastProcess,
        }
    }
}

impl World {
    pub fn new() -> World {
        World::with(|_| {})
    }

    /// Settings with segments of about 1,000 bytes, and an index entry for each batch but the first.
    pub fn small_segments() -> World {
        World::with(|settings| {
            settings.segment_bytes = 1_000;
            settings.index_interval_bytes = 1;
            settings.index_bytes = 1_200;
        })
    }

    pub fn with(change: impl FnOnce(&mut LogSettings)) -> World {
        let folder = TempDir::new().unwrap();
        let mut settings = LogSettings::default();
        change(&mut settings);
        let log = Log::create(place(&folder), Arc::new(settings.clone()), NOW).unwrap();
        World {
            folder,
            settings,
            now: NOW,
            log: Arc::new(log),
        }
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join("t-0").join(name)
    }

    pub fn set(&mut self, change: impl FnOnce(&mut LogSettings)) {
        change(&mut self.settings);
        self.log.set_settings(Arc::new(self.settings.clone()));
    }

    /// The files that Kafka would have, too.
    pub fn kafkas_names(&self) -> Vec<String> {
        self.names()
            .into_iter()
            .filter(|name| !name.starts_with(".ottla"))
            .collect()
    }

    pub fn names(&self) -> Vec<String> {
        let entries = std::fs::read_dir(self.folder.path().join("t-0")).unwrap();
        let mut names: Vec<String> = entries
            .map(|entry| entry.unwrap().file_name().into_string().unwrap())
            .collect();
        names.sort();
        names
    }

    pub fn append(&self, records: &Bytes) -> Result<Appended, Rejection> {
        let appended = self.log.append(records, &unverified(), self.now);
        self.log.advance_high_watermark(self.log.end_offset());
        appended
    }

    /// Appends batches of one record each, with values of 100 bytes. Returns the log end offset.
    pub fn fill(&self, count: i64) -> Offset {
        for _ in 0..count {
            self.append(&batch(&[self.now], 100)).unwrap();
        }
        self.log.end_offset()
    }

    /// The offsets of all batches from `from` on, as a consumer would read them.
    pub fn read_from(&self, from: Offset) -> Result<Vec<Offset>, ReadError> {
        let mut found = Vec::new();
        let mut next = from;
        while next < self.log.end_offset() {
            let slice = self.log.read(next, 10_000, true, self.log.end_offset())?;
            let bytes = slice.bytes().unwrap();
            let before = next;
            for batch in batches(&bytes) {
                assert!(batch.is_intact());
                found.push(batch.header.base_offset);
                next = batch.header.next_offset();
            }
            if next == before {
                break;
            }
        }
        Ok(found)
    }

    /// The bytes of each batch.
    pub fn all_batches(&self) -> Vec<Bytes> {
        let mut found = Vec::new();
        let mut next = self.log.log_start();
        while next < self.log.end_offset() {
            let slice = self.log.read(next, 1_000_000, true, self.log.end_offset()).unwrap();
            let bytes = slice.bytes().unwrap();
            let mut position = 0;
            for batch in batches(&bytes) {
                found.push(bytes.slice(position..position + batch.size()));
                position += batch.size();
                next = batch.header.next_offset();
            }
            assert!(position > 0, "no batch at {next}");
        }
        found
    }

    /// What the checkpoints would contain if the broker crashed now.
    pub fn known(&self) -> Known {
        Known::flushed_to(self.log.recovery_point(), self.log.high_watermark())
    }

    pub fn reopen(&mut self, clean: bool, known: Known) -> OpenReport {
        let options = LogOpenOptions {
            stop: if clean {
                Stop::Clean(known.extent_at_stop)
            } else {
                Stop::crash(known.extent_at_stop)
            },
            recovery_point: known.recovery_point,
            log_start: known.log_start,
            high_watermark: known.high_watermark,
            replication: if known.replicated {
                Replication::Replicated
            } else {
                Replication::OnlyReplica
            },
            dir_history: known.dir_history,
            origin: known.origin,
            now: self.now,
            ..LogOpenOptions::default()
        };
        let (log, report) = Log::open(place(&self.folder), Arc::new(self.settings.clone()), &options).unwrap();
        self.log = Arc::new(log);
        report
    }

    pub fn crash(&mut self) -> OpenReport {
        self.reopen(false, self.known())
    }

    pub fn stop(&mut self) -> Known {
        self.log.close(self.now).unwrap();
        self.known()
    }

    pub fn restart(&mut self) -> OpenReport {
        let known = self.stop();
        self.reopen(true, known)
    }
}

fn place(folder: &TempDir) -> LogLocation {
    LogLocation {
        folder: folder.path().join("t-0"),
        topic: "t".into(),
        partition: 0,
        topic_id: TOPIC_ID,
        pool: FilePool::new(100),
        attention: Arc::default(),
        kept: None,
    }
}

pub fn batch(timestamps: &[Timestamp], value_bytes: usize) -> Bytes {
    batch_of(BatchSpec::default(), timestamps, value_bytes)
}

pub fn batch_of(spec: BatchSpec, timestamps: &[Timestamp], value_bytes: usize) -> Bytes {
    let mut builder = BatchBuilder::new(spec);
    for timestamp in timestamps {
        builder.push(*timestamp, Some(b"key"), Some(&vec![b'v'; value_bytes]), &[]);
    }
    builder.finish(Compression::of(Codec::None))
}

/// One record of an idempotent producer.
pub fn produced(producer_id: i64, epoch: i16, sequence: i32) -> Bytes {
    let spec = BatchSpec {
        producer_id,
        producer_epoch: epoch,
        base_sequence: sequence,
        ..BatchSpec::default()
    };
    batch_of(spec, &[NOW], 10)
}

pub fn transactional(producer_id: i64, epoch: i16, sequence: i32) -> Bytes {
    let spec = BatchSpec {
        producer_id,
        producer_epoch: epoch,
        base_sequence: sequence,
        transactional: true,
        ..BatchSpec::default()
    };
    batch_of(spec, &[NOW], 10)
}

pub fn marker(producer_id: i64, epoch: i16, commit: bool) -> Bytes {
    let spec = BatchSpec {
        producer_id,
        producer_epoch: epoch,
        ..BatchSpec::default()
    };
    EndMarker {
        commit,
        coordinator_epoch: 0,
        timestamp: NOW,
    }
    .batch(spec)
}
