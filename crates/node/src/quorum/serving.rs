//! Serves the metadata log to followers: batches, the offset at which a follower's log diverges, and snapshots.
//!
//! Only flushed batches are sent, so that no follower has more records than the leader has after a crash.

use crate::quorum::active_controller::QuorumHandle;
use crate::quorum::metadata_log::{MetadataLog, MetadataRead};
use crate::quorum::metadata_store::MetadataStore;
use ottla_base::system;
use ottla_base::types::{ErrorCode, LeaderEpoch, NodeId, Offset, Uuid};
use ottla_decisions::metadata::Endpoint;
pub use ottla_decisions::raft::observers::{Progress, ReplicaKey};
use ottla_decisions::raft::snapshot::SnapshotId;
use ottla_disk::log::ReadError;
use ottla_schema::file_range::FileRange;
use std::fs::File;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::timeout;

/// A follower that has not fetched for this time counts as gone. Live ones fetch several times in it.
const LIVELY_MS: i64 = 3_000;

/// A fetch of a follower. It has all records below `offset`, and the last of them has the epoch `last_epoch`.
#[derive(Clone, Copy, Debug)]
pub struct FollowerFetch {
    /// Negative if the sender is not a replica.
    pub replica_id: NodeId,
    /// Id of the follower's metadata log dir. It tells apart two disks that had the same node id (KIP-853).
    pub directory: Uuid,
    /// Leader epoch according to the follower.
    pub leader_epoch: LeaderEpoch,
    pub offset: Offset,
    pub last_epoch: LeaderEpoch,
    pub max_bytes: u32,
}

/// What a follower must do next.
#[derive(Debug)]
pub enum Next {
    /// Append these batches; `None` if there is nothing new.
    Append(Option<FileRange>),
    /// Truncate the log to the end offset of this epoch.
    Truncate { epoch: LeaderEpoch, end_offset: Offset },
    /// Fetch this snapshot.
    Load { end_offset: Offset, epoch: LeaderEpoch },
}

/// Response to a fetch of a follower.
#[derive(Debug)]
pub struct Served {
    pub next: Next,
    pub log_start: Offset,
    pub high_watermark: Offset,
}

/// A part of a snapshot file.
#[derive(Debug)]
pub struct SnapshotPart {
    /// Size of the whole snapshot in bytes, from which the follower sees when it is complete.
    pub size: i64,
    pub range: FileRange,
}

impl MetadataLog for QuorumHandle {
    fn read(&self, from: Offset) -> MetadataRead {
        self.0.lock().tail.read(from)
    }

    fn kraft_version(&self) -> i16 {
        self.0.store.kraft_version(*self.0.high_watermark.borrow() - 1)
    }

    fn first_end(&self) -> watch::Receiver<Option<Offset>> {
        watch::channel(Some(*self.0.high_watermark.borrow())).1
    }

    fn news(&self) -> watch::Receiver<Offset> {
        self.0.news.subscribe()
    }
}

impl QuorumHandle {
    pub fn cluster_id(&self) -> &str {
        &self.0.identity.cluster_id
    }

    /// The address of this controller for clients that use `listener`.
    pub fn endpoint(&self, listener: &str) -> Option<&Endpoint> {
        let mut endpoints = self.endpoints().iter();
        endpoints.find(|endpoint| endpoint.listener == listener)
    }

    /// The advertised endpoints of this controller. The first one is the listener that controllers use among
    /// themselves.
    pub fn endpoints(&self) -> &[Endpoint] {
        &self.0.identity.endpoints
    }

    /// Checks that a request names the current leader epoch, and that the quorum still runs.
    pub(crate) fn check_epoch(&self, epoch: LeaderEpoch) -> Result<(), ErrorCode> {
        let known = self.0.store.epoch();
        match epoch.cmp(&known) {
            std::cmp::Ordering::Less => Err(ErrorCode::FencedLeaderEpoch),
            std::cmp::Ordering::Greater => Err(ErrorCode::UnknownLeaderEpoch),
            std::cmp::Ordering::Equal if self.0.lock().stopped => Err(ErrorCode::BrokerNotAvailable),
            std::cmp::Ordering::Equal => Ok(()),
        }
    }

    /// The first offset in the log. Older records exist only in snapshots.
    pub fn log_start(&self) -> Offset {
        self.0.store.log().log_start()
    }

    /// Answers a fetch immediately with the records that exist, and notes the follower's progress.
    pub fn serve_fetch(&self, fetch: &FollowerFetch) -> Result<Served, ErrorCode> {
        self.check_epoch(fetch.leader_epoch)?;
        let store = &self.0.store;
        let high_watermark = *self.0.high_watermark.borrow();
        let next = match astray(store, fetch) {
            Some(next) => next,
            None => {
                let range = read(store, fetch, high_watermark)?;
                self.note_progress(fetch)?;
                Next::Append(range)
            }
        };
        Ok(Served {
            next,
            log_start: store.log().log_start(),
            high_watermark,
        })
    }

