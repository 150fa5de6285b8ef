//! Tiered storage (KIP-405).
#![cfg_attr(test, allow(clippy::too_many_lines))]
#![warn(clippy::unwrap_used)]

pub mod segment;
pub mod store;
