//! The statuses in a heartbeat response. Unlike errors, they leave the member in the group.

use compact_str::CompactString;
use ottla_messages::streams_group_heartbeat_response::Status;

/// Why a member gets no tasks yet, or what else its application has to know. The numbers are Kafka's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StreamsStatus {
    /// The member runs an older topology than the group.
    StaleTopology = 0,
    MissingSourceTopics = 1,
    IncorrectlyPartitionedTopics = 2,
    MissingInternalTopics = 3,
    /// A member has asked for all instances of the application to stop.
    ShutdownApplication = 4,
    AssignmentDelayed = 5,
    MissingClientTags = 6,
}

impl StreamsStatus {
    pub fn code(self) -> i8 {
        self as i8
    }

    /// The entry for a response, with a text for the application's log.
    pub(super) fn with(self, detail: impl Into<CompactString>) -> Status {
        Status {
            status_code: self.code(),
            status_detail: detail.into(),
        }
    }
}
