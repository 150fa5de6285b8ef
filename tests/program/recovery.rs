//! Combined nodes come back from everyday faults without an operator.

use crate::support::client::Client;
use crate::support::cluster::{TIMEOUT, led_by, reassign};
use crate::support::log::{batch, numbered};
use crate::support::roles::CLUSTER;
use crate::support::transactional::Producer;
use crate::support::{Broker, Start, TestFolder, tool};
use bytes::Bytes;
use ottla_base::record::BatchSpec;
use ottla_messages::metadata_response::{MetadataResponse, MetadataResponsePartition};
use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

const SEGMENT: &str = "00000000000000000000.log";
/// With this setting, a partition that waits for the absent node fails the test.
const ENDLESS_WAIT: &str = "replica.lag.time.max.ms=600000";

struct Nodes {
    running: [Option<Broker>; 3],
    folder: TestFolder,
}

impl Nodes {
    /// In `settings`, `$DIR` stands for the node's log dir.
    fn start(settings: &str, format_options: &str) -> Nodes {
        let folder = TestFolder::make();
        // Voters need fixed ports. On an address of their own, no other test takes one while a node is down.
        let [a, b, ..] = std::hash::BuildHasher::hash_one(&std::hash::RandomState::new(), 0).to_le_bytes();
        let host = if cfg!(target_os = "linux") {
            format!("127.{a}.{b}.2")
        } else {
            "127.0.0.1".into()
        };
        let sockets = [(); 3].map(|()| TcpListener::bind((host.as_str(), 0)).unwrap());
        let addresses @ [one, two, three] = sockets.map(|socket| socket.local_addr().unwrap());
        let mut nodes = Nodes {
            running: [None, None, None],
            folder,
        };
        for (node, address) in (1..).zip(addresses) {
            let text = format!(
                "process.roles=broker,controller\nnode.id={node}\ncontroller.listener.names=CONTROLLER\n\
                 listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://{address}\nlog.dirs={}\nlog.retention.ms=-1\n\
                 controller.quorum.voters=1@{one},2@{two},3@{three}\nmin.insync.replicas=2\n\
                 controller.quorum.election.timeout.ms=300\ncontroller.quorum.fetch.timeout.ms=1000\n\
                 broker.session.timeout.ms=1500\nbroker.heartbeat.interval.ms=100\n\
                 replica.fetch.backoff.ms=50\n{settings}",
                nodes.dir(node).display()
            )
            .replace("$DIR", &nodes.dir(node).display().to_string());
            fs::write(nodes.config(node), text).unwrap();
            let line = format!("storage format -t {CLUSTER} -c {} {format_options}", nodes.config(node));
            let ran = tool::run(line.trim());
            assert_eq!(ran.code, Some(0), "{}", ran.errors);
        }
        nodes.run(&[1, 2, 3]);
        nodes
            .client(1)
            .metadata_when(|metadata| metadata.brokers.len() == 3)
            .unwrap();
        nodes
    }

    fn dir(&self, node: i32) -> PathBuf {
        self.folder.join(&node.to_string())
    }

    fn config(&self, node: i32) -> String {
        format!("{}.properties", self.dir(node).display())
    }

    /// Starts these nodes together, because none is ready without a majority.
    fn run(&mut self, nodes: &[i32]) {
        let starts = nodes.iter().map(|node| Start::bare().argument(&self.config(*node)));
        let threads = Vec::from_iter(starts.map(|start| std::thread::spawn(|| start.start())));
        for (node, thread) in nodes.iter().zip(threads) {
            self.running[*node as usize - 1] = Some(thread.join().unwrap());
        }
    }

    /// Kills these nodes so that none of them notices the end of another.
    fn kill(&mut self, nodes: &[i32]) {
        nodes
            .iter()
            .for_each(|node| self.node(*node).signal(rustix::process::Signal::STOP));
        nodes.iter().for_each(|node| self.running[*node as usize - 1] = None);
    }

    fn node(&self, node: i32) -> &Broker {
        self.running[node as usize - 1].as_ref().unwrap()
    }

    fn client(&self, node: i32) -> Client {
        Client::connect(self.node(node).address()).unwrap()
    }

    fn create(&self, topic: &str, assignment: &str) {
        tool::ask(
            self.node(1).port,
            &format!("topics --create --topic {topic} --replica-assignment {assignment}"),
        );
    }

    /// Writes to topic `t` with `acks=all`, on whichever node leads. Returns the offset.
    fn write(&self, partition: i32, records: &Bytes) -> i64 {
        let mut clients = Vec::from_iter(
            self.running
                .iter()
                .flatten()
                .map(|node| Client::connect(node.address()).unwrap()),
        );
        eventually(|| {
            let mut answers = clients
                .iter_mut()
                .map(|client| client.produce("t", partition, records.clone()).unwrap());
            Some(answers.find(|answer| answer.error_code == 0)?.base_offset)
        })
    }

    /// Waits until this node sees all partitions as expected.
    fn until(&self, node: i32, expected: impl Fn(&MetadataResponsePartition) -> bool) {
        let holds = |metadata: &MetadataResponse| {
            !metadata.topics.is_empty()
                && metadata
                    .topics
                    .iter()
                    .flat_map(|topic| &topic.partitions)
                    .all(&expected)
        };
        self.client(node).metadata_when(holds).unwrap();
    }

    /// Runs a command in the folder that has the log dirs `1`, `2` and `3`.
    fn shell(&self, line: &str) {
        let status = Command::new("sh")
            .args(["-ec", line])
            .current_dir(self.folder.path())
            .status();
        assert!(status.unwrap().success(), "{line}");
    }
}

#[track_caller]
fn eventually<T>(mut attempt: impl FnMut() -> Option<T>) -> T {
    let until = Instant::now() + TIMEOUT;
    loop {
        if let Some(result) = attempt() {
            return result;
        }
        assert!(Instant::now() < until, "it never succeeds");
        std::thread::sleep(Duration::from_millis(20));
    }
}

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
    if ottla_base::system::mount_id(&std::env::temp_dir()).is_none() {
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
    assert_eq!(nodes.write(0, &batch("new", 1, 100, BatchSpec::default())), 3);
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
    let mut client = Client::connect(broker.address()).unwrap();
    assert_eq!(client.create_topic("t", 1, &[]).unwrap(), 0);
    client.await_leaders().unwrap();
    let mut producer = Producer::with_timeout(&mut client, "p", 1_500);
    assert_eq!(producer.send(&mut client, 12, "t", 0), (0, 0));
    change_features(&broker, "downgrade --feature transaction.version=1");
    eventually(|| (client.stable_offset("t", 0).unwrap() == 2).then_some(()));
    assert_eq!(producer.end(&mut client, 5, false), 0);
    assert_eq!(producer.add(&mut client, "t", 0), 0);
    assert_eq!(producer.send(&mut client, 11, "t", 0), (0, 2));
}
