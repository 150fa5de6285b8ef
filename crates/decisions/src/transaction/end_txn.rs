//! EndTxn, transactions that the coordinator aborts by itself, and the steps until all partitions have received their
//! markers.

use crate::transaction::context::CommandContext;
use crate::transaction::state::TransactionStatus;
use crate::transaction::transaction::Transaction;
use crate::transaction::transactions::marker;
use crate::transaction::{End, MarkersWritten, OWN_EPOCHS, Producer, Reply, TimedOut, Timer, Transactions};
use compact_str::CompactString;
use ottla_types::rules::{Rule, is_switched_on};
use ottla_types::{ErrorCode, ProducerEpoch, ProducerId};
use tracing::warn;

/// How to handle an EndTxn request.
enum EndTxnAction {
    /// The transaction has already ended with this outcome. The client may have missed the response.
    Done,
    /// Store the outcome, and then send the markers.
    Prepare,
}

impl Transactions {
    /// Handles EndTxn. The producer is answered as soon as the outcome is stored; the markers are sent afterwards.
    pub(in crate::transaction) fn end(&mut self, context: &mut CommandContext<'_>, end: &End) -> Reply {
        let Some(known) = self.known.get(&end.transactional_id) else {
            return Reply::Refused(ErrorCode::InvalidProducerIdMapping);
        };
        let judged = if end.version >= OWN_EPOCHS {
            check_with_own_epoch(known, end)
        } else {
            check_with_shared_epoch(known, end)
        };
        match judged {
            Ok(EndTxnAction::Done) if end.version >= OWN_EPOCHS => return Reply::Producer(known.producer),
            // With a shared epoch, the request may be for a newer transaction that only a newer coordinator knows. So
            // write a record before answering: a coordinator that was replaced cannot commit it.
            Ok(EndTxnAction::Done) => {
                let producer = known.producer;
                let known = known.clone();
                let written = context.write(&end.transactional_id, known, false);
                return written.map_or_else(Reply::Refused, |()| Reply::Producer(producer));
            }
            // The transaction may only look empty, because a power failure has erased its start. Its records would get
            // no commit marker.
            Ok(EndTxnAction::Prepare) if end.commit && self.may_have_lost_start(context, known) => {
                return Reply::Refused(ErrorCode::InvalidTxnState);
            }
            Ok(EndTxnAction::Prepare) => {}
            Err(error) => return Reply::Refused(error),
        }
        // Ending the transaction takes the last epoch of this producer id, so the producer needs a new id for the next
        // one.
        if end.version >= OWN_EPOCHS && known.is_exhausted() && end.fresh.is_none() {
            return Reply::NeedsProducerId;
        }
        let prepared = known.prepared(end.commit, end.version, end.fresh, context.now());
        let next_producer = prepared.next_producer();
        match self.prepare(context, &end.transactional_id, prepared) {
            Ok(()) => Reply::Producer(next_producer),
            Err(error) => Reply::Refused(error),
        }
    }

    /// Returns true if partitions may have an open transaction of this producer that the coordinator does not know.
    fn may_have_lost_start(&self, context: &CommandContext<'_>, known: &Transaction) -> bool {
        known.state != TransactionStatus::Ongoing && self.without_lost_epochs(context, known).is_some()
    }

    /// Aborts a transaction without a request from its producer, and fences the producer.
    pub(in crate::transaction) fn abort(
        &mut self,
        context: &mut CommandContext<'_>,
        id: &CompactString,
        fresh: Option<ProducerId>,
    ) -> Result<(), ErrorCode> {
        let Some(known) = self.known.get(id) else {
            return Ok(());
        };
        // If `transaction.version` was lowered meanwhile, the producer still ends this transaction by the rules of its
        // own.
        let aborted = known.aborted(context.version().max(known.version), fresh, context.now());
        self.prepare(context, id, aborted)
    }

    /// Stores the outcome of a transaction, and passes its marker to the messenger if that is waiting for one.
    fn prepare(
        &mut self,
        context: &mut CommandContext<'_>,
        id: &CompactString,
        next: Transaction,
    ) -> Result<(), ErrorCode> {
        // A transaction without partitions needs no markers.
        let is_complete = next.partitions.is_empty();
        let marker = (!is_complete && self.messenger.is_some()).then(|| marker(id, &next));
        let next = if is_complete {
            next.completed(context.now())
        } else {
            next
        };
        context.write(id, next, marker.is_some())?;
        // Stop the timer only after the write. If the write fails, the transaction stays open and must still time out.
        context.stop_timer(Timer::Timeout(id.clone()));
        // The messenger gets the marker once the decision is committed.
        if let Some(marker) = marker
            && let Some(messenger) = self.messenger.take()
        {
            context.reply(messenger, Reply::Due(vec![marker]));
        }
        Ok(())
    }

    /// Handles the confirmation that partitions have received their markers. It is ignored if a newer transaction has
    /// begun, or if it belongs to an earlier round: the markers are then being sent again, and the next transaction
    /// must not begin before they have arrived.
    pub(in crate::transaction) fn markers_written(
        &mut self,
        context: &mut CommandContext<'_>,
        written: &MarkersWritten,
    ) {
        let id = &written.transactional_id;
        let is_selected = |known: &Transaction| (known.producer, known.updated) == (written.producer, written.decided);
        let known = self.known.get_mut(id).filter(|_| written.round == self.round);
        let known = known.filter(|known| known.state.is_prepared() && is_selected(known));
        let Some(known) = known else { return };
        for (topic, partition) in &written.partitions {
            let Some(left) = known.partitions.get_mut(topic) else {
                continue;
            };
            left.remove(partition);
            if left.is_empty() {
                known.partitions.remove(topic);
            }
        }
        self.complete_if_all_know(context, id);
    }

