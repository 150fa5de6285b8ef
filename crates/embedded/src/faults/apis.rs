//! The APIs of clients: what each request names, and where Kafka puts an error in its response.
//!
//! Most APIs have one of three shapes, and a macro for each: they fail as a whole, by name, or by partition. Those with
//! sessions or several layouts are in `reading.rs`.

mod reading;

use crate::faults::request::{Api, Faultable, Field, Filter, Target};
use compact_str::CompactString;
use ottla_messages::Failing;
use ottla_messages::*;
use ottla_node::broker::Intercepted;
use ottla_types::{ErrorCode, Uuid};

macro_rules! apis {
    ($($module:ident::$request:ident,)*) => {
        $(use $module::$request;)*
        pub static APIS: &[Api] = &[$(Api::of::<$request>(stringify!($request)),)*];
    };
}

apis! {
    add_offsets_to_txn_request::AddOffsetsToTxnRequest,
    add_partitions_to_txn_request::AddPartitionsToTxnRequest,
    alter_client_quotas_request::AlterClientQuotasRequest,
    alter_configs_request::AlterConfigsRequest,
    alter_partition_reassignments_request::AlterPartitionReassignmentsRequest,
    alter_replica_log_dirs_request::AlterReplicaLogDirsRequest,
    alter_share_group_offsets_request::AlterShareGroupOffsetsRequest,
    alter_user_scram_credentials_request::AlterUserScramCredentialsRequest,
    api_versions_request::ApiVersionsRequest,
    consumer_group_describe_request::ConsumerGroupDescribeRequest,
    consumer_group_heartbeat_request::ConsumerGroupHeartbeatRequest,
    create_acls_request::CreateAclsRequest,
    create_partitions_request::CreatePartitionsRequest,
    create_topics_request::CreateTopicsRequest,
    delete_acls_request::DeleteAclsRequest,
    delete_groups_request::DeleteGroupsRequest,
    delete_records_request::DeleteRecordsRequest,
    delete_share_group_offsets_request::DeleteShareGroupOffsetsRequest,
    delete_topics_request::DeleteTopicsRequest,
    describe_acls_request::DescribeAclsRequest,
    describe_client_quotas_request::DescribeClientQuotasRequest,
    describe_cluster_request::DescribeClusterRequest,
    describe_configs_request::DescribeConfigsRequest,
    describe_groups_request::DescribeGroupsRequest,
    describe_log_dirs_request::DescribeLogDirsRequest,
    describe_producers_request::DescribeProducersRequest,
    describe_quorum_request::DescribeQuorumRequest,
    describe_share_group_offsets_request::DescribeShareGroupOffsetsRequest,
    describe_topic_partitions_request::DescribeTopicPartitionsRequest,
    describe_transactions_request::DescribeTransactionsRequest,
    describe_user_scram_credentials_request::DescribeUserScramCredentialsRequest,
    elect_leaders_request::ElectLeadersRequest,
    end_txn_request::EndTxnRequest,
    fetch_request::FetchRequest,
    find_coordinator_request::FindCoordinatorRequest,
    heartbeat_request::HeartbeatRequest,
    incremental_alter_configs_request::IncrementalAlterConfigsRequest,
    init_producer_id_request::InitProducerIdRequest,
    join_group_request::JoinGroupRequest,
    leave_group_request::LeaveGroupRequest,
    list_config_resources_request::ListConfigResourcesRequest,
    list_groups_request::ListGroupsRequest,
    list_offsets_request::ListOffsetsRequest,
    list_partition_reassignments_request::ListPartitionReassignmentsRequest,
    list_transactions_request::ListTransactionsRequest,
    metadata_request::MetadataRequest,
    offset_commit_request::OffsetCommitRequest,
    offset_delete_request::OffsetDeleteRequest,
    offset_fetch_request::OffsetFetchRequest,
    offset_for_leader_epoch_request::OffsetForLeaderEpochRequest,
    produce_request::ProduceRequest,
    share_acknowledge_request::ShareAcknowledgeRequest,
    share_fetch_request::ShareFetchRequest,
    share_group_describe_request::ShareGroupDescribeRequest,
    share_group_heartbeat_request::ShareGroupHeartbeatRequest,
    streams_group_describe_request::StreamsGroupDescribeRequest,
    streams_group_heartbeat_request::StreamsGroupHeartbeatRequest,
    sync_group_request::SyncGroupRequest,
    txn_offset_commit_request::TxnOffsetCommitRequest,
    update_features_request::UpdateFeaturesRequest,
}

