//! Random tests with several producers. Their requests get lost, arrive twice or arrive late, the coordinator can
//! restart at any moment, and the partitions check what they receive.
//!
//! In every run, no transaction stays open, a transaction has the same outcome in all partitions, a commit that was
//! acknowledged is a commit, and a fenced producer writes nothing.

use crate::transaction::testing::Driver;
use crate::transaction::{Marker, Producer};
use ottla_types::{ErrorCode, PartitionId, ProducerId};
use std::collections::{BTreeMap, HashMap};

const IDS: [&str; 3] = ["a", "b", "c"];
const PARTITIONS: u64 = 4;

/// A small random generator. Equal seeds give equal test runs.
struct SeededRandom(u64);

impl SeededRandom {
    fn below(&mut self, max: u64) -> u64 {
        self.0 = self
            .0
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % max
    }
}

/// State of one producer in one partition.
#[derive(Default)]
struct KnownTransactions {
    epoch: i16,
    /// Records since the last marker, by the number of their transaction.
    open: Vec<u64>,
}

/// A producer that once got a transactional id. It may have been fenced in the meantime without knowing it.
struct Writer {
    id: &'static str,
    producer: Producer,
    /// Number of its current transaction.
    transaction: u64,
    has_written: bool,
}

struct Scenario {
    driver: Driver,
    random: SeededRandom,
    writers: Vec<Writer>,
    partitions: Vec<HashMap<ProducerId, KnownTransactions>>,
    /// The outcome of each transaction, according to the markers.
    ends: BTreeMap<u64, bool>,
    promised: BTreeMap<u64, bool>,
    /// Markers in flight. Some of them are sent a second time.
    under_way: Vec<Marker>,
    newest: HashMap<&'static str, Producer>,
    transactions: u64,
}

#[test]
fn every_transaction_has_one_outcome_and_only_one_producer_stays_active() {
    let mut ended = 0;
    for seed in 1..=200 {
        let mut scenario = Scenario::new(seed);
        for _ in 0..600 {
            scenario.step();
        }
        scenario.finish(seed);
        ended += scenario.ends.len();
    }
    assert!(ended > 2_000, "the scenarios went nowhere: {ended}");
}

impl Scenario {
    fn new(seed: u64) -> Scenario {
        Scenario {
            driver: Driver::new(),
            random: SeededRandom(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15)),
            writers: Vec::new(),
            partitions: (0..PARTITIONS).map(|_| HashMap::new()).collect(),
            ends: BTreeMap::new(),
            promised: BTreeMap::new(),
            under_way: Vec::new(),
            newest: HashMap::new(),
            transactions: 0,
        }
    }

    fn step(&mut self) {
        match self.random.below(100) {
            0 => self.driver.reload(),
            1 => {
                let pause = self.random.below(40_000) as i64;
                self.driver.sleep(pause);
            }
            2..=8 => self.begin(),
            9..=30 => {
                let anew = self.random.below(10) == 0;
                let due = self.driver.due(anew);
                self.under_way.extend(due);
            }
            31..=55 => self.deliver(),
            56..=75 => self.end(),
            _ => self.write(),
        }
    }

    fn any_writer(&mut self) -> Option<usize> {
        let count = self.writers.len() as u64;
        (count > 0).then(|| self.random.below(count) as usize)
    }

    fn number(&mut self) -> u64 {
        self.transactions += 1;
        self.transactions
    }

    fn begin(&mut self) {
        let id = IDS[self.random.below(IDS.len() as u64) as usize];
        let Ok(producer) = self.driver.begin(id, None) else {
            return;
        };
        self.newest.insert(id, producer);
        let transaction = self.number();
        self.writers.push(Writer {
            id,
            producer,
            transaction,
            has_written: false,
        });
    }

    /// Writes a record as a partition leader does: the first record of a transaction is accepted only if the
    /// coordinator knows the transaction.
    fn write(&mut self) {
        let Some(writer) = self.any_writer() else { return };
        let index = self.random.below(PARTITIONS);
        let writer = &mut self.writers[writer];
        let known = self.partitions[index as usize].entry(writer.producer.id).or_default();
        if writer.producer.epoch < known.epoch {
            return;
        }
        if known.open.is_empty() || known.epoch != writer.producer.epoch {
            let added = self.driver.add(writer.id, writer.producer, &[index as PartitionId], 2);
            if added != ErrorCode::None {
                return;
            }
        }
        assert_eq!(self.newest[writer.id], writer.producer, "two writers are alive");
        known.epoch = writer.producer.epoch;
        known.open.push(writer.transaction);
        writer.has_written = true;
    }

    fn end(&mut self) {
        let Some(writer) = self.any_writer() else { return };
        let (commit, answer_is_lost) = (self.random.below(2) == 0, self.random.below(4) == 0);
        let next = self.number();
        let writer = &mut self.writers[writer];
        let Ok(producer) = self.driver.end(writer.id, writer.producer, commit, 2) else {
            return;
        };
        if writer.has_written {
            self.promised.insert(writer.transaction, commit);
        }
        if !answer_is_lost {
            self.newest.insert(writer.id, producer);
            (writer.producer, writer.transaction, writer.has_written) = (producer, next, false);
        }
    }

    /// Delivers a marker to some of its partitions, perhaps twice. The response may get lost.
    fn deliver(&mut self) {
        if self.under_way.is_empty() {
            return;
        }
        let index = self.random.below(self.under_way.len() as u64) as usize;
        let mut marker = match self.random.below(3) {
            0 => self.under_way[index].clone(),
            _ => self.under_way.swap_remove(index),
        };
        let lost = self.random.below(2) == 0 && marker.partitions.len() > 1;
        if lost {
            let rest = marker.partitions.split_off(1);
            self.under_way.push(Marker {
                partitions: rest,
                ..marker.clone()
            });
        }
        self.mark(&marker);
        self.driver.confirm_marker(&marker);
    }

    fn mark(&mut self, marker: &Marker) {
        for (_, index) in &marker.partitions {
            let known = self.partitions[*index as usize].entry(marker.producer.id).or_default();
            if marker.producer.epoch <= known.epoch {
                continue;
            }
            known.epoch = marker.producer.epoch;
            for transaction in known.open.drain(..) {
                let end = *self.ends.entry(transaction).or_insert(marker.commit);
                assert_eq!(end, marker.commit, "transaction {transaction} is half committed");
            }
        }
    }

    /// All producers stop, and open transactions time out. Then no transaction may be open.
    fn finish(&mut self, seed: u64) {
        self.driver.reload();
        for _ in 0..2 {
            for marker in self.driver.due(true) {
                self.mark(&marker);
                self.driver.confirm_marker(&marker);
            }
            self.driver.sleep(100_000);
        }
        let open = self.partitions.iter().flat_map(HashMap::values);
        assert!(
            open.into_iter().all(|known| known.open.is_empty()),
            "seed {seed}: open for ever"
        );
        for id in IDS {
            let state = self.driver.state(id);
            assert!(
                !state.starts_with("Prepare") && state != "Ongoing",
                "seed {seed}: {state}"
            );
        }
        for (transaction, commit) in &self.promised {
            assert_eq!(self.ends.get(transaction), Some(commit), "seed {seed}: {transaction}");
        }
    }
}
