//! Idempotent producers. Each writes numbered records to one partition, and retries each batch until it is
//! acknowledged.

use crate::client::Client;
use crate::cluster::{is_alone, losses};
use crate::history::{History, key_of};
use crate::topics::{Keeping, Partition, Topic};
use bytes::Bytes;
use ottla_messages::init_producer_id_request::InitProducerIdRequest;
use ottla_messages::init_producer_id_response::InitProducerIdResponse;
use ottla_messages::produce_request::{PartitionProduceData, ProduceRequest, TopicProduceData};
use ottla_messages::produce_response::{PartitionProduceResponse, ProduceResponse};
use ottla_messages::writer::Records;
use ottla_records::build::{BatchBuilder, BatchSpec};
use ottla_records::compress::{Codec, Compression};
use ottla_system as system;
use ottla_system::simulated::random;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::sleep;

pub const OUT_OF_ORDER_SEQUENCE_NUMBER: i16 = 45;
const DUPLICATE_SEQUENCE_NUMBER: i16 = 46;

/// Number of keys in compacted topics.
const KEYS: u64 = 5;

/// An idempotent producer for one partition.
pub struct Writer {
    pub name: String,
    pub partition: Partition,
    pub history: Arc<History>,
}

/// Result of sending a batch.
enum Written {
    At(i64),
    /// The record was written at an unknown offset, or may be lost.
    Unknown,
    /// A single node has lost the state of this producer.
    Forgotten,
}

/// Producer id and sequence numbers of a writer.
struct Sequence {
    producer_id: i64,
    /// Sequence number of the next record, and of the first one with this producer id.
    next: i32,
    first: i32,
}

impl Sequence {
    async fn begin(client: &mut Client, next: i32) -> Sequence {
        Sequence {
            producer_id: producer_id(client).await,
            next,
            first: next,
        }
    }
}

pub async fn producer_id(client: &mut Client) -> i64 {
    loop {
        let request = InitProducerIdRequest {
            transactional_id: None,
            ..Default::default()
        };
        let answer: Result<InitProducerIdResponse, _> = client.ask(Client::anybody(), &request, 4).await;
        match answer {
            Ok(answer) if answer.error_code == 0 => return answer.producer_id,
            _ => sleep(Duration::from_millis(100)).await,
        }
    }
}

/// Builds a batch. If `largest` is set, a record header pads it to exactly this size.
pub fn batch(spec: BatchSpec, values: &[String], largest: Option<usize>) -> Bytes {
    let build = |padding: Option<usize>| {
        let mut batch = BatchBuilder::new(spec);
        for (index, value) in values.iter().enumerate() {
            let padding = padding.filter(|_| index == 0).map(|length| vec![b'.'; length]);
            let header = padding.as_deref().map(|padding| (&b"padding"[..], Some(padding)));
            let key = key_of(value).as_bytes();
            batch.push(system::date(), Some(key), Some(value.as_bytes()), header.as_slice());
        }
        batch.finish(Compression::of(Codec::None))
    };
    let Some(limit) = largest else { return build(None) };
    // Length fields are varints, so they grow with the padding, and it has to be adjusted.
    let mut padding = limit.saturating_sub(build(Some(0)).len());
    loop {
        let batch = build(Some(padding));
        match batch.len().checked_sub(limit) {
            None | Some(0) => return batch,
            Some(excess) => padding = padding.saturating_sub(excess),
        }
    }
}

impl Writer {
    fn value(&self, number: i32) -> String {
        let name = &self.name;
        match self.partition.topic.keeping {
            Keeping::LatestOfKey => format!("k{}={name}/{number}", random::below(KEYS)),
            _ => format!("{name}/{number}"),
        }
    }

    /// Writes until it is told to stop, and finishes the current batch first.
    pub async fn run(self, stop: watch::Receiver<bool>) {
        let mut client = Client::new(&self.name, self.partition.topic.name);
        let mut sequence = Sequence::begin(&mut client, 0).await;
        while !*stop.borrow() {
            self.write_next(&mut client, &mut sequence).await;
            // Sometimes pauses for long, because some faults only show in partitions without new records.
            let longest = if random::once_in(10) { 12_000 } else { 400 };
            sleep(Duration::from_millis(random::below(longest))).await;
        }
    }

    /// Writes the given number of batches.
    pub async fn write(self, batches: usize) {
        let mut client = Client::new(&self.name, self.partition.topic.name);
        let mut sequence = Sequence::begin(&mut client, 0).await;
        for _ in 0..batches {
            self.write_next(&mut client, &mut sequence).await;
        }
    }

    /// Writes batches with one record each, of exactly `size` bytes.
    pub async fn write_sized(self, batches: i32, size: usize) {
        let mut client = Client::new(&self.name, self.partition.topic.name);
        client.timeout = Duration::from_secs(60);
        for number in 0..batches {
            let value = self.value(number);
            let batch = batch(BatchSpec::default(), std::slice::from_ref(&value), Some(size));
            if let Written::At(offset) = self.try_to_write(&mut client, &batch, &value).await {
                self.history.acknowledged(self.partition, offset, &value);
            }
        }
    }

    /// Writes bursts of records with `acks=1`, until it is told to stop. So leaders often die with uncommitted records.
    pub async fn run_hastily(self, stop: watch::Receiver<bool>) {
        while !*stop.borrow() {
            let sizes = Vec::from_iter((0..random::below(8)).map(|_| 1 + random::below(4) as usize));
            self.write_hastily(&sizes).await;
            sleep(Duration::from_millis(random::below(4_000))).await;
        }
    }

