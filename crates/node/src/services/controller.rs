//! Passes requests to the active controller, in this process or in another one.
//!
//! The handlers of administrative requests implement `Controlled` and call `ControllerAccess::control`. If the
//! controller is in this process, the request is authorized and decided here. Otherwise it is forwarded, and the same
//! handler runs again on the controller's node.

use crate::quorum::active_controller::{QuorumHandle, Stopped, Undecided};
use crate::quorum::controller_channel::ControllerChannel;
use crate::quorum::remote_controller::{Asker, NotForwarded, RemoteController};
use crate::services::Metadata;
use crate::session::context::Context;
use ottla_base::protocol::any_request::AnyRequest;
use ottla_base::types::ErrorCode;
use ottla_decisions::auth::resource::{Operation, Resource};
use ottla_decisions::controller::{AllRights, Caller, Controller, Moment, Outcome};
use ottla_schema::create_topics_request::{CreatableTopic, CreateTopicsRequest};
use ottla_schema::{Message, Request};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;
use tracing::info;

/// The version of CreateTopics that this broker sends. Every controller supports it.
const CREATE_TOPICS_VERSION: i16 = 7;
/// Time limit for creating a topic automatically. The response does not need the topic, so the client should not wait
/// long for a missing controller.
const CREATION_PATIENCE: Duration = Duration::from_secs(1);

/// Where the active controller is.
pub enum ControllerAt {
    /// In this process, so requests are submitted to it directly.
    Here(QuorumHandle),
    /// In another process, so requests are forwarded in an Envelope (KIP-590).
    Elsewhere(Arc<RemoteController>),
}

/// The ways from this node to the active controller.
pub struct ControllerAccess {
    /// Takes the requests of clients.
    pub at: ControllerAt,
    /// Takes the requests of this broker itself.
    pub channel: Arc<dyn ControllerChannel>,
    metadata: Arc<Metadata>,
}

impl ControllerAccess {
    /// `metadata` shows when this node has applied a change of the controller.
    pub fn new(at: ControllerAt, channel: Arc<dyn ControllerChannel>, metadata: Arc<Metadata>) -> ControllerAccess {
        ControllerAccess { at, channel, metadata }
    }

    /// Lets the active controller handle a request. If it runs in this process, the response waits until this broker
    /// has applied the change, so that clients read their own writes.
    pub async fn control<R: Controlled>(&self, cx: &Context, request: R) -> Result<R::Answer, Stopped> {
        self.control_as(cx, cx.prefix.version, request).await
    }

    /// Handles the request if this node is the controller and the client is authorized for `needs`. Otherwise the
    /// request is forwarded to the controller.
    pub async fn ask_quorum<A: Message>(
        &self,
        cx: &Context,
        request: &dyn AnyRequest,
        needs: Operation,
        refuse: impl Fn(ErrorCode) -> A,
        answer: impl FnOnce(&QuorumHandle) -> A,
    ) -> Result<A, Stopped> {
        match &self.at {
            ControllerAt::Here(quorum) => Ok(if cx.allows(needs, Resource::Cluster) {
                answer(quorum)
            } else {
                refuse(ErrorCode::ClusterAuthorizationFailed)
            }),
            ControllerAt::Elsewhere(remote) => pass_on(cx, remote, cx.prefix.version, request, refuse).await,
        }
    }

    /// Asks the controller to create topics automatically. The caller sees in the metadata whether that worked.
    pub async fn create_topics(&self, cx: &Context, topics: Vec<CreatableTopic>) {
        let request = CreateTopicsRequest {
            topics,
            timeout_ms: self.metadata.config().request_timeout_ms(),
            ..CreateTopicsRequest::default()
        };
        let _ = timeout(CREATION_PATIENCE, self.control_as(cx, CREATE_TOPICS_VERSION, request)).await;
    }

