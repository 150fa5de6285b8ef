//! `kafka-console-consumer`: prints the records of topics.
//!
//! `arguments.rs` reads the options, `formatter.rs` turns a record into text, and this file polls the consumer.

pub mod arguments;
mod deserializer;
mod formatter;

use crate::console_consumer::arguments::ConsumerOptions;
pub use crate::console_consumer::arguments::USAGE;
use crate::console_consumer::formatter::Formatter;
use crate::exit::ToolExit;
use crate::options::Options;
use crate::{exit, failures, print_error, print_line, progress, style};
use ottla_client::client::Client;
use ottla_client::client::consumer::Consumer;
use ottla_client::client::consumer::chunk::FetchedRecord;
use ottla_client::client::diagnostics;
use ottla_client::client::failure::ClientError;
use ottla_system as system;
use ottla_system::Instant;
use std::io;
use std::io::{BufWriter, Write};
use std::time::Duration;

/// The Java class that log lines name as their source.
const LOGGER: &str = "org.apache.kafka.tools.consumer.ConsoleConsumer";

/// Size of the output buffer.
const BUFFER: usize = 256 << 10;

/// Time limit for the next record if the user sets none: 100 years.
const FOREVER: Duration = Duration::from_secs(100 * 365 * 86_400);

/// Prints records until `--max-messages`, `--timeout-ms`, an error or a signal ends the tool. Then closes the consumer
/// and prints the number of records to standard error.
pub async fn run(words: Vec<String>) -> Result<(), ToolExit> {
    let options = Options::parse_or_explain(&USAGE, &words)?;
    let wanted = ConsumerOptions::read(&options)?;
    let unknown = |reason: String| cannot_run(LOGGER, &reason);
    let settings = wanted.settings().map_err(|error| unknown(error.to_string()))?;
    if let (Some(topic), Some(partition)) = (&wanted.topic, wanted.partition)
        && !style::is_kafka()
    {
        check_partition(Client::new(settings.client.clone()), topic, partition).await?;
    }
    let mut consumer = Consumer::new(settings);
    // Kafka's tool parses `--max-messages` only now, and prints nothing but the count if that fails.
    let printing = Printer::new(&options, &wanted.formatter, LOGGER);
    let mut printing = printing.map_err(|ended| ToolExit::failed(style::wording(processed(0), ended.into_text())))?;
    let begun = match (&wanted.topic, wanted.partition, &wanted.include) {
        (Some(topic), Some(partition), _) => {
            consumer.assign(topic, partition, wanted.start);
            Ok(())
        }
        (Some(topic), None, _) => consumer.subscribe(&[topic]),
        (None, _, include) => consumer.subscribe_to_pattern(include.clone()),
    };
    begun.map_err(|failure| unknown(failure.to_string()))?;
    printing.on_error = options.has("skip-message-on-error").then_some("skipping");
    let starts_at_end = !["from-beginning", "offset", "group"]
        .iter()
        .any(|name| options.has(name));
    if starts_at_end && progress::is_watched() && !style::is_kafka() {
        print_error("Waiting for new records. To read the existing ones too, add --from-beginning.");
    }
    let signal = printing.run(&mut consumer).await;
    if printing.is_output_closed {
        consumer.undo_poll();
    }
    consumer.close().await;
    printing.finish(signal)
}

/// Fails if the topic exists but lacks the partition. The consumer would wait for the partition without a message.
async fn check_partition(mut client: Client, topic: &str, partition: i32) -> Result<(), ToolExit> {
    let described = client.topic("describeTopics", topic).await;
    let described = described.map_err(|failure| ToolExit::failed(style::reason(&failure)))?;
    match described.partitions.iter().map(|known| known.partition_index).max() {
        Some(last) if partition > last => Err(ToolExit::failed(format!(
            "Topic {topic} has no partition {partition}. Its last partition is {last}."
        ))),
        _ => Ok(()),
    }
}

/// Logs an error that ends a consumer.
pub fn cannot_run(logger: &str, reason: &str) -> ToolExit {
    let unknown = style::decoration("Unknown error when running consumer: ");
    failures::log(logger, format_args!("{unknown}{reason}"));
    ToolExit::with(1)
}

fn processed(count: u64) -> String {
    format!("Processed a total of {count} messages")
}

/// A consumer whose records are printed.
pub trait Source {
    /// Passes the next records to `printing`, and returns their number. That is 0 only if none arrived in time.
    async fn poll(&mut self, until: Instant, printing: &mut Printer<'_>) -> Result<usize, ClientError>;
}

impl Source for Consumer {
    async fn poll(&mut self, until: Instant, printing: &mut Printer<'_>) -> Result<usize, ClientError> {
        let mut print = |arrived: &FetchedRecord<'_>| {
            printing.print(arrived);
            printing.goes_on()
        };
        Consumer::poll(self, until, &mut print).await
    }
}

