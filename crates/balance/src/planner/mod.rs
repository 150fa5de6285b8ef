//! Finds the moves toward a goal.
//!
//! The planner changes a copy of the assignment, one replica at a time: `required.rs` for the moves that must happen,
//! and `even.rs` for the load. It stops once a whole round changes nothing, so a second plan is empty. Brokers and
//! racks are indexes here, and ties go to the lower broker id.

mod even;
mod leaders;
mod required;

use crate::cluster::{BrokerState, Cluster, Partition};
use crate::loads::{Loads, fractions};
use crate::plan::{Goal, Move, Plan, Reason};
use ottla_types::NodeId;
use std::cmp::Reverse;

/// Bytes are ignored in a cluster that has less than this for each broker.
const MIN_BYTES_PER_BROKER: i64 = 256 << 10;
/// A partition counts as empty if the mean is this many times its size. Together, those have under 1 % of the bytes.
const NEGLIGIBLE: i64 = 100;

/// Plans the moves. Those that are running count as finished.
pub fn plan(cluster: &Cluster, goal: &Goal) -> Plan {
    let mut drafts = drafts(cluster);
    let mut planner = Planner::new(cluster, goal);
    let obstacles = loop {
        let before = planner.changes;
        planner.measure(&drafts);
        let obstacles = planner.make_required_moves(&mut drafts, goal);
        // Required moves change the shares, so those are measured again first.
        if *goal == Goal::Balance && planner.changes == before {
            planner.even_out_load(&mut drafts);
        }
        if planner.changes == before {
            break obstacles;
        }
    };
    planner.even_out_leaders(&mut drafts, goal);
    let mut moves = Vec::from_iter(drafts.iter().filter_map(|draft| planner.finish(draft, goal)));
    moves.sort_by_key(|planned| planned.reason);
    Plan { moves, obstacles }
}

/// A partition with the replicas that are planned so far.
struct Draft<'a> {
    partition: &'a Partition,
    replicas: Vec<usize>,
    /// Its bytes, or zero if they are negligible.
    weight: i64,
    /// Whether it must get no new replica, because that would block its writes.
    is_pinned: bool,
    /// The most important reason of its changes.
    reason: Reason,
}

/// Large partitions come first, so that small ones can fill the gaps. Those of a topic stay together, so that taking
/// turns spreads each topic over the brokers.
fn drafts(cluster: &Cluster) -> Vec<Draft<'_>> {
    let bytes = |partitions: &[Partition]| partitions.iter().map(|partition| partition.bytes).sum::<i64>();
    let mean = |partitions: &[Partition]| bytes(partitions) / partitions.len().max(1) as i64;
    let has_data = bytes(&cluster.partitions) >= MIN_BYTES_PER_BROKER * cluster.brokers.len() as i64;
    let min_bytes = if has_data {
        mean(&cluster.partitions) / NEGLIGIBLE
    } else {
        i64::MAX
    };
    let ids = Vec::from_iter(cluster.brokers.keys().copied());
    let mut topics = Vec::from_iter(cluster.partitions.chunk_by(|a, b| a.name.topic == b.name.topic));
    topics.sort_by_cached_key(|topic| Reverse(mean(topic)));
    let mut drafts = Vec::with_capacity(cluster.partitions.len());
    for topic in topics {
        let first = drafts.len();
        drafts.extend(topic.iter().map(|partition| {
            Draft {
                partition,
                replicas: Vec::from_iter(
                    partition
                        .replicas
                        .iter()
                        .map(|id| ids.partition_point(|other| other < id)),
                ),
                weight: if partition.bytes < min_bytes {
                    0
                } else {
                    partition.bytes
                },
                is_pinned: !cluster.allowed.blocked_writes && cluster.copy_blocks_writes(partition),
                reason: Reason::Leaders,
            }
        }));
        drafts[first..].sort_by_key(|draft| Reverse(draft.weight));
    }
    drafts
}

struct Planner {
    brokers: Vec<PlannedBroker>,
    bytes: Loads,
    replicas: Loads,
    allows_fewer_racks: bool,
    /// Number of replicas that were added or removed so far.
    changes: usize,
}

struct PlannedBroker {
    id: NodeId,
    /// Brokers without a rack share one, as in Kafka. `None` if the broker is down and its rack may just be unknown.
    rack: Option<usize>,
    /// Whether it may get replicas.
    is_open: bool,
    is_leaving: bool,
    /// Space that the plan frees does not count, because it becomes free only after the copying.
    room: i64,
}

