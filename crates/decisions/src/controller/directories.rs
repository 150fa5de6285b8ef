//! AssignReplicasToDirs, and leader elections after a log dir has failed.

use crate::controller::change::BrokerTransition;
use crate::controller::{Controller, Outcome, Refusal};
use crate::metadata::{Broker, MetadataRecord};
use ottla_messages::assign_replicas_to_dirs_request::{AssignReplicasToDirsRequest, TopicData};
use ottla_messages::assign_replicas_to_dirs_response as response;
use ottla_messages::assign_replicas_to_dirs_response::AssignReplicasToDirsResponse;
use ottla_messages::broker_registration_change_record::BrokerRegistrationChangeRecord;
use ottla_types::{ErrorCode, Uuid};

impl Controller {
    /// Stores in which log dir a broker keeps each of these replicas (KIP-858). A replica that is assigned to an
    /// offline log dir, or to `LOST`, is treated as if its broker had left.
    pub fn assign_replicas_to_dirs(
        &self,
        request: &AssignReplicasToDirsRequest,
    ) -> Outcome<Result<AssignReplicasToDirsResponse, Refusal>> {
        if !self.level().directory_assignment() {
            let message = "Directory assignment is not supported yet.";
            return Outcome::reply(Err(Refusal::new(ErrorCode::UnsupportedVersion, message)));
        }
        let broker = match self.checked_broker(request.broker_id, request.broker_epoch) {
            Ok(broker) => broker,
            Err(refusal) => return Outcome::reply(Err(refusal)),
        };
        let mut records = Vec::new();
        let mut directories = Vec::with_capacity(request.directories.len());
        for directory in &request.directories {
            let mut assign = |topic: &TopicData| self.assign_topic(broker, directory.id, topic, &mut records);
            let topics = directory.topics.iter().map(&mut assign).collect();
            directories.push(response::DirectoryData {
                id: directory.id,
                topics,
            });
        }
        Outcome::of(
            records,
            Ok(AssignReplicasToDirsResponse {
                directories,
                ..Default::default()
            }),
        )
    }

    fn assign_topic(
        &self,
        broker: &Broker,
        directory: Uuid,
        wanted: &TopicData,
        records: &mut Vec<MetadataRecord>,
    ) -> response::TopicData {
        let topic = self.image().topic_by_id(wanted.topic_id);
        let unclean = topic.is_some_and(|topic| self.unclean_election_allowed(&topic.name));
        // A replica in a log dir that is not online must give up its leadership and leave the ISR.
        let transition = BrokerTransition {
            leaves: (!broker.has_online(directory)).then_some(broker.id),
            ..BrokerTransition::default()
        };
        let mut assign = |index: i32| {
            let topic = topic.ok_or(ErrorCode::UnknownTopicId)?;
            let partition = topic.partition(index).ok_or(ErrorCode::UnknownTopicOrPartition)?;
            if !partition.replicas.contains(&broker.id) {
                return Err(ErrorCode::NotLeaderOrFollower);
            }
            // The new directory and the election go into one record. A replica that is online again may become leader
            // at once.
            let mut change = self.change_leaving(topic, partition, transition, unclean);
            change.place(broker.id, directory);
            records.extend(change.build());
            Ok(())
        };
        let partitions = wanted.partitions.iter().map(|partition| response::PartitionData {
            partition_index: partition.partition_index,
            error_code: assign(partition.partition_index).err().map_or(0, ErrorCode::code),
        });
        response::TopicData {
            topic_id: wanted.topic_id,
            partitions: partitions.collect(),
        }
    }

