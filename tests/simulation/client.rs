//! Shared by all simulated clients: finds the leader or coordinator, sends requests and retries them on other brokers.

use crate::cluster::{PORT, brokers};
use ottla_client::peers::connection::Connection;
use ottla_config::voters::Address;
use ottla_messages::Request;
use ottla_messages::find_coordinator_request::FindCoordinatorRequest;
use ottla_messages::find_coordinator_response::FindCoordinatorResponse;
use ottla_messages::metadata_request::{MetadataRequest, MetadataRequestTopic};
use ottla_messages::metadata_response::MetadataResponse;
use ottla_system::simulated::random;
use ottla_tls::Security;
use ottla_types::Uuid;
use std::collections::BTreeMap;
use std::io;
use std::time::Duration;
use tokio::time::sleep;

const TIMEOUT: Duration = Duration::from_secs(5);

/// Key types of FindCoordinator.
pub const GROUP: i8 = 0;
pub const TRANSACTION: i8 = 1;

/// A client with a connection to each broker and cached metadata.
pub struct Client {
    id: String,
    connections: BTreeMap<i32, Connection>,
    /// Leader of each partition of the topic.
    leaders: Vec<i32>,
    topic: String,
    /// Request timeout.
    pub timeout: Duration,
    /// The port of the listener that it uses.
    pub port: u16,
    pub produce_version: i16,
}

impl Client {
    pub fn new(id: &str, topic: &str) -> Client {
        Client {
            id: id.into(),
            connections: BTreeMap::new(),
            leaders: Vec::new(),
            topic: topic.into(),
            timeout: TIMEOUT,
            port: PORT,
            produce_version: 12,
        }
    }

    pub async fn connect(&mut self, node: i32) -> io::Result<Connection> {
        let address = Address {
            host: format!("10.0.0.{node}"),
            port: self.port.into(),
        };
        Connection::open(&address, &Security::None, &self.id, TIMEOUT).await
    }

    pub async fn ask<Q: Request>(&mut self, node: i32, request: &Q, version: i16) -> io::Result<Q::Answer> {
        if !self.connections.contains_key(&node) {
            let opened = self.connect(node).await?;
            self.connections.insert(node, opened);
        }
        let connection = self.connections.get_mut(&node).ok_or(io::ErrorKind::NotConnected)?;
        let answer = connection.call(request, version, self.timeout).await;
        if answer.is_err() {
            // A late response could still arrive on this connection.
            self.connections.remove(&node);
        }
        answer
    }

    /// Finds the coordinator of a group or of a transactional id.
    pub async fn coordinator(&mut self, key: &str, kind: i8) -> i32 {
        loop {
            let request = FindCoordinatorRequest {
                key_type: kind,
                key: key.into(),
                ..Default::default()
            };
            let answer: io::Result<FindCoordinatorResponse> = self.ask(Self::anybody(), &request, 3).await;
            match answer {
                Ok(answer) if answer.error_code == 0 => return answer.node_id,
                _ => sleep(Duration::from_millis(100)).await,
            }
        }
    }

    /// A random broker.
    pub fn anybody() -> i32 {
        brokers()[random::below(brokers().len() as u64) as usize].into()
    }

    pub async fn metadata(&mut self) -> io::Result<MetadataResponse> {
        self.metadata_of(Self::anybody()).await
    }

    pub async fn metadata_of(&mut self, broker: i32) -> io::Result<MetadataResponse> {
        let topic = MetadataRequestTopic {
            name: Some(self.topic.as_str().into()),
            ..Default::default()
        };
        let request = MetadataRequest {
            topics: Some(vec![topic]),
            allow_auto_topic_creation: false,
            ..Default::default()
        };
        self.ask(broker, &request, 12).await
    }

    /// The id of the topic; repeats the request until a broker knows it.
    pub async fn topic_id(&mut self) -> Uuid {
        loop {
            let topics = self.metadata().await.map(|metadata| metadata.topics);
            match topics.iter().flatten().find(|topic| topic.error_code == 0) {
                Some(topic) => return topic.topic_id,
                None => sleep(Duration::from_millis(100)).await,
            }
        }
    }

    /// Leader of a partition according to the cached metadata, which is requested if needed.
    pub async fn leader(&mut self, partition: i32) -> i32 {
        loop {
            let known = self.leaders.get(partition as usize).copied();
            if let Some(leader) = known.filter(|leader| *leader >= 0) {
                return leader;
            }
            if let Ok(metadata) = self.metadata().await {
                let partitions = metadata.topics.into_iter().flat_map(|topic| topic.partitions);
                let mut leaders: Vec<_> = partitions
                    .map(|found| (found.partition_index, found.leader_id))
                    .collect();
                leaders.sort_unstable();
                self.leaders = leaders.into_iter().map(|(_, leader)| leader).collect();
            }
            if self.leaders.get(partition as usize).is_none_or(|leader| *leader < 0) {
                sleep(Duration::from_millis(100)).await;
            }
        }
    }

    /// Clears the cached leaders after a broker reports that they are outdated.
    pub fn forget_leaders(&mut self) {
        self.leaders.clear();
    }
}
