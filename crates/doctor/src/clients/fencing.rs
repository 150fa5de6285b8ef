//! Finds producers that share a transactional id, and so keep fencing each other.
//!
//! An application that restarts also takes over its transactional id, but no fenced producer is left to get an error.
//! So both are required: repeated takeovers, and repeated errors. A single producer causes both, too, if its
//! transactions time out and it then starts over.

use crate::clients::{ClientList, RECENT_MS, add_occurrences, kind_of, name_of};
use crate::cluster::{Cluster, subject};
use crate::finding::Finding;
use crate::wording::duration;
use compact_str::CompactString;
use ottla_messages::describe_cluster_response::Occurrences;
use ottla_messages::describe_transactions_request::DescribeTransactionsRequest;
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
pub async fn check<'a>(cluster: &'a Cluster, clients: &'a ClientList) -> (Vec<Finding>, BTreeSet<&'a str>) {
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
    let timeouts = timeouts(cluster, &ids).await;
    let findings = contests.into_iter().map(|(id, contest)| {
        let takeovers = &contest.takeovers;
        let interval_ms = (takeovers.first_age_ms - takeovers.last_age_ms) / (takeovers.count - 1);
        let timeout_ms = timeouts
            .get(id)
            .filter(|timeout_ms| contest.clients.len() == 1 && **timeout_ms <= interval_ms);
        describe(cluster, id, contest, timeout_ms.copied())
    });
    (findings.collect(), ids)
}

/// Returns `transaction.timeout.ms` for each of these transactional ids.
async fn timeouts(cluster: &Cluster, ids: &BTreeSet<&str>) -> BTreeMap<CompactString, i64> {
    if ids.is_empty() {
        return BTreeMap::new();
    }
    let request = |_| DescribeTransactionsRequest {
        transactional_ids: ids.iter().map(|id| (*id).into()).collect(),
    };
    let answers = cluster.ask_each(&cluster.reachable, request).await.into_iter();
    let states = answers.flat_map(|(_, answer)| answer.unwrap_or_default().transaction_states);
    let known = states.filter(|state| state.error_code == 0);
    known
        .map(|state| (state.transactional_id, state.transaction_timeout_ms.into()))
        .collect()
}

/// `timeout_ms` is set if the transactions seem to time out.
fn describe(cluster: &Cluster, id: &str, contest: Contest, timeout_ms: Option<i64>) -> Finding {
    let (takeovers, period) = (contest.takeovers.count, duration(contest.takeovers.first_age_ms));
    let errors = format!(
        "{} errors, most recently {} ago",
        contest.errors.count,
        duration(contest.errors.last_age_ms)
    );
    let (problem, evidence, advice) = match timeout_ms {
        Some(timeout_ms) => (
            "transactions that time out",
            format!(
                "The producer with the transactional id {id} started over {takeovers} times in {period}, each time \
                 after more than its transaction.timeout.ms={timeout_ms}. It was fenced with {errors}."
            ),
            "Its records are aborted. Make the producer commit sooner, or raise its transaction.timeout.ms.",
        ),
        None => (
            "producers that fence each other",
            format!(
                "The transactional id {id} was taken over {takeovers} times in {period}. Fenced producers got {errors}."
            ),
            "Give each instance its own transactional.id, or stop the instance that should not be running.",
        ),
    };
    let command = cluster.command(&format!("transactions describe {}", subject("--transactional-id", id)));
    let finding = Finding::warning(problem, advice, command);
    finding.affecting(contest.clients).with_evidence(evidence)
}
