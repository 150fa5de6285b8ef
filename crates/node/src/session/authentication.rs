//! Authentication of a connection (KIP-43, KIP-152) and re-authentication (KIP-368).
//!
//! The client may ask for the API versions first. Then it names a SASL mechanism and exchanges tokens.
//!
//! `Authentication` is the state machine for one login. It does not touch the socket: `net/connection.rs` passes each
//! frame to `handle_frame`, and sends what comes back. The mechanisms themselves are in `ottla_decisions::auth`.
//!
//! A session expires with its credentials or after `connections.max.reauth.ms`. Before that, the client may log in
//! again on the same connection, with the same mechanism and the same principal.

use crate::logging::audit::{AuditEvent, AuditLog, audit};
use crate::session::outcome::{Outcome, encoded};
use crate::session::peer::Peer;
use crate::session::users::{UserDirectory, UserSources, mechanisms};
use bytes::{Bytes, BytesMut};
use compact_str::CompactString;
use ottla_config::value::Value;
use ottla_decisions::auth::sasl::{Denied, Mechanism, Proven, Server, Step, bearer};
use ottla_messages::api_versions_request::ApiVersionsRequest;
use ottla_messages::api_versions_response::ApiVersionsResponse;
use ottla_messages::sasl_authenticate_request::SaslAuthenticateRequest;
use ottla_messages::sasl_authenticate_response::SaslAuthenticateResponse;
use ottla_messages::sasl_handshake_request::SaslHandshakeRequest;
use ottla_messages::sasl_handshake_response::SaslHandshakeResponse;
use ottla_messages::wire::Reader;
use ottla_messages::writer::Part;
use ottla_messages::{Failing, Message};
use ottla_system::Instant;
use ottla_types::protocol::header;
use ottla_types::protocol::header::Prefix;
use ottla_types::protocol::principal::Principal;
use ottla_types::{ErrorCode, Uuid};
use std::sync::Arc;
use std::time::Duration;

/// Whether a request is a SaslHandshake, which begins a login.
pub fn is_handshake(frame: &[u8]) -> bool {
    frame.starts_with(&SaslHandshakeRequest::KEY.to_be_bytes())
}

/// A client that has authenticated, and how long that is valid.
#[derive(Clone)]
pub struct Session {
    pub peer: Arc<Peer>,
    mechanism: Mechanism,
    /// When the session expires, unless the client authenticates again before; `None` for never.
    until: Option<Instant>,
    /// When the client last authenticated again on this connection; `None` after its first login.
    again: Option<Instant>,
}

/// Minimum time between re-authentications, so that a client cannot keep this broker busy with logins. The first one
/// may come at any time.
const MIN_INTERVAL: Duration = Duration::from_secs(1);

impl Session {
    /// Whether the session has expired. The connection is then closed at the next request that is not a
    /// re-authentication.
    pub fn is_over(&self) -> bool {
        self.until.is_some_and(|until| Instant::now() > until)
    }

    /// Whether a handshake may begin a re-authentication now. If not, it is refused like any handshake at the wrong
    /// time.
    pub fn may_begin_again(&self) -> bool {
        self.until.is_some() && self.again.is_none_or(|again| again.elapsed() >= MIN_INTERVAL)
    }
}

/// How a login continues after a request of the client.
pub enum LoginStep {
    /// The login continues with this response.
    Answer(Vec<Part>),
    /// The client is authenticated.
    Enters(Vec<Part>, Session),
    /// The login has failed. Contains the last response, if there is one, and the reason for the log.
    Refused(Vec<Part>, String),
    /// The connection closes without a response. This does not count as a failed login, so the client may try again.
    /// Contains the reason for the log.
    Leaves(String),
}

/// What the client has to send next.
enum Expected {
    VersionsOrMechanism,
    Mechanism,
    /// A token of the mechanism: in a SaslAuthenticate request if `wrapped`, else in a bare frame, as old clients send
    /// it after SaslHandshake v0.
    Tokens {
        mechanism: Mechanism,
        server: Server,
        wrapped: bool,
    },
}

/// A login in progress.
pub struct Authentication<'a> {
    users: &'a UserSources,
    audit_log: &'a AuditLog,
    /// Returns a new random id, for nonces.
    fresh_id: fn() -> Uuid,
    peer: Arc<Peer>,
    expected: Expected,
    /// The earlier session, if the client authenticates again.
    before: Option<Session>,
    /// The user for whom the client tries a password. Empty for other kinds of credentials.
    pub claimed: String,
    pub client_id: Option<CompactString>,
}

