//! Many logins at the same time, while credentials or keys change or are unavailable.

use crate::duration;
use crate::support::certificates::{Authority, connect};
use crate::support::client::BROKER;
use crate::support::provider::{Key, serve_bytes};
use crate::support::roles::CLUSTER;
use crate::support::waiting::Deadline;
use crate::support::{Broker, Start, TestFolder, roles, users};
use ottla_decisions::auth::sasl;
use ottla_decisions::auth::scram::Mechanism;
use ottla_messages::alter_user_scram_credentials_request::AlterUserScramCredentialsRequest;
use ottla_messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResponse;
use std::io::Write;
use std::path::Path;
use std::sync::Barrier;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

const INVALID_REQUEST: i16 = 42;
const MAX_DURATION: Duration = Duration::from_secs(30);
const HANDLER: &str = "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler";

/// Configures a broker that accepts tokens of the provider with these keys.
fn broker(folder: &Path, keys: &str) -> Start {
    let own = "listener.name.sasl_plaintext.oauthbearer.sasl";
    users::broker(folder)
        .set("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256,OAUTHBEARER")
        .set("sasl.oauthbearer.expected.audience", "ottla")
        .set("sasl.oauthbearer.allow.unverified.issuer", "true")
        .set(&format!("{own}.server.callback.handler.class"), HANDLER)
        .set("sasl.oauthbearer.jwks.endpoint.url", keys)
}

/// Stops the other threads when the checking thread ends, even if it panics.
struct End<'a>(&'a AtomicBool);

impl Drop for End<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Whether the broker accepts this token. It must answer in either case.
fn shows(broker: &Broker, token: &str) -> bool {
    let mut client = users::name_mechanism(broker.address(), "OAUTHBEARER");
    let answer = client.authenticate(&format!("n,,\x01auth=Bearer {token}\x01\x01"));
    answer.error_code == 0 && answer.auth_bytes.is_empty()
}

#[test]
fn two_thousand_simultaneous_logins_are_all_checked_correctly() {
    const LOGINS: usize = 2_000;
    let folder = TestFolder::make();
    let key = Key::new("one");
    let file = folder.join("keys.json");
    std::fs::write(&file, key.published()).unwrap();
    let broker = broker(&folder.join("data"), &format!("file://{}", file.display())).start();
    let good = key.token("ann", 1000);
    let bad = Key::new("one").token("ann", 1000);
    let together = Barrier::new(LOGINS);
    let log_in = |number: usize| {
        together.wait();
        match number % 4 {
            0 => assert!(shows(&broker, &good)),
            1 => assert!(!shows(&broker, &bad)),
            2 => drop(users::come(broker.address(), "alice")),
            _ => {
                let mut guessing = users::name_mechanism(broker.address(), "PLAIN");
                assert_eq!(guessing.authenticate("\0alice\0guessed").error_code, 58);
            }
        }
    };
    std::thread::scope(|scope| {
        for number in 0..LOGINS {
            scope.spawn(move || log_in(number));
        }
    });
}

#[test]
fn an_unresponsive_jwks_endpoint_does_not_delay_tokens_with_known_keys() {
    let folder = TestFolder::make();
    let key = Key::new("one");
    let published = key.published();
    let asked = AtomicUsize::new(0);
    let port = serve_bytes(move |_, mut stream| match asked.fetch_add(1, Ordering::Relaxed) {
        0 => {
            let length = published.len();
            let answer = format!("HTTP/1.1 200 OK\r\nContent-Length: {length}\r\n\r\n{published}");
            stream.write_all(answer.as_bytes()).unwrap();
        }
        _ => std::mem::forget(stream),
    });
    let broker = broker(&folder.join("data"), &format!("http://127.0.0.1:{port}/"))
        .set("sasl.oauthbearer.jwks.endpoint.refresh.ms", "1")
        .start();
    let token = key.token("ann", 1000);
    let began = Instant::now();
    for _ in 0..20 {
        assert!(shows(&broker, &token));
    }
    assert!(began.elapsed() < Duration::from_secs(8), "{:?}", began.elapsed());
}

#[test]
fn a_login_stays_cheap_with_thousands_of_users() {
    const LOGINS: u32 = 100;
    let folder = TestFolder::make();
    let users = (0..2_500).map(|number| format!("user_number-{number}=\"secret-{number}\""));
    let module = "org.apache.kafka.common.security.plain.PlainLoginModule required";
    let own = "username=\"admin\" password=\"admin-secret\" user_admin=\"admin-secret\" user_alice=\"alice-secret\"";
    let login = format!("{module} {own} {};", users.collect::<Vec<_>>().join(" "));
    let broker = users::broker(folder.path())
        .set("listener.name.sasl_plaintext.plain.sasl.jaas.config", &login)
        .start();
    let before = broker.processor_time();
    (0..LOGINS).for_each(|_| drop(users::come(broker.address(), "alice")));
    let each = (broker.processor_time() - before) / LOGINS;
    assert!(each < Duration::from_millis(10), "{each:?}");
}

