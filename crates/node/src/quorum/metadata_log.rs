//! Access to the cluster metadata, no matter whether this process leads the metadata log or follows another node.
//!
//! A reader subscribes to `commit_watch`, calls `read` until it returns no batches, and then waits for the next change.
//! `observer.rs` does that.

use ottla_decisions::metadata::{Image, MetadataRecord};
use ottla_types::{LeaderEpoch, Offset};
use std::sync::Arc;
use tokio::sync::watch;

/// Records that were appended together and take effect together. Control batches have an empty list.
#[derive(Debug)]
pub struct MetadataBatch {
    pub base_offset: Offset,
    pub last_offset: Offset,
    pub epoch: LeaderEpoch,
    pub records: Vec<MetadataRecord>,
}

/// Result of a read.
pub enum MetadataRead {
    /// Batches in order. The first one may begin below the requested offset.
    Batches(Vec<Arc<MetadataBatch>>),
    /// The requested records are not in memory any more. This image replaces everything known so far.
    Snapshot(Arc<Image>),
}

/// The committed part of the metadata log.
pub trait MetadataLog: Send + Sync {
    /// Committed batches from `from` on; an empty list if there are none yet.
    fn read(&self, from: Offset) -> MetadataRead;

    /// The latest committed image without an open metadata transaction.
    fn image(&self) -> Arc<Image>;

    /// The kraft.version: 1 if the voters are in the log, 0 if they are in the configuration.
    fn kraft_version(&self) -> i16;

    /// The high watermark that the quorum leader reported first; `None` before that. These records may still have to be
    /// fetched. An image that includes them is up to date.
    fn first_end(&self) -> watch::Receiver<Option<Offset>>;

    /// Changes when records are committed.
    fn commit_watch(&self) -> watch::Receiver<Offset>;
}
