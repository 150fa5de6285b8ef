//! Test helpers: the requests of members and tools to a group coordinator.

use crate::group::{Client, Command, Groups, Reply, Stability, VisibleTopics, answer_to_commit};
use crate::machine::Ticket;
use crate::metadata::driver;
use bytes::Bytes;
use compact_str::CompactString;
use ottla_messages::heartbeat_request::HeartbeatRequest;
use ottla_messages::join_group_request::{JoinGroupRequest, JoinGroupRequestProtocol};
use ottla_messages::join_group_response::JoinGroupResponse;
use ottla_messages::leave_group_request::{LeaveGroupRequest, MemberIdentity};
use ottla_messages::leave_group_response::LeaveGroupResponse;
use ottla_messages::offset_commit_request::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_messages::offset_commit_response::OffsetCommitResponse;
use ottla_messages::offset_fetch_request::OffsetFetchRequestGroup;
use ottla_messages::sync_group_request::{SyncGroupRequest, SyncGroupRequestAssignment};
use ottla_messages::sync_group_response::SyncGroupResponse;
use ottla_types::{ErrorCode, Uuid};
use std::sync::Arc;

pub const SESSION_MS: i64 = 10_000;
pub const REBALANCE_MS: i64 = 60_000;
pub const INITIAL_DELAY_MS: i64 = 3_000;

pub type Driver = driver::Driver<Groups>;

impl Driver {
    pub fn fresh(&mut self) -> Uuid {
        Uuid(u128::from(self.fresh_number()).to_be_bytes())
    }

    pub fn join_with(&mut self, version: i16, request: JoinGroupRequest) -> Ticket {
        let fresh = self.fresh();
        self.ask(Command::Join(client(version), request, fresh))
    }

    pub fn joined(&mut self, ticket: Ticket) -> JoinGroupResponse {
        match self.answers.remove(&ticket) {
            Some(Reply::Join(response)) => response,
            _ => panic!("{ticket:?} has no answer to its join"),
        }
    }

    /// A new member of group `g`. It has its member id and waits for the JoinGroup response.
    pub fn arrive(&mut self) -> (CompactString, Ticket) {
        let first = self.join_with(5, join("", None));
        let id = self.joined(first).member_id;
        let second = self.join_with(5, join(&id, None));
        (id, second)
    }

