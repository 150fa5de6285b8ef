//! The events of the active controller. They are logged once their records are committed.

use crate::events::partitions::Kind;
use crate::events::{Author, admin, partitions};
use crate::logging::STATE;
use crate::logging::audit::AuditLog;
use ottla_decisions::auth::resource::{Operation, PatternType, Permission, ResourceType};
use ottla_decisions::controller::events::{
    Actor, BrokerEvent, CredentialChange, Event, PartitionEvent, Reason, Transition,
};
use ottla_decisions::metadata::{Acl, ConfigResource, Endpoint, QuotaEntity, ResourceKind};
use ottla_system::locks::Mutex;
use ottla_text::calendar;
use ottla_types::{NodeId, Offset, Timestamp};
use std::collections::VecDeque;
use tracing::{info, warn};

/// The old value of a config or a quota that was not set. The controller cannot tell which value applied instead,
/// because that depends on the configuration file of each broker, or on the client.
const DEFAULT: &str = "<default>";

/// The events of decisions that are not committed yet. There are as many as wait for the metadata log.
pub struct PendingEvents {
    decisions: Mutex<VecDeque<Decision>>,
    audit_log: AuditLog,
}

struct Decision {
    /// The offset after its last record.
    end: Offset,
    actor: Option<Actor>,
    events: Vec<Event>,
}

impl PendingEvents {
    pub fn new(audit_log: AuditLog) -> PendingEvents {
        PendingEvents {
            decisions: Mutex::default(),
            audit_log,
        }
    }

    pub fn add(&self, end: Offset, actor: Option<Actor>, events: Vec<Event>) {
        if !events.is_empty() {
            self.decisions.lock().push_back(Decision { end, actor, events });
        }
    }

    pub fn log_committed(&self, committed: Offset) {
        let mut pending = self.decisions.lock();
        let count = pending.partition_point(|decision| decision.end <= committed);
        let decisions = Vec::from_iter(pending.drain(..count));
        drop(pending);
        for Decision { actor, events, .. } in decisions {
            let audit_log = self.audit_log.clone();
            let author = Author { actor, audit_log };
            events.into_iter().for_each(|event| log(event, &author));
        }
    }
}

/// The next controller may keep these changes, and will not log them.
impl Drop for PendingEvents {
    fn drop(&mut self) {
        let changes: usize = self.decisions.lock().iter().map(|decision| decision.events.len()).sum();
        if changes > 0 {
            warn!(target: STATE, changes, "This controller is no longer active, so its next changes may not take effect");
            self.log_committed(Offset::MAX);
        }
    }
}

fn log(event: Event, author: &Author) {
    match event {
        Event::TopicCreated(new) => {
            let configs = (!new.configs.is_empty()).then(|| new.configs.join(";"));
            admin!(
                author,
                "Topic created",
                topic = new.topic.as_str(),
                topic_id = new.id.to_string(),
                partitions = new.partitions,
                replicas = new.replicas,
                configs
            );
        }
        Event::PartitionsAdded(new) => {
            admin!(
                author,
                "Partitions added",
                topic = new.topic.as_str(),
                partitions = new.partitions
            );
        }
        Event::TopicDeleted { topic, id } => admin!(
            author,
            "Topic deleted",
            topic = topic.as_str(),
            topic_id = id.to_string()
        ),
        Event::Config {
            resource,
            key,
            from,
            to,
        } => log_config(
            &resource,
            &key,
            from.as_deref().unwrap_or(DEFAULT),
            to.as_deref(),
            author,
        ),
        Event::AclCreated(acl) => log_acl("ACL created", &acl, author),
        Event::AclDeleted(acl) => log_acl("ACL deleted", &acl, author),
        Event::Quota { entity, key, from, to } => {
            let message = if to.is_some() { "Quota set" } else { "Quota deleted" };
            let (entity, key) = (name_of(&entity), key.as_str());
            match from {
                Some(from) => admin!(author, message, entity, key, from, to),
                None => admin!(author, message, entity, key, from = DEFAULT, to),
            }
        }
        Event::Credential {
            user,
            mechanism,
            change,
        } => {
            let message = match change {
                CredentialChange::Created => "SCRAM credential created",
                CredentialChange::Replaced => "SCRAM credential changed",
                CredentialChange::Deleted => "SCRAM credential deleted",
            };
            admin!(author, message, user = user.as_str(), mechanism);
        }
        Event::Token { owner, id, expires } => log_token(&owner, &id, expires, author),
        Event::Feature { name, from, to } => admin!(author, "Feature level changed", feature = name.as_str(), from, to),
        Event::ControllerUnregistered(controller) => admin!(author, "Controller unregistered", controller),
        Event::Broker(broker, event, endpoints) => log_broker(broker, event, &endpoints, author),
        Event::Partitions(event, reason, transitions) => log_partitions(event, reason, &transitions, author),
    }
}

fn log_config(resource: &ConfigResource, key: &str, from: &str, to: Option<&str>, author: &Author) {
    let name = |kind| (resource.kind == kind).then_some(resource.name.as_str());
    admin!(
        author,
        if to.is_some() { "Config set" } else { "Config deleted" },
        topic = name(ResourceKind::Topic),
        broker = name(ResourceKind::Broker).map(|id| if id.is_empty() { "all" } else { id }),
        group = name(ResourceKind::Group),
        subscription = name(ResourceKind::ClientMetrics),
        key,
        from,
        to
    );
}

