//! One replica of the metadata log that can lead and follow: KRaft (KIP-595, KIP-630, KIP-853, KIP-996) as a state
//! machine. It takes and gives Kafka's own messages, so the other nodes may be Kafka's controllers from 3.9 on.
//!
//! # Using it
//!
//! 1. Read `quorum-state`, and describe the files in a `LogOutline`. If the log does not contain the end of the latest
//!    snapshot with its epoch, a crash has interrupted the installation of that snapshot: delete the log first.
//! 2. Create the `Replica`, and pass it `Event::Timer`.
//! 3. Pass each `Event` to `step`, and carry out the actions. Pass `Event::Timer` when `deadline` has come.
//! 4. After `Leadership::Local`, the controller writes its records with `append`. They are decided when an
//!    `Action::Commit` passes them before the next `Action::Announce`. Otherwise the next leader may keep or drop them.
//!
//! # Which action comes before which
//!
//! - `Write`, `ReplyWithBytes`, `Commit`, `Announce` and `Stopped` take effect in their order, also from one step to
//!   the next. They may run on another thread while the replica takes more events.
//! - `ReplyWithBytes` must have *copied* the records before a later `Truncate` or `InstallSnapshot` begins. A range of
//!   a file that is sent later could contain the records of another leader by then.
//! - `Flush` begins after all earlier writes. Later actions need not wait for it.
//! - `Send`, `Reply` and `Warn` wait for nothing. The replica gives out no message, `Commit` or `Announce` before the
//!   writes that it relies on are reported as flushed (`outbox.rs`).
//! - If a write or a flush fails, or `step` returns `Fatal`, the replica must not be used any more.
//!
//! # Roles
//!
//! | role | does | becomes |
//! |---|---|---|
//! | unattached | asks other nodes for the leader; may vote | prospective after the election timeout |
//! | prospective | asks for pre-votes, which change no epoch | candidate with a majority; else what it was before |
//! | candidate | asks for votes in a new epoch | leader with a majority; prospective after the election timeout |
//! | leader | appends, serves fetches, commits | resigned without a majority, at shutdown, or when it was removed |
//! | resigned | names its successors | unattached in the next epoch |
//! | follower | fetches | prospective after the fetch timeout |
//!
//! A message with a higher epoch makes every role a follower or unattached. An observer is a follower or unattached,
//! and starts no election.
//!
//! `roles.rs` has these transitions, `election.rs` the votes, and `quorum_epoch.rs` BeginQuorumEpoch and
//! EndQuorumEpoch. `leader.rs` commits, `fetch_handler.rs` answers fetches, and `follower.rs` sends them.
//! `membership.rs` and `update_voter.rs` change the voter set on the leader, and `auto_join.rs` asks for such changes.
//!
//! # Differences from Kafka
//!
//! None of them changes what a message means.
//!
//! - A follower whose leader has resigned or refuses connections grants pre-votes, and soon asks for them itself.
//! - Followers that lose their leader stand one after the other, in the order of their ids.
//! - A prospective asks again if a minority has rejected its pre-vote.
//! - A leader sends only flushed records, and resigns if a flush hangs.
//! - A removed voter can be elected until it knows that its removal is committed.
//! - A new voter must have been caught up within the last seconds, not at any time.
//! - A voter's new address is tested with BeginQuorumEpoch instead of ApiVersions, and so is the leader's own.
//! - A follower that does not reach the leader at the address that it announces tries the one in the voter set.
//! - Two leaders in one epoch cause a warning, and the message is refused. Kafka ends its process.
//! - The only voter ignores higher epochs while it leads.
//! - A candidate that restarts does not continue its election.

mod auto_join;
mod calls;
mod describe_quorum;
mod election;
mod fetch_handler;
mod fetched;
mod follower;
mod interface;
mod leader;
mod membership;
mod messages;
mod outbox;
mod outline;
mod quorum_epoch;
mod roles;
mod rules;
mod update_voter;
mod voters;

pub use fetched::Fault;
pub use interface::{
    Action, CallError, CallId, ChangeRefused, Event, Fatal, KnownLeader, Leadership, LogEnd, NotLeader, Now, RoleName,
    Settings, Status, Ticket, Write,
};
pub use messages::{Request, Response, Source, Unfilled};
pub use outline::{LogOutline, StoredSnapshot};
pub use voters::Voters;

