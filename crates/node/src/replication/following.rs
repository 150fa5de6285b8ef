//! Changes a follower's log as the leader's fetch response demands: appends, truncates, or begins anew.
//!
//! Each step names the leader epoch in which it was decided, and holds the lock on the partition's role. So a delayed
//! response cannot change the log in a newer epoch.
//!
//! The fetcher calls these methods (`fetcher/task.rs`). Each returns the new `Standing` of the log, from which the next
//! fetch request is built.

use crate::replication::partition::{Held, Partition};
use bytes::Bytes;
use ottla_base::blocking::may_take_long;
use ottla_base::record::validate::Rejection;
use ottla_base::system::rules::{Rule, holds};
use ottla_base::types::{ErrorCode, LeaderEpoch, Offset, Timestamp};
use ottla_disk::log::{Log, Missed};
use std::sync::atomic::Ordering;
use tracing::warn;

/// How often a follower begins to copy a log without catching up. The limit prevents an endless loop if the leader's
/// own log has records of a transaction whose marker is empty.
const MOST_COPIES: u32 = 3;

/// Progress of a follower's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Standing {
    /// The log end offset, or the first doubtful offset if there is one.
    pub end: Offset,
    /// Whether records after `end` are missing or damaged. They are truncated once the leader has answered. Until then
    /// this replica must not count as in sync.
    pub is_to_be_cut: bool,
    /// Whether the log is empty, and its start must be compared with the leader's before this replica counts as in sync.
    pub is_start_unchecked: bool,
    /// Latest leader epoch in the log; -1 if there is none.
    pub last_epoch: LeaderEpoch,
    pub log_start: Offset,
    pub high_watermark: Offset,
}

/// What the leader's fetch response contains for one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fetched {
    pub records: Bytes,
    pub high_watermark: Offset,
    pub log_start: Offset,
}

/// The leader's end offset of an epoch, sent because the follower's log diverges.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Diverging {
    pub epoch: LeaderEpoch,
    pub end: Offset,
    /// The leader's log start offset. It has forgotten the epochs before it.
    pub log_start: Offset,
}

impl Partition {
    /// The state of the log, without changing it. Fails if this broker does not follow in this leader epoch.
    pub fn standing(&self, epoch: LeaderEpoch) -> Result<Standing, Rejection> {
        self.follow(epoch, |_| Ok(()))
    }

    /// Appends new records, then takes over the high watermark and the log start offset.
    pub fn append_fetched(&self, epoch: LeaderEpoch, fetched: &Fetched, now: Timestamp) -> Result<Standing, Rejection> {
        let mut seen = false;
        let standing = self.change(epoch, now, |held| {
            let log = &held.log;
            // The leader sees no divergence if this log ends exactly where its own begins.
            let is_unconfirmed = !held.is_in_isr && log.latest_epoch() < Some(epoch);
            if is_unconfirmed && is_beyond_comparison(log, log.end_offset(), fetched.log_start) {
                may_take_long(|| self.begin_anew(log, epoch, fetched.log_start, now))?;
            }
            if is_unconfirmed && may_have_diverged_unseen(held, fetched) {
                return may_take_long(|| log.truncate_to(log.high_watermark(), now));
            }
            if self.must_copy_anew(held, fetched, now)? {
                warn!(
                    "{}-{}: the leader has compacted records that this replica never got; it is copied again",
                    self.topic, self.index
                );
                return may_take_long(|| log.truncate_fully_and_start_at(fetched.log_start, now));
            }
            let appended = if fetched.records.is_empty() {
                None
            } else {
                log.append_as_follower(&fetched.records, epoch, now)?
            };
            if let Some(last) = appended
                && last + 1 - log.recovery_point() >= log.settings().flush_messages
            {
                // The next fetch tells the leader that this replica has the records, so they must be flushed before.
                may_take_long(|| log.flush(last + 1, now))?;
            }
            let before = log.high_watermark();
            let committed = log.advance_high_watermark(fetched.high_watermark);
            seen = committed > before;
            // Reaching the high watermark is not enough, because that of a leader that has just started may be far behind.
            if held.is_in_isr && committed >= fetched.high_watermark {
                self.copies_begun.store(0, Ordering::Relaxed);
            }
            log.advance_log_start(fetched.log_start)
        })?;
        if seen {
            self.waiters.wake();
        }
        Ok(standing)
    }

