//! The command lines of Ottla's own tools, which use clap.

use crate::environment::{DEFAULT_SERVER, Defaults, Given};
use crate::exit::ToolExit;
use crate::style::{with_help_hint, with_hint};
use crate::target_cluster::{self, CommandLine};
use clap::error::ErrorKind;
use clap::{Arg, ArgAction, ArgMatches, Command};
use std::ffi::OsString;

/// The exit code after a mistake in the command line. For `search` and `doctor`, 1 is a result.
const USAGE_ERROR: u8 = 2;

pub fn option(name: &'static str, value: &'static str, help: &'static str) -> Arg {
    Arg::new(name).long(name).value_name(value).help(help)
}

pub fn flag(name: &'static str, help: &'static str) -> Arg {
    Arg::new(name).long(name).action(ArgAction::SetTrue).help(help)
}

/// The options that say how to reach the cluster. `complete` fills them in from the environment.
pub fn connection() -> [Arg; 2] {
    [
        option(
            "bootstrap-server",
            "HOST:PORT,...",
            "Brokers to connect to [env: OTTLA_BOOTSTRAP_SERVER]",
        )
        .default_value(DEFAULT_SERVER),
        option(
            "command-config",
            "FILE",
            "Client properties file, such as for TLS [env: OTTLA_COMMAND_CONFIG]",
        )
        // The file is probably meant for another cluster than the default one.
        .requires("bootstrap-server"),
    ]
}

pub fn text<'a>(options: &'a ArgMatches, name: &str) -> Option<&'a str> {
    options.get_one::<String>(name).map(String::as_str)
}

/// Adds the connection options that the environment has, and checks the arguments, which begin with the tool's name.
/// Ends the tool if they are wrong or ask for the help.
pub fn complete(mut command: Command, arguments: &[OsString]) -> Result<Vec<OsString>, ToolExit> {
    let mut arguments = arguments.to_vec();
    // The help and most mistakes do not depend on the environment.
    match command.try_get_matches_from_mut(&arguments) {
        Err(error) if error.kind() != ErrorKind::MissingRequiredArgument => return Err(explain(&error)),
        _ => {}
    }
    let subcommand = arguments.get(1).and_then(|name| command.find_subcommand(name));
    let is_address = |option: &Arg| option.get_id() == "bootstrap-server";
    if subcommand.unwrap_or(&command).get_arguments().any(is_address) {
        let given = Given {
            has_address: value_of("--bootstrap-server", &arguments).is_some(),
            file: value_of("--command-config", &arguments),
        };
        let defaults = Defaults::find(&given).map_err(|ended| ended.with_code(USAGE_ERROR))?;
        let end = arguments
            .iter()
            .position(|word| word == "--")
            .unwrap_or(arguments.len());
        arguments.splice(end..end, defaults.options().map(OsString::from));
        target_cluster::remember(CommandLine {
            is_destructive: false,
            address_source: defaults.address_source,
        });
    }
    command
        .try_get_matches_from(&arguments)
        .map_err(|error| explain(&error))?;
    Ok(arguments)
}

/// Finds the value of an option in a command line that may still lack required options.
fn value_of<'a>(name: &str, arguments: &'a [OsString]) -> Option<&'a str> {
    let mut words = arguments.iter().map(|word| word.to_str().unwrap_or_default());
    let word = words.find(|word| word.split('=').next() == Some(name))?;
    word.split_once('=').map(|(_, value)| value).or_else(|| words.next())
}

/// Clap's text has paragraphs for the mistake, for a tip and for the usage. The first two become a line each.
fn explain(error: &clap::Error) -> ToolExit {
    let text = error.to_string();
    if !error.use_stderr() {
        return ToolExit::told(text.trim_end());
    }
    let paragraphs = text.split("\n\n");
    let mut lines = paragraphs.map(|paragraph| Vec::from_iter(paragraph.lines().map(str::trim)).join(" "));
    let mistake = lines.next().unwrap_or_default();
    let mistake = mistake.trim_start_matches("error: ");
    let message = match lines.next().as_ref().and_then(|line| line.strip_prefix("tip: ")) {
        Some(tip) => with_hint(mistake, tip),
        None => with_help_hint(mistake),
    };
    ToolExit::failed(message).with_code(USAGE_ERROR)
}
