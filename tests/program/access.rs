//! Checks that clients without rights can neither learn nor change anything, with any request and on any listener.

use crate::support::certificates::{Authority, connect};
use crate::support::client::{Client, fetch_request};
use crate::support::groups::join_request;
use crate::support::log::plain_batch;
use crate::support::transactional::Producer;
use crate::support::users::AUTHORIZER;
use crate::support::{Start, TestFolder, free_address, http, roles, users};
use bytes::Bytes;
use ottla_client::client::requests;
use ottla_messages::Message;
use ottla_messages::consumer_group_heartbeat_request::ConsumerGroupHeartbeatRequest;
use ottla_messages::consumer_group_heartbeat_response::ConsumerGroupHeartbeatResponse;
use ottla_messages::consumer_protocol_subscription::ConsumerProtocolSubscription;
use ottla_messages::delete_acls_request::{DeleteAclsFilter, DeleteAclsRequest};
use ottla_messages::delete_acls_response::DeleteAclsResponse;
use ottla_messages::fetch_request::FetchRequest;
use ottla_messages::fetch_response::FetchResponse;
use ottla_messages::find_coordinator_request::FindCoordinatorRequest;
use ottla_messages::find_coordinator_response::FindCoordinatorResponse;
use ottla_messages::join_group_response::JoinGroupResponse;
use ottla_messages::list_offsets_request::ListOffsetsRequest;
use ottla_messages::list_offsets_response::ListOffsetsResponse;
use ottla_messages::sync_group_request::SyncGroupRequest;
use ottla_messages::sync_group_response::SyncGroupResponse;
use ottla_node::api::APIS;
use ottla_types::ErrorCode;
use protocol_tests::codec::decode;
use protocol_tests::declarations::Declarations;
use protocol_tests::sample::{Plan, fill};
use serde_json::Value;
use std::io::Write;

/// Requests that need no authorization: versions, logins, and the client's own metrics.
const OPEN: [i16; 5] = [17, 18, 36, 71, 72];
/// Error codes of missing rights: for topics, groups, the cluster and transactional ids, and for delegation tokens,
/// which anonymous clients can never use.
const DENIED: [i64; 6] = [29, 30, 31, 53, 64, 65];
/// Errors for invalid requests. The test generates its requests from the declarations, so many are invalid.
const SENSELESS: [i64; 3] = [35, 42, 100];

/// Whether a response refuses the request or is empty.
fn denies(answer: &Value) -> bool {
    let codes = codes(answer);
    let refuses = |code: &i64| DENIED.contains(code) || SENSELESS.contains(code);
    if codes.iter().any(refuses) {
        codes.iter().all(|code| *code == 0 || refuses(code))
    } else {
        is_empty(answer)
    }
}

fn codes(value: &Value) -> Vec<i64> {
    match value {
        Value::Object(fields) => {
            let own = fields.iter().filter(|(name, _)| name.ends_with("error_code"));
            let own: Vec<i64> = own.filter_map(|(_, code)| code.as_i64()).collect();
            own.into_iter().chain(fields.values().flat_map(codes)).collect()
        }
        Value::Array(elements) => elements.iter().flat_map(codes).collect(),
        _ => Vec::new(),
    }
}

/// Whether an answer has no content. Metadata always lists the brokers, and some answers repeat parts of the request.
fn is_empty(answer: &Value) -> bool {
    let lists = answer.as_object().into_iter().flatten();
    let mut lists =
        lists.filter(|(name, _)| !["brokers", "node_endpoints", "unknown_state_filters"].contains(&name.as_str()));
    lists.all(|(_, value)| value.as_array().is_none_or(Vec::is_empty))
}

fn ask_everything(address: (&str, u16), controller: bool) -> Vec<String> {
    let declarations = Declarations::load();
    let mut served = Vec::new();
    for api in APIS
        .iter()
        .filter(|api| api.is_on(controller) && !OPEN.contains(&api.key))
    {
        let request = declarations.request(api.key);
        let version = api.advertised.1;
        let plan = Plan {
            list: ("", ""),
            elements: 1,
            distinct: false,
        };
        let mut client = Client::connect(address).unwrap();
        client.stream.write_all(&fill(request, version, plan)).unwrap();
        // A closed connection reveals nothing either.
        let Ok(frame) = client.read_frame() else { continue };
        let header = if request.is_flexible(version) { 5 } else { 4 };
        let name = request.name.strip_suffix("Request").unwrap();
        let answer = declarations.get(&format!("{name}Response"));
        let answer = decode(answer, version, &frame[header..]).unwrap();
        if !denies(&answer) {
            served.push(format!("{name} {version}: {answer}"));
        }
    }
    served
}

