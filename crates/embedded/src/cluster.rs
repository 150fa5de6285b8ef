//! A cluster for callers that block, such as tests.

use crate::builder::Builder;
use crate::error::Error;
use crate::nodes::{NodeAction, NodeStatus};
use crate::supervisor::Supervisor;
use ottla_system::NodeThreads;
use ottla_types::NodeId;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

/// One or more brokers that run in this process. Dropping it stops them, and returns when their threads have ended.
///
/// The methods block, and work with or without an async runtime. The nodes print nothing, handle no signals, and never
/// end the process.
///
/// ```
/// use ottla_embedded::Cluster;
///
/// let cluster = Cluster::builder().brokers(3).topic("orders:6").start()?;
/// println!("bootstrap.servers={}", cluster.bootstrap_servers());
/// cluster.kill(2)?;
/// # Ok::<(), ottla_embedded::Error>(())
/// ```
pub struct Cluster {
    supervisor: Arc<Supervisor>,
    threads: NodeThreads,
}

impl Builder {
    /// Starts the cluster on threads of its own, and returns when clients can connect. It may be called in a task, too.
    pub fn start(self) -> Result<Cluster, Error> {
        let threads = NodeThreads::start(1, pending()).map_err(Error::io("cannot start threads"))?;
        let supervisor = Arc::new(threads.block_on(self.prepare()).ok_or_else(broken)??);
        let cluster = Cluster { supervisor, threads };
        cluster.run(async |supervisor| supervisor.start().await.map(drop))?;
        Ok(cluster)
    }
}

impl Cluster {
    /// Starts one broker on a free port, with its data in memory.
    pub fn start() -> Result<Cluster, Error> {
        Cluster::builder().start()
    }

    /// For more brokers, topics, settings, and the control API.
    pub fn builder() -> Builder {
        Builder::default()
    }

    /// The value for `bootstrap.servers`, such as `127.0.0.1:40123`. It stays the same through restarts and resets.
    pub fn bootstrap_servers(&self) -> String {
        self.supervisor.bootstrap_servers()
    }

    /// The value for `schema.registry.url`, if the registry is turned on.
    pub fn schema_registry_url(&self) -> Option<String> {
        self.supervisor.schema_registry_url()
    }

    /// The address of the control API, such as `http://127.0.0.1:40124/v1`, if it is turned on.
    pub fn controls_url(&self) -> Option<String> {
        self.supervisor.controls_url()
    }

    /// The brokers and then the controllers, with their states.
    pub fn nodes(&self) -> Vec<NodeStatus> {
        self.supervisor.nodes()
    }

    /// Why a node has last ended by itself, for example because its disk has failed.
    pub fn failure(&self) -> Option<Error> {
        self.supervisor.nodes.failure()
    }

    /// Ends a node as a crash does, and returns when other brokers have taken over. Its data stays.
    pub fn kill(&self, node: NodeId) -> Result<(), Error> {
        self.act(node, NodeAction::Kill)
    }

    /// Starts a node again, and returns when it serves. If it runs, it is stopped cleanly first.
    pub fn restart(&self, node: NodeId) -> Result<(), Error> {
        self.act(node, NodeAction::Restart)
    }

    /// Does any of the things that can be done to a node.
    pub fn act(&self, node: NodeId, action: NodeAction) -> Result<(), Error> {
        self.run(move |supervisor| async move {
            supervisor.act(node, action).await?;
            supervisor.nodes.finish(node, action).await
        })
    }

    /// Empties all topics and ends all faults. Clients go on, and so do the offsets. Use this between tests.
    pub fn clear(&self) -> Result<(), Error> {
        self.run(async |supervisor| supervisor.nodes.clear().await)
    }

    /// Deletes all data and rules, and starts all nodes again on the same ports. Use new consumers afterwards.
    pub fn reset(&self) -> Result<(), Error> {
        self.run(async |supervisor| supervisor.nodes.reset().await)
    }

    /// Makes records, offsets and open transactions older, and returns when retention, compaction and expiry have run.
    pub fn advance_clock(&self, by: Duration) -> Result<(), Error> {
        let by_ms = i64::try_from(by.as_millis()).unwrap_or(i64::MAX);
        self.run(move |supervisor| async move { supervisor.nodes.advance_clock(by_ms, false).await })
    }

    /// Makes any call of the control API, and returns the JSON of its answer. The usual calls have methods of their
    /// own.
    pub fn control(&self, method: &str, path: &str, json: &str) -> Result<String, Error> {
        let [method, path, json] = [method, path, json].map(str::to_owned);
        self.run(|supervisor| async move { supervisor.control(&method, &path, &json).await })
    }

    /// A report of the faults that chaos has injected so far. `None` without chaos.
    pub fn chaos_report(&self) -> Option<String> {
        self.supervisor.chaos_report()
    }

    fn run<T: Send + 'static, F>(&self, task: impl FnOnce(Arc<Supervisor>) -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>> + Send + 'static,
    {
        self.threads
            .block_on(task(self.supervisor.clone()))
            .ok_or_else(broken)?
    }
}

fn broken() -> Error {
    Error::Conflict("the task that runs the cluster has panicked".into())
}

impl Drop for Cluster {
    fn drop(&mut self) {
        let supervisor = self.supervisor.clone();
        self.threads.block_on(async move { supervisor.nodes.end().await });
        self.threads.join();
    }
}

impl std::fmt::Debug for Cluster {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(self.nodes()).finish()
    }
}
