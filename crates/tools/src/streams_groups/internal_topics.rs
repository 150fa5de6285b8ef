//! Finds and deletes the repartition topics and changelog topics of a streams group.

use crate::group_offsets::error;
use crate::print_line;
use crate::streams_groups::{is_source, subtopologies};
use ottla_client::client::failure::ClientError;
use ottla_client::client::{Client, requests};
use ottla_messages::streams_group_describe_response::DescribedGroup;
use regex::Regex;
use std::collections::BTreeSet;

/// How the names end that Kafka Streams gives to internal topics.
const ENDINGS: &str = "-(changelog|repartition|subscription-(registration|response)-topic|\
                       KTABLE-FK-JOIN-SUBSCRIPTION-(REGISTRATION|RESPONSE)-[0-9]+-topic)$";

/// The internal topics that are safe to delete. A source topic may serve as a changelog, and is left out. So is a topic
/// whose name does not show that it belongs to the application; that is printed as an error.
pub fn of(group: &DescribedGroup) -> BTreeSet<String> {
    let id = &group.group_id;
    let endings = Regex::new(ENDINGS);
    let topics = subtopologies(group).flat_map(|subtopology| {
        let repartitioned = subtopology.repartition_source_topics.iter();
        repartitioned.chain(&subtopology.state_changelog_topics)
    });
    let mut internal = BTreeSet::new();
    for name in topics.map(|topic| &topic.name).filter(|name| !is_source(group, name)) {
        if name.starts_with(&format!("{id}-")) && endings.as_ref().is_ok_and(|endings| endings.is_match(name)) {
            internal.insert(name.to_string());
        } else {
            print_line(error(format_args!(
                "The internal topic '{name}' is not inferred as internal and thus will not be deleted with the group '{id}'."
            )));
        }
    }
    internal
}

/// Deletes topics with one request. Returns those that could not be deleted.
pub async fn delete(client: &mut Client, topics: &BTreeSet<String>) -> Vec<(String, ClientError)> {
    if topics.is_empty() {
        return Vec::new();
    }
    let answer = match client.admin(&requests::delete_topics(topics, 30_000)).await {
        Ok(answer) => answer,
        Err(failure) => return topics.iter().map(|topic| (topic.clone(), failure.clone())).collect(),
    };
    let failures = answer.responses.into_iter().filter_map(|topic| {
        let failure = ClientError::check(topic.error_code, topic.error_message.as_deref()).err()?;
        Some((topic.name.unwrap_or_default().into(), failure))
    });
    failures.collect()
}
