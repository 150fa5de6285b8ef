//! `kafka-e2e-latency`: measures how long a record takes from the producer to the consumer.
//!
//! Only one record is on its way at a time: the tool sends it, waits for the acknowledgement, and then polls until the
//! record arrives.

use crate::exit::ToolExit;
use crate::numbers::fixed;
use crate::options::Options;
use crate::usage::Number::Integer;
use crate::usage::{BOOTSTRAP_SERVER, HELP, TOPIC, Usage, VERSION, option, section};
use crate::{print_line, properties, style};
use ottla_client::client::consumer::chunk::FetchedRecord;
use ottla_client::client::consumer::settings::ConsumerSettings;
use ottla_client::client::consumer::{Consumer, Start};
use ottla_client::client::failure::ClientError;
use ottla_client::client::producer::settings::ProducerSettings;
use ottla_client::client::producer::{Outgoing, Producer};
use ottla_client::client::settings::ClientSettings;
use ottla_client::client::{Client, requests};
use ottla_config::Properties;
use ottla_config::value::java_double;
use ottla_records::build::RecordHeader;
use ottla_system as system;
use ottla_system::Instant;
use ottla_system::locks::Mutex;
use std::sync::Arc;
use std::time::Duration;

#[rustfmt::skip]
pub const USAGE: Usage = Usage {
    name: "ottla e2e-latency",
    about: "Measure end-to-end latency from producer to consumer, with one record at a time",
    subject: Some(TOPIC),
    sections: &[
        section("Options", &[
            option("--topic <NAME>", "A topic that nothing else writes to; created if it is missing").required(),
            option("--num-records <N>", "How many records to send").required(),
            option("--producer-acks <1|all>", "Which replicas must acknowledge a record").required(),
            option("--record-size <BYTES>", "Size of each value").required(),
            option("--record-key-size [BYTES]", "Size of each key [default: 0]").number(Integer),
            option("--num-headers [N]", "Headers in each record [default: 0]").number(Integer),
            option("--record-header-key-size [BYTES]", "Size of a header's key [default: 0]").number(Integer),
            option("--record-header-size [BYTES]", "Size of a header's value, or -1 for null [default: 0]")
                .number(Integer),
        ]),
        section("General options", &[
            BOOTSTRAP_SERVER.required(),
            option("--command-config [FILE]", "Client properties file, for example with TLS and SASL settings"),
            HELP,
            VERSION,
        ]),
    ],
    examples: &[
        ("Measure with small records",
         "ottla e2e-latency test --num-records 10000 --producer-acks all --record-size 100"),
        ("Measure with large records and headers",
         "ottla e2e-latency test --num-records 1000 --producer-acks 1 --record-size 100000 --num-headers 4 \
          --record-header-size 32"),
    ],
    ..Usage::EMPTY
};

/// Time limit for the arrival of a record.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The names of positional arguments, in their order. Kafka still accepts arguments without names.
const POSITIONS: [&str; 6] = [
    "--bootstrap-server",
    "--topic",
    "--num-records",
    "--producer-acks",
    "--record-size",
    "--command-config",
];

/// Sizes of the parts of a test record.
struct Sizes {
    value: usize,
    key: usize,
    /// Number of headers. All other fields are in bytes.
    headers: usize,
    header_key: usize,
    /// `None` makes the values of the headers null.
    header_value: Option<usize>,
}

