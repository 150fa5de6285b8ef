//! Kafka's command line tools. Under Kafka's names, they have the same options, texts and exit codes, so that scripts
//! written for them keep working. Under the name `ottla`, they also have short forms and plain errors (`style.rs`).
//!
//! Each tool has a module of the same name, a line in `TOOLS`, and one in `src/cli/commands.txt` for `ottla --help`.
//! Its function `run` gets the arguments, talks to the cluster through the module `client`, and prints. If it ends
//! early, it returns a `ToolExit` with the last message and the exit code.
//! `log_dirs.rs` is a short example to begin with.
//!
//! `OWN_TOOLS` are the tools that Kafka lacks, such as `balance/`, `doctor.rs` and `mirror/`.
//!
//! The other modules are shared:
//! - `options.rs` and `commands.rs` parse the two styles of command line that Kafka's tools have. Both read the
//!   tool's `USAGE`, which declares its options and examples. `usage/` has the types for that, and prints the help.
//! - `short_forms/` translates a command line under the name `ottla` for those parsers. `environment.rs` adds the
//!   address, and `target_cluster.rs` names the cluster before a destructive command.
//! - `failures.rs` reports the failures after which a tool carries on.
//! - `java_exceptions.rs`, `java_order.rs`, `date.rs` and `numbers.rs` imitate what Java prints: exceptions, the order
//!   of hash maps, dates and numbers.
//! - `output.rs` and `progress.rs` add what Kafka's tools lack: `--output json`, and progress on a terminal.
//! - `group_offsets/` resets and deletes the offsets of groups, and `group_tool.rs` lists share and streams groups.
//! - `internal.rs` and `declared.rs` decode the records of internal topics.
//!
//! Calls like `client.ask("createTopics", …)` pass the name that Kafka's admin client has for the call. It only appears
//! in error messages.
#![cfg(not(schedules))]
#![cfg_attr(test, allow(clippy::too_many_lines))]
#![warn(clippy::unwrap_used)]

mod acls;
mod balance;
mod broker_api_versions;
mod clients;
mod cluster;
mod commands;
mod config_requests;
mod configs;
mod console_consumer;
mod console_producer;
mod console_share_consumer;
mod consumer_groups;
mod consumer_perf_test;
mod date;
mod declared;
mod delegation_tokens;
mod delete_records;
mod doctor;
mod dump_log;
mod e2e_latency;
mod environment;
pub mod exit;
mod failures;
mod feature_levels;
mod features;
mod get_offsets;
mod group_offsets;
mod group_tool;
mod groups;
mod internal;
mod java_exceptions;
mod java_order;
mod justified;
mod leader_election;
mod log_dirs;
mod metadata_quorum;
mod mirror;
mod numbers;
mod options;
mod output;
mod own_options;
mod partitions;
mod producer_perf_test;
mod progress;
pub mod properties;
mod reassign_partitions;
mod restore;
mod schemas;
pub mod scram_users;
mod search;
pub mod server_properties;
mod share_groups;
mod short_forms;
pub mod similar;
pub mod storage;
mod streams_groups;
mod style;
mod table;
mod target_cluster;
mod throttle;
pub mod topic_configs;
mod topics;
mod transactions;
pub mod usage;
mod verifiable_consumer;
mod verifiable_producer;

use crate::balance::decommission;
use crate::exit::ToolExit;
use crate::options::Options;
use crate::progress::print_error;
pub use crate::progress::print_line;
use crate::usage::Usage;
use ottla_client::client::settings::ClientSettings;
use ottla_client::client::{Client, diagnostics};
use ottla_config::voters::Address;
use ottla_config::{ConfigError, Properties};
use ottla_system as system;
pub use ottla_text::shell_word;
use std::ffi::OsString;
use std::io;
use std::io::Write;
use std::net::ToSocketAddrs;
use std::path::Path;
use std::pin::Pin;
use std::process::ExitCode;

/// A running tool.
type Running = Pin<Box<dyn Future<Output = Result<(), ToolExit>>>>;

/// A tool. Its name is that of Kafka's script without `kafka-` and `.sh`.
pub struct Tool {
    pub name: &'static str,
    pub usage: &'static Usage,
    run: fn(Vec<String>) -> Running,
}

