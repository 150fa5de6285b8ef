//! Finds transactions that block `read_committed` consumers: those that their producer keeps open, and hanging ones,
//! which are open in a partition although no coordinator will end them there (KIP-664).
//!
//! A coordinator lists a partition from before the first record until after the marker. So a transaction hangs if it is
//! open both before and after a moment at which no coordinator lists it, whatever its age.

use crate::clients::ClientList;
use crate::cluster::{Cluster, SECOND_LOOK, argument, subject};
use crate::consumers::Consumers;
use crate::finding::{Finding, require_rights};
use crate::mirrors;
use crate::wording::{duration, list};
use ottla_client::client::failure::ClientError;
use ottla_client::client::partitions::TopicPartition;
use ottla_client::client::requests;
use ottla_client::client::responses::ByPartition;
use ottla_messages::describe_transactions_request::DescribeTransactionsRequest;
use ottla_messages::describe_transactions_response::TransactionState;
use ottla_messages::list_transactions_request::ListTransactionsRequest;
use ottla_records::restored::FIRST_RESTORED_PRODUCER_ID;
use ottla_types::{ErrorCode, NodeId, Offset, ProducerId, topics};
use std::collections::{BTreeMap, BTreeSet};

/// The start offsets of open transactions, by partition and producer id.
type OpenTransactions = BTreeMap<(TopicPartition, ProducerId), Offset>;

pub struct Transactions {
    open: OpenTransactions,
    /// What the coordinators know about the producers of `open`.
    states: Vec<TransactionState>,
    hanging: OpenTransactions,
}

impl Transactions {
    /// Returns the last stable offset of a partition, if it has an open transaction.
    pub fn first_open_offset(&self, partition: &TopicPartition) -> Option<Offset> {
        let producers = (partition.clone(), ProducerId::MIN)..=(partition.clone(), ProducerId::MAX);
        self.open.range(producers).map(|(_, offset)| *offset).min()
    }
}

pub async fn gather(cluster: &Cluster) -> Result<Transactions, ClientError> {
    let open = open_transactions(cluster).await?;
    let mut suspects = open.clone();
    // The coordinators of mirrored transactions are in the source.
    let copied = suspects
        .keys()
        .filter(|(_, producer)| *producer >= FIRST_RESTORED_PRODUCER_ID);
    let copied = BTreeSet::from_iter(copied.map(|(partition, _)| partition.topic.as_str()));
    let mirrors = mirrors::sources(cluster, copied.into_iter().collect()).await?;
    suspects.retain(|(partition, _), _| !mirrors.contains_key(&partition.topic));
    let states = remove_coordinated(cluster, &mut suspects).await?;
    if !suspects.is_empty() {
        // A coordinator that was just moving to another broker may have been missed.
        tokio::time::sleep(SECOND_LOOK).await;
        remove_coordinated(cluster, &mut suspects).await?;
        let still_open = open_transactions(cluster).await?;
        suspects.retain(|key, offset| still_open.get(key) == Some(offset));
    }
    if !suspects.is_empty() {
        require_full_view(cluster).await?;
    }
    Ok(Transactions {
        open,
        states,
        hanging: suspects,
    })
}

pub fn check(
    cluster: &Cluster,
    transactions: &Result<Transactions, ClientError>,
    consumers: &Consumers,
    clients: &ClientList,
) -> Vec<Finding> {
    let transactions = match transactions {
        Ok(transactions) => transactions,
        Err(failure) => {
            let rights = "Read on all topics, DescribeConfigs on mirrored ones, and Describe on all transactional ids";
            return vec![Finding::skipped("transactions", rights, failure)];
        }
    };
    let is_old = |state: &&TransactionState| {
        state.transaction_state == "Ongoing" && cluster.now() - state.transaction_start_time_ms >= cluster.grace_ms()
    };
    let old = transactions.states.iter().filter(is_old);
    let blocking = old.map(|state| describe_open(cluster, state, &transactions.open, consumers, clients));
    describe_hanging(cluster, &transactions.hanging)
        .into_iter()
        .chain(blocking)
        .collect()
}

fn describe_hanging(cluster: &Cluster, hanging: &OpenTransactions) -> Option<Finding> {
    let ((first, _), offset) = hanging.first_key_value()?;
    let (topic, index) = (argument("--topic", &first.topic), first.index);
    let finding = Finding::error(
        "hanging transactions",
        "Consumers with read_committed cannot get past them. To abort the first one and discard its records, run:",
        cluster.command(&format!(
            "transactions abort {topic} --partition {index} --start-offset {offset}"
        )),
    );
    let names = hanging
        .iter()
        .map(|((name, producer), offset)| format!("{name} at offset {offset} (producer {producer})"));
    Some(finding.affecting(names))
}

