use super::*;
use ottla_messages::streams_group_heartbeat_request::{CopartitionGroup, KeyValue};

/// A subtopology with these source topics, repartition topics that it reads, and repartition topics that it writes.
fn linked(id: &str, sources: &[&str], reads: &[(&str, i32)], writes: &[&str]) -> Subtopology {
    Subtopology {
        repartition_source_topics: reads.iter().map(|(name, count)| internal(name, *count)).collect(),
        repartition_sink_topics: writes.iter().map(|name| (*name).into()).collect(),
        ..reading(id, sources)
    }
}

/// Puts all inputs of the subtopology into one copartition group.
fn joining(mut subtopology: Subtopology) -> Subtopology {
    subtopology.copartition_groups = vec![CopartitionGroup {
        source_topics: (0..subtopology.source_topics.len() as i16).collect(),
        repartition_source_topics: (0..subtopology.repartition_source_topics.len() as i16).collect(),
        ..Default::default()
    }];
    subtopology
}

/// The answer to the first member of a group: the topics to create, or else its status, or else its error.
fn verdict(subtopologies: Vec<Subtopology>) -> String {
    let outcome = match World::new(&[("two", 2), ("five", 5)]).outcome(join("a", subtopologies)) {
        Ok(outcome) => outcome,
        Err(refusal) => return format!("{:?}: {}", refusal.error, refusal.message),
    };
    let created = outcome.to_create.iter();
    let mut lines: Vec<String> = created
        .map(|topic| format!("{}={}", topic.name, topic.num_partitions))
        .collect();
    lines.sort_unstable();
    if lines.is_empty() {
        let statuses = outcome.response.status.iter().flatten();
        lines.extend(statuses.map(|status| format!("{}: {}", status.status_code, status.status_detail)));
    }
    lines.join(" ")
}

#[test]
fn internal_topics_get_their_partition_counts_from_the_topology() {
    let writer = |id, source, sink| linked(id, &[source], &[], &[sink]);
    let with_store = |subtopology| Subtopology {
        state_changelog_topics: vec![internal("log", 0)],
        ..subtopology
    };
    for (subtopologies, expected) in [
        (vec![with_store(reading("0", &["two", "five"]))], "log=5"),
        (
            vec![writer("0", "two", "r"), with_store(linked("1", &[], &[("r", 0)], &[]))],
            "log=2 r=2",
        ),
        (
            vec![writer("0", "two", "r"), with_store(linked("1", &[], &[("r", 7)], &[]))],
            "log=7 r=7",
        ),
        (
            vec![
                linked("0", &[], &[("s", 0)], &[]),
                linked("1", &[], &[("r", 0)], &["s"]),
                writer("2", "five", "r"),
            ],
            "r=5 s=5",
        ),
        (
            vec![
                writer("0", "five", "r"),
                joining(linked("1", &["two"], &[("r", 0)], &[])),
            ],
            "r=2",
        ),
        (
            vec![
                writer("0", "two", "r"),
                writer("1", "five", "s"),
                joining(linked("2", &[], &[("r", 0), ("s", 0)], &[])),
            ],
            "r=5 s=5",
        ),
        (
            vec![
                writer("0", "two", "r"),
                writer("1", "five", "s"),
                joining(linked("2", &[], &[("r", 3), ("s", 0)], &[])),
            ],
            "r=3 s=3",
        ),
        // Fixed counts outside of a copartition group do not affect it.
        (
            vec![
                writer("0", "two", "r"),
                writer("1", "two", "s"),
                joining(linked("2", &[], &[("r", 0), ("s", 0)], &[])),
                linked("3", &[], &[("u", 3)], &[]),
            ],
            "r=2 s=2 u=3",
        ),
        (
            vec![
                writer("0", "two", "r"),
                joining(linked("1", &[], &[("r", 0), ("s", 4)], &[])),
                linked("2", &[], &[("u", 3)], &[]),
            ],
            "r=4 s=4 u=3",
        ),
        // A loop is fine if a source topic leads into it.
        (vec![linked("0", &["two"], &[("r", 0)], &["r"])], "r=2"),
    ] {
        assert_eq!(verdict(subtopologies), expected);
    }
}

#[test]
fn a_status_says_which_topics_do_not_fit() {
    for (subtopologies, expected) in [
        (
            vec![reading("0", &["e", "d", "two", "c", "b", "a"])],
            "1: Source topics a, b, c and 2 additional topics are missing.",
        ),
        (
            vec![joining(reading("0", &["two", "five"]))],
            "2: Following topics do not have the same number of partitions: [{five=5, two=2}]",
        ),
        (
            vec![joining(linked("0", &["two"], &[("r", 3)], &[]))],
            "2: Number of partitions [3] of repartition topic [r] doesn't match number of partitions [2] of the source topic.",
        ),
        (
            vec![linked("0", &[], &[("five", 3)], &[])],
            "2: Existing topic five has different number of partitions: expected 3, found 5",
        ),
    ] {
        assert_eq!(verdict(subtopologies), expected);
    }
}

