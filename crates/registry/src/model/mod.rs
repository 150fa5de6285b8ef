//! What the registry knows (`state.rs`), and the records in `_schemas` that change it (`records.rs`).

pub mod content;
pub mod contract;
pub mod fields;
pub mod records;
pub mod references;
pub mod settings;
pub mod state;
