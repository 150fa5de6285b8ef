//! The findings of the checks, as text and as JSON.

use crate::{output, print_line};
use ottla_client::client::failure::ClientError;
use ottla_text::json::Json;

/// The text names further affected things only while their list is shorter than this.
const LIST_WIDTH: usize = 45;

/// How bad a finding is, the worst first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// Clients fail now.
    Error,
    Warning,
    /// A check could not be completed.
    Skipped,
    /// Normal work that is under way.
    Info,
}

/// One kind of problem, with all that it affects. It is not reported if that is nothing.
#[derive(Clone)]
pub struct Finding {
    pub severity: Severity,
    /// Scripts rely on these names. `docs/reference/tools.md` lists them.
    pub problem: &'static str,
    pub affected: Vec<String>,
    pub advice: String,
    pub command: Option<String>,
}

impl Finding {
    pub fn error(problem: &'static str, advice: &str, command: String) -> Finding {
        Finding {
            severity: Severity::Error,
            problem,
            affected: Vec::new(),
            advice: advice.to_owned(),
            command: Some(command),
        }
    }

    pub fn warning(problem: &'static str, advice: &str, command: String) -> Finding {
        Finding {
            severity: Severity::Warning,
            ..Finding::error(problem, advice, command)
        }
    }

    /// Says that `subject` was not checked. `rights` are the ACLs that this needs.
    pub fn skipped(subject: &str, rights: &str, failure: &ClientError) -> Finding {
        Finding {
            severity: Severity::Skipped,
            problem: "not checked",
            affected: vec![subject.to_owned()],
            advice: if failure.is_denied() {
                format!("Not authorized: this needs {rights}.")
            } else {
                failure.to_string()
            },
            command: None,
        }
    }

    pub fn no_bootstrap_server(reasons: Vec<String>) -> Finding {
        Finding {
            severity: Severity::Error,
            problem: "unreachable bootstrap servers",
            affected: reasons,
            advice: "Start a broker, or correct --bootstrap-server or --command-config.".to_owned(),
            command: None,
        }
    }

    pub fn affecting(self, affected: impl IntoIterator<Item = String>) -> Finding {
        let affected = affected.into_iter().collect();
        Finding { affected, ..self }
    }

    pub fn json(&self) -> Json {
        Json::of([
            ("severity", Json::text(self.label())),
            ("problem", Json::text(self.problem)),
            ("affected", output::list(self.affected.iter().map(Json::text))),
            ("advice", Json::text(&self.advice)),
            ("command", output::text_or_null(self.command.as_deref())),
        ])
    }

    fn label(&self) -> &'static str {
        match self.severity {
            Severity::Error => "error",
            Severity::Warning => "warning",
            Severity::Skipped => "skipped",
            Severity::Info => "info",
        }
    }

    /// The beginning of the list of affected things.
    fn examples(&self) -> String {
        let mut width = 0;
        let fitting = self.affected.iter().take_while(|name| {
            let fits = width < LIST_WIDTH;
            width += name.len() + 2;
            fits
        });
        let (shown, rest) = self.affected.split_at(fitting.count());
        match rest.len() {
            0 => shown.join(", "),
            more => format!("{} and {more} more", shown.join(", ")),
        }
    }
}

/// Fails only if the error is a lack of rights.
pub fn require_rights(error_code: i16) -> Result<(), ClientError> {
    ClientError::check(error_code, None)
        .err()
        .filter(ClientError::is_denied)
        .map_or(Ok(()), Err)
}

pub fn print(findings: &[Finding]) {
    // Names come from the network, and must not control the terminal.
    let line = |text: String| print_line(text.replace(char::is_control, "?"));
    if findings.iter().all(|finding| finding.severity == Severity::Info) {
        print_line("OK       No problems found in brokers, quorum, partitions, disks and transactions.");
    }
    for finding in findings {
        let Finding { problem, advice, .. } = finding;
        let label = finding.label().to_uppercase();
        let count = finding.affected.len();
        let examples = finding.examples();
        if let Some(command) = &finding.command {
            line(format!("{label:9}{problem} ({count}): {examples}"));
            line(format!("         {advice}"));
            line(format!("         {command}"));
        } else {
            line(format!("{label:9}{problem}: {examples}. {advice}"));
        }
    }
}
