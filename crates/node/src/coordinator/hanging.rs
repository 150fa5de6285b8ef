//! Ends hanging transactions after a start. Kafka leaves that to administrators (`kafka-transactions abort`), and until
//! then `read_committed` consumers cannot read on.
//!
//! A transaction can hang only if something was lost. So it is enough to check those that are open when the broker
//! starts after a power failure or with damaged files.
//!
//! For each of them, the transaction coordinators on this broker are asked how it has ended, and the marker is written
//! again. A transaction that no coordinator knows is aborted, and its producer is fenced.

use crate::coordinator::groups::GroupCoordinators;
use crate::coordinator::transactions::TransactionCoordinators;
use crate::quorum::observer::Published;
use crate::replication::partition::Partition;
use crate::replication::replicas::Replicas;
use crate::replication::transactions::{Ending, Proof};
use ottla_base::blocking::may_take_long;
use ottla_base::clock::SharedClock;
use ottla_base::system::rules::{Rule, holds};
use ottla_base::types::{ErrorCode, NO_TIMESTAMP, Offset, PartitionId, ProducerEpoch, ProducerId, Uuid};
use ottla_decisions::transaction::{Fate, Producer, Unended};
use ottla_disk::log::ActiveProducer;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::sleep;
use tracing::warn;

/// First pause before transactions are checked again that may still end normally. It doubles each time.
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const LONGEST_PAUSE: Duration = Duration::from_secs(10);

/// Maximum time for which producers are blocked until all open transactions were checked. A partition that cannot take
/// a marker yet stays blocked for longer, but it would refuse their records anyway.
const LONGEST_HOLD: Duration = Duration::from_secs(30);

/// What the check for hanging transactions needs.
pub struct Hanging {
    pub replicas: Arc<Replicas>,
    pub published: Arc<Published>,
    pub groups: Arc<GroupCoordinators>,
    pub transactions: Arc<TransactionCoordinators>,
    pub clock: SharedClock,
}

/// Result of a check of one open transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Look {
    /// The transaction has ended, or the check has ended it.
    Over,
    /// No coordinator knew it, so the check has aborted it. Its producer may still be running.
    Abandoned(Producer),
    /// Its coordinator or another broker will end it.
    Pending,
    /// The partition has no leader yet or takes no marker yet, or its coordinator is still loading.
    TooEarly,
}

/// A transaction that was open when the broker started.
struct Open {
    topic_id: Uuid,
    index: PartitionId,
    producer_id: ProducerId,
    /// Offset of the transaction's first record in this partition.
    first_offset: Offset,
    /// Last offset that the producer had written when the broker started.
    last_offset: Offset,
    /// Whether its partition may have lost markers. If not, it can hang only if a coordinator has lost records.
    may_lack_marker: bool,
}

/// Result of one check of all open transactions.
#[derive(Default)]
struct Round {
    /// Whether a check came too early.
    is_early: bool,
    /// The partitions that have a transaction to end, but take no marker yet.
    unwritable: BTreeSet<(Uuid, PartitionId)>,
}

/// The transactions that were open when the broker started.
pub struct OpenTransactions {
    hanging: Hanging,
    open: Vec<Open>,
}

impl OpenTransactions {
    /// Ends those that hang. Returns once all are ended.
    pub async fn end(self, mut stop: watch::Receiver<bool>) {
        let held: Vec<Arc<Partition>> = self.hanging.partitions_of(&self.open).collect();
        let is_overdue = AtomicBool::new(false);
        let patience = async {
            sleep(LONGEST_HOLD).await;
            is_overdue.store(true, Ordering::Relaxed);
            self.hanging.release(held.iter().filter(|held| takes_markers(held)));
            std::future::pending::<()>().await;
        };
        tokio::select! {
            () = self.hanging.end_all(self.open, &held, &is_overdue) => {}
            () = patience => {}
            _ = stop.wait_for(|stopping| *stopping) => {}
        }
    }
}

fn takes_markers(partition: &Partition) -> bool {
    !holds(Rule::HoldUntilWritable) || (partition.role().leads && partition.has_enough_in_sync())
}

