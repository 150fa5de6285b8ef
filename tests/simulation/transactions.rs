//! Transactional producers that write to several partitions and commit a group's offset. Readers must see all of a
//! transaction or nothing.

use crate::client::{Client, GROUP, TRANSACTION};
use crate::cluster::losses;
use crate::committers::committed;
use crate::history::History;
use crate::late::{Late, Request};
use crate::run::Focus;
use crate::topics::{NUMBERS, PARTS, Partition};
use crate::writers::{batch, produced};
use ottla_messages::add_offsets_to_txn_request::AddOffsetsToTxnRequest;
use ottla_messages::add_offsets_to_txn_response::AddOffsetsToTxnResponse;
use ottla_messages::add_partitions_to_txn_request::{AddPartitionsToTxnRequest, AddPartitionsToTxnTopic};
use ottla_messages::add_partitions_to_txn_response::AddPartitionsToTxnResponse;
use ottla_messages::end_txn_request::EndTxnRequest;
use ottla_messages::end_txn_response::EndTxnResponse;
use ottla_messages::init_producer_id_request::InitProducerIdRequest;
use ottla_messages::init_producer_id_response::InitProducerIdResponse;
use ottla_messages::txn_offset_commit_request::{
    TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use ottla_messages::txn_offset_commit_response::TxnOffsetCommitResponse;
use ottla_records::build::BatchSpec;
use ottla_system::Instant;
use ottla_system::simulated::random;
use std::any::type_name;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::sleep;

/// A producer gives up a transaction that makes no progress for this time.
const TIMEOUT: Duration = Duration::from_secs(15);

/// Timeout after which abandoned transactions are aborted.
pub const LONG: Duration = Duration::from_secs(60);
const SHORT: Duration = Duration::from_secs(2);

/// Errors after which a request is retried: the broker is not ready or not responsible, or the previous transaction is
/// still ending.
const AGAIN: [i16; 11] = [3, 5, 6, 7, 13, 14, 15, 16, 19, 20, 51];
const DUPLICATE_SEQUENCE_NUMBER: i16 = 46;

/// How a transaction ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    Committed,
    Aborted,
    /// The producer got no answer to EndTxn.
    Unknown,
}

/// Records of one transaction, and how it ended.
pub struct Written {
    records: Vec<(Partition, String)>,
    /// The offset that the transaction committed for the writer's group.
    offset: Option<i64>,
    pub outcome: Outcome,
}

/// A transactional producer.
pub struct Transactional {
    pub name: String,
    pub history: Arc<History>,
}

/// The two protocols for transactions (KIP-890).
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Epochs {
    /// As in Java's client. Brokers add the partitions to the transaction.
    OnePerTransaction,
    /// As in librdkafka. The producer adds the partitions itself.
    Shared,
}

struct Producer {
    client: Client,
    epochs: Epochs,
    late: Late,
    id: i64,
    epoch: i16,
    /// Next sequence number of each partition in this epoch.
    sequences: BTreeMap<Partition, i32>,
}

impl Producer {
    fn spec(&self, base_sequence: i32) -> BatchSpec {
        BatchSpec {
            producer_id: self.id,
            producer_epoch: self.epoch,
            base_sequence,
            transactional: true,
            ..BatchSpec::default()
        }
    }

    /// The version of TxnOffsetCommit and EndTxn.
    fn version(&self) -> i16 {
        match self.epochs {
            Epochs::OnePerTransaction => 5,
            Epochs::Shared => 3,
        }
    }

    /// With a shared epoch, no broker could tell the request from one of the next transaction.
    fn repeat_later(&mut self, request: Request) {
        if self.epochs == Epochs::OnePerTransaction {
            self.late.keep(request);
        }
    }
}

/// The producer cannot continue this transaction.
pub struct GivenUp;

impl Transactional {
    /// Writes transactions until it is told to stop. Returns all of them in order.
    pub async fn run(self, epochs: Epochs, stop: watch::Receiver<bool>) -> (String, Vec<Written>) {
        let mut written = Vec::new();
        self.write(epochs, &mut written, |_| !*stop.borrow()).await;
        (self.name, written)
    }

