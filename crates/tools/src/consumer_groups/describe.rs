//! `kafka-consumer-groups --describe`: prints the offsets, members or state of groups.

use crate::consumer_groups::members::{DescribeGroupError, Group, Member};
use crate::consumer_groups::{exception_of, failed, json, members, selected_groups, wrapped};
use crate::exit::ToolExit;
use crate::group_offsets::error;
use crate::java_exceptions::{ILLEGAL_ARGUMENT, thrown};
use crate::options::Options;
use crate::output::Output;
use crate::{failures, output, print_error, print_line};
use ottla_client::client::Client;
use ottla_client::client::coordinators::CoordinatorKey;
use ottla_client::client::offsets::{Committed, committed};
use ottla_client::client::partitions::{LATEST, TopicPartition};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

/// Printed instead of an unknown value.
const MISSING: &str = "-";

/// Describes all selected groups before it prints any, so a group that cannot be described leaves no partial output.
/// Offsets are printed unless `--members` or `--state` is given.
pub async fn run(client: &mut Client, options: &Options, format: Output) -> Result<(), ToolExit> {
    let mut groups = BTreeMap::new();
    for id in selected_groups(client, options).await? {
        let group = members::describe(client, &id).await.map_err(|wrong| match wrong {
            DescribeGroupError::Refused(failure) => exception_of(failure),
            DescribeGroupError::NoConsumers(text) => failed(thrown(ILLEGAL_ARGUMENT, text)),
        })?;
        groups.insert(id, group);
    }
    let verbose = options.has("verbose");
    if format == Output::Json {
        let mut entries = Vec::new();
        for group in groups.values() {
            let coordinator = client.coordinator("describeConsumerGroups", CoordinatorKey::Group(&group.id));
            let coordinator = coordinator.await.map_err(exception_of)?;
            entries.push(json::described(group, coordinator, &rows(client, group).await?));
        }
        output::print(entries);
    } else if options.has("members") {
        groups.values().for_each(|group| show_members(group, verbose));
    } else if options.has("state") {
        for group in groups.values() {
            show_state(client, group, verbose).await?;
        }
    } else {
        let mut shown = Vec::new();
        for group in groups.values() {
            let rows = rows(client, group).await?;
            shown.push((group, rows.iter().map(|row| cells(&group.id, row)).collect::<Vec<_>>()));
        }
        shown
            .iter()
            .for_each(|(group, rows)| show_offsets(group, rows, verbose));
    }
    Ok(())
}

/// Prints a note if the group is dead, empty or rebalancing. Returns `false` for a dead group, of which there is
/// nothing to show.
fn is_alive(group: &Group) -> bool {
    let id = &group.id;
    match group.state.as_str() {
        "Dead" => failures::report_openly(error(format_args!("Consumer group '{id}' does not exist."))),
        "Empty" => print_error(format_args!("\nConsumer group '{id}' has no active members.")),
        "Stable" => {}
        _ => print_error(format_args!("\nWarning: Consumer group '{id}' is rebalancing.")),
    }
    group.state != "Dead"
}

/// A partition that a group reads: its committed offset, its end, and the member that it is assigned to.
pub struct Row<'a> {
    pub partition: TopicPartition,
    /// `None` if the group has committed nothing for this partition.
    pub committed: Option<Committed>,
    /// `None` if the partition does not exist or has no leader.
    pub end: Option<i64>,
    pub member: Option<&'a Member>,
}

impl Row<'_> {
    /// The end offset minus the committed offset.
    pub fn lag(&self) -> Option<i64> {
        Some(self.end?.saturating_sub(self.committed?.offset))
    }
}

/// Rows of the table: members with the most partitions first, then partitions without a member.
async fn rows<'a>(client: &mut Client, group: &'a Group) -> Result<Vec<Row<'a>>, ToolExit> {
    let committed = committed(client, &group.id).await.map_err(wrapped)?;
    let mut readers: Vec<&Member> = group
        .members
        .iter()
        .filter(|member| !member.assigned.is_empty())
        .collect();
    readers.sort_by_key(|member| Reverse(member.assigned.len()));
    let assigned: BTreeSet<&TopicPartition> = readers.iter().flat_map(|member| &member.assigned).collect();
    let left = committed.keys().filter(|partition| !assigned.contains(partition));
    let read = readers
        .iter()
        .flat_map(|member| member.assigned.iter().map(|partition| (partition, Some(*member))));
    let all: Vec<(&TopicPartition, Option<&Member>)> = read.chain(left.map(|partition| (partition, None))).collect();
    let ends = ends(client, all.iter().map(|(partition, _)| *partition)).await?;
    let rows = all.into_iter().map(|(partition, member)| Row {
        partition: partition.clone(),
        committed: committed.get(partition).copied(),
        end: ends.get(partition).copied(),
        member,
    });
    Ok(rows.collect())
}

