//! The log of this process: where it is written, and its levels, which can be changed while the process runs
//! (BROKER_LOGGER configs).
//!
//! Levels are kept by the targets that the lines show, which are mostly Rust modules. Kafka's tools name Java loggers
//! instead, so `LOGGERS` maps the best known of those to the targets that do the same work here.

pub mod audit;
mod lines;

use crate::logging::lines::{Lines, without_crate};
use arc_swap::ArcSwap;
use ottla_config::loggers::{self, Loggers, ROOT};
use std::collections::BTreeMap;
use std::sync::Arc;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

/// The target of administrative changes.
pub const ADMIN: &str = "ottla::admin";
/// The target of changes of brokers, leaders and ISRs.
pub const STATE: &str = "ottla::state";
/// The name of the statement that logs how partitions return to normal.
pub(crate) const RECOVERY: &str = "recovery";
/// The target of rebalances.
pub const GROUPS: &str = "ottla::group";
/// The target of transactions that time out, and of fenced producers.
pub const TRANSACTIONS: &str = "ottla::transaction";
/// The target of the request log.
pub const REQUESTS: &str = "ottla::requests";
const AUTHORIZER: &str = "ottla::session::access";
/// All targets of this program begin with this.
const PROGRAM: &str = "ottla";

/// As in Kafka's default configuration, the loggers that write a line for each request do not follow the root logger.
const DEFAULT_TARGETS: [&str; 3] = [ROOT, AUTHORIZER, REQUESTS];
const DEFAULT_LEVEL: LevelFilter = LevelFilter::INFO;

const API: &[&str] = &["ottla::api", "ottla::api_common", "ottla::services", "ottla::session"];
const CONTROLLER: &[&str] = &["ottla::quorum", ADMIN, STATE];
const LOG_CLEANER: &[&str] = &["ottla::background::log_cleaner"];

/// Names of loggers, and the targets whose level each one sets. A logger shows the level of its first target.
#[rustfmt::skip]
const LOGGERS: &[(&str, &[&str])] = &[
    ("admin", &[ADMIN]),
    ("api", API),
    ("background", &["ottla::background"]),
    ("broker", &["ottla::broker"]),
    ("coordinator", &["ottla::coordinator"]),
    ("fetcher", &["ottla::fetcher"]),
    ("group", &[GROUPS]),
    ("log", &["ottla::log"]),
    ("net", &["ottla::net"]),
    ("quorum", &["ottla::quorum"]),
    ("replication", &["ottla::replication"]),
    ("requests", &[REQUESTS]),
    ("state", &[STATE]),
    ("transaction", &[TRANSACTIONS]),
    ("kafka", &[PROGRAM]),
    ("kafka.authorizer.logger", &[AUTHORIZER]),
    ("kafka.cluster.Partition", &["ottla::replication::partition"]),
    ("kafka.cluster.Replica", &["ottla::replication::leader"]),
    ("kafka.controller", CONTROLLER),
    ("kafka.coordinator.transaction.TransactionCoordinator", &[TRANSACTIONS]),
    ("kafka.log.LogCleaner", LOG_CLEANER),
    ("kafka.log.LogManager", &["ottla::log", "ottla::background::log_maintenance"]),
    ("kafka.network.ConnectionQuotas", &["ottla::net::connection_limits"]),
    ("kafka.network.Processor", &["ottla::net::connection"]),
    ("kafka.network.RequestChannel$", &[REQUESTS]),
    ("kafka.network.SocketServer", &["ottla::net"]),
    ("kafka.request.logger", &[REQUESTS]),
    ("kafka.server.BrokerServer", &["ottla::broker"]),
    ("kafka.server.ControllerServer", &["ottla::quorum"]),
    ("kafka.server.KafkaApis", API),
    ("kafka.server.KafkaRequestHandler", API),
    ("kafka.server.ReplicaFetcherThread", &["ottla::fetcher"]),
    ("kafka.server.ReplicaManager", &["ottla::replication"]),
    ("org.apache.kafka", &[PROGRAM]),
    ("org.apache.kafka.controller", CONTROLLER),
    ("org.apache.kafka.controller.QuorumController", CONTROLLER),
    ("org.apache.kafka.coordinator.common.runtime.CoordinatorRuntime", &["ottla::coordinator"]),
    ("org.apache.kafka.coordinator.group", &[GROUPS]),
    ("org.apache.kafka.coordinator.group.GroupCoordinatorService", &[GROUPS]),
    ("org.apache.kafka.coordinator.group.GroupMetadataManager", &[GROUPS]),
    ("org.apache.kafka.image.loader.MetadataLoader", &["ottla::quorum::observer"]),
    ("org.apache.kafka.raft.KafkaRaftClient", &["ottla::quorum::replica", "ottla::quorum::raft_writer"]),
    ("org.apache.kafka.server.AssignmentsManager", &["ottla::background::dir_assignments"]),
    ("org.apache.kafka.server.BrokerLifecycleManager", &["ottla::background::lifecycle"]),
    ("org.apache.kafka.server.NodeToControllerRequestThread", &["ottla::quorum::remote_controller"]),
    ("org.apache.kafka.server.quota.ClientQuotaManager$ThrottledChannelReaper", &["ottla::session::throttle"]),
    ("org.apache.kafka.storage.internals.log.LogCleaner", LOG_CLEANER),
    ("state.change.logger", &[STATE]),
    (ROOT, &[ROOT]),
];

