//! Checks that the options of `kafka-topics` can be combined, and reads the topic that they describe.

use crate::exit::ToolExit;
use crate::java_exceptions::not_a_number;
use crate::options::Options;
use crate::output::{self, Output};
use crate::style::{decoration, wording};
use crate::usage::Effect::Destructive;
use crate::usage::{GENERAL, Subject, TOPIC, Usage, actions, option, section, subject};
use crate::{print_error, print_line};
use ottla_config::{BrokerConfig, Properties, topic};
use ottla_types::NodeId;
use std::collections::BTreeSet;

#[rustfmt::skip]
pub const USAGE: Usage = Usage {
    name: "ottla topics",
    about: "Create, list, describe, alter and delete topics",
    sections: &[
        actions(&[
            option("--list", "Print the names of topics").of(SOME_TOPICS),
            option("--describe", "Print the configs, leaders and replicas of topics").of(SOME_TOPICS),
            option("--create", "Create a topic").of(TOPIC),
            option("--alter", "Add partitions. `ottla configs` changes configs").of(TOPIC),
            option("--delete", "Delete topics with all their records").of(TOPIC).effect(Destructive),
        ]),
        section("Topics", &[
            option("--topic <NAME>", "The topic. Except for a new topic, it may be a regular expression"),
            option("--topic-id <ID>", "Describe the topic with this id"),
            option("--exclude-internal", "Exclude internal topics such as __consumer_offsets"),
            option("--if-exists", "Succeed even if no topic matches"),
            option("--if-not-exists", "Succeed even if the topic to create exists"),
        ]),
        section("Creating and altering", &[
            option("--partitions <N>", "Number of partitions in total [default: the cluster's]"),
            option("--replication-factor <N>", "Number of replicas of a new topic [default: the cluster's]"),
            option("--replica-assignment <LIST>",
                "The brokers of each partition: 1:2,2:3 is two partitions with two replicas"),
            option("--config <KEY=VALUE>", "A config of a new topic; can be repeated"),
            option("--delete-config <KEY>", "Has no effect, except for a warning"),
        ]),
        section("Describing", &[
            option("--under-replicated-partitions", "Only partitions with replicas that are out of sync"),
            option("--at-min-isr-partitions", "Only partitions with exactly min.insync.replicas in sync"),
            option("--under-min-isr-partitions", "Only partitions with fewer than min.insync.replicas in sync"),
            option("--unavailable-partitions", "Only partitions without a live leader"),
            option("--topics-with-overrides", "Only topics with configs that are not defaults, without partitions"),
            option("--partition-size-limit-per-response <N>", "Partitions to ask for in one request [default: 2000]"),
            output::OPTION,
        ]),
        GENERAL,
    ],
    examples: &[
        ("Create a topic that keeps records for one day",
         "ottla topics create orders --partitions 6 --config retention.ms=86400000"),
        ("Show its partitions", "ottla topics describe orders"),
        ("Find under-replicated partitions", "ottla topics describe --under-replicated-partitions"),
    ],
    ..Usage::EMPTY
};

const SOME_TOPICS: Subject = subject("[TOPIC]", "--topic");

const ACTIONS: [&str; 5] = ["alter", "create", "describe", "list", "delete"];
/// Options of `--describe` that select partitions in a certain state.
const REPORTS: [&str; 4] = [
    "under-replicated-partitions",
    "under-min-isr-partitions",
    "at-min-isr-partitions",
    "unavailable-partitions",
];
/// Hint after the error for `--alter` with `--config`.
const OTHER_TOOL: &str = " (To alter topic configurations, the kafka-configs tool can be used.)";

/// Checks that there is exactly one action, and that the other options suit it. Also handles `--help` and `--version`.
pub fn check(options: &Options, format: Output) -> Result<(), ToolExit> {
    options.help_or_version()?;
    if ACTIONS.iter().filter(|action| options.has(action)).count() != 1 {
        return Err(
            options.usage("Command must include exactly one action: --list, --describe, --create, --alter or --delete")
        );
    }
    if options.has("delete-config") {
        print_error(
            "delete-config option is no longer supported and deprecated since version 4.0. The config will be fully removed in \
             future releases.",
        );
    }
    check_missing(options, format)?;
    check_together(options)
}

/// Checks that the action has the options that it needs.
fn check_missing(options: &Options, format: Output) -> Result<(), ToolExit> {
    if !options.has("bootstrap-server") {
        return Err(ToolExit::failed("--bootstrap-server must be specified"));
    }
    if options.has("describe") && options.has("if-exists") {
        match (options.has("topic"), options.has("topic-id")) {
            (false, false) => return Err(options.usage("--topic or --topic-id is required to describe a topic")),
            (true, true) if format == Output::Text => print_line(
                "Only topic id will be used when both --topic and --topic-id are specified and topicId is not Uuid.ZERO_UUID",
            ),
            _ => {}
        }
    }
    if !options.has("list") && !options.has("describe") {
        options.require(&["topic"])?;
    }
    if options.has("alter") {
        if options.has("config") {
            let wrong = "Option combination \"[[bootstrap-server], [config]]\" can't be used with option \"[alter]\"";
            return Err(options.usage(wording(
                format_args!("{wrong}{OTHER_TOOL}"),
                "To change the configs of a topic, use `ottla configs alter`.",
            )));
        }
        options.require(&["partitions"])?;
    }
    Ok(())
}

