//! One fetcher: fetches partitions from one leader, and changes their logs as the responses demand.
//!
//! Each round looks up the logs of new partitions, sends one Fetch request, and processes its response. An error or
//! slow work (`jobs.rs`) pauses only its partition. If the whole request fails, the fetcher pauses and begins a new
//! fetch session. New partitions wait for the response to the current request (`replication/awaited_followers.rs`).

use crate::fetcher::followed::{NextAction, RequestedPartition, pause};
use crate::fetcher::jobs::{FollowedLogs, Jobs};
use crate::fetcher::requests::FollowerIdentity;
use crate::fetcher::session::{FetchContent, Session};
use crate::fetcher::{Assignment, FetcherContext, requests};
use crate::replication::follower::{FollowerProgress, Range, Step};
use crate::replication::foreign_followers::OWN_SUFFIX;
use compact_str::CompactString;
use ottla_client::peers::broker::RemoteBroker;
use ottla_client::peers::security::is_rejection;
use ottla_config::BrokerConfig;
use ottla_decisions::metadata::{Image, MetadataVersion};
use ottla_messages::fetch_response::{FetchResponse, PartitionData};
use ottla_system::blocking::may_take_long;
use ottla_system::outage::GRACE_PERIOD;
use ottla_types::clock::{Uptime, milliseconds};
use ottla_types::{ErrorCode, LeaderEpoch, Offset, PartitionKey};
use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use tokio::time::timeout;
use tracing::warn;

/// If a response has more bytes of records, it is processed as blocking work, so that the other tasks of this thread
/// move to another thread.
const MAX_QUICK_BYTES: usize = 64 << 10;
/// A task that follows one leader.
pub struct Fetcher {
    context: Arc<FetcherContext>,
    assignment: Arc<Assignment>,
    leader: RemoteBroker,
    jobs: Jobs,
    session: Session,
    broker_epoch: Arc<AtomicI64>,
    /// How many requests to the leader have failed in a row.
    failures: u32,
    /// When the first of those requests was sent; `None` once the failure was logged.
    failing_since: Option<Uptime>,
    /// Value of `Replicas::failures` when the logs were looked up.
    failed_logs: usize,
    /// Whether the last response has shown that the leader needs more or fewer fetchers.
    has_load_changed: bool,
}

/// What was requested for a partition, and the response.
struct PartitionAnswer {
    key: PartitionKey,
    asked: RequestedPartition,
    data: PartitionData,
}

impl Fetcher {
    pub fn new(logs: FollowedLogs, number: usize, broker_epoch: Arc<AtomicI64>) -> Fetcher {
        let client_id = format!("broker-{}-fetcher-{number}{OWN_SUFFIX}", logs.context.node_id);
        Fetcher {
            context: logs.context.clone(),
            assignment: logs.assignment.clone(),
            leader: RemoteBroker::new(logs.leader, client_id),
            jobs: Jobs::new(logs),
            session: Session::default(),
            broker_epoch,
            failures: 0,
            failing_since: None,
            failed_logs: 0,
            has_load_changed: false,
        }
    }

    /// Fetches until the task is aborted, or has had other fetchers replace it.
    pub async fn run(mut self) {
        while !self.has_load_changed {
            self.look_up_new_logs();
            self.jobs.let_quick_ones_end().await;
            let now = self.now();
            let (content, until) = self.next(now);
            let Some(content) = content else {
                self.wait_for_work(until).await;
                continue;
            };
            if let Err(error) = self.fetch(content, now, until).await {
                self.session.start_over();
                self.failed(&error, now).await;
            }
        }
        if let Some(fetchers) = self.context.fetchers.upgrade() {
            fetchers.resize_team(self.leader.id, &self.assignment);
        }
    }

    /// Looks up the state of logs that are new to this fetcher. Some of them must be created first.
    fn look_up_new_logs(&mut self) {
        // A partition without new records is fetched without a look at its log. If its disk has failed, those fetches
        // would keep it in the ISR.
        let failed_logs = self.context.replicas.failures();
        if std::mem::replace(&mut self.failed_logs, failed_logs) != failed_logs {
            self.assignment.followed.lock().forget_logs();
        }
        let unknown = self.assignment.followed.lock().unknown(self.now());
        for (key, leader_epoch) in unknown {
            let progress = FollowerProgress::EMPTY;
            self.jobs
                .carry_out(key, RequestedPartition { leader_epoch, progress }, Step::LookUp);
        }
    }

