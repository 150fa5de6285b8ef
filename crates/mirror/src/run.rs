//! A running mirror: it follows the topics and their leaders, and owns the tasks that copy.

use crate::calls::{TargetTopic, check_support};
use crate::compare::Comparison;
use crate::copier::{Assignment, Copier};
use crate::groups::{self, Ends, Group};
use crate::leaders::Leaders;
use crate::partition::{COPY_AGAIN, PartitionCopy, Phase, Suspicion};
use crate::session::SourcePartition;
use crate::topics::{Pair, Survey, Topic, in_the};
use crate::{Settings, acls};
use ottla_client::client::Client;
use ottla_client::client::failure::ClientError;
use ottla_client::client::partitions::TopicPartition;
use ottla_system::locks::Mutex;
use ottla_system::{Instant, Tasks, date, spawn_blocking};
use ottla_types::{ErrorCode, NodeId, Uuid};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicI64, AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

/// While one of them appends, the other fetches.
const COPIERS_PER_BROKER: usize = 2;
/// The size of a fetch. A copier holds its records up to four times: in a growing buffer, converted, and in a request.
const MIN_FETCH_BYTES: usize = 16 << 10;
const MAX_FETCH_BYTES: usize = 2 << 20;
/// Topics, groups, ACLs and schemas are compared this often, unless there are very many.
const INTERVAL: Duration = Duration::from_secs(2);
/// A round does not wait for long for a broker that has died.
const ROUND_TIMEOUT: Duration = Duration::from_secs(3);
const STEP: Duration = Duration::from_millis(500);
const BACKOFF: Duration = Duration::from_millis(200);
/// Errors that last longer are reported.
const PATIENCE_MS: i64 = 10_000;

/// A partition that is mirrored.
pub(crate) struct Mirrored {
    pub name: TopicPartition,
    source_id: Uuid,
    pub target: TargetTopic,
    /// These follow the source's configs.
    retention_ms: AtomicI64,
    is_compacted: AtomicBool,
    pub copy: Mutex<PartitionCopy>,
}

impl Mirrored {
    pub fn retention_ms(&self) -> i64 {
        self.retention_ms.load(Ordering::Relaxed)
    }
}

/// What all tasks of a mirror share. No lock is taken while another one is held, except `to_compare` under a `copy`.
pub struct Shared {
    pub(crate) settings: Arc<Settings>,
    partitions: Mutex<Arc<BTreeMap<TopicPartition, Arc<Mirrored>>>>,
    pub(crate) stopped_topics: AtomicU64,
    pub(crate) fetch_bytes: AtomicI32,
    pub(crate) copied_bytes: AtomicU64,
    pub(crate) copied_offsets: AtomicI64,
    pub(crate) leaders_changed: Notify,
    /// Has each partition at most once. They take turns, because a comparison needs memory.
    to_compare: Mutex<VecDeque<Arc<Mirrored>>>,
    comparison_due: Notify,
}

impl Shared {
    pub(crate) fn partitions(&self) -> Arc<BTreeMap<TopicPartition, Arc<Mirrored>>> {
        self.partitions.lock().clone()
    }

    pub(crate) fn compare(&self, partition: Arc<Mirrored>) {
        self.to_compare.lock().push_back(partition);
        self.comparison_due.notify_one();
    }

    /// A partition is left out until its end is known.
    pub(crate) fn ends(&self) -> Ends {
        let partitions = self.partitions();
        let ends = partitions.iter().filter_map(|(name, partition)| {
            let copy = partition.copy.lock();
            (copy.copied.end > 0 || copy.phase == Phase::Copying).then(|| (name.clone(), copy.copied.end))
        });
        ends.collect()
    }
}

