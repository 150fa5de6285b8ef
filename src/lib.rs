//! The program: the command line, Kafka's tools, compatibility with other container images, and `ottla cluster`.
//!
//! The broker itself is in `crates/`. `ARCHITECTURE.md` describes the crates, their modules and the path of a request.
//!
//! Begin reading at `cli::parse`, which decides what a command line means. `tools` has Kafka's command line tools,
//! `containers` the configuration rules of other products' images, and `local_cluster` runs several nodes on one
//! machine.
#![cfg(not(feature = "schedules"))]
#![warn(clippy::unwrap_used)]
#![cfg_attr(test, allow(clippy::too_many_lines))]

pub mod cli;
mod containers;
pub mod local_cluster;
mod tools;
