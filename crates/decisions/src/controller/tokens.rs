//! Creates, renews and expires delegation tokens. Their signatures are never written to the log.
//!
//! A delegation token (KIP-48) lets a client log in with SCRAM in the name of the token's owner. Its password is its
//! signature: an HMAC of the token id under the secret key in the configuration of every node.

use crate::auth::tokens::{Secret, is_expired, may_renew, parts};
use crate::controller::{Controller, Moment, Outcome};
use crate::metadata::{DelegationToken, Image, MetadataRecord};
use compact_str::CompactString;
use ottla_config::BrokerConfig;
use ottla_messages::create_delegation_token_request::CreateDelegationTokenRequest;
use ottla_messages::create_delegation_token_response::CreateDelegationTokenResponse;
use ottla_messages::expire_delegation_token_request::ExpireDelegationTokenRequest;
use ottla_messages::expire_delegation_token_response::ExpireDelegationTokenResponse;
use ottla_messages::remove_delegation_token_record::RemoveDelegationTokenRecord;
use ottla_messages::renew_delegation_token_request::RenewDelegationTokenRequest;
use ottla_messages::renew_delegation_token_response::RenewDelegationTokenResponse;
use ottla_types::{ErrorCode, Timestamp};
use std::collections::HashMap;

/// Maximum number of expired tokens that one command removes. The next command follows at once.
const MAX_REMOVED_AT_ONCE: usize = 1000;

/// Maximum memory for the tokens of one user, enough for about ten thousand. Every authenticated user may create
/// tokens, and every node keeps them in memory.
const MAX_TOTAL_BYTES: usize = 16 << 20;

/// Tokens by signature. Without this map, a request with an invalid signature would need the signatures of all tokens
/// to be computed.
#[derive(Default)]
pub(super) struct Signatures {
    signed: HashMap<Vec<u8>, Signed>,
    /// Memory used by the tokens of each user.
    rooms: HashMap<CompactString, usize>,
}

/// A token in the map of signatures.
struct Signed {
    id: CompactString,
    /// The principal that created the token, and whose memory limit it counts against.
    requester: CompactString,
    /// Approximate size of the token in bytes.
    room: usize,
}

impl Signatures {
    /// Signs all tokens of the image. The map is empty if no secret key is configured.
    pub fn of(config: &BrokerConfig, image: &Image) -> Signatures {
        let mut signatures = Signatures::default();
        if let Some(secret) = Secret::of(config) {
            let tokens = image.delegation_tokens();
            tokens.for_each(|token| signatures.replace(&secret, &token.token_id, Some(token)));
        }
        signatures
    }

    /// Keeps the map in step with the log. Records that are not about tokens are ignored.
    pub fn apply(&mut self, config: &BrokerConfig, record: &MetadataRecord) {
        let (id, token) = match record {
            MetadataRecord::DelegationToken(token) => (&token.token_id, Some(token)),
            MetadataRecord::RemoveDelegationToken(token) => (&token.token_id, None),
            _ => return,
        };
        if let Some(secret) = Secret::of(config) {
            self.replace(&secret, id, token);
        }
    }

    /// Stores the token with this id, or removes it if `token` is `None`.
    fn replace(&mut self, secret: &Secret<'_>, id: &CompactString, token: Option<&DelegationToken>) {
        let signature = secret.sign(id);
        if let Some(old) = self.signed.remove(&signature)
            && let Some(room) = self.rooms.get_mut(&old.requester)
        {
            *room -= old.room;
            if *room == 0 {
                self.rooms.remove(&old.requester);
            }
        }
        if let Some(token) = token {
            let new = Signed {
                id: id.clone(),
                requester: token.requester.clone(),
                room: room(token),
            };
            *self.rooms.entry(new.requester.clone()).or_default() += new.room;
            self.signed.insert(signature, new);
        }
    }

    /// Whether the principal that requests this token stays within `MAX_TOTAL_BYTES` with it.
    fn has_room_for(&self, token: &DelegationToken) -> bool {
        let taken = self.rooms.get(&token.requester).copied().unwrap_or(0);
        taken + room(token) <= MAX_TOTAL_BYTES
    }
}

