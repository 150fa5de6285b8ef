//! Notices damage in the log of a running replica, and tells its state machine (`machine/repair.rs`), which has
//! `background/repair.rs` fetch the batches from other replicas. The replica keeps its role.
//!
//! A start checks little more than what was not flushed, and fetches send files without reading them. So a page that
//! goes bad later shows in one of three ways: a batch header cannot be read, a client fetches the same offset again
//! because it has found a wrong checksum or the response broke off, or the scrub gets there.

use crate::replication::machine::{Event, FailedRepair, IsrEnd};
use crate::replication::partition::{Partition, PartitionState};
use ottla_disk::log::{Log, ReadError, Verified};
use ottla_messages::fetch_response::{LeaderLog, PartitionData};
use ottla_messages::file_range::FileRange;
use ottla_messages::writer::Records;
use ottla_records::header::BatchHeader;
use ottla_system::blocking::may_take_long;
use ottla_types::rules::{Rule, is_switched_on};
use ottla_types::topics::is_internal;
use ottla_types::{ErrorCode, LeaderEpoch, NodeId, Offset};
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

/// How many bytes of a repeated fetch have their checksums verified. Consumers fetch 1 MiB of a partition by default.
const MAX_CHECKED: u32 = 8 << 20;

/// The offsets of the latest fetches of a few readers of one partition. Without a lock, two fetches may overwrite each
/// other's note; a reader that is stuck will ask again.
pub(super) struct LastFetched([AtomicI64; 4]);

impl LastFetched {
    pub fn new() -> LastFetched {
        LastFetched([const { AtomicI64::new(-1) }; 4])
    }

    /// Notes a fetch, and returns whether its offset was noted already. It replaces the next lower offset, which is
    /// most likely that of the same reader. So a reader that makes progress does not push out one that is stuck.
    fn repeats(&self, offset: Offset) -> bool {
        let noted = self.0.iter().map(|slot| (slot.load(Ordering::Relaxed), slot));
        let nearest = noted.max_by_key(|(noted, _)| (*noted <= offset, *noted));
        nearest.is_some_and(|(_, slot)| slot.swap(offset, Ordering::Relaxed) == offset)
    }
}

impl Partition {
    /// Reads about `max_bytes` at these offsets, and has any damage repaired.
    pub(crate) fn check(&self, offsets: Range<Offset>, max_bytes: u32) -> Result<Verified, ReadError> {
        if self.state().skips_damage() {
            return Ok(Verified {
                next_offset: offsets.end,
                bytes: 0,
                is_damaged: false,
            });
        }
        let log = self.log();
        let checks_epochs = self.state().has_others_in_sync();
        let verified = may_take_long(|| log.verify(offsets, max_bytes.min(MAX_CHECKED) as usize, checks_epochs));
        self.request_repair(&self.state());
        verified
    }

    /// Call this if the log may have met damage.
    pub(super) fn request_repair(&self, state: &PartitionState) {
        if state.log.integrity.needs_repair() {
            self.notify(state, Event::DamageFound);
        }
    }

    /// Call this before an attempt to repair the log. Returns the log, and the offsets that may be given up.
    pub(crate) fn begin_repair(&self) -> (Arc<Log>, Vec<Range<Offset>>) {
        let state = self.state();
        self.notify(&state, Event::RepairBegan(self.brokers.now()));
        let is_unclean = state.log.settings().unclean_leader_election && state.directory.is_some();
        let damaged = state.log.integrity.damaged_ranges();
        (state.log.clone(), self.machine().loss_to_accept(is_unclean, damaged))
    }

    /// Call this when the attempt has succeeded.
    pub(crate) fn end_repair(&self) {
        let state = self.state();
        self.notify(&state, Event::RepairSucceeded);
        self.brokers.to_repair.lock().remove(&(self.topic_id, self.index));
        // Further damage may have been found meanwhile.
        self.request_repair(&state);
        drop(state);
        self.waiters.wake_all();
    }

