//! Drives a repair in the same way as `background/repair.rs`, and compares its result with an intact replica.

use crate::log::RepairSource;
use crate::log::tests::world::{Known, World};
use bytes::Bytes;
use ottla_records::batch::batches;
use ottla_types::{LeaderEpoch, Offset};
use std::io;
use std::ops::Range;

pub const IN_SYNC: RepairSource = RepairSource {
    is_in_sync: true,
    detects_holes: true,
};

fn no_source(offset: Offset) -> io::Error {
    io::Error::other(format!("no source for {offset}"))
}

impl World {
    /// Another replica with the same batches.
    pub fn replica(&self) -> World {
        self.replica_with(&self.all_batches())
    }

    pub fn replica_with(&self, batches: &[Bytes]) -> World {
        let other = World::with(|settings| *settings = self.settings.clone());
        for batch in batches {
            other.log.append_as_follower(batch, LeaderEpoch::MAX, self.now).unwrap();
        }
        other.log.advance_high_watermark(other.log.end_offset());
        other
    }

    /// Stops one of several replicas cleanly.
    pub fn stop_replica(&mut self) -> Known {
        Known {
            replicated: true,
            log_start: self.log.log_start(),
            extent_at_stop: Some(self.log.current_extent()),
            ..self.stop()
        }
    }

    /// The first offset that is doubtful or damaged, or awaits a replay.
    pub fn first_loss(&self) -> Option<Offset> {
        let integrity = self.log.integrity.manifest().integrity.clone();
        let damaged = integrity.damaged.first().map(|range| range.start);
        [self.log.integrity.doubtful_from(), damaged, integrity.replay_from]
            .into_iter()
            .flatten()
            .min()
    }

    /// The response to the fetch of a repair.
    pub fn serve(&self, offset: Offset) -> Bytes {
        self.log.read_intact(offset..Offset::MAX).unwrap_or_default()
    }

    pub fn repair_from(&self, other: &World, source: RepairSource) -> io::Result<()> {
        if let Some(until) = self.log.copy_must_reach() {
            let mut repair = self.log.begin_repair(self.log.log_start()..until, self.now)?;
            while !repair.rest().is_empty() && repair.take(&other.serve(repair.rest().start), source)? {}
            while let Some(next) = repair.rest().next() {
                if next < until || !repair.take_own(true)? {
                    return Err(no_source(next));
                }
            }
            repair.finish()?;
        }
        self.mend_segments(Some((other, source)))
    }

    pub fn accept_loss(&self) {
        self.mend_segments(None).unwrap();
    }

    /// Without another replica, the damaged records are given up.
    fn mend_segments(&self, other: Option<(&World, RepairSource)>) -> io::Result<()> {
        while let Some(damaged) = self.log.integrity.damage_in(0..Offset::MAX) {
            let mut repair = self.log.begin_repair(damaged.start..damaged.start + 1, self.now)?;
            while let Some(next) = repair.rest().next() {
                if repair.take_own(other.is_some())? {
                    continue;
                }
                match other {
                    Some((other, source)) if repair.take(&other.serve(next), source)? => {}
                    Some(_) => return Err(no_source(next)),
                    None => repair.give_up(
                        self.log
                            .integrity
                            .damage_in(next..next + 1)
                            .ok_or_else(|| no_source(next))?
                            .end,
                        Offset::MAX,
                    )?,
                }
                assert!(repair.rest().start > next);
            }
            repair.finish()?;
            assert_eq!(self.log.integrity.damage_in(0..damaged.start + 1), None);
        }
        self.log.replay_producers(self.now)
    }

    /// Expects that only these offsets are damaged, and that no reader gets or passes them.
    #[track_caller]
    pub fn expect_damage(&self, offsets: Range<Offset>) {
        assert_eq!(
            (self.log.integrity.damaged_ranges(), self.log.integrity.doubtful_from()),
            (vec![offsets.clone()], None)
        );
        for offset in offsets.chain([self.log.log_start()]) {
            assert!(self.read_from(offset).is_err_and(|error| error.is_damage()), "{offset}");
        }
    }

    #[track_caller]
    pub fn expect_repair(&mut self, intact: &World) {
        assert!(self.log.integrity.needs_repair());
        self.repair_from(intact, IN_SYNC).unwrap();
        self.expect_same_as(intact, "repaired");
    }

    pub fn expect_same_as(&mut self, intact: &World, case: &str) {
        let state = |world: &World| {
            let log = &world.log;
            let mut producers = world.log.producers();
            producers.sort_by_key(|producer| producer.producer_id);
            let all = world.all_batches().concat();
            let epochs = Vec::from_iter(
                batches(&all)
                    .map(|batch| batch.header.last_offset())
                    .map(|last| (last, log.epochs.at(last))),
            );
            let aborted = log
                .segments()
                .aborted_transactions(log.log_start(), Offset::MAX)
                .unwrap();
            (
                log.log_start()..log.end_offset(),
                epochs,
                producers,
                aborted,
                log.ongoing_transactions(),
            )
        };
        self.expect_over_restarts(case, |world| {
            assert_eq!(state(world), state(intact), "{case}");
            assert!(world.all_batches() == intact.all_batches(), "{case}");
        });
    }

    /// Expects a log without losses that passes the check: now, after a kill, a power failure and a clean stop.
    pub fn expect_over_restarts(&mut self, case: &str, check: impl Fn(&World)) {
        for stop in ["none", "kill", "power failure", "clean"] {
            let known = Known {
                replicated: true,
                log_start: self.log.log_start(),
                extent_at_stop: (stop != "power failure").then(|| self.log.current_extent()),
                ..if stop == "clean" { self.stop() } else { self.known() }
            };
            if stop != "none" {
                self.reopen(stop == "clean", known);
            }
            assert_eq!(self.first_loss(), None, "{case}, stop: {stop}");
            let offsets = self.log.log_start()..self.log.end_offset();
            assert!(
                !self.log.verify(offsets, usize::MAX, true).unwrap().is_damaged,
                "{case}, stop: {stop}"
            );
            check(self);
        }
    }
}
