//! `kafka-topics`: creates, deletes, describes and changes topics.
//!
//! For every action but `--create`, `--topic` is a regular expression, so one command can change or delete many topics.

mod arguments;
mod describe;

use crate::exit::ToolExit;
use crate::options::Options;
use crate::output::Output;
use crate::style::decoration;
use crate::topics::arguments::TopicSpec;
pub use crate::topics::arguments::USAGE;
use crate::{admin, output, print_line, style};
use ottla_client::client::failure::ClientError;
use ottla_client::client::{Client, requests};
use ottla_messages::create_partitions_request::{
    CreatePartitionsAssignment, CreatePartitionsRequest, CreatePartitionsTopic,
};
use ottla_messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use ottla_messages::metadata_response::MetadataResponse;
use ottla_text::java_regex;
use ottla_text::json::Json;
use ottla_types::ErrorCode;
use ottla_types::topics::is_internal;
use regex::Regex;

/// Printed when a topic with a period or an underscore in its name is created.
const COLLIDE: &str = "WARNING: Due to limitations in metric names, topics with a period ('.') or underscore ('_') could collide. \
                       To avoid issues it is best to use either, but not both.";

pub async fn run(arguments: Vec<String>) -> Result<(), ToolExit> {
    let options = Options::parse(&USAGE, &arguments)?;
    let format = Output::read(&options, &["create", "alter", "delete"])?;
    arguments::check(&options, format)?;
    let client = admin(&options).await?;
    act(client, &options, format).await.map_err(|error| {
        let text = decoration("Error while executing topic command : ").to_owned() + &error.into_text();
        format.failure(ToolExit::failed_openly(text))
    })
}

async fn act(mut client: Client, options: &Options, format: Output) -> Result<(), ToolExit> {
    if options.has("create") {
        create(&mut client, options).await
    } else if options.has("alter") {
        add_partitions(&mut client, options).await
    } else if options.has("list") {
        let topics = matching(&mut client, options).await?;
        let names: Vec<&str> = topics.iter().map(|(name, _)| name.as_str()).collect();
        match format {
            Output::Text => print_line(names.join("\n")),
            Output::Json => output::print(names.into_iter().map(Json::text)),
        }
        Ok(())
    } else if options.has("describe") {
        describe::run(&mut client, options, format).await
    } else {
        delete(&mut client, options).await
    }
}

/// Creates one topic. With `--if-not-exists`, a topic that already exists is no error and prints nothing.
async fn create(client: &mut Client, options: &Options) -> Result<(), ToolExit> {
    let wanted = TopicSpec::read(options)?;
    if wanted.name.contains(['.', '_']) {
        print_line(COLLIDE);
    }
    wanted.check()?;
    let assignments = wanted.assignment.iter().zip(0..);
    let assignments = assignments.map(|(brokers, partition_index)| CreatableReplicaAssignment {
        partition_index,
        broker_ids: brokers.clone(),
    });
    // -1 means the broker's default. With an explicit assignment, the protocol requires -1 for both numbers.
    let partitions = wanted.partitions.filter(|_| wanted.assignment.is_empty()).unwrap_or(-1);
    let factor = wanted
        .replication_factor
        .filter(|_| wanted.assignment.is_empty())
        .unwrap_or(-1);
    let topic = CreatableTopic {
        assignments: assignments.collect(),
        ..requests::new_topic(wanted.name, partitions, factor, wanted.configs)
    };
    match client.create_topic(topic).await {
        Ok(created) => print_line(format_args!("Created topic {}.", created.name)),
        Err(failure) if failure.code == ErrorCode::TopicAlreadyExists && options.has("if-not-exists") => {}
        Err(failure) => return Err(failure.into()),
    }
    Ok(())
}

/// `--alter`: raises the number of partitions of all matching topics to `--partitions`.
async fn add_partitions(client: &mut Client, options: &Options) -> Result<(), ToolExit> {
    let wanted = TopicSpec::read(options)?;
    let topics = existing(client, options).await?;
    if topics.is_empty() {
        return Ok(());
    }
    let mut asked = Vec::with_capacity(topics.len());
    for (name, partitions) in topics {
        // `--replica-assignment` lists all partitions, but the request takes only the new ones.
        let added = wanted.assignment.iter().skip(partitions);
        let assignments = added.map(|brokers| CreatePartitionsAssignment {
            broker_ids: brokers.clone(),
        });
        asked.push(CreatePartitionsTopic {
            name: name.into(),
            count: wanted.partitions.unwrap_or_default(),
            assignments: (!wanted.assignment.is_empty()).then(|| assignments.collect()),
        });
    }
    let request = CreatePartitionsRequest {
        topics: asked,
        timeout_ms: 30_000,
        validate_only: false,
    };
    client.admin_checked(&request).await?;
    Ok(())
}

/// Deletes all matching topics with one request. Prints nothing if that succeeds.
async fn delete(client: &mut Client, options: &Options) -> Result<(), ToolExit> {
    let topics = existing(client, options).await?;
    if topics.is_empty() {
        return Ok(());
    }
    let names = topics.into_iter().map(|(name, _)| name);
    client.admin_checked(&requests::delete_topics(names, 30_000)).await?;
    Ok(())
}

/// Like `matching`, but fails if there are no such topics, unless `--if-exists` is given.
async fn existing(client: &mut Client, options: &Options) -> Result<Vec<(String, usize)>, ToolExit> {
    let topics = matching(client, options).await?;
    match options.text("topic")? {
        Some(name) if !name.is_empty() && topics.is_empty() && !options.has("if-exists") => Err(ToolExit::failed(
            format!("Topic '{name}' does not exist{}", decoration(" as expected")),
        )),
        _ => Ok(topics),
    }
}

/// Returns the topics that `--topic` selects, sorted by name, each with its number of partitions.
async fn matching(client: &mut Client, options: &Options) -> Result<Vec<(String, usize)>, ToolExit> {
    let pattern = options.text("topic")?.map(pattern).transpose()?;
    let cluster = all_topics(client).await?;
    let wanted = |name: &str| {
        let hidden = options.has("exclude-internal") && is_internal(name);
        !hidden && pattern.as_ref().is_none_or(|pattern| pattern.is_match(name))
    };
    let named = cluster
        .topics
        .iter()
        .filter_map(|topic| Some((topic.name.as_deref()?, topic)));
    let found = named.filter(|(name, _)| wanted(name));
    let mut topics: Vec<(String, usize)> = found
        .map(|(name, topic)| (name.to_owned(), topic.partitions.len()))
        .collect();
    topics.sort_unstable();
    Ok(topics)
}

/// Fetches the metadata of all topics, including the internal ones.
pub async fn all_topics(client: &mut Client) -> Result<MetadataResponse, ClientError> {
    client.topics("listTopics", None).await
}

/// Compiles a list of topic names or regular expressions, separated by commas. The result matches only whole names.
/// Spaces, and quotes around the list, are removed.
///
/// Kafka's tools take every name for a regular expression, so that deleting `pay.v1` also deletes `pay-v1`. In Ottla's
/// style, a list of plain names matches only these names.
pub fn pattern(text: &str) -> Result<Regex, ToolExit> {
    let text = text.trim().replace(',', "|").replace(' ', "");
    let text = text.trim_matches(['"', '\'']);
    let is_plain = text.chars().all(|c| c.is_ascii_alphanumeric() || "._-|".contains(c));
    let dot = if is_plain && !style::is_kafka() { r"\." } else { "." };
    java_regex::whole(&text.replace('.', dot)).map_err(|_| ToolExit::failed(format!("{text} is an invalid regex.")))
}