/// Whether the broker accepts this password. It must answer in either case.
fn knows(broker: &Broker, user: &str, password: &str) -> bool {
    let login = sasl::Client::scram(Mechanism::Sha256, user, password, "nonce".to_owned());
    broker.client().log_in("SCRAM-SHA-256", login).is_some()
}

#[test]
fn during_a_password_change_only_the_old_or_new_password_is_accepted() {
    let folder = TestFolder::make();
    roles::format(folder.path(), 100, CLUSTER, &["controller"]);
    roles::format(folder.path(), 1, CLUSTER, &["data"]);
    let controller = roles::controller(folder.path()).start();
    let broker = users::broker(&folder.join("data"));
    let broker = roles::broker(broker, 1, controller.port)
        .set(
            "listener.security.protocol.map",
            "CONTROLLER:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT",
        )
        .start();
    let mut admin = users::come(broker.address(), "admin");
    let mut change = |password: &str| {
        let request = AlterUserScramCredentialsRequest {
            upsertions: vec![users::credential("carol", password)],
            ..AlterUserScramCredentialsRequest::default()
        };
        let answer: AlterUserScramCredentialsResponse = admin.call(0, &request).unwrap();
        assert_eq!(answer.results[0].error_code, 0, "{answer:?}");
    };
    change("one");
    let ended = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let _end = End(&ended);
        for _ in 0..4 {
            scope.spawn(|| {
                while !ended.load(Ordering::Relaxed) {
                    assert!(!knows(&broker, "carol", "three"));
                    knows(&broker, "carol", "one");
                }
            });
        }
        let until = Instant::now() + duration();
        while Instant::now() < until {
            for password in ["two", "one"] {
                change(password);
                // The controller is another node, so the broker learns of the change a moment later.
                Deadline::after(MAX_DURATION).wait_until(|| knows(&broker, "carol", password));
            }
        }
    });
    assert!(!knows(&broker, "carol", "two"));
}

#[test]
fn an_incomplete_keystore_is_refused_while_clients_connect() {
    let folder = TestFolder::make();
    let authority = Authority::new("authority");
    let sign = || authority.sign("broker", &["localhost", "127.0.0.1"]);
    let store = sign().save(&folder, "broker.pem");
    let broker = authority.broker(&folder.join("data"), &store).start();
    let ended = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let _end = End(&ended);
        for _ in 0..4 {
            scope.spawn(|| {
                while !ended.load(Ordering::Relaxed) {
                    connect(broker.port, &authority, None).unwrap().metadata().unwrap();
                }
            });
        }
        let mut admin = connect(broker.port, &authority, None).unwrap();
        let mut tell = || {
            admin
                .set_config(BROKER, "1", "listener.name.ssl.ssl.keystore.location", &store)
                .unwrap()
        };
        let until = Instant::now() + duration();
        while Instant::now() < until {
            let new = sign();
            let text = format!("{}{}", new.key, new.certificate);
            std::fs::write(&store, &text[..text.len() / 2]).unwrap();
            assert_eq!(tell(), INVALID_REQUEST, "half a store is none");
            std::fs::write(&store, &text).unwrap();
            assert_eq!(tell(), 0);
        }
    });
}

#[test]
fn a_certificate_with_thousands_of_names_delays_no_other_client() {
    let folder = TestFolder::make();
    let authority = Authority::new("authority");
    let store = authority.sign("broker", &["localhost"]).save(&folder, "broker.pem");
    let broker = authority
        .broker(&folder.join("data"), &store)
        .set("ssl.client.auth", "required")
        .start();
    let hosts: Vec<String> = (0..2_500).map(|number| format!("host-{number}.example")).collect();
    let hosts: Vec<&str> = hosts.iter().map(String::as_str).collect();
    let alice = authority.sign("alice", &[]);
    let mut client = connect(broker.port, &authority, Some(&alice)).unwrap();
    for (names, name) in [
        (10, "bob".repeat(5_000)),
        (1_000, "bob".to_owned()),
        (2_500, "bob".to_owned()),
    ] {
        let shown = authority.sign(&name, &hosts[..names]);
        let began = Instant::now();
        let served = connect(broker.port, &authority, Some(&shown)).unwrap().metadata();
        // The largest certificate exceeds the handshake buffer of the client.
        assert!(served.is_ok() || names > 1_000, "{names}: {served:?}");
        client.metadata().unwrap();
        assert!(began.elapsed() < MAX_DURATION, "{names}: {:?}", began.elapsed());
    }
}
