//! Topic configuration: combines a topic's own values with the broker's defaults, and checks them.

use crate::error::ConfigError;
use crate::key::Key;
use crate::value::Value;
use crate::values::Values;
use crate::{BrokerConfig, Properties, keys};

/// How the broker stores batches (`compression.type`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Compression {
    /// Keep the compression that the producer has used.
    Producer,
    Uncompressed,
    Gzip {
        level: i32,
    },
    Snappy,
    Lz4 {
        level: i32,
    },
    Zstd {
        level: i32,
    },
}

/// Whether a record keeps the producer's timestamp, or gets the broker's time when it is appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimestampType {
    CreateTime,
    LogAppendTime,
}

/// The configuration that a log needs. All topics without own values can share one.
#[derive(Clone, Debug, PartialEq)]
pub struct TopicConfig {
    /// `segment.bytes`, or `internal.segment.bytes` if that is set.
    pub segment_bytes: i32,
    /// Age at which the active segment is rolled even if it is not full.
    pub segment_ms: i64,
    /// At most this much is randomly taken off `segment_ms`, so that partitions do not all roll at once.
    pub segment_jitter_ms: i64,
    /// Maximum size of an index file.
    pub segment_index_bytes: i32,
    /// Bytes of batches between two entries of the offset index.
    pub index_interval_bytes: i32,
    /// -1 keeps records forever.
    pub retention_ms: i64,
    /// Limit for each partition, not for the topic. -1 means no limit.
    pub retention_bytes: i64,
    /// Equals `retention_ms`, unless remote storage has its own limit.
    pub local_retention_ms: i64,
    pub local_retention_bytes: i64,
    /// Whether `cleanup.policy` contains `compact`. It may contain both policies, or neither.
    pub compact: bool,
    /// Whether `cleanup.policy` contains `delete`, so that the retention limits apply.
    pub delete: bool,
    /// How long compaction keeps tombstones, so that consumers have time to see them.
    pub delete_retention_ms: i64,
    /// Records that are younger than this are not compacted.
    pub min_compaction_lag_ms: i64,
    /// Records that are older than this make the log due for compaction, whatever its dirty ratio.
    pub max_compaction_lag_ms: i64,
    /// Share of uncompacted bytes at which the log is due for compaction.
    pub min_cleanable_dirty_ratio: f64,
    /// Number of unflushed records at which the log is flushed. By default, that is left to the operating system.
    pub flush_messages: i64,
    pub flush_ms: i64,
    pub file_delete_delay_ms: i64,
    pub preallocate: bool,
    /// Limit for a whole batch after compression, not for a single record.
    pub max_message_bytes: i32,
    /// Limit for a single record of a compressed batch.
    pub max_decompressed_bytes: i32,
    pub compression: Compression,
    pub timestamp_type: TimestampType,
    /// How far a producer's timestamp may be behind the broker's clock.
    pub timestamp_before_max_ms: i64,
    /// How far a producer's timestamp may be ahead of the broker's clock.
    pub timestamp_after_max_ms: i64,
    /// With fewer in-sync replicas, writes with `acks=all` are refused.
    pub min_insync_replicas: i32,
    /// Whether a replica that is not in sync may become the leader, at the price of lost records.
    pub unclean_leader_election: bool,
    pub remote_storage: bool,
    pub remote_copy_disabled: bool,
    /// A segment is copied once it has reached one of these two limits. -1 is never reached.
    pub remote_copy_lag_ms: i64,
    pub remote_copy_lag_bytes: i64,
    /// Set while the topic is the read-only mirror of a topic in another cluster.
    pub mirror_source: Option<String>,
    /// Whether it was one.
    pub is_promoted: bool,
}

