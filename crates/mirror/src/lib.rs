//! Copies topics from another Kafka cluster, the source, into Ottla, the target. Records keep their offsets.
//!
//! Begin with `run`: it follows `topics`, `groups` and `acls`, and gives the partitions of each source broker to a few
//! `copier` tasks. These do the I/O for `partition`, which decides what is appended and when a partition stops. In
//! doubt it asks `compare`. The process stores nothing: the target's logs and topic configs tell where to go on.
//!
//! `leaders` and `calls` have the requests to the leaders of partitions. `ottla restore` writes through them, too.
#![cfg(not(schedules))]
#![cfg_attr(test, allow(clippy::too_many_lines))]
#![warn(clippy::unwrap_used)]

mod acls;
pub mod calls;
pub mod check;
pub mod compare;
mod configs;
mod copier;
pub mod groups;
pub mod leaders;
pub mod metrics;
mod origin;
mod partition;
pub mod promote;
pub mod run;
mod session;
pub mod shared;
pub mod status;
mod suspicions;
pub mod topics;

use ottla_system::Instant;
use ottla_system::locks::Mutex;
use regex::Regex;
use std::collections::HashSet;
use std::time::Duration;
use tokio::time::sleep_until;

/// With more different messages than this, some are repeated.
const MAX_REMEMBERED_MESSAGES: usize = 100_000;

/// Copies what is new in a schema registry, and blocks meanwhile. Returns messages for the user.
pub type CopySchemas = Box<dyn Fn() -> Result<Vec<String>, String> + Send + Sync>;

/// The options of the command.
pub struct Settings {
    pub topics: Regex,
    pub excluded_topics: Option<Regex>,
    /// `None` copies no group.
    pub groups: Option<Regex>,
    /// `None` takes that of the source or the target's default, whichever is higher.
    pub replication_factor: Option<i16>,
    pub copies_acls: bool,
    pub copy_schemas: Option<CopySchemas>,
    /// Limits the bytes that are read from the source.
    pub rate: RateLimit,
    /// Memory for records and keys, in bytes.
    pub memory: usize,
    pub messages: Messages,
}

impl Settings {
    fn is_chosen(&self, topic: &str) -> bool {
        let is_of_registry = topic == topics::SCHEMAS && self.copy_schemas.is_some();
        !is_of_registry
            && self.topics.is_match(topic)
            && !self
                .excluded_topics
                .as_ref()
                .is_some_and(|excluded| excluded.is_match(topic))
    }
}

/// Prints each message once, because the mirror finds the same facts again in each round.
pub struct Messages {
    print: fn(&str),
    printed: Mutex<HashSet<String>>,
}

impl Messages {
    pub fn new(print: fn(&str)) -> Messages {
        Messages {
            print,
            printed: Mutex::default(),
        }
    }

    pub fn once(&self, message: String) {
        let mut printed = self.printed.lock();
        if printed.len() == MAX_REMEMBERED_MESSAGES {
            printed.clear();
        }
        if printed.insert(message.clone()) {
            drop(printed);
            (self.print)(&message);
        }
    }
}

/// A limit that all tasks share. Unused time is not saved up.
pub struct RateLimit {
    bytes_per_second: Option<u64>,
    free_at: Mutex<Instant>,
}

impl RateLimit {
    pub fn new(bytes_per_second: Option<u64>) -> RateLimit {
        RateLimit {
            bytes_per_second,
            free_at: Mutex::new(Instant::now()),
        }
    }

    /// Waits until these bytes fit into the rate, and returns how long it meant to. Their fetch began at `asked_at`.
    async fn pay(&self, bytes: usize, asked_at: Instant) -> Duration {
        let Some(rate) = self.bytes_per_second.filter(|_| bytes > 0) else {
            return Duration::ZERO;
        };
        let until = {
            let mut free_at = self.free_at.lock();
            *free_at = asked_at.max(*free_at) + Duration::from_secs_f64(bytes as f64 / rate.max(1) as f64);
            *free_at
        };
        let pause = until.saturating_duration_since(Instant::now());
        sleep_until(until).await;
        pause
    }
}
