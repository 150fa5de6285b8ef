//! `kafka-delete-records`: deletes all records before the given offsets.
//!
//! This moves the log start offset of each partition forward (KIP-107). The result is printed for each partition. The
//! exit code is 1 if any partition has failed (KAFKA-21816).

use crate::exit::ToolExit;
use crate::options::Options;
use crate::usage::Effect::Destructive;
use crate::usage::{GENERAL, Usage, option, section, subject};
use crate::{admin, failures, java_exceptions, java_order, print_line, style, text_of};
use ottla_client::client::failure::ClientError;
use ottla_client::client::partitions::{TopicPartition, leader_of};
use ottla_client::client::responses::ByPartition;
use ottla_client::client::{BACKOFF, Client, requests};
use ottla_messages::Message;
use ottla_messages::delete_records_request::DeleteRecordsRequest;
use ottla_messages::delete_records_response::DeleteRecordsResponse;
use ottla_system::Instant;
use ottla_text::json::Json;
use ottla_types::{ErrorCode, NodeId};
use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use tokio::time::sleep;

#[rustfmt::skip]
pub const USAGE: Usage = Usage {
    name: "ottla delete-records",
    about: "Delete the records of partitions up to given offsets",
    subject: Some(subject("<FILE>", "--offset-json-file")),
    effect: Destructive,
    sections: &[
        section("Options", &[
            option("--offset-json-file <FILE>", "The partitions, each with the first offset to keep").required(),
        ]),
        GENERAL,
    ],
    notes: "\
The file looks like this. The offset -1 deletes all records up to the high watermark.
  {\"partitions\": [{\"topic\": \"orders\", \"partition\": 0, \"offset\": 42}]}",
    examples: &[
        ("Delete records up to the offsets in a file", "ottla delete-records offsets.json"),
        ("The same, with authentication",
         "ottla delete-records offsets.json --bootstrap-server localhost:9092 --command-config client.properties"),
    ],
    ..Usage::EMPTY
};

/// The offset before which to delete, for each partition.
type Offsets = BTreeMap<TopicPartition, i64>;
/// For each partition the new start of its log, or the reason why no records were deleted.
type Outcomes = Vec<(TopicPartition, Result<i64, ClientError>)>;

pub async fn run(arguments: Vec<String>) -> Result<(), ToolExit> {
    let options = Options::parse(&USAGE, &arguments)?;
    options.help_or_version()?;
    options.require(&["bootstrap-server", "offset-json-file"])?;
    let mut client = admin(&options).await?;
    let text = text_of(options.text("offset-json-file")?.unwrap_or_default())?;
    let wanted = read(&text).map_err(ToolExit::failed)?;
    print_line("Executing records delete operation");
    let mut outcomes = delete(&mut client, &wanted).await;
    print_line("Records delete operation completed:");
    outcomes.sort_by(|(one, _), (other, _)| one.cmp(other));
    let failed = outcomes.iter().filter(|(_, outcome)| outcome.is_err());
    let failed = Vec::from_iter(failed.map(|(partition, _)| partition.to_string()));
    for (partition, outcome) in outcomes {
        match outcome.map_err(|failure| java_exceptions::exception(&failure)) {
            Ok(start) => print_line(format_args!("partition: {partition}\tlow_watermark: {start}")),
            Err(reason) => failures::report_openly(style::wording(
                format_args!("partition: {partition}\terror: {reason}"),
                format_args!("Cannot delete the records of {partition}: {reason}"),
            )),
        }
    }
    if failed.is_empty() {
        return Ok(());
    }
    let failed = failed.join(", ");
    Err(ToolExit::summary(format!(
        "Failed to delete records for partitions [{failed}]"
    )))
}

/// Parses a file like `{"partitions": [{"topic": "t", "partition": 0, "offset": 5}], "version": 1}`. A partition may
/// occur only once.
fn read(text: &str) -> Result<Offsets, Box<dyn Error>> {
    let json = Json::parse(text).ok_or("The input string is not a valid JSON")?;
    let version = json.find("version")?.map_or(Ok(1), Json::as_int)?;
    if version != 1 {
        return Err(format!("Not supported version field value {version}").into());
    }
    let mut offsets = Offsets::new();
    let mut twice: Vec<TopicPartition> = Vec::new();
    for entry in json.find("partitions")?.ok_or("Missing partitions field")?.list()? {
        let topic = entry.field("topic")?.as_text()?;
        let partition = TopicPartition::new(topic, entry.field("partition")?.as_int()?);
        let offset = entry.field("offset")?.as_long()?;
        if offsets.insert(partition.clone(), offset).is_some() && !twice.contains(&partition) {
            twice.push(partition);
        }
    }
    java_order::sort_partitions(&mut twice, |partition| partition);
    let twice: Vec<String> = twice.iter().map(TopicPartition::to_string).collect();
    if twice.is_empty() {
        Ok(offsets)
    } else {
        Err(format!(
            "Offset json file contains duplicate topic partitions: {}",
            twice.join(",")
        )
        .into())
    }
}

/// Deletes records. Retries partitions whose leader is gone or has changed, until the client's time limit.
async fn delete(client: &mut Client, wanted: &Offsets) -> Outcomes {
    let until = Instant::now() + client.timeout();
    let mut wanted = wanted.clone();
    let mut outcomes = Outcomes::new();
    loop {
        let (moving, done): (Outcomes, Outcomes) = delete_once(client, &wanted).await.into_iter().partition(is_moving);
        outcomes.extend(done);
        if moving.is_empty() || Instant::now() + BACKOFF >= until {
            outcomes.extend(moving);
            return outcomes;
        }
        wanted.retain(|partition, _| moving.iter().any(|(other, _)| other == partition));
        sleep(BACKOFF).await;
    }
}

/// Whether the error may pass once the partition has a new leader, so that a retry makes sense.
fn is_moving((_, outcome): &(TopicPartition, Result<i64, ClientError>)) -> bool {
    let moving = [
        ErrorCode::LeaderNotAvailable,
        ErrorCode::NetworkException,
        ErrorCode::NotLeaderOrFollower,
    ];
    outcome.as_ref().is_err_and(|failure| moving.contains(&failure.code))
}

/// Looks up the leaders, and sends each of them one request for its partitions.
async fn delete_once(client: &mut Client, wanted: &Offsets) -> Outcomes {
    let topics: BTreeSet<&str> = wanted.keys().map(|partition| partition.topic.as_str()).collect();
    let mut outcomes = Outcomes::new();
    let mut by_leader: BTreeMap<NodeId, Vec<(&TopicPartition, i64)>> = BTreeMap::new();
    for topic in topics {
        // Ask for each topic separately, because a missing topic makes the whole request fail.
        let leaders = client.leaders(&BTreeSet::from([topic])).await;
        for (partition, offset) in wanted.iter().filter(|(partition, _)| partition.topic == topic) {
            match leader_of(partition, &leaders) {
                Ok(leader) => by_leader.entry(leader).or_default().push((partition, *offset)),
                Err(failure) => outcomes.push((partition.clone(), Err(failure))),
            }
        }
    }
    for (leader, partitions) in by_leader {
        let request = requests::delete_records(partitions.clone(), 30_000);
        let last = DeleteRecordsRequest::LAST_VERSION;
        match client.ask_leader(last, "deleteRecords", leader, &request).await {
            Ok(answer) => outcomes.extend(answered(answer)),
            Err(error) => outcomes.extend(partitions.iter().map(|&(name, _)| (name.clone(), Err(error.clone())))),
        }
    }
    outcomes
}

fn answered(answer: DeleteRecordsResponse) -> Outcomes {
    let outcomes = answer.by_partition().map(|(partition, result)| {
        let start = ClientError::check(result.error_code, None).map(|()| result.low_watermark);
        (partition, start)
    });
    outcomes.collect()
}
