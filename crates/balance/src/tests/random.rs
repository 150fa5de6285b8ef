//! Properties of random clusters.

use super::*;

const CLUSTERS: u64 = 10_000;

fn random_cluster(rng: &mut Rng) -> (Cluster, Goal) {
    let racks = rng.choice(["-", "-", "ab", "abc", "abcde"]).unwrap().as_bytes();
    let count = rng.i32(2..9);
    let mut cluster = brokers(&String::from_iter(
        (0..count).map(|_| char::from(*rng.choice(racks).unwrap())),
    ));
    let mut used = Vec::from_iter(0..rng.i32(1..=count));
    for topic in 0..rng.u8(1..5) {
        let factor = rng.usize(1..=used.len().min(4));
        let (max_bytes, min_isr) = (rng.choice([0, MB, 100 * MB]).unwrap(), rng.usize(1..=factor));
        for _ in 0..rng.u8(1..10) {
            rng.shuffle(&mut used);
            let partition = cluster.add(&format!("t{topic}"), &used[..factor], rng.i64(0..=max_bytes));
            partition.min_isr = min_isr;
            if factor > 1 && rng.u8(..20) == 0 {
                partition.isr.pop();
            }
        }
    }
    for id in 0..count {
        match rng.u8(..25) {
            0 => cluster.kill(id),
            1 => cluster.broker(id).state = BrokerState::Stalled,
            2..4 => cluster.broker(id).state = BrokerState::Cordoned,
            4..9 => cluster.broker(id).room = rng.i64(-50 * MB..300 * MB),
            _ => {}
        }
    }
    let goal = match rng.u8(..4) {
        0 => Goal::Empty((0..rng.u8(1..3)).map(|_| rng.i32(0..count)).collect()),
        1 => factor(rng.usize(1..5)),
        _ => Goal::Balance,
    };
    (cluster, goal)
}

fn assert_keeps_rules(cluster: &Cluster, goal: &Goal, planned: &Move, seed: u64) {
    let partition = cluster.partition(&planned.partition).unwrap();
    let check = |holds: bool, rule| assert!(holds, "seed {seed}: {rule}: {planned:?} of {partition:?}");
    let racks = |ids: &[NodeId]| BTreeSet::from_iter(ids.iter().map(|id| &cluster.brokers[id].rack)).len();
    let (from, to) = (&partition.replicas, &planned.to);
    check(planned.from == *from && !partition.is_moving(), "it is up to date");
    check(partition.isr.contains(&partition.leader), "there is a complete copy");
    check(BTreeSet::from_iter(to).len() == to.len(), "the brokers differ");
    check(to.len() >= partition.min_isr, "min.insync.replicas");
    if to.len() >= from.len() {
        check(racks(to) >= racks(from), "racks");
    }
    match goal {
        Goal::ReplicationFactor { topic, .. } => check(**topic == *partition.name.topic, "only that topic moves"),
        _ => check(to.len() == from.len(), "the replication factor stays"),
    }
    if let Goal::Empty(leaving) = goal {
        check(
            from.iter().all(|id| to.contains(id) || leaving.contains(id)),
            "others stay",
        );
        check(planned.added().all(|id| !leaving.contains(&id)), "the target stays");
    }
    let in_sync = to.iter().filter(|id| partition.isr.contains(id) || !from.contains(id));
    check(
        in_sync.count() >= partition.isr.len().min(to.len()),
        "the ISR does not shrink",
    );
    for id in planned.added() {
        let arriving = cluster
            .partitions
            .iter()
            .filter(|other| other.adding.contains(&(id, 0)));
        let bytes = partition.bytes + arriving.map(|other| other.bytes).sum::<i64>();
        check(cluster.brokers[&id].room > bytes, "free space");
        check(cluster.brokers[&id].state == BrokerState::Serving, "the target serves");
    }
}

fn assert_reached(cluster: &Cluster, goal: &Goal, seed: u64) {
    let second = plan(cluster, goal);
    assert_eq!(second.moves, [], "seed {seed}: a second plan is empty");
    for Partition { name, replicas, .. } in &cluster.partitions {
        let is_reached = match goal {
            Goal::Balance => replicas
                .iter()
                .all(|id| cluster.brokers[id].state != BrokerState::Cordoned),
            Goal::Empty(leaving) => replicas.iter().all(|id| !leaving.contains(id)),
            Goal::ReplicationFactor { topic, factor } => **topic != *name.topic || replicas.len() == *factor,
        };
        let is_named = second.obstacles.iter().any(|obstacle| obstacle.partition == *name);
        assert_ne!(is_reached, is_named, "seed {seed}: {name}");
    }
}