use crate::raft::quorum_state::QuorumState;
use calls::{Call, Calls, Lane};
use ottla_config::voters::Address;
use ottla_messages::voters_record::Endpoint;
use ottla_types::clock::Uptime;
use ottla_types::seeded::SplitMix;
use ottla_types::{ErrorCode, NodeId, Offset};
use outbox::Outbox;
use roles::{Election, Role};

/// The state of one node in the metadata quorum.
pub struct Replica {
    settings: Settings,
    static_voters: Voters,
    log: LogOutline,
    election: Election,
    /// Where the leader of this epoch listens, according to messages. The voter set fills the gaps.
    leader_endpoints: Vec<Endpoint>,
    /// An address that a leader has announced, and at which it did not answer. Its address in the voter set is used.
    avoided_address: Option<Address>,
    role: Role,
    /// The end of the role's election timeout or fetch timeout.
    role_until: Uptime,
    /// Set by each change of the role, so that the new role acts within the same step.
    role_changed: bool,
    /// The highest high watermark that this node has known in any role.
    committed: Offset,
    first_reported: Option<Offset>,
    announced: Option<Leadership>,
    shutdown: Shutdown,
    /// Counts the fetches from other nodes than the leader, so that they are asked in turn.
    next_server: usize,
    calls: Calls,
    outbox: Outbox,
    timer: Timer,
    random: SplitMix,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Shutdown {
    NotAsked,
    Until(Uptime),
    Complete,
}

/// The time of the current step, and the earliest later time that the step has asked about.
struct Timer {
    now: Now,
    next: Option<Uptime>,
}

impl Timer {
    /// Whether this time has come. If not, the replica is woken then. So no timeout can be checked but not scheduled.
    fn is_due(&mut self, at: Uptime) -> bool {
        if at > self.now.uptime {
            self.next = Some(self.next.map_or(at, |next| next.min(at)));
        }
        at <= self.now.uptime
    }
}

impl Replica {
    /// `state` is the content of `quorum-state`, if the file exists. The election timeouts are drawn from `seed`, which
    /// must differ between the nodes.
    pub fn new(settings: Settings, state: Option<&QuorumState>, log: LogOutline, now: Now, seed: u64) -> Replica {
        let mut replica = Replica {
            static_voters: Voters::configured(&settings.static_voters, &settings.listener),
            settings,
            election: Election::restored(state, log.end().epoch),
            committed: log.latest_snapshot().map_or(0, |id| id.end_offset),
            log,
            leader_endpoints: Vec::new(),
            avoided_address: None,
            role: Role::Unattached,
            role_until: now.uptime,
            role_changed: false,
            first_reported: None,
            announced: None,
            shutdown: Shutdown::NotAsked,
            next_server: 0,
            calls: Calls::default(),
            outbox: Outbox::default(),
            timer: Timer {
                now,
                next: Some(now.uptime),
            },
            random: SplitMix(seed),
        };
        replica.resume();
        replica
    }

    /// Handles one event, and everything that is due at this time.
    pub fn step(&mut self, now: Now, event: Event) -> Result<Vec<Action>, Fatal> {
        if self.shutdown == Shutdown::Complete {
            return Ok(Vec::new());
        }
        self.timer.now = now;
        match event {
            Event::Timer => {}
            Event::Request {
                ticket,
                listener,
                request,
            } => {
                self.check_same_quorum(&request)?;
                self.requested(ticket, &listener, &request);
            }
            Event::Response(id, result) => match (self.end_call(id), result) {
                (Some(call), Ok(response)) => self.answered(&call, &response)?,
                (Some(call), Err(failure)) => self.unanswered(&call, failure),
                (None, _) => {}
            },
            Event::Flushed => self.outbox.flush_completed(),
            Event::SnapshotWritten(snapshot) if snapshot.id.end_offset <= self.committed => {
                self.log.add_snapshot(snapshot);
            }
            Event::LogStartMoved(to) => self.log.move_start(to),
            Event::Resign(epoch) if epoch == self.election.epoch => self.resign(),
            Event::Shutdown { timeout_ms } if self.shutdown == Shutdown::NotAsked => {
                self.shutdown = Shutdown::Until(now.uptime + timeout_ms);
                self.resign();
            }
            Event::SnapshotWritten(_) | Event::Resign(_) | Event::Shutdown { .. } => {}
        }
        Ok(self.finish_step())
    }