    /// Call this when it has failed. `awaited` is a broker that it could not reach.
    pub(crate) fn fail_repair(&self, awaited: Option<NodeId>, wasted_bytes: u64) {
        let state = self.state();
        let failure = FailedRepair {
            now: self.brokers.now(),
            max_lag_ms: self.brokers.max_lag_ms(),
            awaited,
            wasted_bytes,
            has_other_replicas: state.directory.is_some(),
            needs_replay: state.log.integrity.needs_replay(),
            isr_end: state.isr_end(),
        };
        self.notify(&state, Event::RepairFailed(failure));
    }

    /// The error code for a read that has failed. Clients retry it for as long as a repair is likely.
    pub(crate) fn read_failed(&self, error: ReadError, offset: Offset) -> ErrorCode {
        let log = self.log();
        if let ReadError::Io(error) = &error
            && error.kind() == io::ErrorKind::ReadOnlyFilesystem
        {
            log.check_disk_error(error);
        }
        if !error.is_damage() || !is_switched_on(Rule::NoticeDamagedReads) {
            return error.into();
        }
        if !self.finds_damage(offset, 1)
            && matches!(error, ReadError::Io(_))
            && !log.integrity.is_damaged()
            && !self.state().skips_damage()
        {
            // The batches are intact, so a transaction index is not. After an error, it is only noticed again.
            let _ = may_take_long(|| log.request_replay(offset));
            self.request_repair(&self.state());
        }
        let is_hopeless = self.state().directory.is_none() || self.machine().repair().is_overdue();
        if log.integrity.needs_repair() && !is_hopeless {
            ErrorCode::KafkaStorageError
        } else {
            error.into()
        }
    }

    /// Call this if the list of leader epochs says that a log diverges which ends with `epoch` at `end`. If this log
    /// has such a batch nevertheless, either the list or that header is damaged. The list is overruled only if it
    /// contradicts a neighbour, too.
    pub(super) fn confirms_divergence(
        &self,
        log: &Log,
        follower: Option<NodeId>,
        epoch: LeaderEpoch,
        end: Offset,
    ) -> Result<bool, ErrorCode> {
        let last = log.segments().header_at(end.saturating_sub(1));
        let Some(last) = last.filter(|last| last.leader_epoch == epoch && last.next_offset() == end) else {
            return Ok(true);
        };
        let is_unlisted = |other: BatchHeader| {
            let listed = log.epochs.at(other.base_offset);
            other.base_offset != last.base_offset && listed.is_some_and(|listed| listed != other.leader_epoch)
        };
        let neighbours = [last.base_offset - 1, end].map(|offset| log.segments().header_at(offset));
        if neighbours.into_iter().flatten().any(is_unlisted) {
            return Ok(false);
        }
        let error = self.read_failed(ReadError::Corrupt, last.last_offset());
        match (error, follower, &self.state().leader) {
            // No other replica can take over. A follower that has copied this very batch has the right records, so it
            // may join the ISR.
            (ErrorCode::CorruptMessage, Some(id), Some(leader)) if leader.lock().has_served(id) => Ok(false),
            _ => Err(error),
        }
    }

    /// Whether a consumer's fetch repeats a recent one, and the committed records in `range` are damaged.
    pub(crate) fn is_stuck_at_damage(&self, log: &Log, offset: Offset, range: &FileRange) -> bool {
        let is_repeated = offset < log.high_watermark() && self.last_fetched.repeats(offset);
        is_repeated && self.brokers.may_check(range.length) && self.finds_damage(offset, range.length)
    }

    /// Whether a batch in the first `bytes` from `offset` on is damaged. Java's consumer fails in the middle of a
    /// response, so that need not be the first one.
    pub(crate) fn finds_damage(&self, offset: Offset, bytes: u32) -> bool {
        is_switched_on(Rule::NoticeDamagedReads)
            && self
                .check(offset..Offset::MAX, bytes)
                .is_ok_and(|checked| checked.is_damaged)
    }

