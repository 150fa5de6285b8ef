//! Share groups on real brokers. Apache Kafka's own tests of them run in `compat/kafka-tests`.

use crate::support::client::Client;
use crate::support::cluster::{Cluster, PATIENCE};
use crate::support::log::batch;
use crate::support::{Start, TestFolder};
use ottla_base::record::build::BatchSpec;
use ottla_base::types::Uuid;
use ottla_schema::alter_share_group_offsets_request as alter;
use ottla_schema::alter_share_group_offsets_response::AlterShareGroupOffsetsResponse;
use ottla_schema::describe_share_group_offsets_request::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup,
};
use ottla_schema::describe_share_group_offsets_response::DescribeShareGroupOffsetsResponse;
use ottla_schema::find_coordinator_request::FindCoordinatorRequest;
use ottla_schema::find_coordinator_response::FindCoordinatorResponse;
use ottla_schema::share_fetch_request::{AcknowledgementBatch, FetchPartition, FetchTopic, ShareFetchRequest};
use ottla_schema::share_fetch_response::ShareFetchResponse;
use std::time::Instant;

const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const NOT_LEADER_OR_FOLLOWER: i16 = 6;

/// First offset, last offset and delivery count.
type Acquired = (i64, i64, i16);

/// A member of the group `g` that reads partition 0 of the topic `t`.
struct Consumer {
    client: Client,
    topic_id: Uuid,
    member: &'static str,
    epoch: i32,
}

impl Consumer {
    fn new(mut client: Client, member: &'static str) -> Consumer {
        let request = ottla_schema::metadata_request::MetadataRequest {
            topics: None,
            ..Default::default()
        };
        let answer: ottla_schema::metadata_response::MetadataResponse = client.call(12, &request).unwrap();
        let topic = answer
            .topics
            .iter()
            .find(|topic| topic.name.as_deref() == Some("t"))
            .unwrap();
        Consumer {
            client,
            topic_id: topic.topic_id,
            member,
            epoch: 0,
        }
    }

    fn send(&mut self, max_records: i32, acknowledgement_batches: Vec<AcknowledgementBatch>) -> Vec<Acquired> {
        let partition = FetchPartition {
            acknowledgement_batches,
            ..Default::default()
        };
        let request = ShareFetchRequest {
            group_id: Some("g".into()),
            member_id: Some(self.member.into()),
            share_session_epoch: self.epoch,
            max_wait_ms: 20_000,
            max_records,
            batch_size: 500,
            topics: vec![FetchTopic {
                topic_id: self.topic_id,
                partitions: vec![partition],
            }],
            ..Default::default()
        };
        self.epoch += 1;
        let answer: ShareFetchResponse = self.client.call(2, &request).unwrap();
        let partition = &answer.responses[0].partitions[0];
        if self.epoch == 1 && partition.error_code == NOT_LEADER_OR_FOLLOWER {
            return self.fetch();
        }
        assert_eq!(
            (partition.error_code, partition.acknowledge_error_code),
            (0, 0),
            "{partition:?}"
        );
        let acquired = partition.acquired_records.iter();
        acquired
            .map(|one| (one.first_offset, one.last_offset, one.delivery_count))
            .collect()
    }

    fn fetch(&mut self) -> Vec<Acquired> {
        self.send(500, Vec::new())
    }

    /// Acknowledges offsets from 0 on.
    fn acknowledge(&mut self, types: &[i8]) {
        let last_offset = types.len() as i64 - 1;
        self.send(
            0,
            vec![AcknowledgementBatch {
                first_offset: 0,
                last_offset,
                acknowledge_types: types.to_vec(),
            }],
        );
    }
}

/// The broker that coordinates the group.
pub fn coordinator(client: &mut Client) -> i32 {
    let (request, until) = (
        FindCoordinatorRequest {
            key: "g".into(),
            ..Default::default()
        },
        Instant::now() + PATIENCE,
    );
    loop {
        let answer: FindCoordinatorResponse = client.call(3, &request).unwrap();
        if answer.error_code == 0 {
            return answer.node_id;
        }
        assert!(Instant::now() < until, "{answer:?}");
    }
}

