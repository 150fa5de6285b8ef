//! Redpanda's settings from its files and from `--set`, and typed access to them.
//!
//! Most of them tune Redpanda itself and are ignored. Ignoring a security setting could leave the node open, so one
//! that is unknown, misplaced or of the wrong type is an error.

use crate::settings::redpanda::pairs;
use crate::settings::redpanda::yaml::{Mapping, Yaml};
use crate::settings::security_keys::{is_about_security, unsupported};

/// The security settings that are translated.
const SECURITY: [&str; 9] = [
    "admin_api_require_auth",
    "admin_api_tls",
    "enable_sasl",
    "http_authentication",
    "kafka_api_tls",
    "kafka_enable_authorization",
    "sasl_mechanisms",
    "schema_registry_api_tls",
    "superusers",
];
/// Lists of listeners. Their fields are checked when they are read.
const LISTENERS: [&str; 4] = ["kafka_api", "advertised_kafka_api", "admin", "schema_registry_api"];
/// Prefixes of the settings of clients, and of services that Ottla does not have. They protect nothing on this node.
const OTHER_SERVICES: [&str; 7] = [
    "audit_log_client",
    "cloud_storage_",
    "iceberg_",
    "pandaproxy",
    "rpc_server_tls",
    "rpk",
    "schema_registry_client",
];

/// All settings by name. Those in the sections `redpanda` and `schema_registry` and those at the top of a file share
/// one namespace.
#[derive(Default)]
pub struct Settings(Mapping);

impl Settings {
    /// Adds the settings in the text of a file. They win over earlier ones.
    pub fn add_file(&mut self, text: &str) -> Result<(), String> {
        match Yaml::parse(text)? {
            Yaml::Null => Ok(()),
            Yaml::Mapping(fields) => self.add(fields),
            _ => Err("expected a mapping of settings".to_owned()),
        }
    }

    /// Adds each `--set KEY=YAML`, and refuses other options that try to set something about security.
    pub fn add_options(&mut self, options: &[String]) -> Result<(), String> {
        for (option, text) in pairs(options) {
            let setting = text.split_once('=').filter(|_| option == "--set");
            if let Some((key, value)) = setting {
                let name = key.trim().trim_start_matches("redpanda.");
                self.set(name.trim_start_matches("schema_registry."), value)
                    .map_err(|reason| format!("--set {key}: {reason}"))?;
            } else if is_about_security(&option) {
                return Err(unsupported(&option));
            } else if option == "--set" && is_about_security(&text) {
                return Err(format!("--set {text}: expected KEY=VALUE"));
            } else if option != "--config" {
                refuse_swallowed(&text)?;
            }
        }
        Ok(())
    }

    /// Sets a whole setting, or one field of a list's entry, as in `kafka_api[0].port`.
    fn set(&mut self, key: &str, text: &str) -> Result<(), String> {
        let value = match Yaml::parse(text) {
            Err(_) if is_of_other_service(key) => Yaml::Text(text.to_owned()),
            parsed => parsed?,
        };
        let Some((list, index, field)) = path_into_list(key) else {
            return self.add(Mapping::from([(key.to_owned(), value)]));
        };
        refuse_swallowed(text)?;
        let mut entries = self.0.get(list).map(Yaml::items).unwrap_or_default().to_vec();
        if index == entries.len() {
            entries.push(Yaml::Mapping(Mapping::new()));
        }
        let Some(Yaml::Mapping(entry)) = entries.get_mut(index) else {
            return Err(format!("{list} has no such entry"));
        };
        // An unset variable in a compose file gives an empty value, which must not take back what a file has set.
        if value != Yaml::Null && value != Yaml::Text(String::new()) {
            entry.remove(field);
        }
        entry.entry(field.to_owned()).or_insert(value);
        self.0.insert(list.to_owned(), Yaml::List(entries));
        Ok(())
    }

