//! The records of one partition from a fetch response.
//!
//! With `read_committed`, the broker sends the records of aborted transactions, too, together with a list of those
//! transactions. It is up to the consumer to skip them (KIP-98).

use crate::client::failure::ClientError;
use bytes::Bytes;
use compact_str::CompactString;
use ottla_messages::fetch_response::AbortedTransaction;
use ottla_records::control::EndMarker;
use ottla_records::{Batch, Record, RecordCursor, batches};
use ottla_types::{ErrorCode, LeaderEpoch, NodeId, Offset, ProducerId};
use std::borrow::Cow;

/// Maximum decompressed size of a batch. It is the largest that a broker accepts.
const MAX_BATCH_BYTES: usize = 2 << 30;

/// A record with its origin.
pub struct FetchedRecord<'a> {
    pub topic: &'a str,
    pub partition: i32,
    /// Epoch of the leader that appended the record's batch.
    pub leader_epoch: LeaderEpoch,
    /// Whether the timestamp was set by the broker (LogAppendTime).
    pub is_append_time: bool,
    /// How often a share group has delivered the record.
    pub delivery_count: Option<i16>,
    pub record: Record<'a>,
}

/// The fetched batches of one partition.
pub struct Chunk {
    /// The broker that sent them. It gets no further fetch request while this chunk is waiting.
    pub broker: NodeId,
    pub topic: CompactString,
    pub partition: i32,
    /// Starts with the batch that is being read. It may begin before the consumer's position, and end with an
    /// incomplete batch.
    records: Bytes,
    /// Set if the first batch was read in part.
    begun: Option<BegunBatch>,
    aborted: AbortedTransactions,
}

/// A batch that was read in part. The next read goes on in it without checking and decompressing it again.
struct BegunBatch {
    plain: Vec<u8>,
    cursor: RecordCursor,
    /// The offset after the last record that was passed on. A caller that wants that record again cannot use the
    /// cursor.
    position: Offset,
}

/// How far `Chunk::read` has come.
pub struct ReadProgress {
    /// Offset of the next record to read.
    pub position: Offset,
    /// Leader epoch of the last batch that was read or skipped.
    pub epoch: Option<LeaderEpoch>,
    /// Number of records that were passed on.
    pub seen: usize,
    /// Whether the chunk was read to its end.
    pub is_all: bool,
}

impl Chunk {
    /// `place` is the topic and the partition. `aborted` is the list from the fetch response, in any order.
    pub fn new(broker: NodeId, place: (CompactString, i32), records: Bytes, aborted: Vec<AbortedTransaction>) -> Chunk {
        let (topic, partition) = place;
        Chunk {
            broker,
            topic,
            partition,
            records,
            begun: None,
            aborted: AbortedTransactions::new(aborted),
        }
    }

    /// The offset after the last complete batch, at which the next fetch starts. `None` if no batch is complete.
    pub fn end(&self) -> Option<Offset> {
        batches(&self.records).last().map(|batch| batch.header.next_offset())
    }

    /// Passes the records from `position` on to `visit`, until it returns `false`. A corrupt batch is an error only if
    /// it comes first, so that the records before it can be committed. Otherwise the call ends there, and `is_all` is
    /// not set.
    pub fn read(
        &mut self,
        mut position: Offset,
        visit: &mut dyn FnMut(&FetchedRecord<'_>) -> bool,
    ) -> Result<ReadProgress, ClientError> {
        let records = self.records.clone();
        let mut seen = 0;
        let mut at = 0;
        let mut epoch = None;
        for batch in batches(&records) {
            let start = at;
            at += batch.size();
            let begun = self.begun.take().filter(|begun| begun.position <= position);
            if batch.header.last_offset() < position {
                continue;
            }
            if !self.aborted.counts(&batch) {
                (position, epoch) = (batch.header.next_offset(), Some(batch.header.leader_epoch));
                continue;
            }
            let mut goes_on = true;
            let pass_on = |record: Record<'_>| {
                // A broker returns whole batches, so the first one may begin before the position.
                if record.offset < position {
                    return true;
                }
                (position, epoch) = (record.offset.saturating_add(1), Some(batch.header.leader_epoch));
                seen += 1;
                goes_on = visit(&FetchedRecord {
                    topic: &self.topic,
                    partition: self.partition,
                    leader_epoch: batch.header.leader_epoch,
                    is_append_time: batch.header.is_log_append_time(),
                    delivery_count: None,
                    record,
                });
                goes_on
            };
            let read = read_batch(&batch, begun, pass_on);
            if let Some(fault) = read.as_ref().err().filter(|_| seen == 0) {
                return Err(self.broken(&batch, fault));
            }
            if !goes_on || read.is_err() {
                self.begun = read.ok().map(|(plain, cursor)| BegunBatch {
                    plain: plain.into_owned(),
                    cursor,
                    position,
                });
                // Keep this batch, because it may have more records. The position skips those that were read.
                self.records = records.slice(start..);
                return Ok(ReadProgress {
                    position,
                    epoch,
                    seen,
                    is_all: false,
                });
            }
            (position, epoch) = (batch.header.next_offset(), Some(batch.header.leader_epoch));
        }
        Ok(ReadProgress {
            position,
            epoch,
            seen,
            is_all: true,
        })
    }

    fn broken(&self, batch: &Batch<'_>, cause: &str) -> ClientError {
        let topic = &self.topic;
        let partition = self.partition;
        let offset = batch.header.base_offset;
        let message =
            format!("Record batch for partition {topic}-{partition} at offset {offset} is invalid, cause: {cause}");
        ClientError::new(ErrorCode::CorruptMessage, message)
    }
}