    /// Whether the log must begin anew, because it has records whose tombstones or markers the leader has removed.
    fn must_copy_anew(&self, held: &Held, fetched: &Fetched, now: Timestamp) -> Result<bool, Rejection> {
        let log = &held.log;
        let is_compacted = log.settings().batches.compacted;
        // A replica that was away is checked in any case, because the topic may have been compacted until recently.
        if fetched.records.is_empty() || (held.is_in_isr && !is_compacted) || !holds(Rule::CopyCompacted) {
            return Ok(false);
        }
        if log.log_start() == log.end_offset() {
            self.copies_begun.fetch_add(1, Ordering::Relaxed);
            return Ok(false);
        }
        let copies = self.copies_begun.load(Ordering::Relaxed);
        let has_missed = match log.missed_in(&fetched.records, now) {
            Missed::Nothing => false,
            // Every copy of a compacted log meets such gaps. They do no harm if it began only recently.
            Missed::Perhaps => copies == 0,
            Missed::Outcome => copies < MOST_COPIES,
        };
        if has_missed && held.is_in_isr {
            // Compaction removes only records that the whole ISR has. So this broker's metadata is outdated, for example
            // because its process was suspended.
            let message = "it is too far behind, and copies the log again once it has left the ISR";
            return Err(Rejection::new(ErrorCode::ReplicaNotAvailable, message));
        }
        // An eligible replica stays eligible until it is in sync, so it can neither wait nor give up its records.
        Ok(has_missed && !held.may_be_elected)
    }

    /// Truncates what the leader does not have, as far as its response shows (KIP-279). The next response may require
    /// more.
    pub fn cut_diverging(&self, epoch: LeaderEpoch, theirs: Diverging, now: Timestamp) -> Result<Standing, Rejection> {
        self.change(epoch, now, |Held { log, .. }| {
            let own = log.epoch_end_offset(theirs.epoch);
            // The end of the log is the upper limit, because a truncation cannot add records.
            let at = parting(own, theirs).min(log.end_offset());
            if is_beyond_comparison(log, at, theirs.log_start) {
                return self.begin_anew(log, epoch, at, now);
            }
            log.truncate_to(at, now)
        })
    }

    /// The leader has answered, so records that are missing or damaged here can be truncated and copied again.
    pub(crate) fn copy_again(&self, epoch: LeaderEpoch, now: Timestamp) -> Result<Standing, Rejection> {
        self.change(epoch, now, |_| Ok(()))
    }

    /// The leader has confirmed `epoch`, but the log ends with a later one. That is damage which no checksum covers, so
    /// these records become doubtful.
    pub(crate) fn doubt_later_epochs(&self, epoch: LeaderEpoch) -> Result<Standing, Rejection> {
        let standing = self.follow(epoch, |Held { log, .. }| {
            let from = log.epoch_end_offset(epoch).map_or(log.log_start(), |(_, end)| end);
            log.doubt(from)
                .map_err(|error| Rejection::new(ErrorCode::KafkaStorageError, error.to_string()))
        });
        self.brokers.damage_found.notify_one();
        standing
    }

    /// Truncates the log to `offset`.
    pub fn cut(&self, epoch: LeaderEpoch, offset: Offset, now: Timestamp) -> Result<Standing, Rejection> {
        self.change(epoch, now, |held| held.log.truncate_to(offset, now))
    }

    /// Removes all records, because the leader's log begins after the end of this one.
    pub(crate) fn start_over(&self, epoch: LeaderEpoch, offset: Offset, now: Timestamp) -> Result<Standing, Rejection> {
        self.change(epoch, now, |held| self.begin_anew(&held.log, epoch, offset, now))
    }

