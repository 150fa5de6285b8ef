//! `kafka-streams-groups`: lists, describes, resets and deletes streams groups (KIP-1071).
//!
//! `arguments.rs` checks the options, and `run` passes each action to the file of that name. Unlike in
//! `kafka-consumer-groups`, an error that ends the tool makes the exit code 1.

mod arguments;
mod delete;
mod describe;
mod internal_topics;
mod reset;

use crate::exit::ToolExit;
use crate::group_offsets::OffsetsError;
use crate::group_tool::{GroupTool, command_failed};
use crate::java_exceptions;
use crate::options::Options;
pub use crate::streams_groups::arguments::USAGE;
use ottla_client::client::coordinators::CoordinatorKey;
use ottla_client::client::failure::ClientError;
use ottla_client::client::partitions::TopicPartition;
use ottla_client::client::{Client, offsets};
use ottla_messages::streams_group_describe_request::StreamsGroupDescribeRequest;
use ottla_messages::streams_group_describe_response::{DescribedGroup, StreamsGroupDescribeResponse, Subtopology};
use ottla_types::ErrorCode;
use std::fmt::Display;

const TOOL: GroupTool = GroupTool {
    group_type: "Streams",
    states: &["Stable", "Dead", "Empty", "Assigning", "Reconciling", "NotReady"],
    failed,
};
/// The name of Kafka's admin call, for error messages.
const DESCRIBE_CALL: &str = "describeStreamsGroups";

pub async fn run(arguments: Vec<String>) -> Result<(), ToolExit> {
    let options = Options::parse(&USAGE, &arguments)?;
    arguments::check(&options)?;
    let mut client = TOOL.connect(&options).await?;
    if options.has("list") {
        TOOL.list(&mut client, &options).await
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

/// Kafka's tool prints this error to standard output.
fn failed(reason: impl Display) -> ToolExit {
    ToolExit::failed_openly(command_failed("streams", reason))
}

fn ended(error: OffsetsError) -> ToolExit {
    error.into_exit(failed)
}

/// For failures that Kafka's tool prints directly.
fn exception_of(failure: ClientError) -> ToolExit {
    failed(java_exceptions::exception(&failure))
}

/// For failures that Kafka's tool prints as the cause of an `ExecutionException`.
fn wrapped(failure: ClientError) -> ToolExit {
    failed(java_exceptions::wrapped(&failure))
}

async fn described(client: &mut Client, id: &str) -> Result<DescribedGroup, ClientError> {
    let request = StreamsGroupDescribeRequest {
        group_ids: vec![id.into()],
        ..Default::default()
    };
    let code = |answer: &StreamsGroupDescribeResponse| answer.groups.first().map_or(0, |group| group.error_code);
    let answer = client.ask_coordinator_up_to(0, DESCRIBE_CALL, CoordinatorKey::Group(id), &request, code);
    let group = answer.await?.groups.into_iter().next().unwrap_or_default();
    ClientError::check(group.error_code, group.error_message.as_deref())?;
    Ok(group)
}

/// Returns true if a streams group has this id.
pub(crate) async fn exists(client: &mut Client, id: &str) -> Result<bool, ClientError> {
    match described(client, id).await {
        Ok(_) => Ok(true),
        Err(failure) if failure.code == ErrorCode::GroupIdNotFound => Ok(false),
        // Streams groups still exist after their feature was switched off. Old brokers cannot filter by the type.
        Err(failure) if failure.code == ErrorCode::UnsupportedVersion => {
            let groups = client.groups(&[], &[]).await?;
            Ok(groups
                .get(id)
                .is_some_and(|group| group.group_type.eq_ignore_ascii_case(TOOL.group_type)))
        }
        Err(failure) => Err(failure),
    }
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

/// Returns true if the application reads this topic, either as a source topic or as a repartition topic.
fn is_read(group: &DescribedGroup, topic: &str) -> bool {
    let mut repartitioned = subtopologies(group).flat_map(|subtopology| &subtopology.repartition_source_topics);
    is_source(group, topic) || repartitioned.any(|repartitioned| repartitioned.name == topic)
}

/// The partitions of source topics for which the group has committed an offset.
async fn committed_inputs(client: &mut Client, group: &DescribedGroup) -> Result<Vec<TopicPartition>, ToolExit> {
    let committed = offsets::committed(client, &group.group_id)
        .await
        .map_err(wrapped)?
        .into_keys();
    Ok(committed
        .filter(|partition| is_source(group, &partition.topic))
        .collect())
}
