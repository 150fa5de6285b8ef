//! Finds partitions that get far more records than the other partitions of their topic.
//!
//! The traffic is counted from the offsets at three points in the recent past, so this check does not have to wait. A
//! partition must be hot in all three periods, because a single burst of records often goes to one partition.

use crate::clients::ClientList;
use crate::cluster::{Cluster, Offsets, subject};
use crate::finding::Finding;
use crate::wording::{duration, list};
use ottla_client::client::partitions::{LATEST, TopicPartition};
use ottla_search::Piece;
use ottla_types::Offset;
use std::cmp::Reverse;
use std::collections::BTreeMap;

const PERIODS: i64 = 3;
/// A hot partition gets at least this many times the average of the others.
const MIN_RATIO: i64 = 8;
/// Less traffic does no harm, however uneven it is.
const MIN_RECORDS_PER_SECOND: i64 = 10;
/// Without keys, a producer fills whole batches for one partition before it moves on (KIP-794). That looks like skew
/// unless there were many batches of the default size.
const MIN_BYTES_WITHOUT_KEYS: usize = 8 * (16 << 10);
const MIN_RECORD_OVERHEAD: usize = 7;
const MAX_REPORTED: usize = 10;
const SAMPLE_BYTES: i32 = 64 << 10;
const MAX_DECOMPRESSED_BYTES: usize = 16 << 20;
const MAX_SAMPLED_RECORDS: usize = 1_000;
const MAX_KEY_BYTES: usize = 60;

/// The busiest partition of a topic during one period.
struct Skew<'a> {
    partition: &'a TopicPartition,
    records: i64,
    other_records: i64,
    other_partitions: i64,
}

/// The first records of a hot partition.
#[derive(Default)]
struct Sample {
    records: usize,
    bytes: usize,
    /// How many records have each key. Long keys are cut.
    keys: BTreeMap<Vec<u8>, usize>,
}

pub async fn check(cluster: &Cluster, clients: &ClientList) -> Vec<Finding> {
    let (now, period_ms) = (cluster.now(), cluster.grace_ms() / PERIODS);
    if period_ms == 0 {
        return Vec::new();
    }
    let mut topics = BTreeMap::<&str, Vec<&TopicPartition>>::new();
    for (partition, _) in cluster.leaders() {
        topics.entry(&partition.topic).or_default().push(partition);
    }
    // Groups and transactional ids are spread unevenly over the internal topics.
    topics.retain(|topic, partitions| partitions.len() > 1 && !topic.starts_with("__"));
    let ends = cluster.offsets(topics.values().flatten().copied(), LATEST).await;
    let mut starts = ends.clone();
    for period in 1..=PERIODS {
        let partitions = topics.values().flatten().copied();
        let earlier = cluster.offsets(partitions, now - period * period_ms).await;
        topics
            .retain(|_, partitions| Skew::of(partitions, &earlier, &starts).is_some_and(|skew| skew.is_hot(period_ms)));
        starts.extend(earlier);
    }
    let mut hot = Vec::from_iter(
        topics
            .values()
            .filter_map(|partitions| Skew::of(partitions, &starts, &ends)),
    );
    hot.retain(|skew| skew.is_hot(PERIODS * period_ms));
    hot.sort_by_key(|skew| Reverse(skew.records));
    let mut findings = Vec::new();
    for skew in hot.iter().take(MAX_REPORTED) {
        let sample = sample(cluster, skew.partition, starts[skew.partition])
            .await
            .unwrap_or_default();
        let bytes = skew.records as usize * sample.bytes / sample.records.max(1);
        if !sample.keys.is_empty() || bytes >= MIN_BYTES_WITHOUT_KEYS {
            findings.push(describe(cluster, skew, &sample, clients));
        }
    }
    findings
}

impl<'a> Skew<'a> {
    /// Returns `None` if the end of a partition is unknown. A partition without a start has had no records.
    fn of(partitions: &[&'a TopicPartition], starts: &Offsets, ends: &Offsets) -> Option<Skew<'a>> {
        let records = |partition| {
            let end = ends.get(partition)?;
            Some((starts.get(partition).map_or(0, |start| (end - start).max(0)), partition))
        };
        let counts: Vec<_> = partitions.iter().copied().map(records).collect::<Option<_>>()?;
        let (records, partition) = *counts.iter().max()?;
        Some(Skew {
            partition,
            records,
            other_records: counts.iter().map(|(records, _)| records).sum::<i64>() - records,
            other_partitions: counts.len() as i64 - 1,
        })
    }

    fn is_hot(&self, period_ms: i64) -> bool {
        self.records.saturating_mul(1000) >= MIN_RECORDS_PER_SECOND * period_ms
            && self.records >= self.other_records.saturating_mul(MIN_RATIO) / self.other_partitions
    }
}

async fn sample(cluster: &Cluster, partition: &TopicPartition, from: Offset) -> Option<Sample> {
    let leader = cluster.leader_of(partition)?;
    let mut client = cluster.client_of(leader)?;
    let piece = Piece::fetch(&mut client, leader, partition, from, SAMPLE_BYTES)
        .await
        .ok()?;
    let mut sample = Sample::default();
    for (batch, _) in piece.batches().filter(|(_, outcome)| outcome.is_some()) {
        if sample.records >= MAX_SAMPLED_RECORDS {
            break;
        }
        let read = batch.for_each_record(MAX_DECOMPRESSED_BYTES, |record| {
            if let Some(key) = record.key {
                *sample
                    .keys
                    .entry(key[..key.len().min(MAX_KEY_BYTES)].to_vec())
                    .or_default() += 1;
            }
            sample.records += 1;
            sample.bytes += record.value.map_or(0, <[u8]>::len) + MIN_RECORD_OVERHEAD;
            sample.records < MAX_SAMPLED_RECORDS
        });
        read.ok()?;
    }
    Some(sample)
}

fn describe(cluster: &Cluster, skew: &Skew<'_>, sample: &Sample, clients: &ClientList) -> Finding {
    let TopicPartition { topic, .. } = skew.partition;
    let mut evidence = format!(
        "It got {} of the topic's {} records in the last {}.",
        skew.records,
        skew.records + skew.other_records,
        duration(cluster.grace_ms())
    );
    let advice = match sample.keys.iter().max_by_key(|(_, records)| **records) {
        Some((key, records)) if 2 * records > sample.records => {
            let (key, percent) = (String::from_utf8_lossy(key), 100 * records / sample.records);
            evidence += &format!(" {percent} % of a sample have the key {key:?}.");
            "One consumer has to read all of them. Use a key with more distinct values; more partitions do not help."
        }
        _ => {
            "One consumer has to read all of them. Check the producer's partitioner, or whether it sets the partition."
        }
    };
    let writers = clients.names(|client| client.written_topics.iter().any(|written| written == topic));
    match &writers[..] {
        [] => {}
        [only] => evidence += &format!(" The topic is written by {only}."),
        [busiest, others @ ..] => {
            evidence += &format!(
                " The topic's busiest writer is {busiest}, followed by {}.",
                list(others, 2)
            );
        }
    }
    let command = cluster.command(&format!("get-offsets {}", subject("--topic", topic)));
    let finding = Finding::warning("hot partitions", advice, command);
    finding.affecting([skew.partition.to_string()]).with_evidence(evidence)
}
