//! Searches a whole topic as an ordinary Kafka client, for the web page and for `ottla search`.
//!
//! Begin with `Search::step` in `scan`. It works for about a second, and all that is left to do is in a `Cursor`, so
//! the broker keeps no job. `newest` reads in the opposite order. `piece` fetches batches and tells which are aborted,
//! `decoder` applies schemas, `filter` and `field` say what matches, and `found` writes a match as JSON.
//! `unread` finds the first record that a consumer has not read.
#![cfg(not(schedules))]
#![warn(clippy::unwrap_used)]

mod case;
mod decoder;
mod field;
mod filter;
mod found;
mod limited_buffer;
mod newest;
mod numbers;
mod path;
mod piece;
mod scan;
mod unread;

pub use decoder::{Decoded, Decoder, SchemaCache, SchemaSource};
pub use filter::Conditions;
pub use found::Found;
pub use limited_buffer::LimitedBuffer;
pub use numbers::{header_number, integer};
pub use piece::{Outcome, Piece};
pub use scan::{Counts, Cursor, Search};
pub use unread::first_unread_time;
