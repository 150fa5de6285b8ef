//! One consumer group (KIP-848), as a state machine without I/O.
//!
//! A heartbeat tells the subscription of a member, and its response the partitions that the member may read. A changed
//! subscription increases the group epoch, a new group epoch leads to a new target assignment, and each member reaches
//! its target in steps. A partition is assigned only after its last owner has revoked it.
//!
//! Members that use the classic protocol can be in the same group. For them, JoinGroup does what a full heartbeat does.
//!
//! The state that survives a restart changes only in `apply`, which accepts records in any order that a compacted log
//! can have.
//!
//! Begin with `heartbeat.rs`. It calls `target.rs` for the target assignment, and `reconcile.rs` for the next step of
//! one member.

mod apply;
pub(crate) mod assignment_input;
pub(crate) mod assignor;
mod classic;
pub(crate) mod commit;
mod describe;
mod heartbeat;
mod index;
mod leave;
pub(crate) mod member;
mod migration;
mod range;
mod reconcile;
mod regex;
pub(crate) mod regex_resolution;
mod resolve;
mod settings;
mod summary;
pub(crate) mod target;
#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;
mod uniform;
mod uniform_mixed;
mod write;

use crate::group::VisibleTopics;
pub use crate::group::consumer::apply::subject;
use crate::group::consumer::index::Index;
use crate::group::consumer::member::{Member, Partitions};
pub use crate::group::consumer::migration::Downgrade;
pub use crate::group::consumer::regex::{Pattern, fault};
use crate::group::consumer::settings::ConsumerGroupSettings;
use crate::group::membership::{FIRST_EPOCH, MemberState, Membership, Refusal, TopicHashes};
use crate::group::records::Record;
use crate::group::sorted::{SortedMap, SortedSet};
use crate::metadata::CoordinatorInputs;
use compact_str::CompactString;
use ottla_messages::consumer_group_heartbeat_response::ConsumerGroupHeartbeatResponse;
use ottla_types::clock::Uptime;
use ottla_types::{ErrorCode, Offset, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

impl Refusal {
    /// The error for a classic group that cannot be converted.
    pub(crate) fn cannot_upgrade(id: &str, why: &str) -> Refusal {
        let message = format!("Cannot upgrade classic group {id} to consumer group because {why}");
        Refusal::new(ErrorCode::GroupIdNotFound, message)
    }
}

/// Timers of a consumer group.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Timer {
    /// The member has sent no heartbeat for a whole session.
    Session(CompactString),
    /// The member has not revoked partitions within its rebalance timeout.
    Rebalance(CompactString),
    /// A classic member was told to join again, and has not done so in time.
    Join(CompactString),
    /// A classic member has joined, but has not sent SyncGroup in time.
    Sync(CompactString),
    /// Starts matching patterns against topic names. Due at once, but not as part of a heartbeat.
    Resolve,
    /// Starts computing the target assignment of a large group. Also due at once.
    Assign,
}

/// Changes of state that is not in the log. They are made only if the records of the same command will be written.
/// `ConsumerGroup::decided` makes them.
#[derive(Debug, PartialEq)]
pub enum Note {
    /// The metadata hash is up to date with the topics in the image at this offset.
    Checked(Offset),
    /// The epoch in which the member was asked to revoke partitions; `None` once it has revoked them.
    Revoking(CompactString, Option<i32>),
    /// Whether the member was told to join again; `false` once it has joined.
    ToJoin(CompactString, bool),
}

/// The result of a command: records to append as one batch and then to apply, and timers as in `machine::Decision`. The
/// group itself does not write anything; `consumer_dispatch.rs` adds these changes to the context.
#[derive(Debug, Default, PartialEq)]
pub struct Changes {
    pub records: Vec<Record>,
    pub timers: Vec<(Timer, Option<Uptime>)>,
    /// Changes of state that is not in the log.
    pub notes: Vec<Note>,
    /// Patterns that a background task should match against the topic names.
    pub patterns: Vec<CompactString>,
    /// Whether a background task should compute a new target assignment.
    pub assigns: bool,
    /// Set if only members of the classic protocol remain, so that the group becomes a classic group.
    pub downgrade: Option<Downgrade>,
}

impl Changes {
    /// Sets a timer to expire `after_ms` from now, replacing an earlier time.
    pub fn set_timer(&mut self, world: &CoordinatorInputs, timer: Timer, after_ms: i32) {
        let due = world.uptime + i64::from(after_ms.max(0));
        self.timers.push((timer, Some(due)));
    }
}

/// The response to a heartbeat, and the changes that it causes.
#[derive(Debug, PartialEq)]
pub struct Outcome {
    pub response: ConsumerGroupHeartbeatResponse,
    pub changes: Changes,
}

/// The topics that match a pattern.
#[derive(Clone, Debug, PartialEq)]
struct Resolved {
    topics: Arc<BTreeSet<CompactString>>,
    /// Offset of the metadata image against which the pattern was matched.
    version: Offset,
    /// When the result was stored. The next round of matching is timed from it.
    timestamp: Timestamp,
}

/// A consumer group: its members, their target assignment, and how far each member has come towards it.
#[derive(Debug)]
pub struct ConsumerGroup {
    pub id: CompactString,
    membership: Membership<Member, Arc<Partitions>>,
    /// Whether the log contains a record with the group epoch.
    is_written: bool,
    /// Kafka before 4.1 wrote a record with partition metadata. If there is one, it gets a tombstone.
    has_partition_record: bool,
    /// The matching topics of each pattern that members subscribe to.
    resolved: BTreeMap<CompactString, Resolved>,
    /// Counters and lookup tables over `members` and `resolved`. They are rebuilt as the records are applied.
    index: Index,
    soft: SoftState,
}

