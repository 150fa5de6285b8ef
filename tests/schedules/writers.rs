//! Races produce requests, segment rolls and flushes. Each acknowledged batch must be in the log once, at its offset,
//! and everything below the flushed offset must really be flushed.

use crate::scene::{NOW, Scene, alone};
use ottla_disk::log::{LogSettings, Proof};
use ottla_node::replication::partition::Partition;
use ottla_records::compress::Compression;
use ottla_records::{BatchBuilder, BatchSpec, batches};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

const PRODUCERS: i64 = 2;
const BATCHES: i32 = 4;

/// A sent batch: producer id and sequence number.
type Sent = (i64, i32);

pub fn run(scene: &Scene) {
    let settings = LogSettings {
        segment_bytes: 300,
        index_interval_bytes: 1,
        index_bytes: 1_200,
        flush_messages: 2,
        ..LogSettings::default()
    };
    let partition = scene.partition(1, settings);
    partition.follow_metadata(&alone(1));
    let ended = Arc::new(AtomicBool::new(false));
    let keeper = {
        let partition = partition.clone();
        let ended = ended.clone();
        shuttle::thread::spawn(move || {
            while !ended.load(Ordering::Relaxed) {
                let log = partition.log();
                log.roll(NOW).expect("a log that works");
                if let Some(end) = log.flush_due(NOW) {
                    log.flush(end, NOW).expect("a log that works");
                }
                shuttle::thread::yield_now();
            }
        })
    };
    let producers: Vec<_> = (0..PRODUCERS)
        // Each producer sends every batch on two connections, as after a timeout.
        .flat_map(|producer| [producer, producer])
        .map(|producer| {
            let partition = partition.clone();
            shuttle::thread::spawn(move || produce(&partition, producer))
        })
        .collect();
    let mut told: BTreeMap<Sent, i64> = BTreeMap::new();
    for producer in producers {
        for (sent, offset) in producer.join().expect("it ends") {
            let before = told.insert(sent, offset);
            assert!(before.is_none_or(|before| before == offset), "{sent:?} has two offsets");
        }
    }
    ended.store(true, Ordering::Relaxed);
    keeper.join().expect("it ends");
    let there = contents(&partition);
    assert_eq!(there, told.into_iter().map(|(sent, offset)| (offset, sent)).collect());
}

/// Two requests wait for the flush of a batch, and the disk loses it. Neither may be told that it is flushed.
pub fn fail_a_flush(scene: &Scene) {
    let partition = scene.partition(1, LogSettings::default());
    partition.follow_metadata(&alone(1));
    produce(&partition, 0);
    ottla_system::fail_next_flush();
    let flushes = [partition.clone(), partition].map(|partition| shuttle::thread::spawn(move || partition.flush(NOW)));
    for flush in flushes {
        assert!(flush.join().expect("it ends").is_err(), "lost records count as flushed");
    }
}

/// Produces all batches and returns the acknowledged offsets.
fn produce(partition: &Partition, producer: i64) -> Vec<(Sent, i64)> {
    let mut told = Vec::new();
    for sequence in 0..BATCHES {
        let mut batch = BatchBuilder::new(BatchSpec {
            producer_id: producer,
            producer_epoch: 0,
            base_sequence: sequence,
            ..BatchSpec::default()
        });
        batch.push(NOW, Some(b"k"), Some(b"v"), &[]);
        let records = batch.finish(Compression::NONE);
        let appended = partition.append(&records, true, Proof::Missing, NOW);
        let (appended, _) = appended.expect("it comes in order").done().expect("a small batch");
        if appended.flush_due {
            partition.flush(NOW).expect("a log that works");
        }
        let offset = appended.first_offset;
        let seen = partition.log().high_watermark();
        assert!(seen > offset, "record {offset} is acknowledged, and {seen} may be read");
        told.push(((producer, sequence), offset));
    }
    told
}

fn contents(partition: &Partition) -> BTreeMap<i64, Sent> {
    let log = partition.log();
    let mut found = BTreeMap::new();
    let mut next = 0;
    while next < log.end_offset() {
        let slice = log
            .read(next, 1 << 20, true, log.end_offset())
            .expect("what it has can be read");
        for batch in batches(&slice.bytes().expect("its file is there")) {
            assert!(batch.is_intact());
            assert_eq!(batch.header.base_offset, next, "no offset is left out");
            found.insert(next, (batch.header.producer_id, batch.header.base_sequence));
            next = batch.header.next_offset();
        }
    }
    found
}
