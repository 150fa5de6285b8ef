//! Consumer groups survive `kill -9` of their coordinator: after the restart it continues where it was.

use crate::support::client::{Client, frame};
use crate::support::groups::{commit_request, join_request};
use crate::support::waiting::wait_for;
use crate::support::{Broker, Start, TestFolder};
use ottla_messages::consumer_group_heartbeat_request as beat;
use ottla_messages::consumer_group_heartbeat_request::ConsumerGroupHeartbeatRequest;
use ottla_messages::consumer_group_heartbeat_response::{Assignment, ConsumerGroupHeartbeatResponse};
use ottla_messages::describe_groups_request::DescribeGroupsRequest;
use ottla_messages::describe_groups_response::DescribeGroupsResponse;
use ottla_messages::heartbeat_request::HeartbeatRequest;
use ottla_messages::heartbeat_response::HeartbeatResponse;
use ottla_messages::join_group_request::{JoinGroupRequest, JoinGroupRequestProtocol};
use ottla_messages::join_group_response::JoinGroupResponse;
use ottla_messages::offset_commit_request::OffsetCommitRequest;
use ottla_messages::offset_commit_response::OffsetCommitResponse;
use ottla_messages::offset_fetch_request::OffsetFetchRequest;
use ottla_messages::offset_fetch_response::OffsetFetchResponse;
use ottla_messages::sync_group_request::{SyncGroupRequest, SyncGroupRequestAssignment};
use ottla_messages::sync_group_response::SyncGroupResponse;
use std::fmt::Debug;
use std::io::Write;
use std::net::TcpStream;

const GROUP: &str = "g";
const TOPIC: &str = "t";
const PARTITIONS: i32 = 4;
const MEMBER_ID_REQUIRED: i16 = 79;

fn start(folder: &TestFolder) -> (Broker, Client) {
    let broker = Start::on(folder.path())
        .set("group.initial.rebalance.delay.ms", "0")
        .start();
    let client = broker.client();
    (broker, client)
}

/// Starts a broker with the topic and with `__consumer_offsets`. The coordinator may still be loading.
fn start_with_topic(folder: &TestFolder) -> (Broker, Client) {
    let (broker, mut client) = start(folder);
    assert_eq!(client.create_topic(TOPIC, PARTITIONS, &[]).unwrap(), 0);
    assert_eq!(client.create_topic("__consumer_offsets", 2, &[]).unwrap(), 0);
    (broker, client)
}

/// Repeats a request until the coordinator is available on this broker and has loaded the group.
#[track_caller]
fn once_there<A: Debug>(ask: impl FnMut() -> A, error: impl Fn(&A) -> i16) -> A {
    wait_for(ask, |answer| !(14..=16).contains(&error(answer)))
}

/// Joins the group. Returns the member id and the generation.
fn join(client: &mut Client) -> (String, i32) {
    let mut request = join_request(GROUP, 60_000);
    loop {
        let answer = || client.call::<_, JoinGroupResponse>(9, &request).unwrap();
        let answer = once_there(answer, |answer| answer.error_code);
        request.member_id = answer.member_id.clone();
        match answer.error_code {
            MEMBER_ID_REQUIRED => {}
            error => {
                assert_eq!(error, 0);
                return (answer.member_id.into(), answer.generation_id);
            }
        }
    }
}

fn sync(client: &mut Client, member: &str, generation_id: i32) {
    let request = SyncGroupRequest {
        group_id: GROUP.into(),
        generation_id,
        member_id: member.into(),
        protocol_type: Some("consumer".into()),
        protocol_name: Some("range".into()),
        assignments: vec![SyncGroupRequestAssignment {
            member_id: member.into(),
            assignment: vec![7; 20].into(),
        }],
        ..SyncGroupRequest::default()
    };
    let answer: SyncGroupResponse = client.call(5, &request).unwrap();
    assert_eq!((answer.error_code, &answer.assignment[..]), (0, &[7; 20][..]));
}

fn commit(client: &mut Client, member: &str, epoch: i32, offset: i64) -> i16 {
    let request = OffsetCommitRequest {
        generation_id_or_member_epoch: epoch,
        member_id: member.into(),
        ..commit_request(1, offset)
    };
    let answer: OffsetCommitResponse = client.call(9, &request).unwrap();
    answer.topics[0].partitions[0].error_code
}

fn committed(client: &mut Client) -> i64 {
    let request = OffsetFetchRequest {
        group_id: GROUP.into(),
        topics: None,
        ..OffsetFetchRequest::default()
    };
    let answer = || client.call::<_, OffsetFetchResponse>(5, &request).unwrap();
    let answer = once_there(answer, |answer| answer.error_code);
    assert_eq!(answer.error_code, 0);
    answer.topics[0].partitions[0].committed_offset
}

