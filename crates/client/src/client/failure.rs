//! Errors of a client, with the same messages as Kafka's clients.

use ottla_messages::Message;
use ottla_types::ErrorCode;
use ottla_types::error_code::constant;

/// An error code with its message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct ClientError {
    /// `ErrorCode::None` for a failure that the protocol has no code for.
    pub code: ErrorCode,
    message: String,
}

impl ClientError {
    pub fn new(code: ErrorCode, message: impl Into<String>) -> ClientError {
        ClientError {
            code,
            message: message.into(),
        }
    }

    /// No broker answered in time.
    pub fn timeout(call: &str) -> ClientError {
        ClientError {
            code: ErrorCode::RequestTimedOut,
            message: format!("Timed out waiting for a node assignment. Call: {call}"),
        }
    }

    /// The connection was lost.
    pub fn lost() -> ClientError {
        ClientError::new(ErrorCode::NetworkException, ErrorCode::NetworkException.text())
    }

    /// An error for which the protocol has no error code.
    pub fn general(message: &str) -> ClientError {
        ClientError {
            code: ErrorCode::None,
            message: message.to_owned(),
        }
    }

    /// The other side does not support the request, or has no version in common with this client.
    pub fn unsupported<Q: Message>() -> ClientError {
        let name = std::any::type_name::<Q>().rsplit("::").next().unwrap_or_default();
        let name = name.strip_suffix("Request").unwrap_or(name);
        ClientError {
            code: ErrorCode::UnsupportedVersion,
            message: format!("The node does not support {}", constant(name)),
        }
    }

    /// Whether the user lacks rights on the cluster, a topic or a transactional id.
    pub fn is_denied(&self) -> bool {
        matches!(
            self.code,
            ErrorCode::ClusterAuthorizationFailed
                | ErrorCode::TopicAuthorizationFailed
                | ErrorCode::TransactionalIdAuthorizationFailed
        )
    }

    /// Whether a user who waits for the result should try again. A missing topic, too few replicas and a corrupt batch
    /// are reported at once, and a timeout has used up the time for retries.
    pub fn is_temporary(&self) -> bool {
        use ErrorCode::{CorruptMessage, NotEnoughReplicas, RequestTimedOut, UnknownTopicId, UnknownTopicOrPartition};
        let exceptions = [
            CorruptMessage,
            NotEnoughReplicas,
            RequestTimedOut,
            UnknownTopicId,
            UnknownTopicOrPartition,
        ];
        self.code.is_retriable_except(&exceptions)
    }

    /// Turns an error code into a failure, with Kafka's usual message if the answer has none.
    pub fn check(code: i16, message: Option<&str>) -> Result<(), ClientError> {
        let code = ErrorCode::from_code(code);
        match code {
            ErrorCode::None => Ok(()),
            _ => Err(ClientError {
                code,
                message: message.unwrap_or(code.text()).to_owned(),
            }),
        }
    }
}
