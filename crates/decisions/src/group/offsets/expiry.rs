//! Removes expired offsets. A group without members is removed with its last offset.
//!
//! An offset expires after `offsets.retention.minutes`, but never while a member subscribes to its topic. That time
//! counts from the commit, or, in an empty classic group, from the moment when the group became empty.

use crate::group::classic::{ClassicGroup, ClassicGroupState};
use crate::group::consumer_dispatch::set_timers;
use crate::group::context::CommandContext;
use crate::group::groups::Group;
use crate::group::offsets::{ByTopic, Committed, tombstone};
use crate::group::records::Record;
use crate::group::{Event, Groups, Timer};
use compact_str::CompactString;
use ottla_types::{PartitionId, Timestamp};
use std::collections::BTreeMap;
use std::ops::Bound;

/// Maximum number of groups and offsets that one step looks at, so that other requests to this coordinator can run in
/// between.
pub(in crate::group::offsets) const MAX_AT_ONCE: usize = 5_000;

impl Groups {
    /// Sets the timer for the next regular check, which starts with the first group.
    pub(in crate::group) fn watch_offsets(&self, context: &mut CommandContext<'_>) {
        let interval = context
            .world
            .config
            .values()
            .long("offsets.retention.check.interval.ms");
        let at = context.world.uptime + interval.max(1);
        let all = Timer::Expiry(CompactString::default());
        context.decision.timers.push((all, Some(at)));
    }

    /// Removes expired offsets in several steps, so that other requests to this coordinator do not have to wait until
    /// all groups are checked.
    pub(in crate::group) fn expire_offsets(&self, context: &mut CommandContext<'_>, from: &str) {
        let retention_ms = i64::from(context.int("offsets.retention.minutes")) * 60_000;
        let mut seen = 0;
        for (id, group) in self.groups.range::<str, _>((Bound::Included(from), Bound::Unbounded)) {
            if seen > MAX_AT_ONCE {
                return context.set_timer(Timer::Expiry(id.clone()), 1);
            }
            seen += 1 + self.offsets.count(id);
            let keys = match group {
                Group::Classic(group) => expired(group, self.offsets.of(id), context, retention_ms),
                Group::Consumer(_) | Group::Streams(_) => {
                    Some(unread(group, self.offsets.of(id), context, retention_ms))
                }
                // Share groups never expire.
                Group::Share(_) => None,
            };
            let Some(mut keys) = keys else {
                continue;
            };
            // An offset that an open transaction is about to replace does not expire, and neither does its group.
            let is_pending = self.offsets.pending.has_group(id);
            if is_pending {
                keys.retain(|(topic, partition)| !self.offsets.pending.has(id, topic, *partition));
            }
            let are_all = self.offsets.count(id) == keys.len() && group.is_empty() && !is_pending;
            let group_itself = if are_all { group.tombstones() } else { Vec::new() };
            // Records that do not fit into the batch are written in the next step. Those of the group itself stay
            // together, because the next step would not find a group that is half deleted.
            let fits = |(topic, partition): &&(&CompactString, PartitionId)| {
                context.record_if_it_fits(tombstone(id, topic, *partition))
            };
            let written = keys.iter().take_while(fits).count();
            let is_done = written == keys.len() && context.record_all(group_itself).is_ok();
            keys.truncate(written);
            context
                .decision
                .events
                .extend(expiry_event(id, &keys, are_all && is_done));
            if !is_done {
                return self.go_on_later(context, Timer::Expiry(id.clone()));
            }
            if are_all {
                group.stop_timers(context);
            }
        }
        self.watch_offsets(context);
    }

    /// Continues a step whose batch is full. If the step could not write even one record, repeating it would not help,
    /// so only the next regular check is scheduled.
    pub(in crate::group::offsets) fn go_on_later(&self, context: &mut CommandContext<'_>, timer: Timer) {
        if context.decision.records.is_empty() {
            self.watch_offsets(context)
        } else {
            context.set_timer(timer, 1)
        }
    }
}

