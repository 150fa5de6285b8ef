//! Reset, snapshots and fixtures.

use crate::support::TestFolder;
use crate::support::embedded::{Controlled, commit, read, write};
use crate::support::groups::coordinator;
use crate::support::transactional::Producer;
use crate::test_controls::actions::join_group;
use ottla::{Cluster, Error, NodeState};
use serde_json::{Value, json};
use std::collections::BTreeSet;

fn of_leader(cluster: &Controlled) -> crate::support::client::Client {
    cluster.client(cluster.0.leader("t", 0).unwrap())
}

#[test]
fn a_reset_returns_to_the_first_start_on_the_same_ports() {
    for brokers in [1, 3] {
        let cluster = Controlled::start(Cluster::builder().brokers(brokers).topic("t:2"));
        let servers = cluster.0.bootstrap_servers();
        let mut old = of_leader(&cluster);
        let cluster_id = old.metadata().unwrap().cluster_id;
        write(&mut old, "t", &["a=1"]);
        old.create_topic("other", 1, &[]).unwrap();
        cluster.rule(json!({}), json!({"hold": true}));
        cluster.0.kill(brokers.into()).unwrap();
        assert_eq!(cluster.call("POST /reset", Value::Null)["bootstrap_servers"], servers);
        assert_eq!(
            (&cluster.get("/faults")["faults"], &cluster.get("/requests")["requests"]),
            (&json!([]), &json!([]))
        );
        assert!(old.metadata().is_err() && cluster.0.nodes().iter().all(|node| node.state == NodeState::Running));
        let metadata = cluster.client(brokers.into()).metadata().unwrap();
        assert_eq!(
            (
                metadata.cluster_id,
                metadata.topics.len(),
                metadata.topics[0].partitions.len()
            ),
            (cluster_id, 1, 2)
        );
        assert!(read(&mut of_leader(&cluster), "t", 0).is_empty());
    }
}

#[test]
fn a_snapshot_is_restored_again_and_again_with_its_offsets() {
    for brokers in [1, 3] {
        let cluster = Controlled::start(Cluster::builder().brokers(brokers).topic("t"));
        write(&mut of_leader(&cluster), "t", &["a=1", "b=2"]);
        commit(&mut cluster.client(coordinator(&mut cluster.client(1))), 1);
        cluster.call("PUT /snapshots/s", Value::Null);
        for _ in 0..2 {
            write(&mut of_leader(&cluster), "t", &["c=3"]);
            cluster.call("POST /snapshots/s/restore", Value::Null);
            assert_eq!(read(&mut of_leader(&cluster), "t", 0), ["a=1", "b=2"]);
            assert_eq!(cluster.get("/groups/g?lag=1&wait_ms=60000")["lag"], 1);
        }
        cluster.call("DELETE /snapshots/s", Value::Null);
        assert_eq!(
            cluster
                .try_call("POST /snapshots/s/restore", Value::Null)
                .unwrap_err()
                .0,
            404
        );
    }
}

#[test]
fn any_number_of_clusters_start_from_a_fixture_and_reset_to_it() {
    for brokers in [1, 3] {
        let folder = TestFolder::make();
        let builder = || Cluster::builder().brokers(brokers);
        let original = Controlled::start(builder().topic("t").fixtures_dir(folder.path()));
        write(&mut of_leader(&original), "t", &["a=1"]);
        original.call("PUT /snapshots/s", Value::Null);
        let save = || original.try_call("POST /snapshots/s/save", json!({"directory": folder.path()}));
        assert_eq!((save().is_ok(), save().unwrap_err().0), (true, 409));
        let [one, other] = [(); 2].map(|()| Controlled::start(builder().fixture(folder.path())));
        write(&mut of_leader(&one), "t", &["b=2"]);
        assert_eq!(
            [&one, &other, &original].map(|it| read(&mut of_leader(it), "t", 0).len()),
            [2, 1, 1]
        );
        one.0.reset().unwrap();
        assert_eq!(read(&mut of_leader(&one), "t", 0), ["a=1"]);
        for unfit in [Cluster::builder().brokers(2), builder().topic("t:6")] {
            assert!(matches!(
                unfit.fixture(folder.path()).start(),
                Err(Error::Fixture { .. })
            ));
        }
    }
}

