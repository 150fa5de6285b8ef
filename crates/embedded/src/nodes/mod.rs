//! The nodes of a cluster on this machine: starts, stops, kills and isolates them.
//!
//! `layout.rs` and `client_listeners.rs` configure them, and `member.rs` runs one, on threads or as a process
//! (`process.rs`). `links.rs` is the network between them, which can be cut, and `http_proxy.rs` the address of the web
//! UI or the registry.
//! `snapshots.rs` replaces their data, `clearing.rs` empties it, and `clock.rs` ages it. `access.rs` sends them
//! requests.

mod access;
mod clearing;
mod client_listeners;
mod clock;
mod http_proxy;
mod layout;
mod links;
mod member;
mod process;
mod snapshots;

pub use access::retry;
pub use clock::MAX_ADVANCE_MS;
pub use member::{NodeState, NodeStatus};

use crate::builder::{Builder, parse_topic};
use crate::error::Error;
use crate::faults::Faults;
use crate::nodes::http_proxy::HttpProxy;
use crate::nodes::layout::Layout;
use crate::nodes::links::Links;
use crate::nodes::member::{Member, Start};
use crate::nodes::snapshots::Snapshots;
use ottla_decisions::metadata::Image;
use ottla_node::broker::NodeError;
use ottla_node::reset_memory::ResetMemory;
use ottla_system as system;
use ottla_system::locks::Mutex;
use ottla_system::{Instant, Scratch, SocketOptions, Tasks, TcpListener};
use ottla_types::NodeId;
use ottla_types::clock::ClockAdvances;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::timeout;

/// Time limit for a clean stop of all brokers at the end, and then of the controllers.
const LAST_STOP_TIMEOUT: Duration = Duration::from_secs(1);
/// Time limit for a stop that a start follows. A broker may first wait until others lead its partitions.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);
/// Time limit for all else that a test asks for.
pub const TIMEOUT: Duration = Duration::from_secs(30);

/// Something that can be done to one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeAction {
    /// End it without a clean shutdown.
    Kill,
    /// Stop it cleanly if it still runs, and start it again.
    Restart,
    /// Let it stand still. Its connections stay open, but it does not answer.
    Pause,
    /// End the pause.
    Resume,
    /// Hold back all traffic between this node and the others. Clients still reach it.
    Isolate,
    /// End the isolation, and deliver what was held back.
    Heal,
}

/// The result of a node that has ended by itself.
type Ending = Option<(NodeId, Result<(), Arc<NodeError>>)>;

/// The nodes, and all that outlives their restarts.
pub struct Nodes {
    /// The brokers, then the controllers.
    members: Vec<Member>,
    /// `None` for a single node.
    links: Option<Links>,
    page: Option<HttpProxy>,
    /// `None` also for a single node, which serves the registry on its own address.
    registry: Option<HttpProxy>,
    pub faults: Option<Arc<Faults>>,
    topics: Vec<String>,
    fixture: Option<PathBuf>,
    pub fixtures_dir: Option<PathBuf>,
    snapshots: Mutex<Snapshots>,
    advances: Mutex<ClockAdvances>,
    /// `None` for a node of the program without test controls.
    resets: Option<Arc<ResetMemory>>,
    /// Held while nodes are started or stopped, or the clock advances. It says whether the cluster has stopped for
    /// good.
    changing: tokio::sync::Mutex<bool>,
    ending: watch::Sender<Ending>,
    /// The directory of the data, if that is not kept.
    scratch: Option<Scratch>,
}

impl Nodes {
    /// Sets up the nodes, and formats log dirs that are not formatted yet.
    pub async fn prepare(builder: Builder) -> Result<Nodes, Error> {
        builder
            .topics
            .iter()
            .try_for_each(|topic| parse_topic(topic).map(drop))?;
        let has_faults = !builder.controls.is_empty() || builder.chaos.is_some();
        let page = bind(&builder.page, "the web UI")?.map(HttpProxy::open).transpose()?;
        let Layout {
            members,
            links,
            scratch,
        } = Layout::of(&builder, has_faults || builder.fixture.is_some())?;
        layout::check_keys(&builder, &members)?;
        let registry = builder.schema_registry.filter(|_| links.is_some());
        let registry = bind(registry.as_slice(), "the schema registry")?
            .map(HttpProxy::open)
            .transpose()?;
        let nodes = Nodes {
            members,
            links,
            page,
            registry,
            faults: has_faults.then(|| Arc::new(Faults::new(builder.chaos))),
            topics: builder.topics,
            fixture: builder.fixture,
            fixtures_dir: builder.fixtures_dir,
            snapshots: Mutex::default(),
            advances: Mutex::default(),
            resets: (has_faults || builder.binary.node.is_none()).then(Arc::default),
            changing: tokio::sync::Mutex::new(false),
            ending: watch::Sender::default(),
            scratch,
        };
        if let Some(fixture) = &nodes.fixture {
            nodes.load_first(fixture).await?;
        } else if nodes.links.is_some() {
            layout::format(&nodes.members).await?;
        }
        Ok(nodes)
    }

