//! The records of a producer that are not delivered yet, and the topics and brokers that they are for.
//!
//! One lock protects all of it. Nothing here does I/O or waits, so the lock is only held briefly.

use crate::client::failure::ClientError;
use crate::client::producer::queue::{Batch, Identity, Queue, RequestLimits};
use crate::client::producer::settings::ProducerSettings;
use crate::client::producer::{Outgoing, partitioner};
use compact_str::CompactString;
use ottla_config::voters::Address;
use ottla_messages::metadata_response::MetadataResponseTopic;
use ottla_records::header::HEADER_SIZE;
use ottla_system::{Instant, fill_random};
use ottla_types::{ErrorCode, NodeId, Uuid};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;

/// The state that the producer's tasks share.
#[derive(Default)]
pub struct SendState {
    pub topics: BTreeMap<CompactString, Topic>,
    /// One queue for each partition. Queues are never removed, so their indexes stay valid.
    pub queues: Vec<Queue>,
    /// Wakes the sender of each known broker.
    pub senders: BTreeMap<NodeId, Arc<Notify>>,
    /// Last known addresses of the brokers.
    pub addresses: BTreeMap<NodeId, Address>,
    /// Uncompressed size of all batches whose result has not been reported yet.
    buffered: usize,
    /// The id and latest epoch. `None` until InitProducerId has been answered, and always for a producer that is not
    /// idempotent.
    pub identity: Option<Identity>,
    /// Whether a flush is waiting. Batches then do not linger.
    pub is_flushing: bool,
    /// Whether the application waits for free memory.
    is_full: bool,
    /// Whether the application has asked to commit the transaction.
    pub is_ending: bool,
    /// Why this transaction and all later ones cannot be committed.
    pub fatal_error: Option<ClientError>,
    /// Whether leaders have changed, so that new metadata is needed.
    pub stale: bool,
}

/// A topic that the producer writes to.
#[derive(Default)]
pub struct Topic {
    /// Indexes in `SendState::queues`, by partition.
    queues: Vec<usize>,
    /// Number of partitions. It is less than that of `queues` if the topic was created again with fewer. The other
    /// queues stay, because that news may be outdated, and a new queue would repeat their sequence numbers.
    count: usize,
    /// An error from the metadata. The next `send` to this topic returns and clears it.
    pub failure: Option<ClientError>,
    /// Current partition for records without a key.
    sticky: Option<usize>,
    /// Bytes that the `sticky` partition has got since it was chosen.
    stuck: usize,
}

/// Result of `append`.
pub enum Appended {
    /// The record was added. If a sender has to be woken, it is returned.
    Done(Option<Arc<Notify>>),
    /// The topic's partitions are not known yet. The caller wakes the keeper and tries again.
    NoTopic,
    /// `buffer.memory` is used up. The caller tries again after a delivery.
    NoRoom,
}

impl SendState {
    /// Whether the result of every record has been reported.
    pub fn is_empty(&self) -> bool {
        self.buffered == 0
    }

    /// Chooses the record's partition and adds it to the open batch there. `size` is its `Outgoing::size`.
    pub fn append(
        &mut self,
        record: &Outgoing<'_>,
        size: usize,
        settings: &ProducerSettings,
    ) -> Result<Appended, ClientError> {
        let Some(topic) = self.topics.get_mut(record.topic) else {
            self.topics.insert(record.topic.into(), Topic::default());
            return Ok(Appended::NoTopic);
        };
        if let Some(failure) = topic.failure.take() {
            return Err(failure);
        }
        if topic.is_unknown() {
            return Ok(Appended::NoTopic);
        }
        self.is_full = self.buffered + size > settings.buffer_memory;
        if self.is_full {
            return Ok(Appended::NoRoom);
        }
        let key = record.key.filter(|_| !settings.ignore_keys);
        let count = topic.count;
        let partition = match (record.partition, key) {
            (Some(partition), _) if partition >= count => {
                let name = record.topic;
                let message = format!("Topic {name} has {count} partitions, so partition {partition} does not exist.");
                return Err(ClientError::new(ErrorCode::UnknownTopicOrPartition, message));
            }
            (Some(partition), _) => partition,
            (None, Some(key)) => partitioner::of_key(key, count),
            (None, None) => topic.sticky_partition(size, settings.batch_size, &self.queues),
        };
        let index = topic.queues.get(partition).copied().unwrap_or_default();
        let Some(queue) = self.queues.get_mut(index) else {
            return Ok(Appended::NoTopic);
        };
        let (open, is_new) = queue.room_for(size - HEADER_SIZE, settings.batch_size, Instant::now);
        let before = if is_new { 0 } else { open.builder.size() };
        open.builder
            .push(record.timestamp, record.key, record.value, record.headers);
        open.marks.push(record.mark);
        self.buffered += open.builder.size() - before;
        // Only a new batch changes when the sender's next request is due.
        let sender = queue.leader.filter(|_| is_new);
        Ok(Appended::Done(
            sender.and_then(|leader| self.senders.get(&leader).cloned()),
        ))
    }

