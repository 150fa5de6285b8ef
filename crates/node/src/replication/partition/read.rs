//! Reads one partition for the fetch of a consumer or a follower.

use crate::replication::fetch_tags::{Question, describe_log};
use crate::replication::partition::{FetchIsolation, Follower, Partition, Quirks, ReadRequest, Role, offsets_of};
use crate::replication::session::FetchPartition;
use ottla_disk::log::{Log, LogSlice, ReadError};
use ottla_messages::fetch_response::{AbortedTransaction, EpochEndOffset, PartitionData};
use ottla_messages::file_range::FileRange;
use ottla_messages::writer::Records;
use ottla_records::Batch;
use ottla_system::blocking::may_take_long;
use ottla_types::rules::{Rule, is_switched_on};
use ottla_types::{ErrorCode, Offset};

impl Partition {
    /// Reads one partition for a fetch, without waiting. The records are ranges of files, which are read only when the
    /// response is sent. The fetch of a follower also reports its progress, which may move the high watermark or add it
    /// to the ISR.
    pub fn read(&self, reading: &ReadRequest) -> Result<PartitionData, ErrorCode> {
        let read = self.read_log(reading);
        if reading.follower.is_none() {
            self.traffic.fetched.add(reading.reports.into());
            let has_failed = read
                .as_ref()
                .is_err_and(|error| *error != ErrorCode::OffsetMovedToTieredStorage);
            self.traffic.failed_to_fetch.add(has_failed.into());
        }
        read
    }

    /// Checks the epoch and the role, then divergence, and reads. A diverging reader gets no records and reports no
    /// progress.
    fn read_log(&self, reading: &ReadRequest) -> Result<PartitionData, ErrorCode> {
        let wanted = &reading.wanted;
        let role = self.role().check_epoch(wanted.current_leader_epoch)?;
        if !role.leads {
            if let Some(follower) = reading.follower {
                let question = self.compare_with(follower, wanted);
                return question.map(Question::encode).ok_or(ErrorCode::NotLeaderOrFollower);
            }
            self.check_may_serve_as_follower(reading)?;
        }
        let log = if let Some(follower) = reading.follower {
            self.state().check_follower(follower.id, wanted.current_leader_epoch)?;
            self.log()
        } else {
            self.state().log_for_clients()?
        };
        // Taken before the read: a follower is caught up if it has everything that was there when its fetch began.
        let end = log.end_offset();
        let mut answer = offsets_of(&log);
        if let Some(diverging) = divergence(&log, wanted)?
            && self.confirms_divergence(
                &log,
                reading.follower.map(|follower| follower.id),
                wanted.last_fetched_epoch,
                wanted.offset,
            )?
        {
            // The start may have rebuilt the leader epochs without the missing batches.
            if log.integrity.needs_replay() && log.integrity.damage_in(diverging.end_offset - 1..end).is_some() {
                return Err(ErrorCode::KafkaStorageError);
            }
            answer.diverging_epoch = diverging;
            self.check_role(role)?;
        } else {
            answer.records = Some(Records::Files(match reading.follower {
                Some(follower) => Vec::from_iter(self.read_for_follower(&log, reading, follower, role, end)?),
                None => self.read_for_consumer(&log, reading, role, &mut answer)?,
            }));
        }
        if reading.follower.is_some() {
            answer.ottla_leader_log = describe_log(&log, wanted, answer.log_start_offset);
        }
        Ok(answer)
    }

    fn read_for_follower(
        &self,
        log: &Log,
        reading: &ReadRequest,
        follower: Follower,
        role: Role,
        end: Offset,
    ) -> Result<Option<FileRange>, ErrorCode> {
        let offset = reading.wanted.offset;
        let is_held_back = self.state().is_held_back(follower.id);
        let max_bytes = if is_held_back { 0 } else { reading.max_bytes };
        let at_least_one = reading.at_least_one && !is_held_back;
        let read = match log.read(offset, max_bytes, at_least_one, reading.upto.offset_in(log)) {
            // The follower would take a wrong base offset for a gap.
            Ok(slice) if reading.reports && slice.has_wrong_offset() => Err(ReadError::Corrupt),
            read => read.map(|slice| slice.range),
        };
        if !matches!(read, Ok(None)) {
            self.check_role(role)?;
        }
        // A follower that has reached damage has made progress, too.
        if reading.reports && read.as_ref().err().is_none_or(ReadError::is_damage) {
            let fetch = follower.fetching(&reading.wanted);
            let range = read.as_ref().ok().and_then(Option::as_ref);
            let is_repeated = self.follower_fetched(role.leader_epoch, &fetch, end, range.is_some())?;
            if is_repeated && range.is_some_and(|range| self.finds_damage(offset, range.length)) {
                return Err(self.read_failed(ReadError::Corrupt, offset));
            }
            // This very fetch may have shown that the follower has caught up. It then has to read again.
            if is_held_back && !self.state().is_held_back(follower.id) {
                self.waiters.appended.wake();
            }
        }
        read.map_err(|error| self.read_failed(error, offset))
    }

    /// Where a consumer goes on if a test has cleared this offset.
    pub(crate) fn cleared_until(&self, offset: Offset) -> Option<Offset> {
        self.brokers
            .resets
            .get()?
            .cleared_until((self.topic_id, self.index))
            .filter(|end| offset < *end)
    }

