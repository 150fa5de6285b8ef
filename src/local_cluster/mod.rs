//! `ottla cluster`: runs controllers and brokers on this machine, to see how clients react when one of them
//! fails.
//!
//! Each node is a process that runs this same program, so `kill` causes a real crash. Simulated hosts
//! (`system/simulated`) would need only one process, but they have their own clock and network, which real clients
//! cannot reach.
//!
//! This file prepares the cluster and carries out the user's commands (`commands.rs`). `node.rs` runs one process, and
//! `links.rs` is the network between the nodes, which can be cut. `page.rs` is the address of the web page.

mod commands;
mod links;
mod node;
mod page;

use crate::local_cluster::commands::{Command, NodeAction};
use crate::local_cluster::links::{HOST, Links, Proxy};
use crate::local_cluster::node::Node;
use crate::local_cluster::page::Page;
use ottla_base::collections::CollectBTree;
use ottla_base::config::{BrokerConfig, Properties};
use ottla_base::system;
use ottla_base::system::{Instant, Next, Tasks, Worker, announce};
use ottla_base::types::NodeId;
use ottla_node::format;
use ottla_node::format::{Plan, World, folders};
use std::io::{BufRead, IsTerminal};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::sync::mpsc;

/// Node id of the first controller.
const CONTROLLER: NodeId = 100;
/// Maximum number of controllers.
pub(crate) const MAX_CONTROLLERS: u16 = 9;
/// Maximum number of brokers. Their ids start at 1 and must stay below those of the controllers.
pub(crate) const MAX_BROKERS: u16 = 99;

/// Time limit for a clean stop of all brokers, and then of the controllers.
const TIMEOUT: Duration = Duration::from_secs(1);
/// Time limit for stopping a single node before a restart. A broker may first wait until others lead its partitions.
const NODE_STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// Options of the command line.
#[derive(Clone, Debug)]
pub struct ClusterOptions {
    pub brokers: u16,
    pub controllers: u16,
    /// Port of the first broker; the next brokers use the ports after it. With 0, the operating system chooses all
    /// ports.
    pub port: u16,
    /// Address of the web page; `None` for the usual one.
    pub http: Option<SocketAddr>,
    /// Gets a log dir and a log file for each node. A later run with the same folder continues with the same data.
    pub folder: PathBuf,
    /// Configuration for every node; it wins over the cluster's own settings.
    pub overrides: Vec<(String, String)>,
}

/// Runs a cluster until it is told to stop.
pub fn run(feature_options: ClusterOptions) -> Result<(), String> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| format!("no thread to work with: {error}"))?;
    let ended = runtime.block_on(async {
        let mut stop = Box::pin(system::asked_to_stop()?);
        let mut cluster = Cluster::prepare(feature_options).await?;
        // The nodes are stopped in every case: after `quit`, after a signal, and if one of them did not start.
        let ended = tokio::select! {
            ended = cluster.serve() => ended,
            () = &mut stop => Ok(()),
        };
        cluster.stop().await;
        ended
    });
    runtime.shutdown_background();
    ended
}

/// The running cluster.
struct Cluster {
    /// The brokers, then the controllers.
    nodes: Vec<Node>,
    links: Links,
    page: Page,
}

