//! Checks that the options of `kafka-reassign-partitions` can be combined.

use crate::exit::ToolExit;
use crate::options::Options;
use crate::usage::Effect::Destructive;
use crate::usage::{COMMAND_CONFIG, HELP, Subject, Usage, VERSION, actions, exactly_one, option, section, subject};

#[rustfmt::skip]
pub const USAGE: Usage = Usage {
    name: "ottla reassign-partitions",
    about: "Move replicas between brokers or log directories",
    sections: &[
        actions(&[
            option("--generate", "Print the current assignment and a new plan; changes nothing"),
            option("--execute", "Start the moves of a plan").of(PLAN).effect(Destructive),
            option("--verify", "Check whether a plan is complete and, if so, remove its throttles").of(PLAN),
            option("--cancel", "Stop the moves of a plan, and remove its throttles").of(PLAN).effect(Destructive),
            option("--list", "Print the moves that are running"),
            option("--remove-throttles", "Remove the throttles that finished moves have left behind")
                .effect(Destructive).only_in_ottla(),
        ]),
        section("Generating", &[
            option("--topics-to-move-json-file <FILE>", "The topics, as in {\"topics\": [{\"topic\": \"orders\"}]}"),
            option("--broker-list <ID,...>", "The brokers to place the replicas on"),
            option("--disable-rack-aware", "Place replicas without regard to racks"),
        ]),
        section("Moving", &[
            option("--reassignment-json-file <FILE>", "The plan, in the format that --generate prints"),
            option("--throttle <BYTES>", "Limit on each broker's reassignment traffic, in bytes per second"),
            option("--replica-alter-log-dirs-throttle <BYTES>",
                "Limit on moves between a broker's log directories, in bytes per second"),
            option("--additional", "Start even if other moves are running, or change the throttle"),
            option("--disallow-replication-factor-change", "Reject moves that change the number of replicas"),
            option("--preserve-throttles", "With --verify or --cancel, leave the throttles in place"),
            option("--timeout <MS>", "Timeout for starting moves between log directories [default: 10000]"),
            option("--wait", "With --execute or --verify, wait for the moves to finish, then verify").only_in_ottla(),
        ]),
        exactly_one("Connection", &[
            option("--bootstrap-server [HOST:PORT,...]", "Brokers to connect to"),
            option("--bootstrap-controller [HOST:PORT,...]", "Controllers to connect to; only for --list and --cancel"),
        ]),
        section("General options", &[COMMAND_CONFIG, HELP, VERSION]),
    ],
    examples: &[
        ("Make a plan that puts topics on brokers 1 to 3",
         "ottla reassign-partitions generate --topics-to-move-json-file topics.json --broker-list 1,2,3"),
        ("Execute the plan at 50 MB/s, and wait for it to finish",
         "ottla reassign-partitions execute plan.json --throttle 50000000 --wait"),
        ("See what is moving", "ottla reassign-partitions list"),
    ],
    ..Usage::EMPTY
};

const PLAN: Subject = subject("<FILE>", "--reassignment-json-file");

/// Each action with the options that it requires, and others that it allows.
const ACTIONS: [(&str, &[&str], &[&str]); 6] = [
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
    ("remove-throttles", &[], &["bootstrap-server", "command-config"]),
];

/// Checks that there is exactly one action, with all options that it requires and none that it does not allow.
pub fn check(options: &Options) -> Result<(), ToolExit> {
    options.help_or_version()?;
    let chosen: Vec<_> = ACTIONS.iter().filter(|(action, ..)| options.has(action)).collect();
    let [(action, needed, allowed)] = chosen[..] else {
        let message = "Command must include exactly one action: --generate, --execute, --verify, --cancel, --list";
        return Err(options.usage(message));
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