/// Approximate size of the token in memory.
fn room(token: &DelegationToken) -> usize {
    let names = token.renewers.iter().chain([&token.owner, &token.requester]);
    size_of::<DelegationToken>() + names.map(|name| size_of::<CompactString>() + name.len()).sum::<usize>()
}

impl Controller {
    /// Creates a token that logs in as `owner`. `owner` and `requester` are written `Type:name`. The caller must have
    /// checked that the requester may create tokens for this owner.
    pub fn create_token(
        &self,
        moment: &mut Moment<'_>,
        request: &CreateDelegationTokenRequest,
        (owner, requester): (&str, &str),
    ) -> Outcome<CreateDelegationTokenResponse> {
        let mut response = CreateDelegationTokenResponse::default();
        (response.principal_type, response.principal_name) = parts(owner);
        (
            response.token_requester_principal_type,
            response.token_requester_principal_name,
        ) = parts(requester);
        let secret = match self.token_secret() {
            Ok(secret) => secret,
            Err(error) => {
                response.error_code = error.code();
                return Outcome::reply(response);
            }
        };
        let now = moment.date;
        let longest = self.config().values().long("delegation.token.max.lifetime.ms");
        let max_timestamp = now.saturating_add(shorter(longest, request.max_lifetime_ms));
        let renewers = request.renewers.iter();
        let token = DelegationToken {
            owner: owner.into(),
            requester: requester.into(),
            renewers: renewers
                .map(|renewer| format!("{}:{}", renewer.principal_type, renewer.principal_name).into())
                .collect(),
            issue_timestamp: now,
            max_timestamp,
            expiration_timestamp: max_timestamp.min(now.saturating_add(self.token_renewal_ms())),
            token_id: moment.random.uuid().to_string().into(),
        };
        if !self.signatures.has_room_for(&token) {
            response.error_code = ErrorCode::PolicyViolation.code();
            return Outcome::reply(response);
        }
        response.issue_timestamp_ms = now;
        response.expiry_timestamp_ms = token.expiration_timestamp;
        response.max_timestamp_ms = max_timestamp;
        response.hmac = secret.sign(&token.token_id).into();
        response.token_id = token.token_id.clone();
        Outcome::of(vec![token.into()], response).atomic()
    }

    /// Sets the expiry of a token to one renewal period from now, but not beyond its maximum lifetime.
    pub fn renew_token(
        &self,
        now: Timestamp,
        request: &RenewDelegationTokenRequest,
        renewer: &str,
    ) -> Outcome<RenewDelegationTokenResponse> {
        let answer = |error: ErrorCode, expiry_timestamp_ms| RenewDelegationTokenResponse {
            error_code: error.code(),
            expiry_timestamp_ms,
            ..RenewDelegationTokenResponse::default()
        };
        let token = match self.signed_token(&request.hmac) {
            Ok(token) if is_expired(token, now) => Err(ErrorCode::DelegationTokenExpired),
            Ok(token) if !may_renew(token, renewer) => Err(ErrorCode::DelegationTokenOwnerMismatch),
            token => token,
        };
        match token {
            Ok(token) => {
                let period = shorter(self.token_renewal_ms(), request.renew_period_ms);
                let token = living_until(token, now.saturating_add(period));
                let until = token.expiration_timestamp;
                Outcome::of(vec![token.into()], answer(ErrorCode::None, until)).atomic()
            }
            Err(error) => Outcome::reply(answer(error, 0)),
        }
    }

