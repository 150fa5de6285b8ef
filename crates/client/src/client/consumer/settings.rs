//! Settings of a consumer, from the properties of Kafka's consumer.

use crate::client::properties::ClientProperties;
use crate::client::settings::ClientSettings;
use ottla_config::{ConfigError, Properties};
use std::time::Duration;

/// Where to start if there is no committed offset, or if the position is out of range (`auto.offset.reset`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reset {
    Earliest,
    Latest,
    /// The value `none`: the consumer fails.
    Refuse,
}

/// The settings of a consumer.
pub struct ConsumerSettings {
    pub client: ClientSettings,
    /// Whether to use the classic group protocol instead of the consumer protocol (KIP-848).
    pub classic: bool,
    /// `group.remote.assignor`: the assignor that the coordinator should use. Only for the consumer protocol.
    pub remote_assignor: Option<String>,
    pub rack: Option<String>,
    pub group: Option<String>,
    /// `group.instance.id`, which makes the consumer a static member (KIP-345).
    pub instance: Option<String>,
    /// This and `heartbeat_interval` are only for the classic protocol. With the other one, the broker sets both.
    pub session_timeout: Duration,
    pub heartbeat_interval: Duration,
    /// Maximum time between two calls of `poll`. It is also sent as the rebalance timeout.
    pub max_poll_interval: Duration,
    /// Time between automatic commits. `None` disables them.
    pub auto_commit: Option<Duration>,
    pub reset: Reset,
    /// Whether records of open and aborted transactions are hidden (`isolation.level`).
    pub read_committed: bool,
    /// The broker holds a fetch until it has this many bytes, but at most for `max_wait`.
    pub min_bytes: i32,
    pub max_wait: Duration,
    pub max_bytes: i32,
    pub max_partition_bytes: i32,
    /// Only for share groups. The caller of `Consumer::poll` decides itself when to stop.
    pub max_poll_records: usize,
    /// Whether a share consumer gets no more than `max_poll_records` even within a batch (`share.acquire.mode`).
    pub limits_records_strictly: bool,
    /// Whether a pattern skips Kafka's internal topics.
    pub exclude_internal: bool,
    /// `allow.auto.create.topics`: whether asking for a missing topic may create it.
    pub create_topics: bool,
    pub retry_backoff: Duration,
    pub metadata_max_age: Duration,
}

impl ConsumerSettings {
    /// Keys that are not set get the defaults of Kafka's consumer. An error is one line for the user.
    pub fn new(bootstrap: &str, given: &Properties) -> Result<ConsumerSettings, ConfigError> {
        let wanted = ClientProperties(given);
        let reset = match wanted.text("auto.offset.reset") {
            None | Some("latest") => Reset::Latest,
            Some("earliest") => Reset::Earliest,
            Some("none") => Reset::Refuse,
            Some(text) => {
                return Err(ConfigError::Invalid(format!(
                    "Invalid value {text} for configuration auto.offset.reset: Invalid value `{text}` for configuration auto.offset.reset. The value must be either 'earliest', 'latest', 'none' or of the format 'by_duration:<PnDTnHnMn.nS.>'."
                )));
            }
        };
        let classic = is_classic(&wanted)?;
        let bytes = |key: &str, default: i32| {
            let number = wanted.number(key, default.into(), 0)?;
            Ok::<i32, ConfigError>(i32::try_from(number).unwrap_or(i32::MAX))
        };
        let interval = wanted.milliseconds("auto.commit.interval.ms", 5_000)?;
        let group = wanted.text("group.id").filter(|group| !group.is_empty());
        let commits = wanted.flag("enable.auto.commit", true)? && group.is_some();
        Ok(ConsumerSettings {
            client: ClientSettings::new(bootstrap, given, "consumer-1")?,
            classic,
            remote_assignor: wanted.text("group.remote.assignor").map(str::to_owned),
            rack: wanted
                .text("client.rack")
                .filter(|rack| !rack.is_empty())
                .map(str::to_owned),
            group: group.map(str::to_owned),
            instance: wanted.text("group.instance.id").map(str::to_owned),
            session_timeout: wanted.milliseconds("session.timeout.ms", 45_000)?,
            heartbeat_interval: wanted.milliseconds("heartbeat.interval.ms", 3_000)?,
            max_poll_interval: wanted.milliseconds("max.poll.interval.ms", 300_000)?,
            auto_commit: commits.then_some(interval),
            reset,
            read_committed: wanted.choice("isolation.level", &["read_uncommitted", "read_committed"])?
                == "read_committed",
            min_bytes: bytes("fetch.min.bytes", 1)?,
            max_wait: wanted.milliseconds("fetch.max.wait.ms", 500)?,
            max_bytes: bytes("fetch.max.bytes", 50 << 20)?,
            max_partition_bytes: bytes("max.partition.fetch.bytes", 1 << 20)?,
            max_poll_records: wanted.size("max.poll.records", 500)?.max(1),
            limits_records_strictly: false,
            exclude_internal: wanted.flag("exclude.internal.topics", true)?,
            create_topics: wanted.flag("allow.auto.create.topics", true)?,
            retry_backoff: wanted.milliseconds("retry.backoff.ms", 100)?,
            metadata_max_age: wanted.milliseconds("metadata.max.age.ms", 300_000)?,
        })
    }

