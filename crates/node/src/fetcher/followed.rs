//! The partitions that one fetcher follows: the progress of each, the next request, and what a response means.
//!
//! This file does no I/O: the clock is an argument, and the caller that changes a log reports its new state.
//!
//! A partition is fetched only while the state of its log is known. After a new leader epoch or a failure that state is
//! dropped, and the task has to look it up again (`unknown`, then `found`). Neither is it fetched while a job
//! works on its log.

use crate::replication::fetch_tags::Question;
use crate::replication::follower::{Diverging, Fetched, FollowerProgress, Readiness, Step};
use crate::replication::partition::Writer;
use ottla_messages::fetch_response::PartitionData;
use ottla_messages::writer::Records;
use ottla_types::clock::Uptime;
use ottla_types::{Backoff, ErrorCode, LeaderEpoch, Offset, PartitionKey};
use std::collections::{BTreeSet, HashMap};

/// Pause after the first failure. The maximum is `replica.fetch.backoff.ms`.
const FIRST_PAUSE_MS: u64 = 25;

/// Maximum number of partitions that one request adds to a session, so that they do not delay the others for long.
const MAX_ADDED: usize = 250;

/// While jobs run, a request waits for a quarter of the latest job's age, within these limits. A partition can return
/// to the session only with the next request.
const MIN_JOB_WAIT_MS: i64 = 1;
const MAX_JOB_WAIT_MS: i64 = 50;

/// For this long after an append to a saturated disk, partitions catch up one after the other.
const ONE_AT_A_TIME_MS: i64 = 3_000;

/// Numbers the jobs of a fetcher.
pub type JobId = u64;

const AT_ONCE: Uptime = Uptime(i64::MIN);

/// What was requested for one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestedPartition {
    pub leader_epoch: LeaderEpoch,
    /// The state of the log when the request was built. Its end is the fetch offset.
    pub progress: FollowerProgress,
}

/// What to do after a response for one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NextAction {
    /// The partition's leader epoch or log end offset has changed since the request.
    Outdated,
    Step(Step),
    /// The leader does not have the requested offset. The start and end of its log tell what to do.
    OutOfRange,
    /// Any other error. The partition is paused and tried again.
    Refused(ErrorCode),
}

/// One partition that is followed.
struct FollowedPartition {
    leader_epoch: LeaderEpoch,
    /// State of the log; `None` until it was looked up.
    progress: Option<FollowerProgress>,
    /// High watermark in the leader's last response.
    committed: Option<Offset>,
    /// Whether the metadata has this replica in the ISR.
    is_in_isr: bool,
    /// Whether the log has reached `committed` since the replica has left the ISR. From then on the leader may wait
    /// for it, even if it falls behind again.
    has_caught_up: bool,
    /// When the log is looked up, if its state is unknown.
    due: Uptime,
    /// Number of failures in a row.
    failures: u32,
    /// Number of the response that last brought records (`Followed::responses_with_records`).
    served: u64,
    /// The latest value of `Followed::saturations` with which it has appended, and with which its disk was saturated.
    appended_in: u32,
    saturated_in: u32,
}

impl FollowedPartition {
    fn asked(&self) -> Option<RequestedPartition> {
        let leader_epoch = self.leader_epoch;
        self.progress
            .map(|progress| RequestedPartition { leader_epoch, progress })
    }

    /// Whether commits may wait for this replica.
    fn is_awaited(&self) -> bool {
        self.is_in_isr || self.has_caught_up || self.has_committed()
    }

    /// How many committed records it lacks, if that is known and it is not awaited.
    fn lag(&self) -> Option<Offset> {
        (!self.is_awaited()).then_some(self.committed? - self.progress?.end)
    }

    fn has_committed(&self) -> bool {
        let has = self.progress.map(|progress| progress.end);
        self.committed.is_some() && has >= self.committed
    }
}

