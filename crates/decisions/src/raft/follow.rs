//! An observer of the metadata quorum. It finds the leader, fetches from it, and checks the responses.
//!
//! This state machine uses no socket, file or clock. `next` returns the next request or a time to wait; `answered`
//! and `unanswered` take the result. Only one request is in flight at a time. Data from other nodes is always
//! checked.

mod terms;

pub use terms::{Answer, Effect, Fatal, KnownLeader, LocalLog, LogEnd, ObserverSettings, Question, Step};

use crate::raft::fetched::{Fetched, address, judge, next_part, only_partition, truncation_point};
use crate::raft::questions::Position;
use crate::raft::snapshot::SnapshotId;
use bytes::Bytes;
use ottla_base::config::voters::Address;
use ottla_base::error_code::ErrorCode;
use ottla_base::types::{LeaderEpoch, NodeId, Offset, Timestamp};
use ottla_schema::fetch_response::{FetchResponse, PartitionData};
use ottla_schema::fetch_snapshot_response::{FetchSnapshotResponse, PartitionSnapshot};
use std::fmt;

/// Maximum delay between requests. The delay doubles with each failure up to this value.
const LONGEST_BACKOFF_MS: i64 = 1_000;

/// A snapshot that is being fetched.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Fetching {
    id: SnapshotId,
    /// Number of bytes received so far, which is where the next part begins.
    position: i64,
}

/// The information about the leader that both Fetch and FetchSnapshot responses contain.
struct LeaderHint {
    error: ErrorCode,
    leader: Option<NodeId>,
    epoch: LeaderEpoch,
    /// Address of the leader in the response.
    address: Option<Address>,
    /// Address to use if the response contains none: the configured one, or that of the server that sent the response.
    presumed: Option<Address>,
}

/// The state of an observer. It follows the metadata log, and has no vote.
pub struct QuorumObserver {
    rules: ObserverSettings,
    /// The highest leader epoch that this node has seen.
    epoch: LeaderEpoch,
    leader: Option<KnownLeader>,
    /// The leader's high watermark, limited to the end of the local log. `None` until a leader has reported one.
    high_watermark: Option<Offset>,
    /// First high watermark that a leader reported. It may be above the end of the local log.
    first_told: Option<Offset>,
    /// Everything below this offset is committed, whatever high watermark the leader reports.
    floor: Offset,
    fetching: Option<Fetching>,
    /// Requests go to the leader until this time. After that, the observer asks the configured servers for a leader.
    patience_until: Timestamp,
    /// No request is sent before this time. Failures move it into the future.
    not_before: Timestamp,
    /// Number of failed requests since the last success. It decides the length of the backoff.
    failures: u32,
    /// Counts the requests to configured servers, so that they are asked in turn.
    next_server: usize,
    /// Where the last request went.
    asked: Option<Address>,
}

impl QuorumObserver {
    /// `epoch` is the highest leader epoch that this node has seen. `floor` is the end offset of its latest snapshot,
    /// or 0.
    pub fn new(rules: ObserverSettings, epoch: LeaderEpoch, floor: Offset) -> QuorumObserver {
        QuorumObserver {
            rules,
            epoch,
            leader: None,
            high_watermark: None,
            first_told: None,
            floor,
            fetching: None,
            patience_until: 0,
            not_before: Timestamp::MIN,
            failures: 0,
            next_server: 0,
            asked: None,
        }
    }

    pub fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    /// The first high watermark that a leader reported. A node that has applied everything up to it has caught up.
    pub fn first_told(&self) -> Option<Offset> {
        self.first_told
    }

    /// Whether the last request succeeded.
    pub fn is_served(&self) -> bool {
        self.failures == 0
    }

    /// Returns the next request and its destination, or a time to wait for. After a request, call `answered` or
    /// `unanswered` before calling this again.
    pub fn next(&mut self, now: Timestamp, log: &dyn LocalLog) -> Step {
        if now < self.not_before {
            return Step::WaitUntil(self.not_before);
        }
        let leader = self.leader.as_ref().and_then(|leader| leader.address.clone());
        let leader = leader.filter(|_| now < self.patience_until);
        let question = match self.fetching.filter(|_| leader.is_some()) {
            Some(part) => Question::Snapshot(self.rules.asker.snapshot(self.epoch, part.id, part.position)),
            None => Question::Fetch(self.rules.asker.fetch(self.position(log))),
        };
        let Some(address) = leader.or_else(|| self.server()) else {
            return Step::WaitUntil(now + LONGEST_BACKOFF_MS);
        };
        self.asked = Some(address.clone());
        Step::Ask(address, question)
    }

