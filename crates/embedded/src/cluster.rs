//! A running cluster, as tests see it.

use crate::builder::{BinaryOptions, Builder};
use crate::error::Error;
use crate::mode::{Async, Blocking, Mode, Runner};
use crate::nodes::{NodeAction, NodeStatus};
use crate::supervisor::Supervisor;
use ottla_system::NodeThreads;
use ottla_types::NodeId;
use std::future::pending;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

/// One or more brokers that run in this process. Dropping the cluster stops them, and waits for their threads.
///
/// The brokers print nothing, handle no signals, and never exit the process.
///
/// A method that returns `M::Output<'_, T>` blocks and returns `Result<T, Error>`. In an [`AsyncCluster`], the same
/// method returns a future instead.
///
/// # Examples
///
/// ```
/// # use ottla_embedded as ottla;
/// let cluster = ottla::Cluster::builder().brokers(3).topic("orders:6").start()?;
/// println!("bootstrap.servers={}", cluster.bootstrap_servers());
/// cluster.kill(2)?;
/// # Ok::<(), ottla::Error>(())
/// ```
pub struct Cluster<M: Mode = Blocking> {
    supervisor: Arc<Supervisor>,
    threads: NodeThreads,
    mode: PhantomData<M>,
}

/// A [`Cluster`] for async tests. It has the same methods, but they return futures, so the test's other tasks keep
/// running while it waits. Only dropping the cluster blocks, until the brokers have stopped.
///
/// # Examples
///
/// ```
/// # use ottla_embedded as ottla;
/// async fn lose_a_response() -> Result<(), ottla::Error> {
///     let cluster = ottla::Cluster::builder().topic("orders").test_controls().start_async().await?;
///     let rule = cluster.inject(ottla::Fault::disconnect_after().api("Produce")).await?;
///     // Start the application here.
///     rule.wait(1).await?;
///     cluster.clear().await
/// }
/// ```
pub type AsyncCluster = Cluster<Async>;

impl Builder {
    /// Starts the cluster on its own threads, and returns when clients can connect.
    ///
    /// # Errors
    ///
    /// Fails if an option or a setting is invalid, or if a node cannot start, for example because its port is in use.
    pub fn start(self) -> Result<Cluster, Error> {
        let threads = supervisor_threads()?;
        let supervisor = Blocking::run(&threads, Supervisor::prepare(self, BinaryOptions::default()), Ok)?;
        let cluster = Cluster::<Blocking>::new(supervisor, threads);
        cluster.start_nodes()?;
        Ok(cluster)
    }

    /// Like [`start`](Builder::start), but returns a cluster whose methods are async.
    pub async fn start_async(self) -> Result<AsyncCluster, Error> {
        let threads = supervisor_threads()?;
        let supervisor = Async::run(&threads, Supervisor::prepare(self, BinaryOptions::default()), Ok).await?;
        let cluster = AsyncCluster::new(supervisor, threads);
        cluster.start_nodes().await?;
        Ok(cluster)
    }
}

fn supervisor_threads() -> Result<NodeThreads, Error> {
    NodeThreads::start(1, pending()).map_err(Error::io("cannot start threads"))
}

impl Cluster {
    /// Starts one broker on a free port, with its data in memory.
    pub fn start() -> Result<Cluster, Error> {
        Cluster::builder().start()
    }

    /// Returns a builder, for more brokers, topics, settings, the test controls, or an [`AsyncCluster`].
    pub fn builder() -> Builder {
        Builder::default()
    }
}

impl<M: Mode> Cluster<M> {
    fn new(supervisor: Supervisor, threads: NodeThreads) -> Self {
        Cluster {
            supervisor: Arc::new(supervisor),
            threads,
            mode: PhantomData,
        }
    }

