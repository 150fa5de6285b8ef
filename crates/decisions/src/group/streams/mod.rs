//! A streams group (KIP-1071): the threads of one Kafka Streams application, and the tasks that each of them runs.
//!
//! The first member brings the application's topology. Its subtopologies read topics, and each has one task per
//! partition. Tasks are assigned once all topics exist with matching partition counts. As in a consumer group, members
//! reach their targets in steps, and a task is assigned only after its last owner has revoked it.
//!
//! Begin with `heartbeat.rs`. `request.rs` validates what it gets, `admission.rs` finds its member, `layout.rs` matches
//! the topology with the cluster's topics, `target.rs` and `assignor.rs` compute the target assignment, and
//! `reconcile.rs` moves one member towards it. The state that survives a restart changes only in `apply.rs`.

mod admission;
mod apply;
mod assignor;
mod commit;
mod describe;
mod dispatch;
mod endpoints;
mod heartbeat;
mod layout;
mod leave;
mod reconcile;
mod request;
mod status;
mod summary;
mod target;
mod task_offsets;
mod tasks;
#[cfg(test)]
mod tests;
mod topology;
mod write;

pub use describe::NOT_READY;
pub use heartbeat::StreamsHeartbeat;
pub use request::StreamsRequest;
pub use status::StreamsStatus;
pub use target::StreamsTargets;

use crate::group::Timer;
use crate::group::membership::{self, MemberAssignment, Membership, Refusal, SettingsSource, TopicHashes};
use crate::group::streams::layout::Layout;
use crate::group::streams::reconcile::Holders;
use crate::group::streams::task_offsets::TaskOffsets;
use crate::group::streams::tasks::{TaskEpochs, Tasks};
use crate::group::streams::topology::Topology;
use crate::metadata::CoordinatorInputs;
use compact_str::CompactString;
use ottla_messages::streams_group_member_metadata_value::StreamsGroupMemberMetadataValue;
use ottla_messages::streams_group_metadata_value::StreamsGroupMetadataValue;
use ottla_types::Offset;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The group type and the protocol type of streams groups.
const STREAMS: &str = "streams";

/// A member of a streams group: one thread of the application. The members of one process share its state stores.
type Member = membership::Member<StreamsGroupMemberMetadataValue, TaskEpochs>;
/// A member's epochs and tasks.
type CurrentTasks = MemberAssignment<TaskEpochs>;

/// Timers of a streams group. The text is a member id.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum StreamsTimer {
    /// The member has sent no heartbeat for a whole session.
    Session(CompactString),
    /// The member has not revoked tasks within its rebalance timeout.
    Rebalance(CompactString),
    /// The group has waited long enough for more members after its first one.
    InitialDelay,
}

/// A streams group.
pub struct StreamsGroup {
    id: CompactString,
    membership: Membership<Member, Arc<Tasks>>,
    /// The latest record with the group epoch. It also says which topology epoch was ready, and with which configs
    /// tasks are assigned. Its fields from Kafka 4.4 are written back unchanged.
    metadata: StreamsGroupMetadataValue,
    /// `None` only if the log is incomplete.
    topology: Option<Arc<Topology>>,
    /// Which members have each task. It is rebuilt as the records are applied.
    holders: Holders,
    soft: SoftState,
}

/// State that is not written to the log. After a restart it is empty.
#[derive(Default)]
struct SoftState {
    /// Tells this group from a deleted one with the same id, whose background task may still be running.
    identity: Arc<()>,
    /// The last report of each member about its state stores, for the assignor and for tools.
    task_offsets: BTreeMap<CompactString, TaskOffsets>,
    settings: Option<(SettingsSource, Settings)>,
    hashes: TopicHashes,
    layout: Option<CachedLayout>,
    /// Whether the initial rebalance delay is running.
    is_delayed: bool,
    /// Whether a target assignment is being computed in the background.
    is_assigning: bool,
    /// The member that has asked for the whole application to stop. It is forgotten when the group is empty.
    shutdown_by: Option<CompactString>,
    /// Increases when the tasks behind an endpoint change. A member that sends another number gets all endpoints.
    endpoint_epoch: i32,
}

/// The layout of the group's topology, which stays valid as long as the hash of its topics does.
struct CachedLayout {
    /// Offset of the metadata image for which the hash was last computed.
    checked: Offset,
    metadata_hash: i64,
    layout: Result<Arc<Layout>, Refusal>,
}

/// The configuration of one group.
#[derive(Clone)]
struct Settings {
    session_timeout_ms: i32,
    heartbeat_interval_ms: i32,
    /// Minimum time between two target assignments.
    assignment_interval_ms: i32,
    initial_delay_ms: i32,
    standby_replicas: i32,
    max_size: usize,
    task_offset_interval_ms: i32,
    acceptable_recovery_lag: i64,
    /// The client tags that each member should have. As in Kafka 4.4, the assignor does not use them.
    rack_tags: Arc<[String]>,
}

impl StreamsGroup {
    fn new(id: CompactString) -> StreamsGroup {
        StreamsGroup {
            id,
            membership: Membership::default(),
            metadata: StreamsGroupMetadataValue::default(),
            topology: None,
            holders: Holders::default(),
            soft: SoftState::default(),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.membership.members.is_empty()
    }

    /// The group's configuration, read again if it has changed since the last call.
    fn settings(&mut self, world: &CoordinatorInputs) -> Settings {
        if let Some((source, settings)) = &self.soft.settings
            && source.is_current(&self.id, world)
        {
            return settings.clone();
        }
        let source = SettingsSource::of(&self.id, world);
        let value = source.integers();
        let values = source.values();
        let tags = values
            .as_ref()
            .map(|values| values.list("streams.rack.aware.assignment.tags"));
        let lag = values
            .as_ref()
            .map(|values| values.long("streams.acceptable.recovery.lag"));
        let settings = Settings {
            task_offset_interval_ms: value("streams.task.offset.interval.ms"),
            acceptable_recovery_lag: lag.unwrap_or(-1),
            rack_tags: tags.unwrap_or_default().into(),
            session_timeout_ms: value("streams.session.timeout.ms"),
            heartbeat_interval_ms: value("streams.heartbeat.interval.ms"),
            assignment_interval_ms: value("streams.assignment.interval.ms"),
            initial_delay_ms: value("streams.initial.rebalance.delay.ms"),
            standby_replicas: value("streams.num.standby.replicas"),
            max_size: usize::try_from(world.config.values().int("group.streams.max.size")).unwrap_or(0),
        };
        self.soft.settings = Some((source, settings.clone()));
        settings
    }

    fn timer(&self, timer: StreamsTimer) -> Timer {
        Timer::Streams(self.id.clone(), timer)
    }
}
