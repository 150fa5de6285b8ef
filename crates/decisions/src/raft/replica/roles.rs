//! The roles of a replica, the epoch and vote that it stores, and how it learns of a new epoch or leader.

use crate::raft::observers::ReplicaKey;
use crate::raft::quorum_state::QuorumState;
use crate::raft::replica::calls::Lane;
use crate::raft::replica::election::Ballot;
use crate::raft::replica::follower::Following;
use crate::raft::replica::interface::{Action, Leadership, RoleName, Write};
use crate::raft::replica::leader::Leading;
use crate::raft::replica::messages::LeaderHint;
use crate::raft::replica::outbox::Durability;
use crate::raft::replica::quorum_epoch::Resigning;
use crate::raft::replica::rules::{Rule, is_switched_on};
use crate::raft::replica::voters::{address_on, on_listener};
use crate::raft::replica::{KnownLeader, Replica, Shutdown};
use ottla_config::voters::Address;
use ottla_messages::voters_record::Endpoint;
use ottla_types::clock::Uptime;
use ottla_types::{LeaderEpoch, NodeId, Uuid};

/// A role, with the state that ends when the role ends.
pub enum Role {
    Unattached,
    Prospective(Ballot),
    Candidate(Ballot),
    Leader(Box<Leading>),
    Follower(Following),
    Resigned(Resigning),
}

/// The state that must survive a restart. Within an epoch, the leader and the vote are set at most once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Election {
    pub epoch: LeaderEpoch,
    pub leader: Option<NodeId>,
    pub voted: Option<ReplicaKey>,
}

impl Election {
    pub fn undecided(epoch: LeaderEpoch) -> Election {
        Election {
            epoch,
            leader: None,
            voted: None,
        }
    }

    /// A power failure can keep records of an epoch but lose the file that names the epoch. Then the log is right.
    pub fn restored(state: Option<&QuorumState>, log_epoch: LeaderEpoch) -> Election {
        match state {
            Some(state) if state.leader_epoch >= log_epoch => Election {
                epoch: state.leader_epoch,
                leader: (state.leader_id >= 0).then_some(state.leader_id),
                voted: (state.voted_id >= 0 && is_switched_on(Rule::RememberVotes))
                    .then_some((state.voted_id, state.voted_directory)),
            },
            _ => Election::undecided(log_epoch),
        }
    }
}

impl Replica {
    /// Takes the first role after a start.
    pub(super) fn resume(&mut self) {
        // A killed process leaves writes in the page cache. They can be read, but a power failure would lose them.
        if is_switched_on(Rule::FlushAtStart) {
            self.outbox.require(Durability::BeforeSpeaking);
        }
        if self.election.leader == Some(self.id()) {
            // It may have lost records of its epoch. If it wrote others at their offsets, logs could not be compared.
            self.enter(Role::Resigned(Resigning::new(self.voters(), self.id(), Vec::new())));
        } else {
            self.follow_or_wait();
        }
        if self.is_only_voter() {
            // The only voter has no other node to wait for.
            self.become_prospective();
        }
    }

    /// Does what the role has to do at this time.
    pub(super) fn act_in_role(&mut self) {
        let is_running = self.shutdown == Shutdown::NotAsked;
        let may_stand = is_running && self.may_be_elected() && (!self.log.lacks_committed() || self.is_only_voter());
        match &self.role {
            Role::Leader(_) => self.lead(),
            Role::Resigned(_) if is_running && self.timer.is_due(self.role_until) => self.leave_own_epoch(),
            Role::Resigned(_) => self.announce_resignation(),
            Role::Prospective(_) if self.timer.is_due(self.role_until) => self.follow_or_wait(),
            role if may_stand && self.timer.is_due(self.role_until) => {
                // A fetch to an address that drops all packets has not failed yet when the fetch timeout ends.
                if matches!(role, Role::Follower(_)) && self.calls.free_at(Lane::Fetch).is_none() {
                    self.switch_leader_address();
                }
                self.become_prospective();
            }
            Role::Prospective(_) | Role::Candidate(_) => self.ask_for_votes(),
            Role::Unattached => self.fetch(),
            Role::Follower(_) => {
                self.fetch();
                self.maintain_own_entry();
            }
        }
    }

