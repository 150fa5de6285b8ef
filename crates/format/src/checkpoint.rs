//! Snapshot files that formatting writes: the records a cluster begins with, and the voters of its metadata log.
//!
//! Both have the format of Kafka's snapshots (KIP-630): ordinary record batches, which begin with a SnapshotHeader
//! control record and end with a SnapshotFooter. Offsets count from 0 within each file.

use crate::voters::Voter;
use bytes::Bytes;
use ottla_decisions::metadata::MetadataRecord;
use ottla_decisions::raft::epoch::{VoterSet, voter};
use ottla_messages::voters_record;
use ottla_records::compress::Compression;
use ottla_records::control::{ControlType, control_batch, kraft_version, snapshot_footer, snapshot_header};
use ottla_records::{BatchBuilder, BatchSpec};
use ottla_types::{Offset, Timestamp};

/// Formats a record like Kafka's storage tool, but hides the keys of credentials.
pub fn shown(record: &MetadataRecord) -> String {
    let message = match record {
        MetadataRecord::FeatureLevel(record) => {
            format!(
                "FeatureLevelRecord(name='{}', featureLevel={})",
                record.name, record.feature_level
            )
        }
        MetadataRecord::UserScramCredential(record) => format!(
            "UserScramCredentialRecord(name='{}', mechanism={}, salt=[hidden], storedKey=[hidden], \
             serverKey=[hidden], iterations={})",
            record.name, record.mechanism, record.iterations
        ),
        other => format!("{other:?}"),
    };
    format!("ApiMessageAndVersion({message} at version 0)")
}

/// The header fields of a batch in a snapshot. The epoch is 0, because no leader has been elected yet.
fn at(base_offset: Offset) -> BatchSpec {
    BatchSpec {
        base_offset,
        leader_epoch: 0,
        ..BatchSpec::default()
    }
}

/// The content of `bootstrap.checkpoint`: the first records of a new cluster, which are already encoded.
pub fn bootstrap(records: &[Bytes], now: Timestamp) -> Vec<u8> {
    file(&[(ControlType::SnapshotHeader, snapshot_header(0))], records, now)
}

/// The first snapshot of the metadata log. It has the voters if they are stored in the log (KIP-853), and the first
/// records if there is no `bootstrap.checkpoint` (KIP-1170).
pub fn first_snapshot(voters: Option<&[Voter]>, listener: &str, records: &[Bytes], now: Timestamp) -> Vec<u8> {
    let mut head = vec![(ControlType::SnapshotHeader, snapshot_header(now))];
    if let Some(voters) = voters {
        let VoterSet(voters) = VoterSet::of(voters.iter().map(|voter| recorded(voter, listener)));
        head.push((ControlType::KraftVersion, kraft_version(1)));
        head.push((ControlType::KraftVoters, voters));
    }
    file(&head, records, now)
}

/// A batch with the control records in `head`, a batch with the metadata records if there are any, and the footer.
fn file(head: &[(ControlType, Bytes)], records: &[Bytes], now: Timestamp) -> Vec<u8> {
    let mut batches = vec![control_batch(at(0), now, head)];
    if !records.is_empty() {
        let mut data = BatchBuilder::new(at(head.len() as Offset));
        for record in records {
            data.push(now, None, Some(record), &[]);
        }
        batches.push(data.finish(Compression::NONE));
    }
    let end = at((head.len() + records.len()) as Offset);
    batches.push(control_batch(
        end,
        now,
        &[(ControlType::SnapshotFooter, snapshot_footer())],
    ));
    batches.concat()
}

