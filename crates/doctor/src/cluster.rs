//! The cluster under examination, and requests to its brokers with one attempt and a time limit.

use crate::Thresholds;
use crate::finding::require_rights;
use ottla_client::client::failure::ClientError;
use ottla_client::client::partitions::{TopicPartition, leaders_in};
use ottla_client::client::requests::{TOPIC, TOPICS_PER_REQUEST, describe_configs};
use ottla_client::client::responses::ByPartition;
use ottla_client::client::settings::ClientSettings;
use ottla_client::client::{Client, ask_each_up_to, ask_once, requests};
use ottla_config::voters::Address;
use ottla_messages::Request;
use ottla_messages::describe_cluster_request::{DescribeClusterRequest, DiagnosticsScope};
use ottla_messages::describe_cluster_response::Diagnostics;
use ottla_messages::describe_configs_response::DescribeConfigsResult;
use ottla_messages::metadata_request::MetadataRequest;
use ottla_messages::metadata_response::{MetadataResponse, MetadataResponsePartition};
use ottla_system::{Instant, Tasks};
use ottla_text::shell_word;
use ottla_types::{ErrorCode, NodeId, Offset, Timestamp, topics};
use std::collections::BTreeMap;
use std::time::Duration;

/// Pause before a second look at something that may be about to pass.
pub const SECOND_LOOK: Duration = Duration::from_secs(1);

/// Brokers with their advertised addresses.
pub type Brokers = BTreeMap<NodeId, Address>;
/// Why each bootstrap server could not be used.
pub type BootstrapFailures = Vec<(Address, ClientError)>;
pub type Offsets = BTreeMap<TopicPartition, Offset>;

/// How to reach the cluster.
#[derive(Clone)]
pub struct Target {
    pub settings: ClientSettings,
    /// The client properties file, for the commands that the findings suggest.
    pub config_file: Option<String>,
    /// The id of the bootstrap server if it is the local broker, whose advertised address may work only from outside.
    pub local_broker: Option<NodeId>,
}

/// A cluster as one of its bootstrap servers sees it.
pub struct Cluster {
    pub metadata: MetadataResponse,
    /// The brokers that are not fenced.
    pub brokers: Brokers,
    /// Those of them that answer at their advertised address.
    pub reachable: Brokers,
    /// What the reachable Ottla brokers say about themselves. Kafka brokers have no entry.
    pub diagnostics: BTreeMap<NodeId, Diagnostics>,
    pub thresholds: Thresholds,
    /// The bootstrap server that has answered first.
    server: Address,
    /// The address for suggested commands.
    pub public_server: Address,
    leaders: BTreeMap<TopicPartition, NodeId>,
    /// A time of the brokers' clock, and when they reported it. The clock of this machine may differ.
    clock: (Timestamp, Instant),
    target: Target,
}

impl Cluster {
    pub async fn find(target: Target, thresholds: Thresholds) -> Result<Cluster, BootstrapFailures> {
        let request = MetadataRequest {
            topics: None,
            ..MetadataRequest::default()
        };
        let (server, metadata) = first_metadata(&target.settings, request).await?;
        Ok(Cluster::new(target, thresholds, server, metadata))
    }

    /// Like `find`, but without any topics.
    pub async fn find_brokers(target: Target) -> Result<Cluster, ClientError> {
        match first_metadata(&target.settings, requests::metadata([""; 0])).await {
            Ok((server, metadata)) => Ok(Cluster::new(target, Thresholds::DEFAULT, server, metadata)),
            Err(failures) => {
                let (server, failure) = failures.into_iter().next().ok_or_else(ClientError::lost)?;
                let message = format!("Cannot connect to {}: {failure}", host_and_port(&server));
                Err(ClientError::new(failure.code, message))
            }
        }
    }

    /// Reads the metadata again. Any broker may answer, because the bootstrap server may be restarting.
    pub async fn find_again(&self) -> Result<Cluster, BootstrapFailures> {
        let mut target = self.target.clone();
        if target.local_broker.is_none() {
            target.settings.bootstrap.extend(self.reachable.values().cloned());
        }
        Cluster::find(target, self.thresholds).await
    }

    fn new(target: Target, thresholds: Thresholds, server: Address, metadata: MetadataResponse) -> Cluster {
        let mut brokers = Brokers::from_iter(metadata.brokers.iter().map(|broker| {
            let (host, port) = (broker.host.to_string(), broker.port);
            (broker.node_id, Address { host, port })
        }));
        let local = target.local_broker.and_then(|id| brokers.get_mut(&id));
        let public_server = local.map_or(server.clone(), |address| std::mem::replace(address, server.clone()));
        let leaders = leaders_in(&metadata.topics).filter_map(|(partition, leader)| Some((partition, leader?)));
        Cluster {
            leaders: leaders.collect(),
            metadata,
            reachable: brokers.clone(),
            brokers,
            diagnostics: BTreeMap::new(),
            thresholds,
            server,
            public_server,
            clock: (ottla_system::date(), Instant::now()),
            target,
        }
    }

