//! Three processes that are both brokers and controllers.

use crate::support::client::Client;
use crate::support::roles::CLUSTER;
use crate::support::waiting::eventually;
use crate::support::{Broker, Start, TestFolder, tool};
use bytes::Bytes;
use ottla_messages::metadata_response::{MetadataResponse, MetadataResponsePartition};
use std::net::TcpListener;
use std::path::PathBuf;
use std::process::Command;

/// The nodes 1, 2 and 3.
pub struct Nodes {
    running: [Option<Broker>; 3],
    pub folder: TestFolder,
    environment: Vec<(i32, &'static str, String)>,
}

impl Nodes {
    /// In `settings`, `$DIR` stands for the node's log dir.
    pub fn start(settings: &str, format_options: &str) -> Nodes {
        Nodes::start_with(settings, format_options, Vec::new())
    }

    /// `environment` has the node, the name and the value of each variable.
    pub fn start_with(settings: &str, format_options: &str, environment: Vec<(i32, &'static str, String)>) -> Nodes {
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
            environment,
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
            tool::format(
                nodes.config(node).as_ref(),
                &text,
                &format!("-t {CLUSTER} {format_options}"),
            );
        }
        nodes.run(&[1, 2, 3]);
        nodes
            .client(1)
            .metadata_when(|metadata| metadata.brokers.len() == 3)
            .unwrap();
        nodes
    }

    pub fn dir(&self, node: i32) -> PathBuf {
        self.folder.join(&node.to_string())
    }

    pub fn config(&self, node: i32) -> String {
        format!("{}.properties", self.dir(node).display())
    }

    /// Starts these nodes together, because none is ready without a majority.
    pub fn run(&mut self, nodes: &[i32]) {
        let starts = nodes.iter().map(|node| {
            let variables = self.environment.iter().filter(|(id, ..)| id == node);
            let start = variables.fold(Start::bare(), |start, (_, name, value)| start.environment(name, value));
            start.argument(&self.config(*node))
        });
        let threads = Vec::from_iter(starts.map(|start| std::thread::spawn(|| start.start())));
        for (node, thread) in nodes.iter().zip(threads) {
            self.running[*node as usize - 1] = Some(thread.join().unwrap());
        }
    }

    /// Kills these nodes so that none of them notices the end of another.
    pub fn kill(&mut self, nodes: &[i32]) {
        nodes
            .iter()
            .for_each(|node| self.node(*node).signal(rustix::process::Signal::STOP));
        nodes.iter().for_each(|node| self.running[*node as usize - 1] = None);
    }

    pub fn stop(&mut self, node: i32) {
        assert!(self.running[node as usize - 1].take().unwrap().stop().0);
    }

    pub fn node(&self, node: i32) -> &Broker {
        self.running[node as usize - 1].as_ref().unwrap()
    }

    pub fn client(&self, node: i32) -> Client {
        self.node(node).client()
    }

    pub fn create(&self, topic: &str, assignment: &str) {
        tool::ask(
            self.node(1).port,
            &format!("topics --create --topic {topic} --replica-assignment {assignment}"),
        );
    }

    /// Writes to topic `t` with `acks=all`, on whichever node leads. Returns the offset.
    pub fn write(&self, partition: i32, records: &Bytes) -> i64 {
        let mut clients = Vec::from_iter(self.running.iter().flatten().map(|node| node.client()));
        eventually(|| {
            let mut answers = clients
                .iter_mut()
                .map(|client| client.produce("t", partition, records.clone()).unwrap());
            Some(answers.find(|answer| answer.error_code == 0)?.base_offset)
        })
    }

    /// Waits until this node sees all partitions as expected.
    pub fn until(&self, node: i32, expected: impl Fn(&MetadataResponsePartition) -> bool) {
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
    pub fn shell(&self, line: &str) {
        let status = Command::new("sh")
            .args(["-ec", line])
            .current_dir(self.folder.path())
            .status();
        assert!(status.unwrap().success(), "{line}");
    }
}
