//! Consumers that read during the faults, and the final read of everything.

use crate::client::Client;
use crate::cluster::losses;
use crate::history::History;
use crate::tier;
use crate::topics::Partition;
use ottla_messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use ottla_messages::fetch_response::{FetchResponse, PartitionData};
use ottla_messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};
use ottla_messages::list_offsets_response::ListOffsetsResponse;
use ottla_messages::writer::Records;
use ottla_records::batch::{Batch, batches};
use ottla_records::control::EndMarker;
use ottla_types::Uuid;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::sleep;

const READ_COMMITTED: i8 = 1;

const OUT_OF_RANGE: i16 = 1;
const EARLIEST: i64 = -2;

/// The partition that a consumer reads.
#[derive(Clone, Copy)]
pub struct Source {
    pub name: &'static str,
    /// Topic id, if set. With an id, the leader cannot confuse the topic with an older one of the same name.
    pub id: Option<Uuid>,
    pub index: i32,
}

impl From<Partition> for Source {
    fn from(partition: Partition) -> Source {
        Source {
            name: partition.topic.name,
            id: None,
            index: partition.index,
        }
    }
}

/// Fetches records from an offset on.
pub async fn fetch(client: &mut Client, source: &Source, offset: i64) -> io::Result<PartitionData> {
    let request = FetchRequest {
        isolation_level: READ_COMMITTED,
        max_wait_ms: 500,
        min_bytes: 1,
        topics: vec![FetchTopic {
            topic: source.name.into(),
            topic_id: source.id.unwrap_or(Uuid::ZERO),
            partitions: vec![FetchPartition {
                partition: source.index,
                fetch_offset: offset,
                // Sometimes smaller than the next batch.
                partition_max_bytes: 5_000,
                ..Default::default()
            }],
        }],
        ..Default::default()
    };
    let leader = client.leader(source.index).await;
    let version = if source.id.is_some() { 13 } else { 12 };
    let answer: io::Result<FetchResponse> = client.ask(leader, &request, version).await;
    let found = answer.and_then(|answer| {
        let topic = answer.responses.into_iter().next();
        let found = topic.and_then(|topic| topic.partitions.into_iter().next());
        found.ok_or_else(|| io::Error::other("an answer without the partition"))
    });
    if !matches!(&found, Ok(found) if found.error_code == 0) {
        client.forget_leaders();
        sleep(Duration::from_millis(100)).await;
    }
    found
}

/// First offset of a partition; repeats the request until the leader answers.
pub async fn earliest(client: &mut Client, partition: Partition) -> i64 {
    loop {
        let request = ListOffsetsRequest {
            replica_id: -1,
            topics: vec![ListOffsetsTopic {
                name: partition.topic.name.into(),
                partitions: vec![ListOffsetsPartition {
                    partition_index: partition.index,
                    timestamp: EARLIEST,
                    ..Default::default()
                }],
            }],
            ..Default::default()
        };
        let leader = client.leader(partition.index).await;
        let answer: io::Result<ListOffsetsResponse> = client.ask(leader, &request, 5).await;
        let found = answer
            .ok()
            .and_then(|answer| answer.topics.into_iter().next()?.partitions.into_iter().next());
        match found {
            Some(found) if found.error_code == 0 => return found.offset,
            _ => {
                client.forget_leaders();
                sleep(Duration::from_millis(100)).await;
            }
        }
    }
}

/// Returns the offsets and values of records that are neither aborted nor control records, and the offset after the
/// last batch.
fn records(partition: &str, data: &PartitionData, from: i64, history: &History) -> (Vec<(i64, String)>, i64) {
    let Some(Records::Bytes(bytes)) = &data.records else {
        return (Vec::new(), from);
    };
    let mut aborted: Vec<_> = data.aborted_transactions.iter().flatten().collect();
    aborted.sort_by_key(|transaction| transaction.first_offset);
    let mut aborted = aborted.into_iter().peekable();
    let mut open = BTreeSet::new();
    let mut found = Vec::new();
    let mut next = from;
    for batch in batches(bytes) {
        if !batch.is_intact() || history.has_flipped_offset(partition, &batch.header) {
            history.wrong_checksum(batch.header.base_offset);
            break;
        }
        if batch.header.last_offset() < next {
            let at = batch.header.base_offset;
            history.wrong(format_args!("a reader at {next} got the earlier batch at {at}"));
        }
        next = batch.header.next_offset();
        while let Some(begun) = aborted.next_if(|transaction| transaction.first_offset <= batch.header.last_offset()) {
            open.insert(begun.producer_id);
        }
        if let Some(marker) = EndMarker::read(&batch) {
            if !marker.commit {
                open.remove(&batch.header.producer_id);
            }
            continue;
        }
        if batch.header.is_transactional() && open.contains(&batch.header.producer_id) {
            continue;
        }
        found.extend(values_of(&batch));
    }
    found.retain(|(offset, _)| *offset >= from);
    (found, next)
}