    /// The first start. Returns the lines of the first node.
    pub async fn start(&self) -> Result<Vec<String>, Error> {
        let _changing = self.change().await?;
        let lines = self.start_all(&self.topics).await?;
        if let Some(fixture) = &self.fixture {
            self.check_topics(fixture).await?;
            self.settle().await;
            self.remove_members().await;
        }
        Ok(lines)
    }

    async fn start_all(&self, topics: &[String]) -> Result<Vec<String>, Error> {
        let mut starting = Tasks::new();
        for (place, member) in self.members.iter().enumerate() {
            let listening = member.start(self.start_options(topics))?;
            // All nodes are awaited at the same time, because no broker serves before the controllers do.
            starting.spawn(async move { (place, listening.await) });
        }
        let mut lines = Vec::new();
        while let Some(Ok((place, listening))) = starting.join_next().await {
            let listening = listening?;
            if place == 0 {
                lines = listening.lines;
            }
        }
        // A controller on its own may have to wait for the other voters, which are started only after it has announced
        // itself.
        for member in self
            .members
            .iter()
            .filter(|member| member.config().roles.broker || self.links.is_some())
        {
            member.until_serving().await?;
        }
        // A broker learns a moment later that the others serve, and would not name them to a client until then.
        if self.links.is_some() {
            let ids = self.broker_ids();
            let knows_all = |image: &Image| {
                ids.iter()
                    .all(|id| image.broker(*id).is_some_and(|known| !known.fenced))
            };
            self.until_all("the brokers to know each other", knows_all).await?;
        }
        Ok(lines)
    }

    fn start_options<'a>(&'a self, topics: &'a [String]) -> Start<'a> {
        Start {
            topics,
            brokers: self.brokers().len(),
            advances: self.advances.lock().clone(),
            resets: self.resets.clone(),
            faults: self.faults.clone(),
            page: self.page.clone(),
            registry: self.registry.clone(),
            ending: self.ending.clone(),
        }
    }

    /// Does something to a node. A restart has only begun when this returns: a broker may wait for a dead controller,
    /// which must be restarted meanwhile.
    pub async fn act(&self, id: NodeId, action: NodeAction) -> Result<(), Error> {
        let member = self.member(id)?;
        let _changing = self.change().await?;
        if member.state() == NodeState::Dead
            && matches!(action, NodeAction::Kill | NodeAction::Pause | NodeAction::Resume)
        {
            return Err(Error::Conflict(format!("{} is not running", member.name)));
        }
        let links =
            || (self.links.as_ref()).ok_or_else(|| Error::Conflict("A single-node cluster cannot be isolated".into()));
        self.update_proxies(Some(id));
        let acting = async {
            match action {
                NodeAction::Kill => member.kill().await,
                NodeAction::Pause => member.pause().await,
                NodeAction::Resume => member.resume(),
                NodeAction::Isolate => links()?.isolate(id),
                NodeAction::Heal => links()?.heal(id),
                NodeAction::Restart => {
                    stop(std::slice::from_ref(member), STOP_TIMEOUT).await;
                    drop(member.start(self.start_options(&[]))?);
                }
            }
            Ok(())
        };
        let done = acting.await;
        self.update_proxies(None);
        done
    }

    /// Waits until a restarted node serves, or other brokers have taken over from a killed one.
    pub async fn finish(&self, id: NodeId, action: NodeAction) -> Result<(), Error> {
        let late = |_| {
            Error::Timeout(format!(
                "Node {id} is still starting. It needs a majority of the controllers"
            ))
        };
        match action {
            NodeAction::Restart => timeout(TIMEOUT, self.until_serving(id)).await.map_err(late)?,
            NodeAction::Kill if self.active_controller().await.is_some() => {
                let is_out = |image: &Image| image.broker(id).is_none_or(|broker| broker.fenced);
                // The kill has worked even if the controller has lost its majority, and so cannot react.
                let _ = timeout(STOP_TIMEOUT, self.until_all("new leaders", is_out)).await;
                Ok(())
            }
            _ => Ok(()),
        }
    }

    pub async fn until_serving(&self, id: NodeId) -> Result<(), Error> {
        self.member(id)?.until_serving().await
    }

    pub async fn ended(&self) -> Result<(), Error> {
        let _ = self.ending.subscribe().wait_for(Option::is_some).await;
        self.failure().map_or(Ok(()), Err)
    }

    pub fn failure(&self) -> Option<Error> {
        let (id, result) = self.ending.borrow().clone()?;
        result.err().map(Error::of_node(id))
    }

    /// Stops the nodes for good. A single node takes as long as it needs, because it may be one in production.
    pub async fn stop(&self) -> Result<(), Error> {
        *self.changing.lock().await = true;
        if let [only] = &self.members[..] {
            return only.stop_without_timeout().await;
        }
        self.stop_all(LAST_STOP_TIMEOUT).await;
        Ok(())
    }