    fn add(&mut self, mut fields: Mapping) -> Result<(), String> {
        for name in ["redpanda", "schema_registry"] {
            let section = match fields.remove(name) {
                None | Some(Yaml::Null) => Mapping::new(),
                Some(Yaml::Mapping(section)) => section,
                Some(_) => return Err(format!("{name}: expected a mapping")),
            };
            for (key, value) in section {
                if fields.get(&key).is_some_and(|other| *other != value) {
                    return Err(format!("{key} and {name}.{key} differ"));
                }
                fields.insert(key, value);
            }
        }
        // A key without a value does not take back what an earlier file has set.
        fields.retain(|key, value| *value != Yaml::Null || !self.0.contains_key(key));
        self.0.extend(fields);
        Ok(())
    }

    /// Fails if a setting that is not translated is about security, or contains one that is.
    pub(super) fn check_ignored(&self) -> Result<(), String> {
        for (key, value) in &self.0 {
            if is_of_other_service(key) {
                // Wrong indentation can move the broker's settings here. Only `rpk` has a `kafka_api` of its own.
                let of_listeners = if key == "rpk" {
                    "authentication_method"
                } else {
                    "kafka_api"
                };
                let is_misplaced = |name: &str| SECURITY.contains(&name) || name == of_listeners;
                refuse_inside(key, value, &is_misplaced)?;
            } else if !SECURITY.contains(&key.as_str()) && !LISTENERS.contains(&key.as_str()) {
                // A path into a listener may be meant to keep it off the network.
                let is_in_listener = key
                    .split_once(['.', '['])
                    .is_some_and(|(list, _)| ["admin", "kafka_api", "schema_registry_api"].contains(&list));
                if (is_in_listener || is_about_security(key)) && !value.items().is_empty() {
                    return Err(unsupported(key));
                }
                refuse_inside(key, value, &is_about_security)?;
            }
        }
        Ok(())
    }

    pub(super) fn get(&self, name: &str) -> Setting<'_> {
        Setting {
            path: name.to_owned(),
            value: self.0.get(name),
        }
    }
}

fn is_of_other_service(key: &str) -> bool {
    OTHER_SERVICES.iter().any(|prefix| key.starts_with(prefix))
}

/// Splits `LIST[INDEX].FIELD`, if that list is translated.
fn path_into_list(key: &str) -> Option<(&str, usize, &str)> {
    let (list, rest) = key.split_once('[')?;
    let (index, field) = rest.split_once("].")?;
    (LISTENERS.contains(&list) || SECURITY.contains(&list)).then_some((list, index.parse().ok()?, field))
}

/// Fails if a key at any depth of `value` is refused.
fn refuse_inside(path: &str, value: &Yaml, is_refused: &dyn Fn(&str) -> bool) -> Result<(), String> {
    match value {
        Yaml::Null => Ok(()),
        Yaml::Text(text) => refuse_swallowed(text),
        Yaml::List(items) => items.iter().try_for_each(|item| refuse_inside(path, item, is_refused)),
        Yaml::Mapping(fields) => fields.iter().try_for_each(|(key, value)| {
            let path = format!("{path}.{key}");
            if is_refused(key) {
                return Err(unsupported(&path));
            }
            refuse_inside(&path, value, is_refused)
        }),
    }
}

/// Fails if wrong quoting has made a security setting part of an ignored value, as in `--set a=1,enable_sasl=true`.
fn refuse_swallowed(text: &str) -> Result<(), String> {
    let is_assigned = |name: &&str| text.split(*name).skip(1).any(|rest| rest.starts_with(['=', ':', '[']));
    match SECURITY.into_iter().chain(["authentication_method"]).find(is_assigned) {
        Some(name) => Err(format!("{name} is part of another value; give it its own key or --set")),
        None => Ok(()),
    }
}

/// A value that may be missing, with its path for error messages.
pub struct Setting<'a> {
    path: String,
    value: Option<&'a Yaml>,
}

impl<'a> Setting<'a> {
    pub fn error(&self, reason: &str) -> String {
        format!("{}: {reason}", self.path)
    }

    /// Whether it is present and not null.
    pub fn is_set(&self) -> bool {
        self.value.is_some_and(|value| *value != Yaml::Null)
    }

