//! A controller keeps its own entry in the voter set up to date (KIP-853).
//!
//! A voter reports new endpoints and versions with UpdateRaftVoter. With `controller.quorum.auto.join.enable`, an
//! observer asks to be added, after it has removed the voter that had its node id on a lost disk.

use crate::raft::replica::Replica;
use crate::raft::replica::calls::{Call, Lane};
use crate::raft::replica::messages::{LeaderHint, Request, Response, convert_endpoints};
use crate::raft::replica::roles::Role;
use crate::raft::replica::voters::endpoint;
use ottla_messages::add_raft_voter_request::{self, AddRaftVoterRequest};
use ottla_messages::remove_raft_voter_request::RemoveRaftVoterRequest;
use ottla_messages::update_raft_voter_request::{self, KRaftVersionFeature, UpdateRaftVoterRequest};
use ottla_types::ErrorCode;

impl Replica {
    pub(super) fn maintain_own_entry(&mut self) {
        // The voter set of a follower that is behind may be long out of date.
        let Role::Follower(following) = &self.role else { return };
        let is_ready =
            self.settings.is_controller() && following.trusted_until.is_some() && following.caught_up_as_of.is_some();
        let is_due = is_ready && following.check_entry_at.is_some_and(|at| self.timer.is_due(at));
        if !is_due || !self.may_call(Lane::OwnEntry) {
            return;
        }
        if let (Some(request), Some(leader)) = (self.own_entry_request(), self.leader_address()) {
            self.call(Lane::OwnEntry, leader, request);
        }
        // The time lets the resulting record arrive before the next check.
        let again_at = self.now() + self.settings.fetch_timeout_ms.max(1);
        if let Role::Follower(following) = &mut self.role {
            following.check_entry_at = Some(again_at);
            self.timer.is_due(again_at);
        }
    }

    fn own_entry_request(&self) -> Option<Request> {
        let cluster_id = Some(self.settings.requester.cluster_id.clone());
        let Some(voters) = self.log.voters() else {
            // Each leader of a static quorum collects the entries of all voters in memory, for the upgrade.
            return self.is_voter().then(|| self.update_request());
        };
        if self.is_voter() {
            return voters
                .encode()
                .updated(&self.own_entry())
                .map(|_| self.update_request());
        }
        if !self.settings.auto_join {
            return None;
        }
        use add_raft_voter_request::Listener;
        Some(match voters.get(self.id()) {
            Some(old) => Request::RemoveRaftVoter(RemoveRaftVoterRequest {
                cluster_id,
                voter_id: old.voter_id,
                voter_directory_id: old.voter_directory_id,
            }),
            None => Request::AddRaftVoter(AddRaftVoterRequest {
                cluster_id,
                timeout_ms: i32::try_from(self.settings.request_timeout_ms).unwrap_or(i32::MAX),
                voter_id: self.id(),
                voter_directory_id: self.settings.requester.directory,
                listeners: convert_endpoints!(self.settings.endpoints, Listener),
                ack_when_committed: false,
            }),
        })
    }

    fn update_request(&self) -> Request {
        use update_raft_voter_request::Listener;
        let own = self.own_entry();
        Request::UpdateRaftVoter(UpdateRaftVoterRequest {
            cluster_id: Some(self.settings.requester.cluster_id.clone()),
            current_leader_epoch: self.election.epoch,
            voter_id: own.voter_id,
            voter_directory_id: own.voter_directory_id,
            listeners: convert_endpoints!(own.endpoints, Listener),
            k_raft_version_feature: KRaftVersionFeature {
                min_supported_version: own.k_raft_version_feature.min_supported_version,
                max_supported_version: own.k_raft_version_feature.max_supported_version,
            },
        })
    }

    pub(super) fn own_entry_answered(&mut self, call: &Call, response: &Response) {
        match response.error() {
            ErrorCode::None | ErrorCode::UnsupportedVersion => self.stop_reporting(),
            // These pass by themselves, and the next check asks again if that is still necessary.
            ErrorCode::RequestTimedOut | ErrorCode::DuplicateVoter | ErrorCode::VoterNotFound => {}
            // The next fetch finds the new leader.
            ErrorCode::NotLeaderOrFollower | ErrorCode::FencedLeaderEpoch | ErrorCode::UnknownLeaderEpoch => {}
            error => self.warn_of_response(call, format_args!("{} to a change of this voter", error.name())),
        }
        if let Response::UpdateRaftVoter(response) = response {
            let leader = &response.current_leader;
            self.learn(LeaderHint {
                epoch: leader.leader_epoch,
                leader_id: leader.leader_id,
                endpoints: endpoint(&self.settings.listener, &leader.host, leader.port)
                    .into_iter()
                    .collect(),
            });
        }
    }

    /// The leader of a static quorum needs one report, or none if it cannot upgrade. In a dynamic quorum the log shows
    /// whether another request is needed.
    pub(super) fn stop_reporting(&mut self) {
        if self.kraft_version() == 0
            && let Role::Follower(following) = &mut self.role
        {
            following.check_entry_at = None;
        }
    }
}
