//! Delegation tokens (KIP-48): a user creates a token with which others can log in as this user for a limited time,
//! without the password.

use crate::auth::scram::{MIN_ITERATIONS, Mechanism};
use crate::metadata::{DelegationToken, ScramCredential};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use compact_str::CompactString;
use ottla_config::BrokerConfig;
use ottla_types::Timestamp;

/// The secret key that signs tokens. `Debug` does not print it.
pub struct Secret<'a>(&'a str);

impl Secret<'_> {
    /// Returns `None` if delegation tokens are disabled.
    pub fn of(config: &BrokerConfig) -> Option<Secret<'_>> {
        let secret = config.values().text("delegation.token.secret.key");
        secret.filter(|secret| !secret.is_empty()).map(Secret)
    }

    /// The signature of a token id. Clients need it to log in.
    pub fn sign(&self, token_id: &str) -> Vec<u8> {
        Mechanism::Sha512.sign(self.0.as_bytes(), token_id.as_bytes())
    }

    /// The SCRAM credential with which a login by this token is checked. The password is the token's signature in
    /// Base64.
    pub fn credential(&self, token_id: &str, hash: Mechanism) -> ScramCredential {
        let password = BASE64_STANDARD.encode(self.sign(token_id));
        // The token id is unique and its signature unpredictable, so a random salt adds nothing.
        let salt = token_id.as_bytes();
        let salted = hash.salted_password(&password, salt, MIN_ITERATIONS);
        ScramCredential {
            salt: salt.to_vec().into(),
            stored_key: hash.stored_key(&salted).into(),
            server_key: hash.server_key(&salted).into(),
            iterations: MIN_ITERATIONS,
        }
    }
}

/// Returns a credential for an unknown token id that no password matches. It has the salt and the iterations that
/// `Secret::credential` would choose, so that the challenge does not reveal whether the token exists.
pub(crate) fn decoy_credential(token_id: &str, hash: Mechanism) -> ScramCredential {
    let key = vec![0; hash.digest_bytes()];
    ScramCredential {
        salt: token_id.as_bytes().to_vec().into(),
        stored_key: key.clone().into(),
        server_key: key.into(),
        iterations: MIN_ITERATIONS,
    }
}

/// Whether the token has passed its expiry time or its maximum lifetime.
pub fn is_expired(token: &DelegationToken, now: Timestamp) -> bool {
    token.max_timestamp < now || token.expiration_timestamp < now
}

/// Whether a principal, written `Type:name`, may renew or expire the token.
pub fn may_renew(token: &DelegationToken, principal: &str) -> bool {
    token.owner == principal || token.renewers.iter().any(|renewer| renewer == principal)
}

/// Principals that may see the token.
pub fn concerned(token: &DelegationToken) -> impl Iterator<Item = &str> {
    let renewers = token.renewers.iter().map(|renewer| renewer.as_str());
    [&*token.owner, &*token.requester].into_iter().chain(renewers)
}

/// Splits a principal that is written `Type:name`.
pub fn parts(principal: &str) -> (CompactString, CompactString) {
    let (kind, name) = principal.split_once(':').unwrap_or(("", principal));
    (kind.into(), name.into())
}