#[test]
fn a_broker_whose_authorizer_allows_nothing_serves_nothing() {
    let folder = TestFolder::make();
    let broker = Start::on(folder.path())
        .set("authorizer.class.name", AUTHORIZER)
        .start();
    let served = ask_everything(broker.address(), false);
    assert!(served.is_empty(), "\n{}", served.join("\n"));
}

#[test]
fn altering_controller_loggers_requires_cluster_action() {
    let folder = TestFolder::make();
    roles::format(folder.path(), 100, roles::CLUSTER, &["controller"]);
    let login = "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"admin\" \
                 password=\"admin-secret\" user_admin=\"admin-secret\" user_alice=\"alice-secret\";";
    let controller = roles::controller(folder.path())
        .set("listener.security.protocol.map", "CONTROLLER:SASL_PLAINTEXT")
        .set("sasl.enabled.mechanisms", "PLAIN")
        .set("sasl.mechanism.controller.protocol", "PLAIN")
        .set("listener.name.controller.plain.sasl.jaas.config", login)
        .set("authorizer.class.name", AUTHORIZER)
        .set("super.users", "User:admin")
        .start();
    let [mut admin, mut alice] = ["admin", "alice"].map(|user| users::come(controller.address(), user));
    let (logger, alter_configs, cluster_action) = (8, 11, 9);
    for (operation, expected) in [(alter_configs, 31), (cluster_action, 0)] {
        admin.allow("alice", operation, (4, "kafka-cluster"));
        let answer = alice.set_config(logger, "100", "kafka", "INFO").unwrap();
        assert_eq!(answer, expected, "{operation}");
    }
}

#[test]
fn a_controller_whose_authorizer_allows_nothing_serves_nothing() {
    let folder = TestFolder::make();
    roles::format(folder.path(), 100, roles::CLUSTER, &["controller"]);
    let controller = roles::controller(folder.path());
    let controller = controller.set("authorizer.class.name", AUTHORIZER).start();
    let served = ask_everything(controller.address(), true);
    assert!(served.is_empty(), "\n{}", served.join("\n"));
}

#[test]
fn a_broker_with_invalid_super_users_does_not_start() {
    let folder = TestFolder::make();
    let start = Start::on(folder.path()).set("authorizer.class.name", AUTHORIZER);
    let ended = start.set("super.users", "User:a;admin").run();
    let said = String::from_utf8_lossy(&ended.stderr).into_owned();
    assert!(!ended.status.success() && said.contains("super.users"), "{said}");
}

const READ: i8 = 3;
const WRITE: i8 = 4;
const DESCRIBE: i8 = 8;
const TOPIC: i8 = 2;
const GROUP: i8 = 3;
const BROKER: i8 = 4;
const TRANSACTIONAL_ID: i8 = 5;
/// The topic with the committed offsets.
const OFFSETS: &str = "__consumer_offsets";
const TOPIC_DENIED: i16 = 29;
const CLUSTER_DENIED: i16 = 31;

#[test]
fn http_requests_do_not_get_the_permissions_of_the_broker() {
    let folder = TestFolder::make();
    let authority = Authority::new("authority");
    let own = authority.sign("broker", &["localhost", "127.0.0.1"]);
    let address = free_address();
    let broker = authority
        .broker(&folder.join("data"), &own.save(&folder, "broker.pem"))
        .argument("--http")
        .argument(&address)
        .set("ssl.client.auth", "required")
        .set("authorizer.class.name", AUTHORIZER)
        .set("super.users", "User:CN=broker,O=Ottla")
        .start();
    let mut client = connect(broker.port, &authority, Some(&own)).unwrap();
    client.create_ready_topic("t", 1, &[]);
    client.append("t", 0, plain_batch("a-secret", 1, 10));
    for path in ["/api/messages?topic=t", "/api/topic?topic=t", "/api/cluster"] {
        let (status, body) = http::get(&address, path);
        assert_eq!(status, 403, "{path}: {body}");
    }
}

