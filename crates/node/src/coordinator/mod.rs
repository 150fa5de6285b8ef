//! Runs a coordinator, which is a state machine, for each partition of an internal topic that this broker leads.
//!
//! The state machines themselves are in `ottla_decisions`. Begin with `runtime`, which runs commands, writes their
//! records and holds back the replies until these are committed. `shard` has the state of one partition, `loader`
//! loads it, and `topic` maps names to partitions.
//!
//! Handlers use `groups`, `shares` and `transactions`. The other files carry transactions across brokers:
//! `txn_verification` at their beginning, and `markers`, `marker_writer` and `hanging` at their end.

pub(crate) mod groups;
pub(crate) mod hanging;
mod loader;
pub(crate) mod marker_writer;
pub(crate) mod markers;
pub(crate) mod producer_ids;
pub mod runtime;
mod shard;
pub(crate) mod shares;
mod topic;
pub(crate) mod transactional;
pub(crate) mod transactions;
pub(crate) mod txn_verification;

pub use topic::{Host, partition_of};
