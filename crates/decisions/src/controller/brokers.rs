//! Broker registration, heartbeats, fencing, controlled shutdown and unregistration.
//!
//! A broker registers and starts out fenced. Its heartbeats tell how far it has read the metadata log, and it is
//! unfenced once it has read its own registration. To stop, it asks for a controlled shutdown: the controller moves its
//! leaderships away, waits until the other brokers know that, and then tells it to shut down. A broker whose heartbeats
//! stop is fenced. `next_state` has the transitions, and `enter` the records for each.

use crate::controller::change::BrokerTransition;
use crate::controller::{Controller, Moment, Note, Outcome, Refusal};
use crate::metadata::{Broker, MetadataRecord, feature};
use ottla_messages::broker_heartbeat_request::BrokerHeartbeatRequest;
use ottla_messages::broker_heartbeat_response::BrokerHeartbeatResponse;
use ottla_messages::broker_registration_change_record::BrokerRegistrationChangeRecord;
use ottla_messages::broker_registration_request::BrokerRegistrationRequest;
use ottla_messages::broker_registration_response::BrokerRegistrationResponse;
use ottla_messages::register_broker_record::{BrokerEndpoint, BrokerFeature, RegisterBrokerRecord};
use ottla_messages::unregister_broker_record::UnregisterBrokerRecord;
use ottla_messages::unregister_broker_request::UnregisterBrokerRequest;
use ottla_messages::unregister_broker_response::UnregisterBrokerResponse;
use ottla_types::clock::Uptime;
use ottla_types::{ErrorCode, NodeId, Uuid};
use std::collections::BTreeSet;

/// From this version on, the request contains the broker epoch that the broker had when it last stopped cleanly
/// (KIP-966).
const FIRST_VERSION_WITH_PREVIOUS_EPOCH: i16 = 3;

/// State of a broker as the heartbeat handling sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum BrokerControlState {
    /// The broker is hidden from clients and cannot be elected.
    Fenced,
    /// The broker takes part in the cluster normally.
    Unfenced,
    /// The broker still runs, while its leaderships are moved to other brokers.
    ControlledShutdown,
    /// The broker is told to stop. In the metadata it is fenced.
    ShutdownNow,
}

impl Controller {
    /// Handles BrokerRegistration. If a new process registers, the old one is first removed from all ISRs.
    ///
    /// `holds_lock` means that the broker runs in this process. The process holds the lock on the log dirs, which
    /// proves that an earlier process is dead, so the broker need not wait until its old session times out.
    pub fn register_broker(
        &self,
        moment: &Moment<'_>,
        version: i16,
        request: &BrokerRegistrationRequest,
        holds_lock: bool,
    ) -> Outcome<Result<BrokerRegistrationResponse, Refusal>> {
        let record = match self.registration(moment.now, request, holds_lock) {
            Ok(record) => record,
            Err(refusal) => return Outcome::reply(Err(refusal)),
        };
        let before = self.image().broker(request.broker_id);
        let mut records = Vec::new();
        if before.is_none_or(|before| before.incarnation != request.incarnation_id) {
            let knows = version >= FIRST_VERSION_WITH_PREVIOUS_EPOCH;
            // The stop was clean if the broker still knows the epoch of its last registration.
            let clean = knows && before.is_some_and(|before| before.epoch == request.previous_broker_epoch);
            records = self.broker_stopped(request.broker_id, clean);
        }
        let broker_epoch = record.broker_epoch;
        records.push(record.into());
        Outcome::of(
            records,
            Ok(BrokerRegistrationResponse {
                broker_epoch,
                ..Default::default()
            }),
        )
    }

