//! A Kafka client for the command-line tools. It finds the brokers, and uses request versions that both sides support.
//!
//! Begin with `Client::ask`, which sends any request and retries it. `requests` builds the usual requests, and
//! `responses` reads them. `coordinators`, `partitions` and `offsets` add calls that several tools need. `producer` and
//! `consumer` are built on top of `Client`.

pub mod consumer;
pub mod coordinators;
pub mod diagnostics;
pub mod failure;
pub(crate) mod link;
pub mod offsets;
pub mod partitions;
pub mod producer;
mod properties;
pub mod requests;
pub mod responses;
pub mod settings;
pub mod throttles;

use crate::client::diagnostics::Step;
use crate::client::failure::{ClientError, api_name};
use crate::client::link::Link;
use crate::client::settings::ClientSettings;
use crate::peers::connection::versions_request;
use compact_str::CompactString;
use ottla_config::voters::Address;
use ottla_messages::Request;
use ottla_messages::api_versions_response::ApiVersion;
use ottla_messages::describe_cluster_request::DescribeClusterRequest;
use ottla_messages::describe_cluster_response::DescribeClusterResponse;
use ottla_messages::metadata_request::MetadataRequest;
use ottla_messages::metadata_response::MetadataResponse;
use ottla_system::Instant;
use ottla_types::protocol::any_request::{AnyAnswer, AnyRequest};
use ottla_types::{ErrorCode, NodeId};
use std::collections::BTreeMap;
use std::io;
use std::time::Duration;
use tokio::time::{sleep, timeout};
use tracing::warn;

/// Delay between two attempts to reach a broker.
pub const BACKOFF: Duration = Duration::from_millis(50);

/// The node that a request is for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum To {
    /// Any node whose address is known, without first looking for the active controller.
    Known,
    /// Any broker. If the client talks to controllers, the active controller.
    Anyone,
    /// The node with this id. Its address is looked up if necessary.
    Node(NodeId),
}

/// A client of one cluster. It sends one request at a time, and keeps one connection to each address that has answered.
pub struct Client {
    settings: ClientSettings,
    /// Known nodes of the cluster: brokers, or controllers if the client talks to controllers.
    brokers: Vec<(NodeId, Address)>,
    /// From the last DescribeCluster response. Only used if the client talks to controllers.
    active_controller: Option<NodeId>,
    /// The address that was set with `know`.
    known: Option<(NodeId, Address)>,
    open: Vec<Link>,
    /// The address that has failed last. It is tried last, because its broker may hang.
    avoided: Option<Address>,
    /// How often `prefer_another_broker` was called.
    turn: usize,
}

impl Client {
    /// Connects to nothing until the first request.
    pub fn new(settings: ClientSettings) -> Client {
        Client {
            settings,
            brokers: Vec::new(),
            active_controller: None,
            known: None,
            turn: 0,
            avoided: None,
            open: Vec::new(),
        }
    }

    /// Creates a client for the same cluster, with its own connections.
    pub fn another(&self) -> Client {
        Client {
            settings: self.settings.clone(),
            brokers: self.brokers.clone(),
            active_controller: self.active_controller,
            known: self.known.clone(),
            turn: self.turn,
            avoided: self.avoided.clone(),
            open: Vec::new(),
        }
    }

    /// Sets the address of a node. It takes precedence over the cluster's metadata.
    pub fn know(&mut self, node: NodeId, address: Address) {
        self.known = Some((node, address));
    }

    /// Call this if the metadata was wrong. Its broker may be cut off from the controllers.
    pub fn prefer_another_broker(&mut self) {
        self.open.clear();
        self.turn += 1;
    }

    /// Call this if a connection from `link` has failed.
    pub fn avoid(&mut self, address: &Address) {
        self.open.retain(|link| link.address != *address);
        self.avoided = Some(address.clone());
    }

    pub fn settings(&self) -> &ClientSettings {
        &self.settings
    }

    /// Maximum time for a call, including all attempts.
    pub fn timeout(&self) -> Duration {
        self.settings.timeout
    }

    /// Sets the maximum time for a call, including all attempts.
    pub fn set_timeout(&mut self, timeout: Duration) {
        self.settings.timeout = timeout;
    }

