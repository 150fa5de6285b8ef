//! ElectLeaders, and the leader elections that follow when brokers come and go.

use crate::controller::change::{BrokerTransition, Election, PartitionChange};
use crate::controller::refusal::answer;
use crate::controller::{Controller, MAX_RECORDS_PER_COMMAND, Outcome, Refusal};
use crate::metadata::{MetadataRecord, Partition, Topic};
use ottla_messages::elect_leaders_request::{ElectLeadersRequest, TopicPartitions};
use ottla_messages::elect_leaders_response::{ElectLeadersResponse, PartitionResult, ReplicaElectionResult};
use ottla_types::{ErrorCode, PartitionId};

/// Maximum number of leaders that one round of balancing moves.
pub(super) const MAX_ELECTIONS_PER_ROUND: usize = 1_000;

impl Controller {
    /// Returns the change records for all partitions that `matches` accepts, after a broker has joined, left or
    /// crashed. It looks at every partition of the cluster.
    pub(super) fn change_matching(
        &self,
        transition: BrokerTransition,
        matches: impl Fn(&Partition) -> bool,
    ) -> Vec<MetadataRecord> {
        let mut records = Vec::new();
        for topic in self.image().topics() {
            let unclean = std::cell::OnceCell::new();
            for partition in topic.partitions().iter().filter(|partition| matches(partition)) {
                let unclean = *unclean.get_or_init(|| self.unclean_election_allowed(&topic.name));
                records.extend(self.change_leaving(topic, partition, transition, unclean).build());
            }
        }
        records
    }

