//! Control records that a leader writes: the start of its epoch, and the voter set.

use crate::raft::entries::LATEST_KRAFT_VERSION;
use bytes::Bytes;
use ottla_messages::voters_record::VotersRecord;
use ottla_messages::wire::Reader;
use ottla_messages::{Message, voters_record};
use ottla_records::build::BatchSpec;
use ottla_records::control::{ControlType, control_batch, kraft_version, leader_change};
use ottla_types::{LeaderEpoch, NodeId, Offset, Timestamp, Uuid};

/// The voter set of a dynamic quorum, encoded as a KRAFT_VOTERS record. A quorum is dynamic if its voters are stored in
/// the log instead of the configuration (KIP-853).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VoterSet(pub Bytes);

impl VoterSet {
    pub fn of(voters: impl IntoIterator<Item = voters_record::Voter>) -> VoterSet {
        let record = VotersRecord {
            version: 0,
            voters: voters.into_iter().collect(),
        };
        VoterSet(record.to_bytes(0))
    }

    /// Returns the voter set with this voter's current endpoints and versions. Returns `None` if they are unchanged, or
    /// if the node is not a voter.
    pub fn updated(&self, voter: &voters_record::Voter) -> Option<VoterSet> {
        let mut record = VotersRecord::decode(&mut Reader::new(self.0.clone()), 0).ok()?;
        let key = |voter: &voters_record::Voter| (voter.voter_id, voter.voter_directory_id);
        let known = record.voters.iter_mut().find(|known| key(known) == key(voter))?;
        let here = |endpoint| voter.endpoints.contains(endpoint);
        let same_endpoints = known.endpoints.len() == voter.endpoints.len() && known.endpoints.iter().all(here);
        if same_endpoints && known.k_raft_version_feature == voter.k_raft_version_feature {
            return None;
        }
        known.clone_from(voter);
        Some(VoterSet(record.to_bytes(0)))
    }
}

/// Describes a voter that runs this release.
pub fn voter(
    voter_id: NodeId,
    voter_directory_id: Uuid,
    endpoints: Vec<voters_record::Endpoint>,
) -> voters_record::Voter {
    voters_record::Voter {
        voter_id,
        voter_directory_id,
        endpoints,
        k_raft_version_feature: voters_record::KRaftVersionFeature {
            min_supported_version: 0,
            max_supported_version: LATEST_KRAFT_VERSION,
        },
    }
}

/// The result of an election, as the LeaderChange record shows it.
pub(crate) struct Elected<'a> {
    pub leader: NodeId,
    pub voters: &'a [NodeId],
    /// The voters that have voted for the leader.
    pub granting: &'a [NodeId],
}

impl Elected<'_> {
    /// Builds the control batch with which the leader starts its epoch. `voters` is the voter set of a dynamic quorum,
    /// if the log does not contain it yet.
    pub fn first_batch(
        &self,
        base_offset: Offset,
        leader_epoch: LeaderEpoch,
        voters: Option<&VoterSet>,
        now: Timestamp,
    ) -> Bytes {
        let change = leader_change(self.leader, self.voters, self.granting);
        let mut records = vec![(ControlType::LeaderChange, change)];
        records.extend(voters.into_iter().flat_map(members_can_change));
        batch(base_offset, leader_epoch, now, &records)
    }
}

/// Builds the control batch with a new voter set of a dynamic quorum.
pub(crate) fn change_voters(
    base_offset: Offset,
    leader_epoch: LeaderEpoch,
    voters: &VoterSet,
    now: Timestamp,
) -> Bytes {
    batch(
        base_offset,
        leader_epoch,
        now,
        &[(ControlType::KraftVoters, voters.0.clone())],
    )
}

/// Builds the control batch that upgrades kraft.version to 1. It contains the current voters; from then on they can
/// change.
pub fn upgrade(base_offset: Offset, leader_epoch: LeaderEpoch, voters: &VoterSet, now: Timestamp) -> Bytes {
    batch(base_offset, leader_epoch, now, &members_can_change(voters))
}

/// The two control records that make a quorum dynamic: kraft.version 1, and the voters.
fn members_can_change(voters: &VoterSet) -> [(ControlType, Bytes); 2] {
    [
        (ControlType::KraftVersion, kraft_version(LATEST_KRAFT_VERSION)),
        (ControlType::KraftVoters, voters.0.clone()),
    ]
}

fn batch(base_offset: Offset, leader_epoch: LeaderEpoch, now: Timestamp, records: &[(ControlType, Bytes)]) -> Bytes {
    let spec = BatchSpec {
        base_offset,
        leader_epoch,
        ..BatchSpec::default()
    };
    control_batch(spec, now, records)
}
