//! The options for tests, which a node and `ottla cluster` have in common.

use crate::run::TestOptions;
use clap::{Arg, ArgAction, ArgMatches, Command};
use ottla_embedded::{parse_topic, random_seed};
use std::net::{Ipv4Addr, SocketAddr, ToSocketAddrs};
use std::path::PathBuf;

/// The port of the control API, unless it is in use or another one is named.
const CONTROLS_PORT: u16 = 9099;
/// Has these options in a container, whose scripts make up the command line.
const VARIABLE: &str = "OTTLA_TEST_OPTIONS";

pub fn arguments() -> [Arg; 5] {
    let option = |name: &'static str, value: &'static str| Arg::new(name).long(name).value_name(value);
    [
        option("topic", "NAME[:PARTITIONS]")
            .action(ArgAction::Append)
            .value_parser(|text: &str| parse_topic(text).map(|_| text.to_owned()))
            .help("Create this topic at startup; may be repeated. Append :KEY=VALUE to set a topic config"),
        option("test-controls", "HOST:PORT")
            .num_args(0..=1)
            .value_parser(address)
            .help("Serve the test API (faults, resets, clock) [default: 127.0.0.1:9099, or a free port]"),
        option("chaos", "SEED")
            .num_args(0..=1)
            .require_equals(true)
            .value_parser(|text: &str| {
                if text == "random" {
                    Ok(random_seed())
                } else {
                    text.parse::<u64>()
                }
            })
            .help("Inject random, recoverable faults to test an application"),
        option("fixture", "DIR")
            .value_parser(clap::value_parser!(PathBuf))
            .help("Start from a copy of this saved snapshot. Implies --memory"),
        option("fixtures-dir", "DIR")
            .value_parser(clap::value_parser!(PathBuf))
            .help("Let the test controls save snapshots in this directory"),
    ]
}

/// A port alone means loopback.
pub fn address(text: &str) -> Result<SocketAddr, String> {
    let on_loopback = text.parse::<u16>().ok().map(|port| (Ipv4Addr::LOCALHOST, port).into());
    let found = || text.to_socket_addrs().ok()?.min_by_key(SocketAddr::is_ipv6);
    on_loopback
        .or_else(found)
        .ok_or_else(|| "expected a port or an address, such as 127.0.0.1:9099".to_owned())
}

/// The address that was named, or else the usual port and any free one.
pub fn addresses(named: Option<&SocketAddr>, usual_port: u16) -> Vec<SocketAddr> {
    named.map_or_else(
        || [usual_port, 0].map(|port| (Ipv4Addr::LOCALHOST, port).into()).to_vec(),
        |named| vec![*named],
    )
}

/// The options in `VARIABLE`.
pub fn words_of_environment() -> Vec<String> {
    let text = std::env::var(VARIABLE).unwrap_or_default();
    text.split_whitespace().map(str::to_owned).collect()
}

pub fn of_environment() -> Result<TestOptions, String> {
    let command = Command::new(VARIABLE).no_binary_name(true).args(arguments());
    let matches = command.try_get_matches_from(words_of_environment());
    matches
        .map(|matches| options(&matches))
        .map_err(|error| format!("{VARIABLE}: {error}"))
}

pub fn is_in_memory(matches: &ArgMatches) -> bool {
    matches.get_flag("memory") || matches.contains_id("fixture")
}

/// Returns true if the node serves tests, and should therefore get the defaults for tests.
pub fn is_test_mode(matches: &ArgMatches) -> bool {
    is_in_memory(matches) || matches.contains_id("test-controls") || matches.contains_id("chaos")
}

pub fn options(matches: &ArgMatches) -> TestOptions {
    let controls = matches
        .contains_id("test-controls")
        .then(|| addresses(matches.get_one("test-controls"), CONTROLS_PORT));
    let seed = || matches.get_one("chaos").copied().unwrap_or_else(random_seed);
    TestOptions {
        controls: controls.unwrap_or_default(),
        chaos: matches.contains_id("chaos").then(seed),
        topics: matches.get_many("topic").into_iter().flatten().cloned().collect(),
        fixture: matches.get_one("fixture").cloned(),
        fixtures_dir: matches.get_one("fixtures-dir").cloned(),
        brokers_for_topics: matches
            .try_get_one("brokers-for-topics")
            .ok()
            .flatten()
            .copied()
            .unwrap_or(0),
    }
}
