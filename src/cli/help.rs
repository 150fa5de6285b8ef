//! The layout of `ottla --help`, `ottla help COMMAND`, and the answer to a command that does not exist.

use crate::cli::{cluster, completions, run_as_ottla};
use ottla_tools::{OWN_TOOLS, SHORT_NAMES, TOOLS, similar, storage};
use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;

const NAME: &str = "help";

/// The layout of `ottla --help`. The commands are listed in a text file, because clap cannot group them under headings.
pub const TEMPLATE: &str = concat!(
    "{about}\n\n{usage-heading} {usage}\n\nArguments:\n{positionals}\n\nOptions:\n{options}\n\n",
    include_str!("commands.txt")
);

/// A command takes none of the broker's options, which clap's own usage line would suggest.
pub const USAGE: &str = "ottla [OPTIONS] [server.properties]\n       ottla <COMMAND> [ARGUMENTS]";

/// Tools of Apache Kafka that this program does not have.
const ONLY_IN_KAFKA: [&str; 7] = [
    "client-metrics",
    "jmx",
    "metadata-shell",
    "replica-verification",
    "share-consumer-perf-test",
    "streams-application-reset",
    "verifiable-share-consumer",
];

/// The largest `similar::distance` at which a command is suggested: one letter too many, or two wrong ones.
const TYPO: usize = 4;

/// The names of all commands, sorted.
pub fn commands() -> Vec<&'static str> {
    let own = [cluster::NAME, completions::NAME, NAME, storage::NAME];
    let mut commands: Vec<&str> = own
        .into_iter()
        .chain(TOOLS.iter().chain(SHORT_NAMES).map(|tool| tool.name))
        .collect();
    commands.extend(OWN_TOOLS.iter().map(|tool| tool.name));
    commands.sort_unstable();
    commands.dedup();
    commands
}

/// Prints the help of a tool, or says that a command does not exist. Returns `None` for all other command lines, which
/// includes the help of the program's own commands.
pub fn answer(arguments: &[OsString]) -> Option<ExitCode> {
    let words = arguments.iter().skip(1).map(|word| word.to_string_lossy().into_owned());
    let words: Vec<String> = words.collect();
    let unknown = match &words[..] {
        [help, name, rest @ ..] if help == NAME => {
            let arguments = [rest, &["--help".to_owned()]].concat();
            // `ottla help cluster` is about the local cluster. With a command, it is about Kafka's tool.
            if (name != cluster::NAME || !rest.is_empty())
                && let Some(code) = run_as_ottla(ottla_tools::plain(name), &arguments)
            {
                return Some(code);
            }
            name
        }
        [first, ..] if !may_be_a_file(first) => first,
        _ => return None,
    };
    if unknown.starts_with('-') || commands().contains(&unknown.as_str()) {
        return None;
    }
    eprintln!("ottla: {}", advice(unknown));
    Some(ExitCode::FAILURE)
}

/// Whether the first argument may be meant as a configuration file.
fn may_be_a_file(word: &str) -> bool {
    let path = Path::new(word);
    // Bytes that are not UTF-8 were replaced, so such a file would not be found here.
    ottla_tools::plain(word).contains(['/', '.', char::REPLACEMENT_CHARACTER]) || path.exists() && !path.is_dir()
}

fn advice(word: &str) -> String {
    let name = ottla_tools::plain(word).to_lowercase();
    if ONLY_IN_KAFKA.contains(&name.as_str()) {
        return format!("Kafka's tool {name} is not supported by Ottla yet. `ottla --help` lists the commands.");
    }
    let hint = match (name.as_str(), &closest(&name)[..]) {
        ("start" | "run" | "serve" | "server" | "server-start" | "broker", _) => {
            "`ottla` without a command starts a broker.".to_owned()
        }
        ("version", _) => "Did you mean `ottla --version`?".to_owned(),
        (_, []) => "`ottla --help` lists the commands.".to_owned(),
        (_, names) => format!("Did you mean `ottla {}`?", names.join("` or `ottla ")),
    };
    format!("there is no command '{word}'. {hint}")
}

/// Returns the commands that contain the word, or else those that differ from it by a typo.
fn closest(word: &str) -> Vec<&'static str> {
    let mut commands = commands();
    let contains = |name: &&str| word.len() > 2 && name.contains(word);
    if commands.iter().any(contains) {
        commands.retain(contains);
    } else {
        let best = commands.iter().map(|name| similar::distance(word, name)).min();
        commands.retain(|name| best.filter(|best| *best <= TYPO) == Some(similar::distance(word, name)));
    }
    commands
}
