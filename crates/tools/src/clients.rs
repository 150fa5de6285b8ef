//! `ottla clients`: lists the clients of all brokers, with their traffic and their recent errors.

use crate::doctor::{printable, target, timeout_option};
use crate::exit::ToolExit;
use crate::own_options::{connection, flag, option, text};
use crate::usage::{Example, examples};
use crate::{print_error, print_line, run_to_end};
use bytesize::ByteSize;
use clap::{ArgMatches, Command};
use ottla_doctor::wording::{duration, list};
use ottla_doctor::{ClientList, ClientSummary, Target};
use ottla_system::Instant;
use serde::Serialize;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::process::ExitCode;
use std::time::Duration;

#[rustfmt::skip]
const EXAMPLES: &[Example] = &[
    ("List the applications that use a cluster", "ottla clients"),
    ("Show the clients on one host", "ottla clients --address 10.0.0.7"),
    ("Print the clients of one user as JSON", "ottla clients --user alice --output json"),
];

pub const NAME: &str = "clients";

/// Brokers report totals, so the rates come from two readings with this pause between them.
const SAMPLE_TIME: Duration = Duration::from_secs(1);

/// A client with its current rates.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Row {
    #[serde(flatten)]
    client: ClientSummary,
    requests_per_second: i64,
    bytes_in_per_second: i64,
    bytes_out_per_second: i64,
}

pub fn command() -> Command {
    Command::new(NAME)
        .bin_name("ottla clients")
        .about("List the clients of a cluster, with their traffic and recent errors")
        .after_help(examples(EXAMPLES))
        .args(connection())
        .args([
            option("client-id", "TEXT", "Show only the clients whose id contains this text"),
            option("user", "NAME", "Show only the clients of this user"),
            option("address", "IP", "Show only the clients at this address"),
            flag(
                "all",
                "Also show brokers, diagnostic tools, and clients that left more than ten minutes ago",
            ),
            option("output", "FORMAT", "With json, print the clients as one JSON array").value_parser(["text", "json"]),
            timeout_option(),
        ])
}

/// `arguments` begin with the name of this command.
pub fn run(arguments: &[OsString]) -> ExitCode {
    let options = command().get_matches_from(arguments);
    run_to_end(async {
        let target = target(&options, "ottla-clients").map_err(ToolExit::failed)?;
        let (mut rows, clients) = measure(target).await?;
        rows.retain(|row| is_wanted(&options, &row.client));
        if text(&options, "output") == Some("json") {
            print_line(serde_json::json!(rows));
        } else {
            print_tables(&rows);
        }
        check_complete(&clients)
    })
}

async fn measure(target: Target) -> Result<(Vec<Row>, ClientList), ToolExit> {
    let first = ottla_doctor::list_clients(target.clone()).await?;
    let began = Instant::now();
    if first.answered == 0 {
        check_complete(&first)?;
    }
    tokio::time::sleep(SAMPLE_TIME).await;
    let second = ottla_doctor::list_clients(target).await?;
    let seconds = began.elapsed().as_secs_f64();
    let name = |client: &ClientSummary| [&client.client_id, &client.user, &client.address].map(Clone::clone);
    let earlier = BTreeMap::from_iter(first.summaries().into_iter().map(|client| (name(&client), client)));
    let rows = second.summaries().into_iter().map(|client| {
        let rate = |total: fn(&ClientSummary) -> i64| {
            let increase = total(&client) - earlier.get(&name(&client)).map_or(0, total);
            (increase.max(0) as f64 / seconds).round() as i64
        };
        Row {
            requests_per_second: rate(|client| client.requests),
            bytes_in_per_second: rate(|client| client.bytes_in),
            bytes_out_per_second: rate(|client| client.bytes_out),
            client,
        }
    });
    Ok((rows.collect(), second))
}

