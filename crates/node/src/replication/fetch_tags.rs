//! Ottla's additions to Kafka's Fetch: one tagged struct per partition in each direction.
//!
//! An ordinary fetch has neither. Kafka skips them, so its own fields must be safe without them:
//!
//! - A follower's `LogReport` counts only in a comparison of logs (`machine/answer.rs`). Its fetch has an offset that
//!   is out of range, so no leader that serves takes the follower into the ISR for it.
//! - A leader's `LeaderLog` has a `Question`, which Kafka's followers see as NOT_LEADER_OR_FOLLOWER. Or it has facts
//!   that spare a follower from fetching records again.
//! - A `repair_request` is a consumer's fetch for Kafka.

use crate::replication::session::FetchPartition;
use ottla_disk::log::Log;
use ottla_messages::fetch_request::{self, FetchRequest, FetchTopic, FollowerLog};
use ottla_messages::fetch_response::{LeaderLog, PartitionData};
use ottla_messages::writer::Records;
use ottla_system::blocking::may_take_long;
use ottla_types::{ErrorCode, LeaderEpoch, Offset, PartitionId, Uuid};

/// The values of `FollowerLog::state`.
const UNCONFIRMED: i8 = 1;
const EMPTY: i8 = 2;
const REACHES: i8 = 3;
const REPAIRING: i8 = 4;

/// The size that a repair asks for.
const REPAIR_BYTES: i32 = 1 << 20;

/// A follower's description of its log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogReport {
    /// The log is damaged, or its start is unchecked. It may have more records than the follower can vouch for.
    Unconfirmed,
    /// The log is empty like the leader's, and is neither new nor was it lost.
    Empty { end: Offset },
    /// The log is longer than the leader's, not counting the overruled offsets there, or must not join the ISR yet.
    Reaches {
        end: Offset,
        last_epoch: LeaderEpoch,
        /// Whether it has all records of the leader that are not overruled.
        has_leaders_records: bool,
        /// How many of the leader's last offsets were never committed, because a later leader has replaced them.
        overruled_offsets: i64,
    },
}

impl LogReport {
    pub(crate) fn encode(self) -> Box<FollowerLog> {
        let unset = FollowerLog::default();
        Box::new(match self {
            LogReport::Unconfirmed => FollowerLog {
                state: UNCONFIRMED,
                ..unset
            },
            LogReport::Empty { end } => FollowerLog {
                state: EMPTY,
                end,
                ..unset
            },
            LogReport::Reaches {
                end,
                last_epoch,
                has_leaders_records,
                overruled_offsets,
            } => FollowerLog {
                state: REACHES,
                end,
                last_epoch,
                has_leaders_records,
                overruled_offsets,
            },
        })
    }

    /// Returns `None` for an unknown state. The follower then counts like one of Kafka's.
    pub(crate) fn decode(sent: &FollowerLog) -> Option<LogReport> {
        match sent.state {
            UNCONFIRMED => Some(LogReport::Unconfirmed),
            EMPTY => Some(LogReport::Empty { end: sent.end }),
            REACHES => Some(LogReport::Reaches {
                end: sent.end,
                last_epoch: sent.last_epoch,
                has_leaders_records: sent.has_leaders_records,
                overruled_offsets: sent.overruled_offsets,
            }),
            _ => None,
        }
    }
}

/// The log of a leader that does not serve yet, and asks whether its follower has more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Question {
    /// The records below this offset were deleted on purpose.
    pub start: Offset,
    pub end: Offset,
    /// The leader epoch at the end of the log; -1 if there is none.
    pub last_epoch: LeaderEpoch,
    /// The records below this offset are known to be committed.
    pub high_watermark: Offset,
}

impl Question {
    pub(crate) fn encode(self) -> PartitionData {
        PartitionData {
            error_code: ErrorCode::NotLeaderOrFollower.code(),
            high_watermark: -1,
            records: Some(Records::default()),
            aborted_transactions: None,
            ottla_leader_log: Some(Box::new(LeaderLog {
                is_comparing: true,
                start: self.start,
                end: self.end,
                last_epoch: self.last_epoch,
                high_watermark: self.high_watermark,
                ..LeaderLog::default()
            })),
            ..PartitionData::default()
        }
    }

    pub(crate) fn decode(sent: &LeaderLog) -> Option<Question> {
        (sent.is_comparing && sent.end >= 0).then_some(Question {
            start: sent.start,
            end: sent.end,
            last_epoch: sent.last_epoch,
            high_watermark: sent.high_watermark,
        })
    }
}

/// The facts about a leader's log that this follower may need. Call this after the read.
pub(super) fn describe_log(log: &Log, wanted: &FetchPartition, start: Offset) -> Option<Box<LeaderLog>> {
    let offset = wanted.offset;
    let epoch = wanted.last_fetched_epoch;
    let may_meet_gaps = offset < log.high_watermark() && log.was_compacted();
    let last_deleted_epoch = last_deleted_epoch(log, wanted, start);
    let has_last_batch = || {
        log.segments()
            .header_at(offset - 1)
            .is_some_and(|last| last.leader_epoch == epoch)
    };
    (may_meet_gaps || last_deleted_epoch.is_some() || log.integrity.is_damaged()).then(|| {
        Box::new(LeaderLog {
            start,
            last_deleted_epoch: last_deleted_epoch.unwrap_or(-1),
            is_damaged: log.integrity.is_damaged(),
            has_all_tombstones: log.cleaning.purged_below() <= offset,
            has_last_batch: may_meet_gaps && offset > start && epoch < wanted.current_leader_epoch && has_last_batch(),
            ..LeaderLog::default()
        })
    })
}

/// Asks any replica for its intact batches from this offset on.
pub(crate) fn repair_request(topic_id: Uuid, partition: PartitionId, fetch_offset: Offset) -> FetchRequest {
    let partition = fetch_request::FetchPartition {
        partition,
        fetch_offset,
        partition_max_bytes: REPAIR_BYTES,
        ottla_follower_log: Some(Box::new(FollowerLog {
            state: REPAIRING,
            ..FollowerLog::default()
        })),
        ..Default::default()
    };
    FetchRequest {
        max_bytes: REPAIR_BYTES,
        topics: vec![FetchTopic {
            topic_id,
            partitions: vec![partition],
            ..FetchTopic::default()
        }],
        ..FetchRequest::default()
    }
}

/// The arguments of `repair_request`, if this is one.
pub(crate) fn as_repair_request(request: &FetchRequest) -> Option<(Uuid, PartitionId, Offset)> {
    let topic = request.topics.first()?;
    let wanted = topic.partitions.first()?;
    (wanted.ottla_follower_log.as_ref()?.state == REPAIRING).then_some((
        topic.topic_id,
        wanted.partition,
        wanted.fetch_offset,
    ))
}

/// The epoch by which a follower checks records of an earlier leader that were deleted here while it was away
/// (`confirm_deleted`).
fn last_deleted_epoch(log: &Log, wanted: &FetchPartition, start: Offset) -> Option<LeaderEpoch> {
    let has_deleted_records = wanted.log_start_offset < start && start <= wanted.offset;
    let is_needed = has_deleted_records && (0..wanted.current_leader_epoch).contains(&wanted.last_fetched_epoch);
    is_needed.then(|| may_take_long(|| log.folder.last_deleted_epoch(start)))?
}
