//! A member of a consumer group. `classic.rs` and `consumer_protocol.rs` implement the two protocols.

use crate::client::Client;
use crate::client::consumer::ConsumerEvent;
use crate::client::consumer::settings::ConsumerSettings;
use crate::client::coordinators::CoordinatorKey;
use crate::client::failure::ClientError;
use crate::client::link::Link;
use compact_str::CompactString;
use ottla_messages::Request;
use ottla_system::locks::Mutex;
use ottla_system::{Instant, Tasks};
use ottla_types::{ErrorCode, NodeId};
use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::sleep;

/// The generation of a classic group, or the member epoch. The heartbeat task updates it, and commits contain it.
#[derive(Clone)]
pub struct Epoch(Arc<AtomicI32>);

impl Epoch {
    pub fn load(&self) -> i32 {
        self.0.load(Ordering::Relaxed)
    }

    pub fn store(&self, epoch: i32) {
        self.0.store(epoch, Ordering::Relaxed);
    }
}

/// The broker that coordinates the group. All clones share it, because usually the heartbeat task notices first that it
/// has moved.
#[derive(Clone)]
pub struct Coordinator {
    group: CompactString,
    /// `None` until it is found, and again after it has moved.
    node: Arc<Mutex<Option<NodeId>>>,
}

impl Coordinator {
    pub fn known(&self) -> Option<NodeId> {
        *self.node.lock()
    }

    /// The known coordinator, or else the result of one attempt to find it.
    pub async fn find(&self, client: &mut Client) -> Result<NodeId, ClientError> {
        if let Some(known) = self.known() {
            return Ok(known);
        }
        let found = client.find_coordinator("findCoordinator", CoordinatorKey::Group(&self.group));
        let node = found.await?;
        *self.node.lock() = Some(node);
        Ok(node)
    }

    /// Called after an error which says that another broker is the coordinator.
    pub fn forget(&self) {
        *self.node.lock() = None;
    }

    /// Connects to the coordinator in place of the `former` one. Retries until this succeeds.
    pub async fn reconnect(&self, client: &mut Client, former: &Link, pause: Duration) -> Link {
        // If that broker hangs, a second request to it would outlast the session.
        client.avoid(&former.address);
        loop {
            self.forget();
            if let Ok(node) = self.find(client).await
                && let Ok(link) = client.link(node, "heartbeat").await
            {
                return link;
            }
            sleep(pause).await;
        }
    }
}

/// The consumer's membership in its group.
pub struct Member {
    pub(super) settings: Arc<ConsumerSettings>,
    pub(super) group: CompactString,
    /// The member id; empty until the member has one.
    pub(super) id: CompactString,
    pub(super) epoch: Epoch,
    pub(super) coordinator: Coordinator,
    /// Through this, the heartbeat task tells the consumer to join again.
    pub(super) events: mpsc::Sender<ConsumerEvent>,
    /// The heartbeat task. It is stopped while the consumer itself joins or leaves.
    pub(super) heartbeat_task: Tasks<()>,
    /// When the application last called `poll`.
    pub(super) polled: Arc<Mutex<Instant>>,
}

impl Member {
    pub fn new(settings: Arc<ConsumerSettings>, group: &str, events: mpsc::Sender<ConsumerEvent>) -> Member {
        Member {
            settings,
            group: group.into(),
            id: CompactString::default(),
            epoch: Epoch(Arc::new(AtomicI32::new(-1))),
            coordinator: Coordinator {
                group: group.into(),
                node: Arc::default(),
            },
            events,
            heartbeat_task: Tasks::new(),
            polled: Arc::new(Mutex::new(Instant::now())),
        }
    }

    /// Generation or member epoch, and member id, for commits.
    pub fn generation(&self) -> (i32, CompactString) {
        (self.epoch.load(), self.id.clone())
    }

    /// Notes that the application has called `poll`. Without that, the heartbeat task leaves the group after
    /// `max.poll.interval.ms`.
    pub fn polled(&self) {
        *self.polled.lock() = Instant::now();
    }

    /// Stops the heartbeats, and tells the coordinator if possible. Errors are ignored, because the session times out
    /// anyway.
    pub async fn leave(&mut self, client: &mut Client) {
        self.heartbeat_task.abort_all();
        if self.id.is_empty() {
            return;
        }
        if self.settings.classic {
            self.leave_classic(client).await
        } else {
            self.send_leave_heartbeat(client).await
        }
    }
}

/// Sends a request to the coordinator. A connection error becomes NOT_COORDINATOR, so that the caller looks for the
/// coordinator again.
pub(super) async fn ask<Q: Request>(link: &mut Link, request: &Q, timeout: Duration) -> Result<Q::Answer, ClientError> {
    let version = link.version::<Q>().ok_or_else(ClientError::unsupported::<Q>)?;
    let answer = link.connection.call(request, version, timeout).await;
    answer.map_err(|error| ClientError::new(ErrorCode::NotCoordinator, error.to_string()))
}
