//! The basis of all other crates: types, configuration keys, record batches, TLS, and access to the operating system.
//!
//! It keeps no state of partitions, groups or the cluster. Good places to begin:
//! - `types`, `topics` and `error_code` have the vocabulary of the whole program.
//! - `record` reads, validates and builds record batches.
//! - `config` has every configuration key of Kafka.
//! - `machine` is the interface between a coordinator's decisions and its log.
//! - `tls`, `oauth` and `kerberos` secure connections and logins.
//! - `system`, `clock` and `locks` are used instead of the standard library and tokio, so that tests can simulate them.
#![cfg_attr(schedules, allow(dead_code))]
#![cfg_attr(test, allow(clippy::too_many_lines))]
#![warn(clippy::unwrap_used)]

pub mod blocking;
pub mod calendar;
pub mod clock;
pub mod config;
pub mod critical_task;
pub mod error_code;
pub mod http_client;
pub mod http_server;
pub mod java_regex;
pub mod json;
#[cfg(any(test, feature = "gssapi"))]
pub mod kerberos;
pub mod locks;
pub mod machine;
pub mod oauth;
pub mod percent;
pub mod protocol;
pub mod record;
pub mod system;
pub mod tls;
pub mod topics;
pub mod types;
