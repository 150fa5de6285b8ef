//! Finds the topics and segments in a store by the names of their objects.

use crate::layout::{IndexKind, LOG, Layout};
use crate::restore::batches::BatchReader;
use crate::segment::RemoteSegment;
use crate::storage::{RemoteStorage, damaged};
use crate::store::{Store, StoreError};
use ottla_disk::storage::epoch_checkpoint;
use ottla_types::{NO_TIMESTAMP, Offset, PartitionId, Uuid};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// Time limit for a call. Listing a large partition is one call.
const TIMEOUT: Duration = Duration::from_secs(300);
/// The length of an id in base64. It may contain `-`, so names are split by position.
const ID_LENGTH: usize = 22;

/// A topic that has a folder in a store.
pub struct StoredTopic {
    pub name: String,
    pub id: Uuid,
    pub storage: RemoteStorage,
}

/// The topics in both layouts.
pub async fn topics(store: &Arc<dyn Store>) -> Result<Vec<StoredTopic>, StoreError> {
    let mut topics = BTreeMap::new();
    for layout in [Layout::LocalTieredStorage, Layout::default()] {
        let storage = || RemoteStorage::new(store.clone(), layout.clone(), TIMEOUT);
        for folder in storage().list(layout.prefix()).await? {
            let found = match layout {
                Layout::LocalTieredStorage => split_partition(&folder).map(|(name, _, id)| (name, id)),
                Layout::Aiven { .. } => split_id(&folder),
            };
            topics.extend(found.map(|(name, id)| ((name.to_owned(), id), storage())));
        }
    }
    Ok(topics
        .into_iter()
        .map(|((name, id), storage)| StoredTopic { name, id, storage })
        .collect())
}

impl StoredTopic {
    /// Partitions of which nothing was copied are missing.
    pub async fn partitions(&self) -> Result<BTreeSet<PartitionId>, StoreError> {
        let layout = &self.storage.layout;
        if *layout == Layout::LocalTieredStorage {
            let folders = self.storage.list(layout.prefix()).await?;
            let own = folders
                .iter()
                .filter_map(|folder| split_partition(folder))
                .filter(|(.., id)| *id == self.id);
            return Ok(own.map(|(_, partition, _)| partition).collect());
        }
        let folders = self.storage.list(&format!("{}-{}/", self.name, self.id)).await?;
        Ok(folders.iter().filter_map(|folder| folder.parse().ok()).collect())
    }

    /// The start offsets and ids of the complete copies.
    pub async fn copies(&self, partition: PartitionId) -> Result<Vec<(Offset, Uuid)>, StoreError> {
        let layout = &self.storage.layout;
        let names = self
            .storage
            .list(&layout.folder(&self.name, self.id, partition))
            .await?;
        let copies = names.iter().filter_map(|name| {
            let (start, id) = split_id(name.strip_suffix(layout.marker())?)?;
            Some((start.parse().ok().filter(|start| *start >= 0)?, id))
        });
        Ok(copies.collect())
    }

    /// Finds the end, size and epochs of a copy. The epochs include those before its start.
    pub async fn describe(
        &self,
        partition: PartitionId,
        (start, id): (Offset, Uuid),
    ) -> Result<RemoteSegment, StoreError> {
        let mut segment = RemoteSegment {
            topic: self.name.as_str().into(),
            topic_id: self.id,
            partition,
            id,
            start,
            end: start,
            max_timestamp: NO_TIMESTAMP,
            epochs: Vec::new(),
            size: 0,
            may_have_aborted: true,
            broker: -1,
            copied_at: NO_TIMESTAMP,
        };
        let storage = &self.storage;
        let key = self.storage.layout.key(&segment, LOG);
        let epochs = epoch_checkpoint::decode(&storage.whole_index(&segment, IndexKind::LeaderEpochs).await?);
        segment.epochs = epochs.ok_or_else(|| damaged(&key, "has invalid leader epochs"))?;
        segment.size = storage.size(&key).await?;
        segment.end = self.end_of(&segment).await?;
        Ok(segment)
    }

    async fn end_of(&self, segment: &RemoteSegment) -> Result<Offset, StoreError> {
        if self.storage.layout != Layout::LocalTieredStorage
            && let Some(end) = self.storage.manifest(segment).await?.end()
        {
            return Ok(end);
        }
        BatchReader::end_of(&self.storage, segment).await
    }
}

/// Splits `TEXT-ID`.
fn split_id(name: &str) -> Option<(&str, Uuid)> {
    let (text, id) = name.split_at_checked(name.len().checked_sub(ID_LENGTH)?)?;
    Some((text.strip_suffix('-')?, Uuid::parse(id)?))
}

/// Splits `TOPIC-PARTITION-ID`.
fn split_partition(name: &str) -> Option<(&str, PartitionId, Uuid)> {
    let (text, id) = split_id(name)?;
    let (topic, partition) = text.rsplit_once('-')?;
    Some((topic, partition.parse().ok()?, id))
}
