//! `kafka-producer-perf-test`: measures how fast a cluster accepts records.
//!
//! The latency of a record is the time from `send` to its acknowledgement. The time of sending travels in the record's
//! mark, a number that the producer hands back on delivery, so the tool keeps nothing per record.

mod keys;
mod payload;
mod random;
mod stats;

use crate::commands::Arguments;
use crate::exit::ToolExit;
use crate::java_exceptions::exception;
use crate::producer_perf_test::keys::Keys;
use crate::producer_perf_test::payload::Payload;
use crate::producer_perf_test::random::JavaRandom;
use crate::producer_perf_test::stats::Stats;
use crate::throttle::Throttle;
use crate::usage::Number::{Double, Integer, Long};
use crate::usage::{BOOTSTRAP_SERVER, COMMAND_CONFIG, SHORT_HELP, TOPIC, Usage, exactly_one, option, section};
use crate::{failures, print_line, properties, style};
use ottla_client::client::producer::settings::ProducerSettings;
use ottla_client::client::producer::{Delivery, Outgoing, Producer};
use ottla_config::Properties;
use ottla_system as system;
use ottla_system::locks::Mutex;
use ottla_types::Uuid;
use std::sync::Arc;

#[rustfmt::skip]
pub const USAGE: Usage = Usage {
    name: "ottla producer-perf-test",
    about: "Measure producer throughput and latency",
    subject: Some(TOPIC),
    sections: &[
        section("Load", &[
            option("--topic <NAME>", "The topic to write to").required(),
            option("--num-records <N>", "How many records to send").number(Long).required(),
            option("--throughput <N>", "Maximum records per second, or -1 for no limit").number(Double).required(),
            option("--warmup-records <N>", "Also report the results without the first N records").number(Long),
            option("--reporting-interval <MS>", "Interval between progress reports [default: 5000]").number(Long),
        ]),
        exactly_one("Values", &[
            option("--record-size <BYTES>", "This many random letters").number(Integer),
            option("--payload-file <FILE>", "A random line of this text file"),
            option("--payload-monotonic", "The number of the record, as text"),
        ]),
        section("Records", &[
            option("--payload-delimiter <REGEX>", "Split --payload-file at this delimiter instead of at line breaks"),
            option("--key-distribution <none|range|random>", "No keys (the default), sequential keys, or random keys")
                .since_kafka_4_4(),
            option("--record-key-range <N>", "Keys are the numbers below N, as text").number(Integer).since_kafka_4_4(),
            option("--random-seed <SEED>", "Random seed; generates the same keys and values as Kafka's tool")
                .number(Long).since_kafka_4_4(),
        ]),
        section("Transactions (enabled by either option)", &[
            option("--transactional-id <ID>", "The producer's transactional id [default: a random one]"),
            option("--transaction-duration-ms <MS>", "Commit after this time [default: 3000]").number(Long),
        ]),
        section("General options", &[
            BOOTSTRAP_SERVER,
            COMMAND_CONFIG,
            option("--command-property <KEY=VALUE>...", "Producer properties, overriding the file"),
            option("--print-metrics", "Has no effect"),
            SHORT_HELP,
        ]),
        section("Deprecated", &[
            option("--producer.config <FILE>", "Deprecated name of --command-config"),
            option("--producer-props <KEY=VALUE>...", "Deprecated name of --command-property"),
        ]),
    ],
    examples: &[
        ("Find the highest throughput",
         "ottla producer-perf-test test --num-records 1000000 --record-size 1000 --throughput -1"),
        ("Measure the latency at a fixed rate",
         "ottla producer-perf-test test --num-records 60000 --record-size 100 --throughput 1000 --command-property \
          linger.ms=0 acks=all"),
    ],
    ..Usage::EMPTY
};

/// Statistics of all records, and of those after the warmup.
struct Measured {
    all: Stats,
    /// `None` until the records of `--warmup-records` have been sent.
    steady: Option<Stats>,
}

