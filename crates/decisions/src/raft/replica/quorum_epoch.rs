//! BeginQuorumEpoch and EndQuorumEpoch: a leader tells the voters that its epoch has begun, or that it has resigned.
//!
//! Followers fetch from the leader, so without these requests they would learn both only after a timeout.

use crate::raft::observers::ReplicaKey;
use crate::raft::replica::calls::Lane;
use crate::raft::replica::messages::{
    LeaderHint, Request, Response, convert_endpoints, hint_in, metadata_topic, name_leader, only_partition,
};
use crate::raft::replica::roles::Role;
use crate::raft::replica::voters::{Voters, address_on, stands_for};
use crate::raft::replica::{Fatal, Replica};
use ottla_messages::begin_quorum_epoch_request::{self as begin, BeginQuorumEpochRequest};
use ottla_messages::begin_quorum_epoch_response::BeginQuorumEpochResponse;
use ottla_messages::end_quorum_epoch_request::{self as end, EndQuorumEpochRequest};
use ottla_messages::end_quorum_epoch_response::EndQuorumEpochResponse;
use ottla_messages::voters_record::{Endpoint, Voter};
use ottla_types::{ErrorCode, NodeId, Uuid};

/// The state of a leader that has resigned.
pub struct Resigning {
    /// The voters that have not confirmed the resignation yet.
    to_notify: Vec<NodeId>,
    /// The other voters, with the longest log first. Empty after a restart.
    successors: Vec<ReplicaKey>,
}

impl Resigning {
    pub fn new(voters: &Voters, own_id: NodeId, successors: Vec<ReplicaKey>) -> Resigning {
        let to_notify = voters.except(own_id).map(|voter| voter.voter_id).collect();
        Resigning { to_notify, successors }
    }

    pub fn has_voters_to_notify(&self) -> bool {
        !self.to_notify.is_empty()
    }
}

impl Replica {
    /// Sends BeginQuorumEpoch to the voters that do not fetch.
    pub(super) fn announce_epoch(&mut self) {
        for voter in self.voters().clone().except(self.id()) {
            let Role::Leader(leading) = &self.role else { return };
            let lane = Lane::Voter(voter.voter_id);
            let follower = leading.followers.get(&voter.voter_id);
            if follower.is_some_and(|follower| self.timer.is_due(follower.announce_at))
                && self.may_call(lane)
                && let Some(to) = address_on(&voter.endpoints, &self.settings.listener)
            {
                self.call(lane, to, self.begin_request(voter));
            }
        }
    }

    pub(super) fn begin_request(&self, voter: &Voter) -> Request {
        use begin::LeaderEndpoint;
        let claim = begin::PartitionData {
            partition_index: 0,
            voter_directory_id: voter.voter_directory_id,
            leader_id: self.id(),
            leader_epoch: self.election.epoch,
        };
        Request::BeginQuorumEpoch(BeginQuorumEpochRequest {
            cluster_id: Some(self.settings.requester.cluster_id.clone()),
            voter_id: voter.voter_id,
            topics: metadata_topic!(begin_quorum_epoch_request, claim),
            leader_endpoints: convert_endpoints!(self.settings.endpoints, LeaderEndpoint),
        })
    }

    pub(super) fn begin_answered(&mut self, voter: NodeId, response: &BeginQuorumEpochResponse) {
        let Some(answer) = only_partition!(response) else {
            return;
        };
        let again_at = self.next_announcement();
        if self.learn(hint_in!(response, answer, &self.settings.listener))
            && let Role::Leader(leading) = &mut self.role
            && let Some(follower) = leading.followers.get_mut(&voter)
        {
            follower.announce_at = again_at;
        }
    }

    /// Fails if this node has lost its disk and was formatted with `--standalone` again, or was restored from a copy
    /// that is older than the other voters. It would serve clients as a second cluster, and with a high enough epoch it
    /// would depose the real leader.
    pub(super) fn check_same_quorum(&self, request: &Request) -> Result<(), Fatal> {
        let (cluster_id, voter_id, named, leads_in) = match request {
            Request::BeginQuorumEpoch(begin) => {
                let named = only_partition!(begin).map(|claim| (claim.leader_id, claim.voter_directory_id));
                let epoch = only_partition!(begin).map(|claim| claim.leader_epoch);
                (&begin.cluster_id, begin.voter_id, named, epoch)
            }
            Request::Vote(vote) => {
                // A voter that was removed while it was away still asks the voters of its time. It may have learned the
                // current epoch, but its log is older and shorter.
                let end = self.log.end_for_votes();
                let claim = only_partition!(vote).filter(|claim| {
                    let is_behind = claim.last_offset_epoch < end.epoch && claim.last_offset < end.offset;
                    claim.replica_epoch >= self.election.epoch && !is_behind
                });
                let named = claim.map(|claim| (claim.replica_id, claim.voter_directory_id));
                (&vote.cluster_id, vote.voter_id, named, None)
            }
            _ => return Ok(()),
        };
        // No message must be able to end a node that is meant to be alone.
        let expects_others = self.settings.auto_join || self.settings.servers.len() > 1;
        let is_to_this_node = voter_id == self.id() && cluster_id.as_ref() == Some(&self.settings.requester.cluster_id);
        // If this node really were the only voter, no other one could have been elected since.
        let has_rival =
            matches!(self.role, Role::Leader(_)) && leads_in.is_some_and(|epoch| epoch >= self.election.epoch);
        let is_mistaken = |directory| has_rival || self.check_addressee((voter_id, directory)).is_err();
        match named.filter(|_| expects_others && is_to_this_node && self.is_only_voter()) {
            Some((other, directory)) if other != self.id() && is_mistaken(directory) => {
                Err(Fatal::SecondCluster { other })
            }
            _ => Ok(()),
        }
    }

