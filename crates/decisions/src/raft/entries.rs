//! Reads the batches of the metadata log and of snapshots: metadata records, and the quorum's control records.

use bytes::Bytes;
use ottla_messages::Message;
use ottla_messages::k_raft_version_record::KRaftVersionRecord;
use ottla_messages::wire::Reader;
use ottla_records::batch::{Batch, batches};
use ottla_records::build::{BatchBuilder, BatchSpec};
use ottla_records::compress::Compression;
use ottla_records::control::ControlType;
use ottla_types::{LeaderEpoch, Offset, Timestamp};

/// Maximum size of a decompressed batch. Kafka does not compress metadata.
const BODY_LIMIT: usize = 64 << 20;

/// From kraft.version 1 on, voters can be added and removed (KIP-853).
pub const LATEST_KRAFT_VERSION: i16 = 1;

/// A record of the metadata log or of a snapshot, with its value still encoded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    pub offset: Offset,
    pub epoch: LeaderEpoch,
    pub timestamp: Timestamp,
    /// `None` for a metadata record, and the type for a control record. `Some(None)` is a control record of a type that
    /// this release does not know.
    pub control: Option<Option<ControlType>>,
    pub value: Bytes,
}

impl Entry {
    /// Whether this release understands the control record. Metadata records are checked when they are decoded.
    pub fn is_understood(&self) -> bool {
        match self.control {
            None => true,
            Some(None) => false,
            Some(Some(ControlType::KraftVersion)) => {
                let record = KRaftVersionRecord::decode(&mut Reader::new(self.value.clone()), 0);
                record.is_ok_and(|record| (0..=LATEST_KRAFT_VERSION).contains(&record.k_raft_version))
            }
            Some(Some(_)) => true,
        }
    }
}

/// Why batches cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EntryError {
    /// The batch has a wrong checksum, or its records cannot be parsed.
    #[error("the batch at offset {base_offset} is damaged")]
    Damaged { base_offset: Offset },
    /// The bytes end with an incomplete batch.
    #[error("the last {rest} bytes are not a complete batch")]
    Torn { rest: usize },
}

/// Passes the entries to `hand`, one batch at a time. The records of a batch take effect together.
pub fn each_batch(bytes: &[u8], mut hand: impl FnMut(Vec<Entry>)) -> Result<(), EntryError> {
    let mut walk = batches(bytes);
    for batch in walk.by_ref() {
        hand(of_batch(&batch)?);
    }
    match walk.rest().len() {
        0 => Ok(()),
        rest => Err(EntryError::Torn { rest }),
    }
}

/// Reads the entries of one batch, after verifying its checksum.
pub fn of_batch(batch: &Batch<'_>) -> Result<Vec<Entry>, EntryError> {
    let damaged = EntryError::Damaged {
        base_offset: batch.header.base_offset,
    };
    if !batch.is_intact() {
        return Err(damaged);
    }
    let mut found = Vec::new();
    let walked = batch.for_each_record(BODY_LIMIT, |record| {
        let control = batch
            .header
            .is_control()
            .then(|| record.key.and_then(ControlType::from_key));
        found.push(Entry {
            offset: record.offset,
            epoch: batch.header.leader_epoch,
            timestamp: record.timestamp,
            control,
            // Copy the value. The image keeps parts of it, and must not keep the whole buffer in memory.
            value: Bytes::copy_from_slice(record.value.unwrap_or_default()),
        });
        true
    });
    walked.map(|()| found).map_err(|_| damaged)
}

/// Builds a batch of metadata records for the log or a snapshot.
pub fn data_batch<'a>(
    base_offset: Offset,
    leader_epoch: LeaderEpoch,
    timestamp: Timestamp,
    values: impl Iterator<Item = &'a Bytes>,
) -> Bytes {
    let mut builder = BatchBuilder::new(BatchSpec {
        base_offset,
        leader_epoch,
        ..BatchSpec::default()
    });
    values.for_each(|value| builder.push(timestamp, None, Some(value), &[]));
    builder.finish(Compression::NONE)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_records::control::kraft_version;

    #[test]
    fn metadata_log_entries_are_read_batch_by_batch() {
        let values = [Bytes::from_static(b"a"), Bytes::from_static(b"b")];
        let mut bytes = data_batch(5, 2, 1000, values.iter()).to_vec();
        bytes.extend_from_slice(&data_batch(7, 3, 1001, values[..1].iter()));
        let mut seen = Vec::new();
        each_batch(&bytes, |batch| {
            seen.push(
                batch
                    .iter()
                    .map(|entry| (entry.offset, entry.epoch, entry.value.clone()))
                    .collect::<Vec<_>>(),
            );
        })
        .unwrap();
        let [a, b] = values;
        assert_eq!(seen, [vec![(5, 2, a.clone()), (6, 2, b)], vec![(7, 3, a)]]);
    }

    #[test]
    fn control_records_of_newer_kraft_versions_are_not_supported() {
        for (kind, value, understood) in [
            (Some(ControlType::KraftVersion), kraft_version(1), true),
            (Some(ControlType::KraftVersion), kraft_version(2), false),
            (Some(ControlType::KraftVersion), Bytes::new(), false),
            (Some(ControlType::LeaderChange), Bytes::new(), true),
            (None, Bytes::new(), false),
        ] {
            let entry = Entry {
                offset: 0,
                epoch: 0,
                timestamp: 0,
                control: Some(kind),
                value,
            };
            assert_eq!(entry.is_understood(), understood, "{entry:?}");
        }
    }

    #[test]
    fn corrupt_batches_are_distinguished_from_incomplete_ones() {
        let bytes = data_batch(0, 1, 0, [Bytes::from_static(b"value")].iter()).to_vec();
        let torn = each_batch(&bytes[..bytes.len() - 1], |_| {});
        assert_eq!(torn, Err(EntryError::Torn { rest: bytes.len() - 1 }));
        let mut flipped = bytes.clone();
        *flipped.last_mut().unwrap() ^= 1;
        assert_eq!(
            each_batch(&flipped, |_| {}),
            Err(EntryError::Damaged { base_offset: 0 })
        );
    }
}
