//! Checks that the options of `kafka-streams-groups` can be combined.

use crate::exit::ToolExit;
use crate::group_offsets::reset::{NEW_OFFSETS, RESETTING, check_scenarios};
use crate::group_tool::{
    ACTIONS, ALL_GROUPS, GENERAL, GROUP, GROUPS, MEMBERS, STATE, VERBOSE, check_available, check_describe,
    check_reset_mode, check_scope, count, refuse_if,
};
use crate::options::Options;
use crate::usage::Effect::Destructive;
use crate::usage::{Usage, actions, option, section};

#[rustfmt::skip]
pub const USAGE: Usage = Usage {
    name: "ottla streams-groups",
    about: "List, describe and delete Kafka Streams groups; reset offsets",
    sections: &[
        actions(&[
            option("--list", "Print the ids of the groups"),
            option("--describe", "Print the lag of groups, their members or their state").of(GROUPS),
            option("--reset-offsets", "Compute new offsets for groups that have no members")
                .of(GROUP.or("--all-groups")),
            option("--delete", "Delete groups that have no members, with their offsets").of(GROUPS).effect(Destructive),
            option("--delete-offsets", "Delete the offsets that one --group has for input topics")
                .of(GROUP).effect(Destructive),
        ]),
        section("Selection", &[
            option("--group <ID>", "A group, which is the application.id; can be repeated"),
            ALL_GROUPS,
            option("--input-topic <NAME[:N,...]>",
                "A topic or some of its partitions, to reset or delete offsets; can be repeated"),
            option("--all-input-topics", "All partitions of the application's source topics"),
        ]),
        section("Listing and describing", &[
            option("--offsets", "Describe the lag (the default)"),
            MEMBERS,
            STATE,
            VERBOSE,
        ]),
        NEW_OFFSETS,
        RESETTING,
        section("Internal topics", &[
            option("--delete-internal-topic <NAME>", "After an executed reset, delete this topic; can be repeated"),
            option("--delete-all-internal-topics",
                "After an executed reset or --delete, delete the changelog and repartition topics"),
        ]),
        GENERAL,
    ],
    notes: "\
--shift-by and --to-current skip partitions that have no committed offset. To set
offsets before the first start of an application, use --input-topic or --from-file.
A reset exits with 1 if any selected group gets no new offsets.",
    examples: &[
        ("Show the members of an application and their tasks", "ottla streams-groups describe counter --members"),
        ("Reset a stopped application so that it reprocesses its input",
         "ottla streams-groups reset-offsets counter --all-input-topics --to-earliest --delete-all-internal-topics \
          --execute"),
    ],
    ..Usage::EMPTY
};

/// Checks the options, and reports the first mistake.
pub fn check(options: &Options) -> Result<(), ToolExit> {
    check_available(options)?;
    options.help_or_version()?;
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
    options.exclude("all-input-topics", &["input-topic"])?;
    check_scenarios(options)
}

/// Topics are deleted only together with a group, or with a reset that is executed.
fn check_internal_topics(options: &Options) -> Result<(), ToolExit> {
    let (resets, executes) = (options.has("reset-offsets"), options.has("execute"));
    if !options.has("delete-all-internal-topics") {
        refuse_if(
            options,
            options.has("delete-internal-topic") && options.has("delete"),
            "Option [delete-internal-topic] can't be used with [delete]. Use [delete-all-internal-topics] instead.",
        )?;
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