macro_rules! field {
    (topic) => {
        Field::Topic
    };
    (group) => {
        Field::Group
    };
    (transactional_id) => {
        Field::TransactionalId
    };
}

/// For requests that only get delays, holds and disconnects.
macro_rules! without_errors {
    ($($request:ident)*) => {$(
        impl Faultable for $request {
            const TAKES_ERRORS: bool = false;

            fn remove(&mut self, _: Filter<'_>) {}

            fn fail(&self, _: &mut Self::Answer, _: &Target, _: ErrorCode, _: i16) {}
        }
    )*};
}

without_errors! {
    CreateAclsRequest DeleteAclsRequest AlterClientQuotasRequest AlterUserScramCredentialsRequest AlterReplicaLogDirsRequest
    DescribeQuorumRequest
}

/// For requests that fail as a whole. The parentheses map fields of `Target` to those of the request.
macro_rules! whole {
    ($($request:ident($($field:ident: $from:ident),*) $({ $($extra:item)* })?;)*) => {$(
        impl Faultable for $request {
            const FIELDS: &'static [Field] = &[$(field!($field)),*];

            fn remove(&mut self, is_selected: Filter<'_>) {
                is_selected(Target { $($field: self.$from.clone().into(),)* ..Target::default() });
            }

            fn fail(&self, response: &mut Self::Answer, _: &Target, error: ErrorCode, _: i16) {
                *response = Failing::failed(error.code());
            }

            $($($extra)*)?
        }
    )*};
}

macro_rules! sent_by_member {
    () => {
        fn member(&self) -> Option<(CompactString, CompactString)> {
            Some((self.group_id.clone(), self.member_id.clone()))
        }
    };
}

whole! {
    JoinGroupRequest(group: group_id) { sent_by_member!(); };
    SyncGroupRequest(group: group_id) { sent_by_member!(); };
    HeartbeatRequest(group: group_id) { sent_by_member!(); };
    LeaveGroupRequest(group: group_id);
    ConsumerGroupHeartbeatRequest(group: group_id) { sent_by_member!(); };
    ShareGroupHeartbeatRequest(group: group_id) { sent_by_member!(); };
    StreamsGroupHeartbeatRequest(group: group_id) { sent_by_member!(); };
    OffsetDeleteRequest(group: group_id);
    AlterShareGroupOffsetsRequest(group: group_id);
    DeleteShareGroupOffsetsRequest(group: group_id);
    InitProducerIdRequest(transactional_id: transactional_id);
    AddOffsetsToTxnRequest(transactional_id: transactional_id, group: group_id);
    EndTxnRequest(transactional_id: transactional_id);
    ApiVersionsRequest();
    ListGroupsRequest();
    ListTransactionsRequest();
    DescribeClusterRequest();
    DescribeLogDirsRequest();
    DescribeAclsRequest();
    DescribeClientQuotasRequest();
    DescribeUserScramCredentialsRequest();
    ListConfigResourcesRequest();
    ListPartitionReassignmentsRequest();
    ElectLeadersRequest();
    UpdateFeaturesRequest();
}

/// For requests with a list of names: the field of `Target`, the list and the name in its items, and the same for the
/// response.
macro_rules! by_name {
    ($($request:ident $field:ident: $list:ident[$($name:ident)?] => $rows:ident[$row_name:ident];)*) => {$(
        impl Faultable for $request {
            const FIELDS: &'static [Field] = &[field!($field)];

            fn remove(&mut self, is_selected: Filter<'_>) {
                self.$list.retain(|item| !is_selected(Target { $field: Some(item$(.$name)?.clone()), ..Target::default() }));
            }

            fn fail(&self, response: &mut Self::Answer, target: &Target, error: ErrorCode, _: i16) {
                let row = empty_row(&mut response.$rows, |row| target.$field == row.$row_name.clone().into());
                (row.$row_name, row.error_code) = (name(&target.$field), error.code());
            }
        }
    )*};
}

by_name! {
    CreateTopicsRequest topic: topics[name] => topics[name];
    CreatePartitionsRequest topic: topics[name] => results[name];
    DescribeTopicPartitionsRequest topic: topics[name] => topics[name];
    DescribeGroupsRequest group: groups[] => groups[group_id];
    ConsumerGroupDescribeRequest group: group_ids[] => groups[group_id];
    ShareGroupDescribeRequest group: group_ids[] => groups[group_id];
    StreamsGroupDescribeRequest group: group_ids[] => groups[group_id];
    DescribeShareGroupOffsetsRequest group: groups[group_id] => groups[group_id];
    DeleteGroupsRequest group: groups_names[] => results[group_id];
    DescribeTransactionsRequest transactional_id: transactional_ids[] => transaction_states[transactional_id];
}

/// For requests with topics and their partitions: each list with the fields that identify its items, and the same for
/// the response. Then follow the field for the error, and those that have another value than their default with it.
macro_rules! by_partition {
    ($($request:ident($($field:ident: $from:ident),*)
        $topics:ident[$name:ident $(, $id:ident)?].$partitions:ident[$($index:ident)?]
        => $topic_rows:ident.$rows:ident[$row_index:ident] $error:ident $(, $other:ident = $value:expr)*
        $(=> { $($extra:item)* })?;
    )*) => {$(
        impl Faultable for $request {
            const FIELDS: &'static [Field] = &[Field::Topic, Field::Partition, $(field!($field)),*];

            fn remove(&mut self, is_selected: Filter<'_>) {
                let whole = Target { $($field: self.$from.clone().into(),)* ..Target::default() };
                self.$topics.retain_mut(|topic| {
                    let of_topic = Target { topic: Some(topic.$name.clone()), $(topic_id: topic.$id,)? ..whole.clone() };
                    topic.$partitions.retain(|item| !is_selected(of_topic.at((*item)$(.$index)?)));
                    !topic.$partitions.is_empty()
                });
            }

            fn fail(&self, response: &mut Self::Answer, target: &Target, error: ErrorCode, _: i16) {
                let topic = row(&mut response.$topic_rows, |row| target.is_topic(Some(row.$name.clone()), [$(row.$id,)? Uuid::ZERO][0]));
                topic.$name = name(&target.topic);
                $(topic.$id = target.topic_id;)?
                let row = empty_row(&mut topic.$rows, |row| Some(row.$row_index) == target.partition);
                (row.$row_index, row.$error) = (target.partition.unwrap_or_default(), error.code());
                $(row.$other = $value;)*
            }

            $($($extra)*)?
        }
    )*};
}

by_partition! {
    ProduceRequest(transactional_id: transactional_id) topic_data[name, topic_id].partition_data[index]
        => responses.partition_responses[index] error_code, base_offset = -1
        => {
            fn has_response(&self) -> bool {
                self.acks != 0
            }

            fn note_refused(&self, is_hit: Filter<'_>, error: ErrorCode, to: &Intercepted) {
                let transactional_id = self.transactional_id.clone();
                for topic in &self.topic_data {
                    let of_topic = Target { transactional_id: transactional_id.clone(), ..Target::of_topic(&topic.name, topic.topic_id) };
                    let refused = topic.partition_data.iter().filter(|batch| is_hit(of_topic.at(batch.index)));
                    refused.for_each(|batch| to.note_refused(topic, batch, error));
                }
            }
        };
    ListOffsetsRequest() topics[name].partitions[partition_index] => topics.partitions[partition_index] error_code;
    OffsetForLeaderEpochRequest() topics[topic].partitions[partition] => topics.partitions[partition] error_code;
    OffsetCommitRequest(group: group_id) topics[name, topic_id].partitions[partition_index]
        => topics.partitions[partition_index] error_code => { sent_by_member!(); };
    TxnOffsetCommitRequest(group: group_id, transactional_id: transactional_id) topics[name, topic_id].partitions[partition_index]
        => topics.partitions[partition_index] error_code => { sent_by_member!(); };
    AddPartitionsToTxnRequest(transactional_id: v3_and_below_transactional_id) v3_and_below_topics[name].partitions[]
        => results_by_topic_v3_and_below.results_by_partition[partition_index] partition_error_code;
    DeleteRecordsRequest() topics[name].partitions[partition_index] => topics.partitions[partition_index] error_code, low_watermark = -1;
    DescribeProducersRequest() topics[name].partition_indexes[] => topics.partitions[partition_index] error_code;
    AlterPartitionReassignmentsRequest() topics[name].partitions[partition_index] => responses.partitions[partition_index] error_code;
}

/// The types of resources that have configs.
const TOPIC: i8 = 2;
const GROUP: i8 = 32;

/// For requests about configs. Their resources may also be brokers, which only a rule without a topic and a group
/// matches.
macro_rules! by_resource {
    ($($request:ident => $rows:ident;)*) => {$(
        impl Faultable for $request {
            const FIELDS: &'static [Field] = &[Field::Topic, Field::Group];

            fn remove(&mut self, is_selected: Filter<'_>) {
                self.resources.retain(|item| !is_selected(resource(item.resource_type, &item.resource_name)));
            }

            fn fail(&self, response: &mut Self::Answer, target: &Target, error: ErrorCode, _: i16) {
                for item in &self.resources {
                    let kind = item.resource_type;
                    let name = &item.resource_name;
                    let own = resource(item.resource_type, &item.resource_name);
                    if (&own.topic, &own.group) == (&target.topic, &target.group) {
                        let row = empty_row(&mut response.$rows, |row| (row.resource_type, &row.resource_name) == (kind, name));
                        (row.resource_type, row.resource_name) = (kind, name.clone());
                        (row.error_code, row.error_message) = (error.code(), Some(error.text().into()));
                    }
                }
            }
        }
    )*};
}

by_resource! {
    DescribeConfigsRequest => results;
    AlterConfigsRequest => responses;
    IncrementalAlterConfigsRequest => responses;
}

fn resource(kind: i8, name: &CompactString) -> Target {
    let name_of = |wanted| (kind == wanted).then(|| name.clone());
    Target {
        topic: name_of(TOPIC),
        group: name_of(GROUP),
        ..Target::default()
    }
}

impl Faultable for DeleteTopicsRequest {
    const FIELDS: &'static [Field] = &[Field::Topic];

    fn remove(&mut self, is_selected: Filter<'_>) {
        self.topic_names
            .retain(|name| !is_selected(Target::of_topic(name, Uuid::ZERO)));
        self.topics
            .retain(|topic| !is_selected(Target::of_topic(&name(&topic.name), topic.topic_id)));
    }

    fn fail(&self, response: &mut Self::Answer, target: &Target, error: ErrorCode, _: i16) {
        let row = empty_row(&mut response.responses, |row| {
            target.is_topic(row.name.clone(), row.topic_id)
        });
        (row.name, row.topic_id, row.error_code) = (target.topic.clone(), target.topic_id, error.code());
    }
}

impl Target {
    fn of_topic(name: &CompactString, topic_id: Uuid) -> Target {
        Target {
            topic: Some(name.clone()),
            topic_id,
            ..Target::default()
        }
    }

    fn at(&self, partition: i32) -> Target {
        Target {
            partition: Some(partition),
            ..self.clone()
        }
    }
}

/// A name for a field that may or may not be nullable.
fn name<T: From<CompactString>>(name: &Option<CompactString>) -> T {
    name.clone().unwrap_or_default().into()
}

/// Finds a row of a response, or adds an empty one.
fn row<T: Default>(rows: &mut Vec<T>, is_wanted: impl Fn(&T) -> bool) -> &mut T {
    let place = rows.iter().rposition(is_wanted).unwrap_or_else(|| {
        rows.push(T::default());
        rows.len() - 1
    });
    &mut rows[place]
}

/// Like `row`, but also empties a row that is there.
fn empty_row<T: Default>(rows: &mut Vec<T>, is_wanted: impl Fn(&T) -> bool) -> &mut T {
    let row = row(rows, is_wanted);
    *row = T::default();
    row
}
