//! Finds applications that keep creating clients, usually one producer for each message.
//!
//! Each new client may have a new id, such as `producer-17`. So clients count together if they have the same user and
//! address, and their ids differ only in numbers.

use crate::clients::{ClientList, add_occurrences, describe_name};
use crate::cluster::{Cluster, argument};
use crate::finding::Finding;
use crate::wording::{duration, list};
use ottla_messages::describe_cluster_response::{DescribedClient, Occurrences};
use ottla_types::NodeId;
use std::collections::{BTreeMap, BTreeSet};

/// So many idle connections to one broker are a leak, however they came about.
const MANY_IDLE_CONNECTIONS: usize = 100;
/// Fewer are a leak if they were opened one after the other and are still increasing. A pool is opened at once.
const MIN_IDLE_CONNECTIONS: usize = 20;
const MIN_SECONDS_WITH_NEW_CONNECTIONS: usize = 10;
/// A leak counts as stopped if nothing was added for this long.
const ONGOING_MS: i64 = 2 * 60_000;
/// How many more producer ids than connections an application may have.
const MAX_SURPLUS_PRODUCER_IDS: i64 = 30;
/// An application that takes producer ids more slowly than this is just restarting now and then.
const MAX_MS_PER_PRODUCER_ID: i64 = 10_000;

/// The clients of one application, with their brokers.
struct Application<'a>(Vec<&'a (NodeId, DescribedClient)>);

pub fn check(cluster: &Cluster, clients: &ClientList) -> Vec<Finding> {
    let mut applications = BTreeMap::<_, Vec<_>>::new();
    for entry @ (_, client) in clients.applications() {
        let key = (id_pattern(&client.client_id), &client.user, &client.address);
        applications.entry(key).or_default().push(entry);
    }
    let findings = applications.into_iter().filter_map(|((pattern, _, address), entries)| {
        let application = Application(entries);
        let (problem, mut evidence) = match application.connection_leak(cluster.grace_ms() / 3) {
            Some(evidence) => ("connection leaks", evidence),
            None => ("producer id leaks", application.producer_id_leak()?),
        };
        evidence += &application.activity();
        let advice = "Create one producer or consumer for the life of the application, and close those that you no \
                      longer need. To list its clients, run:";
        let shared = pattern.split('*').max_by_key(|part| part.len()).unwrap_or_default();
        let (id, address) = (argument("--client-id", shared), argument("--address", address));
        let command = cluster.command(&format!("clients {id} {address}"));
        let finding = Finding::warning(problem, advice, command).affecting(application.name(&pattern));
        Some(finding.with_evidence(evidence))
    });
    findings.collect()
}

