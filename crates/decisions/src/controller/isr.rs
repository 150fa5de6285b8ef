//! AlterPartition: the leader of a partition reports its new ISR.

use crate::controller::change::Election;
use crate::controller::{Controller, Outcome, Refusal};
use crate::metadata::{LeaderRecovery, MetadataRecord, Partition, Topic, UNCHANGED_LEADER};
use ottla_messages::alter_partition_request::AlterPartitionRequest;
use ottla_messages::alter_partition_response::AlterPartitionResponse;
use ottla_messages::partition_change_record::PartitionChangeRecord;
use ottla_messages::{alter_partition_request as request, alter_partition_response as response};
use ottla_types::rules::{Rule, is_switched_on};
use ottla_types::{ErrorCode, NodeId};
use std::collections::BTreeSet;

/// From this version on, the request contains the broker epoch of each ISR member (KIP-903).
const FIRST_VERSION_WITH_EPOCHS: i16 = 3;

impl Controller {
    /// Handles AlterPartition (KIP-497). Only a stale broker epoch refuses the whole request; other errors are per
    /// partition.
    pub fn alter_partition(
        &self,
        version: i16,
        request: &AlterPartitionRequest,
    ) -> Outcome<Result<AlterPartitionResponse, Refusal>> {
        // An empty request is answered before the broker epoch is checked, as in Kafka.
        if request.topics.is_empty() {
            return Outcome::reply(Ok(AlterPartitionResponse::default()));
        }
        if let Err(refusal) = self.checked_broker(request.broker_id, request.broker_epoch) {
            return Outcome::reply(Err(refusal));
        }
        let (mut records, mut notes) = (Vec::new(), Vec::new());
        let mut topics = Vec::with_capacity(request.topics.len());
        for wanted in &request.topics {
            let mut partitions = Vec::with_capacity(wanted.partitions.len());
            for partition in &wanted.partitions {
                let altered = match self.image().topic_by_id(wanted.topic_id) {
                    Some(topic) if partition.ottla_log_end >= 0 => {
                        let taken = self.take_offer(request.broker_id, topic, partition);
                        records.extend(taken.records);
                        notes.extend(taken.notes);
                        // The sender learns of an election from the metadata.
                        continue;
                    }
                    Some(topic) => self.alter_one(version, request.broker_id, topic, partition),
                    None => Err(ErrorCode::UnknownTopicId),
                };
                partitions.push(match altered {
                    Ok(Altered { record, answer }) => {
                        records.extend(record);
                        answer
                    }
                    Err(error) => failed(partition.partition_index, error),
                });
            }
            topics.push(response::TopicData {
                topic_id: wanted.topic_id,
                partitions,
            });
        }
        let response = AlterPartitionResponse {
            topics,
            ..Default::default()
        };
        Outcome {
            notes,
            ..Outcome::of(records, Ok(response))
        }
    }

