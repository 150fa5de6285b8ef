//! The leader changes the voter set (KIP-853): AddRaftVoter and RemoveRaftVoter.
//!
//! A voter set counts as soon as it is appended. That is safe because it differs from the one before in a single voter,
//! so that any two majorities of them share a voter. The checks have Kafka's order and error messages.

use crate::raft::epoch::{self, VoterSet};
use crate::raft::observers::ReplicaKey;
use crate::raft::replica::Replica;
use crate::raft::replica::calls::Lane;
use crate::raft::replica::interface::{Action, ChangeRefused, Ticket};
use crate::raft::replica::messages::{Request, Response, convert_endpoints};
use crate::raft::replica::roles::Role;
use crate::raft::replica::rules::{Rule, is_switched_on};
use crate::raft::replica::voters::{Voters, address_on, key_of, key_text};
use compact_str::CompactString;
use ottla_messages::add_raft_voter_request::AddRaftVoterRequest;
use ottla_messages::add_raft_voter_response::AddRaftVoterResponse;
use ottla_messages::api_versions_request::ApiVersionsRequest;
use ottla_messages::api_versions_response::ApiVersionsResponse;
use ottla_messages::remove_raft_voter_request::RemoveRaftVoterRequest;
use ottla_messages::remove_raft_voter_response::RemoveRaftVoterResponse;
use ottla_messages::voters_record::{Endpoint, KRaftVersionFeature, Voter};
use ottla_types::clock::Uptime;
use ottla_types::{ErrorCode, Offset, Uuid};

pub const FEATURE: &str = "kraft.version";
/// Maximum number of voters, and of endpoints of one voter. Both are far above any real quorum.
const MAX_ENTRIES: usize = 64;

/// An AddRaftVoter or RemoveRaftVoter request that is not answered yet.
pub struct VoterChange {
    ticket: Ticket,
    kind: Kind,
    stage: Stage,
    until: Uptime,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Add,
    Remove,
}

enum Stage {
    /// The leader asks the new voter which levels of kraft.version it supports.
    Asking { voter: Voter, ack_when_committed: bool },
    /// The new voter set has this offset, and is not committed yet.
    Appended(Offset),
}

impl Kind {
    fn response(self, result: Result<(), ChangeRefused>) -> Response {
        let ChangeRefused { code, message } = result.err().unwrap_or(ErrorCode::None.into());
        let error_code = code.code();
        let error_message = message.map(CompactString::from);
        match self {
            Kind::Add => Response::AddRaftVoter(AddRaftVoterResponse {
                throttle_time_ms: 0,
                error_code,
                error_message,
            }),
            Kind::Remove => Response::RemoveRaftVoter(RemoveRaftVoterResponse {
                throttle_time_ms: 0,
                error_code,
                error_message,
            }),
        }
    }
}

impl Replica {
    /// Returns a response only if the request is refused at once.
    pub(super) fn add_voter(&mut self, ticket: Ticket, request: &AddRaftVoterRequest) -> Option<Response> {
        let begun = self.check_new_voter(request).map(|voter| Stage::Asking {
            voter,
            ack_when_committed: request.ack_when_committed,
        });
        self.begin_voter_change(ticket, Kind::Add, begun)
    }

    /// Returns a response only if the request is refused at once.
    pub(super) fn remove_voter(&mut self, ticket: Ticket, request: &RemoveRaftVoterRequest) -> Option<Response> {
        let remaining = self.check_removal(request);
        let begun = remaining.map(|voters| Stage::Appended(self.append_voters(&voters)));
        self.begin_voter_change(ticket, Kind::Remove, begun)
    }

    fn begin_voter_change(
        &mut self,
        ticket: Ticket,
        kind: Kind,
        begun: Result<Stage, ChangeRefused>,
    ) -> Option<Response> {
        let until = self.now() + self.settings.request_timeout_ms;
        match begun {
            Ok(stage) => {
                self.keep_voter_change(VoterChange {
                    ticket,
                    kind,
                    stage,
                    until,
                });
                None
            }
            Err(refused) => Some(kind.response(Err(refused))),
        }
    }

    fn check_new_voter(&self, request: &AddRaftVoterRequest) -> Result<Voter, ChangeRefused> {
        let key = (request.voter_id, request.voter_directory_id);
        self.check_change_request("Add", request.cluster_id.as_ref(), key)?;
        let endpoints = convert_endpoints!(request.listeners, Endpoint);
        self.check_endpoints(&endpoints)?;
        let voters = self.changeable_voters("adding")?;
        if voters.get(request.voter_id).is_some() {
            let message = format!(
                "The voter id for {} is already part of the set of voters {voters}.",
                key_text(key)
            );
            return Err(ChangeRefused::new(ErrorCode::DuplicateVoter, message));
        }
        if voters.iter().len() >= MAX_ENTRIES {
            let message = format!("A quorum cannot have more than {MAX_ENTRIES} voters");
            return Err(ChangeRefused::new(ErrorCode::InvalidRequest, message));
        }
        Ok(epoch::voter(request.voter_id, request.voter_directory_id, endpoints))
    }

