//! Runs a broker or a cluster that speaks Apache Kafka's protocol, inside of your program.
//!
//! ```
//! let cluster = ottla_embedded::Cluster::builder().topic("orders:6").start()?;
//! let bootstrap_servers = cluster.bootstrap_servers();
//! # Ok::<(), ottla_embedded::Error>(())
//! ```
//!
//! Begin with [`Cluster`] and its [`Builder`]. [`Supervisor`] is the same for a caller with a runtime of its own, such
//! as the program `ottla`. The crate `ottla` exports all of this, too.
//!
//! Inside, `nodes` starts and stops the nodes, `faults` changes the requests of clients, and `controls` is the HTTP
//! API. `typed_controls` has its calls as methods.
#![cfg(not(schedules))]
#![cfg_attr(test, allow(clippy::too_many_lines))]
#![warn(clippy::unwrap_used, missing_docs)]

mod builder;
mod cluster;
mod controls;
mod error;
mod faults;
mod nodes;
mod supervisor;
mod test_defaults;
mod typed_controls;

pub use builder::{Builder, MAX_BROKERS, MAX_CONTROLLERS, parse_topic};
pub use cluster::Cluster;
pub use controls::random_seed;
pub use error::Error;
pub use nodes::{NodeAction, NodeState, NodeStatus};
pub use ottla_node::broker::NodeError;
pub use ottla_types::ErrorCode;
pub use supervisor::Supervisor;
pub use test_defaults::add_test_defaults;
pub use typed_controls::{Fault, Group, GroupMember, GroupWait, LoggedRequest, Placement, Rule};
