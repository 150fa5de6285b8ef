//! Replicas that begin after the remote records: on another broker, or in another log dir.

use super::*;
use crate::support::combined::Nodes;
use crate::support::log::numbered;
use crate::support::tool;

/// Three nodes with the topic `t`, which node 1 leads.
fn cluster(store: &TestFolder, settings: &str) -> Nodes {
    let url = format!("ottla.remote.storage.url=file://{}", store.path().display());
    let nodes = Nodes::start(&format!("{SETTINGS}\n{url}\n{settings}"), "");
    nodes.create(
        "t",
        "1:2:3 --config remote.storage.enable=true --config retention.bytes=3100000",
    );
    nodes
        .client(1)
        .metadata_when(|metadata| metadata.topics.len() == 2)
        .unwrap();
    // The first broker that is ready creates the internal topic, and may be its only replica in sync.
    nodes.until(1, |partition| partition.isr_nodes.len() == 3);
    nodes
}

/// Also KAFKA-20732: the limit has room for all records, but not for any of them twice.
#[test]
fn a_follower_that_skips_the_remote_records_can_lead() {
    let store = TestFolder::make();
    let mut nodes = cluster(&store, "");
    let producer = eventually(|| nodes.client(1).init_producer().ok().filter(|(id, _)| *id >= 0));
    nodes.kill(&[2]);
    nodes.until(1, |partition| partition.isr_nodes.len() == 2);
    nodes.write(0, &large(numbered(producer, 0)));
    write(&mut nodes.client(1), 0, 9);
    await_offset(&mut nodes.client(1), EARLIEST_LOCAL, 9);
    nodes.run(&[2]);
    nodes.until(2, |partition| partition.isr_nodes.len() == 3);
    nodes.kill(&[1]);
    assert_eq!(nodes.write(0, &large(numbered(producer, 0))), 0, "a duplicate");
    let mut client = nodes.client(2);
    await_offset(&mut client, -1, 10);
    write(&mut client, 0, 3);
    await_offset(&mut client, EARLIEST_LOCAL, 12);
    assert_serves(&mut client, 0..13);
    assert_eq!(files(store.path(), ".log").len(), 4);
}

#[test]
fn a_follower_that_has_lost_its_local_start_and_its_epochs_begins_after_the_remote_records() {
    let store = TestFolder::make();
    let mut nodes = cluster(&store, "");
    nodes.write(0, &large(BatchSpec::default()));
    write(&mut nodes.client(1), 0, 9);
    await_offset(&mut nodes.client(1), EARLIEST_LOCAL, 9);
    wait_for_value(|| files(&nodes.dir(2).join("t-0"), ".log").len(), 1);
    assert_eq!(nodes.client(1).delete_records("t", 0, 1).unwrap(), Ok(1));
    nodes.kill(&[2]);
    nodes.until(1, |partition| partition.isr_nodes.len() == 2);
    nodes.shell("rm 2/t-0/.ottla_* 2/t-0/leader-epoch-checkpoint");
    nodes.run(&[2]);
    nodes.until(2, |partition| partition.isr_nodes.len() == 3);
    nodes.kill(&[1]);
    await_offset(&mut nodes.client(2), -1, 10);
    assert_serves(&mut nodes.client(2), 1..10);
}

#[test]
fn a_follower_that_has_lost_a_copied_segment_and_its_epochs_begins_after_the_remote_records() {
    let store = TestFolder::make();
    let mut nodes = cluster(&store, "log.local.retention.bytes=-2");
    nodes.write(0, &large(BatchSpec::default()));
    write(&mut nodes.client(1), 0, 2);
    // The second segment begins a new leader epoch.
    nodes.kill(&[1]);
    nodes.write(0, &large(BatchSpec::default()));
    nodes.run(&[1]);
    nodes.until(2, |partition| partition.isr_nodes.len() == 3);
    let mut leader = nodes.client(2);
    write(&mut leader, 0, 6);
    await_offset(&mut leader, LATEST_TIERED, 8);
    nodes.stop(3);
    nodes.until(2, |partition| partition.isr_nodes.len() == 2);
    wait_until(|| leader.set_topic_config("t", "local.retention.bytes", "1").unwrap() == 0);
    let local_segments = |node| files(&nodes.dir(node).join("t-0"), ".log").len();
    wait_for_value(|| [1, 2].map(local_segments), [1, 1]);
    nodes.shell("rm 3/t-0/*03.log 3/t-0/*.snapshot 3/t-0/leader-epoch-checkpoint");
    nodes.run(&[3]);
    nodes.until(3, |partition| partition.isr_nodes.len() == 3);
}

#[test]
fn a_new_follower_needs_cluster_action_but_no_acl_on_the_topic() {
    let store = TestFolder::make();
    let settings = r#"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
allow.everyone.if.no.acl.found=true
super.users=User:c
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT
sasl.enabled.mechanisms=PLAIN
sasl.mechanism.controller.protocol=PLAIN
listener.name.controller.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \
  username="c" password="c" user_c="c";"#;
    let mut nodes = cluster(&store, settings);
    nodes.kill(&[2]);
    nodes.until(1, |partition| partition.isr_nodes.len() == 2);
    nodes.write(0, &large(BatchSpec::default()));
    write(&mut nodes.client(1), 0, 9);
    await_offset(&mut nodes.client(1), EARLIEST_LOCAL, 9);
    let port = nodes.node(1).port;
    tool::ask(
        port,
        "acls --add --topic t --operation Describe --allow-principal User:other",
    );
    nodes
        .client(1)
        .metadata_when(|metadata| metadata.topics.len() == 1)
        .unwrap();
    nodes.run(&[2]);
    // No client of this listener may see the topic, so the replica's own directory has to tell.
    wait_until(|| !files(&nodes.dir(2).join("t-0"), "00000000000000000009.log").is_empty());
}

/// KAFKA-16711.
#[test]
fn copies_and_local_retention_go_on_after_a_move_to_another_log_dir() {
    let site = Site::new();
    let dirs = ["a", "b"].map(|name| site.folder.join(name));
    let setting = format!("{},{}", dirs[0].display(), dirs[1].display());
    let (broker, mut client) = site.start_with_records(&[("log.dirs", &setting)]);
    let old = dirs.iter().position(|dir| dir.join("t-0").exists()).unwrap();
    assert_eq!(client.move_replica("t", 0, &dirs[1 - old]).unwrap(), 0);
    wait_until(|| !dirs[old].join("t-0").exists());
    write(&mut client, 0, 3);
    await_offset(&mut client, EARLIEST_LOCAL, 12);
    broker.kill();
    let (_broker, mut client) = site.start(&[("log.dirs", &setting)]);
    assert_serves(&mut client, 0..13);
    assert_eq!(files(&site.store(), ".log").len(), 4);
}
