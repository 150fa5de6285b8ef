//! Applies metadata records to an image in order, and collects the changes.
//!
//! The records of a metadata transaction take effect together when it ends. An aborted transaction has no effect.

use crate::metadata::{
    Acl, Broker, Changes, ConfigResource, Controller, Image, MetadataRecord, Partition, QuotaEntity, ResourceKind,
    ScramCredential, Topic,
};
use imbl::Vector;
use ottla_messages::broker_registration_change_record::BrokerRegistrationChangeRecord;
use ottla_messages::client_quota_record::ClientQuotaRecord;
use ottla_messages::config_record::ConfigRecord;
use ottla_messages::partition_change_record::PartitionChangeRecord;
use ottla_messages::partition_record::PartitionRecord;
use ottla_messages::topic_record::TopicRecord;
use ottla_types::{LeaderEpoch, NodeId, Offset, Uuid};
use std::sync::Arc;
use twox_hash::XxHash3_64;

/// A record does not fit the state before it, so the metadata log is inconsistent.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReplayError {
    /// A topic with this name, or with the same id, already exists.
    #[error("topic {0} is created twice")]
    DuplicateTopic(String),
    #[error("topic id {0} does not exist")]
    UnknownTopic(Uuid),
    /// The record changes a partition that its topic does not have.
    #[error("partition {1} of topic id {0} does not exist")]
    UnknownPartition(Uuid, i32),
    /// The broker is not registered, or is registered with another epoch.
    #[error("broker {id} is not registered with epoch {epoch}")]
    UnknownBroker { id: NodeId, epoch: i64 },
    /// A ConfigRecord has this unknown resource type.
    #[error("config resources have no type {0}")]
    UnknownResource(i8),
    /// A transaction begins inside another one, or ends without having begun.
    #[error("a metadata transaction begins or ends at an unexpected place")]
    Transaction,
}

/// Builds the next image from records. Call `apply` or `follow` for each record in log order, and `publish` to hand the
/// result to readers.
#[derive(Clone, Default)]
pub struct Replay {
    image: Image,
    /// The changes since the last `publish`.
    changes: Changes,
    /// Records of the open metadata transaction, with the offset where it began.
    held: Option<(Offset, Vec<MetadataRecord>)>,
}

impl Replay {
    /// Continues from this image, which is empty or was read from a snapshot.
    pub fn new(image: Image) -> Replay {
        Replay {
            image,
            ..Replay::default()
        }
    }

    pub fn image(&self) -> &Image {
        &self.image
    }

    /// Returns the image with all records applied so far, and the changes since the last call.
    pub fn publish(&mut self) -> (Arc<Image>, Changes) {
        (Arc::new(self.image.clone()), std::mem::take(&mut self.changes))
    }

    /// Saves memory by using the topics of `other`, an image of the same log without an open metadata transaction. Does
    /// nothing unless both end with the same record.
    pub fn share_topics(&mut self, other: &Image) {
        if (other.offset, other.epoch) == (self.image.offset, self.image.epoch) {
            self.image.topics = other.topics.clone();
        }
    }

    /// Offset where the open metadata transaction began.
    pub fn transaction_start(&self) -> Option<Offset> {
        self.held.as_ref().map(|(start, _)| *start)
    }

    /// Applies the record at this offset. Inside a metadata transaction, the record is held back until the transaction
    /// ends. After an error, the offset of the image has not moved.
    pub fn apply(&mut self, offset: Offset, epoch: LeaderEpoch, record: &MetadataRecord) -> Result<(), ReplayError> {
        match record {
            MetadataRecord::BeginTransaction(_) if self.held.is_none() => self.held = Some((offset, Vec::new())),
            MetadataRecord::BeginTransaction(_) => return Err(ReplayError::Transaction),
            MetadataRecord::AbortTransaction(_) => {
                self.held.take().ok_or(ReplayError::Transaction)?;
            }
            MetadataRecord::EndTransaction(_) => {
                let (_, records) = self.held.take().ok_or(ReplayError::Transaction)?;
                let wrong = records.iter().filter_map(|record| self.change(record).err());
                // Apply all records even if one fails, and report the first error.
                if let Some(error) = wrong.reduce(|first, _| first) {
                    return Err(error);
                }
            }
            record => match &mut self.held {
                Some((_, records)) => records.push(record.clone()),
                None => self.change(record)?,
            },
        }
        self.passed(offset, epoch);
        Ok(())
    }

