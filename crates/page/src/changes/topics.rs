//! Creates, configures, grows, empties and deletes topics.

use crate::changes::TIMEOUT_MS;
use crate::cluster::Cluster;
use crate::http::Response;
use crate::topics::TOPIC_RESOURCE;
use crate::{Answer, invalid, required, short, to_json};
use ottla_client::client::To;
use ottla_client::client::failure::ClientError;
use ottla_messages::create_partitions_request::{CreatePartitionsRequest, CreatePartitionsTopic};
use ottla_messages::create_topics_request::{CreatableTopic, CreatableTopicConfig, CreateTopicsRequest};
use ottla_messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic};
use ottla_messages::delete_topics_request::{DeleteTopicState, DeleteTopicsRequest};
use ottla_messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use ottla_messages::metadata_response::MetadataResponseTopic;
use ottla_types::{ErrorCode, Offset, PartitionId, topics};
use serde::Deserialize;
use std::collections::BTreeMap;

/// In CreateTopics, this stands for the broker's default.
const DEFAULT: i16 = -1;
/// The operations of IncrementalAlterConfigs.
const SET: i8 = 0;
const DELETE: i8 = 1;

#[derive(Deserialize)]
pub struct NewTopic {
    topic: Option<String>,
    partitions: Option<i32>,
    replicas: Option<i16>,
    configs: Option<Vec<(String, String)>>,
}

pub async fn create(cluster: &mut Cluster, form: &NewTopic) -> Answer {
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
    let answer = cluster.client.ask("createTopics", To::Anyone, &request).await?;
    for topic in answer.topics {
        ClientError::check(topic.error_code, topic.error_message.as_deref())?;
    }
    to_json(&())
}

#[derive(Deserialize)]
pub struct NewConfigs {
    topic: Option<String>,
    /// A key without a value returns to its default.
    configs: Vec<(String, Option<String>)>,
    /// If true, they are only checked.
    preview: Option<bool>,
}

pub async fn configure(cluster: &mut Cluster, form: &NewConfigs) -> Answer {
    let configs = form.configs.iter().map(|(name, value)| {
        Ok(AlterableConfig {
            name: short(name)?.into(),
            config_operation: if value.is_some() { SET } else { DELETE },
            value: value.as_deref().map(short).transpose()?.map(Into::into),
        })
    });
    let request = IncrementalAlterConfigsRequest {
        resources: vec![AlterConfigsResource {
            resource_type: TOPIC_RESOURCE,
            resource_name: required("topic", &form.topic)?.into(),
            configs: configs.collect::<Result<_, Response>>()?,
        }],
        validate_only: form.preview == Some(true),
    };
    let answer = cluster
        .client
        .ask("incrementalAlterConfigs", To::Anyone, &request)
        .await?;
    for topic in answer.responses {
        ClientError::check(topic.error_code, topic.error_message.as_deref())?;
    }
    to_json(&())
}

#[derive(Deserialize)]
pub struct NewSize {
    topic: Option<String>,
    partitions: i32,
}

pub async fn grow(cluster: &mut Cluster, form: &NewSize) -> Answer {
    let request = CreatePartitionsRequest {
        topics: vec![CreatePartitionsTopic {
            name: required("topic", &form.topic)?.into(),
            count: form.partitions,
            assignments: None,
        }],
        timeout_ms: TIMEOUT_MS,
        validate_only: false,
    };
    let answer = cluster.client.ask("createPartitions", To::Anyone, &request).await?;
    for topic in answer.results {
        ClientError::check(topic.error_code, topic.error_message.as_deref())?;
    }
    to_json(&())
}

/// A topic as the viewer has seen it. Nothing else is deleted: no later topic of that name, and no later record.
#[derive(Deserialize)]
pub struct ShownTopic {
    topic: Option<String>,
    id: Option<String>,
    #[serde(default)]
    ends: BTreeMap<PartitionId, Offset>,
}

impl ShownTopic {
    async fn find(&self, cluster: &mut Cluster) -> Result<MetadataResponseTopic, Response> {
        let topic = cluster.topic(required("topic", &self.topic)?).await?;
        if topic.topic_id.to_string() != required("id", &self.id)? {
            return Err(Response::text(
                409,
                "The topic was deleted and created again. Nothing was changed.",
            ));
        }
        if topic.name.as_deref().is_some_and(topics::holds_own_state) {
            return Err(invalid("The cluster keeps its own state in this topic."));
        }
        Ok(topic)
    }
}

pub async fn empty(cluster: &mut Cluster, form: &ShownTopic) -> Answer {
    let topic = form.find(cluster).await?;
    let mut by_leader = BTreeMap::<_, Vec<_>>::new();
    for partition in &topic.partitions {
        let partition_index = partition.partition_index;
        let end = form
            .ends
            .get(&partition_index)
            .filter(|end| **end >= 0 && partition.leader_id >= 0);
        let offset = *end.ok_or_else(|| {
            invalid(format!(
                "Partition {partition_index} is new, or not available. Nothing was changed."
            ))
        })?;
        by_leader
            .entry(partition.leader_id)
            .or_default()
            .push(DeleteRecordsPartition {
                partition_index,
                offset,
                ..Default::default()
            });
    }
    for (leader, partitions) in by_leader {
        let request = DeleteRecordsRequest {
            topics: vec![DeleteRecordsTopic {
                name: topic.name.clone().unwrap_or_default(),
                ottla_mirror_source: None,
                partitions,
            }],
            timeout_ms: TIMEOUT_MS,
        };
        let answer = cluster.client.ask("deleteRecords", To::Node(leader), &request).await?;
        for partition in answer.topics.iter().flat_map(|topic| &topic.partitions) {
            let is_compacted = partition.error_code == ErrorCode::PolicyViolation.code();
            ClientError::check(
                partition.error_code,
                is_compacted.then_some("A topic can be emptied only if its cleanup.policy includes delete."),
            )?;
        }
    }
    to_json(&())
}

pub async fn delete(cluster: &mut Cluster, form: &ShownTopic) -> Answer {
    let topic_id = form.find(cluster).await?.topic_id;
    let request = DeleteTopicsRequest {
        topics: vec![DeleteTopicState { name: None, topic_id }],
        topic_names: Vec::new(),
        timeout_ms: TIMEOUT_MS,
    };
    let answer = cluster.client.ask("deleteTopics", To::Anyone, &request).await?;
    for topic in answer.responses {
        ClientError::check(topic.error_code, topic.error_message.as_deref())?;
    }
    to_json(&())
}
