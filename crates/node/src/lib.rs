//! A running node: a broker, a controller, or both. This crate connects the state machines of `ottla_decisions` and the
//! logs of `ottla_disk` to sockets, tasks and clocks.
//!
//! Begin with `broker`, which creates and starts all parts. Or follow a request:
//!
//! - `net` reads its frame, and `session` knows who sent it and what that client may do.
//! - `api` has its handler, which works with `services` and with the shared steps in `api_common`.
//! - `replication` appends and reads records, `coordinator` runs groups and transactions, and `quorum` runs or follows
//!   the controller. `share_fetch` delivers records to share groups.
//!
//! In the background, `fetcher` copies partitions from their leaders, and `background` sends heartbeats and applies
//! retention and compaction. `tiering` copies segments to remote storage. `registry_host` runs the schema registry.
//! `broker_pool` has the connections of these parts to other brokers.
//! `events` words what has happened for the log, `monitoring` serves metrics, and `telemetry` exports those of clients.
//!
//! `--cfg schedules` builds only the modules that `tests/schedules` needs to run tasks in a chosen order.
#![cfg_attr(schedules, allow(dead_code, unused_imports))]
#![cfg_attr(test, allow(clippy::too_many_lines))]
#![warn(clippy::unwrap_used)]

#[cfg(not(schedules))]
pub mod api;
#[cfg(not(schedules))]
mod api_common;
#[cfg(not(schedules))]
mod background;
#[cfg(not(schedules))]
pub mod broker;
mod broker_pool;
pub mod coordinator;
mod events;
#[cfg(not(schedules))]
mod fetcher;
pub mod logging;
#[cfg(not(schedules))]
mod monitoring;
#[cfg(not(schedules))]
mod net;
pub mod quorum;
#[cfg(not(schedules))]
mod registry_host;
pub mod replication;
pub mod reset_memory;
#[cfg(not(schedules))]
pub mod services;
#[cfg(not(schedules))]
mod session;
#[cfg(not(schedules))]
mod share_fetch;
#[cfg(not(schedules))]
mod telemetry;
#[cfg(not(schedules))]
mod tiering;