    /// Remembers how far a follower has come, for DescribeQuorum and for `tell_followers`.
    fn note_progress(&self, fetch: &FollowerFetch) -> Result<(), ErrorCode> {
        if fetch.replica_id < 0 {
            return Ok(());
        }
        let status = self.status();
        if fetch.replica_id == status.leader_id {
            tracing::error!(
                "Another node fetches the metadata as node {}, which leads it.",
                status.leader_id
            );
            return Err(ErrorCode::UnknownServerError);
        }
        let mut observers = self.0.observers.lock();
        let follower = (fetch.replica_id, fetch.directory);
        observers.fetched(follower, fetch.offset, status.log_end, self.0.clock.uptime());
        drop(observers);
        self.0.observed.notify_waiters();
        Ok(())
    }

    /// Waits until all followers have the latest decisions, but not longer than `patience`. After this leader stops, no
    /// other node can send them.
    pub(crate) async fn tell_followers(&self, patience: Duration) {
        let told = async {
            loop {
                let mut asked = pin!(self.0.observed.notified());
                asked.as_mut().enable();
                let (end, now) = (self.0.lock().news_end, self.0.clock.uptime());
                let lives = |progress: &Progress| now - progress.last_fetch < LIVELY_MS;
                let mut behind = self.observers().into_iter();
                if !behind.any(|(_, progress)| lives(&progress) && progress.end_offset < end) {
                    return;
                }
                asked.await;
            }
        };
        // Followers that have stopped fetching are shutting down, too.
        let _ = timeout(patience, told).await;
    }

    /// Followers that have no vote.
    pub fn observers(&self) -> Vec<(ReplicaKey, Progress)> {
        let mut observers = self.0.observers.lock();
        observers.list(self.0.clock.uptime())
    }

    /// At most `max_bytes` of a snapshot, beginning at `position`. The part can end anywhere, even within a batch.
    pub(crate) async fn serve_snapshot(
        &self,
        (end_offset, epoch): (Offset, LeaderEpoch),
        position: i64,
        max_bytes: u32,
    ) -> Result<SnapshotPart, ErrorCode> {
        let id = SnapshotId { end_offset, epoch };
        // The formatting snapshot is not served. The first leader has written its records to the log, too.
        if id == SnapshotId::FORMATTED {
            return Err(ErrorCode::SnapshotNotFound);
        }
        let shared = self.0.clone();
        let open = move || -> io::Result<Option<(File, u64)>> {
            let Some(file) = shared.store.open_snapshot(id)? else {
                return Ok(None);
            };
            let size = file.metadata()?.len();
            Ok(Some((file, size)))
        };
        let opened = system::spawn_blocking(open).await;
        let opened = opened.unwrap_or_else(|error| Err(io::Error::other(error)));
        let opened = opened.map_err(|error| {
            tracing::error!("A snapshot of the metadata cannot be read: {error}");
            ErrorCode::UnknownServerError
        })?;
        let (file, size) = opened.ok_or(ErrorCode::SnapshotNotFound)?;
        let wanted = u64::try_from(position).ok().filter(|position| *position < size);
        let position = wanted.ok_or(ErrorCode::PositionOutOfRange)?;
        let length = (size - position).min(max_bytes.into());
        Ok(SnapshotPart {
            size: i64::try_from(size).unwrap_or(i64::MAX),
            range: FileRange {
                source: Arc::new(file),
                position,
                length: u32::try_from(length).unwrap_or(max_bytes),
            },
        })
    }
}

/// The committed batches from the follower's offset on; `None` if it has them all.
fn read(store: &MetadataStore, fetch: &FollowerFetch, high_watermark: Offset) -> Result<Option<FileRange>, ErrorCode> {
    // Records that are not flushed are not sent. A follower with more records than this was told to truncate before.
    if fetch.offset >= high_watermark {
        return Ok(None);
    }
    let slice = store.log().read(fetch.offset, fetch.max_bytes, true, high_watermark);
    let slice = slice.map_err(|error| {
        if !matches!(error, ReadError::OutOfRange { .. }) {
            tracing::error!("The metadata log cannot be read at {}: {error:?}", fetch.offset);
        }
        ErrorCode::UnknownServerError
    })?;
    Ok(slice.range)
}

/// What a follower must do if its log does not match this one; `None` if it matches.
fn astray(store: &MetadataStore, fetch: &FollowerFetch) -> Option<Next> {
    let (offset, epoch) = (fetch.offset, fetch.last_epoch);
    let latest = store.latest_snapshot().filter(|id| *id != SnapshotId::FORMATTED);
    let load = |id: SnapshotId| Next::Load {
        end_offset: id.end_offset,
        epoch: id.epoch,
    };
    let log_start = store.log().log_start();
    if offset == 0 && latest.is_some() {
        // A follower without any records gets a snapshot, because that is faster.
        return latest.map(load);
    }
    if offset == 0 && log_start == 0 {
        return None;
    }
    // The records that the follower needs, or those that its log could be compared with, have been deleted.
    let earliest = store.earliest_snapshot();
    if let Some(earliest) = earliest
        && (offset < log_start || (offset == log_start && epoch != earliest.epoch) || epoch < earliest.epoch)
    {
        return store.latest_snapshot().map(load);
    }
    let (known, end_offset) = end_of_epoch(store, epoch);
    (known != epoch || end_offset < offset).then_some(Next::Truncate {
        epoch: known,
        end_offset,
    })
}

