use super::*;
use crate::group::consumer::testing as consumer;
use crate::group::testing::{Driver, REBALANCE_MS, SESSION_MS, client, commit, join, protocols};
use crate::group::{Client, Command, Reply};
use crate::metadata::testing::Cluster;
use ottla_messages::consumer_group_heartbeat_request::ConsumerGroupHeartbeatRequest;
use ottla_messages::join_group_request::JoinGroupRequest;
use ottla_messages::leave_group_request::{LeaveGroupRequest, MemberIdentity};
use ottla_messages::share_group_heartbeat_request::ShareGroupHeartbeatRequest;
use std::sync::Arc;

fn coordinator() -> (Driver, Cluster) {
    let mut driver = Driver::with(&[("group.consumer.assignment.interval.ms", "0")]);
    let mut cluster = Cluster::default();
    cluster.topic("t", 2);
    driver.world.image = Arc::new(cluster.image());
    (driver, cluster)
}

/// Takes the events, and returns the causes and the size of each completed rebalance.
fn completed(driver: &mut Driver) -> Vec<(Vec<(Reason, String)>, usize)> {
    driver.sleep(CHECK_AFTER_MS);
    let rebalances = driver.events.drain(..).filter_map(|event| match event {
        Event::Rebalanced(report) => Some(report.rebalance),
        _ => None,
    });
    let cause = |cause: &Cause| (cause.reason, cause.member.id.to_string());
    Vec::from_iter(rebalances.map(|rebalance| (rebalance.causes.iter().map(cause).collect(), rebalance.members)))
}

fn only(reason: Reason, member: &str, members: usize) -> [(Vec<(Reason, String)>, usize); 1] {
    [(vec![(reason, member.to_owned())], members)]
}

fn leave(driver: &mut Driver, member: &str, reason: Option<&str>) {
    let request = LeaveGroupRequest {
        group_id: "g".into(),
        members: vec![MemberIdentity {
            member_id: member.into(),
            group_instance_id: None,
            reason: reason.map(Into::into),
        }],
        ..Default::default()
    };
    driver.run(Command::Leave(client(5), request));
}

/// The only remaining member of a classic group completes a rebalance.
fn rejoin(driver: &mut Driver, request: JoinGroupRequest) {
    let ticket = driver.join_with(5, request);
    let joined = driver.joined(ticket);
    driver.sync(&joined.member_id, joined.generation_id, &[(&joined.member_id, "all")]);
}

/// Returns the member's epoch.
fn beat(driver: &mut Driver, request: ConsumerGroupHeartbeatRequest) -> i32 {
    match driver.run(Command::ConsumerHeartbeat(client(1), request, None)) {
        Reply::ConsumerHeartbeat(response) if response.error_code == 0 => response.member_epoch,
        _ => panic!("the heartbeat was refused"),
    }
}

#[test]
fn a_classic_group_tells_why_a_member_has_left() {
    for (text, reason) in [
        (None, Reason::Left),
        (Some("the consumer is being closed"), Reason::Left),
        (Some("consumer poll timeout has expired."), Reason::PollTimeout),
        (Some("member was removed by an admin"), Reason::RemovedByAdmin),
    ] {
        let (mut driver, _) = coordinator();
        let ids = driver.stable(2);
        let [(causes, 2)] = &completed(&mut driver)[..] else {
            panic!("two joins make one rebalance")
        };
        assert!(matches!(causes[..], [(Reason::Joined, _), (Reason::Joined, _)]));
        leave(&mut driver, &ids[1], text);
        assert!(
            completed(&mut driver).is_empty(),
            "the other member has not joined again"
        );
        rejoin(&mut driver, join(&ids[0], None));
        assert_eq!(completed(&mut driver), only(reason, &ids[1], 1));
        driver.sleep(SESSION_MS);
        assert_eq!(completed(&mut driver), only(Reason::SessionTimeout, &ids[0], 0));
    }
}

