//! Writes transactional records to an internal topic, and tells its coordinators when a transaction ends.
//!
//! Transactional records get a batch of their own. The partition may refuse it, because the transaction has ended or
//! the producer was fenced. So the batch is appended first and applied afterwards, and a refusal affects no other
//! command.

use crate::coordinator::runtime::Coordinators;
use crate::coordinator::shard::{Part, Shard};
use crate::replication::in_sync::Uncommitted;
use crate::replication::transactions::{MarkerRequest, Proof};
use ottla_decisions::machine::{Decision, Machine, Written};
use ottla_disk::log::AppendOptions;
use ottla_records::build::{BatchBuilder, BatchSpec};
use ottla_types::{ErrorCode, PartitionId, ProducerEpoch, ProducerId};
use std::sync::Arc;

/// The transaction that a command belongs to.
#[derive(Clone, Copy, Debug)]
pub struct Within {
    pub producer_id: ProducerId,
    pub producer_epoch: ProducerEpoch,
    /// Shows the partition that the transaction coordinator has confirmed this transaction (KIP-890).
    pub proof: Proof,
}

impl<M: Machine<Record: Written>> Coordinators<M> {
    /// Like `run`, for a command whose records belong to a transaction.
    pub(crate) async fn run_within(
        self: &Arc<Self>,
        partition: PartitionId,
        within: Within,
        command: M::Command,
    ) -> Result<M::Reply, ErrorCode> {
        let shard = self.shard(partition).ok_or(ErrorCode::NotCoordinator)?;
        let answer = {
            let mut state = shard.lock();
            let (ticket, answer) = state.admit()?;
            // Records of earlier commands must come first in the log.
            if !self.close(&shard, &mut state) {
                return Err(ErrorCode::NotCoordinator);
            }
            let mut replies = Vec::new();
            let mut written = Ok(None);
            self.execute(&shard, &mut state, |machine, world| {
                let mut decision = machine.decide(world, ticket, command);
                let records = std::mem::take(&mut decision.records);
                written = self.append_within(&shard, within, &records);
                if written.is_ok() {
                    // The records stay pending: they take effect only when `end_transaction` commits them.
                    let apply = |record| machine.apply_pending(within.producer_id, record);
                    records.iter().for_each(apply);
                }
                replies = std::mem::take(&mut decision.replies);
                decision
            })?;
            match written? {
                Some(end) => self.answer_once_committed(&shard, &mut state, end, replies),
                None => state.answer_in_order(replies),
            }
            answer
        };
        shard.reply(answer).await
    }

    /// Appends the records as one transactional batch of the producer. Returns what to wait for, or `None` if there are
    /// no records or no followers.
    fn append_within(
        &self,
        shard: &Shard<M>,
        within: Within,
        records: &[M::Record],
    ) -> Result<Option<Uncommitted>, ErrorCode> {
        if records.is_empty() {
            return Ok(None);
        }
        let now = self.clock.now();
        let part = Part::of(records, now).map_err(|_| ErrorCode::UnknownServerError)?;
        let mut builder = BatchBuilder::new(BatchSpec {
            producer_id: within.producer_id,
            producer_epoch: within.producer_epoch,
            base_sequence: 0,
            transactional: true,
            ..BatchSpec::default()
        });
        part.put_into(&mut builder);
        let options = AppendOptions {
            proof: within.proof,
            ..AppendOptions::coordinator(shard.epoch())
        };
        let appended = shard
            .partition
            .append_own(&builder.finish(self.maker.compression), &options, now);
        appended.map_err(|rejection| coordinator_error(rejection.code))
    }

    /// Writes a transaction marker and tells the coordinator. The caller waits until the returned position is
    /// committed.
    pub(crate) fn end_transaction(
        self: &Arc<Self>,
        partition: PartitionId,
        ending: &MarkerRequest,
    ) -> Result<Option<Uncommitted>, ErrorCode> {
        let shard = self.shard(partition).ok_or(ErrorCode::NotCoordinator)?;
        let mut state = shard.lock();
        // Fails while the coordinator is loading, because it would miss the marker.
        state.machine()?;
        if !self.close(&shard, &mut state) {
            return Err(ErrorCode::NotCoordinator);
        }
        let written = shard.partition.end_transaction(ending, shard.epoch(), self.clock.now());
        let uncommitted = written.map_err(|rejection| rejection.code)?;
        self.execute(&shard, &mut state, |machine, _| {
            machine.transaction_ended(ending.producer_id, ending.commit);
            Decision::none()
        })?;
        if let Some(end) = uncommitted {
            // Later commands get their replies only after the marker is committed.
            self.answer_once_committed(&shard, &mut state, end, Vec::new());
            // The caller's next marker may be for a stalled disk. Tokio reserves the task that was started last for
            // this thread, and that must not be the one which sends this coordinator's replies.
            self.runtime.spawn(async {});
        }
        Ok(uncommitted)
    }
}

/// Translates errors of a partition into those that clients expect from a coordinator.
fn coordinator_error(error: ErrorCode) -> ErrorCode {
    match error {
        ErrorCode::NotEnoughReplicas => ErrorCode::CoordinatorNotAvailable,
        ErrorCode::NotLeaderOrFollower | ErrorCode::KafkaStorageError => ErrorCode::NotCoordinator,
        ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge => ErrorCode::UnknownServerError,
        error => error,
    }
}