fn log_token(owner: &str, token_id: &str, expires: Option<Timestamp>, author: &Author) {
    let message = if expires.is_some() {
        "Delegation token set"
    } else {
        "Delegation token removed"
    };
    admin!(
        author,
        message,
        owner,
        token_id,
        expires = expires.map(calendar::rfc_3339)
    );
}

fn log_partitions(event: PartitionEvent, reason: Reason, transitions: &[Transition<Vec<NodeId>>], author: &Author) {
    let is_preferred = matches!(reason, Reason::Preferred);
    let is_starting = matches!(reason, Reason::Broker(_, BrokerEvent::Registered));
    let reason = explain(reason);
    let (message, kind) = match event {
        PartitionEvent::ReassignmentStarted => ("Reassignment started", Kind::Admin(author)),
        PartitionEvent::ReassignmentCancelled => ("Reassignment cancelled", Kind::Admin(author)),
        PartitionEvent::ReassignmentCompleted => ("Reassignment completed", Kind::Admin(author)),
        PartitionEvent::LeaderChanged if author.actor.is_some() => ("Leader changed", Kind::Admin(author)),
        PartitionEvent::LeaderChanged if is_preferred => ("Leader changed", Kind::Recovery(&reason)),
        PartitionEvent::LeaderChanged => ("Leader changed", Kind::Normal(&reason)),
        PartitionEvent::LeaderElectedUncleanly => {
            if author.actor.is_some() {
                partitions::log("Unclean leader election requested", Kind::Admin(author), transitions);
            }
            ("Unclean leader election, records may be lost", Kind::Harmful(&reason))
        }
        // The leader was down before, and is about to return. This is how a cluster starts after all its nodes stopped.
        PartitionEvent::LeaderLost if is_starting => ("Partition has no leader", Kind::Normal(&reason)),
        PartitionEvent::LeaderLost => ("Partition has no leader", Kind::Harmful(&reason)),
        PartitionEvent::IsrShrunk => ("ISR shrunk", Kind::Normal(&reason)),
    };
    partitions::log(message, kind, transitions);
}

fn log_acl(message: &str, acl: &Acl, author: &Author) {
    admin!(
        author,
        message,
        resource = acl.resource_name.as_str(),
        resource_type = ResourceType::from_code(acl.resource_type).map(|it| it.to_string()),
        pattern_type = PatternType::from_code(acl.pattern_type).map(|it| it.to_string()),
        permission = Permission::from_code(acl.permission_type).map(|it| it.to_string()),
        operation = Operation::from_code(acl.operation).map(|it| it.to_string()),
        acl_principal = acl.principal.as_str(),
        acl_host = acl.host.as_str()
    );
}

fn name_of(QuotaEntity(parts): &QuotaEntity) -> String {
    let parts = parts
        .iter()
        .map(|(kind, name)| format!("{kind}:{}", name.as_deref().unwrap_or("<default>")));
    Vec::from_iter(parts).join(",")
}

fn log_broker(broker: NodeId, event: BrokerEvent, endpoints: &[Endpoint], author: &Author) {
    match event {
        BrokerEvent::Registered => {
            let url = |endpoint: &Endpoint| format!("{}://{}:{}", endpoint.listener, endpoint.host, endpoint.port);
            let advertised_listeners = Vec::from_iter(endpoints.iter().map(url)).join(",");
            info!(target: STATE, broker, advertised_listeners, "Broker registered");
        }
        BrokerEvent::Unfenced => info!(target: STATE, broker, "Broker is serving clients"),
        BrokerEvent::ShuttingDown => info!(target: STATE, broker, "Broker is shutting down"),
        BrokerEvent::Left => info!(target: STATE, broker, "Broker has left at its own request"),
        // The task that has noticed it knows why, and warns.
        BrokerEvent::Fenced => {}
        BrokerEvent::LogDirFailed => warn!(target: STATE, broker, "Broker has an offline log directory"),
        BrokerEvent::Unregistered => admin!(author, "Broker unregistered", broker),
    }
}

fn explain(reason: Reason) -> String {
    match reason {
        Reason::Broker(id, BrokerEvent::Registered) => format!("broker {id} has restarted"),
        Reason::Broker(id, BrokerEvent::Unfenced) => format!("broker {id} is back"),
        Reason::Broker(id, BrokerEvent::ShuttingDown) => format!("broker {id} is shutting down"),
        Reason::Broker(id, BrokerEvent::Left) => format!("broker {id} has left"),
        Reason::Broker(id, BrokerEvent::Fenced) => format!("broker {id} is fenced"),
        Reason::Broker(id, BrokerEvent::LogDirFailed) => format!("a log directory of broker {id} is offline"),
        Reason::Broker(id, BrokerEvent::Unregistered) => format!("broker {id} is unregistered"),
        Reason::Reassignment => "a reassignment".to_owned(),
        Reason::Preferred => "the preferred replica is in sync".to_owned(),
        Reason::Offline => "the partition had no leader".to_owned(),
        Reason::ReplicaFailed => "a replica lacks records, or its disk has failed or stalled".to_owned(),
    }
}
