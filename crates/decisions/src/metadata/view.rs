//! The image as a client on one listener sees it: the brokers that it can reach, and the replicas that are offline.

use crate::metadata::{Broker, Endpoint, Image, Partition};
use ottla_types::NodeId;
use std::sync::Arc;

impl Image {
    /// Returns an unfenced broker with its endpoint for this listener.
    pub fn reachable(&self, broker: NodeId, listener: &str) -> Option<(&Arc<Broker>, &Endpoint)> {
        let broker = self.broker(broker).filter(|broker| !broker.fenced)?;
        Some((broker, broker.endpoint(listener)?))
    }

    /// All brokers that can be reached on this listener.
    pub fn reachable_brokers(&self, listener: &str) -> impl Iterator<Item = (&Arc<Broker>, &Endpoint)> {
        self.brokers()
            .filter_map(move |broker| self.reachable(broker.id, listener))
    }

    /// The brokers that the broker `own` names to clients. If none can be reached, it names itself, because librdkafka
    /// never connects again after an empty list.
    pub fn listed_brokers(&self, own: NodeId, listener: &str) -> impl Iterator<Item = (&Arc<Broker>, &Endpoint)> {
        let mut reachable = self.reachable_brokers(listener).peekable();
        let own = self.broker(own).filter(|_| reachable.peek().is_none());
        reachable.chain(own.and_then(|own| Some((own, own.endpoint(listener)?))))
    }

    /// Replicas that are offline for clients of this listener: the broker is not registered, is fenced or lacks the
    /// listener, or the log dir has failed.
    pub fn offline_replicas(&self, partition: &Partition, listener: &str) -> Vec<NodeId> {
        let online = |id: NodeId| {
            let directory = partition.directory_of(id);
            let found = self.reachable(id, listener);
            found.is_some_and(|(broker, _)| directory.is_none_or(|directory| broker.has_online(directory)))
        };
        partition.replicas.iter().copied().filter(|id| !online(*id)).collect()
    }
}

#[cfg(test)]
mod tests {
    use crate::metadata::testing::Cluster;
    use ottla_messages::register_broker_record::{BrokerEndpoint, RegisterBrokerRecord};

    #[test]
    fn a_fenced_broker_names_itself_only_if_all_are_fenced() {
        for (is_other_fenced, listed) in [(false, [2]), (true, [1])] {
            let mut cluster = Cluster::default();
            for (broker_id, fenced) in [(1, true), (2, is_other_fenced)] {
                cluster.write(RegisterBrokerRecord {
                    broker_id,
                    fenced,
                    end_points: vec![BrokerEndpoint {
                        name: "PLAINTEXT".into(),
                        ..Default::default()
                    }],
                    ..Default::default()
                });
            }
            let image = cluster.image();
            let found = image.listed_brokers(1, "PLAINTEXT").map(|(broker, _)| broker.id);
            assert_eq!(Vec::from_iter(found), listed);
        }
    }
}
