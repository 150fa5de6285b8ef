//! The events of the active controller. They are logged once their records are committed.

use crate::events::partitions::Kind;
use crate::events::{admin, partitions};
use crate::logging::STATE;
use ottla_decisions::auth::resource::{Operation, PatternType, Permission, ResourceType};
use ottla_decisions::controller::events::{Actor, BrokerEvent, Event, PartitionEvent, Reason, Transition};
use ottla_decisions::metadata::{Acl, QuotaEntity, ResourceKind};
use ottla_system::locks::Mutex;
use ottla_text::calendar;
use ottla_types::{NodeId, Offset};
use std::collections::VecDeque;
use tracing::{info, warn};

/// The events of decisions that are not committed yet. There are as many as wait for the metadata log.
#[derive(Default)]
pub struct PendingEvents(Mutex<VecDeque<Decision>>);

struct Decision {
    /// The offset after its last record.
    end: Offset,
    actor: Option<Actor>,
    events: Vec<Event>,
}

impl PendingEvents {
    pub fn add(&self, end: Offset, actor: Option<Actor>, events: Vec<Event>) {
        if !events.is_empty() {
            self.0.lock().push_back(Decision { end, actor, events });
        }
    }

    pub fn log_committed(&self, committed: Offset) {
        let mut pending = self.0.lock();
        let count = pending.partition_point(|decision| decision.end <= committed);
        let decisions = Vec::from_iter(pending.drain(..count));
        drop(pending);
        for Decision { actor, events, .. } in decisions {
            events.into_iter().for_each(|event| log(event, actor.as_ref()));
        }
    }
}

/// The next controller may keep these changes, and will not log them.
impl Drop for PendingEvents {
    fn drop(&mut self) {
        let changes: usize = self.0.lock().iter().map(|decision| decision.events.len()).sum();
        if changes > 0 {
            warn!(target: STATE, changes, "This controller is no longer active, so its next changes may not take effect");
            self.log_committed(Offset::MAX);
        }
    }
}

fn log(event: Event, actor: Option<&Actor>) {
    match event {
        Event::TopicCreated(new) => {
            let configs = (!new.configs.is_empty()).then(|| new.configs.join(";"));
            admin!(actor, "Topic created", topic = %new.topic, topic_id = %new.id, partitions = new.partitions,
                replicas = new.replicas, configs);
        }
        Event::PartitionsAdded(new) => {
            admin!(actor, "Partitions added", topic = %new.topic, partitions = new.partitions);
        }
        Event::TopicDeleted { topic, id } => admin!(actor, "Topic deleted", %topic, topic_id = %id),
        Event::Config {
            resource,
            key,
            from,
            to,
        } => {
            let name = |kind| (resource.kind == kind).then_some(resource.name.as_str());
            admin!(actor, if to.is_some() { "Config set" } else { "Config deleted" },
                topic = name(ResourceKind::Topic),
                broker = name(ResourceKind::Broker).map(|id| if id.is_empty() { "all" } else { id }),
                group = name(ResourceKind::Group),
                subscription = name(ResourceKind::ClientMetrics),
                %key, from = from.as_deref(), to = to.as_deref());
        }
        Event::AclCreated(acl) => log_acl("ACL created", &acl, actor),
        Event::AclDeleted(acl) => log_acl("ACL deleted", &acl, actor),
        Event::Quota { entity, key, from, to } => {
            let message = if to.is_some() { "Quota set" } else { "Quota deleted" };
            admin!(actor, message, entity = name_of(&entity), %key, from, to);
        }
        Event::Credential {
            user,
            mechanism,
            is_deleted,
        } => {
            let message = if is_deleted {
                "SCRAM credential deleted"
            } else {
                "SCRAM credential set"
            };
            admin!(actor, message, %user, mechanism);
        }
        Event::Token { owner, id, expires } => {
            let message = if expires.is_some() {
                "Delegation token set"
            } else {
                "Delegation token removed"
            };
            admin!(actor, message, %owner, token_id = %id, expires = expires.map(calendar::rfc_3339));
        }
        Event::Feature { name, from, to } => admin!(actor, "Feature level changed", feature = %name, from, to),
        Event::ControllerUnregistered(controller) => admin!(actor, "Controller unregistered", controller),
        Event::Broker(broker, event) => log_broker(broker, event, actor),
        Event::Partitions(event, reason, transitions) => log_partitions(event, reason, &transitions, actor),
    }
}

