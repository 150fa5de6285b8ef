//! Who is connected to this broker, and what has recently gone wrong for each client. `ottla clients`, `ottla doctor`
//! and the web UI read this through DescribeCluster.
//!
//! A client is a combination of user, IP address and client id. Each open connection counts its own traffic in an
//! `Activity`, so requests share no lock. When the connection closes, its counts move to the client's `Totals`. Errors
//! and throttling are kept as `Events`. Both tables are limited in bytes, and no timer visits them.

mod activity;
mod events;
mod recent;
#[cfg(test)]
mod tests;

pub use activity::Activity;
pub use events::event;

use crate::session::clients::activity::Details;
use crate::session::clients::events::{Events, Occurrences};
use crate::session::clients::recent::{HeapSize, Recent};
use crate::session::peer::Peer;
use compact_str::{CompactString, ToCompactString};
use ottla_messages::describe_cluster_response::{ClientConnection, ClientEvent, DescribedClient};
use ottla_system::Instant;
use ottla_system::locks::Mutex;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

/// Clients choose their ids and the names in their requests, which may have 32 KiB. Longer texts are cut.
const MAX_TEXT_BYTES: usize = 255;
/// Memory limit for each of the two tables. It is enough for about ten thousand clients.
const MAX_TABLE_BYTES: usize = 4 << 20;
/// Approximate limit for the clients in one response.
const MAX_RESPONSE_BYTES: usize = 16 << 20;

/// The identity of a client.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClientName {
    user: CompactString,
    address: IpAddr,
    client_id: CompactString,
}

/// The clients of this broker.
pub struct Clients {
    connections: Mutex<Connections>,
    /// A table of its own, so that many short-lived clients do not push out the errors of others.
    events: Mutex<Recent<Events>>,
}

/// One lock covers both parts, so that a connection that closes is counted exactly once.
struct Connections {
    open: BTreeMap<u64, Arc<Activity>>,
    next_key: u64,
    totals: Recent<Totals>,
}

/// The counts of a client, apart from those of its open connections.
#[derive(Clone, Default)]
struct Totals {
    details: Details,
    requests: u64,
    bytes_in: u64,
    bytes_out: u64,
    closed_connections: u64,
    last_connect: Option<Instant>,
    last_request: Option<Instant>,
    producer_ids: Option<Occurrences>,
}

/// Keeps a connection in the list until it is dropped.
pub struct TrackedConnection<'a> {
    clients: &'a Clients,
    key: u64,
}

impl ClientName {
    pub fn new(user: &str, address: IpAddr, client_id: Option<&str>) -> ClientName {
        ClientName {
            user: shortened(user),
            address,
            client_id: shortened(client_id.unwrap_or_default()),
        }
    }

    pub fn of(peer: &Peer, client_id: Option<&str>) -> ClientName {
        ClientName::new(&peer.principal.name, peer.address.ip(), client_id)
    }

    /// Returns true if `client` describes the client with this name.
    pub fn matches(&self, client: &DescribedClient) -> bool {
        (&self.user, &self.client_id) == (&client.user, &client.client_id)
            && self.address.to_compact_string() == client.address
    }

    pub fn client_id(&self) -> &str {
        &self.client_id
    }
}

impl Default for Clients {
    fn default() -> Clients {
        let connections = Connections {
            open: BTreeMap::new(),
            next_key: 0,
            totals: Recent::new(MAX_TABLE_BYTES),
        };
        Clients {
            connections: Mutex::new(connections),
            events: Mutex::new(Recent::new(MAX_TABLE_BYTES)),
        }
    }
}

