//! The consumers of a share group, and the check of what was delivered to them.
//!
//! A former leader may deliver a record again until it learns that it was replaced, but it cannot confirm
//! acknowledgements any more. So most rules are about deliveries whose acknowledgement was confirmed.

use crate::client::{Client, GROUP};
use crate::cluster::losses;
use crate::configs::{self, set_config};
use crate::history::{History, key_of};
use crate::readers::{read_all, values};
use crate::topics::{LATEST, NUMBERS, PARTS, Partition, Topic};
use ottla_messages::share_fetch_request::{AcknowledgementBatch, FetchPartition, FetchTopic, ShareFetchRequest};
use ottla_messages::share_fetch_response::{PartitionData, ShareFetchResponse};
use ottla_messages::share_group_heartbeat_request::ShareGroupHeartbeatRequest;
use ottla_messages::share_group_heartbeat_response::ShareGroupHeartbeatResponse;
use ottla_messages::writer::Records;
use ottla_records::batch::batches;
use ottla_system::Instant;
use ottla_system::simulated::random;
use ottla_types::Uuid;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

const NAME: &str = "queue";
/// The group reads the first partition of these topics: one with DeleteRecords, a compacted one, and one with
/// transactions.
pub static TOPICS: [&Topic; 3] = [&NUMBERS, &LATEST, &PARTS];
const DELIVERY_LIMIT: i16 = 10;
const LOCK_DURATION: Duration = Duration::from_secs(2);
/// Records whose offset is a multiple of this are always released, so they reach the limit.
const POISON: i64 = 23;

const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;

/// The share group, with all that its consumers have seen.
pub struct ShareGroup {
    history: Arc<History>,
    ledgers: Mutex<BTreeMap<Partition, Ledger>>,
}

/// The deliveries of one partition.
#[derive(Default)]
struct Ledger {
    records: BTreeMap<i64, Deliveries>,
    /// Fetches without a response. Each may have used up one delivery of a record.
    unanswered: i16,
}

/// The deliveries of one record.
#[derive(Default)]
struct Deliveries {
    highest_count: i16,
    /// When the latest delivery arrived, and its count. Two may arrive together, after a lock has expired.
    latest: Option<(Instant, i16)>,
    /// Whether a consumer has tried to accept or reject the record.
    may_be_done: bool,
    /// The confirmed acknowledgements by delivery count.
    confirmed: BTreeMap<i16, Confirmation>,
}

struct Confirmation {
    kind: i8,
    broker: i32,
    time: Instant,
}

/// A consumer's acknowledgement of a record that it has acquired.
#[derive(Clone, Copy)]
struct Outcome {
    offset: i64,
    count: i16,
    kind: i8,
    delivered: Instant,
    /// Whether the consumer could not read the record. Like Java's, it then rejects it.
    is_damaged: bool,
}

/// A share session for one partition. It ends with its connection.
struct Session {
    client: Client,
    broker: i32,
    member: String,
    topic_id: Uuid,
    partition: Partition,
    epoch: i32,
}

/// Sets the configs of the group.
pub async fn configure() {
    for (key, value) in [
        ("share.auto.offset.reset", "earliest"),
        ("share.isolation.level", "read_committed"),
        ("share.delivery.count.limit", &DELIVERY_LIMIT.to_string()),
        ("share.record.lock.duration.ms", &LOCK_DURATION.as_millis().to_string()),
    ] {
        set_config(configs::GROUP, NAME, key, value).await;
    }
}

impl ShareGroup {
    pub fn new(history: Arc<History>) -> Arc<ShareGroup> {
        let ledgers = Mutex::default();
        Arc::new(ShareGroup { history, ledgers })
    }

    /// Keeps a member in the group, so that its share partitions are created. Leaders do not check assignments.
    pub async fn stay_member(self: Arc<Self>, stop: watch::Receiver<bool>) {
        let mut client = Client::new(NAME, "");
        let mut epoch = 0;
        while !*stop.borrow() {
            let request = ShareGroupHeartbeatRequest {
                group_id: NAME.into(),
                member_id: "member".into(),
                member_epoch: epoch,
                subscribed_topic_names: Some(TOPICS.iter().map(|topic| topic.name.into()).collect()),
                ..Default::default()
            };
            let coordinator = client.coordinator(NAME, GROUP).await;
            let answer: Result<ShareGroupHeartbeatResponse, _> = client.ask(coordinator, &request, 1).await;
            epoch = answer.map_or(0, |answer| answer.member_epoch);
            sleep(Duration::from_secs(1)).await;
        }
    }

