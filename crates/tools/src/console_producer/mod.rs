//! `kafka-console-producer`: sends each line of its input as a record.
//!
//! `lines.rs` splits the input into lines, and `form.rs` splits a line into headers, key and value. Without `--sync`, a
//! record that cannot be delivered does not end the tool.

mod encoder;
mod form;
mod lines;

use crate::console_producer::encoder::Encoder;
use crate::console_producer::form::{LineFormat, Parts};
use crate::console_producer::lines::Lines;
use crate::exit::ToolExit;
use crate::java_exceptions::{exception, no_such_class};
use crate::options::Options;
use crate::usage::{BOOTSTRAP_SERVER, COMMAND_CONFIG, HELP, TOPIC, Usage, VERSION, option, section};
use crate::{exit, failures, print_error, print_line, properties, style};
use ottla_client::client::Client;
use ottla_client::client::failure::ClientError;
use ottla_client::client::producer::settings::ProducerSettings;
use ottla_client::client::producer::{Delivery, Outgoing, Producer};
use ottla_config::Properties;
use ottla_system as system;
use ottla_system::locks::Mutex;
use ottla_types::ErrorCode;
use std::io;
use std::io::{BufReader, IsTerminal, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

#[rustfmt::skip]
pub const USAGE: Usage = Usage {
    name: "ottla console-producer",
    about: "Produce a record for each line of standard input",
    subject: Some(TOPIC),
    sections: &[
        section("Records", &[
            option("--topic <NAME>", "The topic to write to").required(),
            option("--reader-property <KEY=VALUE>", "One of the reader properties below; can be repeated"),
            option("--reader-config <FILE>", "A file with reader properties"),
            option("--line-reader <CLASS>", "Only org.apache.kafka.tools.LineMessageReader is accepted"),
            option("--schema-registry <URL>",
                "Encode JSON with the latest schemas of TOPIC-value and, if it exists, TOPIC-key").only_in_ottla(),
            option("--sync", "Wait for each acknowledgement, and fail at the first error"),
        ]),
        section("Producer", &[
            option("--compression-codec [CODEC]", "none, gzip, snappy, lz4 or zstd; gzip if the value is omitted"),
            option("--request-required-acks <ACKS>", "Sets acks: 0, 1 or -1 for all [default: -1]"),
            option("--batch-size <BYTES>", "Sets batch.size [default: 16384]"),
            option("--timeout <MS>", "Sets linger.ms, how long to wait for a batch to fill [default: 1000]"),
            option("--request-timeout-ms <MS>", "Sets request.timeout.ms [default: 1500]"),
            option("--message-send-max-retries <N>", "Sets retries [default: 3]"),
            option("--retry-backoff-ms <MS>", "Sets retry.backoff.ms [default: 100]"),
            option("--max-block-ms <MS>", "Sets max.block.ms [default: 60000]"),
            option("--max-memory-bytes <BYTES>", "Sets buffer.memory [default: 33554432]"),
            option("--metadata-expiry-ms <MS>", "Sets metadata.max.age.ms [default: 300000]"),
            option("--socket-buffer-size <BYTES>", "Has no effect"),
        ]),
        section("General options", &[
            BOOTSTRAP_SERVER.required(),
            COMMAND_CONFIG,
            option("--command-property <KEY=VALUE>", "A producer property, overriding the file; can be repeated"),
            HELP,
            VERSION,
        ]),
        section("Deprecated", &[
            option("--producer.config <FILE>", "Deprecated name of --command-config"),
            option("--producer-property <KEY=VALUE>", "Deprecated name of --command-property"),
            option("--property <KEY=VALUE>", "Deprecated name of --reader-property"),
            option("--max-partition-memory-bytes <BYTES>", "Deprecated name of --batch-size"),
        ]),
    ],
    notes: READER_PROPERTIES,
    examples: &[
        ("Send one record", "echo hello | ottla console-producer orders"),
        ("Send lines like 42:paid as key and value",
         "ottla console-producer orders --reader-property parse.key=true --reader-property key.separator=:"),
        ("Send a file, compressed", "ottla console-producer orders --compression-codec zstd < orders.txt"),
    ],
    ..Usage::EMPTY
};

#[rustfmt::skip]
pub const PRODUCE: Usage = Usage {
    name: "ottla produce",
    examples: &[
        ("Send one record", "echo hello | ottla produce orders"),
        ("Send lines like 42:paid as key and value",
         "ottla produce orders --reader-property parse.key=true --reader-property key.separator=:"),
        ("Send a file, compressed", "ottla produce orders --compression-codec zstd < orders.txt"),
    ],
    ..USAGE
};

const READER_PROPERTIES: &str = "\
Reader properties:
  parse.key=true      A line has a key before the value, up to key.separator (a tab)
  parse.headers=true  A line begins with headers like a:1,b:2, up to headers.delimiter (a tab).
                      headers.separator and headers.key.separator replace the comma and the colon
  null.marker=TEXT    A key, value or header value with this text is sent as null
  ignore.error=true   A line without these separators is sent anyway";

/// Set by a signal to stop. With fast input, the last flush would never end otherwise.
static IS_STOPPING: AtomicBool = AtomicBool::new(false);

/// Kafka's class that reads the input. No other class is supported.
const READER: &str = "org.apache.kafka.tools.LineMessageReader";

/// Size of the input buffer.
const BUFFER: usize = 256 << 10;

/// How many bytes a line may be longer than `max.request.size`, because it also contains separators.
const MARGIN: usize = 64 << 10;

/// Options, the producer properties that they set, and the tool's defaults, some of which differ from the producer's
/// own. If two options set the same property, the later entry wins.
const MERGED: &[(&str, &str, &str)] = &[
    ("timeout", "linger.ms", "1000"),
    ("request-required-acks", "acks", "-1"),
    ("request-timeout-ms", "request.timeout.ms", "1500"),
    ("message-send-max-retries", "retries", "3"),
    ("retry-backoff-ms", "retry.backoff.ms", "100"),
    ("socket-buffer-size", "send.buffer.bytes", "102400"),
    ("max-memory-bytes", "buffer.memory", "33554432"),
    ("batch-size", "batch.size", "16384"),
    ("max-partition-memory-bytes", "batch.size", "16384"),
    ("metadata-expiry-ms", "metadata.max.age.ms", "300000"),
    ("max-block-ms", "max.block.ms", "60000"),
];

/// Deprecated options and their replacements.
const RENAMED: &[(&str, &str)] = &[
    ("producer-property", "command-property"),
    ("producer.config", "command-config"),
    ("property", "reader-property"),
];

/// Turns a line into the parts of a record.
struct LineReader {
    form: LineFormat,
    keys: Encoder,
    values: Encoder,
}

pub async fn run(arguments: Vec<String>) -> Result<(), ToolExit> {
    let options = Options::parse_or_explain(&USAGE, &arguments)?;
    check(&options)?;
    let reader = options.text("line-reader")?.unwrap_or(READER);
    if reader != READER {
        return Err(ToolExit::failed(no_such_class(reader)));
    }
    let topic = options.text("topic")?.unwrap_or_default();
    let given = reader_properties(&options)?;
    let reader = LineReader {
        form: LineFormat::new(&given)?,
        keys: Encoder::new("key", topic, &given).await?,
        values: Encoder::new("value", topic, &given).await?,
    };
    let settings = settings(&options)?;
    let lines = Lines::new(
        BufReader::with_capacity(BUFFER, io::stdin()),
        settings.max_request_size.saturating_add(MARGIN),
    );
    if io::stdin().is_terminal() {
        system::spawn(check_connection(Client::new(settings.client.clone())));
    }
    let is_sync = options.has("sync");
    // With `--sync`, the callback leaves a failure here for `send_all`. Otherwise it logs each lost record itself.
    let last_failure = Arc::new(Mutex::new(None));
    let failed = Arc::clone(&last_failure);
    let on_delivery = move |delivery: &Delivery<'_>| match &delivery.outcome {
        Err(failure) if is_sync => *failed.lock() = Some(failure.clone()),
        Err(failure) => delivery
            .marks
            .iter()
            .for_each(|mark| log_lost_record(delivery.topic, *mark, failure)),
        Ok(_) => {}
    };
    let producer = Arc::new(Producer::start(settings, Box::new(on_delivery)));
    finish_when_stopped(Arc::clone(&producer))?;
    let ended = send_all(lines, &reader, topic, &producer, is_sync.then_some(&last_failure)).await;
    producer.flush().await;
    ended
}

