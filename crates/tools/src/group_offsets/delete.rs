//! `--delete` and `--delete-offsets`: deletes a group, or some of its committed offsets.

use crate::exit::ToolExit;
use crate::group_offsets::error;
use crate::group_offsets::reset::named_partitions;
use crate::options::Options;
use crate::table::widest;
use crate::{failures, java_exceptions, print_line, style};
use ottla_client::client::Client;
use ottla_client::client::coordinators::CoordinatorKey;
use ottla_client::client::failure::ClientError;
use ottla_client::client::partitions::{TopicPartition, indexes_by_topic};
use ottla_messages::Message;
use ottla_messages::delete_groups_request::DeleteGroupsRequest;
use ottla_messages::offset_delete_request::{
    OffsetDeleteRequest, OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use ottla_types::ErrorCode;
use std::collections::{BTreeMap, BTreeSet};

/// Sends DeleteGroups to the group's coordinator.
pub async fn group(client: &mut Client, id: &str) -> Result<(), ClientError> {
    let request = DeleteGroupsRequest {
        groups_names: vec![id.into()],
    };
    let of = CoordinatorKey::Group(id);
    let answer = client.ask_coordinator("deleteConsumerGroups", of, &request).await?;
    ClientError::check(answer.first_error().unwrap_or(0), None)
}

/// Result for each partition. If a topic cannot be looked up, its partition is `None`.
pub type Outcomes = BTreeMap<(String, Option<i32>), Result<(), ClientError>>;

/// Deletes a group's committed offsets, and prints the result for each partition, together with the earlier `outcomes`.
pub async fn offsets(client: &mut Client, group: &str, partitions: &BTreeSet<TopicPartition>, mut outcomes: Outcomes) {
    let refused = delete_offsets(client, group, partitions, &mut outcomes).await;
    if !style::is_kafka() && (refused.is_some() || outcomes.values().any(Result::is_err)) {
        return report_failures(group, refused, outcomes);
    }
    // The first line sums up the first error. The table below it has the result for each partition.
    print_line(match refused.map(|failure| failure.code) {
        None => format!("Request succeeded for deleting offsets from group {group}."),
        Some(
            code @ (ErrorCode::InvalidGroupId
            | ErrorCode::GroupIdNotFound
            | ErrorCode::GroupAuthorizationFailed
            | ErrorCode::NonEmptyGroup),
        ) => error(code.text()),
        Some(
            ErrorCode::GroupSubscribedToTopic
            | ErrorCode::TopicAuthorizationFailed
            | ErrorCode::UnknownTopicOrPartition,
        ) => error("Encountered some partition-level error, see the follow-up details."),
        Some(code) => error(format_args!("Encountered some unknown error: {}", code.name())),
    });
    show(&outcomes);
}

/// Reports each reason once with its partitions, and leaves only the deleted offsets in the table.
fn report_failures(group: &str, refused: Option<ClientError>, mut outcomes: Outcomes) {
    let mut by_reason: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for ((topic, index), outcome) in &outcomes {
        if let Err(failure) = outcome {
            let name = index.map_or_else(|| topic.clone(), |index| format!("{topic}-{index}"));
            by_reason.entry(style::reason(failure)).or_default().push(name);
        }
    }
    if let Some(failure) = refused
        && by_reason.is_empty()
    {
        by_reason.insert(style::reason(&failure), vec!["any partition".to_owned()]);
    }
    for (reason, names) in by_reason {
        report_undeleted_offsets(group, &names.join(", "), &reason);
    }
    outcomes.retain(|_, outcome| outcome.is_ok());
    if !outcomes.is_empty() {
        show(&outcomes);
    }
}

pub fn report_undeleted_offsets(group: &str, partitions: &str, reason: &str) {
    failures::report_as_ottla(format_args!(
        "Cannot delete the offsets of group '{group}' for {partitions}: {reason}"
    ));
}

fn show(outcomes: &Outcomes) {
    let width = widest(outcomes.keys().map(|(topic, _)| topic.as_str()));
    let line = |topic: &str, partition: &str, status: &str| format!("\n{topic:<width$} {partition:<10} {status:<15}");
    let mut lines = line("TOPIC", "PARTITION", "STATUS");
    let mut sorted: Vec<_> = outcomes.iter().collect();
    // Topic and number are sorted as one text, so partition 10 comes before partition 2.
    sorted.sort_by_key(|((topic, index), _)| format!("{topic}{}", index.unwrap_or(-1)));
    for ((topic, index), outcome) in sorted {
        let index = index.map_or_else(|| "-".to_owned(), |index| index.to_string());
        lines += &match outcome {
            Ok(()) => line(topic, &index, "Successful"),
            Err(failure) => line(
                topic,
                &index,
                &format!("Error: {}", java_exceptions::exception(failure)),
            ),
        };
    }
    print_line(lines);
}

/// Returns the partitions that the arguments name. A topic without partition numbers stands for all of its partitions.
/// Topics that cannot be looked up are added to `outcomes` as failures.
pub async fn wanted(
    client: &mut Client,
    options: &Options,
    topics: Vec<&str>,
    outcomes: &mut Outcomes,
) -> Result<BTreeSet<TopicPartition>, ToolExit> {
    let mut partitions = BTreeSet::new();
    for topic in topics {
        if topic.contains(':') {
            partitions.extend(named_partitions(options, topic)?);
            continue;
        }
        match client.leaders(&BTreeSet::from([topic])).await {
            Ok(leaders) => partitions.extend(leaders.into_keys()),
            Err(failure) => {
                outcomes.insert((topic.to_owned(), None), Err(failure));
            }
        }
    }
    Ok(partitions)
}

/// Deletes committed offsets and stores the result for each partition. Returns the first failure.
async fn delete_offsets(
    client: &mut Client,
    group: &str,
    partitions: &BTreeSet<TopicPartition>,
    outcomes: &mut Outcomes,
) -> Option<ClientError> {
    let partition = |partition_index| OffsetDeleteRequestPartition { partition_index };
    let topics = indexes_by_topic(partitions).map(|(name, indexes)| OffsetDeleteRequestTopic {
        name,
        partitions: indexes.into_iter().map(partition).collect(),
    });
    let request = OffsetDeleteRequest {
        group_id: group.into(),
        topics: topics.collect(),
    };
    let of = CoordinatorKey::Group(group);
    let answer = client.ask_coordinator("offsetDelete", of, &request).await;
    // An error for the whole group counts as the result of every partition.
    let answer = answer.and_then(|answer| ClientError::check(answer.error_code, None).map(|()| answer));
    let key = |topic: &str, index| (topic.to_owned(), Some(index));
    match answer {
        Err(failure) => {
            for TopicPartition { topic, index } in partitions {
                outcomes.insert(key(topic, *index), Err(failure.clone()));
            }
            Some(failure)
        }
        Ok(answer) => {
            let mut first = None;
            for topic in &answer.topics {
                for partition in &topic.partitions {
                    let outcome = ClientError::check(partition.error_code, None);
                    first = first.or(outcome.clone().err());
                    outcomes.insert(key(&topic.name, partition.partition_index), outcome);
                }
            }
            first
        }
    }
}
