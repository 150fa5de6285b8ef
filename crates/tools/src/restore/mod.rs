//! `ottla restore`: brings the tiered records of a topic into a cluster, at the same offsets. It only reads the store.
//!
//! `source` decides what is restored, and `topic` creates the topic. `partition` checks what each partition has,
//! and sends the rest. The tool keeps no state, so running it again resumes. It writes as `ottla mirror` does, and
//! the topic is read-only meanwhile.

mod partition;
mod source;
mod topic;

use crate::exit::ToolExit;
use crate::own_options::{connection, flag, option, text};
use crate::usage::{Example, examples};
use crate::{Bootstrap, connect, print_line, progress, run_to_end};
use clap::{ArgAction, ArgMatches, Command, value_parser};
use ottla_client::client::Client;
use ottla_client::client::partitions::TopicPartition;
use ottla_config::mirror::{PROMOTING, RESTORE};
use ottla_mirror::calls::{TargetTopic, check_support};
use ottla_mirror::leaders::Leaders;
use ottla_mirror::promote::{ReadOnlyTopic, promote, set_sources};
use ottla_system::{Instant, Tasks};
use ottla_tier::store::StoreError;
use ottla_types::{Offset, PartitionId, Uuid};
use partition::{PartitionRestore, Sent};
use std::ffi::OsString;
use std::ops::Range;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::timeout;

#[rustfmt::skip]
const EXAMPLES: &[Example] = &[
    ("Restore a topic from a bucket", "ottla restore --from s3://tier/production --topic orders"),
    ("Restore it from a directory, under a new name",
     "ottla restore --from file:///mnt/tier --topic orders --new-name orders-old"),
];

pub const NAME: &str = "restore";
/// Each takes about 20 MB.
const PARTITIONS_AT_ONCE: usize = 8;
const SHOW_INTERVAL: Duration = Duration::from_millis(200);
/// Time between two lines of progress if the output is not a terminal.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

pub fn command() -> Command {
    Command::new(NAME)
        .bin_name("ottla restore")
        .after_help(examples(EXAMPLES))
        .about("Restore a topic from tiered storage, at the same offsets")
        .args(connection())
        .args([
            option("from", "URL", "The store: file:///PATH or s3://BUCKET/PREFIX").required(true),
            option("topic", "NAME", "The topic in the store").required(true),
            option(
                "topic-id",
                "ID",
                "The topic id, if the store has several topics with that name",
            )
            .allow_hyphen_values(true),
            option("new-name", "NAME", "Restore it under this name"),
            option("partitions", "N", "Number of partitions [default: as in the store]")
                .value_parser(value_parser!(i32).range(1..)),
            option("replication-factor", "N", "Number of replicas [default: the cluster's]")
                .value_parser(value_parser!(i16).range(1..)),
            option("config", "KEY=VALUE", "A config of the new topic; can be repeated")
                .value_parser(parse_config)
                .action(ArgAction::Append),
            option(
                "offsets",
                "PARTITION:FIRST-LAST",
                "Restore only this offset range, such as 0:500- or 0:-99; can be repeated",
            )
            .value_parser(|text: &str| parse_offsets(text).ok_or("expected PARTITION:FIRST-LAST"))
            .action(ArgAction::Append),
            flag(
                "compacted",
                "Assume that offsets missing between segments were removed by compaction",
            ),
        ])
}

fn parse_config(text: &str) -> Result<(String, String), &'static str> {
    let (key, value) = text.split_once('=').ok_or("expected KEY=VALUE")?;
    Ok((key.into(), value.into()))
}

fn parse_offsets(text: &str) -> Option<(PartitionId, Range<Offset>)> {
    let (partition, offsets) = text.split_once(':')?;
    let (first, last) = offsets.split_once('-')?;
    let offset = |text: &str, default| text.parse().ok().or(text.is_empty().then_some(default));
    let offsets = offset(first, 0)?..offset(last, Offset::MAX)?.saturating_add(1);
    (!offsets.is_empty()).then_some((partition.parse().ok()?, offsets))
}

/// `arguments` begin with the name of this command.
pub fn run(arguments: &[OsString]) -> ExitCode {
    run_to_end(restore(&command().get_matches_from(arguments)))
}

