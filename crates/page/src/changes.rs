//! The actions of the page that change the cluster: create a topic, produce a message, and reset offsets.

use crate::cluster::{Cluster, Offsets, leaders_of};
use crate::http::Response;
use crate::{Answer, invalid, required, short, to_json};
use ottla_client::client::To;
use ottla_client::client::failure::ClientError;
use ottla_client::client::offsets::{commit, committed};
use ottla_client::client::partitions::{EARLIEST, LATEST};
use ottla_client::client::producer::partitioner;
use ottla_messages::create_topics_request::{CreatableTopic, CreatableTopicConfig, CreateTopicsRequest};
use ottla_messages::create_topics_response::CreateTopicsResponse;
use ottla_messages::produce_request::{PartitionProduceData, ProduceRequest, TopicProduceData};
use ottla_messages::produce_response::ProduceResponse;
use ottla_messages::writer::Records;
use ottla_records::build::BatchSpec;
use ottla_records::compress::Compression;
use ottla_records::{BatchBuilder, Codec};
use ottla_types::{ErrorCode, NodeId, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// How long a broker may wait for the controller or for followers. It is less than the client waits for the broker.
const TIMEOUT_MS: i32 = 5_000;
/// Last version of Produce that uses topic names instead of ids.
const WITH_NAMES: i16 = 12;
/// In CreateTopics, this stands for the broker's default.
const DEFAULT: i16 = -1;

#[derive(Deserialize)]
pub struct NewTopic {
    topic: Option<String>,
    partitions: Option<i32>,
    replicas: Option<i16>,
    configs: Option<Vec<(String, String)>>,
}

pub async fn create_topic(cluster: &mut Cluster, form: &NewTopic) -> Answer {
    let configs = form.configs.as_deref().unwrap_or_default();
    configs
        .iter()
        .try_for_each(|(name, value)| short(name).and(short(value)).map(drop))?;
    let configs = configs.iter().map(|(name, value)| CreatableTopicConfig {
        name: name.into(),
        value: Some(value.into()),
    });
    let request = CreateTopicsRequest {
        topics: vec![CreatableTopic {
            name: required("topic", &form.topic)?.into(),
            num_partitions: form.partitions.unwrap_or(DEFAULT.into()),
            replication_factor: form.replicas.unwrap_or(DEFAULT),
            assignments: Vec::new(),
            configs: configs.collect(),
        }],
        timeout_ms: TIMEOUT_MS,
        validate_only: false,
    };
    let answer: CreateTopicsResponse = cluster.client.ask("createTopics", To::Anyone, &request).await?;
    for topic in answer.topics {
        ClientError::check(topic.error_code, topic.error_message.as_deref())?;
    }
    to_json(&())
}

#[derive(Deserialize)]
pub struct NewMessage {
    topic: Option<String>,
    partition: Option<usize>,
    key: Option<String>,
    value: Option<String>,
    headers: Option<Vec<(String, String)>>,
}

#[derive(Serialize)]
struct ProducedMessage {
    partition: i32,
    offset: i64,
}

/// Produces one message with `acks=all`.
pub async fn produce(cluster: &mut Cluster, form: &NewMessage, now: Timestamp) -> Answer {
    let name = required("topic", &form.topic)?;
    let key = form.key.as_deref().map(str::as_bytes);
    let value = form.value.as_deref().map(str::as_bytes);
    let headers = form.headers.iter().flatten();
    let headers: Vec<_> = headers
        .map(|(name, value)| (name.as_bytes(), Some(value.as_bytes())))
        .collect();
    let partitions = cluster.topic(name).await?.partitions;
    // A key goes to the same partition as with Kafka's Java producer. Without a key, the time picks one.
    let by_key = || partitioner::of_key(key.unwrap_or(&now.to_be_bytes()), partitions.len());
    let partition = partitions.get(form.partition.unwrap_or_else(by_key));
    let partition = partition.ok_or_else(|| invalid("The topic has no such partition."))?;
    let mut batch = BatchBuilder::new(BatchSpec::default());
    batch.push(now, key, value, &headers);
    let request = ProduceRequest {
        acks: -1,
        timeout_ms: TIMEOUT_MS,
        topic_data: vec![TopicProduceData {
            name: name.into(),
            partition_data: vec![PartitionProduceData {
                index: partition.partition_index,
                records: Some(Records::Bytes(batch.finish(Compression::of(Codec::None)))),
            }],
            ..TopicProduceData::default()
        }],
        ..ProduceRequest::default()
    };
    let offset = send(cluster, partition.leader_id, &request).await?;
    to_json(&ProducedMessage {
        partition: partition.partition_index,
        offset,
    })
}

/// Sends a Produce request for one partition, and returns the offset of its message. There is no second attempt,
/// because that could write the message twice.
async fn send(cluster: &mut Cluster, leader: NodeId, request: &ProduceRequest) -> Result<i64, Response> {
    let answer: Option<ProduceResponse> = cluster.ask(leader, WITH_NAMES, request).await;
    let topics = answer.into_iter().flat_map(|answer| answer.responses);
    let result = topics.flat_map(|topic| topic.partition_responses).next();
    let result = result.ok_or_else(|| Response::text(503, "No leader of the partition has answered."))?;
    ClientError::check(result.error_code, result.error_message.as_deref())?;
    Ok(result.base_offset)
}

#[derive(Deserialize)]
pub struct OffsetReset {
    group: Option<String>,
    topic: Option<String>,
    partition: Option<i32>,
    /// `earliest`, `latest`, `time` or `offset`. The last two need `at`.
    to: Option<String>,
    at: Option<i64>,
    /// If true, nothing is committed.
    preview: Option<bool>,
}

#[derive(Serialize)]
struct MovedOffsets<'a> {
    offsets: Vec<MovedOffset<'a>>,
}

