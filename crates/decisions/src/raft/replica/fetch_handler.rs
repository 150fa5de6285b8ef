//! Fetch and FetchSnapshot on the leader: records, the point where a follower's log diverges, and snapshots.

use crate::raft::replica::interface::{Action, Ticket};
use crate::raft::replica::messages::{Response, Source, Unfilled};
use crate::raft::replica::roles::Role;
use crate::raft::replica::rules::{Rule, is_switched_on};
use crate::raft::replica::{LogEnd, Replica};
use crate::raft::requests::TOPIC;
use crate::raft::snapshot::SnapshotId;
use compact_str::CompactString;
use ottla_messages::fetch_request::{FetchPartition, FetchRequest};
use ottla_messages::fetch_response::{self, FetchResponse, FetchableTopicResponse, PartitionData};
use ottla_messages::fetch_snapshot_request::{self, FetchSnapshotRequest};
use ottla_messages::fetch_snapshot_response::{self, FetchSnapshotResponse, PartitionSnapshot, TopicSnapshot};
use ottla_messages::writer::Records;
use ottla_types::clock::Uptime;
use ottla_types::{ErrorCode, Offset, Uuid};

/// Maximum number of fetches that wait for records. Each node has one. Any further fetch is answered at once.
const MAX_WAITING: usize = 2_048;
/// Maximum size of the bytes in a response, whatever the request allows. It is also Kafka's limit for one batch.
const MAX_BYTES: u32 = 8 << 20;

/// A fetch whose log matches the leader's, until it is answered.
pub struct WaitingFetch {
    pub ticket: Ticket,
    pub listener: CompactString,
    offset: Offset,
    max_bytes: u32,
    /// The fetch is answered when the high watermark is above this one (KIP-1166).
    known_high_watermark: Offset,
    until: Uptime,
}

impl Replica {
    pub(super) fn serve_fetch(
        &mut self,
        ticket: Ticket,
        listener: &str,
        request: &FetchRequest,
    ) -> Result<Option<Response>, ErrorCode> {
        self.settings.check_cluster(request.cluster_id.as_ref())?;
        let asked = fetched_partition(request).ok_or(ErrorCode::InvalidRequest)?;
        // The id has moved to another field in version 15. The field that a version lacks is -1.
        let replica = (
            request.replica_state.replica_id.max(request.replica_id),
            asked.replica_directory_id,
        );
        let offset = asked.fetch_offset;
        let epoch = asked.last_fetched_epoch;
        let is_valid = request.max_wait_ms >= 0 && offset >= 0 && (0..=asked.current_leader_epoch).contains(&epoch);
        let checked = match self.check_leader(asked.current_leader_epoch) {
            _ if !is_valid => Err(ErrorCode::InvalidRequest),
            Ok(()) if replica.0 == self.id() => Err(ErrorCode::UnknownServerError),
            checked => checked,
        };
        if let Err(error) = checked {
            return Ok(Some(self.refused_fetch(listener, error)));
        }
        self.note_contact(replica);
        if let Some(correction) = self.correct(LogEnd { offset, epoch }) {
            return Ok(Some(self.fetch_response(listener, correction)));
        }
        // Before version 18 the request has no high watermark. Then the follower hears of each change from now on.
        let known_high_watermark = asked.high_watermark.min(self.high_watermark());
        self.note_progress(replica, offset);
        let fetch = WaitingFetch {
            ticket,
            listener: listener.into(),
            offset,
            max_bytes: limited(request.max_bytes),
            known_high_watermark,
            until: self.now() + request.max_wait_ms.into(),
        };
        match &mut self.role {
            Role::Leader(leading) if leading.waiting.len() < MAX_WAITING => leading.waiting.push(fetch),
            _ => self.answer_fetch(&fetch),
        }
        Ok(None)
    }

