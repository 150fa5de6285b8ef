//! Races leader changes, fetches and the high watermark. Two replicas copy from each other while the controller
//! switches the leader, and each replica learns of that at a different time. Records acknowledged with `acks=all` must
//! survive, and both replicas must be identical in the end. A second model moves a partition with one replica to
//! another broker.

use crate::scene::{NOW, Scene, alone, follower_reads, led_by, take_step};
use bytes::Bytes;
use ottla_decisions::metadata;
use ottla_disk::log::{LogSettings, Proof};
use ottla_messages::writer::Records;
use ottla_node::replication::follower::{Diverging, Fetched, Step};
use ottla_node::replication::partition::Partition;
use ottla_records::compress::Compression;
use ottla_records::{BatchBuilder, BatchSpec, batches};
use std::collections::BTreeMap;
use std::os::unix::fs::FileExt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

/// Leader of each epoch.
const LEADERS: [i32; 4] = [1, 2, 1, 2];
const RECORDS: u8 = 6;

type Replicas = [Arc<Partition>; 2];

/// Acknowledged values and their offsets.
type Acknowledged = Arc<Mutex<BTreeMap<u8, i64>>>;

pub fn run(scene: &Scene) {
    let settings = LogSettings {
        segment_bytes: 300,
        flush_messages: 2,
        ..LogSettings::default()
    };
    let replicas: Replicas = [1, 2].map(|broker| scene.partition(broker, settings.clone()));
    replicas
        .iter()
        .for_each(|replica| replica.follow_metadata(&led_by(LEADERS[0], 1)));
    let acknowledged = Acknowledged::default();
    let ended = Arc::new(AtomicBool::new(false));
    let fetchers: Vec<_> = [0, 1]
        .map(|own| {
            let replicas = replicas.clone();
            let ended = ended.clone();
            shuttle::thread::spawn(move || {
                while !ended.load(Ordering::Relaxed) {
                    fetch(&replicas[own], &replicas[1 - own], own as i32 + 1);
                    shuttle::thread::yield_now();
                }
            })
        })
        .into();
    let producer = {
        let replicas = replicas.clone();
        let acknowledged = acknowledged.clone();
        shuttle::future::spawn(async move {
            for value in 0..RECORDS {
                produce(&replicas, false, value, &acknowledged).await;
            }
        })
    };
    let hearing: Vec<_> = replicas
        .iter()
        .map(|replica| {
            let replica = replica.clone();
            shuttle::thread::spawn(move || {
                for (epoch, leader) in (1..).zip(LEADERS) {
                    replica.follow_metadata(&led_by(leader, epoch));
                    shuttle::thread::yield_now();
                }
            })
        })
        .collect();
    for one in hearing {
        one.join().expect("it hears everything");
    }
    shuttle::future::block_on(producer).expect("nobody aborts it");
    settle(&replicas);
    ended.store(true, Ordering::Relaxed);
    for fetcher in fetchers {
        fetcher.join().expect("it ends");
    }
    check(&replicas, &acknowledged.lock().expect("nobody panics with it"));
}

/// Reassigns an only replica that flushes each batch. The new replica takes over as soon as it has the committed
/// records.
pub fn reassign(scene: &Scene) {
    let settings = LogSettings {
        flush_messages: 1,
        ..LogSettings::default()
    };
    let replicas: Replicas = [1, 2].map(|broker| scene.partition(broker, settings.clone()));
    let [old, new] = &replicas;
    old.follow_metadata(&alone(1));
    let acknowledged = Acknowledged::default();
    let producers = [0, 1, 2].map(|value| {
        let replicas = replicas.clone();
        let acknowledged = acknowledged.clone();
        shuttle::future::spawn(async move { produce(&replicas, true, value, &acknowledged).await })
    });
    while old.log().end_offset() == 0 {
        shuttle::thread::yield_now();
    }
    for replica in &replicas {
        replica.follow_metadata(&led_by(1, 1));
    }
    while new.log().end_offset() < old.log().high_watermark() {
        fetch(new, old, 2);
    }
    new.follow_metadata(&metadata::Partition {
        leader_epoch: 2,
        ..alone(2)
    });
    old.leave();
    for producer in producers {
        shuttle::future::block_on(producer).expect("nobody aborts it");
    }
    check_acknowledged(&contents(new), &acknowledged.lock().expect("nobody panics with it"));
}

