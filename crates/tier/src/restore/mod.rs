//! Reads a topic from a store alone, without `__remote_log_metadata`, for `ottla restore`.
//!
//! `listing` finds the complete copies, `history` chooses among them, and `batches` reads their records.

pub mod batches;
pub mod history;
pub mod listing;
