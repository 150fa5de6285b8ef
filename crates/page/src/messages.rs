//! Messages of a topic, a page at a time.
//!
//! Each partition has a range of offsets. A page is read from the start of these ranges, or from their end, and the
//! partitions are merged by timestamp. The response says which offsets it covers, so that the next request can continue
//! there: with older messages, with newer ones, or as a live tail.
//!
//! Transaction markers are left out, and records of aborted transactions are marked.

use crate::Answer;
use crate::cluster::{Cluster, leaders_of};
use crate::http::Request;
use crate::message::Message;
use crate::schemas::Schemas;
use ottla_client::client::failure::ClientError;
use ottla_client::client::partitions::{EARLIEST, LATEST, TopicPartition};
use ottla_messages::metadata_response::MetadataResponseTopic;
use ottla_search::{Decoder, Found, Piece};
use ottla_types::{NodeId, Offset, PartitionId, Timestamp};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// Maximum number of messages on the page. More would be too many to read.
pub const MAX_MESSAGES: usize = 500;
/// A page ends once its keys, values and headers have this many bytes. A few compressed batches could otherwise become
/// hundreds of megabytes.
pub const MAX_BYTES: usize = 1 << 20;
/// Maximum decompressed size of a batch.
pub const MAX_BATCH_BYTES: usize = 16 << 20;
/// Maximum number of bytes that one request reads from a partition.
const PIECE: i32 = 256 << 10;
/// Maximum number of requests for one range of offsets.
const ROUNDS: usize = 16;
/// Maximum number of attempts to find the newest messages of one partition.
const WINDOWS: usize = 24;

/// The messages that the viewer wants, from the query string.
struct Query<'a> {
    topic: &'a str,
    partition: Option<PartitionId>,
    count: usize,
    /// Whether to read from the end of the ranges, newest first. This is the default; `order=oldest` is the opposite.
    newest_first: bool,
    /// The ranges start at this `offset`, or at this `time`.
    offset: Option<Offset>,
    time: Option<Timestamp>,
    /// Starts and ends of the ranges of single partitions, written `PARTITION:OFFSET,PARTITION:OFFSET`.
    starts: BTreeMap<PartitionId, Offset>,
    ends: BTreeMap<PartitionId, Offset>,
}

impl Query<'_> {
    fn of(request: &Request) -> Query<'_> {
        let number = |name: &str| request.value(name).and_then(|text| text.parse::<i64>().ok());
        let positions = |name: &str| {
            let pairs = request.value(name).unwrap_or_default().split(',');
            let pairs = pairs.filter_map(|pair| pair.split_once(':'));
            let pairs = pairs.filter_map(|(partition, offset)| Some((partition.parse().ok()?, offset.parse().ok()?)));
            pairs.collect()
        };
        Query {
            topic: request.value("topic").unwrap_or_default(),
            partition: number("partition").and_then(|partition| partition.try_into().ok()),
            count: number("count").map_or(50, |count| count.clamp(1, MAX_MESSAGES as i64) as usize),
            newest_first: request.value("order") != Some("oldest"),
            offset: number("offset"),
            time: number("time").map(|time| time.max(0)),
            starts: positions("starts"),
            ends: positions("ends"),
        }
    }
}

#[derive(Serialize)]
struct MessagePage {
    messages: Vec<Message>,
    /// The start and the end of the offsets that need not be read again.
    covered: BTreeMap<PartitionId, [Offset; 2]>,
    /// Whether the ranges go on after this page.
    more: bool,
    /// The partitions with messages that could not be read.
    incomplete: BTreeSet<PartitionId>,
    /// The topic id.
    id: String,
}

/// The length of a full page, if these messages fill one.
fn full_page(messages: &[Message], count: usize) -> Option<usize> {
    let mut bytes = 0;
    (1..).zip(messages).find_map(|(length, message)| {
        bytes += message.bytes;
        (length >= count || bytes >= MAX_BYTES).then_some(length)
    })
}