    /// A broker with a failed log dir stays registered, but other brokers take over the partitions in that log dir.
    pub(super) fn directories_offline(&self, broker: &Broker, offline: &[Uuid]) -> Vec<MetadataRecord> {
        let (lost, left): (Vec<Uuid>, Vec<Uuid>) = broker
            .directories
            .iter()
            .partition(|directory| offline.contains(directory));
        if lost.is_empty() {
            return Vec::new();
        }
        let transition = BrokerTransition {
            leaves: Some(broker.id),
            ..BrokerTransition::default()
        };
        let mut records = self.change_matching(transition, |partition| {
            partition
                .directory_of(broker.id)
                .is_some_and(|directory| lost.contains(&directory))
        });
        let change = BrokerRegistrationChangeRecord {
            broker_id: broker.id,
            broker_epoch: broker.epoch,
            log_dirs: left,
            ..Default::default()
        };
        records.push(change.into());
        records
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::testing::World;
    use crate::metadata::{NO_LEADER, directory};
    use ottla_messages::assign_replicas_to_dirs_request::{DirectoryData, PartitionData};
    use ottla_messages::broker_heartbeat_request::BrokerHeartbeatRequest;
    use ottla_messages::broker_registration_request::BrokerRegistrationRequest;
    use ottla_types::NodeId;

    fn assign(world: &mut World, broker_id: NodeId, id: Uuid, (topic_id, index): (Uuid, i32)) -> i16 {
        let partitions = vec![PartitionData { partition_index: index }];
        let request = AssignReplicasToDirsRequest {
            broker_id,
            broker_epoch: world.epoch(broker_id),
            directories: vec![DirectoryData {
                id,
                topics: vec![TopicData { topic_id, partitions }],
            }],
        };
        let reply = world.run(|controller, _| controller.assign_replicas_to_dirs(&request));
        reply.unwrap().directories[0].topics[0].partitions[0].error_code
    }

    #[test]
    fn leaders_whose_log_directory_is_lost_are_replaced() {
        for (case, broker_id, id, index, code, leader) in [
            ("online", 0, World::directory(0), 0, 0, 0),
            ("lost", 0, directory::LOST, 0, 0, 1),
            ("not a replica", 2, World::directory(2), 0, 6, 0),
            ("no such partition", 0, World::directory(0), 5, 3, 0),
        ] {
            let mut world = World::with_brokers(3);
            let topic_id = world.assigned_topic("a", &[&[0, 1]]);
            assert_eq!(assign(&mut world, broker_id, id, (topic_id, index)), code, "{case}");
            assert_eq!(world.image().partition(topic_id, 0).unwrap().leader, leader, "{case}");
        }
    }

    #[test]
    fn in_sync_replicas_are_elected_as_soon_as_their_directory_is_online() {
        let elsewhere = Uuid([9; 16]);
        for (case, replicas, isr_member, leader) in [
            ("the only replica", &[0][..], 0, 0),
            ("the only one in sync", &[0, 1][..], 0, 0),
            ("not in sync", &[0, 1][..], 1, NO_LEADER),
        ] {
            let mut world = World::with_brokers(2);
            let topic_id = world.assigned_topic("a", &[replicas]);
            // The other replicas are fenced for a while. Then the last in-sync replica loses its directory.
            let others = || replicas.iter().filter(|id| **id != isr_member);
            others().for_each(|id| world.fence(*id));
            for id in others() {
                world.beat(*id, false, false);
            }
            assign(&mut world, isr_member, elsewhere, (topic_id, 0));
            assert_eq!(
                world.image().partition(topic_id, 0).unwrap().leader,
                NO_LEADER,
                "{case}"
            );
            assign(&mut world, 0, World::directory(0), (topic_id, 0));
            assert_eq!(world.image().partition(topic_id, 0).unwrap().leader, leader, "{case}");
        }
    }

    #[test]
    fn a_broker_is_unfenced_only_after_its_offline_directories_are_recorded() {
        let mut world = World::with_brokers(1);
        let topic_id = world.assigned_topic("t", &[&[0]]);
        let registration = BrokerRegistrationRequest {
            log_dirs: vec![World::directory(0), Uuid([99; 16])],
            ..World::registration(0, 99)
        };
        let registered = world.run(|controller, moment| controller.register_broker(moment, 4, &registration, true));
        registered.unwrap();
        let request = BrokerHeartbeatRequest {
            broker_id: 0,
            broker_epoch: world.epoch(0),
            current_metadata_offset: i64::MAX,
            offline_log_dirs: vec![World::directory(0)],
            ..Default::default()
        };
        let is_fenced = [(); 2].map(|()| {
            let reply = world.run(|controller, moment| controller.heartbeat(moment, &request));
            reply.unwrap().is_fenced
        });
        assert_eq!(is_fenced, [true, false]);
        assert_eq!(world.image().partition(topic_id, 0).unwrap().leader, NO_LEADER);
    }
}
