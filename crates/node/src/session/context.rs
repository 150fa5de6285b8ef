//! The context of a request: who sent it, and which services of this node its handler may use.

use crate::coordinator::enlisting::Enlisting;
use crate::coordinator::groups::GroupCoordinators;
use crate::coordinator::marker_writer::MarkerWriter;
use crate::coordinator::producer_ids::ProducerIds;
use crate::coordinator::transactions::TransactionCoordinators;
use crate::quorum::active_controller::{QuorumHandle, Stopped, Undecided};
use crate::quorum::controller_channel::ControllerChannel;
use crate::quorum::metadata_log::MetadataLog;
use crate::quorum::observer::Published;
use crate::quorum::remote_controller::{Asker, NotForwarded, RemoteController};
use crate::replication::hosting::Hosting;
use crate::replication::replicas::Replicas;
use crate::replication::session::Sessions;
use crate::session::access::Access;
use crate::session::logins::Logins;
use crate::session::peer::Peer;
use crate::session::throttle::Usage;
use crate::session::users;
use compact_str::CompactString;
use ottla_base::clock::SharedClock;
use ottla_base::config::loggers::Loggers;
use ottla_base::config::{BrokerConfig, LiveConfig, Properties};
use ottla_base::protocol::any_request::AnyRequest;
use ottla_base::protocol::features::Features;
use ottla_base::protocol::header::Prefix;
use ottla_base::types::{ErrorCode, NodeId, ProducerId, Uuid};
use ottla_decisions::auth::authorizer::Authorizer;
use ottla_decisions::auth::resource::{Operation, Resource};
use ottla_decisions::controller::{AllRights, Caller, Controller, Moment, Outcome};
use ottla_decisions::metadata::{Broker, ConfigResource, Endpoint, Image, ResourceKind};
use ottla_schema::allocate_producer_ids_request::AllocateProducerIdsRequest;
use ottla_schema::create_topics_request::{CreatableTopic, CreateTopicsRequest};
use ottla_schema::{Message, Request};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::timeout;
use tracing::info;

/// The version of CreateTopics that this broker sends. Every controller supports it.
const CREATE_TOPICS_VERSION: i16 = 7;
/// Time limit for creating a topic automatically. The response does not need the topic, so the client should not wait long for a missing controller.
const CREATION_PATIENCE: Duration = Duration::from_secs(1);

/// A request with its client.
#[derive(Clone)]
pub struct Context {
    pub handles: Arc<Handles>,
    pub peer: Arc<Peer>,
    pub prefix: Prefix,
    pub client_id: Option<CompactString>,
    /// Size of the whole request, in bytes.
    pub size: usize,
    /// Authorization of the client; `None` if there is no authorizer.
    pub access: Option<Arc<Access>>,
}

/// Where the active controller is.
pub enum ControllerAt {
    Here(QuorumHandle),
    Elsewhere(Arc<RemoteController>),
}

/// The services of this node that handlers use.
pub struct Handles {
    pub node_id: NodeId,
    pub cluster_id: CompactString,
    pub clock: SharedClock,
    pub features: Features,
    /// `None` without an authorizer: then every client may do everything.
    pub authorizer: Option<Arc<Authorizer>>,
    /// The metadata log, from which this node learns the state of the cluster.
    pub log: Arc<dyn MetadataLog>,
    pub replicas: Arc<Replicas>,
    pub hosting: Arc<Hosting>,
    pub sessions: Sessions,
    pub producer_ids: ProducerIds,
    pub loggers: Box<dyn Loggers + Send + Sync>,
    pub published: Arc<Published>,
    /// The current configuration: dynamic configs from the metadata log on top of the configuration file.
    pub live: watch::Sender<Arc<LiveConfig>>,
    pub controller: ControllerAt,
    pub channel: Arc<dyn ControllerChannel>,
    pub groups: Arc<GroupCoordinators>,
    pub transactions: Arc<TransactionCoordinators>,
    /// Asks transaction coordinators, here or on other brokers, whether a partition belongs to a transaction (KIP-890).
    pub enlisting: Enlisting,
    pub markers: Arc<MarkerWriter>,
    /// Returns a new random id.
    pub fresh_id: fn() -> Uuid,
    /// Number of unclean leader elections since this node started.
    pub unclean_elections: AtomicU64,
    /// State of the generator for fetch session ids. It starts with a random number.
    pub session_seed: AtomicU64,
    pub usage: Usage,
    pub logins: Logins,
    pub read_logins: users::Read,
}