impl Clients {
    pub fn track(&self, activity: Arc<Activity>) -> TrackedConnection<'_> {
        let mut connections = self.connections.lock();
        let key = connections.next_key;
        connections.next_key += 1;
        connections.open.insert(key, activity);
        TrackedConnection { clients: self, key }
    }

    pub fn note_event(&self, name: ClientName, event: ClientEvent, now: Instant) {
        self.events.lock().update(name, now, |events| events.add(event, now));
    }

    /// Counts a producer id that was assigned to an idempotent producer.
    pub fn note_producer_id(&self, name: ClientName, now: Instant) {
        self.connections.lock().totals.update(name, now, |totals| {
            totals.producer_ids = Some(Occurrences::with_one_more(totals.producer_ids, now));
        });
    }

    /// Returns all clients, or those with one client id, and the number of clients that did not fit.
    ///
    /// Clients with events come first, followed by those with the most connections.
    pub fn describe(&self, client_id: Option<&str>, now: Instant) -> (Vec<DescribedClient>, usize) {
        let is_wanted = |name: &ClientName| client_id.is_none_or(|wanted| wanted == name.client_id);
        let (open, totals) = {
            let connections = self.connections.lock();
            let open = Vec::from_iter(connections.open.values().cloned());
            (open, connections.totals.copy(now, is_wanted))
        };
        let mut clients = BTreeMap::from_iter(totals.into_iter().map(|(name, totals)| (name, (totals, Vec::new()))));
        for activity in open {
            let name = activity.name();
            if is_wanted(&name) {
                let (totals, connections) = clients.entry(name).or_default();
                activity.add_to(totals);
                connections.push(activity.describe(now));
            }
        }
        let mut events = BTreeMap::from_iter(self.events.lock().copy(now, is_wanted));
        for name in events.keys() {
            clients.entry(name.clone()).or_default();
        }
        let mut described = Vec::from_iter(clients.into_iter().map(|(name, (totals, connections))| {
            let events = events.remove(&name).unwrap_or_default();
            describe(name, totals, connections, events.describe(now), now)
        }));
        described.sort_by_key(|client| (client.events.is_empty(), Reverse(client.connections.len())));
        let mut bytes = 0;
        let fitting = described.iter().take_while(|client| {
            bytes += response_bytes(client);
            bytes <= MAX_RESPONSE_BYTES
        });
        let fitting = fitting.count();
        let omitted = described.split_off(fitting).len();
        (described, omitted)
    }
}

impl Drop for TrackedConnection<'_> {
    fn drop(&mut self) {
        let mut connections = self.clients.connections.lock();
        // Health checks and port scans connect without sending a request.
        if let Some(activity) = connections.open.remove(&self.key)
            && activity.has_requests()
        {
            connections.totals.update(activity.name(), Instant::now(), |totals| {
                activity.add_to(totals);
                totals.closed_connections += 1;
            });
        }
    }
}

impl HeapSize for Totals {
    fn heap_size(&self) -> usize {
        self.details.heap_size()
    }
}

fn describe(
    name: ClientName,
    totals: Totals,
    connections: Vec<ClientConnection>,
    events: Vec<ClientEvent>,
    now: Instant,
) -> DescribedClient {
    let [software_name, software_version] = totals.details.software;
    DescribedClient {
        client_id: name.client_id,
        user: name.user,
        address: name.address.to_compact_string(),
        is_node: totals.details.is_node,
        software_name,
        software_version,
        groups: totals.details.groups.into(),
        transactional_ids: totals.details.transactional_ids.into(),
        written_topics: totals.details.written_topics.into(),
        requests: totals.requests as i64,
        bytes_in: totals.bytes_in as i64,
        bytes_out: totals.bytes_out as i64,
        idle_ms: totals.last_request.map_or(-1, |last| age_ms(last, now)),
        closed_connections: totals.closed_connections as i64,
        last_connect_age_ms: totals.last_connect.map_or(-1, |last| age_ms(last, now)),
        connections,
        producer_ids: totals.producer_ids.map(|ids| ids.describe(now)).unwrap_or_default(),
        events,
    }
}

fn response_bytes(client: &DescribedClient) -> usize {
    let lists = [&client.groups, &client.transactional_ids, &client.written_topics];
    let texts = [
        &client.client_id,
        &client.user,
        &client.software_name,
        &client.software_version,
    ];
    let texts = lists.into_iter().flatten().chain(texts).map(HeapSize::heap_size);
    let events = client.events.iter().map(|event| size_of_val(event) + event.heap_size());
    size_of_val(client) + size_of_val(&*client.connections) + texts.chain(events).sum::<usize>()
}

fn shortened(text: &str) -> CompactString {
    text[..text.floor_char_boundary(MAX_TEXT_BYTES)].into()
}

fn age_ms(time: Instant, now: Instant) -> i64 {
    now.saturating_duration_since(time).as_millis() as i64
}
