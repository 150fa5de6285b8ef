//! What the log and the metrics say about a streams group and its members.

use crate::group::rebalances::{MemberSummary, Reason};
use crate::group::streams::StreamsGroup;
use crate::group::summary::{GroupKind, GroupSummary};
use ottla_messages::streams_group_member_metadata_value::StreamsGroupMemberMetadataValue;

impl StreamsGroup {
    pub(in crate::group) fn summary(&self) -> GroupSummary {
        self.membership.summary(GroupKind::Streams)
    }

    pub(in crate::group) fn is_settled(&self) -> bool {
        self.membership.is_settled()
    }

    pub(in crate::group) fn awaited_member(&self) -> Option<MemberSummary> {
        self.member_summary(&self.membership.awaited_member()?.id)
    }

    pub(in crate::group) fn member_summary(&self, id: &str) -> Option<MemberSummary> {
        Some(summary_of(id, &self.membership.members.get(id)?.about))
    }

    /// What a record that is not applied yet changes about a member.
    pub(in crate::group) fn change_of_member(
        &self,
        id: &str,
        now: &StreamsGroupMemberMetadataValue,
    ) -> (Reason, MemberSummary) {
        let is_known = self.membership.members.contains_key(id);
        let reason = if is_known {
            Reason::MemberChanged
        } else {
            Reason::Joined
        };
        (reason, summary_of(id, now))
    }

    /// Why the group gets an epoch with this hash, if its members are the same.
    pub(in crate::group) fn reason_for_epoch(&self, metadata_hash: i64) -> Reason {
        if metadata_hash == self.membership.metadata_hash {
            Reason::ConfigChanged
        } else {
            Reason::TopicsChanged
        }
    }
}

fn summary_of(id: &str, about: &StreamsGroupMemberMetadataValue) -> MemberSummary {
    MemberSummary {
        rebalance_timeout_ms: about.rebalance_timeout_ms,
        ..MemberSummary::new(id, about.instance_id.as_deref(), &about.client_id, &about.client_host)
    }
}
