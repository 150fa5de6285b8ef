//! Converts Redpanda's settings for authentication and authorization.
//!
//! If clients must log in, the node gets an additional listener. The node itself uses it, and so does the admin API,
//! which creates the users.

use crate::settings::jaas;
use crate::settings::redpanda::certificates::Certificates;
use crate::settings::redpanda::listeners::{Authentication, Listener};
use crate::settings::redpanda::{AdminApi, Settings};
use ottla_config::Properties;
use ottla_config::listener::{listener_key, mechanism_key};

/// Name of the node's own listener, and of the user as which it logs in there.
const NODE: &str = "NODE";
/// Default port of `rpc_server`, which Redpanda's nodes use among themselves.
const DEFAULT_RPC_PORT: u16 = 33145;
/// The mechanisms that clients can log in with. The first one is the default.
const MECHANISMS: [&str; 2] = ["SCRAM-SHA-256", "SCRAM-SHA-512"];
const JAAS: &str = "sasl.jaas.config";

/// Redpanda's settings for logins, ACLs and TLS.
#[derive(Debug, PartialEq, Eq)]
pub struct Security {
    /// Whether clients must log in, unless a listener has its own setting.
    logins: bool,
    /// Whether ACLs are enforced.
    rights: bool,
    /// Names of the users that ACLs do not apply to, without the prefix `User:`.
    superusers: Vec<String>,
    /// One entry for each listener that uses TLS.
    certificates: Vec<Certificates>,
    /// Whether callers of the admin API must log in (`admin_api_require_auth`).
    guards_administration: bool,
    /// Port of the node's own listener.
    own_port: u16,
}

impl Security {
    /// Reads the settings for these listeners. ACLs are enforced whenever logins are required,
    /// unless `kafka_enable_authorization` says otherwise.
    pub fn new(settings: &Settings, listeners: &[Listener]) -> Result<Security, String> {
        for (key, supported) in [("sasl_mechanisms", "SCRAM"), ("http_authentication", "BASIC")] {
            for item in settings.get(key).items() {
                if item.text()? != Some(supported) {
                    return Err(item.error(&format!("only {supported} is supported")));
                }
            }
        }
        let logins = settings.get("enable_sasl").boolean(false)?;
        // Unlike the other switches, this one has null as its documented default.
        let rights = settings.get("kafka_enable_authorization");
        let admin = AdminApi::read(settings)?;
        let security = Security {
            logins,
            rights: if rights.is_set() {
                rights.boolean(logins)?
            } else {
                logins
            },
            superusers: admin.superusers,
            certificates: Certificates::read(settings, "kafka_api_tls", Some(listeners))?,
            guards_administration: admin.is_guarded,
            own_port: settings.get("rpc_server").get("port").port(DEFAULT_RPC_PORT)?,
        };
        for listener in listeners {
            let tls = security.certificates(listener);
            let checks_clients = tls.is_some_and(|tls| tls.keys.contains_key("ssl.client.auth"));
            if listener.method == Some(Authentication::ClientCertificate) && !checks_clients {
                return Err(format!(
                    "authentication_method: mtls_identity needs require_client_auth for {} in kafka_api_tls",
                    listener.name
                ));
            }
        }
        Ok(security)
    }

    /// Puts the node's own listener before the others, if it needs one. It does if any listener requires a login or
    /// TLS, if ACLs are enforced, or if the admin API is guarded.
    pub fn with_own(&self, mut listeners: Vec<Listener>) -> Vec<Listener> {
        let is_guarded = self.rights || self.guards_administration;
        let is_closed = |listener: &Listener| self.has_logins(listener) || self.certificates(listener).is_some();
        if is_guarded || listeners.iter().any(is_closed) {
            let own = Listener {
                name: NODE.to_owned(),
                address: format!("127.0.0.1:{}", self.own_port),
                method: Some(Authentication::Sasl),
            };
            listeners.insert(0, own);
        }
        listeners
    }

    /// Whether clients have ACLs, or must prove who they are on one of these listeners.
    pub fn restricts(&self, listeners: &[Listener]) -> bool {
        let checks_clients = self
            .certificates
            .iter()
            .any(|tls| tls.keys.contains_key("ssl.client.auth"));
        self.rights || checks_clients || listeners.iter().any(|listener| self.has_logins(listener))
    }

