//! Builds a node from all its parts, starts it, and stops it in reverse order. This is the only file that knows every
//! module.
//!
//! A node starts in this order:
//!
//! 1. It binds its sockets and locks its log dirs, so that a port or folder in use ends the start early.
//!    If the log dirs are empty, `forming.rs` may first ask the controllers for their cluster.
//! 2. It opens the metadata log, finds or elects the leader of the quorum, and reads the log to its end.
//! 3. A controller begins to serve its listeners. If it is not the only voter, it has done so before step 2.
//! 4. A broker registers, opens its logs, begins to listen, and waits until the controller has unfenced it.
//! 5. It creates the topics that it was asked for, and serves the listeners for clients.
//!
//! `Node` runs all this on threads of its own. `NodeAccess` and `Interceptor` are for test controls.

mod access;
mod background_tasks;
mod certificates;
mod changes;
mod clearing;
mod cluster;
mod error;
mod folders;
mod forming;
mod initial_topics;
mod interception;
mod listeners;
mod metadata_publisher;
mod monitoring_listener;
mod node;
mod ready_lines;
mod registration;
mod registry_listener;
mod remote_storage;
mod sockets;
mod stalled_disks;
pub mod startup_lines;

pub use crate::session::answer::Answer;
pub use access::{ClockAdvance, NodeAccess};
pub use error::NodeError;
pub use initial_topics::InitialTopics;
pub use interception::{Intercepted, Interceptor};
pub use node::{Node, NodeOptions, Progress};
pub use ready_lines::Listening;

use crate::api;
use crate::background::dir_assignments;
use crate::background::lifecycle::{Lifecycle, NotRegistered, Timing};
use crate::broker::folders::Folders;
use crate::broker::listeners::ListenerTask;
use crate::broker::metadata_publisher::MetadataPublisher;
use crate::broker::monitoring_listener::HttpListener;
use crate::broker::ready_lines::Announcement;
use crate::broker::registration::{register_controller, registration, stay_registered};
use crate::broker::registry_listener::RegistrySockets;
use crate::broker::sockets::Bound;
use crate::broker_pool::BrokerPool;
use crate::coordinator::groups::GroupCoordinators;
use crate::coordinator::hanging::OpenTransactions;
use crate::coordinator::shares::ShareCoordinators;
use crate::coordinator::transactions::TransactionCoordinators;
use crate::fetcher::Fetchers;
use crate::logging::audit::AuditLog;
use crate::quorum::observer::Observer;
use crate::quorum::replica::{Quorum, QuorumHandle};
use crate::replication::replica_manager::ReplicaManager;
use crate::replication::session::Sessions;
use crate::replication::tier::Tier;
use crate::services::{ClientSecurity, ControllerAccess, Coordination, Metadata, Partitions, Process, Services};
use crate::session::logins::Logins;
use crate::session::memory::RequestMemory;
use crate::session::request_log::RequestLog;
use crate::session::request_times::RequestTimes;
use crate::session::throttle::Usage;
use crate::session::users;
use crate::session::users::UserSources;
use crate::telemetry::ClientMetrics;
use ottla_client::peers::security::ConnectionSecurity;
use ottla_config::broker::LOG_LEVEL;
use ottla_config::{BrokerConfig, ConfigError, LiveConfig};
use ottla_decisions::auth::authorizer::Authorizer;
use ottla_decisions::metadata::Image;
use ottla_messages::broker_registration_request::BrokerRegistrationRequest;
use ottla_security::{dynamic_configs, tls};
use ottla_system as system;
use ottla_system::{Instant, JoinHandle, SystemClock, Tasks, critical_task};
use ottla_tls::Security;
use ottla_types::Uuid;
use ottla_types::clock::{SharedClock, milliseconds};
use ottla_types::protocol::features::Features;
use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;
use tokio::sync::{Notify, Semaphore, oneshot, watch};
use tokio::time::timeout_at;
use tracing::{error, info, warn};

/// Closing a log mostly waits for flushes, and a disk completes many of those at once.
const CLOSING_THREADS_PER_DIR: usize = 32;

/// A fetch session that was not used for this long may be evicted to make room for a new one, as in Kafka.
const STALE_SESSION_MS: i64 = 120_000;
/// How long a stopping broker waits for the controller to complete the controlled shutdown.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);
/// Additional time for each replica of the broker, because each takes a record that all brokers must apply first.
const SHUTDOWN_TIMEOUT_PER_REPLICA: Duration = Duration::from_micros(250);

