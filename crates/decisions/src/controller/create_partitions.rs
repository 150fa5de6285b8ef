//! CreatePartitions: adds partitions to a topic. Their number can never go down.

use crate::controller::placement::place;
use crate::controller::refusal::answer;
use crate::controller::{Action, Caller, Controller, MAX_RECORDS_PER_COMMAND, Moment, Outcome, Refusal};
use crate::metadata::{MetadataRecord, Partition, Topic};
use compact_str::CompactString;
use ottla_messages::create_partitions_request::{
    CreatePartitionsAssignment, CreatePartitionsRequest, CreatePartitionsTopic,
};
use ottla_messages::create_partitions_response::{CreatePartitionsResponse, CreatePartitionsTopicResult};
use ottla_types::{ErrorCode, PartitionId};
use std::collections::BTreeMap;

impl Controller {
    /// Handles CreatePartitions. Each topic succeeds or fails by itself, and a topic that is named twice is refused.
    pub fn create_partitions(
        &self,
        moment: &mut Moment<'_>,
        caller: &Caller<'_>,
        request: &CreatePartitionsRequest,
    ) -> Outcome<CreatePartitionsResponse> {
        let mut counts: BTreeMap<&CompactString, usize> = BTreeMap::new();
        request
            .topics
            .iter()
            .for_each(|topic| *counts.entry(&topic.name).or_default() += 1);
        let row = |name: &CompactString, result: Result<(), Refusal>| {
            let (error_code, error_message) = answer(&result);
            CreatePartitionsTopicResult {
                name: name.clone(),
                error_code,
                error_message,
            }
        };
        let twice = Refusal::new(ErrorCode::InvalidRequest, "Duplicate topic name.");
        let duplicates = counts.iter().filter(|(_, count)| **count > 1);
        let mut results: Vec<_> = duplicates.map(|(name, _)| row(name, Err(twice.clone()))).collect();
        let mut records = Vec::new();
        for topic in request
            .topics
            .iter()
            .filter(|topic| counts.get(&topic.name) == Some(&1))
        {
            let result = if caller.rights.topic(Action::Alter, &topic.name) {
                self.add_partitions(moment, caller, topic, &mut records)
            } else {
                Err(Refusal::bare(ErrorCode::TopicAuthorizationFailed))
            };
            results.push(row(&topic.name, result));
        }
        let outcome = Outcome::of(
            records,
            CreatePartitionsResponse {
                results,
                ..Default::default()
            },
        );
        if request.validate_only {
            outcome.without_records()
        } else {
            outcome.atomic()
        }
    }

    /// Appends the records for the new partitions of one topic to `records`. After an error, nothing was appended.
    fn add_partitions(
        &self,
        moment: &mut Moment<'_>,
        caller: &Caller<'_>,
        request: &CreatePartitionsTopic,
        records: &mut Vec<MetadataRecord>,
    ) -> Result<(), Refusal> {
        let topic = self.image().topic(&request.name);
        let topic = topic.ok_or_else(|| Refusal::bare(ErrorCode::UnknownTopicOrPartition))?;
        let additional = check_count(request, topic)?;
        check_directory_name(&topic.name, request.count - 1)?;
        if let Some(assignments) = &request.assignments
            && assignments.len() != additional
        {
            let message = format!(
                "Attempted to add {additional} additional partition(s), but only {} assignment(s) were specified.",
                assignments.len()
            );
            return Err(Refusal::new(ErrorCode::InvalidReplicaAssignment, message));
        }
        if records.len() + additional > MAX_RECORDS_PER_COMMAND {
            return Err(Refusal::too_large());
        }
        caller.permits.take(additional)?;
        let partitions = match &request.assignments {
            Some(assignments) => self.assigned_additions(topic, assignments)?,
            None => self.placed_additions(moment, topic, additional)?,
        };
        let level = self.level();
        let elr = self.image().elr_enabled();
        records.extend(
            partitions
                .iter()
                .map(|partition| partition.to_record(topic.id, level, elr).into()),
        );
        Ok(())
    }

