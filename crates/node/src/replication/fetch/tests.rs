//! The ISR of a partition that is idle in the session of its follower, and partitions that the leader lacks so far.

use super::*;
use crate::replication::partition::{Follower, Quirks};
use crate::replication::session::FetchPartition;
use ottla_decisions::metadata::{self, Replay};
use ottla_disk::log::{Choice, Log, LogLocation, Proof};
use ottla_messages::register_broker_record::RegisterBrokerRecord;
use ottla_records::build::{BatchBuilder, BatchSpec};
use ottla_records::compress::Compression;
use ottla_system::Scratch;
use ottla_types::clock::ManualClock;
use std::sync::Arc;
use tokio::sync::watch;

const MAX_LAG_MS: i64 = 30_000;

/// Counts the partitions that are read.
struct Visits(usize);

impl ClusterView for Visits {
    fn authorize(&mut self, keys: &mut dyn Iterator<Item = &Key>) {
        self.0 += keys.count();
    }
}

/// The metadata of a leader, which has the topic only while the value is true.
struct LateMetadata(watch::Receiver<bool>);

impl ClusterView for LateMetadata {
    fn topic_id(&self, key: &Key) -> Result<Uuid, ErrorCode> {
        (self.0.borrow().then_some(key.topic_id)).ok_or(ErrorCode::UnknownTopicId)
    }

    fn accepts_omissions(&self) -> bool {
        true
    }

    fn changed(&self) -> Pin<Box<dyn Future<Output = bool> + Send + '_>> {
        Box::pin(async { self.0.clone().wait_for(|is_known| *is_known).await.is_ok() })
    }
}

/// Broker 1 leads one partition, and broker 2 fetches it from offset 0.
struct World {
    clock: Arc<ManualClock>,
    partition: Arc<Partition>,
    replicas: Replicas,
    set: FetchSet,
    _folder: Scratch,
}

impl World {
    async fn idle(isr: &[NodeId]) -> World {
        let folder = Scratch::make().unwrap();
        let clock = Arc::new(ManualClock::at(0));
        let location = LogLocation::alone(folder.path().join("t-0"), "t", 0, Uuid::ONE);
        let log = Arc::new(Log::create(location, Arc::default(), 0).unwrap());
        let brokers = Arc::new(Brokers::new(1, clock.clone()));
        brokers.set_max_lag(MAX_LAG_MS);
        let partition = Arc::new(Partition::new("t".into(), Uuid::ONE, 0, log, brokers));
        let known = Arc::new(metadata::Partition::new(
            0,
            vec![1, 2],
            vec![Uuid::ONE; 2],
            isr.to_vec(),
        ));
        partition.follow_metadata(&known);
        let replicas = Replicas::new(Box::new(move |_| Ok(partition.clone())));
        replicas.plan(Plan {
            topic: "t".into(),
            topic_id: Uuid::ONE,
            index: 0,
            choice: Choice::FewestLogs,
            settings: Arc::default(),
            known,
        });
        let key = Key {
            topic: "t".into(),
            topic_id: Uuid::ONE,
            partition: 0,
        };
        let wanted = FetchPartition {
            offset: 0,
            log_start_offset: 0,
            max_bytes: 1,
            current_leader_epoch: 0,
            last_fetched_epoch: -1,
            report: None,
        };
        let mut world = World {
            clock,
            partition: replicas.get(Uuid::ONE, 0).unwrap(),
            replicas,
            set: FetchSet::of(&[(key, wanted)]),
            _folder: folder,
        };
        assert_eq!(
            [world.fetch().await, world.fetch().await, world.fetch().await],
            [1, 1, 0]
        );
        assert_eq!(world.proposed_isr(), None);
        assert!(world.partition.brokers.take_to_check().is_empty());
        world
    }

    /// Returns the number of partitions that were read.
    async fn fetch(&mut self) -> usize {
        let mut visits = Visits(0);
        self.read(&mut visits, Duration::ZERO).await;
        visits.0
    }

    async fn read(&mut self, view: &mut dyn ClusterView, max_wait: Duration) -> Read {
        let mut reader = FetchReader {
            remote_max_wait: Duration::ZERO,
            replicas: &self.replicas,
            brokers: &self.partition.brokers,
            view,
            mode: ReadMode {
                follower: Some(Follower {
                    id: 2,
                    broker_epoch: -1,
                }),
                upto: FetchIsolation::LogEnd,
                any_replica: false,
                quirks: Quirks::None,
                rack: None,
            },
            max_bytes: 1,
            min_bytes: 1,
            max_wait,
        };
        let read = reader.read_or_wait(&mut self.set).await;
        self.set.note_response(&read.answers, true);
        read
    }

