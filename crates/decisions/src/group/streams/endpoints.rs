//! Tells members which endpoint serves which partitions. With that, an instance of the application passes an
//! interactive query on to the instance that has the state.

use crate::group::streams::tasks::{Role, list};
use crate::group::streams::topology::{Topology, inputs};
use crate::group::streams::{Member, StreamsGroup};
use crate::metadata::Image;
use compact_str::CompactString;
use ottla_messages::streams_group_heartbeat_response::{Endpoint, EndpointToPartitions, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};

impl StreamsGroup {
    /// One entry for each member that has an endpoint. `sender` is the member whose heartbeat the group has not stored
    /// yet, and knows as `stored_id`.
    pub(super) fn endpoints(
        &self,
        topology: &Topology,
        image: &Image,
        sender: &Member,
        stored_id: &str,
    ) -> Vec<EndpointToPartitions> {
        let others = self.membership.members.values().filter(|member| member.id != stored_id);
        let entries = others.chain([sender]).filter_map(|member| {
            let endpoint = member.about.user_endpoint.as_ref()?;
            Some(EndpointToPartitions {
                user_endpoint: Endpoint {
                    host: endpoint.host.clone(),
                    port: endpoint.port,
                },
                active_partitions: partitions(member, Role::Active, topology, image),
                standby_partitions: partitions(member, Role::Standby, topology, image),
            })
        });
        entries.collect()
    }
}

/// The partitions that the member's tasks in this role read. A topic may have fewer partitions than its subtopology has
/// tasks.
fn partitions(member: &Member, role: Role, topology: &Topology, image: &Image) -> Vec<TopicPartition> {
    let mut read = BTreeMap::<&CompactString, BTreeSet<i32>>::new();
    for (id, tasks) in list(member.standing.assigned.keys(), role, |id, tasks| (id, tasks)) {
        let names = topology.subtopologies.get(id.as_str()).into_iter().flat_map(inputs);
        for topic in names.filter_map(|name| image.topic(name)) {
            let existing = tasks.iter().filter(|task| topic.partition(**task).is_some());
            read.entry(&topic.name).or_default().extend(existing);
        }
    }
    let entries = read.into_iter().map(|(topic, partitions)| TopicPartition {
        topic: topic.clone(),
        partitions: partitions.into_iter().collect(),
    });
    entries.collect()
}
