//! Tiered storage (KIP-405).
#![cfg_attr(test, allow(clippy::too_many_lines))]
#![warn(clippy::unwrap_used)]

pub mod layout;
pub mod location;
pub mod restore;
pub mod segment;
pub mod settings;
pub mod storage;
pub mod store;
