//! The state of the cluster at one offset of the metadata log. Clones are cheap, because they share all unchanged
//! parts.
//!
//! The maps are persistent data structures: a change copies only the path to the changed entry. Only `Replay` changes
//! an image, so a reader that holds one sees a consistent state for as long as it likes.

use crate::metadata::{
    Acls, Broker, ConfigMap, ConfigResource, Controller, DelegationToken, MetadataVersion, Partition, QuotaEntity,
    ScramCredential, feature,
};
use compact_str::CompactString;
use imbl::{HashMap, OrdMap, Vector};
use ottla_config::value::trim;
use ottla_types::{LeaderEpoch, NodeId, Offset, PartitionId, Uuid};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A topic with its partitions.
#[derive(Clone, Debug, PartialEq)]
pub struct Topic {
    pub name: CompactString,
    /// A random id (KIP-516). A topic that is deleted and created again has the same name but a new id.
    pub id: Uuid,
    /// Sorted by partition index. There are no gaps once all partition records have been applied.
    pub(super) partitions: Vector<Arc<Partition>>,
}

impl Topic {
    pub fn partition(&self, index: PartitionId) -> Option<&Arc<Partition>> {
        let usual = usize::try_from(index).ok().and_then(|place| self.partitions.get(place));
        usual
            .filter(|partition| partition.index == index)
            .or_else(|| self.partitions.get(self.find(index).ok()?))
    }

    pub fn partitions(&self) -> &Vector<Arc<Partition>> {
        &self.partitions
    }

    /// Adds a partition, or replaces the one with its index.
    pub(super) fn put(&mut self, partition: Arc<Partition>) {
        match self.find(partition.index) {
            Ok(place) => self.partitions[place] = partition,
            // Records rarely come out of order. `Vector::insert` would fragment the tree and slow down reads.
            Err(place) => {
                let later = Vec::from_iter((place..self.partitions.len()).map_while(|_| self.partitions.pop_back()));
                self.partitions.push_back(partition);
                self.partitions.extend(later.into_iter().rev());
            }
        }
    }

    /// Finds the position of a partition in the list, or the position to insert it at.
    pub(super) fn find(&self, index: PartitionId) -> Result<usize, usize> {
        self.partitions
            .binary_search_by_key(&index, |partition| partition.index)
    }
}

/// The metadata of the whole cluster at one offset of the metadata log: topics, nodes, configs, ACLs and features.
#[derive(Clone, Debug, PartialEq)]
pub struct Image {
    /// Offset of the last applied record; -1 before the first one.
    pub offset: Offset,
    /// Leader epoch of the controller that wrote that record.
    pub epoch: LeaderEpoch,
    /// Topic ids by topic name. The map is ordered, so that topics can be listed by name.
    pub(super) names: OrdMap<CompactString, Uuid>,
    pub(super) topics: HashMap<Uuid, Arc<Topic>>,
    /// The hashes of all topic ids, combined with XOR.
    pub(super) topic_ids_hash: u64,
    pub(super) brokers: OrdMap<NodeId, Arc<Broker>>,
    pub(super) controllers: OrdMap<NodeId, Arc<Controller>>,
    /// Dynamic configs. A resource without any values has no entry.
    pub(super) configs: HashMap<ConfigResource, Arc<ConfigMap>>,
    /// For each entity its quotas by key, such as `producer_byte_rate`.
    pub(super) quotas: OrdMap<QuotaEntity, Arc<BTreeMap<CompactString, f64>>>,
    /// By user name and mechanism number.
    pub(super) scram: OrdMap<(CompactString, i8), ScramCredential>,
    pub(super) acls: Acls,
    /// Delegation tokens by token id.
    pub(super) tokens: OrdMap<CompactString, Arc<DelegationToken>>,
    /// Finalized feature levels. A feature at level 0 has no entry.
    pub(super) features: OrdMap<CompactString, i16>,
    /// First id of the next block; -1 before any block was allocated.
    pub(super) next_producer_id: i64,
}

impl Default for Image {
    fn default() -> Image {
        Image {
            offset: -1,
            epoch: 0,
            names: OrdMap::new(),
            topics: HashMap::new(),
            topic_ids_hash: 0,
            brokers: OrdMap::new(),
            controllers: OrdMap::new(),
            configs: HashMap::new(),
            quotas: OrdMap::new(),
            scram: OrdMap::new(),
            acls: Acls::default(),
            tokens: OrdMap::new(),
            features: OrdMap::new(),
            next_producer_id: -1,
        }
    }
}

impl Image {
    pub fn topic(&self, name: &str) -> Option<&Arc<Topic>> {
        self.topics.get(self.names.get(name)?)
    }

