//! Builds the requests that several callers need. Nothing is sent here, so the parts of a broker use them, too.
//!
//! A caller that needs further fields sets them in the result: `FetchRequest { isolation_level: 1, ..fetch(…) }`.

use crate::client::coordinators::CoordinatorKey;
use crate::client::partitions::{TopicPartition, by_topic, indexes_by_topic};
use bytes::Bytes;
use compact_str::CompactString;
use ottla_decisions::auth::resource::{Operation, PatternType, Permission, ResourceType};
use ottla_messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use ottla_messages::create_partitions_request::{CreatePartitionsRequest, CreatePartitionsTopic};
use ottla_messages::create_topics_request::{CreatableTopic, CreatableTopicConfig, CreateTopicsRequest};
use ottla_messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic};
use ottla_messages::delete_topics_request::{DeleteTopicState, DeleteTopicsRequest};
use ottla_messages::describe_acls_request::DescribeAclsRequest;
use ottla_messages::describe_configs_request::{DescribeConfigsRequest, DescribeConfigsResource};
use ottla_messages::describe_groups_request::DescribeGroupsRequest;
use ottla_messages::describe_log_dirs_request::{DescribableLogDirTopic, DescribeLogDirsRequest};
use ottla_messages::describe_producers_request::{DescribeProducersRequest, TopicRequest};
use ottla_messages::describe_share_group_offsets_request::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup,
};
use ottla_messages::elect_leaders_request::{ElectLeadersRequest, TopicPartitions};
use ottla_messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use ottla_messages::find_coordinator_request::FindCoordinatorRequest;
use ottla_messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use ottla_messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};
use ottla_messages::metadata_request::{MetadataRequest, MetadataRequestTopic};
use ottla_messages::offset_fetch_request::{OffsetFetchRequest, OffsetFetchRequestGroup};
use ottla_messages::produce_request::{PartitionProduceData, ProduceRequest, TopicProduceData};
use ottla_messages::writer::Records;
use ottla_types::{LeaderEpoch, NodeId, Offset, PartitionId, Uuid};
use std::collections::BTreeMap;

/// The resource types of configs.
pub const TOPIC: i8 = 2;
pub const BROKER: i8 = 4;
/// The replica id of a request that does not come from a follower.
pub const CONSUMER: NodeId = -1;
/// In place of a leader epoch, this lets any leader answer.
pub const ANY_EPOCH: LeaderEpoch = -1;

/// A broker limits the size of its response.
pub const TOPICS_PER_REQUEST: usize = 1_000;

/// Asks for these topics, and creates none.
pub fn metadata(topics: impl IntoIterator<Item = impl Into<CompactString>>) -> MetadataRequest {
    let topics = topics.into_iter().map(|name| MetadataRequestTopic {
        name: Some(name.into()),
        topic_id: Uuid::ZERO,
    });
    MetadataRequest {
        topics: Some(topics.collect()),
        allow_auto_topic_creation: false,
        ..Default::default()
    }
}

/// -1 as the number of partitions or replicas stands for the cluster's default.
pub fn new_topic(
    name: impl Into<CompactString>,
    num_partitions: i32,
    replication_factor: i16,
    configs: impl IntoIterator<Item = (impl Into<CompactString>, impl Into<CompactString>)>,
) -> CreatableTopic {
    let configs = configs.into_iter().map(|(name, value)| CreatableTopicConfig {
        name: name.into(),
        value: Some(value.into()),
    });
    CreatableTopic {
        name: name.into(),
        num_partitions,
        replication_factor,
        assignments: Vec::new(),
        configs: configs.collect(),
    }
}

pub fn create_topic(topic: CreatableTopic, timeout_ms: i32) -> CreateTopicsRequest {
    CreateTopicsRequest {
        topics: vec![topic],
        timeout_ms,
        validate_only: false,
    }
}

/// Raises the number of partitions of each topic to its count. The controller chooses the replicas.
pub fn create_partitions<'a>(
    counts: impl IntoIterator<Item = (&'a str, i32)>,
    timeout_ms: i32,
) -> CreatePartitionsRequest {
    let topics = counts.into_iter().map(|(name, count)| CreatePartitionsTopic {
        name: name.into(),
        count,
        assignments: None,
    });
    CreatePartitionsRequest {
        topics: topics.collect(),
        timeout_ms,
        validate_only: false,
    }
}

pub fn delete_topics(
    names: impl IntoIterator<Item = impl Into<CompactString>>,
    timeout_ms: i32,
) -> DeleteTopicsRequest {
    let topic_names = Vec::from_iter(names.into_iter().map(Into::into));
    // The request has the names twice: `topics` is sent from version 6 on, `topic_names` before that.
    let topics = topic_names.iter().map(|name| DeleteTopicState {
        name: Some(name.clone()),
        topic_id: Uuid::ZERO,
    });
    DeleteTopicsRequest {
        topics: topics.collect(),
        topic_names,
        timeout_ms,
    }
}

