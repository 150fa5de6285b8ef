//! Headers, features and principals of Kafka's protocol. The messages themselves are in the crate `ottla_messages`.
//!
//! Begin with `header`, which every request and response passes through.

pub mod any_request;
pub mod client_event;
pub mod features;
pub mod header;
pub mod principal;
