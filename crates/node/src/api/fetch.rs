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
//! 2. Authorize and read the partitions that may have news. If there is too little, wait (`replication/fetch.rs`).
//! 3. Apply the quotas. A consumer that exceeds one gets an empty response with a throttle time.
//! 4. Close the session, which remembers what the client was told.

mod out_of_range;

use crate::api_common::leaders::Leaders;
use crate::replication::brokers::Brokers;
use crate::replication::fetch::{ClusterView, FetchReader};
use crate::replication::fetch_set::ReadMode;
use crate::replication::fetch_tags::{LogReport, as_repair_request};
use crate::replication::foreign_followers::OWN_SUFFIX;
use crate::replication::partition::{FetchIsolation, Follower, Quirks};
use crate::replication::session::{Fetch, FetchKind, FetchPartition, Key, NO_SESSION, NewSession, SessionRequest};
use crate::replication::sessionless::{MIN_PARTITIONS, PreviousFetch};
use crate::services::{Metadata, Partitions, Services};
use crate::session::context::Context;
use compact_str::CompactString;
use ottla_decisions::auth::authorizer::Permissions;
use ottla_decisions::auth::resource::{Operation, Resource};
use ottla_decisions::metadata::{Image, Topic};
use ottla_messages::fetch_request::FetchRequest;
use ottla_messages::fetch_response::{
    FetchResponse, FetchableTopicResponse, LeaderIdAndEpoch, NodeEndpoint, PartitionData,
};
use ottla_messages::writer::Records;
use ottla_system::blocking::may_take_long;
use ottla_types::clock::milliseconds;
use ottla_types::{ErrorCode, NodeId, Uuid};
use std::borrow::Cow;
use std::collections::HashMap;
use std::pin::Pin;
use std::sync::Arc;

/// The version that the readers of kafka-go send.
const OF_KAFKA_GO: i16 = 10;
/// First version whose consumers may read from followers (KIP-392).
const FIRST_FROM_ANY_REPLICA: i16 = 11;
/// First version that uses topic ids instead of names (KIP-516).
const FIRST_WITH_IDS: i16 = 13;

/// The result for each partition, in the order of the response.
type Answers = Vec<(Key, PartitionData)>;

pub async fn handle(cx: &Context, services: &Services, mut request: FetchRequest) -> FetchResponse {
    let (metadata, partitions) = (&*services.metadata, &services.partitions);
    if let Some(response) = serve_repair(cx, partitions, &request) {
        return response;
    }
    let mut client = Client::new(cx, metadata, follower(&request));
    let is_node = client.is_node;
    let opening = opening(cx, &mut request, client.is_node);
    if let Some(follower) = client.follower.filter(|_| is_node) {
        note_follower(cx, &partitions.replica_manager.brokers, follower.id);
    }
    if client.follower.is_none() && opening.is_sessionless() && opening.partitions.len() >= MIN_PARTITIONS {
        return Box::pin(serve_again(cx, services, &mut client, &request, opening)).await;
    }
    let forgotten = if is_node { opening.forgotten.clone() } else { Vec::new() };
    let mut fetch = match partitions.sessions.open(partitions.clock.uptime(), opening) {
        Ok(fetch) => fetch,
        Err(error) => {
            return FetchResponse {
                error_code: error.code(),
                ..FetchResponse::default()
            };
        }
    };
    forgotten
        .into_iter()
        .for_each(|key| client.stop_following(partitions, &key));
    let mut answers = match read_within_quotas(cx, services, &mut client, &request, &mut fetch).await {
        Ok(answers) => answers,
        Err(pause_ms) => return throttled_answer(partitions, fetch, pause_ms),
    };
    let mut response = begin_response(cx, partitions, &client, &mut answers);
    let new_session = NewSession {
        owner: cx.peer.principal.name.clone(),
        id: partitions.random_session_id(),
        uses_topic_ids: cx.prefix.version >= FIRST_WITH_IDS,
        // Only authorized brokers count as followers here. Sessions of followers may evict others, so a client that
        // only claims to be a follower must not get one.
        privileged: is_node,
    };
    let now = partitions.clock.uptime();
    match partitions.sessions.close(now, fetch, &answers, new_session) {
        Ok(id) => response.session_id = if cx.prefix.version >= 7 { id } else { NO_SESSION },
        Err((error, id)) => {
            (response.error_code, response.session_id) = (error.code(), id);
            answers.clear();
        }
    }
    response.responses = by_topic(answers);
    response
}

