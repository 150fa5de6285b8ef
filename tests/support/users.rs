//! A broker with SASL logins and ACLs.

use crate::support::Start;
use crate::support::client::Client;
use ottla_decisions::auth::sasl;
use ottla_decisions::auth::scram::Mechanism;
use ottla_messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use ottla_messages::create_acls_request::{AclCreation, CreateAclsRequest};
use ottla_messages::create_acls_response::CreateAclsResponse;
use ottla_messages::sasl_authenticate_request::SaslAuthenticateRequest;
use ottla_messages::sasl_authenticate_response::SaslAuthenticateResponse;
use ottla_messages::sasl_handshake_request::SaslHandshakeRequest;
use ottla_messages::sasl_handshake_response::SaslHandshakeResponse;
use std::io::{Read, Write};
use std::path::Path;

pub const AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";

/// Configures the broker. `admin` may do everything; `alice` and `bob` can log in but have no rights.
pub fn broker(folder: &Path) -> Start {
    let users = ["admin", "alice", "bob"].map(|user| format!("user_{user}=\"{user}-secret\""));
    let login = format!(
        "{PLAIN} required username=\"admin\" password=\"admin-secret\" {};",
        users.join(" ")
    );
    Start::on(folder)
        .set("listeners", "SASL_PLAINTEXT://127.0.0.1:0")
        .set("security.inter.broker.protocol", "SASL_PLAINTEXT")
        .set("sasl.mechanism.inter.broker.protocol", "PLAIN")
        .set("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256")
        .set("listener.name.sasl_plaintext.plain.sasl.jaas.config", &login)
        .set("authorizer.class.name", AUTHORIZER)
        .set("super.users", "User:admin")
}

/// Connects and logs in as `user`.
pub fn come(address: (&str, u16), user: &str) -> Client {
    let mut client = name_mechanism(address, "PLAIN");
    let answer = client.authenticate(&format!("\0{user}\0{user}-secret"));
    assert_eq!(answer.error_code, 0, "{user}");
    client
}

/// Connects and selects a SASL mechanism. The login itself comes next.
pub fn name_mechanism(address: (&str, u16), name: &str) -> Client {
    let mut client = Client::connect(address).unwrap();
    client.handshake(name);
    client
}

/// A credential for SCRAM-SHA-256.
pub fn credential(user: &str, password: &str) -> ScramCredentialUpsertion {
    let salt = password.as_bytes().to_vec();
    ScramCredentialUpsertion {
        name: user.into(),
        mechanism: Mechanism::Sha256 as i8,
        iterations: 4096,
        salted_password: Mechanism::Sha256.salted_password(password, &salt, 4096).into(),
        salt: salt.into(),
    }
}

impl<S: Read + Write> Client<S> {
    /// Selects a SASL mechanism, which must be enabled.
    #[track_caller]
    pub fn handshake(&mut self, name: &str) {
        let mechanism = SaslHandshakeRequest { mechanism: name.into() };
        let answer: SaslHandshakeResponse = self.call(1, &mechanism).unwrap();
        assert_eq!(answer.error_code, 0, "{name}");
    }

    /// Runs a whole login. Returns the lifetime of the session, or `None` if the broker refuses.
    pub fn log_in(&mut self, mechanism: &str, mut login: sasl::Client) -> Option<i64> {
        self.handshake(mechanism);
        let mut token = login.begin();
        loop {
            let auth_bytes = token.into();
            let answer: SaslAuthenticateResponse = self.call(2, &SaslAuthenticateRequest { auth_bytes }).unwrap();
            if answer.error_code != 0 {
                return None;
            }
            match login.step(&answer.auth_bytes).unwrap() {
                Some(next) => token = next,
                None => return Some(answer.session_lifetime_ms),
            }
        }
    }

    /// Sends the next SASL token of the login.
    pub fn authenticate(&mut self, token: &str) -> SaslAuthenticateResponse {
        let auth_bytes = token.as_bytes().to_vec().into();
        self.call(2, &SaslAuthenticateRequest { auth_bytes }).unwrap()
    }

    /// Allows an operation on a resource. `operation` and `kind` are Kafka's numeric codes.
    pub fn allow(&mut self, user: &str, operation: i8, (kind, name): (i8, &str)) {
        let creation = AclCreation {
            resource_type: kind,
            resource_name: name.into(),
            resource_pattern_type: 3,
            principal: format!("User:{user}").into(),
            host: "*".into(),
            operation,
            permission_type: 3,
        };
        let request = CreateAclsRequest {
            creations: vec![creation],
        };
        let answer: CreateAclsResponse = self.call(3, &request).unwrap();
        assert_eq!(answer.results[0].error_code, 0, "{user}");
    }
}
