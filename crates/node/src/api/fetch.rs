//! Fetch (key 1, v4–18): returns batches as ranges of the log's files. If there are fewer than `min_bytes`, it waits
//! for more, for at most `max_wait_ms`.
//!
//! Consumers and followers send the same request. A consumer reads up to the high watermark, or up to the last stable
//! offset with `read_committed`. A follower reads up to the end of the log, and its fetch offset tells the leader how
//! far it has come.
//!
//! The handler takes these steps:
//!
//! 1. Open the fetch session, which adds the partitions that the client named earlier (KIP-227).
//! 2. Check the client's permissions.
//! 3. Read all partitions. If there is too little, wait and read them again.
//! 4. Apply the quotas. A consumer that exceeds one gets an empty response with a throttle time.
//! 5. Close the session, which removes partitions without news from the response.

use crate::api_common::leaders::Leaders;
use crate::replication::partition::{FetchIsolation, Follower, Partition, ReadRequest};
use crate::replication::session::{Fetch, FetchPartition, Key, NO_SESSION, NewSession, SessionRequest};
use crate::services::{Metadata, Partitions};
use crate::session::context::Context;
use bytes::Bytes;
use compact_str::CompactString;
use ottla_base::clock::milliseconds;
use ottla_base::system::Instant;
use ottla_base::types::{ErrorCode, NodeId, Uuid};
use ottla_decisions::auth::resource::{Operation, Resource};
use ottla_decisions::metadata::Image;
use ottla_decisions::quota::clients::Quota;
use ottla_messages::fetch_request::FetchRequest;
use ottla_messages::fetch_response::{
    FetchResponse, FetchableTopicResponse, LeaderIdAndEpoch, NodeEndpoint, PartitionData,
};
use ottla_messages::writer::Records;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{sleep_until, timeout_at};

/// If a waiting fetch takes longer than this to find that it still has too little, it pauses for a multiple of that time.
const QUICK_READ: Duration = Duration::from_millis(1);
const PAUSE_PER_READ: u32 = 4;

/// First version that uses topic ids instead of names (KIP-516).
const FIRST_WITH_IDS: i16 = 13;

pub async fn handle(
    cx: &Context,
    metadata: &Metadata,
    partitions: &Partitions,
    request: FetchRequest,
) -> FetchResponse {
    let with_ids = cx.prefix.version >= FIRST_WITH_IDS;
    let opening = opening(cx, &request, with_ids);
    let fetch = match partitions.sessions.open(partitions.clock.uptime(), opening) {
        Ok(fetch) => fetch,
        Err(error) => {
            return FetchResponse {
                error_code: error.code(),
                ..FetchResponse::default()
            };
        }
    };
    let mut limits = Limits::new(cx, metadata, &request);
    limits.judge(cx, metadata, fetch.partitions());
    let fetch = limits.worth_of_session(fetch);
    let is_node = limits.is_node;
    if is_node {
        cx.peer.exempt();
        cx.peer.note_follower_fetch();
    }
    let source = Source {
        cx,
        metadata,
        partitions,
    };
    let mut answers = match read_within_quotas(&source, &fetch, &mut limits).await {
        Ok(answers) => answers,
        Err(pause_ms) => return throttled_answer(partitions, fetch, pause_ms),
    };
    let image = metadata.image();
    let mut leaders = Leaders::new(metadata, &cx.peer, &image);
    for (key, answer) in &mut answers {
        adapt_to_version(cx, &image, key, answer, &mut leaders);
        if limits.follower.is_none() {
            count(cx, partitions, &image, key, answer);
        }
    }
    let mut response = FetchResponse {
        node_endpoints: leaders.endpoints(|broker, endpoint| NodeEndpoint {
            node_id: broker.id,
            host: endpoint.host.clone(),
            port: endpoint.port.into(),
            rack: broker.rack.clone(),
        }),
        ..FetchResponse::default()
    };
    let new_session = NewSession {
        owner: cx.peer.principal.name.clone(),
        id: partitions.random_session_id(),
        uses_topic_ids: with_ids,
        // Only authorized brokers count as followers here. Sessions of followers may evict others, so a client that
        // only claims to be a follower must not get one.
        privileged: is_node,
    };
    match partitions
        .sessions
        .close(partitions.clock.uptime(), fetch, &mut answers, new_session)
    {
        Ok(id) => response.session_id = if cx.prefix.version >= 7 { id } else { NO_SESSION },
        Err((error, id)) => {
            (response.error_code, response.session_id) = (error.code(), id);
            answers.clear();
        }
    }
    response.responses = by_topic(answers);
    response
}