impl TopicConfig {
    /// Combines a topic's own values with the broker's defaults. A value that cannot be parsed can only come from
    /// another implementation. It counts as not set, except that a retention counts as unlimited: the default might
    /// delete records too early.
    pub fn new(broker: &BrokerConfig, own: &Properties) -> TopicConfig {
        let mut values = broker.topic_values.clone();
        for (name, text) in own {
            let Some(key) = keys::topic(name) else { continue };
            match key.parse(text) {
                Ok(value) => values.set(key, value),
                Err(_) if matches!(key.name, "retention.ms" | "retention.bytes") => values.set(key, Value::Long(-1)),
                Err(_) => {}
            }
        }
        TopicConfig::from_values(&values)
    }

    fn from_values(values: &Values) -> TopicConfig {
        let policy = values.list("cleanup.policy");
        // A local limit of -2 means the same as the limit for the whole partition.
        let limited = |local: i64, whole: i64| if local == -2 { whole } else { local };
        let (retention_ms, retention_bytes) = (values.long("retention.ms"), values.long("retention.bytes"));
        let local_retention_ms = limited(values.long("local.retention.ms"), retention_ms);
        let local_retention_bytes = limited(values.long("local.retention.bytes"), retention_bytes);
        let lag = |key, local: i64| Some(values.long(key)).filter(|lag| *lag != -1).unwrap_or(local);
        let internal = values
            .optional_long("internal.segment.bytes")
            .and_then(|bytes| i32::try_from(bytes).ok());
        TopicConfig {
            segment_bytes: internal.unwrap_or_else(|| values.int("segment.bytes")),
            segment_ms: values.long("segment.ms"),
            segment_jitter_ms: values.long("segment.jitter.ms"),
            segment_index_bytes: values.int("segment.index.bytes"),
            index_interval_bytes: values.int("index.interval.bytes"),
            retention_ms,
            retention_bytes,
            local_retention_ms,
            local_retention_bytes,
            compact: policy.iter().any(|one| one == "compact"),
            delete: policy.iter().any(|one| one == "delete"),
            delete_retention_ms: values.long("delete.retention.ms"),
            min_compaction_lag_ms: values.long("min.compaction.lag.ms"),
            max_compaction_lag_ms: values.long("max.compaction.lag.ms"),
            min_cleanable_dirty_ratio: values.double("min.cleanable.dirty.ratio"),
            flush_messages: values.long("flush.messages"),
            flush_ms: values.long("flush.ms"),
            file_delete_delay_ms: values.long("file.delete.delay.ms"),
            preallocate: values.boolean("preallocate"),
            max_message_bytes: values.int("max.message.bytes"),
            max_decompressed_bytes: values.int("max.decompressed.message.bytes"),
            compression: compression(values),
            timestamp_type: match values.text("message.timestamp.type") {
                Some("LogAppendTime") => TimestampType::LogAppendTime,
                _ => TimestampType::CreateTime,
            },
            timestamp_before_max_ms: values.long("message.timestamp.before.max.ms"),
            timestamp_after_max_ms: values.long("message.timestamp.after.max.ms"),
            min_insync_replicas: values.int("min.insync.replicas"),
            unclean_leader_election: values.boolean("unclean.leader.election.enable"),
            remote_storage: values.boolean("remote.storage.enable"),
            remote_copy_disabled: values.boolean("remote.log.copy.disable"),
            remote_copy_lag_ms: lag("remote.copy.lag.ms", local_retention_ms),
            remote_copy_lag_bytes: lag("remote.copy.lag.bytes", local_retention_bytes),
            mirror_source: values.text("ottla.mirror.source").map(str::to_owned),
            is_promoted: values.text("ottla.mirror.promoted").is_some(),
        }
    }
}

fn compression(values: &Values) -> Compression {
    match values.text("compression.type").unwrap_or("producer") {
        "uncompressed" => Compression::Uncompressed,
        "gzip" => Compression::Gzip {
            level: values.int("compression.gzip.level"),
        },
        "snappy" => Compression::Snappy,
        "lz4" => Compression::Lz4 {
            level: values.int("compression.lz4.level"),
        },
        "zstd" => Compression::Zstd {
            level: values.int("compression.zstd.level"),
        },
        _ => Compression::Producer,
    }
}