/// Runs a node on the caller's runtime until it is told to `stop`, which may come at any time.
pub async fn serve(
    options: NodeOptions,
    progress: &watch::Sender<Progress>,
    stop: impl Future<Output = ()>,
) -> Result<(), NodeError> {
    let mut stop = pin!(stop);
    let node = tokio::select! {
        node = RunningNode::start(options, progress) => node?,
        () = &mut stop => return Ok(()),
    };
    progress.send_modify(|progress| progress.services = Some(Arc::downgrade(&node.services)));
    tokio::select! {
        () = stop => {}
        () = node.cut_off() => {}
        failure = failed(&node.quorum) => return Err(failure),
    }
    let id = node.services.metadata.node_id;
    info!(node = id, "Node is shutting down");
    node.stop().await;
    info!(node = id, "Node has stopped");
    Ok(())
}

/// Checks the credentials that this node uses to log in to controllers and other brokers. This runs on a blocking
/// thread, so that the node can be stopped while it waits for an identity provider or a KDC.
async fn check_logins(config: &BrokerConfig) -> Result<(), NodeError> {
    if config.roles.controller {
        return Ok(());
    }
    let securities = [
        ConnectionSecurity::to_controllers(config),
        ConnectionSecurity::to_brokers(config),
    ];
    let checked = system::spawn_blocking(move || securities.iter().try_for_each(ConnectionSecurity::check));
    let checked = checked.await.map_err(|error| NodeError::System(error.to_string()))?;
    checked.map_err(NodeError::Security)
}

/// The parts of a node that serves.
struct RunningNode {
    listening: ListenerTask,
    /// The HTTP listener for monitoring, if one is configured.
    http_listener: Option<HttpListener>,
    /// Serves the schema registry, if one is configured.
    registry: Tasks<()>,
    /// Reads changed certificates until it is dropped.
    _certificates: Tasks<()>,
    /// `None` if the node is only a controller.
    broker: Option<Broker>,
    publisher: MetadataPublisher,
    /// Keeps the controller registered. `None` if the node is only a broker.
    registering: Option<JoinHandle<()>>,
    fetchers: Arc<Fetchers>,
    quorum: Quorum,
    services: Arc<Services>,
    /// Keeps a separate `metadata.log.dir` locked.
    _folders: Folders,
}

/// The parts of a node that only a broker needs.
struct Broker {
    lifecycle: Arc<Lifecycle>,
    /// Set to true to end the background tasks in `background_tasks`.
    stop_background: watch::Sender<bool>,
    background: background_tasks::BackgroundTasks,
    /// Notified if a failed log dir could not be reported to the controller in time. The node then stops.
    cut_off: Arc<Notify>,
    groups: Arc<GroupCoordinators>,
    transactions: Arc<TransactionCoordinators>,
    shares: Arc<ShareCoordinators>,
}

/// As in Kafka, a new cluster stores `min.insync.replicas` as a dynamic config. An operator who later raises it in the
/// file would otherwise rely on a guarantee that does not hold.
fn warn_if_min_isr_is_overridden(file: &BrokerConfig, effective: &BrokerConfig) {
    let (wanted, stored) = (file.min_insync_replicas(), effective.min_insync_replicas());
    if wanted > stored {
        tracing::warn!(
            "min.insync.replicas={wanted} in this node's configuration has no effect, because the cluster has stored \
             the value {stored}. To change it, run `ottla configs alter --broker-defaults --add-config \
             min.insync.replicas={wanted}`."
        );
    }
}