    fn start_nodes(&self) -> M::Output<'_, ()> {
        self.run(async |supervisor| supervisor.start().await.map(drop))
    }

    /// Returns the value for `bootstrap.servers`, such as `127.0.0.1:40123`. Restarts and resets do not change it.
    pub fn bootstrap_servers(&self) -> String {
        self.supervisor.bootstrap_servers()
    }

    /// Returns the value for `schema.registry.url`, if [`Builder::schema_registry`] was called.
    pub fn schema_registry_url(&self) -> Option<String> {
        self.supervisor.schema_registry_url()
    }

    /// Returns the address of the web UI, such as `http://127.0.0.1:40125`, if [`Builder::web_ui`] was called.
    pub fn web_ui_url(&self) -> Option<String> {
        self.supervisor.web_ui_url()
    }

    /// Returns the address of the test controls' HTTP API, such as `http://127.0.0.1:40124/v1`, if
    /// [`Builder::test_controls`] was called.
    pub fn controls_url(&self) -> Option<String> {
        self.supervisor.controls_url()
    }

    /// Returns the brokers and then the controllers, with their states.
    pub fn nodes(&self) -> Vec<NodeStatus> {
        self.supervisor.nodes()
    }

    /// Returns the reason why a node last stopped by itself, for example because its disk failed.
    pub fn failure(&self) -> Option<Error> {
        self.supervisor.nodes.failure()
    }

    /// Returns a report of the faults that chaos has injected so far, or `None` if chaos is off.
    pub fn chaos_report(&self) -> Option<String> {
        self.supervisor.chaos_report()
    }

    /// Crashes a node, and waits until other brokers have taken over. The node keeps its data.
    pub fn kill(&self, node: NodeId) -> M::Output<'_, ()> {
        self.act(node, NodeAction::Kill)
    }

    /// Starts a node again, and waits until it serves clients. If it is still running, it is shut down cleanly first.
    pub fn restart(&self, node: NodeId) -> M::Output<'_, ()> {
        self.act(node, NodeAction::Restart)
    }

    /// Freezes a node. Its connections stay open, but it does not respond.
    pub fn pause(&self, node: NodeId) -> M::Output<'_, ()> {
        self.act(node, NodeAction::Pause)
    }

    /// Lets a paused node continue.
    pub fn resume(&self, node: NodeId) -> M::Output<'_, ()> {
        self.act(node, NodeAction::Resume)
    }

    /// Blocks all traffic between a node and the other nodes. Clients can still reach it.
    pub fn isolate(&self, node: NodeId) -> M::Output<'_, ()> {
        self.act(node, NodeAction::Isolate)
    }

    /// Reconnects an isolated node, and delivers the traffic that was blocked.
    pub fn heal(&self, node: NodeId) -> M::Output<'_, ()> {
        self.act(node, NodeAction::Heal)
    }

    fn act(&self, node: NodeId, action: NodeAction) -> M::Output<'_, ()> {
        self.run(move |supervisor| async move {
            supervisor.act(node, action).await?;
            supervisor.nodes.finish(node, action).await
        })
    }

    /// Empties all topics and removes all fault rules, while clients keep running. Use this between tests.
    pub fn clear(&self) -> M::Output<'_, ()> {
        self.run(async |supervisor| supervisor.nodes.clear().await)
    }

    /// Deletes all data and rules, and restarts all nodes on the same ports. Create new clients afterwards.
    pub fn reset(&self) -> M::Output<'_, ()> {
        self.run(async |supervisor| supervisor.nodes.reset().await)
    }

    /// Makes records, offsets and open transactions older, and waits until retention, compaction and expiry have run.
    pub fn advance_clock(&self, by: Duration) -> M::Output<'_, ()> {
        let by_ms = i64::try_from(by.as_millis()).unwrap_or(i64::MAX);
        self.run(move |supervisor| async move { supervisor.nodes.advance_clock(by_ms, false).await })
    }

    /// Makes any call of the test controls' HTTP API, and returns the JSON response. The common calls have their own
    /// methods.
    pub fn control(&self, method: &str, path: &str, json: &str) -> M::Output<'_, String> {
        self.call(method, path, json, Ok)
    }

    /// Calls the test controls, and passes the JSON response to `finish`.
    pub(crate) fn call<'a, T: 'a>(
        &'a self,
        method: &str,
        path: &str,
        json: &str,
        finish: impl FnOnce(String) -> Result<T, Error> + Send + 'a,
    ) -> M::Output<'a, T> {
        let [method, path, json] = [method, path, json].map(str::to_owned);
        let supervisor = self.supervisor.clone();
        let task = async move { supervisor.control(&method, &path, &json).await };
        M::run(&self.threads, task, finish)
    }

    fn run<F>(&self, task: impl FnOnce(Arc<Supervisor>) -> F) -> M::Output<'_, ()>
    where
        F: Future<Output = Result<(), Error>> + Send + 'static,
    {
        M::run(&self.threads, task(self.supervisor.clone()), Ok)
    }
}

impl<M: Mode> Drop for Cluster<M> {
    fn drop(&mut self) {
        let supervisor = self.supervisor.clone();
        self.threads.block_on(async move { supervisor.nodes.end().await });
        self.threads.join();
    }
}

impl<M: Mode> std::fmt::Debug for Cluster<M> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(self.nodes()).finish()
    }
}
