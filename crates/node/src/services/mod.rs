//! The services of a node, in groups. A handler takes only the groups that it needs.
//!
//! Begin with `Services`. `broker.rs` creates it once, and all connections share it.

mod controller;
mod coordinators;
mod limits;
mod membership_times;
mod metadata;
mod partitions;

pub use controller::{ControllerAccess, ControllerRequest};
pub use coordinators::Coordination;
pub(crate) use coordinators::only;
pub use limits::PartitionLimits;
pub use metadata::Metadata;
pub use partitions::Partitions;

use crate::broker_pool::BrokerPool;
use crate::logging::audit::AuditLog;
use crate::reset_memory::ResetMemory;
use crate::session::connections::OpenConnections;
use crate::session::logins::Logins;
use crate::session::memory::RequestMemory;
use crate::session::outcome::Outcome;
use crate::session::peer::Peer;
use crate::session::recent_warnings::RecentWarnings;
use crate::session::request_log::RequestLog;
use crate::session::request_times::RequestTimes;
use crate::session::throttle::Usage;
use crate::session::unread::UnreadResponses;
use crate::session::users::UserSources;
use crate::telemetry::ClientMetrics;
use bytes::Bytes;
use ottla_config::loggers::Loggers;
use ottla_decisions::auth::authorizer::Authorizer;
use ottla_types::Uuid;
use ottla_types::clock::SharedClock;
use std::pin::Pin;
use std::sync::Arc;
use tokio::sync::Semaphore;

/// All services of a node. The table in `api/mod.rs` names these fields to pass them to a handler.
pub struct Services {
    pub process: Process,
    pub metadata: Arc<Metadata>,
    pub controller: ControllerAccess,
    pub partitions: Partitions,
    pub coordinators: Coordination,
    pub(crate) brokers: Arc<BrokerPool>,
    pub security: ClientSecurity,
    pub request_log: Arc<RequestLog>,
}

/// The services of this node alone: its clock, random ids, log levels, metrics and memory limits.
pub struct Process {
    pub clock: SharedClock,
    /// Returns a new random id.
    pub fresh_id: fn() -> Uuid,
    pub loggers: Arc<dyn Loggers + Send + Sync>,
    pub audit_log: AuditLog,
    /// `None` if there is no HTTP listener that could report them.
    pub request_times: Option<RequestTimes>,
    pub warnings: RecentWarnings,
    pub client_metrics: ClientMetrics,
    pub connections: OpenConnections,
    pub request_memory: RequestMemory,
    pub unread: UnreadResponses,
    /// Large pushes of metrics are read one at a time. A small request may contain one, because it is compressed.
    pub large_push: Semaphore,
    /// Gets the requests of clients in place of their handlers. Only tests have one.
    pub interception: Option<Interception>,
    pub resets: Option<Arc<ResetMemory>>,
}

/// Answers a request frame.
pub type Interception = Box<dyn Fn(Arc<Services>, Arc<Peer>, Bytes) -> FutureOutcome + Send + Sync>;

type FutureOutcome = Pin<Box<dyn Future<Output = Outcome> + Send>>;

/// Decides which clients may log in, what they may do, and how much of this node they may use.
pub struct ClientSecurity {
    /// Held while the key stores follow a configuration or their files. Requests never take it.
    pub reading_stores: ottla_system::locks::Mutex<()>,
    /// `None` without an authorizer: then every client may do everything.
    pub authorizer: Option<Arc<Authorizer>>,
    pub users: UserSources,
    pub logins: Logins,
    pub usage: Arc<Usage>,
}