fn describe_open(
    cluster: &Cluster,
    state: &TransactionState,
    open: &OpenTransactions,
    consumers: &Consumers,
    clients: &ClientList,
) -> Finding {
    let id = &state.transactional_id;
    let held = open.iter().filter(|((_, producer), _)| *producer == state.producer_id);
    let held = Vec::from_iter(held.map(|((partition, _), offset)| (partition, *offset)));
    let age_ms = cluster.now() - state.transaction_start_time_ms;
    let mut evidence = format!(
        "It has been open for {} and times out in {}. Consumers with read_committed cannot get past {}.",
        duration(age_ms),
        duration(i64::from(state.transaction_timeout_ms) - age_ms),
        list(
            held.iter()
                .map(|(partition, offset)| format!("offset {offset} of {partition}")),
            3
        )
    );
    // A group that reads uncommitted records has passed the start of the transaction.
    let waiting = consumers.groups.iter().filter(|group| {
        let commits = || {
            held.iter()
                .filter_map(|(partition, start)| Some((group.commits.get(*partition)?, start)))
        };
        group.has_members() && commits().next().is_some() && commits().all(|(commit, start)| commit.offset <= *start)
    });
    let waiting = list(waiting.map(|group| format!("group {}", group.id())), 3);
    if !waiting.is_empty() {
        evidence += &format!(" It blocks {waiting}.");
    }
    let owners = clients.names(|client| client.transactional_ids.contains(id));
    let culprit = if owners.is_empty() {
        String::new()
    } else {
        format!(" of {}", list(owners, 2))
    };
    let advice = "Make the producer commit or abort sooner, or lower its transaction.timeout.ms. To abort the \
                  transaction now and discard its records, run:";
    let command = format!(
        "transactions forceTerminateTransaction {}",
        subject("--transactionalId", id)
    );
    let finding = Finding::warning("long-running transactions", advice, cluster.command(&command));
    finding
        .affecting([format!("transactional id {id}{culprit}")])
        .with_evidence(evidence)
}

/// Asks each broker about the partitions that it leads.
async fn open_transactions(cluster: &Cluster) -> Result<OpenTransactions, ClientError> {
    let request = |id: NodeId| {
        let led = cluster.leaders().filter(|(_, leader)| *leader == id);
        requests::describe_producers(led.map(|(partition, _)| partition))
    };
    let mut open = OpenTransactions::new();
    for (_, answer) in cluster.ask_each(&cluster.reachable, request).await {
        for (name, partition) in answer?.by_partition() {
            // Other errors are normal for a partition that was just created, moved or deleted.
            require_rights(partition.error_code)?;
            let producers = partition.active_producers.iter();
            for producer in producers.filter(|producer| producer.current_txn_start_offset >= 0) {
                open.insert((name.clone(), producer.producer_id), producer.current_txn_start_offset);
            }
        }
    }
    Ok(open)
}

/// Removes the transactions that a coordinator will end, and returns the states of their producers.
async fn remove_coordinated(
    cluster: &Cluster,
    open: &mut OpenTransactions,
) -> Result<Vec<TransactionState>, ClientError> {
    if open.is_empty() {
        return Ok(Vec::new());
    }
    let list = |_| ListTransactionsRequest {
        producer_id_filters: open.keys().map(|(_, producer)| *producer).collect(),
        ..ListTransactionsRequest::default()
    };
    let mut ids = BTreeMap::new();
    for (broker, answer) in cluster.ask_each(&cluster.reachable, list).await {
        let answer = answer?;
        ClientError::check(answer.error_code, None)?;
        let states = answer.transaction_states.into_iter();
        ids.insert(broker, Vec::from_iter(states.map(|state| state.transactional_id)));
    }
    let describe = |broker| DescribeTransactionsRequest {
        transactional_ids: ids.get(&broker).cloned().unwrap_or_default(),
    };
    let mut states = Vec::new();
    for (_, answer) in cluster.ask_each(&cluster.reachable, describe).await {
        states.extend(answer?.transaction_states);
    }
    for state in &states {
        ClientError::check(state.error_code, None)?;
        for topic in &state.topics {
            for index in &topic.partitions {
                open.remove(&(TopicPartition::new(topic.topic.as_str(), *index), state.producer_id));
            }
        }
    }
    Ok(states)
}

/// Fails if a coordinator may have a transaction that it has not shown. Aborting that one would break its atomicity.
async fn require_full_view(cluster: &Cluster) -> Result<(), ClientError> {
    cluster.require_all_topics().await?;
    let mut coordinators = cluster
        .partitions()
        .filter(|(topic, _)| *topic == topics::TRANSACTION_STATE);
    if cluster.reachable.len() < cluster.brokers.len() || coordinators.any(|(_, partition)| partition.leader_id < 0) {
        return Err(ClientError::general("Some transaction coordinators are not available."));
    }
    // Lists silently leave out what the user may not describe.
    match cluster.diagnostics.values().next() {
        Some(broker) if broker.shows_all_transactions => Ok(()),
        Some(_) => Err(ErrorCode::TransactionalIdAuthorizationFailed.into()),
        // A Kafka broker rejects only a request that names an id.
        None => {
            let transactional_ids = vec!["any-transactional-id".into()];
            let answer = cluster.ask(&DescribeTransactionsRequest { transactional_ids }).await?;
            answer
                .transaction_states
                .iter()
                .try_for_each(|state| require_rights(state.error_code))
        }
    }
}