impl<'a> Authentication<'a> {
    /// Begins a login. `before` is the current session if this is a re-authentication.
    pub fn new(
        users: &'a UserSources,
        audit_log: &'a AuditLog,
        fresh_id: fn() -> Uuid,
        peer: &Arc<Peer>,
        before: Option<Session>,
    ) -> Self {
        Authentication {
            users,
            audit_log,
            fresh_id,
            peer: peer.clone(),
            expected: Expected::VersionsOrMechanism,
            before,
            claimed: String::new(),
            client_id: None,
        }
    }

    /// Handles the next frame of the client. `dispatch` handles it if it is an ApiVersions request.
    pub async fn handle_frame<F: Future<Output = Outcome>>(
        &mut self,
        frame: Bytes,
        dispatch: impl FnOnce(Bytes) -> F,
    ) -> LoginStep {
        let step = self.step(frame, dispatch).await;
        match &step {
            LoginStep::Answer(_) => {}
            // The entry was written when the token was rejected.
            LoginStep::Refused(_, reason) if reason == bearer::INVALID_TOKEN => {}
            LoginStep::Enters(_, session) => self.audit(Ok(&session.peer.principal)),
            LoginStep::Refused(_, reason) | LoginStep::Leaves(reason) => self.audit(Err(reason)),
        }
        step
    }

    fn audit(&self, outcome: Result<&Principal, &str>) {
        let mechanism = match self.expected {
            Expected::Tokens { mechanism, .. } => Some(mechanism.name()),
            Expected::VersionsOrMechanism | Expected::Mechanism => None,
        };
        audit!(
            self.audit_log,
            AuditEvent::of_authentication(outcome.is_ok()),
            principal = outcome.ok().map(Principal::to_string),
            user = Some(&self.claimed).filter(|user| !user.is_empty()),
            address = self.peer.address.ip(),
            client_id = self.client_id.as_deref(),
            listener = &*self.peer.listener,
            mechanism,
            delegation_token = outcome.is_ok_and(|principal| principal.by_token).then_some(true),
            reauthentication = self.before.is_some().then_some(true),
            reason = outcome.err()
        );
    }

    async fn step<F: Future<Output = Outcome>>(
        &mut self,
        frame: Bytes,
        dispatch: impl FnOnce(Bytes) -> F,
    ) -> LoginStep {
        let refuse = |reason: &str| LoginStep::Refused(Vec::new(), reason.to_owned());
        if let Expected::Tokens { wrapped: false, .. } = self.expected {
            return self.bare_token(&frame);
        }
        let Some(prefix) = Prefix::read(&frame) else {
            return refuse("a request with an incomplete header");
        };
        self.client_id = header::client_id(&mut Reader::new(frame.clone()), false).unwrap_or_default();
        match (&self.expected, prefix.key) {
            (Expected::VersionsOrMechanism, ApiVersionsRequest::KEY) => self.versions(dispatch(frame).await),
            (Expected::VersionsOrMechanism | Expected::Mechanism, SaslHandshakeRequest::KEY) => {
                self.handshake(prefix, frame)
            }
            (Expected::Tokens { .. }, SaslAuthenticateRequest::KEY) => self.token(prefix, frame),
            (Expected::VersionsOrMechanism, _) => refuse(
                "Invalid request, potential reasons: kafka client configured with the wrong security protocol, it does not \
                 support KIP-43 or it is not a kafka client.",
            ),
            (Expected::Tokens { .. }, SaslHandshakeRequest::KEY | ApiVersionsRequest::KEY) => out_of_place(prefix),
            (_, key) => refuse(&format!("a request with API key {key} during authentication")),
        }
    }

    /// Passes on the response to ApiVersions. After a successful one, the client has to name its mechanism.
    fn versions(&mut self, outcome: Outcome) -> LoginStep {
        match outcome {
            Outcome::Answer(parts) => {
                // After an error the client may request the versions again. The error code follows the frame's size and
                // the correlation id.
                if matches!(parts.first(), Some(Part::Own(answer)) if answer.get(8..10) == Some(&[0, 0])) {
                    self.expected = Expected::Mechanism;
                }
                LoginStep::Answer(parts)
            }
            Outcome::Close(reason) => LoginStep::Refused(Vec::new(), reason),
            Outcome::Later(_) | Outcome::Silence => LoginStep::Refused(Vec::new(), "no answer".to_owned()),
        }
    }

