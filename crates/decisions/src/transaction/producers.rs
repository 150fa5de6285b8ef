//! InitProducerId and AddPartitionsToTxn.

use crate::transaction::context::CommandContext;
use crate::transaction::state::TransactionStatus;
use crate::transaction::transaction::{Partitions, Transaction};
use crate::transaction::{Begin, OWN_EPOCHS, Reply, Transactions};
use ottla_messages::add_partitions_to_txn_request::AddPartitionsToTxnTransaction;
use ottla_types::ErrorCode;
use ottla_types::rules::{Rule, is_switched_on};

impl Transactions {
    /// Handles InitProducerId: gives the producer the next epoch, or a new producer id if the epochs are used up. An
    /// open transaction of an earlier producer is aborted first.
    pub(in crate::transaction) fn begin(&mut self, context: &mut CommandContext<'_>, begin: &Begin) -> Reply {
        let id = &begin.transactional_id;
        let made;
        let known = match (self.known.get(id), begin.fresh) {
            (Some(known), _) => known,
            (None, None) => return Reply::NeedsProducerId,
            (None, Some(fresh)) => {
                made = Transaction::new(fresh, begin.timeout_ms);
                &made
            }
        };
        // The previous transaction must have all its markers first. The client retries after this error.
        if known.state.is_prepared() {
            return Reply::Refused(ErrorCode::ConcurrentTransactions);
        }
        if begin.held.is_some_and(|held| !known.may_be_of(held)) {
            return Reply::Refused(ErrorCode::ProducerFenced);
        }
        // The client retries after CONCURRENT_TRANSACTIONS, and gets a new epoch once the old transaction is aborted.
        if known.state == TransactionStatus::Ongoing {
            if known.is_exhausted() && begin.fresh.is_none() {
                return Reply::NeedsProducerId;
            }
            let aborted = self.abort(context, id, begin.fresh);
            return Reply::Refused(aborted.err().unwrap_or(ErrorCode::ConcurrentTransactions));
        }
        let held = begin.held.map(|held| held.epoch);
        let skipped = held
            .is_none()
            .then(|| self.without_lost_epochs(context, known))
            .flatten();
        let keeps_id = held.is_some() || skipped.is_some() || self.left_open.contains_key(&known.producer.id);
        let is_restored = held.is_none() && known.producer.id < begin.min_producer_id;
        let is_outdated = is_restored || (!keeps_id && self.outdated.contains(&known.producer.id));
        let known = skipped.as_ref().unwrap_or(known);
        let is_used_up = known.is_exhausted() && held.is_none_or(|held| held == known.producer.epoch);
        let next = if is_outdated || is_used_up || begin.held.is_some_and(|held| known.owes_next_id(held)) {
            let Some(fresh) = begin.fresh else {
                return Reply::NeedsProducerId;
            };
            Some(known.with_next_producer(fresh, held.is_some(), begin.timeout_ms, context.now()))
        } else {
            known.with_next_epoch(held, begin.timeout_ms, context.now())
        };
        let Some(next) = next else {
            return Reply::Refused(ErrorCode::ProducerFenced);
        };
        let producer = next.producer;
        match context.write(id, next, false) {
            Ok(()) => Reply::Producer(producer),
            Err(error) => Reply::Refused(error),
        }
    }

    /// Skips the epochs that partitions may know although this coordinator has lost them. `None` if there are none, or
    /// if too little is known about them.
    pub(in crate::transaction) fn without_lost_epochs(
        &self,
        context: &CommandContext<'_>,
        known: &Transaction,
    ) -> Option<Transaction> {
        let left_open = self.left_open.get(&known.producer.id);
        match left_open.filter(|epoch| **epoch >= known.producer.epoch) {
            Some(epoch) => Some(known.beyond(*epoch)),
            None => known.after_power_failure(context.world.power_failed_at?),
        }
    }

    /// Returns the transaction if this producer may add partitions to it.
    fn open_to(&self, request: &AddPartitionsToTxnTransaction) -> Result<&Transaction, ErrorCode> {
        let known = self.known.get(&request.transactional_id);
        let known = known.ok_or(ErrorCode::InvalidProducerIdMapping)?;
        // Check this before the producer id. The producer may already use its next id, which becomes current here
        // only when the transaction is complete.
        if known.state.is_prepared() && !request.verify_only {
            return Err(ErrorCode::ConcurrentTransactions);
        }
        if known.producer.id != request.producer_id {
            return Err(ErrorCode::InvalidProducerIdMapping);
        }
        if known.producer.epoch != request.producer_epoch && is_switched_on(Rule::FenceProducers) {
            return Err(ErrorCode::ProducerFenced);
        }
        if known.state.is_prepared() {
            Err(ErrorCode::ConcurrentTransactions)
        } else {
            Ok(known)
        }
    }

    /// Handles AddPartitionsToTxn. The first partition begins the transaction and starts its timeout. With
    /// `verify_only`, a partition leader only asks whether the partitions belong to the transaction (KIP-890).
    ///
    /// Returns an error code for each partition, or one error for the whole request.
    pub(in crate::transaction) fn add_partitions(
        &self,
        context: &mut CommandContext<'_>,
        request: AddPartitionsToTxnTransaction,
        version: i16,
    ) -> Result<Vec<ErrorCode>, ErrorCode> {
        let known = self.open_to(&request)?;
        let id = request.transactional_id;
        let asked = request.topics.iter().flat_map(|topic| {
            let partitions = topic.partitions.iter();
            partitions.map(|partition| known.has(&topic.name, *partition))
        });
        let are_known: Vec<bool> = asked.collect();
        if request.verify_only {
            let said = |is_known| {
                if is_known {
                    ErrorCode::None
                } else {
                    ErrorCode::TransactionAbortable
                }
            };
            return Ok(are_known.into_iter().map(said).collect());
        }
        // With a shared epoch, the request may be for a newer transaction than the known one, so write a record in any
        // case. See `end`.
        if known.state != TransactionStatus::Ongoing || are_known.contains(&false) || version < OWN_EPOCHS {
            let mut more = Partitions::new();
            // No marker would ever remove a topic without partitions.
            for topic in request.topics.into_iter().filter(|topic| !topic.partitions.is_empty()) {
                more.entry(topic.name).or_default().extend(topic.partitions);
            }
            let next = known.with_partitions(more, version, context.now());
            let left = next
                .time_left(context.age(next.started))
                .filter(|_| known.state != TransactionStatus::Ongoing);
            context.write(&id, next, false)?;
            if let Some(left) = left {
                context.time_out(id, left);
            }
        }
        Ok(vec![ErrorCode::None; are_known.len()])
    }
}
