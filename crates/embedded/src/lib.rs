//! Runs the nodes of the `ottla` binary and of the `ottla` library. Depend on the crate `ottla`, which exports the
//! public part of this one.
//!
//! [`Cluster`] and its [`Builder`] are the library's API. [`Supervisor`] does the work for them and for the binary.
//! Inside, `nodes` starts and stops the nodes, `faults` changes the requests of clients, and `controls` is the HTTP
//! API of the test controls. `typed_controls` offers its calls as methods.
#![cfg(not(schedules))]
#![cfg_attr(test, allow(clippy::too_many_lines))]
#![warn(clippy::unwrap_used, missing_docs)]

mod builder;
mod cluster;
mod controls;
mod error;
mod faults;
mod mode;
mod nodes;
mod supervisor;
mod test_defaults;
mod typed_controls;

pub use builder::{BinaryOptions, Builder, MAX_BROKERS, MAX_CONTROLLERS, parse_topic};
pub use cluster::{AsyncCluster, Cluster};
pub use controls::random_seed;
pub use error::Error;
pub use mode::{Async, Blocking, Mode};
pub use nodes::{NodeAction, NodeState, NodeStatus};
pub use ottla_types::{ErrorCode, NodeId, PartitionId};
pub use supervisor::Supervisor;
pub use test_defaults::add_test_defaults;
pub use typed_controls::{Fault, Group, GroupMember, GroupWait, LoggedRequest, Placement, Rule};