#[test]
fn the_moves_of_a_plan_keep_the_rules_in_any_order_and_reach_the_goal() {
    for seed in 0..CLUSTERS {
        let mut rng = Rng::with_seed(seed);
        let (mut cluster, goal) = random_cluster(&mut rng);
        let mut moves = plan(&cluster, &goal).moves;
        rng.shuffle(&mut moves);
        for planned in &moves {
            assert_keeps_rules(&cluster, &goal, planned, seed);
            cluster.apply(planned);
        }
        assert_reached(&cluster, &goal, seed);
    }
}

#[test]
fn each_step_keeps_the_rules_while_the_cluster_changes_and_the_command_restarts() {
    for seed in 0..CLUSTERS {
        let mut rng = Rng::with_seed(seed);
        let (mut cluster, goal) = random_cluster(&mut rng);
        let mut moves = plan(&cluster, &goal).moves;
        for round in 0.. {
            assert!(round < 200, "seed {seed}: it never ends");
            let id = rng.i32(0..cluster.brokers.len() as i32);
            match if round < 4 { rng.u8(..8) } else { u8::MAX } {
                0 => moves = plan(&cluster, &goal).moves,
                1 => cluster.kill(id),
                2 => cluster.broker(id).state = BrokerState::Cordoned,
                3 => cluster.broker(id).room = rng.i64(0..100 * MB),
                4 => cluster.partitions.retain(|partition| &*partition.name.topic != "t1"),
                5 => _ = cluster.add("new", &[id], MB),
                _ => heal(&mut cluster),
            }
            take_step(&mut cluster, &goal, &mut moves, seed);
            for position in 0..cluster.partitions.len() {
                if rng.u8(..4) > 0 {
                    cluster.complete(position);
                }
            }
            if round >= 4 && moves.is_empty() && cluster.moving().next().is_none() {
                moves = plan(&cluster, &goal).moves;
                if moves.is_empty() {
                    break;
                }
            }
        }
        assert_reached(&cluster, &goal, seed);
    }
}

fn take_step(cluster: &mut Cluster, goal: &Goal, moves: &mut Vec<Move>, seed: u64) {
    let step = next_step(cluster, goal, moves);
    for planned in &step.start {
        assert_keeps_rules(cluster, goal, planned, seed);
        cluster.start(planned);
    }
    for name in &step.cancel {
        let partition = cluster.named(name);
        partition.replicas = partition.sources().collect();
        (partition.adding, partition.removing) = Default::default();
    }
    step.elect.iter().for_each(|name| cluster.elect(name));
}

fn heal(cluster: &mut Cluster) {
    for broker in cluster.brokers.values_mut().filter(|broker| broker.state.is_away()) {
        broker.state = BrokerState::Serving;
    }
    for partition in &mut cluster.partitions {
        partition.isr = partition.sources().collect();
        partition.replace_lost_leader();
    }
}

#[test]
fn a_fourth_broker_gets_its_share_with_few_copies() {
    for seed in 0..1_000 {
        let mut rng = Rng::with_seed(seed);
        let mut cluster = brokers("----");
        for topic in 0..rng.u8(1..6) {
            let max_bytes = if topic == 0 {
                100 * MB
            } else {
                rng.choice([0, MB, 30 * MB, 100 * MB]).unwrap()
            };
            let (factor, min_bytes) = (rng.i32(1..=3), rng.i64(0..=max_bytes));
            for _ in 0..rng.u8(if topic == 0 { 8..16 } else { 1..20 }) {
                cluster.add_three(&format!("t{topic}"), factor, rng.i64(min_bytes..=max_bytes));
            }
        }
        let plan = plan(&cluster, &Goal::Balance);
        let usage = Vec::from_iter(plan.usage(&cluster).into_values().map(|[_, after]| after));
        let mean = usage.iter().map(|after| after.bytes).sum::<i64>() / 4;
        let copied: i64 = plan.moves.iter().map(Move::bytes_to_copy).sum();
        assert!(copied <= mean * 12 / 10, "seed {seed}: {copied} for {usage:?}");
        assert!(
            usage.iter().all(|after| (after.bytes - mean).abs() <= mean / 10),
            "seed {seed}: {usage:?}"
        );
    }
}
