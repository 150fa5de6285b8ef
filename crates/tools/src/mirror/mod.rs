//! `ottla mirror`: moves in from another cluster, with the same offsets. `ottla_mirror` does the work.

mod progress;
mod report;

use crate::balance::parse_size;
use crate::exit::ToolExit;
use crate::own_options::{connection, flag, option, text};
use crate::usage::{Example, examples};
use crate::{Bootstrap, connect, print_error, print_line, properties, run_to_end, schemas, target_cluster};
use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Command, value_parser};
use ottla_client::client::partitions::TopicPartition;
use ottla_client::client::{Client, diagnostics};
use ottla_config::Properties;
use ottla_mirror::check::Check;
use ottla_mirror::compare::Comparison;
use ottla_mirror::leaders::Leaders;
use ottla_mirror::promote::ReadOnlyTopic;
use ottla_mirror::run::Mirror;
use ottla_mirror::status::{Status, left_behind};
use ottla_mirror::topics::{NO_TOPIC, Pair, Survey};
use ottla_mirror::{Messages, RateLimit, Settings, metrics, promote};
use ottla_system::{self as system, SocketOptions, Tasks};
use ottla_text::java_regex;
use progress::Display;
use regex::Regex;
use std::ffi::OsString;
use std::net::{SocketAddr, ToSocketAddrs};
use std::process::ExitCode;
use std::sync::Arc;

const NOTES: &str = "--bootstrap-server is the Ottla cluster to copy to (the target). The source is never modified.";

#[rustfmt::skip]
const EXAMPLES: &[Example] = &[
    ("See what would be copied", "ottla mirror check --bootstrap-server localhost:9092 --from old.example:9092"),
    ("Copy, and keep copying",
     "ottla mirror run --bootstrap-server localhost:9092 --from old.example:9092 --max-rate 50MB"),
    ("Once the producers have stopped, make the copy writable",
     "ottla mirror promote --bootstrap-server localhost:9092 --from old.example:9092"),
];

pub const NAME: &str = "mirror";

pub fn command() -> Command {
    let subcommand = |name, about| {
        Command::new(name)
            .about(about)
            .args(connection())
            .args(common_options())
    };
    Command::new(NAME)
        .bin_name("ottla mirror")
        .about("Copy topics and groups from another cluster, at the same offsets")
        .after_help(format!("{NOTES}\n\n{}", examples(EXAMPLES)))
        .subcommand_required(true)
        .disable_help_subcommand(true)
        .subcommands([
            subcommand("check", "Show what would be copied, and report any problems"),
            subcommand(
                "run",
                "Copy until the topics are promoted. Until then they are read-only",
            ),
            subcommand("status", "Show the lag of each partition, and which groups can move")
                .arg(option("output", "FORMAT", "With json, print one JSON object").value_parser(["text", "json"])),
            subcommand("verify", "Compare the records of both clusters"),
            subcommand(
                "promote",
                "Wait until everything is copied, and make the topics writable",
            )
            .arg(flag(
                "force",
                "Do not contact the source. Open transactions are aborted",
            ))
            .mut_arg("from", |from| from.required(false).required_unless_present("force")),
        ])
}

/// All subcommands take these, so that the user changes only one word.
fn common_options() -> [Arg; 12] {
    let pattern = |name, help| {
        let parse = |text: &str| java_regex::whole(text).map_err(|error| error.to_string());
        option(name, "REGEX", help).value_parser(parse)
    };
    [
        option("from", "HOST:PORT,...", "Bootstrap servers of the source cluster").required(true),
        option(
            "from-config",
            "FILE",
            "Client properties file for the source, for example with TLS and SASL settings",
        ),
        pattern("topics", "Topics to copy; the pattern must match the whole name").default_value(".*"),
        pattern("exclude", "Topics to skip"),
        pattern("groups", "The groups whose offsets are copied; '' for none").default_value(".*"),
        option(
            "replication-factor",
            "N",
            "For new topics [default: the source's, or this cluster's default if higher]",
        )
        .value_parser(value_parser!(i16).range(1..)),
        flag("acls", "Also copy the ACLs"),
        option(
            "schemas-from",
            "URL",
            "Also copy the schemas of this registry, with their ids",
        )
        .requires("schemas-to"),
        option("schemas-to", "URL", "The schema registry to copy the schemas to"),
        option(
            "max-rate",
            "SIZE",
            "Maximum bytes per second to read from the source, such as 50MB",
        )
        .value_parser(parse_size),
        option("memory", "SIZE", "Memory for buffering records")
            .value_parser(parse_size)
            .default_value("64MB"),
        option("metrics", "[HOST:]PORT", "Serve /metrics for Prometheus while copying").value_parser(parse_address),
    ]
}

fn parse_address(text: &str) -> Result<SocketAddr, &'static str> {
    let text = if text.contains(':') {
        text.to_owned()
    } else {
        format!("127.0.0.1:{text}")
    };
    let found = text.to_socket_addrs().ok().and_then(|mut all| all.next());
    found.ok_or("expected a port, or an address such as 0.0.0.0:9404")
}