/// Defaults for topics without configs of their own: the broker's values under the names and in the units of topic
/// configs.
pub(crate) fn broker_defaults(values: &Values) -> Properties {
    let mut defaults = Properties::new();
    for key in keys::topic::TOPIC {
        if let Some(text) = broker_default(key, values) {
            defaults.insert(key.name.to_owned(), text);
        }
    }
    defaults
}

/// The value of the first of the key's broker synonyms that is not null, converted to the key's unit.
fn broker_default(key: &Key, values: &Values) -> Option<String> {
    let set = |(name, _): &&(&str, i64)| !values.get(name).is_null();
    let (name, factor) = key.synonyms().iter().find(set)?;
    match key.name {
        // Any negative time means that records are kept forever.
        "retention.ms" => Some((values.long(name).max(-1).saturating_mul(*factor)).max(-1).to_string()),
        _ if *factor != 1 => Some(values.long(name).saturating_mul(*factor).to_string()),
        _ => values.get(name).plain(),
    }
}

/// Checks all values that a topic sets, not only the changed ones. `before` contains its current values; it is empty
/// for a new topic.
pub fn validate(broker: &BrokerConfig, before: &Properties, own: &Properties) -> Result<(), ConfigError> {
    if let Some(name) = own.keys().find(|name| keys::topic(name).is_none()) {
        return Err(ConfigError::Refused(format!("Unknown topic config name: {name}")));
    }
    let mut texts = broker_defaults(broker.values());
    texts.extend(own.clone());
    let values = Values::parse(keys::topic::TOPIC.iter(), &texts)?;
    let min = values.long("min.compaction.lag.ms");
    let max = values.long("max.compaction.lag.ms");
    if min > max {
        return Err(ConfigError::Refused(format!(
            "conflict topic config setting min.compaction.lag.ms ({min}) > max.compaction.lag.ms ({max})"
        )));
    }
    if values.boolean("remote.storage.enable") {
        remote_storage(broker, &values)
    } else {
        remote_storage_off(before, &values)
    }
}

/// Tiered storage can be switched off only if the topic also agrees to delete its remote data.
fn remote_storage_off(before: &Properties, values: &Values) -> Result<(), ConfigError> {
    let was_on = before
        .get("remote.storage.enable")
        .is_some_and(|text| text.eq_ignore_ascii_case("true"));
    if was_on && !values.boolean("remote.log.delete.on.disable") {
        return Err(ConfigError::Refused(
            "It is invalid to disable remote storage without deleting remote data. If you want to keep the remote data \
             and turn to read only, please set `remote.storage.enable=true,remote.log.copy.disable=true`. If you want \
             to disable remote storage and delete all remote data, please set \
             `remote.storage.enable=false,remote.log.delete.on.disable=true`."
                .to_owned(),
        ));
    }
    Ok(())
}

/// Checks a topic that has tiered storage switched on (KIP-405).
fn remote_storage(broker: &BrokerConfig, values: &Values) -> Result<(), ConfigError> {
    if !broker.remote_storage_enable() {
        return Err(ConfigError::Invalid(
            "Tiered Storage functionality is disabled in the broker. Topic cannot be configured with remote log storage."
                .to_owned(),
        ));
    }
    let policy = values.list("cleanup.policy");
    if !policy.is_empty() && policy != ["delete"] {
        return Err(ConfigError::Invalid(
            "Remote log storage only supports topics with cleanup.policy=delete or cleanup.policy being an empty list."
                .to_owned(),
        ));
    }
    local_limit("local.retention.bytes", "retention.bytes", values)?;
    local_limit("local.retention.ms", "retention.ms", values)?;
    copy_lags("", values)?;
    let differs = |local: &str, whole: &str| {
        let limit = values.long(local);
        limit != -2 && limit != values.long(whole)
    };
    for (local, whole) in [
        ("local.retention.bytes", "retention.bytes"),
        ("local.retention.ms", "retention.ms"),
    ] {
        if values.boolean("remote.log.copy.disable") && differs(local, whole) {
            return Err(ConfigError::Refused(format!(
                "When `remote.log.copy.disable` is set to true, the `{local}` and `{whole}` must be set to the \
                 identical value because there will be no more logs copied to the remote storage."
            )));
        }
    }
    Ok(())
}

