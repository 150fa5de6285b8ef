//! Finds the causes of rebalances in the records of consumer groups, share groups and streams groups.
//!
//! These groups change only when their records are applied. So the records of a decision, compared with the group,
//! show what it changes, and a request that is refused or changes nothing costs nothing here.

use crate::group::context::CommandContext;
use crate::group::groups::Group;
use crate::group::rebalances::{MemberSummary, Reason};
use crate::group::records::Record;
use crate::group::{Event, Groups};
use compact_str::CompactString;

/// What the records of one decision do to their group.
#[derive(Default)]
struct Difference {
    departed: Vec<MemberSummary>,
    /// The member that has reported something new, and what that is.
    updated: Option<(Reason, MemberSummary)>,
    /// Why the group epoch increases, unless a member explains that.
    new_epoch: Option<Reason>,
}

/// The group whose members or assignment a record changes.
pub fn subject(record: &Record) -> Option<&CompactString> {
    match record {
        Record::ClassicGroup(key, Some(_)) => Some(&key.group),
        Record::ConsumerGroup(key, Some(_)) => Some(&key.group_id),
        Record::ConsumerMember(key, _) => Some(&key.group_id),
        Record::ConsumerCurrent(key, _) => Some(&key.group_id),
        Record::ShareGroup(key, Some(_)) => Some(&key.group_id),
        Record::ShareMember(key, _) => Some(&key.group_id),
        Record::ShareCurrent(key, _) => Some(&key.group_id),
        Record::StreamsGroup(key, Some(_)) => Some(&key.group_id),
        Record::StreamsMember(key, _) => Some(&key.group_id),
        Record::StreamsCurrent(key, _) => Some(&key.group_id),
        _ => None,
    }
}

impl Groups {
    /// Notes the causes in the records of a decision. Returns whether they remove the last members of the group.
    pub(super) fn find_causes(&self, context: &mut CommandContext<'_>, id: &CompactString) -> bool {
        let Some(group) = self.groups.get(id) else {
            return false;
        };
        let mut difference = Difference::default();
        for record in &context.decision.records {
            difference.add(group, record);
        }
        let Difference {
            departed,
            updated,
            new_epoch,
        } = difference;
        match (updated, new_epoch) {
            // Only a static member takes the place of another one.
            (Some((_, member)), Some(_)) if !departed.is_empty() => context.cause(id, Reason::Replaced, member),
            (Some((_, member)), None) if !departed.is_empty() => {
                context.decision.events.push(Event::Replaced(id.clone(), member));
            }
            (Some((Reason::MemberChanged, _)), None) => {}
            (Some((reason, member)), _) => context.cause(id, reason, member),
            (None, _) if !departed.is_empty() => {
                let are_all = departed.len() == group.summary().members;
                departed.into_iter().for_each(|member| context.departure(id, member));
                return are_all;
            }
            (None, Some(reason)) if !group.is_empty() => context.cause(id, reason, MemberSummary::default()),
            (None, _) => {}
        }
        false
    }
}

impl Difference {
    fn add(&mut self, group: &Group, record: &Record) {
        match (group, record) {
            (Group::Consumer(group), Record::ConsumerGroup(_, Some(value))) if value.epoch > group.epoch() => {
                self.new_epoch = Some(Reason::TopicsChanged);
            }
            (Group::Share(group), Record::ShareGroup(_, Some(value))) => {
                self.new_epoch = Some(group.reason_for_epoch(value.metadata_hash));
            }
            (Group::Streams(group), Record::StreamsGroup(_, Some(value))) => {
                self.new_epoch = Some(group.reason_for_epoch(value.metadata_hash));
            }
            (Group::Consumer(group), Record::ConsumerMember(key, value)) => match value {
                Some(value) => self.updated = Some(group.change_of_member(&key.member_id, value)),
                None => self.departed.extend(group.member_summary(&key.member_id)),
            },
            (Group::Share(group), Record::ShareMember(key, value)) => match value {
                Some(value) => self.updated = Some(group.change_of_member(&key.member_id, value)),
                None => self.departed.extend(group.member_summary(&key.member_id)),
            },
            (Group::Streams(group), Record::StreamsMember(key, value)) => match value {
                Some(value) => self.updated = Some(group.change_of_member(&key.member_id, value)),
                None => self.departed.extend(group.member_summary(&key.member_id)),
            },
            _ => {}
        }
    }
}