    /// Whether a partition has no known leader. One that seems to be gone counts only while it has records to send.
    pub fn lacks_leader(&self) -> bool {
        let exists = |queue: &Queue| {
            let place = usize::try_from(queue.partition).unwrap_or(usize::MAX);
            self.topics.get(&queue.topic).is_some_and(|topic| place < topic.count)
        };
        let is_needed = |queue: &Queue| exists(queue) || queue.due(Duration::ZERO).is_some();
        self.queues
            .iter()
            .any(|queue| queue.leader.is_none() && is_needed(queue))
    }

    pub fn wake_senders(&self) {
        for sender in self.senders.values() {
            sender.notify_one();
        }
    }

    fn linger(&self, settings: &ProducerSettings) -> Duration {
        if self.is_flushing || self.is_full {
            Duration::ZERO
        } else {
            settings.linger
        }
    }

    /// Takes the batches for the next request to this broker: at most one for each partition, with its index in
    /// `queues`.
    pub fn take(&mut self, broker: NodeId, settings: &ProducerSettings) -> Vec<(usize, Batch)> {
        if settings.idempotent && self.identity.is_none() {
            return Vec::new();
        }
        let now = Instant::now();
        let mut limits = RequestLimits {
            linger: self.linger(settings),
            // The first batch may exceed the limit, if it is sent alone.
            room: usize::MAX,
            identity: self.identity,
        };
        let mut taken = Vec::new();
        let mut size = 0;
        // The oldest batches go first, so that a busy partition cannot fill every request.
        let led = self.queues.iter_mut().enumerate();
        let mut led = Vec::from_iter(led.filter(|(_, queue)| queue.leader == Some(broker)));
        led.sort_by_key(|(_, queue)| queue.due(Duration::ZERO));
        for (index, queue) in led {
            if (queue.is_enlisted || settings.transactional_id.is_none())
                && let Some(batch) = queue.take(now, limits)
            {
                size += batch.size;
                taken.push((index, batch));
                limits.room = settings.max_request_size.saturating_sub(size);
            }
        }
        taken
    }

    /// When the next batch for this broker is due.
    pub fn due(&self, broker: NodeId, settings: &ProducerSettings) -> Option<Instant> {
        let linger = self.linger(settings);
        let led = self.queues.iter().filter(|queue| queue.leader == Some(broker));
        led.filter_map(|queue| queue.due(linger)).min()
    }

    /// Splits a batch that is too large for the broker into halves, and puts them back.
    pub fn split(&mut self, index: usize, mut batch: Batch) {
        let Some(queue) = self.queues.get_mut(index) else {
            return;
        };
        self.buffered = self.buffered.saturating_sub(batch.size);
        queue.in_flight -= 1;
        for part in batch.split() {
            self.buffered += part.size;
            // `requeue` expects a batch that is in flight.
            queue.in_flight += 1;
            queue.requeue(part, Instant::now());
        }
    }

    /// Called when a batch cannot be delivered. The current transaction can then not be committed. Without
    /// transactions, the sequence numbers of its queue have to start again.
    pub fn lose(&mut self, index: usize, batch: &Batch, why: &ClientError, is_transactional: bool) {
        if is_transactional {
            self.fatal_error = Some(why.clone())
        } else if let Some(queue) = self.queues.get_mut(index) {
            queue.has_gap |= batch.is_numbered()
        }
    }

    /// Releases the memory of a batch after its result was reported.
    pub fn forget(&mut self, batch: &Batch) {
        self.buffered = self.buffered.saturating_sub(batch.size);
    }

    /// Partitions with waiting records that have not been added to the transaction yet.
    pub fn not_in_transaction(&self) -> Vec<(CompactString, i32)> {
        let waiting = self.queues.iter();
        let waiting = waiting.filter(|queue| !queue.is_enlisted && queue.due(Duration::ZERO).is_some());
        waiting.map(|queue| (queue.topic.clone(), queue.partition)).collect()
    }

    /// Gives a new epoch to the queues that begin their sequence numbers again, so that brokers refuse late requests
    /// with the old ones (KIP-360). After the last epoch, the keeper gets a new producer id.
    pub fn renew(&mut self) {
        let mut is_needed = false;
        for queue in &mut self.queues {
            is_needed |= queue.renumber();
        }
        if is_needed {
            self.identity = self.identity.and_then(|(id, epoch)| Some((id, epoch.checked_add(1)?)));
            self.wake_senders();
        }
    }