    /// Fails if a batch with these offsets is damaged, and another replica may have it.
    pub(crate) fn verify(&self, offsets: Range<Offset>) -> Result<(), ErrorCode> {
        let log = self.log();
        let end = || {
            log.segments()
                .header_at(offsets.end - 1)
                .map_or(offsets.end, |last| last.next_offset())
        };
        if self.state().has_others_in_sync()
            && self
                .check(offsets.start..end(), MAX_CHECKED)
                .is_ok_and(|checked| checked.is_damaged)
        {
            return Err(self.read_failed(ReadError::Corrupt, offsets.start));
        }
        Ok(())
    }

    /// Serves the repair of another replica, in any role. That one checks whether the records belong to its log.
    pub(crate) fn read_for_repair(&self, offset: Offset) -> PartitionData {
        let log = self.log();
        let certain_below = log.integrity.doubtful_from().unwrap_or(Offset::MAX);
        let read = log
            .read_intact(offset..certain_below)
            .map_err(|error| self.read_failed(error, offset));
        let damaged_until = read.is_err().then(|| log.damaged_until(offset)).flatten();
        let is_deleted = |until| may_take_long(|| log.deleted_beginning()).is_some_and(|deleted| until <= deleted.end);
        PartitionData {
            error_code: read.as_ref().err().map_or(0, |error| error.code()),
            records: Some(Records::Bytes(read.unwrap_or_default())),
            ottla_leader_log: Some(Box::new(LeaderLog {
                start: log.log_start().min(certain_below),
                is_damaged: !damaged_until.is_none_or(is_deleted),
                damaged_until: damaged_until.unwrap_or(-1),
                ..LeaderLog::default()
            })),
            ..PartitionData::default()
        }
    }
}