    /// Like `stop`, but also waits for all threads. Data that is not kept needs no clean stop.
    pub async fn end(&self) {
        *self.changing.lock().await = true;
        if self.scratch.is_none() {
            self.stop_all(STOP_TIMEOUT).await;
        }
        self.kill_and_wait().await;
    }

    /// Stops the brokers first, because they tell the controller that they leave.
    async fn stop_all(&self, timeout: Duration) {
        self.heal_all();
        let (brokers, controllers) = self.members.split_at(self.brokers().len());
        controllers.iter().for_each(Member::resume);
        stop(brokers, timeout).await;
        stop(controllers, timeout).await;
    }

    pub fn kill_all(&self) {
        self.members.iter().for_each(Member::begin_kill);
    }

    async fn kill_and_wait(&self) {
        self.kill_all();
        for member in &self.members {
            member.kill().await;
        }
        self.heal_all();
    }

    fn heal_all(&self) {
        if let Some(links) = &self.links {
            self.members.iter().for_each(|member| links.heal(member.id));
        }
    }

    async fn change(&self) -> Result<impl Sized, Error> {
        let has_stopped = self.changing.lock().await;
        if *has_stopped {
            return Err(Error::Conflict("The cluster has stopped".into()));
        }
        Ok(has_stopped)
    }

    /// Keeps the proxies away from nodes that are paused or isolated, and from the one that is about to change.
    fn update_proxies(&self, changing: Option<NodeId>) {
        let unfit = self
            .statuses()
            .into_iter()
            .filter(|node| node.state == NodeState::Paused || node.is_isolated);
        let avoided = BTreeSet::from_iter(unfit.map(|node| node.id).chain(changing));
        self.page
            .iter()
            .chain(&self.registry)
            .for_each(|proxy| proxy.avoid(avoided.clone()));
    }

    pub fn statuses(&self) -> Vec<NodeStatus> {
        self.members
            .iter()
            .map(|member| member.status(self.is_isolated(member.id)))
            .collect()
    }

    pub fn bootstrap_servers(&self) -> String {
        Vec::from_iter(self.statuses().into_iter().filter_map(|node| node.address)).join(",")
    }

    /// The names by which HTTP clients may call any of the nodes.
    pub fn http_hosts(&self) -> Vec<String> {
        self.members
            .iter()
            .flat_map(|member| member.config().http_hosts())
            .collect()
    }

    /// Whether a listener makes clients log in.
    pub fn has_logins(&self) -> bool {
        let mut configs = self.members.iter().map(Member::config);
        configs.any(|config| {
            config
                .broker_listeners()
                .any(|endpoint| config.requires_login(endpoint))
        })
    }

    pub fn web_ui_address(&self) -> Option<SocketAddr> {
        self.page.as_ref().map(|page| page.address)
    }

    pub fn registry_url(&self) -> Option<String> {
        match &self.registry {
            Some(proxy) => Some(format!("http://{}", proxy.address)),
            None => self.members.first()?.registry_url.get().cloned(),
        }
    }

    pub fn broker_ids(&self) -> Vec<NodeId> {
        self.brokers().iter().map(|broker| broker.id).collect()
    }

    fn brokers(&self) -> &[Member] {
        &self.members[..self.members.partition_point(|member| member.config().roles.broker)]
    }

    fn is_isolated(&self, id: NodeId) -> bool {
        self.links.as_ref().is_some_and(|links| links.is_isolated(id))
    }

    fn member(&self, id: NodeId) -> Result<&Member, Error> {
        self.members.iter().find(|member| member.id == id).ok_or_else(|| {
            let known = match self.members.split_at(self.brokers().len()) {
                ([], [only]) | ([only], []) => format!("the only one is {}", only.id),
                (brokers, [only]) => format!("brokers are {}, the controller is {}", id_range(brokers), only.id),
                (brokers, others) => format!(
                    "brokers are {}, controllers are {}",
                    id_range(brokers),
                    id_range(others)
                ),
            };
            Error::NotFound(format!("There is no node {id}: {known}"))
        })
    }
}

/// Describes the consecutive ids of these nodes, as in "1 to 3".
fn id_range(members: &[Member]) -> String {
    let id = |member: Option<&Member>| member.map_or(0, |member| member.id);
    format!("{} to {}", id(members.first()), id(members.last()))
}

/// Asks the nodes to stop cleanly, and kills those that still run when the time is over.
async fn stop(members: &[Member], timeout: Duration) {
    members.iter().for_each(Member::ask_to_stop);
    let until = Instant::now() + timeout;
    for member in members {
        member.kill_at(until).await;
    }
}

/// Listens on the first of these addresses that is free. `None` if there are no addresses.
pub fn bind(addresses: &[SocketAddr], purpose: &str) -> Result<Option<TcpListener>, Error> {
    let options = SocketOptions {
        backlog: 1024,
        send_buffer: None,
        receive_buffer: None,
    };
    let mut result = Ok(None);
    for address in addresses {
        result = system::bind(*address, options)
            .map(Some)
            .map_err(Error::io(format!("cannot open a port for {purpose} at {address}")));
        if result.is_ok() {
            break;
        }
    }
    result
}
