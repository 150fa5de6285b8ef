//! The share coordinator: the stored states of the share partitions in one partition of `__share_group_state`.
//!
//! That topic is not compacted. Instead, `Command::Snapshot` writes all states again, and the older records are
//! deleted.

use crate::machine::{Decision, Machine, Ticket};
use crate::metadata::CoordinatorInputs;
use crate::share::records::Record;
use crate::share::state::merge;
use crate::share::{ShareError, ShareKey, ShareState, StateBatch, state_batches};
use ottla_messages::share_snapshot_key::ShareSnapshotKey;
use ottla_messages::share_snapshot_value::{self, ShareSnapshotValue};
use ottla_messages::share_update_key::ShareUpdateKey;
use ottla_messages::share_update_value::{self, ShareUpdateValue};
use ottla_types::topics::SHARE_GROUP_STATE;
use ottla_types::{ErrorCode, LeaderEpoch, Offset, Timestamp};
use std::collections::BTreeMap;
use std::ops::Bound;

/// Size of a state batch in a record.
const BATCH_BYTES: usize = 20;
/// Upper limit for the size of a record without its group id and its state batches, including the header of its batch.
const RECORD_BYTES: usize = 200;
/// The lowest value of `segment.bytes` that Kafka accepts.
const MIN_SEGMENT: usize = 1 << 20;

/// A request to the share coordinator.
pub enum Command {
    On(ShareKey, StateOperation),
    /// Writes snapshots of the share partitions from this one on, as many as fit into a batch. Those of deleted topics
    /// are removed.
    Snapshot(Option<ShareKey>),
}

/// The operation of one of the requests 83 to 87 on a share partition.
#[derive(Clone, Debug)]
pub enum StateOperation {
    /// Creates the state, or resets it.
    Initialize {
        state_epoch: i32,
        start_offset: Offset,
    },
    /// Returns the state to a leader, and fences all earlier leaders.
    Read(LeaderEpoch),
    Write(ShareState),
    Delete,
    /// Returns the state without its batches.
    ReadSummary,
}

/// The response to a `Command`.
pub enum Reply {
    /// Only the reading operations return a state; the others return the default.
    State(Result<ShareState, ShareError>),
    /// The number of records written, and the share partition with which `Command::Snapshot` has to continue, if any.
    Snapshots(usize, Option<ShareKey>),
}

/// A state with the bookkeeping of its records.
#[derive(Clone, Default)]
struct Stored {
    state: ShareState,
    snapshot_epoch: i32,
    /// When the state was last changed by a snapshot.
    created: Timestamp,
    /// Number of update records since the latest snapshot.
    updates: i32,
    /// The offset that the state epoch began with, once consumers have changed the state.
    left_start: Option<Offset>,
}

/// The state machine of the share coordinator.
#[derive(Default)]
pub struct ShareStates {
    states: BTreeMap<ShareKey, Stored>,
}

/// The record to write, if any, and the state for the reply.
type Outcome = Result<(Option<Record>, ShareState), ShareError>;

