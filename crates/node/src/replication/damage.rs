//! Handles damage that a replica finds in its log while it runs: it lets a replica in the ISR lead, and copies the records again.
//!
//! A start checks little more than what was not flushed, and fetches send files without reading them. So a page that goes bad later shows
//! in one of three ways: a batch header cannot be read, a client fetches the same offset again because it has found a wrong
//! checksum or the response broke off, or `verification.rs` gets there.

use crate::replication::brokers::Brokers;
use crate::replication::partition::{Held, Partition};
use ottla_base::blocking::may_take_long;
use ottla_base::record::batch::batches;
use ottla_base::record::header::{BatchHeader, MAGIC};
use ottla_base::system::rules::{Rule, holds};
use ottla_base::types::{ErrorCode, LeaderEpoch, NodeId, Offset};
use ottla_disk::log::{Log, ReadError};
use ottla_messages::file_range::FileRange;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use tracing::warn;

/// How many bytes are read at a time to check that a range can be read.
const PIECE: usize = 64 << 10;
/// How many bytes of a repeated fetch have their checksums verified. Consumers fetch 1 MiB of a partition by default.
const MAX_CHECKED: u32 = 8 << 20;

/// The offsets of the latest fetches of a few readers of one partition. Without a lock, two fetches may overwrite each other's
/// note; a reader that is stuck will ask again.
pub(super) struct LastFetched([AtomicI64; 4]);

impl LastFetched {
    pub fn new() -> LastFetched {
        LastFetched([const { AtomicI64::new(-1) }; 4])
    }

    /// Notes a fetch, and returns whether its offset was noted already. It replaces the next lower offset, which is most likely
    /// that of the same reader. So a reader that makes progress does not push out one that is stuck.
    fn repeats(&self, offset: Offset) -> bool {
        let noted = self.0.iter().map(|slot| (slot.load(Ordering::Relaxed), slot));
        let nearest = noted.max_by_key(|(noted, _)| (*noted <= offset, *noted));
        nearest.is_some_and(|(_, slot)| slot.swap(offset, Ordering::Relaxed) == offset)
    }
}

impl Partition {
    /// Call this if the log of a leader is damaged at an offset. If another replica is in sync, that one will take over,
    /// and this one will copy the records again. Returns `false` if there is none.
    pub(crate) fn step_aside(&self, damaged: Offset) -> io::Result<bool> {
        // The role must not change meanwhile, because only its fetcher may mark the log of a follower.
        let held = self.held();
        if held.role.leads {
            self.observations.note_damage(damaged);
        }
        if !held.has_followers_in_sync() || !self.brokers.can_report_log_dirs() {
            return Ok(false);
        }
        let marked = self.mark_doubtful(&held.log, damaged, "another replica has to lead");
        marked.map(|()| true)
    }

    /// Marks the log as doubtful, and has that reported to the controller.
    pub(super) fn mark_doubtful(&self, log: &Log, offset: Offset, consequence: &str) -> io::Result<()> {
        if log
            .doubt_around(offset)
            .inspect_err(|error| log.check_disk_error(error))?
        {
            warn!(
                "{}-{} is damaged at offset {offset}, so {consequence}",
                self.topic, self.index
            );
            self.brokers.damage_found.notify_one();
            self.wake_all();
        }
        Ok(())
    }

    /// The error code for a read that has failed. After damage, this replica steps aside if it can. If that fails, the next
    /// such read tries again.
    pub(crate) fn read_failed(&self, error: ReadError, offset: Offset) -> ErrorCode {
        if let ReadError::Io(error) = &error
            && error.kind() == io::ErrorKind::ReadOnlyFilesystem
        {
            self.log().check_disk_error(error);
        }
        let steps_aside = || may_take_long(|| self.step_aside(offset)).unwrap_or(false);
        if error.is_damage() && holds(Rule::LeaveDamagedLogs) && steps_aside() {
            ErrorCode::NotLeaderOrFollower
        } else {
            error.into()
        }
    }

    /// The offset from which to read for a follower that asks for `offset`. If its log ends among records that are lost here, it
    /// has the only copy of some of them. It skips the rest, so that it can join the ISR and take over. It must not skip
    /// transaction markers, because the producer's next marker would then end two transactions.
    pub(super) fn past_hole(&self, log: &Log, offset: Offset) -> Offset {
        if !log.has_lost_records() {
            return offset;
        }
        let next = if offset < log.log_start() {
            log.doubtful_from()
                .filter(|from| *from <= offset)
                .map(|_| log.log_start())
        } else {
            log.end_of_damage_around(offset)
                .filter(|_| self.are_followers_stuck_by(offset))
        };
        let may_skip = |next: &Offset| *next < log.end_offset() && !log.has_transactions();
        next.filter(may_skip).unwrap_or(offset)
    }

