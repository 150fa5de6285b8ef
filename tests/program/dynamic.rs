//! Configuration changes at runtime: listeners and cordoned log dirs.

use crate::support::client::{BROKER, Client};
use crate::support::log::plain_batch;
use crate::support::roles::CLUSTER;
use crate::support::waiting::{eventually, wait_for, wait_until};
use crate::support::{Start, TestFolder, free_port, tool};
use ottla_messages::describe_log_dirs_request::DescribeLogDirsRequest;
use ottla_messages::describe_log_dirs_response::DescribeLogDirsResponse;
use ottla_messages::update_features_request::{FeatureUpdateKey, UpdateFeaturesRequest};
use ottla_messages::update_features_response::UpdateFeaturesResponse;
use std::net::TcpListener;
use std::path::Path;
use std::time::Duration;

/// How long to wait for a move that should not happen.
const SHORT: Duration = Duration::from_millis(200);
const PROTOCOLS: &str = "PLAINTEXT:PLAINTEXT,EXTRA:PLAINTEXT,OTHER:PLAINTEXT,CONTROLLER:PLAINTEXT";

/// Connects as soon as the port is open. The broker answers a change before it takes effect.
#[track_caller]
fn connect_when_open(port: u16) -> Client {
    eventually(|| Client::connect(("127.0.0.1", port)).ok())
}

fn told_ports(client: &mut Client) -> Vec<i32> {
    let metadata = client.metadata().unwrap();
    metadata.brokers.iter().map(|broker| broker.port).collect()
}

#[test]
fn listeners_can_be_added_and_removed_without_a_restart() {
    let folder = TestFolder::make();
    let port = free_port();
    let extra = free_port();
    let other = free_port();
    let first = format!("PLAINTEXT://127.0.0.1:{port}");
    let broker = Start::on(folder.path())
        .set("listeners", &first)
        .set("advertised.listeners", &first)
        .set("listener.security.protocol.map", PROTOCOLS)
        .start();
    let mut client = broker.client();
    let mut listen = |listeners: &str| client.set_config(BROKER, "1", "listeners", listeners).unwrap();
    assert_eq!(listen(&format!("{first},EXTRA://127.0.0.1:{extra}")), 0);
    let mut guest = connect_when_open(extra);
    assert!(told_ports(&mut guest).is_empty(), "nobody is told of this listener yet");

    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let taken_port = taken.local_addr().unwrap().port();
    let both = format!("{first},EXTRA://127.0.0.1:{taken_port},OTHER://127.0.0.1:{other}");
    assert_eq!(listen(&both), 0);
    drop(connect_when_open(other));
    assert!(guest.metadata().is_ok(), "an open listener stays where it is");

    assert_eq!(listen(&first), 0);
    assert!(guest.read_frame().is_err(), "it is sent away");
    assert!(Client::connect(("127.0.0.1", extra)).is_err());
    assert_eq!(told_ports(&mut client), [i32::from(port)]);
}

#[test]
fn a_new_listener_is_advertised_after_the_next_restart() {
    let folder = TestFolder::make();
    let port = free_port();
    let extra = free_port();
    let first = format!("PLAINTEXT://127.0.0.1:{port}");
    let start = || {
        Start::on(folder.path())
            .set("listeners", &first)
            .set("listener.security.protocol.map", PROTOCOLS)
            .start()
    };
    let broker = start();
    let mut client = broker.client();
    let both = format!("{first},EXTRA://127.0.0.1:{extra}");
    assert_eq!(client.set_config(BROKER, "1", "listeners", &both).unwrap(), 0);
    drop(connect_when_open(extra));
    let refused = client.set_config(BROKER, "1", "listeners", &first).unwrap();
    assert_eq!(refused, 42, "what is told to clients must stay open");
    drop(broker);
    let broker = start();
    assert_eq!(broker.port, port);
    let mut guest = Client::connect(("127.0.0.1", extra)).unwrap();
    assert_eq!(told_ports(&mut guest), [i32::from(extra)]);
}

#[test]
fn a_relative_log_dir_can_be_cordoned_by_the_path_that_the_broker_reports() {
    let folder = TestFolder::make();
    let up_to_root = "../".repeat(std::env::current_dir().unwrap().components().count() - 1);
    let relative = format!("{up_to_root}{}", folder.path().strip_prefix("/").unwrap().display());
    let broker = Start::on(relative.as_ref()).start();
    let describe = || {
        let request = DescribeLogDirsRequest::default();
        let response: DescribeLogDirsResponse = broker.client().call(5, &request).unwrap();
        response.results[0].clone()
    };
    let reported = describe().log_dir;
    assert!(reported.starts_with('/'), "{reported}");
    let altered = broker.client().set_config(BROKER, "1", "cordoned.log.dirs", &reported);
    assert_eq!(altered.unwrap(), 0);
    wait_until(|| describe().is_cordoned);
}

