//! Tests a broker's copy of the metadata log against fake controllers, whose responses each test chooses.

use crate::support::{TestFolder, free_port};
use bytes::Bytes;
use ottla_config::BrokerConfig;
use ottla_decisions::metadata::{MetadataRecord, MetadataVersion};
use ottla_decisions::raft::entries::data_batch;
use ottla_disk::log::LogLocation;
use ottla_messages::Message;
use ottla_messages::api_versions_response::{ApiVersion, ApiVersionsResponse};
use ottla_messages::fetch_request::FetchRequest;
use ottla_messages::fetch_response::{
    FetchResponse, FetchableTopicResponse, LeaderIdAndEpoch, NodeEndpoint, PartitionData,
};
use ottla_messages::no_op_record::NoOpRecord;
use ottla_messages::wire::Reader;
use ottla_messages::writer::Records;
use ottla_node::quorum::metadata_files::StoreSettings;
use ottla_node::quorum::metadata_log::{MetadataLog, MetadataRead};
use ottla_node::quorum::metadata_store::MetadataStore;
use ottla_node::quorum::replica::{Identity, Quorum};
use ottla_system::SystemClock;
use ottla_types::clock::Clock;
use ottla_types::protocol::header;
use ottla_types::protocol::header::Prefix;
use ottla_types::{LeaderEpoch, NodeId, Offset, Uuid};
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

const FETCH: i16 = 1;
const FETCH_SNAPSHOT: i16 = 59;
const NOT_LEADER: i16 = 6;
const TIMEOUT: Duration = Duration::from_secs(30);

/// The response of a fake controller to every Fetch.
#[derive(Clone)]
struct Says {
    leader: (NodeId, LeaderEpoch),
    port: u16,
    leads: bool,
    batches: Vec<(Offset, Bytes)>,
    high_watermark: Offset,
    /// Epoch and end offset at which the observer's log diverges, or -1 if it does not.
    diverging: (LeaderEpoch, Offset),
}

/// A fake controller. Tests change its responses while it runs.
struct Controller {
    port: u16,
    says: Arc<Mutex<Says>>,
}

impl Controller {
    async fn start(leader: (NodeId, LeaderEpoch)) -> Controller {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let says = Arc::new(Mutex::new(Says {
            leader,
            port,
            leads: true,
            batches: Vec::new(),
            high_watermark: -1,
            diverging: (-1, -1),
        }));
        let shared = says.clone();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(serve(stream, shared.clone()));
            }
        });
        Controller { port, says }
    }

    fn change(&self, change: impl FnOnce(&mut Says)) {
        change(&mut self.says.lock().unwrap());
    }
}

async fn serve(mut stream: TcpStream, says: Arc<Mutex<Says>>) {
    while let Ok(size) = stream.read_u32().await {
        let mut frame = vec![0; size as usize];
        stream.read_exact(&mut frame).await.unwrap();
        let prefix = Prefix::read(&frame).unwrap();
        let mut reader = Reader::new(Bytes::from(frame));
        let client = header::client_id(&mut reader, true).unwrap();
        assert_eq!(client.as_deref(), Some("raft-client-7"));
        let mut answer = prefix.correlation_id.to_be_bytes().to_vec();
        if prefix.key == FETCH {
            let request = FetchRequest::decode(&mut reader, prefix.version).unwrap();
            answer.push(0);
            let said = says.lock().unwrap().clone();
            answer.extend_from_slice(&fetched(&said, &request).to_bytes(prefix.version));
            // A real controller waits for new records. This short pause only avoids a busy loop.
            tokio::time::sleep(Duration::from_millis(2)).await;
        } else {
            answer.extend_from_slice(&versions().to_bytes(prefix.version));
        }
        stream.write_u32(answer.len() as u32).await.unwrap();
        stream.write_all(&answer).await.unwrap();
    }
}

fn versions() -> ApiVersionsResponse {
    let api = |api_key, max_version| ApiVersion {
        api_key,
        min_version: 0,
        max_version,
    };
    ApiVersionsResponse {
        api_keys: vec![api(FETCH, 17), api(FETCH_SNAPSHOT, 1)],
        ..Default::default()
    }
}

