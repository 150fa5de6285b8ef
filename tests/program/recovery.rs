//! Combined nodes come back from everyday faults without an operator.

use crate::support::client::produce_request;
use crate::support::cluster::{led_by, reassign};
use crate::support::combined::Nodes;
use crate::support::log::{batch, numbered, plain_batch};
use crate::support::transactional::Producer;
use crate::support::waiting::{eventually, wait_for_value};
use crate::support::{Broker, Start, TestFolder, tool};
use bytes::Bytes;
use ottla_messages::produce_response::ProduceResponse;
use std::fs;
use std::os::unix::fs::FileExt;

const SEGMENT: &str = "00000000000000000000.log";
/// With this setting, a partition that waits for the absent node fails the test.
const ENDLESS_WAIT: &str = "replica.lag.time.max.ms=600000";

fn change_features(node: &Broker, command: &str) {
    let ran = tool::run(&format!(
        "features --bootstrap-server 127.0.0.1:{} {command}",
        node.port
    ));
    assert_eq!(ran.code, Some(0), "{}", ran.errors);
}

/// A record of an idempotent producer, so that a retry does not change the offsets.
fn record(sequence: i32) -> Bytes {
    batch("r", 1, 100, numbered((1_000_000, 0), sequence))
}

#[test]
fn a_new_owner_or_mode_after_a_kill_is_no_restore_but_a_copy_over_the_files_is() {
    // On other file systems, each kill counts as a power failure.
    if ottla_system::mount_id(&std::env::temp_dir()).is_none() {
        return;
    }
    let mut nodes = Nodes::start(ENDLESS_WAIT, "");
    nodes.create("t", "1:2:3");
    nodes.kill(&[3]);
    assert_eq!(nodes.write(0, &record(0)), 0);
    nodes.kill(&[1, 2]);
    nodes.shell("chown -R $(id -u):$(id -g) 1 2; chmod -R g+rw 1 2");
    nodes.run(&[1, 2]);
    assert_eq!(nodes.write(0, &record(1)), 1);

    nodes.node(1).suspended(|| nodes.shell("cp -a 1 copy"));
    assert_eq!(nodes.write(0, &record(2)), 2);
    nodes.kill(&[1, 2]);
    nodes.shell("rm -r copy/__cluster_metadata-0; cp -a copy/. 1; chmod -R g+rw 1");
    nodes.run(&[1, 3]);
    nodes.until(1, |partition| partition.leader_id == -1);
    nodes.run(&[2]);
    assert_eq!(nodes.write(0, &plain_batch("new", 1, 100)), 3);
}

#[test]
fn after_a_power_failure_of_three_nodes_the_better_log_of_two_leads() {
    let mut nodes = Nodes::start("replica.lag.time.max.ms=2000", "");
    nodes.create("t", "1:2:3,2:3:1,3:1:2,3:2:1");
    for (partition, sequence) in (0..4).flat_map(|partition| [(partition, 0), (partition, 1)]) {
        nodes.write(partition, &record(sequence));
    }
    nodes.until(1, |partition| partition.isr_nodes.len() == 3);
    nodes.kill(&[1, 2, 3]);
    for node in [1, 2] {
        fs::write(nodes.dir(node).join(".ottla_running"), "another mount\n").unwrap();
        for partition in [node - 1, node + 1] {
            let path = nodes.dir(node).join(format!("t-{partition}/{SEGMENT}"));
            fs::write(&path, &fs::read(&path).unwrap()[..record(0).len() + 70]).unwrap();
        }
    }
    nodes.run(&[1, 2]);
    for partition in 0..4 {
        assert_eq!(nodes.write(partition, &record(2)), 2);
    }
    nodes.run(&[3]);
    nodes.until(3, |partition| partition.isr_nodes.len() == 3);
}

