//! Internal topics: settings that were made for a larger cluster, and who may write to them.

use crate::support::client::{Client, TOPIC};
use crate::support::embedded::connect;
use crate::support::groups::{coordinator, try_commit};
use crate::support::log::plain_batch;
use crate::support::{Start, TestFolder, users};
use ottla_messages::find_coordinator_request::FindCoordinatorRequest;
use ottla_messages::find_coordinator_response::FindCoordinatorResponse;
use ottla_types::ErrorCode;

/// The key type of FindCoordinator, the topic, and the setting for its replicas.
const TOPICS: [(i8, &str, &str); 3] = [
    (0, "__consumer_offsets", "offsets.topic.replication.factor"),
    (1, "__transaction_state", "transaction.state.log.replication.factor"),
    (
        2,
        "__share_group_state",
        "share.coordinator.state.topic.replication.factor",
    ),
];

#[test]
fn a_topic_that_needs_more_brokers_is_logged_once_with_the_remedy() {
    let folder = TestFolder::make();
    let start = Start::on(folder.path());
    let broker = TOPICS
        .iter()
        .fold(start, |start, (.., key)| start.set(key, "3"))
        .start();
    let mut client = broker.client();
    for (key_type, ..) in TOPICS.repeat(5) {
        let request = FindCoordinatorRequest {
            key_type,
            coordinator_keys: vec!["g:AAAAAAAAAAAAAAAAAAAAAg:0".into()],
            ..Default::default()
        };
        let response: FindCoordinatorResponse = client.call(6, &request).unwrap();
        assert_eq!(
            response.coordinators[0].error_code,
            ErrorCode::CoordinatorNotAvailable.code()
        );
    }
    let (_, said) = broker.stop();
    for (_, topic, key) in TOPICS {
        let lines = Vec::from_iter(said.lines().filter(|line| line.contains(topic)));
        let [line] = lines[..] else { panic!("{topic}: {said}") };
        let parts = [" WARN ", "needs 3 brokers", &format!("{key}=1")];
        assert!(parts.iter().all(|part| line.contains(part)), "{line}");
    }
}

/// KafkaJS crashes and restarts its consumer if the first JoinGroup gets COORDINATOR_LOAD_IN_PROGRESS.
#[test]
fn the_first_group_of_a_broker_finds_its_coordinator_loaded() {
    let cluster = ottla::Cluster::builder().topic("t").start().unwrap();
    for _ in 0..20 {
        let mut client = connect(&cluster.bootstrap_servers());
        coordinator(&mut client);
        assert_eq!(try_commit(&mut client, 0), 0);
        cluster.reset().unwrap();
    }
}

#[test]
fn only_brokers_may_write_to_the_metadata_of_tiered_storage() {
    const METADATA: &str = "__remote_log_metadata";
    let (write, cluster_action, cluster) = (4, 9, 4);
    let produce = |client: &mut Client| {
        let response = client.produce(METADATA, 0, plain_batch("forged", 1, 10)).unwrap();
        ErrorCode::from_code(response.error_code)
    };
    let folder = TestFolder::make();
    let broker = users::broker(folder.path()).start();
    let mut admin = users::come(broker.address(), "admin");
    admin.create_ready_topic(METADATA, 1, &[]);
    admin.allow("alice", write, (TOPIC, "*"));
    let mut alice = users::come(broker.address(), "alice");
    assert_eq!(produce(&mut alice), ErrorCode::TopicAuthorizationFailed);
    admin.allow("alice", cluster_action, (cluster, "kafka-cluster"));
    assert_eq!(produce(&mut alice), ErrorCode::None);
    broker.stop();

    let without_acls = Start::on(folder.path()).start();
    assert_eq!(produce(&mut without_acls.client()), ErrorCode::InvalidTopicException);
}
