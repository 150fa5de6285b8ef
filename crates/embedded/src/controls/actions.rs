//! The calls under `/v1/actions`. Each returns once it is in effect on all brokers that serve.

use crate::controls::input::{Input, Refusal};
use crate::controls::{Answer, cluster, groups};
use crate::error::Error;
use crate::nodes::NodeAction;
use crate::nodes::{Nodes, TIMEOUT, retry};
use ottla_decisions::metadata::{Image, Partition, Topic};
use ottla_messages::alter_partition_reassignments_request::{
    AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
};
use ottla_messages::describe_groups_request::DescribeGroupsRequest;
use ottla_messages::describe_transactions_request::DescribeTransactionsRequest;
use ottla_messages::elect_leaders_request::{ElectLeadersRequest, TopicPartitions};
use ottla_messages::find_coordinator_request::FindCoordinatorRequest;
use ottla_messages::init_producer_id_request::InitProducerIdRequest;
use ottla_messages::{Message, Request};
use ottla_node::coordinator::partition_of;
use ottla_text::json::Json;
use ottla_types::topics::{CONSUMER_OFFSETS, TRANSACTION_STATE};
use ottla_types::{ErrorCode, NodeId, PartitionId};
use std::sync::Arc;

const NAMES: &str =
    "move-leader, move-coordinator, evict-member, fence-producer, compact, kill, restart, pause, resume, isolate, heal";

/// The group or transactional id whose coordinator is needed.
#[derive(Clone, Copy)]
pub enum Key<'a> {
    Group(&'a str),
    TransactionalId(&'a str),
}

pub async fn act(nodes: &Nodes, name: &str, input: &Input) -> Answer {
    let action = match name {
        "move-leader" => return move_leader(nodes, input.only(&["topic", "partition", "to"])?).await,
        "move-coordinator" => return move_coordinator(nodes, input.only(&["group", "transactional_id", "to"])?).await,
        "evict-member" => return groups::evict_members(nodes, input.only(&["group", "member_id", "client_id"])?).await,
        "fence-producer" => {
            return fence(
                nodes,
                input.only(&["transactional_id"])?.required_text("transactional_id")?,
            )
            .await;
        }
        "compact" => return compact(nodes, input.only(&["topic", "partition"])?).await,
        "kill" => NodeAction::Kill,
        "restart" => NodeAction::Restart,
        "pause" => NodeAction::Pause,
        "resume" => NodeAction::Resume,
        "isolate" => NodeAction::Isolate,
        "heal" => NodeAction::Heal,
        _ => {
            return Err(Refusal::new(
                404,
                format!("There is no action {name}. The actions are: {NAMES}"),
            ));
        }
    };
    let node = input
        .only(&["node"])?
        .number("node", 0..=NodeId::MAX)?
        .ok_or_else(|| input.missing("node"))?;
    nodes.act(node, action).await?;
    nodes.finish(node, action).await?;
    Ok(cluster(nodes))
}

/// Waits until a topic exists, and each partition has a leader and a certain number of in-sync replicas.
pub async fn wait_for_topic(nodes: &Nodes, name: &str, input: &Input) -> Answer {
    let count = input
        .only(&["isr", "wait_ms"])?
        .number("isr", 1..=nodes.broker_ids().len())?;
    let is_met = |image: &Image| {
        let is_met = |partition: &Arc<Partition>| {
            count.is_none_or(|count| partition.has_leader() && partition.isr.len() == count)
        };
        image
            .topic(name)
            .is_some_and(|topic| topic.partitions().iter().all(is_met))
    };
    let attempt = || async {
        Ok(nodes
            .images()
            .await
            .iter()
            .all(|(_, image)| is_met(image))
            .then_some(()))
    };
    match (retry(input.wait()?, attempt).await?, topic(nodes, name).await) {
        (None, Ok(topic)) if count.is_some() => {
            Err(Refusal::new(408, format!("The topic {name} is not as expected")).with("topic", topic))
        }
        (_, topic) => Ok(topic?),
    }
}

/// The leaders and replicas of a topic's partitions.
async fn topic(nodes: &Nodes, name: &str) -> Result<Json, Error> {
    let numbers = |ids: &[NodeId]| ids.iter().map(Json::number).collect();
    let topic = find_topic(nodes, name).await?;
    let partitions = topic.partitions().iter().map(|partition| {
        Json::of([
            ("partition", Json::number(partition.index)),
            (
                "leader",
                partition.has_leader().then(|| Json::number(partition.leader)).into(),
            ),
            ("replicas", numbers(&partition.replicas)),
            ("isr", numbers(&partition.isr)),
        ])
    });
    Ok(Json::of([("topic", name.into()), ("partitions", partitions.collect())]))
}

async fn find_topic(nodes: &Nodes, name: &str) -> Result<Arc<Topic>, Error> {
    let found = nodes.image().await?.1.topic(name).cloned();
    found.ok_or_else(|| Error::NotFound(format!("There is no topic {name}")))
}

/// The partition that the input names, or all.
async fn find_partitions<'a>(nodes: &Nodes, input: &'a Input) -> Result<(&'a str, Vec<Arc<Partition>>), Refusal> {
    let (name, index) = (
        input.required_text("topic")?,
        input.number("partition", 0..=PartitionId::MAX)?,
    );
    let topic = find_topic(nodes, name).await?;
    let Some(index) = index else {
        return Ok((name, topic.partitions().iter().cloned().collect()));
    };
    let partition = topic
        .partition(index)
        .ok_or_else(|| Error::NotFound(format!("{name} has no partition {index}")))?;
    Ok((name, vec![partition.clone()]))
}

