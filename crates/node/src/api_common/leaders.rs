//! Adds the current leader and its address to errors of a broker that does not lead a partition (KIP-951).
//!
//! With these hints, a producer or consumer can go to the new leader at once, without a Metadata request in between.

use crate::services::Metadata;
use crate::session::peer::Peer;
use ottla_decisions::metadata::{Broker, Endpoint, Image};
use ottla_types::{LeaderEpoch, NodeId, PartitionId, Uuid};

/// The current leaders that one response names.
pub struct Leaders<'a> {
    metadata: &'a Metadata,
    peer: &'a Peer,
    image: &'a Image,
    named: Vec<(&'a Broker, &'a Endpoint)>,
}

impl<'a> Leaders<'a> {
    pub fn new(metadata: &'a Metadata, peer: &'a Peer, image: &'a Image) -> Leaders<'a> {
        let named = Vec::new();
        Leaders {
            metadata,
            peer,
            image,
            named,
        }
    }

    /// Returns the current leader of a partition and its epoch, and remembers its address for `endpoints`.
    pub fn name(&mut self, topic: Uuid, partition: PartitionId) -> Option<(NodeId, LeaderEpoch)> {
        let known = self.image.partition(topic, partition)?;
        let reachable = self.metadata.endpoint_of(self.peer, self.image, known.leader);
        if let Some((broker, endpoint)) = reachable
            && self.named.iter().all(|(named, _)| named.id != broker.id)
        {
            self.named.push((broker, endpoint));
        }
        Some((known.leader, known.leader_epoch))
    }

    /// The addresses of the named leaders, each once.
    pub fn endpoints<T>(self, entry: impl Fn(&Broker, &Endpoint) -> T) -> Vec<T> {
        let named = self.named.into_iter();
        named.map(|(broker, endpoint)| entry(broker, endpoint)).collect()
    }
}
