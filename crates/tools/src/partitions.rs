//! `ottla partitions accept-loss`: shows the lost records of a partition, and gives them up if the user agrees.
//!
//! It sends tagged fields in a DeleteRecords request for offset 0. Kafka skips the fields and deletes nothing.

use crate::exit::ToolExit;
use crate::own_options::{connection, flag, option};
use crate::usage::{Example, examples};
use crate::{Bootstrap, connect, print_line, run_to_end, shell_word, target_cluster};
use clap::{ArgMatches, Command, value_parser};
use ottla_client::client::failure::ClientError;
use ottla_client::client::partitions::TopicPartition;
use ottla_client::client::{BACKOFF, Client, requests};
use ottla_messages::delete_records_request::{AcceptedLoss, AcceptedRange};
use ottla_messages::delete_records_response::{LossAtStake, LostRange};
use ottla_system::Instant;
use ottla_types::{Backoff, ErrorCode, Offset};
use std::ffi::OsString;
use std::io;
use std::process::ExitCode;
use std::time::Duration;
use tokio::time::sleep;

#[rustfmt::skip]
const EXAMPLES: &[Example] = &[
    ("Show which records are lost", "ottla partitions accept-loss --topic orders --partition 0 --dry-run"),
    ("Accept the loss, after a confirmation prompt", "ottla partitions accept-loss --topic orders --partition 0"),
];

pub const NAME: &str = "partitions";

/// The first version of DeleteRecords with tagged fields.
const VERSION: i16 = 2;
/// The longest pause between two polls. Each of them may make the leader read its log.
const MAX_PAUSE: Duration = Duration::from_secs(2);

pub fn command() -> Command {
    let accept_loss = Command::new("accept-loss")
        .about("Show the lost records of one partition and, after confirmation, accept their loss permanently")
        .args(connection())
        .args([
            option("topic", "NAME", "The topic").required(true),
            option("partition", "N", "The partition")
                .value_parser(value_parser!(i32).range(0..))
                .required(true),
            flag("dry-run", "Only show which records would be lost"),
            flag("force", "Do not ask for confirmation").conflicts_with("dry-run"),
            option("timeout-ms", "N", "How long to wait for the leader to finish")
                .value_parser(value_parser!(u32))
                .default_value("120000"),
        ]);
    Command::new(NAME)
        .bin_name("ottla partitions")
        .after_help(examples(EXAMPLES))
        .override_usage("ottla partitions accept-loss [OPTIONS]")
        .about("Accept the loss of records to bring a partition back online")
        .subcommand_required(true)
        .disable_help_subcommand(true)
        // The completion scripts take the options from this help.
        .flatten_help(true)
        .subcommand(accept_loss)
}

/// `arguments` begin with the name of this command.
pub fn run(arguments: &[OsString]) -> ExitCode {
    let matches = command().get_matches_from(arguments);
    matches
        .subcommand()
        .map_or(ExitCode::FAILURE, |(_, options)| run_to_end(accept_loss(options)))
}

async fn accept_loss(options: &ArgMatches) -> Result<(), ToolExit> {
    let text = |name| options.get_one::<String>(name).map(String::as_str);
    let servers = text("bootstrap-server").unwrap_or_default();
    let config = text("command-config");
    let index = options.get_one("partition").copied().unwrap_or_default();
    let partition = TopicPartition::new(text("topic").unwrap_or_default(), index);
    let mut client = connect(&Bootstrap::Brokers(servers), config)?;
    if !options.get_flag("dry-run") {
        target_cluster::announce(&mut client).await?;
    }
    let shown = match ask(&mut client, &partition, &AcceptedLoss::default()).await {
        Err(failure) if failure.code == ErrorCode::LeaderNotAvailable => {
            return Err(no_leader(&partition, servers, config));
        }
        answer => answer?,
    };
    if is_empty(&shown) {
        return Err(ToolExit::told(format!("No records would be lost in {partition}.")));
    }
    show(&partition, &shown);
    if options.get_flag("dry-run") {
        return Ok(());
    }
    if !options.get_flag("force") && !confirms() {
        return Err(ToolExit::failed(
            "Nothing was changed. To proceed, answer y or use --force.",
        ));
    }
    ask(&mut client, &partition, &accepted(&shown)).await?;
    let timeout: u32 = options.get_one("timeout-ms").copied().unwrap_or_default();
    let left = wait(&mut client, &partition, &shown, Duration::from_millis(timeout.into())).await?;
    if !is_empty(&left) {
        show(&partition, &left);
        return Err(ToolExit::failed(
            "This additional loss was found in the meantime. To accept it, run the command again.",
        ));
    }
    print_line(format!(
        "The loss was accepted. No other records are affected in {partition}."
    ));
    Ok(())
}

fn no_leader(partition: &TopicPartition, servers: &str, config: Option<&str>) -> ToolExit {
    let config = config.map(|file| format!(" --command-config {}", shell_word(file)));
    ToolExit::failed(format!(
        "{partition} has no leader. Start the brokers of its replicas. If that does not help, the following command \
         elects a replica, and any records that it lacks are lost:\nottla leader-election --bootstrap-server {}{} \
         --election-type unclean --topic {} --partition {}",
        shell_word(servers),
        config.unwrap_or_default(),
        shell_word(&partition.topic),
        partition.index
    ))
}

fn is_empty(loss: &LossAtStake) -> bool {
    loss.damaged.is_empty() && loss.lost_end_from < 0
}

