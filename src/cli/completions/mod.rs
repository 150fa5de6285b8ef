//! `ottla completions SHELL`: prints a script that completes tools and options. The script asks the tools for their
//! options.

use crate::cli::help;
use clap::{Arg, ArgMatches, Command};
use ottla_tools::TOOLS;

pub const NAME: &str = "completions";

const SHELLS: [&str; 3] = ["bash", "fish", "zsh"];

pub fn command() -> Command {
    Command::new(NAME)
        .about("Print a shell completion script, as in: eval \"$(ottla completions bash)\"")
        .arg(Arg::new("shell").required(true).value_parser(SHELLS))
}

/// Returns the script for the chosen shell, with the names of all commands and of Kafka's scripts filled in. zsh runs
/// the script for bash through `bashcompinit`.
pub fn script(matches: &ArgMatches) -> String {
    let script = match matches.get_one::<String>("shell").map(String::as_str) {
        Some("fish") => include_str!("fish"),
        Some("zsh") => concat!("autoload -U +X bashcompinit && bashcompinit\n", include_str!("bash")),
        _ => include_str!("bash"),
    };
    let commands = help::commands();
    let scripts: Vec<String> = TOOLS
        .iter()
        .map(|tool| tool.name)
        .flat_map(|tool| [format!("kafka-{tool}"), format!("kafka-{tool}.sh")])
        .collect();
    script
        .replace("@COMMANDS@", &commands.join(" "))
        .replace("@SCRIPTS@", &scripts.join(" "))
}
