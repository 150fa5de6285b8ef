//! A member with the classic protocol, eager or cooperative.

use crate::members::{GROUP_ID, Member, Protocol, REBALANCE_MS, SESSION_MS};
use crate::topics::NUMBERS;
use bytes::Bytes;
use ottla_messages::Message;
use ottla_messages::consumer_protocol_assignment::{ConsumerProtocolAssignment, TopicPartition};
use ottla_messages::consumer_protocol_subscription::{self as subscription, ConsumerProtocolSubscription};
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
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The first version of subscriptions that has the owned partitions.
const EMBEDDED_VERSION: i16 = 1;

/// Joins if necessary. Returns the error code, or `None` without a response.
pub async fn heartbeat(member: &mut Member, coordinator: i32) -> Option<i16> {
    let code = if member.epoch == 0 || member.must_rejoin {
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
        ErrorCode::RebalanceInProgress if member.protocol == Protocol::Cooperative => member.must_rejoin = true,
        ErrorCode::RebalanceInProgress | ErrorCode::IllegalGeneration => member.prepare_to_join(),
        _ => {}
    }
    Some(code)
}

async fn join(member: &mut Member, coordinator: i32) -> Option<i16> {
    let reported: Vec<i32> = member.owned.keys().copied().collect();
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
                owned_partitions: vec![subscription::TopicPartition {
                    topic: NUMBERS.name.into(),
                    partitions: reported.clone(),
                }],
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
    // A consumer group accepts a member that it has removed like a new one, without an error. So the member gives up
    // its partitions if its session may have expired, as librdkafka does.
    if Instant::now() >= member.session_end {
        member.owned.clear();
    }
    // The application calls `poll` again later. Meanwhile the group may begin another rebalance, or be upgraded.
    sleep(Duration::from_millis(random::below(500))).await;
    let request = SyncGroupRequest {
        group_id: GROUP_ID.into(),
        generation_id: joined.generation_id,
        member_id: member.id.clone(),
        group_instance_id: member.instance.clone(),
        assignments: assign(member.protocol, &joined),
        ..Default::default()
    };
    let synced: SyncGroupResponse = member.client.ask(coordinator, &request, 4).await.ok()?;
    if synced.error_code == 0 {
        member.epoch = joined.generation_id;
        let topics = decode::<ConsumerProtocolAssignment>(synced.assignment).assigned_partitions;
        member.assign(topics.into_iter().flat_map(|topic| topic.partitions));
        // Another member gets a revoked partition only in the next rebalance.
        member.must_rejoin = reported.iter().any(|index| !member.owned.contains_key(index));
    }
    Some(synced.error_code)
}

/// Empty unless this member is the leader. A partition that moves is left out until its owner has revoked it.
fn assign(protocol: Protocol, joined: &JoinGroupResponse) -> Vec<SyncGroupRequestAssignment> {
    if joined.members.is_empty() || joined.skip_assignment {
        return Vec::new();
    }
    let mut shares = vec![Vec::new(); joined.members.len()];
    for index in 0..NUMBERS.partitions {
        let next_owner = match protocol {
            // Each move causes another rebalance, which must arrive at the same result.
            Protocol::Cooperative => index as usize % shares.len(),
            _ => random::below(shares.len() as u64) as usize,
        };
        let mut others = joined
            .members
            .iter()
            .enumerate()
            .filter(|(place, _)| *place != next_owner);
        let is_moving = others.any(|(_, other)| {
            let owned = decode::<ConsumerProtocolSubscription>(other.metadata.clone()).owned_partitions;
            owned.iter().any(|topic| topic.partitions.contains(&index))
        });
        if !is_moving {
            shares[next_owner].push(index);
        }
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
    writer.i16(EMBEDDED_VERSION);
    message.encode(&mut writer, EMBEDDED_VERSION);
    writer.into_bytes().expect("a small message")
}

/// Returns an empty message for no bytes, which a member gets if the leader has left it out.
fn decode<M: Message + Default>(bytes: Bytes) -> M {
    let mut reader = Reader::new(bytes);
    let message = reader.i16().and_then(|version| M::decode(&mut reader, version));
    message.unwrap_or_default()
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
