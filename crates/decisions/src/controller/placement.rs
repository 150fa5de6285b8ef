//! Chooses brokers for new replicas, so that leaders and followers spread evenly over brokers and racks.
//!
//! Partitions are placed in rounds, in which each unfenced broker is the preferred leader of one partition. The
//! followers come from one rack after the other. With three racks of two brokers, a round is:
//!
//! ```text
//! A0 B1 C0    B0 C1 A0    C0 A1 B0    A1 B0 C1    B1 C0 A1    C1 A0 B1
//! ```
//!
//! Racks and brokers are shuffled for each round. Otherwise the same replica lists would repeat, and all partitions of
//! a failed broker would move to the same successor.
//!
//! A broker gets at most one replica of a partition. The first replica, which will lead, is never on a fenced broker.
//! In each rack, unfenced brokers are chosen before fenced ones.

use crate::controller::{Controller, Random, Refusal};
use crate::metadata::directory;
use compact_str::CompactString;
use ottla_types::{ErrorCode, NodeId, Uuid};
use std::collections::BTreeMap;

/// Why replicas cannot be placed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PlacementError {
    #[error("Invalid replication factor {0}: the replication factor must be positive.")]
    InvalidFactor(i16),
    #[error("All brokers are currently fenced, or have all their log directories cordoned.")]
    NoUsableBroker,
    #[error(
        "The target replication factor of {wanted} cannot be reached because only {total} broker(s) are registered or \
         some brokers have all their log directories cordoned."
    )]
    TooFewBrokers { wanted: usize, total: usize },
}

/// A broker that may get new replicas.
#[derive(Clone, Debug)]
pub struct UsableBroker {
    pub id: NodeId,
    pub rack: Option<CompactString>,
    /// A fenced broker can get followers, but never the first replica of a partition.
    pub fenced: bool,
}

impl Controller {
    /// Brokers that may get new replicas.
    pub(super) fn usable_brokers(&self) -> Vec<UsableBroker> {
        // The heartbeats know whether a broker is still shutting down. A broker that cancels its shutdown reports
        // that by heartbeat, without a new registration.
        let leaving = |broker: &crate::metadata::Broker| {
            let known = self.heartbeats.broker(broker.id);
            known.is_some_and(|known| known.shutdown_at.is_some())
        };
        let usable = self
            .image()
            .brokers()
            .filter(|broker| !leaving(broker) && broker.takes_new_replicas());
        let usable = usable.map(|broker| UsableBroker {
            id: broker.id,
            rack: broker.rack.clone(),
            fenced: broker.fenced,
        });
        usable.collect()
    }

    /// Directory of a new replica. If the broker has several, it chooses one itself and reports it later.
    pub(super) fn default_directory(&self, broker: NodeId) -> Uuid {
        if !self.level().directory_assignment() {
            return directory::MIGRATING;
        }
        match self.image().broker(broker).map(|broker| &broker.directories[..]) {
            None => directory::UNASSIGNED,
            Some([]) => directory::MIGRATING,
            Some([only]) => *only,
            Some(_) => directory::UNASSIGNED,
        }
    }

    pub(super) fn default_directories(&self, replicas: &[NodeId]) -> Vec<Uuid> {
        replicas
            .iter()
            .map(|replica| self.default_directory(*replica))
            .collect()
    }

    /// Checks a replica list that a user supplied. `count` is the number of replicas that each partition must have. The
    /// `current` replicas may stay on cordoned brokers, so that these can be emptied one after the other.
    pub(super) fn check_assignment(
        &self,
        replicas: &[NodeId],
        current: &[NodeId],
        count: Option<usize>,
    ) -> Result<(), Refusal> {
        let refuse = |message: String| Err(Refusal::new(ErrorCode::InvalidReplicaAssignment, message));
        if replicas.is_empty() {
            return refuse("The manual partition assignment includes an empty replica list.".to_owned());
        }
        let mut sorted = replicas.to_vec();
        sorted.sort_unstable();
        let mut previous = None;
        for broker in &sorted {
            let Some(registered) = self.image().broker(*broker) else {
                return refuse(format!(
                    "The manual partition assignment includes broker {broker}, but no such broker is registered."
                ));
            };
            if !registered.takes_new_replicas() && !current.contains(broker) {
                return refuse(format!(
                    "The manual partition assignment includes broker {broker}, but all its log directories are cordoned."
                ));
            }
            if previous.replace(*broker) == Some(*broker) {
                return refuse(format!(
                    "The manual partition assignment includes the broker {broker} more than once."
                ));
            }
        }
        match count {
            Some(count) if count != sorted.len() => refuse(format!(
                "The manual partition assignment includes a partition with {} replica(s), but this is not consistent \
                 with previous partitions, which have {count} replica(s).",
                sorted.len()
            )),
            _ => Ok(()),
        }
    }
}

