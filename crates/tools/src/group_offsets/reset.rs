//! `--reset-offsets`: computes new offsets for a scenario such as `--to-earliest`, and reads and writes plans as CSV.

use crate::exit::ToolExit;
use crate::group_offsets::{OffsetsError, error, failed, time, wrapped};
use crate::java_exceptions::thrown;
use crate::options::Options;
use crate::output::Output;
use crate::table::widest;
use crate::usage::Effect::Destructive;
use crate::usage::{OptionDeclaration, Section, at_most_one, option, section};
use crate::{failures, java_order, output, print_error, print_line, style, text_of};
use ottla_client::client::failure::ClientError;
use ottla_client::client::partitions::{EARLIEST, LATEST, Leaders, TopicPartition};
use ottla_client::client::{Client, offsets};
use ottla_system as system;
use std::collections::BTreeMap;

pub const TO_EARLIEST: OptionDeclaration = option("--to-earliest", "The start of the log");
pub const TO_LATEST: OptionDeclaration = option("--to-latest", "The end of the log");
pub const TO_DATETIME: OptionDeclaration = option(
    "--to-datetime <TIME>",
    "The first record since a time like 2030-01-31T12:00:00.000, by default in UTC",
);
pub const TO_OFFSET: OptionDeclaration = option("--to-offset <OFFSET>", "This offset, or the nearest one in the log");
pub const TO_CURRENT: OptionDeclaration = option(
    "--to-current",
    "The group's offset, or the end of the log if it has none",
);
pub const FROM_FILE: OptionDeclaration = option(
    "--from-file <FILE>",
    "The offsets in a file from --export; needs no topics",
);
pub const DRY_RUN: OptionDeclaration = option("--dry-run", "Only print the new offsets");
pub const EXECUTE: OptionDeclaration = option("--execute", "Commit the new offsets").effect(Destructive);
pub const EXPORT: OptionDeclaration = option("--export", "Print them as CSV, for --from-file");

pub const RESETTING: Section = section("Resetting", &[DRY_RUN, EXECUTE, EXPORT]);

#[rustfmt::skip]
pub const NEW_OFFSETS: Section = at_most_one("Where to reset to", &[
    TO_EARLIEST,
    TO_LATEST,
    TO_DATETIME,
    option("--by-duration <DURATION>", "The first record within a period before now, such as PT15M or P2D"),
    TO_OFFSET,
    option("--shift-by <N>", "The group's offset plus N, which may be negative"),
    TO_CURRENT,
    FROM_FILE,
]);

/// Options that tell where to reset offsets to.
const SCENARIOS: [&str; 8] = [
    "to-offset",
    "to-datetime",
    "by-duration",
    "to-earliest",
    "to-latest",
    "to-current",
    "shift-by",
    "from-file",
];

/// An offset for each partition.
pub type Offsets = BTreeMap<TopicPartition, i64>;

/// The values of `--shift-by` and `--to-offset`. They are parsed before the first request.
#[derive(Clone, Copy)]
pub struct NumberOptions {
    shift_by: Option<i64>,
    to_offset: Option<i64>,
}

impl NumberOptions {
    pub fn read(options: &Options) -> Result<NumberOptions, OffsetsError> {
        Ok(NumberOptions {
            shift_by: number(options, "shift-by")?,
            to_offset: number(options, "to-offset")?,
        })
    }

    /// Like `read`, for a tool that has no `--shift-by`.
    pub fn read_to_offset(options: &Options) -> Result<NumberOptions, OffsetsError> {
        Ok(NumberOptions {
            shift_by: None,
            to_offset: number(options, "to-offset")?,
        })
    }
}

fn number(options: &Options, name: &str) -> Result<Option<i64>, OffsetsError> {
    options.parsed(name).map_err(|ended| failed(ended.into_text()))
}

/// Checks that there is at most one scenario. A missing one is noticed only by `target`, as in Kafka's tools.
pub fn check_scenarios(options: &Options) -> Result<(), ToolExit> {
    for scenario in SCENARIOS {
        let others: Vec<&str> = SCENARIOS.into_iter().filter(|other| *other != scenario).collect();
        options.exclude(scenario, &others)?;
    }
    Ok(())
}

