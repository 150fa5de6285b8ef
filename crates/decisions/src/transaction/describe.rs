//! DescribeTransactions and ListTransactions.

use crate::transaction::context::CommandContext;
use crate::transaction::transaction::Transaction;
use crate::transaction::{Filter, Listed, ListedTransaction, Transactions};
use compact_str::CompactString;
use ottla_messages::describe_transactions_response::{TopicData, TransactionState};
use ottla_types::{ErrorCode, Timestamp};
use std::ops::Bound;

/// Maximum number of transactional ids that one step looks at, so that other requests to this coordinator can run in
/// between.
const MAX_AT_ONCE: usize = 5_000;

impl Transactions {
    /// The current state of one transactional id. Once the outcome is decided, only the partitions that still lack
    /// their marker are listed.
    pub(in crate::transaction) fn describe(&self, transactional_id: CompactString) -> TransactionState {
        let Some(known) = self.known.get(&transactional_id) else {
            return TransactionState {
                error_code: ErrorCode::TransactionalIdNotFound.code(),
                transactional_id,
                ..TransactionState::default()
            };
        };
        let topics = known.partitions.iter().map(|(topic, partitions)| TopicData {
            topic: topic.clone(),
            partitions: partitions.iter().copied().collect(),
        });
        TransactionState {
            error_code: ErrorCode::None.code(),
            transactional_id,
            transaction_state: known.state.name().into(),
            transaction_timeout_ms: known.timeout_ms,
            transaction_start_time_ms: known.started,
            producer_id: known.producer.id,
            producer_epoch: known.producer.epoch,
            topics: topics.collect(),
        }
    }

    /// Returns one page of the transactions that match the filter, starting with this transactional id.
    pub(in crate::transaction) fn list(&self, context: &CommandContext<'_>, filter: &Filter, from: &str) -> Listed {
        let mut all = self.known.range::<str, _>((Bound::Included(from), Bound::Unbounded));
        let part = all.by_ref().take(MAX_AT_ONCE);
        let passing = part.filter(|(_, known)| filter.matches(known, context.now()));
        Listed {
            transactions: passing
                .map(|(id, known)| ListedTransaction {
                    id: id.clone(),
                    producer_id: known.producer.id,
                    state: known.state,
                })
                .collect(),
            next: all.next().map(|(id, _)| id.clone()),
        }
    }
}

impl Filter {
    fn matches(&self, known: &Transaction, now: Timestamp) -> bool {
        let has_producer = self.producer_ids.is_empty() || self.producer_ids.contains(&known.producer.id);
        let has_state = self.states.is_empty() || self.states.contains(known.state.name());
        let open_for = now.saturating_sub(known.started);
        has_producer && has_state && self.longer_than_ms.is_none_or(|min| open_for > min)
    }
}
