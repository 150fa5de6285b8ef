//! Removes the offsets of deleted topics. A new topic with the same name may already have offsets, which must stay.
//!
//! The topic id that is stored with an offset tells them apart. Offsets without an id come from older releases, or
//! were committed for topics that this broker did not know.

use crate::group::context::CommandContext;
use crate::group::offsets::expiry::MAX_AT_ONCE;
use crate::group::offsets::{Committed, tombstone};
use crate::group::{DeletedTopics, Groups, Timer};
use crate::metadata::Image;
use compact_str::CompactString;
use ottla_types::{ErrorCode, Timestamp, Uuid};
use std::collections::HashMap;
use std::ops::Bound;

/// An open transaction may be about to replace an offset of a deleted topic. The offset is then checked again after
/// this time.
const TRANSACTION_MS: i32 = 10_000;

/// The deleted topics.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Deletion {
    /// These topics, and the time at which this coordinator learned of their deletion.
    Of(DeletedTopics, Timestamp),
    /// Topics that were deleted before this coordinator was loaded. Their ids are no longer in the metadata image.
    BeforeLoading,
}

impl Groups {
    /// Removes the offsets of deleted topics in several steps, beginning with the group `from`. If the batch is full or
    /// the step has looked at enough, a timer continues.
    pub(in crate::group) fn topics_deleted(&self, context: &mut CommandContext<'_>, deletion: &Deletion, from: &str) {
        let later = |group: &str| Timer::TopicsDeleted(deletion.clone(), group.into());
        if !context.world.is_writable {
            // Timers wait until records can be written again.
            return context.set_timer(later(from), 1);
        }
        let image = context.world.image.clone();
        let search = Search::new(deletion, &image);
        if from.is_empty() && !self.forget_pending(context, &search) {
            return self.go_on_later(context, later(""));
        }
        let mut seen = 0;
        let mut waits = false;
        for (group, known) in (self.offsets.by_group).range::<str, _>((Bound::Included(from), Bound::Unbounded)) {
            if seen > MAX_AT_ONCE {
                return context.set_timer(later(group), 1);
            }
            seen += 1 + known.len();
            for (topic, partitions) in known {
                let Some(remains) = search.remains_of(topic) else {
                    continue;
                };
                for (partition, _) in partitions.iter().filter(|(_, committed)| remains.include(committed)) {
                    // A tombstone would also delete the offset that the transaction commits for the new topic.
                    let mut pending = self.offsets.pending.wanted(group, topic, *partition);
                    if pending.any(|committed| !remains.include(committed)) {
                        if !std::mem::replace(&mut waits, true) {
                            context.set_timer(later(""), TRANSACTION_MS);
                        }
                    } else if !context.record_if_it_fits(tombstone(group, topic, *partition)) {
                        return self.go_on_later(context, later(group));
                    }
                }
            }
        }
    }

    /// Removes the pending offsets of open transactions for deleted topics. Returns `false` if the batch has no room
    /// for all tombstones.
    fn forget_pending(&self, context: &mut CommandContext<'_>, search: &Search<'_>) -> bool {
        self.offsets.pending.iter().all(|(group, (topic, partition))| {
            let is_gone = search.remains_of(topic).is_some_and(|remains| {
                // The tombstone also deletes the committed offset, which may belong to a new topic.
                let wanted = self.offsets.pending.wanted(group, topic, *partition);
                let mut deleted = wanted.chain(self.offsets.get(group, topic, *partition));
                deleted.all(|committed| remains.include(committed))
            });
            !is_gone || context.record_if_it_fits(tombstone(group, topic, *partition))
        })
    }
}

/// A deletion, and the current state of the cluster.
struct Search<'a> {
    image: &'a Image,
    /// Deleted topics by name, and the time at which this coordinator learned of it. `None` if any topic may have been
    /// deleted.
    deleted: Option<(HashMap<&'a str, Uuid>, Timestamp)>,
}

impl Search<'_> {
    fn new<'a>(deletion: &'a Deletion, image: &'a Image) -> Search<'a> {
        let deleted = match deletion {
            Deletion::Of(topics, at) => Some((topics.iter().map(|(topic, id)| (topic.as_str(), *id)).collect(), *at)),
            Deletion::BeforeLoading => None,
        };
        Search { image, deleted }
    }

    /// Returns `None` if no topic of this name was deleted.
    fn remains_of(&self, topic: &CompactString) -> Option<Remains> {
        let present = self.image.topic_id(topic);
        let Some((deleted, at)) = &self.deleted else {
            return Some(Remains {
                present,
                deleted_at: None,
            });
        };
        let deleted = deleted.get(topic.as_str())?;
        Some(Remains {
            // The image may still have the deleted topic.
            present: present.filter(|id| id != deleted),
            deleted_at: Some(*at),
        })
    }
}

/// Tells offsets of a deleted topic from those of a new one of the same name.
struct Remains {
    /// The id of the new topic, if there is one.
    present: Option<Uuid>,
    deleted_at: Option<Timestamp>,
}

impl Remains {
    /// Whether this offset belongs to the deleted topic, and so has to be removed.
    fn include(&self, committed: &Committed) -> bool {
        match (committed.topic_id, self.deleted_at) {
            // Without a topic id, only the time of the commit can tell.
            (Uuid::ZERO, Some(at)) => self.present.is_none() || committed.commit_timestamp < at,
            (Uuid::ZERO, None) => false,
            (id, _) => self.present != Some(id),
        }
    }
}

/// Refuses a commit whose topics were looked up before one of them was deleted. The offset would either outlive the
/// removal of that topic's offsets, or be removed although it is meant for a new topic of that name. The client tries
/// again.
pub(super) fn check_topics(image: &Image, mut ids: impl Iterator<Item = Uuid>) -> Result<(), ErrorCode> {
    let are_known = ids.all(|id| id == Uuid::ZERO || image.topic_by_id(id).is_some());
    are_known.then_some(()).ok_or(ErrorCode::CoordinatorLoadInProgress)
}