    fn append(&self) {
        let mut batch = BatchBuilder::new(BatchSpec::default());
        batch.push(0, None, None, &[]);
        let appended = self
            .partition
            .append(&batch.finish(Compression::NONE), false, Proof::default(), 0);
        appended.unwrap().done().unwrap();
    }

    /// Runs the periodic check first.
    fn proposed_isr(&self) -> Option<Vec<NodeId>> {
        if !self.partition.brokers.take_to_check().is_empty() {
            self.partition.check_lagging_followers();
        }
        Some(
            self.partition
                .state()
                .isr_proposal(0)?
                .isr
                .iter()
                .map(|(id, _)| *id)
                .collect(),
        )
    }
}

#[tokio::test]
async fn an_idle_follower_stays_in_the_isr_and_leaves_on_time_once_it_is_stuck() {
    let mut world = World::idle(&[1, 2]).await;
    world.clock.advance(10 * MAX_LAG_MS);
    assert_eq!(world.fetch().await, 0);
    world.append();
    for (ms, expected) in [(0, None), (MAX_LAG_MS, None), (1, Some(vec![1]))] {
        world.clock.advance(ms);
        assert_eq!(world.fetch().await, 1);
        assert_eq!(world.proposed_isr(), expected, "{ms}");
    }
}

#[tokio::test]
async fn a_follower_that_stopped_fetching_long_ago_leaves_the_isr_after_the_next_append() {
    for session_goes_on in [false, true] {
        let mut world = World::idle(&[1, 2]).await;
        if session_goes_on {
            world.set.remove(&world.set.entries[0].key.clone());
            world.partition.end_idle(2);
        }
        world.clock.advance(MAX_LAG_MS + 1);
        if session_goes_on {
            world.fetch().await;
        }
        world.append();
        assert_eq!(world.proposed_isr(), Some(vec![1]), "{session_goes_on}");
    }
}

#[tokio::test]
async fn an_idle_follower_is_proposed_when_its_broker_is_unfenced_and_again_after_a_refusal() {
    let mut world = World::idle(&[1]).await;
    let mut replay = Replay::default();
    let unfenced = RegisterBrokerRecord {
        broker_id: 2,
        fenced: false,
        ..Default::default()
    };
    replay.apply(0, 1, &unfenced.into()).unwrap();
    world.partition.brokers.follow(replay.image());
    for _ in 0..2 {
        world.fetch().await;
        world.fetch().await;
        assert_eq!(world.proposed_isr(), Some(vec![1, 2]));
        let proposal = world.partition.state().isr_proposal(0).unwrap();
        world.partition.isr_refused(&proposal, ErrorCode::IneligibleReplica);
    }
}

#[tokio::test]
async fn a_partition_that_was_woken_in_vain_is_idle_again_after_one_fetch() {
    let mut world = World::idle(&[1, 2]).await;
    world.partition.waiters.wake_all();
    assert_eq!([world.fetch().await, world.fetch().await], [1, 0]);
}

#[tokio::test]
async fn a_follower_that_knows_a_topic_first_gets_its_records_as_soon_as_the_leader_knows_it() {
    let mut world = World::idle(&[1, 2]).await;
    world.append();
    let (publish, is_known) = watch::channel(false);
    let mut view = LateMetadata(is_known);
    let reading = timeout_at(
        Instant::now() + Duration::from_secs(60),
        world.read(&mut view, Duration::from_secs(3_600)),
    );
    let (read, ()) = tokio::join!(biased; reading, async { publish.send(true).unwrap() });
    assert!(read.unwrap().bytes > 0);
}

#[tokio::test]
async fn a_follower_is_told_of_a_topic_that_stays_unknown() {
    let mut world = World::idle(&[1, 2]).await;
    world.append();
    let mut view = LateMetadata(watch::channel(false).1);
    let unknown = ErrorCode::UnknownTopicId.code();
    for (ms, expected) in [(0, None), (MAX_METADATA_SKEW_MS - 1, None), (1, Some(unknown))] {
        world.clock.advance(ms);
        let read = world.read(&mut view, Duration::ZERO).await;
        assert_eq!(read.answers.first().map(|(_, answer)| answer.error_code), expected);
    }
}
