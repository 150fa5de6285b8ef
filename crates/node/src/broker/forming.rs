//! With `ottla.auto.format.enable`, a node with empty log dirs asks the controllers how to format them.
//!
//! `raft::forming` decides, `net::empty_node` answers the other nodes meanwhile, and `format::automatic` writes.

use crate::broker::NodeError;
use crate::broker::certificates;
use crate::broker::sockets::{Bound, Socket};
use crate::net::empty_node::EmptyNode;
use crate::services::Process;
use crate::session::users::UserSources;
use ottla_client::peers::security::ConnectionSecurity;
use ottla_config::voters::Address;
use ottla_config::{BrokerConfig, LiveConfig};
use ottla_decisions::raft::forming::{Answer, Decision, decide};
use ottla_format::automatic;
use ottla_messages::describe_cluster_request::DescribeClusterRequest;
use ottla_messages::describe_cluster_response::{DescribeClusterResponse, Membership};
use ottla_security::tls;
use ottla_system::outage::GRACE_PERIOD;
use ottla_system::{Instant, Tasks};
use ottla_types::{ErrorCode, NodeId, Uuid};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

const RETRY_PAUSE: Duration = Duration::from_millis(250);
/// Voters fetch less often than this node asks, so the answers of one round are too recent to compare with.
const KEPT_ROUNDS: usize = 16;
/// Answers may name further controllers, up to this number in all.
const MAX_ASKED: usize = 32;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// The least time between two log lines, and before the first one.
const LOG_INTERVAL: Duration = Duration::from_secs(3);

/// Waits without a time limit.
pub async fn format_if_empty(
    config: &BrokerConfig,
    sockets: &[Bound],
    process: &Process,
    print_line: fn(String),
) -> Result<(), NodeError> {
    let Some(directory) = automatic::reserve_directory_id(config)? else {
        return Ok(());
    };
    let inquiry = PeerQuery {
        config,
        own: (config.node_id, directory),
    };
    let mut earlier = Vec::new();
    loop {
        let decision = tokio::select! {
            biased;
            decision = inquiry.await_decision(&mut earlier) => decision,
            never = inquiry.answer_others(sockets, process) => match never {},
            () = certificates::await_change_before_start(config) => continue,
        };
        if let Decision::Begin(voters) = decision {
            return Ok(automatic::format(config, None, Some(voters)).map(print_line)?);
        }
        // The only node with that cluster may have lost its disk since, and begun another one because this node has
        // said that it is empty. So only answers count that come after this node has stopped saying so.
        if let Decision::Join { cluster_id, voters } = inquiry.ask_all(&mut earlier).await {
            return Ok(automatic::format(config, Some(cluster_id), voters).map(print_line)?);
        }
    }
}

struct PeerQuery<'a> {
    config: &'a BrokerConfig,
    own: (NodeId, Uuid),
}

impl PeerQuery<'_> {
    async fn await_decision(&self, earlier: &mut Vec<Answer>) -> Decision {
        let began = Instant::now();
        let (mut logged, mut logged_at) = (None, began);
        loop {
            let reason = match self.ask_all(earlier).await {
                Decision::Wait(reason) => reason,
                decision => return decision,
            };
            // Waiting is normal while the other nodes start.
            let is_overdue = began.elapsed() > GRACE_PERIOD;
            let message = format!("The log directories are empty, so this node is waiting. {reason}");
            let line = Some((is_overdue, reason));
            if line != logged && logged_at.elapsed() > LOG_INTERVAL {
                if is_overdue {
                    warn!("{message}");
                } else {
                    info!("{message}");
                }
                (logged, logged_at) = (line, Instant::now());
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// This node asks itself, too, because it cannot tell which address is its own. Joining needs only one answer.
    async fn ask_all(&self, earlier: &mut Vec<Answer>) -> Decision {
        let (mut asking, mut answers) = (Tasks::new(), Vec::<Answer>::new());
        let mut unasked = self.config.bootstrap_servers.clone();
        loop {
            for address in unasked.drain(..) {
                let index = answers.len();
                answers.push((address.clone(), Err("it did not respond in time".to_owned())));
                let answer = ask(ConnectionSecurity::to_controllers(self.config), address);
                asking.spawn(async move { (index, timeout(REQUEST_TIMEOUT, answer).await) });
            }
            let Some(asked) = asking.join_next().await else { break };
            if let Ok((index, Ok(answer))) = asked {
                // Only the leader can tell that the quorum works, and it may be missing from the configuration.
                let is_new = |address: &Address| answers.iter().all(|(known, _)| known != address);
                let room = MAX_ASKED.saturating_sub(answers.len());
                unasked.extend(answer.iter().flat_map(voter_addresses).filter(is_new).take(room));
                answers[index].1 = answer.map_err(|error| error.to_string());
            }
            if let join @ Decision::Join { .. } = decide(self.own, &answers, earlier) {
                return join;
            }
        }
        let decision = decide(self.own, &answers, earlier);
        earlier.truncate(KEPT_ROUNDS * answers.len());
        earlier.splice(..0, answers);
        decision
    }

    async fn answer_others(&self, sockets: &[Bound], process: &Process) -> ! {
        let name = self.config.controller_listener_names().first();
        let is_first = |bound: &&Bound| name.is_some_and(|name| name.eq_ignore_ascii_case(&bound.endpoint.listener));
        let Some(Bound {
            socket: Socket::Listening(socket),
            endpoint,
            ..
        }) = sockets.iter().find(is_first)
        else {
            std::future::pending::<!>().await
        };
        let (_, live) = watch::channel(Arc::new(LiveConfig::new(self.config.clone())));
        let (node_id, directory_id) = self.own;
        let node = EmptyNode {
            listener: endpoint.listener.as_str().into(),
            tls: tls::listener_keys(self.config, &endpoint.listener),
            users: endpoint
                .protocol
                .uses_sasl()
                .then(|| UserSources::new(live, Arc::default(), process.clock.clone())),
            audit_log: process.audit_log.clone(),
            fresh_id: process.fresh_id,
            answer: DescribeClusterResponse {
                ottla_membership: Some(Box::new(Membership {
                    node_id,
                    directory_id,
                    ..Membership::default()
                })),
                ..DescribeClusterResponse::default()
            },
        };
        Arc::new(node).serve(socket).await
    }
}

fn voter_addresses(response: &DescribeClusterResponse) -> impl Iterator<Item = Address> {
    let voters = response
        .ottla_membership
        .iter()
        .flat_map(|membership| &membership.voters);
    voters.map(|voter| Address {
        host: voter.host.to_string(),
        port: voter.port.into(),
    })
}

async fn ask(security: ConnectionSecurity, address: Address) -> io::Result<DescribeClusterResponse> {
    // Version 1 is the first that controllers answer, and 2 stands for their endpoints (KIP-919).
    let request = DescribeClusterRequest {
        endpoint_type: 2,
        ottla_include_membership: true,
        ..DescribeClusterRequest::default()
    };
    let mut connection = security.open(&address, "empty-node", REQUEST_TIMEOUT).await?;
    let response = connection.call(&request, 1, REQUEST_TIMEOUT).await?;
    match ErrorCode::from_code(response.error_code) {
        ErrorCode::None => Ok(response),
        error => Err(io::Error::other(error.name())),
    }
}
