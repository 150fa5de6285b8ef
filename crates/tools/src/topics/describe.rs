//! `kafka-topics --describe`: prints topics with their partitions.
//!
//! The partitions come from DescribeTopicPartitions, which returns them in pages. Metadata is used instead for older
//! brokers and for `--topic-id`. Configs and reassignments need a request each.

use crate::exit::ToolExit;
use crate::options::Options;
use crate::output::{Output, number_or_null, numbers, text_or_null};
use crate::reassign_partitions::moves::Moves;
use crate::style::decoration;
use crate::topic_configs::configs;
use crate::topics::{all_topics, existing};
use crate::{java_order, output, print_line};
use ottla_client::client::failure::ClientError;
use ottla_client::client::partitions::TopicPartition;
use ottla_client::client::responses::ByPartition;
use ottla_client::client::{Client, To, requests};
use ottla_messages::describe_configs_response::DescribeConfigsResult;
use ottla_messages::describe_topic_partitions_request as partitions_request;
use ottla_messages::describe_topic_partitions_request::{DescribeTopicPartitionsRequest, TopicRequest};
use ottla_messages::list_partition_reassignments_request::{
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsTopics,
};
use ottla_messages::list_partition_reassignments_response::OngoingPartitionReassignment;
use ottla_messages::metadata_request::{MetadataRequest, MetadataRequestTopic};
use ottla_text::json::Json;
use ottla_types::{ErrorCode, NodeId, Uuid};
use std::fmt::Display;

/// Number of partitions that Kafka's tool requests in one response.
const PAGE: i32 = 2000;
/// Code of the config source for Kafka's own defaults.
const DEFAULT_CONFIG: i8 = 5;

/// A topic to print.
struct Described {
    name: String,
    id: Uuid,
    partitions: Vec<Partition>,
}

/// A partition to print.
struct Partition {
    index: i32,
    /// Negative if the partition has no leader.
    leader: NodeId,
    replicas: Vec<NodeId>,
    isr: Vec<NodeId>,
    /// Eligible leader replicas (KIP-966). Older brokers do not return them.
    eligible: Option<Vec<NodeId>>,
    /// The last known eligible leader replicas. `None` in the same cases as `eligible`.
    last_eligible: Option<Vec<NodeId>>,
}

/// Prints a line for each topic and for each of its partitions. `--topics-with-overrides` prints only the lines of
/// topics, and the options in `PartitionFilter` print only those of partitions.
pub async fn run(client: &mut Client, options: &Options, format: Output) -> Result<(), ToolExit> {
    // An id that is invalid or zero is ignored, and `--topic` decides.
    let id = options
        .text("topic-id")?
        .map(Uuid::parse)
        .map(|id| id.unwrap_or(Uuid::ZERO));
    let mut topics = match id.filter(|id| *id != Uuid::ZERO) {
        Some(id) => by_id(client, options, id).await?,
        None => by_name(client, options).await?,
    };
    java_order::sort(&mut topics, 0, |topic| &topic.name);
    let names: Vec<&str> = topics.iter().map(|topic| topic.name.as_str()).collect();
    let configs = configs(client, &names).await?;
    let alive: Vec<NodeId> = client.brokers("listNodes").await?.iter().map(|(id, _)| *id).collect();
    let moves = moves(client, &topics).await?;
    let only = PartitionFilter::read(options);
    let only_overrides = options.has("topics-with-overrides");
    let mut entries = Vec::new();
    for (topic, configs) in topics.iter().zip(&configs) {
        let with_topic = only.whole_topics() && (!only_overrides || !overridden(configs).is_empty());
        let min = min_in_sync(configs);
        let moving = |partition: &Partition| moves.get(&TopicPartition::new(&topic.name, partition.index));
        let partitions = topic.partitions.iter().filter(|partition| {
            !only_overrides && (only.whole_topics() || only.shows(partition, moving(partition), min, &alive))
        });
        if format == Output::Json {
            let partitions: Vec<Json> = partitions
                .map(|shown| partition_as_json(shown, moving(shown)))
                .collect();
            if with_topic || !partitions.is_empty() {
                entries.push(topic_as_json(topic, configs, &moves, partitions));
            }
            continue;
        }
        if with_topic {
            print_line(line_of_topic(topic, configs, &moves));
        }
        partitions.for_each(|partition| print_line(line_of_partition(&topic.name, partition, moving(partition))));
    }
    if format == Output::Json {
        output::print(entries);
    }
    Ok(())
}

