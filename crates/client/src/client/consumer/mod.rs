//! A consumer like Kafka's own. It reads partitions that the caller has chosen, or partitions that its group assigns to
//! it.
//!
//! `member.rs` manages the group membership, `rebalance.rs` handles rebalances, `fetcher.rs` fetches records from a
//! broker, and `chunk.rs` reads them. `share.rs` is a separate consumer for share groups.
//!
//! Begin with `Consumer::poll`. Metadata updates and rebalances happen within that call. Fetches and heartbeats run in
//! background tasks, which report through `ConsumerEvent`. Automatic commits run in the background, too.

pub mod chunk;
mod classic;
mod consumer_protocol;
mod fetcher;
mod member;
mod range;
mod rebalance;
pub mod settings;
pub mod share;
mod truncation;

use crate::client::Client;
use crate::client::consumer::chunk::{Chunk, FetchedRecord, ReadProgress};
use crate::client::consumer::fetcher::{FetchFrom, Fetched, Fetcher};
use crate::client::consumer::member::Member;
use crate::client::consumer::settings::{ConsumerSettings, Reset};
use crate::client::failure::ClientError;
use compact_str::CompactString;
use ottla_messages::fetch_response::PartitionData;
use ottla_messages::metadata_response::MetadataResponse;
use ottla_messages::writer::Records;
use ottla_system::{Instant, Tasks};
use ottla_types::{ErrorCode, LeaderEpoch, NodeId, Offset, Timestamp, Uuid};
use regex::Regex;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout, timeout_at};

mod positions;

/// Events of background tasks.
pub enum ConsumerEvent {
    Fetched(Fetched),
    /// The group wants this member to join again.
    Group,
}

/// Capacity of the channel for events of all fetchers and the heartbeat task.
const NEWS: usize = 1024;

/// Maximum time for which a closing consumer tries to commit its offsets, as in Kafka.
const CLOSING: Duration = Duration::from_secs(30);

/// Where to start reading a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    At(Offset),
    Earliest,
    /// At the end of the log, so that only new records are read.
    Latest,
    /// At the group's committed offset. Without one, `auto.offset.reset` decides.
    Committed,
}

/// What the consumer reads.
enum Subscription {
    /// Partitions that the caller has chosen.
    None,
    Topics(Vec<CompactString>),
    /// All topics whose names match. The consumer matches them itself, against the metadata of all topics.
    Pattern(Regex),
}

/// A partition that the consumer reads.
struct Partition {
    topic: CompactString,
    /// `None` until the metadata has named it.
    topic_id: Option<Uuid>,
    index: i32,
    /// `None` until the metadata names one, and again after an error of that broker.
    leader: Option<NodeId>,
    /// From the metadata; -1 if unknown. Fetches name it, so that no change of the leader goes unnoticed.
    leader_epoch: LeaderEpoch,
    /// Leader epoch of the record before `position`; -1 if unknown.
    read_epoch: LeaderEpoch,
    /// Whether the leader of `leader_epoch` is known to have that record.
    is_confirmed: bool,
    /// Used to find `position` while that is `None`.
    start: Start,
    /// Offset of the next record for the caller. This is the offset that is committed.
    position: Option<Offset>,
    /// Offset of the next record to fetch. It is ahead of `position` by the records that wait in chunks.
    next: Offset,
}

impl Partition {
    fn named(&self) -> (CompactString, i32) {
        (self.topic.clone(), self.index)
    }
}

/// A change of the partitions that are assigned to this consumer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AssignmentChange {
    Revoked(Vec<(CompactString, i32)>),
    Assigned(Vec<(CompactString, i32)>),
}

/// The offset of the next record to read in a partition.
pub struct Position {
    pub topic: CompactString,
    pub partition: i32,
    pub offset: Offset,
    /// Leader epoch of the record before it; -1 if unknown.
    pub read_epoch: LeaderEpoch,
}