    /// Sends a request, and retries until there is a response or the time is over. `call` is the name of the call in
    /// Kafka's client, for error messages.
    pub async fn ask<Q: Request>(&mut self, call: &str, to: To, request: &Q) -> Result<Q::Answer, ClientError> {
        self.ask_up_to(Q::LAST_VERSION, call, to, request).await
    }

    /// Sends an admin request to any broker. Error messages name the call after the request, as in `createTopics`.
    pub async fn admin<Q: Request>(&mut self, request: &Q) -> Result<Q::Answer, ClientError> {
        let (initial, rest) = api_name::<Q>().split_at(1);
        self.ask(&(initial.to_lowercase() + rest), To::Anyone, request).await
    }

    /// Like `admin`, but fails if the response has an error, even for only one topic or user.
    pub async fn admin_checked<Q: Request>(&mut self, request: &Q) -> Result<Q::Answer, ClientError> {
        let answer = self.admin(request).await?;
        ClientError::check_all(&answer).map(|()| answer)
    }

    /// Like `ask`, but uses no version above `last`.
    pub async fn ask_up_to<Q: Request>(
        &mut self,
        last: i16,
        call: &str,
        to: To,
        request: &Q,
    ) -> Result<Q::Answer, ClientError> {
        read::<Q>(self.exchange(last, call, to, request).await?)
    }

    /// Tries each address for `to` in turn, again and again, until one answers. Returns `None` if that node does not
    /// support the request.
    async fn exchange(
        &mut self,
        last: i16,
        call: &str,
        to: To,
        request: &dyn AnyRequest,
    ) -> Result<Option<AnyAnswer>, ClientError> {
        let until = Instant::now() + self.settings.timeout;
        let mut complained = false;
        loop {
            for address in self.addresses(to, call).await? {
                match self.ask_at(&address, last, request).await {
                    Ok(answer) => return Ok(answer),
                    Err(error) if ottla_tls::is_refusal(&error) => {
                        return Err(ClientError::general(&format!("SSL handshake failed: {error}")));
                    }
                    // Do not retry. Another login with the same credentials would also fail, and would look like
                    // password guessing.
                    Err(error) if self.settings.login.is_some() && error.kind() == io::ErrorKind::PermissionDenied => {
                        return Err(ClientError::new(ErrorCode::SaslAuthenticationFailed, error.to_string()));
                    }
                    Err(error) if !complained => {
                        complained = true;
                        let Address { host, port } = &address;
                        warn!("{host}:{port} is not responding yet ({error}); retrying until {call} times out");
                    }
                    Err(_) => {}
                }
            }
            diagnostics::check_patience(&self.settings)?;
            if Instant::now() + BACKOFF >= until {
                return Err(ClientError::timeout(call));
            }
            sleep(BACKOFF).await;
        }
    }

    /// Sends a request to a leader or coordinator, without retrying. If that broker is gone, another one takes over,
    /// and the caller has to find it.
    pub async fn ask_leader<Q: Request>(
        &mut self,
        last: i16,
        call: &str,
        leader: NodeId,
        request: &Q,
    ) -> Result<Q::Answer, ClientError> {
        for address in self.addresses(To::Node(leader), call).await? {
            if let Ok(answer) = self.ask_at(&address, last, request).await {
                return read::<Q>(answer);
            }
            self.avoid(&address);
        }
        // Forget the address, because the broker may return with another one.
        self.brokers.retain(|(broker, _)| *broker != leader);
        Err(ClientError::lost())
    }

    /// Returns the metadata of these topics, or of all topics.
    /// With `create`, the broker may create missing topics. The brokers' addresses are remembered.
    pub async fn metadata(
        &mut self,
        call: &str,
        topics: Option<Vec<CompactString>>,
        create: bool,
    ) -> Result<MetadataResponse, ClientError> {
        let mut request = requests::metadata(topics.iter().flatten().cloned());
        request.allow_auto_topic_creation = create;
        if topics.is_none() {
            request.topics = None;
        }
        let response = self.ask(call, To::Anyone, &request).await?;
        self.store_addresses(&response);
        Ok(response)
    }

