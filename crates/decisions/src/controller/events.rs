//! Says what a decision changes, for the node's log.
//!
//! The events are read from the records of the decision and the image before it. So no command can forget one, and a
//! replay of the metadata log, which makes no decisions, has none.

use crate::auth::scram::Mechanism;
use crate::controller::{Note, Outcome};
use crate::metadata::{
    Acl, ConfigResource, Endpoint, Image, LeaderRecovery, MetadataRecord, Partition, QuotaEntity, ResourceKind,
};
use compact_str::CompactString;
use ottla_config::describe::is_broker_secret;
use ottla_messages::broker_registration_change_record::BrokerRegistrationChangeRecord;
use ottla_messages::client_quota_record::ClientQuotaRecord;
use ottla_messages::config_record::ConfigRecord;
use ottla_messages::partition_change_record::PartitionChangeRecord;
use ottla_types::{NodeId, PartitionId, Timestamp, Uuid};
use std::collections::BTreeMap;
use std::net::IpAddr;

/// Takes the place of a secret.
const HIDDEN: &str = "[hidden]";

/// The client that has asked for a change.
#[derive(Clone, Debug)]
pub struct Actor {
    pub principal: String,
    pub address: IpAddr,
    pub client_id: CompactString,
}

/// Something that the controller has changed. It contains no secret.
#[derive(Debug, PartialEq)]
pub enum Event {
    TopicCreated(NewPartitions),
    PartitionsAdded(NewPartitions),
    TopicDeleted {
        topic: CompactString,
        id: Uuid,
    },
    /// A value is `None` where the default applies.
    Config {
        resource: ConfigResource,
        key: CompactString,
        from: Option<CompactString>,
        to: Option<CompactString>,
    },
    AclCreated(Acl),
    AclDeleted(Acl),
    Quota {
        entity: QuotaEntity,
        key: CompactString,
        from: Option<f64>,
        to: Option<f64>,
    },
    Credential {
        user: CompactString,
        mechanism: &'static str,
        change: CredentialChange,
    },
    /// `expires` is `None` if the token was removed.
    Token {
        owner: CompactString,
        id: CompactString,
        expires: Option<Timestamp>,
    },
    Feature {
        name: CompactString,
        from: i16,
        to: i16,
    },
    ControllerUnregistered(NodeId),
    /// A broker that has registered comes with the endpoints that it advertises.
    Broker(NodeId, BrokerEvent, Vec<Endpoint>),
    Partitions(PartitionEvent, Reason, Vec<Transition<Vec<NodeId>>>),
}

/// What has happened to the SCRAM credential of a user for one mechanism.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CredentialChange {
    Created,
    Replaced,
    Deleted,
}

/// The partitions that a topic gets.
#[derive(Debug, Default, PartialEq)]
pub struct NewPartitions {
    pub topic: CompactString,
    pub id: Uuid,
    /// The number that the topic has now.
    pub partitions: PartitionId,
    pub replicas: usize,
    /// The configs of a new topic, as `key=value`.
    pub configs: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum BrokerEvent {
    Registered,
    Unfenced,
    ShuttingDown,
    /// It has asked to be fenced, because it stops or its disk holds it up.
    Left,
    /// It is dead, or sends no heartbeats.
    Fenced,
    LogDirFailed,
    Unregistered,
}

/// What has happened to partitions. It says whether their `Transition` has leaders, ISRs or replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PartitionEvent {
    ReassignmentStarted,
    ReassignmentCancelled,
    ReassignmentCompleted,
    LeaderChanged,
    LeaderElectedUncleanly,
    LeaderLost,
    /// Only where the controller has decided it. A leader logs the changes that it has asked for.
    IsrShrunk,
}

/// Why partitions have changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reason {
    Broker(NodeId, BrokerEvent),
    Reassignment,
    /// The preferred replica is in sync, and leads again.
    Preferred,
    /// The partition had no leader.
    Offline,
    /// The leader's replica is damaged, or its disk has failed or stalled.
    ReplicaFailed,
}

/// A value of one partition before and after a change.
#[derive(Debug, PartialEq)]
pub struct Transition<T> {
    pub topic: CompactString,
    pub partition: PartitionId,
    pub from: T,
    pub to: T,
}