/// The sums over all partitions.
#[derive(Clone, Copy, Debug, Default)]
pub struct Progress {
    pub partitions: usize,
    /// Stopped partitions and topics. They do not count for the lag.
    pub stopped: u64,
    /// Partitions that wait for a cluster or for a comparison.
    pub waiting: usize,
    /// In offsets.
    pub lag: i64,
    /// These two count since the start of this process.
    pub copied_offsets: i64,
    pub copied_bytes: u64,
}

/// Dropping this ends all its tasks.
pub struct Mirror {
    pub(crate) source: Leaders,
    pub(crate) target: Leaders,
    pub shared: Arc<Shared>,
    pub(crate) survey: Survey,
    /// What the target has refused in the last round, and whether that round has changed anything.
    pub(crate) refusals: Vec<String>,
    pub(crate) is_settled: bool,
    survey_at: Instant,
    copiers: BTreeMap<(NodeId, usize), (Assignment, Tasks<()>)>,
    background: Tasks<()>,
}

impl Mirror {
    /// Fails if a cluster cannot be used. Later errors are only reported.
    pub async fn start(mut source: Client, mut target: Client, settings: Arc<Settings>) -> Result<Mirror, ClientError> {
        let survey = Survey::new(&mut source, &mut target, &settings).await?;
        if let Some(topic) = survey.pairs.keys().next() {
            check_support(&mut target, topic, "A mirror").await?;
        }
        let shared = Arc::new(Shared {
            settings,
            partitions: Mutex::default(),
            stopped_topics: AtomicU64::new(0),
            fetch_bytes: AtomicI32::new(0),
            copied_bytes: AtomicU64::new(0),
            copied_offsets: AtomicI64::new(0),
            leaders_changed: Notify::new(),
            to_compare: Mutex::default(),
            comparison_due: Notify::new(),
        });
        let mut background = Tasks::new();
        background.spawn(compare_in_turn(shared.clone(), source.another(), target.another()));
        Ok(Mirror {
            source: Leaders::new(source),
            target: Leaders::new(target),
            shared,
            survey,
            refusals: Vec::new(),
            is_settled: false,
            survey_at: Instant::now(),
            copiers: BTreeMap::new(),
            background,
        })
    }

    /// From now on, groups, ACLs and schemas are copied, too.
    pub fn follow_the_rest(&mut self) {
        let (shared, mut source, mut target) = (
            self.shared.clone(),
            self.source.client.another(),
            self.target.client.another(),
        );
        source.set_timeout(ROUND_TIMEOUT);
        target.set_timeout(ROUND_TIMEOUT);
        self.background.spawn(async move {
            loop {
                let began = Instant::now();
                // Without mirrored topics, this process may have been forgotten.
                if shared.partitions().is_empty() {
                    sleep(BACKOFF).await;
                    continue;
                }
                let (_, failures) = copy_the_rest(&shared, &mut source, &mut target).await;
                failures
                    .into_iter()
                    .for_each(|failure| shared.settings.messages.once(failure));
                sleep(pause_after(began)).await;
            }
        });
    }

    /// Whether the target has all chosen topics, and none of them is a mirror.
    pub fn has_nothing_to_copy(&self) -> bool {
        let is_writable = |pair: &Pair| matches!(pair, Pair::Writable);
        !self.survey.pairs.is_empty() && self.survey.pairs.values().all(is_writable)
    }

    /// Looks after topics and leaders, and waits a moment. Call this again and again.
    pub async fn step(&mut self) -> Progress {
        let has_changed =
            Instant::now() < self.survey_at && timeout(STEP, self.shared.leaders_changed.notified()).await.is_ok();
        let mut result = Ok(());
        if Instant::now() >= self.survey_at {
            result = self.follow_topics().await;
        } else if has_changed {
            result = self.follow_leaders().await;
            sleep(BACKOFF).await;
        }
        if let Err(failure) = result {
            self.shared.settings.messages.once(format!("{failure}. Trying again."));
        }
        self.progress()
    }

