//! The cluster under examination, and requests to its brokers with one attempt and a time limit.

use crate::doctor::report::require_rights;
use crate::shell_word;
use ottla_client::client::failure::ClientError;
use ottla_client::client::settings::ClientSettings;
use ottla_client::client::{ask_each, ask_once, requests};
use ottla_config::voters::Address;
use ottla_messages::Request;
use ottla_messages::describe_configs_response::DescribeConfigsResult;
use ottla_messages::metadata_request::MetadataRequest;
use ottla_messages::metadata_response::{MetadataResponse, MetadataResponsePartition};
use ottla_system::Tasks;
use ottla_types::NodeId;
use std::collections::BTreeMap;
use std::time::Duration;

pub const TRANSACTION_TOPIC: &str = "__transaction_state";

/// Pause before a second look at something that may be about to pass.
pub const SECOND_LOOK: Duration = Duration::from_secs(1);

/// Brokers with their advertised addresses.
pub type Brokers = BTreeMap<NodeId, Address>;

/// A cluster as one of its bootstrap servers sees it.
pub struct Cluster {
    pub metadata: MetadataResponse,
    /// The brokers that are not fenced.
    pub brokers: Brokers,
    /// The bootstrap server that has answered first.
    pub server: Address,
    settings: ClientSettings,
    config_file: Option<String>,
}

impl Cluster {
    /// Asks all bootstrap servers for the metadata. The error has the reason for each of them.
    pub async fn find(settings: ClientSettings, config_file: Option<&str>) -> Result<Cluster, Vec<String>> {
        let mut asking = Tasks::new();
        for server in settings.bootstrap.clone() {
            let settings = settings.clone();
            let request = MetadataRequest {
                topics: None,
                ..MetadataRequest::default()
            };
            asking.spawn(async move { (ask_once(&server, &settings, &request).await, server) });
        }
        let mut reasons = Vec::new();
        while let Some(Ok((answer, server))) = asking.join_next().await {
            match answer {
                Ok(metadata) => {
                    let brokers = metadata.brokers.iter().map(|broker| {
                        let (host, port) = (broker.host.to_string(), broker.port);
                        (broker.node_id, Address { host, port })
                    });
                    let brokers = brokers.collect();
                    let config_file = config_file.map(shell_word);
                    return Ok(Cluster {
                        metadata,
                        brokers,
                        server,
                        settings,
                        config_file,
                    });
                }
                Err(failure) => reasons.push(format!("{} ({failure})", host_and_port(&server))),
            }
        }
        Err(reasons)
    }

    /// The first line of the report.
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
        let answer = self.ask(&requests::metadata([TRANSACTION_TOPIC])).await?;
        answer
            .topics
            .iter()
            .try_for_each(|topic| require_rights(topic.error_code))
    }

    /// All partitions, with the names of their topics.
    pub fn partitions(&self) -> impl Iterator<Item = (&str, &MetadataResponsePartition)> {
        self.metadata.topics.iter().flat_map(|topic| {
            let name = topic.name.as_deref().unwrap_or_default();
            topic.partitions.iter().map(move |partition| (name, partition))
        })
    }

    /// Asks the bootstrap server, which works even if its advertised address is wrong.
    pub async fn ask<Q: Request>(&self, request: &Q) -> Result<Q::Answer, ClientError> {
        ask_once(&self.server, &self.settings, request).await
    }

    /// Asks these brokers at the same time. The results have the same order as the brokers.
    pub async fn ask_each<Q: Request>(
        &self,
        brokers: &Brokers,
        request: impl Fn(NodeId) -> Q,
    ) -> Vec<(NodeId, Result<Q::Answer, ClientError>)> {
        ask_each(brokers, &self.settings, request).await
    }

    /// The command line of another tool for this cluster.
    pub fn command(&self, tool: &str, arguments: &str) -> String {
        let server = shell_word(&host_and_port(&self.server));
        let config = self
            .config_file
            .as_ref()
            .map(|file| format!(" --command-config {file}"));
        let line = format!(
            "ottla {tool} --bootstrap-server {server}{} {arguments}",
            config.unwrap_or_default()
        );
        line.trim_end().to_owned()
    }
}

pub fn host_and_port(Address { host, port }: &Address) -> String {
    if host.contains(':') {
        format!("[{host}]:{port}")
    } else {
        format!("{host}:{port}")
    }
}

/// The number that `describe_configs` has asked for. `None` if it is not set.
pub fn config_value(result: &DescribeConfigsResult) -> Result<Option<i64>, ClientError> {
    ClientError::check(result.error_code, None)?;
    let value = result
        .configs
        .first()
        .and_then(|config| config.value.as_ref()?.trim().parse().ok());
    Ok(value)
}
