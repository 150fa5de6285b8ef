//! AlterPartitionReassignments and ListPartitionReassignments: move partitions to other brokers, or cancel such a move.
//!
//! A reassignment (KIP-455) first extends the replica list to the old and the new brokers together, and marks which are
//! being added and removed. It completes in `change.rs`, usually when the leader reports the added replicas as in sync.

use crate::controller::change::Election;
use crate::controller::refusal::answer;
use crate::controller::{Controller, Outcome, Refusal};
use crate::metadata::{MetadataRecord, Partition, Topic};
use ottla_messages::alter_partition_reassignments_request::{
    AlterPartitionReassignmentsRequest, ReassignablePartition,
};
use ottla_messages::alter_partition_reassignments_response::{
    AlterPartitionReassignmentsResponse, ReassignablePartitionResponse, ReassignableTopicResponse,
};
use ottla_messages::list_partition_reassignments_request::ListPartitionReassignmentsRequest;
use ottla_messages::list_partition_reassignments_response::{
    ListPartitionReassignmentsResponse, OngoingPartitionReassignment, OngoingTopicReassignment,
};
use ottla_types::{ErrorCode, NodeId};
use std::collections::{BTreeMap, BTreeSet};

impl Controller {
    /// Starts, replaces or cancels the reassignment of each partition in the request.
    pub fn alter_reassignments(
        &self,
        request: &AlterPartitionReassignmentsRequest,
    ) -> Outcome<AlterPartitionReassignmentsResponse> {
        // Each record is computed against the current image, so two records for one partition would mix two
        // assignments, and could leave it with replicas that neither of them keeps. If a request names a partition
        // twice, only the last assignment counts.
        let mut changes = BTreeMap::new();
        let mut responses = Vec::with_capacity(request.topics.len());
        for topic in &request.topics {
            let mut partitions = Vec::with_capacity(topic.partitions.len());
            for partition in &topic.partitions {
                let partition_index = partition.partition_index;
                let altered = match Controller::bounded(changes.len()) {
                    Ok(()) => self.reassign(&topic.name, partition, request.allow_replication_factor_change),
                    // The whole request will be refused, so computing more records would be wasted work.
                    Err(refusal) => Err(refusal),
                };
                let altered = altered.map(|change| match change {
                    Some(record) => drop(changes.insert((&topic.name, partition_index), record)),
                    None => drop(changes.remove(&(&topic.name, partition_index))),
                });
                let (error_code, error_message) = answer(&altered);
                partitions.push(ReassignablePartitionResponse {
                    partition_index,
                    error_code,
                    error_message,
                });
            }
            responses.push(ReassignableTopicResponse {
                name: topic.name.clone(),
                partitions,
            });
        }
        let mut response = AlterPartitionReassignmentsResponse {
            allow_replication_factor_change: request.allow_replication_factor_change,
            responses,
            // Kafka answers a request without topics early, and leaves the message at its default.
            error_message: request.topics.is_empty().then(Default::default),
            ..Default::default()
        };
        if let Err(refusal) = Controller::bounded(changes.len()) {
            (response.error_code, response.error_message) = answer(&Err(refusal));
            changes.clear();
        }
        Outcome::of(changes.into_values().collect(), response).atomic()
    }

    /// The record for one partition, or `None` if nothing changes. A null replica list cancels the reassignment.
    fn reassign(
        &self,
        name: &str,
        wanted: &ReassignablePartition,
        factor_may_change: bool,
    ) -> Result<Option<MetadataRecord>, Refusal> {
        let unknown = |message: String| Refusal::new(ErrorCode::UnknownTopicOrPartition, message);
        let index = wanted.partition_index;
        let topic = self.image().topic(name);
        let topic = topic.ok_or_else(|| unknown(format!("Unable to find a topic named {name}.")))?;
        let partition = topic.partition(index);
        let partition = partition.ok_or_else(|| unknown(format!("Unable to find partition {name}:{index}.")))?;
        match &wanted.replicas {
            None => self.cancel_reassignment(topic, partition),
            Some(replicas) => {
                self.check_assignment(replicas, &partition.replicas, None)?;
                if !factor_may_change {
                    check_factor(partition, replicas.len())?;
                }
                let mut change = self.change(topic, partition);
                change.removing = without(&partition.replicas, replicas);
                // The replicas that a running reassignment is adding stay marked. So the new one waits for those that
                // it keeps, and cancelling it restores the replicas from before both.
                change.adding.extend(without(replicas, &partition.replicas));
                change.adding.sort_unstable();
                // The replicas that will be removed stay at the end of the list until the reassignment completes.
                change.replicas = replicas.iter().chain(&change.removing).copied().collect();
                Ok(change.build())
            }
        }
    }

