//! DeleteShareGroupOffsets (key 92, v0): makes a share group without members forget how far it has read some topics.

use crate::api_common::duplicates::each_once;
use crate::api_common::share_states::delete_states;
use crate::events::admin;
use crate::services::{Coordination, Metadata};
use crate::session::context::Context;
use ottla_decisions::auth::resource::{Operation, Resource};
use ottla_decisions::share::ShareError;
use ottla_messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequest;
use ottla_messages::delete_share_group_offsets_response::{
    DeleteShareGroupOffsetsResponse, DeleteShareGroupOffsetsResponseTopic as TopicResult,
};
use ottla_types::{ErrorCode, Uuid};

pub async fn handle(
    cx: &Context,
    metadata: &Metadata,
    coordinators: &Coordination,
    request: DeleteShareGroupOffsetsRequest,
) -> DeleteShareGroupOffsetsResponse {
    let deleted = delete(cx, metadata, coordinators, request).await;
    let (error_code, error_message) = ShareError::fields(&deleted);
    DeleteShareGroupOffsetsResponse {
        error_code,
        error_message,
        responses: deleted.unwrap_or_default(),
        ..Default::default()
    }
}

async fn delete(
    cx: &Context,
    metadata: &Metadata,
    coordinators: &Coordination,
    request: DeleteShareGroupOffsetsRequest,
) -> Result<Vec<TopicResult>, ShareError> {
    metadata.check_share_groups()?;
    if !cx.allows(Operation::Delete, Resource::Group(&request.group_id)) {
        return Err(ErrorCode::GroupAuthorizationFailed.into());
    }
    let image = metadata.image();
    let id_of = |name: &str| {
        if !cx.allows(Operation::Read, Resource::Topic(name)) {
            return Err(ErrorCode::TopicAuthorizationFailed);
        }
        image.topic_id(name).ok_or(ErrorCode::UnknownTopicOrPartition)
    };
    let names = each_once(request.topics.into_iter().map(|topic| topic.topic_name).collect());
    let topics: Vec<_> = names.map(|name| (id_of(&name), name)).collect();
    let ids = topics.iter().filter_map(|(id, _)| id.ok()).collect();
    let mut deleted = delete_states(coordinators, &request.group_id, Some(ids)).await?;
    let results = topics.into_iter().map(|(id, topic_name)| {
        let no_state = || {
            Err(ShareError::new(
                ErrorCode::UnknownTopicOrPartition,
                "There is no offset information to delete.",
            ))
        };
        let result = id
            .map_err(ShareError::from)
            .and_then(|id| deleted.remove(&id).unwrap_or_else(no_state).map(|()| id));
        let (error_code, error_message) = ShareError::fields(&result);
        TopicResult {
            topic_name,
            topic_id: result.unwrap_or(Uuid::ZERO),
            error_code,
            error_message,
        }
    });
    let results = Vec::from_iter(results);
    for topic in results.iter().filter(|topic| topic.error_code == 0) {
        let (group, topics) = (request.group_id.as_str(), topic.topic_name.as_str());
        admin!(&cx.author(), "Offsets deleted", group, topics);
    }
    Ok(results)
}
