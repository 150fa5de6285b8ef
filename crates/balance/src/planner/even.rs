//! Evens out bytes and replicas.
//!
//! Each pass that moves anything brings one kind of load closer to `TARGET`, and takes no more important one further
//! from it. So the planner always ends.

use crate::loads::{Loads, TARGET, TOLERANCE};
use crate::plan::Reason;
use crate::planner::{Draft, Planner};
use std::cmp::Reverse;

/// A pass over all partitions. Each kind allows moves that the one before it does not.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Pass {
    /// From a broker above its share to one below it, without overshooting. No such move needs a second one.
    Direct,
    /// Any move that helps a broker outside of the tolerance. Few large partitions may leave no other choice.
    Rough,
}

const PASSES: [Pass; 2] = [Pass::Direct, Pass::Rough];
/// Only so many partitions of the largest topics are compared in pairs. More of them fit without exchanges.
const MAX_EXCHANGED: usize = 100;

impl Pass {
    fn allows(self, loads: &Loads, (from, to): (usize, usize), amount: i64) -> bool {
        let (above, below) = (loads.excess(from), -loads.excess(to));
        // Otherwise the two brokers would do little more than trade places.
        let is_worthwhile = above + below > amount + amount / 4;
        is_worthwhile
            && match self {
                Pass::Direct => is_direct(loads, from, to, amount),
                Pass::Rough => loads.gain(from, to, amount, TOLERANCE) > 0,
            }
            && loads.gain(from, to, amount, TARGET) > 0
    }
}

fn is_direct(loads: &Loads, from: usize, to: usize, amount: i64) -> bool {
    let (above, below) = (loads.excess(from), -loads.excess(to));
    let giver_fits = amount <= above || loads.violation(from, -amount, TARGET) == 0;
    let taker_fits = amount <= below || loads.violation(to, amount, TARGET) == 0;
    above > 0 && below >= 0 && giver_fits && taker_fits
}