#[test]
fn a_replica_whose_only_remaining_records_have_diverged_is_copied_again() {
    let mut nodes = Nodes::start("log.segment.bytes=1048576\nreplica.lag.time.max.ms=2000", "");
    let whole_segment = plain_batch("large", 1, 600_000);
    nodes.create("t", "1:2:3");
    nodes.write(0, &whole_segment);
    nodes.kill(&[2, 3]);
    let request = produce_request(1, "t", 0, whole_segment);
    let _: ProduceResponse = nodes.client(1).call(12, &request).unwrap();
    nodes.kill(&[1]);
    nodes.shell(&format!("cd 1/t-0; rm -f {SEGMENT} *.snapshot leader-epoch-checkpoint"));
    nodes.run(&[2, 3]);
    nodes.write(0, &record(0));
    nodes.run(&[1]);
    nodes.until(1, |partition| partition.isr_nodes.len() == 3);
}

#[test]
fn a_replica_that_was_away_while_all_records_were_deleted_recognizes_a_retry() {
    let mut nodes = Nodes::start("replica.high.watermark.checkpoint.interval.ms=600000", "");
    nodes.create("t", "1:2:3");
    assert_eq!(nodes.write(0, &record(0)), 0);
    nodes.kill(&[1]);
    nodes.until(2, |partition| partition.leader_id == 2);
    eventually(|| nodes.client(2).delete_records("t", 0, 1).unwrap().ok());
    nodes.run(&[1]);
    nodes.until(1, |partition| partition.isr_nodes.len() == 3);
    reassign(&mut nodes.client(1), "t", &[1, 3]);
    nodes.client(1).metadata_when(led_by(1)).unwrap();
    assert_eq!(nodes.write(0, &record(0)), 0);
}

#[test]
fn a_log_dir_that_fails_after_an_upgrade_of_the_metadata_version_gets_new_leaders() {
    let settings = "log.dirs=$DIR,$DIR-more\nreplica.high.watermark.checkpoint.interval.ms=100";
    let nodes = Nodes::start(settings, "--release-version 3.6");
    nodes.create("t", "1:2:3,1:2:3");
    (0..2).for_each(|partition| assert_eq!(nodes.write(partition, &record(0)), 0));
    change_features(nodes.node(1), "upgrade --metadata 3.8");
    let failing = i32::from(nodes.folder.join("1-more/t-1").exists());
    nodes.shell("mv 1-more lost; touch 1-more");
    nodes.until(2, |partition| {
        partition.partition_index != failing || partition.leader_id > 1
    });
    assert_eq!(nodes.write(failing, &record(1)), 1);
}

#[test]
fn a_controller_fetches_a_damaged_metadata_log_again_and_then_votes() {
    let mut nodes = Nodes::start("", "");
    nodes.create("t", "1:2:3");
    assert_eq!(nodes.write(0, &record(0)), 0);
    nodes.kill(&[1]);
    let path = nodes.dir(1).join("__cluster_metadata-0").join(SEGMENT);
    fs::File::options()
        .write(true)
        .open(path)
        .unwrap()
        .write_all_at(&[0x55; 512], 512)
        .unwrap();
    nodes.run(&[1]);
    nodes.until(1, |partition| partition.isr_nodes.len() == 3);
    nodes.kill(&[2, 3]);
    nodes.run(&[2]);
    assert_eq!(nodes.write(0, &record(1)), 1);
}

#[test]
fn a_producer_can_abort_a_transaction_that_has_timed_out_after_a_downgrade() {
    let folder = TestFolder::make();
    let broker = Start::on(folder.path())
        .set("transaction.abort.timed.out.transaction.cleanup.interval.ms", "100")
        .start();
    let mut client = broker.client();
    client.create_ready_topic("t", 1, &[]);
    let mut producer = Producer::with_timeout(&mut client, "p", 1_500);
    assert_eq!(producer.send(&mut client, 12, "t", 0), (0, 0));
    change_features(&broker, "downgrade --feature transaction.version=1");
    wait_for_value(|| client.stable_offset("t", 0).unwrap(), 2);
    assert_eq!(producer.end(&mut client, 5, false), 0);
    assert_eq!(producer.add(&mut client, "t", 0), 0);
    assert_eq!(producer.send(&mut client, 11, "t", 0), (0, 2));
}