    /// Followers need some time to look into their spares, but less than a coordinator waits for them.
    fn are_followers_stuck_by(&self, offset: Offset) -> bool {
        let (held, for_ms) = (self.held(), self.brokers.max_lag_ms() / 2);
        let leader = held.leader.as_ref();
        leader.is_some_and(|leader| leader.lock().are_all_stuck_by(offset, for_ms))
    }

    /// Call this if the list of leader epochs says that a log diverges which ends with `epoch` at `end`. If this log has such a batch
    /// nevertheless, either the list or that header is damaged. The list is overruled only if it contradicts a neighbour, too.
    pub(super) fn confirms_divergence(
        &self,
        log: &Log,
        follower: Option<NodeId>,
        epoch: LeaderEpoch,
        end: Offset,
    ) -> Result<bool, ErrorCode> {
        let last = log.header_at(end.saturating_sub(1));
        let Some(last) = last.filter(|last| last.leader_epoch == epoch && last.next_offset() == end) else {
            return Ok(true);
        };
        let is_unlisted = |other: BatchHeader| {
            let listed = log.epoch_at(other.base_offset);
            other.base_offset != last.base_offset && listed.is_some_and(|listed| listed != other.leader_epoch)
        };
        let neighbours = [last.base_offset - 1, end].map(|offset| log.header_at(offset));
        if neighbours.into_iter().flatten().any(is_unlisted) {
            return Ok(false);
        }
        let error = self.read_failed(ReadError::Corrupt, last.last_offset());
        match (error, follower, &self.held().leader) {
            // No other replica can take over. A follower that has copied this very batch has the right records, so it may join the ISR.
            (ErrorCode::CorruptMessage, Some(id), Some(leader)) if leader.lock().has_served(id) => Ok(false),
            _ => Err(error),
        }
    }

    /// Whether a consumer's fetch repeats a recent one, and the committed records in `range` are damaged.
    pub(crate) fn is_stuck_at_damage(&self, log: &Log, offset: Offset, range: &FileRange) -> bool {
        let is_repeated = offset < log.high_watermark() && self.last_fetched.repeats(offset);
        is_repeated
            && self.brokers.may_check(range.length, self.has_followers_in_sync())
            && self.finds_damage(log, offset, range)
    }

    /// Whether the records in `range` are damaged, and another replica can take over. This reads them. A range that cannot be read
    /// always counts, because it would break off the response for all its partitions.
    pub(super) fn finds_damage(&self, log: &Log, offset: Offset, range: &FileRange) -> bool {
        may_take_long(|| {
            is_unreadable(range) || (self.has_followers_in_sync() && is_damaged(log, offset, range.length))
        })
    }

    /// Fails if a batch with these offsets is damaged, and another replica can take over.
    pub(crate) fn verify(&self, offsets: Range<Offset>) -> Result<(), ErrorCode> {
        let log = self.log();
        let find_damage = || {
            let slice = log.read(offsets.start, MAX_CHECKED, true, Offset::MAX).ok()?;
            let headers = slice.headers_before(offsets.end).ok()?;
            let bytes: usize = headers.iter().filter_map(|(_, header)| header.size()).sum();
            is_damaged(&log, offsets.start, bytes.try_into().ok()?).then_some(ReadError::Corrupt)
        };
        let damage = self
            .has_followers_in_sync()
            .then(|| may_take_long(find_damage))
            .flatten();
        damage.map_or(Ok(()), |error| Err(self.read_failed(error, offsets.start)))
    }

    /// Whether this broker leads, and complete replicas may still join the ISR.
    pub(crate) fn expects_followers(&self) -> bool {
        self.held().expects_followers(&self.brokers)
    }

    /// A follower that may have what is damaged here, but has had no chance yet to join the ISR.
    pub(crate) fn awaited_follower(&self) -> Option<NodeId> {
        let held = self.held();
        let waits = held.waits_for_lost_records(&self.brokers);
        let leader = held
            .leader
            .as_ref()
            .filter(|_| waits && holds(Rule::AwaitMissing))?
            .lock();
        let mut late = leader.late_followers(self.brokers.max_lag_ms());
        late.find(|id| self.brokers.is_registered(*id))
    }