/// Checks that a copy does not have to wait for longer than its segment is kept. `prefix` is that of the keys' names.
pub(super) fn copy_lags(prefix: &str, values: &Values) -> Result<(), ConfigError> {
    let topic = TopicConfig::from_values(values);
    for (unit, lag, local) in [
        ("bytes", topic.remote_copy_lag_bytes, topic.local_retention_bytes),
        ("ms", topic.remote_copy_lag_ms, topic.local_retention_ms),
    ] {
        if (0..lag).contains(&local) {
            let reason = format!("Value must not exceed {prefix}local.retention.{unit} (effective value: {local})");
            return Err(ConfigError::value(
                &format!("{prefix}remote.copy.lag.{unit}"),
                &lag.to_string(),
                &reason,
            ));
        }
    }
    Ok(())
}

/// Checks that local data is not kept longer than the whole partition.
pub(super) fn local_limit(local: &str, whole: &str, values: &Values) -> Result<(), ConfigError> {
    check_local_limit((local, values.long(local)), (whole, values.long(whole)))
}

/// Like `local_limit`, for pairs of key name and value. -1 means no limit, and a local -2 means the same as the whole
/// partition.
pub(super) fn check_local_limit((local, part): (&str, i64), (whole, all): (&str, i64)) -> Result<(), ConfigError> {
    if all <= -1 || part == -2 {
        return Ok(());
    }
    if part == -1 {
        let reason = format!("Value must not be -1 as {whole} value is set as {all}.");
        return Err(ConfigError::value(local, "-1", &reason));
    }
    if part > all {
        let reason = format!("Value must not be more than {whole} property value: {all}");
        return Err(ConfigError::value(local, &part.to_string(), &reason));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::properties;

    fn broker(pairs: &[(&str, &str)]) -> BrokerConfig {
        BrokerConfig::from_properties(&properties(pairs)).expect("valid")
    }

    #[test]
    fn a_retention_that_cannot_be_parsed_is_unlimited() {
        // Java accepts the digits of all scripts.
        let own = properties(&[("retention.ms", "９９"), ("retention.bytes", "９９")]);
        let config = TopicConfig::new(&broker(&[("log.retention.bytes", "1")]), &own);
        assert_eq!((config.retention_ms, config.retention_bytes), (-1, -1));
    }

    #[test]
    fn topics_without_own_configs_use_the_broker_defaults() {
        let plain = TopicConfig::new(&broker(&[]), &Properties::new());
        assert_eq!(
            (plain.segment_bytes, plain.segment_ms, plain.retention_ms),
            (1 << 30, 604_800_000, 604_800_000)
        );
        assert_eq!(
            (plain.delete, plain.compact, plain.compression),
            (true, false, Compression::Producer)
        );
        assert_eq!((plain.flush_ms, plain.local_retention_ms), (i64::MAX, 604_800_000));
    }

    #[test]
    fn the_config_with_the_smallest_time_unit_takes_precedence() {
        for (given, retention) in [
            (vec![("log.retention.hours", "1")], 3_600_000),
            (
                vec![("log.retention.hours", "1"), ("log.retention.minutes", "2")],
                120_000,
            ),
            (vec![("log.retention.minutes", "2"), ("log.retention.ms", "3")], 3),
            (vec![("log.retention.hours", "-1")], -1),
        ] {
            assert_eq!(
                TopicConfig::new(&broker(&given), &Properties::new()).retention_ms,
                retention,
                "{given:?}"
            );
        }
        let broker = broker(&[("log.roll.hours", "2"), ("log.flush.scheduler.interval.ms", "7")]);
        let topic = TopicConfig::new(&broker, &Properties::new());
        assert_eq!((topic.segment_ms, topic.flush_ms), (7_200_000, 7));
    }

    #[test]
    fn broker_defaults_that_are_invalid_for_topics_are_refused() {
        let refused = BrokerConfig::from_properties(&properties(&[("log.flush.interval.ms", "-1")]));
        let said = "Invalid value -1 for configuration flush.ms: Value must be at least 0";
        assert_eq!(
            refused.map(|_| ()).map_err(|error| error.to_string()),
            Err(said.to_owned())
        );
    }

    #[test]
    fn topic_configs_override_the_broker_defaults() {
        let own = properties(&[
            ("internal.segment.bytes", "100"),
            ("cleanup.policy", "compact"),
            ("max.compaction.lag.ms", "5"),
            ("compression.type", "zstd"),
            ("compression.zstd.level", "9"),
            ("message.timestamp.type", "LogAppendTime"),
            ("min.insync.replicas", "not readable"),
        ]);
        let topic = TopicConfig::new(&broker(&[("compression.zstd.level", "4")]), &own);
        assert_eq!(
            (
                topic.segment_bytes,
                topic.compact,
                topic.delete,
                topic.max_compaction_lag_ms
            ),
            (100, true, false, 5)
        );
        assert_eq!(topic.compression, Compression::Zstd { level: 9 });
        assert_eq!(topic.timestamp_type, TimestampType::LogAppendTime);
        assert_eq!(topic.min_insync_replicas, 1);
    }

    #[test]
    fn invalid_topic_configs_are_refused_with_kafkas_messages() {
        for (own, message) in [
            (vec![("retention.s", "1")], "Unknown topic config name: retention.s"),
            (
                vec![("retention.ms", "-2")],
                "Invalid value -2 for configuration retention.ms: Value must be at least -1",
            ),
            (
                vec![("segment.bytes", "1000")],
                "Invalid value 1000 for configuration segment.bytes: Value must be at least 1048576",
            ),
            (
                vec![("min.compaction.lag.ms", "2"), ("max.compaction.lag.ms", "1")],
                "conflict topic config setting min.compaction.lag.ms (2) > max.compaction.lag.ms (1)",
            ),
            (
                vec![("remote.storage.enable", "true")],
                "Tiered Storage functionality is disabled in the broker. Topic cannot be configured with remote log storage.",
            ),
        ] {
            let refused = validate(&broker(&[]), &Properties::new(), &properties(&own));
            assert_eq!(refused.map_err(|error| error.message()), Err(message.to_owned()));
        }
        assert_eq!(
            validate(&broker(&[]), &Properties::new(), &properties(&[("cleanup.policy", "")])),
            Ok(())
        );
    }

    #[test]
    fn local_retention_cannot_exceed_the_total_retention() {
        let broker = broker(&[("remote.log.storage.system.enable", "true")]);
        for (own, valid) in [
            (vec![("retention.bytes", "10"), ("local.retention.bytes", "11")], false),
            (vec![("retention.bytes", "10"), ("local.retention.bytes", "10")], true),
            (vec![("retention.ms", "10"), ("local.retention.ms", "-1")], false),
            (vec![("cleanup.policy", "compact")], false),
            (
                vec![
                    ("remote.log.copy.disable", "true"),
                    ("retention.ms", "10"),
                    ("local.retention.ms", "9"),
                ],
                false,
            ),
        ] {
            let mut own = properties(&own);
            own.insert("remote.storage.enable".into(), "true".into());
            assert_eq!(validate(&broker, &Properties::new(), &own).is_ok(), valid, "{own:?}");
        }
    }
}
