//! Reads the partitions of a fetch that are due (`fetch_set.rs`), and waits while they have too few records.

use crate::replication::brokers::Brokers;
use crate::replication::fetch_set::{Conditions, FetchSet, ReadMode};
use crate::replication::partition::{FetchIsolation, Partition, ReadRequest};
use crate::replication::prefetch::Prefetch;
use crate::replication::replicas::{Plan, Replicas};
use crate::replication::session::Key;
use crate::replication::waiters::{Counted, Waiters};
use crate::reset_memory::marker_at;
use bytes::Bytes;
use compact_str::CompactString;
use ottla_decisions::auth::authorizer::Permissions;
use ottla_messages::fetch_response::PartitionData;
use ottla_messages::writer::Records;
use ottla_system::Instant;
use ottla_types::clock::Uptime;
use ottla_types::{ErrorCode, NodeId, Offset, PartitionId, Uuid};
use std::ops::{Range, RangeInclusive};
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;
use tokio::time::{sleep_until, timeout_at};

/// If a waiting fetch takes longer than this to find that it still has too little, it pauses for a multiple of that
/// time.
const QUICK_READ: Duration = Duration::from_millis(1);
const PAUSE_PER_READ: u32 = 4;

/// How many partitions of a fetch may be loaded from remote storage at a time, each with about 1 MiB.
const REMOTE_LOADS: RangeInclusive<u32> = 2..=16;

/// A response counts as full once the next batches of this many partitions were too large for the room that is left.
/// Each attempt reads an index.
const MAX_MISFITS: u32 = 4;

/// For this long, an unknown partition may only mean that two brokers apply a metadata change at different times.
const MAX_METADATA_SKEW_MS: i64 = 2_000;

/// Limit for `Read::out_of_range`.
const MAX_OUT_OF_RANGE: usize = 16;

/// Wakes a fetch without making a partition due.
const NO_SLOT: usize = usize::MAX;

/// The cluster as the client of a fetch may see it. By default, the client names topic ids and may read everything.
pub trait ClusterView: Send + Sync {
    /// Takes the latest metadata and ACLs, before each read.
    fn refresh(&mut self) -> Option<Permissions> {
        None
    }

    /// Applies the ACLs to the partitions that are about to be read.
    fn authorize(&mut self, _keys: &mut dyn Iterator<Item = &Key>) {}

    /// The id of the partition's topic, if the client may read it and the partition exists anywhere in the cluster.
    fn topic_id(&self, key: &Key) -> Result<Uuid, ErrorCode> {
        Ok(key.topic_id)
    }

    /// Whether the client is a follower that accepts a response without some of its partitions, even the first one of a
    /// session. Apache Kafka's followers do not.
    fn accepts_omissions(&self) -> bool {
        false
    }

    /// Resolves when there is newer metadata than `refresh` has taken.
    fn changed(&self) -> Pin<Box<dyn Future<Output = bool> + Send + '_>> {
        Box::pin(std::future::pending())
    }

    /// Whether the client can reach this broker, and it is in this rack.
    fn is_in_rack(&self, _broker: NodeId, _rack: &str) -> bool {
        false
    }
}

/// Serves one Fetch request.
pub struct FetchReader<'a> {
    pub replicas: &'a Replicas,
    pub brokers: &'a Brokers,
    pub view: &'a mut dyn ClusterView,
    pub mode: ReadMode,
    /// Size limit for the records of all partitions.
    pub max_bytes: u32,
    /// The request waits until there are this many bytes.
    pub min_bytes: usize,
    pub max_wait: Duration,
    /// The request may also wait this long if records are on their way from remote storage.
    pub remote_max_wait: Duration,
}

/// A fetch offset that is outside of its log.
pub struct OutOfRange {
    pub topic: CompactString,
    pub partition: PartitionId,
    pub offset: Offset,
    pub log: Range<Offset>,
}

/// The result of reading the due partitions once.
#[derive(Default)]
pub struct Read {
    /// The partitions that have news for the client, in the order of the response.
    pub answers: Vec<(Key, PartitionData)>,
    pub bytes: usize,
    /// The part of `bytes` that counts towards the leader's replication throttle.
    pub throttled: usize,
    /// Whether some of those bytes are for a replica that is not in sync.
    pub is_throttled_catch_up: bool,
    /// The first partitions in which a consumer has asked for an offset that the log does not have.
    pub out_of_range: Vec<OutOfRange>,
    /// How many partitions wait for records from remote storage, and whether any has got some.
    remote_loads: u32,
    has_remote: bool,
    /// Whether a replica that catches up has got records.
    has_catch_up: bool,
    /// See `MAX_MISFITS`.
    misfits: u32,
    /// Whether the response is sent without waiting any longer.
    is_final: bool,
    /// Whether unknown partitions were left out, because newer metadata may have them.
    awaits_metadata: bool,
    /// See `ReadRequest::reports`.
    reports: bool,
}

