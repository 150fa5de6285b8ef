//! Delegation tokens: a client with a token logs in as its owner until the token expires.

use crate::support::client::Client;
use crate::support::{Broker, Start, TestFolder, users};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use ottla_decisions::auth::sasl;
use ottla_decisions::auth::scram::Mechanism;
use ottla_messages::alter_user_scram_credentials_request::{AlterUserScramCredentialsRequest, ScramCredentialDeletion};
use ottla_messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResponse;
use ottla_messages::create_delegation_token_request::CreateDelegationTokenRequest;
use ottla_messages::create_delegation_token_response::CreateDelegationTokenResponse;
use ottla_messages::describe_delegation_token_request::DescribeDelegationTokenRequest;
use ottla_messages::describe_delegation_token_response::DescribeDelegationTokenResponse;
use ottla_messages::expire_delegation_token_request::ExpireDelegationTokenRequest;
use ottla_messages::expire_delegation_token_response::ExpireDelegationTokenResponse;

const NOT_ALLOWED: i16 = 64;
const USERS: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"alice\" password=\"secret\" \
                     user_alice=\"secret\";";

/// Starts a broker that looks for expired tokens constantly.
fn start(folder: &TestFolder) -> Broker {
    Start::on(folder.path())
        .set("listeners", "SASL_PLAINTEXT://127.0.0.1:0")
        .set("security.inter.broker.protocol", "SASL_PLAINTEXT")
        .set("sasl.mechanism.inter.broker.protocol", "PLAIN")
        .set("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512")
        .set("listener.name.sasl_plaintext.plain.sasl.jaas.config", USERS)
        .set("delegation.token.secret.key", "signed-with-this")
        .set("delegation.token.expiry.check.interval.ms", "20")
        .start()
}

/// Logs in. Returns the client and the session lifetime, or `None` if the login fails.
fn prove(broker: &Broker, mechanism: &str, login: sasl::Client) -> Option<(Client, i64)> {
    let mut client = broker.client();
    let lifetime = client.log_in(mechanism, login)?;
    Some((client, lifetime))
}

fn alice(broker: &Broker) -> Client {
    let login = sasl::Client::Plain {
        user: "alice".to_owned(),
        password: "secret".to_owned(),
    };
    prove(broker, "PLAIN", login).unwrap().0
}

fn by_token(broker: &Broker, mechanism: &str, id: &str, hmac: &[u8]) -> Option<(Client, i64)> {
    let known = Mechanism::from_name(mechanism).unwrap();
    let login = sasl::Client::scram(known, id, &BASE64_STANDARD.encode(hmac), "nonce".to_owned());
    prove(broker, mechanism, login.of_token())
}

fn make(client: &mut Client, max_lifetime_ms: i64) -> CreateDelegationTokenResponse {
    let request = CreateDelegationTokenRequest {
        max_lifetime_ms,
        ..CreateDelegationTokenRequest::default()
    };
    client.call(3, &request).unwrap()
}

fn end(client: &mut Client, token: &CreateDelegationTokenResponse) {
    let request = ExpireDelegationTokenRequest {
        hmac: token.hmac.clone(),
        expiry_time_period_ms: -1,
    };
    let ended: ExpireDelegationTokenResponse = client.call(2, &request).unwrap();
    assert_eq!(ended.error_code, 0);
}

fn tokens(client: &mut Client) -> DescribeDelegationTokenResponse {
    client
        .call(3, &DescribeDelegationTokenRequest { owners: None })
        .unwrap()
}

#[test]
fn a_delegation_token_can_be_used_until_it_is_revoked() {
    let folder = TestFolder::make();
    let broker = start(&folder);
    let mut alice = alice(&broker);
    let token = make(&mut alice, -1);
    assert_eq!(
        (token.error_code, token.principal_name.as_str()),
        (0, "alice"),
        "{token:?}"
    );
    for mechanism in ["SCRAM-SHA-256", "SCRAM-SHA-512"] {
        let (mut holder, lifetime) = by_token(&broker, mechanism, &token.token_id, &token.hmac).unwrap();
        assert!(lifetime > 0 && lifetime <= 24 * 3600 * 1000, "{lifetime}");
        holder.metadata().unwrap();
        // A client that has logged in with a token can neither create nor list tokens.
        assert_eq!(make(&mut holder, -1).error_code, NOT_ALLOWED);
        assert_eq!(tokens(&mut holder).error_code, NOT_ALLOWED);
        assert!(by_token(&broker, mechanism, &token.token_id, b"guessed").is_none());
        assert!(by_token(&broker, mechanism, "alice", &token.hmac).is_none());
    }
    end(&mut alice, &token);
    assert!(by_token(&broker, "SCRAM-SHA-256", &token.token_id, &token.hmac).is_none());
}