    /// The log, for every reader that is not a follower. Fails while it has a hole and a complete replica leads or may take over soon,
    /// because a reader would pass over a missing segment without an error.
    pub(crate) fn log_for_clients(&self) -> Result<Arc<Log>, ErrorCode> {
        let held = self.held();
        let is_doubtful_follower = !held.role.leads && held.log.doubtful_from().is_some();
        if is_doubtful_follower || held.awaits_repair(&self.brokers) {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        Ok(held.log.clone())
    }

    fn has_followers_in_sync(&self) -> bool {
        self.held().has_followers_in_sync()
    }
}

impl Held {
    fn has_followers_in_sync(&self) -> bool {
        let leader = self.leader.as_ref().filter(|_| self.role.leads);
        leader.is_some_and(|leader| leader.lock().has_followers_in_sync())
    }

    /// Whether this replica may append. With a hole in the log, batches would be checked against a wrong state of producers.
    pub(super) fn accepts_writes(&self, brokers: &Brokers) -> bool {
        self.role.leads && !self.awaits_repair(brokers)
    }

    /// Whether a leader waits for a follower that may have what it has lost. That is of no use if it cannot step aside.
    pub(super) fn waits_for_lost_records(&self, brokers: &Brokers) -> bool {
        !self.log.settings().unclean_leader_election && brokers.can_report_log_dirs()
    }

    /// Whether the log lacks records that another replica may have, or is being copied again and still has spares ahead of it.
    /// A copy in another log dir would neither know where records are missing, nor have the spares.
    pub(super) fn is_being_repaired(&self) -> bool {
        let log = &self.log;
        let has_hole = log.doubtful_from().is_some_and(|from| Some(from) < log.missing_until());
        self.directory.is_some() && (has_hole || (!self.role.leads && log.end_of_spares().is_some()))
    }

    fn awaits_repair(&self, brokers: &Brokers) -> bool {
        self.log.doubtful_from().is_some() && self.expects_followers(brokers) && holds(Rule::AwaitRepair)
    }

    fn expects_followers(&self, brokers: &Brokers) -> bool {
        let Some(leader) = &self.leader else { return false };
        leader.lock().expects_followers(brokers.max_lag_ms(), brokers.now())
    }
}

/// Whether the file ends too early, or the disk cannot read a part of it.
fn is_unreadable(range: &FileRange) -> bool {
    let Ok(file) = range.open() else { return false };
    let (mut piece, end) = (vec![0; PIECE], range.position + u64::from(range.length));
    let mut positions = (range.position..end).step_by(PIECE);
    positions.any(|at| {
        piece.truncate((end - at) as usize);
        let read = file.read_exact_at(&mut piece, at);
        read.is_err_and(|error| error.kind() == io::ErrorKind::UnexpectedEof || ReadError::Io(error).is_damage())
    })
}

/// Whether a batch in the first `bytes` from `offset` on is damaged. Java's consumer fails in the middle of a response, so that need
/// not be the first one.
fn is_damaged(log: &Log, offset: Offset, bytes: u32) -> bool {
    let Ok(slice) = log.read(offset, bytes.min(MAX_CHECKED), true, log.end_offset()) else {
        return false;
    };
    let bytes = slice.bytes().unwrap_or_default();
    has_damaged_batch(log, slice.first_offset, &bytes)
}

/// Whether a batch has a wrong checksum, or an impossible format, base offset or leader epoch. No checksum covers these fields.
pub(super) fn has_damaged_batch(log: &Log, first_offset: Offset, bytes: &[u8]) -> bool {
    let mut expected = first_offset;
    let mut has_wrong_offset = |header: &BatchHeader| {
        header.base_offset < std::mem::replace(&mut expected, header.next_offset()) || expected > log.end_offset()
    };
    let has_wrong_epoch = |header: &BatchHeader| {
        let epoch = header.leader_epoch;
        log.latest_epoch().is_some_and(|latest| epoch > latest)
            || log
                .epoch_at(header.base_offset)
                .is_some_and(|known| epoch != known && epoch != -1)
    };
    // The read returns at least one complete batch. Among the latest batches it does not look at the header.
    let has_no_header = !bytes.is_empty() && batches(bytes).next().is_none();
    has_no_header
        || batches(bytes).any(|batch| {
            batch.header.magic != MAGIC
                || !batch.is_intact()
                || has_wrong_epoch(&batch.header)
                || has_wrong_offset(&batch.header)
        })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replication::leader::{Floor, Leader};
    use ottla_base::clock::ManualClock;
    use ottla_base::record::build::{BatchBuilder, BatchSpec};
    use ottla_base::record::compress::Compression;
    use ottla_base::system::Scratch;
    use ottla_base::types::Uuid;
    use ottla_decisions::metadata;
    use ottla_disk::log::LogLocation;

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
        let (_folder, partition) = partition();
        let log = partition.log();
        let file = fill(&log, 3);
        assert!(!is_damaged(&log, 0, 1_000));
        file.write_all_at(b"?", log.size() - 2).unwrap();
        assert!(is_damaged(&log, 0, 1_000));
        file.write_all_at(&vec![0; log.size() as usize], 0).unwrap();
        assert!(is_damaged(&log, 0, 1_000), "only zeros");
    }

