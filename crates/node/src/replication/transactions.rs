//! Begins and ends transactions in a partition that this broker leads.
//!
//! A transaction begins in a partition with its first batch, which needs a `Proof` that the coordinator was asked. It
//! ends with a marker: a control batch that says whether it was committed or aborted.

use crate::replication::in_sync::Uncommitted;
use crate::replication::partition::{Partition, PartitionState};
use ottla_disk::log::AppendOptions;
pub use ottla_disk::log::{Proof, TxnProducer};
use ottla_records::build::BatchSpec;
use ottla_records::control::EndMarker;
use ottla_records::restored::FIRST_RESTORED_PRODUCER_ID;
use ottla_records::validate::Rejection;
use ottla_types::{ErrorCode, LeaderEpoch, ProducerEpoch, ProducerId, Timestamp};

/// A transaction marker, as the transaction coordinator requests it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MarkerRequest {
    pub producer_id: ProducerId,
    /// From transaction version 2 on, this is the increased epoch that the producer uses next.
    pub producer_epoch: ProducerEpoch,
    /// Lets the partition refuse a late marker from a coordinator that has been replaced.
    pub coordinator_epoch: i32,
    /// `false` aborts the transaction.
    pub commit: bool,
    pub transaction_version: i16,
    /// Only for the end of a hanging transaction.
    pub proof: Proof,
}

impl PartitionState {
    /// Starts a verification before the transaction coordinator is asked whether the transaction may begin in this
    /// partition. Returns the proof that the first batch must present; `None` if the transaction is already open.
    pub fn begin_verification(&self, beginner: &TxnProducer, now: Timestamp) -> Result<Option<Proof>, ErrorCode> {
        if !self.role.leads {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        self.log
            .begin_verification(beginner, now)
            .map_err(|rejection| rejection.code)
    }
}

impl Partition {
    /// Appends the marker, if this broker leads in this epoch. A second marker for the same transaction does no harm.
    pub(crate) fn end_transaction(
        &self,
        ending: &MarkerRequest,
        epoch: LeaderEpoch,
        now: Timestamp,
    ) -> Result<Option<Uncommitted>, Rejection> {
        // In a mirror, a marker would take the offset of a mirrored record.
        let log = self.log();
        if log.settings().mirror_source.is_some() && ending.producer_id >= FIRST_RESTORED_PRODUCER_ID {
            return Err(Rejection::new(ErrorCode::PolicyViolation, ""));
        }
        // A mirror has refused all records of this transaction.
        let is_open = || {
            log.producer(ending.producer_id)
                .is_some_and(|known| known.txn_first_offset.is_some())
        };
        if log.settings().mirror_source.is_some() && !is_open() {
            return self
                .role()
                .check_leadership(epoch)
                .map(|_| None)
                .map_err(|_| Rejection::new(ErrorCode::NotLeaderOrFollower, ""));
        }
        let marker = EndMarker {
            commit: ending.commit,
            coordinator_epoch: ending.coordinator_epoch,
            timestamp: now,
        };
        let marker = marker.batch(BatchSpec {
            producer_id: ending.producer_id,
            producer_epoch: ending.producer_epoch,
            ..BatchSpec::default()
        });
        let options = AppendOptions {
            transaction_version: ending.transaction_version,
            proof: ending.proof,
            ..AppendOptions::coordinator(epoch)
        };
        self.append_own(&marker, &options, now)
    }
}