    /// Starts a new producer, and adds its transactions to `written` as long as `goes_on` holds for their number. If
    /// this is cancelled, `written` includes the unfinished transaction.
    pub async fn write(&self, epochs: Epochs, written: &mut Vec<Written>, goes_on: impl Fn(usize) -> bool) {
        let mut producer = self.producer(epochs);
        let mut number = written.iter().map(|one| one.records.len() as u64).sum();
        self.begin(&mut producer, LONG).await;
        while goes_on(written.len()) {
            written.push(Written {
                records: Vec::new(),
                offset: None,
                outcome: Outcome::Aborted,
            });
            let one = written.last_mut().expect("the transaction that was just added");
            let ended = self.one(&mut producer, one, &mut number).await;
            let name = &self.name;
            let first = one.records.first();
            let first = first.map(|(_, value)| value);
            self.history.note(format_args!(
                "{name}: {:?} from {first:?} on, offset {:?}",
                one.outcome, one.offset
            ));
            if random::once_in(8) {
                let deserter = Transactional {
                    name: format!("{}-deserter{}", self.name, written.len()),
                    history: self.history.clone(),
                };
                written.push(deserter.desert(SHORT).await);
            }
            if ended.is_err() {
                // InitProducerId aborts a transaction that is still open.
                self.begin(&mut producer, LONG).await;
            }
            sleep(Focus::of_this_run().pause_up_to(600)).await;
        }
        // Aborts the last transaction if it is still open.
        self.begin(&mut producer, LONG).await;
    }

    fn producer(&self, epochs: Epochs) -> Producer {
        let mut client = Client::new(&self.name, PARTS.name);
        if epochs == Epochs::Shared {
            client.produce_version = 10;
        }
        Producer {
            client,
            epochs,
            late: Late::new(&self.name),
            id: -1,
            epoch: -1,
            sequences: BTreeMap::new(),
        }
    }

    /// Begins a transaction and abandons it, so the coordinator has to abort it after its timeout.
    pub async fn desert(&self, timeout: Duration) -> Written {
        let mut producer = self.producer(Epochs::OnePerTransaction);
        self.begin(&mut producer, timeout).await;
        let partition = PARTS.partition(random::below(PARTS.partitions as u64) as i32);
        let value = format!("{}/0", self.name);
        // The result does not matter, because the transaction is never committed.
        let sent = self.send(&mut producer, partition, std::slice::from_ref(&value)).await;
        let sent = if sent.is_ok() { "leaves" } else { "gives up" };
        self.history.note(format_args!("{} {sent} for ever", self.name));
        Written {
            records: vec![(partition, value)],
            offset: None,
            outcome: Outcome::Aborted,
        }
    }

    /// Aborts a transaction with the record "aborted", and then commits one with the record "committed". `before_end`
    /// runs while the first one is open, `between` after it, and `before_commit` while the second one is open.
    /// Returns whether the commit was acknowledged.
    pub async fn abort_then_commit(
        &self,
        partition: Partition,
        before_end: impl Future<Output = ()>,
        between: impl Future<Output = ()>,
        before_commit: impl Future<Output = ()>,
    ) -> bool {
        let mut producer = self.producer(Epochs::OnePerTransaction);
        self.begin(&mut producer, 10 * LONG).await;
        self.insist(&mut producer, partition, "aborted").await;
        before_end.await;
        if self.end(&mut producer, false).await.is_err() {
            return false;
        }
        between.await;
        self.insist(&mut producer, partition, "committed").await;
        before_commit.await;
        self.end(&mut producer, true).await.is_ok()
    }

