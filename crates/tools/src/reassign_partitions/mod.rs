//! `kafka-reassign-partitions`: moves partitions between brokers, and replicas between the directories of a broker.
//!
//! The usual sequence is `--generate` for a plan, `--execute` to start it, and `--verify` until it is complete. Each of
//! these actions, and `--cancel`, has a file. They share `plan.rs` for the JSON, `moves.rs` for moves between brokers
//! (KIP-455), `dirs.rs` for moves between log dirs (KIP-113), and `throttles.rs`. `copied.rs` measures the progress,
//! which Kafka's tool does not.

mod arguments;
mod cancel;
mod copied;
mod dirs;
mod execute;
mod generate;
pub mod moves;
pub mod plan;
pub mod throttles;
mod verify;

use crate::balance::throttles::remove_leftover;
use crate::exit::ToolExit;
use crate::options::Options;
pub use crate::reassign_partitions::arguments::USAGE;
use crate::reassign_partitions::plan::ReassignmentPlan;
use crate::{Bootstrap, admin_at, java_exceptions, print_line, style, text_of};
use ottla_client::client::Client;
use ottla_client::client::failure::ClientError;
use ottla_client::client::partitions::TopicPartition;
use ottla_text::json::JsonError;
use ottla_types::NodeId;
use std::fmt::Display;

/// Why the tool ends early.
enum ReassignmentError {
    /// An expected error, printed as it is.
    Told(String),
    /// Another error, printed after `Error:`.
    Error(String),
}

impl From<ClientError> for ReassignmentError {
    fn from(failure: ClientError) -> ReassignmentError {
        ReassignmentError::Error(java_exceptions::exception(&failure))
    }
}

impl From<ToolExit> for ReassignmentError {
    fn from(ended: ToolExit) -> ReassignmentError {
        ReassignmentError::Error(ended.into_text())
    }
}

impl From<JsonError> for ReassignmentError {
    fn from(error: JsonError) -> ReassignmentError {
        error.to_string().into()
    }
}

impl From<String> for ReassignmentError {
    fn from(text: String) -> ReassignmentError {
        ReassignmentError::Error(text)
    }
}

/// Runs the action. Kafka's tool prints errors after the check of the options to standard output.
pub async fn run(arguments: Vec<String>) -> Result<(), ToolExit> {
    let options = Options::parse(&USAGE, &arguments)?;
    arguments::check(&options)?;
    act(&options).await.map_err(|wrong| match wrong {
        ReassignmentError::Told(text) => ToolExit::failed_openly(text),
        ReassignmentError::Error(text) => ToolExit::failed_openly(style::decoration("Error: ").to_owned() + &text),
    })
}

async fn act(options: &Options) -> Result<(), ReassignmentError> {
    let bootstrap = match options.text("bootstrap-controller")? {
        Some(controllers) => Bootstrap::Controllers(controllers),
        None => Bootstrap::Brokers(options.text("bootstrap-server")?.unwrap_or_default()),
    };
    let mut client = admin_at(&bootstrap, options.text("command-config")?).await?;
    if options.has("list") {
        print_line(moves::listed(&mut client).await?);
        copied::show_once(&mut client, None).await;
        return Ok(());
    }
    if options.has("remove-throttles") {
        return Ok(remove_leftover(&mut client).await?);
    }
    let file = if options.has("generate") {
        "topics-to-move-json-file"
    } else {
        "reassignment-json-file"
    };
    let text = text_of(options.text(file)?.unwrap_or_default())?;
    if options.has("generate") {
        generate::run(&mut client, options, &text).await
    } else if options.has("cancel") {
        cancel::run(&mut client, options, &text).await
    } else {
        execute_or_verify(&mut client, options, &text).await
    }
}

/// Runs `--execute` or `--verify` for the plan in `text`. With `--wait`, both end with a verification.
async fn execute_or_verify(client: &mut Client, options: &Options, text: &str) -> Result<(), ReassignmentError> {
    if options.has("execute") {
        execute::run(client, options, text).await?;
    }
    let plan = ReassignmentPlan::read(text)?;
    if options.has("wait") {
        copied::wait(client, &plan).await?;
    }
    if options.has("wait") || options.has("verify") {
        let is_reached = verify::run(client, &plan, options.has("preserve-throttles")).await?;
        // Scripts go on after `--wait`, for example to remove a broker.
        if options.has("wait") && !is_reached {
            return Err(ReassignmentError::Error("Some replicas do not match the plan.".into()));
        }
    }
    copied::show_once(client, Some(&plan)).await;
    Ok(())
}

/// Joins items like `1,2,3`.
pub fn joined(items: impl IntoIterator<Item = impl Display>) -> String {
    let items: Vec<String> = items.into_iter().map(|item| item.to_string()).collect();
    items.join(",")
}

/// Returns the ending of a plural: `s`, unless there is just one.
pub fn plural(count: usize) -> &'static str {
    if count == 1 { "" } else { "s" }
}

/// The replica of a partition on a broker. It is printed as `topic-partition-broker`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Replica {
    broker: NodeId,
    partition: TopicPartition,
}

impl Display for Replica {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}-{}", self.partition, self.broker)
    }
}