/// The client that reads, and the services that it reads from.
struct Source<'a> {
    cx: &'a Context,
    metadata: &'a Metadata,
    partitions: &'a Partitions,
}

/// Reads the partitions. If the consumer exceeds a quota, the error is its throttle time in milliseconds.
async fn read_within_quotas(source: &Source<'_>, fetch: &Fetch, limits: &mut Limits) -> Result<Answers, i32> {
    let Source { cx, partitions, .. } = source;
    let is_consumer = limits.follower.is_none();
    let reading = read_or_wait(source, fetch, limits);
    let (read, for_time_ms) = if is_consumer {
        cx.reading(reading).await
    } else {
        (reading.await, 0)
    };
    if read.throttled > 0 {
        let throttle = &partitions.replica_manager.brokers.throttles.leader;
        throttle.copied(read.throttled as u64, partitions.clock.uptime());
    }
    let quota = limits.quota.as_ref();
    let for_bytes_ms = quota.map_or(0, |quota| {
        let records = read.answers.iter().filter_map(|(_, answer)| answer.records.as_ref());
        let entries = read.answers.iter().filter(|(key, answer)| fetch.includes(key, answer));
        cx.fetched(quota, records.map(Records::len).sum(), entries.count(), for_time_ms)
    });
    match for_bytes_ms.max(for_time_ms) {
        0 => Ok(read.answers),
        pause_ms => Err(pause_ms),
    }
}

/// A response without records. The consumer sends the same request again after the throttle time.
fn throttled_answer(partitions: &Partitions, fetch: Fetch, throttle_time_ms: i32) -> FetchResponse {
    let (error, session_id) = match partitions.sessions.keep(fetch) {
        Ok(id) => (0, id),
        Err((error, id)) => (error.code(), id),
    };
    FetchResponse {
        throttle_time_ms,
        error_code: error,
        session_id,
        ..FetchResponse::default()
    }
}

/// Updates the metrics for the records that are sent. A waiting request may read several times, but only the last
/// result counts.
fn count(cx: &Context, partitions: &Partitions, image: &Image, key: &Key, answer: &PartitionData) {
    let bytes = answer.records.as_ref().map_or(0, Records::len);
    if bytes > 0
        && let Ok(id) = topic_id(cx, image, key)
        && let Some(partition) = partitions.replicas.get(id, key.partition)
    {
        partition.traffic.bytes_out.add(bytes as u64);
    }
}

/// The part of the request that the session cache needs. If a partition is named twice, it keeps its first
/// position and gets its last values, as in Kafka.
fn opening(cx: &Context, request: &FetchRequest, uses_topic_ids: bool) -> SessionRequest {
    let mut partitions = Vec::new();
    let mut positions = HashMap::new();
    for topic in &request.topics {
        for partition in &topic.partitions {
            let key = Key {
                topic: topic.topic.clone(),
                topic_id: topic.topic_id,
                partition: partition.partition,
            };
            let wanted = FetchPartition {
                offset: partition.fetch_offset,
                log_start_offset: partition.log_start_offset,
                max_bytes: partition.partition_max_bytes,
                current_leader_epoch: partition.current_leader_epoch,
                last_fetched_epoch: partition.last_fetched_epoch,
            };
            let position = *positions.entry(key.clone()).or_insert(partitions.len());
            match partitions.get_mut(position) {
                Some(earlier) => *earlier = (key, wanted),
                None => partitions.push((key, wanted)),
            }
        }
    }
    let forgotten = request.forgotten_topics_data.iter().flat_map(|topic| {
        let key = |partition: &i32| Key {
            topic: topic.topic.clone(),
            topic_id: topic.topic_id,
            partition: *partition,
        };
        topic.partitions.iter().map(key)
    });
    SessionRequest {
        owner: cx.peer.principal.name.clone(),
        session_id: request.session_id,
        session_epoch: request.session_epoch,
        uses_topic_ids,
        partitions,
        forgotten: forgotten.collect(),
    }
}

