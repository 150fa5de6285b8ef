//! Finds out whether a follower has missed something that compaction has already removed from the leader's log.
//!
//! Tombstones and transaction markers are kept only for `delete.retention.ms`. A follower that was away for longer
//! still has the records that they ended. If it just continued, deleted keys and aborted records would return when it
//! leads.

use crate::log::replica::Log;
use ottla_records::batch::batches;
use ottla_records::header::BatchHeader;
use ottla_types::{Offset, Timestamp};

/// Whether fetched batches lack tombstones or markers that this follower needs for records that it already has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Missed {
    Nothing,
    /// Records were removed, but they are too young to have been tombstones or markers.
    Recent,
    /// Records were removed that are old enough to have been tombstones or markers.
    Perhaps,
    /// A transaction is open in this log, and its marker no longer says whether it was committed.
    Outcome,
}

impl Log {
    /// Whether anything shows that this log may have transaction markers.
    pub fn has_transactions(&self) -> bool {
        self.writer().producers.saw_transactions()
            || self.segments().listed_aborted() > 0
            || !self.ongoing_transactions().is_empty()
    }

    /// Looks at batches from the leader before they are appended.
    pub fn missed_in(&self, records: &[u8], now: Timestamp) -> Missed {
        let expired = || now.saturating_sub(self.settings().delete_retention_ms);
        let mut missed = Missed::Nothing;
        let mut previous: Option<BatchHeader> = None;
        for header in batches(records).map(|batch| batch.header) {
            let is_open = || {
                self.producer(header.producer_id)
                    .and_then(|known| known.txn_first_offset)
            };
            let was_ended = || {
                let earlier = batches(records)
                    .map(|batch| batch.header)
                    .take_while(|earlier| earlier.base_offset < header.base_offset);
                earlier
                    .filter(BatchHeader::is_control)
                    .any(|marker| marker.producer_id == header.producer_id)
            };
            if header.is_control() && header.count == 0 && is_open().is_some() && !was_ended() {
                return Missed::Outcome;
            }
            let expected = previous.map_or_else(|| self.end_offset(), |previous| previous.next_offset());
            let lacks_records = header.base_offset > expected || header.count <= header.last_offset_delta;
            // The removed records were written after the previous batch, so they cannot have expired before it.
            // A timestamp in the future says nothing about when that batch was written.
            let before = || previous.or_else(|| self.segments().header_at(expected - 1));
            let is_recent = |before: BatchHeader| expired() < before.max_timestamp && before.max_timestamp <= now;
            if lacks_records {
                let is_harmless = before().is_some_and(is_recent);
                missed = missed.max(if is_harmless { Missed::Recent } else { Missed::Perhaps });
            }
            previous = Some(header);
        }
        missed
    }
}

/// Whether a batch has anything but a record for each offset from `expected` to its end.
pub(crate) fn lacks_records(expected: Offset, header: &BatchHeader) -> bool {
    header.base_offset != expected || header.count <= header.last_offset_delta
}