    pub(super) fn begin_quorum_epoch(
        &mut self,
        listener: &str,
        request: &BeginQuorumEpochRequest,
    ) -> Result<Response, ErrorCode> {
        self.settings.check_cluster(request.cluster_id.as_ref())?;
        let claim = only_partition!(request).ok_or(ErrorCode::InvalidRequest)?;
        let mut checked = self.check_sender(claim.leader_id, claim.leader_epoch);
        if checked.is_ok() {
            self.accept_leader(LeaderHint {
                epoch: claim.leader_epoch,
                leader_id: claim.leader_id,
                endpoints: convert_endpoints!(request.leader_endpoints, Endpoint),
            })?;
            // The leader itself has spoken, so there is no reason to replace it.
            if matches!(self.role, Role::Prospective(_)) {
                self.follow_or_wait();
            }
            // A node with a new disk follows, too. But the leader must know that it has not reached the voter.
            checked = self.check_addressee((request.voter_id, claim.voter_directory_id));
        }
        let hint = self.hint(listener);
        let response = name_leader!(
            begin_quorum_epoch_response::BeginQuorumEpochResponse,
            hint,
            checked.err()
        );
        Ok(Response::BeginQuorumEpoch(response))
    }

    /// Learns what a leader says about itself. A claim that cannot be true changes nothing.
    fn accept_leader(&mut self, claim: LeaderHint) -> Result<(), ErrorCode> {
        let is_known = (claim.epoch, Some(claim.leader_id)) == (self.election.epoch, self.election.leader);
        if (is_known || claim.leader_id != self.id()) && self.learn(claim) {
            Ok(())
        } else {
            Err(ErrorCode::UnknownServerError)
        }
    }

    /// Sends EndQuorumEpoch to the voters that have not confirmed it.
    pub(super) fn announce_resignation(&mut self) {
        for voter in self.voters().clone().iter() {
            let lane = Lane::Voter(voter.voter_id);
            let is_open =
                matches!(&self.role, Role::Resigned(resigning) if resigning.to_notify.contains(&voter.voter_id));
            if is_open
                && self.may_call(lane)
                && let Some(to) = address_on(&voter.endpoints, &self.settings.listener)
                && let Role::Resigned(resigning) = &self.role
            {
                self.call(lane, to, self.end_request(&resigning.successors));
            }
        }
    }

    fn end_request(&self, successors: &[ReplicaKey]) -> Request {
        use end::LeaderEndpoint;
        let candidate = |&(candidate_id, candidate_directory_id): &ReplicaKey| end::ReplicaInfo {
            candidate_id,
            candidate_directory_id,
        };
        let resignation = end::PartitionData {
            partition_index: 0,
            leader_id: self.id(),
            leader_epoch: self.election.epoch,
            preferred_successors: successors.iter().map(|(id, _)| *id).collect(),
            preferred_candidates: successors.iter().map(candidate).collect(),
        };
        Request::EndQuorumEpoch(EndQuorumEpochRequest {
            cluster_id: Some(self.settings.requester.cluster_id.clone()),
            topics: metadata_topic!(end_quorum_epoch_request, resignation),
            leader_endpoints: convert_endpoints!(self.settings.endpoints, LeaderEndpoint),
        })
    }

    pub(super) fn end_answered(&mut self, voter: NodeId, response: &EndQuorumEpochResponse) {
        let Some(answer) = only_partition!(response) else {
            return;
        };
        if self.learn(hint_in!(response, answer, &self.settings.listener))
            && answer.error_code == 0
            && let Role::Resigned(resigning) = &mut self.role
        {
            resigning.to_notify.retain(|id| *id != voter);
        }
    }

    pub(super) fn end_quorum_epoch(
        &mut self,
        listener: &str,
        request: &EndQuorumEpochRequest,
    ) -> Result<Response, ErrorCode> {
        self.settings.check_cluster(request.cluster_id.as_ref())?;
        let resignation = only_partition!(request).ok_or(ErrorCode::InvalidRequest)?;
        let checked = self.check_sender(resignation.leader_id, resignation.leader_epoch);
        if checked.is_ok() {
            self.accept_leader(LeaderHint {
                epoch: resignation.leader_epoch,
                leader_id: resignation.leader_id,
                endpoints: convert_endpoints!(request.leader_endpoints, Endpoint),
            })?;
            // A fetch response that is still on its way must not start the fetch timeout again.
            if matches!(self.role, Role::Follower(_)) {
                self.calls.reset(Lane::Fetch);
            }
            self.give_up_leader(self.successor_delay_ms(resignation));
        }
        let hint = self.hint(listener);
        let response = name_leader!(end_quorum_epoch_response::EndQuorumEpochResponse, hint, checked.err());
        Ok(Response::EndQuorumEpoch(response))
    }

    /// The first successor stands at once, and each further one waits twice as long as the one before. The times are
    /// Kafka's, so that the order also holds in a mixed quorum.
    fn successor_delay_ms(&self, resignation: &end::PartitionData) -> i64 {
        let candidates = resignation.preferred_candidates.iter();
        let mut successors: Vec<ReplicaKey> = candidates
            .map(|info| (info.candidate_id, info.candidate_directory_id))
            .collect();
        if successors.is_empty() {
            successors.extend(resignation.preferred_successors.iter().map(|id| (*id, Uuid::ZERO)));
        }
        let longest = self.settings.election_backoff_max_ms;
        match successors
            .iter()
            .position(|named| stands_for(*named, self.settings.key()))
        {
            Some(0) => 0,
            Some(position) => longest >> (successors.len() - position).min(62),
            None => longest,
        }
    }
}
