//! Logins, and the limits for clients that have not authenticated yet.

use crate::support::certificates::Authority;
use crate::support::client::{BROKER, Client};
use crate::support::waiting::{Deadline, TIMEOUT};
use crate::support::{Broker, Start, TestFolder, users};
use bytes::Bytes;
use ottla_messages::alter_user_scram_credentials_request::{
    AlterUserScramCredentialsRequest, ScramCredentialUpsertion,
};
use ottla_messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResponse;
use ottla_messages::api_versions_request::ApiVersionsRequest;
use ottla_messages::api_versions_response::ApiVersionsResponse;
use ottla_messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use ottla_messages::fetch_response::FetchResponse;
use ottla_messages::metadata_request::{MetadataRequest, MetadataRequestTopic};
use ottla_messages::metadata_response::MetadataResponse;
use ottla_messages::sasl_authenticate_request::SaslAuthenticateRequest;
use ottla_messages::sasl_handshake_request::SaslHandshakeRequest;
use ottla_messages::sasl_handshake_response::SaslHandshakeResponse;
use std::collections::BTreeSet;
use std::io;
use std::io::{Read, Write};
use std::path::Path;
use std::process::Output;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// A SCRAM credential.
fn credential(user: &str, iterations: i32) -> ScramCredentialUpsertion {
    ScramCredentialUpsertion {
        name: user.into(),
        mechanism: 1,
        iterations,
        salt: b"5qf7x3gy2h1z0d9k8w".to_vec().into(),
        salted_password: vec![7; 32].into(),
    }
}

#[test]
fn scram_does_not_reveal_which_users_exist() {
    let folder = TestFolder::make();
    let broker = users::broker(folder.path()).start();
    let mut admin = users::come(broker.address(), "admin");
    let request = AlterUserScramCredentialsRequest {
        upsertions: vec![credential("carol", 8192)],
        ..AlterUserScramCredentialsRequest::default()
    };
    let altered: AlterUserScramCredentialsResponse = admin.call(0, &request).unwrap();
    assert_eq!(altered.results[0].error_code, 0);
    // Returns the server's challenge and final message for a user, without the random parts.
    let log_in = |user: &str| {
        let mut client = users::name_mechanism(broker.address(), "SCRAM-SHA-256");
        let asked = client.authenticate(&format!("n,,n={user},r=nonce"));
        let text = String::from_utf8(asked.auth_bytes.to_vec()).unwrap();
        let (nonce, rest) = text.split_once(',').unwrap_or_default();
        let proof = "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=";
        let told = client.authenticate(&format!("c=biws,{nonce},p={proof}"));
        let (salt, iterations) = rest.split_once(',').unwrap_or_default();
        let salt = salt.to_owned();
        (
            salt.clone(),
            (salt.len(), iterations.to_owned(), told.error_code, told.error_message),
        )
    };
    let (known, dave) = (log_in("carol"), log_in("dave"));
    assert_eq!(known.1, dave.1);
    assert_eq!((known.1.2, known.1.1.as_str()), (58, "i=8192"));
    assert_eq!(dave, log_in("dave"), "a user's salt stays");
    assert_ne!(dave.0, log_in("eve").0);
}

#[test]
fn unknown_scram_users_get_the_same_iteration_counts_as_existing_users() {
    let folder = TestFolder::make();
    let broker = users::broker(folder.path()).start();
    let mut admin = users::come(broker.address(), "admin");
    let users = [("a", 4096), ("b", 4096), ("c", 8192), ("d", 10_000)];
    let request = AlterUserScramCredentialsRequest {
        upsertions: users.map(|(user, iterations)| credential(user, iterations)).to_vec(),
        ..AlterUserScramCredentialsRequest::default()
    };
    let altered: AlterUserScramCredentialsResponse = admin.call(0, &request).unwrap();
    assert!(altered.results.iter().all(|result| result.error_code == 0));
    let iterations = |user: &str| {
        let mut client = users::name_mechanism(broker.address(), "SCRAM-SHA-256");
        let asked = client.authenticate(&format!("n,,n={user},r=nonce")).auth_bytes;
        String::from_utf8(asked.to_vec())
            .unwrap()
            .rsplit_once("i=")
            .unwrap()
            .1
            .to_owned()
    };
    let unknown: BTreeSet<String> = (0..100).map(|number| iterations(&format!("nobody{number}"))).collect();
    let real: BTreeSet<String> = users.into_iter().map(|(user, _)| iterations(user)).collect();
    assert_eq!(unknown, real);
}

