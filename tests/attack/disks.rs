//! A disk that is slow, full or failing.

use crate::faults::Faults;
use crate::stranger;
use crate::support::client::{BROKER, Client};
use crate::support::cluster::{Cluster, DIRS, LONG_TIMEOUTS};
use crate::support::log::plain_batch;
use crate::support::waiting::{Deadline, TIMEOUT, eventually, wait_until};
use crate::support::{Start, TestFolder};
use ottla_messages::metadata_response::MetadataResponse;
use std::path::PathBuf;
use std::time::Duration;

#[test]
fn creating_a_topic_on_a_slow_disk_does_not_delay_other_clients() {
    let folder = TestFolder::make();
    let faults = Faults::new(folder.path());
    let broker = faults.under(Start::on(&folder.join("data"))).start();
    let mut client = broker.client();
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
        let ids = std::fs::read_to_string(dir.join(".ottla_roster"));
        ids.is_ok_and(|text| text.contains("t 0 "))
    };
    let dir = eventually(|| dirs.iter().find(has_topic));
    // The metadata log lies in a folder of its own, and may be written at any time.
    faults.only_in(dir.join(".ottla").to_str().unwrap());
    faults.syncs_fail(true);
    let is_alone = |metadata: &MetadataResponse| metadata.topics[0].partitions[0].isr_nodes == [1];
    cluster.client(1).metadata_when(is_alone).unwrap();
}

#[test]
fn new_fetchers_do_not_wait_for_an_old_one_whose_disk_hangs() {
    let mut cluster = Cluster::start(&[("log.flush.interval.messages", "1"), LONG_TIMEOUTS[0]]);
    let faults = Faults::new(&cluster.home(2));
    // A later change of the partition's metadata would wait for the flush. Brokers with one log dir do not report it.
    let [first, second] = [1, 2].map(|node| cluster.home(node).join(DIRS[0]).display().to_string());
    cluster.take(1).stop();
    cluster.take(2).stop();
    cluster.start_broker_with(1, |start| start.set("log.dirs", &first));
    cluster.start_broker_with(2, |start| faults.under(start.set("log.dirs", &second)));
    let produce = |topic| {
        let records = plain_batch("r", 1, 10);
        let answer = cluster.client(1).produce_with(1, topic, 0, records);
        assert_eq!(answer.unwrap().error_code, 0);
    };
    cluster.create_topic("hangs", &[1, 2]);
    produce("hangs");
    cluster.until_same(1, 2, "hangs");
    faults.only_in("hangs-0/00000000000000000000.log");
    faults.syncs_take(TIMEOUT * 10);
    produce("hangs");
    faults.await_sync();
    let changed = cluster.client(1).set_config(BROKER, "", "num.replica.fetchers", "2");
    assert_eq!(changed.unwrap(), 0);
    cluster.create_topic("t", &[1, 2]);
    produce("t");
    cluster.until_same(1, 2, "t");
}

#[test]
fn a_log_dir_goes_offline_if_the_folder_of_a_deleted_topic_cannot_be_renamed() {
    let folder = TestFolder::make();
    let faults = Faults::new(folder.path());
    let start = || Start::on(&folder.join("data"));
    let broker = faults.under(start()).start();
    let mut client = broker.client();
    let use_topic = |client: &mut Client| {
        client.create_ready_topic("t", 1, &[]);
        let produced = client.produce("t", 0, plain_batch("r", 1, 10)).unwrap();
        assert_eq!((produced.error_code, produced.base_offset), (0, 0));
    };
    use_topic(&mut client);
    faults.only_in("-delete");
    faults.renames_fail();
    // The node may end before it responds.
    let _ = client.delete_topic("t");
    let (_, said) = broker.ended(TIMEOUT);
    assert!(!said.starts_with("it goes on"), "{said}");
    let broker = start().start();
    use_topic(&mut broker.client());
}

#[test]
fn a_move_that_a_disk_refuses_leaves_no_folder() {
    let folder = TestFolder::make();
    let faults = Faults::new(folder.path());
    let dirs = DIRS.map(|dir| folder.join(dir));
    let both = format!("{},{}", dirs[0].display(), dirs[1].display());
    let broker = faults.under(Start::on(&dirs[0]).set("log.dirs", &both)).start();
    let mut client = broker.client();
    client.create_ready_topic("t", 1, &[]);
    client.append("t", 0, plain_batch("r", 1, 10));
    let target = dirs.iter().find(|dir| !dir.join("t-0").exists()).unwrap();
    faults.only_in("partition.metadata");
    faults.renames_fail();
    assert_ne!(client.move_replica("t", 0, target).unwrap(), 0);
    // The next start would continue that move.
    let mut names = std::fs::read_dir(target)
        .unwrap()
        .map(|entry| entry.unwrap().file_name());
    assert!(!names.any(|name| name.to_string_lossy().ends_with("-copy-delete")));
}

#[test]
fn a_stopping_broker_closes_its_connections_before_it_waits_for_a_disk() {
    let folder = TestFolder::make();
    let faults = Faults::new(folder.path());
    let broker = faults.under(Start::on(&folder.join("data"))).start();
    let mut client = broker.client();
    client.create_ready_topic("hangs", 1, &[("segment.bytes", "1048576")]);
    faults.only_in("hangs-0/00000000000000000000.log");
    faults.syncs_take(TIMEOUT * 10);
    for _ in 0..2 {
        client.append("hangs", 0, plain_batch("r", 1, 600_000));
    }
    faults.await_sync();
    broker.signal(rustix::process::Signal::TERM);
    wait_until(|| client.metadata().is_err());
}

#[test]
fn a_failed_log_dir_is_noticed_while_a_checkpoint_hangs() {
    let folder = TestFolder::make();
    let faults = Faults::new(folder.path());
    let start = Start::on(&folder.join("data")).set("replica.high.watermark.checkpoint.interval.ms", "100");
    let broker = faults.under(start).start();
    let mut client = broker.client();
    client.create_ready_topic("t", 1, &[("flush.messages", "1")]);
    let mut produce = || client.produce("t", 0, plain_batch("r", 1, 10));
    assert_eq!(produce().unwrap().error_code, 0);
    faults.only_in("replication-offset-checkpoint");
    faults.syncs_take(TIMEOUT * 10);
    let deadline = Deadline::after(TIMEOUT);
    while faults.syncs() == 0 {
        deadline.check("the broker writes no checkpoint");
        assert_eq!(produce().unwrap().error_code, 0);
    }
    faults.only_in("/t-0");
    faults.syncs_take(Duration::ZERO);
    faults.syncs_fail(true);
    // The node may end before it responds.
    let _ = produce();
    let (_, said) = broker.ended(TIMEOUT);
    assert!(!said.starts_with("it goes on"), "{said}");
}
