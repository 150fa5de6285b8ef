//! DescribeQuorum: the leader reports how far the voters and observers have replicated the log.

use crate::raft::observers::{Progress, ReplicaKey};
use crate::raft::replica::Replica;
use crate::raft::replica::interface::Now;
use crate::raft::replica::messages::{Response, convert_endpoints, metadata_topic, only_partition};
use crate::raft::replica::roles::Role;
use crate::raft::replica::voters::key_of;
use ottla_messages::describe_quorum_request::{self, DescribeQuorumRequest};
use ottla_messages::describe_quorum_response::{
    DescribeQuorumResponse, Listener, Node, PartitionData, ReplicaState, TopicData,
};
use ottla_types::clock::Uptime;
use ottla_types::{ErrorCode, Offset};

impl Replica {
    pub(super) fn describe(&mut self, request: &DescribeQuorumRequest) -> Response {
        Response::DescribeQuorum(match only_partition!(request) {
            Some(_) => self
                .description()
                .unwrap_or_else(|| refused(request, ErrorCode::NotLeaderOrFollower)),
            None => refused(request, ErrorCode::UnknownTopicOrPartition),
        })
    }

    /// Whether this node leads, and an observer that is alive has not fetched up to `end` yet.
    pub fn has_observer_behind(&mut self, end: Offset) -> bool {
        let now = self.now();
        let timeout = self.settings.check_quorum_ms();
        let Role::Leader(leading) = &mut self.role else {
            return false;
        };
        let mut observers = leading.observers.list(now).into_iter();
        observers.any(|(_, progress)| now - progress.last_fetch < timeout && progress.end_offset < end)
    }

    /// `None` if this node does not lead.
    fn description(&mut self) -> Option<DescribeQuorumResponse> {
        let voters = self.voters().clone();
        let now = self.timer.now;
        let high_watermark = self.high_watermark();
        let own_key = self.settings.key();
        let end = self.log.end().offset;
        let Role::Leader(leading) = &mut self.role else {
            return None;
        };
        // The leader counts as caught up at this moment.
        let own = Progress::after_fetch(None, end, end, now.uptime);
        let current_voters = voters.iter().map(|voter| {
            let follower = leading.followers.get(&voter.voter_id);
            state(
                key_of(voter),
                follower.map_or(Some(own), |follower| follower.progress),
                now,
            )
        });
        let current_voters = current_voters.collect();
        let mut observers = leading.observers.list(now.uptime);
        if !voters.contains(own_key) {
            observers.push((own_key, own));
        }
        let partition = PartitionData {
            leader_id: own_key.0,
            leader_epoch: self.election.epoch,
            high_watermark,
            current_voters,
            observers: observers
                .into_iter()
                .map(|(key, progress)| state(key, Some(progress), now))
                .collect(),
            ..PartitionData::default()
        };
        let nodes = voters.iter().map(|voter| Node {
            node_id: voter.voter_id,
            listeners: convert_endpoints!(voter.endpoints, Listener),
        });
        Some(DescribeQuorumResponse {
            topics: metadata_topic!(describe_quorum_response, partition),
            nodes: nodes.collect(),
            ..DescribeQuorumResponse::default()
        })
    }
}

/// A value that is not known is -1.
fn state((replica_id, replica_directory_id): ReplicaKey, progress: Option<Progress>, now: Now) -> ReplicaState {
    // Progress is measured in uptime, but the response needs wall clock times.
    let date = |at: Uptime| now.date - (now.uptime - at);
    ReplicaState {
        replica_id,
        replica_directory_id,
        log_end_offset: progress.map_or(-1, |progress| progress.end_offset),
        last_fetch_timestamp: progress.map_or(-1, |progress| date(progress.last_fetch)),
        last_caught_up_timestamp: progress.and_then(|progress| progress.last_caught_up).map_or(-1, date),
    }
}

/// A response with this error for each requested partition.
fn refused(request: &DescribeQuorumRequest, error: ErrorCode) -> DescribeQuorumResponse {
    let partition = |asked: &describe_quorum_request::PartitionData| PartitionData {
        partition_index: asked.partition_index,
        error_code: error.code(),
        error_message: Some(error.text().into()),
        ..PartitionData::default()
    };
    let topics = request.topics.iter().map(|topic| TopicData {
        topic_name: topic.topic_name.clone(),
        partitions: topic.partitions.iter().map(partition).collect(),
    });
    DescribeQuorumResponse {
        topics: topics.collect(),
        ..DescribeQuorumResponse::default()
    }
}
