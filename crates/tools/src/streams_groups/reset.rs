//! `kafka-streams-groups --reset-offsets`: changes the committed offsets of input topics, and may delete internal
//! topics, so that an application begins again without its state. Groups with members are refused.
//!
//! The group's topology decides which topics may be reset (KAFKA-21594). Before the first start of an application there
//! is no group, and any topic may be named. The exit code is 1 if a selected group gets no new offsets.

use crate::exit::ToolExit;
use crate::group_offsets::reset::{NumberOptions, Offsets, check, exported, partitions_of, target};
use crate::group_offsets::{OffsetsError, error};
use crate::options::Options;
use crate::streams_groups::{
    TOOL, committed_inputs, described, ended, failed, internal_topics, is_read, subtopologies, wrapped,
};
use crate::{consumer_groups, failures, java_exceptions, java_order, print_error, print_line, share_groups, style};
use ottla_client::client::failure::ClientError;
use ottla_client::client::partitions::TopicPartition;
use ottla_client::client::{Client, offsets};
use ottla_messages::streams_group_describe_response::DescribedGroup;
use ottla_types::ErrorCode;
use std::collections::BTreeSet;

pub async fn run(client: &mut Client, options: &Options) -> Result<(), ToolExit> {
    let numbers = NumberOptions::read(options).map_err(|wrong| match wrong {
        OffsetsError::Failed(reason) => options.usage(reason),
        OffsetsError::Usage(ended) => ended,
    })?;
    let mut reset = Vec::new();
    for id in TOOL.distinct_selected_groups(client, options).await? {
        let offsets = match described(client, &id).await {
            Ok(group) if ["Empty", "Dead"].contains(&group.group_state.as_str()) => {
                let offsets = reset_group(client, options, &id, Some(&group), numbers).await?;
                if !offsets.is_empty() {
                    delete_topics(client, options, &group).await;
                }
                offsets
            }
            Ok(DescribedGroup { group_state, .. }) => {
                failures::report_openly(error(format_args!(
                    "Assignments can only be reset if the group '{id}' is inactive, but the current state is {group_state}."
                )));
                Offsets::new()
            }
            Err(failure) if failure.code == ErrorCode::GroupIdNotFound => {
                if let Some(obstacle) = obstacle_without_group(client, options, &id, &failure).await? {
                    failures::report(obstacle);
                    Offsets::new()
                } else {
                    reset_group(client, options, &id, None, numbers).await?
                }
            }
            Err(failure) => return Err(wrapped(failure)),
        };
        let mut offsets: Vec<(TopicPartition, i64)> = offsets.into_iter().collect();
        java_order::sort_partitions(&mut offsets, |(partition, _)| partition);
        reset.push((id, offsets));
    }
    if options.has("export") {
        print_line(exported(&reset, options.texts("group").len() == 1));
    } else {
        show(&reset);
    }
    if reset.is_empty() || reset.iter().any(|(_, offsets)| offsets.is_empty()) {
        if !failures::any() {
            failures::report_as_ottla("There are no offsets to reset.");
        }
        return Err(ToolExit::with(1));
    }
    Ok(())
}

/// Returns why the offsets cannot be set for an id that no streams group has, or `None` if they can.
async fn obstacle_without_group(
    client: &mut Client,
    options: &Options,
    id: &str,
    not_found: &ClientError,
) -> Result<Option<String>, ToolExit> {
    if !options.has("group") {
        // The group was deleted after `--all-groups` had listed it.
        return Ok(Some(format!("Cannot reset offsets for group '{id}': {not_found}")));
    }
    let is_other_type = consumer_groups::exists(client, id).await.map_err(refused)?
        || share_groups::exists(client, id).await.map_err(refused)?;
    Ok(if is_other_type {
        Some(format!(
            "Group '{id}' is not a streams group. If you initialized offsets with --execute, start and stop the \
             application with group.protocol=streams before resetting again."
        ))
    } else if options.has("delete-internal-topic") || options.has("delete-all-internal-topics") {
        Some("Internal topics can only be deleted for an existing Streams group.".to_owned())
    } else if options.has("all-input-topics") {
        Some(format!(
            "Cannot select all input topics for group '{id}' before its first start."
        ))
    } else {
        None
    })
}

