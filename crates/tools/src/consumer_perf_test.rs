//! `kafka-consumer-perf-test`: measures how fast a consumer reads from a cluster.
//!
//! The output is CSV: one line at the end, or one per interval with `--show-detailed-stats`. Rates are given twice: for
//! the whole time, and for the time without rebalances (the `fetch.` columns).

use crate::exit::ToolExit;
use crate::numbers::{fixed, megabytes};
use crate::options::Options;
use crate::usage::Number::Long;
use crate::usage::{GENERAL, TOPIC, Usage, exactly_one, option, section};
use crate::{date, failures, print_line, properties, style};
use ottla_client::client::consumer::chunk::FetchedRecord;
use ottla_client::client::consumer::settings::ConsumerSettings;
use ottla_client::client::consumer::{AssignmentChange, Consumer};
use ottla_client::client::failure::ClientError;
use ottla_system as system;
use ottla_system::Instant;
use ottla_text::java_regex;
use ottla_types::Timestamp;
use ottla_types::clock::milliseconds;
use std::time::Duration;

#[rustfmt::skip]
pub const USAGE: Usage = Usage {
    name: "ottla consumer-perf-test",
    about: "Measure consumer throughput",
    subject: Some(TOPIC.or("--include")),
    sections: &[
        exactly_one("Topics", &[
            option("--topic <NAME>", "The topic to read"),
            option("--include <REGEX>", "Read all topics whose whole name matches"),
        ]),
        exactly_one("Amount", &[
            option("--num-records <N>", "Exit after reading this many records"),
            option("--messages <N>", "Deprecated name of --num-records"),
        ]),
        section("Reading", &[
            option("--group <ID>", "The group to join [default: a new one]"),
            option("--from-latest", "If the group has no committed offset, start at the end of the log"),
            option("--timeout [MS]", "Give up if no record arrives for this long [default: 10000]").number(Long),
            option("--fetch-size <BYTES>", "Sets max.partition.fetch.bytes [default: 1048576]"),
            option("--socket-buffer-size <BYTES>", "Has no effect"),
            option("--command-property <KEY=VALUE>", "A consumer property, overriding the file; can be repeated"),
            option("--consumer.config <FILE>", "Deprecated name of --command-config"),
        ]),
        section("Output", &[
            option("--show-detailed-stats", "Print a line for each interval, instead of one at the end"),
            option("--reporting-interval <MS>", "The length of that interval [default: 5000]"),
            option("--date-format <PATTERN>", "How times are printed [default: yyyy-MM-dd HH:mm:ss:SSS]"),
            option("--hide-header", "Omit the column headers"),
            option("--print-metrics", "Has no effect"),
        ]),
        GENERAL,
    ],
    examples: &[
        ("Read a million records", "ottla consumer-perf-test test --num-records 1000000"),
        ("Watch the throughput second by second",
         "ottla consumer-perf-test test --num-records 1000000 --show-detailed-stats --reporting-interval 1000"),
    ],
    ..Usage::EMPTY
};

/// Time limit of a single poll.
const POLL: Duration = Duration::from_millis(100);

