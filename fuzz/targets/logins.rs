//! Messages of clients that have not authenticated yet, and configuration texts for authentication.

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use ottla_decisions::auth::sasl::{Client, Mechanism, Proven, Server, Step, Token, Users};
use ottla_decisions::auth::scram;
use ottla_decisions::metadata::ScramCredential;
use ottla_security::jaas;
use ottla_security::oauth::jwt;
use ottla_security::oauth::jwt::{Expected, Keys};
use ottla_tls::{ClientAuth, Rules, Secured, Store, TlsSettings};
use ring::signature::{Ed25519KeyPair, KeyPair};
use std::sync::LazyLock;

const MECHANISMS: [&str; 4] = ["PLAIN", "OAUTHBEARER", "SCRAM-SHA-256", "SCRAM-SHA-512"];
/// Stands between the tokens of a client; no text has it.
const NEXT: u8 = 0xff;
const SALT: &[u8] = b"salt";
const ITERATIONS: i32 = 4096;

/// There is one user, and one identity provider.
struct Known {
    credentials: [ScramCredential; 2],
    provider: Ed25519KeyPair,
    keys: Keys,
}

static KNOWN: LazyLock<Known> = LazyLock::new(|| {
    let provider = Ed25519KeyPair::from_seed_unchecked(&[7; 32]).expect("a key");
    let x = BASE64_URL_SAFE_NO_PAD.encode(provider.public_key());
    let keys = format!("{{\"keys\":[{{\"kty\":\"OKP\",\"crv\":\"Ed25519\",\"x\":\"{x}\"}}]}}");
    Known {
        credentials: [scram::Mechanism::Sha256, scram::Mechanism::Sha512].map(|hash| {
            let salted = hash.salted_password("secret", SALT, ITERATIONS);
            ScramCredential {
                salt: SALT.to_vec().into(),
                stored_key: hash.stored_key(&salted).into(),
                server_key: hash.server_key(&salted).into(),
                iterations: ITERATIONS,
            }
        }),
        keys: Keys::parse(&keys).expect("keys"),
        provider,
    }
});

impl Users for Known {
    fn has_password(&self, user: &str, password: &str) -> bool {
        (user, password) == ("alice", "secret")
    }

    fn scram(&self, user: &str, hash: scram::Mechanism) -> Option<ScramCredential> {
        (user == "alice").then(|| self.credentials[usize::from(hash == scram::Mechanism::Sha512)].clone())
    }

    fn token(&self, _: &str, _: scram::Mechanism) -> Option<Token> {
        None
    }

    fn has_token(&self, token: &str) -> Option<Proven> {
        let expected = Expected {
            audiences: Vec::new(),
            issuer: None,
            skew: 0,
            subject_claim: "sub".to_owned(),
            scope_claim: "scope".to_owned(),
        };
        let bearer = jwt::verify_token(token, &self.keys, &expected, 1_000).ok()?;
        Some(Proven {
            user: bearer.user,
            until: Some(bearer.until),
            by_token: false,
        })
    }
}

/// A mechanism by its number, and the tokens of a client.
pub fn logins(data: &[u8]) {
    let Some((first, tokens)) = data.split_first() else {
        return;
    };
    let name = MECHANISMS[usize::from(*first) % MECHANISMS.len()];
    let mechanism = Mechanism::from_name(name).expect("a mechanism");
    let mut server = Server::new(mechanism, "nonce".to_owned());
    for token in tokens.split(|byte| *byte == NEXT) {
        match server.step(&*KNOWN, token) {
            Ok(Step::Ask(_)) => {}
            Ok(Step::Done(_, proven)) => {
                assert_eq!(proven.user, "alice");
                return;
            }
            Err(_) => return,
        }
    }
}

/// A whole login by each mechanism.
pub fn seeds() -> Vec<Vec<u8>> {
    let signed =
        [r#"{"alg":"EdDSA"}"#, r#"{"sub":"alice","iat":0,"exp":9}"#].map(|part| BASE64_URL_SAFE_NO_PAD.encode(part));
    let signed = signed.join(".");
    let signature = BASE64_URL_SAFE_NO_PAD.encode(KNOWN.provider.sign(signed.as_bytes()));
    let bearer = format!("{signed}.{signature}");
    let login = |(number, name): (usize, &&str)| {
        let mechanism = Mechanism::from_name(name).expect("a mechanism");
        let mut client = match mechanism {
            Mechanism::Bearer => Client::Bearer(format!("n,,\u{1}auth=Bearer {bearer}\u{1}\u{1}").into_bytes()),
            Mechanism::Scram(hash) => Client::scram(hash, "alice", "secret", "client".to_owned()),
            _ => Client::Plain {
                user: "alice".to_owned(),
                password: "secret".to_owned(),
            },
        };
        let mut server = Server::new(mechanism, "nonce".to_owned());
        let mut seed = vec![number as u8];
        let mut token = client.begin();
        loop {
            seed.extend_from_slice(&token);
            match server.step(&*KNOWN, &token).expect("a login") {
                Step::Done(..) => return seed,
                Step::Ask(asked) => token = client.step(&asked).expect("an answer").expect("a token"),
            }
            seed.push(NEXT);
        }
    };
    MECHANISMS.iter().enumerate().map(login).collect()
}

/// JAAS, the rules for the names in certificates, the keys of a provider, and PEM.
pub fn texts(data: &[u8]) {
    let text = &String::from_utf8_lossy(data);
    let _ = (jaas::parse(text), Keys::parse(text), jwt::key_id(text));
    if let Ok(rules) = Rules::parse(text) {
        let _ = (rules.principal("CN=alice,O=Ottla"), rules.principal(text));
    }
    let nowhere = || Store {
        kind: "PEM".to_owned(),
        location: None,
        password: None,
    };
    let _ = Secured::new(TlsSettings {
        key_location: None,
        keystore: nowhere(),
        key: Some(text.to_string()),
        chain: Some(text.to_string()),
        key_password: Some("store-secret".to_owned()),
        truststore: nowhere(),
        certificates: Some(text.to_string()),
        protocols: vec!["TLSv1.3".to_owned()],
        suites: Vec::new(),
        client_auth: ClientAuth::Required,
        checks_names: true,
        rules: Rules::parse("DEFAULT").expect("rules"),
        allows_other_names: false,
        allows_other_alternatives: false,
    });
}