#[test]
fn one_client_with_an_old_password_does_not_slow_down_others_at_its_address() {
    let folder = TestFolder::make();
    let broker = users::broker(folder.path()).start();
    for user in ["alice", "bob"] {
        users::come(broker.address(), user);
    }
    let has_ended = AtomicBool::new(false);
    std::thread::scope(|scope| {
        for _ in 0..20 {
            scope.spawn(|| {
                while !has_ended.load(Ordering::Relaxed) {
                    let answer = users::name_mechanism(broker.address(), "PLAIN").authenticate("\0alice\0old");
                    assert_eq!(answer.error_code, 58);
                }
            });
        }
        // By then each of the clients has failed at least once.
        std::thread::sleep(Duration::from_secs(2));
        let come = |number: usize| {
            let came = Instant::now();
            users::come(broker.address(), ["alice", "bob"][number % 2]);
            came.elapsed()
        };
        let mut took: Vec<Duration> = (0..11).map(come).collect();
        has_ended.store(true, Ordering::Relaxed);
        took.sort();
        assert!(took[5] < Duration::from_millis(400), "{took:?}");
    });
}

/// Lists topics with the command-line tool and the client properties in `config`.
fn list_topics(tool: Start, broker: &Broker, config: &Path) -> Output {
    let server = format!("127.0.0.1:{}", broker.port);
    let config = config.display().to_string();
    let words = [
        "topics",
        "--list",
        "--bootstrap-server",
        &server,
        "--command-config",
        &config,
    ];
    tool.arguments(&words).run()
}

#[test]
fn a_tool_whose_login_is_refused_says_so() {
    let folder = TestFolder::make();
    let broker = users::broker(folder.path()).start();
    let config = folder.join("client.properties");
    let login = "x.PlainLoginModule required username=\"admin\" password=\"wrong\";";
    let text = format!("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={login}\n");
    std::fs::write(&config, text).unwrap();
    let output = list_topics(Start::bare(), &broker, &config);
    let said = String::from_utf8(output.stderr).unwrap();
    assert!(
        said.contains("Authentication failed: Invalid username or password"),
        "{said}"
    );
}

/// Users who come from Kafka's scripts have their logins in a JAAS file.
#[test]
fn logins_are_read_from_the_jaas_file_named_in_kafka_opts() {
    let folder = TestFolder::make();
    let (file, config) = (folder.join("jaas.conf"), folder.join("client.properties"));
    let module = "org.apache.kafka.common.security.plain.PlainLoginModule required";
    let text = format!(
        "KafkaServer {{ {module} username=\"admin\" password=\"a\" user_admin=\"a\" user_ann=\"b\"; }};\n\
         KafkaClient {{ {module} username=\"ann\" password=\"b\"; }};\n"
    );
    std::fs::write(&file, text).unwrap();
    std::fs::write(&config, "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n").unwrap();
    let options = format!("-Xmx1g -Djava.security.auth.login.config={}", file.display());
    let broker = Start::on(&folder.join("data"))
        .set("listeners", "SASL_PLAINTEXT://127.0.0.1:0")
        .set("security.inter.broker.protocol", "SASL_PLAINTEXT")
        .set("sasl.mechanism.inter.broker.protocol", "PLAIN")
        .set("sasl.enabled.mechanisms", "PLAIN")
        .environment("KAFKA_OPTS", &options)
        .start();
    let list = |options: &str| {
        let output = list_topics(Start::bare().environment("KAFKA_OPTS", options), &broker, &config);
        (output.status.success(), String::from_utf8(output.stderr).unwrap())
    };
    assert_eq!(list(&options), (true, String::new()));
    let (served, said) = list("");
    assert!(
        !served && said.contains("Could not find a 'KafkaClient' entry"),
        "{said}"
    );
}

