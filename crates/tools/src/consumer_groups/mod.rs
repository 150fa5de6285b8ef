//! `kafka-consumer-groups`: lists, describes, resets and deletes consumer groups.
//!
//! `arguments.rs` checks the options, and `run` passes each action to the file of that name. In Kafka's style, most
//! errors after that check go to standard output and leave the exit code at 0.

mod arguments;
mod delete;
mod describe;
mod json;
mod members;
mod reset;

pub use crate::consumer_groups::arguments::USAGE;
use crate::consumer_groups::members::DescribeGroupError;
use crate::exit::ToolExit;
use crate::group_offsets::OffsetsError;
use crate::group_tool::{command_failed, connect};
use crate::groups::type_of;
use crate::options::Options;
use crate::output::Output;
use crate::{failures, java_exceptions, java_order, output, print_line};
use ottla_client::client::Client;
use ottla_client::client::failure::ClientError;
use ottla_decisions::group::consumer::Pattern;
use ottla_messages::list_groups_response::ListedGroup;
use ottla_types::ErrorCode;
use std::time::Duration;

/// States that a consumer group may be in.
const STATES: [&str; 7] = [
    "PreparingRebalance",
    "CompletingRebalance",
    "Stable",
    "Dead",
    "Empty",
    "Assigning",
    "Reconciling",
];
/// The group types that this tool handles. `kafka-groups` lists the others, too.
const TYPES: [&str; 2] = ["Classic", "Consumer"];
/// Protocol types of consumer groups. The type is empty if no consumer has ever joined.
const PROTOCOL_TYPES: [&str; 2] = ["", "consumer"];

pub async fn run(arguments: Vec<String>) -> Result<(), ToolExit> {
    let options = Options::parse(&USAGE, &arguments)?;
    let format = Output::read(&options, &["delete", "delete-offsets", "validate-regex", "export"])?;
    arguments::check(&options)?;
    act(&options, format).await.map_err(|ended| format.failure(ended))
}

async fn act(options: &Options, format: Output) -> Result<(), ToolExit> {
    // `--validate-regex` needs no cluster. The pattern is compiled here.
    if let Some(regex) = options.text("validate-regex")? {
        match Pattern::compile(regex) {
            Ok(_) => print_line(format_args!("The regular expression `{regex}` is valid.")),
            Err(fault) => {
                failures::report_openly(format_args!("The regular expression `{regex}` is invalid: {fault}."))
            }
        }
        return Ok(());
    }
    let mut client = connect(options, failed).await?;
    let timeout = options.parsed("timeout").map_err(|ended| failed(ended.into_text()))?;
    client.set_timeout(Duration::from_millis(timeout.unwrap_or(30_000)));
    if options.has("list") {
        list(&mut client, options, format).await
    } else if options.has("describe") {
        describe::run(&mut client, options, format).await
    } else if options.has("delete") {
        delete::groups(&mut client, options).await
    } else if options.has("reset-offsets") {
        reset::run(&mut client, options, format).await
    } else {
        delete::offsets(&mut client, options).await
    }
}

/// Returns true if a consumer group, or a classic group of any protocol, has this id.
pub(crate) async fn exists(client: &mut Client, id: &str) -> Result<bool, ClientError> {
    match members::describe(client, id).await {
        Ok(_) | Err(DescribeGroupError::NoConsumers(_)) => Ok(true),
        Err(DescribeGroupError::Refused(failure)) if failure.code == ErrorCode::GroupIdNotFound => Ok(false),
        Err(DescribeGroupError::Refused(failure)) => Err(failure),
    }
}

fn failed(reason: impl std::fmt::Display) -> ToolExit {
    ToolExit::failed_with_success(command_failed("consumer", reason))
}

fn ended(error: OffsetsError) -> ToolExit {
    error.into_exit(failed)
}

/// For failures that Kafka's tool prints directly.
fn exception_of(failure: ClientError) -> ToolExit {
    failed(java_exceptions::exception(&failure))
}

