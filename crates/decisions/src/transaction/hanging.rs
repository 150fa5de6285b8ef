//! Hanging transactions: open in a partition, although no coordinator will ever send a marker for them.
//!
//! They result only from lost records: a power failure has removed the marker from the partition, or the transaction
//! from the coordinator's log.
//!
//! A hanging transaction holds back the last stable offset, so consumers with read_committed cannot get past it. After
//! such a failure the broker asks the coordinator for the `Fate` of each open transaction, and writes the marker again.

use crate::transaction::state::TransactionStatus;
use crate::transaction::transaction::{Transaction, skip_lost_epochs};
use crate::transaction::turn::Turn;
use crate::transaction::{OWN_EPOCHS, Producer, Transactions};
use compact_str::CompactString;
use ottla_base::types::{ErrorCode, NO_TIMESTAMP, PartitionId, ProducerEpoch, Timestamp};
use std::collections::HashMap;
use std::ops::RangeInclusive;

/// How a transaction that is open in a partition will end, as far as its coordinator knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// The coordinator will send its marker to the partition.
    Pending,
    /// The transaction has ended, and the partition has lost the marker.
    Ended {
        commit: bool,
        /// Epoch for the marker.
        epoch: ProducerEpoch,
    },
    /// The transaction has ended, but the coordinator cannot tell it from others of this producer that may have had
    /// another outcome.
    Unclear,
    /// This coordinator does not know the transaction. Another coordinator may know it, or its record was lost.
    Unknown,
}

/// A transaction that is open in a partition.
#[derive(Clone, Debug)]
pub struct Unended {
    pub producer: Producer,
    pub topic: CompactString,
    pub partition: PartitionId,
    /// Timestamp of the producer's last marker in the partition, or `NO_TIMESTAMP` if there is none; `None` if that is
    /// not known.
    pub last_marker: Option<Timestamp>,
    /// Compaction may have removed markers from before this time, so `last_marker` may not be the last one written.
    pub markers_kept_since: Timestamp,
    /// Timestamp of the transaction's first batch, set by the producer's clock; `NO_TIMESTAMP` if unknown.
    pub began: Timestamp,
    /// Whether the broker has set that timestamp instead, as it does for committed offsets.
    pub has_broker_time: bool,
    /// Whether that batch has the sequence number 0, so that it is the first one of its epoch in this partition.
    pub is_first_of_epoch: bool,
}

/// Maximum difference that is assumed between a producer's clock and the coordinator's.
const LARGEST_SKEW_MS: i64 = 60_000;
/// Maximum time that is assumed between a decision and its markers.
const MARKER_DELAY_MS: i64 = 1_000;

/// How the transactions of one producer have ended, as far as the log still contained it when it was loaded.
pub struct Endings {
    /// The first epoch of which the log has all transactions. Compaction may have removed earlier ones.
    since: ProducerEpoch,
    /// How many gaps the log had before the producer's latest record.
    gaps: u64,
    /// When the outcome of the latest transaction was decided.
    decided: Timestamp,
    /// When all markers of the latest complete transaction had been written.
    completed: Timestamp,
    /// The latest time from which the clock was set back during these transactions.
    set_back_from: Option<Timestamp>,
    /// The endings in each partition, oldest first.
    partitions: HashMap<(CompactString, PartitionId), Vec<Ending>>,
    /// Whether the producer has begun another transaction since. Its ending is not collected any more.
    is_outdated: bool,
}

/// The outcome of one transaction, or of several consecutive ones that ended in the same way.
#[derive(Clone)]
struct Ending {
    commit: bool,
    /// Epoch of the markers. `None` if each transaction has its own epoch.
    marker_epoch: Option<ProducerEpoch>,
    /// Producer epochs that the transaction's records in the partition can have.
    epochs: RangeInclusive<i32>,
    /// The timestamps that a producer with a good clock can have given to the records of the first one.
    first_times: RangeInclusive<Timestamp>,
    /// When the last one began.
    started: Timestamp,
    /// When the outcome of the last one was decided.
    decided: Timestamp,
    /// When the markers of the producer's transaction before the last one had been written.
    previous_completed: Timestamp,
}

impl Ending {
    /// Reads the record with which the outcome of a transaction was decided.
    fn new(transaction: &Transaction, previous_completed: Timestamp) -> Ending {
        let commit = transaction.state == TransactionStatus::PrepareCommit;
        let has_own_epoch = transaction.version >= OWN_EPOCHS;
        let decided = i32::from(transaction.producer.epoch);
        // With a shared epoch, the record of a requested end has the epoch of the transaction. If the coordinator
        // aborts the transaction itself, the record has the next epoch.
        let epochs = match has_own_epoch {
            true => decided - 1..=decided - 1,
            false if commit => decided..=decided,
            false => decided - 1..=decided,
        };
        Ending {
            commit,
            marker_epoch: (!has_own_epoch).then_some(transaction.producer.epoch),
            epochs,
            first_times: transaction.started.saturating_sub(LARGEST_SKEW_MS)..=transaction.updated,
            started: transaction.started,
            decided: transaction.updated,
            previous_completed,
        }
    }

