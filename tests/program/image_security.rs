//! A security setting in the format of another image either takes effect or stops the start.

use crate::support::certificates::{self, Authority};
use crate::support::client::Client;
use crate::support::{Broker, Start, TestFolder, free_port, http, users};
use base64::prelude::{BASE64_STANDARD, Engine};
use std::fs;

/// Starts a node on free ports. `settings` continue the section `redpanda` of its file.
fn start(folder: &TestFolder, settings: &str) -> Result<Broker, String> {
    configure(folder, settings).try_start()
}

fn configure(folder: &TestFolder, settings: &str) -> Start {
    let (file, data) = (folder.join("redpanda.yaml"), folder.join("data"));
    let text = format!(
        "redpanda:
  data_directory: {}
  rpc_server: {{port: 0}}
  admin: {{address: 127.0.0.1, port: 0}}{settings}",
        data.display()
    );
    fs::write(&file, text).unwrap();
    let start = Start::named("rpk").argument("redpanda").argument("start");
    start.argument(&format!("--config={}", file.display()))
}

const LISTENER: &str = "
  kafka_api:
    - address: 127.0.0.1
      port: 0
";

/// The node's own listener comes first, if it has one.
fn for_clients(broker: &Broker) -> (&'static str, u16) {
    ("127.0.0.1", *broker.ports.last().unwrap())
}

fn serves_anonymous_clients(broker: &Broker) -> bool {
    Client::connect(for_clients(broker)).unwrap().metadata().is_ok()
}

fn assert_requires_login(folder: &TestFolder, settings: &str) {
    let broker = start(folder, settings).unwrap();
    assert!(!serves_anonymous_clients(&broker));
    users::name_mechanism(for_clients(&broker), "SCRAM-SHA-256");
}

#[test]
fn a_listener_without_security_settings_is_open() {
    let folder = TestFolder::make();
    assert!(serves_anonymous_clients(&start(&folder, LISTENER).unwrap()));
}

#[test]
fn a_comment_after_the_authentication_method_keeps_logins_on() {
    let settings = format!("{LISTENER}      authentication_method: sasl # comment");
    assert_requires_login(&TestFolder::make(), &settings);
}

#[test]
fn a_comment_after_kafka_api_keeps_logins_on() {
    let listener = LISTENER.replace("kafka_api:", "kafka_api: # comment");
    assert_requires_login(
        &TestFolder::make(),
        &format!("{listener}      authentication_method: sasl"),
    );
}

#[test]
fn the_bootstrap_file_can_require_logins() {
    let folder = TestFolder::make();
    fs::write(folder.join(".bootstrap.yaml"), "enable_sasl: yes").unwrap();
    assert_requires_login(&folder, LISTENER);
}

#[test]
fn a_comment_after_enabled_keeps_tls_on() {
    let folder = TestFolder::make();
    let authority = Authority::new("authority");
    let identity = authority.sign("broker", &["localhost"]);
    fs::write(folder.join("cert"), identity.certificate).unwrap();
    fs::write(folder.join("key"), identity.key).unwrap();
    let path = folder.path().display();
    let settings = format!(
        "{LISTENER}
  kafka_api_tls:
    - enabled: true # comment
      cert_file: {path}/cert
      key_file: {path}/key"
    );
    let broker = start(&folder, &settings).unwrap();
    let (_, port) = for_clients(&broker);
    let mut client = certificates::connect(port, &authority, None).unwrap();
    assert!(client.metadata().is_ok());
}

#[test]
fn a_file_that_is_not_understood_stops_the_start() {
    for (line, reason) in [
        (
            "      authentication_method: scram",
            "kafka_api[0].authentication_method",
        ),
        ("  enable_sasl: [", "redpanda.yaml: invalid YAML"),
        (
            "  admin_api_tls: {enabled: true, cert_file: gone, key_file: gone}",
            "admin_api_tls",
        ),
    ] {
        let folder = TestFolder::make();
        let error = start(&folder, &format!("{LISTENER}{line}")).err().expect(line);
        assert!(error.contains(reason), "{error}");
        assert!(!folder.join("data").exists());
    }
}

#[test]
fn a_misspelled_security_variable_stops_every_image() {
    let folder = TestFolder::make();
    let path = folder.path().to_str().unwrap();
    let file = format!("{path}/server.properties");
    for (program, arguments) in [
        ("kafka.Kafka", &["setup", "-D", path, "-M", path, "-F", path][..]),
        ("ottla", &["image", "confluent", &file]),
        ("ottla", &["image", "bitnami", &file]),
    ] {
        let start = arguments.iter().copied().fold(Start::named(program), Start::argument);
        let output = start.environment("KAFKA_AUTHORIZER", "standard").run();
        let error = String::from_utf8_lossy(&output.stderr).to_lowercase();
        assert_eq!(output.status.code(), Some(1), "{arguments:?}");
        assert!(error.contains("authorizer: this security setting"), "{error}");
    }
}

#[test]
fn only_superusers_may_manage_users_even_without_acls() {
    for (superuser, expected) in [("bob", 200), ("admin", 403)] {
        let folder = TestFolder::make();
        let admin_port = free_port();
        let settings = format!("{LISTENER}  admin_api_require_auth: true\n  superusers: [{superuser}]");
        let _broker = configure(&folder, &settings)
            .argument(&format!("--set=redpanda.admin[0].port={admin_port}"))
            .argument(&format!("--set=redpanda.rpc_server={{port: {}}}", free_port()))
            .environment("RP_BOOTSTRAP_USER", "bob:secret")
            .start();
        for (login, status) in [("bob:secret", expected), ("bob:wrong", 401)] {
            let header = format!("Authorization: Basic {}\r\n", BASE64_STANDARD.encode(login));
            let response = http::call(("127.0.0.1", admin_port), "GET /v1/security/users", &header, "");
            assert_eq!(response.0, status, "{superuser}: {response:?}");
        }
    }
}

#[test]
fn the_bitnami_image_warns_while_any_user_has_the_default_password() {
    for (variables, warns) in [
        ("", true),
        ("KAFKA_CLIENT_USERS=a KAFKA_CLIENT_PASSWORDS=s", true),
        (
            "KAFKA_INTER_BROKER_PASSWORD=s KAFKA_CFG_SASL_ENABLED_MECHANISMS=SCRAM-SHA-256",
            true,
        ),
        ("KAFKA_CLIENT_PASSWORDS=s KAFKA_BROKER_PASSWORD=", false),
    ] {
        let folder = TestFolder::make();
        let mut start = Start::bare()
            .argument("image")
            .argument("bitnami")
            .argument(folder.join("server.properties").to_str().unwrap())
            .environment("KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP", "INTERNAL:SASL_PLAINTEXT");
        for (name, value) in variables.split(' ').filter_map(|variable| variable.split_once('=')) {
            start = start.environment(name, value);
        }
        let output = start.run();
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{errors}");
        assert_eq!(errors.contains("default password"), warns, "{variables}");
    }
}
