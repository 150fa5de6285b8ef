//! Appends record batches: validates a batch, assigns its offsets, writes it and makes it visible.
//!
//! Duplicates are detected under the same lock that protects the write, so that two retries of one request are never
//! both written.

mod restore;

use crate::log::dirs::activity::{Access, Activity};
use crate::log::dirs::space::{Space, SpaceUse};
use crate::log::integrity::extents::OwnExtent;
use crate::log::integrity::gaps::lacks_records;
use crate::log::invariants::WriterGuard;
use crate::log::producers::{Change, ValidationRules, Verdict};
use crate::log::replica::{Log, Writer, half_done};
use crate::log::settings::LogSettings;
use crate::log::verification::Proof;
use crate::storage::segment::RollLimits;
use bytes::Bytes;
use ottla_records::batch::{Batch, batches};
use ottla_records::header::{BatchHeader, HEADER_SIZE, MAGIC};
use ottla_records::validate;
use ottla_records::validate::{Accepted, Origin, Rejection};
use ottla_system::blocking::{Attempt, may_block, may_take_long};
use ottla_system::locks::atomic::Ordering;
use ottla_types::{ErrorCode, LeaderEpoch, Offset, Timestamp};

/// How a leader appends a batch: its leader epoch, the source of the batch, and the proof that a transaction may begin.
#[derive(Clone, Copy, Debug)]
pub struct AppendOptions {
    pub leader_epoch: LeaderEpoch,
    pub origin: Origin,
    /// For transaction markers: the transaction version, which decides how the producer epoch is checked. 0 for
    /// everything else.
    pub transaction_version: i16,
    /// For the first batch of a transaction in this partition, and for the marker that ends a hanging transaction. See
    /// `Proof`.
    pub proof: Proof,
}

impl AppendOptions {
    /// For a producer's batch. To begin a transaction, the caller must also set `proof`.
    pub fn client(leader_epoch: LeaderEpoch) -> AppendOptions {
        AppendOptions {
            leader_epoch,
            origin: Origin::Client,
            transaction_version: 0,
            proof: Proof::Missing,
        }
    }

    /// For a coordinator's records and for transaction markers.
    pub fn coordinator(leader_epoch: LeaderEpoch) -> AppendOptions {
        AppendOptions {
            origin: Origin::Coordinator,
            ..AppendOptions::client(leader_epoch)
        }
    }

    /// For the metadata log.
    pub fn raft(leader_epoch: LeaderEpoch) -> AppendOptions {
        AppendOptions {
            origin: Origin::Raft,
            ..AppendOptions::client(leader_epoch)
        }
    }
}

/// Result of an append: the offsets of the batch and what the caller has to do next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Appended {
    pub first_offset: Offset,
    pub last_offset: Offset,
    /// Set if `message.timestamp.type` is LogAppendTime, and for duplicates.
    pub append_time: Option<Timestamp>,
    /// The log start offset, for the Produce response.
    pub log_start: Offset,
    /// The batch was a retry and had been written before. The offsets are those of the first attempt.
    pub duplicate: bool,
    /// Whether the batch has a producer id and sequence numbers.
    pub is_numbered: bool,
    /// Whether it is new, continues an earlier batch of its producer, and is not in a compacted log.
    pub allows_pipelining: bool,
    /// `flush.messages` is reached: the caller must call `Log::flush` before it acknowledges the batch.
    pub flush_due: bool,
}

impl Log {
    /// Appends one batch as the leader.
    pub fn append(&self, records: &Bytes, options: &AppendOptions, now: Timestamp) -> Result<Appended, Rejection> {
        self.usable()?;
        let settings = self.settings();
        let rules = &settings.batches;
        // If a small budget is not enough, the check starts again after the other tasks of this thread have moved away,
        // so that one large batch does not delay other clients.
        let accepted = validate::validate_within(validate::QUICK, records, rules, options.origin, &self.name, now)
            .unwrap_or_else(|| may_take_long(|| validate::validate(records, rules, options.origin, &self.name, now)))?;
        self.lock_and_append(accepted, options, &settings, now)
    }