    pub(crate) async fn follow_topics(&mut self) -> Result<(), ClientError> {
        let (began, settings) = (Instant::now(), self.shared.settings.clone());
        (self.survey_at, self.is_settled) = (began + INTERVAL, false);
        self.survey = Survey::new(&mut self.source.client, &mut self.target.client, &settings).await?;
        self.replace_partitions();
        self.follow_leaders().await?;
        let outcomes = self
            .survey
            .follow(&mut self.target.client, &settings)
            .await
            .map_err(|failure| in_the("target", &failure))?;
        self.is_settled = outcomes.is_empty();
        let has_changed = outcomes.iter().any(|(_, outcome)| outcome.is_ok());
        self.survey_at = Instant::now() + if has_changed { BACKOFF } else { pause_after(began) };
        let refusals = outcomes.into_iter().filter_map(|(topic, outcome)| {
            Some(format!(
                "The target refuses to create or change {topic}: {}",
                outcome.err()?
            ))
        });
        self.refusals = refusals.collect();
        let notes = self.survey.pairs.iter().filter_map(|(name, pair)| note(name, pair));
        notes
            .chain(self.refusals.clone())
            .for_each(|note| settings.messages.once(note));
        Ok(())
    }

    /// A partition keeps its state as long as both its topics stay the same.
    fn replace_partitions(&self) {
        let before = self.shared.partitions();
        let mut partitions = BTreeMap::new();
        for (source, target) in self.survey.mirrored() {
            for name in target.partitions() {
                let known = before
                    .get(&name)
                    .filter(|known| known.source_id == source.id && known.target == target.as_target());
                let partition = known.cloned().unwrap_or_else(|| new_partition(&name, source, target));
                partition
                    .retention_ms
                    .store(source.configs.delete_retention_ms(), Ordering::Relaxed);
                partition
                    .is_compacted
                    .store(source.configs.is_compacted(), Ordering::Relaxed);
                partitions.insert(name, partition);
            }
        }
        *self.shared.partitions.lock() = Arc::new(partitions);
        let stopped = self
            .survey
            .pairs
            .values()
            .filter(|pair| matches!(pair, Pair::Stopped(_)));
        self.shared
            .stopped_topics
            .store(stopped.count() as u64, Ordering::Relaxed);
    }

    /// Replaces the copiers whose partitions or leader epochs have changed.
    async fn follow_leaders(&mut self) -> Result<(), ClientError> {
        let assignments = self.assign().await.map_err(|failure| in_the("source", &failure))?;
        let settings = &self.shared.settings;
        let per_second = settings.rate.bytes_per_second.map_or(usize::MAX, |rate| rate as usize);
        let share = (settings.memory / 6).min(per_second / 2) / assignments.len().max(1);
        self.shared
            .fetch_bytes
            .store(share.clamp(MIN_FETCH_BYTES, MAX_FETCH_BYTES) as i32, Ordering::Relaxed);
        let is_same = |old: &Assignment, new: &Assignment| {
            old.len() == new.len()
                && old
                    .iter()
                    .zip(new)
                    .all(|(old, new)| old.0 == new.0 && Arc::ptr_eq(&old.1, &new.1))
        };
        // All old tasks must have ended before a new one touches their partitions.
        for (key, (old, mut task)) in std::mem::take(&mut self.copiers) {
            if assignments.get(&key).is_some_and(|new| is_same(&old, new)) {
                self.copiers.insert(key, (old, task));
            } else {
                task.shutdown().await;
            }
        }
        for (key @ (broker, _), assignment) in assignments {
            self.copiers.entry(key).or_insert_with(|| {
                let (source, target) = (self.source.client.another(), self.target.client.another());
                let mut task = Tasks::new();
                task.spawn(Copier::new(self.shared.clone(), broker, assignment.clone(), source, target).run());
                (assignment, task)
            });
        }
        Ok(())
    }