    /// Updates a topic from its metadata. New partitions get their queues. Returns whether a leader epoch is new.
    pub fn learn(&mut self, response: &MetadataResponseTopic) -> bool {
        let name = response.name.clone().unwrap_or_default();
        let Some(topic) = self.topics.get_mut(&name) else {
            return false;
        };
        match ErrorCode::from_code(response.error_code) {
            ErrorCode::None => {}
            // The topic may be created automatically, so wait for it.
            ErrorCode::UnknownTopicOrPartition | ErrorCode::LeaderNotAvailable => return false,
            ErrorCode::InvalidTopicException => {
                let message = format!("Invalid topics: [{name}]");
                topic.failure = Some(ClientError::new(ErrorCode::InvalidTopicException, message));
                return false;
            }
            code => {
                topic.failure = Some(code.into());
                return false;
            }
        }
        let mut partitions: Vec<_> = response.partitions.iter().collect();
        partitions.sort_by_key(|partition| partition.partition_index);
        // A topic that was created again may have fewer partitions.
        let first = topic.queues.first().and_then(|index| self.queues.get(*index));
        if first.is_some_and(|queue| queue.leader_since.0 != response.topic_id) {
            (topic.count, topic.sticky) = (0, None);
        }
        let mut has_news = false;
        for partition in partitions {
            let place = usize::try_from(partition.partition_index).unwrap_or(usize::MAX);
            if place == topic.queues.len() {
                topic.queues.push(self.queues.len());
                self.queues.push(Queue::new(name.clone(), partition.partition_index));
            }
            let queue = topic.queues.get(place).and_then(|index| self.queues.get_mut(*index));
            let Some(queue) = queue else { continue };
            topic.count = topic.count.max(place + 1);
            // A broker that is cut off from the controllers names old leaders. A new topic of the same name has lower
            // epochs, too.
            let (id, epoch) = queue.leader_since;
            if id != Uuid::ZERO && id == response.topic_id && epoch > partition.leader_epoch {
                self.stale |= queue.leader.is_none();
                continue;
            }
            queue.leader_since = (response.topic_id, partition.leader_epoch);
            has_news |= queue.leader_since != (id, epoch);
            queue.set_leader(Some(partition.leader_id).filter(|leader| *leader >= 0), Instant::now());
        }
        has_news
    }
}

impl Topic {
    /// Whether the topic's metadata is still missing.
    pub fn is_unknown(&self) -> bool {
        self.count == 0
    }

    /// Returns the partition for the next record without a key. It stays the same for about one batch, and is then
    /// chosen at random.
    fn sticky_partition(&mut self, size: usize, batch_size: usize, queues: &[Queue]) -> usize {
        let current = self.sticky.filter(|_| self.stuck < batch_size);
        let partition = current.unwrap_or_else(|| {
            self.stuck = 0;
            let has_leader = |place: &usize| {
                let queue = self.queues.get(*place).and_then(|index| queues.get(*index));
                queue.is_some_and(|queue| queue.leader.is_some())
            };
            let led: Vec<usize> = (0..self.count).filter(has_leader).collect();
            let random = at_random();
            match led.len() {
                0 => random % self.count.max(1),
                count => led.get(random % count).copied().unwrap_or_default(),
            }
        });
        self.stuck += size;
        self.sticky = Some(partition);
        partition
    }
}

fn at_random() -> usize {
    let mut bytes = [0; size_of::<usize>()];
    // Without random numbers the partition is always the same, which is also correct.
    let _ = fill_random(&mut bytes);
    usize::from_ne_bytes(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_messages::metadata_response::MetadataResponsePartition;

    #[test]
    fn a_queue_gets_a_new_epoch_while_another_one_waits_for_its_broker() {
        let settings = ProducerSettings::new("localhost:1", &Default::default()).unwrap();
        let mut state = SendState {
            identity: Some((7, 0)),
            is_flushing: true,
            ..SendState::default()
        };
        let send = |state: &mut SendState, index: usize| {
            let queue = &mut state.queues[index];
            queue.leader = Some(index as NodeId);
            queue.room_for(1, 0, Instant::now).0.marks.push(0);
            state.take(index as NodeId, &settings).pop().map(|(_, batch)| batch)
        };
        state.queues.extend([0, 1].map(|index| Queue::new("t".into(), index)));
        let [_unanswered, refused] = [0, 1].map(|index| send(&mut state, index).unwrap());
        state.queues[1].in_flight -= 1;
        state.lose(1, &refused, &ClientError::new(ErrorCode::MessageTooLarge, ""), false);
        state.renew();
        assert!(send(&mut state, 1).is_some());
        let identities = state.queues.iter().map(|queue| queue.identity);
        assert_eq!(Vec::from_iter(identities), [Some((7, 0)), Some((7, 1))]);
    }

    #[test]
    fn outdated_metadata_with_fewer_partitions_does_not_replace_their_queues() {
        let mut state = SendState::default();
        state.topics.insert("t".into(), Topic::default());
        for (id, count) in [(2, 3), (1, 1), (2, 3)] {
            let partition = |partition_index| MetadataResponsePartition {
                partition_index,
                ..Default::default()
            };
            state.learn(&MetadataResponseTopic {
                name: Some("t".into()),
                topic_id: Uuid([id; 16]),
                partitions: (0..count).map(partition).collect(),
                ..Default::default()
            });
            assert_eq!((state.topics["t"].count, state.queues.len()), (count as usize, 3));
        }
    }
}