    /// Adds the next transaction if it has the same outcome. Returns `false` if it has another one.
    fn extend(&mut self, next: &Ending) -> bool {
        let is_same = self.commit == next.commit && self.marker_epoch == next.marker_epoch;
        if is_same {
            self.epochs = *self.epochs.start()..=*next.epochs.end();
            (self.started, self.decided) = (next.started, next.decided);
            self.previous_completed = next.previous_completed;
        }
        is_same
    }
}

/// The first epoch of which all transactions are known if the records before this one are not.
fn first_complete_epoch(record: &Transaction) -> ProducerEpoch {
    let begins_epoch = record.state == TransactionStatus::Empty || record.version >= OWN_EPOCHS;
    record.producer.epoch.saturating_add(i16::from(!begins_epoch))
}

/// Whether no transaction can have ended between these two records of a producer.
fn are_adjacent(before: &Transaction, next: &Transaction) -> bool {
    let has_begun = next.started != NO_TIMESTAMP;
    let is_same_transaction = next.started == before.started && (has_begun || next.updated == before.updated);
    let begins_own_epoch = next.state == TransactionStatus::Ongoing && next.version >= OWN_EPOCHS;
    is_same_transaction || (begins_own_epoch && next.producer == before.producer)
}

impl Endings {
    /// An empty history for a producer with this first record in the log, which comes after this many gaps.
    pub(in crate::transaction) fn since(first: &Transaction, gaps: u64) -> Endings {
        Endings {
            since: first_complete_epoch(first),
            gaps,
            decided: NO_TIMESTAMP,
            completed: NO_TIMESTAMP,
            set_back_from: None,
            partitions: HashMap::new(),
            is_outdated: false,
        }
    }

    /// Call this if the producer goes on after the log was loaded. Endings stay only for partitions in which each transaction
    /// had its own epoch, because later transactions cannot be confused with them.
    pub(in crate::transaction) fn outdate(&mut self) {
        if !std::mem::replace(&mut self.is_outdated, true) {
            let has_own_epoch = |ending: &Ending| ending.marker_epoch.is_none();
            self.partitions.retain(|_, endings| endings.iter().all(has_own_epoch));
        }
    }

    /// Call this for each record but the first. A replica that was away during a compaction has a gap in its log, in which
    /// transactions may have been committed.
    pub(in crate::transaction) fn follow(&mut self, before: &Transaction, next: &Transaction, gaps: u64) {
        if matches!(
            before.state,
            TransactionStatus::CompleteCommit | TransactionStatus::CompleteAbort
        ) {
            self.completed = before.updated;
        }
        let follows_gap = std::mem::replace(&mut self.gaps, gaps) != gaps;
        if follows_gap && !are_adjacent(before, next) {
            self.since = first_complete_epoch(next);
        }
    }

    /// Stores the outcome of a transaction from its PrepareCommit or PrepareAbort record.
    pub(in crate::transaction) fn remember(&mut self, transaction: &Transaction) {
        let next = Ending::new(transaction, self.completed);
        let before = self.decided.max(transaction.started);
        if transaction.started.min(transaction.updated) < before {
            self.set_back_from = self.set_back_from.max(Some(before));
        }
        self.decided = next.decided;
        for (topic, partitions) in &transaction.partitions {
            for partition in partitions {
                let endings = self.partitions.entry((topic.clone(), *partition)).or_default();
                // The epochs in a gap must not get the outcome of the transactions around it.
                let is_before_gap =
                    |last: &Ending| last.marker_epoch.is_none() && *last.epochs.end() < self.since.into();
                if !endings
                    .last_mut()
                    .is_some_and(|last| !is_before_gap(last) && last.extend(&next))
                {
                    endings.push(next.clone());
                }
            }
        }
    }

    /// Whether the time of the last marker can be compared with those of later transactions. It cannot if the clock may have been
    /// set back since.
    fn is_clock_good(&self, unended: &Unended) -> bool {
        self.set_back_from
            .is_none_or(|from| unended.last_marker > Some(from.saturating_add(MARKER_DELAY_MS)))
    }