impl Application<'_> {
    fn clients(&self) -> impl Iterator<Item = &DescribedClient> {
        self.0.iter().map(|(_, client)| client)
    }

    fn name(&self, pattern: &str) -> Option<String> {
        let first = self.clients().next()?;
        let has_one_id = self.clients().all(|client| client.client_id == first.client_id);
        Some(describe_name(
            if has_one_id { &first.client_id } else { pattern },
            first,
        ))
    }

    fn open_connections(&self) -> usize {
        self.clients().map(|client| client.connections.len()).sum()
    }

    fn producer_ids(&self) -> Occurrences {
        let mut ids = Occurrences::default();
        self.clients()
            .for_each(|client| add_occurrences(&mut ids, &client.producer_ids));
        ids
    }

    /// Returns the evidence, if there is a leak.
    fn connection_leak(&self, min_idle_ms: i64) -> Option<String> {
        let mut idle_ages = BTreeMap::<NodeId, Vec<i64>>::new();
        for (broker, client) in &self.0 {
            let idle = client
                .connections
                .iter()
                .filter(|connection| connection.idle_ms >= min_idle_ms);
            idle_ages
                .entry(*broker)
                .or_default()
                .extend(idle.map(|connection| connection.age_ms));
        }
        let ages = idle_ages.values().max_by_key(|ages| ages.len())?;
        let (newest_ms, oldest_ms) = (*ages.iter().min()?, *ages.iter().max()?);
        let seconds = BTreeSet::from_iter(ages.iter().map(|age_ms| age_ms / 1000));
        let is_growing = ages.len() >= MIN_IDLE_CONNECTIONS
            && seconds.len() >= MIN_SECONDS_WITH_NEW_CONNECTIONS
            && newest_ms < ONGOING_MS;
        (is_growing || ages.len() >= MANY_IDLE_CONNECTIONS).then(|| {
            let idle: usize = idle_ages.values().map(Vec::len).sum();
            let (open, oldest) = (self.open_connections(), duration(oldest_ms));
            format!("It has opened {open} connections in {oldest}, and {idle} of them are idle.")
        })
    }

    fn producer_id_leak(&self) -> Option<String> {
        let (ids, open) = (self.producer_ids(), self.open_connections());
        let is_leak = ids.count - open as i64 >= MAX_SURPLUS_PRODUCER_IDS
            && ids.last_age_ms < ONGOING_MS
            && self.recent_producer_ids() >= MAX_SURPLUS_PRODUCER_IDS;
        is_leak.then(|| "It keeps creating producers, and the brokers have to remember each of them.".to_owned())
    }

    /// Returns how many producer ids were taken at a high rate, or by clients that have only just appeared.
    fn recent_producer_ids(&self) -> i64 {
        let ids = self.producer_ids();
        let is_fast = ids.first_age_ms - ids.last_age_ms <= ids.count * MAX_MS_PER_PRODUCER_ID;
        let new = self
            .clients()
            .map(|client| &client.producer_ids)
            .filter(|ids| ids.first_age_ms < ONGOING_MS);
        if is_fast {
            ids.count
        } else {
            new.map(|ids| ids.count).sum()
        }
    }

    /// Returns sentences that help to recognize the application.
    fn activity(&self) -> String {
        let mut text = String::new();
        let ids = self.producer_ids();
        if ids.count > 1 {
            text += &format!(" It took {} producer ids in {}.", ids.count, duration(ids.first_age_ms));
        }
        let topics = BTreeSet::from_iter(self.clients().flat_map(|client| &client.written_topics));
        if !topics.is_empty() {
            text += &format!(" It writes to {}.", list(topics, 3));
        }
        if let Some(client) = self.clients().find(|client| !client.software_name.is_empty()) {
            text += &format!(" It uses {} {}.", client.software_name, client.software_version);
        }
        text
    }
}

/// Replaces the numbers and random parts of a client id, so that `producer-17` becomes `producer-*`.
fn id_pattern(client_id: &str) -> String {
    let mut pattern = String::new();
    for part in client_id.split_inclusive(|letter: char| !letter.is_alphanumeric()) {
        let word = part.trim_end_matches(|letter: char| !letter.is_alphanumeric());
        let is_hex = word.len() >= 4 && word.chars().all(|letter| letter.is_ascii_hexdigit());
        let stem = word.trim_end_matches(|letter: char| letter.is_ascii_digit());
        if is_hex || stem.contains(|letter: char| letter.is_ascii_digit()) || (stem.is_empty() && !word.is_empty()) {
            pattern.push('*');
        } else {
            pattern += stem;
            pattern += if stem.len() < word.len() { "*" } else { "" };
        }
        pattern += &part[word.len()..];
    }
    pattern
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_messages::describe_cluster_response::ClientConnection;

    #[test]
    fn client_ids_that_differ_only_in_numbers_have_one_pattern() {
        for (client_id, pattern) in [
            ("producer-17", "producer-*"),
            ("worker17", "worker*"),
            ("api-3f2a9c1e-beef-4a7b", "api-*-*-*"),
            ("coupon-api", "coupon-api"),
            ("", ""),
        ] {
            assert_eq!(id_pattern(client_id), pattern);
        }
    }

    #[test]
    fn only_many_or_accumulating_idle_connections_are_a_leak() {
        for (case, connections, interval_ms, newest_ms, idle_ms, expected) in [
            ("a producer for each message", 25, 2_000, 10_000, 10_000, true),
            ("a pool", 60, 10, 10_000, 10_000, false),
            (
                "workers that started one by one long ago",
                25,
                2_000,
                600_000,
                10_000,
                false,
            ),
            ("busy consumers", 500, 2_000, 0, 500, false),
            ("a leak that has stopped", 100, 10, 600_000, 10_000, true),
        ] {
            let connections = (0..connections).map(|number| ClientConnection {
                age_ms: newest_ms + number * interval_ms,
                idle_ms,
            });
            let client = DescribedClient {
                connections: connections.collect(),
                ..DescribedClient::default()
            };
            let leak = Application(vec![&(1, client)]).connection_leak(10_000);
            assert_eq!(leak.is_some(), expected, "{case}");
        }
    }
}