#[test]
fn config_changes_without_rights_do_not_make_the_broker_read_files() {
    let folder = TestFolder::make();
    let authority = Authority::new("authority");
    let own = authority.sign("broker", &["localhost"]).save(&folder, "broker.pem");
    let broker = authority
        .broker(&folder.join("data"), &own)
        .set("authorizer.class.name", AUTHORIZER)
        .set("super.users", "User:CN=broker,O=Ottla")
        .start();
    let mut stranger = connect(broker.port, &authority, None).unwrap();
    for path in ["/etc/hostname", "/there/is/no/such/file", &own] {
        let location = "listener.name.ssl.ssl.keystore.location";
        let error = stranger.set_config(BROKER, "1", location, path).unwrap();
        assert_eq!(error, CLUSTER_DENIED, "{path}");
    }
}

fn await_coordinator(client: &mut Client, group: &str) {
    let asked = FindCoordinatorRequest {
        coordinator_keys: vec![group.into()],
        ..FindCoordinatorRequest::default()
    };
    let find = || -> FindCoordinatorResponse { client.call(4, &asked).unwrap() };
    let mut found = std::iter::repeat_with(find).map(|found| found.coordinators[0].error_code);
    assert!(found.any(|error| error == 0));
}

#[test]
fn a_regex_subscription_matches_only_topics_that_the_member_may_describe() {
    let folder = TestFolder::make();
    let broker = users::broker(folder.path()).start();
    let mut admin = users::come(broker.address(), "admin");
    for topic in ["open", "hidden"] {
        assert_eq!(admin.create_topic(topic, 1, &[]).unwrap(), 0);
    }
    let topics = admin.await_leaders().unwrap().topics;
    let open = topics.iter().find(|topic| topic.name.as_deref() == Some("open"));
    assert!(open.is_some());
    admin.allow("alice", READ, (GROUP, "g"));
    admin.allow("alice", DESCRIBE, (TOPIC, "open"));
    let mut alice = users::come(broker.address(), "alice");
    await_coordinator(&mut alice, "g");
    let mut request = ConsumerGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: "member".into(),
        rebalance_timeout_ms: 10_000,
        subscribed_topic_regex: Some("open|hidden".into()),
        topic_partitions: Some(Vec::new()),
        ..ConsumerGroupHeartbeatRequest::default()
    };
    let assigned = loop {
        let answer: ConsumerGroupHeartbeatResponse = alice.call(1, &request).unwrap();
        // The coordinator may still be loading.
        if [14, 15, 16].contains(&answer.error_code) {
            continue;
        }
        assert_eq!(answer.error_code, 0, "{:?}", answer.error_message);
        request.member_epoch = answer.member_epoch;
        let assigned = answer.assignment.map(|assignment| assignment.topic_partitions);
        if let Some(assigned) = assigned.filter(|assigned| !assigned.is_empty()) {
            break assigned;
        }
    };
    assert_eq!(assigned.len(), 1, "{assigned:?}");
}

fn fetch_in_session(client: &mut Client, mut request: FetchRequest, id: i32, epoch: i32) -> FetchResponse {
    (request.session_id, request.session_epoch) = (id, epoch);
    client.call(12, &request).unwrap()
}

#[test]
fn a_fetch_session_can_only_be_used_by_the_user_that_began_it() {
    let folder = TestFolder::make();
    let broker = users::broker(folder.path()).start();
    let mut admin = users::come(broker.address(), "admin");
    admin.create_ready_topic("hidden", 1, &[]);
    let id = fetch_in_session(&mut admin, fetch_request("hidden", 0, 0), 0, 0).session_id;
    assert!(id > 0);
    let mut bob = users::come(broker.address(), "bob");
    for epoch in [1, 0, -1] {
        let told = fetch_in_session(&mut bob, FetchRequest::default(), id, epoch);
        assert!(told.responses.is_empty(), "{epoch}: {told:?}");
    }
    let goes_on = fetch_in_session(&mut admin, FetchRequest::default(), id, 1);
    assert_eq!((goes_on.error_code, goes_on.session_id), (0, id));
}