#[test]
fn a_topology_that_can_never_work_is_refused() {
    let mut out_of_range = joining(reading("0", &["two"]));
    out_of_range.copartition_groups[0].source_topics.push(-1);
    let counted_store = Subtopology {
        state_changelog_topics: vec![internal("log", 2)],
        ..reading("0", &["two"])
    };
    let many_tasks = (0..10_001).map(|id| reading(&id.to_string(), &["five"])).collect();
    for (subtopologies, expected) in [
        (
            vec![
                linked("0", &[], &[("r", 0)], &["s"]),
                linked("1", &[], &[("s", 0)], &["r"]),
            ],
            "There may be loops",
        ),
        (vec![linked("0", &["two"], &[("r", 0)], &[])], "never used as a sink"),
        (vec![reading("0", &[])], "No source topics found for subtopology 0"),
        (
            vec![reading("0", &["two"]), reading("0", &["five"])],
            "Subtopology 0 is listed more than once",
        ),
        (vec![linked("0", &[], &[("r", -1)], &[])], "negative partition count"),
        (vec![out_of_range], "refers to a topic that it does not read"),
        (vec![counted_store], "must have an undefined partition count"),
        (many_tasks, "50005 tasks"),
        (
            Vec::from_iter((0..3_000).map(|id| reading(&format!("{id:0200}"), &["two"]))),
            "count as 150000 more tasks",
        ),
    ] {
        let verdict = verdict(subtopologies);
        assert!(
            verdict.starts_with("StreamsInvalidTopology") && verdict.contains(expected),
            "{verdict}"
        );
    }
}

#[test]
fn huge_partition_counts_and_long_chains_need_little_work() {
    assert_eq!(verdict(vec![linked("0", &[], &[("r", i32::MAX)], &[])]), "r=2147483647");
    // In rounds over all subtopologies, this chain would take a hundred million steps.
    let link = |id: usize| {
        linked(
            &id.to_string(),
            &[],
            &[(&format!("r{}", id + 1), 0)],
            &[&format!("r{id}")],
        )
    };
    let chain = (0..10_000)
        .map(link)
        .chain([linked("last", &["two"], &[], &["r10000"])]);
    assert_eq!(verdict(chain.collect()).matches("=2").count(), 10_000);
}

#[test]
fn tasks_are_assigned_only_while_all_topics_fit() {
    let mut world = World::new(&[]);
    let mut subtopologies = stateful();
    subtopologies[0].state_changelog_topics[0].topic_configs = vec![KeyValue {
        key: "cleanup.policy".into(),
        value: "compact".into(),
    }];
    assert!(
        detail(
            &world.send(join("a", subtopologies)),
            StreamsStatus::MissingSourceTopics
        )
        .is_some()
    );
    let source = world.change(|cluster| cluster.topic("t", 2));
    let outcome = world.outcome(beat("a", 2)).unwrap();
    let [topic] = &*outcome.to_create else {
        panic!("not one topic")
    };
    assert_eq!(
        (&*topic.name, topic.num_partitions, topic.replication_factor),
        ("log", 2, -1)
    );
    assert_eq!(topic.configs[0].value.as_deref(), Some("compact"));
    assert_eq!(
        (given(&outcome.response), world.state().as_str()),
        ((3, None), "NotReady")
    );
    world.change(|cluster| cluster.topic("log", 2));
    assert_eq!(given(&world.send(beat("a", 3))), (4, Some(vec![0, 1])));
    let described = world.describe().unwrap().topology.unwrap().subtopologies.unwrap();
    assert_eq!(described[0].state_changelog_topics[0].partitions, 2);
    world.change(|cluster| cluster.partition(source, 2, &[1]));
    let response = world.send(beat("a", 4));
    assert!(
        given(&response) == (4, Some(vec![]))
            && detail(&response, StreamsStatus::IncorrectlyPartitionedTopics).is_some()
    );
}

#[test]
fn a_member_needs_the_topology_of_the_group_or_an_older_epoch() {
    let mut world = World::new(&[("t", 1)]);
    let at = |member, epoch, subtopologies| Request {
        topology: Some(Topology { epoch, subtopologies }),
        ..join(member, Vec::new())
    };
    world.send(at("a", 1, stateless()));
    assert_eq!(
        world.error(at("b", 1, stateful())),
        ErrorCode::StreamsInvalidTopologyEpoch
    );
    assert_eq!(world.error(at("b", 2, stateless())), ErrorCode::InvalidRequest);
    assert!(detail(&world.send(at("b", 0, stateful())), StreamsStatus::StaleTopology).is_some());
    assert_eq!(world.send(at("c", 1, stateless())).status, Some(vec![]));
}

#[test]
fn the_order_within_and_among_copartition_groups_does_not_distinguish_topologies() {
    let mut world = World::new(&[("a", 1), ("b", 1), ("c", 1), ("d", 1)]);
    let topology = |groups: [[i16; 2]; 2]| {
        let groups = groups.map(|indexes| CopartitionGroup {
            source_topics: indexes.to_vec(),
            ..Default::default()
        });
        vec![Subtopology {
            copartition_groups: groups.to_vec(),
            ..reading("0", &["a", "b", "c", "d"])
        }]
    };
    world.send(join("first", topology([[3, 2], [0, 1]])));
    world.driver.reload();
    assert_eq!(world.error(join("second", topology([[1, 0], [2, 3]]))), ErrorCode::None);
    let other = join("third", topology([[0, 2], [1, 3]]));
    assert_eq!(world.error(other), ErrorCode::StreamsInvalidTopologyEpoch);
}

#[test]
fn a_refused_first_member_leaves_no_group() {
    let mut world = World::new(&[("t", 1)]);
    assert_eq!(
        world.error(join(&"m".repeat(256), stateless())),
        ErrorCode::InvalidRequest
    );
    assert_eq!(
        world.error(join("a", vec![reading("0", &[])])),
        ErrorCode::StreamsInvalidTopology
    );
    assert!(world.driver.log.is_empty() && world.driver.machine.groups.is_empty());
}