    /// Like `apply`, but for committed records. A record that cannot be applied is skipped, so that the following ones
    /// can be.
    pub fn follow(&mut self, offset: Offset, epoch: LeaderEpoch, record: &MetadataRecord) -> Result<(), ReplayError> {
        let applied = self.apply(offset, epoch, record);
        self.passed(offset, epoch);
        applied
    }

    /// Moves the image past a record that does not change it, such as a control record.
    pub fn passed(&mut self, offset: Offset, epoch: LeaderEpoch) {
        self.image.offset = offset;
        self.image.epoch = epoch;
    }

    /// Changes the image at once, whether or not a metadata transaction is open.
    fn change(&mut self, record: &MetadataRecord) -> Result<(), ReplayError> {
        match record {
            MetadataRecord::Topic(record) => self.topic(record)?,
            MetadataRecord::Partition(record) => self.partition(record)?,
            MetadataRecord::PartitionChange(record) => self.partition_change(record)?,
            MetadataRecord::RemoveTopic(record) => self.remove_topic(record.topic_id)?,
            MetadataRecord::ClearElr(record) => self.clear_elr(&record.topic_name),
            MetadataRecord::Config(record) => self.config(record)?,
            MetadataRecord::RegisterBroker(record) => {
                self.changes.brokers.insert(record.broker_id);
                self.image
                    .brokers
                    .insert(record.broker_id, Arc::new(Broker::from_record(record)));
            }
            MetadataRecord::UnregisterBroker(record) => {
                self.broker(record.broker_id, record.broker_epoch)?;
                self.image.brokers.remove(&record.broker_id);
            }
            MetadataRecord::FenceBroker(record) => self.broker(record.id, record.epoch)?.fenced = true,
            MetadataRecord::UnfenceBroker(record) => self.broker(record.id, record.epoch)?.fenced = false,
            MetadataRecord::BrokerRegistrationChange(record) => self.broker_change(record)?,
            MetadataRecord::RegisterController(record) => {
                self.changes.controllers = true;
                self.image
                    .controllers
                    .insert(record.controller_id, Arc::new(Controller::from_record(record)));
            }
            MetadataRecord::UnregisterController(record) => {
                self.changes.controllers = true;
                self.image.controllers.remove(&record.controller_id);
            }
            other => self.apply_infallible(other),
        }
        Ok(())
    }

    /// Applies the records that cannot fail: quotas, credentials, ACLs and tokens, but also feature levels and producer
    /// ids.
    fn apply_infallible(&mut self, record: &MetadataRecord) {
        match record {
            MetadataRecord::ClientQuota(record) => self.quota(record),
            MetadataRecord::UserScramCredential(record) => {
                let user = (record.name.clone(), record.mechanism);
                let credential = ScramCredential {
                    // Copied, because it would keep its whole request in memory.
                    salt: record.salt.to_vec().into(),
                    stored_key: record.stored_key.clone(),
                    server_key: record.server_key.clone(),
                    iterations: record.iterations,
                };
                self.changes.scram.insert(user.clone());
                self.image.scram.insert(user, credential);
            }
            MetadataRecord::RemoveUserScramCredential(record) => {
                let user = (record.name.clone(), record.mechanism);
                self.image.scram.remove(&user);
                self.changes.scram.insert(user);
            }
            MetadataRecord::AccessControlEntry(record) => {
                self.changes.acls = true;
                self.image.acls.insert(record.id, Acl::from_record(record));
            }
            MetadataRecord::RemoveAccessControlEntry(record) => {
                self.changes.acls = true;
                self.image.acls.remove(record.id);
            }
            MetadataRecord::DelegationToken(record) => {
                self.changes.tokens = true;
                self.image
                    .tokens
                    .insert(record.token_id.clone(), Arc::new(record.clone()));
            }
            MetadataRecord::RemoveDelegationToken(record) => {
                self.changes.tokens = true;
                self.image.tokens.remove(&record.token_id);
            }
            MetadataRecord::FeatureLevel(record) => {
                self.changes.features = true;
                // Level 0 means that the feature is off, and is stored as no entry.
                match record.feature_level {
                    0 => self.image.features.remove(&record.name),
                    level => self.image.features.insert(record.name.clone(), level),
                };
            }
            MetadataRecord::ProducerIds(record) => {
                self.changes.producer_ids = true;
                self.image.next_producer_id = record.next_producer_id;
            }
            // NoOp and ZkMigrationState change nothing. `apply` has handled the transaction records.
            _ => {}
        }
    }