    /// The next of the configured servers. Any of them can tell who the leader is.
    fn server(&mut self) -> Option<Address> {
        let servers = &self.rules.servers;
        let server = servers.get(self.next_server % servers.len().max(1)).cloned();
        self.next_server = self.next_server.wrapping_add(1);
        server
    }

    fn position(&self, log: &dyn LocalLog) -> Position {
        let end = log.end();
        Position {
            leader_epoch: self.epoch,
            offset: end.offset,
            last_epoch: end.epoch,
            high_watermark: self.high_watermark.unwrap_or(-1),
        }
    }

    /// The offset below which the local log must never be truncated.
    fn committed(&self) -> Offset {
        self.high_watermark.unwrap_or(0).max(self.floor)
    }

    /// Called when there was no response, or an invalid one.
    pub fn unanswered(&mut self, now: Timestamp) {
        // Ask the other servers next. They may know a new leader.
        self.patience_until = now;
        self.back_off(now);
    }

    /// Counts a failure and delays the next request, twice as long as after the previous failure.
    fn back_off(&mut self, now: Timestamp) {
        let doubled = self.rules.retry_backoff_ms.max(1) << self.failures.min(10);
        self.failures = self.failures.saturating_add(1);
        self.not_before = now.saturating_add(doubled.min(LONGEST_BACKOFF_MS));
    }

    /// Rejects a response: counts it as a failure, and returns a warning for the operator.
    fn refuse(&mut self, now: Timestamp, why: impl fmt::Display) -> Vec<Effect> {
        let from = match &self.asked {
            Some(address) => format!("{}:{}", address.host, address.port),
            None => "nobody".to_owned(),
        };
        self.unanswered(now);
        vec![Effect::Warn(format!("The controller at {from} answered with {why}."))]
    }

    /// Resets the backoff, and gives the leader another fetch timeout.
    fn succeeded(&mut self, now: Timestamp) {
        self.failures = 0;
        self.patience_until = now + self.rules.fetch_timeout_ms;
    }

    /// Handles the response to the last request. The caller must carry out the effects in their order before it calls
    /// `next` again.
    pub fn answered(&mut self, now: Timestamp, answer: Answer, log: &dyn LocalLog) -> Result<Vec<Effect>, Fatal> {
        match answer {
            Answer::Fetch(answer) => self.fetched(now, answer, log),
            Answer::Snapshot(answer) => self.snapshot_part(now, answer),
        }
    }

    fn fetched(&mut self, now: Timestamp, answer: FetchResponse, log: &dyn LocalLog) -> Result<Vec<Effect>, Fatal> {
        if answer.error_code != 0 {
            return Ok(self.refused(now, answer.error_code));
        }
        let Some(partition) = only_partition(&answer) else {
            return Ok(self.refuse(now, "something else than the metadata log"));
        };
        let current = &partition.current_leader;
        let endpoints = answer.node_endpoints.iter();
        let address = endpoints
            .filter(|node| node.node_id == current.leader_id)
            .find_map(|node| address(&node.host, node.port));
        let heard = self.heard(partition.error_code, (current.leader_id, current.leader_epoch), address);
        let (mut effects, usable) = self.learn(now, heard);
        if usable {
            effects.extend(self.take_in(now, partition, log)?);
        }
        Ok(effects)
    }

    fn heard(&self, error: i16, (id, epoch): (NodeId, LeaderEpoch), address: Option<Address>) -> LeaderHint {
        let error = ErrorCode::from_code(error);
        let voter = self.rules.voters.iter().find(|(voter, _)| *voter == id);
        let configured = voter.map(|(_, address)| address.clone());
        // Only the leader answers without an error. So if there is no error, the server that was asked is the leader.
        let asked = || self.asked.clone().filter(|_| error.is_none());
        LeaderHint {
            error,
            leader: (id >= 0).then_some(id),
            epoch,
            address,
            presumed: configured.or_else(asked),
        }
    }