/// Configuration that all nodes share. Topics get three replicas, or as many as there are brokers, and one replica may
/// be out of sync unless it is the only one.
fn common(brokers: u16, controllers: &[(NodeId, Proxy)]) -> Properties {
    let replicas = brokers.min(3).to_string();
    let in_sync = brokers.min(3).saturating_sub(1).max(1).to_string();
    let (quorum, addresses) = if let [(_, proxy)] = controllers {
        ("controller.quorum.bootstrap.servers", format!("{HOST}:{}", proxy.port))
    } else {
        // The quorum is static, because a dynamic one would remember the ports of an earlier run.
        let voters = controllers
            .iter()
            .map(|(id, proxy)| format!("{id}@{HOST}:{}", proxy.port));
        ("controller.quorum.voters", voters.collect::<Vec<_>>().join(","))
    };
    let common = [
        ("controller.listener.names", "CONTROLLER"),
        (
            "listener.security.protocol.map",
            "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,NODES:PLAINTEXT",
        ),
        (quorum, &addresses),
        ("default.replication.factor", &replicas),
        ("min.insync.replicas", &in_sync),
        ("offsets.topic.replication.factor", &replicas),
        ("transaction.state.log.replication.factor", &replicas),
        ("transaction.state.log.min.isr", &in_sync),
        // After a crash, other brokers take over the partitions after three seconds instead of nine.
        ("broker.session.timeout.ms", "3000"),
        ("broker.heartbeat.interval.ms", "500"),
    ];
    common.map(|(key, value)| (key.to_owned(), value.to_owned())).into()
}

/// Name of a controller's log dir.
fn folder_of_controller(id: NodeId) -> String {
    match id {
        CONTROLLER => "controller".to_owned(),
        _ => format!("controller-{id}"),
    }
}

/// Refuses a folder that was used with another number of controllers. Empty controllers could outvote those that have
/// the metadata.
fn check_controllers(feature_options: &ClusterOptions) -> Result<(), String> {
    let exists = |id: &NodeId| feature_options.folder.join(folder_of_controller(*id)).exists();
    let before = (CONTROLLER..).take(MAX_CONTROLLERS.into()).filter(exists).last();
    match before.map(|last| last - CONTROLLER + 1) {
        Some(before) if before != NodeId::from(feature_options.controllers) => Err(format!(
            "{} was used with --controllers {before}; give the same number, or another --dir",
            feature_options.folder.display()
        )),
        _ => Ok(()),
    }
}

impl Cluster {
    /// Sets up the nodes, and formats log dirs that are not formatted yet.
    async fn prepare(feature_options: ClusterOptions) -> Result<Cluster, String> {
        check_controllers(&feature_options)?;
        let page = Page::open(feature_options.http)?;
        let links = Links::default();
        let proxy = |id| {
            links
                .proxy_of(id)
                .map_err(|error| format!("no port for node {id}: {error}"))
        };
        // The controllers' proxies come first, because their ports are part of every node's configuration.
        let ids = (CONTROLLER..).take(feature_options.controllers.into());
        let controllers = ids.map(|id| Ok((id, proxy(id)?))).collect::<Result<Vec<_>, String>>()?;
        let common = common(feature_options.brokers, &controllers);
        let node = |id, port, proxy, name: &str| {
            let data = feature_options.folder.join(name);
            let mut given = common.clone();
            given.insert("log.dirs".to_owned(), data.display().to_string());
            given.extend(feature_options.overrides.iter().cloned());
            Node::new(id, port, proxy, given, data.with_extension("log"))
        };
        let mut nodes = Vec::new();
        for (id, number) in (1..).zip(0..feature_options.brokers) {
            let port = if feature_options.port == 0 {
                0
            } else {
                feature_options.port + number
            };
            nodes.push(node(id, Some(port), proxy(id)?, &id.to_string()));
        }
        for (id, proxy) in controllers {
            nodes.push(node(id, None, proxy, &folder_of_controller(id)));
        }
        format_all(&feature_options.folder, &nodes).await?;
        Ok(Cluster { nodes, links, page })
    }