#[derive(Serialize)]
struct MovedOffset<'a> {
    topic: &'a str,
    partition: i32,
    before: Option<i64>,
    after: i64,
}

/// Moves the offsets of a group without members, and returns the old and the new ones.
pub async fn reset_offsets(cluster: &mut Cluster, form: &OffsetReset, may_read: impl Fn(&str) -> bool) -> Answer {
    let group = required("group", &form.group)?;
    let before = committed(&mut cluster.client, group).await?;
    let topics: BTreeSet<&str> = match form.topic.as_deref() {
        Some(topic) => BTreeSet::from([short(topic)?]),
        None => before.keys().map(|partition| partition.topic.as_str()).collect(),
    };
    if topics.is_empty() {
        return Err(invalid("The group has not committed any offsets. Choose a topic."));
    }
    // The coordinator would refuse only this topic, and commit the others.
    if let Some(topic) = topics.iter().find(|topic| !may_read(topic)) {
        let reason = format!("You may not read the topic {topic}. Nothing was changed.");
        return Err(Response::text(403, reason));
    }
    let mut targets = targets(cluster, &topics, form).await?;
    // As in Kafka's tool, "all topics" means the partitions that have offsets.
    if form.topic.is_none() {
        targets.retain(|partition, _| before.contains_key(partition));
    }
    if form.preview != Some(true) {
        commit(&mut cluster.client, group, &targets)
            .await
            .map_err(|failure| match failure.code {
                ErrorCode::UnknownMemberId => invalid("The group has members. Stop its consumers first."),
                code => ClientError::new(code, format!("{} {failure}", code.text())).into(),
            })?;
    }
    let offsets = targets.iter().map(|(partition, &after)| MovedOffset {
        topic: &partition.topic,
        partition: partition.index,
        before: before.get(partition).map(|before| before.offset),
        after,
    });
    to_json(&MovedOffsets {
        offsets: offsets.collect(),
    })
}

/// The new offsets. As in Kafka's tool, a time or an offset outside of the log moves to its nearer end.
async fn targets(cluster: &mut Cluster, topics: &BTreeSet<&str>, form: &OffsetReset) -> Result<Offsets, Response> {
    let only: Option<i32> = form.partition;
    let is_wanted = |index: i32| only.is_none_or(|only| only == index);
    let known = cluster.client.topics("metadata", Some(topics)).await?.topics;
    known
        .iter()
        .try_for_each(|topic| ClientError::check(topic.error_code, None))?;
    let mut leaders = leaders_of(&known);
    leaders.retain(|partition, _| is_wanted(partition.index));
    let to = form.to.as_deref().unwrap_or_default();
    let at = form.at.filter(|at| *at >= 0);
    let found = match (to, at) {
        ("earliest", _) => leaders.keys().map(|partition| (partition.clone(), 0)).collect(),
        ("latest", _) => Offsets::new(),
        ("offset", Some(offset)) => leaders.keys().map(|partition| (partition.clone(), offset)).collect(),
        ("time", Some(time)) => cluster.offsets(&leaders, time).await,
        _ => {
            return Err(invalid(
                "Choose the earliest or the latest offset, a time or an offset.",
            ));
        }
    };
    let starts = cluster.offsets(&leaders, EARLIEST).await;
    let ends = cluster.offsets(&leaders, LATEST).await;
    let targets = ends.into_iter().filter_map(|(partition, end)| {
        let wanted = found.get(&partition).copied().unwrap_or(end);
        let offset = wanted.max(*starts.get(&partition)?).min(end);
        Some((partition, offset))
    });
    let targets: Offsets = targets.collect();
    let partitions = known.iter().flat_map(|topic| &topic.partitions);
    match partitions
        .filter(|partition| is_wanted(partition.partition_index))
        .count()
    {
        0 => Err(invalid("There is no such partition.")),
        count if count > targets.len() || cluster.had_errors() => Err(Response::text(
            503,
            "Some partitions are not available. Nothing was changed.",
        )),
        _ => Ok(targets),
    }
}