    /// Validates the request and builds the record. The epoch of a new registration is the current end of the metadata
    /// log, so it is higher than all earlier ones.
    fn registration(
        &self,
        now: Uptime,
        request: &BrokerRegistrationRequest,
        holds_lock: bool,
    ) -> Result<RegisterBrokerRecord, Refusal> {
        let expected = &self.settings().cluster_id;
        if *expected != request.cluster_id {
            let message = format!(
                "Expected cluster ID {expected}, but got cluster ID {}",
                request.cluster_id
            );
            return Err(Refusal::new(ErrorCode::InconsistentClusterId, message));
        }
        let before = self.image().broker(request.broker_id);
        // If the same process registers again, it keeps its epoch and its state.
        let amended = before.filter(|before| before.incarnation == request.incarnation_id);
        let session = |broker: &Broker| {
            self.heartbeats.has_session(
                broker.id,
                broker.epoch,
                (now, i64::from(self.config().broker_session_timeout_ms())),
            )
        };
        let has_left = |broker: &Broker| self.is_succeeded_by(broker, request);
        if !holds_lock && amended.is_none() && before.is_some_and(|before| session(before) && !has_left(before)) {
            let message = "Another broker is registered with that broker id. If the broker was recently restarted \
                           this should self-resolve once the heartbeat manager expires the broker's session.";
            return Err(Refusal::new(ErrorCode::DuplicateBrokerRegistration, message));
        }
        if request.is_migrating_zk_broker {
            let message = "Controller does not support registering ZK brokers.";
            return Err(Refusal::new(ErrorCode::BrokerIdNotRegistered, message));
        }
        let directories = self.level().directory_assignment();
        if directories {
            self.check_directories(request)?;
        }
        let features = self.check_features(request)?;
        Ok(RegisterBrokerRecord {
            broker_id: request.broker_id,
            incarnation_id: request.incarnation_id,
            broker_epoch: amended.map_or(self.end(), |before| before.epoch),
            end_points: endpoints(request)?,
            features,
            rack: request.rack.clone(),
            fenced: amended.is_none_or(|before| before.fenced),
            in_controlled_shutdown: amended.is_some_and(|before| before.in_controlled_shutdown),
            log_dirs: if directories {
                request.log_dirs.clone()
            } else {
                Vec::new()
            },
            ..Default::default()
        })
    }

    /// Whether the request comes from the next process of a broker that gives no sign of life, although it has a
    /// session. A new controller grants one to each broker, also to those that died with the previous controller.
    fn is_succeeded_by(&self, broker: &Broker, request: &BrokerRegistrationRequest) -> bool {
        let is_unheard = !self
            .heartbeats
            .has_heard_since(broker.id, broker.epoch, Uptime(i64::MIN));
        // Only the successor of a process knows its epoch, from the log dirs. After a power failure it does not.
        let knows_epoch = broker.epoch == request.previous_broker_epoch;
        let listens_at = |host: &str, port| request.listeners.iter().any(|new| new.host == host && new.port == port);
        let has_same_place = broker.directories.iter().any(|dir| request.log_dirs.contains(dir))
            && broker.endpoints.iter().all(|old| listens_at(&old.host, old.port));
        (knows_epoch && broker.fenced) || (self.config().fast_failover && is_unheard && (knows_epoch || has_same_place))
    }

    /// A broker needs at least one log dir, and each id must be unique in the cluster.
    fn check_directories(&self, request: &BrokerRegistrationRequest) -> Result<(), Refusal> {
        let refuse = |message: String| Err(Refusal::new(ErrorCode::InvalidRegistration, message));
        let wanted: BTreeSet<Uuid> = request.log_dirs.iter().copied().collect();
        if wanted.is_empty() {
            return refuse("No directories specified in request".to_owned());
        }
        if wanted.iter().any(Uuid::is_reserved) {
            return refuse("Reserved directory ID in request".to_owned());
        }
        if wanted.len() != request.log_dirs.len() {
            return refuse("Duplicate directory ID in request".to_owned());
        }
        for broker in self.image().brokers().filter(|broker| broker.id != request.broker_id) {
            if let Some(taken) = broker.directories.iter().find(|directory| wanted.contains(directory)) {
                return refuse(format!(
                    "Broker {} is already registered with directory {taken}",
                    broker.id
                ));
            }
        }
        Ok(())
    }

