//! Finds the first record that a consumer has not read, to express its lag as a time.

use crate::piece::{Outcome, Piece};
use ottla_client::client::Client;
use ottla_client::client::failure::ClientError;
use ottla_client::client::partitions::TopicPartition;
use ottla_types::{NodeId, Offset, Timestamp};
use std::ops::Range;

/// The first fetch usually has the record. The others pass aborted transactions.
const FETCH_SIZES: [i32; 3] = [4 << 10, 256 << 10, 1 << 20];
const MAX_DECOMPRESSED_BYTES: usize = 16 << 20;

/// Returns the timestamp of the first record in `unread`, or `None` if there is no record. Markers and aborted records
/// do not count, because consumers do not commit past them.
///
/// # Errors
///
/// Fails if a fetch fails, or if the record is not found within about a megabyte.
pub async fn first_unread_time(
    client: &mut Client,
    leader: NodeId,
    partition: &TopicPartition,
    mut unread: Range<Offset>,
) -> Result<Option<Timestamp>, ClientError> {
    for max_bytes in FETCH_SIZES {
        if unread.is_empty() {
            break;
        }
        let piece = Piece::fetch(client, leader, partition, unread.start, max_bytes).await?;
        let end = unread.end;
        for (batch, outcome) in piece.batches().take_while(|(batch, _)| batch.header.base_offset < end) {
            let mut first = None;
            if outcome.is_some_and(|outcome| outcome != Outcome::Aborted) {
                let walked = batch.for_each_record(MAX_DECOMPRESSED_BYTES, |record| {
                    first = (record.offset >= unread.start).then_some(record.timestamp);
                    first.is_none()
                });
                walked.map_err(|_| ClientError::general("A batch cannot be read."))?;
            }
            if first.is_some() {
                return Ok(first);
            }
            unread.start = batch.header.next_offset();
        }
    }
    if unread.is_empty() {
        Ok(None)
    } else {
        Err(ClientError::general("No record was found."))
    }
}
