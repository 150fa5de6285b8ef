//! Parses, validates, iterates, builds and compresses record batches.
//!
//! A batch is a view of its bytes. This module does not trust any length, count or codec in them.
//!
//! Begin with `header` and `reader`, which describe the format, and `batch`. `validate` checks what producers send,
//! `retain` removes records for compaction, and `build` creates the broker's own batches.
#![cfg_attr(test, allow(clippy::too_many_lines))]
#![warn(clippy::unwrap_used)]

pub mod batch;
pub mod build;
pub mod compress;
pub mod control;
pub mod header;
pub mod reader;
pub mod restored;
pub mod retain;
pub mod seen;
pub mod validate;
pub(crate) mod varint;

pub use batch::{Batch, RecordCursor, batches};
pub use build::{BatchBuilder, BatchSpec};
pub use compress::Codec;
pub use header::BatchHeader;
pub use reader::Record;
