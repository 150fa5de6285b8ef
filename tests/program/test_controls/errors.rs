//! An injected error arrives in each version of each API, and a refused request has no effect.

use crate::streams_groups;
use crate::support::client::{Client, fetch_request, produce_request};
use crate::support::embedded::{Controlled, record, topic_id, write};
use crate::support::groups::coordinator;
use crate::support::waiting::{eventually, wait_until};
use ottla_messages::*;
use serde_json::{Value, json};

/// POLICY_VIOLATION, which no request here gets by itself.
const ERROR: i16 = 44;

/// A value that has defaults in all other fields.
macro_rules! new {
    ($kind:path { $($field:ident: $value:expr),* }) => {{
        let mut new = <$kind>::default();
        $(new.$field = $value;)*
        new
    }};
}

/// A list of one such value. The compiler knows its type from the field of the list.
macro_rules! list {
    ($request:ident $(.$list:ident)+ { $($field:ident: $value:expr),* }) => {
        let mut _item = &mut $request;
        $(_item.$list.push(Default::default()); let _item = &mut _item.$list[0];)+
        $(_item.$field = $value;)*
    };
}

fn check<Q: Request>(broker: &Controlled, mut conditions: Value, request: Q) {
    let api = ottla_node::api::APIS.iter().find(|api| api.key == Q::KEY).unwrap();
    conditions["api"] = std::any::type_name::<Q>()
        .rsplit("::")
        .next()
        .unwrap()
        .trim_end_matches("Request")
        .into();
    // Later versions of this one are for brokers.
    let last = if conditions["api"] == "AddPartitionsToTxn" {
        3
    } else {
        api.advertised.1
    };
    for version in api.advertised.0.max(Q::FIRST_VERSION)..=last {
        let rule = broker.rule(conditions.clone(), json!({"error": ERROR}));
        let response: Q::Answer = broker.client(1).call(version, &request).unwrap();
        assert_eq!(
            (response.first_error(), &broker.get(&rule)["hits"]),
            (Some(ERROR), &json!(1)),
            "{conditions} v{version}"
        );
    }
}

#[test]
#[rustfmt::skip]
fn requests_of_producers_and_consumers_get_errors() {
    let broker = Controlled::single();
    let id = topic_id(&mut broker.client(1));
    let (t0, g, gt0) = (json!({"topic": "t", "partition": 0}), json!({"group": "g"}), json!({"group": "g", "topic": "t", "partition": 0}));
    let x = json!({"transactional_id": "x"});
    macro_rules! check {
        ($conditions:expr, $kind:path { $($field:ident: $value:expr),* } $(, $($list:ident).+ { $($inner:tt)* })*) => {{
            #[allow(unused_mut)]
            let mut request = new!($kind { $($field: $value),* });
            $(list!(request$(.$list)+ { $($inner)* });)*
            check(&broker, $conditions.clone(), request);
        }};
    }
    let mut produce = produce_request(-1, "t", 0, record("a=1"));
    let mut fetch = fetch_request("t", 0, 0);
    (produce.topic_data[0].topic_id, fetch.topics[0].topic_id) = (id, id);
    check(&broker, t0.clone(), produce);
    check(&broker, t0.clone(), fetch);
    let one = || vec![Default::default()];
    check!(t0, list_offsets_request::ListOffsetsRequest {}, topics { name: "t".into(), partitions: one() });
    check!(t0, offset_for_leader_epoch_request::OffsetForLeaderEpochRequest {}, topics { topic: "t".into(), partitions: vec![Default::default()] });
    check!(json!({"topic": "t"}), metadata_request::MetadataRequest { topics: Some(vec![new!(metadata_request::MetadataRequestTopic { name: Some("t".into()) })]) });
    check!(g, find_coordinator_request::FindCoordinatorRequest { key: "g".into(), coordinator_keys: vec!["g".into()] });
    check!(gt0, offset_commit_request::OffsetCommitRequest { group_id: "g".into() }, topics { name: "t".into(), topic_id: id, partitions: vec![Default::default()] });
    let topics = Some(vec![new!(offset_fetch_request::OffsetFetchRequestTopic { name: "t".into(), partition_indexes: vec![0] })]);
    check!(g, offset_fetch_request::OffsetFetchRequest { group_id: "g".into(), topics: topics }, groups { group_id: "g".into() });
    check!(g, join_group_request::JoinGroupRequest { group_id: "g".into() });
    check!(g, sync_group_request::SyncGroupRequest { group_id: "g".into() });
    check!(g, heartbeat_request::HeartbeatRequest { group_id: "g".into() });
    check!(g, leave_group_request::LeaveGroupRequest { group_id: "g".into() });
    check!(g, consumer_group_heartbeat_request::ConsumerGroupHeartbeatRequest { group_id: "g".into() });
    check!(g, share_group_heartbeat_request::ShareGroupHeartbeatRequest { group_id: "g".into() });
    check(&broker, g.clone(), streams_groups::join(Vec::new()));
    check!(gt0, share_fetch_request::ShareFetchRequest { group_id: Some("g".into()), member_id: Some("m".into()) }, topics { topic_id: id, partitions: vec![Default::default()] });
    check!(x, init_producer_id_request::InitProducerIdRequest { transactional_id: Some("x".into()) });
    check!(x, add_partitions_to_txn_request::AddPartitionsToTxnRequest { v3_and_below_transactional_id: "x".into() }, v3_and_below_topics { name: "t".into(), partitions: vec![0] });
    check!(x, add_offsets_to_txn_request::AddOffsetsToTxnRequest { transactional_id: "x".into() });
    check!(gt0, txn_offset_commit_request::TxnOffsetCommitRequest { group_id: "g".into() }, topics { name: "t".into(), topic_id: id, partitions: vec![Default::default()] });
    check!(x, end_txn_request::EndTxnRequest { transactional_id: "x".into() });

    let t = json!({"topic": "t"});
    check!(json!({"topic": "u"}), create_topics_request::CreateTopicsRequest {}, topics { name: "u".into(), num_partitions: 1, replication_factor: 1 });
    check!(t, delete_topics_request::DeleteTopicsRequest { topic_names: vec!["t".into()] }, topics { topic_id: id });
    check!(t, create_partitions_request::CreatePartitionsRequest {}, topics { name: "t".into(), count: 9, assignments: None });
    check!(t, describe_topic_partitions_request::DescribeTopicPartitionsRequest {}, topics { name: "t".into() });
    check!(t, describe_configs_request::DescribeConfigsRequest {}, resources { resource_type: 2, resource_name: "t".into() });
    check!(t, incremental_alter_configs_request::IncrementalAlterConfigsRequest {}, resources { resource_type: 2, resource_name: "t".into() });
    check!(t0, delete_records_request::DeleteRecordsRequest {}, topics { name: "t".into(), partitions: vec![Default::default()] });
    check!(g, describe_groups_request::DescribeGroupsRequest { groups: vec!["g".into()] });
    check!(g, delete_groups_request::DeleteGroupsRequest { groups_names: vec!["g".into()] });
    let topics = broker.client(1).metadata().unwrap().topics;
    assert_eq!(Vec::from_iter(topics.iter().map(|topic| topic.partitions.len())), [2]);
}

