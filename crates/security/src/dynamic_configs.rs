//! Decides which files, environment variables and URLs a dynamic config may use.
//!
//! Whoever may change configs at run time must not gain more than the operator of the node has allowed. So references
//! are resolved only with the config providers of the properties file, and new OAuth URLs and files must be on Kafka's
//! allow lists (CVE-2025-27817).

use crate::{config_providers, java_options};
use ottla_config::live::Resolver;
use ottla_config::providers::{Providers, has_reference};
use ottla_config::{BrokerConfig, ConfigError, LiveConfig, Properties};
use ottla_system::may_take_long;
use std::fmt;
use std::sync::Arc;

const ALLOWED_URLS: &str = "org.apache.kafka.sasl.oauthbearer.allowed.urls";
const ALLOWED_FILES: &str = "org.apache.kafka.sasl.oauthbearer.allowed.files";

/// Keys that make the node call a URL or send the content of a file, each with the system property that lists the
/// allowed values.
const ALLOW_LISTS: [(&str, &str); 5] = [
    ("sasl.oauthbearer.jwks.endpoint.url", ALLOWED_URLS),
    ("sasl.oauthbearer.token.endpoint.url", ALLOWED_URLS),
    ("sasl.oauthbearer.assertion.file", ALLOWED_FILES),
    ("sasl.oauthbearer.assertion.private.key.file", ALLOWED_FILES),
    ("sasl.oauthbearer.assertion.template.file", ALLOWED_FILES),
];

/// Returns the configuration of a starting node, ready to take dynamic configs.
///
/// # Errors
///
/// Fails if a config provider cannot be opened.
pub fn live_config(config: &BrokerConfig) -> Result<LiveConfig, ConfigError> {
    let resolver = NodeResolver {
        providers: Providers::open(config.given(), config_providers::open)?,
        static_configs: config.given().clone(),
    };
    Ok(LiveConfig::new(config.clone()).with_resolver(Arc::new(resolver)))
}

struct NodeResolver {
    providers: Providers,
    static_configs: Properties,
}

impl Resolver for NodeResolver {
    fn resolve(&self, name: &str, text: &str) -> Result<String, ConfigError> {
        let value = if has_reference(text) {
            may_take_long(|| self.providers.resolve(name, text))?
        } else {
            text.to_owned()
        };
        match ALLOW_LISTS.iter().find(|(key, _)| name.ends_with(key)) {
            Some((key, list)) if !self.allows(key, list, value.trim()) => {
                let reason = format!("A dynamic value must be listed in the system property '{list}' in KAFKA_OPTS");
                Err(ConfigError::value(name, text, &reason))
            }
            _ => Ok(value),
        }
    }
}

impl NodeResolver {
    /// A value that the properties file uses for the same key needs no entry in the list.
    fn allows(&self, key: &str, list: &str, value: &str) -> bool {
        let mut static_configs = self.static_configs.iter();
        let options = java_options::given();
        value.is_empty()
            || static_configs.any(|(name, text)| name.ends_with(key) && text.trim() == value)
            || (java_options::property(&options, list).is_some() && java_options::allow(&options, list, value))
    }
}

/// The fields are left out, because they contain secrets.
impl fmt::Debug for NodeResolver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("NodeResolver")
    }
}