/// Fetches the end offsets of the partitions that exist and have a leader. A member may still be assigned a deleted
/// topic (KAFKA-17218).
async fn ends(
    client: &mut Client,
    partitions: impl Iterator<Item = &TopicPartition> + Clone,
) -> Result<BTreeMap<TopicPartition, i64>, ToolExit> {
    let topics = partitions.clone().map(|partition| partition.topic.as_str()).collect();
    let leaders = client.existing_leaders(&topics).await.map_err(wrapped)?;
    let led = partitions.filter(|partition| leaders.get(partition).is_some_and(Option::is_some));
    let wanted = led.map(|partition| (partition.clone(), LATEST)).collect();
    let found = client.offsets(&wanted).await.map_err(wrapped)?;
    let ends = found
        .into_iter()
        .map(|(partition, end)| Ok((partition, end.map_err(wrapped)?)));
    ends.collect()
}

fn or_missing(value: Option<impl Display>) -> String {
    value.map_or_else(|| MISSING.to_owned(), |value| value.to_string())
}

/// Returns the columns of a row, in the order of the titles in `show_offsets`.
fn cells(group: &str, row: &Row<'_>) -> [String; 10] {
    let offset = row.committed.map(|committed| committed.offset);
    [
        group.to_owned(),
        row.partition.topic.clone(),
        row.partition.index.to_string(),
        or_missing(row.committed.and_then(|committed| committed.leader_epoch)),
        or_missing(offset),
        or_missing(row.end),
        or_missing(row.lag()),
        or_missing(row.member.map(|member| &member.id)),
        or_missing(row.member.map(|member| &member.host)),
        or_missing(row.member.map(|member| &member.client)),
    ]
}

/// Prints the table of offsets. A group with neither assignments nor offsets gets no table.
fn show_offsets(group: &Group, rows: &[[String; 10]], verbose: bool) {
    if !is_alive(group) || rows.is_empty() {
        return;
    }
    let titles = [
        "GROUP",
        "TOPIC",
        "PARTITION",
        "LEADER-EPOCH",
        "CURRENT-OFFSET",
        "LOG-END-OFFSET",
        "LAG",
        "CONSUMER-ID",
        "HOST",
        "CLIENT-ID",
    ];
    let titles = titles.map(str::to_owned);
    // These columns are as wide as their longest value, the others have the widths of Kafka's tool.
    let longest = |column: usize| rows.iter().map(|row| width(&row[column])).max().unwrap_or(0).max(15);
    let widths = [longest(0), longest(1), 10, 15, 15, 15, 15, longest(7), longest(8), 0];
    let line = |row: &[String; 10]| {
        let cells = row.iter().zip(widths).enumerate();
        // Column 3, the leader epoch, is printed only with `--verbose`.
        let shown = cells.filter(|(column, _)| verbose || *column != 3);
        let cells: Vec<String> = shown.map(|(_, (cell, width))| format!("{cell:<width$}")).collect();
        format!("\n{}", cells.join(" "))
    };
    let lines: String = std::iter::once(&titles).chain(rows).map(line).collect();
    print_line(lines);
}

fn width(text: &str) -> usize {
    text.chars().count()
}

/// Formats partitions like `topic:0,1;other:2`.
fn assignment(partitions: &BTreeSet<TopicPartition>) -> String {
    let mut topics: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for partition in partitions {
        let indexes = topics.entry(&partition.topic).or_default();
        indexes.push(partition.index.to_string());
    }
    let mut topics: Vec<String> = topics
        .iter()
        .map(|(topic, indexes)| format!("{topic}:{}", indexes.join(",")))
        .collect();
    topics.sort_unstable();
    if topics.is_empty() {
        MISSING.to_owned()
    } else {
        topics.join(";")
    }
}

/// Titles of the columns that describe members.
const OF_MEMBERS: [&str; 11] = [
    "GROUP",
    "CONSUMER-ID",
    "GROUP-INSTANCE-ID",
    "HOST",
    "CLIENT-ID",
    "#PARTITIONS",
    "CURRENT-EPOCH",
    "CURRENT-ASSIGNMENT",
    "TARGET-EPOCH",
    "TARGET-ASSIGNMENT",
    "UPGRADED",
];

