//! The batches of one partition, from their first record until a broker has confirmed them. This module does no I/O.
//!
//! Brokers accept numbered batches only in order. So after a failure, the queue sends nothing until all batches in
//! flight have returned. Then it sends everything again, in the same order and with the same sequence numbers.

use bytes::{Bytes, BytesMut};
use compact_str::CompactString;
use ottla_records::compress::Compression;
use ottla_records::header::HEADER_SIZE;
use ottla_records::{BatchBuilder, BatchHeader, BatchSpec, Record};
use ottla_system::Instant;
use ottla_types::{LeaderEpoch, NodeId, ProducerEpoch, ProducerId, Uuid};
use std::collections::VecDeque;
use std::time::Duration;

/// Producer id and epoch, which brokers use to recognize a producer.
pub type Identity = (ProducerId, ProducerEpoch);

/// Sequence numbers go from 0 to 2^31-1, and then start again at 0.
const SEQUENCES: i64 = 1 << 31;

/// Distance between the order numbers of two batches. When a batch is split, its halves get numbers in between.
const ORDERS: u64 = 1 << 32;

/// Maximum memory that is allocated in advance for a batch.
const MAX_RESERVE_BYTES: usize = 64 << 10;

/// A batch that still accepts records.
pub struct OpenBatch {
    pub builder: BatchBuilder,
    /// A value of the application for each record.
    pub marks: Vec<u64>,
    /// When the first record was added. `linger.ms` and `delivery.timeout.ms` count from here.
    began: Instant,
}

/// A batch that accepts no more records.
pub struct Batch {
    /// Position of the batch in the order of its partition.
    order: u64,
    content: Content,
    pub marks: Vec<u64>,
    /// Size without compression.
    pub size: usize,
    began: Instant,
    /// Number of failed attempts, which `retries` limits.
    pub failures: i64,
    /// First sequence number. Set when the batch is sent for the first time.
    sequence: Option<i32>,
}

/// A batch is encoded when it is first sent. The bytes are kept for retries.
enum Content {
    Records(BatchBuilder),
    Bytes(Bytes),
}

impl Batch {
    /// Returns the encoded batch. It is compressed the first time.
    pub fn bytes(&mut self, identity: Option<Identity>, compression: Compression, is_transactional: bool) -> Bytes {
        let bytes = match std::mem::replace(&mut self.content, Content::Bytes(Bytes::new())) {
            Content::Bytes(bytes) => bytes,
            Content::Records(builder) => builder.finish(compression),
        };
        let bytes = match identity.zip(self.sequence) {
            Some((identity, sequence)) => numbered(bytes, identity, sequence, is_transactional),
            None => bytes,
        };
        self.content = Content::Bytes(bytes.clone());
        bytes
    }

    /// Splits the batch into two halves, for a broker that does not accept its size. They keep the position of this
    /// batch.
    pub fn split(&mut self) -> [Batch; 2] {
        let bytes = self.bytes(None, Compression::NONE, false);
        let middle = self.marks.len() / 2;
        [0..middle, middle..self.marks.len()].map(|half| {
            let mut builder = BatchBuilder::new(BatchSpec::default());
            let mut place = 0;
            // This client has built the batch, so it is valid.
            let _ = Batch::read(&bytes, |record| {
                if half.contains(&place) {
                    let headers: Vec<_> = record.headers().collect();
                    builder.push(record.timestamp, record.key, record.value, &headers);
                }
                place += 1;
                place < half.end
            });
            // The broker has refused the batch, so its sequence numbers can be used for its records.
            let skip = |first: i32| ((i64::from(first) + half.start as i64) % SEQUENCES) as i32;
            Batch {
                order: self.order + half.start as u64,
                size: builder.size(),
                content: Content::Records(builder),
                began: self.began,
                failures: self.failures,
                sequence: self.sequence.map(skip),
                marks: self.marks.get(half).unwrap_or_default().to_vec(),
            }
        })
    }

