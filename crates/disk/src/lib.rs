//! The logs of partitions, and their files on disk.
//!
//! `log` decides what happens to the records of a replica: appends, reads, truncation, retention, compaction and
//! recovery. `storage` has the file formats that it uses, which are Kafka's. Begin with `log::replica`, and with
//! `storage::segment` for the files.
#![cfg_attr(test, allow(clippy::too_many_lines))]
#![warn(clippy::unwrap_used)]

pub mod log;
pub mod storage;