    /// Returns the brokers of the cluster.
    pub async fn brokers(&mut self, call: &str) -> Result<Vec<(NodeId, Address)>, ClientError> {
        if self.settings.controllers {
            self.cluster(false).await?;
            return Ok(self.brokers.clone());
        }
        // An empty list of topics returns only the brokers. The future is boxed because `metadata` can lead back here.
        Box::pin(self.metadata(call, Some(Vec::new()), false)).await?;
        Ok(self.brokers.clone())
    }

    /// Describes the cluster. Brokers return brokers, controllers return controllers.
    pub async fn cluster(&mut self, include_fenced_brokers: bool) -> Result<DescribeClusterResponse, ClientError> {
        let request = DescribeClusterRequest {
            // 1 asks for brokers, 2 for controllers (KIP-919).
            endpoint_type: if self.settings.controllers { 2 } else { 1 },
            include_fenced_brokers,
            ..DescribeClusterRequest::default()
        };
        let cluster = Box::pin(self.ask("listNodes", To::Known, &request)).await?;
        if cluster.error_code == ErrorCode::MismatchedEndpointType.code() && !self.settings.controllers {
            // Kafka's client would have sent a Metadata request, which controllers do not support.
            return Err(ClientError::unsupported::<MetadataRequest>());
        }
        ClientError::check(cluster.error_code, cluster.error_message.as_deref())?;
        let nodes = cluster.brokers.iter().map(|node| {
            let address = Address {
                host: node.host.as_str().into(),
                port: node.port,
            };
            (node.broker_id, address)
        });
        self.brokers = nodes.collect();
        self.active_controller = Some(cluster.controller_id).filter(|id| *id >= 0);
        Ok(cluster)
    }

    /// Stores the brokers' addresses from a metadata response.
    fn store_addresses(&mut self, known: &MetadataResponse) {
        let address = |host: &str, port| Address {
            host: host.into(),
            port,
        };
        let brokers = known.brokers.iter();
        self.brokers = brokers
            .map(|broker| (broker.node_id, address(&broker.host, broker.port)))
            .collect();
    }

    /// The brokers from the last response that contained them.
    pub fn known(&self) -> &[(NodeId, Address)] {
        &self.brokers
    }

    /// Returns the requests that a broker supports, with their versions.
    pub async fn served(&mut self, broker: NodeId) -> Result<Vec<ApiVersion>, ClientError> {
        let served = self.ask("apiVersions", To::Node(broker), &versions_request()).await?;
        ClientError::check(served.error_code, None)?;
        Ok(served.api_keys)
    }

    /// The addresses to try, in order. Empty if the node is not in the cluster's metadata.
    async fn addresses(&mut self, to: To, call: &str) -> Result<Vec<Address>, ClientError> {
        let id = match to {
            To::Node(id) => id,
            To::Anyone if self.settings.controllers => {
                if self.active_controller.is_none() {
                    self.cluster(false).await?;
                }
                // If no active controller is known, ask any controller. Its error may explain why.
                let Some(id) = self.active_controller else {
                    return Ok(self.all_addresses());
                };
                id
            }
            _ => return Ok(self.all_addresses()),
        };
        if let Some((_, address)) = self.known.as_ref().filter(|(known, _)| *known == id) {
            return Ok(vec![address.clone()]);
        }
        let find = |brokers: &[(NodeId, Address)]| -> Vec<Address> {
            let found = brokers.iter().filter(|(known, _)| *known == id);
            found.map(|(_, address)| address.clone()).collect()
        };
        let known = find(&self.brokers);
        if !known.is_empty() {
            Ok(known)
        } else {
            Ok(find(&self.brokers(call).await?))
        }
    }

    /// All known addresses, beginning with those that have an open connection. Learned addresses are included, because
    /// all configured nodes may be gone.
    fn all_addresses(&self) -> Vec<Address> {
        let given = &self.settings.bootstrap;
        let response = self.brokers.iter().map(|(_, address)| address);
        let mut all: Vec<Address> = given
            .iter()
            .chain(response.filter(|address| !given.contains(address)))
            .cloned()
            .collect();
        // A configured broker that the metadata no longer names may be cut off from the controllers, so it comes last.
        let is_named = |address: &Address| self.brokers.iter().any(|(_, named)| named == address);
        let mut choices = all.len();
        if !self.brokers.is_empty() {
            all.sort_by_key(|address| !is_named(address));
            choices = all.partition_point(is_named);
        }
        all[..choices].rotate_left(self.turn.checked_rem(choices).unwrap_or(0));
        let is_open = |address: &Address| self.open.iter().any(|link| link.address == *address);
        all.sort_by_key(|address| (!is_open(address), self.avoided.as_ref() == Some(address)));
        all
    }

