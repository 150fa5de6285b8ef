//! Runs fixed steps of producing and fetching records. `compat/tests/test_hot_path.py` counts the instructions of each
//! and compares them with `expected`.
//!
//! Only the work inside `measured` is counted.

use bytes::Bytes;
use ottla_disk::log::{AppendOptions, Log, LogLocation, LogSettings};
use ottla_messages::Message;
use ottla_messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use ottla_messages::wire::Reader;
use ottla_messages::writer::Writer;
use ottla_records::build::{BatchBuilder, BatchSpec};
use ottla_records::compress::{Codec, Compression};
use ottla_types::{Offset, Uuid};
use std::hint::black_box;
use std::path::Path;
use std::sync::Arc;

const NOW: i64 = 1_700_000_000_000;
const TIMES: usize = 200;
/// Version of the Fetch request.
const VERSION: i16 = 17;

fn main() {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [work, folder] = &arguments[..] else {
        eprintln!("hot-path WORK FOLDER");
        std::process::exit(2);
    };
    let log = log_in(Path::new(folder));
    match work.as_str() {
        "append" => append(&log, Codec::None),
        "append-lz4" => append(&log, Codec::Lz4),
        "replicate" => replicate(&log),
        "fetch" => fetch(&log),
        "request" => request(),
        _ => std::process::exit(2),
    }
}

/// Only instructions inside this function are counted.
#[inline(never)]
fn measured(mut work: impl FnMut(usize)) {
    (0..TIMES).for_each(&mut work);
}

fn log_in(folder: &Path) -> Log {
    let location = LogLocation::alone(folder.join("t-0"), "t", 0, Uuid::ONE);
    Log::create(location, Arc::new(LogSettings::default()), NOW).expect("a folder that can be written to")
}

/// A batch of a hundred records of a hundred bytes, as a producer sends it.
fn batch(base_offset: Offset, codec: Codec) -> Bytes {
    let mut batch = BatchBuilder::new(BatchSpec {
        base_offset,
        ..BatchSpec::default()
    });
    for number in 0..100 {
        let value = [b'a' + number % 26; 100];
        batch.push(NOW, Some(&[number]), Some(&value), &[]);
    }
    batch.finish(Compression::of(codec))
}

fn append(log: &Log, codec: Codec) {
    let batch = batch(0, codec);
    measured(|_| {
        let appended = log.append(&batch, &AppendOptions::client(0), NOW);
        black_box(appended.expect("a valid batch"));
    });
}

fn replicate(log: &Log) {
    let batches: Vec<Bytes> = (0..TIMES as i64).map(|index| batch(index * 100, Codec::None)).collect();
    measured(|index| {
        let appended = log.append_as_follower(&batches[index], 0, NOW);
        black_box(appended.expect("the next batch"));
    });
}

fn fetch(log: &Log) {
    for _ in 0..TIMES {
        log.append(&batch(0, Codec::None), &AppendOptions::client(0), NOW)
            .expect("a valid batch");
    }
    log.advance_high_watermark(log.end_offset());
    measured(|index| {
        let slice = log.read(index as i64 * 100, 1 << 20, true, log.high_watermark());
        black_box(slice.expect("an offset within the log"));
    });
}

/// Encodes and decodes a Fetch request of a follower with 50 partitions.
fn request() {
    let partition = |partition| FetchPartition {
        partition,
        current_leader_epoch: 3,
        fetch_offset: 1_000,
        log_start_offset: 0,
        partition_max_bytes: 1 << 20,
        ..FetchPartition::default()
    };
    let request = FetchRequest {
        max_wait_ms: 500,
        min_bytes: 1,
        topics: vec![FetchTopic {
            topic_id: Uuid::ONE,
            partitions: (0..50).map(partition).collect(),
            ..FetchTopic::default()
        }],
        ..FetchRequest::default()
    };
    measured(|_| {
        let mut writer = Writer::with_capacity(4096);
        request.encode(&mut writer, VERSION);
        let bytes = writer.into_bytes().expect("a short request");
        let read = FetchRequest::decode(&mut Reader::new(bytes), VERSION);
        black_box(read.expect("what was just written"));
    });
}
