//! `kafka-transactions`: lists, describes and aborts transactions, and finds hanging ones.
//!
//! `list` and `describe` show what the coordinators know, and `describe-producers` what a partition knows.
//! `find-hanging` compares the two views, and `abort` repairs what it finds.

mod abort;
mod hanging;
mod producers;

use crate::commands::{Arguments, NotRun};
use crate::exit::ToolExit;
use crate::usage::Effect::Destructive;
use crate::usage::Number::{Integer, Long, Short};
use crate::usage::{
    self, BOOTSTRAP_SERVER, COMMAND_CONFIG, OptionDeclaration, SHORT_HELP, Usage, command, option, section, subject,
};
use crate::{Bootstrap, admin_at, java_order, style, table};
use ottla_client::client::coordinators::CoordinatorKey;
use ottla_client::client::failure::ClientError;
use ottla_client::client::partitions::TopicPartition;
use ottla_client::client::{Client, To};
use ottla_messages::describe_transactions_request::DescribeTransactionsRequest;
use ottla_messages::list_transactions_request::ListTransactionsRequest;
use ottla_messages::{describe_transactions_response as described, list_transactions_response as listed};
use ottla_system as system;
use ottla_types::{ErrorCode, NodeId};
use std::collections::BTreeSet;
use std::path::Path;

#[rustfmt::skip]
pub const USAGE: Usage = Usage {
    name: "ottla transactions",
    about: "List and describe transactions, and abort hanging ones",
    sections: &[
        section("Options", &[
            BOOTSTRAP_SERVER.required(),
            COMMAND_CONFIG,
            SHORT_HELP,
            option("-v, --version", "Print the release of Kafka that this tool matches"),
        ]),
    ],
    commands: &[
        command("list", "Print the transactional ids with their states", &[section("Options", &[
            option("--duration-filter <MS>", "Only transactions that have run for longer than this").number(Long),
            option("--transactional-id-pattern <REGEX>", "Only ids that match"),
            SHORT_HELP,
        ])]),
        command("describe", "Print what the coordinator knows about a transactional id", &[section("Options", &[
            option("--transactional-id <ID>", "The transactional id").required(),
            SHORT_HELP,
        ])]).of(subject("<ID>", "--transactional-id")),
        command("describe-producers", "Print what a partition knows about its producers", &[section("Options", &[
            TOPIC,
            PARTITION,
            option("--broker-id <ID>", "Ask the replica on this broker [default: the leader]").number(Integer),
            SHORT_HELP,
        ])]).of(usage::TOPIC),
        command("abort", "Abort a hanging transaction in one partition, without its coordinator", &[
            section("Options", &[
                TOPIC,
                PARTITION,
                option("--start-offset <OFFSET>", "Where the transaction begins, as printed by find-hanging")
                    .number(Long),
                SHORT_HELP,
            ]),
            section("Instead of --start-offset, all of these", &[
                option("--producer-id <ID>", "The producer id for the abort marker").number(Long),
                option("--producer-epoch <N>", "That producer's epoch").number(Short),
                option("--coordinator-epoch <N>", "The last coordinator epoch that the partition has seen")
                    .number(Integer),
            ]),
        ]).of(usage::TOPIC).effect(Destructive),
        command("find-hanging", "Find open transactions that no coordinator will end", &[section("Options", &[
            option("--broker-id <ID>",
                "Search the replicas on this broker. This or --topic is required").number(Integer),
            option("--topic <NAME>", "Search this topic"),
            option("--partition <N>", "Search only this partition of --topic").number(Integer),
            option("--max-transaction-timeout <MINUTES>",
                "Skip producers that have written within this time [default: 15]").number(Integer),
            SHORT_HELP,
        ])]).of(subject("[TOPIC]", "--topic")),
        command("forceTerminateTransaction", "Fence a producer, which aborts its transaction in all partitions", &[
            section("Options", &[option("--transactionalId <ID>", "Its transactional id").required(), SHORT_HELP]),
        ]).of(subject("<ID>", "--transactionalId")).effect(Destructive),
    ],
    examples: &[
        ("List transactions that have run for more than a minute", "ottla transactions list --duration-filter 60000"),
        ("Find transactions in a topic that no coordinator is going to end", "ottla transactions find-hanging orders"),
        ("Abort a transaction that find-hanging has printed",
         "ottla transactions abort orders --partition 0 --start-offset 42"),
    ],
    ..Usage::EMPTY
};

const TOPIC: OptionDeclaration = option("--topic <NAME>", "The topic").required();
const PARTITION: OptionDeclaration = option("--partition <N>", "The partition").number(Integer).required();

pub async fn run(arguments: Vec<String>) -> Result<(), ToolExit> {
    let arguments = Arguments::parse(&USAGE, &arguments).map_err(NotRun::failing_after_help)?;
    let bootstrap = arguments.text("--bootstrap-server").unwrap_or_default();
    let config = arguments.text("--command-config");
    if let Some(file) = config.filter(|file| !Path::new(file).exists()) {
        let more = "Enable debug logging for additional detail.";
        return Err(ToolExit::failed(format!(
            "Failed to load admin client properties: {file}. {more}"
        )));
    }
    let mut client = admin_at(&Bootstrap::Brokers(bootstrap), config).await?;
    match arguments.command {
        "list" => list(&mut client, &arguments).await,
        "describe" => describe(&mut client, &arguments).await,
        "describe-producers" => producers::describe(&mut client, &arguments).await,
        "abort" => abort::hanging(&mut client, &arguments).await,
        "find-hanging" => hanging::find(&mut client, &arguments).await,
        _ => abort::by_id(&mut client, &arguments).await,
    }
}