pub async fn run(words: Vec<String>) -> Result<(), ToolExit> {
    let options = Options::parse_or_explain(&USAGE, &named(words)?)?;
    options.help_or_version()?;
    options.require(&[
        "bootstrap-server",
        "topic",
        "num-records",
        "producer-acks",
        "record-size",
    ])?;
    let (records, sizes) = check(&options)?;
    let topic = options.text("topic")?.unwrap_or_default();
    let servers = options.text("bootstrap-server")?.unwrap_or_default();
    let given = match options.text("command-config")? {
        Some(file) => properties::in_file(file)?,
        None => Properties::new(),
    };
    let with = |more: &[(&str, &str)]| {
        let mut all = given.clone();
        all.extend(more.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())));
        all
    };
    let acks = options.text("producer-acks")?.unwrap_or_default();
    // Neither side may wait for more records, or the test would measure that wait.
    let consumer = with(&[
        ("fetch.max.wait.ms", "0"),
        ("auto.offset.reset", "latest"),
        ("enable.auto.commit", "false"),
    ]);
    let producer = with(&[("linger.ms", "0"), ("acks", acks)]);
    let settings = ClientSettings::new(servers, &given, "adminclient-1").map_err(ToolExit::failed)?;
    let consumer = ConsumerSettings::new(servers, &consumer).map_err(ToolExit::failed)?;
    let producer = ProducerSettings::without_transactions(servers, &producer).map_err(ToolExit::failed)?;
    let mut consumer = Consumer::new(consumer);
    for partition in 0..partitions(Client::new(settings), topic).await? {
        consumer.assign(topic, partition, Start::Latest);
    }
    // Find the ends of the partitions before the first record is sent. Otherwise the consumer could start after it and
    // miss it.
    consumer.settle().await?;
    let failed = Arc::new(Mutex::new(None));
    let last = Arc::clone(&failed);
    let on_delivery = move |delivery: &ottla_client::client::producer::Delivery<'_>| {
        if let Err(failure) = &delivery.outcome {
            *last.lock() = Some(failure.clone());
        }
    };
    let producer = Producer::start(producer, Box::new(on_delivery));
    let mut latencies = Vec::new();
    for number in 0..records {
        let began = Instant::now();
        // Consecutive records have different letters, so that an old record is not mistaken for the new one.
        let letter = b'A' + (number * 7 % 26) as u8;
        send_and_receive(&producer, &mut consumer, topic, &sizes, letter, &failed).await?;
        let elapsed = began.elapsed();
        if number % 1000 == 0 {
            print_line(format_args!(
                "{number}\t{}",
                java_double(elapsed.as_nanos() as f64 / 1000.0 / 1000.0)
            ));
        }
        latencies.push(elapsed);
    }
    print(&mut latencies);
    Ok(())
}

/// Adds the option names to positional arguments. A command line that already names one of the required options is
/// returned unchanged.
fn named(words: Vec<String>) -> Result<Vec<String>, ToolExit> {
    let is_named = words
        .iter()
        .any(|word| POSITIONS.iter().take(5).any(|name| name == word));
    // Kafka's tool takes these for positional arguments, so its help is hard to get.
    let is_question = words.iter().any(|word| word == "--help" || word == "--version");
    if words.is_empty() || is_named || is_question || !style::is_kafka() {
        return Ok(words);
    }
    let count = words.len();
    if !(5..=6).contains(&count) {
        return Err(ToolExit::failed(format!(
            "Invalid number of arguments. Expected 5 or 6 positional arguments, but got {count}. Usage: bootstrap-server topic num-records producer-acks record-size [optional] command-config"
        )));
    }
    print_line(
        "WARNING: Positional argument usage is deprecated and will be removed in Apache Kafka 5.0. Please use named arguments instead: --bootstrap-server, --topic, --num-records, --producer-acks, --record-size, --command-config",
    );
    let pairs = POSITIONS.iter().zip(words);
    Ok(pairs.flat_map(|(name, word)| [(*name).to_owned(), word]).collect())
}

/// Checks the values of the options. Returns the number of records to send, and their sizes.
fn check(options: &Options) -> Result<(u32, Sizes), ToolExit> {
    let number = |name: &str| options.parsed::<i32>(name);
    if !matches!(options.text("producer-acks")?, Some("1" | "all")) {
        return Err(options.usage(
            "Invalid value for --producer-acks. Latency testing requires synchronous acknowledgement. Please use '1' or 'all'.",
        ));
    }
    let records = number("num-records")?.unwrap_or_default();
    if records <= 0 {
        return Err(options.usage("Value for --num-records must be a positive integer."));
    }
    let size = |name: &str| {
        let size = usize::try_from(number(name)?.unwrap_or_default());
        size.map_err(|_| options.usage(format_args!("Value for --{name} must be a non-negative integer.")))
    };
    let (value, key, header_key) = (
        size("record-size")?,
        size("record-key-size")?,
        size("record-header-key-size")?,
    );
    let header_value = number("record-header-size")?.unwrap_or_default();
    if header_value < -1 {
        return Err(
            options.usage("Value for --record-header-size must be a non-negative integer or -1 for null header value.")
        );
    }
    let sizes = Sizes {
        value,
        key,
        header_key,
        header_value: usize::try_from(header_value).ok(),
        headers: size("num-headers")?,
    };
    Ok((records.unsigned_abs(), sizes))
}