    /// A negative period expires the token at once. Otherwise it expires after the period.
    pub fn expire_token(
        &self,
        now: Timestamp,
        request: &ExpireDelegationTokenRequest,
        renewer: &str,
    ) -> Outcome<ExpireDelegationTokenResponse> {
        let answer = |error: ErrorCode, expiry_timestamp_ms| ExpireDelegationTokenResponse {
            error_code: error.code(),
            expiry_timestamp_ms,
            ..ExpireDelegationTokenResponse::default()
        };
        let period = request.expiry_time_period_ms;
        let token = match self.signed_token(&request.hmac) {
            Ok(token) if !may_renew(token, renewer) => Err(ErrorCode::DelegationTokenOwnerMismatch),
            Ok(token) if period >= 0 && is_expired(token, now) => Err(ErrorCode::DelegationTokenExpired),
            token => token,
        };
        match token {
            Ok(token) if period < 0 => Outcome::of(vec![removal(token)], answer(ErrorCode::None, now)).atomic(),
            Ok(token) => {
                let token = living_until(token, now.saturating_add(period));
                let until = token.expiration_timestamp;
                Outcome::of(vec![token.into()], answer(ErrorCode::None, until)).atomic()
            }
            Err(error) => Outcome::reply(answer(error, 0)),
        }
    }

    /// Removes a limited number of expired tokens. Returns `true` if there may be more.
    pub fn remove_expired_tokens(&self, now: Timestamp) -> Outcome<bool> {
        let tokens = self.image().delegation_tokens();
        let expired = tokens.filter(|token| is_expired(token, now));
        let records: Vec<_> = expired.take(MAX_REMOVED_AT_ONCE).map(|token| removal(token)).collect();
        let more = records.len() == MAX_REMOVED_AT_ONCE;
        Outcome::of(records, more)
    }

    /// The key that signs tokens, or the error for a cluster that cannot use tokens.
    fn token_secret(&self) -> Result<Secret<'_>, ErrorCode> {
        let secret = Secret::of(self.config()).ok_or(ErrorCode::DelegationTokenAuthDisabled)?;
        if self.level().delegation_tokens() {
            Ok(secret)
        } else {
            Err(ErrorCode::UnsupportedVersion)
        }
    }

    fn token_renewal_ms(&self) -> i64 {
        self.config().values().long("delegation.token.expiry.time.ms")
    }

    /// Finds a token by its HMAC, which is how requests to renew or expire it name it.
    fn signed_token(&self, signature: &[u8]) -> Result<&DelegationToken, ErrorCode> {
        self.token_secret()?;
        let signed = self.signatures.signed.get(signature);
        let found = signed.and_then(|signed| self.image().delegation_token(&signed.id));
        found.map(|token| &**token).ok_or(ErrorCode::DelegationTokenNotFound)
    }
}

/// The requested time, if it is positive and not above the maximum; otherwise the maximum.
fn shorter(max: i64, wanted: i64) -> i64 {
    if wanted > 0 { max.min(wanted) } else { max }
}

/// A copy of the token with a new expiry, limited by its maximum lifetime.
fn living_until(token: &DelegationToken, until: Timestamp) -> DelegationToken {
    DelegationToken {
        expiration_timestamp: until.min(token.max_timestamp),
        ..token.clone()
    }
}

fn removal(token: &DelegationToken) -> MetadataRecord {
    RemoveDelegationTokenRecord {
        token_id: token.token_id.clone(),
    }
    .into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::testing::World;

    #[test]
    fn delegation_tokens_are_removed_after_their_expiry_or_maximum_time() {
        let mut world = World::with_brokers(1);
        let token = |id: String, expiration_timestamp, max_timestamp| {
            let token = DelegationToken {
                token_id: id.into(),
                expiration_timestamp,
                max_timestamp,
                ..DelegationToken::default()
            };
            MetadataRecord::from(token)
        };
        let mut tokens = vec![token("lives".into(), 10, 10), token("is-old".into(), 20, 9)];
        tokens.extend((0..MAX_REMOVED_AT_ONCE).map(|number| token(format!("expired-{number}"), 9, 20)));
        world.write(tokens);
        assert!(world.run(|controller, _| controller.remove_expired_tokens(10)));
        assert!(!world.run(|controller, _| controller.remove_expired_tokens(10)));
        let left: Vec<&str> = world
            .image()
            .delegation_tokens()
            .map(|token| token.token_id.as_str())
            .collect();
        assert_eq!(left, ["lives"]);
    }
}
