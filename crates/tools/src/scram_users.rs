//! Reads and changes the SCRAM credentials of users.
//!
//! Used by `kafka-configs` and by the admin API that stands in for Redpanda's. The requests are those of KIP-554.

use ottla_client::client::Client;
use ottla_client::client::failure::ClientError;
use ottla_decisions::auth::scram::Mechanism;
use ottla_messages::alter_user_scram_credentials_request::{
    AlterUserScramCredentialsRequest, ScramCredentialDeletion, ScramCredentialUpsertion,
};
use ottla_messages::describe_user_scram_credentials_request::{DescribeUserScramCredentialsRequest, UserName};
use ottla_messages::describe_user_scram_credentials_response::DescribeUserScramCredentialsResult;
use ottla_system as system;
use ottla_types::ErrorCode;

/// Default number of iterations, which is also the minimum that Kafka accepts.
pub const DEFAULT_ITERATIONS: i32 = 4096;

/// Describes these users, or all if there are no names.
pub async fn describe(
    client: &mut Client,
    names: &[String],
) -> Result<Vec<DescribeUserScramCredentialsResult>, ClientError> {
    let users = names.iter().map(|name| UserName {
        name: name.as_str().into(),
    });
    let request = DescribeUserScramCredentialsRequest {
        users: Some(users.collect()),
    };
    let answer = client.admin(&request).await?;
    ClientError::check(answer.error_code, answer.error_message.as_deref())?;
    Ok(answer.results)
}

/// Sends the changes, and returns the first error of any user.
pub async fn alter(client: &mut Client, request: &AlterUserScramCredentialsRequest) -> Result<(), ClientError> {
    client.admin_checked(request).await.map(drop)
}

/// Builds new credentials. They contain a salted hash of the password, not the password itself. Fails only if the
/// system has no random numbers for the salt.
pub fn upsertion(
    user: &str,
    mechanism: Mechanism,
    password: &str,
    iterations: i32,
) -> std::io::Result<ScramCredentialUpsertion> {
    let mut salt = [0; 26];
    system::fill_random(&mut salt)?;
    Ok(ScramCredentialUpsertion {
        name: user.into(),
        mechanism: mechanism as i8,
        iterations,
        salted_password: mechanism.salted_password(password, &salt, iterations).into(),
        salt: salt.to_vec().into(),
    })
}

/// Makes this the user's only password: credentials for other mechanisms are deleted.
pub async fn set(client: &mut Client, user: &str, mechanism: &str, password: &str) -> Result<(), ClientError> {
    let unknown = || {
        ClientError::new(
            ErrorCode::UnsupportedSaslMechanism,
            format!("Unknown algorithm: {mechanism}"),
        )
    };
    let mechanism = Mechanism::from_name(mechanism).ok_or_else(unknown)?;
    let upsertion = upsertion(user, mechanism, password, DEFAULT_ITERATIONS);
    let upsertion = upsertion.map_err(|error| ClientError::general(&error.to_string()))?;
    let request = AlterUserScramCredentialsRequest {
        upsertions: vec![upsertion],
        deletions: Vec::new(),
    };
    alter(client, &request).await?;
    // The deletions need requests of their own, because one request may not both set and delete credentials of a user.
    for other in mechanisms(client, user).await? {
        if other != mechanism as i8 {
            delete(client, user, other).await?;
        }
    }
    Ok(())
}

/// Deletes all credentials of a user. Fails if the user does not exist.
pub async fn remove(client: &mut Client, user: &str) -> Result<(), ClientError> {
    for mechanism in mechanisms(client, user).await? {
        delete(client, user, mechanism).await?;
    }
    Ok(())
}

/// Returns the codes of the mechanisms for which a user has credentials. Fails with RESOURCE_NOT_FOUND if there are
/// none.
async fn mechanisms(client: &mut Client, user: &str) -> Result<Vec<i8>, ClientError> {
    let mut mechanisms = Vec::new();
    for known in describe(client, &[user.to_owned()]).await? {
        ClientError::check(known.error_code, known.error_message.as_deref())?;
        mechanisms.extend(known.credential_infos.iter().map(|info| info.mechanism));
    }
    Ok(mechanisms)
}

async fn delete(client: &mut Client, user: &str, mechanism: i8) -> Result<(), ClientError> {
    let deletion = ScramCredentialDeletion {
        name: user.into(),
        mechanism,
    };
    let request = AlterUserScramCredentialsRequest {
        deletions: vec![deletion],
        upsertions: Vec::new(),
    };
    alter(client, &request).await
}