impl ShareStates {
    fn operate(&self, world: &CoordinatorInputs, key: &ShareKey, operation: StateOperation) -> Outcome {
        validate(key, &operation)?;
        if key.group.len() > i16::MAX as usize {
            return Err(ErrorCode::InvalidGroupId.into());
        }
        let stored = self.states.get(key);
        let initialized = |operation| {
            let message = format!("{operation} operation on uninitialized share partition not allowed.");
            stored.ok_or_else(|| ShareError::new(ErrorCode::InvalidRequest, message))
        };
        let outcome = match operation {
            StateOperation::Initialize {
                state_epoch,
                start_offset,
            } => initialize(world, key, stored, state_epoch, start_offset)?,
            StateOperation::Read(leader_epoch) => read(world, key, initialized("Read")?, leader_epoch)?,
            StateOperation::Write(change) => {
                let stored = initialized("Write")?;
                check_epoch(
                    change.leader_epoch,
                    stored.state.leader_epoch,
                    ErrorCode::FencedLeaderEpoch,
                )?;
                check_epoch(
                    change.state_epoch,
                    stored.state.state_epoch,
                    ErrorCode::FencedStateEpoch,
                )?;
                let change = ShareState {
                    leader_epoch: stored.state.leader_epoch,
                    ..change
                };
                (Some(update(world, key, stored, change)?), ShareState::default())
            }
            StateOperation::Delete => (stored.map(|_| tombstone(key)), ShareState::default()),
            StateOperation::ReadSummary => (None, stored.map(Stored::summary).unwrap_or_default()),
        };
        if world.image.partition(key.topic_id, key.partition).is_none() {
            return Err(ErrorCode::UnknownTopicOrPartition.into());
        }
        // A failed append would make the coordinator load again.
        if outcome.0.is_some() && !world.is_writable {
            return Err(ErrorCode::CoordinatorNotAvailable.into());
        }
        Ok(outcome)
    }

    fn snapshot_from(&self, world: &CoordinatorInputs, from: Option<ShareKey>) -> (Vec<Record>, Option<ShareKey>) {
        let mut records = Vec::new();
        let mut room = world.largest_batch(SHARE_GROUP_STATE);
        let from = from.map_or(Bound::Unbounded, Bound::Included);
        for (key, stored) in self.states.range((from, Bound::Unbounded)) {
            let size = record_size(key, stored.state.batches.len());
            if size > room && !records.is_empty() {
                return (records, Some(key.clone()));
            }
            room = room.saturating_sub(size);
            records.push(match world.image.topic_by_id(key.topic_id) {
                Some(_) => snapshot(key, stored, stored.snapshot_epoch.wrapping_add(1), world.now),
                None => tombstone(key),
            });
        }
        (records, None)
    }
}

impl Stored {
    fn summary(&self) -> ShareState {
        ShareState {
            batches: Vec::new(),
            ..self.state
        }
    }

    /// Applies an update. -1 leaves the start offset or the leader epoch as it is.
    fn change(&mut self, change: &ShareState) {
        let state = &mut self.state;
        if change.start_offset > state.start_offset || !change.batches.is_empty() {
            self.left_start.get_or_insert(state.start_offset);
        }
        if change.start_offset != -1 {
            state.start_offset = change.start_offset;
        }
        if change.leader_epoch != -1 {
            state.leader_epoch = change.leader_epoch;
        }
        state.delivery_complete_count = change.delivery_complete_count;
        state.batches = merge(state.batches.iter().chain(&change.batches), state.start_offset);
    }
}

/// Rejects values that no broker sends. A negative epoch would otherwise be stored, or escape fencing (KAFKA-20743).
fn validate(key: &ShareKey, operation: &StateOperation) -> Result<(), ShareError> {
    let (leader_epoch, state_epoch, batches) = match operation {
        StateOperation::Initialize { state_epoch, .. } => (0, *state_epoch, &[][..]),
        StateOperation::Read(leader_epoch) => (*leader_epoch, 0, &[][..]),
        StateOperation::Write(change) => (change.leader_epoch, change.state_epoch, &change.batches[..]),
        StateOperation::Delete | StateOperation::ReadSummary => (0, 0, &[][..]),
    };
    let message = if key.partition < 0 {
        "The partition id cannot be a negative number."
    } else if leader_epoch < 0 {
        "The leader epoch cannot be a negative number."
    } else if state_epoch < 0 {
        "The state epoch cannot be a negative number."
    } else if !batches.iter().all(StateBatch::is_valid) {
        "The state batch must have 0 <= firstOffset <= lastOffset, a non-negative delivery count and a known delivery \
         state."
    } else {
        return Ok(());
    };
    Err(ShareError::new(ErrorCode::InvalidRequest, message))
}

fn check_epoch(named: i32, known: i32, error: ErrorCode) -> Result<(), ErrorCode> {
    if named < known { Err(error) } else { Ok(()) }
}

