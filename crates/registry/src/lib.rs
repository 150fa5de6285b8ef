//! A schema registry with Confluent's REST API. It runs inside a broker, but uses that only as a Kafka client does
//! (`ottla_client::hosting`).
//!
//! Begin with `service`, which takes a request through these parts:
//!
//! - `store` keeps a copy of the topic `_schemas` up to date, and appends to it. `topic` has its Kafka requests.
//! - `model` is that copy: subjects, versions and settings, and their records.
//! - `rest` turns a request and that state into a response and new records. It does no I/O, and runs on `workers`.
//!
//! `remote` is the other side: it lets the tools use the schemas of any registry.
#![cfg_attr(test, allow(clippy::too_many_lines))]
#![warn(clippy::unwrap_used)]

mod changes;
mod error;
mod model;
pub mod remote;
mod rest;
mod service;
mod store;
mod topic;
mod workers;

pub use service::create;
