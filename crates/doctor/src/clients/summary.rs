//! One row for each client of the whole cluster, for `ottla clients` and the web UI.

use crate::clients::{ClientList, DIAGNOSTIC_CLIENTS, add_occurrences, identity, kind_of};
use compact_str::CompactString;
use ottla_decisions::auth::resource::{Operation, ResourceType};
use ottla_messages::describe_cluster_response::{ClientEvent, DescribedClient, Occurrences};
use ottla_types::protocol::client_event::ClientEventKind;
use ottla_types::{ErrorCode, NodeId};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

/// A client without connections counts as current for this long after its last request or error.
const CURRENT_MS: i64 = 10 * 60_000;

/// A client, summed over all brokers. `docs/reference/tools.md` describes the fields.
#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ClientSummary {
    pub client_id: CompactString,
    pub user: CompactString,
    pub address: CompactString,
    pub library: CompactString,
    pub version: CompactString,
    pub is_broker: bool,
    pub connections: usize,
    pub closed_connections: i64,
    /// The brokers to which the client is connected.
    pub brokers: BTreeSet<NodeId>,
    pub requests: i64,
    pub bytes_in: i64,
    pub bytes_out: i64,
    pub throttle_ms: i64,
    pub producer_ids: i64,
    /// The time since its last request or error.
    pub idle_ms: i64,
    pub groups: BTreeSet<CompactString>,
    pub transactional_ids: BTreeSet<CompactString>,
    pub written_topics: BTreeSet<CompactString>,
    /// The latest error comes first.
    pub errors: Vec<RecentError>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct RecentError {
    /// The name of the Kafka error code. Events without one get a similar name, such as `AUTHENTICATION_FAILED`.
    pub error: String,
    /// The request, what it was about, and why it failed.
    pub detail: String,
    pub count: i64,
    pub last_ms_ago: i64,
}

impl ClientList {
    /// Returns the clients, sorted by client id.
    pub fn summaries(&self) -> Vec<ClientSummary> {
        let mut clients = BTreeMap::<_, Vec<_>>::new();
        for entry in &self.entries {
            clients.entry(identity(&entry.1)).or_default().push(entry);
        }
        clients.values().map(|entries| ClientSummary::of(entries)).collect()
    }
}

impl ClientSummary {
    /// Returns true for an application that is connected, or was a short while ago.
    pub fn is_current_application(&self) -> bool {
        let is_diagnostic = DIAGNOSTIC_CLIENTS.contains(&self.client_id.as_str());
        !self.is_broker && !is_diagnostic && (self.connections > 0 || self.idle_ms < CURRENT_MS)
    }

    fn of(entries: &[&(NodeId, DescribedClient)]) -> ClientSummary {
        let mut summary = ClientSummary {
            idle_ms: i64::MAX,
            ..ClientSummary::default()
        };
        for (broker, client) in entries {
            summary.add(*broker, client);
        }
        let mut errors = BTreeMap::<_, (Occurrences, &ClientEvent)>::new();
        for event in entries.iter().flat_map(|(_, client)| &client.events) {
            summary.idle_ms = summary.idle_ms.min(event.occurrences.last_age_ms);
            summary.throttle_ms += event.quota.as_ref().map_or(0, |quota| quota.throttled_ms);
            if !matches!(
                kind_of(event),
                Some(ClientEventKind::Throttled | ClientEventKind::TookOver)
            ) {
                let (times, _) = errors
                    .entry((error_name(event), subject_of(event)))
                    .or_insert((Occurrences::default(), event));
                add_occurrences(times, &event.occurrences);
            }
        }
        summary
            .errors
            .extend(errors.into_iter().map(|((error, subject), (times, event))| {
                let parts = [subject.as_str(), &event.reason]
                    .into_iter()
                    .filter(|part| !part.is_empty());
                RecentError {
                    error,
                    detail: Vec::from_iter(parts).join(": "),
                    count: times.count,
                    last_ms_ago: times.last_age_ms,
                }
            }));
        summary.errors.sort_by_key(|error| error.last_ms_ago);
        summary
    }

    fn add(&mut self, broker: NodeId, client: &DescribedClient) {
        self.client_id.clone_from(&client.client_id);
        self.user.clone_from(&client.user);
        self.address.clone_from(&client.address);
        if !client.software_name.is_empty() {
            self.library.clone_from(&client.software_name);
            self.version.clone_from(&client.software_version);
        }
        self.is_broker |= client.is_node;
        self.connections += client.connections.len();
        self.closed_connections += client.closed_connections;
        self.brokers.extend((!client.connections.is_empty()).then_some(broker));
        self.requests += client.requests;
        self.bytes_in += client.bytes_in;
        self.bytes_out += client.bytes_out;
        self.producer_ids += client.producer_ids.count;
        if client.idle_ms >= 0 {
            self.idle_ms = self.idle_ms.min(client.idle_ms);
        }
        self.groups.extend(client.groups.iter().cloned());
        self.transactional_ids.extend(client.transactional_ids.iter().cloned());
        self.written_topics.extend(client.written_topics.iter().cloned());
    }
}

pub(super) fn error_name(event: &ClientEvent) -> String {
    match ErrorCode::from_code(event.error_code) {
        ErrorCode::None => event.kind.to_ascii_uppercase().replace(' ', "_"),
        error => error.name().to_owned(),
    }
}

/// Returns what a request was about, such as "Produce for topic orders" or "WRITE on topic orders".
pub(super) fn subject_of(event: &ClientEvent) -> String {
    if let Some(denial) = &event.denial
        && let Some(operation) = Operation::from_code(denial.operation)
        && let Some(kind) = ResourceType::from_code(denial.resource_type)
    {
        let kind = kind.to_string().to_lowercase().replace('_', " ");
        return format!("{operation} on {kind} {}", denial.resource);
    }
    let names = [
        ("topic", &event.topic),
        ("group", &event.group),
        ("transactional id", &event.transactional_id),
    ];
    let named = names.iter().filter(|(_, name)| !name.is_empty());
    match Vec::from_iter(named.map(|(kind, name)| format!("{kind} {name}"))).join(", ") {
        names if names.is_empty() => event.api.to_string(),
        names => format!("{} for {names}", event.api),
    }
}
