//! The names of a segment's objects, and the manifest. Both layouts are those of plugins for Kafka:
//!
//! ```text
//! LocalTieredStorage  kafka-tiered-storage/TOPIC-PARTITION-TOPICID/OFFSET-SEGMENTID.log, and one object per index
//! Aiven's plugin      [PREFIX]TOPIC-TOPICID/PARTITION/OFFSET-SEGMENTID.log, .indexes and .rsm-manifest
//! ```

use crate::segment::RemoteSegment;
use bytes::Bytes;
use ottla_text::json::Json;
use ottla_types::{Offset, PartitionId, Uuid};
use std::ops::Range;

pub(crate) const LOCAL_ROOT: &str = "kafka-tiered-storage/";
pub(crate) const LOG: &str = ".log";
pub(crate) const INDEXES: &str = ".indexes";
pub(crate) const MANIFEST: &str = ".rsm-manifest";
/// The size that Aiven recommends.
pub(crate) const DEFAULT_CHUNK_BYTES: u64 = 4 << 20;

/// How segments are arranged in a store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Layout {
    LocalTieredStorage,
    Aiven {
        prefix: String,
        /// The unit in which the plugin reads. It only appears in the manifest.
        chunk_bytes: u64,
    },
}

impl Default for Layout {
    fn default() -> Layout {
        Layout::Aiven {
            prefix: String::new(),
            chunk_bytes: DEFAULT_CHUNK_BYTES,
        }
    }
}

impl Layout {
    /// The prefix of all keys.
    pub(crate) fn prefix(&self) -> &str {
        match self {
            Layout::LocalTieredStorage => LOCAL_ROOT,
            Layout::Aiven { prefix, .. } => prefix,
        }
    }

    pub(crate) fn folder(&self, topic: &str, topic_id: Uuid, partition: PartitionId) -> String {
        match self {
            Layout::LocalTieredStorage => format!("{LOCAL_ROOT}{topic}-{partition}-{topic_id}/"),
            Layout::Aiven { prefix, .. } => format!("{prefix}{topic}-{topic_id}/{partition}/"),
        }
    }

    pub fn key(&self, segment: &RemoteSegment, suffix: &str) -> String {
        let folder = self.folder(&segment.topic, segment.topic_id, segment.partition);
        format!("{folder}{:020}-{}{suffix}", segment.start, segment.id)
    }

    /// The suffix of the object that is written last, also by the plugins. A copy that has it is complete.
    pub(crate) fn marker(&self) -> &'static str {
        match self {
            Layout::LocalTieredStorage => IndexKind::ProducerSnapshot.suffix(),
            Layout::Aiven { .. } => MANIFEST,
        }
    }

    /// The keys of all objects that a copy may have, beginning with the marker.
    pub(crate) fn keys(&self, segment: &RemoteSegment) -> Vec<String> {
        let mut suffixes = match self {
            Layout::LocalTieredStorage => IndexKind::ALL.map(IndexKind::suffix).to_vec(),
            Layout::Aiven { .. } => vec![INDEXES, MANIFEST],
        };
        suffixes.push(LOG);
        suffixes.sort_by_key(|suffix| *suffix != self.marker());
        suffixes.iter().map(|suffix| self.key(segment, suffix)).collect()
    }

    /// The suffixes and contents of the objects besides the `.log`, ending with the marker.
    pub(crate) fn index_objects(&self, segment: &RemoteSegment, indexes: &Indexes) -> Vec<(&'static str, Bytes)> {
        let present = IndexKind::ALL
            .into_iter()
            .filter_map(|kind| Some((kind.suffix(), indexes.get(kind)?.clone())));
        let mut objects: Vec<_> = present.collect();
        if let Layout::Aiven { chunk_bytes, .. } = self {
            let parts: Vec<Bytes> = objects.into_iter().map(|(_, bytes)| bytes).collect();
            let manifest = Manifest::new(segment, indexes, *chunk_bytes).0.to_string();
            objects = vec![(INDEXES, parts.concat().into()), (MANIFEST, manifest.into())];
        }
        objects.sort_by_key(|(suffix, _)| *suffix == self.marker());
        objects
    }
}

/// One of the files that are copied with a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum IndexKind {
    Offset,
    Time,
    ProducerSnapshot,
    LeaderEpochs,
    Transactions,
}

impl IndexKind {
    /// In the order in which `.indexes` has them.
    pub const ALL: [IndexKind; 5] = [
        Self::Offset,
        Self::Time,
        Self::ProducerSnapshot,
        Self::LeaderEpochs,
        Self::Transactions,
    ];

    pub(crate) fn suffix(self) -> &'static str {
        match self {
            Self::Offset => ".index",
            Self::Time => ".timeindex",
            Self::ProducerSnapshot => ".snapshot",
            Self::LeaderEpochs => ".leader_epoch_checkpoint",
            Self::Transactions => ".txnindex",
        }
    }

    fn manifest_field(self) -> &'static str {
        match self {
            Self::Offset => "offset",
            Self::Time => "timestamp",
            Self::ProducerSnapshot => "producerSnapshot",
            Self::LeaderEpochs => "leaderEpoch",
            Self::Transactions => "transaction",
        }
    }
}

