//! Which logs a broker has and which log dir each is in. This is kept in memory only.
//!
//! Everything is protected by one lock, which is never held during disk access.

use crate::log::dirs::HostedLog;
use crate::log::dirs::dir::Dir;
use crate::log::dirs::maintenance::FailedDir;
use crate::log::replica::Log;
use crate::storage::checkpoint::TopicPartition;
use ottla_types::{PartitionId, Timestamp, Uuid};
use std::collections::{HashMap, HashSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// Maximum number of preferred dirs, because clients can name topics that are never created.
const MAX_PREFERRED_DIRS: usize = 10_000;

/// All logs of the broker by state.
#[derive(Default)]
pub struct Table {
    pub logs: Logs,
    /// Copies of logs that are moving to another log dir.
    pub copies: Logs,
    /// Logs that their copies have replaced. Their folders keep their names until the copies are flushed.
    pub replaced: Logs,
    /// Logs that cannot be used until the next start. No new log may be created in their place.
    pub broken: HashMap<TopicPartition, Broken>,
    /// Log dirs that have gone offline and are not reported yet.
    pub failed: Vec<FailedDir>,
    /// Folders to remove, each with the time at which it may go.
    pub doomed: Vec<(Timestamp, PathBuf)>,
    /// Log dirs that get no new logs.
    pub cordoned: HashSet<PathBuf>,
    /// The log dir that a client has chosen for a replica that does not exist yet (AlterReplicaLogDirs).
    preferred_dirs: HashMap<TopicPartition, Arc<Dir>>,
}

/// A log that could not be opened or created, or whose log dir has failed.
pub struct Broken {
    pub dir: Arc<Dir>,
    pub reason: String,
    /// `None` if the folder belongs to no replica of this broker.
    pub topic_id: Option<Uuid>,
}

impl Table {
    /// Remembers the log dir for a replica that does not exist yet. It takes precedence over the controller's choice.
    pub fn prefer_dir(&mut self, topic: &str, partition: PartitionId, dir: &Arc<Dir>) {
        if self.preferred_dirs.len() < MAX_PREFERRED_DIRS {
            self.preferred_dirs.insert((topic.to_string(), partition), dir.clone());
        }
    }

    pub fn take_preferred_dir(&mut self, topic: &str, partition: PartitionId) -> Option<Arc<Dir>> {
        self.preferred_dirs.remove(&(topic.to_string(), partition))
    }

    /// Logs that are moving to another log dir, each with its copy. A copy without its log is left out, because it may
    /// hold the only remaining records.
    pub fn moving(&self) -> impl Iterator<Item = (HostedLog, HostedLog)> {
        let copies = self.copies.iter();
        copies.filter_map(|copy| {
            Some((
                self.logs.get(copy.log.topic(), copy.log.partition())?.clone(),
                copy.clone(),
            ))
        })
    }
}

/// Logs by topic and partition.
#[derive(Default)]
pub struct Logs(HashMap<Arc<str>, HashMap<PartitionId, HostedLog>>);

impl Logs {
    pub fn get(&self, topic: &str, partition: PartitionId) -> Option<&HostedLog> {
        self.0.get(topic)?.get(&partition)
    }

    /// The name of a topic, shared with its other logs.
    pub fn shared_name(&self, topic: &str) -> Arc<str> {
        self.0
            .get_key_value(topic)
            .map_or_else(|| topic.into(), |(name, _)| name.clone())
    }

    /// Whether the table has this very log, and not another one of the same name.
    pub fn holds(&self, log: &Arc<Log>) -> bool {
        let found = self.get(log.topic(), log.partition());
        found.is_some_and(|found| Arc::ptr_eq(&found.log, log))
    }

    pub fn iter(&self) -> impl Iterator<Item = &HostedLog> {
        self.0.values().flat_map(HashMap::values)
    }

    /// Adds a log. Returns the one that it replaces.
    pub fn insert(&mut self, hosted: HostedLog) -> Option<HostedLog> {
        hosted.dir.logs.fetch_add(1, Ordering::Relaxed);
        let partition = hosted.log.partition();
        let partitions = self.0.entry(hosted.log.topic().clone()).or_default();
        let replaced = partitions.insert(partition, hosted.clone()).inspect(leave_dir);
        hosted.dir.schedule.add(&hosted.log);
        replaced
    }

    pub fn remove(&mut self, topic: &str, partition: PartitionId) -> Option<HostedLog> {
        let partitions = self.0.get_mut(topic)?;
        let removed = partitions.remove(&partition);
        if partitions.is_empty() {
            self.0.remove(topic);
        }
        removed.inspect(leave_dir)
    }

    /// Removes and returns all logs of this dir.
    pub fn take_out(&mut self, dir: &Arc<Dir>) -> Vec<Arc<Log>> {
        let mut taken = Vec::new();
        for partitions in self.0.values_mut() {
            let gone = partitions.extract_if(|_, hosted| Arc::ptr_eq(&hosted.dir, dir));
            taken.extend(
                gone.map(|(_, hosted)| hosted)
                    .inspect(leave_dir)
                    .map(|hosted| hosted.log),
            );
        }
        self.0.retain(|_, partitions| !partitions.is_empty());
        taken
    }
}

fn leave_dir(hosted: &HostedLog) {
    hosted.dir.logs.fetch_sub(1, Ordering::Relaxed);
    hosted.dir.schedule.remove(&hosted.log);
}