    /// Aborts the record "aborted", and commits "committed" in the same epoch. `before_commit` runs while the second
    /// transaction is open.
    pub async fn share_an_epoch(
        &self,
        partition: Partition,
        before_commit: impl Future<Output = ()>,
    ) -> Result<(), GivenUp> {
        let mut producer = self.producer(Epochs::Shared);
        self.begin(&mut producer, LONG).await;
        self.send(&mut producer, partition, &["aborted".into()]).await?;
        self.end(&mut producer, false).await?;
        self.send(&mut producer, partition, &["committed".into()]).await?;
        before_commit.await;
        self.end(&mut producer, true).await
    }

    /// Commits one transaction with a record in each of these partitions. Returns it once it has succeeded.
    pub async fn commit_in(&self, partitions: &[Partition], epochs: Epochs) -> Written {
        let mut producer = self.producer(epochs);
        'again: loop {
            self.begin(&mut producer, LONG).await;
            let value = format!("{}/{}", self.name, producer.epoch);
            for partition in partitions {
                if self
                    .send(&mut producer, *partition, std::slice::from_ref(&value))
                    .await
                    .is_err()
                {
                    continue 'again;
                }
            }
            if self.end(&mut producer, true).await.is_ok() {
                return Written {
                    records: Vec::from_iter(partitions.iter().map(|partition| (*partition, value.clone()))),
                    offset: None,
                    outcome: Outcome::Committed,
                };
            }
        }
    }

    /// Sends the first record of a transaction until it is acknowledged, with hardly a pause.
    async fn insist(&self, producer: &mut Producer, partition: Partition, value: &str) {
        let batch = batch(producer.spec(0), &[value.into()], None);
        loop {
            let leader = producer.client.leader(partition.index).await;
            let answer = produced(&mut producer.client, leader, (partition, &batch), Some(&self.name)).await;
            if answer.is_some_and(|answer| answer.error_code == 0) {
                return;
            }
            producer.client.forget_leaders();
            sleep(Duration::from_millis(5)).await;
        }
    }

    async fn begin(&self, producer: &mut Producer, timeout: Duration) {
        loop {
            let coordinator = producer.client.coordinator(&self.name, TRANSACTION).await;
            let request = InitProducerIdRequest {
                transactional_id: Some(self.name.as_str().into()),
                transaction_timeout_ms: timeout.as_millis() as i32,
                ..Default::default()
            };
            let answer: Result<InitProducerIdResponse, _> = producer.client.ask(coordinator, &request, 5).await;
            match answer {
                Ok(answer) if answer.error_code == 0 => {
                    (producer.id, producer.epoch) = (answer.producer_id, answer.producer_epoch);
                    producer.sequences.clear();
                    producer.late.begin_epoch((producer.id, producer.epoch), &self.history);
                    self.history.note(format_args!(
                        "{} begins as {}/{}",
                        self.name, producer.id, producer.epoch
                    ));
                    return;
                }
                Ok(answer) if !AGAIN.contains(&answer.error_code) => {
                    let code = answer.error_code;
                    self.history.note(format_args!("{} cannot begin: {code}", self.name));
                }
                _ => {}
            }
            sleep(Duration::from_millis(100)).await;
        }
    }

    async fn one(&self, producer: &mut Producer, one: &mut Written, number: &mut u64) -> Result<(), GivenUp> {
        for _ in 0..1 + random::below(3) {
            let partition = PARTS.partition(random::below(PARTS.partitions as u64) as i32);
            let values: Vec<String> = (0..1 + random::below(3))
                .map(|_| {
                    *number += 1;
                    format!("{}/{number}", self.name)
                })
                .collect();
            one.records
                .extend(values.iter().map(|value| (partition, value.clone())));
            self.send(producer, partition, &values).await?;
        }
        if random::once_in(2) {
            let offset = *number as i64;
            one.offset = Some(offset);
            self.commit_offset(producer, offset).await?;
        }
        if producer.epochs == Epochs::Shared {
            // A late request of an earlier transaction does harm only while this one is open.
            sleep(Duration::from_millis(random::below(800))).await;
        }
        let commit = !random::once_in(4);
        if commit {
            one.outcome = Outcome::Unknown;
        }
        self.end(producer, commit).await?;
        if commit {
            one.outcome = Outcome::Committed;
        }
        Ok(())
    }

    /// Returns `true` if a request succeeded, and `false` if it should be retried.
    fn judge(&self, what: &str, code: Option<i16>, since: Instant) -> Result<bool, GivenUp> {
        match code {
            Some(0 | DUPLICATE_SEQUENCE_NUMBER) => return Ok(true),
            Some(code) if !AGAIN.contains(&code) => {
                self.history.note(format_args!("{}: {what}: error {code}", self.name));
                return Err(GivenUp);
            }
            _ => {}
        }
        if since.elapsed() > TIMEOUT {
            Err(GivenUp)
        } else {
            Ok(false)
        }
    }

    /// Repeats a request until the coordinator of this kind accepts it. `code` finds the error code in a response.
    async fn ask<Q: ottla_messages::Request>(
        &self,
        client: &mut Client,
        kind: i8,
        (request, version): (&Q, i16),
        code: impl Fn(&Q::Answer) -> Option<i16>,
    ) -> Result<Q::Answer, GivenUp> {
        let since = Instant::now();
        loop {
            let coordinator = client.coordinator(&self.name, kind).await;
            let answer = client.ask(coordinator, request, version).await.ok();
            if self.judge(type_name::<Q>(), answer.as_ref().and_then(&code), since)? {
                return answer.ok_or(GivenUp);
            }
            sleep(Duration::from_millis(100)).await;
        }
    }

    async fn add_partition(&self, producer: &mut Producer, partition: Partition) -> Result<(), GivenUp> {
        let request = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: self.name.as_str().into(),
            v3_and_below_producer_id: producer.id,
            v3_and_below_producer_epoch: producer.epoch,
            v3_and_below_topics: vec![AddPartitionsToTxnTopic {
                name: partition.topic.name.into(),
                partitions: vec![partition.index],
            }],
            ..Default::default()
        };
        let code = |answer: &AddPartitionsToTxnResponse| {
            let topic = answer.results_by_topic_v3_and_below.first()?;
            Some(topic.results_by_partition.first()?.partition_error_code)
        };
        self.ask(&mut producer.client, TRANSACTION, (&request, 3), code).await?;
        Ok(())
    }

    async fn add_offsets(&self, producer: &mut Producer) -> Result<(), GivenUp> {
        let request = AddOffsetsToTxnRequest {
            transactional_id: self.name.as_str().into(),
            producer_id: producer.id,
            producer_epoch: producer.epoch,
            group_id: self.name.as_str().into(),
        };
        let code = |answer: &AddOffsetsToTxnResponse| Some(answer.error_code);
        self.ask(&mut producer.client, TRANSACTION, (&request, 3), code).await?;
        Ok(())
    }

    async fn send(&self, producer: &mut Producer, partition: Partition, values: &[String]) -> Result<(), GivenUp> {
        if producer.epochs == Epochs::Shared {
            self.add_partition(producer, partition).await?;
        }
        let sequence = producer.sequences.get(&partition).copied().unwrap_or(0);
        let spec = producer.spec(sequence);
        let batch = batch(spec, values, random::once_in(12).then_some(PARTS.largest));
        producer.late.arrive(&self.name, &self.history).await;
        producer.repeat_later(Request::Produce(partition, batch.clone()));
        if random::once_in(20) {
            // Simulates a producer that gives up before it gets an answer.
            return Err(GivenUp);
        }
        let since = Instant::now();
        loop {
            let leader = producer.client.leader(partition.index).await;
            let answer = produced(&mut producer.client, leader, (partition, &batch), Some(&self.name)).await;
            if self.judge("produce", answer.map(|answer| answer.error_code), since)? {
                producer.sequences.insert(partition, sequence + values.len() as i32);
                return Ok(());
            }
            producer.client.forget_leaders();
            sleep(Duration::from_millis(50 + random::below(100))).await;
        }
    }

    async fn commit_offset(&self, producer: &mut Producer, offset: i64) -> Result<(), GivenUp> {
        if producer.epochs == Epochs::Shared {
            self.add_offsets(producer).await?;
        }
        let request = TxnOffsetCommitRequest {
            transactional_id: self.name.as_str().into(),
            group_id: self.name.as_str().into(),
            producer_id: producer.id,
            producer_epoch: producer.epoch,
            topics: vec![TxnOffsetCommitRequestTopic {
                name: NUMBERS.name.into(),
                partitions: vec![TxnOffsetCommitRequestPartition {
                    committed_offset: offset,
                    ..Default::default()
                }],
                ..Default::default()
            }],
            ..Default::default()
        };
        let code = |answer: &TxnOffsetCommitResponse| Some(answer.topics.first()?.partitions.first()?.error_code);
        let request = (&request, producer.version());
        self.ask(&mut producer.client, GROUP, request, code).await?;
        Ok(())
    }

    async fn end(&self, producer: &mut Producer, committed: bool) -> Result<(), GivenUp> {
        producer.late.arrive(&self.name, &self.history).await;
        let request = EndTxnRequest {
            transactional_id: self.name.as_str().into(),
            producer_id: producer.id,
            producer_epoch: producer.epoch,
            committed,
        };
        producer.repeat_later(Request::End(request.clone()));
        let code = |answer: &EndTxnResponse| Some(answer.error_code);
        let request = (&request, producer.version());
        let answer = self.ask(&mut producer.client, TRANSACTION, request, code).await?;
        if producer.epochs == Epochs::OnePerTransaction {
            // Sequence numbers start again in a new epoch.
            if producer.epoch != answer.producer_epoch {
                producer.sequences.clear();
            }
            (producer.id, producer.epoch) = (answer.producer_id, answer.producer_epoch);
            producer.late.begin_epoch((producer.id, producer.epoch), &self.history);
        }
        Ok(())
    }
}