    /// A broker must support the finalized feature levels. Features and levels that this controller does not support
    /// are not checked: the log may come from another controller, and a broker of this version does not support them
    /// either.
    fn check_features(&self, request: &BrokerRegistrationRequest) -> Result<Vec<BrokerFeature>, Refusal> {
        let finalized = |name: &str| match name {
            feature::KRAFT_VERSION => self.settings().quorum.kraft_version,
            name => self.image().feature(name),
        };
        let check = |name: &str, (min, max): (i16, i16)| {
            let level = finalized(name);
            let own = self
                .settings()
                .features
                .get(name)
                .filter(|_| name != feature::METADATA_VERSION);
            if (min..=max).contains(&level) || own.is_some_and(|own| level > own.max && max == own.max) {
                return Ok(());
            }
            let message = format!(
                "Unable to register because the broker does not support finalized version {level} of {name}. The \
                 broker wants a version between {min} and {max}, inclusive."
            );
            Err(Refusal::new(ErrorCode::UnsupportedVersion, message))
        };
        let mut features = Vec::with_capacity(request.features.len());
        for feature in &request.features {
            check(
                &feature.name,
                (feature.min_supported_version, feature.max_supported_version),
            )?;
            features.push(BrokerFeature {
                name: feature.name.clone(),
                min_supported_version: feature.min_supported_version,
                max_supported_version: feature.max_supported_version,
            });
        }
        let claims = |name: &str| request.features.iter().any(|feature| feature.name == name);
        if !claims(feature::METADATA_VERSION) {
            let message = "Request features do not contain 'metadata.version'";
            return Err(Refusal::new(ErrorCode::InvalidRegistration, message));
        }
        // A broker that does not mention a feature supports only its level 0.
        let can = |name: &str| self.settings().features.contains_key(name);
        let names = self.image().features().map(|(name, _)| name.as_str());
        for name in names
            .chain([feature::KRAFT_VERSION])
            .filter(|name| can(name) && !claims(name))
        {
            check(name, (0, 0))?;
        }
        Ok(features)
    }

    /// Handles BrokerHeartbeat: renews the session, moves the broker to its next state, and records failed and cordoned
    /// log dirs.
    pub fn heartbeat(
        &self,
        moment: &Moment<'_>,
        request: &BrokerHeartbeatRequest,
    ) -> Outcome<Result<BrokerHeartbeatResponse, Refusal>> {
        let (id, epoch) = (request.broker_id, request.broker_epoch);
        let contact = Note::Contact {
            broker: id,
            epoch,
            at: moment.now,
        };
        let (broker, known) = match self.checked_broker(id, epoch) {
            Ok(broker) => (broker, self.heartbeats.broker(id)),
            Err(refusal) => return Outcome::reply(Err(refusal)),
        };
        let registered_at = known.map_or(0, |known| known.registered_at);
        let now = match known {
            Some(known) if known.shutdown_at.is_some() => BrokerControlState::ControlledShutdown,
            _ if broker.fenced => BrokerControlState::Fenced,
            _ => BrokerControlState::Unfenced,
        };
        let next = match self.next_state(now, request, registered_at) {
            // Leaders are elected from the replicas in log dirs that are known to be online. If this heartbeat
            // reports a failed log dir, record that failure first and let the next heartbeat unfence the broker.
            BrokerControlState::Unfenced
                if now == BrokerControlState::Fenced && self.has_new_failures(broker, request) =>
            {
                now
            }
            next => next,
        };
        let mut records = if now == next {
            Vec::new()
        } else {
            self.enter(broker, next)
        };
        if self.level().directory_assignment() {
            records.extend(self.directories_offline(broker, &request.offline_log_dirs));
        }
        if self.level().cordoned_directories() {
            records.extend(directories_cordoned(broker, request.cordoned_log_dirs.as_deref()));
        }
        let mut notes = vec![
            contact,
            Note::Read {
                broker: id,
                offset: request.current_metadata_offset,
            },
        ];
        if next == BrokerControlState::ControlledShutdown {
            notes.push(Note::ShuttingDown { broker: id });
        }
        let response = BrokerHeartbeatResponse {
            is_caught_up: request.current_metadata_offset >= registered_at,
            is_fenced: matches!(next, BrokerControlState::Fenced | BrokerControlState::ShutdownNow),
            should_shut_down: next == BrokerControlState::ShutdownNow,
            ..Default::default()
        };
        Outcome {
            notes,
            ..Outcome::of(records, Ok(response))
        }
    }

