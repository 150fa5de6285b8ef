//! Class names and messages of Java's exceptions, which some of Kafka's tools print.
//!
//! A `ClientError` is printed as the exception that Kafka's client would have thrown for its error code. In Ottla's
//! style, only `class` names a class.

use crate::style;
use ottla_client::client::failure::ClientError;
use ottla_types::ErrorCode;
use std::fmt::Display;

pub const EXECUTION: &str = "java.util.concurrent.ExecutionException";
pub const ILLEGAL_ARGUMENT: &str = "java.lang.IllegalArgumentException";

/// Errors whose exception class has another name than the error.
const NAMED_OTHERWISE: &[(ErrorCode, &str)] = &[
    (ErrorCode::UnknownServerError, "UnknownServerException"),
    (ErrorCode::CorruptMessage, "CorruptRecordException"),
    (ErrorCode::RequestTimedOut, "TimeoutException"),
    (ErrorCode::MessageTooLarge, "RecordTooLargeException"),
    (ErrorCode::StaleControllerEpoch, "ControllerMovedException"),
    (ErrorCode::OffsetMetadataTooLarge, "OffsetMetadataTooLarge"),
    (ErrorCode::NetworkException, "NetworkException"),
    (ErrorCode::InvalidTopicException, "InvalidTopicException"),
    (ErrorCode::TopicAuthorizationFailed, "TopicAuthorizationException"),
    (ErrorCode::GroupAuthorizationFailed, "GroupAuthorizationException"),
    (ErrorCode::ClusterAuthorizationFailed, "ClusterAuthorizationException"),
    (ErrorCode::TopicAlreadyExists, "TopicExistsException"),
    (ErrorCode::InvalidConfig, "InvalidConfigurationException"),
    (ErrorCode::InvalidProducerIdMapping, "InvalidPidMappingException"),
    (ErrorCode::KafkaStorageError, "KafkaStorageException"),
    (
        ErrorCode::DelegationTokenAuthDisabled,
        "DelegationTokenDisabledException",
    ),
    (
        ErrorCode::DelegationTokenRequestNotAllowed,
        "UnsupportedByAuthenticationException",
    ),
    (
        ErrorCode::DelegationTokenAuthorizationFailed,
        "DelegationTokenAuthorizationException",
    ),
    (ErrorCode::NonEmptyGroup, "GroupNotEmptyException"),
];

/// Returns the full name of the exception class for an error. Most are named after the error; a failure without an
/// error code is a `KafkaException`.
pub fn class(code: ErrorCode) -> String {
    if code.is_none() {
        return "org.apache.kafka.common.KafkaException".to_owned();
    }
    let renamed = NAMED_OTHERWISE.iter().find(|(known, _)| *known == code);
    match renamed {
        Some((_, class)) => format!("org.apache.kafka.common.errors.{class}"),
        None => format!("org.apache.kafka.common.errors.{code:?}Exception"),
    }
}

/// Formats a failure like Java's `Throwable.toString`: the class, a colon and the message.
pub fn exception(failure: &ClientError) -> String {
    thrown(&class(failure.code), style::reason(failure))
}

/// Formats a failure as Java does if it comes out of a future: as the cause of an `ExecutionException`.
pub fn wrapped(failure: &ClientError) -> String {
    thrown(EXECUTION, exception(failure))
}

/// Formats a message as an exception of this class.
pub fn thrown(class: &str, message: impl Display) -> String {
    style::wording(format_args!("{class}: {message}"), &message)
}

/// Returns the message of a `NumberFormatException`.
pub fn not_a_number(text: &str) -> String {
    style::wording(
        format_args!("For input string: \"{text}\""),
        format_args!("'{text}' is not a valid number."),
    )
}

/// Returns the message of a `NoSuchFileException`, which is only the name of the file.
pub fn no_such_file(file: impl Display) -> String {
    style::wording(&file, format_args!("The file {file} does not exist."))
}

/// Returns the message of a `ClassNotFoundException`, which is only the name of the class.
pub fn no_such_class(class: &str) -> String {
    style::wording(class, format_args!("The class {class} is not supported."))
}
