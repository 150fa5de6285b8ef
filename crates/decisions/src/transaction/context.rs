//! Input and output of one command or timer of the transaction coordinator.

use crate::metadata::{CoordinatorInputs, feature};
use crate::transaction::records::Record;
use crate::transaction::transaction::Transaction;
use crate::transaction::{OWN_EPOCHS, Timer, Transactions};
use compact_str::CompactString;
use ottla_types::ErrorCode;
use ottla_types::topics::TRANSACTION_STATE;

/// Upper bound for the size of a batch header and a record without the texts and partitions in it.
const FRAME: usize = 256;
/// Maximum length of a transactional id. Strings in a key have a two-byte length.
const MAX_ID_LENGTH: usize = i16::MAX as usize;

/// The context of one command of the transaction coordinator. It counts the bytes of its records, because they must all
/// fit into one batch.
pub type CommandContext<'a> = crate::command_context::CommandContext<'a, Transactions>;

impl<'a> CommandContext<'a> {
    pub fn new(world: &'a CoordinatorInputs) -> CommandContext<'a> {
        CommandContext::with_room(world, world.largest_batch(TRANSACTION_STATE))
    }

    /// The cluster's `transaction.version`, for steps that no client has requested.
    pub fn version(&self) -> i16 {
        self.world.image.feature(feature::TRANSACTION_VERSION)
    }

    /// Writes a transaction's new state. Returns an error if it does not fit into the batch. For `is_taken`, see
    /// `Record::is_taken`.
    pub fn write(&mut self, id: &CompactString, transaction: Transaction, is_taken: bool) -> Result<(), ErrorCode> {
        self.take_room(id, transaction.size())?;
        // Version 1 of the record is needed for the tagged fields, such as the next producer id.
        let needs_latest = self.version() > 0 || transaction.version >= OWN_EPOCHS;
        let record = Record {
            transactional_id: id.clone(),
            transaction: Some(transaction),
            version: i16::from(needs_latest),
            is_taken,
        };
        self.decision.records.push(record);
        Ok(())
    }

    /// Writes the tombstone of a transactional id. Returns an error if it does not fit into the batch.
    pub fn forget(&mut self, id: &CompactString) -> Result<(), ErrorCode> {
        self.take_room(id, 0)?;
        self.decision.records.push(Record {
            transactional_id: id.clone(),
            transaction: None,
            version: 0,
            is_taken: false,
        });
        Ok(())
    }

    fn take_room(&mut self, id: &str, size: usize) -> Result<(), ErrorCode> {
        let left = self.room.checked_sub(FRAME + id.len() + size);
        let left = left.filter(|_| id.len() <= MAX_ID_LENGTH);
        self.room = left.ok_or(ErrorCode::UnknownServerError)?;
        Ok(())
    }

    /// Sets the timer that aborts a transaction. Kafka checks only at intervals, so it aborts half an interval late on
    /// average. That lets the ten-second transactions of Kafka Streams outlast the failover of a broker.
    pub fn time_out(&mut self, id: CompactString, left_ms: i64) {
        let interval = self.int("transaction.abort.timed.out.transaction.cleanup.interval.ms");
        self.set_timer(Timer::Timeout(id), left_ms + i64::from(interval) / 2);
    }
}