impl Handles {
    /// The cluster as this broker knows it. A handler takes this once, so that its whole response describes the same state.
    pub fn image(&self) -> Arc<Image> {
        self.published.image()
    }

    /// The current configuration, with the dynamic configs that it was made from.
    pub fn live(&self) -> Arc<LiveConfig> {
        self.live.borrow().clone()
    }

    /// The current configuration.
    pub fn config(&self) -> Arc<BrokerConfig> {
        self.live().current().clone()
    }

    /// A new producer id from the block that the controller has assigned to this broker.
    pub async fn next_producer_id(&self) -> Result<ProducerId, ErrorCode> {
        self.producer_ids.next(|| self.fetch_producer_ids()).await
    }

    async fn fetch_producer_ids(&self) -> Result<Range<ProducerId>, ErrorCode> {
        let epoch = self.image().broker(self.node_id).map(|broker| broker.epoch);
        let request = AllocateProducerIdsRequest {
            broker_id: self.node_id,
            broker_epoch: epoch.ok_or(ErrorCode::CoordinatorLoadInProgress)?,
        };
        let block = self.channel.allocate_producer_ids(request).await;
        let block = block.map_err(|_| ErrorCode::CoordinatorLoadInProgress)?;
        match ErrorCode::from_code(block.error_code) {
            ErrorCode::None => {
                let first = block.producer_id_start;
                Ok(first..first.saturating_add(block.producer_id_len.into()))
            }
            _ => Err(ErrorCode::CoordinatorLoadInProgress),
        }
    }

    /// A random id for a fetch session. If it is in use, the session cache takes the next free one.
    pub fn random_session_id(&self) -> i32 {
        let mut bits = self.session_seed.fetch_add(0x9e37_79b9_7f4a_7c15, Ordering::Relaxed);
        bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((bits >> 33) as i32).max(1)
    }

    /// Dynamic configs of a resource, from the metadata log.
    pub fn stored_configs(&self, kind: ResourceKind, name: &str) -> Properties {
        let image = self.image();
        let held = image.config(&ConfigResource::new(kind, name));
        let pairs = held.into_iter().flat_map(|values| values.iter());
        pairs.map(|(key, value)| (key.to_string(), value.to_string())).collect()
    }
}

