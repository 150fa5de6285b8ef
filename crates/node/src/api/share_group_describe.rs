//! ShareGroupDescribe (key 77, v1): describes share groups, with the assignment of each member.

use crate::api_common::duplicates::each_once;
use crate::services::{Coordination, Metadata, only};
use crate::session::context::Context;
use compact_str::CompactString;
use ottla_decisions::auth::resource::{Operation, Resource};
use ottla_decisions::group::Command;
use ottla_decisions::share::ShareError;
use ottla_messages::share_group_describe_request::ShareGroupDescribeRequest;
use ottla_messages::share_group_describe_response::{DescribedGroup, ShareGroupDescribeResponse};
use ottla_types::ErrorCode;
use std::collections::BTreeSet;

pub async fn handle(
    cx: &Context,
    metadata: &Metadata,
    coordinators: &Coordination,
    request: ShareGroupDescribeRequest,
) -> ShareGroupDescribeResponse {
    let mut groups = Vec::new();
    for id in each_once(request.group_ids) {
        let mut group = match check(cx, metadata, &id) {
            Ok(()) => describe(cx, coordinators, id).await,
            Err(error) => refused(id, error, None),
        };
        if request.include_authorized_operations && group.error_code == 0 {
            group.authorized_operations = cx.allowed_operations(Resource::Group(&group.group_id));
        }
        groups.push(group);
    }
    // Groups that the client may not see come first in the response.
    groups.sort_by_key(|group| group.error_code != ErrorCode::GroupAuthorizationFailed.code());
    ShareGroupDescribeResponse {
        groups,
        ..Default::default()
    }
}

fn check(cx: &Context, metadata: &Metadata, id: &str) -> Result<(), ErrorCode> {
    metadata.check_share_groups()?;
    if !cx.allows(Operation::Describe, Resource::Group(id)) {
        return Err(ErrorCode::GroupAuthorizationFailed);
    }
    if id.is_empty() {
        Err(ErrorCode::InvalidGroupId)
    } else {
        Ok(())
    }
}

async fn describe(cx: &Context, coordinators: &Coordination, id: CompactString) -> DescribedGroup {
    let group = match coordinators
        .of_group(&id, Command::DescribeShare(id.clone()), only!(DescribeShare))
        .await
    {
        Ok(Ok(group)) => group,
        Ok(Err(ShareError { code, message })) => return refused(id, code, Some(message)),
        Err(error) => return refused(id, error, None),
    };
    let topics = group
        .members
        .iter()
        .flat_map(|member| &member.assignment.topic_partitions);
    let topics: BTreeSet<&str> = topics.map(|topic| topic.topic_name.as_str()).collect();
    if topics
        .into_iter()
        .all(|topic| cx.allows(Operation::Describe, Resource::Topic(topic)))
    {
        return group;
    }
    let message = "The group has described topic(s) that the client is not authorized to describe.";
    refused(id, ErrorCode::TopicAuthorizationFailed, Some(message.into()))
}

fn refused(group_id: CompactString, error: ErrorCode, error_message: Option<CompactString>) -> DescribedGroup {
    DescribedGroup {
        error_code: error.code(),
        error_message,
        group_id,
        ..Default::default()
    }
}
