//! Test helper: a controller with registered brokers, and a clock that only tests move.

use crate::controller::{Caller, Controller, ControllerSettings, Moment, Outcome, QuorumFacts, Random, Refusal};
use crate::metadata::{Image, MetadataRecord, Replay, VersionRange, feature};
use ottla_config::BrokerConfig;
use ottla_messages::broker_heartbeat_request::BrokerHeartbeatRequest;
use ottla_messages::broker_heartbeat_response::BrokerHeartbeatResponse;
use ottla_messages::broker_registration_request::{BrokerRegistrationRequest, Feature};
use ottla_messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic, CreateTopicsRequest};
use ottla_messages::create_topics_response::CreatableTopicResult;
use ottla_messages::feature_level_record::FeatureLevelRecord;
use ottla_messages::update_features_request::{FeatureUpdateKey, UpdateFeaturesRequest};
use ottla_types::clock::Uptime;
use ottla_types::{NodeId, Timestamp, Uuid};

/// Builds the update of one feature for a request.
pub fn update_of(name: &str, level: i16, kind: i8) -> UpdateFeaturesRequest {
    updates_of(&[(name, level)], kind)
}

/// Builds an update of several features.
pub fn updates_of(levels: &[(&str, i16)], kind: i8) -> UpdateFeaturesRequest {
    let key = |(name, level): &(&str, i16)| FeatureUpdateKey {
        feature: (*name).into(),
        max_version_level: *level,
        upgrade_type: kind,
        ..Default::default()
    };
    UpdateFeaturesRequest {
        feature_updates: levels.iter().map(key).collect(),
        ..Default::default()
    }
}

pub struct World {
    pub controller: Controller,
    pub now: Uptime,
    pub date: Timestamp,
    random: Random,
    written: Vec<MetadataRecord>,
    /// How often the voter set was written to the log.
    pub quorum_upgrades: usize,
}

impl World {
    pub fn new() -> World {
        World::of_quorum(1)
    }

    /// Creates a controller with kraft.version 1, where the log contains the voters, or 0, where the configuration
    /// does.
    pub fn of_quorum(kraft_version: i16) -> World {
        let range = |min, max| VersionRange { min, max };
        let settings = ControllerSettings {
            min_producer_id: 0,
            cluster_id: "cluster".into(),
            features: [
                (feature::METADATA_VERSION.into(), range(7, 30)),
                (feature::KRAFT_VERSION.into(), range(0, 1)),
                (feature::ELIGIBLE_LEADER_REPLICAS.into(), range(0, 1)),
                (feature::GROUP_VERSION.into(), range(0, 1)),
            ]
            .into(),
            quorum: QuorumFacts {
                kraft_version,
                ..QuorumFacts::default()
            },
        };
        let given = [
            ("node.id", "0"),
            ("controller.quorum.bootstrap.servers", "localhost:9093"),
        ];
        let given = given
            .into_iter()
            .map(|(name, value)| (name.to_owned(), value.to_owned()));
        let config = BrokerConfig::from_properties(&given.collect()).unwrap_or_else(|error| panic!("{error}"));
        let controller = Controller::new(settings, config, Replay::default(), (0, Uptime::default()));
        let mut world = World {
            controller,
            now: Uptime::default(),
            date: 0,
            random: Random::new([1; 32]),
            written: Vec::new(),
            quorum_upgrades: 0,
        };
        let level = |name: &str, feature_level| {
            FeatureLevelRecord {
                name: name.into(),
                feature_level,
            }
            .into()
        };
        let bootstrap = [
            level(feature::METADATA_VERSION, 30),
            level(feature::ELIGIBLE_LEADER_REPLICAS, 1),
        ];
        let records = world.controller.activation_records(&bootstrap);
        world.write(records);
        world
    }

    /// Registers and unfences this number of brokers. Their ids start at 0, and each has one log directory.
    pub fn with_brokers(count: NodeId) -> World {
        let mut world = World::new();
        for id in 0..count {
            world.start(id, -1, false).unwrap();
        }
        world
    }

    pub fn directory(broker: NodeId) -> Uuid {
        Uuid([100 + broker as u8; 16])
    }

    pub fn image(&self) -> &Image {
        self.controller.image()
    }

