//! Races the controller's decisions with its flushes, its snapshots, an observer, a follower and its own stop.
//!
//! Each decision adds one to a counter in the metadata. Nothing may be answered or served before it is flushed, no two
//! decisions may see the same count, and the next start must find every count that was acknowledged.

use crate::scene::{NOW, Scene};
use ottla_config::BrokerConfig;
use ottla_decisions::controller::{Controller, Moment, Outcome};
use ottla_decisions::metadata::{
    Changes, ConfigResource, Endpoint, Image, MetadataRecord, MetadataVersion, ResourceKind, VersionRange, feature,
};
use ottla_decisions::raft::requests::{Position, Requester};
use ottla_decisions::raft::snapshot::{SnapshotBuilder, SnapshotHead};
use ottla_disk::log::LogLocation;
use ottla_messages::config_record::ConfigRecord;
use ottla_messages::feature_level_record::FeatureLevelRecord;
use ottla_messages::fetch_response::FetchResponse;
use ottla_messages::writer::Records;
use ottla_node::quorum::metadata_files::StoreSettings;
use ottla_node::quorum::metadata_store::{MetadataStore, Opened, TOPIC};
use ottla_node::quorum::observer::{ImageListener, Observer, Published};
use ottla_node::quorum::replica::{Identity, Quorum, QuorumHandle};
use ottla_records::batches;
use ottla_types::clock::ManualClock;
use ottla_types::{Offset, Uuid};
use shuttle::rand::{Rng, thread_rng};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

const CLIENTS: usize = 3;
const COMMANDS: usize = 3;
/// The cluster-wide broker config that holds the counter.
const COUNTER: &str = "max.connections";

pub fn run(scene: &Scene) {
    // Without no-op records nothing wakes the log's writer by chance, so a lost wake-up shows as a command that hangs.
    let idle_ms = if thread_rng().r#gen() { "20" } else { "0" };
    let config = config(idle_ms);
    let ended = Arc::new(AtomicBool::new(false));
    scene.let_time_pass(&ended);
    let clock = Arc::new(ManualClock::at(NOW));
    write_bootstrap(scene);
    let quorum = Quorum::start(open(scene, &config), identity(), &config, clock, Default::default());
    let mut acknowledged = shuttle::future::block_on(live(quorum));
    ended.store(true, Ordering::Relaxed);

    acknowledged.sort_unstable();
    let are_distinct = acknowledged.windows(2).all(|pair| pair[0] < pair[1]);
    assert!(are_distinct, "two decisions saw the same state: {acknowledged:?}");
    let store = open(scene, &config).store;
    store.commit(store.end_offset()).expect("a log that can be applied");
    let greatest = acknowledged.pop().unwrap_or(0);
    let stored = count(store.committed().image());
    assert!(
        stored >= greatest,
        "{greatest} was acknowledged, and the next start has {stored}"
    );
}

/// Runs all tasks and stops the quorum once the first client has finished. Returns the acknowledged counts.
async fn live(quorum: Quorum) -> Vec<u32> {
    let handle = quorum.handle();
    handle.leader().wait_for(Option::is_some).await.expect("a leader");
    let published = Arc::new(Published::default());
    let observer = Observer::new(Arc::new(handle.clone()));
    let observer = shuttle::future::spawn(observer.run(Arc::new(Flushed(handle.clone())), published.clone()));
    let follower = shuttle::future::spawn(follow(handle.clone()));
    let mut clients = (0..CLIENTS)
        .map(|_| shuttle::future::spawn(ask(handle.clone(), published.clone())))
        .collect::<Vec<_>>()
        .into_iter();
    let first = clients.next().expect("a client");
    let mut acknowledged = first.await.expect("a client is never aborted");
    assert_eq!(acknowledged.len(), COMMANDS, "a running quorum answers every command");
    quorum.stop().await.expect("a clean stop");
    for client in clients {
        acknowledged.extend(client.await.expect("a client is never aborted"));
    }
    follower.await.expect("the follower ends");
    observer.abort();
    acknowledged
}

/// Sends commands until the quorum stops, and returns the counts that were acknowledged.
async fn ask(handle: QuorumHandle, published: Arc<Published>) -> Vec<u32> {
    let mut acknowledged = Vec::new();
    for _ in 0..COMMANDS {
        let Ok(done) = handle.submit(add_one).await else { break };
        let offset = done.offset;
        let flushed = handle.flushed_end();
        assert!(
            offset < flushed,
            "record {offset} is acknowledged, and {flushed} are flushed"
        );
        assert!(published.wait_for(offset).await);
        assert!(count(&published.image()) >= done.reply, "a client reads its own writes");
        acknowledged.push(done.reply);
    }
    acknowledged
}