    /// Like `new`, but refuses the keys that do not apply to share groups. The broker's group configs replace most of
    /// them.
    pub fn for_share_group(bootstrap: &str, given: &Properties) -> Result<ConsumerSettings, ConfigError> {
        let others = [
            "auto.offset.reset",
            "enable.auto.commit",
            "group.instance.id",
            "isolation.level",
            "partition.assignment.strategy",
            "interceptor.classes",
            "session.timeout.ms",
            "heartbeat.interval.ms",
            "group.protocol",
            "group.remote.assignor",
        ];
        let set = Vec::from_iter(others.into_iter().filter(|key| given.contains_key(*key)));
        if !set.is_empty() {
            return Err(ConfigError::Invalid(format!(
                "{} cannot be set when using a share group.",
                set.join(", ")
            )));
        }
        let mode = ClientProperties(given).choice("share.acquire.mode", &["batch_optimized", "record_limit"])?;
        let mut common = given.clone();
        common.retain(|key, _| !key.starts_with("share."));
        Ok(ConsumerSettings {
            limits_records_strictly: mode == "record_limit",
            ..ConsumerSettings::new(bootstrap, &common)?
        })
    }
}

/// Determines the group protocol. Refuses settings that only apply to the other protocol.
fn is_classic(wanted: &ClientProperties<'_>) -> Result<bool, ConfigError> {
    let named = wanted.text("group.protocol").unwrap_or("classic");
    let classic = named.eq_ignore_ascii_case("classic");
    if !classic && !named.eq_ignore_ascii_case("consumer") {
        return Err(ConfigError::Invalid(format!(
            "Invalid value {named} for configuration group.protocol: String must be one of (case insensitive): CLASSIC, CONSUMER"
        )));
    }
    let others: &[&str] = if classic {
        &[
            "group.remote.assignor",
            "share.acknowledgement.mode",
            "share.acquire.mode",
        ]
    } else {
        &[
            "partition.assignment.strategy",
            "heartbeat.interval.ms",
            "session.timeout.ms",
            "share.acknowledgement.mode",
            "share.acquire.mode",
        ]
    };
    let is_set = |key: &&str| wanted.text(key).is_some_and(|text| !text.is_empty());
    let set: Vec<&str> = others.iter().copied().filter(is_set).collect();
    if set.is_empty() {
        return Ok(classic);
    }
    let protocol = if classic { "CLASSIC" } else { "CONSUMER" };
    Err(ConfigError::Invalid(format!(
        "{} cannot be set when group.protocol={protocol}",
        set.join(", ")
    )))
}