/// The state of a tool while it prints records.
pub struct Printer<'f> {
    formatter: &'f Formatter,
    logger: &'static str,
    /// Number of records after which to stop. It is `None` if `--max-messages` is missing or negative.
    max: Option<u64>,
    /// The tool stops if no record arrives for this long (`--timeout-ms`).
    timeout: Duration,
    /// Whether to print `shutdown_complete` at the end (`--enable-systest-events`).
    prints_events: bool,
    /// The word that the log uses for the handling of a record that cannot be formatted. `None` ends the tool.
    pub on_error: Option<&'static str>,
    output: BufWriter<io::Stdout>,
    pub is_output_closed: bool,
    /// Number of records so far, including those that were skipped because of an error.
    pub count: u64,
    /// The exit code. It is set once there is a reason to stop.
    ended: Option<u8>,
}

impl<'f> Printer<'f> {
    pub fn new(options: &Options, formatter: &'f Formatter, logger: &'static str) -> Result<Printer<'f>, ToolExit> {
        let timeout = options
            .parsed::<i64>("timeout-ms")?
            .and_then(|time| u64::try_from(time).ok());
        Ok(Printer {
            formatter,
            logger,
            max: options
                .parsed::<i32>("max-messages")?
                .and_then(|max| u64::try_from(max).ok()),
            timeout: timeout.map_or(FOREVER, Duration::from_millis),
            prints_events: options.has("enable-systest-events"),
            on_error: None,
            output: BufWriter::with_capacity(BUFFER, io::stdout()),
            is_output_closed: false,
            count: 0,
            ended: None,
        })
    }

    /// Prints the number of records, and returns the result of the tool. The exit code of a signal wins over any other.
    pub fn finish(self, signal: Option<u8>) -> Result<(), ToolExit> {
        if self.count > 0 || !failures::any() {
            print_error(processed(self.count));
        }
        if self.prints_events {
            print_line("shutdown_complete");
        }
        match signal.map(exit::by_signal).or(self.ended) {
            None | Some(0) => Ok(()),
            Some(code) => Err(ToolExit::with(code)),
        }
    }

    /// Prints records until there are enough, no more arrive in time, or a signal ends the tool. Returns the number of
    /// that signal.
    pub async fn run(&mut self, consumer: &mut impl Source) -> Option<u8> {
        let signal = match system::stop_signal() {
            Ok(signal) => signal,
            Err(reason) => {
                failures::report(reason);
                return None;
            }
        };
        tokio::pin!(signal);
        if self.max == Some(0) {
            return None;
        }
        while self.ended.is_none() {
            let polled = tokio::select! {
                // A share consumer that is interrupted at the start of a poll loses the acknowledgements of the
                // previous one.
                biased;
                number = &mut signal => Err(number),
                polled = consumer.poll(Instant::now() + self.timeout, self) => Ok(polled),
            };
            if let Err(error) = self.output.flush() {
                // It is not an error if the reader closes the pipe, as `head` does.
                if error.kind() != io::ErrorKind::BrokenPipe {
                    failures::report_as_ottla(format_args!("Cannot write to standard output: {error}"));
                }
                self.output_is_closed();
            }
            match polled {
                Err(signal) => return Some(signal),
                Ok(Ok(0)) => self.time_is_up(),
                Ok(Ok(_)) => {}
                Ok(Err(failure)) => self.stop_for(&style::reason(&failure)),
            }
        }
        None
    }

    /// No record has arrived within `--timeout-ms`. The user has asked for this end, but Kafka's tool logs an error.
    fn time_is_up(&mut self) {
        if style::is_kafka() {
            self.stop_for("org.apache.kafka.common.errors.TimeoutException");
        } else if let Some(failure) = diagnostics::never_reached() {
            self.stop_for(&style::reason(&failure));
        }
        self.ended = Some(0);
    }

    /// Logs an error of the consumer, and stops. Kafka's tool still exits with 0.
    fn stop_for(&mut self, reason: &str) {
        let ending = style::decoration("Error processing message, terminating consumer process: ");
        failures::log(self.logger, format_args!("{ending}{reason}"));
        self.ended = Some(0);
    }

    fn output_is_closed(&mut self) {
        // Report this only once, although writing the rest of the buffer fails, too.
        if self.ended.is_none() && style::is_kafka() {
            print_error("Unable to write to standard out, closing consumer.");
        }
        (self.ended, self.is_output_closed) = (Some(0), true);
    }

    pub fn goes_on(&self) -> bool {
        self.ended.is_none()
    }

    /// Prints a record. Returns whether that worked.
    pub fn print(&mut self, arrived: &FetchedRecord<'_>) -> bool {
        self.count += 1;
        let written = self.formatter.write(arrived, &mut self.output);
        match (&written, self.on_error) {
            (Ok(()), _) => {}
            (Err(formatter::Problem::Output), _) => self.output_is_closed(),
            (Err(formatter::Problem::Record(reason)), Some(doing)) => failures::log(
                self.logger,
                format_args!("Error processing message, {doing} this message: {reason}"),
            ),
            (Err(formatter::Problem::Record(reason)), None) => {
                cannot_run(self.logger, reason);
                self.ended = Some(1);
            }
        }
        if self.max.is_some_and(|max| self.count >= max) {
            self.ended = self.ended.or(Some(0));
        }
        written.is_ok()
    }
}
