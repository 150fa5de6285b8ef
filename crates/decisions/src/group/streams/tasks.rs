//! Tasks, and how requests, responses and records list them.

use crate::group::sorted::{SortedMap, SortedSet};
use compact_str::CompactString;
use ottla_types::PartitionId;
use std::sync::Arc;

/// The role in which a member has a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// It processes the records. Only one member at a time does so.
    Active,
    /// It keeps a copy of the task's state, to take over quickly.
    Standby,
    /// It builds such a copy before the task moves to it. No assignor gives this role yet, but records have room for
    /// it.
    Warmup,
}

/// All roles, in the order of their fields in every message.
pub const ROLES: [Role; 3] = [Role::Active, Role::Standby, Role::Warmup];

/// The work of one subtopology on one partition number of its topics.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TaskId {
    /// Shared, so that a long id is not copied for each partition.
    pub subtopology: Arc<str>,
    pub partition: PartitionId,
}

/// A task in one role.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Task {
    pub role: Role,
    pub id: TaskId,
}

/// The target of a member.
pub type Tasks = SortedSet<Task>;
/// The tasks of a member. An active one has the epoch at which the member got it, and the others have 0.
pub type TaskEpochs = SortedMap<Task, i32>;

/// The tasks in one entry of a list in a message.
pub fn listed<'a>(
    role: Role,
    subtopology: &str,
    partitions: &'a [PartitionId],
) -> impl Iterator<Item = Task> + use<'a> {
    let subtopology: Arc<str> = subtopology.into();
    partitions.iter().map(move |partition| Task {
        role,
        id: TaskId {
            subtopology: subtopology.clone(),
            partition: *partition,
        },
    })
}

/// Lists the sorted tasks that have this role, with one entry per subtopology. Each message has its own type of entry.
pub fn list<'a, Entry>(
    tasks: impl Iterator<Item = &'a Task>,
    role: Role,
    entry: impl Fn(CompactString, Vec<PartitionId>) -> Entry,
) -> Vec<Entry> {
    let ids: Vec<&TaskId> = tasks.filter(|task| task.role == role).map(|task| &task.id).collect();
    let runs = ids.chunk_by(|one, next| one.subtopology == next.subtopology);
    runs.filter_map(|run| {
        let partitions = run.iter().map(|id| id.partition).collect();
        Some(entry((*run.first()?.subtopology).into(), partitions))
    })
    .collect()
}
