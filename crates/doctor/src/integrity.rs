//! Reports replicas that are damaged or may lack records, and the progress of the scrub. Kafka's brokers name neither.

use crate::cluster::{Cluster, argument};
use crate::finding::{Finding, Severity};
use ottla_messages::describe_log_dirs_response::{DescribeLogDirsResponse, UnhealthyReplica};
use ottla_types::NodeId;

pub fn check<'a>(
    cluster: &Cluster,
    answers: impl Iterator<Item = (NodeId, &'a DescribeLogDirsResponse)>,
) -> Vec<Finding> {
    let command = cluster.command("topics describe --under-replicated-partitions");
    let advice =
        "They recover automatically from the other replicas. Make sure that those replicas' brokers are running.";
    let mut recovering = Finding::warning("recovering replicas", advice, command);
    let mut scrubs = Finding::new(Severity::Info, "running scrubs", "This is routine.");
    let (mut waiting, mut damaged) = (None, None);
    for (id, answer) in answers {
        for replica in &answer.ottla_unhealthy_replicas {
            let finding = if replica.awaited_broker >= 0 {
                let advice = "Start the awaited broker, or check the leader's log output. If that broker is lost, \
                              accept the data loss:";
                waiting.get_or_insert_with(|| Finding::error("waiting leaders", advice, accept_loss(cluster, replica)))
            } else if replica.offsets_to_copy < 0 && !replica.damaged.is_empty() {
                let advice =
                    "The broker logs why repair fails. If it is the leader and no replica has them, accept the loss:";
                damaged.get_or_insert_with(|| Finding::error("damaged records", advice, accept_loss(cluster, replica)))
            } else {
                &mut recovering
            };
            finding.affected.push(describe(id, replica));
        }
        if let bytes @ 1.. = answer.ottla_scrub_remaining_bytes {
            let left = bytes.unsigned_abs().div_ceil(1 << 20);
            scrubs.affected.push(format!("broker {id} ({left} MiB left)"));
        }
    }
    waiting
        .into_iter()
        .chain(damaged)
        .chain([recovering.transient(), scrubs])
        .collect()
}

/// The command is for one partition only, because it gives up records.
fn accept_loss(cluster: &Cluster, replica: &UnhealthyReplica) -> String {
    let (topic, index) = (argument("--topic", &replica.topic), replica.partition);
    cluster.command(&format!("partitions accept-loss {topic} --partition {index}"))
}

fn describe(broker: NodeId, replica: &UnhealthyReplica) -> String {
    let mut facts = Vec::from_iter((replica.health != "whole").then(|| replica.health.to_string()));
    for range in &replica.damaged {
        facts.push(format!("damaged at {}-{}", range.first_offset, range.last_offset));
    }
    if replica.offsets_to_copy >= 0 {
        facts.push(format!("{} offsets to copy", replica.offsets_to_copy));
    }
    if replica.awaited_broker >= 0 {
        facts.push(format!("waiting for broker {}", replica.awaited_broker));
    }
    if facts.is_empty() {
        facts.push("may lack records".to_owned());
    }
    let facts = facts.join(", ");
    format!("{}-{} on broker {broker} ({facts})", replica.topic, replica.partition)
}
