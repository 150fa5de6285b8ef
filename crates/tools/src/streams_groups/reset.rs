//! `kafka-streams-groups --reset-offsets`: changes the committed offsets of input topics, and may delete internal
//! topics, so that an application begins again without its state. Groups with members are refused.

use crate::exit::ToolExit;
use crate::group_offsets::reset::{NumberOptions, Offsets, check, exported, partitions_of, target};
use crate::group_offsets::{OffsetsError, error};
use crate::options::Options;
use crate::streams_groups::{TOOL, described, ended, failed, input_partitions, internal_topics, wrapped};
use crate::{java_exceptions, java_order, print_line};
use ottla_client::client::partitions::TopicPartition;
use ottla_client::client::{Client, offsets};
use ottla_messages::streams_group_describe_response::DescribedGroup;
use ottla_types::ErrorCode;

pub async fn run(client: &mut Client, options: &Options) -> Result<(), ToolExit> {
    let numbers = NumberOptions::read(options).map_err(|wrong| match wrong {
        OffsetsError::Failed(reason) => options.usage(reason),
        OffsetsError::Usage(ended) => ended,
    })?;
    let mut reset = Vec::new();
    for id in TOOL.distinct_selected_groups(client, options).await? {
        let offsets = match described(client, &id).await {
            Ok(group) if ["Empty", "Dead"].contains(&group.group_state.as_str()) => {
                let offsets = reset_group(client, options, &id, numbers).await?;
                delete_topics(client, options, &group).await;
                offsets
            }
            Ok(DescribedGroup { group_state, .. }) => {
                print_line(error(format_args!(
                    "Assignments can only be reset if the group '{id}' is inactive, but the current state is {group_state}."
                )));
                Offsets::new()
            }
            // The application has not run yet, or only with the classic protocol.
            Err(failure) if failure.code == ErrorCode::GroupIdNotFound => {
                reset_group(client, options, &id, numbers).await?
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
    Ok(())
}

/// Computes the new offsets, and commits them with `--execute`.
async fn reset_group(
    client: &mut Client,
    options: &Options,
    id: &str,
    numbers: NumberOptions,
) -> Result<Offsets, ToolExit> {
    let partitions = scope(client, options, id).await?;
    let offsets = target(client, options, id, partitions, numbers).await.map_err(ended)?;
    if options.has("execute") {
        offsets::commit(client, id, &offsets).await.map_err(failed)?;
    }
    Ok(offsets)
}

/// Returns the partitions whose offsets are to be reset. `--from-file` needs no scope, because the file lists them.
async fn scope(client: &mut Client, options: &Options, id: &str) -> Result<Vec<TopicPartition>, ToolExit> {
    if options.has("all-input-topics") {
        return input_partitions(client, id).await;
    }
    if !options.has("input-topic") {
        // Kafka's message names the options of `kafka-consumer-groups`.
        let missing = || options.usage("One of the reset scopes should be defined: --all-topics, --topic.");
        return options.has("from-file").then(Vec::new).ok_or_else(missing);
    }
    let partitions = partitions_of(client, options, options.texts("input-topic"))
        .await
        .map_err(ended)?;
    check(client, &partitions).await.map_err(ended)?;
    let committed = offsets::committed(client, id).await.map_err(wrapped)?;
    if partitions.iter().all(|partition| committed.contains_key(partition)) {
        return Ok(partitions);
    }
    print_line(error(format_args!(
        "One or more topics are not part of the group '{id}'."
    )));
    Ok(Vec::new())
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
    print_line(error(format_args!(
        "Deleting internal topics for group '{}' failed {why}",
        group.group_id
    )));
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