/// The aborted transactions of one fetch response.
pub struct AbortedTransactions {
    /// Aborted transactions by first offset, in descending order, so that the next one is at the end.
    aborted: Vec<AbortedTransaction>,
    /// Producers whose current transaction was aborted. Their records are skipped.
    aborting: Vec<ProducerId>,
}

impl AbortedTransactions {
    pub fn new(mut aborted: Vec<AbortedTransaction>) -> AbortedTransactions {
        aborted.sort_by_key(|aborted| std::cmp::Reverse(aborted.first_offset));
        AbortedTransactions {
            aborted,
            aborting: Vec::new(),
        }
    }

    /// Whether the batch contains records for the application. Control batches and aborted transactions do not.
    /// Must be called in the order of the batches, because it tracks which aborted transactions are open.
    pub fn counts(&mut self, batch: &Batch<'_>) -> bool {
        while let Some(next) = self
            .aborted
            .pop_if(|next| next.first_offset <= batch.header.last_offset())
        {
            self.aborting.push(next.producer_id);
        }
        let producer = batch.header.producer_id;
        if batch.header.is_control() {
            // After the abort marker, the producer's next transaction counts again.
            if EndMarker::read(batch).is_some_and(|marker| !marker.commit) {
                self.aborting.retain(|aborting| *aborting != producer);
            }
            return false;
        }
        !(batch.header.is_transactional() && self.aborting.contains(&producer))
    }
}

/// Passes the records of a batch to `visit` until it returns `false`. Returns what a later call needs to go on from
/// there.
fn read_batch<'a>(
    batch: &Batch<'a>,
    begun: Option<BegunBatch>,
    visit: impl FnMut(Record<'_>) -> bool,
) -> Result<(Cow<'a, [u8]>, RecordCursor), String> {
    let (plain, mut cursor) = match begun {
        Some(BegunBatch { plain, cursor, .. }) => (Cow::Owned(plain), cursor),
        None if !batch.is_intact() => return Err("Record is corrupt".into()),
        None => {
            let plain = batch.plain_body(MAX_BATCH_BYTES).map_err(|fault| fault.to_string())?;
            (plain, RecordCursor::default())
        }
    };
    let read = batch.continue_records(&plain, &mut cursor, visit);
    read.map(|()| (plain, cursor)).map_err(|fault| fault.to_string())
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use ottla_records::compress::Compression;
    use ottla_records::{BatchBuilder, BatchSpec};

    pub fn batch(base_offset: Offset, producer_id: ProducerId, values: &[&str]) -> Bytes {
        let mut builder = BatchBuilder::new(BatchSpec {
            base_offset,
            producer_id,
            transactional: producer_id >= 0,
            ..BatchSpec::default()
        });
        values
            .iter()
            .for_each(|value| builder.push(1, None, Some(value.as_bytes()), &[]));
        builder.finish(Compression::NONE)
    }

    fn marker(base_offset: Offset, producer_id: ProducerId, commit: bool) -> Bytes {
        let marker = EndMarker {
            commit,
            coordinator_epoch: 0,
            timestamp: 1,
        };
        marker.batch(BatchSpec {
            base_offset,
            producer_id,
            ..BatchSpec::default()
        })
    }

    fn read(chunk: &mut Chunk, position: Offset, max: usize) -> (Vec<String>, Offset, bool) {
        let mut values = Vec::new();
        let mut visit = |arrived: &FetchedRecord<'_>| {
            values.push(String::from_utf8_lossy(arrived.record.value.unwrap_or_default()).into_owned());
            values.len() < max
        };
        let ReadProgress { position, is_all, .. } = chunk.read(position, &mut visit).unwrap();
        (values, position, is_all)
    }

    #[test]
    fn aborted_records_and_transaction_markers_are_not_returned() {
        let batches = [
            batch(0, 5, &["aborted"]),
            batch(1, 6, &["open"]),
            batch(2, -1, &["plain"]),
            marker(3, 5, false),
            batch(4, 5, &["committed"]),
            marker(5, 5, true),
        ];
        let aborted = AbortedTransaction {
            producer_id: 5,
            first_offset: 0,
        };
        let mut chunk = Chunk::new(1, ("t".into(), 0), batches.concat().into(), vec![aborted]);
        assert_eq!(chunk.end(), Some(6));
        let (values, position, is_all) = read(&mut chunk, 0, 100);
        assert_eq!(
            (values.join(" "), position, is_all),
            ("open plain committed".into(), 6, true)
        );
    }

    #[test]
    fn the_records_before_a_corrupt_batch_count_as_read() {
        let mut bytes = [batch(0, -1, &["a"]), batch(1, -1, &["b"])].concat();
        *bytes.last_mut().unwrap() ^= 1;
        let mut chunk = Chunk::new(1, ("t".into(), 0), bytes.into(), Vec::new());
        assert_eq!(read(&mut chunk, 0, 100), (vec!["a".into()], 1, false));
        assert!(chunk.read(1, &mut |_| true).is_err());
    }

    #[test]
    fn a_consumer_that_stops_within_a_batch_continues_at_the_next_record() {
        let batches = [batch(3, -1, &["a", "b", "c"]), batch(6, -1, &["d"])];
        let mut chunk = Chunk::new(1, ("t".into(), 0), batches.concat().into(), Vec::new());
        assert_eq!(read(&mut chunk, 4, 1), (vec!["b".into()], 5, false));
        assert_eq!(read(&mut chunk, 5, 100), (vec!["c".into(), "d".into()], 7, true));
    }
}
