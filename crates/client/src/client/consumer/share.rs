//! A member of a share group that reads one topic (KIP-932).
//!
//! It has no background tasks. `poll` sends the heartbeats, and asks the leaders of the assigned partitions one after
//! the other. Acknowledgements go with the next request to their broker.

use crate::client::consumer::chunk::{Chunk, FetchedRecord};
use crate::client::consumer::consumer_protocol::new_id;
use crate::client::consumer::settings::ConsumerSettings;
use crate::client::coordinators::CoordinatorKey;
use crate::client::failure::ClientError;
use crate::client::link::Link;
use crate::client::{BACKOFF, Client};
use compact_str::CompactString;
use ottla_messages::share_fetch_request::{
    AcknowledgementBatch, FetchPartition, FetchTopic, ForgottenTopic, ShareFetchRequest,
};
use ottla_messages::share_fetch_response::{PartitionData, ShareFetchResponse};
use ottla_messages::share_group_heartbeat_request::ShareGroupHeartbeatRequest;
use ottla_messages::writer::Records;
use ottla_system::Instant;
use ottla_types::clock::milliseconds;
use ottla_types::{ErrorCode, NodeId, Offset, PartitionId, Uuid};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::{sleep, timeout};
use tracing::warn;

/// The epoch with which a member leaves its group, or closes its share session.
const LEAVE: i32 = -1;
/// Time limit for the last acknowledgements and for leaving the group.
const CLOSING: Duration = Duration::from_secs(30);
/// The acknowledge type for an offset without a record.
const GAP: i8 = 0;

/// The application's verdict on a record. The numbers are those of the protocol.
#[derive(Clone, Copy)]
pub enum Outcome {
    Accept = 1,
    Release = 2,
    Reject = 3,
}

/// Processes a record. Returns its outcome, and whether to go on with the next one.
pub type Visitor<'a> = dyn FnMut(&FetchedRecord<'_>) -> (Outcome, bool) + 'a;

/// A consumer in a share group.
pub struct ShareConsumer {
    client: Client,
    settings: ConsumerSettings,
    group: CompactString,
    member_id: CompactString,
    member_epoch: i32,
    next_heartbeat: Instant,
    topic: CompactString,
    topic_id: Uuid,
    assigned: BTreeSet<PartitionId>,
    /// The assigned partitions by leader. `None` if they have to be looked up again.
    leaders: Option<BTreeMap<NodeId, BTreeSet<PartitionId>>>,
    sessions: BTreeMap<NodeId, Session>,
    /// Whether the last round has brought records. Then the next one does not wait at brokers that have none.
    has_flow: bool,
}

/// A share session. When its connection ends, the broker releases the records that were not acknowledged.
struct Session {
    link: Link,
    epoch: i32,
    topic_id: Uuid,
    partitions: BTreeSet<PartitionId>,
    unsent: BTreeMap<PartitionId, Vec<AcknowledgementBatch>>,
}

impl ShareConsumer {
    pub fn new(settings: ConsumerSettings, topic: &str) -> Result<ShareConsumer, ClientError> {
        Ok(ShareConsumer {
            client: Client::new(settings.client.clone()),
            group: settings.group.as_deref().unwrap_or_default().into(),
            settings,
            member_id: new_id()?,
            member_epoch: 0,
            next_heartbeat: Instant::now(),
            topic: topic.into(),
            topic_id: Uuid::ZERO,
            assigned: BTreeSet::new(),
            leaders: None,
            sessions: BTreeMap::new(),
            has_flow: false,
        })
    }

