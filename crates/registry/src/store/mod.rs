//! The topic `_schemas` as the registry's database. `reader.rs` keeps a copy in memory, and `writer.rs` appends.
//!
//! The registries of all nodes write, and none of them is a leader. They share one producer id, and give each batch the
//! sequence number that follows the last one which they have read. The partition's leader accepts only one batch for
//! each number, also across failovers. So a batch is appended only if its writer has seen all earlier ones, and no id
//! or version is given twice.

pub mod reader;
pub mod snapshot;
pub mod writer;