#[test]
fn no_fetch_session_contains_a_partition_that_is_denied_or_unknown() {
    let folder = TestFolder::make();
    let broker = users::broker(folder.path()).start();
    let mut admin = users::come(broker.address(), "admin");
    for topic in ["open", "hidden"] {
        assert_eq!(admin.create_topic(topic, 1, &[]).unwrap(), 0);
    }
    admin.await_leaders().unwrap();
    admin.allow("alice", READ, (TOPIC, "open"));
    let mut alice = users::come(broker.address(), "alice");
    let without_partitions = fetch_in_session(&mut alice, FetchRequest::default(), 0, 0);
    assert_eq!(without_partitions.session_id, 0);
    let unknown = ErrorCode::UnknownTopicOrPartition.code();
    for (topic, partition, error) in [("hidden", 0, TOPIC_DENIED), ("open", 1, unknown)] {
        let mut both = fetch_request("open", 0, 0);
        both.topics.extend(fetch_request(topic, partition, 0).topics);
        assert_eq!(fetch_in_session(&mut alice, both, 0, 0).session_id, 0);

        let id = fetch_in_session(&mut alice, fetch_request("open", 0, 0), 0, 0).session_id;
        let added = fetch_in_session(&mut alice, fetch_request(topic, partition, 0), id, 1);
        assert_eq!((added.error_code, added.session_id), (0, 0));
        assert_eq!(added.responses[0].partitions[0].error_code, error);
        let next = fetch_in_session(&mut alice, FetchRequest::default(), id, 2);
        assert_eq!(next.error_code, ErrorCode::FetchSessionIdNotFound.code());
    }
}

#[test]
fn listing_offsets_as_a_replica_requires_cluster_action_instead_of_describe() {
    const CLUSTER_ACTION: i8 = 9;
    const CLUSTER: i8 = 4;
    let folder = TestFolder::make();
    let broker = users::broker(folder.path()).start();
    let mut admin = users::come(broker.address(), "admin");
    admin.create_ready_topic("t", 1, &[]);
    admin.allow("alice", DESCRIBE, (TOPIC, "t"));
    admin.allow("bob", CLUSTER_ACTION, (CLUSTER, "kafka-cluster"));
    for (replica_id, allowed) in [(-1, "alice"), (-2, "bob"), (2, "bob")] {
        let request = ListOffsetsRequest {
            replica_id,
            ..requests::list_offsets_of("t", [(0, -1)], -1)
        };
        for user in ["alice", "bob"] {
            let response: ListOffsetsResponse = users::come(broker.address(), user).call(7, &request).unwrap();
            let expected = if user == allowed { 0 } else { TOPIC_DENIED };
            let actual = response.topics[0].partitions[0].error_code;
            assert_eq!(actual, expected, "{user} as replica {replica_id}");
        }
    }
}

#[test]
fn a_waiting_fetch_is_denied_after_its_acl_is_removed() {
    let folder = TestFolder::make();
    let broker = users::broker(folder.path()).start();
    let mut admin = users::come(broker.address(), "admin");
    admin.create_ready_topic("t", 1, &[]);
    admin.allow("alice", READ, (TOPIC, "t"));
    let mut alice = users::come(broker.address(), "alice");
    assert_eq!(alice.fetch("t", 0, 0).unwrap().error_code, 0);
    let waiting = FetchRequest {
        min_bytes: 1,
        max_wait_ms: 600_000,
        ..fetch_request("t", 0, 0)
    };
    let id = alice.ask(11, &waiting).unwrap();
    let filter = DeleteAclsFilter {
        resource_type_filter: TOPIC,
        resource_name_filter: None,
        principal_filter: None,
        host_filter: None,
        operation: 1,
        permission_type: 1,
        ..DeleteAclsFilter::default()
    };
    // The broker has started to process the Fetch once it has answered this many other requests.
    (0..50).for_each(|_| drop(admin.metadata().unwrap()));
    let removed: DeleteAclsResponse = admin.call(3, &DeleteAclsRequest { filters: vec![filter] }).unwrap();
    assert_eq!(removed.filter_results[0].matching_acls.len(), 1);
    admin.append("t", 0, plain_batch("late", 1, 10));
    let answer: FetchResponse = alice.answer(11, id).unwrap();
    assert_eq!(answer.responses[0].partitions[0].error_code, TOPIC_DENIED);
}

/// Subscription of a consumer in the classic protocol.
fn wanting(topic: &str) -> Bytes {
    let wanted = ConsumerProtocolSubscription {
        topics: vec![topic.into()],
        ..ConsumerProtocolSubscription::default()
    };
    let mut said = vec![0, 1];
    said.extend_from_slice(&wanted.to_bytes(1));
    said.into()
}

