//! `kafka-consumer-groups --reset-offsets`: changes the committed offsets of groups.
//!
//! For each group, `scope` selects the partitions and `target` computes their new offsets. They are committed only with
//! `--execute`; otherwise they are just printed. Groups with active members are refused, and so are streams groups.

use crate::consumer_groups::members::DescribeGroupError;
use crate::consumer_groups::{ended, failed, json, members, selected_groups, wrapped};
use crate::exit::ToolExit;
use crate::group_offsets::error;
use crate::group_offsets::reset::{NumberOptions, Offsets, check, exported, partitions_of, show, target};
use crate::java_exceptions::{EXECUTION, ILLEGAL_ARGUMENT, thrown};
use crate::options::Options;
use crate::output::Output;
use crate::{failures, java_order, output, print_line, progress, streams_groups, style};
use ottla_client::client::partitions::TopicPartition;
use ottla_client::client::{Client, offsets};
use ottla_types::ErrorCode;

pub async fn run(client: &mut Client, options: &Options, format: Output) -> Result<(), ToolExit> {
    let numbers = NumberOptions::read(options).map_err(ended)?;
    let mut reset: Vec<(String, Vec<(TopicPartition, i64)>)> = Vec::new();
    let mut groups = selected_groups(client, options).await?;
    groups.sort_unstable();
    groups.dedup();
    java_order::sort(&mut groups, java_order::DEFAULT_CAPACITY, |id| id);
    let count = groups.len();
    let mut errors = Vec::new();
    let mut has_streams_group = false;
    for (id, number) in groups.into_iter().zip(1..) {
        let step = |what: &str, partitions: usize| {
            progress::show(format_args!("Group {number} of {count}: {what} {partitions} offsets"));
        };
        let offsets = match reset_group(client, options, &id, numbers, step).await {
            Ok(Ok(offsets)) => offsets,
            // The groups before this one may have been changed, so they are printed first.
            Err(ended) if format == Output::Json && !reset.is_empty() => {
                errors.push(ended.into_text());
                break;
            }
            Err(ended) => return Err(ended),
            Ok(Err(rejection)) => {
                has_streams_group |= matches!(rejection, Rejection::StreamsGroup);
                let refusal = rejection.message(&id);
                match format {
                    Output::Text => failures::report_openly(refusal),
                    Output::Json => errors.push(refusal),
                }
                Offsets::new()
            }
        };
        let mut offsets: Vec<(TopicPartition, i64)> = offsets.into_iter().collect();
        java_order::sort_partitions(&mut offsets, |(partition, _)| partition);
        reset.push((id, offsets));
    }
    if format == Output::Json {
        let offsets = reset
            .iter()
            .flat_map(|(id, offsets)| offsets.iter().map(move |new| (id, new)));
        output::print(offsets.map(|(id, (partition, offset))| json::new_offset(id, partition, *offset)));
    } else if options.has("export") {
        print_line(exported(&reset, options.texts("group").len() == 1))
    } else {
        show(&reset)
    }
    if !errors.is_empty() {
        Err(ToolExit::failed(errors.join(&style::wording("", "\n"))))
    } else if has_streams_group {
        Err(ToolExit::with(1))
    } else {
        Ok(())
    }
}

/// Why a group cannot be reset.
enum Rejection {
    /// It has members, and is in this state.
    Active(String),
    /// Only `streams-groups` knows which offsets of a streams group may be changed (KAFKA-20454).
    StreamsGroup,
}

impl Rejection {
    fn message(&self, id: &str) -> String {
        error(match self {
            Rejection::Active(state) => format!(
                "Assignments can only be reset if the group '{id}' is inactive, but the current state is {state}."
            ),
            Rejection::StreamsGroup => {
                let tool = style::wording("kafka-streams-groups.sh", "`ottla streams-groups`");
                format!("Group '{id}' is a streams group. Use {tool} to reset its offsets.")
            }
        })
    }
}

/// Computes the new offsets of a group, and commits them with `--execute`. `step` shows the progress.
async fn reset_group(
    client: &mut Client,
    options: &Options,
    id: &str,
    numbers: NumberOptions,
    step: impl Fn(&str, usize),
) -> Result<Result<Offsets, Rejection>, ToolExit> {
    match state(client, id).await? {
        Some(state) if state != "Empty" && state != "Dead" => return Ok(Err(Rejection::Active(state))),
        None if streams_groups::exists(client, id).await.map_err(wrapped)? => return Ok(Err(Rejection::StreamsGroup)),
        // A group that does not exist yet can be reset, too. Committing its offsets creates it.
        _ => {}
    }
    let partitions = scope(client, options, id).await?;
    step("looking up", partitions.len());
    check(client, &partitions).await.map_err(ended)?;
    let offsets = target(client, options, id, partitions, numbers).await.map_err(ended)?;
    if options.has("execute") {
        step("committing", offsets.len());
        offsets::commit(client, id, &offsets)
            .await
            .map_err(|failure| failed(style::reason(&failure)))?;
    }
    Ok(Ok(offsets))
}

/// Returns the state of a group, or `None` if there is no consumer group with this id.
async fn state(client: &mut Client, id: &str) -> Result<Option<String>, ToolExit> {
    match members::describe(client, id).await {
        Ok(group) => Ok(Some(group.state)),
        Err(DescribeGroupError::Refused(failure)) if failure.code == ErrorCode::GroupIdNotFound => Ok(None),
        Err(DescribeGroupError::Refused(failure)) => Err(wrapped(failure)),
        Err(DescribeGroupError::NoConsumers(text)) => Err(failed(thrown(EXECUTION, thrown(ILLEGAL_ARGUMENT, text)))),
    }
}

/// Returns the partitions whose offsets are to be reset. `--all-topics` means those with a committed offset. `--topic`
/// names a whole topic, or some of its partitions. `--from-file` needs neither, because the file lists the partitions.
async fn scope(client: &mut Client, options: &Options, id: &str) -> Result<Vec<TopicPartition>, ToolExit> {
    if options.has("all-topics") {
        let committed = offsets::committed(client, id).await.map_err(wrapped)?;
        if committed.is_empty() && !options.has("all-groups") {
            failures::report_as_ottla(format_args!("Group {id} does not exist, or has no committed offsets."));
        }
        return Ok(committed.into_keys().collect());
    }
    if !options.has("topic") {
        return if options.has("from-file") {
            Ok(Vec::new())
        } else {
            Err(options.usage("One of the reset scopes should be defined: --all-topics, --topic."))
        };
    }
    partitions_of(client, options, options.texts("topic"))
        .await
        .map_err(ended)
}
