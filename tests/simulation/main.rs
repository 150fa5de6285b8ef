//! Simulates whole clusters from a seed: up to five controllers, three brokers and their clients run on one thread,
//! while hosts crash, lose power, pause and lose their connections.
//!
//!     cargo simulation                            # the default number of seeds
//!     cargo simulation --seed 7                   # one seed, with all its events
//!     cargo simulation --from 1000 --seeds 5000
//!     cargo simulation --quorum                   # longer seeds, with faults of controllers
//!     cargo simulation --flips                    # bits flip in the files of one broker
//!     cargo simulation --tiered                   # tiered topics, and a store that fails
//!     cargo simulation --break-rules              # checks that the checker notices errors
//!
//! `scripts/simulate` runs for hours. Each seed runs in its own process, so that no state is left over from another
//! one.

mod admins;
mod again;
mod availability;
mod client;
mod cluster;
mod committers;
mod configs;
mod controllers;
mod damage;
mod dir_moves;
mod fault_model;
mod faults;
mod flips;
mod history;
mod late;
mod log_dirs;
mod members;
mod mirror;
mod pipelining;
mod quorum_checks;
mod randomness;
mod readers;
mod repairs;
mod replicas;
mod run;
mod scenarios;
mod seeds;
mod share_groups;
mod tier;
mod tools;
mod topics;
mod transactions;
mod wiretap;
mod writers;

use crate::fault_model::Row;
use crate::run::Focus;
use crate::seeds::Extent;
use clap::{Arg, ArgMatches, Command, arg, value_parser};
use std::process::ExitCode;
use std::time::Duration;

fn options() -> ArgMatches {
    let number = |option: Arg| option.value_parser(value_parser!(u64));
    let options = [
        number(arg!(--seed <SEED> "Runs one seed, and prints all its events")),
        number(arg!(--from <SEED> "First seed [default: 1]")),
        number(arg!(--seeds <N> "Number of seeds [default: 200, or 1 for each scenario]")),
        number(arg!(--minutes <N> "Runs new seeds for this long")),
        arg!(--scenario <NAME> "Runs one scripted scenario"),
        arg!(--scenarios "Runs all scripted scenarios"),
        arg!(--row <ROW> "Runs the scenarios of one row of the fault model, such as A5").value_parser(Row::parse),
        arg!(--quorum "Longer seeds, with faults of controllers"),
        arg!(--flips "Flips bits in the files of one broker").conflicts_with("quorum"),
        arg!(--tiered "Tiered topics, and a store that fails").conflicts_with_all(["quorum", "flips"]),
        arg!(--"break-rules" "Disables one safety rule after the other, and expects a failure"),
        arg!(--quiet "Prints no events"),
    ];
    Command::new("simulation").args(options).get_matches()
}

fn main() -> ExitCode {
    let options = options();
    let value = |name: &str| options.get_one::<u64>(name).copied();
    let has = |name: &str| options.get_flag(name);
    let focus = if has("quorum") {
        Focus::Quorum
    } else if has("flips") {
        Focus::Flips
    } else if has("tiered") {
        Focus::Tier
    } else {
        Focus::Partitions
    };
    focus.choose();
    let from = value("from").unwrap_or(1);
    if let Some(name) = options.get_one::<String>("scenario") {
        let Some(scenario) = scenarios::named(name) else {
            println!("there is no scenario {name}");
            return ExitCode::FAILURE;
        };
        if let Some(seeds) = value("seeds") {
            return seeds::run_scenarios(|other| other.name == name, from..from + seeds);
        }
        return run::run(value("seed").unwrap_or(1), !has("quiet"), Some(scenario));
    }
    let row = options.get_one::<Row>("row").copied();
    if has("scenarios") || row.is_some() {
        return seeds::run_scenarios(
            |scenario| row.is_none_or(|row| row == scenario.row),
            from..from + value("seeds").unwrap_or(1),
        );
    }
    if let Some(seed) = value("seed") {
        return run::run(seed, !has("quiet"), None);
    }
    if has("break-rules") {
        return seeds::break_rules(from);
    }
    let extent = match value("minutes") {
        Some(minutes) => Extent::Time(Duration::from_secs(60 * minutes)),
        None => Extent::Seeds(value("seeds").unwrap_or(200)),
    };
    seeds::run(from, &extent)
}
