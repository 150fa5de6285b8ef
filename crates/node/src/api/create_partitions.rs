//! CreatePartitions (key 37, v0–3): adds partitions to existing topics.

use crate::quorum::active_controller::Stopped;
use crate::services::{ControllerAccess, ControllerRequest};
use crate::session::context::Context;
use ottla_decisions::auth::resource::Operation;
use ottla_decisions::controller::{Caller, Controller, Moment, Outcome};
use ottla_messages::create_partitions_request::CreatePartitionsRequest;
use ottla_messages::create_partitions_response::{CreatePartitionsResponse, CreatePartitionsTopicResult};
use ottla_types::ErrorCode;

pub async fn handle(
    cx: &Context,
    controller: &ControllerAccess,
    request: CreatePartitionsRequest,
) -> Result<CreatePartitionsResponse, Stopped> {
    controller.control(cx, request).await
}

impl ControllerRequest for CreatePartitionsRequest {
    /// The controller checks Alter for each topic.
    const NEEDS: Option<Operation> = None;
    const STRICT_SINCE: i16 = 3;

    fn decide(
        &self,
        controller: &Controller,
        moment: &mut Moment<'_>,
        caller: &Caller<'_>,
    ) -> Outcome<CreatePartitionsResponse> {
        controller.create_partitions(moment, caller, self)
    }

    fn refuse(&self, error: ErrorCode) -> CreatePartitionsResponse {
        let refused = self.topics.iter().map(|topic| CreatePartitionsTopicResult {
            name: topic.name.clone(),
            error_code: error.code(),
            ..Default::default()
        });
        CreatePartitionsResponse {
            results: refused.collect(),
            ..Default::default()
        }
    }
}