    /// Starts all nodes, waits until each of them serves, and prints the bootstrap addresses.
    async fn start(&mut self) -> Result<(), String> {
        let mut starting = Tasks::new();
        for (place, node) in self.nodes.iter_mut().enumerate() {
            let process = node.start(&self.page);
            let process = process.map_err(|error| format!("{} cannot be started: {error}", node.name()))?;
            // Wait for all nodes at the same time, because no broker serves before the controllers do.
            starting.spawn(async move { (place, process.serves().await) });
        }
        while let Some(started) = starting.join_next().await {
            let (place, serves) = started.map_err(|error| error.to_string())?;
            let Some(node) = self.nodes.get_mut(place) else {
                continue;
            };
            let port = serves.map_err(|why| format!("{} does not start: {why}", node.name()))?;
            // Keep the port that the broker really got, so that it has the same one after a restart, even with
            // `--port 0`.
            node.port = node.port.map(|_| port);
        }
        let brokers = self.nodes.iter().filter_map(|node| Some((node, node.port?)));
        let addresses = brokers.map(|(node, port)| {
            announce(format!("{} listens on localhost:{port}", node.name()));
            format!("localhost:{port}")
        });
        let bootstrap = addresses.collect::<Vec<_>>().join(",");
        announce(format!("The page is at http://{}/#brokers", self.page.address));
        announce(format!(
            "The cluster is ready: {bootstrap} (help lists what it can be told)"
        ));
        Ok(())
    }

    /// Starts the nodes and carries out commands, until `quit` or until the input of a terminal ends.
    async fn serve(&mut self) -> Result<(), String> {
        self.start().await?;
        let mut lines = input()?;
        while let Some(line) = lines.recv().await {
            match commands::parse(&line) {
                Ok(None) => {}
                Ok(Some(Command::Quit)) => return Ok(()),
                Ok(Some(Command::Help)) => announce(commands::HELP),
                Ok(Some(Command::Status)) => announce(self.status()),
                Ok(Some(Command::To(id, act))) => {
                    self.steer_page(Some(id));
                    self.act(id, act).await;
                    self.steer_page(None);
                }
                Err(wrong) => announce(&wrong),
            }
        }
        if std::io::stdin().is_terminal() {
            Ok(())
        } else {
            // A script started the cluster. Its input may have ended, but the cluster must keep running.
            std::future::pending().await
        }
    }

    /// Keeps the page away from nodes that are paused or isolated, and from the one that a command is about to change.
    fn steer_page(&self, changing: Option<NodeId>) {
        let unfit = |node: &&Node| node.is_paused() || self.links.is_isolated(node.id);
        let unfit = self.nodes.iter().filter(unfit).map(|node| node.id);
        self.page.avoid(unfit.chain(changing).collect_btree());
    }

    /// The number of brokers.
    fn brokers(&self) -> usize {
        self.nodes.partition_point(|node| node.id < CONTROLLER)
    }

    fn status(&mut self) -> String {
        let links = &self.links;
        let states = self.nodes.iter_mut().map(|node| {
            let state = match node.runs() {
                false => "is dead",
                true if node.is_paused() => "is paused",
                true => "runs",
            };
            let isolated = if links.is_isolated(node.id) { ", isolated" } else { "" };
            format!("{} {state}{isolated}", node.name())
        });
        states.collect::<Vec<_>>().join("; ")
    }

    /// Carries out a command for one node, and tells the user the result.
    async fn act(&mut self, id: NodeId, act: NodeAction) {
        let brokers = self.brokers();
        let controllers = match self.nodes.last().map(|last| last.id) {
            Some(last) if last > CONTROLLER => format!("controllers are {CONTROLLER} to {last}"),
            _ => format!("the controller is {CONTROLLER}"),
        };
        let Some(node) = self.nodes.iter_mut().find(|node| node.id == id) else {
            return announce(format!(
                "There is no node {id}: brokers are 1 to {brokers}, {controllers}"
            ));
        };
        let name = node.name();
        if !node.runs() && matches!(act, NodeAction::Kill | NodeAction::Pause | NodeAction::Resume) {
            return announce(format!("{name} does not run"));
        }
        match act {
            NodeAction::Restart => return restart(node, &self.page).await,
            NodeAction::Kill => node.kill().await,
            NodeAction::Pause => node.pause(true),
            NodeAction::Resume => node.pause(false),
            NodeAction::Isolate => self.links.isolate(id),
            NodeAction::Heal => self.links.heal(id),
        }
        let done = match act {
            NodeAction::Kill => "is dead",
            NodeAction::Pause => "is paused",
            NodeAction::Resume => "goes on",
            NodeAction::Isolate => "is isolated from the other nodes",
            NodeAction::Heal | NodeAction::Restart => "reaches the other nodes",
        };
        announce(format!("{name} {done}"));
    }

