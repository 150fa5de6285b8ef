//! Settings of a producer, from the properties of Kafka's producer.

use crate::client::properties::ClientProperties;
use crate::client::settings::ClientSettings;
use compact_str::CompactString;
use ottla_config::{ConfigError, Properties};
use ottla_records::Codec;
use ottla_records::compress::Compression;
use std::time::Duration;

/// The settings of a producer.
pub struct ProducerSettings {
    pub client: ClientSettings,
    /// -1 means all in-sync replicas.
    pub acks: i16,
    pub compression: Compression,
    /// Size before compression at which a batch is closed. A larger record gets a batch of its own.
    pub batch_size: usize,
    /// How long a batch that is not full waits for more records.
    pub linger: Duration,
    /// Maximum number of further attempts for a batch.
    pub retries: i64,
    pub retry_backoff: Duration,
    /// Maximum time to deliver a record, including all attempts (`delivery.timeout.ms`).
    pub delivery_timeout: Duration,
    /// Maximum time for which `send` waits for metadata or free memory (`max.block.ms`).
    pub max_block: Duration,
    /// Limit for the uncompressed size of all records without a result. `send` waits when it is reached.
    pub buffer_memory: usize,
    pub max_request_size: usize,
    /// Maximum number of unanswered requests for each broker.
    pub in_flight: usize,
    /// Whether batches have sequence numbers, so that retries cause no duplicates.
    pub idempotent: bool,
    /// `partitioner.ignore.keys`: whether records with a key are spread like those without one.
    pub ignore_keys: bool,
    pub transactional_id: Option<CompactString>,
    pub transaction_timeout: Duration,
    pub metadata_max_age: Duration,
}

impl ProducerSettings {
    /// Like `new`, for a tool that commits no transactions. Its records would be acknowledged and later aborted.
    pub fn without_transactions(bootstrap: &str, given: &Properties) -> Result<ProducerSettings, ConfigError> {
        let settings = ProducerSettings::new(bootstrap, given)?;
        match settings.transactional_id {
            Some(_) => Err(ConfigError::Invalid(
                "This tool does not use transactions. Remove transactional.id from its configuration.".into(),
            )),
            None => Ok(settings),
        }
    }

    /// Keys that are not set get the defaults of Kafka's producer. An error is one line for the user.
    pub fn new(bootstrap: &str, given: &Properties) -> Result<ProducerSettings, ConfigError> {
        let wanted = ClientProperties(given);
        let acks = match wanted.choice("acks", &["all", "-1", "0", "1"])? {
            "0" => 0,
            "1" => 1,
            _ => -1,
        };
        let retries = wanted.number("retries", i64::from(i32::MAX), 0)?;
        let in_flight = wanted.size("max.in.flight.requests.per.connection", 5)?.max(1);
        let idempotent = idempotent(&wanted, acks, retries, in_flight)?;
        let linger = wanted.milliseconds("linger.ms", 5)?;
        let client = ClientSettings::new(bootstrap, given, "producer-1")?;
        let whole = linger.saturating_add(client.request_timeout);
        let delivery = wanted.milliseconds("delivery.timeout.ms", 120_000)?;
        if delivery < whole && given.contains_key("delivery.timeout.ms") {
            return Err(ConfigError::Invalid(
                "delivery.timeout.ms should be equal to or larger than linger.ms + request.timeout.ms".into(),
            ));
        }
        Ok(ProducerSettings {
            acks,
            compression: compression(&wanted)?,
            batch_size: wanted.size("batch.size", 16_384)?,
            linger,
            retries,
            retry_backoff: wanted.milliseconds("retry.backoff.ms", 100)?,
            delivery_timeout: delivery.max(whole),
            max_block: wanted.milliseconds("max.block.ms", 60_000)?,
            buffer_memory: wanted.size("buffer.memory", 32 << 20)?,
            max_request_size: wanted.size("max.request.size", 1 << 20)?,
            in_flight,
            idempotent,
            transactional_id: wanted.text("transactional.id").map(CompactString::from),
            transaction_timeout: wanted.milliseconds("transaction.timeout.ms", 60_000)?,
            ignore_keys: wanted.flag("partitioner.ignore.keys", false)?,
            metadata_max_age: wanted.milliseconds("metadata.max.age.ms", 300_000)?,
            client,
        })
    }
}

/// A producer is idempotent by default, unless other settings prevent it.
/// If idempotence was explicitly asked for, such a conflict is an error. At most 5 requests may be in flight, because a
/// broker remembers only the last 5 batches of each producer and partition.
fn idempotent(wanted: &ClientProperties<'_>, acks: i16, retries: i64, in_flight: usize) -> Result<bool, ConfigError> {
    let asked = wanted.0.contains_key("enable.idempotence");
    let hindered = if !wanted.flag("enable.idempotence", true)? {
        return Ok(false);
    } else if retries == 0 {
        "Must set retries to non-zero when using the idempotent producer."
    } else if acks != -1 {
        "Must set acks to all in order to use the idempotent producer. Otherwise we cannot guarantee idempotence."
    } else if in_flight > 5 {
        "Must set max.in.flight.requests.per.connection to at most 5 to use the idempotent producer."
    } else {
        return Ok(true);
    };
    if asked {
        Err(ConfigError::Invalid(hindered.to_owned()))
    } else {
        Ok(false)
    }
}

fn compression(wanted: &ClientProperties<'_>) -> Result<Compression, ConfigError> {
    let codec = match wanted.choice("compression.type", &["none", "gzip", "snappy", "lz4", "zstd"])? {
        "gzip" => Codec::Gzip,
        "snappy" => Codec::Snappy,
        "lz4" => Codec::Lz4,
        "zstd" => Codec::Zstd,
        _ => Codec::None,
    };
    let level = wanted.text(&format!("compression.{}.level", codec.name()));
    let level = level.and_then(|level| level.parse().ok());
    Ok(Compression { codec, level })
}