#[test]
fn a_cordoned_directory_takes_no_new_partitions() {
    let folder = TestFolder::make();
    let (one, two) = (folder.join("one"), folder.join("two"));
    let broker = Start::on(folder.path())
        .set("log.dirs", &format!("{},{}", one.display(), two.display()))
        .set("cordoned.log.dirs", &one.display().to_string())
        .start();
    let mut client = broker.client();
    let mut cordon = |dir: &str| client.set_config(BROKER, "1", "cordoned.log.dirs", dir).unwrap();
    let mut writer = broker.client();
    let mut write = |topic: &str| {
        writer.create_ready_topic(topic, 2, &[]);
        for partition in 0..2 {
            let records = plain_batch("a", 1, 1);
            writer.append(topic, partition, records);
        }
    };
    write("first");
    assert!(two.join("first-0").exists() && two.join("first-1").exists());
    assert_eq!(cordon(&two.display().to_string()), 0);
    write("second");
    assert!(one.join("second-0").exists() && one.join("second-1").exists());
    assert_eq!(cordon("*"), 0);
    let mut names = (0..).map(|number| format!("more-{number}"));
    let create = || writer.create_topic(&names.next().unwrap(), 1, &[]).unwrap();
    assert_eq!(wait_for(create, |code| *code != 0), 38, "no broker takes it");
}

/// Formats the folder of a single node with the metadata version of an older release.
fn format(folder: &TestFolder, release: &str) {
    let file = folder.join("server.properties");
    let text = format!(
        "process.roles=broker,controller\nnode.id=1\ncontroller.listener.names=CONTROLLER\n\
         listeners=PLAINTEXT://127.0.0.1:1,CONTROLLER://127.0.0.1:2\ncontroller.quorum.bootstrap.servers=127.0.0.1:2\nlog.dirs={}\n",
        folder.path().display()
    );
    tool::format(
        &file,
        &text,
        &format!("-t {CLUSTER} --standalone --release-version {release}"),
    );
}

#[test]
fn log_dirs_are_cordoned_only_once_the_metadata_version_supports_it() {
    let folder = TestFolder::make();
    format(&folder, "4.2");
    let broker = Start::on(folder.path()).set("cordoned.log.dirs", "*").start();
    let mut client = broker.client();
    let mut is_cordoned = || {
        let answer: DescribeLogDirsResponse = client.call(5, &DescribeLogDirsRequest::default()).unwrap();
        answer.results[0].is_cordoned
    };
    assert!(!is_cordoned());
    let mut client = broker.client();
    assert_eq!(client.create_topic("before", 1, &[]).unwrap(), 0);
    let update = FeatureUpdateKey {
        feature: "metadata.version".into(),
        max_version_level: 30,
        ..Default::default()
    };
    let request = UpdateFeaturesRequest {
        timeout_ms: 60_000,
        feature_updates: vec![update],
        ..Default::default()
    };
    let answer: UpdateFeaturesResponse = client.call(1, &request).unwrap();
    assert_eq!(answer.error_code, 0, "{answer:?}");
    wait_until(is_cordoned);
}

/// Total size of the unfinished copies in a log dir.
fn copied(dir: &Path) -> u64 {
    let folders = std::fs::read_dir(dir).unwrap().map(|folder| folder.unwrap().path());
    let copies = folders.filter(|path| path.to_string_lossy().ends_with("-copy-delete"));
    let sizes = copies.filter_map(|path| std::fs::metadata(path.join("00000000000000000000.log")).ok());
    sizes.map(|file| file.len()).sum()
}

#[test]
fn moves_between_log_dirs_are_throttled() {
    let folder = TestFolder::make();
    let (one, two) = (folder.join("one"), folder.join("two"));
    let broker = Start::on(folder.path())
        .set("log.dirs", &format!("{},{}", one.display(), two.display()))
        .start();
    let mut client = broker.client();
    let rate = "replica.alter.log.dirs.io.max.bytes.per.second";
    assert_eq!(client.set_config(BROKER, "", rate, "1").unwrap(), 0);
    client.create_ready_topic("t", 1, &[]);
    for _ in 0..10 {
        let records = plain_batch("a", 1, 1_000_000);
        client.append("t", 0, records);
    }
    let target = if one.join("t-0").exists() { &two } else { &one };
    assert_eq!(client.move_replica("t", 0, target).unwrap(), 0);
    wait_until(|| copied(target) > 0);
    std::thread::sleep(SHORT);
    assert!(!target.join("t-0").exists(), "a byte a second is too little");
    assert_eq!(client.set_config(BROKER, "", rate, "1000000000").unwrap(), 0);
    wait_until(|| target.join("t-0").exists());
}
