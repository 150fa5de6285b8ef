//! Members leave the group: by themselves, after a timeout, or temporarily.

use crate::group::consumer::{Changes, ConsumerGroup, Downgrade, Note, Outcome, Timer};
use crate::group::membership::{LEAVE_FOR_NOW, Refusal};
use crate::group::records::Record;
use crate::metadata::CoordinatorInputs;
use compact_str::CompactString;
use ottla_messages::consumer_group_heartbeat_request::ConsumerGroupHeartbeatRequest;
use ottla_messages::consumer_group_heartbeat_response::ConsumerGroupHeartbeatResponse;
use ottla_types::ErrorCode;
use ottla_types::clock::Uptime;
use std::collections::{BTreeMap, BTreeSet};

impl ConsumerGroup {
    /// Handles a heartbeat with a negative epoch: the member leaves for good, or a static member leaves until it
    /// restarts.
    pub(super) fn leave(
        &mut self,
        world: &CoordinatorInputs,
        request: &ConsumerGroupHeartbeatRequest,
    ) -> Result<Outcome, Refusal> {
        let id = &request.member_id;
        let member = match &request.instance_id {
            None => self.membership.members.get(id).ok_or_else(|| self.unknown_member(id))?,
            Some(instance) => self.static_member(instance, id)?,
        };
        let changes = if request.member_epoch == LEAVE_FOR_NOW {
            // The session timer keeps running. If the static member returns in time, it gets its partitions back.
            Changes {
                records: vec![self.current_record(id, Some(&member.standing.away()))],
                ..Changes::default()
            }
        } else {
            self.fence(world, id)
        };
        let response = ConsumerGroupHeartbeatResponse {
            member_id: Some(id.clone()),
            member_epoch: request.member_epoch,
            ..Default::default()
        };
        Ok(Outcome { response, changes })
    }

    /// Handles a timer. It may be out of date, and then has no effect.
    pub fn expire(&mut self, world: &CoordinatorInputs, timer: &Timer) -> Changes {
        match timer {
            Timer::Session(id) | Timer::Join(id) | Timer::Sync(id) => self.fence(world, id),
            Timer::Rebalance(id) => {
                // A member that has revoked its partitions has moved to a new epoch. If its epoch is still the same, it
                // is stuck.
                let since = self.soft.revoking_since.remove(id);
                let still = self.membership.members.get(id).map(|member| member.epoch());
                if since.is_some() && since == still {
                    self.fence(world, id)
                } else {
                    Changes::default()
                }
            }
            Timer::Resolve => self.resolve(),
            Timer::Assign => Changes {
                assigns: true,
                ..Changes::default()
            },
        }
    }

    /// Removes a member from the group and increases the group epoch. The remaining members get its partitions with the
    /// next target assignment.
    pub fn fence(&mut self, world: &CoordinatorInputs, id: &CompactString) -> Changes {
        self.fence_all(world, std::slice::from_ref(id))
    }

    /// Removes several members and increases the epoch only once. Unknown ids are ignored.
    pub fn fence_all(&mut self, world: &CoordinatorInputs, ids: &[CompactString]) -> Changes {
        let leaving: BTreeSet<CompactString> = ids
            .iter()
            .filter(|id| self.membership.members.contains_key(*id))
            .cloned()
            .collect();
        let mut changes = Changes::default();
        if leaving.is_empty() {
            return changes;
        }
        if self.downgrades_without(world, &leaving) {
            changes.downgrade = Some(Downgrade {
                leaving,
                joining: None,
                rebalance: true,
            });
            return changes;
        }
        // For each topic, how many subscriptions end with these members.
        let mut less: BTreeMap<&CompactString, usize> = BTreeMap::new();
        let mut patterns: BTreeMap<&CompactString, usize> = BTreeMap::new();
        for member in leaving.iter().filter_map(|id| self.membership.members.get(id)) {
            changes.records.extend(self.member_tombstones(&member.id));
            changes.timers.extend(stopped(&member.id));
            let about = &member.about;
            about
                .topics
                .iter()
                .for_each(|topic| *less.entry(topic).or_default() += 1);
            let regex = about.regex().into_iter();
            regex.for_each(|regex| *patterns.entry(regex).or_default() += 1);
        }
        // With the last member that uses a pattern, the pattern and its matching topics are removed.
        let last = patterns
            .into_iter()
            .filter(|(regex, count)| self.index.members_with(regex) == *count);
        for (regex, _) in last {
            changes.records.push(self.regex_record(regex, None));
            let matched = self.resolved.get(regex).into_iter();
            let matched = matched.flat_map(|resolved| resolved.topics.iter());
            matched.for_each(|topic| *less.entry(topic).or_default() += 1);
        }
        let counts = &self.index.topics;
        let stays = |topic: &CompactString| counts.get(topic).copied() > less.get(topic).copied();
        // If the set of subscribed topics stays the same, the hash does too. Avoid computing it again, because many
        // members may leave one after the other.
        let hash = if self.soft.checked == Some(world.image.offset) && less.keys().all(|topic| stays(topic)) {
            self.membership.metadata_hash
        } else {
            let left = counts.keys().filter(|topic| stays(topic));
            self.soft.hashes.group_hash(&world.image, left)
        };
        changes.notes.push(Note::Checked(world.image.offset));
        let epoch = self.membership.epoch.saturating_add(1);
        changes.records.push(self.epoch_record(epoch, hash));
        // An empty group has nothing to assign. Without a timestamp, the assignment interval does not delay the next
        // member (KAFKA-20442).
        if leaving.len() == self.membership.members.len() {
            changes.records.push(self.target_record(Some((epoch, 0))));
        }
        changes
    }

    /// Stops all timers of the group.
    pub fn stopped_timers(&self) -> impl Iterator<Item = (Timer, Option<Uptime>)> {
        let own = [Timer::Resolve, Timer::Assign].map(|timer| (timer, None));
        self.membership.members.keys().flat_map(stopped).chain(own)
    }

    /// Only a group without members may be deleted.
    pub fn delete(&self) -> Result<Vec<Record>, Refusal> {
        if self.is_empty() {
            Ok(self.tombstones())
        } else {
            Err(Refusal::new(ErrorCode::NonEmptyGroup, ErrorCode::NonEmptyGroup.text()))
        }
    }
}

/// The entries that stop all four timers of a member.
fn stopped(member: &CompactString) -> [(Timer, Option<Uptime>); 4] {
    [Timer::Session, Timer::Rebalance, Timer::Join, Timer::Sync].map(|timer| (timer(member.clone()), None))
}
