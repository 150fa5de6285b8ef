//! An idempotent producer that behaves like Java's: it has up to five requests in flight, and if the oldest batch is
//! refused as out of order, it sends all of them again in a new epoch. So a leader that has forgotten one of them
//! causes duplicates.

use crate::client::Client;
use crate::history::History;
use crate::topics::{LARGE, Partition};
use crate::writers::{OUT_OF_ORDER_SEQUENCE_NUMBER, batch, producer_id, request};
use bytes::Bytes;
use ottla_messages::produce_response::ProduceResponse;
use ottla_records::build::BatchSpec;
use ottla_system::simulated::random;
use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

const MAX_IN_FLIGHT: usize = 5;
/// Batches fill up while a real producer waits for an answer. Here they are large once it has waited this long.
const LONG_WAIT: Duration = Duration::from_millis(50);
const LARGE_BATCH_BYTES: usize = 5 << 20;
/// Large batches in one run. More would take most of its real time.
const MAX_LARGE_BATCHES: usize = 8;

/// The producer of one partition.
pub struct PipeliningProducer {
    client: Client,
    partition: Partition,
    history: Arc<History>,
    stop: watch::Receiver<bool>,
    /// The highest one that it has seen.
    leader_epoch: i32,
    /// The producer id, the epoch and the sequence number of the oldest unanswered batch.
    spec: BatchSpec,
    acknowledged: usize,
    unanswered: VecDeque<Unanswered>,
    large_batches_left: usize,
}

/// A batch with one record.
struct Unanswered {
    /// The size, if it is a large one.
    size: Option<usize>,
    made_at: Instant,
}

impl PipeliningProducer {
    /// Writes until it is told to stop, and then until all its batches are acknowledged.
    pub async fn run(partition: Partition, history: Arc<History>, stop: watch::Receiver<bool>) {
        let mut client = Client::new("pipelining", partition.topic.name);
        let spec = BatchSpec {
            producer_id: producer_id(&mut client).await,
            producer_epoch: 0,
            base_sequence: 0,
            ..BatchSpec::default()
        };
        let mut producer = PipeliningProducer {
            client,
            partition,
            history,
            stop,
            leader_epoch: 0,
            spec,
            acknowledged: 0,
            unanswered: VecDeque::new(),
            large_batches_left: if partition.topic == &LARGE {
                MAX_LARGE_BATCHES
            } else {
                0
            },
        };
        while let Err(error) = producer.use_connection().await {
            let count = producer.unanswered.len();
            let history = &producer.history;
            history.note(format_args!("{count} batches for {partition} are unanswered: {error}"));
            sleep(Duration::from_millis(100 + random::below(200))).await;
        }
    }

    /// Sends the unanswered batches and then new ones to the leader, until one of them fails.
    async fn use_connection(&mut self) -> io::Result<()> {
        let leader = self.leader().await?;
        let mut connection = self.client.connect(leader).await?;
        let mut in_flight = VecDeque::new();
        loop {
            let has_more = in_flight.len() < self.unanswered.len() || !*self.stop.borrow();
            let may_send = has_more && in_flight.len() < MAX_IN_FLIGHT;
            // Short pauses make bursts, whose batches are in flight together even if nothing goes wrong.
            let pause = Duration::from_millis(1 + random::below(if random::once_in(3) { 2 } else { 500 }));
            if let Some(&oldest) = in_flight.front() {
                let wait = if may_send { pause } else { self.client.timeout };
                match connection.receive(oldest, wait).await {
                    Err(error) if error.kind() == io::ErrorKind::TimedOut && may_send => {}
                    response => {
                        self.acknowledge(&response?)?;
                        in_flight.pop_front();
                        continue;
                    }
                }
            } else if !has_more {
                return Ok(());
            } else if self.unanswered.is_empty() {
                sleep(pause).await;
            }
            if in_flight.len() == self.unanswered.len() {
                self.add_batch();
            }
            let request = request(
                self.partition.topic,
                [(self.partition.index, self.batch(in_flight.len()))],
            );
            in_flight.push_back(connection.send(&request, 12, self.client.timeout).await?);
        }
    }

    /// Ignores outdated metadata, because a former leader would refuse batches that follow those of its successor.
    async fn leader(&mut self) -> io::Result<i32> {
        let topics = self.client.metadata().await?.topics;
        let mut partitions = topics.iter().flat_map(|topic| &topic.partitions);
        let found = partitions.find(|found| found.partition_index == self.partition.index);
        let found = found.filter(|found| found.leader_id >= 0 && found.leader_epoch >= self.leader_epoch);
        let found = found.ok_or_else(|| io::Error::other("no leader is known"))?;
        self.leader_epoch = found.leader_epoch;
        Ok(found.leader_id)
    }

    fn add_batch(&mut self) {
        let oldest = self.unanswered.front();
        let is_large = self.large_batches_left > 0 && oldest.is_some_and(|oldest| oldest.made_at.elapsed() > LONG_WAIT);
        self.large_batches_left -= usize::from(is_large);
        self.unanswered.push_back(Unanswered {
            size: is_large.then_some(LARGE_BATCH_BYTES),
            made_at: Instant::now(),
        });
    }

    /// Builds the unanswered batch with this index.
    fn batch(&self, index: usize) -> Bytes {
        let spec = BatchSpec {
            base_sequence: self.spec.base_sequence + index as i32,
            ..self.spec
        };
        batch(spec, &[self.value(index)], self.unanswered[index].size)
    }

    fn value(&self, index: usize) -> String {
        format!("pipelining/{}", self.acknowledged + index)
    }

    /// Takes the answer for the oldest batch.
    fn acknowledge(&mut self, response: &ProduceResponse) -> io::Result<()> {
        let answer = &response.responses[0].partition_responses[0];
        if answer.error_code == OUT_OF_ORDER_SEQUENCE_NUMBER {
            self.spec.producer_epoch += 1;
            self.spec.base_sequence = 0;
        }
        if answer.error_code != 0 {
            return Err(io::Error::other(format!("error {}", answer.error_code)));
        }
        let history = &self.history;
        history.acknowledged(self.partition, answer.base_offset, &self.value(0));
        self.unanswered.pop_front();
        self.acknowledged += 1;
        self.spec.base_sequence += 1;
        Ok(())
    }
}
