//! Whether a tool speaks like Kafka's or like Ottla.
//!
//! Under Kafka's names, such as `kafka-topics.sh`, a tool keeps Kafka's messages and exit codes, because scripts depend
//! on them. Under the name `ottla`, an error is a plain sentence on standard error, and every failure sets the exit
//! code. Results are the same in both styles. A process runs one tool, so the style belongs to the process.
//!
//! Tools build their messages with the functions here and in `java_exceptions.rs`. They end with a `ToolExit`, or pass
//! the message to `failures.rs` if they carry on.

use crate::environment::BOOTSTRAP_SERVER;
use ottla_client::client::diagnostics;
use ottla_client::client::failure::ClientError;
use ottla_types::ErrorCode;
use regex::Regex;
use std::fmt::Display;
use std::sync::{LazyLock, OnceLock};
use std::time::Duration;

/// How long a command waits for the first response of a cluster. A broker that is just starting needs less.
const FIRST_RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// The name of the command, such as `topics`. It is set only in Ottla's style.
static COMMAND: OnceLock<&str> = OnceLock::new();

/// Some of the broker's messages name an exception, because Kafka's do.
static EXCEPTION_CLASS: LazyLock<Option<Regex>> =
    LazyLock::new(|| Regex::new(r"(?:[a-z]+\.)+[A-Za-z]+Exception: ").ok());

/// Switches from Kafka's style, which is the default, to Ottla's.
pub fn use_ottla(command: &'static str) {
    COMMAND.get_or_init(|| command);
    diagnostics::give_up_after(FIRST_RESPONSE_TIMEOUT);
}

pub fn is_kafka() -> bool {
    COMMAND.get().is_none()
}

/// Returns the message for the current style.
pub fn wording(kafka: impl Display, ottla: impl Display) -> String {
    if is_kafka() {
        kafka.to_string()
    } else {
        ottla.to_string()
    }
}

/// Returns a part of a message that only Kafka's tools print, such as `Error while executing topic command : `.
pub fn decoration(text: &str) -> &str {
    if is_kafka() { text } else { "" }
}

/// Adds a line that says what to do about an error.
pub fn with_hint(message: impl Display, hint: impl Display) -> String {
    format!("{}\nhint: {hint}", message.to_string().trim_end())
}

/// Adds the hint for a mistake in the command line.
pub fn with_help_hint(message: impl Display) -> String {
    let command = COMMAND.get().copied().unwrap_or_default();
    with_hint(message, format_args!("`ottla {command} --help` lists the options"))
}

/// Returns the message of a failure. In Ottla's style, a hint may follow on a second line, so this must come last in a
/// sentence.
pub fn reason(failure: &ClientError) -> String {
    if is_kafka() {
        return failure.to_string();
    }
    let failure = failure.root_cause();
    let is_about_connection = matches!(failure.code, ErrorCode::RequestTimedOut | ErrorCode::NetworkException);
    match diagnostics::never_reached() {
        Some(unreachable) if is_about_connection || unreachable == *failure => not_reached(&unreachable.to_string()),
        _ => match hint(failure) {
            Some(hint) => with_hint(plain_message(failure), hint),
            None => plain_message(failure),
        },
    }
}

/// The client's message may have a second sentence with advice, which becomes the hint.
fn not_reached(message: &str) -> String {
    let (message, advice) = message.split_once(". ").unwrap_or((message, ""));
    let (initial, rest) = advice.split_at_checked(1).unwrap_or_default();
    let advice = initial.to_lowercase()
        + &rest
            .strip_suffix('.')
            .map_or_else(String::new, |rest| format!("{rest}, or "));
    with_hint(
        message,
        format_args!("{advice}set another address with --bootstrap-server or {BOOTSTRAP_SERVER}"),
    )
}

fn plain_message(failure: &ClientError) -> String {
    if failure.is_call_timeout() {
        return "The cluster did not respond in time.".to_owned();
    }
    if *failure == ErrorCode::UnknownTopicOrPartition.into() {
        return "The topic or partition does not exist.".to_owned();
    }
    let message = failure.to_string();
    match &*EXCEPTION_CLASS {
        Some(class) => class.replace_all(&message, "").into_owned(),
        None => message,
    }
}

fn hint(failure: &ClientError) -> Option<&'static str> {
    Some(match failure.code {
        _ if failure.is_call_timeout() => "`ottla doctor` checks whether all brokers can be reached",
        ErrorCode::SaslAuthenticationFailed => "check the credentials and sasl.mechanism in the client properties file",
        ErrorCode::ClusterAuthorizationFailed
        | ErrorCode::GroupAuthorizationFailed
        | ErrorCode::TopicAuthorizationFailed
        | ErrorCode::TransactionalIdAuthorizationFailed => "an administrator can grant access with `ottla acls add`",
        ErrorCode::GroupIdNotFound => "`ottla groups list` shows the groups and their types",
        ErrorCode::NonEmptyGroup | ErrorCode::GroupSubscribedToTopic => "stop the members of the group first",
        ErrorCode::UnknownTopicOrPartition => "`ottla topics describe` shows the topics and their partitions",
        ErrorCode::TransactionalIdNotFound => "`ottla transactions list` shows the transactional ids",
        _ => return None,
    })
}
