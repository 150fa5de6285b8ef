//! Input and output of one command or timer of the group coordinator.

use crate::group::rebalances::Notes;
use crate::group::records::Record;
use crate::group::{Groups, size};
use crate::metadata::{CoordinatorInputs, offsets_compression};
use ottla_records::compress::Codec;
use ottla_types::ErrorCode;

/// The context of one command of the group coordinator. It counts the bytes of its records, because they must all fit
/// into one batch.
pub type CommandContext<'a> = crate::command_context::CommandContext<'a, Groups, Notes>;

impl<'a> CommandContext<'a> {
    /// Begins a command that may write one full batch to `__consumer_offsets`.
    pub fn new(world: &'a CoordinatorInputs) -> CommandContext<'a> {
        CommandContext::with_room(world, size::max(world))
    }

    /// Number of bytes that may still be written.
    pub fn room(&self) -> usize {
        self.room
    }

    /// Adds a record. The caller has checked that it fits, unless it is small.
    pub fn record(&mut self, record: Record) {
        self.room = self.room.saturating_sub(size::of(&record, self.decision.records.len()));
        self.decision.records.push(record);
    }

    /// Adds the record if there is still room for it, and returns whether there was.
    pub fn record_if_it_fits(&mut self, record: Record) -> bool {
        let left = self.room.checked_sub(size::of(&record, self.decision.records.len()));
        if let Some(left) = left {
            self.room = left;
            self.decision.records.push(record);
        }
        left.is_some()
    }

    /// Adds all records or none. If they do not fit, the error is UNKNOWN_SERVER_ERROR, and the rest of the iterator is
    /// not consumed. As in Kafka, their size after compression counts. That takes long to find out, so it is done only
    /// for the first records of a command.
    pub fn record_all(&mut self, records: impl IntoIterator<Item = Record>) -> Result<(), ErrorCode> {
        let before = self.decision.records.len();
        let room = self.room;
        let may_shrink = before == 0 && offsets_compression(&self.world.config).codec != Codec::None;
        let extra = if may_shrink {
            size::MAX_UNCOMPRESSED.saturating_sub(room)
        } else {
            0
        };
        self.room += extra;
        let has_all = records.into_iter().all(|record| self.record_if_it_fits(record));
        if has_all && (self.room >= extra || size::fit_compressed(&self.decision.records, self.world)) {
            self.room = self.room.saturating_sub(extra);
            return Ok(());
        }
        self.decision.records.truncate(before);
        self.room = room;
        Err(ErrorCode::UnknownServerError)
    }
}
