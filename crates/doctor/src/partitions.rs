//! Checks that each partition has a leader, and that its replicas are in sync. If another finding explains why a
//! replica is missing, the partition is reported as an effect of that finding.

use crate::brokers::RESTARTING;
use crate::clients::ClientList;
use crate::cluster::{Cluster, argument};
use crate::finding::{Finding, Severity};
use crate::throttles::{self, LeftoverThrottles};
use crate::wording::list;
use ottla_client::client::failure::ClientError;
use ottla_client::client::partitions::TopicPartition;
use ottla_client::client::requests::describe_disks;
use ottla_client::client::responses::ByPartition;
use ottla_messages::list_partition_reassignments_request::ListPartitionReassignmentsRequest;
use ottla_types::{ErrorCode, NodeId};
use std::collections::{BTreeMap, BTreeSet};

const MIN_ISR: &str = "min.insync.replicas";

/// The partitions that lack a leader or an in-sync replica.
pub struct UnhealthyPartitions {
    partitions: Vec<Unhealthy>,
    /// The topics that cannot spare a replica, with their replication factor.
    strict_topics: Result<BTreeMap<String, usize>, ClientError>,
}

struct Unhealthy {
    name: TopicPartition,
    condition: Condition,
    /// The replicas that are out of sync. For an offline partition, these are all its replicas.
    missing: Vec<NodeId>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Condition {
    Offline,
    UnderMinIsr,
    UnderReplicated,
}

impl UnhealthyPartitions {
    /// Returns true if the clients of a partition fail that lacks the replica on this broker.
    pub fn fail_without(&self, broker: NodeId) -> bool {
        let mut failing = self
            .partitions
            .iter()
            .filter(|one| one.condition != Condition::UnderReplicated);
        failing.any(|one| one.missing.contains(&broker))
    }

