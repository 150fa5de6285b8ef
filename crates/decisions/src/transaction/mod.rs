//! The transaction coordinator: the transactional ids in one partition of `__transaction_state`.
//!
//! This state machine does not send any markers. A separate task, the messenger, asks it for markers with
//! `Command::Due`, sends them to the partition leaders, and reports the results with `Command::MarkersWritten`. A
//! marker is handed out only after the outcome of its transaction is committed.
//!
//! A transaction is a two-phase commit. The producer registers each partition before it writes there (`producers.rs`).
//! EndTxn stores the outcome in this coordinator's log, which makes it final (`end_txn.rs`). Then every partition gets
//! a commit or abort marker (`delivery.rs`), and the transaction is stored as complete. Begin with `transaction.rs`,
//! which has these changes of state.

mod context;
pub mod delivery;
mod describe;
mod end_txn;
mod expiry;
mod hanging;
mod outcomes;
mod producers;
pub(crate) mod records;
mod state;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
#[expect(clippy::module_inception, reason = "one of the transactions in this module")]
mod transaction;
mod transactions;

use compact_str::CompactString;
use ottla_messages::add_partitions_to_txn_request::AddPartitionsToTxnTransaction;
use ottla_messages::describe_transactions_response::TransactionState;
use ottla_types::{ErrorCode, PartitionId, ProducerId, Timestamp};
use std::collections::HashSet;
use std::sync::Arc;

pub use hanging::{ExpectedOutcome, OpenTransaction};
pub use state::TransactionStatus;
pub use transaction::{NO_EPOCH, NO_TIMEOUT, OWN_EPOCHS, Producer, SHARED_EPOCH};
pub use transactions::{Timer, Transactions};

/// A transaction that the coordinator aborts, because it has been open for longer than its timeout.
#[derive(Clone, Debug, PartialEq)]
pub struct TimedOut {
    pub transactional_id: CompactString,
    pub producer: Producer,
    pub timeout_ms: i32,
    pub open_ms: i64,
    pub partitions: transaction::Partitions,
}

/// A request to the transaction coordinator.
pub enum Command {
    Begin(Begin),
    /// AddPartitionsToTxn, with the client's `transaction.version`. The first partition begins a transaction.
    AddPartitions(AddPartitionsToTxnTransaction, i16),
    End(End),
    /// DescribeTransactions for one transactional id.
    Describe(CompactString),
    /// One page of ListTransactions, starting with this transactional id.
    List(Arc<Filter>, CompactString),
    /// Asks for the outcome of a transaction that is still open in a partition.
    Fate(OpenTransaction),
    /// Frees the memory that `ExpectedOutcome` needs, because it will not be asked for any more.
    ForgetEndings,
    /// Asks for markers to send, and is answered as soon as there are any. The first request of a round returns all
    /// unconfirmed markers, including those that were returned in the previous round. A coordinator that has not
    /// received the first request of a round refuses the later ones.
    Due {
        round: u64,
        is_first: bool,
    },
    /// The messenger reports partitions that need no marker any more.
    MarkersWritten(Arc<[MarkersWritten]>),
}

/// InitProducerId with a transactional id. Fences all earlier producers with this id.
#[derive(Clone, Debug)]
pub struct Begin {
    pub transactional_id: CompactString,
    /// The producer's `transaction.timeout.ms`. The coordinator aborts a transaction that stays open for longer.
    pub timeout_ms: i32,
    /// The producer's current id and epoch, if it recovers from an error.
    pub held: Option<Producer>,
    /// Lower ids get no further epoch. A test has restored an older state, so their next epochs may be in use.
    pub min_producer_id: ProducerId,
    /// An unused producer id, if an earlier reply was `NeedsProducerId`.
    pub fresh: Option<ProducerId>,
}

/// EndTxn.
#[derive(Clone, Debug)]
pub struct End {
    pub transactional_id: CompactString,
    pub producer: Producer,
    /// `true` commits the transaction, and `false` aborts it.
    pub commit: bool,
    /// The `transaction.version` that the client follows, not the version of the request.
    pub version: i16,
    /// An unused producer id, as in `Begin`.
    pub fresh: Option<ProducerId>,
}

/// The response to a `Command`. InitProducerId and EndTxn get one of the first three variants.
pub enum Reply {
    /// The producer's id and epoch from now on.
    Producer(Producer),
    /// The command needs an unused producer id, and must be sent again with one.
    NeedsProducerId,
    Refused(ErrorCode),
    /// An error code for each partition, in the order of the request.
    Partitions(Result<Vec<ErrorCode>, ErrorCode>),
    Described(TransactionState),
    Listed(Listed),
    Fate(ExpectedOutcome),
    /// The markers that the messenger must send. Never empty.
    Due(Vec<Marker>),
    /// The reply to `Command::MarkersWritten`.
    Done,
}

/// Filter of ListTransactions. An empty set matches everything.
#[derive(Debug, Default)]
pub struct Filter {
    pub states: HashSet<CompactString>,
    pub producer_ids: HashSet<ProducerId>,
    /// Only transactions that began more than this long ago.
    pub longer_than_ms: Option<i64>,
}

/// A transactional id as ListTransactions shows it.
pub struct ListedTransaction {
    pub id: CompactString,
    pub producer_id: ProducerId,
    pub state: TransactionStatus,
}

/// One page of the list, and the transactional id with which the next page starts.
pub struct Listed {
    pub transactions: Vec<ListedTransaction>,
    pub next: Option<CompactString>,
}

/// The outcome of a transaction, and the partitions that still need a marker for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Marker {
    pub transactional_id: CompactString,
    /// The producer id and epoch to write into the marker.
    pub producer: Producer,
    /// When the outcome was decided. Transactions that share an epoch differ only in this time.
    pub decided: Timestamp,
    pub commit: bool,
    /// The `transaction.version` under which the transaction ended.
    pub version: i16,
    pub partitions: Vec<(CompactString, PartitionId)>,
}

/// Confirms that these partitions have received their marker or no longer exist.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MarkersWritten {
    pub transactional_id: CompactString,
    pub producer: Producer,
    /// Copied from `Marker::decided`, to identify the transaction.
    pub decided: Timestamp,
    /// The round in which the marker was handed out. Confirmations from earlier rounds are ignored.
    pub round: u64,
    pub partitions: Vec<(CompactString, PartitionId)>,
}