/// `arguments` begin with the name of this command.
pub fn run(arguments: &[OsString]) -> ExitCode {
    diagnostics::report_to(|line| print_error(format_args!("ottla: warning: {line}")));
    let matches = command().get_matches_from(arguments);
    run_to_end(async {
        let Some((name, options)) = matches.subcommand() else {
            return Ok(());
        };
        let settings = Arc::new(settings(options)?);
        let target = client(options, "bootstrap-server", "command-config")?;
        if name == "promote" {
            return promote(options, target, settings).await;
        }
        let source = client(options, "from", "from-config")?;
        if name == "run" {
            return copy(options, source, target, settings).await;
        }
        let (source, target) = (&mut Leaders::new(source), &mut Leaders::new(target));
        match name {
            "check" => check(options, Check::new(source, target, &settings).await?),
            "status" => status(options, source, target, &settings).await,
            _ => verify(source, target, &settings).await,
        }
    })
}

fn client(options: &ArgMatches, servers: &str, config: &str) -> Result<Client, ToolExit> {
    let servers = text(options, servers).unwrap_or_default();
    let mut settings = connect(&Bootstrap::Brokers(servers), text(options, config))?
        .settings()
        .clone();
    if !client_properties(options, config)?.contains_key("client.id") {
        settings.client_id = "ottla-mirror".into();
    }
    Ok(Client::new(settings))
}

fn client_properties(options: &ArgMatches, config: &str) -> Result<Properties, ToolExit> {
    Ok(text(options, config)
        .map(properties::in_file)
        .transpose()?
        .unwrap_or_default())
}

fn settings(options: &ArgMatches) -> Result<Settings, ToolExit> {
    let pattern = |name| {
        options
            .get_one::<Regex>(name)
            .cloned()
            .ok_or_else(|| ToolExit::failed(format!("--{name} is missing")))
    };
    let size = |name| options.get_one::<i64>(name).map(|size| size.unsigned_abs());
    let copy_schemas = match text(options, "schemas-from").zip(text(options, "schemas-to")) {
        Some((from, to)) => {
            let (source, target) = (
                client_properties(options, "from-config")?,
                client_properties(options, "command-config")?,
            );
            Some(schemas::importer((from, &source), (to, &target)).map_err(ToolExit::failed)?)
        }
        None => None,
    };
    Ok(Settings {
        topics: pattern("topics")?,
        excluded_topics: options.get_one("exclude").cloned(),
        groups: (!pattern_text(options, "groups").is_empty()).then_some(pattern("groups")?),
        replication_factor: options.get_one("replication-factor").copied(),
        copies_acls: options.get_flag("acls"),
        copy_schemas,
        rate: RateLimit::new(size("max-rate")),
        memory: size("memory").unwrap_or_default() as usize,
        messages: Messages::new(|message| print_error(message)),
    })
}

fn pattern_text<'a>(options: &'a ArgMatches, name: &str) -> &'a str {
    let text = options.get_raw(name).and_then(|mut texts| texts.next()?.to_str());
    text.unwrap_or_default()
}

/// Adds the schema registries to the findings, and prints all.
fn check(options: &ArgMatches, mut check: Check) -> Result<(), ToolExit> {
    for (url, config) in [("schemas-from", "from-config"), ("schemas-to", "command-config")] {
        if let Some(url) = text(options, url) {
            check
                .problems
                .extend(schemas::check(url, &client_properties(options, config)?).err());
        }
    }
    report::check(&check)
}

async fn status(
    options: &ArgMatches,
    source: &mut Leaders,
    target: &mut Leaders,
    settings: &Settings,
) -> Result<(), ToolExit> {
    let mut status = Status::new(source, target, settings).await?;
    status.add_groups(source, target, settings).await?;
    let shown = report::status(&status, text(options, "output") == Some("json"));
    require_all_records(&status, source, target).await?;
    shown
}

/// Fails unless the target has got all that the source had at the time of this status.
async fn require_all_records(status: &Status, source: &mut Leaders, target: &mut Leaders) -> Result<(), ToolExit> {
    let mut problems = left_behind(source, &status.survey).await?;
    problems.extend(status.survey.pairs.is_empty().then(|| NO_TOPIC.into()));
    let missing = status.missing(target).await;
    problems.extend((missing > 0).then(|| format!("{missing} offset(s) are not copied yet.")));
    fail_with(&problems)
}

fn fail_with(problems: &[String]) -> Result<(), ToolExit> {
    if problems.is_empty() {
        Ok(())
    } else {
        Err(ToolExit::failed(problems.join("\n")))
    }
}

async fn copy(options: &ArgMatches, source: Client, target: Client, settings: Arc<Settings>) -> Result<(), ToolExit> {
    let mut mirror = Mirror::start(source, target, settings).await?;
    let _metrics = serve_metrics(options, &mirror)?;
    mirror.follow_the_rest();
    let mut display = Display::new();
    loop {
        let progress = mirror.step().await;
        if mirror.has_nothing_to_copy() {
            return Err(ToolExit::told(
                "There is nothing more to copy: the selected topics are promoted or are not mirrors.",
            ));
        }
        display.show(progress, None);
    }
}

