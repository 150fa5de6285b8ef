//! The actions of `kafka-share-groups` that change something: `--delete`, `--reset-offsets` and `--delete-offsets`.

use crate::exit::ToolExit;
use crate::group_offsets::reset::{
    NumberOptions, Offsets, check, exported, from_file, partitions_of, show, target, to_current,
};
use crate::group_offsets::{OffsetsError, delete, error};
use crate::group_tool::{count, quoted, report_undeleted};
use crate::java_exceptions::{ILLEGAL_ARGUMENT, thrown};
use crate::options::Options;
use crate::share_groups::arguments::ADDED_SCENARIOS;
use crate::share_groups::{TOOL, described, failed, start_offsets};
use crate::table::widest;
use crate::{failures, java_exceptions, java_order, print_line, style};
use ottla_client::client::coordinators::CoordinatorKey;
use ottla_client::client::failure::ClientError;
use ottla_client::client::offsets::check_altered;
use ottla_client::client::partitions::TopicPartition;
use ottla_client::client::responses::ByPartition;
use ottla_client::client::{Client, requests};
use ottla_messages::alter_share_group_offsets_response::AlterShareGroupOffsetsResponse;
use ottla_messages::delete_share_group_offsets_request::{
    DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequestTopic,
};
use ottla_messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponse;
use ottla_messages::list_groups_response::ListedGroup;
use ottla_types::ErrorCode;
use std::collections::{BTreeMap, BTreeSet};

/// Deletes the selected groups one by one. A failure is printed, but does not stop the others.
pub async fn delete_groups(client: &mut Client, options: &Options) -> Result<(), ToolExit> {
    let listed = TOOL.groups(client).await?;
    let (mut deleted, mut undeleted) = (Vec::new(), Vec::new());
    for id in TOOL.distinct_selected_groups(client, options).await? {
        match delete_group(client, &id, &listed).await {
            Ok(()) => deleted.push(id),
            Err(reason) => undeleted.push((id, reason)),
        }
    }
    let names = quoted(deleted.iter());
    if undeleted.is_empty() {
        print_line(format_args!(
            "Deletion of requested share groups ({names}) was successful."
        ));
        return Ok(());
    }
    report_undeleted("share", &undeleted);
    if !deleted.is_empty() {
        print_line(format_args!("\nThese share groups were deleted successfully: {names}"));
    }
    Ok(())
}

/// The error is the reason to print.
async fn delete_group(client: &mut Client, id: &str, listed: &[ListedGroup]) -> Result<(), String> {
    // DeleteGroups would delete a group of any type.
    match listed.iter().find(|group| group.group_id == id) {
        None => Err(thrown(
            ILLEGAL_ARGUMENT,
            format_args!("Group '{id}' is not a share group."),
        )),
        Some(group) if group.group_state != "Empty" => {
            let class = java_exceptions::class(ErrorCode::NonEmptyGroup);
            Err(thrown(&class, format_args!("Share group '{id}' is not EMPTY.")))
        }
        Some(_) => delete::group(client, id)
            .await
            .map_err(|failure| java_exceptions::exception(&failure)),
    }
}

/// Computes new start offsets, and stores them with `--execute`. A group that does not exist yet is created.
pub async fn reset_offsets(client: &mut Client, options: &Options) -> Result<(), ToolExit> {
    let numbers = NumberOptions::read_to_offset(options).map_err(ended)?;
    let id = options.text("group")?.unwrap_or_default();
    match described(client, id).await {
        Ok(group) if group.group_state != "Empty" => {
            return Err(ToolExit::failed(format!("Share group '{id}' is not empty.")));
        }
        Err(failure) if failure.code != ErrorCode::GroupIdNotFound => {
            return Err(failure.into());
        }
        _ => {}
    }
    let partitions = if options.has("topic") {
        partitions_of(client, options, options.texts("topic"))
            .await
            .map_err(ended)?
    } else {
        start_offsets(client, id).await.map_err(refused)?.into_keys().collect()
    };
    check(client, &partitions).await.map_err(ended)?;
    let offsets = new_offsets(client, options, id, partitions, numbers).await?;
    if options.has("execute") {
        alter(client, id, &offsets).await.map_err(refused)?;
    }
    let mut offsets: Vec<(TopicPartition, i64)> = offsets.into_iter().collect();
    java_order::sort_partitions(&mut offsets, |(partition, _)| partition);
    let reset = [(id.to_owned(), offsets)];
    if options.has("export") {
        print_line(exported(&reset, true));
    } else if reset[0].1.is_empty() && count(options, &ADDED_SCENARIOS) > 0 {
        // Unlike Kafka 4.3, Kafka 4.4 prints no titles for an empty table.
        show(&[]);
    } else {
        show(&reset);
    }
    Ok(())
}