impl Context {
    /// An unfenced broker, and its endpoint on the listener that this client uses.
    pub fn endpoint_of<'a>(&'a self, image: &'a Image, broker: NodeId) -> Option<(&'a Arc<Broker>, &'a Endpoint)> {
        let (broker, endpoint) = image.reachable(broker, &self.peer.listener)?;
        Some((broker, self.told(broker, endpoint)))
    }

    /// All unfenced brokers, and their endpoints on the listener that this client uses.
    pub fn reachable_brokers<'a>(&'a self, image: &'a Image) -> impl Iterator<Item = (&'a Arc<Broker>, &'a Endpoint)> {
        let reachable = image.reachable_brokers(&self.peer.listener);
        reachable.map(|(broker, endpoint)| (broker, self.told(broker, endpoint)))
    }

    /// The endpoint that this client is told for `broker`. For this broker it may differ from the registered `endpoint`.
    pub fn told<'a>(&'a self, broker: &Broker, endpoint: &'a Endpoint) -> &'a Endpoint {
        let own = self.peer.told.as_ref().filter(|_| broker.id == self.handles.node_id);
        own.unwrap_or(endpoint)
    }

    /// The broker that responses name as the controller. It can be any broker, because each forwards requests to the active controller.
    pub fn any_broker(&self, image: &Image) -> NodeId {
        let own = image.reachable(self.handles.node_id, &self.peer.listener);
        let any = own.or_else(|| image.reachable_brokers(&self.peer.listener).next());
        any.map_or(-1, |(broker, _)| broker.id)
    }

    /// Lets the active controller handle a request. If it runs in this process, the response waits until this broker has applied the change, so that
    /// clients read their own writes.
    pub async fn control<R: Controlled>(&self, request: R) -> Result<R::Answer, Stopped> {
        self.control_as(self.prefix.version, request).await
    }

    /// Asks the controller to create topics automatically. The caller sees in the metadata whether that worked.
    pub async fn create_topics(&self, topics: Vec<CreatableTopic>) {
        let request = CreateTopicsRequest {
            topics,
            timeout_ms: self.handles.config().request_timeout_ms(),
            ..CreateTopicsRequest::default()
        };
        let _ = timeout(CREATION_PATIENCE, self.control_as(CREATE_TOPICS_VERSION, request)).await;
    }

    /// Creates a topic that this broker itself needs, so the permissions of the client do not matter.
    pub async fn create_internal_topic(&self, topic: CreatableTopic) {
        let request = CreateTopicsRequest {
            topics: vec![topic],
            timeout_ms: self.handles.config().request_timeout_ms(),
            ..CreateTopicsRequest::default()
        };
        let creating = async {
            match &self.handles.controller {
                ControllerAt::Here(_) => {
                    let own = Context {
                        access: None,
                        ..self.clone()
                    };
                    own.control_as(CREATE_TOPICS_VERSION, request).await.is_ok()
                }
                ControllerAt::Elsewhere(remote) => remote.create_topics(&request).await.is_ok(),
            }
        };
        let _ = timeout(CREATION_PATIENCE, creating).await;
    }

    /// Like `control`, but with the given version, for requests that this broker makes on behalf of a client.
    async fn control_as<R: Controlled>(&self, version: i16, request: R) -> Result<R::Answer, Stopped> {
        let quorum = match &self.handles.controller {
            ControllerAt::Here(quorum) => quorum,
            ControllerAt::Elsewhere(remote) => {
                let refuse = |error| request.refuse(error);
                return self.pass_on(remote, version, &request, refuse).await;
            }
        };
        if R::NEEDS.is_some_and(|operation| !self.allows(operation, Resource::Cluster)) {
            return Ok(request.refuse(ErrorCode::ClusterAuthorizationFailed));
        }
        let forwarded = self.peer.forwarded || !self.peer.controller;
        let request = Arc::new(request);
        let (asked, access) = (request.clone(), self.access.clone());
        let principal = self.peer.principal.to_string();
        let spending = Arc::new(self.permits(R::STRICT_SINCE));
        let permits = spending.clone();
        let decide = move |controller: &Controller, moment: &mut Moment<'_>| {
            let caller = Caller {
                version,
                principal: &principal,
                rights: match &access {
                    Some(access) => &**access,
                    None => &AllRights,
                },
                permits: &*permits,
                forwarded,
            };
            asked.decide(controller, moment, &caller)
        };
        match quorum.submit(decide).await {
            Ok(done) => {
                self.handles.published.wait_for(done.offset).await;
                let mut answer = done.reply;
                if let Some(told) = answer.throttle_time() {
                    *told = self.spent(&spending);
                }
                Ok(answer)
            }
            Err(Undecided::Refused) => Ok(request.refuse(ErrorCode::UnknownServerError)),
            Err(Undecided::Stopped) => Err(Stopped),
        }
    }

    /// Forwards the request to the controller in another process. If it cannot be reached, `refuse` creates the response.
    pub async fn pass_on<A: Message>(
        &self,
        remote: &RemoteController,
        version: i16,
        request: &dyn AnyRequest,
        refuse: impl FnOnce(ErrorCode) -> A,
    ) -> Result<A, Stopped> {
        let asker = Asker {
            principal: &self.peer.principal,
            version,
            correlation_id: self.prefix.correlation_id,
            client_id: self.client_id.as_ref(),
            address: self.peer.address.ip(),
        };
        match remote.forward::<A>(request, &asker).await {
            Ok(mut answer) => {
                // The controller computes the throttle time, but this broker has the connection that must be muted.
                let told = answer.throttle_time();
                self.peer.mute(told.map_or(0, |told| *told));
                Ok(answer)
            }
            Err(NotForwarded::Error(error)) => Ok(refuse(error)),
            Err(NotForwarded::Outdated) => {
                let key = request.key();
                info!(peer = %self.peer.address, "the controller no longer takes version {version} of API key {key}");
                Err(Stopped)
            }
        }
    }
}

/// A request that only the active controller can handle.
pub trait Controlled: Request + Send + Sync + 'static {
    /// Operation on the cluster that the client must be authorized for; `None` if `decide` checks each resource.
    const NEEDS: Option<Operation>;
    /// First version in which changes beyond the client's controller mutation quota are refused instead of delayed (KIP-599).
    const STRICT_SINCE: i16 = 0;

    /// Runs in the active controller.
    fn decide(&self, controller: &Controller, moment: &mut Moment<'_>, caller: &Caller<'_>) -> Outcome<Self::Answer>;

    /// The response if the request fails as a whole, for example because no controller can be reached.
    fn refuse(&self, error: ErrorCode) -> Self::Answer;
}