fn initialize(
    world: &CoordinatorInputs,
    key: &ShareKey,
    stored: Option<&Stored>,
    state_epoch: i32,
    start_offset: Offset,
) -> Outcome {
    if let Some(stored) = stored {
        check_epoch(state_epoch, stored.state.state_epoch, ErrorCode::FencedStateEpoch)?;
        // A request that arrives twice must not undo what consumers have done since the first time.
        let is_repeated = start_offset == -1 || stored.left_start == Some(start_offset);
        if is_repeated && state_epoch == stored.state.state_epoch {
            return Ok((None, ShareState::default()));
        }
    }
    let fresh = Stored {
        state: ShareState {
            state_epoch,
            start_offset,
            delivery_complete_count: if start_offset == -1 { -1 } else { 0 },
            ..ShareState::default()
        },
        created: world.now,
        ..Stored::default()
    };
    let epoch = stored.map_or(0, |stored| stored.snapshot_epoch.wrapping_add(1));
    Ok((Some(snapshot(key, &fresh, epoch, world.now)), ShareState::default()))
}

fn read(world: &CoordinatorInputs, key: &ShareKey, stored: &Stored, leader_epoch: LeaderEpoch) -> Outcome {
    check_epoch(leader_epoch, stored.state.leader_epoch, ErrorCode::FencedLeaderEpoch)?;
    let change = ShareState {
        leader_epoch,
        ..stored.summary()
    };
    let is_new_leader = leader_epoch > stored.state.leader_epoch;
    let record = is_new_leader.then(|| update(world, key, stored, change)).transpose()?;
    Ok((record, stored.state.clone()))
}

/// The record for a change: an update, or a snapshot after many of them.
fn update(
    world: &CoordinatorInputs,
    key: &ShareKey,
    stored: &Stored,
    mut change: ShareState,
) -> Result<Record, ShareError> {
    // A write that arrives late must not bring back records that were accepted since.
    if change.start_offset < stored.state.start_offset {
        change.start_offset = stored.state.start_offset;
        change.delivery_complete_count = stored.state.delivery_complete_count;
    } else if change.start_offset == stored.state.start_offset {
        // The count only grows until the start offset moves (apache/kafka#23112).
        change.delivery_complete_count = change.delivery_complete_count.max(stored.state.delivery_complete_count);
    }
    change.batches = merge(&change.batches, change.start_offset);
    let mut changed = stored.clone();
    changed.change(&change);
    // The state must always fit into a snapshot. A low `max.message.bytes` does not count, because the state may have
    // grown before it was lowered, and could then never shrink.
    let largest = world.largest_batch(SHARE_GROUP_STATE).max(MIN_SEGMENT);
    if record_size(key, changed.state.batches.len().max(change.batches.len())) > largest {
        return Err(ErrorCode::UnknownServerError.into());
    }
    if stored.updates
        >= world
            .config
            .values()
            .int("share.coordinator.snapshot.update.records.per.snapshot")
    {
        changed.created = world.now;
        return Ok(snapshot(
            key,
            &changed,
            stored.snapshot_epoch.wrapping_add(1),
            world.now,
        ));
    }
    let key = ShareUpdateKey {
        group_id: key.group.clone(),
        topic_id: key.topic_id,
        partition: key.partition,
    };
    let value = ShareUpdateValue {
        snapshot_epoch: stored.snapshot_epoch,
        leader_epoch: change.leader_epoch,
        start_offset: change.start_offset,
        delivery_complete_count: change.delivery_complete_count,
        state_batches: state_batches!(change.batches => share_update_value::StateBatch),
    };
    Ok(Record::Update(key, Some(value)))
}

fn record_size(key: &ShareKey, batches: usize) -> usize {
    RECORD_BYTES + key.group.len() + batches * BATCH_BYTES
}

