//! A group of the classic protocol. Its leader, a client, assigns the work; the coordinator only tracks the members.
//!
//! Such groups are not only used by consumers, but also by Kafka Connect workers and schema registries.
//!
//! A rebalance has two phases. First every member sends JoinGroup, and the responses are held back until all have
//! joined or the time is over (`join.rs`, `rebalance.rs`). That begins a new generation. Then every member sends
//! SyncGroup, and the leader's request contains the assignment for all (`sync.rs`). Members learn of the next rebalance
//! from an error in the response to Heartbeat.

mod conversion;
mod join;
mod leave;
pub mod member;
mod rebalance;
mod records;
mod subscription;
mod summary;
mod sync;
#[cfg(test)]
mod tests;

pub use join::{FIRST_WITH_REQUIRED_ID, refused as refused_join};
pub use leave::leave;

use crate::group::classic::member::Member;
use crate::group::context::CommandContext;
use crate::group::rebalances::Reason;
use crate::group::sorted::{SortedMap, SortedSet};
use crate::group::{Reply, Timer};
use compact_str::CompactString;
use ottla_messages::sync_group_response::SyncGroupResponse;
use ottla_types::{ErrorCode, Timestamp};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The protocol type of consumers. The coordinator reads subscriptions only in groups of this type.
pub const CONSUMER: &str = "consumer";

/// State of a classic group, as in Kafka.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClassicGroupState {
    /// The group has no members, but may have offsets.
    Empty,
    /// The group waits for its members to join the next generation.
    PreparingRebalance,
    /// All members have joined. The group waits for the leader's assignment.
    CompletingRebalance,
    /// The leader's assignment is stored. Members get their part with SyncGroup and send heartbeats.
    Stable,
}

impl ClassicGroupState {
    pub fn name(self) -> &'static str {
        match self {
            ClassicGroupState::Empty => "Empty",
            ClassicGroupState::PreparingRebalance => "PreparingRebalance",
            ClassicGroupState::CompletingRebalance => "CompletingRebalance",
            ClassicGroupState::Stable => "Stable",
        }
    }
}

/// The first rebalance of an empty group waits for `group.initial.rebalance.delay.ms`, and longer while new members
/// arrive.
#[derive(Clone, Copy, Debug)]
struct InitialDelay {
    /// Length of the current wait.
    delay_ms: i32,
    /// By how much the wait may still be extended. In total it is limited by the rebalance timeout.
    remaining_ms: i32,
    /// Whether a member has joined during the current wait, so that another wait follows.
    has_new_member: bool,
}

/// A classic group with its members, and the requests of theirs that wait for a response.
pub struct ClassicGroup {
    id: CompactString,
    state: ClassicGroupState,
    /// When the state last changed, if that is known. The offsets of an empty group expire relative to this time.
    state_since: Option<Timestamp>,
    /// Increases with each completed join phase. Requests with another generation get ILLEGAL_GENERATION.
    generation: i32,
    /// The kind of application, such as `consumer` or `connect`. The first member sets it, and all others must match.
    protocol_type: Option<CompactString>,
    /// The protocol that was selected for this generation. For consumers it is the name of an assignor.
    protocol: Option<CompactString>,
    /// Id of the member that computes the assignment.
    leader: Option<CompactString>,
    /// By member id.
    members: SortedMap<CompactString, Box<Member>>,
    /// Instance id to member id.
    instances: SortedMap<CompactString, CompactString>,
    /// Member ids that were handed out, but whose clients have not joined with them yet.
    pending: SortedSet<CompactString>,
    /// Members of this generation that have not sent SyncGroup yet.
    unsynced: SortedSet<CompactString>,
    /// Number of members that support each protocol.
    supporters: SortedMap<CompactString, usize>,
    /// Set only during the first rebalance of a group that was empty.
    initial: Option<InitialDelay>,
    /// Topics that the members subscribe to; `None` if unknown.
    topics: Option<SortedSet<CompactString>>,
    /// How many partitions these topics had at the last assignment. It only explains the next rebalance.
    partitions: Option<usize>,
}

