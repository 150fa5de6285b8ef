//! `ottla doctor`: says on one screen what is wrong with a cluster or its clients, and which command helps. The checks
//! are in the crate `ottla_doctor`, which the web UI also uses.

use crate::exit::ToolExit;
use crate::own_options::{connection, option, text};
use crate::usage::{Example, examples};
use crate::{print_error, print_line, properties, run_to_end};
use clap::{Arg, ArgMatches, Command, value_parser};
use ottla_client::client::settings::ClientSettings;
use ottla_doctor::wording::{count, list};
use ottla_doctor::{Finding, Report, Severity, Target, Thresholds};
use std::ffi::OsString;
use std::process::ExitCode;
use std::time::Duration;

#[rustfmt::skip]
const EXAMPLES: &[Example] = &[
    ("Check a cluster", "ottla doctor"),
    ("Check that a restarted node is back in sync, before you restart the next one", "ottla doctor --restart-ms 0"),
    ("Print the findings as JSON, and warn earlier about full disks",
     "ottla doctor --output json --min-free-percent 20"),
];

pub const NAME: &str = "doctor";

const PROBLEMS: u8 = 1;
const NOT_EXAMINED: u8 = 2;
const INCOMPLETE: u8 = 3;

const WIDTH: usize = 120;
const INDENT: &str = "         ";
/// The text lists further affected things only while their list is shorter than this.
const LIST_WIDTH: usize = 60;
/// The text has at most this many findings of one kind.
const MAX_SIMILAR_FINDINGS: usize = 5;

const EXIT_CODES: &str = "Exit codes:
  0  No problems were found
  1  There are errors or warnings
  2  No bootstrap server could be used, or the arguments are wrong
  3  No problems were found, but some checks were skipped, for example because of missing permissions";

pub fn command() -> Command {
    Command::new(NAME)
        .bin_name("ottla doctor")
        .about("Diagnose a cluster and its clients, and suggest fixes. Changes nothing")
        .after_help(format!("{EXIT_CODES}\n\n{}", examples(EXAMPLES)))
        .args(connection())
        .args([
            option("output", "FORMAT", "With json, print the findings as one JSON array")
                .value_parser(["text", "json"]),
            timeout_option(),
            option(
                "grace-ms",
                "N",
                "How long a consumer or a transaction may stall before it is reported",
            )
            .value_parser(value_parser!(u32))
            .default_value("30000"),
            option(
                "restart-ms",
                "N",
                "How long a node may take to restart before it is reported",
            )
            .value_parser(value_parser!(u32))
            .default_value("60000"),
            option(
                "min-free-percent",
                "N",
                "Warn about disks with less free space than this",
            )
            .value_parser(value_parser!(u32).range(..=100))
            .default_value("5"),
        ])
}

/// `arguments` begin with the name of this command.
pub fn run(arguments: &[OsString]) -> ExitCode {
    let options = command().get_matches_from(arguments);
    run_to_end(async {
        let target = target(&options, "ottla-doctor").map_err(|reason| {
            print_error(format_args!("ottla: {reason}"));
            ToolExit::with(NOT_EXAMINED)
        })?;
        let thresholds = Thresholds {
            min_free_percent: number(&options, "min-free-percent"),
            grace: Duration::from_millis(number(&options, "grace-ms").into()),
            restart: Duration::from_millis(number(&options, "restart-ms").into()),
        };
        let report = ottla_doctor::examine(target, thresholds).await;
        let findings = &report.findings;
        if text(&options, "output") == Some("json") {
            print_line(serde_json::json!(findings));
        } else {
            print_summary(&report);
            print_findings(findings);
        }
        match findings.iter().map(|finding| finding.severity).min() {
            _ if report.summary.is_none() => Err(ToolExit::with(NOT_EXAMINED)),
            None | Some(Severity::Info) => Ok(()),
            Some(Severity::Skipped) => Err(ToolExit::with(INCOMPLETE)),
            Some(Severity::Error | Severity::Warning) => Err(ToolExit::with(PROBLEMS)),
        }
    })
}

