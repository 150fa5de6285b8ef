//! Users and key stores, which the image configures from a few variables with names and passwords.
//!
//! Each listener with SASL gets a JAAS configuration for each of its mechanisms. PLAIN users are part of that
//! configuration. SCRAM users must be in the metadata log instead, so `scram_users` lists them for the script that
//! formats the log dir.

use crate::settings::security_keys::{protects_broker, unsupported};
use crate::settings::variables::value;
use crate::settings::{Environment, Secrets, jaas, literal};
use ottla_config::Properties;
use ottla_config::listener::{SecurityProtocol, listener_key, mechanism_key};

/// The password of all users that are given none, as in the original image.
const DEFAULT_PASSWORD: &str = "bitnami";
/// Default of `sasl.enabled.mechanisms`.
const MECHANISMS: &str = "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512";
/// Folder of the key stores. The image copies them here from the mounted volume.
const CERTIFICATES: &str = "/opt/bitnami/kafka/config/certs";
/// Where users of the original image mount a JAAS file.
const JAAS_FILE: &str = "/opt/bitnami/kafka/config/kafka_jaas.conf";

/// Name and password.
type Credentials = (String, String);

/// The users that may log in, for each kind of listener.
struct Users<'a> {
    /// The keys that variables set directly. They tell which listeners and mechanisms exist.
    named: &'a Properties,
    /// From `KAFKA_CLIENT_USERS` and `KAFKA_CLIENT_PASSWORDS`, paired by position.
    clients: Vec<Credentials>,
    /// The user as which brokers log in to each other.
    brokers: Credentials,
    /// The user as which nodes log in to a controller.
    controllers: Credentials,
}

impl Users<'_> {
    /// Reads the users from the variables, with the image's default names and passwords. Lists may be separated by
    /// commas, semicolons or spaces.
    fn new<'a>(environment: &Environment, named: &'a Properties) -> Result<Users<'a>, String> {
        let text = |name: &str, default: &str| value(environment, name).unwrap_or(default).to_owned();
        let list = |name: &str, default: &str| -> Vec<String> {
            let text = text(name, default);
            let entries = text.split([',', ';', ' ']).filter(|entry| !entry.is_empty());
            entries.map(str::to_owned).collect()
        };
        let names = list("KAFKA_CLIENT_USERS", "user");
        let passwords = list("KAFKA_CLIENT_PASSWORDS", DEFAULT_PASSWORD);
        if names.len() != passwords.len() {
            return Err(
                "Specify the same number of passwords on KAFKA_CLIENT_PASSWORDS as the number of users on KAFKA_CLIENT_USERS!"
                    .to_owned(),
            );
        }
        let clients: Vec<Credentials> = names.into_iter().zip(passwords).collect();
        let brokers = text("KAFKA_INTER_BROKER_USER", "user");
        // Brokers may log in as one of the clients. By default they then use its password, because each user has only
        // one.
        let same = clients.iter().find(|(name, _)| *name == brokers);
        let default = same.map_or(DEFAULT_PASSWORD, |(_, password)| password.as_str());
        let password = text("KAFKA_INTER_BROKER_PASSWORD", default);
        Ok(Users {
            named,
            clients,
            brokers: (brokers, password),
            controllers: (
                text("KAFKA_CONTROLLER_USER", "controller_user"),
                text("KAFKA_CONTROLLER_PASSWORD", DEFAULT_PASSWORD),
            ),
        })
    }

    fn named(&self, key: &str, default: &'static str) -> &str {
        self.named.get(key).map_or(default, String::as_str)
    }

    fn mechanisms(&self) -> Vec<&str> {
        let list = self.named("sasl.enabled.mechanisms", MECHANISMS);
        list.split(',').map(str::trim).filter(|name| !name.is_empty()).collect()
    }

    /// Returns the names and security protocols of the listeners. Without `listener.security.protocol.map`, the name of
    /// each listener is its protocol.
    fn protocols(&self) -> Vec<(&str, &str)> {
        // Kafka ignores the case of a protocol.
        let canonical = |name| SecurityProtocol::from_name(name).map_or(name, |protocol| protocol.name());
        let map = self.named("listener.security.protocol.map", "");
        let mapped: Vec<(&str, &str)> = map
            .split(',')
            .filter_map(|entry| entry.trim().split_once(':'))
            .map(|(name, protocol)| (name.trim(), canonical(protocol.trim())))
            .collect();
        if !mapped.is_empty() {
            return mapped;
        }
        let listeners = self.named("listeners", "").split(',');
        let names = listeners.filter_map(|listener| Some(listener.trim().split_once("://")?.0));
        names.map(|name| (name, canonical(name))).collect()
    }

    fn has_sasl(&self) -> bool {
        self.protocols()
            .iter()
            .any(|(_, protocol)| protocol.starts_with("SASL_"))
    }

    /// Adds the JAAS configurations of a listener, which tell who can log in.
    fn add_jaas_configs(&self, listener: &str, properties: &mut Properties) {
        let mut set = |mechanism: &str, module: String| {
            properties.insert(mechanism_key(listener, mechanism, "sasl.jaas.config"), module);
        };
        // A controller's listener has one mechanism and one user. All other listeners accept the clients with every
        // mechanism.
        let controller_listeners = self.named("controller.listener.names", "CONTROLLER");
        let is_this = |name: &str| name.trim().eq_ignore_ascii_case(listener);
        let is_for_brokers = is_this(self.named("inter.broker.listener.name", "INTERNAL"));
        if !is_for_brokers && controller_listeners.split(',').any(is_this) {
            let mechanism = self.named("sasl.mechanism.controller.protocol", "PLAIN").to_owned();
            set(
                &mechanism,
                module(
                    &mechanism,
                    Some(&self.controllers),
                    std::slice::from_ref(&self.controllers),
                ),
            );
            properties.insert(listener_key(listener, "sasl.enabled.mechanisms"), mechanism);
            return;
        }
        for mechanism in self.mechanisms() {
            let own = is_for_brokers.then_some(&self.brokers);
            let users: Vec<Credentials> = self.clients.iter().chain(own).cloned().collect();
            set(mechanism, module(mechanism, own, &users));
        }
    }
}

