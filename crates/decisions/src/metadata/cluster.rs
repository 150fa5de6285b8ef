//! Content of the image besides topics: nodes, configs, quotas, credentials, access control entries and tokens.

use crate::metadata::directory;
use bytes::Bytes;
use compact_str::CompactString;
use ottla_messages::access_control_entry_record::AccessControlEntryRecord;
use ottla_messages::client_quota_record::EntityData;
use ottla_messages::delegation_token_record::DelegationTokenRecord;
use ottla_messages::register_broker_record::RegisterBrokerRecord;
use ottla_messages::register_controller_record::RegisterControllerRecord;
use ottla_messages::{register_broker_record as broker_record, register_controller_record as controller_record};
use ottla_types::{NodeId, Uuid};
use std::collections::BTreeMap;

/// Values that are set on one resource. A key that is missing has its default.
pub type ConfigMap = BTreeMap<CompactString, CompactString>;

/// The address of a broker or controller on one listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// The listener's name, such as `PLAINTEXT`. A client is given the addresses for the listener that it came in on.
    pub listener: CompactString,
    pub host: CompactString,
    pub port: u16,
    /// Kafka's id of the protocol: 0 is PLAINTEXT, 1 SSL, 2 SASL_PLAINTEXT and 3 SASL_SSL.
    pub security_protocol: i16,
}

/// The levels of one feature that a node supports. Both ends are included.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VersionRange {
    pub min: i16,
    pub max: i16,
}

impl VersionRange {
    pub fn contains(&self, version: i16) -> bool {
        self.min <= version && version <= self.max
    }
}

/// A registered broker: its RegisterBrokerRecord with all later changes applied. A broker that stops remains registered
/// until an administrator unregisters it.
#[derive(Clone, Debug, PartialEq)]
pub struct Broker {
    pub id: NodeId,
    /// The broker epoch. Requests to the controller carry it, so that those of an earlier registration can be refused.
    pub epoch: i64,
    /// A random id of the broker's process. A new one tells the controller that the broker has restarted.
    pub incarnation: Uuid,
    pub endpoints: Vec<Endpoint>,
    /// The levels that the broker supports, by feature name. The controller finalizes no level outside of them.
    pub features: BTreeMap<CompactString, VersionRange>,
    /// The broker's `broker.rack`. The replicas of a new partition are spread over the racks.
    pub rack: Option<CompactString>,
    /// A fenced broker is hidden from clients and cannot be elected. A broker is fenced from its registration until it
    /// has caught up with the metadata log, and when its session has timed out.
    pub fenced: bool,
    /// Whether the broker has asked to shut down. It remains set until a new process of the broker registers.
    pub in_controlled_shutdown: bool,
    /// Log directories that are online, sorted.
    pub directories: Vec<Uuid>,
    /// Log dirs that get no new replicas. `None` until the broker has reported them, even if there are none.
    pub cordoned: Option<Vec<Uuid>>,
}

impl Broker {
    pub(crate) fn from_record(record: &RegisterBrokerRecord) -> Broker {
        let mut directories = record.log_dirs.clone();
        directories.sort();
        let range = |feature: &broker_record::BrokerFeature| VersionRange {
            min: feature.min_supported_version,
            max: feature.max_supported_version,
        };
        Broker {
            id: record.broker_id,
            epoch: record.broker_epoch,
            incarnation: record.incarnation_id,
            endpoints: record.end_points.iter().map(|endpoint| endpoint.into()).collect(),
            features: record
                .features
                .iter()
                .map(|feature| (feature.name.clone(), range(feature)))
                .collect(),
            rack: record.rack.clone(),
            fenced: record.fenced,
            in_controlled_shutdown: record.in_controlled_shutdown,
            directories,
            cordoned: record.cordoned_log_dirs.clone(),
        }
    }

    /// The record that restores this registration in its current state, for a snapshot.
    pub(crate) fn to_record(&self) -> RegisterBrokerRecord {
        let endpoint = |endpoint: &Endpoint| broker_record::BrokerEndpoint {
            name: endpoint.listener.clone(),
            host: endpoint.host.clone(),
            port: endpoint.port,
            security_protocol: endpoint.security_protocol,
        };
        let feature = |(name, range): (&CompactString, &VersionRange)| broker_record::BrokerFeature {
            name: name.clone(),
            min_supported_version: range.min,
            max_supported_version: range.max,
        };
        RegisterBrokerRecord {
            broker_id: self.id,
            is_migrating_zk_broker: false,
            incarnation_id: self.incarnation,
            broker_epoch: self.epoch,
            end_points: self.endpoints.iter().map(endpoint).collect(),
            features: self.features.iter().map(feature).collect(),
            rack: self.rack.clone(),
            fenced: self.fenced,
            in_controlled_shutdown: self.in_controlled_shutdown,
            log_dirs: self.directories.clone(),
            cordoned_log_dirs: self.cordoned.clone(),
        }
    }