/// Ends the tool with the wording that Kafka's tool has for all failed requests.
fn failed(what: impl std::fmt::Display, failure: &ClientError) -> ToolExit {
    let more = style::decoration(". Enable debug logging for additional detail.");
    ToolExit::failed(format!("{what}: {}{more}", style::reason(failure)))
}

/// Fetches all transactions that match the request, with their coordinators. Every broker is asked, because each knows
/// only the transactions that it coordinates.
async fn listings(
    client: &mut Client,
    request: &ListTransactionsRequest,
) -> Result<Vec<(NodeId, listed::TransactionState)>, ClientError> {
    let mut found = Vec::new();
    for (broker, _) in client.brokers("listTransactions(api=METADATA)").await? {
        let answer = client.ask("listTransactions", To::Node(broker), request).await?;
        let unexpected =
            format!("ListTransactions request sent to broker {broker} failed with an unexpected exception");
        ClientError::check(answer.error_code, style::is_kafka().then_some(&unexpected))?;
        found.extend(
            answer
                .transaction_states
                .into_iter()
                .map(|transaction| (broker, transaction)),
        );
    }
    Ok(once_per_id(found))
}

/// While a coordinator moves, two brokers may list the same id. The broker with the lowest id counts (KAFKA-21835).
fn once_per_id(mut found: Vec<(NodeId, listed::TransactionState)>) -> Vec<(NodeId, listed::TransactionState)> {
    found.sort_by_key(|(broker, _)| *broker);
    let mut seen = BTreeSet::new();
    found.retain(|(_, transaction)| seen.insert(transaction.transactional_id.clone()));
    found
}

async fn list(client: &mut Client, arguments: &Arguments) -> Result<(), ToolExit> {
    let pattern = arguments.text("--transactional-id-pattern");
    let request = ListTransactionsRequest {
        // -1 lists transactions regardless of how long they have been running.
        duration_filter: arguments.number("--duration-filter").unwrap_or(-1),
        transactional_id_pattern: pattern.map(Into::into),
        ..ListTransactionsRequest::default()
    };
    let found = listings(client, &request)
        .await
        .map_err(|failure| failed("Failed to list transactions", &failure))?;
    let titles = ["TransactionalId", "Coordinator", "ProducerId", "TransactionState"];
    let mut rows = vec![titles.map(str::to_owned)];
    rows.extend(found.into_iter().map(|(broker, transaction)| {
        [
            transaction.transactional_id.into(),
            broker.to_string(),
            transaction.producer_id.to_string(),
            transaction.transaction_state.into(),
        ]
    }));
    table::show(&rows);
    Ok(())
}

/// Describes the transaction of a transactional id. Also returns its coordinator.
async fn state_of(client: &mut Client, id: &str) -> Result<(NodeId, described::TransactionState), ClientError> {
    let request = DescribeTransactionsRequest {
        transactional_ids: vec![id.into()],
    };
    let of = CoordinatorKey::Transactions(id);
    let answer = client.ask_coordinator("describeTransactions", of, &request).await?;
    let state = answer.transaction_states.into_iter().next().unwrap_or_default();
    let missing = state.error_code == ErrorCode::TransactionalIdNotFound.code();
    let reason = if missing {
        "the ID could not be found"
    } else {
        "unexpected error"
    };
    let text = format!("DescribeTransactions request for transactionalId `{id}` failed because {reason}");
    ClientError::check(state.error_code, style::is_kafka().then_some(&text))?;
    Ok((client.coordinator("describeTransactions", of).await?, state))
}

/// Returns the partitions that take part in a transaction, in the order in which Kafka's tool prints them.
fn partitions(state: &described::TransactionState) -> Vec<TopicPartition> {
    let partitions = state.topics.iter().flat_map(|topic| {
        let partitions = topic.partitions.iter();
        partitions.map(|index| TopicPartition::new(topic.topic.as_str(), *index))
    });
    let mut partitions: Vec<TopicPartition> = partitions.collect();
    java_order::sort_partitions(&mut partitions, |partition| partition);
    partitions
}

/// Prints one transaction. Start time and duration are `None` if no transaction is open.
async fn describe(client: &mut Client, arguments: &Arguments) -> Result<(), ToolExit> {
    let id = arguments.text("--transactional-id").unwrap_or_default();
    let what = format!("Failed to describe transaction state of transactional-id `{id}`");
    let (coordinator, state) = state_of(client, id).await.map_err(|failure| failed(what, &failure))?;
    let started = state.transaction_start_time_ms;
    let [start, duration] = match started {
        ..0 => ["None".to_owned(), "None".to_owned()],
        started => [started.to_string(), system::date().saturating_sub(started).to_string()],
    };
    let partitions: Vec<String> = partitions(&state).iter().map(TopicPartition::to_string).collect();
    let titles = [
        "CoordinatorId",
        "TransactionalId",
        "ProducerId",
        "ProducerEpoch",
        "TransactionState",
        "TransactionTimeoutMs",
        "CurrentTransactionStartTimeMs",
        "TransactionDurationMs",
        "TopicPartitions",
    ];
    table::show(&[
        titles.map(str::to_owned),
        [
            coordinator.to_string(),
            id.to_owned(),
            state.producer_id.to_string(),
            state.producer_epoch.to_string(),
            state.transaction_state.into(),
            state.transaction_timeout_ms.to_string(),
            start,
            duration,
            partitions.join(","),
        ],
    ]);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_that_two_brokers_list_is_kept_with_the_lower_broker() {
        let listing = |(broker, id): (NodeId, &str)| {
            let transaction = listed::TransactionState {
                transactional_id: id.into(),
                ..Default::default()
            };
            (broker, transaction)
        };
        let found = [(2, "moving"), (2, "other"), (1, "moving")].map(listing);
        assert_eq!(once_per_id(found.to_vec()), [(1, "moving"), (2, "other")].map(listing));
    }
}
