//! Chooses faults that a correct application survives. There is no I/O here.
//!
//! The requests of one API for one topic, group or transactional id form a series. A series meets a fault with its
//! first or second request, and soon all other kinds, because most tests are short. Later the gaps grow, so that a long
//! test is not slowed down much. The choice depends on the seed and on the order of requests, but not on time or on
//! names.

use crate::faults::{Action, Fault, Target};
use ottla_types::ErrorCode::{
    ConcurrentTransactions, CoordinatorLoadInProgress, CoordinatorNotAvailable, NotCoordinator, NotLeaderOrFollower,
    RequestTimedOut,
};
use ottla_types::seeded::SplitMix;
use std::collections::BTreeMap;
use std::fmt;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::time::Duration;

const LOST_REQUEST: Fault = Fault::before(Action::Disconnect);
const LOST_RESPONSE: Fault = Fault::after(Action::Disconnect);
const DELAY: Fault = Fault::before(Action::Delay(Duration::from_millis(100)));
const EVICT: Fault = Fault::before(Action::Evict);
const LOADING: Fault = Fault::error(CoordinatorLoadInProgress);

/// The faults of each API. Administration has none, because many clients do not retry it, and tests use it to set
/// things up.
const FAULTS: &[(&str, &[Fault])] = &[
    (
        "Produce",
        &[
            LOST_RESPONSE,
            Fault::error(NotLeaderOrFollower),
            Fault::error(RequestTimedOut),
            LOST_REQUEST,
        ],
    ),
    ("Fetch", &[Fault::error(NotLeaderOrFollower), DELAY, LOST_RESPONSE]),
    (
        "OffsetCommit",
        &[EVICT, LOST_RESPONSE, EVICT, Fault::error(NotCoordinator)],
    ),
    ("Heartbeat", &[EVICT, Fault::error(NotCoordinator)]),
    ("ConsumerGroupHeartbeat", &[LOADING, EVICT, LOST_RESPONSE]),
    ("FindCoordinator", &[Fault::error(CoordinatorNotAvailable)]),
    ("JoinGroup", &[DELAY]),
    ("InitProducerId", &[LOADING]),
    (
        "AddPartitionsToTxn",
        &[Fault::error(ConcurrentTransactions), LOST_RESPONSE],
    ),
    (
        "AddOffsetsToTxn",
        &[Fault::error(ConcurrentTransactions), LOST_RESPONSE],
    ),
    ("TxnOffsetCommit", &[LOADING, LOST_RESPONSE]),
    ("EndTxn", &[LOST_RESPONSE, LOADING]),
    ("ShareFetch", &[DELAY, LOST_RESPONSE]),
    ("ShareAcknowledge", &[LOST_REQUEST]),
    ("ShareGroupHeartbeat", &[LOADING]),
    ("StreamsGroupHeartbeat", &[LOADING]),
];

/// The gap between two faults is at most this many requests at first, and one more with every `GROWTH` requests.
const FIRST_GAP: u64 = 4;
const GROWTH: u64 = 8;
const MAX_GAP: u64 = 400;
/// Beyond this number, all series begin again.
const MAX_SERIES: usize = 10_000;

