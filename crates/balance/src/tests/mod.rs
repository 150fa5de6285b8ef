mod examples;
mod random;

use crate::*;
use fastrand::Rng;
use ottla_types::NodeId;
use std::collections::BTreeSet;

const MB: i64 = 1 << 20;

/// One broker for each letter, which is its rack. The ids begin at 0.
fn brokers(racks: &str) -> Cluster {
    let brokers = racks.chars().map(|rack| Broker {
        rack: (rack != '-').then(|| rack.into()),
        state: BrokerState::Serving,
        room: i64::MAX,
        counts_new_replicas: false,
    });
    Cluster {
        brokers: (0..).zip(brokers).collect(),
        ..Cluster::default()
    }
}

impl Cluster {
    fn add(&mut self, topic: &str, replicas: &[NodeId], bytes: i64) -> &mut Partition {
        let place = self.partitions.partition_point(|other| *other.name.topic <= *topic);
        let partition = Partition {
            name: PartitionName {
                topic: topic.into(),
                index: (place - self.partitions.partition_point(|other| *other.name.topic < *topic)) as i32,
            },
            replicas: replicas.to_vec(),
            isr: replicas.to_vec(),
            leader: replicas[0],
            min_isr: 1,
            bytes,
            ..Partition::default()
        };
        self.partitions.insert(place, partition);
        &mut self.partitions[place]
    }

    /// Adds three partitions, which load the first three brokers equally.
    fn add_three(&mut self, topic: &str, factor: i32, bytes: i64) {
        for first in 0..3 {
            self.add(
                topic,
                &Vec::from_iter((0..factor).map(|next| (first + next) % 3)),
                bytes,
            );
        }
    }

    fn broker(&mut self, id: NodeId) -> &mut Broker {
        self.brokers.get_mut(&id).unwrap()
    }

    fn named(&mut self, name: &PartitionName) -> &mut Partition {
        let position = self.position(name).unwrap();
        &mut self.partitions[position]
    }

    fn kill(&mut self, id: NodeId) {
        self.broker(id).state = BrokerState::Down;
        for partition in &mut self.partitions {
            partition.isr.retain(|other| *other != id);
            partition.replace_lost_leader();
        }
    }

    fn start(&mut self, planned: &Move) {
        let partition = self.named(&planned.partition);
        partition.adding = planned.added().map(|id| (id, 0)).collect();
        partition.removing = std::mem::replace(&mut partition.replicas, planned.to.clone());
        partition.removing.retain(|id| !planned.to.contains(id));
    }

    fn complete(&mut self, position: usize) {
        let partition = &mut self.partitions[position];
        for (id, _) in partition.adding.drain(..) {
            self.brokers.get_mut(&id).unwrap().room -= partition.bytes;
            partition.isr.push(id);
        }
        partition.removing.clear();
        partition.isr.retain(|id| partition.replicas.contains(id));
        partition.replace_lost_leader();
    }

    fn elect(&mut self, name: &PartitionName) {
        let partition = self.named(name);
        if partition.needs_election() {
            partition.leader = partition.replicas[0];
        }
    }

    fn apply(&mut self, planned: &Move) {
        self.start(planned);
        self.complete(self.position(&planned.partition).unwrap());
        self.elect(&planned.partition);
    }
}

impl Partition {
    fn replace_lost_leader(&mut self) {
        if !self.isr.contains(&self.leader) {
            self.leader = self.isr.first().copied().unwrap_or(-1);
        }
    }
}

fn factor(factor: usize) -> Goal {
    let topic = "t0".to_owned();
    Goal::ReplicationFactor { topic, factor }
}