    pub fn sync(&mut self, id: &str, generation: i32, assignments: &[(&str, &'static str)]) -> Ticket {
        let request = SyncGroupRequest {
            group_id: "g".into(),
            generation_id: generation,
            member_id: id.into(),
            assignments: assignments
                .iter()
                .map(|(id, text)| SyncGroupRequestAssignment {
                    member_id: (*id).into(),
                    assignment: Bytes::from_static(text.as_bytes()),
                })
                .collect(),
            ..Default::default()
        };
        self.ask(Command::Sync(client(3), request))
    }

    pub fn synced(&mut self, ticket: Ticket) -> SyncGroupResponse {
        match self.answers.remove(&ticket) {
            Some(Reply::Sync(response)) => response,
            _ => panic!("{ticket:?} has no answer to its sync"),
        }
    }

    pub fn heartbeat(&mut self, id: &str, generation: i32) -> ErrorCode {
        self.heartbeat_of(id, generation, None)
    }

    pub fn heartbeat_of(&mut self, id: &str, generation: i32, instance: Option<&str>) -> ErrorCode {
        let request = HeartbeatRequest {
            group_id: "g".into(),
            generation_id: generation,
            member_id: id.into(),
            group_instance_id: instance.map(CompactString::from),
        };
        match self.run(Command::Heartbeat(client(4), request)) {
            Reply::Heartbeat(response) => ErrorCode::from_code(response.error_code),
            _ => panic!("not a heartbeat"),
        }
    }

    pub fn leave(&mut self, version: i16, members: &[(&str, Option<&str>)]) -> LeaveGroupResponse {
        let request = LeaveGroupRequest {
            group_id: "g".into(),
            member_id: members.first().map(|(id, _)| (*id).into()).unwrap_or_default(),
            members: members
                .iter()
                .map(|(id, instance)| MemberIdentity {
                    member_id: (*id).into(),
                    group_instance_id: instance.map(CompactString::from),
                    reason: None,
                })
                .collect(),
        };
        match self.run(Command::Leave(client(version), request)) {
            Reply::Leave(response) => response,
            _ => panic!("not a goodbye"),
        }
    }

    pub fn commit(&mut self, member: &str, generation: i32, offset: i64) -> ErrorCode {
        self.commit_with(9, commit(member, generation, offset))
    }

    pub fn commit_with(&mut self, version: i16, request: OffsetCommitRequest) -> ErrorCode {
        let response = self.answer_to_commit(version, request);
        ErrorCode::from_code(response.topics[0].partitions[0].error_code)
    }

    pub fn answer_to_commit(&mut self, version: i16, request: OffsetCommitRequest) -> OffsetCommitResponse {
        let request = Arc::new(request);
        let Reply::Commit(judged) = self.run(Command::Commit(client(version), request.clone())) else {
            panic!("not a commit");
        };
        answer_to_commit(&self.world.config, &request, judged)
    }

    /// All offsets of group `g`.
    pub fn offsets(&mut self) -> Vec<(CompactString, i32, i64)> {
        let request = OffsetFetchRequestGroup {
            group_id: "g".into(),
            topics: None,
            ..Default::default()
        };
        let Reply::FetchOffsets(response) = self.run(Command::FetchOffsets(request, Stability::Any)) else {
            panic!("not a fetch");
        };
        let mut offsets = Vec::new();
        for topic in response.topics {
            let of = |partition: &ottla_messages::offset_fetch_response::OffsetFetchResponsePartitions| {
                (
                    topic.name.clone(),
                    partition.partition_index,
                    partition.committed_offset,
                )
            };
            offsets.extend(topic.partitions.iter().map(of));
        }
        offsets
    }

    pub fn state(&mut self) -> CompactString {
        match self.run(Command::Describe(client(5), "g".into())) {
            Reply::Describe(group) => group.group_state,
            _ => panic!("not a description"),
        }
    }

    /// Makes a stable group `g` with this number of members in generation 1. The leader comes first.
    pub fn stable(&mut self, members: usize) -> Vec<CompactString> {
        let arrived: Vec<(CompactString, Ticket)> = (0..members).map(|_| self.arrive()).collect();
        self.sleep(INITIAL_DELAY_MS * 2);
        let mut ids: Vec<CompactString> = arrived.iter().map(|(id, _)| id.clone()).collect();
        let mut leader = CompactString::default();
        for (_, ticket) in arrived {
            let response = self.joined(ticket);
            assert_eq!(response.generation_id, 1);
            leader = response.leader;
        }
        ids.sort_by_key(|id| *id != leader);
        let tickets: Vec<Ticket> = ids.iter().rev().map(|id| self.sync(id, 1, &[(id, "mine")])).collect();
        for ticket in tickets {
            assert_eq!(self.synced(ticket).error_code, 0);
        }
        assert_eq!(self.state(), "Stable");
        ids
    }
}

pub fn client(version: i16) -> Client {
    Client {
        version,
        id: "app".into(),
        host: "/127.0.0.1".into(),
        port: 0,
        visible: VisibleTopics::default(),
    }
}

pub fn join(member: &str, instance: Option<&str>) -> JoinGroupRequest {
    JoinGroupRequest {
        group_id: "g".into(),
        session_timeout_ms: SESSION_MS as i32,
        rebalance_timeout_ms: REBALANCE_MS as i32,
        member_id: member.into(),
        group_instance_id: instance.map(CompactString::from),
        protocol_type: "consumer".into(),
        protocols: protocols(&["range"], "t"),
        ..Default::default()
    }
}

/// Protocols with these names, all with a subscription to the topic.
pub fn protocols(names: &[&str], topic: &str) -> Vec<JoinGroupRequestProtocol> {
    let metadata = [
        &[0, 1, 0, 0, 0, 1, 0, topic.len() as u8],
        topic.as_bytes(),
        &[255; 4],
        &[0; 4],
    ]
    .concat();
    let protocol = |name: &&str| JoinGroupRequestProtocol {
        name: (*name).into(),
        metadata: Bytes::from(metadata.clone()),
    };
    names.iter().map(protocol).collect()
}

pub fn commit(member: &str, generation: i32, offset: i64) -> OffsetCommitRequest {
    OffsetCommitRequest {
        group_id: "g".into(),
        generation_id_or_member_epoch: generation,
        member_id: member.into(),
        topics: vec![OffsetCommitRequestTopic {
            name: "t".into(),
            partitions: vec![OffsetCommitRequestPartition {
                committed_offset: offset,
                ..Default::default()
            }],
            ..Default::default()
        }],
        ..Default::default()
    }
}
