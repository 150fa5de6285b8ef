//! Turns the options of a builder into the configuration of each node.

use crate::builder::{Builder, MAX_BROKERS, MAX_CONTROLLERS};
use crate::error::Error;
use crate::nodes::client_listeners::{self, ClientListeners, INTER_BROKER};
use crate::nodes::links::{HOST, Links, Proxy};
use crate::nodes::member::Member;
use crate::test_defaults::add_test_defaults;
use ottla_config::broker::{HTTP_CLIENT_LISTENER, HTTP_LISTENER};
use ottla_config::listener::Endpoint;
use ottla_config::{BrokerConfig, Properties, registry};
use ottla_format::{FormatError, Plan, World, folders, format_folders};
use ottla_node::broker::{NodeError, NodeOptions};
use ottla_node::logging::Logging;
use ottla_system::{Fsync, PortReservation, Scratch, Tasks};
use ottla_types::NodeId;
use std::path::Path;
use std::time::Duration;

/// Node id of the first controller.
const CONTROLLER: NodeId = 100;
/// Limits for a node that shares its process with others, whatever the size of the machine.
const MAX_WORKERS: usize = 4;
const SHARE_OF_LOG_FILES: usize = 8;
const BUSY_TIMEOUT: Duration = Duration::from_secs(2);

/// The nodes of a cluster, before their start.
pub struct Layout {
    pub members: Vec<Member>,
    pub links: Option<Links>,
    pub scratch: Option<Scratch>,
}

impl Layout {
    /// `is_controlled`: whether the nodes must run in this process.
    pub fn of(builder: &Builder, is_controlled: bool) -> Result<Layout, Error> {
        if let Some(node) = &builder.binary.node {
            let members = vec![single(node.clone(), is_controlled)?];
            return Ok(Layout {
                members,
                links: None,
                scratch: None,
            });
        }
        let brokers = builder.brokers.unwrap_or(1);
        let controllers = builder.controllers.unwrap_or(1);
        check_size(builder, brokers, controllers)?;
        let (folder, scratch) = match &builder.directory {
            Some(folder) => (folder.clone(), None),
            None => {
                let scratch = Scratch::make().map_err(Error::io("cannot create the data directory"))?;
                scratch.warning().inspect(|warning| tracing::warn!("{warning}"));
                (scratch.path().to_owned(), Some(scratch))
            }
        };
        if brokers == 1 && builder.controllers.is_none() {
            let mut own = properties([("listeners", format!("PLAINTEXT://{HOST}:{}", builder.port_of(0)))]);
            own.extend(builder.first_broker_id.map(|id| ("node.id".into(), id.to_string())));
            own.extend(
                builder
                    .schema_registry
                    .map(|address| (registry::LISTENERS.into(), address.to_string())),
            );
            if !builder.page.is_empty() {
                own.insert(HTTP_LISTENER.into(), format!("{HOST}:0"));
            }
            own.extend(builder.settings.iter().cloned());
            let members = vec![single(options(builder, &folder, own)?, true)?];
            return Ok(Layout {
                members,
                links: None,
                scratch,
            });
        }
        check_controllers(&folder, controllers)?;
        let links = Links::default();
        let mut members = cluster(builder, &folder, &links)?;
        if let Some(program) = builder.binary.program.as_ref().filter(|_| !is_controlled) {
            members
                .iter_mut()
                .for_each(|member| member.program = Some(program.clone()));
        }
        Ok(Layout {
            members,
            links: Some(links),
            scratch,
        })
    }
}

fn check_size(builder: &Builder, brokers: u16, controllers: u16) -> Result<(), Error> {
    let max_first_id = CONTROLLER - NodeId::from(brokers);
    let problem = if !(1..=MAX_BROKERS).contains(&brokers) || !(1..=MAX_CONTROLLERS).contains(&controllers) {
        format!("a cluster has 1 to {MAX_BROKERS} brokers, and 1 to {MAX_CONTROLLERS} controllers")
    } else if builder
        .first_broker_id
        .is_some_and(|id| !(0..=max_first_id).contains(&id))
    {
        format!("the first broker's id must be between 0 and {max_first_id}, because {CONTROLLER} is a controller's id")
    } else if let [first] = builder.ports[..]
        && first.checked_add(brokers - 1).is_none()
    {
        format!("there is no room for {brokers} consecutive ports starting at {first}")
    } else if ![0, 1, brokers.into()].contains(&builder.ports.len()) {
        format!("there are {} ports for {brokers} brokers", builder.ports.len())
    } else {
        return Ok(());
    };
    Err(Error::Option(problem))
}