impl ClassicGroup {
    /// An empty group. `since` is `None` if the group exists only because offsets were committed for it.
    pub fn new(id: CompactString, since: Option<Timestamp>) -> ClassicGroup {
        ClassicGroup {
            id,
            state: ClassicGroupState::Empty,
            state_since: since,
            generation: 0,
            protocol_type: None,
            protocol: None,
            leader: None,
            members: SortedMap::default(),
            instances: SortedMap::default(),
            pending: SortedSet::default(),
            unsynced: SortedSet::default(),
            supporters: SortedMap::default(),
            initial: None,
            topics: None,
            partitions: None,
        }
    }

    pub fn state(&self) -> ClassicGroupState {
        self.state
    }

    pub fn is_empty(&self) -> bool {
        self.state == ClassicGroupState::Empty
    }

    pub fn state_since(&self) -> Option<Timestamp> {
        self.state_since
    }

    pub fn protocol_type(&self) -> &str {
        self.protocol_type.as_deref().unwrap_or_default()
    }

    pub fn protocol(&self) -> Option<&str> {
        self.protocol.as_deref()
    }

    pub fn members(&self) -> impl Iterator<Item = &Member> {
        self.members.values().map(|member| &**member)
    }

    /// Starts the sessions anew after the group was loaded from the log. The log has no heartbeat times, so every
    /// member gets a full session. A group that is larger than `group.max.size` allows by now starts a rebalance.
    pub fn resume(&mut self, context: &mut CommandContext<'_>) {
        for member in self.members.values() {
            context.set_timer(session(&self.id, &member.id), member.session_timeout_ms);
        }
        self.partitions = Some(self.count_partitions(&context.world.image));
        if self.members.len() > max_members(context) {
            self.note_cause(context, Reason::GroupTooLarge, "");
            self.prepare_rebalance(context);
        }
    }

    /// Stops all timers of a group that is deleted or converted.
    pub fn stop_timers(&self, context: &mut CommandContext<'_>) {
        for member in self.members.keys().chain(self.pending.iter()) {
            context.stop_timer(session(&self.id, member));
        }
        context.stop_timer(Timer::Join(self.id.clone()));
        context.stop_timer(Timer::Sync(self.id.clone()));
    }

    fn enter(&mut self, context: &CommandContext<'_>, state: ClassicGroupState) {
        self.state = state;
        self.state_since = Some(context.now());
    }

    /// Checks that the member exists and that its instance id belongs to it.
    fn check_member(&self, member: &str, instance: Option<&str>) -> Result<(), ErrorCode> {
        if let Some(instance) = instance {
            match self.instances.get(instance) {
                None => return Err(ErrorCode::UnknownMemberId),
                Some(known) if known != member => return Err(ErrorCode::FencedInstanceId),
                Some(_) => {}
            }
        }
        if self.members.contains_key(member) {
            Ok(())
        } else {
            Err(ErrorCode::UnknownMemberId)
        }
    }

    /// Inserts a member and updates the lookup tables. The first member becomes the leader. This starts no rebalance.
    fn add(&mut self, member: Member) {
        if let Some(before) = self.members.remove(&member.id) {
            self.count_support(&before, false);
        }
        if let Some(instance) = &member.instance {
            self.instances.insert(instance.clone(), member.id.clone());
        }
        self.leader.get_or_insert_with(|| member.id.clone());
        self.pending.remove(&member.id);
        self.count_support(&member, true);
        self.members.insert(member.id.clone(), Box::new(member));
    }

    /// Removes a member. If a request of this member is waiting, it gets UNKNOWN_MEMBER_ID.
    fn remove(&mut self, context: &mut CommandContext<'_>, id: &str) {
        if let Some(mut member) = self.members.remove(id) {
            self.count_support(&member, false);
            if let Some(instance) = &member.instance
                && self.instances.get(instance).is_some_and(|known| known == id)
            {
                self.instances.remove(instance);
            }
            answer_join(context, &mut member, "", ErrorCode::UnknownMemberId);
            answer_sync(context, &mut member, ErrorCode::UnknownMemberId);
        }
        // Any member can lead, so the first one takes over.
        if self.leader.as_deref() == Some(id) {
            self.leader = self.members.keys().next().cloned();
        }
        self.pending.remove(id);
        self.unsynced.remove(id);
        context.stop_timer(session(&self.id, id));
    }

