//! Streams groups on real brokers. Apache Kafka's own tests of them run in `compat/kafka-tests`.

use crate::support::client::Client;
use crate::support::cluster::Cluster;
use crate::support::groups::coordinator;
use crate::support::waiting::{eventually, wait_for};
use crate::support::{Start, TestFolder, tool};
use ottla_messages::streams_group_heartbeat_request::{
    KeyValue, StreamsGroupHeartbeatRequest as Request, Subtopology, TopicInfo, Topology,
};
use ottla_messages::streams_group_heartbeat_response::StreamsGroupHeartbeatResponse as Response;
use ottla_types::ErrorCode;

const NO_DELAY: (&str, &str) = ("group.streams.initial.rebalance.delay.ms", "0");

/// A member of the group `g` that reads the topic `t`, with a store for each of these changelogs.
pub fn join(changelogs: Vec<TopicInfo>) -> Request {
    let subtopologies = vec![Subtopology {
        subtopology_id: "0".into(),
        source_topics: vec!["t".into()],
        state_changelog_topics: changelogs,
        ..Default::default()
    }];
    Request {
        group_id: "g".into(),
        member_id: "first-thread".into(),
        rebalance_timeout_ms: 30_000,
        topology: Some(Topology {
            epoch: 0,
            subtopologies,
        }),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        ..Default::default()
    }
}

fn changelog(name: &str, policy: &str) -> TopicInfo {
    TopicInfo {
        name: name.into(),
        topic_configs: vec![KeyValue {
            key: "cleanup.policy".into(),
            value: policy.into(),
        }],
        ..Default::default()
    }
}

/// Repeats the heartbeat until its response is as expected.
#[track_caller]
pub fn repeat(client: &mut Client, request: &Request, is_expected: impl Fn(&Response) -> bool) -> Response {
    wait_for(|| client.call(0, request).unwrap(), is_expected)
}

pub fn has_tasks(response: &Response) -> bool {
    response.active_tasks.as_ref().is_some_and(|tasks| !tasks.is_empty())
}

#[test]
fn a_broker_has_the_controller_create_internal_topics_and_tells_why_one_failed() {
    let cluster = Cluster::start(&[NO_DELAY, ("offsets.topic.replication.factor", "1")]);
    cluster.create_topic("t", &[2]);
    let mut client = cluster.client(coordinator(&mut cluster.client(1)));
    let request = join(vec![
        changelog("g-good-changelog", "compact"),
        changelog("g-bad-changelog", "nonsense"),
    ]);
    repeat(&mut client, &request, |response| {
        let expected =
            "Internal topics are missing: g-bad-changelog; Creation failed: g-bad-changelog (Invalid value nonsense";
        response
            .status
            .iter()
            .flatten()
            .any(|status| status.status_detail.starts_with(expected))
    });
    // The coordinator sees new metadata a moment before requests do.
    let policy = eventually(|| client.topic_config("g-good-changelog", "cleanup.policy").unwrap());
    assert_eq!(policy, "compact");
    cluster.create_topic("g-bad-changelog", &[1]);
    repeat(&mut client, &request, has_tasks);
}

#[test]
fn a_group_keeps_its_members_while_the_feature_is_switched_off_and_on() {
    let folder = TestFolder::make();
    let broker = Start::on(folder.path()).set(NO_DELAY.0, NO_DELAY.1).start();
    let mut client = broker.client();
    assert_eq!(client.create_topic("t", 2, &[]).unwrap(), 0);
    coordinator(&mut client);
    let joined = repeat(&mut client, &join(Vec::new()), has_tasks);
    let request = Request {
        group_id: "g".into(),
        member_id: joined.member_id,
        member_epoch: joined.member_epoch,
        ..Default::default()
    };
    for (change, expected) in [
        (
            "downgrade --feature streams.version=0 --feature share.version=0",
            ErrorCode::UnsupportedVersion,
        ),
        ("upgrade --release-version 4.3", ErrorCode::None),
    ] {
        let ran = tool::run(&format!(
            "features --bootstrap-server 127.0.0.1:{} {change}",
            broker.port
        ));
        assert_eq!(ran.code, Some(0), "{ran:?}");
        let response: Response = client.call(0, &request).unwrap();
        assert_eq!(response.error_code, expected.code(), "{change}");
    }
    let members = tool::ask(broker.port, "streams-groups --describe --group g --members");
    assert!(
        members.contains("first-thread") && members.contains("ACTIVE: 0:[0,1];"),
        "{members}"
    );
}

#[test]
fn a_heartbeat_of_more_than_a_mebibyte_is_refused() {
    let folder = TestFolder::make();
    let broker = Start::on(folder.path()).start();
    let stores = (0..40_000).map(|number| changelog(&format!("g-{number}-changelog"), "compact"));
    let mut client = broker.client();
    let response: Response = client.call(0, &join(stores.collect())).unwrap();
    assert_eq!(response.error_code, ErrorCode::InvalidRequest.code(), "{response:?}");
}