    fn topic(&mut self, record: &TopicRecord) -> Result<(), ReplayError> {
        if self.image.names.contains_key(&record.name) || self.image.topics.contains_key(&record.topic_id) {
            return Err(ReplayError::DuplicateTopic(record.name.to_string()));
        }
        let topic = Topic {
            name: record.name.clone(),
            id: record.topic_id,
            partitions: Vector::new(),
        };
        self.image.names.insert(record.name.clone(), record.topic_id);
        self.image.topics.insert(record.topic_id, Arc::new(topic));
        self.image.topic_ids_hash ^= XxHash3_64::oneshot(&record.topic_id.0);
        self.changes.topics_created.insert(record.topic_id);
        Ok(())
    }

    /// Returns the topic for a change. If a published image still shares it, it is copied first.
    fn topic_mut(&mut self, id: Uuid) -> Result<&mut Topic, ReplayError> {
        let topic = self.image.topics.get_mut(&id).ok_or(ReplayError::UnknownTopic(id))?;
        Ok(Arc::make_mut(topic))
    }

    fn partition(&mut self, record: &PartitionRecord) -> Result<(), ReplayError> {
        let partition = Arc::new(Partition::from_record(record));
        self.topic_mut(record.topic_id)?.put(partition);
        self.changes.partitions.insert((record.topic_id, record.partition_id));
        Ok(())
    }

    fn partition_change(&mut self, record: &PartitionChangeRecord) -> Result<(), ReplayError> {
        let unknown = ReplayError::UnknownPartition(record.topic_id, record.partition_id);
        let topic = self.topic_mut(record.topic_id)?;
        let place = topic.find(record.partition_id).map_err(|_| unknown)?;
        Arc::make_mut(&mut topic.partitions[place]).apply(record);
        self.changes.partitions.insert((record.topic_id, record.partition_id));
        Ok(())
    }

    /// Removes the topic together with its configs; the log has no separate records for those.
    fn remove_topic(&mut self, id: Uuid) -> Result<(), ReplayError> {
        let topic = self.image.topics.remove(&id).ok_or(ReplayError::UnknownTopic(id))?;
        self.image.names.remove(&topic.name);
        self.image.topic_ids_hash ^= XxHash3_64::oneshot(&id.0);
        let resource = ConfigResource::topic(&topic.name);
        if self.image.configs.remove(&resource).is_some() {
            self.changes.configs.insert(resource);
        }
        // A topic that was created since the last `publish` is reported only as deleted.
        self.changes.topics_created.remove(&id);
        for partition in topic.partitions() {
            self.changes.partitions.remove(&(id, partition.index));
        }
        self.changes.topics_deleted.push(topic);
        Ok(())
    }

    /// Clears the eligible leader replicas of one topic, or of all topics if the name is empty.
    fn clear_elr(&mut self, name: &str) {
        let ids: Vec<Uuid> = match name {
            "" => self.image.topics.keys().copied().collect(),
            name => self.image.topic_id(name).into_iter().collect(),
        };
        let empty = PartitionChangeRecord {
            eligible_leader_replicas: Some(Vec::new()),
            last_known_elr: Some(Vec::new()),
            ..Default::default()
        };
        let holds =
            |partition: &Partition| !partition.eligible_leaders.is_empty() || !partition.last_known_leaders.is_empty();
        for id in ids {
            let Some(topic) = self.image.topics.get_mut(&id) else {
                continue;
            };
            // Look first, because `make_mut` would copy a topic that needs no change.
            if !topic.partitions.iter().any(|partition| holds(partition)) {
                continue;
            }
            for partition in Arc::make_mut(topic)
                .partitions
                .iter_mut()
                .filter(|partition| holds(partition))
            {
                Arc::make_mut(partition).apply(&empty);
                self.changes.partitions.insert((id, partition.index));
            }
        }
    }

    /// Returns the registration for a change, and notes the broker as changed. The epoch must be the registered one.
    fn broker(&mut self, id: NodeId, epoch: i64) -> Result<&mut Broker, ReplayError> {
        self.changes.brokers.insert(id);
        let broker = self.image.brokers.get_mut(&id).filter(|broker| broker.epoch == epoch);
        broker
            .map(Arc::make_mut)
            .ok_or(ReplayError::UnknownBroker { id, epoch })
    }

