//! AlterUserScramCredentials (key 51, v0): sets or deletes SCRAM credentials. The client sends salted passwords
//! (KIP-554).
//!
//! So the password itself never reaches the cluster. New credentials work on each broker as soon as they are in its
//! metadata image. Clients that are already logged in stay connected.

use crate::quorum::active_controller::Stopped;
use crate::services::{ControllerAccess, ControllerRequest};
use crate::session::context::Context;
use ottla_decisions::auth::resource::Operation;
use ottla_decisions::controller::{Caller, Controller, Moment, Outcome};
use ottla_messages::alter_user_scram_credentials_request::AlterUserScramCredentialsRequest;
use ottla_messages::alter_user_scram_credentials_response::{
    AlterUserScramCredentialsResponse, AlterUserScramCredentialsResult,
};
use ottla_types::ErrorCode;
use std::collections::BTreeSet;

pub async fn handle(
    cx: &Context,
    controller: &ControllerAccess,
    request: AlterUserScramCredentialsRequest,
) -> Result<AlterUserScramCredentialsResponse, Stopped> {
    controller.control(cx, request).await
}

impl ControllerRequest for AlterUserScramCredentialsRequest {
    const NEEDS: Option<Operation> = Some(Operation::Alter);

    fn decide(
        &self,
        controller: &Controller,
        _: &mut Moment<'_>,
        _: &Caller<'_>,
    ) -> Outcome<AlterUserScramCredentialsResponse> {
        controller.alter_scram(self)
    }

    /// The response has one result for each user, even if the request changes several of its credentials.
    fn refuse(&self, error: ErrorCode) -> AlterUserScramCredentialsResponse {
        let deletions = self.deletions.iter().map(|deletion| &deletion.name);
        let users: BTreeSet<_> = deletions
            .chain(self.upsertions.iter().map(|upsertion| &upsertion.name))
            .collect();
        let refused = users.into_iter().map(|user| AlterUserScramCredentialsResult {
            user: user.clone(),
            error_code: error.code(),
            error_message: None,
        });
        AlterUserScramCredentialsResponse {
            results: refused.collect(),
            ..Default::default()
        }
    }
}
