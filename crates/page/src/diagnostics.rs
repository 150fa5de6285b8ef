//! The findings of `ottla doctor`, and the list of `ottla clients`. Both need Describe on the cluster.

use crate::cluster::Cluster;
use crate::http::Response;
use crate::{Answer, Page, to_json};
use ottla_doctor::{ClientSummary, Target, Thresholds};
use ottla_types::NodeId;
use serde::Serialize;
use std::time::Duration;
use tokio::time::timeout;

/// How many viewers can run the checks at the same time.
pub const MAX_DIAGNOSES: usize = 2;
/// The HTTP server closes a connection a second later.
const TIMEOUT: Duration = Duration::from_secs(9);

#[derive(Serialize)]
struct Clients {
    clients: Vec<Client>,
    omitted: i64,
    /// The brokers whose clients are missing.
    silent: Vec<NodeId>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Client {
    is_current_application: bool,
    #[serde(flatten)]
    summary: ClientSummary,
}

pub async fn findings(page: &Page, cluster: &Cluster) -> Answer {
    let target = target(page, cluster)?;
    let examining = async {
        let _permit = page.diagnoses.acquire().await;
        ottla_doctor::examine(target, Thresholds::DEFAULT).await
    };
    let late = |_| {
        Response::text(
            503,
            "The health checks did not finish in time. Run `ottla doctor` instead.",
        )
    };
    to_json(&timeout(TIMEOUT, examining).await.map_err(late)?)
}

pub async fn clients(page: &Page, cluster: &Cluster) -> Answer {
    let list = ottla_doctor::list_clients(target(page, cluster)?).await?;
    let clients = list.summaries().into_iter().map(|summary| Client {
        is_current_application: summary.is_current_application(),
        summary,
    });
    to_json(&Clients {
        clients: clients.collect(),
        omitted: list.omitted,
        silent: list
            .failures
            .iter()
            .map(|(id, _)| *id)
            .chain(list.unsupported)
            .collect(),
    })
}

fn target(page: &Page, cluster: &Cluster) -> Result<Target, Response> {
    if !cluster.may_describe {
        return Err(Response::text(
            403,
            "This needs the Describe permission on the cluster.",
        ));
    }
    Ok(Target {
        settings: cluster.client.settings().clone(),
        config_file: None,
        local_broker: Some(page.node.id()),
    })
}