/// Serves a consumer that names many partitions in each request.
async fn serve_again(
    cx: &Context,
    services: &Services,
    client: &mut Client<'_>,
    request: &FetchRequest,
    opening: SessionRequest,
) -> FetchResponse {
    let partitions = &services.partitions;
    let unkept = PreviousFetch::default();
    let previous = cx.peer.kept(PreviousFetch::default).unwrap_or(&unkept);
    let mut fetch = Fetch {
        kind: FetchKind::Sessionless,
        partitions: previous.repeat(opening.partitions),
    };
    let mut news = match read_within_quotas(cx, services, client, request, &mut fetch).await {
        Ok(news) => news,
        Err(pause_ms) => return throttled_answer(partitions, fetch, pause_ms),
    };
    let response = begin_response(cx, partitions, client, &mut news);
    let answers = previous.complete(
        fetch.partitions,
        news,
        isolation(request),
        &partitions.limits.previous_fetches,
    );
    FetchResponse {
        responses: by_topic(answers),
        ..response
    }
}

/// Adapts and counts the answers. Returns a response that still lacks them.
fn begin_response(cx: &Context, partitions: &Partitions, client: &Client<'_>, answers: &mut Answers) -> FetchResponse {
    let image = client.metadata.image();
    let mut leaders = Leaders::new(client.metadata, &cx.peer, &image);
    for (key, answer) in answers {
        adapt_to_version(cx, &image, key, answer, &mut leaders);
        if client.follower.is_none() {
            count(cx, partitions, &image, key, answer);
        }
    }
    FetchResponse {
        node_endpoints: leaders.endpoints(|broker, endpoint| NodeEndpoint {
            node_id: broker.id,
            host: endpoint.host.clone(),
            port: endpoint.port.into(),
            rack: broker.rack.clone(),
        }),
        ..FetchResponse::default()
    }
}

fn isolation(request: &FetchRequest) -> FetchIsolation {
    match (follower(request), request.isolation_level) {
        (Some(_), _) => FetchIsolation::LogEnd,
        (None, 1) => FetchIsolation::LastStableOffset,
        (None, _) => FetchIsolation::HighWatermark,
    }
}

fn note_follower(cx: &Context, brokers: &Brokers, id: NodeId) {
    cx.peer.exempt();
    cx.peer.note_follower_fetch();
    let client_id = cx.client_id.as_deref().unwrap_or_default();
    brokers.foreign_followers.note_fetch(id, client_id, &brokers.active());
}

/// `None` unless another broker asks for batches to repair its replica.
fn serve_repair(cx: &Context, partitions: &Partitions, request: &FetchRequest) -> Option<FetchResponse> {
    let (topic_id, partition, offset) =
        as_repair_request(request).filter(|_| cx.allows(Operation::ClusterAction, Resource::Cluster))?;
    let replica = partitions.replicas.find_existing(topic_id, partition).ok()?;
    cx.peer.exempt();
    let key = Key {
        topic: CompactString::default(),
        topic_id,
        partition,
    };
    let answer = may_take_long(|| replica.read_for_repair(offset));
    Some(FetchResponse {
        responses: by_topic(vec![(key, answer)]),
        ..FetchResponse::default()
    })
}