/// Returns the replicas for each partition, with the preferred leader first. The error has Kafka's wording. All
/// partitions of a topic are placed in one call, so that they spread over the brokers.
///
/// `led` says of how many existing partitions of the topic each broker is the preferred leader. In each round, the
/// brokers with the fewest come first.
pub fn place(
    partitions: usize,
    replication_factor: i16,
    brokers: Vec<UsableBroker>,
    led: &BTreeMap<NodeId, usize>,
    random: &mut Random,
) -> Result<Vec<Vec<NodeId>>, PlacementError> {
    let wanted = usize::try_from(replication_factor).unwrap_or(0);
    if wanted == 0 {
        return Err(PlacementError::InvalidFactor(replication_factor));
    }
    if brokers.iter().all(|broker| broker.fenced) {
        return Err(PlacementError::NoUsableBroker);
    }
    let total = brokers.len();
    if wanted > total {
        return Err(PlacementError::TooFewBrokers { wanted, total });
    }
    let mut racks = Racks::new(brokers);
    let mut placed = Vec::with_capacity(partitions);
    while placed.len() < partitions {
        racks.shuffle(random);
        let mut leaders = racks.leaders(random);
        leaders.sort_by_key(|leader| led.get(&racks.0[leader.rack].unfenced[leader.index]));
        leaders.truncate(partitions - placed.len());
        placed.extend(leaders.into_iter().map(|leader| racks.replicas(leader, wanted)));
    }
    Ok(placed)
}

/// The brokers of one rack. Brokers without a rack form one rack together.
#[derive(Default)]
struct Rack {
    unfenced: Vec<NodeId>,
    fenced: Vec<NodeId>,
}

impl Rack {
    /// Returns the broker for a partition that has already taken `taken` brokers of this rack, beginning at the index
    /// `first`. Returns `None` if it has taken them all.
    fn next(&self, first: usize, taken: usize) -> Option<NodeId> {
        let (brokers, taken) = match taken.checked_sub(self.unfenced.len()) {
            None => (&self.unfenced, taken),
            Some(taken) => (&self.fenced, taken),
        };
        (taken < brokers.len()).then(|| brokers[(first + taken) % brokers.len()])
    }
}

/// The position of an unfenced broker in `Racks`.
#[derive(Clone, Copy)]
struct Position {
    rack: usize,
    index: usize,
}

struct Racks(Vec<Rack>);

impl Racks {
    fn new(brokers: Vec<UsableBroker>) -> Racks {
        let mut by_name: BTreeMap<Option<CompactString>, Rack> = BTreeMap::new();
        for broker in brokers {
            let rack = by_name.entry(broker.rack).or_default();
            if broker.fenced {
                rack.fenced.push(broker.id)
            } else {
                rack.unfenced.push(broker.id)
            }
        }
        Racks(by_name.into_values().collect())
    }

    fn shuffle(&mut self, random: &mut Random) {
        random.shuffle(&mut self.0);
        for rack in &mut self.0 {
            random.shuffle(&mut rack.unfenced);
            random.shuffle(&mut rack.fenced);
        }
    }

    /// Returns the leaders of one round: all unfenced brokers, taking one from each rack in turn (KAFKA-15354).
    fn leaders(&self, random: &mut Random) -> Vec<Position> {
        let racks = self.0.iter().enumerate();
        let positions = racks.flat_map(|(rack, of)| (0..of.unfenced.len()).map(move |index| Position { rack, index }));
        let mut leaders = Vec::from_iter(positions);
        leaders.sort_by_key(|leader| leader.index);
        // If each round began at the front, the brokers of small racks would lead too many partitions of small topics.
        let start = random.below(leaders.len());
        leaders.rotate_left(start - start % self.0.len());
        leaders
    }