/// Computes the start offsets for the scenario that the options name.
async fn new_offsets(
    client: &mut Client,
    options: &Options,
    id: &str,
    partitions: Vec<TopicPartition>,
    numbers: NumberOptions,
) -> Result<Offsets, ToolExit> {
    if let Some(file) = options.text("from-file")? {
        let planned = from_file(client, options, id, file).await.map_err(ended)?;
        if planned.is_none() {
            failures::report_openly(error(format_args!("No reset plan for group {id} found.")));
        }
        Ok(planned.unwrap_or_default())
    } else if options.has("to-current") {
        let stored = start_offsets(client, id).await.map_err(refused)?;
        // The start offset is negative until a member has fetched from the partition.
        let current = |partition: &TopicPartition| Some(stored.get(partition)?.start_offset).filter(|at| *at >= 0);
        to_current(client, partitions, current).await.map_err(ended)
    } else {
        target(client, options, id, partitions, numbers).await.map_err(ended)
    }
}

fn ended(error: OffsetsError) -> ToolExit {
    error.into_exit(failed)
}

fn refused(failure: ClientError) -> ToolExit {
    failed(style::reason(&failure))
}

/// Stores start offsets. The error names the partitions that were refused.
async fn alter(client: &mut Client, id: &str, offsets: &Offsets) -> Result<(), ClientError> {
    let request = requests::alter_share_group_offsets(id, offsets);
    let code = |answer: &AlterShareGroupOffsetsResponse| answer.error_code;
    let answer = client.ask_coordinator_up_to(0, "alterShareGroupOffsets", CoordinatorKey::Group(id), &request, code);
    let answer = answer.await?;
    let mut codes: BTreeMap<TopicPartition, i16> = offsets.keys().map(|key| (key.clone(), answer.error_code)).collect();
    let own = answer
        .by_partition()
        .map(|(partition, result)| (partition, result.error_code));
    codes.extend(own.filter(|(_, code)| *code != 0));
    let mut refused: Vec<(TopicPartition, i16)> = codes.into_iter().filter(|(_, code)| *code != 0).collect();
    java_order::sort_partitions(&mut refused, |(partition, _)| partition);
    check_altered(&refused)
}

/// Deletes a group's state of whole topics, and prints the result for each.
pub async fn delete_offsets(client: &mut Client, options: &Options) -> Result<(), ToolExit> {
    let id = options.text("group")?.unwrap_or_default();
    let mut topics: BTreeSet<&str> = options.texts("topic").into_iter().collect();
    let answer = delete_topics(client, id, &topics).await;
    let outcome = |topic: &str| {
        let results = &answer.as_ref().map_err(ClientError::clone)?.responses;
        let result = results.iter().find(|result| result.topic_name == topic);
        let missing = || format!("Offset deletion result for topic \"{topic}\" was not included in the response");
        let result = result.ok_or_else(|| ClientError::new(ErrorCode::UnknownServerError, missing()))?;
        ClientError::check(result.error_code, result.error_message.as_deref())
    };
    if !style::is_kafka() {
        // The failures go to standard error instead of into the table.
        topics.retain(|topic| {
            let report = |failure: &ClientError| delete::report_undeleted_offsets(id, topic, &style::reason(failure));
            outcome(topic).inspect_err(report).is_ok()
        });
        if topics.is_empty() {
            return Ok(());
        }
    }
    if let Some(failure) = topics.iter().find_map(|topic| outcome(topic).err()) {
        match failure.code {
            ErrorCode::InvalidGroupId
            | ErrorCode::GroupIdNotFound
            | ErrorCode::GroupAuthorizationFailed
            | ErrorCode::NonEmptyGroup => print_line(error(&failure)),
            // The table shows these.
            ErrorCode::TopicAuthorizationFailed | ErrorCode::UnknownTopicOrPartition => {}
            _ => print_line(error(format_args!(
                "Encounter some unknown error: {}",
                java_exceptions::exception(&failure)
            ))),
        }
    }
    let width = widest(topics.iter().copied());
    let mut lines = format!("\n{:<width$} STATUS", "TOPIC");
    for topic in &topics {
        let status = outcome(topic).map_or_else(|failure| format!("Error: {failure}"), |()| "Successful".to_owned());
        lines += &format!("\n{topic:<width$} {status}");
    }
    print_line(lines);
    Ok(())
}

async fn delete_topics(
    client: &mut Client,
    id: &str,
    topics: &BTreeSet<&str>,
) -> Result<DeleteShareGroupOffsetsResponse, ClientError> {
    let topic = |name: &&str| DeleteShareGroupOffsetsRequestTopic {
        topic_name: (*name).into(),
    };
    let request = DeleteShareGroupOffsetsRequest {
        group_id: id.into(),
        topics: topics.iter().map(topic).collect(),
    };
    let code = |answer: &DeleteShareGroupOffsetsResponse| answer.error_code;
    let answer = client.ask_coordinator_up_to(0, "deleteShareGroupOffsets", CoordinatorKey::Group(id), &request, code);
    let answer = answer.await?;
    ClientError::check(answer.error_code, answer.error_message.as_deref())?;
    Ok(answer)
}
