use super::*;
use crate::controller::testing::World;
use crate::metadata::{NO_LEADER, Partition};
use ottla_messages::broker_registration_request::Listener;

fn partition(world: &World, topic: Uuid) -> Partition {
    (**world.image().partition(topic, 0).unwrap()).clone()
}

#[test]
fn invalid_broker_registrations_get_the_same_errors_as_in_kafka() {
    let good = || World::registration(1, 77);
    let with = |change: &dyn Fn(&mut BrokerRegistrationRequest)| {
        let mut request = good();
        change(&mut request);
        request
    };
    for (case, request, expected) in [
        ("good", good(), Ok(())),
        ("cluster", with(&|r| r.cluster_id = "other".into()), Err(104)),
        ("alive", with(&|r| r.broker_id = 0), Err(101)),
        (
            "same incarnation",
            with(&|r| (r.broker_id, r.incarnation_id) = (0, Uuid([7; 16]))),
            Err(101),
        ),
        ("zookeeper", with(&|r| r.is_migrating_zk_broker = true), Err(102)),
        ("no directory", with(&|r| r.log_dirs.clear()), Err(119)),
        ("reserved", with(&|r| r.log_dirs = vec![Uuid::ONE]), Err(119)),
        ("twice", with(&|r| r.log_dirs = vec![World::directory(1); 2]), Err(119)),
        ("another's", with(&|r| r.log_dirs = vec![World::directory(0)]), Err(119)),
        (
            "no metadata.version",
            with(&|r| r.features.retain(|f| f.name != "metadata.version")),
            Err(119),
        ),
        (
            "old metadata.version",
            with(&|r| r.features[0].max_supported_version = 29),
            Err(35),
        ),
        ("elr left out", with(&|r| r.features.truncate(2)), Err(35)),
        (
            "protocol",
            with(&|r| {
                r.listeners = vec![Listener {
                    name: "A".into(),
                    security_protocol: 9,
                    ..Default::default()
                }]
            }),
            Err(-1),
        ),
    ] {
        let mut world = World::with_brokers(1);
        let reply = world.run(|controller, moment| controller.register_broker(moment, 4, &request, false));
        assert_eq!(
            reply.map(|_| ()).map_err(|refusal| refusal.code.code()),
            expected,
            "{case}"
        );
    }
}

#[test]
fn the_epoch_of_a_broker_is_the_offset_of_its_registration() {
    let mut world = World::new();
    let end = world.controller.end();
    let request = World::registration(0, 1);
    let reply = world.run(|controller, moment| controller.register_broker(moment, 4, &request, false));
    assert_eq!(reply.unwrap().broker_epoch, end);
    assert!(world.image().broker(0).unwrap().fenced);
    let again = world.run(|controller, moment| controller.register_broker(moment, 4, &request, false));
    assert_eq!(again.unwrap().broker_epoch, end, "the same incarnation only amends");
}

#[test]
fn a_broker_is_unfenced_once_it_has_read_its_own_registration() {
    let mut world = World::new();
    let request = World::registration(0, 1);
    world
        .run(|controller, moment| controller.register_broker(moment, 4, &request, false))
        .unwrap();
    let epoch = world.epoch(0);
    for (read, want_fence, caught_up, fenced) in [
        (epoch - 1, false, false, true),
        (epoch, true, true, true),
        (epoch, false, true, false),
    ] {
        let request = BrokerHeartbeatRequest {
            broker_id: 0,
            broker_epoch: epoch,
            current_metadata_offset: read,
            want_fence,
            ..Default::default()
        };
        let reply = world
            .run(|controller, moment| controller.heartbeat(moment, &request))
            .unwrap();
        assert_eq!(
            (reply.is_caught_up, reply.is_fenced),
            (caught_up, fenced),
            "{read} {want_fence}"
        );
    }
}

#[test]
fn brokers_without_heartbeats_are_fenced_and_lose_their_leaderships() {
    let mut world = World::with_brokers(2);
    let topic = world.assigned_topic("a", &[&[0, 1]]);
    world.now = Uptime(9_000);
    world.beat(1, false, false);
    assert_eq!(
        world.run(|controller, moment| controller.fence_one_silent(moment.now)),
        None
    );
    world.now = Uptime(9_001);
    assert_eq!(world.controller.next_session_end(), Some(Uptime(9_001)));
    let fenced = world.run(|controller, moment| controller.fence_one_silent(moment.now));
    assert_eq!(fenced, Some((0, true)));
    assert_eq!(
        world.run(|controller, moment| controller.fence_one_silent(moment.now)),
        None
    );
    assert!(world.image().broker(0).unwrap().fenced);
    let after = partition(&world, topic);
    assert_eq!((after.leader, after.leader_epoch, &after.isr[..]), (1, 1, &[1][..]));
}

#[test]
fn without_elr_the_last_replica_stays_in_the_isr_when_its_broker_is_fenced() {
    let mut world = World::with_brokers(1);
    let name = feature::ELIGIBLE_LEADER_REPLICAS.into();
    world.write(vec![
        ottla_messages::feature_level_record::FeatureLevelRecord { name, feature_level: 0 }.into(),
    ]);
    let topic = world.topic("a", 1, 1);
    world.fence(0);
    let fenced = partition(&world, topic);
    assert_eq!((fenced.leader, &fenced.isr[..]), (NO_LEADER, &[0][..]));
    world.beat(0, false, false);
    let back = partition(&world, topic);
    assert_eq!((back.leader, back.leader_epoch), (0, 2));
}

