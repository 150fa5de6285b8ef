//! Resets and deletes the committed offsets of a group, for the tools for consumer, share and streams groups.

pub mod delete;
pub mod reset;
mod time;

use crate::exit::ToolExit;
use crate::{java_exceptions, style};
use ottla_client::client::failure::ClientError;
use std::fmt::Display;

/// Why a step has failed.
pub enum OffsetsError {
    /// The command line is wrong.
    Usage(ToolExit),
    /// Anything else. Each tool reports the reason in its own words, and with its own exit code.
    Failed(String),
}

impl OffsetsError {
    /// `failed` is how the tool reports a reason.
    pub fn into_exit(self, failed: fn(String) -> ToolExit) -> ToolExit {
        match self {
            OffsetsError::Usage(ended) => ended,
            OffsetsError::Failed(reason) => failed(reason),
        }
    }
}

impl From<ToolExit> for OffsetsError {
    fn from(ended: ToolExit) -> OffsetsError {
        OffsetsError::Usage(ended)
    }
}

/// Formats an error that does not end the tool.
pub fn error(text: impl Display) -> String {
    format!("{}{text}", style::decoration("\nError: "))
}

fn failed(reason: impl Display) -> OffsetsError {
    OffsetsError::Failed(reason.to_string())
}

/// For failures that Kafka's tools print as the cause of an `ExecutionException`.
fn wrapped(failure: ClientError) -> OffsetsError {
    failed(java_exceptions::wrapped(&failure))
}