    /// Validates the new ISR of one partition. `leader` is the broker that sent the request.
    fn alter_one(
        &self,
        version: i16,
        leader: NodeId,
        topic: &Topic,
        wanted: &request::PartitionData,
    ) -> Result<Altered, ErrorCode> {
        let partition = topic
            .partition(wanted.partition_index)
            .ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let isr: Vec<(NodeId, i64)> = match version {
            ..FIRST_VERSION_WITH_EPOCHS => wanted.new_isr.iter().map(|id| (*id, -1)).collect(),
            _ => wanted
                .new_isr_with_epochs
                .iter()
                .map(|state| (state.broker_id, state.broker_epoch))
                .collect(),
        };
        check_epochs(leader, partition, wanted)?;
        let recovery = check_isr(partition, wanted, &isr)?;
        // A fenced or restarted broker must not join the ISR: its fetches may have come from a process that no longer
        // exists, and whose records are lost.
        if isr.iter().any(|(id, epoch)| !self.is_eligible(*id, *epoch)) {
            // A fenced broker may return in the same epoch, and a late copy of this request must not be accepted then:
            // the leader commits without that broker from now on. Unlike in Kafka, an empty change raises the partition
            // epoch.
            let may_return = isr.iter().all(|(id, epoch)| self.has_epoch(*id, *epoch));
            let nothing = PartitionChangeRecord {
                topic_id: topic.id,
                partition_id: partition.index,
                ..Default::default()
            };
            return Ok(Altered {
                record: may_return.then(|| nothing.into()),
                answer: failed(partition.index, ErrorCode::IneligibleReplica),
            });
        }
        let mut change = self.change(topic, partition);
        change.isr = isr.iter().map(|(id, _)| *id).collect();
        change.recovery = recovery;
        if self.unclean_election_allowed(&topic.name) {
            change.election = Election::Unclean;
        }
        let record = change.build();
        let mut after = (**partition).clone();
        if let Some(MetadataRecord::PartitionChange(change)) = &record {
            after.apply(change);
            // The new ISR can complete a reassignment that removes the sender. The change is written, but the sender
            // gets an error, because it no longer leads.
            if change.leader != leader && change.leader != UNCHANGED_LEADER {
                let answer = failed(wanted.partition_index, ErrorCode::NewLeaderElected);
                return Ok(Altered { record, answer });
            }
        }
        let answer = response::PartitionData {
            partition_index: wanted.partition_index,
            error_code: 0,
            leader_id: after.leader,
            leader_epoch: after.leader_epoch,
            isr: after.isr,
            leader_recovery_state: after.leader_recovery.code(),
            partition_epoch: after.partition_epoch,
        };
        Ok(Altered { record, answer })
    }

    /// Whether the broker may join the ISR.
    fn is_eligible(&self, id: NodeId, epoch: i64) -> bool {
        self.has_epoch(id, epoch) && self.image().broker(id).is_some_and(|broker| broker.is_active())
    }

    /// A leader that does not know the broker epoch sends -1, which matches every epoch.
    fn has_epoch(&self, id: NodeId, epoch: i64) -> bool {
        let broker = self.image().broker(id);
        broker.is_some_and(|broker| epoch == -1 || broker.epoch == epoch || !is_switched_on(Rule::CheckBrokerEpochs))
    }
}

/// The answer for a partition, and the change that is written for it.
struct Altered {
    record: Option<MetadataRecord>,
    answer: response::PartitionData,
}

fn failed(partition_index: i32, error: ErrorCode) -> response::PartitionData {
    response::PartitionData {
        partition_index,
        error_code: error.code(),
        ..Default::default()
    }
}

/// The checks must run in Kafka's order, because a leader reacts differently to each error code.
fn check_epochs(leader: NodeId, partition: &Partition, wanted: &request::PartitionData) -> Result<(), ErrorCode> {
    // The sender knows a newer state than this controller does, so another controller must have taken over.
    if wanted.leader_epoch > partition.leader_epoch || wanted.partition_epoch > partition.partition_epoch {
        return Err(ErrorCode::NotController);
    }
    if wanted.leader_epoch < partition.leader_epoch {
        return Err(ErrorCode::FencedLeaderEpoch);
    }
    if leader != partition.leader {
        return Err(ErrorCode::InvalidRequest);
    }
    // The sender has not seen the latest change of this partition, so its ISR is based on an old state.
    if wanted.partition_epoch < partition.partition_epoch {
        return Err(ErrorCode::InvalidUpdateVersion);
    }
    Ok(())
}

