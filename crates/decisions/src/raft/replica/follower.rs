//! Fetch and FetchSnapshot on a follower or an observer: it finds the leader, and copies the leader's log.
//!
//! The leader takes the offset in a voter's fetch as the promise that everything below it is on disk. So a controller
//! fetches again only after its flush, even as an observer: the leader may already have made it a voter.

use crate::raft::replica::calls::{Call, Lane};
use crate::raft::replica::fetched::{Fetched, next_part, only_partition, truncation_point};
use crate::raft::replica::interface::{CallError, Write};
use crate::raft::replica::messages::{LeaderHint, Request, hint_in};
use crate::raft::replica::outbox::Durability;
use crate::raft::replica::outline::{LogOutline, StoredSnapshot};
use crate::raft::replica::roles::Role;
use crate::raft::replica::rules::{Rule, is_switched_on};
use crate::raft::replica::voters::{address_on, endpoint};
use crate::raft::replica::{Fatal, LogEnd, Replica};
use crate::raft::requests::Position;
use crate::raft::snapshot::{SnapshotId, read_snapshot};
use bytes::Bytes;
use ottla_config::voters::Address;
use ottla_messages::fetch_response::FetchResponse;
use ottla_messages::fetch_snapshot_response::FetchSnapshotResponse;
use ottla_types::clock::Uptime;
use ottla_types::{ErrorCode, Offset};

/// The state of a follower.
pub struct Following {
    /// The leader counts as alive until this time. `None` if it has not answered yet, or is known to be gone.
    pub trusted_until: Option<Uptime>,
    /// When the last fetch was sent, if the log reached the leader's high watermark with it.
    pub caught_up_as_of: Option<Uptime>,
    /// When the follower next checks its entry in the voter set. `None` if this leader needs no more reports.
    pub check_entry_at: Option<Uptime>,
    /// The leader has not answered, so the next fetch goes to another node, which may know a new leader.
    ask_elsewhere: bool,
    /// A snapshot that is being fetched, and its bytes so far. The snapshots of two leaders can differ in their bytes,
    /// so the download ends with the role.
    download: Option<(SnapshotId, Vec<u8>)>,
}

impl Following {
    pub fn new(now: Uptime) -> Following {
        Following {
            trusted_until: None,
            caught_up_as_of: None,
            check_entry_at: Some(now),
            ask_elsewhere: false,
            download: None,
        }
    }
}

/// Why a response of the leader was not used. The text continues "The controller answered with".
type BadResponse = String;

impl Replica {
    /// Sends the next fetch, if none is in flight.
    pub(super) fn fetch(&mut self) {
        if !self.may_call(Lane::Fetch) {
            return;
        }
        let following = match &self.role {
            Role::Follower(following) if !following.ask_elsewhere => Some(following),
            _ => None,
        };
        let leader = following.and_then(|_| self.leader_address());
        let requester = &self.settings.requester;
        let end = self.log.end();
        let request = match following.and_then(|following| following.download.as_ref()) {
            Some((id, bytes)) if leader.is_some() => {
                Request::FetchSnapshot(requester.snapshot(self.election.epoch, *id, bytes.len() as i64))
            }
            _ => Request::Fetch(requester.fetch(Position {
                leader_epoch: self.election.epoch,
                offset: end.offset,
                last_epoch: end.epoch,
                high_watermark: self.first_reported.map_or(-1, |_| self.committed),
            })),
        };
        if let Some(to) = leader.or_else(|| self.next_server()).or_else(|| self.leader_address()) {
            self.call(Lane::Fetch, to, request);
        }
    }

    /// The next of the other nodes that may know the leader.
    fn next_server(&mut self) -> Option<Address> {
        let listener = &self.settings.listener;
        let skipped = [address_on(&self.settings.endpoints, listener), self.leader_address()];
        let voters = self.voters().except(self.id());
        let voters = voters.filter_map(|voter| address_on(&voter.endpoints, listener));
        let mut servers = self.settings.servers.clone();
        servers.extend(voters.filter(|address| !self.settings.servers.contains(address)));
        servers.retain(|address| !skipped.iter().flatten().any(|skipped| skipped == address));
        self.next_server = self.next_server.wrapping_add(1);
        servers.get(self.next_server % servers.len().max(1)).cloned()
    }

