//! DeleteTopics (key 20, v1–6): deletes topics by name or, from v6 on, by id.
//!
//! The response does not wait for files. Each broker deletes its logs when it sees the change in the metadata.

use crate::quorum::active_controller::Stopped;
use crate::services::{ControllerAccess, ControllerRequest};
use crate::session::context::Context;
use ottla_decisions::auth::resource::Operation;
use ottla_decisions::controller::{Caller, Controller, Moment, Outcome};
use ottla_messages::delete_topics_request::DeleteTopicsRequest;
use ottla_messages::delete_topics_response::{DeletableTopicResult, DeleteTopicsResponse};
use ottla_types::{ErrorCode, Uuid};

pub async fn handle(
    cx: &Context,
    controller: &ControllerAccess,
    request: DeleteTopicsRequest,
) -> Result<DeleteTopicsResponse, Stopped> {
    controller.delete_topics(cx, request).await
}

impl ControllerRequest for DeleteTopicsRequest {
    /// The controller checks each topic: the client needs Delete on it or on the cluster.
    const NEEDS: Option<Operation> = None;
    const STRICT_SINCE: i16 = 5;

    fn decide(
        &self,
        controller: &Controller,
        _: &mut Moment<'_>,
        caller: &Caller<'_>,
    ) -> Outcome<DeleteTopicsResponse> {
        controller.delete_topics(caller, self)
    }

    fn refuse(&self, error: ErrorCode) -> DeleteTopicsResponse {
        let refused = |name, topic_id| DeletableTopicResult {
            name,
            topic_id,
            error_code: error.code(),
            ..Default::default()
        };
        let named = self
            .topic_names
            .iter()
            .map(|name| refused(Some(name.clone()), Uuid::ZERO));
        let states = self
            .topics
            .iter()
            .map(|topic| refused(topic.name.clone(), topic.topic_id));
        DeleteTopicsResponse {
            responses: named.chain(states).collect(),
            ..Default::default()
        }
    }
}