/// The limits of a request, and what its client may read.
struct Limits {
    /// Size limit for the records of all partitions: the lowest of the request's limit, `fetch.max.bytes`, and what the
    /// quota allows.
    max_bytes: u32,
    /// The request waits until there are this many bytes. It is never above `max_bytes`, which could not be reached.
    min_bytes: usize,
    max_wait: Duration,
    upto: FetchIsolation,
    /// Whether this broker may serve partitions that it only follows.
    any_replica: bool,
    /// The follower that the client claims to be. Only `is_node` says that the claim was authorized.
    follower: Option<Follower>,
    /// Fetch quota of a consumer; `None` for a follower or without a quota.
    quota: Option<Quota>,
    /// Whether the client is a follower that is authorized to replicate.
    is_node: bool,
    /// Partitions that the client may not read, with the error for each.
    refused: HashMap<Key, ErrorCode>,
    /// Rack of a consumer that should read from a replica in its own rack. `None` if that is not configured.
    rack: Option<CompactString>,
}

/// First version whose consumers may read from followers (KIP-392).
const FIRST_FROM_ANY_REPLICA: i16 = 11;

impl Limits {
    /// The limits of the request. Permissions are not checked until `judge` is called.
    fn new(cx: &Context, metadata: &Metadata, request: &FetchRequest) -> Limits {
        let max = metadata.config().fetch_max_bytes();
        let max_bytes = request.max_bytes.min(max).max(0);
        let follower = follower(request);
        let quota = follower.is_none().then(|| cx.of_consumer()).flatten();
        // A response above what the quota ever allows at once would be throttled forever, so the request is limited to
        // that size.
        let allowed = quota.as_ref().map_or(u32::MAX, |quota| cx.max_fetch_bytes(quota));
        let max_bytes = max_bytes.min(i32::try_from(allowed).unwrap_or(i32::MAX));
        let by_rack = follower.is_none() && !request.rack_id.is_empty() && metadata.config().selects_replicas_by_rack();
        Limits {
            max_bytes: max_bytes as u32,
            min_bytes: request.min_bytes.min(max_bytes).max(0) as usize,
            max_wait: milliseconds(request.max_wait_ms),
            upto: match (follower, request.isolation_level) {
                (Some(_), _) => FetchIsolation::LogEnd,
                (None, 1) => FetchIsolation::LastStableOffset,
                (None, _) => FetchIsolation::HighWatermark,
            },
            any_replica: follower.is_none() && cx.prefix.version >= FIRST_FROM_ANY_REPLICA,
            follower,
            quota,
            is_node: false,
            refused: HashMap::new(),
            rack: by_rack.then(|| request.rack_id.clone()),
        }
    }

    /// Checks the client's permissions: a follower needs ClusterAction on the cluster, a consumer needs Read on each
    /// topic.
    fn judge(&mut self, cx: &Context, metadata: &Metadata, partitions: &[(Key, FetchPartition)]) {
        self.is_node = self.follower.is_some() && cx.allows(Operation::ClusterAction, Resource::Cluster);
        let denied = |(key, _): &(Key, FetchPartition)| (key.clone(), ErrorCode::TopicAuthorizationFailed);
        self.refused = match self.follower {
            _ if self.is_node || cx.access.is_none() => HashMap::new(),
            Some(_) => partitions.iter().map(denied).collect(),
            None => refused(cx, metadata, partitions),
        };
    }

    /// Avoids a fetch session for a client that may read none of the partitions, because the number of sessions is
    /// limited.
    fn worth_of_session(&self, fetch: Fetch) -> Fetch {
        match fetch {
            Fetch::Full(partitions) if !partitions.is_empty() && self.refused.len() == partitions.len() => {
                Fetch::Sessionless(partitions)
            }
            fetch => fetch,
        }
    }
}

