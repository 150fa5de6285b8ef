//! Asks the transaction coordinator whether partitions belong to a transaction, or has them added (KIP-890).
//!
//! Each coordinator broker gets one request at a time. It contains everything that has arrived since the last response.

use crate::broker_pool::{BrokerPool, User};
use crate::coordinator::transactions::TransactionCoordinators;
use compact_str::CompactString;
use dashmap::DashMap;
use ottla_decisions::metadata::Image;
use ottla_messages::add_partitions_to_txn_request::{AddPartitionsToTxnRequest, AddPartitionsToTxnTransaction};
use ottla_messages::add_partitions_to_txn_response::{AddPartitionsToTxnResponse, AddPartitionsToTxnResult};
use ottla_messages::writer::MAX_STRING_LENGTH;
use ottla_system::locks::DASHMAP_SHARDS;
use ottla_system::outage::Outage;
use ottla_system::{Instant, RuntimeHandle};
use ottla_types::{ErrorCode, NodeId};
use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use tokio::sync::{mpsc, oneshot};
use tracing::warn;

/// Version of AddPartitionsToTxn. Every broker since Apache Kafka 3.8 supports it.
const VERSION: i16 = 5;
/// Maximum number of transactions that wait for one broker. Further requests wait until there is room.
const QUEUE: usize = 256;

type VerificationResult = Result<AddPartitionsToTxnResult, ErrorCode>;

/// One transaction to verify, and where to send the result.
struct Question {
    transaction: AddPartitionsToTxnTransaction,
    requester: oneshot::Sender<VerificationResult>,
}

/// Verifies transactions with their coordinators on this and other brokers.
pub struct TxnVerifier {
    pool: Arc<BrokerPool>,
    transactions: Arc<TransactionCoordinators>,
    runtime: RuntimeHandle,
    /// The queue of the task for each broker. The task starts with the first question for that broker.
    brokers: DashMap<NodeId, mpsc::Sender<Question>>,
}

impl TxnVerifier {
    /// Must be called within a tokio runtime.
    pub fn new(pool: Arc<BrokerPool>, transactions: Arc<TransactionCoordinators>) -> TxnVerifier {
        TxnVerifier {
            pool,
            transactions,
            runtime: RuntimeHandle::current(),
            brokers: DashMap::with_shard_amount(DASHMAP_SHARDS),
        }
    }

    /// Sends one transaction to its coordinator, or calls the coordinator directly if it is on this broker. Fails with
    /// COORDINATOR_NOT_AVAILABLE if there is none, and with NETWORK_EXCEPTION if it cannot be reached.
    pub async fn ask(&self, image: &Image, transaction: AddPartitionsToTxnTransaction) -> VerificationResult {
        let coordinator = self.coordinator(image, &transaction.transactional_id);
        let coordinator = coordinator.ok_or(ErrorCode::CoordinatorNotAvailable)?;
        if coordinator == self.pool.node_id {
            return Ok(self.transactions.add_partitions(image, transaction).await);
        }
        // Replaced invalid UTF-8 can make an id too long to be sent, and the request is shared with other producers.
        if transaction.transactional_id.len() > MAX_STRING_LENGTH {
            return Err(ErrorCode::InvalidProducerIdMapping);
        }
        let (requester, answer) = oneshot::channel();
        let question = Question { transaction, requester };
        let sent = self.questions_to(coordinator).send(question).await;
        sent.map_err(|_| ErrorCode::NetworkException)?;
        answer.await.unwrap_or(Err(ErrorCode::NetworkException))
    }

    /// The leader of the partition of `__transaction_state` that holds this id; `None` if there is no topic or no
    /// leader.
    fn coordinator(&self, image: &Image, transactional_id: &str) -> Option<NodeId> {
        let partition = self.transactions.partition_of(image, transactional_id)?;
        let known = image.topic(self.transactions.topic())?.partition(partition)?;
        (known.leader >= 0).then_some(known.leader)
    }

    /// The queue for a broker. Its task is started at the first call, and keeps one connection to that broker.
    fn questions_to(&self, broker: NodeId) -> mpsc::Sender<Question> {
        let mut new_queue = None;
        let begin = || {
            let (questions, asked) = mpsc::channel(QUEUE);
            new_queue = Some(asked);
            questions
        };
        let questions = self.brokers.entry(broker).or_insert_with(begin).clone();
        // The task starts after the map is unlocked, because `tests/schedules` may switch to another task here.
        if let Some(asked) = new_queue {
            self.runtime.spawn(carry(self.pool.clone(), broker, asked));
        }
        questions
    }
}

/// Sends the requests for one broker. Runs until the last sender is dropped.
async fn carry(pool: Arc<BrokerPool>, broker: NodeId, mut questions: mpsc::Receiver<Question>) {
    let (mut left, mut outage) = (None, None);
    while let Some(first) = match left.take() {
        Some(question) => Some(question),
        None => questions.recv().await,
    } {
        let mut asked = HashMap::from([(first.transaction.transactional_id.clone(), first)]);
        while asked.len() < QUEUE
            && let Ok(question) = questions.try_recv()
        {
            // Results are matched by transactional id, so a request must not contain the same id twice.
            let id = question.transaction.transactional_id.clone();
            if asked.contains_key(&id) {
                left = Some(question);
                break;
            }
            asked.insert(id, question);
        }
        let transactions = asked.values().map(|question| question.transaction.clone());
        let request = AddPartitionsToTxnRequest {
            transactions: transactions.collect(),
            ..AddPartitionsToTxnRequest::default()
        };
        let began = Instant::now();
        let answer = pool.ask(User::TxnVerification, broker, |_| VERSION, &request).await;
        if let Err(error) = &answer {
            // Producers retry, so a coordinator that restarts is no reason for a warning.
            let outage = outage.get_or_insert_with(|| Outage::new(began));
            if outage.note_failure(began, Instant::now()) {
                warn!(
                    "Transactional writes fail, because their coordinator, broker {broker}, does not answer: {error}"
                );
            }
        } else {
            outage = None;
        }
        distribute_response(asked, answer);
    }
}

/// Hands each waiting request its part of the response. Those without a part get an error.
fn distribute_response(mut asked: HashMap<CompactString, Question>, answer: io::Result<AddPartitionsToTxnResponse>) {
    let error = match &answer {
        Err(_) => ErrorCode::NetworkException,
        Ok(answer) => match ErrorCode::from_code(answer.error_code) {
            // It is the broker that lacks permission, not the client, so the client gets another error.
            ErrorCode::ClusterAuthorizationFailed => ErrorCode::InvalidTxnState,
            // For transactions that are missing in the response.
            ErrorCode::None => ErrorCode::UnknownServerError,
            error => error,
        },
    };
    for result in answer.into_iter().flat_map(|answer| answer.results_by_transaction) {
        if let Some(question) = asked.remove(&result.transactional_id) {
            // The client's request may have ended meanwhile.
            let _ = question.requester.send(Ok(result));
        }
    }
    for question in asked.into_values() {
        let _ = question.requester.send(Err(error));
    }
}
