//! The decisions of brokers, controllers and coordinators, as state machines without any input or output.
//!
//! Nothing in this crate touches a file or a socket, and time and random numbers are arguments. The crate `node` calls
//! these state machines and carries out what they decide. So a test can replay any sequence of events exactly.
//!
//! - `metadata`: the cluster as an immutable image, and the records that change it. Begin here; most others read it.
//! - `controller`: turns admin requests and broker heartbeats into metadata records.
//! - `group`: the group coordinator, with both rebalance protocols and the committed offsets.
//! - `share`: the delivery of records to share groups, and the coordinator that stores it.
//! - `transaction`: the transaction coordinator.
//! - `machine`: the interface between a coordinator's decisions and its log.
//! - `raft`: the formats of the metadata log, and the protocol by which nodes agree on that log.
//! - `auth`: SASL logins and ACLs.
//! - `quota`: how much a client may use, and how long it is throttled.
#![cfg_attr(test, allow(clippy::too_many_lines))]
#![warn(clippy::unwrap_used)]

pub mod auth;
mod command_context;
pub mod controller;
pub mod group;
pub mod machine;
pub mod metadata;
pub mod quota;
pub mod raft;
pub mod share;
pub mod transaction;
