//! Runs the controller's decisions one after the other, in the order of the requests: decide, encode, apply, append.
//!
//! The cost grows with the size of a request. So decisions run on threads that may block, and do not hold locks that
//! other tasks need briefly. Commands of clients wait in a queue of their own. So a broker's request waits for at most
//! one of them, and brokers are not fenced because clients send many commands.

use crate::quorum::active_controller::{QuorumHandle, Shared, Stopped, Undecided};
use crate::quorum::drafts::{Draft, Unwritable};
use crate::quorum::metadata_log::MetadataBatch;
use crate::quorum::metadata_store::StoreError;
use ottla_base::system;
use ottla_base::types::{Offset, Timestamp};
use ottla_decisions::controller::{Controller, Moment, Outcome, Random, Refusal};
use ottla_decisions::metadata::{MetadataRecord, MetadataVersion, feature};
use ottla_schema::broker_heartbeat_request::BrokerHeartbeatRequest;
use ottla_schema::broker_heartbeat_response::BrokerHeartbeatResponse;
use std::panic;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use tokio::sync::OwnedMutexGuard;

/// The controller, locked for one decision at a time.
pub struct ExclusiveController {
    pub controller: Controller,
    pub random: Random,
}

/// Why a decision has failed.
enum Failure {
    /// The records cannot be encoded. Nothing has changed.
    Unwritable(Unwritable),
    /// The decision has panicked. Nothing has changed, because it could only read the controller.
    Judging,
    /// The append has failed. The controller and the log may differ, so the quorum must stop.
    Store(StoreError),
}

impl From<StoreError> for Failure {
    fn from(error: StoreError) -> Failure {
        Failure::Store(error)
    }
}

/// The metadata version in which the records are written. Records of a new cluster contain their own version.
pub fn level(controller: &Controller, records: &[MetadataRecord]) -> MetadataVersion {
    let brought = records.iter().find_map(|record| match record {
        MetadataRecord::FeatureLevel(level) if level.name == feature::METADATA_VERSION => Some(level.feature_level),
        _ => None,
    });
    let known = controller.image().metadata_version();
    known
        .or(brought.map(MetadataVersion))
        .unwrap_or(MetadataVersion::LATEST)
}

impl QuorumHandle {
    /// Runs a decision. Returns the reply and the end offset that it depends on.
    pub(super) async fn decide<R: Send + 'static>(
        &self,
        decide: impl FnOnce(&Controller, &mut Moment<'_>) -> Outcome<R> + Send + 'static,
    ) -> Result<(R, Offset), Undecided> {
        let exclusive = self.0.exclusive.clone().lock_owned().await;
        let shared = self.0.clone();
        let decided = system::spawn_blocking(move || shared.decide(exclusive, decide)).await;
        decided.unwrap_or_else(|error| {
            self.0.fail(&StoreError::new("a decision broke off", error));
            Err(Undecided::Stopped)
        })
    }
}

impl QuorumHandle {
    /// Handles a broker's heartbeat. Most heartbeats change nothing, and are handled without waking another thread.
    pub async fn heartbeat(
        &self,
        request: BrokerHeartbeatRequest,
    ) -> Result<Result<BrokerHeartbeatResponse, Refusal>, Stopped> {
        let free = self.0.exclusive.clone().try_lock_owned().ok();
        let changes_nothing =
            |exclusive: &OwnedMutexGuard<ExclusiveController>| exclusive.controller.is_mere_heartbeat(&request);
        let Some(exclusive) = free.filter(changes_nothing) else {
            return self
                .judge(move |controller, moment| controller.heartbeat(moment, &request))
                .await;
        };
        let decided = self
            .0
            .decide(exclusive, |controller, moment| controller.heartbeat(moment, &request));
        self.judged(decided).await
    }
}