    /// The latest voters, which may not be committed yet.
    pub fn current_voters(&self) -> Voters {
        self.voters().clone()
    }

    /// Whether this node has reached a leader, and is a committed voter if it is meant to become one.
    pub fn has_joined(&self) -> bool {
        let is_committed = self.log.voters_offset().is_none_or(|offset| offset < self.committed);
        let is_awaited =
            self.settings.is_controller() && (self.settings.auto_join || self.voters().get(self.id()).is_some());
        self.has_live_leader() && (!is_awaited || (self.is_voter() && is_committed))
    }

    /// When `Event::Timer` is due next. Each step can change it.
    pub fn deadline(&self) -> Option<Uptime> {
        self.timer.next
    }

    /// The voters at the end of the log, or else those of the configuration.
    pub fn voters(&self) -> &Voters {
        self.log.voters().unwrap_or(&self.static_voters)
    }

    pub fn status(&self) -> Status {
        Status {
            role: self.role_name(),
            epoch: self.election.epoch,
            leader: self.election.leader,
            has_live_leader: self.has_live_leader(),
            current_as_of: self.current_as_of(),
            voted: self.election.voted,
            log_end: self.log.end(),
            committed: self.committed,
            first_reported: self.first_reported,
            kraft_version: self.kraft_version(),
        }
    }

    fn current_as_of(&self) -> Option<Uptime> {
        match &self.role {
            Role::Follower(following) => following.caught_up_as_of,
            Role::Leader(leading) => leading
                .high_watermark
                .and(self.last_majority(leading, Uptime(i64::MAX))),
            _ => None,
        }
    }

    fn requested(&mut self, ticket: Ticket, listener: &str, request: &Request) {
        if self.outbox.is_full() {
            let response = request.failed(ErrorCode::BrokerNotAvailable);
            return self.outbox.at_once(Action::Reply(ticket, response));
        }
        // `None` means that the handler has kept the ticket, and replies itself.
        let handled = match request {
            Request::Vote(vote) => self.vote(listener, vote).map(Some),
            Request::BeginQuorumEpoch(begin) => self.begin_quorum_epoch(listener, begin).map(Some),
            Request::EndQuorumEpoch(end) => self.end_quorum_epoch(listener, end).map(Some),
            Request::Fetch(fetch) => self.serve_fetch(ticket, listener, fetch),
            Request::FetchSnapshot(fetch) => self.serve_snapshot(ticket, listener, fetch),
            Request::DescribeQuorum(describe) => Ok(Some(self.describe(describe))),
            Request::AddRaftVoter(add) => Ok(self.add_voter(ticket, add)),
            Request::RemoveRaftVoter(remove) => Ok(self.remove_voter(ticket, remove)),
            Request::UpdateRaftVoter(update) => Ok(Some(self.update_voter(listener, update))),
            // The replica only sends this request. The node answers it, because it knows all APIs and features.
            Request::ApiVersions(_) => Err(ErrorCode::InvalidRequest),
        };
        if let Some(response) = handled.unwrap_or_else(|error| Some(request.failed(error))) {
            self.outbox.push_ordered(Action::Reply(ticket, response));
        }
    }

    fn answered(&mut self, call: &Call, response: &Response) -> Result<(), Fatal> {
        match (call.lane, response, response.error()) {
            (Lane::OwnEntry, _, _) => self.own_entry_answered(call, response),
            (Lane::NewVoter, Response::ApiVersions(versions), ErrorCode::None) => self.new_voter_answered(versions),
            (Lane::NewAddress(id), Response::BeginQuorumEpoch(begun), ErrorCode::None) => {
                self.new_address_answered(call, id, begun);
            }
            (Lane::Fetch, Response::Fetch(fetched), ErrorCode::None) => self.fetched(call, fetched)?,
            (Lane::Fetch, Response::FetchSnapshot(part), ErrorCode::None) => self.snapshot_fetched(call, part),
            (Lane::Voter(id), Response::Vote(vote), ErrorCode::None) => self.vote_answered(id, vote),
            (Lane::Voter(id), Response::BeginQuorumEpoch(begun), ErrorCode::None) => self.begin_answered(id, begun),
            (Lane::Voter(id), Response::EndQuorumEpoch(ended), ErrorCode::None) => self.end_answered(id, ended),
            (_, _, ErrorCode::UnsupportedVersion) => self.unanswered(call, CallError::UnsupportedVersion),
            (_, _, error) => {
                self.warn_of_response(call, error.name());
                self.unanswered(call, CallError::NoResponse);
            }
        }
        Ok(())
    }

