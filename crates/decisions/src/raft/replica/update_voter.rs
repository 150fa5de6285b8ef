//! UpdateRaftVoter on the leader, and the upgrade to kraft.version 1 (KIP-853).
//!
//! Voters report their directory ids, endpoints and versions. A dynamic quorum writes them into the log. The leader of
//! a static quorum keeps them in memory, and the upgrade makes the first voter set of them.

use crate::raft::entries::LATEST_KRAFT_VERSION;
use crate::raft::epoch::{self, VoterSet};
use crate::raft::replica::Replica;
use crate::raft::replica::interface::{Action, ChangeRefused, Now};
use crate::raft::replica::membership::{FEATURE, supports};
use crate::raft::replica::messages::{Response, convert_endpoints};
use crate::raft::replica::roles::Role;
use crate::raft::replica::voters::{Voters, key_of};
use ottla_messages::update_raft_voter_request::UpdateRaftVoterRequest;
use ottla_messages::update_raft_voter_response::{CurrentLeader, UpdateRaftVoterResponse};
use ottla_messages::voters_record::{Endpoint, KRaftVersionFeature, Voter};
use ottla_types::{ErrorCode, LeaderEpoch, Uuid};

impl Replica {
    /// The response does not wait for the commit. The voter repeats the request until it finds its entry in the log.
    pub(super) fn update_voter(&mut self, listener: &str, request: &UpdateRaftVoterRequest) -> Response {
        let error = self
            .apply_update(request)
            .err()
            .map_or(ErrorCode::None, |refused| refused.code);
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

    fn apply_update(&mut self, request: &UpdateRaftVoterRequest) -> Result<(), ChangeRefused> {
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
        self.check_no_change_is_open()?;
        if !self.voters().contains(key) {
            return Err(ErrorCode::VoterNotFound.into());
        }
        if let Some(voters) = self.log.voters() {
            if let Some(updated) = voters.encode().updated(&voter) {
                self.append_voters(&updated);
            }
        } else if let Role::Leader(leading) = &mut self.role
            && let Some(follower) = leading.follower(key)
        {
            follower.reported = Some(voter);
        }
        Ok(())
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
        let mut voters = vec![self.own_entry()];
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