    #[test]
    fn a_leader_epoch_that_is_too_low_or_too_high_is_damage() {
        let (_folder, partition) = partition();
        let log = partition.log();
        let file = fill(&log, 1);
        for epoch in [2, 3, 7] {
            file.write_all_at(&[epoch], 15).unwrap();
            assert_eq!(is_damaged(&log, 0, 1_000), epoch != 3, "{epoch}");
        }
    }

    #[test]
    fn a_wrong_magic_byte_is_damage() {
        let (_folder, partition) = partition();
        let log = partition.log();
        fill(&log, 2).write_all_at(&[3], log.size() / 2 + 16).unwrap();
        assert!(is_damaged(&log, 0, 1_000));
    }

    #[test]
    fn checks_of_only_replicas_do_not_use_up_the_turns_of_others() {
        let brokers = Brokers::new(1, Arc::new(ManualClock::at(0)));
        let turns = [false, false, true, true].map(|has_followers| brokers.may_check(1, has_followers));
        assert_eq!(turns, [true, false, true, false]);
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
            if lacks_records {
                partition.log().doubt_end();
            }
            partition.follow_metadata(&metadata::Partition::new(0, vec![1, 2], vec![Uuid::ONE; 2], vec![1, 2]));
            assert!(!partition.step_aside(0).unwrap());
            assert_eq!(partition.held().accepts_writes(&partition.brokers), !lacks_records);
        }
    }

    #[test]
    fn a_new_leader_epoch_does_not_let_a_stale_follower_copy_a_hole() {
        let (_folder, partition) = partition();
        let mut known = metadata::Partition::new(0, vec![1, 2, 3], vec![Uuid::ONE; 3], vec![1]);
        partition.follow_metadata(&known);
        let now = partition.brokers.now();
        let floor = || Floor {
            offset: 5,
            ..Floor::default()
        };
        let with_leader = |act: &dyn Fn(&mut Leader)| act(&mut partition.held().leader.as_ref().unwrap().lock());
        with_leader(&|leader| leader.refuse_below(vec![floor()], now));
        known.leader_epoch += 1;
        partition.follow_metadata(&known);
        with_leader(&|leader| assert!(!leader.admits(3, 0, || now)));
    }

    #[test]
    fn consumers_cannot_read_from_a_follower_that_lacks_records() {
        let (_folder, partition) = partition();
        partition.follow_metadata(&metadata::Partition::new(0, vec![2, 1], vec![Uuid::ONE; 2], vec![2]));
        assert!(partition.log_for_clients().is_ok());
        partition.log().doubt_end();
        assert!(partition.log_for_clients().is_err());
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn a_log_goes_offline_if_a_read_fails_and_its_disk_takes_no_writes() {
        for errno in [EIO, EROFS] {
            let (_folder, partition) = partition();
            partition.follow_metadata(&metadata::Partition::new(0, vec![1, 2], vec![Uuid::ONE; 2], vec![1, 2]));
            for name in [".ottla_manifest.deleted", ".ottla_manifest.deleted.tmp"] {
                std::os::unix::fs::symlink("/dev/full", partition.log().path().join(name)).unwrap();
            }
            partition.read_failed(io::Error::from_raw_os_error(errno).into(), 0);
            assert!(partition.log().flush(0, 0).is_err(), "{errno}");
        }
    }

    #[test]
    fn a_leader_steps_aside_after_a_bad_sector_if_another_replica_is_in_sync() {
        for (errno, isr, steps_aside) in [
            (EIO, vec![1, 2], true),
            (EIO, vec![1], false),
            (EMFILE, vec![1, 2], false),
        ] {
            let (_folder, partition) = partition();
            partition.follow_metadata(&metadata::Partition::new(0, vec![1, 2], vec![Uuid::ONE; 2], isr));
            let code = partition.read_failed(io::Error::from_raw_os_error(errno).into(), 0);
            assert_eq!(code == ErrorCode::NotLeaderOrFollower, steps_aside, "{errno}");
            assert_eq!(partition.log().doubtful_from().is_some(), steps_aside, "{errno}");
        }
    }
}
