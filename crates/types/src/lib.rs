//! The vocabulary of the whole program: ids, offsets, error codes, times, and the headers of Kafka's protocol. No I/O.
//!
//! Ids and offsets are aliases of the integers in Kafka's protocol, so that fields of messages need no conversion.
//! `rules` and `seeded` are here because the state machines need them, too.
#![cfg_attr(test, allow(clippy::too_many_lines))]
#![warn(clippy::unwrap_used)]

mod backoff;
pub mod clock;
pub mod error_code;
pub mod protocol;
pub mod rules;
pub mod seeded;
pub mod topics;

pub use backoff::Backoff;
pub use error_code::ErrorCode;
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
/// Identifies a partition in the cluster: its topic id and its index.
pub type PartitionKey = (Uuid, PartitionId);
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
