//! The log of this process: where it is written, and its levels, which can be changed while the process runs
//! (BROKER_LOGGER configs).
//!
//! Levels are kept by Rust module. Kafka's tools name Java loggers instead, so `LOGGERS` maps the best known of those
//! to the modules that do the same work here.

mod lines;

use crate::logging::lines::Lines;
use ottla_config::loggers::{Loggers, ROOT};
use ottla_system::locks::Mutex;
use std::collections::BTreeMap;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{Registry, reload};

/// Default level. The log is silent unless something is wrong.
const DEFAULT_LEVEL: LevelFilter = LevelFilter::WARN;
/// The module that logs denied requests has its own level, as in Kafka's default configuration.
const AUDIT: (&str, LevelFilter) = ("session::access", LevelFilter::INFO);
/// The names of this program's crates begin with this, and so do its modules in the log.
const PROGRAM: &str = "ottla";

/// The log of this process, with its current levels.
pub struct Logging {
    /// Replaces the filter of the running log.
    handle: reload::Handle<Targets, Registry>,
    /// Levels that were set, by module.
    set: Mutex<BTreeMap<String, LevelFilter>>,
}

impl Logging {
    /// Starts the log. Called once. `root` is the level of all modules without a level of their own.
    pub fn start(root: Option<LevelFilter>) -> Logging {
        let (logging, filter) = Logging::new(root);
        // A second start, as in tests, keeps the first log.
        let _ = tracing_subscriber::registry().with(filter).with(Lines).try_init();
        logging
    }

    /// Levels without a log, for a node inside of another program.
    pub fn detached() -> Logging {
        Logging::new(None).0
    }

    fn new(root: Option<LevelFilter>) -> (Logging, reload::Layer<Targets, Registry>) {
        let set = [(ROOT, root.unwrap_or(DEFAULT_LEVEL)), AUDIT].map(|(module, level)| (module.to_owned(), level));
        let set = BTreeMap::from(set);
        let (filter, handle) = reload::Layer::new(targets(&set));
        let set = Mutex::new(set);
        (Logging { handle, set }, filter)
    }

    /// Changes the levels, and applies them to the running log.
    fn change(&self, change: impl FnOnce(&mut BTreeMap<String, LevelFilter>)) {
        let mut set = self.set.lock();
        change(&mut set);
        // This can fail only if the log no longer exists.
        let _ = self.handle.reload(targets(&set));
    }
}

/// Translates the levels by module into a filter for log messages.
fn targets(set: &BTreeMap<String, LevelFilter>) -> Targets {
    let modules = set.iter().filter(|(name, _)| *name != ROOT);
    let target = |module: &str| match module {
        ALL => PROGRAM.to_owned(),
        _ if module.starts_with(DECISIONS) => format!("{PROGRAM}_decisions::{module}"),
        _ => format!("{PROGRAM}_node::{module}"),
    };
    let modules = modules.flat_map(|(module, level)| {
        let others = if module == API { BESIDE_API } else { &[] };
        let all = others.iter().copied().chain([module.as_str()]);
        all.map(move |module| (module, level))
    });
    Targets::new()
        .with_default(level_of(set, ROOT))
        .with_targets(modules.map(|(module, level)| (target(module), *level)))
}

/// The level of a module. If it has none, it is the level of the nearest module above it.
fn level_of(set: &BTreeMap<String, LevelFilter>, module: &str) -> LevelFilter {
    if let Some(level) = set.get(module) {
        return *level;
    }
    match module.rsplit_once("::") {
        _ if module == ROOT => DEFAULT_LEVEL,
        _ if module == ALL => level_of(set, ROOT),
        Some((above, _)) => level_of(set, above),
        None => level_of(set, ALL),
    }
}

/// Parses Kafka's name of a level. FATAL counts as an error.
fn level(name: &str) -> LevelFilter {
    match name {
        "TRACE" => LevelFilter::TRACE,
        "DEBUG" => LevelFilter::DEBUG,
        "INFO" => LevelFilter::INFO,
        "WARN" => LevelFilter::WARN,
        _ => LevelFilter::ERROR,
    }
}

/// The only module here that belongs to the crate `ottla_decisions` instead of this one.
const DECISIONS: &str = "group";

/// The module that handles requests.
const API: &str = "api";
/// Modules that also work on requests. They have no loggers of their own, and use the level of `API`.
const BESIDE_API: &[&str] = &["api_common", "services", "session"];

/// Stands for all modules of this program.
const ALL: &str = "";