    /// Begins a change in which the broker that leaves or has crashed is out of the ISR. `unclean` allows an unclean
    /// election.
    pub(super) fn change_leaving<'a>(
        &'a self,
        topic: &Topic,
        partition: &'a Partition,
        transition: BrokerTransition,
        unclean: bool,
    ) -> PartitionChange<'a> {
        let mut change = self.change(topic, partition);
        change.transition = transition;
        if unclean {
            change.election = Election::Unclean;
        }
        change
            .isr
            .retain(|replica| transition.leaves != Some(*replica) && transition.crashed != Some(*replica));
        change
    }

    /// Handles ElectLeaders (KIP-460). A request without a list of partitions means all partitions.
    pub fn elect_leaders(&self, request: &ElectLeadersRequest) -> Outcome<ElectLeadersResponse> {
        let election = match request.election_type {
            0 => Election::Preferred,
            1 => Election::Unclean,
            other => {
                let refusal = Refusal::new(ErrorCode::InvalidRequest, format!("Unknown election type {other}"));
                return Outcome::reply(refuse_all(request, &refusal));
            }
        };
        let mut records = Vec::new();
        let replica_election_results = match &request.topic_partitions {
            None => self.elect_everywhere(election, &mut records),
            Some(topics) => {
                let mut elect = |topic: &str, index: PartitionId| {
                    // With too many records the whole request is refused, so computing more would be wasted work.
                    let elected = Controller::bounded(records.len()).and_then(|()| self.elect(topic, index, election));
                    row(index, elected, &mut records)
                };
                let elect = |topic: &TopicPartitions| ReplicaElectionResult {
                    topic: topic.topic.clone(),
                    partition_result: topic
                        .partitions
                        .iter()
                        .map(|index| elect(&topic.topic, *index))
                        .collect(),
                };
                topics.iter().map(elect).collect()
            }
        };
        if let Err(refusal) = Controller::bounded(records.len()) {
            return Outcome::reply(refuse_all(request, &refusal));
        }
        Outcome::of(
            records,
            ElectLeadersResponse {
                replica_election_results,
                ..Default::default()
            },
        )
    }

    /// Tries an election in every partition. Partitions that need none are left out of the response.
    fn elect_everywhere(&self, election: Election, records: &mut Vec<MetadataRecord>) -> Vec<ReplicaElectionResult> {
        let elect = |topic: &std::sync::Arc<Topic>| {
            let partitions = topic.partitions().iter();
            let rows = partitions.map(|partition| {
                let elected = self.elect_in(topic, partition, election);
                row(partition.index, elected, records)
            });
            let needed = rows.filter(|row| row.error_code != ErrorCode::ElectionNotNeeded.code());
            ReplicaElectionResult {
                topic: topic.name.clone(),
                partition_result: needed.collect(),
            }
        };
        self.image().topics().map(elect).collect()
    }

    fn elect(&self, topic: &str, index: PartitionId, election: Election) -> Result<MetadataRecord, Refusal> {
        let unknown = |message: String| Refusal::new(ErrorCode::UnknownTopicOrPartition, message);
        let found = self
            .image()
            .topic(topic)
            .ok_or_else(|| unknown(format!("No such topic as {topic}")))?;
        let partition = found.partition(index);
        let partition = partition.ok_or_else(|| unknown(format!("No such partition as {topic}-{index}")))?;
        self.elect_in(found, partition, election)
    }

    /// Runs a requested election. A preferred one is needed only if another replica leads or none does, an unclean one
    /// only if there is no leader.
    fn elect_in(&self, topic: &Topic, partition: &Partition, election: Election) -> Result<MetadataRecord, Refusal> {
        let preferred = election == Election::Preferred;
        let needless = if preferred {
            partition.leader == partition.preferred_leader()
        } else {
            partition.has_leader()
        };
        if needless {
            return Err(Refusal::plain(ErrorCode::ElectionNotNeeded));
        }
        let mut change = self.change(topic, partition);
        change.election = election;
        change.build().ok_or_else(|| {
            Refusal::plain(if preferred {
                ErrorCode::PreferredLeaderNotAvailable
            } else {
                ErrorCode::EligibleLeadersNotAvailable
            })
        })
    }

    /// Makes preferred replicas leaders again. Returns `true` if another round may find more to do.
    pub fn balance_leaders(&self) -> Outcome<bool> {
        let mut records = Vec::new();
        for topic in self.image().topics() {
            for partition in topic.partitions() {
                if records.len() >= MAX_ELECTIONS_PER_ROUND {
                    return Outcome::of(records, true);
                }
                let preferred = partition.preferred_leader();
                if partition.leader != preferred && !self.restarts.is_in_crash_loop(preferred) {
                    records.extend(self.elect_preferred(topic, partition));
                }
            }
        }
        Outcome::of(records, false)
    }

    pub(super) fn elect_preferred(&self, topic: &Topic, partition: &Partition) -> Option<MetadataRecord> {
        let mut change = self.change(topic, partition);
        change.election = Election::Preferred;
        change.build()
    }

    /// Elects replicas outside the ISR for partitions without a leader, if the topic allows unclean elections. Returns
    /// `true` if another round may find more to do.
    pub fn elect_unclean_leaders(&self) -> Outcome<bool> {
        let mut records = Vec::new();
        for topic in self.image().topics() {
            let leaderless = topic.partitions().iter().filter(|partition| !partition.has_leader());
            for partition in leaderless {
                if records.len() >= MAX_ELECTIONS_PER_ROUND {
                    return Outcome::of(records, true);
                }
                if self.unclean_election_allowed(&topic.name) {
                    records.extend(self.elect_in(topic, partition, Election::Unclean).ok());
                }
            }
        }
        assert!(
            records.len() <= MAX_RECORDS_PER_COMMAND,
            "a round is smaller than a command"
        );
        Outcome::of(records, false)
    }
}

/// The response row for one election. If the election succeeded, its record is added to `records`.
fn row(
    partition_id: PartitionId,
    elected: Result<MetadataRecord, Refusal>,
    records: &mut Vec<MetadataRecord>,
) -> PartitionResult {
    let (error_code, error_message) = answer(&elected.map(|record| records.push(record)));
    PartitionResult {
        partition_id,
        error_code,
        error_message,
    }
}

