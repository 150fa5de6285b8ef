//! Matches a topology with the topics of the cluster: how many tasks there are, how many partitions the internal topics
//! need, and which of those are missing.
//!
//! - A repartition topic without a fixed count gets as many partitions as the largest input of the subtopology that
//!   writes it.
//! - The topics of a copartition group are joined by key, so they must have equal counts. Repartition topics adapt.
//! - A subtopology has as many tasks as its largest input has partitions, and its changelogs have one partition per
//!   task.
//!
//! The counts must be the same as in Kafka, because a group may move between the two after its topics were created.

use crate::group::hash;
use crate::group::membership::Refusal;
use crate::group::streams::StreamsStatus;
use crate::group::streams::topology::{Topology, copartitioned, inputs, internal_topics, invalid};
use crate::metadata::Image;
use compact_str::CompactString;
use ottla_messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use ottla_messages::streams_group_heartbeat_response::Status;
use ottla_messages::streams_group_topology_value::{Subtopology, TopicInfo};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Maximum number of tasks. It limits the work of one heartbeat, and a member's record with all of them fits into a
/// batch.
const MAX_TASKS: i64 = 50_000;
/// Maximum number of tasks if each counts once per topic that it reads. It limits the list of endpoints in a response.
const MAX_INPUTS: i64 = 250_000;
/// A topic counts as one input for every so many bytes of its name.
const BYTES_OF_INPUT: usize = 32;
/// A subtopology counts as one more task for every so many bytes of its id, because a member's record has that id, too.
pub const BYTES_OF_TASK: usize = 4;
/// How many missing topics a status names.
const MAX_NAMED: usize = 3;

/// A topology as it fits the cluster at the moment.
#[derive(Debug, Default)]
pub struct Layout {
    /// Why tasks cannot be assigned. `None` if the topology is ready.
    pub obstacle: Option<Status>,
    /// The tasks of each subtopology. It is empty unless the topology is ready.
    pub tasks: BTreeMap<Arc<str>, TaskRange>,
    /// The internal topics that the broker has to create.
    pub missing: Arc<[CreatableTopic]>,
    /// The partition count of each internal topic.
    pub partitions: BTreeMap<CompactString, i32>,
}

/// The tasks of one subtopology. They are numbered from 0.
#[derive(Clone, Copy, Debug)]
pub struct TaskRange {
    pub count: i32,
    /// Whether the tasks have state stores. Only such tasks get standby replicas.
    pub is_stateful: bool,
}

/// Why there is no complete layout.
enum LayoutError {
    /// The topics do not fit. That may change, so the member stays in the group.
    Obstacle(Status),
    Invalid(Refusal),
}

impl Layout {
    pub fn of(topology: &Topology, image: &Image) -> Result<Layout, Refusal> {
        let mut subtopologies: Vec<_> = topology.subtopologies.values().collect();
        // The order matters if a subtopology is looked at before all its inputs have a count. Kafka uses that of a hash
        // map.
        let count = subtopologies.len();
        subtopologies.sort_by_key(|subtopology| hash::bucket(&subtopology.subtopology_id, count));
        let counting = PartitionCounter {
            image,
            subtopologies,
            decided: BTreeMap::new(),
        };
        match counting.run() {
            Ok(layout) => Ok(layout),
            Err(LayoutError::Obstacle(status)) => Ok(Layout {
                obstacle: Some(status),
                ..Layout::default()
            }),
            Err(LayoutError::Invalid(refusal)) => Err(refusal),
        }
    }

    pub fn is_ready(&self) -> bool {
        self.obstacle.is_none()
    }
}

/// Works out the partition counts. The time that it takes grows with the size of the topology, but not with the counts.
struct PartitionCounter<'a> {
    image: &'a Image,
    subtopologies: Vec<&'a Subtopology>,
    /// The counts that internal topics are to have.
    decided: BTreeMap<&'a str, i32>,
}

impl<'a> PartitionCounter<'a> {
    fn run(mut self) -> Result<Layout, LayoutError> {
        self.check_sources()?;
        self.count_repartition_topics()?;
        self.copartition()?;
        let tasks = self.count_tasks()?;
        let mut layout = self.compare_internal_topics()?;
        if layout.is_ready() {
            self.check_size(&tasks)?;
            layout.tasks = tasks;
        }
        Ok(layout)
    }

    fn existing(&self, topic: &str) -> Option<i32> {
        let count = self.image.topic(topic)?.partitions().len();
        Some(i32::try_from(count).unwrap_or(i32::MAX))
    }

    /// The count that a topic has, or else will have.
    fn count(&self, topic: &str) -> i32 {
        let decided = || self.decided.get(topic).copied();
        self.existing(topic).or_else(decided).unwrap_or(0)
    }

