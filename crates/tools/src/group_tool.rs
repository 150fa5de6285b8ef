//! What `kafka-share-groups` and `kafka-streams-groups` have in common: how they connect, list and select groups, and
//! some checks of their options.

use crate::exit::ToolExit;
use crate::options::Options;
use crate::table::widest;
use crate::usage::{
    BOOTSTRAP_SERVER, COMMAND_CONFIG, HELP, OptionDeclaration, Section, Subject, VERSION, option, section, subject,
};
use crate::{admin, failures, java_exceptions, java_order, missing_config, print_error, print_line, style};
use ottla_client::client::Client;
use ottla_client::client::coordinators::CoordinatorKey;
use ottla_client::client::failure::ClientError;
use ottla_messages::list_groups_response::ListedGroup;
use ottla_types::NodeId;
use std::fmt::Display;
use std::time::Duration;

// These options are also those of `kafka-consumer-groups`.
pub const ALL_GROUPS: OptionDeclaration = option("--all-groups", "All groups of this tool's type");
pub const MEMBERS: OptionDeclaration = option("--members", "Describe the members");
pub const STATE: OptionDeclaration = option(
    "--state [STATE,...]",
    "Describe the state. With --list, show the state; a value filters by state",
);
pub const VERBOSE: OptionDeclaration = option("--verbose", "Describe with more columns, such as epochs");

#[rustfmt::skip]
pub const GENERAL: Section = section("General options", &[
    BOOTSTRAP_SERVER.required(),
    COMMAND_CONFIG,
    option("--timeout <MS>", "Timeout for each request to the cluster [default: 30000]"),
    HELP,
    VERSION,
]);

pub const GROUP: Subject = subject("<GROUP>", "--group");
pub const GROUPS: Subject = subject("<GROUP>...", "--group").or("--all-groups");

pub const ACTIONS: [&str; 5] = ["list", "describe", "reset-offsets", "delete", "delete-offsets"];

/// A tool for groups of one type.
pub struct GroupTool {
    /// The type, as ListGroups names it.
    pub group_type: &'static str,
    /// States that such a group may be in.
    pub states: &'static [&'static str],
    /// Ends the tool with this reason.
    pub failed: fn(String) -> ToolExit,
}

impl GroupTool {
    pub async fn connect(&self, options: &Options) -> Result<Client, ToolExit> {
        let mut client = connect(options, self.failed).await?;
        let timeout = options.parsed("timeout");
        let timeout = timeout.map_err(|ended| options.usage(ended.into_text()))?;
        client.set_timeout(Duration::from_millis(timeout.unwrap_or(30_000)));
        Ok(client)
    }

    /// Prints the ids of the groups. `--state` adds a column, and also filters if it has a value.
    pub async fn list(&self, client: &mut Client, options: &Options) -> Result<(), ToolExit> {
        if !options.has("state") {
            self.groups(client)
                .await?
                .iter()
                .for_each(|group| print_line(&group.group_id));
            return Ok(());
        }
        let list = options.text("state")?.unwrap_or_default();
        let find = |name: &str| {
            self.states
                .iter()
                .copied()
                .find(|state| state.eq_ignore_ascii_case(name.trim()))
        };
        let states: Option<Vec<&str>> = list.split_terminator(',').map(find).collect();
        let states = states.ok_or_else(|| {
            let valid = self.states.join(", ");
            options.usage(format_args!("Invalid state list '{list}'. Valid states are: {valid}"))
        })?;
        let groups = self.groups_in(client, &states).await;
        let groups = groups.map_err(|failure| (self.failed)(java_exceptions::exception(&failure)))?;
        let width = widest(groups.iter().map(|group| group.group_id.as_str()));
        print_line(format_args!("{:<width$} STATE", "GROUP"));
        for group in &groups {
            print_line(format_args!(
                "{:<width$} {}",
                group.group_id.as_str(),
                group.group_state
            ));
        }
        Ok(())
    }

    /// Fetches all groups of the type.
    pub async fn groups(&self, client: &mut Client) -> Result<Vec<ListedGroup>, ToolExit> {
        let groups = self.groups_in(client, &[]).await;
        groups.map_err(|failure| (self.failed)(java_exceptions::wrapped(&failure)))
    }

    /// Fetches groups in the order in which Kafka's client returns them.
    async fn groups_in(&self, client: &mut Client, states: &[&str]) -> Result<Vec<ListedGroup>, ClientError> {
        let mut groups: Vec<ListedGroup> = client.groups(states, &[self.group_type]).await?.into_values().collect();
        java_order::sort(&mut groups, java_order::DEFAULT_CAPACITY, |group| &group.group_id);
        Ok(groups)
    }

    /// Returns the groups that `--group` or `--all-groups` selects.
    pub async fn selected_groups(&self, client: &mut Client, options: &Options) -> Result<Vec<String>, ToolExit> {
        if !options.has("all-groups") {
            return Ok(options.texts("group").into_iter().map(str::to_owned).collect());
        }
        let groups = self.groups(client).await?;
        Ok(groups.into_iter().map(|group| group.group_id.into()).collect())
    }