/// Fails if the clients of a broker are missing.
fn check_complete(clients: &ClientList) -> Result<(), ToolExit> {
    if clients.omitted > 0 {
        print_error(format_args!(
            "ottla: warning: {} clients are missing, because there are too many.",
            clients.omitted
        ));
    }
    let brokers = |ids: Vec<_>| list(ids.iter().map(|id| format!("broker {id}")), 5);
    match clients.failures.first() {
        Some((_, failure)) if failure.is_denied() => Err(ToolExit::failed(
            "Listing the clients needs the Describe permission on the cluster.",
        )),
        Some((_, failure)) => {
            let failed = brokers(clients.failures.iter().map(|(id, _)| *id).collect());
            Err(ToolExit::failed(format!(
                "The clients of {failed} are missing: {failure}"
            )))
        }
        None if clients.unsupported.is_empty() => Ok(()),
        None => {
            let kafka = brokers(clients.unsupported.clone());
            Err(ToolExit::failed(format!(
                "The clients of {kafka} are missing, because only Ottla lists its clients."
            )))
        }
    }
}

fn is_wanted(options: &ArgMatches, client: &ClientSummary) -> bool {
    (options.get_flag("all") || client.is_current_application())
        && text(options, "client-id").is_none_or(|part| client.client_id.contains(part))
        && text(options, "user").is_none_or(|user| client.user == user.trim_start_matches("User:"))
        && text(options, "address").is_none_or(|address| client.address == address)
}

fn print_tables(rows: &[Row]) {
    let titles = [
        "CLIENT-ID",
        "USER",
        "ADDRESS",
        "LIBRARY",
        "CONNECTIONS",
        "REQUESTS/S",
        "IN",
        "OUT",
        "THROTTLED",
        "ERRORS",
        "USES",
    ];
    print_table(titles, rows.iter().map(cells));
    let errors = rows.iter().flat_map(|Row { client, .. }| {
        client.errors.iter().map(|error| {
            [
                client.client_id.to_string(),
                client.address.to_string(),
                error.error.clone(),
                error.count.to_string(),
                format!("{} ago", duration(error.last_ms_ago)),
                error.detail.clone(),
            ]
        })
    });
    if rows.iter().any(|row| !row.client.errors.is_empty()) {
        print_line("\nRecent errors:");
        print_table(["CLIENT-ID", "ADDRESS", "ERROR", "COUNT", "LAST", "DETAIL"], errors);
    }
}

fn cells(row: &Row) -> [String; 11] {
    let client = &row.client;
    let size = |bytes: i64| ByteSize(bytes.unsigned_abs()).display().si();
    let traffic = |total, rate| match rate {
        0 => size(total).to_string(),
        _ => format!("{} ({}/s)", size(total), size(rate)),
    };
    let uses = [
        ("group", &client.groups),
        ("writes", &client.written_topics),
        ("transaction", &client.transactional_ids),
    ];
    let uses = uses.iter().filter(|(_, names)| !names.is_empty());
    [
        client.client_id.to_string(),
        client.user.to_string(),
        client.address.to_string(),
        format!("{} {}", client.library, client.version).trim().to_owned(),
        match client.closed_connections {
            0 => client.connections.to_string(),
            closed => format!("{} ({closed} closed)", client.connections),
        },
        row.requests_per_second.to_string(),
        traffic(client.bytes_in, row.bytes_in_per_second),
        traffic(client.bytes_out, row.bytes_out_per_second),
        if client.throttle_ms > 0 {
            duration(client.throttle_ms)
        } else {
            String::new()
        },
        client.errors.iter().map(|error| error.count).sum::<i64>().to_string(),
        Vec::from_iter(uses.map(|(kind, names)| format!("{kind} {}", list(*names, 3)))).join("; "),
    ]
}

fn print_table<const COLUMNS: usize>(titles: [&str; COLUMNS], rows: impl Iterator<Item = [String; COLUMNS]>) {
    let rows = rows.map(|row| {
        row.map(|cell| {
            if cell.is_empty() {
                "-".to_owned()
            } else {
                printable(&cell)
            }
        })
    });
    let rows = Vec::from_iter([titles.map(str::to_owned)].into_iter().chain(rows));
    let width = |column: usize| rows.iter().map(|row| row[column].chars().count()).max().unwrap_or(0);
    let widths: [usize; COLUMNS] = std::array::from_fn(width);
    for row in &rows {
        let line = String::from_iter(row.iter().zip(widths).map(|(cell, width)| format!("{cell:width$}  ")));
        print_line(line.trim_end());
    }
}