/// Waits until both replicas have all records of the last leader.
fn settle(replicas: &Replicas) {
    let ends = || replicas.each_ref().map(|replica| replica.log().end_offset());
    let is_settled = || {
        let ends = ends();
        let committed = replicas[1].log().high_watermark();
        ends[0] == ends[1]
            && committed == ends[1]
            // Compares the epochs of the last records, not the latest epochs: a leader without new records has begun an
            // epoch that its follower does not know.
            && replicas[0].log().epochs.at(ends[0] - 1) == replicas[1].log().epochs.at(ends[1] - 1)
    };
    while !is_settled() {
        shuttle::thread::yield_now();
    }
}

/// Produces to the replica that seems to be the leader. Waits until all in-sync replicas have the record, or the result
/// is unknown.
async fn produce(replicas: &Replicas, may_be_alone: bool, value: u8, acknowledged: &Acknowledged) {
    let mut batch = BatchBuilder::new(BatchSpec::default());
    batch.push(NOW, Some(b"k"), Some(&[value]), &[]);
    let records = batch.finish(Compression::NONE);
    loop {
        for replica in replicas {
            let Ok(attempt) = replica.append(&records, true, Proof::Missing, NOW) else {
                continue;
            };
            let (appended, uncommitted) = attempt.done().expect("a small batch");
            if appended.flush_due {
                replica.flush(NOW).expect("a log that works");
            }
            let is_committed = match uncommitted {
                Some(uncommitted) => replica.committed(uncommitted).await.is_ok(),
                None => {
                    assert!(may_be_alone, "it has a follower");
                    true
                }
            };
            if is_committed {
                let mut acknowledged = acknowledged.lock().expect("nobody panics with it");
                acknowledged.insert(value, appended.first_offset);
            }
            return;
        }
        shuttle::future::yield_now().await;
    }
}

/// Simulates one Fetch of a follower: reads from the leader of its epoch, then appends or truncates.
fn fetch(own: &Partition, leader: &Partition, broker: i32) {
    let epoch = own.role().leader_epoch;
    let Ok(progress) = take_step(own, epoch, &Step::LookUp) else {
        return;
    };
    let mut reading = follower_reads(broker, progress.end, epoch);
    reading.wanted.last_fetched_epoch = progress.last_epoch;
    let Ok(answer) = leader.read(&reading) else { return };
    // If the role of the replica has changed meanwhile, it ignores the response.
    if answer.diverging_epoch.end_offset >= 0 {
        let theirs = Diverging {
            log_start: 0,
            epoch: answer.diverging_epoch.epoch,
            end: answer.diverging_epoch.end_offset,
            high_watermark: answer.high_watermark,
            is_leader_damaged: false,
        };
        let _ = take_step(own, epoch, &Step::Cut(theirs));
        return;
    }
    let fetched = Fetched {
        records: bytes_of(answer.records.as_ref()),
        high_watermark: answer.high_watermark,
        log_start: answer.log_start_offset,
        ..Fetched::default()
    };
    let _ = take_step(own, epoch, &Step::Append(fetched));
}

fn bytes_of(records: Option<&Records>) -> Bytes {
    let Some(Records::Files(ranges)) = records else {
        return Bytes::new();
    };
    let mut all = Vec::new();
    for range in ranges {
        let mut bytes = vec![0; range.length as usize];
        // The leader may have truncated these records. A real connection would be closed then.
        if range
            .open()
            .and_then(|file| file.read_exact_at(&mut bytes, range.position))
            .is_err()
        {
            break;
        }
        all.append(&mut bytes);
    }
    all.into()
}

fn check(replicas: &Replicas, acknowledged: &BTreeMap<u8, i64>) {
    let [one, other] = replicas.each_ref().map(|replica| contents(replica));
    assert_eq!(one, other, "both replicas have the same");
    check_acknowledged(&one, acknowledged);
}

fn check_acknowledged(records: &BTreeMap<i64, u8>, acknowledged: &BTreeMap<u8, i64>) {
    for (value, offset) in acknowledged {
        assert_eq!(
            records.get(offset),
            Some(value),
            "record {value} was acknowledged at offset {offset}; there are {records:?}"
        );
    }
}

fn contents(replica: &Partition) -> BTreeMap<i64, u8> {
    let log = replica.log();
    let mut found = BTreeMap::new();
    let mut next = 0;
    while next < log.end_offset() {
        let slice = log
            .read(next, 1 << 20, true, log.end_offset())
            .expect("what it has can be read");
        for batch in batches(&slice.bytes().expect("its file is there")) {
            let walked = batch.for_each_record(1 << 20, |record| {
                found.insert(
                    record.offset,
                    record.value.and_then(|value| value.first().copied()).unwrap_or(u8::MAX),
                );
                true
            });
            walked.expect("whole records");
            next = batch.header.next_offset();
        }
    }
    found
}