async fn restore(options: &ArgMatches) -> Result<(), ToolExit> {
    let servers = text(options, "bootstrap-server").unwrap_or_default();
    let client = &mut connect(&Bootstrap::Brokers(servers), text(options, "command-config"))?;
    let name = text(options, "new-name").or(text(options, "topic")).unwrap_or_default();
    check_support(client, name, "A restore").await?;
    topic::check_may_alter(client, name).await?;
    let existing = topic::find(client, name).await?;
    let source = source::find(options, existing.as_ref().map(|topic| topic.topic_id)).await?;
    let mut histories = source::histories(&source, options).await?;

    let needed = histories.keys().last().map_or(0, |last| last.saturating_add(1));
    let count = existing.as_ref().map(|topic| topic.partitions.len() as i32);
    let count = count.or(options.get_one("partitions").copied()).unwrap_or(needed);
    if count < needed {
        return Err(ToolExit::failed(format!(
            "The topic {name} needs at least {needed} partitions, not {count}."
        )));
    }
    let id = match &existing {
        Some(topic) => topic.topic_id,
        None => topic::create(client, name, count, options).await?,
    };
    let topic = read_only(name, id, count, RESTORE);
    // All partitions are checked before any is written.
    let (mut leaders, storage, mut restores) = (Leaders::new(client.another()), Arc::new(source.storage), Vec::new());
    for index in 0..count {
        let restore = PartitionRestore {
            target: TopicPartition::new(name, index),
            topic: topic.target.clone(),
            storage: storage.clone(),
            pieces: histories.remove(&index).unwrap_or_default(),
        };
        restores.push((restore.resume_offset(&mut leaders).await?, restore));
    }
    if existing.is_some() {
        let closing = format!("{PROMOTING}{RESTORE}");
        if topic::check_configs(client, name, options).await?.as_ref() == Some(&closing) {
            // An earlier run was interrupted in its last step.
            promote(&mut leaders, &[read_only(name, id, count, &closing)], |_, _, _| {}).await?;
        }
        set_sources(&mut leaders, std::slice::from_ref(&topic)).await?;
    }
    let finishing = async {
        run_all(client, restores).await?;
        Ok(promote(&mut leaders, &[topic], |_, _, _| {}).await?)
    };
    finishing.await.map_err(|failure: ToolExit| {
        ToolExit::failed(format!(
            "{}\nThe topic is read-only until a restore has finished. To use it as it is, run `ottla mirror promote \
             --force --topics {name}`.",
            failure.into_text()
        ))
    })?;
    print_line(format!("Restored topic {name}."));
    Ok(())
}

fn read_only(name: &str, id: Uuid, partition_count: i32, source: &str) -> ReadOnlyTopic {
    ReadOnlyTopic {
        name: name.into(),
        partition_count,
        target: TargetTopic {
            id,
            mirror_source: Some(source.into()),
        },
    }
}

/// Restores several partitions at once, each from the offset that comes with it.
async fn run_all(client: &Client, restores: Vec<(Offset, PartitionRestore)>) -> Result<(), ToolExit> {
    let total: i64 = restores.iter().map(|(from, restore)| restore.offsets_from(*from)).sum();
    let (sent, mut waiting, mut tasks) = (Arc::new(Sent::default()), restores.into_iter(), Tasks::new());
    let mut reported = Instant::now();
    loop {
        for (from, restore) in waiting.by_ref().take(PARTITIONS_AT_ONCE - tasks.len()) {
            let (mut leaders, sent) = (Leaders::new(client.another()), sent.clone());
            tasks.spawn(async move { restore.run(&mut leaders, from, &sent).await });
        }
        match timeout(SHOW_INTERVAL, tasks.join_next()).await {
            Ok(None) => return Ok(()),
            Ok(Some(ended)) => ended.map_err(ToolExit::failed)??,
            Err(_) => {}
        }
        let percent = 100.0 * sent.offsets.load(Ordering::Relaxed) as f64 / total.max(1) as f64;
        let line = format!(
            "{percent:.0} %, {:.1} MB sent",
            sent.bytes.load(Ordering::Relaxed) as f64 / 1e6
        );
        progress::show(&line);
        if !progress::is_watched() && reported.elapsed() >= REPORT_INTERVAL {
            print_line(line);
            reported = Instant::now();
        }
    }
}

impl From<StoreError> for ToolExit {
    fn from(error: StoreError) -> ToolExit {
        let advice = match error {
            StoreError::Unavailable(_) => "Running the command again resumes the restore.",
            _ => "To restore only what is before or after it, use --offsets PARTITION:FIRST-LAST.",
        };
        ToolExit::failed(format!("Cannot read the store: {error}.\n{advice}"))
    }
}
