//! The brokers with their disks, the controllers, and the leader of each partition.

use crate::cluster::{Cluster, name_of};
use crate::topics::Placement;
use crate::{Answer, Page};
use ottla_messages::describe_log_dirs_response::{DescribeLogDirsResult, UnhealthyReplica};
use ottla_messages::metadata_response::MetadataResponseTopic;
use ottla_types::NodeId;
use serde::Serialize;
use std::collections::BTreeSet;

#[derive(Serialize)]
struct BrokerList<'a> {
    brokers: Vec<Broker<'a>>,
    quorum: Option<Quorum>,
    topics: Vec<TopicPlacement<'a>>,
}

#[derive(Serialize)]
struct Broker<'a> {
    id: NodeId,
    address: String,
    rack: Option<&'a str>,
    fenced: bool,
    disks: Vec<Disk<'a>>,
    unhealthy: Vec<ReplicaHealth<'a>>,
    /// Bytes that the scrub has still to read.
    unverified: Option<i64>,
}

#[derive(Serialize)]
struct Disk<'a> {
    path: &'a str,
    online: bool,
    size: i64,
    total: Option<i64>,
    free: Option<i64>,
}

#[derive(Serialize)]
struct ReplicaHealth<'a> {
    name: String,
    health: &'a str,
    damaged: Vec<String>,
    remaining: i64,
    awaited: NodeId,
}

#[derive(Serialize)]
struct Quorum {
    active: Option<NodeId>,
    controllers: BTreeSet<NodeId>,
}

#[derive(Serialize)]
struct TopicPlacement<'a> {
    name: &'a str,
    internal: bool,
    partitions: Vec<Placement<'a>>,
}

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
        Broker {
            id: broker.broker_id,
            address: format!("{}:{}", broker.host, broker.port),
            rack: broker.rack.as_deref(),
            fenced: broker.is_fenced,
            disks: disks.map(disk).collect(),
            unhealthy: unhealthy.map(integrity).collect(),
            unverified,
        }
    });
    cluster.answer(BrokerList {
        brokers: brokers.collect(),
        quorum: cluster.may_describe.then(|| quorum(page)),
        topics: topics.iter().map(placement).collect(),
    })
}

fn disk(dir: &DescribeLogDirsResult) -> Disk<'_> {
    let replicas = dir.topics.iter().flat_map(|topic| &topic.partitions);
    let size = replicas.fold(0_i64, |size, replica| size.saturating_add(replica.partition_size));
    let known = |bytes: i64| (bytes >= 0).then_some(bytes);
    Disk {
        path: &dir.log_dir,
        online: dir.error_code == 0,
        size,
        total: known(dir.total_bytes),
        free: known(dir.usable_bytes),
    }
}

fn integrity(replica: &UnhealthyReplica) -> ReplicaHealth<'_> {
    let ranges = replica.damaged.iter();
    let ranges = ranges.map(|range| format!("{}-{}", range.first_offset, range.last_offset));
    ReplicaHealth {
        name: format!("{}-{}", replica.topic, replica.partition),
        health: &replica.health,
        damaged: ranges.collect(),
        remaining: replica.offsets_to_copy,
        awaited: replica.awaited_broker,
    }
}

/// The controllers, as this node knows them. DescribeQuorum needs the same permission, but would wait in vain just
/// when there is no active controller.
fn quorum(page: &Page) -> Quorum {
    let leader = page.node.active_controller();
    let image = page.node.image();
    let registered = image.controllers().map(|controller| controller.id);
    let controllers: BTreeSet<NodeId> = registered.chain(leader).collect();
    Quorum {
        active: leader,
        controllers,
    }
}

/// The leader, the replicas and the in-sync replicas of each partition.
fn placement(topic: &MetadataResponseTopic) -> TopicPlacement<'_> {
    TopicPlacement {
        name: name_of(topic),
        internal: topic.is_internal,
        partitions: topic.partitions.iter().map(Placement::of).collect(),
    }
}