    /// Returns the replicas of a partition with this leader. There must be at least `count` brokers.
    fn replicas(&self, leader: Position, count: usize) -> Vec<NodeId> {
        let racks = self.0.len();
        let turns = (0..count).flat_map(|taken| (0..racks).map(move |step| (taken, step)));
        let brokers =
            turns.filter_map(|(taken, step)| self.0[(leader.rack + step) % racks].next(leader.index + step, taken));
        brokers.take(count).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    fn broker(id: NodeId, rack: &str, fenced: bool) -> UsableBroker {
        UsableBroker {
            id,
            rack: Some(rack.into()),
            fenced,
        }
    }

    fn place_new(
        partitions: usize,
        factor: i16,
        brokers: Vec<UsableBroker>,
    ) -> Result<Vec<Vec<NodeId>>, PlacementError> {
        place(partitions, factor, brokers, &BTreeMap::new(), &mut Random::new([3; 32]))
    }

    fn nine() -> Vec<UsableBroker> {
        (0..9)
            .map(|id| broker(id, ["a", "b", "c"][id as usize % 3], false))
            .collect()
    }

    #[test]
    fn replicas_are_spread_over_racks_and_evenly_over_brokers() {
        for partitions in [3, 9, 90] {
            let mut load = [0; 9];
            for replicas in place_new(partitions, 3, nine()).unwrap() {
                let racks: BTreeSet<NodeId> = replicas.iter().map(|id| id % 3).collect();
                assert_eq!(racks.len(), 3, "{replicas:?}");
                replicas.iter().for_each(|id| load[*id as usize] += 1);
            }
            assert_eq!(load, [partitions / 3; 9]);
        }
    }

    #[test]
    fn every_broker_leads_equally_often_whatever_the_size_of_the_racks() {
        for sizes in [&[3, 3, 3][..], &[2, 2], &[4, 4], &[1, 2, 6], &[5]] {
            let racks = ["a", "b", "c"].into_iter().zip(sizes);
            let racks = racks.flat_map(|(rack, size)| std::iter::repeat_n(rack, *size));
            let brokers = Vec::from_iter((0..).zip(racks).map(|(id, rack)| broker(id, rack, false)));
            for rounds in [1, 4] {
                let placed = place_new(rounds * brokers.len(), 3, brokers.clone()).unwrap();
                let mut led = vec![0; brokers.len()];
                for replicas in &placed {
                    led[replicas[0] as usize] += 1;
                    let racks = BTreeSet::from_iter(replicas.iter().map(|id| &brokers[*id as usize].rack));
                    assert_eq!((BTreeSet::from_iter(replicas).len(), racks.len()), (3, sizes.len()));
                }
                assert_eq!(led, vec![rounds; brokers.len()], "{sizes:?}");
            }
        }
    }

    #[test]
    fn fenced_brokers_never_lead() {
        let brokers = vec![broker(0, "a", true), broker(1, "a", false), broker(2, "b", true)];
        for replicas in place_new(20, 3, brokers).unwrap() {
            assert_eq!(replicas[0], 1);
            assert_eq!(replicas.iter().collect::<BTreeSet<_>>().len(), 3);
        }
    }

    #[test]
    fn impossible_replica_placements_are_refused_with_kafkas_messages() {
        let fenced = "All brokers are currently fenced, or have all their log directories cordoned.";
        let few = "The target replication factor of 2 cannot be reached because only 1 broker(s) are registered or \
                   some brokers have all their log directories cordoned.";
        let negative = "Invalid replication factor 0: the replication factor must be positive.";
        for (factor, brokers, expected) in [
            (1, vec![broker(0, "a", true)], fenced),
            (2, vec![broker(0, "a", false)], few),
            (0, vec![broker(0, "a", false)], negative),
        ] {
            assert_eq!(place_new(1, factor, brokers).unwrap_err().to_string(), expected);
        }
    }
}
