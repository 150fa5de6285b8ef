//! The cluster's metadata log, which a quorum of controllers keeps, and requests to its leader.
//!
//! A decision of the controller becomes visible to anyone only after a majority of the voters has flushed it.
//!
//! Every node has a replica of the log: begin with `replica`. It runs the state machine of the quorum, for which
//! `raft_writer` changes the `metadata_store` and `raft_network` talks to other controllers. `observer` builds the
//! image that the node works with from the committed records.
//!
//! While a node leads, it has the `active_controller`, and `decision_queue` runs its decisions. Other nodes send their
//! requests to it through `remote_controller`.

pub mod active_controller;
pub(crate) mod controller_channel;
mod controller_peer;
mod controller_tasks;
pub(crate) mod current;
mod decision_queue;
mod drafts;
mod fast_failover;
mod headroom;
pub mod leader;
pub mod metadata_files;
pub(crate) mod metadata_loader;
pub mod metadata_log;
pub mod metadata_store;
pub mod observer;
mod raft_network;
mod raft_writer;
pub mod remote_controller;
pub mod replica;
pub(crate) mod snapshots;
pub mod store_error;
mod tail;
#[cfg(test)]
pub(crate) mod testing;
