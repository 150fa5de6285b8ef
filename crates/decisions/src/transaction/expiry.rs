//! Removes transactional ids that were not used for `transactional.id.expiration.ms`.

use crate::transaction::turn::Turn;
use crate::transaction::{Timer, Transactions};
use compact_str::CompactString;
use std::ops::Bound;

/// Maximum number of transactional ids that one step looks at, so that other requests to this coordinator can run in
/// between.
const MOST_AT_ONCE: usize = 5_000;

impl Transactions {
    /// Sets the timer for the next regular check, which starts with the first transactional id.
    pub(in crate::transaction) fn watch_unused(&self, turn: &mut Turn<'_>) {
        let interval = turn.int("transaction.remove.expired.transaction.cleanup.interval.ms");
        turn.set_timer(Timer::Expiry(CompactString::default()), interval.max(1));
    }

    /// Removes unused transactional ids in several steps, so that other requests to this coordinator do not have to
    /// wait until all ids are checked.
    pub(in crate::transaction) fn forget_unused(&self, turn: &mut Turn<'_>, from: &str) {
        let unused_ms = i64::from(turn.int("transactional.id.expiration.ms"));
        let all = self.known.range::<str, _>((Bound::Included(from), Bound::Unbounded));
        for (seen, (id, known)) in all.enumerate() {
            let is_unused = !known.is_under_way() && turn.now().saturating_sub(known.updated) >= unused_ms;
            let is_full = is_unused && turn.forget(id).is_err() && !turn.decision.records.is_empty();
            if seen >= MOST_AT_ONCE || is_full {
                return turn.set_timer(Timer::Expiry(id.clone()), 1);
            }
        }
        self.watch_unused(turn);
    }
}