    /// Returns the voters that remain.
    fn check_removal(&self, request: &RemoveRaftVoterRequest) -> Result<VoterSet, ChangeRefused> {
        let key = (request.voter_id, request.voter_directory_id);
        self.check_change_request("Remove", request.cluster_id.as_ref(), key)?;
        let voters = self.changeable_voters("removing")?;
        if voters.get(request.voter_id).map(key_of) != Some(key) || voters.iter().len() == 1 {
            let message = format!("Cannot remove voter {} from the set of voters {voters}", key_text(key));
            return Err(ChangeRefused::new(ErrorCode::VoterNotFound, message));
        }
        Ok(VoterSet::of(voters.except(request.voter_id).cloned()))
    }

    pub(super) fn check_change_request(
        &self,
        verb: &str,
        cluster: Option<&CompactString>,
        key: ReplicaKey,
    ) -> Result<(), ChangeRefused> {
        if let Some(named) = cluster.filter(|_| self.settings.check_cluster(cluster).is_err()) {
            let own = &self.settings.requester.cluster_id;
            let message = format!("The given id \"{named}\" doesn't match the cluster id \"{own}\"");
            return Err(ChangeRefused::new(ErrorCode::InconsistentClusterId, message));
        }
        self.check_leader(self.election.epoch)?;
        if key.0 < 0 || key.1 == Uuid::ZERO {
            let message = format!("{verb} voter request didn't include a valid voter");
            return Err(ChangeRefused::new(ErrorCode::InvalidRequest, message));
        }
        Ok(())
    }

    pub(super) fn check_endpoints(&self, endpoints: &[Endpoint]) -> Result<(), ChangeRefused> {
        // The limits keep the record of all voters far below the maximum size of a batch.
        let is_short = |endpoint: &Endpoint| endpoint.name.len() + endpoint.host.len() <= 512;
        if endpoints.len() > MAX_ENTRIES || !endpoints.iter().all(is_short) {
            return Err(ChangeRefused::new(
                ErrorCode::InvalidRequest,
                "The voter's endpoints are too many or too long",
            ));
        }
        let listener = &self.settings.listener;
        if address_on(endpoints, listener).is_some() {
            return Ok(());
        }
        let text =
            |Endpoint { name, host, port }: &Endpoint| format!("ListenerName({name})={host}/<unresolved>:{port}");
        let named = endpoints.iter().map(text).collect::<Vec<String>>().join(", ");
        let message = format!(
            "Add voter request didn't include the endpoint (Endpoints(endpoints={{{named}}})) for the default listener \
             ListenerName({listener})"
        );
        Err(ChangeRefused::new(ErrorCode::InvalidRequest, message))
    }

    /// The current voters, if a change may begin now.
    fn changeable_voters(&self, doing: &str) -> Result<&Voters, ChangeRefused> {
        self.check_no_change_is_open()?;
        self.log.voters().ok_or_else(|| {
            let message = format!("Cluster doesn't support {doing} voter because the {FEATURE} feature is 0");
            ChangeRefused::new(ErrorCode::UnsupportedVersion, message)
        })
    }

    pub(super) fn check_no_change_is_open(&self) -> Result<(), ChangeRefused> {
        let Role::Leader(leading) = &self.role else {
            return Err(ErrorCode::NotLeaderOrFollower.into());
        };
        let awaited = if leading.change.is_some() {
            "leader to handle previous voter change request".to_owned()
        } else if leading.high_watermark.is_none() && is_switched_on(Rule::CommitBeforeVoterChange) {
            // Another node may have an uncommitted voter set of an earlier leader. Once a record of this epoch is
            // committed, that node cannot be elected any more.
            "leader to establish HWM and fence previous voter changes".to_owned()
        } else if let Some(offset) = self.log.voters_offset()
            && offset >= self.committed
            && is_switched_on(Rule::OneVoterChangeAtATime)
        {
            format!(
                "voters to commit the latest voter change at Optional[{offset}] with HWM {}",
                self.committed
            )
        } else {
            return Ok(());
        };
        Err(ChangeRefused::new(
            ErrorCode::RequestTimedOut,
            format!("Request timed out waiting for {awaited}"),
        ))
    }

    /// Returns the offset of the record.
    pub(super) fn append_voters(&mut self, voters: &VoterSet) -> Offset {
        let offset = self.log.end().offset;
        self.append_batch(epoch::change_voters(
            offset,
            self.election.epoch,
            voters,
            self.timer.now.date,
        ));
        offset
    }

