//! Finds producers that share a transactional id, and so keep fencing each other.
//!
//! An application that restarts also takes over its transactional id, but no fenced producer is left to get an error.
//! So both are required: repeated takeovers, and repeated errors.

use crate::clients::{ClientList, RECENT_MS, add_occurrences, kind_of, name_of};
use crate::cluster::{Cluster, subject};
use crate::finding::Finding;
use crate::wording::duration;
use ottla_messages::describe_cluster_response::Occurrences;
use ottla_types::ErrorCode;
use ottla_types::protocol::client_event::ClientEventKind;
use std::collections::{BTreeMap, BTreeSet};

const MIN_TAKEOVERS: i64 = 3;
const MIN_ERRORS: i64 = 2;

/// What has happened to one transactional id.
#[derive(Default)]
struct Contest {
    takeovers: Occurrences,
    errors: Occurrences,
    clients: BTreeSet<String>,
}

/// Also returns the transactional ids of the findings.
pub fn check<'a>(cluster: &'a Cluster, clients: &'a ClientList) -> (Vec<Finding>, BTreeSet<&'a str>) {
    let mut contests = BTreeMap::<&str, Contest>::new();
    for (client, event) in clients.events() {
        let error = ErrorCode::from_code(event.error_code);
        let is_fenced = matches!(error, ErrorCode::ProducerFenced | ErrorCode::InvalidProducerEpoch);
        let is_relevant = is_fenced || kind_of(event) == Some(ClientEventKind::TookOver);
        if is_relevant && !event.transactional_id.is_empty() && event.occurrences.last_age_ms < RECENT_MS {
            let contest = contests.entry(&event.transactional_id).or_default();
            let times = if is_fenced {
                &mut contest.errors
            } else {
                &mut contest.takeovers
            };
            add_occurrences(times, &event.occurrences);
            contest.clients.insert(name_of(client));
        }
    }
    contests.retain(|_, contest| contest.takeovers.count >= MIN_TAKEOVERS && contest.errors.count >= MIN_ERRORS);
    let ids = contests.keys().copied().collect();
    let findings = contests.into_iter().map(|(id, contest)| describe(cluster, id, contest));
    (findings.collect(), ids)
}

fn describe(cluster: &Cluster, id: &str, contest: Contest) -> Finding {
    let evidence = format!(
        "The transactional id {id} was taken over {} times in {}, and fenced producers got {} errors, most recently {} \
         ago.",
        contest.takeovers.count,
        duration(contest.takeovers.first_age_ms),
        contest.errors.count,
        duration(contest.errors.last_age_ms)
    );
    // Java derives the client id from the transactional id, so two instances on one host look like one client.
    let advice = if contest.clients.len() > 1 {
        "Give each producer its own transactional.id, or stop the instance that should not be running."
    } else {
        "Give each instance its own transactional.id. If there is only one, raise its transaction.timeout.ms."
    };
    let command = cluster.command(&format!("transactions describe {}", subject("--transactional-id", id)));
    let finding = Finding::warning("producers that fence each other", advice, command);
    finding.affecting(contest.clients).with_evidence(evidence)
}
