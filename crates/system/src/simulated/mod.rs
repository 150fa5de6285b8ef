//! A simulated machine: many hosts on one thread, in virtual time. All randomness comes from a seed, so each seed gives
//! one reproducible run.
//!
//! tokio's paused clock jumps to the next time at which a timer is due. `hosts.rs` manages the tasks of each host,
//! and can end, suspend or resume them. `net.rs` carries bytes between hosts, possibly late or never. Each host has a
//! real directory for its files, and `disk.rs` stores what was flushed.

pub mod device;
pub mod disk;
pub mod hosts;
pub mod machine;
pub mod net;
mod pages;
pub mod random;
