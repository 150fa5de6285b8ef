//! Checks that no broker is fenced, and that each one answers at its advertised address.
//!
//! A broker that has shut down cleanly or has just returned counts as restarting for a while. That is no problem,
//! unless clients fail because of it.

use crate::cluster::{Brokers, Cluster, diagnostics_request, host_and_port};
use crate::finding::{Finding, Severity};
use crate::partitions::UnhealthyPartitions;
use crate::wording::{duration, list};
use ottla_client::client::failure::ClientError;
use ottla_client::client::requests::{BROKER, describe_configs};
use ottla_messages::describe_cluster_request::DescribeClusterRequest;
use ottla_messages::describe_cluster_response::{BrokerState, DescribeClusterResponse, Diagnostics};
use ottla_types::{ErrorCode, NodeId};
use std::collections::{BTreeMap, BTreeSet};

pub const RESTARTING: &str = "restarting brokers";

/// Which brokers answer.
#[derive(Default)]
pub struct Survey {
    pub reachable: Brokers,
    pub diagnostics: BTreeMap<NodeId, Diagnostics>,
    pub absent: AbsentBrokers,
}

#[derive(Default)]
pub struct AbsentBrokers {
    fenced: BTreeSet<NodeId>,
    /// The active brokers that do not answer, with the reason.
    unreachable: BTreeMap<NodeId, String>,
}

pub async fn survey(cluster: &Cluster) -> Survey {
    let request = DescribeClusterRequest {
        include_fenced_brokers: true,
        ..DescribeClusterRequest::default()
    };
    let (registered, answers) = tokio::join!(
        cluster.ask(&request),
        cluster.ask_each(&cluster.brokers, |_| diagnostics_request(false))
    );
    let mut survey = Survey::default();
    for (id, answer) in answers {
        match identify(cluster, id, answer).await {
            Ok(diagnostics) => {
                survey.reachable.insert(id, cluster.brokers[&id].clone());
                survey
                    .diagnostics
                    .extend(diagnostics.map(|diagnostics| (id, diagnostics)));
            }
            Err(reason) => drop(survey.absent.unreachable.insert(id, reason)),
        }
    }
    // Kafka before 4.0 does not list fenced brokers, but their replicas show them.
    let replicas = cluster.partitions().flat_map(|(_, partition)| &partition.replica_nodes);
    let unlisted = replicas.copied().filter(|id| !cluster.brokers.contains_key(id));
    let registered = registered.iter().flat_map(|answer| &answer.brokers);
    let fenced = registered.filter(|broker| broker.is_fenced);
    survey.absent.fenced = unlisted.chain(fenced.map(|broker| broker.broker_id)).collect();
    survey
}

/// Fails with the reason unless this broker has answered at its address.
async fn identify(
    cluster: &Cluster,
    id: NodeId,
    answer: Result<DescribeClusterResponse, ClientError>,
) -> Result<Option<Diagnostics>, String> {
    let answer = answer.map_err(|failure| failure.to_string())?;
    ClientError::check(answer.error_code, None).map_err(|failure| failure.to_string())?;
    if Some(&answer.cluster_id) != cluster.metadata.cluster_id.as_ref() {
        return Err("this address belongs to another cluster".to_owned());
    }
    let is_another = match &answer.ottla_diagnostics {
        Some(diagnostics) => diagnostics.node_id != id,
        // A Kafka broker does not tell its id, but it rejects a request for the configs of another broker.
        None => {
            let broker = Brokers::from([(id, cluster.brokers[&id].clone())]);
            let answers = cluster
                .ask_each(&broker, |id| describe_configs(BROKER, [id], &["node.id"]))
                .await;
            let mut results = answers
                .iter()
                .flat_map(|(_, answer)| answer)
                .flat_map(|answer| &answer.results);
            results.any(|result| result.error_code == ErrorCode::InvalidRequest.code())
        }
    };
    if is_another {
        return Err("this address belongs to another broker".to_owned());
    }
    Ok(answer.ottla_diagnostics.map(|diagnostics| *diagnostics))
}

pub fn check(cluster: &Cluster, absent: AbsentBrokers, unhealthy: &UnhealthyPartitions) -> Vec<Finding> {
    let is_harmless = |id: &NodeId| is_restarting(cluster, *id) && !unhealthy.fail_without(*id);
    let (mut restarting, fenced): (BTreeSet<_>, BTreeSet<_>) = absent.fenced.iter().copied().partition(is_harmless);
    let catching_up = unhealthy
        .missing_brokers()
        .filter(|id| cluster.reachable.contains_key(id));
    restarting.extend(catching_up.filter(is_harmless));
    let names = |ids: &BTreeSet<NodeId>| Vec::from_iter(ids.iter().map(|id| format!("broker {id}")));

    let advice = "Start the broker, or check its advertised.listeners and look for a connection limit in its log. \
                  Test with:";
    let mut unreachable = Finding::error(
        "unreachable advertised addresses",
        advice,
        cluster.command("broker-api-versions"),
    );
    for (id, reason) in absent.unreachable {
        let address = host_and_port(&cluster.brokers[&id]);
        unreachable
            .affected
            .push(format!("broker {id} at {address} ({reason})"));
        unreachable.impaired_brokers.push(id);
    }

    let advice = "Start them, or remove lost brokers with `ottla decommission`. To list all brokers, run:";
    let command = cluster.command("cluster list-endpoints --include-fenced-brokers");
    let mut down = Finding::warning("fenced brokers", advice, command).affecting(names(&fenced));
    down.evidence = Some(describe_states(cluster, &fenced));
    down.impaired_brokers.extend(fenced);

    let limit = duration(cluster.restart_ms());
    let advice = format!("Stop no other broker until they are back in sync. This becomes a warning after {limit}.");
    let mut restarts = Finding::new(Severity::Info, RESTARTING, advice).affecting(names(&restarting));
    restarts.evidence = Some(describe_states(cluster, &restarting));
    restarts.impaired_brokers.extend(restarting);
    vec![unreachable.transient(), down.transient(), restarts]
}

/// Returns true if the broker has recently shut down cleanly, or has recently started.
pub fn is_restarting(cluster: &Cluster, id: NodeId) -> bool {
    state_of(cluster, id).is_some_and(|state| !state.has_failed && state.age_ms < cluster.restart_ms())
}

/// Returns the state of a broker, as the broker that has known it longest sees it.
pub fn state_of(cluster: &Cluster, id: NodeId) -> Option<&BrokerState> {
    let states = cluster.diagnostics.values().flat_map(|broker| &broker.broker_states);
    states
        .filter(|state| state.broker_id == id)
        .max_by_key(|state| state.age_ms)
}

fn describe_states(cluster: &Cluster, ids: &BTreeSet<NodeId>) -> String {
    let states = ids.iter().map(|&id| {
        let Some(state) = state_of(cluster, id) else {
            return format!("Broker {id} is down or cannot reach the controller");
        };
        let change = if state.has_failed {
            "crashed or lost contact with the controller"
        } else if state.is_shut_down {
            "shut down"
        } else if cluster.brokers.contains_key(&id) {
            "is catching up after it started"
        } else {
            "is not active, and was last seen"
        };
        format!("Broker {id} {change} {} ago", duration(state.age_ms))
    });
    list(states, 3).replace(" Broker", " broker") + "."
}