/// For failures that Kafka's tool prints as the cause of an `ExecutionException`.
fn wrapped(failure: ClientError) -> ToolExit {
    failed(java_exceptions::wrapped(&failure))
}

/// Prints the ids of the consumer groups. `--type` and `--state` each add a column, and also filter if they have a
/// value.
async fn list(client: &mut Client, options: &Options, format: Output) -> Result<(), ToolExit> {
    let (with_type, with_state) = (options.has("type"), options.has("state"));
    let types = chosen(options, "type", &TYPES)?;
    let states = chosen(options, "state", &STATES)?;
    // Without these options, ask only for the group types that this tool handles.
    let types = if types.is_empty() && !with_type && !with_state {
        TYPES.to_vec()
    } else {
        types
    };
    let groups = consumer_groups(client, &states, &types).await.map_err(|failure| {
        if with_type || with_state {
            exception_of(failure)
        } else {
            wrapped(failure)
        }
    })?;
    if format == Output::Json {
        output::print(groups.iter().map(json::listed));
        return Ok(());
    }
    if !with_type && !with_state {
        groups.iter().for_each(|group| print_line(&group.group_id));
        return Ok(());
    }
    let width = groups
        .iter()
        .map(|group| group.group_id.chars().count())
        .max()
        .unwrap_or(0)
        .max(15)
        + 10;
    let line = |id: &str, kind: &str, state: &str| {
        let kind = if with_type {
            format!(" {kind:<20}")
        } else {
            String::new()
        };
        let state = if with_state {
            format!(" {state:<20}")
        } else {
            String::new()
        };
        print_line(format_args!("{id:<width$}{kind}{state}"));
    };
    line("GROUP", "TYPE", "STATE");
    for group in &groups {
        line(&group.group_id, known(type_of(group)), known(&group.group_state));
    }
    Ok(())
}

/// Returns `Unknown` for an empty type or state. Older brokers do not send them.
fn known(name: &str) -> &str {
    if name.is_empty() { "Unknown" } else { name }
}

/// Returns the names that an option lists, spelled as brokers spell them. The user may ignore upper and lower case.
fn chosen(options: &Options, option: &str, valid: &[&'static str]) -> Result<Vec<&'static str>, ToolExit> {
    let Some(list) = options.text(option)?.filter(|list| !list.is_empty()) else {
        return Ok(Vec::new());
    };
    let find = |name: &str| {
        valid
            .iter()
            .copied()
            .find(|valid| valid.eq_ignore_ascii_case(name.trim()))
    };
    let found: Option<Vec<&str>> = list.split(',').map(find).collect();
    found.ok_or_else(|| {
        let valid = valid.join(", ");
        let (plural, are) = if option == "type" {
            ("types", "types")
        } else {
            ("state", "states")
        };
        options.usage(format_args!("Invalid {plural} list '{list}'. Valid {are} are: {valid}"))
    })
}

/// Fetches the consumer groups, in the order in which Kafka's client returns them.
async fn consumer_groups(
    client: &mut Client,
    states: &[&str],
    types: &[&str],
) -> Result<Vec<ListedGroup>, ClientError> {
    let groups = client.groups(states, types).await?.into_values();
    let mut groups: Vec<ListedGroup> = groups
        .filter(|group| PROTOCOL_TYPES.contains(&group.protocol_type.as_str()))
        .collect();
    java_order::sort(&mut groups, java_order::DEFAULT_CAPACITY, |group| &group.group_id);
    Ok(groups)
}

/// Returns the groups that `--group` or `--all-groups` selects.
async fn selected_groups(client: &mut Client, options: &Options) -> Result<Vec<String>, ToolExit> {
    if !options.has("all-groups") {
        return Ok(options.texts("group").into_iter().map(str::to_owned).collect());
    }
    let groups = consumer_groups(client, &[], &TYPES).await.map_err(wrapped)?;
    Ok(groups.into_iter().map(|group| group.group_id.into()).collect())
}
