//! A hash map from keys to their latest offsets, with a fixed size.
//!
//! It stores hashes instead of keys, so its memory does not depend on their length. Collisions of slots are resolved by
//! linear probing.

use ottla_records::seen::KeyHash;
use ottla_types::Offset;

/// The hash of the key in two numbers, and the offset plus one. All zeros in a free slot.
type Entry = [u64; 3];

/// Memory per key as Kafka counts it, so that `log.cleaner.dedupe.buffer.size` has the same meaning.
pub const ENTRY_BYTES: u64 = 24;

/// The latest offset of each key in the dirty part of a log.
pub struct OffsetMap {
    entries: Vec<Entry>,
    count: usize,
    /// Number of keys at which the map counts as full.
    max: usize,
    latest: Offset,
}

impl OffsetMap {
    /// Creates a map for `records` keys, or for as many as `bytes` and the load factor allow.
    pub fn new(bytes: u64, load_factor: f64, records: u64) -> OffsetMap {
        let allowed = (bytes.min(i32::MAX as u64) / ENTRY_BYTES).max(2);
        let load_factor = load_factor.clamp(0.01, 0.95);
        let wanted = (records as f64 / load_factor) as u64 + 2;
        let slots = allowed.min(wanted) as usize;
        OffsetMap {
            entries: vec![[0; 3]; slots],
            count: 0,
            // One slot always stays free, because a search for an unknown key ends there.
            max: ((slots as f64 * load_factor) as usize).clamp(1, slots - 1),
            latest: -1,
        }
    }

    /// Stores the offset of a key. Returns `false` if the map is full.
    pub fn put(&mut self, key: KeyHash, offset: Offset) -> bool {
        if self.count >= self.max {
            return false;
        }
        let index = self.find(key);
        if let Some(entry) = self.entries.get_mut(index) {
            self.count += usize::from(entry[2] == 0);
            *entry = [key.0, key.1, offset as u64 + 1];
        }
        self.latest = offset;
        true
    }

    pub fn get(&self, key: KeyHash) -> Option<Offset> {
        let entry = self.entries.get(self.find(key))?;
        entry[2].checked_sub(1).map(|offset| offset as Offset)
    }

    /// The offset up to which the log has been mapped, inclusive; -1 at the beginning.
    pub fn latest(&self) -> Offset {
        self.latest
    }

    /// Notes that the log is mapped up to this offset, also if the last records had no key to add.
    pub fn set_latest(&mut self, offset: Offset) {
        self.latest = offset;
    }

    pub fn len(&self) -> usize {
        self.count
    }

    /// The slot that holds the key, or the free one where it would go.
    fn find(&self, key: KeyHash) -> usize {
        let slots = self.entries.len();
        let mut index = (key.0 % slots as u64) as usize;
        while let Some(entry) = self.entries.get(index) {
            if entry[2] == 0 || (entry[0], entry[1]) == key {
                break;
            }
            index = (index + 1) % slots;
        }
        index
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_records::seen::hash;
    use std::collections::HashMap;

    #[test]
    fn the_offset_map_returns_the_latest_offset_of_each_key() {
        let mut map = OffsetMap::new(1 << 20, 0.9, 5_000);
        let mut model = HashMap::new();
        let mut seed: u64 = 1;
        for offset in 0..5_000 {
            seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            let key = (seed >> 40) % 3_000;
            assert!(map.put(hash(&key.to_be_bytes()), offset));
            model.insert(key, offset);
        }
        assert_eq!((map.len(), map.latest()), (model.len(), 4_999));
        for key in 0..3_000u64 {
            assert_eq!(map.get(hash(&key.to_be_bytes())), model.get(&key).copied());
        }
        assert_eq!(map.get(hash(b"")), None);
    }

    #[test]
    fn the_offset_map_accepts_no_more_keys_when_it_is_full() {
        for (bytes, load_factor, records, max) in [
            (24 * 10, 0.9, 1_000, 9),
            (24 * 10, 0.5, 1_000, 5),
            (24 * 1_000, 0.9, 4, 5),
            (0, 0.9, 1_000, 1),
            (24 * 10, 7.0, 1_000, 9),
            (24 * 10, -1.0, 1_000, 1),
        ] {
            let mut map = OffsetMap::new(bytes, load_factor, records);
            let taken = (0..1_000i64).take_while(|key| map.put(hash(&key.to_be_bytes()), *key));
            assert_eq!(taken.count(), max, "{bytes} {load_factor} {records}");
            assert_eq!(map.get(hash(&5_000i64.to_be_bytes())), None, "a search ends");
            assert_eq!(map.latest(), max as i64 - 1);
        }
    }
}
