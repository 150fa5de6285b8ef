//! Stores the producers in a snapshot, and restores them from it.
//!
//! Kafka writes one entry for each producer, with its last batch. Any remembered batch may be unanswered, so Ottla
//! writes an entry for each of them, oldest first. Kafka can load that, because it keeps a producer's last entry.

use crate::log::producers::{BatchMetadata, Producer, Producers, REMEMBERED};
use crate::storage::producer_snapshot::ProducerEntry;
use ottla_records::header::BatchHeader;
use ottla_types::rules::{Rule, is_switched_on};
use ottla_types::{Offset, ProducerId, Timestamp};

impl Producers {
    pub fn to_snapshot(&self) -> Vec<ProducerEntry> {
        let mut entries = Vec::from_iter(self.iter().flat_map(|(id, producer)| entries_of(id, producer)));
        // The sort is stable, so the batches of a producer keep their order.
        entries.sort_by_key(|entry| entry.producer_id);
        entries
    }

    /// Restores the state from a snapshot. All producers count as active at `now` until `date_appends` corrects that.
    pub fn from_snapshot(entries: &[ProducerEntry], now: Timestamp) -> Producers {
        let mut producers = Producers::default();
        for entry in entries {
            let id = entry.producer_id;
            producers.end_without_marker(id);
            let producer = producers.known.entry(id).or_insert_with(|| Producer::unknown().into());
            load_entry(producer, entry, now);
            if let Some(first) = producer.txn_first_offset {
                producers.ongoing.insert(first, id);
            }
        }
        producers
    }

    /// Estimates when each producer of a snapshot has last written, which the snapshot does not tell. Otherwise a
    /// broker that restarts more often than `producer.id.expiration.ms` would never forget a producer. `written_by`
    /// returns a time by which the record at an offset was in the log.
    pub fn date_appends(&mut self, mut written_by: impl FnMut(Offset) -> Timestamp) {
        for producer in self.known.values_mut() {
            let latest = written_by(producer.last_offset()).max(producer.last_timestamp);
            producer.last_append = producer.last_append.min(latest);
        }
    }

    /// Whether a recently active producer has fewer than five remembered batches although it has written more, as in a
    /// snapshot of Kafka. `recent_ms` counts back from the latest timestamp of any producer.
    pub fn wants_older(&self, recent_ms: i64) -> bool {
        let latest = self
            .known
            .values()
            .map(|producer| producer.last_timestamp)
            .max()
            .unwrap_or(0);
        self.known.values().any(|producer| {
            let more = producer
                .batches
                .front()
                .is_some_and(|first| first.first_sequence() != 0);
            let recent = latest.saturating_sub(producer.last_timestamp) <= recent_ms;
            more && recent && producer.batches.len() < REMEMBERED
        })
    }

    /// Adds batches that were written before those of the snapshot. `headers` begins with the oldest.
    pub fn remember_older(&mut self, headers: &[BatchHeader]) {
        for header in headers.iter().rev() {
            let Some(producer) = self.known.get_mut(&header.producer_id) else {
                continue;
            };
            let older = producer
                .batches
                .front()
                .is_some_and(|first| header.last_offset() < first.first_offset());
            if older && producer.epoch == header.producer_epoch && producer.batches.len() < REMEMBERED {
                producer.batches.push_front(BatchMetadata::of(header));
            }
        }
    }
}

/// The entries of one producer. The last one is exactly what Kafka would write.
fn entries_of(id: ProducerId, producer: &Producer) -> impl Iterator<Item = ProducerEntry> {
    let mut batches = producer.batches.iter();
    let last = ProducerEntry {
        producer_id: id,
        epoch: producer.epoch,
        last_sequence: producer.last_sequence(),
        last_offset: producer.last_offset(),
        offset_delta: batches.next_back().map_or(0, |batch| batch.offset_delta),
        timestamp: producer.last_timestamp,
        coordinator_epoch: producer.coordinator_epoch,
        txn_first_offset: producer.txn_first_offset.unwrap_or(-1),
    };
    let earlier = batches.filter(|_| is_switched_on(Rule::SnapshotAllBatches));
    let earlier = earlier.map(move |batch| ProducerEntry {
        last_sequence: batch.last_sequence,
        last_offset: batch.last_offset,
        offset_delta: batch.offset_delta,
        // Kafka skips expired entries one by one. It must not keep an earlier entry while it skips the last one.
        timestamp: batch.timestamp.min(last.timestamp),
        ..last
    });
    earlier.chain([last])
}

/// Adds the entry's batch to those that precede it. For everything else, the last entry of a producer counts.
fn load_entry(producer: &mut Producer, entry: &ProducerEntry, now: Timestamp) {
    producer.in_epoch(entry.epoch);
    producer.batches.retain(|batch| batch.last_offset < entry.last_offset);
    if entry.last_offset >= 0 {
        producer.remember(BatchMetadata {
            last_sequence: entry.last_sequence,
            last_offset: entry.last_offset,
            offset_delta: entry.offset_delta,
            timestamp: entry.timestamp,
            leader_epoch: None,
        });
    }
    producer.last_timestamp = entry.timestamp;
    producer.coordinator_epoch = entry.coordinator_epoch;
    producer.txn_first_offset = (entry.txn_first_offset >= 0).then_some(entry.txn_first_offset);
    producer.last_append = now;
}