/// The topic's `min.insync.replicas`.
fn min_in_sync(configs: &DescribeConfigsResult) -> usize {
    let mut configs = configs.configs.iter();
    let found = configs.find(|config| config.name == "min.insync.replicas");
    found
        .and_then(|config| config.value.as_deref()?.parse().ok())
        .unwrap_or(1)
}

/// The options that limit the output to partitions in a certain state.
struct PartitionFilter {
    under_replicated: bool,
    unavailable: bool,
    under_min_isr: bool,
    at_min_isr: bool,
}

impl PartitionFilter {
    fn read(options: &Options) -> PartitionFilter {
        PartitionFilter {
            under_replicated: options.has("under-replicated-partitions"),
            unavailable: options.has("unavailable-partitions"),
            under_min_isr: options.has("under-min-isr-partitions"),
            at_min_isr: options.has("at-min-isr-partitions"),
        }
    }

    /// Whether none of these options is given, so that each topic is printed with its own line and all partitions.
    fn whole_topics(&self) -> bool {
        !(self.under_replicated || self.unavailable || self.under_min_isr || self.at_min_isr)
    }

    /// Whether a partition is in any of the selected states. `min` is the topic's `min.insync.replicas`, and `alive`
    /// lists the live brokers.
    fn shows(
        &self,
        partition: &Partition,
        moving: Option<&OngoingPartitionReassignment>,
        min: usize,
        alive: &[NodeId],
    ) -> bool {
        // Brokers never require more replicas than a partition has (KAFKA-21377).
        let min = min.min(partition.replicas.len());
        let in_sync = partition.isr.len();
        let led = partition.leader >= 0;
        self.under_replicated && replication_factor(partition, moving) > in_sync
            || self.unavailable && !(led && alive.contains(&partition.leader))
            || self.under_min_isr && (!led || in_sync < min)
            || self.at_min_isr && in_sync == min
    }
}

/// Returns the number of replicas. Those that a reassignment is still adding do not count.
fn replication_factor(partition: &Partition, moving: Option<&OngoingPartitionReassignment>) -> usize {
    // Metadata and reassignments come from separate requests and may disagree. Use the reassignment only if the
    // partition has one of the replicas that it changes.
    let under_way = |moving: &&OngoingPartitionReassignment| {
        let mut changing = moving.adding_replicas.iter().chain(&moving.removing_replicas);
        changing.any(|id| partition.replicas.contains(id))
    };
    match moving.filter(under_way) {
        Some(moving) => moving.replicas.len().saturating_sub(moving.adding_replicas.len()),
        None => partition.replicas.len(),
    }
}

/// The replication factor of a topic is that of its first partition.
fn factor_of_topic(topic: &Described, moves: &Moves) -> usize {
    topic.partitions.first().map_or(0, |first| {
        replication_factor(first, moves.get(&TopicPartition::new(&topic.name, first.index)))
    })
}

fn topic_as_json(topic: &Described, configs: &DescribeConfigsResult, moves: &Moves, partitions: Vec<Json>) -> Json {
    let set = configs
        .configs
        .iter()
        .filter(|config| config.config_source != DEFAULT_CONFIG);
    let set = set.map(|config| (config.name.to_string(), text_or_null(config.value.as_deref())));
    let id = (topic.id != Uuid::ZERO).then(|| topic.id.to_string());
    Json::of([
        ("topic", Json::text(&topic.name)),
        ("topicId", text_or_null(id.as_deref())),
        ("partitionCount", Json::number(topic.partitions.len())),
        ("replicationFactor", Json::number(factor_of_topic(topic, moves))),
        ("configs", Json::Object(set.collect())),
        ("partitions", Json::List(partitions)),
    ])
}

