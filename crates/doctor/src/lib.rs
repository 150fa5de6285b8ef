//! Diagnoses a cluster and its clients, for `ottla doctor`, `ottla clients` and the web UI. It is an ordinary Kafka
//! client, and changes nothing.
//!
//! Begin with `examine`. Each check has a file and returns `Finding`s. Unlike other clients, this one does not retry a
//! request, and asks all brokers at the same time, because it must finish quickly even if they do not answer.
#![cfg(not(schedules))]
#![cfg_attr(test, allow(clippy::too_many_lines))]
#![warn(clippy::unwrap_used)]

mod balance;
mod brokers;
mod clients;
mod cluster;
mod consumers;
mod disks;
mod finding;
mod hot_partitions;
mod integrity;
mod mirrors;
mod partitions;
mod quorum;
mod throttles;
mod tiers;
mod transactions;
pub mod wording;

pub use clients::{ClientList, ClientSummary, RecentError};
pub use cluster::Target;
pub use finding::{Finding, Severity};
pub use quorum::{HOW_TO_ADD_A_VOTER, add_voter_command};

use crate::cluster::{BootstrapFailures, Cluster, SECOND_LOOK, host_and_port};
use crate::consumers::Consumers;
use ottla_client::client::failure::ClientError;
use ottla_system::Instant;
use serde::Serialize;
use std::time::Duration;

/// How often the checks run if brokers keep restarting meanwhile.
const MAX_ATTEMPTS: usize = 4;
/// A restart can disturb the checks for this long after the brokers have seen it, because leaders have yet to load.
const SETTLING_TIME: Duration = Duration::from_secs(3);

/// The thresholds of the checks.
#[derive(Clone, Copy)]
pub struct Thresholds {
    pub min_free_percent: u32,
    /// How long a consumer, a transaction or a connection may make no progress.
    pub grace: Duration,
    /// How long a node may be down after a clean shutdown, and how long it may take to catch up afterwards.
    pub restart: Duration,
}

impl Thresholds {
    pub const DEFAULT: Thresholds = Thresholds {
        min_free_percent: 5,
        grace: Duration::from_secs(30),
        restart: Duration::from_secs(60),
    };
}

/// The result of all checks.
#[derive(Serialize)]
pub struct Report {
    /// One line about the size of the cluster. `None` if no bootstrap server could be used.
    pub summary: Option<String>,
    /// What was checked, such as "brokers".
    pub subjects: Vec<&'static str>,
    /// The most severe findings come first, and each cause comes directly before its effects.
    pub findings: Vec<Finding>,
}

/// Runs all checks.
pub async fn examine(target: Target, thresholds: Thresholds) -> Report {
    let mut cluster = match Cluster::find(target, thresholds).await {
        Ok(cluster) => cluster,
        Err(failures) => return not_examined(&failures),
    };
    for _ in 1..MAX_ATTEMPTS {
        let began = Instant::now();
        let report = run_checks(&mut cluster).await;
        if began.elapsed() > SETTLING_TIME || !report.findings.iter().any(Finding::may_be_caused_by_restart) {
            return report;
        }
        // A broker that restarts during the checks looks like a failure, and is recognized only at the next attempt.
        tokio::time::sleep(SECOND_LOOK).await;
        match cluster.find_again().await {
            Ok(again) if again.has_changed_within(began.elapsed() + SETTLING_TIME).await => cluster = again,
            _ => return report,
        }
    }
    run_checks(&mut cluster).await
}

/// Returns the clients of all active brokers.
///
/// # Errors
///
/// Fails if no bootstrap server can be used.
pub async fn list_clients(target: Target) -> Result<ClientList, ClientError> {
    let cluster = Cluster::find_brokers(target).await?;
    Ok(ClientList::gather(&cluster, &cluster.brokers).await)
}

async fn run_checks(cluster: &mut Cluster) -> Report {
    // These three may all have to wait for a timeout.
    let (survey, voters, unhealthy) = tokio::join!(
        brokers::survey(cluster),
        quorum::voters(cluster),
        partitions::unhealthy(cluster)
    );
    cluster.set_reachable(survey.reachable, survey.diagnostics);
    let cluster = &*cluster;
    let (clients, consumers, transactions, throttles, disks, mirrors) = tokio::join!(
        ClientList::gather(cluster, &cluster.reachable),
        Consumers::gather(cluster),
        transactions::gather(cluster),
        throttles::gather(cluster),
        disks::check(cluster),
        mirrors::check(cluster),
    );
    let (of_clients, consuming, hot_partitions) = tokio::join!(
        clients::check(cluster, &clients, &consumers),
        consumers::check(cluster, &consumers, &clients, transactions.as_ref().ok()),
        hot_partitions::check(cluster, &clients),
    );
    let mut findings = [
        quorum::check(cluster, voters),
        brokers::check(cluster, survey.absent, &unhealthy),
        disks,
        throttles::check(cluster, &throttles),
        balance::check(cluster),
        transactions::check(cluster, &transactions, &consumers, &clients),
        consuming,
        of_clients,
        hot_partitions,
        mirrors,
    ]
    .concat();
    findings.retain(|finding| !finding.affected.is_empty());
    let replication = partitions::check(cluster, &unhealthy, &findings, throttles.as_ref().ok(), &clients);
    findings.extend(replication);
    if let Err(failure) = cluster.require_all_topics().await {
        findings.push(Finding::skipped("hidden topics", "Describe on all topics", &failure));
    }
    Report {
        summary: Some(cluster.summary()),
        subjects: subjects(cluster),
        findings: finding::sorted(findings),
    }
}

fn not_examined(failures: &BootstrapFailures) -> Report {
    let advice = "Start a broker, or correct --bootstrap-server or --command-config.";
    let servers = failures
        .iter()
        .map(|(server, failure)| format!("{} ({failure})", host_and_port(server)));
    Report {
        summary: None,
        subjects: Vec::new(),
        findings: vec![Finding::new(Severity::Error, "unreachable bootstrap servers", advice).affecting(servers)],
    }
}

fn subjects(cluster: &Cluster) -> Vec<&'static str> {
    let mut subjects = vec!["brokers", "quorum", "partitions", "disks", "transactions", "retention"];
    if cluster.has_ottla_brokers() {
        subjects.extend([
            "consumer groups",
            "authentication",
            "ACL denials",
            "quotas",
            "client errors",
            "leaks",
        ]);
    }
    subjects
}