/// Computes the new offsets, and commits them with `--execute`. `group` is `None` before the application's first start.
async fn reset_group(
    client: &mut Client,
    options: &Options,
    id: &str,
    group: Option<&DescribedGroup>,
    numbers: NumberOptions,
) -> Result<Offsets, ToolExit> {
    // A file lists its own partitions, so it needs no scope.
    let needs_scope = options.has("input-topic") || !options.has("from-file");
    let partitions = match group {
        _ if !needs_scope => Vec::new(),
        _ if options.has("input-topic") => named_inputs(client, options, id, group).await?,
        Some(group) if options.has("all-input-topics") => all_inputs(client, options, group).await?,
        _ => return Err(options.usage("One of the reset scopes should be defined: --all-input-topics, --input-topic.")),
    };
    if needs_scope && partitions.is_empty() {
        return Ok(Offsets::new());
    }
    let offsets = target(client, options, id, partitions, numbers).await.map_err(ended)?;
    if options.has("execute") && !offsets.is_empty() {
        offsets::commit(client, id, &offsets).await.map_err(refused)?;
    }
    Ok(offsets)
}

/// Returns true if the new offsets are computed from the committed ones.
fn needs_committed_offsets(options: &Options) -> bool {
    options.has("shift-by") || options.has("to-current")
}

/// Returns the partitions that `--input-topic` selects. If there are none, the reason has been printed.
async fn named_inputs(
    client: &mut Client,
    options: &Options,
    id: &str,
    group: Option<&DescribedGroup>,
) -> Result<Vec<TopicPartition>, ToolExit> {
    let mut partitions = partitions_of(client, options, options.texts("input-topic"))
        .await
        .map_err(ended)?;
    check(client, &partitions).await.map_err(ended)?;
    if group.is_some_and(|group| partitions.iter().any(|partition| !is_read(group, &partition.topic))) {
        failures::report_openly(error(format_args!(
            "One or more topics are not part of the group '{id}'."
        )));
        return Ok(Vec::new());
    }
    if needs_committed_offsets(options) {
        let committed = offsets::committed(client, id).await.map_err(wrapped)?;
        for partition in partitions.extract_if(.., |partition| !committed.contains_key(partition)) {
            print_error(format_args!(
                "Skipping partition {partition} for group '{id}' because it has no current committed offset."
            ));
        }
    }
    Ok(partitions)
}

/// Returns the partitions that `--all-input-topics` selects. If there are none, the reason has been printed.
async fn all_inputs(
    client: &mut Client,
    options: &Options,
    group: &DescribedGroup,
) -> Result<Vec<TopicPartition>, ToolExit> {
    if needs_committed_offsets(options) {
        let partitions = committed_inputs(client, group).await?;
        if partitions.is_empty() {
            let action = if options.has("shift-by") {
                "shift"
            } else {
                "reset to current"
            };
            failures::report(format_args!(
                "Cannot {action} offsets for group '{}': no input partitions have a committed offset.",
                group.group_id
            ));
        }
        return Ok(partitions);
    }
    let topics = subtopologies(group).flat_map(|subtopology| &subtopology.source_topics);
    let topics: BTreeSet<&str> = topics.map(|topic| topic.as_str()).collect();
    let leaders = client.existing_leaders(&topics).await.map_err(refused)?;
    for topic in topics {
        if !leaders.contains_key(&TopicPartition::new(topic, 0)) {
            print_error(format_args!("Skipping input topic '{topic}' because it was not found."));
        }
    }
    Ok(leaders.into_keys().collect())
}

/// Deletes the internal topics that the options name. They are accepted only together with `--execute`.
async fn delete_topics(client: &mut Client, options: &Options, group: &DescribedGroup) {
    let topics = if options.has("delete-all-internal-topics") {
        internal_topics::of(group)
    } else {
        options
            .texts("delete-internal-topic")
            .into_iter()
            .map(str::to_owned)
            .collect()
    };
    let why = match internal_topics::delete(client, &topics).await.first() {
        None => return,
        Some((_, failure)) if failure.code == ErrorCode::UnknownTopicOrPartition => {
            "because the topics do not exist.".to_owned()
        }
        Some((_, failure)) => format!("due to {}", java_exceptions::exception(failure)),
    };
    failures::report_openly(error(format_args!(
        "Deleting internal topics for group '{}' failed {why}",
        group.group_id
    )));
}

fn refused(failure: ClientError) -> ToolExit {
    failed(style::reason(&failure))
}

fn show(reset: &[(String, Vec<(TopicPartition, i64)>)]) {
    let line = |[id, topic, index, offset]: [&str; 4]| format!("\n{id:<30} {topic:<30} {index:<10} {offset:<15}");
    let mut lines = String::new();
    if !reset.is_empty() {
        lines += &line(["GROUP", "TOPIC", "PARTITION", "NEW-OFFSET"]);
    }
    for (id, offsets) in reset {
        for (TopicPartition { topic, index }, offset) in offsets {
            lines += &line([id, topic, &index.to_string(), &offset.to_string()]);
        }
    }
    print_line(lines);
}
