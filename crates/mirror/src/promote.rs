//! Makes mirrored topics writable. Each step can be repeated.

use crate::Settings;
use crate::calls::{Append, ListOffset, TargetTopic, each};
use crate::configs::MIRROR_SOURCE;
use crate::groups::GroupState;
use crate::leaders::{Leaders, all_of};
use crate::partition::Phase;
use crate::run::{Mirror, Progress, copy_the_rest};
use crate::topics::{self, PROMOTING, Pair, Topic};
use ottla_client::client::BACKOFF;
use ottla_client::client::failure::ClientError;
use ottla_client::client::partitions::TopicPartition;
use ottla_system::Instant;
use ottla_types::{ErrorCode, Offset};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::sleep;

/// How long the source must stand still. That only catches busy producers; the user has to stop them all.
const QUIET: Duration = Duration::from_secs(3);

/// The ends of the source's partitions, and since when they are the same.
struct Seen {
    ends: BTreeMap<TopicPartition, Offset>,
    since: Instant,
    /// A partition that grew then.
    written: Option<TopicPartition>,
}

/// Copies until both clusters are equal, and returns the topics that can be promoted then. `report` gets what it waits
/// for.
pub async fn catch_up(mut mirror: Mirror, mut report: impl FnMut(Progress, &str)) -> Result<Vec<Topic>, ClientError> {
    let mut seen = Seen {
        ends: BTreeMap::new(),
        since: Instant::now(),
        written: None,
    };
    loop {
        let progress = mirror.step().await;
        check_stops(&mirror)?;
        let mut obstacle = find_obstacle(&mut mirror, &mut seen).await?;
        if obstacle.is_none() {
            // A commit or a new topic may have come with the last records, and a record with the last commit.
            mirror.follow_topics().await?;
            check_stops(&mirror)?;
            obstacle = copy_groups(&mut mirror)
                .await?
                .or(find_obstacle(&mut mirror, &mut seen).await?);
        }
        match obstacle {
            Some(obstacle) => report(progress, &obstacle),
            None => break,
        }
    }
    let targets = std::mem::take(&mut mirror.survey.pairs)
        .into_values()
        .filter_map(|pair| match pair {
            Pair::Mirrored { target, .. } | Pair::Promoting { target } => Some(target),
            _ => None,
        });
    Ok(targets.collect())
}

fn check_stops(mirror: &Mirror) -> Result<(), ClientError> {
    let is_stopped = |pair: &Pair| matches!(pair, Pair::Stopped(_));
    let partitions = mirror.shared.partitions();
    let topics = mirror
        .survey
        .pairs
        .iter()
        .filter(|(_, pair)| is_stopped(pair))
        .map(|(name, _)| name.clone());
    let partitions = partitions
        .iter()
        .filter(|(_, partition)| matches!(partition.copy.lock().phase, Phase::Stopped(_)));
    let stopped = topics.chain(partitions.map(|(name, _)| name.to_string())).next();
    match stopped
        .map(|name| format!("{name} has stopped."))
        .or(mirror.refusals.first().cloned())
    {
        None => Ok(()),
        Some(problem) => Err(ClientError::general(&format!(
            "Nothing was promoted. {problem} Leave it out with --exclude, or take what was copied with --force."
        ))),
    }
}

async fn find_obstacle(mirror: &mut Mirror, seen: &mut Seen) -> Result<Option<String>, ClientError> {
    let partitions = mirror.shared.partitions();
    let ends = all_of(
        mirror
            .source
            .ask(each(partitions.keys(), || ListOffset::HighWatermark))
            .await,
    )?;
    let stable = all_of(
        mirror
            .source
            .ask(each(partitions.keys(), || ListOffset::LastStable))
            .await,
    )?;
    if ends != seen.ends {
        let grown = ends
            .iter()
            .find(|(name, end)| seen.ends.get(name).is_some_and(|seen| seen != *end));
        let written = seen.written.take().filter(|name| seen.ends.get(name) != ends.get(name));
        *seen = Seen {
            written: written.or(grown.map(|(name, _)| name.clone())),
            ends,
            since: Instant::now(),
        };
    }
    let behind = partitions.iter().find(|(name, partition)| {
        let copy = partition.copy.lock();
        copy.phase != Phase::Copying || copy.copied.end != seen.ends[name] || copy.due_deletion().is_some()
    });
    let open = stable.iter().find(|(name, stable)| **stable < seen.ends[name]);
    let is_recent = seen.since.elapsed() < QUIET;
    let written = seen.written.as_ref().filter(|_| is_recent);
    Ok(written
        .map(|name| format!("producers still write to {name} in the source"))
        .or(behind.map(|(name, _)| format!("{name} is not copied completely")))
        .or(open.map(|(name, first)| format!("{name} has an open transaction from offset {first} on")))
        .or((!mirror.is_settled).then(|| "topics are being created or changed".into()))
        .or(is_recent.then(|| "the source must stand still for a moment".into())))
}

