//! Remembers whether the store works. A failure concerns all partitions, but is logged once.

use crate::store::StoreError;
use ottla_types::clock::Uptime;
use tracing::{error, warn};

/// Failures of one kind are logged at most this often, and one that is not repeated is forgotten after this time.
const QUIET_MS: i64 = 600_000;

/// A store may allow one of these and refuse another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    Check,
    Copy,
    Read,
    Delete,
    /// Reading `__remote_log_metadata`, without which the store cannot be used.
    Metadata,
}

/// The latest failure of a store.
#[derive(Default)]
pub struct Health {
    failure: Option<(Operation, StoreError, Uptime)>,
    outage_logged_at: Option<Uptime>,
    /// The metadata topic fails while brokers are down, which must not hide a later outage of the store.
    cluster_logged_at: Option<Uptime>,
    damage_logged_at: Option<Uptime>,
    must_log_recovery: bool,
}

impl Health {
    pub fn note(
        &mut self,
        store: &dyn std::fmt::Display,
        operation: Operation,
        error: Option<&StoreError>,
        now: Uptime,
    ) {
        let Some(error) = error else {
            let is_over = self.failure.take_if(|(failed, ..)| *failed == operation);
            if is_over.is_some() && std::mem::take(&mut self.must_log_recovery) {
                warn!("Remote storage at {store} works again.");
            }
            return;
        };
        self.failure = Some((operation, error.clone(), now));
        let logged_at = match error {
            StoreError::Cluster(_) => &mut self.cluster_logged_at,
            StoreError::Unavailable(_) => &mut self.outage_logged_at,
            StoreError::NotFound(_) | StoreError::Damaged(_) => &mut self.damage_logged_at,
        };
        match error {
            _ if !is_due(logged_at, now) => {}
            StoreError::Unavailable(_) | StoreError::Cluster(_) => {
                self.must_log_recovery = true;
                error!(
                    "Remote storage at {store} fails: {error}. Records stay on the local disk until they are copied."
                );
            }
            StoreError::NotFound(_) | StoreError::Damaged(_) => {
                error!("Remote storage at {store} cannot be read: {error}.");
            }
        }
    }

    pub fn failure(&self, now: Uptime) -> Option<String> {
        let (_, error, at) = self.failure.as_ref()?;
        (now - *at < QUIET_MS).then(|| error.to_string())
    }
}

/// Whether a message may be logged again. If so, it counts as logged.
fn is_due(logged_at: &mut Option<Uptime>, now: Uptime) -> bool {
    let is_due = logged_at.is_none_or(|at| now - at >= QUIET_MS);
    if is_due {
        *logged_at = Some(now);
    }
    is_due
}
