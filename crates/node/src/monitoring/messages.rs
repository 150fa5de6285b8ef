//! Messages of a topic for the web page: the newest, the oldest, or those from an offset on.
//!
//! Up to `count` offsets are read from each partition with ordinary Fetch requests, and the results are merged by
//! timestamp. Transaction markers are left out, but records of aborted transactions are shown.

use crate::monitoring::cluster::offsets;
use ottla_base::json::Json;
use ottla_base::record::{Record, batches};
use ottla_base::types::{Offset, PartitionId, Timestamp};
use ottla_remote::client::failure::Failure;
use ottla_remote::client::partitions::TopicPartition;
use ottla_remote::client::{Client, To};
use ottla_schema::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use ottla_schema::fetch_response::FetchResponse;
use ottla_schema::writer::Records;
use std::collections::{BTreeMap, BTreeSet};

/// Last version of Fetch that uses topic names instead of ids.
const WITH_NAMES: i16 = 12;
/// Maximum number of messages on the page. More would be too many to read.
pub const MOST: usize = 500;
/// Maximum length of a key or value on the page, in bytes.
const LONGEST: usize = 16 << 10;
/// Maximum length of the name or value of a header, in bytes.
const LONGEST_IN_HEADER: usize = 1 << 10;
/// Maximum number of headers on the page. A record may have millions.
const MOST_HEADERS: usize = 32;
/// Maximum decompressed size of a batch.
const LARGEST_BATCH: usize = 16 << 20;
/// Maximum number of bytes that one request reads from a partition.
const PIECE: i32 = 256 << 10;
/// Maximum number of requests for one partition.
const ROUNDS: usize = 16;

/// Where to begin in each partition.
#[derive(Clone, Copy)]
pub enum From {
    Newest,
    Oldest,
    Offset(Offset),
}

/// The messages that the user wants to see: at most `count`, from one partition or from all.
pub struct MessageQuery<'a> {
    pub topic: &'a str,
    pub partition: Option<i32>,
    pub from: From,
    pub count: usize,
}

/// A message as JSON, with its timestamp, partition and offset as the sort key.
struct Shown {
    timestamp: Timestamp,
    partition: PartitionId,
    offset: Offset,
    json: Json,
}

/// Reads the messages as a JSON list. Partitions without a leader are skipped.
pub async fn read(client: &mut Client, wanted: &MessageQuery<'_>) -> Result<Json, Failure> {
    let leaders = client.leaders(&BTreeSet::from([wanted.topic])).await?;
    let is_wanted = |partition: &TopicPartition| wanted.partition.is_none_or(|index| index == partition.index);
    let led = leaders.into_iter().filter(|(partition, _)| is_wanted(partition));
    let led: BTreeMap<TopicPartition, i32> = led
        .filter_map(|(partition, leader)| Some((partition, leader?)))
        .collect();
    let ends = offsets(client, led.keys().cloned().collect()).await?;
    let mut messages: Vec<Shown> = Vec::new();
    for (partition, (start, end)) in ends {
        let count = wanted.count as Offset;
        let from = match wanted.from {
            From::Newest => (end - count).max(start),
            From::Oldest => start,
            From::Offset(offset) => offset.clamp(start, end),
        };
        let Some(leader) = led.get(&partition) else { continue };
        let span = Span {
            partition: partition.index,
            from,
            to: end.min(from.saturating_add(count)),
        };
        messages.extend(of_partition(client, wanted.topic, *leader, span).await?);
        sort(&mut messages, wanted.from);
        messages.truncate(wanted.count);
    }
    Ok(Json::List(messages.into_iter().map(|message| message.json).collect()))
}

/// Sorts messages by time. The newest come first for `From::Newest`, else the oldest.
fn sort(messages: &mut [Shown], from: From) {
    messages.sort_by_key(|message| (message.timestamp, message.partition, message.offset));
    if let From::Newest = from {
        messages.reverse();
    }
}