/// Reads the partitions. If the consumer exceeds a quota, the error is its throttle time in milliseconds.
async fn read_within_quotas(
    cx: &Context,
    services: &Services,
    client: &mut Client<'_>,
    request: &FetchRequest,
    fetch: &mut Fetch,
) -> Result<Answers, i32> {
    let partitions = &services.partitions;
    let config = client.metadata.config();
    let brokers = &partitions.replica_manager.brokers;
    let is_consumer = client.follower.is_none();
    let quota = is_consumer.then(|| cx.of_consumer()).flatten();
    // A response above what the quota ever allows at once would be throttled forever, so the request is limited to
    // that size.
    let allowed = quota.as_ref().map_or(u32::MAX, |quota| cx.max_fetch_bytes(quota));
    let max_bytes = allowed.min(request.max_bytes.min(config.fetch_max_bytes()).max(0) as u32);
    let by_rack = is_consumer && !request.rack_id.is_empty() && config.selects_replicas_by_rack();
    let is_node = client.is_node;
    let mut reader = FetchReader {
        replicas: &partitions.replicas,
        brokers,
        mode: ReadMode {
            follower: client.follower,
            upto: isolation(request),
            any_replica: is_consumer && cx.prefix.version >= FIRST_FROM_ANY_REPLICA,
            quirks: match cx.prefix.version {
                OF_KAFKA_GO if is_consumer => Quirks::KafkaGo,
                ..OF_KAFKA_GO if is_consumer => Quirks::OldClient,
                _ => Quirks::None,
            },
            rack: by_rack.then(|| request.rack_id.clone()),
        },
        view: client,
        max_bytes,
        // More than `max_bytes` could not be reached.
        min_bytes: max_bytes.min(request.min_bytes.max(0) as u32) as usize,
        max_wait: milliseconds(request.max_wait_ms),
        remote_max_wait: milliseconds(brokers.tier().map_or(0, |_| config.remote_fetch_max_wait_ms())),
    };
    let reading = reader.read_or_wait(&mut fetch.partitions);
    let (read, for_time_ms) = if is_consumer {
        cx.reading(reading).await
    } else {
        (reading.await, 0)
    };
    if !read.out_of_range.is_empty() {
        Box::pin(out_of_range::report(cx, services, read.out_of_range)).await;
    }
    partitions.sessions.end_if_unusable(fetch, &read.answers, is_node);
    if !is_consumer {
        brokers.replication.bytes_out.add(read.bytes as u64);
    }
    if read.throttled > 0 {
        let throttle = &brokers.throttles.leader;
        throttle.copied(read.throttled as u64, read.is_throttled_catch_up, brokers.now());
    }
    let for_bytes_ms = quota.map_or(0, |quota| {
        cx.fetched(&quota, read.bytes, read.answers.len(), for_time_ms)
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
        && let Ok(topic) = topic_of(cx, image, key)
        && let Some(partition) = partitions.replicas.get(topic.id, key.partition)
    {
        partition.traffic.bytes_out.add(bytes as u64);
    }
}

/// Takes the part out of the request that the session cache needs. Only a node is believed about its log.
fn opening(cx: &Context, request: &mut FetchRequest, is_node: bool) -> SessionRequest {
    let mut partitions = Vec::with_capacity(request.topics.iter().map(|topic| topic.partitions.len()).sum());
    for topic in std::mem::take(&mut request.topics) {
        for partition in &topic.partitions {
            let key = Key {
                topic: topic.topic.clone(),
                topic_id: topic.topic_id,
                partition: partition.partition,
            };
            let log = partition.ottla_follower_log.as_deref().filter(|_| is_node);
            let wanted = FetchPartition {
                offset: partition.fetch_offset,
                log_start_offset: partition.log_start_offset,
                max_bytes: partition.partition_max_bytes,
                current_leader_epoch: partition.current_leader_epoch,
                last_fetched_epoch: partition.last_fetched_epoch,
                report: log.and_then(LogReport::decode).map(Box::new),
            };
            partitions.push((key, wanted));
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
        uses_topic_ids: cx.prefix.version >= FIRST_WITH_IDS,
        partitions,
        forgotten: forgotten.collect(),
    }
}

/// The client of a request, and what it may read. A follower needs ClusterAction on the cluster, and a consumer needs
/// Read on each topic.
struct Client<'a> {
    /// Replaced if the ACLs change while the request waits.
    cx: Cow<'a, Context>,
    metadata: &'a Metadata,
    image: Arc<Image>,
    /// The follower that the client claims to be. Only `is_node` says that the claim was authorized.
    follower: Option<Follower>,
    is_node: bool,
    /// The topics that were checked for a consumer.
    may_read: HashMap<CompactString, bool>,
}

impl<'a> Client<'a> {
    fn new(cx: &'a Context, metadata: &'a Metadata, follower: Option<Follower>) -> Client<'a> {
        Client {
            cx: Cow::Borrowed(cx),
            metadata,
            image: metadata.image(),
            follower,
            is_node: follower.is_some() && cx.allows(Operation::ClusterAction, Resource::Cluster),
            may_read: HashMap::new(),
        }
    }

    /// Fails unless the client was authorized for this partition.
    fn check(&self, key: &Key) -> Result<(), ErrorCode> {
        let is_allowed = match self.follower {
            Some(_) => self.is_node,
            None => self.cx.access.is_none() || self.may_read.get(self.topic_name(key)?) == Some(&true),
        };
        is_allowed.then_some(()).ok_or(ErrorCode::TopicAuthorizationFailed)
    }

    fn topic_name<'k>(&'k self, key: &'k Key) -> Result<&'k CompactString, ErrorCode> {
        if self.cx.prefix.version < FIRST_WITH_IDS {
            return Ok(&key.topic);
        }
        let topic = self.image.topic_by_id(key.topic_id);
        topic.map(|topic| &topic.name).ok_or(ErrorCode::UnknownTopicId)
    }

    /// The follower has removed a partition from its session, so its fetches no longer keep it in that ISR.
    fn stop_following(&self, partitions: &Partitions, key: &Key) {
        if let (Some(follower), Ok(id)) = (self.follower, self.topic_id(key))
            && partitions.replicas.get_planned(id, key.partition).is_none()
            && let Some(partition) = partitions.replicas.get(id, key.partition)
        {
            partition.end_idle(follower.id);
        }
    }
}

impl ClusterView for Client<'_> {
    fn refresh(&mut self) -> Option<Permissions> {
        self.image = self.metadata.image();
        if let Some(cx) = self.cx.with_current_acls(&self.metadata.published) {
            self.is_node = self.follower.is_some() && cx.allows(Operation::ClusterAction, Resource::Cluster);
            self.may_read.clear();
            self.cx = Cow::Owned(cx);
        }
        self.cx.permissions()
    }

    fn authorize(&mut self, keys: &mut dyn Iterator<Item = &Key>) {
        if self.cx.access.is_none() || self.follower.is_some() {
            return;
        }
        let mut unchecked: HashMap<CompactString, usize> = HashMap::new();
        let names = keys.filter_map(|key| self.topic_name(key).ok());
        for name in names.filter(|name| !self.may_read.contains_key(*name)) {
            *unchecked.entry(name.clone()).or_default() += 1;
        }
        for (name, parts) in unchecked {
            let is_allowed = self.cx.allows_parts(Operation::Read, Resource::Topic(&name), parts);
            self.may_read.insert(name, is_allowed);
        }
    }

    fn topic_id(&self, key: &Key) -> Result<Uuid, ErrorCode> {
        self.check(key)?;
        let topic = topic_of(&self.cx, &self.image, key)?;
        let exists = topic.partition(key.partition).is_some();
        exists.then_some(topic.id).ok_or(ErrorCode::UnknownTopicOrPartition)
    }

    fn accepts_omissions(&self) -> bool {
        self.is_node && self.cx.client_id.as_ref().is_some_and(|id| id.ends_with(OWN_SUFFIX))
    }

    fn changed(&self) -> Pin<Box<dyn Future<Output = bool> + Send + '_>> {
        Box::pin(self.metadata.published.wait_for(self.image.offset + 1))
    }

    fn is_in_rack(&self, broker: NodeId, rack: &str) -> bool {
        let reachable = self.image.reachable(broker, &self.cx.peer.listener);
        reachable.is_some_and(|(broker, _)| broker.rack.as_deref() == Some(rack))
    }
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