    /// Updates the leader and the epoch from a response. Returns `true` if the rest of the response can be used.
    fn learn(&mut self, now: Timestamp, heard: LeaderHint) -> (Vec<Effect>, bool) {
        // The server is behind this node, so what it says about the leader is out of date.
        if heard.epoch < self.epoch || heard.error == ErrorCode::UnknownLeaderEpoch {
            self.unanswered(now);
            return (Vec::new(), false);
        }
        let newer = heard.epoch > self.epoch;
        let known = self.leader.clone().filter(|_| !newer);
        let leader = match (known, heard.leader) {
            (known, None) => known,
            (None, Some(id)) => Some(KnownLeader {
                id,
                address: heard.address.or(heard.presumed),
            }),
            (Some(known), Some(id)) if known.id == id => Some(KnownLeader {
                id,
                address: heard.address.or(known.address).or(heard.presumed),
            }),
            (Some(known), Some(id)) => {
                // An epoch has only one leader, so this response cannot be trusted.
                let why = format!("leader {id} of epoch {}, which {} leads", heard.epoch, known.id);
                return (self.refuse(now, why), false);
            }
        };
        let found = leader.is_some() && (newer || self.leader.is_none());
        let news = newer || leader != self.leader;
        let mut effects = Vec::new();
        if newer {
            // Snapshots of two leaders can differ in their bytes, so a partial download is useless with a new leader.
            effects.extend(self.fetching.take().map(|part| Effect::SnapshotDropped(part.id)));
        }
        if news {
            self.epoch = heard.epoch;
            self.leader = leader;
            let (epoch, leader) = (self.epoch, self.leader.clone());
            effects.push(Effect::Leader { epoch, leader });
        }
        let redirected = matches!(
            heard.error,
            ErrorCode::FencedLeaderEpoch | ErrorCode::NotLeaderOrFollower
        );
        if !redirected && !newer && self.leader.is_some() {
            return (effects, true);
        }
        // A named leader gets its normal time to answer. If no leader was known before, it is asked at once.
        if !found {
            self.back_off(now);
        }
        self.patience_until = now + self.rules.fetch_timeout_ms;
        (effects, false)
    }

    /// Handles an error that concerns the whole request.
    fn refused(&mut self, now: Timestamp, error_code: i16) -> Vec<Effect> {
        match ErrorCode::from_code(error_code) {
            ErrorCode::InconsistentClusterId => {
                let cluster = self.rules.asker.cluster_id.clone();
                let why = format!("INCONSISTENT_CLUSTER_ID: it belongs to another cluster than {cluster}");
                let effects = self.refuse(now, why);
                self.not_before = now + LONGEST_BACKOFF_MS;
                effects
            }
            error => self.refuse(now, format_args!("error {error_code} ({error:?})")),
        }
    }

    /// Handles the leader's response to a fetch. It has one of four things: an error, the point where the logs diverge,
    /// a snapshot to fetch instead, or records.
    fn take_in(&mut self, now: Timestamp, answer: &PartitionData, log: &dyn LocalLog) -> Result<Vec<Effect>, Fatal> {
        if answer.error_code != 0 {
            return Ok(self.refused(now, answer.error_code));
        }
        match Fetched::of(answer) {
            Fetched::Diverging(at) => self.truncate(now, at, log),
            Fetched::Snapshot(id) => self.begin_snapshot(now, id),
            Fetched::Records(records) => Ok(self.append(now, &records, answer.high_watermark, log)),
        }
    }

    /// Checks the fetched batches, and returns the effects that append them and move the high watermark.
    fn append(&mut self, now: Timestamp, records: &Bytes, high_watermark: Offset, log: &dyn LocalLog) -> Vec<Effect> {
        let (batches, end) = match judge(records, log.end(), self.epoch) {
            Ok(judged) => judged,
            Err(fault) => return self.refuse(now, fault),
        };
        self.succeeded(now);
        // The leader sends records again, so a snapshot that was being fetched is no longer needed.
        let mut effects: Vec<Effect> = Vec::new();
        effects.extend(self.fetching.take().map(|part| Effect::SnapshotDropped(part.id)));
        if !batches.is_empty() {
            let leader_epoch = self.epoch;
            effects.push(Effect::Append { batches, leader_epoch });
        }
        // The leader reports -1 until it has committed a record of its own epoch. The local high watermark never goes
        // down.
        if high_watermark >= 0 {
            self.first_told.get_or_insert(high_watermark);
        }
        let told = high_watermark.min(end.offset);
        if told >= 0 && self.high_watermark.is_none_or(|known| told > known) {
            self.high_watermark = Some(told);
            effects.push(Effect::HighWatermark(told));
        }
        effects
    }