macro_rules! tools {
    ($($name:literal $module:ident;)*) => {
        // All tools. Each line of the invocation below has the name and the module.
        pub static TOOLS: &[Tool] = &[$(Tool {
            name: $name,
            usage: &$module::USAGE,
            run: |arguments| Box::pin($module::run(arguments)),
        }),*];
    };
}

// `packages/link-tools` reads the names, too.
tools! {
    "acls" acls;
    "broker-api-versions" broker_api_versions;
    "cluster" cluster;
    "configs" configs;
    "console-consumer" console_consumer;
    "console-producer" console_producer;
    "console-share-consumer" console_share_consumer;
    "consumer-groups" consumer_groups;
    "consumer-perf-test" consumer_perf_test;
    "delegation-tokens" delegation_tokens;
    "delete-records" delete_records;
    "dump-log" dump_log;
    "e2e-latency" e2e_latency;
    "features" features;
    "get-offsets" get_offsets;
    "groups" groups;
    "leader-election" leader_election;
    "log-dirs" log_dirs;
    "metadata-quorum" metadata_quorum;
    "producer-perf-test" producer_perf_test;
    "reassign-partitions" reassign_partitions;
    "share-groups" share_groups;
    "streams-groups" streams_groups;
    "topics" topics;
    "transactions" transactions;
    "verifiable-consumer" verifiable_consumer;
    "verifiable-producer" verifiable_producer;
}

/// Further names for two of the tools. They exist only after `ottla`.
pub static SHORT_NAMES: &[Tool] = &[
    Tool {
        name: "consume",
        usage: &console_consumer::arguments::CONSUME,
        run: |arguments| Box::pin(console_consumer::run(arguments)),
    },
    Tool {
        name: "produce",
        usage: &console_producer::PRODUCE,
        run: |arguments| Box::pin(console_producer::run(arguments)),
    },
];

/// A tool that Kafka does not have.
pub struct OwnTool {
    pub name: &'static str,
    pub command: fn() -> clap::Command,
    /// The arguments begin with the name. Call this through `start`.
    pub run: fn(&[OsString]) -> ExitCode,
}

macro_rules! own_tools {
    ($($module:ident),*) => {
        &[$(OwnTool { name: $module::NAME, command: $module::command, run: $module::run }),*]
    };
}

pub static OWN_TOOLS: &[OwnTool] = own_tools![
    balance,
    clients,
    decommission,
    doctor,
    mirror,
    partitions,
    restore,
    search
];

/// Number of threads that a tool needs: one for connections, the others to look up host names.
const THREADS: usize = 3;

/// Returns `topics` for `topics`, `kafka-topics` and `kafka-topics.sh`.
pub fn plain(name: &str) -> &str {
    let name = name.strip_prefix("kafka-").unwrap_or(name);
    name.strip_suffix(".sh").unwrap_or(name)
}

impl Tool {
    /// Finds a tool by the name of Kafka's script, with or without `kafka-` and `.sh`.
    pub fn find(name: &str) -> Option<&'static Tool> {
        TOOLS.iter().find(|tool| tool.name == plain(name))
    }

    /// Finds the tool for the word after `ottla`, unless that word is one of Kafka's names.
    pub fn find_command(name: &str) -> Option<&'static Tool> {
        TOOLS.iter().chain(SHORT_NAMES).find(|tool| tool.name == name)
    }

    /// Runs the tool as under Kafka's names. All output is written when this returns.
    pub fn run(&self, arguments: Vec<String>) -> ExitCode {
        diagnostics::report_to(|line| print_error(format_args!("ottla: warning: {line}")));
        run_to_end((self.run)(arguments))
    }

    /// Runs the tool as under the name `ottla`.
    pub fn run_as_ottla(&self, arguments: &[String]) -> ExitCode {
        style::use_ottla(self.name);
        short_forms::translate(self.usage, arguments).map_or_else(ToolExit::report, |arguments| self.run(arguments))
    }
}

impl OwnTool {
    /// Runs the tool with the connection options from the environment. The arguments begin with its name.
    pub fn start(&self, arguments: &[OsString]) -> ExitCode {
        style::use_ottla(self.name);
        match own_options::complete((self.command)(), arguments) {
            Ok(arguments) => (self.run)(&arguments),
            Err(ended) => ended.report(),
        }
    }
}

