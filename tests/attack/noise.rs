//! Random bytes before authentication, in SASL logins and in TLS handshakes.

use crate::duration;
use crate::support::certificates::{Authority, connect};
use crate::support::client::frame;
use crate::support::random::Random;
use crate::support::{TestFolder, users};
use bytes::Bytes;
use ottla_messages::api_versions_request::ApiVersionsRequest;
use ottla_messages::sasl_authenticate_request::SaslAuthenticateRequest;
use ottla_messages::sasl_handshake_request::SaslHandshakeRequest;
use rustls::{ClientConfig, ClientConnection, RootCertStore};
use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Everything that a client sends to log in, without waiting for responses.
fn login(mechanism: &str, handshake: i16, tokens: &[&'static str]) -> Vec<u8> {
    let named = SaslHandshakeRequest {
        mechanism: mechanism.into(),
    };
    let mut said = frame(&ApiVersionsRequest::default(), 3, 1);
    said.extend(frame(&named, handshake, 2));
    for token in tokens {
        let auth_bytes = Bytes::from_static(token.as_bytes());
        match handshake {
            0 => {
                said.extend((token.len() as u32).to_be_bytes());
                said.extend(token.as_bytes());
            }
            _ => said.extend(frame(&SaslAuthenticateRequest { auth_bytes }, 2, 3)),
        }
    }
    said
}

/// The first message of a TLS client.
fn greeting() -> Vec<u8> {
    let provider = Arc::new(ottla_tls::provider());
    let config = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let config = config.unwrap().with_root_certificates(RootCertStore::empty());
    let name = "localhost".try_into().unwrap();
    let mut client = ClientConnection::new(Arc::new(config.with_no_client_auth()), name).unwrap();
    let mut said = Vec::new();
    client.write_tls(&mut said).unwrap();
    said
}

#[test]
fn garbage_before_a_login_affects_only_that_connection() {
    let folder = TestFolder::make();
    let authority = Authority::new("authority");
    let own = authority.sign("broker", &["localhost"]);
    let broker = users::broker(&folder.join("with-logins"))
        // Refused logins are answered without a delay.
        .set("connection.failed.authentication.delay.ms", "0")
        .start();
    let secured = authority
        .broker(&folder.join("with-tls"), &own.save(&folder, "broker.pem"))
        .start();
    let plain = broker.address();
    let secure = secured.address();
    let seeds = [
        (plain, login("PLAIN", 1, &["\0alice\0alice-secret"])),
        (plain, login("PLAIN", 0, &["\0alice\0alice-secret"])),
        (
            plain,
            login("SCRAM-SHA-256", 1, &["n,,n=alice,r=x", "c=biws,r=x,p=AAAA"]),
        ),
        (secure, greeting()),
    ];
    let until = Instant::now() + duration();
    let attack = |seed: u64| {
        let mut random = Random::seeded(seed);
        while Instant::now() < until {
            let (address, said) = &seeds[random.below(seeds.len())];
            let mut said = said.clone();
            random.mutate(&mut said);
            let mut stream = TcpStream::connect(address).unwrap();
            stream.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
            // The broker may disconnect before it has read everything.
            let _ = stream.write_all(&said);
            let _ = stream.shutdown(Shutdown::Write);
            let ended = stream.read_to_end(&mut Vec::new());
            assert!(
                !ended.is_err_and(|error| error.kind() == std::io::ErrorKind::WouldBlock),
                "seed {seed}: no end after {said:?}"
            );
        }
    };
    std::thread::scope(|scope| {
        for seed in 0..4 {
            let attack = &attack;
            scope.spawn(move || attack(seed));
        }
    });
    users::come(plain, "alice");
    assert!(connect(secure.1, &authority, None).unwrap().metadata().is_ok());
    for broker in [broker, secured] {
        let (_, said) = broker.stop();
        assert!(!said.contains("panicked"), "{said}");
    }
}