#[test]
fn a_classic_group_tells_why_a_member_joins_again() {
    for (topic, gets_partition, reason) in [
        ("t", false, Reason::Rejoined),
        ("t", true, Reason::TopicsChanged),
        ("u", false, Reason::SubscriptionChanged),
    ] {
        let (mut driver, mut cluster) = coordinator();
        let ids = driver.stable(1);
        driver.events.clear();
        if gets_partition {
            cluster.partition(driver.world.image.topic_id("t").unwrap(), 2, &[1]);
            driver.world.image = Arc::new(cluster.image());
        }
        let protocols = protocols(&["range"], topic);
        rejoin(
            &mut driver,
            JoinGroupRequest {
                protocols,
                ..join(&ids[0], None)
            },
        );
        assert_eq!(completed(&mut driver), only(reason, &ids[0], 1));
    }
}

#[test]
fn a_member_that_holds_up_a_rebalance_is_named_while_it_runs_and_afterwards() {
    let (mut driver, _) = coordinator();
    let stuck = driver.stable(1).remove(0);
    driver.events.clear();
    let (new, _) = driver.arrive();
    for _ in 0..REBALANCE_MS / 5_000 {
        driver.heartbeat(&stuck, 1);
        driver.sleep(5_000);
    }
    let [Event::SlowRebalance(_, Some(awaited)), Event::DroppedOut(_, cause)] = &driver.events[..] else {
        panic!("{:?}", driver.events);
    };
    assert_eq!((&awaited.id, &cause.member.id), (&stuck, &stuck));
    driver.sync(&new, 2, &[(&new, "all")]);
    let causes = vec![(Reason::Joined, new.into()), (Reason::RebalanceTimeout, stuck.into())];
    assert_eq!(completed(&mut driver), [(causes, 1)]);
}

#[test]
fn a_rebalance_of_a_consumer_group_ends_when_every_member_has_its_partitions() {
    let (mut driver, mut cluster) = coordinator();
    let topic = driver.world.image.topic_id("t").unwrap();
    let first = beat(&mut driver, consumer::join("a", &["t"]));
    assert_eq!(completed(&mut driver), only(Reason::Joined, "a", 1));
    let second = beat(&mut driver, consumer::join("b", &["t"]));
    beat(&mut driver, consumer::owning("a", first, &[(topic, &[0, 1])]));
    beat(&mut driver, consumer::owning("a", first, &[]));
    assert!(completed(&mut driver).is_empty());
    beat(&mut driver, consumer::beat("b", second));
    assert_eq!(completed(&mut driver), only(Reason::Joined, "b", 2));

    beat(&mut driver, consumer::beat("b", -1));
    let epoch = beat(&mut driver, consumer::beat("a", second));
    // The next cause comes before the check of the last step.
    cluster.partition(topic, 2, &[1]);
    driver.world.image = Arc::new(cluster.image());
    let epoch = beat(&mut driver, consumer::beat("a", epoch));
    let expected = [only(Reason::Left, "b", 1), only(Reason::TopicsChanged, "", 1)];
    assert_eq!(completed(&mut driver), expected.concat());

    let subscribed_topic_names = Some(vec!["t".into(), "u".into()]);
    beat(
        &mut driver,
        ConsumerGroupHeartbeatRequest {
            subscribed_topic_names,
            ..consumer::beat("a", epoch)
        },
    );
    assert_eq!(completed(&mut driver), only(Reason::SubscriptionChanged, "a", 1));
    driver.sleep(45_000);
    assert_eq!(completed(&mut driver), only(Reason::SessionTimeout, "a", 0));
}

#[test]
fn only_a_client_that_kept_running_and_had_time_to_be_slow_has_returned() {
    for (stay_ms, next, reason) in [
        (30_000, "a", Reason::Returned),
        (30_000, "b", Reason::Joined),
        (1_000, "a", Reason::Joined),
    ] {
        let (mut driver, _) = coordinator();
        beat(&mut driver, consumer::join("a", &["t"]));
        driver.sleep(stay_ms);
        beat(&mut driver, consumer::beat("a", -1));
        driver.events.clear();
        beat(&mut driver, consumer::join(next, &["t"]));
        assert_eq!(completed(&mut driver), only(reason, next, 1));
    }
}