async fn copy_groups(mirror: &mut Mirror) -> Result<Option<String>, ClientError> {
    if mirror.survey.mirrored().next().is_none() {
        return Ok(None);
    }
    let (groups, mut failures) =
        copy_the_rest(&mirror.shared, &mut mirror.source.client, &mut mirror.target.client).await;
    for group in groups {
        let id = &group.id;
        match group.state {
            GroupState::InTransaction => return Ok(Some(format!("the group {id} has offsets in an open transaction"))),
            GroupState::Behind => mirror.shared.settings.messages.once(format!(
                "The group {id} has an offset beyond the end of its partition, and gets that end instead."
            )),
            GroupState::Failed(_) => failures.push(format!("Leave out the group {id} with --groups.")),
            GroupState::Moved { is_behind: true } => mirror.shared.settings.messages.once(format!(
                "The group {id} has members in the target, so its higher offsets in the source are not copied."
            )),
            GroupState::Active => mirror.shared.settings.messages.once(format!(
                "The group {id} still has members in the source. What it commits there from now on is not copied."
            )),
            _ => {}
        }
    }
    failures.first().map_or(Ok(None), |failure| {
        Err(ClientError::general(&format!("Nothing was promoted. {failure}")))
    })
}

/// The chosen topics of the target that are mirrors, for a promotion without the source.
pub async fn mirrors(target: &mut Leaders, settings: &Settings) -> Result<Vec<Topic>, ClientError> {
    let (_, topics) = topics::describe(&mut target.client, |name| settings.is_chosen(name)).await?;
    let mut topics: Vec<_> = topics.into_values().collect::<Result<_, _>>()?;
    topics.retain(|topic| topic.mirror_source().is_some());
    Ok(topics)
}

/// Shuts out all mirrors, aborts the transactions that they have left open, and lets producers in.
pub async fn promote(target: &mut Leaders, topics: &[Topic], settings: &Settings) -> Result<(), ClientError> {
    let closed = |topic: &Topic| {
        let source = topic.mirror_source().unwrap_or_default();
        Some(format!(
            "{PROMOTING}{}",
            source.strip_prefix(PROMOTING).unwrap_or(source)
        ))
    };
    let partitions = set_mirror_source(target, topics, closed).await?;
    let report = |partition: &TopicPartition, producer, first| {
        settings.messages.once(format!(
            "{partition}: aborting the transaction of the source's producer {producer} that began at offset {first}. \
             It may be committed in other partitions."
        ));
    };
    target.abort_open_transactions(&partitions, report).await?;
    set_mirror_source(target, topics, |_| None).await.map(drop)
}

/// Returns once the leaders of all partitions know the new value.
async fn set_mirror_source(
    target: &mut Leaders,
    topics: &[Topic],
    value: impl Fn(&Topic) -> Option<String>,
) -> Result<BTreeMap<TopicPartition, TargetTopic>, ClientError> {
    let changes = topics
        .iter()
        .map(|topic| (topic.name.clone(), [(MIRROR_SOURCE.into(), value(topic))].into()));
    for (topic, outcome) in topics::alter_configs(&mut target.client, &changes.collect()).await? {
        outcome.map_err(|failure| ClientError::new(failure.code, format!("{topic}: {failure}")))?;
    }
    let mut partitions = BTreeMap::new();
    for topic in topics {
        let changed = TargetTopic {
            id: topic.id,
            mirror_source: value(topic).map(Into::into),
        };
        partitions.extend(topic.partitions().map(|partition| (partition, changed.clone())));
    }
    let until = Instant::now() + target.client.timeout();
    loop {
        let calls = partitions.iter().map(|(partition, topic)| {
            (
                partition.clone(),
                Append {
                    topic: topic.clone(),
                    records: None,
                },
            )
        });
        match all_of(target.ask(calls.collect()).await) {
            Err(failure) if failure.code == ErrorCode::PolicyViolation && Instant::now() < until => {
                sleep(BACKOFF).await
            }
            result => return result.map(|_| partitions),
        }
    }
}
