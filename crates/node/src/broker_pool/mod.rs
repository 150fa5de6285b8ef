//! The connections on which the parts of this broker send requests to other brokers. `partitions` adds calls that read
//! and write partitions.
//!
//! A connection carries one request at a time, and belongs to one `User`. So a slow or throttled request delays no
//! other user. Replica fetchers and repairs have their own connections.

#[cfg(not(schedules))]
pub mod partitions;
#[cfg(test)]
mod tests;

use crate::quorum::observer::Published;
use ottla_client::peers::broker::RemoteBroker;
use ottla_config::{BrokerConfig, registry};
use ottla_decisions::metadata::MetadataVersion;
use ottla_messages::Request;
use ottla_system::locks::Mutex;
use ottla_types::NodeId;
use ottla_types::protocol::any_request::{AnyAnswer, AnyRequest};
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::timeout;

/// Maximum number of requests of one API that one user has in flight to one broker. Further ones wait. This also limits
/// the number of connections.
const MAX_IN_FLIGHT: usize = 16;

/// A part of the broker that sends requests.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum User {
    DeadLetters,
    Markers,
    Metrics,
    Registry,
    ShareState,
    Tiering,
    TxnVerification,
}

impl User {
    fn client_id(self, node_id: NodeId) -> String {
        let name = match self {
            User::Registry => return registry::CLIENT_ID.to_owned(),
            User::DeadLetters | User::ShareState => "share-state",
            User::Markers => "txn-marker-sender",
            User::Metrics => "metrics",
            User::Tiering => "tiering",
            User::TxnVerification => "txn-verification",
        };
        format!("broker-{node_id}-{name}")
    }

    /// The time for a request, including the wait for a connection. `replica.socket.timeout.ms` applies in any case.
    fn time_limit(self) -> Option<Duration> {
        match self {
            User::Tiering => Some(Duration::from_secs(5)),
            User::DeadLetters | User::ShareState => Some(Duration::from_secs(6)),
            User::Markers | User::Metrics | User::Registry | User::TxnVerification => None,
        }
    }
}

/// This broker's connections to other brokers. They are opened when they are needed.
pub struct BrokerPool {
    pub node_id: NodeId,
    published: Arc<Published>,
    config: Box<dyn Fn() -> Arc<BrokerConfig> + Send + Sync>,
    connections: Mutex<BTreeMap<(User, NodeId), Connections>>,
}

/// The connections of one user to one broker.
#[derive(Default)]
struct Connections {
    idle: Vec<RemoteBroker>,
    /// By API key, so that the writes of a user do not wait for its reads.
    permits: BTreeMap<i16, Arc<Semaphore>>,
}

impl BrokerPool {
    pub fn new(
        node_id: NodeId,
        published: Arc<Published>,
        config: impl Fn() -> Arc<BrokerConfig> + Send + Sync + 'static,
    ) -> BrokerPool {
        BrokerPool {
            node_id,
            published,
            config: Box::new(config),
            connections: Mutex::default(),
        }
    }

    /// Makes one attempt, which fails as soon as the broker is fenced. `version` returns the version for the cluster's
    /// metadata.version, because brokers do not negotiate it.
    pub async fn ask<Q: Request>(
        &self,
        user: User,
        broker: NodeId,
        version: impl FnOnce(MetadataVersion) -> i16,
        request: &Q,
    ) -> io::Result<Q::Answer> {
        let version = version(
            self.published
                .image()
                .metadata_version()
                .unwrap_or(MetadataVersion::MINIMUM),
        );
        let answer = self.ask_in(user, broker, version, request).await?;
        answer.read().map_err(io::Error::other)
    }

    /// Like `ask`, for a request of any type.
    pub async fn ask_in(
        &self,
        user: User,
        broker: NodeId,
        version: i16,
        request: &dyn AnyRequest,
    ) -> io::Result<AnyAnswer> {
        let asking = self
            .published
            .unless_fenced(broker, self.exchange(user, broker, version, request));
        let answer = match user.time_limit() {
            Some(limit) => timeout(limit, asking).await.unwrap_or_else(|late| Err(late.into())),
            None => asking.await,
        };
        // The broker may have restarted, and then each idle connection would fail one more request.
        answer.inspect_err(|_| self.with(user, broker, |connections| connections.idle.clear()))
    }

    async fn exchange(
        &self,
        user: User,
        broker: NodeId,
        version: i16,
        request: &dyn AnyRequest,
    ) -> io::Result<AnyAnswer> {
        let permits = self.with(user, broker, |connections| {
            let permits = connections.permits.entry(request.key());
            permits
                .or_insert_with(|| Arc::new(Semaphore::new(MAX_IN_FLIGHT)))
                .clone()
        });
        let _permit = permits.acquire().await.map_err(io::Error::other)?;
        let image = self.published.image();
        let idle = self.with(user, broker, |connections| connections.idle.pop());
        let mut connection = idle.unwrap_or_else(|| {
            // Brokers that have left the cluster would keep their connections for good.
            self.connections.lock().retain(|(_, id), _| image.broker(*id).is_some());
            RemoteBroker::new(broker, user.client_id(self.node_id))
        });
        let answer = connection.ask_in(&image, &(self.config)(), version, request).await?;
        self.with(user, broker, |connections| connections.idle.push(connection));
        Ok(answer)
    }

    fn with<T>(&self, user: User, broker: NodeId, act: impl FnOnce(&mut Connections) -> T) -> T {
        act(self.connections.lock().entry((user, broker)).or_default())
    }
}