    /// The next request, if there is one, and the time at which the one after that is due.
    fn next(&mut self, now: Uptime) -> (Option<FetchContent>, Option<Uptime>) {
        let throttle = &self.context.brokers.throttles.follower;
        let free_at = throttle.free_at(now);
        let mut followed = self.assignment.followed.lock();
        let mut until = followed.until(now);
        let throttled = |(topic_id, index): &PartitionKey| throttle.concerns(*topic_id, *index);
        if followed.hold_back((free_at != now).then_some(throttled), now) {
            until = Some(until.map_or(free_at, |until| until.min(free_at)));
        }
        // With a new session the leader sends everything again.
        if self.jobs.logs.has_missed_response.swap(false, Ordering::Relaxed) {
            self.session.start_over();
        }
        let content = if self.session.can_continue() {
            self.session.continue_with(followed.changes())
        } else {
            self.session.begin(followed.all())
        };
        (content, until)
    }

    /// Waits while there is nothing to fetch: until the partitions change, or until a pause or the throttle ends.
    async fn wait_for_work(&self, until: Option<Uptime>) {
        let changed = self.assignment.changed.notified();
        match until {
            // The reason for the end of the wait does not matter, because the next round checks everything.
            Some(until) => drop(timeout(self.now().until(until), changed).await),
            None => changed.await,
        }
    }

    /// Sends one request and processes the response. An error means that the request has failed as a whole.
    async fn fetch(&mut self, content: FetchContent, now: Uptime, until: Option<Uptime>) -> io::Result<()> {
        let image = self.context.image();
        let config = (self.context.config)();
        let request = self.requester().fetch(&config, content, now, until);
        let version = MetadataVersion::replica_fetch_version;
        let answer = self.leader.ask(&image, &config, version, &request).await?;
        match ErrorCode::from_code(answer.error_code) {
            ErrorCode::None => {}
            // The leader has dropped the session in favour of another one. The next request begins a new session.
            ErrorCode::FetchSessionIdNotFound if request.session_epoch > 0 => {
                self.session = Session::default();
                return Ok(());
            }
            error => return Err(io::Error::other(error.name())),
        }
        self.session.answered(answer.session_id);
        self.failures = 0;
        let lost = self.process_response(answer);
        if !lost.is_empty() {
            self.find_ranges(lost, &image, &config).await?;
        }
        Ok(())
    }

    /// The identity for the next request. The broker epoch is read each time, because it changes if the broker
    /// registers again.
    fn requester(&self) -> FollowerIdentity {
        FollowerIdentity {
            node_id: self.context.node_id,
            broker_epoch: self.broker_epoch.load(Ordering::Relaxed),
        }
    }

    /// Processes a response. Returns the partitions whose requested offset the leader does not have.
    fn process_response(&mut self, response: FetchResponse) -> Vec<(PartitionKey, RequestedPartition)> {
        let mut answers = Vec::new();
        let (mut bytes, mut with_records) = (0, 0);
        for topic in response.responses {
            for data in topic.partitions {
                let key = (topic.topic_id, data.partition_index);
                // Ignores partitions that were not requested.
                if let Some(asked) = self.session.asked(&key).copied() {
                    let size = data.records.as_ref().map_or(0, |records| records.len());
                    bytes += size;
                    with_records += usize::from(size > 0);
                    answers.push(PartitionAnswer { key, asked, data });
                }
            }
        }
        self.context.brokers.replication.bytes_in.add(bytes as u64);
        self.has_load_changed = self.assignment.team.note_response(bytes, with_records, || self.now());
        let apply = || answers.into_iter().filter_map(|answer| self.apply(answer)).collect();
        if bytes > MAX_QUICK_BYTES {
            may_take_long(apply)
        } else {
            apply()
        }
    }