    pub fn topic_by_id(&self, id: Uuid) -> Option<&Arc<Topic>> {
        self.topics.get(&id)
    }

    pub fn topic_id(&self, name: &str) -> Option<Uuid> {
        self.names.get(name).copied()
    }

    pub fn partition(&self, topic_id: Uuid, index: PartitionId) -> Option<&Arc<Partition>> {
        self.topics.get(&topic_id)?.partition(index)
    }

    pub fn topic_count(&self) -> usize {
        self.topics.len()
    }

    /// A number that changes when a topic is created or deleted.
    pub fn topic_ids_hash(&self) -> u64 {
        self.topic_ids_hash
    }

    /// All topics, sorted by name.
    pub fn topics(&self) -> impl Iterator<Item = &Arc<Topic>> {
        self.names.values().filter_map(|id| self.topics.get(id))
    }

    /// Topics sorted by name, starting at this name, for responses that are split into pages.
    pub fn topics_from(&self, name: &str) -> impl Iterator<Item = &Arc<Topic>> {
        let from = self.names.range(CompactString::from(name)..);
        from.filter_map(|(_, id)| self.topics.get(id))
    }

    pub fn broker(&self, id: NodeId) -> Option<&Arc<Broker>> {
        self.brokers.get(&id)
    }

    /// All registered brokers in the order of their ids, including fenced ones.
    pub fn brokers(&self) -> impl Iterator<Item = &Arc<Broker>> {
        self.brokers.values()
    }

    pub fn controller(&self, id: NodeId) -> Option<&Arc<Controller>> {
        self.controllers.get(&id)
    }

    pub fn controllers(&self) -> impl Iterator<Item = &Arc<Controller>> {
        self.controllers.values()
    }

    /// Values that are set on this resource, if any.
    pub fn config(&self, resource: &ConfigResource) -> Option<&Arc<ConfigMap>> {
        self.configs.get(resource)
    }

    /// The values that the topic overrides. Defaults from the broker's configuration are not included.
    pub fn topic_config(&self, name: &str) -> Option<&Arc<ConfigMap>> {
        self.configs.get(&ConfigResource::topic(name))
    }

    /// One of a topic's own configs, trimmed as the brokers trim it when they parse it.
    pub fn topic_value(&self, topic: &str, key: &str) -> Option<&str> {
        Some(trim(self.topic_config(topic)?.get(key)?))
    }

    pub fn configs(&self) -> impl Iterator<Item = (&ConfigResource, &Arc<ConfigMap>)> {
        self.configs.iter()
    }

    /// The quotas that are set on exactly this entity. There is no fallback to a default entity.
    pub fn quota(&self, entity: &QuotaEntity) -> Option<&Arc<BTreeMap<CompactString, f64>>> {
        self.quotas.get(entity)
    }

    pub fn quotas(&self) -> impl Iterator<Item = (&QuotaEntity, &Arc<BTreeMap<CompactString, f64>>)> {
        self.quotas.iter()
    }

    pub fn scram(&self, user: &str, mechanism: i8) -> Option<&ScramCredential> {
        self.scram.get(&(CompactString::from(user), mechanism))
    }

    /// SCRAM credentials, by user and mechanism.
    pub fn scram_credentials(&self) -> impl Iterator<Item = (&(CompactString, i8), &ScramCredential)> {
        self.scram.iter()
    }

    pub fn acls(&self) -> &Acls {
        &self.acls
    }

    pub fn delegation_token(&self, id: &str) -> Option<&Arc<DelegationToken>> {
        self.tokens.get(id)
    }

    pub fn delegation_tokens(&self) -> impl Iterator<Item = &Arc<DelegationToken>> {
        self.tokens.values()
    }

    /// Finalized features and their levels, including `metadata.version`.
    pub fn features(&self) -> impl Iterator<Item = (&CompactString, i16)> {
        self.features.iter().map(|(name, level)| (name, *level))
    }

    /// Finalized level of a feature; 0 if the feature is not finalized.
    pub fn feature(&self, name: &str) -> i16 {
        self.features.get(name).copied().unwrap_or(0)
    }

    /// `None` only before the bootstrap records are applied.
    pub fn metadata_version(&self) -> Option<MetadataVersion> {
        self.features
            .get(feature::METADATA_VERSION)
            .map(|level| MetadataVersion(*level))
    }

    /// Whether the controller keeps track of eligible leader replicas (ELR, KIP-966).
    pub fn elr_enabled(&self) -> bool {
        self.feature(feature::ELIGIBLE_LEADER_REPLICAS) >= 1
    }

    /// The first producer id of the next block.
    pub fn next_producer_id(&self) -> i64 {
        self.next_producer_id.max(0)
    }
}
