//! `kafka-reassign-partitions --generate`: proposes a reassignment.

use crate::java_exceptions::not_a_number;
use crate::options::Options;
use crate::print_line;
use crate::reassign_partitions::plan::{Assignment, Dirs};
use crate::reassign_partitions::{ReassignmentError, dirs, moves, plan};
use ottla_client::client::Client;
use ottla_client::client::partitions::TopicPartition;
use ottla_decisions::controller::{Random, UsableBroker, place};
use ottla_system as system;
use ottla_text::json::Json;
use ottla_types::NodeId;
use std::collections::BTreeMap;

/// Prints the current assignment of the topics in `text`, and a new one on the brokers in `--broker-list`. Nothing is
/// changed in the cluster.
pub async fn run(client: &mut Client, options: &Options, text: &str) -> Result<(), ReassignmentError> {
    let list = options.text("broker-list")?.unwrap_or_default();
    let number = |id: &str| id.parse().map_err(|_| not_a_number(id));
    let wanted: Vec<NodeId> = list
        .trim_end_matches(',')
        .split(',')
        .map(number)
        .collect::<Result<_, _>>()?;
    let duplicates = plan::duplicates(&wanted);
    if !duplicates.is_empty() {
        return Err(ReassignmentError::Error(format!(
            "Broker list contains duplicate entries: {duplicates:?}"
        )));
    }
    let topics = topics(text)?;
    let duplicates = plan::duplicates(&topics);
    if !duplicates.is_empty() {
        let duplicates = duplicates.join(", ");
        return Err(ReassignmentError::Error(format!(
            "List of topics to reassign contains duplicate entries: [{duplicates}]"
        )));
    }
    let current = moves::replicas(client, &topics.iter().map(String::as_str).collect()).await?;
    let dirs = dirs::current(client, &current).await?;
    let brokers = usable(client, &wanted, !options.has("disable-rack-aware")).await?;
    let proposed = propose(&current, &brokers)?;
    print_line(format_args!(
        "Current partition replica assignment\n{}\n",
        plan::written(&current, &dirs)
    ));
    let proposed = plan::written(&proposed, &Dirs::new());
    print_line(format_args!(
        "Proposed partition reassignment configuration\n{proposed}"
    ));
    Ok(())
}

/// Parses a file like `{"topics": [{"topic": "t"}], "version": 1}`.
fn topics(text: &str) -> Result<Vec<String>, ReassignmentError> {
    let json = Json::parse(text).ok_or_else(|| "The input string is not a valid JSON".to_owned())?;
    plan::check_version(&json)?;
    let entries = json.find("topics")?.map_or(Ok(&[][..]), Json::list)?;
    entries
        .iter()
        .map(|entry| Ok(entry.field("topic")?.as_text()?.to_owned()))
        .collect()
}

/// Returns those of the `wanted` brokers that the cluster lists, with their racks. With `with_racks`, either all of
/// them or none must have a rack.
async fn usable(
    client: &mut Client,
    wanted: &[NodeId],
    with_racks: bool,
) -> Result<Vec<UsableBroker>, ReassignmentError> {
    let cluster = client.cluster(false).await?;
    let brokers = cluster
        .brokers
        .into_iter()
        .filter(|broker| wanted.contains(&broker.broker_id));
    let brokers = brokers.map(|broker| UsableBroker {
        id: broker.broker_id,
        rack: broker.rack.filter(|_| with_racks),
        fenced: false,
    });
    let brokers: Vec<UsableBroker> = brokers.collect();
    let rackless = brokers.iter().filter(|broker| broker.rack.is_none()).count();
    if with_racks && rackless != 0 && rackless != brokers.len() {
        Err(ReassignmentError::Error("Not all brokers have rack information. Add --disable-rack-aware in command line to make replica assignment without \
    rack information.".to_owned()))
    } else {
        Ok(brokers)
    }
}

/// Proposes new replicas, placed as the controller places those of new topics. The result is random and ignores where
/// the replicas are now. Each topic keeps the replication factor of its first partition.
fn propose(current: &Assignment, brokers: &[UsableBroker]) -> Result<Assignment, ReassignmentError> {
    let mut seed = [0; 32];
    system::fill_random(&mut seed).map_err(|error| error.to_string())?;
    let mut random = Random::new(seed);
    let mut topics: BTreeMap<&str, Vec<&Vec<NodeId>>> = BTreeMap::new();
    for (partition, replicas) in current {
        topics.entry(&partition.topic).or_default().push(replicas);
    }
    let mut proposed = Assignment::new();
    for (topic, partitions) in topics {
        let factor = partitions.first().map_or(0, |replicas| replicas.len());
        let factor = i16::try_from(factor).unwrap_or(i16::MAX);
        let placed = place(
            partitions.len(),
            factor,
            brokers.to_vec(),
            &BTreeMap::new(),
            &mut random,
        )
        .map_err(|error| error.to_string())?;
        proposed.extend(
            placed
                .into_iter()
                .zip(0..)
                .map(|(replicas, index)| (TopicPartition::new(topic, index), replicas)),
        );
    }
    Ok(proposed)
}