/// Returns a JAAS configuration. `own` is the user as which this node logs in to others. `users` only matter for PLAIN,
/// because SCRAM credentials are in the metadata log.
fn module(mechanism: &str, own: Option<&Credentials>, users: &[Credentials]) -> String {
    literal(&login(mechanism, own, users))
}

/// Like `module`, but not yet escaped for a properties file.
fn login(mechanism: &str, own: Option<&Credentials>, users: &[Credentials]) -> String {
    let keys: Vec<String> = users.iter().map(|(name, _)| format!("user_{name}")).collect();
    let own = own.map(|(name, password)| [("username", name.as_str()), ("password", password)]);
    let own = own.into_iter().flatten();
    if mechanism != "PLAIN" {
        return jaas::login(jaas::SCRAM, own);
    }
    let users = keys
        .iter()
        .zip(users)
        .map(|(key, (_, password))| (key.as_str(), password.as_str()));
    jaas::login(jaas::PLAIN, own.chain(users))
}

/// Derives the broker's keys for SASL and TLS. Fails if users and passwords do not pair up, or if a listener uses TLS
/// and a certificate is missing.
pub fn keys(environment: &Environment, named: &Properties, secrets: Secrets<'_>) -> Result<Properties, String> {
    let users = Users::new(environment, named)?;
    refuse_ignored(environment, &users)?;
    let mut properties = Properties::new();
    if users.has_sasl() {
        refuse_unwanted_default(environment, secrets)?;
        properties.insert("sasl.enabled.mechanisms".to_owned(), users.mechanisms().join(","));
    }
    for (listener, protocol) in users.protocols() {
        if protocol.starts_with("SASL_") {
            users.add_jaas_configs(listener, &mut properties);
        }
        let asked = value(
            environment,
            &format!("KAFKA_TLS_{}_CLIENT_AUTH", listener.to_uppercase()),
        );
        if let (Some(asked), true) = (asked, protocol.ends_with("SSL")) {
            properties.insert(listener_key(listener, "ssl.client.auth"), asked.to_owned());
        }
    }
    if users.protocols().iter().any(|(_, protocol)| protocol.ends_with("SSL")) {
        stores(environment, secrets, &mut properties)?;
    }
    Ok(properties)
}