    /// A removed voter may be the only node with the record of its removal. The others then need its vote, and cannot
    /// get it with their shorter logs. So it can be elected until the record is committed (Ongaro's thesis, 4.2.2).
    fn may_be_elected(&self) -> bool {
        let may_be_voter =
            self.is_voter() || (self.settings.is_controller() && self.log.may_be_voter(self.settings.key()));
        may_be_voter && !self.log.is_fetched_again()
    }

    /// Changes the role, and starts its timeout. A change of the election must be stored before, because the replies to
    /// waiting requests show it.
    pub(super) fn enter(&mut self, role: Role) {
        self.role_until = match role {
            Role::Follower(_) => self.now() + self.settings.fetch_timeout_ms.max(1),
            _ => self.election_deadline(),
        };
        self.role_changed = true;
        // The new role must neither wait for the requests of the old one, nor take their responses for its own.
        self.calls.reset_all();
        if let Role::Leader(leading) = std::mem::replace(&mut self.role, role) {
            self.refuse_waiting_requests(*leading);
        }
    }

    /// A random time between one and two election timeouts from now, so that voters rarely stand at the same moment.
    fn election_deadline(&mut self) -> Uptime {
        let timeout = self.settings.election_timeout_ms.max(1);
        self.now() + timeout + (self.random.draw() % timeout.unsigned_abs()) as i64
    }

    /// Follows the leader of this epoch if its address is known.
    pub(super) fn follow_or_wait(&mut self) {
        if self.leader_address().is_some() {
            self.enter(Role::Follower(Following::new(self.now())));
        } else {
            self.enter(Role::Unattached);
        }
    }

    /// A former leader cannot follow in its own epoch, because other nodes would name it as the leader.
    fn leave_own_epoch(&mut self) {
        let Some(epoch) = self.election.epoch.checked_add(1) else {
            return;
        };
        self.store(Election::undecided(epoch));
        self.enter(Role::Unattached);
        self.role_until = self.now();
    }

    /// Changes the election. This node says nothing more until the change is on disk.
    pub(super) fn store(&mut self, election: Election) {
        if election.epoch != self.election.epoch {
            self.leader_endpoints.clear();
        }
        self.election = election;
        let (voted_id, voted_directory) = election.voted.unwrap_or((-1, Uuid::ZERO));
        let state = QuorumState {
            leader_id: election.leader.unwrap_or(-1),
            leader_epoch: election.epoch,
            voted_id,
            voted_directory,
            voters: (self.kraft_version() == 0).then(|| self.static_voters.ids()),
        };
        let durability = if is_switched_on(Rule::FlushQuorumState) {
            Durability::BeforeSpeaking
        } else {
            Durability::BeforeCounting
        };
        self.outbox.write(Write::QuorumState(state), durability);
    }

    /// Learns the epoch and the leader from a message. Returns `false` if the message is out of date or impossible, so
    /// that the rest of it must not be used.
    pub(super) fn learn(&mut self, hint: LeaderHint) -> bool {
        let known = self.election;
        let named = (hint.leader_id >= 0).then_some(hint.leader_id);
        // No later epoch can have a leader without the vote of the only voter. So a faulty message cannot stop it.
        let leads_alone = matches!(self.role, Role::Leader(_)) && self.is_only_voter();
        if hint.epoch < known.epoch || (hint.epoch > known.epoch && leads_alone) {
            return false;
        }
        if let (true, Some(known), Some(named)) = (hint.epoch == known.epoch, known.leader, named)
            && known != named
        {
            let epoch = hint.epoch;
            self.outbox.warn(format!(
                "Node {named} is reported as the quorum leader of epoch {epoch}, but that is node {known}."
            ));
            return false;
        }
        // If others name this node and it does not know that itself, they mean a node that had this id on another disk.
        let leader = named.filter(|id| *id != self.id());
        let mut election = if hint.epoch > known.epoch {
            Election::undecided(hint.epoch)
        } else {
            known
        };
        election.leader = election.leader.or(leader);
        if election != known {
            self.store(election);
        }
        if leader.is_some() {
            self.note_leader_endpoints(hint.endpoints);
        }
        if election != known || (matches!(self.role, Role::Unattached) && self.leader_address().is_some()) {
            self.join_epoch();
        }
        true
    }

