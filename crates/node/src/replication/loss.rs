//! Lets an administrator see and give up the records of a partition that no replica in reach has.

use crate::replication::machine::Event;
use crate::replication::partition::Partition;
use ottla_types::{ErrorCode, NodeId, Offset, ProducerId};
use std::collections::BTreeSet;
use std::ops::Range;

/// Open transactions are looked up for this many damaged ranges. Each may take a walk through the log.
const MAX_LOOKUPS: usize = 10;

/// The records that a leader would give up.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Loss {
    /// An upper bound: whatever a replica in reach has is still taken from it.
    pub damaged: Vec<Range<Offset>>,
    /// The first offsets and producers of the transactions whose markers may be among these records.
    pub transactions: Vec<(Offset, ProducerId)>,
    /// The offsets after the end of the log that the awaited broker may have. They reach `Offset::MAX` if that is
    /// unknown.
    pub lost_end: Option<Range<Offset>>,
    pub awaited: Option<NodeId>,
}

impl Partition {
    pub(crate) fn loss_at_stake(&self) -> Result<Loss, ErrorCode> {
        let log = self
            .is_elected()
            .then(|| self.log())
            .ok_or(ErrorCode::NotLeaderOrFollower)?;
        let machine = self.machine();
        let (for_end, for_damage) = (machine.awaited_follower(), machine.repair().awaited());
        drop(machine);
        let lost_end = for_end.map(|_| log.end_as_leader()..log.integrity.missing_until().unwrap_or(Offset::MAX));
        let damaged = log.integrity.damaged_ranges();
        let ranges = damaged
            .iter()
            .take(MAX_LOOKUPS)
            .chain(&lost_end)
            .filter(|_| log.has_transactions());
        // A bad sector must not keep the administrator from giving it up.
        let open = ranges.flat_map(|range| {
            log.transactions_at(range.start, self.brokers.date())
                .unwrap_or_default()
        });
        let open: BTreeSet<_> = open.collect();
        let awaited = for_end.or(for_damage.filter(|_| !damaged.is_empty()));
        Ok(Loss {
            damaged,
            transactions: Vec::from_iter(open),
            lost_end,
            awaited,
        })
    }

    /// `background/repair.rs` carries this out for the damaged ranges.
    pub(crate) fn accept_loss(&self, mut damaged: Vec<Range<Offset>>, lost_end: bool) -> Result<(), ErrorCode> {
        let log = self
            .is_elected()
            .then(|| self.log())
            .ok_or(ErrorCode::NotLeaderOrFollower)?;
        self.continue_comparison(|state| {
            if lost_end {
                self.notify(state, Event::EndGivenUp);
            }
        });
        damaged.retain(|range| log.integrity.damage_in(range.clone()).is_some());
        self.notify(&self.state(), Event::DamageGivenUp(damaged));
        Ok(())
    }
}
