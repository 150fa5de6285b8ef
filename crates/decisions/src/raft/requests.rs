//! The requests that an observer sends, and the versions that both it and the controller support.

use crate::raft::snapshot::SnapshotId;
use compact_str::CompactString;
use ottla_messages::api_versions_response::ApiVersion;
use ottla_messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic, ReplicaState};
use ottla_messages::fetch_snapshot_request::{
    FetchSnapshotRequest, PartitionSnapshot, SnapshotId as WireSnapshotId, TopicSnapshot,
};
use ottla_types::{LeaderEpoch, NodeId, Offset, Uuid};

/// The topic name under which requests address the metadata log.
pub const TOPIC: &str = "__cluster_metadata";
/// First Fetch version that contains the follower's directory id (Kafka 3.9, KIP-853). Its response also contains the
/// leader's address.
pub(crate) const FIRST_FETCH: i16 = 17;
pub(crate) const LAST_FETCH: i16 = 18;
pub(crate) const LAST_SNAPSHOT: i16 = 1;

/// The node that sends the requests.
#[derive(Clone, Debug)]
pub struct Requester {
    pub node_id: NodeId,
    pub cluster_id: CompactString,
    /// Id of the directory that holds the metadata log.
    pub directory: Uuid,
    /// How long the leader may wait for new records before it answers.
    pub max_wait_ms: i32,
    /// Size limit for the response to a Fetch.
    pub fetch_bytes: i32,
    /// Size limit for the response to a FetchSnapshot.
    pub snapshot_bytes: i32,
}

/// The highest version of an API that both sides support.
pub fn highest_common(served: &[ApiVersion], key: i16, (first, last): (i16, i16)) -> Option<i16> {
    let offered = served.iter().find(|api| api.api_key == key)?;
    let highest = offered.max_version.min(last);
    (highest >= offered.min_version.max(first)).then_some(highest)
}

/// The position of the next fetch.
#[derive(Clone, Copy, Debug)]
pub struct Position {
    /// The epoch of the current leader, as far as this node knows.
    pub leader_epoch: LeaderEpoch,
    pub offset: Offset,
    /// Epoch of the batch before `offset`.
    pub last_epoch: LeaderEpoch,
    /// High watermark of the follower; -1 if unknown.
    pub high_watermark: Offset,
}

impl Requester {
    /// Builds a Fetch request for the metadata log.
    pub fn fetch(&self, position: Position) -> FetchRequest {
        let partition = FetchPartition {
            partition: 0,
            current_leader_epoch: position.leader_epoch,
            fetch_offset: position.offset,
            last_fetched_epoch: position.last_epoch,
            replica_directory_id: self.directory,
            high_watermark: position.high_watermark,
            ..FetchPartition::default()
        };
        FetchRequest {
            cluster_id: Some(self.cluster_id.clone()),
            replica_state: ReplicaState {
                replica_id: self.node_id,
                replica_epoch: -1,
            },
            max_wait_ms: self.max_wait_ms,
            max_bytes: self.fetch_bytes,
            topics: vec![FetchTopic {
                topic_id: Uuid::ONE,
                partitions: vec![partition],
                ..FetchTopic::default()
            }],
            ..FetchRequest::default()
        }
    }

    /// Builds a FetchSnapshot request for the part of the snapshot that begins at byte `position`.
    pub fn snapshot(&self, leader_epoch: LeaderEpoch, id: SnapshotId, position: i64) -> FetchSnapshotRequest {
        let partition = PartitionSnapshot {
            partition: 0,
            current_leader_epoch: leader_epoch,
            snapshot_id: WireSnapshotId {
                end_offset: id.end_offset,
                epoch: id.epoch,
            },
            position,
            replica_directory_id: self.directory,
        };
        FetchSnapshotRequest {
            cluster_id: Some(self.cluster_id.clone()),
            replica_id: self.node_id,
            max_bytes: self.snapshot_bytes,
            topics: vec![TopicSnapshot {
                name: TOPIC.into(),
                partitions: vec![partition],
            }],
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_highest_common_api_version_is_used() {
        for (case, offered, expected) in [
            ("4.3", Some((4, 18)), Some(18)),
            ("3.9", Some((4, 17)), Some(17)),
            ("later", Some((17, 25)), Some(18)),
            ("3.7", Some((0, 16)), None),
            ("far too new", Some((19, 25)), None),
            ("not served", None, None),
        ] {
            let api = |(min_version, max_version)| ApiVersion {
                api_key: 1,
                min_version,
                max_version,
            };
            let served = Vec::from_iter(offered.map(api));
            assert_eq!(
                highest_common(&served, 1, (FIRST_FETCH, LAST_FETCH)),
                expected,
                "{case}"
            );
        }
    }
}
