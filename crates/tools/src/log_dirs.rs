//! `kafka-log-dirs`: prints the contents of the brokers' log dirs as JSON.
//!
//! Each broker is asked for all of its replicas; `--topic-list` only filters the output. The JSON is the last line,
//! after two lines of progress.

use crate::exit::ToolExit;
use crate::java_exceptions::not_a_number;
use crate::options::Options;
use crate::usage::{GENERAL, Usage, actions, option, section};
use crate::{admin, java_exceptions, java_order, print_line, style};
use ottla_client::client::To;
use ottla_client::client::failure::ClientError;
use ottla_client::client::responses::ByPartition;
use ottla_messages::describe_log_dirs_request::DescribeLogDirsRequest;
use ottla_messages::describe_log_dirs_response::DescribeLogDirsResult;
use ottla_text::json::Json;
use ottla_types::NodeId;
use std::collections::BTreeSet;

#[rustfmt::skip]
pub const USAGE: Usage = Usage {
    name: "ottla log-dirs",
    about: "Show the size of each replica by broker and log directory",
    sections: &[
        actions(&[
            option("--describe", "Print the log directories and their replicas as JSON, in the last line").required(),
        ]),
        section("Options", &[
            option("--broker-list <ID,...>", "Only these brokers"),
            option("--topic-list <NAME,...>", "Only these topics"),
        ]),
        GENERAL,
    ],
    examples: &[
        ("Show all replicas", "ottla log-dirs describe"),
        ("Show the disk usage of one topic on broker 1", "ottla log-dirs describe --broker-list 1 --topic-list orders"),
    ],
    ..Usage::EMPTY
};

pub async fn run(arguments: Vec<String>) -> Result<(), ToolExit> {
    let options = Options::parse(&USAGE, &arguments)?;
    options.help_or_version()?;
    options.require(&["bootstrap-server", "describe"])?;
    let mut client = admin(&options).await?;
    let entries = |option| -> Result<_, ToolExit> {
        Ok(options
            .text(option)?
            .unwrap_or_default()
            .split(',')
            .filter(|entry| !entry.is_empty()))
    };
    let topics: BTreeSet<&str> = entries("topic-list")?.collect();
    let exception_of = |failure: ClientError| ToolExit::failed(java_exceptions::exception(&failure));
    let known = client.brokers("listNodes").await.map_err(exception_of)?;
    let known: BTreeSet<NodeId> = known.into_iter().map(|(id, _)| id).collect();
    let asked: Result<BTreeSet<NodeId>, ToolExit> = entries("broker-list")?
        .map(|id| id.parse().map_err(|_| ToolExit::failed(not_a_number(id))))
        .collect();
    let asked = asked?;
    let missing: BTreeSet<NodeId> = asked.difference(&known).copied().collect();
    if !missing.is_empty() {
        return Err(ToolExit::failed(format!(
            "{}The given brokers do not exist from --broker-list: {}. Current existent brokers: {}",
            style::decoration("ERROR: "),
            listed(&missing),
            listed(&known)
        )));
    }
    let brokers = if asked.is_empty() { known } else { asked };
    print_line("Querying brokers for log directories information");
    let mut described = Vec::with_capacity(brokers.len());
    for broker in &brokers {
        let all = DescribeLogDirsRequest {
            topics: None,
            ..DescribeLogDirsRequest::default()
        };
        let answer = client.ask("describeLogDirs", To::Node(*broker), &all).await;
        let answer = answer.map_err(exception_of)?;
        ClientError::check(answer.error_code, None).map_err(exception_of)?;
        described.push(Json::Object(vec![
            ("broker".to_owned(), Json::number(broker)),
            ("logDirs".to_owned(), dirs(answer.results, &topics)),
        ]));
    }
    print_line(format_args!(
        "Received log directory information from brokers {}",
        listed(&brokers)
    ));
    print_line(Json::Object(vec![
        ("brokers".to_owned(), Json::List(described)),
        ("version".to_owned(), Json::number(1)),
    ]));
    Ok(())
}

fn listed(brokers: &BTreeSet<NodeId>) -> String {
    brokers.iter().map(NodeId::to_string).collect::<Vec<_>>().join(",")
}

/// Converts the log dirs of one broker to JSON. Only replicas of `topics` are listed, or all if that set is empty.
fn dirs(mut dirs: Vec<DescribeLogDirsResult>, topics: &BTreeSet<&str>) -> Json {
    java_order::sort(&mut dirs, java_order::DEFAULT_CAPACITY, |dir| &dir.log_dir);
    let dirs = dirs.into_iter().map(|dir| {
        let error = ClientError::check(dir.error_code, None).err();
        let error = error.map_or(Json::Null, |failure| Json::text(java_exceptions::class(failure.code)));
        let path = Json::text(dir.log_dir.clone());
        let mut replicas = Vec::from_iter(dir.by_partition());
        replicas.retain(|(partition, _)| topics.is_empty() || topics.contains(partition.topic.as_str()));
        java_order::sort_partitions(&mut replicas, |(partition, _)| partition);
        let replicas = replicas.into_iter().map(|(partition, replica)| {
            Json::Object(vec![
                ("partition".to_owned(), Json::text(partition.to_string())),
                ("size".to_owned(), Json::number(replica.partition_size)),
                ("offsetLag".to_owned(), Json::number(replica.offset_lag)),
                ("isFuture".to_owned(), Json::Bool(replica.is_future_key)),
            ])
        });
        Json::Object(vec![
            ("partitions".to_owned(), Json::List(replicas.collect())),
            ("error".to_owned(), error),
            ("logDir".to_owned(), path),
        ])
    });
    Json::List(dirs.collect())
}