/// Chaos with one seed. It prints as a report of what it has done.
pub struct Chaos {
    pub seed: u64,
    /// By API, and by a hash of the name.
    series: BTreeMap<(&'static str, u64), Series>,
    /// How many series each API has had.
    begun: BTreeMap<&'static str, u64>,
    /// How often each API has met each fault.
    pub done: BTreeMap<(&'static str, String), u64>,
}

struct Series {
    random: SplitMix,
    requests: u64,
    /// The number of the request that meets the next fault, and the index of that fault.
    next: u64,
    turn: u64,
}

impl Chaos {
    pub fn new(seed: u64) -> Chaos {
        Chaos {
            seed,
            series: BTreeMap::new(),
            begun: BTreeMap::new(),
            done: BTreeMap::new(),
        }
    }

    /// Counts a request, and returns its fault.
    pub fn choose(&mut self, api: &'static str, target: Option<&Target>) -> Option<Fault> {
        let place = FAULTS.iter().position(|(name, _)| *name == api)?;
        if self.series.len() >= MAX_SERIES {
            self.begin_again();
        }
        let name = target.and_then(|target| {
            target
                .group
                .as_ref()
                .or(target.transactional_id.as_ref())
                .or(target.topic.as_ref())
        });
        let key = (api, BuildHasherDefault::<DefaultHasher>::default().hash_one(name));
        let series = self.series.entry(key).or_insert_with(|| {
            let number = self.begun.entry(api).or_default();
            *number += 1;
            let mut random = SplitMix(SplitMix(self.seed).draw() ^ (*number << 8 | place as u64));
            Series {
                requests: 0,
                next: 1 + random.draw() % 2,
                turn: random.draw() >> 1,
                random,
            }
        });
        series.requests += 1;
        if series.requests < series.next {
            return None;
        }
        // The next request is spared, because it is probably the retry.
        series.next += 2 + series.random.draw() % MAX_GAP.min(FIRST_GAP + series.requests / GROWTH);
        series.turn += 1;
        let faults = FAULTS[place].1;
        let mut fault = faults[(series.turn % faults.len() as u64) as usize];
        // librdkafka 2.16 does not survive the others in a transaction. After a disconnect,
        // `send_offsets_to_transaction` may hang. And if it aborts before it has retried a batch that was written, it
        // uses that sequence number again.
        if api == "Produce" && target.is_some_and(|target| target.transactional_id.is_some()) {
            fault = Fault::error(NotLeaderOrFollower);
        }
        *self.done.entry((api, fault.to_string())).or_default() += 1;
        Some(fault)
    }

    /// Makes faults frequent again, for the next test.
    pub fn begin_again(&mut self) {
        self.series.clear();
    }
}

impl fmt::Display for Chaos {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seed = self.seed;
        let count = self.done.values().sum::<u64>();
        write!(f, "Chaos has injected {count} faults. To repeat it, use --chaos={seed}")?;
        self.done
            .iter()
            .try_for_each(|((api, fault), count)| write!(f, "\n{count:>7}  {api}: {fault}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::faults::APIS;

    fn faults(seed: u64, topic: &str, requests: usize) -> Vec<Option<Fault>> {
        let mut chaos = Chaos::new(seed);
        let target = Target {
            topic: Some(topic.into()),
            ..Target::default()
        };
        (0..requests).map(|_| chaos.choose("Produce", Some(&target))).collect()
    }

    #[test]
    fn the_seed_decides_and_the_names_do_not() {
        assert_eq!(faults(7, "orders-1f3a", 200), faults(7, "orders-90c2", 200));
        assert_ne!(faults(7, "orders", 200), faults(8, "orders", 200));
    }

    #[test]
    fn a_short_test_meets_each_fault_a_retry_none_and_a_long_test_few() {
        for seed in 0..200 {
            let met = faults(seed, "t", 10_000);
            assert!(
                FAULTS[0].1.iter().all(|fault| met[..25].contains(&Some(*fault))),
                "{seed}"
            );
            assert!(met.windows(2).all(|pair| pair.contains(&None)), "{seed}");
            assert!(met.iter().flatten().count() < 150, "{seed}");
        }
    }

    #[test]
    fn a_batch_of_a_transaction_is_only_refused() {
        let target = Target {
            transactional_id: Some("x".into()),
            ..Target::default()
        };
        let mut chaos = Chaos::new(1);
        let met = Vec::from_iter((0..100).filter_map(|_| chaos.choose("Produce", Some(&target))));
        assert!(!met.is_empty() && met.iter().all(|fault| *fault == Fault::error(NotLeaderOrFollower)));
    }

    #[test]
    fn each_fault_is_for_a_known_api() {
        assert!(
            FAULTS
                .iter()
                .all(|(name, _)| APIS.iter().any(|api| api.name == *name && api.takes_errors))
        );
    }
}