    /// Stops the brokers first, because they tell the controller that they leave.
    async fn stop(&mut self) {
        // An isolated broker could not reach the controller to shut down cleanly.
        self.nodes.iter().for_each(|node| self.links.heal(node.id));
        let brokers = self.brokers();
        let (brokers, controllers) = self.nodes.split_at_mut(brokers);
        stop(brokers, TIMEOUT).await;
        stop(controllers, TIMEOUT).await;
    }
}

/// Asks the nodes to stop cleanly, and kills those that still run when the time is over.
async fn stop(nodes: &mut [Node], timeout: Duration) {
    nodes.iter_mut().for_each(Node::ask_to_stop);
    let until = Instant::now() + timeout;
    for node in nodes {
        node.ended(until).await;
    }
}

/// Stops a node, starts it again and announces when it serves. That last wait runs in the background: a broker may wait
/// for a dead controller, which the user can only restart if commands still work.
async fn restart(node: &mut Node, page: &Page) {
    let name = node.name();
    stop(std::slice::from_mut(node), NODE_STOP_TIMEOUT).await;
    match node.start(page) {
        Ok(starting) => drop(system::spawn(async move {
            match starting.serves().await {
                Ok(_) => announce(format!("{name} runs again")),
                Err(why) => announce(format!("{name} does not start: {why}")),
            }
        })),
        Err(error) => announce(format!("{name} cannot be started: {error}")),
    }
}

/// Reads standard input line by line. A thread does the reading, because it blocks. The channel closes when the input
/// ends.
fn input() -> Result<mpsc::Receiver<String>, String> {
    let (lines, heard) = mpsc::channel(16);
    let read = move || {
        let mut line = Vec::new();
        let read = std::io::stdin().lock().read_until(b'\n', &mut line);
        // Invalid UTF-8 is replaced; such a line is an unknown command.
        let line = String::from_utf8_lossy(&line).into_owned();
        if read.is_ok_and(|read| read > 0) && lines.blocking_send(line).is_ok() {
            Next::After(Duration::ZERO)
        } else {
            Next::Ends
        }
    };
    let reader = Worker::start("commands", read);
    reader
        .map(|_| heard)
        .map_err(|error| format!("no thread for commands: {error}"))
}

/// Formats all nodes in parallel, because each waits for the disk.
async fn format_all(folder: &Path, nodes: &[Node]) -> Result<(), String> {
    // If the folder was used before, keep its cluster id, so that brokers that are added now join the same cluster.
    let known = folders::look([folder.join(folder_of_controller(CONTROLLER)).display().to_string()].iter());
    let known = known.formatted.into_values().next();
    let cluster_id = known.map_or_else(
        || World::with(|world| world.fresh_id().to_string()),
        |known| known.cluster_id,
    );
    let mut formatting = Tasks::new();
    for node in nodes {
        let (settings, cluster_id) = (node.settings(), cluster_id.clone());
        formatting.spawn_blocking(move || {
            let config = BrokerConfig::from_properties(&settings);
            let config = config.map_err(|error| format!("invalid configuration: {error}"))?;
            let formatted = World::with(|world| {
                let plan = Plan::of_its_own(&config, world)?;
                format::format_folders(&Plan { cluster_id, ..plan }, world, &mut |_| ())
            });
            formatted.map_err(|error| error.to_string())
        });
    }
    while let Some(formatted) = formatting.join_next().await {
        formatted.map_err(|error| format!("the folders are not formatted: {error}"))??;
    }
    Ok(())
}