/// The events of one decision, whose records `image` does not include yet.
pub fn events<R>(image: &Image, Outcome { records, notes, .. }: &Outcome<R>) -> Vec<Event> {
    // The first records of a cluster only repeat how it was formatted.
    if image.metadata_version().is_none() {
        return Vec::new();
    }
    // The record of a broker may come after the changes that it causes.
    let is_silent = notes.iter().any(|note| matches!(note, Note::Silent { .. }));
    let (mut events, mut cause) = (Vec::new(), None);
    for record in records {
        if let Some((id, event)) = of_broker(image, record, is_silent) {
            cause.get_or_insert(Reason::Broker(id, event));
            events.push(Event::Broker(id, event, endpoints(record)));
        }
    }
    events.extend(new_partitions(image, records));
    let mut partitions = BTreeMap::<_, Vec<_>>::new();
    // That the partitions of the only broker come and go with it is no news.
    let is_obvious =
        !matches!(cause, None | Some(Reason::Broker(_, BrokerEvent::LogDirFailed))) && image.brokers().count() == 1;
    for record in records {
        if let (MetadataRecord::PartitionChange(change), false) = (record, is_obvious) {
            for (event, reason, transition) in of_partition(image, change, cause) {
                partitions.entry((event, reason)).or_default().push(transition);
            }
        }
        events.extend(of_setting(image, record));
    }
    let partitions = partitions.into_iter();
    events.extend(partitions.map(|((event, reason), transitions)| Event::Partitions(event, reason, transitions)));
    events
}

fn of_broker(image: &Image, record: &MetadataRecord, is_silent: bool) -> Option<(NodeId, BrokerEvent)> {
    let serves = |id| image.broker(id).is_some_and(|broker| !broker.fenced);
    match record {
        MetadataRecord::RegisterBroker(record) => Some((record.broker_id, BrokerEvent::Registered)),
        MetadataRecord::UnregisterBroker(record) => Some((record.broker_id, BrokerEvent::Unregistered)),
        MetadataRecord::BrokerRegistrationChange(BrokerRegistrationChangeRecord {
            broker_id,
            fenced,
            in_controlled_shutdown,
            log_dirs,
            ..
        }) => match (fenced, in_controlled_shutdown) {
            (-1, _) => Some((*broker_id, BrokerEvent::Unfenced)),
            (1, _) if !serves(*broker_id) => None,
            (1, _) if is_silent => Some((*broker_id, BrokerEvent::Fenced)),
            (1, _) => Some((*broker_id, BrokerEvent::Left)),
            (_, 1) => Some((*broker_id, BrokerEvent::ShuttingDown)),
            _ => (!log_dirs.is_empty()).then_some((*broker_id, BrokerEvent::LogDirFailed)),
        },
        _ => None,
    }
}

fn endpoints(record: &MetadataRecord) -> Vec<Endpoint> {
    match record {
        MetadataRecord::RegisterBroker(record) => record.end_points.iter().map(Endpoint::from).collect(),
        _ => Vec::new(),
    }
}

/// A topic is created by a record of its own, one for each config and one for each partition.
fn new_partitions(image: &Image, records: &[MetadataRecord]) -> Vec<Event> {
    let mut topics = BTreeMap::<Uuid, NewPartitions>::new();
    let mut configs = BTreeMap::<&str, Vec<String>>::new();
    for record in records {
        match record {
            MetadataRecord::Topic(record) => topics.entry(record.topic_id).or_default().topic = record.name.clone(),
            MetadataRecord::Partition(record) => {
                let new = topics.entry(record.topic_id).or_default();
                new.partitions = new.partitions.max(record.partition_id + 1);
                new.replicas = record.replicas.len();
            }
            MetadataRecord::Config(config) if is_of_new_topic(image, config) => {
                let pair = format!("{}={}", config.name, config.value.as_deref().unwrap_or_default());
                configs.entry(&config.resource_name).or_default().push(pair);
            }
            _ => {}
        }
    }
    let events = topics.into_iter().map(|(id, new)| match image.topic_by_id(id) {
        Some(known) => Event::PartitionsAdded(NewPartitions {
            topic: known.name.clone(),
            id,
            ..new
        }),
        None => Event::TopicCreated(NewPartitions {
            configs: configs.remove(&*new.topic).unwrap_or_default(),
            id,
            ..new
        }),
    });
    events.collect()
}

fn is_of_new_topic(image: &Image, config: &ConfigRecord) -> bool {
    config.resource_type == ResourceKind::Topic.code() && image.topic(&config.resource_name).is_none()
}

