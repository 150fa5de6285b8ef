//! Checks what a leader has sent before anything uses it: batches, the point where two logs diverge, and parts of
//! snapshots.
//!
//! Each batch must be intact, begin exactly where the log ends, and have an epoch between that of the previous batch
//! and that of the leader. One bad batch rejects the whole response.

use crate::raft::replica::{Fatal, LogEnd, LogOutline};
use crate::raft::snapshot::SnapshotId;
use bytes::Bytes;
use ottla_config::voters::Address;
use ottla_messages::fetch_response::{FetchResponse, PartitionData};
use ottla_messages::fetch_snapshot_response::PartitionSnapshot;
use ottla_messages::writer::Records;
use ottla_records::batch::batches;
use ottla_records::header::MAGIC;
use ottla_types::{LeaderEpoch, Offset, Uuid};

/// Maximum size of a snapshot. The metadata of a larger one would not fit into memory.
pub const MAX_SNAPSHOT_BYTES: i64 = 1 << 31;

/// The content of a Fetch response without an error.
pub enum Fetched {
    /// The last epoch that both logs may share, and its end offset in the leader's log.
    Diverging(LogEnd),
    /// The leader's log no longer has the requested offset, so the follower must fetch this snapshot.
    Snapshot(SnapshotId),
    /// Batches that are not checked yet. There may be none.
    Records(Bytes),
}

impl Fetched {
    pub fn of(answer: &PartitionData) -> Fetched {
        let diverging = &answer.diverging_epoch;
        let snapshot = &answer.snapshot_id;
        if diverging.epoch >= 0 {
            Fetched::Diverging(LogEnd {
                offset: diverging.end_offset,
                epoch: diverging.epoch,
            })
        } else if snapshot.end_offset >= 0 || snapshot.epoch >= 0 {
            Fetched::Snapshot(SnapshotId {
                end_offset: snapshot.end_offset,
                epoch: snapshot.epoch,
            })
        } else if let Some(Records::Bytes(bytes)) = &answer.records {
            Fetched::Records(bytes.clone())
        } else {
            Fetched::Records(Bytes::new())
        }
    }
}

/// Why the fetched records cannot be appended to the local log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Fault {
    /// The response contains no complete batch.
    #[error("incomplete batch")]
    Torn,
    #[error("a damaged batch at offset {0}")]
    Damaged(Offset),
    /// The batch does not begin where the previous one ends, or it skips offsets.
    #[error("offset {found} where {expected} was expected")]
    Offsets { expected: Offset, found: Offset },
    /// The batch's epoch is lower than the previous batch's, or higher than the leader's.
    #[error("epoch {epoch} at offset {offset}")]
    Epoch { offset: Offset, epoch: LeaderEpoch },
}

/// Returns the complete batches in `records`, and the end of the log after them. The last batch in a fetch response may
/// be cut off.
pub fn validate(records: &Bytes, end: LogEnd, leader_epoch: LeaderEpoch) -> Result<(Bytes, LogEnd), Fault> {
    let mut walk = batches(records);
    let mut end = end;
    for batch in walk.by_ref() {
        let header = &batch.header;
        if header.magic != MAGIC || !batch.is_intact() {
            return Err(Fault::Damaged(end.offset));
        }
        if header.base_offset != end.offset || !header.is_plausible(end.offset) {
            let expected = end.offset;
            let found = header.base_offset;
            return Err(Fault::Offsets { expected, found });
        }
        // The metadata log is never compacted, so a batch must have a record for each of its offsets.
        if i64::from(header.count) != i64::from(header.last_offset_delta) + 1 {
            let expected = end.offset + i64::from(header.count);
            let found = header.next_offset();
            return Err(Fault::Offsets { expected, found });
        }
        if header.leader_epoch < end.epoch || header.leader_epoch > leader_epoch {
            let offset = header.base_offset;
            let epoch = header.leader_epoch;
            return Err(Fault::Epoch { offset, epoch });
        }
        end = LogEnd {
            offset: header.next_offset(),
            epoch: header.leader_epoch,
        };
    }
    let whole = records.len() - walk.rest().len();
    if whole == 0 && !records.is_empty() {
        Err(Fault::Torn)
    } else {
        Ok((records.slice(..whole), end))
    }
}