    /// Truncates the local log to the point where it matches the leader's. `leaders` is the last epoch that both logs
    /// may share, and its end offset in the leader's log.
    fn truncate(&mut self, now: Timestamp, leaders: LogEnd, log: &dyn LocalLog) -> Result<Vec<Effect>, Fatal> {
        let to = truncation_point(leaders, log, self.committed())?;
        if to >= log.end().offset {
            return Ok(self.refuse(
                now,
                format_args!("the end of epoch {} at {to}, where this log ends", leaders.epoch),
            ));
        }
        self.succeeded(now);
        Ok(vec![Effect::Truncate(to)])
    }

    /// Starts to fetch the snapshot that the leader has named. A leader does that when its log no longer has the
    /// requested offset.
    fn begin_snapshot(&mut self, now: Timestamp, id: SnapshotId) -> Result<Vec<Effect>, Fatal> {
        if id.end_offset <= 0 || id.epoch < 0 || id.epoch > self.epoch {
            return Ok(self.refuse(
                now,
                format_args!("a snapshot at {} of epoch {}", id.end_offset, id.epoch),
            ));
        }
        let committed = self.committed();
        if id.end_offset < committed {
            let end = id.end_offset;
            return Err(Fatal::Snapshot { end, committed });
        }
        self.succeeded(now);
        if self.fetching.is_some_and(|part| part.id == id) {
            return Ok(Vec::new());
        }
        let dropped = self.fetching.replace(Fetching { id, position: 0 });
        Ok(dropped
            .into_iter()
            .map(|part| Effect::SnapshotDropped(part.id))
            .collect())
    }

    /// Handles a FetchSnapshot response, with the same checks of the leader as for a Fetch response.
    fn snapshot_part(&mut self, now: Timestamp, answer: FetchSnapshotResponse) -> Result<Vec<Effect>, Fatal> {
        if answer.error_code != 0 {
            return Ok(self.refused(now, answer.error_code));
        }
        let [topic] = &answer.topics[..] else {
            return Ok(self.refuse(now, "no snapshot"));
        };
        let [partition] = &topic.partitions[..] else {
            return Ok(self.refuse(now, "no snapshot"));
        };
        let current = &partition.current_leader;
        let endpoints = answer.node_endpoints.iter();
        let address = endpoints
            .filter(|node| node.node_id == current.leader_id)
            .find_map(|node| address(&node.host, node.port.into()));
        let heard = self.heard(partition.error_code, (current.leader_id, current.leader_epoch), address);
        let (mut effects, usable) = self.learn(now, heard);
        if usable {
            effects.extend(self.extend_snapshot(now, partition));
        }
        Ok(effects)
    }

    /// Takes the next part of the snapshot. Anything but the part that was asked for ends the download.
    fn extend_snapshot(&mut self, now: Timestamp, part: &PartitionSnapshot) -> Vec<Effect> {
        let Some(Fetching { id, position }) = self.fetching else {
            return Vec::new();
        };
        let Some(bytes) = next_part(part, id, position) else {
            // The leader may have deleted the snapshot in the meantime. The next fetch response will name a newer one.
            let gone = ErrorCode::from_code(part.error_code) == ErrorCode::SnapshotNotFound;
            let mut effects = match (gone, part.error_code) {
                (true, _) => {
                    self.back_off(now);
                    Vec::new()
                }
                (false, 0) => self.refuse(now, "another part of the snapshot than the one asked for"),
                (false, error) => self.refused(now, error),
            };
            self.fetching = None;
            effects.push(Effect::SnapshotDropped(id));
            return effects;
        };
        self.succeeded(now);
        let end = position + bytes.len() as i64;
        let mut effects = vec![Effect::Snapshot { id, position, bytes }];
        if end < part.size {
            self.fetching = Some(Fetching { id, position: end });
        } else {
            self.fetching = None;
            effects.push(Effect::SnapshotComplete(id));
        }
        effects
    }

    /// Called when the snapshot has replaced the log. Everything in a snapshot is committed.
    pub fn snapshot_installed(&mut self, id: SnapshotId) {
        self.high_watermark = Some(self.committed().max(id.end_offset));
    }

    /// Called when the snapshot is complete but cannot be read.
    pub fn snapshot_damaged(&mut self, now: Timestamp) {
        self.unanswered(now);
        self.not_before = now + LONGEST_BACKOFF_MS;
    }
}

#[cfg(test)]
mod tests;
