//! Runs a coordinator, which is a state machine, for each partition of an internal topic that this broker leads.

pub mod enlisting;
pub mod groups;
pub mod hanging;
pub mod marker_writer;
pub mod markers;
pub mod producer_ids;
mod replaying;
pub mod runtime;
mod shard;
mod topic;
pub mod transactional;
pub mod transactions;

pub use topic::Host;