impl Planner {
    fn new(cluster: &Cluster, goal: &Goal) -> Planner {
        let (leaving, rooms) = (goal.leaving(cluster), cluster.rooms());
        let brokers = cluster.brokers.iter().map(|(id, broker)| {
            let rack = cluster.brokers.values().position(|other| other.rack == broker.rack);
            PlannedBroker {
                id: *id,
                rack: rack.filter(|_| broker.rack.is_some() || broker.state != BrokerState::Down),
                is_open: broker.state == BrokerState::Serving && !leaving.contains(id),
                is_leaving: leaving.contains(id),
                room: rooms[id],
            }
        });
        Planner {
            brokers: brokers.collect(),
            bytes: Loads::default(),
            replicas: Loads::default(),
            allows_fewer_racks: cluster.allowed.fewer_racks,
            changes: 0,
        }
    }

    fn open_brokers(&self) -> Vec<usize> {
        Vec::from_iter((0..self.brokers.len()).filter(|broker| self.brokers[*broker].is_open))
    }

    fn are_open(&self, from: usize, to: usize) -> bool {
        self.brokers[from].is_open && self.brokers[to].is_open
    }

    fn measure(&mut self, drafts: &[Draft<'_>]) {
        self.bytes = self.loads(drafts, |draft| draft.weight);
        self.replicas = self.loads(drafts, |_| 1);
    }

    /// Adds up an amount for each replica, and shares that of the open brokers among them.
    fn loads(&self, drafts: &[Draft<'_>], amount: fn(&Draft<'_>) -> i64) -> Loads {
        let (count, open) = (self.brokers.len(), self.open_brokers());
        let (mut loads, mut totals_by_factor) = (vec![0; count], vec![0; count + 1]);
        for draft in drafts {
            draft.replicas.iter().for_each(|broker| loads[*broker] += amount(draft));
            let factor = draft
                .replicas
                .iter()
                .filter(|broker| self.brokers[**broker].is_open)
                .count();
            totals_by_factor[factor.min(count)] += amount(draft);
        }
        let racks = || {
            open.iter()
                .filter_map(|broker| Some((*broker, self.brokers[*broker].rack?)))
        };
        let (mut rack_sizes, mut shares) = (vec![0; count], vec![0.0; count]);
        racks().for_each(|(_, rack)| rack_sizes[rack] += 1);
        for (factor, total) in totals_by_factor.into_iter().enumerate().filter(|(_, total)| *total > 0) {
            let fractions = fractions(&rack_sizes, factor);
            // The addition keeps a rounding error from turning a share of 3 into 2.999.
            racks().for_each(|(broker, rack)| shares[broker] += total as f64 * fractions[rack] + 1e-6);
        }
        Loads::new(loads, shares, &open)
    }

    /// Whether no replica of the partition, except `without`, is in the rack of this broker.
    fn adds_rack(&self, draft: &Draft<'_>, broker: usize, without: Option<usize>) -> bool {
        let rack = self.brokers[broker].rack;
        let mut others = draft.replicas.iter().filter(|other| Some(**other) != without);
        rack.is_some() && others.all(|other| self.brokers[*other].rack != rack)
    }

    fn is_alone_in_rack(&self, draft: &Draft<'_>, broker: usize) -> bool {
        self.adds_rack(draft, broker, Some(broker))
    }

    fn keeps_racks(&self, draft: &Draft<'_>, from: usize, to: usize) -> bool {
        self.adds_rack(draft, to, Some(from)) || !self.is_alone_in_rack(draft, from)
    }

    fn needs_copy(&self, draft: &Draft<'_>, broker: usize) -> bool {
        !draft.partition.replicas.contains(&self.brokers[broker].id)
    }

    fn has_room(&self, draft: &Draft<'_>, broker: usize) -> bool {
        self.brokers[broker].room > draft.partition.bytes || !self.needs_copy(draft, broker)
    }

    /// Moves a replica. Without `from` it adds one, and without `to` it removes one.
    fn change(&mut self, draft: &mut Draft<'_>, from: Option<usize>, to: Option<usize>, reason: Reason) {
        match draft.replicas.iter().position(|broker| Some(*broker) == from) {
            Some(position) => drop(draft.replicas.splice(position..=position, to)),
            None => draft.replicas.extend(to),
        }
        draft.reason = draft.reason.min(reason);
        for (broker, sign) in [(from, -1), (to, 1)] {
            let Some(broker) = broker else { continue };
            self.bytes.add(broker, sign * draft.weight);
            self.replicas.add(broker, sign);
            if self.needs_copy(draft, broker) {
                self.brokers[broker].room -= sign * draft.partition.bytes;
            }
            self.changes += 1;
        }
    }

    fn finish(&self, draft: &Draft<'_>, goal: &Goal) -> Option<Move> {
        let partition = draft.partition;
        let to = || draft.replicas.iter().map(|broker| self.brokers[*broker].id);
        let elects = *goal == Goal::Balance && partition.needs_election() && self.brokers[draft.replicas[0]].is_open;
        (elects || to().ne(partition.replicas.iter().copied())).then(|| Move {
            partition: partition.name.clone(),
            from: partition.replicas.clone(),
            to: to().collect(),
            bytes: partition.bytes,
            reason: draft.reason,
        })
    }
}