impl Planner {
    pub(super) fn even_out_load(&mut self, drafts: &mut [Draft<'_>]) {
        let has_uneven_bytes = !self.bytes.is_within(TOLERANCE);
        let has_uneven_replicas = !self.replicas.is_within(TOLERANCE);
        self.fill_new_brokers(drafts);
        if has_uneven_bytes {
            for pass in PASSES {
                self.run_pass(drafts.iter_mut().filter(|draft| draft.weight > 0), pass, Reason::Bytes);
                while !self.bytes.is_within(TOLERANCE) && self.exchange_one(drafts) {}
            }
        }
        if has_uneven_replicas || !self.replicas.is_within(TOLERANCE) {
            // Empty partitions move for free, and small ones cheaply.
            for is_empty in [true, false] {
                for pass in PASSES {
                    let drafts = drafts.iter_mut().rev().filter(|draft| (draft.weight == 0) == is_empty);
                    self.run_pass(drafts, pass, Reason::Replicas);
                }
            }
        }
    }

    /// Gives the brokers that lack replicas their part of each topic. Small topics come first, because the large ones
    /// could use up the whole share.
    fn fill_new_brokers(&mut self, drafts: &mut [Draft<'_>]) {
        let mut new = self.open_brokers();
        new.retain(|&broker| self.replicas.excess(broker) < 0 && self.replicas.violation(broker, 0, TOLERANCE) > 0);
        // The replicas of each broker among the partitions that were seen so far.
        let mut seen = vec![0; self.brokers.len()];
        for draft in drafts.iter_mut().rev() {
            draft.replicas.iter().for_each(|broker| seen[*broker] += 1);
            new.sort_by_key(|broker| seen[*broker]);
            for &to in &new {
                let givers = draft.replicas.iter().copied().filter(|&from| {
                    seen[from] > seen[to] + 1
                        && is_direct(&self.replicas, from, to, 1)
                        && (draft.weight == 0 || is_direct(&self.bytes, from, to, draft.weight))
                        && self.may_move(draft, from, to)
                });
                if let Some(from) = givers.max_by_key(|&from| (seen[from], self.bytes.excess(from), Reverse(from))) {
                    let reason = if draft.weight > 0 {
                        Reason::Bytes
                    } else {
                        Reason::Replicas
                    };
                    self.change(draft, Some(from), Some(to), reason);
                    seen[from] -= 1;
                    seen[to] += 1;
                }
            }
        }
    }

    fn run_pass<'a, 'b: 'a>(&mut self, drafts: impl Iterator<Item = &'a mut Draft<'b>>, pass: Pass, reason: Reason) {
        for draft in drafts {
            while let Some((from, to)) = self.find_move(draft, pass, reason) {
                self.change(draft, Some(from), Some(to), reason);
            }
        }
    }

    /// The move of this partition from the heaviest broker to the lightest one that the pass and the rules allow.
    fn find_move(&self, draft: &Draft<'_>, pass: Pass, reason: Reason) -> Option<(usize, usize)> {
        let (loads, amount) = if reason == Reason::Bytes {
            (&self.bytes, draft.weight)
        } else {
            (&self.replicas, 1)
        };
        let is_off = |broker| loads.violation(broker, 0, TARGET) > 0;
        let spares_bytes = |from, to| {
            let fits = |broker, change| self.bytes.violation(broker, change, TARGET) == 0;
            reason == Reason::Bytes || draft.weight == 0 || (fits(from, -draft.weight) && fits(to, draft.weight))
        };
        let replicas = draft.replicas.iter().copied();
        let sources = replicas.filter(|from| pass == Pass::Rough || loads.excess(*from) > 0);
        let moves = sources.filter_map(|from| {
            let is_source_off = is_off(from);
            let targets = loads.lightest.iter().copied();
            let mut targets = targets.take_while(|&to| loads.excess(to) <= 0 && (is_source_off || is_off(to)));
            let to = targets.find(|&to| {
                pass.allows(loads, (from, to), amount) && self.may_move(draft, from, to) && spares_bytes(from, to)
            });
            Some((from, to?))
        });
        moves.max_by_key(|(from, to)| (loads.excess(*from) - loads.excess(*to), usize::MAX - from))
    }

    /// Takes a planned copy back, if that of another partition between the same brokers fits better.
    fn exchange_one(&mut self, drafts: &mut [Draft<'_>]) -> bool {
        let largest = drafts.iter().enumerate().take(MAX_EXCHANGED);
        let replicas = largest.flat_map(|(index, draft)| draft.replicas.iter().map(move |broker| (index, *broker)));
        let copies = replicas
            .clone()
            .filter(|&(index, broker)| self.needs_copy(&drafts[index], broker));
        let pairs = copies.flat_map(|copy| replicas.clone().map(move |other| (copy, other)));
        let allowed = pairs.filter(|&((old, to), (new, from))| {
            let (old, new) = (&drafts[old], &drafts[new]);
            !self.needs_copy(old, from) && self.may_move(old, to, from) && self.may_move(new, from, to)
        });
        let rated = allowed.map(|pair @ ((old, to), (new, from))| {
            (
                self.bytes
                    .gain(from, to, drafts[new].weight - drafts[old].weight, TARGET),
                pair,
            )
        });
        let Some((1.., ((old, to), (new, from)))) = rated.max() else {
            return false;
        };
        self.change(&mut drafts[old], Some(to), Some(from), Reason::Bytes);
        self.change(&mut drafts[new], Some(from), Some(to), Reason::Bytes);
        true
    }

    fn may_move(&self, draft: &Draft<'_>, from: usize, to: usize) -> bool {
        self.are_open(from, to)
            && !draft.replicas.contains(&to)
            && self.keeps_racks(draft, from, to)
            && self.has_room(draft, to)
            && draft.partition.has_complete_leader()
            && !draft.is_pinned
    }
}
