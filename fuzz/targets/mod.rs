//! The functions that are fuzzed. They accept any bytes, and must neither panic nor use much memory or time.
//!
//! cargo-fuzz calls them from `fuzz_targets/`, and `tests/fuzz.rs` with a seeded mutator over `corpus/`.

pub mod files;
pub mod follower;
pub mod logins;
pub mod messages;
pub mod records;
pub mod schemas;
pub mod stores;
