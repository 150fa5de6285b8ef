//! Metrics of topics and brokers, with the names that Strimzi's Kafka Exporter uses.
//!
//! The exporter is one process for a whole cluster, and its dashboards add up all samples. So each sample comes from
//! one broker only: that of a partition from its leader, and all others from the unfenced broker with the lowest id.

use crate::monitoring::MonitoredNode;
use crate::monitoring::exposition::Exposition;
use crate::monitoring::exposition::Kind::Gauge;
use ottla_decisions::metadata::{Endpoint, Image, Partition};
use ottla_types::{Offset, PartitionId};
use std::collections::HashMap;

/// A partition that this broker reports.
struct Reported<'a> {
    topic: &'a str,
    index: PartitionId,
    state: &'a Partition,
    /// The log start offset and the high watermark; `None` without a leader.
    offsets: Option<(Offset, Offset)>,
}

pub fn write(node: &MonitoredNode, exposition: &mut Exposition) {
    let image = node.services.metadata.image();
    let own = node.services.metadata.node_id;
    let serving = image.brokers().filter(|broker| !broker.fenced);
    let reports_cluster = serving.map(|broker| broker.id).min() == Some(own);
    if reports_cluster {
        write_cluster(node, &image, exposition);
    }
    let logs = node.services.partitions.replicas.all().into_iter().map(|partition| {
        let offsets = (partition.log().log_start(), partition.log().high_watermark());
        ((partition.topic_id, partition.index), offsets)
    });
    let logs: HashMap<_, _> = logs.collect();
    let mut reported = Vec::new();
    for topic in image.topics() {
        for (index, state) in (0..).zip(topic.partitions()) {
            let leads = state.leader == own;
            if leads || (reports_cluster && !state.has_leader()) {
                reported.push(Reported {
                    topic: &topic.name,
                    index,
                    state,
                    // A log that is not created yet is empty.
                    offsets: leads.then(|| logs.get(&(topic.id, index)).copied().unwrap_or_default()),
                });
            }
        }
    }
    write_partitions(&reported, exposition);
}

fn write_cluster(node: &MonitoredNode, image: &Image, exposition: &mut Exposition) {
    let serving = || image.brokers().filter(|broker| !broker.fenced);
    exposition.single("kafka_brokers", Gauge, "Active brokers.", serving().count());
    let internal = &node.services.metadata.config().inter_broker_listener;
    let mut family = exposition.family("kafka_broker_info", Gauge, "1 for each active broker.");
    for broker in serving() {
        // kafka_exporter is a client, so it shows the address that clients are given.
        let for_clients = broker
            .endpoints
            .iter()
            .find(|it| !it.listener.eq_ignore_ascii_case(internal));
        if let Some(endpoint) = for_clients.or(broker.endpoints.first()) {
            family.is(&[("address", &address(endpoint)), ("id", &broker.id)], 1);
        }
    }
    let mut family = exposition.family("kafka_topic_partitions", Gauge, "Partitions of a topic.");
    for topic in image.topics() {
        family.is(&[("topic", &topic.name)], topic.partitions().len());
    }
}

/// Writes the address that this broker has registered for each of its listeners.
pub fn write_listeners(node: &MonitoredNode, exposition: &mut Exposition) {
    let (id, image) = (node.services.metadata.node_id, node.services.metadata.image());
    let about = "1 for each address that this broker advertises.";
    let mut family = exposition.family("ottla_advertised_listener_info", Gauge, about);
    for endpoint in image.broker(id).iter().flat_map(|broker| &broker.endpoints) {
        family.is(
            &[
                ("address", &address(endpoint)),
                ("id", &id),
                ("listener", &endpoint.listener),
            ],
            1,
        );
    }
}

fn address(endpoint: &Endpoint) -> String {
    format!("{}:{}", endpoint.host, endpoint.port)
}

fn write_partitions(reported: &[Reported<'_>], exposition: &mut Exposition) {
    let mut each = |ending: &str, about, value: fn(&Reported<'_>) -> Option<i64>| {
        let name = format!("kafka_topic_partition_{ending}");
        let mut family = exposition.family(&name, Gauge, about);
        for partition in reported {
            if let Some(value) = value(partition) {
                family.is(&[("topic", &partition.topic), ("partition", &partition.index)], value);
            }
        }
    };
    each("current_offset", "The high watermark.", |partition| {
        partition.offsets.map(|(_, end)| end)
    });
    each("oldest_offset", "The first offset that can be read.", |partition| {
        partition.offsets.map(|(start, _)| start)
    });
    each("leader", "The id of the leader, or -1.", |partition| {
        Some(partition.state.leader.into())
    });
    each(
        "leader_is_preferred",
        "1 if the preferred replica is the leader.",
        |partition| Some((partition.state.leader == partition.state.preferred_leader()).into()),
    );
    each("replicas", "Number of replicas.", |partition| {
        Some(partition.state.replicas.len() as i64)
    });
    each("in_sync_replica", "Number of in-sync replicas.", |partition| {
        Some(partition.state.isr.len() as i64)
    });
    each(
        "under_replicated_partition",
        "1 if a replica is not in sync.",
        |partition| Some((partition.state.isr.len() < partition.state.replicas.len()).into()),
    );
}