impl Hanging {
    /// Finds the open transactions. If there are any, this broker's coordinators refuse requests of producers until
    /// `OpenTransactions::end` has checked them. Otherwise a producer's next transaction could continue one whose
    /// marker was lost. Call this once the logs are open, before producers are served.
    pub fn find(self) -> OpenTransactions {
        let partitions = self.replicas.all();
        let mut open: Vec<Open> = partitions.iter().flat_map(|partition| open_in(partition)).collect();
        // A coordinator may find damage only while it loads. With other replicas, it loses nothing by that.
        if self.unreplicated_coordinators().is_empty() {
            open.retain(|open| open.may_lack_marker);
        }
        self.partitions_of(&open)
            .for_each(|partition| partition.hold_transactions(true));
        self.transactions.hold_back(!open.is_empty());
        OpenTransactions { hanging: self, open }
    }

    /// The partitions of `__transaction_state` whose only replica is on this broker.
    fn unreplicated_coordinators(&self) -> Vec<Arc<Partition>> {
        let image = self.published.image();
        let Some(topic) = image.topic(self.transactions.topic()) else {
            return Vec::new();
        };
        let alone = topic.partitions().iter().filter(|known| known.replicas.len() == 1);
        alone
            .filter_map(|known| self.replicas.get(topic.id, known.index))
            .collect()
    }

    fn partitions_of(&self, open: &[Open]) -> impl Iterator<Item = Arc<Partition>> {
        open.iter()
            .filter_map(|open| self.replicas.get(open.topic_id, open.index))
    }

