use super::*;
use ottla_types::Uuid;

const LAG: i64 = 30_000;
const TERMS: IsrSettings = IsrSettings {
    max_lag_ms: LAG,
    min_isr: 1,
    elr_enabled: true,
};

/// Broker 1 leads from offset 100 on; 2 and 3 follow. Each broker's epoch is ten times its id.
struct World {
    leader: Leader,
    active: ActiveBrokers,
    now: Uptime,
}

impl World {
    fn new(isr: &[NodeId]) -> World {
        let now = Uptime(1_000_000);
        World {
            leader: Leader::begin(1, &known(isr, 0), 100, now),
            active: [(1, 10), (2, 20), (3, 30)].into(),
            now,
        }
    }

    fn fetch(&mut self, id: NodeId, offset: Offset) -> Result<bool, ErrorCode> {
        let fetch = FollowerFetch {
            id,
            broker_epoch: i64::from(id) * 10,
            offset,
            log_start: 0,
        };
        self.leader.fetched(&fetch, self.leader.own_end, &self.active, self.now)
    }

    fn committed(&self) -> Option<Offset> {
        self.leader.committed(TERMS, &self.active, self.now)
    }

    fn proposed(&self) -> Option<Vec<(NodeId, i64)>> {
        self.leader.proposal(10).map(|proposal| proposal.isr)
    }
}

fn known(isr: &[NodeId], partition_epoch: i32) -> metadata::Partition {
    let replicas = vec![1, 2, 3];
    metadata::Partition {
        leader: 1,
        leader_epoch: 5,
        partition_epoch,
        ..metadata::Partition::new(0, replicas, vec![Uuid::ONE; 3], isr.to_vec())
    }
}

#[test]
fn a_record_is_committed_once_all_in_sync_replicas_have_it() {
    let mut world = World::new(&[1, 2, 3]);
    assert_eq!(world.committed(), None, "nobody has told what he has");
    world.fetch(2, 100).unwrap();
    assert_eq!(world.committed(), None);
    world.fetch(3, 90).unwrap();
    assert_eq!(world.committed(), Some(90));
    world.leader.appended(110);
    world.fetch(3, 110).unwrap();
    assert_eq!(world.committed(), Some(100));
    world.fetch(2, 110).unwrap();
    assert_eq!(world.committed(), Some(110));
}

#[test]
fn a_leader_does_not_commit_alone_while_another_replica_is_eligible() {
    let mut world = World::new(&[1]);
    let with_eligible = metadata::Partition {
        eligible_leaders: vec![2],
        ..known(&[1], 1)
    };
    world.leader.update(&with_eligible, world.now);
    assert_eq!(world.committed(), None);
    assert!(world.leader.check_enough_in_sync(TERMS).is_err());
    // Kafka's controller keeps the list when the feature is turned off.
    let turned_off = IsrSettings {
        elr_enabled: false,
        ..TERMS
    };
    assert!(world.leader.check_enough_in_sync(turned_off).is_ok());
    world.leader.update(&known(&[1], 2), world.now);
    assert_eq!(world.committed(), Some(100));
}

#[test]
fn no_record_is_committed_with_fewer_than_min_insync_replicas() {
    let isr_settings = |min_isr| IsrSettings { min_isr, ..TERMS };
    let mut world = World::new(&[1]);
    world.now = world.now + 2 * LAG;
    let committed = |world: &World, min_isr| world.leader.committed(isr_settings(min_isr), &world.active, world.now);
    assert_eq!(committed(&world, 1), Some(100));
    assert_eq!(committed(&world, 2), None);
    assert!(world.leader.check_enough_in_sync(isr_settings(1)).is_ok());
    let few = world.leader.check_enough_in_sync(isr_settings(9)).unwrap_err();
    assert_eq!((few.isr, few.needed), (vec![1], 3), "more than all cannot be wanted");
}

#[test]
fn replicas_that_are_being_added_raise_the_minimum_only_while_a_replica_is_eligible() {
    for (case, min_isr, isr, adding, eligible, commits) in [
        ("one replica", 2, &[1][..], &[2, 3][..], &[][..], true),
        ("two replicas", 3, &[1, 2], &[3], &[], true),
        ("one of two replicas", 3, &[1], &[3], &[], false),
        ("Kafka's controller", 2, &[1], &[2, 3], &[2], false),
        ("Kafka's controller", 3, &[1, 3], &[3], &[2], false),
        ("Kafka keeps a removed replica eligible", 2, &[1], &[2, 3], &[9], true),
        ("the move has ended", 2, &[1], &[], &[], false),
    ] {
        let mut world = World::new(isr);
        let moving = metadata::Partition {
            adding: adding.to_vec(),
            eligible_leaders: eligible.to_vec(),
            ..known(isr, 1)
        };
        world.leader.update(&moving, world.now);
        let limits = IsrSettings { min_isr, ..TERMS };
        isr[1..].iter().for_each(|id| assert!(world.fetch(*id, 100).is_ok()));
        let committed = world.leader.committed(limits, &world.active, world.now);
        assert_eq!(committed, commits.then_some(100), "{case}");
        assert_eq!(world.leader.check_enough_in_sync(limits).is_ok(), commits, "{case}");
    }
}

