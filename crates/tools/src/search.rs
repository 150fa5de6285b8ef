//! `ottla search`: prints the records of a topic that match, as JSON lines. `ottla_search` does the work.

use crate::exit::ToolExit;
use crate::own_options::{connection, flag, option, text};
use crate::schemas::Schemas;
use crate::usage::{Example, examples};
use crate::{Bootstrap, connect, print_error, progress, properties, run_to_end};
use clap::{ArgAction, ArgMatches, Command, value_parser};
use ottla_client::client::{BACKOFF, diagnostics};
use ottla_search::{Conditions, Counts, Decoder, Found, Search};
use ottla_system::Instant;
use ottla_text::calendar;
use ottla_types::Timestamp;
use std::ffi::OsString;
use std::io::{self, BufWriter, Write};
use std::process::ExitCode;
use std::time::Duration;

const NOTES: &str = "A record must match all conditions. --text, --header and --field may be repeated.
The exit code is 0 with matches, 1 without, and 2 after an error or if some records could not be read.";

#[rustfmt::skip]
const EXAMPLES: &[Example] = &[
    ("Find all records with a key", "ottla search --topic orders --key 42"),
    ("Find a customer's records of the last 15 minutes",
     "ottla search --topic orders --field customer.id=42 --since 15m"),
];

pub const NAME: &str = "search";
const MAX_BATCH_BYTES: usize = 256 << 20;

pub fn command() -> Command {
    Command::new(NAME)
        .bin_name("ottla search")
        .about("Find records in a whole topic, and print them as JSON lines")
        .after_help(format!("{NOTES}\n\n{}", examples(EXAMPLES)))
        .args(connection())
        .args([
            option("topic", "NAME", "The topic to search").required(true),
            option("partition", "N", "Only this partition").value_parser(value_parser!(i32)),
            option(
                "key",
                "KEY",
                "The whole key, as text, JSON, an integer, or hexadecimal after 0x",
            )
            .allow_negative_numbers(true),
            option("text", "TEXT", "A substring of the key, the value or a header").action(ArgAction::Append),
            option("header", "NAME[=VALUE]", "A header name, optionally with a value").action(ArgAction::Append),
            option(
                "field",
                "PATH=VALUE",
                "A field of a JSON value, as in customer.id=42 or items[0].sku=A7",
            )
            .action(ArgAction::Append),
            flag("ignore-case", "Match case-insensitively").short('i'),
            option(
                "since",
                "TIME",
                "Start time: an age like 15m, 2026-11-21T18:00Z, or milliseconds",
            )
            .value_parser(parse_time),
            option("until", "TIME", "End time (exclusive)").value_parser(parse_time),
            flag("committed", "Skip aborted transactions, and stop at the first open one"),
            option("max-messages", "N", "Stop after this many matches").value_parser(value_parser!(u64).range(1..)),
            option(
                "schema-registry",
                "URL",
                "Read Avro, Protobuf and JSON Schema records as JSON",
            ),
        ])
}

fn parse_time(text: &str) -> Result<Timestamp, &'static str> {
    let age = text.to_uppercase();
    let age = ["PT", "P"]
        .iter()
        .find_map(|start| calendar::duration(&format!("{start}{age}")));
    let time = text
        .parse()
        .ok()
        .or(calendar::parse_time(text))
        .or(age.map(|age| ottla_system::date().saturating_sub(age)));
    time.ok_or("expected an age like 90s, 15m or 2d, a time like 2026-11-21T18:00Z, or milliseconds since 1970")
}

/// `arguments` begin with the name of this command.
pub fn run(arguments: &[OsString]) -> ExitCode {
    diagnostics::report_to(|line| print_error(format_args!("ottla: warning: {line}")));
    run_to_end(async {
        match search(&command().get_matches_from(arguments)).await {
            Ok(0) => Err(ToolExit::with(1)),
            Ok(_) => Ok(()),
            Err(failure) => Err(failure.with_code(2)),
        }
    })
}

/// Returns the number of matches.
async fn search(options: &ArgMatches) -> Result<u64, ToolExit> {
    let config = text(options, "command-config");
    let mut client = connect(
        &Bootstrap::Brokers(text(options, "bootstrap-server").unwrap_or_default()),
        config,
    )?;
    let given = config.map(properties::in_file).transpose()?.unwrap_or_default();
    let schemas = text(options, "schema-registry")
        .map(|urls| Schemas::new(urls, &given))
        .transpose()
        .map_err(ToolExit::failed)?;
    let owned = |name| options.get_one::<String>(name).cloned();
    let all = |name| options.get_many(name).into_iter().flatten().cloned().collect();
    let conditions = Conditions {
        topic: owned("topic").unwrap_or_default(),
        partition: options.get_one("partition").copied(),
        key: owned("key"),
        text: all("text"),
        header: all("header"),
        field: all("field"),
        ignore_case: options.get_flag("ignore-case"),
        since: options.get_one("since").copied(),
        until: options.get_one("until").copied(),
        committed: options.get_flag("committed"),
        newest_first: false,
    };
    let timeout = client.timeout();
    let mut search = Search::new(
        &mut client,
        &conditions,
        Decoder::new(schemas.as_ref()),
        MAX_BATCH_BYTES,
    )?;
    let max = options.get_one("max-messages").copied().unwrap_or(u64::MAX);
    let matches = print_matches(&mut search, &conditions.topic, max, timeout).await?;

    let Counts {
        scanned,
        unreadable,
        undecodable,
    } = search.counts;
    print_error(format!("Found {matches} of {scanned} records."));
    if undecodable > 0 {
        let reason = if schemas.is_some() {
            "they match no schema"
        } else {
            "their schemas need --schema-registry"
        };
        print_error(format!(
            "{undecodable} records were searched as bytes, because {reason}."
        ));
    }
    if unreadable > 0 {
        return Err(ToolExit::failed(format!(
            "{unreadable} more records could not be read."
        )));
    }
    if undecodable > 0 && matches == 0 {
        return Err(ToolExit::failed("Those records may still contain matches."));
    }
    Ok(matches)
}

/// Gives up if the leaders allow no progress within `timeout`.
async fn print_matches(search: &mut Search<'_>, topic: &str, max: u64, timeout: Duration) -> Result<u64, ToolExit> {
    let mut cursor = search.begin().await?;
    let (total, mut matches, mut progressed_at) = (cursor.left(), 0, Instant::now());
    let mut output = BufWriter::new(io::stdout());
    while let left @ 1.. = cursor.left()
        && matches < max
    {
        progress::show(format_args!(
            "Searched {} of {total} offsets, and found {matches}",
            total - left
        ));
        let mut written = Ok(());
        let mut print = |found: Found<'_>| {
            progress::erase();
            matches += 1;
            written = found.write_line(topic, &mut output).and_then(|()| writeln!(output));
            written.is_ok() && matches < max
        };
        let stepped = search.step(&mut cursor, &mut print).await;
        match written.and_then(|()| output.flush()) {
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => break,
            written => written.map_err(ToolExit::failed)?,
        }
        if cursor.left() < left {
            progressed_at = Instant::now();
        }
        match stepped {
            Err(error) if error.is_temporary() && progressed_at.elapsed() < timeout => {
                tokio::time::sleep(BACKOFF).await
            }
            stepped => stepped?,
        }
    }
    Ok(matches)
}