fn fetched(says: &Says, request: &FetchRequest) -> FetchResponse {
    let position = &request.topics[0].partitions[0];
    let (leader_id, leader_epoch) = says.leader;
    let mut partition = PartitionData {
        high_watermark: -1,
        current_leader: LeaderIdAndEpoch {
            leader_id,
            leader_epoch,
        },
        ..Default::default()
    };
    if !says.leads || position.current_leader_epoch != leader_epoch {
        partition.error_code = NOT_LEADER;
    } else if position.last_fetched_epoch <= says.diverging.0 && position.fetch_offset > says.diverging.1 {
        (partition.diverging_epoch.epoch, partition.diverging_epoch.end_offset) = says.diverging;
    } else {
        let follow = says.batches.iter().filter(|(base, _)| *base >= position.fetch_offset);
        let bytes: Vec<u8> = follow.flat_map(|(_, bytes)| bytes.to_vec()).collect();
        partition.records = Some(Records::Bytes(bytes.into()));
        partition.high_watermark = says.high_watermark;
    }
    FetchResponse {
        responses: vec![FetchableTopicResponse {
            topic_id: Uuid::ONE,
            partitions: vec![partition],
            ..Default::default()
        }],
        node_endpoints: vec![NodeEndpoint {
            node_id: leader_id,
            host: "127.0.0.1".into(),
            port: says.port.into(),
            rack: None,
        }],
        ..Default::default()
    }
}

/// Waits for the first high watermark that a leader reports. `None` if the log closes before.
pub async fn first_high_watermark(log: &impl MetadataLog) -> Option<i64> {
    let mut told = log.first_end();
    let known = told.wait_for(Option::is_some).await;
    known.ok().and_then(|offset| *offset)
}

struct Folder(TestFolder);

impl Folder {
    fn follow(&self, servers: &[u16]) -> Quorum {
        observe(
            self.0.path(),
            &Folder::config("broker", servers),
            "cluster",
            Uuid([7; 16]),
        )
    }

    fn config(role: &str, servers: &[u16]) -> BrokerConfig {
        let listener = if role == "broker" { "PLAINTEXT" } else { "CONTROLLER" };
        let servers: Vec<_> = servers.iter().map(|port| format!("127.0.0.1:{port}")).collect();
        let own = [
            ("node.id", "7"),
            ("process.roles", role),
            ("controller.listener.names", "CONTROLLER"),
            ("listeners", &format!("{listener}://127.0.0.1:9092")),
            ("controller.quorum.bootstrap.servers", &servers.join(",")),
        ];
        let own = own.map(|(name, value)| (name.to_owned(), value.to_owned()));
        BrokerConfig::from_properties(&own.into()).unwrap()
    }
}

/// Starts the replica of a node that is only a broker.
pub fn observe(folder: &Path, config: &BrokerConfig, cluster_id: &str, directory: Uuid) -> Quorum {
    let place = LogLocation::alone(folder.join("__cluster_metadata-0"), "__cluster_metadata", 0, Uuid::ONE);
    let clock = SystemClock::start().unwrap();
    let opened = MetadataStore::open_or_discard(place, StoreSettings::new(config), clock.now()).unwrap();
    let identity = Identity {
        min_producer_id: 0,
        cluster_id: cluster_id.into(),
        features: Default::default(),
        endpoints: Vec::new(),
        directory,
        seed: [7; 32],
    };
    Quorum::start(opened, identity, config, clock, Default::default())
}

fn batch(base: Offset, epoch: LeaderEpoch) -> (Offset, Bytes) {
    let record = MetadataRecord::from(NoOpRecord::default())
        .encode(MetadataVersion::LATEST)
        .unwrap();
    (base, data_batch(base, epoch, 1_000, [record].iter()))
}

/// Offsets and epochs of all batches that can be read.
fn readable(log: &Quorum) -> Vec<(Offset, LeaderEpoch)> {
    match log.handle().read(0) {
        MetadataRead::Batches(batches) => batches.iter().map(|batch| (batch.base_offset, batch.epoch)).collect(),
        MetadataRead::Snapshot(_) => panic!("so little is not worth an image"),
    }
}

async fn committed(log: &Quorum, end: Offset) {
    let mut high_watermark = log.handle().commit_watch();
    let reached = high_watermark.wait_for(|known| *known >= end);
    tokio::time::timeout(TIMEOUT, reached).await.unwrap().unwrap();
}

