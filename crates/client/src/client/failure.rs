//! Errors of a client, with the same messages as Kafka's clients.

use ottla_messages::Message;
use ottla_types::ErrorCode;
use ottla_types::error_code::constant;

const CALL_TIMEOUT: &str = "Timed out waiting for a node assignment. Call: ";

/// An error code with its message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct ClientError {
    /// `ErrorCode::None` for a failure that the protocol has no code for.
    pub code: ErrorCode,
    message: String,
    /// The real error, where Kafka's client reports only a general one.
    cause: Option<Box<ClientError>>,
}

impl ClientError {
    pub fn new(code: ErrorCode, message: impl Into<String>) -> ClientError {
        ClientError {
            code,
            message: message.into(),
            cause: None,
        }
    }

    /// No broker answered in time.
    pub fn timeout(call: &str) -> ClientError {
        ClientError::new(ErrorCode::RequestTimedOut, format!("{CALL_TIMEOUT}{call}"))
    }

    /// Returns true if this error comes from `timeout`, and not from a broker.
    pub fn is_call_timeout(&self) -> bool {
        self.message.starts_with(CALL_TIMEOUT)
    }

    /// Wraps this error in a general one, as Kafka's client does for some calls.
    pub fn hidden_by(self, message: &str) -> ClientError {
        ClientError {
            cause: Some(Box::new(self)),
            ..ClientError::general(message)
        }
    }

    /// Returns the error that `hidden_by` has wrapped, or else this one.
    pub fn root_cause(&self) -> &ClientError {
        self.cause.as_deref().unwrap_or(self)
    }

    /// The connection was lost.
    pub fn lost() -> ClientError {
        ErrorCode::NetworkException.into()
    }

    /// An error for which the protocol has no error code.
    pub fn general(message: &str) -> ClientError {
        ClientError::new(ErrorCode::None, message)
    }

    /// The other side does not support the request, or has no version in common with this client.
    pub fn unsupported<Q: Message>() -> ClientError {
        ClientError::new(
            ErrorCode::UnsupportedVersion,
            format!("The node does not support {}", constant(api_name::<Q>())),
        )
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

    /// Fails with the first error in a response, at any depth.
    pub fn check_all(response: &impl Message) -> Result<(), ClientError> {
        response
            .first_refusal()
            .map_or(Ok(()), |(code, message)| ClientError::check(code, message))
    }

    /// Turns an error code into a failure, with Kafka's usual message if the answer has none.
    pub fn check(code: i16, message: Option<&str>) -> Result<(), ClientError> {
        let code = ErrorCode::from_code(code);
        match code {
            ErrorCode::None => Ok(()),
            _ => Err(ClientError::new(code, message.unwrap_or(code.text()))),
        }
    }
}

impl From<ErrorCode> for ClientError {
    /// With Kafka's usual message.
    fn from(code: ErrorCode) -> ClientError {
        ClientError::new(code, code.text())
    }
}

/// The name of a request's API, such as `CreateTopics`.
pub(super) fn api_name<Q: Message>() -> &'static str {
    let name = std::any::type_name::<Q>().rsplit("::").next().unwrap_or_default();
    name.strip_suffix("Request").unwrap_or(name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_messages::create_topics_response::{CreatableTopicResult, CreateTopicsResponse};

    #[test]
    fn a_response_fails_with_its_first_error_and_the_message_beside_it() {
        let check = |results: &[(i16, Option<&str>)]| {
            let topics = results.iter().map(|&(error_code, message)| CreatableTopicResult {
                error_code,
                error_message: message.map(Into::into),
                ..Default::default()
            });
            ClientError::check_all(&CreateTopicsResponse {
                topics: topics.collect(),
                ..Default::default()
            })
        };
        let exists = ErrorCode::TopicAlreadyExists;
        assert_eq!(check(&[(0, Some("fine"))]), Ok(()));
        assert_eq!(
            check(&[(0, Some("fine")), (36, Some("taken")), (37, None)]),
            Err(ClientError::new(exists, "taken"))
        );
        assert_eq!(check(&[(36, None), (37, Some("later"))]), Err(exists.into()));
    }
}
