//! A member with the classic protocol, which gives up all its partitions before each rebalance.

use crate::members::{GROUP_ID, Member, REBALANCE_MS, SESSION_MS};
use crate::topics::NUMBERS;
use bytes::Bytes;
use ottla_messages::Message;
use ottla_messages::consumer_protocol_assignment::{ConsumerProtocolAssignment, TopicPartition};
use ottla_messages::consumer_protocol_subscription::ConsumerProtocolSubscription;
use ottla_messages::heartbeat_request::HeartbeatRequest;
use ottla_messages::heartbeat_response::HeartbeatResponse;
use ottla_messages::join_group_request::{JoinGroupRequest, JoinGroupRequestProtocol};
use ottla_messages::join_group_response::JoinGroupResponse;
use ottla_messages::leave_group_request::LeaveGroupRequest;
use ottla_messages::leave_group_response::LeaveGroupResponse;
use ottla_messages::sync_group_request::{SyncGroupRequest, SyncGroupRequestAssignment};
use ottla_messages::sync_group_response::SyncGroupResponse;
use ottla_messages::wire::Reader;
use ottla_messages::writer::Writer;
use ottla_system::simulated::random;
use ottla_types::ErrorCode;
use std::io;

/// Joins if necessary. Returns the error code, or `None` without a response.
pub async fn heartbeat(member: &mut Member, coordinator: i32) -> Option<i16> {
    let code = if member.epoch == 0 {
        join(member, coordinator).await?
    } else {
        let request = HeartbeatRequest {
            group_id: GROUP_ID.into(),
            generation_id: member.epoch,
            member_id: member.id.clone(),
            group_instance_id: member.instance.clone(),
        };
        let answer: HeartbeatResponse = member.client.ask(coordinator, &request, 4).await.ok()?;
        answer.error_code
    };
    match ErrorCode::from_code(code) {
        ErrorCode::UnknownMemberId | ErrorCode::FencedInstanceId => {
            member.id.clear();
            member.prepare_to_join();
        }
        ErrorCode::RebalanceInProgress | ErrorCode::IllegalGeneration => member.prepare_to_join(),
        _ => {}
    }
    Some(code)
}

async fn join(member: &mut Member, coordinator: i32) -> Option<i16> {
    let request = JoinGroupRequest {
        group_id: GROUP_ID.into(),
        session_timeout_ms: SESSION_MS,
        rebalance_timeout_ms: REBALANCE_MS,
        member_id: member.id.clone(),
        group_instance_id: member.instance.clone(),
        protocol_type: "consumer".into(),
        protocols: vec![JoinGroupRequestProtocol {
            name: "random".into(),
            metadata: encode(&ConsumerProtocolSubscription {
                topics: vec![NUMBERS.name.into()],
                ..Default::default()
            }),
        }],
        ..Default::default()
    };
    let joined: JoinGroupResponse = member.client.ask(coordinator, &request, 9).await.ok()?;
    if [0, ErrorCode::MemberIdRequired.code()].contains(&joined.error_code) {
        member.id = joined.member_id.clone();
    }
    if joined.error_code != 0 {
        return Some(joined.error_code);
    }
    let request = SyncGroupRequest {
        group_id: GROUP_ID.into(),
        generation_id: joined.generation_id,
        member_id: member.id.clone(),
        group_instance_id: member.instance.clone(),
        assignments: assign_at_random(&joined),
        ..Default::default()
    };
    let synced: SyncGroupResponse = member.client.ask(coordinator, &request, 4).await.ok()?;
    if synced.error_code == 0 {
        member.epoch = joined.generation_id;
        let mut reader = Reader::new(synced.assignment);
        // A member that the leader has left out gets no bytes.
        let assignment = reader
            .i16()
            .and_then(|version| ConsumerProtocolAssignment::decode(&mut reader, version));
        let topics = assignment.unwrap_or_default().assigned_partitions;
        member.assign(topics.into_iter().flat_map(|topic| topic.partitions));
    }
    Some(synced.error_code)
}

/// Empty unless this member is the leader.
fn assign_at_random(joined: &JoinGroupResponse) -> Vec<SyncGroupRequestAssignment> {
    if joined.members.is_empty() || joined.skip_assignment {
        return Vec::new();
    }
    let mut shares = vec![Vec::new(); joined.members.len()];
    for index in 0..NUMBERS.partitions {
        shares[random::below(joined.members.len() as u64) as usize].push(index);
    }
    let assignments = joined.members.iter().zip(shares).map(|(member, partitions)| {
        let topic = NUMBERS.name.into();
        SyncGroupRequestAssignment {
            member_id: member.member_id.clone(),
            assignment: encode(&ConsumerProtocolAssignment {
                assigned_partitions: vec![TopicPartition { topic, partitions }],
                user_data: None,
            }),
        }
    });
    assignments.collect()
}

fn encode(message: &impl Message) -> Bytes {
    let mut writer = Writer::with_capacity(64);
    writer.i16(0);
    message.encode(&mut writer, 0);
    writer.into_bytes().expect("a small message")
}

pub async fn leave(mut member: Member, coordinator: i32) {
    let request = LeaveGroupRequest {
        group_id: GROUP_ID.into(),
        member_id: member.id,
        ..Default::default()
    };
    // If this fails, the session times out.
    let _: io::Result<LeaveGroupResponse> = member.client.ask(coordinator, &request, 2).await;
}