    /// Removes all records and all state of producers. `start` is the leader's log start offset.
    fn begin_anew(&self, log: &Log, epoch: LeaderEpoch, start: Offset, now: Timestamp) -> Result<(), Rejection> {
        log.truncate_fully_and_start_at(start, now)?;
        self.start_checked_in.store(epoch, Ordering::Relaxed);
        Ok(())
    }

    /// Lets an empty log begin where the leader's does.
    pub(crate) fn check_start(
        &self,
        epoch: LeaderEpoch,
        leaders_start: Offset,
        now: Timestamp,
    ) -> Result<Standing, Rejection> {
        self.change(epoch, now, |held| {
            if self.is_start_unchecked(held) && held.log.log_start() != leaders_start {
                held.log.truncate_fully_and_start_at(leaders_start, now)?;
            }
            self.start_checked_in.store(epoch, Ordering::Relaxed);
            Ok(())
        })
    }

    /// An empty log has no leader epochs, so the leader cannot tell whether it diverges. After a loss or an unclean
    /// election, the leader may have new records at offsets that were deleted here.
    fn is_start_unchecked(&self, held: &Held) -> bool {
        let start = held.log.log_start();
        !held.may_be_elected
            && start > 0
            && start == held.log.end_offset()
            && self.start_checked_in.load(Ordering::Relaxed) != held.role.leader_epoch
            && holds(Rule::CheckEmptyLogs)
    }

    /// Like `follow`, for changes after a response of the leader. Doubtful records are truncated first, so that they
    /// are copied again.
    fn change(
        &self,
        epoch: LeaderEpoch,
        now: Timestamp,
        act: impl FnOnce(&Held) -> Result<(), Rejection>,
    ) -> Result<Standing, Rejection> {
        self.follow(epoch, |held| {
            self.leader_serves();
            if must_wait(held) {
                let message =
                    "it has lost records, and copies them again once the controller does not elect it any more";
                return Err(Rejection::new(ErrorCode::ReplicaNotAvailable, message));
            }
            held.log.copy_again(now)?;
            act(held)
        })
    }

    /// Runs `act` under the lock on the role if this broker still follows in `epoch`, and returns the state of the log
    /// after it.
    pub(super) fn follow(
        &self,
        epoch: LeaderEpoch,
        act: impl FnOnce(&Held) -> Result<(), Rejection>,
    ) -> Result<Standing, Rejection> {
        let held = self.held();
        if held.leader.is_some() || held.role.leads || held.role.leader_epoch != epoch {
            return Err(Rejection::new(
                ErrorCode::FencedLeaderEpoch,
                "this broker does not follow in that epoch any more",
            ));
        }
        act(&held)?;
        let log = &held.log;
        let doubtful_from = log.doubtful_from();
        let (end, last_epoch) = match doubtful_from {
            None => (log.end_offset(), log.latest_epoch()),
            // The leader is told only what is certainly here. Otherwise this replica would count as in sync.
            Some(from) => (from, log.epoch_at(from - 1)),
        };
        Ok(Standing {
            end,
            is_to_be_cut: doubtful_from.is_some() && !must_wait(&held),
            is_start_unchecked: self.is_start_unchecked(&held),
            last_epoch: last_epoch.unwrap_or(-1),
            log_start: log.log_start(),
            high_watermark: log.high_watermark(),
        })
    }
}

/// Whether a follower must not truncate its doubtful records yet. The controller could still elect it, and a replica
/// with a truncated log must never be elected.
fn must_wait(held: &Held) -> bool {
    let log = &held.log;
    held.may_be_elected && log.doubtful_from().is_some_and(|from| from < log.end_offset())
}

/// Whether a log that is kept up to `end` has uncommitted records, and the leader has deleted all that they could be compared
/// with. They may have diverged, and would leave wrong sequence numbers and open transactions behind.
fn is_beyond_comparison(log: &Log, end: Offset, leaders_start: Offset) -> bool {
    end == leaders_start && log.high_watermark() < end && holds(Rule::DropUnconfirmed)
}

