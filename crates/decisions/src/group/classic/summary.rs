//! What the log says about a classic group and its members.

use crate::group::classic::member::{Member, Protocol};
use crate::group::classic::subscription::topics_of;
use crate::group::classic::{ClassicGroup, ClassicGroupState};
use crate::group::context::CommandContext;
use crate::group::rebalances::{MemberSummary, Reason};
use crate::group::summary::{GroupKind, GroupSummary};
use crate::metadata::Image;
use std::collections::BTreeSet;

impl ClassicGroup {
    pub(in crate::group) fn summary(&self) -> GroupSummary {
        GroupSummary {
            kind: GroupKind::Classic,
            epoch: self.generation,
            members: self.members.len(),
        }
    }

    pub(in crate::group) fn is_settled(&self) -> bool {
        matches!(self.state, ClassicGroupState::Stable | ClassicGroupState::Empty)
    }

    /// A member that has not joined again, or the leader that has not sent the assignment.
    pub(in crate::group) fn awaited_member(&self) -> Option<MemberSummary> {
        let is_awaited = |member: &&Member| match self.state {
            ClassicGroupState::PreparingRebalance => member.joining.is_none(),
            _ => self.is_leader(&member.id),
        };
        self.members().find(is_awaited).map(summary_of)
    }

    /// Notes a cause of a rebalance. A client that only has a member id is named by that.
    pub(super) fn note_cause(&self, context: &mut CommandContext<'_>, reason: Reason, id: &str) {
        context.cause(&self.id, reason, self.member_summary(id));
    }

    pub(super) fn member_summary(&self, id: &str) -> MemberSummary {
        let known = self.members.get(id);
        known.map_or_else(|| MemberSummary::new(id, None, "", ""), |member| summary_of(member))
    }

    /// Why a member joins again with these protocols, although the group has not asked it to.
    pub(super) fn reason_to_rejoin(&self, image: &Image, id: &str, protocols: &[Protocol]) -> Reason {
        let topics = |protocols: &[Protocol]| topics_of(protocols.first()?.metadata.clone()).map(BTreeSet::from_iter);
        let is_changed = |member: &Member| topics(&member.protocols) != topics(protocols);
        if self.uses_consumer_protocol() && self.members.get(id).is_some_and(|member| is_changed(member)) {
            Reason::SubscriptionChanged
        } else if self
            .partitions
            .is_some_and(|known| known != self.count_partitions(image))
        {
            Reason::TopicsChanged
        } else {
            Reason::Rejoined
        }
    }

    /// The number of partitions of the subscribed topics.
    pub(super) fn count_partitions(&self, image: &Image) -> usize {
        let names = self.topics.iter().flat_map(|topics| topics.iter());
        let topics = names.filter_map(|name| image.topic(name));
        topics.map(|topic| topic.partitions().len()).sum()
    }
}

fn summary_of(member: &Member) -> MemberSummary {
    MemberSummary {
        session_timeout_ms: member.session_timeout_ms,
        rebalance_timeout_ms: member.rebalance_timeout_ms,
        ..MemberSummary::new(
            &member.id,
            member.instance.as_deref(),
            &member.client_id,
            &member.client_host,
        )
    }
}