    /// Consumes a partition. The consumer sometimes is too slow for its locks, and sometimes just leaves.
    pub async fn consume(self: Arc<Self>, partition: Partition, stop: watch::Receiver<bool>) {
        while !*stop.borrow() {
            let mut session = Session::open(partition, &self.history).await;
            let mut outcomes = Vec::new();
            while !*stop.borrow() && !random::once_in(30) {
                let Some(next) = self.exchange(&mut session, &outcomes).await else {
                    break;
                };
                outcomes = next;
                let longest = if random::once_in(15) { 4_000 } else { 600 };
                sleep(Duration::from_millis(random::below(longest))).await;
            }
            sleep(Duration::from_millis(300)).await;
        }
    }

    /// Leaves more waiting fetches behind than a record has deliveries, and closes their connections.
    pub async fn abandon_fetches(&self, partition: Partition) {
        for _ in 0..3 * DELIVERY_LIMIT {
            let mut session = Session::open(partition, &self.history).await;
            let _ = timeout(Duration::from_millis(10), session.fetch(&[], 1)).await;
        }
    }

    /// Consumes until nothing comes any more. Then each record must have been accepted, rejected, or delivered as often
    /// as the limit allows.
    pub async fn drain(&self, partition: Partition) {
        let mut session = Session::open(partition, &self.history).await;
        let mut outcomes = Vec::new();
        let mut last_event = Instant::now();
        while last_event.elapsed() < 2 * LOCK_DURATION {
            match self.exchange(&mut session, &outcomes).await {
                Some(next) if next.is_empty() => outcomes = next,
                Some(next) => (outcomes, last_event) = (next, Instant::now()),
                None => {
                    sleep(Duration::from_millis(300)).await;
                    session = Session::open(partition, &self.history).await;
                    (outcomes, last_event) = (Vec::new(), Instant::now());
                }
            }
        }
        let all = read_all(partition, &self.history).await;
        // An earlier leader may have compacted records that this one still has.
        let latest = BTreeMap::from_iter(all.iter().map(|(offset, value)| (key_of(value), *offset)));
        let must_exist = |offset: &i64| partition.topic != &LATEST || latest.values().any(|latest| latest == offset);
        // It may also have deleted records on request, and lost its leadership before the followers did the same.
        let is_wanted = |offset: &i64| !self.history.may_be_deleted(partition, *offset);
        for offset in all.keys().copied().filter(must_exist).filter(is_wanted) {
            self.check(partition, offset, |record, unanswered| {
                let is_settled = record.may_be_done || record.highest_count + unanswered >= DELIVERY_LIMIT;
                (!is_settled).then(|| format!("was forgotten after {} deliveries", record.highest_count))
            });
        }
    }

    /// Acknowledges records and fetches new ones. Returns the outcomes of these, or `None` if the session has failed.
    async fn exchange(&self, session: &mut Session, outcomes: &[Outcome]) -> Option<Vec<Outcome>> {
        let partition = session.partition;
        let broker = session.broker;
        let sent = Instant::now();
        let before = losses();
        for outcome in outcomes {
            self.check(partition, outcome.offset, |record, _| {
                record.may_be_done |= outcome.kind != RELEASE && !outcome.is_damaged;
                None
            });
        }
        let Ok(answer) = session.fetch(outcomes, 1 + random::below(12) as i32).await else {
            self.ledgers().entry(partition).or_default().unanswered += 1;
            return None;
        };
        let data = answer?;
        let code = data.error_code;
        let acknowledge_code = data.acknowledge_error_code;
        let acquired = data.acquired_records.iter();
        let acquired = Vec::from_iter(acquired.map(|one| (one.first_offset..=one.last_offset, one.delivery_count)));
        if code != 0 || !outcomes.is_empty() || !acquired.is_empty() {
            let sent = Vec::from_iter(outcomes.iter().map(|outcome| (outcome.offset, outcome.kind)));
            self.history.note(format_args!(
                "{NAME}: {partition} on {broker} takes {sent:?}: {acknowledge_code}, and delivers {acquired:?}: {code}"
            ));
        }
        for outcome in outcomes.iter().filter(|_| acknowledge_code == 0) {
            self.check(partition, outcome.offset, |record, _| record.confirm(*outcome, broker));
        }
        let values = values(&data.records);
        let mut next = Vec::new();
        for (offsets, count) in acquired {
            for offset in offsets {
                self.check(partition, offset, |record, _| record.deliver(count, broker, sent));
                if let Some(value) = values.get(&offset).filter(|_| before == losses()) {
                    self.history.read(partition, offset, value);
                }
                next.push(Outcome::choose(offset, count, has_wrong_checksum(&data, offset)));
            }
        }
        (code == 0).then_some(next)
    }

    /// Updates the deliveries of a record, and reports the violation that `step` returns. A single node that has lost
    /// unflushed data may break all these rules.
    fn check(&self, partition: Partition, offset: i64, step: impl FnOnce(&mut Deliveries, i16) -> Option<String>) {
        let mut ledgers = self.ledgers();
        let ledger = ledgers.entry(partition).or_default();
        let violation = step(ledger.records.entry(offset).or_default(), ledger.unanswered);
        if let Some(violation) = violation.filter(|_| losses() == 0) {
            self.history
                .wrong(format_args!("{NAME}: {partition}@{offset} {violation}"));
        }
    }