    /// Moves the open change on, or ends it. After a timeout its record may still be committed.
    pub(super) fn continue_voter_change(&mut self) {
        let Some(change) = self.take_voter_change() else { return };
        match &change.stage {
            Stage::Appended(offset) if *offset < self.committed => return self.end_voter_change(&change, Ok(())),
            _ if self.timer.is_due(change.until) => {
                return self.end_voter_change(&change, Err(ErrorCode::RequestTimedOut.into()));
            }
            Stage::Asking { voter, .. } if self.may_call(Lane::NewVoter) => {
                // Kafka refuses an ApiVersions request without a name and a version.
                let request = Request::ApiVersions(ApiVersionsRequest {
                    client_software_name: "ottla".into(),
                    client_software_version: env!("CARGO_PKG_VERSION").into(),
                    ..ApiVersionsRequest::default()
                });
                if let Some(to) = address_on(&voter.endpoints, &self.settings.listener) {
                    self.call(Lane::NewVoter, to, request);
                }
            }
            _ => {}
        }
        self.keep_voter_change(change);
    }

    pub(super) fn new_voter_answered(&mut self, response: &ApiVersionsResponse) {
        let Some(mut change) = self.take_voter_change() else {
            return;
        };
        let Stage::Asking {
            voter,
            ack_when_committed,
        } = &change.stage
        else {
            return self.keep_voter_change(change);
        };
        match self.admit(voter, response).map(|voters| self.append_voters(&voters)) {
            Ok(offset) if *ack_when_committed => {
                change.stage = Stage::Appended(offset);
                self.keep_voter_change(change);
            }
            // One of Kafka's controllers that adds itself does not fetch while it waits, so the record might never be
            // committed before the response.
            ended => self.end_voter_change(&change, ended.map(|_| ())),
        }
    }

    /// Returns the voter set with the new voter, if that can take part at once.
    fn admit(&self, voter: &Voter, response: &ApiVersionsResponse) -> Result<VoterSet, ChangeRefused> {
        let aborted = format!("Aborted add voter operation for {} since", key_text(key_of(voter)));
        let feature = response
            .supported_features
            .iter()
            .find(|feature| feature.name == FEATURE);
        let (min, max) = feature.map_or((0, 0), |feature| (feature.min_version, feature.max_version));
        let voter = Voter {
            k_raft_version_feature: KRaftVersionFeature {
                min_supported_version: min,
                max_supported_version: max,
            },
            ..voter.clone()
        };
        let level = self.kraft_version();
        if !supports(&voter, level) {
            let range = format!("the {FEATURE} range (min: {min}, max: {max})");
            let message = format!("{aborted} {range} doesn't support the finalized version {level}");
            return Err(ChangeRefused::new(ErrorCode::InvalidRequest, message));
        }
        // The majority grows with the new voter, so nothing might be committed while it catches up.
        let caught_up = match &self.role {
            Role::Leader(leading) => leading
                .observers
                .get(key_of(&voter))
                .and_then(|known| known.last_caught_up),
            _ => None,
        };
        if caught_up.is_none_or(|at| self.now() - at > self.settings.check_quorum_ms()) {
            return Err(ChangeRefused::new(
                ErrorCode::RequestTimedOut,
                format!("{aborted} it is lagging behind"),
            ));
        }
        Ok(VoterSet::of(self.voters().iter().cloned().chain([voter])))
    }

    pub(super) fn new_voter_unreachable(&mut self) {
        if let Some(change) = self.take_voter_change() {
            let message = "Aborted add voter operation since the new voter did not answer API_VERSIONS";
            self.end_voter_change(&change, Err(ChangeRefused::new(ErrorCode::RequestTimedOut, message)));
        }
    }

    fn take_voter_change(&mut self) -> Option<VoterChange> {
        match &mut self.role {
            Role::Leader(leading) => leading.change.take(),
            _ => None,
        }
    }

    fn keep_voter_change(&mut self, change: VoterChange) {
        match &mut self.role {
            Role::Leader(leading) => leading.change = Some(change),
            _ => self.end_voter_change(&change, Err(ErrorCode::NotLeaderOrFollower.into())),
        }
    }

    pub(super) fn end_voter_change(&mut self, change: &VoterChange, result: Result<(), ChangeRefused>) {
        self.calls.reset(Lane::NewVoter);
        self.outbox
            .push_ordered(Action::Reply(change.ticket, change.kind.response(result)));
    }
}

pub fn supports(voter: &Voter, level: i16) -> bool {
    let range = &voter.k_raft_version_feature;
    range.min_supported_version >= 0 && (range.min_supported_version..=range.max_supported_version).contains(&level)
}