/// Whether the uncommitted records of a compacted log must be fetched again, although the leader sees no divergence. If the
/// leader has copied its log after compaction, each of its epochs seems to begin at the first batch that was left.
///
/// A high watermark beyond the end of this log proves that the leader is not adding this replica to the ISR.
fn may_have_diverged_unseen(held: &Held, fetched: &Fetched) -> bool {
    let (log, end) = (&held.log, held.log.end_offset());
    let is_behind = log.high_watermark() < end && end < fetched.high_watermark;
    is_behind && !held.may_be_elected && log.settings().batches.compacted
}

/// The highest offset at which two logs can diverge. `own` is the follower's greatest epoch that is not above the
/// leader's, with its end offset.
fn parting(own: Option<(LeaderEpoch, Offset)>, theirs: Diverging) -> Offset {
    match own {
        // This log does not have the leader's epoch. Everything after the previous epoch is removed; the next response
        // tells whether more must go.
        Some((epoch, end)) if epoch < theirs.epoch => end,
        Some((_, end)) => end.min(theirs.end),
        None => theirs.end,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replication::brokers::Brokers;
    use crate::replication::leader::FollowerFetch;
    use ottla_base::clock::ManualClock;
    use ottla_base::record::build::{BatchBuilder, BatchSpec};
    use ottla_base::record::compress::Compression;
    use ottla_base::system::Scratch;
    use ottla_base::types::{NodeId, Uuid};
    use ottla_decisions::metadata;
    use ottla_decisions::metadata::directory;
    use ottla_disk::log::{LogLocation, LogSettings};
    use std::sync::Arc;

    const OWN: NodeId = 1;
    const LEADER: NodeId = 2;

    /// A log of ten records, of which the last five are doubtful.
    fn doubtful(folder: &Scratch) -> Partition {
        let place = LogLocation::alone(folder.path().join("t-0"), "t", 0, Uuid::ONE);
        let log = Log::create(place, Arc::default(), 0).unwrap();
        for offset in 0..10 {
            let mut batch = BatchBuilder::new(BatchSpec {
                base_offset: offset,
                ..BatchSpec::default()
            });
            batch.push(0, None, Some(b"value"), &[]);
            log.append_as_follower(&batch.finish(Compression::NONE), 0, 0).unwrap();
        }
        log.doubt(5).unwrap();
        let brokers = Arc::new(Brokers::new(OWN, Arc::new(ManualClock::at(0))));
        Partition::new("t".into(), Uuid::ONE, 0, Arc::new(log), brokers)
    }

    #[test]
    fn a_replica_that_may_be_elected_keeps_its_whole_log() {
        let nothing_new = Fetched {
            records: Bytes::new(),
            high_watermark: 0,
            log_start: 0,
        };
        for (case, isr, eligible, directory, kept) in [
            ("out of the ISR", vec![LEADER, 3], vec![], Uuid::ONE, 5),
            ("in the ISR", vec![OWN, LEADER, 3], vec![], Uuid::ONE, 10),
            ("eligible", vec![LEADER], vec![OWN], Uuid::ONE, 10),
            ("reported as lost", vec![LEADER], vec![OWN], directory::LOST, 5),
        ] {
            let folder = Scratch::make().unwrap();
            let partition = doubtful(&folder);
            partition.follow_metadata(&metadata::Partition {
                leader: LEADER,
                leader_epoch: 1,
                eligible_leaders: eligible,
                ..metadata::Partition::new(0, vec![OWN, LEADER, 3], vec![directory, Uuid::ONE, Uuid::ONE], isr)
            });
            // The leader must not add the replica to the ISR before the doubtful records are truncated.
            assert_eq!(partition.standing(1).unwrap().is_to_be_cut, kept == 5, "{case}");
            // Truncation is refused while the controller may elect this replica.
            let _ = partition.append_fetched(1, &nothing_new, 0);
            let standing = partition.standing(1).unwrap();
            assert_eq!((standing.end, standing.is_to_be_cut), (5, false), "{case}");
            assert_eq!(partition.log().end_offset(), kept, "{case}");
        }
    }

    #[test]
    fn a_follower_that_may_have_missed_a_tombstone_copies_the_compacted_log_again_once() {
        const RETENTION_MS: Timestamp = 1_000;
        let fetched = |base_offset, high_watermark| {
            let mut batch = BatchBuilder::new(BatchSpec {
                base_offset,
                ..BatchSpec::default()
            });
            batch.push(0, Some(b"key"), Some(b"value"), &[]);
            Fetched {
                records: batch.finish(Compression::NONE),
                high_watermark,
                log_start: 0,
            }
        };
        let with_isr = |isr: &[NodeId]| metadata::Partition {
            leader: LEADER,
            leader_epoch: 1,
            ..metadata::Partition::new(0, vec![OWN, LEADER], vec![Uuid::ONE; 2], isr.to_vec())
        };
        for (case, next, now, isr, end) in [
            ("no gap", 1, RETENTION_MS, &[LEADER][..], Some(2)),
            ("a gap of recent records", 5, RETENTION_MS - 1, &[LEADER], Some(6)),
            ("a gap of old records", 5, RETENTION_MS, &[LEADER], Some(0)),
            ("a gap after a timestamp in the future", 5, -1, &[LEADER], Some(0)),
            ("it believes that it is in sync", 5, RETENTION_MS, &[LEADER, OWN], None),
            ("it is no longer compacted", 5, RETENTION_MS, &[LEADER], Some(0)),
        ] {
            let folder = Scratch::make().unwrap();
            let mut settings = LogSettings::default();
            let is_compacted = case != "it is no longer compacted";
            (settings.batches.compacted, settings.delete_retention_ms) = (is_compacted, RETENTION_MS);
            let place = LogLocation::alone(folder.path().join("t-0"), "t", 0, Uuid::ONE);
            let log = Arc::new(Log::create(place, Arc::new(settings), 0).unwrap());
            let brokers = Arc::new(Brokers::new(OWN, Arc::new(ManualClock::at(0))));
            let partition = Partition::new("t".into(), Uuid::ONE, 0, log, brokers);
            // The partition is idle, so the replica gets no fetch response while it is in the ISR.
            partition.follow_metadata(&with_isr(&[LEADER]));
            partition.append_fetched(1, &fetched(0, 1), 0).unwrap();
            partition.follow_metadata(&with_isr(&[LEADER, OWN]));
            partition.follow_metadata(&with_isr(isr));
            let standing = partition.append_fetched(1, &fetched(next, 10), now);
            assert_eq!(standing.ok().map(|standing| standing.end), end, "{case}");
            if end == Some(0) {
                // The leader's high watermark is 0, as after a start without its checkpoint.
                let ends = [2, 5, 9].map(|offset| partition.append_fetched(1, &fetched(offset, 0), now).unwrap().end);
                assert_eq!(ends, [3, 6, 10], "the new copy passes all gaps");
            }
        }
    }

    #[test]
    fn records_that_a_leader_appends_after_a_lost_log_end_do_not_count_as_lost() {
        for (from, remains) in [(10, None), (5, Some(5))] {
            let folder = Scratch::make().unwrap();
            let partition = doubtful(&folder);
            partition.log().doubt(from).unwrap();
            partition.follow_metadata(&metadata::Partition {
                leader_epoch: 1,
                ..metadata::Partition::new(0, vec![OWN, LEADER], vec![Uuid::ONE; 2], vec![OWN])
            });
            let nothing = FollowerFetch {
                id: LEADER,
                broker_epoch: -1,
                offset: 0,
                log_start: 0,
            };
            (0..3).for_each(|_| drop(partition.compare_with(1, -1, nothing)));
            assert_eq!(partition.log().doubtful_from(), remains);
        }
    }

    #[test]
    fn uncommitted_records_below_the_start_of_the_leader_leave_no_open_transaction_behind() {
        for own_end in [3, 5] {
            let folder = Scratch::make().unwrap();
            let place = LogLocation::alone(folder.path().join("t-0"), "t", 0, Uuid::ONE);
            let log = Arc::new(Log::create(place, Arc::default(), 0).unwrap());
            for offset in 0..own_end {
                let mut batch = BatchBuilder::new(BatchSpec {
                    base_offset: offset,
                    producer_id: 7,
                    producer_epoch: 0,
                    base_sequence: offset as i32,
                    transactional: true,
                    ..BatchSpec::default()
                });
                batch.push(0, None, Some(b"value"), &[]);
                log.append_as_follower(&batch.finish(Compression::NONE), 0, 0).unwrap();
            }
            let brokers = Arc::new(Brokers::new(OWN, Arc::new(ManualClock::at(0))));
            let partition = Partition::new("t".into(), Uuid::ONE, 0, log.clone(), brokers);
            partition.follow_metadata(&metadata::Partition {
                leader: LEADER,
                leader_epoch: 1,
                ..metadata::Partition::new(0, vec![OWN, LEADER], vec![Uuid::ONE; 2], vec![LEADER])
            });
            let (epoch, end, log_start) = (0, 3, 3);
            if own_end > end {
                partition
                    .cut_diverging(1, Diverging { epoch, end, log_start }, 0)
                    .unwrap();
            } else {
                let nothing_new = Fetched {
                    records: Bytes::new(),
                    high_watermark: end,
                    log_start,
                };
                partition.append_fetched(1, &nothing_new, 0).unwrap();
            }
            assert_eq!((log.log_start(), log.end_offset()), (3, 3), "{own_end}");
            assert_eq!(log.ongoing_transactions(), [], "{own_end}");
        }
    }

    #[test]
    fn a_returning_replica_fetches_the_uncommitted_end_of_a_compacted_log_again() {
        for (case, eligible, high_watermark, end) in [
            ("the leader has committed more", vec![], 9, 1),
            ("it may be about to join the ISR", vec![], 3, 3),
            ("it may be elected", vec![OWN], 9, 3),
        ] {
            let folder = Scratch::make().unwrap();
            let mut settings = LogSettings::default();
            settings.batches.compacted = true;
            let place = LogLocation::alone(folder.path().join("t-0"), "t", 0, Uuid::ONE);
            let log = Arc::new(Log::create(place, Arc::new(settings), 0).unwrap());
            let mut batch = BatchBuilder::new(BatchSpec::default());
            batch.push(0, Some(b"key"), Some(b"committed"), &[]);
            log.append_as_follower(&batch.finish(Compression::NONE), 0, 0).unwrap();
            log.advance_high_watermark(1);
            let mut batch = BatchBuilder::new(BatchSpec {
                base_offset: 1,
                ..BatchSpec::default()
            });
            (0..2).for_each(|_| batch.push(0, Some(b"key"), Some(b"never committed"), &[]));
            log.append_as_follower(&batch.finish(Compression::NONE), 0, 0).unwrap();
            let brokers = Arc::new(Brokers::new(OWN, Arc::new(ManualClock::at(0))));
            let partition = Partition::new("t".into(), Uuid::ONE, 0, log, brokers);
            partition.follow_metadata(&metadata::Partition {
                leader: LEADER,
                leader_epoch: 1,
                eligible_leaders: eligible,
                ..metadata::Partition::new(0, vec![OWN, LEADER], vec![Uuid::ONE; 2], vec![LEADER])
            });
            let fetched = Fetched {
                records: Bytes::new(),
                high_watermark,
                log_start: 0,
            };
            assert_eq!(partition.append_fetched(1, &fetched, 0).unwrap().end, end, "{case}");
        }
    }

    #[test]
    fn a_follower_truncates_to_the_smaller_end_offset_of_the_common_epoch() {
        for (case, own, theirs, expected) in [
            ("the leader has less of it", Some((3, 20)), (3, 15), 15),
            ("the follower has less of it", Some((3, 12)), (3, 15), 12),
            ("unknown to the follower", Some((2, 10)), (3, 15), 10),
            ("nothing known here", None, (3, 15), 15),
        ] {
            let theirs = Diverging {
                epoch: theirs.0,
                end: theirs.1,
                log_start: 0,
            };
            assert_eq!(parting(own, theirs), expected, "{case}");
        }
    }
}