    /// Whether the broker may become a leader or join an ISR (KIP-841).
    pub fn is_active(&self) -> bool {
        !self.fenced && !self.in_controlled_shutdown
    }

    pub fn endpoint(&self, listener: &str) -> Option<&Endpoint> {
        self.endpoints.iter().find(|endpoint| endpoint.listener == listener)
    }

    /// Whether a replica in this log dir is online. A broker that registered before log dirs had ids lists none; all
    /// its log dirs count as online.
    pub(crate) fn has_online(&self, id: Uuid) -> bool {
        match id {
            directory::UNASSIGNED | directory::MIGRATING => true,
            directory::LOST => false,
            id => self.directories.is_empty() || self.directories.binary_search(&id).is_ok(),
        }
    }

    /// Returns `false` only if all online log dirs of the broker are cordoned.
    pub(crate) fn takes_new_replicas(&self) -> bool {
        match &self.cordoned {
            None => true,
            Some(cordoned) => {
                self.directories.is_empty() || self.directories.iter().any(|directory| !cordoned.contains(directory))
            }
        }
    }
}

impl From<&broker_record::BrokerEndpoint> for Endpoint {
    fn from(endpoint: &broker_record::BrokerEndpoint) -> Endpoint {
        Endpoint {
            listener: endpoint.name.clone(),
            host: endpoint.host.clone(),
            port: endpoint.port,
            security_protocol: endpoint.security_protocol,
        }
    }
}

/// A registered controller. This is only its entry in the image; the controller's logic is in `crate::controller`.
#[derive(Clone, Debug, PartialEq)]
pub struct Controller {
    pub id: NodeId,
    /// A random id of the controller's process.
    pub incarnation: Uuid,
    /// A leftover of the migration from ZooKeeper. It is kept so that snapshots repeat what the log contained.
    pub zk_migration_ready: bool,
    pub endpoints: Vec<Endpoint>,
    pub features: BTreeMap<CompactString, VersionRange>,
}

impl Controller {
    pub(crate) fn from_record(record: &RegisterControllerRecord) -> Controller {
        let endpoint = |endpoint: &controller_record::ControllerEndpoint| Endpoint {
            listener: endpoint.name.clone(),
            host: endpoint.host.clone(),
            port: endpoint.port,
            security_protocol: endpoint.security_protocol,
        };
        let feature = |feature: &controller_record::ControllerFeature| {
            let range = VersionRange {
                min: feature.min_supported_version,
                max: feature.max_supported_version,
            };
            (feature.name.clone(), range)
        };
        Controller {
            id: record.controller_id,
            incarnation: record.incarnation_id,
            zk_migration_ready: record.zk_migration_ready,
            endpoints: record.end_points.iter().map(endpoint).collect(),
            features: record.features.iter().map(feature).collect(),
        }
    }

    pub(crate) fn to_record(&self) -> RegisterControllerRecord {
        let endpoint = |endpoint: &Endpoint| controller_record::ControllerEndpoint {
            name: endpoint.listener.clone(),
            host: endpoint.host.clone(),
            port: endpoint.port,
            security_protocol: endpoint.security_protocol,
        };
        let feature = |(name, range): (&CompactString, &VersionRange)| controller_record::ControllerFeature {
            name: name.clone(),
            min_supported_version: range.min,
            max_supported_version: range.max,
        };
        RegisterControllerRecord {
            controller_id: self.id,
            incarnation_id: self.incarnation,
            zk_migration_ready: self.zk_migration_ready,
            end_points: self.endpoints.iter().map(endpoint).collect(),
            features: self.features.iter().map(feature).collect(),
        }
    }
}

/// Type of the resource that a config belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ResourceKind {
    Topic,
    Broker,
    /// The log levels of one broker. The controller refuses to store them.
    BrokerLogger,
    /// A subscription to client metrics (KIP-714).
    ClientMetrics,
    Group,
}

