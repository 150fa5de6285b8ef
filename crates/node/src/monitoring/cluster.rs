//! Data about the cluster for the web page: brokers, topics and groups, as any client can request them.

use ottla_base::json::Json;
use ottla_remote::client::Client;
use ottla_remote::client::failure::Failure;
use ottla_remote::client::offsets::committed;
use ottla_remote::client::partitions::{EARLIEST, LATEST, TopicPartition};
use ottla_schema::metadata_response::MetadataResponseTopic;
use std::collections::{BTreeMap, BTreeSet};

/// The brokers and topics for the first page. The number of records is the sum of the offset ranges, so it also counts
/// transaction markers and records that compaction has removed.
pub async fn overview(client: &mut Client) -> Result<Json, Failure> {
    let known = client.topics("metadata", None).await?;
    let brokers = known.brokers.iter().map(|broker| {
        Json::of([
            ("id", Json::number(broker.node_id)),
            ("host", Json::text(broker.host.as_str())),
            ("port", Json::number(broker.port)),
            ("rack", broker.rack.as_deref().map_or(Json::Null, Json::text)),
        ])
    });
    let offsets = ends(client, &known.topics).await?;
    let topics = known.topics.iter().map(|topic| {
        let name = topic.name.as_deref().unwrap_or_default();
        let partitions = &topic.partitions;
        let behind = partitions
            .iter()
            .filter(|partition| partition.isr_nodes.len() < partition.replica_nodes.len());
        let range = TopicPartition::new(name, 0)..=TopicPartition::new(name, i32::MAX);
        let records = offsets.range(range).map(|(_, (start, end))| end - start);
        Json::of([
            ("name", Json::text(name)),
            ("internal", Json::Bool(topic.is_internal)),
            ("partitions", Json::number(partitions.len())),
            (
                "replicas",
                Json::number(partitions.first().map_or(0, |first| first.replica_nodes.len())),
            ),
            ("behind", Json::number(behind.count())),
            ("records", Json::number(records.sum::<i64>())),
        ])
    });
    Ok(Json::of([
        ("cluster", known.cluster_id.as_deref().map_or(Json::Null, Json::text)),
        ("brokers", Json::List(brokers.collect())),
        ("topics", Json::List(topics.collect())),
    ]))
}

/// Start and end offset of each partition that has a leader.
async fn ends(
    client: &mut Client,
    topics: &[MetadataResponseTopic],
) -> Result<BTreeMap<TopicPartition, (i64, i64)>, Failure> {
    let led = topics.iter().flat_map(|topic| {
        let led = topic.partitions.iter().filter(|partition| partition.leader_id >= 0);
        led.map(|partition| TopicPartition::new(topic.name.as_deref().unwrap_or_default(), partition.partition_index))
    });
    offsets(client, led.collect()).await
}

/// Start and end offset of each given partition. Partitions with an error are left out.
pub async fn offsets(
    client: &mut Client,
    partitions: BTreeSet<TopicPartition>,
) -> Result<BTreeMap<TopicPartition, (i64, i64)>, Failure> {
    let at = |time: i64| partitions.iter().map(|partition| (partition.clone(), time)).collect();
    let starts = client.offsets(&at(EARLIEST)).await?;
    let mut ends = client.offsets(&at(LATEST)).await?;
    let both = starts.into_iter().filter_map(|(partition, start)| {
        let end = ends.remove(&partition)?.ok()?;
        Some((partition, (start.ok()?, end)))
    });
    Ok(both.collect())
}

/// The partitions of one topic, with their replicas and offsets. Offsets that are not known are -1.
pub async fn topic(client: &mut Client, name: &str) -> Result<Json, Failure> {
    let known = client.topics("metadata", Some(&BTreeSet::from([name]))).await?;
    for topic in &known.topics {
        Failure::check(topic.error_code, None)?;
    }
    let offsets = ends(client, &known.topics).await?;
    let ids = |ids: &[i32]| Json::List(ids.iter().map(Json::number).collect());
    let mut partitions: Vec<_> = known.topics.iter().flat_map(|topic| &topic.partitions).collect();
    partitions.sort_by_key(|partition| partition.partition_index);
    let partitions = partitions.into_iter().map(|partition| {
        let found = offsets.get(&TopicPartition::new(name, partition.partition_index));
        let (start, end) = found.copied().unwrap_or((-1, -1));
        Json::of([
            ("index", Json::number(partition.partition_index)),
            ("leader", Json::number(partition.leader_id)),
            ("replicas", ids(&partition.replica_nodes)),
            ("isr", ids(&partition.isr_nodes)),
            ("start", Json::number(start)),
            ("end", Json::number(end)),
        ])
    });
    Ok(Json::List(partitions.collect()))
}

/// All groups with their committed offsets and their lag.
pub async fn groups(client: &mut Client) -> Result<Json, Failure> {
    let mut described = Vec::new();
    for (id, group) in client.groups(&[], &[]).await? {
        let committed = committed(client, &id).await?;
        let offsets = offsets(client, committed.keys().cloned().collect()).await?;
        let mut lag = 0;
        let partitions = committed.iter().map(|(partition, committed)| {
            let end = offsets.get(partition).map_or(-1, |(_, end)| *end);
            let left = (end - committed.offset).max(0);
            lag += left;
            Json::of([
                ("topic", Json::text(partition.topic.as_str())),
                ("partition", Json::number(partition.index)),
                ("offset", Json::number(committed.offset)),
                ("end", Json::number(end)),
                ("lag", Json::number(left)),
            ])
        });
        let partitions = Json::List(partitions.collect());
        described.push(Json::of([
            ("id", Json::text(id)),
            ("state", Json::text(group.group_state.as_str())),
            ("type", Json::text(group.group_type.as_str())),
            ("lag", Json::number(lag)),
            ("partitions", partitions),
        ]));
    }
    Ok(Json::List(described))
}
