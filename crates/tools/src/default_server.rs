//! Lets `ottla topics` and the like connect to the broker that a plain `ottla` starts.
//!
//! Under the names of Kafka's scripts, the tools demand an address as those do.

use crate::usage::Usage;

pub const DEFAULT_SERVER: &str = "localhost:9092";

/// Adds `--bootstrap-server`, unless the command line may say in any way where the cluster is.
pub fn with_default_server(usage: &Usage, mut arguments: Vec<String>) -> Vec<String> {
    let takes_server = |usage: &Usage| usage.options().any(|option| option.name() == "--bootstrap-server");
    let Some(first) = arguments
        .first()
        .filter(|_| !arguments.iter().any(|word| names_cluster(usage, word)))
    else {
        return arguments;
    };
    let position = match usage.commands.iter().find(|command| command.name == first) {
        Some(command) if takes_server(command) => 1,
        // Without commands, a first word that is no option is the old form of `e2e-latency`.
        _ if takes_server(usage) && (first.starts_with('-') || !usage.commands.is_empty()) => 0,
        _ => return arguments,
    };
    arguments.splice(position..position, ["--bootstrap-server".into(), DEFAULT_SERVER.into()]);
    arguments
}

/// Options may be abbreviated. A file of client properties may have an address, or be meant for another cluster.
fn names_cluster(usage: &Usage, word: &str) -> bool {
    let name = word.split('=').next().unwrap_or_default();
    let option = name.strip_prefix('-').unwrap_or_default().trim_start_matches('-');
    word.contains("bootstrap.servers")
        || matches!(option, "b" | "C" | "c")
        || ["boot", "command-c"].iter().any(|start| option.starts_with(start))
        || (option.starts_with("co") && !usage.commands.is_empty())
        || option.ends_with(".config")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Tool;

    #[test]
    fn the_address_is_added_where_the_tool_expects_it_and_never_overrides_another() {
        for expected in [
            "topics @ --create --topic bootstrap --config retention.ms=1",
            "features @ describe",
            "cluster cluster-id @",
            "cluster cluster-id -C a:1",
            "cluster cluster-id -c file",
            "cluster unregister --id 2 --config file",
            "topics --list --command-config file",
            "topics --list --bootstrap-server=a:1",
            "configs --describe --bootstrap-controller a:1",
            "producer-perf-test --command-property bootstrap.servers=a:1",
            "producer-perf-test --producer.config file",
            "e2e-latency a:1 t 1 1 1",
            "dump-log --files f",
            "topics",
        ] {
            let (name, line) = expected.split_once(' ').unwrap_or((expected, ""));
            let given = line.split_whitespace().filter(|word| *word != "@").map(str::to_owned);
            let words = with_default_server(Tool::find(name).unwrap().usage, given.collect());
            assert_eq!(words.join(" "), line.replace('@', "--bootstrap-server localhost:9092"));
        }
    }
}