/// Connects once, so that a person learns of a wrong address before typing. The producer connects only for a record.
async fn check_connection(mut client: Client) {
    match client.brokers("listNodes").await {
        Err(failure) if !style::is_kafka() => {
            failures::report_as_ottla(style::reason(&failure));
            // The main task is blocked on standard input.
            system::end(1);
        }
        // The client has already said why it gets no answer.
        Err(failure) if failure.code != ErrorCode::RequestTimedOut => {
            print_error(format_args!("ottla: warning: {failure}"))
        }
        _ => {}
    }
}

/// Sends each line as a record. With `last_failure` (`--sync`), waits for each record and stops at the first failure.
async fn send_all(
    mut lines: Lines<BufReader<io::Stdin>>,
    reader: &LineReader,
    topic: &str,
    producer: &Producer,
    last_failure: Option<&Arc<Mutex<Option<ClientError>>>>,
) -> Result<(), ToolExit> {
    // The prompt is for a person who types; it must not appear in pipes and files.
    let prompts = io::stdin().is_terminal() && io::stdout().is_terminal();
    for number in 1.. {
        if prompts {
            let mut output = io::stdout();
            let _ = output.write_all(b">").and_then(|()| output.flush());
        }
        let line = lines.next().map_err(|error| ToolExit::failed(error.to_string()))?;
        if IS_STOPPING.load(Ordering::Relaxed) {
            // `finish_when_stopped` ends the process.
            std::future::pending::<()>().await;
        }
        let Some(line) = line else { break };
        let Parts { key, value, headers } = reader.form.split(&line, number)?;
        let (key, value) = (reader.keys.encode(key, number)?, reader.values.encode(value, number)?);
        let (key, value) = (key.as_deref(), value.as_deref());
        let record = Outgoing {
            topic,
            partition: None,
            timestamp: system::date(),
            key,
            value,
            headers: &headers,
            mark: mark(key, value),
        };
        let sent = producer.send(&record).await;
        let Some(last_failure) = last_failure else {
            if let Err(failure) = sent {
                log_lost_record(topic, record.mark, &failure);
                // Any other reason would also apply to the next record.
                if failure.code != ErrorCode::MessageTooLarge && !style::is_kafka() {
                    break;
                }
            }
            continue;
        };
        producer.flush().await;
        let late = last_failure.lock().take();
        if let Some(failure) = sent.err().or(late) {
            return Err(ToolExit::failed(exception(&failure)));
        }
    }
    Ok(())
}

