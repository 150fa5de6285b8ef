//! A broker that speaks Apache Kafka's protocol, for use inside of a Rust test.
//!
//! ```
//! let kafka = ottla::Cluster::builder().topic("orders:6").start()?;
//! let bootstrap_servers = kafka.bootstrap_servers();
//! // Any Kafka client can connect now. Dropping `kafka` stops the broker.
//! # Ok::<(), ottla::Error>(())
//! ```
//!
//! A [`Cluster`] is one broker or several, on free ports and with their data in memory. It can kill nodes, reset all
//! data, advance the clock, and inject faults. [`Builder`] lists the options. For async tests, use [`AsyncCluster`],
//! which has the same methods.
//!
//! You need no other dependency: every type in this API is exported here. The crates `ottla-*` and this crate's hidden
//! modules, which implement the command line, are internal and may change with any release.
#![cfg(not(schedules))]
#![warn(clippy::unwrap_used)]
#![cfg_attr(test, allow(clippy::too_many_lines))]

#[doc(hidden)]
pub mod cli;
mod first_steps;
#[doc(hidden)]
pub mod local_cluster;
#[doc(hidden)]
pub mod run;

#[doc(inline)]
pub use ottla_embedded::{
    Async, AsyncCluster, Blocking, Builder, Cluster, Error, ErrorCode, Fault, Group, GroupMember, GroupWait,
    LoggedRequest, Mode, NodeId, NodeState, NodeStatus, PartitionId, Placement, Rule,
};
