//! `kafka-get-offsets`: prints the first or last offset of partitions, or the offset at a time.
//!
//! The tool lists all topics, filters their partitions (`PartitionFilter`), and sends ListOffsets for the rest. Each
//! result is a line `topic:partition:offset`.

use crate::exit::ToolExit;
use crate::java_exceptions::not_a_number;
use crate::options::Options;
use crate::output::Output;
use crate::topics::{all_topics, pattern};
use crate::usage::{GENERAL, Usage, option, section, subject};
use crate::{admin, failures, java_exceptions, output, print_line, style};
use ottla_client::client::failure::ClientError;
use ottla_client::client::partitions::TopicPartition;
use ottla_text::json::Json;
use ottla_types::topics::is_internal;
use regex::Regex;
use std::collections::BTreeMap;

#[rustfmt::skip]
pub const USAGE: Usage = Usage {
    name: "ottla get-offsets",
    about: "Show partition offsets: earliest, latest or by timestamp",
    subject: Some(subject("[TOPIC]", "--topic")),
    sections: &[
        section("Options", &[
            option("--time <TIME>",
                "A Unix timestamp in milliseconds, or -1 to -6 by number or name: latest (the default), earliest, \
                 max-timestamp, earliest-local, latest-tiered, earliest-pending-upload"),
            option("--topic <REGEX>", "Only topics whose whole name matches"),
            option("--partitions <N,...>", "Only these partitions"),
            option("--topic-partitions <RULE,...>",
                "Instead of --topic and --partitions: patterns like orders, orders:1, orders:2- or orders:0-3. The \
                 end of a range is exclusive"),
            option("--exclude-internal-topics", "Exclude internal topics such as __consumer_offsets"),
            output::OPTION,
        ]),
        GENERAL,
    ],
    examples: &[
        ("Print where each partition of a topic ends", "ottla get-offsets orders"),
        ("Print where its first two partitions begin",
         "ottla get-offsets --topic-partitions orders:0-2 --time earliest"),
    ],
    ..Usage::EMPTY
};

/// Names of the special timestamps in ListOffsets: -1, -2 and so on.
const TIMES: [&str; 6] = [
    "latest",
    "earliest",
    "max-timestamp",
    "earliest-local",
    "latest-tiered",
    "earliest-pending-upload",
];

pub async fn run(arguments: Vec<String>) -> Result<(), ToolExit> {
    let done = show(&arguments).await;
    done.map_err(|wrong| match wrong {
        GetOffsetsError::Ended(ended) => ended,
        GetOffsetsError::Plain(reason) => ToolExit::failed(style::decoration("Error occurred: ").to_owned() + &reason),
    })
}

/// Why the tool ends early.
enum GetOffsetsError {
    Ended(ToolExit),
    /// A reason that is printed after `Error occurred:`.
    Plain(String),
}

fn plain_error(ended: ToolExit) -> GetOffsetsError {
    GetOffsetsError::Plain(ended.into_text())
}

async fn show(arguments: &[String]) -> Result<(), GetOffsetsError> {
    let options = Options::parse(&USAGE, arguments).map_err(plain_error)?;
    let format = Output::read(&options, &[]).map_err(GetOffsetsError::Ended)?;
    options.help_or_version().map_err(GetOffsetsError::Ended)?;
    options.require(&["bootstrap-server"]).map_err(GetOffsetsError::Ended)?;
    check_servers(&options).map_err(GetOffsetsError::Ended)?;
    if options.has("topic-partitions") && (options.has("topic") || options.has("partitions")) {
        let reason = "--topic-partitions cannot be used with --topic or --partitions";
        return Err(GetOffsetsError::Plain(reason.to_owned()));
    }
    let time = time(options.text("time").map_err(plain_error)?.unwrap_or("latest"))?;
    let rules = rules(&options)?;
    let mut client = admin(&options).await.map_err(plain_error)?;
    let exception_of = |failure| GetOffsetsError::Plain(java_exceptions::exception(&failure));
    let topics = all_topics(&mut client).await.map_err(exception_of)?.topics;
    let shown = |topic: &str| !(options.has("exclude-internal-topics") && is_internal(topic));
    let named = topics
        .iter()
        .map(|topic| (topic.name.as_deref().unwrap_or_default(), topic));
    let partitions = named.filter(|(name, _)| shown(name)).flat_map(|(name, topic)| {
        let partitions = topic.partitions.iter();
        partitions.map(move |partition| TopicPartition::new(name, partition.partition_index))
    });
    let wanted = partitions.filter(|partition| rules.iter().any(|rule| rule.includes(partition)));
    let wanted: BTreeMap<TopicPartition, i64> = wanted.map(|partition| (partition, time)).collect();
    if wanted.is_empty() {
        let reason = "Could not match any topic-partitions with the specified filters";
        return Err(GetOffsetsError::Plain(reason.to_owned()));
    }
    let offsets = client.offsets(&wanted).await.map_err(exception_of)?;
    let is_complete = offsets.values().all(Result::is_ok);
    print(offsets, format);
    if format == Output::Json && !is_complete {
        return Err(GetOffsetsError::Ended(ToolExit::with(1)));
    }
    Ok(())
}