/// A node without others in this process. If it `may_restart`, it keeps the ports that the system chooses.
fn single(mut options: NodeOptions, may_restart: bool) -> Result<Member, Error> {
    let of_registry = options.config.registry_endpoints().map_err(Error::config)?;
    let of_page = options.config.http_endpoint().map_err(Error::config)?;
    let endpoints = options
        .config
        .listeners
        .iter()
        .chain(of_registry.first())
        .chain(&of_page);
    let names = endpoints
        .filter(|endpoint| endpoint.port == 0)
        .map(|endpoint| endpoint.listener.as_str());
    let mut reservations = Vec::new();
    for name in names.filter(|_| may_restart) {
        let reserved = PortReservation::new().map_err(Error::io("no free port"))?;
        options.ports.insert(name.to_owned(), reserved.port);
        reservations.push(reserved);
    }
    Ok(Member::new(
        format!("Node {}", options.config.node_id),
        options,
        None,
        reservations,
    ))
}

/// The last listener of each node is for the other nodes, which connect through its proxy.
fn cluster(builder: &Builder, folder: &Path, links: &Links) -> Result<Vec<Member>, Error> {
    let proxy = |id| {
        links
            .proxy_of(id)
            .map_err(Error::io(format!("cannot open a port for node {id}")))
    };
    // The controllers' proxies come first, because their ports are part of every node's configuration.
    let ids = (CONTROLLER..).take(builder.controllers.unwrap_or(1).into());
    let controllers = ids.map(|id| Ok((id, proxy(id)?))).collect::<Result<Vec<_>, Error>>()?;
    let brokers = builder.brokers.unwrap_or(1);
    let mut settings = Properties::from_iter(builder.settings.iter().cloned());
    if let Some(key) = ["node.id", "broker.id", "log.dirs", "metadata.log.dir"]
        .iter()
        .find(|key| settings.contains_key(**key))
    {
        return Err(Error::Option(format!(
            "{key} cannot be set for a cluster, because each node needs its own value"
        )));
    }
    let listeners = ClientListeners::take(builder, &mut settings)?;
    let common = common(brokers, &controllers, &listeners);
    let has_one_controller = controllers.len() == 1;
    let options = |id: NodeId, mut own: Properties| {
        own.insert("node.id".into(), id.to_string());
        own.extend(common.clone());
        own.extend(settings.clone());
        options(builder, &folder.join(folder_of(id)), own)
    };
    let mut members = Vec::new();
    for (id, index) in (builder.first_broker_id.unwrap_or(1)..).zip(0..brokers) {
        let proxy = proxy(id)?;
        let chosen = listeners.of_broker(index, builder.port_of(index))?;
        let list = |for_clients: &[Endpoint], port: u16| {
            let for_nodes = format!("{INTER_BROKER}://{HOST}:{port}");
            Vec::from_iter(for_clients.iter().map(Endpoint::to_string).chain([for_nodes])).join(",")
        };
        let mut own = properties([
            ("process.roles", "broker".to_owned()),
            ("listeners", list(&chosen.listeners, 0)),
            ("advertised.listeners", list(&chosen.advertised, proxy.port)),
            ("inter.broker.listener.name", INTER_BROKER.to_owned()),
        ]);
        if builder.schema_registry.is_some() {
            own.insert(registry::LISTENERS.into(), format!("{HOST}:0"));
        }
        if !builder.page.is_empty() {
            own.extend(properties([
                (HTTP_LISTENER, format!("{HOST}:0")),
                (HTTP_CLIENT_LISTENER, listeners.for_web_ui().into()),
            ]));
        }
        members.push(Member::new(
            format!("Broker {id}"),
            options(id, own)?,
            Some(proxy),
            chosen.reservations,
        ));
    }
    for (id, proxy) in controllers {
        let own = properties([
            ("process.roles", "controller".to_owned()),
            ("listeners", format!("CONTROLLER://{HOST}:0")),
            ("advertised.listeners", format!("CONTROLLER://{HOST}:{}", proxy.port)),
        ]);
        let name = if has_one_controller {
            format!("The controller, {id},")
        } else {
            format!("Controller {id}")
        };
        members.push(Member::new(name, options(id, own)?, Some(proxy), Vec::new()));
    }
    Ok(members)
}

/// Adds the log directory and the defaults for tests, unless the user has configured them.
fn options(builder: &Builder, log_dir: &Path, mut given: Properties) -> Result<NodeOptions, Error> {
    let is_temporary = builder.directory.is_none() && !given.contains_key("log.dirs");
    given.entry("log.dirs".into()).or_insert(log_dir.display().to_string());
    if is_temporary {
        given
            .entry("log.segment.delete.delay.ms".into())
            .or_insert("1000".into());
    }
    add_test_defaults(&mut given);
    let mut config = BrokerConfig::from_properties(&given).map_err(Error::config)?;
    config.is_temporary = is_temporary;
    let logging = builder
        .binary
        .logging
        .clone()
        .unwrap_or_else(|| Logging::detached().into());
    let mut options = NodeOptions::new(config, logging);
    options.busy_timeout = BUSY_TIMEOUT;
    options.workers = options.workers.min(MAX_WORKERS);
    options.open_files.logs = (options.open_files.logs / SHARE_OF_LOG_FILES).max(16);
    options.open_files.spare = 0;
    Ok(options)
}

