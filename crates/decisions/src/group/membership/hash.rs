//! Hash of the metadata of a group's topics. When it changes, the group needs a new assignment.
//!
//! It is an XXH3 hash of the same bytes as in Kafka. So a group that moves between Kafka and Ottla is not rebalanced.

use crate::group::sorted::SortedMap;
use crate::metadata::{Image, Topic};
use compact_str::CompactString;
use ottla_types::{NodeId, Offset};
use std::sync::Arc;
use twox_hash::XxHash3_64;

/// Version of the hash's input format, as in Kafka.
const MAGIC: u8 = 0;

/// Hashes of topics that have not changed since they were computed.
#[derive(Debug, Default)]
pub struct TopicHashes {
    /// Offset of the image for which `racks` was last checked.
    at: Option<Offset>,
    /// The rack of each broker that has one, as the cached hashes assume it.
    racks: Box<[(NodeId, CompactString)]>,
    /// By topic name: the topic that was hashed, and its hash. A changed topic is a new `Arc`, so comparing pointers is
    /// enough.
    known: SortedMap<CompactString, (Arc<Topic>, u64)>,
}

impl TopicHashes {
    /// Hash of all named topics that exist. The names must be sorted and unique. The result is 0 if none of them
    /// exists. It is stored in the group's record, so it must be the same after a restart.
    pub fn group_hash<'a>(&mut self, image: &Image, names: impl Iterator<Item = &'a CompactString>) -> i64 {
        self.notice_racks(image);
        let mut bytes = Vec::new();
        for name in names {
            if let Some(topic) = image.topic(name) {
                bytes.extend(self.topic_hash(image, topic).to_le_bytes());
            }
        }
        if bytes.is_empty() {
            return 0;
        }
        XxHash3_64::oneshot(&bytes).cast_signed()
    }

    fn topic_hash(&mut self, image: &Image, topic: &Arc<Topic>) -> u64 {
        if let Some((same, hash)) = self.known.get(&topic.name)
            && Arc::ptr_eq(same, topic)
        {
            return *hash;
        }
        let hash = topic_hash(image, topic);
        self.known.insert(topic.name.clone(), (topic.clone(), hash));
        hash
    }

    /// Drops all cached hashes when the rack of a broker has changed, because racks are part of each topic's hash.
    fn notice_racks(&mut self, image: &Image) {
        if self.at == Some(image.offset) {
            return;
        }
        self.at = Some(image.offset);
        let racks = || {
            image
                .brokers()
                .filter_map(|broker| Some((broker.id, broker.rack.as_ref()?)))
        };
        let same = racks().count() == self.racks.len()
            && racks()
                .zip(&self.racks)
                .all(|(now, before)| now.0 == before.0 && *now.1 == before.1);
        if !same {
            self.racks = racks().map(|(id, rack)| (id, rack.clone())).collect();
            self.known.clear();
        }
    }
}

/// Hashes the topic's id, name and partition count, and the racks of each partition's replicas. Leaders and ISRs are
/// left out, so an election causes no rebalance.
fn topic_hash(image: &Image, topic: &Topic) -> u64 {
    let mut bytes = vec![MAGIC];
    let (max, min) = topic.id.0.split_at(8);
    // Kafka hashes the topic id as two little-endian longs.
    bytes.extend(max.iter().rev());
    bytes.extend(min.iter().rev());
    put_string(&mut bytes, &topic.name);
    put_int(&mut bytes, topic.partitions().len());
    for (index, partition) in topic.partitions().iter().enumerate() {
        put_int(&mut bytes, index);
        let brokers = partition.replicas.iter().filter_map(|replica| image.broker(*replica));
        let mut racks: Vec<&str> = brokers.filter_map(|broker| broker.rack.as_deref()).collect();
        racks.sort_unstable();
        for rack in racks {
            put_int(&mut bytes, rack.encode_utf16().count());
            put_string(&mut bytes, rack);
        }
    }
    XxHash3_64::oneshot(&bytes)
}

fn put_int(bytes: &mut Vec<u8>, value: usize) {
    bytes.extend((value as u32).to_le_bytes());
}

/// A string is hashed as its UTF-16 units, followed by their number.
fn put_string(bytes: &mut Vec<u8>, text: &str) {
    let from = bytes.len();
    bytes.extend(text.encode_utf16().flat_map(u16::to_le_bytes));
    put_int(bytes, (bytes.len() - from) / 2);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::group::consumer::testing::Cluster;
    use ottla_types::Uuid;

    /// The expected numbers were computed with the code of Kafka 4.3.1.
    #[test]
    fn hashes_equal_those_of_kafka() {
        let id = Uuid([1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16]);
        let many: Vec<Vec<i32>> = (0..40).map(|i| vec![3 + i % 3, 3 + (i + 1) % 3]).collect();
        let many: Vec<&[i32]> = many.iter().map(Vec::as_slice).collect();
        let racks = ["rack0", "rack1", "eu-west-1a", "eu-west-1b", "eu-west-1c"];
        let image = |name: &str, replicas: &[&[i32]]| {
            let mut cluster = Cluster::default();
            (1..)
                .zip(racks)
                .for_each(|(broker, rack)| cluster.broker(broker, Some(rack)));
            cluster.topic_with_id(name, id, replicas);
            cluster.image()
        };
        for (name, replicas, expected) in [
            ("foo", &[&[][..], &[]][..], -2775853597384077458),
            ("bar", &[&[2, 1], &[2], &[]], 3265324691720873317),
            ("a-long-topic.name", &many, 4322359595441074244),
        ] {
            let image = image(name, replicas);
            let hash = topic_hash(&image, image.topic(name).unwrap());
            assert_eq!(hash.cast_signed(), expected, "{name}");
        }
        let image = image("foo", &[&[], &[]]);
        let mut hashes = TopicHashes::default();
        let mut group = |names: &[&str]| {
            let names: Vec<CompactString> = names.iter().map(|name| (*name).into()).collect();
            hashes.group_hash(&image, names.iter())
        };
        assert_eq!(group(&["foo", "none"]), -8456651657694990948);
        assert_eq!(group(&["none"]), 0);
    }

    #[test]
    fn the_group_hash_combines_topic_hashes_sorted_by_topic_name() {
        let hashes = [3265324691720873317i64, 4322359595441074244, -2775853597384077458];
        let bytes: Vec<u8> = hashes.into_iter().flat_map(i64::to_le_bytes).collect();
        assert_eq!(XxHash3_64::oneshot(&bytes).cast_signed(), -1421365052453443748);
    }

    #[test]
    fn moving_a_broker_to_another_rack_changes_the_group_hash() {
        let mut cluster = Cluster::default();
        cluster.broker(1, Some("a"));
        cluster.topic("t", 3);
        let mut hashes = TopicHashes::default();
        let names = [CompactString::from("t")];
        let before = hashes.group_hash(&cluster.image(), names.iter());
        assert_eq!(hashes.group_hash(&cluster.image(), names.iter()), before);
        cluster.broker(1, Some("b"));
        assert_ne!(hashes.group_hash(&cluster.image(), names.iter()), before);
    }
}