/// The topic that a key names. The error for an unknown topic depends on whether it is named by id or by name.
fn topic_of<'a>(cx: &Context, image: &'a Image, key: &Key) -> Result<&'a Arc<Topic>, ErrorCode> {
    if cx.prefix.version >= FIRST_WITH_IDS {
        image.topic_by_id(key.topic_id).ok_or(ErrorCode::UnknownTopicId)
    } else {
        image.topic(&key.topic).ok_or(ErrorCode::UnknownTopicOrPartition)
    }
}

/// Replaces errors that old clients do not know, and tells new clients the current leader (KIP-951).
fn adapt_to_version(cx: &Context, image: &Image, key: &Key, answer: &mut PartitionData, leaders: &mut Leaders<'_>) {
    let version = cx.prefix.version;
    let error = ErrorCode::from_code(answer.error_code);
    if error == ErrorCode::KafkaStorageError && version <= 5 {
        answer.error_code = ErrorCode::NotLeaderOrFollower.code();
    }
    if version < 16 || !matches!(error, ErrorCode::NotLeaderOrFollower | ErrorCode::FencedLeaderEpoch) {
        return;
    }
    let named = topic_of(cx, image, key)
        .ok()
        .and_then(|topic| leaders.name(topic.id, key.partition));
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
    for (key, mut answer) in answers {
        answer.partition_index = key.partition;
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