fn snapshot(key: &ShareKey, stored: &Stored, snapshot_epoch: i32, now: Timestamp) -> Record {
    let state = &stored.state;
    let value = ShareSnapshotValue {
        snapshot_epoch,
        state_epoch: state.state_epoch,
        leader_epoch: state.leader_epoch,
        start_offset: state.start_offset,
        delivery_complete_count: state.delivery_complete_count,
        create_timestamp: stored.created,
        write_timestamp: now,
        state_batches: state_batches!(state.batches => share_snapshot_value::StateBatch),
    };
    Record::Snapshot(snapshot_key(key), Some(value))
}

fn tombstone(key: &ShareKey) -> Record {
    Record::Snapshot(snapshot_key(key), None)
}

fn snapshot_key(key: &ShareKey) -> ShareSnapshotKey {
    ShareSnapshotKey {
        group_id: key.group.clone(),
        topic_id: key.topic_id,
        partition: key.partition,
    }
}

impl Machine for ShareStates {
    type Command = Command;
    type Reply = Reply;
    type Record = Record;
    type Timer = !;
    type World = CoordinatorInputs;
    type Event = !;

    fn decide(&mut self, world: &CoordinatorInputs, ticket: Ticket, command: Command) -> Decision<ShareStates> {
        let (records, reply) = match command {
            Command::On(key, operation) => match self.operate(world, &key, operation) {
                Ok((record, state)) => (Vec::from_iter(record), Reply::State(Ok(state))),
                Err(error) => (Vec::new(), Reply::State(Err(error))),
            },
            Command::Snapshot(from) => {
                let (records, next) = self.snapshot_from(world, from);
                let reply = Reply::Snapshots(records.len(), next);
                (records, reply)
            }
        };
        let decision = Decision::none().reply(ticket, reply);
        Decision { records, ..decision }
    }

    fn needs_write(&self, command: &Command) -> bool {
        matches!(command, Command::Snapshot(_))
    }

    fn expire(&mut self, _: &CoordinatorInputs, timer: !) -> Decision<ShareStates> {
        match timer {}
    }

    fn apply(&mut self, record: &Record) {
        let (Record::Snapshot(
            ShareSnapshotKey {
                group_id,
                topic_id,
                partition,
            },
            _,
        )
        | Record::Update(
            ShareUpdateKey {
                group_id,
                topic_id,
                partition,
            },
            _,
        )) = record;
        let key = ShareKey::new(group_id, *topic_id, *partition);
        match record {
            Record::Snapshot(_, Some(value)) => {
                let state = ShareState {
                    state_epoch: value.state_epoch,
                    leader_epoch: value.leader_epoch,
                    start_offset: value.start_offset,
                    delivery_complete_count: value.delivery_complete_count,
                    batches: state_batches!(value.state_batches => crate::share::StateBatch),
                };
                let before = self.states.get(&key);
                let before = before.filter(|before| before.state.state_epoch == state.state_epoch);
                let stored = Stored {
                    left_start: before.and_then(|before| before.left_start),
                    state,
                    snapshot_epoch: value.snapshot_epoch,
                    created: value.create_timestamp,
                    updates: 0,
                };
                self.states.insert(key, stored);
            }
            Record::Snapshot(_, None) => drop(self.states.remove(&key)),
            // If the log begins after the snapshot of this update, a later snapshot or tombstone follows.
            Record::Update(_, Some(value)) => {
                let batches: Vec<StateBatch> = state_batches!(value.state_batches => crate::share::StateBatch);
                let stored = self.states.entry(key).or_default();
                stored.updates = stored.updates.saturating_add(1);
                stored.change(&ShareState {
                    state_epoch: -1,
                    leader_epoch: value.leader_epoch,
                    start_offset: value.start_offset,
                    delivery_complete_count: value.delivery_complete_count,
                    batches,
                });
            }
            Record::Update(_, None) => {}
        }
    }

    fn loaded(&mut self, _: &CoordinatorInputs) -> Decision<ShareStates> {
        Decision::none()
    }
}