    pub fn set_reachable(&mut self, reachable: Brokers, diagnostics: BTreeMap<NodeId, Diagnostics>) {
        if let Some(latest) = diagnostics.values().map(|broker| broker.timestamp).max() {
            self.clock.0 = latest;
        }
        (self.reachable, self.diagnostics) = (reachable, diagnostics);
    }

    /// Returns the current time on the brokers.
    pub fn now(&self) -> Timestamp {
        self.clock.0.saturating_add(self.clock.1.elapsed().as_millis() as i64)
    }

    pub fn grace_ms(&self) -> i64 {
        self.thresholds.grace.as_millis() as i64
    }

    pub fn restart_ms(&self) -> i64 {
        self.thresholds.restart.as_millis() as i64
    }

    pub fn has_ottla_brokers(&self) -> bool {
        !self.diagnostics.is_empty()
    }

    /// Returns true if a broker has left or joined within this time, or if a new controller was elected.
    pub async fn has_changed_within(&self, time: Duration) -> bool {
        let answer = self.ask(&diagnostics_request(false)).await;
        let diagnostics = answer.ok().and_then(|answer| answer.ottla_diagnostics);
        diagnostics.is_some_and(|diagnostics| {
            let mut ages = diagnostics.broker_states.iter().map(|state| state.age_ms);
            let is_recent = |age_ms| age_ms < time.as_millis() as i64;
            is_recent(diagnostics.controller_age_ms) || ages.any(is_recent)
        })
    }

    /// Returns the first line of the report.
    pub fn summary(&self) -> String {
        let id = self.metadata.cluster_id.as_deref().unwrap_or_default().escape_debug();
        let brokers = self.brokers.len();
        let topics = self.metadata.topics.len();
        let partitions = self.partitions().count();
        format!("Cluster {id}  active brokers: {brokers}  topics: {topics}  partitions: {partitions}")
    }

    /// Fails unless the user may describe the transaction coordinators' topic. The metadata silently leaves out
    /// forbidden topics, and a user who may see this one usually sees all.
    pub async fn require_all_topics(&self) -> Result<(), ClientError> {
        match self.diagnostics.values().next() {
            Some(broker) if broker.shows_all_topics => Ok(()),
            Some(_) => Err(ErrorCode::TopicAuthorizationFailed.into()),
            // A Kafka broker has to be asked for the topic, which fails if the topic does not exist yet.
            None => {
                let answer = self.ask(&requests::metadata([topics::TRANSACTION_STATE])).await?;
                answer
                    .topics
                    .iter()
                    .try_for_each(|topic| require_rights(topic.error_code))
            }
        }
    }

    pub fn topic_names(&self) -> impl Iterator<Item = &str> {
        self.metadata.topics.iter().filter_map(|topic| topic.name.as_deref())
    }

    /// Returns all partitions, with the names of their topics.
    pub fn partitions(&self) -> impl Iterator<Item = (&str, &MetadataResponsePartition)> {
        self.metadata.topics.iter().flat_map(|topic| {
            let name = topic.name.as_deref().unwrap_or_default();
            topic.partitions.iter().map(move |partition| (name, partition))
        })
    }

    /// Returns the partitions whose leader can be reached, with that leader.
    pub fn leaders(&self) -> impl Iterator<Item = (&TopicPartition, NodeId)> {
        let leaders = self.leaders.iter().map(|(partition, leader)| (partition, *leader));
        leaders.filter(|(_, leader)| self.reachable.contains_key(leader))
    }

    pub fn leader_of(&self, partition: &TopicPartition) -> Option<NodeId> {
        self.leaders.get(partition).copied()
    }

    /// Asks the bootstrap server, which works even if its advertised address is wrong.
    pub async fn ask<Q: Request>(&self, request: &Q) -> Result<Q::Answer, ClientError> {
        ask_once(&self.server, &self.target.settings, request).await
    }

    /// Asks these brokers at the same time. The results have the same order as the brokers.
    pub async fn ask_each<Q: Request>(
        &self,
        brokers: &Brokers,
        request: impl Fn(NodeId) -> Q,
    ) -> Vec<(NodeId, Result<Q::Answer, ClientError>)> {
        self.ask_each_up_to(Q::LAST_VERSION, brokers, request).await
    }