    fn read(bytes: &[u8], visit: impl FnMut(Record<'_>) -> bool) -> Option<()> {
        ottla_records::Batch::parse(bytes)?
            .for_each_record(usize::MAX >> 1, visit)
            .ok()
    }

    /// Whether the batch has a sequence number, so that a broker may already have stored it.
    pub fn is_numbered(&self) -> bool {
        self.sequence.is_some()
    }

    /// Called if no broker has stored the batch. It gets another sequence number when it is sent again.
    pub fn forget_number(&mut self) {
        self.sequence = None;
    }
}

/// Sets producer id, epoch and sequence number in the batch header.
fn numbered(
    bytes: Bytes,
    (producer_id, producer_epoch): Identity,
    base_sequence: i32,
    is_transactional: bool,
) -> Bytes {
    let Some((header, body)) = BatchHeader::parse(&bytes).zip(bytes.get(HEADER_SIZE..)) else {
        return bytes;
    };
    let mut wanted = BatchHeader {
        producer_id,
        producer_epoch,
        base_sequence,
        ..header
    };
    // A retry with the same numbers needs no new checksum.
    if wanted == header {
        return bytes;
    }
    wanted.set_transactional(is_transactional);
    wanted.crc = crc32c::crc32c_append(wanted.crc_of_fields(), body);
    let mut out = bytes
        .try_into_mut()
        .unwrap_or_else(|shared| BytesMut::from(&shared[..]));
    if let Some(start) = out.get_mut(..HEADER_SIZE) {
        start.copy_from_slice(&wanted.to_bytes());
    }
    out.freeze()
}

/// Limits for the next request.
#[derive(Clone, Copy)]
pub struct RequestLimits {
    /// How long an open batch waits for more records.
    pub linger: Duration,
    /// Bytes that are left in the request.
    pub room: usize,
    /// The producer's id and latest epoch, if batches get sequence numbers.
    pub identity: Option<Identity>,
}

/// The queue of one partition.
pub struct Queue {
    pub topic: CompactString,
    pub partition: i32,
    /// `None` if the metadata names no leader. Nothing is sent then.
    pub leader: Option<NodeId>,
    /// The topic id and the leader epoch in the metadata that named the leader.
    pub leader_since: (Uuid, LeaderEpoch),
    /// Whether the partition was added to the current transaction.
    pub is_enlisted: bool,
    /// Batches to send, in order. After a failure, this includes batches that were sent before.
    waiting: VecDeque<Batch>,
    /// The batch that gets new records. It comes after all in `waiting`.
    open: Option<OpenBatch>,
    /// Number of batches that were taken and have no result yet.
    pub in_flight: usize,
    /// Set after a failure. Nothing is sent before this time, or while other batches are in flight.
    paused: Option<Instant>,
    /// Whether several numbered batches may be in flight. At first the partition accepts any sequence number, so the
    /// second batch could overtake a first one that is refused.
    pub may_pipeline: bool,
    /// The id and epoch to which the sequence numbers belong. Each partition checks them on its own, so queues may
    /// differ in this.
    pub identity: Option<Identity>,
    /// A sequence number is missing for good, so no further ones are used before the queue has a new epoch.
    pub has_gap: bool,
    next_order: u64,
    /// Sequence number of the first record in the next batch that is numbered.
    next_sequence: i64,
}

impl Queue {
    pub fn new(topic: CompactString, partition: i32) -> Queue {
        Queue {
            topic,
            partition,
            leader: None,
            leader_since: (Uuid::ZERO, -1),
            is_enlisted: false,
            waiting: VecDeque::new(),
            open: None,
            in_flight: 0,
            paused: None,
            may_pipeline: false,
            identity: None,
            has_gap: false,
            next_order: 0,
            next_sequence: 0,
        }
    }

    /// A new leader gets nothing while batches are in flight to the old one. A broker remembers only the last five
    /// batches, so it could not recognize their retries otherwise.
    pub fn set_leader(&mut self, leader: Option<NodeId>, now: Instant) {
        if std::mem::replace(&mut self.leader, leader) != leader && self.in_flight > 0 {
            self.paused.get_or_insert(now);
        }
    }

    /// Returns a batch with room for a record of this size, and whether the batch is new. A full batch is closed first.
    pub fn room_for(&mut self, size: usize, batch_size: usize, now: fn() -> Instant) -> (&mut OpenBatch, bool) {
        if let Some(full) = self.open.take_if(|open| open.builder.size() + size > batch_size) {
            self.close(full);
        }
        let is_new = self.open.is_none();
        let open = self.open.get_or_insert_with(|| OpenBatch {
            builder: BatchBuilder::new(BatchSpec::default()),
            marks: Vec::new(),
            began: now(),
        });
        if is_new {
            open.builder.reserve(batch_size.min(MAX_RESERVE_BYTES).max(size));
        }
        (open, is_new)
    }