    /// New partitions on the brokers that the request names. They must have as many replicas as partition 0.
    fn assigned_additions(
        &self,
        topic: &Topic,
        assignments: &[CreatePartitionsAssignment],
    ) -> Result<Vec<Partition>, Refusal> {
        let factor = Some(replication_factor(topic));
        let mut partitions = Vec::with_capacity(assignments.len());
        for (index, assignment) in (next_index(topic)..).zip(assignments) {
            self.check_assignment(&assignment.broker_ids, &[], factor)?;
            partitions.push(self.assigned_partition(index, &assignment.broker_ids)?);
        }
        Ok(partitions)
    }

    /// New partitions on brokers that the controller chooses, with as many replicas as partition 0.
    fn placed_additions(
        &self,
        moment: &mut Moment<'_>,
        topic: &Topic,
        additional: usize,
    ) -> Result<Vec<Partition>, Refusal> {
        let refuse = |message: String| Refusal::new(ErrorCode::InvalidReplicationFactor, message);
        let factor = i16::try_from(replication_factor(topic)).unwrap_or(i16::MAX);
        let mut led = BTreeMap::new();
        for leader in topic
            .partitions()
            .iter()
            .filter_map(|partition| partition.replicas.first())
        {
            *led.entry(*leader).or_default() += 1;
        }
        let placed = place(additional, factor, self.usable_brokers(), &led, moment.random)
            .map_err(|error| refuse(error.to_string()))?;
        let mut partitions = Vec::with_capacity(additional);
        for (index, replicas) in (next_index(topic)..).zip(placed) {
            let isr = self.active_of(&replicas);
            if isr.is_empty() {
                return Err(refuse(format!(
                    "Unable to replicate the partition {factor} time(s): All brokers are currently fenced or in \
                     controlled shutdown."
                )));
            }
            let directories = self.default_directories(&replicas);
            partitions.push(Partition::new(index, replicas, directories, isr));
        }
        Ok(partitions)
    }
}

/// The number of replicas of partition 0. During a reassignment, those that are being removed do not count.
fn replication_factor(topic: &Topic) -> usize {
    let remaining = |first: &Partition| first.replicas.iter().filter(|id| !first.removing.contains(id)).count();
    topic.partitions().front().map_or(0, |first| remaining(first))
}

fn next_index(topic: &Topic) -> PartitionId {
    PartitionId::try_from(topic.partitions().len()).unwrap_or(PartitionId::MAX)
}

/// Returns the number of partitions to add.
fn check_count(request: &CreatePartitionsTopic, topic: &Topic) -> Result<usize, Refusal> {
    let count = request.count;
    let current = next_index(topic);
    let refuse = |message: String| Err(Refusal::new(ErrorCode::InvalidPartitions, message));
    if count == current {
        return refuse(format!("Topic already has {current} partition(s)."));
    }
    match usize::try_from(i64::from(count) - i64::from(current)) {
        Ok(additional) => Ok(additional),
        Err(_) => refuse(format!(
            "The topic {} currently has {current} partition(s); {count} would not be an increase.",
            request.name
        )),
    }
}

