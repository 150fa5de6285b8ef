//! Checks that the options of `kafka-streams-groups` can be combined.

use crate::tools::ended::Ended;
use crate::tools::group_offsets::reset::check_scenarios;
use crate::tools::options::Options;

const ACTIONS: [&str; 5] = ["list", "describe", "reset-offsets", "delete", "delete-offsets"];
/// Options that choose what `--describe` prints.
const REPORTS: [&str; 3] = ["members", "offsets", "state"];
/// The options that select groups, as error messages list them.
const SCOPE: &str = "[all-groups], [group]";

/// Checks the options, and reports the first mistake.
pub fn check(options: &Options) -> Result<(), Ended> {
    available(options)?;
    options.help_or_version("This tool helps to list, or describe streams groups.")?;
    options.require(&["bootstrap-server"])?;
    check_describe(options)?;
    check_delete(options)?;
    check_reset(options)?;
    check_internal_topics(options)?;
    let chooses_mode = options.has("dry-run") || options.has("execute");
    refuse_if(
        options,
        chooses_mode && !options.has("reset-offsets"),
        "Only Option [reset-offsets] accepts [execute] or [dry-run]",
    )?;
    options.exclude("list", &["members", "offsets"])?;
    options.exclude("group", &["all-groups", "list"])?;
    options.exclude("input-topic", &["list", "describe", "delete"])?;
    refuse_if(
        options,
        count(options, &ACTIONS) != 1,
        "Command must include exactly one action: --list, --describe, --delete, --reset-offsets, or --delete-offsets.",
    )
}

fn count(options: &Options, names: &[&str]) -> usize {
    names.iter().filter(|name| options.has(name)).count()
}

fn refuse_if(options: &Options, is_wrong: bool, message: &str) -> Result<(), Ended> {
    if is_wrong { Err(options.usage(message)) } else { Ok(()) }
}

/// Reports options that are given without the option they belong to.
fn available(options: &Options) -> Result<(), Ended> {
    let belongs = |option: &str| options.has("describe") || option == "state" && options.has("list");
    let given = ["state", "members", "offsets", "verbose"].into_iter();
    let lost: Vec<&str> = given.filter(|option| options.has(option) && !belongs(option)).collect();
    if lost.is_empty() {
        return Ok(());
    }
    let lost = lost.join(", ");
    Err(Ended::failed(format!(
        "Option(s) [{lost}] are unavailable given other options on the command line"
    )))
}

/// If this action is given, it needs groups.
fn check_scope(options: &Options, action: &str) -> Result<(), Ended> {
    let is_missing = options.has(action) && count(options, &["group", "all-groups"]) == 0;
    refuse_if(
        options,
        is_missing,
        &format!("Option [{action}] takes one of these options: {SCOPE}"),
    )
}

fn check_describe(options: &Options) -> Result<(), Ended> {
    if !options.has("describe") {
        return Ok(());
    }
    check_scope(options, "describe")?;
    refuse_if(
        options,
        count(options, &REPORTS) > 1,
        "Option [describe] takes at most one of these options: [members], [offsets], [state]",
    )?;
    let has_value = options.text("state")?.is_some();
    refuse_if(
        options,
        has_value,
        "Option [describe] does not take a value for [state]",
    )
}

/// Checks `--delete` and `--delete-offsets`.
fn check_delete(options: &Options) -> Result<(), Ended> {
    let (has_topics, groups) = (
        count(options, &["input-topic", "all-input-topics"]) > 0,
        options.texts("group"),
    );
    check_scope(options, "delete")?;
    refuse_if(
        options,
        options.has("delete") && has_topics,
        "Kafka Streams does not support topic-specific offset deletion from a streams group.",
    )?;
    if !options.has("delete-offsets") {
        return Ok(());
    }
    refuse_if(
        options,
        !has_topics || groups.is_empty(),
        "Option [delete-offsets] takes the [group] and one of these options: [all-input-topics], [input-topic]",
    )?;
    let found = groups.join(", ");
    let message = format!("Option [delete-offsets] supports only one [group] at a time, but found: [{found}]");
    refuse_if(options, groups.len() > 1, &message)
}

fn check_reset(options: &Options) -> Result<(), Ended> {
    if !options.has("reset-offsets") {
        return Ok(());
    }
    let modes = count(options, &["dry-run", "execute"]);
    refuse_if(
        options,
        modes == 2,
        "Option [reset-offsets] only accepts one of [execute] and [dry-run]",
    )?;
    refuse_if(
        options,
        modes == 0,
        "Option [reset-offsets] takes the option: [execute] or [dry-run]",
    )?;
    check_scope(options, "reset-offsets")?;
    check_scenarios(options)
}

/// Topics are deleted only together with a group, or with a reset that is executed.
fn check_internal_topics(options: &Options) -> Result<(), Ended> {
    let (resets, executes) = (options.has("reset-offsets"), options.has("execute"));
    if !options.has("delete-all-internal-topics") {
        return refuse_if(
            options,
            options.has("delete-internal-topic") && !(resets && executes),
            "Option [delete-internal-topic] takes [reset-offsets] when [execute] is used.",
        );
    }
    refuse_if(
        options,
        !resets && !options.has("delete"),
        "Option [delete-all-internal-topics] takes one of these options: [delete], [reset-offsets]",
    )?;
    refuse_if(
        options,
        resets && !executes,
        "Option [delete-all-internal-topics] takes [execute] when [reset-offsets] is used.",
    )
}
