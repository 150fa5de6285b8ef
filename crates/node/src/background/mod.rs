//! Background tasks of a broker: registration, heartbeats, and maintenance of its logs.
//!
//! Each file except `throttle` is one task. `lifecycle` is the place to begin. `isr`, `dir_assignments` and `failures`
//! report to the controller. `log_maintenance`, `log_flusher`, `log_cleaner`, `disk_probe`, `disk_space`, `writeback`,
//! `scrubber` and `repair` work on the logs. `broker/background_tasks.rs` starts all of them except `lifecycle`.

pub mod dir_assignments;
pub mod disk_probe;
pub mod disk_space;
pub mod failures;
pub mod isr;
pub mod lifecycle;
pub mod log_cleaner;
pub mod log_flusher;
pub mod log_maintenance;
pub mod log_offers;
pub mod memory;
pub mod repair;
pub mod scrubber;
mod throttle;
pub mod writeback;
