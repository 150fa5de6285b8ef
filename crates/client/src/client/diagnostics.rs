//! Tells the user of a tool why a broker cannot be reached, while the client keeps trying.
//!
//! Kafka's clients retry for a minute before they fail, and then report only a timeout. The state here belongs to the
//! process, so that a tool with several clients prints each reason once. Nothing is recorded until `report_to` or
//! `give_up_after` is called, which a broker never does.

use crate::client::failure::ClientError;
use crate::client::settings::{ClientSettings, DEFAULT_TIMEOUT_MS};
use crate::peers::connection::OtherProtocol;
use ottla_config::voters::Address;
use ottla_system::Instant;
use ottla_system::locks::Mutex;
use ottla_tls::Security;
use std::collections::BTreeMap;
use std::io;
use std::io::ErrorKind;
use std::pin::pin;
use std::sync::OnceLock;
use std::time::Duration;
use tokio::time::timeout;

/// How long a failure must last before it is reported. Shorter ones are normal while a broker starts.
const GRACE: Duration = Duration::from_secs(1);
/// A failure that has not recurred for this long is over, and is reported again if it returns. This is longer than the
/// default time limit of one attempt.
const OVER: Duration = Duration::from_secs(45);
/// Maximum number of failures that are remembered. The addresses come from the cluster's metadata.
const MAX_FAILURES: usize = 100;

const SILENT: &str = "no response. Check the address and any firewalls";

static REPORT: OnceLock<fn(&str)> = OnceLock::new();
/// Recent failures by their message.
static FAILURES: Mutex<BTreeMap<String, Streak>> = Mutex::new(BTreeMap::new());

static PATIENCE: OnceLock<Duration> = OnceLock::new();
static CONTACT: Mutex<Contact> = Mutex::new(Contact::NotTried);

/// Whether any broker has ever responded to this process.
enum Contact {
    NotTried,
    Failing { since: Instant, last: ClientError },
    Made,
}

/// A series of equal failures at one address.
struct Streak {
    first: Instant,
    last: Instant,
    is_reported: bool,
}

/// The step at which a new connection has failed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// Connecting, and the TLS handshake.
    Connect,
    /// The login, and ApiVersions.
    Greet,
    /// The first request after ApiVersions. A listener with SASL closes the connection here if there was no login.
    FirstRequest,
}

/// From now on, passes a line to `report` for each failure that lasts.
pub fn report_to(report: fn(&str)) {
    REPORT.get_or_init(|| report);
}

/// From now on, calls fail early if no broker has responded since the first attempt, and that was this long ago.
pub fn give_up_after(patience: Duration) {
    PATIENCE.get_or_init(|| patience);
}

/// Returns why the last attempt to connect failed, if no broker has ever responded. Needs `give_up_after`.
pub fn never_reached() -> Option<ClientError> {
    match &*CONTACT.lock() {
        Contact::Failing { last, .. } => Some(last.clone()),
        Contact::NotTried | Contact::Made => None,
    }
}

/// Fails if it is time to give up. A user who has raised the timeout wants to wait for the cluster.
pub(super) fn check_patience(settings: &ClientSettings) -> Result<(), ClientError> {
    let Some(patience) = PATIENCE.get() else { return Ok(()) };
    let is_raised = settings.timeout > Duration::from_millis(DEFAULT_TIMEOUT_MS);
    match &*CONTACT.lock() {
        Contact::Failing { since, last } if !is_raised && since.elapsed() >= *patience => Err(last.clone()),
        _ => Ok(()),
    }
}

/// Records that a broker has responded on a new connection.
pub(super) fn note_response() {
    if PATIENCE.get().is_some() {
        *CONTACT.lock() = Contact::Made;
    }
}

