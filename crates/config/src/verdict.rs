//! What becomes of each setting of a node: for `ottla --check-config`, and for the warnings and errors of a start.

use crate::key::{Key, Support};
use crate::{BrokerConfig, Properties, keys};

/// Beginnings of the keys that a listener may have with its prefix.
const OF_LISTENERS: [&str; 8] = [
    "ssl.",
    "ottla.ssl.",
    "sasl.",
    "principal.builder.class",
    "max.connections",
    "max.connection.creation.rate",
    "connections.max.reauth.ms",
    "num.network.threads",
];
/// The keys that choose the prefixes of tiered storage's own settings.
const TIER_PREFIXES: [&str; 2] = [
    "remote.log.storage.manager.impl.prefix",
    "remote.log.metadata.manager.impl.prefix",
];

/// The effect of one key with its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    Honoured,
    NoMeaning(&'static str),
    /// The node does not start, for this reason.
    Refused(String),
    /// Kafka's plugins could read it, so it only causes a warning. It may be a typo of this key.
    Unknown(Option<&'static str>),
    /// `ottla_tier` reads it.
    OfTier,
}

impl Verdict {
    /// Judges the setting `name` by itself. `given` has its value.
    pub fn of(name: &str, given: &Properties) -> Verdict {
        let prefix = |key| {
            given
                .get(key)
                .map(|text| text.trim())
                .or(keys::broker(key)?.default_text())
        };
        let Some(key) = key_of(name) else {
            return if name.starts_with("config.providers.") {
                Verdict::Honoured
            } else if TIER_PREFIXES
                .into_iter()
                .filter_map(prefix)
                .any(|prefix| name.starts_with(prefix))
            {
                Verdict::OfTier
            } else if keys::dynamic_broker(name).is_some() {
                Verdict::Honoured
            } else {
                let known = keys::broker_keys().chain(keys::own::OWN).map(|key| key.name);
                Verdict::Unknown(keys::closest(name, known))
            };
        };
        if key.name != name && !is_of_listeners(key) {
            return Verdict::NoMeaning("It cannot be set for a single listener");
        }
        let text = given.get(name).map_or("", |text| text.trim());
        match key.support {
            Support::NoMeaning(reason) => Verdict::NoMeaning(reason),
            Support::Refused(reason, exempt) if !key.is_default(text) && !exempt.contains(&text) => {
                Verdict::Refused(reason.into())
            }
            Support::Honoured | Support::Refused(..) => Verdict::Honoured,
        }
    }

    /// Like `of`, but also refuses an invalid value.
    pub fn with_value(name: &str, given: &Properties) -> Verdict {
        let parsed = key_of(name).zip(given.get(name)).map(|(key, text)| key.parse(text));
        match (Verdict::of(name, given), parsed) {
            (Verdict::Honoured | Verdict::NoMeaning(_), Some(Err(error))) => Verdict::Refused(error.to_string()),
            (verdict, _) => verdict,
        }
    }
}

impl BrokerConfig {
    pub(crate) fn verdicts(&self) -> impl Iterator<Item = (&String, Verdict)> {
        self.given.keys().map(|name| (name, Verdict::of(name, &self.given)))
    }

    /// Unknown keys, with a suggestion if there is one.
    pub fn unknown_keys(&self) -> Vec<String> {
        let unknown = self.verdicts().filter_map(|(name, verdict)| match verdict {
            Verdict::Unknown(Some(meant)) => Some(format!("{name} (did you mean {meant}?)")),
            Verdict::Unknown(None) => Some(name.clone()),
            _ => None,
        });
        unknown.collect()
    }

    /// Keys without a meaning whose values differ from the default. Kafka's sample files repeat several defaults.
    pub(crate) fn keys_without_effect(&self) -> Vec<&str> {
        let is_default = |name: &str| keys::broker(name).is_some_and(|key| key.is_default(&self.given[name]));
        let ignored = self
            .verdicts()
            .filter(|(_, verdict)| matches!(verdict, Verdict::NoMeaning(_)));
        ignored
            .map(|(name, _)| name.as_str())
            .filter(|name| !is_default(name))
            .collect()
    }
}

/// Finds the key of a setting, which may have the prefix of a listener, or of a listener and a SASL mechanism.
fn key_of(name: &str) -> Option<&'static Key> {
    let find = |name| keys::broker(name).or_else(|| keys::own(name));
    let Some(prefixed) = name.strip_prefix("listener.name.") else {
        return find(name);
    };
    let mut endings = prefixed.match_indices('.').map(|(at, _)| &prefixed[at + 1..]);
    endings.find_map(find)
}

fn is_of_listeners(key: &Key) -> bool {
    !key.name.starts_with("max.connections.per.ip") && OF_LISTENERS.iter().any(|start| key.name.starts_with(start))
}