/// Lets the group begin at offset 0. The client must be connected to its coordinator.
fn rewind(client: &mut Client) {
    let topic = alter::AlterShareGroupOffsetsRequestTopic {
        topic_name: "t".into(),
        partitions: vec![Default::default()],
    };
    let request = alter::AlterShareGroupOffsetsRequest {
        group_id: "g".into(),
        topics: vec![topic],
    };
    let until = Instant::now() + PATIENCE;
    loop {
        let answer: AlterShareGroupOffsetsResponse = client.call(0, &request).unwrap();
        if answer.error_code == 0 && answer.responses[0].partitions[0].error_code == 0 {
            return;
        }
        assert!(Instant::now() < until, "{answer:?}");
    }
}

fn fill(client: &mut Client) {
    assert_eq!(
        client
            .produce("t", 0, batch("job", 4, 20, BatchSpec::default()))
            .unwrap()
            .error_code,
        0
    );
}

#[test]
fn acknowledgements_survive_the_pruning_of_their_log_and_a_kill() {
    let folder = TestFolder::make();
    let start = || {
        let start = Start::on(folder.path()).set("share.coordinator.state.topic.num.partitions", "1");
        start
            .set("share.coordinator.state.topic.prune.interval.ms", "20")
            .start()
    };
    let broker = start();
    let mut client = Client::connect(broker.address()).unwrap();
    assert_eq!(client.create_topic("t", 1, &[]).unwrap(), 0);
    client.await_leaders().unwrap();
    fill(&mut client);
    coordinator(&mut client);
    rewind(&mut client);
    let mut consumer = Consumer::new(Client::connect(broker.address()).unwrap(), "a");
    assert_eq!(consumer.fetch(), [(0, 3, 1)]);
    consumer.acknowledge(&[ACCEPT, RELEASE, ACCEPT]);
    let mut offset_for = |timestamp| client.offset_for("__share_group_state", 0, timestamp).unwrap().1;
    let (written, until) = (offset_for(-1), Instant::now() + PATIENCE);
    while offset_for(-2) < written - 1 {
        assert!(Instant::now() < until, "the log is never pruned");
    }
    broker.kill();

    let broker = start();
    let mut client = Client::connect(broker.address()).unwrap();
    client.await_leaders().unwrap();
    assert_eq!(Consumer::new(client, "b").fetch(), [(1, 1, 2), (3, 3, 1)]);
}

#[test]
fn a_reset_takes_effect_although_an_earlier_consumer_is_still_connected() {
    let folder = TestFolder::make();
    let start = Start::on(folder.path()).set("share.coordinator.state.topic.num.partitions", "1");
    let broker = start.start();
    let mut client = Client::connect(broker.address()).unwrap();
    assert_eq!(client.create_topic("t", 1, &[]).unwrap(), 0);
    client.await_leaders().unwrap();
    fill(&mut client);
    coordinator(&mut client);
    let mut consumers = Vec::new();
    for member in ["a", "b"] {
        rewind(&mut client);
        let mut consumer = Consumer::new(Client::connect(broker.address()).unwrap(), member);
        assert_eq!(consumer.fetch(), [(0, 3, 1)]);
        consumer.acknowledge(&[RELEASE, ACCEPT, ACCEPT, ACCEPT]);
        consumers.push(consumer);
    }
}

/// One broker has the group's partition, and the other one its state.
#[test]
fn a_waiting_consumer_gets_the_records_of_one_whose_connection_ends() {
    let one = [
        "offsets.topic.replication.factor",
        "share.coordinator.state.topic.replication.factor",
        "share.coordinator.state.topic.num.partitions",
    ];
    let cluster = Cluster::start(&one.map(|key| (key, "1")));
    cluster.create_topic("__share_group_state", &[1]);
    cluster.create_topic("t", &[2]);
    fill(&mut cluster.client(2));
    let mut admin = cluster.client(coordinator(&mut cluster.client(1)));
    rewind(&mut admin);
    let (mut first, mut second) = (
        Consumer::new(cluster.client(2), "a"),
        Consumer::new(cluster.client(2), "b"),
    );
    assert_eq!(first.fetch(), [(0, 3, 1)]);
    first.acknowledge(&[ACCEPT]);
    let waiting = std::thread::spawn(move || second.fetch());
    drop(first);
    assert_eq!(waiting.join().unwrap(), [(1, 3, 2)]);

    let groups = vec![DescribeShareGroupOffsetsRequestGroup {
        group_id: "g".into(),
        topics: None,
    }];
    let answer: DescribeShareGroupOffsetsResponse =
        admin.call(1, &DescribeShareGroupOffsetsRequest { groups }).unwrap();
    let partition = &answer.groups[0].topics[0].partitions[0];
    assert_eq!((partition.start_offset, partition.lag), (1, 3));
}
