//! Command line of `ottla cluster`, which starts several brokers on this machine.
//!
//! This file only reads the options. The cluster itself is run by `local_cluster`.

use crate::cli::{start, testing};
use crate::local_cluster::ClusterOptions;
use clap::{Arg, ArgMatches, Command};
use ottla_embedded::{Cluster, MAX_BROKERS, MAX_CONTROLLERS};
use ottla_tools::usage::{Example, examples};
use std::error::Error;
use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::PathBuf;

/// Name of the subcommand. Kafka's tool `kafka-cluster` has the same name; `cli::tool` tells the two apart.
pub const NAME: &str = "cluster";

const FIRST_PORT: u16 = 9092;

const ABOUT: &str = "Run a local multi-broker cluster, to test what happens when a node fails";
const MORE: &str = "Run a local multi-broker cluster, to test what happens when a node fails.

Each node is a separate process, unless you use --test-controls or --chaos.
Topics get replication factor 3 and min.insync.replicas=2.
Standard input takes one command per line: kill, restart, pause, resume, isolate or heal with a
node id, and status, help or quit.

With a subcommand, as in `ottla cluster cluster-id`, this runs Kafka's kafka-cluster tool instead.";

#[rustfmt::skip]
const EXAMPLES: &[Example] = &[
    ("Run three brokers on ports 9092 to 9094", "ottla cluster"),
    ("Run five brokers and three controllers in memory", "ottla cluster --brokers 5 --controllers 3 --memory"),
];

/// Declares the options of `ottla cluster`.
pub fn command() -> Command {
    let number =
        |name: &'static str, default: &'static str| Arg::new(name).long(name).value_name("N").default_value(default);
    Command::new(NAME)
        .about(ABOUT)
        .long_about(MORE)
        .after_help(examples(EXAMPLES))
        .arg(
            number("brokers", "3")
                .value_parser(clap::value_parser!(u16).range(1..=i64::from(MAX_BROKERS)))
                .help("Number of brokers"),
        )
        .arg(
            number("controllers", "1")
                .value_parser(clap::value_parser!(u16).range(1..=i64::from(MAX_CONTROLLERS)))
                .help("Number of controllers, with node ids from 100. Three controllers tolerate one failure"),
        )
        .arg(
            number("first-broker-id", "1")
                .value_parser(clap::value_parser!(u16))
                .help("Node id of the first broker; the others use the next ids"),
        )
        .arg(
            Arg::new("port")
                .long("port")
                .value_name("N[,N...]")
                .value_delimiter(',')
                .value_parser(clap::value_parser!(u16))
                .help("First of consecutive broker ports, or one port per broker. 0 picks free ports [default: 9092]"),
        )
        .arg(
            Arg::new("dir")
                .long("dir")
                .value_name("DIR")
                .default_value("./ottla-cluster")
                .conflicts_with_all(["memory", "fixture"])
                .value_parser(clap::value_parser!(PathBuf))
                .help("Directory for the data and the log output of all nodes"),
        )
        .arg(
            Arg::new("http")
                .long("http")
                .value_name("HOST:PORT")
                .value_parser(loopback_address)
                .help("Address of the web UI [default: 127.0.0.1:9080, or a free port]"),
        )
        .arg(
            Arg::new("schema-registry")
                .long("schema-registry")
                .value_name("HOST:PORT")
                .value_parser(testing::address)
                .help("Serve a schema registry on this address"),
        )
        .args(start::overrides())
        .args(start::lifetime())
        .args(testing::arguments())
}

/// `ottla cluster` starts some brokers. With a command, which may follow after the connection options, it is Kafka's
/// tool of that name.
pub fn is_kafkas_tool(arguments: &[String]) -> bool {
    let is_of_tool = |first: &String| {
        ["--bootstrap-", "--command-config"]
            .iter()
            .any(|name| first.starts_with(name))
    };
    arguments
        .first()
        .is_some_and(|first| !first.starts_with('-') || is_of_tool(first))
}

/// Advice for `ottla cluster kill 1` and the like, which would end in the usage of Kafka's tool.
pub fn misplaced_command(arguments: &[OsString]) -> Option<String> {
    const TYPED: [&str; 8] = [
        "kill", "restart", "pause", "resume", "isolate", "heal", "status", "quit",
    ];
    let [_, first, second, ..] = arguments else { return None };
    let command = TYPED.iter().find(|command| first == NAME && second == **command)?;
    Some(format!(
        "type `{command}` into the terminal in which `ottla cluster` runs. Scripts can use --test-controls."
    ))
}

/// The page of this cluster needs no login and may make changes, so it is only for this machine.
fn loopback_address(text: &str) -> Result<SocketAddr, String> {
    let loopback = testing::address(text).ok().filter(|address| address.ip().is_loopback());
    loopback.ok_or_else(|| "expected a loopback address with a port, such as 127.0.0.1:8080".to_owned())
}

/// Collects the parsed options. Fails only if an `--override` has no `=`.
pub fn options(matches: &ArgMatches) -> Result<ClusterOptions, Box<dyn Error>> {
    let number = |name| matches.get_one::<u16>(name).copied().unwrap_or_default();
    let overrides = start::overridden(matches)?;
    let ports = match matches.get_many("port") {
        Some(ports) => ports.copied().collect(),
        None if overrides.iter().any(|(key, _)| key == "listeners") => Vec::new(),
        None => vec![FIRST_PORT],
    };
    let mut builder = Cluster::builder()
        .brokers(number("brokers"))
        .controllers(number("controllers"))
        .first_broker_id(number("first-broker-id").into())
        .ports(&ports);
    let page_port = if ports == [0] { 0 } else { start::PAGE_PORT };
    builder = builder.web_ui_at(&testing::addresses(matches.get_one("http"), page_port));
    if let Some(address) = matches.get_one("schema-registry") {
        builder = builder.schema_registry_at(*address);
    }
    if let Some(folder) = matches
        .get_one::<PathBuf>("dir")
        .filter(|_| !testing::is_in_memory(matches))
    {
        builder = builder.directory(folder);
    }
    for (key, value) in overrides {
        builder = builder.set(&key, value);
    }
    let tests = testing::options(matches);
    let until_input_ends = matches.get_flag("until-input-ends");
    Ok(ClusterOptions {
        builder,
        tests,
        until_input_ends,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_examples_are_valid() {
        for (_, line) in EXAMPLES {
            command().try_get_matches_from(line.split(' ').skip(1)).expect(line);
        }
    }
}