/// State that is not written to the log. After a restart it is empty.
#[derive(Debug, Default)]
struct SoftState {
    /// Cached configuration; read it through `ConsumerGroup::settings`.
    settings: Option<ConsumerGroupSettings>,
    /// Cached hashes of the subscribed topics.
    hashes: TopicHashes,
    /// Offset of the image for which the metadata hash was last checked.
    checked: Option<Offset>,
    /// For each member that was asked to revoke partitions, its epoch at that time.
    revoking_since: SortedMap<CompactString, i32>,
    /// Classic members that were told to join again.
    to_join: SortedSet<CompactString>,
    /// Whether the patterns are being matched in the background. Only one such task runs per group.
    is_resolving: bool,
    /// The topics that the member that started the matching may see. Patterns match no other topics.
    visible: Option<VisibleTopics>,
    /// Whether a target assignment is being computed in the background.
    is_assigning: bool,
    /// When the result of matching could not be written the last time.
    write_failed_at: Option<Timestamp>,
    /// Hash of all topic names when the patterns were last matched.
    resolved_topics: Option<u64>,
}

impl ConsumerGroup {
    pub fn new(id: CompactString) -> ConsumerGroup {
        ConsumerGroup {
            id,
            membership: Membership::default(),
            is_written: false,
            has_partition_record: false,
            resolved: BTreeMap::new(),
            index: Index::default(),
            soft: SoftState::default(),
        }
    }

    /// Whether nothing of the group is in the log, so that it can be dropped.
    pub fn is_gone(&self) -> bool {
        !self.is_written
            && !self.has_partition_record
            && self.membership.members.is_empty()
            && self.membership.targets.is_empty()
            && self.resolved.is_empty()
            && self.membership.target_epoch <= FIRST_EPOCH
            && self.membership.target_timestamp == 0
    }

    pub fn is_empty(&self) -> bool {
        self.membership.members.is_empty()
    }

    pub fn members(&self) -> impl Iterator<Item = &Member> {
        self.membership.members.values()
    }

    pub fn member(&self, id: &str) -> Option<&Member> {
        self.membership.members.get(id)
    }

    /// Whether any member subscribes to the topic, by name or by a pattern that has matched it. The offsets of such a
    /// topic neither expire nor can be deleted.
    pub(crate) fn is_subscribed_to(&self, topic: &str) -> bool {
        self.index.topics.contains_key(topic)
    }

    /// Topics that members name or that match their patterns.
    #[cfg(test)]
    pub(crate) fn subscribed_topics(&self) -> impl Iterator<Item = &CompactString> {
        self.index.topics.keys()
    }

    /// Returns the timers of a group that was just loaded.
    pub fn loaded(&mut self, world: &CoordinatorInputs) -> Vec<(Timer, Option<Uptime>)> {
        let default_session_ms = self.settings(world).session_timeout_ms;
        let mut timers = Vec::with_capacity(self.membership.members.len());
        for member in self.membership.members.values() {
            let classic = member.about.classic.as_ref();
            let session = i64::from(classic.map_or(default_session_ms, |classic| classic.session_timeout_ms));
            timers.push((Timer::Session(member.id.clone()), Some(world.uptime + session)));
            // The log does not say since when the member is revoking, so it gets a full rebalance timeout again.
            if member.standing.state == MemberState::Unrevoked {
                let due = world.uptime + i64::from(member.about.rebalance_timeout_ms.max(0));
                self.soft.revoking_since.insert(member.id.clone(), member.epoch());
                timers.push((Timer::Rebalance(member.id.clone()), Some(due)));
            }
        }
        timers
    }

    /// Called when it is certain that the changes will be written. So a refused request leaves no trace.
    pub fn decided(&mut self, changes: &mut Changes) {
        let sets = |timer: Timer| changes.timers.iter().any(|(set, _)| *set == timer);
        self.soft.is_resolving |= sets(Timer::Resolve);
        self.soft.is_assigning |= sets(Timer::Assign);
        for note in changes.notes.drain(..) {
            match note {
                Note::Checked(offset) => self.soft.checked = Some(offset),
                Note::Revoking(id, Some(epoch)) => drop(self.soft.revoking_since.insert(id, epoch)),
                Note::Revoking(id, None) => drop(self.soft.revoking_since.remove(&id)),
                Note::ToJoin(id, true) => drop(self.soft.to_join.insert(id)),
                Note::ToJoin(id, false) => drop(self.soft.to_join.remove(&id)),
            }
        }
    }

    /// The result of a background task could not be written. The next heartbeat may start another one.
    pub(crate) fn give_up_assigning(&mut self) {
        self.soft.is_assigning = false;
    }

    /// The group's configuration, read again if it has changed since the last call.
    fn settings(&mut self, world: &CoordinatorInputs) -> &ConsumerGroupSettings {
        let current = self
            .soft
            .settings
            .take()
            .filter(|settings| settings.source.is_current(&self.id, world));
        self.soft
            .settings
            .insert(current.unwrap_or_else(|| ConsumerGroupSettings::of(&self.id, world)))
    }

    pub fn epoch(&self) -> i32 {
        self.membership.epoch
    }

    /// The member's part of the target assignment; empty if it has none yet.
    pub fn target(&self, member: &str) -> Arc<Partitions> {
        self.membership.targets.get(member).cloned().unwrap_or_default()
    }
}