fn partition_as_json(partition: &Partition, moving: Option<&OngoingPartitionReassignment>) -> Json {
    let if_known = |ids: &Option<Vec<NodeId>>| ids.as_deref().map_or(Json::Null, numbers);
    let adding = moving.map(|moving| moving.adding_replicas.as_slice());
    let removing = moving.map(|moving| moving.removing_replicas.as_slice());
    Json::of([
        ("partition", Json::number(partition.index)),
        ("leader", number_or_null(Some(partition.leader).filter(|id| *id >= 0))),
        ("replicas", numbers(&partition.replicas)),
        ("isr", numbers(&partition.isr)),
        ("addingReplicas", numbers(adding.unwrap_or_default())),
        ("removingReplicas", numbers(removing.unwrap_or_default())),
        ("elr", if_known(&partition.eligible)),
        ("lastKnownElr", if_known(&partition.last_eligible)),
    ])
}

/// Formats the line of a topic. The id is left out if the broker is too old to have one.
fn line_of_topic(topic: &Described, configs: &DescribeConfigsResult, moves: &Moves) -> String {
    let factor = factor_of_topic(topic, moves);
    let id = match topic.id {
        Uuid::ZERO => String::new(),
        id => format!("\tTopicId: {id}"),
    };
    format!(
        "Topic: {}{id}\tPartitionCount: {}\tReplicationFactor: {factor}\tConfigs: {}",
        topic.name,
        topic.partitions.len(),
        overridden(configs)
    )
}

/// Lists the configs that differ from Kafka's defaults, whether they are set for the topic or for the broker.
fn overridden(configs: &DescribeConfigsResult) -> String {
    let mut entries: Vec<_> = configs.configs.iter().collect();
    java_order::sort(&mut entries, java_order::DEFAULT_CAPACITY, |config| &config.name);
    let set = entries.iter().filter(|config| config.config_source != DEFAULT_CONFIG);
    let shown = set.map(|config| format!("{}={}", config.name, config.value.as_deref().unwrap_or("null")));
    shown.collect::<Vec<_>>().join(",")
}

/// Formats the line of a partition. `Elr` and `LastKnownElr` are `N/A` if the response did not have them.
fn line_of_partition(topic: &str, partition: &Partition, moving: Option<&OngoingPartitionReassignment>) -> String {
    let leader = match partition.leader {
        ..0 => "none".to_owned(),
        leader => leader.to_string(),
    };
    let moving = moving.map(|moving| {
        let adding = list(&moving.adding_replicas);
        let removing = list(&moving.removing_replicas);
        format!("\tAdding Replicas: {adding}\tRemoving Replicas: {removing}")
    });
    let told = |ids: &Option<Vec<NodeId>>| ids.as_deref().map_or_else(|| "N/A".to_owned(), list);
    format!(
        "\tTopic: {topic}\tPartition: {}\tLeader: {leader}\tReplicas: {}\tIsr: {}{}\tElr: {}\tLastKnownElr: {}",
        partition.index,
        list(&partition.replicas),
        list(&partition.isr),
        moving.unwrap_or_default(),
        told(&partition.eligible),
        told(&partition.last_eligible)
    )
}

fn list<T: Display>(entries: &[T]) -> String {
    entries.iter().map(T::to_string).collect::<Vec<_>>().join(",")
}

/// Describes the topics that `--topic` selects, or all topics without that option.
async fn by_name(client: &mut Client, options: &Options) -> Result<Vec<Described>, ToolExit> {
    let names: Vec<String> = existing(client, options)
        .await?
        .into_iter()
        .map(|(name, _)| name)
        .collect();
    if names.is_empty() {
        return Ok(Vec::new());
    }
    let page = options.parsed("partition-size-limit-per-response")?.unwrap_or(PAGE);
    match describe_in_pages(client, &names, page).await {
        Err(failure) if failure.code == ErrorCode::UnsupportedVersion => {
            Ok(by_metadata(client, requests::metadata(&names)).await?)
        }
        topics => Ok(topics?),
    }
}

