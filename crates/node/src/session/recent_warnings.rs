//! Limits the warnings that requests cause. Clients and brokers repeat a refused request many times per second.

use ottla_system::Instant;
use ottla_system::locks::Mutex;
use std::collections::VecDeque;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};
use std::time::Duration;

/// A warning is repeated after this time. It is longer than `WINDOW`, so that suppressed warnings get their turn.
const REPEAT_AFTER: Duration = Duration::from_secs(600);
const WINDOW: Duration = Duration::from_secs(60);
/// Maximum number of warnings in a window. It also bounds the memory.
const MAX_WARNINGS: usize = 50;
/// The same for one source, which may have a new client id in each request.
const MAX_PER_SOURCE: usize = 5;

/// A warning that was logged. Hashes keep the client from choosing its size.
struct Logged {
    at: Instant,
    source: u64,
    detail: u64,
}

/// The warnings that are not to be repeated yet, the oldest first.
pub struct RecentWarnings {
    logged: Mutex<VecDeque<Logged>>,
    max_per_source: usize,
}

impl Default for RecentWarnings {
    fn default() -> RecentWarnings {
        RecentWarnings::with_max_per_source(MAX_PER_SOURCE)
    }
}

impl RecentWarnings {
    pub fn with_max_per_source(max_per_source: usize) -> RecentWarnings {
        let logged = Mutex::default();
        RecentWarnings { logged, max_per_source }
    }

    /// Whether the caller should log this warning now. `detail` tells the warnings of one source apart.
    pub fn admit(&self, now: Instant, source: impl Hash, detail: impl Hash) -> bool {
        let hasher = BuildHasherDefault::<DefaultHasher>::default();
        let source = hasher.hash_one(source);
        let detail = hasher.hash_one(detail);
        let mut logged = self.logged.lock();
        while logged
            .front()
            .is_some_and(|old| now.duration_since(old.at) >= REPEAT_AFTER)
        {
            logged.pop_front();
        }
        let window = || {
            logged
                .iter()
                .rev()
                .take_while(|old| now.duration_since(old.at) < WINDOW)
        };
        let is_due = window().count() < MAX_WARNINGS
            && window().filter(|old| old.source == source).count() < self.max_per_source
            && !logged.iter().any(|old| (old.source, old.detail) == (source, detail));
        if is_due {
            logged.push_back(Logged {
                at: now,
                source,
                detail,
            });
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suppressed_warnings_get_their_turn_before_others_are_repeated() {
        let warnings = RecentWarnings::default();
        let start = Instant::now();
        let admitted = |after| Vec::from_iter((0..70).filter(|source| warnings.admit(start + after, source, ())));
        assert_eq!(admitted(Duration::ZERO), Vec::from_iter(0..50));
        assert_eq!(admitted(WINDOW), Vec::from_iter(50..70));
        assert!(admitted(2 * WINDOW).is_empty());
        assert_eq!(admitted(REPEAT_AFTER), Vec::from_iter(0..50));
    }
}
