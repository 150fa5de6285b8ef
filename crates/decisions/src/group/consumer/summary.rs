//! What the log and the metrics say about a consumer group and its members.

use crate::group::consumer::ConsumerGroup;
use crate::group::consumer::member::MemberInfo;
use crate::group::rebalances::{MemberSummary, Reason};
use crate::group::summary::{GroupKind, GroupSummary};
use ottla_messages::consumer_group_member_metadata_value::ConsumerGroupMemberMetadataValue;

impl ConsumerGroup {
    pub(in crate::group) fn summary(&self) -> GroupSummary {
        self.membership.summary(GroupKind::Consumer)
    }

    pub(in crate::group) fn state_name(&self) -> &'static str {
        self.membership.state().name()
    }

    /// A new pattern increases the epoch only when its topics are known.
    pub(in crate::group) fn is_settled(&self) -> bool {
        !self.soft.is_resolving && self.membership.is_settled()
    }

    pub(in crate::group) fn awaited_member(&self) -> Option<MemberSummary> {
        self.member_summary(&self.membership.awaited_member()?.id)
    }

    pub(in crate::group) fn member_summary(&self, id: &str) -> Option<MemberSummary> {
        Some(summary_of(id, &self.member(id)?.about))
    }

    /// What a record that is not applied yet changes about a member.
    pub(in crate::group) fn change_of_member(
        &self,
        id: &str,
        value: &ConsumerGroupMemberMetadataValue,
    ) -> (Reason, MemberSummary) {
        let now = MemberInfo::from_record(value);
        let reason = match self.member(id).map(|member| &member.about) {
            None => Reason::Joined,
            Some(before) if before.topics != now.topics || before.regex() != now.regex() => Reason::SubscriptionChanged,
            Some(_) => Reason::MemberChanged,
        };
        (reason, summary_of(id, &now))
    }
}

fn summary_of(id: &str, about: &MemberInfo) -> MemberSummary {
    MemberSummary {
        session_timeout_ms: about.classic.as_ref().map_or(0, |classic| classic.session_timeout_ms),
        rebalance_timeout_ms: about.rebalance_timeout_ms,
        ..MemberSummary::new(id, about.instance_id.as_deref(), &about.client_id, &about.client_host)
    }
}