    /// Whether the heartbeat reports a failed log dir that the registration still lists as online.
    fn has_new_failures(&self, broker: &Broker, request: &BrokerHeartbeatRequest) -> bool {
        let has_failed = |directory: &Uuid| request.offline_log_dirs.contains(directory);
        let failed = broker
            .directories
            .iter()
            .filter(|directory| has_failed(directory))
            .count();
        // A broker whose log dirs have all failed shuts itself down. A record cannot express that state, because an
        // empty list of log dirs means "unchanged".
        self.level().directory_assignment() && failed > 0 && failed < broker.directories.len()
    }

    /// Whether the heartbeat only renews the session of an unfenced broker. Such a heartbeat needs no look at the
    /// partitions, so its cost does not depend on the size of the cluster.
    pub fn only_renews_session(&self, request: &BrokerHeartbeatRequest) -> bool {
        let known = self.heartbeats.broker(request.broker_id);
        let Ok(broker) = self.checked_broker(request.broker_id, request.broker_epoch) else {
            return false;
        };
        let serves = !broker.fenced && known.is_some_and(|known| known.shutdown_at.is_none());
        let goes_on = !request.want_fence && !request.want_shut_down && request.offline_log_dirs.is_empty();
        serves && goes_on && directories_cordoned(broker, request.cordoned_log_dirs.as_deref()).is_none()
    }

    /// The state that a broker in state `now` gets with this heartbeat. `registered_at` is the offset that it must have
    /// read before it can be unfenced.
    fn next_state(
        &self,
        now: BrokerControlState,
        request: &BrokerHeartbeatRequest,
        registered_at: i64,
    ) -> BrokerControlState {
        let leads = || self.leads_anything(request.broker_id);
        match now {
            BrokerControlState::Fenced if request.want_shut_down => BrokerControlState::ShutdownNow,
            BrokerControlState::Fenced if !request.want_fence && request.current_metadata_offset >= registered_at => {
                BrokerControlState::Unfenced
            }
            BrokerControlState::Fenced => BrokerControlState::Fenced,
            BrokerControlState::Unfenced if request.want_fence && request.want_shut_down => {
                BrokerControlState::ShutdownNow
            }
            BrokerControlState::Unfenced if request.want_fence => BrokerControlState::Fenced,
            BrokerControlState::Unfenced if !request.want_shut_down => BrokerControlState::Unfenced,
            BrokerControlState::Unfenced if leads() => BrokerControlState::ControlledShutdown,
            BrokerControlState::Unfenced => BrokerControlState::ShutdownNow,
            BrokerControlState::ControlledShutdown => {
                // Wait until all active brokers have read the new leaders. Otherwise they would send clients to a
                // broker that has stopped. `leads` comes last, because it visits all partitions.
                let began = self
                    .heartbeats
                    .broker(request.broker_id)
                    .and_then(|known| known.shutdown_at);
                if began.unwrap_or(-1) <= self.heartbeats.lowest_read() && !leads() {
                    BrokerControlState::ShutdownNow
                } else {
                    BrokerControlState::ControlledShutdown
                }
            }
            BrokerControlState::ShutdownNow => BrokerControlState::ShutdownNow,
        }
    }