    fn close(&mut self, open: OpenBatch) {
        self.next_order += ORDERS;
        self.waiting.push_back(Batch {
            order: self.next_order,
            size: open.builder.size(),
            content: Content::Records(open.builder),
            marks: open.marks,
            began: open.began,
            failures: 0,
            sequence: None,
        });
    }

    /// When the next batch is due; `None` if there is none, or if it waits for another event.
    pub fn due(&self, linger: Duration) -> Option<Instant> {
        let due = match (self.waiting.front(), &self.open) {
            (Some(first), _) => first.began,
            (None, Some(open)) => open.began + linger,
            (None, None) => return None,
        };
        match self.paused {
            // Batches in flight may fail, too, and must then be sent again in their order.
            Some(_) if self.in_flight > 0 => None,
            Some(until) => Some(due.max(until)),
            None if self.in_flight > 0 && self.next_sequence > 0 && !self.may_pipeline => None,
            None => Some(due),
        }
    }

    /// Returns the next batch to send, if it fits into the limits.
    pub fn take(&mut self, now: Instant, limits: RequestLimits) -> Option<Batch> {
        if self.due(limits.linger)? > now {
            return None;
        }
        if self.waiting.is_empty()
            && let Some(open) = self.open.take()
        {
            self.close(open);
        }
        let first = self.waiting.front()?;
        if first.size > limits.room || self.has_gap && !first.is_numbered() {
            return None;
        }
        let mut batch = self.waiting.pop_front()?;
        self.paused = None;
        self.in_flight += 1;
        self.identity = self.identity.or(limits.identity);
        if self.identity.is_some() && batch.sequence.is_none() {
            batch.sequence = Some(self.next_sequence as i32);
            self.next_sequence = (self.next_sequence + batch.marks.len() as i64) % SEQUENCES;
        }
        Some(batch)
    }

    /// Puts back a batch that was sent but not delivered.
    /// It returns to its old position, and the queue pauses until `from`.
    pub fn requeue(&mut self, batch: Batch, from: Instant) {
        self.in_flight -= 1;
        self.paused = self.paused.max(Some(from));
        let place = self.waiting.partition_point(|other| other.order < batch.order);
        self.waiting.insert(place, batch);
        // No broker can have stored a batch after one that it has not stored. If these kept their numbers, the producer
        // would wait for them before it raises its epoch, and they would wait for the batch that needs the new epoch.
        let later = self.waiting.iter_mut().skip_while(|batch| batch.is_numbered());
        later.for_each(Batch::forget_number);
    }

    /// Whether no earlier batch has to be sent again.
    pub fn is_first(&self, batch: &Batch) -> bool {
        self.waiting.front().is_none_or(|first| first.order > batch.order)
    }

    /// Number of batches that brokers may know by their sequence numbers.
    fn numbered(&self) -> usize {
        self.in_flight + self.waiting.iter().filter(|batch| batch.is_numbered()).count()
    }

    /// After a gap, starts again at sequence number 0 once no numbered batch is left. Returns whether it did; the queue
    /// then needs a new epoch.
    pub fn renumber(&mut self) -> bool {
        let is_due = self.has_gap && self.numbered() == 0;
        if is_due {
            (self.identity, self.has_gap) = (None, false);
            (self.next_sequence, self.may_pipeline) = (0, false);
        }
        is_due
    }