    /// Takes the role that fits a new epoch or leader.
    fn join_epoch(&mut self) {
        let had_leader = matches!(self.role, Role::Leader(_) | Role::Follower(_));
        let until = self.role_until;
        self.follow_or_wait();
        // A candidate that cannot win must not delay the others for ever by raising the epoch.
        if matches!(self.role, Role::Unattached) && !had_leader {
            self.role_until = until;
        }
    }

    /// A response names one endpoint, and must not replace the complete list from the leader's BeginQuorumEpoch.
    fn note_leader_endpoints(&mut self, endpoints: Vec<Endpoint>) {
        let listener = &self.settings.listener;
        let Some(address) = address_on(&endpoints, listener) else {
            return;
        };
        if endpoints.len() > self.leader_endpoints.len()
            || address_on(&self.leader_endpoints, listener) != Some(address)
        {
            self.leader_endpoints = endpoints;
        }
    }

    fn leader_endpoint(&self, listener: &str) -> Option<&Endpoint> {
        let leader = self.election.leader?;
        if leader == self.id() {
            return on_listener(&self.settings.endpoints, listener);
        }
        let announced = on_listener(&self.leader_endpoints, listener);
        let stored = || on_listener(&self.voters().get(leader)?.endpoints, listener);
        if self.avoided_address.is_some() && self.avoided_address == address_on(&self.leader_endpoints, listener) {
            stored().or(announced)
        } else {
            announced.or_else(stored)
        }
    }

    /// Returns the address that the voter set has for this node.
    pub(super) fn voter_address(&self, id: NodeId) -> Option<Address> {
        address_on(&self.voters().get(id)?.endpoints, &self.settings.listener)
    }

    /// Called when the leader has not answered. If it announces another address than the voter set has, then either it
    /// has moved or its `advertised.listeners` is wrong, so the follower alternates between both. Returns true if the
    /// address in the voter set is tried next.
    pub(super) fn switch_leader_address(&mut self) -> bool {
        let announced = address_on(&self.leader_endpoints, &self.settings.listener);
        let stored = self.election.leader.and_then(|leader| self.voter_address(leader));
        if announced.is_none() || stored.is_none() || announced == stored {
            return false;
        }
        self.avoided_address = announced.filter(|announced| self.avoided_address.as_ref() != Some(announced));
        self.avoided_address.is_some()
    }

    /// The address of the leader, if that is another node.
    pub fn leader_address(&self) -> Option<Address> {
        self.election.leader.filter(|id| *id != self.id())?;
        let listener = &self.settings.listener;
        address_on(std::slice::from_ref(self.leader_endpoint(listener)?), listener)
    }

    /// The epoch and the leader for a response on this listener.
    pub(super) fn hint(&self, listener: &str) -> LeaderHint {
        // Kafka's controllers end their process if they are told of a leader for which they find no address.
        let can_be_found = self.leader_endpoint(&self.settings.listener).is_some();
        LeaderHint {
            epoch: self.election.epoch,
            leader_id: self.election.leader.filter(|_| can_be_found).unwrap_or(-1),
            endpoints: self.leader_endpoint(listener).cloned().into_iter().collect(),
        }
    }

    /// Tells the rest of the node who leads, if that has changed.
    pub(super) fn announce_leadership(&mut self) {
        let epoch = self.election.epoch;
        let leadership = match self.election.leader {
            _ if self.check_active(epoch).is_ok() => Leadership::Local(epoch),
            Some(id) if id != self.id() => {
                let address = self.leader_address();
                Leadership::Remote(epoch, KnownLeader { id, address })
            }
            _ => Leadership::Unknown(epoch),
        };
        if self.announced.as_ref() != Some(&leadership) {
            self.announced = Some(leadership.clone());
            self.outbox.push_ordered(Action::Announce(leadership));
        }
    }

    pub(super) fn role_name(&self) -> RoleName {
        match self.role {
            Role::Unattached => RoleName::Unattached,
            Role::Prospective(_) => RoleName::Prospective,
            Role::Candidate(_) => RoleName::Candidate,
            Role::Leader(_) => RoleName::Leader,
            Role::Follower(_) if self.is_voter() => RoleName::Follower,
            Role::Follower(_) => RoleName::Observer,
            Role::Resigned(_) => RoleName::Resigned,
        }
    }
}