async fn move_leader(nodes: &Nodes, input: &Input) -> Answer {
    let (name, partitions) = find_partitions(nodes, input).await?;
    move_leaders(nodes, name, &partitions, input.number("to", 0..=NodeId::MAX)?).await?;
    Ok(topic(nodes, name).await?)
}

async fn move_coordinator(nodes: &Nodes, input: &Input) -> Answer {
    let (key, name, topic) = match (input.text("group")?, input.text("transactional_id")?) {
        (Some(group), None) => (Key::Group(group), group, CONSUMER_OFFSETS),
        (None, Some(id)) => (Key::TransactionalId(id), id, TRANSACTION_STATE),
        _ => return Err(input.invalid("group", "or transactional_id is needed, but not both")),
    };
    let to = input.number("to", 0..=NodeId::MAX)?;
    // This creates the internal topic if necessary.
    let from = until_loaded(nodes, key).await?;
    let found = find_topic(nodes, topic).await?;
    let index = partition_of(name, found.partitions().len() as i32);
    move_leaders(
        nodes,
        topic,
        &Vec::from_iter(index.and_then(|index| found.partition(index)).cloned()),
        to,
    )
    .await?;
    Ok(Json::of([
        ("from", Json::number(from)),
        ("to", Json::number(until_loaded(nodes, key).await?)),
    ]))
}

/// Makes a broker the preferred replica and lets it be elected, as an administrator would. So it stays the leader. A broker
/// without a replica takes over that of the leader.
async fn move_leaders(
    nodes: &Nodes,
    topic: &str,
    partitions: &[Arc<Partition>],
    to: Option<NodeId>,
) -> Result<(), Error> {
    let brokers = Vec::from_iter(nodes.images().await.into_iter().map(|(id, _)| id));
    let plans = partitions
        .iter()
        .map(|partition| Ok((partition.index, new_replicas(partition, &brokers, to)?)));
    let plans = plans.collect::<Result<Vec<_>, Error>>()?;
    let reassigned = plans.iter().map(|(index, replicas)| ReassignablePartition {
        partition_index: *index,
        replicas: Some(replicas.clone()),
    });
    let topics = vec![ReassignableTopic {
        name: topic.into(),
        partitions: reassigned.collect(),
    }];
    let response = nodes
        .ask_controller(AlterPartitionReassignmentsRequest {
            topics,
            ..Default::default()
        })
        .await;
    if let Some(code) = response
        .ok_or_else(|| Error::Conflict("No controller answers".into()))?
        .first_error()
    {
        return Err(Error::Conflict(format!(
            "The controller refuses the move: {}",
            ErrorCode::from_code(code).text()
        )));
    }
    let all = |image: &Image, is_done: fn(&Partition, &[NodeId]) -> bool| {
        let find = |index| image.topic(topic)?.partition(index);
        plans
            .iter()
            .all(|(index, replicas)| find(*index).is_some_and(|partition| is_done(partition, replicas)))
    };
    let is_in_sync = |partition: &Partition, replicas: &[NodeId]| {
        partition.replicas == replicas && partition.isr.contains(&replicas[0])
    };
    nodes
        .until_all("the new leader to be in sync", |image| all(image, is_in_sync))
        .await?;
    let elected = TopicPartitions {
        topic: topic.into(),
        partitions: plans.iter().map(|(index, _)| *index).collect(),
    };
    nodes
        .ask_controller(ElectLeadersRequest {
            topic_partitions: Some(vec![elected]),
            ..Default::default()
        })
        .await;
    nodes
        .until_all("the election", |image| {
            all(image, |partition, replicas| partition.leader == replicas[0])
        })
        .await
}

