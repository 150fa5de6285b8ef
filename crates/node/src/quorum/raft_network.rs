//! The task that sends the state machine's requests to other controllers, and runs its timer.
//!
//! Each request has a task and a connection for itself, so that a vote never waits behind a fetch. Idle connections are
//! used again.

use crate::quorum::controller_peer::ControllerPeer;
use crate::quorum::replica::Shared;
use crate::quorum::store_error::StoreError;
use ottla_client::peers::security::{ConnectionSecurity, is_rejection};
use ottla_config::voters::Address;
use ottla_decisions::raft::replica::{CallError, CallId, Event, Request, Response};
use ottla_decisions::raft::requests::highest_common;
use ottla_messages::api_versions_response::ApiVersion;
use ottla_system as system;
use ottla_system::Instant;
use ottla_system::locks::Mutex;
use ottla_system::outage::{GRACE_PERIOD, Outage};
use ottla_types::clock::milliseconds;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::timeout;

/// Maximum number of idle connections, and of controllers that are remembered as unreachable.
const MAX_PEERS: usize = 32;
/// After this many fetch timeouts without a leader, the node says what that means.
const TIMEOUTS_WITHOUT_LEADER: u32 = 3;
/// A request ends after this many request timeouts. That is more than one, so that a slow login can succeed, and the
/// next request finds an open connection.
const TIMEOUTS_OF_A_CALL: u32 = 3;
/// The errors of a connection that the other side has closed.
const CLOSED: [io::ErrorKind; 4] = [
    io::ErrorKind::UnexpectedEof,
    io::ErrorKind::ConnectionReset,
    io::ErrorKind::BrokenPipe,
    io::ErrorKind::ConnectionRefused,
];

/// Work for the task.
pub(super) enum Outgoing {
    Call(CallId, Address, Box<Request>),
    /// `Core::timer` has become earlier.
    TimerChanged,
}

/// State of the task.
pub(super) struct RaftNetwork {
    network: Arc<Network>,
    /// When this node warns that it has no leader that answers; `None` once it has.
    warn_at: Option<Instant>,
}

/// The connections and settings that the tasks of all requests share.
struct Network {
    shared: Arc<Shared>,
    security: ConnectionSecurity,
    /// How long a controller may be unreachable without a warning.
    grace_period: Duration,
    peers: Mutex<Peers>,
}

#[derive(Default)]
struct Peers {
    idle: Vec<(Address, ControllerPeer)>,
    /// Controllers whose requests have failed since their last response. Each kind of failure is logged once.
    unreachable: Vec<((Address, io::ErrorKind), Outage)>,
}

impl RaftNetwork {
    pub fn new(shared: Arc<Shared>) -> RaftNetwork {
        // A broker that cannot register exits, and has to say why before that.
        let grace_period = GRACE_PERIOD.min(milliseconds(shared.config.initial_broker_registration_timeout_ms()) / 2);
        RaftNetwork {
            warn_at: Some(Instant::now() + grace_period.max(max_time_without_leader(&shared))),
            network: Arc::new(Network {
                security: ConnectionSecurity::to_controllers(&shared.config),
                shared,
                grace_period,
                peers: Mutex::default(),
            }),
        }
    }

    /// Runs until it is aborted.
    pub async fn run(mut self, mut outgoing: mpsc::UnboundedReceiver<Outgoing>) -> Result<(), StoreError> {
        let shared = self.network.shared.clone();
        loop {
            let timer = shared.core.lock().timer;
            let next = match timer {
                Some(at) => timeout(shared.clock.uptime().until(at), outgoing.recv()).await,
                None => Ok(outgoing.recv().await),
            };
            match next {
                Ok(Some(Outgoing::Call(call, to, request))) => {
                    let network = self.network.clone();
                    drop(system::spawn(async move { network.call(call, to, *request).await }));
                }
                Ok(Some(Outgoing::TimerChanged)) => {}
                Ok(None) => return Ok(()),
                Err(_) => {
                    shared.core.lock().timer = None;
                    shared.step(Event::Timer);
                }
            }
            self.watch_leader();
        }
    }

    /// Tells the operator once if the quorum has been without a leader for a while.
    fn watch_leader(&mut self) {
        let shared = &self.network.shared;
        let now = Instant::now();
        if shared.core.lock().replica.status().has_live_leader {
            if self.warn_at.replace(now + max_time_without_leader(shared)).is_none() {
                tracing::info!("The metadata quorum has a leader again.");
            }
        } else if self.warn_at.take_if(|at| *at < now).is_some() {
            tracing::warn!(
                "This node cannot reach a leader of the metadata quorum. Brokers keep serving the partitions that \
                 they lead, but nothing changes in the cluster until a majority of the controllers is back. If their \
                 disks are lost, see docs/operations/replace-a-disk.md#recover-from-two-lost-disks."
            );
        }
    }
}