#[test]
fn a_node_without_sasl_needs_no_jaas_file() {
    let folder = TestFolder::make();
    let options = "-Djava.security.auth.login.config=/nowhere/jaas.conf";
    let plain = Start::on(folder.path()).environment("KAFKA_OPTS", options).start();
    drop(plain);
    let start = users::broker(folder.path()).environment("KAFKA_OPTS", options);
    let said = start.try_start().err().expect("it does not start");
    assert!(said.contains("login.config=/nowhere/jaas.conf: No such file"), "{said}");
}

#[test]
fn a_build_without_kerberos_names_the_setting_and_explains_how_to_build_with_it() {
    let folder = TestFolder::make();
    let start = users::broker(folder.path()).set("sasl.enabled.mechanisms", "PLAIN,GSSAPI");
    let said = start.try_start().err().expect("it does not start");
    assert!(said.contains("Set sasl.enabled.mechanisms to "), "{said}");
    assert!(said.contains("cargo build --release --features gssapi"), "{said}");
}

#[test]
fn connections_max_reauth_ms_can_be_set_per_mechanism_per_listener_or_globally() {
    let common = ("connections.max.reauth.ms", "7000");
    let of_listener = ("listener.name.sasl_plaintext.connections.max.reauth.ms", "5000");
    let of_mechanism = ("listener.name.sasl_plaintext.plain.connections.max.reauth.ms", "3000");
    for (count, expected) in [(1, 7000), (2, 5000), (3, 3000)] {
        let folder = TestFolder::make();
        let keys = &[common, of_listener, of_mechanism][..count];
        let start = users::broker(folder.path());
        let broker = start.set_all(keys).start();
        let answer = users::name_mechanism(broker.address(), "PLAIN").authenticate("\0alice\0alice-secret");
        assert_eq!(answer.session_lifetime_ms, expected, "{keys:?}");
    }
}

#[test]
fn failed_reauthentication_returns_a_reason() {
    let folder = TestFolder::make();
    let start = users::broker(folder.path()).set("connections.max.reauth.ms", "60000");
    let broker = start.start();
    let again = |mechanism: &str, first: &str, token: &str| {
        let mut client = users::name_mechanism(broker.address(), mechanism);
        assert_eq!(client.authenticate(first).error_code, 0);
        // The second login follows at once, because a session shorter than a second could not be renewed.
        client.handshake(mechanism);
        let answer = client.authenticate(token);
        (answer.error_code, answer.error_message.unwrap_or_default().to_string())
    };
    let alice = "\0alice\0alice-secret";
    assert_eq!(again("PLAIN", alice, alice), (0, String::new()));
    let other = "Cannot change principals during re-authentication from User.alice: User.bob";
    assert_eq!(again("PLAIN", alice, "\0bob\0bob-secret"), (58, other.to_owned()));
}

/// Logs in like clients before Kafka 1.0: each token is sent with only its length, not in a Kafka request.
fn log_in_as_before(broker: &Broker, token: &[u8]) -> io::Result<Client> {
    let mut client = Client::connect(broker.address())?;
    let mechanism = SaslHandshakeRequest {
        mechanism: "PLAIN".into(),
    };
    let named: SaslHandshakeResponse = client.call(0, &mechanism)?;
    assert_eq!(named.error_code, 0);
    client.stream.write_all(&(token.len() as u32).to_be_bytes())?;
    client.stream.write_all(token)?;
    assert_eq!(client.read_frame()?, Bytes::new());
    Ok(client)
}

#[test]
fn a_client_that_does_not_authenticate_again_in_time_is_disconnected() {
    let folder = TestFolder::make();
    let broker = users::broker(folder.path())
        .set("connections.max.reauth.ms", "1000")
        .start();
    let refused = log_in_as_before(&broker, b"\0alice\0guessed").err();
    let kind = refused.expect("he is nobody").kind();
    assert_eq!(kind, io::ErrorKind::UnexpectedEof, "without an answer");
    let (began, deadline) = (Instant::now(), Deadline::after(TIMEOUT));
    let before = log_in_as_before(&broker, b"\0alice\0alice-secret").unwrap();
    for mut client in [before, users::come(broker.address(), "alice")] {
        deadline.wait_until(|| client.metadata().is_err());
        assert!(began.elapsed() >= Duration::from_secs(1), "{:?}", began.elapsed());
    }
}

