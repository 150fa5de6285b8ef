//! Runs a node until it is told to stop. This adds what only a program does: signals, output, the log, and systemd.

use crate::first_steps;
use ottla_config::BrokerConfig;
use ottla_config::loggers::Loggers;
use ottla_disk::storage::limits;
use ottla_embedded::{BinaryOptions, Builder, Cluster, Supervisor};
use ottla_images::ImageLogging;
use ottla_node::broker::NodeOptions;
use ottla_node::broker::startup_lines::StartupLines;
use ottla_node::logging::Logging;
use ottla_system as system;
use ottla_system::{Scratch, announce, standard_error};
use ottla_types::clock::milliseconds;
use std::error::Error;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::time::timeout;

/// Everything needed to start a broker.
pub struct StartOptions {
    pub config: BrokerConfig,
    /// The temporary folder that holds the data with `--memory`. The caller must keep it until the broker has stopped.
    pub scratch: Option<Scratch>,
    /// Start-up lines and log levels of the image that this program stands in for. Outside of images it is the default.
    pub image_logging: ImageLogging,
    pub tests: TestOptions,
}

/// The options for tests, which a node and `ottla cluster` have in common.
#[derive(Default)]
pub struct TestOptions {
    /// The addresses to try for the control API. There are none if it is off.
    pub controls: Vec<SocketAddr>,
    pub chaos: Option<u64>,
    pub topics: Vec<String>,
    pub fixture: Option<PathBuf>,
    pub fixtures_dir: Option<PathBuf>,
    /// See `InitialTopics::brokers`.
    pub brokers_for_topics: usize,
}

/// Runs one node.
pub fn node(options: StartOptions) -> Result<(), Box<dyn Error>> {
    // With `--memory`, `scratch` is the folder that holds the data: keep it until the broker has stopped.
    let StartOptions {
        config,
        scratch: _kept,
        image_logging,
        tests,
    } = options;
    let logging = Logging::start();
    for (logger, level) in &image_logging.levels {
        logging.set(logger, level);
    }
    // The node divides the limit between logs and connections.
    limits::raise_open_files();
    let (id, max_start_ms) = (config.node_id, config.max_startup_time_ms());
    let has_first_steps = first_steps::suit(&config);
    let mut node = NodeOptions::new(config, logging.into());
    (node.startup_lines, node.print_line, node.topics.brokers) =
        (image_logging.startup_lines, announce, tests.brokers_for_topics);
    // In Redpanda's image the registry is on without being asked for.
    node.is_registry_optional = matches!(node.startup_lines, StartupLines::Redpanda);
    let binary = BinaryOptions {
        node: Some(node),
        ..BinaryOptions::default()
    };
    supervise(Cluster::builder(), binary, &tests, async |supervisor| {
        let starting = async {
            notify("STATUS=Starting: opening logs and waiting for a majority of the controllers");
            let lines = supervisor.start().await?;
            lines.iter().for_each(announce);
            supervisor.until_serving(id).await.map(|()| lines)
        };
        let started = timeout(milliseconds(max_start_ms), starting).await;
        let lines =
            started.map_err(|_| format!("startup took longer than server.max.startup.time.ms={max_start_ms}"))??;
        notify("READY=1\nSTATUS=Serving");
        if has_first_steps {
            let page = lines
                .iter()
                .find_map(|line| line.strip_prefix("The web UI is at ")?.split(' ').next());
            first_steps::show(&supervisor.bootstrap_servers(), page);
        }
        Ok(supervisor.ended().await?)
    })
}

/// Prepares the nodes, and runs `serve` until it ends or a signal comes. Then the nodes are stopped.
pub(crate) fn supervise(
    mut builder: Builder,
    binary: BinaryOptions,
    tests: &TestOptions,
    serve: impl AsyncFnOnce(Arc<Supervisor>) -> Result<(), Box<dyn Error>>,
) -> Result<(), Box<dyn Error>> {
    standard_error::log_panics();
    builder = tests
        .topics
        .iter()
        .fold(builder, Builder::topic)
        .test_controls_at(&tests.controls);
    builder = tests.fixture.iter().fold(builder, Builder::fixture);
    builder = tests.fixtures_dir.iter().fold(builder, Builder::fixtures_dir);
    builder = tests.chaos.into_iter().fold(builder, Builder::chaos);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| format!("cannot start a thread: {error}"))?;
    let ended = runtime.block_on(async {
        // Signals are handled from the beginning, because a program that waits for the line "listens" may stop this one
        // right after it.
        let stop = system::asked_to_stop()?;
        let supervisor = Arc::new(Supervisor::prepare(builder, binary).await?);
        // These lines come first, so that a script has read them when it finds that the nodes are ready.
        supervisor
            .controls_url()
            .iter()
            .for_each(|url| announce(format!("The test controls are at {url}")));
        tests
            .chaos
            .iter()
            .for_each(|seed| announce(format!("Chaos is on, with seed {seed}")));
        let served = tokio::select! {
            served = serve(supervisor.clone()) => served,
            () = stop => Ok(()),
        };
        // A node that has failed is not asked to stop, because it may wait for a disk. Its neighbours are.
        let stopped = if served.is_ok() || supervisor.nodes().len() > 1 {
            notify("STOPPING=1\nSTATUS=Stopping: handing over partitions and flushing logs");
            supervisor.stop().await.map_err(Box::from)
        } else {
            Ok(())
        };
        supervisor.chaos_report().iter().for_each(announce);
        served.and(stopped)
    });
    // All data is on disk by now, so the threads that are still blocked need not be awaited.
    runtime.shutdown_background();
    ended
}

/// Reports the node's state to systemd. A failure is only logged, because the node works without it.
fn notify(state: &str) {
    if let Err(error) = system::notify_service_manager(state) {
        let warning = format!("cannot report to the service manager at NOTIFY_SOCKET: {error}");
        standard_error::write_line(&system::log_format::warning(warning));
    }
}