/// Fails if a security variable would have no effect, for example because it lacks `CFG_`.
fn refuse_ignored(environment: &Environment, users: &Users<'_>) -> Result<(), String> {
    for (name, value) in environment.iter().filter(|(name, _)| !super::is_known(name)) {
        let key = name.strip_prefix("KAFKA_").map(super::key);
        if !key.is_some_and(|key| protects_broker(&key, value)) {
            continue;
        }
        let listener = name
            .strip_prefix("KAFKA_TLS_")
            .and_then(|rest| rest.strip_suffix("_CLIENT_AUTH"));
        let listener = listener.ok_or_else(|| unsupported(name))?;
        let has_tls = |(known, protocol): &(&str, &str)| known.to_uppercase() == listener && protocol.ends_with("SSL");
        if value != "none" && !users.protocols().iter().any(has_tls) {
            return Err(format!("{name}: there is no listener {listener} with TLS"));
        }
    }
    Ok(())
}

/// Fails if the default password would let clients in although the user has tried to set another one.
fn refuse_unwanted_default(environment: &Environment, secrets: Secrets<'_>) -> Result<(), String> {
    let sets_logins = |(name, value): &(&String, &String)| {
        let short = name
            .strip_prefix("KAFKA_")
            .unwrap_or_default()
            .trim_start_matches("CFG_");
        let is_named = short.starts_with("CLIENT_PASSWORD") || short == "SASL_JAAS_CONFIG";
        is_named && !value.is_empty() || value.contains("java.security.auth.login.config")
    };
    let variable = environment.iter().find(sets_logins).map(|(name, _)| name.as_str());
    let ignored = variable.or_else(|| secrets(JAAS_FILE).map(|_| JAAS_FILE));
    match (ignored, value(environment, "KAFKA_CLIENT_PASSWORDS")) {
        (Some(name), None) => Err(format!(
            "{name} does not replace the default password; set KAFKA_CLIENT_USERS and KAFKA_CLIENT_PASSWORDS"
        )),
        _ => Ok(()),
    }
}

/// Adds the broker's key store, and the trust store with the certificates that it accepts. Stores in PEM format are
/// copied into the configuration. For other formats, only their paths are set.
fn stores(environment: &Environment, secrets: Secrets<'_>, properties: &mut Properties) -> Result<(), String> {
    let mut set = |key: &str, text: &str| properties.insert(key.to_owned(), text.to_owned());
    let kind = value(environment, "KAFKA_TLS_TYPE").unwrap_or("JKS");
    let end = kind.to_lowercase();
    let default = format!("{CERTIFICATES}/kafka.truststore.{end}");
    let trusted = value(environment, "KAFKA_TLS_TRUSTSTORE_FILE").unwrap_or(&default);
    set(
        "ssl.client.auth",
        value(environment, "KAFKA_TLS_CLIENT_AUTH").unwrap_or("required"),
    );
    set("ssl.keystore.type", kind);
    set("ssl.truststore.type", kind);
    let password = value(environment, "KAFKA_CERTIFICATE_PASSWORD").map(literal);
    let password = password.as_deref();
    if let Some(password) = password {
        set("ssl.key.password", password);
    }
    let there = |path: &str| {
        secrets(path).ok_or_else(|| {
            format!(
                "In order to configure the TLS encryption for Kafka with {kind} certs you must mount your kafka.keystore.{end} \
                 and kafka.truststore.{end} certs to the /bitnami/kafka/config/certs directory: there is no {path}"
            )
        })
    };
    if kind == "PEM" {
        // The certificate must fit on one line. The reader of the properties file turns `\n` back into line breaks.
        let inline =
            |path: &str| Ok::<_, String>(String::from_utf8_lossy(&there(path)?).trim_end().replace('\n', "\\n"));
        set(
            "ssl.keystore.key",
            &inline(&format!("{CERTIFICATES}/kafka.keystore.key"))?,
        );
        set(
            "ssl.keystore.certificate.chain",
            &inline(&format!("{CERTIFICATES}/kafka.keystore.pem"))?,
        );
        set("ssl.truststore.certificates", &inline(trusted)?);
        return Ok(());
    }
    let own = format!("{CERTIFICATES}/kafka.keystore.{end}");
    for (store, path) in [("keystore", own.as_str()), ("truststore", trusted)] {
        there(path)?;
        set(&format!("ssl.{store}.location"), path);
        if let Some(password) = password {
            set(&format!("ssl.{store}.password"), password);
        }
    }
    Ok(())
}