fn serve_metrics(options: &ArgMatches, mirror: &Mirror) -> Result<Tasks<()>, ToolExit> {
    let mut task = Tasks::new();
    if let Some(&address) = options.get_one::<SocketAddr>("metrics") {
        let listener = system::bind(address, SocketOptions::default());
        let listener =
            listener.map_err(|error| ToolExit::failed(format!("Cannot serve metrics at {address}: {error}")))?;
        print_line(format!(
            "Metrics are at http://{}/metrics",
            listener.local_addr().unwrap_or(address)
        ));
        task.spawn(metrics::serve(listener, mirror.shared.clone()));
    }
    Ok(task)
}

async fn promote(options: &ArgMatches, target: Client, settings: Arc<Settings>) -> Result<(), ToolExit> {
    let mut target = Leaders::new(target);
    target_cluster::announce(&mut target.client).await?;
    let source = || client(options, "from", "from-config");
    if options.get_flag("force") {
        let source = options.contains_id("from").then(source).transpose()?;
        let from = source.as_ref().map(|source| source.settings().bootstrap.as_slice());
        let topics = promote::mirrors(&mut target, from, pattern_text(options, "topics"), &settings).await?;
        return make_writable(options, &mut target, &topics).await;
    }
    let mut source = source()?;
    let mirror = Mirror::start(source.another(), target.client.another(), settings.clone()).await?;
    let mut display = Display::new();
    let topics = promote::catch_up(mirror, |progress, obstacle| display.show(progress, Some(obstacle))).await?;
    make_writable(options, &mut target, &topics).await?;
    // A producer may have written after the last look, or since an earlier promotion.
    let survey = Survey::new(&mut source, &mut target.client, &settings).await?;
    fail_with(&left_behind(&mut Leaders::new(source), &survey).await?)
}

async fn make_writable(options: &ArgMatches, target: &mut Leaders, topics: &[ReadOnlyTopic]) -> Result<(), ToolExit> {
    let report = |partition: &TopicPartition, producer, first| {
        print_error(format_args!(
            "{partition}: aborting the transaction of the source's producer {producer} that began at offset {first}. \
             It may be committed in other partitions."
        ));
    };
    let promoted = promote::promote(target, topics, report).await;
    promoted
        .map_err(|failure| ToolExit::failed(format!("{failure}\nRun the command again to finish the promotion.")))?;
    topics
        .iter()
        .for_each(|topic| print_line(format!("Promoted {}.", topic.name)));
    if topics.is_empty() {
        print_line("No selected topic is a mirror, so there is nothing to promote.");
    }
    let Some(url) = text(options, "schemas-to") else {
        return Ok(());
    };
    // The source's registry gives out ids for as long as any of its topics is written.
    if options.value_source("topics") == Some(ValueSource::CommandLine) || options.contains_id("exclude") {
        print_line(
            "Other topics may follow, so the registry stays in IMPORT mode. After the last one, set its mode to \
             READWRITE.",
        );
    } else {
        schemas::end_import(url, &client_properties(options, "command-config")?).map_err(ToolExit::failed)?;
        print_line("The schema registry accepts new schemas.");
    }
    Ok(())
}

async fn verify(source: &mut Leaders, target: &mut Leaders, settings: &Settings) -> Result<(), ToolExit> {
    let status = Status::new(source, target, settings).await?;
    let is_complete = require_all_records(&status, source, target).await;
    let (mut compared, mut different) = (0, 0);
    for (name, pair) in &status.survey.pairs {
        let (topic, count) = match pair {
            Pair::Mirrored { source, target } => (source, target.partition_count),
            Pair::New { source } => (source, 0),
            other => {
                print_line(format!("{name}: {}", report::why_not_copied(other)));
                different += usize::from(report::is_problem(other));
                continue;
            }
        };
        for partition in &Vec::from_iter(topic.partitions()) {
            crate::progress::show(format_args!("Comparing {partition}"));
            let is_compacted = topic.configs.is_compacted();
            let mut comparison = Comparison {
                source,
                target,
                settings,
                partition,
                is_compacted,
            };
            let known = &status.partitions[partition];
            let result = if partition.index < count && !known.begins_later() {
                comparison
                    .run(0)
                    .await
                    .map_err(|failure| failure.to_string())
                    .and_then(report::compared)
                    .and_then(|equal| known.problem.clone().map_or(Ok(equal), Err))
            } else {
                Err("The target does not have it yet.".into())
            };
            (compared, different) = (compared + 1, different + usize::from(result.is_err()));
            print_line(format!(
                "{partition}: {}",
                result.unwrap_or_else(|difference| difference)
            ));
        }
    }
    match (compared, different) {
        (_, 1..) => Err(ToolExit::failed(format!(
            "{different} partition(s) or topic(s) differ, or could not be compared."
        ))),
        _ if is_complete.is_err() => is_complete,
        (0, _) => Err(ToolExit::failed("No selected topic is a mirror.")),
        _ => Err(ToolExit::told(format!("All {compared} partition(s) are equal."))),
    }
}