fn max_time_without_leader(shared: &Shared) -> Duration {
    TIMEOUTS_WITHOUT_LEADER * milliseconds(shared.config.controller_quorum_fetch_timeout_ms())
}

impl Network {
    /// Sends a request, and passes the result to the state machine.
    async fn call(&self, call: CallId, to: Address, request: Request) {
        let (mut peer, began) = (self.peer_for(&to), Instant::now());
        // The state machine repeats a request after one timeout. Over a slow link, downloads would pile up.
        let longest = TIMEOUTS_OF_A_CALL * milliseconds(self.shared.config.controller_quorum_request_timeout_ms());
        let answered = timeout(longest, exchange(&mut peer, &to, &request)).await;
        let answered = answered.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
        if answered.as_ref().is_err_and(|error| CLOSED.contains(&error.kind()))
            && let Some(leader) = self
                .shared
                .leader
                .borrow()
                .as_ref()
                .filter(|leader| leader.address == to)
        {
            // There is no receiver if no broker is watched.
            let _ = self.shared.disconnects.send(leader.id);
        }
        let result = self.note(to, peer, began, answered);
        self.shared.step_in_turn(Event::Response(call, result)).await;
    }

    fn peer_for(&self, to: &Address) -> ControllerPeer {
        let mut peers = self.peers.lock();
        if let Some(index) = peers.idle.iter().rposition(|(address, _)| address == to) {
            return peers.idle.remove(index).1;
        }
        let config = &self.shared.config;
        let time_limit = milliseconds(config.controller_quorum_request_timeout_ms());
        ControllerPeer::new(
            self.security.clone(),
            format!("raft-client-{}", config.node_id),
            time_limit,
        )
    }

    /// Keeps the connection of a request that was answered, and logs why one was not.
    fn note(
        &self,
        to: Address,
        peer: ControllerPeer,
        began: Instant,
        answered: io::Result<Response>,
    ) -> Result<Response, CallError> {
        let mut peers = self.peers.lock();
        let error = match answered {
            Ok(response) => {
                peers.unreachable.retain(|((address, _), _)| *address != to);
                if peers.idle.len() >= MAX_PEERS {
                    peers.idle.remove(0);
                }
                peers.idle.push((to, peer));
                return Ok(response);
            }
            Err(error) if error.kind() == io::ErrorKind::Unsupported => return Err(CallError::UnsupportedVersion),
            Err(error) => error,
        };
        // The other idle connections to that controller are probably dead, too.
        peers.idle.retain(|(address, _)| *address != to);
        let failure = (to, error.kind());
        if peers.unreachable.len() < MAX_PEERS && peers.unreachable.iter().all(|(known, _)| *known != failure) {
            let grace_period = if is_rejection(&error) {
                Duration::ZERO
            } else {
                self.grace_period
            };
            // A leader stops calling a voter that fetches again, so an outage may end without any response.
            let outage = Outage::with_limits(began, grace_period, max_time_without_leader(&self.shared));
            peers.unreachable.push((failure.clone(), outage));
        }
        if let Some((_, outage)) = peers.unreachable.iter_mut().find(|(known, _)| *known == failure)
            && outage.note_failure(began, Instant::now())
        {
            let Address { host, port } = &failure.0;
            tracing::warn!("The controller at {host}:{port} cannot be reached: {error}.");
        }
        Err(match error.kind() {
            io::ErrorKind::ConnectionRefused => CallError::Refused,
            _ => CallError::NoResponse,
        })
    }
}

/// Sends a request in the highest version that both sides support.
async fn exchange(peer: &mut ControllerPeer, to: &Address, request: &Request) -> io::Result<Response> {
    let version = |served: &[ApiVersion]| {
        highest_common(served, request.api_key(), request.versions()).ok_or(io::ErrorKind::Unsupported.into())
    };
    macro_rules! ask {
        ($($api:ident),*) => {
            match request {
                $(Request::$api(request) => peer.ask(to, &version, request).await.map(Response::$api),)*
            }
        };
    }
    ask!(
        Vote,
        BeginQuorumEpoch,
        EndQuorumEpoch,
        Fetch,
        FetchSnapshot,
        DescribeQuorum,
        AddRaftVoter,
        RemoveRaftVoter,
        UpdateRaftVoter,
        ApiVersions
    )
}
