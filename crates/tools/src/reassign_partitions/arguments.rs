//! Checks that the options of `kafka-reassign-partitions` can be combined.

use crate::exit::ToolExit;
use crate::options::Options;

const PURPOSE: &str = "This tool helps to move topic partitions between replicas.";

/// Each action with the options that it requires, and others that it allows.
const ACTIONS: [(&str, &[&str], &[&str]); 5] = [
    (
        "generate",
        &["topics-to-move-json-file", "broker-list"],
        &["bootstrap-server", "command-config", "disable-rack-aware"],
    ),
    (
        "execute",
        &["reassignment-json-file"],
        &[
            "additional",
            "bootstrap-server",
            "command-config",
            "throttle",
            "replica-alter-log-dirs-throttle",
            "timeout",
            "disallow-replication-factor-change",
            "wait",
        ],
    ),
    (
        "verify",
        &["reassignment-json-file"],
        &["bootstrap-server", "command-config", "preserve-throttles", "wait"],
    ),
    (
        "cancel",
        &["reassignment-json-file"],
        &[
            "bootstrap-server",
            "bootstrap-controller",
            "command-config",
            "preserve-throttles",
            "timeout",
        ],
    ),
    (
        "list",
        &[],
        &["bootstrap-server", "bootstrap-controller", "command-config"],
    ),
];

/// Checks that there is exactly one action, with all options that it requires and none that it does not allow.
pub fn check(options: &Options) -> Result<(), ToolExit> {
    options.help_or_version(PURPOSE)?;
    let chosen: Vec<_> = ACTIONS.iter().filter(|(action, ..)| options.has(action)).collect();
    let [(action, needed, allowed)] = chosen[..] else {
        let actions = ACTIONS.map(|(action, ..)| format!("--{action}")).join(", ");
        return Err(options.usage(format_args!("Command must include exactly one action: {actions}")));
    };
    match (options.has("bootstrap-server"), options.has("bootstrap-controller")) {
        (true, true) => {
            return Err(options.usage("Please don't specify both --bootstrap-server and --bootstrap-controller"));
        }
        (false, false) => {
            return Err(options.usage("Please specify either --bootstrap-server or --bootstrap-controller"));
        }
        _ => {}
    }
    options.require(needed)?;
    let fits = |option: &str| option == *action || needed.contains(&option) || allowed.contains(&option);
    match options.names().into_iter().find(|option| !fits(option)) {
        Some(other) => Err(options.usage(format_args!(
            "Option \"[{other}]\" can't be used with action \"[{action}]\""
        ))),
        None => Ok(()),
    }
}