    fn broker_change(&mut self, record: &BrokerRegistrationChangeRecord) -> Result<(), ReplayError> {
        let broker = self.broker(record.broker_id, record.broker_epoch)?;
        // In this record, 1 fences the broker, -1 unfences it, and 0 leaves it as it is.
        match record.fenced {
            1 => broker.fenced = true,
            -1 => broker.fenced = false,
            _ => {}
        }
        if record.in_controlled_shutdown == 1 {
            broker.in_controlled_shutdown = true;
        }
        if !record.log_dirs.is_empty() {
            broker.directories.clone_from(&record.log_dirs);
            broker.directories.sort();
        }
        if record.cordoned_log_dirs.is_some() {
            broker.cordoned.clone_from(&record.cordoned_log_dirs);
        }
        Ok(())
    }

    /// Sets one config key, or removes it if the record's value is null.
    fn config(&mut self, record: &ConfigRecord) -> Result<(), ReplayError> {
        let kind = ResourceKind::from_code(record.resource_type);
        let kind = kind.ok_or(ReplayError::UnknownResource(record.resource_type))?;
        let resource = ConfigResource::new(kind, record.resource_name.clone());
        let values = self.image.configs.entry(resource.clone()).or_default();
        match &record.value {
            Some(value) => Arc::make_mut(values).insert(record.name.clone(), value.clone()),
            None => Arc::make_mut(values).remove(&record.name),
        };
        if values.is_empty() {
            self.image.configs.remove(&resource);
        }
        self.changes.configs.insert(resource);
        Ok(())
    }

