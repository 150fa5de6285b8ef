//! Sends one kind of request to the leaders of many partitions, to all brokers at the same time.

use ottla_client::client::failure::ClientError;
use ottla_client::client::partitions::{TopicPartition, leaders_in};
use ottla_client::client::{BACKOFF, Client};
use ottla_messages::Request;
use ottla_system::{Instant, Tasks};
use ottla_types::{ErrorCode, NodeId};
use std::collections::{BTreeMap, BTreeSet};
use tokio::time::sleep;

/// The error of a partition that did not fit into a response.
pub(crate) const NO_ROOM: ErrorCode = ErrorCode::ThrottlingQuotaExceeded;

pub type Results<T> = BTreeMap<TopicPartition, Result<T, ClientError>>;

/// What is asked about one partition. Repeating it does no harm.
pub trait Call: Sized {
    type Request: Request<Answer: Send> + Send + Sync + 'static;
    type Output;
    /// The highest version to use.
    const VERSION: i16;

    /// `calls` are sorted, and there is at least one.
    fn request(calls: &[(&TopicPartition, &Self)]) -> Self::Request;
    fn read(response: <Self::Request as Request>::Answer, calls: &[(&TopicPartition, &Self)]) -> Results<Self::Output>;
}

/// A client of one cluster that remembers the leaders until they fail.
pub struct Leaders {
    pub client: Client,
    known: BTreeMap<TopicPartition, NodeId>,
    /// A client sends one request at a time, so each broker has its own.
    of_broker: BTreeMap<NodeId, Client>,
}

impl Leaders {
    pub fn new(client: Client) -> Leaders {
        Leaders {
            client,
            known: BTreeMap::new(),
            of_broker: BTreeMap::new(),
        }
    }

    /// Like `ask`, for one partition. An error names it.
    pub async fn ask_one<C: Call>(&mut self, partition: &TopicPartition, call: C) -> Result<C::Output, ClientError> {
        let result = self.ask([(partition.clone(), call)].into()).await.remove(partition);
        let result = result.unwrap_or_else(|| Err(ClientError::lost()));
        result.map_err(|failure| ClientError::new(failure.code, format!("{partition}: {failure}")))
    }

    /// Repeats the calls that fail for a moment, until the client's timeout.
    pub async fn ask<C: Call>(&mut self, mut calls: BTreeMap<TopicPartition, C>) -> Results<C::Output> {
        let until = Instant::now() + self.client.timeout();
        let mut results = Results::new();
        loop {
            let before = calls.len();
            for (partition, result) in self.attempt(&calls).await {
                if !result.as_ref().is_err_and(is_temporary) {
                    calls.remove(&partition);
                }
                results.insert(partition, result);
            }
            if calls.is_empty() || (calls.len() == before && Instant::now() >= until) {
                return results;
            }
            if calls.len() == before {
                sleep(BACKOFF).await;
            }
        }
    }

    /// Asks once. Each partition gets a result.
    pub async fn attempt<C: Call>(&mut self, calls: &BTreeMap<TopicPartition, C>) -> Results<C::Output> {
        let unknown = calls.keys().filter(|partition| !self.known.contains_key(partition));
        let failures = self
            .look_up(unknown.map(|partition| partition.topic.as_str()).collect())
            .await;
        let mut by_leader: BTreeMap<NodeId, Vec<_>> = BTreeMap::new();
        let mut results = Results::new();
        for (partition, call) in calls {
            if let Some(leader) = self.known.get(partition) {
                by_leader.entry(*leader).or_default().push((partition, call));
            } else {
                let failure = failures.get(&partition.topic).cloned();
                results.insert(
                    partition.clone(),
                    Err(failure.unwrap_or_else(|| ClientError::from(ErrorCode::LeaderNotAvailable))),
                );
            }
        }
        let mut tasks = Tasks::new();
        for (&leader, calls) in &by_leader {
            let mut client = self.of_broker.remove(&leader).unwrap_or_else(|| self.client.another());
            let request = C::request(calls);
            tasks.spawn(async move {
                let response = client.ask_leader(C::VERSION, "mirror", leader, &request).await;
                (leader, client, response)
            });
        }
        while let Some(joined) = tasks.join_next().await {
            let Ok((leader, client, response)) = joined else {
                continue;
            };
            match response {
                Ok(response) => {
                    self.of_broker.insert(leader, client);
                    results.extend(C::read(response, &by_leader[&leader]));
                }
                Err(failure) => {
                    let partitions = by_leader[&leader].iter();
                    results.extend(partitions.map(|(partition, _)| ((*partition).clone(), Err(failure.clone()))));
                }
            }
        }
        results.retain(|partition, _| calls.contains_key(partition));
        for partition in calls.keys() {
            let result = results
                .entry(partition.clone())
                .or_insert_with(|| Err(ClientError::lost()));
            if result.as_ref().is_err_and(|failure| failure.code != NO_ROOM) {
                self.known.remove(partition);
            }
        }
        results
    }

    /// Returns the errors by topic.
    async fn look_up(&mut self, topics: BTreeSet<&str>) -> BTreeMap<String, ClientError> {
        let mut failures = BTreeMap::new();
        if topics.is_empty() {
            return failures;
        }
        let metadata = match self.client.topics("describeTopics", Some(&topics)).await {
            Ok(metadata) => metadata,
            Err(failure) => {
                return topics
                    .into_iter()
                    .map(|topic| (topic.into(), failure.clone()))
                    .collect();
            }
        };
        self.known
            .extend(leaders_in(&metadata.topics).filter_map(|(partition, leader)| Some((partition, leader?))));
        for topic in metadata.topics {
            let name = topic.name.unwrap_or_default();
            failures.extend(
                ClientError::check(topic.error_code, None)
                    .err()
                    .map(|failure| (name.into(), failure)),
            );
        }
        failures
    }
}

/// Whether a later attempt may work. A corrupt batch would be sent again as it is.
fn is_temporary(failure: &ClientError) -> bool {
    failure.code.is_retriable_except(&[ErrorCode::CorruptMessage])
}

/// Fails with the first error, and names its partition.
pub(crate) fn all_of<T>(results: Results<T>) -> Result<BTreeMap<TopicPartition, T>, ClientError> {
    let named = results.into_iter().map(|(partition, result)| match result {
        Ok(output) => Ok((partition, output)),
        Err(failure) => Err(ClientError::new(failure.code, format!("{partition}: {failure}"))),
    });
    named.collect()
}