    /// A field of a mapping.
    pub fn get(&self, name: &str) -> Setting<'a> {
        let value = match self.value {
            Some(Yaml::Mapping(fields)) => fields.get(name),
            _ => None,
        };
        Setting {
            path: format!("{}.{name}", self.path),
            value,
        }
    }

    /// Fails unless this is a mapping without other fields than these.
    pub fn allow_only(&self, names: &[&str]) -> Result<(), String> {
        let Some(Yaml::Mapping(fields)) = self.value else {
            return Err(self.error("expected a mapping"));
        };
        match fields.keys().find(|key| !names.contains(&key.as_str())) {
            Some(key) => Err(self
                .get(key)
                .error(&format!("the supported fields are {}", names.join(", ")))),
            None => Ok(()),
        }
    }

    /// The items of a list. A single value counts as a list of one.
    pub fn items(&self) -> Vec<Setting<'a>> {
        let items = self.value.map(Yaml::items).unwrap_or_default();
        let item = |(index, item)| Setting {
            path: format!("{}[{index}]", self.path),
            value: Some(item),
        };
        items.iter().enumerate().map(item).collect()
    }

    /// An empty text counts as missing, because templates write that for options that are not set.
    pub fn text(&self) -> Result<Option<&'a str>, String> {
        match self.value {
            None | Some(Yaml::Null) => Ok(None),
            Some(Yaml::Text(text)) => Ok(Some(text.as_str()).filter(|text| !text.is_empty())),
            Some(_) => Err(self.error("expected a single value")),
        }
    }

    pub fn port(&self, default: u16) -> Result<u16, String> {
        let Some(text) = self.text()? else { return Ok(default) };
        text.parse()
            .map_err(|_| self.error(&format!("{text} is not a port number")))
    }

    /// Reads a boolean of YAML 1.1. A key without a value is an error.
    pub fn boolean(&self, default: bool) -> Result<bool, String> {
        if self.value.is_none() {
            return Ok(default);
        }
        match self.text()?.unwrap_or_default().to_lowercase().as_str() {
            "true" | "yes" | "y" | "on" => Ok(true),
            "false" | "no" | "n" | "off" => Ok(false),
            _ => Err(self.error("expected true or false")),
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::settings::redpanda::translate;

    const TLS: &str = "enabled: On, cert_file: c, key_file: k";

    #[test]
    fn security_settings_apply_in_every_notation() {
        let mutual = "truststore_file: t, require_client_auth: y";
        for (options, file, protocol) in [
            (
                "--set redpanda.kafka_api[0].authentication_method=sasl",
                "",
                "SASL_PLAINTEXT",
            ),
            (
                "--set redpanda.kafka_api[0].port=1",
                "kafka_api: {authentication_method: sasl}",
                "SASL_PLAINTEXT",
            ),
            (
                "--set redpanda.kafka_api[0].authentication_method=",
                "kafka_api: {authentication_method: sasl}",
                "SASL_PLAINTEXT",
            ),
            ("--set pandaproxy_client.scram_password=@x", "", "PLAINTEXT"),
            ("", "enable_sasl: yes", "SASL_PLAINTEXT"),
            (
                "",
                "redpanda: {'enable_sasl': True, sasl_mechanisms: [SCRAM]}",
                "SASL_PLAINTEXT",
            ),
            (
                "",
                "enable_sasl: true\nkafka_api:\n- authentication_method:",
                "SASL_PLAINTEXT",
            ),
            (
                "",
                "rpk: {kafka_api: {}}\nredpanda: {kafka_api: {authentication_method: sasl}}",
                "SASL_PLAINTEXT",
            ),
            (
                "--kafka-addr h:1",
                "kafka_api: {authentication_method: sasl}",
                "SASL_PLAINTEXT",
            ),
            (
                r#"--set redpanda.kafka_api=[{"authentication_method":"sasl"}]"#,
                "",
                "SASL_PLAINTEXT",
            ),
            ("", &format!("kafka_api_tls: {{{TLS}}}"), "SSL"),
            (
                "",
                &format!("kafka_api: {{authentication_method: mtls_identity}}\nkafka_api_tls: {{{TLS}, {mutual}}}"),
                "SSL",
            ),
            (
                "",
                "schema_registry: {schema_registry_api: [{authentication_method: http_basic}]}",
                "PLAINTEXT",
            ),
            (
                "--rpc-addr auth:1 --logger-log-level=security=debug",
                "kafka_enable_authorization: null",
                "PLAINTEXT",
            ),
        ] {
            let map = &translate(options, file).expect(file)["listener.security.protocol.map"];
            assert!(map.ends_with(&format!("DEFAULT:{protocol}")), "{options} {file}: {map}");
        }
    }

    #[test]
    fn a_security_setting_that_is_not_understood_is_refused_by_name() {
        for (file, name) in [
            ("enable_sasl: ture", "enable_sasl"),
            ("enable_sasl:", "enable_sasl"),
            ("enable-sasl: true", "enable-sasl"),
            ("enable_sasl: true\nredpanda: {enable_sasl: false}", "enable_sasl"),
            ("pandaproxy: {enable_sasl: true}", "pandaproxy.enable_sasl"),
            ("rpk: {kafka_api: [{authentication_method: sasl}]}", "rpk.kafka_api"),
            ("redpnada: {enable_sasl: true}", "redpnada.enable_sasl"),
            ("kafka_enable_authorization: [true]", "kafka_enable_authorization"),
            ("admin_api_require_auth: 2", "admin_api_require_auth"),
            ("superusers: {a: b}", "superusers"),
            ("superusers: ['a;User:ANONYMOUS']", "superusers"),
            ("sasl_mechanisms: [GSSAPI]", "sasl_mechanisms"),
            ("http_authentication: [OIDC]", "http_authentication"),
            ("tls_min_version: v1.3", "tls_min_version"),
            ("kafka_api: sasl", "kafka_api"),
            ("kafka_api: {authentication_method: scram}", "authentication_method"),
            ("kafka_api: {athentication_method: sasl}", "athentication_method"),
            ("kafka_api: {authentication_method: mtls_identity}", "mtls_identity"),
            ("admin: {authentication_method: sasl}", "admin[0].authentication_method"),
            ("kafka_api_tls: true", "kafka_api_tls"),
            ("kafka_api_tls: {cert_file: c}", "enabled"),
            ("kafka_api_tls: {enabled: true}", "cert_file"),
            (&format!("kafka_api_tls: {{{TLS}, name: b}}"), "kafka_api_tls[0].name"),
            (&format!("admin_api_tls: {{{TLS}, name: b}}"), "admin_api_tls[0].name"),
            (&format!("kafka_api_tls: [{{{TLS}}}, {{{TLS}}}]"), "[1].name"),
            (&format!("kafka_api_tls: {{{TLS}, crl_file: r}}"), "crl_file"),
            (
                &format!("kafka_api_tls: {{{TLS}, require_client_auth: true}}"),
                "truststore_file",
            ),
        ] {
            let error = translate("", file).expect_err(file);
            assert!(error.contains(name), "{file}: {error}");
        }
    }

    #[test]
    fn options_that_would_lose_a_security_setting_are_refused() {
        for (options, name) in [
            ("--kafka-addr other://h:1", "authentication_method"),
            ("--set redpanda.admin.address=127.0.0.1", "admin.address"),
            ("--set redpanda.kafka_api[2].port=1", "kafka_api[2]"),
            (
                "--set redpanda.admin[0].address=a,redpanda.enable_sasl=true",
                "enable_sasl",
            ),
            ("--enable-sasl", "--enable-sasl"),
            ("--set redpanda.enable_sasl true", "enable_sasl"),
            ("--set a=1 redpanda.enable_sasl=true", "enable_sasl"),
            ("--set a=1,redpanda.enable_sasl=true", "enable_sasl"),
            ("--set redpanda.kafka_api_tls[0].enabled=true", "kafka_api_tls[0]"),
        ] {
            let error = translate(options, "kafka_api: {authentication_method: sasl}").expect_err(options);
            assert!(error.contains(name), "{options}: {error}");
        }
    }
}