/// The ISR must consist of distinct replicas and include the leader. A leader that is still recovering must be its only
/// member, and a recovered partition cannot go back to recovering.
fn check_isr(
    partition: &Partition,
    wanted: &request::PartitionData,
    isr: &[(NodeId, i64)],
) -> Result<LeaderRecovery, ErrorCode> {
    let distinct: BTreeSet<NodeId> = isr.iter().map(|(id, _)| *id).collect();
    let assigned = distinct.iter().all(|id| partition.replicas.contains(id));
    if distinct.len() != isr.len() || !assigned || !distinct.contains(&partition.leader) {
        return Err(ErrorCode::InvalidRequest);
    }
    let recovery = LeaderRecovery::from_code(wanted.leader_recovery_state).ok_or(ErrorCode::InvalidRequest)?;
    let recovering = recovery == LeaderRecovery::Recovering;
    if recovering && (isr.len() > 1 || partition.leader_recovery == LeaderRecovery::Recovered) {
        return Err(ErrorCode::InvalidRequest);
    }
    Ok(recovery)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::testing::World;

    #[test]
    fn alter_partition_requests_with_wrong_epochs_or_replicas_are_refused() {
        for (case, leader, epochs, isr, code, expected) in [
            ("shrink", 0, (0, 0), &[(0, -1)][..], 0, &[0][..]),
            ("later leader epoch", 0, (1, 0), &[(0, -1)], 41, &[0, 1, 2]),
            ("later partition epoch", 0, (0, 1), &[(0, -1)], 41, &[0, 1, 2]),
            ("earlier leader epoch", 0, (-1, 0), &[(0, -1)], 74, &[0, 1, 2]),
            ("earlier partition epoch", 0, (0, -1), &[(0, -1)], 95, &[0, 1, 2]),
            ("not the leader", 1, (0, 0), &[(1, -1)], 42, &[0, 1, 2]),
            ("without itself", 0, (0, 0), &[(1, -1)], 42, &[0, 1, 2]),
            ("not a replica", 0, (0, 0), &[(0, -1), (3, -1)], 42, &[0, 1, 2]),
            ("twice", 0, (0, 0), &[(0, -1), (0, -1)], 42, &[0, 1, 2]),
            ("another epoch", 0, (0, 0), &[(0, -1), (1, 999)], 107, &[0, 1, 2]),
        ] {
            let mut world = World::with_brokers(4);
            let topic_id = world.assigned_topic("a", &[&[0, 1, 2]]);
            let state = |(broker_id, broker_epoch): &(i32, i64)| request::BrokerState {
                broker_id: *broker_id,
                broker_epoch: *broker_epoch,
            };
            let wanted = request::PartitionData {
                leader_epoch: epochs.0,
                partition_epoch: epochs.1,
                new_isr_with_epochs: isr.iter().map(state).collect(),
                ..Default::default()
            };
            let request = AlterPartitionRequest {
                broker_id: leader,
                broker_epoch: world.epoch(leader),
                topics: vec![request::TopicData {
                    topic_id,
                    partitions: vec![wanted],
                }],
            };
            let reply = world
                .run(|controller, _| controller.alter_partition(3, &request))
                .unwrap();
            assert_eq!(reply.topics[0].partitions[0].error_code, code, "{case}");
            assert_eq!(world.image().partition(topic_id, 0).unwrap().isr, expected, "{case}");
        }
    }

    #[test]
    fn a_late_copy_of_a_refused_request_does_not_add_a_broker_that_has_returned() {
        let mut world = World::with_brokers(2);
        let topic_id = world.assigned_topic("a", &[&[0, 1]]);
        world.fence(1);
        let known = world.image().partition(topic_id, 0).unwrap();
        let state = |broker_id| request::BrokerState {
            broker_id,
            broker_epoch: world.epoch(broker_id),
        };
        let wanted = request::PartitionData {
            leader_epoch: known.leader_epoch,
            partition_epoch: known.partition_epoch,
            new_isr_with_epochs: vec![state(0), state(1)],
            ..Default::default()
        };
        let request = AlterPartitionRequest {
            broker_id: 0,
            broker_epoch: world.epoch(0),
            topics: vec![request::TopicData {
                topic_id,
                partitions: vec![wanted],
            }],
        };
        for expected in [ErrorCode::IneligibleReplica, ErrorCode::InvalidUpdateVersion] {
            let reply = world.run(|controller, _| controller.alter_partition(3, &request));
            assert_eq!(reply.unwrap().topics[0].partitions[0].error_code, expected.code());
            assert!(!world.beat(1, false, false).is_fenced);
        }
    }

    #[test]
    fn alter_partition_requests_with_a_stale_broker_epoch_are_refused() {
        let mut world = World::with_brokers(1);
        let request = AlterPartitionRequest {
            broker_id: 0,
            broker_epoch: 12345,
            topics: vec![request::TopicData::default()],
        };
        let reply = world.run(|controller, _| controller.alter_partition(3, &request));
        assert_eq!(reply.unwrap_err().code, ErrorCode::StaleBrokerEpoch);
    }
}