/// Runs a tool to its end. All output is written when this returns. `rpk` uses this, too. It must not be called from
/// within a runtime, because it creates its own.
pub fn run_to_end(work: impl Future<Output = Result<(), ToolExit>>) -> ExitCode {
    if let Err(line) = system::check_threads(THREADS) {
        return ToolExit::failed(line).report();
    }
    // Connections run on a separate thread, because the tool may block on its input or output.
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build();
    let ended = match runtime {
        Ok(runtime) => {
            let ended = runtime.block_on(work);
            // Do not wait for host names that are still being looked up.
            runtime.shutdown_background();
            ended
        }
        Err(error) => Err(ToolExit::failed(error.to_string())),
    };
    match ended {
        Ok(()) if failures::any() => ExitCode::FAILURE,
        Ok(()) => ExitCode::SUCCESS,
        Err(ended) => ended.report(),
    }
}

/// Prints to standard output without ending the line.
fn print_without_newline(text: &str) {
    let _ = write!(io::stdout(), "{text}");
}

/// The servers through which a tool connects to the cluster.
enum Bootstrap<'a> {
    /// The value of `--bootstrap-server`.
    Brokers(&'a str),
    /// The value of `--bootstrap-controller`: the tool talks to the controllers directly (KIP-919).
    Controllers(&'a str),
}

impl<'a> Bootstrap<'a> {
    /// Exactly one of the two options must be given.
    fn new(brokers: Option<&'a str>, controllers: Option<&'a str>) -> Result<Bootstrap<'a>, &'static str> {
        match (brokers, controllers) {
            (Some(_), Some(_)) => Err("You cannot specify both --bootstrap-controller and --bootstrap-server."),
            (Some(brokers), None) => Ok(Bootstrap::Brokers(brokers)),
            (None, Some(controllers)) => Ok(Bootstrap::Controllers(controllers)),
            (None, None) => Err("You must specify either --bootstrap-controller or --bootstrap-server."),
        }
    }
}

/// Creates a client from `--bootstrap-server` and `--command-config`.
async fn admin(options: &Options) -> Result<Client, ToolExit> {
    let bootstrap = options.text("bootstrap-server")?.unwrap_or_default();
    admin_at(&Bootstrap::Brokers(bootstrap), options.text("command-config")?).await
}

/// Like `connect`, for Kafka's tools. Names the cluster if the command line is destructive.
async fn admin_at(bootstrap: &Bootstrap<'_>, config: Option<&str>) -> Result<Client, ToolExit> {
    let mut client = connect(bootstrap, config)?;
    target_cluster::announce_if_destructive(&mut client).await?;
    Ok(client)
}

/// Returns the file in `--command-config` if it does not exist. Each tool reports that in its own words.
fn missing_config(options: &Options) -> Result<Option<&str>, ToolExit> {
    let file = options.text("command-config")?;
    Ok(file.filter(|file| !Path::new(file).exists()))
}

/// Creates a client with the properties in the file `config`. No connection is opened yet, but at least one bootstrap
/// address must resolve.
fn connect(bootstrap: &Bootstrap<'_>, config: Option<&str>) -> Result<Client, ToolExit> {
    let given = match config {
        Some(file) => properties::in_file(file)?,
        None => Properties::new(),
    };
    let (Bootstrap::Brokers(servers) | Bootstrap::Controllers(servers)) = bootstrap;
    // Kafka's tools start with this line whatever is wrong. The reason follows after a stack trace.
    let headline = style::decoration("Failed to create new KafkaAdminClient\n");
    let refused = |reason| ToolExit::failed(format!("{headline}{reason}"));
    let mut settings = ClientSettings::new(servers, &given, "adminclient-1").map_err(refused)?;
    let is_known = |server: &Address| {
        let port = u16::try_from(server.port).unwrap_or(0);
        (server.host.as_str(), port).to_socket_addrs().is_ok()
    };
    if !settings.bootstrap.iter().any(is_known) {
        return Err(refused(ConfigError::Invalid(style::wording(
            "No resolvable bootstrap urls given in bootstrap.servers",
            format_args!("Cannot resolve the address {servers}."),
        ))));
    }
    settings.controllers = matches!(bootstrap, Bootstrap::Controllers(_));
    Ok(Client::new(settings))
}

/// Reads a file that an option names.
fn text_of(file: &str) -> Result<String, ToolExit> {
    std::fs::read_to_string(file).map_err(|error| {
        let kafka = format!("Unable to read file {file}");
        ToolExit::failed(style::wording(kafka, format_args!("Cannot read {file}: {error}")))
    })
}
