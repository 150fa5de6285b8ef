//! The decisions of brokers, controllers and coordinators, as state machines without any input or output.
#![cfg_attr(test, allow(clippy::too_many_lines))]
#![warn(clippy::unwrap_used)]

pub mod auth;
pub mod controller;
pub mod group;
pub mod metadata;
pub mod quota;
pub mod raft;
pub mod transaction;
mod turn;
