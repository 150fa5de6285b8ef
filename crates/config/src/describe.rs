//! Content of a DescribeConfigs response: each key with its value, source and synonyms.
//!
//! A value can be set in several places. In order of precedence, these are: the topic or group itself, the dynamic
//! configs of this broker, those of all brokers, the properties file, and the default. The response names the place
//! that is in force as the source, and lists all of them as synonyms (KIP-226).

use crate::error::ConfigError;
use crate::key::{Key, ValueType};
use crate::reserve::RESERVED_BYTES;
use crate::values::Values;
use crate::{LiveConfig, Properties, group, keys, live, mirror, providers, topic};
use std::collections::HashSet;

/// Source of a value, with the numbers from DescribeConfigs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i8)]
pub enum Source {
    /// Set for this topic.
    Topic = 1,
    /// Set at run time for this broker.
    DynamicBroker = 2,
    /// Set at run time for all brokers.
    DynamicDefaultBroker = 3,
    /// Set in the properties file or on the command line.
    StaticBroker = 4,
    /// Not set anywhere.
    Default = 5,
    BrokerLogger = 6,
    ClientMetrics = 7,
    Group = 8,
}

/// One of the places where a value is set, possibly under another key such as `log.retention.hours`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Synonym {
    pub name: String,
    /// `None` if the value is secret.
    pub value: Option<String>,
    pub source: Source,
}

impl Synonym {
    /// Returns true if a config provider supplies the value of this dynamic config. The synonym shows the reference,
    /// and the resolved value must stay hidden: otherwise, changing a config would be a way to read any secret.
    fn is_dynamic_reference(&self) -> bool {
        matches!(self.source, Source::DynamicBroker | Source::DynamicDefaultBroker)
            && self.value.as_deref().is_some_and(providers::has_reference)
    }
}

/// One key in the response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    pub name: String,
    /// `None` if there is no value or if it is secret.
    pub value: Option<String>,
    /// Whether the key cannot be changed at run time.
    pub read_only: bool,
    pub source: Source,
    /// True for passwords, for unknown keys because they might be passwords, and for dynamic configs that a config
    /// provider resolves.
    pub sensitive: bool,
    /// All places where the value is set, sorted by precedence. The first one is in force.
    pub synonyms: Vec<Synonym>,
    /// `None` for an unknown key.
    pub kind: Option<ValueType>,
    pub documentation: Option<&'static str>,
}

impl Entry {
    /// Number of the key's type in DescribeConfigs; 0 if unknown.
    pub fn kind_number(&self) -> i8 {
        self.kind.map_or(0, |kind| kind as i8)
    }

    fn new(name: &str, key: Option<&'static Key>, value: Option<String>, synonyms: Vec<Synonym>) -> Entry {
        let sensitive = is_sensitive(name, key) || synonyms.first().is_some_and(Synonym::is_dynamic_reference);
        Entry {
            name: name.to_owned(),
            value: value.filter(|_| !sensitive),
            read_only: false,
            source: synonyms.first().map_or(Source::Default, |first| first.source),
            sensitive,
            synonyms,
            kind: key.map(|key| key.kind),
            documentation: key.map(|key| key.documentation),
        }
    }
}

/// A key that is not in Kafka's tables might be a password. The reserve is none, and `ottla doctor` needs it.
fn is_sensitive(name: &str, key: Option<&Key>) -> bool {
    key.map_or(name != RESERVED_BYTES, Key::is_sensitive)
}

/// Whether the value of a broker's key must not be shown.
pub fn is_broker_secret(name: &str) -> bool {
    is_sensitive(name, broker_key(name).or_else(|| keys::own(name)))
}

/// Returns true if this broker key is known to hold a password, a private key or a JAAS configuration.
pub(crate) fn is_password(name: &str) -> bool {
    broker_key(name).is_some_and(Key::is_sensitive)
}

/// The key of a listener has the same type as the general key.
fn broker_key(name: &str) -> Option<&'static Key> {
    let known = keys::broker(name).or_else(|| keys::dynamic_broker(name));
    known.or_else(|| broker_synonyms(name).iter().find_map(|synonym| keys::broker(synonym)))
}

/// Keeps only the requested entries. Without any names, all are kept but the hidden ones.
pub fn keep_requested(entries: &mut Vec<Entry>, names: Option<&[String]>) {
    if let Some(names) = names.filter(|names| !names.is_empty()) {
        let names: HashSet<&String> = names.iter().collect();
        entries.retain(|entry| names.contains(&entry.name));
    } else {
        entries.retain(|entry| !mirror::is_hidden(&entry.name));
    }
}