pub fn timeout_option() -> Arg {
    option("timeout-ms", "N", "How long to wait for each response")
        .value_parser(value_parser!(u32).range(1..))
        .default_value("5000")
}

/// Reads the connection options and `timeout_option`.
pub fn target(options: &ArgMatches, client_id: &str) -> Result<Target, String> {
    let config_file = text(options, "command-config");
    let given = config_file.map(properties::in_file).transpose();
    let given = given.map_err(|error| format!("cannot read --command-config: {}", error.into_text()))?;
    let servers = text(options, "bootstrap-server").unwrap_or_default();
    let mut settings =
        ClientSettings::new(servers, &given.unwrap_or_default(), "").map_err(|error| error.to_string())?;
    // The file may belong to an application, which must not be mixed up with its diagnosis.
    client_id.clone_into(&mut settings.client_id);
    settings.timeout = Duration::from_millis(number(options, "timeout-ms").into());
    settings.request_timeout = settings.timeout;
    Ok(Target {
        settings,
        config_file: config_file.map(str::to_owned),
        local_broker: None,
    })
}

/// Replaces control characters. Names come from the network, and must not control the terminal.
pub fn printable(text: &str) -> String {
    text.replace(char::is_control, "?")
}

fn number(options: &ArgMatches, name: &str) -> u32 {
    options.get_one(name).copied().unwrap_or_default()
}

fn print_summary(report: &Report) {
    report.summary.iter().for_each(print_line);
    if report.findings.iter().all(|finding| finding.severity == Severity::Info) {
        let subjects = list(&report.subjects, usize::MAX);
        let notes = if report.findings.is_empty() {
            ""
        } else {
            " But note the following."
        };
        print_wrapped("OK", &format!("No problems found in {subjects}.{notes}"));
    }
}

fn print_findings(findings: &[Finding]) {
    for similar in findings.chunk_by(|a, b| (a.problem, a.severity) == (b.problem, b.severity)) {
        similar.iter().take(MAX_SIMILAR_FINDINGS).for_each(print_finding);
        if let more @ 1.. = similar.len().saturating_sub(MAX_SIMILAR_FINDINGS) {
            let more = count(more, "more finding");
            print_wrapped("", &format!("{more} of this kind. To see all, add --output json."));
        }
    }
}

fn print_finding(finding: &Finding) {
    let Finding { problem, advice, .. } = finding;
    let label = format!("{:?}", finding.severity).to_uppercase();
    let (total, examples) = (finding.affected.len(), first_affected(finding));
    if finding.command.is_none() && finding.evidence.is_none() {
        return print_wrapped(&label, &format!("{problem}: {examples}. {advice}"));
    }
    // The problem and its culprits stay on one line, so that `grep` shows them together.
    let (indent, examples) = (INDENT.len(), printable(&examples));
    print_line(format_args!("{label:indent$}{problem} ({total}): {examples}"));
    for paragraph in finding.evidence.iter().chain([advice]) {
        print_wrapped("", paragraph);
    }
    // A command stays on one line, so that it can be copied.
    finding
        .command
        .iter()
        .for_each(|command| print_line(format_args!("{INDENT}{}", printable(command))));
}

/// Returns the beginning of the list of affected things. A short list is complete.
fn first_affected(finding: &Finding) -> String {
    let mut width = 0;
    let fitting = finding.affected.iter().take_while(|name| {
        let fits = width < LIST_WIDTH;
        width += name.len() + 2;
        fits
    });
    let (shown, rest) = finding
        .affected
        .split_at(fitting.count().max(3).min(finding.affected.len()));
    match rest.len() {
        0 => shown.join(", "),
        more => format!("{} and {more} more", shown.join(", ")),
    }
}

fn print_wrapped(label: &str, text: &str) {
    let mut line = format!("{label:indent$}", indent = INDENT.len());
    for word in printable(text).split(' ') {
        if line.len() > INDENT.len() && line.chars().count() + word.chars().count() > WIDTH {
            print_line(line.trim_end());
            line = INDENT.to_owned();
        }
        line += word;
        line.push(' ');
    }
    print_line(line.trim_end());
}
