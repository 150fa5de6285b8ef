//! Users in `kafka-configs`: their quotas and SCRAM credentials.

use crate::configs::alter::Changes;
use crate::configs::entities::{CLIENTS, Entities, USERS};
use crate::configs::{ConfigsError, quotas, usage_error};
use crate::scram_users::DEFAULT_ITERATIONS;
use crate::{failures, java_exceptions, print_line, scram_users, style};
use ottla_client::client::Client;
use ottla_client::client::failure::ClientError;
use ottla_decisions::auth::scram::Mechanism;
use ottla_messages::alter_user_scram_credentials_request::{
    AlterUserScramCredentialsRequest, ScramCredentialDeletion, ScramCredentialUpsertion,
};

/// The quota keys of users and clients.
const QUOTAS: [&str; 4] = [
    "consumer_byte_rate",
    "controller_mutation_rate",
    "producer_byte_rate",
    "request_percentage",
];
/// Kafka accepts no SCRAM credentials with fewer iterations.
const MIN_ITERATIONS: i32 = 4096;

/// Prints the mechanisms and iterations of users' SCRAM credentials. Prints nothing for clients and for the default
/// user, which have none.
pub async fn describe(client: &mut Client, entities: &Entities) -> Result<(), ConfigsError> {
    if entities.has(CLIENTS) || entities.names.iter().any(String::is_empty) {
        return Ok(());
    }
    // Without names, this returns all users.
    for user in scram_users::describe(client, &entities.names).await? {
        let name = &user.user;
        // Print nothing for a user without credentials.
        if user.error_code == ottla_types::ErrorCode::ResourceNotFound.code() {
            continue;
        }
        if let Err(failure) = ClientError::check(user.error_code, user.error_message.as_deref()) {
            let reason = java_exceptions::thrown("ExecutionException", java_exceptions::exception(&failure));
            failures::report_openly(format_args!(
                "Error retrieving SCRAM credential configs for user-principal '{name}': {reason}"
            ));
            continue;
        }
        let known = user.credential_infos.iter().map(|info| {
            let mechanism = Mechanism::from_number(info.mechanism).map_or("UNKNOWN", Mechanism::name);
            format!("{mechanism}=iterations={}", info.iterations)
        });
        let known = known.collect::<Vec<_>>().join(", ");
        print_line(format_args!(
            "SCRAM credential configs for user-principal '{name}' are {known}"
        ));
    }
    Ok(())
}

/// Changes either quotas or SCRAM credentials. One command cannot change both.
pub async fn alter(client: &mut Client, entities: &Entities, changes: &Changes) -> Result<(), ConfigsError> {
    check(entities, changes)?;
    let quota = |key: &String| QUOTAS.contains(&key.as_str());
    if changes.added.keys().any(quota) || changes.deleted.iter().any(quota) {
        quotas::alter(client, entities, changes).await
    } else {
        alter_credentials(client, &entities.names[0], changes).await
    }
}

/// Checks that all keys are quotas, or that all are SCRAM mechanisms of a named user. `Set` and `ArrayBuffer` in the
/// messages are the names of Scala's collections, which Kafka's tool prints.
fn check(entities: &Entities, changes: &Changes) -> Result<(), ConfigsError> {
    let quota = |key: &str| QUOTAS.contains(&key);
    let scram = |key: &str| Mechanism::from_name(key).is_some();
    let of_client = entities.has(CLIENTS);
    let allowed = |key: &str| quota(key) || !of_client && scram(key);
    let (kinds, whose) = if of_client {
        ("quota", CLIENTS)
    } else {
        ("quota and SCRAM credential", USERS)
    };
    let refused = |verb: &str, collection: &str, keys: Vec<&str>| {
        usage_error(format!(
            "Only {kinds} configs can be {verb} for '{whose}' using --bootstrap-server. Unexpected config names: {}",
            style::wording(format_args!("{collection}({})", keys.join(", ")), keys.join(", "))
        ))
    };
    let added: Vec<&str> = changes.added.keys().map(String::as_str).collect();
    let deleted: Vec<&str> = changes.deleted.iter().map(String::as_str).collect();
    let unexpected = |keys: &[&'_ str]| -> Vec<String> {
        keys.iter()
            .filter(|key| !allowed(key))
            .map(|key| (*key).to_owned())
            .collect()
    };
    let wrong_added = unexpected(&added);
    let wrong_deleted = unexpected(&deleted);
    if !wrong_added.is_empty() {
        return Err(refused(
            "added",
            "Set",
            wrong_added.iter().map(String::as_str).collect(),
        ));
    }
    if !wrong_deleted.is_empty() {
        return Err(refused(
            "deleted",
            "ArrayBuffer",
            wrong_deleted.iter().map(String::as_str).collect(),
        ));
    }
    let all = || added.iter().chain(&deleted);
    if of_client || !all().any(|key| scram(key)) {
        return Ok(());
    }
    if entities.names.iter().any(String::is_empty) {
        return Err(usage_error(
            "The use of --entity-default or --user-defaults is not allowed with User SCRAM Credentials using --bootstrap-server.",
        ));
    }
    if all().any(|key| quota(key)) {
        Err(usage_error(format!(
            "Cannot alter both quota and SCRAM credential configs simultaneously for '{USERS}' using --bootstrap-server."
        )))
    } else {
        Ok(())
    }
}

/// Sets and deletes a user's SCRAM credentials with one request. The keys in `changes` are the names of mechanisms.
async fn alter_credentials(client: &mut Client, user: &str, changes: &Changes) -> Result<(), ConfigsError> {
    let deletions = changes.deleted.iter().filter_map(|key| Mechanism::from_name(key));
    let deletions = deletions.map(|mechanism| ScramCredentialDeletion {
        name: user.into(),
        mechanism: mechanism as i8,
    });
    let mut upsertions = Vec::new();
    for (key, text) in &changes.added {
        if let Some(mechanism) = Mechanism::from_name(key) {
            upsertions.push(upsertion(user, mechanism, text)?);
        }
    }
    let request = AlterUserScramCredentialsRequest {
        deletions: deletions.collect(),
        upsertions,
    };
    Ok(scram_users::alter(client, &request).await?)
}

/// Reads credentials like `iterations=8192,password=secret`. The iterations may be left out or be -1 for the default.
/// Everything after `password=` is the password.
fn upsertion(user: &str, mechanism: Mechanism, text: &str) -> Result<ScramCredentialUpsertion, ConfigsError> {
    let invalid = || usage_error(format!("Invalid credential property {}={text}", mechanism.constant()));
    let (iterations, rest) = match text.strip_prefix("iterations=").and_then(|rest| rest.split_once(',')) {
        Some(("-1", rest)) => (DEFAULT_ITERATIONS, rest),
        Some((number, rest)) => (number.parse().map_err(|_| invalid())?, rest),
        None => (DEFAULT_ITERATIONS, text),
    };
    let password = rest.strip_prefix("password=").ok_or_else(invalid)?;
    if iterations < MIN_ITERATIONS {
        return Err(usage_error(format!(
            "Iterations {iterations} is less than the minimum {MIN_ITERATIONS} required for {}",
            mechanism.name()
        )));
    }
    let upsertion = scram_users::upsertion(user, mechanism, password, iterations);
    upsertion.map_err(|error| ConfigsError::Unforeseen(error.to_string()))
}