    /// Creates a topic that this broker itself needs, so the permissions of the client do not matter.
    pub async fn create_internal_topic(&self, cx: &Context, topic: CreatableTopic) {
        let request = CreateTopicsRequest {
            topics: vec![topic],
            timeout_ms: self.metadata.config().request_timeout_ms(),
            ..CreateTopicsRequest::default()
        };
        let creating = async {
            match &self.at {
                ControllerAt::Here(_) => {
                    let own = Context {
                        access: None,
                        ..cx.clone()
                    };
                    self.control_as(&own, CREATE_TOPICS_VERSION, request).await.is_ok()
                }
                ControllerAt::Elsewhere(remote) => remote.create_topics(&request).await.is_ok(),
            }
        };
        let _ = timeout(CREATION_PATIENCE, creating).await;
    }

    /// Like `control`, but with the given version, for requests that this broker makes on behalf of a client.
    async fn control_as<R: Controlled>(&self, cx: &Context, version: i16, request: R) -> Result<R::Answer, Stopped> {
        let quorum = match &self.at {
            ControllerAt::Here(quorum) => quorum,
            ControllerAt::Elsewhere(remote) => {
                let refuse = |error| request.refuse(error);
                return pass_on(cx, remote, version, &request, refuse).await;
            }
        };
        if R::NEEDS.is_some_and(|operation| !cx.allows(operation, Resource::Cluster)) {
            return Ok(request.refuse(ErrorCode::ClusterAuthorizationFailed));
        }
        // A request that came in on a broker's listener counts as forwarded, although the controller is in the same
        // process.
        let forwarded = cx.peer.forwarded || !cx.peer.controller;
        let request = Arc::new(request);
        let (asked, access) = (request.clone(), cx.access.clone());
        let principal = cx.peer.principal.to_string();
        let spending = Arc::new(cx.permits(R::STRICT_SINCE));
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
                self.metadata.published.wait_for(done.offset).await;
                let mut answer = done.reply;
                if let Some(told) = answer.throttle_time() {
                    *told = cx.spent(&spending);
                }
                Ok(answer)
            }
            Err(Undecided::Refused) => Ok(request.refuse(ErrorCode::UnknownServerError)),
            Err(Undecided::Stopped) => Err(Stopped),
        }
    }
}

/// Forwards the request to the controller in another process. If it cannot be reached, `refuse` creates the response.
async fn pass_on<A: Message>(
    cx: &Context,
    remote: &RemoteController,
    version: i16,
    request: &dyn AnyRequest,
    refuse: impl FnOnce(ErrorCode) -> A,
) -> Result<A, Stopped> {
    let asker = Asker {
        principal: &cx.peer.principal,
        version,
        correlation_id: cx.prefix.correlation_id,
        client_id: cx.client_id.as_ref(),
        address: cx.peer.address.ip(),
    };
    match remote.forward::<A>(request, &asker).await {
        Ok(mut answer) => {
            // The controller computes the throttle time, but this broker has the connection that must be muted.
            let told = answer.throttle_time();
            cx.peer.mute(told.map_or(0, |told| *told));
            Ok(answer)
        }
        Err(NotForwarded::Error(error)) => Ok(refuse(error)),
        Err(NotForwarded::Outdated) => {
            let key = request.key();
            info!(peer = %cx.peer.address, "the controller no longer takes version {version} of API key {key}");
            Err(Stopped)
        }
    }
}

/// A request that only the active controller can handle.
pub trait Controlled: Request + Send + Sync + 'static {
    /// Operation on the cluster that the client must be authorized for; `None` if `decide` checks each resource.
    const NEEDS: Option<Operation>;
    /// First version in which changes beyond the client's controller mutation quota are refused instead of delayed
    /// (KIP-599).
    const STRICT_SINCE: i16 = 0;

    /// Runs in the active controller.
    fn decide(&self, controller: &Controller, moment: &mut Moment<'_>, caller: &Caller<'_>) -> Outcome<Self::Answer>;

    /// The response if the request fails as a whole, for example because no controller can be reached.
    fn refuse(&self, error: ErrorCode) -> Self::Answer;
}