    pub fn missing_brokers(&self) -> impl Iterator<Item = NodeId> {
        BTreeSet::from_iter(self.partitions.iter().flat_map(|one| &one.missing))
            .into_iter()
            .copied()
    }
}

pub async fn unhealthy(cluster: &Cluster) -> UnhealthyPartitions {
    let replicated = cluster
        .partitions()
        .filter(|(_, partition)| partition.replica_nodes.len() > 1);
    let factors = BTreeMap::from_iter(replicated.map(|(topic, partition)| (topic, partition.replica_nodes.len())));
    let is_whole = cluster
        .partitions()
        .all(|(_, one)| one.isr_nodes.len() == one.replica_nodes.len());
    let (configs, adding) = tokio::join!(
        cluster.topic_configs(factors.keys().copied().collect(), &[MIN_ISR]),
        async {
            if is_whole {
                BTreeMap::new()
            } else {
                adding_replicas(cluster).await
            }
        }
    );
    let min_isr = |topic: &str| configs.as_ref().ok()?.get(topic)?.number(MIN_ISR);
    let lenient = leaders_that_keep_min_isr(cluster, &adding).await;
    let mut partitions = Vec::new();
    for (topic, partition) in cluster.partitions() {
        let name = TopicPartition::new(topic, partition.partition_index);
        let is_new = |id: &NodeId| adding.get(&name).is_some_and(|new| new.contains(id));
        let replicas = || partition.replica_nodes.iter().copied();
        let mut add = |condition, missing| {
            let name = name.clone();
            partitions.push(Unhealthy {
                name,
                condition,
                missing,
            });
        };
        if partition.leader_id < 0 {
            add(Condition::Offline, replicas().collect());
            continue;
        }
        let out_of_sync = || replicas().filter(|id| !partition.isr_nodes.contains(id));
        let counted =
            Vec::from_iter(out_of_sync().filter(|id| !(is_new(id) && lenient.contains(&partition.leader_id))));
        if !counted.is_empty() && min_isr(topic).is_some_and(|minimum| minimum > partition.isr_nodes.len() as i64) {
            add(Condition::UnderMinIsr, counted);
        }
        let behind = Vec::from_iter(out_of_sync().filter(|id| !is_new(id)));
        if !behind.is_empty() {
            add(Condition::UnderReplicated, behind);
        }
    }
    // Operators know their own topics better than the internal ones.
    partitions.sort_by_key(|partition| partition.name.topic.starts_with("__"));
    let strict = factors
        .into_iter()
        .filter(|(topic, factor)| min_isr(topic) >= Some(*factor as i64));
    let strict = strict.map(|(topic, factor)| (topic.to_owned(), factor)).collect();
    UnhealthyPartitions {
        partitions,
        strict_topics: configs.map(|_| strict),
    }
}

/// Returns one finding for each condition and cause. `causes` are the findings of the other checks.
pub fn check(
    cluster: &Cluster,
    unhealthy: &UnhealthyPartitions,
    causes: &[Finding],
    throttles: Option<&LeftoverThrottles>,
    clients: &ClientList,
) -> Vec<Finding> {
    let cause_of = |partition: &Unhealthy| {
        let explains = |cause: &&Finding| partition.missing.iter().any(|id| cause.impaired_brokers.contains(id));
        // A restart explains a partition only if no other replica is missing for another reason.
        let mut failures = causes.iter().filter(|cause| cause.problem != RESTARTING);
        let is_restarting = |id| {
            causes
                .iter()
                .any(|one| one.problem == RESTARTING && one.impaired_brokers.contains(id))
        };
        let is_throttled = throttles.is_some_and(|throttles| throttles.apply_to(&partition.name.topic))
            && partition.missing.iter().any(|id| cluster.reachable.contains_key(id));
        match failures.find(explains) {
            Some(failure) => Some(failure.problem),
            None if is_throttled => Some(throttles::LEFTOVER),
            None => partition.missing.iter().all(is_restarting).then_some(RESTARTING),
        }
    };
    let mut groups = BTreeMap::<_, Vec<&Unhealthy>>::new();
    for partition in &unhealthy.partitions {
        groups
            .entry((partition.condition, cause_of(partition)))
            .or_default()
            .push(partition);
    }
    let no_topics = BTreeMap::new();
    let strict_topics = unhealthy.strict_topics.as_ref().unwrap_or(&no_topics);
    let mut findings = Vec::new();
    for ((condition, cause), partitions) in groups {
        let mut finding = describe(cluster, condition, cause, &partitions);
        if condition == Condition::UnderMinIsr {
            explain_min_isr(&mut finding, cluster, &partitions, strict_topics, clients);
        }
        findings.push(finding.transient());
    }
    let is_failing = |topic: &str| unhealthy.partitions.iter().any(|one| one.name.topic == topic);
    findings.push(match &unhealthy.strict_topics {
        Ok(strict) => without_spare_replica(cluster, strict.iter().filter(|(topic, _)| !is_failing(topic))),
        Err(failure) => Finding::skipped(MIN_ISR, "DescribeConfigs on the topics", failure),
    });
    findings
}

fn describe(
    cluster: &Cluster,
    condition: Condition,
    cause: Option<&'static str>,
    partitions: &[&Unhealthy],
) -> Finding {
    let (severity, problem, effect, filter) = match condition {
        Condition::Offline => (
            Severity::Error,
            "offline partitions",
            if partitions.iter().all(|partition| partition.missing.len() == 1) {
                "They have only one replica, so they stay offline until its broker returns. Use replication factor 3."
            } else {
                "If their replicas are lost, run an unclean leader election, which can lose records."
            },
            "--unavailable-partitions",
        ),
        Condition::UnderMinIsr => (
            Severity::Error,
            "partitions under min.insync.replicas",
            "They reject writes with acks=all until more replicas are in sync.",
            "--under-min-isr-partitions",
        ),
        Condition::UnderReplicated => (
            if cause == Some(RESTARTING) {
                Severity::Info
            } else {
                Severity::Warning
            },
            "under-replicated partitions",
            "Stop no other broker until they have caught up.",
            "--under-replicated-partitions",
        ),
    };
    let brokers = BTreeSet::from_iter(partitions.iter().flat_map(|partition| &partition.missing));
    let brokers = list(brokers.iter().map(|id| format!("broker {id}")), 3);
    let state = if condition == Condition::Offline {
        "unavailable"
    } else {
        "out of sync"
    };
    let (evidence, command) = match cause {
        Some(throttles::LEFTOVER) => (
            format!("The leftover throttle keeps {brokers} from catching up."),
            throttles::removal_command(cluster),
        ),
        _ => (
            match cause {
                Some(cause) => format!("Their replicas on {brokers} are {state}, because of the {cause}."),
                None => format!("Their replicas on {brokers} are {state}. Look for a slow disk or network there."),
            },
            cluster.command(&format!("topics describe {filter}")),
        ),
    };
    let names = partitions.iter().map(|partition| partition.name.to_string());
    let mut finding = Finding::new(severity, problem, effect).affecting(names);
    finding.cause = cause;
    finding.with_evidence(evidence).with_command(command)
}

/// Says why these topics fail while others do not, and whose writes fail.
fn explain_min_isr(
    finding: &mut Finding,
    cluster: &Cluster,
    partitions: &[&Unhealthy],
    strict_topics: &BTreeMap<String, usize>,
    clients: &ClientList,
) {
    let topics = BTreeSet::from_iter(partitions.iter().map(|partition| partition.name.topic.as_str()));
    let evidence = finding.evidence.get_or_insert_default();
    let strict = Vec::from_iter(
        strict_topics
            .iter()
            .filter(|(topic, _)| topics.contains(topic.as_str())),
    );
    if let Some((first, factor)) = strict.first() {
        let names = list(
            strict
                .iter()
                .map(|(topic, factor)| format!("{topic} ({MIN_ISR}={factor})")),
            3,
        );
        *evidence +=
            &format!(" No replica may be missing, because {MIN_ISR} equals the replication factor in {names}.");
        if finding.cause != Some(throttles::LEFTOVER) {
            finding.advice += " If you cannot wait, accept writes with fewer copies:";
            finding.command = Some(lower_min_isr(cluster, first, **factor));
        }
    }
    let rejected = clients.with_recent_event(|event| {
        event.error_code == ErrorCode::NotEnoughReplicas.code() && topics.contains(event.topic.as_str())
    });
    if !rejected.is_empty() {
        *evidence += &format!(" Writes of {} have failed.", list(rejected, 3));
    }
}

fn without_spare_replica<'a>(cluster: &Cluster, topics: impl Iterator<Item = (&'a String, &'a usize)>) -> Finding {
    let advice = "Writes with acks=all fail whenever one of their brokers is down, even during a restart. Add a \
                  replica, or lower the minimum:";
    let mut finding = Finding::new(Severity::Info, "topics without a spare replica", advice);
    for (topic, factor) in topics {
        finding.affected.push(format!("{topic} ({factor} replicas)"));
        finding
            .command
            .get_or_insert_with(|| lower_min_isr(cluster, topic, *factor));
    }
    finding.with_evidence(format!("Their {MIN_ISR} equals their replication factor."))
}