impl Written {
    /// Whether this transaction of the producer `name` has a record with this value. Its committed offset counts as
    /// `name@offset`.
    pub fn has(&self, name: &str, record: &str) -> bool {
        self.records.iter().any(|(_, value)| value == record)
            || self.offset.is_some_and(|offset| record == format!("{name}@{offset}"))
    }

    /// Checks that the transaction is visible completely or not at all, as its outcome demands. `all` has the records
    /// of each partition. Returns whether it is visible.
    pub fn judge(&self, all: &BTreeMap<Partition, Vec<String>>, history: &History) -> bool {
        let is_there =
            |(partition, value): &&(Partition, String)| all.get(partition).is_some_and(|held| held.contains(value));
        let there = self.records.iter().filter(is_there).count();
        let whole = there == self.records.len();
        let sound = match self.outcome {
            Outcome::Committed => whole,
            Outcome::Aborted => there == 0,
            Outcome::Unknown => whole || there == 0,
        };
        if !sound && losses() == 0 {
            let first = self
                .records
                .first()
                .map(|(partition, value)| format!("{value} in {partition}"));
            let first = first.unwrap_or_default();
            let records = self.records.len();
            let outcome = self.outcome;
            history.wrong(format_args!(
                "{there} of {records} records from {first} on are there: {outcome:?}"
            ));
        }
        whole && there > 0
    }
}

/// Checks the transactions of one transactional id, and the offset that they have committed. `all` has the records of
/// each partition.
pub async fn judge(name: &str, written: &[Written], all: &BTreeMap<Partition, Vec<String>>, history: &History) {
    let mut expected = -1;
    let mut commits = 0;
    for one in written {
        if one.judge(all, history) {
            commits += 1;
            expected = one.offset.unwrap_or(expected);
        }
    }
    let found = committed(&mut Client::new("judge", PARTS.name), name).await;
    if found != expected && losses() == 0 {
        history.wrong(format_args!(
            "the group of {name} is at {found}, its transactions left it at {expected}"
        ));
    }
    history.note(format_args!(
        "{name} committed {commits} of {} transactions",
        written.len()
    ));
}