/// Pause after a failure. It doubles each time, because most problems disappear quickly when brokers learn of a
/// metadata change.
pub fn pause(failures: u32, max_ms: i64) -> i64 {
    Backoff::from_millis(FIRST_PAUSE_MS, max_ms.unsigned_abs())
        .pause(failures)
        .as_millis() as i64
}

/// All partitions of one fetcher.
#[derive(Default)]
pub struct Followed {
    partitions: HashMap<PartitionKey, FollowedPartition>,
    /// Partitions whose log must still be looked up, with `FollowedPartition::due`.
    waiting: BTreeSet<(Uptime, PartitionKey)>,
    /// Partitions that may have changed since the last request.
    touched: BTreeSet<PartitionKey>,
    /// Partitions that may not be awaited.
    behind: BTreeSet<PartitionKey>,
    /// Partitions that are behind, and not fetched at the moment.
    held_back: BTreeSet<PartitionKey>,
    /// See `ONE_AT_A_TIME_MS`.
    one_at_a_time_until: Option<Uptime>,
    /// How often such a time has begun.
    saturations: u32,
    /// Counts the responses that brought records.
    responses_with_records: u64,
    /// Partitions that are not fetched until their job has ended.
    jobs: HashMap<PartitionKey, JobId>,
    last_job: JobId,
    last_job_began: Uptime,
}

impl Followed {
    /// Follows a partition in this leader epoch. If the epoch is new, the log is looked up again.
    pub fn follow(&mut self, key: PartitionKey, leader_epoch: LeaderEpoch, is_in_isr: bool) {
        if let Some(one) = self.of(&key, leader_epoch) {
            if std::mem::replace(&mut one.is_in_isr, is_in_isr) && !is_in_isr {
                one.has_caught_up = false;
                self.behind.insert(key);
            }
            return;
        }
        let one = FollowedPartition {
            leader_epoch,
            progress: None,
            committed: None,
            is_in_isr,
            has_caught_up: false,
            due: AT_ONCE,
            failures: 0,
            served: 0,
            appended_in: 0,
            saturated_in: 0,
        };
        self.leave(&key);
        self.partitions.insert(key, one);
        self.look_up_at(&key, AT_ONCE);
    }

    /// Stops following a partition. The next request tells the leader to remove it from the fetch session.
    pub fn leave(&mut self, key: &PartitionKey) {
        if let Some(one) = self.partitions.remove(key) {
            self.waiting.remove(&(one.due, *key));
        }
        self.behind.remove(key);
        self.jobs.remove(key);
        self.touched.insert(*key);
    }

    /// Pauses a partition until `found`, `done` or `failed`. `None` if it is no longer followed in this leader epoch.
    pub fn begin_job(&mut self, key: &PartitionKey, leader_epoch: LeaderEpoch, now: Uptime) -> Option<JobId> {
        let due = self.of(key, leader_epoch)?.due;
        self.waiting.remove(&(due, *key));
        self.touched.insert(*key);
        (self.last_job, self.last_job_began) = (self.last_job + 1, now);
        self.jobs.insert(*key, self.last_job);
        Some(self.last_job)
    }

    /// Whether a job still counts. It does not once its partition was left, or has to be looked up again.
    pub fn has_job(&self, key: &PartitionKey, job: JobId) -> bool {
        self.jobs.get(key) == Some(&job)
    }

    /// Whether commits may wait for this replica.
    pub fn is_awaited(&self, key: &PartitionKey) -> bool {
        self.partitions.get(key).is_some_and(FollowedPartition::is_awaited)
    }

    fn is_paused(&self, key: &PartitionKey) -> bool {
        self.held_back.contains(key) || self.jobs.contains_key(key)
    }

    /// Fetches no partition before its log has been looked up again.
    pub fn forget_logs(&mut self) {
        let all = Vec::from_iter(self.partitions.iter().map(|(key, one)| (*key, one.due)));
        all.into_iter().for_each(|(key, due)| self.look_up_at(&key, due));
    }

