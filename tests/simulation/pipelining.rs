//! An idempotent producer that has up to five requests in flight, as Java's has. It retries each batch until it is
//! acknowledged, so a leader that has forgotten one of them keeps the producer from finishing.

use crate::client::Client;
use crate::history::History;
use crate::topics::{LARGE, Partition};
use crate::writers::{batch, producer_id, request};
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
const LONG_WAIT: Duration = Duration::from_millis(100);
const LARGE_BATCH_BYTES: usize = 3 << 20;
/// Large batches in one run. More would take most of its real time.
const MAX_LARGE_BATCHES: usize = 12;

/// The producer of one partition.
pub struct PipeliningProducer {
    client: Client,
    partition: Partition,
    history: Arc<History>,
    stop: watch::Receiver<bool>,
    /// Has the producer id and the next sequence number.
    next: BatchSpec,
    unanswered: VecDeque<Unanswered>,
    large_batches_left: usize,
}

/// A batch with one record.
struct Unanswered {
    value: String,
    bytes: Bytes,
    made_at: Instant,
}

impl PipeliningProducer {
    /// Writes until it is told to stop, and then until all its batches are acknowledged.
    pub async fn run(partition: Partition, history: Arc<History>, stop: watch::Receiver<bool>) {
        let mut client = Client::new("pipelining", partition.topic.name);
        let next = BatchSpec {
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
            next,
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
            producer.client.forget_leaders();
            sleep(Duration::from_millis(50 + random::below(100))).await;
        }
    }

    /// Sends the unanswered batches and then new ones to the leader, until one of them fails.
    async fn use_connection(&mut self) -> io::Result<()> {
        let leader = self.client.leader(self.partition.index).await;
        let mut connection = self.client.connect(leader).await?;
        let mut in_flight = VecDeque::new();
        loop {
            let has_more = in_flight.len() < self.unanswered.len() || !*self.stop.borrow();
            let may_send = has_more && in_flight.len() < MAX_IN_FLIGHT;
            // Short pauses make bursts, whose batches are in flight together even if nothing goes wrong.
            let pause = Duration::from_millis(1 + random::below(if random::once_in(2) { 2 } else { 600 }));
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
            let bytes = self.unanswered[in_flight.len()].bytes.clone();
            let request = request(self.partition.topic, [(self.partition.index, bytes)]);
            in_flight.push_back(connection.send(&request, 12, self.client.timeout).await?);
        }
    }

    fn add_batch(&mut self) {
        let oldest = self.unanswered.front();
        let is_large = self.large_batches_left > 0 && oldest.is_some_and(|oldest| oldest.made_at.elapsed() > LONG_WAIT);
        self.large_batches_left -= usize::from(is_large);
        let value = format!("pipelining/{}", self.next.base_sequence);
        let size = is_large.then_some(LARGE_BATCH_BYTES);
        self.unanswered.push_back(Unanswered {
            bytes: batch(self.next, std::slice::from_ref(&value), size),
            value,
            made_at: Instant::now(),
        });
        self.next.base_sequence += 1;
    }

    /// Takes the answer for the oldest batch.
    fn acknowledge(&mut self, response: &ProduceResponse) -> io::Result<()> {
        let answer = &response.responses[0].partition_responses[0];
        if answer.error_code != 0 {
            return Err(io::Error::other(format!("error {}", answer.error_code)));
        }
        let written = self.unanswered.pop_front().expect("the batch that was sent");
        let history = &self.history;
        history.acknowledged(self.partition, answer.base_offset, &written.value);
        Ok(())
    }
}
