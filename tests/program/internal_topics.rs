//! Settings of internal topics that were made for a larger cluster.

use crate::support::{Start, TestFolder};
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
