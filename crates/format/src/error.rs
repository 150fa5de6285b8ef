//! The error of formatting. Its texts are those of Kafka's storage tool.

/// Why log dirs could not be formatted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct FormatError(pub String);

impl FormatError {
    pub fn new(text: impl Into<String>) -> FormatError {
        FormatError(text.into())
    }
}
