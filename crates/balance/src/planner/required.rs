//! The moves that happen whatever the load is: off leaving brokers, for a replication factor, and into more racks.

use crate::loads::Loads;
use crate::plan::{Goal, Obstacle, Reason, Rule};
use crate::planner::{Draft, Planner};

impl Planner {
    pub(super) fn make_required_moves(&mut self, drafts: &mut [Draft<'_>], goal: &Goal) -> Vec<Obstacle> {
        let mut obstacles = Vec::new();
        for draft in drafts.iter_mut() {
            let result = match goal {
                Goal::ReplicationFactor { topic, factor } if **topic == *draft.partition.name.topic => {
                    self.set_factor(draft, *factor)
                }
                _ => self.leave_brokers(draft),
            };
            if let Err(rule) = result {
                let partition = draft.partition.name.clone();
                obstacles.push(Obstacle { partition, rule });
            }
        }
        if *goal == Goal::Balance {
            self.repair_racks(drafts);
        }
        obstacles
    }

    fn leave_brokers(&mut self, draft: &mut Draft<'_>) -> Result<(), Rule> {
        let mut result = Ok(());
        for position in 0..draft.replicas.len() {
            let from = draft.replicas[position];
            if self.brokers[from].is_leaving {
                match self.find_target(draft, Some(from)) {
                    Ok(to) => self.change(draft, Some(from), Some(to), Reason::LeavingBroker),
                    Err(rule) => result = Err(rule),
                }
            }
        }
        result
    }

    fn set_factor(&mut self, draft: &mut Draft<'_>, factor: usize) -> Result<(), Rule> {
        let partition = draft.partition;
        if factor < partition.min_isr {
            return Err(Rule::MinIsr(partition.min_isr));
        }
        while draft.replicas.len() < factor {
            let to = self.find_target(draft, None)?;
            self.change(draft, None, Some(to), Reason::ReplicationFactor);
        }
        while draft.replicas.len() > factor {
            if !partition.has_complete_leader() {
                return Err(Rule::CompleteCopy);
            }
            let least_valuable = draft.replicas.iter().copied().min_by_key(|&broker| {
                let is_in_sync = partition.isr.contains(&self.brokers[broker].id);
                let excess = self.loads_for(draft).excess(broker);
                (
                    is_in_sync,
                    self.is_alone_in_rack(draft, broker),
                    self.brokers[broker].is_open,
                    -excess,
                )
            });
            self.change(draft, least_valuable, None, Reason::ReplicationFactor);
        }
        Ok(())
    }

    fn repair_racks(&mut self, drafts: &mut [Draft<'_>]) {
        let mut one_per_rack = self.open_brokers();
        one_per_rack.sort_by_key(|broker| self.brokers[*broker].rack);
        one_per_rack.dedup_by_key(|broker| self.brokers[*broker].rack);
        for draft in drafts {
            let replicas = draft.replicas.iter().copied();
            let doubled =
                replicas.filter(|&broker| self.brokers[broker].is_open && !self.is_alone_in_rack(draft, broker));
            if let from @ Some(_) = doubled.max_by_key(|broker| self.loads_for(draft).excess(*broker))
                && one_per_rack.iter().any(|broker| self.adds_rack(draft, *broker, None))
                && let Ok(to) = self.find_target(draft, from)
                && self.adds_rack(draft, to, from)
            {
                self.change(draft, from, Some(to), Reason::Racks);
            }
        }
    }

    /// The lightest broker that can take a replica, if possible in a further rack.
    fn find_target(&self, draft: &Draft<'_>, from: Option<usize>) -> Result<usize, Rule> {
        if !draft.partition.has_complete_leader() {
            return Err(Rule::CompleteCopy);
        }
        if draft.is_pinned {
            return Err(Rule::BlockedWrites);
        }
        let brokers = self.loads_for(draft).lightest.iter().copied();
        let brokers = brokers.filter(|to| !draft.replicas.contains(to));
        brokers.clone().next().ok_or(Rule::EnoughBrokers)?;
        let brokers =
            brokers.filter(|to| self.allows_fewer_racks || from.is_none_or(|from| self.keeps_racks(draft, from, *to)));
        brokers.clone().next().ok_or(Rule::Racks)?;
        let mut brokers = brokers.filter(|to| self.has_room(draft, *to));
        let in_further_rack = brokers.clone().find(|to| self.adds_rack(draft, *to, from));
        in_further_rack.or_else(|| brokers.next()).ok_or(Rule::Space)
    }

    fn loads_for(&self, draft: &Draft<'_>) -> &Loads {
        if draft.weight > 0 { &self.bytes } else { &self.replicas }
    }
}
