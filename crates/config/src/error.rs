//! Why a configuration or a change is refused. The messages are the same as in Kafka, because users and tests search
//! for them.

use ottla_types::ErrorCode;

/// A refused configuration or change.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    /// A value is invalid, or several values contradict each other.
    #[error("{0}")]
    Invalid(String),
    /// Several values contradict each other. In responses, Kafka puts `requirement failed:` in front of this message.
    #[error("{0}")]
    Requirement(String),
    /// A change that is always refused: an unknown key, or an operation that does not fit.
    #[error("{0}")]
    Refused(String),
    /// The request itself is invalid.
    #[error("{0}")]
    BadRequest(String),
    /// The client is not authorized. The error code needs no message.
    #[error("")]
    Denied,
    /// The request causes an unexpected exception in Kafka, which answers with UNKNOWN_SERVER_ERROR and no message.
    #[error("")]
    Senseless,
}

impl ConfigError {
    /// Kafka's message for an invalid value, with a reason.
    pub fn value(name: &str, value: &str, reason: &str) -> ConfigError {
        ConfigError::Invalid(format!("Invalid value {value} for configuration {name}: {reason}"))
    }

    /// Error code of the response.
    pub fn code(&self) -> ErrorCode {
        match self {
            ConfigError::Invalid(_) | ConfigError::Refused(_) => ErrorCode::InvalidConfig,
            ConfigError::Requirement(_) | ConfigError::Senseless => ErrorCode::UnknownServerError,
            ConfigError::BadRequest(_) => ErrorCode::InvalidRequest,
            ConfigError::Denied => ErrorCode::ClusterAuthorizationFailed,
        }
    }

    /// The text of a response.
    pub fn message(&self) -> String {
        match self {
            ConfigError::Requirement(text) => format!("requirement failed: {text}"),
            _ => self.to_string(),
        }
    }
}