impl RunningNode {
    /// Resolves when the node serves its clients. The module comment lists the steps.
    async fn start(options: NodeOptions, progress: &watch::Sender<Progress>) -> Result<RunningNode, NodeError> {
        let process = process(&options)?;
        let tier = remote_storage::open(&options, &process.clock).map_err(NodeError::RemoteStorage)?;
        let registry = RegistrySockets::bind(&options)?;
        let config = options.config;
        let open_files = options.open_files;
        let startup_lines = options.startup_lines;
        let clock = process.clock.clone();
        let announce = |what: &Announcement| {
            progress.send_modify(|progress| progress.listening = Some(what.listening(clock.now())))
        };
        let authorizer = Authorizer::wanted(config.given()).map_err(|error| NodeError::Security(error.into()))?;
        let lacks_keys = lacks_keys(&config)?;
        check_logins(&config).await?;
        let sockets = sockets::bind(&config, &options.ports)?;
        let watchers = monitoring_listener::bind(&config, &options.ports, options.page)?;
        let http = watchers.as_ref().map(|socket| socket.address);
        forming::format_if_empty(&config, &sockets, &process, options.print_line).await?;
        let folders = Folders::open(&config, open_files, clock.now(), options.print_line)?;
        folders.dirs.set_advances(&clock.advances());
        let (opened, quorum) = start_quorum(config, folders, sockets, &process).await?;
        let (config, folders) = (opened.config, opened.folders);
        let timing = timing(&config);
        let live = dynamic_configs::live_config(&config)?;
        let services = Arc::new(services(live, authorizer, process, &folders, quorum.handle(), tier));
        let (of_controller, of_broker): (Vec<_>, Vec<_>) =
            opened.sockets.into_iter().partition(|bound| bound.controller);
        let as_controller = Announcement::new(&config, &of_controller, http, None, startup_lines);
        let hosted = registry.host(&services);
        let (unopened, logs_failed) = oneshot::channel();
        let joining = async {
            let listen = ListenerTask::start(of_controller, &services, open_files.connections);
            let follow = follow_metadata(&services, timing.register_until, lacks_keys, unopened);
            let (listening, (mut publisher, fetchers)) =
                join_quorum(&services, listen, follow, || announce(&as_controller)).await?;
            let config = services.metadata.config();
            let sockets = sockets::follow(of_broker, &config);
            let announcement = Announcement::new(&config, &sockets, http, registry.url(), startup_lines);
            let request = || registration(&config, &services, &folders, &sockets);
            let request = config.roles.broker.then(request);
            let watch = |http| HttpListener::start(http, &services, listening.connections(), &sockets, hosted.clone());
            let http_listener = watchers.map(watch);
            let loading = request.map(|request| Broker::load(request, timing, &services, &mut publisher, &fetchers));
            let (broker, sockets) = Broker::start_after(loading, sockets, &services, &fetchers).await?;
            options.topics.create(&services).await?;
            listening.serve_clients(sockets).await;
            http_listener.iter().for_each(|listener| listener.set_open(true));
            if config.roles.broker {
                announce(&announcement);
            }
            Ok((listening, http_listener, broker, publisher, fetchers))
        };
        let (listening, http_listener, broker, publisher, fetchers) =
            unless_logs_fail(joining, &quorum, logs_failed).await?;
        warn_if_min_isr_is_overridden(&config, &services.metadata.config());
        let stay_registered = || critical_task::spawn("registering the controller", stay_registered(services.clone()));
        Ok(RunningNode {
            _certificates: certificates::spawn(&services),
            listening,
            http_listener,
            registry: registry.serve(hosted),
            broker,
            publisher,
            registering: config.roles.controller.then(stay_registered),
            fetchers,
            quorum,
            services,
            _folders: folders,
        })
    }

    /// Resolves if this broker has to stop because it could not report a failed log dir to any controller in time.
    async fn cut_off(&self) {
        match &self.broker {
            Some(broker) => broker.cut_off.notified().await,
            None => std::future::pending().await,
        }
    }

    /// Leaves the cluster, closes the listeners, flushes all logs and writes the clean shutdown file.
    async fn stop(mut self) {
        let config = self.services.metadata.config();
        self.http_listener.iter().for_each(|listener| listener.set_open(false));
        let replicas = u32::try_from(self.services.partitions.replicas.count()).unwrap_or(u32::MAX);
        let timeout = SHUTDOWN_TIMEOUT + SHUTDOWN_TIMEOUT_PER_REPLICA * replicas;
        let handover = config.controlled_shutdown_enable().then_some(timeout);
        let stopped = match self.broker {
            Some(broker) => Some(broker.stop(handover, &self.listening).await),
            None => None,
        };
        self.registry.shutdown().await;
        self.registering.iter().for_each(JoinHandle::abort);
        self.quorum.leave().await;
        self.listening.stop().await;
        if let Some(http_listener) = self.http_listener {
            http_listener.stop().await;
        }
        // Metadata changes and replication end before the logs are closed, so that nothing writes to them any more.
        self.publisher.stop().await;
        self.fetchers.stop().await;
        // The other logs are closed even if this fails.
        if let Err(failure) = self.quorum.stop().await {
            error!("the metadata log could not be closed: {failure}");
        }
        let Some((epoch, while_serving)) = stopped else { return };
        drop(while_serving);
        let replica_manager = self.services.partitions.replica_manager.clone();
        let now = self.services.process.clock.now();
        let closed = system::spawn_blocking(move || {
            // A large request may still be running on its own thread.
            replica_manager.replicas.drop_plans();
            replica_manager
                .dirs
                .close_clean(epoch, config.recovery_threads(1).max(CLOSING_THREADS_PER_DIR), now)
        });
        for failed in closed.await.unwrap_or_default() {
            error!(
                "log directory {} could not be closed: {}",
                failed.dir.path().display(),
                failed.reason
            );
        }
    }
}

