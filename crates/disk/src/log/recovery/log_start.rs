//! Chooses the log start offset when a log is opened. This file does no I/O.
//!
//! The offset is stored twice: in the checkpoint of the log dir, and in the partition's folder (`start.rs`). Either may
//! be outdated, so the higher one normally counts. But a number that is too high would make all replicas delete
//! records. So where possible, the roster has to confirm it, or the first leader epoch, whose start moves with it.

use crate::log::recovery::options::LogOpenOptions;
use ottla_types::Offset;

/// What a partition's folder says about the start of its log.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct StartEvidence {
    /// The log start offset that is stored in the folder, or 0.
    pub stored: Offset,
    /// The start offset of the first leader epoch.
    pub first_epoch: Option<Offset>,
    /// The base offset of the first segment.
    pub first_segment: Option<Offset>,
    /// According to the manifest, the segments below this offset were deleted.
    pub deleted_below: Offset,
    pub was_compacted: bool,
}

/// Returns the log start offset. If it is lower than `options.log_start`, the checkpoint is wrong.
pub(super) fn choose(options: &LogOpenOptions, folder: &StartEvidence) -> Offset {
    let checkpoint = options.log_start;
    if folder.stored > checkpoint {
        confirmed_start(options, folder).map_or(checkpoint, |start| start.clamp(checkpoint, folder.stored))
    } else if epochs_contradict_checkpoint(options, folder) {
        // The checkpoint may be an old copy with the entry of an earlier topic. If a follower's folder is outdated
        // instead, it learns the offset from its leader again.
        folder.stored.max(options.confirmed_log_start())
    } else {
        checkpoint
    }
}

/// How far the other files confirm the offset in the folder, which is too high if old files were restored.
fn confirmed_start(options: &LogOpenOptions, folder: &StartEvidence) -> Option<Offset> {
    // If an administrator has restored deleted segments of an only replica, only the checkpoint counts, as in Kafka.
    let has_restored_segments = folder.first_segment.is_some_and(|base| base < folder.deleted_below);
    if has_restored_segments && !options.is_replicated() {
        return None;
    }
    // Without epochs, the offset counts if a power failure explains their loss, or if the first segment begins there.
    let is_plausible = options.stop.lost_power() || folder.first_segment == Some(folder.stored);
    let needs_no_epochs = is_plausible && options.dir_history.includes_ottla();
    folder.first_epoch.or(needs_no_epochs.then_some(folder.stored))
}

fn epochs_contradict_checkpoint(options: &LogOpenOptions, folder: &StartEvidence) -> bool {
    let checkpoint = options.log_start;
    let was_ottlas = options.dir_history.includes_ottla();
    if was_ottlas && options.is_replicated() {
        // A later epoch comes from a later deletion, except in the copy of a compacted log.
        let contradicts = |start| start < checkpoint || (start > checkpoint && folder.was_compacted);
        folder.first_epoch.is_none_or(contradicts)
    } else {
        (was_ottlas || options.stop.extent().is_some()) && folder.first_epoch.is_some_and(|start| start < checkpoint)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::recovery::options::{DirHistory, Replication, Stop};
    use Circumstance::*;

    /// A difference from an only replica that Ottla has stopped cleanly, and whose first segment begins at 0.
    #[derive(Debug)]
    enum Circumstance {
        Replicated,
        FromKafka,
        PowerFailure,
        Compacted,
        FirstSegmentAt(Offset),
        DeletedBelow(Offset),
    }

    /// The offsets in the checkpoint, in the folder and of the first epoch; the circumstances; the expected offset.
    type Case = (Offset, Offset, Option<Offset>, &'static [Circumstance], Offset);

    fn expect(cases: &[Case]) {
        for case @ &(log_start, stored, first_epoch, circumstances, expected) in cases {
            let mut options = LogOpenOptions {
                log_start,
                stop: Stop::Clean(None),
                dir_history: DirHistory::OttlaLast,
                ..LogOpenOptions::default()
            };
            let mut folder = StartEvidence {
                stored,
                first_epoch,
                first_segment: Some(0),
                ..StartEvidence::default()
            };
            for circumstance in circumstances {
                match *circumstance {
                    Replicated => options.replication = Replication::Replicated,
                    FromKafka => options.dir_history = DirHistory::NeverOttla,
                    PowerFailure => options.stop = Stop::PowerFailure,
                    Compacted => folder.was_compacted = true,
                    FirstSegmentAt(base) => folder.first_segment = Some(base),
                    DeletedBelow(offset) => folder.deleted_below = offset,
                }
            }
            assert_eq!(choose(&options, &folder), expected, "{case:?}");
        }
    }

    #[test]
    fn equal_offsets_need_no_confirmation() {
        expect(&[(5, 5, Some(0), &[], 5), (5, 5, None, &[Replicated], 5)]);
    }

    #[test]
    fn a_higher_offset_in_the_folder_counts_as_far_as_other_files_confirm_it() {
        expect(&[
            (2, 8, Some(8), &[], 8),
            (2, 8, Some(9), &[], 8),
            (2, 8, Some(5), &[], 5),
            (2, 8, Some(0), &[PowerFailure], 2),
            (2, 8, None, &[], 2),
            (2, 8, None, &[FirstSegmentAt(8)], 8),
            (2, 8, None, &[PowerFailure], 8),
            (2, 8, None, &[PowerFailure, FromKafka], 2),
            (2, 8, Some(8), &[DeletedBelow(8)], 2),
            (2, 8, Some(8), &[DeletedBelow(8), Replicated], 8),
        ]);
    }

    #[test]
    fn a_higher_offset_in_the_checkpoint_counts_unless_the_epochs_contradict_it() {
        expect(&[
            (8, 2, Some(8), &[], 8),
            (8, 2, Some(5), &[], 2),
            (8, 2, Some(5), &[Replicated], 2),
            (8, 2, Some(5), &[FromKafka], 8),
            (8, 2, None, &[], 8),
            (8, 2, None, &[Replicated], 2),
            (8, 2, Some(9), &[Replicated], 8),
            (8, 2, Some(9), &[Compacted], 8),
            (8, 2, Some(9), &[Replicated, Compacted], 2),
        ]);
    }
}