    /// Lets producers continue.
    fn release<'a>(&self, held: impl Iterator<Item = &'a Arc<Partition>>) {
        held.for_each(|partition| partition.hold_transactions(false));
        self.transactions.hold_back(false);
    }

    /// Checks the transactions again and again until all have ended. Producers are released after the first round in
    /// which no check came too early, or when the hold is overdue.
    async fn end_all(&self, mut open: Vec<Open>, held: &[Arc<Partition>], is_overdue: &AtomicBool) {
        let (mut pause, mut to_fence) = (FIRST_PAUSE, Vec::new());
        loop {
            let round = self.look_at_all(&mut open, &mut to_fence).await;
            let is_overdue = is_overdue.load(Ordering::Relaxed);
            // Only after the round, because a coordinator can tell less about a producer once it has fenced it.
            if !round.is_early || is_overdue {
                self.fence(&mut to_fence).await;
            }
            if (!round.is_early && to_fence.is_empty()) || is_overdue {
                let is_writable = |held: &&Arc<Partition>| !round.unwritable.contains(&(held.topic_id, held.index));
                self.release(held.iter().filter(is_writable));
            }
            if open.is_empty() && to_fence.is_empty() {
                return may_take_long(|| held.iter().for_each(|partition| partition.markers_are_complete()));
            }
            sleep(pause).await;
            let is_urgent = round.is_early || !to_fence.is_empty();
            pause = if is_urgent {
                FIRST_PAUSE
            } else {
                LONGEST_PAUSE.min(pause * 2)
            };
        }
    }

    /// Checks each transaction once. Those that have ended leave `open`.
    async fn look_at_all(&self, open: &mut Vec<Open>, to_fence: &mut Vec<Producer>) -> Round {
        let mut round = Round::default();
        for transaction in std::mem::take(open) {
            let place = (transaction.topic_id, transaction.index);
            let partition = self.replicas.get(place.0, place.1);
            let is_unwritable = partition.is_some_and(|partition| !takes_markers(&partition));
            match self.look_at(&transaction).await {
                Look::Over => {}
                Look::Abandoned(producer) => to_fence.push(producer),
                Look::Pending => open.push(transaction),
                Look::TooEarly => {
                    round.is_early = true;
                    round.unwritable.extend(is_unwritable.then_some(place));
                    open.push(transaction);
                }
            }
        }
        round
    }

    /// Fences these producers. If a coordinator fails to, the rest stays in the list.
    async fn fence(&self, producers: &mut Vec<Producer>) {
        while let Some(producer) = producers.last()
            && self.transactions.fence(*producer).await
        {
            producers.pop();
        }
    }

    /// Checks one transaction, and ends it if it hangs.
    async fn look_at(&self, open: &Open) -> Look {
        let Some(partition) = self.replicas.get(open.topic_id, open.index) else {
            return Look::Over;
        };
        let log = partition.log();
        // If the producer has written something since the start, the transaction is alive.
        let is_unchanged = |known: &ActiveProducer| {
            known.txn_first_offset == Some(open.first_offset) && known.last_offset == open.last_offset
        };
        let Some(producer) = log.producer(open.producer_id).filter(is_unchanged) else {
            return Look::Over;
        };
        let image = self.published.image();
        let known = image.partition(open.topic_id, open.index);
        if !partition.role().leads {
            let node = self.transactions.node_id();
            let leads_soon =
                known.is_some_and(|known| known.leader == node || (!known.has_leader() && open.may_lack_marker));
            return if leads_soon { Look::TooEarly } else { Look::Pending };
        }
        let is_only_here = known.is_some_and(|known| known.replicas.len() == 1);
        let first = log.header_at(open.first_offset);
        let unended = Unended {
            producer: Producer {
                id: producer.producer_id,
                epoch: producer.epoch,
            },
            topic: partition.topic.clone(),
            partition: open.index,
            // In a replicated partition, the last marker may have been written by a broker with another clock, so its
            // timestamp cannot be compared.
            last_marker: producer.last_marker.filter(|_| is_only_here),
            began: first.map_or(NO_TIMESTAMP, |first| first.max_timestamp),
            is_first_of_epoch: first.is_some_and(|first| first.base_sequence == 0),
        };
        let fate = self.transactions.fate(&image, &unended).await;
        let has_lost = |coordinator: &Arc<Partition>| coordinator.log().has_lost_records();
        let can_hang = open.may_lack_marker || self.unreplicated_coordinators().iter().any(has_lost);
        let (commit, epoch) = match fate {
            Err(ErrorCode::CoordinatorLoadInProgress) => return Look::TooEarly,
            _ if !can_hang => return Look::Over,
            Ok(Fate::Ended { commit, epoch }) => (commit, epoch),
            // The higher epoch fences the producer in this partition.
            Ok(Fate::Unknown) => (false, producer.epoch.saturating_add(1)),
            Ok(Fate::Pending | Fate::Unclear) | Err(_) => return Look::Pending,
        };
        // The group coordinator may still be loading, or too few replicas may be in sync.
        if self.end(&partition, &producer, commit, epoch).is_err() {
            return Look::TooEarly;
        }
        warn!(
            "{}-{}: the end of the transaction that producer {} began at offset {} was lost; it is {} now",
            partition.topic,
            partition.index,
            producer.producer_id,
            open.first_offset,
            if commit { "committed" } else { "aborted" }
        );
        match fate {
            Ok(Fate::Unknown) => Look::Abandoned(unended.producer),
            _ => Look::Over,
        }
    }

    /// Writes the marker that was lost. In `__consumer_offsets` it goes through the group coordinator, which has to
    /// commit or drop the pending offsets.
    fn end(
        &self,
        partition: &Partition,
        producer: &ActiveProducer,
        commit: bool,
        producer_epoch: ProducerEpoch,
    ) -> Result<(), ErrorCode> {
        let ending = Ending {
            producer_id: producer.producer_id,
            producer_epoch,
            coordinator_epoch: producer.coordinator_epoch.max(0),
            commit,
            transaction_version: 0,
            // The producer may have written more while the coordinators were asked.
            proof: Proof::Unchanged(producer.last_offset),
        };
        if partition.topic == self.groups.topic() {
            return self.groups.end_transaction(partition.index, &ending).map(drop);
        }
        let ended = partition.end_transaction(&ending, partition.role().leader_epoch, self.clock.now());
        ended.map(drop).map_err(|rejection| rejection.code)
    }
}

/// The open transactions of a partition.
fn open_in(partition: &Partition) -> Vec<Open> {
    let log = partition.log();
    let open = log
        .ongoing_transactions()
        .into_iter()
        .map(|(first_offset, producer_id)| Open {
            topic_id: partition.topic_id,
            index: partition.index,
            producer_id,
            first_offset,
            last_offset: log.producer(producer_id).map_or(-1, |producer| producer.last_offset),
            may_lack_marker: log.may_lack_markers(),
        });
    open.collect()
}