    /// Tells a follower whose log ends here to truncate or to fetch a snapshot. `None` if it can simply append.
    fn correct(&self, follower: LogEnd) -> Option<PartitionData> {
        let start = self.log.start();
        // The records that the follower needs, or those that its log could be compared with, have been deleted.
        let is_before_start = follower.offset < start.offset
            || follower.epoch < start.epoch
            || (follower.offset == start.offset && follower.epoch != start.epoch);
        // A follower without any records gets a snapshot, too, because that is faster.
        if let Some(SnapshotId { end_offset, epoch }) = self.log.latest_snapshot()
            && (is_before_start || follower.offset == 0)
        {
            return Some(PartitionData {
                snapshot_id: fetch_response::SnapshotId { end_offset, epoch },
                ..self.served_partition()
            });
        }
        let own = self.log.end_of_epoch(follower.epoch);
        let diverges = (own.epoch != follower.epoch && is_switched_on(Rule::CompareEpochsInFetches))
            || own.offset < follower.offset;
        (diverges && follower.offset > 0).then(|| PartitionData {
            diverging_epoch: fetch_response::EpochEndOffset {
                epoch: own.epoch,
                end_offset: own.offset,
            },
            ..self.served_partition()
        })
    }

    /// Answers the fetches for which there is something new, or whose time is over.
    pub(super) fn answer_waiting_fetches(&mut self) {
        let end = self.durable_end();
        let high_watermark = self.high_watermark();
        let Role::Leader(leading) = &mut self.role else { return };
        let is_ready = |fetch: &mut WaitingFetch| {
            fetch.offset < end || fetch.known_high_watermark < high_watermark || self.timer.is_due(fetch.until)
        };
        let ready: Vec<WaitingFetch> = leading.waiting.extract_if(.., is_ready).collect();
        ready.iter().for_each(|fetch| self.answer_fetch(fetch));
    }

    fn answer_fetch(&mut self, fetch: &WaitingFetch) {
        let response = self.fetch_response(&fetch.listener, self.served_partition());
        let from = fetch.offset;
        let to = self.durable_end();
        let max_bytes = fetch.max_bytes;
        self.outbox.push_ordered(if from < to {
            let source = Source::Log { from, to, max_bytes };
            Action::ReplyWithBytes(fetch.ticket, Unfilled { source, response })
        } else {
            Action::Reply(fetch.ticket, response)
        });
    }

    /// The high watermark that responses show. It is -1 until the leader has committed a record of its own epoch,
    /// because an older value could be below that of the previous leader.
    pub(super) fn high_watermark(&self) -> Offset {
        match &self.role {
            Role::Leader(leading) => leading.high_watermark.unwrap_or(-1),
            _ => -1,
        }
    }

    fn served_partition(&self) -> PartitionData {
        PartitionData {
            high_watermark: self.high_watermark(),
            log_start_offset: self.log.start().offset,
            records: Some(Records::default()),
            ..PartitionData::default()
        }
    }

    pub(super) fn refused_fetch(&self, listener: &str, error: ErrorCode) -> Response {
        let partition = PartitionData {
            error_code: error.code(),
            high_watermark: -1,
            ..self.served_partition()
        };
        self.fetch_response(listener, partition)
    }

    /// Every response names the leader and the epoch. Without them, Kafka takes it for outdated and drops it.
    fn fetch_response(&self, listener: &str, mut partition: PartitionData) -> Response {
        let hint = self.hint(listener);
        partition.current_leader.leader_id = hint.leader_id;
        partition.current_leader.leader_epoch = hint.epoch;
        let endpoints = hint.endpoints.into_iter().map(|endpoint| fetch_response::NodeEndpoint {
            node_id: hint.leader_id,
            host: endpoint.host,
            port: endpoint.port.into(),
            rack: None,
        });
        Response::Fetch(FetchResponse {
            responses: vec![FetchableTopicResponse {
                topic: TOPIC.into(),
                topic_id: Uuid::ONE,
                partitions: vec![partition],
            }],
            node_endpoints: endpoints.collect(),
            ..FetchResponse::default()
        })
    }

