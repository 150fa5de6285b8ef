//! What the log and the metrics say about a share group and its members.

use crate::group::rebalances::{MemberSummary, Reason};
use crate::group::share::ShareGroup;
use crate::group::summary::{GroupKind, GroupSummary};
use compact_str::CompactString;
use ottla_messages::share_group_member_metadata_value::ShareGroupMemberMetadataValue;

impl ShareGroup {
    pub(in crate::group) fn summary(&self) -> GroupSummary {
        self.membership.summary(GroupKind::Share)
    }

    pub(in crate::group) fn is_settled(&self) -> bool {
        self.member_behind().is_none()
    }

    pub(in crate::group) fn awaited_member(&self) -> Option<MemberSummary> {
        self.member_summary(self.member_behind()?)
    }

    fn member_behind(&self) -> Option<&CompactString> {
        let mut members = self.membership.members.iter();
        let behind = members.find(|(_, member)| member.epoch != self.membership.epoch);
        behind.map(|(id, _)| id)
    }

    pub(in crate::group) fn member_summary(&self, id: &str) -> Option<MemberSummary> {
        Some(summary_of(id, &self.membership.members.get(id)?.metadata))
    }

    /// What a record that is not applied yet changes about a member.
    pub(in crate::group) fn change_of_member(
        &self,
        id: &str,
        now: &ShareGroupMemberMetadataValue,
    ) -> (Reason, MemberSummary) {
        let reason = match self.membership.members.get(id).map(|member| &member.metadata) {
            None => Reason::Joined,
            Some(before) if before.subscribed_topic_names != now.subscribed_topic_names => Reason::SubscriptionChanged,
            Some(_) => Reason::MemberChanged,
        };
        (reason, summary_of(id, now))
    }

    /// Why the group gets an epoch with this hash, if its members are the same.
    pub(in crate::group) fn reason_for_epoch(&self, metadata_hash: i64) -> Reason {
        if metadata_hash == self.membership.metadata_hash {
            Reason::PartitionsReady
        } else {
            Reason::TopicsChanged
        }
    }
}

fn summary_of(id: &str, about: &ShareGroupMemberMetadataValue) -> MemberSummary {
    MemberSummary::new(id, None, &about.client_id, &about.client_host)
}
