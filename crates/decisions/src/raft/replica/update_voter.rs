//! UpdateRaftVoter on the leader, and the upgrade to kraft.version 1 (KIP-853).
//!
//! Voters report their directory ids, endpoints and versions. A dynamic quorum writes them into the log. The leader of
//! a static quorum keeps them in memory, and the upgrade makes the first voter set of them.
//!
//! Votes are sent to the addresses in the voter set, so wrong ones could prevent all further elections. The leader
//! therefore accepts a new address only after it has reached the voter there (KAFKA-20661). It sends BeginQuorumEpoch,
//! which names the node and its directory, so that another controller at that address cannot pass the test. That
//! happens if several hosts advertise `localhost`.

use crate::raft::entries::LATEST_KRAFT_VERSION;
use crate::raft::epoch::{self, VoterSet};
use crate::raft::replica::Replica;
use crate::raft::replica::calls::{Call, Lane};
use crate::raft::replica::interface::{Action, ChangeRefused, Now};
use crate::raft::replica::membership::{FEATURE, supports};
use crate::raft::replica::messages::{Response, convert_endpoints, only_partition};
use crate::raft::replica::roles::Role;
use crate::raft::replica::voters::{Voters, address_on, key_of, on_listener};
use ottla_config::voters::Address;
use ottla_messages::begin_quorum_epoch_response::BeginQuorumEpochResponse;
use ottla_messages::update_raft_voter_request::UpdateRaftVoterRequest;
use ottla_messages::update_raft_voter_response::{CurrentLeader, UpdateRaftVoterResponse};
use ottla_messages::voters_record::{Endpoint, KRaftVersionFeature, Voter};
use ottla_types::{ErrorCode, LeaderEpoch, NodeId, Uuid};
use std::net::IpAddr;

impl Replica {
    /// The response never waits, because Kafka's voters do not fetch meanwhile and would start an election. While a
    /// new address is being tested, it is REQUEST_TIMED_OUT. The voter repeats the request until its entry is accepted.
    pub(super) fn update_voter(&mut self, listener: &str, request: &UpdateRaftVoterRequest) -> Response {
        let voter = match self.check_update(request) {
            Ok(voter) => voter,
            Err(refused) => return self.update_response(listener, refused.code),
        };
        if let Some(address) = self.new_address(&voter).filter(|_| !self.was_accepted(&voter)) {
            self.test_address(address, voter);
            return self.update_response(listener, ErrorCode::RequestTimedOut);
        }
        self.store_entry(voter);
        self.update_response(listener, ErrorCode::None)
    }

    /// Returns true if this leader has accepted the entry before. A static quorum does not write it to the voter set.
    fn was_accepted(&self, voter: &Voter) -> bool {
        let Role::Leader(leading) = &self.role else {
            return false;
        };
        let follower = leading.followers.get(&voter.voter_id);
        follower.is_some_and(|follower| follower.reported.as_ref() == Some(voter))
    }

    fn update_response(&self, listener: &str, error: ErrorCode) -> Response {
        let hint = self.hint(listener);
        let endpoint = hint.endpoints.into_iter().next().unwrap_or_default();
        Response::UpdateRaftVoter(UpdateRaftVoterResponse {
            throttle_time_ms: 0,
            error_code: error.code(),
            current_leader: CurrentLeader {
                leader_id: hint.leader_id,
                leader_epoch: hint.epoch,
                host: endpoint.host,
                port: endpoint.port.into(),
            },
        })
    }

    /// Returns the entry that the request asks for.
    fn check_update(&mut self, request: &UpdateRaftVoterRequest) -> Result<Voter, ChangeRefused> {
        self.settings.check_cluster(request.cluster_id.as_ref())?;
        self.check_leader(request.current_leader_epoch)?;
        let voter = Voter {
            voter_id: request.voter_id,
            voter_directory_id: request.voter_directory_id,
            endpoints: convert_endpoints!(request.listeners, Endpoint),
            k_raft_version_feature: KRaftVersionFeature {
                min_supported_version: request.k_raft_version_feature.min_supported_version,
                max_supported_version: request.k_raft_version_feature.max_supported_version,
            },
        };
        let key = key_of(&voter);
        self.check_change_request("Update", None, key)?;
        self.check_endpoints(&voter.endpoints)?;
        let is_leader = key.0 == self.id() && self.voters().contains(key);
        if is_leader || !supports(&voter, self.kraft_version()) {
            return Err(ErrorCode::InvalidRequest.into());
        }
        // Kafka's followers send this request in place of a fetch.
        self.note_contact(key);
        self.check_entry_may_change(&voter)?;
        Ok(voter)
    }

    fn check_entry_may_change(&self, voter: &Voter) -> Result<(), ChangeRefused> {
        self.check_no_change_is_open()?;
        if !self.voters().contains(key_of(voter)) {
            return Err(ErrorCode::VoterNotFound.into());
        }
        Ok(())
    }

    fn store_entry(&mut self, voter: Voter) {
        if let Some(voters) = self.log.voters() {
            if let Some(updated) = voters.encode().updated(&voter) {
                self.append_voters(&updated);
            }
        } else if let Role::Leader(leading) = &mut self.role
            && let Some(follower) = leading.follower(key_of(&voter))
        {
            follower.reported = Some(voter);
        }
    }

    /// Returns the address of this entry if the voter set has another one.
    fn new_address(&self, voter: &Voter) -> Option<Address> {
        let address = address_on(&voter.endpoints, &self.settings.listener);
        address.filter(|address| self.voter_address(voter.voter_id).as_ref() != Some(address))
    }