/// Finds partitions that a consumer may not read.
fn refused(cx: &Context, metadata: &Metadata, partitions: &[(Key, FetchPartition)]) -> HashMap<Key, ErrorCode> {
    let image = metadata.image();
    let named = partitions.iter().map(|(key, _)| {
        if cx.prefix.version >= FIRST_WITH_IDS {
            (key, image.topic_by_id(key.topic_id).map(|topic| &topic.name))
        } else {
            (key, Some(&key.topic))
        }
    });
    let named: Vec<(&Key, Option<&CompactString>)> = named.collect();
    let mut denied: HashMap<&CompactString, usize> = HashMap::new();
    for name in named.iter().filter_map(|(_, name)| *name) {
        *denied.entry(name).or_default() += 1;
    }
    denied.retain(|name, parts| !cx.allows_parts(Operation::Read, Resource::Topic(name), *parts));
    let refused = named.into_iter().filter_map(|(key, name)| match name {
        // A topic that is created while the client waits stays unknown for this request, because its ACLs were not
        // checked.
        None => Some((key.clone(), ErrorCode::UnknownTopicId)),
        Some(name) => denied
            .contains_key(name)
            .then(|| (key.clone(), ErrorCode::TopicAuthorizationFailed)),
    });
    refused.collect()
}

/// If the consumer should read from a closer replica, returns the response that names this replica and has no records
/// (KIP-392). The consumer can reach only brokers that have its listener.
fn closer(
    cx: &Context,
    image: &Image,
    partition: &Partition,
    wanted: &FetchPartition,
    rack: &str,
) -> Option<PartitionData> {
    let is_there = |id: NodeId| {
        image
            .reachable(id, &cx.peer.listener)
            .is_some_and(|(broker, _)| broker.rack.as_deref() == Some(rack))
    };
    let preferred = partition.preferred_replica(wanted.offset, is_there)?;
    Some(PartitionData {
        preferred_read_replica: preferred,
        ..partition.offsets()
    })
}

/// The follower that sent the request, or `None` for a consumer. Requests contain the follower's broker epoch since
/// v15.
fn follower(request: &FetchRequest) -> Option<Follower> {
    let follower = |id, broker_epoch| Follower { id, broker_epoch };
    let state = &request.replica_state;
    match (request.replica_id, state.replica_id) {
        (_, id) if id >= 0 => Some(follower(id, state.replica_epoch)),
        (id, _) if id >= 0 => Some(follower(id, -1)),
        _ => None,
    }
}

/// The result for each partition, in the order of the response.
type Answers = Vec<(Key, PartitionData)>;

/// Reads until there are at least `min_bytes`, an urgent result, or the maximum wait time has passed.
async fn read_or_wait(source: &Source<'_>, fetch: &Fetch, limits: &mut Limits) -> Read {
    let deadline = Instant::now() + limits.max_wait;
    let first = read(source, fetch.partitions(), limits, true);
    if limits.max_wait.is_zero() || fetch.partitions().is_empty() || first.enough(limits) {
        return first;
    }
    // Results take far more memory than the request, so none is kept during the wait.
    drop(first);
    let mut was_woken = false;
    loop {
        let began = was_woken.then(Instant::now);
        // Register before reading again, so that batches appended in between are not missed.
        let waiting = Waiting::register(source, fetch.partitions(), limits.upto);
        let again = read(source, fetch.partitions(), limits, false);
        if again.enough(limits) {
            return again;
        }
        drop(again);
        if let Some(began) = began {
            rest(began.elapsed(), deadline).await;
        }
        let is_over =
            timeout_at(deadline, waiting.notify.notified()).await.is_err() || (was_woken && Instant::now() >= deadline);
        was_woken = true;
        // ACLs may have changed while the client waited.
        if let Some(cx) = source.cx.by_new_lists(&source.metadata.published) {
            limits.judge(&cx, source.metadata, fetch.partitions());
        }
        if is_over {
            return read(source, fetch.partitions(), limits, false);
        }
    }
}

