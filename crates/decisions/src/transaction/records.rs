//! The records of `__transaction_state`: the latest state of each transactional id, or a tombstone.
//!
//! A key is the record type in two bytes and the transactional id. A value begins with its version in two bytes. Each
//! record holds the whole state, so compaction needs to keep only the last one of each id.

use crate::machine::Written;
use crate::transaction::state::TransactionStatus;
use crate::transaction::transaction::{Partitions, Producer, Transaction};
use bytes::Bytes;
use compact_str::CompactString;
use ottla_messages::Message;
use ottla_messages::transaction_log_key::TransactionLogKey;
use ottla_messages::transaction_log_value::{PartitionsSchema, TransactionLogValue};
use ottla_messages::wire::{DecodeError, Reader};
use ottla_messages::writer::Writer;

/// The state of one transactional id in the log. `None` is a tombstone.
#[derive(Clone, Debug, PartialEq)]
pub struct Record {
    pub transactional_id: CompactString,
    pub transaction: Option<Transaction>,
    /// Version of the record's value. With `transaction.version` 0 only version 0 may be written, because older brokers
    /// cannot read another.
    pub version: i16,
    /// Whether a messenger sends the markers as soon as this record is committed. Not written to the log: after a
    /// restart, all markers are sent again.
    pub is_taken: bool,
}

impl Written for Record {
    fn decode(key: Bytes, value: Option<Bytes>) -> Result<Option<Record>, DecodeError> {
        let mut key = Reader::new(key);
        if key.i16()? != TransactionLogKey::KEY {
            return Ok(None);
        }
        let mut record = Record {
            transactional_id: TransactionLogKey::decode(&mut key, 0)?.transactional_id,
            transaction: None,
            version: 0,
            is_taken: false,
        };
        if let Some(value) = value {
            let mut value = Reader::new(value);
            record.version = value.i16()?;
            if !(0..=TransactionLogValue::LAST_VERSION).contains(&record.version) {
                return Err(DecodeError::BadTag);
            }
            record.transaction = Some(read(TransactionLogValue::decode(&mut value, record.version)?)?);
        }
        Ok(Some(record))
    }

    fn write(&self, writer: &mut Writer) -> (usize, bool) {
        writer.i16(TransactionLogKey::KEY);
        let key = TransactionLogKey {
            transactional_id: self.transactional_id.clone(),
        };
        key.encode(writer, 0);
        let key_end = writer.len();
        if let Some(transaction) = &self.transaction {
            writer.i16(self.version);
            value_of(transaction).encode(writer, self.version);
        }
        (key_end, self.transaction.is_some())
    }
}

fn value_of(transaction: &Transaction) -> TransactionLogValue {
    let partitions = transaction
        .partitions
        .iter()
        .map(|(topic, partitions)| PartitionsSchema {
            topic: topic.clone(),
            partition_ids: partitions.iter().copied().collect(),
        });
    TransactionLogValue {
        producer_id: transaction.producer.id,
        previous_producer_id: transaction.previous_producer_id,
        next_producer_id: transaction.next_producer_id,
        last_producer_epoch: transaction.last_epoch,
        producer_epoch: transaction.producer.epoch,
        transaction_timeout_ms: transaction.timeout_ms,
        transaction_status: transaction.state.id(),
        transaction_partitions: (transaction.state != TransactionStatus::Empty).then(|| partitions.collect()),
        transaction_last_update_timestamp_ms: transaction.updated,
        transaction_start_timestamp_ms: transaction.started,
        client_transaction_version: transaction.version,
        ..TransactionLogValue::default()
    }
}

fn read(value: TransactionLogValue) -> Result<Transaction, DecodeError> {
    let mut partitions = Partitions::new();
    for topic in value.transaction_partitions.into_iter().flatten() {
        partitions.entry(topic.topic).or_default().extend(topic.partition_ids);
    }
    partitions.retain(|_, indexes| !indexes.is_empty());
    Ok(Transaction {
        producer: Producer {
            id: value.producer_id,
            epoch: value.producer_epoch,
        },
        previous_producer_id: value.previous_producer_id,
        next_producer_id: value.next_producer_id,
        last_epoch: value.last_producer_epoch,
        timeout_ms: value.transaction_timeout_ms,
        state: TransactionStatus::from_id(value.transaction_status).ok_or(DecodeError::BadTag)?,
        partitions,
        started: value.transaction_start_timestamp_ms,
        updated: value.transaction_last_update_timestamp_ms,
        version: value.client_transaction_version,
    })
}
