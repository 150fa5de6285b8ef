//! The consumer protocol inside the classic group protocol: the subscriptions and assignments that consumers exchange.
//!
//! The data begins with a version. Later versions begin with the same fields, so this release can read them.

use crate::group::consumer::member::{PartitionEpochs, Partitions};
use crate::metadata::Image;
use bytes::Bytes;
use ottla_messages::Message;
use ottla_messages::consumer_protocol_assignment::{ConsumerProtocolAssignment, TopicPartition};
use ottla_messages::consumer_protocol_subscription::ConsumerProtocolSubscription;
use ottla_messages::wire::{DecodeError, Reader};
use ottla_messages::writer::Writer;
use ottla_types::{PartitionId, Uuid};

/// Metadata that is not in the consumer protocol's format. In Kafka, only the first kind is reported to the client by
/// name; the second one leads to an unexpected exception.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Malformed {
    /// The version is invalid, or the data ends within a number.
    Foreign,
    /// A length or another part of the encoding is impossible.
    Nonsense,
}

impl From<DecodeError> for Malformed {
    fn from(error: DecodeError) -> Malformed {
        match error {
            DecodeError::Truncated => Malformed::Foreign,
            DecodeError::BadLength | DecodeError::BadVarint | DecodeError::BadTag | DecodeError::OverBudget => {
                Malformed::Nonsense
            }
        }
    }
}

/// The version at the start of a subscription or an assignment.
pub fn version(bytes: &Bytes) -> Result<i16, Malformed> {
    Ok(Reader::new(bytes.clone()).i16()?)
}

/// Decodes the metadata that a consumer sends with JoinGroup.
pub fn subscription(bytes: &Bytes) -> Result<ConsumerProtocolSubscription, Malformed> {
    decode(bytes)
}

/// Decodes a member's assignment, as SyncGroup carries it.
pub fn assignment(bytes: &Bytes) -> Result<ConsumerProtocolAssignment, Malformed> {
    decode(bytes)
}

fn decode<M: Message>(bytes: &Bytes) -> Result<M, Malformed> {
    let mut reader = Reader::new(bytes.clone());
    let version = known::<M>(reader.i16()?)?;
    Ok(M::decode(&mut reader, version)?)
}

/// The version to read or write with. A version newer than this release knows is treated as the latest known one.
fn known<M: Message>(version: i16) -> Result<i16, Malformed> {
    match version {
        ..0 => Err(Malformed::Foreign),
        _ => Ok(version.min(M::LAST_VERSION)),
    }
}

/// The partitions of an assignment, all with the same epoch. Deleted topics are left out.
pub fn held(image: &Image, assignment: &ConsumerProtocolAssignment, epoch: i32) -> PartitionEpochs {
    let topics = assignment.assigned_partitions.iter();
    let held = topics.filter_map(|topic| {
        let partitions = topic.partitions.iter().map(|index| (*index, epoch));
        Some((image.topic_id(&topic.topic)?, partitions.collect()))
    });
    held.collect()
}

/// Encodes an assignment in the version that the member uses. Deleted topics are left out.
pub fn write_assignment(
    image: &Image,
    assigned: impl Iterator<Item = (Uuid, Vec<PartitionId>)>,
    version: i16,
) -> Result<Bytes, Malformed> {
    let version = known::<ConsumerProtocolAssignment>(version)?;
    let topics = assigned.filter_map(|(topic, partitions)| {
        Some(TopicPartition {
            topic: image.topic_by_id(topic)?.name.clone(),
            partitions,
        })
    });
    let assignment = ConsumerProtocolAssignment {
        assigned_partitions: topics.collect(),
        user_data: None,
    };
    let mut writer = Writer::with_capacity(128);
    writer.i16(version);
    assignment.encode(&mut writer, version);
    writer.into_bytes().map_err(|_| Malformed::Nonsense)
}

/// A member's current partitions in the form that `write_assignment` takes.
pub fn of_held(held: &PartitionEpochs) -> impl Iterator<Item = (Uuid, Vec<PartitionId>)> {
    held.iter()
        .map(|(topic, held)| (*topic, held.keys().copied().collect()))
}

/// A member's target assignment in the form that `write_assignment` takes.
pub fn of_target(target: &Partitions) -> impl Iterator<Item = (Uuid, Vec<PartitionId>)> {
    let topics = target.iter();
    topics.map(|(topic, partitions)| (*topic, partitions.iter().copied().collect()))
}