    /// Passes the next records to `visit`, and returns their number. That is 0 only if none arrived in time. The next
    /// call sends their outcomes.
    pub async fn poll(&mut self, until: Instant, visit: &mut Visitor<'_>) -> Result<usize, ClientError> {
        loop {
            if self.next_heartbeat <= Instant::now() {
                self.heartbeat().await?;
            }
            let mut leaders = match &self.leaders {
                Some(leaders) => leaders.clone(),
                None => self.find_leaders().await?,
            };
            // A broker that no longer leads any assigned partition may still have to get acknowledgements.
            for (broker, _) in self.sessions.iter().filter(|(_, session)| !session.unsent.is_empty()) {
                leaders.entry(*broker).or_default();
            }
            let wait = self
                .settings
                .max_wait
                .min(until.saturating_duration_since(Instant::now()));
            let wait = if self.has_flow {
                Duration::ZERO
            } else {
                wait / leaders.len().max(1) as u32
            };
            let mut count = 0;
            let mut goes_on = true;
            let mut counting = |arrived: &FetchedRecord<'_>| {
                let (outcome, more) = visit(arrived);
                (count, goes_on) = (count + 1, more);
                (outcome, more)
            };
            for (broker, partitions) in &leaders {
                if !self.fetch(*broker, partitions, wait, &mut counting).await? {
                    break;
                }
            }
            self.has_flow = count > 0;
            if count > 0 || !goes_on || until <= Instant::now() {
                return Ok(count);
            }
            if leaders.is_empty() || self.leaders.is_none() {
                sleep(BACKOFF).await;
            }
        }
    }

    /// Drops the outcomes that were not sent yet, so that their records are delivered again.
    pub fn forget_outcomes(&mut self) {
        self.sessions.values_mut().for_each(|session| session.unsent.clear());
    }

    /// Sends the last outcomes, releases all other records, and leaves the group.
    pub async fn close(mut self) {
        let closing = async {
            for mut session in std::mem::take(&mut self.sessions).into_values() {
                session.epoch = LEAVE;
                session.send(self.request(), &BTreeSet::new()).await;
            }
            if self.member_epoch > 0 {
                self.member_epoch = LEAVE;
                let _ = self.heartbeat().await;
            }
        };
        let _ = timeout(CLOSING, closing).await;
    }

    async fn heartbeat(&mut self) -> Result<(), ClientError> {
        let request = ShareGroupHeartbeatRequest {
            group_id: self.group.clone(),
            member_id: self.member_id.clone(),
            member_epoch: self.member_epoch,
            rack_id: self.settings.rack.as_deref().map(Into::into),
            subscribed_topic_names: Some(vec![self.topic.clone()]),
        };
        let of = CoordinatorKey::Group(&self.group);
        let answer = match self.client.ask_coordinator("heartbeat", of, &request).await {
            Err(failure) if failure.code == ErrorCode::RequestTimedOut => return Ok(()),
            answer => answer?,
        };
        if let ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch = ErrorCode::from_code(answer.error_code) {
            self.member_epoch = 0;
            return Ok(());
        }
        ClientError::check(answer.error_code, answer.error_message.as_deref())?;
        self.member_epoch = answer.member_epoch;
        if let Some(assignment) = answer.assignment {
            let topics = assignment.topic_partitions.into_iter();
            (self.assigned, self.leaders) = (topics.flat_map(|topic| topic.partitions).collect(), None);
        }
        // The first assignment follows soon after joining, so it is asked for more often.
        let interval = milliseconds(answer.heartbeat_interval_ms);
        let interval = if self.assigned.is_empty() {
            interval / 20
        } else {
            interval
        };
        self.next_heartbeat = Instant::now() + interval;
        Ok(())
    }

    async fn find_leaders(&mut self) -> Result<BTreeMap<NodeId, BTreeSet<PartitionId>>, ClientError> {
        let names = Some(vec![self.topic.clone()]);
        let creates = self.settings.create_topics;
        let topic = match self.client.metadata("metadata", names, creates).await {
            Err(failure) if failure.code == ErrorCode::RequestTimedOut => Default::default(),
            metadata => metadata?.topics.into_iter().next().unwrap_or_default(),
        };
        fail_if_lasting(topic.error_code)?;
        let mut leaders = BTreeMap::<NodeId, BTreeSet<PartitionId>>::new();
        for partition in topic.partitions.iter().filter(|partition| partition.leader_id >= 0) {
            if self.assigned.contains(&partition.partition_index) {
                leaders
                    .entry(partition.leader_id)
                    .or_default()
                    .insert(partition.partition_index);
            }
        }
        let is_complete = leaders.values().map(BTreeSet::len).sum::<usize>() == self.assigned.len();
        (self.topic_id, self.leaders) = (topic.topic_id, is_complete.then(|| leaders.clone()));
        Ok(leaders)
    }

    /// A ShareFetch that acquires no records.
    fn request(&self) -> ShareFetchRequest {
        ShareFetchRequest {
            group_id: Some(self.group.clone()),
            member_id: Some(self.member_id.clone()),
            ..Default::default()
        }
    }

    /// Exchanges outcomes for new records at one broker. Returns whether `visit` wants more records.
    async fn fetch(
        &mut self,
        broker: NodeId,
        partitions: &BTreeSet<PartitionId>,
        wait: Duration,
        visit: &mut Visitor<'_>,
    ) -> Result<bool, ClientError> {
        let max_records = i32::try_from(self.settings.max_poll_records).unwrap_or(i32::MAX);
        let request = ShareFetchRequest {
            max_wait_ms: i32::try_from(wait.as_millis()).unwrap_or(i32::MAX),
            min_bytes: self.settings.min_bytes,
            max_bytes: self.settings.max_bytes,
            max_records,
            batch_size: max_records,
            share_acquire_mode: self.settings.limits_records_strictly.into(),
            ..self.request()
        };
        // The session is out of the map meanwhile, so it ends if the request fails or the caller stops waiting.
        let exchanging = async {
            let mut session = self.take_session(broker).await?;
            let answer = session.send(request, partitions).await?;
            Some((session, answer))
        };
        let Some((session, answer)) = exchanging.await else {
            // The broker that has named this leader may be cut off from the controllers.
            self.client.prefer_another_broker();
            self.leaders = None;
            return Ok(true);
        };
        if answer.error_code != 0 {
            self.leaders = None;
            return fail_if_lasting(answer.error_code).map(|()| true);
        }
        let session = self.sessions.entry(broker).or_insert(session);
        for data in answer.responses.into_iter().flat_map(|topic| topic.partitions) {
            if data.error_code != 0 {
                self.leaders = None;
                fail_if_lasting(data.error_code)?;
            }
            let unsent = session.unsent.entry(data.partition_index).or_default();
            if !read(broker, &self.topic, data, unsent, visit)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    async fn take_session(&mut self, broker: NodeId) -> Option<Session> {
        let known = self.sessions.remove(&broker);
        if let Some(session) = known.filter(|session| session.topic_id == self.topic_id) {
            return Some(session);
        }
        Some(Session {
            link: self.client.link(broker, "shareFetch").await.ok()?,
            epoch: 0,
            topic_id: self.topic_id,
            partitions: BTreeSet::new(),
            unsent: BTreeMap::new(),
        })
    }
}

impl Session {
    /// Adds the outcomes and the changes of the partitions to a request, and sends it.
    async fn send(&mut self, request: ShareFetchRequest, wanted: &BTreeSet<PartitionId>) -> Option<ShareFetchResponse> {
        let mut named = std::mem::take(&mut self.unsent);
        let topic_id = self.topic_id;
        for index in wanted.difference(&self.partitions) {
            named.entry(*index).or_default();
        }
        let forgotten = Vec::from_iter(self.partitions.difference(wanted).copied());
        let partitions = named.into_iter().map(|(partition_index, batches)| FetchPartition {
            partition_index,
            acknowledgement_batches: batches,
            ..Default::default()
        });
        let request = ShareFetchRequest {
            share_session_epoch: self.epoch,
            topics: vec![FetchTopic {
                topic_id,
                partitions: partitions.collect(),
            }],
            forgotten_topics_data: vec![ForgottenTopic {
                topic_id,
                partitions: forgotten,
            }],
            ..request
        };
        (self.epoch, self.partitions) = (self.epoch.checked_add(1).unwrap_or(1), wanted.clone());
        let answer = self.link.ask(&request).await?.ok()?;
        for data in answer.responses.iter().flat_map(|topic| &topic.partitions) {
            if let Err(failure) = ClientError::check(data.acknowledge_error_code, None) {
                warn!(
                    "records of partition {} may be delivered again: {failure}",
                    data.partition_index
                );
            }
        }
        Some(answer)
    }
}

/// Passes the acquired records of a partition to `visit`, and notes their outcomes. Returns whether it wants more.
fn read(
    broker: NodeId,
    topic: &CompactString,
    data: PartitionData,
    outcomes: &mut Vec<AcknowledgementBatch>,
    visit: &mut Visitor<'_>,
) -> Result<bool, ClientError> {
    let Some(Records::Bytes(bytes)) = data.records else {
        return Ok(true);
    };
    let mut chunk = Chunk::new(broker, (topic.clone(), data.partition_index), bytes, Vec::new());
    let mut goes_on = true;
    for acquired in data.acquired_records {
        let mut next = acquired.first_offset;
        let end = acquired.last_offset.saturating_add(1);
        // A read also ends before a corrupt batch, whose records are no gap. The next read then fails.
        let mut is_done = false;
        while goes_on && !is_done && next < end {
            let progress = chunk.read(next, &mut |arrived| {
                let offset = arrived.record.offset;
                if offset >= end {
                    is_done = true;
                    return false;
                }
                let (outcome, more) = visit(&FetchedRecord {
                    delivery_count: Some(acquired.delivery_count),
                    record: arrived.record.clone(),
                    ..*arrived
                });
                note(outcomes, next..offset, GAP);
                note(outcomes, offset..offset + 1, outcome as i8);
                (next, goes_on) = (offset + 1, more);
                more
            })?;
            is_done |= progress.is_all;
        }
        if !goes_on {
            return Ok(false);
        }
        note(outcomes, next..end, GAP);
    }
    Ok(true)
}

fn note(outcomes: &mut Vec<AcknowledgementBatch>, offsets: std::ops::Range<Offset>, kind: i8) {
    match outcomes.last_mut() {
        _ if offsets.is_empty() => {}
        Some(last) if last.last_offset + 1 == offsets.start && last.acknowledge_types == [kind] => {
            last.last_offset = offsets.end - 1;
        }
        _ => outcomes.push(AcknowledgementBatch {
            first_offset: offsets.start,
            last_offset: offsets.end - 1,
            acknowledge_types: vec![kind],
        }),
    }
}

/// Fails for the errors that do not go away when the request is repeated.
fn fail_if_lasting(code: i16) -> Result<(), ClientError> {
    match ErrorCode::from_code(code) {
        ErrorCode::TopicAuthorizationFailed
        | ErrorCode::GroupAuthorizationFailed
        | ErrorCode::InvalidTopicException
        | ErrorCode::UnsupportedVersion
        | ErrorCode::InvalidRequest
        | ErrorCode::CorruptMessage => ClientError::check(code, None),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::consumer::chunk::tests::batch;
    use ottla_messages::share_fetch_response::AcquiredRecords;

    /// Accepts all records in these ranges. Returns whether that has worked, and the first offset, last offset and type
    /// of each outcome.
    fn accept(bytes: Vec<u8>, ranges: &[(Offset, Offset)]) -> (bool, Vec<(Offset, Offset, i8)>) {
        let acquired = ranges.iter().map(|&(first_offset, last_offset)| AcquiredRecords {
            first_offset,
            last_offset,
            delivery_count: 1,
        });
        let data = PartitionData {
            records: Some(Records::Bytes(bytes.into())),
            acquired_records: acquired.collect(),
            ..Default::default()
        };
        let mut outcomes = Vec::new();
        let done = read(1, &"t".into(), data, &mut outcomes, &mut |_| (Outcome::Accept, true));
        let outcomes = outcomes
            .iter()
            .map(|one| (one.first_offset, one.last_offset, one.acknowledge_types[0]));
        (done.is_ok(), outcomes.collect())
    }

    #[test]
    fn ranges_that_meet_within_a_batch_are_read_completely() {
        let bytes = batch(0, -1, &["a", "b", "c"]).to_vec();
        assert_eq!(accept(bytes, &[(0, 0), (1, 2)]), (true, vec![(0, 2, 1)]));
    }

    #[test]
    fn the_records_of_a_corrupt_batch_are_not_acknowledged_as_a_gap() {
        let mut bytes = [batch(0, -1, &["a"]), batch(1, -1, &["b"])].concat();
        *bytes.last_mut().unwrap() ^= 1;
        assert_eq!(accept(bytes, &[(0, 1)]), (false, vec![(0, 0, 1)]));
    }
}
