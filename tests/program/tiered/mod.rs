//! Tiered storage in a folder. `compat/tests` has real clients, Kafka and S3, and the simulation has a store that fails
//! at random.

mod failures;
mod reads;
mod replicas;

use crate::support::client::Client;
use crate::support::log::{batch, plain_batch, read_all};
use crate::support::waiting::{eventually, wait_for_value, wait_until};
use crate::support::{Broker, Start, TestFolder, free_port, http};
use bytes::Bytes;
use ottla_messages::fetch_response::PartitionData;
use ottla_messages::writer::Records;
use ottla_records::build::BatchSpec;
use std::path::{Path, PathBuf};

const EARLIEST: i64 = -2;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;
const EARLIEST_PENDING_UPLOAD: i64 = -6;

/// All topics keep only their active segment on the disk.
const SETTINGS: &str = "remote.log.manager.task.interval.ms=20
log.retention.check.interval.ms=20
log.initial.task.delay.ms=0
log.retention.ms=-1
log.local.retention.bytes=1
log.segment.bytes=1048576
log.segment.delete.delay.ms=0
remote.fetch.max.wait.ms=60000
transaction.state.log.num.partitions=1
rlmm.config.remote.log.metadata.topic.num.partitions=2";

/// The folders of a single node and its store.
struct Site {
    folder: TestFolder,
    http: u16,
}

impl Site {
    fn new() -> Site {
        Site {
            folder: TestFolder::make(),
            http: free_port(),
        }
    }

    fn command(&self) -> Start {
        let start = Start::on(&self.folder.join("data"))
            .set(
                "ottla.remote.storage.url",
                &format!("file://{}", self.store().display()),
            )
            .set("ottla.http.listener", &format!("127.0.0.1:{}", self.http));
        let settings = SETTINGS.lines().filter_map(|line| line.split_once('='));
        settings.fold(start, |start, (key, value)| start.set(key, value))
    }

    fn start(&self, settings: &[(&str, &str)]) -> (Broker, Client) {
        let broker = self.command().set_all(settings).start();
        let mut client = broker.client();
        client.await_leaders().unwrap();
        (broker, client)
    }

    /// The topic `t` has the offsets 0 to 8 in three remote segments, and 9 on the disk.
    fn start_with_records(&self, settings: &[(&str, &str)]) -> (Broker, Client) {
        let (broker, mut client) = self.start(settings);
        create(&mut client, 1, &[]);
        write(&mut client, 0, 10);
        await_offset(&mut client, EARLIEST_LOCAL, 9);
        (broker, client)
    }

    fn store(&self) -> PathBuf {
        self.folder.join("store")
    }

    /// Lets all calls to the store fail until `repair_store`.
    fn break_store(&self) {
        std::fs::create_dir_all(self.store()).unwrap();
        std::fs::rename(self.store(), self.folder.join("away")).unwrap();
        std::os::unix::fs::symlink("/dev/null", self.store()).unwrap();
    }

    fn repair_store(&self) {
        std::os::unix::fs::symlink("away", self.folder.join("link")).unwrap();
        std::fs::rename(self.folder.join("link"), self.store()).unwrap();
    }

    /// A metric of the topic `t`.
    fn metric(&self, name: &str) -> u64 {
        let series = format!("kafka_server_brokertopicmetrics_{name}{{topic=\"t\"}} ");
        http::metric(("127.0.0.1", self.http), &series)
    }
}

/// The files under a folder whose names end like this, in order.
fn files(folder: &Path, suffix: &str) -> Vec<PathBuf> {
    let paths = std::fs::read_dir(folder)
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.path());
    let mut found = Vec::from_iter(paths.flat_map(|path| {
        if path.is_dir() {
            files(&path, suffix)
        } else {
            vec![path]
        }
    }));
    found.retain(|path| path.to_string_lossy().ends_with(suffix));
    found.sort();
    found
}

fn create(client: &mut Client, partitions: i32, configs: &[(&str, &str)]) {
    let configs = [&[("remote.storage.enable", "true")], configs].concat();
    client.create_ready_topic("t", partitions, &configs);
}

/// One record. Three of these fill a segment.
fn large(spec: BatchSpec) -> Bytes {
    batch("large", 1, 300_000, spec)
}

fn write(client: &mut Client, partition: i32, count: usize) {
    for _ in 0..count {
        client.append("t", partition, large(BatchSpec::default()));
    }
}

#[track_caller]
fn await_offset(client: &mut Client, timestamp: i64, offset: i64) {
    wait_for_value(|| client.offset_for("t", 0, timestamp).unwrap(), (0, offset));
}

#[track_caller]
fn assert_serves(client: &mut Client, offsets: std::ops::Range<i64>) {
    let batches = read_all(client, "t", 0).unwrap().batches;
    assert_eq!(
        Vec::from_iter(batches.iter().map(|batch| batch.base_offset)),
        Vec::from_iter(offsets)
    );
}

fn bytes_in(data: &PartitionData) -> usize {
    data.records.as_ref().map_or(0, Records::len)
}