#[test]
fn the_responses_to_a_login_do_not_reveal_whether_a_token_exists() {
    let folder = TestFolder::make();
    let broker = start(&folder);
    let mut alice = alice(&broker);
    let token = make(&mut alice, -1);
    // Returns the challenge without its random nonce, and the error for a wrong proof.
    let guess = || {
        let mut client = users::name_mechanism(broker.address(), "SCRAM-SHA-256");
        let first = client.authenticate(&format!("n,,n={},r=nonce,tokenauth=true", token.token_id));
        let challenge = String::from_utf8(first.auth_bytes.to_vec()).unwrap();
        let (nonce, salt_and_iterations) = challenge.split_once(',').expect("a challenge");
        let last = client.authenticate(&format!("c=biws,{nonce},p={}", BASE64_STANDARD.encode([0; 32])));
        (salt_and_iterations.to_owned(), last.error_code, last.error_message)
    };
    let while_it_exists = guess();
    end(&mut alice, &token);
    assert_eq!(guess(), while_it_exists);
}

#[test]
fn tokens_can_be_created_after_reauthentication_with_a_password() {
    let folder = TestFolder::make();
    let broker = start(&folder);
    let mut alice = alice(&broker);
    let request = AlterUserScramCredentialsRequest {
        upsertions: vec![users::credential("alice", "secret")],
        deletions: Vec::new(),
    };
    let answer: AlterUserScramCredentialsResponse = alice.call(0, &request).unwrap();
    assert_eq!(answer.results[0].error_code, 0);
    let token = make(&mut alice, -1);
    let hash = Mechanism::Sha256;
    let (mut holder, _) = by_token(&broker, hash.name(), &token.token_id, &token.hmac).unwrap();
    assert_eq!(make(&mut holder, -1).error_code, NOT_ALLOWED);
    let login = sasl::Client::scram(hash, "alice", "secret", "nonce".to_owned());
    holder.log_in(hash.name(), login).unwrap();
    assert_eq!(make(&mut holder, -1).error_code, 0);
}

/// Apache Kafka 4.3.1 behaves the same.
#[test]
fn a_connection_outlives_the_removal_of_its_password_or_token() {
    let folder = TestFolder::make();
    let broker = start(&folder);
    let mut alice = alice(&broker);
    let hash = Mechanism::Sha256;
    let created = users::credential("carol", "secret");
    let removed = ScramCredentialDeletion {
        name: "carol".into(),
        mechanism: hash as i8,
    };
    let mut alter = |upsertions, deletions| {
        let request = AlterUserScramCredentialsRequest { upsertions, deletions };
        let answer: AlterUserScramCredentialsResponse = alice.call(0, &request).unwrap();
        assert_eq!(answer.results[0].error_code, 0);
    };
    alter(vec![created], Vec::new());
    let by_password = || {
        let login = sasl::Client::scram(hash, "carol", "secret", "nonce".to_owned());
        prove(&broker, hash.name(), login)
    };
    let (mut carol, _) = by_password().unwrap();
    alter(Vec::new(), vec![removed]);
    assert!(by_password().is_none());
    carol.metadata().unwrap();
    let token = make(&mut alice, -1);
    let (mut holder, _) = by_token(&broker, hash.name(), &token.token_id, &token.hmac).unwrap();
    end(&mut alice, &token);
    assert!(by_token(&broker, hash.name(), &token.token_id, &token.hmac).is_none());
    holder.metadata().unwrap();
}

#[test]
fn an_expired_delegation_token_ends_its_session_and_is_removed() {
    let folder = TestFolder::make();
    let broker = start(&folder);
    let mut alice = alice(&broker);
    let token = make(&mut alice, 2_000);
    let (mut holder, lifetime) = by_token(&broker, "SCRAM-SHA-256", &token.token_id, &token.hmac).unwrap();
    assert!(lifetime <= 2_000, "{lifetime}");
    while holder.metadata().is_ok() {}
    while !tokens(&mut alice).tokens.is_empty() {}
    assert!(by_token(&broker, "SCRAM-SHA-256", &token.token_id, &token.hmac).is_none());
}
