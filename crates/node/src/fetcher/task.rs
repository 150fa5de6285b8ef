//! One fetcher: fetches partitions from one leader, and changes their logs as the responses demand.
//!
//! Each round looks up the logs of new partitions, sends one Fetch request, and processes its response. An error of a
//! partition pauses only that partition. If the whole request fails, the fetcher pauses and begins a new fetch session.
//! New partitions wait for the response to the current request (`replication/awaited_followers.rs`).

use crate::fetcher::followed::{Key, NextAction, Range, RequestedPartition, Reset, pause};
use crate::fetcher::requests::FollowerIdentity;
use crate::fetcher::session::{FetchContent, Session};
use crate::fetcher::{Assignment, FetcherContext, FetcherKey, requests};
use crate::replication::follower::FollowerProgress;
use crate::replication::partition::Partition;
use compact_str::CompactString;
use ottla_client::peers::broker::RemoteBroker;
use ottla_config::BrokerConfig;
use ottla_decisions::metadata::{Image, MetadataVersion};
use ottla_messages::fetch_response::{FetchResponse, PartitionData};
use ottla_messages::list_offsets_response::ListOffsetsResponse;
use ottla_records::validate::Rejection;
use ottla_system::blocking::{may_block, may_take_long};
use ottla_types::clock::{Uptime, milliseconds};
use ottla_types::{ErrorCode, LeaderEpoch, Offset};
use std::collections::HashMap;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use tokio::time::timeout;
use tracing::{info, warn};

/// If a response has more bytes of records, it is processed as blocking work, so that the other tasks of this thread
/// move to another thread.
const MUCH: usize = 64 << 10;
/// Time limit for looking up or creating logs between two requests. Thousands would stop the replication of the others.
const MAX_SETUP_MS: i64 = 10;
/// Number of failures before a problem is logged. A few are normal, because brokers learn of a metadata change at
/// different times.
const PASSING: u32 = 10;

/// A task that follows one leader.
pub struct Fetcher {
    around: Arc<FetcherContext>,
    post: Arc<Assignment>,
    leader: RemoteBroker,
    session: Session,
    broker_epoch: Arc<AtomicI64>,
    /// How many requests to the leader have failed in a row.
    failures: u32,
    /// Value of `Replicas::failures` when the logs were looked up.
    failed_logs: usize,
}

/// What was requested for a partition, and the response.
struct PartitionAnswer {
    key: Key,
    asked: RequestedPartition,
    data: PartitionData,
}

impl Fetcher {
    pub fn new(
        around: Arc<FetcherContext>,
        post: Arc<Assignment>,
        (leader, number): FetcherKey,
        broker_epoch: Arc<AtomicI64>,
    ) -> Fetcher {
        let client_id = format!("broker-{}-fetcher-{number}", around.node_id);
        Fetcher {
            around,
            post,
            leader: RemoteBroker::new(leader, client_id),
            session: Session::default(),
            broker_epoch,
            failures: 0,
            failed_logs: 0,
        }
    }

    /// Fetches until the task is aborted.
    pub async fn run(mut self) {
        loop {
            self.look();
            let now = self.now();
            let (questions, until) = self.next(now);
            let Some(questions) = questions else {
                self.rest(until).await;
                continue;
            };
            if let Err(error) = self.fetch(questions, now, until).await {
                self.session.start_over();
                self.failed(&error).await;
            }
        }
    }

    /// Looks up the state of logs that are new to this fetcher. Some of them must be created first.
    fn look(&mut self) {
        // A partition without new records is fetched without a look at its log. If its disk has failed, those fetches
        // would keep it in the ISR.
        let failed_logs = self.around.replicas.failures();
        if std::mem::replace(&mut self.failed_logs, failed_logs) != failed_logs {
            self.post.followed.lock().forget_logs();
        }
        let began = self.now();
        let unknown = self.post.followed.lock().unknown(began);
        for (key, epoch) in unknown {
            if self.is_only_planned(&key) {
                self.post.followed.lock().found(&key, epoch, FollowerProgress::EMPTY);
                continue;
            }
            match self.act(&key, |partition| partition.follower_progress(epoch)) {
                Ok(progress) => self.post.followed.lock().found(&key, epoch, progress),
                failed => self.settle(&key, epoch, failed),
            }
            if self.now() - began > MAX_SETUP_MS {
                break;
            }
        }
    }