/// Lets other requests run after a fetch was woken in vain. Each append wakes it, so it could keep its thread busy for good.
async fn rest(read_took: Duration, deadline: Instant) {
    if read_took > QUICK_READ {
        sleep_until(deadline.min(Instant::now() + read_took * PAUSE_PER_READ)).await;
    } else {
        tokio::task::yield_now().await;
    }
}

/// The result of reading all partitions of a request once.
struct Read {
    answers: Answers,
    bytes: usize,
    /// The part of `bytes` that counts towards the leader's replication throttle.
    throttled: usize,
    /// Whether the response has to be sent at once, for example because of an error or a diverging epoch.
    urgent: bool,
}

impl Read {
    /// Whether the response can be sent without waiting any longer.
    fn enough(&self, limits: &Limits) -> bool {
        self.urgent || self.bytes >= limits.min_bytes
    }
}

/// Reads all partitions once, without waiting. Earlier partitions use up the size limit first. `reports` is true only
/// for the first read of a request: see `ReadRequest::reports`.
fn read(source: &Source<'_>, partitions: &[(Key, FetchPartition)], limits: &Limits, reports: bool) -> Read {
    let (cx, image) = (source.cx, source.metadata.image());
    let mut read = Read {
        answers: Vec::with_capacity(partitions.len()),
        bytes: 0,
        throttled: 0,
        urgent: false,
    };
    // Unknown partitions come last in the response, as in Kafka.
    let mut unknown = Vec::new();
    let mut left = limits.max_bytes;
    for (key, wanted) in partitions {
        let refused = limits.refused.get(key);
        let known = refused.map_or_else(|| known_topic(cx, &image, key), |error| Err(*error));
        let id = match known {
            Ok(id) => id,
            Err(error) => {
                unknown.push((key.clone(), failed(key, error)));
                continue;
            }
        };
        let reading = ReadRequest {
            wanted: *wanted,
            max_bytes: left.min(wanted.max_bytes.max(0) as u32),
            // The first batch is returned whole even if it exceeds all limits. Otherwise the client could never get
            // past it.
            at_least_one: read.bytes == 0,
            upto: limits.upto,
            any_replica: limits.any_replica,
            follower: limits.follower,
            reports,
        };
        let found = source.partitions.replicas.find(&image, id, key.partition);
        let is_throttled = limits.follower.is_some() && found.as_ref().is_ok_and(|partition| partition.is_throttled());
        let mut is_backlog = false;
        let answer = found.and_then(|partition| {
            is_backlog = limits.min_bytes > 1 && partition.is_in_older_segment(wanted.offset, limits.upto);
            let rack = limits.rack.as_ref();
            match rack.and_then(|rack| closer(source.cx, &image, &partition, wanted, rack)) {
                Some(elsewhere) => Ok(elsewhere),
                None => partition.read(&reading),
            }
        });
        // As in Kafka, `aborted_transactions` is null if reading failed, and empty if the request failed before that.
        let answer = answer.unwrap_or_else(|error| PartitionData {
            aborted_transactions: None,
            ..failed(key, error)
        });
        let bytes = answer.records.as_ref().map_or(0, Records::len);
        left = left.saturating_sub(bytes as u32);
        read.bytes += bytes;
        read.throttled += if is_throttled { bytes } else { 0 };
        read.urgent |= answer.error_code != 0 || answer.diverging_epoch.end_offset >= 0;
        read.urgent |= answer.preferred_read_replica >= 0;
        // A read ends with its segment, so waiting would not bring more.
        read.urgent |= is_backlog && bytes > 0;
        let partition_index = key.partition;
        read.answers.push((
            key.clone(),
            PartitionData {
                partition_index,
                ..answer
            },
        ));
    }
    // Respond at once if a follower asks for unknown partitions: it may have learned of a new topic before this leader,
    // and soon retries.
    read.urgent |= read.answers.is_empty() || (limits.follower.is_some() && !unknown.is_empty());
    read.answers.append(&mut unknown);
    read
}

