//! The findings of the checks.

use ottla_client::client::failure::ClientError;
use ottla_types::NodeId;
use serde::Serialize;
use std::collections::BTreeMap;

/// How bad a finding is, the worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// Clients fail now.
    Error,
    Warning,
    /// A check could not be completed.
    Skipped,
    /// Worth knowing, but normal in a healthy cluster.
    Info,
}

/// A problem, with everything that it affects. It is not reported if that is nothing.
#[derive(Clone, Debug, Serialize)]
pub struct Finding {
    pub severity: Severity,
    /// Scripts rely on these names. `docs/reference/tools.md` lists them.
    pub problem: &'static str,
    pub affected: Vec<String>,
    /// What was observed, in full sentences.
    pub evidence: Option<String>,
    pub advice: String,
    pub command: Option<String>,
    /// The `problem` of another finding that explains this one.
    pub cause: Option<&'static str>,
    /// The brokers whose replicas cannot stay in sync because of this problem.
    #[serde(skip)]
    pub(crate) impaired_brokers: Vec<NodeId>,
    /// Whether a check has failed, or has seen the cluster in a state that a restart passes through.
    #[serde(skip)]
    may_be_transient: bool,
}

impl Finding {
    pub(crate) fn new(severity: Severity, problem: &'static str, advice: impl Into<String>) -> Finding {
        Finding {
            severity,
            problem,
            affected: Vec::new(),
            evidence: None,
            advice: advice.into(),
            command: None,
            cause: None,
            impaired_brokers: Vec::new(),
            may_be_transient: false,
        }
    }

    pub(crate) fn error(problem: &'static str, advice: &str, command: String) -> Finding {
        Finding::new(Severity::Error, problem, advice).with_command(command)
    }

    pub(crate) fn warning(problem: &'static str, advice: &str, command: String) -> Finding {
        Finding::new(Severity::Warning, problem, advice).with_command(command)
    }

    /// Says that `subject` was not checked. `permissions` are the ACLs that the check needs.
    pub(crate) fn skipped(subject: &str, permissions: &str, failure: &ClientError) -> Finding {
        let reason = if failure.is_denied() {
            format!("Not authorized: this needs {permissions}.")
        } else {
            failure.to_string()
        };
        Finding {
            may_be_transient: !failure.is_denied(),
            ..Finding::new(Severity::Skipped, "not checked", reason).affecting([subject.to_owned()])
        }
    }

    pub(crate) fn affecting(self, affected: impl IntoIterator<Item = String>) -> Finding {
        let affected = affected.into_iter().collect();
        Finding { affected, ..self }
    }

    pub(crate) fn with_evidence(self, evidence: String) -> Finding {
        let evidence = Some(evidence);
        Finding { evidence, ..self }
    }

    pub(crate) fn with_command(self, command: String) -> Finding {
        let command = Some(command);
        Finding { command, ..self }
    }

    /// Marks a finding that is checked again if a broker or controller has just restarted.
    pub(crate) fn transient(self) -> Finding {
        Finding {
            may_be_transient: true,
            ..self
        }
    }

    pub(crate) fn may_be_caused_by_restart(&self) -> bool {
        self.may_be_transient && self.severity != Severity::Info
    }
}

/// Sorts by severity, but keeps each cause directly before its effects. A cause ranks like its worst effect.
pub(crate) fn sorted(mut findings: Vec<Finding>) -> Vec<Finding> {
    findings.retain(|finding| !finding.affected.is_empty());
    let root = |finding: &Finding| finding.cause.unwrap_or(finding.problem);
    let mut ranks = BTreeMap::new();
    for (position, finding) in findings.iter().enumerate() {
        let (worst, _) = ranks.entry(root(finding)).or_insert((finding.severity, position));
        *worst = finding.severity.min(*worst);
    }
    findings.sort_by_key(|finding| (ranks[root(finding)], finding.cause.is_some(), finding.severity));
    findings
}

/// Fails only if the error is a lack of permissions.
pub(crate) fn require_rights(error_code: i16) -> Result<(), ClientError> {
    ClientError::check(error_code, None)
        .err()
        .filter(ClientError::is_denied)
        .map_or(Ok(()), Err)
}
