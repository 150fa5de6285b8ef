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
fn a_new_broker_gets_its_part_of_a_small_topic_beside_large_and_internal_ones() {
    for (large_topics, small_bytes) in [(1, 0), (1, MB / 50), (1, MB), (40, 0), (40, MB), (40, 100 * MB)] {
        let mut cluster = brokers("----");
        for topic in 0..large_topics {
            (0..4).for_each(|_| cluster.add_three(&format!("large{topic}"), 3, 100 * MB));
        }
        for topic in ["__consumer_offsets", "__transaction_state"] {
            (0..17).for_each(|_| cluster.add_three(topic, 3, 0));
        }
        (0..8).for_each(|_| cluster.add_three("small", 3, small_bytes));
        let moves = plan(&cluster, &Goal::Balance).moves;
        moves.iter().for_each(|planned| cluster.apply(planned));
        for topic in cluster.partitions.chunk_by(|a, b| a.name.topic == b.name.topic) {
            let replicas = topic.iter().filter(|partition| partition.replicas.contains(&3)).count();
            let case = (large_topics, small_bytes, &topic[0].name);
            assert!(replicas.abs_diff(topic.len() * 3 / 4) <= 2, "{case:?}: {replicas}");
        }
        let share = cluster.partitions.iter().map(|partition| partition.bytes).sum::<i64>() * 3 / 4;
        assert!(moves.iter().map(Move::bytes_to_copy).sum::<i64>() <= share * 105 / 100);
    }
}

#[test]
fn a_rack_is_given_up_only_if_that_is_allowed_and_necessary() {
    let (mut cluster, goal) = (brokers("abcab"), Goal::Empty([2].into()));
    cluster.add("three", &[0, 1, 2], MB);
    cluster.add("two", &[1, 2], MB);
    cluster.kill(2);
    assert_eq!(plan(&cluster, &goal).obstacles.len(), 1);
    cluster.allowed.fewer_racks = true;
    let Plan { moves, obstacles } = plan(&cluster, &goal);
    assert_eq!((moves.len(), obstacles.len()), (2, 0));
    for planned in moves {
        let racks = BTreeSet::from_iter(planned.to.iter().map(|id| &cluster.brokers[id].rack));
        assert_eq!(racks.len(), 2, "{planned:?}");
    }
}

#[test]
fn a_copy_that_blocks_writes_is_planned_only_if_that_is_allowed() {
    for (is_kafka, min_isr, is_allowed, moves) in [
        (true, 2, false, false),
        (true, 2, true, true),
        (true, 1, false, true),
        (false, 2, false, true),
    ] {
        let mut cluster = brokers("--");
        (0..4).for_each(|_| cluster.add("t0", &[0], MB).min_isr = min_isr);
        cluster.broker(0).counts_new_replicas = is_kafka;
        cluster.allowed.blocked_writes = is_allowed;
        assert_eq!(plan(&cluster, &Goal::Balance).fills_or_empties(&cluster), moves);
        cluster.broker(0).state = BrokerState::Cordoned;
        let rule = plan(&cluster, &Goal::Balance).obstacles.pop().map(|last| last.rule);
        assert_eq!(rule, (!moves).then_some(Rule::BlockedWrites));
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
fn the_voters_that_stay_must_be_a_majority_and_tolerate_as_many_failures() {
    let weaker = |before, after| Err(QuorumRisk::Weaker { before, after });
    let no_majority = |alive, voters| Err(QuorumRisk::NoMajority { alive, voters });
    // A voter stays (s), is dead (d), leaves (l), or is dead and leaves (x).
    for (case, expected) in [
        ("ss", Ok(())),
        ("sssl", Ok(())),
        ("sssx", Ok(())),
        ("ssl", weaker(3, 2)),
        ("ssx", weaker(3, 2)),
        ("ssssl", weaker(5, 4)),
        ("sssll", weaker(5, 3)),
        ("ssdl", no_majority(2, 4)),
        ("sl", no_majority(1, 2)),
        ("l", no_majority(0, 1)),
    ] {
        let kinds = || (0..).zip(case.chars());
        let voters = Vec::from_iter(kinds().map(|(id, kind)| Voter {
            id,
            directory: Uuid::ONE,
            is_alive: "sl".contains(kind),
        }));
        let leaving = kinds()
            .filter(|(_, kind)| "lx".contains(*kind))
            .map(|(id, _)| id)
            .collect();
        assert_eq!(check_quorum(&voters, &leaving), expected, "{case}");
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
