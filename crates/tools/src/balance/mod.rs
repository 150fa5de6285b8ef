//! `ottla balance` and `ottla decommission`: move replicas with Kafka's admin requests. The crate `balance` decides.
//!
//! The cluster holds all state: cordons, running moves and throttles. So a command may end at any moment, and the next
//! one continues. Begin with `execution.rs`, whose loop reads a `snapshot.rs`, takes a step, and adjusts
//! `throttles.rs`.

pub mod decommission;
mod execution;
pub mod progress;
pub mod report;
mod requests;
mod snapshot;
pub mod throttles;

use crate::balance::execution::Execution;
use crate::balance::throttles::Throttles;
use crate::exit::{self, ToolExit};
use crate::own_options::{connection, flag, option, text};
use crate::usage::{Example, examples};
use crate::{print_error, print_line, run_to_end};
use bytesize::ByteSize;
use clap::{Arg, ArgMatches, Command, value_parser};
use ottla_balance::{Goal, plan};
use std::ffi::OsString;
use std::process::ExitCode;
use std::time::Duration;

#[rustfmt::skip]
const EXAMPLES: &[Example] = &[
    ("Show what would move", "ottla balance"),
    ("Fill a new broker, at 100 MB/s", "ottla balance --execute --throttle 100MB"),
    ("Give a topic three replicas", "ottla balance --topic orders --replication-factor 3 --execute"),
];

pub const NAME: &str = "balance";

/// Time between two looks of `--watch`.
const WATCH_INTERVAL: Duration = Duration::from_secs(5);

pub fn command() -> Command {
    Command::new(NAME)
        .bin_name("ottla balance")
        .after_help(examples(EXAMPLES))
        .about("Spread replicas and leaders evenly over the brokers. Without --execute or --watch, only show the plan")
        .args(shared_options())
        .args([
            flag("watch", "Keep running: fill new brokers, and drain cordoned ones")
                .conflicts_with_all(["output", "topic"]),
            option("topic", "NAME", "Only change the replication factor of this topic").requires("replication-factor"),
            option("replication-factor", "N", "The new replication factor for --topic")
                .value_parser(value_parser!(u16).range(1..))
                .requires("topic"),
        ])
}

fn shared_options() -> impl Iterator<Item = Arg> {
    connection().into_iter().chain([
        flag("execute", "Execute the plan. If interrupted, run the command again"),
        option(
            "throttle",
            "BYTES",
            "Bytes per second that each broker may send, and receive",
        )
        .value_parser(parse_size)
        .default_value("50MB"),
        option("max-disk-percent", "N", "Do not fill any disk beyond this percentage")
            .value_parser(value_parser!(i64).range(1..=100))
            .default_value("80"),
        flag(
            "allow-fewer-racks",
            "Drain brokers even if partitions then span fewer racks",
        ),
        option(
            "output",
            "FORMAT",
            "With json, print the plan as a file for reassign-partitions",
        )
        .value_parser(["text", "json"])
        .conflicts_with("execute"),
    ])
}

pub fn parse_size(text: &str) -> Result<i64, &'static str> {
    let size = text.trim_end_matches("/s").parse::<ByteSize>().ok();
    let rate = size.and_then(|size| i64::try_from(size.0).ok());
    rate.filter(|rate| *rate > 0)
        .ok_or("expected a size above zero, such as 500KB, 50MB or 1GiB")
}

/// `arguments` begin with the name of this command.
pub fn run(arguments: &[OsString]) -> ExitCode {
    let options = command().get_matches_from(arguments);
    run_until_signal(balance(&options))
}

fn run_until_signal(work: impl Future<Output = Result<(), ToolExit>>) -> ExitCode {
    run_to_end(async {
        let signal = ottla_system::stop_signal().map_err(ToolExit::failed)?;
        tokio::select! {
            ended = work => ended,
            signal = signal => {
                print_error("Interrupted. Running moves continue, still throttled. Run the command again to finish.");
                Err(ToolExit::with(exit::by_signal(signal)))
            }
        }
    })
}

async fn balance(options: &ArgMatches) -> Result<(), ToolExit> {
    let goal = match text(options, "topic").zip(options.get_one::<u16>("replication-factor")) {
        Some((topic, factor)) => Goal::ReplicationFactor {
            topic: topic.to_owned(),
            factor: usize::from(*factor),
        },
        None => Goal::Balance,
    };
    let mut execution = Execution::connect(options, goal, !options.get_flag("watch")).await?;
    if options.get_flag("watch") {
        return watch(execution, options.get_one("throttle").copied().unwrap_or_default()).await;
    }
    if let Some(topic) = text(options, "topic")
        && !execution.snapshot.throttled.contains_key(topic)
    {
        return Err(ToolExit::failed(format!(
            "The topic {topic} does not exist, or you lack permission to describe it."
        )));
    }
    if let Some(plan) = execution.propose(options)? {
        report::refuse(&execution.carry_out(plan).await?)?;
        print_line("Done.");
    }
    Ok(())
}

async fn watch(mut execution: Execution, rate: i64) -> Result<(), ToolExit> {
    if execution.snapshot.cluster.is_moving() {
        print_line("Continuing with the running moves.");
        execution
            .carry_out(plan(&execution.snapshot.cluster, &Goal::Balance))
            .await?;
    }
    print_line("Watching for new and cordoned brokers.");
    let mut left_alone = None;
    loop {
        let before = execution.snapshot.states();
        let leftovers = execution.snapshot.throttled.clone();
        execution.refresh(WATCH_INTERVAL).await?;
        let cluster = &execution.snapshot.cluster;
        if let Some(id) = Goal::Balance.awaited_broker(cluster) {
            execution.notes.print(report::absent(id));
            continue;
        }
        // Brokers that arrive together get one plan, and another command may have set throttles just before its moves.
        if before != execution.snapshot.states() || leftovers != execution.snapshot.throttled {
            continue;
        }
        let blocked = report::blocked_topics(cluster, cluster.partitions.iter());
        if let Some(topics) = blocked.as_ref().filter(|_| blocked != left_alone) {
            print_error(format!("Not moving {topics}"));
        }
        left_alone = blocked;
        let plan = plan(cluster, &Goal::Balance);
        if plan.fills_or_empties(cluster) {
            report::print(cluster, &Goal::Balance, &plan);
            execution.throttles = Throttles::continuing(&execution.snapshot, rate);
            execution.carry_out(plan).await?;
            print_line("Done. Watching again.");
        } else if !cluster.is_moving() {
            execution.remove_throttles().await?;
            if let Err(refusal) = report::refuse(&plan.obstacles) {
                execution.notes.print(refusal.into_text());
            }
        }
    }
}
