//! A client that follows the leaders of partitions while brokers restart.

use crate::requests::{Metadata, metadata};
use crate::wire::{Answer, Body, Connection};
use crate::{Args, report};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::io;
use std::time::{Duration, Instant};

/// The command `insync`: counts the partitions of `topics` that have a leader and a full ISR.
pub fn in_sync(a: &Args) {
    let mut connection = Connection::open(a);
    let counts = a
        .topics()
        .into_iter()
        .map(|(topic, _)| metadata(&mut connection, topic).expect("Metadata").in_sync);
    report(&[("partitions", counts.sum::<usize>() as f64)]);
}

/// Work on partitions of one topic that is repeated until it succeeds.
pub trait Exchange {
    /// API key and version.
    const API: (i16, i16);
    fn request(&self, partitions: &[i32]) -> Body;
    /// Returns for each partition whether it is done, or why not.
    fn response(&mut self, answer: Answer) -> Vec<(i32, Result<(), String>)>;
}

/// Connections to the brokers, and the last known leaders.
pub struct Cluster {
    /// The first of these addresses gets the Metadata requests.
    brokers: Vec<String>,
    connections: HashMap<String, Connection>,
    topics: HashMap<String, Metadata>,
    timeout: Duration,
}

impl Cluster {
    /// The address on the command line is a list of all brokers, with commas.
    pub fn new(a: &Args) -> Cluster {
        let brokers = a.broker.split(',').map(String::from).collect();
        let timeout = Duration::from_secs_f64(a.num("timeout", 600.0));
        Cluster {
            brokers,
            connections: HashMap::new(),
            topics: HashMap::new(),
            timeout,
        }
    }

    /// Sends requests to the leaders until all `pending` partitions are done. Panics after the timeout.
    pub fn complete<E: Exchange>(&mut self, topic: &str, mut pending: BTreeSet<i32>, exchange: &mut E) {
        let began = Instant::now();
        let mut next_warning = Duration::from_secs(20);
        loop {
            let mut failures = BTreeMap::new();
            for (address, partitions) in self.by_leader(topic, &pending) {
                let request = exchange.request(&partitions);
                let results = match self.call(&address, |connection| connection.try_ask(E::API.0, E::API.1, &request)) {
                    Ok(answer) => exchange.response(answer),
                    Err(error) => vec![(partitions[0], Err(error.to_string()))],
                };
                for (index, result) in results {
                    if let Err(why) = result {
                        failures.insert(index, format!("{why} at {address}"));
                    } else {
                        pending.remove(&index);
                    }
                }
            }
            let Some(first) = pending.first() else { return };
            let waited = began.elapsed();
            let why = failures.get(first).map_or("no leader", String::as_str);
            assert!(waited < self.timeout, "{topic}-{first}: {why}");
            if waited > next_warning {
                eprintln!("kbench: {topic}-{first} has waited {waited:.0?}: {why}");
                next_warning = 2 * waited;
            }
            self.topics.remove(topic);
            std::thread::sleep((waited / 10).clamp(Duration::from_millis(1), Duration::from_millis(500)));
        }
    }

    /// Groups partitions by their leader's address. Leaves out those without a known leader.
    fn by_leader(&mut self, topic: &str, partitions: &BTreeSet<i32>) -> BTreeMap<String, Vec<i32>> {
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        if !self.topics.contains_key(topic) {
            let Ok(found) = self.call(&self.brokers[0].clone(), |connection| metadata(connection, topic)) else {
                self.brokers.rotate_left(1);
                return groups;
            };
            self.topics.insert(topic.into(), found);
        }
        let known = &self.topics[topic];
        for index in partitions {
            if let Some(address) = known.leaders.get(index).and_then(|leader| known.addresses.get(leader)) {
                groups.entry(address.clone()).or_default().push(*index);
            }
        }
        groups
    }

    /// Uses the connection to a broker, and closes it after an error.
    fn call<T>(&mut self, address: &str, work: impl FnOnce(&mut Connection) -> io::Result<T>) -> io::Result<T> {
        let mut connection = self
            .connections
            .remove(address)
            .map_or_else(|| Connection::to(address), Ok)?;
        let result = work(&mut connection)?;
        self.connections.insert(address.into(), connection);
        Ok(result)
    }
}