/// Describes one broker: all its keys, sorted by name.
pub fn broker(live: &LiveConfig) -> Vec<Entry> {
    let current = live.current();
    let mut names: Vec<&str> = keys::broker_keys()
        .filter(|key| !key.is_internal())
        .map(|key| key.name)
        .collect();
    // Also list what was set but is not in the tables, such as the keys of single listeners, and internal keys that
    // were set.
    names.extend(current.given().keys().map(String::as_str));
    names.sort_unstable();
    names.dedup();
    let value = |name: &str| match keys::broker(name) {
        Some(key) => current.values().get(key.name).plain(),
        None => current.given().get(name).cloned(),
    };
    names
        .into_iter()
        .map(|name| broker_entry(live, name, value(name), true))
        .collect()
}

/// Describes the defaults for all brokers: only the values that are set there.
pub fn all_brokers(live: &LiveConfig) -> Vec<Entry> {
    live.for_all
        .iter()
        .map(|(name, text)| broker_entry(live, name, Some(text.clone()), false))
        .collect()
}

/// Describes one broker key. Without `one_broker`, only the defaults for all brokers are listed as synonyms.
fn broker_entry(live: &LiveConfig, name: &str, value: Option<String>, one_broker: bool) -> Entry {
    let names = broker_synonyms(name);
    let typed = broker_key(name);
    let sensitive = is_sensitive(name, typed);
    let mut synonyms = synonyms(live, name, &names, sensitive);
    synonyms.retain(|synonym| one_broker || synonym.source == Source::DynamicDefaultBroker);
    let mut entry = Entry::new(name, typed, value, synonyms);
    entry.read_only = keys::dynamic_broker(name).is_none();
    entry.documentation = keys::broker(name).map(|key| key.documentation);
    entry
}

/// All names that can set a broker value, sorted by precedence.
fn broker_synonyms(name: &str) -> Vec<String> {
    // These keys can have a SASL mechanism between the listener prefix and their name.
    const BY_MECHANISM: [&str; 5] = [
        "sasl.jaas.config",
        "sasl.login.callback.handler.class",
        "sasl.login.class",
        "sasl.server.callback.handler.class",
        "connections.max.reauth.ms",
    ];
    let units = live::synonyms(name);
    if !units.is_empty() {
        return units.iter().map(|unit| (*unit).to_owned()).collect();
    }
    match live::listener_base(name) {
        Some(base) => {
            let common = BY_MECHANISM.into_iter().find(|key| base.ends_with(key)).unwrap_or(base);
            vec![name.to_owned(), common.to_owned()]
        }
        None => vec![name.to_owned()],
    }
}

/// The values with these names from all sources, sorted by precedence. Values that take precedence over `name` itself
/// are left out.
fn synonyms(live: &LiveConfig, name: &str, names: &[String], sensitive: bool) -> Vec<Synonym> {
    let mut found = Vec::new();
    let mut level = |values: &dyn Fn(&str) -> Option<String>, source: Source| {
        for name in names {
            if let Some(value) = values(name) {
                let value = (!sensitive).then_some(value);
                found.push(Synonym {
                    name: name.clone(),
                    value,
                    source,
                });
            }
        }
    };
    level(&|name| live.for_this.get(name).cloned(), Source::DynamicBroker);
    level(&|name| live.for_all.get(name).cloned(), Source::DynamicDefaultBroker);
    level(&|name| live.start.given().get(name).cloned(), Source::StaticBroker);
    level(
        &|name| keys::broker(name)?.default_text().map(str::to_owned),
        Source::Default,
    );
    found.into_iter().skip_while(|synonym| synonym.name != name).collect()
}

/// Describes a topic. `own` contains the values that the topic sets.
pub fn topic(live: &LiveConfig, own: &Properties) -> Result<Vec<Entry>, ConfigError> {
    let mut texts = topic::broker_defaults(live.current().values());
    texts.extend(own.clone());
    let values = Values::parse(keys::topic::TOPIC.iter(), &texts)?;
    let entry = |key: &'static Key| {
        let broker = key.synonyms().first().map(|(name, _)| *name);
        let mut behind = broker.map_or_else(Vec::new, |name| synonyms(live, name, &broker_synonyms(name), false));
        let value = values.get(key.name).plain();
        add_own(&mut behind, key, own, &value, Source::Topic);
        Entry::new(key.name, Some(key), value, behind)
    };
    let shown = keys::topic::TOPIC
        .iter()
        .filter(|key| !key.is_internal() || own.contains_key(key.name));
    Ok(shown.map(entry).collect())
}

