//! Selects the dirtiest log of the broker for the next round of compaction.

use crate::log::advances::advanced_ms;
use crate::log::cleaner::choice::{DirtyRange, LogFacts, SegmentFacts};
use crate::log::cleaner::{CleanError, CleanReport, CleanerLimits, CleanerThrottle};
use crate::log::dirs::LogDirs;
use crate::log::dirs::schedule::{NEVER, NEXT_RUN, Task};
use crate::log::replica::Log;
use crate::log::retention::latest_time;
use crate::log::settings::LogSettings;
use ottla_types::topics::TRANSACTION_STATE;
use ottla_types::{Offset, Timestamp};
use std::cell::LazyCell;
use std::io;
use std::sync::{Arc, Weak};

/// The log to compact next. No other cleaner can select it until this value is dropped.
pub struct Dirty {
    log: Arc<Log>,
    dirt: DirtyRange,
}

impl Drop for Dirty {
    fn drop(&mut self) {
        self.log.cleaning.release();
    }
}

/// Delay before a log is compacted again after an I/O error, for example a full disk or too many open files.
const RETRY_MS: i64 = 60_000;

impl Dirty {
    pub fn log(&self) -> &Log {
        &self.log
    }

    pub fn name(&self) -> &Arc<str> {
        &self.log.name
    }

    /// The share of the log that was not compacted yet.
    pub fn ratio(&self) -> f64 {
        self.dirt.ratio()
    }

    /// Whether the log is dirty enough for a round of compaction.
    pub fn is_enough(&self) -> bool {
        self.dirt.is_enough(self.log.settings().min_cleanable_dirty_ratio)
    }

    /// Runs one round. After an I/O error or damage, the log is not selected again for a while, or until it is
    /// truncated or opened again.
    pub fn clean(
        &self,
        limits: &CleanerLimits,
        throttle: &dyn CleanerThrottle,
        now: Timestamp,
    ) -> Result<CleanReport, CleanError> {
        let done = self.log.clean(&self.dirt, limits, throttle, now);
        match &done {
            Ok(_) | Err(CleanError::Stopped | CleanError::Failed(_)) => {}
            Err(CleanError::Io(_)) => self.log.cleaning.rest_until(now.saturating_add(RETRY_MS)),
            // The next attempt would fail in the same way.
            Err(CleanError::Damaged { .. }) => self.log.cleaning.rest_until(Timestamp::MAX),
        }
        if self.log.cleaning.take_deferred_retention() && self.log.usable().is_ok() {
            self.log.apply_retention(now)?;
        }
        done
    }
}

/// The dirty logs with their last stable offsets at one moment. Later records may have been written under configs
/// that this broker does not know yet.
#[derive(Clone, Default)]
pub struct Cleanable(Vec<(Weak<Log>, Offset)>);

impl Cleanable {
    pub fn remove(&mut self, log: &Log) {
        self.0.retain(|(other, _)| !std::ptr::eq(other.as_ptr(), log));
    }
}

impl LogDirs {
    /// Finds the logs that are dirty enough for a round of compaction. This may read from the disk.
    pub fn cleanable(&self, now: Timestamp) -> Cleanable {
        let mut dirty = Vec::new();
        self.each_due(&self.dirs, Task::Compaction, now, |log| {
            let due = log.next_compaction(now);
            dirty.extend((due == NEXT_RUN).then(|| (Arc::downgrade(log), log.last_stable_offset())));
            Ok(due)
        });
        Cleanable(dirty)
    }

    /// Selects the log with the highest dirty ratio, if any of these is dirty enough.
    pub fn grab_dirtiest(&self, among: &Cleanable, now: Timestamp) -> Option<Dirty> {
        // Lost markers are written again from the outcomes in `__transaction_state`. Compaction would remove those, and
        // another power failure would then leave the transactions open for good.
        let are_outcomes_needed = LazyCell::new(|| self.all().iter().any(|hosted| hosted.log.held.any()));
        let must_wait = |log: &Log| log.held.any() || (&**log.topic() == TRANSACTION_STATE && *are_outcomes_needed);
        let mut dirtiest: Option<Dirty> = None;
        for (log, end) in &among.0 {
            let log = log.upgrade().filter(|log| !must_wait(log));
            let Some(dirty) = log.and_then(|log| log.grab(*end, now)).filter(Dirty::is_enough) else {
                continue;
            };
            if dirtiest
                .as_ref()
                .is_none_or(|max| dirty.dirt.ratio() > max.dirt.ratio())
            {
                dirtiest = Some(dirty);
            }
        }
        dirtiest
    }
}