/// If the whole request is refused, Kafka repeats the error for every requested partition.
fn refuse_all(request: &ElectLeadersRequest, refusal: &Refusal) -> ElectLeadersResponse {
    let (error_code, error_message) = answer(&Err(refusal.clone()));
    let topics = request.topic_partitions.iter().flatten();
    let replica_election_results = topics.map(|topic| ReplicaElectionResult {
        topic: topic.topic.clone(),
        partition_result: topic
            .partitions
            .iter()
            .map(|partition_id| PartitionResult {
                partition_id: *partition_id,
                error_code,
                error_message: error_message.clone(),
            })
            .collect(),
    });
    ElectLeadersResponse {
        error_code,
        replica_election_results: replica_election_results.collect(),
        ..Default::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::testing::World;
    use crate::metadata::{ConfigResource, NO_LEADER};
    use ottla_messages::config_record::ConfigRecord;

    fn ask(world: &mut World, election_type: i8, topic: &str, index: i32) -> (i16, String) {
        let topics = vec![TopicPartitions {
            topic: topic.into(),
            partitions: vec![index],
        }];
        let request = ElectLeadersRequest {
            election_type,
            topic_partitions: Some(topics),
            ..Default::default()
        };
        let reply = world.run(|controller, _| controller.elect_leaders(&request));
        let row = &reply.replica_election_results[0].partition_result[0];
        (
            row.error_code,
            row.error_message.as_deref().unwrap_or_default().to_owned(),
        )
    }

    #[test]
    fn preferred_replicas_are_elected_leader_once_they_are_in_sync() {
        let mut world = World::with_brokers(2);
        let topic = world.assigned_topic("a", &[&[0, 1]]);
        assert_eq!(ask(&mut world, 0, "a", 0).0, 84);
        world.fence(0);
        assert_eq!(ask(&mut world, 0, "a", 0).0, 80, "the preferred one is not there");
        world.beat(0, false, false);
        assert_eq!(ask(&mut world, 0, "a", 0).0, 80, "and not in sync");
        let isr = ottla_messages::partition_change_record::PartitionChangeRecord {
            topic_id: topic,
            partition_id: 0,
            isr: Some(vec![1, 0]),
            ..Default::default()
        };
        world.write(vec![isr.clone().into()]);
        assert!(!world.run(|controller, _| controller.balance_leaders()));
        assert_eq!(world.image().partition(topic, 0).unwrap().leader, 0);
    }

    #[test]
    fn invalid_elect_leaders_requests_are_refused() {
        let mut world = World::with_brokers(1);
        world.topic("a", 1, 1);
        assert_eq!(ask(&mut world, 0, "x", 0), (3, "No such topic as x".to_owned()));
        assert_eq!(ask(&mut world, 1, "a", 7), (3, "No such partition as a-7".to_owned()));
        assert_eq!(ask(&mut world, 1, "a", 0).0, 84);
        assert_eq!(ask(&mut world, 5, "a", 0), (42, "Unknown election type 5".to_owned()));
    }

    #[test]
    fn unclean_elections_happen_only_if_requested_or_enabled() {
        for allowed in [false, true] {
            let mut world = World::with_brokers(2);
            let topic = world.assigned_topic("a", &[&[0, 1]]);
            world.write(vec![
                ottla_messages::partition_change_record::PartitionChangeRecord {
                    topic_id: topic,
                    partition_id: 0,
                    isr: Some(vec![0]),
                    ..Default::default()
                }
                .into(),
            ]);
            world.fence(0);
            assert_eq!(world.image().partition(topic, 0).unwrap().leader, NO_LEADER);
            let resource = ConfigResource::topic("a");
            let value = Some(allowed.to_string().into());
            let name = "unclean.leader.election.enable".into();
            let record = ConfigRecord {
                resource_type: 2,
                resource_name: resource.name,
                name,
                value,
            };
            world.write(vec![record.into()]);
            world.run(|controller, _| controller.elect_unclean_leaders());
            let leader = world.image().partition(topic, 0).unwrap().leader;
            assert_eq!(leader, if allowed { 1 } else { NO_LEADER });
            if !allowed {
                assert_eq!(ask(&mut world, 1, "a", 0).0, 0);
                let partition = world.image().partition(topic, 0).unwrap();
                assert_eq!(
                    (partition.leader, partition.leader_recovery.code(), &partition.isr[..]),
                    (1, 1, &[1][..])
                );
            }
        }
    }
}
