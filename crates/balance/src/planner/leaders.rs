//! Evens out the preferred leaders by reordering replicas, which copies nothing.

use crate::loads::{Loads, TOLERANCE};
use crate::plan::{Goal, Reason};
use crate::planner::{Draft, Planner};

impl Planner {
    pub(super) fn even_out_leaders(&self, drafts: &mut [Draft<'_>], goal: &Goal) {
        // In the partitions that move anyway, the brokers take turns. That spreads the leaders of each topic.
        let mut leaders = vec![0; self.brokers.len()];
        for draft in drafts.iter_mut() {
            if draft.reason != Reason::Leaders {
                self.hand_over(draft, &leaders, 1);
            }
            leaders[draft.replicas[0]] += 1;
        }
        let mut has_changed = *goal == Goal::Balance;
        while has_changed && !self.are_leaders_even(&leaders) {
            has_changed = false;
            for draft in drafts.iter_mut().rev() {
                let old = draft.replicas[0];
                if self.hand_over(draft, &leaders, 2) {
                    leaders[old] -= 1;
                    leaders[draft.replicas[0]] += 1;
                    has_changed = true;
                }
            }
        }
    }

    fn are_leaders_even(&self, leaders: &[i64]) -> bool {
        let open = self.open_brokers();
        let mean = open.iter().map(|broker| leaders[*broker]).sum::<i64>() as f64 / open.len() as f64;
        Loads::new(leaders.to_vec(), vec![mean; leaders.len()], &open).is_within(TOLERANCE)
    }

    /// Prefers the replica with the fewest leaders, if it has at least `gap` fewer than the present one.
    fn hand_over(&self, draft: &mut Draft<'_>, leaders: &[i64], gap: i64) -> bool {
        let from = draft.replicas[0];
        let others = draft.replicas.iter().enumerate().filter(|&(_, &to)| {
            leaders[from] - leaders[to] >= gap && self.are_open(from, to) && draft.partition.has_complete_leader()
        });
        let Some((position, _)) = others.min_by_key(|(_, to)| leaders[**to]) else {
            return false;
        };
        draft.replicas.swap(0, position);
        true
    }
}