#[test]
fn a_classic_group_member_cannot_find_out_whether_a_hidden_topic_exists() {
    let folder = TestFolder::make();
    let broker = users::broker(folder.path())
        .set("group.consumer.migration.policy", "bidirectional")
        .set("group.consumer.assignment.interval.ms", "0")
        .start();
    let mut admin = users::come(broker.address(), "admin");
    for topic in ["open", "hidden"] {
        assert_eq!(admin.create_topic(topic, 2, &[]).unwrap(), 0);
    }
    admin.await_leaders().unwrap();
    admin.allow("alice", READ, (GROUP, "g"));
    admin.allow("alice", DESCRIBE, (TOPIC, "open"));
    let mut alice = users::come(broker.address(), "alice");
    // The first member uses the new protocol, so that the broker assigns the partitions.
    let first = ConsumerGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: "member".into(),
        rebalance_timeout_ms: 10_000,
        subscribed_topic_names: Some(Vec::new()),
        topic_partitions: Some(Vec::new()),
        ..ConsumerGroupHeartbeatRequest::default()
    };
    await_coordinator(&mut alice, "g");
    while alice
        .call::<_, ConsumerGroupHeartbeatResponse>(1, &first)
        .unwrap()
        .error_code
        != 0
    {}
    let mut assigned = |topic: &str| {
        let mut join = join_request("g", 30_000);
        join.protocols[0].metadata = wanting(topic);
        let named: JoinGroupResponse = alice.call(9, &join).unwrap();
        join.member_id = named.member_id;
        let joined: JoinGroupResponse = alice.call(9, &join).unwrap();
        assert_eq!(joined.error_code, 0);
        let sync = SyncGroupRequest {
            group_id: "g".into(),
            generation_id: joined.generation_id,
            member_id: join.member_id,
            protocol_type: Some("consumer".into()),
            protocol_name: Some("range".into()),
            ..SyncGroupRequest::default()
        };
        let synced: SyncGroupResponse = alice.call(5, &sync).unwrap();
        assert_eq!(synced.error_code, 0);
        synced.assignment
    };
    let names = |assignment: &[u8], topic: &str| assignment.windows(topic.len()).any(|part| part == topic.as_bytes());
    assert!(names(&assigned("open"), "open"));
    assert_eq!(assigned("hidden"), assigned("missing"));
}

#[test]
fn transaction_markers_are_not_written_to_topics_without_write_permission() {
    let folder = TestFolder::make();
    let broker = users::broker(folder.path())
        .set("offsets.topic.num.partitions", "1")
        .start();
    let mut admin = users::come(broker.address(), "admin");
    for topic in ["own", "hidden"] {
        assert_eq!(admin.create_topic(topic, 1, &[]).unwrap(), 0);
    }
    await_coordinator(&mut admin, "g");
    admin.await_leaders().unwrap();
    admin.allow("alice", WRITE, (TRANSACTIONAL_ID, "t"));
    for topic in ["own", OFFSETS] {
        admin.allow("alice", WRITE, (TOPIC, topic));
    }
    let mut alice = users::come(broker.address(), "alice");
    let mut producer = Producer::begin(&mut alice, "t");
    for (topic, error) in [("own", 0), ("hidden", 29), (OFFSETS, 17)] {
        assert_eq!(producer.send(&mut alice, 12, topic, 0).0, error, "{topic}");
    }
    assert_eq!(producer.end(&mut alice, 5, true), 0);
    // InitProducerId returns only after all partitions have the end marker of the last transaction.
    Producer::begin(&mut alice, "t");
    for (topic, end) in [("own", 2), ("hidden", 0), (OFFSETS, 0)] {
        assert_eq!(admin.offset_for(topic, 0, -1).unwrap(), (0, end), "{topic}");
    }
}

#[test]
fn records_of_internal_topics_cannot_be_deleted() {
    let folder = TestFolder::make();
    let broker = Start::on(folder.path()).start();
    let mut client = broker.client();
    await_coordinator(&mut client, "g");
    let policy = client.set_topic_config(OFFSETS, "cleanup.policy", "compact,delete");
    assert_eq!(policy.unwrap(), 0);
    assert_eq!(client.delete_records(OFFSETS, 0, -1).unwrap(), Err(17));
}
