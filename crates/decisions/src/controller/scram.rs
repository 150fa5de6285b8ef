//! AlterUserScramCredentials: stores only the keys that are derived from a salted password, never a password.

use crate::auth::scram::{MIN_ITERATIONS, Mechanism};
use crate::controller::refusal::answer;
use crate::controller::{Controller, Outcome, Refusal};
use crate::metadata::MetadataRecord;
use compact_str::CompactString;
use ottla_messages::alter_user_scram_credentials_request::{
    AlterUserScramCredentialsRequest, ScramCredentialUpsertion,
};
use ottla_messages::alter_user_scram_credentials_response::{
    AlterUserScramCredentialsResponse, AlterUserScramCredentialsResult,
};
use ottla_messages::remove_user_scram_credential_record::RemoveUserScramCredentialRecord;
use ottla_messages::user_scram_credential_record::UserScramCredentialRecord;
use ottla_types::ErrorCode;
use std::collections::BTreeMap;

/// Maximum number of PBKDF2 iterations, as in Kafka.
const MAX_ITERATIONS: i32 = 16384;
/// Kafka's limit. The salt is sent to clients that have not authenticated yet.
const MAX_SALT_BYTES: usize = 1_024;

impl Controller {
    /// Sets and deletes SCRAM credentials (KIP-554). A user may appear only once in a request, even with different
    /// mechanisms.
    pub fn alter_scram(
        &self,
        request: &AlterUserScramCredentialsRequest,
    ) -> Outcome<AlterUserScramCredentialsResponse> {
        let mut users: BTreeMap<CompactString, Result<MetadataRecord, Refusal>> = BTreeMap::new();
        // A user's first error is kept. A second valid change of the same user turns the first one into an error, too.
        let mut add = |name: &CompactString, record: &dyn Fn() -> Result<MetadataRecord, Refusal>| {
            let result = match users.get(name) {
                Some(Err(_)) => return,
                Some(Ok(_)) => {
                    let message = "A user credential cannot be altered twice in the same request";
                    Err(Refusal::new(ErrorCode::DuplicateResource, message))
                }
                None if !self.level().scram() => {
                    let message = "The current metadata.version does not support SCRAM";
                    Err(Refusal::new(ErrorCode::UnsupportedVersion, message))
                }
                None => record(),
            };
            users.insert(name.clone(), result);
        };
        for deletion in &request.deletions {
            add(&deletion.name, &|| {
                self.delete_scram(&deletion.name, deletion.mechanism)
            });
        }
        for upsertion in &request.upsertions {
            add(&upsertion.name, &|| upsert(upsertion));
        }
        let mut records = Vec::new();
        let mut results = Vec::with_capacity(users.len());
        for (user, result) in users {
            let (error_code, error_message) = answer(&result.map(|record| records.push(record)));
            results.push(AlterUserScramCredentialsResult {
                user,
                error_code,
                error_message,
            });
        }
        Outcome::of(
            records,
            AlterUserScramCredentialsResponse {
                results,
                ..Default::default()
            },
        )
        .atomic()
    }

    fn delete_scram(&self, name: &CompactString, mechanism: i8) -> Result<MetadataRecord, Refusal> {
        check_user(name, mechanism)?;
        if self.image().scram(name, mechanism).is_none() {
            let message = "Attempt to delete a user credential that does not exist";
            return Err(Refusal::new(ErrorCode::ResourceNotFound, message));
        }
        Ok(RemoveUserScramCredentialRecord {
            name: name.clone(),
            mechanism,
        }
        .into())
    }
}

fn check_user(name: &str, mechanism: i8) -> Result<Mechanism, Refusal> {
    if name.is_empty() {
        return Err(Refusal::new(
            ErrorCode::UnacceptableCredential,
            "Username must not be empty",
        ));
    }
    let unknown = || Refusal::new(ErrorCode::UnsupportedSaslMechanism, "Unknown SCRAM mechanism");
    Mechanism::from_number(mechanism).ok_or_else(unknown)
}