/// The offset from which the local log may differ from the leader's. `leaders` is the last epoch that both logs may
/// share, and its end offset in the leader's log.
pub fn truncation_point(leaders: LogEnd, log: &LogOutline, committed: Offset) -> Result<Offset, Fatal> {
    let local = match leaders.epoch {
        0 => log.end(),
        epoch => log.end_of_epoch(epoch),
    };
    // If the local log does not have that epoch, cut at the end of an earlier one. The next fetch compares again.
    let to = if leaders.epoch == 0 || local.epoch == leaders.epoch {
        local.offset.min(leaders.offset)
    } else {
        local.offset
    };
    if leaders.offset < committed || to < committed {
        let to = to.min(leaders.offset);
        return Err(Fatal::Truncation { to, committed });
    }
    Ok(to)
}

/// The bytes in a FetchSnapshot response, if they are the part of this snapshot that begins at `position`.
pub fn next_part(part: &PartitionSnapshot, id: SnapshotId, position: i64) -> Option<Bytes> {
    let Records::Bytes(bytes) = &part.unaligned_records else {
        return None;
    };
    let end = position.saturating_add(i64::try_from(bytes.len()).unwrap_or(i64::MAX));
    let fits = part.error_code == 0
        && (part.snapshot_id.end_offset, part.snapshot_id.epoch) == (id.end_offset, id.epoch)
        && part.position == position
        && !bytes.is_empty()
        && end <= part.size
        && part.size <= MAX_SNAPSHOT_BYTES;
    fits.then(|| bytes.clone())
}

/// The data of the metadata log, if the response has exactly that. The metadata topic has a fixed id and only partition
/// 0.
pub fn only_partition(answer: &FetchResponse) -> Option<&PartitionData> {
    let [topic] = &answer.responses[..] else { return None };
    let [partition] = &topic.partitions[..] else {
        return None;
    };
    (topic.topic_id == Uuid::ONE && partition.partition_index == 0).then_some(partition)
}

/// The address that another node has named, if a connection to it is possible.
pub fn address(host: &str, port: i32) -> Option<Address> {
    let valid = !host.is_empty() && (1..=i32::from(u16::MAX)).contains(&port);
    valid.then(|| Address {
        host: host.to_owned(),
        port,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::entries::data_batch;

    fn batch(base_offset: Offset, epoch: LeaderEpoch, count: usize) -> Vec<u8> {
        let values = vec![Bytes::from_static(b"value"); count];
        data_batch(base_offset, epoch, 1000, values.iter()).to_vec()
    }

    #[test]
    fn fetched_batches_must_continue_the_log() {
        let two = [batch(10, 3, 2), batch(12, 4, 1)].concat();
        let mut flipped = two.clone();
        *flipped.last_mut().unwrap() ^= 1;
        let cut = two[..two.len() - 1].to_vec();
        let first = batch(10, 3, 2).len();
        // Change the record count of the first batch, and make the checksum match again.
        let mut short = batch(10, 3, 2);
        short[60] = 1;
        let crc = crc32c::crc32c(&short[21..]).to_be_bytes();
        short[17..21].copy_from_slice(&crc);
        for (case, records, expected) in [
            ("nothing", vec![], Ok((0, 10, 3))),
            ("two batches", two.clone(), Ok((two.len(), 13, 4))),
            ("the last is cut short", cut, Ok((first, 12, 3))),
            ("all is cut short", two[..70].to_vec(), Err(Fault::Torn)),
            ("noise", vec![0xa5; 100], Err(Fault::Torn)),
            ("damage", flipped, Err(Fault::Damaged(12))),
            (
                "a gap",
                batch(11, 3, 1),
                Err(Fault::Offsets {
                    expected: 10,
                    found: 11,
                }),
            ),
            (
                "what is here already",
                batch(9, 3, 2),
                Err(Fault::Offsets { expected: 10, found: 9 }),
            ),
            (
                "offsets without records",
                short,
                Err(Fault::Offsets {
                    expected: 11,
                    found: 12,
                }),
            ),
            (
                "an epoch before ours",
                batch(10, 2, 1),
                Err(Fault::Epoch { offset: 10, epoch: 2 }),
            ),
            (
                "an epoch after the leader's",
                batch(10, 6, 1),
                Err(Fault::Epoch { offset: 10, epoch: 6 }),
            ),
        ] {
            let end = LogEnd { offset: 10, epoch: 3 };
            let judged = validate(&Bytes::from(records), end, 5);
            let judged = judged.map(|(whole, end)| (whole.len(), end.offset, end.epoch));
            assert_eq!(judged, expected, "{case}");
        }
    }
}
