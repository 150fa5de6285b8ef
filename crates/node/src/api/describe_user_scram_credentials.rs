//! DescribeUserScramCredentials (key 50, v0): which SCRAM credentials users have, without the secrets (KIP-554).

use crate::services::Metadata;
use crate::session::context::Context;
use compact_str::CompactString;
use ottla_decisions::auth::resource::{Operation, Resource};
use ottla_decisions::metadata::Image;
use ottla_messages::describe_user_scram_credentials_request::DescribeUserScramCredentialsRequest;
use ottla_messages::describe_user_scram_credentials_response::{
    CredentialInfo, DescribeUserScramCredentialsResponse, DescribeUserScramCredentialsResult,
};
use ottla_types::ErrorCode;
use std::collections::BTreeMap;

/// SCRAM-SHA-256 and SCRAM-SHA-512.
const MECHANISMS: [i8; 2] = [1, 2];

pub async fn handle(
    cx: &Context,
    metadata: &Metadata,
    request: DescribeUserScramCredentialsRequest,
) -> DescribeUserScramCredentialsResponse {
    if !cx.allows(Operation::Describe, Resource::Cluster) {
        return denied();
    }
    let image = metadata.image();
    // The requested users, and how often the request names each of them.
    let mut users: BTreeMap<CompactString, usize> = BTreeMap::new();
    // A request without users asks for all of them.
    match request.users.filter(|users| !users.is_empty()) {
        Some(asked) => asked
            .into_iter()
            .for_each(|user| *users.entry(user.name).or_insert(0) += 1),
        None => users.extend(image.scram_credentials().map(|((user, _), _)| (user.clone(), 1))),
    }
    let results = users
        .into_iter()
        .map(|(user, times)| describe(&image, user, times))
        .collect();
    DescribeUserScramCredentialsResponse {
        results,
        ..DescribeUserScramCredentialsResponse::default()
    }
}

/// As in Kafka, the error is repeated in a row for a user without a name.
fn denied() -> DescribeUserScramCredentialsResponse {
    let error_code = ErrorCode::ClusterAuthorizationFailed.code();
    DescribeUserScramCredentialsResponse {
        error_code,
        error_message: None,
        results: vec![DescribeUserScramCredentialsResult {
            error_code,
            error_message: None,
            ..DescribeUserScramCredentialsResult::default()
        }],
        ..DescribeUserScramCredentialsResponse::default()
    }
}

/// The mechanisms and iteration counts of one user. `times` is how often the request names the user; more than once is
/// an error.
fn describe(image: &Image, user: CompactString, times: usize) -> DescribeUserScramCredentialsResult {
    let infos = MECHANISMS.iter().filter_map(|mechanism| {
        let credential = image.scram(&user, *mechanism)?;
        Some(CredentialInfo {
            mechanism: *mechanism,
            iterations: credential.iterations,
        })
    });
    let credential_infos: Vec<CredentialInfo> = infos.collect();
    let failed = |error: ErrorCode, text: &str| DescribeUserScramCredentialsResult {
        error_code: error.code(),
        error_message: Some(format!("{text}{user}").into()),
        user: user.clone(),
        ..DescribeUserScramCredentialsResult::default()
    };
    match credential_infos.is_empty() {
        _ if times > 1 => failed(
            ErrorCode::DuplicateResource,
            "Cannot describe SCRAM credentials for the same user twice in a single request: ",
        ),
        true => failed(
            ErrorCode::ResourceNotFound,
            "Attempt to describe a user credential that does not exist: ",
        ),
        false => DescribeUserScramCredentialsResult {
            user,
            credential_infos,
            ..DescribeUserScramCredentialsResult::default()
        },
    }
}
