//! A broker that speaks Apache Kafka's protocol, for use inside of a Rust test.
//!
//! ```
//! let kafka = ottla::Cluster::builder().topic("orders:6").start()?;
//! let bootstrap_servers = kafka.bootstrap_servers();
//! // Any Kafka client can connect now. Dropping `kafka` stops the broker.
//! # Ok::<(), ottla::Error>(())
//! ```
//!
//! [`Cluster`] is one broker or several, on free ports and with their data in memory. It can kill nodes, reset all data,
//! advance the clock, and inject faults. `examples/embedded.rs` shows that, and `docs/testing.md` is the guide.
//!
//! The hidden modules are the program `ottla`. Begin reading at `cli::parse`, which decides what a command line means. `tools`
//! has Kafka's command line tools, `containers` the configuration rules of other products' images, and `run` and
//! `local_cluster` start nodes with this library. `ARCHITECTURE.md` describes the crates.
#![cfg(not(schedules))]
#![warn(clippy::unwrap_used)]
#![cfg_attr(test, allow(clippy::too_many_lines))]

#[doc(hidden)]
pub mod cli;
mod containers;
#[doc(hidden)]
pub mod local_cluster;
#[doc(hidden)]
pub mod run;
mod tools;

pub use ottla_embedded::{Builder, Cluster, Error, NodeAction, NodeError, NodeState, NodeStatus, Supervisor};