    /// Like `selected_groups`, but each group once, and in the order of a Java hash map.
    pub async fn distinct_selected_groups(
        &self,
        client: &mut Client,
        options: &Options,
    ) -> Result<Vec<String>, ToolExit> {
        let mut groups = self.selected_groups(client, options).await?;
        groups.sort_unstable();
        groups.dedup();
        java_order::sort(&mut groups, java_order::DEFAULT_CAPACITY, |id| id);
        Ok(groups)
    }
}

/// `failed` ends the tool with a reason.
pub async fn connect(options: &Options, failed: fn(String) -> ToolExit) -> Result<Client, ToolExit> {
    if let Some(file) = missing_config(options)? {
        return Err(failed(format!("java.nio.file.NoSuchFileException: {file}")));
    }
    admin(options).await.map_err(|ended| {
        if !style::is_kafka() {
            return ended;
        }
        let text = ended.into_text();
        let (text, reason) = text.split_once('\n').unwrap_or((&text, ""));
        print_error(reason);
        failed(text.to_owned())
    })
}

/// The id of a group's coordinator, and its host and port. `call` names the call for error messages.
pub async fn coordinator(client: &mut Client, call: &str, group: &str) -> Result<(NodeId, String), ClientError> {
    let node = client.coordinator(call, CoordinatorKey::Group(group)).await?;
    let brokers = client.brokers("listNodes").await?;
    let address = brokers.iter().find(|(broker, _)| *broker == node);
    let address = address.map(|(_, address)| format!("{}:{}", address.host, address.port));
    Ok((node, address.unwrap_or_default()))
}

/// Formats ids like `'a', 'b'`.
pub fn quoted<'a>(ids: impl Iterator<Item = &'a String>) -> String {
    ids.map(|id| format!("'{id}'")).collect::<Vec<_>>().join(", ")
}

/// Reports the groups that could not be deleted, each with its reason. `kind` is a word like `consumer`.
pub fn report_undeleted(kind: &str, groups: &[(String, String)]) {
    if style::is_kafka() {
        print_line(format_args!("\nError: Deletion of some {kind} groups failed:"));
    }
    let bullet = style::decoration("* ");
    for (id, reason) in groups {
        let due_to = style::decoration(" due to");
        failures::report_openly(format_args!(
            "{bullet}Group '{id}' could not be deleted{due_to}: {reason}"
        ));
    }
}

/// Words the error that ends a tool. `kind` is a word like `consumer`.
pub fn command_failed(kind: &str, reason: impl Display) -> String {
    style::wording(
        format_args!("\nError: Executing {kind} group command failed due to {reason}"),
        &reason,
    )
}

/// How many of these options are given.
pub fn count(options: &Options, names: &[&str]) -> usize {
    names.iter().filter(|name| options.has(name)).count()
}

pub fn refuse_if(options: &Options, is_wrong: bool, message: &str) -> Result<(), ToolExit> {
    if is_wrong { Err(options.usage(message)) } else { Ok(()) }
}

/// Reports options that are given without the option they belong to.
pub fn check_available(options: &Options) -> Result<(), ToolExit> {
    let belongs = |option: &str| options.has("describe") || option == "state" && options.has("list");
    let given = ["state", "members", "offsets", "verbose"].into_iter();
    let lost: Vec<&str> = given.filter(|option| options.has(option) && !belongs(option)).collect();
    if lost.is_empty() {
        return Ok(());
    }
    Err(options.unavailable(&lost))
}

/// If this action is given, it needs groups.
pub fn check_scope(options: &Options, action: &str) -> Result<(), ToolExit> {
    let is_missing = options.has(action) && count(options, &["group", "all-groups"]) == 0;
    let message = format!("Option [{action}] takes one of these options: [all-groups], [group]");
    refuse_if(options, is_missing, &message)
}

pub fn check_describe(options: &Options) -> Result<(), ToolExit> {
    if !options.has("describe") {
        return Ok(());
    }
    check_scope(options, "describe")?;
    let reports = count(options, &["members", "offsets", "state"]);
    let message = "Option [describe] takes at most one of these options: [members], [offsets], [state]";
    refuse_if(options, reports > 1, message)?;
    let message = "Option [describe] does not take a value for [state]";
    refuse_if(options, options.text("state")?.is_some(), message)
}

/// Kafka's tools ignore `--dry-run` when they delete, which a user does not expect.
pub fn check_dry_run(options: &Options) -> Result<(), ToolExit> {
    if style::is_kafka() {
        return Ok(());
    }
    options.exclude("dry-run", &["delete", "delete-offsets"])
}

/// A reset needs either `--dry-run` or `--execute`.
pub fn check_reset_mode(options: &Options) -> Result<(), ToolExit> {
    match count(options, &["dry-run", "execute"]) {
        0 => Err(options.usage("Option [reset-offsets] takes the option: [execute] or [dry-run]")),
        1 => Ok(()),
        _ => Err(options.usage("Option [reset-offsets] only accepts one of [execute] and [dry-run]")),
    }
}
