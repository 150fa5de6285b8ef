//! A node: it listens, answers, replicates, coordinates and controls.
#![cfg_attr(feature = "schedules", allow(dead_code))]
#![cfg_attr(test, allow(clippy::too_many_lines))]
#![warn(clippy::unwrap_used)]

#[cfg(not(feature = "schedules"))]
pub mod api;
#[cfg(not(feature = "schedules"))]
pub mod broker;
#[cfg(not(feature = "schedules"))]
pub mod chores;
pub mod coordinator;
#[cfg(not(feature = "schedules"))]
pub mod fetcher;
#[cfg(not(feature = "schedules"))]
pub mod format;
#[cfg(not(feature = "schedules"))]
pub mod handling;
pub mod logging;
#[cfg(not(feature = "schedules"))]
pub mod monitoring;
#[cfg(not(feature = "schedules"))]
pub mod net;
pub mod quorum;
pub mod replication;
#[cfg(not(feature = "schedules"))]
pub mod services;
#[cfg(not(feature = "schedules"))]
pub mod session;
