//! The options of a cluster.

use crate::error::Error;
use ottla_client::client::requests;
use ottla_messages::create_topics_request::CreatableTopic;
use ottla_node::broker::NodeOptions;
use ottla_node::logging::Logging;
use ottla_types::NodeId;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;

/// Maximum number of brokers. Their ids must stay below those of the controllers.
pub const MAX_BROKERS: u16 = 99;
/// Maximum number of controllers. Their ids start at 100.
pub const MAX_CONTROLLERS: u16 = 9;

/// Describes a cluster. Without any option it is one broker on a free port of `127.0.0.1`, with its data in memory.
#[derive(Default)]
#[must_use]
pub struct Builder {
    pub(crate) brokers: Option<u16>,
    pub(crate) controllers: Option<u16>,
    pub(crate) first_broker_id: Option<NodeId>,
    /// Empty for free ports, one port for consecutive ones, or one port for each broker.
    pub(crate) ports: Vec<u16>,
    pub(crate) directory: Option<PathBuf>,
    pub(crate) settings: Vec<(String, String)>,
    pub(crate) topics: Vec<String>,
    pub(crate) fixture: Option<PathBuf>,
    pub(crate) fixtures_dir: Option<PathBuf>,
    /// The first address that is free is used. Without any, there are no controls. The same holds for the page.
    pub(crate) controls: Vec<SocketAddr>,
    pub(crate) page: Vec<SocketAddr>,
    pub(crate) schema_registry: Option<SocketAddr>,
    pub(crate) chaos: Option<u64>,
    pub(crate) binary: BinaryOptions,
}

/// The options that only the `ottla` binary sets.
#[derive(Default)]
pub struct BinaryOptions {
    /// Runs only this node, which may belong to a cluster elsewhere. Its configuration replaces the builder's brokers,
    /// controllers, ports, directory and settings.
    pub node: Option<NodeOptions>,
    /// The logging whose levels clients can change. The nodes write to the process's `tracing` subscriber.
    pub logging: Option<Arc<Logging>>,
    /// Runs each node of a cluster as a process of this binary. The test controls, chaos and fixtures need the nodes in
    /// this process, so this has no effect with them.
    pub program: Option<PathBuf>,
}

impl Builder {
    /// Sets the number of brokers. Topics get up to three replicas.
    pub fn brokers(mut self, count: u16) -> Builder {
        self.brokers = Some(count);
        self
    }

    /// Sets the number of separate controllers, whose node ids start at 100. By default, several brokers share one
    /// controller, and a single broker is its own controller.
    pub fn controllers(mut self, count: u16) -> Builder {
        self.controllers = Some(count);
        self
    }

    /// Sets the node id of the first broker. The default is 1, and the other brokers get the next ids.
    pub fn first_broker_id(mut self, id: NodeId) -> Builder {
        self.first_broker_id = Some(id);
        self
    }

    /// Sets the port of the first broker. The others use the next ports. By default, all ports are free ones.
    pub fn port(self, port: u16) -> Builder {
        self.ports(&[port])
    }

    /// Sets one port for each broker. 0 chooses a free port.
    pub fn ports(mut self, ports: &[u16]) -> Builder {
        self.ports = ports.to_vec();
        self
    }

    /// Returns the port of the broker with this index, or 0 for a free one.
    pub(crate) fn port_of(&self, index: u16) -> u16 {
        match self.ports[..] {
            [first] if first != 0 => first.saturating_add(index),
            _ => self.ports.get(usize::from(index)).copied().unwrap_or(0),
        }
    }

    /// Keeps the data in this directory. A later start with the same directory continues with it.
    pub fn directory(mut self, path: impl Into<PathBuf>) -> Builder {
        self.directory = Some(path.into());
        self
    }

    /// Sets a key of Kafka's `server.properties` for all nodes.
    pub fn set(mut self, key: &str, value: impl ToString) -> Builder {
        self.settings.push((key.to_owned(), value.to_string()));
        self
    }

    /// Adds a topic that exists at startup and after each reset: `orders`, `orders:6` with six partitions, or
    /// `prices:1:cleanup.policy=compact` with any number of configs.
    pub fn topic(mut self, topic: impl Into<String>) -> Builder {
        self.topics.push(topic.into());
        self
    }

    /// Starts from a copy of a snapshot that was saved to this directory. A reset returns to it.
    pub fn fixture(mut self, path: impl Into<PathBuf>) -> Builder {
        self.fixture = Some(path.into());
        self
    }

    /// Lets tests save snapshots below this directory. Without it, they cannot be saved.
    pub fn fixtures_dir(mut self, path: impl Into<PathBuf>) -> Builder {
        self.fixtures_dir = Some(path.into());
        self
    }

    /// Turns on the test controls, which inject faults and wait for conditions. Their HTTP API gets a free port of
    /// `127.0.0.1`.
    pub fn test_controls(self) -> Builder {
        self.test_controls_at(&[(Ipv4Addr::LOCALHOST, 0).into()])
    }

    /// Turns on the test controls, with their HTTP API on the first of these addresses that is free. The API has no
    /// authentication.
    pub fn test_controls_at(mut self, addresses: &[SocketAddr]) -> Builder {
        self.controls = addresses.to_vec();
        self
    }

    /// Injects faults that a correct application survives. The seed decides which.
    pub fn chaos(mut self, seed: u64) -> Builder {
        self.chaos = Some(seed);
        self
    }

    /// Serves a schema registry on a free port. It needs the cargo feature `schema-registry`.
    pub fn schema_registry(self) -> Builder {
        self.schema_registry_at(([127, 0, 0, 1], 0).into())
    }

    /// Like `schema_registry`, but on this address.
    pub fn schema_registry_at(mut self, address: SocketAddr) -> Builder {
        self.schema_registry = Some(address);
        self
    }

    /// Serves the web UI on a free port of `127.0.0.1`. [`Cluster::web_ui_url`](crate::Cluster::web_ui_url) returns
    /// its address.
    pub fn web_ui(self) -> Builder {
        self.web_ui_at(&[(Ipv4Addr::LOCALHOST, 0).into()])
    }

    /// Serves the web UI on the first of these addresses that is free. It has no authentication.
    pub fn web_ui_at(mut self, addresses: &[SocketAddr]) -> Builder {
        self.page = addresses.to_vec();
        self
    }
}

/// Reads the notation of [`Builder::topic`].
pub fn parse_topic(text: &str) -> Result<CreatableTopic, Error> {
    let invalid = |what: &str| Error::Option(format!("the topic {text}: {what}"));
    let mut parts = text.split(':');
    let name = parts.next().unwrap_or_default();
    let count = parts
        .next()
        .map_or(Some(-1), |count| count.parse().ok().filter(|count| *count > 0));
    let count = count.ok_or_else(|| invalid("the partition count must follow the name, as in orders:6"))?;
    let configs: Option<Vec<_>> = parts.map(|part| part.split_once('=')).collect();
    let configs = configs.ok_or_else(|| {
        invalid("only settings can follow the partition count, as in prices:1:cleanup.policy=compact")
    })?;
    Ok(requests::new_topic(name, count, -1, configs))
}