fn add_one(controller: &Controller, _: &mut Moment<'_>) -> Outcome<u32> {
    let next = count(controller.image()) + 1;
    let record = ConfigRecord {
        resource_type: 4,
        resource_name: "".into(),
        name: COUNTER.into(),
        value: Some(next.to_string().into()),
    };
    Outcome::of(vec![record.into()], next)
}

fn count(image: &Image) -> u32 {
    let configs = image.config(&ConfigResource::new(ResourceKind::Broker, ""));
    let value = configs.and_then(|configs| configs.get(COUNTER));
    value.map_or(0, |value| value.parse().expect("a number"))
}

/// Checks that the broker in the controller's process sees only records that are flushed.
struct Flushed(QuorumHandle);

impl ImageListener for Flushed {
    fn on_change(&self, image: &Arc<Image>, _: &Changes) {
        assert!(
            image.offset < self.0.flushed_end(),
            "an image was published before its flush"
        );
    }
}

/// Fetches the metadata log as another node does, until the quorum stops.
async fn follow(handle: QuorumHandle) {
    let epoch = handle.status().epoch;
    let requester = Requester {
        node_id: -1,
        cluster_id: "cluster".into(),
        directory: Uuid::ZERO,
        max_wait_ms: 1_000,
        fetch_bytes: 1 << 20,
        snapshot_bytes: 1 << 20,
    };
    let mut offset = 0;
    loop {
        let fetch = requester.fetch(Position {
            leader_epoch: epoch,
            offset,
            last_epoch: if offset == 0 { 0 } else { epoch },
            high_watermark: Offset::MAX,
        });
        let answer: Option<FetchResponse> = handle.ask("CONTROLLER", fetch).await.ok();
        let served = answer.and_then(|mut answer| answer.responses.pop()?.partitions.pop());
        let Some(served) = served.filter(|served| served.error_code == 0) else {
            return;
        };
        assert!(served.diverging_epoch.epoch < 0, "a follower at {offset} must truncate");
        offset = offset.max(served.snapshot_id.end_offset);
        if let Some(Records::Bytes(bytes)) = &served.records {
            offset = batches(bytes).last().map_or(offset, |batch| batch.header.next_offset());
        }
        assert!(
            offset <= handle.flushed_end(),
            "a follower got records before their flush"
        );
    }
}

/// Segments and snapshots are so small that a few commands fill them.
fn config(idle_ms: &str) -> BrokerConfig {
    let given = [
        ("node.id", "1"),
        ("controller.quorum.voters", "1@localhost:9093"),
        ("metadata.max.idle.interval.ms", idle_ms),
        ("internal.metadata.log.segment.bytes", "500"),
        ("metadata.log.max.record.bytes.between.snapshots", "300"),
    ];
    let given = given.map(|(name, value)| (name.to_owned(), value.to_owned()));
    BrokerConfig::from_properties(&given.into()).expect("a valid configuration")
}

fn open(scene: &Scene, config: &BrokerConfig) -> Opened {
    let folder = scene.folder.join(format!("{TOPIC}-0"));
    std::fs::create_dir_all(&folder).expect("a folder");
    let place = LogLocation::alone(folder, TOPIC, 0, Uuid::ONE);
    MetadataStore::open(place, StoreSettings::new(config), NOW).expect("a log that opens")
}

fn write_bootstrap(scene: &Scene) {
    let version = MetadataRecord::from(FeatureLevelRecord {
        name: feature::METADATA_VERSION.into(),
        feature_level: 30,
    });
    let mut builder = SnapshotBuilder::new(0, &SnapshotHead::default(), NOW);
    builder.push(version.encode(MetadataVersion::LATEST).expect("a short record"));
    std::fs::write(scene.folder.join("bootstrap.checkpoint"), builder.finish()).expect("a file");
}

fn identity() -> Identity {
    Identity {
        min_producer_id: 0,
        cluster_id: "cluster".into(),
        features: [(feature::METADATA_VERSION.into(), VersionRange { min: 7, max: 30 })].into(),
        endpoints: vec![Endpoint {
            listener: "CONTROLLER".into(),
            host: "localhost".into(),
            port: 9093,
            security_protocol: 0,
        }],
        directory: Uuid::ONE,
        seed: [5; 32],
    }
}