#[test]
fn a_classic_group_member_keeps_its_generation_after_a_broker_crash() {
    let folder = TestFolder::make();
    let (broker, mut client) = start_with_topic(&folder);
    let (member, generation) = join(&mut client);
    sync(&mut client, &member, generation);
    assert_eq!(commit(&mut client, &member, generation, 5), 0);
    broker.kill();

    let (_broker, mut client) = start(&folder);
    let heartbeat = |generation_id| HeartbeatRequest {
        group_id: GROUP.into(),
        generation_id,
        member_id: member.as_str().into(),
        ..HeartbeatRequest::default()
    };
    let beat = |client: &mut Client, generation| {
        let answer = || client.call::<_, HeartbeatResponse>(4, &heartbeat(generation)).unwrap();
        once_there(answer, |answer| answer.error_code).error_code
    };
    assert_eq!(beat(&mut client, generation), 0);
    // While the group is loading, every heartbeat succeeds. The fetched offset shows that loading is complete.
    assert_eq!(committed(&mut client), 5);
    assert_eq!(beat(&mut client, generation), 0);
    assert_eq!(beat(&mut client, generation - 1), 22, "of another generation");
    assert_eq!(commit(&mut client, &member, generation, 6), 0);
    assert_eq!(committed(&mut client), 6);
}

#[test]
fn a_consumer_group_member_keeps_its_epoch_after_a_broker_crash() {
    let folder = TestFolder::make();
    let (broker, mut client) = start_with_topic(&folder);
    let mut request = ConsumerGroupHeartbeatRequest {
        group_id: GROUP.into(),
        member_id: "member".into(),
        rebalance_timeout_ms: 60_000,
        subscribed_topic_names: Some(vec![TOPIC.into()]),
        topic_partitions: Some(Vec::new()),
        ..ConsumerGroupHeartbeatRequest::default()
    };
    let beat = |client: &mut Client, request: &ConsumerGroupHeartbeatRequest| {
        let answer = || client.call::<_, ConsumerGroupHeartbeatResponse>(1, request).unwrap();
        once_there(answer, |answer| answer.error_code)
    };
    let joined = beat(&mut client, &request);
    assert_eq!(joined.error_code, 0);
    let assigned = joined.assignment.unwrap();
    assert_eq!(assigned.topic_partitions[0].partitions.len(), PARTITIONS as usize);
    assert_eq!(commit(&mut client, "member", joined.member_epoch, 5), 0);
    broker.kill();

    let (_broker, mut client) = start(&folder);
    request.member_epoch = joined.member_epoch;
    request.topic_partitions = Some(owned(&assigned));
    let first = beat(&mut client, &request);
    assert_eq!((first.error_code, first.member_epoch), (0, joined.member_epoch));
    let given = first.assignment.as_ref().unwrap_or(&assigned);
    assert_eq!(given, &assigned, "what it has it keeps");
    request.member_epoch += 1;
    assert_eq!(beat(&mut client, &request).error_code, 110, "an epoch that never was");
    assert_eq!(commit(&mut client, "member", joined.member_epoch, 6), 0);
    assert_eq!(committed(&mut client), 6);
}

fn owned(assigned: &Assignment) -> Vec<beat::TopicPartitions> {
    let topics = assigned.topic_partitions.iter().map(|topic| beat::TopicPartitions {
        topic_id: topic.topic_id,
        partitions: topic.partitions.clone(),
    });
    topics.collect()
}

#[test]
fn groups_become_empty_after_ten_thousand_members_disconnect_while_joining() {
    const WAVES: usize = 20;
    const MEMBERS: usize = 500;
    let folder = TestFolder::make();
    let broker = Start::on(folder.path())
        .set("group.min.session.timeout.ms", "100")
        .set("group.initial.rebalance.delay.ms", "100")
        // If the accept queue is full, the kernel retries after a second, which would slow the test down.
        .set("socket.listen.backlog.size", "1000")
        .start();
    let mut client = broker.client();
    assert_eq!(client.create_topic(TOPIC, PARTITIONS, &[]).unwrap(), 0);
    assert_eq!(client.create_topic("__consumer_offsets", 2, &[]).unwrap(), 0);
    once_there(|| commit(&mut client, "", -1, 0), |error| *error);
    for wave in 0..WAVES {
        let request = JoinGroupRequest {
            protocols: vec![JoinGroupRequestProtocol::default()],
            ..join_request(&format!("doomed-{wave}"), 500)
        };
        let join = frame(&request, 3, 1);
        let connect = |_| TcpStream::connect(broker.address()).unwrap();
        let members: Vec<TcpStream> = (0..MEMBERS).map(connect).collect();
        // The broker processes a request even if the client disconnects right after sending it.
        members.iter().for_each(|mut member| member.write_all(&join).unwrap());
        drop(members);
        assert_eq!(commit(&mut client, "", -1, wave as i64), 0);
    }
    let groups = DescribeGroupsRequest {
        groups: (0..WAVES).map(|wave| format!("doomed-{wave}").into()).collect(),
        ..DescribeGroupsRequest::default()
    };
    let describe = || client.call::<_, DescribeGroupsResponse>(5, &groups).unwrap();
    wait_for(describe, |told| {
        told.groups.iter().all(|group| group.group_state == "Empty")
    });
}
