//! Changes of a group that cannot be written are refused without a change of state.

use crate::group::consumer::testing::{Cluster, beat, join};
use crate::group::testing::{Driver, client};
use crate::group::{Command, Reply};
use ottla_messages::consumer_group_heartbeat_request::ConsumerGroupHeartbeatRequest;
use ottla_messages::consumer_group_heartbeat_response::ConsumerGroupHeartbeatResponse;
use ottla_types::ErrorCode;
use std::sync::Arc;

fn send(driver: &mut Driver, request: ConsumerGroupHeartbeatRequest) -> ConsumerGroupHeartbeatResponse {
    match driver.run(Command::ConsumerHeartbeat(client(1), request, None)) {
        Reply::ConsumerHeartbeat(response) => response,
        _ => panic!("not a heartbeat"),
    }
}

fn by_pattern(member: &str, regex: &str) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest {
        subscribed_topic_names: None,
        subscribed_topic_regex: Some(regex.into()),
        ..join(member, &[])
    }
}

/// Number of partitions that were assigned to the member.
fn given(response: &ConsumerGroupHeartbeatResponse) -> Option<usize> {
    let assignment = response.assignment.as_ref()?;
    Some(
        assignment
            .topic_partitions
            .iter()
            .map(|topic| topic.partitions.len())
            .sum(),
    )
}

#[test]
fn regex_subscriptions_stay_active_after_a_heartbeat_that_is_too_large() {
    let mut driver = Driver::with(&[("group.consumer.assignment.interval.ms", "0")]);
    let mut cluster = Cluster::default();
    let topic = cluster.topic("foo-1", 1);
    driver.world.image = Arc::new(cluster.image());
    send(&mut driver, by_pattern("a", "foo-.*"));
    driver.sleep(20_000);
    let epoch = send(&mut driver, beat("a", 1)).member_epoch;
    assert_eq!(epoch, 2);

    cluster.partition(topic, 1, &[1]);
    driver.world.image = Arc::new(cluster.image());
    let names = (0..60_000).map(|number| format!("a-name-of-a-topic-{number}").into());
    let large = ConsumerGroupHeartbeatRequest {
        subscribed_topic_names: Some(names.collect()),
        ..by_pattern("b", "bar-.*")
    };
    let refused = send(&mut driver, large);
    assert_eq!(refused.error_code, ErrorCode::UnknownServerError.code());

    let grown = send(&mut driver, beat("a", 2));
    assert_eq!(
        (grown.member_epoch, given(&grown)),
        (3, Some(2)),
        "the new partition is noticed"
    );
    cluster.topic("foo-2", 1);
    driver.world.image = Arc::new(cluster.image());
    send(&mut driver, beat("a", 3));
    driver.sleep(1);
    let more = send(&mut driver, beat("a", 3));
    assert_eq!(
        (more.member_epoch, given(&more)),
        (4, Some(3)),
        "and so is the new topic"
    );
}

#[test]
fn many_resolved_regular_expressions_are_written_in_several_batches() {
    let mut driver = Driver::with(&[
        ("group.consumer.assignment.interval.ms", "0"),
        ("message.max.bytes", "20000"),
    ]);
    let mut cluster = Cluster::default();
    for number in 0..200 {
        cluster.topic(&format!("topic-{number}"), 1);
    }
    driver.world.image = Arc::new(cluster.image());
    for number in 0..20 {
        let pattern = format!("(topic-.*){{1,{}}}", number + 1);
        assert_eq!(
            send(&mut driver, by_pattern(&format!("m{number}"), &pattern)).error_code,
            0
        );
    }
    assert_eq!(send(&mut driver, beat("m0", 1)).member_epoch, 1);
    driver.sleep(1);
    let answer = send(&mut driver, beat("m0", 1));
    assert_eq!(
        (answer.member_epoch, given(&answer)),
        (2, Some(10)),
        "one rebalance for all of them"
    );
}

/// All members have different subscriptions, so the assignment takes long. It is computed in the background, and may
/// take several batches.
#[test]
fn large_groups_compute_their_target_assignment_in_the_background() {
    let at_once = ("group.consumer.assignment.interval.ms", "0");
    let mut driver = Driver::with(&[at_once]);
    let mut cluster = Cluster::default();
    let names: Vec<String> = (0..200).map(|number| format!("t{number}")).collect();
    for name in &names {
        cluster.topic(name, 1);
    }
    driver.world.image = Arc::new(cluster.image());
    let members: Vec<String> = (0..150).map(|number| format!("m{number:03}")).collect();
    let mut epochs = Vec::new();
    let mut sizes = vec![0; members.len()];
    for (place, member) in members.iter().enumerate() {
        let wanted: Vec<&str> = names.iter().skip(place % 3).map(String::as_str).collect();
        let answer = send(&mut driver, join(member, &wanted));
        assert_eq!(answer.error_code, 0);
        epochs.push(answer.member_epoch);
    }
    driver.world.config = Driver::with(&[at_once, ("message.max.bytes", "4000")]).world.config;
    for _ in 0..3 {
        driver.sleep(1);
        for (place, member) in members.iter().enumerate() {
            let request = ConsumerGroupHeartbeatRequest {
                topic_partitions: Some(Vec::new()),
                ..beat(member, epochs[place])
            };
            let answer = send(&mut driver, request);
            assert_eq!(answer.error_code, 0, "{:?}", answer.error_message);
            epochs[place] = answer.member_epoch;
            sizes[place] = given(&answer).unwrap_or(sizes[place]);
        }
    }
    assert_eq!(sizes.iter().sum::<usize>(), 200, "{sizes:?}");
    assert!(sizes.iter().all(|size| (1..=2).contains(size)), "{sizes:?}");
}

#[test]
fn with_too_few_replicas_in_sync_a_heartbeat_writes_nothing_but_keeps_the_session() {
    let mut driver = Driver::with(&[("group.consumer.assignment.interval.ms", "0")]);
    let mut cluster = Cluster::default();
    let topic = cluster.topic("foo", 1);
    driver.world.image = Arc::new(cluster.image());
    let epoch = send(&mut driver, join("a", &["foo"])).member_epoch;
    cluster.partition(topic, 1, &[1]);
    (driver.world.image, driver.world.is_writable) = (Arc::new(cluster.image()), false);
    for _ in 0..10 {
        let refused = send(&mut driver, beat("a", epoch));
        assert_eq!(refused.error_code, ErrorCode::CoordinatorNotAvailable.code());
        driver.sleep(20_000);
    }
    driver.world.is_writable = true;
    assert_eq!(given(&send(&mut driver, beat("a", epoch))), Some(2));
}
