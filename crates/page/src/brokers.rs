//! The brokers with their disks, the controllers, and the leader of each partition.

use crate::Page;
use crate::cluster::{Cluster, name_of};
use crate::{Answer, optional};
use ottla_messages::describe_log_dirs_response::{DescribeLogDirsResult, UnhealthyReplica};
use ottla_messages::metadata_response::MetadataResponseTopic;
use ottla_text::json::Json;
use ottla_types::NodeId;
use std::collections::BTreeSet;

/// All brokers, also fenced ones. The page counts their leaders and replicas in `topics`.
pub async fn list(page: &Page, cluster: &mut Cluster) -> Answer {
    let brokers = cluster.client.cluster(true).await?.brokers;
    let serving = brokers.iter().filter(|broker| !broker.is_fenced);
    let dirs = cluster.log_dirs(serving.map(|broker| broker.broker_id).collect()).await;
    let topics = cluster.topics().await?;
    let visible: BTreeSet<&str> = topics.iter().map(name_of).collect();
    let brokers = brokers.iter().map(|broker| {
        let answer = dirs.get(&broker.broker_id);
        let disks = answer.iter().flat_map(|answer| &answer.results);
        let unhealthy = answer.iter().flat_map(|answer| &answer.ottla_unhealthy_replicas);
        let unhealthy = unhealthy.filter(|replica| visible.contains(replica.topic.as_str()));
        let unverified = answer.map(|answer| answer.ottla_scrub_remaining_bytes);
        Json::of([
            ("id", Json::number(broker.broker_id)),
            ("address", Json::text(format!("{}:{}", broker.host, broker.port))),
            ("rack", broker.rack.as_deref().map_or(Json::Null, Json::text)),
            ("fenced", Json::Bool(broker.is_fenced)),
            ("disks", Json::List(disks.map(disk).collect())),
            ("unhealthy", Json::List(unhealthy.map(integrity).collect())),
            ("unverified", optional(unverified)),
        ])
    });
    let quorum = if cluster.may_describe { quorum(page) } else { Json::Null };
    Ok(Json::of([
        ("brokers", Json::List(brokers.collect())),
        ("quorum", quorum),
        ("topics", Json::List(topics.iter().map(placement).collect())),
    ]))
}

fn disk(dir: &DescribeLogDirsResult) -> Json {
    let replicas = dir.topics.iter().flat_map(|topic| &topic.partitions);
    let size = replicas.fold(0_i64, |size, replica| size.saturating_add(replica.partition_size));
    let known = |bytes: i64| optional((bytes >= 0).then_some(bytes));
    Json::of([
        ("path", Json::text(dir.log_dir.as_str())),
        ("online", Json::Bool(dir.error_code == 0)),
        ("size", Json::number(size)),
        ("total", known(dir.total_bytes)),
        ("free", known(dir.usable_bytes)),
    ])
}

fn integrity(replica: &UnhealthyReplica) -> Json {
    let ranges = replica.damaged.iter();
    let ranges = ranges.map(|range| Json::text(format!("{}-{}", range.first_offset, range.last_offset)));
    Json::of([
        ("name", Json::text(format!("{}-{}", replica.topic, replica.partition))),
        ("health", Json::text(replica.health.as_str())),
        ("damaged", Json::List(ranges.collect())),
        ("remaining", Json::number(replica.offsets_to_copy)),
        ("awaited", Json::number(replica.awaited_broker)),
    ])
}

/// The controllers, as this node knows them. DescribeQuorum needs the same permission, but would wait in vain just
/// when there is no active controller.
fn quorum(page: &Page) -> Json {
    let leader = page.node.active_controller();
    let image = page.node.image();
    let registered = image.controllers().map(|controller| controller.id);
    let controllers: BTreeSet<NodeId> = registered.chain(leader).collect();
    Json::of([
        ("active", optional(leader.map(i64::from))),
        (
            "controllers",
            Json::List(controllers.iter().map(Json::number).collect()),
        ),
    ])
}

/// The leader, the replicas and the in-sync replicas of each partition.
fn placement(topic: &MetadataResponseTopic) -> Json {
    let ids = |ids: &[NodeId]| Json::List(ids.iter().map(Json::number).collect());
    let partitions = topic.partitions.iter().map(|partition| {
        Json::of([
            ("index", Json::number(partition.partition_index)),
            ("leader", Json::number(partition.leader_id)),
            ("replicas", ids(&partition.replica_nodes)),
            ("isr", ids(&partition.isr_nodes)),
        ])
    });
    Json::of([
        ("name", Json::text(name_of(topic))),
        ("internal", Json::Bool(topic.is_internal)),
        ("partitions", Json::List(partitions.collect())),
    ])
}
