//! Finds race conditions: runs the real modules `log`, `replication`, `coordinator` and `quorum` under random thread
//! schedules. shuttle runs all tasks on one thread, and decides at each lock, each atomic and before each change of a
//! file which task continues. A seed determines the schedule.
//!
//!     cargo schedules                             # the default number of schedules
//!     cargo schedules --model commits --seed 7    # repeats one schedule
//!     cargo schedules --minutes 60 --from 1000
//!
//! Each schedule runs in its own thread and folder, so that no state is left over from another one.

mod commits;
mod decisions;
mod elections;
#[path = "../support/fetching.rs"]
mod fetching;
mod folders;
mod pace;
mod random;
mod readers;
mod runs;
mod scene;
mod truncations;
mod wake_ups;
mod writers;

use crate::runs::Extent;
use crate::scene::Scene;
use clap::{Arg, ArgMatches, Command, arg, value_parser};
use std::process::ExitCode;
use std::time::Duration;

/// Parts of the broker that run concurrently in one test.
pub struct Model {
    pub name: &'static str,
    pub run: fn(&Scene),
    /// Number of schedules in a normal run, chosen so that all models together take about a minute on one core.
    pub default_seeds: u64,
}

const MODELS: &[Model] = &[
    Model {
        name: "commits",
        run: commits::run,
        default_seeds: 1_000,
    },
    Model {
        name: "readers",
        run: readers::run,
        default_seeds: 400,
    },
    Model {
        name: "tail",
        run: readers::at_the_tail,
        default_seeds: 1_000,
    },
    Model {
        name: "start",
        run: readers::at_the_start,
        default_seeds: 1_000,
    },
    Model {
        name: "deposed",
        run: readers::at_a_deposed_leader,
        default_seeds: 1_000,
    },
    Model {
        name: "timestamps",
        run: readers::largest_timestamp,
        default_seeds: 1_000,
    },
    Model {
        name: "elections",
        run: elections::run,
        default_seeds: 1_000,
    },
    Model {
        name: "reassignments",
        run: elections::reassign,
        default_seeds: 500,
    },
    Model {
        name: "writers",
        run: writers::run,
        default_seeds: 2_000,
    },
    Model {
        name: "failed-flushes",
        run: writers::fail_a_flush,
        default_seeds: 300,
    },
    Model {
        name: "truncations",
        run: truncations::run,
        default_seeds: 500,
    },
    Model {
        name: "purges",
        run: truncations::end_a_purge,
        default_seeds: 200,
    },
    Model {
        name: "late-deletions",
        run: truncations::delete_late,
        default_seeds: 200,
    },
    Model {
        name: "namesakes",
        run: folders::create_again,
        default_seeds: 500,
    },
    Model {
        name: "failed-targets",
        run: folders::fail_a_target,
        default_seeds: 200,
    },
    Model {
        name: "probes",
        run: folders::probe_at_once,
        default_seeds: 100,
    },
    Model {
        name: "wake-ups",
        run: wake_ups::run,
        default_seeds: 1_000,
    },
    Model {
        name: "decisions",
        run: decisions::run,
        default_seeds: 500,
    },
];

fn options() -> ArgMatches {
    let number = |option: Arg| option.value_parser(value_parser!(u64));
    let options = [
        arg!(--model <NAME> "Runs only this model"),
        number(arg!(--seed <SEED> "Repeats one schedule")),
        number(arg!(--from <SEED> "First seed [default: 1]")),
        number(arg!(--seeds <N> "Number of schedules for each model")),
        number(arg!(--minutes <N> "Runs new schedules for this long")),
    ];
    Command::new("schedules").args(options).get_matches()
}

fn main() -> ExitCode {
    let options = options();
    let number = |name: &str| options.get_one::<u64>(name).copied();
    let named = options.get_one::<String>("model");
    let wanted = MODELS
        .iter()
        .filter(|model| named.is_none_or(|name| name == model.name));
    let wanted: Vec<&Model> = wanted.collect();
    if wanted.is_empty() {
        println!("there is no such model");
        return ExitCode::FAILURE;
    }
    let (from, extent) = match (number("seed"), number("minutes"), number("seeds")) {
        (Some(seed), _, _) => (seed, Extent::Seeds(1)),
        (_, Some(minutes), _) => (
            number("from").unwrap_or(1),
            Extent::Time(Duration::from_secs(60 * minutes)),
        ),
        (_, _, Some(seeds)) => (number("from").unwrap_or(1), Extent::Seeds(seeds)),
        _ => (number("from").unwrap_or(1), Extent::Default),
    };
    runs::run(&wanted, from, &extent)
}