#[test]
fn a_follower_with_all_committed_records_joins_the_isr_and_is_waited_for() {
    let mut world = World::new(&[1, 2]);
    world.fetch(2, 100).unwrap();
    world.fetch(3, 99).unwrap();
    assert!(
        !world.leader.expand(3, 100, &world.active),
        "it lacks a committed record"
    );
    assert!(
        !world.leader.expand(3, 50, &world.active),
        "it has not reached this epoch"
    );
    world.fetch(3, 100).unwrap();
    world.active.remove(&3);
    assert!(!world.leader.expand(3, 100, &world.active), "its broker is fenced");
    world.active.insert(3, 31);
    assert!(
        !world.leader.expand(3, 100, &world.active),
        "its broker has started again"
    );
    world.active.insert(3, 30);
    world.active.remove(&2);
    assert!(
        !world.leader.expand(3, 100, &world.active),
        "the ISR has a fenced broker"
    );
    world.active.insert(2, 20);
    assert!(world.leader.expand(3, 100, &world.active));
    assert_eq!(world.proposed(), Some(vec![(1, 10), (2, 20), (3, 30)]));
    assert!(!world.leader.expand(3, 100, &world.active), "one change at a time");
    // The controller may have accepted the proposal already, so broker 3 must have the records, too.
    world.leader.appended(110);
    world.now = world.now + 2 * LAG;
    world.fetch(2, 110).unwrap();
    assert_eq!(world.committed(), Some(100));
}

#[test]
fn a_repeated_proposal_names_the_broker_epoch_in_which_the_follower_had_the_records() {
    for named in [[30, 31], [ANY_EPOCH; 2]] {
        let mut world = World::new(&[1, 2]);
        world.fetch(2, 100).unwrap();
        // The second fetch follows a power failure.
        for (registered, broker_epoch, offset) in [(30, named[0], 100), (31, named[1], 0)] {
            world.active.insert(3, registered);
            let fetch = FollowerFetch {
                id: 3,
                broker_epoch,
                offset,
                log_start: 0,
            };
            world.leader.fetched(&fetch, 100, &world.active, world.now).unwrap();
            world.leader.expand(3, 100, &world.active);
        }
        assert_eq!(world.proposed(), Some(vec![(1, 10), (2, 20), (3, 30)]));
    }
}

#[test]
fn a_lagging_follower_leaves_the_isr_once_the_metadata_shows_it() {
    let mut world = World::new(&[1, 2, 3]);
    world.fetch(2, 100).unwrap();
    world.fetch(3, 100).unwrap();
    world.leader.appended(110);
    assert!(!world.leader.shrink(TERMS, world.now + LAG));
    world.now = world.now + LAG + 1;
    world.fetch(2, 110).unwrap();
    assert!(world.leader.shrink(TERMS, world.now));
    assert_eq!(world.proposed(), Some(vec![(1, 10), (2, 20)]));
    assert_eq!(world.committed(), Some(100), "3 counts as long as it may be elected");
    let asked = world.leader.proposal(10).unwrap();
    world.leader.agreed(&asked, 1, vec![1, 2]);
    assert_eq!(world.committed(), Some(100), "min.insync.replicas may have been raised");
    world.leader.update(&known(&[1, 2], 1), world.now);
    assert_eq!(world.committed(), Some(110));
}

#[test]
fn a_follower_that_keeps_up_but_never_reaches_the_moving_end_is_in_sync() {
    let mut world = World::new(&[1, 2, 3]);
    world.fetch(3, 100).unwrap();
    for step in 1..=10 {
        world.now = world.now + LAG / 2;
        world.leader.appended(100 + 10 * step);
        // The follower fetches only what existed at its previous request.
        world.fetch(2, 100 + 10 * (step - 1)).unwrap();
    }
    assert!(world.leader.shrink(TERMS, world.now));
    assert_eq!(world.proposed(), Some(vec![(1, 10), (2, 20)]));
}

#[test]
fn fetches_of_unknown_replicas_and_old_broker_epochs_are_rejected() {
    let mut world = World::new(&[1, 2, 3]);
    assert_eq!(world.fetch(4, 100), Err(ErrorCode::UnknownLeaderEpoch));
    world.active.insert(2, 21);
    assert_eq!(world.fetch(2, 100), Err(ErrorCode::NotLeaderOrFollower));
    assert_eq!(world.committed(), None);
}

