//! Single situations.

use super::*;
use ottla_types::Uuid;

fn replicas_after(cluster: &Cluster, goal: &Goal) -> Vec<i64> {
    let usage = plan(cluster, goal).usage(cluster);
    usage.values().map(|[_, after]| after.replicas).collect()
}

fn with_twelve_partitions(racks: &str, bytes: i64) -> Cluster {
    let mut cluster = brokers(racks);
    (0..4).for_each(|_| cluster.add_three("t0", 3, bytes));
    cluster
}

#[test]
fn racks_decide_the_share_of_each_broker() {
    for (racks, expected) in [
        ("----", [9, 9, 9, 9]),
        ("abcd", [9, 9, 9, 9]),
        ("abca", [6, 12, 12, 6]),
        ("aaab", [8, 8, 8, 12]),
    ] {
        for bytes in [0, MB] {
            assert_eq!(
                replicas_after(&with_twelve_partitions(racks, bytes), &Goal::Balance),
                expected,
                "{racks}"
            );
        }
    }
}

#[test]
fn a_new_broker_gets_its_part_of_each_topic() {
    let mut cluster = brokers("----");
    for (topic, bytes) in [("large", 100 * MB), ("medium", 50 * MB), ("empty", 0)] {
        (0..8).for_each(|_| cluster.add_three(topic, 2, bytes));
    }
    plan(&cluster, &Goal::Balance)
        .moves
        .iter()
        .for_each(|planned| cluster.apply(planned));
    for topic in cluster.partitions.chunks(24) {
        let replicas = topic.iter().filter(|partition| partition.replicas.contains(&3)).count();
        let leaders = topic.iter().filter(|partition| partition.leader == 3).count();
        assert!(
            replicas.abs_diff(12) <= 2 && leaders.abs_diff(6) <= 2,
            "{replicas}, {leaders}"
        );
    }
}

#[test]
fn an_obstacle_names_its_rule() {
    let rule = |racks, goal: Goal, prepare: fn(&mut Cluster)| {
        let mut cluster = brokers(racks);
        cluster.add("t0", &[0, 1], MB).min_isr = 2;
        prepare(&mut cluster);
        plan(&cluster, &goal).obstacles.first().map(|obstacle| obstacle.rule)
    };
    let empty = || Goal::Empty([0].into());
    assert_eq!(rule("aba", empty(), |cluster| cluster.kill(0)), None);
    assert_eq!(rule("--", empty(), |_| ()), Some(Rule::EnoughBrokers));
    assert_eq!(rule("abb", empty(), |_| ()), Some(Rule::Racks));
    assert_eq!(
        rule("---", empty(), |cluster| cluster.broker(2).room = 9),
        Some(Rule::Space)
    );
    assert_eq!(
        rule("---", empty(), |cluster| cluster.partitions[0].leader = -1),
        Some(Rule::CompleteCopy)
    );
    assert_eq!(rule("---", factor(1), |_| ()), Some(Rule::MinIsr(2)));
    assert_eq!(rule("---", factor(4), |_| ()), Some(Rule::EnoughBrokers));
}

#[test]
fn a_lower_factor_drops_lagging_replicas_and_then_those_that_share_a_rack() {
    let mut cluster = with_twelve_partitions("aab", MB);
    assert_eq!(replicas_after(&cluster, &factor(2)), [6, 6, 12]);
    cluster.kill(0);
    assert_eq!(replicas_after(&cluster, &factor(2)), [0, 12, 12]);
}

#[test]
fn a_step_starts_four_large_copies_or_many_small_ones_and_none_while_a_broker_is_away() {
    for (bytes, is_away, expected) in [(100 * MB, false, 4), (MB, false, 12), (MB, true, 0)] {
        let (mut cluster, goal) = (with_twelve_partitions("-----", bytes), Goal::Empty([0].into()));
        cluster.add("other", &[4], 1 << 40);
        cluster.broker(4).room = 0;
        let mut moves = plan(&cluster, &goal).moves;
        if is_away {
            cluster.kill(4);
        }
        assert_eq!(next_step(&cluster, &goal, &mut moves).start.len(), expected);
    }
}

#[test]
fn a_restart_gives_the_watcher_nothing_to_do() {
    let has_work = |cluster: &Cluster| plan(cluster, &Goal::Balance).fills_or_empties(cluster);
    let mut cluster = with_twelve_partitions("----", MB);
    assert!(has_work(&cluster));
    plan(&cluster, &Goal::Balance)
        .moves
        .iter()
        .for_each(|planned| cluster.apply(planned));
    cluster.kill(0);
    assert!(!has_work(&cluster));
    cluster.broker(0).state = BrokerState::Serving;
    assert!(!has_work(&cluster));
    cluster.broker(0).state = BrokerState::Cordoned;
    assert!(has_work(&cluster));
}

#[test]
fn the_voters_that_stay_alive_must_be_a_majority() {
    // A voter stays (s), is dead (d), or leaves (l).
    for (case, is_safe) in [
        ("sssl", true),
        ("ssl", true),
        ("sssll", true),
        ("ssdl", false),
        ("sl", false),
        ("l", false),
    ] {
        let kinds = || (0..).zip(case.chars());
        let voters = Vec::from_iter(kinds().map(|(id, kind)| Voter {
            id,
            directory: Uuid::ONE,
            is_alive: kind != 'd',
        }));
        let leaving = kinds().filter(|(_, kind)| *kind == 'l').map(|(id, _)| id).collect();
        assert_eq!(check_quorum(&voters, &leaving).is_ok(), is_safe, "{case}");
    }
}

#[test]
fn no_further_replica_leaves_a_broker_whose_cordon_is_lifted() {
    let mut cluster = with_twelve_partitions("----", MB);
    cluster.broker(0).state = BrokerState::Cordoned;
    let mut moves = plan(&cluster, &Goal::Balance).moves;
    cluster.broker(0).state = BrokerState::Serving;
    assert_eq!(next_step(&cluster, &Goal::Balance, &mut moves).start, []);
}
