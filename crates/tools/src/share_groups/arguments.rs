//! Checks that the options of `kafka-share-groups` can be combined.

use crate::exit::ToolExit;
use crate::group_tool::{ACTIONS, check_available, check_describe, check_reset_mode, count, refuse_if};
use crate::options::Options;

/// Options that tell where to reset offsets to.
const SCENARIOS: [&str; 3] = ["to-datetime", "to-earliest", "to-latest"];

/// Checks the options, and reports the first mistake.
pub fn check(options: &Options) -> Result<(), ToolExit> {
    check_available(options)?;
    options.help_or_version("This tool helps to list, describe, reset and delete share groups.")?;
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
    for needed in [&["all-topics", "topic"][..], &SCENARIOS] {
        let message = format!(
            "Option [reset-offsets] takes one of these options: [{}]",
            needed.join("], [")
        );
        refuse_if(options, count(options, needed) == 0, &message)?;
    }
    options.exclude("to-datetime", &["to-earliest", "to-latest"])?;
    options.exclude("to-earliest", &["to-latest"])
}
