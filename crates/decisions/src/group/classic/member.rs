//! A member of a classic group.

use crate::machine::Ticket;
use bytes::Bytes;
use compact_str::CompactString;
use ottla_messages::describe_groups_response::DescribedGroupMember;
use ottla_messages::group_metadata_value::MemberMetadata;
use ottla_messages::join_group_request::JoinGroupRequestProtocol;
use std::collections::HashSet;

/// A protocol that a member supports. For a consumer it is an assignor.
#[derive(Clone, Debug, PartialEq)]
pub struct Protocol {
    pub name: CompactString,
    /// Passed on to the leader as it is. For a consumer it contains the subscription.
    pub metadata: Bytes,
}

/// Copies the protocols and drops duplicate names. A slice instead of a copy would keep the whole request in memory.
pub fn protocols_of(protocols: &[JoinGroupRequestProtocol]) -> Vec<Protocol> {
    let mut seen = HashSet::new();
    let first = protocols.iter().filter(|protocol| seen.insert(&protocol.name));
    let copied = first.map(|protocol| Protocol {
        name: protocol.name.clone(),
        metadata: Bytes::copy_from_slice(&protocol.metadata),
    });
    copied.collect()
}

/// A JoinGroup request that waits for its response, and the version in which to answer it.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct PendingJoin {
    pub ticket: Ticket,
    pub version: i16,
}

/// A member of a classic group: what it sent with its last JoinGroup, its assignment, and its requests that wait.
#[derive(Clone, Debug)]
pub struct Member {
    pub id: CompactString,
    /// The `group.instance.id` of a static member (KIP-345); `None` for a dynamic member.
    pub instance: Option<CompactString>,
    pub client_id: CompactString,
    pub client_host: CompactString,
    /// How long the member may take to join again in a rebalance. Java's consumer sends its `max.poll.interval.ms`.
    pub rebalance_timeout_ms: i32,
    /// The member is removed if it sends no heartbeat for this long.
    pub session_timeout_ms: i32,
    /// In the member's order of preference.
    pub protocols: Vec<Protocol>,
    /// The member's part of the leader's assignment, as the leader encoded it. Empty if it has none.
    pub assignment: Bytes,
    /// The member's JoinGroup request, while it waits for the join phase to end.
    pub joining: Option<PendingJoin>,
    /// The member's SyncGroup request, while it waits for the leader's assignment.
    pub syncing: Option<Ticket>,
    /// The member has not received a JoinGroup response yet, so it cannot send heartbeats.
    pub is_new: bool,
}

impl Member {
    /// Restores a member from the group's record. Of its protocols, the record has only the selected one.
    pub fn loaded(value: &MemberMetadata, protocol: &str) -> Member {
        // Version 0 of the record has no rebalance timeout.
        let rebalance_timeout_ms = match value.rebalance_timeout {
            -1 => value.session_timeout,
            timeout => timeout,
        };
        Member {
            id: value.member_id.clone(),
            instance: value.group_instance_id.clone(),
            client_id: value.client_id.clone(),
            client_host: value.client_host.clone(),
            rebalance_timeout_ms,
            session_timeout_ms: value.session_timeout,
            protocols: vec![Protocol {
                name: protocol.into(),
                metadata: Bytes::copy_from_slice(&value.subscription),
            }],
            assignment: Bytes::copy_from_slice(&value.assignment),
            joining: None,
            syncing: None,
            is_new: false,
        }
    }

    /// The member's metadata for this protocol; empty if it does not support the protocol.
    pub fn metadata(&self, protocol: &str) -> Bytes {
        let known = self.protocols.iter().find(|known| known.name == protocol);
        known.map(|known| known.metadata.clone()).unwrap_or_default()
    }

    /// The names of the member's protocols, the preferred one first.
    pub fn names(&self) -> impl Iterator<Item = &CompactString> {
        self.protocols.iter().map(|protocol| &protocol.name)
    }

    /// Whether the member waits for a response, which proves that it is alive. A new member does not count: its
    /// client may have restarted in the meantime and joined under another id.
    pub fn is_waiting(&self) -> bool {
        !self.is_new && (self.joining.is_some() || self.syncing.is_some())
    }

    /// The member's entry in the group's record. `protocol` is the one that the group has selected.
    pub fn record(&self, protocol: &str) -> MemberMetadata {
        MemberMetadata {
            member_id: self.id.clone(),
            group_instance_id: self.instance.clone(),
            client_id: self.client_id.clone(),
            client_host: self.client_host.clone(),
            rebalance_timeout: self.rebalance_timeout_ms,
            session_timeout: self.session_timeout_ms,
            subscription: self.metadata(protocol),
            assignment: self.assignment.clone(),
        }
    }

    /// The member as DescribeGroups shows it. `protocol` is `None` unless the group is stable, and then neither
    /// metadata nor assignment is shown, because both may be outdated (KAFKA-21648).
    pub fn described(&self, protocol: Option<&str>) -> DescribedGroupMember {
        DescribedGroupMember {
            member_id: self.id.clone(),
            group_instance_id: self.instance.clone(),
            client_id: self.client_id.clone(),
            client_host: self.client_host.clone(),
            member_metadata: protocol.map(|name| self.metadata(name)).unwrap_or_default(),
            member_assignment: protocol.map(|_| self.assignment.clone()).unwrap_or_default(),
        }
    }
}
