//! All transactional ids of one partition of `__transaction_state`. Passes commands, timers and records to the right
//! one.

use crate::machine::{Decision, Machine, Ticket};
use crate::metadata::CoordinatorInputs;
use crate::transaction::context::CommandContext;
use crate::transaction::outcomes::TxnOutcomes;
use crate::transaction::records::Record;
use crate::transaction::state::TransactionStatus;
use crate::transaction::transaction::Transaction;
use crate::transaction::{Command, Marker, Reply, TimedOut};
use compact_str::CompactString;
use ottla_types::{ErrorCode, ProducerEpoch, ProducerId, Timestamp};
use std::collections::{BTreeMap, BTreeSet, HashMap};

/// Timers of the transaction coordinator.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Timer {
    /// The transaction has been open for longer than its timeout.
    Timeout(CompactString),
    /// All partitions have received their markers. The record of the completed transaction is still to be written.
    Complete(CompactString),
    /// Looks for unused transactional ids, starting with this one.
    Expiry(CompactString),
}

/// State of the transaction coordinator. A messenger is the task that sends transaction markers to the partition
/// leaders.
#[derive(Default)]
pub struct Transactions {
    /// The state of each transactional id.
    pub(in crate::transaction) known: BTreeMap<CompactString, Transaction>,
    /// The transactional id of each producer id in `known`.
    ids: HashMap<ProducerId, CompactString>,
    /// Transactional ids with markers that no messenger has taken yet.
    pub(in crate::transaction) due: BTreeSet<CompactString>,
    /// Transactional ids whose markers a messenger has taken.
    pub(in crate::transaction) taken: BTreeSet<CompactString>,
    /// The messenger that waits for markers.
    pub(in crate::transaction) messenger: Option<Ticket>,
    /// Round of the current messenger. Confirmations of an earlier round are ignored, because all markers are sent
    /// again.
    pub(in crate::transaction) round: u64,
    /// How transactions have ended, as far as the log contained it when it was loaded.
    pub(in crate::transaction) endings: HashMap<ProducerId, TxnOutcomes>,
    /// The producers in a log that has lost records. Partitions may know later epochs of them, so a new producer gets a
    /// new id.
    pub(in crate::transaction) outdated: BTreeSet<ProducerId>,
    /// The producers with a transaction that stays open in a partition, and its epoch. They keep their id, because only
    /// their next marker can end it.
    pub(in crate::transaction) left_open: HashMap<ProducerId, ProducerEpoch>,
    /// How many gaps the log has had so far while it is loaded.
    gaps: u64,
    /// Whether `apply` no longer collects `endings`, because the log is loaded or no `ExpectedOutcome` will be asked
    /// for.
    skips_endings: bool,
}

/// Maximum number of transactions in one answer to a messenger.
const MAX_AT_ONCE: usize = 500;

impl Transactions {
    pub fn new() -> Transactions {
        Transactions::default()
    }

    /// A coordinator that will not be asked for a `ExpectedOutcome`. It saves the memory for that, which can be many
    /// times the size of its log.
    pub fn without_endings() -> Transactions {
        Transactions {
            skips_endings: true,
            ..Transactions::default()
        }
    }

    /// The transactional id, producer id and start time of each transaction that is not complete. This visits all ids.
    pub fn under_way(&self) -> impl Iterator<Item = (&CompactString, ProducerId, Timestamp)> {
        let open = self.known.iter().filter(|(_, transaction)| transaction.is_under_way());
        open.map(|(id, transaction)| (id, transaction.producer.id, transaction.started))
    }

    /// The transactional id that has this producer id now, and its state.
    pub(in crate::transaction) fn by_producer(&self, producer: ProducerId) -> Option<(&CompactString, &Transaction)> {
        self.known.get_key_value(self.ids.get(&producer)?)
    }

    /// Updates `ids`. Call this before the record changes `known`.
    fn note_producer(&mut self, record: &Record) {
        let id = &record.transactional_id;
        let before = self.known.get(id).map(|known| known.producer.id);
        let after = record.transaction.as_ref().map(|next| next.producer.id);
        if before != after {
            // A controller that has lost metadata may have given the old producer id to another transactional id.
            if let Some(before) = before.filter(|before| self.ids.get(before) == Some(id)) {
                self.ids.remove(&before);
            }
            self.ids.extend(after.map(|after| (after, id.clone())));
        }
    }

    /// Gives the messenger the markers that are due, or lets it wait for the next one. In a new round, the markers that
    /// were taken before are due again.
    fn due(&mut self, context: &mut CommandContext<'_>, ticket: Ticket, round: u64) {
        if round != self.round {
            self.round = round;
            let mut taken = std::mem::take(&mut self.taken);
            self.due.append(&mut taken);
        }
        let mut markers = Vec::new();
        while markers.len() < MAX_AT_ONCE
            && let Some(id) = self.due.pop_first()
        {
            if let Some(transaction) = self.known.get(&id) {
                markers.push(marker(&id, transaction));
                self.taken.insert(id);
            }
        }
        if markers.is_empty() {
            // If an earlier messenger is still registered, it is no longer waiting.
            self.messenger = Some(ticket);
        } else {
            context.reply(ticket, Reply::Due(markers));
        }
    }
}