/// End offset of this epoch, or of the last one before it.
fn end_of_epoch(store: &MetadataStore, epoch: LeaderEpoch) -> (LeaderEpoch, Offset) {
    let log = store.log();
    let Some((known, end_offset)) = log.epoch_end_offset(epoch) else {
        return (log.latest_epoch().unwrap_or(0), log.end_offset());
    };
    match store.earliest_snapshot() {
        // The epoch ended where the log begins now, so the snapshot's epoch is the last one before the log.
        Some(earliest) if end_offset == earliest.end_offset && known == epoch => (earliest.epoch, earliest.end_offset),
        _ => (known, end_offset),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quorum::active_controller::Quorum;
    use crate::quorum::metadata_store::{MetadataStore, StoreSettings, TOPIC};
    use crate::quorum::testing::{Folder, change, config, identity};
    use ottla_base::clock::ManualClock;
    use ottla_disk::log::LogLocation;

    /// A quorum whose log begins at its latest snapshot.
    fn start(folder: &Folder) -> Quorum {
        let keeping_nothing = StoreSettings {
            retention_bytes: 0,
            ..StoreSettings::new(&config(&[]))
        };
        let place = LogLocation::alone(folder.metadata(), TOPIC, 0, Uuid::ONE);
        let opened = MetadataStore::open(place, keeping_nothing, 1, 1_000).unwrap();
        let quiet = config(&[("metadata.max.idle.interval.ms", "0")]);
        Quorum::start(opened, identity(), &quiet, Arc::new(ManualClock::at(1_000))).unwrap()
    }

    fn fetch(handle: &QuorumHandle, offset: Offset, last_epoch: LeaderEpoch) -> Served {
        let fetch = FollowerFetch {
            replica_id: 2,
            directory: Uuid::ZERO,
            leader_epoch: handle.status().leader_epoch,
            offset,
            last_epoch,
            max_bytes: 1 << 20,
        };
        handle.serve_fetch(&fetch).unwrap()
    }

    /// Short form of the response to a follower.
    fn told(served: &Served) -> (&'static str, LeaderEpoch, Offset) {
        match served.next {
            Next::Append(None) => ("nothing", 0, 0),
            Next::Append(Some(_)) => ("append", 0, 0),
            Next::Truncate { epoch, end_offset } => ("truncate", epoch, end_offset),
            Next::Load { end_offset, epoch } => ("load", epoch, end_offset),
        }
    }

    #[tokio::test]
    async fn a_followers_log_end_decides_whether_it_appends_truncates_or_loads_a_snapshot() {
        let folder = Folder::formatted();
        let first = start(&folder);
        first.handle().submit(change).await.unwrap();
        let first_end = first.handle().status().log_end;
        first.stop().await.unwrap();
        let second = start(&folder);
        let handle = second.handle();
        handle.submit(change).await.unwrap();
        handle.0.take_snapshot();
        let snapshot = handle.0.store.latest_snapshot().unwrap();
        for _ in 0..2 {
            handle.submit(change).await.unwrap();
        }
        let end = handle.status().high_watermark;
        for (case, offset, epoch, expected) in [
            ("nothing in hand", 0, 0, ("load", 2, snapshot.end_offset)),
            ("the end of the first epoch", first_end, 1, ("append", 0, 0)),
            (
                "too much of the first epoch",
                first_end + 1,
                1,
                ("truncate", 1, first_end),
            ),
            ("at the end", end, 2, ("nothing", 0, 0)),
            ("behind the end", end + 1, 2, ("truncate", 2, end)),
        ] {
            assert_eq!(told(&fetch(&handle, offset, epoch)), expected, "{case}");
        }

        assert_eq!(handle.0.store.clean(2_000).unwrap(), 1, "what formatting left goes");
        let log_start = fetch(&handle, end, 2).log_start;
        assert_eq!(log_start, snapshot.end_offset);
        for (case, offset, epoch, expected) in [
            ("before the log", log_start - 1, 1, ("load", 2, log_start)),
            ("where it begins", log_start, 2, ("append", 0, 0)),
            (
                "where it begins, with another past",
                log_start,
                1,
                ("load", 2, log_start),
            ),
            ("in it, with another past", log_start + 1, 1, ("load", 2, log_start)),
        ] {
            assert_eq!(told(&fetch(&handle, offset, epoch)), expected, "{case}");
        }
        second.stop().await.unwrap();
    }

    #[tokio::test]
    async fn a_stopped_quorum_answers_requests_with_an_error() {
        let folder = Folder::formatted();
        let quorum = start(&folder);
        let handle = quorum.handle();
        quorum.stop().await.unwrap();
        handle.failed().await;
        assert_eq!(handle.check_epoch(1), Err(ErrorCode::BrokerNotAvailable));
    }
}
