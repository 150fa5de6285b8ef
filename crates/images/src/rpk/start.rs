//! `rpk redpanda start`: starts a node with Redpanda's options and configuration files.
//!
//! The translation into Kafka's configuration is in `settings/redpanda.rs`. This file reads the files for it, and
//! starts the admin API beside the broker.

use crate::administration::Cluster;
use crate::rpk::FILE;
use crate::settings::redpanda;
use crate::settings::redpanda::{AdminApi, Settings};
use crate::{Action, port, read_if_there, server};
use ottla_config::BrokerConfig;
use ottla_config::broker::HTTP_ALLOWED_HOSTS;
use ottla_format as format;
use ottla_format::{World, scram};
use ottla_node::broker::startup_lines::StartupLines;
use ottla_system as system;
use ottla_system::Instant;
use std::error::Error;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

/// Configuration file of the cluster. Test modules copy it before the container starts, but copy the node's file only
/// after the start script has called `rpk`. Redpanda starts so slowly that this is early enough; this program has to
/// wait for the node's file. The presence of the cluster's file is the sign that the node's file will come.
const BOOTSTRAP_FILE: &str = ".bootstrap.yaml";
/// Environment variable with a user that a new cluster has from the beginning.
const FIRST_USER: &str = "RP_BOOTSTRAP_USER";
/// Redpanda has no such setting, so the variable of Kafka's image applies here too.
const ALLOWED_HOSTS: &str = "KAFKA_OTTLA_HTTP_ALLOWED_HOSTS";
/// How long to wait for the node's configuration file.
const TIMEOUT: Duration = Duration::from_secs(3);

/// Opens the ports of Redpanda's other services, creates the first user if one is wanted, and returns the broker to
/// start.
pub fn start(options: &[String]) -> Result<Action, Box<dyn Error>> {
    let settings = settings(options)?;
    let mut given = redpanda::configure(options, &settings, &password()?)?;
    let admin = AdminApi::read(&settings)?;
    redpanda::read_files(&mut given, port::read)?;
    if let Ok(hosts) = std::env::var(ALLOWED_HOSTS) {
        given.insert(HTTP_ALLOWED_HOSTS.to_owned(), hosts);
    }
    let broker = server::prepare_broker(given.clone(), StartupLines::Redpanda)?;
    let cluster = Cluster {
        servers: redpanda::inside(&given),
        login: redpanda::own_login(&given).cloned(),
        is_guarded: admin.is_guarded,
        superusers: admin.superusers,
        hosts: broker.config.http_hosts(),
        certificates: admin.certificates,
    };
    // The helper process loads the certificates again, but its failure would not stop the start.
    port::security(Some(&cluster)).map_err(|reason| format!("admin_api_tls: {reason}"))?;
    let mut addresses = vec![admin.address.to_string()];
    addresses.extend(
        port::STUBS
            .iter()
            .map(|port| SocketAddr::new(admin.address.ip(), *port).to_string()),
    );
    port::open_in_child_process(&addresses, Some(&cluster))?;
    if let Ok(user) = std::env::var(FIRST_USER) {
        make_first_user(&broker.config, &user)?;
    }
    Ok(broker.into())
}

/// Reads all settings. Options win over the node's file, and that wins over the cluster's file, which may be
/// beside it or in the default directory.
fn settings(options: &[String]) -> Result<Settings, Box<dyn Error>> {
    let (node, path) = match redpanda::config_path(options) {
        Some(path) if path != FILE => (port::read(&path)?, path),
        _ => (file(redpanda::names_listeners(options))?, FILE.to_owned()),
    };
    let mut files = Vec::new();
    for beside in [FILE, &path] {
        let cluster_path = Path::new(beside).with_file_name(BOOTSTRAP_FILE);
        files.extend(read_if_there(&cluster_path)?.map(|text| (cluster_path, text)));
    }
    files.push((path.into(), node));
    let mut settings = Settings::default();
    for (path, text) in files {
        settings
            .add_file(&text)
            .map_err(|reason| format!("{}: {reason}", path.display()))?;
    }
    settings.add_options(options)?;
    Ok(settings)
}

/// Creates the first user, but only if this node starts a new cluster.
fn make_first_user(config: &BrokerConfig, user: &str) -> Result<(), Box<dyn Error>> {
    let [name, password, mechanism] = redpanda::first_user(user)
        .ok_or_else(|| format!("{FIRST_USER} is not NAME:PASSWORD or NAME:PASSWORD:MECHANISM"))?;
    World::with(|world| {
        let user = scram::of_password(mechanism, name, password, world)?;
        format::start::prepare_with(config, vec![user], world)
    })?;
    Ok(())
}

/// Creates a random password. Only this process and the one for the admin API know it, for as long as they run.
fn password() -> Result<String, Box<dyn Error>> {
    let mut bytes = [0; 32];
    system::fill_random(&mut bytes).map_err(|error| format!("cannot generate a password for this node: {error}"))?;
    Ok(bytes.iter().map(|byte| format!("{byte:02x}")).collect())
}

/// Reads the node's configuration file. If a test module has yet to copy it, waits for it first. `is_complete` means
/// that the options name the listeners, so there is no need to wait.
fn file(is_complete: bool) -> Result<String, Box<dyn Error>> {
    let until = Instant::now() + TIMEOUT;
    let is_expected = !is_complete && Path::new(FILE).with_file_name(BOOTSTRAP_FILE).exists();
    loop {
        // A file that is just being copied may not have its permissions yet.
        let text = read_if_there(Path::new(FILE)).map(Option::unwrap_or_default);
        if !is_expected || text.as_ref().is_ok_and(|text| !text.is_empty()) || Instant::now() >= until {
            return Ok(text?);
        }
        system::pause(Duration::from_millis(10));
    }
}
