//! Reads and writes Kafka's files, byte for byte. This module makes no decisions about offsets and never reads the
//! clock.
//!
//! A log dir has `meta_properties`, the `checkpoint` files, and one `folder` for each partition. That folder has
//! `partition_metadata`, the `epoch_checkpoint`, and for each `segment` a `.log` file, an `offset_index`, a
//! `time_index`, possibly a `txn_index`, and a `producer_snapshot`. Begin with `segment`.

pub mod checkpoint;
pub mod checksummed;
pub(crate) mod cleaned;
pub(crate) mod directory_hints;
pub(crate) mod entry_file;
pub mod epoch_checkpoint;
pub mod file_pool;
pub mod folder;
pub(crate) mod index_builder;
pub mod limits;
pub mod meta_properties;
pub(crate) mod offset_index;
pub mod partition_metadata;
pub mod positioned;
pub mod producer_snapshot;
pub mod replace;
pub(crate) mod scan;
pub(crate) mod segment;
pub(crate) mod time_index;
pub(crate) mod truncations;
pub mod txn_index;
