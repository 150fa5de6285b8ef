//! Chooses brokers for new replicas. It goes round-robin over the racks, and round-robin over the brokers in each rack,
//! so that load spreads evenly.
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
pub fn place(
    partitions: usize,
    replication_factor: i16,
    brokers: Vec<UsableBroker>,
    random: &mut Random,
) -> Result<Vec<Vec<NodeId>>, PlacementError> {
    let wanted = usize::try_from(replication_factor).unwrap_or(0);
    if wanted == 0 {
        return Err(PlacementError::InvalidFactor(replication_factor));
    }
    let total = brokers.len();
    let mut racks = Racks::new(brokers, random);
    if racks.unfenced == 0 {
        return Err(PlacementError::NoUsableBroker);
    }
    if wanted > total {
        return Err(PlacementError::TooFewBrokers { wanted, total });
    }
    Ok((0..partitions).map(|_| racks.place(wanted, random)).collect())
}

/// Brokers of one rack in a ring. Each partition starts at the next broker.
#[derive(Default)]
struct Ring {
    brokers: Vec<NodeId>,
    /// Number of brokers that the current partition has taken from this ring.
    taken: usize,
    /// Position of the first broker for the current partition.
    start: usize,
    /// The `Racks::epoch` for which `taken` and `start` are valid.
    epoch: usize,
}

impl Ring {
    /// Moves the start to a random broker, so that not every topic begins on the same one.
    fn context(&mut self, random: &mut Random) {
        if !self.brokers.is_empty() {
            self.start = random.below(self.brokers.len());
        }
    }

    /// The next broker for the partition that `epoch` stands for, or `None` if that partition has used them all.
    fn next(&mut self, epoch: usize) -> Option<NodeId> {
        let count = self.brokers.len();
        if count > 0 && self.epoch != epoch {
            self.epoch = epoch;
            self.taken = 0;
            self.start = (self.start + 1) % count;
        }
        if self.taken >= count {
            return None;
        }
        let broker = self.brokers[(self.taken + self.start) % count];
        self.taken += 1;
        Some(broker)
    }
}

/// The brokers of one rack. Brokers without a rack form one rack together.
#[derive(Default)]
struct Rack {
    unfenced: Ring,
    fenced: Ring,
}

/// All racks, and the position at which the next partition starts.
struct Racks {
    racks: Vec<Rack>,
    /// Number of unfenced brokers in all racks.
    unfenced: usize,
    /// Number of partitions placed since the last shuffle. It tells the rings when a new partition begins.
    epoch: usize,
    /// The rack with which the next partition begins.
    start: usize,
}

impl Racks {
    fn new(brokers: Vec<UsableBroker>, random: &mut Random) -> Racks {
        let unfenced = brokers.iter().filter(|broker| !broker.fenced).count();
        let mut by_name: BTreeMap<Option<CompactString>, Rack> = BTreeMap::new();
        for broker in brokers {
            let rack = by_name.entry(broker.rack).or_default();
            if broker.fenced {
                rack.fenced.brokers.push(broker.id)
            } else {
                rack.unfenced.brokers.push(broker.id)
            }
        }
        let mut racks: Vec<Rack> = by_name.into_values().collect();
        for rack in &mut racks {
            rack.fenced.context(random);
            rack.unfenced.context(random);
        }
        let start = if racks.is_empty() { 0 } else { random.below(racks.len()) };
        Racks {
            racks,
            unfenced,
            epoch: 0,
            start,
        }
    }

    /// The caller has checked that there are at least as many brokers as replicas, and that one broker is unfenced.
    fn place(&mut self, replicas: usize, random: &mut Random) -> Vec<NodeId> {
        // Shuffle after as many partitions as there are possible leaders. Otherwise the same replica lists would
        // repeat, and all partitions of a failed broker would move to the same successor.
        if self.epoch == self.unfenced && self.unfenced > 1 {
            self.shuffle(random);
            self.epoch = 0;
        }
        if self.start == self.racks.len() {
            self.start = 0;
        }
        let count = self.racks.len();
        let epoch = self.epoch;
        let mut placed = Vec::with_capacity(replicas);
        // The leader is the next unfenced broker of the first rack that has one.
        let mut leader_rack = None;
        for step in 0..count {
            let rack = (self.start + step) % count;
            if let Some(broker) = self.racks[rack].unfenced.next(epoch) {
                placed.push(broker);
                leader_rack = Some(rack);
                break;
            }
        }
        // The followers come from one rack after the other.
        let mut rack = self.start;
        while placed.len() < replicas {
            // Skip the leader's rack once, so that the second replica is on another rack.
            if leader_rack == Some(rack) {
                leader_rack = None;
            } else {
                let ring = &mut self.racks[rack];
                placed.extend(ring.unfenced.next(epoch).or_else(|| ring.fenced.next(epoch)));
            }
            rack = (rack + 1) % count;
        }
        self.epoch += 1;
        self.start += 1;
        placed
    }

    fn shuffle(&mut self, random: &mut Random) {
        random.shuffle(&mut self.racks);
        for rack in &mut self.racks {
            random.shuffle(&mut rack.unfenced.brokers);
            random.shuffle(&mut rack.fenced.brokers);
        }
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

    fn nine() -> Vec<UsableBroker> {
        (0..9)
            .map(|id| broker(id, ["a", "b", "c"][id as usize % 3], false))
            .collect()
    }

    #[test]
    fn replicas_are_spread_over_racks_and_evenly_over_brokers() {
        let placed = place(90, 3, nine(), &mut Random::new([3; 32])).unwrap();
        let mut load = [0; 9];
        for replicas in &placed {
            let racks: BTreeSet<NodeId> = replicas.iter().map(|id| id % 3).collect();
            assert_eq!(racks.len(), 3, "{replicas:?}");
            replicas.iter().for_each(|id| load[*id as usize] += 1);
        }
        assert_eq!(load, [30; 9]);
    }

    #[test]
    fn fenced_brokers_never_lead() {
        let brokers = vec![broker(0, "a", true), broker(1, "a", false), broker(2, "b", true)];
        for replicas in place(20, 3, brokers, &mut Random::new([4; 32])).unwrap() {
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
            assert_eq!(
                place(1, factor, brokers, &mut Random::new([5; 32]))
                    .unwrap_err()
                    .to_string(),
                expected
            );
        }
    }
}