    /// Removes batches that have waited since before this time.
    pub fn expired(&mut self, before: Instant) -> Vec<Batch> {
        if let Some(open) = self.open.take_if(|open| open.began < before) {
            self.close(open);
        }
        let count = self.waiting.partition_point(|batch| batch.began < before);
        self.waiting.drain(..count).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALL: RequestLimits = RequestLimits {
        linger: Duration::ZERO,
        room: usize::MAX,
        identity: Some((7, 1)),
    };

    #[test]
    fn a_new_leader_gets_nothing_while_a_batch_is_in_flight_to_the_old_one() {
        let mut queue = queue(&[1, 2]);
        queue.set_leader(Some(1), Instant::now());
        let first = queue.take(Instant::now(), ALL).unwrap();
        queue.set_leader(Some(2), Instant::now());
        assert!(queue.take(Instant::now(), ALL).is_none());
        queue.requeue(first, Instant::now());
        assert_eq!(queue.take(Instant::now(), ALL).unwrap().marks, [1]);
    }

    /// Creates a queue with one batch for each of these marks.
    fn queue(marks: &[u64]) -> Queue {
        let mut queue = Queue::new("t".into(), 0);
        for mark in marks {
            let (open, is_new) = queue.room_for(1, 0, Instant::now);
            assert!(is_new);
            open.builder.push(1, None, Some(b"v"), &[]);
            open.marks.push(*mark);
        }
        queue.may_pipeline = true;
        queue
    }

    fn sent(batch: &mut Batch) -> (u64, i32) {
        let bytes = batch.bytes(Some((7, 1)), Compression::NONE, false);
        let parsed = ottla_records::Batch::parse(&bytes).unwrap();
        assert!(parsed.is_intact() && parsed.header.producer_id == 7);
        assert_eq!(parsed.header.count as usize, batch.marks.len());
        (batch.marks[0], parsed.header.base_sequence)
    }

    fn take(queue: &mut Queue) -> Option<Batch> {
        queue.take(Instant::now(), ALL)
    }

    #[test]
    fn failed_batches_are_resent_in_order_with_the_same_sequence_numbers() {
        let mut queue = queue(&[10, 11, 12]);
        let mut first = take(&mut queue).unwrap();
        let mut second = take(&mut queue).unwrap();
        assert_eq!([sent(&mut first), sent(&mut second)], [(10, 0), (11, 1)]);
        let now = Instant::now();
        queue.requeue(first, now);
        assert!(
            take(&mut queue).is_none(),
            "nothing goes out while something may come back"
        );
        queue.requeue(second, now);
        let again: Vec<_> = std::iter::from_fn(|| take(&mut queue))
            .map(|mut batch| sent(&mut batch))
            .collect();
        assert_eq!(again, [(10, 0), (11, 1), (12, 2)]);
    }

    #[test]
    fn unwritten_batches_get_new_sequence_numbers_after_a_lost_batch() {
        let mut queue = queue(&[10, 11, 12]);
        // The first batch is lost for good, so the sequence number of the second one is wrong.
        drop(take(&mut queue).unwrap());
        queue.in_flight -= 1;
        let mut second = take(&mut queue).unwrap();
        assert_eq!((sent(&mut second), queue.numbered()), ((11, 1), 1));
        let third = take(&mut queue).unwrap();
        second.forget_number();
        queue.requeue(second, Instant::now());
        queue.requeue(third, Instant::now());
        queue.has_gap = true;
        assert!(take(&mut queue).is_none() && queue.renumber());
        assert_eq!(sent(&mut take(&mut queue).unwrap()), (11, 0));
        assert!(
            take(&mut queue).is_none(),
            "the first batch of a producer id goes alone"
        );
        queue.may_pipeline = true;
        assert_eq!(sent(&mut take(&mut queue).unwrap()), (12, 1));
    }

    #[test]
    fn a_batch_that_is_too_large_is_sent_in_halves() {
        let mut queue = Queue::new("t".into(), 0);
        for mark in 0..5 {
            let (open, _) = queue.room_for(1, 1000, Instant::now);
            open.builder.push(1, Some(b"k"), Some(&[mark]), &[(b"h", None)]);
            open.marks.push(mark.into());
        }
        queue.may_pipeline = true;
        let mut whole = take(&mut queue).unwrap();
        whole.bytes(None, Compression::of(ottla_records::Codec::Gzip), false);
        queue.in_flight -= 1;
        for part in whole.split() {
            queue.in_flight += 1;
            queue.requeue(part, Instant::now());
        }
        let parts = std::iter::from_fn(|| take(&mut queue)).map(|mut batch| sent(&mut batch));
        assert_eq!(parts.collect::<Vec<_>>(), [(0, 0), (2, 2)]);
    }
}
