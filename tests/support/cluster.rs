//! A controller and three brokers in processes of their own.

use crate::support::client::{Client, assigned_topic, create_request};
use crate::support::roles::CLUSTER;
use crate::support::waiting::wait_for;
use crate::support::{Broker, Start, TestFolder, roles};
use ottla_messages::alter_partition_reassignments_request as reassign;
use ottla_messages::alter_partition_reassignments_request::AlterPartitionReassignmentsRequest;
use ottla_messages::alter_partition_reassignments_response::AlterPartitionReassignmentsResponse;
use ottla_messages::create_topics_response::CreateTopicsResponse;
use ottla_messages::metadata_response::MetadataResponse;
use std::path::PathBuf;

/// Settings that keep followers in sync while they are paused.
pub const LONG_TIMEOUTS: [(&str, &str); 2] = [
    ("replica.lag.time.max.ms", "600000"),
    ("broker.session.timeout.ms", "600000"),
];

/// Log dirs of each broker.
pub const DIRS: [&str; 2] = ["data", "more"];

/// A controller and brokers 1, 2 and 3, each in a process of its own.
pub struct Cluster {
    folder: TestFolder,
    pub controller: Broker,
    brokers: Vec<Option<Broker>>,
    overrides: Vec<(String, String)>,
}

fn with(start: Start, overrides: &[(String, String)]) -> Start {
    overrides
        .iter()
        .fold(start, |start, (key, value)| start.set(key, value))
}

impl Cluster {
    /// Starts all nodes. The overrides also apply to the controller, because it decides when a broker session expires.
    pub fn start(overrides: &[(&str, &str)]) -> Cluster {
        let owned = |(key, value): &(&str, &str)| ((*key).to_owned(), (*value).to_owned());
        let overrides: Vec<_> = overrides.iter().map(owned).collect();
        let folder = TestFolder::make();
        roles::format(folder.path(), 100, CLUSTER, &["controller"]);
        let start = roles::controller(folder.path());
        let controller = with(start, &overrides).start();
        let mut cluster = Cluster {
            folder,
            controller,
            brokers: vec![None, None, None],
            overrides,
        };
        for node in 1..=3 {
            let home = cluster.home(node);
            std::fs::create_dir(&home).unwrap();
            roles::format(&home, node, CLUSTER, &DIRS);
            cluster.start_broker(node);
        }
        cluster
    }

    pub fn home(&self, node: i32) -> PathBuf {
        self.folder.join(&node.to_string())
    }

    pub fn start_broker(&mut self, node: i32) {
        self.start_broker_with(node, |start| start);
    }

    pub fn start_broker_with(&mut self, node: i32, change: impl FnOnce(Start) -> Start) {
        let dirs = DIRS.map(|dir| self.home(node).join(dir).display().to_string());
        let start = Start::on(self.folder.path()).set("log.dirs", &dirs.join(","));
        let start = roles::broker(start, node, self.controller.port).set("broker.rack", &format!("rack-{node}"));
        self.brokers[node as usize - 1] = Some(change(with(start, &self.overrides)).start());
    }

    pub fn take(&mut self, node: i32) -> Broker {
        self.brokers[node as usize - 1].take().unwrap()
    }

    pub fn broker(&self, node: i32) -> &Broker {
        self.brokers[node as usize - 1].as_ref().unwrap()
    }

    /// Waits until the log of the topic's only partition has this many bytes.
    #[track_caller]
    pub fn until_appended(&self, node: i32, topic: &str, bytes: usize) {
        wait_for(|| self.log(node, topic).len(), |length| *length >= bytes);
    }

    pub fn client(&self, node: i32) -> Client {
        self.broker(node).client()
    }

    /// Creates a topic with one partition on these replicas, and waits until the first one knows that it leads.
    pub fn create_topic(&self, name: &str, replicas: &[i32]) {
        self.create_topic_at(replicas[0], name, replicas);
    }

    /// Like `create_topic`, in a cluster without topics. Returns a client of the leader.
    pub fn create_first_topic(&self, name: &str, replicas: &[i32]) -> Client {
        self.create_topic(name, replicas);
        let mut client = self.client(replicas[0]);
        client.metadata_when(led_by(replicas[0])).unwrap();
        client
    }

    /// Like `create_topic`, but asks this broker, and waits until it knows the topic.
    pub fn create_topic_at(&self, node: i32, name: &str, replicas: &[i32]) {
        let request = create_request([assigned_topic(name, 1, replicas)]);
        let mut client = self.client(node);
        let answer: CreateTopicsResponse = client.call(6, &request).unwrap();
        assert_eq!(answer.topics[0].error_code, 0, "{answer:?}");
        let is_known =
            |metadata: &MetadataResponse| metadata.topics.iter().any(|topic| topic.name.as_deref() == Some(name));
        client.metadata_when(is_known).unwrap();
    }

    /// The log dir that has a replica, followed by the other one.
    pub fn dirs(&self, node: i32, topic: &str) -> [PathBuf; 2] {
        let [one, other] = DIRS.map(|dir| self.home(node).join(dir));
        if one.join(format!("{topic}-0")).exists() {
            [one, other]
        } else {
            [other, one]
        }
    }

    /// Content of the first segment of a replica.
    pub fn log(&self, node: i32, topic: &str) -> Vec<u8> {
        let [dir, _] = self.dirs(node, topic);
        std::fs::read(dir.join(format!("{topic}-0/00000000000000000000.log"))).unwrap_or_default()
    }

    /// Waits until the follower's log is identical to the leader's.
    #[track_caller]
    pub fn until_same(&self, leader: i32, follower: i32, topic: &str) {
        let compare = || {
            let (theirs, own) = (self.log(leader, topic), self.log(follower, topic));
            (theirs == own, theirs.len(), own.len())
        };
        wait_for(compare, |(is_same, length, _)| *is_same && *length > 0);
    }
}

pub fn led_by(node: i32) -> impl Fn(&MetadataResponse) -> bool {
    move |metadata| {
        let partition = metadata.topics.first().and_then(|topic| topic.partitions.first());
        partition.is_some_and(|partition| partition.leader_id == node)
    }
}

/// Reassigns partition 0 to these replicas. The first one becomes the preferred leader.
pub fn reassign(client: &mut Client, topic: &str, replicas: &[i32]) {
    let partition = reassign::ReassignablePartition {
        partition_index: 0,
        replicas: Some(replicas.to_vec()),
    };
    let request = AlterPartitionReassignmentsRequest {
        timeout_ms: 60_000,
        topics: vec![reassign::ReassignableTopic {
            name: topic.into(),
            partitions: vec![partition],
        }],
        ..Default::default()
    };
    let answer: AlterPartitionReassignmentsResponse = client.call(0, &request).unwrap();
    assert_eq!(answer.responses[0].partitions[0].error_code, 0, "{answer:?}");
}