/// Returns the partitions that the arguments name. Each is a whole topic, or some of its partitions.
pub async fn partitions_of(
    client: &mut Client,
    options: &Options,
    topics: Vec<&str>,
) -> Result<Vec<TopicPartition>, OffsetsError> {
    let (named, whole): (Vec<&str>, Vec<&str>) = topics.into_iter().partition(|topic| topic.contains(':'));
    let mut partitions = Vec::new();
    for topic in named {
        partitions.extend(named_partitions(options, topic)?);
    }
    let leaders = client
        .leaders(&whole.into_iter().collect())
        .await
        .map_err(|failure| failed(style::reason(&failure)))?;
    partitions.extend(leaders.into_keys());
    Ok(partitions)
}

/// Reads partitions like `topic:0,1`.
pub fn named_partitions(options: &Options, text: &str) -> Result<Vec<TopicPartition>, ToolExit> {
    let parts: Vec<&str> = text.trim_end_matches(':').split(':').collect();
    let [topic, indexes] = parts[..] else {
        return Err(options.usage(format_args!(
            "Invalid topic arg '{text}', expected topic name and partitions"
        )));
    };
    let indexes = indexes.trim_end_matches(',').split(',');
    let partitions = indexes.map(|index| match index.parse() {
        Ok(index) => Ok(TopicPartition::new(topic, index)),
        Err(_) => Err(options.usage(format_args!(
            "Invalid partition '{index}' specified in topic arg '{text}''"
        ))),
    });
    partitions.collect()
}

/// Checks that all partitions exist and have leaders.
pub async fn check(client: &mut Client, partitions: &[TopicPartition]) -> Result<(), OffsetsError> {
    let topics = partitions.iter().map(|partition| partition.topic.as_str()).collect();
    let leaders: Leaders = client.existing_leaders(&topics).await.map_err(wrapped)?;
    let names = |wrong: &dyn Fn(&TopicPartition) -> bool| {
        let wrong = partitions.iter().filter(|partition| wrong(partition));
        wrong.map(TopicPartition::to_string).collect::<Vec<_>>().join(",")
    };
    let unknown = names(&|partition| !leaders.contains_key(partition));
    if !unknown.is_empty() {
        return Err(failed(format_args!("The partitions \"{unknown}\" do not exist")));
    }
    let leaderless = names(&|partition| leaders.get(partition) == Some(&None));
    if leaderless.is_empty() {
        Ok(())
    } else {
        Err(failed(format_args!("The partitions \"{leaderless}\" have no leader")))
    }
}

/// Computes the new offsets for the scenario that the options name, such as `--to-earliest` or `--shift-by`.
pub async fn target(
    client: &mut Client,
    options: &Options,
    id: &str,
    partitions: Vec<TopicPartition>,
    numbers: NumberOptions,
) -> Result<Offsets, OffsetsError> {
    let all = |offset: i64| -> Offsets { partitions.iter().map(|partition| (partition.clone(), offset)).collect() };
    if let Some(offset) = numbers.to_offset {
        return within_logs(client, all(offset)).await;
    }
    if options.has("to-earliest") {
        return found(client, &all(EARLIEST)).await;
    }
    if options.has("to-latest") {
        return found(client, &all(LATEST)).await;
    }
    if let Some(shift) = numbers.shift_by {
        let committed = offsets::committed(client, id).await.map_err(wrapped)?;
        let shifted = partitions.into_iter().map(|partition| match committed.get(&partition) {
            Some(committed) => Ok((partition, committed.offset.saturating_add(shift))),
            None => Err(options.usage(format_args!(
                "Cannot shift offset for partition {partition} since there is no current committed offset"
            ))),
        });
        return within_logs(client, shifted.collect::<Result<_, _>>()?).await;
    }
    if let Some(date) = options.text("to-datetime")? {
        let date = time::date(date).map_err(|reason| failed(thrown("java.text.ParseException", reason)))?;
        return at_time(client, options, &all(date)).await;
    }
    if let Some(duration) = options.text("by-duration")? {
        let duration =
            ottla_text::calendar::duration(duration).ok_or_else(|| failed("Text cannot be parsed to a Duration"))?;
        return at_time(client, options, &all(system::date().saturating_sub(duration))).await;
    }
    if let Some(file) = options.text("from-file")? {
        return match from_file(client, options, id, file).await? {
            Some(offsets) => Ok(offsets),
            None if is_json(options) => Err(failed(format_args!("No reset plan for group {id} found"))),
            None => {
                failures::report_openly(error(format_args!("No reset plan for group {id} found")));
                Ok(Offsets::new())
            }
        };
    }
    if options.has("to-current") {
        let committed = offsets::committed(client, id).await.map_err(wrapped)?;
        let current = |partition: &TopicPartition| Some(committed.get(partition)?.offset);
        return to_current(client, partitions, current).await;
    }
    let scenarios = SCENARIOS.map(|scenario| format!("[{scenario}]")).join(", ");
    let missing = format!("Option '[reset-offsets]' requires one of the following scenarios: [{scenarios}]");
    Err(options.usage(missing).into())
}

