//! Redpanda's schema registry: `--schema-registry-addr`, `schema_registry_api` and `schema_registry_api_tls`.

use crate::settings::redpanda::certificates::Certificates;
use crate::settings::redpanda::listeners::{Authentication, Listener};
use crate::settings::redpanda::{Settings, listeners};
use ottla_config::Properties;
use ottla_config::listener::listener_key;
use ottla_config::registry::{AUTHENTICATION, LISTENER_NAME, LISTENERS};

const API: &str = "schema_registry_api";
const API_TLS: &str = "schema_registry_api_tls";
const DEFAULT_PORT: u16 = 8081;

/// `is_secured`: whether Kafka's clients must log in or have ACLs. Those of the registry then need a password, unless
/// the settings say otherwise. All listeners share one method, so the strictest one counts.
pub fn keys(
    settings: &Settings,
    option: Option<&str>,
    default_host: &str,
    is_secured: bool,
) -> Result<Properties, String> {
    let configured = listeners::read(settings, API, DEFAULT_PORT)?;
    let has_login = |listener: &Listener| listener.method.map_or(is_secured, |it| it != Authentication::Anonymous);
    let has_logins = configured.iter().any(has_login) || (configured.is_empty() && is_secured);
    let default = listeners::parse(&format!("{default_host}:{DEFAULT_PORT}"));
    let choices = [listeners::parse(option.unwrap_or_default()), configured];
    let opened = choices.into_iter().find(|list| !list.is_empty()).unwrap_or(default);
    let certificates = Certificates::read(settings, API_TLS, Some(&opened))?;
    if certificates.windows(2).any(|pair| pair[0].keys != pair[1].keys) {
        return Err(format!("{API_TLS}: all listeners must have the same TLS settings"));
    }
    let urls = opened.iter().map(|Listener { name, address, .. }| {
        let uses_tls = certificates.iter().any(|tls| tls.name == *name);
        format!("{}://{address}", if uses_tls { "https" } else { "http" })
    });
    let mut keys = Properties::from([
        (LISTENERS.into(), Vec::from_iter(urls).join(",")),
        (AUTHENTICATION.into(), if has_logins { "basic" } else { "none" }.into()),
    ]);
    for (key, value) in certificates.iter().flat_map(|tls| &tls.keys) {
        keys.insert(listener_key(LISTENER_NAME, key), value.clone());
    }
    Ok(keys)
}

#[cfg(all(test, feature = "schema-registry"))]
mod tests {
    use super::*;
    use crate::settings::redpanda::translate;

    #[test]
    fn the_registry_gets_the_addresses_and_logins_of_redpandas() {
        let file =
            |api: &str| format!("redpanda: {{enable_sasl: true}}\nschema_registry: {{schema_registry_api: {api}}}");
        let tls = "[{name: a}], schema_registry_api_tls: [{name: a, enabled: true, cert_file: c, key_file: k}]";
        let by_option = "--set schema_registry.schema_registry_api[0].authentication_method=http_basic";
        for (options, file, expected) in [
            ("", String::new(), ["http://0.0.0.0:8081", "none"]),
            (
                "--schema-registry-addr in://h:1,out://h:2",
                String::new(),
                ["http://h:1,http://h:2", "none"],
            ),
            (by_option, String::new(), ["http://:8081", "basic"]),
            ("", file("[]"), ["http://0.0.0.0:8081", "basic"]),
            (
                "",
                file("[{port: 1, authentication_method: none}]"),
                ["http://:1", "none"],
            ),
            ("", file(tls), ["https://:8081", "basic"]),
        ] {
            let keys = translate(options, &file).unwrap();
            assert_eq!([&keys[LISTENERS], &keys[AUTHENTICATION]], expected, "{options} {file}");
        }
        for wrong in [
            "[{authentication_method: oidc}]",
            "[{authentication: http_basic}]",
            "[], schema_registry_tls: [a]",
        ] {
            assert!(translate("", &file(wrong)).is_err(), "{wrong}");
        }
    }
}