    /// Drops the replicas that were being added. If only those are in sync, this needs an unclean election, which the
    /// topic must allow. Unlike in Kafka, it must also allow it if too few copies of the committed records would be
    /// left.
    fn cancel_reassignment(&self, topic: &Topic, partition: &Partition) -> Result<Option<MetadataRecord>, Refusal> {
        if !partition.is_reassigning() {
            return Err(Refusal::bare(ErrorCode::NoReassignmentInProgress));
        }
        let refuse = |message: String| Refusal::new(ErrorCode::InvalidReplicaAssignment, message);
        let original = |list: &[NodeId]| {
            list.iter()
                .filter(|id| !partition.adding.contains(id))
                .copied()
                .collect()
        };
        let replicas: Vec<NodeId> = original(&partition.replicas);
        let mut isr: Vec<NodeId> = original(&partition.isr);
        let unclean_allowed = self.unclean_election_allowed(&topic.name);
        if isr.is_empty() {
            let message = "Invalid replica assignment: addingReplicas contains all replicas.";
            isr.push(*replicas.first().ok_or_else(|| refuse(message.to_owned()))?);
            if !unclean_allowed {
                return Err(refuse(format!(
                    "Unable to revert partition assignment for {}:{} because it would require an unclean leader \
                     election.",
                    topic.name, partition.index
                )));
            }
        }
        let complete = || partition.isr.iter().chain(&partition.eligible_leaders);
        let left = complete().filter(|id| replicas.contains(id)).count();
        let needed = self.min_isr(topic, partition);
        if !unclean_allowed && left < needed.min(complete().count()) {
            return Err(refuse(format!(
                "Unable to revert partition assignment for {}:{} because fewer than min.insync.replicas copies of its records would be left. \
                 Wait for the original replicas, or allow unclean leader elections.",
                topic.name, partition.index
            )));
        }
        let mut change = self.change(topic, partition);
        if unclean_allowed {
            change.election = Election::Unclean;
        }
        change.isr = isr;
        change.replicas = replicas;
        change.removing.clear();
        change.adding.clear();
        Ok(change.build())
    }

    /// Lists the reassignments in progress. Unknown topics and partitions are left out without an error.
    pub fn list_reassignments(
        &self,
        request: &ListPartitionReassignmentsRequest,
    ) -> ListPartitionReassignmentsResponse {
        let ongoing = |partition: &Partition| OngoingPartitionReassignment {
            partition_index: partition.index,
            replicas: partition.replicas.clone(),
            adding_replicas: partition.adding.clone(),
            removing_replicas: partition.removing.clone(),
        };
        let moving = |partition: Option<&std::sync::Arc<Partition>>| {
            partition
                .filter(|partition| partition.is_reassigning())
                .map(|partition| ongoing(partition))
        };
        let topics: Vec<OngoingTopicReassignment> = match &request.topics {
            None => {
                let all = self.image().topics().map(|topic| OngoingTopicReassignment {
                    name: topic.name.clone(),
                    partitions: topic
                        .partitions()
                        .iter()
                        .filter_map(|partition| moving(Some(partition)))
                        .collect(),
                });
                all.collect()
            }
            Some(topics) => {
                let known = topics
                    .iter()
                    .filter_map(|wanted| Some((wanted, self.image().topic(&wanted.name)?)));
                let listed = known.map(|(wanted, topic)| OngoingTopicReassignment {
                    name: topic.name.clone(),
                    partitions: wanted
                        .partition_indexes
                        .iter()
                        .filter_map(|i| moving(topic.partition(*i)))
                        .collect(),
                });
                listed.collect()
            }
        };
        let topics = topics
            .into_iter()
            .filter(|topic| !topic.partitions.is_empty())
            .collect();
        ListPartitionReassignmentsResponse {
            topics,
            error_message: None,
            ..Default::default()
        }
    }
}