fn show(partition: &TopicPartition, loss: &LossAtStake) {
    let offsets = |start: Offset, end: Offset| {
        if end == Offset::MAX || end <= start {
            format!("offsets from {start} on")
        } else {
            format!("offsets {start}-{}", end - 1)
        }
    };
    print_line(format!("Data that would be lost in {partition}:"));
    for range in &loss.damaged {
        print_line(format!("  {}: damaged or missing", offsets(range.start, range.end)));
    }
    if loss.lost_end_from >= 0 {
        let offsets = offsets(loss.lost_end_from, loss.lost_end_until);
        print_line(format!("  {offsets}: missing at the end of the log"));
    }
    for transaction in &loss.transactions {
        let producer = transaction.producer_id;
        let offset = transaction.first_offset;
        print_line(format!(
            "  the outcome of the transaction that producer {producer} began at offset {offset}"
        ));
    }
    if !loss.transactions.is_empty() {
        print_line(
            "A transaction whose marker is lost may be aborted, or stay open. Abort open transactions with `ottla \
             transactions abort`. Otherwise, they share the outcome of their producer's next transaction.",
        );
    }
    if let broker @ 0.. = loss.awaited_broker {
        print_line(format!(
            "Broker {broker} may have these records. If you can, bring it back instead. If it is running, check the \
             leader's log output."
        ));
    }
}

/// The end of the input counts as no.
fn confirms() -> bool {
    print_line("Accept the permanent loss of these records? (y/n)");
    let mut answer = String::new();
    io::stdin().read_line(&mut answer).is_ok() && ["y", "yes"].contains(&answer.trim().to_lowercase().as_str())
}

fn accepted(shown: &LossAtStake) -> AcceptedLoss {
    let range = |&LostRange { start, end }| AcceptedRange { start, end };
    AcceptedLoss {
        damaged: shown.damaged.iter().map(range).collect(),
        lost_end_from: shown.lost_end_from,
        lost_end_until: shown.lost_end_until,
    }
}

/// Waits until the leader has given up what was accepted, and returns what else is at stake.
async fn wait(
    client: &mut Client,
    partition: &TopicPartition,
    accepted: &LossAtStake,
    timeout: Duration,
) -> Result<LossAtStake, ToolExit> {
    let until = Instant::now() + timeout;
    let mut backoff = Backoff::new(BACKOFF, MAX_PAUSE);
    loop {
        sleep(backoff.next_pause()).await;
        match ask(client, partition, &AcceptedLoss::default()).await {
            Ok(left) if !is_pending(accepted, &left) => return Ok(left),
            // The leader may hand over to a replica with a longer log, so there may be none for a moment.
            Err(failure) if failure.code != ErrorCode::LeaderNotAvailable => return Err(failure.into()),
            _ if Instant::now() < until => {}
            _ => {
                return Err(ToolExit::failed(format!(
                    "The leader of {partition} has not finished accepting the loss, but may still do so. Check that \
                     broker's log output: it needs disk space for a segment, and permission to read from Kafka \
                     brokers. Then run the command again."
                )));
            }
        }
    }
}

/// Whether something that was accepted is still at stake. A range that has grown counts as a further loss.
fn is_pending(accepted: &LossAtStake, left: &LossAtStake) -> bool {
    let lost_end = |loss: &LossAtStake| loss.lost_end_from..loss.lost_end_until;
    let was_accepted = |range: &LostRange| {
        let mut ranges = accepted.damaged.iter();
        ranges.any(|accepted| accepted.start <= range.start && range.end <= accepted.end)
    };
    left.damaged.iter().any(was_accepted) || (left.lost_end_from >= 0 && lost_end(left) == lost_end(accepted))
}

/// Returns what was at stake before this request. Retries while the leader moves, until the client's time limit.
async fn ask(
    client: &mut Client,
    partition: &TopicPartition,
    accepted: &AcceptedLoss,
) -> Result<LossAtStake, ClientError> {
    let until = Instant::now() + client.timeout();
    let moving = [ErrorCode::NetworkException, ErrorCode::NotLeaderOrFollower];
    loop {
        match ask_once(client, partition, accepted).await {
            Err(failure) if moving.contains(&failure.code) && Instant::now() < until => sleep(BACKOFF).await,
            answer => return answer,
        }
    }
}

async fn ask_once(
    client: &mut Client,
    partition: &TopicPartition,
    accepted: &AcceptedLoss,
) -> Result<LossAtStake, ClientError> {
    let leader = client.leader(partition).await?;
    let mut request = requests::delete_records([(partition, 0)], 5_000);
    request.topics[0].partitions[0].ottla_accepted_loss = Some(Box::new(accepted.clone()));
    let answer = client.ask_leader(VERSION, "deleteRecords", leader, &request).await?;
    let mut results = answer.topics.into_iter().flat_map(|topic| topic.partitions);
    let result = results.next().unwrap_or_default();
    // These are Kafka's answers for compacted and internal topics.
    let only_from_kafka = [ErrorCode::PolicyViolation, ErrorCode::InvalidTopicException];
    if !only_from_kafka.contains(&ErrorCode::from_code(result.error_code)) {
        ClientError::check(result.error_code, None)?;
    }
    let not_ottla = || {
        ClientError::general(&format!(
            "The leader of {partition}, broker {leader}, does not run Ottla."
        ))
    };
    result.ottla_loss.map(|loss| *loss).ok_or_else(not_ottla)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_was_accepted_is_waited_for() {
        let loss = |(start, end), lost_end_from| LossAtStake {
            damaged: vec![LostRange { start, end }],
            lost_end_from,
            ..LossAtStake::default()
        };
        for (case, left, expected) in [
            ("nothing", LossAtStake::default(), false),
            ("a part of the range", loss((3, 4), -1), true),
            ("a longer range", loss((2, 5), -1), false),
            ("the same end", loss((6, 7), 9), true),
            ("another end", loss((6, 7), 8), false),
        ] {
            assert_eq!(is_pending(&loss((2, 4), 9), &left), expected, "{case}");
        }
    }
}