    /// Like `append`, but appends nothing if the validation of the batch takes long.
    pub fn append_if_quick(
        &self,
        records: &Bytes,
        options: &AppendOptions,
        now: Timestamp,
    ) -> Result<Attempt<Appended>, Rejection> {
        self.usable()?;
        let settings = self.settings();
        let max = validate::QUICK;
        let rules = &settings.batches;
        let Some(accepted) =
            validate::validate_within(max, records, rules, options.origin, &self.name, now).transpose()?
        else {
            return Ok(Attempt::TakesLong);
        };
        self.lock_and_append(accepted, options, &settings, now)
            .map(Attempt::Done)
    }

    /// Validates a client's batch for `append_validated`. Returns `None` once that turns out to need more work than
    /// `max`.
    pub fn validate_within(&self, max: u64, records: &Bytes, now: Timestamp) -> Option<Result<Accepted, Rejection>> {
        let settings = self.settings();
        validate::validate_within(max, records, &settings.batches, Origin::Client, &self.name, now)
    }

    /// Appends a batch that has already been validated.
    pub fn append_validated(
        &self,
        accepted: Accepted,
        options: &AppendOptions,
        now: Timestamp,
    ) -> Result<Appended, Rejection> {
        self.lock_and_append(accepted, options, &self.settings(), now)
    }

    fn lock_and_append(
        &self,
        accepted: Accepted,
        options: &AppendOptions,
        settings: &LogSettings,
        now: Timestamp,
    ) -> Result<Appended, Rejection> {
        let append = || {
            let mut writer = self.writer_for_append();
            self.usable()?;
            self.append_accepted(&mut writer, accepted, options, settings, now)
        };
        if self.dir.activity().is_some_and(Activity::is_stalled) {
            may_take_long(append)
        } else {
            may_block(append)
        }
    }

