//! Decides where a tiered log begins, and which remote segments are deleted.

use crate::catalog::Listed;
use crate::records::State;
use crate::remote_log::{LogState, RemoteLog, Span, copied};
use crate::segment::RemoteSegment;
use ottla_types::clock::ClockAdvances;
use ottla_types::rules::{Rule, is_switched_on};
use ottla_types::{Offset, Timestamp};

pub const NEVER: Timestamp = Timestamp::MAX;
const AT_ONCE: Timestamp = Timestamp::MIN;

/// The limits for both tiers together.
#[derive(Clone, Default)]
pub struct Retention {
    pub max_age_ms: Option<i64>,
    pub max_bytes: Option<u64>,
    /// How long an unfinished copy stays at least, because a former leader may still be writing it.
    pub grace_ms: i64,
    pub advances: ClockAdvances,
}

/// The work that is due. The leader moves the log start first.
#[derive(Debug, PartialEq, Eq)]
pub struct Expiry {
    pub log_start: Offset,
    /// The oldest first.
    pub deletions: Vec<Listed>,
    /// When there is more to do, unless the partition changes before.
    pub next: Timestamp,
}

impl Retention {
    /// `local_bytes` is the size of the committed records that have no copy yet.
    pub fn expire(
        &self,
        listed: &[Listed],
        log: &LogState,
        remote: &RemoteLog,
        local_bytes: u64,
        now: Timestamp,
    ) -> Expiry {
        // The previous leader may have deleted segments before this replica has learned of the new start.
        let remaining = copied(listed).filter(|segment| segment.end > log.log_start);
        let first = remaining
            .map(|segment| segment.start)
            .fold(log.local_start, Offset::min);
        let mut log_start = first.max(log.log_start);
        let mut next = NEVER;
        let mut bytes = local_bytes + remote.spans.iter().map(Span::bytes).sum::<u64>();
        for span in &remote.spans {
            bytes -= span.bytes();
            if self.max_bytes.is_none_or(|max| bytes < max) && now < self.expires(&span.segment) {
                next = self.expires(&span.segment);
                break;
            }
            log_start = span.offsets.end;
        }
        let expiry = self.delete(listed, log_start, now, |Listed { segment, state }| {
            // An unfinished copy may be recorded as finished at any moment, and replicas then rely on it.
            let is_replaced = *state == State::CopyStarted && remote.covers(segment.start.max(log_start)..segment.end);
            match log.common_end(segment) {
                _ if (is_replaced && is_switched_on(Rule::RemoveUnfinishedCopies)) || segment.end <= log_start => {
                    AT_ONCE
                }
                // After an unclean election, this may be the only copy of records that were acknowledged.
                None => self.expires(segment),
                Some(_) => NEVER,
            }
        });
        Expiry {
            next: next.min(expiry.next),
            ..expiry
        }
    }

    /// For a topic that was deleted, or has turned remote storage off.
    pub fn expire_all(&self, listed: &[Listed], now: Timestamp) -> Expiry {
        self.delete(listed, 0, now, |_| AT_ONCE)
    }

    fn delete(
        &self,
        listed: &[Listed],
        log_start: Offset,
        now: Timestamp,
        needed_until: impl Fn(&Listed) -> Timestamp,
    ) -> Expiry {
        let mut deletions = Vec::new();
        let mut next = NEVER;
        for one in listed {
            let due = match one.state {
                State::CopyStarted => needed_until(one).max(one.segment.copied_at.saturating_add(self.grace_ms)),
                State::Copied => needed_until(one),
                State::DeleteStarted | State::Deleted => AT_ONCE,
            };
            if due <= now {
                deletions.push(one.clone());
            } else {
                next = next.min(due);
            }
        }
        deletions.sort_by_key(|one| one.segment.start);
        Expiry {
            log_start,
            deletions,
            next,
        }
    }

    fn expires(&self, segment: &RemoteSegment) -> Timestamp {
        let written = self.advances.backdate(segment.max_timestamp.max(0));
        self.max_age_ms
            .map_or(NEVER, |age| written.saturating_add(age).saturating_add(1))
    }
}