    pub(super) fn fetch_failed(&mut self, call: &Call, failure: CallError) {
        let was_leader = self.leader_address().as_ref() == Some(&call.to);
        if was_leader && self.switch_leader_address() {
            return;
        }
        if let Role::Follower(following) = &mut self.role {
            following.ask_elsewhere = was_leader;
        }
        if failure == CallError::UnsupportedVersion {
            self.warn_of_response(call, "versions of Fetch that are older than those of Kafka 3.9");
        }
        if was_leader && failure == CallError::Refused {
            // The short wait lets the other followers notice it, too.
            self.give_up_leader(self.settings.election_timeout_ms / 20 + self.turn_delay_ms());
        }
    }

    /// The followers lose their leader at the same moment. They stand in the order of their ids, because a tie would
    /// cost a whole election timeout.
    fn turn_delay_ms(&self) -> i64 {
        let others = self.voters().except(self.election.leader.unwrap_or(-1));
        let rank = others.take_while(|voter| voter.voter_id < self.id()).count() as i64;
        (self.settings.election_timeout_ms / 10).saturating_mul(rank)
    }

    /// Called when the leader is known to be gone. The follower grants pre-votes from now on, and asks for them itself
    /// after this delay. If it is wrong, the other voters reject that, and the leader is not disturbed.
    pub(super) fn give_up_leader(&mut self, delay_ms: i64) {
        if let Role::Follower(following) = &mut self.role {
            following.trusted_until = None;
            self.role_until = self.role_until.min(self.timer.now.uptime + delay_ms);
        }
    }

    pub(super) fn fetched(&mut self, call: &Call, response: &FetchResponse) -> Result<(), Fatal> {
        let Some(answer) = only_partition(response) else {
            self.conclude(call, Err("something other than the metadata log".to_owned()));
            return Ok(());
        };
        let hint = hint_in!(response, answer.current_leader, &self.settings.listener);
        if self.is_from_leader(call, hint, answer.error_code) {
            let taken = match Fetched::of(answer) {
                _ if answer.error_code != 0 => Err(ErrorCode::from_code(answer.error_code).name()),
                Fetched::Diverging(leaders) => self.truncate(leaders)?,
                Fetched::Snapshot(id) => self.begin_download(id)?,
                Fetched::Records(records) => self.take_records(call, &records, answer.high_watermark),
            };
            self.conclude(call, taken);
        }
        Ok(())
    }

    /// Learns the leader from a response. Returns whether the leader of this node's epoch has sent it.
    fn is_from_leader(&mut self, call: &Call, mut hint: LeaderHint, error_code: i16) -> bool {
        use ErrorCode::{FencedLeaderEpoch, NotLeaderOrFollower, UnknownLeaderEpoch};
        let error = ErrorCode::from_code(error_code);
        let is_redirected = matches!(error, FencedLeaderEpoch | UnknownLeaderEpoch | NotLeaderOrFollower);
        let is_from_leader = !is_redirected && hint.epoch == self.election.epoch && hint.leader_id >= 0;
        // Only the leader answers without an error, so it can be reached at the address that was asked.
        if error.is_none() && hint.endpoints.is_empty() {
            hint.endpoints
                .extend(endpoint(&self.settings.listener, &call.to.host, call.to.port));
        }
        // This comes first, because a new leader that the response names gets a new role without this failure.
        if !is_from_leader {
            self.fetch_failed(call, CallError::NoResponse);
        }
        self.learn(hint) && is_from_leader && matches!(self.role, Role::Follower(_))
    }

    /// A usable response starts the fetch timeout again, and the next fetch follows without a delay.
    fn conclude(&mut self, call: &Call, taken: Result<(), BadResponse>) {
        if let Err(complaint) = taken {
            self.warn_of_response(call, complaint);
            return self.fetch_failed(call, CallError::NoResponse);
        }
        let until = self.now() + self.settings.fetch_timeout_ms.max(1);
        let turn_delay_ms = self.turn_delay_ms();
        if let Role::Follower(following) = &mut self.role {
            following.trusted_until = Some(until);
            following.ask_elsewhere = false;
            self.role_until = until + turn_delay_ms;
            self.calls.reset(Lane::Fetch);
        }
    }

