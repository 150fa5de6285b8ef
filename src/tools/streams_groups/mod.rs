//! `kafka-streams-groups`: lists, describes, resets and deletes streams groups (KIP-1071).
//!
//! `arguments.rs` checks the options, and `run` passes each action to the file of that name. Unlike in
//! `kafka-consumer-groups`, an error that ends the tool makes the exit code 1.

mod arguments;
mod delete;
mod describe;
mod internal_topics;
mod reset;

use crate::tools::ended::Ended;
use crate::tools::group_offsets::{OffsetsError, error};
use crate::tools::options::Options;
use crate::tools::{admin, complain, java_order, missing_config, say, thrown};
use ottla_remote::client::coordinators::Coordinated;
use ottla_remote::client::failure::Failure;
use ottla_remote::client::partitions::TopicPartition;
use ottla_remote::client::{Client, offsets};
use ottla_schema::list_groups_response::ListedGroup;
use ottla_schema::streams_group_describe_request::StreamsGroupDescribeRequest;
use ottla_schema::streams_group_describe_response::{DescribedGroup, StreamsGroupDescribeResponse, Subtopology};
use std::fmt::Display;
use std::time::Duration;

/// States that a streams group may be in.
const STATES: [&str; 6] = ["Stable", "Dead", "Empty", "Assigning", "Reconciling", "NotReady"];
/// The name of Kafka's admin call, for error messages.
const DESCRIBE_CALL: &str = "describeStreamsGroups";

pub async fn run(arguments: Vec<String>) -> Result<(), Ended> {
    let options = Options::parse(include_str!("../help/streams-groups.txt"), &arguments)?;
    arguments::check(&options)?;
    if let Some(file) = missing_config(&options)? {
        return Err(failed(format_args!("java.nio.file.NoSuchFileException: {file}")));
    }
    let mut client = admin(&options).map_err(|ended| {
        let text = ended.into_text();
        let (text, reason) = text.split_once('\n').unwrap_or((&text, ""));
        complain(reason);
        failed(text)
    })?;
    let timeout = options.parsed("timeout");
    let timeout = timeout.map_err(|ended| options.usage(ended.into_text()))?;
    client.set_patience(Duration::from_millis(timeout.unwrap_or(30_000)));
    if options.has("list") {
        list(&mut client, &options).await
    } else if options.has("describe") {
        describe::run(&mut client, &options).await
    } else if options.has("reset-offsets") {
        reset::run(&mut client, &options).await
    } else if options.has("delete") {
        delete::groups(&mut client, &options).await
    } else {
        delete::offsets(&mut client, &options).await
    }
}

/// Ends the tool with an error on standard output.
fn failed(reason: impl Display) -> Ended {
    Ended::failed_openly(error(format_args!(
        "Executing streams group command failed due to {reason}"
    )))
}

fn ended(error: OffsetsError) -> Ended {
    error.into_ended(failed)
}

/// For failures that Kafka's tool prints directly.
fn thrown(failure: Failure) -> Ended {
    failed(thrown::exception(&failure))
}

/// For failures that Kafka's tool prints as the cause of an `ExecutionException`.
fn wrapped(failure: Failure) -> Ended {
    failed(thrown::wrapped(&failure))
}

/// Prints the ids of the streams groups. `--state` adds a column, and also filters if it has a value.
async fn list(client: &mut Client, options: &Options) -> Result<(), Ended> {
    if !options.has("state") {
        let groups = streams_groups(client, &[]).await.map_err(wrapped)?;
        groups.iter().for_each(|group| say(&group.group_id));
        return Ok(());
    }
    let list = options.text("state")?.unwrap_or_default();
    let find = |name: &str| STATES.into_iter().find(|state| state.eq_ignore_ascii_case(name.trim()));
    let states: Option<Vec<&str>> = list.split_terminator(',').map(find).collect();
    let states = states.ok_or_else(|| {
        let valid = STATES.join(", ");
        options.usage(format_args!("Invalid state list '{list}'. Valid states are: {valid}"))
    })?;
    let groups = streams_groups(client, &states).await.map_err(thrown)?;
    let width = widest(groups.iter().map(|group| group.group_id.as_str()));
    say(format_args!("{:<width$} STATE", "GROUP"));
    for group in &groups {
        say(format_args!(
            "{:<width$} {}",
            group.group_id.as_str(),
            group.group_state
        ));
    }
    Ok(())
}

/// The width of a column with these values.
fn widest<'a>(values: impl IntoIterator<Item = &'a str>) -> usize {
    let widths = values.into_iter().map(|value| value.chars().count());
    widths.max().unwrap_or(0).max(15)
}

/// Fetches the streams groups, in the order in which Kafka's client returns them.
async fn streams_groups(client: &mut Client, states: &[&str]) -> Result<Vec<ListedGroup>, Failure> {
    let mut groups: Vec<ListedGroup> = client.groups(states, &["Streams"]).await?.into_values().collect();
    java_order::sort(&mut groups, java_order::USUAL_ROOM, |group| &group.group_id);
    Ok(groups)
}

/// Returns the groups that `--group` or `--all-groups` selects.
async fn meant(client: &mut Client, options: &Options) -> Result<Vec<String>, Ended> {
    if !options.has("all-groups") {
        return Ok(options.texts("group").into_iter().map(str::to_owned).collect());
    }
    let groups = streams_groups(client, &[]).await.map_err(wrapped)?;
    Ok(groups.into_iter().map(|group| group.group_id.into()).collect())
}

/// Like `meant`, but each group once, and in the order of a Java hash map.
async fn each_meant(client: &mut Client, options: &Options) -> Result<Vec<String>, Ended> {
    let mut groups = meant(client, options).await?;
    groups.sort_unstable();
    groups.dedup();
    java_order::sort(&mut groups, java_order::USUAL_ROOM, |id| id);
    Ok(groups)
}

async fn described(client: &mut Client, id: &str) -> Result<DescribedGroup, Failure> {
    let request = StreamsGroupDescribeRequest {
        group_ids: vec![id.into()],
        ..Default::default()
    };
    let code = |answer: &StreamsGroupDescribeResponse| answer.groups.first().map_or(0, |group| group.error_code);
    let answer = client.ask_coordinator(0, DESCRIBE_CALL, Coordinated::Group(id), &request, code);
    let group = answer.await?.groups.into_iter().next().unwrap_or_default();
    Failure::check(group.error_code, group.error_message.as_deref())?;
    Ok(group)
}

fn subtopologies(group: &DescribedGroup) -> impl Iterator<Item = &Subtopology> {
    group
        .topology
        .iter()
        .flat_map(|topology| topology.subtopologies.iter().flatten())
}

fn is_source(group: &DescribedGroup, topic: &str) -> bool {
    subtopologies(group).any(|subtopology| subtopology.source_topics.iter().any(|source| source == topic))
}

/// The partitions that `--all-input-topics` means: those of source topics for which the group has committed an offset.
async fn input_partitions(client: &mut Client, id: &str) -> Result<Vec<TopicPartition>, Ended> {
    let group = described(client, id).await.map_err(wrapped)?;
    let committed = offsets::committed(client, id).await.map_err(wrapped)?.into_keys();
    Ok(committed
        .filter(|partition| is_source(&group, &partition.topic))
        .collect())
}
