//! Decides when the damaged batches of a log are repaired, which of them may be given up, and when a leader makes way.
//!
//! `replication/damage.rs` notices the damage, and `background/repair.rs` makes the attempts.

use crate::replication::machine::Action;
use ottla_types::clock::Uptime;
use ottla_types::{Backoff, NodeId, Offset};
use std::ops::Range;

/// The pauses after failed attempts.
const BACKOFF: Backoff = Backoff::from_millis(50, 2_000);
/// An attempt that has written this much in vain adds a millisecond, which doubles, too.
const WASTED_BYTES_PER_MS: u64 = 1 << 20;

/// How far the repair of a replica has come.
#[derive(Debug)]
pub(crate) enum Repair {
    NotNeeded,
    /// The log is damaged. Reads of the damage get an error that clients retry.
    Pending(Box<Attempts>),
    /// Attempts have failed for `replica.lag.time.max.ms`, or there is no other replica. They go on, but reads of the
    /// damage now fail with CORRUPT_MESSAGE.
    Overdue(Box<Attempts>),
}

/// The attempts to repair one log.
#[derive(Debug, Default)]
pub(crate) struct Attempts {
    first_began: Option<Uptime>,
    failures: u32,
    /// `None` if the next one is due at once.
    next_at: Option<Uptime>,
    /// Of the segments that are being built; 0 between attempts.
    remaining_offsets: i64,
    /// A broker that the last one could not reach.
    awaited: Option<NodeId>,
    /// The offsets that an administrator has given up.
    accepted_loss: Vec<Range<Offset>>,
    /// Whether that has happened after the latest one began.
    is_loss_new: bool,
}

/// An attempt that has failed, and what it has left.
#[derive(Debug)]
pub(crate) struct FailedRepair {
    pub now: Uptime,
    pub max_lag_ms: i64,
    /// A broker that it could not reach.
    pub awaited: Option<NodeId>,
    pub wasted_bytes: u64,
    pub has_other_replicas: bool,
    pub needs_replay: bool,
    /// `None` unless this replica could make way for a follower in the ISR.
    pub isr_end: Option<IsrEnd>,
}

/// Where the logs of all followers in the ISR end.
#[derive(Clone, Copy, Debug)]
pub(crate) enum IsrEnd {
    AtDamage,
    AtLogEnd,
    Elsewhere,
}

impl Repair {
    pub(super) fn request(&mut self) -> Vec<Action<'static>> {
        self.begin_attempts();
        vec![Action::QueueRepair]
    }

    pub(super) fn accept_loss(&mut self, ranges: Vec<Range<Offset>>) -> Vec<Action<'static>> {
        if !ranges.is_empty() {
            self.begin_attempts();
        }
        if let Some(attempts) = self.attempts_mut() {
            (attempts.is_loss_new, attempts.accepted_loss) = (!ranges.is_empty(), ranges);
        }
        vec![Action::HurryRepair]
    }

    pub(super) fn begin(&mut self, now: Uptime, is_elected: bool) {
        self.begin_attempts();
        if let Some(attempts) = self.attempts_mut() {
            attempts.first_began.get_or_insert(now);
            attempts.is_loss_new = false;
            // Only a leader gives records up. Its followers copy the gap.
            if !is_elected {
                attempts.accepted_loss.clear();
            }
        }
    }

    pub(super) fn note_progress(&mut self, remaining_offsets: i64) {
        if let Some(attempts) = self.attempts_mut() {
            attempts.remaining_offsets = remaining_offsets;
        }
    }

    /// Lets a follower lead if this leader can commit nothing any more, and the ISR has all records that it can get.
    pub(super) fn fail(&mut self, failure: &FailedRepair, leads: bool) -> Vec<Action<'static>> {
        let was_overdue = self.is_overdue();
        let mut attempts = self.attempts_mut().map(std::mem::take).unwrap_or_default();
        let shift = attempts.failures.min(8);
        let wasted_ms = (failure.wasted_bytes / WASTED_BYTES_PER_MS) as i64;
        attempts.next_at = Some(failure.now + (BACKOFF.pause(shift).as_millis() as i64 + (wasted_ms << shift)));
        (attempts.failures, attempts.remaining_offsets, attempts.awaited) = (shift + 1, 0, failure.awaited);
        let is_late = attempts
            .first_began
            .is_some_and(|began| failure.now - began > failure.max_lag_ms);
        *self = if was_overdue || is_late || !failure.has_other_replicas {
            Repair::Overdue(Box::new(attempts))
        } else {
            Repair::Pending(Box::new(attempts))
        };
        let is_stuck = match failure.isr_end {
            // That batch was never committed.
            Some(IsrEnd::AtDamage) => true,
            // The leader takes no writes before the replay.
            Some(IsrEnd::AtLogEnd) => failure.needs_replay && self.is_overdue(),
            Some(IsrEnd::Elsewhere) | None => false,
        };
        Vec::from_iter((leads && is_stuck).then_some(Action::StepAside))
    }

    /// When the next attempt is due; `None` if it is so at once.
    pub fn next_at(&self) -> Option<Uptime> {
        self.attempts().filter(|attempts| !attempts.is_loss_new)?.next_at
    }

    pub fn is_overdue(&self) -> bool {
        matches!(self, Repair::Overdue(_))
    }

    /// The offsets that an administrator has given up.
    pub(super) fn accepted_loss(&self) -> Vec<Range<Offset>> {
        self.attempts()
            .map(|attempts| attempts.accepted_loss.clone())
            .unwrap_or_default()
    }

    /// A broker that the last attempt could not reach.
    pub fn awaited(&self) -> Option<NodeId> {
        self.attempts()?.awaited
    }

    /// Of the segments that are being built; 0 between attempts.
    pub fn remaining_offsets(&self) -> i64 {
        self.attempts().map_or(0, |attempts| attempts.remaining_offsets)
    }

    fn begin_attempts(&mut self) {
        if matches!(self, Repair::NotNeeded) {
            *self = Repair::Pending(Box::default());
        }
    }

    fn attempts(&self) -> Option<&Attempts> {
        match self {
            Repair::NotNeeded => None,
            Repair::Pending(attempts) | Repair::Overdue(attempts) => Some(attempts),
        }
    }

    fn attempts_mut(&mut self) -> Option<&mut Attempts> {
        match self {
            Repair::NotNeeded => None,
            Repair::Pending(attempts) | Repair::Overdue(attempts) => Some(attempts),
        }
    }
}
