//! `kafka-consumer-groups --output json`: the entries that `--list`, `--describe` and `--reset-offsets` print.

use crate::consumer_groups::describe::Row;
use crate::consumer_groups::known;
use crate::consumer_groups::members::{Group, Member};
use crate::groups::type_of;
use crate::output::{list, number_or_null, text_or_null};
use ottla_client::client::partitions::TopicPartition;
use ottla_messages::list_groups_response::ListedGroup;
use ottla_text::json::Json;
use ottla_types::NodeId;
use std::collections::BTreeSet;

pub fn listed(group: &ListedGroup) -> Json {
    Json::of([
        ("group", Json::text(group.group_id.as_str())),
        ("type", Json::text(known(type_of(group)))),
        ("state", Json::text(known(&group.group_state))),
    ])
}

/// Everything that `--state`, `--members` and `--offsets` print about a group.
pub fn described(group: &Group, coordinator: NodeId, rows: &[Row<'_>]) -> Json {
    let assignor = Some(group.assignor.as_str()).filter(|name| !name.is_empty());
    Json::of([
        ("group", Json::text(&group.id)),
        ("state", Json::text(&group.state)),
        ("coordinator", Json::number(coordinator)),
        ("assignor", text_or_null(assignor)),
        ("groupEpoch", number_or_null(group.epoch)),
        ("targetAssignmentEpoch", number_or_null(group.target_epoch)),
        ("members", list(group.members.iter().map(member))),
        ("offsets", list(rows.iter().map(offset))),
    ])
}

fn member(member: &Member) -> Json {
    Json::of([
        ("consumerId", Json::text(&member.id)),
        ("groupInstanceId", text_or_null(member.instance.as_deref())),
        ("clientId", Json::text(&member.client)),
        ("host", Json::text(&member.host)),
        ("epoch", number_or_null(member.epoch)),
        ("assignment", partitions(&member.assigned)),
        ("targetAssignment", partitions(&member.target)),
    ])
}

fn partitions(partitions: &BTreeSet<TopicPartition>) -> Json {
    list(partitions.iter().map(|partition| {
        Json::of([
            ("topic", Json::text(&partition.topic)),
            ("partition", Json::number(partition.index)),
        ])
    }))
}

fn offset(row: &Row<'_>) -> Json {
    let (offset, epoch) = row.committed.map(|found| (found.offset, found.leader_epoch)).unzip();
    Json::of([
        ("topic", Json::text(&row.partition.topic)),
        ("partition", Json::number(row.partition.index)),
        ("currentOffset", number_or_null(offset)),
        ("leaderEpoch", number_or_null(epoch.flatten())),
        ("logEndOffset", number_or_null(row.end)),
        ("lag", number_or_null(row.lag())),
        ("consumerId", text_or_null(row.member.map(|member| member.id.as_str()))),
    ])
}

pub fn new_offset(group: &str, partition: &TopicPartition, offset: i64) -> Json {
    Json::of([
        ("group", Json::text(group)),
        ("topic", Json::text(&partition.topic)),
        ("partition", Json::number(partition.index)),
        ("newOffset", Json::number(offset)),
    ])
}
