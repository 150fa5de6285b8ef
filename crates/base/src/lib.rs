//! The basis of all other crates: types, configuration keys, record batches, TLS, and access to the operating system.
#![cfg_attr(feature = "schedules", allow(dead_code))]
#![cfg_attr(test, allow(clippy::too_many_lines))]
#![warn(clippy::unwrap_used)]

pub mod blocking;
pub mod calendar;
pub mod clock;
pub mod config;
pub mod critical_task;
pub mod error_code;
pub mod identity;
pub mod java_regex;
pub mod json;
#[cfg(any(test, feature = "gssapi"))]
pub mod kerberos;
pub mod locks;
pub mod machine;
pub mod percent;
pub mod protocol;
pub mod record;
pub mod system;
pub mod tls;
pub mod types;