/// Returns the number of partitions of a topic. Creates the topic if it does not exist.
async fn partitions(mut client: Client, topic: &str) -> Result<i32, ClientError> {
    let response = client.metadata("metadata", None, false).await?;
    let found = response
        .topics
        .iter()
        .find(|known| known.name.as_deref() == Some(topic));
    if let Some(found) = found {
        return Ok(found.partitions.len() as i32);
    }
    print_line(format_args!(
        "Topic \"{topic}\" does not exist. Will create topic with 1 partition(s) and replication factor = 1"
    ));
    let request = requests::create_topic(requests::new_topic(topic, 1, 1, Properties::new()), 60_000);
    let created = ClientError::check_all(&client.admin(&request).await?);
    if created.is_err() && style::is_kafka() {
        print_line(format_args!("Creation of topic {topic} failed"));
    }
    created?;
    Ok(1)
}

/// Sends one record filled with `letter`, and checks that exactly this record comes back. `failed` is where the
/// producer's callback leaves an error.
async fn send_and_receive(
    producer: &Producer,
    consumer: &mut Consumer,
    topic: &str,
    sizes: &Sizes,
    letter: u8,
    failed: &Mutex<Option<ClientError>>,
) -> Result<(), ToolExit> {
    let field = |size: usize| vec![letter; size];
    let key = field(sizes.key);
    let value = field(sizes.value);
    let header_key = field(sizes.header_key);
    let header_value = sizes.header_value.map(field);
    let headers: Vec<RecordHeader<'_>> = vec![(&header_key, header_value.as_deref()); sizes.headers];
    let record = Outgoing {
        topic,
        partition: None,
        timestamp: system::date(),
        key: Some(&key),
        value: Some(&value),
        headers: &headers,
        mark: 0,
    };
    producer.send(&record).await?;
    producer.flush().await;
    if let Some(failure) = failed.lock().take() {
        return Err(failure.into());
    }
    let mut wrong = None;
    let mut compare = |arrived: &FetchedRecord<'_>| {
        let same = arrived.record.value == Some(&value[..])
            && arrived.record.key == Some(&key[..])
            && arrived.record.headers().eq(headers.iter().copied());
        if !same {
            let shown = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
            let read = shown(arrived.record.value.unwrap_or_default());
            let sent = shown(&value);
            wrong = Some(format!(
                "The message value read [{read}] did not match the message value sent [{sent}]"
            ));
        }
        true
    };
    let came = consumer.poll(Instant::now() + TIMEOUT, &mut compare).await?;
    match (came, wrong) {
        (0, _) => Err(ToolExit::failed(
            "poll() timed out before finding a result (timeout:[60000ms])",
        )),
        (_, Some(wrong)) => Err(ToolExit::failed(wrong)),
        (1, None) => Ok(()),
        (count, None) => Err(ToolExit::failed(format!(
            "Only one result was expected during this test. We found [{count}]"
        ))),
    }
}

/// Prints the average and the percentiles. The percentiles are cut to whole milliseconds.
fn print(latencies: &mut [Duration]) {
    let total: Duration = latencies.iter().sum();
    let average = total.as_nanos() as f64 / latencies.len() as f64 / 1000.0 / 1000.0;
    print_line(format_args!("Avg latency: {} ms", fixed(average, 4)));
    latencies.sort_unstable();
    let percentile = |part: f64| {
        let place = (part * latencies.len() as f64) as usize;
        latencies.get(place).map_or(0, Duration::as_millis)
    };
    print_line(format_args!(
        "Percentiles: 50th = {}, 99th = {}, 99.9th = {}",
        percentile(0.5),
        percentile(0.99),
        percentile(0.999)
    ));
}
