//! Starting a broker: its configuration file, and values from the command line, which win over the file.

use crate::cli::{check_config, testing};
use crate::run::StartOptions;
use clap::{Arg, ArgAction, ArgMatches, Command};
use ottla_config::broker::{HTTP_LISTENER, LOG_LEVEL, LOG_REQUESTS};
use ottla_config::providers::expand;
use ottla_config::{BrokerConfig, Properties, registry};
use ottla_embedded::add_test_defaults;
use ottla_format::World;
use ottla_format::start::{all_dirs, would_create_cluster};
use ottla_images::ImageLogging;
use ottla_security::config_providers;
use ottla_security::jaas_file;
use ottla_system as system;
use ottla_system::Scratch;
use ottla_tools::server_properties::{checked, choose_log_format, read};
use ottla_tools::shell_word;
use std::error::Error;
use std::path::{Path, PathBuf};

/// The text at the top of `ottla --help`.
const ABOUT: &str = "A broker that speaks Apache Kafka's protocol and uses Apache Kafka's file formats.

Without a configuration file, Ottla runs as a single node: it listens on localhost:9092, stores its data in
./ottla-data, and serves the web UI on localhost:9080.";

/// The port of the page if the user names none. It is not 8080, which the application under test is likely to need.
pub const PAGE_PORT: u16 = 9080;
/// The value of `--http` for no page.
const OFF: &str = "off";

/// Declares the options for starting a broker. `kafka-server-start` accepts the same ones.
pub fn command() -> Command {
    let path = clap::value_parser!(PathBuf);
    Command::new("ottla")
        .version(env!("CARGO_PKG_VERSION"))
        .about(ABOUT)
        .arg(
            Arg::new("file")
                .value_name("server.properties")
                .value_parser(path.clone())
                .help("Same as --config"),
        )
        .arg(
            Arg::new("config")
                .long("config")
                .short('c')
                .value_name("FILE")
                .value_parser(path)
                .conflicts_with("file")
                .help("Broker configuration file, like Kafka's server.properties"),
        )
        .args(overrides())
        .arg(
            Arg::new("format")
                .long("format")
                .action(ArgAction::SetTrue)
                .help("Format a single node's log directories if they are empty. Implied without a configuration file"),
        )
        .arg(
            Arg::new("check-config")
                .long("check-config")
                .action(ArgAction::SetTrue)
                .help("Report whether each setting is supported, has no effect in Ottla, or is rejected, then exit"),
        )
        .arg(
            Arg::new("port")
                .long("port")
                .value_name("N")
                .value_parser(clap::value_parser!(u16))
                .help("Listen on localhost:N. Short for --override listeners=PLAINTEXT://localhost:N"),
        )
        .arg(
            Arg::new("http")
                .long("http")
                .value_name("HOST:PORT")
                .help("Serve the web UI, /metrics and /health on this address (https://... for TLS, off to disable)"),
        )
        .arg(
            Arg::new("schema-registry")
                .long("schema-registry")
                .value_name("HOST:PORT")
                .help("Serve a schema registry on this address (https://... for TLS)"),
        )
        .args(lifetime())
        .args(testing::arguments())
        // `ottla cluster` passes these to its nodes.
        .arg(
            Arg::new("temporary-data")
                .long("temporary-data")
                .action(ArgAction::SetTrue)
                .hide(true),
        )
        .arg(
            Arg::new("brokers-for-topics")
                .long("brokers-for-topics")
                .value_parser(clap::value_parser!(usize))
                .hide(true),
        )
}

/// Declares how long the data and the process last. `ottla cluster` has these options, too.
pub fn lifetime() -> [Arg; 2] {
    let flag = |name: &'static str| Arg::new(name).long(name).action(ArgAction::SetTrue);
    [
        flag("memory").help("Keep all data in memory; it is lost when the broker stops"),
        flag("until-input-ends")
            .help("Shut down when standard input is closed, for example when the parent process exits"),
    ]
}

/// Declares `--override` and the options that stand for a setting of the log. `ottla cluster` has them, too.
pub fn overrides() -> [Arg; 3] {
    [
        Arg::new("override")
            .long("override")
            .value_name("KEY=VALUE")
            .action(ArgAction::Append)
            .help("Override a broker setting; may be repeated"),
        Arg::new("log-level")
            .long("log-level")
            .value_name("LEVELS")
            .help("Log levels, such as warn or info,state.change.logger=debug [default: RUST_LOG, or info]"),
        Arg::new("log-requests")
            .long("log-requests")
            .action(ArgAction::SetTrue)
            .help("Log every client request, omitting records and credentials"),
    ]
}