    pub(super) fn serve_snapshot(
        &mut self,
        ticket: Ticket,
        listener: &str,
        request: &FetchSnapshotRequest,
    ) -> Result<Option<Response>, ErrorCode> {
        self.settings.check_cluster(request.cluster_id.as_ref())?;
        let [topic] = &request.topics[..] else {
            return Err(ErrorCode::InvalidRequest);
        };
        let [asked] = &topic.partitions[..] else {
            return Err(ErrorCode::InvalidRequest);
        };
        let mut partition = PartitionSnapshot {
            index: asked.partition,
            ..PartitionSnapshot::default()
        };
        if topic.name != TOPIC || asked.partition != 0 {
            partition.error_code = ErrorCode::UnknownTopicOrPartition.code();
            return Ok(Some(self.snapshot_response(listener, &topic.name, partition)));
        }
        let (id, size) = match self.find_snapshot(asked) {
            Ok(found) => found,
            Err(error) => {
                partition.error_code = error.code();
                return Ok(Some(self.snapshot_response(listener, TOPIC, partition)));
            }
        };
        self.note_contact((request.replica_id, asked.replica_directory_id));
        let position = asked.position;
        let length = limited(request.max_bytes).min(u32::try_from(size - position).unwrap_or(u32::MAX));
        partition.snapshot_id.end_offset = id.end_offset;
        partition.snapshot_id.epoch = id.epoch;
        partition.size = size;
        partition.position = position;
        let response = self.snapshot_response(listener, TOPIC, partition);
        let source = Source::Snapshot { id, position, length };
        self.outbox
            .push_ordered(Action::ReplyWithBytes(ticket, Unfilled { source, response }));
        Ok(None)
    }

    /// The requested snapshot and its size.
    fn find_snapshot(&self, asked: &fetch_snapshot_request::PartitionSnapshot) -> Result<(SnapshotId, i64), ErrorCode> {
        self.check_leader(asked.current_leader_epoch)?;
        let id = SnapshotId {
            end_offset: asked.snapshot_id.end_offset,
            epoch: asked.snapshot_id.epoch,
        };
        let size = self.log.snapshot_size(id).ok_or(ErrorCode::SnapshotNotFound)?;
        if (0..size).contains(&asked.position) {
            Ok((id, size))
        } else {
            Err(ErrorCode::PositionOutOfRange)
        }
    }

    fn snapshot_response(&self, listener: &str, topic: &str, mut partition: PartitionSnapshot) -> Response {
        let hint = self.hint(listener);
        partition.current_leader.leader_id = hint.leader_id;
        partition.current_leader.leader_epoch = hint.epoch;
        let endpoints = hint
            .endpoints
            .into_iter()
            .map(|endpoint| fetch_snapshot_response::NodeEndpoint {
                node_id: hint.leader_id,
                host: endpoint.host,
                port: endpoint.port,
            });
        Response::FetchSnapshot(FetchSnapshotResponse {
            topics: vec![TopicSnapshot {
                name: topic.into(),
                partitions: vec![partition],
            }],
            node_endpoints: endpoints.collect(),
            ..FetchSnapshotResponse::default()
        })
    }
}

/// The only partition of a request, if it is that of the metadata log. Versions that name the topic instead of giving
/// its id are refused, as in Kafka.
fn fetched_partition(request: &FetchRequest) -> Option<&FetchPartition> {
    let [topic] = &request.topics[..] else { return None };
    let [partition] = &topic.partitions[..] else {
        return None;
    };
    (topic.topic_id == Uuid::ONE && partition.partition == 0).then_some(partition)
}

fn limited(max_bytes: i32) -> u32 {
    u32::try_from(max_bytes).unwrap_or(0).min(MAX_BYTES)
}