/// SCRAM users to write into the metadata log when it is formatted, in the notation of `--add-scram`.
pub fn scram_users(given: &Environment, secrets: Secrets<'_>) -> Result<Vec<String>, String> {
    let environment = super::from_files(given, secrets)?;
    let named = super::named(&environment);
    let users = Users::new(&environment, &named)?;
    if !users.has_sasl() {
        return Ok(Vec::new());
    }
    let all = users.mechanisms().into_iter().filter(|name| name.starts_with("SCRAM"));
    let all = all.flat_map(|mechanism| users.clients.iter().map(move |user| (mechanism, user)));
    let nodes = [
        (users.named("sasl.mechanism.inter.broker.protocol", ""), &users.brokers),
        (
            users.named("sasl.mechanism.controller.protocol", ""),
            &users.controllers,
        ),
    ];
    let mut shown: Vec<String> = Vec::new();
    for (mechanism, (name, password)) in all.chain(nodes).filter(|(mechanism, _)| mechanism.starts_with("SCRAM")) {
        // The reader removes one pair of quotes, so that a password may itself start and end with quotes.
        let user = format!("{mechanism}=[name={name},password=\"{password}\"]");
        // Each user is listed once per mechanism. If a node logs in as one of the clients, the client's password wins.
        let is_known = shown
            .iter()
            .any(|known| known.starts_with(&format!("{mechanism}=[name={name},")));
        if !is_known {
            shown.push(user);
        }
    }
    Ok(shown)
}

/// Whether any user has the default password, according to the results of `configure` and `scram_users`.
pub fn accepts_default_password(properties: &Properties, scram_users: &[String]) -> bool {
    let option = format!("=\"{DEFAULT_PASSWORD}\"");
    properties
        .values()
        .chain(scram_users)
        .any(|text| text.contains(&option))
}