#[test]
fn the_controllers_error_decides_whether_an_isr_change_stays_pending() {
    for (why, again, stands) in [
        (ErrorCode::IneligibleReplica, false, false),
        (ErrorCode::InvalidUpdateVersion, false, true),
        (ErrorCode::FencedLeaderEpoch, false, true),
        (ErrorCode::NotController, true, true),
    ] {
        let mut world = World::new(&[1, 2]);
        world.fetch(3, 100).unwrap();
        world.leader.expand(3, 100, &world.active);
        let asked = world.leader.proposal(10).unwrap();
        assert_eq!(world.leader.refused(&asked, why), again, "{why:?}");
        assert_eq!(world.proposed().is_some(), stands, "{why:?}");
        // Newer metadata takes precedence over any response of the controller.
        world.leader.update(&known(&[1], 1), world.now);
        assert_eq!(world.proposed(), None);
        world.leader.agreed(&asked, 1, vec![1, 2, 3]);
        assert_eq!(world.leader.isr, [1]);
        world.leader.update(&known(&[1, 2, 3], 0), world.now);
        assert_eq!(world.leader.isr, [1], "an older state of the log");
    }
}

#[test]
fn old_metadata_does_not_cancel_a_pending_isr_expansion() {
    let mut world = World::new(&[1, 2]);
    world.leader.appended(200);
    world.fetch(2, 150).unwrap();
    world.fetch(3, 100).unwrap();
    assert!(world.leader.expand(3, 100, &world.active));
    let asked = world.leader.proposal(10).unwrap();
    world.now = world.now + 2 * LAG;
    // This metadata has no newer partition epoch, so the proposal stays open.
    world.leader.update(&known(&[1, 2], 0), world.now);
    assert_eq!(
        world.committed(),
        Some(100),
        "the controller may let 3 in at this moment"
    );
    world.leader.agreed(&asked, 1, vec![1, 2, 3]);
    assert_eq!(world.committed(), Some(100));
}

#[test]
fn a_replica_that_has_lost_committed_records_leaves_the_isr_at_once() {
    let mut world = World::new(&[1, 2, 3]);
    let fetch = |offset| FollowerFetch {
        id: 3,
        broker_epoch: 30,
        offset,
        log_start: 0,
    };
    assert!(!world.leader.expel(&fetch(100), 100), "it has all that is committed");
    assert!(world.leader.expel(&fetch(40), 100));
    assert_eq!(world.proposed(), Some(vec![(1, 10), (2, -1)]));
    assert!(!world.leader.expel(&fetch(40), 100), "the controller was asked already");
}

#[test]
fn a_replica_that_the_controller_has_removed_from_the_isr_returns_only_by_a_fetch_of_its_own() {
    let mut world = World::new(&[1, 2, 3]);
    world.fetch(2, 100).unwrap();
    world.fetch(3, 100).unwrap();
    world.leader.update(&known(&[1, 2], 1), world.now);
    world.leader.appended(110);
    world.fetch(2, 110).unwrap();
    assert!(!world.leader.expand(2, 100, &world.active));
    assert_eq!(world.committed(), Some(110), "it is not waited for");
    world.fetch(3, 110).unwrap();
    assert!(world.leader.expand(3, 110, &world.active));
}

#[test]
fn a_replica_that_is_being_added_must_be_close_to_the_end_if_the_high_watermark_stands_still() {
    let mut world = World::new(&[1]);
    let adding = metadata::Partition {
        adding: vec![2],
        ..known(&[1], 1)
    };
    world.leader.update(&adding, world.now);
    let limits = IsrSettings { min_isr: 2, ..TERMS };
    for (pause_ms, end, offset, joins) in [(0, 200, 100, false), (2_000, 300, 200, false), (10, 310, 300, true)] {
        world.now = world.now + pause_ms;
        world.leader.appended(end);
        world.fetch(2, offset).unwrap();
        assert_eq!(!world.leader.is_too_new(2, limits, world.now), joins, "at {offset}");
        assert!(!world.leader.is_too_new(2, TERMS, world.now));
    }
}

#[test]
fn a_restarted_follower_outside_the_isr_is_not_waited_for_before_it_has_caught_up() {
    let mut world = World::new(&[1]);
    world.fetch(2, 100).unwrap();
    world.leader.appended(110);
    assert_eq!(world.committed(), Some(100));
    world.active.insert(2, 21);
    let fetch = FollowerFetch {
        id: 2,
        broker_epoch: 21,
        offset: 100,
        log_start: 0,
    };
    world.leader.fetched(&fetch, 110, &world.active, world.now).unwrap();
    assert_eq!(world.committed(), Some(110));
}

#[test]
fn the_isr_has_a_common_end_only_if_all_its_followers_have_fetched_the_same_offset() {
    for (isr, expected) in [
        (&[1][..], [None; 3]),
        (&[1, 2], [Some(90); 3]),
        (&[1, 2, 3], [None, None, Some(90)]),
    ] {
        let mut world = World::new(isr);
        let ends = [(2, 90), (3, 80), (3, 90)].map(|(id, offset)| {
            world.fetch(id, offset).unwrap();
            world.leader.common_end_of_isr()
        });
        assert_eq!(ends, expected, "{isr:?}");
    }
}