impl Broker {
    /// Registers the broker with the controller at once, and resolves when the logs are open.
    async fn load(
        request: BrokerRegistrationRequest,
        timing: Timing,
        services: &Arc<Services>,
        publisher: &mut MetadataPublisher,
        fetchers: &Arc<Fetchers>,
    ) -> Result<(Lifecycle, OpenTransactions), NodeError> {
        let config = services.metadata.config();
        let lifecycle = Lifecycle::start(
            request.clone(),
            timing,
            services.controller.channel.clone(),
            services.metadata.published.clone(),
        );
        let lifecycle = lifecycle.await.map_err(|refused| refusal(refused, &config, services))?;
        publisher.hosts(lifecycle.broker_epoch()).await?;
        // Open transactions are noted now, before clients can connect and begin new ones.
        let hanging = background_tasks::hanging(services).find();
        join(&lifecycle, &request.log_dirs, services, fetchers).await;
        Ok((lifecycle, hanging))
    }

    /// Lets the sockets listen once the logs are loaded, and resolves when the broker is unfenced. `loading` is `None`
    /// if the node is only a controller.
    async fn start_after(
        loading: Option<impl Future<Output = Result<(Lifecycle, OpenTransactions), NodeError>>>,
        sockets: Vec<Bound>,
        services: &Arc<Services>,
        fetchers: &Arc<Fetchers>,
    ) -> Result<(Option<Broker>, Vec<Bound>), NodeError> {
        let Some(loading) = loading else {
            return Ok((None, sockets));
        };
        let (lifecycle, hanging) = loading.await?;
        let sockets = sockets.into_iter().map(Bound::listen).collect::<Result<_, _>>()?;
        let (lifecycle, config) = (Arc::new(lifecycle), services.metadata.config());
        // Wait until this broker itself sees that it is unfenced, so that clients find it in the metadata as soon as
        // they can connect.
        let serves = |image: &Image| image.broker(config.node_id).filter(|broker| !broker.fenced).map(drop);
        if !lifecycle.ready().await || services.metadata.published.wait_until(serves).await.is_none() {
            return Err(NodeError::Registration(
                "the controller stopped before this broker was ready".into(),
            ));
        }
        let (stop_background, ending) = watch::channel(false);
        let cut_off = Arc::new(Notify::new());
        let background = background_tasks::start(services, fetchers, &lifecycle, ending, cut_off.clone(), hanging);
        let broker = Broker {
            lifecycle,
            stop_background,
            background,
            cut_off,
            groups: services.coordinators.groups.clone(),
            transactions: services.coordinators.transactions.clone(),
            shares: services.coordinators.shares.clone(),
        };
        Ok((Some(broker), sockets))
    }

    /// Stops the broker. With a time limit in `handover`, a controlled shutdown first moves its leaderships to other
    /// brokers. Returns the broker epoch for the clean shutdown file, and the tasks that must run on until the
    /// listeners are closed.
    async fn stop(mut self, handover: Option<Duration>, listening: &ListenerTask) -> (i64, Tasks<()>) {
        self.stop_background.send_replace(true);
        while self.background.reporting.join_next().await.is_some() {}
        let epoch = self.lifecycle.broker_epoch();
        if let Some(lifecycle) = Arc::into_inner(self.lifecycle) {
            if let Some(timeout) = handover {
                lifecycle.shut_down(timeout).await
            } else {
                lifecycle.stop_heartbeats().await
            }
        }
        // Before any wait for a disk, because this broker may not learn that others lead now, and would go on
        // acknowledging records.
        listening.close_clients().await;
        // Only now, because a disk that hangs must not keep the partitions of other disks here.
        while self.background.working.join_next().await.is_some() {}
        // The coordinators write to logs, so they stop before the logs are closed.
        self.groups.stop();
        self.transactions.stop();
        self.shares.stop();
        (epoch, self.background.while_serving)
    }
}

