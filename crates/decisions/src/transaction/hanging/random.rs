//! A producer writes random transactions while its coordinator's log is compacted. Then the coordinator is asked about
//! each of them as if its marker had been lost. It may not know the answer, but it must never give a wrong one.

use crate::transaction::testing::{Driver, TIMEOUT_MS, with_transaction_version};
use crate::transaction::{Command, ExpectedOutcome, OWN_EPOCHS, OpenTransaction, Producer, Reply, SHARED_EPOCH};
use ottla_types::seeded::{SeededRandom, SplitMix};

/// One producer, its coordinator, and what partition 0 has seen.
struct Model {
    random: SeededRandom,
    driver: Driver,
    version: i16,
    producer: Producer,
    /// Whether the coordinator's log is compacted now and then.
    compacts: bool,
    /// Each transaction with records in the partition, and whether it was committed.
    ended: Vec<(OpenTransaction, bool)>,
}

impl Model {
    fn new(seed: u64) -> Model {
        let mut random = SeededRandom(SplitMix(seed).draw());
        let mut driver = Driver::new();
        let of_cluster = [SHARED_EPOCH, OWN_EPOCHS][random.index(2)];
        driver.world.image = with_transaction_version(of_cluster);
        Model {
            version: [SHARED_EPOCH, of_cluster][random.index(2)],
            producer: driver.begin("x", None).unwrap(),
            compacts: random.below(2) == 0,
            ended: Vec::new(),
            random,
            driver,
        }
    }

    fn maybe_compact(&mut self) {
        if self.compacts && self.random.below(10) == 0 {
            self.driver.compact();
        }
    }

    /// The current transaction as the partition sees it.
    fn open(&self) -> OpenTransaction {
        OpenTransaction {
            producer: self.producer,
            topic: "t".into(),
            partition: 0,
        }
    }

    fn transact(&mut self) {
        let partition = i32::from(self.random.below(4) == 0);
        self.maybe_compact();
        self.driver.add("x", self.producer, &[partition], self.version);
        self.maybe_compact();
        let written = (partition == 0).then(|| self.open());
        self.maybe_compact();
        let (commit, times_out) = (self.random.below(2) == 0, self.random.below(8) == 0);
        if times_out {
            self.driver.sleep(2 * i64::from(TIMEOUT_MS));
        } else {
            self.producer = self.driver.end("x", self.producer, commit, self.version).unwrap();
        }
        self.maybe_compact();
        self.ended
            .extend(written.map(|written| (written, commit && !times_out)));
        let markers = self.driver.due(true);
        self.maybe_compact();
        markers.iter().for_each(|marker| self.driver.confirm_marker(marker));
        if times_out || self.random.below(8) == 0 {
            self.producer = self.driver.begin("x", None).unwrap();
        }
    }

    fn expected_outcome(&mut self, unended: &OpenTransaction) -> ExpectedOutcome {
        match self.driver.run(Command::Fate(unended.clone())) {
            Reply::Fate(expected_outcome) => expected_outcome,
            _ => panic!("no fate"),
        }
    }
}

#[test]
fn no_transaction_gets_a_wrong_outcome() {
    let (mut asked, mut told) = (0, 0);
    for seed in 1..=2_000 {
        let mut model = Model::new(seed);
        (0..=model.random.below(6)).for_each(|_| model.transact());
        // A power failure may take the last transaction from the coordinator's log, and leave its records.
        let lost = (model.random.below(2) == 0).then(|| model.open());
        model.driver.reload();
        if let Some(lost) = lost {
            // It may have been committed, even if a new producer has ended its epoch.
            if model.random.below(2) == 0 {
                model.driver.begin("x", None).unwrap();
                model.driver.reload();
            }
            assert_eq!(
                model.expected_outcome(&lost),
                ExpectedOutcome::Unclear,
                "seed {seed}: {lost:?}"
            );
        } else {
            // The producer may go on before the coordinator is asked.
            (0..model.random.below(3)).for_each(|_| model.transact());
        }
        for (unended, committed) in std::mem::take(&mut model.ended) {
            let expected_outcome = model.expected_outcome(&unended);
            let is_right = matches!(expected_outcome, ExpectedOutcome::Ended { commit, .. } if commit == committed);
            assert!(
                is_right || expected_outcome == ExpectedOutcome::Unclear,
                "seed {seed}: {expected_outcome:?} for {unended:?}"
            );
            if model.version == OWN_EPOCHS {
                (asked, told) = (asked + 1, told + u32::from(is_right));
            } else {
                assert_eq!(expected_outcome, ExpectedOutcome::Unclear, "seed {seed}");
            }
        }
    }
    assert!(3 * told > asked, "only {told} of {asked} outcomes are known");
}