    /// Handles SaslHandshake. The response lists the listener's mechanisms, also if the client named another one.
    fn handshake(&mut self, prefix: Prefix, frame: Bytes) -> LoginStep {
        let request: SaslHandshakeRequest = match read(prefix, frame) {
            Ok(request) => request,
            Err(reason) => return LoginStep::Refused(Vec::new(), reason),
        };
        let offered = mechanisms(&self.users.config(), &self.peer.listener);
        let named = offered
            .iter()
            .copied()
            .find(|offered| offered.name() == request.mechanism);
        let answer = |error: ErrorCode| {
            let response = SaslHandshakeResponse {
                error_code: error.code(),
                mechanisms: offered.iter().map(|offered| offered.name().into()).collect(),
            };
            encoded(&response, prefix)
        };
        let Some(mechanism) = named else {
            let reason = format!("Unsupported SASL mechanism {}", request.mechanism);
            return LoginStep::Refused(answer(ErrorCode::UnsupportedSaslMechanism), reason);
        };
        if let Some(before) = self.before.as_ref().filter(|before| before.mechanism != mechanism) {
            let reason = format!(
                "SASL mechanism '{}' requested by client is not supported for re-authentication of mechanism '{}'",
                mechanism.name(),
                before.mechanism.name()
            );
            return LoginStep::Refused(answer(ErrorCode::None), reason);
        }
        let nonce = (self.fresh_id)().to_string() + &(self.fresh_id)().to_string();
        self.expected = Expected::Tokens {
            mechanism,
            server: Server::new(mechanism, nonce),
            wrapped: prefix.version >= 1,
        };
        LoginStep::Answer(answer(ErrorCode::None))
    }

    /// Handles SaslAuthenticate. The last response has the session's lifetime, or 0 if it does not expire (KIP-368).
    fn token(&mut self, prefix: Prefix, frame: Bytes) -> LoginStep {
        let request: SaslAuthenticateRequest = match read(prefix, frame) {
            Ok(request) => request,
            Err(reason) => return LoginStep::Refused(Vec::new(), reason),
        };
        let answer = |auth_bytes: Vec<u8>, lifetime: Option<Duration>| {
            let response = SaslAuthenticateResponse {
                auth_bytes: auth_bytes.into(),
                session_lifetime_ms: lifetime.map_or(0, |lifetime| lifetime.as_millis() as i64),
                ..SaslAuthenticateResponse::default()
            };
            encoded(&response, prefix)
        };
        match self.evaluate_token(&request.auth_bytes) {
            Ok(TokenOutcome::Ask(token)) => LoginStep::Answer(answer(token, None)),
            Ok(TokenOutcome::Enters(token, session, lifetime)) => LoginStep::Enters(answer(token, lifetime), session),
            Ok(TokenOutcome::Leaves(reason)) => LoginStep::Leaves(reason),
            Err(LoginError { client_message, reason }) => {
                let response = SaslAuthenticateResponse {
                    error_code: ErrorCode::SaslAuthenticationFailed.code(),
                    error_message: Some(client_message.into()),
                    ..SaslAuthenticateResponse::default()
                };
                LoginStep::Refused(encoded(&response, prefix), reason)
            }
        }
    }

    /// Handles a token after SaslHandshake v0: a length and bytes, without a Kafka header. This format cannot carry an
    /// error, so a failed login just closes the connection.
    fn bare_token(&mut self, token: &[u8]) -> LoginStep {
        let answer = |token: Vec<u8>| {
            let mut frame = BytesMut::with_capacity(4 + token.len());
            frame.extend_from_slice(&(token.len() as u32).to_be_bytes());
            frame.extend_from_slice(&token);
            vec![Part::Own(frame)]
        };
        match self.evaluate_token(token) {
            Ok(TokenOutcome::Ask(token)) => LoginStep::Answer(answer(token)),
            Ok(TokenOutcome::Enters(token, session, _)) => LoginStep::Enters(answer(token), session),
            Ok(TokenOutcome::Leaves(reason)) => LoginStep::Leaves(reason),
            Err(failure) => LoginStep::Refused(Vec::new(), failure.reason),
        }
    }

    /// Passes a token to the mechanism, and creates the session if that was the last one.
    fn evaluate_token(&mut self, token: &[u8]) -> Result<TokenOutcome, LoginError> {
        let Expected::Tokens { mechanism, server, .. } = &mut self.expected else {
            return Err(LoginError::visible_to_client("no mechanism was specified".to_owned()));
        };
        let mechanism = *mechanism;
        let users = UserDirectory::of(self.users, &self.peer.listener, mechanism);
        let step = server.step(&users, token);
        if let Some(user) = users.claimed.into_inner() {
            self.claimed = user;
        }
        match step {
            Ok(Step::Ask(token)) => {
                // A client may disconnect or try another token instead of confirming the rejection.
                if mechanism == Mechanism::Bearer {
                    self.audit(Err("the token is invalid"));
                }
                Ok(TokenOutcome::Ask(token))
            }
            Ok(Step::Done(token, proven)) => {
                let (session, lifetime) = self.session(mechanism, &proven)?;
                Ok(TokenOutcome::Enters(token, session, lifetime))
            }
            Err(Denied::ForNow(reason)) => Ok(TokenOutcome::Leaves(reason)),
            Err(Denied::Told(reason)) => Err(LoginError::visible_to_client(reason)),
            Err(Denied::Hidden(reason)) => Err(LoginError::hidden(reason, mechanism.name(), self.before.is_some())),
        }
    }