/// Prints the offsets, and a line on standard error for each partition that failed.
fn print(offsets: BTreeMap<TopicPartition, Result<i64, ClientError>>, format: Output) {
    let mut found: Vec<(TopicPartition, i64)> = Vec::with_capacity(offsets.len());
    for (partition, offset) in offsets {
        match offset {
            // The partition has no such offset, for example no record since that time. Nothing is printed for it.
            Ok(-1) => {}
            Ok(offset) => found.push((partition, offset)),
            Err(failure) => failures::report(format_args!(
                "Skip getting offsets for topic-partition {partition} due to error: {}",
                java_exceptions::exception(&failure)
            )),
        }
    }
    if format == Output::Json {
        return output::print(found.into_iter().map(|(partition, offset)| {
            Json::of([
                ("topic", Json::text(partition.topic)),
                ("partition", Json::number(partition.index)),
                ("offset", Json::number(offset)),
            ])
        }));
    }
    // Sort by topic and number as one text, as Kafka's tool does: 10 comes before 2.
    found.sort_by_cached_key(|(partition, _)| partition.to_string());
    for (TopicPartition { topic, index }, offset) in found {
        print_line(format_args!("{topic}:{index}:{offset}"));
    }
}

fn check_servers(options: &Options) -> Result<(), ToolExit> {
    let servers = options.text("bootstrap-server")?.unwrap_or_default();
    let has_port = |server: &str| {
        let port = server.rsplit_once(':').map(|(_, port)| port);
        port.is_some_and(|port| port.parse::<u32>().is_ok())
    };
    if servers.trim().is_empty() {
        Err(options.usage("Error while validating the bootstrap address\n"))
    } else if !servers.split(',').all(has_port) {
        Err(options.usage("Please provide valid host:port like host1:9091,host2:9092\n"))
    } else {
        Ok(())
    }
}

/// Converts `--time` to the timestamp of a ListOffsets request: one of the names in `TIMES`, or a number.
fn time(text: &str) -> Result<i64, GetOffsetsError> {
    if let Some(index) = TIMES.iter().position(|name| *name == text) {
        return Ok(-1 - index as i64);
    }
    text.parse().map_err(|_| {
        let names = TIMES
            .iter()
            .zip(1..)
            .map(|(name, number)| format!("-{number} or {name}"));
        let names = names.collect::<Vec<_>>().join(" / ");
        GetOffsetsError::Plain(format!(
            "Malformed time argument {text}. Please use {names}, or a specified long format timestamp"
        ))
    })
}

/// A filter for partitions.
struct PartitionFilter {
    topic: Regex,
    partitions: Partitions,
}

/// The partitions that a filter includes.
enum Partitions {
    /// These partitions, or all if the list is empty.
    These(Vec<i32>),
    /// From the first number up to the second, which is not included.
    Range(i32, i32),
}

impl PartitionFilter {
    fn includes(&self, partition: &TopicPartition) -> bool {
        let right = match &self.partitions {
            Partitions::These(these) => these.is_empty() || these.contains(&partition.index),
            Partitions::Range(from, to) => (*from..*to).contains(&partition.index),
        };
        right && self.topic.is_match(&partition.topic)
    }
}

/// Reads the filters from `--topic-partitions`, or else one filter from `--topic` and `--partitions`. A partition is
/// printed if any filter includes it.
fn rules(options: &Options) -> Result<Vec<PartitionFilter>, GetOffsetsError> {
    if let Some(list) = options.text("topic-partitions").map_err(plain_error)? {
        return list.trim_end_matches(',').split(',').map(rule).collect();
    }
    let these = options.text("partitions").map_err(plain_error)?.unwrap_or_default();
    let numbers: Result<Vec<i32>, _> = match these {
        "" => Ok(Vec::new()),
        these => these.split(',').map(str::parse).collect(),
    };
    let numbers = numbers.map_err(|_| {
        GetOffsetsError::Plain(format!(
            "--partitions expects a comma separated list of numeric partition ids, but received: {these}"
        ))
    })?;
    Ok(vec![PartitionFilter {
        topic: pattern(options.text("topic").map_err(plain_error)?.unwrap_or(".*")).map_err(plain_error)?,
        partitions: Partitions::These(numbers),
    }])
}

/// Reads a filter like `topic:1`, `topic:1-3`, `topic:1-`, `topic:-3` or `topic`. The topic may be missing. The topic
/// is a regular expression, and a range does not include its end: `topic:1-3` means partitions 1 and 2.
fn rule(text: &str) -> Result<PartitionFilter, GetOffsetsError> {
    let invalid = || {
        GetOffsetsError::Plain(java_exceptions::thrown(
            "org.apache.kafka.tools.TerseException",
            format_args!("Invalid rule specification: {text}"),
        ))
    };
    let (topic, partitions) = text.split_once(':').unwrap_or((text, ""));
    let number = |text: &str, default: i32| match text {
        "" => Ok(default),
        text if text.chars().all(|letter| letter.is_ascii_digit()) => {
            text.parse().map_err(|_| GetOffsetsError::Plain(not_a_number(text)))
        }
        _ => Err(invalid()),
    };
    let partitions = match partitions.split_once('-') {
        Some((from, to)) => Partitions::Range(number(from, 0)?, number(to, i32::MAX)?),
        None if partitions.is_empty() => Partitions::Range(0, i32::MAX),
        None => Partitions::These(vec![number(partitions, 0)?]),
    };
    Ok(PartitionFilter {
        topic: pattern(if topic.is_empty() { ".*" } else { topic }).map_err(plain_error)?,
        partitions,
    })
}