impl Log {
    /// Reserves the log and chooses its dirty range below `end`, however small that is. Unlike after a plain `reserve`,
    /// dropping the result releases the log. `None` if it cannot be compacted now.
    pub fn grab(self: &Arc<Self>, end: Offset, now: Timestamp) -> Option<Dirty> {
        let settings = self.settings();
        if !settings.batches.compacted
            || self.usable().is_err()
            || self.integrity.needs_repair()
            || !self.cleaning.reserve_for_compaction(now)
        {
            return None;
        }
        let mut dirty = Dirty {
            log: self.clone(),
            dirt: DirtyRange::default(),
        };
        // A log whose files cannot be read is skipped. Other code reports the error.
        let mut facts = self.facts(&settings).ok()?;
        facts.stable = facts.stable.min(end);
        dirty.dirt = DirtyRange::of(&facts, now)?;
        Some(dirty)
    }

    /// `NEXT_RUN` if the log is dirty enough. Otherwise, when the next dirty segment reaches a compaction lag.
    fn next_compaction(&self, now: Timestamp) -> Timestamp {
        let settings = self.settings();
        if !settings.batches.compacted {
            return NEVER;
        }
        let Ok(facts) = self.facts(&settings) else {
            return NEXT_RUN;
        };
        if DirtyRange::of(&facts, now).is_some_and(|dirt| dirt.is_enough(settings.min_cleanable_dirty_ratio)) {
            return NEXT_RUN;
        }
        let times = facts.segments.iter().flat_map(|segment| {
            let old_enough = segment
                .largest_timestamp
                .map(|time| time.saturating_add(facts.min_lag_ms));
            let overdue = segment
                .first_timestamp
                .map(|time| time.saturating_add(facts.max_lag_ms));
            old_enough.into_iter().chain(overdue)
        });
        times.filter(|time| *time >= now).min().unwrap_or(NEVER)
    }

    /// Where the dirty part begins, if the log is dirty enough for a round of compaction. That includes a log whose
    /// rounds fail, because its followers would delete whatever it deletes.
    pub(crate) fn awaits_compaction_from(&self, now: Timestamp) -> Option<Offset> {
        let settings = self.settings();
        if !settings.batches.compacted {
            return None;
        }
        let Ok(facts) = self.facts(&settings) else {
            return Some(self.local_start());
        };
        let dirt = DirtyRange::of(&facts, now)?;
        dirt.is_enough(settings.min_cleanable_dirty_ratio)
            .then_some(dirt.first_dirty)
    }

    pub(crate) fn facts(&self, settings: &LogSettings) -> io::Result<LogFacts> {
        // The order matters: the segments are read last, so that they include the last stable offset, unless the log is
        // truncated meanwhile.
        let cuts = self.cleaning.cuts();
        let stable = self.last_stable_offset();
        let segments = self.segments();
        let (start, end) = (self.local_start(), self.end_offset());
        let cleaned_to = self.cleaning.cleaned_to().filter(|cleaned_to| *cleaned_to <= end);
        let sealed = segments.len().saturating_sub(1);
        let dirty_from = cleaned_to.unwrap_or(start).max(start);
        let advances = self.dir.advances();
        let backdate = |time| advances.backdate(time);
        let mut facts = Vec::with_capacity(segments.len());
        for (index, segment) in segments.iter().enumerate() {
            let ends = segments.get(index + 1).map_or(i64::MAX, |next| next.base_offset);
            // Timestamps are only looked up if a setting depends on them, because that needs file access.
            let dirty = index < sealed && ends > dirty_from;
            let largest = dirty && settings.min_compaction_lag_ms > 0;
            let first = dirty && settings.max_compaction_lag_ms < i64::MAX;
            facts.push(SegmentFacts {
                base_offset: segment.base_offset,
                bytes: segment.size(),
                first_timestamp: first.then(|| segment.first_timestamp().map(backdate)).flatten(),
                largest_timestamp: if largest {
                    Some(latest_time(segment)?.saturating_sub(advanced_ms(&advances, segment)))
                } else {
                    None
                },
            });
        }
        Ok(LogFacts {
            segments: facts,
            start,
            end,
            stable,
            cleaned_to,
            min_lag_ms: settings.min_compaction_lag_ms,
            max_lag_ms: settings.max_compaction_lag_ms,
            cuts,
        })
    }
}