    /// Whether a listener requires SASL. Its own `authentication_method` wins over `enable_sasl`.
    fn has_logins(&self, listener: &Listener) -> bool {
        listener
            .method
            .map_or(self.logins, |method| method == Authentication::Sasl)
    }

    fn certificates(&self, listener: &Listener) -> Option<&Certificates> {
        let mut all = self.certificates.iter();
        all.find(|certificates| certificates.name == listener.name)
    }

    /// Returns the value of `listener.security.protocol.map`.
    pub fn protocols(&self, listeners: &[Listener]) -> String {
        let entry = |listener: &Listener| {
            let protocol = match (self.has_logins(listener), self.certificates(listener)) {
                (true, Some(_)) => "SASL_SSL",
                (true, None) => "SASL_PLAINTEXT",
                (false, Some(_)) => "SSL",
                (false, None) => "PLAINTEXT",
            };
            format!("{}:{protocol}", listener.name)
        };
        listeners.iter().map(entry).collect::<Vec<_>>().join(",")
    }

    /// Returns the keys for SASL, TLS and ACLs. `listeners` must come from `with_own`; without the node's own listener
    /// there is nothing to secure. The node logs in to itself with PLAIN and `password`, and is a superuser.
    pub fn keys(&self, listeners: &[Listener], password: &str) -> Properties {
        let mut keys = Properties::new();
        let mut set = |key: &str, value: String| keys.insert(key.to_owned(), value);
        if listeners.first().is_none_or(|first| first.name != NODE) {
            return keys;
        }
        set("sasl.enabled.mechanisms", MECHANISMS.join(","));
        set("sasl.mechanism.inter.broker.protocol", "PLAIN".to_owned());
        // The admin API logs in to this listener with the names of its callers, who are SCRAM users.
        let mechanisms = format!("PLAIN,{}", MECHANISMS.join(","));
        set(&listener_key(NODE, "sasl.enabled.mechanisms"), mechanisms);
        let user = format!("user_{NODE}");
        let options = [("username", NODE), ("password", password), (&user, password)];
        set(&mechanism_key(NODE, "PLAIN", JAAS), jaas::login(jaas::PLAIN, options));
        for listener in listeners.iter().filter(|listener| self.has_logins(listener)) {
            for mechanism in MECHANISMS {
                let login = jaas::login(jaas::SCRAM, []);
                set(&mechanism_key(&listener.name, mechanism, JAAS), login);
            }
        }
        let certificates = listeners.iter().filter_map(|listener| self.certificates(listener));
        keys.extend(certificates.flat_map(Certificates::keys));
        if self.rights {
            let mut set = |key: &str, value: String| keys.insert(key.to_owned(), value);
            let authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
            set("authorizer.class.name", authorizer.to_owned());
            let users = self.superusers.iter().map(String::as_str).chain([NODE]);
            let users: Vec<String> = users.map(|user| format!("User:{user}")).collect();
            set("super.users", users.join(";"));
        }
        keys
    }
}

/// Returns the JAAS configuration with which the admin API logs in, if it must.
pub fn own_login(given: &Properties) -> Option<&String> {
    given.get(&mechanism_key(NODE, "PLAIN", JAAS))
}