#[test]
fn with_elr_the_last_leader_needs_an_unclean_election_only_after_a_crash() {
    for (clean, recovery) in [(true, 0), (false, 1)] {
        let mut world = World::with_brokers(1);
        let topic = world.topic("a", 1, 1);
        let before = world.epoch(0);
        world.start(0, if clean { before } else { -1 }, true).unwrap();
        let after = partition(&world, topic);
        assert_eq!(
            (after.leader, after.leader_epoch, &after.isr[..]),
            (0, 2, &[0][..]),
            "clean: {clean}"
        );
        assert_eq!(after.leader_recovery.code(), recovery, "clean: {clean}");
        assert!(after.eligible_leaders.is_empty() && after.last_known_leaders.is_empty());
    }
}

#[test]
fn a_live_broker_is_replaced_only_by_the_process_that_locks_its_log_dirs() {
    let mut world = World::with_brokers(1);
    assert_eq!(
        world.start(0, -1, false).unwrap_err().code,
        ErrorCode::DuplicateBrokerRegistration
    );
    assert!(world.start(0, -1, true).is_ok());
    world.now = world.now + 9_001;
    assert!(world.start(0, -1, false).is_ok(), "its session is over");
}

#[test]
fn a_session_that_a_new_controller_has_granted_does_not_keep_out_the_restarted_broker() {
    let mut world = World::with_brokers(2);
    world.controller.heartbeats = crate::controller::heartbeats::Heartbeats::new(world.image(), world.now);
    world.beat(1, false, false);
    assert!(world.start(1, -1, false).is_err(), "it is alive");
    let other_disk = BrokerRegistrationRequest {
        log_dirs: vec![World::directory(7)],
        ..World::registration(0, 99)
    };
    assert!(
        world
            .run(|controller, moment| controller.register_broker(moment, 4, &other_disk, false))
            .is_err()
    );
    assert!(world.start(0, -1, false).is_ok());
}

#[test]
fn a_broker_that_has_shut_down_cleanly_registers_again_at_once() {
    let mut world = World::with_brokers(1);
    let epoch = world.epoch(0);
    assert!(world.start(0, epoch, false).is_err(), "it still runs");
    assert!(world.beat(0, false, true).should_shut_down);
    assert!(world.start(0, -1, false).is_err(), "it has other log dirs");
    assert!(world.start(0, epoch, false).is_ok());
}

#[test]
fn controlled_shutdown_waits_until_other_brokers_know_the_new_leaders() {
    let mut world = World::with_brokers(2);
    let topic = world.assigned_topic("a", &[&[0, 1]]);
    let lagging = BrokerHeartbeatRequest {
        broker_id: 1,
        broker_epoch: world.epoch(1),
        current_metadata_offset: world.image().offset,
        ..Default::default()
    };
    assert!(!world.beat(0, false, true).should_shut_down);
    assert_eq!(partition(&world, topic).leader, 1);
    assert!(world.image().broker(0).unwrap().in_controlled_shutdown);
    world
        .run(|controller, moment| controller.heartbeat(moment, &lagging))
        .unwrap();
    assert!(
        !world.beat(0, false, true).should_shut_down,
        "broker 1 has not read it yet"
    );
    world.beat(1, false, false);
    assert!(world.beat(0, false, true).should_shut_down);
    assert!(world.image().broker(0).unwrap().fenced);
}

#[test]
fn controlled_shutdown_of_the_only_broker_takes_two_heartbeats() {
    let mut world = World::with_brokers(1);
    let topic = world.topic("a", 1, 1);
    assert!(!world.beat(0, false, true).should_shut_down);
    assert!(world.beat(0, false, true).should_shut_down);
    let after = partition(&world, topic);
    assert_eq!(
        (after.leader, &after.eligible_leaders[..], &after.last_known_leaders[..]),
        (-1, &[0][..], &[0][..])
    );
}

#[test]
fn unregistering_a_broker_removes_it_and_elects_new_leaders() {
    let mut world = World::with_brokers(2);
    world.assigned_topic("a", &[&[1, 0]]);
    for (broker_id, code) in [(1, 0), (1, 102)] {
        let request = UnregisterBrokerRequest { broker_id };
        let reply = world.run(|controller, _| controller.unregister_broker(&request));
        assert_eq!(reply.error_code, code);
    }
    assert_eq!(world.image().topic("a").unwrap().partition(0).unwrap().leader, 0);
}

#[test]
fn partitions_in_an_offline_log_directory_get_other_leaders() {
    let mut world = World::with_brokers(2);
    let topic = world.assigned_topic("a", &[&[0, 1]]);
    let broker_epoch = world.epoch(0);
    let read = world.image().offset;
    let second = World::directory(50);
    let two = BrokerRegistrationChangeRecord {
        broker_id: 0,
        broker_epoch,
        log_dirs: vec![World::directory(0), second],
        ..Default::default()
    };
    world.write(vec![two.into()]);
    let request = BrokerHeartbeatRequest {
        broker_id: 0,
        broker_epoch,
        current_metadata_offset: read,
        offline_log_dirs: vec![World::directory(0)],
        cordoned_log_dirs: Some(vec![second]),
        ..Default::default()
    };
    world
        .run(|controller, moment| controller.heartbeat(moment, &request))
        .unwrap();
    assert_eq!(partition(&world, topic).leader, 1);
    let broker = world.image().broker(0).unwrap();
    assert_eq!((&broker.directories[..], broker.fenced), (&[second][..], false));
    assert!(!broker.takes_new_replicas());
}
