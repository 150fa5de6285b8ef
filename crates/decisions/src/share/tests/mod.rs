mod delivery;
mod storing;

use crate::metadata::Image;
use crate::share::{AcknowledgeType, Acknowledgement, AcquireLimits, BatchSpan, SharePartition, ShareSettings};
use ottla_config::BrokerConfig;
use ottla_types::clock::Uptime;
use ottla_types::{ErrorCode, Offset};
use std::ops::Range;
use std::sync::LazyLock;

/// The defaults: 5 deliveries, and locks of 30 seconds for up to 2,000 records.
fn settings() -> ShareSettings {
    static CONFIG: LazyLock<BrokerConfig> =
        LazyLock::new(|| BrokerConfig::from_properties(&Default::default()).unwrap());
    ShareSettings::of("g", &Image::default(), &CONFIG)
}

fn limits(member: &str, max_records: i64) -> AcquireLimits<'_> {
    AcquireLimits {
        member,
        max_records,
        batch_size: 500,
        is_strict: false,
        now: Uptime(0),
    }
}

/// A log with batches of ten records.
fn log(end: Offset) -> Vec<BatchSpan> {
    let span = |first| BatchSpan {
        offsets: first..first + 10,
        is_hidden: false,
    };
    (0..end).step_by(10).map(span).collect()
}

/// Reads and acquires as a broker does. Returns the offsets with their delivery counts.
fn fetch(
    partition: &mut SharePartition,
    log: &[BatchSpan],
    limits: AcquireLimits<'_>,
    settings: &ShareSettings,
) -> Vec<(Range<Offset>, i16)> {
    let Some(wanted) = partition.wanted(limits.max_records, settings) else {
        return Vec::new();
    };
    let read = &log[log.partition_point(|batch| batch.offsets.end <= wanted.start)..];
    let read = &read[..read
        .partition_point(|batch| batch.offsets.start < wanted.end)
        .max(read.len().min(1))];
    let acquired = partition.acquire(wanted.start, read, &limits, settings).into_iter();
    acquired
        .map(|acquired| (acquired.offsets, acquired.delivery_count))
        .collect()
}

fn report(
    partition: &mut SharePartition,
    member: &str,
    offsets: Range<Offset>,
    kind: AcknowledgeType,
) -> Result<(), ErrorCode> {
    let reported = partition.acknowledge(
        member,
        &[Acknowledgement { offsets, kind }],
        Uptime(10_000),
        &settings(),
    );
    reported.map_err(|error| error.code)
}
