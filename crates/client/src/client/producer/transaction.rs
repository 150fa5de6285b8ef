//! Transactions of a producer. It adds each partition to the transaction before it sends records there, and commits at
//! the end.
//!
//! The keeper sends the requests; the application only sets `is_ending` and waits. There is no abort: after an error
//! the transaction stays open until the coordinator aborts it.

use crate::client::Client;
use crate::client::coordinators::CoordinatorKey;
use crate::client::failure::ClientError;
use crate::client::producer::queue::Identity;
use crate::client::producer::{Producer, Shared};
use compact_str::CompactString;
use ottla_messages::add_partitions_to_txn_request::{AddPartitionsToTxnRequest, AddPartitionsToTxnTopic};
use ottla_messages::end_txn_request::EndTxnRequest;
use ottla_types::NodeId;

/// Last versions of AddPartitionsToTxn and EndTxn before KIP-890. With later versions, the end of a transaction changes
/// the producer epoch.
const NEWEST_ADD: i16 = 3;
const NEWEST_END: i16 = 4;

impl Producer {
    /// Commits the current transaction. It contains all records since the last commit. Either all of them become
    /// visible, or none.
    pub async fn commit(&self) -> Result<(), ClientError> {
        // Every record must have its result first. A lost one spoils the transaction.
        self.flush().await;
        {
            // If no partition was added, the coordinator knows no transaction, and there may be no producer id either.
            let mut state = self.shared.state.lock();
            state.is_ending = state.fatal_error.is_none() && state.queues.iter().any(|queue| queue.is_enlisted);
        }
        loop {
            let changed = self.shared.changed.notified();
            self.shared.asked.notify_one();
            {
                let state = self.shared.state.lock();
                if let Some(failure) = &state.fatal_error {
                    return Err(failure.clone());
                }
                if !state.is_ending {
                    return Ok(());
                }
            }
            changed.await;
        }
    }
}

/// One attempt to find the transaction coordinator.
pub async fn coordinator(client: &mut Client, id: &str) -> Result<NodeId, ClientError> {
    client
        .find_coordinator("findCoordinator", CoordinatorKey::Transactions(id))
        .await
}

/// Takes the next step of the transaction: commits it if that was requested, or adds partitions with waiting records to
/// it.
pub(super) async fn advance(shared: &Shared, client: &mut Client, id: &CompactString) {
    let (identity, is_ending, new) = {
        let state = shared.state.lock();
        (state.identity, state.is_ending, state.not_in_transaction())
    };
    let Some(identity) = identity else { return };
    let done = match is_ending {
        true => end(shared, client, id, identity).await,
        false if new.is_empty() => return,
        false => add_partitions(shared, client, id, identity, new).await,
    };
    // Temporary errors are retried in the next round.
    if let Err(failure) = done
        && !failure.code.is_retriable()
    {
        shared.state.lock().fatal_error = Some(failure);
    }
}

/// Commits with EndTxn.
async fn end(shared: &Shared, client: &mut Client, id: &CompactString, identity: Identity) -> Result<(), ClientError> {
    let request = EndTxnRequest {
        transactional_id: id.clone(),
        producer_id: identity.0,
        producer_epoch: identity.1,
        committed: true,
    };
    let node = coordinator(client, id).await?;
    let answer = client.ask_leader(NEWEST_END, "endTxn", node, &request).await?;
    ClientError::check(answer.error_code, None)?;
    let mut state = shared.state.lock();
    state.queues.iter_mut().for_each(|queue| queue.is_enlisted = false);
    state.is_ending = false;
    Ok(())
}

/// Adds partitions to the transaction with AddPartitionsToTxn. Only then do the senders take their batches.
async fn add_partitions(
    shared: &Shared,
    client: &mut Client,
    id: &CompactString,
    identity: Identity,
    new: Vec<(CompactString, i32)>,
) -> Result<(), ClientError> {
    let mut topics: Vec<AddPartitionsToTxnTopic> = Vec::new();
    for (name, partition) in &new {
        match topics.iter_mut().find(|topic| topic.name == *name) {
            Some(topic) => topic.partitions.push(*partition),
            None => topics.push(AddPartitionsToTxnTopic {
                name: name.clone(),
                partitions: vec![*partition],
            }),
        }
    }
    let request = AddPartitionsToTxnRequest {
        v3_and_below_transactional_id: id.clone(),
        v3_and_below_producer_id: identity.0,
        v3_and_below_producer_epoch: identity.1,
        v3_and_below_topics: topics,
        ..AddPartitionsToTxnRequest::default()
    };
    let node = coordinator(client, id).await?;
    let answer = client
        .ask_leader(NEWEST_ADD, "addPartitionsToTxn", node, &request)
        .await?;
    for topic in &answer.results_by_topic_v3_and_below {
        for partition in &topic.results_by_partition {
            ClientError::check(partition.partition_error_code, None)?;
        }
    }
    let mut state = shared.state.lock();
    for queue in &mut state.queues {
        queue.is_enlisted |= new
            .iter()
            .any(|(name, index)| *name == queue.topic && *index == queue.partition);
    }
    state.wake_senders();
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::producer::settings::ProducerSettings;
    use ottla_config::Properties;
    use std::time::Duration;
    use tokio::time::timeout;

    #[tokio::test]
    async fn a_commit_without_records_needs_no_broker() {
        let properties = Properties::from([("transactional.id".to_owned(), "t".to_owned())]);
        let producer = Producer::start(
            ProducerSettings::new("127.0.0.1:1", &properties).unwrap(),
            Box::new(|_| {}),
        );
        assert_eq!(timeout(Duration::from_secs(10), producer.commit()).await, Ok(Ok(())));
    }
}
