//! Computes the size of records. A change that does not fit into one batch must be refused before the state changes.

use crate::group::records::Record;
use crate::machine::Written;
use crate::metadata::{CoordinatorInputs, offsets_compression};
use ottla_messages::offset_commit_value::OffsetCommitValue;
use ottla_records::build::{BatchBuilder, BatchSpec};
use ottla_records::compress::{Codec, Compression, room_before_compression};
use ottla_types::Uuid;
use ottla_types::topics::CONSUMER_OFFSETS;

/// Maximum length of a text from a request. Strings in records have a two-byte length, and a member id is a client id
/// with a suffix.
pub const MAX_TEXT_LENGTH: usize = i16::MAX as usize - 64;

/// Size of a batch header.
const HEADER: usize = 61;

/// Maximum size of the records of one command before compression, if they fit into a batch only after it.
pub const MAX_UNCOMPRESSED: usize = 16 << 20;

/// Stands for the size of a record that cannot be encoded.
const TOO_MUCH: usize = i32::MAX as usize;

/// Size of a record in a batch that already has `before` records.
pub fn of(record: &Record, before: usize) -> usize {
    let (key, value) = match record {
        // Most records are offsets. Their size is computed without encoding them.
        Record::Offset(key, value) => {
            // The record type and two string lengths take two bytes each, the partition index four.
            let key = 10 + key.group.len() + key.topic.len();
            (key, value.as_ref().map(of_committed))
        }
        _ => {
            let written = record.encode();
            written.map_or((TOO_MUCH, None), |(key, value)| {
                (key.len(), value.map(|value| value.len()))
            })
        }
    };
    // A record also contains its attributes, a timestamp delta, an offset delta and the number of headers.
    let value = value.map_or(1, |value| varint(value) + value);
    let body = 3 + varint(before) + varint(key) + key + value;
    varint(body) + body
}

/// Size of an encoded offset value: in version 4 without and with the tagged topic id, or in version 1 if it has an
/// expiry time.
fn of_committed(value: &OffsetCommitValue) -> usize {
    let metadata = value.metadata.len();
    match (value.expire_timestamp, value.topic_id) {
        (-1, Uuid::ZERO) => 23 + unsigned_varint(metadata + 1) + metadata,
        (-1, _) => 41 + unsigned_varint(metadata + 1) + metadata,
        _ => 28 + metadata,
    }
}

/// Size of a signed varint. Its zigzag encoding doubles a positive number.
fn varint(value: usize) -> usize {
    unsigned_varint(value << 1)
}

/// A varint has seven bits in each byte.
fn unsigned_varint(value: usize) -> usize {
    let bits = usize::BITS - value.leading_zeros();
    bits.div_ceil(7).max(1) as usize
}

/// Maximum number of bytes that the records of one command may take.
pub fn max(world: &CoordinatorInputs) -> usize {
    let limit = world.largest_batch(CONSUMER_OFFSETS).saturating_sub(HEADER);
    if compressions(world).any(|compression| compression.codec != Codec::None) {
        room_before_compression(limit)
    } else {
        limit
    }
}

/// The coordinator compresses a batch, and the log does so again if the topic has a codec of its own. It must fit both
/// times.
fn compressions(world: &CoordinatorInputs) -> impl Iterator<Item = Compression> {
    let of_topic = match world.image.topic_value(CONSUMER_OFFSETS, "compression.type") {
        Some("uncompressed") => Some(Codec::None),
        name => (1..).map_while(Codec::from_id).find(|codec| Some(codec.name()) == name),
    };
    std::iter::once(offsets_compression(&world.config)).chain(of_topic.map(Compression::of))
}

/// Whether these records fit into one batch once they are compressed. Some room is left for small records that follow
/// them.
pub fn fit_compressed(records: &[Record], world: &CoordinatorInputs) -> bool {
    compressions(world).all(|compression| fit_with(compression, records, world))
}

fn fit_with(compression: Compression, records: &[Record], world: &CoordinatorInputs) -> bool {
    let mut batch = BatchBuilder::new(BatchSpec::default());
    for record in records {
        let Ok((key, value)) = record.encode() else {
            return false;
        };
        batch.push(world.now, Some(&key), value.as_deref(), &[]);
    }
    batch.finish(compression).len() <= max(world) / 16 * 15
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_messages::group_metadata_key::GroupMetadataKey;
    use ottla_messages::offset_commit_key::OffsetCommitKey;

    #[test]
    fn the_predicted_size_of_a_record_in_a_batch_is_exact() {
        let mut batch = BatchBuilder::new(BatchSpec::default());
        let mut size = HEADER;
        for count in 0..300 {
            let key = OffsetCommitKey {
                group: "g".repeat(count).into(),
                topic: "t".into(),
                partition: 1,
            };
            let value = OffsetCommitValue {
                metadata: "m".repeat(count * 60).into(),
                expire_timestamp: if count % 3 == 0 { 5 } else { -1 },
                topic_id: if count % 2 == 0 { Uuid::ONE } else { Uuid::ZERO },
                ..Default::default()
            };
            let group = GroupMetadataKey { group: "g".into() };
            for record in [
                Record::Offset(key.clone(), Some(value)),
                Record::Offset(key, None),
                Record::ClassicGroup(group, None),
            ] {
                size += of(&record, batch.count() as usize);
                let (key, value) = record.encode().unwrap();
                batch.push(7, Some(&key), value.as_deref(), &[]);
                assert_eq!(batch.size(), size, "{record:?}");
            }
        }
    }
}