impl PartitionState {
    /// The log, for every reader that is not a follower.
    pub fn log_for_clients(&self) -> Result<Arc<Log>, ErrorCode> {
        let is_doubtful_follower = !self.role.leads && self.log.integrity.doubtful_from().is_some();
        if is_doubtful_follower || self.awaits_replay() {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        Ok(self.log.clone())
    }

    /// Whether the leader is another replica, or has followers in the ISR.
    pub fn has_others_in_sync(&self) -> bool {
        let leader = self.leader.as_ref();
        leader.map_or(self.directory.is_some(), |leader| leader.lock().has_followers_in_sync())
    }

    /// A coordinator without other replicas goes on with the records that it has.
    fn skips_damage(&self) -> bool {
        is_internal(self.log.topic()) && self.directory.is_none()
    }

    /// `None` if the followers in the ISR end at different offsets, or if this replica cannot make way for them.
    fn isr_end(&self) -> Option<IsrEnd> {
        let can_step_aside = self.brokers.can_report_log_dirs() && self.log.integrity.doubtful_from().is_none();
        let end = self
            .leader
            .as_ref()
            .filter(|_| can_step_aside)?
            .lock()
            .common_end_of_isr()?;
        Some(if self.log.integrity.damage_in(end..end + 1).is_some() {
            IsrEnd::AtDamage
        } else if end == self.log.end_offset() {
            IsrEnd::AtLogEnd
        } else {
            IsrEnd::Elsewhere
        })
    }

    pub(super) fn accepts_writes(&self) -> bool {
        self.role.leads && !self.awaits_replay()
    }

    /// Whether the log lacks records. A copy in another log dir would not know where.
    pub(super) fn is_being_repaired(&self) -> bool {
        let log = &self.log;
        log.integrity.needs_repair()
            || (self.directory.is_some()
                && log
                    .integrity
                    .doubtful_from()
                    .is_some_and(|from| Some(from) < log.integrity.missing_until()))
    }

    /// Until the replay, a retry could be written twice, and consumers could get aborted records.
    fn awaits_replay(&self) -> bool {
        self.log.integrity.needs_replay() && is_switched_on(Rule::AwaitRepair)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replication::brokers::Brokers;
    use crate::replication::leader::FollowerFetch;
    use ottla_decisions::metadata;
    use ottla_disk::log::LogLocation;
    use ottla_records::build::{BatchBuilder, BatchSpec};
    use ottla_records::compress::Compression;
    use ottla_system::Scratch;
    use ottla_types::Uuid;
    use ottla_types::clock::ManualClock;
    use std::os::unix::fs::FileExt;

    const EIO: i32 = 5;
    #[cfg(target_os = "linux")]
    const EROFS: i32 = 30;
    const EMFILE: i32 = 24;

    fn partition() -> (Scratch, Partition) {
        let folder = Scratch::make().unwrap();
        let place = LogLocation::alone(folder.path().join("t-0"), "t", 0, Uuid::ONE);
        let log = Arc::new(Log::create(place, Arc::default(), 0).unwrap());
        let brokers = Arc::new(Brokers::new(1, Arc::new(ManualClock::at(0))));
        (folder, Partition::new("t".into(), Uuid::ONE, 0, log, brokers))
    }

    /// Appends batches of one record in leader epoch 3, and opens their file for writing.
    fn fill(log: &Log, batches: Offset) -> std::fs::File {
        for base_offset in 0..batches {
            let mut batch = BatchBuilder::new(BatchSpec {
                base_offset,
                leader_epoch: 3,
                ..BatchSpec::default()
            });
            batch.push(0, None, Some(b"value"), &[]);
            log.append_as_follower(&batch.finish(Compression::NONE), 3, 0).unwrap();
        }
        let path = log.path().join("00000000000000000000.log");
        std::fs::File::options().write(true).open(path).unwrap()
    }

    fn lead(partition: &Partition, isr: Vec<NodeId>) {
        partition.follow_metadata(&metadata::Partition {
            leader_epoch: 4,
            ..metadata::Partition::new(0, vec![1, 2], vec![Uuid::ONE; 2], isr)
        });
    }

    /// Damages the second of three batches, and lets a repair fail while the follower stands at this offset.
    fn fail_repair(partition: &Partition, file: &std::fs::File, offset: Offset) {
        file.write_all_at(b"?", partition.log().size() / 3 * 2 - 2).unwrap();
        assert!(partition.finds_damage(1, 1));
        let fetch = FollowerFetch {
            id: 2,
            broker_epoch: -1,
            offset,
            log_start: 0,
        };
        let state = partition.state();
        let brokers = &partition.brokers;
        state
            .leader
            .as_ref()
            .unwrap()
            .lock()
            .fetched(&fetch, 3, &brokers.active(), brokers.now())
            .unwrap();
        drop(state);
        partition.fail_repair(None, 0);
    }

    #[test]
    fn a_repeated_fetch_is_noticed_among_those_of_other_readers() {
        let fetched = LastFetched::new();
        let rounds = (0..3).map(|round| {
            for step in round * 100..(round + 1) * 100 {
                assert!(!fetched.repeats(1_000 + step) && !fetched.repeats(5_000 + step));
            }
            fetched.repeats(300)
        });
        assert_eq!(Vec::from_iter(rounds), [false, true, true]);
    }

    #[test]
    fn a_wrong_checksum_is_found_anywhere_in_a_response() {
        for has_only_zeros in [false, true] {
            let (_folder, partition) = partition();
            let log = partition.log();
            let file = fill(&log, 3);
            assert!(!partition.finds_damage(0, 1_000));
            let (bytes, position, damaged) = if has_only_zeros {
                (vec![0; log.size() as usize], 0, 0..3)
            } else {
                (vec![b'?'], log.size() - 2, 2..3)
            };
            file.write_all_at(&bytes, position).unwrap();
            assert!(partition.finds_damage(0, 1_000));
            assert_eq!(log.integrity.damaged_ranges(), [damaged]);
        }
    }

    #[test]
    fn a_leader_epoch_that_is_too_low_or_too_high_is_damage() {
        for epoch in [2, 3, 7] {
            let (_folder, partition) = partition();
            let file = fill(&partition.log(), 1);
            lead(&partition, vec![1, 2]);
            file.write_all_at(&[epoch], 15).unwrap();
            assert_eq!(partition.finds_damage(0, 1_000), epoch != 3, "{epoch}");
        }
    }

    #[test]
    fn a_wrong_magic_byte_is_damage() {
        let (_folder, partition) = partition();
        let log = partition.log();
        fill(&log, 2).write_all_at(&[3], log.size() / 2 + 16).unwrap();
        assert!(partition.finds_damage(0, 1_000));
    }

    #[test]
    fn repeated_fetches_are_not_checked_without_a_pause() {
        let brokers = Brokers::new(1, Arc::new(ManualClock::at(0)));
        assert_eq!([brokers.may_check(1), brokers.may_check(1)], [true, false]);
    }

    #[test]
    fn one_header_does_not_overrule_the_list_of_epochs_but_two_do() {
        let (_folder, partition) = partition();
        let log = partition.log();
        let file = fill(&log, 2);
        assert_eq!(partition.confirms_divergence(&log, None, 2, 1), Ok(true));
        for (position, expected) in [(0, Err(ErrorCode::CorruptMessage)), (log.size() / 2, Ok(false))] {
            file.write_all_at(&[2], position + 15).unwrap();
            assert_eq!(partition.confirms_divergence(&log, None, 2, 1), expected);
        }
    }

    #[test]
    fn at_an_old_metadata_version_a_leader_serves_after_damage_but_a_new_one_that_lacks_records_does_not() {
        for lacks_records in [false, true] {
            let (_folder, partition) = partition();
            partition
                .brokers
                .set_metadata_version(Some(metadata::MetadataVersion::MINIMUM));
            let file = fill(&partition.log(), 3);
            if lacks_records {
                partition.log().doubt_end();
            }
            lead(&partition, vec![1, 2]);
            fail_repair(&partition, &file, 1);
            assert_eq!(partition.log().integrity.doubtful_from().is_some(), lacks_records);
            assert_eq!(partition.state().accepts_writes(), !lacks_records);
        }
    }

    #[test]
    fn consumers_cannot_read_from_a_follower_that_lacks_records() {
        let (_folder, partition) = partition();
        partition.follow_metadata(&metadata::Partition::new(0, vec![2, 1], vec![Uuid::ONE; 2], vec![2]));
        assert!(partition.state().log_for_clients().is_ok());
        partition.log().doubt_end();
        assert!(partition.state().log_for_clients().is_err());
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn a_failed_read_takes_a_read_only_log_offline_and_is_remembered_on_a_full_disk() {
        for errno in [EIO, EROFS] {
            let (_folder, partition) = partition();
            partition.follow_metadata(&metadata::Partition::new(0, vec![1, 2], vec![Uuid::ONE; 2], vec![1, 2]));
            for name in [".ottla_manifest.deleted", ".ottla_manifest.deleted.tmp"] {
                std::os::unix::fs::symlink("/dev/full", partition.log().path().join(name)).unwrap();
            }
            partition.read_failed(io::Error::from_raw_os_error(errno).into(), 0);
            if errno == EROFS {
                assert!(partition.log().flush(0, 0).is_err());
            } else {
                assert!(partition.log().integrity.needs_repair());
            }
        }
    }

    #[test]
    fn a_leader_keeps_its_role_after_a_bad_sector_and_asks_for_a_repair() {
        for (errno, isr) in [(EIO, vec![1, 2]), (EIO, vec![1]), (EMFILE, vec![1, 2])] {
            let (_folder, partition) = partition();
            lead(&partition, isr);
            let code = partition.read_failed(io::Error::from_raw_os_error(errno).into(), 0);
            assert_eq!(code, ErrorCode::KafkaStorageError, "{errno}");
            assert_eq!(partition.brokers.to_repair.lock().len(), usize::from(errno == EIO));
            assert!(
                partition.role().leads && partition.log().integrity.doubtful_from().is_none(),
                "{errno}"
            );
        }
    }

    #[test]
    fn after_a_failed_repair_a_leader_steps_aside_only_if_its_isr_stands_at_the_damage() {
        for (isr, offset, steps_aside) in [
            (vec![1, 2], 0, false),
            (vec![1, 2], 1, true),
            (vec![1, 2], 3, false),
            (vec![1], 1, false),
        ] {
            let (_folder, partition) = partition();
            let file = fill(&partition.log(), 3);
            lead(&partition, isr);
            fail_repair(&partition, &file, offset);
            assert_eq!(
                partition.log().integrity.doubtful_from().is_some(),
                steps_aside,
                "{offset}"
            );
        }
    }
}