    /// Changes the log of one partition as the response demands. Returns its request if the leader lacks that offset.
    fn apply(
        &mut self,
        PartitionAnswer { key, asked, data }: PartitionAnswer,
    ) -> Option<(PartitionKey, RequestedPartition)> {
        // After an error, the leader sends the offsets again anyway.
        let has_offsets = data.error_code == 0;
        if let Some(theirs) = &data.ottla_leader_log
            && theirs.last_deleted_epoch >= 0
        {
            let (start, last_deleted) = (theirs.start, theirs.last_deleted_epoch);
            let (step, now) = (Step::ConfirmDeleted { start, last_deleted }, self.context.clock.now());
            // After an error, the next step fails, too.
            let _ = self
                .jobs
                .logs
                .with_partition(&key, |partition| partition.take_step(asked.leader_epoch, &step, now));
        }
        let throttle = &self.context.brokers.throttles.follower;
        if let Some(records) = data.records.as_ref().filter(|_| throttle.concerns(key.0, key.1)) {
            let is_catch_up = !records.is_empty() && !self.assignment.followed.lock().is_awaited(&key);
            throttle.copied(records.len() as u64, is_catch_up, self.now());
        }
        let action = self.assignment.followed.lock().read(&key, &asked, data);
        match action {
            NextAction::Step(step) => self.jobs.carry_out(key, asked, step),
            NextAction::Refused(error) => self.jobs.refused(key, asked, error),
            NextAction::Outdated => {
                _ = self
                    .jobs
                    .logs
                    .has_missed_response
                    .fetch_or(has_offsets, Ordering::Relaxed)
            }
            NextAction::OutOfRange => return Some((key, asked)),
        }
        None
    }

    /// Asks the leader for the start and end of its logs, and adjusts the local logs to them.
    async fn find_ranges(
        &mut self,
        lost: Vec<(PartitionKey, RequestedPartition)>,
        image: &Image,
        config: &BrokerConfig,
    ) -> io::Result<()> {
        let mut named: Vec<_> = lost
            .iter()
            .filter_map(|(key, asked)| {
                let topic = image.topic_by_id(key.0)?;
                Some((topic.name.clone(), key.1, asked.leader_epoch))
            })
            .collect();
        named.sort();
        let ends = self.offsets(&named, requests::LATEST, image, config).await?;
        let starts = self.offsets(&named, requests::EARLIEST, image, config).await?;
        for (key, asked) in lost {
            let Some(topic) = image.topic_by_id(key.0) else {
                continue;
            };
            let name = (topic.name.clone(), key.1);
            let unknown = Err(ErrorCode::UnknownTopicOrPartition);
            match [&starts, &ends].map(|offsets| offsets.get(&name).copied().unwrap_or(unknown)) {
                [Ok(start), Ok(end)] => {
                    let (range, skips_tier) = (Range { start, end }, config.follower_fetch_last_tiered_offset());
                    self.jobs.carry_out(key, asked, Step::Adjust { range, skips_tier });
                }
                [Err(error), _] | [_, Err(error)] => self.jobs.refused(key, asked, error),
            }
        }
        Ok(())
    }

    /// Sends ListOffsets for the special timestamp `at`, and returns the offset or the error of each partition.
    async fn offsets(
        &mut self,
        partitions: &[(CompactString, i32, LeaderEpoch)],
        at: i64,
        image: &Image,
        config: &BrokerConfig,
    ) -> io::Result<HashMap<(CompactString, i32), Result<Offset, ErrorCode>>> {
        let request = self.requester().offsets(partitions, at);
        let version = MetadataVersion::replica_list_offsets_version;
        let answer = self.leader.ask(image, config, version, &request).await?;
        let mut found = HashMap::new();
        for topic in answer.topics {
            for partition in topic.partitions {
                let offset = match ErrorCode::from_code(partition.error_code) {
                    ErrorCode::None if partition.offset >= 0 => Ok(partition.offset),
                    ErrorCode::None => Err(ErrorCode::OffsetOutOfRange),
                    error => Err(error),
                };
                found.insert((topic.name.clone(), partition.partition_index), offset);
            }
        }
        Ok(found)
    }

    /// Pauses after a request that was `sent` at that time has failed. The error is logged once, until the leader
    /// answers again.
    async fn failed(&mut self, error: &io::Error, sent: Uptime) {
        if self.failures == 0 {
            self.failing_since = Some(sent);
        }
        // A leader that is starting or has just stopped is no reason for a warning.
        let now = self.now();
        let is_due = |since: &mut Uptime| is_rejection(error) || since.until(now) >= GRACE_PERIOD;
        if self.failing_since.take_if(is_due).is_some() {
            warn!("Cannot replicate from broker {}: {error}", self.leader.id);
        }
        let longest = (self.context.config)().replica_fetch_backoff_ms().into();
        let pause = milliseconds(pause(self.failures, longest));
        self.failures = self.failures.saturating_add(1);
        // Metadata changes do not end the pause, because many arrive while brokers start and stop.
        tokio::time::sleep(pause).await;
    }

    fn now(&self) -> Uptime {
        self.context.clock.uptime()
    }
}