/// The marker for the partitions of a transaction.
pub fn marker(id: &CompactString, transaction: &Transaction) -> Marker {
    let partitions = transaction.partitions.iter().flat_map(|(topic, partitions)| {
        let partitions = partitions.iter();
        partitions.map(|partition| (topic.clone(), *partition))
    });
    Marker {
        transactional_id: id.clone(),
        producer: transaction.producer,
        decided: transaction.updated,
        commit: transaction.state == TransactionStatus::PrepareCommit,
        version: transaction.version,
        partitions: partitions.collect(),
    }
}

impl Machine for Transactions {
    type Command = Command;
    type Reply = Reply;
    type Record = Record;
    type Timer = Timer;
    type World = CoordinatorInputs;
    type Event = TimedOut;

    fn decide(&mut self, world: &CoordinatorInputs, ticket: Ticket, command: Command) -> Decision<Transactions> {
        let context = &mut CommandContext::new(world);
        let reply = match command {
            Command::Begin(begin) => Some(self.begin(context, &begin)),
            Command::AddPartitions(request, version) => {
                Some(Reply::Partitions(self.add_partitions(context, request, version)))
            }
            Command::End(end) => Some(self.end(context, &end)),
            Command::Describe(id) => Some(Reply::Described(self.describe(id))),
            Command::List(filter, from) => Some(Reply::Listed(self.list(context, &filter, &from))),
            Command::Fate(unended) => Some(Reply::Fate(self.check(&unended))),
            Command::ForgetEndings => {
                self.endings = HashMap::new();
                Some(Reply::Done)
            }
            // Markers of the previous round may still be in flight. If they were sent again in the same round, the
            // second copy could end the producer's next transaction.
            Command::Due { round, is_first: false } if round != self.round => {
                Some(Reply::Refused(ErrorCode::NotCoordinator))
            }
            Command::Due { round, .. } => {
                self.due(context, ticket, round);
                None
            }
            Command::MarkersWritten(written) => {
                written
                    .iter()
                    .for_each(|written| self.markers_written(context, written));
                Some(Reply::Done)
            }
        };
        if let Some(reply) = reply {
            context.reply(ticket, reply);
        }
        std::mem::take(&mut context.decision)
    }

    fn needs_write(&self, command: &Command) -> bool {
        match command {
            Command::Begin(_) | Command::End(_) | Command::MarkersWritten(_) => true,
            Command::AddPartitions(request, _) => !request.verify_only,
            Command::Describe(_) | Command::List(..) | Command::Fate(..) | Command::Due { .. } => false,
            Command::ForgetEndings => false,
        }
    }

    fn expire(&mut self, world: &CoordinatorInputs, timer: Timer) -> Decision<Transactions> {
        let context = &mut CommandContext::new(world);
        match timer {
            Timer::Timeout(id) => self.timed_out(context, &id),
            Timer::Complete(id) => self.complete_if_all_know(context, &id),
            Timer::Expiry(from) => self.forget_unused(context, &from),
        }
        std::mem::take(&mut context.decision)
    }

    fn apply(&mut self, record: &Record) {
        let id = &record.transactional_id;
        self.due.remove(id);
        self.taken.remove(id);
        self.note_producer(record);
        let Some(transaction) = &record.transaction else {
            self.known.remove(id);
            return;
        };
        if !self.skips_endings {
            let endings = self.endings.entry(transaction.producer.id);
            endings
                .and_modify(|endings| endings.add(transaction, self.gaps))
                .or_insert_with(|| TxnOutcomes::since(transaction, self.gaps));
        }
        if transaction.state.is_prepared() {
            let whose = if record.is_taken {
                &mut self.taken
            } else {
                &mut self.due
            };
            whose.insert(id.clone());
        }
        self.known.insert(id.clone(), transaction.clone());
    }

    fn note_gap(&mut self) {
        self.gaps += 1;
    }

    fn loaded(&mut self, world: &CoordinatorInputs) -> Decision<Transactions> {
        self.skips_endings = true;
        if world.has_lost_records {
            self.outdated = self.known.values().map(|known| known.producer.id).collect();
        }
        let context = &mut CommandContext::new(world);
        for (id, known) in &self.known {
            if known.state == TransactionStatus::Ongoing
                && let Some(left) = known.time_left(context.age(known.started))
            {
                context.time_out(id.clone(), left);
            }
            // Kafka also writes this state for transactions without partitions.
            if known.state.is_prepared() && known.partitions.is_empty() {
                context.set_timer(Timer::Complete(id.clone()), 0);
            }
        }
        self.watch_unused(context);
        std::mem::take(&mut context.decision)
    }
}