/// The values of all records except control records, by offset.
pub fn values(records: &Option<Records>) -> BTreeMap<i64, String> {
    let Some(Records::Bytes(bytes)) = records else {
        return BTreeMap::new();
    };
    let of_clients = batches(bytes).filter(|batch| !batch.header.is_control());
    of_clients.flat_map(|batch| values_of(&batch)).collect()
}

fn values_of(batch: &Batch<'_>) -> Vec<(i64, String)> {
    let mut found = Vec::new();
    let read = batch.for_each_record(1 << 20, |record| {
        let value = record.value.unwrap_or_default();
        found.push((record.offset, String::from_utf8_lossy(value).into_owned()));
        true
    });
    let at = batch.header.base_offset;
    assert!(read.is_ok(), "a batch that cannot be read at {at}");
    found
}

/// Reads up to `end` like a consumer that fetches a batch again as long as its checksum is wrong.
pub async fn read_past_damage(partition: Partition, end: i64) {
    let mut client = Client::new("reader", partition.topic.name);
    let mut at = 0;
    while at < end {
        if let Ok(PartitionData {
            records: Some(Records::Bytes(bytes)),
            ..
        }) = fetch(&mut client, &partition.into(), at).await
        {
            let last = batches(&bytes).take_while(Batch::is_intact).last();
            at = last.map_or(at, |batch| batch.header.next_offset());
        }
    }
}

/// Reads a partition again and again from its beginning.
pub async fn keep_reading(partition: Partition, history: Arc<History>, stop: watch::Receiver<bool>) {
    let mut client = Client::new("reader", partition.topic.name);
    let mut at = 0;
    while !*stop.borrow() {
        let before = losses();
        let data = match fetch(&mut client, &partition.into(), at).await {
            Ok(data) => data,
            Err(error) => {
                history.note(format_args!("{partition}@{at} cannot be read now: {error}"));
                continue;
            }
        };
        if data.error_code != 0 {
            history.note(format_args!("{partition}@{at} cannot be read now: {}", data.error_code));
            if data.error_code == OUT_OF_RANGE {
                at = earliest(&mut client, partition).await;
            }
            continue;
        }
        if before != losses() {
            // A single node may have lost these records meanwhile.
            continue;
        }
        if tier::is_on() {
            history.judge_start(partition, data.log_start_offset);
        }
        let (found, next) = records(&partition.to_string(), &data, at, &history);
        for (offset, value) in found {
            history.read(partition, offset, &value);
        }
        at = if next == at { 0 } else { next };
        sleep(Duration::from_millis(300)).await;
    }
}

/// Reads a whole partition after all faults have ended.
pub async fn read_all(partition: Partition, history: &History) -> BTreeMap<i64, String> {
    let mut client = Client::new("judge", partition.topic.name);
    loop {
        let at = earliest(&mut client, partition).await;
        if at > 0 && history.must_begin_at_zero(partition) {
            history.wrong(format_args!(
                "{partition} begins at {at}, though nobody has deleted anything"
            ));
        }
        // Retention may remove records while they are read.
        if let Some(all) = read_from(&mut client, &partition.into(), at, history).await {
            return all;
        }
    }
}

/// Reads from an offset up to the end of the committed records. Returns `None` if an offset is no longer in the log.
pub async fn read_from(
    client: &mut Client,
    source: &Source,
    from: i64,
    history: &History,
) -> Option<BTreeMap<i64, String>> {
    let mut all = BTreeMap::new();
    let mut at = from;
    let Source { name, index, .. } = source;
    loop {
        match fetch(client, source, at).await {
            Ok(data) if data.error_code == 0 => {
                let (found, next) = records(&format!("{name}-{index}"), &data, at, history);
                all.extend(found);
                at = next;
                if data.high_watermark <= at {
                    return Some(all);
                }
                history.note(format_args!(
                    "{name}-{index}@{at}: stable up to {}, committed up to {}",
                    data.last_stable_offset, data.high_watermark
                ));
            }
            Ok(data) => {
                history.note(format_args!("{name}-{index}@{at} cannot be read: {}", data.error_code));
                if data.error_code == OUT_OF_RANGE {
                    return None;
                }
            }
            Err(error) => history.note(format_args!("{name}-{index}@{at} cannot be read: {error}")),
        }
    }
}