    /// Whether this is a new partition without a log. It is fetched like an empty log, and needs none until records come.
    fn is_only_planned(&self, key: &Key) -> bool {
        let planned = self.around.replicas.get_planned(key.0, key.1);
        planned.is_some_and(|planned| planned.plan.is_new_on(self.around.node_id))
    }

    /// The next request, if there is one, and the time at which the one after that is due.
    fn next(&mut self, now: Uptime) -> (Option<FetchContent>, Option<Uptime>) {
        let throttle = &self.around.brokers.throttles.follower;
        let free_at = throttle.free_at(now);
        let mut followed = self.post.followed.lock();
        let mut until = followed.until(now);
        if free_at == now {
            followed.hold_back_none();
        } else if followed.hold_back(|(topic_id, index)| throttle.concerns(*topic_id, *index)) {
            until = Some(until.map_or(free_at, |until| until.min(free_at)));
        }
        let questions = if self.session.can_continue() {
            self.session.continue_with(followed.changes())
        } else {
            self.session.begin(followed.all())
        };
        (questions, until)
    }

    /// Waits while there is nothing to fetch: until the partitions change, or until a pause or the throttle ends.
    async fn rest(&self, until: Option<Uptime>) {
        let changed = self.post.changed.notified();
        match until {
            // The reason for the end of the wait does not matter, because the next round checks everything.
            Some(until) => drop(timeout(self.now().until(until), changed).await),
            None => changed.await,
        }
    }

    /// Sends one request and processes the response. An error means that the request has failed as a whole.
    async fn fetch(&mut self, questions: FetchContent, now: Uptime, until: Option<Uptime>) -> io::Result<()> {
        let image = self.around.image();
        let config = (self.around.config)();
        let request = self.requester().fetch(&config, questions, now, until);
        let version = MetadataVersion::replica_fetch_version;
        let answer: FetchResponse = self.leader.ask(&image, &config, version, &request).await?;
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
        let lost = self.take_in(answer);
        if !lost.is_empty() {
            self.find_ranges(lost, &image, &config).await?;
        }
        Ok(())
    }

    /// The identity for the next request. The broker epoch is read each time, because it changes if the broker
    /// registers again.
    fn requester(&self) -> FollowerIdentity {
        FollowerIdentity {
            node_id: self.around.node_id,
            broker_epoch: self.broker_epoch.load(Ordering::Relaxed),
        }
    }

    /// Processes a response. Returns the partitions whose requested offset the leader does not have.
    fn take_in(&mut self, response: FetchResponse) -> Vec<(Key, RequestedPartition)> {
        let mut answers = Vec::new();
        let mut bytes = 0;
        for topic in response.responses {
            for data in topic.partitions {
                let key = (topic.topic_id, data.partition_index);
                // Ignores partitions that were not requested.
                if let Some(asked) = self.session.asked(&key).copied() {
                    bytes += data.records.as_ref().map_or(0, |records| records.len());
                    answers.push(PartitionAnswer { key, asked, data });
                }
            }
        }
        let mut lost = Vec::new();
        let mut outdated = false;
        let mut first_creation = None;
        let mut may_create = || self.now() - *first_creation.get_or_insert(self.now()) <= MAX_SETUP_MS;
        let act = || {
            for PartitionAnswer { key, asked, data } in answers {
                // After an error, the leader sends the offsets again anyway.
                let has_offsets = data.error_code == 0;
                if let Some(theirs) = &data.ottla_leader_log
                    && theirs.last_deleted_epoch >= 0
                {
                    // After an error, the next step fails, too.
                    let _ = self.act(&key, |partition| {
                        partition.confirm_deleted(asked.leader_epoch, theirs.start, theirs.last_deleted_epoch)
                    });
                }
                let meaning = self.post.followed.lock().read(&key, &asked, data);
                let is_planned = asked.progress.end == 0 && self.is_only_planned(&key);
                match meaning {
                    NextAction::Refused(error) if is_planned => {
                        self.settle(&key, asked.leader_epoch, Err(Rejection::new(error, error.name())));
                    }
                    // The leader sends records again that were not appended.
                    NextAction::Append(fetched) if is_planned && (fetched.records.is_empty() || !may_create()) => {
                        self.settle(&key, asked.leader_epoch, Ok(asked.progress));
                    }
                    NextAction::Outdated => outdated |= has_offsets,
                    NextAction::OutOfRange => lost.push((key, asked)),
                    meaning => outdated |= !self.apply_response(&key, &asked, meaning),
                }
            }
        };
        if bytes > MUCH {
            may_take_long(act)
        } else {
            act()
        }
        if outdated {
            // The leader assumes that this replica knows what it has just sent. With a new session it sends everything
            // again.
            self.session.start_over();
        }
        lost
    }

