//! Checks that the options of `kafka-share-groups` can be combined.

use crate::exit::ToolExit;
use crate::group_offsets::reset::{
    DRY_RUN, EXECUTE, EXPORT, FROM_FILE, TO_CURRENT, TO_DATETIME, TO_EARLIEST, TO_LATEST, TO_OFFSET,
};
use crate::group_tool::{
    ACTIONS, ALL_GROUPS, GENERAL, GROUP, GROUPS, MEMBERS, STATE, VERBOSE, check_available, check_describe,
    check_dry_run, check_reset_mode, count, refuse_if,
};
use crate::options::Options;
use crate::usage::Effect::Destructive;
use crate::usage::{Usage, actions, at_most_one, option, section};

#[rustfmt::skip]
pub const USAGE: Usage = Usage {
    name: "ottla share-groups",
    about: "List, describe and delete share groups; reset offsets",
    sections: &[
        actions(&[
            option("--list", "Print the ids of the groups"),
            option("--describe", "Print the start offsets and lag of groups, their members or their state").of(GROUPS),
            option("--reset-offsets", "Compute new start offsets for one --group that has no members").of(GROUP),
            option("--delete", "Delete groups that have no members").of(GROUPS).effect(Destructive),
            option("--delete-offsets", "Delete the offsets that --group has for --topic").of(GROUP).effect(Destructive),
        ]),
        section("Selection", &[
            option("--group <ID>", "A group; can be repeated to describe or delete"),
            ALL_GROUPS,
            option("--topic <NAME[:N,...]>", "A topic, or for a reset also some of its partitions; can be repeated"),
            option("--all-topics", "Reset all partitions for which the group has an offset"),
        ]),
        section("Listing and describing", &[
            option("--offsets", "Describe start offsets and lag (the default)"),
            MEMBERS,
            STATE,
            VERBOSE,
        ]),
        at_most_one("Where to reset to", &[
            TO_EARLIEST,
            TO_LATEST,
            TO_DATETIME,
            TO_OFFSET.since_kafka_4_4(),
            TO_CURRENT.since_kafka_4_4(),
            FROM_FILE.since_kafka_4_4(),
        ]),
        section("Resetting", &[DRY_RUN, EXECUTE, EXPORT.since_kafka_4_4()]),
        GENERAL,
    ],
    examples: &[
        ("List the groups with their states", "ottla share-groups list --state"),
        ("Show the lag of a group", "ottla share-groups describe workers"),
        ("Deliver all records again to a stopped group",
         "ottla share-groups reset-offsets workers --topic jobs --to-earliest --execute"),
    ],
    ..Usage::EMPTY
};

/// Options that tell where to reset offsets to.
const SCENARIOS: [&str; 3] = ["to-datetime", "to-earliest", "to-latest"];
/// Those that Kafka 4.4 has added. The message about a missing scenario does not list them.
pub const ADDED_SCENARIOS: [&str; 3] = ["to-offset", "to-current", "from-file"];

/// Checks the options, and reports the first mistake.
pub fn check(options: &Options) -> Result<(), ToolExit> {
    check_available(options)?;
    options.help_or_version()?;
    options.require(&["bootstrap-server"])?;
    check_describe(options)?;
    if options.has("delete") {
        check_delete(options)?;
    }
    let is_incomplete = options.has("delete-offsets") && count(options, &["group", "topic"]) < 2;
    let message = "Option [delete-offsets] takes the following options: [group], [topic]";
    refuse_if(options, is_incomplete, message)?;
    if options.has("reset-offsets") {
        check_reset(options)?;
    }
    check_dry_run(options)?;
    options.exclude("group", &["all-groups", "list"])?;
    options.exclude("topic", &["list", "describe"])?;
    let message =
        "Command must include exactly one action: --list, --describe, --delete, --reset-offsets, --delete-offsets.";
    refuse_if(options, count(options, &ACTIONS) != 1, message)
}

fn check_delete(options: &Options) -> Result<(), ToolExit> {
    let mistake = match count(options, &["group", "all-groups"]) {
        0 => "takes the options [group] or [all-groups]",
        2 => "takes either [group] or [all-groups], not both.",
        _ if options.has("topic") => "does not take the option: [topic]",
        _ => return Ok(()),
    };
    Err(options.usage(format_args!("Option [delete] {mistake}")))
}

fn check_reset(options: &Options) -> Result<(), ToolExit> {
    check_reset_mode(options)?;
    let message = "Option [reset-offsets] takes the option: [group]";
    refuse_if(options, !options.has("group"), message)?;
    let scopes = ["all-topics", "topic"];
    for (needed, added) in [(&scopes[..], &["from-file"][..]), (&SCENARIOS, &ADDED_SCENARIOS)] {
        let message = format!(
            "Option [reset-offsets] takes one of these options: [{}]",
            needed.join("], [")
        );
        refuse_if(options, count(options, needed) + count(options, added) == 0, &message)?;
    }
    options.exclude("topic", &["from-file"])?;
    options.exclude("all-topics", &["from-file"])?;
    // The message names two scenarios in this order.
    let mut rest = &[
        "to-offset",
        "to-datetime",
        "to-earliest",
        "to-latest",
        "to-current",
        "from-file",
    ][..];
    while let [scenario, others @ ..] = rest {
        options.exclude(scenario, others)?;
        rest = others;
    }
    Ok(())
}