/// The program only warns of unknown settings, as Kafka does. A library has no place for that, and a test would prove
/// nothing.
pub fn check_keys(builder: &Builder, members: &[Member]) -> Result<(), Error> {
    let first = members.first().filter(|_| builder.binary.node.is_none());
    let unknown = first
        .map(|member| member.config().unknown_keys().join(", "))
        .unwrap_or_default();
    match &builder.binary.logging {
        _ if unknown.is_empty() => {}
        Some(_) => tracing::warn!("unknown configuration keys are ignored: {unknown}"),
        None => return Err(Error::Option(format!("unknown configuration keys: {unknown}"))),
    }
    Ok(())
}

fn properties<const N: usize>(pairs: [(&str, String); N]) -> Properties {
    pairs.map(|(key, value)| (key.to_owned(), value)).into()
}

/// Configuration that all nodes share. Topics get three replicas, or as many as there are brokers, and one replica may
/// be out of sync unless it is the only one.
fn common(brokers: u16, controllers: &[(NodeId, Proxy)], listeners: &ClientListeners) -> Properties {
    let replicas = brokers.min(3).to_string();
    let in_sync = brokers.min(3).saturating_sub(1).max(1).to_string();
    // The quorum is static, because a dynamic one would remember the ports of an earlier run, or of a fixture's origin.
    let voters = Vec::from_iter(
        controllers
            .iter()
            .map(|(id, proxy)| format!("{id}@{HOST}:{}", proxy.port)),
    )
    .join(",");
    let common = [
        ("controller.listener.names", client_listeners::CONTROLLER),
        ("listener.security.protocol.map", &listeners.protocol_map()),
        ("controller.quorum.voters", &voters),
        ("default.replication.factor", &replicas),
        ("min.insync.replicas", &in_sync),
        ("offsets.topic.replication.factor", &replicas),
        ("transaction.state.log.replication.factor", &replicas),
        ("transaction.state.log.min.isr", &in_sync),
        ("share.coordinator.state.topic.replication.factor", &replicas),
        ("share.coordinator.state.topic.min.isr", &in_sync),
        // After a crash, other brokers take over the partitions after three seconds instead of nine.
        ("broker.session.timeout.ms", "3000"),
        ("broker.heartbeat.interval.ms", "500"),
    ];
    common.map(|(key, value)| (key.to_owned(), value.to_owned())).into()
}

/// Name of a node's log dir.
fn folder_of(id: NodeId) -> String {
    match id {
        ..CONTROLLER => id.to_string(),
        CONTROLLER => "controller".to_owned(),
        _ => format!("controller-{id}"),
    }
}

/// Refuses a folder that was used with another number of controllers. Empty controllers could outvote those that have
/// the metadata.
fn check_controllers(folder: &Path, controllers: u16) -> Result<(), Error> {
    let exists = |id: &NodeId| folder.join(folder_of(*id)).exists();
    let before = (CONTROLLER..).take(MAX_CONTROLLERS.into()).filter(exists).last();
    match before.map(|last| last - CONTROLLER + 1) {
        Some(before) if before != NodeId::from(controllers) => Err(Error::Option(format!(
            "{} was used with --controllers {before}; use the same number, or a different --dir",
            folder.display()
        ))),
        _ => Ok(()),
    }
}

/// Formats all nodes in parallel, because each waits for the disk.
pub async fn format(members: &[Member]) -> Result<(), Error> {
    // If the folder was used before, keep its cluster id, so that brokers that are added now join the same cluster.
    let controller = members.iter().filter(|member| member.id == CONTROLLER);
    let known = folders::look(controller.flat_map(|member| member.config().log_dirs()));
    let cluster_id = known.formatted.into_values().next().map_or_else(
        || World::with(|world| world.fresh_id().to_string()),
        |known| known.cluster_id,
    );
    let mut formatting = Tasks::new();
    for member in members {
        let config = member.config().clone();
        let cluster_id = cluster_id.clone();
        formatting.spawn_blocking(move || {
            let formatted: Result<_, FormatError> = World::with(|world| {
                let plan = Plan::for_empty_dirs(&config, world)?;
                let plan = Plan { cluster_id, ..plan };
                Fsync::for_data(config.is_temporary).during(|| format_folders(&plan, world, &mut |_| ()))
            });
            formatted.map_err(|error| Error::of_node(config.node_id)(NodeError::from(error)))
        });
    }
    while let Some(formatted) = formatting.join_next().await {
        formatted.map_err(|error| Error::io("cannot format the log directories")(error.into()))??;
    }
    Ok(())
}
