//! The keeper, a background task of a producer. It sends all requests other than Produce: for metadata, for the
//! producer id, and for transactions. It also starts one sender for each broker.

use crate::client::Client;
use crate::client::diagnostics::check_patience;
use crate::client::failure::ClientError;
use crate::client::producer::queue::{Batch, Identity, Queue};
use crate::client::producer::sender::Sender;
use crate::client::producer::transaction::coordinator;
use crate::client::producer::{Delivery, Shared, transaction};
use ottla_messages::Message;
use ottla_messages::init_producer_id_request::InitProducerIdRequest;
use ottla_system::{Instant, Tasks};
use ottla_types::ErrorCode;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

/// Time between two checks for expired records.
const TICK: Duration = Duration::from_millis(100);

/// The keeper's loop. It runs until the task is cancelled.
pub(super) async fn keep(shared: Arc<Shared>, mut client: Client) {
    let mut senders = Tasks::new();
    let mut learned: Option<Instant> = None;
    let mut was_refused = false;
    loop {
        let (identify, wanted) = {
            let mut state = shared.state.lock();
            state.renew();
            let unknown = state.topics.values().any(|topic| topic.is_unknown());
            let leaderless = state.lacks_leader();
            let old = learned.is_some_and(|at| at.elapsed() > shared.settings.metadata_max_age);
            // Missing metadata is asked for at most once per retry backoff.
            let recent = learned.is_some_and(|at| at.elapsed() < shared.settings.retry_backoff);
            // After a final error, only new records cause another request for a producer id.
            let has_work = if was_refused {
                !state.is_empty()
            } else {
                !state.topics.is_empty()
            };
            let identify = shared.settings.idempotent && state.identity.is_none() && has_work;
            (identify, (unknown || leaderless || state.stale || old) && !recent)
        };
        if wanted {
            learn(&shared, &mut client, &mut senders).await;
            learned = Some(Instant::now());
        }
        if identify {
            was_refused = note_identity(&shared, introduce(&shared, &mut client).await);
        }
        if let Some(id) = &shared.settings.transactional_id {
            transaction::advance(&shared, &mut client, id).await;
        }
        shared.changed.notify_waiters();
        // Continue after a request, or after this time without one.
        let _ = timeout(TICK, shared.asked.notified()).await;
    }
}

/// Expires batches that could not be delivered in time, also while the keeper has no other work. Never returns.
pub(super) async fn expire(shared: Arc<Shared>) {
    loop {
        sleep(TICK).await;
        if give_up_expired(&shared) {
            shared.asked.notify_one();
            shared.changed.notify_waiters();
        }
    }
}

/// Updates the metadata of all topics that the producer has used. After a failure the old metadata stays.
async fn learn(shared: &Arc<Shared>, client: &mut Client, senders: &mut Tasks<()>) {
    let (topics, was_stale) = {
        let mut state = shared.state.lock();
        (state.topics.keys().cloned().collect(), std::mem::take(&mut state.stale))
    };
    let response = client.metadata("metadata", Some(topics), true).await;
    let mut state = shared.state.lock();
    let response = match response {
        Ok(response) => response,
        // Waiting does not help against a wrong password or address, so the next `send` reports it.
        Err(failure)
            if failure.code == ErrorCode::SaslAuthenticationFailed || check_patience(client.settings()).is_err() =>
        {
            let unknown = state.topics.values_mut().filter(|topic| topic.is_unknown());
            return unknown.for_each(|topic| topic.failure = Some(failure.clone()));
        }
        Err(_) => return,
    };
    let mut has_news = false;
    for topic in &response.topics {
        has_news |= state.learn(topic);
    }
    if was_stale && !has_news {
        client.prefer_another_broker();
    }
    for (broker, address) in client.known() {
        state.addresses.insert(*broker, address.clone());
        if state.senders.contains_key(broker) {
            continue;
        }
        let wake = Arc::new(Notify::new());
        state.senders.insert(*broker, Arc::clone(&wake));
        let sender = Sender {
            shared: Arc::clone(shared),
            broker: *broker,
            wake,
            throttled_until: Instant::now(),
        };
        senders.spawn(sender.run());
    }
    state.wake_senders();
}

