//! Why the controller refuses a request: Kafka's error code and message.

use compact_str::CompactString;
use ottla_types::ErrorCode;

/// An error code with its message. The messages follow Kafka's wording, because tools show them to users.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    pub code: ErrorCode,
    /// `None` where Kafka sends null.
    pub message: Option<CompactString>,
}

impl Refusal {
    pub fn new(code: ErrorCode, message: impl Into<CompactString>) -> Refusal {
        Refusal {
            code,
            message: Some(message.into()),
        }
    }

    /// Uses the standard text of the error code.
    pub fn plain(code: ErrorCode) -> Refusal {
        // A static string, because a response can repeat the text in millions of rows.
        Refusal::new(code, CompactString::const_new(code.text()))
    }

    /// Sends no text.
    pub fn bare(code: ErrorCode) -> Refusal {
        Refusal { code, message: None }
    }

    /// For a command that needs more than `MAX_RECORDS_PER_COMMAND` records.
    pub(super) fn too_large() -> Refusal {
        Refusal::new(
            ErrorCode::PolicyViolation,
            "Unable to perform excessively large batch operation.",
        )
    }
}

/// Error code and message for a row of a response: zero and null on success.
pub(super) fn answer(result: &Result<(), Refusal>) -> (i16, Option<CompactString>) {
    match result {
        Ok(()) => (0, None),
        Err(refusal) => (refusal.code.code(), refusal.message.clone()),
    }
}