    pub async fn ask_each_up_to<Q: Request>(
        &self,
        last_version: i16,
        brokers: &Brokers,
        request: impl Fn(NodeId) -> Q,
    ) -> Vec<(NodeId, Result<Q::Answer, ClientError>)> {
        ask_each_up_to(last_version, brokers, &self.target.settings, request).await
    }

    /// Returns the first offset at a timestamp, or at `EARLIEST` or `LATEST`. Partitions are left out if they have no
    /// such offset, or if their leader does not answer; other checks report that.
    pub async fn offsets<'a>(&self, partitions: impl IntoIterator<Item = &'a TopicPartition>, time: i64) -> Offsets {
        let mut by_leader = BTreeMap::<NodeId, Vec<_>>::new();
        for partition in partitions {
            if let Some(leader) = self.leader_of(partition) {
                by_leader.entry(leader).or_default().push((partition, time));
            }
        }
        let mut leaders = self.reachable.clone();
        leaders.retain(|id, _| by_leader.contains_key(id));
        let request = |id| requests::list_offsets(by_leader[&id].iter().copied());
        let answers = self.ask_each(&leaders, request).await.into_iter();
        let results = answers.flat_map(|(_, answer)| answer.unwrap_or_default().by_partition());
        let found = results.filter(|(_, result)| result.error_code == 0 && result.offset >= 0);
        found.map(|(partition, result)| (partition, result.offset)).collect()
    }

    /// Returns some configs of these topics. Fails if the user may not read them.
    pub async fn topic_configs(
        &self,
        topics: Vec<&str>,
        keys: &[&str],
    ) -> Result<BTreeMap<String, TopicConfigs>, ClientError> {
        let mut configs = BTreeMap::new();
        for topics in topics.chunks(TOPICS_PER_REQUEST) {
            for result in self.ask(&describe_configs(TOPIC, topics, keys)).await?.results {
                require_rights(result.error_code)?;
                configs.insert(result.resource_name.to_string(), TopicConfigs(result));
            }
        }
        Ok(configs)
    }

    /// Returns a client that keeps its connection to one broker, for a series of fetches.
    pub fn client_of(&self, broker: NodeId) -> Option<Client> {
        let mut client = Client::new(self.target.settings.clone());
        client.know(broker, self.reachable.get(&broker)?.clone());
        Some(client)
    }

    /// Returns a command line for this cluster. `words` is the tool with its action and options.
    pub fn command(&self, words: &str) -> String {
        let server = shell_word(&host_and_port(&self.public_server));
        let config = self.target.config_file.as_deref();
        let config = config.map(|file| format!(" --command-config {}", shell_word(file)));
        format!(
            "ottla {words} --bootstrap-server {server}{}",
            config.unwrap_or_default()
        )
    }
}

/// Some configs of one topic.
pub struct TopicConfigs(DescribeConfigsResult);

impl TopicConfigs {
    pub fn text(&self, key: &str) -> Option<&str> {
        self.0
            .configs
            .iter()
            .find(|config| config.name == key)?
            .value
            .as_deref()
    }

    pub fn number(&self, key: &str) -> Option<i64> {
        self.text(key)?.trim().parse().ok()
    }
}

/// Asks all bootstrap servers, and returns the first response.
async fn first_metadata(
    settings: &ClientSettings,
    request: MetadataRequest,
) -> Result<(Address, MetadataResponse), BootstrapFailures> {
    let mut asking = Tasks::new();
    for server in settings.bootstrap.clone() {
        let (settings, request) = (settings.clone(), request.clone());
        asking.spawn(async move { (ask_once(&server, &settings, &request).await, server) });
    }
    let mut failures = Vec::new();
    while let Some(Ok((answer, server))) = asking.join_next().await {
        match answer {
            Ok(metadata) => return Ok((server, metadata)),
            Err(failure) => failures.push((server, failure)),
        }
    }
    Err(failures)
}

pub fn diagnostics_request(include_clients: bool) -> DescribeClusterRequest {
    DescribeClusterRequest {
        ottla_diagnostics: Some(Box::new(DiagnosticsScope {
            include_clients,
            client_id: None,
        })),
        ..DescribeClusterRequest::default()
    }
}

/// Returns a name as the subject of a command. Clients choose names, and one that begins with a dash must not become
/// an option.
pub fn subject(option: &str, name: &str) -> String {
    if name.starts_with('-') {
        argument(option, name)
    } else {
        shell_word(name)
    }
}

/// Returns an option with a name that a client has chosen.
pub fn argument(option: &str, name: &str) -> String {
    let separator = if name.starts_with('-') { '=' } else { ' ' };
    format!("{option}{separator}{}", shell_word(name))
}

pub fn host_and_port(Address { host, port }: &Address) -> String {
    if host.contains(':') {
        format!("[{host}]:{port}")
    } else {
        format!("{host}:{port}")
    }
}