/// Describes a topic for the CreateTopics response, which contains only values and their sources.
pub fn created_topic(live: &LiveConfig, own: &Properties) -> Vec<Entry> {
    let shown = keys::topic::TOPIC
        .iter()
        .filter(|key| !key.is_internal() || own.contains_key(key.name));
    let entry = |key: &'static Key| {
        let found = own.get(key.name).map(|text| (Some(text.clone()), Source::Topic));
        let level = |values: &Properties, source: Source| {
            let set = key
                .synonyms()
                .iter()
                .find_map(|(name, factor)| Some((values.get(*name)?, *factor)));
            set.map(|(text, factor)| {
                (
                    (!providers::has_reference(text)).then(|| converted(text, factor)),
                    source,
                )
            })
        };
        let found = found
            .or_else(|| level(&live.for_this, Source::DynamicBroker))
            .or_else(|| level(&live.for_all, Source::DynamicDefaultBroker))
            .or_else(|| level(live.start.given(), Source::StaticBroker));
        let (value, source) = found.unwrap_or_else(|| (key.default_text().map(str::to_owned), Source::Default));
        Entry {
            source,
            ..Entry::new(key.name, Some(key), value, Vec::new())
        }
    };
    shown.map(entry).collect()
}

/// Converts hours or minutes to milliseconds.
fn converted(text: &str, factor: i64) -> String {
    match factor {
        1 => text.to_owned(),
        _ => text
            .trim()
            .parse::<i64>()
            .unwrap_or(0)
            .saturating_mul(factor)
            .to_string(),
    }
}

/// If the resource sets the key itself, puts that value first among the synonyms, because it takes precedence.
fn add_own(behind: &mut Vec<Synonym>, key: &Key, own: &Properties, value: &Option<String>, source: Source) {
    if own.contains_key(key.name) {
        behind.insert(
            0,
            Synonym {
                name: key.name.to_owned(),
                value: value.clone(),
                source,
            },
        );
    }
}

/// Describes a group. `own` contains the values that the group sets.
pub fn group(live: &LiveConfig, own: &Properties) -> Result<Vec<Entry>, ConfigError> {
    let mut texts = group::broker_defaults(live.current().values());
    texts.extend(own.clone());
    let values = Values::parse(keys::dynamic::GROUP.iter(), &texts)?;
    let entry = |key: &'static Key| {
        let mut behind = match key.synonyms().first() {
            Some((name, _)) => synonyms(live, name, &broker_synonyms(name), false),
            None => {
                let value = key.default_text().map(str::to_owned);
                vec![Synonym {
                    name: key.name.to_owned(),
                    value,
                    source: Source::Default,
                }]
            }
        };
        let value = values.get(key.name).plain();
        add_own(&mut behind, key, own, &value, Source::Group);
        Entry::new(key.name, Some(key), value, behind)
    };
    let is_shown = |key: &&Key| !key.is_internal() || own.contains_key(key.name);
    Ok(keys::dynamic::GROUP.iter().filter(is_shown).map(entry).collect())
}