/// Checks that brokers can create the directory `TOPIC-INDEX`. CreateTopics needs no such check, because a name has at
/// most 249 characters, and one request creates fewer than 100,000 partitions.
fn check_directory_name(topic: &str, index: PartitionId) -> Result<(), Refusal> {
    const MAX_FILE_NAME_BYTES: usize = 255;
    let length = format!("{topic}-{index}").len();
    if length <= MAX_FILE_NAME_BYTES {
        return Ok(());
    }
    let message = format!(
        "The log directory name for partition {index} would be {length} characters, which is longer than the max \
         allowed length {MAX_FILE_NAME_BYTES}."
    );
    Err(Refusal::new(ErrorCode::InvalidPartitions, message))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::testing::World;
    use ottla_messages::partition_change_record::PartitionChangeRecord;

    fn request(name: &str, count: i32, assignments: Option<&[&[i32]]>) -> CreatePartitionsRequest {
        let assignment = |brokers: &&[i32]| CreatePartitionsAssignment {
            broker_ids: brokers.to_vec(),
        };
        let assignments = assignments.map(|lists| lists.iter().map(assignment).collect());
        let topics = vec![CreatePartitionsTopic {
            name: name.into(),
            count,
            assignments,
        }];
        CreatePartitionsRequest {
            topics,
            ..Default::default()
        }
    }

    #[test]
    fn the_number_of_partitions_can_only_be_increased() {
        let mut world = World::with_brokers(2);
        world.topic("a", 2, 1);
        for (name, count, assignments, code, message) in [
            ("x", 3, None, 3, None),
            ("a", 2, None, 37, Some("Topic already has 2 partition(s).")),
            (
                "a",
                1,
                None,
                37,
                Some("The topic a currently has 2 partition(s); 1 would not be an increase."),
            ),
            (
                "a",
                4,
                Some(&[&[0][..]][..]),
                39,
                Some("Attempted to add 2 additional partition(s), but only 1 assignment(s) were specified."),
            ),
            (
                "a",
                3,
                Some(&[&[0, 1][..]][..]),
                39,
                Some(
                    "The manual partition assignment includes a partition with 2 replica(s), but this is not \
                     consistent with previous partitions, which have 1 replica(s).",
                ),
            ),
            (
                "a",
                i32::MAX,
                None,
                44,
                Some("Unable to perform excessively large batch operation."),
            ),
            ("a", 3, None, 0, None),
            ("a", 5, Some(&[&[1][..], &[0]][..]), 0, None),
        ] {
            let request = request(name, count, assignments);
            let reply = world.run(|controller, moment| controller.create_partitions(moment, &Caller::any(3), &request));
            let row = &reply.results[0];
            assert_eq!(
                (row.error_code, row.error_message.as_deref()),
                (code, message),
                "{name} {count}"
            );
        }
        let leaders: Vec<i32> = world
            .image()
            .topic("a")
            .unwrap()
            .partitions()
            .iter()
            .map(|p| p.leader)
            .collect();
        assert_eq!((leaders.len(), &leaders[3..]), (5, &[1, 0][..]));
    }

    fn grow(world: &mut World, request: &CreatePartitionsRequest) -> CreatePartitionsTopicResult {
        let reply = world.run(|controller, moment| controller.create_partitions(moment, &Caller::any(3), request));
        reply.results[0].clone()
    }

    #[test]
    fn replicas_that_partition_0_is_removing_do_not_count_for_new_partitions() {
        let mut world = World::with_brokers(3);
        let topic_id = world.assigned_topic("a", &[&[0, 1, 2]]);
        let moving = PartitionChangeRecord {
            topic_id,
            partition_id: 0,
            adding_replicas: Some(vec![2]),
            removing_replicas: Some(vec![1]),
            isr: Some(vec![0, 1]),
            ..Default::default()
        };
        world.write(vec![moving.into()]);
        assert_eq!(grow(&mut world, &request("a", 2, None)).error_code, 0);
        assert_eq!(world.image().partition(topic_id, 1).unwrap().replicas.len(), 2);
        assert_eq!(grow(&mut world, &request("a", 3, Some(&[&[0, 1]]))).error_code, 0);
    }

    #[test]
    fn new_partitions_are_led_by_the_brokers_that_lead_the_fewest_of_the_topic() {
        let mut world = World::with_brokers(9);
        world.topic("a", 2, 3);
        for count in [3, 5, 9] {
            grow(&mut world, &request("a", count, None));
        }
        let partitions = world.image().topic("a").unwrap().partitions();
        let mut leaders = Vec::from_iter(partitions.iter().map(|partition| partition.leader));
        leaders.sort_unstable();
        assert_eq!(leaders, Vec::from_iter(0..9));
    }

    #[test]
    fn no_partition_is_created_whose_directory_name_would_be_too_long() {
        let mut world = World::with_brokers(1);
        let name = "n".repeat(249);
        world.topic(&name, 1, 1);
        let refused = grow(&mut world, &request(&name, 100_001, None));
        let message = "The log directory name for partition 100000 would be 256 characters, which is longer than the \
                       max allowed length 255.";
        assert_eq!(
            (refused.error_code, refused.error_message.as_deref()),
            (37, Some(message))
        );
    }
}
