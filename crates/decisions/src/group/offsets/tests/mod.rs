//! Tests of committed offsets.

mod committing;
mod deleted_topics;
mod transactions;