/// Looks offsets up with ListOffsets. The values in `wanted` are timestamps, `EARLIEST` or `LATEST`. Fails if any
/// partition does.
async fn found(client: &mut Client, wanted: &Offsets) -> Result<Offsets, OffsetsError> {
    let found = client.offsets(wanted).await.map_err(wrapped)?;
    let offsets = found.into_iter().map(|(partition, offset)| Ok((partition, offset?)));
    offsets.collect::<Result<Offsets, ClientError>>().map_err(wrapped)
}

/// Replaces offsets outside of the log by its start or end. Prints a warning for each of them.
async fn within_logs(client: &mut Client, wanted: Offsets) -> Result<Offsets, OffsetsError> {
    let everywhere = |offset: i64| -> Offsets { wanted.keys().map(|partition| (partition.clone(), offset)).collect() };
    let starts = found(client, &everywhere(EARLIEST)).await?;
    let ends = found(client, &everywhere(LATEST)).await?;
    let within = wanted.into_iter().map(|(partition, offset)| {
        let start = starts.get(&partition).copied().unwrap_or(offset);
        let end = ends.get(&partition).copied().unwrap_or(offset);
        let (limit, relation) = if offset > end {
            (end, "higher than latest")
        } else if offset < start {
            (start, "lower than earliest")
        } else {
            return (partition, offset);
        };
        print_error(format_args!(
            "New offset ({offset}) is {relation} offset for topic partition {partition}. Value will be set to {limit}"
        ));
        (partition, limit)
    });
    Ok(within.collect())
}

/// Finds the first offset since a time, or the end of the log if there is none.
async fn at_time(client: &mut Client, options: &Options, wanted: &Offsets) -> Result<Offsets, OffsetsError> {
    let mut offsets = found(client, wanted).await?;
    // ListOffsets returns -1 if no record is that new.
    let mut later: Vec<TopicPartition> = offsets
        .iter()
        .filter(|(_, offset)| **offset == -1)
        .map(|(partition, _)| partition.clone())
        .collect();
    java_order::sort_partitions(&mut later, |partition| partition);
    for TopicPartition { topic, index } in &later {
        warn(
            options,
            format_args!("\nWarn: Partition {index} from topic {topic} is empty. Falling back to latest known offset."),
        );
    }
    let later = later.into_iter().map(|partition| (partition, LATEST)).collect();
    offsets.extend(found(client, &later).await?);
    Ok(offsets)
}

/// `--to-current`: keeps the group's current offsets. Partitions without one get the end of their log.
pub async fn to_current(
    client: &mut Client,
    partitions: Vec<TopicPartition>,
    current: impl Fn(&TopicPartition) -> Option<i64>,
) -> Result<Offsets, OffsetsError> {
    let (mut kept, mut new) = (Offsets::new(), Offsets::new());
    for partition in partitions {
        match current(&partition) {
            Some(offset) => kept.insert(partition, offset),
            None => new.insert(partition, LATEST),
        };
    }
    kept.extend(found(client, &new).await?);
    Ok(kept)
}

/// `--from-file`: reads the group's offsets from a CSV file as `--export` writes it. Lines without a group apply only
/// if exactly one `--group` is given. Returns `None` if no line applies.
pub async fn from_file(
    client: &mut Client,
    options: &Options,
    id: &str,
    file: &str,
) -> Result<Option<Offsets>, OffsetsError> {
    let text = text_of(file).map_err(|ended| failed(thrown("java.io.IOException", ended.into_text())))?;
    let alone = options.texts("group").len() == 1;
    let mut planned: Option<Offsets> = None;
    // `--export` ends with an empty line.
    for line in text.trim_end().lines() {
        let row = Row::parse(line).ok_or_else(|| failed(format_args!("Cannot read '{line}' of {file}")))?;
        if row.group.map_or(alone, |group| group == id) {
            if row.offset < 0 {
                return Err(options.usage("Invalid negative offset").into());
            }
            let partition = TopicPartition::new(row.topic, row.partition);
            planned.get_or_insert_default().insert(partition, row.offset);
        }
    }
    match planned {
        Some(planned) => within_logs(client, planned).await.map(Some),
        None => Ok(None),
    }
}