/// Awaits a step of a new connection, and notes if it fails or takes long.
pub(super) async fn watch<T>(
    step: Step,
    address: &Address,
    settings: &ClientSettings,
    work: impl Future<Output = io::Result<T>>,
) -> io::Result<T> {
    let began = Instant::now();
    let mut work = pin!(work);
    let result = match timeout(GRACE, &mut work).await {
        Ok(result) => result,
        Err(_) => {
            // Other requests may take long for good reasons.
            if step != Step::FirstRequest {
                note(address, settings, SILENT, began);
            }
            work.await
        }
    };
    result.inspect_err(|error| note(address, settings, &reason(step, error, settings), Instant::now()))
}

/// Explains an error, and names the setting that most often causes it.
pub(super) fn reason(step: Step, error: &io::Error, settings: &ClientSettings) -> String {
    let uses_tls = !matches!(settings.security, Security::None);
    let is_closed = matches!(
        error.kind(),
        ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset | ErrorKind::BrokenPipe
    );
    let reason = match (step, error.kind()) {
        _ if OtherProtocol::of(error) == Some(OtherProtocol::Tls) => {
            "the broker expects TLS. Set security.protocol to SSL or SASL_SSL in the --command-config file"
        }
        (_, ErrorKind::ConnectionRefused) => {
            "connection refused. Check that a broker is running and listening on this port"
        }
        (_, ErrorKind::TimedOut) => SILENT,
        (Step::Connect, _) if is_closed && uses_tls => {
            "the broker closed the connection during the TLS handshake. Its listener probably does not use TLS"
        }
        (Step::FirstRequest, _) if is_closed && settings.login.is_none() => {
            "the broker closed the connection on the first request. It probably requires authentication: set \
             security.protocol, sasl.mechanism and sasl.jaas.config in the --command-config file"
        }
        _ if is_closed => "the peer closed the connection",
        _ => return error.to_string(),
    };
    reason.to_owned()
}

/// Records a failure that began at `since`, and reports it if it has lasted long enough.
fn note(address: &Address, settings: &ClientSettings, reason: &str, since: Instant) {
    if PATIENCE.get().is_some() {
        note_failed_contact(address, reason, since);
    }
    let Some(report) = REPORT.get() else { return };
    let origin = if settings.bootstrap.contains(address) {
        ""
    } else {
        " (from the cluster's advertised.listeners)"
    };
    let Address { host, port } = address;
    let line = format!("cannot connect to {host}:{port}{origin}: {reason}. Still trying.");
    if is_due(&mut FAILURES.lock(), &line, since, Instant::now()) {
        report(&line);
    }
}

fn note_failed_contact(Address { host, port }: &Address, reason: &str, since: Instant) {
    let mut contact = CONTACT.lock();
    let since = match *contact {
        Contact::NotTried => since,
        Contact::Failing { since, .. } => since,
        Contact::Made => return,
    };
    let last = ClientError::general(&format!("Cannot connect to {host}:{port}: {reason}."));
    *contact = Contact::Failing { since, last };
}

/// Adds a failure to its streak. Returns `true` once for each streak, when it has lasted for `GRACE`.
fn is_due(failures: &mut BTreeMap<String, Streak>, line: &str, since: Instant, now: Instant) -> bool {
    failures.retain(|_, streak| now.duration_since(streak.last) < OVER);
    if failures.len() >= MAX_FAILURES && !failures.contains_key(line) {
        return false;
    }
    let streak = failures.entry(line.to_owned()).or_insert(Streak {
        first: since,
        last: now,
        is_reported: false,
    });
    streak.last = now;
    let is_due = !streak.is_reported && now.duration_since(streak.first) >= GRACE;
    streak.is_reported |= is_due;
    is_due
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_is_reported_once_after_a_second_and_again_if_it_returns() {
        let start = Instant::now();
        let mut failures = BTreeMap::new();
        for (milliseconds, line, expected) in [
            (0, "refused", false),
            (999, "refused", false),
            (1_000, "refused", true),
            (1_000, "closed", false),
            (30_000, "refused", false),
            (60_000, "refused", false),
            (200_000, "refused", false),
            (201_000, "refused", true),
        ] {
            let now = start + Duration::from_millis(milliseconds);
            assert_eq!(
                is_due(&mut failures, line, now, now),
                expected,
                "{line} at {milliseconds}"
            );
        }
    }
}
