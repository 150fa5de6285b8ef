//! The topology of an application, as far as the coordinator knows it: which topics each subtopology reads and writes.

use crate::group::membership::Refusal;
use compact_str::CompactString;
use ottla_messages::streams_group_heartbeat_request as request;
use ottla_messages::streams_group_topology_value::{
    CopartitionGroup, StreamsGroupTopologyValue, Subtopology, TopicConfig, TopicInfo,
};
use ottla_types::ErrorCode;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A topology with its lookup tables.
#[derive(Debug, PartialEq)]
pub struct Topology {
    /// The application chooses it. A member with a lower one runs an older version of the application.
    pub epoch: i32,
    /// By their ids.
    pub subtopologies: BTreeMap<Arc<str>, Subtopology>,
    /// For each source topic and repartition topic, the subtopology that reads it.
    pub readers: BTreeMap<CompactString, Arc<str>>,
    /// The topics that must exist before tasks can be assigned.
    pub required: BTreeSet<CompactString>,
}

impl Topology {
    pub fn of(value: &StreamsGroupTopologyValue) -> Topology {
        let subtopologies = value.subtopologies.iter();
        let subtopologies: BTreeMap<Arc<str>, Subtopology> = subtopologies
            .map(|subtopology| (subtopology.subtopology_id.as_str().into(), normalized(subtopology)))
            .collect();
        let mut readers = BTreeMap::new();
        let mut required = BTreeSet::new();
        for (id, subtopology) in &subtopologies {
            readers.extend(inputs(subtopology).map(|topic| (topic.clone(), id.clone())));
            let changelogs = subtopology.state_changelog_topics.iter().map(|topic| &topic.name);
            required.extend(inputs(subtopology).chain(changelogs).cloned());
        }
        Topology {
            epoch: value.epoch,
            subtopologies,
            readers,
            required,
        }
    }
}

/// Sorts the copartition groups and their indexes. Their order has no meaning, and may differ between instances of the
/// same application (KAFKA-21302).
fn normalized(subtopology: &Subtopology) -> Subtopology {
    fn indexes(group: &CopartitionGroup) -> [&[i16]; 3] {
        [
            &group.source_topics,
            &group.source_topic_regex,
            &group.repartition_source_topics,
        ]
    }
    let mut subtopology = subtopology.clone();
    for group in &mut subtopology.copartition_groups {
        group.source_topics.sort_unstable();
        group.source_topic_regex.sort_unstable();
        group.repartition_source_topics.sort_unstable();
    }
    subtopology
        .copartition_groups
        .sort_by(|one, other| indexes(one).cmp(&indexes(other)));
    subtopology
}

/// The topics that a subtopology reads.
pub fn inputs(subtopology: &Subtopology) -> impl Iterator<Item = &CompactString> {
    let repartitioned = subtopology.repartition_source_topics.iter().map(|topic| &topic.name);
    subtopology.source_topics.iter().chain(repartitioned)
}

/// The topics of a subtopology that the broker creates.
pub fn internal_topics(subtopology: &Subtopology) -> impl Iterator<Item = &TopicInfo> {
    let repartitioned = subtopology.repartition_source_topics.iter();
    repartitioned.chain(&subtopology.state_changelog_topics)
}

/// The topics of a copartition group, which names them by their positions. `None` stands for a position that does not
/// exist.
pub fn copartitioned<'a>(
    subtopology: &'a Subtopology,
    group: &'a CopartitionGroup,
) -> impl Iterator<Item = Option<&'a CompactString>> {
    let source = |place: &i16| subtopology.source_topics.get(usize::try_from(*place).ok()?);
    let repartitioned = |place: &i16| {
        let topic = subtopology.repartition_source_topics.get(usize::try_from(*place).ok()?);
        topic.map(|topic| &topic.name)
    };
    let sources = group.source_topics.iter().map(source);
    sources.chain(group.repartition_source_topics.iter().map(repartitioned))
}

pub fn invalid(message: impl Into<String>) -> Refusal {
    Refusal::new(ErrorCode::StreamsInvalidTopology, message)
}

/// The topology of a request as the value of its record. The two have the same fields.
pub fn record_value(topology: request::Topology) -> StreamsGroupTopologyValue {
    let group = |group: request::CopartitionGroup| CopartitionGroup {
        source_topics: group.source_topics,
        source_topic_regex: group.source_topic_regex,
        repartition_source_topics: group.repartition_source_topics,
    };
    let subtopologies = topology.subtopologies.into_iter().map(|subtopology| Subtopology {
        subtopology_id: subtopology.subtopology_id,
        source_topics: subtopology.source_topics,
        source_topic_regex: subtopology.source_topic_regex,
        state_changelog_topics: subtopology.state_changelog_topics.into_iter().map(topic).collect(),
        repartition_sink_topics: subtopology.repartition_sink_topics,
        repartition_source_topics: subtopology.repartition_source_topics.into_iter().map(topic).collect(),
        copartition_groups: subtopology.copartition_groups.into_iter().map(group).collect(),
    });
    StreamsGroupTopologyValue {
        epoch: topology.epoch,
        subtopologies: subtopologies.collect(),
    }
}

fn topic(topic: request::TopicInfo) -> TopicInfo {
    let configs = topic.topic_configs.into_iter();
    TopicInfo {
        name: topic.name,
        partitions: topic.partitions,
        replication_factor: topic.replication_factor,
        topic_configs: configs
            .map(|request::KeyValue { key, value }| TopicConfig { key, value })
            .collect(),
    }
}