    /// Adds the member's protocols to `supporters` if `more` is set, and otherwise takes them out.
    fn count_support(&mut self, member: &Member, more: bool) {
        for name in member.names() {
            let count = self.supporters.get(name).copied().unwrap_or(0);
            match if more { count + 1 } else { count.saturating_sub(1) } {
                0 => drop(self.supporters.remove(name)),
                count => drop(self.supporters.insert(name.clone(), count)),
            }
        }
    }

    /// Whether all members support this protocol.
    fn is_common(&self, protocol: &str) -> bool {
        self.supporters.get(protocol).copied().unwrap_or(0) == self.members.len()
    }

    /// Chooses the protocol of the next generation. Each member votes for the first protocol in its list that all
    /// members support.
    fn select_protocol(&self) -> Option<CompactString> {
        let mut votes: BTreeMap<&CompactString, usize> = BTreeMap::new();
        for member in self.members.values() {
            if let Some(vote) = member.names().find(|name| self.is_common(name)) {
                *votes.entry(vote).or_default() += 1;
            }
        }
        let max = votes
            .into_iter()
            .max_by_key(|(name, count)| (*count, Reverse(bucket(name))));
        max.map(|(name, _)| name.clone())
    }

    /// How long the group waits in each phase of a rebalance: the longest rebalance timeout of any member.
    fn rebalance_timeout_ms(&self) -> i32 {
        let timeouts = self.members.values().map(|member| member.rebalance_timeout_ms);
        timeouts.max().unwrap_or(0).max(0)
    }

    /// Number of members that have joined in this rebalance and wait for the response.
    fn awaiting_join(&self) -> usize {
        self.members.values().filter(|member| member.joining.is_some()).count()
    }

    /// Whether every member has joined in this rebalance, and no client is still expected back with a new member id.
    fn have_all_joined(&self) -> bool {
        self.pending.is_empty() && self.members.values().all(|member| member.joining.is_some())
    }

    fn is_leader(&self, member: &str) -> bool {
        self.leader.as_deref() == Some(member)
    }
}

/// The session timer of a member, or of a client that has been given a member id.
fn session(group: &CompactString, member: &str) -> Timer {
    Timer::Session(group.clone(), member.into())
}

/// Bucket of a text in a Java `HashMap` with 16 buckets. Among protocols with equally many votes, Kafka takes the first
/// in the order of that map.
fn bucket(text: &str) -> u32 {
    let units = text.encode_utf16().map(u32::from);
    let hash = units.fold(0, |hash: u32, unit| hash.wrapping_mul(31).wrapping_add(unit));
    (hash ^ (hash >> 16)) & 15
}

/// Upper limit for the size of a group, even if `group.max.size` is larger, because members are kept in memory.
const MAX_MEMBERS: usize = 100_000;

/// Maximum number of members: `group.max.size`, but never more than `MAX_MEMBERS`.
fn max_members(context: &CommandContext<'_>) -> usize {
    let allowed = usize::try_from(context.int("group.max.size")).unwrap_or(MAX_MEMBERS);
    allowed.min(MAX_MEMBERS)
}

/// If the member waits for a JoinGroup response, answers with this error.
fn answer_join(context: &mut CommandContext<'_>, member: &mut Member, id: &str, error: ErrorCode) {
    if let Some(waiting) = member.joining.take() {
        context.reply(waiting.ticket, Reply::Join(join::refusal(waiting.version, id, error)));
    }
}

/// If the member waits for a SyncGroup response, answers with this error.
fn answer_sync(context: &mut CommandContext<'_>, member: &mut Member, error: ErrorCode) {
    if let Some(ticket) = member.syncing.take() {
        let response = SyncGroupResponse {
            error_code: error.code(),
            ..Default::default()
        };
        context.reply(ticket, Reply::Sync(response));
    }
}
