//! The findings of `ottla doctor`, and the list of `ottla clients`. Both need Describe on the cluster.

use crate::cluster::Cluster;
use crate::http::Response;
use crate::{Answer, Page, to_json};
use ottla_decisions::auth::authorizer::Requester;
use ottla_doctor::{ClientSummary, Report, Target, Thresholds};
use ottla_system::locks::Mutex;
use ottla_types::NodeId;
use serde::Serialize;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::{OnceCell, Semaphore};
use tokio::time::timeout;

/// For how many users the checks can run at the same time.
const MAX_DIAGNOSES: usize = 4;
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

/// The checks that are running. They can take seconds, so viewers with the same permissions share their result.
pub struct Diagnoses {
    running: Mutex<Vec<(Requester, Weak<OnceCell<Report>>)>>,
    permits: Semaphore,
}

impl Default for Diagnoses {
    fn default() -> Diagnoses {
        Diagnoses {
            running: Mutex::default(),
            permits: Semaphore::new(MAX_DIAGNOSES),
        }
    }
}

impl Diagnoses {
    fn join(&self, requester: &Requester) -> Arc<OnceCell<Report>> {
        let mut running = self.running.lock();
        running.retain(|(_, report)| report.strong_count() > 0);
        let own = running.iter().find(|(other, _)| other == requester);
        own.and_then(|(_, report)| report.upgrade()).unwrap_or_else(|| {
            let report = Arc::default();
            running.push((requester.clone(), Arc::downgrade(&report)));
            report
        })
    }
}

pub async fn findings(page: &Page, cluster: &Cluster, requester: &Requester) -> Answer {
    let target = target(page, cluster)?;
    let report = page.diagnoses.join(requester);
    let examining = report.get_or_init(async || {
        let _permit = page.diagnoses.permits.acquire().await;
        ottla_doctor::examine(target, Thresholds::DEFAULT).await
    });
    let late = |_| {
        Response::text(
            503,
            "The health checks did not finish in time. Run `ottla doctor` instead.",
        )
    };
    to_json(timeout(TIMEOUT, examining).await.map_err(late)?)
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