    /// Reads on until there is a record. Compaction and mirrors leave empty batches, and several clients never get past
    /// a response that has nothing else. Those at the end are sent, so that the others reach the end offset.
    fn read_for_consumer(
        &self,
        log: &Log,
        reading: &ReadRequest,
        role: Role,
        answer: &mut PartitionData,
    ) -> Result<Vec<FileRange>, ErrorCode> {
        let mut offset = reading.wanted.offset;
        loop {
            let read = self.read_at(offset, log, reading, role, answer);
            // Checked afterwards, because a clear may overtake the read.
            if let Some(end) = self.cleared_until(offset) {
                offset = end;
                continue;
            }
            let (slice, failed) = (read?, move |error| self.read_failed(error, offset));
            let is_careful = reading.quirks != Quirks::None && log.settings().may_have_empty_batches;
            let needs_records = reading.quirks == Quirks::KafkaGo;
            let mut end = slice.end_of_empty_batches().map_err(failed)?;
            if is_careful && end.is_none() && slice.first_offset < offset {
                let first = may_take_long(|| slice.first_batch()).map_err(|error| failed(error.into()))?;
                end = end_of_passed_batch(&first, offset);
            }
            match end {
                Some(end) if offset < end && end < reading.upto.offset_in(log) => offset = end,
                Some(_) if needs_records => return Ok(Vec::new()),
                None if is_careful && needs_records => return slice.without_repeated_empty_batches().map_err(failed),
                _ => return Ok(Vec::from_iter(slice.range)),
            }
        }
    }

    fn read_at(
        &self,
        offset: Offset,
        log: &Log,
        reading: &ReadRequest,
        role: Role,
        answer: &mut PartitionData,
    ) -> Result<LogSlice, ErrorCode> {
        let upto = reading.upto.offset_in(log);
        let read = || {
            let slice = log.read(offset, reading.max_bytes, reading.at_least_one, upto);
            slice.or_else(|error| {
                self.check_role(role)
                    .and_then(|()| Err(self.read_failed(error, offset)))
            })
        };
        let mut slice = read()?;
        if reading.reports
            && slice
                .range
                .as_ref()
                .is_some_and(|range| self.is_stuck_at_damage(log, offset, range))
        {
            // This read ends before the damage.
            slice = read()?;
        }
        if reading.upto == FetchIsolation::LastStableOffset {
            answer.aborted_transactions = Some(self.aborted_in(log, &slice, offset)?);
        }
        if slice.range.is_some() {
            self.check_role(role)?;
            // A follower also cuts its log within one leader epoch, and a repair may just have replaced segments.
            if (!role.leads && reading.upto.offset_in(log) < upto)
                || (log.integrity.needs_replay() && is_switched_on(Rule::AwaitRepair))
            {
                return Err(ErrorCode::NotLeaderOrFollower);
            }
        }
        Ok(slice)
    }

    fn check_may_serve_as_follower(&self, reading: &ReadRequest) -> Result<(), ErrorCode> {
        let lacks_records = self.brokers.placements.lacks(&(self.topic_id, self.index));
        let state = self.state();
        let lacks_records = lacks_records || reading.wanted.offset > state.log.end_offset();
        if !reading.any_replica || !self.machine().may_serve_as_follower(lacks_records) {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        Ok(())
    }

    /// A `read_committed` consumer gets the records of aborted transactions, too, and uses this list to drop them.
    fn aborted_in(&self, log: &Log, slice: &LogSlice, from: Offset) -> Result<Vec<AbortedTransaction>, ErrorCode> {
        let aborted = log.aborted_in(slice, from);
        let aborted = aborted.map_err(|error| self.read_failed(error.into(), from))?;
        let told = aborted.into_iter().map(|transaction| AbortedTransaction {
            producer_id: transaction.producer_id,
            first_offset: transaction.first_offset,
        });
        Ok(told.collect())
    }
}

/// The offset after the first batch, if compaction has removed all its records from `offset` on.
pub(in crate::replication) fn end_of_passed_batch(bytes: &[u8], offset: Offset) -> Option<Offset> {
    let batch = Batch::parse(bytes).filter(|batch| batch.header.count <= batch.header.last_offset_delta)?;
    let mut is_passed = true;
    let scanned = may_take_long(|| {
        batch.scan_records(|record| {
            is_passed &= record.offset < offset;
            is_passed
        })
    });
    (scanned.is_ok() && is_passed && batch.is_intact()).then(|| batch.header.next_offset())
}

/// Where the follower's log diverges from this one, if it does (KIP-595).
fn divergence(log: &Log, wanted: &FetchPartition) -> Result<Option<EpochEndOffset>, ErrorCode> {
    if wanted.last_fetched_epoch < 0 || !is_switched_on(Rule::CutByEpoch) {
        return Ok(None);
    }
    let Some((epoch, end_offset)) = log.epoch_end_offset(wanted.last_fetched_epoch) else {
        return Err(ErrorCode::OffsetOutOfRange);
    };
    let parted = epoch < wanted.last_fetched_epoch || end_offset < wanted.offset;
    Ok(parted.then_some(EpochEndOffset { epoch, end_offset }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_records::compress::Compression;
    use ottla_records::{BatchBuilder, BatchSpec};

    #[test]
    fn a_damaged_batch_is_not_taken_for_one_that_was_read() {
        let mut builder = BatchBuilder::new(BatchSpec::default());
        builder.push(0, None, Some(b"only"), &[]);
        let mut bytes = builder.finish(Compression::NONE).to_vec();
        // The last offset delta now claims records that compaction seems to have removed.
        bytes[26] = 2;
        assert_eq!(end_of_passed_batch(&bytes, 1), None);
    }
}