/// Describes a client metrics subscription. `own` contains the values that it sets.
pub fn client_metrics(own: &Properties) -> Result<Vec<Entry>, ConfigError> {
    let values = Values::parse(keys::dynamic::CLIENT_METRICS.iter(), own)?;
    let entry = |key: &'static Key| {
        let value = values.get(key.name).plain();
        let mut behind = Vec::new();
        add_own(&mut behind, key, own, &value, Source::ClientMetrics);
        Entry::new(key.name, Some(key), value, behind)
    };
    Ok(keys::dynamic::CLIENT_METRICS.iter().map(entry).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::BrokerConfig;
    use crate::testing::properties;

    fn live(file: &[(&str, &str)], for_all: &[(&str, &str)], for_this: &[(&str, &str)]) -> LiveConfig {
        let start = BrokerConfig::from_properties(&properties(file)).expect("valid");
        LiveConfig::new(start)
            .with(&properties(for_all), &properties(for_this))
            .config
    }

    fn find(entries: Vec<Entry>, name: &str) -> Entry {
        entries.into_iter().find(|entry| entry.name == name).expect(name)
    }

    /// Lists the synonyms as `name=value source`.
    fn chain(entry: &Entry) -> Vec<String> {
        let shown = |synonym: &Synonym| {
            let value = synonym.value.as_deref().unwrap_or("?");
            format!("{}={value} {:?}", synonym.name, synonym.source)
        };
        entry.synonyms.iter().map(shown).collect()
    }

    #[test]
    fn broker_configs_are_described_with_all_their_synonyms() {
        let live = live(
            &[("message.max.bytes", "1")],
            &[("message.max.bytes", "2")],
            &[("message.max.bytes", "3")],
        );
        let entry = find(broker(&live), "message.max.bytes");
        assert_eq!(
            (entry.value.as_deref(), entry.source, entry.read_only),
            (Some("3"), Source::DynamicBroker, false)
        );
        let levels = [
            "3 DynamicBroker",
            "2 DynamicDefaultBroker",
            "1 StaticBroker",
            "1048588 Default",
        ];
        assert_eq!(chain(&entry), levels.map(|level| format!("message.max.bytes={level}")));
        let shared = all_brokers(&live);
        assert_eq!(shared.len(), 1);
        assert_eq!(chain(&shared[0]), ["message.max.bytes=2 DynamicDefaultBroker"]);
    }

    #[test]
    fn synonyms_of_a_time_config_start_with_its_own_unit() {
        let live = live(&[("log.retention.minutes", "5")], &[], &[]);
        let minutes = find(broker(&live), "log.retention.minutes");
        let hours = "log.retention.hours=168 Default";
        assert_eq!(chain(&minutes), ["log.retention.minutes=5 StaticBroker", hours]);
        assert_eq!(chain(&find(broker(&live), "log.retention.hours")), [hours]);
        let retention = find(topic(&live, &Properties::new()).expect("valid"), "retention.ms");
        // Kafka looks for a value of log.retention.ms here, and does not find one with a higher precedence.
        assert_eq!(
            (retention.value.as_deref(), retention.source),
            (Some("300000"), Source::Default)
        );
    }

    #[test]
    fn passwords_and_values_of_unknown_keys_are_never_shown() {
        let live = live(
            &[
                ("ssl.key.password", "x"),
                ("my.plugin", "y"),
                ("listener.name.a.ssl.key.password", "z"),
            ],
            &[],
            &[],
        );
        for (name, kind) in [
            ("ssl.key.password", 9),
            ("my.plugin", 0),
            ("listener.name.a.ssl.key.password", 9),
        ] {
            let entry = find(broker(&live), name);
            assert_eq!((entry.value, entry.sensitive), (None, true), "{name}");
            assert!(entry.synonyms.iter().all(|synonym| synonym.value.is_none()), "{name}");
            assert_eq!(entry.kind.map_or(0, |kind| kind as i8), kind, "{name}");
        }
    }

    #[test]
    fn internal_configs_are_described_only_if_they_are_set() {
        let has = |live: &LiveConfig| {
            broker(live)
                .iter()
                .any(|entry| entry.name == "log.initial.task.delay.ms")
        };
        assert!(!has(&live(&[], &[], &[])));
        assert!(has(&live(&[("log.initial.task.delay.ms", "1")], &[], &[])));
        let shown = |own: &Properties| topic(&live(&[], &[], &[]), own).expect("valid").len();
        assert_eq!(shown(&Properties::new()), 33);
        assert_eq!(shown(&properties(&[("internal.segment.bytes", "7")])), 34);
    }

    #[test]
    fn topic_configs_take_precedence_over_broker_configs() {
        let live = live(
            &[("log.segment.bytes", "2000000")],
            &[("min.insync.replicas", "1")],
            &[],
        );
        let entries = topic(&live, &properties(&[("segment.bytes", "1048576")])).expect("valid");
        let entry = find(entries.clone(), "segment.bytes");
        assert_eq!(
            chain(&entry)[..2],
            ["segment.bytes=1048576 Topic", "log.segment.bytes=2000000 StaticBroker"]
        );
        assert_eq!(
            find(entries, "min.insync.replicas").source,
            Source::DynamicDefaultBroker
        );
        let created = created_topic(&live, &Properties::new());
        assert_eq!(find(created.clone(), "segment.bytes").source, Source::StaticBroker);
        assert_eq!(find(created, "retention.ms").value.as_deref(), Some("604800000"));
    }

    #[test]
    fn group_and_client_metrics_configs_are_described_with_their_source() {
        let live = live(&[], &[], &[]);
        let entries = group(&live, &properties(&[("share.session.timeout.ms", "50000")])).expect("valid");
        assert_eq!(entries.len(), 17);
        assert_eq!(find(entries.clone(), "share.session.timeout.ms").source, Source::Group);
        assert_eq!(find(entries, "share.isolation.level").synonyms.len(), 1);
        let entries = client_metrics(&properties(&[("metrics", "a.,b.")])).expect("valid");
        assert_eq!(find(entries.clone(), "metrics").source, Source::ClientMetrics);
        assert_eq!(find(entries, "interval.ms").value.as_deref(), Some("300000"));
    }

    #[test]
    fn only_the_requested_configs_are_described() {
        let mut entries = broker(&live(&[], &[], &[]));
        let all = entries.len();
        keep_requested(&mut entries, Some(&[]));
        assert_eq!(entries.len(), all);
        keep_requested(&mut entries, Some(&["node.id".to_owned(), "no.such".to_owned()]));
        assert_eq!(entries.len(), 1);
    }
}