    /// Stores a prepared transaction as complete once no partition lacks its marker. Only then can the producer begin
    /// the next one.
    pub(in crate::transaction) fn complete_if_all_know(&self, context: &mut CommandContext<'_>, id: &CompactString) {
        let known = self.known.get(id).filter(|known| known.state.is_prepared());
        let Some(known) = known.filter(|known| known.partitions.is_empty()) else {
            return;
        };
        if context.write(id, known.completed(context.now()), false).is_err() {
            // The batch is already full. Try again with the next one.
            context.set_timer(Timer::Complete(id.clone()), 0);
        }
    }

    /// Aborts a transaction that has been open for longer than its timeout.
    pub(in crate::transaction) fn timed_out(&mut self, context: &mut CommandContext<'_>, id: &CompactString) {
        let is_open = |known: &Transaction| known.state == TransactionStatus::Ongoing;
        let Some(known) = self
            .known
            .get(id)
            .filter(|known| is_open(known) && is_switched_on(Rule::EndAbandoned))
        else {
            return;
        };
        let event = TimedOut {
            transactional_id: id.clone(),
            producer: known.producer,
            timeout_ms: known.timeout_ms,
            open_ms: context.age(known.started),
            partitions: known.partitions.clone(),
        };
        if let Err(error) = self.abort(context, id, None) {
            warn!(
                "the transaction of {id} has timed out and cannot be aborted yet: {}",
                error.text()
            );
            // The topic may allow larger batches by then. Consumers with read_committed cannot get past this
            // transaction until the abort succeeds.
            let again = context.int("transaction.abort.timed.out.transaction.cleanup.interval.ms");
            context.set_timer(Timer::Timeout(id.clone()), again);
        } else {
            context.decision.events.push(event);
        }
    }
}

/// Checks EndTxn if each transaction has its own epoch, so that a delayed request cannot end a newer transaction.
fn check_with_own_epoch(known: &Transaction, end: &End) -> Result<EndTxnAction, ErrorCode> {
    // Check this before the producer id. The producer may already use its next id, which becomes current here only when
    // the transaction is complete.
    if known.state.is_prepared() {
        return Err(ErrorCode::ConcurrentTransactions);
    }
    let now = known.producer;
    let asked = end.producer;
    if known.owes_next_id(asked) && !end.commit {
        return Ok(EndTxnAction::Prepare);
    }
    // Ending a transaction increases the epoch, so a repeated request is one epoch behind. If the epochs were used up,
    // it has the previous producer id instead.
    let next = asked.epoch.checked_add(1).filter(|next| *next < ProducerEpoch::MAX);
    let of_last_producer = asked.id == known.previous_producer_id && next.is_none() && now.epoch == 0;
    if asked.id != now.id && !of_last_producer {
        return Err(ErrorCode::InvalidProducerIdMapping);
    }
    let is_ended = !matches!(known.state, TransactionStatus::Empty | TransactionStatus::Ongoing);
    // A transaction with a shared epoch was that of a successor, whose epoch a fenced producer must not learn.
    let is_late = of_last_producer || (next == Some(now.epoch) && known.version >= OWN_EPOCHS);
    if asked != now && !(is_ended && is_late) {
        return Err(ErrorCode::ProducerFenced);
    }
    match (known.state, end.commit) {
        (TransactionStatus::Ongoing, _) => Ok(EndTxnAction::Prepare),
        // An empty transaction ends like any other, through the log. A replaced coordinator does not know the
        // partitions that were added on its successor. Its write fails, so the client finds the new one (KAFKA-21181).
        _ if !is_late => Ok(EndTxnAction::Prepare),
        (TransactionStatus::CompleteCommit, true) | (TransactionStatus::CompleteAbort, false) => Ok(EndTxnAction::Done),
        // The coordinator has aborted the transaction, usually after its timeout. Kafka Streams recovers from this
        // error, but not from INVALID_TXN_STATE (KAFKA-20785).
        (TransactionStatus::CompleteAbort, true) => Err(ErrorCode::ProducerFenced),
        _ => Err(ErrorCode::InvalidTxnState),
    }
}

/// Checks EndTxn if all transactions of a producer share an epoch.
fn check_with_shared_epoch(known: &Transaction, end: &End) -> Result<EndTxnAction, ErrorCode> {
    let Producer { id, epoch } = known.producer;
    if end.producer.id != id {
        return Err(ErrorCode::InvalidProducerIdMapping);
    }
    if end.producer.epoch != epoch {
        return Err(ErrorCode::ProducerFenced);
    }
    match (known.state, end.commit) {
        (TransactionStatus::Ongoing, _) => Ok(EndTxnAction::Prepare),
        (TransactionStatus::PrepareCommit | TransactionStatus::PrepareAbort, _) => {
            Err(ErrorCode::ConcurrentTransactions)
        }
        (TransactionStatus::CompleteCommit, true) | (TransactionStatus::CompleteAbort, false) => Ok(EndTxnAction::Done),
        _ => Err(ErrorCode::InvalidTxnState),
    }
}