/// A range of offsets in a partition. `to` is not included.
struct Span {
    partition: i32,
    from: Offset,
    to: Offset,
}

/// Fetches a range of offsets from the partition's leader. The result may be incomplete if `ROUNDS` requests do not
/// suffice.
async fn of_partition(client: &mut Client, topic: &str, leader: i32, span: Span) -> Result<Vec<Shown>, Failure> {
    let (mut next, mut messages) = (span.from, Vec::new());
    for _ in 0..ROUNDS {
        if next >= span.to {
            break;
        }
        let request = fetch(topic, span.partition, next);
        let answer: FetchResponse = client
            .ask_up_to(WITH_NAMES, "fetch", To::Node(leader), &request)
            .await?;
        Failure::check(answer.error_code, None)?;
        let before = next;
        for partition in answer.responses.into_iter().flat_map(|topic| topic.partitions) {
            Failure::check(partition.error_code, None)?;
            let Some(Records::Bytes(records)) = partition.records else {
                continue;
            };
            for batch in batches(&records) {
                // Skip unreadable records, so that the page shows the others.
                let _ = batch.for_each_record(LARGEST_BATCH, |record| {
                    if !batch.header.is_control() && (next..span.to).contains(&record.offset) {
                        messages.push(Shown {
                            timestamp: record.timestamp,
                            partition: span.partition,
                            offset: record.offset,
                            json: shown(span.partition, &record),
                        });
                    }
                    record.offset < span.to
                });
                next = next.max(batch.header.next_offset());
            }
        }
        if next == before {
            break;
        }
    }
    Ok(messages)
}

/// A request for one piece of a partition, which the leader answers without waiting.
fn fetch(topic: &str, partition: i32, from: Offset) -> FetchRequest {
    FetchRequest {
        max_wait_ms: 0,
        min_bytes: 0,
        max_bytes: PIECE,
        topics: vec![FetchTopic {
            topic: topic.into(),
            partitions: vec![FetchPartition {
                partition,
                fetch_offset: from,
                partition_max_bytes: PIECE,
                ..FetchPartition::default()
            }],
            ..FetchTopic::default()
        }],
        ..FetchRequest::default()
    }
}

/// One record as JSON. Long keys and values are cut off, and `size` has the full length of the value.
fn shown(partition: i32, record: &Record<'_>) -> Json {
    let header = |(name, value)| {
        let part = |bytes| text(bytes, LONGEST_IN_HEADER);
        Json::List(vec![part(Some(name)), part(value)])
    };
    let mut headers: Vec<Json> = record.headers().take(MOST_HEADERS + 1).map(header).collect();
    if let Some(rest) = headers.get_mut(MOST_HEADERS) {
        *rest = Json::List(vec![Json::text("\u{2026}"), Json::text("and more")]);
    }
    Json::of([
        ("partition", Json::number(partition)),
        ("offset", Json::number(record.offset)),
        ("time", Json::number(record.timestamp)),
        ("key", text(record.key, LONGEST)),
        ("value", text(record.value, LONGEST)),
        ("size", Json::number(record.value.map_or(0, <[u8]>::len))),
        ("headers", Json::List(headers)),
    ])
}

/// Shows a key or value as text, or in hexadecimal if it is not UTF-8.
fn text(bytes: Option<&[u8]>, longest: usize) -> Json {
    let Some(bytes) = bytes else { return Json::Null };
    let shown = bytes.get(..longest).unwrap_or(bytes);
    match std::str::from_utf8(shown) {
        Ok(text) => Json::text(text),
        // The length limit has cut a character in half.
        Err(error) if error.error_len().is_none() && shown.len() < bytes.len() => {
            Json::text(String::from_utf8_lossy(shown).trim_end_matches('\u{fffd}'))
        }
        Err(_) => {
            let digits = shown.iter().take(longest / 8).map(|byte| format!("{byte:02x}"));
            Json::text(format!("0x{}", digits.collect::<String>()))
        }
    }
}
