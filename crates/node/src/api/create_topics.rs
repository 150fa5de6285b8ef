//! CreateTopics (key 19, v2–7): creates topics, either with a number of partitions or with a given assignment of
//! replicas.
//!
//! This file only connects the request to the controller, through `ControllerRequest`. The controller checks the topics
//! and places their replicas. Each broker creates its logs when it sees the new records in the metadata.

use crate::quorum::active_controller::Stopped;
use crate::services::{ControllerAccess, ControllerRequest};
use crate::session::context::Context;
use ottla_decisions::auth::resource::Operation;
use ottla_decisions::controller::{Caller, Controller, Moment, Outcome};
use ottla_messages::create_topics_request::CreateTopicsRequest;
use ottla_messages::create_topics_response::{CreatableTopicResult, CreateTopicsResponse};
use ottla_types::ErrorCode;

pub async fn handle(
    cx: &Context,
    controller: &ControllerAccess,
    request: CreateTopicsRequest,
) -> Result<CreateTopicsResponse, Stopped> {
    controller.control(cx, request).await
}

impl ControllerRequest for CreateTopicsRequest {
    /// The controller checks each topic: the client needs Create on it or on the cluster.
    const NEEDS: Option<Operation> = None;
    const STRICT_SINCE: i16 = 6;

    fn decide(
        &self,
        controller: &Controller,
        moment: &mut Moment<'_>,
        caller: &Caller<'_>,
    ) -> Outcome<CreateTopicsResponse> {
        controller.create_topics(moment, caller, self)
    }

    fn refuse(&self, error: ErrorCode) -> CreateTopicsResponse {
        let refused = self.topics.iter().map(|topic| CreatableTopicResult {
            name: topic.name.clone(),
            error_code: error.code(),
            error_message: None,
            ..Default::default()
        });
        CreateTopicsResponse {
            topics: refused.collect(),
            ..Default::default()
        }
    }
}
