//! Basic types that all modules use.
//!
//! They are aliases of the integers in Kafka's protocol, so that fields of messages need no conversion.

use base64::Engine;
use base64::alphabet::STANDARD;
use base64::engine::GeneralPurpose;
use base64::engine::general_purpose::NO_PAD;

pub use crate::error_code::ErrorCode;
pub use ottla_messages::uuid::Uuid;

/// Position of a record in a partition.
pub type Offset = i64;
/// Increases each time a partition gets a new leader.
pub type LeaderEpoch = i32;
/// Milliseconds since 1970, as Kafka writes them.
pub type Timestamp = i64;
/// The `node.id` of a broker or controller. Both share one range of ids. In the protocol, -1 means no node.
pub type NodeId = i32;
/// Index of a partition within its topic, from 0.
pub type PartitionId = i32;
/// Identifies an idempotent or transactional producer. It is assigned by InitProducerId.
pub type ProducerId = i64;
/// Increases for a producer id to fence older instances of the producer.
pub type ProducerEpoch = i16;

/// Stands for a missing timestamp in batches and responses.
pub const NO_TIMESTAMP: Timestamp = -1;
/// The producer id in batches of producers that are not idempotent.
pub const NO_PRODUCER_ID: ProducerId = -1;

/// Reads a field of fixed width from an entry of fixed size.
pub fn part<const N: usize, const SIZE: usize>(entry: &[u8; SIZE], at: usize) -> [u8; N] {
    let mut part = [0; N];
    part.copy_from_slice(&entry[at..at + N]);
    part
}

/// Decodes base64 without padding. As in Java, leftover bits at the end are ignored.
pub fn from_base64(digits: &[u8]) -> Option<Vec<u8>> {
    const AS_JAVA: GeneralPurpose = GeneralPurpose::new(&STANDARD, NO_PAD.with_decode_allow_trailing_bits(true));
    AS_JAVA.decode(digits).ok()
}