    /// Finds the ending that belongs to this open transaction. Returns `None` if none is known for its partition and
    /// epoch. `may_be_current` means that the producer's current transaction includes the partition.
    fn of(&self, unended: &Unended, may_be_current: bool) -> Option<Fate> {
        let endings = self.partitions.get(&(unended.topic.clone(), unended.partition))?;
        let epoch = unended.producer.epoch;
        let is_possible = |ending: &&Ending| ending.epochs.contains(&i32::from(epoch));
        let mut possible = endings.iter().filter(is_possible).peekable();
        let shares_epoch = possible.peek()?.marker_epoch.is_some();
        let ending = match unended.last_marker {
            _ if !shares_epoch => possible.next(),
            None => return Some(Fate::Unclear),
            // The partition may have dropped the producer's state, or may have been created again. Only the timestamp can tell
            // the current transaction from an earlier one, and a client may set that to any time. So it has to fit exactly.
            Some(NO_TIMESTAMP) if may_be_current => {
                possible.find(|ending| unended.is_first_of_epoch && ending.first_times.contains(&unended.began))
            }
            Some(NO_TIMESTAMP) => {
                let first_since = |time: Timestamp| possible.clone().find(|ending| ending.decided >= time);
                let if_clock_is_ahead = first_since(unended.began.saturating_sub(LARGEST_SKEW_MS));
                match (if_clock_is_ahead, first_since(unended.began)) {
                    (Some(one), Some(other)) if one.commit != other.commit => return Some(Fate::Unclear),
                    // The partition has forgotten earlier batches of this epoch. The commit may be theirs, and these records may
                    // belong to a later transaction that the coordinator has lost.
                    (Some(one), None) if one.commit && !unended.is_first_of_epoch => return Some(Fate::Unclear),
                    // The first batch of an epoch most likely belongs to its first transaction, whatever its timestamp is.
                    (None, _) if unended.is_first_of_epoch => return Some(Fate::Unclear),
                    _ => if_clock_is_ahead,
                }
            }
            // The partition has the markers of all transactions that were decided earlier, even if the clock was set
            // back since.
            Some(last_marker) => {
                let latest_first = endings.iter().rev().filter(is_possible);
                let is_later = |ending: &&Ending| ending.decided > last_marker;
                let later: Vec<_> = latest_first.clone().take_while(is_later).collect();
                // If a transaction began and ended in the marker's millisecond, the marker may be that of the one before it.
                if let Some(ending) = latest_first.clone().nth(later.len())
                    && [ending.started, ending.decided] == [last_marker; 2]
                    && later
                        .last()
                        .is_none_or(|next| next.commit != ending.commit && ending.previous_completed >= last_marker)
                {
                    return Some(Fate::Unclear);
                }
                // Compaction may have removed the marker of the first one. Then the open transaction is a later one.
                let may_be_removed = |first: &&Ending| first.decided < unended.markers_kept_since;
                if later.last().is_some_and(may_be_removed) && (may_be_current || later.len() > 1) {
                    return Some(Fate::Unclear);
                }
                later.last().copied()
            }
        };
        // The partition may have lost whole transactions before the open one.
        let is_older = |ending: &Ending| shares_epoch && unended.has_broker_time && ending.decided < unended.began;
        let ending = match ending {
            Some(ending) if is_older(ending) => {
                let mut possible = endings.iter().filter(is_possible);
                let Some(newer) = possible.find(|ending| !is_older(ending)) else {
                    return Some(Fate::Unclear);
                };
                Some(newer)
            }
            ending => ending,
        };
        Some(match ending {
            Some(ending) => Fate::Ended {
                commit: ending.commit,
                epoch: ending.marker_epoch.unwrap_or(epoch.saturating_add(1)),
            },
            None if !self.is_clock_good(unended) => Fate::Unclear,
            // The open transaction is newer than all known ones, and the coordinator has lost it.
            None => Fate::Unknown,
        })
    }
}

impl Transactions {
    /// Tells how an open transaction will end or has ended. It uses the producer's current transaction, and the endings
    /// that were found in the log when it was loaded.
    pub(in crate::transaction) fn fate(&self, unended: &Unended) -> Fate {
        let producer = unended.producer;
        let endings = self.endings.get(&producer.id);
        let known = self.by_producer(producer.id).map(|(_, known)| known);
        let may_be_current = known.is_some_and(|known| known.has(&unended.topic, unended.partition));
        let ended = endings.and_then(|endings| endings.of(unended, may_be_current));
        let Some(known) = known else {
            // The transactional id may have a new producer id in the meantime.
            return ended.unwrap_or(Fate::Unknown);
        };
        // By how many epochs the coordinator is ahead of the records in the partition.
        let ahead = i32::from(known.producer.epoch) - i32::from(producer.epoch);
        let owns_epoch = known.version >= OWN_EPOCHS;
        // The partition would refuse a marker with an epoch that is too old, and the transaction would stay open.
        let least = i32::from(owns_epoch && known.state.is_prepared());
        // The next marker must not end an earlier transaction with its own outcome.
        let is_earlier = match ended {
            // A marker with the producer's own epoch means a shared epoch, even if the coordinator has since aborted the
            // next transaction by the newer protocol.
            Some(Fate::Ended { epoch, .. }) => ahead > least || !owns_epoch || epoch == producer.epoch,
            _ => false,
        };
        // The partition already has the marker of the prepared transaction. So the open one is the next, of which the
        // coordinator has lost all records. The marker that is sent again must not end it, too.
        let is_clock_good = endings.is_none_or(|endings| endings.is_clock_good(unended));
        let has_marker = |written: Timestamp| is_clock_good && written >= known.updated && written > known.started;
        if may_be_current && !owns_epoch && known.state.is_prepared() && unended.last_marker.is_some_and(has_marker) {
            return Fate::Unknown;
        }
        if may_be_current && ahead >= least && !is_earlier {
            return Fate::Pending;
        }
        if let Some(fate) = ended {
            return fate;
        }
        let is_committed = matches!(
            known.state,
            TransactionStatus::PrepareCommit | TransactionStatus::CompleteCommit
        );
        // The log begins with the latest record of each transactional id. If that transaction has ended, earlier ones
        // with the same epoch are unknown.
        let is_over = !matches!(known.state, TransactionStatus::Empty | TransactionStatus::Ongoing);
        // They are also unknown once the producer has gone on.
        let endings = endings.filter(|endings| !endings.is_outdated);
        let lacks_endings = endings.is_none_or(|endings| is_over && endings.partitions.is_empty());
        if ahead == 0 && !owns_epoch && lacks_endings {
            return Fate::Unclear;
        }
        if ahead <= 0 {
            return Fate::Unknown;
        }
        let ended = |commit| Fate::Ended {
            commit,
            epoch: producer.epoch.saturating_add(1),
        };
        // With a shared epoch, the last transaction may be another one than that in the partition.
        if owns_epoch && ahead == 1 && is_over {
            return ended(is_committed);
        }
        // If the log still contains records of that epoch, no transaction with this partition was committed in it.
        let is_told = endings.is_some_and(|endings| endings.since <= producer.epoch);
        if is_told { ended(false) } else { Fate::Unclear }
    }

