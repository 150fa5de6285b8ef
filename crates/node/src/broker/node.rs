//! A node on threads of its own. It prints nothing, handles no signals and never ends the process.

use crate::broker::startup_lines::StartupLines;
use crate::broker::{InitialTopics, Interceptor, Listening, NodeAccess, NodeError, serve};
use crate::logging::Logging;
use crate::reset_memory::ResetMemory;
use crate::services::Services;
use ottla_client::hosting::RegistryFactory;
use ottla_client::hosting::page::PageFactory;
use ottla_config::BrokerConfig;
use ottla_disk::storage::limits::{OpenFiles, max_open_files};
use ottla_system as system;
use ottla_system::{Instant, NodeThreads};
use ottla_tier::store::Store;
use ottla_types::clock::ClockAdvances;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::sleep;

/// Threads that a node starts besides its workers, including some that wait for disks.
const OTHER_THREADS: usize = 8;
/// Pause before a port or a log dir that is in use is tried again.
const BUSY_PAUSE: Duration = Duration::from_millis(5);

/// All that a node is started with.
#[derive(Clone)]
pub struct NodeOptions {
    pub config: BrokerConfig,
    pub logging: Arc<Logging>,
    pub open_files: OpenFiles,
    pub workers: usize,
    /// The program whose start-up lines `Listening` has, besides Ottla's own.
    pub startup_lines: StartupLines,
    /// Gets a line for the user if the node formats its log dirs.
    pub print_line: fn(String),
    /// Ports to use instead of 0, by the name of the listener. That of the web page is `HTTP`.
    pub ports: BTreeMap<String, u16>,
    /// How long the start waits for a port or a log dir that is in use. If the process starts other programs, each of
    /// them keeps those of the node's previous run for a moment.
    pub busy_timeout: Duration,
    pub topics: InitialTopics,
    pub advances: ClockAdvances,
    pub resets: Option<Arc<ResetMemory>>,
    pub interceptor: Option<Arc<dyn Interceptor>>,
    /// Takes the place of the configured remote storage.
    pub store: Option<Arc<dyn Store>>,
    /// Without it, the HTTP listener serves only metrics and probes.
    pub page: Option<PageFactory>,
    /// `None` in a build without the schema registry.
    pub registry: Option<RegistryFactory>,
    /// Whether the node starts without its registry if the port is in use, perhaps by another registry.
    pub is_registry_optional: bool,
}

impl NodeOptions {
    /// For a node that has the process to itself.
    pub fn new(config: BrokerConfig, logging: Arc<Logging>) -> NodeOptions {
        NodeOptions {
            logging,
            open_files: OpenFiles::share(max_open_files()),
            workers: default_workers(&config),
            startup_lines: StartupLines::Ottla,
            print_line: drop,
            ports: BTreeMap::new(),
            busy_timeout: Duration::ZERO,
            topics: InitialTopics::default(),
            advances: ClockAdvances::default(),
            resets: None,
            interceptor: None,
            store: None,
            page: None,
            registry: None,
            is_registry_optional: false,
            config,
        }
    }
}

/// A node that is only a controller handles one command after the other, and waking a second thread costs more than it
/// helps. A broker has more threads than cores, because they may wait for a socket or for a page of a file.
fn default_workers(config: &BrokerConfig) -> usize {
    if config.roles.broker {
        (2 * system::cores()).max(4)
    } else {
        1
    }
}

/// How far a node has come.
#[derive(Default)]
pub struct Progress {
    pub(super) listening: Option<Listening>,
    /// Set once the node serves. It is weak, so that a node that has ended releases its log dirs.
    pub(super) services: Option<Weak<Services>>,
    result: Option<Result<(), Arc<NodeError>>>,
}

/// A node that is starting, serves, or has ended. Dropping it kills it. Its methods can be awaited on any runtime.
pub struct Node {
    pub threads: NodeThreads,
    progress: watch::Receiver<Progress>,
    stop: Arc<Notify>,
}

impl Node {
    /// Begins the start, and returns at once.
    pub fn spawn(options: NodeOptions) -> Result<Node, NodeError> {
        let (workers, fsync) = (options.workers, system::Fsync::for_data(options.config.is_temporary));
        system::check_threads(workers + OTHER_THREADS).map_err(|error| NodeError::System(error.to_string()))?;
        let (report, progress) = watch::channel(Progress::default());
        let stop = Arc::new(Notify::new());
        let stopping = stop.clone();
        let main = async move {
            let deadline = Instant::now() + options.busy_timeout;
            let result = loop {
                // Boxed, because this future is large, and `main` is moved several times.
                match Box::pin(serve(options.clone(), &report, stopping.notified())).await {
                    Err(error) if error.is_busy() && Instant::now() < deadline => sleep(BUSY_PAUSE).await,
                    result => break result,
                }
            };
            report.send_modify(|progress| progress.result = Some(result.map_err(Arc::new)));
        };
        let threads = fsync.during(|| NodeThreads::start(workers, main));
        let threads = threads.map_err(|error| NodeError::System(format!("cannot start threads: {error}")))?;
        Ok(Node {
            threads,
            progress,
            stop,
        })
    }

    /// Resolves when clients can connect. A controller listens before it has found the other voters.
    pub async fn listening(&self) -> Result<Listening, Arc<NodeError>> {
        self.until(|progress| progress.listening.clone().map(Ok)).await
    }

    /// Resolves when the start is complete.
    pub async fn serving(&self) -> Result<(), Arc<NodeError>> {
        self.until(|progress| progress.services.as_ref().map(|_| Ok(()))).await
    }

    /// Resolves when the node has stopped cleanly or has failed. Threads that wait for a disk may still exist.
    pub async fn result(&self) -> Result<(), Arc<NodeError>> {
        self.until(|progress| progress.result.clone()).await
    }

    /// Begins a clean stop.
    pub fn ask_to_stop(&self) {
        self.stop.notify_one();
    }

    /// Runs a task inside the node. `None` unless the node serves until the task is done.
    pub async fn run<F>(&self, task: impl FnOnce(NodeAccess) -> F + Send + 'static) -> Option<F::Output>
    where
        F: Future<Output: Send + 'static> + Send,
    {
        let services = self.progress.borrow().services.clone()?;
        let task = async move { Some(task(NodeAccess(services.upgrade()?)).await) };
        self.threads.run(task).await?
    }

    async fn until<T>(
        &self,
        found: impl Fn(&Progress) -> Option<Result<T, Arc<NodeError>>>,
    ) -> Result<T, Arc<NodeError>> {
        let mut progress = self.progress.clone();
        let waiting = async {
            let _ = progress.wait_for(|progress| found(progress).is_some()).await;
        };
        tokio::select! {
            biased;
            reason = self.threads.failure() => return Err(NodeError::Failed(reason).into()),
            () = waiting => {}
        }
        let progress = self.progress.borrow();
        let failure = progress.result.clone().and_then(Result::err);
        found(&progress).unwrap_or_else(|| Err(failure.unwrap_or(NodeError::Failed("it was stopped".into()).into())))
    }
}
