//! Checks that the options of `kafka-streams-groups` can be combined.

use crate::exit::ToolExit;
use crate::group_offsets::reset::check_scenarios;
use crate::group_tool::{ACTIONS, check_available, check_describe, check_reset_mode, check_scope, count, refuse_if};
use crate::options::Options;

/// Checks the options, and reports the first mistake.
pub fn check(options: &Options) -> Result<(), ToolExit> {
    check_available(options)?;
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

/// Checks `--delete` and `--delete-offsets`.
fn check_delete(options: &Options) -> Result<(), ToolExit> {
    let has_topics = count(options, &["input-topic", "all-input-topics"]) > 0;
    let groups = options.texts("group");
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

fn check_reset(options: &Options) -> Result<(), ToolExit> {
    if !options.has("reset-offsets") {
        return Ok(());
    }
    check_reset_mode(options)?;
    check_scope(options, "reset-offsets")?;
    check_scenarios(options)
}

/// Topics are deleted only together with a group, or with a reset that is executed.
fn check_internal_topics(options: &Options) -> Result<(), ToolExit> {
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