#[tokio::test]
async fn uncommitted_metadata_records_are_hidden_and_may_be_replaced_by_a_new_leader() {
    let folder = Folder(TestFolder::make());
    let (one, two) = (Controller::start((1, 1)).await, Controller::start((2, 2)).await);
    let log = folder.follow(&[one.port]);
    one.change(|says| says.batches = vec![batch(0, 1), batch(1, 1), batch(2, 1)]);
    one.change(|says| says.high_watermark = 1);
    committed(&log, 1).await;
    assert_eq!(first_high_watermark(&log.handle()).await, Some(1));
    assert_eq!(readable(&log), [(0, 1)]);
    two.change(|says| says.batches = vec![batch(0, 1), batch(1, 1), batch(2, 2)]);
    // The second controller never had the first one's record at offset 2.
    two.change(|says| says.diverging = (1, 2));
    two.change(|says| says.high_watermark = 3);
    // The first controller keeps running and redirects to the new leader.
    one.change(|says| (says.leads, says.leader, says.port) = (false, (2, 2), two.port));
    let mut leader = log.handle().leader();
    let moved = leader.wait_for(|leader| leader.as_ref().is_some_and(|leader| leader.id == 2));
    tokio::time::timeout(TIMEOUT, moved).await.unwrap().unwrap();
    committed(&log, 3).await;
    assert_eq!(readable(&log), [(0, 1), (1, 1), (2, 2)]);
    log.stop().await.unwrap();
    let state = std::fs::read_to_string(folder.0.join("__cluster_metadata-0/quorum-state")).unwrap();
    assert!(state.contains("\"leaderId\":2,\"leaderEpoch\":2"), "{state}");
}

#[tokio::test]
async fn a_metadata_log_that_cannot_be_followed_stops_with_an_error() {
    let wanted = |log: Quorum| async move { log.handle().failed().await.to_string() };
    let folder = Folder(TestFolder::make());
    let controller = Controller::start((1, 1)).await;
    let later = data_batch(1, 1, 1_000, [Bytes::from_static(&[1, 99, 3])].iter());
    controller.change(|says| says.batches = vec![batch(0, 1), (1, later)]);
    controller.change(|says| says.high_watermark = 2);
    let failed = tokio::time::timeout(TIMEOUT, wanted(folder.follow(&[controller.port])));
    let failed = failed.await.unwrap();
    assert!(
        failed.contains("metadata record 99 version 3 is not known at 1"),
        "{failed}"
    );

    let folder = Folder(TestFolder::make());
    let controller = Controller::start((1, 1)).await;
    controller.change(|says| says.batches = vec![batch(0, 1), batch(1, 1)]);
    controller.change(|says| says.high_watermark = 2);
    let log = folder.follow(&[controller.port]);
    committed(&log, 2).await;
    controller.change(|says| says.diverging = (1, 1));
    let failed = tokio::time::timeout(TIMEOUT, wanted(log)).await.unwrap();
    assert!(failed.contains("everything below offset 2 was committed"), "{failed}");
}

#[tokio::test]
async fn a_controller_keeps_committed_records_from_a_faulty_leader_also_after_a_restart() {
    let folder = TestFolder::make();
    let leader = Controller::start((1, 1)).await;
    leader.change(|says| (says.batches, says.high_watermark) = (vec![batch(0, 1), batch(1, 1)], 2));
    let config = Folder::config("controller", &[leader.port]);
    let log = observe(folder.path(), &config, "cluster", Uuid([7; 16]));
    committed(&log, 2).await;
    leader.change(|says| says.diverging = (1, 1));
    tokio::time::timeout(TIMEOUT, log.handle().failed()).await.unwrap();
    drop(log);
    let place = LogLocation::alone(folder.join("__cluster_metadata-0"), "__cluster_metadata", 0, Uuid::ONE);
    let refused = MetadataStore::open(place, StoreSettings::new(&config), 0)
        .map(drop)
        .unwrap_err();
    assert!(refused.to_string().contains("was committed"), "{refused}");
}

#[tokio::test]
async fn an_observer_works_if_one_of_the_bootstrap_controllers_is_down() {
    let folder = Folder(TestFolder::make());
    let port = free_port();
    let controller = Controller::start((1, 1)).await;
    controller.change(|says| (says.batches, says.high_watermark) = (vec![batch(0, 1)], 1));
    let log = folder.follow(&[port, controller.port]);
    committed(&log, 1).await;
    log.stop().await.unwrap();
    let again = folder.follow(&[port, controller.port]);
    committed(&again, 1).await;
    assert_eq!(readable(&again), [(0, 1)]);
    again.stop().await.unwrap();
}