/// Sends DescribeTopicPartitions until the response has no cursor. `names` must be sorted, and `page` limits the
/// partitions in one response.
async fn describe_in_pages(client: &mut Client, names: &[String], page: i32) -> Result<Vec<Described>, ClientError> {
    let wanted = names.iter().map(|name| TopicRequest {
        name: name.as_str().into(),
    });
    let mut request = DescribeTopicPartitionsRequest {
        topics: wanted.collect(),
        response_partition_limit: page,
        cursor: None,
    };
    let mut topics: Vec<Described> = Vec::new();
    loop {
        let call = "describeTopicPartitions";
        let answer = client.ask(call, To::Anyone, &request).await?;
        for topic in answer.topics {
            ClientError::check(topic.error_code, None)?;
            let partitions = topic.partitions.into_iter().map(|partition| Partition {
                index: partition.partition_index,
                leader: partition.leader_id,
                replicas: partition.replica_nodes,
                isr: partition.isr_nodes,
                eligible: partition.eligible_leader_replicas,
                last_eligible: partition.last_known_elr,
            });
            // If a topic does not fit into one response, the next response continues it.
            match topics.last_mut().filter(|last| last.id == topic.topic_id) {
                Some(last) => last.partitions.extend(partitions),
                None => topics.push(Described {
                    name: topic.name.unwrap_or_default().into(),
                    id: topic.topic_id,
                    partitions: partitions.collect(),
                }),
            }
        }
        let Some(next) = answer.next_cursor else {
            return Ok(topics);
        };
        // Leave out the topics before the cursor, which are complete.
        request.topics.retain(|topic| topic.name >= next.topic_name);
        request.cursor = Some(partitions_request::Cursor {
            topic_name: next.topic_name,
            partition_index: next.partition_index,
        });
    }
}

/// Describes the topic with this id. A missing one is an error unless `--if-exists` is given.
async fn by_id(client: &mut Client, options: &Options, id: Uuid) -> Result<Vec<Described>, ToolExit> {
    let known = all_topics(client).await?.topics;
    let shown = |internal: bool| !(internal && options.has("exclude-internal"));
    if !known
        .iter()
        .any(|topic| topic.topic_id == id && shown(topic.is_internal))
    {
        return if options.has("if-exists") {
            Ok(Vec::new())
        } else {
            Err(ToolExit::failed(format!(
                "TopicId '{id}' does not exist{}",
                decoration(" as expected")
            )))
        };
    }
    let wanted = MetadataRequestTopic {
        name: None,
        topic_id: id,
    };
    let request = MetadataRequest {
        topics: Some(vec![wanted]),
        allow_auto_topic_creation: false,
        ..MetadataRequest::default()
    };
    Ok(by_metadata(client, request).await?)
}

/// Describes topics with a Metadata request, which does not return eligible leader replicas.
async fn by_metadata(client: &mut Client, request: MetadataRequest) -> Result<Vec<Described>, ClientError> {
    let answer = client.ask("describeTopics", To::Anyone, &request).await?;
    let mut described = Vec::with_capacity(answer.topics.len());
    for topic in answer.topics {
        ClientError::check(topic.error_code, None)?;
        let partitions = topic.partitions.into_iter().map(|partition| Partition {
            index: partition.partition_index,
            leader: partition.leader_id,
            replicas: partition.replica_nodes,
            isr: partition.isr_nodes,
            eligible: None,
            last_eligible: None,
        });
        let mut partitions: Vec<Partition> = partitions.collect();
        partitions.sort_by_key(|partition| partition.index);
        described.push(Described {
            name: topic.name.unwrap_or_default().into(),
            id: topic.topic_id,
            partitions,
        });
    }
    Ok(described)
}

/// Fetches the reassignments of these topics. Returns none if the broker is too old for the request.
async fn moves(client: &mut Client, topics: &[Described]) -> Result<Moves, ToolExit> {
    if topics.is_empty() {
        return Ok(Moves::new());
    }
    let asked = topics.iter().map(|topic| ListPartitionReassignmentsTopics {
        name: topic.name.as_str().into(),
        partition_indexes: topic.partitions.iter().map(|partition| partition.index).collect(),
    });
    let request = ListPartitionReassignmentsRequest {
        topics: Some(asked.collect()),
        ..ListPartitionReassignmentsRequest::default()
    };
    match client.admin_checked(&request).await {
        Err(failure) if failure.code == ErrorCode::UnsupportedVersion => Ok(Moves::new()),
        answer => Ok(answer?.by_partition().collect()),
    }
}
