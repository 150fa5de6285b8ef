//! `ottla --check-config`: says what a start would do with each setting. It creates no file and opens no port.

use ottla_config::providers::expand;
use ottla_config::verdict::Verdict;
use ottla_config::{BrokerConfig, ConfigError, Properties};
use ottla_system::print_line;
use ottla_tier::settings::Settings as TierSettings;
use ottla_tools::config_providers;
use std::error::Error;

/// Prints a line for each key. Valid values are left out, because they may be secret. Fails if a node would not start.
pub fn run(given: &Properties) -> Result<(), Box<dyn Error>> {
    let given = expand(given, config_providers::open)?;
    let config = BrokerConfig::from_properties(&given);
    let tier = config.as_ref().map_or(Ok(None), TierSettings::read);
    let mut refused = 0;
    for name in given.keys() {
        let verdict = Verdict::with_value(name, &given);
        refused += usize::from(matches!(verdict, Verdict::Refused(_)));
        let text = match verdict {
            Verdict::Honoured => "honoured".into(),
            Verdict::NoMeaning(reason) => format!("no meaning here. {reason}."),
            Verdict::Refused(reason) => format!("refused. {}.", reason.trim_end_matches('.')),
            Verdict::Unknown(Some(meant)) => format!("unknown, so it is ignored. Did you mean {meant}?"),
            Verdict::Unknown(None) => "unknown, so it is ignored.".into(),
            Verdict::OfTier => match &tier {
                Ok(Some(tier)) if tier.ignored.contains(name) => "no meaning here. It tunes a Java plugin.".into(),
                Ok(Some(_)) => "honoured".into(),
                Ok(None) if config.is_ok() => "no meaning here. Tiered storage is off.".into(),
                Ok(None) | Err(_) => "not checked, because of the error below.".into(),
            },
        };
        print_line(format!("{name}: {text}"));
    }
    if refused > 0 {
        return Err(format!("a node would not start, because {refused} setting(s) are refused").into());
    }
    let whole = config.and_then(|config| tier.and_then(|_| check_addresses(&config)));
    whole.map_err(|error| format!("a node would not start: {error}"))?;
    print_line("The configuration is valid. Key stores, logins, ports and log dirs are checked only at a start.");
    Ok(())
}

fn check_addresses(config: &BrokerConfig) -> Result<(), ConfigError> {
    config.http_endpoint()?;
    if !config.registry_endpoints()?.is_empty() {
        config.registry_login()?;
    }
    Ok(())
}
