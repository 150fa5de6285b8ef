//! Makes records older when a test advances the clock. Retention and compaction read their ages through
//! `DirHandle::advances`.

use crate::log::dirs::LogDirs;
use crate::log::replica::Log;
use crate::storage::segment::Segment;
use ottla_records::validate::Rejection;
use ottla_types::Timestamp;
use ottla_types::clock::ClockAdvances;

impl LogDirs {
    pub fn set_advances(&self, advances: &ClockAdvances) {
        self.dirs.iter().for_each(|dir| *dir.advances.lock() = advances.clone());
        self.all().iter().for_each(|hosted| hosted.log.dir.note_new_setting());
    }
}

/// The advances since the last write to a segment. The time of its file tells that, because clients choose timestamps
/// freely.
pub(super) fn advanced_ms(advances: &ClockAdvances, segment: &Segment) -> i64 {
    if advances.iter().next().is_none() {
        return 0;
    }
    segment.modified().map_or(0, |written| advances.since(written))
}

impl Log {
    /// Starts a new segment if the active one has reached `segment.ms`, or with `always` if it has any records. An
    /// append would not notice an advance, because it compares the timestamps of records.
    pub fn roll_if_old(&self, always: bool, now: Timestamp) -> Result<(), Rejection> {
        self.usable()?;
        let segments = self.segments();
        let active = segments.active();
        if active.size() == 0 {
            return Ok(());
        }
        let began = active.first_timestamp().unwrap_or_else(|| self.writer().active_since);
        let max_age_ms = self.settings().segment_age_ms(&self.name, active.base_offset);
        if always || now.saturating_sub(self.dir.advances().backdate(began)) > max_age_ms {
            self.guarded_unless_full(self.roll(now))?;
        }
        Ok(())
    }
}
