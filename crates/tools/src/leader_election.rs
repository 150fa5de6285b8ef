//! `kafka-leader-election`: elects new leaders for partitions.
//!
//! A preferred election moves the leadership back to the first replica of the assignment. An unclean election gives a
//! partition without a leader one that is not in sync, which may lose records (KIP-460).

use crate::exit::ToolExit;
use crate::java_exceptions::thrown;
use crate::options::{Options, invalid_value};
use crate::properties::in_file;
use crate::usage::Effect::DestructiveWith;
use crate::usage::{GENERAL, Usage, exactly_one, option, section, subject};
use crate::{Bootstrap, admin_at, failures, java_exceptions, java_order, print_line, style, text_of};
use ottla_client::client::failure::ClientError;
use ottla_client::client::partitions::TopicPartition;
use ottla_client::client::requests;
use ottla_client::client::responses::ByPartition;
use ottla_messages::elect_leaders_request::ElectLeadersRequest;
use ottla_messages::elect_leaders_response::ElectLeadersResponse;
use ottla_text::json::{Json, JsonError};
use ottla_types::ErrorCode;
use std::collections::BTreeSet;
use std::error::Error;
use std::time::Duration;

#[rustfmt::skip]
pub const USAGE: Usage = Usage {
    name: "ottla leader-election",
    about: "Trigger a preferred or unclean leader election",
    subject: Some(subject("[TOPIC]", "--topic")),
    sections: &[
        section("Election", &[
            option("--election-type <TYPE>",
                "preferred moves leadership to the first replica. unclean elects an out-of-sync replica for a \
                 partition without a leader, which may lose records").required().effect(DestructiveWith("unclean")),
            option("--partition <N>", "The partition of --topic"),
        ]),
        exactly_one("Partitions", &[
            option("--all-topic-partitions", "All partitions that are eligible for this type of election"),
            option("--topic <NAME>", "One partition of this topic; needs --partition"),
            option("--path-to-json-file <FILE>",
                "The partitions in a file like {\"partitions\": [{\"topic\": \"orders\", \"partition\": 0}]}"),
        ]),
        GENERAL,
        section("Deprecated", &[option("--admin.config <FILE>", "Deprecated name of --command-config")]),
    ],
    examples: &[
        ("Move leadership back to a broker that has restarted",
         "ottla leader-election --election-type preferred --all-topic-partitions"),
        ("Bring a partition online, at the risk of losing records",
         "ottla leader-election orders --election-type unclean --partition 0"),
    ],
    ..Usage::EMPTY
};

const OLD_CONFIG: &str =
    "Option --admin.config has been deprecated and will be removed in a future version. Use --command-config instead.";
/// The election types. The index is the type's code in the protocol.
const TYPES: [&str; 2] = ["PREFERRED", "UNCLEAN"];
/// Time limit, unless `default.api.timeout.ms` is set.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Result for each partition.
type Outcomes = Vec<(TopicPartition, Result<(), ClientError>)>;

pub async fn run(arguments: Vec<String>) -> Result<(), ToolExit> {
    let options = Options::parse(&USAGE, &arguments)?;
    options.help_or_version()?;
    check(&options)?;
    let kind = options.text("election-type")?.unwrap_or_default();
    let number = TYPES
        .iter()
        .position(|known| known.eq_ignore_ascii_case(kind))
        .ok_or_else(|| {
            let detail = format!("Value [{kind}] is not one of [[{}]]", TYPES.join(","));
            invalid_value("election-type", kind, Some(&detail))
        })?;
    // `None` stands for `--all-topic-partitions`.
    let partitions = match options.text("path-to-json-file")? {
        Some(file) => {
            let text =
                text_of(file).map_err(|ended| ToolExit::failed(thrown("java.io.IOException", ended.into_text())))?;
            Some(read(&text).map_err(ToolExit::failed)?)
        }
        None => {
            let topic = options.text("topic")?;
            let partition = options.parsed("partition")?;
            topic
                .zip(partition)
                .map(|(topic, partition)| BTreeSet::from([TopicPartition::new(topic, partition)]))
        }
    };
    let config = match options.text("admin.config")? {
        Some(old) => {
            print_line(OLD_CONFIG);
            Some(old)
        }
        None => options.text("command-config")?,
    };
    let bootstrap = options.text("bootstrap-server")?.unwrap_or_default();
    let mut client = admin_at(&Bootstrap::Brokers(bootstrap), config).await?;
    let given = config.map(in_file).transpose()?.unwrap_or_default();
    if !given.contains_key("default.api.timeout.ms") {
        client.set_timeout(TIMEOUT);
    }
    let answer = client.admin(&request(number as i8, partitions)).await;
    let answer = answer.and_then(|answer| ClientError::check(answer.error_code, None).map(|()| answer));
    print_results(TYPES[number], outcomes(answer.map_err(refused)?))
}

