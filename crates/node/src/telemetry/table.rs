//! The latest values of the metrics of clients, with names and labels as Prometheus wants them.

use crate::telemetry::Sender;
use crate::telemetry::otlp::Point;
use compact_str::CompactString;
use ottla_types::Uuid;
use ottla_types::clock::Uptime;
use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Weak};

/// Limit for the text of all samples in `/metrics`, which also limits their memory. It is enough for several hundred
/// Java clients with all their metrics.
const MAX_BYTES: usize = 32 << 20;
/// The same for one client.
const MAX_BYTES_OF_CLIENT: usize = 2 << 20;
/// The memory of a sample or a label besides its text.
const OVERHEAD: usize = 48;
/// A client is forgotten after three intervals without a push, but not before this time.
const MIN_STAY_MS: i64 = 60_000;
/// The metrics of Kafka's clients begin with this.
const STANDARD_PREFIX: &str = "org.apache.kafka.";

type Labels = Arc<[(CompactString, CompactString)]>;

/// All samples with the same name.
pub struct Family {
    pub is_counter: bool,
    pub samples: Vec<Sample>,
}

/// The latest value of one metric of one client.
pub struct Sample {
    of_client: Labels,
    own: Labels,
    pub value: f64,
}

impl Sample {
    pub fn labels(&self) -> impl Iterator<Item = &(CompactString, CompactString)> {
        self.of_client.iter().chain(self.own.iter())
    }
}

/// The metrics of all clients.
#[derive(Default)]
pub(super) struct Table {
    /// By principal and instance id, so that a user cannot overwrite the metrics of another one.
    clients: HashMap<(String, Uuid), Client>,
    bytes: usize,
}

struct Client {
    labels: Labels,
    values: BTreeMap<Series, Value>,
    bytes: usize,
    connection: Weak<()>,
    stays_until: Uptime,
}

/// The name and the labels of a sample.
type Series = (Arc<str>, Labels);

#[derive(Clone, Copy)]
pub(super) struct Value {
    number: f64,
    is_counter: bool,
    is_delta: bool,
}

/// Gives the points of a push their names and labels. This needs no lock.
pub(super) fn updates(sender: &Sender<'_>, points: &[Point<'_>]) -> Vec<(Series, Value)> {
    let reserved = sender.labels();
    let update = |point: &Point<'_>| {
        let labels = point.attributes.iter().map(|(key, text)| (plain(key), text.clone()));
        let mut labels: BTreeMap<_, _> = labels.collect();
        // For Prometheus, an empty label is the same as none.
        labels.retain(|label, text| {
            !text.is_empty()
                && label.starts_with(char::is_alphabetic)
                && reserved.iter().all(|(taken, _)| label != taken)
        });
        // Without the prefix, a client could pass its metrics off as those of the broker.
        let prefix = if point.name.starts_with(STANDARD_PREFIX) {
            ""
        } else {
            "client_"
        };
        let value = Value {
            number: point.value,
            is_counter: point.is_counter,
            is_delta: point.is_delta,
        };
        let name = format!("{prefix}{}", plain(point.name));
        ((name.into(), labels.into_iter().collect()), value)
    };
    points.iter().map(update).collect()
}

/// Replaces the characters that Prometheus does not allow in names.
fn plain(name: &str) -> CompactString {
    let replace = |character: char| {
        if character.is_ascii_alphanumeric() {
            character
        } else {
            '_'
        }
    };
    name.chars().map(replace).collect()
}

fn size(labels: &Labels) -> usize {
    labels.iter().map(|(label, text)| label.len() + text.len() + 4).sum()
}

impl Table {
    /// Replaces the values of a client. Those that do not fit are dropped.
    pub fn update(&mut self, sender: &Sender<'_>, updates: Vec<(Series, Value)>, now: Uptime) {
        let key = (sender.principal.clone(), sender.instance);
        let before = self.clients.remove(&key);
        self.bytes -= before.as_ref().map_or(0, |before| before.bytes);
        if self.is_full() {
            self.forget(|client| client.stays_until < now || client.connection.strong_count() == 0);
        }
        if self.is_full() {
            self.make_room_for(&sender.principal);
        }
        let labels = sender.labels().into_iter().map(|(label, text)| (label.into(), text));
        let mut client = Client {
            labels: labels.collect(),
            values: BTreeMap::new(),
            bytes: 0,
            connection: sender.connection.clone(),
            stays_until: now + MIN_STAY_MS.max(3 * sender.interval_ms),
        };
        let room = MAX_BYTES_OF_CLIENT.min(MAX_BYTES - self.bytes);
        let common = size(&client.labels);
        for (series, mut value) in updates {
            let bytes = series.0.len() + common + size(&series.1) + OVERHEAD * (1 + series.1.len());
            if client.bytes + bytes > room {
                break;
            }
            let earlier = before.as_ref().and_then(|before| before.values.get(&series));
            value.number += earlier.filter(|_| value.is_delta).map_or(0.0, |earlier| earlier.number);
            client.bytes += bytes;
            client.values.insert(series, value);
        }
        if !client.values.is_empty() {
            self.bytes += client.bytes;
            self.clients.insert(key, client);
        }
    }

    pub fn families(&mut self, now: Uptime) -> BTreeMap<Arc<str>, Family> {
        self.forget(|client| client.stays_until < now);
        let mut families = BTreeMap::new();
        for client in self.clients.values() {
            for ((name, own), value) in &client.values {
                let family = families.entry(name.clone()).or_insert_with(|| Family {
                    is_counter: value.is_counter,
                    samples: Vec::new(),
                });
                family.samples.push(Sample {
                    of_client: client.labels.clone(),
                    own: own.clone(),
                    value: value.number,
                });
            }
        }
        families
    }

    fn is_full(&self) -> bool {
        self.bytes > MAX_BYTES - MAX_BYTES_OF_CLIENT
    }

    /// Drops a client of the user that takes the most room, unless that is the one who asks.
    fn make_room_for(&mut self, principal: &str) {
        let mut by_user = BTreeMap::from([(principal, 0)]);
        for ((user, _), client) in &self.clients {
            *by_user.entry(user).or_default() += client.bytes;
        }
        let largest = by_user.into_iter().max_by_key(|(_, bytes)| *bytes);
        let largest = largest.map(|(user, _)| user).filter(|user| *user != principal);
        let of_largest = self
            .clients
            .iter()
            .filter(|((user, _), _)| Some(user.as_str()) == largest);
        if let Some(key) = of_largest
            .max_by_key(|(_, client)| client.bytes)
            .map(|(key, _)| key.clone())
        {
            self.bytes -= self.clients.remove(&key).map_or(0, |client| client.bytes);
        }
    }

    fn forget(&mut self, is_gone: impl Fn(&Client) -> bool) {
        let gone = self.clients.extract_if(|_, client| is_gone(client));
        self.bytes -= gone.map(|(_, client)| client.bytes).sum::<usize>();
    }
}
