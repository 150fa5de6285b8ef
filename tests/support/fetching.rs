//! A client with a fetch session that calls `replication` directly, for `tests/schedules` and `bench/hot-path`.

use bytes::Bytes;
use ottla_decisions::metadata;
use ottla_disk::log::{Choice, Log, Proof};
use ottla_messages::fetch_response::PartitionData;
use ottla_node::replication::brokers::Brokers;
use ottla_node::replication::fetch::{ClusterView, FetchReader};
use ottla_node::replication::fetch_set::ReadMode;
use ottla_node::replication::partition::{FetchIsolation, Follower, Partition, Quirks};
use ottla_node::replication::replicas::{Plan, Replicas};
use ottla_node::replication::session::{FetchPartition, Key, NewSession, SessionRequest, Sessions};
use ottla_records::build::{BatchBuilder, BatchSpec};
use ottla_records::compress::Compression;
use ottla_types::clock::{ManualClock, Uptime};
use ottla_types::{NodeId, PartitionId, Uuid};
use std::sync::Arc;
use std::time::Duration;

pub const TOPIC_ID: Uuid = Uuid([7; 16]);

/// Broker 1, which leads the partitions of one topic.
pub struct Leader {
    pub replicas: Replicas,
    brokers: Arc<Brokers>,
    sessions: Sessions,
    batch: Bytes,
}

impl Leader {
    /// The partitions are only planned. `log` is called at their first use.
    pub fn new(
        partitions: PartitionId,
        isr: &[NodeId],
        log: impl Fn(PartitionId) -> Arc<Log> + Send + Sync + 'static,
    ) -> Arc<Leader> {
        let brokers = Arc::new(Brokers::new(1, Arc::new(ManualClock::at(0))));
        let shared = brokers.clone();
        let replicas = Replicas::new(Box::new(move |plan| {
            let partition = Partition::new("t".into(), TOPIC_ID, plan.index, log(plan.index), shared.clone());
            partition.follow_metadata(&plan.known);
            Ok(Arc::new(partition))
        }));
        for index in 0..partitions {
            let known = metadata::Partition::new(index, isr.to_vec(), vec![Uuid::ONE; isr.len()], isr.to_vec());
            replicas.plan(Plan {
                topic: "t".into(),
                topic_id: TOPIC_ID,
                index,
                choice: Choice::FewestLogs,
                settings: Arc::default(),
                known: Arc::new(known),
            });
        }
        let mut batch = BatchBuilder::new(BatchSpec::default());
        batch.push(0, None, Some(b"value"), &[]);
        Arc::new(Leader {
            replicas,
            brokers,
            sessions: Sessions::new(10, 0),
            batch: batch.finish(Compression::NONE),
        })
    }

    pub fn partition(&self, index: PartitionId) -> Arc<Partition> {
        self.replicas.get(TOPIC_ID, index).expect("a planned partition")
    }

    /// Appends one record to partition 0.
    pub fn append(&self) {
        let appended = self.partition(0).append(&self.batch, false, Proof::default(), 0);
        appended.expect("a valid batch").done().expect("a small batch");
    }
}

struct Unrestricted;

impl ClusterView for Unrestricted {}

/// A consumer or a follower.
pub struct SessionClient {
    leader: Arc<Leader>,
    follower: Option<NodeId>,
    id: i32,
    epoch: i32,
    /// The partitions that the next request names.
    changed: Vec<(Key, FetchPartition)>,
}

impl SessionClient {
    pub fn new(leader: &Arc<Leader>, follower: Option<NodeId>, partitions: PartitionId) -> SessionClient {
        let mut client = SessionClient {
            leader: leader.clone(),
            follower,
            id: 0,
            epoch: 0,
            changed: Vec::new(),
        };
        (0..partitions).for_each(|partition| client.seek(partition, 0));
        client
    }

    pub fn seek(&mut self, partition: PartitionId, offset: i64) {
        let key = Key {
            topic: "".into(),
            topic_id: TOPIC_ID,
            partition,
        };
        let wanted = FetchPartition {
            offset,
            log_start_offset: 0,
            max_bytes: 1 << 20,
            current_leader_epoch: self.follower.map_or(-1, |_| 0),
            last_fetched_epoch: -1,
            report: None,
        };
        self.changed.push((key, wanted));
    }

    /// Returns the first partition of the response.
    pub async fn fetch(&mut self, max_wait: Duration) -> Option<PartitionData> {
        let request = SessionRequest {
            owner: "".into(),
            session_id: self.id,
            session_epoch: self.epoch,
            uses_topic_ids: true,
            partitions: std::mem::take(&mut self.changed),
            forgotten: Vec::new(),
        };
        let mut fetch = self.leader.sessions.open(Uptime(0), request).expect("a valid session");
        let mut reader = FetchReader {
            remote_max_wait: Duration::ZERO,
            replicas: &self.leader.replicas,
            brokers: &self.leader.brokers,
            view: &mut Unrestricted,
            mode: ReadMode {
                follower: self.follower.map(|id| Follower { id, broker_epoch: -1 }),
                upto: self
                    .follower
                    .map_or(FetchIsolation::HighWatermark, |_| FetchIsolation::LogEnd),
                any_replica: self.follower.is_none(),
                quirks: Quirks::None,
                rack: None,
            },
            max_bytes: 1 << 20,
            min_bytes: 1,
            max_wait,
        };
        let answers = reader.read_or_wait(&mut fetch.partitions).await.answers;
        let new_session = NewSession {
            owner: "".into(),
            id: 1,
            uses_topic_ids: true,
            privileged: false,
        };
        let closed = self.leader.sessions.close(Uptime(0), fetch, &answers, new_session);
        (self.id, self.epoch) = (closed.expect("a valid session"), self.epoch + 1);
        answers.into_iter().next().map(|(_, answer)| answer)
    }
}
