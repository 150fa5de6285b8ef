//! Kafka's command line tools, with the same options, texts and exit codes, so that scripts written for them keep
//! working.
//!
//! Each tool has a module of the same name, a line in `TOOLS`, and one in `src/cli/commands.txt` for `ottla --help`.
//! Its function `run` gets the arguments, talks to the cluster through the module `client`, and prints. If it ends
//! early, it returns a `ToolExit` with the last message and the exit code.
//! `log_dirs.rs` is a short example to begin with.
//!
//! `balance/`, `doctor/`, `mirror/`, `partitions.rs`, `restore/` and `search.rs` are `OWN_TOOLS`: Kafka lacks them.
//!
//! The other modules are shared:
//! - `options.rs` and `commands.rs` parse the two styles of command line that Kafka's tools have. Both read the
//!   tool's `USAGE`, which declares its options and examples. `usage/` has the types for that, and prints the help.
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
mod default_server;
mod delegation_tokens;
mod delete_records;
mod doctor;
mod dump_log;
mod e2e_latency;
pub mod exit;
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
pub mod similar;
pub mod storage;
mod streams_groups;
mod table;
mod throttle;
pub mod topic_configs;
mod topics;
mod transactions;
pub mod usage;
mod verifiable_consumer;
mod verifiable_producer;

use crate::balance::decommission;
pub use crate::default_server::with_default_server;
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
use std::ffi::OsString;
use std::fmt::Display;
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

/// A tool that Kafka does not have.
pub struct OwnTool {
    pub name: &'static str,
    pub command: fn() -> clap::Command,
    /// The arguments begin with the name.
    pub run: fn(&[OsString]) -> ExitCode,
}

macro_rules! own_tools {
    ($($module:ident),*) => {
        &[$(OwnTool { name: $module::NAME, command: $module::command, run: $module::run }),*]
    };
}

pub static OWN_TOOLS: &[OwnTool] = own_tools![balance, decommission, doctor, mirror, partitions, restore, search];

/// Number of threads that a tool needs: one for connections, the others to look up host names.
const THREADS: usize = 3;

/// Returns `topics` for `topics`, `kafka-topics` and `kafka-topics.sh`.
pub fn plain(name: &str) -> &str {
    let name = name.strip_prefix("kafka-").unwrap_or(name);
    name.strip_suffix(".sh").unwrap_or(name)
}

/// Quotes a word if necessary, for a command that the user is to paste into a shell.
pub fn shell_word(word: &str) -> String {
    if word
        .chars()
        .all(|letter| letter.is_alphanumeric() || "-_.,:/".contains(letter))
    {
        word.to_owned()
    } else {
        format!("'{}'", word.replace('\'', r"'\''"))
    }
}

impl Tool {
    /// Finds a tool by any of its names.
    pub fn find(name: &str) -> Option<&'static Tool> {
        TOOLS.iter().find(|tool| tool.name == plain(name))
    }

    /// Runs the tool. All output is written when this returns.
    pub fn run(&self, arguments: Vec<String>) -> ExitCode {
        diagnostics::report_to(|line| print_error(format_args!("ottla: warning: {line}")));
        run_to_end((self.run)(arguments))
    }

    /// Prints the help of the tool, or of the command in `words`. Unlike `--help`, it always prints to standard output
    /// and succeeds.
    pub fn help(&self, words: &[String]) -> ExitCode {
        let running = (self.run)([words, &["--help".to_owned()]].concat());
        run_to_end(async { running.await.map_err(|help| ToolExit::told(help.into_text())) })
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
fn admin(options: &Options) -> Result<Client, ToolExit> {
    let bootstrap = options.text("bootstrap-server")?.unwrap_or_default();
    connect(&Bootstrap::Brokers(bootstrap), options.text("command-config")?)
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
    let refused = |reason| ToolExit::failed(format!("Failed to create new KafkaAdminClient\n{reason}"));
    let mut settings = ClientSettings::new(servers, &given, "adminclient-1").map_err(refused)?;
    let is_known = |server: &Address| {
        let port = u16::try_from(server.port).unwrap_or(0);
        (server.host.as_str(), port).to_socket_addrs().is_ok()
    };
    if !settings.bootstrap.iter().any(is_known) {
        return Err(refused(ConfigError::Invalid(
            "No resolvable bootstrap urls given in bootstrap.servers".to_owned(),
        )));
    }
    settings.controllers = matches!(bootstrap, Bootstrap::Controllers(_));
    Ok(Client::new(settings))
}

/// Reads a file that an option names.
fn text_of(file: &str) -> Result<String, ToolExit> {
    std::fs::read_to_string(file).map_err(|_| ToolExit::failed(format!("Unable to read file {file}")))
}

/// Prints an error in the log format of Kafka's tools. Does not end the tool. `logger` is the Java class that the line
/// names as its source.
fn log_error(logger: &str, text: impl Display) {
    let time = date::format(system::date(), date::LOG).unwrap_or_default();
    print_error(format_args!("[{time}] ERROR {text} ({logger})"));
}