/// The replicas with the new leader first. Without `to`, that is the next one in sync, or else any other of the `brokers`.
fn new_replicas(partition: &Partition, brokers: &[NodeId], to: Option<NodeId>) -> Result<Vec<NodeId>, Error> {
    let in_sync = partition.replicas.iter().filter(|id| partition.isr.contains(id));
    let mut candidates = in_sync
        .chain(brokers)
        .filter(|id| **id != partition.leader && brokers.contains(id));
    let leader = match to {
        Some(to) if brokers.contains(&to) => to,
        Some(to) => {
            return Err(Error::Conflict(format!(
                "Node {to} is not among the brokers that serve: {brokers:?}"
            )));
        }
        None => *candidates.next().ok_or_else(|| {
            let hint = "Start several, or add a rule with the error NOT_LEADER_OR_FOLLOWER or NOT_COORDINATOR";
            Error::Conflict(format!("There is no other broker to move to. {hint}"))
        })?,
    };
    let replaced = if partition.replicas.contains(&leader) {
        leader
    } else {
        partition.preferred_leader()
    };
    let mut others = Vec::from_iter(partition.replicas.iter().copied().filter(|id| *id != replaced));
    // The old leader comes last, so that repeated moves visit all replicas.
    others.sort_by_key(|id| *id == partition.leader);
    Ok([leader].into_iter().chain(others).collect())
}

/// Does what a new producer with this id does: aborts the open transaction, and raises the epoch.
async fn fence(nodes: &Nodes, id: &str) -> Answer {
    let key = Key::TransactionalId(id);
    let (_, described) = ask_coordinator(
        nodes,
        key,
        DescribeTransactionsRequest {
            transactional_ids: vec![id.into()],
        },
    )
    .await?;
    let known = described
        .transaction_states
        .first()
        .filter(|state| state.error_code == 0);
    let known = known.ok_or_else(|| Error::NotFound(format!("No producer has used the transactional id {id}")))?;
    let request = InitProducerIdRequest {
        transactional_id: Some(id.into()),
        transaction_timeout_ms: known.transaction_timeout_ms,
        ..Default::default()
    };
    let (_, fenced) = ask_coordinator(nodes, key, request).await?;
    if let Some(code) = fenced.first_error() {
        return Err(Refusal::new(
            409,
            format!("The coordinator refuses: {}", ErrorCode::from_code(code).text()),
        ));
    }
    Ok(Json::of([
        ("producer_id", Json::number(fenced.producer_id)),
        ("producer_epoch", Json::number(fenced.producer_epoch)),
    ]))
}

async fn compact(nodes: &Nodes, input: &Input) -> Answer {
    let (name, partitions) = find_partitions(nodes, input).await?;
    for broker in nodes.broker_ids() {
        let (name, indexes) = (
            name.to_owned(),
            partitions.iter().map(|partition| partition.index).collect(),
        );
        let compacted = nodes.run(broker, |node| node.compact(name, indexes)).await;
        compacted
            .unwrap_or(Ok(()))
            .map_err(|reason| Error::Conflict(format!("Cannot compact: {reason}")))?;
    }
    Ok(topic(nodes, name).await?)
}

/// Returns the coordinator once it answers.
async fn until_loaded(nodes: &Nodes, key: Key<'_>) -> Result<NodeId, Error> {
    Ok(match key {
        Key::Group(id) => {
            ask_coordinator(
                nodes,
                key,
                DescribeGroupsRequest {
                    groups: vec![id.into()],
                    ..Default::default()
                },
            )
            .await?
            .0
        }
        Key::TransactionalId(id) => {
            ask_coordinator(
                nodes,
                key,
                DescribeTransactionsRequest {
                    transactional_ids: vec![id.into()],
                },
            )
            .await?
            .0
        }
    })
}

/// Repeats a request while the coordinator moves, loads or is busy. Returns the coordinator and its response.
async fn ask_coordinator<Q: Request + Clone>(
    nodes: &Nodes,
    key: Key<'_>,
    request: Q,
) -> Result<(NodeId, Q::Answer), Error> {
    use ErrorCode::{ConcurrentTransactions, CoordinatorLoadInProgress, CoordinatorNotAvailable, NotCoordinator};
    let attempt = || async {
        let Some(coordinator) = coordinator(nodes, key).await else {
            return Ok(None);
        };
        let response = nodes.ask(coordinator, request.clone()).await.filter(|response| {
            let error = response.first_error().map(ErrorCode::from_code);
            !matches!(
                error,
                Some(ConcurrentTransactions | CoordinatorLoadInProgress | CoordinatorNotAvailable | NotCoordinator)
            )
        });
        Ok(response.map(|response| (coordinator, response)))
    };
    retry(TIMEOUT, attempt)
        .await?
        .ok_or_else(|| Error::Timeout("The coordinator is not available".into()))
}

pub async fn coordinator(nodes: &Nodes, key: Key<'_>) -> Option<NodeId> {
    let (key_type, key) = match key {
        Key::Group(id) => (0, id),
        Key::TransactionalId(id) => (1, id),
    };
    let request = FindCoordinatorRequest {
        key_type,
        coordinator_keys: vec![key.into()],
        ..Default::default()
    };
    let response = nodes.ask(nodes.image().await.ok()?.0, request).await?;
    response
        .coordinators
        .first()
        .filter(|found| found.error_code == 0)
        .map(|found| found.node_id)
}