    /// Sends a batch of each size once, with `acks=1`. The records may be lost.
    pub async fn write_hastily(&self, sizes: &[usize]) {
        let mut client = Client::new(&self.name, self.partition.topic.name);
        let leader = client.leader(self.partition.index).await;
        for size in sizes {
            let values = Vec::from_iter((0..*size).map(|_| format!("{} {}", self.name, self.history.writers())));
            let batch = batch(BatchSpec::default(), &values, None);
            let request = ProduceRequest {
                acks: 1,
                ..request(self.partition.topic, [(self.partition.index, batch)])
            };
            if client.ask(leader, &request, 12).await.is_err() {
                return;
            }
        }
    }

    async fn write_next(&self, client: &mut Client, sequence: &mut Sequence) {
        let next = sequence.next;
        let values: Vec<String> = (next..next + 1 + random::below(4) as i32)
            .map(|number| self.value(number))
            .collect();
        if let Keeping::For(_) = self.partition.topic.keeping {
            values.iter().for_each(|value| self.history.made(value));
        }
        let spec = BatchSpec {
            producer_id: sequence.producer_id,
            producer_epoch: 0,
            base_sequence: next - sequence.first,
            ..BatchSpec::default()
        };
        let largest = random::once_in(12).then_some(self.partition.topic.largest);
        let batch = batch(spec, &values, largest);
        sequence.next += values.len() as i32;
        match self.try_to_write(client, &batch, &values[0]).await {
            Written::At(offset) => {
                for (place, value) in (offset..).zip(&values) {
                    self.history.acknowledged(self.partition, place, value);
                }
            }
            Written::Unknown => {}
            Written::Forgotten => *sequence = Sequence::begin(client, sequence.next).await,
        }
    }

    async fn try_to_write(&self, client: &mut Client, batch: &Bytes, first: &str) -> Written {
        loop {
            let leader = client.leader(self.partition.index).await;
            let before = losses();
            let answer = produced(client, leader, (self.partition, batch), None).await;
            let code = answer.as_ref().map(|answer| answer.error_code);
            match (code, answer) {
                (Some(0), Some(answer)) if before == losses() => return Written::At(answer.base_offset),
                // The only copy may already be lost.
                (Some(0), _) => return Written::Unknown,
                (Some(DUPLICATE_SEQUENCE_NUMBER), _) => {
                    self.history.note(format_args!("{first} is written, who knows where"));
                    return Written::Unknown;
                }
                (Some(OUT_OF_ORDER_SEQUENCE_NUMBER), _) if is_alone() => return Written::Forgotten,
                _ => {}
            }
            // Out-of-order sequence errors are retried, too: a former leader that does not yet know that it was
            // replaced may return them.
            self.history.note(format_args!("{first} again: {code:?} from {leader}"));
            client.forget_leaders();
            sleep(Duration::from_millis(50 + random::below(100))).await;
        }
    }
}

/// Sends requests with a record for each partition of a topic to any broker, until it is told to stop. That broker
/// refuses some of them, and waits for followers with the others. No record is sent twice.
pub async fn write_to_all(topic: &'static Topic, history: Arc<History>, stop: watch::Receiver<bool>) {
    let mut client = Client::new("spread", topic.name);
    while !*stop.borrow() {
        sleep(Duration::from_millis(random::below(1_500))).await;
        let round = history.writers();
        let value = |index: i32| format!("spread {round} {index}");
        let batches = (0..topic.partitions).map(|index| (index, batch(BatchSpec::default(), &[value(index)], None)));
        let before = losses();
        let answer: Result<ProduceResponse, _> = client.ask(Client::anybody(), &request(topic, batches), 12).await;
        // After a loss, the only copy may be gone already.
        let Some(answer) = answer.ok().filter(|_| before == losses()) else {
            continue;
        };
        let partitions = answer.responses.iter().flat_map(|topic| &topic.partition_responses);
        for written in partitions.filter(|partition| partition.error_code == 0) {
            let partition = topic.partition(written.index);
            history.acknowledged(partition, written.base_offset, &value(written.index));
        }
    }
}

/// Sends a batch and returns the leader's answer, if there is one. Since version 12 this also adds the partition to the
/// transaction (KIP-890).
pub async fn produced(
    client: &mut Client,
    leader: i32,
    (partition, batch): (Partition, &Bytes),
    transactional_id: Option<&str>,
) -> Option<PartitionProduceResponse> {
    let request = ProduceRequest {
        transactional_id: transactional_id.map(Into::into),
        ..request(partition.topic, [(partition.index, batch.clone())])
    };
    let answer: ProduceResponse = client.ask(leader, &request, client.produce_version).await.ok()?;
    let topic = answer.responses.into_iter().next()?;
    topic.partition_responses.into_iter().next()
}

pub fn request(topic: &Topic, batches: impl IntoIterator<Item = (i32, Bytes)>) -> ProduceRequest {
    let partitions = batches.into_iter().map(|(index, batch)| PartitionProduceData {
        index,
        records: Some(Records::Bytes(batch)),
    });
    ProduceRequest {
        ottla_is_restore: false,
        ottla_mirror_sources: Vec::new(),
        transactional_id: None,
        acks: -1,
        timeout_ms: 3_000,
        topic_data: vec![TopicProduceData {
            name: topic.name.into(),
            partition_data: partitions.collect(),
            ..Default::default()
        }],
    }
}
