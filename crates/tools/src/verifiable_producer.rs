//! `kafka-verifiable-producer`: sends numbers as records, and prints the result of each as JSON.
//!
//! The mark of each record is its number. Key and value follow from that number, so they can be printed on delivery
//! without being kept.

use crate::commands::Arguments;
use crate::exit::ToolExit;
use crate::java_exceptions::class;
use crate::throttle::Throttle;
use crate::usage::Number::{Integer, Long};
use crate::usage::{BOOTSTRAP_SERVER, COMMAND_CONFIG, SHORT_HELP, TOPIC, Usage, exactly_one, option, section};
use crate::{exit, failures, print_line, properties, style};
use ottla_client::client::producer::settings::ProducerSettings;
use ottla_client::client::producer::{Delivery, Outgoing, Producer};
use ottla_config::Properties;
use ottla_config::value::java_double;
use ottla_system as system;
use ottla_text::json::Json;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

#[rustfmt::skip]
pub const USAGE: Usage = Usage {
    name: "ottla verifiable-producer",
    about: "Produce numbered records and print each acknowledgement as JSON",
    subject: Some(TOPIC),
    sections: &[
        // Kafka's tool words its error as for a choice, although there is only this option.
        exactly_one("Connection", &[BOOTSTRAP_SERVER]),
        section("Options", &[
            option("--topic <NAME>", "The topic to write to").required(),
            option("--max-messages <N>", "Exit after this many records [default: never]").number(Integer),
            option("--throughput <N>", "Maximum records per second [default: no limit]").number(Integer),
            option("--acks <0|1|-1>",
                "Required acknowledgements: none, the leader, or all in-sync replicas (the default)").number(Integer),
            option("--value-prefix <N>", "Send values like N.0 and N.1 instead of 0 and 1").number(Integer),
            option("--repeating-keys <N>", "Use the numbers below N as keys, in turn [default: no keys]")
                .number(Integer),
            option("--message-create-time <MS>", "Timestamp of the first record, in Unix milliseconds [default: now]")
                .number(Long),
            COMMAND_CONFIG,
            option("--producer.config <FILE>", "Deprecated name of --command-config"),
            SHORT_HELP,
        ]),
    ],
    examples: &[
        ("Send the numbers 0 to 99", "ottla verifiable-producer test --max-messages 100"),
        ("Send ten records per second until Ctrl-C, to see which fail in an outage",
         "ottla verifiable-producer test --throughput 10"),
    ],
    ..Usage::EMPTY
};

/// How the key and value of a record are made from its number.
#[derive(Clone, Copy)]
struct RecordFormat {
    /// With `--value-prefix`, values look like `prefix.number`.
    prefix: Option<i32>,
    /// With `--repeating-keys`, keys count from 0 to below this number and start again. Otherwise keys are null.
    repeating: Option<u64>,
}

impl RecordFormat {
    fn key(self, number: u64) -> Option<String> {
        self.repeating.map(|keys| (number % keys.max(1)).to_string())
    }

    fn value(self, number: u64) -> String {
        match self.prefix {
            Some(prefix) => format!("{prefix}.{number}"),
            None => number.to_string(),
        }
    }
}

/// Builds an event: a JSON object with the current time, the name and these fields. Each event is printed as one line.
pub fn event<const N: usize>(name: &str, fields: [(&str, Json); N]) -> Json {
    let first = [("timestamp", Json::number(system::date())), ("name", Json::text(name))];
    let all = first.into_iter().chain(fields);
    Json::Object(all.map(|(name, value)| (name.to_owned(), value)).collect())
}

/// Number of records that were sent, and of those that were acknowledged.
#[derive(Default)]
struct Counted {
    sent: AtomicU64,
    acked: AtomicU64,
}

