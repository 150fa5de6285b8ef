//! The last rebalances of the groups of one coordinator. They are only in memory, and have a fixed budget.

use crate::group::rebalances::{Cause, Reason};
use ottla_messages::describe_groups_response::{GroupRebalance, RebalanceCause};
use ottla_types::clock::Uptime;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

const MAX_REBALANCES_PER_GROUP: usize = 20;
const MAX_CAUSES_PER_REBALANCE: usize = 8;
/// For all groups of one partition of `__consumer_offsets`.
const MAX_BYTES: usize = 1 << 20;
/// The entries of a group in the maps, roughly.
const BYTES_PER_GROUP: usize = 256;

/// A rebalance, from its first cause until every member has its assignment.
#[derive(Clone, Debug, PartialEq)]
pub struct Rebalance {
    pub(super) began: Uptime,
    pub duration_ms: i64,
    /// The generation or the group epoch.
    pub epoch: i32,
    pub members: usize,
    /// The first one has started the rebalance.
    pub causes: Vec<Cause>,
    /// How many causes had no room.
    pub other_causes: usize,
}

impl Rebalance {
    /// If there is no room, the oldest of the later causes goes. Those that point to a slow member go last.
    pub(super) fn add(&mut self, cause: Cause) {
        self.causes.push(cause);
        if self.causes.len() > MAX_CAUSES_PER_REBALANCE {
            let is_routine = |cause: &Cause| !cause.reason.is_timeout() && cause.reason != Reason::Returned;
            let oldest = self.causes.iter().skip(1).position(is_routine).unwrap_or(0);
            self.causes.remove(1 + oldest);
            self.other_causes += 1;
        }
    }

    pub(super) fn described(&self, now: Uptime, is_complete: bool) -> GroupRebalance {
        let causes = self.causes.iter().map(|cause| RebalanceCause {
            reason: cause.reason.name().into(),
            client_reason: cause.client_reason.clone(),
            timeout_ms: cause.timeout_ms().unwrap_or(0),
            member_id: cause.member.id.clone(),
            instance_id: cause.member.instance_id.clone(),
            client_id: cause.member.client_id.clone(),
            client_host: cause.member.host.clone(),
        });
        let age_ms = now - self.began;
        GroupRebalance {
            age_ms,
            duration_ms: if is_complete { self.duration_ms } else { age_ms },
            is_complete,
            epoch: self.epoch,
            members: i32::try_from(self.members).unwrap_or(i32::MAX),
            other_causes: i32::try_from(self.other_causes).unwrap_or(i32::MAX),
            causes: causes.collect(),
            awaited: None,
        }
    }

    fn size(&self) -> usize {
        size_of::<Rebalance>() + self.causes.iter().map(Cause::size).sum::<usize>()
    }
}

/// The completed rebalances by group. If the budget is used up, the group that has been calm for longest is forgotten.
#[derive(Default)]
pub struct Histories {
    by_group: BTreeMap<Arc<str>, History>,
    by_last_use: BTreeMap<u64, Arc<str>>,
    uses: u64,
    bytes: usize,
}

#[derive(Default)]
struct History {
    /// The oldest comes first.
    rebalances: VecDeque<Rebalance>,
    total: u64,
    last_use: u64,
}

impl History {
    fn size(&self, group: &str) -> usize {
        BYTES_PER_GROUP + group.len() + self.rebalances.iter().map(Rebalance::size).sum::<usize>()
    }
}

impl Histories {
    /// Counts a rebalance, and keeps it if it was completed.
    pub fn count(&mut self, group: &str, completed: Option<Rebalance>) {
        let mut history = self.take(group).unwrap_or_default();
        if completed.is_some() && history.rebalances.len() == MAX_REBALANCES_PER_GROUP {
            history.rebalances.pop_front();
        }
        history.rebalances.extend(completed);
        history.total += 1;
        self.uses += 1;
        history.last_use = self.uses;
        self.bytes += history.size(group);
        let group = Arc::<str>::from(group);
        self.by_last_use.insert(self.uses, group.clone());
        self.by_group.insert(group, history);
        while self.bytes > MAX_BYTES
            && let Some((_, calmest)) = self.by_last_use.pop_first()
        {
            self.forget(&calmest);
        }
    }

    pub fn forget(&mut self, group: &str) {
        self.take(group);
    }

    fn take(&mut self, group: &str) -> Option<History> {
        let history = self.by_group.remove(group)?;
        self.by_last_use.remove(&history.last_use);
        self.bytes -= history.size(group);
        Some(history)
    }

    /// The oldest comes first.
    pub fn of(&self, group: &str) -> impl DoubleEndedIterator<Item = &Rebalance> {
        let history = self.by_group.get(group);
        history.into_iter().flat_map(|history| &history.rebalances)
    }

    pub fn totals(&self) -> impl Iterator<Item = (&str, u64)> {
        self.by_group.iter().map(|(group, history)| (&**group, history.total))
    }
}