    /// Drops the state of a log.
    fn look_up_at(&mut self, key: &PartitionKey, due: Uptime) {
        let Some(one) = self.partitions.get_mut(key) else {
            return;
        };
        self.waiting.remove(&(one.due, *key));
        (one.progress, one.due) = (None, due);
        self.waiting.insert((due, *key));
        self.jobs.remove(key);
        self.behind.insert(*key);
        self.touched.insert(*key);
    }

    pub fn is_empty(&self) -> bool {
        self.partitions.is_empty()
    }

    /// Logs that must be looked up. Those that have waited longest come first, so that failing ones cannot starve the
    /// others.
    pub fn unknown(&self, now: Uptime) -> Vec<(PartitionKey, LeaderEpoch)> {
        let due = self.waiting.iter().take_while(|(due, _)| *due <= now);
        let due = due.filter_map(|(_, key)| Some((*key, self.partitions.get(key)?.leader_epoch)));
        due.take(MAX_ADDED).collect()
    }

    /// When the next request is due, even if no other event comes before.
    pub fn until(&self, now: Uptime) -> Option<Uptime> {
        let lookup = self.waiting.first().map(|(due, _)| now.max(*due));
        let job_wait = ((now - self.last_job_began) / 4).clamp(MIN_JOB_WAIT_MS, MAX_JOB_WAIT_MS);
        lookup
            .into_iter()
            .chain((!self.jobs.is_empty()).then_some(now + job_wait))
            .chain(self.one_at_a_time_until.filter(|until| *until > now))
            .min()
    }

