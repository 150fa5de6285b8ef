//! The partitions that this broker hosts: their leaders and followers, replication, and requests that wait for records.
//!
//! Begin with `partition`, which is one replica with its role and its log. `in_sync` and `leader` are its leader's
//! side, and `follower` is its follower's side. `log_comparison` and `damage` let a leader whose log is incomplete make way for
//! a follower, and `verification` looks for damage that no client has read. `replicas` finds a partition for a request,
//! and `replica_manager` creates and removes partitions when the metadata changes. `fetch` reads the partitions of a Fetch
//! request, and `session` keeps them until the next one. `fetch_tags` has what Ottla adds to Kafka's Fetch.
//! `integrity` describes unhealthy replicas for operators.

mod awaited_followers;
pub mod brokers;
mod damage;
pub mod fetch;
pub mod fetch_set;
pub mod fetch_tags;
pub mod follower;
pub(crate) mod in_sync;
pub(crate) mod integrity;
pub mod leader;
mod log_comparison;
pub mod partition;
pub(crate) mod placements;
pub(crate) mod quota;
pub(crate) mod replica_manager;
pub mod replicas;
pub mod session;
pub(crate) mod settings;
mod shared_flush;
mod suspension;
pub(crate) mod throttles;
pub(crate) mod traffic;
pub(crate) mod transactions;
mod verification;
pub(crate) mod waiters;
