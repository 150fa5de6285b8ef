//! The clients of all brokers, and the checks that find a client at fault. Only Ottla brokers describe their clients.

mod denials;
mod errors;
mod fencing;
mod leaks;
mod summary;

pub use summary::{ClientSummary, RecentError};

use crate::cluster::{Brokers, Cluster, diagnostics_request};
use crate::consumers::Consumers;
use crate::finding::Finding;
use ottla_client::client::failure::ClientError;
use ottla_messages::describe_cluster_response::{ClientEvent, DescribedClient, Occurrences};
use ottla_types::NodeId;
use ottla_types::protocol::client_event::ClientEventKind;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// An error is reported for this long after it has last occurred, unless the broker knows that its cause is gone.
const RECENT_MS: i64 = 5 * 60_000;

/// The client ids with which Ottla examines a cluster. Their own errors are no findings.
const DIAGNOSTIC_CLIENTS: [&str; 3] = ["ottla-clients", "ottla-doctor", "ottla-web-ui"];

/// What the brokers have said about their clients.
#[derive(Default)]
pub struct ClientList {
    /// A client has one entry for each broker that it has connected to.
    entries: Vec<(NodeId, DescribedClient)>,
    /// The brokers that have not answered, with the reason.
    pub failures: Vec<(NodeId, ClientError)>,
    /// The brokers that do not describe their clients, because they run Apache Kafka.
    pub unsupported: Vec<NodeId>,
    /// How many brokers have described their clients.
    pub answered: usize,
    /// How many entries did not fit into the responses.
    pub omitted: i64,
}

impl ClientList {
    pub(crate) async fn gather(cluster: &Cluster, brokers: &Brokers) -> ClientList {
        let mut list = ClientList::default();
        for (id, answer) in cluster.ask_each(brokers, |_| diagnostics_request(true)).await {
            let checked = answer.and_then(|answer| ClientError::check(answer.error_code, None).map(|()| answer));
            match checked.map(|answer| answer.ottla_diagnostics) {
                Ok(Some(diagnostics)) if diagnostics.node_id == id => {
                    list.answered += 1;
                    list.omitted += i64::from(diagnostics.omitted_clients);
                    list.entries
                        .extend(diagnostics.clients.into_iter().map(|client| (id, client)));
                }
                Ok(Some(_)) => list
                    .failures
                    .push((id, ClientError::general("another broker answers at its address"))),
                Ok(None) => list.unsupported.push(id),
                Err(failure) => list.failures.push((id, failure)),
            }
        }
        list
    }

    /// Returns the names of the matching clients, beginning with the one that has sent the most bytes.
    pub(crate) fn names(&self, matches: impl Fn(&DescribedClient) -> bool) -> Vec<String> {
        let mut bytes = BTreeMap::<String, i64>::new();
        for (_, client) in self.entries.iter().filter(|(_, client)| matches(client)) {
            *bytes.entry(name_of(client)).or_default() += client.bytes_in;
        }
        let mut names = Vec::from_iter(bytes);
        names.sort_by_key(|(_, bytes)| Reverse(*bytes));
        names.into_iter().map(|(name, _)| name).collect()
    }

    pub(crate) fn with_recent_event(&self, matches: impl Fn(&ClientEvent) -> bool) -> BTreeSet<String> {
        let events = self.events();
        let matching = events.filter(|(_, event)| event.occurrences.last_age_ms < RECENT_MS && matches(event));
        matching.map(|(client, _)| name_of(client)).collect()
    }

    /// Returns true if the library of this client is based on librdkafka.
    pub(crate) fn uses_librdkafka(&self, client_id: &str, address: &str) -> bool {
        let clients = self.entries.iter().map(|(_, client)| client);
        let mut same = clients.filter(|client| client.client_id == client_id && client.address == address);
        same.any(|client| client.software_name.contains("rdkafka") || client.software_version.contains("rdkafka"))
    }

    /// Returns the topics that connected applications have written to.
    pub(crate) fn written_topics(&self) -> BTreeSet<&str> {
        let connected = self.applications().filter(|(_, client)| !client.connections.is_empty());
        connected
            .flat_map(|(_, client)| &client.written_topics)
            .map(|topic| topic.as_str())
            .collect()
    }

    /// Returns the entries of a client on all brokers.
    fn entries_of<'a>(&'a self, client: &DescribedClient) -> Vec<&'a DescribedClient> {
        let clients = self.entries.iter().map(|(_, other)| other);
        clients.filter(|other| identity(other) == identity(client)).collect()
    }

    /// Returns the groups that a client uses on any broker.
    pub(crate) fn groups_of(&self, client: &DescribedClient) -> BTreeSet<&str> {
        let groups = self.entries_of(client).into_iter().flat_map(|entry| &entry.groups);
        groups.map(|group| group.as_str()).collect()
    }

    /// Returns the unresolved events of all applications.
    pub(crate) fn events(&self) -> impl Iterator<Item = (&DescribedClient, &ClientEvent)> {
        self.applications().flat_map(|(_, client)| {
            let unresolved = client.events.iter().filter(|event| !event.is_resolved);
            unresolved.map(move |event| (client, event))
        })
    }

    /// Returns the entries of all clients except brokers and these checks.
    fn applications(&self) -> impl Iterator<Item = &(NodeId, DescribedClient)> {
        let entries = self.entries.iter();
        entries.filter(|(_, client)| !client.is_node && !DIAGNOSTIC_CLIENTS.contains(&client.client_id.as_str()))
    }
}

pub async fn check(cluster: &Cluster, clients: &ClientList, consumers: &Consumers) -> Vec<Finding> {
    let (fencing, fenced_ids) = fencing::check(cluster, clients).await;
    let mut findings = [
        errors::check(cluster, clients, consumers, &fenced_ids),
        fencing,
        leaks::check(cluster, clients),
    ]
    .concat();
    if let Some((_, failure)) = clients.failures.first() {
        let brokers = clients.failures.iter().map(|(id, _)| format!("clients of broker {id}"));
        findings.push(Finding::skipped("", "Describe on the cluster", failure).affecting(brokers));
    }
    findings
}

fn identity(client: &DescribedClient) -> (&str, &str, &str) {
    (&client.client_id, &client.user, &client.address)
}

/// Returns a client as findings name it, such as "client billing-1 (user alice) at 10.0.0.7".
pub(crate) fn name_of(client: &DescribedClient) -> String {
    describe_name(&client.client_id, client)
}

fn describe_name(client_id: &str, client: &DescribedClient) -> String {
    let client_id = if client_id.is_empty() {
        "without an id"
    } else {
        client_id
    };
    match client.user.as_str() {
        "" | "ANONYMOUS" => format!("client {client_id} at {}", client.address),
        user => format!("client {client_id} (user {user}) at {}", client.address),
    }
}

pub(crate) fn kind_of(event: &ClientEvent) -> Option<ClientEventKind> {
    ClientEventKind::from_name(&event.kind)
}

/// Adds the occurrences of another broker or client.
fn add_occurrences(sum: &mut Occurrences, more: &Occurrences) {
    if more.count == 0 {
        return;
    }
    if sum.count == 0 {
        *sum = more.clone();
        return;
    }
    sum.count += more.count;
    sum.first_age_ms = sum.first_age_ms.max(more.first_age_ms);
    sum.last_age_ms = sum.last_age_ms.min(more.last_age_ms);
}