    /// Changes the log of one partition as the response demands. A response that should have changed the log but did
    /// not counts as a failure, because the same request would otherwise be repeated without a pause. Returns `false` if the
    /// response came too late for its leader epoch.
    fn apply_response(&self, key: &Key, asked: &RequestedPartition, meaning: NextAction) -> bool {
        let epoch = asked.leader_epoch;
        let now = self.around.clock.now();
        let throttle = &self.around.brokers.throttles.follower;
        let done = self.act(key, |partition| match meaning {
            NextAction::Append(ref fetched) => {
                let progress = partition.append_fetched(epoch, fetched, now)?;
                if throttle.concerns(key.0, key.1) {
                    throttle.copied(fetched.records.len() as u64, self.now());
                }
                if fetched.records.is_empty() || progress.end != asked.progress.end {
                    Ok(progress)
                } else {
                    Err(Rejection::new(
                        ErrorCode::CorruptMessage,
                        "the leader sent only a part of a batch",
                    ))
                }
            }
            NextAction::Cut(diverging) => {
                let progress = may_take_long(|| partition.cut_diverging(epoch, diverging, now))?;
                log_truncation(partition, &asked.progress, &progress);
                if progress != asked.progress {
                    Ok(progress)
                } else {
                    Err(Rejection::new(
                        ErrorCode::UnknownServerError,
                        "the leader's epochs are inconsistent",
                    ))
                }
            }
            NextAction::Compare(question) => match partition.answer_comparison(epoch, question)? {
                progress if progress != asked.progress => Ok(progress),
                _ => Err(Rejection::new(ErrorCode::NotLeaderOrFollower, "it does not serve yet")),
            },
            NextAction::CopyAgain => may_take_long(|| partition.copy_again(epoch, now)),
            NextAction::Tiered => may_take_long(|| partition.start_after_tier(epoch, now)),
            NextAction::Refused(error) => Err(Rejection::new(error, error.name())),
            NextAction::Outdated | NextAction::OutOfRange => partition.follower_progress(epoch),
        });
        let is_late = matches!(meaning, NextAction::Append(_))
            && matches!(&done, Err(rejection) if rejection.code == ErrorCode::FencedLeaderEpoch);
        match done {
            // This is no progress, so the pauses keep growing.
            Ok(progress) if matches!(meaning, NextAction::Compare(..)) => {
                self.post.followed.lock().found(key, epoch, progress)
            }
            done => self.settle(key, epoch, done),
        }
        !is_late
    }

    /// Runs `act` on a partition. A panic counts as an error of this partition, so that the others continue.
    fn act(
        &self,
        key: &Key,
        act: impl FnOnce(&Partition) -> Result<FollowerProgress, Rejection>,
    ) -> Result<FollowerProgress, Rejection> {
        let act_alone = || {
            // After a change of `num.replica.fetchers`, two fetchers know this log in the same leader epoch. The old one could
            // remove what the new one has copied. So it checks under the claim that it has not been replaced.
            let partition = self.partition(key)?;
            match partition.claim_for_fetcher() {
                Some(_claim) if !self.post.is_retired.load(Ordering::Acquire) => act(&partition),
                _ => Err(Rejection::new(
                    ErrorCode::FencedLeaderEpoch,
                    "another fetcher has its log",
                )),
            }
        };
        catch_unwind(AssertUnwindSafe(|| may_block(act_alone)))
            .unwrap_or_else(|_| Err(Rejection::new(ErrorCode::UnknownServerError, "it broke off")))
    }

    /// Finds the local replica, and creates its log if it is only planned.
    fn partition(&self, key: &Key) -> Result<Arc<Partition>, Rejection> {
        let found = self.around.replicas.find(&self.around.image(), key.0, key.1);
        found.map_err(|error| Rejection::new(error, "this broker has no log for the partition"))
    }

    /// Stores the new state of a log, or pauses the partition after a failure. A series of failures is logged at most
    /// once.
    fn settle(&self, key: &Key, epoch: LeaderEpoch, done: Result<FollowerProgress, Rejection>) {
        let rejection = match done {
            Ok(progress) => return self.post.followed.lock().done(key, epoch, progress),
            Err(rejection) => rejection,
        };
        let longest = (self.around.config)().replica_fetch_backoff_ms().into();
        let failures = self.post.followed.lock().failed(key, epoch, self.now(), longest);
        let told_at = if passes(rejection.code) { PASSING } else { 1 };
        // A stalled disk is logged once for all its partitions.
        if failures == told_at && !self.around.replicas.is_suspended(*key) {
            let name = self.name(key);
            let leader = self.leader.id;
            warn!("{name} does not follow broker {leader}: {}", rejection.message);
        }
    }

