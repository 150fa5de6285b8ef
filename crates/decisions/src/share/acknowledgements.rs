//! Acknowledgements: consumers report the outcome of the records that they have acquired.

use crate::share::partition::Delivery;
use crate::share::{ShareError, SharePartition, ShareSettings};
use ottla_types::clock::Uptime;
use ottla_types::{ErrorCode, Offset};
use std::ops::Range;

/// The outcome of a record, as its consumer reports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AcknowledgeType {
    /// There is no record at this offset.
    Gap,
    Accept,
    /// Deliver it again.
    Release,
    /// Never deliver it again.
    Reject,
    /// The consumer needs more time (KIP-1222).
    Renew,
}

/// The same report for consecutive offsets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Acknowledgement {
    pub offsets: Range<Offset>,
    pub kind: AcknowledgeType,
}

impl Acknowledgement {
    /// Reads the acknowledgement batches of one partition in a request. Each has a first and a last offset, and either
    /// one type or one for each offset. They must be in ascending order.
    pub fn parse<'a>(
        batches: impl Iterator<Item = (Offset, Offset, &'a [i8])>,
        may_renew: bool,
    ) -> Result<Vec<Acknowledgement>, ErrorCode> {
        use AcknowledgeType::{Accept, Gap, Reject, Release, Renew};
        let kind_of = |code: i8| {
            let kind = [Gap, Accept, Release, Reject, Renew].get(usize::try_from(code).ok()?)?;
            (may_renew || *kind != Renew).then_some(*kind)
        };
        let mut all = Vec::new();
        let mut previous = -1;
        for (first, last, codes) in batches {
            let length = last.checked_add(1).filter(|_| (previous..=last).contains(&first));
            let length = length
                .and_then(|end| end.checked_sub(first))
                .ok_or(ErrorCode::InvalidRequest)?;
            if codes.len() != 1 && i64::try_from(codes.len()) != Ok(length) {
                return Err(ErrorCode::InvalidRequest);
            }
            let mut start = first;
            for same in codes.chunk_by(|one, next| one == next) {
                let end = if codes.len() == 1 {
                    last + 1
                } else {
                    start + same.len() as i64
                };
                let kind = same
                    .first()
                    .copied()
                    .and_then(kind_of)
                    .ok_or(ErrorCode::InvalidRequest)?;
                all.push(Acknowledgement {
                    offsets: start..end,
                    kind,
                });
                start = end;
            }
            previous = last;
        }
        Ok(all)
    }
}

impl SharePartition {
    /// Applies all acknowledgements of a member, or none of them. Those below the start offset are ignored.
    pub fn acknowledge(
        &mut self,
        member: &str,
        acknowledgements: &[Acknowledgement],
        now: Uptime,
        settings: &ShareSettings,
    ) -> Result<(), ShareError> {
        self.check_acknowledgements(member, acknowledgements, settings)?;
        for Acknowledgement { offsets, kind } in acknowledgements.iter().cloned() {
            match kind {
                AcknowledgeType::Accept => self.settle(offsets, |_| Some(Delivery::Acknowledged)),
                AcknowledgeType::Gap => self.settle(offsets, |_| Some(Delivery::Archived)),
                AcknowledgeType::Reject => self.settle(offsets, |_| Some(Delivery::given_up(true, settings))),
                AcknowledgeType::Release => self.release(offsets, |_| true, settings),
                AcknowledgeType::Renew => {
                    let lock = Delivery::Acquired(member.into(), now + settings.lock_duration_ms.into());
                    self.runs_within(offsets)
                        .for_each(|(_, run)| run.delivery = lock.clone());
                }
            }
        }
        self.advance();
        Ok(())
    }

    /// The offsets from the first to the last record that `acknowledge` would reject. `None` if there is none, or if it
    /// would fail.
    pub fn would_reject(
        &self,
        member: &str,
        acknowledgements: &[Acknowledgement],
        settings: &ShareSettings,
    ) -> Option<Range<Offset>> {
        let rejects = |one: &&Acknowledgement| one.kind == AcknowledgeType::Reject && one.offsets.end > self.start;
        let first = acknowledgements.iter().find(rejects)?;
        let last = acknowledgements.iter().rfind(rejects)?;
        self.check_acknowledgements(member, acknowledgements, settings).ok()?;
        Some(first.offsets.start.max(self.start)..last.offsets.end)
    }

    fn check_acknowledgements(
        &self,
        member: &str,
        acknowledgements: &[Acknowledgement],
        settings: &ShareSettings,
    ) -> Result<(), ShareError> {
        let mut checked_to = self.start;
        for acknowledgement in acknowledgements.iter().filter(|one| one.offsets.end > self.start) {
            let offsets = acknowledgement.offsets.start.max(self.start)..acknowledgement.offsets.end;
            if offsets.start < checked_to {
                return Err(invalid_state(
                    "The record state is invalid. The acknowledgement of delivery could not be completed.",
                ));
            }
            self.check_held(member, &offsets)?;
            if acknowledgement.kind == AcknowledgeType::Renew && !settings.allows_renewal {
                return Err(invalid_state(
                    "Renewing acquisition locks is not enabled for the group.",
                ));
            }
            checked_to = offsets.end;
        }
        Ok(())
    }

    /// Checks that the member has acquired all these offsets, which begin at or after the start offset.
    fn check_held(&self, member: &str, offsets: &Range<Offset>) -> Result<(), ShareError> {
        if self.runs.is_empty() {
            return Err(invalid_state(
                "Batch record not found. The request batch offsets are not found in the cache.",
            ));
        }
        if offsets.end > self.end {
            let which = if offsets.start >= self.end { "first" } else { "last" };
            let message = format!("Batch record not found. The {which} offset in request is past acquired records.");
            return Err(ShareError::new(ErrorCode::InvalidRequest, message));
        }
        let runs = self.runs.range(..offsets.end).rev();
        let mut runs = runs.take_while(|(_, run)| run.end > offsets.start);
        let Some((_, foreign)) = runs.find(|(_, run)| !run.is_held_by(member)) else {
            return Ok(());
        };
        let is_single = offsets.end - offsets.start == 1;
        Err(invalid_state(match (&foreign.delivery, is_single) {
            (Delivery::Acquired(..), true) => "Member is not the owner of offset",
            (Delivery::Acquired(..), false) => "Member is not the owner of batch record",
            (_, true) => "The offset cannot be acknowledged. The offset is not acquired.",
            (_, false) => "The batch cannot be acknowledged. The batch is not in the acquired state.",
        }))
    }
}

fn invalid_state(message: &str) -> ShareError {
    ShareError::new(ErrorCode::InvalidRecordState, message)
}