/// Ids that are in `these` but not in `those`, in ascending order.
fn without(these: &[NodeId], those: &[NodeId]) -> Vec<NodeId> {
    let difference: BTreeSet<NodeId> = these.iter().filter(|id| !those.contains(id)).copied().collect();
    difference.into_iter().collect()
}

/// Refuses a change of the replication factor. During a reassignment, the factor is that of its target.
fn check_factor(partition: &Partition, wanted: usize) -> Result<(), Refusal> {
    let stays = partition
        .replicas
        .iter()
        .chain(&partition.adding)
        .filter(|id| !partition.removing.contains(id));
    let current = stays.collect::<BTreeSet<_>>().len();
    if current == wanted {
        return Ok(());
    }
    let message = format!("The replication factor is changed from {current} to {wanted}");
    Err(Refusal::new(ErrorCode::InvalidReplicationFactor, message))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::testing::World;
    use ottla_messages::alter_partition_reassignments_request::ReassignableTopic;
    use ottla_messages::alter_partition_request as isr;
    use ottla_messages::config_record::ConfigRecord;
    use ottla_messages::partition_change_record::PartitionChangeRecord;
    use ottla_types::Uuid;

    fn ask(world: &mut World, index: i32, replicas: Option<&[i32]>, factor_may_change: bool) -> (i16, Option<String>) {
        let partition = ReassignablePartition {
            partition_index: index,
            replicas: replicas.map(|ids| ids.to_vec()),
        };
        let request = AlterPartitionReassignmentsRequest {
            allow_replication_factor_change: factor_may_change,
            topics: vec![ReassignableTopic {
                name: "a".into(),
                partitions: vec![partition],
            }],
            ..Default::default()
        };
        let reply = world.run(|controller, _| controller.alter_reassignments(&request));
        let row = &reply.responses[0].partitions[0];
        (
            row.error_code,
            row.error_message.as_ref().map(|message| message.to_string()),
        )
    }

    fn in_sync(world: &mut World, topic_id: Uuid, leader: i32, ids: &[i32]) {
        let partition = world.image().partition(topic_id, 0).unwrap().clone();
        let wanted = isr::PartitionData {
            leader_epoch: partition.leader_epoch,
            partition_epoch: partition.partition_epoch,
            new_isr_with_epochs: ids
                .iter()
                .map(|id| isr::BrokerState {
                    broker_id: *id,
                    broker_epoch: -1,
                })
                .collect(),
            ..Default::default()
        };
        let request = isr::AlterPartitionRequest {
            broker_id: leader,
            broker_epoch: world.epoch(leader),
            topics: vec![isr::TopicData {
                topic_id,
                partitions: vec![wanted],
            }],
        };
        world
            .run(|controller, _| controller.alter_partition(3, &request))
            .unwrap();
    }

    #[test]
    fn a_reassignment_completes_once_all_new_replicas_are_in_sync() {
        let mut world = World::with_brokers(4);
        let topic = world.assigned_topic("a", &[&[0, 1]]);
        assert_eq!(ask(&mut world, 0, Some(&[2, 3]), true).0, 0);
        let moving = world.image().partition(topic, 0).unwrap().clone();
        assert_eq!(
            (&moving.replicas[..], &moving.removing[..], &moving.adding[..]),
            (&[2, 3, 0, 1][..], &[0, 1][..], &[2, 3][..])
        );
        let listed = world
            .controller
            .list_reassignments(&ListPartitionReassignmentsRequest::default());
        assert_eq!(listed.topics[0].partitions[0].adding_replicas, [2, 3]);
        in_sync(&mut world, topic, 0, &[0, 1, 2]);
        assert!(world.image().partition(topic, 0).unwrap().is_reassigning());
        in_sync(&mut world, topic, 0, &[0, 1, 2, 3]);
        let moved = world.image().partition(topic, 0).unwrap().clone();
        assert_eq!(
            (&moved.replicas[..], moved.leader, &moved.isr[..]),
            (&[2, 3][..], 2, &[2, 3][..])
        );
        assert_eq!(moved.directories, [World::directory(2), World::directory(3)]);
        assert!(!moved.is_reassigning());
    }

    #[test]
    fn the_last_assignment_counts_if_a_partition_is_named_twice() {
        let assign = |ids: &[i32]| ReassignablePartition {
            partition_index: 0,
            replicas: Some(ids.to_vec()),
        };
        for (assignments, replicas, after) in [
            ([&[2, 3][..], &[0, 1, 4]], &[0, 1, 4][..], &[0, 1, 4][..]),
            // A partition that moves at once: its first record elects broker 1, its second would keep broker 0 as
            // leader.
            ([&[1], &[0]], &[0], &[0]),
            ([&[2, 3], &[0, 1]], &[0, 1], &[0, 1]),
        ] {
            let mut world = World::with_brokers(5);
            let topic = world.assigned_topic("a", &[&[0, 1]]);
            let request = AlterPartitionReassignmentsRequest {
                allow_replication_factor_change: true,
                topics: vec![ReassignableTopic {
                    name: "a".into(),
                    partitions: assignments.map(assign).into(),
                }],
                ..Default::default()
            };
            let reply = world.run(|controller, _| controller.alter_reassignments(&request));
            assert!(reply.responses[0].partitions.iter().all(|row| row.error_code == 0));
            let altered = world.image().partition(topic, 0).unwrap().clone();
            assert_eq!(altered.replicas, replicas, "{assignments:?}");
            assert!(altered.replicas.contains(&altered.leader), "{assignments:?}");
            in_sync(&mut world, topic, altered.leader, after);
            assert_eq!(
                world.image().partition(topic, 0).unwrap().replicas,
                after,
                "{assignments:?}"
            );
        }
    }

    #[test]
    fn partition_reassignments_can_be_cancelled() {
        let mut world = World::with_brokers(3);
        let topic = world.assigned_topic("a", &[&[0, 1]]);
        assert_eq!(ask(&mut world, 0, None, true).0, 85);
        ask(&mut world, 0, Some(&[2]), true);
        assert_eq!(ask(&mut world, 0, None, true), (0, None));
        let back = world.image().partition(topic, 0).unwrap();
        assert_eq!(
            (&back.replicas[..], back.leader, back.leader_epoch),
            (&[0, 1][..], 0, 1)
        );
    }

    #[test]
    fn a_partition_keeps_eligible_replicas_although_partition_0_has_fewer_replicas() {
        let mut world = World::with_brokers(3);
        let topic_id = world.assigned_topic("a", &[&[0, 1, 2], &[0, 1, 2]]);
        let minimum = ConfigRecord {
            resource_type: 2,
            resource_name: "a".into(),
            name: "min.insync.replicas".into(),
            value: Some("2".into()),
        };
        world.write(vec![minimum.into()]);
        let only_one = PartitionChangeRecord {
            topic_id,
            partition_id: 0,
            replicas: Some(vec![0]),
            isr: Some(vec![0]),
            directories: Some(vec![World::directory(0)]),
            ..Default::default()
        };
        world.write(vec![only_one.into()]);
        world.fence(1);
        world.fence(2);
        assert_eq!(world.image().partition(topic_id, 1).unwrap().eligible_leaders, [2]);
    }

    #[test]
    fn replicas_that_are_being_added_do_not_raise_the_minimum_for_eligible_replicas() {
        for (before, eligible) in [(&[0][..], &[][..]), (&[0, 1], &[1])] {
            let mut world = World::with_brokers(3);
            let topic = world.assigned_topic("a", &[before]);
            let minimum = ConfigRecord {
                resource_type: 2,
                resource_name: "a".into(),
                name: "min.insync.replicas".into(),
                value: Some("3".into()),
            };
            world.write(vec![minimum.into()]);
            ask(&mut world, 0, Some(&[0, 1, 2]), true);
            in_sync(&mut world, topic, 0, &[0, 1]);
            world.fence(1);
            assert_eq!(world.image().partition(topic, 0).unwrap().eligible_leaders, eligible);
        }
    }

    #[test]
    fn a_reassignment_is_not_cancelled_if_that_deletes_a_needed_copy() {
        for (isr, eligible, min_isr, code) in [
            (&[0, 3][..], &[][..], "2", 39),
            (&[0], &[3], "2", 39),
            (&[0, 3], &[], "1", 0),
            (&[0, 1, 3], &[], "2", 0),
            (&[0], &[], "2", 0),
        ] {
            let mut world = World::with_brokers(5);
            let topic_id = world.assigned_topic("a", &[&[0, 1, 2]]);
            ask(&mut world, 0, Some(&[0, 3, 4]), true);
            let minimum = ConfigRecord {
                resource_type: 2,
                resource_name: "a".into(),
                name: "min.insync.replicas".into(),
                value: Some(min_isr.into()),
            };
            let change = PartitionChangeRecord {
                topic_id,
                partition_id: 0,
                isr: Some(isr.into()),
                eligible_leader_replicas: Some(eligible.into()),
                ..Default::default()
            };
            world.write(vec![minimum.into(), change.into()]);
            assert_eq!(
                ask(&mut world, 0, None, true).0,
                code,
                "{isr:?}, {eligible:?}, {min_isr}"
            );
        }
    }

    #[test]
    fn removed_replicas_do_not_become_eligible_leader_replicas() {
        let mut world = World::with_brokers(3);
        let topic = world.assigned_topic("a", &[&[0, 1, 2]]);
        let minimum = ConfigRecord {
            resource_type: 2,
            resource_name: "a".into(),
            name: "min.insync.replicas".into(),
            value: Some("2".into()),
        };
        world.write(vec![minimum.into()]);
        assert_eq!(ask(&mut world, 0, Some(&[2]), true).0, 0);
        let alone = world.image().partition(topic, 0).unwrap();
        assert_eq!((&alone.replicas[..], &alone.isr[..]), (&[2][..], &[2][..]));
        assert_eq!(alone.eligible_leaders, [0_i32; 0], "0 and 1 have deleted their logs");
    }

    #[test]
    fn invalid_partition_reassignments_are_refused() {
        let mut world = World::with_brokers(3);
        world.assigned_topic("a", &[&[0, 1]]);
        for (index, replicas, may_change, code, message) in [
            (9, &[0][..], true, 3, "Unable to find partition a:9."),
            (
                0,
                &[],
                true,
                39,
                "The manual partition assignment includes an empty replica list.",
            ),
            (0, &[2], false, 38, "The replication factor is changed from 2 to 1"),
        ] {
            let answer = ask(&mut world, index, Some(replicas), may_change);
            assert_eq!(answer, (code, Some(message.to_owned())));
        }
    }

    #[test]
    fn a_changed_reassignment_still_waits_for_the_replicas_that_it_was_adding() {
        let mut world = World::with_brokers(5);
        let topic = world.assigned_topic("a", &[&[0, 1, 2]]);
        ask(&mut world, 0, Some(&[0, 1, 3]), true);
        ask(&mut world, 0, Some(&[0, 1, 3, 4]), true);
        in_sync(&mut world, topic, 0, &[0, 1, 2, 4]);
        let moving = world.image().partition(topic, 0).unwrap();
        assert_eq!((&moving.adding[..], &moving.removing[..]), (&[3, 4][..], &[2][..]));
        in_sync(&mut world, topic, 0, &[0, 1, 2, 3, 4]);
        assert_eq!(world.image().partition(topic, 0).unwrap().replicas, [0, 1, 3, 4]);
    }

    #[test]
    fn a_changed_reassignment_ends_with_its_last_target_or_is_cancelled_as_a_whole() {
        for (target, isr, expected) in [
            (&[0, 3][..], Some(&[0, 1, 3][..]), &[0, 3][..]),
            (&[0, 1, 2], Some(&[0, 1, 2]), &[0, 1, 2]),
            (&[0, 1], Some(&[0, 1]), &[0, 1]),
            (&[0, 3], None, &[0, 1]),
        ] {
            let mut world = World::with_brokers(4);
            let topic = world.assigned_topic("a", &[&[0, 1]]);
            ask(&mut world, 0, Some(&[0, 2]), true);
            ask(&mut world, 0, Some(target), true);
            match isr {
                Some(isr) => in_sync(&mut world, topic, 0, isr),
                None => assert_eq!(ask(&mut world, 0, None, true), (0, None)),
            }
            let ended = world.image().partition(topic, 0).unwrap();
            assert_eq!((&ended.replicas[..], ended.is_reassigning()), (expected, false));
        }
    }
}