/// A line of an exported plan: topic, partition and offset, with the group first if the plan has several.
struct Row<'a> {
    group: Option<String>,
    topic: &'a str,
    partition: i32,
    offset: i64,
}

impl Row<'_> {
    fn parse(line: &str) -> Option<Row<'_>> {
        // Only the group may contain commas and quotes.
        let mut columns = line.rsplitn(4, ',').map(str::trim);
        let mut fields = Vec::from_iter(columns.by_ref().take(3).map(|field| field.trim_matches('"')));
        fields.reverse();
        let group = match columns.next() {
            Some(field) => Some(unquoted(field)?),
            None => None,
        };
        // Missing numbers at the end count as 0.
        let number = |index: usize| fields.get(index).map_or(Some(0), |field| field.parse::<i64>().ok());
        Some(Row {
            group,
            topic: fields.first()?,
            partition: number(1)?.try_into().ok()?,
            offset: number(2)?,
        })
    }
}

/// Prints the new offsets of groups as a table.
pub fn show(reset: &[(String, Vec<(TopicPartition, i64)>)]) {
    let groups = widest(reset.iter().map(|(id, _)| id.as_str()));
    let partitions = reset.iter().flat_map(|(_, offsets)| offsets);
    let topics = widest(partitions.map(|(partition, _)| partition.topic.as_str()));
    let mut lines = String::new();
    if !reset.is_empty() {
        lines += &format!(
            "\n{:<groups$} {:<topics$} {:<10} NEW-OFFSET",
            "GROUP", "TOPIC", "PARTITION"
        );
    }
    for (id, offsets) in reset {
        for (TopicPartition { topic, index }, offset) in offsets {
            lines += &format!("\n{id:<groups$} {topic:<topics$} {index:<10} {offset}");
        }
    }
    print_line(lines);
}

/// Formats the new offsets as CSV for `--from-file`. With `alone`, there is only one group, and its column is left out.
pub fn exported(reset: &[(String, Vec<(TopicPartition, i64)>)], alone: bool) -> String {
    let mut text = String::new();
    for (id, offsets) in reset {
        for (TopicPartition { topic, index }, offset) in offsets {
            let group = if alone {
                String::new()
            } else {
                format!("{},", quoted(id))
            };
            text += &format!("{group}{},{index},{offset}\n", quoted(topic));
        }
    }
    text
}

/// Puts a field in quotes if it has special characters.
fn quoted(field: &str) -> String {
    let plain = |letter: char| letter.is_ascii_alphanumeric() || "-._".contains(letter);
    if field.chars().all(plain) {
        field.to_owned()
    } else {
        format!("\"{}\"", field.replace('"', "\"\""))
    }
}

/// The reverse of `quoted`; `None` if the text has several fields.
fn unquoted(field: &str) -> Option<String> {
    match field.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) {
        Some(inner) => Some(inner.replace("\"\"", "\"")),
        None => (!field.contains(',')).then(|| field.to_owned()),
    }
}

/// Prints a warning. Kafka's tool uses standard output for it, where it would break the JSON.
fn warn(options: &Options, text: impl std::fmt::Display) {
    if is_json(options) {
        print_error(text)
    } else {
        print_line(text)
    }
}

fn is_json(options: &Options) -> bool {
    // Not every tool has `--output`.
    options.names().contains(&output::OPTION.bare_name()) && Output::read(options, &[]) == Ok(Output::Json)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_exported_plan_is_read_back_with_the_same_group() {
        for id in ["a", "\"a\"", "a,b", " a"] {
            let text = exported(&[(id.into(), vec![(TopicPartition::new("t", 1), 5)])], false);
            let row = Row::parse(&text).unwrap();
            assert_eq!(
                (row.group.as_deref(), row.topic, row.partition, row.offset),
                (Some(id), "t", 1, 5)
            );
        }
    }
}
