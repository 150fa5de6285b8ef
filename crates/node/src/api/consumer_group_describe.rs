//! ConsumerGroupDescribe (key 69, v0–1): describes groups that use the consumer protocol, with the current and the
//! target assignment of each member (KIP-848).

use crate::api_common::duplicates::each_once;
use crate::services::{Coordination, Metadata, only};
use crate::session::context::Context;
use ottla_decisions::auth::resource::{Operation, Resource};
use ottla_decisions::group::Command;
use ottla_messages::consumer_group_describe_request::ConsumerGroupDescribeRequest;
use ottla_messages::consumer_group_describe_response::{ConsumerGroupDescribeResponse, DescribedGroup};
use ottla_types::ErrorCode;
use std::collections::BTreeSet;

pub async fn handle(
    cx: &Context,
    metadata: &Metadata,
    coordinators: &Coordination,
    request: ConsumerGroupDescribeRequest,
) -> ConsumerGroupDescribeResponse {
    let (mut groups, mut described_groups) = (Vec::new(), Vec::new());
    let is_served = metadata.has_consumer_protocol();
    for group_id in each_once(request.group_ids) {
        if is_served && !cx.allows(Operation::Describe, Resource::Group(&group_id)) {
            groups.push(DescribedGroup {
                error_code: ErrorCode::GroupAuthorizationFailed.code(),
                group_id,
                ..DescribedGroup::default()
            });
            continue;
        }
        let command = Command::DescribeConsumer(group_id.clone());
        let described = if is_served {
            coordinators.of_group(&group_id, command, only!(DescribeConsumer)).await
        } else {
            Err(ErrorCode::UnsupportedVersion)
        };
        let mut described = described.unwrap_or_else(|error| DescribedGroup {
            error_code: error.code(),
            group_id,
            ..DescribedGroup::default()
        });
        if request.include_authorized_operations && described.error_code == 0 {
            described.authorized_operations = cx.allowed_operations(Resource::Group(&described.group_id));
        }
        described_groups.push(without_hidden_topics(cx, described));
    }
    // Groups that the client may not see come first in the response.
    groups.append(&mut described_groups);
    ConsumerGroupDescribeResponse {
        groups,
        ..ConsumerGroupDescribeResponse::default()
    }
}

/// Replaces the whole description with an error if any member's assignment has a topic that the client may not
/// describe.
fn without_hidden_topics(cx: &Context, group: DescribedGroup) -> DescribedGroup {
    let members = group.members.iter();
    let assignments = members.flat_map(|member| [&member.assignment, &member.target_assignment]);
    let topics = assignments.flat_map(|assignment| &assignment.topic_partitions);
    let topics: BTreeSet<&str> = topics.map(|topic| topic.topic_name.as_str()).collect();
    if topics
        .into_iter()
        .all(|topic| cx.allows(Operation::Describe, Resource::Topic(topic)))
    {
        return group;
    }
    DescribedGroup {
        error_code: ErrorCode::TopicAuthorizationFailed.code(),
        error_message: Some("The group has described topic(s) that the client is not authorized to describe.".into()),
        group_id: group.group_id,
        ..DescribedGroup::default()
    }
}