/// A voter as the voters record stores it, with one endpoint on the given listener.
fn recorded(given: &Voter, listener: &str) -> voters_record::Voter {
    let endpoint = voters_record::Endpoint {
        name: listener.to_uppercase().into(),
        host: given.host.as_str().into(),
        port: given.port,
    };
    voter(given.id, given.directory, vec![endpoint])
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_decisions::metadata::MetadataVersion;
    use ottla_messages::feature_level_record::FeatureLevelRecord;
    use ottla_types::Uuid;

    fn bytes(hex: &str) -> Vec<u8> {
        let digits: Vec<u8> = hex.bytes().filter(|byte| !byte.is_ascii_whitespace()).collect();
        let pair = |pair: &[u8]| u8::from_str_radix(std::str::from_utf8(pair).expect("ascii"), 16).expect("hex");
        digits.chunks(2).map(pair).collect()
    }

    /// The expected bytes were written by Apache Kafka 4.3.1. Its batches have slightly different times, so times are
    /// left out of the comparison.
    #[test]
    fn the_first_metadata_snapshot_has_the_same_bytes_as_in_kafka() {
        let directory = Uuid::parse("TF0J5cPzTUWxHd5f4OqFHg").expect("an id");
        let voter = Voter {
            id: 1,
            directory,
            host: "localhost".into(),
            port: 19_593,
        };
        let ours = first_snapshot(Some(&[voter]), "Controller", &[], 0x0000_01a1_ff55_d3a9);
        let theirs = bytes(
            "0000000000000000 0000009a 00000000 02 cff7bb87 0020 00000002 000001a1ff55d3a9 000001a1ff55d3a9
             ffffffffffffffff ffff ffffffff 00000003
             2a 00 00 00 08 00000003 16 0000 000001a1ff55d3a3 00 00
             1e 00 00 02 08 00000005 0a 0000 0001 00 00
             8201 00 00 04 08 00000006 6e 0000 02 00000001 4c5d09e5c3f34d45b11dde5fe0ea851e
             02 0b 434f4e54524f4c4c4552 0a 6c6f63616c686f7374 4c89 00 0000 0001 00 00 00 00
             0000000000000003 0000003f 00000000 02 fe914416 0020 00000000 000001a1ff55d3ae 000001a1ff55d3ae
             ffffffffffffffff ffff ffffffff 00000001 1a 00 00 00 08 00000004 06 0000 00 00",
        );
        let expected = without_times(&theirs);
        assert_eq!(without_times(&ours), expected);
    }

    /// The records a default cluster of 4.3.1 begins with.
    #[test]
    fn the_bootstrap_checkpoint_has_the_same_bytes_as_in_kafka() {
        let levels = [
            ("metadata.version", 30),
            ("eligible.leader.replicas.version", 1),
            ("transaction.version", 2),
        ];
        let records = levels.map(|(name, feature_level)| {
            MetadataRecord::FeatureLevel(FeatureLevelRecord {
                name: name.into(),
                feature_level,
            })
        });
        let theirs = bytes(
            "0000000000000000 00000047 00000000 02 00000000 0020 00000000 0000000000000000 0000000000000000
             ffffffffffffffff ffff ffffffff 00000001 2a 00 00 00 08 00000003 16 0000 0000000000000000 00 00
             0000000000000001 0000009e 00000000 02 00000000 0000 00000002 0000000000000000 0000000000000000
             ffffffffffffffff ffff ffffffff 00000003
             3a 00 00 00 01 2e 01 0c 00 11 6d657461646174612e76657273696f6e 001e 00 00
             5a 00 00 02 01 4e 01 0c 00 21 656c696769626c652e6c65616465722e7265706c696361732e76657273696f6e 0001 00 00
             40 00 00 04 01 34 01 0c 00 14 7472616e73616374696f6e2e76657273696f6e 0002 00 00
             0000000000000004 0000003f 00000000 02 00000000 0020 00000000 0000000000000000 0000000000000000
             ffffffffffffffff ffff ffffffff 00000001 1a 00 00 00 08 00000004 06 0000 00 00",
        );
        assert_eq!(
            without_times(&bootstrap(
                &records.map(|record| record.encode(MetadataVersion::DEFAULT).unwrap()),
                0
            )),
            without_times(&theirs)
        );
    }

    /// Sets the times of all batches, and the checksums that depend on them, to zero.
    fn without_times(file: &[u8]) -> Vec<u8> {
        let mut file = file.to_vec();
        let mut start = 0;
        while start < file.len() {
            let length = i32::from_be_bytes(file[start + 8..start + 12].try_into().expect("four bytes"));
            file[start + 17..start + 21].fill(0);
            file[start + 27..start + 43].fill(0);
            start += 12 + usize::try_from(length).expect("positive");
        }
        // The header record of a first snapshot holds the time as well.
        file[61 + 10 + 2 - 1..61 + 10 + 10].fill(0);
        file
    }
}