pub async fn run(arguments: Vec<String>) -> Result<(), ToolExit> {
    let options = Options::parse_or_explain(&USAGE, &arguments)?;
    options.help_or_version()?;
    options.require(&["bootstrap-server"])?;
    options.exactly_one(&["topic", "include"])?;
    options.exactly_one(&["messages", "num-records"])?;
    options.exclude("consumer.config", &["command-config"])?;
    for (old, new) in [("messages", "num-records"), ("consumer.config", "command-config")] {
        if options.has(old) {
            print_line(format_args!("Warning: --{old} is deprecated. Use --{new} instead."));
        }
    }
    let is_detailed = options.has("show-detailed-stats");
    if !options.has("hide-header") {
        let times = if is_detailed {
            "time, threadId"
        } else {
            "start.time, end.time"
        };
        print_line(format_args!(
            "{times}, data.consumed.in.MB, MB.sec, data.consumed.in.nMsg, nMsg.sec, rebalance.time.ms, fetch.time.ms, fetch.MB.sec, fetch.nMsg.sec"
        ));
    }
    let mut consumer = Consumer::new(settings(&options)?);
    let subscribed = match (options.text("topic")?, options.text("include")?) {
        (Some(topic), _) => consumer.subscribe(&[topic]),
        (None, include) => {
            let include = include.unwrap_or_default();
            let pattern = java_regex::whole(include);
            consumer
                .subscribe_to_pattern(pattern.map_err(|_| ToolExit::failed(format!("{include} is an invalid regex.")))?)
        }
    };
    subscribed?;
    let pattern = options.text("date-format")?.unwrap_or("yyyy-MM-dd HH:mm:ss:SSS");
    let mut test = Test::new(pattern, is_detailed)?;
    let tested = test.consume(&mut consumer, &options).await;
    consumer.close().await;
    tested?;
    if !is_detailed {
        test.print_all();
    }
    Ok(())
}

/// Builds the consumer's settings. The group id, `auto.offset.reset` and the fetch size always come from the options or
/// their defaults, even if a property sets them.
fn settings(options: &Options) -> Result<ConsumerSettings, ToolExit> {
    let file = if options.has("consumer.config") {
        "consumer.config"
    } else {
        "command-config"
    };
    let mut given = properties::given(options, file, "command-property")?;
    let at_random = format!("perf-consumer-{}", system::date() % 100_000);
    let reset = if options.has("from-latest") {
        "latest"
    } else {
        "earliest"
    };
    given.insert(
        "group.id".to_owned(),
        options.text("group")?.unwrap_or(&at_random).to_owned(),
    );
    given.insert("auto.offset.reset".to_owned(), reset.to_owned());
    given.remove("max.partition.fetch.bytes");
    properties::merge(
        &mut given,
        "max.partition.fetch.bytes",
        options,
        "fetch-size",
        "1048576",
    )?;
    let client_id = given.entry("client.id".to_owned());
    client_id.or_insert_with(|| "perf-consumer-client".to_owned());
    let servers = options.text("bootstrap-server")?.unwrap_or_default();
    ConsumerSettings::new(servers, &given).map_err(ToolExit::failed)
}

/// Number of records and bytes that were read.
#[derive(Clone, Copy, Default)]
struct Read {
    records: u64,
    /// Keys and values only, without headers and the overhead of batches.
    bytes: u64,
}

/// The measurements of a running test.
struct Test<'o> {
    /// Date format of the output.
    pattern: &'o str,
    is_detailed: bool,
    began: Timestamp,
    read: Read,
    /// When the consumer last lost its partitions, or when the test began.
    without: Timestamp,
    /// Milliseconds that the consumer has spent waiting for partitions.
    joining: i64,
    /// The part of `joining` since the last report.
    joining_lately: i64,
    /// When the last report was due.
    reported: Timestamp,
    /// The totals at the time of the last report.
    read_then: Read,
}