/// Prints the table of `--members`. The instance id appears only if the group has static members. Epochs and
/// assignments need `--verbose`, and UPGRADED also needs members of both protocols.
fn show_members(group: &Group, verbose: bool) {
    let filled = is_alive(group) && !group.members.is_empty();
    let members: &[Member] = &group.members;
    let longest = |min: usize, text: &dyn Fn(&Member) -> String| {
        let widths = members.iter().filter(|_| filled).map(|member| width(&text(member)));
        widths.max().unwrap_or(0).max(min)
    };
    let with_instance = members
        .iter()
        .any(|member| member.instance.as_ref().is_some_and(|id| !id.is_empty()));
    let mixed = [true, false]
        .iter()
        .all(|kind| members.iter().any(|member| member.upgraded == Some(*kind)));
    let instance = |member: &Member| member.instance.clone().unwrap_or_default();
    let widths = [
        longest(15, &|_| group.id.clone()),
        longest(15, &|member| member.id.clone()),
        longest(17, &instance),
        longest(15, &|member| member.host.clone()),
        longest(15, &|member| member.client.clone()),
        15,
        15,
        longest(20, &|member| assignment(&member.assigned)),
        15,
        longest(20, &|member| assignment(&member.target)),
        0,
    ];
    // The numbers are indexes into `OF_MEMBERS`.
    let shown = |column: usize| match column {
        2 => with_instance,
        10 => verbose && mixed,
        6.. => verbose,
        _ => true,
    };
    let line = |cells: [String; 11]| {
        let cells = cells
            .iter()
            .zip(widths)
            .enumerate()
            .filter(|(column, _)| shown(*column));
        let cells: Vec<String> = cells.map(|(_, (cell, width))| format!("{cell:<width$}")).collect();
        // Without `--verbose`, Kafka's lines end with a blank.
        let end = if verbose { "" } else { " " };
        print_line(format_args!("{}{end}", cells.join(" ")));
    };
    print_line("");
    line(OF_MEMBERS.map(str::to_owned));
    for member in members {
        line([
            group.id.clone(),
            member.id.clone(),
            instance(member),
            member.host.clone(),
            member.client.clone(),
            member.assigned.len().to_string(),
            or_missing(member.epoch),
            assignment(&member.assigned),
            or_missing(group.target_epoch),
            assignment(&member.target),
            or_missing(member.upgraded),
        ]);
    }
}

/// Prints the table of `--state`: the group's coordinator, assignor, state and number of members.
async fn show_state(client: &mut Client, group: &Group, verbose: bool) -> Result<(), ToolExit> {
    let id = client
        .coordinator("describeConsumerGroups", CoordinatorKey::Group(&group.id))
        .await
        .map_err(exception_of)?;
    let brokers = client.brokers("listNodes").await.map_err(exception_of)?;
    let address = brokers
        .iter()
        .find(|(broker, _)| *broker == id)
        .map(|(_, address)| address);
    let address = address
        .map(|address| format!("{}:{}", address.host, address.port))
        .unwrap_or_default();
    if !is_alive(group) {
        return Ok(());
    }
    let coordinator = format!("{address}  ({id})");
    let widths = [width(&group.id).max(15), width(&coordinator).max(25)];
    let line = |cells: [&str; 7]| {
        let [group, coordinator, strategy, state, epoch, target, members] = cells;
        let epochs = if verbose {
            format!(" {epoch:<15} {target:<25}")
        } else {
            String::new()
        };
        format!(
            "\n{group:<0$} {coordinator:<1$} {strategy:<20} {state:<20}{epochs} {members}",
            widths[0], widths[1]
        )
    };
    let strategy = Some(&group.assignor).filter(|name| !name.is_empty());
    let lines = [
        line([
            "GROUP",
            "COORDINATOR (ID)",
            "ASSIGNMENT-STRATEGY",
            "STATE",
            "GROUP-EPOCH",
            "TARGET-ASSIGNMENT-EPOCH",
            "#MEMBERS",
        ]),
        line([
            &group.id,
            &coordinator,
            &or_missing(strategy),
            &group.state,
            &or_missing(group.epoch),
            &or_missing(group.target_epoch),
            &group.members.len().to_string(),
        ]),
    ];
    print_line(lines.concat());
    Ok(())
}