/// Converts an error of the whole request. For a timeout or a missing right, a short text goes to standard output as
/// well.
fn refused(failure: ClientError) -> ToolExit {
    let text = match failure.code {
        _ if !style::is_kafka() => return failure.into(),
        ErrorCode::RequestTimedOut => "Timeout waiting for election results",
        ErrorCode::ClusterAuthorizationFailed => "Not authorized to perform leader election",
        _ => return ToolExit::failed(java_exceptions::wrapped(&failure)),
    };
    print_line(text);
    ToolExit::failed(format!("{text}\n{failure}"))
}

/// Checks the options. The partitions must be selected in exactly one way: `--topic` with `--partition`, a JSON file,
/// or `--all-topic-partitions`.
fn check(options: &Options) -> Result<(), ToolExit> {
    let missing = ["bootstrap-server", "election-type"]
        .into_iter()
        .filter(|option| !options.has(option));
    let missing: Vec<&str> = missing.collect();
    if !missing.is_empty() {
        return Err(ToolExit::failed(format!(
            "Missing required option(s): {}",
            missing.join(", ")
        )));
    }
    options.exclude("admin.config", &["command-config"])?;
    let which = ["topic", "all-topic-partitions", "path-to-json-file"];
    if which.iter().filter(|option| options.has(option)).count() != 1 {
        let which = which.join(", ");
        return Err(ToolExit::failed(format!(
            "One and only one of the following options is required: {which}"
        )));
    }
    match (options.has("topic"), options.has("partition")) {
        (true, false) => Err(ToolExit::failed("Missing required option(s): partition")),
        (false, true) => Err(ToolExit::failed("Option partition is only allowed if topic is used")),
        _ => Ok(()),
    }
}

/// Parses a file like `{"partitions": [{"topic": "t", "partition": 0}]}`. A partition may occur only once.
fn read(text: &str) -> Result<BTreeSet<TopicPartition>, Box<dyn Error>> {
    // Kafka's tool includes the exception of its JSON parser.
    let mapping = |wrong: JsonError| thrown("com.fasterxml.jackson.databind.JsonMappingException", wrong);
    let json = Json::parse(text).ok_or("Replica election data is empty")?;
    let list = json.find("partitions").map_err(mapping)?;
    let list = list.ok_or("Replica election data is missing \"partitions\" field")?;
    let mut partitions = BTreeSet::new();
    let mut twice = Vec::new();
    for entry in list.list().map_err(mapping)? {
        let partition = partition(entry).map_err(mapping)?;
        if !partitions.insert(partition.clone()) && !twice.contains(&partition) {
            twice.push(partition);
        }
    }
    java_order::sort_partitions(&mut twice, |partition| partition);
    if twice.is_empty() {
        Ok(partitions)
    } else {
        Err(format!(
            "Replica election data contains duplicate partitions: [{}]",
            listed(&twice)
        )
        .into())
    }
}

fn partition(entry: &Json) -> Result<TopicPartition, JsonError> {
    let topic = entry.field("topic")?.as_text()?;
    Ok(TopicPartition::new(topic, entry.field("partition")?.as_int()?))
}

/// Builds the request. Without partitions, it covers all that need a new leader.
fn request(election_type: i8, partitions: Option<BTreeSet<TopicPartition>>) -> ElectLeadersRequest {
    ElectLeadersRequest {
        election_type,
        topic_partitions: partitions.and_then(|partitions| requests::elect_leaders(&partitions).topic_partitions),
        timeout_ms: 30_000,
    }
}

fn outcomes(answer: ElectLeadersResponse) -> Outcomes {
    let partitions = answer.by_partition().map(|(partition, result)| {
        let outcome = ClientError::check(result.error_code, result.error_message.as_deref());
        (partition, outcome)
    });
    let mut outcomes: Outcomes = partitions.collect();
    java_order::sort_partitions(&mut outcomes, |(partition, _)| partition);
    outcomes
}

fn listed(partitions: &[TopicPartition]) -> String {
    partitions
        .iter()
        .map(TopicPartition::to_string)
        .collect::<Vec<_>>()
        .join(", ")
}

/// Prints the results. A partition that needed no election is not a failure.
fn print_results(kind: &str, outcomes: Outcomes) -> Result<(), ToolExit> {
    let (mut elected, mut unneeded, mut failed) = (Vec::new(), Vec::new(), Vec::new());
    for (partition, outcome) in outcomes {
        match outcome {
            Ok(()) => elected.push(partition),
            Err(failure) if failure.code == ErrorCode::ElectionNotNeeded => unneeded.push(partition),
            Err(failure) => failed.push((partition, failure)),
        }
    }
    if !elected.is_empty() {
        let elected = listed(&elected);
        print_line(format_args!(
            "Successfully completed leader election ({kind}) for partitions {elected}"
        ));
    }
    if !unneeded.is_empty() {
        print_line(format_args!(
            "Valid replica already elected for partitions {}",
            listed(&unneeded)
        ));
    }
    for (partition, failure) in &failed {
        let reason = java_exceptions::exception(failure);
        failures::report_openly(format_args!(
            "Error completing leader election ({kind}) for partition: {partition}: {reason}"
        ));
    }
    match failed.len() {
        0 => Ok(()),
        count => Err(ToolExit::summary(format!("{count} replica(s) could not be elected"))),
    }
}