#[test]
fn a_static_member_that_restarts_causes_no_rebalance() {
    let (mut driver, _) = coordinator();
    let fixed = |request| ConsumerGroupHeartbeatRequest {
        instance_id: Some("fixed".into()),
        ..request
    };
    beat(&mut driver, fixed(consumer::join("a", &["t"])));
    completed(&mut driver);
    beat(&mut driver, fixed(consumer::beat("a", -2)));
    beat(&mut driver, fixed(consumer::join("b", &["t"])));
    driver.sleep(CHECK_AFTER_MS);
    assert!(matches!(&driver.events[..], [Event::Replaced(_, member)] if member.id == "b"));
}

#[test]
fn a_share_group_tells_its_rebalances() {
    let (mut driver, _) = coordinator();
    let request = ShareGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: "a".into(),
        member_epoch: 0,
        rack_id: None,
        subscribed_topic_names: Some(vec!["t".into()]),
    };
    driver.run(Command::ShareHeartbeat(client(1), request));
    assert_eq!(completed(&mut driver), only(Reason::Joined, "a", 1));
    driver.sleep(45_000);
    assert_eq!(completed(&mut driver), only(Reason::SessionTimeout, "a", 0));
}

#[test]
fn the_history_ends_with_its_group_or_its_coordinator_and_loading_repeats_no_event() {
    for is_deleted in [false, true] {
        let (mut driver, _) = coordinator();
        for _ in 0..15 {
            beat(&mut driver, consumer::join("a", &["t"]));
            beat(&mut driver, consumer::beat("a", -1));
        }
        assert_eq!(completed(&mut driver).len(), 30);
        assert_eq!(Vec::from_iter(driver.machine.rebalance_totals()), [("g", 30)]);
        let kept = |driver: &Driver| driver.machine.describe_rebalances(driver.world.uptime, "g").len();
        assert_eq!(kept(&driver), 20);
        if is_deleted {
            driver.run(Command::Delete("g".into()));
        } else {
            driver.reload();
        }
        driver.sleep(30_000);
        assert_eq!((kept(&driver), driver.events.len()), (0, 0));
    }
}

#[test]
fn the_groups_that_have_been_calm_for_longest_lose_their_history_first() {
    let mut histories = Histories::default();
    for number in 0..1_000 {
        histories.count(&format!("{number:032000}"), None);
        histories.count("busy", None);
    }
    assert!(histories.totals().map(|(id, _)| id.len()).sum::<usize>() <= 1 << 20);
    assert!(histories.totals().any(|total| total == ("busy", 1_000)));
}

#[test]
fn resets_are_told_from_the_commits_of_a_consumer_without_a_group() {
    let (mut driver, _) = coordinator();
    for (case, client_id, port, offset, leader_epoch, is_reset) in [
        ("a consumer's position", "app", 1, 5, 0, false),
        ("the first commit of a connection", "app", 2, 6, -1, true),
        ("its next one", "app", 2, 7, -1, false),
        ("back", "app", 2, 3, -1, true),
        ("Java's admin client", "adminclient-1", 3, 8, 0, true),
        ("the same again", "adminclient-1", 3, 9, -1, true),
    ] {
        let mut request = commit("", -1, offset);
        request.topics[0].partitions[0].committed_leader_epoch = leader_epoch;
        let client = Client {
            id: client_id.into(),
            port,
            ..client(9)
        };
        let Reply::CommitFromOutside(Ok(resets)) = driver.run(Command::CommitFromOutside(client, Arc::new(request)))
        else {
            panic!("{case} was refused");
        };
        assert_eq!(resets.len(), usize::from(is_reset), "{case}");
    }
    beat(&mut driver, consumer::join("a", &["t"]));
    beat(&mut driver, consumer::beat("a", -1));
    for (offset, is_reset) in (10..).zip([[true; 10].as_slice(), &[false]].concat()) {
        let reply = driver.run(Command::CommitFromOutside(client(9), Arc::new(commit("", -1, offset))));
        assert!(matches!(reply, Reply::CommitFromOutside(Ok(resets)) if resets.is_empty() != is_reset));
    }
    driver.events.clear();
    driver.sleep(8 * 24 * 3_600_000);
    assert!(matches!(
        driver.events[..],
        [Event::OffsetsExpired {
            is_group_deleted: true,
            ..
        }]
    ));
}
