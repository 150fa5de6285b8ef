//! `kafka-groups`: lists groups of all types.
//!
//! Unlike `kafka-consumer-groups`, it also shows share groups, streams groups, and classic groups of other protocols
//! such as Kafka Connect's.

use crate::exit::ToolExit;
use crate::options::Options;
use crate::usage::{GENERAL, Usage, actions, option, section};
use crate::{admin, java_order, missing_config, print_line, style};
use ottla_messages::list_groups_response::ListedGroup;

#[rustfmt::skip]
pub const USAGE: Usage = Usage {
    name: "ottla groups",
    about: "List groups of all types",
    sections: &[
        actions(&[option("--list", "Print the id, type and protocol of each group").required()]),
        section("Options", &[
            option("--consumer", "Only consumer groups of both protocols, and groups that just store offsets"),
            option("--share", "Only share groups"),
            option("--streams", "Only streams groups"),
            option("--group-type <TYPE>", "Only groups of this type: classic, consumer, share or streams"),
            option("--protocol <NAME>", "Only groups with this protocol type, such as consumer or connect"),
        ]),
        GENERAL,
    ],
    examples: &[
        ("List all groups", "ottla groups list"),
        ("Find consumers that still use the classic protocol",
         "ottla groups list --group-type classic --protocol consumer"),
    ],
    ..Usage::EMPTY
};

/// The group types, spelled as the tool prints them.
const TYPES: [&str; 4] = ["Classic", "Consumer", "Share", "Streams"];

pub async fn run(arguments: Vec<String>) -> Result<(), ToolExit> {
    let options = Options::parse_or_explain(&USAGE, &arguments)?;
    if !options.has("bootstrap-server") && !options.has("help") && !options.has("version") {
        return Err(options.usage("Missing required option(s) [bootstrap-server]"));
    }
    options.help_or_version()?;
    if !options.has("list") {
        return Err(options.usage("Command must include exactly one action: --list."));
    }
    let wanted = GroupFilter::read(&options)?;
    options.exclude("consumer", &["group-type", "protocol", "share", "streams"])?;
    options.exclude("share", &["consumer", "group-type", "protocol", "streams"])?;
    options.exclude("streams", &["consumer", "group-type", "protocol", "share"])?;
    let failed = |reason: String| {
        ToolExit::failed_openly(style::decoration("Error while executing groups command : ").to_owned() + &reason)
    };
    if let Some(file) = missing_config(&options)? {
        return Err(ToolExit::failed(file));
    }
    let mut client = admin(&options).await.map_err(|ended| failed(ended.into_text()))?;
    let groups = client
        .groups(&[], &[])
        .await
        .map_err(|failure| failed(style::reason(&failure)))?;
    let mut groups: Vec<ListedGroup> = groups.into_values().filter(|group| wanted.includes(group)).collect();
    java_order::sort(&mut groups, java_order::DEFAULT_CAPACITY, |group| &group.group_id);
    let lines = groups
        .iter()
        .map(|group| [group.group_id.as_str(), type_of(group), &group.protocol_type]);
    let width = lines
        .clone()
        .flatten()
        .map(|cell| cell.chars().count())
        .max()
        .unwrap_or(0)
        .max(20);
    for [id, kind, protocol] in std::iter::once(["GROUP", "TYPE", "PROTOCOL"]).chain(lines) {
        print_line(format_args!("{id:<width$} {kind:<width$} {protocol:<width$}"));
    }
    Ok(())
}

/// Returns the type of a group as the tools print it. Brokers may spell it in another case.
pub fn type_of(group: &ListedGroup) -> &'static str {
    let known = |kind: &&str| kind.eq_ignore_ascii_case(&group.group_type);
    match TYPES.into_iter().find(known) {
        Some(kind) => kind,
        None if group.group_type.is_empty() => "",
        None => "Unknown",
    }
}

/// Selects the groups to print.
struct GroupFilter<'a> {
    /// The value of `--group-type`, spelled as in `TYPES`.
    kind: Option<&'static str>,
    protocol: Option<&'a str>,
    /// Whether `--consumer` is given. It selects consumer groups of both protocols, and groups that only store offsets.
    consumer: bool,
    share: bool,
    streams: bool,
}

impl GroupFilter<'_> {
    fn read(options: &Options) -> Result<GroupFilter<'_>, ToolExit> {
        let kind = match options.text("group-type")? {
            None => None,
            Some(name) => {
                let kind = TYPES.into_iter().find(|kind| kind.eq_ignore_ascii_case(name));
                Some(kind.ok_or_else(|| ToolExit::failed("--group-type must be a valid group type."))?)
            }
        };
        Ok(GroupFilter {
            kind,
            protocol: options.text("protocol")?,
            consumer: options.has("consumer"),
            share: options.has("share"),
            streams: options.has("streams"),
        })
    }

    /// Whether a group is printed. If both `--group-type` and `--protocol` are given, both must match.
    fn includes(&self, group: &ListedGroup) -> bool {
        let protocol = group.protocol_type.as_str();
        let is = |kind: &str| type_of(group) == kind;
        if self.kind.is_some() || self.protocol.is_some() {
            self.kind.is_none_or(is) && self.protocol.is_none_or(|wanted| wanted == protocol)
        } else if self.consumer {
            protocol == "consumer" || protocol.is_empty() || is("Consumer")
        } else if self.share {
            is("Share")
        } else if self.streams {
            is("Streams")
        } else {
            true
        }
    }
}