/// Warns about features that the cluster has finalized at a level that this broker does not support.
fn name_unserved_features(services: &Services, image: &Image) {
    let finalized = image.features().map(|(name, level)| (name.as_str(), level));
    if let Some(line) = services.metadata.features.not_served(finalized) {
        warn!("{line}");
    }
}

/// Reports failed and cordoned log dirs to the controller, and starts to replicate from other brokers. `log_dirs` are
/// the ids that were registered.
async fn join(lifecycle: &Lifecycle, log_dirs: &[Uuid], services: &Services, fetchers: &Fetchers) {
    // The next heartbeat reports them. The broker stays fenced until the controller has handled that.
    let failed = registration::failed_since(log_dirs, services);
    if !failed.is_empty() {
        drop(lifecycle.directories_failed(&failed));
    }
    lifecycle.directories_cordoned(services.partitions.replica_manager.dirs.cordoned_ids());
    fetchers.begin(lifecycle.shared_epoch());
    dir_assignments::report_before_leading(
        &services.partitions.replica_manager,
        &lifecycle.shared_epoch(),
        &*services.controller.channel,
    )
    .await;
}

/// Why this broker cannot join, and what to do about it.
fn refusal(refused: NotRegistered, config: &BrokerConfig, services: &Services) -> NodeError {
    let image = services.metadata.image();
    let finalized = image.features().map(|(name, level)| (name.as_str(), level));
    let advice = match (refused, config.quorum_addresses().first()) {
        (NotRegistered::Unsupported, Some(controller)) => {
            let controller = format!("{}:{}", controller.host, controller.port);
            services.metadata.features.advice_for_joining(finalized, &controller)
        }
        _ => None,
    };
    NodeError::Registration(advice.unwrap_or_else(|| refused.to_string()))
}

/// Makes those checks of a start that need neither a port nor a log dir. It reads key stores, and asks identity
/// providers for their keys.
pub fn check_security(config: &BrokerConfig) -> Result<(), NodeError> {
    Authorizer::wanted(config.given()).map_err(|error| NodeError::Security(error.into()))?;
    for endpoint in config.listeners.iter().filter(|endpoint| endpoint.protocol.uses_sasl()) {
        users::check(config, &endpoint.listener).map_err(NodeError::Security)?;
    }
    if config.http_listener().is_some() {
        monitoring_listener::check_client_listener(config)?;
    }
    read_stores(config)
}

/// Whether a key store or trust store that the configuration file names cannot be read.
///
/// Dynamic configs may have replaced it since the file was written. So this is an error only if the node cannot read
/// the metadata log first: because it has never been in a cluster, or because it needs the store to connect to its
/// controller.
fn lacks_keys(config: &BrokerConfig) -> Result<bool, NodeError> {
    let Err(failure) = read_stores(config) else {
        return Ok(false);
    };
    let leads_to_log =
        config.roles.controller || !matches!(tls::access_to_controllers(config).security(), Security::Unread);
    if !leads_to_log || !folders::has_joined_cluster(config) {
        return Err(failure);
    }
    warn!("{failure}");
    Ok(true)
}

/// Reads all key stores and trust stores once, and returns the first error.
fn read_stores(config: &BrokerConfig) -> Result<(), NodeError> {
    let printable = |reason: String| config.printable_reason("ssl.", reason);
    let refused =
        tls::read_stores(config, false).map_err(|error| ConfigError::Invalid(printable(error.to_string())))?;
    refused
        .into_iter()
        .next()
        .map_or(Ok(()), |reason| Err(NodeError::Security(printable(reason).into())))
}

/// The heartbeat interval and the deadline for registering. The time until the deadline runs from this call.
fn timing(config: &BrokerConfig) -> Timing {
    Timing {
        heartbeat_interval: milliseconds(config.broker_heartbeat_interval_ms().max(1)),
        register_until: Instant::now() + milliseconds(config.initial_broker_registration_timeout_ms()),
    }
}

