use super::*;
use crate::group::records::Record;
use crate::machine::Written;
use ottla_messages::streams_group_heartbeat_request::{Endpoint, KeyValue};

fn with_configs(name: &str, replication_factor: i16, configs: &[(&str, &str)]) -> TopicInfo {
    let configs = configs.iter().map(|(key, value)| KeyValue {
        key: (*key).into(),
        value: (*value).into(),
    });
    TopicInfo {
        replication_factor,
        topic_configs: configs.collect(),
        ..internal(name, 0)
    }
}

/// Rewrites the log as another release would have written it, and loads it.
fn rewrite(world: &mut World, change: impl Fn(&mut Record)) {
    for entry in &mut world.driver.log {
        let mut record = Record::decode(entry.0.clone(), entry.1.clone()).unwrap().unwrap();
        change(&mut record);
        *entry = record.encode().unwrap();
    }
    world.driver.reload();
}

/// Kafka 4.3.1 wrote these values for the group `app` in `protocol-tests/exchanges/85-streams-groups.txt`. Only the
/// client id was changed, and the hash of the topics left out.
#[test]
fn records_have_the_same_bytes_as_in_kafka() {
    let topics = [("lines", 2), ("app-words", 2), ("app-store", 2)];
    let mut world = World::with(&topics, &[("group.streams.num.standby.replicas", "1")]);
    let first = Subtopology {
        repartition_sink_topics: vec!["app-words".into()],
        ..reading("0", &["lines"])
    };
    let second = Subtopology {
        repartition_source_topics: vec![with_configs(
            "app-words",
            0,
            &[("retention.ms", "-1"), ("cleanup.policy", "delete")],
        )],
        state_changelog_topics: vec![with_configs("app-store", 1, &[("cleanup.policy", "compact")])],
        ..reading("1", &[])
    };
    let subtopologies = vec![first, second];
    world.send(Request {
        topology: Some(Topology {
            epoch: 1,
            subtopologies,
        }),
        ..join("m1", Vec::new())
    });
    world.send(Request {
        process_id: Some("p-m2".into()),
        user_endpoint: Some(Endpoint {
            host: "one".into(),
            port: 80,
        }),
        ..join("m2", Vec::new())
    });
    let hex = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
    let log = world.driver.log.iter();
    let log: Vec<(u8, String)> = log
        .filter_map(|(key, value)| Some((key[1], hex(value.as_ref()?))))
        .collect();
    let topology = "00000000000103023002066c696e65730101020a6170702d776f72647301010002310101020a6170702d73746f7265000000000001020f\
                    636c65616e75702e706f6c69637908636f6d70616374000001020a6170702d776f726473000000000000030d726574656e74696f6e2e6d\
                    73032d31000f636c65616e75702e706f6c6963790764656c6574650000010000";
    for (kind, end) in [
        (23, topology),
        (
            17,
            "02000400000001011902156e756d2e7374616e6462792e7265706c69636173023100",
        ),
        (
            19,
            "00000000046170700b2f3132372e302e302e31000075300000000005702d6d3201046f6e650050000100",
        ),
        (21, "000003023002000000010002310200000001000202310200000000000100"),
        // The part after the two epochs: the member waits for its active tasks, and has a standby task.
        (22, "03010202310200000000000101010100"),
    ] {
        assert!(
            log.iter().any(|(known, value)| *known == kind && value.ends_with(end)),
            "{kind}: {log:?}"
        );
    }
    let kinds: Vec<u8> = log.iter().map(|(kind, _)| *kind).collect();
    assert_eq!(kinds, [19, 23, 17, 21, 20, 22, 19, 17, 21, 21, 20, 22]);
}

#[test]
fn fields_of_kafka_4_4_are_kept_when_the_epoch_increases() {
    let mut world = World::new(&[("t", 1)]);
    world.send(join("a", stateless()));
    rewrite(&mut world, |record| {
        if let Record::StreamsGroup(_, Some(value)) = record {
            value.stored_description_topology_epoch = 0;
        }
    });
    assert_eq!(world.send(beat("a", 2)).member_epoch, 2);
    world.send(beat("a", -1));
    // The last record is that of the empty target assignment.
    let (key, value) = world.driver.log.iter().nth_back(1).unwrap().clone();
    let Ok(Some(Record::StreamsGroup(_, Some(value)))) = Record::decode(key, value) else {
        panic!("not the record with the epoch");
    };
    assert_eq!((value.epoch, value.stored_description_topology_epoch), (3, 0));
}

#[test]
fn a_task_without_a_stored_epoch_counts_as_assigned_at_the_member_epoch() {
    let mut world = World::new(&[("t", 1)]);
    world.send(join("a", stateless()));
    world.send(join("b", stateless()));
    assert_eq!(world.send(beat("a", 2)).member_epoch, 3);
    assert_eq!(world.driver.commit("a", 2, 7), ErrorCode::None);
    rewrite(&mut world, |record| {
        if let Record::StreamsCurrent(_, Some(value)) = record {
            value
                .active_tasks
                .iter_mut()
                .for_each(|tasks| tasks.assignment_epochs = Some(Vec::new()));
        }
    });
    assert_eq!(world.driver.commit("a", 2, 7), ErrorCode::StaleMemberEpoch);
}

#[test]
fn a_member_in_a_state_of_a_later_release_must_join_again() {
    let mut world = World::new(&[("t", 1)]);
    world.send(join("a", stateless()));
    rewrite(&mut world, |record| {
        if let Record::StreamsCurrent(_, Some(value)) = record {
            value.state = 9;
        }
    });
    assert_eq!(world.error(owning("a", 2, &[0], &[])), ErrorCode::FencedMemberEpoch);
    assert_eq!(given(&world.send(join("a", stateless()))), (2, Some(vec![0])));
}