/// Sends `--num-records` records, at most `--throughput` per second, and prints the statistics. A transactional
/// producer commits whenever its transaction has been open for `--transaction-duration-ms`.
pub async fn run(words: Vec<String>) -> Result<(), ToolExit> {
    let arguments = Arguments::parse_alone(&USAGE, &words)?;
    let records = check(&arguments)?;
    let keys = Keys::new(&arguments).map_err(|wrong| Arguments::refuse(&USAGE, wrong))?;
    let mut payload = Payload::new(&arguments)?;
    // By default the seed is the same in each run, so that runs can be compared.
    let mut random = JavaRandom::new(arguments.number("--random-seed").unwrap_or(0));
    let settings = settings(&arguments)?;
    let is_transactional = settings.transactional_id.is_some();
    let warmup: i64 = arguments.number("--warmup-records").unwrap_or(0);
    let warmup = warmup.max(0).unsigned_abs();
    if warmup > 0 {
        print_line(format_args!(
            "Warmup first {warmup} records. Steady state results will print after the complete test summary."
        ));
    }
    let interval = arguments.number("--reporting-interval").unwrap_or(5_000);
    let measured = Arc::new(Mutex::new(Measured {
        all: Stats::new(records, interval, false),
        steady: None,
    }));
    let began = system::date();
    let told = Arc::clone(&measured);
    let producer = Producer::start(settings, Box::new(move |delivery| record(&told, began, delivery)));
    let duration: i64 = arguments.number("--transaction-duration-ms").unwrap_or(3_000);
    // Start time of the open transaction.
    let mut transaction = None;
    let throttle = Throttle::new(arguments.number("--throughput").unwrap_or(-1.0));
    let topic = arguments.text("--topic").unwrap_or_default();
    for number in 0..records {
        // The warmup is over. From now on only the steady state is reported, but the overall total goes on counting.
        if warmup > 0 && number == warmup {
            let mut measured = measured.lock();
            measured.steady = Some(Stats::new(records - warmup, interval, true));
            measured.all.is_quiet = true;
        }
        // Kafka's tool draws the value first, too.
        let value = payload.next(number, &mut random);
        let key = keys.next(number, &mut random);
        let now = system::date();
        let record = Outgoing {
            topic,
            partition: None,
            timestamp: now,
            key: key.as_deref().map(str::as_bytes),
            value: Some(value),
            headers: &[],
            mark: mark(now - began, value.len(), warmup > 0 && number >= warmup),
        };
        if let Err(failure) = producer.send(&record).await {
            if !style::is_kafka() {
                return Err(failure.into());
            }
            failures::report(exception(&failure));
        }
        if is_transactional && now - *transaction.get_or_insert(now) >= duration {
            producer.commit().await?;
            transaction = None;
        }
        throttle.hold(number + 1).await;
    }
    // The last transaction is committed even if its time is not over.
    if transaction.is_some() {
        producer.commit().await?;
    }
    producer.flush().await;
    let mut measured = measured.lock();
    measured.all.print_total();
    if let Some(steady) = &mut measured.steady {
        steady.print_total();
    }
    Ok(())
}

/// Set in the mark of records that were sent after the warmup.
const STEADY: u64 = 1 << 31;

/// Packs what the statistics need into a record's mark. The upper 32 bits are the milliseconds since the start of the
/// test, bit 31 tells whether the warmup was over, and the lower 31 bits are the size.
fn mark(time: i64, bytes: usize, is_steady: bool) -> u64 {
    let steady = if is_steady { STEADY } else { 0 };
    time.unsigned_abs() << 32 | steady | bytes as u64
}