/// The log of this process, with its current levels.
pub struct Logging(Arc<ArcSwap<Levels>>);

/// The levels that were set, by target.
#[derive(Clone)]
struct Levels(BTreeMap<String, LevelFilter>);

impl Logging {
    /// Starts the log, with the levels in `RUST_LOG`. Called once.
    pub fn start() -> Logging {
        let logging = Logging::detached();
        // The variable may be meant for another program, so names that mean nothing here are no mistake.
        logging.set_all(&std::env::var("RUST_LOG").unwrap_or_default());
        // A second start, as in tests, keeps the first log.
        let _ = tracing_subscriber::registry().with(Lines(logging.0.clone())).try_init();
        logging
    }

    /// Levels without a log, for a node inside of another program.
    pub fn detached() -> Logging {
        let levels = DEFAULT_TARGETS.map(|target| (target.to_owned(), DEFAULT_LEVEL));
        Logging(Arc::new(ArcSwap::from_pointee(Levels(levels.into()))))
    }

    /// Sets the levels in a list like `WARN,state.change.logger=DEBUG`. Returns the names of unknown loggers.
    pub fn set_all<'a>(&self, list: &'a str) -> Vec<&'a str> {
        let mut unknown = Vec::new();
        for (logger, level) in loggers::levels_in(list) {
            self.set(logger, level);
            unknown.extend(targets(logger).is_empty().then_some(logger));
        }
        unknown
    }

    /// Without a level, the logger inherits one again, or returns to its default.
    fn change(&self, logger: &str, level: Option<LevelFilter>) {
        self.0.rcu(|levels| {
            let mut levels = Levels::clone(levels);
            for target in targets(logger) {
                match level.or(DEFAULT_TARGETS.contains(&&*target).then_some(DEFAULT_LEVEL)) {
                    Some(level) => levels.0.insert(target, level),
                    None => levels.0.remove(&target),
                };
            }
            levels
        });
        tracing::callsite::rebuild_interest_cache();
    }
}

impl Levels {
    /// The level of a target. If it has none, it is the level of the nearest module above it.
    fn of(&self, target: &str) -> LevelFilter {
        let upwards = std::iter::successors(Some(target), |target| Some(target.rsplit_once("::")?.0));
        let level = upwards.chain([ROOT]).find_map(|target| self.0.get(target));
        level.copied().unwrap_or(DEFAULT_LEVEL)
    }
}

/// The targets whose level a name sets. It is a logger, a target, or a module with its crate, as usual in `RUST_LOG`.
fn targets(logger: &str) -> Vec<String> {
    match LOGGERS.iter().find(|(name, _)| *name == logger) {
        Some((_, targets)) => targets.iter().map(|target| (*target).to_owned()).collect(),
        None if logger == PROGRAM || logger == "ottla_node" => vec![PROGRAM.to_owned()],
        None if logger.starts_with(PROGRAM) && logger.contains("::") => vec![without_crate(logger)],
        None => Vec::new(),
    }
}

impl Loggers for Logging {
    fn levels(&self) -> BTreeMap<String, String> {
        let levels = self.0.load();
        let shown = |targets: &[&str]| levels.of(targets[0]).to_string().to_uppercase();
        let loggers = LOGGERS.iter();
        loggers
            .map(|(name, targets)| ((*name).to_owned(), shown(targets)))
            .collect()
    }

    fn set(&self, logger: &str, level: &str) {
        let level = if level.eq_ignore_ascii_case("FATAL") {
            "ERROR"
        } else {
            level
        };
        if let Ok(level) = level.parse() {
            self.change(logger, Some(level));
        }
    }

    fn unset(&self, logger: &str) {
        self.change(logger, None);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::Path;

    #[test]
    fn each_kafka_logger_name_maps_to_an_existing_module() {
        let crates = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        let targets = LOGGERS.iter().flat_map(|(_, targets)| *targets);
        for target in targets.filter(|target| ![ROOT, PROGRAM, ADMIN, STATE, REQUESTS].contains(target)) {
            let module = target.trim_start_matches("ottla::").replace("::", "/");
            let paths = ["node", "decisions", "disk"].map(|home| crates.join(home).join("src").join(&module));
            let exists = paths
                .iter()
                .any(|path| path.is_dir() || path.with_extension("rs").is_file());
            assert!(exists, "{target}");
        }
    }

    #[test]
    fn a_list_sets_loggers_targets_and_modules() {
        let logging = Logging::detached();
        let unknown = logging.set_all("debug, ottla::net=off,ottla_crate::log=trace,state.change.logger=FATAL,x=INFO");
        assert_eq!(unknown, ["x"]);
        let levels = ["root", "net", "log", "state", "requests"].map(|name| logging.levels().remove(name).unwrap());
        assert_eq!(levels, ["DEBUG", "OFF", "TRACE", "ERROR", "INFO"]);
    }

    #[test]
    fn a_kafka_logger_name_sets_the_log_level_of_the_matching_module() {
        let logging = Logging::detached();
        logging.set("root", "WARN");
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
