//! `kafka-console-consumer`: prints the records of topics.
//!
//! `arguments.rs` reads the options, `formatter.rs` turns a record into text, and this file polls the consumer.

mod arguments;
mod deserializer;
mod formatter;

use crate::tools::console_consumer::arguments::ConsumerOptions;
use crate::tools::ended::Ended;
use crate::tools::options::Options;
use crate::tools::{complain, ended, log_error, say};
use ottla_base::system;
use ottla_base::system::Instant;
use ottla_remote::client::consumer::Consumer;
use ottla_remote::client::consumer::chunk::Arrived;
use std::io;
use std::io::{BufWriter, Write};
use std::time::Duration;

/// The Java class that log lines name as their source.
const LOGGER: &str = "org.apache.kafka.tools.consumer.ConsoleConsumer";

/// A hint that members of classic groups print to standard error.
const NEW_PROTOCOL: &str = "The consumer rebalance protocol (KIP-848) is production-ready! Set group.protocol=consumer to try it out. \
                            See https://kafka.apache.org/documentation/#consumer_rebalance_protocol";

/// Size of the output buffer.
const BUFFER: usize = 256 << 10;

/// Time limit for the next record if the user sets none: 100 years.
const FOREVER: Duration = Duration::from_secs(100 * 365 * 86_400);

/// Prints records until `--max-messages`, `--timeout-ms`, an error or a signal ends the tool. Then closes the consumer
/// and prints the number of records to standard error.
pub async fn run(words: Vec<String>) -> Result<(), Ended> {
    let options = Options::parse_or_explain(arguments::HELP, &words)?;
    let wanted = ConsumerOptions::read(&options)?;
    let unknown = |reason: String| {
        log_error(LOGGER, format_args!("Unknown error when running consumer: {reason}"));
        Ended::with(1)
    };
    let settings = wanted.settings().map_err(unknown)?;
    let is_classic = settings.classic;
    let mut consumer = Consumer::new(settings);
    if wanted.partition.is_none() && is_classic {
        complain(NEW_PROTOCOL);
    }
    let Ok(most) = options.parsed::<i32>("max-messages") else {
        // Kafka's tool parses this option only now, after it has created the consumer.
        complain(processed(0));
        return Err(Ended::with(1));
    };
    let begun = match (&wanted.topic, wanted.partition, &wanted.include) {
        (Some(topic), Some(partition), _) => {
            consumer.assign(topic, partition, wanted.start);
            Ok(())
        }
        (Some(topic), None, _) => consumer.subscribe(&[topic]),
        (None, _, include) => consumer.subscribe_to_pattern(include.clone()),
    };
    begun.map_err(|failure| unknown(failure.to_string()))?;
    let mut printing = Printing {
        wanted: &wanted,
        most: most.and_then(|most| u64::try_from(most).ok()),
        output: BufWriter::with_capacity(BUFFER, io::stdout()),
        count: 0,
        ended: None,
    };
    let signal = printing.run(&mut consumer).await;
    consumer.close().await;
    complain(processed(printing.count));
    if wanted.tells_events {
        say("shutdown_complete");
    }
    // The exit code of a signal wins over any other.
    match signal.map(ended::by_signal).or(printing.ended) {
        None | Some(0) => Ok(()),
        Some(code) => Err(Ended::with(code)),
    }
}

fn processed(count: u64) -> String {
    format!("Processed a total of {count} messages")
}

/// The state of the tool while it prints records.
struct Printing<'w> {
    wanted: &'w ConsumerOptions,
    /// Number of records after which to stop. It is `None` if `--max-messages` is missing or negative.
    most: Option<u64>,
    output: BufWriter<io::Stdout>,
    /// Number of records so far, including those that were skipped because of an error.
    count: u64,
    /// The exit code. It is set once there is a reason to stop.
    ended: Option<u8>,
}

impl Printing<'_> {
    /// Prints records until there are enough, no more arrive in time, or a signal ends the tool. Returns the number of
    /// that signal.
    async fn run(&mut self, consumer: &mut Consumer) -> Option<u8> {
        let signal = match system::stop_signal() {
            Ok(signal) => signal,
            Err(reason) => {
                complain(reason);
                return None;
            }
        };
        tokio::pin!(signal);
        if self.most == Some(0) {
            return None;
        }
        while self.ended.is_none() {
            let patience = self.wanted.patience.unwrap_or(FOREVER);
            let until = Instant::now() + patience;
            let mut print = |arrived: &Arrived<'_>| self.print(arrived);
            let polled = tokio::select! {
                polled = consumer.poll(until, &mut print) => polled,
                number = &mut signal => return Some(number),
            };
            match polled {
                // No record has arrived within `--timeout-ms`.
                Ok(0) => self.stop_for(&"org.apache.kafka.common.errors.TimeoutException"),
                Ok(_) if self.output.flush().is_err() => self.output_is_closed(),
                Ok(_) => {}
                Err(failure) => self.stop_for(&failure),
            }
        }
        None
    }

    /// Logs an error of the consumer, or the end of `--timeout-ms`, and stops. The exit code is still 0.
    fn stop_for(&mut self, reason: &dyn std::fmt::Display) {
        log_error(
            LOGGER,
            format_args!("Error processing message, terminating consumer process: {reason}"),
        );
        self.ended = Some(0);
    }

    fn output_is_closed(&mut self) {
        // Report this only once, although writing the rest of the buffer fails, too.
        if self.ended.is_none() {
            complain("Unable to write to standard out, closing consumer.");
        }
        self.ended = Some(0);
    }

    /// Prints a record. Returns whether to continue.
    fn print(&mut self, arrived: &Arrived<'_>) -> bool {
        self.count += 1;
        match self.wanted.formatter.write(arrived, &mut self.output) {
            Ok(()) => {}
            Err(formatter::Problem::Output) => self.output_is_closed(),
            Err(formatter::Problem::Record(reason)) if self.wanted.skips_errors => log_error(
                LOGGER,
                format_args!("Error processing message, skipping this message: {reason}"),
            ),
            Err(formatter::Problem::Record(reason)) => {
                log_error(LOGGER, format_args!("Unknown error when running consumer: {reason}"));
                self.ended = Some(1);
            }
        }
        if self.most.is_some_and(|most| self.count >= most) {
            self.ended = self.ended.or(Some(0));
        }
        self.ended.is_none()
    }
}