    /// Fences a producer that wrote with this epoch, if this coordinator knows it. Its transaction was aborted in some
    /// partitions, so it must not go on and commit the rest.
    pub(in crate::transaction) fn fence(&mut self, turn: &mut Turn<'_>, producer: Producer) -> Result<(), ErrorCode> {
        // The producer may be several lost transactions further. And with the epoch of the abort marker, its EndTxn would look
        // like the repetition of a successful one.
        let epoch = skip_lost_epochs(producer.epoch).max(producer.epoch.saturating_add(2));
        let known = self.by_producer(producer.id);
        let Some((id, known)) = known.filter(|(_, known)| known.producer.epoch <= producer.epoch) else {
            return Ok(());
        };
        // With a higher epoch, the markers of the prepared transaction would also end later ones that were lost here.
        if known.state.is_prepared() && (known.version >= OWN_EPOCHS || known.producer.epoch < producer.epoch) {
            let later = self.fenced_later.entry(producer.id).or_insert(epoch);
            *later = epoch.max(*later);
            return Ok(());
        }
        let (id, fenced) = (id.clone(), known.clone().fenced_with(epoch));
        if fenced.state == TransactionStatus::Ongoing {
            let aborted = fenced.aborted(turn.version(), None, turn.now());
            return self.prepare(turn, &id, aborted);
        }
        turn.write(&id, fenced, false)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transaction::records::Record;
    use crate::transaction::testing::{Driver, with_transaction_version};
    use crate::transaction::{Command, Reply, SHARED_EPOCH};
    use ottla_base::machine::Machine;

    const LOST: Fate = Fate::Ended {
        commit: false,
        epoch: 1,
    };

    #[test]
    fn a_prepared_transaction_keeps_its_epoch_and_its_producer_is_fenced_afterwards() {
        let mut driver = Driver::new();
        let first = driver.begin("x", None).unwrap();
        driver.add("x", first, &[0], OWN_EPOCHS);
        let next = driver.end("x", first, true, OWN_EPOCHS).unwrap();
        driver.reload();
        driver.run(Command::Fence(next));
        let epochs: Vec<_> = driver.settle().iter().map(|marker| marker.producer.epoch).collect();
        assert_eq!(epochs, [next.epoch]);
        assert_eq!(driver.add("x", next, &[1], OWN_EPOCHS), ErrorCode::ProducerFenced);
        let later = Producer {
            epoch: next.epoch + 1,
            ..next
        };
        let fate = fate(&mut driver, later, 1, None);
        assert!(matches!(fate, Fate::Ended { commit: false, .. }), "{fate:?}");
        assert!(driver.end("x", later, true, OWN_EPOCHS).is_err());
    }

    /// A coordinator whose log has these records, with a gap after the first one.
    fn loaded_with_gap(records: impl IntoIterator<Item = Transaction>) -> Transactions {
        let mut machine = Transactions::new();
        for (place, transaction) in records.into_iter().enumerate() {
            if place == 1 {
                machine.note_gap();
            }
            machine.apply(&Record {
                transactional_id: "x".into(),
                transaction: Some(transaction),
                version: 1,
                is_taken: false,
            });
        }
        machine
    }

    #[test]
    fn a_transaction_whose_records_were_compacted_away_is_not_taken_for_an_aborted_one() {
        let begun = Transaction::new(7, 1_000).with_next_epoch(None, 1_000, 0).unwrap();
        let unended = without_marker(begun.producer, NO_TIMESTAMP);
        let committed = Fate::Ended { commit: true, epoch: 1 };
        let ended = |commit| begun.prepared(commit, OWN_EPOCHS, None, 5).completed(5);
        for (mut last, epoch, expected) in [
            (ended(true), 1, committed),
            (ended(true), 2, Fate::Unclear),
            (ended(false), 2, Fate::Unclear),
            (begun.with_next_epoch(None, 1_000, 5).unwrap(), 2, Fate::Unclear),
        ] {
            last.producer.epoch = epoch;
            assert_eq!(loaded_with_gap([begun.clone(), last]).fate(&unended), expected);
        }
    }

    #[test]
    fn a_transaction_in_a_gap_does_not_get_the_outcome_of_those_around_it() {
        let begun = Transaction::new(7, 1_000).with_next_epoch(None, 1_000, 0).unwrap();
        let [first, second] = [1, 4].map(|epoch| {
            let mut commit = begun.prepared(true, OWN_EPOCHS, None, 0);
            commit.partitions.entry("t".into()).or_default().insert(0);
            (commit.producer.epoch, commit.started) = (epoch, epoch.into());
            commit
        });
        let unended = without_marker(Producer { id: 7, epoch: 1 }, NO_TIMESTAMP);
        let last = second.completed(5);
        assert_eq!(loaded_with_gap([first, second, last]).fate(&unended), Fate::Unclear);
    }

    /// The coordinator's answers for two partitions.
    fn fates(driver: &mut Driver, producer: Producer) -> [Fate; 2] {
        [0, 1].map(|partition| fate(driver, producer, partition, Some(NO_TIMESTAMP)))
    }

    fn fate(driver: &mut Driver, producer: Producer, partition: PartitionId, last_marker: Option<Timestamp>) -> Fate {
        let unended = Unended {
            partition,
            last_marker,
            ..without_marker(producer, NO_TIMESTAMP)
        };
        ask(driver, unended)
    }

    fn ask(driver: &mut Driver, unended: Unended) -> Fate {
        match driver.run(Command::Fate(unended)) {
            Reply::Fate(fate) => fate,
            _ => panic!("no fate"),
        }
    }

    #[test]
    fn the_coordinator_reports_whether_an_open_transaction_is_hanging() {
        for commit in [true, false] {
            let mut driver = Driver::new();
            let producer = driver.begin("x", None).unwrap();
            driver.add("x", producer, &[0], OWN_EPOCHS);
            assert_eq!(fates(&mut driver, producer), [Fate::Pending, Fate::Unknown]);
            let next = driver.end("x", producer, commit, OWN_EPOCHS).unwrap();
            let ended = Fate::Ended { commit, epoch: 1 };
            assert_eq!(fates(&mut driver, producer), [Fate::Pending, ended]);
            driver.settle();
            assert_eq!(fates(&mut driver, producer), [ended, ended]);
            driver.add("x", next, &[0], OWN_EPOCHS);
            assert_eq!(
                fates(&mut driver, producer),
                [Fate::Pending, Fate::Unclear],
                "the next marker ends both"
            );
            driver.end("x", next, true, OWN_EPOCHS).unwrap();
            driver.settle();
            assert_eq!(fates(&mut driver, producer), [Fate::Unclear; 2]);
            driver.reload();
            assert_eq!(fates(&mut driver, producer), [ended, LOST], "the log tells");
            driver.compact();
            driver.reload();
            assert_eq!(fates(&mut driver, producer), [Fate::Unclear; 2], "it does not any more");
        }
    }

    #[test]
    fn the_hanging_transaction_is_the_first_one_without_a_marker() {
        for version in [SHARED_EPOCH, OWN_EPOCHS] {
            let mut driver = Driver::new();
            let mut producer = driver.begin("x", None).unwrap();
            let mut decided = Vec::new();
            for commit in [false, true, true, false] {
                driver.add("x", producer, &[0], version);
                driver.world.now += 10;
                decided.push((producer, commit, driver.world.now));
                producer = driver.end("x", producer, commit, version).unwrap();
                driver.settle();
            }
            driver.reload();
            // Another transaction is open in the same partition.
            driver.add("x", producer, &[0], version);
            driver.reload();
            let now = driver.world.now;
            for (producer, commit, at) in decided {
                let found = fate(&mut driver, producer, 0, Some(at - 10));
                let is_right = matches!(found, Fate::Ended { commit: found, .. } if found == commit);
                assert!(is_right, "version {version}, {producer:?}: {found:?}");
            }
            assert_eq!(fate(&mut driver, producer, 0, Some(now)), Fate::Pending, "{version}");
        }
    }

    #[test]
    fn open_transactions_are_not_confused_with_transactions_that_ended_earlier() {
        let mut driver = Driver::new();
        let producer = driver.begin("x", None).unwrap();
        driver.add("x", producer, &[0], SHARED_EPOCH);
        let decided = driver.world.now;
        driver.end("x", producer, true, SHARED_EPOCH).unwrap();
        driver.settle();
        driver.world.now += 2 * LARGEST_SKEW_MS;
        driver.reload();
        let committed = Fate::Ended { commit: true, epoch: 0 };
        let mut found = Vec::new();
        for is_current in [false, true] {
            if is_current {
                driver.add("x", producer, &[0], SHARED_EPOCH);
                driver.reload();
            }
            // The partition has dropped the producer's state, or its topic was created again.
            found.extend(
                [decided, decided + 1_000, decided + LARGEST_SKEW_MS + 1_000]
                    .map(|began| ask(&mut driver, without_marker(producer, began))),
            );
        }
        assert_eq!(found[..3], [committed, committed, Fate::Unclear]);
        assert_eq!(found[3..], [committed, Fate::Pending, Fate::Pending]);
    }

    #[test]
    fn a_marker_that_compaction_has_removed_does_not_count_as_lost() {
        let mut driver = Driver::new();
        let producer = driver.begin("x", None).unwrap();
        driver.add("x", producer, &[0], SHARED_EPOCH);
        let decided = driver.world.now;
        driver.end("x", producer, false, SHARED_EPOCH).unwrap();
        driver.settle();
        driver.add("x", producer, &[0], SHARED_EPOCH);
        driver.reload();
        let fates = [decided, decided + 1].map(|markers_kept_since| {
            let unended = Unended {
                last_marker: Some(decided - 1),
                markers_kept_since,
                is_first_of_epoch: false,
                ..without_marker(producer, 0)
            };
            ask(&mut driver, unended)
        });
        let aborted = Fate::Ended {
            commit: false,
            epoch: 0,
        };
        assert_eq!(fates, [aborted, Fate::Pending]);
    }

    #[test]
    fn old_record_timestamps_do_not_make_the_current_transaction_look_like_an_earlier_one() {
        let mut driver = Driver::new();
        let producer = driver.begin("x", None).unwrap();
        driver.add("x", producer, &[0], SHARED_EPOCH);
        driver.end("x", producer, false, SHARED_EPOCH).unwrap();
        driver.settle();
        driver.add("x", producer, &[0], SHARED_EPOCH);
        driver.reload();
        let now = driver.world.now;
        for (began, is_first_of_epoch) in [(now, false), (now - 3_600_000, true)] {
            let unended = Unended {
                is_first_of_epoch,
                ..without_marker(producer, began)
            };
            assert_eq!(ask(&mut driver, unended), Fate::Pending, "{began}");
        }
    }

    #[test]
    fn a_commit_is_not_given_up_because_of_timestamps_that_prove_nothing() {
        let (mut driver, producer) = reloaded_after_a_commit();
        let now = driver.world.now;
        assert_eq!(
            fate(&mut driver, producer, 0, Some(now)),
            Fate::Unclear,
            "all in one millisecond"
        );
        assert_eq!(
            fate(&mut driver, producer, 0, Some(now + 1)),
            Fate::Unknown,
            "a later marker"
        );
        assert_eq!(
            ask(&mut driver, without_marker(producer, now + 600_000)),
            Fate::Unclear,
            "the producer's clock is ahead"
        );
    }

    /// A coordinator whose log has one transaction of a producer with a shared epoch, committed in partition 0.
    fn reloaded_after_a_commit() -> (Driver, Producer) {
        let mut driver = Driver::new();
        let producer = driver.begin("x", None).unwrap();
        driver.add("x", producer, &[0], SHARED_EPOCH);
        driver.end("x", producer, true, SHARED_EPOCH).unwrap();
        driver.settle();
        driver.reload();
        (driver, producer)
    }

    #[test]
    fn a_committed_transaction_is_not_aborted_because_its_producer_goes_on_elsewhere() {
        let (mut driver, producer) = reloaded_after_a_commit();
        assert_eq!(fate(&mut driver, producer, 0, None), Fate::Unclear);
        driver.add("x", producer, &[1], SHARED_EPOCH);
        assert_eq!(fate(&mut driver, producer, 0, None), Fate::Unclear);
    }

    #[test]
    fn the_ending_of_a_transaction_with_its_own_epoch_is_still_known_after_its_producer_has_gone_on() {
        let mut driver = Driver::new();
        let first = driver.begin("x", None).unwrap();
        driver.add("x", first, &[0], OWN_EPOCHS);
        let mut producer = driver.end("x", first, false, OWN_EPOCHS).unwrap();
        driver.settle();
        driver.reload();
        let second = producer;
        for _ in 0..2 {
            driver.add("x", producer, &[1], OWN_EPOCHS);
            producer = driver.end("x", producer, true, OWN_EPOCHS).unwrap();
            driver.settle();
        }
        assert_eq!(fate(&mut driver, first, 0, None), LOST);
        assert_eq!(fate(&mut driver, second, 1, None), Fate::Unclear);
    }

    #[test]
    fn an_abort_in_the_millisecond_of_the_previous_marker_does_not_get_the_next_outcome() {
        let (mut driver, producer) = reloaded_after_a_commit();
        let last_marker = driver.world.now;
        for commit in [false, true] {
            driver.add("x", producer, &[0], SHARED_EPOCH);
            driver.end("x", producer, commit, SHARED_EPOCH).unwrap();
            driver.settle();
            driver.world.now += 10;
        }
        driver.reload();
        assert_eq!(fate(&mut driver, producer, 0, Some(last_marker)), Fate::Unclear);
    }

    /// Ends one transaction for each outcome in partition 0, ten milliseconds apart. Returns their times.
    fn end_in_turn<const N: usize>(driver: &mut Driver, producer: Producer, commits: [bool; N]) -> [Timestamp; N] {
        let times = commits.map(|commit| {
            driver.world.now += 10;
            driver.add("x", producer, &[0], SHARED_EPOCH);
            driver.end("x", producer, commit, SHARED_EPOCH).unwrap();
            driver.settle();
            driver.world.now
        });
        driver.reload();
        times
    }

    #[test]
    fn a_quick_transaction_after_a_pause_has_written_the_marker_of_its_millisecond() {
        let (mut driver, producer) = reloaded_after_a_commit();
        let [aborted, _] = end_in_turn(&mut driver, producer, [false, true]);
        let committed = Fate::Ended { commit: true, epoch: 0 };
        assert_eq!(fate(&mut driver, producer, 0, Some(aborted)), committed);
    }

    #[test]
    fn a_marker_that_compaction_may_have_removed_does_not_give_a_transaction_the_next_outcome() {
        let (mut driver, producer) = reloaded_after_a_commit();
        let [_, committed, aborted] = end_in_turn(&mut driver, producer, [false, true, false]);
        let unended = Unended {
            last_marker: Some(committed - 1),
            markers_kept_since: aborted,
            ..without_marker(producer, committed)
        };
        assert_eq!(ask(&mut driver, unended), Fate::Unclear);
    }

    #[test]
    fn offsets_do_not_get_the_outcome_of_an_older_transaction_that_their_partition_has_lost() {
        let (mut driver, producer) = reloaded_after_a_commit();
        let [aborted, committed] = end_in_turn(&mut driver, producer, [false, true]);
        let unended = Unended {
            last_marker: Some(aborted - 1),
            has_broker_time: true,
            ..without_marker(producer, committed)
        };
        assert_eq!(ask(&mut driver, unended), Fate::Ended { commit: true, epoch: 0 });
    }

    #[test]
    fn a_commit_is_not_taken_for_a_later_abort_by_the_coordinator() {
        let (mut driver, producer) = reloaded_after_a_commit();
        driver.world.image = with_transaction_version(OWN_EPOCHS);
        driver.add("x", producer, &[0], SHARED_EPOCH);
        driver.sleep(3_600_000);
        driver.settle();
        driver.reload();
        driver.begin("x", None).unwrap();
        assert_eq!(fate(&mut driver, producer, 0, None), Fate::Unclear);
    }

    #[test]
    fn a_producer_is_fenced_however_many_of_its_transactions_were_lost() {
        for lost in 0..5 {
            let mut driver = Driver::new();
            let mut producer = driver.begin("x", None).unwrap();
            driver.run(Command::Fence(producer));
            producer.epoch += lost;
            assert_eq!(driver.add("x", producer, &[0], OWN_EPOCHS), ErrorCode::ProducerFenced);
        }
    }

    #[test]
    fn offsets_that_are_newer_than_the_last_known_commit_are_not_committed_by_it() {
        let (mut driver, producer) = reloaded_after_a_commit();
        let decided = driver.world.now;
        let committed = Fate::Ended { commit: true, epoch: 0 };
        for last_marker in [NO_TIMESTAMP, decided - 1] {
            for (began, expected) in [(decided, committed), (decided + 1, Fate::Unclear)] {
                let unended = Unended {
                    last_marker: Some(last_marker),
                    has_broker_time: true,
                    ..without_marker(producer, began)
                };
                assert_eq!(ask(&mut driver, unended), expected);
            }
        }
    }

    fn without_marker(producer: Producer, began: Timestamp) -> Unended {
        Unended {
            producer,
            topic: "t".into(),
            partition: 0,
            last_marker: Some(NO_TIMESTAMP),
            markers_kept_since: Timestamp::MIN,
            began,
            has_broker_time: false,
            is_first_of_epoch: true,
        }
    }

    #[test]
    fn the_outcome_is_unclear_if_it_depends_on_the_producers_clock() {
        let mut driver = Driver::new();
        let producer = driver.begin("x", None).unwrap();
        for commit in [true, false] {
            driver.world.now += 1_000;
            driver.add("x", producer, &[0], SHARED_EPOCH);
            driver.end("x", producer, commit, SHARED_EPOCH).unwrap();
            driver.settle();
        }
        driver.reload();
        let unended = without_marker(producer, driver.world.now);
        assert_eq!(ask(&mut driver, unended), Fate::Unclear);
    }

    #[test]
    fn records_that_are_newer_than_the_last_known_commit_are_not_committed_by_it() {
        let (mut driver, producer) = reloaded_after_a_commit();
        // The topic was created again, and the coordinator has lost the next transaction.
        let unended = Unended {
            is_first_of_epoch: false,
            ..without_marker(producer, driver.world.now + 1_000)
        };
        assert_eq!(ask(&mut driver, unended), Fate::Unclear);
    }

    #[test]
    fn a_prepared_commit_is_finished_after_the_clock_was_set_back() {
        let mut driver = Driver::new();
        let producer = driver.begin("x", None).unwrap();
        driver.add("x", producer, &[0], SHARED_EPOCH);
        driver.end("x", producer, true, SHARED_EPOCH).unwrap();
        driver.settle();
        let last_marker = driver.world.now;
        driver.world.now -= 2_000;
        for _ in 0..2 {
            driver.add("x", producer, &[0], SHARED_EPOCH);
            driver.end("x", producer, true, SHARED_EPOCH).unwrap();
            driver.reload();
            assert_eq!(fate(&mut driver, producer, 0, Some(last_marker)), Fate::Pending);
            driver.settle();
            assert_eq!(fate(&mut driver, producer, 0, Some(last_marker)), Fate::Unclear);
        }
        let much_later = Some(last_marker + 2 * MARKER_DELAY_MS);
        assert_eq!(fate(&mut driver, producer, 0, much_later), Fate::Unknown);
    }

    #[test]
    fn a_transaction_that_times_out_after_a_start_does_not_hide_how_the_previous_one_ended() {
        for (version, epoch) in [(OWN_EPOCHS, 1), (SHARED_EPOCH, 0)] {
            let mut driver = Driver::new();
            driver.world.image = with_transaction_version(OWN_EPOCHS);
            let first = driver.begin("x", None).unwrap();
            driver.add("x", first, &[0], version);
            let decided = driver.world.now;
            let second = driver.end("x", first, true, version).unwrap();
            driver.settle();
            driver.add("x", second, &[0], version);
            driver.world.now += 3_600_000;
            driver.reload();
            driver.sleep(5_000);
            assert_eq!(driver.state("x"), "PrepareAbort");
            let committed = Fate::Ended { commit: true, epoch };
            assert_eq!(fate(&mut driver, first, 0, Some(decided - 1)), committed, "{version}");
            assert_eq!(fate(&mut driver, second, 0, Some(decided)), Fate::Pending, "{version}");
        }
    }

    #[test]
    fn endings_are_kept_only_while_they_are_needed() {
        let (mut driver, _) = reloaded_after_a_commit();
        assert_eq!(driver.machine.endings.len(), 1);
        driver.run(Command::ForgetEndings);
        assert!(driver.machine.endings.is_empty());
    }

    #[test]
    fn a_marker_that_is_sent_again_does_not_end_the_next_transaction() {
        let mut driver = Driver::new();
        let producer = driver.begin("x", None).unwrap();
        let started = driver.world.now;
        driver.add("x", producer, &[0], SHARED_EPOCH);
        driver.world.now += 10;
        driver.end("x", producer, true, SHARED_EPOCH).unwrap();
        // The coordinator's log has lost everything after PrepareCommit.
        driver.reload();
        assert_eq!(fate(&mut driver, producer, 0, Some(started + 10)), Fate::Unknown);
        let committed = Fate::Ended { commit: true, epoch: 0 };
        assert_eq!(fate(&mut driver, producer, 0, Some(started)), committed);
    }

    #[test]
    fn a_producer_whose_transaction_was_aborted_without_its_coordinator_cannot_commit_the_rest() {
        for version in [SHARED_EPOCH, OWN_EPOCHS] {
            for state in ["CompleteCommit", "Ongoing", "PrepareCommit"] {
                let mut driver = Driver::new();
                let mut producer = driver.begin("x", None).unwrap();
                driver.add("x", producer, &[0], version);
                if state != "Ongoing" {
                    producer = driver.end("x", producer, true, version).unwrap();
                }
                if state == "CompleteCommit" {
                    driver.settle();
                }
                assert_eq!(driver.state("x"), state);
                driver.run(Command::Fence(producer));
                driver.settle();
                assert_eq!(driver.add("x", producer, &[1], version), ErrorCode::ProducerFenced);
                assert_eq!(driver.end("x", producer, true, version), Err(ErrorCode::ProducerFenced));
                assert!(driver.begin("x", None).unwrap().epoch > producer.epoch + 1, "{state}");
            }
        }
    }

    #[test]
    fn setting_the_clock_back_does_not_confuse_transactions_with_earlier_ones() {
        let mut driver = Driver::new();
        let producer = driver.begin("x", None).unwrap();
        let mut last = 0;
        for commit in [true, false] {
            driver.add("x", producer, &[0], SHARED_EPOCH);
            driver.end("x", producer, commit, SHARED_EPOCH).unwrap();
            driver.settle();
            last = driver.world.now;
            driver.world.now -= 100;
        }
        driver.add("x", producer, &[0], SHARED_EPOCH);
        driver.reload();
        assert_eq!(fate(&mut driver, producer, 0, Some(last)), Fate::Pending);
    }

    #[test]
    fn the_outcome_of_transactions_with_later_epochs_is_unknown() {
        let mut driver = Driver::new();
        let producer = driver.begin("x", None).unwrap();
        driver.add("x", producer, &[0], OWN_EPOCHS);
        let later = Producer { epoch: 1, ..producer };
        assert_eq!(fates(&mut driver, later), [Fate::Unknown; 2]);
        driver.end("x", producer, false, OWN_EPOCHS).unwrap();
        assert_eq!(fates(&mut driver, later), [Fate::Unknown; 2], "its marker is refused");
        let stranger = Producer { id: 7, epoch: 0 };
        assert_eq!(fates(&mut driver, stranger), [Fate::Unknown; 2]);
    }

    #[test]
    fn the_epoch_does_not_identify_transactions_before_transaction_version_2() {
        let mut driver = Driver::new();
        let producer = driver.begin("x", None).unwrap();
        driver.add("x", producer, &[0], SHARED_EPOCH);
        driver.end("x", producer, true, SHARED_EPOCH).unwrap();
        assert_eq!(fates(&mut driver, producer), [Fate::Pending, Fate::Unclear]);
        driver.settle();
        assert_eq!(fates(&mut driver, producer), [Fate::Unclear; 2]);
        driver.reload();
        let committed = Fate::Ended { commit: true, epoch: 0 };
        assert_eq!(
            fates(&mut driver, producer),
            [committed, Fate::Unknown],
            "the log tells"
        );
        let now = driver.world.now;
        for (last_marker, expected) in [
            (Some(now - 1), committed),
            (Some(now + 1), Fate::Unknown),
            (None, Fate::Unclear),
        ] {
            let found = fate(&mut driver, producer, 0, last_marker);
            assert_eq!(found, expected, "last marker: {last_marker:?}, now: {now}");
        }
        driver.compact();
        driver.reload();
        assert_eq!(fates(&mut driver, producer), [Fate::Unclear; 2], "it does not any more");
        driver.begin("x", None).unwrap();
        assert_eq!(fates(&mut driver, producer), [Fate::Unclear; 2]);
    }
}
