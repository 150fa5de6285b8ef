//! Metadata (key 3, v0–13): brokers, topics, partitions and their leaders. Creates unknown topics if
//! `auto.create.topics.enable` and the request allow it.
//!
//! The response comes from one metadata image of this broker. It lists the unfenced brokers, or else itself, each with
//! its endpoint for the listener that the client uses, because that is the network in which the client is.

use crate::api_common::auto_topics::creatable;
use crate::services::{ControllerAccess, Metadata};
use crate::session::context::Context;
use compact_str::CompactString;
use ottla_decisions::auth::resource::{Operation, Resource};
use ottla_decisions::controller::check_topic_name;
use ottla_decisions::metadata::{Image, Partition, Topic};
use ottla_messages::metadata_request::MetadataRequest;
use ottla_messages::metadata_response::{
    MetadataResponse, MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use ottla_types::{ErrorCode, Uuid, topics};
use std::collections::BTreeSet;

pub async fn handle(
    cx: &Context,
    metadata: &Metadata,
    controller: &ControllerAccess,
    request: MetadataRequest,
) -> MetadataResponse {
    let version = cx.prefix.version;
    let image = metadata.image();
    let creator = request.allow_auto_topic_creation.then_some(controller);
    let (topics, mut denied) = match asked(version, &request) {
        Ok(asked) => answer_topics(cx, metadata, &image, &asked, creator).await,
        Err(topics) => {
            return MetadataResponse {
                topics,
                ..MetadataResponse::default()
            };
        }
    };
    let brokers = metadata
        .reachable_brokers(&cx.peer, &image)
        .map(|(broker, endpoint)| MetadataResponseBroker {
            node_id: broker.id,
            host: endpoint.host.clone(),
            port: endpoint.port.into(),
            rack: broker.rack.clone(),
        });
    let mut response = MetadataResponse {
        brokers: brokers.collect(),
        cluster_id: Some(metadata.cluster_id.clone()),
        controller_id: metadata.any_broker(&cx.peer, &image),
        topics,
        ..MetadataResponse::default()
    };
    if (8..=10).contains(&version) && request.include_cluster_authorized_operations {
        response.cluster_authorized_operations = if cx.allows(Operation::Describe, Resource::Cluster) {
            cx.allowed_operations(Resource::Cluster)
        } else {
            0
        };
    }
    if version >= 8 && request.include_topic_authorized_operations {
        let known = response
            .topics
            .iter_mut()
            .filter(|topic| topic.error_code != ErrorCode::UnknownTopicId.code());
        known.for_each(|topic| {
            let name = topic.name.as_deref().unwrap_or_default();
            topic.topic_authorized_operations = cx.allowed_operations(Resource::Topic(name));
        });
    }
    response.topics.append(&mut denied);
    response
}

/// Which topics a request is about.
enum RequestedTopics {
    All,
    Names(BTreeSet<CompactString>),
    Ids(BTreeSet<Uuid>),
}

/// Finds out which topics the client wants. A null list means all topics, and in v0 an empty one does, too. Topic ids
/// are allowed from v12 on; if there are any, names are ignored. The error has the topics for the response to an
/// invalid request.
fn asked(version: i16, request: &MetadataRequest) -> Result<RequestedTopics, Vec<MetadataResponseTopic>> {
    let Some(topics) = request
        .topics
        .as_ref()
        .filter(|topics| version > 0 || !topics.is_empty())
    else {
        return Ok(RequestedTopics::All);
    };
    let misused = topics
        .iter()
        .any(|topic| topic.name.is_none() || topic.topic_id != Uuid::ZERO);
    if version < 12 && misused {
        let refused = topics.iter().map(|topic| MetadataResponseTopic {
            error_code: ErrorCode::InvalidRequest.code(),
            name: Some(topic.name.clone().unwrap_or_default()),
            topic_id: topic.topic_id,
            ..MetadataResponseTopic::default()
        });
        return Err(refused.collect());
    }
    let ids: BTreeSet<Uuid> = topics
        .iter()
        .map(|topic| topic.topic_id)
        .filter(|id| *id != Uuid::ZERO)
        .collect();
    if !ids.is_empty() {
        Ok(RequestedTopics::Ids(ids))
    } else {
        Ok(RequestedTopics::Names(
            topics.iter().filter_map(|topic| topic.name.clone()).collect(),
        ))
    }
}

type Topics = Vec<MetadataResponseTopic>;

/// Describes topics, and returns the refused ones separately. For topics that the client may not see, the response does
/// not reveal whether they exist. `creator` is `None` if the client does not want missing topics to be created.
async fn answer_topics(
    cx: &Context,
    metadata: &Metadata,
    image: &Image,
    asked: &RequestedTopics,
    creator: Option<&ControllerAccess>,
) -> (Topics, Topics) {
    let mut denied = Vec::new();
    match asked {
        RequestedTopics::All => {
            let mut shown = Vec::new();
            for topic in image.topics() {
                if cx.would_allow(Operation::Describe, Resource::Topic(&topic.name)) {
                    shown.push(describe(cx, image, topic));
                }
            }
            (shown, denied)
        }
        RequestedTopics::Ids(ids) => answer_ids(cx, image, ids),
        RequestedTopics::Names(names) => {
            let mut answers = Vec::with_capacity(names.len());
            let mut missing = Vec::new();
            let creator = creator.filter(|_| metadata.config().auto_create_topics_enable());
            let creates = creator.is_some();
            let may_create_all = !creates || cx.would_allow(Operation::Create, Resource::Cluster);
            for name in names {
                if !cx.allows(Operation::Describe, Resource::Topic(name)) {
                    denied.push(MetadataResponseTopic {
                        is_internal: false,
                        ..unknown(name, ErrorCode::TopicAuthorizationFailed)
                    });
                    continue;
                }
                match image.topic(name) {
                    None if !may_create_all && !cx.allows(Operation::Create, Resource::Topic(name)) => {
                        denied.push(unknown(name, ErrorCode::TopicAuthorizationFailed));
                    }
                    Some(topic) => answers.push(describe(cx, image, topic)),
                    None => {
                        let valid = check_topic_name(name).is_ok();
                        let error = if valid {
                            ErrorCode::UnknownTopicOrPartition
                        } else {
                            ErrorCode::InvalidTopicException
                        };
                        answers.push(unknown(name, error));
                        missing.extend(valid.then(|| name.clone()));
                    }
                }
            }
            if let Some(controller) = creator
                && !missing.is_empty()
            {
                create(cx, metadata, controller, missing).await;
            }
            (answers, denied)
        }
    }
}

/// Like `answer_topics`, for topics that are named by id. These are never created.
fn answer_ids(cx: &Context, image: &Image, ids: &BTreeSet<Uuid>) -> (Topics, Topics) {
    let mut denied = Vec::new();
    let refused = |id: &Uuid, error: ErrorCode| MetadataResponseTopic {
        error_code: error.code(),
        name: None,
        topic_id: *id,
        ..MetadataResponseTopic::default()
    };
    let mut answers = Vec::with_capacity(ids.len());
    for id in ids {
        match image.topic_by_id(*id) {
            Some(topic) if !cx.allows(Operation::Describe, Resource::Topic(&topic.name)) => {
                denied.push(refused(id, ErrorCode::TopicAuthorizationFailed));
            }
            Some(topic) => answers.push(describe(cx, image, topic)),
            None => answers.push(refused(id, ErrorCode::UnknownTopicId)),
        }
    }
    (answers, denied)
}

/// Creates topics that the client has asked for. As in Kafka, the response still says that they are unknown, and the
/// client asks again. Unlike in Kafka, they exist by then.
async fn create(cx: &Context, metadata: &Metadata, controller: &ControllerAccess, names: Vec<CompactString>) {
    let config = metadata.config();
    let topics = names.into_iter().map(|name| creatable(&config, name));
    let results = controller.create_topics(cx, topics.collect()).await;
    let exists = |code| {
        matches!(
            ErrorCode::from_code(code),
            ErrorCode::None | ErrorCode::TopicAlreadyExists
        )
    };
    if !results.is_empty() && results.iter().all(|result| exists(result.error_code)) {
        cx.report.note_routine_error(ErrorCode::UnknownTopicOrPartition);
    }
}

fn unknown(name: &CompactString, error: ErrorCode) -> MetadataResponseTopic {
    MetadataResponseTopic {
        error_code: error.code(),
        name: Some(name.clone()),
        is_internal: topics::is_internal(name),
        ..MetadataResponseTopic::default()
    }
}

fn describe(cx: &Context, image: &Image, topic: &Topic) -> MetadataResponseTopic {
    let partitions = topic
        .partitions()
        .iter()
        .map(|partition| describe_partition(cx, image, partition));
    MetadataResponseTopic {
        name: Some(topic.name.clone()),
        topic_id: topic.id,
        is_internal: topics::is_internal(&topic.name),
        partitions: partitions.collect(),
        ..MetadataResponseTopic::default()
    }
}

/// One partition as this client sees it. A leader that is fenced, or has no endpoint for the client's listener, is
/// reported as -1 with an error.
fn describe_partition(cx: &Context, image: &Image, partition: &Partition) -> MetadataResponsePartition {
    let version = cx.prefix.version;
    let listener = &cx.peer.listener;
    // v0 lists only replicas that are alive, and reports an error if some are not.
    let shown = |ids: &[i32]| -> Vec<i32> {
        let alive = |id: &&i32| version > 0 || image.reachable(**id, listener).is_some();
        ids.iter().filter(alive).copied().collect()
    };
    let replica_nodes = shown(&partition.replicas);
    let isr_nodes = shown(&partition.isr);
    let some_missing = replica_nodes.len() < partition.replicas.len() || isr_nodes.len() < partition.isr.len();
    let leader = image.reachable(partition.leader, listener).map(|(broker, _)| broker.id);
    let error = match leader {
        None if image.broker(partition.leader).is_some() && version >= 6 => ErrorCode::ListenerNotFound,
        None => ErrorCode::LeaderNotAvailable,
        Some(_) if some_missing => ErrorCode::ReplicaNotAvailable,
        Some(_) => ErrorCode::None,
    };
    MetadataResponsePartition {
        error_code: error.code(),
        partition_index: partition.index,
        leader_id: leader.unwrap_or(-1),
        leader_epoch: partition.leader_epoch,
        replica_nodes,
        isr_nodes,
        offline_replicas: image.offline_replicas(partition, listener),
    }
}
