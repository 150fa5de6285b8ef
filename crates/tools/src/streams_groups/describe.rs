//! `kafka-streams-groups --describe`: prints the offsets, members or state of groups.

use crate::exit::ToolExit;
use crate::group_offsets::error;
use crate::group_tool::coordinator;
use crate::options::Options;
use crate::streams_groups::{DESCRIBE_CALL, TOOL, described, exception_of, is_read, subtopologies, wrapped};
use crate::table::widest;
use crate::{failures, java_order, print_error, print_line};
use ottla_client::client::partitions::{EARLIEST, LATEST, TopicPartition};
use ottla_client::client::{Client, offsets};
use ottla_messages::streams_group_describe_response::{Assignment, DescribedGroup, Member};
use std::collections::{BTreeMap, BTreeSet};

/// Offsets are printed unless `--members` or `--state` is given.
pub async fn run(client: &mut Client, options: &Options) -> Result<(), ToolExit> {
    let verbose = options.has("verbose");
    for id in TOOL.selected_groups(client, options).await? {
        let group = described(client, &id).await.map_err(exception_of)?;
        match group.group_state.as_str() {
            "Dead" => failures::report_openly(error(format_args!("Streams group '{id}' does not exist."))),
            "Empty" => print_error(format_args!("\nStreams group '{id}' has no active members.")),
            _ => {}
        }
        if options.has("state") {
            show_state(client, &group, verbose).await?;
        } else if !options.has("members") {
            show_offsets(client, &group, verbose).await?;
        } else if !group.members.is_empty() {
            show_members(&group, verbose);
        }
    }
    Ok(())
}

async fn show_state(client: &mut Client, group: &DescribedGroup, verbose: bool) -> Result<(), ToolExit> {
    let id = group.group_id.as_str();
    let (node, address) = coordinator(client, DESCRIBE_CALL, id).await.map_err(exception_of)?;
    let coordinator = format!("{address} ({node})");
    let ids = widest([id]);
    let coordinators = coordinator.chars().count().max(25);
    let line = |[id, coordinator, state, epoch, target, members]: [&str; 6]| {
        let epochs = if verbose {
            format!(" {epoch:<15} {target:<25}")
        } else {
            String::new()
        };
        print_line(format_args!(
            "{id:<ids$} {coordinator:<coordinators$} {state:<25}{epochs} {members}"
        ));
    };
    line([
        "GROUP",
        "COORDINATOR (ID)",
        "STATE",
        "GROUP-EPOCH",
        "TARGET-ASSIGNMENT-EPOCH",
        "#MEMBERS",
    ]);
    let epoch = group.group_epoch.to_string();
    let target = group.assignment_epoch.to_string();
    line([
        id,
        &coordinator,
        &group.group_state,
        &epoch,
        &target,
        &group.members.len().to_string(),
    ]);
    Ok(())
}

/// `--verbose` adds the epochs, the protocol and the target assignment.
fn show_members(group: &DescribedGroup, verbose: bool) {
    let column = |value: fn(&Member) -> &str| widest(group.members.iter().map(value));
    let ids = widest([group.group_id.as_str()]);
    let members = column(|member| &member.member_id);
    let processes = column(|member| &member.process_id);
    let clients = column(|member| &member.client_id);
    let line = |[id, target, topology, member, protocol, epoch, process, client, tasks]: [&str; 9]| {
        let member = if verbose {
            // Kafka's tool has no blank after the topology epoch.
            format!("{target:<25} {topology:<15}{member:<members$} {protocol:<15} {epoch:<15}")
        } else {
            format!("{member:<members$}")
        };
        print_line(format_args!(
            "{id:<ids$} {member} {process:<processes$} {client:<clients$} {tasks}"
        ));
    };
    line([
        "GROUP",
        "TARGET-ASSIGNMENT-EPOCH",
        "TOPOLOGY-EPOCH",
        "MEMBER",
        "MEMBER-PROTOCOL",
        "MEMBER-EPOCH",
        "PROCESS",
        "CLIENT-ID",
        "ASSIGNMENTS",
    ]);
    let topology_epoch = group.topology.as_ref().map_or(0, |topology| topology.epoch);
    for member in &group.members {
        let mut shown = tasks("", &member.assignment);
        if verbose {
            shown += &tasks("TARGET-", &member.target_assignment);
        }
        line([
            &group.group_id,
            &group.assignment_epoch.to_string(),
            &topology_epoch.to_string(),
            &member.member_id,
            if member.is_classic { "classic" } else { "streams" },
            &member.member_epoch.to_string(),
            &member.process_id,
            &member.client_id,
            &shown,
        ]);
    }
}

