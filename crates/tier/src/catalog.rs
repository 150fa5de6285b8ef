//! All remote segments of the cluster: the state that the records of `__remote_log_metadata` build.

use crate::records::{self, Event, State};
use crate::segment::RemoteSegment;
use bytes::{Buf, BufMut};
use ottla_types::{Offset, PartitionId, PartitionKey, Uuid};
use std::collections::BTreeMap;
use std::sync::Arc;

const SNAPSHOT_VERSION: u8 = 2;

/// A segment that may have objects in the store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    pub segment: Arc<RemoteSegment>,
    pub state: State,
}

/// The segments, and how far the topic was read for them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Catalog {
    partitions: BTreeMap<PartitionKey, BTreeMap<Uuid, Listed>>,
    /// The next offset in each partition of the metadata topic.
    pub positions: BTreeMap<PartitionKey, Offset>,
    /// Whether any copy was ever finished, even if it is deleted by now.
    pub has_copied: bool,
}

impl Catalog {
    /// Returns the partition whose segments have changed, if any.
    pub fn apply(&mut self, event: Event) -> Option<PartitionKey> {
        match event {
            Event::Added(segment) => {
                let key = segment.key();
                let id = segment.id;
                let segment = Arc::new(segment);
                let state = State::CopyStarted;
                self.partitions
                    .entry(key)
                    .or_default()
                    .entry(id)
                    .or_insert(Listed { segment, state });
                Some(key)
            }
            Event::Changed { key, id, state } => {
                let segments = self.partitions.get_mut(&key)?;
                segments
                    .get_mut(&id)
                    .filter(|listed| listed.state.may_become(state))?
                    .state = state;
                self.has_copied |= state == State::Copied;
                if state == State::Deleted {
                    segments.remove(&id);
                }
                if segments.is_empty() {
                    self.partitions.remove(&key);
                }
                Some(key)
            }
        }
    }

    pub fn segments(&self, key: PartitionKey) -> impl Iterator<Item = &Listed> {
        self.partitions.get(&key).into_iter().flat_map(BTreeMap::values)
    }

    pub fn state_of(&self, segment: &RemoteSegment) -> State {
        let listed = self
            .partitions
            .get(&segment.key())
            .and_then(|segments| segments.get(&segment.id));
        listed.map_or(State::Deleted, |listed| listed.state)
    }

    /// The partitions that have segments.
    pub fn keys(&self) -> impl Iterator<Item = PartitionKey> {
        self.partitions.keys().copied()
    }

    pub fn keys_of(&self, topic_id: Uuid) -> impl Iterator<Item = PartitionKey> {
        self.partitions
            .range((topic_id, 0)..=(topic_id, PartitionId::MAX))
            .map(|(key, _)| *key)
    }

    /// The topic is never shortened. With a snapshot, a start does not read the records of segments that are long gone.
    pub fn to_snapshot(&self) -> Vec<u8> {
        let mut bytes = vec![SNAPSHOT_VERSION, self.has_copied.into()];
        bytes.put_u32(self.positions.len() as u32);
        for ((topic_id, index), position) in &self.positions {
            bytes.put_slice(&topic_id.0);
            bytes.put_i32(*index);
            bytes.put_i64(*position);
        }
        for listed in self.partitions.values().flat_map(BTreeMap::values) {
            for state in [State::CopyStarted, listed.state] {
                let record = records::encode(&listed.segment, state, -1, -1);
                bytes.put_u32(record.len() as u32);
                bytes.put_slice(&record);
            }
        }
        bytes.put_u32(crc32c::crc32c(&bytes));
        bytes
    }

    /// `None` if the snapshot is damaged.
    pub fn from_snapshot(bytes: &[u8]) -> Option<Catalog> {
        let (mut rest, checksum) = bytes.split_last_chunk()?;
        if crc32c::crc32c(rest) != u32::from_be_bytes(*checksum) || rest.try_get_u8().ok()? != SNAPSHOT_VERSION {
            return None;
        }
        let mut catalog = Catalog {
            has_copied: rest.try_get_u8().ok()? != 0,
            ..Catalog::default()
        };
        for _ in 0..rest.try_get_u32().ok()? {
            let key = (Uuid(rest.try_get_u128().ok()?.to_be_bytes()), rest.try_get_i32().ok()?);
            catalog.positions.insert(key, rest.try_get_i64().ok()?);
        }
        while let Ok(length) = rest.try_get_u32() {
            catalog.apply(records::decode(rest.split_off(..length as usize)?)?);
        }
        Some(catalog)
    }
}