/// Asks for some configs of these resources. Without keys, it asks for all.
pub fn describe_configs(
    resource_type: i8,
    names: impl IntoIterator<Item = impl ToString>,
    keys: &[&str],
) -> DescribeConfigsRequest {
    let resources = names.into_iter().map(|name| DescribeConfigsResource {
        resource_type,
        resource_name: name.to_string().into(),
        configuration_keys: (!keys.is_empty()).then(|| keys.iter().map(|key| (*key).into()).collect()),
    });
    DescribeConfigsRequest {
        resources: resources.collect(),
        ..Default::default()
    }
}

/// A part of `alter_configs`. A key without a value returns to its default. Other keys stay as they are.
pub fn config_change<'a>(
    resource_type: i8,
    name: impl ToString,
    values: impl IntoIterator<Item = (&'a str, Option<&'a str>)>,
) -> AlterConfigsResource {
    let configs = values.into_iter().map(|(key, value)| AlterableConfig {
        name: key.into(),
        // 0 sets the key, and 1 deletes it.
        config_operation: value.is_none().into(),
        value: Some(value.unwrap_or_default().into()),
    });
    AlterConfigsResource {
        resource_type,
        resource_name: name.to_string().into(),
        configs: configs.collect(),
    }
}

pub fn alter_configs(changes: impl Into<Vec<AlterConfigsResource>>) -> IncrementalAlterConfigsRequest {
    IncrementalAlterConfigsRequest {
        resources: changes.into(),
        validate_only: false,
    }
}

pub fn describe_all_acls() -> DescribeAclsRequest {
    DescribeAclsRequest {
        resource_type_filter: ResourceType::Any.code(),
        resource_name_filter: None,
        pattern_type_filter: PatternType::Any.code(),
        principal_filter: None,
        host_filter: None,
        operation: Operation::Any.code(),
        permission_type: Permission::Any.code(),
    }
}

/// Asks for the log dirs of a broker, with its replicas of these partitions.
pub fn describe_log_dirs<'a>(partitions: impl IntoIterator<Item = &'a TopicPartition>) -> DescribeLogDirsRequest {
    let topics = indexes_by_topic(partitions).map(|(topic, partitions)| DescribableLogDirTopic { topic, partitions });
    DescribeLogDirsRequest {
        topics: Some(topics.collect()),
        ottla_include_integrity: false,
    }
}

/// Asks for the log dirs of a broker, and for what Ottla adds about their health. `with_replicas` lists all replicas.
pub fn describe_disks(with_replicas: bool) -> DescribeLogDirsRequest {
    DescribeLogDirsRequest {
        topics: (!with_replicas).then(Vec::new),
        ottla_include_integrity: true,
    }
}

/// Elects the preferred leaders.
pub fn elect_leaders<'a>(partitions: impl IntoIterator<Item = &'a TopicPartition>) -> ElectLeadersRequest {
    let topics = indexes_by_topic(partitions).map(|(topic, partitions)| TopicPartitions { topic, partitions });
    ElectLeadersRequest {
        topic_partitions: Some(topics.collect()),
        ..Default::default()
    }
}

pub fn describe_producers<'a>(partitions: impl IntoIterator<Item = &'a TopicPartition>) -> DescribeProducersRequest {
    let topics = indexes_by_topic(partitions).map(|(name, partition_indexes)| TopicRequest {
        name,
        partition_indexes,
    });
    DescribeProducersRequest {
        topics: topics.collect(),
    }
}

/// Deletes the records before an offset in each of these partitions.
pub fn delete_records<'a>(
    partitions: impl IntoIterator<Item = (&'a TopicPartition, Offset)>,
    timeout_ms: i32,
) -> DeleteRecordsRequest {
    let partition = |(partition_index, offset)| DeleteRecordsPartition {
        partition_index,
        offset,
        ottla_accepted_loss: None,
    };
    let topics = by_topic(partitions)
        .into_iter()
        .map(|(name, partitions)| DeleteRecordsTopic {
            name: name.into(),
            ottla_mirror_source: None,
            partitions: partitions.into_iter().map(partition).collect(),
        });
    DeleteRecordsRequest {
        topics: topics.collect(),
        timeout_ms,
    }
}