    /// The session of a client that has proven its identity, and its lifetime. A re-authentication must keep the
    /// principal.
    fn session(&self, mechanism: Mechanism, proven: &Proven) -> Result<(Session, Option<Duration>), LoginError> {
        let principal = Principal {
            name: proven.user.as_str().into(),
            by_token: proven.by_token,
            ..Principal::anonymous()
        };
        let before = self.before.as_ref().map(|before| &before.peer.principal);
        if let Some(before) = before.filter(|before| before.to_string() != principal.to_string()) {
            let audit_name = |principal: &Principal| format!("{}.{}", principal.kind, principal.name);
            let before = audit_name(before);
            let wanted = audit_name(&principal);
            let reason = format!("Cannot change principals during re-authentication from {before}: {wanted}");
            return Err(LoginError::visible_to_client(reason));
        }
        let now = Instant::now();
        let lifetime = self.lifetime(mechanism, proven);
        let session = Session {
            peer: Arc::new(self.peer.named(principal)),
            mechanism,
            until: lifetime.map(|lifetime| now + lifetime),
            again: self.before.is_some().then_some(now),
        };
        Ok((session, lifetime))
    }

    /// How long the session is valid: limited by the credentials and by `connections.max.reauth.ms`.
    fn lifetime(&self, mechanism: Mechanism, proven: &Proven) -> Option<Duration> {
        let config = self.users.config();
        let listener = &self.peer.listener;
        let key = "connections.max.reauth.ms";
        let max = config.mechanism_value(listener, mechanism.name(), key);
        let max = match max.or_else(|_| config.listener_value(listener, key)) {
            Ok(Value::Long(max)) => max,
            _ => 0,
        };
        let of_proof = proven.until.map(|until| until - self.users.clock.now());
        let shorter = [Some(max).filter(|max| *max > 0), of_proof].into_iter().flatten().min();
        shorter.map(|lifetime| Duration::from_millis(lifetime.max(0) as u64))
    }
}

/// The response to a request that is not allowed during a login. Kafka parses the whole request first. Here only its
/// header is read, because the client has not authenticated.
fn out_of_place(prefix: Prefix) -> LoginStep {
    let error = ErrorCode::IllegalSaslState.code();
    let answer = match prefix.key {
        SaslHandshakeRequest::KEY => encoded(&SaslHandshakeResponse::failed(error), prefix),
        _ => encoded(&ApiVersionsResponse::failed(error), prefix),
    };
    let version = prefix.version;
    let reason = format!("API key {}, version {version}, during authentication", prefix.key);
    if (0..=ApiVersionsRequest::LAST_VERSION).contains(&version) {
        LoginStep::Refused(answer, reason)
    } else {
        LoginStep::Refused(Vec::new(), reason)
    }
}

/// How the login continues after a token. The variants correspond to those of `LoginStep`.
enum TokenOutcome {
    Ask(Vec<u8>),
    Enters(Vec<u8>, Session, Option<Duration>),
    Leaves(String),
}

/// Why a login failed: what the client is told, and the reason for the log.
struct LoginError {
    client_message: String,
    reason: String,
}

impl LoginError {
    /// A failure whose reason the client may see.
    fn visible_to_client(reason: String) -> LoginError {
        LoginError {
            // The log line already begins with these words.
            reason: reason.trim_start_matches("Authentication failed: ").to_owned(),
            client_message: reason,
        }
    }

    /// The response says only that the credentials are invalid, not why.
    fn hidden(reason: &str, mechanism: &str, again: bool) -> LoginError {
        let prefix = if again { "re-" } else { "" };
        let client_message = format!(
            "Authentication failed during {prefix}authentication due to invalid credentials with SASL mechanism {mechanism}"
        );
        LoginError {
            reason: format!("{mechanism}: {reason}"),
            client_message,
        }
    }
}

/// Decodes a request of type `Q`. Its API key was checked before.
fn read<Q: Message>(prefix: Prefix, frame: Bytes) -> Result<Q, String> {
    let version = prefix.version;
    if !(Q::FIRST_VERSION..=Q::LAST_VERSION).contains(&version) {
        return Err(format!("version {version} of API key {} is not supported", Q::KEY));
    }
    let mut reader = Reader::new(frame);
    let read =
        header::client_id(&mut reader, version >= Q::FIRST_FLEXIBLE).and_then(|_| Q::decode(&mut reader, version));
    read.map_err(|error| format!("a malformed request (API key {}, version {version}): {error}", Q::KEY))
}