    /// The records that put the broker into this state, with the elections and ISR changes that follow from it.
    fn enter(&self, broker: &Broker, next: BrokerControlState) -> Vec<MetadataRecord> {
        let broker_id = broker.id;
        let broker_epoch = broker.epoch;
        let change = BrokerRegistrationChangeRecord {
            broker_id,
            broker_epoch,
            ..Default::default()
        };
        match next {
            BrokerControlState::Fenced | BrokerControlState::ShutdownNow => self.broker_fenced(broker),
            BrokerControlState::Unfenced => {
                // Unfence the broker first, because it may then become the leader of partitions that have none.
                let mut records = vec![BrokerRegistrationChangeRecord { fenced: -1, ..change }.into()];
                let transition = BrokerTransition {
                    joins: Some(broker_id),
                    ..BrokerTransition::default()
                };
                records.extend(self.change_matching(transition, |partition| !partition.has_leader()));
                records
            }
            BrokerControlState::ControlledShutdown => {
                let mut records = Vec::new();
                if !broker.in_controlled_shutdown {
                    records.push(
                        BrokerRegistrationChangeRecord {
                            in_controlled_shutdown: 1,
                            ..change
                        }
                        .into(),
                    );
                }
                let transition = BrokerTransition {
                    leaves: Some(broker_id),
                    ..BrokerTransition::default()
                };
                records.extend(self.change_matching(transition, |partition| partition.isr.contains(&broker_id)));
                records
            }
        }
    }

    /// The records that take the broker out of all ISRs, elect other leaders, and then fence it.
    fn broker_fenced(&self, broker: &Broker) -> Vec<MetadataRecord> {
        let transition = BrokerTransition {
            leaves: Some(broker.id),
            ..BrokerTransition::default()
        };
        let mut records = self.change_matching(transition, |partition| partition.isr.contains(&broker.id));
        let change = BrokerRegistrationChangeRecord {
            broker_id: broker.id,
            broker_epoch: broker.epoch,
            fenced: 1,
            ..Default::default()
        };
        records.push(change.into());
        records
    }

    /// Called when a broker registers with a new incarnation id: its previous process has stopped. After an unclean
    /// stop the broker may have lost records, so its replicas also leave the eligible leader replicas.
    fn broker_stopped(&self, broker: NodeId, clean: bool) -> Vec<MetadataRecord> {
        if clean || !self.image().elr_enabled() {
            let transition = BrokerTransition {
                leaves: Some(broker),
                ..BrokerTransition::default()
            };
            return self.change_matching(transition, |partition| partition.isr.contains(&broker));
        }
        let transition = BrokerTransition {
            crashed: Some(broker),
            ..BrokerTransition::default()
        };
        self.change_matching(transition, |partition| {
            partition.isr.contains(&broker) || partition.eligible_leaders.contains(&broker)
        })
    }

    fn leads_anything(&self, broker: NodeId) -> bool {
        let mut partitions = self.image().topics().flat_map(|topic| topic.partitions());
        partitions.any(|partition| partition.leader == broker)
    }

    /// Returns the registration of a request's sender, or STALE_BROKER_EPOCH if it is not registered with this epoch.
    pub(super) fn checked_broker(&self, id: NodeId, epoch: i64) -> Result<&Broker, Refusal> {
        let stale = |message: String| Refusal::new(ErrorCode::StaleBrokerEpoch, message);
        let broker = self.image().broker(id);
        let broker = broker.ok_or_else(|| stale(format!("No broker registration found for broker id {id}")))?;
        if broker.epoch == epoch {
            Ok(broker)
        } else {
            Err(stale(format!(
                "Expected broker epoch {}, but got broker epoch {epoch}",
                broker.epoch
            )))
        }
    }

    /// Fences one broker whose session has timed out; there may be more. Returns its id and whether it was unfenced.
    /// A broker that shut down in order also stops sending heartbeats, but is fenced already.
    pub fn fence_one_silent(&self, now: Uptime) -> Outcome<Option<(NodeId, bool)>> {
        let Some((id, epoch)) = self
            .heartbeats
            .expired(now, i64::from(self.config().broker_session_timeout_ms()))
        else {
            return Outcome::reply(None);
        };
        // A broker that is already fenced gets another record, as in Kafka.
        let known = self.image().broker(id).filter(|broker| broker.epoch == epoch);
        let served = known.is_some_and(|broker| !broker.fenced);
        let records = known.map(|broker| self.broker_fenced(broker)).unwrap_or_default();
        Outcome {
            notes: vec![Note::Silent { broker: id, epoch }],
            ..Outcome::of(records, Some((id, served)))
        }
    }