/// Splits `NAME:PASSWORD` or `NAME:PASSWORD:MECHANISM` into its parts. The password may contain colons, so the last
/// part counts as the mechanism only if it is a known one.
pub fn first_user(text: &str) -> Option<[&str; 3]> {
    let (name, rest) = text.split_once(':')?;
    let named = rest
        .rsplit_once(':')
        .filter(|(_, mechanism)| MECHANISMS.contains(mechanism));
    let (password, mechanism) = named.unwrap_or((rest, MECHANISMS[0]));
    Some([name, password, mechanism])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::redpanda::translate;

    /// Written like the files of test modules.
    const FILE: &str = "
redpanda:
  kafka_api:
    - address: 0.0.0.0
      name: external
      port: 9092
      authentication_method: sasl
    # This one is for others.
    - address: 0.0.0.0
      name: internal
      port: 9093
      authentication_method: none
  advertised_kafka_api:
    - address: localhost
      name: external
      port: 32768
";

    fn run(options: &str, file: &str) -> Properties {
        translate(options, file).unwrap()
    }

    #[test]
    fn a_node_with_sasl_clients_has_a_separate_listener_for_itself() {
        let read = run(
            "",
            &format!("{FILE}superusers:\n  - admin\n  - \"b\"\nkafka_enable_authorization: true\n"),
        );
        for (key, value) in [
            (
                "listeners",
                "NODE://127.0.0.1:33145,external://0.0.0.0:9092,internal://0.0.0.0:9093",
            ),
            (
                "advertised.listeners",
                "external://localhost:32768,NODE://127.0.0.1:33145,internal://127.0.0.1:9093",
            ),
            (
                "listener.security.protocol.map",
                "NODE:SASL_PLAINTEXT,external:SASL_PLAINTEXT,internal:PLAINTEXT",
            ),
            ("inter.broker.listener.name", "NODE"),
            ("super.users", "User:admin;User:b;User:NODE"),
            (
                "listener.name.node.sasl.enabled.mechanisms",
                "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512",
            ),
            ("sasl.enabled.mechanisms", "SCRAM-SHA-256,SCRAM-SHA-512"),
        ] {
            assert_eq!(read.get(key).map(String::as_str), Some(value), "{key}");
        }
        assert!(own_login(&read).is_some_and(|login| login.contains("secret")));
    }

    #[test]
    fn authorization_and_sasl_can_be_enabled_by_options_or_the_config_file() {
        let rights = "authorizer.class.name";
        for (options, file, map, has_rights) in [
            ("", "", "DEFAULT:PLAINTEXT", false),
            (
                "",
                "kafka_enable_authorization: false\nsuperusers:\n  []\n",
                "DEFAULT:PLAINTEXT",
                false,
            ),
            (
                "",
                "redpanda:\n  enable_sasl: true # now\n",
                "NODE:SASL_PLAINTEXT,DEFAULT:SASL_PLAINTEXT",
                true,
            ),
            (
                "--set redpanda.enable_sasl=true",
                "",
                "NODE:SASL_PLAINTEXT,DEFAULT:SASL_PLAINTEXT",
                true,
            ),
            (
                "--set redpanda.enable_sasl=true --set redpanda.kafka_enable_authorization=false",
                "",
                "NODE:SASL_PLAINTEXT,DEFAULT:SASL_PLAINTEXT",
                false,
            ),
            (
                "",
                "kafka_enable_authorization: true",
                "NODE:SASL_PLAINTEXT,DEFAULT:PLAINTEXT",
                true,
            ),
            (
                "",
                FILE,
                "NODE:SASL_PLAINTEXT,external:SASL_PLAINTEXT,internal:PLAINTEXT",
                false,
            ),
        ] {
            let read = run(options, file);
            assert_eq!(read["listener.security.protocol.map"], map, "{options} {file}");
            assert_eq!(read.contains_key(rights), has_rights, "{options} {file}");
        }
    }

    #[test]
    fn the_password_of_the_first_user_may_contain_a_colon() {
        for (text, user) in [
            ("a:b", Some(["a", "b", "SCRAM-SHA-256"])),
            ("a:b:c", Some(["a", "b:c", "SCRAM-SHA-256"])),
            ("a:b:SCRAM-SHA-512", Some(["a", "b", "SCRAM-SHA-512"])),
            ("a", None),
        ] {
            assert_eq!(first_user(text), user, "{text}");
        }
    }

    #[test]
    fn lists_are_read_from_options_and_all_yaml_notations() {
        for (options, file, expected) in [
            ("", "superusers:\n  - a\n  # b\n  - 'c'\ny: d\n  - e", "User:a;User:c;"),
            ("", "superusers: [a, \"CN=b,O=c\"]", "User:a;User:CN=b,O=c;"),
            ("", "superusers:\n  []\n", ""),
            ("", "# superusers: b", ""),
            ("--set redpanda.superusers=[\"a\"]", "superusers: b", "User:a;"),
        ] {
            let read = run(options, &format!("enable_sasl: true\n{file}"));
            assert_eq!(read["super.users"], format!("{expected}User:NODE"), "{file}");
        }
    }
}
