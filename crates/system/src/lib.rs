//! Access to the operating system: tasks, threads, time, randomness, sockets and flushes.
//!
//! All other crates use these functions instead of the system's own (`tests/layering.rs` checks this). With
//! `--cfg simulation`, the same names belong to a simulated machine. Whole clusters then run on one thread, in virtual
//! time and reproducible by a seed.
//!
//! Begin with `real.rs`, which has the functions that most code uses. `crash_point` and `pauses` are hooks
//! through which tests inject faults.
#![cfg_attr(schedules, allow(dead_code))]
#![cfg_attr(test, allow(clippy::too_many_lines))]
#![warn(clippy::unwrap_used)]

pub mod blocking;
mod clock;
mod cold_reads;
mod container;
pub mod crash_point;
pub mod critical_task;
mod device;
mod enough_threads;
mod fsync;
mod heap;
pub mod invariants;
mod limited_read;
mod line_writer;
pub mod locks;
pub mod log_format;
pub mod log_limit;
mod names;
mod node_threads;
pub mod outage;
mod output;
mod page_cache;
pub mod pauses;
mod port_reservation;
mod portable;
#[cfg(not(simulation))]
mod real;
mod resources;
#[cfg(schedules)]
mod scheduled;
mod scratch;
mod service_manager;
mod shared_cells;
mod signals;
#[cfg(simulation)]
pub mod simulated;
mod socket_options;
pub mod standard_error;
#[cfg(not(simulation))]
mod tasks;
mod turns;
mod workers;

pub use clock::SystemClock;
pub use cold_reads::{ColdReads, LOAD_BYTES, Priority};
pub use container::Container;
pub use device::{BlockDevice, max_dirty_bytes};
pub use enough_threads::check_threads;
pub use fsync::Fsync;
pub use heap::{give_back_memory, heap_in_use, held_memory, limit_arenas};
pub use limited_read::read_limited;
pub use names::look_up_without_modules;
pub use node_threads::{NodeThreads, is_killed, login_turns};
pub use output::{announce, finish, print_error, print_line, print_warning};
pub use page_cache::BorrowedPages;
pub use port_reservation::PortReservation;
pub use portable::portable_io;
#[cfg(not(simulation))]
pub use real::*;
// These names take precedence over the same names in `real`.
pub use resources::{cores, memory_budget, memory_limit};
#[cfg(schedules)]
pub use scheduled::{JoinHandle, RuntimeHandle, Worker, fail_next_flush, spawn, spawn_blocking};
pub use scratch::Scratch;
pub use service_manager::notify_service_manager;
pub use shared_cells::SharedCells;
pub use signals::{asked_to_stop, stop_signal, stop_when_input_ends};
#[cfg(simulation)]
pub use simulated::machine::*;
pub use socket_options::SocketOptions;
pub use turns::Turns;
pub(crate) use workers::wait_for_lock;
pub use workers::{are_threads_scarce, may_block, yield_briefly};

use std::time::Duration;

/// What a `Worker` should do after a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// Continue after this time, or when it is woken.
    After(Duration),
    /// Sleep until `Worker::wake` is called. The step must tolerate being run without that, too.
    WhenWoken,
    Ends,
}

/// A kind of expensive work that has threads of its own (`aside`).
#[derive(Clone, Copy, Debug)]
pub enum Lane {
    LargeRequests,
    /// Requests that are so large that they would delay the large ones.
    HugeRequests,
    /// Requests of the web page.
    Page,
    /// Transfers to and from remote storage, with their checksums and signatures.
    RemoteStorage,
    /// Connections to the schema registry, and the reading of its topic.
    SchemaRegistry,
}