    async fn assign(&mut self) -> Result<BTreeMap<(NodeId, usize), Assignment>, ClientError> {
        let partitions = self.shared.partitions();
        let names = partitions.keys().map(|name| name.topic.as_str()).collect();
        let mut by_leader: BTreeMap<NodeId, Assignment> = BTreeMap::new();
        for topic in self.source.client.topics("describeTopics", Some(&names)).await?.topics {
            for led in &topic.partitions {
                let name = TopicPartition::new(topic.name.as_deref().unwrap_or_default(), led.partition_index);
                let Some(partition) = partitions
                    .get(&name)
                    .filter(|partition| partition.source_id == topic.topic_id)
                else {
                    continue;
                };
                if led.leader_id < 0 {
                    partition
                        .copy
                        .lock()
                        .failed("the source: The partition has no leader.".into(), date());
                    self.shared.leaders_changed.notify_one();
                    continue;
                }
                let source = SourcePartition {
                    name,
                    topic_id: topic.topic_id,
                    leader_epoch: led.leader_epoch,
                };
                by_leader
                    .entry(led.leader_id)
                    .or_default()
                    .push((source, partition.clone()));
            }
        }
        let mut assignments: BTreeMap<_, Assignment> = BTreeMap::new();
        for (leader, mut led) in by_leader {
            led.sort_by(|(one, _), (other, _)| one.name.cmp(&other.name));
            for (at, partition) in led.into_iter().enumerate() {
                assignments
                    .entry((leader, at % COPIERS_PER_BROKER))
                    .or_default()
                    .push(partition);
            }
        }
        Ok(assignments)
    }

    /// Also reports the partitions that have stopped or wait for long.
    fn progress(&self) -> Progress {
        let shared = &self.shared;
        let mut progress = Progress {
            stopped: shared.stopped_topics.load(Ordering::Relaxed),
            copied_offsets: shared.copied_offsets.load(Ordering::Relaxed),
            copied_bytes: shared.copied_bytes.load(Ordering::Relaxed),
            ..Progress::default()
        };
        let (mut messages, now) = (Vec::new(), date());
        for (name, partition) in shared.partitions().iter() {
            let copy = partition.copy.lock();
            progress.partitions += 1;
            if let Phase::Stopped(reason) = &copy.phase {
                progress.stopped += 1;
                messages.push(format!("{name} has stopped: {reason}"));
                continue;
            }
            progress.lag += copy.lag();
            progress.waiting += usize::from(copy.is_waiting());
            let lasting = copy.failure.as_ref().filter(|(since, _)| now - since > PATIENCE_MS);
            messages.extend(lasting.map(|(_, error)| format!("{name} waits for {error}")));
        }
        messages
            .into_iter()
            .for_each(|message| shared.settings.messages.once(message));
        progress
    }
}

fn new_partition(name: &TopicPartition, source: &Topic, target: &Topic) -> Arc<Mirrored> {
    Arc::new(Mirrored {
        name: name.clone(),
        source_id: source.id,
        target: target.as_target(),
        retention_ms: AtomicI64::new(0),
        is_compacted: AtomicBool::new(false),
        copy: Mutex::default(),
    })
}

/// What the user should know about a topic.
pub(crate) fn note(name: &str, pair: &Pair) -> Option<String> {
    match pair {
        Pair::New { source } | Pair::Mirrored { source, .. } => {
            let dropped = source.configs.dropped();
            (!dropped.is_empty()).then(|| format!("These configs of {name} are not copied: {}", dropped.join(", ")))
        }
        Pair::Promoting { .. } => Some(format!(
            "{name} is being promoted. If that was interrupted, promote it again."
        )),
        Pair::Writable => Some(format!(
            "{name} is not copied: in the target it was promoted, or never was a mirror."
        )),
        Pair::Stopped(reason) => Some(format!("{name} has stopped: {reason}")),
    }
}

/// Rounds keep the clusters busy for about a tenth of the time at most.
fn pause_after(began: Instant) -> Duration {
    (began.elapsed() * 10).clamp(INTERVAL, 15 * INTERVAL)
}

