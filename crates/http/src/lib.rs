//! An HTTP server and an HTTP client, both with limits on sizes and time.
#![cfg_attr(test, allow(clippy::too_many_lines))]
#![warn(clippy::unwrap_used)]

pub mod client;
pub mod server;