    fn repartition_topics(&self) -> impl Iterator<Item = &'a TopicInfo> {
        let subtopologies = self.subtopologies.iter().copied();
        subtopologies.flat_map(|subtopology| &subtopology.repartition_source_topics)
    }

    fn check_sources(&self) -> Result<(), LayoutError> {
        let sources = self
            .subtopologies
            .iter()
            .flat_map(|subtopology| &subtopology.source_topics);
        let missing: BTreeSet<&str> = sources
            .map(CompactString::as_str)
            .filter(|topic| self.existing(topic).is_none())
            .collect();
        if missing.is_empty() {
            return Ok(());
        }
        let detail = format!("Source topics {} are missing.", some_of(missing.into_iter()));
        Err(LayoutError::Obstacle(StreamsStatus::MissingSourceTopics.with(detail)))
    }

    /// Passes counts from the inputs of each subtopology to the repartition topics that it writes.
    ///
    /// The result is that of going over all subtopologies in rounds until nothing changes. But a subtopology is visited
    /// only after an input has got its count, because a long chain could need as many rounds as it has links.
    fn count_repartition_topics(&mut self) -> Result<(), LayoutError> {
        let fixed = self.repartition_topics().filter(|topic| topic.partitions != 0);
        let mut decided: BTreeMap<&str, i32> = fixed.map(|topic| (topic.name.as_str(), topic.partitions)).collect();
        let mut readers: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
        for (place, subtopology) in self.subtopologies.iter().enumerate() {
            for topic in &subtopology.repartition_source_topics {
                readers.entry(&topic.name).or_default().push(place);
            }
        }
        let mut open: BTreeMap<usize, &'a Subtopology> = self.subtopologies.iter().copied().enumerate().collect();
        // The round and the position of each visit that is still to come.
        let mut visits: BTreeSet<(usize, usize)> = open.keys().map(|place| (0, *place)).collect();
        while let Some((round, place)) = visits.pop_first() {
            let Some(&subtopology) = open.get(&place) else { continue };
            let sources = subtopology
                .source_topics
                .iter()
                .filter_map(|topic| self.existing(topic));
            let repartitioned = subtopology.repartition_source_topics.iter();
            let known = repartitioned.filter_map(|topic| decided.get(topic.name.as_str()).copied());
            let Some(count) = sources.chain(known).max() else {
                continue;
            };
            open.remove(&place);
            for sink in &subtopology.repartition_sink_topics {
                decided.entry(sink).or_insert(count);
                let waiting = readers.remove(sink.as_str()).unwrap_or_default().into_iter();
                visits.extend(waiting.map(|reader| (round + usize::from(reader <= place), reader)));
            }
        }
        let mut sinks = open
            .values()
            .flat_map(|subtopology| &subtopology.repartition_sink_topics);
        let reason = if sinks.any(|sink| !decided.contains_key(sink.as_str())) {
            ". There may be loops in the topology that cannot be resolved."
        } else if self
            .repartition_topics()
            .any(|topic| !decided.contains_key(topic.name.as_str()))
        {
            ", because a repartition source topic is never used as a sink topic."
        } else {
            self.decided = decided;
            return Ok(());
        };
        let message = format!("Failed to compute number of partitions for all repartition topics{reason}");
        Err(LayoutError::Invalid(invalid(message)))
    }

    /// Gives the repartition topics of each copartition group the same count.
    fn copartition(&mut self) -> Result<(), LayoutError> {
        let names = |is_wanted: fn(&&TopicInfo) -> bool| -> BTreeSet<&'a str> {
            let topics = self.repartition_topics().filter(is_wanted);
            topics.map(|topic| topic.name.as_str()).collect()
        };
        let repartitioned = names(|_| true);
        let fixed = names(|topic| topic.partitions != 0);
        for subtopology in self.subtopologies.clone() {
            for group in &subtopology.copartition_groups {
                let topics = copartitioned(subtopology, group).flatten();
                let counts = topics.map(|topic| (topic.as_str(), self.count(topic)));
                let (internal, sources): (BTreeMap<_, _>, BTreeMap<_, _>) =
                    counts.partition(|(topic, _)| repartitioned.contains(topic));
                let Some(common) = common_count(&sources, &internal, &fixed)? else {
                    continue;
                };
                for (topic, count) in internal {
                    if count != common && fixed.contains(topic) {
                        return Err(incorrect(format!(
                            "Number of partitions [{count}] of repartition topic [{topic}] doesn't match number of partitions \
                             [{common}] of the source topic."
                        )));
                    }
                    self.decided.insert(topic, common);
                }
            }
        }
        Ok(())
    }

    /// Counts the tasks, and with them the partitions of the changelogs.
    fn count_tasks(&mut self) -> Result<BTreeMap<Arc<str>, TaskRange>, LayoutError> {
        let mut tasks = BTreeMap::new();
        let mut changelogs = Vec::new();
        for &subtopology in &self.subtopologies {
            let id = &subtopology.subtopology_id;
            let stores = &subtopology.state_changelog_topics;
            let count = inputs(subtopology).map(|topic| self.count(topic)).max();
            let count = count
                .ok_or_else(|| LayoutError::Invalid(invalid(format!("No source topics found for subtopology {id}"))))?;
            changelogs.extend(stores.iter().map(|topic| (topic.name.as_str(), count)));
            let is_stateful = !stores.is_empty();
            tasks.insert(id.as_str().into(), TaskRange { count, is_stateful });
        }
        self.decided.extend(changelogs);
        Ok(tasks)
    }

    /// Finds the internal topics that are missing, and checks the counts of the others.
    fn compare_internal_topics(&self) -> Result<Layout, LayoutError> {
        let topics = self.subtopologies.iter().copied().flat_map(internal_topics);
        let topics: BTreeMap<&str, &TopicInfo> = topics.map(|topic| (topic.name.as_str(), topic)).collect();
        let mut layout = Layout::default();
        let mut missing = Vec::new();
        for (name, topic) in &topics {
            let expected = match topic.partitions {
                0 => self.decided.get(name).copied().unwrap_or(0),
                fixed => fixed,
            };
            layout.partitions.insert((*name).into(), expected);
            match self.existing(name) {
                None => missing.push(creatable(topic, expected)),
                Some(found) if found == expected => {}
                Some(found) => {
                    return Err(incorrect(format!(
                        "Existing topic {name} has different number of partitions: expected {expected}, found {found}"
                    )));
                }
            }
        }
        if !missing.is_empty() {
            missing.sort_by_key(|topic| hash::bucket(&topic.name, topics.len()));
            let names = some_of(missing.iter().map(|topic| topic.name.as_str()));
            layout.obstacle =
                Some(StreamsStatus::MissingInternalTopics.with(format!("Internal topics are missing: {names}")));
            layout.missing = missing.into();
        }
        Ok(layout)
    }

    /// Many subtopologies may read the same large topic, so a small topology can have very many tasks.
    fn check_size(&self, tasks: &BTreeMap<Arc<str>, TaskRange>) -> Result<(), LayoutError> {
        let (mut all, mut for_ids, mut read) = (0, 0, 0);
        for subtopology in &self.subtopologies {
            let range = tasks.get(subtopology.subtopology_id.as_str());
            let count = range.map_or(0, |range| i64::from(range.count));
            all += count;
            for_ids += (subtopology.subtopology_id.len() / BYTES_OF_TASK) as i64;
            let weights = inputs(subtopology).map(|name| name.len().div_ceil(BYTES_OF_INPUT));
            read += count * weights.sum::<usize>() as i64;
        }
        if all + for_ids <= MAX_TASKS && read <= MAX_INPUTS {
            return Ok(());
        }
        Err(LayoutError::Invalid(invalid(format!(
            "The topology has {all} tasks with {read} inputs, but at most {MAX_TASKS} tasks with {MAX_INPUTS} inputs are \
             supported. Its long subtopology ids count as {for_ids} more tasks."
        ))))
    }
}

