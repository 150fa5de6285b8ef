//! Checks that the metadata quorum has a leader, and that all voters follow it.

use crate::doctor::cluster::{Cluster, SECOND_LOOK, host_and_port};
use crate::doctor::report::{Finding, is_denied};
use ottla_client::client::failure::ClientError;
use ottla_messages::describe_quorum_request::{DescribeQuorumRequest, PartitionData, TopicData};
use ottla_types::{ErrorCode, NodeId};

/// A voter that runs fetches about twice per second.
const MAX_LAG_MS: i64 = 3000;

pub async fn check(cluster: &Cluster) -> Vec<Finding> {
    let mut lagging = lagging_voters(cluster).await;
    // A new leader has not heard from its voters yet.
    if lagging.as_ref().is_ok_and(|voters| !voters.is_empty()) {
        tokio::time::sleep(SECOND_LOOK).await;
        lagging = lagging_voters(cluster).await;
    }
    let command = cluster.command("metadata-quorum", "describe --replication");
    vec![match lagging {
        Ok(voters) => {
            let advice = "They are down or slow. Start them: the quorum works only while a majority follows.";
            let voters = voters.iter().map(|id| format!("controller {id}"));
            Finding::warning("lagging quorum voters", advice, command).affecting(voters)
        }
        Err(failure) if is_denied(&failure) || failure.code == ErrorCode::UnsupportedVersion => {
            Finding::skipped("quorum", "Describe on the cluster", &failure)
        }
        Err(_) => {
            let advice =
                "Start a majority of the controllers. Until then, leaders and ISRs may be outdated. Test with:";
            let broker = format!(
                "the broker at {} reaches no active controller",
                host_and_port(&cluster.server)
            );
            Finding::error("no quorum leader", advice, command).affecting([broker])
        }
    }]
}

async fn lagging_voters(cluster: &Cluster) -> Result<Vec<NodeId>, ClientError> {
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
    let voters = || quorum.current_voters.iter();
    let now = voters().map(|voter| voter.last_caught_up_timestamp).max().unwrap_or(0);
    let lagging = voters().filter(|voter| now.saturating_sub(voter.last_caught_up_timestamp) > MAX_LAG_MS);
    Ok(lagging.map(|voter| voter.replica_id).collect())
}
