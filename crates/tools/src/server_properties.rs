//! Reads and checks the configuration file of a node, for a start and for `kafka-storage`.

use ottla_config::broker::LOG_FORMAT;
use ottla_config::providers::{check_secrets, expand};
use ottla_config::{BrokerConfig, ConfigError, Properties, properties};
use ottla_security::config_providers;
use ottla_system as system;
use std::path::Path;

/// Resolves the references to config providers, checks the whole configuration and prints its warnings.
pub fn checked(given: &Properties) -> Result<BrokerConfig, ConfigError> {
    choose_log_format(given);
    // `valid` leaves this out, because formatting storage works without the secrets.
    check_secrets(given, config_providers::open)
        .and_then(|()| valid(given))
        .map_err(|error| ConfigError::Invalid(format!("invalid configuration: {error}")))
}

/// This comes before the checks, so that their messages have the format, too.
pub fn choose_log_format(given: &Properties) {
    system::log_format::choose(
        given
            .get(LOG_FORMAT)
            .is_some_and(|name| name.trim().eq_ignore_ascii_case("json")),
    );
}

/// Like `checked`, but returns the error as Kafka words it.
pub fn valid(given: &Properties) -> Result<BrokerConfig, ConfigError> {
    let given = expand(given, config_providers::open)?;
    let config = BrokerConfig::from_properties(&given)?;
    let unknown = config.unknown_keys();
    if !unknown.is_empty() {
        let names = unknown.join(", ");
        system::print_warning(format!("unknown configuration keys are ignored: {names}"));
    }
    config.warnings.iter().for_each(system::print_warning);
    Ok(config)
}

/// Reads a properties file. The error is one line for the user.
pub fn read(file: &Path) -> Result<Properties, ConfigError> {
    let name = file.display();
    let bytes = std::fs::read(file).map_err(|error| ConfigError::Invalid(format!("cannot read {name}: {error}")))?;
    properties::parse(&String::from_utf8_lossy(&bytes))
        .map_err(|error| ConfigError::Invalid(format!("{name}, {error}")))
}
