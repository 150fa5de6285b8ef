//! A share partition while this broker leads it, with the task that loads it, stores its changes and ends its locks.
//!
//! There is one write at a time. It contains all changes since the last one, so many acknowledgements share a write. If
//! it fails, the share partition is dropped, and the next fetch loads it again from what was stored.
//!
//! The leader gets no message when the offsets of a group are reset or deleted. So the task compares its state with the
//! stored one when a consumer begins to read, and before the first write after a pause.

use crate::replication::partition::{FetchIsolation, Partition};
use crate::replication::waiters::Waiters;
use crate::share_fetch::SharePartitionManager;
use ottla_decisions::share::{OffsetReset, ShareError, ShareKey, SharePartition, ShareState, StateOperation};
use ottla_system as system;
use ottla_system::locks::Mutex;
use ottla_types::clock::{Uptime, milliseconds};
use ottla_types::{ErrorCode, LeaderEpoch, Offset};
use std::ops::Deref;
use std::sync::Arc;
use tokio::sync::{Notify, watch};
use tokio::time::timeout;

/// A group cannot be emptied, deleted and created again between two writes that are at most this far apart.
const SHORT_PAUSE_MS: i64 = 100;

/// A share partition in one leader epoch.
pub struct LedPartition {
    pub(super) key: ShareKey,
    pub(super) replica: Arc<Partition>,
    pub(super) leader_epoch: LeaderEpoch,
    state: Mutex<State>,
    /// Fetches that wait until the state is loaded, or until records are released or done with.
    pub(super) waiters: Waiters,
    /// Wakes the task.
    has_work: Notify,
    /// Wakes the sender of dead letters.
    pub(super) has_dead_letters: Notify,
    /// The number of writes that have succeeded, or the error with which this share partition has ended.
    stored: watch::Sender<Result<u64, ShareError>>,
}

struct State {
    /// `None` while it is loading.
    records: Result<Option<SharePartition>, ShareError>,
    leases: usize,
    /// Calls of `check_again` since the last comparison with the stored state. No records may be acquired while there
    /// are any.
    wanted_checks: u64,
    /// The number of writes that were begun.
    writes: u64,
    /// The time at which the task looks for expired locks, if there are any locks.
    next_expiry: Option<Uptime>,
}

/// The stored state as this leader has left it. A reset or a deletion of the group's offsets changes it.
#[derive(Clone, Copy)]
struct Trace {
    start_offset: Offset,
    state_epoch: i32,
    /// Whether records after the start offset are done with. A new group may have the same offset and epoch, but not
    /// those.
    has_finished_records: bool,
    /// Whether records wait for their dead letters. They keep this share partition alive, even after its group was
    /// deleted.
    has_dead_letters: bool,
}

impl Trace {
    fn of(state: &ShareState) -> Trace {
        Trace {
            start_offset: state.start_offset,
            state_epoch: state.state_epoch,
            has_finished_records: state.delivery_complete_count > 0,
            has_dead_letters: false,
        }
    }

    /// A coordinator that does not count finished records reports -1.
    fn is_in(self, stored: &ShareState) -> bool {
        (stored.start_offset, stored.state_epoch) == (self.start_offset, self.state_epoch)
            && !(self.has_finished_records && stored.delivery_complete_count == 0)
            && !(self.has_dead_letters && stored.batches.is_empty())
    }
}

/// The next step of the task.
enum Step {
    /// Compares the state with the stored one. It has the value of `wanted_checks` at its start.
    Check(u64),
    /// The change, and the trace that it leaves.
    Write(ShareState, Trace),
    /// Waits for a change, but not beyond this time.
    Wait(Option<Uptime>),
    End,
}

/// Keeps a share partition loaded. Without leases it is dropped, so that it is read again after its offsets were reset.
pub struct Lease(Arc<LedPartition>);

impl Deref for Lease {
    type Target = LedPartition;

    fn deref(&self) -> &LedPartition {
        &self.0
    }
}

impl Clone for Lease {
    fn clone(&self) -> Lease {
        self.state.lock().leases += 1;
        Lease(self.0.clone())
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        let mut state = self.state.lock();
        state.leases -= 1;
        if state.leases == 0 {
            self.has_work.notify_one();
        }
    }
}

/// Changes that are on their way to the share coordinator.
pub struct PendingWrites {
    stored: watch::Receiver<Result<u64, ShareError>>,
    write: u64,
}

impl PendingWrites {
    /// Resolves when the changes are committed, or can no longer be.
    pub async fn done(mut self) -> Result<(), ShareError> {
        let is_decided = |stored: &Result<u64, ShareError>| !stored.as_ref().is_ok_and(|writes| *writes < self.write);
        let stored = self.stored.wait_for(is_decided).await;
        stored.map_err(|_| ErrorCode::NotLeaderOrFollower)?.clone().map(drop)
    }
}

