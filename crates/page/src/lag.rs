//! The lag of a group as a time: the age of the first record that it has not read.

use crate::cluster::Cluster;
use crate::messages::MAX_BATCH_BYTES;
use ottla_client::client::partitions::TopicPartition;
use ottla_search::Outcome;
use ottla_types::{NodeId, Offset, Timestamp};
use std::ops::Range;

/// The first fetch usually has the record. The others pass aborted transactions.
const FETCH_SIZES: [i32; 3] = [4 << 10, 256 << 10, 1 << 20];

/// In milliseconds; `None` if it is unknown. Markers and aborted records do not count, because consumers do not commit
/// past them.
pub async fn age(
    cluster: &mut Cluster,
    leader: NodeId,
    partition: &TopicPartition,
    mut unread: Range<Offset>,
    now: Timestamp,
) -> Option<i64> {
    for max_bytes in FETCH_SIZES {
        if unread.is_empty() {
            break;
        }
        for (batch, outcome) in cluster
            .fetch(leader, partition, unread.start, max_bytes)
            .await
            .ok()??
            .batches()
        {
            let mut first = None;
            if outcome.is_some_and(|outcome| outcome != Outcome::Aborted) {
                let walked = batch.for_each_record(MAX_BATCH_BYTES, |record| {
                    first = (record.offset >= unread.start).then_some(record.timestamp);
                    first.is_none()
                });
                walked.ok()?;
            }
            if let Some(time) = first {
                // Producers choose timestamps, and may leave them out.
                return (time >= 0).then(|| (now - time).max(0));
            }
            unread.start = batch.header.next_offset();
        }
    }
    unread.is_empty().then_some(0)
}