/// Returns the keys and values of these options, with `--override` in the order of the command line.
pub fn overridden(matches: &ArgMatches) -> Result<Vec<(String, String)>, Box<dyn Error>> {
    let pairs = matches.get_many::<String>("override").into_iter().flatten();
    let split = |pair: &String| match pair.split_once('=') {
        Some((name, value)) => Ok((name.trim().to_owned(), value.to_owned())),
        None => Err(format!("--override {pair}: expected KEY=VALUE, as in --override num.partitions=3").into()),
    };
    let level = matches
        .get_one::<String>("log-level")
        .map(|levels| (LOG_LEVEL, levels.as_str()));
    let requests = matches.get_flag("log-requests").then_some((LOG_REQUESTS, "true"));
    let of_log = level.into_iter().chain(requests);
    let of_log = of_log.map(|(key, value)| Ok((key.to_owned(), value.to_owned())));
    pairs.map(split).chain(of_log).collect()
}

/// `--check-config`.
pub fn check(matches: &ArgMatches) -> Result<(), Box<dyn Error>> {
    let mut given =
        read(file(matches).ok_or("a configuration file is required, as in: ottla --check-config server.properties")?)?;
    given.extend(overridden(matches)?);
    refuse_zookeeper(&given)?;
    check_config::run(&given)
}

/// Returns the checked options for starting a broker. The error is one line for the user.
pub fn wanted(matches: &ArgMatches) -> Result<StartOptions, Box<dyn Error>> {
    let (mut given, scratch) = unchecked_properties(matches)?;
    refuse_zookeeper(&given)?;
    jaas_file::add_to(&mut given)?;
    let page = implicit_page(matches, &given);
    given.extend(page.map(|port| (HTTP_LISTENER.to_owned(), format!("127.0.0.1:{port}"))));
    let mut config = checked(&given)?;
    config.is_http_implicit = page.is_some();
    config.is_temporary = scratch.is_some() || matches.get_flag("temporary-data");
    require_formatted(matches, &config)?;
    Ok(StartOptions {
        config,
        scratch,
        image_logging: ImageLogging::default(),
        tests: testing::options(matches),
    })
}

/// The port of the page that a plain `ottla` has. A node with a file, or with a role in a cluster, opens only what it
/// is told to.
fn implicit_page(matches: &ArgMatches, given: &Properties) -> Option<u16> {
    let is_configured = [HTTP_LISTENER, "process.roles"]
        .iter()
        .any(|key| given.contains_key(*key));
    let is_plain = file(matches).is_none() && !matches.contains_id("http") && !is_configured;
    let wants_free_ports = given
        .get("listeners")
        .is_some_and(|listeners| listeners.ends_with(":0"));
    is_plain.then_some(if wants_free_ports { 0 } else { PAGE_PORT })
}

/// Such a broker would form a new, empty cluster beside the one that its user means. As in Kafka, the key does no harm
/// in a file for KRaft.
pub fn refuse_zookeeper(given: &Properties) -> Result<(), &'static str> {
    let is_set = |key| given.get(key).is_some_and(|value| !value.trim().is_empty());
    if is_set("zookeeper.connect") && !is_set("process.roles") {
        return Err(
            "this is the configuration of a ZooKeeper-mode broker (zookeeper.connect without process.roles), and \
             Ottla cannot join such a cluster. Start a new one, and copy the topics and offsets with `ottla mirror`",
        );
    }
    Ok(())
}

/// Refuses to create a new cluster from a configuration file, because an empty log dir may be a disk that is not
/// mounted. The images are exempt: those that they replace format at each start, too.
pub fn require_formatted(matches: &ArgMatches, config: &BrokerConfig) -> Result<(), Box<dyn Error>> {
    let Some(file) = file(matches) else { return Ok(()) };
    if matches.get_flag("format")
        || testing::is_in_memory(matches)
        || ottla_images::is_inside()
        || !would_create_cluster(config)
    {
        return Ok(());
    }
    let remedy = match format_command(file, config) {
        Some(command) => format!("start once with --format, or run `{command}`"),
        None => "start once with --format (ottla storage format would see only what is in the file)".to_owned(),
    };
    Err(format!(
        "No readable meta.properties files found. {} is not formatted. If its disk is not mounted, mount it. To create \
         a new, empty cluster, {remedy}",
        all_dirs(config).join(", ")
    )
    .into())
}

/// The command that formats a single node. `None` if the file alone describes another node, as with overrides.
fn format_command(file: &Path, config: &BrokerConfig) -> Option<String> {
    let given = expand(&read(file).ok()?, config_providers::open).ok()?;
    let in_file = BrokerConfig::from_properties(&given).ok()?;
    let is_same = in_file.node_id == config.node_id
        && in_file.log_dirs() == config.log_dirs()
        && in_file.metadata_log_dir() == config.metadata_log_dir()
        && in_file.voters == config.voters
        && in_file.advertised_controller_listeners() == config.advertised_controller_listeners();
    let file = shell_word(file.to_str()?);
    let id = World::with(|world| world.fresh_id());
    let voters = if config.voters.is_empty() { " --standalone" } else { "" };
    is_same.then(|| format!("ottla storage format --config {file} --cluster-id {id}{voters}"))
}