/// The record that creates or replaces a credential. The client has already salted the password.
fn upsert(wanted: &ScramCredentialUpsertion) -> Result<MetadataRecord, Refusal> {
    let mechanism = check_user(&wanted.name, wanted.mechanism)?;
    let unacceptable = |message: &str| Err(Refusal::new(ErrorCode::UnacceptableCredential, message));
    match wanted.iterations {
        ..MIN_ITERATIONS => return unacceptable("Too few iterations"),
        MAX_ITERATIONS.. if wanted.iterations > MAX_ITERATIONS => return unacceptable("Too many iterations"),
        _ if wanted.salt.len() > MAX_SALT_BYTES => return unacceptable("Salt is too long"),
        _ if wanted.salted_password.len() != mechanism.digest_bytes() => {
            return unacceptable("Invalid salted password length");
        }
        _ => {}
    }
    Ok(MetadataRecord::UserScramCredential(UserScramCredentialRecord {
        name: wanted.name.clone(),
        mechanism: wanted.mechanism,
        salt: wanted.salt.clone(),
        stored_key: mechanism.stored_key(&wanted.salted_password).into(),
        server_key: mechanism.server_key(&wanted.salted_password).into(),
        iterations: wanted.iterations,
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::testing::World;
    use bytes::Bytes;
    use ottla_messages::alter_user_scram_credentials_request::ScramCredentialDeletion;

    fn upsertion(name: &str, mechanism: i8, iterations: i32) -> ScramCredentialUpsertion {
        ScramCredentialUpsertion {
            name: name.into(),
            mechanism,
            iterations,
            salt: Bytes::from_static(b"salt"),
            salted_password: vec![7; if mechanism == 2 { 64 } else { 32 }].into(),
        }
    }

    #[test]
    fn each_scram_credential_change_is_validated_separately() {
        let mut world = World::with_brokers(1);
        let delete = |name: &str| ScramCredentialDeletion {
            name: name.into(),
            mechanism: 1,
        };
        let request = AlterUserScramCredentialsRequest {
            deletions: vec![delete("none"), delete("twice")],
            upsertions: vec![
                upsertion("", 1, 4096),
                upsertion("few", 1, 4095),
                upsertion("good", 2, 16384),
                upsertion("many", 2, 16385),
                upsertion("mech", 3, 4096),
                upsertion("two", 1, 4096),
                upsertion("two", 2, 4096),
            ],
        };
        let reply = world.run(|controller, _| controller.alter_scram(&request));
        let rows: Vec<_> = reply
            .results
            .iter()
            .map(|row| (row.user.as_str(), row.error_code))
            .collect();
        let expected = [
            ("", 93),
            ("few", 93),
            ("good", 0),
            ("many", 93),
            ("mech", 33),
            ("none", 91),
            ("twice", 91),
            ("two", 92),
        ];
        assert_eq!(rows, expected);
        let credential = world.image().scram("good", 2).unwrap();
        assert_eq!((credential.stored_key.len(), credential.server_key.len()), (64, 64));
        assert!(world.image().scram("two", 1).is_none());
        let request = AlterUserScramCredentialsRequest {
            deletions: vec![ScramCredentialDeletion {
                name: "good".into(),
                mechanism: 2,
            }],
            upsertions: Vec::new(),
        };
        world.run(|controller, _| controller.alter_scram(&request));
        assert!(world.image().scram("good", 2).is_none());
    }

    #[test]
    fn the_salt_and_the_salted_password_must_have_plausible_lengths() {
        for (mechanism, salt, salted_password, message) in [
            (1, 1_024, 32, None),
            (1, 1_025, 32, Some("Salt is too long")),
            (1, 16, 0, Some("Invalid salted password length")),
            (1, 16, 64, Some("Invalid salted password length")),
            (2, 16, 32, Some("Invalid salted password length")),
        ] {
            let wanted = ScramCredentialUpsertion {
                salt: vec![1; salt].into(),
                salted_password: vec![1; salted_password].into(),
                ..upsertion("user", mechanism, 4096)
            };
            let (code, actual) = answer(&upsert(&wanted).map(drop));
            assert_eq!((code, actual.as_deref()), (message.map_or(0, |_| 93), message));
        }
    }
}