/// The event of a record that is one by itself.
fn of_setting(image: &Image, record: &MetadataRecord) -> Option<Event> {
    let credential = |user: &CompactString, mechanism, change| Event::Credential {
        user: user.clone(),
        mechanism: Mechanism::from_number(mechanism).map_or("", Mechanism::name),
        change,
    };
    Some(match record {
        MetadataRecord::RemoveTopic(record) => Event::TopicDeleted {
            topic: image.topic_by_id(record.topic_id)?.name.clone(),
            id: record.topic_id,
        },
        MetadataRecord::Config(record) if !is_of_new_topic(image, record) => of_config(image, record)?,
        MetadataRecord::AccessControlEntry(record) => Event::AclCreated(Acl::from_record(record)),
        MetadataRecord::RemoveAccessControlEntry(record) => Event::AclDeleted(image.acls().get(record.id)?.clone()),
        MetadataRecord::ClientQuota(record) => of_quota(image, record),
        MetadataRecord::UserScramCredential(record) => match image.scram(&record.name, record.mechanism) {
            Some(_) => credential(&record.name, record.mechanism, CredentialChange::Replaced),
            None => credential(&record.name, record.mechanism, CredentialChange::Created),
        },
        MetadataRecord::RemoveUserScramCredential(record) => {
            credential(&record.name, record.mechanism, CredentialChange::Deleted)
        }
        MetadataRecord::DelegationToken(record) => Event::Token {
            owner: record.owner.clone(),
            id: record.token_id.clone(),
            expires: Some(record.expiration_timestamp),
        },
        MetadataRecord::RemoveDelegationToken(record) => Event::Token {
            owner: image.delegation_token(&record.token_id)?.owner.clone(),
            id: record.token_id.clone(),
            expires: None,
        },
        MetadataRecord::FeatureLevel(record) => Event::Feature {
            name: record.name.clone(),
            from: image.feature(&record.name),
            to: record.feature_level,
        },
        MetadataRecord::UnregisterController(record) => Event::ControllerUnregistered(record.controller_id),
        _ => return None,
    })
}

fn of_config(image: &Image, record: &ConfigRecord) -> Option<Event> {
    let resource = ConfigResource::new(ResourceKind::from_code(record.resource_type)?, &*record.resource_name);
    let from = image.config(&resource).and_then(|values| values.get(&record.name));
    let is_secret = resource.kind == ResourceKind::Broker && is_broker_secret(&record.name);
    let shown = |value: &CompactString| if is_secret { HIDDEN.into() } else { value.clone() };
    Some(Event::Config {
        from: from.map(shown),
        to: record.value.as_ref().map(shown),
        key: record.name.clone(),
        resource,
    })
}

fn of_quota(image: &Image, record: &ClientQuotaRecord) -> Event {
    let entity = QuotaEntity::from_record(&record.entity);
    Event::Quota {
        from: image.quota(&entity).and_then(|values| values.get(&record.key).copied()),
        to: (!record.remove).then_some(record.value),
        key: record.key.clone(),
        entity,
    }
}

/// `cause` is the change of a broker in the same decision.
fn of_partition(
    image: &Image,
    change: &PartitionChangeRecord,
    cause: Option<Reason>,
) -> Vec<(PartitionEvent, Reason, Transition<Vec<NodeId>>)> {
    let topic = image.topic_by_id(change.topic_id);
    let Some((topic, before)) = topic.zip(image.partition(change.topic_id, change.partition_id)) else {
        return Vec::new();
    };
    let mut after = Partition::clone(before);
    after.apply(change);
    let reassignment = reassignment(before, &after);
    let reason = match cause {
        Some(cause) => cause,
        None if reassignment.is_some() => Reason::Reassignment,
        None if !before.has_leader() => Reason::Offline,
        None if after.isr.contains(&before.leader) && after.has_leader() => Reason::Preferred,
        None => Reason::ReplicaFailed,
    };
    let mut found = Vec::new();
    let mut add = |event, from, to| {
        let transition = Transition {
            topic: topic.name.clone(),
            partition: before.index,
            from,
            to,
        };
        found.push((event, reason, transition));
    };
    if let Some(event) = reassignment {
        let without = |all: &[NodeId], some: &[NodeId]| all.iter().copied().filter(|id| !some.contains(id)).collect();
        let from = match event {
            PartitionEvent::ReassignmentCancelled => without(&before.replicas, &before.removing),
            _ => without(&before.replicas, &before.adding),
        };
        add(event, from, without(&after.replicas, &after.removing));
    }
    if after.leader != before.leader {
        let event = match after.leader_recovery {
            _ if !after.has_leader() => PartitionEvent::LeaderLost,
            LeaderRecovery::Recovering => PartitionEvent::LeaderElectedUncleanly,
            LeaderRecovery::Recovered => PartitionEvent::LeaderChanged,
        };
        let leader = |partition: &Partition| Vec::from_iter(partition.has_leader().then_some(partition.leader));
        add(event, leader(before), leader(&after));
    }
    let is_asked_by_leader = cause.is_none() && change.directories.is_none();
    if after.isr.len() < before.isr.len() && after.has_leader() && reassignment.is_none() && !is_asked_by_leader {
        add(PartitionEvent::IsrShrunk, before.isr.clone(), after.isr.clone());
    }
    found
}

fn reassignment(before: &Partition, after: &Partition) -> Option<PartitionEvent> {
    if (&before.replicas, &before.removing) == (&after.replicas, &after.removing) && before.adding == after.adding {
        return None;
    }
    let has = |replica| after.replicas.contains(replica);
    Some(if after.is_reassigning() {
        PartitionEvent::ReassignmentStarted
    } else if before.adding.iter().all(has) && !before.removing.iter().any(has) {
        PartitionEvent::ReassignmentCompleted
    } else {
        PartitionEvent::ReassignmentCancelled
    })
}
