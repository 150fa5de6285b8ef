//! The records of `__remote_log_metadata`, in Kafka's format. They have no keys.

use crate::segment::RemoteSegment;
use bytes::Bytes;
use ottla_disk::storage::epoch_checkpoint::EpochEntry;
use ottla_messages::Message;
use ottla_messages::remote_log_segment_metadata_record::{self as added, RemoteLogSegmentMetadataRecord};
use ottla_messages::remote_log_segment_metadata_update_record::{
    self as changed, RemoteLogSegmentMetadataUpdateRecord,
};
use ottla_messages::wire::Reader;
use ottla_types::{NodeId, PartitionKey, Timestamp, Uuid};

const FRAME_VERSION: u8 = 1;

/// The life of a remote segment, with Kafka's numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    CopyStarted = 0,
    Copied = 1,
    DeleteStarted = 2,
    Deleted = 3,
}

impl State {
    /// Records may come late or twice, so any other change is ignored.
    pub fn may_become(self, next: State) -> bool {
        use State::{Copied, CopyStarted, DeleteStarted, Deleted};
        matches!(
            (self, next),
            (CopyStarted, Copied) | (CopyStarted | Copied, DeleteStarted) | (DeleteStarted, Deleted)
        )
    }
}

/// The content of a record.
#[derive(Debug, PartialEq, Eq)]
pub enum Event {
    Added(RemoteSegment),
    Changed { key: PartitionKey, id: Uuid, state: State },
}

/// The bytes from which the usual partitioner chooses the metadata partition. They are a hash code of Java.
pub fn partitioning_key((topic_id, partition): PartitionKey) -> [u8; 4] {
    let id = u128::from_be_bytes(topic_id.0);
    let folded = |half: u64| (half ^ half >> 32) as u32;
    let parts = [folded(id as u64), folded((id >> 64) as u64), partition as u32];
    parts
        .into_iter()
        .fold(1u32, |hash, part| hash.wrapping_mul(31).wrapping_add(part))
        .to_be_bytes()
}

/// The record by which a broker says that a segment has reached this state.
pub fn encode(segment: &RemoteSegment, state: State, broker: NodeId, now: Timestamp) -> Vec<u8> {
    if state == State::CopyStarted {
        return framed(&describe(segment));
    }
    framed(&RemoteLogSegmentMetadataUpdateRecord {
        remote_log_segment_id: changed::RemoteLogSegmentIdEntry {
            topic_id_partition: changed::TopicIdPartitionEntry {
                name: segment.topic.clone(),
                id: segment.topic_id,
                partition: segment.partition,
            },
            id: segment.id,
        },
        broker_id: broker,
        event_timestamp_ms: now,
        custom_metadata: None,
        remote_log_segment_state: state as i8,
    })
}

fn framed<M: Message>(record: &M) -> Vec<u8> {
    [&[FRAME_VERSION, M::KEY as u8, 0][..], &record.to_bytes(0)].concat()
}

fn describe(segment: &RemoteSegment) -> RemoteLogSegmentMetadataRecord {
    let epochs = segment.epochs.iter().map(|entry| added::SegmentLeaderEpochEntry {
        leader_epoch: entry.epoch,
        offset: entry.start,
    });
    RemoteLogSegmentMetadataRecord {
        remote_log_segment_id: added::RemoteLogSegmentIdEntry {
            topic_id_partition: added::TopicIdPartitionEntry {
                name: segment.topic.clone(),
                id: segment.topic_id,
                partition: segment.partition,
            },
            id: segment.id,
        },
        start_offset: segment.start,
        end_offset: segment.end - 1,
        broker_id: segment.broker,
        max_timestamp_ms: segment.max_timestamp,
        event_timestamp_ms: segment.copied_at,
        segment_leader_epochs: epochs.collect(),
        segment_size_in_bytes: segment.size as i32,
        custom_metadata: None,
        remote_log_segment_state: State::CopyStarted as i8,
        txn_index_empty: !segment.may_have_aborted,
    }
}

/// `None` for a record that makes no sense, or of a type that no broker writes.
pub fn decode(value: &[u8]) -> Option<Event> {
    let [FRAME_VERSION, kind, 0, body @ ..] = value else {
        return None;
    };
    let mut reader = Reader::new(Bytes::copy_from_slice(body));
    match i16::from(*kind) {
        RemoteLogSegmentMetadataRecord::KEY => segment_of(Message::decode(&mut reader, 0).ok()?).map(Event::Added),
        RemoteLogSegmentMetadataUpdateRecord::KEY => {
            let record = RemoteLogSegmentMetadataUpdateRecord::decode(&mut reader, 0).ok()?;
            let name = record.remote_log_segment_id;
            let mut states = [State::Copied, State::DeleteStarted, State::Deleted].into_iter();
            Some(Event::Changed {
                key: (name.topic_id_partition.id, name.topic_id_partition.partition),
                id: name.id,
                state: states.find(|state| *state as i8 == record.remote_log_segment_state)?,
            })
        }
        _ => None,
    }
}

fn segment_of(record: RemoteLogSegmentMetadataRecord) -> Option<RemoteSegment> {
    let partition = record.remote_log_segment_id.topic_id_partition;
    let epochs = record.segment_leader_epochs.iter().map(|entry| EpochEntry {
        epoch: entry.leader_epoch,
        start: entry.offset,
    });
    let segment = RemoteSegment {
        topic: partition.name,
        topic_id: partition.id,
        partition: partition.partition,
        id: record.remote_log_segment_id.id,
        start: record.start_offset,
        end: record.end_offset.checked_add(1)?,
        max_timestamp: record.max_timestamp_ms,
        epochs: epochs.collect(),
        size: record.segment_size_in_bytes.try_into().ok()?,
        may_have_aborted: !record.txn_index_empty,
        broker: record.broker_id,
        copied_at: record.event_timestamp_ms,
    };
    // Clients may write to this topic, and the name becomes a part of a path.
    let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    let has_legal_name = segment.topic.len() < 250 && segment.topic.bytes().all(is_legal);
    let epochs_ascend = segment
        .epochs
        .is_sorted_by(|one, next| one.epoch < next.epoch && one.start <= next.start);
    (has_legal_name && epochs_ascend && (0..segment.end).contains(&segment.start)).then_some(segment)
}
