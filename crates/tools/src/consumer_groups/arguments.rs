//! Checks that the options of `kafka-consumer-groups` can be combined.

use crate::exit::ToolExit;
use crate::group_offsets::reset::{NEW_OFFSETS, RESETTING, check_scenarios};
use crate::group_tool::{ALL_GROUPS, GENERAL, GROUP, GROUPS, MEMBERS, STATE, VERBOSE, check_dry_run};
use crate::options::Options;
use crate::style::wording;
use crate::usage::Effect::{Destructive, Offline};
use crate::usage::{Usage, actions, option, section};
use crate::{output, print_error};

#[rustfmt::skip]
pub const USAGE: Usage = Usage {
    name: "ottla consumer-groups",
    about: "List, describe and delete consumer groups; show lag, reset offsets",
    sections: &[
        actions(&[
            option("--list", "Print the ids of the groups"),
            option("--describe", "Print the offsets and lag of groups, their members or their state").of(GROUPS),
            option("--reset-offsets", "Compute new offsets for groups that have no members")
                .of(GROUP.or("--all-groups")),
            option("--delete", "Delete groups that have no members, with their offsets").of(GROUPS).effect(Destructive),
            option("--delete-offsets", "Delete the offsets that --group has for --topic").of(GROUP).effect(Destructive),
            option("--validate-regex <REGEX>", "Check a subscription pattern; needs no broker").effect(Offline),
        ]),
        section("Selection", &[
            option("--group <ID>", "A group; can be repeated"),
            ALL_GROUPS,
            option("--topic <NAME[:N,...]>",
                "A topic or some of its partitions, to reset or delete offsets; can be repeated"),
            option("--all-topics", "Reset all partitions for which the group has an offset"),
        ]),
        section("Listing and describing", &[
            option("--offsets", "Describe offsets and lag (the default)"),
            MEMBERS,
            STATE,
            option("--type [TYPE,...]",
                "With --list, show the group type; a value (classic or consumer) filters by type"),
            VERBOSE,
            output::OPTION,
        ]),
        NEW_OFFSETS,
        RESETTING,
        GENERAL,
    ],
    examples: &[
        ("Show the lag of a group", "ottla consumer-groups describe shop"),
        ("List the groups that have members", "ottla consumer-groups list --state stable"),
        ("Let a stopped group read the last hour again",
         "ottla consumer-groups reset-offsets shop --topic orders --by-duration PT1H --execute"),
    ],
    ..Usage::EMPTY
};

const ACTIONS: [&str; 6] = [
    "list",
    "describe",
    "delete",
    "reset-offsets",
    "delete-offsets",
    "validate-regex",
];
/// Options that choose what `--describe` prints.
const REPORTS: [&str; 3] = ["members", "offsets", "state"];
/// The options that select groups, as error messages list them.
const SCOPE: &str = "[group], [all-groups]";
/// Warning for `--reset-offsets` with neither `--dry-run` nor `--execute`. The tool then does a dry run.
const NO_ACTION: &str = "WARN: No action will be performed as the --execute option is missing. In version 5.0, this command will \
                         require either --dry-run or --execute to be specified. You should add the --dry-run option explicitly if \
                         you are scripting this command and want to keep the current default behavior without prompting.";

/// Checks the options, and reports the first mistake. The value of a scenario like `--to-offset` is checked later, in
/// `reset.rs`.
pub fn check(options: &Options) -> Result<(), ToolExit> {
    available(options)?;
    options.help_or_version()?;
    if !options.has("validate-regex") {
        options.require(&["bootstrap-server"])?;
    }
    let scoped = options.has("group") || options.has("all-groups");
    if options.has("describe") {
        check_describe(options, scoped)?;
    }
    if options.has("delete") {
        if !scoped {
            return Err(options.usage(format_args!("Option [delete] takes one of these options: {SCOPE}")));
        }
        if options.has("topic") {
            return Err(
                options.usage("The consumer does not support topic-specific offset deletion from a consumer group.")
            );
        }
    }
    if options.has("delete-offsets") && !(options.has("group") && options.has("topic")) {
        return Err(options.usage("Option [delete-offsets] takes the following options: [group], [topic]"));
    }
    if options.has("reset-offsets") {
        check_reset(options, scoped)?;
    }
    check_dry_run(options)?;
    options.exclude("group", &["all-groups"])?;
    options.exclude("group", &["list"])?;
    options.exclude("topic", &["list", "describe"])?;
    if ACTIONS.iter().filter(|action| options.has(action)).count() != 1 {
        let actions = ACTIONS.map(|action| format!("--{action}")).join(", ");
        return Err(options.usage(format_args!("Command must include exactly one action: {actions}")));
    }
    Ok(())
}

/// Reports options that are given without the option they belong to.
fn available(options: &Options) -> Result<(), ToolExit> {
    let alone = |option: &&str, with: &[&str]| options.has(option) && !with.iter().any(|with| options.has(with));
    let described = ["members", "verbose", "offsets"]
        .into_iter()
        .filter(|option| alone(option, &["describe"]));
    let listed = ["state"]
        .into_iter()
        .filter(|option| alone(option, &["describe", "list"]));
    let typed = ["type"].into_iter().filter(|option| alone(option, &["list"]));
    let lost: Vec<&str> = described.chain(listed).chain(typed).collect();
    if lost.is_empty() {
        Ok(())
    } else {
        Err(options.unavailable(&lost))
    }
}

fn check_describe(options: &Options, scoped: bool) -> Result<(), ToolExit> {
    if !scoped {
        return Err(options.usage(format_args!("Option [describe] takes one of these options: {SCOPE}")));
    }
    if REPORTS.iter().filter(|report| options.has(report)).count() > 1 {
        let reports = REPORTS.map(|report| format!("[{report}]")).join(", ");
        return Err(options.usage(format_args!(
            "Option [describe] takes at most one of these options: {reports}"
        )));
    }
    match options.text("state")? {
        Some(_) => Err(options.usage("Option [describe] does not take a value for [state]")),
        None => Ok(()),
    }
}

/// Checks that `--reset-offsets` has groups and at most one scenario.
fn check_reset(options: &Options, scoped: bool) -> Result<(), ToolExit> {
    match (options.has("dry-run"), options.has("execute")) {
        (true, true) => {
            return Err(options.usage("Option [reset-offsets] only accepts one of [execute] and [dry-run]"));
        }
        (false, false) => print_error(wording(
            NO_ACTION,
            "This is a dry run. To commit the new offsets, add --execute.",
        )),
        _ => {}
    }
    if !scoped {
        return Err(options.usage(format_args!(
            "Option [reset-offsets] takes one of these options: {SCOPE}"
        )));
    }
    check_scenarios(options)
}