impl ResourceKind {
    /// The number that stands for this type in requests and in a ConfigRecord.
    pub fn code(self) -> i8 {
        match self {
            ResourceKind::Topic => 2,
            ResourceKind::Broker => 4,
            ResourceKind::BrokerLogger => 8,
            ResourceKind::ClientMetrics => 16,
            ResourceKind::Group => 32,
        }
    }

    pub fn from_code(code: i8) -> Option<ResourceKind> {
        match code {
            2 => Some(ResourceKind::Topic),
            4 => Some(ResourceKind::Broker),
            8 => Some(ResourceKind::BrokerLogger),
            16 => Some(ResourceKind::ClientMetrics),
            32 => Some(ResourceKind::Group),
            _ => None,
        }
    }
}

/// Resource that has configs. A broker resource without a name stands for all brokers.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConfigResource {
    pub kind: ResourceKind,
    pub name: CompactString,
}

impl ConfigResource {
    pub fn new(kind: ResourceKind, name: impl Into<CompactString>) -> ConfigResource {
        ConfigResource {
            kind,
            name: name.into(),
        }
    }

    pub fn topic(name: &str) -> ConfigResource {
        ConfigResource::new(ResourceKind::Topic, name)
    }

    pub fn broker(id: NodeId) -> ConfigResource {
        ConfigResource::new(ResourceKind::Broker, id.to_string())
    }

    /// The cluster-wide defaults, which apply to every broker that has no value of its own.
    pub fn all_brokers() -> ConfigResource {
        ConfigResource::new(ResourceKind::Broker, "")
    }
}

/// The entity that a quota applies to: types and names, sorted by type. The name `None` stands for the default of its
/// type.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct QuotaEntity(pub Vec<(CompactString, Option<CompactString>)>);

impl QuotaEntity {
    /// If a type has several names, the last one counts.
    pub fn new(parts: impl IntoIterator<Item = (CompactString, Option<CompactString>)>) -> QuotaEntity {
        let sorted: BTreeMap<_, _> = parts.into_iter().collect();
        QuotaEntity(sorted.into_iter().collect())
    }

    pub(crate) fn from_record(data: &[EntityData]) -> QuotaEntity {
        QuotaEntity::new(
            data.iter()
                .map(|part| (part.entity_type.clone(), part.entity_name.clone())),
        )
    }

    pub(crate) fn to_record(&self) -> Vec<EntityData> {
        let part = |(kind, name): &(CompactString, Option<CompactString>)| EntityData {
            entity_type: kind.clone(),
            entity_name: name.clone(),
        };
        self.0.iter().map(part).collect()
    }
}

/// A user's SCRAM keys for one mechanism.
#[derive(Clone, PartialEq)]
pub struct ScramCredential {
    pub salt: Bytes,
    /// StoredKey of RFC 5802, with which the server verifies the client's proof.
    pub stored_key: Bytes,
    /// ServerKey of RFC 5802, with which the server signs its final message.
    pub server_key: Bytes,
    /// Number of PBKDF2 iterations with which the password was salted.
    pub iterations: i32,
}

/// Hides the content, which must not reach the log output.
impl std::fmt::Debug for ScramCredential {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ScramCredential(hidden)")
    }
}

/// An access control entry together with its resource pattern. The numbers are Kafka's codes, as in the record; `auth`
/// has enums for them.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Acl {
    pub resource_type: i8,
    pub resource_name: CompactString,
    pub pattern_type: i8,
    /// Written `Type:name`, such as `User:alice`.
    pub principal: CompactString,
    /// The client's IP address, or `*` for all.
    pub host: CompactString,
    pub operation: i8,
    pub permission_type: i8,
}

impl Acl {
    pub fn from_record(record: &AccessControlEntryRecord) -> Acl {
        Acl {
            resource_type: record.resource_type,
            resource_name: record.resource_name.clone(),
            pattern_type: record.pattern_type,
            principal: record.principal.clone(),
            host: record.host.clone(),
            operation: record.operation,
            permission_type: record.permission_type,
        }
    }

    pub fn to_record(&self, id: Uuid) -> AccessControlEntryRecord {
        AccessControlEntryRecord {
            id,
            resource_type: self.resource_type,
            resource_name: self.resource_name.clone(),
            pattern_type: self.pattern_type,
            principal: self.principal.clone(),
            host: self.host.clone(),
            operation: self.operation,
            permission_type: self.permission_type,
        }
    }
}

/// A delegation token. The image stores it by its id.
pub type DelegationToken = DelegationTokenRecord;
