//! Tests of the transaction coordinator.

mod commands;
mod delivery;
mod random;
