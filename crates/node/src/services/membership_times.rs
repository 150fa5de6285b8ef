//! When this node saw brokers and the active controller change. `ottla doctor` uses that to tell a rolling restart from
//! an outage, because the metadata itself has no times.

use ottla_decisions::metadata::{Changes, Image};
use ottla_messages::describe_cluster_response::BrokerState;
use ottla_system::locks::Mutex;
use ottla_types::NodeId;
use ottla_types::clock::Uptime;
use std::collections::BTreeMap;

/// A change from before this node started counts as having happened at its startup.
#[derive(Default)]
pub struct MembershipTimes(Mutex<Times>);

#[derive(Default)]
struct Times {
    brokers: BTreeMap<NodeId, Change>,
    controller: Uptime,
}

/// The latest change of a broker's state.
#[derive(Clone, Copy, Default)]
struct Change {
    time: Uptime,
    /// Whether the broker was fenced without having asked to shut down.
    is_failure: bool,
}

impl MembershipTimes {
    pub fn note_change(&self, before: &Image, after: &Image, changes: &Changes, now: Uptime) {
        let mut times = self.0.lock();
        if before.epoch != after.epoch {
            times.controller = now;
        }
        for &id in &changes.brokers {
            let state = |image: &Image| {
                let broker = image.broker(id)?;
                Some((broker.incarnation, broker.fenced, broker.in_controlled_shutdown))
            };
            let (old, new) = (state(before), state(after));
            let Some((incarnation, is_fenced, is_shut_down)) = new else {
                times.brokers.remove(&id);
                continue;
            };
            if new != old {
                let is_failure = is_fenced && !is_shut_down && old == Some((incarnation, false, false));
                times.brokers.insert(id, Change { time: now, is_failure });
            }
        }
    }

    /// Returns how long ago the active controller was elected.
    pub fn controller_age_ms(&self, now: Uptime) -> i64 {
        now - self.0.lock().controller
    }

    pub fn broker_states(&self, image: &Image, now: Uptime) -> Vec<BrokerState> {
        let times = self.0.lock();
        Vec::from_iter(image.brokers().map(|broker| {
            let change = times.brokers.get(&broker.id).copied().unwrap_or_default();
            BrokerState {
                broker_id: broker.id,
                age_ms: now - change.time,
                is_shut_down: broker.in_controlled_shutdown,
                has_failed: change.is_failure,
            }
        }))
    }
}
