//! Background tasks of a broker: registration, heartbeats, and maintenance of its logs.
//!
//! Each file except `throttle` is one task. `lifecycle` is the place to begin. `isr`, `placing` and `failures` report
//! to the controller. `housekeeping`, `flushing`, `cleaning`, `probing` and `verifying` work on the logs. `broker/chores.rs` starts all of them
//! except `lifecycle`.

pub mod cleaning;
pub mod failures;
pub mod flushing;
pub mod housekeeping;
pub mod isr;
pub mod lifecycle;
pub mod memory;
pub mod placing;
pub mod probing;
mod throttle;
pub mod verifying;
