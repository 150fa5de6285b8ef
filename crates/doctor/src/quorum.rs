//! Checks that the metadata quorum has a leader, that all voters follow it, and that they are not just two.

use crate::brokers::state_of;
use crate::cluster::{Cluster, SECOND_LOOK, host_and_port};
use crate::finding::{Finding, Severity};
use ottla_client::client::failure::ClientError;
use ottla_messages::describe_quorum_request::{DescribeQuorumRequest, PartitionData, TopicData};
use ottla_text::shell_word;
use ottla_types::{ErrorCode, NodeId, Uuid};

pub const HOW_TO_ADD_A_VOTER: &str = "Start a node with the controller role. Unless it auto-joins, run on that node:";

/// A voter that is running fetches about twice per second.
const MAX_LAG_MS: i64 = 3_000;

pub struct Voter {
    id: NodeId,
    /// Whether it comes from `controller.quorum.voters`.
    is_static: bool,
    /// How long ago it had all records. `None` if it has not caught up with the current leader yet.
    lag_ms: Option<i64>,
}

impl Voter {
    fn is_lagging(&self) -> bool {
        self.lag_ms.is_none_or(|lag_ms| lag_ms > MAX_LAG_MS)
    }
}

/// The file is the controller's own configuration, at the place where the packages put it.
pub fn add_voter_command(bootstrap: &str) -> String {
    format!(
        "ottla metadata-quorum add-controller --bootstrap-server {bootstrap} --command-config \
         /etc/ottla/server.properties"
    )
}

pub async fn voters(cluster: &Cluster) -> Result<Vec<Voter>, ClientError> {
    let voters = describe_voters(cluster).await?;
    if voters.iter().all(|voter| voter.lag_ms.is_some()) {
        return Ok(voters);
    }
    // A new leader has not heard from its voters yet.
    tokio::time::sleep(SECOND_LOOK).await;
    describe_voters(cluster).await
}

pub fn check(cluster: &Cluster, voters: Result<Vec<Voter>, ClientError>) -> Vec<Finding> {
    match voters {
        Ok(voters) => {
            let lagging = voters.iter().filter(|voter| voter.is_lagging());
            let (restarting, lagging): (Vec<_>, Vec<_>) = lagging.partition(|voter| may_be_restarting(cluster, voter));
            let advice = "Stop no other controller until they are back.";
            let restarting = Finding::new(Severity::Info, "restarting controllers", advice)
                .affecting(restarting.into_iter().map(name));
            vec![
                lagging_voters(cluster, &lagging),
                two_voters(cluster, &voters),
                restarting,
            ]
        }
        Err(failure) if failure.is_denied() || failure.code == ErrorCode::UnsupportedVersion => {
            vec![Finding::skipped("quorum", "Describe on the cluster", &failure)]
        }
        Err(_) => {
            let advice =
                "Start a majority of the controllers. Until then, leaders and ISRs may be outdated. Test with:";
            let address = host_and_port(&cluster.public_server);
            let broker = format!("the broker at {address} cannot reach an active controller");
            let command = cluster.command("metadata-quorum describe --replication");
            vec![
                Finding::error("no quorum leader", advice, command)
                    .affecting([broker])
                    .transient(),
            ]
        }
    }
}

/// A controller does not announce its shutdown, so any short absence may be a restart, unless its broker has crashed.
fn may_be_restarting(cluster: &Cluster, voter: &Voter) -> bool {
    let since_election = cluster
        .diagnostics
        .values()
        .map(|broker| broker.controller_age_ms)
        .max();
    let absence_ms = voter.lag_ms.or(since_election);
    absence_ms.is_some_and(|absence_ms| absence_ms < cluster.restart_ms())
        && !state_of(cluster, voter.id).is_some_and(|state| state.has_failed || state.age_ms >= cluster.restart_ms())
}

fn lagging_voters(cluster: &Cluster, lagging: &[&Voter]) -> Finding {
    let advice =
        "Start these controllers, or wait if they are restarting. Only if they are lost, add replacements and run:";
    let ids = Vec::from_iter(lagging.iter().map(|voter| voter.id.to_string()));
    let command = cluster.command(&format!("decommission --broker {}", ids.join(",")));
    let finding = Finding::warning("lagging quorum voters", advice, command);
    finding.affecting(lagging.iter().copied().map(name)).transient()
}

fn two_voters(cluster: &Cluster, voters: &[Voter]) -> Finding {
    let (advice, command) = if voters.iter().any(|voter| voter.is_static) {
        (
            "Add a third voter, which requires a dynamic quorum:",
            cluster.command("features upgrade --feature kraft.version=1"),
        )
    } else {
        let server = shell_word(&host_and_port(&cluster.public_server));
        (HOW_TO_ADD_A_VOTER, add_voter_command(&server))
    };
    let affected = voters.iter().filter(|_| voters.len() == 2);
    let advice = format!("Both must stay up. {advice}");
    Finding::warning("only two quorum voters", &advice, command).affecting(affected.map(name))
}

fn name(voter: &Voter) -> String {
    format!("controller {}", voter.id)
}

async fn describe_voters(cluster: &Cluster) -> Result<Vec<Voter>, ClientError> {
    let topics = vec![TopicData {
        topic_name: "__cluster_metadata".into(),
        partitions: vec![PartitionData { partition_index: 0 }],
    }];
    let answer = cluster.ask(&DescribeQuorumRequest { topics }).await?;
    ClientError::check(answer.error_code, None)?;
    let quorum = answer.topics.first().and_then(|topic| topic.partitions.first());
    let quorum = quorum.ok_or_else(ClientError::lost)?;
    ClientError::check(quorum.error_code, None)?;
    // The leader reports its current time for itself, so the clock of this machine does not matter.
    let times = quorum.current_voters.iter().map(|voter| voter.last_caught_up_timestamp);
    let now = times.max().unwrap_or(0);
    Ok(Vec::from_iter(quorum.current_voters.iter().map(|voter| Voter {
        id: voter.replica_id,
        is_static: voter.replica_directory_id == Uuid::ZERO,
        lag_ms: (voter.last_caught_up_timestamp >= 0).then(|| now - voter.last_caught_up_timestamp),
    })))
}