    /// Fences a broker whose process seems to have ended by the time `since`, unless it has sent a heartbeat after
    /// that. Its session ends, too, so that the next process can register at once. Returns whether it was fenced.
    pub fn fence_dead(&self, id: NodeId, epoch: i64, since: Uptime) -> Outcome<bool> {
        match self.checked_broker(id, epoch) {
            Ok(broker) if !broker.fenced && !self.heartbeats.has_heard_since(id, epoch, since) => Outcome {
                notes: vec![Note::Silent { broker: id, epoch }],
                ..Outcome::of(self.broker_fenced(broker), true)
            },
            _ => Outcome::reply(false),
        }
    }

    /// When to call `fence_one_silent` again.
    pub fn next_session_end(&self) -> Option<Uptime> {
        self.heartbeats
            .next_expiry(i64::from(self.config().broker_session_timeout_ms()))
    }

    /// Handles UnregisterBroker. The broker leaves all ISRs, but remains in the replica lists of its partitions.
    pub fn unregister_broker(&self, request: &UnregisterBrokerRequest) -> Outcome<UnregisterBrokerResponse> {
        let broker_id = request.broker_id;
        let Some(broker) = self.image().broker(broker_id) else {
            let message = format!("Broker ID {broker_id} is not currently registered");
            return Outcome::reply(UnregisterBrokerResponse {
                error_code: ErrorCode::BrokerIdNotRegistered.code(),
                error_message: Some(message.into()),
                ..Default::default()
            });
        };
        // Unlike in Kafka, it also leaves the eligible leader replicas, so that no partition waits for it.
        let transition = BrokerTransition {
            leaves: Some(broker_id),
            crashed: Some(broker_id),
            joins: None,
        };
        let mut records = self.change_matching(transition, |partition| {
            partition.isr.contains(&broker_id) || partition.eligible_leaders.contains(&broker_id)
        });
        records.push(
            UnregisterBrokerRecord {
                broker_id,
                broker_epoch: broker.epoch,
            }
            .into(),
        );
        Outcome::of(records, UnregisterBrokerResponse::default())
    }
}

/// Converts the listeners of the request. Each needs a name and one of Kafka's four security protocols.
fn endpoints(request: &BrokerRegistrationRequest) -> Result<Vec<BrokerEndpoint>, Refusal> {
    let mut endpoints: Vec<BrokerEndpoint> = Vec::with_capacity(request.listeners.len());
    for listener in &request.listeners {
        if listener.name.is_empty() || !(0..=3).contains(&listener.security_protocol) {
            return Err(Refusal::bare(ErrorCode::UnknownServerError));
        }
        endpoints.push(BrokerEndpoint {
            name: listener.name.clone(),
            host: listener.host.clone(),
            port: listener.port,
            security_protocol: listener.security_protocol,
        });
    }
    Ok(endpoints)
}

/// The record that stores the cordoned log dirs of a heartbeat. `None` if the heartbeat has no list, or the same one as
/// before.
fn directories_cordoned(broker: &Broker, cordoned: Option<&[Uuid]>) -> Option<MetadataRecord> {
    let wanted = cordoned?;
    let set = |ids: &[Uuid]| ids.iter().copied().collect::<BTreeSet<Uuid>>();
    if broker.cordoned.as_deref().map(set) == Some(set(wanted)) {
        return None;
    }
    let change = BrokerRegistrationChangeRecord {
        broker_id: broker.id,
        broker_epoch: broker.epoch,
        cordoned_log_dirs: Some(wanted.to_vec()),
        ..Default::default()
    };
    Some(change.into())
}

#[cfg(test)]
mod tests;