    /// Sends a request to this address. Returns `None` if the broker does not support it.
    async fn ask_at(
        &mut self,
        address: &Address,
        last: i16,
        request: &dyn AnyRequest,
    ) -> io::Result<Option<AnyAnswer>> {
        let known = self.open.iter().position(|link| link.address == *address);
        // Take the connection out, because it must not be used again after an error.
        let mut link = match known {
            Some(index) => self.open.swap_remove(index),
            None => Link::open(address, &self.settings).await?,
        };
        let asking = async { link.ask_up_to(last, request).await.transpose() };
        let answer = match known {
            Some(_) => asking.await?,
            None => diagnostics::watch(Step::FirstRequest, address, &self.settings, asking).await?,
        };
        if known.is_none() {
            diagnostics::note_response();
        }
        self.open.push(link);
        Ok(answer)
    }

    /// Opens a separate connection to a broker. There is only one attempt; the caller may retry.
    pub async fn link(&mut self, broker: NodeId, call: &str) -> Result<Link, ClientError> {
        let addresses = self.addresses(To::Node(broker), call).await?;
        let address = addresses.first().ok_or_else(|| ClientError::timeout(call))?;
        let link = Link::open(address, &self.settings).await;
        link.map_err(|_| ClientError::timeout(call))
    }
}

/// Sends one request on a new connection, without retrying. The failure explains why the address cannot be used.
pub async fn ask_once<Q: Request>(
    address: &Address,
    settings: &ClientSettings,
    request: &Q,
) -> Result<Q::Answer, ClientError> {
    read::<Q>(exchange_once(Q::LAST_VERSION, address, settings, request).await?)
}

/// Like `ask_once`, for several brokers at the same time. The results have the same order as the brokers.
pub async fn ask_each<Q: Request>(
    brokers: &BTreeMap<NodeId, Address>,
    settings: &ClientSettings,
    request: impl Fn(NodeId) -> Q,
) -> Vec<(NodeId, Result<Q::Answer, ClientError>)> {
    ask_each_up_to(Q::LAST_VERSION, brokers, settings, request).await
}

/// Like `ask_each`, but uses no version above `last`.
pub async fn ask_each_up_to<Q: Request>(
    last: i16,
    brokers: &BTreeMap<NodeId, Address>,
    settings: &ClientSettings,
    request: impl Fn(NodeId) -> Q,
) -> Vec<(NodeId, Result<Q::Answer, ClientError>)> {
    let asking = Vec::from_iter(brokers.iter().map(|(id, address)| {
        let (address, settings, request) = (address.clone(), settings.clone(), request(*id));
        let asking = async move { read::<Q>(exchange_once(last, &address, &settings, &request).await?) };
        (*id, ottla_system::spawn(asking))
    }));
    let mut answers = Vec::new();
    for (id, task) in asking {
        answers.push((id, task.await.unwrap_or_else(|_| Err(ClientError::lost()))));
    }
    answers
}

async fn exchange_once(
    last: i16,
    address: &Address,
    settings: &ClientSettings,
    request: &dyn AnyRequest,
) -> Result<Option<AnyAnswer>, ClientError> {
    let mut step = Step::Connect;
    let asking = async {
        let mut link = Link::open(address, settings).await?;
        step = Step::FirstRequest;
        link.ask_up_to(last, request).await.transpose()
    };
    match timeout(settings.timeout, asking).await {
        Ok(answer) => answer.map_err(|error| ClientError::general(&diagnostics::reason(step, &error, settings))),
        Err(_) => Err(ClientError::general(&format!(
            "no response within {:?}",
            settings.timeout
        ))),
    }
}

/// Decodes the response to a request of type `Q`. `None` becomes the failure for an unsupported request.
fn read<Q: Request>(answer: Option<AnyAnswer>) -> Result<Q::Answer, ClientError> {
    let answer = answer.ok_or_else(ClientError::unsupported::<Q>)?;
    let unreadable = |error| ClientError::general(&format!("Cannot parse the broker's response: {error}"));
    answer.read().map_err(unreadable)
}