fn file(matches: &ArgMatches) -> Option<&PathBuf> {
    matches.get_one("config").or_else(|| matches.get_one("file"))
}

/// Returns the configuration from the file and the command line, not yet checked, and the temporary folder if the data
/// is kept in memory. With `--until-input-ends`, this also begins to watch standard input.
pub fn unchecked_properties(matches: &ArgMatches) -> Result<(Properties, Option<Scratch>), Box<dyn Error>> {
    let file = file(matches);
    if let Some(seed) = file
        .and_then(|file| file.to_str()?.parse::<u64>().ok())
        .filter(|_| matches.contains_id("chaos"))
    {
        return Err(format!("a seed needs an equals sign, as in --chaos={seed}").into());
    }
    let mut given = match file {
        Some(file) => read(file)?,
        None => Properties::new(),
    };
    given.extend(overridden(matches)?);
    choose_log_format(&given);
    if let Some(port) = matches.get_one::<u16>("port") {
        listen_on(*port, &mut given)?;
    }
    // Kafka waits three seconds for more members before a new group gets its partitions. That saves rebalances in
    // production, but only delays experiments.
    if file.is_none() {
        let delay = given.entry("group.initial.rebalance.delay.ms".to_owned());
        delay.or_insert_with(|| "0".to_owned());
    }
    if testing::is_test_mode(matches) {
        add_test_defaults(&mut given);
    }
    for (option, key) in [("http", HTTP_LISTENER), ("schema-registry", registry::LISTENERS)] {
        given.extend(
            matches
                .get_one::<String>(option)
                .map(|address| (key.to_owned(), address.clone())),
        );
    }
    if matches.get_one::<String>("http").is_some_and(|address| address == OFF) {
        given.remove(HTTP_LISTENER);
    }
    if matches.get_flag("until-input-ends") {
        system::stop_when_input_ends().map_err(|error| format!("cannot watch standard input: {error}"))?;
    }
    let scratch = testing::is_in_memory(matches)
        .then(|| in_memory(&mut given))
        .transpose()?;
    Ok((given, scratch))
}

/// `--port`. It is refused if listeners are configured, because it could not tell which of them to change.
fn listen_on(port: u16, given: &mut Properties) -> Result<(), Box<dyn Error>> {
    let configured = ["listeners", "advertised.listeners"]
        .into_iter()
        .find(|key| given.contains_key(*key));
    if let Some(key) = configured {
        return Err(format!("--port cannot be used if {key} is set; change the port there").into());
    }
    given.insert("listeners".to_owned(), format!("PLAINTEXT://localhost:{port}"));
    Ok(())
}

/// Puts the data into a temporary folder that is kept in memory. It replaces all log dirs of the configuration,
/// including the one for the metadata log.
fn in_memory(given: &mut Properties) -> Result<Scratch, Box<dyn Error>> {
    let scratch = Scratch::make().map_err(|error| format!("--memory: {error}"))?;
    scratch.warning().iter().for_each(system::print_warning);
    given.retain(|name, _| !matches!(name.as_str(), "log.dir" | "metadata.log.dir"));
    given.insert("log.dirs".to_owned(), scratch.path().display().to_string());
    // Deleted segments free their memory after a second instead of a minute, unless the configuration says otherwise.
    given
        .entry("log.segment.delete.delay.ms".to_owned())
        .or_insert_with(|| "1000".to_owned());
    Ok(scratch)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(arguments: &[&str]) -> Result<BrokerConfig, String> {
        let matches = command().try_get_matches_from(["ottla"].iter().chain(arguments));
        wanted(&matches.map_err(|error| error.to_string())?)
            .map(|wanted| wanted.config)
            .map_err(|error| error.to_string())
    }

    #[test]
    fn the_last_override_of_a_config_key_wins() {
        let config = run(&["--override", "num.partitions=2", "--override", " num.partitions =3"]).expect("valid");
        assert_eq!(config.num_partitions(), 3);
        let config = run(&["--override=listeners=PLAINTEXT://localhost:1?=2"]);
        assert!(config.is_err_and(|line| line.contains("PLAINTEXT://localhost:1?=2")));
    }

    #[test]
    fn the_command_line_definition_is_valid() {
        command().debug_assert();
    }

    #[test]
    fn startup_errors_are_reported_in_one_line() {
        for (arguments, said) in [
            (
                vec!["--override", "num.partitions"],
                "--override num.partitions: expected KEY=VALUE",
            ),
            (
                vec!["--override", "num.partitions=x"],
                "invalid configuration: Invalid value x for configuration num.partitions: Not a number of type INT",
            ),
            (vec!["no/such.properties"], "cannot read no/such.properties: "),
            (
                vec!["--config", "no/such.properties"],
                "cannot read no/such.properties: ",
            ),
        ] {
            let line = run(&arguments).map(|_| ()).expect_err(said);
            assert!(line.starts_with(said) && line.lines().count() == 1, "{line}");
        }
        assert!(run(&["a", "--config", "b"]).is_err());
    }
}