    /// Notes that a partition has appended to a saturated disk, and returns how that counts there.
    pub fn note_saturation(&mut self, key: &PartitionKey, now: Uptime) -> Writer<'static> {
        if self.is_awaited(key) {
            return Writer::Follower;
        }
        let before = self.one_at_a_time_until.replace(now + ONE_AT_A_TIME_MS);
        self.saturations += u32::from(before.is_none_or(|until| until <= now));
        if let Some(one) = self.partitions.get_mut(key) {
            one.saturated_in = self.saturations;
        }
        Writer::CatchUp
    }

    /// Stops fetching partitions that are `throttled`, unless they are awaited, until the next call. Returns whether
    /// there are any.
    ///
    /// On a saturated disk, only the partition goes on that is closest to its end. If all shared the disk, none might
    /// gain on its leader. Each that joins the ISR makes producers with `acks=all` wait for this disk, which leaves
    /// room for the next.
    pub fn hold_back(&mut self, throttled: Option<impl Fn(&PartitionKey) -> bool>, now: Uptime) -> bool {
        let mut held_back = BTreeSet::new();
        if let Some(throttled) = throttled {
            let lags = |key: &PartitionKey| self.partitions.get(key).is_some_and(|one| !one.is_awaited());
            held_back.extend(self.behind.iter().filter(|key| throttled(key) && lags(key)));
        }
        let is_throttled = !held_back.is_empty();
        if self.one_at_a_time_until.is_some_and(|until| until > now) {
            let free = self.behind.difference(&held_back);
            let lags = Vec::from_iter(free.filter_map(|key| Some((self.rank(key)?, *key))));
            let closest = lags.iter().min();
            held_back.extend(lags.iter().filter(|lag| Some(*lag) != closest).map(|(_, key)| key));
        }
        self.touched.extend(held_back.symmetric_difference(&self.held_back));
        self.held_back = held_back;
        is_throttled
    }

    /// The order in which partitions catch up on a saturated disk: the one that is at it, then those whose disk is not
    /// known yet, then by their lag. `None` if the partition need not wait for others, for example because its disk
    /// keeps up.
    fn rank(&self, key: &PartitionKey) -> Option<(bool, bool, Offset)> {
        let one = self.partitions.get(key)?;
        let is_saturated = one.saturated_in == self.saturations;
        let lag = one
            .lag()
            .filter(|_| is_saturated || one.appended_in != self.saturations)?;
        Some((!self.jobs.contains_key(key), is_saturated, lag))
    }

    /// All partitions to fetch. Those that have waited longest for records come first. The leader fills its response in
    /// this order, so no partition starves.
    pub fn all(&mut self) -> Vec<(PartitionKey, RequestedPartition)> {
        self.touched.clear();
        let known = self.partitions.iter();
        let known = known.filter(|(key, _)| !self.is_paused(key));
        let mut known: Vec<_> = known
            .filter_map(|(key, one)| Some((one.served, *key, one.asked()?)))
            .collect();
        known.sort_unstable_by_key(|(served, key, _)| (*served, *key));
        known.into_iter().map(|(_, key, asked)| (key, asked)).collect()
    }

    /// Changes since the last request to this leader; `None` for partitions that are not fetched any more.
    pub fn changes(&mut self) -> Vec<(PartitionKey, Option<RequestedPartition>)> {
        let touched = std::mem::take(&mut self.touched).into_iter();
        let known = |key: &PartitionKey| self.partitions.get(key).filter(|_| !self.is_paused(key));
        let asked = |key: &PartitionKey| known(key).and_then(FollowedPartition::asked);
        touched.map(|key| (key, asked(&key))).collect()
    }

    /// Interprets a response by the current state, which may have changed since the request.
    pub fn read(&mut self, key: &PartitionKey, asked: &RequestedPartition, answer: PartitionData) -> NextAction {
        let current = self.partitions.get_mut(key).filter(|one| {
            let same_place = one.progress.is_some_and(|progress| progress.end == asked.progress.end);
            one.leader_epoch == asked.leader_epoch && same_place && !self.jobs.contains_key(key)
        });
        let is_current = current.is_some();
        if let Some(one) = current
            && answer.error_code == ErrorCode::None.code()
        {
            one.committed = Some(answer.high_watermark);
        }
        let theirs = answer.ottla_leader_log.as_deref();
        let log_start = answer.log_start_offset.max(0);
        let is_leader_damaged = theirs.is_some_and(|log| log.is_damaged);
        let diverging = Diverging {
            epoch: answer.diverging_epoch.epoch,
            end: answer.diverging_epoch.end_offset,
            high_watermark: answer.high_watermark,
            log_start,
            is_leader_damaged,
        };
        NextAction::Step(match ErrorCode::from_code(answer.error_code) {
            _ if !is_current => return NextAction::Outdated,
            ErrorCode::None if diverging.end >= 0 => Step::Cut(diverging),
            ErrorCode::None => Step::Append(Fetched {
                records: match answer.records {
                    Some(Records::Bytes(records)) => records,
                    _ => Default::default(),
                },
                high_watermark: answer.high_watermark,
                log_start,
                is_leader_damaged,
                has_all_tombstones: theirs.is_some_and(|log| log.has_all_tombstones),
                has_last_batch: theirs.is_some_and(|log| log.has_last_batch),
            }),
            ErrorCode::OffsetOutOfRange
                if matches!(asked.progress.readiness, Readiness::ToBeCut | Readiness::Reports(_)) =>
            {
                Step::CopyAgain
            }
            ErrorCode::OffsetOutOfRange => return NextAction::OutOfRange,
            ErrorCode::OffsetMovedToTieredStorage => Step::Tiered,
            error => match theirs.and_then(Question::decode) {
                Some(question) => Step::Compare(question),
                None => return NextAction::Refused(error),
            },
        })
    }

    /// Stores the state of a log that was looked up.
    pub fn found(&mut self, key: &PartitionKey, leader_epoch: LeaderEpoch, progress: FollowerProgress) {
        if let Some(one) = self.of(key, leader_epoch) {
            one.progress = Some(progress);
            let due = one.due;
            self.waiting.remove(&(due, *key));
            self.jobs.remove(key);
            self.touched.insert(*key);
        }
    }

    /// Stores the state of a log after a response was processed.
    pub fn done(&mut self, key: &PartitionKey, leader_epoch: LeaderEpoch, progress: FollowerProgress) {
        let (responses_with_records, saturations) = (self.responses_with_records + 1, self.saturations);
        let Some(one) = self.of(key, leader_epoch) else { return };
        one.failures = 0;
        let before = one.progress.replace(progress);
        let due = one.due;
        one.has_caught_up |= one.has_committed();
        let is_awaited = one.is_awaited();
        if before.is_some_and(|before| before.end < progress.end) {
            (one.served, one.appended_in) = (responses_with_records, saturations);
            self.responses_with_records = responses_with_records;
        }
        if is_awaited {
            self.behind.remove(key);
        } else {
            self.behind.insert(*key);
        }
        self.jobs.remove(key);
        self.waiting.remove(&(due, *key));
        self.touched.insert(*key);
    }

    /// Pauses a partition after a failure, without affecting others. Returns the number of failures in a row.
    pub fn failed(&mut self, key: &PartitionKey, leader_epoch: LeaderEpoch, now: Uptime, max_ms: i64) -> u32 {
        let Some(one) = self.of(key, leader_epoch) else {
            return 0;
        };
        let due = now + pause(one.failures, max_ms);
        one.failures = one.failures.saturating_add(1);
        let failures = one.failures;
        self.look_up_at(key, due);
        failures
    }

    /// The partition, if it is still followed in this leader epoch. Results from an older epoch are thus ignored.
    fn of(&mut self, key: &PartitionKey, leader_epoch: LeaderEpoch) -> Option<&mut FollowedPartition> {
        self.partitions
            .get_mut(key)
            .filter(|one| one.leader_epoch == leader_epoch)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use ottla_messages::fetch_response::{EpochEndOffset, LeaderLog};
    use ottla_types::Uuid;

    const KEY: PartitionKey = (Uuid::ONE, 0);
    const OTHER: PartitionKey = (Uuid::ONE, 1);
    const EPOCH: LeaderEpoch = 4;
    const MAX_BACKOFF_MS: i64 = 1_000;
    const UNTHROTTLED: Option<fn(&PartitionKey) -> bool> = None;

    fn at(end: Offset) -> FollowerProgress {
        FollowerProgress {
            end,
            last_epoch: 3,
            log_start: 0,
            high_watermark: 5,
            readiness: Readiness::Ready,
        }
    }

    fn asked(end: Offset) -> RequestedPartition {
        RequestedPartition {
            leader_epoch: EPOCH,
            progress: at(end),
        }
    }

    /// Two partitions, both at offset 10.
    fn followed() -> Followed {
        let mut followed = Followed::default();
        for key in [KEY, OTHER] {
            followed.follow(key, EPOCH, false);
            followed.found(&key, EPOCH, at(10));
        }
        followed
    }

    fn keys(followed: &mut Followed) -> Vec<PartitionKey> {
        followed.all().into_iter().map(|(key, _)| key).collect()
    }

    #[test]
    fn on_a_saturated_disk_the_partition_that_lacks_least_catches_up_first() {
        let mut followed = followed();
        for (key, high_watermark) in [(KEY, 90), (OTHER, 50)] {
            let answer = PartitionData {
                high_watermark,
                ..PartitionData::default()
            };
            followed.read(&key, &asked(10), answer);
        }
        let fetched_at = |followed: &mut Followed, now| {
            followed.hold_back(UNTHROTTLED, Uptime(now));
            BTreeSet::from_iter(keys(followed))
        };
        for key in [KEY, OTHER] {
            assert_eq!(followed.note_saturation(&key, Uptime(0)), Writer::CatchUp);
        }
        assert_eq!(fetched_at(&mut followed, 1), [OTHER].into());
        assert_eq!(fetched_at(&mut followed, ONE_AT_A_TIME_MS), [KEY, OTHER].into());
        followed.done(&OTHER, EPOCH, at(50));
        assert_eq!(followed.note_saturation(&OTHER, Uptime(0)), Writer::Follower);
        assert_eq!(fetched_at(&mut followed, 2), [KEY, OTHER].into());
    }

    #[test]
    fn a_partition_on_another_disk_does_not_wait_for_a_saturated_one() {
        let mut followed = followed();
        for (key, high_watermark) in [(KEY, 50), (OTHER, 90)] {
            followed.read(
                &key,
                &asked(10),
                PartitionData {
                    high_watermark,
                    ..PartitionData::default()
                },
            );
        }
        followed.note_saturation(&KEY, Uptime(0));
        followed.hold_back(UNTHROTTLED, Uptime(1));
        assert_eq!(keys(&mut followed), [OTHER], "its disk is not known yet");
        followed.done(&OTHER, EPOCH, at(20));
        followed.hold_back(UNTHROTTLED, Uptime(2));
        assert_eq!(keys(&mut followed), [KEY, OTHER]);
    }

    #[test]
    fn logs_that_keep_failing_do_not_starve_the_others() {
        let mut followed = Followed::default();
        (0..1_000).for_each(|index| followed.follow((Uuid::ONE, index), EPOCH, false));
        let mut seen = BTreeSet::new();
        for now in (0..10).map(|round| Uptime(round * MAX_BACKOFF_MS)) {
            for (key, epoch) in followed.unknown(now).into_iter().take(100) {
                followed.failed(&key, epoch, now, MAX_BACKOFF_MS);
                seen.insert(key);
            }
        }
        assert_eq!(seen.len(), 1_000);
    }

    #[test]
    fn fetch_responses_are_interpreted_by_their_error_code_and_epochs() {
        let records = Bytes::from_static(b"records");
        let fetched = Fetched {
            records: records.clone(),
            high_watermark: 8,
            log_start: 2,
            ..Fetched::default()
        };
        let answer = PartitionData {
            high_watermark: 8,
            log_start_offset: 2,
            records: Some(Records::Bytes(records)),
            ..PartitionData::default()
        };
        let error = |error: ErrorCode| PartitionData {
            error_code: error.code(),
            ..answer.clone()
        };
        let diverging = PartitionData {
            diverging_epoch: EpochEndOffset {
                epoch: 3,
                end_offset: 7,
            },
            ..answer.clone()
        };
        let cut = Diverging {
            epoch: 3,
            end: 7,
            high_watermark: 8,
            is_leader_damaged: false,
            log_start: 2,
        };
        let later = RequestedPartition {
            leader_epoch: EPOCH + 1,
            ..asked(10)
        };
        let mut damaged = asked(10);
        damaged.progress.readiness = Readiness::ToBeCut;
        for (case, asked, answer, expected) in [
            (
                "nothing there, as it was asked for",
                damaged,
                error(ErrorCode::OffsetOutOfRange),
                NextAction::Step(Step::CopyAgain),
            ),
            (
                "records",
                asked(10),
                answer.clone(),
                NextAction::Step(Step::Append(fetched)),
            ),
            ("another offset", asked(9), answer.clone(), NextAction::Outdated),
            ("another epoch", later, answer.clone(), NextAction::Outdated),
            ("other records", asked(10), diverging, NextAction::Step(Step::Cut(cut))),
            (
                "nothing there",
                asked(10),
                error(ErrorCode::OffsetOutOfRange),
                NextAction::OutOfRange,
            ),
            (
                "no leader",
                asked(10),
                error(ErrorCode::NotLeaderOrFollower),
                NextAction::Refused(ErrorCode::NotLeaderOrFollower),
            ),
            (
                "an error of another epoch",
                later,
                error(ErrorCode::FencedLeaderEpoch),
                NextAction::Outdated,
            ),
        ] {
            assert_eq!(followed().read(&KEY, &asked, answer), expected, "{case}");
        }
    }

    #[test]
    fn a_response_for_a_partition_that_was_left_is_outdated() {
        let mut left = followed();
        left.leave(&KEY);
        assert_eq!(
            left.read(&KEY, &asked(10), PartitionData::default()),
            NextAction::Outdated
        );
    }

    #[test]
    fn the_tagged_struct_of_the_leader_brings_its_question_or_facts_about_its_log() {
        let read = |answer| followed().read(&KEY, &asked(10), answer);
        let question = Question {
            start: 1,
            end: 9,
            last_epoch: 3,
            high_watermark: 8,
        };
        assert_eq!(read(question.encode()), NextAction::Step(Step::Compare(question)));
        for [is_damaged, has_all_tombstones, has_last_batch] in
            [[true, false, false], [false, true, false], [false, false, true]]
        {
            let log = LeaderLog {
                is_damaged,
                has_all_tombstones,
                has_last_batch,
                ..LeaderLog::default()
            };
            let answer = PartitionData {
                ottla_leader_log: Some(Box::new(log)),
                ..PartitionData::default()
            };
            let fetched = Fetched {
                is_leader_damaged: is_damaged,
                has_all_tombstones,
                has_last_batch,
                ..Fetched::default()
            };
            assert_eq!(read(answer), NextAction::Step(Step::Append(fetched)));
        }
    }

    #[test]
    fn a_failed_partition_is_retried_with_backoff_without_delaying_others() {
        let mut followed = followed();
        let mut now = Uptime(0);
        for (failures, pause) in [
            (1, 25),
            (2, 50),
            (3, 100),
            (4, 200),
            (5, 400),
            (6, 800),
            (7, 1_000),
            (8, 1_000),
        ] {
            assert_eq!(followed.failed(&KEY, EPOCH, now, MAX_BACKOFF_MS), failures);
            assert_eq!(followed.unknown(now), []);
            assert_eq!(followed.until(now), Some(now + pause));
            assert_eq!(keys(&mut followed), [OTHER]);
            now = now + pause;
            assert_eq!(followed.unknown(now), [(KEY, EPOCH)], "its log is looked at again");
            followed.found(&KEY, EPOCH, at(10));
            assert_eq!(keys(&mut followed), [KEY, OTHER]);
        }
        followed.done(&KEY, EPOCH, at(10));
        assert_eq!(
            followed.failed(&KEY, EPOCH, now, MAX_BACKOFF_MS),
            1,
            "all is well again"
        );
    }

    #[test]
    fn after_a_new_leader_epoch_the_fetcher_checks_the_log_end_again() {
        let mut followed = followed();
        followed.failed(&KEY, EPOCH, Uptime(0), MAX_BACKOFF_MS);
        followed.follow(KEY, EPOCH + 1, false);
        assert_eq!(followed.unknown(Uptime(0)), [(KEY, EPOCH + 1)]);
        followed.found(&KEY, EPOCH, at(10));
        followed.done(&KEY, EPOCH, at(10));
        assert_eq!(followed.failed(&KEY, EPOCH, Uptime(0), MAX_BACKOFF_MS), 0);
        assert_eq!(
            followed.unknown(Uptime(0)),
            [(KEY, EPOCH + 1)],
            "what belongs to the old one is over"
        );
        followed.follow(OTHER, EPOCH, false);
        assert_eq!(keys(&mut followed), [OTHER], "the same epoch changes nothing");
    }

    #[test]
    fn only_changed_partitions_are_listed_for_the_next_fetch_request() {
        let mut followed = followed();
        assert_eq!(followed.changes().len(), 2);
        assert_eq!(followed.changes(), []);
        followed.done(&KEY, EPOCH, at(11));
        assert_eq!(followed.changes(), [(KEY, Some(asked(11)))]);
        followed.failed(&KEY, EPOCH, Uptime(0), MAX_BACKOFF_MS);
        assert_eq!(followed.changes(), [(KEY, None)]);
        followed.found(&KEY, EPOCH, at(11));
        assert_eq!(followed.changes(), [(KEY, Some(asked(11)))]);
        followed.leave(&KEY);
        assert_eq!(followed.changes(), [(KEY, None)]);
    }

    #[test]
    fn a_throttled_partition_waits_unless_it_is_in_sync() {
        let mut followed = followed();
        let answer = |high_watermark| PartitionData {
            high_watermark,
            ..PartitionData::default()
        };
        followed.changes();
        assert!(followed.hold_back(Some(|key: &PartitionKey| *key == KEY), Uptime(0)));
        assert_eq!(followed.changes(), [(KEY, None)]);
        assert_eq!(keys(&mut followed), [OTHER]);
        followed.hold_back(UNTHROTTLED, Uptime(0));
        assert_eq!(followed.changes(), [(KEY, Some(asked(10)))]);
        followed.read(&KEY, &asked(10), answer(11));
        assert!(followed.hold_back(Some(|_: &PartitionKey| true), Uptime(0)));
        assert_eq!(keys(&mut followed), [], "nobody knows of the other one yet");
        followed.hold_back(UNTHROTTLED, Uptime(0));
        followed.read(&KEY, &asked(10), answer(10));
        assert!(followed.hold_back(Some(|_: &PartitionKey| true), Uptime(0)));
        assert_eq!(keys(&mut followed), [KEY]);
        assert!(!followed.hold_back(Some(|key: &PartitionKey| *key == KEY), Uptime(0)));
        assert_eq!(keys(&mut followed), [KEY, OTHER]);
    }

    #[test]
    fn a_replica_that_commits_may_wait_for_is_not_throttled() {
        let mut followed = followed();
        followed.follow(OTHER, EPOCH + 1, true);
        for high_watermark in [10, 99] {
            let answer = PartitionData {
                high_watermark,
                ..PartitionData::default()
            };
            followed.read(&KEY, &asked(10), answer);
            followed.done(&KEY, EPOCH, at(10));
        }
        assert!(!followed.hold_back(Some(|_: &PartitionKey| true), Uptime(0)));
        followed.follow(KEY, EPOCH, true);
        followed.follow(KEY, EPOCH, false);
        assert!(
            followed.hold_back(Some(|_: &PartitionKey| true), Uptime(0)),
            "it has left the ISR"
        );
    }

    #[test]
    fn a_job_pauses_only_its_partition_and_does_not_outlive_its_replica() {
        let mut followed = followed();
        followed.begin_job(&KEY, EPOCH, Uptime(0));
        assert_eq!(keys(&mut followed), [OTHER]);
        assert_eq!(followed.until(Uptime(40)), Some(Uptime(50)));
        followed.done(&KEY, EPOCH, at(11));
        assert_eq!(followed.changes(), [(KEY, Some(asked(11)))]);
        assert_eq!(followed.until(Uptime(40)), None);
        let job = followed.begin_job(&KEY, EPOCH, Uptime(50)).unwrap();
        followed.leave(&KEY);
        followed.follow(KEY, EPOCH, false);
        followed.begin_job(&KEY, EPOCH, Uptime(60));
        assert!(!followed.has_job(&KEY, job));
    }

    #[test]
    fn partitions_that_got_records_come_last_in_the_next_request() {
        let mut followed = followed();
        assert_eq!(keys(&mut followed), [KEY, OTHER]);
        followed.done(&KEY, EPOCH, at(20));
        assert_eq!(keys(&mut followed), [OTHER, KEY]);
        followed.done(&OTHER, EPOCH, at(10));
        assert_eq!(keys(&mut followed), [OTHER, KEY], "it got nothing");
        followed.done(&OTHER, EPOCH, at(11));
        assert_eq!(keys(&mut followed), [KEY, OTHER]);
    }
}