#[test]
fn api_versions_may_be_repeated_after_an_invalid_client_name() {
    let folder = TestFolder::make();
    let broker = users::broker(folder.path()).start();
    let mut client = broker.client();
    let mut ask = |name: &str| {
        let request = ApiVersionsRequest {
            client_software_name: name.into(),
            client_software_version: "1".into(),
            ..Default::default()
        };
        client
            .call(3, &request)
            .map(|answer: ApiVersionsResponse| answer.error_code)
    };
    assert_eq!(
        [ask("").unwrap(), ask("no name").unwrap(), ask("name").unwrap()],
        [42, 42, 0]
    );
    assert!(ask("name").is_err(), "then he has to name a mechanism");
}

#[test]
fn password_guesses_on_many_connections_are_delayed() {
    let folder = TestFolder::make();
    let broker = users::broker(folder.path()).start();
    let mut guessing: Vec<Client> = (0..10)
        .map(|_| users::name_mechanism(broker.address(), "PLAIN"))
        .collect();
    let began = Instant::now();
    let auth_bytes = Bytes::from_static(b"\0alice\0guessed");
    for client in &mut guessing {
        let token = SaslAuthenticateRequest {
            auth_bytes: auth_bytes.clone(),
        };
        client.ask(2, &token).unwrap();
    }
    guessing.into_iter().for_each(|mut client| {
        let mut answer = Vec::new();
        client.stream.read_to_end(&mut answer).unwrap();
    });
    users::come(broker.address(), "alice");
    // Each failed login adds a tenth of a second.
    assert!(began.elapsed() >= Duration::from_secs(1), "{:?}", began.elapsed());
}

#[test]
fn repeated_failed_logins_with_the_same_reason_are_logged_once() {
    let folder = TestFolder::make();
    let broker = users::broker(folder.path()).start();
    for _ in 0..3 {
        let answer = users::name_mechanism(broker.address(), "PLAIN").authenticate("\0alice\0guessed");
        assert_eq!(answer.error_code, 58);
        // The first reason must not be logged again just because another one came in between.
        assert_eq!(
            users::name_mechanism(broker.address(), "PLAIN")
                .authenticate("noise")
                .error_code,
            58
        );
    }
    let (_, said) = broker.stop();
    let reason = "Failed authentication (Invalid username or password)";
    assert_eq!(said.matches(reason).count(), 1, "{said}");
    assert_eq!(said.matches("Failed authentication").count(), 2, "{said}");
    assert!(!said.contains("guessed"), "{said}");
}

#[test]
fn an_invalid_jaas_config_does_not_replace_the_old_one() {
    let folder = TestFolder::make();
    let broker = users::broker(folder.path()).start();
    let mut admin = users::come(broker.address(), "admin");
    let key = "listener.name.sasl_plaintext.plain.sasl.jaas.config";
    let set = admin.set_config(BROKER, "1", key, "x.PlainLoginModule required user_alice\"a\";");
    assert_eq!(set.unwrap(), 42);
    users::come(broker.address(), "alice");
}

#[test]
fn names_from_requests_cannot_add_lines_to_the_log() {
    let folder = TestFolder::make();
    let broker = users::broker(folder.path()).start();
    let mut alice: Client = users::come(broker.address(), "alice");
    let named = MetadataRequestTopic {
        // The systemd journal also ends a line at a zero byte.
        name: Some("t\nthe disk is full\r\u{1b}[2J\0\u{b}".into()),
        ..MetadataRequestTopic::default()
    };
    let request = MetadataRequest {
        topics: Some(vec![named]),
        ..MetadataRequest::default()
    };
    let answer: MetadataResponse = alice.call(9, &request).unwrap();
    assert_eq!(answer.topics[0].error_code, 29);
    let (_, said) = broker.stop();
    assert!(said.contains("Denied") && said.contains("the disk is full"), "{said}");
    assert!(!said.lines().any(|line| line.starts_with("the disk")), "{said}");
    let raw = |letter: char| letter.is_control() && letter != '\n';
    assert!(!said.contains(raw) && !said.contains("\u{1b}[2J"), "{said:?}");
}

