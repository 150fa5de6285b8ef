//! A set of voters, and what a majority of it is.

use crate::raft::epoch::VoterSet;
use crate::raft::observers::ReplicaKey;
use crate::raft::replica::fetched;
use crate::raft::replica::rules::{Rule, is_switched_on};
use ottla_config::voters::Address;
use ottla_messages::Message;
use ottla_messages::voters_record::{Endpoint, Voter, VotersRecord};
use ottla_messages::wire::Reader;
use ottla_types::{NodeId, Uuid};
use std::fmt;
use std::sync::Arc;

/// The voters of a quorum, sorted by id. A clone shares the list.
#[derive(Clone, Debug, PartialEq)]
pub struct Voters(Arc<[Voter]>);

impl VoterSet {
    pub fn has_several(&self) -> bool {
        Voters::decode(self).is_some_and(|voters| voters.0.len() > 1)
    }
}

impl Voters {
    pub(super) fn new(voters: impl IntoIterator<Item = Voter>) -> Voters {
        let mut voters: Vec<Voter> = voters.into_iter().collect();
        voters.sort_by_key(|voter| voter.voter_id);
        // A node that is listed twice must not count twice.
        voters.dedup_by_key(|voter| voter.voter_id);
        Voters(voters.into())
    }

    /// The voters of `controller.quorum.voters`. Their directory ids and supported versions are unknown.
    pub(super) fn configured(voters: &[(NodeId, Address)], listener: &str) -> Voters {
        Voters::new(voters.iter().map(|(id, address)| Voter {
            voter_id: *id,
            endpoints: endpoint(listener, &address.host, address.port).into_iter().collect(),
            ..Voter::default()
        }))
    }

    /// Returns `None` if the record cannot be read or has no voter.
    pub(super) fn decode(set: &VoterSet) -> Option<Voters> {
        let record = VotersRecord::decode(&mut Reader::new(set.0.clone()), 0).ok()?;
        let valid = !record.voters.is_empty() && record.voters.iter().all(|voter| voter.voter_id >= 0);
        valid.then(|| Voters::new(record.voters))
    }

    pub fn encode(&self) -> VoterSet {
        VoterSet::of(self.iter().cloned())
    }

    pub fn iter(&self) -> impl ExactSizeIterator<Item = &Voter> {
        self.0.iter()
    }

    pub fn ids(&self) -> Vec<NodeId> {
        self.iter().map(|voter| voter.voter_id).collect()
    }

    pub fn get(&self, id: NodeId) -> Option<&Voter> {
        self.iter().find(|voter| voter.voter_id == id)
    }

    pub fn contains(&self, replica: ReplicaKey) -> bool {
        self.iter().any(|voter| stands_for(key_of(voter), replica))
    }

    /// All voters except the one with this id.
    pub(super) fn except(&self, id: NodeId) -> impl Iterator<Item = &Voter> {
        self.iter().filter(move |voter| voter.voter_id != id)
    }

    /// The highest value that a majority of the voters has reached. `None` if there are no voters.
    pub(super) fn reached_by_majority<T: Ord + Copy>(&self, value: impl Fn(&Voter) -> T) -> Option<T> {
        let mut values: Vec<T> = self.iter().map(value).collect();
        values.sort_unstable_by(|one, other| other.cmp(one));
        let others_needed = if is_switched_on(Rule::NeedMajority) {
            values.len() / 2
        } else {
            values.len().saturating_sub(1) / 2
        };
        values.get(others_needed).copied()
    }

    pub(super) fn has_majority(&self, agrees: impl Fn(&Voter) -> bool) -> bool {
        self.reached_by_majority(agrees) == Some(true)
    }
}

/// The keys of the voters, as in Kafka's error messages.
impl fmt::Display for Voters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let keys: Vec<String> = self.iter().map(|voter| key_text(key_of(voter))).collect();
        write!(f, "[{}]", keys.join(", "))
    }
}

/// A replica, as in Kafka's error messages.
pub(super) fn key_text((id, directory): ReplicaKey) -> String {
    match directory {
        Uuid::ZERO => format!("ReplicaKey(id={id}, directoryId=<undefined>)"),
        known => format!("ReplicaKey(id={id}, directoryId={known})"),
    }
}

pub(super) fn key_of(voter: &Voter) -> ReplicaKey {
    (voter.voter_id, voter.voter_directory_id)
}

/// Whether `named` means this replica. A key without a directory id means every replica with that node id.
pub(super) fn stands_for(named: ReplicaKey, replica: ReplicaKey) -> bool {
    let (named_id, named_directory) = named;
    let (id, directory) = replica;
    named_id == id
        && (named_directory == Uuid::ZERO || named_directory == directory || !is_switched_on(Rule::CheckDirectoryIds))
}

/// Returns `None` if no connection to this host and port is possible.
pub(super) fn endpoint(listener: &str, host: &str, port: i32) -> Option<Endpoint> {
    let address = fetched::address(host, port)?;
    Some(Endpoint {
        name: listener.into(),
        host: address.host.into(),
        port: u16::try_from(address.port).ok()?,
    })
}

pub(super) fn on_listener<'e>(endpoints: &'e [Endpoint], listener: &str) -> Option<&'e Endpoint> {
    endpoints
        .iter()
        .find(|endpoint| endpoint.name.eq_ignore_ascii_case(listener))
}

pub(super) fn address_on(endpoints: &[Endpoint], listener: &str) -> Option<Address> {
    let endpoint = on_listener(endpoints, listener)?;
    fetched::address(&endpoint.host, endpoint.port.into())
}