    pub fn epoch(&self, broker: NodeId) -> i64 {
        self.image().broker(broker).unwrap().epoch
    }

    /// Records of the last command.
    pub fn written(&self) -> &[MetadataRecord] {
        &self.written
    }

    pub fn write(&mut self, records: Vec<MetadataRecord>) {
        let base = self.controller.end();
        self.controller.apply(base, 1, &records).unwrap();
        self.controller.publish();
        self.written = records;
    }

    pub fn run<R>(&mut self, decide: impl FnOnce(&Controller, &mut Moment<'_>) -> Outcome<R>) -> R {
        let mut moment = Moment {
            now: self.now,
            date: self.date,
            random: &mut self.random,
        };
        let outcome = decide(&self.controller, &mut moment);
        self.quorum_upgrades += usize::from(outcome.upgrades_quorum);
        if outcome.upgrades_quorum {
            let upgraded = QuorumFacts {
                kraft_version: 1,
                ..QuorumFacts::default()
            };
            self.controller.follow_quorum(upgraded, self.controller.end() + 2, 1);
        }
        self.write(outcome.records);
        outcome.notes.iter().for_each(|note| self.controller.remember(note));
        outcome.reply
    }

    pub fn registration(broker_id: NodeId, incarnation: u8) -> BrokerRegistrationRequest {
        let feature = |name: &str, min, max| Feature {
            name: name.into(),
            min_supported_version: min,
            max_supported_version: max,
        };
        BrokerRegistrationRequest {
            broker_id,
            cluster_id: "cluster".into(),
            incarnation_id: Uuid([incarnation; 16]),
            features: vec![
                feature(feature::METADATA_VERSION, 7, 30),
                feature(feature::KRAFT_VERSION, 0, 1),
                feature(feature::ELIGIBLE_LEADER_REPLICAS, 0, 1),
            ],
            log_dirs: vec![World::directory(broker_id)],
            ..Default::default()
        }
    }

    /// Registers a new incarnation of the broker and unfences it.
    pub fn start(&mut self, broker: NodeId, previous_epoch: i64, holds_lock: bool) -> Result<i64, Refusal> {
        let incarnation = (self.random.draw() % 200) as u8 + 1;
        let request = BrokerRegistrationRequest {
            previous_broker_epoch: previous_epoch,
            ..World::registration(broker, incarnation)
        };
        let registered = self.run(|controller, moment| controller.register_broker(moment, 4, &request, holds_lock))?;
        self.beat(broker, false, false);
        Ok(registered.broker_epoch)
    }

    pub fn beat(&mut self, broker_id: NodeId, want_fence: bool, want_shut_down: bool) -> BrokerHeartbeatResponse {
        let request = BrokerHeartbeatRequest {
            broker_id,
            broker_epoch: self.epoch(broker_id),
            current_metadata_offset: self.image().offset,
            want_fence,
            want_shut_down,
            ..Default::default()
        };
        self.run(|controller, moment| controller.heartbeat(moment, &request))
            .unwrap()
    }

    pub fn fence(&mut self, broker: NodeId) {
        self.beat(broker, true, false);
    }

    pub fn create(&mut self, topic: CreatableTopic) -> CreatableTopicResult {
        let request = CreateTopicsRequest {
            topics: vec![topic],
            ..Default::default()
        };
        let reply = self.run(|controller, moment| controller.create_topics(moment, &Caller::any(7), &request));
        reply.topics[0].clone()
    }

    pub fn topic(&mut self, name: &str, num_partitions: i32, replication_factor: i16) -> Uuid {
        let topic = CreatableTopic {
            name: name.into(),
            num_partitions,
            replication_factor,
            ..Default::default()
        };
        self.create(topic).topic_id
    }

    pub fn assigned_topic(&mut self, name: &str, replicas: &[&[NodeId]]) -> Uuid {
        let assignment = |(partition_index, ids): (i32, &&[NodeId])| CreatableReplicaAssignment {
            partition_index,
            broker_ids: ids.to_vec(),
        };
        let topic = CreatableTopic {
            name: name.into(),
            num_partitions: -1,
            replication_factor: -1,
            assignments: (0..).zip(replicas).map(assignment).collect(),
            ..Default::default()
        };
        self.create(topic).topic_id
    }
}
