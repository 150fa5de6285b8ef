//! Tiered storage (KIP-405): closed segments are copied to a store, and read from there once they are gone from the
//! disk.
//!
//! - `records` and `catalog` say which `segment`s exist. `remote_log` decides which of them belong to a replica, and
//!   `retention` which are deleted. These do no I/O.
//! - `storage` keeps a segment as objects of a `store`, in the `layout` that the `settings` choose.
//! - `reader` serves records from there within a limit on `memory`.
//!
//! The broker connects all this in its modules `tiering` and `replication::tier`.
#![cfg_attr(test, allow(clippy::too_many_lines))]
#![warn(clippy::unwrap_used)]

pub mod catalog;
pub mod health;
pub mod jobs;
pub mod layout;
pub mod location;
pub mod memory;
pub mod reader;
pub mod records;
pub mod remote_log;
pub mod restore;
pub mod retention;
pub mod segment;
pub mod settings;
pub mod storage;
pub mod store;
#[cfg(test)]
mod tests;