/// Checks that each option is given only with the actions that it belongs to, and not with options that contradict it.
fn check_together(options: &Options) -> Result<(), ToolExit> {
    let all_but = |allowed: &[&str]| -> Vec<&'static str> {
        ACTIONS
            .iter()
            .copied()
            .filter(|action| !allowed.contains(action))
            .collect()
    };
    let exclude = |used: &str, others: Vec<&'static str>| options.exclude(used, &others);
    exclude("config", all_but(&["alter", "create"]))?;
    exclude("partitions", all_but(&["alter", "create"]))?;
    exclude("replication-factor", all_but(&["create"]))?;
    exclude("replica-assignment", all_but(&["alter", "create"]))?;
    if options.has("create") {
        exclude("replica-assignment", vec!["partitions", "replication-factor"])?;
    }
    for report in REPORTS {
        let mut others = all_but(&["describe"]);
        others.push("topics-with-overrides");
        exclude(report, others)?;
    }
    let mut others = all_but(&["describe"]);
    others.extend(REPORTS);
    exclude("topics-with-overrides", others)?;
    exclude("if-exists", all_but(&["alter", "delete", "describe"]))?;
    exclude("if-not-exists", all_but(&["create"]))?;
    exclude("exclude-internal", all_but(&["list", "describe"]))
}

/// A topic to create or change.
pub struct TopicSpec {
    pub name: String,
    /// `None` if `--partitions` is not given. A new topic then gets the broker's default.
    pub partitions: Option<i32>,
    /// The replication factor as given. It may be out of range, which `check` reports.
    factor: Option<i32>,
    /// The same value as the protocol needs it. `None` if it is not given or does not fit.
    pub replication_factor: Option<i16>,
    /// The brokers of each partition, in the order of the partitions. It is empty without `--replica-assignment`.
    pub assignment: Vec<Vec<NodeId>>,
    pub configs: Properties,
}

impl TopicSpec {
    pub fn read(options: &Options) -> Result<TopicSpec, ToolExit> {
        let assignment = options.text("replica-assignment")?.unwrap_or_default();
        let factor = options.parsed::<i32>("replication-factor")?;
        Ok(TopicSpec {
            name: options.text("topic")?.unwrap_or_default().to_owned(),
            partitions: options.parsed("partitions")?,
            factor,
            replication_factor: factor.and_then(|factor| factor.try_into().ok()),
            assignment: match assignment {
                "" => Vec::new(),
                text => read_assignment(text)?,
            },
            configs: read_configs(&options.texts("config"))?,
        })
    }

    /// Checks the ranges of the replication factor and of the number of partitions.
    pub fn check(&self) -> Result<(), ToolExit> {
        if self
            .factor
            .is_some_and(|factor| !(1..=i16::MAX.into()).contains(&factor))
        {
            let max = i16::MAX;
            return Err(ToolExit::failed(format!(
                "The replication factor must be between 1 and {max} inclusive"
            )));
        }
        match self.partitions {
            Some(..1) => Err(ToolExit::failed("The partitions must be greater than 0")),
            _ => Ok(()),
        }
    }
}

/// Parses a text like `1:2,2:3`: the first partition has replicas on brokers 1 and 2, the second on 2 and 3. All
/// partitions must have the same number of replicas, and none may list a broker twice.
fn read_assignment(text: &str) -> Result<Vec<Vec<NodeId>>, ToolExit> {
    let mut partitions: Vec<Vec<NodeId>> = Vec::new();
    for partition in text.trim_end_matches(',').split(',') {
        let ids = partition.split(':').map(|id| {
            let id = id.trim();
            id.parse::<NodeId>().map_err(|_| ToolExit::failed(not_a_number(id)))
        });
        let ids: Vec<NodeId> = ids.collect::<Result<_, _>>()?;
        let mut seen = BTreeSet::new();
        let twice: BTreeSet<NodeId> = ids.iter().copied().filter(|id| !seen.insert(*id)).collect();
        if !twice.is_empty() {
            let twice: Vec<String> = twice.iter().map(NodeId::to_string).collect();
            return Err(ToolExit::failed(format!(
                "Partition replica lists may not contain duplicate entries: {}",
                twice.join(",")
            )));
        }
        if partitions.first().is_some_and(|first| first.len() != ids.len()) {
            let index = partitions.len();
            return Err(ToolExit::failed(format!(
                "Partition {index} has different replication factor: {ids:?}"
            )));
        }
        partitions.push(ids);
    }
    Ok(partitions)
}

/// Reads and validates configs. Like Kafka's tool, this reports mistakes without asking a broker.
fn read_configs(texts: &[&str]) -> Result<Properties, ToolExit> {
    let mut configs = Properties::new();
    for text in texts {
        match text.split('=').map(str::trim).collect::<Vec<_>>()[..] {
            [name, value] => {
                configs.insert(name.to_owned(), value.to_owned());
            }
            _ => {
                return Err(ToolExit::failed(format!(
                    "{}Invalid topic config: all configs to be added must be in the format \"key=val\".",
                    decoration("requirement failed: ")
                )));
            }
        }
    }
    if !configs.is_empty() {
        // The checks for tiered storage depend on the settings of the real brokers.
        let mut checked = configs.clone();
        checked.retain(|key, value| key != "remote.storage.enable" || !value.eq_ignore_ascii_case("true"));
        let judged = BrokerConfig::from_properties(&default_broker());
        let judged = judged.and_then(|broker| topic::validate(&broker, &Properties::new(), &checked));
        judged.map_err(|error| ToolExit::failed(error.to_string()))?;
    }
    Ok(configs)
}

/// A broker with default settings, against which topic configs are validated.
fn default_broker() -> Properties {
    let needed = [
        ("node.id", "1"),
        ("process.roles", "broker"),
        ("controller.listener.names", "CONTROLLER"),
        ("controller.quorum.bootstrap.servers", "localhost:9093"),
    ];
    let pairs = needed.map(|(name, value)| (name.to_owned(), value.to_owned()));
    pairs.into_iter().collect()
}
