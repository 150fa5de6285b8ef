//! The log of a replica, with appends, reads, retention, compaction and recovery, and the log dirs that hold the logs.
//!
//! All functions are synchronous and may block on disk access. A writer holds a lock for a short time; readers do not
//! wait for it.
//!
//! Begin with `replica`, which defines `Log`. The other files add methods to it:
//! - `append`, `read`, `times`, `truncate` and `durable` serve requests and flush.
//! - `producers`, `verification` and `epochs` have the state that appends are checked against.
//! - `retention` and `cleaner` remove old records. `tier` is for those that are in remote storage.
//! - `open`, `inventory`, `recover` and `history` bring a log back at the start.
//! - `manifest`, `roster`, `extents` and `last_stop` tell what it had, and `verdict` decides on its `health`.
//! - `lost_end` is for a log that lacks its end. `damage` and `repair` are for losses inside it.
//!
//! `dirs` defines `LogDirs`, which has all logs of a broker. `loader`, `maintenance` and `dir_move` add to that.
//! `schedule` tells the periodic tasks which logs they must visit. `space` keeps a reserve on each disk.

mod activity;
mod advances;
mod append;
mod cleaner;
mod damage;
pub(crate) mod dir;
mod dir_move;
pub(crate) mod dirs;
mod durable;
pub(crate) mod epochs;
mod extents;
mod gaps;
mod health;
mod history;
mod inventory;
mod last_stop;
mod loader;
mod lost_end;
mod maintenance;
mod manifest;
mod marker_check;
mod old_format;
mod open;
pub(crate) mod producers;
mod read;
mod recover;
mod repair;
pub(crate) mod replica;
mod retention;
mod roster;
mod schedule;
mod seal;
pub(crate) mod settings;
mod space;
mod start;
mod table;
mod tail;
#[cfg(test)]
mod tests;
mod tier;
mod times;
mod truncate;
mod verdict;
mod verification;
mod voter_mark;

pub use crate::storage::file_pool::FilePool;
pub use crate::storage::limits::is_shortage;
pub use crate::storage::txn_index::AbortedTxn;
pub use activity::{Access, Activity};
/// The pool of open files that all logs share. `LogDirs::lock` takes it.
pub use append::restore::FIRST_RESTORED_PRODUCER_ID;
pub use append::{AppendOptions, Appended};
pub use cleaner::{CleanError, CleanReport, Cleanable, CleanerLimits, CleanerThrottle, Dirty};
pub use damage::Verified;
pub use dir::{Dir, DirError};
pub use dir_move::{Copied, Move};
pub use dirs::{Choice, DirInfo, LogDirs};
pub use gaps::Missed;
pub use health::Health;
pub use loader::{Catalogue, LoadReport, OfflineLog};
pub use maintenance::FailedDir;
pub use open::{Damaged, LogOpenOptions, OpenReport};
pub use read::{LogSlice, ReadError};
pub use repair::{Repair, RepairSource};
pub use replica::{ActiveProducer, Log, LogLocation};
pub use settings::{LogSettings, Tiering};
pub use space::{Space, SpaceUse};
pub use tier::{ClosedSegment, CopyLag, TierBoundary};
pub use times::{TimedOffset, find_record};
pub use verification::{Proof, TxnProducer};
pub use voter_mark::VoterMark;