    /// Retention or compaction may hold the lock while their disk has stalled, so the wait counts as a disk access.
    fn writer_for_append(&self) -> WriterGuard<'_> {
        let writer = self.writer.try_lock().unwrap_or_else(|| {
            let _access = self.dir.begin_access(Access::Flush);
            self.writer.lock()
        });
        WriterGuard { log: self, writer }
    }

    /// Assigns the offsets, checks producer epoch and sequence number, and writes the batch unless it is a duplicate.
    fn append_accepted(
        &self,
        writer: &mut Writer,
        mut accepted: Accepted,
        options: &AppendOptions,
        settings: &LogSettings,
        now: Timestamp,
    ) -> Result<Appended, Rejection> {
        if options.origin == Origin::Client {
            settings.check_mirror_source(None)?;
        }
        // The time was read before the validation, and other batches may have been appended since.
        accepted.append_not_before(writer.append_time);
        writer.append_time = accepted.append_time.unwrap_or(writer.append_time);
        // The checksum does not cover these two fields, so it stays valid.
        let mut header = accepted.header;
        header.base_offset = self.end_offset();
        header.leader_epoch = options.leader_epoch;
        check_segment_size(&self.name, accepted.size(), settings)?;
        let batch = Batch {
            header,
            body: &accepted.body,
        };
        let ends_hold = matches!(options.proof, Proof::Unchanged(_) | Proof::SentFromOutside);
        if header.is_transactional() && !ends_hold && self.held.includes(&writer.producers, header.producer_id) {
            // Producers and coordinators both retry this error.
            let message = "It is not known yet whether the producer's last transaction is still open";
            return Err(Rejection::new(ErrorCode::NotEnoughReplicas, message));
        }
        let rules = ValidationRules {
            origin: Some(options.origin),
            transaction_version: options.transaction_version,
            proof: options.proof,
            partition: &self.name,
            now,
        };
        let expiration_ms = settings.producer_id_expiration_ms;
        let check = || writer.producers.check_as_leader(&batch, &rules, expiration_ms);
        let change = match header.has_producer_id().then(check).transpose()? {
            Some(Verdict::Duplicate(written)) => {
                return Ok(Appended {
                    first_offset: written.first_offset(),
                    last_offset: written.last_offset,
                    append_time: Some(written.timestamp),
                    log_start: self.log_start(),
                    duplicate: true,
                    is_numbered: true,
                    allows_pipelining: false,
                    // The first attempt may still be waiting for its flush.
                    flush_due: self.offsets.unflushed_up_to(written.last_offset) >= settings.flush_messages,
                });
            }
            Some(Verdict::Fresh(change)) => Some(change),
            None => None,
        };
        let allows_pipelining = !settings.batches.compacted && change.as_ref().is_some_and(Change::has_predecessor);
        // Only now, because the retry of a batch that is in the log must be acknowledged on a full disk, too.
        if options.origin == Origin::Client {
            self.dir.check_room(SpaceUse::NewRecords)?;
        }
        self.guarded_unless_full(self.write(writer, &batch, change, settings, now))?;
        if header.is_control() && (options.transaction_version < 2 || header.producer_epoch == i16::MAX) {
            writer.producers.verifications.withdraw(header.producer_id);
        }
        Ok(Appended {
            first_offset: header.base_offset,
            last_offset: header.last_offset(),
            append_time: accepted.append_time,
            log_start: self.log_start(),
            duplicate: false,
            is_numbered: header.has_producer_id(),
            allows_pipelining,
            flush_due: self.offsets.unflushed_up_to(header.last_offset()) >= settings.flush_messages,
        })
    }

    /// Whether as many records are unflushed as `flush.messages` allows.
    pub fn has_reached_flush_messages(&self) -> bool {
        self.offsets.unflushed_up_to(self.end_offset() - 1) >= self.settings().flush_messages
    }

    /// Appends batches that were fetched from the leader, with the offsets and leader epochs they already have. Batches
    /// with an epoch above `leader_epoch` were written by a newer leader that this replica does not follow yet. They
    /// are not appended. Neither are those whose offsets may be damaged: see `confirms_gap`. Returns the last
    /// offset that was appended, if any.
    pub fn append_as_follower(
        &self,
        records: &Bytes,
        leader_epoch: LeaderEpoch,
        now: Timestamp,
    ) -> Result<Option<Offset>, Rejection> {
        let writer = &mut *self.writer_for_append();
        self.usable()?;
        let settings = self.settings();
        let mut last = None;
        let mut rest = batches(records);
        while let Some(batch) = rest.next() {
            self.check_replicated(&batch)?;
            if batch.header.leader_epoch > leader_epoch {
                break;
            }
            let (start, end) = (self.local_start(), self.end_offset());
            if batch.header.base_offset > end {
                if !rest.confirms_gap(end, &batch.header, last.is_none()) {
                    break;
                }
                self.allow_gaps()?;
                writer.producers.last_gap = Some(end);
            }
            if batch.header.base_offset < end {
                if !self.begins_inside(&batch.header) {
                    return Err(self.out_of_order(&batch.header));
                }
                // A segment cannot hold offsets below its own base offset, so a new one is created.
                self.guarded(
                    self.start_over(writer, batch.header.base_offset, now)
                        .map_err(half_done),
                )?;
            }
            if batch.header.base_offset > end || batch.header.count <= batch.header.last_offset_delta {
                self.cleaning.note_purged(batch.header.next_offset());
            }
            self.append_replicated(writer, &batch, &settings, now)?;
            if self.local_start() < start {
                self.guarded(self.cut_start(writer, start))?;
            }
            let unwritten = self.append_successors(writer, &batch.header, rest.rest(), &settings, now)?;
            rest = batches(unwritten);
            last = Some(self.end_offset() - 1);
        }
        Ok(last)
    }

    /// Whether `append_as_follower` would neither wait for the writer lock nor change the manifest.
    pub fn is_quick_to_continue(&self, records: &[u8]) -> bool {
        let next = |end, batch: Batch<'_>| (!lacks_records(end, &batch.header)).then(|| batch.header.next_offset());
        let is_idle = self.writer.try_lock().is_some();
        is_idle
            && !self.integrity.is_end_unproven()
            && !self.integrity.needs_repair()
            && batches(records).try_fold(self.end_offset(), next).is_some()
    }

    /// Appends the batches that simply continue the `previous` one, with a single write. Small batches would otherwise
    /// cost several times as much per byte. Returns the rest of `records`.
    fn append_successors<'a>(
        &self,
        writer: &mut Writer,
        previous: &BatchHeader,
        records: &'a [u8],
        settings: &LogSettings,
        now: Timestamp,
    ) -> Result<&'a [u8], Rejection> {
        if records.is_empty() {
            return Ok(records);
        }
        let mut end = previous.next_offset();
        let continues = |batch: &Batch<'_>| {
            let header = &batch.header;
            let continues = header.leader_epoch == previous.leader_epoch
                && !header.is_control()
                && !lacks_records(end, header)
                && self.check_replicated(batch).is_ok();
            if continues {
                end = header.next_offset();
            }
            continues
        };
        let _access = self.dir.begin_access(Access::Write);
        let active = self.tail().segment.clone();
        let limits = self.roll_limits(writer, active.base_offset, settings, now);
        let written = self.guarded_unless_full(active.append_many(records, &settings.layout(), &limits, continues))?;
        if written.is_empty() {
            return Ok(records);
        }
        for batch in batches(written) {
            let change = writer.producers.replicated_change(&batch, &self.name, now);
            if let Some(change) = change.expect("a follower refuses no batch because of its producer") {
                writer.producers.apply(change);
                writer.producers.verifications.appended(&batch.header);
            }
        }
        self.publish_unstable(writer);
        self.publish(batches(written), now);
        Ok(&records[written.len()..])
    }

    /// Whether the leader's first batch begins below the log start offset. That happens because DeleteRecords can cut
    /// inside a batch. The log is empty then, so it can begin anew at the batch's base offset without losing records.
    fn begins_inside(&self, header: &BatchHeader) -> bool {
        let end = self.end_offset();
        self.log_start() == end && header.last_offset() >= end
    }

    fn append_replicated(
        &self,
        writer: &mut Writer,
        batch: &Batch<'_>,
        settings: &LogSettings,
        now: Timestamp,
    ) -> Result<(), Rejection> {
        let change = writer.producers.replicated_change(batch, &self.name, now)?;
        if batch.header.is_control() {
            // A request from when this replica was the leader may still be under way.
            writer.producers.verifications.withdraw(batch.header.producer_id);
        }
        self.guarded_unless_full(self.write(writer, batch, change, settings, now))
    }

    /// A follower checks only the format and the checksum. The leader has validated the records.
    fn check_replicated(&self, batch: &Batch<'_>) -> Result<(), Rejection> {
        if batch.header.magic != MAGIC || batch.header.last_offset_delta < 0 || !batch.is_intact() {
            let message = format!(
                "Record is corrupt (stored crc = {}) in topic partition {}.",
                batch.header.crc, self.name
            );
            return Err(Rejection::new(ErrorCode::CorruptMessage, message));
        }
        Ok(())
    }

    fn out_of_order(&self, header: &BatchHeader) -> Rejection {
        let message = format!(
            "Unexpected offset in append to {}. First offset {} is less than the next offset {}. Log start offset = {}",
            self.name,
            header.base_offset,
            self.end_offset(),
            self.log_start()
        );
        Rejection::new(ErrorCode::UnknownServerError, message)
    }

    /// Writes a batch that was accepted, then advances the log end offset, so that readers see it.
    fn write(
        &self,
        writer: &mut Writer,
        batch: &Batch<'_>,
        change: Option<Change>,
        settings: &LogSettings,
        now: Timestamp,
    ) -> std::io::Result<()> {
        let header = &batch.header;
        let _access = self.dir.begin_access(Access::Write);
        self.epochs
            .note_batch(&self.folder, header.leader_epoch, header.base_offset)?;
        self.roll_if_full(writer, header, settings, now)?;
        let segments = self.segments();
        let active = segments.active();
        if change.as_ref().is_some_and(Change::aborts) {
            // Once the marker is written, its index entry must not fail.
            active.txn_index.file.allocate_next()?;
        }
        active.append(header, batch.body, &settings.layout())?;
        if self.is_replicated.load(Ordering::Relaxed) {
            writer.producers.keep_history(header.base_offset);
        }
        if let Some(change) = change {
            writer.producers.forget_history(self.high_watermark());
            if let Some(aborted) = writer.producers.apply(change) {
                active.txn_index.push(&aborted).map_err(half_done)?;
                self.extent.iter().for_each(OwnExtent::list_aborted);
            }
            writer.producers.verifications.appended(header);
            // Must happen before the new log end offset is visible: read_committed consumers must never see an open
            // transaction.
            self.publish_unstable(writer);
        }
        self.publish([*batch], now);
        Ok(())
    }

    /// Advances the log end offset past batches that were written.
    fn publish<'a>(&self, written: impl IntoIterator<Item = Batch<'a>>, now: Timestamp) {
        let mut tail = self.tail();
        let size = tail.size;
        for batch in written {
            tail.advance(
                batch.header.base_offset,
                batch.header.next_offset(),
                batch.size() as u64,
            );
        }
        let (bytes, end) = (tail.size - size, tail.end_offset);
        self.dir.report_unwritten(tail, bytes, now);
        self.dir.count_written(bytes);
        if let Some(own) = &self.extent {
            own.grow(bytes, end);
        }
        self.dir.note_change();
    }

    /// Starts a new segment if this batch must not go into the active one.
    fn roll_if_full(
        &self,
        writer: &mut Writer,
        header: &BatchHeader,
        settings: &LogSettings,
        now: Timestamp,
    ) -> std::io::Result<()> {
        let segments = self.segments();
        let active = segments.active();
        let limits = self.roll_limits(writer, active.base_offset, settings, now);
        let bytes = header.size().unwrap_or(HEADER_SIZE) as u64;
        let full = active.is_full(header, bytes, &limits);
        // New records would keep the deleted ones on the disk, because only whole segments are removed.
        let is_in_the_way =
            |space: &Space| active.size() as i64 > (space.free() - space.reserve()).max(0) && space.reserve() > 0;
        if full || (self.local_start() >= header.base_offset && self.dir.space().is_some_and(is_in_the_way)) {
            self.roll_at(writer, header.base_offset, now)
        } else {
            Ok(())
        }
    }

    fn roll_limits(&self, writer: &Writer, base_offset: Offset, settings: &LogSettings, now: Timestamp) -> RollLimits {
        RollLimits {
            segment_bytes: u64::from(settings.segment_bytes),
            segment_ms: settings.segment_age_ms(&self.name, base_offset),
            index_bytes: settings.index_bytes,
            now,
            created: writer.active_since,
        }
    }
}

fn check_segment_size(name: &str, bytes: u32, settings: &LogSettings) -> Result<(), Rejection> {
    if bytes <= settings.segment_bytes {
        return Ok(());
    }
    let message = format!(
        "a batch for {name} has {bytes} bytes, which exceeds segment.bytes={}",
        settings.segment_bytes
    );
    Err(Rejection::new(ErrorCode::RecordListTooLarge, message))
}