/// The id of the partition's topic, if the partition exists anywhere in the cluster.
fn known_topic(cx: &Context, image: &Image, key: &Key) -> Result<Uuid, ErrorCode> {
    let id = topic_id(cx, image, key)?;
    match image.partition(id, key.partition) {
        Some(_) => Ok(id),
        None => Err(ErrorCode::UnknownTopicOrPartition),
    }
}

/// The id of the topic that a key names. The error for an unknown topic depends on whether it is named by id or by
/// name.
fn topic_id(cx: &Context, image: &Image, key: &Key) -> Result<Uuid, ErrorCode> {
    if cx.prefix.version >= FIRST_WITH_IDS {
        let known = image.topic_by_id(key.topic_id);
        return known.map(|topic| topic.id).ok_or(ErrorCode::UnknownTopicId);
    }
    image.topic_id(&key.topic).ok_or(ErrorCode::UnknownTopicOrPartition)
}

fn failed(key: &Key, error: ErrorCode) -> PartitionData {
    PartitionData {
        partition_index: key.partition,
        error_code: error.code(),
        high_watermark: -1,
        records: Some(Records::Bytes(Bytes::new())),
        ..PartitionData::default()
    }
}

/// A fetch that waits for new data in its partitions. Dropping it removes it from their waiting lists.
struct Waiting<'a> {
    source: &'a Source<'a>,
    partitions: &'a [(Key, FetchPartition)],
    upto: FetchIsolation,
    notify: Arc<Notify>,
}

impl Waiting<'_> {
    /// Adds the fetch to the waiting list of each of its partitions on this broker. Any of them can wake it.
    fn register<'a>(
        source: &'a Source<'a>,
        partitions: &'a [(Key, FetchPartition)],
        upto: FetchIsolation,
    ) -> Waiting<'a> {
        let waiting = Waiting {
            source,
            partitions,
            upto,
            notify: Arc::new(Notify::new()),
        };
        waiting.each(|partition, notify| partition.waiters(upto).add(notify));
        waiting
    }

    /// Calls `act` for each partition of the fetch that is on this broker. The others have no waiting list.
    fn each(&self, act: impl Fn(&Partition, &Arc<Notify>)) {
        let image = self.source.metadata.image();
        for (key, _) in self.partitions {
            let found = topic_id(self.source.cx, &image, key).ok();
            let partition = found.and_then(|id| self.source.partitions.replicas.get(id, key.partition));
            if let Some(partition) = partition {
                act(&partition, &self.notify);
            }
        }
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.each(|partition, _| partition.waiters(self.upto).leave());
    }
}

/// Replaces errors that old clients do not know, and tells new clients the current leader (KIP-951).
fn adapt_to_version(cx: &Context, image: &Image, key: &Key, answer: &mut PartitionData, leaders: &mut Leaders<'_>) {
    let (version, error) = (cx.prefix.version, ErrorCode::from_code(answer.error_code));
    if error == ErrorCode::KafkaStorageError && version <= 5 {
        answer.error_code = ErrorCode::NotLeaderOrFollower.code();
    }
    if version < 16 || !matches!(error, ErrorCode::NotLeaderOrFollower | ErrorCode::FencedLeaderEpoch) {
        return;
    }
    let named = topic_id(cx, image, key)
        .ok()
        .and_then(|id| leaders.name(id, key.partition));
    if let Some((leader_id, leader_epoch)) = named {
        answer.current_leader = LeaderIdAndEpoch {
            leader_id,
            leader_epoch,
        };
    }
}

/// Groups neighbouring partitions of the same topic into one entry of the response.
fn by_topic(answers: Answers) -> Vec<FetchableTopicResponse> {
    let mut topics: Vec<FetchableTopicResponse> = Vec::new();
    for (key, answer) in answers {
        match topics.last_mut() {
            Some(last) if last.topic == key.topic && last.topic_id == key.topic_id => last.partitions.push(answer),
            _ => {
                let partitions = vec![answer];
                topics.push(FetchableTopicResponse {
                    topic: key.topic,
                    topic_id: key.topic_id,
                    partitions,
                });
            }
        }
    }
    topics
}