/// Reads records from a cluster. Call `assign` or one of the `subscribe` methods, then `poll` repeatedly, and `close`
/// at the end.
pub struct Consumer {
    settings: Arc<ConsumerSettings>,
    client: Client,
    subscription: Subscription,
    /// The subscribed topics, sorted. For a pattern, those that currently match.
    topics: Vec<CompactString>,
    partitions: Vec<Partition>,
    fetchers: BTreeMap<NodeId, Fetcher>,
    /// Fetched data that the caller has not read yet, oldest first.
    chunks: VecDeque<Chunk>,
    /// The sending end of `received`. Each background task gets a clone.
    events: mpsc::Sender<ConsumerEvent>,
    received: mpsc::Receiver<ConsumerEvent>,
    /// `None` unless the consumer has subscribed.
    member: Option<Member>,
    /// Whether the next `poll` has to join the group or to update the assignment.
    must_join: bool,
    /// Number of partitions of each topic at the last assignment, if this member is the group leader.
    counted: Option<BTreeMap<CompactString, usize>>,
    /// Time of the last metadata update.
    learned: Option<Instant>,
    /// Whether the metadata turned out to be incomplete or wrong. It is then updated after the retry backoff.
    stale: bool,
    /// Whether a broker that the metadata names as a leader has contradicted it.
    has_stale_leader: bool,
    /// How long a leader may take to check positions, while no other partition is read. It doubles if that was too
    /// short.
    time_to_check: Duration,
    /// How long `poll` may take to join the group and to find positions, even beyond its deadline. Callers with short
    /// deadlines set this, because an interrupted step has to begin again.
    pub time_to_prepare: Duration,
    /// Time of the last automatic commit, whether or not it succeeded.
    committed: Instant,
    /// The automatic commit that is under way. It returns its client, so that the next one can use the same
    /// connections.
    committing: Tasks<Client>,
    /// Where the records of the latest `poll` began.
    polled_from: Option<Position>,
    /// Rebalance events that the caller has not read yet, with their times.
    pub changes: Vec<(Timestamp, AssignmentChange)>,
}

impl Consumer {
    pub fn new(settings: ConsumerSettings) -> Consumer {
        let (events, received) = mpsc::channel(NEWS);
        let settings = Arc::new(settings);
        Consumer {
            client: Client::new(settings.client.clone()),
            subscription: Subscription::None,
            topics: Vec::new(),
            partitions: Vec::new(),
            fetchers: BTreeMap::new(),
            chunks: VecDeque::new(),
            events,
            received,
            member: None,
            must_join: false,
            counted: None,
            learned: None,
            stale: true,
            has_stale_leader: false,
            time_to_check: Duration::from_secs(1),
            time_to_prepare: Duration::ZERO,
            committed: Instant::now(),
            committing: Tasks::new(),
            polled_from: None,
            changes: Vec::new(),
            settings,
        }
    }

    /// Adds a partition to read. `Start::Committed` works only in a consumer that has subscribed.
    pub fn assign(&mut self, topic: &str, index: i32, start: Start) {
        self.partitions.push(Partition {
            topic: topic.into(),
            index,
            topic_id: None,
            leader: None,
            leader_epoch: -1,
            read_epoch: -1,
            is_confirmed: false,
            start,
            position: None,
            next: 0,
        });
    }

    /// Lets the group assign partitions of these topics. The consumer joins with the next `poll`. Fails without
    /// `group.id`.
    pub fn subscribe(&mut self, topics: &[&str]) -> Result<(), ClientError> {
        self.join_a_group(Subscription::Topics(
            topics.iter().map(|topic| CompactString::from(*topic)).collect(),
        ))
    }

    /// Like `subscribe`, for all topics whose names match, including those that are created later.
    pub fn subscribe_to_pattern(&mut self, pattern: Regex) -> Result<(), ClientError> {
        self.join_a_group(Subscription::Pattern(pattern))
    }

    fn join_a_group(&mut self, subscription: Subscription) -> Result<(), ClientError> {
        let Some(group) = &self.settings.group else {
            return Err(ClientError::new(
                ErrorCode::InvalidGroupId,
                "To use the group management or offset commit APIs, you must provide a valid group.id in the consumer configuration.",
            ));
        };
        self.member = Some(Member::new(Arc::clone(&self.settings), group, self.events.clone()));
        self.subscription = subscription;
        self.must_join = true;
        Ok(())
    }

    /// Waits until the start position of each partition is known.
    pub async fn settle(&mut self) -> Result<(), ClientError> {
        loop {
            self.prepare().await?;
            if self.partitions.iter().all(|partition| partition.position.is_some()) {
                return Ok(());
            }
            sleep(self.settings.retry_backoff).await;
        }
    }

    /// Offset of the next record of each partition, as far as it is known.
    pub fn positions(&self) -> impl Iterator<Item = Position> {
        let known = self.partitions.iter();
        known.filter_map(|partition| {
            Some(Position {
                topic: partition.topic.clone(),
                partition: partition.index,
                offset: partition.position?,
                read_epoch: partition.read_epoch,
            })
        })
    }