impl Read {
    #[cold]
    fn note_out_of_range(&mut self, partition: &Partition, offset: Offset) {
        if self.out_of_range.len() < MAX_OUT_OF_RANGE {
            self.out_of_range.push(OutOfRange {
                topic: partition.topic.clone(),
                partition: partition.index,
                offset,
                log: partition.log_start()..partition.log().end_offset(),
            });
        }
    }
}

impl FetchReader<'_> {
    /// Reads until there are at least `min_bytes`, an urgent result, or the maximum wait time has passed.
    pub async fn read_or_wait(&mut self, set: &mut FetchSet) -> Read {
        let arrived = self.brokers.now();
        let mut began = Instant::now();
        let mut deadline = began + self.max_wait;
        let mut is_first = true;
        let mut is_over = self.max_wait.is_zero() || self.min_bytes == 0;
        let remote_deadline = began + self.remote_max_wait;
        let mut has_waited_for_disk = false;
        loop {
            self.prepare(set, arrived);
            let read = self.read(set, is_first, is_over);
            // A consumer waits for one load even if other partitions have records, or those could starve the cold ones.
            if set.prefetch.has_wanted() && !(read.is_final && has_waited_for_disk) {
                drop(read);
                set.prefetch.load_wanted().await;
                (began, is_first, has_waited_for_disk) = (Instant::now(), false, true);
                is_over |= began >= deadline;
                continue;
            }
            if read.is_final {
                if !self.waits_for_remote(&read, began < remote_deadline) {
                    return read;
                }
                deadline = remote_deadline;
            }
            set.inbox.count(read.bytes);
            let new_metadata = read.awaits_metadata.then(|| self.view.changed());
            // Results take far more memory than the request, so none is kept during the wait.
            drop(read);
            if !is_first {
                rest(began.elapsed(), deadline).await;
            }
            let awaited = &self.brokers.awaited_followers;
            let follower = self.mode.follower;
            let _subscription = follower.map(|_| set.inbox.subscribe(NO_SLOT, &[&awaited.waiters]));
            if let Some(max_wait) = follower.and_then(|follower| awaited.max_wait(follower.id, self.brokers.now())) {
                deadline = deadline.min(began + max_wait);
            }
            let has_news = async {
                tokio::select! {
                    biased;
                    () = set.inbox.filled() => {}
                    () = set.prefetch.ended() => {}
                    Some(_) = async { Some(new_metadata?.await) } => {}
                }
            };
            let has_timed_out = timeout_at(deadline, has_news).await.is_err();
            (began, is_first) = (Instant::now(), false);
            is_over |= has_timed_out || began >= deadline;
        }
    }

    /// Whether a response that is otherwise complete waits for its first remote records. Without that, busy local
    /// partitions could starve the remote ones. But local records do not keep waiting for a store that hangs.
    fn waits_for_remote(&self, read: &Read, has_time: bool) -> bool {
        let Some(tier) = self
            .brokers
            .tier()
            .filter(|_| read.remote_loads > 0 && !read.has_remote)
        else {
            return false;
        };
        if !has_time {
            tier.note_late();
        }
        let has_error = read.answers.iter().any(|(_, answer)| answer.error_code != 0);
        has_time && !has_error && (read.bytes == 0 || !tier.is_late())
    }

    /// Finds the partitions that are due.
    fn prepare(&mut self, set: &mut FetchSet, arrived: Uptime) {
        set.set_conditions(Conditions {
            mode: self.mode.clone(),
            permissions: self.view.refresh(),
            broker_changes: (self.mode.follower.is_some() || self.mode.rack.is_some()).then(|| self.brokers.changes()),
        });
        set.activity.note_fetch(arrived);
        set.prefetch.update();
        self.view.authorize(&mut set.collect_due(self.min_bytes));
    }

    /// Reads the due partitions once, without waiting. Earlier partitions use up the size limit first.
    fn read(&self, set: &mut FetchSet, reports: bool, is_final: bool) -> Read {
        let mut due = std::mem::take(&mut set.due);
        let mut read = Read {
            answers: Vec::with_capacity(due.len()),
            reports,
            is_final,
            ..Read::default()
        };
        // Unknown partitions come last in the response, as in Kafka.
        let mut unknown = Vec::new();
        due.retain(|slot| {
            let key = &set.entries[*slot].key;
            match self.view.topic_id(key) {
                Ok(topic_id) => !self.read_entry(set, *slot, topic_id, &mut read),
                Err(error) => {
                    unknown.push((key.clone(), failed(error)));
                    set.entries[*slot].last_stable_offset = None;
                    true
                }
            }
        });
        set.due = due;
        if unknown.is_empty() {
            set.unknown_since = None;
        } else if self.may_omit_unknown(set) {
            read.awaits_metadata = true;
            return read;
        }
        // Any other follower learns of unknown partitions at once, so that it can retry soon.
        read.is_final |= unknown.len() == set.entries.len() || (self.mode.follower.is_some() && !unknown.is_empty());
        read.answers.append(&mut unknown);
        read
    }

    /// Whether unknown partitions count as having no news yet. A follower often learns of a new topic before its leader
    /// does, or of a deleted one after it. An error would make it pause a new partition, and delay the first write.
    fn may_omit_unknown(&self, set: &mut FetchSet) -> bool {
        let now = self.brokers.now();
        self.view.accepts_omissions() && now - *set.unknown_since.get_or_insert(now) < MAX_METADATA_SKEW_MS
    }

    /// Adds the news of one partition to `read`. Returns whether the partition is idle.
    fn read_entry(&self, set: &mut FetchSet, slot: usize, topic_id: Uuid, read: &mut Read) -> bool {
        let entry = &mut set.entries[slot];
        let index = entry.key.partition;
        let wanted = &entry.wanted;
        let left = self.max_bytes.saturating_sub(read.bytes.try_into().unwrap_or(u32::MAX));
        let left = if read.misfits < MAX_MISFITS { left } else { 0 };
        let request = ReadRequest {
            wanted: wanted.clone(),
            max_bytes: left.min(wanted.max_bytes.max(0) as u32),
            // The first batch is returned whole even if it exceeds all limits. Otherwise the client could never get
            // past it. Replicas that catch up are never first beside busy ones, so they have a first batch of their
            // own.
            at_least_one: read.bytes == 0 || (entry.is_catching_up && !read.has_catch_up),
            upto: self.mode.upto,
            any_replica: self.mode.any_replica,
            quirks: self.mode.quirks,
            follower: self.mode.follower,
            reports: read.reports,
        };
        // A partition that is certain to be in the response stays due, and needs no subscription, unless it may
        // be remote.
        let may_wait = !read.is_final || entry.last_sent.is_some() || !self.remote_max_wait.is_zero();
        let subscribe =
            |waiters: &Waiters, counted| may_wait.then(|| set.inbox.subscribe_counting(slot, &[waiters], counted));
        entry.subscription = None;
        let planned = (wanted.offset == 0).then(|| self.replicas.get_planned(topic_id, index));
        let (answer, partition) = match planned.flatten() {
            Some(planned) if self.is_known_empty(&planned.plan, &request) => {
                entry.subscription = subscribe(&planned.waiters, None);
                (Ok(empty_log(request.upto)), None)
            }
            _ => match self.replicas.find_existing(topic_id, index) {
                Ok(partition) => {
                    // Subscribe before reading, so that a change in between is not missed.
                    let counted = (self.min_bytes > 1).then(|| Counted::from_now(&partition.log(), request.upto));
                    entry.subscription = subscribe(partition.waiters.of(request.upto), counted);
                    (
                        self.read_partition(&partition, &request, &mut set.prefetch, read),
                        Some(partition),
                    )
                }
                Err(error) => (Err(error), None),
            },
        };
        if let (Err(ErrorCode::OffsetOutOfRange), Some(partition), None) = (&answer, &partition, request.follower) {
            read.note_out_of_range(partition, request.wanted.offset);
        }
        // As in Kafka, `aborted_transactions` is null if reading failed, and empty if the request failed before that.
        let answer = answer.unwrap_or_else(|error| PartitionData {
            aborted_transactions: None,
            ..failed(error)
        });
        entry.last_stable_offset = Some(answer.last_stable_offset);
        read.has_catch_up |= entry.is_catching_up && answer.records.as_ref().is_some_and(|records| !records.is_empty());
        entry.is_catching_up = request.wanted.offset < answer.high_watermark
            && request
                .follower
                .zip(partition.as_ref())
                .is_some_and(|(follower, partition)| partition.state().is_catching_up(follower.id));
        if !entry.must_be_sent(&answer) {
            return partition.is_none_or(|partition| partition.state().try_idle(&request, &answer, &set.activity));
        }
        read.is_final |= answer.error_code != 0 || answer.diverging_epoch.end_offset >= 0;
        read.is_final |= answer.preferred_read_replica >= 0 || read.bytes >= self.min_bytes;
        // DeleteRecords waits until the followers have moved their start, too.
        read.is_final |= request.follower.is_some()
            && entry
                .last_sent
                .is_some_and(|(_, start)| start < answer.log_start_offset);
        read.answers.push((entry.key.clone(), answer));
        false
    }

    /// Whether a fetch from offset 0 of a log that is only planned would succeed. It then need not wait for the log's
    /// folder, which would hold up its other partitions.
    fn is_known_empty(&self, plan @ Plan { known, .. }: &Plan, request: &ReadRequest) -> bool {
        let is_follower = |id| id != known.leader && known.replicas.contains(&id);
        plan.is_new_on(self.brokers.own)
            && known.leader == self.brokers.own
            && request.wanted.current_leader_epoch <= 0
            && request.wanted.last_fetched_epoch < 0
            && request.follower.is_none_or(|follower| is_follower(follower.id))
    }

    /// Reads one partition, and counts its bytes in `read`.
    fn read_partition(
        &self,
        partition: &Arc<Partition>,
        request: &ReadRequest,
        prefetch: &mut Prefetch,
        read: &mut Read,
    ) -> Result<PartitionData, ErrorCode> {
        if partition.waiters.is_closed() {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        let offset = request.wanted.offset;
        // A consumer that should read from a closer replica gets its id and no records (KIP-392).
        let closer = self.mode.rack.as_ref().and_then(|rack| {
            let is_close = |broker| self.view.is_in_rack(broker, rack);
            partition.state().preferred_replica(offset, is_close)
        });
        if let Some(closer) = closer {
            return Ok(PartitionData {
                preferred_read_replica: closer,
                ..partition.offsets()
            });
        }
        let mut answer = match prefetch.read(partition, request, self.max_bytes) {
            Err(ErrorCode::OffsetMovedToTieredStorage) => self.read_remote(partition, request, read)?,
            answer => answer?,
        };
        let bytes = answer.records.as_ref().map_or(0, Records::len);
        if bytes > 0 {
            read.bytes += bytes;
            if let Some(follower) = request.follower.filter(|_| partition.is_throttled()) {
                read.throttled += bytes;
                read.is_throttled_catch_up |= partition.state().is_catching_up(follower.id);
            }
            // A read ends with its segment, so waiting would not bring more.
            read.is_final |= read.bytes < self.min_bytes && partition.is_in_older_segment(offset, request.upto);
        } else if let Some(end) = partition.cleared_until(offset).filter(|_| self.mode.skips_markers()) {
            // This moves the consumer to the end. It does not end the wait for new records.
            answer.records = Some(Records::Bytes(marker_at(end - 1)));
        } else if request.max_bytes > 0 && i64::from(request.max_bytes) < request.wanted.max_bytes.into() {
            read.misfits += u32::from(!request.at_least_one && offset < answer.last_stable_offset);
        }
        Ok(answer)
    }

    /// A partition whose records are not in memory yet has none in this response.
    fn read_remote(
        &self,
        partition: &Arc<Partition>,
        request: &ReadRequest,
        read: &mut Read,
    ) -> Result<PartitionData, ErrorCode> {
        if request.follower.is_some() {
            // Kafka's followers take the log start offset from this response.
            let error_code = ErrorCode::OffsetMovedToTieredStorage.code();
            return Ok(PartitionData {
                error_code,
                ..partition.offsets()
            });
        }
        // Loads that the response has no room for might be evicted before their turn.
        if read.remote_loads >= (self.max_bytes >> 20).clamp(*REMOTE_LOADS.start(), *REMOTE_LOADS.end()) {
            return Ok(partition.offsets());
        }
        let Poll::Ready(answer) = partition.fetch_remote(request)? else {
            read.remote_loads += 1;
            return Ok(partition.offsets());
        };
        read.has_remote |= answer.records.as_ref().is_some_and(|records| !records.is_empty());
        Ok(answer)
    }
}

/// Lets other requests run after a fetch was woken in vain. Each append may wake it, so it could keep its thread busy
/// for good.
async fn rest(read_took: Duration, deadline: Instant) {
    if read_took > QUICK_READ {
        sleep_until(deadline.min(Instant::now() + read_took * PAUSE_PER_READ)).await;
    } else {
        tokio::task::yield_now().await;
    }
}

pub(super) fn empty_log(upto: FetchIsolation) -> PartitionData {
    PartitionData {
        high_watermark: 0,
        last_stable_offset: 0,
        log_start_offset: 0,
        records: Some(Records::default()),
        aborted_transactions: (upto == FetchIsolation::LastStableOffset).then(Vec::new),
        ..PartitionData::default()
    }
}

fn failed(error: ErrorCode) -> PartitionData {
    PartitionData {
        error_code: error.code(),
        high_watermark: -1,
        records: Some(Records::Bytes(Bytes::new())),
        ..PartitionData::default()
    }
}

#[cfg(test)]
mod tests;