impl<'o> Test<'o> {
    /// Starts the clock. Fails if the date format is not supported, so that this is noticed before the test and not
    /// after it.
    fn new(pattern: &'o str, is_detailed: bool) -> Result<Test<'o>, ToolExit> {
        let now = system::date();
        date::format(now, pattern)
            .ok_or_else(|| ToolExit::failed(format!("Illegal pattern character in {pattern}")))?;
        Ok(Test {
            pattern,
            is_detailed,
            began: now,
            read: Read::default(),
            without: now,
            joining: 0,
            joining_lately: 0,
            reported: now,
            read_then: Read::default(),
        })
    }

    /// Reads until there are enough records, or until none has arrived for `--timeout` milliseconds.
    async fn consume(&mut self, consumer: &mut Consumer, options: &Options) -> Result<(), ToolExit> {
        let wanted = match options.parsed("messages")? {
            None => options.parsed("num-records")?,
            wanted => wanted,
        };
        let wanted: i64 = wanted.unwrap_or_default();
        let wanted = u64::try_from(wanted).unwrap_or_default();
        let timeout: i64 = options.parsed("timeout")?.unwrap_or(10_000);
        let interval: i64 = options.parsed("reporting-interval")?.unwrap_or(5_000);
        if interval <= 0 {
            return Err(ToolExit::failed("Reporting interval must be greater than 0."));
        }
        consumer.time_to_prepare = milliseconds(timeout.min(i32::MAX.into()));
        // When the last record arrived. The timeout counts from there, not from the start of the test.
        let mut consumed = system::date();
        while self.read.records < wanted && system::date() - consumed <= timeout {
            let seen = self.poll(consumer).await?;
            let now = system::date();
            if seen > 0 {
                consumed = now;
            }
            if seen > 0 && now - self.reported >= interval {
                self.report(now);
            }
        }
        if self.read.records < wanted {
            let warning = style::decoration("WARNING: ");
            failures::report_openly(format_args!(
                "{warning}Exiting before consuming the expected number of records: timeout ({timeout} ms) exceeded. \
                 You can use the --timeout option to increase the timeout."
            ));
        }
        Ok(())
    }

    /// Polls once, and adds the records and the time of rebalances to the totals. Returns the number of records.
    async fn poll(&mut self, consumer: &mut Consumer) -> Result<usize, ClientError> {
        let read = &mut self.read;
        let mut count = |arrived: &FetchedRecord<'_>| {
            let size = |field: Option<&[u8]>| field.map_or(0, |bytes| bytes.len() as u64);
            read.records += 1;
            read.bytes += size(arrived.record.key) + size(arrived.record.value);
            true
        };
        let seen = consumer.poll(Instant::now() + POLL, &mut count).await?;
        for (time, change) in consumer.changes.drain(..) {
            match change {
                AssignmentChange::Revoked(_) => self.without = time,
                AssignmentChange::Assigned(_) => {
                    self.joining += time - self.without;
                    self.joining_lately += time - self.without;
                }
            }
        }
        Ok(seen)
    }

    /// Ends a reporting interval. Its line is printed only with `--show-detailed-stats`.
    fn report(&mut self, now: Timestamp) {
        if self.is_detailed {
            let read = self.read;
            let then = self.read_then;
            let records = read.records - then.records;
            let bytes = read.bytes - then.bytes;
            let seconds = (now - self.reported) as f64 / 1000.0;
            let fetching = now - self.reported - self.joining_lately;
            let fetched = |amount: f64| match fetching {
                ..=0 => 0.0,
                _ => amount / (fetching as f64 / 1000.0),
            };
            print_line(format_args!(
                "{}, 0, {}, {}, {}, {}, {}, {fetching}, {}, {}",
                self.date(now),
                fixed(megabytes(read.bytes), 4),
                fixed(megabytes(bytes) / seconds, 4),
                read.records,
                fixed(records as f64 / seconds, 4),
                self.joining_lately,
                fixed(fetched(megabytes(bytes)), 4),
                fixed(fetched(records as f64), 4)
            ));
        }
        self.joining_lately = 0;
        self.reported = now;
        self.read_then = self.read;
    }

    /// Prints the one line of results for the whole test.
    fn print_all(&self) {
        let now = system::date();
        let fetching = now - self.began - self.joining;
        let per_second = |amount: f64, time: i64| fixed(amount / (time as f64 / 1000.0), 4);
        let read = megabytes(self.read.bytes);
        let records = self.read.records as f64;
        print_line(format_args!(
            "{}, {}, {}, {}, {}, {}, {}, {fetching}, {}, {}",
            self.date(self.began),
            self.date(now),
            fixed(read, 4),
            per_second(read, now - self.began),
            self.read.records,
            per_second(records, now - self.began),
            self.joining,
            per_second(read, fetching),
            per_second(records, fetching)
        ));
    }

    fn date(&self, time: Timestamp) -> String {
        date::format(time, self.pattern).unwrap_or_default()
    }
}
