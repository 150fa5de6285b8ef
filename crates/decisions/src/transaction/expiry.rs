//! Removes transactional ids that were not used for `transactional.id.expiration.ms`.

use crate::transaction::context::CommandContext;
use crate::transaction::{Timer, Transactions};
use compact_str::CompactString;
use std::ops::Bound;

/// Maximum number of transactional ids that one step looks at, so that other requests to this coordinator can run in
/// between.
const MAX_AT_ONCE: usize = 5_000;

impl Transactions {
    /// Sets the timer for the next regular check, which starts with the first transactional id.
    pub(in crate::transaction) fn watch_unused(&self, context: &mut CommandContext<'_>) {
        let interval = context.int("transaction.remove.expired.transaction.cleanup.interval.ms");
        context.set_timer(Timer::Expiry(CompactString::default()), interval.max(1));
    }

    /// Removes unused transactional ids in several steps, so that other requests to this coordinator do not have to
    /// wait until all ids are checked.
    pub(in crate::transaction) fn forget_unused(&self, context: &mut CommandContext<'_>, from: &str) {
        let unused_ms = i64::from(context.int("transactional.id.expiration.ms"));
        let all = self.known.range::<str, _>((Bound::Included(from), Bound::Unbounded));
        for (seen, (id, known)) in all.enumerate() {
            let is_unused = !known.is_under_way() && context.age(known.updated) >= unused_ms;
            let is_full = is_unused && context.forget(id).is_err() && !context.decision.records.is_empty();
            if seen >= MAX_AT_ONCE || is_full {
                return context.set_timer(Timer::Expiry(id.clone()), 1);
            }
        }
        self.watch_unused(context);
    }
}