/// Names of loggers, and the module whose level each one sets: the modules of this program that write to the log, and
/// Kafka's loggers for the same work.
const LOGGERS: &[(&str, &str)] = &[
    ("api", API),
    ("broker", "broker"),
    ("group", "group"),
    ("net", "net"),
    ("replication", "replication"),
    ("quorum", "quorum"),
    ("coordinator", "coordinator"),
    ("background", "background"),
    ("fetcher", "fetcher"),
    ("kafka", ALL),
    ("org.apache.kafka", ALL),
    ("kafka.authorizer.logger", AUDIT.0),
    ("kafka.cluster.Partition", "replication::partition"),
    ("kafka.log.LogCleaner", "background::log_cleaner"),
    ("kafka.log.LogManager", "background::log_maintenance"),
    ("kafka.network.ConnectionQuotas", "net::connection_limits"),
    ("kafka.network.Processor", "net::connection"),
    ("kafka.network.SocketServer", "net"),
    ("kafka.server.BrokerServer", "broker"),
    ("kafka.server.ReplicaManager", "replication"),
    ("org.apache.kafka.controller.QuorumController", "quorum"),
    (
        "org.apache.kafka.coordinator.common.runtime.CoordinatorRuntime",
        "coordinator",
    ),
    ("org.apache.kafka.coordinator.group.GroupCoordinatorService", "group"),
    ("org.apache.kafka.image.loader.MetadataLoader", "quorum::observer"),
    ("org.apache.kafka.raft.KafkaRaftClient", "quorum::replica"),
    (
        "org.apache.kafka.server.AssignmentsManager",
        "background::dir_assignments",
    ),
    (
        "org.apache.kafka.server.BrokerLifecycleManager",
        "background::lifecycle",
    ),
    (
        "org.apache.kafka.server.NodeToControllerRequestThread",
        "quorum::remote_controller",
    ),
    (
        "org.apache.kafka.storage.internals.log.LogCleaner",
        "background::log_cleaner",
    ),
];

/// The module whose level a logger name sets. A name that is not in `LOGGERS` is taken as a module name.
fn module(logger: &str) -> &str {
    let found = LOGGERS.iter().find(|(name, _)| *name == logger);
    found.map_or(logger, |(_, module)| module)
}

impl Loggers for Logging {
    fn levels(&self) -> BTreeMap<String, String> {
        let set = self.set.lock();
        let shown = |module: &str| level_of(&set, module).to_string().to_uppercase();
        let loggers = LOGGERS.iter().chain([&(ROOT, ROOT)]);
        loggers
            .map(|(name, module)| ((*name).to_owned(), shown(module)))
            .collect()
    }

    fn set(&self, logger: &str, wanted: &str) {
        self.change(|set| {
            set.insert(module(logger).to_owned(), level(wanted));
        });
    }

    /// The module inherits its level again. Only the log of denied requests returns to a default of its own.
    fn unset(&self, logger: &str) {
        self.change(|set| match module(logger) {
            module if module == AUDIT.0 => drop(set.insert(module.to_owned(), AUDIT.1)),
            module => drop(set.remove(module)),
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::Path;

    #[test]
    fn each_kafka_logger_name_maps_to_an_existing_module() {
        let crates = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        for (logger, module) in LOGGERS {
            let home = if *module == DECISIONS { "decisions" } else { "node" };
            let path = crates.join(home).join("src").join(module.replace("::", "/"));
            assert!(
                path.is_dir() || path.with_extension("rs").is_file(),
                "{logger}: {module}"
            );
        }
    }

    #[test]
    fn a_kafka_logger_name_sets_the_log_level_of_the_matching_module() {
        let logging = Logging::start(None);
        let shown = |name: &str| logging.levels().remove(name).unwrap_or_default();
        logging.set("kafka.server.ReplicaManager", "DEBUG");
        assert_eq!(
            [shown("replication"), shown("kafka.cluster.Partition")],
            ["DEBUG", "DEBUG"]
        );
        assert_eq!([shown("kafka"), shown("net"), shown("root")], ["WARN"; 3]);
        logging.set("org.apache.kafka", "INFO");
        assert_eq!([shown("kafka"), shown("net"), shown("group")], ["INFO"; 3]);
        assert_eq!([shown("replication"), shown("root")], ["DEBUG", "WARN"]);
        logging.unset("replication");
        assert_eq!(shown("kafka.server.ReplicaManager"), "INFO");
    }
}