/// Runs a part of the start, which might wait forever if the metadata log fails or the other logs cannot be opened.
async fn unless_logs_fail<T>(
    starting: impl Future<Output = Result<T, NodeError>>,
    quorum: &Quorum,
    logs_failed: oneshot::Receiver<NodeError>,
) -> Result<T, NodeError> {
    tokio::select! {
        biased;
        Ok(failure) = logs_failed => Err(failure),
        started = starting => started,
        failure = failed(quorum) => Err(failure),
    }
}

/// Resolves when the metadata log has failed. The process cannot continue without it.
async fn failed(quorum: &Quorum) -> NodeError {
    NodeError::MetadataLog(quorum.handle().failed().await.to_string())
}

/// Reads the metadata log to its end, and from then on applies its changes to this node. A broker gives up at `until`.
async fn follow_metadata(
    services: &Arc<Services>,
    until: Instant,
    lacks_keys: bool,
    unopened: oneshot::Sender<NodeError>,
) -> Result<(MetadataPublisher, Arc<Fetchers>), NodeError> {
    let config = services.metadata.config();
    let quorum = &services.controller.quorum;
    let mut observer = Observer::new(services.metadata.log.clone());
    let catching_up = async {
        // The sender cannot be dropped, because the quorum's handle keeps it.
        let _ = quorum.leader().wait_for(Option::is_some).await;
        observer.catch_up().await
    };
    let image = if config.roles.broker {
        let caught_up = timeout_at(until, catching_up).await;
        caught_up.map_err(|_| NodeError::Registration(NotRegistered::TooLate.to_string()))?
    } else {
        catching_up.await
    };
    let image = image
        .ok_or_else(|| NodeError::MetadataLog("the metadata log was closed before this node had read it".into()))?;
    if config.roles.broker {
        name_unserved_features(services, &image);
    }
    let fetchers = fetchers(services);
    let publisher = MetadataPublisher::start(observer, services.clone(), fetchers.clone(), image.clone(), unopened);
    services.metadata.published.wait_for(image.offset).await;
    if lacks_keys {
        // The dynamic configs are applied by now, so the stores have to be readable.
        read_stores(&services.metadata.config())?;
    }
    // The controller registers before clients are served, so that they find it in the metadata.
    if config.roles.controller {
        register_controller(services, &config).await;
    }
    Ok((publisher, fetchers))
}

/// Opens the controller's listeners (`listen`) and loads the metadata (`follow`), in the order that the quorum needs.
/// Both happen before the broker starts, because other brokers need the controller even if this broker's logs take long
/// to open.
async fn join_quorum<T>(
    services: &Services,
    listen: impl Future<Output = ListenerTask>,
    follow: impl Future<Output = Result<T, NodeError>>,
    announce: impl Fn(),
) -> Result<(ListenerTask, T), NodeError> {
    let roles = services.metadata.config().roles;
    let announce = || {
        if !roles.broker {
            announce();
        }
    };
    if roles.controller && !services.controller.quorum.is_only_voter() {
        // The election needs the listeners. Like Kafka's, a controller counts as started before it, so that a script
        // can start the next one.
        let listening = listen.await;
        announce();
        Ok((listening, follow.await?))
    } else {
        let following = follow.await?;
        let listening = listen.await;
        announce();
        Ok((listening, following))
    }
}

fn process(options: &NodeOptions) -> Result<Process, NodeError> {
    for logger in options.logging.set_all(options.config.log_level().unwrap_or_default()) {
        warn!("The level of {logger} in {LOG_LEVEL} has no effect, because there is no such logger");
    }
    let clock: SharedClock =
        SystemClock::start().map_err(|error| NodeError::System(format!("cannot start the clock thread: {error}")))?;
    clock.set_advances(options.advances.clone());
    Ok(Process {
        clock,
        fresh_id: || Uuid::from_random(random()),
        loggers: options.logging.clone(),
        audit_log: AuditLog::open(&options.config).map_err(NodeError::System)?,
        warnings: Default::default(),
        request_times: options.config.http_listener().map(|_| RequestTimes::new(api::name_of)),
        client_metrics: ClientMetrics::new(&options.config),
        connections: Default::default(),
        request_memory: RequestMemory::new(options.config.queued_max_requests() as usize),
        unread: Default::default(),
        large_push: Semaphore::new(1),
        resets: options.resets.clone(),
        interception: options.interceptor.clone().map(interception::with),
    })
}

