//! The steps in which a fetcher changes the log of one partition. Some are quick, the others need a job.

use crate::fetcher::followed::{Range, RequestedPartition, Reset, Step};
use crate::replication::follower::flush::Unconfirmed;
use crate::replication::follower::{Fetched, FollowerProgress};
use crate::replication::partition::Partition;
use ottla_records::validate::Rejection;
use ottla_types::{ErrorCode, Timestamp};
use tracing::{info, warn};

impl Step {
    /// Carries the step out, up to any flush, if that needs only memory and the page cache. `None` if nothing was done.
    pub fn try_quickly(
        &self,
        partition: &Partition,
        asked: &RequestedPartition,
        now: Timestamp,
    ) -> Result<Option<Unconfirmed>, Rejection> {
        match self {
            Step::LookUp => partition.look_up(asked.leader_epoch).map(Some),
            Step::Append(fetched) if partition.is_quick_to_append(fetched) => {
                append(partition, asked, fetched, now).map(Some)
            }
            _ => Ok(None),
        }
    }

    /// Carries the whole step out. This blocks. A step that should have changed the log but did not counts as a failure,
    /// because the same request would otherwise be repeated without a pause.
    pub fn run(
        &self,
        partition: &Partition,
        asked: &RequestedPartition,
        now: Timestamp,
    ) -> Result<FollowerProgress, Rejection> {
        let epoch = asked.leader_epoch;
        let if_changed = |progress, error, message: &str| {
            (progress != asked.progress)
                .then_some(progress)
                .ok_or_else(|| Rejection::new(error, message))
        };
        match *self {
            Step::LookUp => partition.follower_progress(epoch),
            Step::Append(ref fetched) => partition.confirm(append(partition, asked, fetched, now)?, now),
            Step::Flush(unconfirmed) => partition.confirm(unconfirmed, now),
            Step::Cut(diverging) => {
                partition.flush_before_cut(now)?;
                let progress = partition.cut_diverging(epoch, diverging, now)?;
                log_truncation(partition, &asked.progress, &progress);
                if_changed(
                    progress,
                    ErrorCode::UnknownServerError,
                    "the leader's epochs are inconsistent",
                )
            }
            Step::Compare(question) => {
                let progress = partition.answer_comparison(epoch, question)?;
                if_changed(progress, ErrorCode::NotLeaderOrFollower, "it does not serve yet")
            }
            Step::CopyAgain => partition.copy_again(epoch, now),
            Step::Tiered => partition.start_after_tier(epoch, now),
            Step::Adjust { range, skips_tier } => adjust(partition, asked, range, skips_tier, now),
        }
    }
}

fn append(
    partition: &Partition,
    asked: &RequestedPartition,
    fetched: &Fetched,
    now: Timestamp,
) -> Result<Unconfirmed, Rejection> {
    let appended = partition.append_unconfirmed(asked.leader_epoch, fetched, now)?;
    let is_unchanged = |progress: FollowerProgress| progress.end == asked.progress.end;
    if !fetched.records.is_empty() && appended.without_flush().is_some_and(is_unchanged) {
        let message = "the leader sent only a part of a batch";
        return Err(Rejection::new(ErrorCode::CorruptMessage, message));
    }
    Ok(appended)
}

fn adjust(
    partition: &Partition,
    asked: &RequestedPartition,
    range: Range,
    skips_tier: bool,
    now: Timestamp,
) -> Result<FollowerProgress, Rejection> {
    let epoch = asked.leader_epoch;
    if asked.progress.is_start_unchecked {
        return partition.check_start(epoch, range.start, now);
    }
    let progress = match range.reset(asked.progress.end) {
        Reset::CutTo(offset) => partition.cut(epoch, offset, now)?,
        Reset::StartAt(_) if asked.progress.end == 0 && skips_tier && partition.tiered_log().is_some() => {
            return partition.start_after_tier(epoch, now);
        }
        Reset::StartAt(offset) => partition.start_over(epoch, offset, now)?,
        Reset::AskAgain if asked.progress.has_unusable_epochs(epoch) => return partition.doubt_epochs(epoch),
        Reset::AskAgain => {
            let message = "the leader has that offset by now";
            return Err(Rejection::new(ErrorCode::OffsetOutOfRange, message));
        }
    };
    log_truncation(partition, &asked.progress, &progress);
    Ok(progress)
}

/// Logs a truncation. It is a warning if committed records are lost, as after an unclean leader election.
fn log_truncation(partition: &Partition, before: &FollowerProgress, after: &FollowerProgress) {
    let (topic, partition) = (&partition.topic, partition.index);
    let (from, to) = (before.end, after.end);
    if to < before.high_watermark {
        warn!(%topic, partition, from, to, "Replica truncated; it loses committed records that its leader does not have");
    } else if to < from {
        info!(%topic, partition, from, to, "Replica truncated to where it diverges from its leader");
    } else if to > from {
        info!(%topic, partition, from, to, "Replica begins again, because its leader has deleted the next records");
    }
}
