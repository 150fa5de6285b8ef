//! Broker state that is not in the log: the time of the last heartbeat, and the metadata offset that the broker has
//! read.

use crate::controller::log_offers::LogOffer;
use crate::controller::restarts::DisplacedLeaders;
use crate::metadata::{Image, MetadataRecord};
use ottla_types::clock::Uptime;
use ottla_types::{NodeId, Offset, PartitionKey};
use std::collections::BTreeMap;

/// A change of the broker state that is not in the log. Commands return notes in their `Outcome`, and
/// `Controller::remember` applies them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Note {
    /// The broker sent a heartbeat.
    Contact { broker: NodeId, epoch: i64, at: Uptime },
    /// The broker has offered its log for a partition without a leader.
    Offered {
        broker: NodeId,
        partition: PartitionKey,
        offer: LogOffer,
    },
    /// The broker has read the metadata log up to this offset.
    Read { broker: NodeId, offset: Offset },
    /// The broker is shutting down. It may stop only after all other brokers have read the records of this outcome,
    /// which move its leaders away.
    ShuttingDown { broker: NodeId },
    /// The broker's session has timed out.
    Silent { broker: NodeId, epoch: i64 },
    /// The leaders that have yet to return to their brokers (`restarts.rs`).
    Displaced { now: Uptime, displaced: DisplacedLeaders },
}

/// The controller's view of a registered broker, from its records and heartbeats.
pub(super) struct BrokerState {
    pub fenced: bool,
    /// The metadata offset from the broker's last heartbeat; -1 before the first one.
    pub read: Offset,
    /// The offset that the broker must have read before it is unfenced: that of its registration, or that of the image
    /// with which this controller started.
    pub registered_at: Offset,
    /// End of the log when the broker's controlled shutdown began.
    pub shutdown_at: Option<Offset>,
    /// The latest offer for each of its replicas since it has registered.
    pub offers: BTreeMap<PartitionKey, LogOffer>,
}

/// The sessions and states of all brokers.
pub(super) struct Heartbeats {
    /// Time of the last heartbeat, by broker id and broker epoch. An entry is a session.
    contacts: BTreeMap<(NodeId, i64), Uptime>,
    brokers: BTreeMap<NodeId, BrokerState>,
}

impl Heartbeats {
    /// The state of a controller that has just become active. It does not know when the last heartbeats arrived, so
    /// every unfenced broker gets a full session from `now`.
    pub fn new(image: &Image, now: Uptime) -> Heartbeats {
        let mut heartbeats = Heartbeats {
            contacts: BTreeMap::new(),
            brokers: BTreeMap::new(),
        };
        for broker in image.brokers() {
            let state = BrokerState {
                fenced: broker.fenced,
                read: -1,
                registered_at: image.offset,
                shutdown_at: None,
                offers: BTreeMap::new(),
            };
            heartbeats.brokers.insert(broker.id, state);
            if !broker.fenced {
                heartbeats.contacts.insert((broker.id, broker.epoch), now);
            }
        }
        heartbeats
    }

    pub fn broker(&self, id: NodeId) -> Option<&BrokerState> {
        self.brokers.get(&id)
    }

    /// Whether a heartbeat with this broker epoch has arrived within the session timeout. Until it has expired, no
    /// other process may register with this id.
    pub fn has_session(&self, broker: NodeId, epoch: i64, (now, timeout_ms): (Uptime, i64)) -> bool {
        self.contacts
            .get(&(broker, epoch))
            .is_some_and(|at| now - *at <= timeout_ms)
    }

    /// Whether a heartbeat has arrived after this time. The session that a new controller grants does not count.
    pub fn has_heard_since(&self, broker: NodeId, epoch: i64, since: Uptime) -> bool {
        let is_later = self.contacts.get(&(broker, epoch)).is_some_and(|at| *at > since);
        is_later && self.broker(broker).is_some_and(|state| state.read >= 0)
    }

    /// Id and epoch of one broker whose session has timed out, if there is any.
    pub fn expired(&self, now: Uptime, timeout_ms: i64) -> Option<(NodeId, i64)> {
        let late = self.contacts.iter().find(|(_, at)| now - **at > timeout_ms);
        late.map(|(broker, _)| *broker)
    }

    /// When the next broker session times out if no heartbeat arrives.
    pub fn next_expiry(&self, timeout_ms: i64) -> Option<Uptime> {
        self.contacts.values().min().map(|at| *at + timeout_ms + 1)
    }

    /// Whether the broker sends heartbeats, even if it is fenced.
    pub fn is_in_contact(&self, broker: NodeId) -> bool {
        self.contacts.keys().any(|(id, _)| *id == broker)
    }

    /// Lowest metadata offset that any active broker has read. All of them have read at least this far.
    pub fn lowest_read(&self) -> Offset {
        let active = self
            .brokers
            .values()
            .filter(|broker| !broker.fenced && broker.shutdown_at.is_none());
        active.map(|broker| broker.read).min().unwrap_or(Offset::MAX)
    }

    /// Keeps the states in step with the registrations and fencings in the log.
    pub fn apply(&mut self, offset: Offset, record: &MetadataRecord) {
        match record {
            MetadataRecord::RegisterBroker(record) => {
                let state = BrokerState {
                    fenced: record.fenced,
                    read: -1,
                    registered_at: offset,
                    shutdown_at: None,
                    offers: BTreeMap::new(),
                };
                self.brokers.insert(record.broker_id, state);
            }
            MetadataRecord::UnregisterBroker(record) => {
                self.brokers.remove(&record.broker_id);
            }
            MetadataRecord::FenceBroker(record) => self.fence(record.id, true),
            MetadataRecord::UnfenceBroker(record) => self.fence(record.id, false),
            MetadataRecord::BrokerRegistrationChange(record) if record.fenced != 0 => {
                self.fence(record.broker_id, record.fenced > 0);
            }
            _ => {}
        }
    }

    fn fence(&mut self, broker: NodeId, fenced: bool) {
        if let Some(state) = self.brokers.get_mut(&broker) {
            state.fenced = fenced;
            if fenced {
                state.shutdown_at = None;
            }
        }
    }

    /// Applies a note. `last` is the offset of the last record in the log.
    pub fn remember(&mut self, note: &Note, last: Offset) {
        match *note {
            Note::Contact { broker, epoch, at } => {
                // The session of an earlier registration of this broker ends here.
                self.contacts.retain(|(id, known), _| *id != broker || *known == epoch);
                self.contacts.insert((broker, epoch), at);
            }
            Note::Offered {
                broker,
                partition,
                offer,
            } => {
                if let Some(state) = self.brokers.get_mut(&broker) {
                    state.offers.insert(partition, offer);
                }
            }
            Note::Read { broker, offset } => {
                if let Some(state) = self.brokers.get_mut(&broker) {
                    state.read = offset;
                }
            }
            Note::ShuttingDown { broker } => {
                if let Some(state) = self.brokers.get_mut(&broker)
                    && !state.fenced
                {
                    state.shutdown_at.get_or_insert(last);
                }
            }
            Note::Silent { broker, epoch } => {
                self.contacts.remove(&(broker, epoch));
            }
            Note::Displaced { .. } => {}
        }
    }
}