fn log_partitions(
    event: PartitionEvent,
    reason: Reason,
    transitions: &[Transition<Vec<NodeId>>],
    actor: Option<&Actor>,
) {
    let is_preferred = matches!(reason, Reason::Preferred);
    let reason = explain(reason);
    let (message, kind) = match event {
        PartitionEvent::ReassignmentStarted => ("Reassignment started", Kind::Admin(actor)),
        PartitionEvent::ReassignmentCancelled => ("Reassignment cancelled", Kind::Admin(actor)),
        PartitionEvent::ReassignmentCompleted => ("Reassignment completed", Kind::Admin(actor)),
        PartitionEvent::LeaderChanged if actor.is_some() => ("Leader changed", Kind::Admin(actor)),
        PartitionEvent::LeaderChanged if is_preferred => ("Leader changed", Kind::Recovery(&reason)),
        PartitionEvent::LeaderChanged => ("Leader changed", Kind::Normal(&reason)),
        PartitionEvent::LeaderElectedUncleanly => {
            if actor.is_some() {
                partitions::log("Unclean leader election requested", Kind::Admin(actor), transitions);
            }
            ("Unclean leader election, records may be lost", Kind::Harmful(&reason))
        }
        PartitionEvent::LeaderLost => ("Partition has no leader", Kind::Harmful(&reason)),
        PartitionEvent::IsrShrunk => ("ISR shrunk", Kind::Normal(&reason)),
    };
    partitions::log(message, kind, transitions);
}

fn log_acl(message: &str, acl: &Acl, actor: Option<&Actor>) {
    admin!(actor, message,
        resource = %acl.resource_name,
        resource_type = ResourceType::from_code(acl.resource_type).map(tracing::field::display),
        pattern_type = PatternType::from_code(acl.pattern_type).map(tracing::field::display),
        permission = Permission::from_code(acl.permission_type).map(tracing::field::display),
        operation = Operation::from_code(acl.operation).map(tracing::field::display),
        acl_principal = %acl.principal,
        acl_host = %acl.host);
}

fn name_of(QuotaEntity(parts): &QuotaEntity) -> String {
    let parts = parts
        .iter()
        .map(|(kind, name)| format!("{kind}:{}", name.as_deref().unwrap_or("<default>")));
    Vec::from_iter(parts).join(",")
}

fn log_broker(broker: NodeId, event: BrokerEvent, actor: Option<&Actor>) {
    match event {
        BrokerEvent::Registered => info!(target: STATE, broker, "Broker registered"),
        BrokerEvent::Unfenced => info!(target: STATE, broker, "Broker serves clients"),
        BrokerEvent::ShuttingDown => info!(target: STATE, broker, "Broker is shutting down"),
        BrokerEvent::Left => info!(target: STATE, broker, "Broker has left at its own request"),
        // The task that has noticed it knows why, and warns.
        BrokerEvent::Fenced => {}
        BrokerEvent::LogDirFailed => warn!(target: STATE, broker, "Broker has an offline log dir"),
        BrokerEvent::Unregistered => admin!(actor, "Broker unregistered", broker),
    }
}

fn explain(reason: Reason) -> String {
    match reason {
        Reason::Broker(id, BrokerEvent::Registered) => format!("broker {id} has restarted"),
        Reason::Broker(id, BrokerEvent::Unfenced) => format!("broker {id} is back"),
        Reason::Broker(id, BrokerEvent::ShuttingDown) => format!("broker {id} is shutting down"),
        Reason::Broker(id, BrokerEvent::Left) => format!("broker {id} has left"),
        Reason::Broker(id, BrokerEvent::Fenced) => format!("broker {id} is fenced"),
        Reason::Broker(id, BrokerEvent::LogDirFailed) => format!("a log dir of broker {id} is offline"),
        Reason::Broker(id, BrokerEvent::Unregistered) => format!("broker {id} is unregistered"),
        Reason::Reassignment => "a reassignment".to_owned(),
        Reason::Preferred => "the preferred replica is in sync".to_owned(),
        Reason::Offline => "the partition had no leader".to_owned(),
        Reason::ReplicaFailed => "a replica lacks records, or its disk has failed or stalled".to_owned(),
    }
}