/// Copies groups, ACLs and schemas once. Returns the groups, and what has failed.
pub(crate) async fn copy_the_rest(
    shared: &Shared,
    source: &mut Client,
    target: &mut Client,
) -> (Vec<Group>, Vec<String>) {
    let settings = &shared.settings;
    let mut failures = Vec::new();
    let owned = settings.clone();
    match spawn_blocking(move || owned.copy_schemas.as_ref().map(|copy| copy())).await {
        Ok(Some(Ok(messages))) => messages.into_iter().for_each(|message| settings.messages.once(message)),
        Ok(Some(Err(failure))) => failures.push(format!("The schemas cannot be copied: {failure}")),
        Ok(None) | Err(_) => {}
    }
    if settings.copies_acls {
        match acls::copy(source, target).await {
            Ok(0) => {}
            Ok(count) => settings.messages.once(format!("Copied {count} ACL(s).")),
            Err(failure) => failures.push(format!("The ACLs cannot be copied. {failure}")),
        }
    }
    let groups = groups::follow(source, target, settings, &shared.ends(), true)
        .await
        .unwrap_or_else(|failure| {
            failures.push(format!("The groups cannot be listed. {failure}"));
            Vec::new()
        });
    groups
        .iter()
        .filter_map(Group::warning)
        .for_each(|warning| settings.messages.once(warning));
    (groups, failures)
}

/// Settles the suspicions of the copiers.
async fn compare_in_turn(shared: Arc<Shared>, source: Client, target: Client) {
    let (mut source, mut target) = (Leaders::new(source), Leaders::new(target));
    loop {
        let Some(partition) = shared.to_compare.lock().pop_front() else {
            shared.comparison_due.notified().await;
            continue;
        };
        let Phase::Comparing(suspicion) = partition.copy.lock().phase else {
            continue;
        };
        let began_at = date();
        let mut comparison = Comparison {
            source: &mut source,
            target: &mut target,
            settings: &shared.settings,
            partition: &partition.name,
            is_compacted: suspicion == Suspicion::OldGap || partition.is_compacted.load(Ordering::Relaxed),
        };
        let verdict = settle(&mut comparison, suspicion).await;
        let mut copy = partition.copy.lock();
        match verdict {
            Ok(None) => copy.is_equal(partition.retention_ms(), began_at, date()),
            Ok(Some(reason)) => copy.phase = Phase::Stopped(format!("{reason} {COPY_AGAIN}")),
            Err(failure) if failure.code == ErrorCode::CorruptMessage => {
                copy.phase = Phase::Stopped(failure.to_string())
            }
            Err(failure) => {
                copy.failed(format!("a comparison: {failure}"), date());
                copy.phase = Phase::Unlocated;
            }
        }
    }
}

/// Returns why the partition must stop, if it must.
async fn settle(comparison: &mut Comparison<'_>, suspicion: Suspicion) -> Result<Option<String>, ClientError> {
    let late = "Probably compaction has removed a tombstone or a marker before it was copied. Raise \
                delete.retention.ms in the source.";
    let Suspicion::OtherBatch(from) = suspicion else {
        let compared = comparison.run(0).await?;
        let forgotten = compared
            .forgotten_transaction
            .map(|first| format!("The source has nothing left of the transaction that began at offset {first}."));
        return Ok(compared
            .difference
            .or(forgotten)
            .map(|difference| format!("{difference} {late}")));
    };
    let mut compared = comparison.run(from).await?;
    if compared.difference.is_none() && compared.equal == 0 && comparison.is_compacted {
        compared = comparison.run(0).await?;
    }
    let cause = if comparison.is_compacted {
        "The source was truncated, or has removed a tombstone before it was copied."
    } else {
        "The source was truncated or created again."
    };
    Ok(compared.difference.map(|difference| format!("{difference} {cause}")))
}
