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

/// Metadata that is not in the consumer protocol's format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Malformed;

impl From<DecodeError> for Malformed {
    fn from(_: DecodeError) -> Malformed {
        Malformed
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
        ..0 => Err(Malformed),
        _ => Ok(version.min(M::LAST_VERSION)),
    }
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
    writer.into_bytes().map_err(|_| Malformed)
}

/// A member's current partitions in the form that `write_assignment` takes.
pub fn of_held(held: &PartitionEpochs) -> impl Iterator<Item = (Uuid, Vec<PartitionId>)> {
    held.iter()
        .map(|(topic, held)| (*topic, held.keys().copied().collect()))
}

/// Partitions without epochs in the form that `write_assignment` takes.
pub fn of_partitions(partitions: &Partitions) -> impl Iterator<Item = (Uuid, Vec<PartitionId>)> {
    let topics = partitions.iter();
    topics.map(|(topic, partitions)| (*topic, partitions.iter().copied().collect()))
}
