//! Start positions of a consumer, and its committed offsets.
//!
//! A new partition has only a `Start`. The committed offset comes from the coordinator. If there is none, or the start
//! is the beginning or the end of the log, the partition's leader supplies the offset.

use crate::client::consumer::settings::Reset;
use crate::client::consumer::{Consumer, Position, Start};
use crate::client::coordinators::is_retriable;
use crate::client::failure::ClientError;
use crate::client::partitions::{EARLIEST, LATEST, TopicPartition, indexes_by_topic};
use crate::client::requests;
use compact_str::CompactString;
use ottla_messages::Message;
use ottla_messages::list_offsets_request::ListOffsetsRequest;
use ottla_messages::offset_commit_request::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_messages::offset_commit_response::OffsetCommitResponse;
use ottla_messages::offset_fetch_request::{OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use ottla_messages::offset_fetch_response::OffsetFetchResponsePartitions;
use ottla_types::{ErrorCode, NodeId};

/// Last version of OffsetCommit and OffsetFetch that contains topic names. Later versions contain topic ids.
const NEWEST: i16 = 9;

impl Consumer {
    /// Determines the position of each partition that has none yet, and checks the others with new leaders.
    /// Partitions without a known leader have to wait.
    pub(super) async fn find_positions(&mut self) -> Result<(), ClientError> {
        if self
            .partitions
            .iter()
            .all(|partition| partition.position.is_some() && !partition.may_be_truncated())
        {
            return Ok(());
        }
        let without = |partition: &&mut super::Partition| partition.position.is_none();
        if self
            .partitions
            .iter_mut()
            .filter(without)
            .any(|partition| partition.start == Start::Committed)
        {
            self.ask_the_group().await?;
        }
        for partition in self.partitions.iter_mut().filter(without) {
            if let Start::At(offset) = partition.start {
                partition.position = Some(offset);
                partition.next = offset;
            }
        }
        let mut leaders: Vec<NodeId> = self
            .partitions
            .iter()
            .filter_map(|partition| partition.leader)
            .collect();
        leaders.sort_unstable();
        leaders.dedup();
        for leader in leaders {
            self.ask_the_leader(leader).await?;
            self.check_for_truncation(leader).await?;
        }
        Ok(())
    }

    /// Asks the coordinator for committed offsets. Partitions for which it has no answer yet keep `Start::Committed`,
    /// and are asked for again.
    async fn ask_the_group(&mut self) -> Result<(), ClientError> {
        let (Some(group), Some(member)) = (self.settings.group.clone(), self.member.as_mut()) else {
            return Ok(());
        };
        let unknown = self
            .partitions
            .iter()
            .filter(|partition| partition.position.is_none() && partition.start == Start::Committed);
        let unknown =
            Vec::from_iter(unknown.map(|partition| TopicPartition::new(partition.topic.as_str(), partition.index)));
        let topics = indexes_by_topic(&unknown).map(|(name, partition_indexes)| OffsetFetchRequestTopics {
            name,
            partition_indexes,
            ..OffsetFetchRequestTopics::default()
        });
        let request = OffsetFetchRequest {
            groups: vec![OffsetFetchRequestGroup {
                group_id: group.into(),
                topics: Some(topics.collect()),
                ..OffsetFetchRequestGroup::default()
            }],
            // Wait for offsets that an open transaction is about to commit (KIP-447).
            require_stable: true,
            ..OffsetFetchRequest::default()
        };
        let asked = async {
            let node = member.coordinator.find(&mut self.client).await?;
            self.client.ask_leader(NEWEST, "offsetFetch", node, &request).await
        };
        let answer = match asked.await {
            Err(failure) if is_retriable(failure.code) => {
                member.coordinator.forget();
                return Ok(());
            }
            answer => answer?,
        };
        let Some(answer) = answer.groups.into_iter().next() else {
            return Ok(());
        };
        if !self.is_served(answer.error_code)? {
            return Ok(());
        }
        for topic in answer.topics {
            for response in topic.partitions {
                // An open transaction may still commit another offset, so try again later.
                if response.error_code != 0 {
                    continue;
                }
                self.begin(&topic.name, &response)?;
            }
        }
        Ok(())
    }

    /// Sets the start position of a partition from the group's committed offset.
    /// A negative offset means that the group has none, so `auto.offset.reset` decides.
    fn begin(&mut self, topic: &CompactString, stored: &OffsetFetchResponsePartitions) -> Result<(), ClientError> {
        let index = stored.partition_index;
        let committed = stored.committed_offset;
        let reset = self.settings.reset;
        let mut partitions = self.partitions.iter_mut();
        let Some(partition) = partitions.find(|known| known.index == index && known.topic == *topic) else {
            return Ok(());
        };
        partition.start = match (committed, reset) {
            (0.., _) => {
                partition.read_epoch = stored.committed_leader_epoch;
                Start::At(committed)
            }
            (_, Reset::Refuse) => {
                let message = format!("Undefined offset with no reset policy for partitions: [{topic}-{index}]");
                return Err(ClientError::new(ErrorCode::OffsetOutOfRange, message));
            }
            (_, reset) => reset.start(topic, index, committed)?,
        };
        Ok(())
    }

    /// Checks the error code of a coordinator's response. If this broker is no longer the coordinator, returns
    /// `false`, and the next attempt looks for the new one.
    fn is_served(&mut self, code: i16) -> Result<bool, ClientError> {
        match ErrorCode::from_code(code) {
            ErrorCode::None => Ok(true),
            ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable => {
                if let Some(member) = &mut self.member {
                    member.coordinator.forget();
                }
                Ok(false)
            }
            ErrorCode::CoordinatorLoadInProgress => Ok(false),
            code => Err(code.into()),
        }
    }

    /// Resolves `Start::Earliest` and `Start::Latest` with ListOffsets, for the partitions that this broker leads.
    async fn ask_the_leader(&mut self, leader: NodeId) -> Result<(), ClientError> {
        let mut wanted = Vec::new();
        for partition in &self.partitions {
            let timestamp = match partition.start {
                Start::Earliest => EARLIEST,
                Start::Latest => LATEST,
                Start::At(_) | Start::Committed => continue,
            };
            if partition.position.is_none() && partition.leader == Some(leader) {
                wanted.push((
                    TopicPartition::new(partition.topic.as_str(), partition.index),
                    timestamp,
                ));
            }
        }
        if wanted.is_empty() {
            return Ok(());
        }
        let request = ListOffsetsRequest {
            isolation_level: self.settings.read_committed.into(),
            ..requests::list_offsets(wanted.iter().map(|(partition, timestamp)| (partition, *timestamp)))
        };
        let last = ListOffsetsRequest::LAST_VERSION;
        let answer = self.client.ask_leader(last, "listOffsets", leader, &request);
        let answer = match answer.await {
            Err(failure) if failure.code == ErrorCode::NetworkException => {
                self.lose(leader);
                return Ok(());
            }
            answer => answer?,
        };
        for topic in answer.topics {
            for response in topic.partitions {
                let mut partitions = self.partitions.iter_mut();
                let found =
                    partitions.find(|known| known.index == response.partition_index && known.topic == topic.name);
                let Some(partition) = found else { continue };
                match response.error_code {
                    0 => {
                        partition.position = Some(response.offset);
                        partition.next = response.offset;
                    }
                    _ => {
                        partition.leader = None;
                        self.stale = true;
                    }
                }
            }
        }
        Ok(())
    }

    /// Commits the current positions for the group, and returns them.
    /// There is only one attempt. A consumer that has not subscribed commits nothing.
    pub async fn commit(&mut self) -> Result<Vec<Position>, ClientError> {
        // An automatic commit that arrived later would set the offsets back.
        self.committing.join_next().await;
        let positions: Vec<_> = self.positions().collect();
        let (Some(request), Some(member)) = (self.commit_request(&positions), self.member.as_mut()) else {
            return Ok(positions);
        };
        let node = member.coordinator.find(&mut self.client).await?;
        let answer = self.client.ask_leader(NEWEST, "offsetCommit", node, &request);
        let answer = answer.await.inspect_err(|_| member.coordinator.forget())?;
        for partition in answer.topics.iter().flat_map(|topic| &topic.partitions) {
            if !self.is_served(partition.error_code)? {
                let code = ErrorCode::from_code(partition.error_code);
                return Err(code.into());
            }
        }
        Ok(positions)
    }

    /// Begins a commit, unless one is under way. The consumer goes on reading meanwhile, even if the coordinator hangs.
    pub(super) fn commit_in_background(&mut self) {
        let ended = self.committing.try_join_next().and_then(Result::ok);
        let request = self.commit_request(&Vec::from_iter(self.positions()));
        let (Some(request), Some(member)) = (request.filter(|_| self.committing.is_empty()), &self.member) else {
            return;
        };
        let coordinator = member.coordinator.clone();
        let mut client = ended.unwrap_or_else(|| self.client.another());
        self.committing.spawn(async move {
            // If this commit fails, the next one includes its offsets.
            if let Ok(node) = coordinator.find(&mut client).await {
                let answer = client.ask_leader(NEWEST, "offsetCommit", node, &request).await;
                if !answer.is_ok_and(|answer| is_from_coordinator(&answer)) {
                    coordinator.forget();
                }
            }
            client
        });
    }

    /// `None` if there is nothing to commit, or no group.
    fn commit_request(&self, positions: &[Position]) -> Option<OffsetCommitRequest> {
        let member = self.member.as_ref().filter(|_| !positions.is_empty())?;
        let (generation, member_id) = member.generation();
        let mut topics: Vec<OffsetCommitRequestTopic> = Vec::new();
        for position in positions {
            let partition = OffsetCommitRequestPartition {
                partition_index: position.partition,
                committed_offset: position.offset,
                committed_metadata: Some(CompactString::default()),
                committed_leader_epoch: position.read_epoch,
            };
            match topics.iter_mut().find(|known| known.name == position.topic) {
                Some(known) => known.partitions.push(partition),
                None => topics.push(OffsetCommitRequestTopic {
                    name: position.topic.clone(),
                    partitions: vec![partition],
                    ..OffsetCommitRequestTopic::default()
                }),
            }
        }
        Some(OffsetCommitRequest {
            group_id: member.group.clone(),
            generation_id_or_member_epoch: generation,
            member_id,
            group_instance_id: self.settings.instance.as_deref().map(CompactString::from),
            topics,
            ..OffsetCommitRequest::default()
        })
    }
}

fn is_from_coordinator(answer: &OffsetCommitResponse) -> bool {
    let mut partitions = answer.topics.iter().flat_map(|topic| &topic.partitions);
    partitions.all(|partition| partition.error_code != ErrorCode::NotCoordinator.code())
}