    /// Continues to read this partition at the given offset. `read_epoch` is the leader epoch of the record before it.
    pub fn seek(&mut self, topic: &str, index: i32, offset: Offset, read_epoch: LeaderEpoch) {
        let is_it = |known: &CompactString, other: i32| known == topic && other == index;
        self.chunks.retain(|chunk| !is_it(&chunk.topic, chunk.partition));
        for partition in &mut self.partitions {
            if is_it(&partition.topic, partition.index) {
                partition.position = Some(offset);
                partition.read_epoch = read_epoch;
                partition.next = offset;
            }
        }
    }

    /// Goes back to before the records of the latest `poll`, because they could not be processed. They are not
    /// committed then.
    pub fn undo_poll(&mut self) {
        if let Some(from) = self.polled_from.take() {
            self.seek(&from.topic, from.partition, from.offset, from.read_epoch);
        }
    }

    /// Passes records to `visit` until it returns `false`, `max.poll.records` are reached, or all records of one
    /// response are read. Returns the number of records, which is 0 if none arrived in time.
    pub async fn poll(
        &mut self,
        until: Instant,
        visit: &mut impl FnMut(&FetchedRecord<'_>) -> bool,
    ) -> Result<usize, ClientError> {
        loop {
            if let Some(member) = &self.member {
                member.polled();
            }
            match timeout_at(until.max(Instant::now() + self.time_to_prepare), self.prepare()).await {
                // No broker answers now. Like Kafka's consumer, this one waits as long as its caller does.
                Ok(Err(failure)) if failure.code == ErrorCode::RequestTimedOut => {}
                Ok(prepared) => prepared?,
                Err(_) => return Ok(0),
            }
            if let Some(chunk) = self.chunks.pop_front() {
                // Fetch the next records while these are being processed.
                self.ask_for_more();
                match self.read(chunk, visit)? {
                    0 => continue,
                    seen => return Ok(seen),
                }
            }
            // Wake up regularly even without news, because metadata updates, retries and commits may become due.
            let retry_at = Instant::now() + self.settings.retry_backoff;
            match timeout_at(until.min(retry_at), self.received.recv()).await {
                Ok(Some(events)) => self.handle_event(events)?,
                Ok(None) | Err(_) if Instant::now() >= until => return Ok(0),
                Ok(None) | Err(_) => {}
            }
        }
    }

    /// Passes a chunk's records to `visit`, and returns their number. If `visit` stops early, the rest is read first
    /// next time.
    fn read(
        &mut self,
        mut chunk: Chunk,
        visit: &mut dyn FnMut(&FetchedRecord<'_>) -> bool,
    ) -> Result<usize, ClientError> {
        let found = self
            .partitions
            .iter_mut()
            .find(|partition| partition.index == chunk.partition && partition.topic == chunk.topic);
        let Some((partition, position)) = found.and_then(|found| found.position.map(|position| (found, position)))
        else {
            return Ok(0);
        };
        self.polled_from = Some(Position {
            topic: chunk.topic.clone(),
            partition: chunk.partition,
            offset: position,
            read_epoch: partition.read_epoch,
        });
        // Without this limit, a slow caller would exceed `max.poll.interval.ms` and lose its partitions.
        let mut left = self.settings.max_poll_records;
        let mut limited = |arrived: &FetchedRecord<'_>| {
            left = left.saturating_sub(1);
            visit(arrived) && left > 0
        };
        let ReadProgress {
            position,
            epoch,
            seen,
            is_all,
        } = chunk.read(position, &mut limited)?;
        partition.read_epoch = epoch.unwrap_or(partition.read_epoch);
        partition.position = Some(position);
        if !is_all {
            self.chunks.push_front(chunk);
        }
        Ok(seen)
    }

    /// Does what is due before records can be read, in this order: handle finished fetches, update the metadata, join
    /// the group, find start positions, commit, and send new fetch requests.
    async fn prepare(&mut self) -> Result<(), ClientError> {
        while let Ok(events) = self.received.try_recv() {
            self.handle_event(events)?;
        }
        let age = self.learned.map(|learned| learned.elapsed());
        let is_due = age.is_none_or(|age| {
            if self.stale || self.has_stale_leader {
                age > self.settings.retry_backoff
            } else {
                age > self.settings.metadata_max_age
            }
        });
        if is_due {
            self.learn().await?;
        }
        if self.must_join {
            if self.settings.classic {
                self.rejoin().await?
            } else {
                self.reconcile().await?
            }
        }
        self.find_positions().await?;
        if self
            .settings
            .auto_commit
            .is_some_and(|interval| self.committed.elapsed() > interval)
        {
            self.committed = Instant::now();
            self.commit_in_background();
        }
        self.ask_for_more();
        Ok(())
    }

    /// Updates the metadata of the topics that the consumer reads; for a pattern, of all topics.
    async fn learn(&mut self) -> Result<(), ClientError> {
        let create = self.settings.create_topics;
        let asked = match &self.subscription {
            Subscription::Pattern(_) => None,
            Subscription::Topics(topics) => {
                // The group leader watches the topics of the other members, too.
                let counted = self.counted.iter().flat_map(BTreeMap::keys);
                let others = counted.filter(|topic| !topics.contains(topic));
                Some(topics.iter().chain(others).cloned().collect())
            }
            Subscription::None => {
                let mut topics: Vec<_> = self
                    .partitions
                    .iter()
                    .map(|partition| partition.topic.clone())
                    .collect();
                topics.dedup();
                Some(topics)
            }
        };
        // It stays set if this call is interrupted, because its broker may hang.
        if std::mem::replace(&mut self.has_stale_leader, true) {
            self.client.prefer_another_broker();
        }
        let response = self.client.metadata("metadata", asked, create).await?;
        (self.learned, self.has_stale_leader) = (Some(Instant::now()), false);
        self.stale = response.topics.iter().any(|topic| topic.error_code != 0);
        for topic in &response.topics {
            let code = ErrorCode::from_code(topic.error_code);
            let name = topic.name.as_deref().unwrap_or_default();
            let message = match code {
                ErrorCode::InvalidTopicException => format!("Invalid topics: [{name}]"),
                ErrorCode::TopicAuthorizationFailed => format!("Not authorized to access topics: [{name}]"),
                _ => continue,
            };
            return Err(ClientError::new(code, message));
        }
        self.find_leaders(&response);
        self.watch_topics(&response);
        Ok(())
    }

    /// Stores the leader of each partition, and starts a fetcher for each broker that has none.
    fn find_leaders(&mut self, response: &MetadataResponse) {
        for partition in &mut self.partitions {
            let topic = response
                .topics
                .iter()
                .find(|topic| topic.name.as_ref() == Some(&partition.topic));
            let mut is_new_topic = false;
            if let Some(topic) = topic.filter(|topic| topic.error_code == 0)
                && partition
                    .topic_id
                    .replace(topic.topic_id)
                    .is_some_and(|id| id != topic.topic_id)
            {
                // The epochs of a new topic begin again.
                (partition.read_epoch, is_new_topic) = (-1, true);
            }
            let found = topic.and_then(|topic| {
                let mut partitions = topic.partitions.iter();
                partitions.find(|found| found.partition_index == partition.index)
            });
            // A broker that is cut off from the controllers names old leaders.
            if !is_new_topic && found.is_some_and(|found| (0..partition.leader_epoch).contains(&found.leader_epoch)) {
                self.has_stale_leader = true;
                continue;
            }
            partition.leader = found.map(|found| found.leader_id).filter(|leader| *leader >= 0);
            self.stale |= partition.leader.is_none();
            if let Some(found) = found.filter(|found| found.leader_epoch != partition.leader_epoch) {
                partition.leader_epoch = found.leader_epoch;
                partition.is_confirmed = false;
                // The new leader may not have the records that were fetched but not read yet.
                partition.next = partition.position.unwrap_or(0);
                self.chunks
                    .retain(|chunk| chunk.partition != partition.index || chunk.topic != partition.topic);
            }
        }
        for (broker, address) in self.client.known() {
            self.fetchers.entry(*broker).or_insert_with(|| {
                Fetcher::start(
                    *broker,
                    address.clone(),
                    Arc::clone(&self.settings),
                    self.events.clone(),
                )
            });
        }
    }

    /// Sends a fetch request to each idle broker that leads partitions with a known position.
    fn ask_for_more(&mut self) {
        for (broker, fetcher) in &mut self.fetchers {
            // Send the next request only when all records of the last response are read. So there are never more than
            // two responses of a broker in memory.
            if fetcher.is_busy || self.chunks.iter().any(|chunk| chunk.broker == *broker) {
                continue;
            }
            let led = self
                .partitions
                .iter()
                .filter(|partition| partition.leader == Some(*broker) && partition.position.is_some());
            let wanted: Vec<_> = led
                .filter(|partition| !partition.may_be_truncated())
                .map(|partition| FetchFrom {
                    topic: partition.topic.clone(),
                    partition: partition.index,
                    offset: partition.next,
                    leader_epoch: partition.leader_epoch,
                })
                .collect();
            if !wanted.is_empty() {
                fetcher.ask(wanted);
            }
        }
    }

    /// Handles an event of a background task.
    fn handle_event(&mut self, events: ConsumerEvent) -> Result<(), ClientError> {
        let fetched = match events {
            ConsumerEvent::Fetched(fetched) => fetched,
            ConsumerEvent::Group => {
                self.must_join = true;
                return Ok(());
            }
        };
        let broker = fetched.broker;
        if let Some(fetcher) = self.fetchers.get_mut(&broker) {
            fetcher.is_busy = false;
        }
        let Ok(answer) = fetched.answer else {
            // The broker may have a new address, or other brokers may lead its partitions now.
            self.fetchers.remove(&broker);
            self.lose(broker);
            return Ok(());
        };
        ClientError::check(answer.error_code, None)?;
        for topic in answer.responses {
            for response in topic.partitions {
                let asked =
                    |asked: &&FetchFrom| asked.topic == topic.topic && asked.partition == response.partition_index;
                if let Some(asked) = fetched.asked.iter().find(asked) {
                    self.take(broker, asked, response)?;
                }
            }
        }
        Ok(())
    }

    /// Forgets that this broker leads any partition, so that the leaders are looked up again.
    fn lose(&mut self, broker: NodeId) {
        self.has_stale_leader = true;
        for partition in &mut self.partitions {
            partition.leader = partition.leader.filter(|leader| *leader != broker);
        }
    }

    /// Handles the fetched data of a partition, unless the consumer's position or the leader has changed in the
    /// meantime.
    fn take(&mut self, broker: NodeId, asked: &FetchFrom, response: PartitionData) -> Result<(), ClientError> {
        let topic = &asked.topic;
        let index = asked.partition;
        let offset = asked.offset;
        let mut partitions = self.partitions.iter_mut();
        let found = partitions.find(|partition| partition.index == index && partition.topic == *topic);
        let Some(partition) = found.filter(|partition| partition.next == offset && partition.position.is_some()) else {
            return Ok(());
        };
        if partition.leader_epoch != asked.leader_epoch || partition.may_be_truncated() {
            return Ok(());
        }
        match ErrorCode::from_code(response.error_code) {
            ErrorCode::None => partition.is_confirmed = true,
            // Usually retention has removed the records at this position. A former leader just does not have them.
            ErrorCode::OffsetOutOfRange if !(0..partition.read_epoch).contains(&partition.leader_epoch) => {
                partition.position = None;
                partition.read_epoch = -1;
                partition.start = self.settings.reset.start(topic, index, offset)?;
                return Ok(());
            }
            ErrorCode::TopicAuthorizationFailed | ErrorCode::CorruptMessage => {
                return ClientError::check(response.error_code, None);
            }
            _ => {
                partition.leader = None;
                self.has_stale_leader = true;
                return Ok(());
            }
        }
        let Some(Records::Bytes(records)) = response.records.filter(|records| !records.is_empty()) else {
            return Ok(());
        };
        let aborted = response.aborted_transactions.unwrap_or_default();
        let chunk = Chunk::new(broker, (topic.clone(), index), records, aborted);
        if let Some(end) = chunk.end() {
            partition.next = end.max(offset);
            self.chunks.push_back(chunk);
        }
        Ok(())
    }

    /// Leaves the group, so that other members get the partitions at once. Returns those partitions.
    pub async fn close(self) -> Vec<(CompactString, i32)> {
        self.close_within(CLOSING).await
    }

    /// Like `close`, with another time limit.
    pub async fn close_within(mut self, limit: Duration) -> Vec<(CompactString, i32)> {
        // If this fails, the group removes the member when its session times out.
        let _ = timeout(limit, self.commit_and_leave()).await;
        let partitions = self.partitions.into_iter();
        partitions.map(|partition| (partition.topic, partition.index)).collect()
    }
}

impl Reset {
    /// Where to continue if `offset` is out of range. Fails if `auto.offset.reset` is `none`.
    fn start(self, topic: &str, partition: i32, offset: Offset) -> Result<Start, ClientError> {
        match self {
            Reset::Earliest => Ok(Start::Earliest),
            Reset::Latest => Ok(Start::Latest),
            Reset::Refuse => Err(ClientError::new(
                ErrorCode::OffsetOutOfRange,
                format!(
                    "Fetch position {offset} is out of range for partition {topic}-{partition} and no reset policy is configured"
                ),
            )),
        }
    }
}