/// Sends until `--max-messages` is reached or a signal arrives. Then waits for the records on their way, and prints the
/// totals as the event `tool_data`.
pub async fn run(words: Vec<String>) -> Result<(), ToolExit> {
    let arguments = Arguments::parse_alone(&USAGE, &words)?;
    let repeating: Option<i64> = arguments.number("--repeating-keys");
    let form = RecordFormat {
        prefix: arguments.number("--value-prefix"),
        repeating: repeating.map(i64::unsigned_abs),
    };
    let counted = Arc::new(Counted::default());
    let told = Arc::clone(&counted);
    let on_delivery = Box::new(move |delivery: &Delivery<'_>| print_events(form, &told, delivery));
    let producer = Producer::start(settings(&arguments)?, on_delivery);
    let per_second = arguments.number("--throughput").unwrap_or(-1);
    let began = system::date();
    let signal = system::stop_signal().map_err(ToolExit::failed)?;
    print_line(event("startup_complete", []));
    let number = tokio::select! {
        () = send_all(&producer, &arguments, form, &counted) => None,
        number = signal => Some(number),
    };
    producer.flush().await;
    print_line(event("shutdown_complete", []));
    let acked = counted.acked.load(Ordering::Relaxed);
    let average = 1000.0 * (acked as f64 / (system::date() - began) as f64);
    print_line(event(
        "tool_data",
        [
            ("sent", Json::number(counted.sent.load(Ordering::Relaxed))),
            ("acked", Json::number(acked)),
            ("target_throughput", Json::number(per_second)),
            ("avg_throughput", Json::Number(java_double(average))),
        ],
    ));
    number.map_or(Ok(()), |number| Err(ToolExit::with(exit::by_signal(number))))
}

/// Sends `--max-messages` records, or sends forever if that is negative. Does not wait for the acknowledgements.
async fn send_all(producer: &Producer, arguments: &Arguments, form: RecordFormat, counted: &Counted) {
    let max: i64 = arguments.number("--max-messages").unwrap_or(-1);
    let max = u64::try_from(max).unwrap_or(u64::MAX);
    let began = system::date();
    let mut create_time: Option<i64> = arguments.number("--message-create-time").filter(|time| *time != -1);
    let throttle = Throttle::new(arguments.number("--throughput").unwrap_or(-1.0));
    let topic = arguments.text("--topic").unwrap_or_default();
    for number in 0..max {
        let now = system::date();
        let (key, value) = (form.key(number), form.value(number));
        let record = Outgoing {
            topic,
            partition: None,
            timestamp: create_time.unwrap_or(now),
            key: key.as_deref().map(str::as_bytes),
            value: Some(value.as_bytes()),
            headers: &[],
            mark: number,
        };
        create_time = create_time.map(|time| time + now - began);
        counted.sent.fetch_add(1, Ordering::Relaxed);
        // A record that the producer does not even accept is reported like a failed delivery.
        if let Err(failure) = producer.send(&record).await {
            let lost = Delivery {
                topic,
                partition: -1,
                marks: &[number],
                outcome: Err(failure),
            };
            print_events(form, counted, &lost);
        }
        throttle.hold(number + 1).await;
    }
}

/// Prints an event for each record of a batch that was acknowledged or has failed.
fn print_events(form: RecordFormat, counted: &Counted, delivery: &Delivery<'_>) {
    for (number, place) in delivery.marks.iter().zip(0..) {
        let key = form.key(*number).map_or(Json::Null, Json::Text);
        let value = Json::Text(form.value(*number));
        let topic = Json::text(delivery.topic);
        match &delivery.outcome {
            Ok(offset) => {
                counted.acked.fetch_add(1, Ordering::Relaxed);
                let offset = if *offset < 0 { -1 } else { offset + place };
                print_line(event(
                    "producer_send_success",
                    [
                        ("key", key),
                        ("value", value),
                        ("offset", Json::number(offset)),
                        ("topic", topic),
                        ("partition", Json::number(delivery.partition)),
                    ],
                ));
            }
            Err(failure) => {
                failures::report_as_ottla(style::reason(failure));
                let class = class(failure.code);
                print_line(event(
                    "producer_send_error",
                    [
                        ("topic", topic),
                        ("key", key),
                        ("value", value),
                        ("exception", Json::Text(format!("class {class}"))),
                        ("message", Json::text(failure.to_string())),
                    ],
                ));
            }
        }
    }
}

/// Builds the producer's settings. The properties file wins over `--acks`, and may also turn retries on.
fn settings(arguments: &Arguments) -> Result<ProducerSettings, ToolExit> {
    let mut given = Properties::new();
    let acks = arguments.text("--acks").unwrap_or("-1");
    if !["0", "1", "-1"].contains(&acks) {
        let wrong = format!("argument --acks: invalid choice: '{acks}' (choose from {{0,1,-1}})");
        return Err(Arguments::refuse(&USAGE, wrong));
    }
    given.insert("acks".to_owned(), acks.to_owned());
    // Retries would hide failures, which this tool must report.
    given.insert("retries".to_owned(), "0".to_owned());
    given.extend(config(&USAGE, arguments, "--producer.config")?);
    let servers = arguments.text("--bootstrap-server").unwrap_or_default();
    ProducerSettings::without_transactions(servers, &given).map_err(ToolExit::failed)
}

/// Reads the properties file. Two options can name it, of which `old` is deprecated.
pub fn config(usage: &'static Usage, arguments: &Arguments, old: &str) -> Result<Properties, ToolExit> {
    let new = "--command-config";
    if arguments.has(old) && arguments.has(new) {
        let wrong = format!("Options {old} and {new} are mutually exclusive.");
        return Err(Arguments::refuse(usage, wrong));
    }
    if arguments.has(old) {
        print_line(format_args!(
            "Option {old} has been deprecated and will be removed in a future version. Use {new} instead."
        ));
    }
    match arguments.text(old).or(arguments.text(new)) {
        Some(file) => properties::in_file(file).map_err(|wrong| Arguments::refuse(usage, wrong.into_text())),
        None => Ok(Properties::new()),
    }
}