    fn take_records(&mut self, call: &Call, records: &Bytes, high_watermark: Offset) -> Result<(), BadResponse> {
        let batches = self
            .log
            .extend(records, self.election.epoch)
            .map_err(|fault| fault.to_string())?;
        if !batches.is_empty() {
            let durability = match (self.settings.is_controller(), is_switched_on(Rule::FlushBeforeFetching)) {
                (true, true) => Durability::BeforeSpeaking,
                (true, false) => Durability::BeforeCounting,
                (false, _) => Durability::NotNeeded,
            };
            self.outbox.write(Write::Append(batches), durability);
        }
        let end = self.log.end().offset;
        if let Role::Follower(following) = &mut self.role {
            following.download = None;
            following.caught_up_as_of = (0..=end).contains(&high_watermark).then_some(call.sent_at);
        }
        if high_watermark >= 0 {
            self.first_reported.get_or_insert(high_watermark);
        }
        // The leader has just confirmed that the logs match up to here. Other responses do not, and commit nothing.
        self.commit(high_watermark.min(end));
        Ok(())
    }

    fn truncate(&mut self, leaders: LogEnd) -> Result<Result<(), BadResponse>, Fatal> {
        let to = truncation_point(leaders, &self.log, self.log.protected(self.committed))?;
        if to >= self.log.end().offset {
            return Ok(Err(format!(
                "the end of epoch {} at {to}, where this log ends",
                leaders.epoch
            )));
        }
        self.log.truncate(to);
        // Without a flush, a power failure could leave a mix of the old records and those that replace them.
        self.outbox.write(Write::Truncate(to), Durability::BeforeSpeaking);
        Ok(Ok(()))
    }

    fn begin_download(&mut self, id: SnapshotId) -> Result<Result<(), BadResponse>, Fatal> {
        let end = id.end_offset;
        let committed = self.committed;
        // No real log comes near the upper limit, which keeps later offsets from overflowing.
        if !(1..Offset::MAX / 2).contains(&end) || !(0..=self.election.epoch).contains(&id.epoch) {
            return Ok(Err(format!("a snapshot at {end} of epoch {}", id.epoch)));
        }
        if end < committed {
            return Err(Fatal::Snapshot { end, committed });
        }
        if let Role::Follower(following) = &mut self.role {
            following.caught_up_as_of = None;
            following.download.take_if(|(begun, _)| *begun != id);
            following.download.get_or_insert((id, Vec::new()));
        }
        Ok(Ok(()))
    }

    pub(super) fn snapshot_fetched(&mut self, call: &Call, response: &FetchSnapshotResponse) {
        let mut parts = response.topics.iter().flat_map(|topic| &topic.partitions);
        let (Some(part), None) = (parts.next(), parts.next()) else {
            return self.conclude(call, Err("no snapshot".to_owned()));
        };
        let hint = hint_in!(response, part.current_leader, &self.settings.listener);
        if !self.is_from_leader(call, hint, part.error_code) {
            return;
        }
        let Role::Follower(following) = &mut self.role else {
            return;
        };
        // Anything but the part that was asked for ends the download.
        let Some((id, mut bytes)) = following.download.take() else {
            return;
        };
        let taken = match (
            next_part(part, id, bytes.len() as i64),
            ErrorCode::from_code(part.error_code),
        ) {
            (Some(more), _) => {
                bytes.extend_from_slice(&more);
                if (bytes.len() as i64) < part.size {
                    following.download = Some((id, bytes));
                    Ok(())
                } else {
                    self.install(id, bytes.into())
                }
            }
            // The leader has deleted the snapshot in the meantime. The next fetch response will name a newer one.
            (None, ErrorCode::SnapshotNotFound) => return,
            (None, ErrorCode::None) => Err("another part of the snapshot than the one asked for".to_owned()),
            (None, error) => Err(error.name()),
        };
        self.conclude(call, taken);
    }

    /// Replaces the log with a complete snapshot. The leader names a snapshot only if the local log has no committed
    /// record beyond it.
    fn install(&mut self, id: SnapshotId, bytes: Bytes) -> Result<(), BadResponse> {
        let damaged = |why: &dyn std::fmt::Display| format!("a snapshot that cannot be read: {why}");
        let head = read_snapshot(&bytes, |_| {}).map_err(|error| damaged(&error))?;
        let size = bytes.len() as i64;
        let log = LogOutline::starting_at(id).with_snapshot(StoredSnapshot { id, size }, head.voters.as_ref());
        let earlier = (self.log.committed_earlier, self.log.held_earlier);
        self.log = log.map_err(|fault| damaged(&fault))?;
        (self.log.committed_earlier, self.log.held_earlier) = earlier;
        self.outbox
            .write(Write::InstallSnapshot(id, bytes), Durability::BeforeSpeaking);
        self.commit(id.end_offset);
        Ok(())
    }
}
