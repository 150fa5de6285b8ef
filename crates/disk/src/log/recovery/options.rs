//! What the caller knows about a log before it is opened.

use crate::log::integrity::extents::Extent;
use crate::log::integrity::health::Health;
use ottla_types::{Offset, Timestamp};

/// What checkpoints and metadata say about a log before it is opened.
#[derive(Clone, Copy, Debug, Default)]
pub struct LogOpenOptions {
    pub stop: Stop,
    pub dir_history: DirHistory,
    pub origin: FolderOrigin,
    pub replication: Replication,
    pub topic_id_check: TopicIdCheck,
    /// All records below this offset were flushed to disk.
    pub recovery_point: Offset,
    /// The recovery point in the roster, which has a checksum, but may lack the latest closed segments.
    pub roster_recovery_point: Option<Offset>,
    /// The log start offset that DeleteRecords has set, or 0.
    pub log_start: Offset,
    /// The log start offset in the roster, or 0. It may still be the one from before a truncation.
    pub roster_log_start: Offset,
    pub high_watermark: Offset,
    /// The checksum of the active segment's transaction index at a clean stop.
    pub txn_checksum_at_stop: Option<u32>,
    /// The health that the roster has for this replica.
    pub health: Health,
    /// How far the log was compacted, according to the cleaner's checkpoint.
    pub cleaned_to: Option<Offset>,
    pub now: Timestamp,
}

impl LogOpenOptions {
    pub(super) fn is_replicated(&self) -> bool {
        self.replication == Replication::Replicated
    }

    /// How far the roster confirms the checkpoint, which has neither a checksum nor topic ids.
    pub(super) fn confirmed_log_start(&self) -> Offset {
        self.log_start.min(self.roster_log_start)
    }

    /// The recovery point, limited to the known end of an only replica. A higher one comes from a damaged checkpoint,
    /// and would make the offsets up to it unusable for good.
    pub(super) fn plausible_recovery_point(&self, active_base_offset: Offset) -> Offset {
        if self.is_replicated() {
            return self.recovery_point;
        }
        let limits = [
            self.stop.extent().map(|extent| extent.end),
            self.roster_recovery_point.map(|point| point.max(active_base_offset)),
        ];
        limits.into_iter().flatten().fold(self.recovery_point, Offset::min)
    }
}

/// How the last process has left a log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Stop {
    /// The log was closed, so the file sizes can be trusted. The extent is unknown after a stop of Kafka, or if the
    /// roster is lost.
    Clean(Option<Extent>),
    /// Only the process has died, so the page cache has kept all that it wrote.
    Killed(Extent),
    /// All unflushed records may be gone. Any crash after which the extent is unknown counts as this.
    #[default]
    PowerFailure,
}

impl Stop {
    pub(crate) fn crash(extent: Option<Extent>) -> Stop {
        extent.map_or(Stop::PowerFailure, Stop::Killed)
    }

    pub(super) fn is_clean(self) -> bool {
        matches!(self, Stop::Clean(_))
    }

    pub(super) fn lost_power(self) -> bool {
        self == Stop::PowerFailure
    }

    /// The least that the log contained when the last process ended; `None` if unknown.
    pub(super) fn extent(self) -> Option<Extent> {
        match self {
            Stop::Clean(extent) => extent,
            Stop::Killed(extent) => Some(extent),
            Stop::PowerFailure => None,
        }
    }
}

/// Which brokers have used a log dir. Kafka does not maintain Ottla's own files, so it is no damage if they are missing
/// after it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DirHistory {
    /// Ottla has left no trace there.
    #[default]
    NeverOttla,
    /// Ottla has used it, but the last process may have been Kafka's.
    MaybeKafkaLast,
    OttlaLast,
}

impl DirHistory {
    pub(super) fn includes_ottla(self) -> bool {
        self != DirHistory::NeverOttla
    }
}

/// How the folder of a log has got into its log dir.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FolderOrigin {
    /// The last process has left it there.
    #[default]
    LastProcess,
    /// Files of the log dir were restored from a copy. They may lie among newer ones.
    Backup,
    /// It was put there after a clean stop, so its recovery point is unknown. All its records count as flushed.
    AddedByHand,
    /// It was added by hand to a log dir that was restored from a copy.
    AddedToBackup,
}

impl FolderOrigin {
    pub(crate) fn is_added(self) -> bool {
        matches!(self, FolderOrigin::AddedByHand | FolderOrigin::AddedToBackup)
    }

    pub(crate) fn is_backup(self) -> bool {
        matches!(self, FolderOrigin::Backup | FolderOrigin::AddedToBackup)
    }
}

/// Whether the partition has other replicas.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Replication {
    #[default]
    OnlyReplica,
    /// Lost records can be copied again, so it is worth searching for losses.
    Replicated,
}

/// Whether the caller has already found the right topic id in `partition.metadata`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TopicIdCheck {
    #[default]
    Pending,
    Passed,
}
