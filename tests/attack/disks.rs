//! A disk that is slow, full or failing.

use crate::faults::Faults;
use crate::stranger;
use crate::support::client::Client;
use crate::support::cluster::{Cluster, DIRS, PATIENCE};
use crate::support::{Start, TestFolder};
use ottla_schema::metadata_response::MetadataResponse;
use std::path::PathBuf;
use std::time::{Duration, Instant};

#[test]
fn creating_a_topic_on_a_slow_disk_does_not_delay_other_clients() {
    let folder = TestFolder::make();
    let faults = Faults::new(folder.path());
    let broker = faults.under(Start::on(&folder.join("data"))).start();
    let mut client = Client::connect(broker.address()).unwrap();
    faults.syncs_take(Duration::from_secs(5));
    let (waited, created) = stranger::beside(broker.address(), || client.create_topic("a", 1, &[]).unwrap());
    assert_eq!(created, 0);
    assert!(faults.syncs() > 0);
    assert!(waited < stranger::TOO_LONG, "{waited:?}");
}

#[test]
fn a_replica_leaves_the_isr_if_its_disk_dies_while_nothing_is_written() {
    let mut cluster = Cluster::start(&[("replica.high.watermark.checkpoint.interval.ms", "100")]);
    let faults = Faults::new(&cluster.home(2));
    cluster.take(2).stop();
    cluster.start_broker_with(2, |start| faults.under(start));
    cluster.create_topic("t", &[1, 2]);
    // Once the topic is in a checkpoint, an idle broker has no reason to write that again.
    let dirs = DIRS.map(|dir| cluster.home(2).join(dir));
    let has_topic = |dir: &&PathBuf| {
        let ids = std::fs::read_to_string(dir.join(".ottla_ids"));
        ids.is_ok_and(|text| text.contains("t 0 "))
    };
    let until = Instant::now() + PATIENCE;
    let dir = loop {
        if let Some(dir) = dirs.iter().find(has_topic) {
            break dir;
        }
        assert!(Instant::now() < until, "the follower writes no checkpoint");
        std::thread::yield_now();
    };
    // The metadata log lies in a folder of its own, and may be written at any time.
    faults.only_in(dir.join(".ottla").to_str().unwrap());
    faults.syncs_fail(true);
    let is_alone = |metadata: &MetadataResponse| metadata.topics[0].partitions[0].isr_nodes == [1];
    cluster.client(1).metadata_when(is_alone).unwrap();
}
