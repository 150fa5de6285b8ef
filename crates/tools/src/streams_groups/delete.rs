//! `kafka-streams-groups --delete` and `--delete-offsets`: delete groups with their internal topics, or committed
//! offsets.

use crate::exit::ToolExit;
use crate::group_offsets::delete::Outcomes;
use crate::group_offsets::{delete, error};
use crate::group_tool::{quoted, report_undeleted};
use crate::java_exceptions::{ILLEGAL_ARGUMENT, thrown};
use crate::options::Options;
use crate::streams_groups::{TOOL, committed_inputs, described, internal_topics, wrapped};
use crate::{failures, java_exceptions, java_order, print_line, style};
use ottla_client::client::Client;
use ottla_messages::list_groups_response::ListedGroup;
use ottla_types::ErrorCode;
use std::collections::BTreeSet;

/// Deletes the selected groups one by one. A failure is reported, but does not stop the others.
pub async fn groups(client: &mut Client, options: &Options) -> Result<(), ToolExit> {
    let selected = TOOL.distinct_selected_groups(client, options).await?;
    let listed = TOOL.groups(client).await?;
    let (mut deleted, mut failed) = (Vec::new(), Vec::new());
    for id in selected {
        match group(client, options, &id, &listed).await {
            Ok(topics) => deleted.push((id, topics)),
            Err(reason) => failed.push((id, reason)),
        }
    }
    let mut kept = Vec::new();
    for (id, topics) in &deleted {
        let mut refused = internal_topics::delete(client, topics).await;
        java_order::sort(&mut refused, topics.len(), |(topic, _)| topic);
        for (topic, _) in &refused {
            failures::report_openly(format_args!("Failed to delete internal topic: {topic}"));
        }
        kept.extend(
            refused
                .first()
                .map(|(_, failure)| (id, java_exceptions::exception(failure))),
        );
    }
    let names = quoted(deleted.iter().map(|(id, _)| id));
    if failed.is_empty() {
        print_line(format_args!(
            "Deletion of requested streams groups ({names}) was successful."
        ));
    } else {
        report_undeleted("streams", &failed);
        if !deleted.is_empty() {
            print_line(format_args!(
                "\nThese streams groups were deleted successfully: {names}."
            ));
        }
    }
    let with_topics: Vec<&String> = deleted
        .iter()
        .filter(|(_, topics)| !topics.is_empty())
        .map(|(id, _)| id)
        .collect();
    if !kept.is_empty() {
        if style::is_kafka() {
            print_line("Deletion of some associated internal topics failed:");
        }
        let bullet = style::decoration("* ");
        for (id, reason) in kept {
            failures::report_openly(format_args!(
                "{bullet}Internal topics of the streams group '{id}' could not be deleted due to: {reason}"
            ));
        }
    } else if !with_topics.is_empty() {
        let names = quoted(with_topics.into_iter());
        print_line(format_args!(
            "Deletion of associated internal topics of the streams groups ({names}) was successful."
        ));
    }
    Ok(())
}

/// Deletes one group, and returns the internal topics that are to go with it. The error is the reason to print.
async fn group(
    client: &mut Client,
    options: &Options,
    id: &str,
    listed: &[ListedGroup],
) -> Result<BTreeSet<String>, String> {
    // DeleteGroups would delete a group of any type.
    let Some(known) = listed.iter().find(|group| group.group_id == id) else {
        return Err(thrown(
            ILLEGAL_ARGUMENT,
            format_args!("Group '{id}' does not exist or is not a streams group."),
        ));
    };
    if known.group_state != "Empty" {
        let class = java_exceptions::class(ErrorCode::NonEmptyGroup);
        return Err(thrown(&class, format_args!("Streams group '{id}' is not EMPTY.")));
    }
    let mut topics = BTreeSet::new();
    // The topology is deleted with the group, so it is read first.
    if options.has("delete-all-internal-topics") {
        match described(client, id).await {
            Ok(group) => topics = internal_topics::of(&group),
            Err(failure) => failures::report_openly(error(format_args!(
                "Retrieving internal topics failed due to {}",
                java_exceptions::exception(&failure)
            ))),
        }
    }
    let deleted = delete::group(client, id).await;
    deleted
        .map(|()| topics)
        .map_err(|failure| java_exceptions::exception(&failure))
}

/// Deletes a group's committed offsets of input topics, and prints the result for each partition.
pub async fn offsets(client: &mut Client, options: &Options) -> Result<(), ToolExit> {
    let group = options.text("group")?.unwrap_or_default();
    let mut outcomes = Outcomes::new();
    let partitions = if options.has("all-input-topics") {
        let group = described(client, group).await.map_err(wrapped)?;
        committed_inputs(client, &group).await?.into_iter().collect()
    } else {
        delete::wanted(client, options, options.texts("input-topic"), &mut outcomes).await?
    };
    delete::offsets(client, group, &partitions, outcomes).await;
    Ok(())
}
