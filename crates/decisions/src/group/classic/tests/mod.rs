//! Tests of classic groups.

mod keeping;
mod rebalancing;