/// The count for all topics of a copartition group: that of its source topics, or else the fixed one, or else the
/// largest. `None` for a group without topics.
fn common_count(
    sources: &BTreeMap<&str, i32>,
    internal: &BTreeMap<&str, i32>,
    fixed: &BTreeSet<&str>,
) -> Result<Option<i32>, LayoutError> {
    let fixed_in_group = internal.iter().filter(|(topic, _)| fixed.contains(**topic));
    let fixed_counts: BTreeSet<i32> = fixed_in_group.map(|(_, count)| *count).collect();
    let (min, max) = match (sources.is_empty(), internal.is_empty()) {
        (false, _) => (sources.values().min(), sources.values().max()),
        (true, false) if !fixed_counts.is_empty() => (fixed_counts.first(), fixed_counts.last()),
        (true, _) => return Ok(internal.values().max().copied()),
    };
    if min == max {
        return Ok(max.copied());
    }
    let unequal = if sources.is_empty() { internal } else { sources };
    let counts: Vec<String> = unequal
        .iter()
        .map(|(topic, count)| format!("{topic}={count}"))
        .collect();
    Err(incorrect(format!(
        "Following topics do not have the same number of partitions: [{{{}}}]",
        counts.join(", ")
    )))
}

fn incorrect(detail: String) -> LayoutError {
    LayoutError::Obstacle(StreamsStatus::IncorrectlyPartitionedTopics.with(detail))
}

/// Names the first few topics, and counts the rest.
fn some_of<'a>(topics: impl ExactSizeIterator<Item = &'a str>) -> String {
    let more = topics.len().saturating_sub(MAX_NAMED);
    let named = topics.take(MAX_NAMED).collect::<Vec<_>>().join(", ");
    if more == 0 {
        named
    } else {
        format!("{named} and {more} additional topics")
    }
}

fn creatable(topic: &TopicInfo, num_partitions: i32) -> CreatableTopic {
    let configs = topic.topic_configs.iter().map(|config| CreatableTopicConfig {
        name: config.key.clone(),
        value: Some(config.value.clone()),
    });
    CreatableTopic {
        name: topic.name.clone(),
        num_partitions,
        // A topology says 0 for the cluster's default, and CreateTopics says -1.
        replication_factor: match topic.replication_factor {
            0 => -1,
            factor => factor,
        },
        configs: configs.collect(),
        ..CreatableTopic::default()
    }
}