    fn ledgers(&self) -> std::sync::MutexGuard<'_, BTreeMap<Partition, Ledger>> {
        self.ledgers.lock().expect("no panic happens under this lock")
    }
}

impl Deliveries {
    /// `sent` is the time of the request that has acquired the record.
    fn deliver(&mut self, count: i16, broker: i32, sent: Instant) -> Option<String> {
        self.highest_count = self.highest_count.max(count);
        // A response that waits for its acknowledgements to be stored can outlast its locks, and arrive after the next
        // delivery.
        if !self
            .latest
            .is_some_and(|(arrived, later)| arrived > sent && later > count)
        {
            self.latest = self.latest.max(Some((Instant::now(), count)));
        }
        if count > DELIVERY_LIMIT {
            return Some(format!("has the delivery count {count}"));
        }
        let is_contradicted = |(earlier, confirmed): &(&i16, &Confirmation)| {
            confirmed.broker == broker && confirmed.time < sent && (confirmed.kind != RELEASE || **earlier >= count)
        };
        let (earlier, _) = self.confirmed.iter().find(is_contradicted)?;
        Some(format!(
            "has delivery {count} after delivery {earlier} was acknowledged"
        ))
    }

    fn confirm(&mut self, outcome: Outcome, broker: i32) -> Option<String> {
        // As in Kafka, a late acknowledgement gets no error if another consumer has finished the record meanwhile.
        if self.latest != Some((outcome.delivered, outcome.count)) {
            return None;
        }
        let count = outcome.count;
        let kind = outcome.kind;
        let time = Instant::now();
        if self
            .confirmed
            .insert(count, Confirmation { kind, broker, time })
            .is_some()
        {
            return Some(format!("has delivery {count} twice"));
        }
        let mut before_last = self.confirmed.iter().rev().skip(1);
        let (ended, _) = before_last.find(|(_, confirmed)| confirmed.kind != RELEASE)?;
        Some(format!("was delivered again after delivery {ended} had finished it"))
    }
}

impl Outcome {
    fn choose(offset: i64, count: i16, is_damaged: bool) -> Outcome {
        let kind = match random::below(10) {
            _ if is_damaged => REJECT,
            _ if offset % POISON == 0 => RELEASE,
            0 | 1 => RELEASE,
            2 => REJECT,
            _ => ACCEPT,
        };
        Outcome {
            offset,
            count,
            kind,
            delivered: Instant::now(),
            is_damaged,
        }
    }
}

fn has_wrong_checksum(data: &PartitionData, offset: i64) -> bool {
    let Some(Records::Bytes(bytes)) = &data.records else {
        return false;
    };
    let batch = batches(bytes).find(|batch| batch.header.last_offset() >= offset);
    batch.is_some_and(|batch| !batch.is_intact())
}

impl Session {
    /// Repeats the attempt until a broker has opened the session.
    async fn open(partition: Partition, history: &History) -> Session {
        loop {
            let mut client = Client::new(NAME, partition.topic.name);
            let mut session = Session {
                topic_id: client.topic_id().await,
                broker: client.leader(partition.index).await,
                member: format!("m{}", history.writers()),
                client,
                partition,
                epoch: 0,
            };
            if let Ok(Some(_)) = session.fetch(&[], 0).await {
                return session;
            }
            sleep(Duration::from_millis(300)).await;
        }
    }

    /// Returns `None` if the whole request was refused.
    async fn fetch(&mut self, outcomes: &[Outcome], max_records: i32) -> std::io::Result<Option<PartitionData>> {
        let batches = outcomes.iter().map(|outcome| AcknowledgementBatch {
            first_offset: outcome.offset,
            last_offset: outcome.offset,
            acknowledge_types: vec![outcome.kind],
        });
        let partition = FetchPartition {
            partition_index: self.partition.index,
            acknowledgement_batches: batches.collect(),
            ..Default::default()
        };
        let request = ShareFetchRequest {
            group_id: Some(NAME.into()),
            member_id: Some(self.member.as_str().into()),
            share_session_epoch: self.epoch,
            max_wait_ms: 1_000,
            max_records,
            batch_size: 5,
            share_acquire_mode: random::below(2) as i8,
            topics: vec![FetchTopic {
                topic_id: self.topic_id,
                partitions: vec![partition],
            }],
            ..Default::default()
        };
        self.epoch += 1;
        let answer: ShareFetchResponse = self.client.ask(self.broker, &request, 2).await?;
        // A session leaves out partitions without news.
        let data = answer.responses.into_iter().flat_map(|topic| topic.partitions).next();
        Ok((answer.error_code == 0).then(|| data.unwrap_or_default()))
    }
}
