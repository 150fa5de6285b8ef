//! The transaction coordinators on this broker: finds the one for a transactional id, and adds partitions to
//! transactions.
//!
//! A transactional id belongs to one partition of `__transaction_state`, chosen by its hash. The broker that leads that
//! partition coordinates its transactions.

use crate::coordinator::runtime::Linger;
use crate::coordinator::topic::{Host, Topic, Tuning};
use crate::events;
use crate::quorum::observer::Published;
use compact_str::CompactString;
use ottla_decisions::metadata;
use ottla_decisions::metadata::{Changes, Image};
use ottla_decisions::transaction::{
    Command, ExpectedOutcome, Filter, Listed, OWN_EPOCHS, OpenTransaction, Reply, Timer, Transactions,
};
use ottla_messages::add_partitions_to_txn_request::{AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction};
use ottla_messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopicResult,
};
use ottla_records::compress::Compression;
use ottla_types::clock::milliseconds;
use ottla_types::rules::{Rule, is_switched_on};
use ottla_types::topics::TRANSACTION_STATE;
use ottla_types::{ErrorCode, LeaderEpoch, NodeId, PartitionId, ProducerId, Timestamp};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Transaction coordinators have no background tasks so far.
const MAX_JOBS: usize = 1;

/// All transaction coordinators of this broker.
pub struct TransactionCoordinators {
    topic: Topic<Transactions>,
    published: Arc<Published>,
    /// While set, requests of producers are refused. See `Hanging::find`.
    holds_back: AtomicBool,
    /// Whether the check for hanging transactions may still call `expected_outcome`.
    needs_endings: Arc<AtomicBool>,
}

impl TransactionCoordinators {
    /// Must be called within a tokio runtime.
    pub fn new(host: &Host) -> TransactionCoordinators {
        let config = (host.config)();
        let tuning = Tuning {
            compression: Compression::NONE,
            linger: Linger::WhileBusy,
            timeout: milliseconds(config.request_timeout_ms()),
            jobs: MAX_JOBS,
            load_bytes: config
                .values()
                .int("transaction.state.log.load.buffer.size")
                .unsigned_abs(),
        };
        let needs_endings = Arc::new(AtomicBool::new(true));
        let are_needed = needs_endings.clone();
        let machine = move || {
            if are_needed.load(Ordering::Acquire) {
                Transactions::new()
            } else {
                Transactions::without_endings()
            }
        };
        TransactionCoordinators {
            topic: Topic::new(TRANSACTION_STATE, machine, host, tuning, events::transactions::log),
            needs_endings,
            published: host.published.clone(),
            holds_back: AtomicBool::new(false),
        }
    }

    pub fn node_id(&self) -> NodeId {
        self.topic.node_id
    }

    /// While this is set, `run` and `ask` fail with COORDINATOR_LOAD_IN_PROGRESS. `expected_outcome` still works,
    /// because the check for hanging transactions needs it.
    pub(super) fn hold_back(&self, holds_back: bool) {
        self.holds_back.store(holds_back, Ordering::Release);
    }

    /// Call this once `expected_outcome` is not needed any more. Coordinators that are loaded from now on save the
    /// memory for it.
    pub(super) fn skip_endings(&self) {
        self.needs_endings.store(false, Ordering::Release);
    }

    /// Like `skip_endings`, but also frees that memory in the present coordinators. Returns `false` if one is still
    /// loading.
    pub(super) async fn forget_endings(&self) -> bool {
        self.skip_endings();
        let answers = self.topic.coordinators.run_all(|| Command::ForgetEndings).await;
        !answers
            .iter()
            .any(|answer| matches!(answer, Err(ErrorCode::CoordinatorLoadInProgress)))
    }