    /// Starts the test, unless it is running. It replaces the test of another entry of the same voter.
    fn test_address(&mut self, address: Address, voter: Voter) {
        let id = voter.voter_id;
        let Role::Leader(leading) = &mut self.role else { return };
        if leading.updates.insert(id, voter.clone()).as_ref() != Some(&voter) {
            self.calls.reset(Lane::NewAddress(id));
            self.call(Lane::NewAddress(id), address, self.begin_request(&voter));
        }
    }

    pub(super) fn new_address_answered(&mut self, call: &Call, id: NodeId, response: &BeginQuorumEpochResponse) {
        if only_partition!(response).is_none_or(|answer| answer.error_code != 0) {
            return self.new_address_failed(call, id);
        }
        // Another change may have begun during the test.
        if let Some(voter) = self.take_update(id)
            && self.check_entry_may_change(&voter).is_ok()
        {
            self.store_entry(voter);
        }
    }

    pub(super) fn new_address_failed(&mut self, call: &Call, id: NodeId) {
        if self.take_update(id).is_none() {
            return;
        }
        let Address { host, port } = &call.to;
        self.outbox.warn(format!(
            "Controller {id} advertises {host}:{port}, but does not answer there. The voter set keeps its previous \
             address. Check advertised.listeners of that controller."
        ));
    }

    fn take_update(&mut self, id: NodeId) -> Option<Voter> {
        self.calls.reset(Lane::NewAddress(id));
        match &mut self.role {
            Role::Leader(leading) => leading.updates.remove(&id),
            _ => None,
        }
    }

    /// Returns the entry that a leader may write for itself without first checking that its address is reachable.
    /// The entry keeps the address from the voter set, unless this node is the only voter.
    pub(super) fn own_entry_with_tested_address(&self) -> Voter {
        let mut entry = self.own_entry();
        let listener = &self.settings.listener;
        let stored = self.voters().get(self.id()).filter(|_| self.voters().iter().len() > 1);
        if let Some(stored) = stored.and_then(|voter| on_listener(&voter.endpoints, listener))
            && let Some(own) = entry
                .endpoints
                .iter_mut()
                .find(|own| own.name.eq_ignore_ascii_case(listener))
        {
            (own.host, own.port) = (stored.host.clone(), stored.port);
        }
        entry
    }

    /// Tests the leader's own address from time to time, as long as the voter set has another one.
    pub(super) fn test_own_address(&mut self) {
        let Role::Leader(leading) = &self.role else { return };
        let is_ready = self.kraft_version() > 0 && leading.high_watermark.is_some();
        if !is_ready || !leading.check_entry_at.is_some_and(|at| self.timer.is_due(at)) {
            return;
        }
        let voter = self.own_entry();
        // The leader reaches itself at a loopback address, but voters on other hosts would not.
        let mut addresses = self.voters().ids().into_iter().filter_map(|id| self.voter_address(id));
        let is_one_host = addresses.all(|address| is_loopback(&address));
        let address = self.new_address(&voter);
        let address = address.filter(|address| self.is_voter() && (is_one_host || !is_loopback(address)));
        let again_at = self.now() + self.settings.request_timeout_ms.max(1);
        if let Role::Leader(leading) = &mut self.role {
            leading.check_entry_at = address.is_some().then_some(again_at);
        }
        if let Some(address) = address {
            self.test_address(address, voter);
            self.timer.is_due(again_at);
        }
    }

    /// Checks whether UpdateFeatures may set kraft.version to this level. Returns the voter set that the upgrade would
    /// write, or `None` if the quorum has that level already.
    pub fn check_upgrade(&self, epoch: LeaderEpoch, level: i16) -> Result<Option<VoterSet>, ChangeRefused> {
        let (Ok(()), Role::Leader(leading)) = (self.check_active(epoch), &self.role) else {
            return Err(ErrorCode::NotController.into());
        };
        let current = self.kraft_version();
        let invalid = |why: String| {
            let message = format!("Invalid upgrade of {FEATURE} from version {current} to {level} because {why}");
            ChangeRefused::new(ErrorCode::InvalidUpdateVersion, message)
        };
        if level == current {
            return Ok(None);
        } else if level < current {
            return Err(invalid("the new version is a downgrade".to_owned()));
        } else if level > LATEST_KRAFT_VERSION {
            return Err(invalid("this controller does not support it".to_owned()));
        }
        if self.settings.requester.directory == Uuid::ZERO {
            return Err(invalid("the directory of the metadata log has no id".to_owned()));
        }
        let mut voters = vec![self.own_entry_with_tested_address()];
        for (id, follower) in &leading.followers {
            let reported = follower.reported.clone().filter(|voter| supports(voter, level));
            voters.push(reported.ok_or_else(|| invalid(format!("voter {id} has not reported that it supports it")))?);
        }
        Ok(Some(Voters::new(voters).encode()))
    }

    /// Sets kraft.version to this level. The upgrade is complete when the new end of the log is committed.
    pub fn upgrade(&mut self, now: Now, epoch: LeaderEpoch, level: i16) -> Result<Vec<Action>, ChangeRefused> {
        let voters = self.check_upgrade(epoch, level)?;
        self.timer.now = now;
        if let Some(voters) = voters {
            self.append_batch(epoch::upgrade(self.log.end().offset, epoch, &voters, now.date));
        }
        Ok(self.finish_step())
    }
}

fn is_loopback(address: &Address) -> bool {
    address.host.eq_ignore_ascii_case("localhost") || address.host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}
