//! The offsets up to which a member has restored its tasks, and the ends of their changelogs.

use crate::group::membership::Refusal;
use compact_str::CompactString;
use ottla_messages::streams_group_describe_response::TaskOffset;
use ottla_messages::streams_group_heartbeat_request::StreamsGroupHeartbeatRequest as Request;
use ottla_messages::streams_group_heartbeat_request::TaskOffset as Reported;
use ottla_types::ErrorCode;
use std::sync::Arc;

/// Each list is sorted by task, and `None` if it was not reported.
#[derive(Clone, Default)]
pub struct TaskOffsets {
    pub restored: Option<Arc<[TaskOffset]>>,
    pub ends: Option<Arc<[TaskOffset]>>,
}

impl TaskOffsets {
    pub fn take_from(request: &mut Request) -> Result<TaskOffsets, Refusal> {
        Ok(TaskOffsets {
            restored: request.task_offsets.take().map(sorted).transpose()?,
            ends: request.task_end_offsets.take().map(sorted).transpose()?,
        })
    }

    pub fn is_empty(&self) -> bool {
        self.restored.is_none() && self.ends.is_none()
    }

    /// A list that the heartbeat leaves out has not changed.
    pub fn update(&mut self, reported: &TaskOffsets) {
        self.restored = reported.restored.clone().or(self.restored.take());
        self.ends = reported.ends.clone().or(self.ends.take());
    }
}

fn sorted(mut offsets: Vec<Reported>) -> Result<Arc<[TaskOffset]>, Refusal> {
    fn task(offset: &Reported) -> (&CompactString, i32) {
        (&offset.subtopology_id, offset.partition)
    }
    offsets.sort_by(|one, other| task(one).cmp(&task(other)));
    if let Some(pair) = offsets.windows(2).find(|pair| task(&pair[0]) == task(&pair[1])) {
        let (id, partition) = task(&pair[0]);
        let message = format!("Task offsets contain a duplicate entry for subtopology {id} and partition {partition}.");
        return Err(Refusal::new(ErrorCode::InvalidRequest, message));
    }
    let described = offsets.into_iter().map(|reported| TaskOffset {
        subtopology_id: reported.subtopology_id,
        partition: reported.partition,
        offset: reported.offset,
    });
    Ok(described.collect())
}
