//! Searches a whole topic as an ordinary Kafka client, for the web page and for `ottla search`.
//!
//! Begin with `Search::step` in `scan`. It works for about a second, and all that is left to do is in a `Cursor`, so
//! the broker keeps no job. `piece` fetches batches and tells which are aborted, `decoder` applies schemas, `filter`
//! and `field` say what matches, and `found` writes a match as JSON.
#![cfg(not(schedules))]
#![warn(clippy::unwrap_used)]

mod decoder;
mod field;
mod filter;
mod found;
mod piece;
mod scan;

pub use decoder::{Decoded, Decoder, SchemaCache, SchemaSource};
pub use filter::Conditions;
pub use found::Found;
pub use piece::{Outcome, Piece};
pub use scan::{Counts, Cursor, Search};