/// Gets a producer id and epoch. With a transactional id, this also fences earlier producers with that id.
async fn introduce(shared: &Shared, client: &mut Client) -> Result<Identity, ClientError> {
    let settings = &shared.settings;
    let timeout = match &settings.transactional_id {
        Some(_) => settings.transaction_timeout.as_millis(),
        // Without a transactional id, the broker ignores the timeout.
        None => u128::MAX,
    };
    let request = InitProducerIdRequest {
        transactional_id: settings.transactional_id.clone(),
        transaction_timeout_ms: i32::try_from(timeout).unwrap_or(i32::MAX),
        ..InitProducerIdRequest::default()
    };
    let response = match &settings.transactional_id {
        Some(id) => {
            let node = coordinator(client, id).await?;
            let last = InitProducerIdRequest::LAST_VERSION;
            client.ask_leader(last, "initProducerId", node, &request).await?
        }
        None => client.admin(&request).await?,
    };
    ClientError::check(response.error_code, None)?;
    Ok((response.producer_id, response.producer_epoch))
}

/// Takes the result of InitProducerId. A final error, such as a missing permission, fails the waiting batches and the
/// transaction. Returns whether there was such an error.
fn note_identity(shared: &Shared, result: Result<Identity, ClientError>) -> bool {
    match result {
        Ok(identity) => {
            let mut state = shared.state.lock();
            state.identity = Some(identity);
            state.wake_senders();
            false
        }
        Err(failure) if failure.code.is_retriable() => false,
        Err(failure) => {
            if shared.settings.transactional_id.is_some() {
                shared.state.lock().fatal_error = Some(failure.clone());
            }
            // The time lies ahead, so that it also covers a batch that was begun in this instant.
            give_up(shared, Instant::now() + TICK, |_, _| failure.clone());
            true
        }
    }
}

/// Fails batches that were not delivered in time. Returns whether there were any.
fn give_up_expired(shared: &Shared) -> bool {
    let time_limit = shared.settings.delivery_timeout;
    let Some(before) = Instant::now().checked_sub(time_limit) else {
        return false;
    };
    give_up(shared, before, |queue, batch| {
        let (topic, partition) = (&queue.topic, queue.partition);
        let count = batch.marks.len();
        let waited = time_limit.as_millis();
        let message =
            format!("Expiring {count} record(s) for {topic}-{partition}:{waited} ms has passed since batch creation");
        ClientError::new(ErrorCode::RequestTimedOut, message)
    })
}

/// Fails the waiting batches that were begun before this time. Returns whether there were any.
fn give_up(shared: &Shared, before: Instant, why: impl Fn(&Queue, &Batch) -> ClientError) -> bool {
    let mut expired = Vec::new();
    let mut state = shared.state.lock();
    for (index, queue) in state.queues.iter_mut().enumerate() {
        for batch in queue.expired(before) {
            let failure = why(queue, &batch);
            expired.push((index, queue.topic.clone(), queue.partition, batch, failure));
        }
    }
    for (index, _, _, batch, failure) in &expired {
        state.lose(*index, batch, failure, shared.settings.transactional_id.is_some());
    }
    // The application's callback must not run under the lock.
    drop(state);
    let is_any = !expired.is_empty();
    for (_, topic, partition, batch, failure) in expired {
        (shared.on_delivery)(&Delivery {
            topic: &topic,
            partition,
            marks: &batch.marks,
            outcome: Err(failure),
        });
        shared.state.lock().forget(&batch);
    }
    is_any
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::producer::settings::ProducerSettings;
    use crate::client::producer::{Outgoing, Producer};
    use ottla_config::Properties;
    use ottla_messages::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};

    #[tokio::test]
    async fn only_a_final_error_of_init_producer_id_fails_records_and_the_commit() {
        let properties = Properties::from([("transactional.id".to_owned(), "t".to_owned())]);
        let (report, reports) = std::sync::mpsc::channel();
        let producer = Producer::start(
            ProducerSettings::new("127.0.0.1:1", &properties).unwrap(),
            Box::new(move |delivery| report.send(delivery.outcome.clone()).unwrap()),
        );
        let shared = &producer.shared;
        shared.state.lock().topics.entry("a".into()).or_default();
        shared.state.lock().learn(&MetadataResponseTopic {
            name: Some("a".into()),
            partitions: vec![MetadataResponsePartition::default()],
            ..Default::default()
        });
        let record = Outgoing {
            topic: "a",
            partition: None,
            timestamp: 0,
            key: None,
            value: None,
            headers: &[],
            mark: 0,
        };
        producer.send(&record).await.unwrap();

        let loading = ClientError::new(ErrorCode::CoordinatorLoadInProgress, "loading");
        assert!(!note_identity(shared, Err(loading)));
        assert!(reports.try_recv().is_err());

        let denied = ClientError::new(ErrorCode::TransactionalIdAuthorizationFailed, "denied");
        assert!(note_identity(shared, Err(denied.clone())));
        assert_eq!(reports.try_recv(), Ok(Err(denied.clone())));
        assert_eq!(producer.commit().await, Err(denied));
    }
}
