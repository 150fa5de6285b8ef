//! Shared by all models: a folder, a manual clock, and partitions of simulated brokers.

use ottla_decisions::metadata;
use ottla_disk::log::{Log, LogLocation, LogSettings};
use ottla_node::replication::brokers::Brokers;
use ottla_node::replication::follower::{FollowerProgress, Step};
use ottla_node::replication::partition::{FetchIsolation, Follower, Partition, Quirks, ReadRequest};
use ottla_node::replication::session::FetchPartition;
use ottla_records::validate::Rejection;
use ottla_types::clock::ManualClock;
use ottla_types::{Timestamp, Uuid};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};

pub const NOW: Timestamp = 1_700_000_000_000;
pub const TOPIC_ID: Uuid = Uuid([7; 16]);
const DIRECTORY: Uuid = Uuid([9; 16]);

/// The environment of one schedule.
pub struct Scene {
    pub folder: PathBuf,
    /// Only the clock of this runtime is used. It stands still until a model advances it.
    pub time: Arc<Runtime>,
}

impl Scene {
    pub fn new(model: &str, seed: u64) -> Scene {
        let memory = Path::new("/dev/shm");
        let above = if memory.is_dir() {
            memory.to_owned()
        } else {
            std::env::temp_dir()
        };
        let folder = above.join(format!("ottla-schedules-{}-{model}-{seed}", std::process::id()));
        std::fs::create_dir_all(&folder).expect("a folder");
        let time = Builder::new_current_thread().enable_time().start_paused(true).build();
        Scene {
            folder,
            time: Arc::new(time.expect("a runtime")),
        }
    }

    pub fn remove(&self) {
        let _ = std::fs::remove_dir_all(&self.folder);
    }

    /// Advances the clock by a millisecond at a time until the flag is set, so that timers expire.
    pub fn let_time_pass(&self, until: &Arc<AtomicBool>) {
        let time = self.time.clone();
        let until = until.clone();
        shuttle::thread::spawn(move || {
            while !until.load(Ordering::Relaxed) {
                time.block_on(tokio::time::advance(Duration::from_millis(1)));
                shuttle::thread::yield_now();
            }
        });
    }

    /// This broker's replica of the only partition.
    pub fn partition(&self, broker: i32, settings: LogSettings) -> Arc<Partition> {
        let folder = self.folder.join(format!("{broker}-t-0"));
        let log = Log::create(LogLocation::alone(folder, "t", 0, TOPIC_ID), Arc::new(settings), NOW);
        partition_with(broker, Arc::new(log.expect("a new log")))
    }
}

pub fn partition_with(broker: i32, log: Arc<Log>) -> Arc<Partition> {
    let brokers = Arc::new(Brokers::new(broker, Arc::new(ManualClock::at(NOW))));
    Arc::new(Partition::new("t".into(), TOPIC_ID, 0, log, brokers))
}

/// Metadata of a partition with this leader and both replicas in sync.
pub fn led_by(leader: i32, leader_epoch: i32) -> metadata::Partition {
    metadata::Partition {
        leader,
        leader_epoch,
        ..metadata::Partition::new(0, vec![1, 2], vec![DIRECTORY; 2], vec![1, 2])
    }
}

/// Metadata of a partition with one replica.
pub fn alone(leader: i32) -> metadata::Partition {
    metadata::Partition {
        leader_epoch: 1,
        ..metadata::Partition::new(0, vec![leader], vec![DIRECTORY], vec![leader])
    }
}

/// A Fetch request of a follower.
pub fn follower_reads(broker: i32, offset: i64, epoch: i32) -> ReadRequest {
    ReadRequest {
        wanted: FetchPartition {
            offset,
            log_start_offset: 0,
            max_bytes: 1 << 20,
            current_leader_epoch: epoch,
            last_fetched_epoch: -1,
            report: None,
        },
        max_bytes: 1 << 20,
        at_least_one: true,
        upto: FetchIsolation::LogEnd,
        any_replica: false,
        quirks: Quirks::None,
        follower: Some(Follower {
            id: broker,
            broker_epoch: -1,
        }),
        reports: true,
    }
}

/// Takes a step as a fetcher does.
pub fn take_step(partition: &Partition, epoch: i32, step: &Step) -> Result<FollowerProgress, Rejection> {
    partition.flush_before(partition.take_step(epoch, step, NOW)?, NOW)
}
