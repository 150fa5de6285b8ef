//! Notices that a new leader lacks records which the consumer has read, as after an unclean election (KIP-320).
//!
//! That leader gives their offsets to new records. The consumer would skip these if it continued at its position.

use crate::client::consumer::settings::Reset;
use crate::client::consumer::{Consumer, Partition};
use crate::client::failure::ClientError;
use ottla_messages::Message;
use ottla_messages::offset_for_leader_epoch_request::{
    OffsetForLeaderEpochRequest, OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use ottla_messages::offset_for_leader_epoch_response::EpochEndOffset;
use ottla_types::{ErrorCode, NodeId};
use std::collections::BTreeMap;
use tokio::time::timeout;

impl Partition {
    /// Whether the last record that was read came from an earlier leader, and the current one has not confirmed it.
    pub(super) fn may_be_truncated(&self) -> bool {
        !self.is_confirmed && self.position.is_some() && (0..self.leader_epoch).contains(&self.read_epoch)
    }

    /// Goes back to where the leader's log differs from what was read, if it does.
    fn confirm(&mut self, end: &EpochEndOffset, reset: Reset) -> Result<(), ClientError> {
        let is_truncated = |position| (0..position).contains(&end.end_offset);
        if self.position.is_some_and(is_truncated) {
            if matches!(reset, Reset::Refuse) {
                let topic = &self.topic;
                let index = self.index;
                let offset = end.end_offset;
                let message = format!("Truncated partition {topic}-{index} detected with divergent offset {offset}");
                return Err(ClientError::new(ErrorCode::OffsetOutOfRange, message));
            }
            self.position = Some(end.end_offset);
            self.next = end.end_offset;
            self.read_epoch = end.leader_epoch;
        }
        self.is_confirmed = true;
        Ok(())
    }
}

impl Consumer {
    /// Asks this broker where the epochs of the last records that were read end in its logs.
    pub(super) async fn check_for_truncation(&mut self, leader: NodeId) -> Result<(), ClientError> {
        let mut topics = BTreeMap::<_, Vec<_>>::new();
        let is_asked = |partition: &Partition| partition.leader == Some(leader) && partition.may_be_truncated();
        for partition in self.partitions.iter().filter(|partition| is_asked(partition)) {
            let asked = OffsetForLeaderPartition {
                partition: partition.index,
                current_leader_epoch: partition.leader_epoch,
                leader_epoch: partition.read_epoch,
            };
            topics.entry(partition.topic.clone()).or_default().push(asked);
        }
        if topics.is_empty() {
            return Ok(());
        }
        let topic = |(topic, partitions)| OffsetForLeaderTopic { topic, partitions };
        let request = OffsetForLeaderEpochRequest {
            replica_id: -1,
            topics: topics.into_iter().map(topic).collect(),
        };
        let last = OffsetForLeaderEpochRequest::LAST_VERSION;
        let answer = self.client.ask_leader(last, "offsetForLeaderEpoch", leader, &request);
        let answer = timeout(self.time_to_check, answer).await.unwrap_or_else(|_| {
            self.time_to_check *= 2;
            Err(ClientError::lost())
        });
        let answer = match answer {
            Err(failure) if failure.code == ErrorCode::NetworkException => {
                self.lose(leader);
                return Ok(());
            }
            answer => answer?,
        };
        for partition in self.partitions.iter_mut().filter(|partition| is_asked(partition)) {
            let topic = answer.topics.iter().find(|topic| topic.topic == partition.topic);
            match topic.and_then(|topic| topic.partitions.iter().find(|end| end.partition == partition.index)) {
                Some(end) if end.error_code == 0 => partition.confirm(end, self.settings.reset)?,
                _ => {
                    partition.leader = None;
                    self.has_stale_leader = true;
                }
            }
        }
        Ok(())
    }
}