    fn name(&self, key: &Key) -> String {
        let image = self.around.image();
        let topic = image.topic_by_id(key.0).map(|topic| topic.name.clone());
        format!("{}-{}", topic.unwrap_or_default(), key.1)
    }

    /// Asks the leader for the start and end of its logs, and adjusts the local logs to them.
    async fn find_ranges(
        &mut self,
        lost: Vec<(Key, RequestedPartition)>,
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
            let found = |of: &HashMap<_, Result<Offset, ErrorCode>>| {
                let found = of
                    .get(&name)
                    .copied()
                    .unwrap_or(Err(ErrorCode::UnknownTopicOrPartition));
                found.map_err(|error| Rejection::new(error, error.name()))
            };
            let range = found(&starts).and_then(|start| {
                Ok(Range {
                    start,
                    end: found(&ends)?,
                })
            });
            let epoch = asked.leader_epoch;
            let now = self.around.clock.now();
            let done = self.act(&key, |partition| {
                let range = range?;
                if asked.progress.is_start_unchecked {
                    return may_take_long(|| partition.check_start(epoch, range.start, now));
                }
                let progress = match range.reset(asked.progress.end) {
                    Reset::CutTo(offset) => may_take_long(|| partition.cut(epoch, offset, now))?,
                    // A new replica need not copy what is in remote storage (KIP-1023).
                    Reset::StartAt(_)
                        if asked.progress.end == 0
                            && config.follower_fetch_last_tiered_offset()
                            && partition.tiered_log().is_some() =>
                    {
                        return may_take_long(|| partition.start_after_tier(epoch, now));
                    }
                    Reset::StartAt(offset) => may_take_long(|| partition.start_over(epoch, offset, now))?,
                    Reset::AskAgain if asked.progress.has_unusable_epochs(epoch) => {
                        return may_take_long(|| partition.doubt_epochs(epoch));
                    }
                    Reset::AskAgain => {
                        return Err(Rejection::new(
                            ErrorCode::OffsetOutOfRange,
                            "the leader has that offset by now",
                        ));
                    }
                };
                log_truncation(partition, &asked.progress, &progress);
                Ok(progress)
            });
            self.settle(&key, epoch, done);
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
        let answer: ListOffsetsResponse = self.leader.ask(image, config, version, &request).await?;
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

    /// Pauses after a failed request. The error is logged once, until the leader answers again.
    async fn failed(&mut self, error: &io::Error) {
        // The second failure in a row is the one that is logged, so a single lost connection causes no warning.
        if self.failures == 1 {
            warn!("Broker {} cannot be followed: {error}", self.leader.id);
        }
        let longest = (self.around.config)().replica_fetch_backoff_ms().into();
        let pause = milliseconds(pause(self.failures, longest));
        self.failures = self.failures.saturating_add(1);
        // Metadata changes do not end the pause, because many arrive while brokers start and stop.
        tokio::time::sleep(pause).await;
    }

    fn now(&self) -> Uptime {
        self.around.clock.uptime()
    }
}

/// Whether an error usually disappears by itself, because brokers learn of a metadata change at different times.
fn passes(error: ErrorCode) -> bool {
    matches!(
        error,
        ErrorCode::NotLeaderOrFollower
            | ErrorCode::FencedLeaderEpoch
            | ErrorCode::UnknownLeaderEpoch
            | ErrorCode::UnknownTopicOrPartition
            | ErrorCode::UnknownTopicId
            | ErrorCode::OffsetOutOfRange
            | ErrorCode::OffsetMovedToTieredStorage
            // Reported by the code that handles failed log dirs.
            | ErrorCode::KafkaStorageError
    )
}

/// Logs a truncation. It is a warning if committed records are lost, as after an unclean leader election.
fn log_truncation(partition: &Partition, before: &FollowerProgress, after: &FollowerProgress) {
    let name = format!("{}-{}", partition.topic, partition.index);
    let (from, to) = (before.end, after.end);
    if after.end < before.high_watermark {
        warn!(
            "{name} is truncated from offset {from} to {to}, and loses committed records that its leader does not have"
        );
    } else if after.end != before.end {
        info!("{name} is truncated from offset {from} to {to}, where it diverges from its leader");
    }
}