impl Shared {
    /// Runs a decision on the calling thread, and wakes the thread that flushes. The caller must not send the reply
    /// before the log is committed up to the returned offset. That holds for a reply without records, too, because it
    /// may depend on earlier decisions.
    pub fn decide<R>(
        &self,
        mut exclusive: OwnedMutexGuard<ExclusiveController>,
        decide: impl FnOnce(&Controller, &mut Moment<'_>) -> Outcome<R>,
    ) -> Result<(R, Offset), Undecided> {
        let before = {
            let state = self.lock();
            if state.stopped {
                return Err(Undecided::Stopped);
            }
            state.news_end
        };
        let decided = self.carry_out(&mut exclusive, decide);
        let end = self.lock().news_end;
        drop(exclusive);
        if end > before {
            self.wake_writer();
        }
        self.decided.notify_one();
        match decided {
            Ok(reply) => Ok((reply, end)),
            Err(Failure::Judging) => Err(Undecided::Refused),
            Err(Failure::Unwritable(why)) => {
                tracing::warn!("A command was refused, for it cannot be written: {why}.");
                Err(Undecided::Refused)
            }
            Err(Failure::Store(error)) => {
                self.fail(&error);
                Err(Undecided::Stopped)
            }
        }
    }

    /// Decides, encodes, applies and appends. All records are encoded before the first one is applied, so that a
    /// command that cannot be written changes nothing.
    fn carry_out<R>(
        &self,
        exclusive: &mut ExclusiveController,
        decide: impl FnOnce(&Controller, &mut Moment<'_>) -> Outcome<R>,
    ) -> Result<R, Failure> {
        let now = self.clock.now();
        let ExclusiveController { controller, random } = exclusive;
        // If the decision panics, it has changed nothing yet. The panic was already logged.
        let judged = panic::catch_unwind(AssertUnwindSafe(|| {
            decide(
                controller,
                &mut Moment {
                    now: self.clock.uptime(),
                    date: now,
                    random,
                },
            )
        }));
        let outcome = judged.map_err(|_| Failure::Judging)?;
        let level = level(controller, &outcome.records);
        let drafts = self.store.draft(outcome.records, level, outcome.atomic);
        let drafts = drafts.map_err(Failure::Unwritable)?;
        if outcome.upgrades_quorum {
            self.upgrade_quorum(controller, now)?;
        }
        for draft in drafts {
            self.append(controller, draft, now)?;
        }
        outcome.notes.iter().for_each(|note| controller.remember(note));
        Ok(outcome.reply)
    }

    /// Applies one batch to the controller and appends it to the log. It is not flushed yet.
    fn append(&self, controller: &mut Controller, draft: Draft, now: Timestamp) -> Result<(), StoreError> {
        let base_offset = controller.end();
        // The records are applied before they are appended, so that contradicting records never reach the log. If this
        // or the append fails, the quorum stops, and the applied state is never visible.
        let applied = controller.apply(base_offset, self.store.epoch(), &draft.records);
        applied.map_err(|error| StoreError::contradiction(&error))?;
        let (appended_at, size) = self.store.append(&draft, now)?;
        assert_eq!(appended_at, base_offset, "the log and the controller count alike");
        self.appended(controller, (base_offset, size), draft.records, now);
        Ok(())
    }

    /// Moves the voters from the configuration into the log (kraft.version 1).
    fn upgrade_quorum(&self, controller: &mut Controller, now: Timestamp) -> Result<(), StoreError> {
        let base_offset = controller.end();
        let voter = (self.identity.directory, self.identity.endpoints.as_slice());
        let (last_offset, size) = self.store.upgrade_quorum(voter, now)?;
        let kraft_version = self.store.kraft_version(last_offset);
        controller.quorum_upgraded(kraft_version, last_offset, self.store.epoch());
        self.appended(controller, (base_offset, size), Vec::new(), now);
        Ok(())
    }

    /// Publishes a batch to the tasks that flush and serve it. It becomes visible to others after the flush.
    fn appended(
        &self,
        controller: &mut Controller,
        (base_offset, size): (Offset, usize),
        records: Vec<MetadataRecord>,
        now: Timestamp,
    ) {
        let (image, _) = controller.publish();
        let batch = MetadataBatch {
            base_offset,
            last_offset: controller.end() - 1,
            epoch: self.store.epoch(),
            timestamp: now,
            records,
        };
        self.lock().appended(Arc::new(batch), image, size);
    }
}