    fn quota(&mut self, record: &ClientQuotaRecord) {
        self.changes.quotas = true;
        let entity = QuotaEntity::from_record(&record.entity);
        let quotas = self.image.quotas.entry(entity.clone()).or_default();
        if record.remove {
            Arc::make_mut(quotas).remove(&record.key)
        } else {
            Arc::make_mut(quotas).insert(record.key.clone(), record.value)
        };
        if quotas.is_empty() {
            self.image.quotas.remove(&entity);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_messages::abort_transaction_record::AbortTransactionRecord;
    use ottla_messages::begin_transaction_record::BeginTransactionRecord;
    use ottla_messages::end_transaction_record::EndTransactionRecord;
    use ottla_messages::feature_level_record::FeatureLevelRecord;
    use ottla_messages::no_op_record::NoOpRecord;
    use ottla_messages::producer_ids_record::ProducerIdsRecord;
    use ottla_messages::register_broker_record::RegisterBrokerRecord;
    use ottla_messages::remove_topic_record::RemoveTopicRecord;
    use ottla_messages::user_scram_credential_record::UserScramCredentialRecord;

    fn apply(replay: &mut Replay, record: impl Into<MetadataRecord>) -> Result<(), ReplayError> {
        let offset = replay.image().offset + 1;
        replay.apply(offset, 1, &record.into())
    }

    fn topic(name: &str, id: u8) -> TopicRecord {
        TopicRecord {
            name: name.into(),
            topic_id: Uuid([id; 16]),
        }
    }

    #[test]
    fn metadata_transactions_take_effect_at_their_end_unless_aborted() {
        let mut replay = Replay::default();
        apply(&mut replay, BeginTransactionRecord::default()).unwrap();
        apply(&mut replay, topic("a", 1)).unwrap();
        assert_eq!((replay.image().topic_count(), replay.transaction_start()), (0, Some(0)));
        apply(&mut replay, EndTransactionRecord::default()).unwrap();
        assert_eq!((replay.image().topic_count(), replay.transaction_start()), (1, None));
        apply(&mut replay, BeginTransactionRecord::default()).unwrap();
        assert_eq!(
            apply(&mut replay, BeginTransactionRecord::default()),
            Err(ReplayError::Transaction)
        );
        apply(&mut replay, topic("b", 2)).unwrap();
        apply(&mut replay, AbortTransactionRecord::default()).unwrap();
        assert_eq!(replay.image().topic_count(), 1);
        assert_eq!(
            apply(&mut replay, EndTransactionRecord::default()),
            Err(ReplayError::Transaction)
        );
    }

    #[test]
    fn contradictory_metadata_records_are_refused() {
        let unknown = Uuid([9; 16]);
        for (record, error) in [
            (topic("a", 2).into(), ReplayError::DuplicateTopic("a".to_owned())),
            (topic("b", 1).into(), ReplayError::DuplicateTopic("b".to_owned())),
            (
                RemoveTopicRecord { topic_id: unknown }.into(),
                ReplayError::UnknownTopic(unknown),
            ),
            (
                PartitionChangeRecord {
                    topic_id: Uuid([1; 16]),
                    partition_id: 3,
                    ..Default::default()
                }
                .into(),
                ReplayError::UnknownPartition(Uuid([1; 16]), 3),
            ),
            (
                BrokerRegistrationChangeRecord {
                    broker_id: 4,
                    broker_epoch: 5,
                    ..Default::default()
                }
                .into(),
                ReplayError::UnknownBroker { id: 4, epoch: 5 },
            ),
            (
                ConfigRecord {
                    resource_type: 99,
                    ..Default::default()
                }
                .into(),
                ReplayError::UnknownResource(99),
            ),
        ] {
            let mut replay = Replay::default();
            apply(&mut replay, topic("a", 1)).unwrap();
            let record: MetadataRecord = record;
            assert_eq!(apply(&mut replay, record), Err(error));
        }
    }

    #[test]
    fn published_changes_list_created_and_deleted_topics() {
        let mut replay = Replay::default();
        apply(&mut replay, topic("a", 1)).unwrap();
        apply(&mut replay, topic("gone", 2)).unwrap();
        let partition = PartitionRecord {
            partition_id: 0,
            topic_id: Uuid([1; 16]),
            ..Default::default()
        };
        apply(
            &mut replay,
            PartitionRecord {
                topic_id: Uuid([2; 16]),
                ..partition.clone()
            },
        )
        .unwrap();
        apply(&mut replay, partition).unwrap();
        apply(
            &mut replay,
            RemoveTopicRecord {
                topic_id: Uuid([2; 16]),
            },
        )
        .unwrap();
        let (image, changes) = replay.publish();
        assert_eq!(changes.topics_created, [Uuid([1; 16])].into());
        assert_eq!(changes.partitions.into_iter().collect::<Vec<_>>(), [(Uuid([1; 16]), 0)]);
        assert_eq!(changes.topics_deleted[0].name, "gone");
        apply(&mut replay, NoOpRecord::default()).unwrap();
        let (later, changes) = replay.publish();
        assert!(changes.is_empty());
        assert_eq!((image.offset, later.offset), (4, 5));
    }

    /// A small random generator. It only has to produce many different clusters.
    struct Dice(u64);

    impl Dice {
        fn roll(&mut self, sides: u64) -> u64 {
            self.0 = self
                .0
                .wrapping_mul(6364136223846793005)
                .wrapping_add(1442695040888963407);
            (self.0 >> 33) % sides
        }
    }

    fn any_record(dice: &mut Dice) -> MetadataRecord {
        let topic_id = Uuid([dice.roll(6) as u8 + 1; 16]);
        let name = format!("name-{}", dice.roll(6));
        let ids: Vec<i32> = (0..dice.roll(3) as i32 + 1).collect();
        match dice.roll(12) {
            0 => TopicRecord {
                name: name.into(),
                topic_id,
            }
            .into(),
            1 => PartitionRecord {
                partition_id: dice.roll(4) as i32,
                topic_id,
                directories: vec![Uuid([7; 16]); ids.len()],
                replicas: ids.clone(),
                isr: ids,
                ..Default::default()
            }
            .into(),
            2 | 3 => PartitionChangeRecord {
                partition_id: dice.roll(4) as i32,
                topic_id,
                leader: dice.roll(4) as i32 - 2,
                isr: (dice.roll(2) == 0).then(|| ids.clone()),
                eligible_leader_replicas: (dice.roll(3) == 0).then_some(ids),
                ..Default::default()
            }
            .into(),
            4 => RemoveTopicRecord { topic_id }.into(),
            5 => ConfigRecord {
                resource_type: 2,
                resource_name: name.into(),
                name: format!("key-{}", dice.roll(3)).into(),
                value: (dice.roll(2) == 0).then(|| "value".into()),
            }
            .into(),
            6 => RegisterBrokerRecord {
                broker_id: dice.roll(3) as i32,
                broker_epoch: dice.roll(2) as i64,
                log_dirs: vec![Uuid([9; 16]), Uuid([8; 16])],
                ..Default::default()
            }
            .into(),
            7 => BrokerRegistrationChangeRecord {
                broker_id: dice.roll(3) as i32,
                broker_epoch: dice.roll(2) as i64,
                fenced: dice.roll(3) as i8 - 1,
                ..Default::default()
            }
            .into(),
            8 => FeatureLevelRecord {
                name: name.into(),
                feature_level: dice.roll(3) as i16,
            }
            .into(),
            9 => ProducerIdsRecord {
                next_producer_id: dice.roll(5000) as i64,
                ..Default::default()
            }
            .into(),
            10 => UserScramCredentialRecord {
                name: name.into(),
                mechanism: 1,
                ..Default::default()
            }
            .into(),
            _ => ClientQuotaRecord {
                key: name.into(),
                value: 1.0,
                remove: dice.roll(2) == 0,
                ..Default::default()
            }
            .into(),
        }
    }

    #[test]
    fn a_metadata_image_can_be_restored_from_its_snapshot() {
        for seed in 0..300 {
            let mut dice = Dice(seed);
            let mut replay = Replay::default();
            let level = |name: &str, feature_level| FeatureLevelRecord {
                name: name.into(),
                feature_level,
            };
            apply(&mut replay, level("metadata.version", 30)).unwrap();
            apply(&mut replay, level("eligible.leader.replicas.version", 1)).unwrap();
            for _ in 0..200 {
                // A record that does not fit must be refused without any change.
                let before = replay.image().clone();
                if apply(&mut replay, any_record(&mut dice)).is_err() {
                    assert_eq!(*replay.image(), before, "seed {seed}");
                }
            }
            let mut copy = Replay::default();
            let level = replay.image().metadata_version().unwrap();
            replay.image().each_record(|record| {
                let bytes = record.encode(level).unwrap();
                copy.apply(0, 0, &MetadataRecord::decode(bytes).unwrap()).unwrap();
            });
            copy.passed(replay.image().offset, replay.image().epoch);
            assert_eq!(copy.image(), replay.image(), "seed {seed}");
            assert!(Changes::between(replay.image(), copy.image()).is_empty());
        }
    }

    fn with_partitions(indexes: impl Iterator<Item = i32>) -> Replay {
        let mut replay = Replay::default();
        let topic_id = Uuid::ONE;
        let name = "t".into();
        replay.apply(0, 1, &TopicRecord { name, topic_id }.into()).unwrap();
        for (offset, partition_id) in (1..).zip(indexes) {
            let record = PartitionRecord {
                topic_id,
                partition_id,
                ..Default::default()
            };
            replay.apply(offset, 1, &record.into()).unwrap();
        }
        replay
    }

    #[test]
    fn the_partitions_of_a_large_topic_may_come_out_of_order() {
        let replay = with_partitions((0..5_120).map(|index| index ^ 0b100_0101));
        let topic = replay.image().topic("t").unwrap();
        assert!(topic.partitions().iter().map(|partition| partition.index).eq(0..5_120));
        assert!((0..5_120).all(|index| topic.partition(index).unwrap().index == index));
    }

    #[test]
    fn a_change_of_one_partition_does_not_copy_the_list_of_all() {
        let mut replay = with_partitions(0..10_000);
        let before = replay.publish().0;
        let change = PartitionChangeRecord {
            topic_id: Uuid::ONE,
            partition_id: 5_000,
            ..Default::default()
        };
        replay.apply(10_001, 1, &change.into()).unwrap();
        let partitions = before.topic("t").unwrap().partitions().iter();
        assert!(partitions.filter(|partition| Arc::strong_count(partition) > 1).count() < 100);
        let changed = Changes::between(&before, replay.image()).partitions;
        assert_eq!(Vec::from_iter(changed), [(Uuid::ONE, 5_000)]);
    }

    #[test]
    fn topics_are_shared_only_with_an_image_that_ends_with_the_same_record() {
        for (offset, epoch, is_shared) in [(3, 1, true), (2, 1, false), (4, 1, false), (3, 2, false)] {
            let (mut own, mut other) = (with_partitions(0..3), with_partitions(0..3));
            other.passed(offset, epoch);
            own.share_topics(other.image());
            let [own, other] = [&own, &other].map(|replay| replay.image().topic("t").unwrap());
            assert_eq!(Arc::ptr_eq(own, other), is_shared);
        }
    }
}