/// Adds the records of a delivered batch to the statistics. Records that failed are printed and not counted.
fn record(measured: &Mutex<Measured>, began: i64, delivery: &Delivery<'_>) {
    if let Err(failure) = &delivery.outcome {
        delivery.marks.iter().for_each(|_| failures::report(exception(failure)));
        return;
    }
    let now = system::date();
    let mut measured = measured.lock();
    for mark in delivery.marks {
        let sent = mark >> 32;
        let bytes = (mark & (STEADY - 1)) as u32;
        let latency = (now - began).unsigned_abs().saturating_sub(sent) as u32;
        measured.all.record(latency, bytes, now);
        if let Some(steady) = measured.steady.as_mut().filter(|_| mark & STEADY != 0) {
            steady.record(latency, bytes, now);
        }
    }
}

/// Checks the options. Returns the number of records to send.
fn check(arguments: &Arguments) -> Result<u64, ToolExit> {
    let number = |name| arguments.number::<i64>(name);
    let records = number("--num-records").unwrap_or(0);
    let connects = [
        "--bootstrap-server",
        "--command-property",
        "--producer-props",
        "--producer.config",
        "--command-config",
    ];
    let both = |one, other| arguments.has(one) && arguments.has(other);
    let wrong = if records <= 0 {
        "--num-records should be greater than zero."
    } else if number("--warmup-records").unwrap_or(0) >= records {
        "The value for --warmup-records must be strictly fewer than the number of records in the test, --num-records."
    } else if number("--record-size").is_some_and(|size| size <= 0) {
        "--record-size should be greater than zero."
    } else if !connects.iter().any(|name| arguments.has(name)) {
        "At least one of --bootstrap-server, --command-property, --producer-props, --producer.config or --command-config must be specified."
    } else if both("--command-property", "--producer-props") {
        "--command-property and --producer-props cannot be specified together."
    } else if both("--command-config", "--producer.config") {
        "--command-config and --producer.config cannot be specified together."
    } else if number("--transaction-duration-ms").is_some_and(|time| time <= 0) {
        "--transaction-duration-ms should be greater than zero."
    } else if number("--reporting-interval").is_some_and(|time| time <= 0) {
        "--reporting-interval should be greater than zero."
    } else {
        return Ok(records.unsigned_abs());
    };
    Err(Arguments::refuse(&USAGE, wrong))
}

fn at_random() -> Uuid {
    let mut bytes = [0; 16];
    // If this fails, the transactional id is always the same, and each test fences the producer of the one before it.
    let _ = system::fill_random(&mut bytes);
    Uuid::from_random(bytes)
}

/// Builds the producer's settings. It is transactional if it has a transactional id, which `--transaction-duration-ms`
/// makes up if none is given.
fn settings(arguments: &Arguments) -> Result<ProducerSettings, ToolExit> {
    let either = |old, new| {
        if arguments.has(old) {
            print_line(format_args!(
                "Option {old} has been deprecated and will be removed in a future version. Use {new} instead."
            ));
            old
        } else {
            new
        }
    };
    let words = arguments.texts(either("--producer-props", "--command-property"));
    let mut given = match arguments.text(either("--producer.config", "--command-config")) {
        Some(file) => properties::in_file(file)?,
        None => Properties::new(),
    };
    for word in words {
        let pieces: Vec<&str> = word.split('=').collect();
        let [key, value] = pieces[..] else {
            return Err(ToolExit::failed(format!("Invalid property: {word}")));
        };
        given.insert(key.to_owned(), value.to_owned());
    }
    if let Some(id) = arguments.text("--transactional-id") {
        given.insert("transactional.id".to_owned(), id.to_owned());
    } else if arguments.has("--transaction-duration-ms") {
        let id = given.entry("transactional.id".to_owned());
        id.or_insert_with(|| format!("performance-producer-{}", at_random()));
    }
    let client_id = given.entry("client.id".to_owned());
    client_id.or_insert_with(|| "perf-producer-client".to_owned());
    let listed = given.get("bootstrap.servers").cloned().unwrap_or_default();
    let servers = arguments.text("--bootstrap-server").unwrap_or(&listed);
    ProducerSettings::new(servers, &given).map_err(ToolExit::failed)
}