/// Properties with which tools in the container log in as the first client, for `producer.properties` and
/// `consumer.properties`. They are empty if the clients' listener needs no login.
pub fn client(given: &Environment, secrets: Secrets<'_>) -> Result<Properties, String> {
    let environment = super::from_files(given, secrets)?;
    let named = super::named(&environment);
    let users = Users::new(&environment, &named)?;
    let listener = value(&environment, "KAFKA_CLIENT_LISTENER_NAME").unwrap_or("CLIENT");
    let protocols = users.protocols();
    let protocol = protocols
        .iter()
        .find(|(name, _)| *name == listener)
        .map(|(_, protocol)| *protocol);
    let (Some(protocol), Some(user)) = (protocol.filter(|name| name.starts_with("SASL_")), users.clients.first())
    else {
        return Ok(Properties::new());
    };
    // The strongest mechanism has the last name in the alphabet.
    let mechanism = users.mechanisms().into_iter().max().unwrap_or("PLAIN").to_owned();
    let pairs = [
        ("security.protocol", protocol.to_owned()),
        ("sasl.jaas.config", module(&mechanism, Some(user), &[])),
        ("sasl.mechanism", mechanism),
    ];
    Ok(pairs.map(|(key, value)| (key.to_owned(), value)).into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::bitnami::configure;
    use crate::settings::{environment, lines};
    use ottla_config::properties;
    use ottla_security::jaas_words::{Word, Words};

    const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
    const SCRAM: &str = "org.apache.kafka.common.security.scram.ScramLoginModule required";

    const GIVEN: &str = "KAFKA_CFG_LISTENERS=CLIENT://:9092,INTERNAL://:9094,CONTROLLER://:9093 KAFKA_CFG_INTER_BROKER_LISTENER_NAME=INTERNAL \
                         KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=CLIENT:SASL_PLAINTEXT,INTERNAL:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT \
                         KAFKA_CFG_SASL_MECHANISM_INTER_BROKER_PROTOCOL=SCRAM-SHA-256 KAFKA_CLIENT_USERS=a,b KAFKA_CLIENT_PASSWORDS=1;2 \
                         KAFKA_CFG_SASL_ENABLED_MECHANISMS=PLAIN,SCRAM-SHA-256";

    #[test]
    fn users_are_configured_for_each_sasl_mechanism() {
        let keys = configure(&environment(GIVEN), &|_| None).expect("sound");
        for (key, value) in [
            (
                "listener.name.client.plain.sasl.jaas.config",
                format!("{PLAIN} user_a=\"1\" user_b=\"2\";"),
            ),
            (
                "listener.name.client.scram-sha-256.sasl.jaas.config",
                format!("{SCRAM};"),
            ),
            (
                "listener.name.internal.scram-sha-256.sasl.jaas.config",
                format!("{SCRAM} username=\"user\" password=\"bitnami\";"),
            ),
            (
                "listener.name.internal.plain.sasl.jaas.config",
                format!(
                    "{PLAIN} username=\"user\" password=\"bitnami\" user_a=\"1\" user_b=\"2\" user_user=\"bitnami\";"
                ),
            ),
        ] {
            assert_eq!(keys.get(key), Some(&value), "{key}");
        }
        assert!(!keys.keys().any(|key| key.starts_with("listener.name.controller.")));
    }

    #[test]
    fn scram_users_are_added_when_the_metadata_log_is_formatted() {
        let users = scram_users(&environment(GIVEN), &|_| None).expect("sound");
        assert_eq!(
            users,
            [
                "SCRAM-SHA-256=[name=a,password=\"1\"]",
                "SCRAM-SHA-256=[name=b,password=\"2\"]",
                "SCRAM-SHA-256=[name=user,password=\"bitnami\"]"
            ]
        );
        let nobody = scram_users(&environment("KAFKA_CFG_LISTENERS=PLAINTEXT://:9092"), &|_| None);
        assert_eq!(nobody, Ok(Vec::new()));
    }

    #[test]
    fn a_client_with_the_name_of_the_inter_broker_user_keeps_its_password() {
        let given = GIVEN.replace("KAFKA_CLIENT_USERS=a,b", "KAFKA_CLIENT_USERS=user,b");
        let keys = configure(&environment(&given), &|_| None).expect("sound");
        let login = &keys["listener.name.internal.plain.sasl.jaas.config"];
        assert!(
            login.contains("username=\"user\" password=\"1\"") && !login.contains("bitnami"),
            "{login}"
        );
    }

    #[test]
    fn tools_log_in_as_the_first_client_user() {
        let keys = client(&environment(GIVEN), &|_| None).expect("sound");
        assert_eq!(keys["security.protocol"], "SASL_PLAINTEXT");
        assert_eq!(keys["sasl.mechanism"], "SCRAM-SHA-256");
        assert_eq!(
            keys["sasl.jaas.config"],
            format!("{SCRAM} username=\"a\" password=\"1\";")
        );
    }

    #[test]
    fn passwords_may_come_from_files_and_each_user_needs_one() {
        let secret = |path: &str| (path == "/s").then(|| b"x,y\n".to_vec());
        let given = GIVEN.replace("KAFKA_CLIENT_PASSWORDS=1;2", "KAFKA_CLIENT_PASSWORDS_FILE=/s");
        let keys = configure(&environment(&given), &secret).expect("sound");
        assert!(keys["listener.name.client.plain.sasl.jaas.config"].ends_with("user_a=\"x\" user_b=\"y\";"));
        let refused = configure(&environment("KAFKA_CLIENT_USERS=a,b KAFKA_CLIENT_PASSWORDS=1"), &|_| {
            None
        });
        assert!(
            refused
                .expect_err("one is missing")
                .contains("the same number of passwords")
        );
    }

    #[test]
    fn special_characters_in_passwords_survive_in_the_properties_file() {
        let password = r#" \n"a\\"#;
        let mut given = environment(GIVEN);
        given.insert("KAFKA_CONTROLLER_PASSWORD".to_owned(), password.to_owned());
        given.insert("KAFKA_INTER_BROKER_PASSWORD".to_owned(), password.to_owned());
        given.insert("KAFKA_CERTIFICATE_PASSWORD".to_owned(), password.to_owned());
        let map = "CLIENT:SASL_SSL,INTERNAL:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT";
        given.insert("KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP".to_owned(), map.to_owned());
        let written = lines(&configure(&given, &|_| Some(Vec::new())).expect("sound"));
        let read = properties::parse(&written).expect("it can be read");
        assert_eq!(read["ssl.keystore.password"], password);
        for listener in ["internal", "controller"] {
            let login = &read[&format!("listener.name.{listener}.plain.sasl.jaas.config")];
            let mut words = Words::of(login);
            let words = std::iter::from_fn(|| words.read().expect("it can be read"));
            let passwords = words.filter(|word| matches!(word, Word::Text(text) if text == password));
            // One is for the node's own login, the other for the user that it accepts.
            assert_eq!(passwords.count(), 2, "{login}");
        }
    }

    #[test]
    fn mounted_keystores_and_truststores_are_used() {
        let given = "KAFKA_CFG_LISTENERS=SSL://:9092 KAFKA_CERTIFICATE_PASSWORD=p KAFKA_TLS_CLIENT_AUTH=none";
        let keys = configure(&environment(given), &|_| Some(b"-\nx\n".to_vec())).expect("sound");
        assert_eq!(
            keys["ssl.keystore.location"],
            format!("{CERTIFICATES}/kafka.keystore.jks")
        );
        assert_eq!(
            (
                keys["ssl.truststore.password"].as_str(),
                keys["ssl.client.auth"].as_str()
            ),
            ("p", "none")
        );
        let keys = configure(&environment(&format!("{given} KAFKA_TLS_TYPE=PEM")), &|_| {
            Some(b"-\nx\n".to_vec())
        });
        assert_eq!(keys.expect("sound")["ssl.keystore.key"], "-\\nx");
        let refused = configure(&environment(given), &|_| None).expect_err("nothing is mounted");
        assert!(refused.contains("kafka.keystore.jks"), "{refused}");
    }

    #[test]
    fn security_variables_that_would_be_ignored_are_refused() {
        for name in [
            "KAFKA_CLIENT_PASSWORDS_FILE",
            "KAFKA_CLIENT_PASSWORD",
            "KAFKA_AUTHORIZER_CLASS_NAME",
            "KAFKA_TLS_OTHER_CLIENT_AUTH",
        ] {
            let given = environment(&format!("KAFKA_CFG_LISTENERS=SASL_PLAINTEXT://:1 {name}=x"));
            let error = configure(&given, &|_| None).expect_err(name);
            assert!(error.starts_with(name), "{error}");
        }
    }

    #[test]
    fn the_case_of_listeners_and_protocols_does_not_weaken_security() {
        let given = environment("KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=a:ssl,controller:SASL_PLAINTEXT");
        let keys = configure(&given, &|path| (path != JAAS_FILE).then(Vec::new)).unwrap();
        assert_eq!(keys["ssl.client.auth"], "required");
        assert!(!keys["listener.name.controller.plain.sasl.jaas.config"].contains("user_user"));
    }

    #[test]
    fn the_default_password_is_refused_after_any_attempt_to_set_another() {
        for (name, value) in [
            ("KAFKA_OPTS", "-Djava.security.auth.login.config=/jaas"),
            ("KAFKA_CFG_SASL_JAAS_CONFIG", "x"),
            ("KAFKA_CFG_CLIENT_PASSWORDS", "x"),
            ("KAFKA_CLIENT_PASSWORD_FILE", "/x"),
        ] {
            let given =
                crate::settings::environment(&format!("KAFKA_CFG_LISTENERS=SASL_PLAINTEXT://:1 {name}={value}"));
            let error = super::super::configure(&given, &|_| None).expect_err(name);
            assert!(error.contains(name), "{error}");
        }
    }
}