    pub fn topic(&self) -> &'static str {
        TRANSACTION_STATE
    }

    /// The partition of `__transaction_state` that holds a transactional id; `None` if the topic does not exist.
    pub fn partition_of(&self, image: &Image, transactional_id: &str) -> Option<PartitionId> {
        self.topic.partition_of(image, transactional_id)
    }

    /// Passes a command to the coordinator of a transactional id. While hanging transactions are checked after a start,
    /// this fails with COORDINATOR_LOAD_IN_PROGRESS, which producers retry.
    pub async fn run(&self, image: &Image, transactional_id: &str, command: Command) -> Result<Reply, ErrorCode> {
        if self.holds_back.load(Ordering::Acquire) {
            return Err(ErrorCode::CoordinatorLoadInProgress);
        }
        self.topic.run(image, transactional_id, command).await
    }

    /// Passes a command to the coordinator of this partition. Returns its leader epoch, too.
    pub async fn ask(&self, partition: PartitionId, command: Command) -> Result<(LeaderEpoch, Reply), ErrorCode> {
        // The marker for the transaction that is open now would also end an earlier one whose marker was lost.
        if self.holds_back.load(Ordering::Acquire) {
            return Err(ErrorCode::CoordinatorLoadInProgress);
        }
        // A marker with the epoch of a later coordinator would not be fenced, and could end the producer's next
        // transaction.
        self.topic.coordinators.run_with_epoch(partition, command).await
    }

    /// Adds partitions to a transaction, or only verifies that they belong to it. Called for brokers that ask on behalf
    /// of producers with transaction version 2, where each transaction has its own epoch.
    pub async fn add_partitions(
        &self,
        image: &Image,
        transaction: AddPartitionsToTxnTransaction,
    ) -> AddPartitionsToTxnResult {
        self.add_partitions_as(image, transaction, OWN_EPOCHS).await
    }

    /// Like `add_partitions`, for any transaction version.
    pub async fn add_partitions_as(
        &self,
        image: &Image,
        transaction: AddPartitionsToTxnTransaction,
        version: i16,
    ) -> AddPartitionsToTxnResult {
        let id = transaction.transactional_id.clone();
        let topics = transaction.topics.clone();
        let errors = if id.is_empty() {
            Err(ErrorCode::InvalidRequest)
        } else {
            // Markers are routed by the newest image. If a topic is already deleted there, it would get none, although
            // a new topic of that name may exist and take the records.
            let newest = is_switched_on(Rule::CheckNewestImage).then(|| self.published.newest());
            match partition_errors(newest.as_deref().unwrap_or(image), &topics, |_| false) {
                Some(errors) => Ok(errors),
                None => self.add_or_verify(image, transaction, version).await,
            }
        };
        result(id, topics, errors)
    }

    /// Has the coordinator add or verify the partitions. Returns an error code for each, or one error for all.
    async fn add_or_verify(
        &self,
        image: &Image,
        transaction: AddPartitionsToTxnTransaction,
        version: i16,
    ) -> Result<Vec<ErrorCode>, ErrorCode> {
        let id = transaction.transactional_id.clone();
        match self
            .run(image, &id, Command::AddPartitions(transaction, version))
            .await?
        {
            Reply::Partitions(errors) => errors,
            _ => Err(ErrorCode::UnknownServerError),
        }
    }

    /// The start time, transactional id and producer id of the `max` oldest transactions that are not complete.
    pub fn oldest(&self, max: usize) -> BTreeSet<(Timestamp, CompactString, ProducerId)> {
        let mut oldest = BTreeSet::new();
        self.topic.coordinators.inspect_all(|_, transactions| {
            // An abort that only fences a producer has no start time.
            for (id, producer, started) in transactions.under_way().filter(|(_, _, started)| *started >= 0) {
                oldest.insert((started, id.clone(), producer));
                if oldest.len() > max {
                    oldest.pop_last();
                }
            }
        });
        oldest
    }

    /// Passes all transactional ids that this broker coordinates and that match the filter to `show`, in parts.
    pub async fn list(&self, filter: Arc<Filter>, mut show: impl FnMut(Listed)) -> Result<(), ErrorCode> {
        let coordinators = &self.topic.coordinators;
        for partition in coordinators.partitions() {
            let mut from = Some(CompactString::default());
            while let Some(next) = from.take() {
                match coordinators.run(partition, Command::List(filter.clone(), next)).await {
                    Ok(Reply::Listed(mut listed)) => {
                        from = listed.next.take();
                        show(listed);
                    }
                    // Another broker leads this partition now.
                    Ok(_) | Err(ErrorCode::NotCoordinator) => {}
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(())
    }

    /// How a transaction that is open in a partition will end. Fails if its coordinator may be on another broker or is
    /// still loading.
    pub async fn expected_outcome(
        &self,
        image: &Image,
        unended: &OpenTransaction,
    ) -> Result<ExpectedOutcome, ErrorCode> {
        // A log knows only the producer id, which does not tell the partition of the coordinator. So all coordinators
        // are asked.
        let command = || Command::Fate(unended.clone());
        let answers = self.topic.coordinators.run_all(command).await;
        let mut lacks_answers = false;
        for answer in &answers {
            match answer {
                Ok(Reply::Fate(ExpectedOutcome::Unknown)) => {}
                Ok(Reply::Fate(expected_outcome)) => return Ok(*expected_outcome),
                Ok(_) | Err(_) => lacks_answers = true,
            }
        }
        let topic = image.topic(TRANSACTION_STATE);
        let partitions = topic.map(|known| known.partitions().clone()).unwrap_or_default();
        let own = self.node_id();
        // After a power failure, any replica may be elected, even one that is not eligible any more.
        let may_come = |known: &&Arc<metadata::Partition>| {
            let is_online = topic.is_some_and(|topic| self.topic.replicas.has(topic.id, known.index));
            is_online && (known.leader == own || known.leader < 0)
        };
        if lacks_answers || answers.len() < partitions.iter().filter(may_come).count() {
            return Err(ErrorCode::CoordinatorLoadInProgress);
        }
        let are_all_here = answers.len() == partitions.len();
        // The transaction is unknown only if every coordinator of the cluster has been asked.
        if are_all_here {
            Ok(ExpectedOutcome::Unknown)
        } else {
            Err(ErrorCode::NotCoordinator)
        }
    }

    /// Starts and stops coordinators after a change of the partition leaders.
    pub fn follow(&self, image: &Image, changes: &Changes) {
        self.topic.follow(image, changes);
    }

    /// Lets time pass for open transactions, and removes expired transactional ids. A transaction whose timeout is over
    /// is aborted now, without the `grace_ms` that its timer includes.
    pub async fn advance(&self, by_ms: i64, grace_ms: i64) {
        let left = |timer: &Timer, left: i64| match timer {
            Timer::Timeout(_) if left - by_ms > grace_ms => left - by_ms,
            _ => 0,
        };
        self.topic.coordinators.move_timers(left).await;
    }

    /// Stops all coordinators; waiting requests get an error.
    pub fn stop(&self) {
        self.topic.coordinators.resign_all();
    }
}

/// The response if a topic does not exist or the client may not write to it; `None` if there is no objection.
pub fn refused(
    image: &Image,
    transaction: &AddPartitionsToTxnTransaction,
    is_forbidden: impl Fn(&AddPartitionsToTxnTopic) -> bool,
) -> Option<AddPartitionsToTxnResult> {
    let errors = partition_errors(image, &transaction.topics, is_forbidden)?;
    Some(result(
        transaction.transactional_id.clone(),
        transaction.topics.clone(),
        Ok(errors),
    ))
}

/// A response with the same error for all partitions.
pub fn failed(transaction: AddPartitionsToTxnTransaction, error: ErrorCode) -> AddPartitionsToTxnResult {
    result(transaction.transactional_id, transaction.topics, Err(error))
}

/// Errors for all partitions if any of them is refused, because then none is added. `None` if there is no objection.
fn partition_errors(
    image: &Image,
    topics: &[AddPartitionsToTxnTopic],
    is_forbidden: impl Fn(&AddPartitionsToTxnTopic) -> bool,
) -> Option<Vec<ErrorCode>> {
    let mut errors = Vec::new();
    for topic in topics {
        let known = image.topic(&topic.name);
        let is_forbidden = is_forbidden(topic);
        errors.extend(topic.partitions.iter().map(|index| {
            let exists = known.is_some_and(|known| known.partition(*index).is_some());
            if is_forbidden {
                ErrorCode::TopicAuthorizationFailed
            } else if exists {
                ErrorCode::OperationNotAttempted
            } else {
                ErrorCode::UnknownTopicOrPartition
            }
        }));
    }
    let stands = |error: &ErrorCode| *error != ErrorCode::OperationNotAttempted;
    errors.iter().any(stands).then_some(errors)
}

/// Builds the response: an error code for each partition in the order of the request, or one error for all.
fn result(
    transactional_id: CompactString,
    topics: Vec<AddPartitionsToTxnTopic>,
    errors: Result<Vec<ErrorCode>, ErrorCode>,
) -> AddPartitionsToTxnResult {
    let mut errors = errors.map(Vec::into_iter);
    let mut next = |partition_index| AddPartitionsToTxnPartitionResult {
        partition_index,
        partition_error_code: match &mut errors {
            Ok(errors) => errors.next().unwrap_or(ErrorCode::UnknownServerError).code(),
            Err(error) => error.code(),
        },
    };
    let topic_results = topics.into_iter().map(|topic| AddPartitionsToTxnTopicResult {
        name: topic.name,
        results_by_partition: topic.partitions.into_iter().map(&mut next).collect(),
    });
    AddPartitionsToTxnResult {
        transactional_id,
        topic_results: topic_results.collect(),
    }
}
