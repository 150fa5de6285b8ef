//! A quorum in its own folder, with a clock that stands still.

use crate::quorum::metadata_files::StoreSettings;
use crate::quorum::metadata_store::{MetadataStore, Opened, TOPIC};
use crate::quorum::observer::ImageListener;
use crate::quorum::replica::{Identity, Quorum, QuorumHandle};
use crate::quorum::snapshots;
use crate::quorum::store_error::StoreError;
use ottla_config::BrokerConfig;
use ottla_decisions::controller::{Controller, Moment, Outcome};
use ottla_decisions::metadata::{Changes, Endpoint, Image, MetadataRecord, VersionRange, feature};
use ottla_decisions::raft::epoch::VoterSet;
use ottla_decisions::raft::snapshot::{SnapshotBuilder, SnapshotHead, SnapshotId};
use ottla_disk::log::LogLocation;
use ottla_messages::Message;
use ottla_messages::broker_registration_request::{BrokerRegistrationRequest, Feature};
use ottla_messages::config_record::ConfigRecord;
use ottla_messages::feature_level_record::FeatureLevelRecord;
use ottla_messages::voters_record::{Voter, VotersRecord};
use ottla_system::locks::Mutex;
use ottla_types::clock::ManualClock;
use ottla_types::{NodeId, Offset, Uuid};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tempfile::TempDir;

pub const DIRECTORY: Uuid = Uuid([0x77; 16]);

/// A folder that is removed when it is dropped.
pub struct Folder(TempDir);

impl Folder {
    pub fn empty() -> Folder {
        Folder(TempDir::new().unwrap())
    }

    /// A folder as formatting creates it for a single voter with kraft.version 1.
    pub fn formatted() -> Folder {
        Folder::formatted_for(Some(&[1]))
    }

    /// Formats the folder with these voters in the first snapshot; `None` means kraft.version 0.
    pub fn formatted_for(voters: Option<&[NodeId]>) -> Folder {
        let folder = Folder::empty();
        let mut builder = SnapshotBuilder::new(0, &SnapshotHead::default(), 0);
        for (name, feature_level) in [(feature::METADATA_VERSION, 30), (feature::ELIGIBLE_LEADER_REPLICAS, 1)] {
            let record = MetadataRecord::from(FeatureLevelRecord {
                name: name.into(),
                feature_level,
            });
            builder.push(
                record
                    .encode(ottla_decisions::metadata::MetadataVersion::LATEST)
                    .unwrap(),
            );
        }
        std::fs::write(folder.path().join(snapshots::BOOTSTRAP), builder.finish()).unwrap();
        std::fs::create_dir(folder.metadata()).unwrap();
        if let Some(ids) = voters {
            let voter = |id: &NodeId| Voter {
                voter_id: *id,
                voter_directory_id: DIRECTORY,
                ..Default::default()
            };
            let voters = VotersRecord {
                voters: ids.iter().map(voter).collect(),
                ..Default::default()
            };
            let voters = Some(VoterSet(voters.to_bytes(0)));
            let first = SnapshotBuilder::new(
                0,
                &SnapshotHead {
                    last_contained: 0,
                    voters,
                },
                0,
            );
            snapshots::write(&folder.metadata(), SnapshotId::FORMATTED, &first.finish()).unwrap();
        }
        folder
    }

    pub fn path(&self) -> &Path {
        self.0.path()
    }

    pub fn metadata(&self) -> PathBuf {
        self.0.path().join(format!("{TOPIC}-0"))
    }

    pub fn place(&self) -> LogLocation {
        LogLocation::alone(self.metadata(), TOPIC, 0, Uuid::ONE)
    }

    pub fn open(&self, given: &[(&str, &str)]) -> Result<Opened, StoreError> {
        MetadataStore::open(self.place(), StoreSettings::new(&config(given)), 1_000)
    }

    /// The metadata after all records of the log.
    pub fn image(&self) -> Image {
        let store = self.open(&[]).unwrap().store;
        store.commit(store.end_offset()).unwrap();
        store.committed().image().clone()
    }

    /// Starts the only voter, and waits until its first records are committed.
    pub async fn start(&self, given: &[(&str, &str)]) -> Quorum {
        self.start_as(identity(), given).await
    }

    pub async fn start_as(&self, identity: Identity, given: &[(&str, &str)]) -> Quorum {
        let clock = Arc::new(ManualClock::at(1_000));
        let quorum = Quorum::start(
            self.open(given).unwrap(),
            identity,
            &config(given),
            clock,
            Default::default(),
        );
        let handle = quorum.handle();
        handle.leader().wait_for(Option::is_some).await.unwrap();
        handle.submit(|_, _| Outcome::reply(())).await.unwrap();
        quorum
    }
}

/// The cluster metadata up to the high watermark.
pub fn committed_image(handle: &QuorumHandle) -> Arc<Image> {
    Arc::new(handle.0.store.committed().image().clone())
}

pub fn config(given: &[(&str, &str)]) -> BrokerConfig {
    let own = [
        ("node.id", "1"),
        ("controller.quorum.bootstrap.servers", "localhost:9093"),
    ];
    let all = own
        .iter()
        .chain(given)
        .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    BrokerConfig::from_properties(&all.collect()).unwrap()
}

pub fn identity() -> Identity {
    let range = |min, max| VersionRange { min, max };
    Identity {
        min_producer_id: 0,
        cluster_id: "cluster".into(),
        features: [
            (feature::METADATA_VERSION.into(), range(7, 30)),
            (feature::KRAFT_VERSION.into(), range(0, 1)),
            (feature::ELIGIBLE_LEADER_REPLICAS.into(), range(0, 1)),
        ]
        .into(),
        endpoints: vec![Endpoint {
            listener: "CONTROLLER".into(),
            host: "localhost".into(),
            port: 9093,
            security_protocol: 0,
        }],
        directory: DIRECTORY,
        seed: [5; 32],
    }
}

pub fn change_record() -> MetadataRecord {
    let record = ConfigRecord {
        resource_type: 4,
        name: "log.cleaner.threads".into(),
        value: Some("2".into()),
        ..Default::default()
    };
    record.into()
}

/// A decision that writes one record. The reply is the record's offset.
pub fn change(controller: &Controller, _: &mut Moment<'_>) -> Outcome<Offset> {
    Outcome::of(vec![change_record()], controller.end())
}

pub fn registration(incarnation: u8, previous_broker_epoch: i64) -> BrokerRegistrationRequest {
    let feature = |(name, min, max): (&str, i16, i16)| Feature {
        name: name.into(),
        min_supported_version: min,
        max_supported_version: max,
    };
    let features = [
        (feature::METADATA_VERSION, 7, 30),
        (feature::KRAFT_VERSION, 0, 1),
        (feature::ELIGIBLE_LEADER_REPLICAS, 0, 1),
    ];
    BrokerRegistrationRequest {
        broker_id: 1,
        cluster_id: "cluster".into(),
        incarnation_id: Uuid([incarnation; 16]),
        features: features.into_iter().map(feature).collect(),
        log_dirs: vec![DIRECTORY],
        previous_broker_epoch,
        ..Default::default()
    }
}

/// A listener that stores everything it receives.
#[derive(Default)]
pub struct RecordingListener(pub Mutex<Vec<(Arc<Image>, Changes)>>);

impl ImageListener for RecordingListener {
    fn on_change(&self, image: &Arc<Image>, changes: &Changes) {
        self.0.lock().push((image.clone(), changes.clone()));
    }
}
