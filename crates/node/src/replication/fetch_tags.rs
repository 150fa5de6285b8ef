//! Ottla's additions to Kafka's Fetch: one tagged struct per partition in each direction.
//!
//! An ordinary fetch has neither. Kafka skips them, so its own fields must be safe without them:
//!
//! - A follower's `LogReport` counts only in a comparison of logs (`log_comparison.rs`). Its fetch has an offset that
//!   is out of range, so no leader that serves takes the follower into the ISR for it.
//! - A leader's `LeaderLog` has a `Question`, or tells of holes and deleted records. Kafka's followers see the first as
//!   NOT_LEADER_OR_FOLLOWER, and get no log start offset from a leader with holes.

use crate::replication::session::FetchPartition;
use ottla_base::blocking::may_take_long;
use ottla_base::system::rules::{Rule, holds};
use ottla_base::types::{ErrorCode, LeaderEpoch, Offset};
use ottla_disk::log::Log;
use ottla_messages::fetch_request::FollowerLog;
use ottla_messages::fetch_response::{LeaderLog, PartitionData};
use ottla_messages::writer::Records;
use std::ops::Range;

/// The values of `FollowerLog::state`.
const UNCONFIRMED: i8 = 1;
const EMPTY: i8 = 2;
const LONGER: i8 = 3;

/// A follower's description of its log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogReport {
    /// The log is damaged, or its start is unchecked. It may have more records than the follower can vouch for.
    Unconfirmed,
    /// The log is empty like the leader's, and is neither new nor was it lost.
    Empty { end: Offset },
    /// The log is longer than the leader's, not counting the overruled offsets there.
    Longer {
        /// Includes spares and records behind a hole, if the follower would lead with them.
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
            LogReport::Longer {
                end,
                last_epoch,
                has_leaders_records,
                overruled_offsets,
            } => FollowerLog {
                state: LONGER,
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
            LONGER => Some(LogReport::Longer {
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

/// Adapts the log start offset in a response to a follower. A doubtful log may begin later only because it has lost
/// segments, so it names at most its doubtful offset.
pub(super) fn describe_start(log: &Log, wanted: &FetchPartition, answer: &mut PartitionData) {
    let doubtful_from = log.doubtful_from().filter(|_| holds(Rule::TellDoubt));
    let start = answer.log_start_offset.min(doubtful_from.unwrap_or(Offset::MAX));
    answer.log_start_offset = start;
    if doubtful_from.is_some() && log.has_lost_records() {
        // Kafka's followers delete nothing if the start is unknown.
        answer.log_start_offset = -1;
        answer.ottla_leader_log = Some(Box::new(LeaderLog {
            start,
            may_have_holes: true,
            ..LeaderLog::default()
        }));
    } else if let Some(last_deleted_epoch) = last_deleted_epoch(log, wanted, start) {
        answer.ottla_leader_log = Some(Box::new(LeaderLog {
            start,
            last_deleted_epoch,
            ..LeaderLog::default()
        }));
    }
}

/// Names the lost segments among the offsets that a read has `skipped`. Call this after `describe_start`.
pub(super) fn describe_hole(log: &Log, skipped: Range<Offset>, answer: &mut PartitionData) {
    if let Some(sent) = &mut answer.ottla_leader_log
        && holds(Rule::FlagHoles)
        && let Some(hole) = log.missing_between(skipped.start, skipped.end)
    {
        (sent.hole_start, sent.hole_end) = (hole.start, hole.end);
    }
}

/// The epoch by which a follower checks records of an earlier leader that were deleted here while it was away
/// (`confirm_deleted`).
fn last_deleted_epoch(log: &Log, wanted: &FetchPartition, start: Offset) -> Option<LeaderEpoch> {
    let has_deleted_records = wanted.log_start_offset < start && start <= wanted.offset;
    let is_needed = has_deleted_records && (0..wanted.current_leader_epoch).contains(&wanted.last_fetched_epoch);
    is_needed.then(|| may_take_long(|| log.last_deleted_epoch(start)))?
}