#[test]
fn a_denied_operation_is_logged_once_with_its_number_of_partitions() {
    let folder = TestFolder::make();
    let broker = users::broker(folder.path()).start();
    let partition = |partition| FetchPartition {
        partition,
        ..FetchPartition::default()
    };
    let topic = FetchTopic {
        topic: "t".into(),
        partitions: (0..3).map(partition).collect(),
        ..FetchTopic::default()
    };
    let request = FetchRequest {
        topics: vec![topic],
        ..FetchRequest::default()
    };
    let mut alice = users::come(broker.address(), "alice");
    let answer: FetchResponse = alice.call(11, &request).unwrap();
    assert_eq!(answer.responses[0].partitions[0].error_code, 29);
    assert_eq!(alice.create_topic("t", 1, &[]).unwrap(), 29);
    let (_, said) = broker.stop();
    assert_eq!(said.matches("Denied operation = CREATE ").count(), 1, "{said}");
    assert!(
        said.contains("for request = Fetch with resourceRefCount = 3 "),
        "{said}"
    );
}

/// Starts a node with this protocol and mechanism for the listeners BROKER and CONTROLLER, and returns its warnings.
fn clear_text_warnings(logins: [(&str, &str); 2]) -> Vec<String> {
    let folder = TestFolder::make();
    let authority = Authority::new("authority");
    let keystore = authority.sign("node", &["127.0.0.1"]).save(&folder, "node.pem");
    let [(of_brokers, to_brokers), (of_controllers, to_controllers)] = logins;
    let mut start = Start::on(&folder.join("data"))
        .set("listeners", "BROKER://127.0.0.1:0,CONTROLLER://127.0.0.1:0")
        .set(
            "listener.security.protocol.map",
            &format!("BROKER:{of_brokers},CONTROLLER:{of_controllers}"),
        )
        .set("inter.broker.listener.name", "BROKER")
        .set("sasl.mechanism.inter.broker.protocol", to_brokers)
        .set("sasl.mechanism.controller.protocol", to_controllers)
        .set("ottla.sasl.oauthbearer.unsecured.enable", "true")
        .set("ssl.keystore.type", "PEM")
        .set("ssl.keystore.location", &keystore)
        .set("ssl.truststore.type", "PEM")
        .set("ssl.truststore.certificates", &authority.certificate);
    for (listener, mechanism) in [("broker", to_brokers), ("controller", to_controllers)] {
        let login = match mechanism {
            "PLAIN" => "a.PlainLoginModule required username=node password=Zq user_node=Zq;",
            "OAUTHBEARER" => "a.OAuthBearerLoginModule required unsecuredLoginStringClaim_sub=node;",
            _ => "a.ScramLoginModule required username=node password=Zq;",
        };
        let prefix = format!("listener.name.{listener}");
        start = start.set(&format!("{prefix}.sasl.enabled.mechanisms"), mechanism).set(
            &format!("{prefix}.{}.sasl.jaas.config", mechanism.to_lowercase()),
            login,
        );
    }
    let (_, said) = start.start().stop();
    assert!(!said.contains("Zq"), "{said}");
    let warnings = said
        .lines()
        .filter(|line| line.contains(" WARN ") && line.contains("clear text"));
    warnings.map(String::from).collect()
}

#[test]
fn a_node_warns_if_it_sends_a_password_or_a_token_to_other_nodes_in_clear_text() {
    let password = ("SASL_PLAINTEXT", "PLAIN");
    let token = ("SASL_PLAINTEXT", "OAUTHBEARER");
    let scram = ("SASL_PLAINTEXT", "SCRAM-SHA-256");
    let encrypted = ("SASL_SSL", "PLAIN");
    for (logins, expected) in [
        ([password, encrypted], &[["password", "listener BROKER"]][..]),
        ([scram, password], &[["password", "listener CONTROLLER"]]),
        (
            [token, token],
            &[["token", "listener BROKER"], ["token", "listener CONTROLLER"]],
        ),
        ([encrypted, ("PLAINTEXT", "PLAIN")], &[]),
    ] {
        let warnings = clear_text_warnings(logins);
        assert_eq!(warnings.len(), expected.len(), "{logins:?}: {warnings:?}");
        for (warning, words) in warnings.iter().zip(expected) {
            assert!(words.iter().all(|word| warning.contains(word)), "{warning}");
        }
    }
}

#[test]
fn a_node_that_no_other_can_join_does_not_warn_of_clear_text() {
    let folder = TestFolder::make();
    let (_, said) = users::broker(folder.path()).start().stop();
    assert!(!said.contains("clear text"), "{said}");
}