#[test]
fn no_time_passes_in_a_fixture() {
    use crate::support::log::{FIRST_TIMESTAMP, batch};
    let folder = TestFolder::make();
    let original = Controlled::start(
        Cluster::builder()
            .topic("t")
            .fixtures_dir(folder.path())
            .set("log.initial.task.delay.ms", 3_600_000),
    );
    original
        .client(1)
        .produce("t", 0, batch("old", 1, 1, Default::default()))
        .unwrap();
    original.call("PUT /snapshots/s", Value::Null);
    original.call("POST /snapshots/s/save", json!({"directory": folder.path()}));
    // As if it had been saved years ago, when the record was new.
    let description = std::fs::read_to_string(folder.join("fixture.properties")).unwrap();
    std::fs::write(
        folder.join("fixture.properties"),
        format!("{description}time={FIRST_TIMESTAMP}\n"),
    )
    .unwrap();
    let broker = Controlled::start(Cluster::builder().fixture(folder.path()));
    for (days, left) in [(6, 1), (2, 0)] {
        broker.call("POST /clock", json!({"advance_ms": days * 86_400_000}));
        assert_eq!(read(&mut broker.client(1), "t", 0).len(), left);
    }
}

#[test]
fn no_reset_or_restore_gives_a_producer_id_again() {
    let broker = Controlled::single();
    broker.0.snapshot("s").unwrap();
    let mut ids = BTreeSet::new();
    for _ in 0..2 {
        assert!(ids.insert(broker.client(1).init_producer().unwrap().0));
        broker.0.restore("s").unwrap();
        assert!(ids.insert(broker.client(1).init_producer().unwrap().0));
        broker.0.reset().unwrap();
    }
}

#[test]
fn snapshots_and_fixtures_have_no_members() {
    for kind in ["classic", "consumer", "share", "streams"] {
        let folder = TestFolder::make();
        let original = Controlled::start(Cluster::builder().topic("t").fixtures_dir(folder.path()));
        join_group(&mut original.client(1), kind);
        original.0.snapshot("s").unwrap();
        original.0.save("s", "saved").unwrap();
        original.0.restore("s").unwrap();
        for broker in [
            original,
            Controlled::start(Cluster::builder().fixture(folder.join("saved"))),
        ] {
            assert!(broker.0.group("g").wait().unwrap().members.is_empty(), "{kind}");
        }
    }
}

#[test]
fn a_fixture_is_saved_only_below_the_chosen_directory() {
    let (chosen, other) = (TestFolder::make(), TestFolder::make());
    std::os::unix::fs::symlink(other.path(), chosen.join("link")).unwrap();
    for builder in [Cluster::builder(), Cluster::builder().fixtures_dir(chosen.path())] {
        let broker = Controlled::start(builder);
        broker.0.snapshot("s").unwrap();
        for path in [other.join("a"), "link/a".into(), "../a".into(), "new/../../a".into()] {
            let refusal = broker.0.save("s", path).unwrap_err().to_string();
            assert!(refusal.contains("--fixtures-dir"), "{refusal}");
        }
    }
}

#[test]
fn a_transactional_id_of_a_fixture_fences_its_producer_from_before_the_reset() {
    let folder = TestFolder::make();
    let original = Controlled::start(Cluster::builder().topic("t").fixtures_dir(folder.path()));
    Producer::begin(&mut original.client(1), "x");
    original.0.snapshot("s").unwrap();
    original.0.save("s", folder.path()).unwrap();
    let broker = Controlled::start(Cluster::builder().fixture(folder.path()));
    let mut old = Producer::begin(&mut broker.client(1), "x");
    for _ in 0..2 {
        broker.0.reset().unwrap();
        let client = &mut broker.client(1);
        let mut new = Producer::begin(client, "x");
        assert_eq!(new.send(client, 12, "t", 0).0, 0);
        assert_ne!(old.send(client, 12, "t", 0).0, 0);
        old = new;
    }
}
