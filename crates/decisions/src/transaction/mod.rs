//! The transaction coordinator: the transactional ids in one partition of `__transaction_state`.
//!
//! This state machine does not send any markers. A separate task, the messenger, asks it for markers with
//! `Command::Due`, sends them to the partition leaders, and reports the results with `Command::MarkersWritten`. A
//! marker is handed out only after the outcome of its transaction is committed.

pub mod delivery;
mod describing;
mod ending;
mod expiry;
mod hanging;
mod producing;
pub mod records;
mod state;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
#[expect(clippy::module_inception, reason = "one of the transactions in this room")]
mod transaction;
mod transactions;
mod turn;

use compact_str::CompactString;
use ottla_base::types::{ErrorCode, PartitionId, ProducerId, Timestamp};
use ottla_schema::add_partitions_to_txn_request::AddPartitionsToTxnTransaction;
use ottla_schema::describe_transactions_response::TransactionState;
use std::collections::HashSet;
use std::sync::Arc;

pub use hanging::{Fate, Unended};
pub use state::State;
pub use transaction::{NO_EPOCH, NO_TIMEOUT, OWN_EPOCHS, Producer, SHARED_EPOCH};
pub use transactions::{Timer, Transactions};

/// A request to the transaction coordinator.
pub enum Command {
    Begin(Begin),
    /// AddPartitionsToTxn, with the client's `transaction.version`.
    AddPartitions(AddPartitionsToTxnTransaction, i16),
    End(End),
    Describe(CompactString),
    List(Arc<Filter>, CompactString),
    /// Asks for the outcome of a transaction that is still open in a partition.
    Fate(Unended),
    /// Asks for markers to send, and is answered as soon as there are any. The first request of a round returns all
    /// unconfirmed markers, including those that were returned in the previous round. A coordinator that has not
    /// received the first request of a round refuses the later ones.
    Due {
        round: u64,
        is_first: bool,
    },
    MarkersWritten(Arc<[MarkersWritten]>),
}

/// InitProducerId with a transactional id. Fences all earlier producers with this id.
#[derive(Clone, Debug)]
pub struct Begin {
    pub transactional_id: CompactString,
    pub timeout_ms: i32,
    /// The producer's current id and epoch, if it recovers from an error.
    pub held: Option<Producer>,
    /// An unused producer id, if an earlier reply was `NeedsProducerId`.
    pub fresh: Option<ProducerId>,
}

/// EndTxn.
#[derive(Clone, Debug)]
pub struct End {
    pub transactional_id: CompactString,
    pub producer: Producer,
    pub commit: bool,
    pub version: i16,
    /// An unused producer id, as in `Begin`.
    pub fresh: Option<ProducerId>,
}

/// The response to a `Command`.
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
    Fate(Fate),
    Due(Vec<Marker>),
    Done,
}

/// Filter of ListTransactions. An empty set matches everything.
#[derive(Debug, Default)]
pub struct Filter {
    pub states: HashSet<CompactString>,
    pub producer_ids: HashSet<ProducerId>,
    pub longer_than_ms: Option<i64>,
}

/// A transactional id as ListTransactions shows it.
pub struct ListedTransaction {
    pub id: CompactString,
    pub producer_id: ProducerId,
    pub state: State,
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
    pub producer: Producer,
    /// When the outcome was decided. Transactions that share an epoch differ only in this time.
    pub decided: Timestamp,
    pub commit: bool,
    pub version: i16,
    pub partitions: Vec<(CompactString, PartitionId)>,
}

/// Confirms that these partitions have received their marker or no longer exist.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MarkersWritten {
    pub transactional_id: CompactString,
    pub producer: Producer,
    pub decided: Timestamp,
    pub round: u64,
    pub partitions: Vec<(CompactString, PartitionId)>,
}