/// The contents of the files that are copied with a segment.
#[derive(Clone, Debug, Default)]
pub struct Indexes {
    pub offset: Bytes,
    pub time: Bytes,
    pub producer_snapshot: Bytes,
    pub leader_epochs: Bytes,
    /// Empty if the segment has none.
    pub transactions: Bytes,
}

impl Indexes {
    pub(crate) fn get(&self, kind: IndexKind) -> Option<&Bytes> {
        match kind {
            IndexKind::Offset => Some(&self.offset),
            IndexKind::Time => Some(&self.time),
            IndexKind::ProducerSnapshot => Some(&self.producer_snapshot),
            IndexKind::LeaderEpochs => Some(&self.leader_epochs),
            IndexKind::Transactions => Some(&self.transactions).filter(|bytes| !bytes.is_empty()),
        }
    }
}

/// The description of a copy in Aiven's layout.
pub(crate) struct Manifest(Json);

impl Manifest {
    fn new(segment: &RemoteSegment, indexes: &Indexes, chunk_bytes: u64) -> Manifest {
        let mut position = 0;
        let places = IndexKind::ALL.map(|kind| {
            let size = indexes.get(kind).map(Bytes::len);
            let place = size.map(|size| Json::of([("position", Json::number(position)), ("size", Json::number(size))]));
            position += size.unwrap_or(0);
            (kind.manifest_field(), place.into())
        });
        let last_chunk_start = segment.size.saturating_sub(1) / chunk_bytes * chunk_bytes;
        let chunks = Json::of([
            ("type", "fixed".into()),
            ("originalChunkSize", Json::number(chunk_bytes)),
            ("originalFileSize", Json::number(segment.size)),
            ("transformedChunkSize", Json::number(chunk_bytes)),
            (
                "finalTransformedChunkSize",
                Json::number(segment.size - last_chunk_start),
            ),
        ]);
        Manifest(Json::of([
            ("version", "1".into()),
            ("chunkIndex", chunks),
            ("segmentIndexes", Json::of(places)),
            ("compression", Json::Bool(false)),
            ("remoteLogSegmentMetadata", metadata(segment)),
        ]))
    }

    pub(crate) fn parse(bytes: &[u8]) -> Result<Manifest, &'static str> {
        let json = str::from_utf8(bytes)
            .ok()
            .and_then(Json::parse_whole)
            .ok_or("is not valid JSON")?;
        let is_set = |name| !matches!(json.field(name), Err(_) | Ok(Json::Null | Json::Bool(false)));
        if json.field("version").and_then(Json::as_text) != Ok("1") {
            Err("has an unknown version")
        } else if is_set("compression") {
            Err("describes a segment that Aiven's plugin has compressed, which Ottla cannot read")
        } else if is_set("encryption") {
            Err("describes a segment that Aiven's plugin has encrypted, which Ottla cannot read")
        } else {
            Ok(Manifest(json))
        }
    }

    /// The offset after the last record. Early releases of the plugin did not note it.
    pub fn end(&self) -> Option<Offset> {
        let metadata = self.0.field("remoteLogSegmentMetadata").ok()?;
        metadata.field("endOffset").and_then(Json::as_long).ok()?.checked_add(1)
    }

    /// Where an index is in `.indexes`.
    pub(crate) fn index(&self, kind: IndexKind) -> Result<Option<Range<u64>>, &'static str> {
        const INVALID: &str = "has no valid position for an index";
        let place = self
            .0
            .field("segmentIndexes")
            .and_then(|all| all.field(kind.manifest_field()));
        let place = place.map_err(|_| INVALID)?;
        if kind == IndexKind::Transactions && *place == Json::Null {
            return Ok(None);
        }
        let number = |name| u64::try_from(place.field(name).and_then(Json::as_int).ok()?).ok();
        let (position, size) = number("position").zip(number("size")).ok_or(INVALID)?;
        Ok(Some(position..position + size))
    }
}

/// A copy of what `__remote_log_metadata` has, so that the store describes itself.
fn metadata(segment: &RemoteSegment) -> Json {
    let partition = Json::of([
        ("topic", segment.topic.as_str().into()),
        ("partition", Json::number(segment.partition)),
    ]);
    let partition = Json::of([
        ("topicId", Json::text(segment.topic_id.to_string())),
        ("topicPartition", partition),
    ]);
    let id = Json::of([
        ("topicIdPartition", partition),
        ("id", Json::text(segment.id.to_string())),
    ]);
    let epochs = segment
        .epochs
        .iter()
        .map(|entry| (entry.epoch.to_string(), Json::number(entry.start)));
    Json::of([
        ("remoteLogSegmentId", id),
        ("startOffset", Json::number(segment.start)),
        ("endOffset", Json::number(segment.end - 1)),
        ("maxTimestampMs", Json::number(segment.max_timestamp)),
        ("brokerId", Json::number(segment.broker)),
        ("eventTimestampMs", Json::number(segment.copied_at)),
        ("segmentLeaderEpochs", Json::Object(epochs.collect())),
    ])
}
