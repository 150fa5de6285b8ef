//! `kafka-share-groups --describe`: prints the offsets, members or state of groups.

use crate::exit::ToolExit;
use crate::group_tool::coordinator;
use crate::options::Options;
use crate::share_groups::{DESCRIBE_CALL, TOOL, described, failed, start_offsets};
use crate::table::widest;
use crate::{java_exceptions, print_error, print_line};
use ottla_client::client::Client;
use ottla_client::client::failure::ClientError;
use ottla_messages::share_group_describe_response::{DescribedGroup, Member};
use std::collections::BTreeMap;

/// Offsets are printed unless `--members` or `--state` is given. Nothing is printed if one of the groups is unknown.
pub async fn run(client: &mut Client, options: &Options) -> Result<(), ToolExit> {
    let verbose = options.has("verbose");
    let mut groups = BTreeMap::new();
    for id in TOOL.selected_groups(client, options).await? {
        let group = described(client, &id).await.map_err(exception_of)?;
        groups.insert(id, group);
    }
    for (id, group) in &groups {
        if !options.has("members") && !options.has("state") {
            let shown = show_offsets(client, id, verbose).await;
            shown.map_err(|failure| failed(java_exceptions::wrapped(&failure)))?;
            continue;
        }
        if group.group_state == "Empty" {
            print_error(format_args!("\nShare group '{id}' has no active members."));
        }
        if options.has("state") {
            show_state(client, group, verbose).await.map_err(exception_of)?;
        } else if !group.members.is_empty() {
            show_members(group, verbose);
        }
    }
    Ok(())
}

fn exception_of(failure: ClientError) -> ToolExit {
    failed(java_exceptions::exception(&failure))
}

/// Text that is printed only with `--verbose`.
fn only_if(verbose: bool, text: String) -> String {
    if verbose { text } else { String::new() }
}

async fn show_offsets(client: &mut Client, id: &str, verbose: bool) -> Result<(), ClientError> {
    let offsets = start_offsets(client, id).await?;
    if offsets.is_empty() {
        print_line(format_args!("\nShare group '{id}' has no offset information."));
        return Ok(());
    }
    let ids = widest([id]);
    let topics = widest(offsets.keys().map(|partition| partition.topic.as_str()));
    let line = |[id, topic, index, epoch, start, lag]: [&str; 6]| {
        let epoch = only_if(verbose, format!(" {epoch:<13}"));
        format!("\n{id:<ids$} {topic:<topics$} {index:<10}{epoch} {start:<13} {lag}")
    };
    let mut lines = line(["GROUP", "TOPIC", "PARTITION", "LEADER-EPOCH", "START-OFFSET", "LAG"]);
    for (partition, found) in &offsets {
        let is_known = |number: &i64| *number >= 0 && found.start_offset >= 0;
        let shown = |number| {
            Some(number)
                .filter(is_known)
                .map_or("-".to_owned(), |number| number.to_string())
        };
        let [epoch, start, lag] = [found.leader_epoch.into(), found.start_offset, found.lag].map(shown);
        lines += &line([id, &partition.topic, &partition.index.to_string(), &epoch, &start, &lag]);
    }
    print_line(lines);
    Ok(())
}

async fn show_state(client: &mut Client, group: &DescribedGroup, verbose: bool) -> Result<(), ClientError> {
    let id = group.group_id.as_str();
    let (node, address) = coordinator(client, DESCRIBE_CALL, id).await?;
    let coordinator = format!("{address}  ({node})");
    let ids = widest([id]);
    let coordinators = coordinator.chars().count().max(25);
    let line = |[id, coordinator, state, epoch, target, members]: [&str; 6]| {
        let epochs = only_if(verbose, format!(" {epoch:<12} {target:<17}"));
        format!("\n{id:<ids$} {coordinator:<coordinators$} {state:<15}{epochs} {members}")
    };
    let titles = line([
        "GROUP",
        "COORDINATOR (ID)",
        "STATE",
        "GROUP-EPOCH",
        "ASSIGNMENT-EPOCH",
        "#MEMBERS",
    ]);
    let [epoch, target] = [group.group_epoch, group.assignment_epoch].map(|epoch| epoch.to_string());
    let members = group.members.len().to_string();
    print_line(titles + &line([id, &coordinator, &group.group_state, &epoch, &target, &members]));
    Ok(())
}

fn show_members(group: &DescribedGroup, verbose: bool) {
    let column = |value: fn(&Member) -> &str| widest(group.members.iter().map(value));
    let ids = widest([group.group_id.as_str()]);
    let members = column(|member| &member.member_id);
    let hosts = column(|member| &member.client_host);
    let clients = column(|member| &member.client_id);
    let line = |[id, member, host, client, count, epoch, assignment]: [&str; 7]| {
        let epoch = only_if(verbose, format!(" {epoch:<13}"));
        format!("\n{id:<ids$} {member:<members$} {host:<hosts$} {client:<clients$} {count:<12}{epoch} {assignment}")
    };
    let mut lines = line([
        "GROUP",
        "CONSUMER-ID",
        "HOST",
        "CLIENT-ID",
        "#PARTITIONS",
        "MEMBER-EPOCH",
        "ASSIGNMENT",
    ]);
    let mut sorted: Vec<&Member> = group.members.iter().collect();
    sorted.sort_by_key(|member| &member.member_id);
    for member in sorted {
        let topics = member.assignment.topic_partitions.iter();
        let count: usize = topics.map(|topic| topic.partitions.len()).sum();
        lines += &line([
            &group.group_id,
            &member.member_id,
            &member.client_host,
            &member.client_id,
            &count.to_string(),
            &member.member_epoch.to_string(),
            &assignment(member),
        ]);
    }
    print_line(lines);
}

/// Formats the partitions of a member like `a:0,1;b:0`.
fn assignment(member: &Member) -> String {
    let mut topics = Vec::new();
    for topic in member
        .assignment
        .topic_partitions
        .iter()
        .filter(|topic| !topic.partitions.is_empty())
    {
        let mut indexes = topic.partitions.clone();
        indexes.sort_unstable();
        let indexes: Vec<String> = indexes.iter().map(i32::to_string).collect();
        topics.push(format!("{}:{}", topic.topic_name, indexes.join(",")));
    }
    topics.sort_unstable();
    topics.join(";")
}
