//! Checks that the metadata quorum has a leader, and that all voters follow it.

use crate::doctor::cluster::{Cluster, SECOND_LOOK, host_and_port};
use crate::doctor::report::Finding;
use crate::metadata_quorum;
use crate::reassign_partitions::joined;
use ottla_client::client::failure::ClientError;
use ottla_messages::describe_quorum_request::{DescribeQuorumRequest, PartitionData, TopicData};
use ottla_types::{ErrorCode, NodeId};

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
            let advice = "They are down or slow. Start them: the quorum needs a majority. If they are gone for good:";
            let command = cluster.command("decommission", &format!("--broker {}", joined(&voters)));
            let voters = voters.iter().map(|id| format!("controller {id}"));
            Finding::warning("lagging quorum voters", advice, command).affecting(voters)
        }
        Err(failure) if failure.is_denied() || failure.code == ErrorCode::UnsupportedVersion => {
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
    let lagging = metadata_quorum::voters(quorum)
        .into_iter()
        .filter(|voter| !voter.is_alive);
    Ok(lagging.map(|voter| voter.id).collect())
}