impl Group {
    /// Whether members still read this topic, so that its offsets must be kept.
    pub(in crate::group) fn is_subscribed_to(&self, topic: &str) -> bool {
        match self {
            Group::Classic(group) => group.is_subscribed_to(topic),
            Group::Consumer(group) => group.is_subscribed_to(topic),
            Group::Streams(group) => group.is_subscribed_to(topic),
            Group::Share(_) => false,
        }
    }

    /// Tombstones for the group itself, without its offsets.
    pub(in crate::group) fn tombstones(&self) -> Vec<Record> {
        match self {
            Group::Classic(group) => vec![group.tombstone()],
            Group::Consumer(group) => group.tombstones(),
            Group::Share(group) => group.tombstones(),
            Group::Streams(group) => group.tombstones(),
        }
    }

    /// Stops all timers of a group that is removed.
    pub(in crate::group) fn stop_timers(&self, context: &mut CommandContext<'_>) {
        match self {
            Group::Classic(group) => group.stop_timers(context),
            Group::Consumer(group) => set_timers(context, &group.id, group.stopped_timers()),
            Group::Streams(group) => group.stop_timers(context),
            // It is removed only without members, so it has no timers.
            Group::Share(_) => {}
        }
    }
}

/// The topics and partitions of some offsets.
type Keys<'a> = Vec<(&'a CompactString, PartitionId)>;

/// A group that never had offsets ends without an event, because nothing is lost.
fn expiry_event(group: &CompactString, keys: &Keys<'_>, is_group_deleted: bool) -> Option<Event> {
    let mut topics = BTreeMap::new();
    for (topic, _) in keys {
        *topics.entry(CompactString::clone(topic)).or_default() += 1;
    }
    (!keys.is_empty()).then(|| Event::OffsetsExpired {
        group: group.clone(),
        topics,
        is_group_deleted,
    })
}

/// The expired offsets of topics that no member of a consumer group or a streams group reads.
fn unread<'a>(
    group: &Group,
    offsets: Option<&'a ByTopic>,
    context: &CommandContext<'_>,
    retention_ms: i64,
) -> Keys<'a> {
    let is_over = |committed: &Committed| match committed.expire_timestamp {
        Some(at) => context.now() >= at,
        None => context.age(committed.commit_timestamp) >= retention_ms,
    };
    let topics = offsets.into_iter().flatten();
    let read_no_more = topics.filter(|(topic, _)| !group.is_subscribed_to(topic));
    let over = read_no_more.flat_map(|(topic, partitions)| {
        let over = partitions.iter().filter(|(_, committed)| is_over(committed));
        over.map(move |(partition, _)| (topic, *partition))
    });
    over.collect()
}

/// The expired offsets of a classic group. `None` if its offsets must not expire now.
fn expired<'a>(
    group: &ClassicGroup,
    offsets: Option<&'a ByTopic>,
    context: &CommandContext<'_>,
    retention_ms: i64,
) -> Option<Keys<'a>> {
    let Some(offsets) = offsets else {
        return Some(Vec::new());
    };
    // The retention of an empty group counts from the moment when it became empty (KIP-211). `None` means that it
    // counts from each commit. A commit after that moment gets the full retention, too.
    let since_empty = match (group.protocol_type(), group.state()) {
        // Clients that store offsets without being a member of a group.
        ("", _) => None,
        (_, ClassicGroupState::Empty) => group.state_since(),
        (_, ClassicGroupState::Stable) if group.uses_consumer_protocol() && group.knows_topics() => None,
        _ => return None,
    };
    let is_over = |committed: &Committed| match committed.expire_timestamp {
        Some(at) => context.now() >= at,
        None => context.age(committed.commit_timestamp.max(since_empty.unwrap_or(Timestamp::MIN))) >= retention_ms,
    };
    let mut keys = Vec::new();
    for (topic, partitions) in offsets.iter().filter(|(topic, _)| !group.is_subscribed_to(topic)) {
        let over = partitions.iter().filter(|(_, committed)| is_over(committed));
        keys.extend(over.map(|(partition, _)| (topic, *partition)));
    }
    Some(keys)
}
