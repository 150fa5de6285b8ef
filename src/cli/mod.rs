//! The command line: `ottla [server.properties]` starts a broker, `ottla storage …` prepares its folders,
//! `ottla cluster` starts several brokers, and `ottla topics …` runs Kafka's tool of that name, with short forms and
//! plain errors. If the program is started under the name of such a tool, for example through a link called
//! `kafka-topics.sh`, it behaves exactly like that tool.
//!
//! Begin reading at `parse`. It first looks for the commands of container images (`image.rs`), then for Kafka's tools,
//! then for `help` and unknown commands (`help.rs`), and only then parses the program's own options (`start.rs`,
//! `cluster.rs`). Tools run to their end inside `parse`; a broker or a cluster is returned to `main` as an
//! `Action`.

mod check_config;
mod cluster;
mod completions;
mod help;
mod image;
mod start;
mod testing;

use crate::local_cluster::ClusterOptions;
use crate::run::StartOptions;
use clap::Command;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use ottla_tools::{OWN_TOOLS, SHORT_NAMES, TOOLS, Tool, storage};
use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;

/// Action that the command line asks for.
pub enum Action {
    /// Run a node with this configuration, which has been checked.
    Start(Box<StartOptions>),
    /// Run several nodes (`ottla cluster`).
    Cluster(Box<ClusterOptions>),
    /// Nothing is left to do: the command has run, or the arguments were wrong. Contains the exit code.
    Done(ExitCode),
}

/// Reads the arguments, with the program's name first. Prints help and errors itself.
pub fn parse(arguments: impl Iterator<Item = OsString>) -> Action {
    let arguments: Vec<OsString> = arguments.collect();
    if let Some(action) = image::answer(&arguments) {
        return action;
    }
    if let Some(advice) = cluster::misplaced_command(&arguments) {
        eprintln!("ottla: {advice}");
        return Action::Done(ExitCode::FAILURE);
    }
    if let Some(code) = run_tool(&arguments) {
        return Action::Done(code);
    }
    if let Some(tool) = OWN_TOOLS
        .iter()
        .find(|tool| arguments.get(1).is_some_and(|first| first == tool.name))
    {
        return Action::Done(tool.start(&arguments[1..]));
    }
    if let Some(code) = help::answer(&arguments) {
        return Action::Done(code);
    }
    // The tools are declared only to notice one that follows an option. Their command lines were handled above.
    let tools = TOOLS
        .iter()
        .chain(SHORT_NAMES)
        .filter(|tool| tool.name != cluster::NAME);
    let tools = tools.map(|tool| Command::new(tool.name));
    let matches = match start::command()
        .help_template(help::TEMPLATE)
        .override_usage(help::USAGE)
        .subcommand(Command::new(storage::NAME))
        .subcommand(cluster::command())
        .subcommand(completions::command())
        .subcommands(OWN_TOOLS.iter().map(|tool| (tool.command)()))
        .subcommands(tools)
        .try_get_matches_from(arguments)
    {
        Ok(matches) => matches,
        Err(error) => return Action::Done(explain(error)),
    };
    let action = match matches.subcommand() {
        Some((completions::NAME, matches)) => {
            print!("{}", completions::script(matches));
            return Action::Done(ExitCode::SUCCESS);
        }
        Some((cluster::NAME, matches)) => cluster::options(matches).map(|options| Action::Cluster(Box::new(options))),
        Some((name, _)) => Err(format!("the command must come first, as in: ottla {name} --help").into()),
        None if matches.get_flag("check-config") => start::check(&matches).map(|()| Action::Done(ExitCode::SUCCESS)),
        None => start::wanted(&matches).map(|wanted| Action::Start(Box::new(wanted))),
    };
    action.unwrap_or_else(|line| {
        eprintln!("{}", ottla_system::log_format::failure(format!("ottla: {line}")));
        Action::Done(ExitCode::FAILURE)
    })
}

/// Runs the tool that the program was started as, or that its first argument names. Returns `None` if there is none.
fn run_tool(arguments: &[OsString]) -> Option<ExitCode> {
    let words = Vec::from_iter(arguments.iter().map(|word| word.to_string_lossy().into_owned()));
    let (program, rest) = words.split_first()?;
    let program = Path::new(program).file_name()?.to_str()?;
    run_like_kafka(program, rest).or_else(|| {
        let (first, rest) = rest.split_first()?;
        if first == cluster::NAME && !cluster::is_kafkas_tool(rest) {
            return None;
        }
        run_as_ottla(first, rest).or_else(|| run_like_kafka(first, rest))
    })
}

fn run_like_kafka(name: &str, arguments: &[String]) -> Option<ExitCode> {
    if ottla_tools::plain(name) == storage::NAME {
        return Some(storage::run(arguments));
    }
    Some(Tool::find(name)?.run(arguments.to_vec()))
}

fn run_as_ottla(name: &str, arguments: &[String]) -> Option<ExitCode> {
    if name == storage::NAME {
        return Some(storage::run_as_ottla(arguments));
    }
    Some(Tool::find_command(name)?.run_as_ottla(arguments))
}

/// Prints the help or version that was asked for, or else what is wrong with the arguments.
fn explain(mut error: clap::Error) -> ExitCode {
    if error.kind() == ErrorKind::UnknownArgument {
        // The usual tip is to put `--` before an unknown option, which would make it the name of a file.
        error.remove(ContextKind::Suggested);
        if error.get(ContextKind::InvalidArg) == Some(&ContextValue::String("--host".into())) {
            let tip = "to listen on another address, use --override listeners=PLAINTEXT://HOST:9092";
            error.remove(ContextKind::SuggestedArg);
            error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
        }
    }
    // If the terminal is closed, there is nowhere to report the error.
    let _ = error.print();
    match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => ExitCode::SUCCESS,
        _ => ExitCode::FAILURE,
    }
}