/// Formats tasks like `ACTIVE: 0:[1,2]; 1:[0]; STANDBY: 1:[1]; `.
fn tasks(prefix: &str, assignment: &Assignment) -> String {
    let roles = [
        ("ACTIVE", &assignment.active_tasks),
        ("STANDBY", &assignment.standby_tasks),
        ("WARMUP", &assignment.warmup_tasks),
    ];
    let mut text = String::new();
    for (role, entries) in roles.into_iter().filter(|(_, entries)| !entries.is_empty()) {
        text += &format!("{prefix}{role}: ");
        for entry in entries {
            let partitions: Vec<String> = entry.partitions.iter().map(i32::to_string).collect();
            text += &format!("{}:[{}]; ", entry.subtopology_id, partitions.join(","));
        }
    }
    text
}

/// Prints the lag of each partition that an active task reads, or for which the application has committed an offset
/// (KAFKA-21591). Without a committed offset, the whole log counts as lag.
async fn show_offsets(client: &mut Client, group: &DescribedGroup, verbose: bool) -> Result<(), ToolExit> {
    let committed = offsets::committed(client, &group.group_id).await.map_err(wrapped)?;
    let mut wanted = active_partitions(group);
    wanted.extend(
        committed
            .keys()
            .filter(|partition| is_read(group, &partition.topic))
            .cloned(),
    );
    // A topic may have been deleted, or have fewer partitions than its subtopology has tasks.
    let topics = wanted.iter().map(|partition| partition.topic.as_str()).collect();
    let existing = client
        .existing_leaders(&topics)
        .await
        .map_err(exception_of)?
        .into_keys();
    let mut partitions = Vec::from_iter(existing.filter(|partition| wanted.contains(partition)));
    if partitions.is_empty() {
        return Ok(());
    }
    java_order::sort_partitions(&mut partitions, |partition| partition);
    let starts = look_up(client, &partitions, EARLIEST).await?;
    let ends = look_up(client, &partitions, LATEST).await?;
    let id = group.group_id.as_str();
    let ids = widest([id]);
    let topics = widest(partitions.iter().map(|partition| partition.topic.as_str()));
    let line = |[id, topic, index, offset, epoch, end, lag]: [&str; 7]| {
        let rest = if verbose {
            format!("{offset:<15} {epoch:<15} {end:<15} {lag:<15}")
        } else {
            lag.to_owned()
        };
        print_line(format_args!("{id:<ids$} {topic:<topics$} {index:<10} {rest}"));
    };
    line([
        "GROUP",
        "TOPIC",
        "PARTITION",
        "CURRENT-OFFSET",
        "LEADER-EPOCH",
        "LOG-END-OFFSET",
        "OFFSET-LAG",
    ]);
    for partition in &partitions {
        let [start, end] = [&starts, &ends].map(|offsets| offsets.get(partition).copied().unwrap_or(0));
        let offset = committed.get(partition).map(|committed| committed.offset);
        let epoch = committed.get(partition).and_then(|committed| committed.leader_epoch);
        let lag = end.saturating_sub(offset.unwrap_or(start));
        let numbers = [
            Some(partition.index.into()),
            offset,
            epoch.map(i64::from),
            Some(end),
            Some(lag),
        ];
        let [index, offset, epoch, end, lag] =
            numbers.map(|number| number.map_or("-".to_owned(), |number| number.to_string()));
        line([id, &partition.topic, &index, &offset, &epoch, &end, &lag]);
    }
    Ok(())
}

/// The partitions that the active tasks read, if they exist.
fn active_partitions(group: &DescribedGroup) -> BTreeSet<TopicPartition> {
    let mut partitions = BTreeSet::new();
    for entry in group.members.iter().flat_map(|member| &member.assignment.active_tasks) {
        for subtopology in subtopologies(group).filter(|known| known.subtopology_id == entry.subtopology_id) {
            let repartitioned = subtopology.repartition_source_topics.iter().map(|topic| &topic.name);
            for topic in subtopology.source_topics.iter().chain(repartitioned) {
                partitions.extend(
                    entry
                        .partitions
                        .iter()
                        .map(|index| TopicPartition::new(topic.as_str(), *index)),
                );
            }
        }
    }
    partitions
}

/// `which` is `EARLIEST` or `LATEST`.
async fn look_up(
    client: &mut Client,
    partitions: &[TopicPartition],
    which: i64,
) -> Result<BTreeMap<TopicPartition, i64>, ToolExit> {
    let wanted = partitions.iter().map(|partition| (partition.clone(), which)).collect();
    let found = client.offsets(&wanted).await.map_err(exception_of)?.into_iter();
    found
        .map(|(partition, offset)| Ok((partition, offset.map_err(exception_of)?)))
        .collect()
}