/// On a signal to stop, sends the lines that were already read and then ends the process, like Kafka's tool. This needs
/// a task of its own, because the main one may be blocked on standard input.
fn finish_when_stopped(producer: Arc<Producer>) -> Result<(), ToolExit> {
    let asked = system::stop_signal().map_err(ToolExit::failed)?;
    system::spawn(async move {
        let signal = asked.await;
        IS_STOPPING.store(true, Ordering::Relaxed);
        producer.flush().await;
        system::end(exit::by_signal(signal).into());
    });
    Ok(())
}

fn check(options: &Options) -> Result<(), ToolExit> {
    options.help_or_version()?;
    options.require(&["topic"])?;
    // Kafka's tool checks the options in this order.
    for (old, new) in [
        ("producer.config", "command-config"),
        ("producer-property", "command-property"),
        ("property", "reader-property"),
    ] {
        if options.has(old) && options.has(new) {
            return Err(options.usage(format_args!(
                "Options --{new} and --{old} cannot be specified together."
            )));
        }
    }
    for (old, new) in RENAMED {
        if options.has(old) {
            print_line(format_args!(
                "Warning: --{old} is deprecated and will be removed in a future version. Use --{new} instead."
            ));
        }
    }
    if options.has("max-partition-memory-bytes") {
        print_line(
            "Warning: --max-partition-memory-bytes is deprecated and will be removed in Apache Kafka 5.0. Use --batch-size instead.",
        );
    }
    options.check_servers()
}

/// Returns the name under which an option was given.
fn named<'n>(options: &Options, old: &'n str, new: &'n str) -> &'n str {
    if options.has(old) { old } else { new }
}

fn reader_properties(options: &Options) -> Result<Properties, ToolExit> {
    let mut given = properties::given(options, "reader-config", named(options, "property", "reader-property"))?;
    given.extend(
        options
            .text("schema-registry")?
            .map(|url| (crate::schemas::URL.to_owned(), url.to_owned())),
    );
    Ok(given)
}

/// Builds the producer's settings. Options like `--batch-size` win over `--command-property`, which wins over the file
/// in `--command-config`.
fn settings(options: &Options) -> Result<ProducerSettings, ToolExit> {
    let file = named(options, "producer.config", "command-config");
    let words = named(options, "producer-property", "command-property");
    let mut given = properties::given(options, file, words)?;
    // `--compression-codec` without a value means gzip. The result replaces a `compression.type` in the properties,
    // even if the option is not given.
    let codec = match options.text("compression-codec")? {
        _ if !options.has("compression-codec") => "none",
        None | Some("") => "gzip",
        Some(codec) => codec,
    };
    given.insert("compression.type".to_owned(), codec.to_owned());
    let client_id = given.entry("client.id".to_owned());
    client_id.or_insert_with(|| "console-producer".to_owned());
    for (option, key, default) in MERGED {
        properties::merge(&mut given, key, options, option, default)?;
    }
    let servers = options.text("bootstrap-server")?.unwrap_or_default();
    ProducerSettings::without_transactions(servers, &given).map_err(ToolExit::failed)
}

/// Packs the sizes of key and value into the record's mark, for the error message if the record is lost. Each size is
/// stored plus one, because 0 stands for null.
fn mark(key: Option<&[u8]>, value: Option<&[u8]>) -> u64 {
    let size = |bytes: Option<&[u8]>| bytes.map_or(0, |bytes| bytes.len() as u64 + 1);
    size(key) << 32 | size(value)
}

/// Logs that a record is lost.
fn log_lost_record(topic: &str, mark: u64, failure: &ClientError) {
    let shown = |size: u64| match size {
        0 => "null".to_owned(),
        size => format!("{} bytes", size - 1),
    };
    let (key, value) = (shown(mark >> 32), shown(mark & u64::from(u32::MAX)));
    let reason = style::reason(failure);
    failures::log(
        "org.apache.kafka.clients.producer.internals.ErrorLoggingCallback",
        style::wording(
            format_args!(
                "Error when sending message to topic {topic} with key: {key}, value: {value} with error: {reason}"
            ),
            format_args!("Cannot produce to {topic}: {reason}"),
        ),
    );
}