#[test]
fn an_error_in_a_share_session_acquires_and_acknowledges_nothing_and_the_session_goes_on() {
    use share_fetch_request::{AcknowledgementBatch, ShareFetchRequest};
    let broker = Controlled::single();
    let mut client = broker.client(1);
    let topic_id = topic_id(&mut client);
    coordinator(&mut client);
    let mut rewind = new!(alter_share_group_offsets_request::AlterShareGroupOffsetsRequest { group_id: "g".into() });
    list!(rewind.topics { topic_name: "t".into(), partitions: vec![Default::default()] });
    wait_until(|| ask(&mut client, 0, &rewind).first_error().is_none());
    let mut request = new!(ShareFetchRequest {
        group_id: Some("g".into()),
        member_id: Some("m".into()),
        max_records: 9,
        batch_size: 9,
        max_wait_ms: 10
    });
    let mut fetch = |acknowledgements: Option<Vec<AcknowledgementBatch>>| {
        request.topics.clear();
        if let Some(batches) = acknowledgements {
            list!(request.topics.partitions { acknowledgement_batches: batches });
            request.topics[0].topic_id = topic_id;
        }
        let response = ask(&mut client, 2, &request);
        request.share_session_epoch += 1;
        assert_eq!(response.error_code, 0);
        let row = response
            .responses
            .into_iter()
            .flat_map(|topic| topic.partitions)
            .next()
            .unwrap_or_default();
        (
            row.error_code,
            row.acknowledge_error_code,
            row.acquired_records.first().map(|records| records.delivery_count),
        )
    };
    let refuse = || {
        broker.rule(
            json!({"api": "ShareFetch", "group": "g", "topic": "t"}),
            json!({"error": ERROR}),
        )
    };
    fetch(Some(Vec::new()));
    write(&mut broker.client(1), "t", &["a=1"]);
    refuse();
    assert_eq!(fetch(None), (ERROR, 0, None));
    assert_eq!(eventually(|| fetch(None).2), 1);
    let accept = || {
        Some(vec![new!(AcknowledgementBatch {
            acknowledge_types: vec![1]
        })])
    };
    refuse();
    assert_eq!(fetch(accept()), (ERROR, ERROR, None));
    assert_eq!(broker.get("/groups/g")["lag"], 1);
    assert_eq!(fetch(accept()), (0, 0, None));
    broker.get("/groups/g?lag=0&wait_ms=60000");
}

fn ask<Q: Request>(client: &mut Client, version: i16, request: &Q) -> Q::Answer {
    client.call(version, request).unwrap()
}
