//! AlterClientQuotas (key 49, v0–1): changes the quotas of users, client ids and addresses (KIP-546).
//!
//! The quotas are stored in the metadata log. Each broker applies them as soon as they are in its image
//! (`session/throttle.rs`).

use crate::quorum::active_controller::Stopped;
use crate::services::{ControllerAccess, ControllerRequest};
use crate::session::context::Context;
use ottla_decisions::auth::resource::Operation;
use ottla_decisions::controller::{Caller, Controller, Moment, Outcome};
use ottla_messages::alter_client_quotas_request;
use ottla_messages::alter_client_quotas_request::AlterClientQuotasRequest;
use ottla_messages::alter_client_quotas_response::{AlterClientQuotasResponse, EntityData, EntryData};
use ottla_types::ErrorCode;

pub async fn handle(
    cx: &Context,
    controller: &ControllerAccess,
    request: AlterClientQuotasRequest,
) -> Result<AlterClientQuotasResponse, Stopped> {
    controller.control(cx, request).await
}

impl ControllerRequest for AlterClientQuotasRequest {
    const NEEDS: Option<Operation> = Some(Operation::AlterConfigs);

    fn decide(
        &self,
        controller: &Controller,
        _: &mut Moment<'_>,
        _: &Caller<'_>,
    ) -> Outcome<AlterClientQuotasResponse> {
        controller.alter_client_quotas(self)
    }

    fn refuse(&self, error: ErrorCode) -> AlterClientQuotasResponse {
        let entity = |entity: &alter_client_quotas_request::EntityData| EntityData {
            entity_type: entity.entity_type.clone(),
            entity_name: entity.entity_name.clone(),
        };
        let refused = self.entries.iter().map(|entry| EntryData {
            error_code: error.code(),
            error_message: Some(error.text().into()),
            entity: entry.entity.iter().map(entity).collect(),
        });
        AlterClientQuotasResponse {
            entries: refused.collect(),
            ..Default::default()
        }
    }
}
