//! The partitions that this broker hosts: their leaders and followers, replication, and requests that wait for records.
//!
//! Begin with `partition`, which is one replica with its role and its log, and with `machine`, which decides when it
//! follows, compares logs, leads and repairs. `follower`, `log_comparison`, `damage` and `loss` bring the machine its
//! events, and `actions` carries out what it decides. `leader` and `in_sync` track a leader's followers.
//!
//! `replicas` finds a partition for a request,
//! and `replica_manager` creates and removes partitions when the metadata changes. `fetch` reads the partitions of a
//! Fetch request, and `session` or `sessionless` keeps them until the next one. `fetch_tags` has what Ottla adds to
//! Kafka's Fetch. `integrity` describes unhealthy replicas for operators. `tier` reads from remote storage. `slow_work`
//! keeps the flushes of one partition from delaying others, and `prefetch` does so for its reads.

mod actions;
mod awaited_followers;
pub mod brokers;
mod damage;
pub mod fetch;
pub mod fetch_set;
pub mod fetch_tags;
pub mod follower;
pub(crate) mod foreign_followers;
pub(crate) mod in_sync;
pub(crate) mod integrity;
pub mod leader;
mod log_comparison;
pub(crate) mod loss;
pub(crate) mod machine;
pub mod partition;
pub(crate) mod placements;
mod prefetch;
pub(crate) mod quota;
pub(crate) mod replica_manager;
pub mod replicas;
pub mod session;
pub(crate) mod sessionless;
pub(crate) mod settings;
mod shared_flush;
pub(crate) mod slow_work;
mod suspension;
pub(crate) mod throttles;
pub(crate) mod tier;
pub(crate) mod traffic;
pub(crate) mod transactions;
pub(crate) mod waiters;