/// One page of messages.
pub async fn read(cluster: &mut Cluster, request: &Request, schemas: Option<Schemas>) -> Answer {
    let query = Query::of(request);
    let topic = cluster.topic(query.topic).await?;
    let ranges = ranges(cluster, &topic, &query).await?;
    let all = topic.partitions.iter().map(|partition| partition.partition_index);
    let mut incomplete: BTreeSet<_> = all
        .filter(|index| query.partition.is_none_or(|only| only == *index))
        .collect();
    let mut page = Vec::new();
    let mut covered = BTreeMap::new();
    for (partition, leader, range) in &ranges {
        let mut source = Source {
            cluster,
            partition,
            leader: *leader,
            is_complete: true,
            has_schemas: schemas.is_some(),
        };
        let (messages, read) = source.read_for(&page, range, &query).await?;
        if source.is_complete {
            incomplete.remove(&partition.index);
        }
        covered.insert(partition.index, read);
        page = merge(page, messages, query.newest_first);
        // Messages that do not fit are left for the next page.
        for left in page.drain(full_page(&page, query.count).unwrap_or(page.len())..) {
            match covered.get_mut(&left.partition) {
                Some(read) if query.newest_first => read.start = read.start.max(left.offset.saturating_add(1)),
                Some(read) => read.end = read.end.min(left.offset),
                None => {}
            }
        }
    }
    let mut decoder = Decoder::new(schemas.as_ref());
    for message in &mut page {
        message.decode(&mut decoder).await;
    }
    let more = ranges
        .iter()
        .any(|(partition, _, range)| covered.get(&partition.index) != Some(range));
    let covered = covered
        .into_iter()
        .map(|(partition, read)| (partition, [read.start, read.end]));
    cluster.answer(MessagePage {
        messages: page,
        covered: covered.collect(),
        more,
        incomplete,
        id: topic.topic_id.to_string(),
    })
}

/// The leader and the wanted offsets of each partition. Partitions that are not available are left out.
async fn ranges(
    cluster: &mut Cluster,
    topic: &MetadataResponseTopic,
    query: &Query<'_>,
) -> Result<Vec<(TopicPartition, NodeId, Range<Offset>)>, ClientError> {
    let mut leaders = leaders_of(std::slice::from_ref(topic));
    leaders.retain(|partition, _| query.partition.is_none_or(|index| index == partition.index));
    let log_starts = cluster.offsets(&leaders, EARLIEST).await;
    let log_ends = cluster.offsets(&leaders, LATEST).await;
    let at_time = match query.time {
        Some(time) => Some(cluster.offsets(&leaders, time).await),
        None => None,
    };
    let ranges = leaders.into_iter().filter_map(|(partition, leader)| {
        let log_start = *log_starts.get(&partition)?;
        let log_end = *log_ends.get(&partition)?;
        let by_time = at_time
            .as_ref()
            .map(|found| found.get(&partition).copied().unwrap_or(log_end));
        let start = query.starts.get(&partition.index).copied().or(by_time).or(query.offset);
        let start = start.unwrap_or(log_start).max(log_start).min(log_end);
        let end = query
            .ends
            .get(&partition.index)
            .map_or(log_end, |end| log_end.min(*end));
        Some((partition, leader, start..end.max(start)))
    });
    Ok(ranges.collect())
}

/// Merges two lists by timestamp. Each list keeps its own order even where its timestamps do not, so a page never has
/// a gap within a partition.
fn merge(one: Vec<Message>, other: Vec<Message>, newest_first: bool) -> Vec<Message> {
    let mut merged = Vec::new();
    let mut other = other.into_iter().peekable();
    for message in one {
        while let Some(earlier) = other.next_if(|candidate| candidate.comes_before(&message, newest_first)) {
            merged.push(earlier);
        }
        merged.push(message);
    }
    merged.extend(other);
    merged
}