fn lower_min_isr(cluster: &Cluster, topic: &str, factor: usize) -> String {
    let topic = argument("--topic", topic);
    cluster.command(&format!("configs alter {topic} --add-config {MIN_ISR}={}", factor - 1))
}

/// Returns the leaders of moving partitions for which a new replica does not raise the minimum of in-sync replicas.
async fn leaders_that_keep_min_isr(
    cluster: &Cluster,
    adding: &BTreeMap<TopicPartition, Vec<NodeId>>,
) -> BTreeSet<NodeId> {
    let leaders = adding.keys().filter_map(|partition| cluster.leader_of(partition));
    let leaders = leaders.filter_map(|id| Some((id, cluster.brokers.get(&id)?.clone())));
    let answers = cluster
        .ask_each(&leaders.collect(), |_| describe_disks(false))
        .await
        .into_iter();
    answers
        .filter_map(|(id, answer)| answer.ok()?.ottla_moves_keep_min_isr.then_some(id))
        .collect()
}

/// Returns the replicas that reassignments are still copying. If this request fails, the check of the quorum says why.
async fn adding_replicas(cluster: &Cluster) -> BTreeMap<TopicPartition, Vec<NodeId>> {
    let answer = cluster.ask(&ListPartitionReassignmentsRequest::default()).await;
    let moves = answer.unwrap_or_default().by_partition();
    moves.map(|(name, moving)| (name, moving.adding_replicas)).collect()
}