/// Asks for the offset at a timestamp in each of these partitions.
pub fn list_offsets<'a>(partitions: impl IntoIterator<Item = (&'a TopicPartition, i64)>) -> ListOffsetsRequest {
    let partition = |(partition_index, timestamp)| ListOffsetsPartition {
        partition_index,
        current_leader_epoch: ANY_EPOCH,
        timestamp,
    };
    let topics = by_topic(partitions)
        .into_iter()
        .map(|(name, partitions)| ListOffsetsTopic {
            name: name.into(),
            partitions: partitions.into_iter().map(partition).collect(),
        });
    ListOffsetsRequest {
        replica_id: CONSUMER,
        topics: topics.collect(),
        timeout_ms: 30_000,
        ..Default::default()
    }
}

/// Like `list_offsets`, for partitions of one topic, each with the epoch that its leader must have.
pub fn list_offsets_of(
    topic: &str,
    partitions: impl IntoIterator<Item = (PartitionId, LeaderEpoch)>,
    timestamp: i64,
) -> ListOffsetsRequest {
    let partition = |(partition_index, current_leader_epoch)| ListOffsetsPartition {
        partition_index,
        current_leader_epoch,
        timestamp,
    };
    let topics = vec![ListOffsetsTopic {
        name: topic.into(),
        partitions: partitions.into_iter().map(partition).collect(),
    }];
    ListOffsetsRequest {
        replica_id: CONSUMER,
        topics,
        ..Default::default()
    }
}

/// A part of a Fetch request.
pub fn fetch_from(partition: PartitionId, fetch_offset: Offset, partition_max_bytes: i32) -> FetchPartition {
    FetchPartition {
        partition,
        fetch_offset,
        partition_max_bytes,
        ..Default::default()
    }
}

/// Fetches from one partition without waiting. The name is sent up to version 12, and the id from then on.
pub fn fetch(topic: &str, topic_id: Uuid, partition: FetchPartition) -> FetchRequest {
    let topics = vec![FetchTopic {
        topic: topic.into(),
        topic_id,
        partitions: vec![partition],
    }];
    FetchRequest {
        topics,
        ..Default::default()
    }
}

/// Appends to one partition with `acks=all`. The name is sent up to version 12, and the id from then on.
pub fn produce(topic: &str, topic_id: Uuid, index: PartitionId, batch: Bytes, timeout_ms: i32) -> ProduceRequest {
    let records = Some(Records::Bytes(batch));
    let topic_data = vec![TopicProduceData {
        name: topic.into(),
        topic_id,
        partition_data: vec![PartitionProduceData { index, records }],
    }];
    ProduceRequest {
        acks: -1,
        timeout_ms,
        topic_data,
        ..Default::default()
    }
}

pub fn find_coordinator(of: CoordinatorKey<'_>) -> FindCoordinatorRequest {
    let (key, key_type) = match of {
        CoordinatorKey::Group(id) => (id, 0),
        CoordinatorKey::Transactions(id) => (id, 1),
    };
    // From version 4 on, the key is in a list (KIP-699). Both forms are filled in, so that any version works.
    FindCoordinatorRequest {
        key: key.into(),
        key_type,
        coordinator_keys: vec![key.into()],
    }
}

pub fn describe_group(id: &str) -> DescribeGroupsRequest {
    DescribeGroupsRequest {
        groups: vec![id.into()],
        ..Default::default()
    }
}

/// Asks for all committed offsets of these groups, from version 8 on.
pub fn group_offsets(ids: impl IntoIterator<Item = impl Into<CompactString>>) -> OffsetFetchRequest {
    let groups = ids.into_iter().map(|id| OffsetFetchRequestGroup {
        group_id: id.into(),
        topics: None,
        ..Default::default()
    });
    OffsetFetchRequest {
        groups: groups.collect(),
        ..Default::default()
    }
}

/// Asks for all start offsets of these share groups.
pub fn share_group_offsets(
    ids: impl IntoIterator<Item = impl Into<CompactString>>,
) -> DescribeShareGroupOffsetsRequest {
    let groups = ids.into_iter().map(|id| DescribeShareGroupOffsetsRequestGroup {
        group_id: id.into(),
        topics: None,
    });
    DescribeShareGroupOffsetsRequest {
        groups: groups.collect(),
    }
}

pub fn alter_share_group_offsets(
    id: &str,
    offsets: &BTreeMap<TopicPartition, Offset>,
) -> AlterShareGroupOffsetsRequest {
    let partition = |(partition_index, &start_offset)| AlterShareGroupOffsetsRequestPartition {
        partition_index,
        start_offset,
    };
    let topics = by_topic(offsets)
        .into_iter()
        .map(|(name, partitions)| AlterShareGroupOffsetsRequestTopic {
            topic_name: name.into(),
            partitions: partitions.into_iter().map(partition).collect(),
        });
    AlterShareGroupOffsetsRequest {
        group_id: id.into(),
        topics: topics.collect(),
    }
}