/// A partition at its leader. Its methods return messages, and the offsets that were searched for them.
struct Source<'a> {
    cluster: &'a mut Cluster,
    partition: &'a TopicPartition,
    leader: NodeId,
    /// `false` once a request has failed, or a batch could not be read.
    is_complete: bool,
    has_schemas: bool,
}

impl Source<'_> {
    /// The messages that may get on the page. If that is full already, this reads only a few at first, so that a topic
    /// with many partitions does not use up the viewer's fetch quota.
    async fn read_for(
        &mut self,
        page: &[Message],
        range: &Range<Offset>,
        query: &Query<'_>,
    ) -> Result<(Vec<Message>, Range<Offset>), ClientError> {
        let rival = page.last().filter(|_| full_page(page, query.count).is_some());
        let mut count = if rival.is_some() { 1 } else { query.count };
        loop {
            let (messages, read) = if query.newest_first {
                self.last(range.clone(), count).await?
            } else {
                self.first(range.clone(), count).await?
            };
            let fits = messages
                .last()
                .zip(rival)
                .is_some_and(|(own, rival)| own.comes_before(rival, query.newest_first));
            if !fits || count >= query.count || read == *range {
                return Ok((messages, read));
            }
            count = query.count.min(count * 4);
        }
    }

    /// Up to `count` messages from the end of the range, newest first. A log can only be read forwards, so this reads
    /// windows of offsets, each before the last one. Compaction and transaction markers leave fewer messages than
    /// offsets.
    async fn last(&mut self, range: Range<Offset>, count: usize) -> Result<(Vec<Message>, Range<Offset>), ClientError> {
        let mut newest = Vec::new();
        let mut end = range.end;
        let mut length = count as Offset;
        for _ in 0..WINDOWS {
            if end <= range.start || length == 0 || full_page(&newest, count).is_some() {
                break;
            }
            let start = end.saturating_sub(length).max(range.start);
            let (messages, read) = self.first(start..end, count).await?;
            if read.end == end {
                newest.extend(messages.into_iter().rev());
                (end, length) = (start, length.saturating_mul(4));
            } else if read.is_empty() {
                break;
            } else {
                // The window has more than a page, so its newest messages were not reached.
                length = (end - read.end).min((end - start) / 2);
            }
        }
        Ok((newest, end..range.end))
    }

    /// Up to `count` messages from the start of the range. There are fewer if `ROUNDS` requests do not suffice.
    async fn first(
        &mut self,
        range: Range<Offset>,
        count: usize,
    ) -> Result<(Vec<Message>, Range<Offset>), ClientError> {
        let mut next = range.start;
        let mut messages = Vec::new();
        for _ in 0..ROUNDS {
            if next >= range.end || full_page(&messages, count).is_some() {
                break;
            }
            let before = next;
            for (batch, outcome) in self.fetch(next).await?.batches() {
                // Skip unreadable records, so that the page shows the others.
                let walked = batch.for_each_record(MAX_BATCH_BYTES, |record| {
                    let offset = record.offset;
                    if let Some(outcome) = outcome.filter(|_| (next..range.end).contains(&offset)) {
                        messages.push(Message::of(
                            Found::new(self.partition.index, record, outcome),
                            self.has_schemas,
                        ));
                    }
                    offset < range.end && full_page(&messages, count).is_none()
                });
                self.is_complete &= walked.is_ok();
                // A small batch may take long to decompress, and all viewers share one thread.
                tokio::task::yield_now().await;
                if let Some(last) = messages.last().filter(|_| full_page(&messages, count).is_some()) {
                    next = last.offset + 1;
                    break;
                }
                next = next.max(batch.header.next_offset()).min(range.end);
            }
            if next == before {
                break;
            }
        }
        Ok((messages, range.start..next))
    }

    /// The batches from this offset on. Empty if the leader does not answer, or has just changed.
    async fn fetch(&mut self, from: Offset) -> Result<Piece, ClientError> {
        let piece = self.cluster.fetch(self.leader, self.partition, from, PIECE).await?;
        self.is_complete &= piece.is_some();
        Ok(piece.unwrap_or_default())
    }
}
