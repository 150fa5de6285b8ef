//! Class names and messages of Java's exceptions, which some of Kafka's tools print.
//!
//! A `ClientError` is printed as the exception that Kafka's client would have thrown for its error code.

use ottla_client::client::failure::ClientError;
use ottla_types::ErrorCode;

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
    format!("{}: {failure}", class(failure.code))
}

/// Formats a failure as Java does if it comes out of a future: as the cause of an `ExecutionException`.
pub fn wrapped(failure: &ClientError) -> String {
    format!("java.util.concurrent.ExecutionException: {}", exception(failure))
}