/// Creates the services that request handlers use.
fn services(
    live: LiveConfig,
    authorizer: Option<Authorizer>,
    process: Process,
    folders: &Folders,
    quorum: QuorumHandle,
    tier: Option<Tier>,
) -> Services {
    let config = &*live.current().clone();
    let clock = process.clock.clone();
    let replica_manager = Arc::new(ReplicaManager::new(config.node_id, folders.dirs.clone(), clock.clone()));
    if let Some(tier) = tier {
        replica_manager.brokers.tier.get_or_init(|| Arc::new(tier));
    }
    if let Some(resets) = &process.resets {
        replica_manager.brokers.resets.get_or_init(|| resets.clone());
    }
    let metadata = Arc::new(Metadata {
        node_id: config.node_id,
        cluster_id: folders.cluster_id.clone(),
        features: Features::new(config.unstable_feature_versions()),
        log: Arc::new(quorum.clone()),
        published: Arc::default(),
        live: watch::Sender::new(Arc::new(live)),
        unclean_elections: AtomicU64::new(0),
        membership_times: Default::default(),
    });
    let controller = ControllerAccess::new(quorum, metadata.clone());
    let brokers = Arc::new(BrokerPool::new(
        config.node_id,
        metadata.published.clone(),
        metadata.config_source(),
    ));
    let channel = controller.channel.clone();
    let mut coordinators = Coordination::new(&metadata, &replica_manager.replicas, channel, &brokers, &clock);
    coordinators.resets = process.resets.clone();
    let security = ClientSecurity {
        authorizer: authorizer.map(Arc::new),
        users: UserSources::new(metadata.live.subscribe(), metadata.published.clone(), clock.clone()),
        logins: Logins::default(),
        reading_stores: Default::default(),
        usage: Arc::new(Usage::new(config, metadata.published.clone(), clock.clone())),
    };
    let slots = usize::try_from(config.max_fetch_sessions()).unwrap_or(0);
    let partitions = Partitions {
        replicas: replica_manager.replicas.clone(),
        replica_manager,
        sessions: Sessions::new(slots, STALE_SESSION_MS),
        session_seed: AtomicU64::new(u64::from_be_bytes(random())),
        clock,
        limits: Default::default(),
    };
    Services {
        request_log: Arc::new(RequestLog::new(
            config,
            process.audit_log.clone(),
            metadata.published.clone(),
            api::name_of,
        )),
        process,
        controller,
        metadata,
        partitions,
        coordinators,
        brokers,
        security,
    }
}

fn fetchers(services: &Services) -> Arc<Fetchers> {
    Fetchers::new(
        &services.partitions.replica_manager,
        services.process.clock.clone(),
        services.metadata.config_source(),
    )
}

/// What a node has opened before it knows the state of its cluster.
struct Opened {
    config: BrokerConfig,
    folders: Folders,
    sockets: Vec<Bound>,
}

/// Opens the metadata log. Reading it may take long, so this runs on a blocking thread and the node can be stopped
/// meanwhile.
async fn start_quorum(
    config: BrokerConfig,
    folders: Folders,
    sockets: Vec<Bound>,
    process: &Process,
) -> Result<(Opened, Quorum), NodeError> {
    let clock = process.clock.clone();
    let min_producer_id = process.resets.as_ref().map_or(0, |resets| resets.min_producer_id());
    let audit_log = process.audit_log.clone();
    let starting = system::spawn_blocking(move || {
        let identity = cluster::identity(&config, &folders, &sockets, min_producer_id);
        let quorum = cluster::join(&config, &folders, identity, &clock, audit_log)?;
        let opened = Opened {
            config,
            folders,
            sockets,
        };
        Ok((opened, quorum))
    });
    starting
        .await
        .map_err(|error| NodeError::MetadataLog(format!("the metadata log: {error}")))?
}

/// Random bytes for ids and nonces. This panics if the system has none, because ids could repeat.
fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    system::fill_random(&mut bytes).expect("this machine gives random bytes");
    bytes
}

/// Makes a path absolute, so that it does not depend on the working directory. DescribeLogDirs reports such paths.
fn absolute(path: &str) -> std::path::PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| Path::new(path).to_path_buf())
}