impl LedPartition {
    pub(super) fn new(key: ShareKey, replica: Arc<Partition>, leader_epoch: LeaderEpoch) -> (Arc<LedPartition>, Lease) {
        let state = State {
            records: Ok(None),
            leases: 1,
            wanted_checks: 0,
            writes: 0,
            next_expiry: None,
        };
        let partition = Arc::new(LedPartition {
            key,
            replica,
            leader_epoch,
            state: Mutex::new(state),
            waiters: Waiters::default(),
            has_work: Notify::new(),
            has_dead_letters: Notify::new(),
            stored: watch::Sender::new(Ok(0)),
        });
        (partition.clone(), Lease(partition))
    }

    /// `None` if this share partition has ended.
    pub(super) fn lease(self: &Arc<Self>) -> Option<Lease> {
        let mut state = self.state.lock();
        state.records.as_ref().ok()?;
        state.leases += 1;
        Some(Lease(self.clone()))
    }

    /// Fails if this broker does not lead the partition any more, or leads it in a later epoch.
    pub(super) fn check_leadership(&self) -> Result<(), ErrorCode> {
        let role = self.replica.role().check_leadership(self.leader_epoch);
        role.map(drop).map_err(|_| ErrorCode::NotLeaderOrFollower)
    }

    /// Reads or changes the state. Returns `None` while it is loading.
    pub(super) fn change<T>(&self, change: impl FnOnce(&mut SharePartition) -> T) -> Result<Option<T>, ShareError> {
        let state = &mut *self.state.lock();
        let Some(records) = state.records.as_mut().map_err(|error| error.clone())? else {
            return Ok(None);
        };
        let result = change(records);
        if records.has_changes() || (state.next_expiry.is_none() && records.next_expiry().is_some()) {
            self.has_work.notify_one();
        }
        Ok(Some(result))
    }

    /// Hands out no more records until the state was compared with the stored one. A read that is under way does not
    /// count, because it may have been answered before a reset.
    pub fn check_again(&self) {
        self.state.lock().wanted_checks += 1;
        self.has_work.notify_one();
    }

    pub(super) fn is_unchecked(&self) -> bool {
        let state = self.state.lock();
        state.wanted_checks > 0 && state.records.is_ok()
    }

    /// Lets waiting fetches try again.
    pub(super) fn wake(&self) {
        self.waiters.wake();
    }

    /// All changes that were made so far.
    pub(super) fn storing(&self) -> PendingWrites {
        let state = self.state.lock();
        let has_changes = matches!(&state.records, Ok(Some(records)) if records.has_changes());
        // A share partition that has ended may have dropped changes, so only its error counts.
        let write = if state.records.is_err() {
            u64::MAX
        } else {
            state.writes + u64::from(has_changes)
        };
        let stored = self.stored.subscribe();
        PendingWrites { stored, write }
    }

    /// Ends this share partition. Requests that wait for it get the error.
    pub(super) fn fail(&self, error: ShareError) {
        self.state.lock().records = Err(error.clone());
        self.stored.send_modify(|stored| *stored = Err(error));
        self.has_work.notify_one();
        self.wake();
    }

    /// The task of this share partition. It returns when the share partition has ended.
    pub(super) async fn serve(&self, sharing: &SharePartitionManager) {
        if let Err(error) = self.try_to_serve(sharing).await {
            self.fail(for_clients(error));
        }
    }

    async fn load(&self, sharing: &SharePartitionManager) -> Result<Trace, ShareError> {
        let stored = sharing
            .states
            .ask(&self.key, StateOperation::Read(self.leader_epoch))
            .await?;
        let reset_to = if stored.start_offset < 0 {
            self.reset_offset(sharing).await?
        } else {
            0
        };
        let mut loaded = SharePartition::new(&stored, self.leader_epoch, reset_to);
        let mut trace = Trace::of(&stored);
        if !stored.batches.is_empty() {
            // Only the summary has the number of finished records.
            let summary = sharing.states.ask(&self.key, StateOperation::ReadSummary).await?;
            trace.has_finished_records = Trace::of(&summary).has_finished_records;
        }
        // The offset at which a group begins is stored first. Otherwise a failure would skip records that were
        // delivered.
        if let Some(change) = loaded.take_changes() {
            trace = Trace::of(&change);
            sharing.states.ask(&self.key, StateOperation::Write(change)).await?;
        }
        trace.has_dead_letters = loaded.has_dead_letters();
        if let Ok(records) = &mut self.state.lock().records {
            *records = Some(loaded);
        }
        self.wake();
        Ok(trace)
    }

    /// Fails if the stored state is not the one that this share partition has left there.
    async fn check(&self, sharing: &SharePartitionManager, expected: Trace) -> Result<(), ShareError> {
        let ask = |operation| sharing.states.ask_while_in_use(&self.key, operation);
        let mut stored = ask(StateOperation::ReadSummary).await?;
        if expected.has_dead_letters {
            stored.batches = ask(StateOperation::Read(self.leader_epoch)).await?.batches;
        }
        if expected.is_in(&stored) {
            Ok(())
        } else {
            Err(ErrorCode::FencedStateEpoch.into())
        }
    }

