//! Appends batches from another cluster at their own offsets, for `ottla restore`.

use crate::log::append::Appended;
use crate::log::dirs::space::SpaceUse;
use crate::log::replica::{Log, half_done};
use ottla_records::batch::batches;
use ottla_records::validate::Rejection;
use ottla_types::{ErrorCode, LeaderEpoch, Offset, ProducerId, Timestamp};
use std::ops::Range;

/// Restored batches have producer ids from here on. A controller counts up from 0, so no new producer gets one of them,
/// and is taken for a duplicate or continues an old transaction.
pub const FIRST_RESTORED_PRODUCER_ID: ProducerId = 1 << 62;

impl Log {
    /// The batches must continue the log, unless it was never written. Those that it has already are skipped, so that a
    /// request can be repeated. Only their leader epoch changes.
    pub fn append_restored(
        &self,
        records: &[u8],
        leader_epoch: LeaderEpoch,
        now: Timestamp,
    ) -> Result<Appended, Rejection> {
        let offsets = self.check_restored(records)?;
        let writer = &mut *self.writer_for_append();
        self.usable()?;
        self.check_room(SpaceUse::NewRecords)?;
        if self.end_offset() == 0 && offsets.start > 0 {
            self.guarded(self.start_over(writer, offsets.start, now).map_err(half_done))?;
        }
        let settings = self.settings();
        let duplicate = offsets.end <= self.end_offset();
        for mut batch in batches(records) {
            let offset = batch.header.base_offset;
            let end = self.end_offset();
            if offset == end {
                batch.header.leader_epoch = leader_epoch;
                self.append_replicated(writer, &batch, &settings, now)?;
            } else if self
                .header_at(offset)
                .is_none_or(|own| (own.base_offset, own.crc) != (offset, batch.header.crc))
            {
                let message = format!(
                    "The batch at offset {offset} does not continue {}, which ends at {end}.",
                    self.name
                );
                return Err(Rejection::new(ErrorCode::OffsetOutOfRange, message));
            }
        }
        Ok(Appended {
            first_offset: offsets.start,
            last_offset: offsets.end - 1,
            append_time: None,
            log_start: self.log_start(),
            duplicate,
            is_numbered: false,
            has_predecessor: false,
            flush_due: self.is_flush_due(offsets.end - 1, &settings),
        })
    }

    /// Returns the offsets of the batches. None may be missing, because followers in the ISR refuse gaps.
    fn check_restored(&self, records: &[u8]) -> Result<Range<Offset>, Rejection> {
        let invalid = |message| Rejection::new(ErrorCode::InvalidRecord, message);
        let mut all = batches(records);
        let mut offsets = None;
        for batch in &mut all {
            self.check_replicated(&batch)?;
            let header = &batch.header;
            let offsets = offsets.get_or_insert(header.base_offset..header.base_offset);
            if !header.is_plausible(0) || header.base_offset != offsets.end || header.count <= header.last_offset_delta
            {
                return Err(invalid("Restored records must have consecutive offsets."));
            }
            if header.has_producer_id() && header.producer_id < FIRST_RESTORED_PRODUCER_ID {
                return Err(invalid(
                    "A restored batch has a producer id that this cluster may hand out.",
                ));
            }
            offsets.end = header.next_offset();
        }
        offsets
            .filter(|_| all.rest().is_empty())
            .ok_or_else(|| invalid("A restored batch is incomplete."))
    }
}