    fn unanswered(&mut self, call: &Call, failure: CallError) {
        match (call.lane, failure) {
            (Lane::Fetch, _) => self.fetch_failed(call, failure),
            (Lane::Voter(_), CallError::UnsupportedVersion) => self.skip_pre_vote(),
            (Lane::OwnEntry, CallError::UnsupportedVersion) => self.stop_reporting(),
            (Lane::NewVoter, _) => self.new_voter_unreachable(),
            (Lane::NewAddress(id), _) => self.new_address_failed(call, id),
            (Lane::Voter(_) | Lane::OwnEntry, _) => {}
        }
    }

    /// Does everything that is due, finds the next deadline, and returns the actions of this step.
    fn finish_step(&mut self) -> Vec<Action> {
        let now = self.now();
        while let Some((id, _)) = self.calls.first_to_expire().filter(|(_, until)| *until <= now) {
            if let Some(call) = self.end_call(id) {
                self.unanswered(&call, CallError::NoResponse);
            }
        }
        self.timer.next = None;
        self.role_changed = true;
        while std::mem::take(&mut self.role_changed) {
            self.act_in_role();
        }
        self.outbox.flush_if_needed(now, self.log.end().offset);
        self.announce_leadership();
        if let Some((_, until)) = self.calls.first_to_expire() {
            self.timer.is_due(until);
        }
        self.complete_shutdown();
        self.outbox.take()
    }

    /// A voter stays until a new leader is known, because the election may need its vote.
    fn complete_shutdown(&mut self) {
        let Shutdown::Until(until) = self.shutdown else { return };
        let is_needed = match &self.role {
            Role::Follower(_) => false,
            Role::Resigned(resigning) if !self.is_voter() => resigning.has_voters_to_notify(),
            _ => self.is_voter() && self.voters().iter().len() > 1,
        };
        if !is_needed || self.timer.is_due(until) {
            self.shutdown = Shutdown::Complete;
            self.timer.next = None;
            self.outbox.at_once(Action::Stopped);
        }
    }

    /// Whether a request can be sent on this lane now. If not, a later step comes when it can.
    fn may_call(&mut self, lane: Lane) -> bool {
        self.outbox.may_speak() && self.calls.free_at(lane).is_some_and(|at| self.timer.is_due(at))
    }

    fn call(&mut self, lane: Lane, to: Address, request: Request) {
        let until = self.now() + self.settings.request_timeout_ms.max(1);
        let call = self.calls.begin(lane, to.clone(), self.now(), until);
        self.outbox.push_ordered(Action::Send { call, to, request });
    }

    fn end_call(&mut self, id: CallId) -> Option<Call> {
        self.calls.end(id, self.now(), self.settings.retry_backoff_ms)
    }

    fn warn_of_response(&mut self, call: &Call, answer: impl std::fmt::Display) {
        let Address { host, port } = &call.to;
        self.outbox
            .warn(format!("The controller at {host}:{port} answered with {answer}."));
    }

    /// Moves the local high watermark. It never goes back, although a new leader may not know yet what is committed.
    fn commit(&mut self, high_watermark: Offset) {
        if high_watermark > self.committed {
            self.committed = high_watermark;
            self.log.commit(high_watermark);
            self.outbox.push_ordered(Action::Commit(high_watermark));
        }
    }

    fn now(&self) -> Uptime {
        self.timer.now.uptime
    }

    fn id(&self) -> NodeId {
        self.settings.requester.node_id
    }

    /// Whether this node is a voter, and there is no other one.
    pub fn is_only_voter(&self) -> bool {
        self.is_voter() && self.voters().iter().len() == 1 && !self.log.is_fetched_again()
    }

    fn is_voter(&self) -> bool {
        self.settings.is_controller() && self.voters().contains(self.settings.key())
    }

    fn kraft_version(&self) -> i16 {
        i16::from(self.log.voters().is_some())
    }
}

#[cfg(test)]
mod tests;