    /// Ends a share partition that is loading when its last lease is dropped. Otherwise loads could pile up.
    async fn until_unused(&self) {
        let end_if_unused = || {
            let mut state = self.state.lock();
            if state.leases == 0 {
                state.records = Err(ErrorCode::UnknownTopicOrPartition.into());
            }
            state.leases == 0
        };
        while !end_if_unused() {
            self.has_work.notified().await;
        }
    }

    async fn try_to_serve(&self, sharing: &SharePartitionManager) -> Result<(), ShareError> {
        let mut stored = tokio::select! {
            biased;
            loaded = self.load(sharing) => loaded?,
            () = self.until_unused() => return Ok(()),
        };
        let mut trusted_until = sharing.host.clock.uptime() + SHORT_PAUSE_MS;
        loop {
            match self.next_step(sharing) {
                Step::Check(wanted) => {
                    self.check(sharing, stored).await?;
                    // Repeated only once. Otherwise a client that keeps opening sessions could stop all others.
                    if self.state.lock().wanted_checks > wanted {
                        self.check(sharing, stored).await?;
                    }
                    self.state.lock().wanted_checks = 0;
                    self.wake();
                }
                Step::Write(change, trace) => {
                    if sharing.host.clock.uptime() > trusted_until {
                        self.check(sharing, stored).await?;
                    }
                    stored = trace;
                    sharing
                        .states
                        .ask_while_in_use(&self.key, StateOperation::Write(change))
                        .await?;
                    trusted_until = sharing.host.clock.uptime() + SHORT_PAUSE_MS;
                    self.stored
                        .send_modify(|stored| stored.iter_mut().for_each(|writes| *writes += 1));
                }
                Step::Wait(Some(until)) => {
                    drop(timeout(sharing.host.clock.uptime().until(until), self.has_work.notified()).await)
                }
                Step::Wait(None) => self.has_work.notified().await,
                Step::End => return Ok(()),
            }
        }
    }

    fn next_step(&self, sharing: &SharePartitionManager) -> Step {
        let now = sharing.host.clock.uptime();
        let is_due = self.state.lock().next_expiry.is_some_and(|due| due <= now);
        if is_due {
            let settings = sharing.settings(&self.key.group);
            // If the share partition has ended, the rest of this function notices it.
            let _ = self.change(|records| records.expire(now, &settings));
            self.wake();
        }
        let state = &mut *self.state.lock();
        let Ok(Some(records)) = &mut state.records else {
            return Step::End;
        };
        if state.wanted_checks > 0 {
            return Step::Check(state.wanted_checks);
        }
        state.next_expiry = records.next_expiry();
        let has_dead_letters = records.has_dead_letters();
        if has_dead_letters {
            self.has_dead_letters.notify_one();
        }
        if let Some(change) = records.take_changes() {
            state.writes += 1;
            let trace = Trace {
                has_dead_letters,
                ..Trace::of(&change)
            };
            return Step::Write(change, trace);
        }
        if state.leases == 0 && state.next_expiry.is_none() && !has_dead_letters {
            state.records = Err(ErrorCode::UnknownTopicOrPartition.into());
            return Step::End;
        }
        Step::Wait(state.next_expiry)
    }

    /// The offset at which a group without a stored one begins.
    async fn reset_offset(&self, sharing: &SharePartitionManager) -> Result<Offset, ErrorCode> {
        let replica = self.replica.clone();
        let latest = |replica: &Partition| Ok(replica.latest(FetchIsolation::HighWatermark)?.offset);
        match sharing.settings(&self.key.group).offset_reset {
            OffsetReset::Earliest => Ok(replica.log_start()),
            OffsetReset::Latest => latest(&replica),
            OffsetReset::ByDuration(age) => {
                let time = sharing.host.clock.now().saturating_sub(age).max(0);
                let searching = system::spawn_blocking(move || {
                    // Taken first, so that a record that arrives during the search is not skipped.
                    let end = latest(&replica)?;
                    Ok(replica
                        .at_time(time, FetchIsolation::HighWatermark)?
                        .map_or(end, |found| found.offset))
                });
                let local = searching.await.unwrap_or(Err(ErrorCode::UnknownServerError))?;
                let time_limit = milliseconds((sharing.host.config)().remote_list_offsets_timeout_ms());
                let remote = timeout(time_limit, self.replica.at_remote_time(time)).await;
                Ok(remote
                    .unwrap_or(Err(ErrorCode::OffsetNotAvailable))?
                    .map_or(local, |found| found.offset))
            }
        }
    }
}

/// Translates an error of the share coordinator to one that consumers know how to handle.
fn for_clients(error: ShareError) -> ShareError {
    let code = match error.code {
        ErrorCode::NotCoordinator | ErrorCode::CoordinatorLoadInProgress | ErrorCode::CoordinatorNotAvailable => {
            ErrorCode::CoordinatorNotAvailable
        }
        ErrorCode::FencedLeaderEpoch | ErrorCode::FencedStateEpoch | ErrorCode::OffsetNotAvailable => {
            ErrorCode::NotLeaderOrFollower
        }
        ErrorCode::UnknownTopicOrPartition | ErrorCode::KafkaStorageError => error.code,
        _ => ErrorCode::UnknownServerError,
    };
    ShareError { code, ..error }
}
